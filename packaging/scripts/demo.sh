#!/usr/bin/env bash
# The demo: three D-TAs on loopback, each with its own token, ceremony and master secrets, a customer, and its login.
# The customer begins with two of them, and moves to any two of the three.
#
# The program carries this script, and `dta demo` runs it. Started from a checkout, it works in target/demo.
# It stays up until Ctrl-C (ONCE=1: it exits at the end). The argument `clean` stops the demo and removes its files.
#
# The screen gets one sentence for each step, and the line of output that shows it. Every command and all its output go
# to transcript.txt (VERBOSE=1: to the screen too).
set -euo pipefail
export no_proxy=localhost,127.0.0.1
unset DTA_LOG # the steps read the servers' logs
SCRIPT=$(realpath --no-symlinks "$0")
[ -n "${DTA_DEMO_DIR:-}" ] || cd "$(dirname "$0")/../.."
DEMO=${DTA_DEMO_DIR:-target/demo}
PROGRAM=${DTA_DEMO_PROGRAM:-$PWD/target/checked/release/dta}
MODULE=${DTA_DEMO_MODULE:-} # `dta demo` finds SoftHSM2
TRANSCRIPT=$DEMO/transcript.txt

# --- Output --------------------------------------------------------------------------------------

if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then BOLD=$'\e[1m' DIM=$'\e[2m' OFF=$'\e[0m'; else BOLD='' DIM='' OFF=''; fi
die() { printf 'demo: %s\n' "$1" >&2; exit 1; }

# quoted WORD...: as one would type them into a shell
quoted() {
  local word words=() apostrophe="'\\''"
  for word; do
    [[ $word =~ ^([[:alnum:]_./:@=,+-]+|\>|\>\>|\&)$ ]] || word="'${word//\'/"$apostrophe"}'"
    words+=("$word")
  done
  printf '%s\n' "${words[*]}"
}

# From here on, all output goes to the transcript. Only $SCREEN and $ERRORS reach the user.
begin_transcript() {
  exec {SCREEN}>&1 {ERRORS}>&2 >>"$TRANSCRIPT" 2>&1 {UNREAD}<"$TRANSCRIPT"
  STEP=''
}

# Adds what is new in the transcript to $STEP, the output of the current step. A subshell would take that text away.
collect() {
  local new
  [ "$BASHPID" = $$ ] || return 0
  IFS= read -rd '' -u "$UNREAD" new || true
  STEP+=$new
  [ -z "${VERBOSE:-}" ] || printf '%s' "$new" >&"$SCREEN"
}

# tell TEXT [STYLE]: for the screen and the transcript. A new step begins after it.
tell() {
  printf '%s\n' "$1"
  collect
  [ -n "${VERBOSE:-}" ] || printf '%s\n' "${2:-}$1$OFF" >&"$SCREEN"
  STEP=''
}

chapter() { tell $'\n'"== $1" "$BOLD"; }
why() { printf '\n# %s\n' "$1"; }
show() { printf '$ '; quoted "$@"; collect; }

# passed SENTENCE PATTERN: ends a step, with the last line of its output that matches. Without such a line, it has failed.
passed() {
  local line
  collect
  line=$(grep -v '^[#$] ' <<<"$STEP" | grep -E -- "$2" | sed -n '$s/^ *//p') ||
    die "expected the output to contain \"$2\""
  echo
  tell "$1"
  tell "  > $line" "$DIM"
}

show_failed_step() {
  collect
  [ -n "${VERBOSE:-}" ] || printf '%s' "$STEP" >&"$ERRORS"
  printf 'demo: this step failed; the whole transcript is in %s\n' "$TRANSCRIPT" >&"$ERRORS"
}

# Shows a command and runs it; it must succeed.
run() { show "$@"; "$@" || die "this command failed, with exit code $?"; }

# Shows a command and runs it; it must fail with this exit code and print this text.
refused() {
  local code=$1 says=$2 got=0 output; shift 2
  show "$@"
  output=$("$@" 2>&1) || got=$?
  printf '%s\n' "$output"
  [ "$got" = "$code" ] || die "expected exit code $code, got $got"
  grep -q -- "$says" <<<"$output" || die "expected the output to contain \"$says\""
}

# --- Processes and ports -------------------------------------------------------------------------

# The shell that the user starts only supervises. A second one takes the steps, in a process group of its own, so that
# one signal reaches every server and tool. Their inherited locks show when the last of them has gone:
#   $DEMO             is locked by the supervisor and the group
#   $DEMO/.dta-demo   is locked by the group alone

# await_end FD: waits until that file is no longer locked. A process that ignores SIGTERM is killed.
await_end() {
  flock --wait 30 "$1" && return
  kill -KILL -- "-$(<"$DEMO/group")" 2>/dev/null || true
  flock --wait 30 "$1" || die "a process of the demo does not stop; \`fuser -v $DEMO\` names it"
}

# Stops the demo that runs in $DEMO, if any, and removes its files. Without a lock, its process ids may be others' by now.
remove() {
  local directory pid
  [ -d "$DEMO" ] || return 0
  exec {directory}<"$DEMO"
  if ! flock --nonblock "$directory"; then
    kill -- "-$(<"$DEMO/group")" 2>/dev/null || true
    await_end "$directory"
  fi
  rm -rf "$DEMO"
  exec {directory}<&-
}

# The steps last as long as this shell keeps a pipe to them open, so they stop even if it is killed.
supervise() {
  exec {DIRECTORY}<"$DEMO" {MARKER}<"$DEMO/.dta-demo"
  flock "$DIRECTORY"
  trap 'exit 130' INT TERM HUP
  exec {LIFELINE}> >(exec setsid bash "$SCRIPT" steps)
  trap 'trap "" INT TERM HUP; exec {LIFELINE}>&-; await_end "$MARKER"; wait' EXIT
  wait $!
}

# end_steps EXIT-CODE: the servers stop first, because the screen may be gone
end_steps() {
  trap '' TERM
  kill 0
  wait
  case $1 in 0 | 130) ;; *) show_failed_step ;; esac
}

join_supervisor() {
  echo $$ >"$DEMO/group"
  exec {MARKER}<"$DEMO/.dta-demo" {LIFELINE}<&0 </dev/null
  flock "$MARKER"
  trap 'end_steps $?' EXIT
  trap 'exit 130' TERM
  { read -ru "$LIFELINE" || kill 0; } & # nothing is ever written, so `read` returns when the pipe closes
}

# start NAME COMMAND...: a server in the background, its log in NAME.log
start() {
  local name=$1; shift
  show "$@" \&
  "$@" >"$DEMO/$name.out" 2>"$DEMO/$name.log" &
  echo $! >"$DEMO/$name.pid"
}

# await NAME WHAT TEST...: waits until TEST succeeds or the server NAME is gone
await() {
  local name=$1 what=$2; shift 2
  for _ in $(seq 200); do
    "$@" 2>/dev/null && return
    kill -0 "$(cat "$DEMO/$name.pid")" 2>/dev/null || { cat "$DEMO/$name.log" >&2; die "$name exited"; }
    sleep 0.05
  done
  cat "$DEMO/$name.log" >&2; die "$name did not become $what within 10 seconds"
}

# stop NAME...: servers that `start` started
stop() {
  local name
  for name; do
    echo "\$ kill $(<"$DEMO/$name.pid") # $name"
    kill "$(<"$DEMO/$name.pid")"
    wait "$(<"$DEMO/$name.pid")" || true
  done
}

# catch_up PID LOG: waits for steps that ran in parallel, and adds their output to the transcript
catch_up() {
  local code=0
  wait "$1" || code=$?
  cat "$2"
  return "$code"
}

port_is_open() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
# listens NAME PORT: the server must say so itself, because another program may have taken the port
listens() { port_is_open "$2" && grep -qE ' listening |^open ' "$DEMO/$1".{log,out}; }
free_port() {
  local port
  # Below the ports that the system gives to outgoing connections, and above those of the tests.
  while port=$((29000 + RANDOM % 3000)); do port_is_open "$port" || { echo "$port"; return; }; done
}

# --- A clean start -------------------------------------------------------------------------------

if [ -n "$(ls -A "$DEMO" 2>/dev/null)" ] && [ ! -e "$DEMO/.dta-demo" ] && [ ! -e "$DEMO/ceremony-two.log" ]; then
  die "$DEMO contains files that the demo did not create; choose another directory with --dir"
fi
case ${1:-} in
  clean) remove; echo "removed $DEMO"; exit ;;
  steps) umask 077; begin_transcript; join_supervisor ;;
  *)
    [ -x "$PROGRAM" ] || die "$PROGRAM is missing: run \`make demo\`"
    [ -n "${DTA_DEMO_DIR:-}" ] || exec "$PROGRAM" demo --dir "$DEMO" ${ONCE:+--once} ${VERBOSE:+--verbose}
    if ! { [ -e "$MODULE" ] && command -v softhsm2-util && command -v openssl; } >/dev/null; then
      command -v apt-get >/dev/null || die "SoftHSM2 or openssl is missing; install the packages softhsm and openssl"
      die "SoftHSM2 or openssl is missing; try: sudo apt-get install softhsm2 openssl"
    fi
    [[ $(realpath -m "$DEMO") != *[\"\\%[:cntrl:]]* ]] ||
      die "a D-TA's path cannot hold \", \\, % or a control character; name another directory with --dir"
    remove; mkdir -p "$DEMO"; chmod 700 "$DEMO"; touch "$DEMO/.dta-demo"
    supervise; exit ;;
esac

# A socket's path has at most 107 bytes, of which the demo needs 34 below its folder. SoftHSM2 and PATH also misread some
# characters. So $SHORT names a deep or unusual folder by this shell's descriptor of it, which leaves nothing to clean up.
SHORT=$(realpath "$DEMO")
if ! LC_ALL=C grep -qxE '[A-Za-z0-9/._-]{1,73}' <<<"$SHORT"; then
  exec {FOLDER}<"$DEMO"
  SHORT=/proc/$$/fd/$FOLDER
fi

mkdir "$DEMO/bin"; ln -s "$PROGRAM" "$DEMO/bin/dta"
export PATH="$SHORT/bin:$PATH"
FIRST_DAY=$(date -u +%F)
START=$SECONDS

certificates() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "/CN=demo CA" \
    -addext keyUsage=critical,keyCertSign -keyout "$DEMO/ca.key" -out "$DEMO/ca.pem"
  openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=demo D-TA" \
    -keyout "$DEMO/tls.key" -out "$DEMO/tls.csr"
  openssl x509 -req -in "$DEMO/tls.csr" -CA "$DEMO/ca.pem" -CAkey "$DEMO/ca.key" -CAcreateserial -days 30 \
    -extfile <(printf 'subjectAltName=IP:127.0.0.1\nbasicConstraints=CA:FALSE\nextendedKeyUsage=serverAuth\n') \
    -out "$DEMO/tls.pem"
}

# A SoftHSM2 token and the three configuration files of the D-TA in $DEMO/$1. With --root $DEMO, commands know it by name.
prepare() {
  local dir=$DEMO/$1 port=$2 pin so_pin full
  full=$(realpath "$DEMO") # a command from another directory reads these files too
  mkdir -p "$dir/tokens" "$dir/anchor" "$DEMO/etc/dta"
  ln -s "../../$1" "$DEMO/etc/dta/$1"
  pin=$(openssl rand -hex 16) so_pin=$(openssl rand -hex 16)
  printf '%s' "$pin" >"$dir/pin"
  printf 'directories.tokendir = %s\nobjectstore.backend = file\nlog.level = ERROR\n' "$SHORT/$1/tokens" >"$dir/softhsm2.conf"
  SOFTHSM2_CONF=$dir/softhsm2.conf softhsm2-util --init-token --free --label "dta-$1" --pin "$pin" --so-pin "$so_pin" ||
    die "SoftHSM2 did not create a token"
  printf 'module = "%s"\ntoken_label = "dta-%s"\npin_file = "pin"\nsocket = "%s"\n' \
    "$MODULE" "$1" "$SHORT/$1/hsm.sock" >"$dir/hsm.toml"
  cat >"$dir/authority.toml" <<TOML
state_dir = "$full/$1/state"
hsm_socket = "$SHORT/$1/hsm.sock"
operator_socket = "$SHORT/$1/operator.sock"
proxy_socket = "$SHORT/$1/authority.sock"
anchor_dir = "$full/$1/anchor"
public_authority = "127.0.0.1:$port"
TOML
  cat >"$dir/proxy.toml" <<TOML
listen = "127.0.0.1:$port"
public_authority = "127.0.0.1:$port"
tls_cert = "$full/tls.pem"
tls_key = "$full/tls.key"
authority_socket = "$SHORT/$1/authority.sock"
TOML
}

# ceremony D-TA M HOLDER...
ceremony() {
  local name=$1 dir=$DEMO/$1 m=$2 holders=("${@:3}") holder flags=()
  export SOFTHSM2_CONF=$dir/softhsm2.conf
  why "Each of the ${#holders[@]} holders of D-TA $name generates their own key, protected by a passphrase."
  for holder in "${holders[@]}"; do
    openssl rand -base64 18 >"$dir/$holder.passphrase"
    run dta holder new "$name-$holder" --dir "$dir" --passphrase-file "$dir/$holder.passphrase"
    flags+=(--holder-pub "$dir/$name-$holder.holder.pub")
  done
  why "The reviewed plan holds everything except secrets. Any $m of the ${#holders[@]} holders can unlock."
  show dta ceremony plan --authority "$name" --m "$m" "${flags[@]}" --instance "$name" --root "$DEMO" \> "$dir/plan.toml"
  dta ceremony plan --authority "$name" --m "$m" "${flags[@]}" --instance "$name" --root "$DEMO" >"$dir/plan.toml"
  run dta ceremony check "$dir/plan.toml"
  flags=()
  for holder in "${holders[@]}"; do
    flags+=(--holder-key "$dir/$name-$holder.holder" --passphrase-file "$dir/$holder.passphrase")
  done
  why "The ceremony generates the keys and both locks, and checks all shares. All holders sign the manifest."
  run dta ceremony run "$dir/plan.toml" --instance "$name" --root "$DEMO" --out "$dir/out" "${flags[@]}"
  unset SOFTHSM2_CONF
}

share() { echo "$DEMO/$1"/out/*-"$2"-1.share; }

# unlock_arguments D-TA HOLDER SHARE KEY-OF: the flags of one holder's `dta unlock`
enter() { # D-TA, holder's D-TA, holder, share file
  ENTER=(dta unlock "$1" --root "$DEMO" --share "$4" --holder-key "$DEMO/$2/$2-$3.holder"
    --passphrase-file "$DEMO/$2/$3.passphrase")
}

# unlock D-TA NUMBER:HOLDER...
unlock() {
  local one
  for one in "${@:2}"; do enter "$1" "$1" "${one#*:}" "$(share "$1" "${one%%:*}")"; run "${ENTER[@]}"; done
}

# register D-TA FILE: registers the customer, and appends the section that the operator sends it to FILE
register() {
  local add=(dta customer add shop --key "$DEMO/shop/shop.pub" --instance "$1" --root "$DEMO")
  show "${add[@]}" ">>" "$2"
  { echo; "${add[@]}" | sed 's|^\[\[dta\]\]$|[[dta]]\nca_file = "../ca.pem"|'; } >>"$2"
}

# join D-TA HOLDER...: its operator joins the split with the customer's $WORDS, and these holders sign
join() {
  local dir=$DEMO/$1 holder flags=(--party "$DEMO/one.vkey" --party "$DEMO/two.vkey" --party "$DEMO/three.vkey")
  for holder in "${@:2}"; do
    flags+=(--holder-key "$dir/$1-$holder.holder" --passphrase-file "$dir/$holder.passphrase")
  done
  flags+=(--instance "$1" --root "$DEMO")
  show dta customer join shop --words "$WORDS" "${flags[@]}"
  dta customer join shop --words "$WORDS" "${flags[@]}" || die "D-TA $1 did not join"
}

# enrol USER: invites the user, whose device then chooses a PIN
enrol() {
  show dta user add "$1" \> "$DEMO/login/invitation"
  dta user add "$1" >"$DEMO/login/invitation"
  run dta device enroll --invitation "$DEMO/login/invitation" --device "$DEMO/login/$1.device" --pin-file "$DEMO/login/pin"
}

# log_in USER: at the application, whose page is shown as text
log_in() {
  run dta device login --device "$DEMO/login/$1.device" --at "$APP" --pin-file "$DEMO/login/pin" |
    sed -n '/<title>/d; s/<[^>]*>//g; /[a-z]/p'
}

verifier_knows() { grep -qw "$1" <<<"$(dta status login --root "$DEMO/login")"; }
verifier_hears() { kill -HUP "$(<"$DEMO/verifier.pid")"; sleep 0.5; verifier_knows "$1"; }

servers() {
  local name=$1 dir=$DEMO/$1 port=$2
  why "D-TA $name runs as three processes: the HSM process, the private authority and the public proxy."
  SOFTHSM2_CONF=$dir/softhsm2.conf start "$name-hsm" dta hsm --config "$dir/hsm.toml"
  await "$name-hsm" listening test -S "$dir/hsm.sock"
  start "$name-authority" dta authority --config "$dir/authority.toml"
  await "$name-authority" listening test -S "$dir/operator.sock"
  start "$name-proxy" dta proxy --config "$dir/proxy.toml"
  await "$name-proxy" listening listens "$name-proxy" "$port"
}

# --- The demo ------------------------------------------------------------------------------------

tell "Lines with > are real output. Every command and all its output: $TRANSCRIPT"

chapter "1. Three D-TAs that never talk to each other"
PORT_ONE=$(free_port); PORT_TWO=$PORT_ONE PORT_THREE=$PORT_ONE
while [ "$PORT_TWO" = "$PORT_ONE" ]; do PORT_TWO=$(free_port); done
while [ "$PORT_THREE" = "$PORT_ONE" ] || [ "$PORT_THREE" = "$PORT_TWO" ]; do PORT_THREE=$(free_port); done
certificates
prepare one "$PORT_ONE"; prepare two "$PORT_TWO"; prepare three "$PORT_THREE"
tell "Each gets an HSM token of its own (SoftHSM2), and a port: $PORT_ONE, $PORT_TWO and $PORT_THREE."

chapter "2. The initial key ceremony of D-TA one (the other two run in parallel)"
declare -A CEREMONIES
(ceremony two 3 alice bob carol dave erin) >"$DEMO/ceremony-two.log" 2>&1 & CEREMONIES[two]=$!
(ceremony three 2 alice bob carol) >"$DEMO/ceremony-three.log" 2>&1 & CEREMONIES[three]=$!
ceremony one 3 alice bob carol dave erin
passed "Five holders generate their keys, get a share each, and sign the manifest." 'The D-TA is initialised'
for name in two three; do
  catch_up "${CEREMONIES[$name]}" "$DEMO/ceremony-$name.log" || die "the ceremony of D-TA $name failed"
done

chapter "3. Start, sealed"
servers one "$PORT_ONE"; servers two "$PORT_TWO"; servers three "$PORT_THREE"
why "The D-TA starts sealed, because the HSM alone cannot decrypt its secrets. Exit code 3 means sealed."
refused 3 sealed dta status one --root "$DEMO"
passed "All three start sealed. The HSM alone cannot decrypt their secrets." '^state +sealed'

chapter "4. Unlock, share by share"
why "The first holder. The share is encrypted to this session; only the authority can read it."
enter one one alice "$(share one 1)"; run "${ENTER[@]}"
why "The same share again is reported as a duplicate, and counts only once."
refused 4 duplicate "${ENTER[@]}"
passed "A holder enters her share, and then tries to make it count twice." duplicate
why "A holder of another D-TA is refused. The accepted share still counts."
enter one two bob "$(share two 2)"; refused 4 other-set "${ENTER[@]}"
why "Two more holders enter their shares, which unlocks D-TA one."
unlock one 3:carol 5:erin
run dta status one --root "$DEMO"
why "Three other holders unlock D-TA two."
unlock two 2:bob 3:carol 4:dave
why "D-TA three has chosen another quorum: 2 of its 3 holders."
unlock three 1:alice 3:carol
passed "Enough holders of each D-TA enter their shares." '^state +unlocked'

chapter "5. A customer of D-TAs one and two"
mkdir -p "$DEMO/shop"
why "The customer's server generates a signing key; its public half is registered at both D-TAs."
run dta request new-key --out "$DEMO/shop/shop.key"
printf 'key_file = "shop.key"\n' >"$DEMO/shop/customer.toml"
for name in one two; do register "$name" "$DEMO/shop/customer.toml"; done
why "customer.toml now pins address, authority id, node key and commitment of each D-TA."
run cat "$DEMO/shop/customer.toml"
tell "A shop registers its signing key at both D-TAs, and pins their public keys."

chapter "6. Shares over HTTPS, verified and combined"
why "The M-Pin server's key: each D-TA's share is checked against its pinned commitment, then added."
run dta request server-share --config "$DEMO/shop/customer.toml" --out "$DEMO/shop/server.share"
why "An identity is the hash of a salted id, so the D-TAs never see the name."
show dta request new-identity --id alice@example.com --json
NEW=$(dta request new-identity --id alice@example.com --json); echo "$NEW"
IDENTITY=$(sed -E 's/.*"identity":"([0-9a-f]{64})".*/\1/' <<<"$NEW")
run dta request client-share --config "$DEMO/shop/customer.toml" --identity "$IDENTITY"
run dta request time-permit --config "$DEMO/shop/customer.toml" --identity "$IDENTITY"
passed "The shop fetches a server share, a client share and a time permit, each made from both D-TAs' keys." '^keys +one k1, two k1'

chapter "7. A sign-in"
why "A test device enrols: the client share is split into a stored token and a PIN, here 4711."
printf 4711 >"$DEMO/shop/pin"; printf 1174 >"$DEMO/shop/wrong-pin"
run dta device enroll --config "$DEMO/shop/customer.toml" --id alice@example.com --device "$DEMO/shop/alice.device" --pin-file "$DEMO/shop/pin"
why "A test M-Pin server that demands today's permit."
start mpin-server dta device server --server-share "$DEMO/shop/server.share" --listen 127.0.0.1:0 --require-permit --require-proof
await mpin-server listening grep -q '127.0.0.1:' "$DEMO/mpin-server.out"
SERVER=$(grep -o -m1 '127\.0\.0\.1:[0-9]*' "$DEMO/mpin-server.out")
LOGIN=(dta device login --device "$DEMO/shop/alice.device" --server "$SERVER")
why "The right PIN and today's permit from both D-TAs: accepted."
run "${LOGIN[@]}" --config "$DEMO/shop/customer.toml" --pin-file "$DEMO/shop/pin"
passed "Alice's device enrols, and signs in with her PIN and today's permit." '^accepted'
why "A wrong PIN: refused."
refused 4 "wrong PIN" "${LOGIN[@]}" --config "$DEMO/shop/customer.toml" --pin-file "$DEMO/shop/wrong-pin"
why "The right PIN without a permit: refused. This is how a user is revoked."
refused 4 permit "${LOGIN[@]}" --no-permit --pin-file "$DEMO/shop/pin"
passed "A wrong PIN fails. So does the right one without a permit, which is how a user is revoked." 'refused.*permit'

chapter "8. The audit log"
why "An auditor needs only the files and the public key."
sleep 1.2 # the last checkpoint is signed within a second
for name in one two; do
  run dta audit verify --log "$DEMO/$name/state/audit" --vkey "$DEMO/$name/out/authority.vkey"
done
run dta audit show --log "$DEMO/one/state/audit" --vkey "$DEMO/one/out/authority.vkey" --event client-share
passed "An auditor checks the logs, with only the files and the public keys." '^verified: .* entries of'

chapter "9. The login service, and an application that uses it"
LOGIN_PORT=$(free_port)
ISSUER=http://localhost:$LOGIN_PORT ETC=$DEMO/login/etc/dta/login
export DTA_LOGIN_CONFIG=$ETC/verifier.toml
why "One command writes the configuration, fetches the server share and generates the ID token keys."
mkdir "$DEMO/login"
run dta setup login --root "$DEMO/login" --issuer "$ISSUER" --customer "$DEMO/shop/customer.toml" | tee "$DEMO/setup.log"
# A real D-TA may be using the monitoring ports.
SOCKETS=$SHORT/login/etc/dta/login
sed -i -E "/^monitor_listen/d; /_socket = /s|= .*/([a-z]+\.sock).*|= \"$SOCKETS/\1\"|" "$ETC"/{verifier,portal}.toml
# Only commands that use the verifier's own customer.toml tell it of their requests.
sed -i "s|^customer = .*|customer = \"$SHORT/shop/customer.toml\"|" "$ETC/verifier.toml"
why "Two processes: the private verifier, and the public portal with the PIN page."
start verifier dta verifier --config "$ETC/verifier.toml"
await verifier ready dta status login --root "$DEMO/login" >/dev/null
start portal dta portal --config "$ETC/portal.toml"
await portal listening listens portal "$LOGIN_PORT"
why "The application uses only OpenID Connect."
APP_PORT=$(free_port)
APP=http://localhost:$APP_PORT/
EXAMPLE=(dta app add example --phone --may-sign --redirect "$APP" --logout-redirect "$APP" --json)
show "${EXAMPLE[@]}"
(umask 077; "${EXAMPLE[@]}" | sed -n 's/.*"client_secret": *"\([^"]*\)".*/\1/p' >"$DEMO/login/example.secret")
start example dta app example --issuer "$ISSUER" --port "$APP_PORT" --secret-file "$DEMO/login/example.secret"
await example listening listens example "$APP_PORT"
why "Bob is invited. His device does what the page does, with the PIN 904711."
printf 904711 >"$DEMO/login/pin"; printf 117409 >"$DEMO/login/wrong-pin"
enrol bob
refused 4 "attempts left" dta device login --device "$DEMO/login/bob.device" --at "$APP" --pin-file "$DEMO/login/wrong-pin"
passed "Bob is invited, chooses a PIN, and mistypes it." 'attempts left'
log_in bob
passed "With the right PIN, the application identifies him through OpenID Connect." 'signed in as bob'
why "A help desk gets a console of its own. Bob is not in its group."
CONSOLE_PORT=$(free_port)
CONSOLE=http://localhost:$CONSOLE_PORT/
printf 'listen = "127.0.0.1:%s"\nurl = "%s"\nissuer = "%s"\nverifier_socket = "%s"\n' \
  "$CONSOLE_PORT" "$CONSOLE" "$ISSUER" "$SOCKETS/console.sock" >"$ETC/console.toml"
sed -i '1i help_desk = { group = "helpdesk", admin_group = "admins" }' "$ETC/verifier.toml"
run dta app add console --public --name Console --group helpdesk --group admins --redirect "$CONSOLE"
start console dta console --config "$ETC/console.toml"
await console listening listens console "$CONSOLE_PORT"
refused 4 groups dta device login --device "$DEMO/login/bob.device" --at "$CONSOLE" --pin-file "$DEMO/login/pin"

chapter "10. From 2 of 2 to 2 of 3"
SPLIT=(dta request split --config "$DEMO/shop/customer.toml" --no-wait)
why "So far the customer needs both its D-TAs. Now it registers at D-TA three too."
register three "$DEMO/shop/three.toml"
why "The operators give each other their D-TAs' public keys. These never pass through the customer."
for name in one two three; do
  show dta audit vkey --instance "$name" --root "$DEMO" \> "$DEMO/$name.vkey"
  dta audit vkey --instance "$name" --root "$DEMO" >"$DEMO/$name.vkey"
done
why "The customer proposes a key split, and confirms its fingerprint with each operator. Exit code 6 means that it waits for them."
ORDER=("${SPLIT[@]}" --threshold 2 --add "$DEMO/shop/three.toml" --server-share "$DEMO/shop/server.share" --json)
refused 6 '"state":"waiting"' "${ORDER[@]}" | tee "$DEMO/shop/order.log"
WORDS=$(sed -nE 's/.*"words":"([^"]*)".*/\1/p' "$DEMO/shop/order.log")
why "D-TAs one and two distribute shares of their secrets, so 3 holders of each must sign."
(join two alice bob erin) >"$DEMO/join-two.log" 2>&1 & JOIN_TWO=$!
join one bob carol dave
catch_up "$JOIN_TWO" "$DEMO/join-two.log" || die "D-TA two did not join"
why "D-TA three only receives, and needs its operator alone."
join three
why "The customer relays the encrypted messages. Each D-TA gets a threshold share of the same key, which nobody ever has."
run "${SPLIT[@]}"
why "The verifier reloads the new customer.toml."
run kill -HUP "$(<"$DEMO/verifier.pid")"
await verifier "aware of D-TA three" verifier_knows three
why "Once every member has a backup with its threshold share, the old secrets are wiped."
for name in one two three; do
  run dta backup "$name" --root "$DEMO"
done
run "${SPLIT[@]}" --finish --yes </dev/null
run dta request key --config "$DEMO/shop/customer.toml"
passed "The holders agree, and the shop's key is split among all three. Nobody ever has it whole." 'any 2 of 3'

chapter "11. D-TA one is down, and no user notices"
stop one-proxy one-authority one-hsm
why "Alice's device is from before the split. Today's permit now comes from two and three."
run "${LOGIN[@]}" --config "$DEMO/shop/customer.toml" --pin-file "$DEMO/shop/pin"
why "Bob signs in with the same device and PIN as before."
log_in bob
passed "D-TA one is stopped. Bob signs in with the same device and PIN." 'signed in as bob'
why "Carol is new, and enrols without D-TA one."
enrol carol
log_in carol
passed "Carol is new, and enrols without it. Then D-TA one is restarted." 'signed in as carol'
why "The customer could now replace D-TA one by another split. Here it is restarted, and its holders unlock it again."
servers one "$PORT_ONE"
unlock one 1:alice 2:bob 4:dave
run dta request key --config "$DEMO/shop/customer.toml"

chapter "12. Somebody uses a copy of the login service's key"
why "An attacker has copied the signing key, and fetches two server shares with it. The D-TAs cannot tell who asks."
mkdir "$DEMO/thief"
run cp "$DEMO/shop/shop.key" "$DEMO/shop/customer.toml" "$DEMO/thief"
# The attacker names the D-TAs, so we know how many requests to wait for. One that is found later would be a new alarm.
for name in one two; do
  run dta request server-share --config "$DEMO/thief/customer.toml" --dta "$name" --out "$DEMO/thief/$name.share"
done
why "Each minute, the login service compares the D-TAs' logs with its own request records. A reload saves us the wait."
await verifier "aware of the attacker" verifier_hears 'ALARM.* 2 requests'
run dta status login --root "$DEMO/login"
passed "An attacker fetches two server shares. The login service finds those requests in the D-TAs' logs." '^ALARM'
why "Acknowledging is right only if you know who made the requests. The copied key stays valid."
run dta login acknowledge --yes
run dta status login --root "$DEMO/login"
! verifier_knows ALARM || die "the alarm is still open"
passed "In production, you would have that key suspended and rotate all keys: dta login change --stolen.
Here the attacker was the demo itself, so it keeps the keys and only acknowledges the alarm." '^state +ready'

why "The auditor's report on D-TA one covers all of this."
run dta audit report --log "$DEMO/one/state/audit" --vkey "$DEMO/one/out/authority.vkey" \
  --from "$FIRST_DAY" --to "$(date -u +%F)" --out "$DEMO/report.html"
if [ -z "${ONCE:-}" ]; then
  why "You are invited as alice, who may also use the console."
  show dta user add alice --group admins
  INVITATION=$(dta user add alice --group admins 2>"$DEMO/invitation.log") ||
    { cat "$DEMO/invitation.log" >&2; die "alice was not invited"; }
fi

chapter "Every step passed ($((SECONDS - START)) seconds)"
tell "An auditor's report to open: $(realpath "$DEMO/report.html")"
if [ -n "${ONCE:-}" ]; then exit 0; fi

DTA=$DEMO/bin/dta
tell "Everything stays up until Ctrl-C. \`$(quoted "$DTA" demo --clean --dir "$DEMO")\` also removes the files.

In another terminal, from this directory: check the login service, lock a D-TA, or get a new invitation.
  $(quoted "$DTA" status login --root "$DEMO/login")
  $(quoted "$DTA" lock one --root "$DEMO")
  $(quoted "$DTA" user invite alice --root "$DEMO/login")
The transcript has the commands that unlock it again, and those of a customer and an auditor.
If your browser is on another machine, run this there first:
  ssh -L $LOGIN_PORT:localhost:$LOGIN_PORT -L $APP_PORT:localhost:$APP_PORT -L $CONSOLE_PORT:localhost:$CONSOLE_PORT $(id -un 2>/dev/null || true)@$HOSTNAME
"
tell "Now open this, and choose a PIN:
  $INVITATION" "$BOLD"
tell "Then $APP knows you (sign out there to try the PIN), and $CONSOLE is the help desk's console."
wait
