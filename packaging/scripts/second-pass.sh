#!/usr/bin/env bash
# Chooses which of the login's tests are repeated on PostgreSQL. It reads a line `BINARY TEST` for each, and prints a
# filterset of cargo-nextest. They all run if the code that stores the login's data differs from the last release's.
# Otherwise DTA_TEST_SAMPLE chooses a fifth, and some modules run whole.
set -euo pipefail
cd "$(dirname "$0")/../.."
storage=(
  login/sql login/core/src/{store,records.rs,ids.rs,secrets.rs,app_registry,app_registry.rs}
  login/server/src/verifier/{database,cluster_sync}.rs
)
# Fails if one of these paths has been renamed, because git would then report no change to it.
ls -d "${storage[@]}" >/dev/null
# These files have code that runs only on PostgreSQL.
mapfile -t -O ${#storage[@]} storage < <(grep -rlF 'is_shared()' login/{core,server}/src)
tests=(login/core/src/tests tests/system/logins)
# That file is written anew at each release, and names its commit.
release=$(sed -En '1s/.*\(([0-9a-f]+)\).*/\1/p' tests/compat/surface.txt)

# The harness only starts servers for the tests.
if ! git diff --quiet "$release" -- "${storage[@]}" ':!login/sql/src/harness.rs' 2>/dev/null; then
  echo "All run, because the login's storage differs from that of $release, or git lacks that commit." >&2
  cat >/dev/null
  echo 'all()'
  exit
fi
echo "A sample runs, by DTA_TEST_SAMPLE=$DTA_TEST_SAMPLE. \`make test-login\` runs all." >&2

# A module that asks which database it has may have assertions that no test reaches on SQLite. A new or changed module
# may never have run on PostgreSQL.
modules=$({
  grep -rlE '\.postgres\b|is_postgres_run' "${tests[@]}"
  git diff --name-only "$release" -- "${tests[@]}"
  git ls-files --others --exclude-standard "${tests[@]}"
} | sed -n 's,.*/,,; s/\.rs$//p' | sort -u | paste -sd '|')
names=$(while read -r _ name; do
  [ $(($(sha256sum <<<"$DTA_TEST_SAMPLE $name" | sed -E 's/(.{8}).*/0x\1/') % 5)) != 0 ] || echo "$name"
done | paste -sd '|')
echo "test(/::($modules)::/) | test(/^($names)\$/)"
