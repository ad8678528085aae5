#!/usr/bin/env bash
# Installs cargo-audit and cargo-deny if they are missing. With micromamba it takes prebuilt binaries from conda-forge, in
# seconds. Otherwise it builds them from source, which takes minutes.
set -euo pipefail
bin=${CARGO_HOME:-$HOME/.cargo}/bin
for tool in cargo-audit:0.22:0.22 cargo-deny:0.20:0.19; do
  IFS=: read -r name version oldest <<<"$tool"
  "$name" --version >/dev/null 2>&1 && continue
  place=${CARGO_HOME:-$HOME/.cargo}/conda/$name
  if command -v micromamba >/dev/null &&
    micromamba create --yes --quiet --prefix "$place" --channel conda-forge "$name>=$oldest" >/dev/null 2>&1 &&
    "$place/bin/$name" --version >/dev/null; then
    ln -sf "$place/bin/$name" "$bin/$name"
  else
    echo "installing $name $version (a few minutes, once)"
    cargo install --quiet --locked --version "^$version" "$name"
  fi
done
