#!/usr/bin/env bash
# A site's first year, by the manual's own commands: a set-up for real users, a renewal, a third D-TA, and the loss of each
# machine in turn.
#   year.sh ROOT   machines.sh says what ROOT is
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
log=$work/year.log
mkdir "$work"/{people,phone}

# follow MACHINE LINE [PROMPT ANSWER]...: types a command of the manual, with this machine's name in the place of east's.
follow() {
  local line=${2#*# }
  name=$1
  [[ $line == *"login start"* ]] || line=${line//east/$name}
  echo "$line" >>"$work/counted"
  typed "$name" "$line" "${@:3}" >>"$log" && deliver "$name"
}
# done_in MOST WHAT: ends a step, which may have taken so many commands. All must be well after it.
done_in() {
  local count
  count=$(wc -l <"$work/counted")
  rm "$work/counted"
  [ "$count" -le "$1" ]
  all_is_well
  ok "$2: $count commands"
}

visitors=0
all_is_well() {
  name=login
  visit kim https://login.example/
  visitors=$((visitors + 1))
  invitation=$(on login dta user add "new$visitors" 2>>"$log")
  visit "new$visitors" "$invitation"
  for name in "${machines[@]}"; do
    # The jobs of the timers that are running. Each fails this script if it fails.
    local timers
    timers=$(on "$name" "systemctl list-units --plain --no-legend --state active 'dta-*.timer' | sed 's/\.timer.*/.service/'")
    grep -q backup <<<"$timers"
    on "$name" "rm -f /var/backups/dta*/$name/last-copy; systemctl start" $timers
    await on "$name" "test -e /var/backups/dta*/$name/last-copy"
    await on "$name" "diff -r --exclude 'last-*' --exclude kept /var/backups/dta*/$name /mnt/backups/$name" >"$work/copy.log"
    # The doctor also fails for a failed unit. North is a trial, and nobody holds a drill or records an item in this story.
    local excused="^backup: the recovery quorum's drill is overdue|^kept: no off-site copy is recorded|^copy: the copy may be on a disk"
    [ "$name" != north ] || excused=$OF_A_TRIAL
    await is_content "$name" "$excused"
  done
}

# deliver_machine NAME: what is not on the machine's disk outlives it: the HSM, the copies of the backups, and the people.
deliver_machine() {
  mkdir -p "$work/$1".{hsm,copies}
  boot "$1" --bind "$work/$1.hsm:/var/lib/dta-hsm/$1" --bind "$work/$1.copies:/mnt/backups" --bind "$work/phone:/phone" --tmpfs /mnt/anchor:mode=755
  certify "$1" 90
  # SoftHSM2 stands for a vendor's library, which only the members of its Unix group can use.
  [ "$1" = login ] || on "$1" "echo directories.tokendir = /var/lib/dta-hsm/$1 >/etc/softhsm/softhsm2.conf"
}

# Three holders, of whom two unlock; two recovery holders; two approvers.
found_for_real() {
  deliver_machine "$1"
  local answers=("unless 443" "$1.example" "library*" /usr/lib/softhsm/libsofthsm2.so "label of the token" vault "${PIN[@]}" "${TLS[@]}")
  on "$1" "softhsm2-util --init-token --free --label vault --pin 86420975 --so-pin 13579086; chown -R dta-hsm: /var/lib/dta-hsm/$1
    umask 077; echo 'a horse that counts to seven' >passphrase
    for who in ann ben cy dee don xena yves; do dta holder new \$who --passphrase-file passphrase; done" >"$work/people.log" 2>&1
  mapfile -t found < <(lines guide/dta/install.md "Set up the machine|Hold the key ceremony")
  exits 6 follow "$1" "${found[0]} --ca-file ca.pem" "${answers[@]}" \
    "of holder 1" ann.holder.pub "of holder 2*" ben.holder.pub "of holder 3*" cy.holder.pub \
    "recovery holder 1*" dee.holder.pub "recovery holder 2*" don.holder.pub "approver 1*" xena.holder.pub "approver 2*" yves.holder.pub
  on "$1" "for who in xena yves; do dta ceremony approve $1-plan.toml --holder-key \$who.holder --passphrase-file passphrase; done" >"$work/people.log" 2>&1
  follow "$1" "${found[1]}"
}
# have_backups_copied MACHINE [FLAGS OF THE CHECK]
have_backups_copied() {
  local all line
  all=$(lines guide/operations/backup.md "Copy the folder")
  while read -r line; do follow "$1" "${line/%--check/--check ${2:-}}" </dev/null; done <<<"$all"
}

found_for_real east
found_for_real west
deliver_machine login
follow login "$(lines guide/start/tutorial.md "^3")"
for dta in east west; do follow "$dta" "$(lines guide/start/tutorial.md "^4" | head -n 1)"; done
start=$(lines guide/start/production.md "Start the login" | grep 'login start')
follow login "$start --ca-file ca.pem" "first administrator" kim "${TLS[@]}"
visit kim "$(grep -o 'https://login.example/.*#code=.*' "$log")"
mv "$work/login/root/login.recovery-key" "$work/people"
on login "cp login.request /phone"
for machine in east west; do have_backups_copied "$machine"; done
cp "$work/people/login.recovery-key" "$work/phone/key"
have_backups_copied login "--recovery-key /phone/key"
done_in 20 "two D-TAs and a login are set up for real users, and their backups leave the machines"

mapfile -t renew < <(lines guide/operations/certificates.md "Renew one")
for machine in east login; do
  certify "$machine" 200
  follow "$machine" "${renew[0]}"
done
certify west 200
on west mkdir -p /etc/letsencrypt/renewal-hooks/deploy
follow west "${renew[1]}"
on west RENEWED_LINEAGE=/root /etc/letsencrypt/renewal-hooks/deploy/dta >>"$log"
[ "$(grep -c 'serves the new certificate' "$log")" = 4 ]
done_in 3 "each machine's certificates are renewed"

deliver_machine north
mapfile -t third < <(lines guide/login/third-dta.md .)
for line in "${third[@]:0:3}"; do
  follow "${line%%#*}" "$line"
  deliver login
done
# Stands in for the phone call: the first two lines of words below a line of somebody's screen.
has_words() { grep -m 1 -A 2 "$2" "$work/$1.log" | tail -n 2 | xargs >"$work/phone/draft" && [ "$(wc -w <"$work/phone/draft")" = 12 ]; }
read_out() {
  await has_words "$@"
  mv "$work/phone/draft" "$work/phone/$1"
}
log=$work/login.log follow login "${third[3]}" &
calls=($!)
read_out login '^split '
for line in "${third[@]:4}"; do
  others=()
  for other in east west north; do [ "$other" = "${line%%#*}" ] || others+=("other party * of 2" "$other" "its operator (first 12 words)" "</phone/$other"); done
  log=$work/${line%%#*}.log follow "${line%%#*}" "$line" "${others[@]}" "the customer (first 12 words)" "</phone/login" \
    "Key file*" ann.holder "Key file*" ben.holder &
  calls+=($!)
done
for dta in east west north; do read_out "$dta" "Read your D-TA's fingerprint"; done
for call in "${calls[@]}"; do wait "$call"; done
last_words=$(sed -n '/^```text/ { n; p }' "$source/docs/guide/login/third-dta.md" | grep 'needs any')
grep -qF "$last_words" "$work/login.log"
cp "$work/counted" "$work/so-far"
have_backups_copied north
mv "$work/so-far" "$work/counted"
done_in 9 "a third D-TA makes a group of 2 of 3"

for dta in east west north; do
  # The holders have their own files. A trial's HSM, PIN and CA are on its disk, so its operator has kept copies.
  mkdir "$work/people/$dta"
  cp "$work/$dta"/root/{*.holder*,"$dta"-ceremony/*.share} "$work/people/$dta"
  answers=("${PIN[@]}" "${TLS[@]}" "Key file*" ann.holder "Key file*" ben.holder)
  if [ "$dta" = north ]; then
    cp "$work"/north/etc/dta/north/{tls.pem,tls.key} "$work/people/north"
    pin=$(<"$work/north/etc/dta/north/pin")
    answers=("PIN of the token" "$pin" "Type it again" "$pin" "certificate file*" tls.pem "key file" tls.key "Key file*" nina.holder)
  fi
  destroy "$dta"
  visit kim https://login.example/
  deliver_machine "$dta"
  cp "$work/people/$dta"/* "$work/$dta/root"
  follow "$dta" "$(lines guide/operations/restore.md "Restore from the folder")" "${answers[@]}"
  follow login "$(lines guide/operations/restore.md "If the log is lost")"
  on "$dta" "cd \$(mktemp -d); dta audit archive --log /var/backups/dta/$dta --out . && dta audit verify --log old-logs/*/log --vkey /etc/dta/$dta/authority.vkey" >>"$log" 2>&1
  done_in 2 "$dta is destroyed, and comes back from its folder"
done

destroy login
deliver_machine login
rm "$work"/login/root/*.pem
cp "$work/people/login.recovery-key" "$work/login/root"
follow login "$(lines guide/operations/restore-login.md "Restore a login")"
rm "$work/login/root/login.recovery-key"
on login dta login acknowledge --yes >/dev/null
on login systemctl is-active --quiet dta-console@login
done_in 1 "the login is destroyed, and comes back from its folder"
