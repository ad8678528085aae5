#!/usr/bin/env bash
# Runs as root in a fresh Debian, with the package in /root. Its systemd runs the units, each in its sandbox.
set -Eeuo pipefail
cd /root
exec 3>&1
trap '{ echo "failed in line $LINENO, called from ${BASH_LINENO[*]}"; tail -n 25 ./*.log; journalctl --lines 40 --unit "dta*"; } >&3' ERR
ok() { echo "ok $*"; }
# exits CODE PATTERN COMMAND...: the command ends with that code, and prints a line that matches.
exits() {
  local said code=0
  said=$("${@:3}" 2>&1) || code=$?
  if [ "$code" != "$1" ] || ! grep -q -- "${2:?}" <<<"$said"; then echo "exit code $code: $said"; return 1; fi
}
says() { exits 0 "$@"; }
is_silent() {
  local said
  if ! said=$("$@" 2>&1) || [ -n "$said" ]; then echo "$said"; return 1; fi
}
await() { for _ in {1..300}; do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }

# Stands in for the holder's keyboard, and accepts that this machine has only one D-TA.
dta() {
  case "$1 ${2:-}" in
    "holder new" | "unlock "*) command dta "$@" --passphrase-file passphrase ;;
    "ceremony run") command dta "$@" --holder-key alice.holder --passphrase-file passphrase ;;
    "setup login") command dta "$@" --single-dta ;;
    *) command dta "$@" ;;
  esac
}
(umask 077; echo "a horse that counts to seven" >passphrase)
echo "127.0.0.1 localhost login.example" >>/etc/hosts

dpkg-deb --fsys-tarfile ./*.deb | tar -xO ./usr/share/doc/dta/reference/by-hand/dta.md >guide.md
sed -n '/^## A trial/,/^## A real/ s/^# //p' guide.md >commands
[ "$(wc -l <commands)" -le 10 ]
# shellcheck disable=SC1091
. ./commands >guide.log 2>&1
grep -q '^share ' guide.log
ok "$(wc -l <commands) commands of the guide lead to the first share"

is_silent systemd-analyze verify --man=no dta@east.target dta-proxy.{service,socket} dta-{backup,verify,sync,log,follow}@east.{service,timer} \
  dta-{hsm,authority,proxy}@east.service dta-{authority,proxy}@east.socket
ok "systemd-analyze verify has nothing to say"

says '"issuing":true' curl -sf http://127.0.0.1:9464/health
says '"issuing":true' curl -sf http://127.0.0.1:9465/health
ok "both processes answer /health"

# In a container, systemd leaves out what it has no right to set up.
authority=/proc/$(systemctl show --value --property MainPID dta-authority@east)
network=$(readlink "$authority/ns/net")
[ "$network" != "$(readlink /proc/self/ns/net)" ]
exits 1 "Read-only file system" nsenter --mount="$authority/ns/mnt" touch /etc/dta/written
ok "the units' sandboxes are in force"

# Fill a shard of the log, so that the backup has a closed one.
echo "audit_shard_mib = 1" >>/etc/dta/east/authority.toml
systemctl restart dta-authority@east
dta unlock --share ceremony/*-1-1.share --holder-key alice.holder >unlock.log 2>&1
seq -f %064g 20000 >identities
dta request time-permit --from-file identities --out permits.ndjson >permits.log 2>&1
systemctl start dta-{backup,verify}@east.service
backups=(/var/backups/dta/east/*.backup)
says '^customers  *1,' dta backup inspect "${backups[-1]}"
dta audit archive --log /var/backups/dta/east --out unpacked >archive.log 2>&1
dta audit verify --log unpacked/log/shards/000000000000 --vkey ceremony/authority.vkey >>archive.log 2>&1
ok "the timers' services back up and verify"

install -Dm644 -t /etc/dta/acme customer.toml
install -m600 -o dta-sync acme.key /etc/dta/acme
systemctl start dta-sync@acme.service
[ -n "$(ls /var/lib/dta-sync/acme)" ]
ok "the customer's service syncs, and keeps what it has seen"

install -Dm644 -t /etc/dta/nobody customer.toml
install -m600 -o nobody acme.key /etc/dta/nobody
install -dm700 -o nobody /etc/dta/nobody/seen
exits 1 'dta-log@nobody.service failed' systemctl start dta-log@nobody.service
# This copy of the key has no record of the requests above.
dta request log --config /etc/dta/nobody/customer.toml --declare --acknowledge >/dev/null
systemctl start dta-log@nobody.service
ls /etc/dta/nobody/seen/*.statement >/dev/null
echo "FLAGS=--url $(sed -n 's/^url = "\(.*\)"/\1/p' customer.toml) --ca-file /etc/dta/east/ca.pem" >/etc/dta/east/follow.env
install -m644 ceremony/authority.vkey /etc/dta/east
systemctl start dta-follow@east.service
dta audit verify --log /var/lib/dta/east/audit --vkey /etc/dta/east/authority.vkey --seen /var/lib/dta-follow/east
ok "a customer's timer checks the log, and an outsider's follows it"

# This proxy notes what it is asked, and hangs up.
expect -c 'proc note {caller args} { while {[gets $caller line] > 0} { puts $line }; flush stdout; close $caller }
  socket -server note -myaddr 127.0.0.1 3128; vwait forever' >asked &
for job in sync@acme log@nobody follow@east; do
  site=/etc/dta/${job#*@}
  echo https_proxy=http://127.0.0.1:3128 >"$site/outbound.env"
  echo "kim:$job" | install -m600 /dev/stdin "$site/outbound.password"
  exits 1 "dta-$job.service failed" systemctl start "dta-$job.service"
  grep -q "Basic $(printf %s "kim:$job" | base64)" asked
  rm "$site"/outbound.*
done
kill $!
ok "each timer calls out through its site's proxy, with a password that only root can read"

exits 1 'journalctl -u dta-follow@east.service' dta doctor
systemctl start dta-follow@east.service
says 'units *no unit has failed' dta doctor
mv /etc/dta/east/tls.key .
exits 1 'dta-proxy@east.service failed' systemctl restart dta-proxy@east
await exits 1 'FAIL units *dta-proxy@east.service has failed' dta doctor
mv tls.key /etc/dta/east
systemctl restart dta-proxy@east
ok "the doctor fails for a job that has failed, and for a server that restarts for ever"

says "$(sha256sum </usr/bin/dta-authority | cut -d' ' -f1)" dta audit show --log /var/lib/dta/east/audit --event start --json
ok "the log names the SHA-256 of the packaged program: $(dta-authority --version)"

systemctl reload dta-authority@east
says "needs no restart" dpkg --install /root/dta_*.deb
says "runs the installed program" dta doctor
ok "a package with the same authority says that it needs no restart"

exits 6 "runuser -u dta-authority" dta authority --config /etc/dta/east/authority.toml
is_silent find /var/lib/dta{,-anchor,-hsm}/east -user root
ok "root left no file in the services' directories"

dta doctor
chown root /etc/dta/east/tls.key
exits 1 "FAIL.*dta-proxy cannot read /etc/dta/east/tls.key" dta doctor
chown dta-proxy /etc/dta/east/tls.key
ok "the doctor is content, and finds a key that the proxy cannot read"

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=login.example -addext subjectAltName=DNS:login.example \
  -addext basicConstraints=CA:FALSE -keyout privkey.pem -out fullchain.pem 2>/dev/null
dpkg-deb --fsys-tarfile ./*.deb | tar -xO ./usr/share/doc/dta/guide/login/running.md | sed -n '/^## Install/,/^```$/p' | sed '1,/^```sh/d; $d' >commands
# shellcheck disable=SC1091
. ./commands >login.log 2>&1
grep '^https://login.example/' login.log >invitation
echo 904711 >pin
dta device enroll --invitation invitation --device alice.device --pin-file pin --ca-file fullchain.pem >/dev/null
dta app add shop --redirect https://shop.example/callback >/dev/null 2>&1
# The backups of 30 earlier days stay, however old they are.
folder=/var/backups/dta-login/login
rm -f "$folder"/nightly-*
for day in 2020-01-{01..31}; do touch -d "$day" "$folder/nightly-${day}T000000.db"; done
systemctl start dta-login-backup@login.service
backups=("$folder"/nightly-*.db)
[ "${#backups[@]}" = 31 ]
[ -s "${backups[-1]}" ]
dta doctor login
is_silent systemd-analyze verify --man=no dta-login@login.target dta-{verifier,portal,console,login-backup,login-export,login-import}@login.service \
  dta-portal@login.socket dta-login-{backup,import}@login.timer
ok "$(wc -l <commands) more commands lead to the first login, each process as its own user"

import_from() {
  printf '#!/bin/sh\n%s\n' "$1" | install -m755 /dev/stdin /etc/dta/login/export-users
  systemctl start dta-login-import@login.service
}
metrics=http://$(sed -n 's/^monitor_listen = "\(.*\)"/\1/p' /etc/dta/login/verifier.toml)/metrics
import_from 'echo name; echo alice; echo bob'
says '^import    done' dta status login
# The list is cut off before bob, and only the exit code shows that.
exits 1 'dta-login-import@login.service failed' import_from 'echo name; echo alice; exit 1'
says '"disabled": *false' dta user show bob --json
says '^import    failed at' dta status login
says '^dta_login_import_failed.* 1$' curl -sf "$metrics"
exits 1 'import .*failed at' dta doctor login
import_from 'echo name; echo alice'
says '"disabled": *true' dta user show bob --json
says '^dta_login_import_failed.* 0$' curl -sf "$metrics"
is_silent ls /var/lib/dta-export/login
ok "the nightly import follows its export; one that fails disables nobody, and shows"

install -m 600 -o postgres fullchain.pem /var/lib/postgresql/server.pem
install -m 600 -o postgres privkey.pem /var/lib/postgresql/server.key
pg_conftool set ssl on
pg_conftool set ssl_cert_file /var/lib/postgresql/server.pem
pg_conftool set ssl_key_file /var/lib/postgresql/server.key
systemctl restart 'postgresql@*' postgresql
openssl rand -hex 24 | install -m 600 -o dta-verifier /dev/stdin /etc/dta/login/database.password
runuser -u postgres -- psql -q --set ON_ERROR_STOP=1 <<<"CREATE ROLE verifier LOGIN PASSWORD '$(cat /etc/dta/login/database.password)'; CREATE DATABASE login OWNER verifier"
install -m 644 fullchain.pem /etc/dta/login/database-ca.pem
dta backup login --out move.db >/dev/null
systemctl stop dta-login@login.target dta-verifier@login
sed -i '1a database = { url = "postgres://verifier@login.example/login", password_file = "database.password", ca_file = "database-ca.pem" }' /etc/dta/login/verifier.toml
dta restore move.db >move.log 2>&1
systemctl start dta-login@login.target
dta device login --device alice.device --pin-file pin
systemctl start dta-login-backup@login.service
dta status login | grep '^database  PostgreSQL'
ok "the login moves to PostgreSQL, and its units allow that"

mkdir -p /etc/dta/tunnels
(
  cd /etc/dta/tunnels
  dta request new-key --out customer.key
  dta customer add plant-machines --key customer.pub --key-file customer.key --ca-file /etc/dta/east/ca.pem >customer.toml
  for end in "near far 7001 7002 to" "far near 7002 9464 listen"; do
    read -r name peer from to tls <<<"$end"
    dta request new-key --out "$name.key"
    chown dta-tunnel "$name.key"
    await dta machine add "$name" "$name.pub"
    printf '%s = "%s"\n' listen "127.0.0.1:$from" to "127.0.0.1:$to" tls "$tls" public "$(dta machine public)" \
      key "$name.key" pass "passes/$name.pass" >"$name.toml"
    echo "allow = [\"$peer\"]" >>"$name.toml"
  done
  dta machine renew
) >tunnel.log 2>&1
systemctl start dta-tunnel@{near,far}
systemctl reload dta-tunnel@near
says '"issuing":true' curl -sf http://127.0.0.1:7001/health
ok "two tunnels run as units, and carry a request"

expect >west.log <<'KEYS'
set timeout 120
spawn dta setup west
expect_after timeout { exit 1 }
foreach {prompt answer} {"library" "" "host name" https://localhost "host name" localhost:8444 "certificate" ""} { expect $prompt; send "$answer\r" }
expect eof
exit [lindex [wait] 3]
KEYS
exits 1 "several D-TAs: east, west" dta status
ok "setup asks at a terminal; with two D-TAs the status names both"

mv /lib/systemd/system/dta-hsm@.service .
systemctl daemon-reload
exits 1 "systemd has no unit dta-hsm@north" dta init north --module /usr/lib/softhsm/libsofthsm2.so --token-label north
mv dta-hsm@.service /lib/systemd/system
systemctl daemon-reload
ok "an HSM's library is never tried outside the unit's sandbox"

zgrep -q 'self\\-signed' /usr/share/man/man1/dta-setup.1.gz
bash -c '. /usr/share/bash-completion/completions/dta.bash; complete -p dta' >/dev/null
(cd /tmp && setpriv --reuid nobody --regid nogroup --clear-groups dta demo --once) >demo.log 2>&1
ok "manual pages, completions, and the demo as an ordinary user"

dpkg --purge dta >/dev/null
[ ! -e /usr/bin/dta ]
[ -e /var/lib/dta/east/state.db ]
[ -e /etc/dta/east/pin ]
ok "a purge leaves state and PIN"
