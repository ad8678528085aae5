#!/usr/bin/env bash
# Compiles a customer's programs against every entry point of the package.
# It uses the latest TypeScript, and the oldest that reads the types of Node.js 26 and of the driver.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)

# Outside the checkout, no compiler finds the package's own development tools.
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
cd "$work"
cp "$here"/{package.json,package-lock.json,*.mts} .
npm ci --ignore-scripts --prefer-offline --loglevel error >/dev/null
mkdir node_modules/dta-client
cp -r "$here"/../../{package.json,types} node_modules/dta-client

# compiles WHAT ARGUMENT...
compiles() {
  for age in oldest latest; do
    node "node_modules/typescript-$age/bin/tsc" --noEmit --strict --skipDefaultLibCheck --module nodenext --target es2022 "${@:2}" ||
      { echo "error: the $age TypeScript does not compile $1" >&2; exit 1; }
  done
}

compiles "a server with the driver" --lib es2022 --types node server.mts driver.mts
rm -r node_modules/{pg*,@types/pg}
compiles "a server without the driver" --lib es2022 --types node server.mts
rm -r node_modules/@types
compiles "a page" --lib es2022,dom page.mts
