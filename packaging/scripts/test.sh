#!/usr/bin/env bash
# Runs the tests, and says which took longest and which it left out. tests/needs.sh says what each test needs.
#   test.sh                     every test, and the login's once more on PostgreSQL
#   test.sh basic               the quick ones, if they need no browser, Node.js, database server or outside program
#   test.sh slow                the slow ones that need none of those either
#   test.sh rest                all that `basic` does not run
#   test.sh login               only the login's, all on both databases
#   test.sh login-core          only those of its decisions, all on both databases
#   test.sh filter A [B]        those in cargo-nextest's filterset A, and on PostgreSQL the login's that are in B too
#   test.sh ARGUMENT...         what `cargo nextest run` selects by these, such as a part of a test's name
#   test.sh system ARGUMENT...  the same among the system tests, without compiling the crates' tests
# With DTA_TEST_GATE=1 it fails if a test lacks a tool or a right. DTA_BUILD names another file of settings in .cargo.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
unset CARGO_TARGET_DIR CARGO_INCREMENTAL
PATH=$PWD/target/tools:$PATH:/usr/sbin:/sbin
# All test servers run on this machine.
export no_proxy="localhost,127.0.0.1,::1,${no_proxy:-${NO_PROXY:-}}"
# The gate draws the same cases every time. The long run looks for new ones.
[ -n "${DTA_TEST_LONG:-}" ] || export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
# It chooses the repetitions: histories, old fixtures, and the login's tests that run on PostgreSQL too.
DTA_TEST_SAMPLE=${DTA_TEST_SAMPLE:-$(packaging/scripts/source.sh commit 2>/dev/null)}
export DTA_TEST_SAMPLE=${DTA_TEST_SAMPLE%-modified}
# Most tests are not about the disk, and their files stay in memory. .config/nextest.toml names the others.
export DTA_TEST_DISK=${TMPDIR:-/tmp}
memory=$DTA_TEST_DISK
# A container's /dev/shm is small, and runs no programs.
if [[ $(findmnt --noheadings --output OPTIONS /dev/shm) != *noexec* ]] &&
  [ "$(df --output=avail /dev/shm | tr -dc 0-9)" -gt 4000000 ]; then memory=/dev/shm; fi 2>/dev/null
TMPDIR=$(mktemp -d "$memory/dta.XXX") || exit
trap 'rm -rf "$TMPDIR"' EXIT
# Some tests start programs as other users.
chmod 1777 "$TMPDIR"
# See crates/holder/src/keys/cheap_test_kdf.rs, and `create_from_template` in login/sql/src/harness.rs.
export TMPDIR DTA_TEST_CHEAP_KEYS=1 DTA_TEST_TEMPLATES=$TMPDIR/templates DTA_TEST_RUN_PID=$$
mkdir "$DTA_TEST_TEMPLATES"
# Most tests wait for a process or a disk part of the time, so each core gets two.
export NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$((2 * $(nproc)))}
[ -z "${DTA_TEST_LONG:-}" ] || export NEXTEST_PROFILE=long

build=${DTA_BUILD:-checked}
checked=(--release --config ".cargo/$build.toml" --workspace --features system-tests --locked)
targets=(--lib --tests)
export DTA_TEST_AUTHORITY=$PWD/target/$build/release/dta-authority
selection=${1:-}
case $selection:$# in
  filter:1 | basic:[!1] | slow:[!1] | rest:[!1] | login:[!1] | login-core:[!1])
    printf 'error: wrong number of arguments after `%s`\n' "$selection" >&2
    sed -n 's/^#   test/  test/p' packaging/scripts/test.sh >&2
    exit 2 ;;
esac
case $selection in
  login) targets=(--test system --test all --lib) ;;
  login-core) targets=(--lib) ;;
  system) targets=(--test system); shift ;;
esac
log=target/test.log times=target/test-times.txt summary=target/schemathesis/summary.txt

# --- What this machine can run -------------------------------------------------------------------

# Each of `reasons` leaves out the tests in the filterset with the same index in `lacking`.
reasons=() lacking=() possible='all()' with_programs='none()'
needs() {
  local what=$1 probe=$2 one tests='none()'
  for one in "${@:3}"; do
    if [[ $one == *'('* ]]; then tests+=" | $one"; else tests+=" | test($one)"; fi
  done

  if [ "$probe" = everything ]; then
    with_programs+=" | $tests"
    [[ $selection == basic || $selection == slow ]] || return 0
  elif bash -c "$probe" >/dev/null 2>&1; then
    return
  elif [ -n "${DTA_TEST_GATE:-}" ]; then
    printf 'error: the gate leaves no test out, and some need %s\ntry: find out why this fails: %s\n' "$what" "$probe" >&2
    exit 1
  fi
  reasons+=("$what") lacking+=("$tests") possible+=" - ($tests)"
}
. tests/needs.sh

# A crate's test is quick unless it is in a module `slow`. A system test is quick only if it is in a module `smoke`.
slow='test(/(^|::)slow::/) | (binary(system) - test(::smoke::))'
if [ "$selection" = basic ]; then
  reasons=('more time: `make test-slow` runs most of these' "${reasons[@]}") lacking=("$slow" "${lacking[@]}") possible+=" - ($slow)"
fi

# A test that is missing from tests/needs.sh must fail on a machine that has these programs too.
hidden=(node npm chromium chromium-headless-shell haproxy ldapsearch)
[ "$selection" != basic ] || hidden+=(faketime jq strace)
mkdir "$TMPDIR/hidden"
for program in "${hidden[@]}"; do
  printf '#!/bin/sh\necho "this test needs %s, so list it in tests/needs.sh" >&2; exit 127\n' $program >"$TMPDIR/hidden/$program"
done
chmod +x "$TMPDIR"/hidden/*
cat >"$TMPDIR/hide.toml" <<END
[scripts.setup."@tool:needs:hide"]
command = ["sh", "-c", 'printf "%s\\n" "PATH=$TMPDIR/hidden:\$PATH" DTA_TEST_DATABASE=none >>"\$NEXTEST_ENV"']
[[profile.default.scripts]]
filter = "not ($with_programs)"
setup = "@tool:needs:hide"
END

# --- Building ------------------------------------------------------------------------------------

mkdir -p target
rm -f "$summary"
[ "$selection" != system ] || cargo build "${checked[@]}" --bins || exit
cargo test "${checked[@]}" "${targets[@]}" --no-run || exit
# See `precomputed_test_hash` in authority/src/startup.rs.
DTA_TEST_HASHES=$(for program in "target/$build"/release/dta{,-authority}; do
  [ ! -e $program ] || echo "$(stat --format %d:%i:%Y $program) $(openssl sha256 -r $program | cut -c -64)"
done)
export DTA_TEST_HASHES
# A fresh build keeps the disk busy for seconds, and an authority stops issuing if its log has to wait that long.
sync

# --- Running -------------------------------------------------------------------------------------

nextest() { cargo nextest "$1" "${checked[@]}" "${targets[@]}" --cargo-quiet "${@:2}"; }
run() { nextest run --show-progress none "$@"; }
count() { nextest list --message-format oneline "$@" | wc -l; }

# The filtersets of the first pass, and of the login's second pass on PostgreSQL.
first='all()' second='all()'
case $selection in
  '') ;;
  basic) second='' ;;
  slow) first=$slow second='' ;;
  rest) first="$slow | $with_programs" ;;
  login) first='package(/^login/) | test(/^logins::/)' ;;
  login-core) first='package(login)' second=$first ;;
  filter) first=$2 second="($2) & (${3:-all()})" ;;
  *) first='' second='' reasons=() ;;
esac

chosen() {
  local status=0 hide=() milagro='test(every_milagro_record_)'
  [ -n "$first" ] || { run "$@"; return; }
  case $selection in '' | basic) cargo test "${checked[@]}" --doc --quiet || status=1 ;; esac
  case $selection in '' | basic | slow | rest) hide=(--tool-config-file "needs:$TMPDIR/hide.toml") ;; esac
  run "${hide[@]}" -E "($first) & ($possible)" || status=1
  [ -z "${DTA_OUTSIDE_VECTORS:-}" ] || run --run-ignored only -E "($first) & $milagro" --no-tests pass || status=1
  [ -z "$second" ] || on_postgres || status=1
  return "$status"
}

on_postgres() {
  local filter="($second) & ($possible)"
  printf '\n== the login on PostgreSQL\n'
  # These choose their database, or are about another program. Only the long run repeats them.
  [ -n "${DTA_TEST_LONG:-}" ] || filter+=" - ($with_programs)"
  if [[ -z ${DTA_TEST_LONG:-} && $selection != login* ]]; then
    filter+=" & ($(nextest list --profile postgres --message-format oneline | packaging/scripts/second-pass.sh))" || return
  fi
  DTA_TEST_DATABASE=postgres run --profile "postgres${DTA_TEST_LONG:+-long}" -E "$filter" --no-tests pass
}

# Counts each test that was left out under its first reason, and sets `left_out`.
say_what_was_left_out() {
  local at uncounted="(${first:-none()})" counts=()
  for at in "${!reasons[@]}"; do
    counts[at]=$(count -E "($uncounted) & (${lacking[at]})")
    uncounted+=" - (${lacking[at]})"
  done
  reasons+=('`make test-long`, Milagro'\''s records, or a test that starts them as its child process')
  counts+=("$(count --run-ignored only -E "$uncounted")")

  left_out=0
  for at in "${!reasons[@]}"; do
    [ "${counts[at]}" != 0 ] || continue
    [ $left_out != 0 ] || printf '\n== the tests that were left out, and what they need\n'
    printf '%5d  %s\n' "${counts[at]}" "${reasons[at]}"
    left_out=$((left_out + counts[at]))
  done

  if [[ $selection == basic || $selection == slow ]]; then
    echo '`make test-all` installs the programs, runs those of these tests that this machine allows, and repeats the login on PostgreSQL.'
  fi
  [[ $(id -u) == 0 || $left_out == 0 ]] || echo 'Root has all the rights that they need, unless a container withholds them.'
}

say_what_was_left_out >"$TMPDIR/left-out"
chosen "$@" 2>&1 | tee "$log"
status=${PIPESTATUS[0]}

# --- Reporting -----------------------------------------------------------------------------------

if [ -e "$summary" ]; then printf '\n== the live service held to docs/openapi.json'; cat "$summary"; fi
awk -F '[][]' '/^== the login on PostgreSQL/ { where = ", on PostgreSQL" }
               $1 ~ /^ +(PASS|LEAK|FAIL) $/ { sub(/^ *(\([^)]*\))? */, "", $3); printf "%7.2f s  %s%s\n", $2, $3, where }' "$log" |
  sort -u | sort -rn >"$TMPDIR/times"
printf '\n== the ten slowest tests; %s has all\n' "$times"
head -n 10 "$TMPDIR/times"
# The gate runs `basic` and then `rest`, and keeps the times of both.
[ "$selection" = rest ] || rm -f "$times"
touch "$times" && sort -rn -o "$times" "$times" "$TMPDIR/times"
if [ "$status" -ne 0 ]; then
  printf '\n== what failed; %s has the output\n' "$log"
  # Both ends of each message: a browser's story has its reason near the start, and a process's log at the end.
  awk 'function show(  i) { for (i = 1; i <= n; i++) if (i <= 13 || i > n - 12) print line[i]; else if (i == 14) print "    ..."; n = 0 }
       /thread .*panicked at|^ *(stack backtrace:|note: run with `RUST_BACKTRACE)/ { show() }
       /thread .*panicked at/ || (n && NF) { line[++n] = $0 }
       END { show() }' "$log" | cut -c 1-200 | tail -n 60
  grep -E '^test .* FAILED$|^error(\[|:)' "$log" | sort -u | tail -n 20
  printf '\n== to repeat each failed test\n'
  awk -v settings="${DTA_TEST_LONG:+DTA_TEST_LONG=1 }DTA_TEST_SAMPLE=$DTA_TEST_SAMPLE" '
    /^== the login on PostgreSQL/ { settings = settings " DTA_TEST_DATABASE=postgres" }
    /^ +(FAIL[ +A-Z]*|TIMEOUT|SIG[A-Z]+) +\[/ { print settings, "packaging/scripts/test.sh --run-ignored all -- --exact", $NF }' "$log" |
    sort -u | tail -n 40
fi
cat "$TMPDIR/left-out"
awk -v left_out="$left_out" '
  /^ +Summary \[/ { for (i = 2; i <= NF; i++) if ($i ~ /^passed/) passed += $(i - 1); else if ($i ~ /^(failed|timed)/) failed += $(i - 1) }
  /^test result: / { passed += $4; failed += $6 }
  END { printf "\n%d passed, %d failed%s\n", passed, failed, left_out ? ", " left_out " skipped" : "" }' "$log"
exit "$status"
