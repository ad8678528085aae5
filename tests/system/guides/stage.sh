# The stage for ceremony.sh. It stands in for what the ceremony pages in $DOCS take as given: an installed machine,
# systemd, and the holders at the keyboard. A machine is a directory, and everybody works in the current one.

declare -A pid followed
trap 'kill "${pid[@]}" 2>/dev/null || true' EXIT
(umask 077; echo 'eleven otters row upstream' >passphrase)

# Every line in the ```sh blocks of the ceremony pages, as PAGE#HEADING NUMBER, a tab, and the line.
blocks() {
  (cd "$DOCS" && awk '
    /^```$/ { inside = 0 }
    inside { print FILENAME "#" heading " " number "\t" $0; next }
    /^#+ / { heading = $0; sub(/^#+ /, "", heading); number = 0 }
    FILENAME ~ /troubleshooting/ && heading != "First steps" { next } # operations.rs runs the rest.
    FILENAME ~ /substituted-keys/ { next } # reshares/substituted_keys.rs runs those.
    /^ *```sh$/ { inside = 1; number++ }' \
    {guide,reference}/ceremonies/*.md guide/dta/install.md \
    guide/operations/restore.md reference/operations/troubleshooting.md reference/by-hand/dta.md)
}

# follow PAGE#HEADING NUMBER...: runs these blocks of a section. Absolute paths lead into the machine, and each word in
# capitals is the variable of that name.
follow() {
  local number commands
  for number in "${@:2}"; do
    commands=$(blocks | awk -F '\t' -v name="$1 $number" '$1 == name { print $2 }' |
      sed -E 's|([ >=])/|\1"$MACHINE"/|g; s/\b(MANIFEST|SERIAL|SET|SHARE)\b/"$\1"/g')
    [ -n "$commands" ] || { echo "there is no block $1 $number" >&2; return 1; }
    echo "== $1 $number" >&2
    followed["$1 $number"]=yes
    eval "$commands"
  done
}

every_block_was_followed() {
  local name
  while read -r name; do
    [ -n "${followed[$name]:-}" ] || { echo "not run: $name" >&2; return 1; }
  done < <(blocks | cut -f 1 | uniq)
}

# Switches off the machine in use, and takes another that has only the package.
empty_machine() {
  systemctl stop $(printf '%s\n' "${!pid[@]}" | sort)
  MACHINE=$PWD/$1
  export DTA_SOCKET=$MACHINE/run/dta/east/operator.sock
  mkdir -p "$MACHINE/mnt"
}

# Takes another machine, and sets it up with a new token.
new_machine() {
  empty_machine "$1"
  follow 'guide/ceremonies/overview.md#Try it without an HSM' 1
  # Other tests run at the same time, and would want the same port.
  sed -i /^monitor_listen/d "$MACHINE/etc/dta/east/authority.toml"
}

# systemctl VERB UNIT..., for dta@east.target and the services of HSMs and authority. It starts no proxy. Like systemd,
# it stops an authority before the HSM that signs its last entries.
systemctl() {
  local unit
  for unit in "${@:2}"; do
    case "$1 $unit" in
      *--now) ;;
      "stop "*.target | "disable "*.target) systemctl stop dta-authority@east dta-hsm@east ;;
      *.target) systemctl "$1" dta-hsm@east dta-authority@east ;;
      "stop "*) [ -z "${pid[$unit]:-}" ] || { kill "${pid[$unit]}"; wait "${pid[$unit]}"; unset "pid[$unit]"; } ;;
      *dta-hsm@*) serve "$unit" hsm ;;
      *dta-authority@*) serve "$unit" authority ;;
      *) echo "there is no unit $unit" >&2; return 1 ;;
    esac
  done
}

serve() { # UNIT ROLE
  local etc=$MACHINE/etc/dta/${1#*@}
  SOFTHSM2_CONF=$etc/softhsm2.conf env dta "$2" --config "$etc/$2.toml" >>"$1.log" 2>&1 &
  pid[$1]=$!
  until env dta ping "$2" --config "$etc/$2.toml" >/dev/null 2>&1; do
    kill -0 $! || { cat "$1.log" >&2; return 1; }
    sleep 0.1
  done
}

# Who is in the room when a command calls holders to the keyboard: the flags that stand for what they type.
room=()

dta() {
  local typed=() argument
  case "$1 ${2:-} ${3:-}" in
    "setup "* | "backup east ") typed=(--root "$MACHINE") ;;
    "restore "*) typed=(--root "$MACHINE" --yes --take-over-hsm --authority-id "$(authority_id "$2")" "${room[@]}") ;;
    # The tests' keys are cheap. Hans gets one at full strength, which a founding, a drill and a recovery open.
    "holder new hans") typed=(--passphrase-file passphrase); env -u DTA_TEST_CHEAP_KEYS dta "$@" "${typed[@]}"; return ;;
    "holder new "*) typed=(--passphrase-file passphrase) ;;
    "ceremony run "* | "ceremony recover "* | "ceremony drill --domain" | "hsm add add.toml" | "ceremony reshare own.toml" | \
      "ceremony admin reset-pin" | "ceremony admin renew") typed=("${room[@]}") ;;
    "reshare "*) typed=(--yes "${room[@]}") ;;
  esac
  case "$* ${typed[*]}" in
    "ceremony drill "*--share* | "answer "*"--purpose drill"*) typed+=(--own-copy) ;;
    "reshare "*--share* | "answer "*"--purpose reshare"*--share*) typed+=($(fingerprints)) ;;
    "unlock "*) typed+=(--yes) ;;
    "hsm add add.toml"* | "hsm remove remove.toml"*) rm -f ./*.approval; approve "$3"; typed+=(--approval .) ;;
  esac
  for argument in "$@" "${typed[@]}"; do
    if [ "$argument" = --holder-key ]; then typed+=(--passphrase-file passphrase); fi
    if [ "$argument" = --instance ]; then typed+=(--root "$MACHINE"); fi
  done
  # Without systemd, a restore stops where the services must be started.
  if [ "$1" = restore ] && ! command dta "$@" "${typed[@]}"; then
    [ -e "$MACHINE/var/lib/dta/east/state.db" ] || return 1
    systemctl start dta@east.target
  fi
  command dta "$@" "${typed[@]}"
}

# What the operator would take from their own records, for this backup or backup folder.
authority_id() {
  command dta backup inspect --json "$(find "$1" -name '*.backup' | head -n 1)" | jq -r .authority_id
}

# The flags for what everybody reads out.
fingerprints() {
  local file name member
  for file in *.holder.pub; do
    name=${file%%.*} member=words
    case $name in xena | yves) member=approver_words ;; esac
    echo "--fingerprint=$name=$(command dta holder inspect "$file" --json | jq -r ".$member" | tr ' ' -)"
  done
}

# These people enter an empty room with their keys.
enter() {
  local name
  room=()
  for name; do room+=(--holder-key "$name.holder"); done
}

# bring DIRECTORY SET NAME...: those in the room also have these shares.
bring() {
  local name
  for name in "${@:3}"; do room+=(--share "$(share "$1" "$2" "$name")"); done
}

share() { echo "$1/east-$2-$3"-*-1.share; } # DIRECTORY SET NAME

new_keys() {
  local name
  for name; do dta holder new "$name"; done
}

# Alice follows her card, and Carol does the same. Their shares are in this directory.
unlock() {
  SHARE=$(share "$1" unlock alice)
  follow 'reference/ceremonies/holders.md#Unlock' 1
  dta unlock --share "$(share "$1" unlock carol)" --holder-key carol.holder
  follow 'guide/ceremonies/unlocking.md#See who is needed' 1
}

approve() { # PLAN
  dta ceremony approve "$1" --holder-key xena.holder
  dta ceremony approve "$1" --holder-key yves.holder
}

# second_round DIRECTORY NAME...: only remote holders with a hardware key answer a reshare twice.
second_round() { :; }

# Founds a D-TA by plan.toml.
found() {
  rm -rf ceremony east.backup
  dta ceremony check plan.toml
  approve plan.toml
  dta ceremony run plan.toml --approval . --out ceremony --state-dir "$MACHINE/var/lib/dta/east" \
    --hsm-config "$MACHINE/etc/dta/east/hsm.toml"
  MANIFEST=ceremony/manifest.json
}
