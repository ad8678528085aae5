#!/usr/bin/env bash
# The second half of image.sh: follows the guides in containers, from an empty directory to a share and a login.
set -Eeuo pipefail
docs=$PWD/docs commands=$1/commands
cd "$1/root"
ip link set lo up
exec 3>&2
trap 'report "$BASH_COMMAND" >&3 2>&3' ERR
report() { tail -n 25 ./*.log || true; for name in $(podman ps --all --quiet); do podman logs --names --tail 15 "$name"; done; echo "failed: $1"; }
trap 'podman rm --all --force --time 0 >/dev/null' EXIT
roles=(authority hsm proxy verifier portal) # in the order of their user ids
ok() { echo "ok $*"; }
says() { local said; said=$("${@:2}" 2>&1) || true; grep -q -- "$1" <<<"$said" || { echo "$said"; false; }; }
await() { for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }
# Runs the lines of the containers' guide that match.
guide() { eval "$(grep -E "$1" "$commands")" >/dev/null; }

# What the guides for a host call, as it is done with containers.
install() { podman exec dta-tools install "$@"; }
dta() {
  case "$1 ${2:-}" in
    "holder new" | "unlock "*) set -- "$@" --passphrase-file passphrase ;;
    "ceremony run") set -- "$@" --holder-key alice.holder --passphrase-file passphrase ;;
  esac
  podman exec dta-tools dta "$@"
}
systemctl() {
  local role started=(hsm authority proxy)
  [[ $* != *login* ]] || started=(verifier portal)
  for role in "${started[@]}"; do
    guide "^server=|--name dta-$role "
    # The authority is still sealed here.
    await podman healthcheck run "dta-$role"
  done
}
(umask 077; echo "a horse that counts to seven" >passphrase; echo 904711 >pin; echo 117409 >wrong-pin)

guide '^volumes=|--name dta-tools '
eval "$(sed -n '/^## A trial/,/^## A real/ s/^# //p' "$docs/operations/install.md" | grep -v ^apt-get)" >share.log 2>&1
grep -q '^share ' share.log
ok "HSM process, authority and proxy issue a share: $(dta --version)"

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=login.example -addext subjectAltName=DNS:login.example \
  -addext basicConstraints=CA:FALSE -keyout privkey.pem -out fullchain.pem 2>/dev/null
eval "$(sed -n '/^## Install/,/^```$/p' "$docs/login.md" | sed '1,/^```sh/d; $d')" >login.log 2>&1
grep '^https://login.example/' login.log >invitation
await dta user status
dta device enroll --invitation invitation --device alice.device --pin-file pin --ca-file fullchain.pem >/dev/null
says "tries left" dta device login --device alice.device --pin-file wrong-pin
dta device login --device alice.device --pin-file pin
ok "verifier and portal refuse a wrong PIN, and let the right one in"

dta backup --out east.backup >>tools.log 2>&1
dta user backup --out login.db >>tools.log 2>&1
dta app add shop --redirect https://shop.example/callback >>tools.log 2>&1
dta doctor >>tools.log 2>&1
ok "the operator's commands work from the tools' container, and the doctor is content"

uid=10001
for role in "${roles[@]}"; do
  says "^Uid:.$uid" cat "/proc/$(podman inspect --format '{{.State.Pid}}' "dta-$role")/status"
  podman healthcheck run "dta-$role"
  podman kill --signal STOP "dta-$role" >/dev/null
  says unhealthy podman healthcheck run "dta-$role"
  podman kill --signal CONT "dta-$role" >/dev/null
  await podman healthcheck run "dta-$role"
  ok "$role runs as user $uid, and is healthy unless it is frozen"
  uid=$((uid + 1))
done

for role in portal verifier proxy authority hsm; do
  podman stop "dta-$role" >/dev/null
  says '^0$' podman inspect --format '{{.State.ExitCode}}' "dta-$role"
  podman rm "dta-$role" >/dev/null
done
systemctl start dta@east.target
dta unlock --share ceremony/*-1-1.share --holder-key alice.holder >>tools.log 2>&1
systemctl start dta-login@login.target
await dta user status
dta device login --device alice.device --pin-file pin >>tools.log 2>&1
ok "each role stops cleanly, and new containers carry on from the volumes"
