#!/usr/bin/env bash
# Installs the package in a fresh Debian root and follows the guide there; then builds it again elsewhere and compares.
# Needs root. With the argument `install` or `again` it does only that half.
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d /var/tmp/dta-package.XXXXXX)
trap 'rm -rf --one-file-system "$work"' EXIT

if [ "${1:-install}" = install ]; then
  [ "$(id -u)" = 0 ] || { echo "error: a Debian root can only be made by root" >&2; exit 1; }
  debootstrap --variant=minbase --include=systemd,softhsm2,openssl,curl,expect bookworm "$work/debian" >"$work/log" ||
    { tail "$work/log"; exit 1; }
  cp target/deb/*.deb tests/package/inside.sh packaging/healthcheck "$work/debian/root"
  # Its own processes, mounts and loopback: nothing outlives it, and it reaches nothing outside.
  # shellcheck disable=SC2016
  unshare --pid --fork --kill-child --mount --net sh -ec '
    ip link set lo up; mount -t proc proc "$1/proc"; mount --rbind /dev "$1/dev"
    exec env -i HOME=/root PATH=/usr/sbin:/usr/bin TERM=dumb chroot "$1" bash /root/inside.sh' - "$work/debian"
fi

if [ "${1:-again}" = again ]; then
  git diff --quiet HEAD || { echo "error: the second build is made of a clone, so commit first" >&2; exit 1; }
  git clone --quiet . "$work/elsewhere"
  # The crates are unpacked anew, at another path and another time.
  home=${CARGO_HOME:-$HOME/.cargo}
  mkdir -p "$work/cargo/registry"
  cp -r "$home"/registry/{cache,index} "$work/cargo/registry"
  [ ! -e "$home/config.toml" ] || cp "$home/config.toml" "$work/cargo"
  CARGO_HOME=$work/cargo "$work/elsewhere/packaging/build.sh" >"$work/log" 2>&1 || { tail "$work/log"; exit 1; }
  cp -rT "$work/elsewhere/target/deb" target/deb-again
  diff target/deb/SHA256SUMS target/deb-again/SHA256SUMS
  echo "ok a second build gives the same bytes"
fi
