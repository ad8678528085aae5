#!/usr/bin/env bash
# mpin.wasm and page.wasm are committed, so that building and installing need no compiler for WebAssembly.
# clients/wasm/BUILT records their compilers in its first two lines, and then their sources and dependencies.
#   compilers   install the recorded compilers, or fail
#   build       compile both modules with those compilers, and renew the rest of the record
#   record      compare the tree with the record, without compiling
#   check       also compile both modules and compare the bytes, or report a skip if the compilers are missing
#   holder      compile the module of target/dta-holder.html, which is not committed, and put that page together
#   clippy      lint that module as it is compiled for the browser
#   compare     build the holder's page a second time, as another builder would
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/../.."
record=clients/wasm/BUILT
# The JavaScript package has its modules as scripts, which every bundler takes without configuration.
committed=(clients/python/src/dta_client/mpin.wasm login/page/dist/page.wasm clients/javascript/src/{mpin,page}-wasm.js)
fresh=target/modules

refuse() { printf 'error: %s\ntry: %s\n' "$1" "$2" >&2; exit 1; }

# --- The compilers -------------------------------------------------------------------------------

{ read -r recorded_rust; read -r recorded_clang; } <"$record"
read -r _ rust_version _ <<<"$recorded_rust"
clang_version=${recorded_clang##* }
clang=clang-${clang_version%%.*}
compilers="$recorded_rust and $recorded_clang"

# Cargo mixes the host into the names of symbols, and so into the order of the functions.
rust_fits() { [ "$(rustc --version) on $(rustc --print host-tuple)" = "$recorded_rust" ]; } 2>/dev/null
has_target() { [ -d "$(rustc --print sysroot)/lib/rustlib/wasm32-unknown-unknown" ]; }
has_clang() { [[ $("$clang" --version) == "$recorded_clang"$'\n'* ]]; } 2>/dev/null

# Keeps the default Rust if it is the recorded one, whatever rustup calls it. Otherwise selects that one by its version.
select_rust() {
  rust_fits || export RUSTUP_TOOLCHAIN=$rust_version RUSTUP_AUTO_INSTALL=0
  rust_fits
}
has_compilers() { select_rust && has_target && has_clang; }

install_compilers() {
  { select_rust || rustup toolchain install "$rust_version" --profile minimal --no-self-update; } &&
    { has_target || rustup target add wasm32-unknown-unknown; } &&
    { has_clang || packaging/scripts/prerequisites.sh program "$clang"; } &&
    has_compilers && return
  refuse "the WebAssembly modules need $compilers" "run this as root in the image rust:$rust_version-bookworm for amd64"
}

# --- The record ----------------------------------------------------------------------------------

# Prints all of the record but the compilers. It compiles nothing.
describe() {
  {
    find crates/base/src/{hex.rs,hpke.rs,text} crates/mpin/src login/page/src clients/wasm/src -type f | LC_ALL=C sort | xargs cat
    # The profile `wasm` inherits from `release`, and Cargo mixes both into the order of the functions.
    sed -En '/^\[profile\.(release|wasm)/,/^$/p' Cargo.toml
  } | sha256sum | sed 's/-$/sources/'
  sha256sum "${committed[@]}"

  # Each crate with its version and features, and without the path of the checkout.
  cargo tree --locked --quiet --color never --package mpin-wasm --target wasm32-unknown-unknown --edges normal,build \
    --no-dedupe --prefix none --format '{p} {f}' | sed 's| (/.*)||; s/ $//' | LC_ALL=C sort -u
}

check_record() {
  local description
  description=$(describe)
  diff <(tail -n +3 "$record") - <<<"$description" || refuse "the WebAssembly modules are out of date" "make clients"
}

# --- Compiling -----------------------------------------------------------------------------------

# for_wasm RANDOMNESS ARGUMENT...: runs cargo. No path of the builder goes into the module.
for_wasm() {
  has_target || rustup target add wasm32-unknown-unknown || refuse "Rust cannot compile for WebAssembly here" \
    "install its standard library for wasm32-unknown-unknown, with rustup or from conda-forge"
  cargo fetch --locked --quiet --target wasm32-unknown-unknown

  # Unlike RUSTFLAGS, this form allows a space in a path.
  local flags="--cfg"$'\x1f'"getrandom_backend=\"$1\"" registry library
  for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do flags+=$'\x1f'"--remap-path-prefix=$registry=crates"; done
  # If the component rust-src is installed, rustc names the files of the standard library by their paths here.
  library=$(rustc --print sysroot)/lib/rustlib/src/rust
  [ ! -d "$library" ] || flags+=$'\x1f'"--remap-path-prefix=$library=/rustc/$(rustc -vV | sed -n 's/^commit-hash: //p')"

  CARGO_ENCODED_RUSTFLAGS=$flags cargo "$2" --locked --target wasm32-unknown-unknown --target-dir target "${@:3}"
}

# compile NAME ARGUMENT...: writes NAME.wasm and NAME-wasm.js into $fresh.
compile() (
  # The builder's own settings would change the bytes.
  unset CFLAGS TARGET_CFLAGS CARGO_INCREMENTAL "${!CARGO_PROFILE_@}"
  # Any `ar` will do, because rustc unpacks the archive.
  export CC_wasm32_unknown_unknown=$clang AR_wasm32_unknown_unknown=ar
  # Inlined, blst's multiplication knows its length and is unrolled. That saves a fifth of the time.
  export CFLAGS_wasm32_unknown_unknown='-mllvm -force-attribute=mul_mont_n:alwaysinline'

  # The host brings all randomness.
  for_wasm unsupported build --package mpin-wasm --profile wasm "${@:2}"

  install -D -m 644 target/wasm32-unknown-unknown/wasm/mpin_wasm.wasm "$fresh/$1.wasm"
  printf '// %s.wasm in base64, written by `make clients`.\n/** @type {string} */\nexport const %s_WASM = "%s";\n' \
    "$1" "${1^^}" "$(base64 -w 0 "$fresh/$1.wasm")" >"$fresh/$1-wasm.js"
)
compile_both() { compile mpin; compile page --features page; }

# Builds the holder's page in another directory, from dependencies that are unpacked anew, and compares it.
compare_holder() (
  packaging/scripts/wasm.sh holder
  work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
  home=${CARGO_HOME:-$HOME/.cargo}

  mkdir -p "$work/sources" "$work/cargo/registry"
  packaging/scripts/source.sh files | tar -c --ignore-failed-read -T - | tar -x -m -C "$work/sources"
  ln -s "$home"/registry/{cache,index} "$work/cargo/registry"
  [ ! -e "$home/config.toml" ] || cp "$home/config.toml" "$work/cargo"
  CARGO_HOME=$work/cargo "$work/sources/packaging/scripts/wasm.sh" holder

  cmp target/dta-holder.html "$work/sources/target/dta-holder.html"
  echo "dta-holder.html: a second build gives the same bytes"
)

case ${1:-} in
  holder)
    for_wasm custom rustc --package holder-page --crate-type cdylib --profile holder-page
    packaging/scripts/holder_page.py target/wasm32-unknown-unknown/holder-page/holder_page.wasm target/dta-holder.html
    sha256sum target/dta-holder.html ;;
  clippy) for_wasm custom clippy --package holder-page --profile holder-page -- -D warnings ;;
  compilers) install_compilers ;;
  build)
    install_compilers
    compile_both
    for file in "${committed[@]}"; do install -D -m 644 "$fresh/${file##*/}" "$file"; done
    description=$(describe)
    printf '%s\n' "$recorded_rust" "$recorded_clang" "$description" >"$record" ;;
  record) check_record ;;
  check)
    check_record
    if ! has_compilers; then
      echo "modules: NOT REBUILT, that needs $compilers (packaging/scripts/wasm.sh compilers)" | tee -a "${DTA_SKIPPED:-/dev/null}"
      exit
    fi
    compile_both
    for file in "${committed[@]}"; do
      cmp -s "$fresh/${file##*/}" "$file" || refuse "$file is not what its source compiles to" "make clients"
    done
    echo "mpin.wasm, page.wasm: their source compiles to the committed bytes" ;;
  compare) compare_holder ;;
  *) echo "usage: $0 compilers|build|record|check|holder|clippy|compare" >&2; exit 2 ;;
esac
