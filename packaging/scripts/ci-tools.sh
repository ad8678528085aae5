#!/usr/bin/env bash
# Installs each named tool, if it is missing or too old. With micromamba it takes a prebuilt binary from conda-forge, in
# seconds. Otherwise it builds the tool from source, which takes minutes. For actionlint that needs Go.
set -euo pipefail
home=${CARGO_HOME:-$HOME/.cargo}
usage() { echo "usage: $0 actionlint|cargo-audit|cargo-deny|cargo-nextest|lychee|mdbook|mdbook-mermaid..." >&2; exit 2; }

provide() {
  local name=$1 version oldest found pin='>=' range='^'
  case $name in
    actionlint) version=1.7.12 oldest=1.7.0 ;;
    cargo-audit) version=0.22 oldest=0.22 ;;
    cargo-deny) version=0.20 oldest=0.19 ;;
    cargo-nextest) version=0.9.131 oldest=0.9.131 ;;
    lychee) version=0.23.0 oldest=0.23.0 pin='==' range='=' ;;
    # What these two write is part of the package, so every builder gets the same versions.
    mdbook) version=0.5.2 oldest=0.5.2 pin='==' range='=' ;;
    mdbook-mermaid) version=0.17.0 oldest=0.17.0 pin='==' range='=' ;;
    *) usage ;;
  esac
  if found=$("$name" --version 2>/dev/null) && [[ $found =~ [0-9]+\.[0-9.]+ ]]; then
    printf '%s\n' "$oldest" "${BASH_REMATCH[0]}" | sort --version-sort --check=quiet && return
  fi
  mkdir -p "$home/bin"
  if command -v micromamba >/dev/null &&
    micromamba create --yes --quiet --prefix "$home/conda/$name" --channel conda-forge "$name$pin$oldest" >/dev/null 2>&1 &&
    "$home/conda/$name/bin/$name" --version >/dev/null; then
    ln -sf "$home/conda/$name/bin/$name" "$home/bin/$name"
  elif [ "$name" != actionlint ]; then
    echo "installing $name (a few minutes, once)"
    # None of them computes much, and optimising them takes most of the time.
    cargo install --quiet --locked --debug --force --version "$range$version" "$name"
  elif command -v go >/dev/null; then
    echo "installing $name (a few minutes, once)"
    GOBIN=$home/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
  else
    echo "actionlint cannot be installed: that needs micromamba or Go" >&2
    exit 1
  fi
}

[ $# -gt 0 ] || usage
for tool in "$@"; do provide "$tool"; done
