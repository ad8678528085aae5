#!/usr/bin/env bash
# The second half of image.sh: follows the guide to containers, from an empty directory to a login behind nginx.
# The address 192.0.2.10 is this namespace's own, and all the guide's host names lead there.
set -Eeuo pipefail
source=$PWD work=$1
export HOME=$work/root DOCKER_HOST=unix://$work/podman.sock
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
mount -t tmpfs tmpfs /run
ip link set lo up
ip address add 192.0.2.10/32 dev lo
# A bridge of Podman 4.3 changes its hardware address as containers come and go. This tells the other containers.
echo 1 >/proc/sys/net/ipv4/conf/all/arp_notify
exec 3>&2
trap 'report "$BASH_COMMAND" >&3 2>&3' ERR
report() { tail -n 25 "$log" || true; for name in $(podman ps --all --quiet); do podman logs --names --tail 15 "$name"; done; echo "failed: $1"; }
trap 'podman rm --all --force --time 0 >/dev/null' EXIT
log=$work/guide.log
ok() { echo "ok $*"; }
says() { local said; said=$("${@:2}" 2>&1) || true; grep -q -- "$1" <<<"$said" || { echo "$said"; false; }; }
await() { local end=$((SECONDS + 90)); while ((SECONDS < end)); do "$@" >/dev/null 2>&1 && return; sleep 0.3; done; "$@"; }

# guide HEADING N [SED]: runs the Nth block of commands below that heading, changed by that script.
guide() {
  local commands
  commands=$(awk -v heading="$1" -v wanted="$2" '
    /^```/ { block += !open && here && /console/; open = !open; next }
    !open && /^#/ { here = substr($0, index($0, " ") + 1) == heading }
    open && here && block == wanted && /^# / { print substr($0, 3) }' "$source/docs/guide/operations/containers.md" | sed "${3:-}")
  [ -n "$commands" ]
  eval "$commands" >"$log" 2>&1
}
guide_toml() { sed -n '/^```toml/,/^```$/ { /=/p }' "$source/docs/guide/operations/containers.md"; }
# The guide's `docker`, with what a person would type at the prompts.
docker() {
  local words=("$@") waits=0 status=0
  case "$*" in
    *" init "*"--new-holder"*) waits=6 words+=(--yes --passphrase-file passphrase) ;;
    *" init "*) words+=(--holder-key alice.holder --passphrase-file passphrase) ;;
    *" customer accept "*) words+=(--yes) ;;
    *" login start "*"--console"*) waits=6 words+=(--yes --ca-file tls/fullchain.pem) ;;
    *" login start "*"--database"*) waits=6 words+=(--yes --ca-file tls/fullchain.pem) ;;
  esac
  if [ "$1" = compose ]; then docker-compose "${words[@]:1}" </dev/null || status=$?; else podman "${words[@]/#-it/-i}" </dev/null || status=$?; fi
  [ "$status" = "$waits" ] || return $((status ? status : 1))
}
container() { podman ps --all --quiet --filter "label=com.docker.compose.service=$1" --filter 'name=^(dta|login)'; }
outside() { curl --silent --show-error --cacert ~/person/ca.pem --resolve login.example:443:192.0.2.10 "https://login.example$1" "${@:2}"; }
# A person's device, outside all container networks.
device() { podman run --rm --network host --user root -v "$HOME/person:/root" -w /root dta device "$@"; }
# enrol NAME: with the invitation in the log.
enrol() {
  grep -o 'https://login.example/[[:graph:]]*#[[:graph:]]*' "$log" >"$HOME/person/invitation"
  device enroll --invitation invitation --device "$1.device" --pin-file pin --ca-file ca.pem >"$log"
}

# start_wiki FLAGS: an application in a neighbour container. It shows the code that it gets, and logs each logout.
start_wiki() {
  cat >"$work/wiki.conf" <<'NGINX'
server { listen 9443 ssl; ssl_certificate /tls/fullchain.pem; ssl_certificate_key /tls/privkey.pem; return 200 "code=$arg_code"; }
server { listen 8000; access_log /tmp/logouts; return 200; }
NGINX
  podman run --detach --name wiki -p 9443:9443 -v "$work/wiki.conf:/etc/nginx/conf.d/wiki.conf:ro" -v "$HOME/tls:/tls:ro" "$@" "$nginx" >/dev/null
}
wiki() { podman exec --interactive wiki curl --silent --show-error --max-time 20 "$@"; }
# sign_in USER INTERNAL_URL: through the public name. The wiki then redeems the code, with the secret in $secret.
sign_in() {
  local back=https://wiki.example:9443/callback code found token
  code=$(device login --device "$1.device" --pin-file pin \
    --at "https://login.example/authorize?client_id=wiki&response_type=code&scope=openid+profile&redirect_uri=$back" | grep ^code=)
  found=$(wiki "$2/.well-known/openid-configuration" </dev/null)
  says "^https://login.example $2/token$" jq -r '.issuer + " " + .token_endpoint' <<<"$found"
  token=$(wiki --data @- "$2/token" <<<"grant_type=authorization_code&client_id=wiki&client_secret=$secret&redirect_uri=$back&$code" | jq -er .access_token)
  says "\"preferred_username\":\"$1\"" wiki --header @- "$2/userinfo" <<<"authorization: Bearer $token"
  says '"keys"' wiki "$2/jwks" </dev/null
}

podman system service --time 0 "$DOCKER_HOST" 2>"$work/service.log" &
await test -S "$work/podman.sock"
nginx=$(sed -n 's/^ *image: \(nginx.*\)/\1/p' packaging/containers/login/compose.yaml)
cp -r packaging/containers ~
guide "Podman" 1
# Compose 1, which Debian 12 has, takes a network for changed when Podman reports this option.
[[ $(docker-compose version --short) != 1.* ]] || sed -i '/ipam:/a\      options: { driver: host-local }' ~/containers/login/compose.yaml
mkdir ~/person ~/tls
(umask 077; echo "a horse that counts to seven" >~/containers/dta/passphrase; echo 904711 >~/person/pin; echo 117409 >~/person/wrong-pin)
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=login.example -addext basicConstraints=CA:FALSE \
  -addext subjectAltName=DNS:login.example,DNS:wiki.example,DNS:console.example,DNS:db.example \
  -keyout ~/tls/privkey.pem -out ~/tls/fullchain.pem 2>/dev/null
cp ~/tls/fullchain.pem ~/person/ca.pem
cp -r ~/tls ~/containers/login

# The second D-TA shares this machine, so it has another port.
cp -a ~/containers/dta ~/containers/west
printf 'DTA_NAME=west\nDTA_PORT=7443\n' >~/containers/west/.env
as_west='s/init east/init west/; s/east.answer/west.answer/; s/example:8443/example:7443/; s,containers/dta,containers/west,'
guide "A D-TA" 1 "$as_west"
dta doctor >"$log" 2>&1
guide "A D-TA" 1
dta doctor >"$log" 2>&1
ok "two D-TAs are initialised and unlocked with $(docker-compose version --short), and the doctor is content: $(dta --version 2>/dev/null)"

# East answers on the port that west's proxy has inside its container.
cd ~/containers/west
docker compose stop proxy >"$log" 2>&1
says "FAIL service *no proxy answers on 127.0.0.1:7443" dta doctor
docker compose start proxy >"$log" 2>&1
await dta doctor
ok "the doctor fails without the proxy on DTA_PORT"

# Each D-TA answers the request in the current directory.
answer() {
  local here=$PWD
  for folder in dta west; do
    cd ~/containers/$folder
    cp "$here/login.request" .
    dta() { docker compose run --rm tools "$@"; }
    guide "The login service on one machine" 2 "$([ $folder = dta ] || echo "$as_west")"
    mv ./*.answer "$here"
  done
  cd "$here"
}
echo CONSOLE_ADDRESS=192.0.2.10 >~/containers/login/.env
guide "The login service on one machine" 1
answer
guide "The login service on one machine" 3
enrol kim
guide "The login service on one machine" 4
secret=$(sed -n 's/.*client secret  *//p' "$log")
enrol alice
says "attempts left" device login --device alice.device --pin-file wrong-pin
start_wiki --network dta-login-apps
sign_in alice http://portal:8080
ok "a person logs in through nginx, and a neighbour redeems the code by the internal name"

says "not a listed proxy" wiki http://portal:8080/ </dev/null
says "not a listed proxy" curl --silent --header "host: login.example" http://10.89.6.3:8080/jwks
says "this service is at" outside /jwks --header "host: portal:8080"
ok "the portal refuses plain HTTP from the host, pages for a neighbour, and the internal name from outside"

# The guide's two keys for a back channel land in the last table, which is the wiki's.
docker compose run --rm --entrypoint cp tools /etc/dta/login/verifier.toml . 2>"$log"
guide_toml >>verifier.toml
docker compose run --rm --entrypoint cp tools verifier.toml /etc/dta/login 2>"$log"
docker compose kill -s HUP verifier 2>"$log"
await podman healthcheck run "$(container console)"
says "Sign out" device login --device kim.device --pin-file pin --at https://console.example:8444/
ok "the administrator enters the console"

sign_in alice http://portal:8080
dta user disable alice >"$log" 2>&1
await podman exec wiki grep 'POST /logout' /tmp/logouts
dta user enable alice >"$log" 2>&1
ok "the neighbour hears of a logout in plain HTTP"

dta backup >"$log" 2>&1
dta doctor >"$log" 2>&1
uid=10001
for role in authority hsm proxy verifier portal console; do
  name=$(container "$role")
  says "^Uid:.$uid" cat "/proc/$(podman inspect --format '{{.State.Pid}}' "$name")/status"
  podman healthcheck run "$name"
  podman kill --signal STOP "$name" >/dev/null
  says unhealthy podman healthcheck run "$name"
  podman kill --signal CONT "$name" >/dev/null
  await podman healthcheck run "$name"
  ok "$role runs as user $uid, and is healthy unless it is frozen"
  uid=$((uid + 1))
done

podman rm --force --time 0 wiki >/dev/null
for role in console portal verifier proxy authority hsm; do
  podman stop "$(container "$role")" >/dev/null
  says '^0$' podman inspect --format '{{.State.ExitCode}}' "$(container "$role")"
  [ "$role" != portal ] || says "FAIL service *no portal answers" dta doctor
done
docker compose down >"$log" 2>&1
cd ~/containers/dta
{ docker compose down; docker compose up --detach; dta init east; } >"$log" 2>&1
cd ~/containers/login
docker compose up --detach >"$log" 2>&1
await dta status
device login --device alice.device --pin-file pin >"$log" 2>&1
ok "each role stops cleanly, and new containers carry on from the volumes"

{ docker compose run --rm --entrypoint cp tools -r /var/backups/dta-login/login copy; docker compose down --volumes; } >"$log" 2>&1
restore=(restore copy --recovery-key login.recovery-key --yes)
says "docker compose up" dta "${restore[@]}"
{ docker compose up --detach; dta "${restore[@]}"; dta login acknowledge --yes; } >"$log" 2>&1
device login --device alice.device --pin-file pin >"$log" 2>&1
ok "the login comes back from its backup folder, without its volumes"

# Bob replaces Alice as east's holder.
cd ~/containers/dta
as_alice=(--holder-key alice.holder --passphrase-file passphrase)
as_bob=(--holder-key bob.holder --passphrase-file passphrase)
dta holder new bob --passphrase-file passphrase >"$log" 2>&1
manifest_hash=$(dta ceremony reshare --hash 2>"$log")
dta ceremony plan --authority east --m 1 --instance east --holder-pub bob.holder.pub --succeeds "$manifest_hash" >reshare.toml 2>"$log"
dta ceremony reshare reshare.toml --out reshare --share east-ceremony/*-unlock-alice-*.share "${as_alice[@]}" "${as_bob[@]}" >"$log" 2>&1
grep -q "the old shares no longer work" "$log"

# copy_disk FROM TO: stops east, copies the authority's two directories from one root to another, and starts east again.
# The token's files stay as they are, as a real HSM would.
copy_disk() {
  docker compose stop >"$log" 2>&1
  # Compose does not stop a container that is between two restarts.
  podman rm --force "$(container authority)" >"$log" 2>&1
  docker compose run --rm --entrypoint sh tools -ec 'for name in dta dta-anchor; do
    mkdir -p "$2/$name"; find "$2/$name" -mindepth 1 -delete; cp -a "$1/$name/." "$2/$name"; done' sh "$@" >"$log" 2>&1
  docker compose up --detach >"$log" 2>&1
}
unlock() {
  await says sealed dta status
  dta unlock --share reshare/*-unlock-bob-*.share "${as_bob[@]}" >"$log" 2>&1
}
copy_disk /var/lib snapshot
unlock
ok "a reshare replaces the holder, and the new share unlocks the restarted D-TA"

# The guide's order of an upgrade. The image is the same, so Compose must be told to replace the containers.
for role in hsm proxy authority; do
  await says "state *unlocked" dta status
  docker compose up --detach --no-deps --force-recreate "$role" >"$log" 2>&1
done
unlock
ok "the containers are replaced one at a time, and only the authority's seals the D-TA"

dta request new-key --out acme.key >"$log" 2>&1
dta customer add acme --key acme.pub >"$log" 2>&1
copy_disk /var/lib latest
copy_disk snapshot /var/lib
await says "the checkpoint on the HSM" podman logs "$(container authority)"
says "cannot reach\|not running" dta unlock --share reshare/*-unlock-bob-*.share "${as_bob[@]}"
copy_disk latest /var/lib
unlock
says acme dta customer list
ok "the authority refuses a snapshot that lacks a customer, and starts again from its latest disk"

cd ~/containers/login
await dta status
dta user add carol >"$log" 2>&1
enrol carol
start_wiki --network dta-login-apps
for person in alice carol; do sign_in "$person" http://portal:8080; done
ok "after the reshare, an earlier device and a new one sign in"
podman rm --force --time 0 wiki >/dev/null
docker compose down >"$log" 2>&1

# shellcheck source=tests/package/kubernetes.sh
. "$source/tests/package/kubernetes.sh"

# East has the host's port 8443, and west has 7443. Only the port that a third D-TA would publish must be free.
install -D -m 600 -t ~/containers/north ~/containers/dta/{compose.yaml,passphrase}
cd ~/containers/north
dta() { docker compose run --rm tools "$@"; }
init_north() {
  printf 'DTA_NAME=north\nDTA_PORT=%s\n' "$1" >.env
  dta init north --public-authority "east.example:$1" --listen 0.0.0.0:8443 --softhsm --self-signed --new-holder alice
}
says "another program listens on 127.0.0.1:7443" init_north 7443
init_north 6443 >"$log" 2>&1
grep -q "docker compose up" "$log"
ok "dta init checks the port in DTA_PORT, and not the one inside the container"
