#!/usr/bin/env bash
# Runs the README's commands on a bare Debian that has only Rust and `make`. The source is the commit's archive, in a deep
# folder with spaces. It prints the time and CPU time of each command, and leaves their output in target/bare. Needs root.
#   bare.sh SUITE WHO:TARGET...      such as: bare.sh bookworm root:demo container:test
# WHO is `root`, `container` (root with only the rights that Docker gives by default), or `user`, who follows the printed
# advice. RUSTUP_TOOLCHAIN chooses another Rust. DTA_BARE names a folder that keeps the Debian for a further run.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ "$(id -u)" = 0 ] || { echo "error: a Debian root can only be made by root" >&2; exit 1; }
suite=${1:?name a suite of Debian}
root=${DTA_BARE:-$(mktemp -d /var/tmp/dta-bare.XXXXXX)}
[ -n "${DTA_BARE:-}" ] || trap 'rm -rf --one-file-system "$root"' EXIT
source="/srv/my projects/from the internet/to be read on a rainy day/distributed trusted authorities/the newest release/dta"
rust=$(rustc --print sysroot)
mkdir -p target/bare
log=target/bare/$suite.log
fail() { tail -n 60 "$log"; echo "FAIL $1; $log has the output"; exit 1; }

if [ ! -d "$root$source" ]; then
  packaging/scripts/prerequisites.sh bare
  debootstrap --variant=minbase --include=make "$suite" "$root" >"$log" 2>&1 || fail debootstrap
  chmod 755 "$root"
  chroot "$root" useradd --create-home --uid 1000 user
  mkdir "$root/opt/rust"
  printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
  # This machine may reach the registries through a mirror with a CA of its own.
  cp "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" "$root/opt/ca.crt"
fi
commit=$(packaging/scripts/source.sh commit)
if ! grep -qs "^${commit%-modified}" "$root$source/packaging/COMMIT"; then
  # Of an earlier run only the build stays, because this commit may have deleted files.
  [ ! -d "$root$source" ] || find "$root$source" -mindepth 1 -maxdepth 1 ! -name target -exec rm -rf {} +
  packaging/scripts/source.sh copy "$root$source"
fi

# inside WHO SCRIPT: it has mounts and processes of its own, so nothing outlives it.
inside() {
  local home=/root path=/usr/sbin:/usr/bin enter=()
  case $1 in
    root) ;;
    user) home=/home/user path=/usr/bin enter=(setpriv --reuid 1000 --regid 1000 --clear-groups) ;;
    # Docker forbids user namespaces, and so does the kernel after a chroot.
    container) enter=(chroot /mnt setpriv --bounding-set
      "-all$(printf ,+%s chown dac_override fowner fsetid kill setgid setuid setpcap net_bind_service net_raw sys_chroot mknod audit_write setfcap)") ;;
    *) echo "error: $1 is none of root, container and user" >&2; exit 2 ;;
  esac

  root=$root rust=$rust unshare --mount --pid --fork --kill-child bash -ec '
    mount --bind "$root" "$root"; cd "$root"
    mount --bind -o ro "$rust" opt/rust
    mount -t proc proc proc; mount --rbind /dev dev; mount --rbind /sys sys
    mount -t tmpfs none dev/shm
    [ $0 != container ] || mount -o remount,noexec,size=64m dev/shm
    pivot_root . mnt; umount --lazy mnt
    [ $0 != container ] || mount --rbind / /mnt
    "$@"; exit' "$1" "${enter[@]}" env -i -C "$source" HOME=$home PATH=/opt/rust/bin:$path DEBIAN_FRONTEND=noninteractive \
    {SSL_CERT_FILE,CARGO_HTTP_CAINFO,PIP_CERT,NODE_EXTRA_CA_CERTS}=/opt/ca.crt bash -ec "$2" </dev/null
}

# follow WHO COMMAND: repeats the command after each advice to use sudo. The same advice twice is a failure.
follow() {
  local advice followed=''
  local no_server='! grep -sxE "postgres|haproxy|nginx|slapd|pgbouncer|dbus-daemon" /proc/[0-9]*/comm'
  until inside "$1" "$2; $no_server" >"$log" 2>&1; do
    advice=$(tail -n 3 "$log" | sed -n 's/^try: sudo //p')
    [ "$1" = user ] && [ -n "$advice" ] && [ "$advice" != "$followed" ] || fail "$2, as $1"
    echo "     sudo $advice"
    inside root "${advice//sudo /}; $no_server" >"$log" 2>&1 || fail "the advice"
    followed=$advice
  done
}

packages() { grep -c '^Status: install ok installed' "$root/var/lib/dpkg/status"; }
# The CPU seconds of all commands that have ended.
cpu() { awk -v ticks="$(getconf CLK_TCK)" '{ print int(($16 + $17) / ticks) }' /proc/$$/stat; }
enabled() { find "$root/etc" -path '*/multi-user.target.wants/*.service' -o -path '*/rc2.d/S*' | sort; }

for step in "${@:2}"; do
  who=${step%:*} target=${step#*:}
  log=target/bare/$suite-$who-$target.log
  grep -qE "make $target( |\`)" README.md docs/CONTRIBUTING.md || { echo "FAIL neither the README nor CONTRIBUTING.md has \`make $target\`"; exit 1; }
  [ "$who" != user ] || chown -R 1000:1000 "$root$source"

  began=$SECONDS used=$(cpu) had=$(packages) services=$(enabled)
  follow "$who" "make $target ONCE=1"
  diff <(echo "$services") <(echo "$(enabled)") || fail "make $target has enabled a service"
  [ ! -e "$root$source/target/release/dta" ] || fail "make $target has written target/release/dta"

  took=$((SECONDS - began)) used=$(($(cpu) - used))
  printf 'ok   make %s on %s as %s, with %s: %d:%02d, CPU %d:%02d, %d new packages\n' "$target" "$suite" "$who" \
    "$(rustc --version | cut -d' ' -f1,2)" $((took / 60)) $((took % 60)) $((used / 60)) $((used % 60)) $(($(packages) - had))
  grep -E 'Every step passed|^[0-9]+ passed, ' "$log"
done
