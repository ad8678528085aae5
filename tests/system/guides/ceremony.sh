# The lives of four D-TAs, which between them follow every block of the ceremony pages. stage.sh has the functions.
# The other lines are what colleagues type, and what goes wrong.

# --- With an unlock set only ---------------------------------------------------------------------

new_machine plain
follow 'reference/ceremonies/holders.md#Generate a key' 1
new_keys bob carol xena yves
follow 'reference/by-hand/dta.md#Plan' 1 2
follow 'reference/by-hand/dta.md#Approve' 1
dta ceremony approve plan.toml --holder-key yves.holder
cp plan.toml east-plan.toml
follow 'guide/dta/install.md#6. Rehearse' 1
follow 'reference/by-hand/dta.md#Rehearse' 1
enter alice bob carol
follow 'reference/by-hand/dta.md#Run' 1
follow 'reference/by-hand/dta.md#Verify' 1
MANIFEST=ceremony/manifest.json SHARE=$(share ceremony unlock alice)
carol=(--share "$(share ceremony unlock carol)" --holder-key carol.holder)
follow 'reference/ceremonies/holders.md#Take your share' 1
follow 'reference/by-hand/dta.md#Start' 1
unlock ceremony

dta lock
follow 'guide/ceremonies/unlocking.md#With holders elsewhere' 1 || [ $? = 6 ]
cp east-unlock-request.txt request.txt
follow 'reference/ceremonies/holders.md#Answer from elsewhere' 1
dta answer request.txt --purpose unlock "${carol[@]}" --out carol.txt
follow 'guide/ceremonies/unlocking.md#With holders elsewhere' 1
follow 'reference/operations/troubleshooting.md#First steps' 1
follow 'reference/ceremonies/holders.md#Keep your share' 1

follow 'guide/ceremonies/unlocking.md#Prepare' 1
follow 'guide/ceremonies/unlocking.md#The unlock set' 1 2
dta ceremony drill "${carol[@]}"
follow 'reference/by-hand/dta.md#A remote drill' 1
follow 'reference/ceremonies/holders.md#A drill' 1
follow 'reference/by-hand/dta.md#A remote drill' 2
dta answer drill-request.txt --purpose drill "${carol[@]}" --out carol-drill.txt
dta ceremony drill --submit carol-drill.txt

# The disk is lost, but for the audit log.
systemctl stop dta@east.target
mv "$MACHINE/var/lib/dta/east" "$MACHINE/mnt/old"
mkdir -m 700 "$MACHINE/var/lib/dta/east"
follow 'reference/by-hand/dta.md#With the same HSM' 1
rm -r "$MACHINE/var/lib/dta/east"
enter alice carol
bring ceremony unlock alice carol
follow 'guide/operations/restore.md#From a single file' 1

# Only state.db is lost.
systemctl stop dta@east.target
rm "$MACHINE/var/lib/dta/east/state.db"
follow 'guide/operations/restore.md#If the machine has survived' 1

# The D-TA moves, with its HSM.
mkdir "$MACHINE/mnt/move"
follow 'guide/operations/restore.md#Move a D-TA' 1
empty_machine moved
(cd plain; cp -a --parents mnt/move var/lib/dta-hsm "$MACHINE")
room+=(--pin-file plain/etc/dta/east/pin --tls-key plain/etc/dta/east/tls.key)
follow 'guide/operations/restore.md#Move a D-TA' 2

# Dave replaces Bob. Alice and Dave are elsewhere, and Carol comes to the machine.
new_keys dave erin
enter
if follow 'guide/ceremonies/reshare.md#Replace a holder' 1; then exit 1; fi
approve east-reshare-2.toml
if follow 'guide/ceremonies/reshare.md#Replace a holder' 2; then exit 1; fi
reshare=(reshare-request.txt --purpose reshare --plan reshare.toml)
receive() { cp east-reshare-2.toml reshare.toml; cp east-reshare-2-request.txt reshare-request.txt; }
receive
SHARE=$(share ceremony unlock alice)
follow 'reference/ceremonies/holders.md#A reshare' 1
dta answer "${reshare[@]}" --holder-key dave.holder --dir new-share --out dave.txt
second_round new-share alice dave
enter carol
bring ceremony unlock carol
follow 'guide/ceremonies/reshare.md#Replace a holder' 3
dta audit archive --log "$MACHINE/var/backups/dta/east" --out east-log
follow 'guide/ceremonies/reshare.md#Verify' 1

# Erin replaces Carol, with everybody at the machine.
enter
if dta reshare --remove carol --add erin.holder.pub; then exit 1; fi
approve east-reshare-3.toml
enter alice dave erin
bring new-share unlock alice dave
dta reshare
MANIFEST=east-reshare-3/manifest-3.json
chain=(--manifest ceremony/manifest.json --manifest east-reshare-2/manifest-2.json --manifest "$MANIFEST")
dta ceremony verify --transcript east-reshare-3/transcript-3.json --plan east-reshare-3.toml "${chain[@]}"

# A second HSM comes and goes.
dta setup east-2 --public-authority localhost:8444 --softhsm --self-signed
rm "$MACHINE"/etc/dta/east-2/{authority,proxy}.toml
enter alice dave
follow 'reference/ceremonies/hsms.md#Add an HSM' 1 2
MANIFEST=added/manifest-4.json SERIAL=$(sed -n 's/^token_serial *= *"\([^"]*\)".*/\1/p' add.toml)
dta ceremony verify --transcript added/transcript-4.json --plan add.toml --vkey added/authority.vkey \
  "${chain[@]}" --manifest "$MANIFEST"
dta ceremony verify --json | jq -e '.ceremonies | length == 4'
dta hsm add --papers --out added-again
follow 'reference/ceremonies/hsms.md#Remove an HSM' 1
follow 'reference/ceremonies/hsms.md#With holders elsewhere' 1
follow 'reference/ceremonies/holders.md#A change of HSMs' 1
dta answer hsm-request.txt --purpose hsm-remove --plan remove.toml --holder-key erin.holder --out erin-hsm.txt
dta hsm remove --submit erin-hsm.txt
follow 'reference/ceremonies/hsms.md#With holders elsewhere' 2 3

follow 'reference/by-hand/dta.md#A reshare with your own plan' 1
rm -f ./*.approval
approve own.toml
enter alice dave erin
bring east-reshare-3 unlock alice dave
room+=($(fingerprints))
follow 'reference/by-hand/dta.md#A reshare with your own plan' 2

# --- With a recovery quorum ---------------------------------------------------------------------------

new_machine domain
new_keys fred gina hans
follow 'reference/by-hand/dta.md#With a recovery quorum' 1
follow 'reference/by-hand/dta.md#Rehearse' 1
enter alice bob carol fred gina hans
found
follow 'reference/by-hand/dta.md#Start' 1
unlock ceremony
dta request new-key --out acme.key
dta customer add acme --key acme.pub >customer.toml
follow 'guide/ceremonies/unlocking.md#Prepare' 1
enter fred hans
bring ceremony domain fred hans
follow 'guide/ceremonies/unlocking.md#The recovery quorum' 1 2

# The machine and its HSM are lost. A copy of the log and a checkpoint survive.
dta backup east
lost=$MACHINE/var/lib/dta/east
new_machine spare
mv "$lost" "$MACHINE/mnt/old"
cp "$MACHINE/mnt/old/audit/checkpoint" .
enter alice bob carol fred hans
bring ceremony domain fred hans
follow 'reference/by-hand/dta.md#With a new HSM' 1
approve recover.toml
follow 'reference/by-hand/dta.md#With a new HSM' 2

# The same loss, and only the backup folder survives. The first run stops for the approvers.
empty_machine led
cp -a domain/var/backups/dta "$MACHINE/mnt/backups"
enter alice bob carol fred gina
room+=(--share ceremony --self-signed --approver-pub xena.holder.pub --approver-pub yves.holder.pub)
if follow 'guide/operations/restore.md#Recover' 1; then exit 1; fi
approve east-recovery-2.toml
follow 'guide/operations/restore.md#Recover' 2
follow 'guide/operations/restore.md#Recover' 1

# --- With an admin set ---------------------------------------------------------------------------

new_machine admin
new_keys ann bea cleo zoe
follow 'reference/by-hand/dta.md#With an admin set' 1
enter alice bob carol ann bea cleo
room+=(--so-pin-file "$MACHINE/etc/dta/east/so-pin")
found
follow 'reference/by-hand/dta.md#With an admin set' 2
follow 'reference/by-hand/dta.md#Start' 1

enter ann bea
bring ceremony admin ann bea
follow 'reference/ceremonies/hsms.md#Reset the user PIN' 1 2 3
follow 'reference/ceremonies/hsms.md#Finish a change' 1 2
unlock ceremony

SET=$(share admin-2 admin ann | grep -oE '[0-9a-f]{32}')
follow 'reference/ceremonies/hsms.md#Renew the set' 1
follow 'reference/ceremonies/hsms.md#Reset the user PIN' 1
enter ann bea
bring admin-2 admin ann bea
follow 'reference/ceremonies/hsms.md#Renew the set' 2
follow 'reference/ceremonies/hsms.md#Finish a change' 1

# --- A reshare and drills by email ---------------------------------------------------------------

new_machine afar
rm -rf ceremony east-reshare-* east.backup ./*-request.txt ./*-drill.txt report.json taken
enter olga
dta holder new olga
dta ceremony plan --authority east --m 1 --instance east --holder-pub olga.holder.pub >plan.toml
dta ceremony run plan.toml --out ceremony --instance east
systemctl enable --now dta@east.target
SHARE=$(share ceremony unlock olga)
dta unlock --share "$SHARE" --holder-key olga.holder
enter
if dta reshare --remove olga --m 2 --add alice.holder.pub --add bob.holder.pub --add carol.holder.pub \
  --domain-m 2 --domain-pub fred.holder.pub --domain-pub gina.holder.pub --domain-pub hans.holder.pub \
  --approver-pub xena.holder.pub --approver-pub yves.holder.pub; then exit 1; fi
approve east-reshare-2.toml
enter olga
bring ceremony unlock olga
if dta reshare; then exit 1; fi
enter
receive
by_mail=(alice bob carol fred gina hans)
for name in "${by_mail[@]}"; do
  dta answer "${reshare[@]}" --holder-key "$name.holder" --dir taken --out "$name-afar.txt"
done
second_round taken "${by_mail[@]}"
dta reshare
dta backup --out east.backup

follow 'reference/by-hand/dta.md#A remote drill' 1
SHARE=$(share taken unlock alice)
follow 'reference/ceremonies/holders.md#A drill' 1
follow 'reference/by-hand/dta.md#A remote drill' 2
dta answer drill-request.txt --purpose drill --share "$(share taken unlock bob)" --holder-key bob.holder --out bob-drill.txt
dta ceremony drill --submit bob-drill.txt
MANIFEST=east-reshare-2/manifest-2.json
enter fred gina
bring taken domain fred gina
follow 'guide/ceremonies/unlocking.md#The recovery quorum' 1 2

# The founder is out, and the real holders unlock.
dta lock
if dta unlock --share "$(share ceremony unlock olga)" --holder-key olga.holder; then exit 1; fi
unlock taken

every_block_was_followed
