#!/usr/bin/env bash
# Checks that docs/SUMMARY.md lists every page, and that every link and anchor leads somewhere. Links to other sites
# are not followed. It needs the book in target/book: `make links` builds that first.
set -euo pipefail
cd "$(dirname "$0")/../.."
status=0

while read -r page; do
  grep -qF "]($page)" docs/SUMMARY.md || { echo "error: docs/SUMMARY.md does not list $page" >&2; status=1; }
done < <(find docs -name '*.md' ! -name SUMMARY.md -printf '%P\n' | sort)

check() { lychee --offline --include-fragments --no-progress "$@" || status=1; }
echo "the pages in the repository:"
check README.md CHANGELOG.md {clients,crates,login,packaging,systemd,tests,tests/benches}/README.md 'clients/*/README.md' 'docs/**/*.md'
# mdBook makes anchors by rules of its own. Its page for a missing address assumes a web server.
echo "the book:"
check --exclude-path '/404\.html$' --exclude-path /examples/ 'target/book/**/*.html'
exit "$status"
