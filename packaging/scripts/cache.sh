#!/usr/bin/env bash
# Keeps the compiled dependencies from one run of the gate for the next checkout on this machine.
#   cache.sh take    copies them into target, unless this checkout has compiled something already
#   cache.sh keep    replaces them with those of this checkout
# Our own crates are never kept, so each checkout compiles all of its own code.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dta/gate
mkdir -p "$cache" target
exec {lock}<"$cache"
flock "$lock"

case ${1:-} in
  take)
    [ -d "$cache/release" ] && [ ! -e target/release ] || exit 0
    cp -a "$cache/release" target
    echo "the compiled dependencies come from $cache"
    ;;
  keep)
    rm -rf "$cache/draft"
    mkdir -p "$cache/draft/release"
    cp -a target/release/{.fingerprint,build,deps} "$cache/draft/release"
    cargo clean --quiet --locked --release --workspace --target-dir "$cache/draft"

    [ ! -e "$cache/release" ] || mv "$cache/release" "$cache/draft/replaced"
    mv "$cache/draft/release" "$cache"
    rm -rf "$cache/draft"
    ;;
  *) echo "usage: $0 take|keep" >&2; exit 2 ;;
esac
