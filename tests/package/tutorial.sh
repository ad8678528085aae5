#!/usr/bin/env bash
# Follows docs/guide/start/tutorial.md on three machines, and counts its commands.
#   tutorial.sh ROOT           machines.sh says what ROOT is
#   tutorial.sh ROOT COMMAND   installs the package, and runs COMMAND in place of the tutorial. It can call `on MACHINE LINE`
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
for name in east west login; do boot "$name"; done
if [ $# -gt 1 ]; then "${@:2}"; exit; fi

page=$work/trial.md
sed '/^## Remove the trial/q' "$source/docs/guide/start/tutorial.md" >"$page"
mapfile -t commands < <(grep -E '^(east|west|login)# ' "$page")
((${#commands[@]} > 0 && ${#commands[@]} <= 8))
for line in "${commands[@]}"; do
  name=${line%%#*}
  typed "$name" "${line#*# }" "unless 443" east.example "of holder 1" alice "first administrator" kim >>"$work/tutorial.log"
  deliver "$name"
done
ok "${#commands[@]} commands of the tutorial ran on three machines, and edited no file"

# The page leaves lines out, and puts "..." for whatever differs from run to run.
awk '/^```/ { inside = $0 == "```console"; next } inside && !/^[a-z]*[#$] /' "$page" | sed 's/\.\.\./\n/g' | grep . |
  while read -r part; do grep -qF -- "$part" "$work/tutorial.log" || { echo "nothing printed: $part"; exit 1; }; done
ok "they print what the tutorial shows"

mapfile -t invitations < <(grep -o 'https://login.example/.*#code=.*' "$work/tutorial.log")
on login "echo 904711 >pin; echo '${invitations[0]}' >kim; echo '${invitations[1]}' >bob
  for name in kim bob; do dta device enroll --invitation \$name --device \$name.device --pin-file pin --ca-file /etc/dta/login/ca.pem; done" >"$work/enrol.log" 2>&1
on login "$(sed -n 's/^app\$ //p' "$page")" >"$work/example.log" 2>&1 &
await on login curl -s http://localhost:8000/
at() { on login dta device login --device "$1.device" --pin-file pin --at "$2" >"$work/page.log" 2>&1; grep -q "$3" "$work/page.log"; }
at bob http://localhost:8000/ "signed in as.*bob"
at kim http://localhost:8444/ Applications
ok "the user is at the application, and the administrator at the console"

for name in east west; do
  on "$name" "dta backup inspect \$(ls -t /var/backups/dta/$name/*.backup | head -n 1)" >"$work/backup.log" 2>&1
  await is_content "$name" "$OF_A_TRIAL"
  exits 1 is_content "$name"
done
await is_content login
on east systemctl restart dta-authority@east
exits 3 on east dta status >"$work/status.log" 2>&1
typed east "dta init east" >"$work/again.log" 2>&1
on east dta status >"$work/status.log"
ok "each D-TA has a backup, the doctors are content, and the same command unlocks a D-TA after a restart"

for name in east login; do
  on "$name" "curl -sS --cacert /etc/dta/$name/ca.pem --resolve '$name.example:443:[::1]' https://$name.example/" >"$work/ipv6.log" 2>&1
done
ok "the socket units listen on IPv6 too"

# The test starts the timer's job itself, so as not to wait for it.
on east "systemctl --quiet is-active dta-catch-up@east.timer
  $mount_backups
  $(sed -n '/--copy-to/ s/^# //p' "$source/docs/guide/operations/backup.md")
  install -d -m 500 -o dta-authority /tmp/read-only
  unshare --mount sh -ec 'mount --bind -r /tmp/read-only /var/backups/dta/east; dta customer suspend login-example'" >"$work/change.log" 2>&1
grep -q "the last change is not backed up" "$work/change.log"
on east systemctl start dta-catch-up@east.service
is_copied() { on east "dta backup inspect \$(ls /mnt/backups/east/*.backup | tail -n 1)" | grep -c "$1 of them suspended"; }
await is_copied 1
on east dta customer resume login-example >"$work/change.log" 2>&1
await is_copied 0
await is_content east "$OF_A_TRIAL"
ok "a command backs its change up and starts the copy, and the timer's job does so where the command could not"

name=west
keyid=$(on west dta customer show login-example --json | jq -er '.signing_keys[0].keyid')
ending=$(sed -n "/^# [a-z]/ { s/^# //; s/east/west/g; s/acme/login-example/; s/KEYID/$keyid/; p }" "$source/docs/reference/dta/ending.md")
while read -r -u 4 line; do
  typed west "$line" "to retire k1" login-example "to remove it" west >>"$work/ending.log"
done 4<<<"$ending"
left=$(on west "find /etc /var/lib/dta* /var/backups -name '*.removed-*' -prune -o -name '*west*' -print; systemctl list-units --plain --no-legend --state active 'dta*'")
[ -z "$left" ]
ok "the manual's commands end a customer, and then the D-TA"
