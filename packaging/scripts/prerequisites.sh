#!/usr/bin/env bash
# Checks that this machine has what a task needs. As root on Debian it installs what is missing. Otherwise it says what
# to install, and stops.
#   prerequisites.sh                     building, and the demo
#   prerequisites.sh basic-tests         `make test`
#   prerequisites.sh slow-tests          `make test-slow`
#   prerequisites.sh tests               `make test-all`
#   prerequisites.sh long-tests          `make test-long`; `repetitions`, `bare` and `arm64` are for some of its parts
#   prerequisites.sh bench               `make bench`
#   prerequisites.sh book|package|dist   the targets with these names
#   prerequisites.sh program NAME        one program, whose Debian package has the same name
set -euo pipefail
cd "$(dirname "$0")/../.."
task=${1:-build}
program=${2:-}
# Debian leaves these folders out of an ordinary user's path.
PATH+=:/usr/sbin:/sbin

refuse() { printf 'error: %s\ntry: %s\n' "$1" "$2" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }
any_file() { local file; for file; do [ ! -e "$file" ] || return 0; done; return 1; }
compiles() { echo "#include <$1>" | cc -E "${@:2}" -; }
is_installed() { [[ $(dpkg-query -W -f '${Status}' "$1" 2>/dev/null) == *'ok installed'* ]]; }

# need PACKAGE [PROBE...]: Debian's PACKAGE is missing if the probe fails. By default that looks for a program of its name.
need() {
  [ $# -gt 1 ] || set -- "$1" has "$1"
  "${@:2}" >/dev/null 2>&1 </dev/null || [[ " ${missing[*]} " == *" $1 "* ]] || missing+=("$1")
}

# --- What each task needs ------------------------------------------------------------------------

for_build() {
  need gcc has cc
  need libc6-dev compiles stdlib.h
  need make
  need openssl
  need curl
  need ca-certificates any_file /etc/ssl/{certs/ca-certificates.crt,cert.pem,ca-bundle.pem} /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
  need softhsm2 has softhsm2-util
  # `dta` looks in the same places: see hsm/src/harness.rs.
  need softhsm2 any_file /usr/{lib/softhsm,lib/*-linux-gnu/softhsm,lib64/pkcs11}/libsofthsm2.so
}

for_book() {
  for_build
  need python3
  # Tools come into virtual environments.
  need python3-venv python3 -c 'import ensurepip'
}

for_package() {
  for_book
  need jq
  need rpm has rpmbuild
}

for_dist() {
  for_package
}

for_program() {
  need "${program:?name one}"
}

for_basic-tests() {
  for_book
  need libp11-kit-dev compiles p11-kit-1/p11-kit/pkcs11.h
  need openssh-client has ssh-keygen
  need rsync
}

for_slow-tests() {
  for_basic-tests
  need python3-cryptography /usr/bin/python3 -c 'import cryptography'
  need faketime
  need opensc has pkcs11-tool
  need jq
  need strace
}

has_postgres() { has initdb || any_file /usr/lib/postgresql/*/bin/initdb; }

for_tests() {
  for_slow-tests
  need chromium-headless-shell
  need postgresql has_postgres
  need ldap-utils has ldapsearch
  need iproute2 has ip
  need systemd has systemd-analyze
  need git
  need haproxy
  need valgrind
}

for_bench() {
  for_book
  need postgresql has_postgres
  need chromium-headless-shell
  need strace
  need time any_file /usr/bin/time
}

for_repetitions() {
  for_tests
  need chromium
}

for_bare() {
  need debootstrap
}

for_arm64() {
  for_bare
  for_package
  need gcc-aarch64-linux-gnu has aarch64-linux-gnu-gcc
  need libc6-dev-arm64-cross any_file /usr/aarch64-linux-gnu/include/stdlib.h
  need iproute2 has ip
  need buildah
  # If this package were installed, it would register its emulators for the whole machine.
  unpacked qemu-user-static usr/bin/qemu-aarch64-static
}

for_long-tests() {
  local package
  for_repetitions
  for_bare
  for_package
  for package in podman runc mosquitto slapd sshfs restic rclone; do need "$package"; done
  need openssh-server has sshd
  need apache2-bin has apache2
  need qemu-user has qemu-x86_64
  need systemd-container has systemd-nspawn
  need mosquitto-clients has mosquitto_pub
  need sasl2-bin has saslauthd

  # For the PIN page and the holder's page in Firefox and in WebKitGTK. A Python script opens WebKitGTK's window.
  need firefox-esr
  need webkit2gtk-driver has WebKitWebDriver
  need xvfb has Xvfb
  need python3-gi /usr/bin/python3 -c 'import gi'
  need gir1.2-webkit2-4.1 /usr/bin/python3 -c 'import gi; gi.require_version("WebKit2", "4.1")'

  # For the compose files and the manifest. Compose calls Docker's client, which talks to Podman.
  for package in docker-compose catatonit iptables; do need "$package"; done
  need docker.io has docker
  need netavark any_file /usr/lib*/podman/netavark
  need aardvark-dns any_file /usr/lib*/podman/aardvark-dns

  # Apache's module, other vendors' PKCS#11 modules, and what Kryoptic is built with.
  need libtss2-tcti-swtpm0 any_file /usr/lib/*/libtss2-tcti-swtpm.so.0
  need libtss2-tcti-tabrmd0 any_file /usr/lib/*/libtss2-tcti-tabrmd.so.0
  need pkg-config
  for package in libapache2-mod-auth-openidc opencryptoki p11-kit p11-kit-modules procps libtpm2-pkcs11-1 \
    libtpm2-pkcs11-tools tpm2-tools tpm2-abrmd swtpm dbus libssl-dev libclang-dev; do
    need "$package" is_installed "$package"
  done
}

# unpacked PACKAGE FILE: puts a program into target/PACKAGE, which needs no root and makes no account. If the program cannot
# be loaded, its package names the libraries.
unpacked() {
  local folder=target/$1 library
  if [ ! -x "$folder/$2" ]; then
    has apt-get || refuse "these tests take $1 from Debian's package, and there is no apt-get here" "make test"
    echo "unpacking: $1 into $folder"
    rm -rf "$folder"
    mkdir -p "$folder"
    (cd "$folder"; apt-get download -qq "$1" 2>/dev/null || { apt-get update -qq && apt-get download -qq "$1"; }) ||
      refuse "Debian's package $1 cannot be downloaded" "sudo apt-get update"
    dpkg-deb --extract "$folder"/*.deb "$folder"
  fi

  [[ $(ldd "$folder/$2") == *'not found'* ]] || return 0
  for library in $(dpkg-deb --field "$folder"/*.deb Depends | tr , '\n' | awk '$1 ~ /^lib/ { print $1 }'); do
    need "$library" is_installed "$library"
  done
}

servers() {
  unpacked prometheus usr/bin/promtool
  unpacked nginx usr/sbin/nginx
  unpacked slapd usr/sbin/slapd
  unpacked pgbouncer usr/sbin/pgbouncer
}

# --- Installing ----------------------------------------------------------------------------------

# provide LIST: installs what that function finds missing.
provide() {
  local missing=() package absent=() advice
  "$1"
  [ ${#missing[@]} != 0 ] || return 0
  has apt-get || refuse "these are missing, by the names of Debian's packages: ${missing[*]}" \
    "install them with this system's package manager. Its names may differ, such as softhsm for softhsm2"

  # Advice to install what is there already would never end.
  for package in "${missing[@]}"; do is_installed "$package" || absent+=("$package"); done
  [ ${#absent[@]} != 0 ] || refuse "these Debian packages are installed, but do not work: ${missing[*]}" \
    "check that no other program of the same name comes first in PATH, or reinstall them"

  if [ "$(id -u)" != 0 ]; then
    # Plain apt-get would enable a package's service, and only the demo's few packages are known to have none.
    advice="sudo packaging/scripts/debian-packages.sh"
    [ "$task" != build ] || advice="sudo apt-get update && sudo apt-get install -y --no-install-recommends"
    refuse "these Debian packages are missing: ${absent[*]}" "$advice ${absent[*]}"
  fi
  packaging/scripts/debian-packages.sh "${absent[@]}"
}

has "for_$task" || { echo "usage: $0 [basic-tests|slow-tests|tests|long-tests|repetitions|bare|arm64|bench|book|package|dist|program NAME]" >&2; exit 2; }
has cargo || refuse "cargo was not found; this project builds with Rust 1.100 or newer" \
  "install Rust from https://rustup.rs and open a new shell"
provide "for_$task"
case $task in tests | long-tests) provide servers ;; esac
