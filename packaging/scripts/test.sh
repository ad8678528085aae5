#!/usr/bin/env bash
# Runs every test in the workspace. It repeats the failures at the very end, because the output is long and
# a later reader may see only its last lines.
set -uo pipefail
cd "$(dirname "$0")/../.."
# All test servers run on this machine.
export no_proxy="localhost,127.0.0.1,::1,${no_proxy:-${NO_PROXY:-}}"
# The gate draws the same cases every time. The long run looks for new ones.
[ -n "${DTA_TEST_LONG:-}" ] || export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
log=target/test.log
mkdir -p target
cargo test --workspace --locked --no-run "$@" || exit
# A fresh build keeps the disk busy for seconds, and an authority stops issuing if its log has to wait that long.
sync
summary=target/schemathesis/summary.txt
rm -f "$summary"
run() { cargo test --workspace --locked --no-fail-fast "$@"; }
# The login's tests once more, on PostgreSQL. Those of several machines have run there already.
# The stories in a browser are slow and mostly about the page, so only the long run repeats them.
on_postgres() {
  local program found=0 status=0 skipped=(--skip logins::machines)
  [ -n "${DTA_TEST_LONG:-}" ] || skipped+=(--skip logins::outside)
  printf '\n== the login on PostgreSQL\n'
  while read -r name program; do
    found=$((found + 1))
    case $name in
      login) (cd login/core && DTA_TEST_DATABASE=postgres "$program") || status=1 ;;
      system) DTA_TEST_DATABASE=postgres "$program" logins:: "${skipped[@]}" || status=1 ;;
    esac
  done < <(cargo test --workspace --locked --no-run --quiet --message-format=json |
    jq -r 'select(.profile.test and (.target.name | IN("login", "system"))) | "\(.target.name) \(.executable)"')
  [ "$found" -eq 2 ] && return "$status"
}
{ run "$@"; status=$?; [ $# -gt 0 ] || on_postgres || status=1; exit "$status"; } 2>&1 | tee "$log"
status=${PIPESTATUS[0]}
if [ "$status" -eq 0 ]; then
  if [ -e "$summary" ]; then printf '\n== the live service held to docs/openapi.json'; cat "$summary"; fi
  printf '\n== every test passed: '
  awk '/^test result: ok/ { passed += $4 } END { print passed " tests" }' "$log"
  exit 0
fi

printf '\n== what failed\n'
# From the first line `failures:` of a test binary to its result: the output of each failed test, then their names.
awk '/^failures:$/ { on = 1 } on { print } /^test result: / { on = 0 }' "$log" | tail -n 150
printf '\n== where each panicked, and its last words\n'
awk '/ panicked at / { print; n = 0; on = 1; next }
     on && /^(stack backtrace:|note: run with|---- |failures:)/ { for (i = n < 4 ? 0 : n - 4; i < n; i++) print "    " said[i]; on = 0 }
     on && NF { said[n++] = substr($0, 1, 240) }' "$log" | tail -n 40
grep -E '^(error(\[|:)|test .* FAILED$|  process didn)' "$log" | tail -n 20
exit "$status"
