#!/usr/bin/env bash
# The HSM tests that the gate leaves out: other vendors' modules, every emulated quirk, and an upgrade from
# the last release. It needs root for opencryptoki. Arguments go to the test binary.
set -euo pipefail
cd "$(dirname "$0")/../.."
kryoptic=1.5.4 yubihsm=2.6.0-5 target=$PWD/target
packaging/scripts/last-release.sh
sources=$(mktemp -d); trap 'rm -rf "$sources"' EXIT

if [ ! -e "$target/kryoptic/release/libkryoptic_pkcs11.so" ]; then (
  cd "$sources"
  cargo info "kryoptic@$kryoptic" >/dev/null
  cp -r "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"kryoptic-$kryoptic" .
  cargo build --manifest-path "kryoptic-$kryoptic/Cargo.toml" --target-dir "$target/kryoptic" --release --locked --lib \
    --no-default-features --features minimal,kdf_all,kryoptic-lib/dynamic
) fi
# Debian 12 lacks Yubico's module, but runs that of Debian 13. Its archive's key vouches for the packages.
if [ ! -d "$target/yubihsm" ]; then (
  cd "$sources"
  mkdir -p lists/partial cache
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | head -n 1)
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >trixie.list
  apt=(apt-get -qq -o Dir::Etc::SourceList="$PWD/trixie.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$PWD/lists"
    -o Dir::Cache="$PWD/cache" -o APT::Sandbox::User=root)
  "${apt[@]}" update
  "${apt[@]}" download {yubihsm-pkcs11,libyubihsm2,libyubihsm-http2}="$yubihsm"
  for package in *.deb; do dpkg-deb --extract "$package" yubihsm; done
  mv yubihsm "$target"
) fi
cargo test --release --config .cargo/checked.toml --workspace --features system-tests --locked --test system any_hsm -- --ignored "$@"
