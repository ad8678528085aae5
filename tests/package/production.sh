#!/usr/bin/env bash
# Removes the tutorial's trial, follows docs/guide/start/production.md on four machines, and counts the operators' commands.
#   production.sh ROOT   machines.sh says what ROOT is
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
MOST_COMMANDS=30
log=$work/production.log count=0

# operate LINE [PROMPT ANSWER]...: an operator types a line of the manual, on the machine that its prompt names.
operate() {
  name=${1%%#*}
  count=$((count + 1))
  typed "$name" "${1#*# }" "${@:2}" >>"$log"
}
# at_home SCRIPT: what people do on their own computers. They share the machine `monitor`, where no D-TA's files are.
at_home() { on monitor "cd home; $1" >>"$work/people.log" 2>&1; }
home=$work/monitor/root/home
firing() { on monitor "curl -sS localhost:9090/api/v1/alerts" | jq -e --arg name "$1" 'any(.data.alerts[]; .labels.alertname == $name)'; }

# What the page says that you need. SoftHSM2 stands for a vendor's library.
for name in east west login monitor; do
  mkdir "$work/$name".{copies,anchor}
  boot "$name" --bind "$work/$name.copies:/mnt/backups" --bind "$work/$name.anchor:/mnt/anchor"
  certify "$name" 90
  # Stands in for an editor, into which the operator pastes a block, and for ssh.
  on "$name" "printf '#!/bin/sh\ncat /root/pasted >\$1\n' | install /dev/stdin /usr/bin/editor
    printf '#!/bin/sh\ncp \${1#*:} \$2\n' | install /dev/stdin /usr/bin/scp"
done
echo "${address[login]} console.example" >>"$work/login/etc/hosts"
on login systemctl start nginx
on monitor systemctl start prometheus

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
ok "the trial is removed: $count commands"

install -d -m 700 "$home"
at_home "umask 077; echo 'a horse that counts to seven' >passphrase
  for who in ann ben cy dave dee don xena yves; do dta holder new \$who --passphrase-file passphrase; done"
# approve PLAN: the approvers get the plan from east or west, and send their files back.
approve() {
  cp "$work/$name/root/$1" "$home"
  at_home "for who in xena yves; do dta ceremony approve $1 --holder-key \$who.holder --passphrase-file passphrase; done"
  mv "$home"/*.approval "$work/$name/root"
}
mapfile -t init < <(lines guide/start/production.md "Initialise each")
for line in "${init[@]:0:2}"; do
  name=${line%%#*}
  on "$name" "mkdir -p /srv/hsm /etc/systemd/system/dta-hsm@.service.d; usermod -aG softhsm dta-hsm
    printf '[Service]\nReadWritePaths=/srv/hsm\n' >/etc/systemd/system/dta-hsm@.service.d/vendor.conf; systemctl daemon-reload
    echo directories.tokendir = /srv/hsm >/etc/softhsm/softhsm2.conf
    softhsm2-util --init-token --free --label vault --pin 86420975 --so-pin 13579086; chown -R dta-hsm: /srv/hsm" >"$work/hsm.log"
  cp "$home"/*.holder.pub "$work/$name/root"
  exits 4 operate "$line --ca-file ca.pem" "unless 443" "$name.example" "library*" /usr/lib/softhsm/libsofthsm2.so \
    "label of the token" vault "${PIN[@]}" "${TLS[@]}" \
    "of holder 1" ann.holder.pub "of holder 2*" ben.holder.pub "of holder 3*" cy.holder.pub \
    "recovery holder 1*" dee.holder.pub "recovery holder 2*" don.holder.pub "approver 1*" xena.holder.pub "approver 2*" yves.holder.pub
  approve "$name-plan.toml"
done
for line in "${init[@]:2}"; do
  cp -p "$home"/{ann,ben,cy,dee,don}.holder "$work/${line%%#*}/root"
  operate "$line"
  rm "$work/$name/root"/*.holder
done
mv "$work"/east/root/east-ceremony/*.share "$home"

mapfile -t start < <(lines guide/start/production.md "Start the login")
cp "$source/docs/examples/nginx.conf" "$work/login/root/pasted"
certbot=$work/login/etc/letsencrypt/live/login.example
install -D "$work/ca/login.key" "$certbot/privkey.pem"
cat "$work"/ca/{login,issuing}.pem >"$certbot/fullchain.pem"
# Mail replaces the trial's texts with the new ones.
for name in "${machines[@]}"; do rm -f "$work/$name"/root/*.{request,answer}; done
for line in "${start[@]}"; do
  operate "${line/login start/login start --ca-file ca.pem}" "first administrator" kim
  deliver "$name"
done
visit kim "$(grep -o 'https://login.example/.*#code=.*' "$log" | tail -n 1)"
ok "two D-TAs with real holders serve a login behind nginx, and its administrator has enrolled: $count commands so far"

mapfile -t copy < <(lines guide/start/production.md "Copy the backups")
for line in "${copy[@]}"; do
  operate "$line"
  on "$name" "diff -r --exclude 'last-*' /var/backups/dta*/$name /mnt/backups/$name" >"$work/copy.log"
done

mapfile -t monitor < <(lines guide/start/production.md "Monitor the machines|Connect an application")
sed -n '/^# prometheus.yml/,/^```/ { /^```/!p }' "$source/docs/guide/operations/monitoring.md" >"$work/monitor/root/pasted"
for line in "${monitor[@]}"; do operate "$line"; done
all_are_up() { on monitor "curl -sS localhost:9090/api/v1/targets" | jq -e '[.data.activeTargets[].health] | length == 7 and all(. == "up")'; }
await all_are_up >"$work/prometheus.log"
on login dta app list | grep -q wiki
ok "the backups leave the machines, Prometheus reads all seven processes, and an application is registered: $count commands so far"

mapfile -t reboot < <(lines guide/start/production.md "Reboot and unlock")
count=$((count + 1))
# The reboot may end the shell before it can return.
on east "${reboot[0]#*# }" || true
exits 133 wait "$(<"$work/east.nspawn")"
power_on east --bind "$work/east.copies:/mnt/backups" --bind "$work/east.anchor:/mnt/anchor"
# Prometheus evaluates its rules once a minute.
{ await firing DtaSealed || await firing DtaSealed; } >"$work/prometheus.log"
visit kim https://login.example/
cp -p "$home"/{ann,ben}.holder "$home"/*{ann,ben}*.share "$work/east/root"
# The first holder's command waits for the second. Its subshell cannot count.
count=$((count + 1))
log=$work/ann.log operate "${reboot[1]}" "Key file*" ann.holder &
first=$!
await grep -q "is accepted" "$work/ann.log"
operate "${reboot[1]}" "Key file*" ben.holder
wait "$first"
rm "$work"/east/root/*.{holder,share}
on east dta status >"$work/status.log"
ok "a reboot raises the alert, and two holders unlock the D-TA: $count commands so far"

mapfile -t reshare < <(lines guide/start/production.md "Replace a holder")
exits 4 operate "${reshare[0]}"
approve east-reshare-2.toml
exits 4 operate "${reshare[1]}" "at this keyboard?" n
cp "$work"/east/root/east-reshare-2-request.txt "$home"
at_home 'words() { dta holder inspect $1.holder.pub --json | sed -E "s/.*\"$2\":\"([^\"]*)\".*/\1/"; }
for who in ann cy dave; do
  dta answer east-reshare-2-request.txt --purpose reshare --plan east-reshare-2.toml --out $who.txt \
    --fingerprint "dave=$(words dave words)" --fingerprint "xena=$(words xena approver_words)" \
    --fingerprint "yves=$(words yves approver_words)" \
    --holder-key $who.holder --passphrase-file passphrase $(find . -name "east-unlock-$who-*.share" -printf "--share %p")
done'
mv "$home"/{ann,cy,dave}.txt "$work/east/root"
operate "${reshare[2]}"
on east dta status | grep -qx 'holders *ann, cy, dave'
operate "$(lines guide/start/production.md "What remains")"

# Nobody has held a drill, or recorded what they keep.
for name in east west login; do await is_content "$name" "drill|^kept: |^disk: .* share a disk"; done
visit new "$(on login dta user add new 2>>"$log")"
((count <= MOST_COMMANDS))
ok "Dave has replaced Ben by email, and the doctors are content: $count commands in all"
