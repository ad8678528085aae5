#!/usr/bin/env bash
# Builds the Dockerfile and runs the files of packaging/containers, with the commands of docs/guide/operations/containers.md.
# Needs root. It pulls nothing: the base images are made here, with debootstrap and this machine's Rust.
#   image.sh [PROGRAM]      with a program, the build stage is left out
set -euo pipefail
program=${1:+$(realpath "$1")}
cd "$(dirname "$0")/../.."
[ "$(id -u)" = 0 ] || { echo "error: a Debian root can only be made by root" >&2; exit 1; }
work=$(mktemp -d /var/tmp/dta-image.XXXXXX)
trap 'rm -rf --one-file-system "$work"' EXIT
quietly() { "$@" >"$work/log" 2>&1 || { tail -n 40 "$work/log"; exit 1; }; }

# Podman keeps all its files in $work. It asks for no higher limits than this shell has, and uses runc, since crun refuses
# a machine with both versions of cgroups.
mkdir "$work"/{tmp,root}
export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf TMPDIR=$work/tmp DISABLE_HC_SYSTEMD=true
printf '127.0.0.1 localhost\n192.0.2.10 east.example login.example wiki.example console.example db.example\n' >"$work/hosts"
cat >"$CONTAINERS_STORAGE_CONF" <<TOML
[storage]
driver = "overlay"
graphroot = "$work/storage"
runroot = "$work/run"
TOML
cat >"$CONTAINERS_CONF" <<TOML
[containers]
base_hosts_file = "$work/hosts"
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "$work/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
runtime = "runc"
tmp_dir = "$work/engine"
TOML

# Its mounts end with each command.
podman() {
  if [ "$1" = build ]; then set -- build --pull-never --network host ${program:+--build-context "build=$work/built"} "${@:2}"; fi
  unshare --mount podman "$@"
}
docker() { podman "$1" --format docker "${@:2}"; }
import() { tar -C "$work/debian" -c . | podman import "${@:2}" - "$1"; }
base() { sed -n "s/^FROM \($1:[^ ]*\).*/\1/p" Dockerfile; }

quietly debootstrap --variant=minbase bookworm "$work/debian"
quietly import "$(base debian)"
if [ -n "$program" ]; then
  install -Dt "$work/built/out" "$program" "$program-authority"
else
  # Like the official image, it has Rust and a C compiler. It reaches the crates the way this machine does.
  [[ $(base rust) == rust:$(rustc --version | grep -om1 '[0-9]*\.[0-9]*' | head -n 1)-* ]] ||
    echo "note: the Dockerfile names $(base rust), and $(rustc --version) stands in for it"
  quietly chroot "$work/debian" apt-get install --yes --no-install-recommends gcc libc6-dev
  cp -r "$(rustc --print sysroot)"/{bin,lib} "$work/debian/usr/local"
  install -Dm644 -t "$work/debian/etc/ssl/certs" /etc/ssl/certs/ca-certificates.crt
  mkdir "$work/debian/usr/local/cargo"
  settings=${CARGO_HOME:-$HOME/.cargo}/config.toml
  [ ! -e "$settings" ] || cp "$settings" "$work/debian/usr/local/cargo"
  quietly import "$(base rust)" --change 'ENV CARGO_HOME=/usr/local/cargo' --change 'ENV PATH=/usr/local/bin:/usr/bin'
fi

started=$SECONDS
mapfile -t builds < <(sed -n 's/^# \(.*docker build\)/\1/p' docs/guide/operations/containers.md)
[ ${#builds[@]} -gt 0 ]
for build in "${builds[@]}"; do quietly eval "$build"; done
echo "ok the image builds in $((SECONDS - started)) s, and has $(podman images --format '{{.Size}}' localhost/dta:latest)"

# Debian's nginx stands in for the official image, which has curl too.
quietly podman build --tag "$(sed -n 's/^ *image: \(nginx.*\)/\1/p' packaging/containers/login/compose.yaml)" - <<DOCKERFILE
FROM $(base debian)
RUN apt-get update && apt-get install --yes --no-install-recommends nginx curl
CMD ["nginx", "-g", "daemon off;"]
DOCKERFILE

# Its own processes, mounts and networks: nothing outlives it, and it reaches nothing outside.
unshare --pid --fork --kill-child --mount-proc --net tests/package/containers.sh "$work"
