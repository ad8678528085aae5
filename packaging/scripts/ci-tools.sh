#!/usr/bin/env bash
# Installs each named tool, if it is missing or too old. That needs no root. It takes a prebuilt program from
# conda-forge, in seconds. If that fails, it builds the tool from source, which takes minutes. For actionlint that needs Go.
# Node.js and Python go to target/tools, so that they replace nobody's own. The others go where `cargo install` puts programs.
set -euo pipefail
cd "$(dirname "$0")/../.."
home=${CARGO_HOME:-$HOME/.cargo}
PATH=$PWD/target/tools:$PATH:$home/bin
usage() { echo "usage: $0 actionlint|cargo-audit|cargo-bundle-licenses|cargo-deny|cargo-llvm-cov|cargo-nextest|lychee|mdbook|mdbook-mermaid|node|python..." >&2; exit 2; }

version_of() { "$1" --version 2>/dev/null || { [[ $1 == *cargo-llvm-cov ]] && "$1" llvm-cov --version; }; }

# fits PROGRAM OLDEST
fits() {
  [[ $(version_of "$1" 2>/dev/null) =~ [0-9]+\.[0-9.]+ ]] &&
    printf '%s\n' "$2" "${BASH_REMATCH[0]}" | sort --version-sort --check=quiet
}

# prebuilt PROGRAM PACKAGE: into $home/conda/PROGRAM
prebuilt() {
  local folder=$home/conda/$1
  echo "installing: $2 into $folder"
  if command -v micromamba >/dev/null; then
    micromamba create --yes --quiet --prefix "$folder" --channel conda-forge "$2" >/dev/null
  else
    packaging/scripts/python-tools.sh tests/conda.txt target/conda &&
      target/conda/bin/python packaging/scripts/conda.py "$folder" "$2"
  fi && version_of "$folder/bin/$1" >/dev/null
}

# runtime NAME PACKAGE OLDEST PROGRAM...: the first program has the version, and the others come with it.
runtime() {
  local name=$1 package=$2 oldest=$3 folder=$home/conda/$4 program
  if fits "$4" "$oldest" && hash "${@:4}" 2>/dev/null; then return; fi

  if ! fits "$folder/bin/$4" "$oldest" && ! prebuilt "$4" "$package=$oldest"; then
    printf 'error: %s cannot be installed from conda-forge\ntry: put %s %s or newer on the PATH, as: %s\n' "$name" "$name" "$oldest" "${*:4}" >&2
    exit 1
  fi
  mkdir -p target/tools
  for program in "${@:4}"; do ln -sf "$folder/bin/$program" target/tools; done
}

provide() {
  local name=$1 version oldest pin='>=' range='^'
  case $name in
    actionlint) version=1.7.12 oldest=1.7.0 ;;
    cargo-audit) version=0.22 oldest=0.22 ;;
    cargo-deny) version=0.20 oldest=0.19 ;;
    cargo-llvm-cov) version=0.8.5 oldest=0.8.5 ;;
    # A later one may need a newer Rust to compile.
    cargo-nextest) version=0.9.132 oldest=0.9.132 range='=' ;;
    lychee) version=0.23.0 oldest=0.23.0 pin='==' range='=' ;;
    # What these three write is part of the package, so every builder gets the same versions.
    cargo-bundle-licenses) version=5.0.0 oldest=5.0.0 pin='==' range='=' ;;
    mdbook) version=0.5.2 oldest=0.5.2 pin='==' range='=' ;;
    mdbook-mermaid) version=0.17.0 oldest=0.17.0 pin='==' range='=' ;;
    node) runtime Node.js nodejs 26 node npm npx; return ;;
    python) runtime Python python 3.15 python3; return ;;
    *) usage ;;
  esac
  if fits "$name" "$oldest"; then return; fi

  if prebuilt "$name" "$name$pin$oldest"; then
    ln -sf "$home/conda/$name/bin/$name" "$home/bin/$name"
  elif [ "$name" != actionlint ]; then
    echo "compiling $name instead (a few minutes, once)"
    # None of them computes much, and optimising them takes most of the time.
    cargo install --quiet --locked --debug --force --version "$range$version" "$name"
  elif command -v go >/dev/null; then
    echo "compiling $name instead (a few minutes, once)"
    GOBIN=$home/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
  else
    echo "actionlint cannot be installed: that needs conda-forge or Go" >&2
    exit 1
  fi
}

[ $# -gt 0 ] || usage
mkdir -p "$home/bin"
for tool in "$@"; do provide "$tool"; done
