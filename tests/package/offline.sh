#!/usr/bin/env bash
# Follows docs/reference/operations/offline-machine.md: prepares the stick, and runs a recovery drill from it as an ordinary
# user, in a bare Debian without a network. The backup and the holders come from a compatibility fixture. Needs root.
#   offline.sh PACKAGE [SUITE]
# DTA_BARE names a folder that keeps the Debian for a further run.
set -euo pipefail
package=$(realpath -e "${1:?name the Debian package}")
cd "$(dirname "$0")/../.."
[ "$(id -u)" = 0 ] || { echo "error: a Debian root can only be made by root" >&2; exit 1; }
work=$(mktemp -d /var/tmp/dta-offline.XXXXXX)
trap 'rm -rf --one-file-system "$work"' EXIT
root=${DTA_BARE:-$work/root}
log=$work/log
fail() { tail -n 40 "$log"; echo "FAIL $1"; exit 1; }

if [ ! -x "$root/usr/bin/apt-get" ]; then
  packaging/scripts/prerequisites.sh bare
  debootstrap --variant=minbase "${2:-trixie}" "$root" >"$log" 2>&1 || fail debootstrap
  chmod 755 "$root"
fi

# block NUMBER: prints that block of commands from the page.
block() {
  awk -v wanted="$1" '/^```/ { inside = /sh$/ && ++number == wanted; next } inside' docs/reference/operations/offline-machine.md
}

# boot SCRIPT: runs it with an empty home in memory, on a read-only system. No program can be run directly from a medium.
boot() {
  root=$root work=$work unshare --mount --net --pid --fork --kill-child bash -ec '
    mount --bind -o ro "$root" "$root"; cd "$root"
    mount -t proc proc proc; mount --rbind /dev dev
    mount -t tmpfs none tmp; mount -t tmpfs -o uid=1000,mode=700 none home
    mount --bind -o noexec "$work/stick" mnt; mount --bind -o noexec "$work/media" media
    chroot --userspec=1000:1000 . env -i -C /home HOME=/home PATH=/usr/bin bash -ec "$0"; exit' "$1" </dev/null >"$log" 2>&1
}

# holder NAME: prints the flags that replace what this holder types.
holder() { echo "--share /media/*-$1-*.share --holder-key /media/$1.holder --passphrase-file /media/passphrase"; }

mkdir -p "$work"/{fixture,stick,media/downloads}
tar -xzf tests/compat/cd651b3.tar.gz -C "$work/fixture"
cp "$work"/fixture/{passphrase,{gina,hans,bob}.holder,out/*/*-{gina,hans}-*.share} "$work/media"
cp "$work/fixture/fixture.backup" "$work/stick/east.backup"
install -m644 "$package" "$work/fixture/plugins/age-plugin-test" "$work/media/downloads"
chown -R 1000:1000 "$work"/{stick,media}
[ -z "$(block 5)" ] || { echo "FAIL the page has a block that this test does not run"; exit 1; }

boot "cp /media/downloads/* .; sha256sum dta_* age-plugin-* >hashes.txt; $(block 1)" || fail "preparing the stick"
on_paper=$(tail -n 1 "$log")
echo "ok   the package's script prepares the stick"

unpack=$(block 2; block 3)
boot "$unpack; $(block 4) $(holder gina) $(holder hans)" || fail "the drill"
grep -qxF "$on_paper" "$log" || fail "the offline machine shows another hash"
grep -q 'The drill succeeded' "$log" && [ -s "$work/stick/report.json" ] || fail "the drill left no report"
echo "ok   the recovery drill succeeds without a network"

# Changing the passphrase opens the key, which needs the plugin.
check="cp /media/bob.holder .; dta holder passphrase --holder-key bob.holder --passphrase-file /media/passphrase --new-passphrase-file /media/passphrase"
boot "$unpack; $check" || fail "the hardware key"
! boot "$unpack; rm age-plugin-test; $check" && grep -q age-plugin-test "$log" || fail "a missing plugin is not reported"
echo "ok   a hardware key opens with the plugin from the stick, and a missing plugin is reported"

touch "$work/stick/tools/age-plugin-added"
boot "$(block 2)" && ! grep -qxF "$on_paper" "$log" || fail "an added file does not change the hash"
echo "ok   an added file changes the stick's hash"
