#!/usr/bin/env bash
# Builds an earlier release for the tests, unless that is done. target/release-VERSION then has release/dta and dta.deb,
# and from 0.6.0 on dta-holder.html. The programs are not optimised, so do not measure them.
#   last-release.sh [0.4.0|0.5.0|0.6.0|0.7.0|0.8.0]   by default 0.4.0
set -euo pipefail
cd "$(dirname "$0")/../.."
version=${1:-0.4.0}
case $version in
  0.4.0) release=429f07e ;;
  0.5.0) release=d784589 ;;
  0.6.0) release=1b7b87a ;;
  0.7.0) release=cd651b3 ;;
  0.8.0) release=e58d71c ;;
  *) echo "usage: $0 [0.4.0|0.5.0|0.6.0|0.7.0|0.8.0]" >&2; exit 2 ;;
esac
target=$PWD/target/release-$version
[ ! -e "$target/dta.deb" ] || exit 0

packaging/scripts/source.sh history "building release $version" "$release"
sources=$(mktemp -d); trap 'rm -rf "$sources"' EXIT
git clone --quiet . "$sources"
git -C "$sources" checkout --quiet "$release"

# Cargo runs here, with today's settings and build directory, so that a dependency is compiled once for all releases that
# lock the same version of it. Our own crates must stay apart, even if their versions are today's. Cargo keeps them apart
# by the path of a wrapper, which does nothing.
mkdir -p "$target"
ln -sf /usr/bin/env "$target/env"
RUSTC_WORKSPACE_WRAPPER=$target/env cargo build --release --locked --config .cargo/quick.toml \
  --manifest-path "$sources/Cargo.toml" --target-dir "$target" --package dta --package authority

cd "$sources"
if [ -e packaging/scripts/holder_page.py ] && [ ! -e "$target/dta-holder.html" ]; then
  packaging/scripts/wasm.sh holder
  cp target/dta-holder.html "$target"
fi

packaging/build.sh "$target/release/dta"
cp target/deb/*.deb "$target/dta.deb"
