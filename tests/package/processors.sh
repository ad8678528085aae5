#!/usr/bin/env bash
# Runs the program on emulated x86-64 processors, from the first ones on. On each, a D-TA issues a share and a customer checks it.
#   processors.sh [PROGRAM]      by default the program in the package
set -Eeuo pipefail
program=$(realpath "${1:-$(dirname "$0")/../../target/deb/root/usr/bin/dta}")
[ "$(uname -m)" = x86_64 ] || { echo "not run: this machine does not build for x86-64"; exit; }
work=$(mktemp -d)
cd "$work"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$work"' EXIT
trap 'echo "failed in line $LINENO${cpu:+ on $cpu}"; tail -n 8 ./*.log' ERR
export no_proxy=localhost DTA_SOCKET=run/dta/east/operator.sock SOFTHSM2_CONF=$work/etc/dta/east/softhsm2.conf
etc=etc/dta/east

# emulate NAME ARGUMENT...: becomes the program on $cpu. NAME.code lists the functions that it ran.
emulate() { exec qemu-x86_64 -cpu "$cpu" -d in_asm -D "$1.code" "$program" "${@:2}" >"$1.log" 2>&1; }
serve() {
  emulate "$1" "$1" --config "$etc/$1.toml" &
  until "$program" ping "$1" --config "$etc/$1.toml" >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
}

port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
(umask 077; echo "a horse that counts to seven" >passphrase)
alice=(--holder-key alice.holder --passphrase-file passphrase)
{
  "$program" setup east --root . --public-authority "localhost:$port" --softhsm --self-signed
  sed -i /^monitor_listen/d $etc/*.toml
  "$program" holder new alice --passphrase-file passphrase
  "$program" ceremony plan --authority east --m 1 --holder-pub alice.holder.pub --hsm-config $etc/hsm.toml >plan.toml
  "$program" ceremony run plan.toml --state-dir var/lib/dta/east --hsm-config $etc/hsm.toml --out ceremony "${alice[@]}"
  "$program" request new-key --out acme.key
} >founding.log 2>&1

# Opteron_G1 has nothing beyond SSE2. Haswell has AVX2 and BMI2, but no ADX, which came with Broadwell.
for case in Opteron_G1:without Haswell:without Broadwell:with; do
  cpu=${case%:*} wanted=${case#*:}
  for role in hsm authority proxy; do serve $role; done
  "$program" unlock --share ceremony/*.share "${alice[@]}" >unlock.log 2>&1
  [ -e customer.toml ] ||
    "$program" customer add acme --key acme.pub --key-file acme.key --ca-file $etc/ca.pem >customer.toml 2>add.log
  (emulate customer request client-share --config customer.toml --identity "$(printf %064d 7)")
  share=$(grep '^share ' customer.log)
  [ "$share" = "${first:=$share}" ]
  # shellcheck disable=SC2046
  kill $(jobs -p)
  wait
  # blst has each multiplication twice, and the names of those that use ADX begin with mulx.
  for side in authority customer; do
    grep -q '^IN: .*mont_384' $side.code
    if grep -q '^IN: _*mulx_mont_384' $side.code; then found=with; else found=without; fi
    [ $found = "$wanted" ] || { echo "the $side ran $found ADX"; false; }
  done
  echo "ok $cpu: authority and customer compute the same share, $wanted ADX"
done
