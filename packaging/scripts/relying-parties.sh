#!/usr/bin/env bash
# Other people's servers that the gate leaves out: Authlib, oauth2-proxy, mod_auth_openidc, slapd, Mosquitto,
# Spring Security, go-oidc, the MCP SDK and kube-apiserver. This script also tests the PIN page and the holder's page in
# Firefox and WebKitGTK, and the holder's page of the last release. It bundles the JavaScript package with Vite
# and esbuild, and runs the Go client of docs/examples.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH=$PWD/target/oauth2-proxy/bin:$PATH no_proxy="localhost,127.0.0.1,${no_proxy:-}"

# The Go, Maven and Java of Debian 12 are too old.
hash go mvn || { printf 'error: Go or Maven is missing\ntry: put Go 1.27, and Maven 3.10 with Java 25, on the PATH\n' >&2; exit 1; }

packaging/scripts/python-tools.sh tests/authlib.txt target/authlib
command -v oauth2-proxy >/dev/null || micromamba create --yes --quiet --prefix "$PWD/target/oauth2-proxy" -c conda-forge oauth2-proxy ||
  { printf 'error: oauth2-proxy is missing\ntry: put it, or micromamba, on the PATH\n' >&2; exit 1; }

# from_conda FOLDER PACKAGE...: installs into target/FOLDER, unless these versions are there already.
from_conda() {
  local home=$PWD/target/$1; shift
  [ "$(cat "$home/pinned" 2>/dev/null)" = "$*" ] && return
  rm -rf "$home"
  micromamba create --yes --quiet --prefix "$home" -c conda-forge "$@" ||
    { printf 'error: %s cannot be installed from conda-forge\ntry: put micromamba on the PATH, and check the network\n' "$*" >&2; exit 1; }
  echo "$*" >"$home/pinned"
}
from_conda kubernetes kubernetes-server=1.34.3 etcd=3.4.16
# Debian 12 has Firefox, but not its WebDriver server.
from_conda geckodriver geckodriver=0.37.1
CGO_ENABLED=0 GOPATH=$PWD/target/go GOCACHE=$PWD/target/go/cache \
  go build -C tests/outside -buildvcs=false -modcacherw -o "$PWD/target/go/terminal"
CGO_ENABLED=0 GOPATH=$PWD/target/go GOCACHE=$PWD/target/go/cache \
  go build -C docs/examples/go -buildvcs=false -modcacherw -o "$PWD/target/go/client-share"
for pom in tests/outside/spring-boot-{3,4}/pom.xml; do
  mvn --batch-mode --quiet --file "$pom" -Dmaven.repo.local="$PWD/target/maven" package
done
packaging/scripts/python-tools.sh tests/outside/requirements.txt target/mcp
packaging/scripts/last-release.sh
packaging/scripts/wasm.sh holder

cargo test --release --config .cargo/checked.toml --workspace --features system-tests --locked --test system -- logins:: tunnel:: holder_page:: sdk:: under_vite --ignored "$@"
