# Follows guides/stage.sh, and gives every person in the ceremony pages a hardware key. The plugin in $PLUGINS is on
# the PATH of the people's commands, and not on that of the servers.

eval "keyboard_$(declare -f dta)"

dta() {
  case "$*" in
    "holder new"*)
      local kind=stick
      case $3 in carol | hans | bea) kind=tag ;; esac
      "$PLUGINS/age-plugin-stick" --generate "$3" $kind >"$3.identity"
      set -- "$@" --identity-file "$3.identity" --recipient "$(sed -n 's/^# recipient: //p' "$3.identity")" ;;
    "ceremony recover"* | "ceremony admin renew"*)
      if STICK_SEALS=no PATH=$PLUGINS:$PATH keyboard_dta "$@" >"not-sealed-$2.txt" 2>&1; then return 1; fi ;;
  esac
  PATH=$PLUGINS:$PATH keyboard_dta "$@"
}

# Holders with a tagged recipient have their shares already.
second_round() {
  local name
  if dta reshare; then return 1; fi
  for name in "${@:2}"; do
    grep -q age1stick "$name.identity" || continue
    dta answer east-reshare-2-request.txt --purpose reshare --plan reshare.toml --holder-key $name.holder --dir "$1" >$name-2.txt
  done
}
