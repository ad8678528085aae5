#!/usr/bin/env bash
# Sets the instances up by an earlier release's tutorial, and upgrades it by the commands of today's manual.
#   upgrade.sh ROOT OLD   machines.sh says what ROOT is. OLD is the package of a release from 0.4.0 to 0.8.0
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
earlier=$2
release=$(dpkg-deb --field "$earlier" Version | cut -d+ -f1)
GUIDE=guide/operations/upgrade.md TO_0_6=releases/0.6.0.md TO_0_7=releases/0.7.0.md TO_0_8=releases/0.8.0.md TO_0_9=releases/0.9.0.md
dpkg-deb --extract "$earlier" "$work/earlier"
manual=$work/earlier/usr/share/doc/dta
for name in east west login; do boot "$name"; done
is_before() { dpkg --compare-versions "$release" lt "$1"; }
says() { name=$1; on "$name" "${@:3}" >"$work/said.log" 2>&1 || true; tr -s ' \n' ' ' <"$work/said.log" | grep -qF -- "$2"; }
step() { name=$1; on "$@" >"$work/step.log" 2>&1; }
enrol() { step login "echo '$2' >$1; dta device enroll --invitation $1 --device $1.device --pin-file pin --ca-file /etc/dta/login/ca.pem"; }
at() { says login "$3" dta device login --device "$1.device" --pin-file pin --at "$2"; }
# Both people still get in, and a new one gets shares from both D-TAs.
works() {
  # The example says "logged in" up to 0.7.0, and "signed in" since.
  await at bob http://localhost:8000/ "ed in as"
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

# reload_with_a_mistake CODE: an appended key lands in the last table of verifier.toml, so the verifier refuses the file.
reload_with_a_mistake() {
  step login "cp -p /etc/dta/login/verifier.toml verifier.good; echo 'log_events = true' >>/etc/dta/login/verifier.toml"
  exits "$1" step login systemctl reload dta-verifier@login
  await says login "keeping the old configuration" "journalctl --unit dta-verifier@login --cursor-file cursor"
  step login "cp -p verifier.good /etc/dta/login/verifier.toml; systemctl reload dta-verifier@login"
}
# scrape MACHINE URL: prints the status of the reply, or 000 if there is none.
scrape() { on "$1" "curl --silent --max-time 5 --output metrics --write-out '%{http_code}' $2" || true; }
answers() { [ "$(scrape "$2" "$3")" = "$1" ]; }

people=0 page=$work/tutorial.md
sed '/^## For real users/,$d' "$(find "$manual" -name tutorial.md)" >"$page"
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

# East copies its backups as its own manual says. Release 0.4.0 had no copy program.
copy_by() {
  local commands
  commands=$(sed -n '/^# printf/,/^# dta backup/ s/^# //p' "$manual/$1" | grep .)
  step east "$mount_backups
    $commands"
}
case $release in
  0.5.0) copy_by operations/backups.md; follow east $TO_0_6 "Replace the copy program" ;;
  0.6.0 | 0.7.0) copy_by guide/site/backup.md ;;
  0.8.0) copy_by guide/operations/backup.md ;;
esac

add_hsm() {
  step "$1" "dta setup $1-2 --public-authority localhost:8444 --softhsm --self-signed
    rm /etc/dta/$1-2/{authority,proxy}.toml
    systemctl enable --now dta-hsm@$1-2
    dta hsm plan --add --hsm-socket /run/dta/$1-2/hsm.sock >add.toml"
  typed "$1" "dta hsm add add.toml --hsm-socket /run/dta/$1-2/hsm.sock --out added --holder-key *.holder" >>"$work/$1.log"
}

# West gets a spare HSM. Up to 0.7.0, nothing noticed that authority.toml does not name it.
spare=''
if ! is_before 0.7.0; then
  spare=west
  add_hsm west
fi

# East adds an HSM and removes it again. Release 0.8.0 asked for no reshare after that.
removed=''
if [ "$release" = 0.8.0 ]; then
  follow west $TO_0_8 "List a spare HSM"
  follow west $GUIDE "Restart the authority"

  removed=east
  add_hsm east
  serial=$(on east "sed -n 's/.*serial = \"\(.*\)\".*/\1/p' add.toml")
  step east "dta hsm plan --remove $serial >remove.toml"
  typed east "dta hsm remove remove.toml --hsm-socket /run/dta/east-2/hsm.sock --out without --holder-key *.holder" >>"$work/east.log"
  step east "systemctl disable --now dta-hsm@east-2; rm -r /etc/dta/east-2"
  await is_content east "$OF_A_TRIAL"

  reload_with_a_mistake 0
  ok "under $release, a removed HSM leaves the doctor content, and the reload of a bad file succeeds"
fi

for dta in east west; do
  step "$dta" cp /usr/bin/dta old-dta
  follow "$dta" $GUIDE "Back the D-TA up|Install the package$"
  grep -q "dta-authority@$dta.service needs a restart" "$work/$dta.log"
  says "$dta" "differs from the installed program" dta doctor
  follow "$dta" $GUIDE "Restart the HSM" works

  # The tutorial's only holder has left the share where the ceremony wrote it.
  step "$dta" "cp $dta-ceremony/*.share ."
  if is_before 0.7.0; then
    follow "$dta" $TO_0_7 "Hold a drill"
    step "$dta" rm upgrade.backup
  fi
  if is_before 0.8.0; then
    [ "$dta" != "$spare" ] || follow "$dta" $TO_0_8 "List a spare HSM" works
    follow "$dta" $TO_0_8 "Check the D-TA before"
    grep -q "The drill succeeded" "$work/$dta.log"
  else
    [ "$dta" != "$spare" ] || step "$dta" systemctl restart "dta-hsm@$dta-2"
    # The new proxy cannot get the metrics of the old authority.
    await answers 501 "$dta" localhost:9465/authority/metrics
  fi
  follow "$dta" $TO_0_9 "Check the D-TA before"
  grep -qE '^ +ok +hsm ' "$work/$dta.log"
  [ "$dta" != "$removed" ] || says "$dta" "no reshare has followed" dta doctor
  follow "$dta" $GUIDE "Restart the authority"

  if is_before 0.6.0; then follow "$dta" $TO_0_6 "After the upgrade of a D-TA"; fi
  if is_before 0.7.0 && [ -e "$work/$dta/etc/dta/$dta/copy-backup" ]; then
    follow "$dta" $TO_0_7 "Check the copy's destination"
    step "$dta" systemctl start "dta-copy@$dta"
  fi
  if is_before 0.8.0; then follow "$dta" $TO_0_8 "Write a new backup"; fi
  if [ "$dta" = "$removed" ]; then
    await answers 200 "$dta" localhost:9465/authority/metrics
    step "$dta" "grep -E '^dta_degraded.*reshare-needed.* 1$' metrics"
    exits 1 is_content "$dta" "$OF_A_TRIAL"
    follow "$dta" $TO_0_9 "Reshare after" works "Key file*" alice.holder "Key file*" alice.holder
  fi
  if [ "$dta" = "$spare" ]; then
    says "$dta" "is ready" dta doctor
    says "$dta" "--kept pin@" dta doctor
    configs=("$work/$dta/var/backups/dta/$dta"/nightly-*.config)
    jq -e --arg path "$dta-2/hsm.toml" 'any(.files[]; .path | endswith($path))' "${configs[-1]}" >"$work/step.log"
  fi
  await is_content "$dta" "$OF_A_TRIAL"
  follow "$dta" $GUIDE "Check the D-TA" works
  grep -q "runs the installed program" "$work/$dta.log"
done
ok "each D-TA is upgraded one process at a time, under a login of $release"

follow login $GUIDE "Back up the login service|restart the verifier|Restart the console" works
[ "$release" != 0.4.0 ] || step login dta backup login --recovery-key login.recovery-key
if is_before 0.6.0; then follow login $TO_0_6 "After the upgrade of the login"; fi

if is_before 0.7.0; then
  exits 1 has_a_week_of_permits
  follow login $TO_0_7 "seven days of permits"
fi
# The verifier may need a minute to notice, which is as long as one wait lasts.
await has_a_week_of_permits || await has_a_week_of_permits

follow login $GUIDE "Check the login" works
for name in east west login; do await is_content "$name" "$OF_A_TRIAL"; done
says login "application example" dta user sessions bob
await says login "logged no use of the signing key by others" dta doctor
ok "the login is upgraded one process at a time, keeps its sessions, gets a week of permits, and every doctor is content"

step east 'echo "drill_days = 90" >>/etc/dta/east/authority.toml; systemctl reload dta-authority@east'
await says east config-reloaded dta audit show --log /var/lib/dta/east/audit
step east ./old-dta audit verify --log /var/lib/dta/east/audit --vkey east-ceremony/authority.vkey
ok "dta-authority reloads, and an auditor's $release accepts its log"

# The monitoring and the new alarms are tested only after an upgrade from 0.8.0.
if is_before 0.8.0; then exit; fi

for alert in DtaDegraded DtaLoginRolledBack; do
  exits 1 grep -q "alert: $alert" "$work/earlier/usr/share/dta/alerts.yml"
  step east "grep 'alert: $alert' /usr/share/dta/alerts.yml"
done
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
says east monitor_callers timeout 10 ./old-dta proxy --config /etc/dta/east/proxy.toml
works
for name in east login; do await is_content "$name" "$OF_A_TRIAL"; done
ok "the package has the new alerts, and only the named machine reads the metrics"

reload_with_a_mistake 1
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
