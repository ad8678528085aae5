#!/usr/bin/env bash
# Packs a D-TA in the middle of its life, with its off-site backup. Remote holders have taken it over in its first ceremony.
# The off-site folder has incremental backups and `replaced`. Then the holders have reshared, but the copy after the commit has
# failed, so the old seal key waits for its destruction and the off-site folder needs the old shares.
#   make-off-site.sh PATH-OF-DTA OUT.tar.gz        It needs 0.10.0, and a disk at /var/tmp.
set -euo pipefail
DTA=$(realpath "$1") OUT=$(realpath -m "$2"); . "$(dirname "$(realpath "$0")")/folders-lib.sh"
DIR=$(mktemp -dp /dev/shm) AWAY=$(mktemp -dp /var/tmp); trap 'finish; rm -rf "$AWAY"' EXIT; cd "$DIR"; export HOME=$DIR
mkdir -p kept/{holders,old-shares,new-shares}; (umask 077; echo 'correct horse battery staple' >kept/passphrase)
E=(--root "$PWD/east") P=(--passphrase-file kept/passphrase)
waits() { "$@" && return 1; [ $? = 6 ]; }
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -subj "/CN=fixture CA" -keyout ca.key -out kept/ca.pem 2>/dev/null
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=fixture" -keyout kept/tls.key 2>/dev/null |
  openssl x509 -req -CA kept/ca.pem -CAkey ca.key -days 36500 -extfile <(printf 'subjectAltName=DNS:localhost\nbasicConstraints=CA:FALSE\n') -out kept/tls.pem 2>/dev/null

FINGERPRINTS=()
for name in ann ben; do
  (cd kept/holders; dta holder new $name --passphrase-file ../passphrase)
  FINGERPRINTS+=("--fingerprint=$name=$(dta holder inspect kept/holders/$name.holder.pub --json | jq -er .words)")
done
# answer EPOCH NAME FOLDER FLAG...: a holder answers the request of that reshare, and saves the new share in the folder.
answer() { dta answer "east-reshare-$1-request.txt" --purpose reshare --plan "east-reshare-$1.toml" --holder-key "kept/holders/$2.holder" "${P[@]}" \
  --dir "kept/$3" --out "$2-$1.txt" --non-interactive "${@:4}"; }

init=(dta init east "${E[@]}" --remote-holders --public-authority localhost:24456 --softhsm --tls-cert kept/tls.pem --tls-key kept/tls.key
  --ca-file kept/ca.pem --m 1 --holder-pub kept/holders/ann.holder.pub --holder-pub kept/holders/ben.holder.pub --yes --non-interactive)
waits "${init[@]}"; serve east hsm authority proxy; waits "${init[@]}"
for name in ann ben; do answer 2 $name old-shares "${FINGERPRINTS[@]}"; done
"${init[@]}"

# Each customer's master key goes off-site as an incremental backup. The full backups between them replace files there.
add_customer() { dta request new-key --out "kept/$1.key"
  { echo "key_file = \"$1.key\""; dta customer add "$1" --key "kept/$1.pub" "${E[@]}" | sed '/^ca_file/d; s/^\[\[dta\]\]/&\nca_file = "ca.pem"/'; } >"kept/$1.toml"
  await dta request key --config "kept/$1.toml"; dta request server-share --config "kept/$1.toml" --raw >"kept/$1.server-share"; }
dta backup "${E[@]}" --copy-to "$AWAY"; add_customer shop
dta backup "${E[@]}"; add_customer mill

PROGRAM=east/etc/dta/east/copy-backup; cp -p $PROGRAM written
reshare=(dta reshare "${E[@]}" --yes --non-interactive)
waits "${reshare[@]}"
for name in ann ben; do answer 3 $name new-shares --share kept/old-shares/*-$name-*.share; done
sed -i "2i ! '$DTA' status --root '$PWD/east' --json | grep -qF '\"epoch\":3,' || exit 1" $PROGRAM
PATH=${DTA%/*}:$PATH "${reshare[@]}" && exit 1
cp -p written $PROGRAM
{ dta status --json "${E[@]}" || true; } | jq -ne 'input | .set.epoch == 3 and (.owed | length == 1)'
[ -d "$AWAY/east/replaced" ] || [ -d "$AWAY/replaced" ]

kill $(jobs -p); wait || true
mkdir kept/{east,records}; cp -a east/etc east/var kept/east/; cp -a "$AWAY" kept/away
cp -a east-ceremony east-reshare-[23] east-reshare-[23].toml kept/records/
echo "$PWD/east" >kept/root; echo "$AWAY" >kept/destination
tar -czf "$OUT" --owner=0 --group=0 --format=posix kept
