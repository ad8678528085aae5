#!/usr/bin/env bash
# Builds the last release for the tests of an upgrade, unless that is done. target/release-VERSION then has release/dta,
# dta.deb and dta-holder.html. The programs are not optimised, so do not measure them.
set -euo pipefail
cd "$(dirname "$0")/../.."
version=0.10.0 release=18871cb
target=$PWD/target/release-$version
[ ! -e "$target/dta.deb" ] || exit 0

packaging/scripts/source.sh history "building release $version" "$release"
sources=$(mktemp -d); trap 'rm -rf "$sources"' EXIT
git clone --quiet . "$sources"
git -C "$sources" checkout --quiet "$release"

# Cargo runs here, with today's settings and build directory, so that a dependency is not compiled again if both
# releases lock the same version of it. Our own crates must stay apart, even if their versions are today's. Cargo keeps them apart
# by the path of a wrapper, which does nothing.
mkdir -p "$target"
ln -sf /usr/bin/env "$target/env"
RUSTC_WORKSPACE_WRAPPER=$target/env cargo build --release --locked --config .cargo/quick.toml \
  --manifest-path "$sources/Cargo.toml" --target-dir "$target" --package dta --package authority

cd "$sources"
packaging/scripts/wasm.sh holder
cp target/dta-holder.html "$target"

packaging/build.sh "$target/release/dta"
cp target/deb/*.deb "$target/dta.deb"
