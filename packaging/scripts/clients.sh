#!/usr/bin/env bash
# The Python and JavaScript packages, the PIN page, and the scripts of the holder's page.
#   install   what their tests and checks need, in the pinned versions
#   python    only the Python part of that
#   lint      linters and type checkers, whether the generated files are up to date, and whether a customer's TypeScript reads them
#   build     mpin.wasm and the type declarations
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD home=$PWD/target/clients
PATH=$PWD/target/tools:$PATH
export npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false

python_tools() { packaging/scripts/python-tools.sh tests/clients.txt target/clients; }
page_tools() (
  packaging/scripts/ci-tools.sh node
  cd "$root/login/page"
  cmp -s package-lock.json node_modules/.installed || { npm ci --ignore-scripts && cp package-lock.json node_modules/.installed; }
)
declarations() { cd "$root/clients/javascript"; npm ci --ignore-scripts; npx tsc --outDir "$root/target/types"; }
# The entry points, and the modules that their declarations import.
declared=({index,browser,testing,errors,identity,login,postgres,store-check}.d.ts)

case ${1:-} in
  install) python_tools; page_tools ;;
  python) python_tools ;;
  lint)
    packaging/scripts/wasm.sh record
    python_tools
    page_tools
    (cd login/page; npx prettier --config package.json --log-level warn --check web/*.js tests/*.js "$root"/tests/benches/peers/*.js; npx tsc; npx eslint --max-warnings 0 .)
    (
      tools=$root/login/page
      PATH=$tools/node_modules/.bin:$PATH
      cd ceremony/holder-page/web
      prettier --config "$tools/package.json" --log-level warn --check ./*.js
      tsc --project tsconfig.json
      eslint --config "$tools/eslint.config.js" --max-warnings 0 .
    )
    "$home/bin/ruff" check --no-cache --target-version py315 tests/compat tests/outside tests/system/logins
    # These need Debian's modules, and so its Python.
    "$home/bin/ruff" check --no-cache --target-version py311 tests/system/any_hsm tests/system/hardware_keys/age-plugin-stick login/page/tests/webkit.py
    cd clients/python
    sources=(src tests "$root/tests/system/packages" "$root/docs/examples/login")
    "$home/bin/ruff" format --no-cache --config pyproject.toml --check "${sources[@]}"
    "$home/bin/ruff" check --no-cache --config pyproject.toml "${sources[@]}"
    "$home/bin/mypy" --cache-dir "$home/mypy" "${sources[@]}"
    # These scripts also run on the Python of Debian 12, where `make test` and `make package` install no other.
    scripts=("$root"/packaging/scripts/*.py)
    "$home/bin/ruff" format --no-cache --config pyproject.toml --target-version py311 --check "${scripts[@]}"
    "$home/bin/ruff" check --no-cache --config pyproject.toml --target-version py311 "${scripts[@]}"
    "$home/bin/mypy" --cache-dir "$home/mypy" --python-version 3.11 "${scripts[@]}"
    # The benchmark is checked apart, because its modules may have the names of others.
    bench=$root/tests/benches/interfaces
    "$home/bin/ruff" format --no-cache --config pyproject.toml --check "$bench"
    "$home/bin/ruff" check --no-cache --config pyproject.toml --config "src = ['$bench']" "$bench"
    MYPYPATH=src "$home/bin/mypy" --cache-dir "$home/mypy" "$bench"
    declarations
    npx eslint --max-warnings 0 .
    npx tsc --project "$root/tests/benches/peers"
    npx tsc --project "$bench"
    npx tsc --project "$root/docs/examples/login"
    (cd "$root"; clients/javascript/node_modules/.bin/eslint --config clients/javascript/eslint.config.js --max-warnings 0 tests/compat/stores.cjs tests/benches/{interfaces,peers} tests/system/packages docs/examples/login)
    for file in "${declared[@]}"; do
      diff "types/$file" "$root/target/types/$file" || { echo "try: make clients" >&2; exit 1; }
    done
    tests/types/check.sh ;;
  build)
    packaging/scripts/wasm.sh build
    packaging/scripts/ci-tools.sh node
    declarations
    install -D -m 644 -t types "${declared[@]/#/"$root"/target/types/}" ;;
  *) echo "usage: $0 install|python|lint|build" >&2; exit 2 ;;
esac
