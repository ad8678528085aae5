#!/usr/bin/env bash
# Sets a site up by an earlier release's tutorial, and upgrades it by the commands of today's manual.
#   upgrade.sh ROOT OLD   machines.sh says what ROOT is. OLD is the package of 0.5.0 or 0.4.0
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
earlier=$2
release=$(dpkg-deb --field "$earlier" Version | cut -d+ -f1)
GUIDE=guide/site/upgrade.md NOTES=releases/0.6.0.md
dpkg-deb --extract "$earlier" "$work/earlier"
for name in east west login; do boot "$name"; done
says() { name=$1; on "$name" "${@:3}" >"$work/said.log" 2>&1 || true; tr -s ' \n' ' ' <"$work/said.log" | grep -qF -- "$2"; }
step() { name=$1; on "$@" >"$work/step.log" 2>&1; }
enrol() { step login "echo '$2' >$1; dta device enroll --invitation $1 --device $1.device --pin-file pin --ca-file /etc/dta/login/ca.pem"; }
at() { says login "$3" dta device login --device "$1.device" --pin-file pin --at "$2"; }
# Both people still get in, and a new one gets shares from both D-TAs.
works() {
  await at bob http://localhost:8000/ "logged in as"
  await at kim http://localhost:8444/ Applications
  people=$((people + 1))
  enrol "new$people" "$(on login dta user add "new$people" 2>/dev/null)"
}
# follow MACHINE PAGE HEADING [CHECK]: types each command of that section, and runs the check after each.
follow() {
  local commands line
  commands=$(lines "$2" "$3")
  while read -r -u 4 _ line; do
    name=$1
    typed "$1" "${line//east/$1}" >>"$work/$1.log"
    ${4:-}
  done 4<<<"$commands"
}

people=0 page=$work/tutorial.md
sed '/^## For real users/,$d' "$work/earlier/usr/share/doc/dta/tutorial.md" >"$page"
while read -r -u 4 line; do
  name=${line%%#*}
  typed "$name" "${line#*# }" "unless 443" east.example "of holder 1" alice "first administrator" kim >>"$work/tutorial.log"
  deliver "$name"
done 4< <(grep -E '^(east|west|login)# ' "$page")
mapfile -t invitations < <(grep -o 'https://login.example/.*#code=.*' "$work/tutorial.log")
step login "echo 904711 >pin; dta --version | grep '^dta $release'"
enrol kim "${invitations[0]}"
enrol bob "${invitations[1]}"
on login "$(sed -n 's/^app\$ //p' "$page")" >"$work/example.log" 2>&1 &
works
ok "the tutorial of $release has led to a person at an application"

if [ "$release" = 0.5.0 ]; then
  # The program in those notes does not check its destination.
  OF_A_TRIAL+='|^copy: .* without checking it'
  step east "mkdir /mnt/backups; $(sed -n '/^# printf/,/^# dta backup/ s/^# //p' "$work/earlier/usr/share/doc/dta/operations/backups.md")"
  follow east $NOTES "Replace the copy program"
fi

for dta in east west; do
  step "$dta" cp /usr/bin/dta old-dta
  follow "$dta" $GUIDE "Back the D-TA up|Install the package$"
  grep -q "dta-authority@$dta.service needs a restart" "$work/$dta.log"
  says "$dta" "runs another program" dta doctor
  follow "$dta" $GUIDE "Restart the HSM" works

  # The tutorial's only holder has left the share where the ceremony wrote it.
  step "$dta" "cp $dta-ceremony/*.share ."
  follow "$dta" $GUIDE "Restart the authority"
  follow "$dta" $NOTES "After the upgrade of a D-TA"
  await is_content "$dta" "$OF_A_TRIAL"
  follow "$dta" $GUIDE "Check the D-TA" works
  grep -q "runs the installed program" "$work/$dta.log"
done
ok "each D-TA is upgraded one process at a time, under a login of $release"

follow login $GUIDE "Back the login up|restart the verifier|Restart the console" works
[ "$release" != 0.4.0 ] || step login dta backup login --recovery-key login.recovery-key
follow login $NOTES "After the upgrade of the login"
follow login $GUIDE "Check the login"
for name in east west login; do await is_content "$name" "$OF_A_TRIAL"; done
says login "application example" dta user sessions bob
await says login "logged no use of the signing key by others" dta doctor
ok "the login is upgraded one process at a time, keeps its sessions, and every doctor is content"

step east 'echo "drill_days = 90" >>/etc/dta/east/authority.toml; systemctl reload dta-authority@east'
await says east config-reloaded dta audit show --log /var/lib/dta/east/audit
step east ./old-dta audit verify --log /var/lib/dta/east/audit --vkey east-ceremony/authority.vkey
ok "dta-authority reloads, and an auditor's $release accepts its log"
