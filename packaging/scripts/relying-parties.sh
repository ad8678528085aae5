#!/usr/bin/env bash
# Other people's servers that the gate leaves out: Authlib, oauth2-proxy, mod_auth_openidc, slapd and Mosquitto.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH=$PWD/target/oauth2-proxy/bin:$PATH no_proxy="localhost,127.0.0.1,${no_proxy:-}"

python3 -m venv target/authlib
target/authlib/bin/pip install --quiet --disable-pip-version-check --no-deps -r tests/authlib.txt
command -v oauth2-proxy >/dev/null || micromamba create --yes --quiet --prefix "$PWD/target/oauth2-proxy" -c conda-forge oauth2-proxy ||
  { printf 'error: oauth2-proxy is missing\ntry: put it, or micromamba, on the PATH\n' >&2; exit 1; }
cargo test --release --config .cargo/checked.toml --workspace --locked --test system -- logins:: tunnel:: --ignored "$@"
