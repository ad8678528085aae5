#!/usr/bin/env bash
# Builds the last release for the tests of upgrades, unless that is done: target/release-0.4.0 then has release/dta and dta.deb.
set -euo pipefail
cd "$(dirname "$0")/../.."
release=429f07e target=$PWD/target/release-0.4.0
[ ! -e "$target/dta.deb" ] || exit 0
sources=$(mktemp -d); trap 'rm -rf "$sources"' EXIT
git clone --quiet . "$sources"
cd "$sources"
git checkout --quiet "$release"
CARGO_PROFILE_RELEASE_LTO=off cargo build --target-dir "$target" --release --locked
packaging/build.sh "$target/release/dta"
cp target/deb/*.deb "$target/dta.deb"
