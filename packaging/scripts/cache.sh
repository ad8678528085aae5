#!/usr/bin/env bash
# Keeps the compiled dependencies for the next checkout on this machine.
#   cache.sh take    copies them into target, unless this checkout has compiled something already
#   cache.sh keep    replaces them with those of this checkout, if it has one that they lack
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
    # Cargo gives each package a directory, and each way of compiling it one below that.
    cd target
    shopt -s nullglob
    units=() is_current=true
    for folder in "${folders[@]}"; do
      for unit in "$folder"/build/*/*; do
        package=${unit%/*}
        [[ $'\n'$ours$'\n' != *$'\n'"${package##*/}"$'\n'* ]] || continue
        units+=("$unit")
        [ -e "$cache/$unit" ] || is_current=false
      done
    done
    ! $is_current || exit 0

    mkdir "$cache/draft"
    cp -a --parents "${units[@]}" "$cache/draft"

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
