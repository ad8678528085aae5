#!/usr/bin/env bash
# Sets the instances up by the last release's tutorial, and upgrades them by today's manual and the release's page.
#   upgrade.sh ROOT OLD   machines.sh says what ROOT is. OLD is the package of the last release
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
earlier=$2
release=$(dpkg-deb --field "$earlier" Version | cut -d+ -f1)
GUIDE=guide/operations/upgrade.md RELEASE=releases/0.11.0.md
dpkg-deb --extract "$earlier" "$work/earlier"
manual=$work/earlier/usr/share/doc/dta
for name in east west login; do boot "$name"; done
says() { name=$1; on "$name" "${@:3}" >"$work/said.log" 2>&1 || true; tr -s ' \n' ' ' <"$work/said.log" | grep -qF -- "$2"; }
step() { name=$1; on "$@" >"$work/step.log" 2>&1; }
enrol() { step login "echo '$2' >$1; dta device enroll --invitation $1 --device $1.device --pin-file pin --ca-file /etc/dta/login/ca.pem"; }
at() { says login "$3" dta device login --device "$1.device" --pin-file pin --at "$2"; }
# Both people still get in, and a new one gets shares from both D-TAs.
works() {
  await at bob http://localhost:8000/ "signed in as"
  await at kim http://localhost:8444/ Applications
  people=$((people + 1))
  enrol "new$people" "$(on login dta user add "new$people" 2>/dev/null)"
}
# The permits of the seventh day may be still to come.
has_a_week_of_permits() {
  says login "for all users until" dta status login &&
    grep -qE "until ($(date -ud '6 days' +%F)|$(date -ud '7 days' +%F))" "$work/said.log"
}
# follow MACHINE PAGE HEADING [CHECK [PROMPT ANSWER]...]: types each command of that section, and runs the check after
# each. A prompt that names a machine overrides MACHINE.
follow() {
  local commands prompt line
  commands=$(lines "$2" "$3")
  while read -r -u 4 prompt line; do
    name=${prompt%#}
    name=${name:-$1}
    typed "$name" "$(sed "s/east/$name/g; s/SHARE/*.share/; s/KEY/*.holder/" <<<"$line")" "${@:5}" >>"$work/$name.log"
    deliver "$name"
    ${4:-}
  done 4<<<"$commands"
}

# An appended key lands in the last table of verifier.toml, so the verifier refuses the file.
reload_with_a_mistake() {
  step login "cp -p /etc/dta/login/verifier.toml verifier.good; echo 'log_events = true' >>/etc/dta/login/verifier.toml"
  exits 1 step login systemctl reload dta-verifier@login
  await says login "keeping the old configuration" "journalctl --unit dta-verifier@login --cursor-file cursor"
  step login "cp -p verifier.good /etc/dta/login/verifier.toml; systemctl reload dta-verifier@login"
}
# scrape MACHINE URL: prints the status of the reply, or 000 if there is none.
scrape() { on "$1" "curl --silent --max-time 5 --output metrics --write-out '%{http_code}' $2" || true; }
answers() { [ "$(scrape "$2" "$3")" = "$1" ]; }

people=0 page=$work/tutorial.md
sed '/^## Remove the trial/q' "$(find "$manual" -name tutorial.md)" >"$page"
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

# East copies its backups with the program that the last release writes.
step east "$mount_backups
  dta backup east --copy-to /mnt/backups"

for dta in east west; do
  step "$dta" cp /usr/bin/dta old-dta
  follow "$dta" $GUIDE "Back the D-TA up|Install the package$"
  grep -q "dta-authority@$dta.service needs a restart" "$work/$dta.log"
  says "$dta" "differs from the installed program" dta doctor
  follow "$dta" $GUIDE "Restart the HSM" works
  await answers 200 "$dta" localhost:9465/authority/metrics

  # The tutorial's only holder has left the share where the ceremony wrote it.
  step "$dta" "cp $dta-ceremony/*.share ."
  follow "$dta" $GUIDE "Restart the authority"
  follow "$dta" $RELEASE "Upgrade from"
  await is_content "$dta" "$OF_A_TRIAL"
  follow "$dta" $GUIDE "Check the D-TA" works
  grep -q "runs the installed program" "$work/$dta.log"
done
step east dta restore /mnt/backups/east --check
ok "each D-TA is upgraded one process at a time, under a login of $release, and the off-site copy goes on"

follow login $GUIDE "Back up the login service|restart the verifier|Restart the console" works
# The verifier may need a minute to notice, which is as long as one wait lasts.
await has_a_week_of_permits || await has_a_week_of_permits

follow login $GUIDE "Check the login" works
for name in east west login; do await is_content "$name" "$OF_A_TRIAL"; done
says login "application example" dta user sessions bob
await says login "logged no use of the signing key by others" dta doctor
ok "the login is upgraded one process at a time, keeps its sessions and a week of permits, and every doctor is content"

step east 'echo "drill_days = 90" >>/etc/dta/east/authority.toml; systemctl reload dta-authority@east'
await says east config-reloaded dta audit show --log /var/lib/dta/east/audit
step east ./old-dta audit verify --log /var/lib/dta/east/audit --vkey east-ceremony/authority.vkey
ok "dta-authority reloads, and an auditor's $release accepts its log"

step east promtool check rules /usr/share/dta/alerts.yml

# West stands for the machine of Prometheus.
mapfile -t admit < <(lines guide/operations/monitoring.md "Let Prometheus in")
answers 000 west east.example:9465/authority/metrics
answers 000 west login.example:9464/metrics
typed east "$(sed "s/^# //; s/10.0.0.9/${address[west]}/" <<<"${admit[0]}")" >>"$work/east.log"
typed login "$(sed "s/^# //; s/10.0.0.9/${address[west]}/" <<<"${admit[1]}")" >>"$work/login.log"
for target in east.example:9465/{,authority/}metrics login.example:{9464,9465,9466}/metrics; do
  await answers 200 west "$target"
done
answers 000 login east.example:9465/metrics
works
for name in east login; do await is_content "$name" "$OF_A_TRIAL"; done
ok "the alerts are valid, and only the named machine reads the metrics"

reload_with_a_mistake
while_stopped() {
  local units="dta-verifier@login dta-portal@login.socket dta-portal@login"
  step login "systemctl stop $units; $*; systemctl start $units"
}
while_stopped cp -p /var/lib/dta-login/login/login.db older.db
# This change asks no D-TA. A lost request would raise a warning of its own, up to a minute later.
step login dta user add lost
while_stopped cp -p older.db /var/lib/dta-login/login/login.db
await says login "ALARM" dta status login
exits 1 step login dta status login
says login "FAIL logs" dta doctor login
typed login "dta login acknowledge" >>"$work/login.log"
await step login dta status login
works
await is_content login "$OF_A_TRIAL"
ok "the reload of a bad file fails, and so does the status after a rollback, until it is acknowledged"
