#!/usr/bin/env bash
# Keeps the compiled dependencies from one run of the gate for the next checkout on this machine.
#   cache.sh take    copies them into target, unless this checkout has compiled something already
#   cache.sh keep    replaces them with those of this checkout
# Our own crates are never kept, so each checkout compiles all of its own code.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dta/gate
target=$PWD/target
# The program and the tests; the holder's page and the committed modules; and the macros and build scripts of those two.
folders=(release wasm32-unknown-unknown/{holder-page,wasm} holder-page wasm)
mkdir -p "$cache" target
exec {lock}<"$cache"
flock "$lock"

case ${1:-} in
  take)
    [ -d "$cache/release" ] && [ ! -e target/release ] || exit 0
    for folder in "${folders[@]}"; do
      [ ! -d "$cache/$folder" ] || [ -e "target/$folder" ] || (cd "$cache" && cp -a --parents "$folder" "$target")
    done
    echo "the compiled dependencies come from $cache"
    ;;
  keep)
    rm -rf "$cache/draft"
    ours=$(cargo tree --locked --quiet --color never --workspace --depth 0 --prefix none | cut -d ' ' -f 1 | grep .)
    for folder in "${folders[@]}"; do
      # A gate without the modules' compilers has not built them.
      [ -d "target/$folder/build" ] || continue
      mkdir -p "$cache/draft/$folder/build"
      # Cargo gives each package a directory of its own.
      for package in "target/$folder"/build/*; do
        grep -qxF "${package##*/}" <<<"$ours" || cp -a "$package" "$cache/draft/$folder/build"
      done
    done

    mkdir "$cache/draft/replaced"
    for top in "${folders[@]%%/*}"; do
      [ -e "$cache/draft/$top" ] || continue
      [ ! -e "$cache/$top" ] || mv "$cache/$top" "$cache/draft/replaced"
      mv "$cache/draft/$top" "$cache"
    done
    rm -rf "$cache/draft"
    ;;
  *) echo "usage: $0 take|keep" >&2; exit 2 ;;
esac
