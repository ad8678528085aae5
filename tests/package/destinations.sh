#!/usr/bin/env bash
# Copies a D-TA's backups as the manual says, to sshfs and to restic's append-only store, and restores it from each.
#   destinations.sh PATH-OF-DTA
# Needs root, FUSE, sshfs, sshd, restic and rclone. The backup host is an sshd on a loopback of the script's own.
set -euo pipefail
[ "${2:-}" = inside ] || exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$(realpath "$1")" inside
DTA=$1 source=$(realpath "$(dirname "$0")/../..")
DIR=$(mktemp -d /var/tmp/dta-destinations.XXXXXX)
. "$source/tests/compat/folders-lib.sh"
trap '[ $? = 0 ] || tail -n 20 "$DIR/log" >&3; umount -l /mnt/backups || :; finish' EXIT
chmod 755 "$DIR"
cd "$DIR"
exec 3>&1 >log 2>&1
ok() { echo "ok $1" >&3; }
fails() { ! "$@"; }

# --- The two machines' accounts and SSH keys, which exist only in these namespaces ---

ip link set lo up
for directory in /run /mnt /var/lib; do mount -t tmpfs -o mode=755 none "$directory"; done
mkdir -p /run/sshd /var/lib/dta-copy home/{root,east}/.ssh home/east/backups
export HOME=$DIR/home/root
printf '%s\n' "root:*:0:0::$HOME:/bin/sh" "east:*:47120:47120::$DIR/home/east:/bin/sh" \
  dta-copy:*:47121:47121::/var/lib/dta-copy:/bin/sh sshd:*:47122:47122::/run/sshd:/bin/false >passwd
printf '%s\n' root:x:0: east:x:47120: dta-copy:x:47121: >group
echo "127.0.0.1 localhost vault.example" >hosts
for file in passwd group hosts; do mount --bind $file /etc/$file; done

for key in host-key "$HOME/.ssh/id_ed25519"; do ssh-keygen -q -t ed25519 -N '' -f "$key"; done
echo "vault.example $(<host-key.pub)" >"$HOME/.ssh/known_hosts"
cp "$HOME/.ssh/id_ed25519.pub" home/east/.ssh/authorized_keys
chown -R east: home/east
/usr/sbin/sshd -D -e -f /dev/null -h "$DIR/host-key" -o ListenAddress=127.0.0.1 -o StrictModes=no -o 'Subsystem sftp internal-sftp' &
await ssh east@vault.example true
at_vault() { setpriv --reuid east --regid east --clear-groups env -C home/east HOME="$DIR/home/east" sh -ec "$1"; }

# --- A D-TA, and its loss ---

E=(--root "$DIR/east")
holder=(--holder-key ann.holder --passphrase-file passphrase)
(umask 077; echo "correct horse battery staple" >passphrase)
dta holder new ann --passphrase-file passphrase
init=(dta init east "${E[@]}" --public-authority localhost:24454 --softhsm --self-signed --yes --holder-pub ann.holder.pub "${holder[@]}")
start() { serve east hsm authority proxy; servers=$(jobs -p | tail -n 3); }
"${init[@]}" || [ $? = 6 ]
start
"${init[@]}"
cp -a east/var/lib/dta-hsm east/etc/dta/east/pin .

add_customer() { dta request new-key --out "$1.key"; dta customer add "$1" --key "$1.pub" "${E[@]}"; }
commitments() { dta customer list --json "${E[@]}" | jq -ce '[.customers[].keys[].commitment]'; }
copy_finding() { { dta doctor --json "${E[@]}" || :; } | jq -r '.findings[] | select(.topic == "copy") | "\(.level): \(.what)"'; }

# restore_from FOLDER: destroys the machine, and expects every master key back.
restore_from() {
  local id
  id=$(dta backup inspect --json "$(ls "$1"/*.backup | head -n 1)" | jq -r .authority_id)
  local before
  before=$(commitments)
  # shellcheck disable=SC2086
  { kill $servers; wait $servers || :; }
  rm -rf east ann.holder.seen*
  mkdir -p east/var/lib
  cp -a dta-hsm east/var/lib
  local restore=(dta restore "$1" "${E[@]}" --yes --non-interactive --pin-file pin --self-signed --authority-id "$id")
  "${restore[@]}" || [ $? = 6 ]
  start
  dta unlock --yes --share east-ceremony/*.share "${holder[@]}" "${E[@]}"
  "${restore[@]}"
  [ "$(commitments)" = "$before" ]
}

# --- sshfs ---

sed -n '/^east@vault.example/p' "$source/docs/guide/start/production.md" >fstab
mount --all --fstab fstab
dta backup east --copy-to /mnt/backups "${E[@]}"
add_customer shop
[[ $(copy_finding) == "ok: the last off-site backup was 0 h ago" ]]
restore_from /mnt/backups/east
ok "a D-TA comes back from the manual's sshfs mount, which the doctor calls off-site"

# Only the SFTP server stops, so the connection stays alive. The substitutions end only when nobody holds their pipes.
server=$(pgrep -u east -f internal-sftp)
kill -STOP "$server"
[[ $(copy_finding) == "fail: "*"/mnt/backups is not responding" ]]
[[ $(dta backup east "${E[@]}" 2>&1) == *"/mnt/backups is not responding"* ]]
kill -CONT "$server"
dta backup east "${E[@]}"
umount /mnt/backups
ok "dta backup and the doctor give up on a stalled sshfs, and the next copy works"

# --- restic ---

rm -r home/east/backups
echo "a password that is kept off both machines" >/var/lib/dta-copy/password
export RESTIC_PASSWORD_FILE=/var/lib/dta-copy/password
at_vault "$(sed -n '/^restic .* init$/p' "$source/docs/guide/operations/backup.md")"
sed -n '/^restrict,command=/p' "$source/docs/guide/operations/backup.md" |
  sed "s|PUBLIC-KEY|$(<"$HOME/.ssh/id_ed25519.pub")|" >home/east/.ssh/authorized_keys
sed -n '/^#!.bin.sh$/p; /^cd .* exec restic/p' "$source/docs/guide/operations/backup.md" | install /dev/stdin east/etc/dta/east/copy-backup
(unset RESTIC_PASSWORD_FILE; dta backup east "${E[@]}"; add_customer mill)

# The machine tries each way to delete that its key could offer.
stored() { find home/east/backups -type f ! -path '*/locks/*' -exec sha256sum {} + | sort; }
stored >before
restic=(restic -r rclone:backups -o "rclone.program=ssh east@vault.example")
snapshots=$("${restic[@]}" snapshots --json | jq -er '.[].id')
# shellcheck disable=SC2086
"${restic[@]}" forget --prune $snapshots || :
ssh -n east@vault.example rm -r backups || :
fails timeout 10 sftp -b - east@vault.example <<<"rm backups/config"
[ -z "$(stored | comm -13 - before)" ]

at_vault "$(sed -n '/^restic .* restore latest/p' "$source/docs/guide/operations/backup.md")"
restore_from home/east/east
ok "the machine cannot erase restic's append-only copy, and the D-TA comes back from it"
