#!/usr/bin/env bash
# Removes the tutorial's trial, follows docs/guide/start/production.md on four machines, and counts the operators' commands.
# Then a D-TA's machine is lost and restored, and Ansible sets up a fifth machine twice.
#   production.sh ROOT   machines.sh says what ROOT is
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
# shellcheck source=tests/package/people.sh
. "$source/tests/package/people.sh"
MOST_COMMANDS=32 MOST_FOR_A_RESTORE=6 WAITING=6
PAGE=guide/start/production.md
log=$work/production.log count=0

# operate LINE [PROMPT ANSWER]...: an operator types a line of the manual, on the machine that its prompt names.
operate() {
  name=${1%%#*}
  count=$((count + 1))
  typed "$name" "${1#*# }" "${@:2}" >>"$log"
}
firing() { on monitor "curl -sS localhost:9090/api/v1/alerts" | jq -e --arg name "$1" 'any(.data.alerts[]; .labels.alertname == $name)'; }
is_copied() { on "$1" "diff -r --exclude 'last-*' --exclude kept /var/backups/dta*/$1 /mnt/backups/$1" >"$work/copy.log"; }

# hardware NAME: the flags for what is plugged into a machine. Its HSM outlives it.
hardware() { echo --bind /dev/fuse --bind "$work/$1.hsm:/srv/hsm" --bind "$work/$1.anchor:/srv/second-disk"; }

# provide NAME: a machine with what the page says that you need.
provide() {
  rm -rf "$work/$1.anchor"
  mkdir -p "$work/$1".{hsm,anchor}
  # shellcheck disable=SC2046
  boot "$1" $(hardware "$1")
  certify "$1" 90
  echo "${address[monitor]} vault.example" >>"$work/$1/etc/hosts"

  # Stands in for an editor, into which the operator pastes a block, and for scp.
  on "$1" "printf '#!/bin/sh\ncat /root/pasted >\$1\n' | install /dev/stdin /usr/bin/editor
    printf '#!/bin/sh\ncp \${1#*:} \$2\n' | install /dev/stdin /usr/local/bin/scp"
  # SoftHSM2 stands for a vendor's library. It needs the group softhsm, and writes to a directory that the unit does not know.
  on "$1" "echo directories.tokendir = /srv/hsm >/etc/softhsm/softhsm2.conf; install -d -m 2770 -g softhsm /srv/hsm"
  install /dev/stdin "$work/$1/usr/local/bin/vendor-tool" <<'TOOL'
#!/bin/sh -e
softhsm2-util --init-token --free --label "$3" --pin 86420975 --so-pin 13579086
chmod -R g+rwX /srv/hsm
TOOL

  # The machine `monitor` is also the backup host.
  [ "$1" != monitor ] || return 0
  on "$1" "ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; ssh-keyscan -t ed25519 vault.example >.ssh/known_hosts 2>&-"
  on monitor "id $1 || useradd --create-home $1; install -d -o $1 /home/$1/backups
    install -Dm644 /dev/stdin /etc/ssh/keys/$1" <"$work/$1/root/.ssh/id_ed25519.pub" >/dev/null 2>&1

  # The page's lines for fstab. A container has no block device, so a directory plays the second disk.
  sed -n "s/^east@/$1@/p; s|^LABEL=anchor \(\S*\) ext4 |/srv/second-disk \1 none bind,|p" "$source/docs/$PAGE" >"$work/$1/root/pasted"
  [ "$1" != login ] || sed -i 2d "$work/login/root/pasted"
}

provide monitor
on monitor "echo AuthorizedKeysFile /etc/ssh/keys/%u >/etc/ssh/sshd_config.d/keys.conf; systemctl start prometheus ssh"
for name in east west login; do provide "$name"; done
echo "${address[login]} console.example" >>"$work/login/etc/hosts"

mapfile -t trial < <(lines guide/start/tutorial.md "^[0-9]")
for line in "${trial[@]}"; do
  operate "$line" "unless 443" east.example "of holder 1" alice "first administrator" kim
  deliver "$name"
done
count=0
mapfile -t remove < <(lines guide/start/tutorial.md "Remove the trial")
for line in "${remove[@]}"; do operate "$line" "to remove it" "${line##* }"; done
for name in east west login; do
  [ -z "$(on "$name" "ls /etc/dta; systemctl list-units --plain --no-legend --state active 'dta*'")" ]
done
# Mail replaces the trial's texts with the new ones.
for name in "${machines[@]}"; do rm -f "$work/$name"/root/*.{request,answer}; done
ok "the trial is removed: $count commands"

count=0
mapfile -t mount < <(lines $PAGE "Mount the disks")
for line in "${mount[@]}"; do operate "$line"; done

for person in ann ben cy dee don xena yves; do generate_key $person; done
mapfile -t init < <(lines $PAGE "Initialise each")
for at in 0 2; do
  operate "${init[at]}"
  cp "$people"/*/*.holder.pub "$work/$name/root"
  exits $WAITING operate "${init[at + 1]} --ca-file ca.pem" "library*" /usr/lib/softhsm/libsofthsm2.so \
    "label of the token" vault "${PIN[@]}" "unless 443" "$name.example" "${TLS[@]}" \
    "of holder 1" ann.holder.pub "of holder 2*" ben.holder.pub "of holder 3*" cy.holder.pub \
    "recovery holder 1*" dee.holder.pub "recovery holder 2*" don.holder.pub "approver 1*" xena.holder.pub "approver 2*" yves.holder.pub
  [ "$(on "$name" "systemctl show --value -p SupplementaryGroups dta-hsm@$name")" = softhsm ]
  on "$name" "systemctl show --value -p ReadWritePaths dta-hsm@$name" | grep -q -- '-/srv/hsm$'
  for person in xena yves; do approve $person "$name" "$name-handover.toml"; done
done
for line in "${init[@]:4:2}"; do
  exits $WAITING operate "$line"
  for person in ann ben cy dee don; do
    answer $person "$name" "Take part in a reshare, which creates new shares" "$name"-handover{-request.txt,.toml}
  done
done
for line in "${init[@]:6}"; do
  operate "$line"
  [ -z "$(on "$name" "find /root /etc /var/lib \( -name '*.holder' -o -name '*.share' \) -print")" ]
done
ok "two D-TAs have the access that their library needs, and holders with only the page: $count commands so far"

mapfile -t start < <(lines $PAGE "Start the login")
for line in "${start[@]}"; do
  operate "${line/login start/login start --ca-file ca.pem}" "first administrator" kim "${TLS[@]}"
  deliver "$name"
done
visit kim "$(grep -o 'https://login.example/.*#code=.*' "$log" | tail -n 1)"
ok "they serve a login service, and its administrator has enrolled: $count commands so far"

for name in east west login; do is_copied "$name"; done
exits 1 grep "warning: .*/mnt/backups" "$log"

mapfile -t monitor < <(lines $PAGE "Monitor the machines|Connect an application")
# shellcheck disable=SC2016
sed -n '/^# prometheus.yml/,/^```/ { /^```/!p }' "$source/docs/guide/operations/monitoring.md" >"$work/monitor/root/pasted"
for line in "${monitor[@]}"; do operate "$line"; done
all_are_up() { on monitor "curl -sS localhost:9090/api/v1/targets" | jq -e '[.data.activeTargets[].health] | length == 7 and all(. == "up")'; }
await all_are_up >"$work/prometheus.log"
on login dta app list | grep -q wiki
ok "the backups leave the machines by sshfs, Prometheus reads all seven processes, and an application is registered: $count commands so far"

# The machine `monitor`, where no D-TA's files are, plays the recovery holders' offline machine.
mapfile -t drills < <(lines $PAGE "Hold the drills")
for line in "${drills[@]:0:2}"; do
  dta=${line%%#*} offline=$work/monitor/root/offline-$dta
  install -Dm600 -t "$offline" "$people"/{dee,don}/{*.holder,"$dta"/*.share}
  on "$dta" "cat \$(ls /mnt/backups/$dta/*.backup | tail -n 1)" >"$offline/$dta.backup"
  typed monitor "cd offline-$dta; dta ceremony drill --domain --backup $dta.backup --out report.json \
    --share *dee*.share --share *don*.share --holder-key dee.holder --holder-key don.holder" >>"$work/offline.log"
  cp "$offline/report.json" "$work/$dta/root"
  exits $WAITING operate "$line"
  for person in ben cy; do answer $person "$dta" "Take part in a drill" "$dta-drill-request.txt"; done
done
for line in "${drills[@]:2:2}"; do operate "$line"; done

count=$((count + 1))
# The reboot may end the shell before it can return.
on east "${drills[4]#*# }" >>"$log" 2>&1 || true
exits 133 wait "$(<"$work/east.nspawn")"
# shellcheck disable=SC2046
power_on east $(hardware east)
await on east mountpoint /mnt/backups
# Prometheus evaluates its rules once a minute.
{ await firing DtaSealed || await firing DtaSealed; } >"$work/prometheus.log"
visit kim https://login.example/
# At night the operator has only the alert's text. The page must agree with it.
remedy=$(on monitor "curl -sS localhost:9090/api/v1/alerts" | jq -r '.data.alerts[] | select(.labels.alertname == "DtaSealed").annotations.remedy')
unlock="east# $(grep -m 1 -oP '^Run \Kdta [^,]*' <<<"$remedy")"
[ "$unlock $unlock" = "${drills[*]:5}" ]
exits $WAITING operate "$unlock"
for person in ann ben; do answer $person east "Unlock the D-TA" east-unlock-request.txt; done
operate "$unlock"
on east dta backup east >"$work/backup.log"
is_copied east
ok "the drills have passed, a reboot raises the alert and keeps the mount, and two holders unlock the D-TA: $count commands so far"

operate "$(lines $PAGE "Before you have users")"
for name in east west login; do await is_content "$name"; done
visit new "$(on login dta user add new 2>>"$log")"
((count == $(lines $PAGE . | wc -l) && count <= MOST_COMMANDS))
grep -q "in $count commands" "$source/docs/$PAGE"
ok "the doctors ask for nothing more: $count commands in all"

count=0
destroy east
provide east
for line in "${mount[@]:0:2}"; do operate "$line"; done
restore="$(lines guide/operations/restore.md "Restore from the folder") --remote-holders"
log=$work/restore.log exits $WAITING operate "east$restore" "${PIN[@]}" "${TLS[@]}"
tr -s ' \n' ' ' <"$work/restore.log" | grep -q "According to the backup.* group softhsm, and write access to /srv/hsm"
for person in ann cy; do
  answer $person east "Unlock the D-TA" east-unlock-request.txt
  grep -qi restore "$people/$person/east/agreed"
done
operate "east$restore"
operate "login$(lines guide/operations/restore.md "If the log is lost")"
cp "$work/monitor/root/offline-east/report.json" "$work/east/root"
operate "east$(lines guide/operations/restore.md "The last steps")"
await is_copied east
# A new log has no record of that drill.
await is_content east "^kept: no drill has verified the holders' own copies of the unlock shares"
await is_content login
visit newer "$(on login dta user add newer 2>>"$log")"
((count <= MOST_FOR_A_RESTORE))
ok "east is lost with both its disks, and an empty machine takes its place: $count commands"

provide north
on north "editor /etc/fstab; mount -a; vendor-tool init-token --label vault; umask 077; echo 86420975 >pin" >"$work/north.log" 2>&1
cp "$source/tests/package/setup.yml" "$people"/{ann,ben}/*.holder.pub "$work/north/root"
# play: runs the playbook, and prints how many tasks have changed something.
play() {
  on north "LC_ALL=C.UTF-8 ansible-playbook --connection local --inventory localhost, setup.yml" </dev/null 2>&1 | cat >>"$work/ansible.log"
  grep -o 'changed=[0-9]*' "$work/ansible.log" | tail -n 1
}
# What a run could change, whatever it reports: the files, the processes, and the backups that follow a change.
state_of_north() {
  on north "find /etc/dta /etc/systemd /etc/group /var/backups/dta*/*/nightly-* -type f -printf '%p %i %T@\n' | sort
    systemctl show -p Id -p InvocationID --state running 'dta*.service' | sort; dta user list --json; dta app list --json"
}
[ "$(play)" = changed=1 ]
for person in ann ben; do
  answer $person north "Take part in a reshare, which creates new shares" north-handover{-request.txt,.toml}
done
[ "$(play)" = changed=6 ]
state_of_north >"$work/north.state"
[ "$(play)" = changed=0 ]
state_of_north | diff "$work/north.state" - >"$work/north.log"
ok "Ansible sets up a D-TA and a login service, and its next run changes nothing"
