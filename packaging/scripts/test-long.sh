#!/usr/bin/env bash
# What is too slow for the gate, in parts. Most take under an hour on two cores. Needs root.
#   test-long.sh           every part, also after one has failed
#   test-long.sh PART...   these parts. Each builds what it needs, unless an earlier part has done so
#   test-long.sh list      their names
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts=packaging/scripts
PATH=$PWD/target/tools:$PATH

# Each of these folders of tests/system is a part. So is each filterset below, and `others` has every remaining test.
subjects=(api auditing ceremonies groups histories hsms logins reshares maintenance storage)
declare -A tests=(
  [crates]='all() - binary(system) - package(login) - package(ceremony)'
  [ceremony]='package(ceremony)'
  [login-core]='package(login) - test(random_scenarios::)'
  [login-model]='package(login) & test(random_scenarios::)'
  [others]='binary(system)'
)
for subject in "${subjects[@]}"; do
  tests[$subject]="binary(system) & test(/^$subject::/)"
  tests[others]+=" - test(/^$subject::/)"
done

repeated=(crates ceremony login-core login-model "${subjects[@]}" others)
outside=(timing upgrade other-hsms relying-parties witness django destinations)
built=(authority packages systemd offline reproducible image arm64 macos wasm)
bare=(debian-12 debian-12-all debian-13)
parts=("${repeated[@]}" "${outside[@]}" "${built[@]}" "${bare[@]}")

tools() { $scripts/prerequisites.sh long-tests; }
programs() { tools; make --no-print-directory test-tools holder-page; }

part() {
  case $1 in
    timing)
      tools
      mkdir -p target
      cargo test --release --locked -p mpin --test all -- timing:: memcheck_ --include-ignored --test-threads=1 --nocapture |
        tee target/timing.log
      grep -q " 2 passed; 0 failed" target/timing.log ;;
    upgrade) programs; $scripts/last-release.sh; $scripts/test.sh --run-ignored only -E 'test(/^compat::upgrade::/)' ;;
    other-hsms) programs; $scripts/hsms.sh ;;
    relying-parties) programs; $scripts/relying-parties.sh ;;
    witness) programs; $scripts/logs.sh ;;
    django) programs; $scripts/test.sh --run-ignored only -E 'test(a_django_site_)' ;;
    destinations) tools; cargo build --release --locked --bin dta; tests/package/destinations.sh target/release/dta ;;

    authority) tools; $scripts/authority.sh same ;;
    packages) tools; packaging/build.sh; packaging/rpm.sh; tests/package/rpm.sh; tests/package/processors.sh; tests/package/glibc.sh ;;
    systemd) tools; packaging/build.sh; tests/package/run.sh install ;;
    offline) tools; packaging/build.sh; tests/package/offline.sh target/deb/dta_*.deb ;;
    reproducible) tools; packaging/build.sh; tests/package/run.sh again ;;
    image) tools; tests/package/image.sh ;;
    arm64) tests/package/arm64.sh ;;
    macos)
      rustup target add aarch64-apple-darwin
      cargo clippy --config .cargo/macos.toml --locked --package client --all-targets -- -D warnings ;;
    wasm) $scripts/wasm.sh compare ;;

    debian-12) tests/package/bare.sh bookworm container:demo container:test container:test-slow ;;
    # The first command adds the target for WebAssembly to the Rust that the bare machine borrows.
    debian-12-all) make --no-print-directory holder-page; tests/package/bare.sh bookworm root:test-all ;;
    debian-13) tests/package/bare.sh trixie user:demo user:test user:test-slow ;;

    *)
      $scripts/prerequisites.sh repetitions
      make --no-print-directory test-tools holder-page
      DTA_TEST_LONG=1 $scripts/test.sh filter "${tests[$1]}"
      [ "$1" != maintenance ] || $scripts/test.sh --run-ignored only -E "${tests[$1]}" ;;
  esac
}

list() {
  echo "every test, with 1,000 or more repetitions:  ${repeated[*]}"
  echo "timing, and other people's programs:         ${outside[*]}"
  echo "what a release consists of:                  ${built[*]}"
  echo "the README's commands on a bare machine:     ${bare[*]}"
}

[ "${1:-}" != list ] || { list; exit; }
[ $# != 0 ] || set -- "${parts[@]}"
for name; do
  [[ " ${parts[*]} " == *" $name "* ]] || { echo "error: there is no part '$name'; these are the parts"; list; exit 2; } >&2
done

results=() status=0
for name; do
  printf '\n== part %s (%(%H:%M:%S)T)\n' "$name" -1
  began=$SECONDS verdict=ok
  # Inside a condition, the part would go on after a command has failed.
  set +e
  (set -e; part "$name")
  [ $? = 0 ] || verdict=FAIL status=1
  set -e
  results+=("$(printf '%-4s %3d minutes  %s' $verdict $(((SECONDS - began + 59) / 60)) "$name")")
done
printf '\n== the parts\n'
printf '%s\n' "${results[@]}"
exit $status
