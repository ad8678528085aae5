#!/usr/bin/env bash
# Opens a fixture of make-off-site.sh with a later program: first the off-site backup on another machine, and then the D-TA itself.
#   open-off-site.sh PATH-OF-DTA FIXTURE.tar.gz        Prints one line a check; exits 1 if one failed.
# Needs jq, and at /var/tmp a disk that does not hold TMPDIR.
set -uo pipefail
DTA=$(realpath "$1") FIXTURE=$(realpath "$2") HERE=$(dirname "$(realpath "$0")") BAD=0; . "$HERE/folders-lib.sh"; . "$HERE/keys-lib.sh"
DIR=$(mktemp -d) AWAY=$(mktemp -dp /var/tmp); trap 'finish; rm -rf "$AWAY"' EXIT; cd "$DIR" && tar -xzf "$FIXTURE" || exit 1; export HOME=$DIR
cheapen kept/passphrase kept/holders/ann.holder
check() { if "${@:2}" >said 2>&1; then echo "ok   $1"; else echo "FAIL $1: $(tail -n 4 said | tr '\n' ' ')"; BAD=1; fi; }
cp -a kept/away/. "$AWAY"; E=(--root "$PWD/east")
# Each machine gets its own copy of the holder's and the customers' files, because they remember the log that they have seen.
# The old share is from before all that the holder has seen, so she moves her checkpoint file aside, as the manual says.
unlock() { rm -rf people; cp -a kept people; [ "$1" != old-shares ] || rm -r people/holders/*.seen* people/seen
  dta unlock --yes --share "kept/$1"/*-ann-*.share --holder-key people/holders/ann.holder --passphrase-file kept/passphrase "${E[@]}"; }
same_keys() { local name; await dta request key --config people/shop.toml || return
  for name in shop mill; do dta request server-share --config people/$name.toml --raw | cmp - kept/$name.server-share || return; done; }
pending() { { dta status --json "${E[@]}" || true; } | jq -ne --argjson want "$1" 'input | [.set.epoch, (.owed | length)] | debug == $want'; }

# The command ends with 6 where the services must be started.
restore() { mkdir -p east/var/lib; cp -a kept/east/var/lib/dta-hsm east/var/lib/
  dta restore "$AWAY/east" "${E[@]}" --yes --non-interactive --unsigned-config --accept-older --pin-file kept/east/etc/dta/east/pin --tls-cert kept/tls.pem --tls-key kept/tls.key
  [ $? = 6 ] && serve east hsm authority proxy; }
check "the off-site backup from before the reshare is restored" restore
check "an old share unlocks it" unlock old-shares
check "it has both master keys" same_keys
kill $(jobs -p) 2>/dev/null; wait; rm -rf east .local

cp -a kept/east east; mkdir -p east/run/dta/east; OLD=$(dirname "$(<kept/root)")
grep -rlF "$OLD" east/etc | xargs sed -i "s|$OLD|$PWD|g; s|$(<kept/destination)|$AWAY|g"
check "the D-TA itself starts" serve east hsm authority proxy
check "a new share unlocks it" unlock new-shares
check "it has both master keys" same_keys
check "its old seal key is still there" pending [3,1]
copies() { dta backup "${E[@]}" && [ ! -e east/etc/dta/east/copy-backup ] && grep -F "$AWAY" east/etc/dta/east/backup.toml &&
  dta restore "$AWAY/east" --check "${E[@]}" && pending [3,1]; }
check "the old program becomes a setting, the copy goes into the old folder, and that key stays" copies
old_set=$(basename "$(ls kept/away/east/*.backup | tail -n 1)")
both_layouts() { [ ! -e east/var/backups/dta/east/log ] && dta audit archive --log "$AWAY/east" --out unpacked &&
  dta audit verify --log unpacked/log --vkey east/etc/dta/east/authority.vkey &&
  for folder in "$AWAY/east" east/var/backups/dta/east; do
    dta restore "$folder" --backup "$old_set" --check --without-hsm --accept-older | grep 'log verifies' || return; done; }
check "the folder and its copy now have the log in pieces, and still restore their earlier backups" both_layouts
reshare() { dta reshare "${E[@]}" --yes --last-plan kept/records/east-reshare-3.toml --remove ben --m 1 --share kept/new-shares/*-ann-*.share \
  --holder-key people/holders/ann.holder --passphrase-file kept/passphrase "$@"; }
refuses() { ! reshare >refusal 2>&1 && grep -e --forget-earlier-backups refusal && dta reshare "${E[@]}" --cancel && pending [3,1]; }
check "a reshare does not destroy it unasked" refuses
forgets() { reshare --forget-earlier-backups && pending [4,0] && ls people/holders/east-4-*.history; }
check "one that forgets the earlier backups does, and saves the first key history" forgets
check "the log verifies" dta audit verify "${E[@]}"
R=kept/records
check "the records of the first ceremony verify" dta ceremony verify --transcript $R/east-reshare-2/transcript-2.json --plan $R/east-reshare-2.toml \
  --vkey $R/east-ceremony/authority.vkey --manifest $R/east-ceremony/manifest.json --manifest $R/east-reshare-2/manifest-2.json
exit $BAD
