#!/usr/bin/env bash
# Follows docs/tutorial.md on three machines, each a container with its own systemd, disk and address, and counts its commands.
#   tutorial.sh ROOT           ROOT is a Debian with systemd and expect, and with the package in /root. It stays unchanged
#   tutorial.sh ROOT COMMAND   installs the package, and runs COMMAND in place of the tutorial. It can call `on MACHINE LINE`
set -euo pipefail
# The machines see only each other, and end with this script.
[ $$ = 1 ] || exec unshare --pid --fork --kill-child --mount-proc --net "$0" "$@"
root=$(realpath "$1") page=$(dirname "$(realpath "$0")")/../../docs/tutorial.md
work=$(mktemp -d /var/tmp/dta-tutorial.XXXXXX)
export work
machines=(east west login) groups=()
finish() {
  kill -KILL -1 || true
  wait
  [ ${#groups[@]} = 0 ] || for _ in {1..50}; do find "${groups[@]}" -depth -type d -delete && break; sleep 0.1; done
  for name in "${machines[@]}"; do umount --lazy "$work/$name" || true; done
  rm -rf --one-file-system "$work"
} 2>/dev/null
trap finish EXIT
trap 'echo "failed in line $LINENO"; tail -n 25 "$work"/*.log; on "$name" journalctl --lines 25 --unit "dta\*"' ERR
ok() { echo "ok $*"; }
await() { for _ in {1..600}; do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }
on() { nsenter --all --target "$(<"$work/$1.pid")" env -i PATH=/usr/sbin:/usr/bin HOME=/root TERM=dumb bash -ec "cd; ${*:2}"; }
export -f on

mkdir -p /run/netns /run/systemd/nspawn
for directory in /run/netns /run/systemd/nspawn; do mount -t tmpfs tmpfs "$directory"; done
ip link add lan up type bridge
for at in "${!machines[@]}"; do
  name=${machines[at]}
  ip netns add "$name"
  ip link add "$name" master lan up type veth peer eth0 netns "$name"
  ip -n "$name" address add "192.0.2.$((at + 1))/24" dev eth0
  for link in lo eth0; do ip -n "$name" link set "$link" up; done
  mkdir "$work/$name"{,.disk,.scratch}
  mount -t overlay overlay -o "lowerdir=$root,upperdir=$work/$name.disk,workdir=$work/$name.scratch" "$work/$name"
  printf '%s\n' "127.0.0.1 localhost" 192.0.2.{1\ east,2\ west,3\ login}.example >"$work/$name/etc/hosts"
  # Each systemd needs a control group of its own.
  own=()
  for mount in $(findmnt --noheadings --list --output TARGET --types cgroup2; findmnt --noheadings --list --output TARGET --options name=systemd); do
    own+=("$mount/${work##*/}-$name")
  done
  mkdir "${own[@]}"
  groups+=("${own[@]}")
  (
    for group in "${own[@]}"; do echo 0 >"$group/cgroup.procs"; done
    exec systemd-nspawn --directory "$work/$name" --register=no --keep-unit --console=pipe --capability=CAP_IPC_LOCK \
      --network-namespace-path "/run/netns/$name" --boot -- systemd.mask=postgresql.service
  ) </dev/null >"$work/$name.boot" 2>&1 &
  await pgrep --parent $! --exact systemd
  pgrep --parent $! --exact systemd >"$work/$name.pid"
  await on "$name" systemctl is-active multi-user.target
  on "$name" 'apt-get install --yes ./dta_*.deb softhsm2' >"$work/install.log" 2>&1
done
if [ $# -gt 1 ]; then "${@:2}"; exit; fi

# Stands in for the people at a keyboard. It fails at a question that it does not know.
cat >"$work/keyboard" <<'KEYS'
set timeout 180
set passphrase "a horse that counts to seven\r"
spawn -noecho bash -c [lindex $argv 0]
expect {
  "unless 443: " { send "east.example\r"; exp_continue }
  "public file of holder 1: " { send "alice\r"; exp_continue }
  "first administrator: " { send "kim\r"; exp_continue }
  -ex {[y/N] } { send "y\r"; exp_continue }
  -re {([Pp]assphrase[^\n]*|again): $} { send $passphrase; exp_continue }
  -re {(for a trial\)|create one\)|no more\)|\]|PIN): $} { send "\r"; exp_continue }
  timeout { exit 1 }
  eof { exit [lindex [wait] 3] }
}
KEYS
# Stands in for mail: each text that a command has written reaches the other machines, quoted.
deliver() {
  for file in "$work/$1"/root/*.{request,answer}; do
    for other in "${machines[@]}"; do
      [ ! -e "$file" ] || [ -e "$work/$other/root/${file##*/}" ] || sed 's/^/> /; s/$/\r/' "$file" >"$work/$other/root/${file##*/}"
    done
  done
}

mapfile -t commands < <(grep -E '^(east|west|login)# ' "$page")
[ ${#commands[@]} -le 8 ]
for line in "${commands[@]}"; do
  name=${line%%#*}
  cp "$work/keyboard" "$work/$name/root"
  echo "$line" >>"$work/tutorial.log"
  on "$name" expect keyboard "$(printf %q "${line#*# }")" 2>&1 | tr -d '\r' >>"$work/tutorial.log"
  deliver "$name"
done
mkdir -p "${page%/docs/*}/target"
cp "$work/tutorial.log" "${page%/docs/*}/target"
ok "${#commands[@]} commands of the tutorial ran on three machines, and edited no file"

# The page leaves lines out, and puts "..." for whatever differs from run to run.
awk '/^```/ { inside = $0 == "```console"; next } inside && !/^[a-z]*[#$] /' "$page" | sed 's/\.\.\./\n/g' |
  while read -r part; do grep -qF -- "$part" "$work/tutorial.log" || { echo "nothing printed: $part"; exit 1; }; done
ok "they print what the tutorial shows"

mapfile -t invitations < <(grep -o 'https://login.example/.*#code=.*' "$work/tutorial.log")
on login "echo 904711 >pin; echo '${invitations[0]}' >kim; echo '${invitations[1]}' >bob
  for name in kim bob; do dta device enroll --invitation \$name --device \$name.device --pin-file pin --ca-file /etc/dta/login/ca.pem; done" >"$work/enrol.log" 2>&1
on login "$(sed -n 's/^app\$ //p' "$page")" >"$work/example.log" 2>&1 &
await on login curl -s http://localhost:8000/
at() { on login dta device login --device "$1.device" --pin-file pin --at "$2" >"$work/page.log" 2>&1; grep -q "$3" "$work/page.log"; }
at bob http://localhost:8000/ "logged in as.*bob"
at kim http://localhost:8444/ Applications
ok "the user is at the application, and the administrator at the console"

for name in east west; do
  on "$name" "dta doctor; dta backup inspect \$(ls -t /var/backups/dta/$name/*.backup | head -n 1)" >"$work/backup.log" 2>&1
done
on login dta doctor >"$work/doctor.log" 2>&1
on east systemctl restart dta-authority@east
on east expect keyboard "'dta found east'" >"$work/again.log" 2>&1
on east dta status >"$work/status.log"
ok "each D-TA has a backup, the doctors are content, and the same command unlocks a D-TA after a restart"
