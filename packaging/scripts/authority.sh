#!/usr/bin/env bash
# Builds dta-authority alone, as a release does, and says what it consists of.
#   authority.sh        counts our lines of code in it, without comments, blank lines and tests, and its outside crates
#   authority.sh same   also shows, in a copy, that a commit to the login, the console and the command line leaves its hash alone
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$PWD/target/authority
build() { cargo build --quiet --release --locked --package authority --target-dir "$target"; sha256sum <"$target/release/dta-authority"; }

if [ "${1:-}" = same ]; then
  rm -rf "$target/copy"
  packaging/scripts/source.sh copy "$target/copy"
  cd "$target/copy"
fi
before=$(build)
# Cargo lists the files that it has compiled, with a backslash before each space in a path. xargs reads that form.
grep -oE '(\\ |[^ ])+' "$target/release/dta-authority.d" | grep '\.rs$' | xargs awk '
  FNR == 1 { in_tests = 0 }
  /^#\[cfg\(test\)\]/ { for_tests = 1; next }
  for_tests && /^mod .*\{/ { in_tests = 1 }
  !/^#/ { for_tests = 0 }
  !in_tests && !/^ *(\/\/|$)/ { lines++ }
  END { print lines, "lines of ours" }'
echo "$(cargo tree --locked --package authority --edges normal,no-proc-macro --prefix none | grep -v ' (/' | cut -d' ' -f1,2 | sort -u | wc -l) outside crates"
[ "${1:-}" = same ] || exit 0

for file in login/{core,server,console}/src/lib.rs {.,install,ceremony,hsm,proxy}/src/lib.rs; do echo 'pub const CHANGED: u8 = 1;' >>"$file"; done
# The copy now names another commit, with a later time.
printf '%040d %s\n' 1 "$(date +%s)" >packaging/COMMIT
# All is compiled again, and at the commit's time as in packaging/build.sh.
rm -rf "$target/release"
[ "$(SOURCE_DATE_EPOCH=$(packaging/scripts/source.sh time) DTA_COMMIT=$(packaging/scripts/source.sh commit) build)" = "$before" ]
echo "ok its hash is still ${before%% *}"
