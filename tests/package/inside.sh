#!/usr/bin/env bash
# Runs as root in a fresh Debian, with the package in /root. No systemd runs there: `start` does what it would do.
set -euo pipefail
cd /root
trap 'echo "failed in line $LINENO"; tail -n 25 ./*.log' ERR
ok() { echo "ok $*"; }
says() { local said; said=$("${@:2}" 2>&1) || true; grep -q -- "$1" <<<"$said" || { echo "$said"; false; }; }
await() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }

# setting UNIT KIND KEY, of the instance $name
name=east
setting() { cat "/lib/systemd/system/dta-$1@.$2" "/etc/systemd/system/dta-$1@$name.$2.d"/* 2>/dev/null | sed -n "s/%i/$name/g; s/^$3=[+-]\?//p" || true; }

# Runs a unit's commands as its user, with its environment, its credential and its socket.
start() (
  user=$(setting "$1" service User) port=$(setting "$1" socket ListenStream | tail -n 1)
  setting "$1" service ExecStartPre | sh -ef
  umask 077
  cd /
  if [ -n "$(setting "$1" service LoadCredential)" ]; then
    export CREDENTIALS_DIRECTORY=/run/credentials-east
    install -d -o "$user" "$CREDENTIALS_DIRECTORY"
    install -o "$user" -m 400 "$(setting "$1" service LoadCredential | cut -d: -f2)" "$CREDENTIALS_DIRECTORY"
    set -a
    # shellcheck disable=SC1090
    . "$(setting "$1" service EnvironmentFile)"
  fi
  # shellcheck disable=SC2046
  exec ${port:+systemd-socket-activate --listen "$port"} setpriv --reuid "$user" --regid "$user" --init-groups $(setting "$1" service ExecStart)
)

systemctl() {
  command systemctl enable "${@: -1}"
  if [ $name = login ]; then
    for role in verifier portal; do start $role >$role.log 2>&1 & done
    await dta user status
    await curl -sf --cacert fullchain.pem https://login.example/jwks
    return
  fi
  for role in hsm authority proxy; do start $role >$role.log 2>&1 & done
  await dta ping hsm --config /etc/dta/east/hsm.toml
  await curl -sf http://127.0.0.1:9464/metrics
  await dta ping proxy --config /etc/dta/east/proxy.toml
}

# Stands in for the holder's keyboard.
dta() {
  case "$1 ${2:-}" in
    "holder new" | "unlock "*) command dta "$@" --passphrase-file passphrase ;;
    "ceremony run") command dta "$@" --holder-key alice.holder --passphrase-file passphrase ;;
    *) command dta "$@" ;;
  esac
}
(umask 077; echo "a horse that counts to seven" >passphrase)
echo "127.0.0.1 localhost login.example" >>/etc/hosts

dpkg-deb --fsys-tarfile ./*.deb | tar -xO ./usr/share/doc/dta/operations.md >guide.md
sed -n '/^## Install/,/^###/ s/^# //p' guide.md >commands
[ "$(wc -l <commands)" -le 10 ]
# shellcheck disable=SC1091
. ./commands >guide.log 2>&1
grep -q '^share ' guide.log
ok "$(wc -l <commands) commands of the guide lead to the first share"

said=$(systemd-analyze verify --man=no dta@east.target dta-proxy.{service,socket} dta-{backup,verify,archive}@east.{service,timer} \
  dta-{hsm,authority,proxy}@east.service dta-{authority,proxy}@east.socket 2>&1) || true
[ -z "$said" ] || { echo "$said"; false; }
ok "systemd-analyze verify has nothing to say"

says '"issuing":true' curl -sf http://127.0.0.1:9464/health
says '"issuing":true' curl -sf http://127.0.0.1:9465/health
bash healthcheck >/dev/null
ok "both processes answer /health, and the container's health check passes"

for chore in backup verify archive; do start $chore >$chore.log 2>&1; done
dta backup inspect /var/backups/dta/east/*.backup >/dev/null
ok "the timers' commands work as their user"

says "$(sha256sum </usr/bin/dta | cut -d' ' -f1)" dta audit show --log /var/lib/dta/east/audit --event start --json
ok "the log names the SHA-256 of the packaged program: $(dta --version)"

says "runuser -u dta-authority" dta authority --config /etc/dta/east/authority.toml
[ -z "$(find /var/lib/dta{,-anchor,-hsm}/east -user root)" ]
ok "root left no file in the services' directories"

dta doctor
chown root /etc/dta/east/tls.key
says "FAIL.*dta-proxy cannot read /etc/dta/east/tls.key" dta doctor
chown dta-proxy /etc/dta/east/tls.key
ok "the doctor is content, and finds a key that the proxy cannot read"

name=login
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=login.example -addext subjectAltName=DNS:login.example \
  -addext basicConstraints=CA:FALSE -keyout privkey.pem -out fullchain.pem 2>/dev/null
dpkg-deb --fsys-tarfile ./*.deb | tar -xO ./usr/share/doc/dta/login.md | sed -n '/^## Install/,/^```$/p' | sed '1,/^```sh/d; $d' >commands
# shellcheck disable=SC1091
. ./commands >login.log 2>&1
grep '^https://login.example/' login.log >invitation
echo 904711 >pin
dta device enroll --invitation invitation --device alice.device --pin-file pin --ca-file fullchain.pem >/dev/null
dta app add shop --redirect https://shop.example/callback >/dev/null 2>&1
start login-backup >login-backup.log 2>&1
dta doctor login
said=$(systemd-analyze verify --man=no dta-login@login.target dta-{verifier,portal,login-backup}@login.service dta-portal@login.socket 2>&1) || true
[ -z "$said" ] || { echo "$said"; false; }
ok "$(wc -l <commands) more commands lead to the first login, each process as its own user"

expect >west.log <<'KEYS'
set timeout 120
spawn dta setup west
foreach {prompt answer} {"host name" https://localhost "host name" localhost:8444 "library" "" "certificate" ""} { expect $prompt; send "$answer\r" }
expect eof
exit [lindex [wait] 3]
KEYS
says "several D-TAs: east, west" dta status
ok "setup asks at a terminal; with two D-TAs the status names both"

zgrep -q 'self\\-signed' /usr/share/man/man1/dta-setup.1.gz
bash -c '. /usr/share/bash-completion/completions/dta.bash; complete -p dta' >/dev/null
(cd /tmp && setpriv --reuid nobody --regid nogroup --clear-groups dta demo --once) >demo.log 2>&1
ok "manual pages, completions, and the demo as an ordinary user"

dpkg --purge dta >/dev/null
[ -e /var/lib/dta/east/state.db ]
[ -e /etc/dta/east/pin ]
ok "a purge leaves state and PIN"
