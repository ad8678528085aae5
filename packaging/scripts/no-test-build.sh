#!/usr/bin/env bash
# Fails if this dta, or the dta-authority beside it, is the build for the demo and the tests.
#   no-test-build.sh PROGRAM
set -euo pipefail
# Only a build with debug assertions knows these variables. See tests/system/repository/cheap_keys.rs.
grep -qsE 'DTA_TEST_(CHEAP_KEYS|HASHES)' "$1" "$1-authority" || exit 0

echo "error: $1 is the build for the demo and the tests, which can weaken keys, so it makes no package" >&2
echo "try: make release, and name target/release/dta" >&2
exit 1
