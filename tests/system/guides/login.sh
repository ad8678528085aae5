# Stands in for systemd, for a public CA and for Alice, while the guides of the login are followed in one directory.
etc=etc/dta/login
export DTA_LOGIN_CONFIG=$etc/verifier.toml CURL_CA_BUNDLE=ca.pem no_proxy=localhost
declare -A pid
trap 'kill "${pid[@]}"' EXIT

start() { # ROLE, and the command that succeeds once it is up
  sed -i /^monitor_listen/d "$etc/$1.toml"
  env dta "$1" --config "$etc/$1.toml" >>"$1.log" 2>&1 &
  pid[$1]=$!
  for _ in $(seq 1200); do
    if "${@:2}" >/dev/null 2>&1; then return; fi
    kill -0 $! || break
    sleep 0.05
  done
  cat "$1.log" >&2
  return 1
}

systemctl() {
  case $1${3:-} in
    enabledta-console@*)
      # The sample, with this site's addresses, and without TLS.
      sed "/^tls_/d; s|^listen.*|listen = '127.0.0.1:$CONSOLE_PORT'|; s|^# ca_file.*|ca_file = '$PWD/ca.pem'|; s|https://login.example|https://localhost:$PORT|" "$SAMPLE" >"$etc/console.toml"
      start console curl -f "http://localhost:$CONSOLE_PORT/" ;;
    enable*) systemctl start; start portal curl -f "https://localhost:$PORT/jwks" ;;
    start) start verifier dta status login ;;
    stop) kill "${pid[verifier]}"; wait "${pid[verifier]}" ;;
  esac
}

dta() {
  case "$1 $2" in
    *" login") command dta "$@" --root . ;;
    "login check-page") command dta "$@" --ca-file ca.pem ;;
    "user add")
      command dta "$@" | grep https: >invitation
      command dta device enroll --invitation invitation --device alice.device --pin-file pin --ca-file ca.pem ;;
    *) command dta "$@" ;;
  esac
}
