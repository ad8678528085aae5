# shellcheck shell=bash
# The machines of tutorial.sh, production.sh, year.sh and upgrade.sh. Each is a container with its own systemd, disk and address.
# The script's first argument is a Debian with systemd, expect and rsync, and with the package in /root. It stays unchanged.
# What the machines have printed is left in target/machines.
set -Eeuo pipefail
# The machines see only each other, and end with the script.
[ $$ = 1 ] || exec unshare --pid --fork --kill-child --mount-proc --net "$0" "$@"
root=$(realpath "$1") source=$(realpath "$(dirname "$0")/../..")
work=$(mktemp -d /var/tmp/dta-machines.XXXXXX)
export work
declare -A address=([east]=192.0.2.1 [west]=192.0.2.2 [login]=192.0.2.3 [north]=192.0.2.4 [monitor]=192.0.2.9)
machines=() groups=() name=''
finish() {
  rm -rf "$source/target/machines"
  install -Dt "$source/target/machines" "$work"/*.log || true
  kill -KILL -1 || true
  wait
  [ ${#groups[@]} = 0 ] || for _ in {1..50}; do find "${groups[@]}" -depth -type d -delete && break; sleep 0.1; done
  for name in "${machines[@]}"; do umount --lazy "$work/$name" || true; done
  rm -rf --one-file-system "$work"
} 2>/dev/null
trap finish EXIT
exec 3>&2
trap '{ echo "failed in line $LINENO"; tail -n 40 $(ls -tr "$work"/*.log | tail -n 4); on "$name" journalctl --lines 12 --unit "dta\*"; } >&3 2>&3' ERR
ok() { echo "ok $*"; }
await() { for _ in {1..300}; do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }
on() { nsenter --all --target "$(<"$work/$1.pid")" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root TERM=dumb bash -ec "cd; ${*:2}"; }
export -f on
# exits CODE COMMAND...: `set -e` ignores a command behind `!`, and `!` would be content with any failure.
exits() { local code=0; "${@:2}" || code=$?; [ "$code" = "$1" ]; }

# is_content MACHINE [PATTERN]: its doctor has checked a backup, and warns only of what the pattern or these machines excuse.
is_content() {
  local excused="^clock: .*NTP${2:+|$2}"
  on "$1" dta doctor --json | jq -e --arg excused "$excused" '
    [.findings[] | select(.level != "ok" and .level != "next") | "\(.topic): \(.what)" | select(test($excused) | not)] as $bad
    | $bad[], (.ok and $bad == [] and any(.findings[]; .topic == "backup" and .level == "ok"))' >"$work/doctor.log"
}
# shellcheck disable=SC2034
OF_A_TRIAL='^disk: .* share a disk|^kept: no off-site copy is recorded|^copy: the copy may be on a disk'

mkdir -p /run/netns /run/systemd/nspawn
for directory in /run/netns /run/systemd/nspawn; do mount -t tmpfs tmpfs "$directory"; done
ip link set lo up
ip link add lan up type bridge
ip address add 192.0.2.100/24 dev lan

# boot NAME [FLAG...]: an empty machine with only the package, or the one that `earlier` names. The flags are systemd-nspawn's.
boot() {
  name=$1
  if [ ! -e "/run/netns/$name" ]; then
    machines+=("$name")
    ip netns add "$name"
    ip link add "$name" master lan up type veth peer eth0 netns "$name"
    ip -n "$name" address add "${address[$name]}/24" dev eth0
    for link in lo eth0; do ip -n "$name" link set "$link" up; done
  fi
  mkdir "$work/$name"{,.disk,.scratch}
  mount -t overlay overlay -o "lowerdir=$root,upperdir=$work/$name.disk,workdir=$work/$name.scratch" "$work/$name"
  { echo "127.0.0.1 localhost"; for other in "${!address[@]}"; do echo "${address[$other]} $other.example"; done; } >"$work/$name/etc/hosts"
  power_on "$@"
  local package='dta_*.deb'
  [ -z "${earlier:-}" ] || { package=earlier.deb; cp "$earlier" "$work/$name/root/$package"; }
  on "$name" "apt-get install --yes ./$package softhsm2" >"$work/install.log" 2>&1
  rm "$work/install.log"
}

# power_on NAME [FLAG...]: starts a machine from its disk.
power_on() {
  # Each systemd needs a control group of its own.
  local own=() mount
  for mount in $(findmnt --noheadings --list --output TARGET --types cgroup2; findmnt --noheadings --list --output TARGET --options name=systemd); do
    own+=("$mount/${work##*/}-$1-${#groups[@]}")
  done
  mkdir "${own[@]}"
  groups+=("${own[@]}")
  (
    for group in "${own[@]}"; do echo 0 >"$group/cgroup.procs"; done
    exec systemd-nspawn --directory "$work/$1" --register=no --keep-unit --console=pipe --capability=CAP_IPC_LOCK \
      --network-namespace-path "/run/netns/$1" "${@:2}" --boot -- systemd.mask=postgresql.service
  ) </dev/null >"$work/$1.boot" 2>&1 &
  echo $! >"$work/$1.nspawn"
  await pgrep --parent $! --exact systemd
  pgrep --parent $! --exact systemd >"$work/$1.pid"
  await on "$1" systemctl is-active multi-user.target
}

# destroy NAME: without a warning to its processes, and with its disk.
destroy() {
  kill -KILL "$(<"$work/$1.pid")"
  wait "$(<"$work/$1.nspawn")" || true
  umount "$work/$1"
  rm -rf --one-file-system "$work/$1"{,.disk,.scratch}
}

# Stands in for mail: each text that a machine has written reaches the other machines, quoted.
deliver() {
  for file in "$work/$1"/root/*.{request,answer}; do
    for other in "${machines[@]}"; do
      [ ! -e "$file" ] || [ -e "$work/$other/root/${file##*/}" ] || sed 's/^/> /; s/$/\r/' "$file" >"$work/$other/root/${file##*/}"
    done
  done
}

# lines PAGE HEADING: the commands below that heading, each on one line and with its prompt.
lines() {
  awk -v heading="$2" '
    /^```/ { open = !open; next }
    !open && /^#/ { here = substr($0, index($0, " ") + 1) ~ heading }
    open && here && /^[a-z]*# / {
      while (sub(/ *\\$/, "") && (getline more) > 0) { sub(/^ */, " ", more); $0 = $0 more }
      print
    }' "$source/docs/$1" | grep .
}

# typed MACHINE LINE [PROMPT ANSWER]...: runs the line at a terminal. See keyboard.exp.
typed() {
  [ -n "$2" ] || { echo "the manual has no such command" >&3; return 1; }
  cp "$source/tests/package/keyboard.exp" "$work/$1/root"
  echo "$1# $2"
  on "$1" expect keyboard.exp "$(printf '%q ' "${@:2}")" 2>&1 | stdbuf -oL tr -d '\r'
}

# A script that mounts a further file system for the copies of the backups. `--check` would refuse a plain tmpfs.
mount_backups='mkdir -p /mnt/backups /run/disk/lower /run/disk/upper /run/disk/work
  mount -t overlay -o lowerdir=/run/disk/lower,upperdir=/run/disk/upper,workdir=/run/disk/work overlay /mnt/backups'

# certify NAME DAYS: a chain for that machine, from the site's issuing CA. It comes as people paste it together.
certify() (
  mkdir -p "$work/ca"
  cd "$work/ca"
  umask 077
  sign() { # NAME ISSUER DAYS EXTENSION
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" -days "$3" \
      ${2:+-CA "$2.pem" -CAkey "$2.key"} ${4:+-addext "$4" -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth} 2>/dev/null
  }
  [ -e ca.pem ] || { sign ca '' 3000; sign issuing ca 2000; }
  local names=DNS:$1.example
  [ "$1" != login ] || names+=,DNS:console.example
  sign "$1" issuing "$2" "subjectAltName=$names"
  printf '%s%s' "$(<issuing.pem)" "$(<"$1.pem")" >"$work/$1/root/fullchain.pem"
  cp "$1.key" "$work/$1/root/privkey.pem"
  cp ca.pem "$work/$1/root"
)

# What people type at the prompts for a certificate, and for the PIN of an HSM.
# shellcheck disable=SC2034
TLS=("certificate file" fullchain.pem "certificate file (*)" fullchain.pem "key file" privkey.pem)
# shellcheck disable=SC2034
PIN=("PIN of the token" 86420975 "Type it again" 86420975)

# visit PERSON ADDRESS: in a browser, enrols at an invitation, or else signs in.
visit() {
  CHROMIUM=$(command -v chromium) LOGIN_ADDRESS=${address[login]} node "$source/login/page/tests/year.js" "$work/profiles/$1" "$2" >"$work/browser.log" 2>&1
}
