#!/usr/bin/env bash
# Fails if this dta, or the dta-authority beside it, has anything that makes the tests quick. Every packaged program passes here.
#   no-test-build.sh PROGRAM
set -euo pipefail
program=$(realpath -e "$1")
refuse() { printf 'error: %s %s, so it makes no package\ntry: make release, and name target/release/dta\n' "$program" "$1" >&2; exit 1; }

# Only a build with debug assertions knows these variables. See tests/system/repository/cheap_keys.rs.
! grep -qsE 'DTA_TEST_(CHEAP_KEYS|HASHES)' "$program" "$program-authority" ||
  refuse "is the build for the demo and the tests, which can weaken keys"

# Byte 16 of a little-endian ELF file is 3 if the program is position-independent.
[ "$(od -An -tu1 -j16 -N1 "$program")" -eq 3 ] || refuse "is not loaded at a random address"

scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
(umask 077; echo 'a horse that counts to seven' >passphrase)
DTA_TEST_CHEAP_KEYS=1 "$program" holder new trial --passphrase-file passphrase >log 2>&1 || { cat log >&2; refuse "generates no holder's key"; }
factor=$(grep -v '^-----' trial.holder | base64 -d | sed -n 's/^-> scrypt .* //p')
[ "$factor" = 18 ] || refuse "protects a holder's key with a work factor of $factor instead of 18"
