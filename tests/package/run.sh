#!/usr/bin/env bash
# Installs the package in a fresh Debian under systemd and follows the guides there; then builds it again elsewhere and compares.
# Needs root. With the argument `install` or `again` it does only that half. `install` also needs git's history.
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d /var/tmp/dta-package.XXXXXX)
trap 'rm -rf --one-file-system "$work"' EXIT

if [ "${1:-install}" = install ]; then
  [ "$(id -u)" = 0 ] || { echo "error: a Debian root can only be made by root" >&2; exit 1; }
  packaging/scripts/last-release.sh
  # production.sh and year.sh drive a browser.
  packaging/scripts/clients.sh install
  [ -e target/dta-holder.html ] || packaging/scripts/wasm.sh holder
  # debootstrap cannot resolve the virtual packages that python3-cffi-backend provides for Ansible.
  packages=systemd,softhsm2,openssl,curl,expect,rsync,postgresql,nginx,prometheus,procps,strace,sshfs,openssh-server
  debootstrap --variant=minbase --include="$packages,ansible-core,python3-cffi-backend" bookworm "$work/debian" >"$work/log" ||
    { tail "$work/log"; exit 1; }
  chroot "$work/debian" systemctl --quiet disable nginx prometheus ssh
  cp target/deb/*.deb tests/package/inside.sh "$work/debian/root"
  tests/package/tutorial.sh "$work/debian"
  tests/package/production.sh "$work/debian"
  tests/package/year.sh "$work/debian"
  tests/package/upgrade.sh "$work/debian" target/release-0.10.0/dta.deb
  cat >"$work/debian/etc/systemd/system/inside.service" <<UNIT
[Unit]
SuccessAction=exit
FailureAction=exit
[Service]
User=root
Environment=TERM=dumb
ExecStart=bash /root/inside.sh
StandardOutput=file:/root/said
UNIT
  # It boots with its own processes, mounts and loopback: nothing outlives it, and it reaches nothing outside.
  boot=(systemd-nspawn --directory "$work/debian" --register=no --private-network --console=pipe
    --capability=CAP_IPC_LOCK) # or it has no mlock
  [ -d /run/systemd/system ] || boot+=(--keep-unit)
  unshare --mount "${boot[@]}" --boot -- --unit=inside.service </dev/null >"$work/log" 2>&1 ||
    { tail "$work/log"; cat "$work/debian/root/said"; exit 1; }
  cat "$work/debian/root/said"
  grep -q '^ok a purge' "$work/debian/root/said"
fi

if [ "${1:-again}" = again ]; then
  [[ $(packaging/scripts/source.sh commit) != *-modified ]] || { echo "error: the second build is made of the commit's files, so commit first" >&2; exit 1; }
  # The second build has no .git, and a space in its path.
  elsewhere="$work/source archive"
  packaging/scripts/source.sh copy "$elsewhere"
  # The crates are unpacked anew, at another path and another time.
  home=${CARGO_HOME:-$HOME/.cargo}
  mkdir -p "$work/cargo/registry"
  cp -r "$home"/registry/{cache,index} "$work/cargo/registry"
  [ ! -e "$home/config.toml" ] || cp "$home/config.toml" "$work/cargo"
  CARGO_HOME=$work/cargo "$elsewhere/packaging/build.sh" >"$work/log" 2>&1 || { tail "$work/log"; exit 1; }
  cp -rT "$elsewhere/target/deb" target/deb-again
  diff target/deb/SHA256SUMS target/deb-again/SHA256SUMS
  echo "ok a second build gives the same bytes"
fi
