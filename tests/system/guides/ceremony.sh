# The holders' keyboards: whose key and share are there when the guide's command asks, and the passphrase. Nothing else
# is done here, so that the commands of the ceremony pages, run after this in one shell, work in an empty directory as
# they are written.

# shellcheck disable=SC2046  # one word each
trap 'kill $(jobs -p) 2>/dev/null || true; rm -f "$PASSPHRASE"' EXIT
PASSPHRASE=$(mktemp)
echo 'eleven otters row upstream' >"$PASSPHRASE"

dta() {
  local typed=() argument
  case "$1 ${2:-}" in
    # In the background, where `$!` must be the process itself and not the shell that waits for it.
    "hsm --config" | "authority --config") exec dta "$@" ;;
    "holder new") typed=(--passphrase-file "$PASSPHRASE") ;;
    "ceremony run")
      case "$3" in
        plan.toml) typed=($(keys alice bob carol)) ;;
        north.toml) typed=($(keys alice bob carol fred gina hans)) ;;
        west.toml) typed=($(keys alice ann bea cleo)) ;;
      esac ;;
    "ceremony recover") typed=(--share fred.share --share hans.share $(keys alice bob carol fred hans)) ;;
    "ceremony admin")
      case "$3" in reset-pin | renew) typed=($(admin_shares) $(keys ann bea)) ;; esac ;;
  esac
  for argument in "$@" "${typed[@]}"; do
    if [ "$argument" = --holder-key ]; then typed+=(--passphrase-file "$PASSPHRASE"); fi
  done
  command dta "$@" "${typed[@]}"
}

keys() { printf -- '--holder-key %s.holder ' "$@"; }

# Those of ann and bea, of the admin set in force.
admin_shares() {
  local set
  set=$(command dta ceremony admin status --state-dir west --hsm-config hsm.toml --json |
    sed 's/.*"set_id":"\([0-9a-f]*\)".*/\1/')
  printf -- '--share %s ' */*"$set"-*-[12]-1.share
}
