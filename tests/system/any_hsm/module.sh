#!/usr/bin/env bash
# module.sh KIND: puts another maker's token in the place of the SoftHSM2 token of this directory.
# It rewrites hsm.toml, adds to hsm.env, makes the file `ready`, and keeps the module's daemons until it is ended.
set -euo pipefail
root=$(realpath "$(dirname "$0")/../../..") lib=/usr/lib/$(uname -m)-linux-gnu label=dta-suite
devices=$root/tests/system/any_hsm/devices
trap 'for job in $(jobs -p); do pkill -P "$job" || true; kill "$job" || true; done; wait' EXIT
trap 'exit 0' TERM

setting() { export "${1?}"; echo "$1" >>hsm.env; }
configure() { sed -i "s|^$1 = .*|$1 = \"$2\"|" hsm.toml; }
await() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }
tool() { pkcs11-tool --module "$(grep ^module hsm.toml | cut -d'"' -f2)" --slot-index 0 "$@"; }
initialise() { tool --init-token --label $label --so-pin "$(<so-pin)"; }
set_user_pin() { tool --login --login-type so --so-pin "$(<so-pin)" --init-pin --new-pin "$(<pin)"; }

[[ $1 == p11-kit-* ]] || configure token_label $label
case $1 in
  kryoptic)
    configure module "$root/target/kryoptic/release/libkryoptic_pkcs11.so"
    echo "slots = [{ slot = 1, dbtype = 'sqlite', dbargs = '$PWD/kryoptic.db' }]" >kryoptic.toml
    setting "KRYOPTIC_CONF=$PWD/kryoptic.toml"
    initialise; set_user_pin
    ;;
  opencryptoki)
    configure module "$lib/pkcs11/libopencryptoki.so"
    pgrep -x pkcsslotd || pkcsslotd
    await tool --list-token-slots
    # A machine has one software token. One that somebody else has initialised is left alone.
    tool --list-token-slots | grep -E "uninitialized|$label" || { echo "the software token of opencryptoki is in use"; exit 1; }
    printf 24682468 >pin; printf 97539753 >so-pin; makers=87654321
    if tool --list-token-slots | grep uninitialized; then
      tool --init-token --label $label --so-pin $makers
      tool --login --login-type so --so-pin $makers --change-pin --new-pin "$(<so-pin)"
      set_user_pin
    fi
    ;;
  tpm2)
    configure module "$lib/pkcs11/libtpm2_pkcs11.so"
    mkdir chip store
    setting "DBUS_SESSION_BUS_ADDRESS=unix:path=$PWD/bus"
    setting "TPM2_PKCS11_STORE=$PWD/store"
    setting TPM2_PKCS11_BACKEND=esysdb
    setting TPM2_PKCS11_TCTI=tabrmd:bus_type=session
    export TPM2TOOLS_TCTI=$TPM2_PKCS11_TCTI
    swtpm socket --tpm2 --tpmstate dir=chip --server type=unixio,path=tpm --ctrl type=unixio,path=tpm.ctrl --flags not-need-init,startup-clear &
    dbus-daemon --session --nofork --address "$DBUS_SESSION_BUS_ADDRESS" &
    await test -S tpm -a -S tpm.ctrl -a -S bus
    # The resource manager, which the kernel is for a real chip.
    tpm2-abrmd --session --allow-root --tcti "swtpm:path=$PWD/tpm" &
    await tpm2_getrandom 1
    tpm2_ptool init
    tpm2_ptool addtoken --pid 1 --label $label --userpin "$(<pin)" --sopin "$(<so-pin)"
    ;;
  nitrokey)
    configure module "$lib/opensc-pkcs11.so"
    cc -shared -fPIC -o reader.so "$devices/reader.c"
    echo "app default { reader_driver pcsc { provider_library = $PWD/reader.so; enable_pinpad = false;
      max_send_size = 65535; max_recv_size = 65536; } }" >opensc.conf
    setting "OPENSC_CONF=$PWD/opensc.conf"
    setting "DTA_CARD_SOCKET=$PWD/card"
    printf 648219 >pin; printf 3537363231383830 >so-pin
    /usr/bin/python3 "$devices/smartcard_hsm.py" card DENK0100001 "$(<pin)" &
    await test -S card
    # The label depends on OpenSC's version.
    configure token_label "$(tool --list-token-slots | sed -n 's/^ *token label *: //p')"
    ;;
  yubihsm)
    # packaging/scripts/hsms.sh unpacks the module.
    configure module "$(find "$root/target/yubihsm" -name yubihsm_pkcs11.so -type f)"
    configure token_label YubiHSM
    printf 0002password >pin
    /usr/bin/python3 "$devices/yubihsm.py" port &
    await test -s port
    echo "connector = http://127.0.0.1:$(<port)" >yubihsm.conf
    setting "YUBIHSM_PKCS11_CONF=$PWD/yubihsm.conf"
    setting "LD_LIBRARY_PATH=$root/target/yubihsm$lib"
    ;;
  p11-kit-proxy)
    configure module "$lib/p11-kit-proxy.so"
    ;;
  p11-kit-remote)
    configure module "$lib/pkcs11/p11-kit-client.so"
    setting "P11_KIT_SERVER_ADDRESS=unix:path=$PWD/remote"
    rm -f remote
    p11-kit server --foreground --name "$PWD/remote" --provider /usr/lib/softhsm/libsofthsm2.so pkcs11: &
    await test -S remote
    ;;
esac
touch ready
tail --pid $PPID -f /dev/null & wait $!
