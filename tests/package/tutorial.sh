#!/usr/bin/env bash
# Follows docs/tutorial.md on three machines, and counts its commands.
#   tutorial.sh ROOT           machines.sh says what ROOT is
#   tutorial.sh ROOT COMMAND   installs the package, and runs COMMAND in place of the tutorial. It can call `on MACHINE LINE`
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
for name in east west login; do boot "$name"; done
if [ $# -gt 1 ]; then "${@:2}"; exit; fi

page=$work/trial.md
sed '/^## For real users/q' "$source/docs/tutorial.md" >"$page"
mapfile -t commands < <(grep -E '^(east|west|login)# ' "$page")
[ ${#commands[@]} -le 8 ]
for line in "${commands[@]}"; do
  name=${line%%#*}
  typed "$name" "${line#*# }" "unless 443" east.example "of holder 1" alice "first administrator" kim >>"$work/tutorial.log"
  deliver "$name"
done
ok "${#commands[@]} commands of the tutorial ran on three machines, and edited no file"

# The page leaves lines out, and puts "..." for whatever differs from run to run.
awk '/^```/ { inside = $0 == "```console"; next } inside && !/^[a-z]*[#$] /' "$page" | sed 's/\.\.\./\n/g' |
  while read -r part; do grep -qF -- "$part" "$work/tutorial.log" || { echo "nothing printed: $part"; exit 1; }; done
ok "they print what the tutorial shows"

mapfile -t invitations < <(grep -o 'https://login.example/.*#code=.*' "$work/tutorial.log")
on login "echo 904711 >pin; echo '${invitations[0]}' >kim; echo '${invitations[1]}' >bob
  for name in kim bob; do dta device enroll --invitation \$name --device \$name.device --pin-file pin --ca-file /etc/dta/login/ca.pem; done" >"$work/enrol.log" 2>&1
on login "$(sed -n 's/^app\$ //p' "$page")" >"$work/example.log" 2>&1 &
await on login curl -s http://localhost:8000/
at() { on login dta device login --device "$1.device" --pin-file pin --at "$2" >"$work/page.log" 2>&1; grep -q "$3" "$work/page.log"; }
at bob http://localhost:8000/ "logged in as.*bob"
at kim http://localhost:8444/ Applications
ok "the user is at the application, and the administrator at the console"

for name in east west; do
  on "$name" "dta doctor; dta backup inspect \$(ls -t /var/backups/dta/$name/*.backup | head -n 1)" >"$work/backup.log" 2>&1
done
on login dta doctor >"$work/doctor.log" 2>&1
on east systemctl restart dta-authority@east
typed east "dta found east" >"$work/again.log" 2>&1
on east dta status >"$work/status.log"
ok "each D-TA has a backup, the doctors are content, and the same command unlocks a D-TA after a restart"
