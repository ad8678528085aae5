#!/usr/bin/env bash
# Checks Cargo.lock against the RustSec advisories.
#
# It works offline from the archive of the advisory database that ADVISORIES names. Without that variable, CI fetches
# the database. If that is not possible either, the script prints a warning and skips the check.
set -euo pipefail
cd "$(dirname "$0")/../.."
url=https://github.com/RustSec/advisory-db
if [ -n "${ADVISORIES:-}" ]; then
  database=$(mktemp -d)
  trap 'rm -rf "$database"' EXIT
  tar -xzf "$ADVISORIES" -C "$database"
  cargo audit --db "$database" --no-fetch --stale --deny warnings
elif [ -n "${CI:-}" ] && GIT_TERMINAL_PROMPT=0 timeout 30 git ls-remote "$url" HEAD >/dev/null 2>&1; then
  echo "advisories: fetching RustSec's database"
  cargo audit --deny warnings
else
  echo "advisories: NOT CHECKED, there is no archive of the database (name one in ADVISORIES, or run 'cargo audit')" |
    tee -a "${DTA_SKIPPED:-/dev/null}"
fi
