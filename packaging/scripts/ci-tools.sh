#!/usr/bin/env bash
# Installs cargo-audit, cargo-deny or cargo-nextest, if it is missing or too old. With micromamba it takes a prebuilt
# binary from conda-forge, in seconds. Otherwise it builds the tool from source, which takes minutes.
set -euo pipefail
name=${1:-}
case $name in
  cargo-audit) version=0.22 oldest=0.22 ;;
  cargo-deny) version=0.20 oldest=0.19 ;;
  cargo-nextest) version=0.9.131 oldest=0.9.131 ;;
  *) echo "usage: $0 cargo-audit|cargo-deny|cargo-nextest" >&2; exit 2 ;;
esac
if found=$("$name" --version 2>/dev/null); then
  read -r _ found _ <<<"$found"
  printf '%s\n' "$oldest" "$found" | sort --version-sort --check=quiet && exit
fi
home=${CARGO_HOME:-$HOME/.cargo}
if command -v micromamba >/dev/null &&
  micromamba create --yes --quiet --prefix "$home/conda/$name" --channel conda-forge "$name>=$oldest" >/dev/null 2>&1 &&
  "$home/conda/$name/bin/$name" --version >/dev/null; then
  ln -sf "$home/conda/$name/bin/$name" "$home/bin/$name"
else
  echo "installing $name (a few minutes, once)"
  # None of them computes much, and optimising them takes most of the time.
  cargo install --quiet --locked --debug --force --version "^$version" "$name"
fi
