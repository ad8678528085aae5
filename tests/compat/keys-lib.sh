# shellcheck shell=bash
# cheapen PASSPHRASE-FILE KEY...: decrypts each old key file once, and saves it with the tests' cheap key derivation.
# Otherwise each later use would cost a second again. It does nothing outside packaging/scripts/test.sh.
cheapen() { local key said
  [ -n "${DTA_TEST_CHEAP_KEYS:-}" ] || return 0
  for key in "${@:2}"; do
    said=$("$DTA" holder passphrase --holder-key "$key" --passphrase-file "$1" --new-passphrase-file "$1" 2>&1) || { echo "FAIL $key opens: $said"; exit 1; }
  done; }
