# shellcheck shell=bash
# Stand-ins for trying the ceremonies on one machine with SoftHSM2. Never use them on a real D-TA.
# Load this file with `. ./trial.sh` in an empty directory, then follow the sections in this order:
#
#   ceremony.md              Try it without an HSM
#   ceremony/holders.md      Make a key
#   ceremony/founding.md     Plan; Approve; Rehearse; Run; Verify; Start
#   ceremony/holders.md      Unlock; Holders elsewhere; Keeping a share
#   ceremony/founding.md     Backup
#   ceremony/holders.md      Drill
#   ceremony/founding.md     Drills
#   ceremony/emergencies.md  The disk is lost
#   ceremony/founding.md     With a domain set
#   ceremony/emergencies.md  The HSM is lost
#   ceremony/founding.md     With an admin set
#   ceremony/emergencies.md  The user PIN is locked or forgotten
#   ceremony/changes.md      Renew the admin set; Reshare; A second HSM; Remove an HSM
#
# When you are done, run `kill $(jobs -p)` and delete the directory.

# Three tokens: hsm.toml for the founding, new-hsm.toml for the recovery, hsm2.toml for the second HSM.
trial_make_tokens() {
  mkdir tokens anchor
  echo "directories.tokendir = $PWD/tokens" > softhsm2.conf
  export SOFTHSM2_CONF=$PWD/softhsm2.conf DTA_SOCKET=$PWD/operator.sock
  for token in dta-east dta-spare dta-b; do
    softhsm2-util --init-token --free --label $token --pin 13579246 --so-pin 86429753
  done
  (umask 077; echo 13579246 > pin; cp pin other-pin; echo 86429753 > so-pin)
  cat > hsm.toml <<END
module = "/usr/lib/softhsm/libsofthsm2.so"
token_label = "dta-east"
pin_file = "pin"
socket = "hsm.sock"
END
  sed 's/dta-east/dta-spare/; s/"pin"/"other-pin"/; s/hsm.sock/new-hsm.sock/' hsm.toml > new-hsm.toml
  sed 's/dta-east/dta-b/; s/"pin"/"other-pin"/; s/hsm.sock/hsm2.sock/' hsm.toml > hsm2.toml
}

# A process is ready when its socket exists. If it exits early, its log says why.
trial_start_east() {
  cat > authority.toml <<END
state_dir = "state"
anchor_dir = "anchor"
hsm_socket = "hsm.sock"
operator_socket = "operator.sock"
proxy_socket = "proxy.sock"
public_authority = "east.example"
END
  dta hsm --config hsm.toml 2> hsm.log &
  while kill -0 $! && [ ! -S hsm.sock ]; do sleep 1; done
  dta authority --config authority.toml 2> authority.log & AUTHORITY=$!
  while kill -0 $! && [ ! -S operator.sock ]; do sleep 1; done
}

# Only the audit log in lost/audit is used again.
trial_lose_disk() {
  kill $AUTHORITY; wait $AUTHORITY
  mv state lost
}

# Starts east from the restored state.
trial_restart_east() {
  dta authority --config authority.toml 2>> authority.log &
  while kill -0 $! && [ ! -S operator.sock ]; do sleep 1; done
}

# Starts north beside east, unlocks it and adds a customer. From here on, dta talks to north.
trial_start_north() {
  mkdir north-anchor
  sed 's/"state"/"north"/; s/"anchor"/"north-anchor"/; s/"operator/"north/; s/"proxy/"north-proxy/; s/east/north/' \
    authority.toml > north-authority.toml
  dta authority --config north-authority.toml 2> north.log & NORTH=$!
  while kill -0 $! && [ ! -S north.sock ]; do sleep 1; done
  export DTA_SOCKET=$PWD/north.sock
  mv north-ceremony/north-domain-fred-*.share fred.share
  mv north-ceremony/north-domain-hans-*.share hans.share
  dta unlock --share north-ceremony/*-1-1-1.share --holder-key alice.holder
  dta unlock --share north-ceremony/*-1-3-1.share --holder-key carol.holder
  dta request new-key --out acme.key
  dta customer add acme --key acme.pub > acme.toml
}

# Stops north. The customer's acme.toml, a copy of the log and its checkpoint survive.
trial_lose_hsm() {
  kill $NORTH; wait $NORTH
  mv north lost-north
  cp -r lost-north/audit lost-log
  cp lost-log/checkpoint checkpoint
}

# Starts north with the new state, HSM and anchor directory.
trial_start_recovered() {
  mkdir new-anchor
  sed 's/"north"/"recovered"/; s/north-anchor/new-anchor/; s/"hsm.sock/"new-hsm.sock/' north-authority.toml > recovered-authority.toml
  dta hsm --config new-hsm.toml 2> new-hsm.log &
  while kill -0 $! && [ ! -S new-hsm.sock ]; do sleep 1; done
  dta authority --config recovered-authority.toml 2> recovered.log &
  while kill -0 $! && [ ! -S north.sock ]; do sleep 1; done
}

# From here on, dta talks to east again.
trial_use_east() {
  export DTA_SOCKET=$PWD/operator.sock
}

# Serves the third token on hsm2.sock.
trial_start_second_hsm() {
  dta hsm --config hsm2.toml 2> hsm2.log &
  while kill -0 $! && [ ! -S hsm2.sock ]; do sleep 1; done
}
