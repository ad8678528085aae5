# Stands in for two machines, systemd and ssh, while docs/reference/login/several-machines.md is followed. Each machine is a directory.
export DTA_LOGIN_CONFIG=etc/dta/login/verifier.toml no_proxy=localhost
top=$PWD
declare -A pid port=([one]=$PORT [two]=$OTHER_PORT)
trap 'kill "${pid[@]}"' EXIT

on() {
  case "$*" in
    "the first machine") machine=one ;;
    "the second machine") machine=two ;;
    *primary) export PGHOST=$PRIMARY PGPORT=$PRIMARY_PORT; cd "$top/one"; return ;;
    *) export PGHOST=$STANDBY PGPORT=$STANDBY_PORT; return ;;
  esac
  cd "$top/$machine"
}
runuser() { PGUSER=postgres "${@:4}"; }
scp() { cp -rp "$top/one/etc/dta/login" "$3"; }

start() { # ROLE, and the command that succeeds once it is up
  sed -i /^monitor_listen/d "etc/dta/login/$1.toml"
  env dta "$1" --config "etc/dta/login/$1.toml" >>"$1.log" 2>&1 &
  pid[$machine$1]=$!
  for _ in $(seq 1200); do
    if "${@:2}" >/dev/null 2>&1; then return; fi
    kill -0 $! || break
    sleep 0.05
  done
  cat "$1.log" >&2
  return 1
}
stop() { kill "${pid[$machine$1]}"; wait "${pid[$machine$1]}"; unset "pid[$machine$1]"; }

systemctl() {
  case "$1 $2" in
    disable*) stop portal; stop verifier ;;
    "stop dta-portal"*) stop portal ;;
    stop*) stop verifier ;;
    *) start verifier dta status login; start portal curl -f --cacert "$top/ca.pem" "https://localhost:${port[$machine]}/health" ;;
  esac
}

dta() {
  case "$1 $2" in
    "setup login") command dta "$@" --root . --listen "127.0.0.1:${port[$machine]}" ;;
    *" login") command dta "$@" --root . ;;
    *) command dta "$@" ;;
  esac
}

# What the guide begins with: a login on one machine, with one user.
running_login() { # ISSUER CUSTOMER
  on the first machine
  dta setup login --issuer "$1" --customer "$2" --tls-cert etc/dta/login/fullchain.pem --tls-key etc/dta/login/privkey.pem
  systemctl start dta-login@login.target
  dta user add alice
}

add_keys() { # ROLE KEYS
  local file=etc/dta/login/$1.toml text
  text=$2$(cat "$file")
  printf '%s\n' "$text" >"$file"
}
