//! What a D-TA's backup takes, when one is created, and what becomes of the off-site backup.

use super::*;

const FOLDER: &str = "var/backups/dta/east";

fn add_customer(east: &DeployedMachine, name: &str) -> CommandOutput {
    east.sh(&format!(
        "dta request new-key --out {name}.key >/dev/null; dta customer add {name} --key {name}.pub --json"
    ))
}

fn sets(east: &DeployedMachine) -> usize {
    east.sh(&format!("ls {FOLDER}/*.config"))
        .ok()
        .lines()
        .count()
}

#[test]
fn a_change_is_backed_up_by_its_command_or_else_the_doctor_fails() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.copy();

    let added = add_customer(&east, "acme");
    assert_output_contains(&added.stderr, "The backup is in");
    assert_eq!(json(added)["name"], "acme");
    let changed =
        east.sh("echo 'max_batch = 7' >policy; dta customer policy set acme --file policy");
    assert_output_contains(&changed.stderr, "run `dta backup east");
    assert_output_contains(
        east.findings("copy"),
        "fail: the last off-site backup does not include the latest change",
    );
    east.copy();

    // Neither a refusal nor a customer's revocation calls for a backup.
    east.sh("dta customer rotate nobody").failed(4);
    east.sh(
        "echo 'key_file = \"acme.key\"' >customer.toml
             dta customer show acme --json | jq -r .customer_toml | sed '/^url/a ca_file = \"etc/dta/east/ca.pem\"' >>customer.toml
             dta request revoke --identity $(printf %064d 1)",
    )
    .ok();
    assert_eq!(east.upkeep(), ["ok", "ok"]);
    assert_eq!(sets(&east), 3);

    // No restore takes a backup without this file.
    east.sh("mv etc/dta/east/hsm.toml .").ok();
    let suspended = east.sh("dta customer suspend acme --json");
    assert_output_contains(
        &suspended.stderr,
        "warning: the last change is not backed up",
    );
    assert_eq!(json(suspended)["status"], "suspended");
    east.sh("mv hsm.toml etc/dta/east; dta lock").ok();
    let doctor = east.sh("dta doctor --root .").stdout;
    assert_output_contains(&doctor, "does not include the latest change");
    let levels = doctor.lines().filter_map(|line| {
        let labels = ["  ok ", "  next ", "  WARN ", "  FAIL "];
        labels.iter().position(|label| line.starts_with(label))
    });
    let levels = Vec::from_iter(levels);
    assert!(
        levels.is_sorted() && levels[0] == 0 && levels.ends_with(&[3]),
        "{doctor}"
    );
    assert_output_contains(
        east.findings("backup"),
        "run `dta unlock --instance east --root",
    );

    east.sh(&format!(
        "dta unlock --share ../east-shares/*.share {}",
        east.holder()
    ))
    .ok();
    assert_eq!(east.upkeep(), ["ok", "fail"]);

    assert_output_contains(
        east.sh("dta backup copied --root . --began-with acme.pub")
            .failed(4),
        "acme.pub does not name a backup",
    );
    east.sh(&format!(
        "truncate -s -1 $(ls {FOLDER}/*.backup | tail -n 1)"
    ))
    .ok();
    assert_output_contains(
        east.findings("backup"),
        "warn: the last backup is incomplete, damaged or missing",
    );
}

#[test]
fn a_wrong_clock_neither_hides_the_last_backup_nor_prunes_it_and_the_off_site_backup_loses_nothing()
{
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(&format!(
        "cd {FOLDER}; for end in backup config index; do mv *.$end nightly-2999-12-31T235959.$end; done"
    ))
    .ok();
    add_customer(&east, "acme").ok();
    let chosen = json(east.sh(&format!("dta restore {FOLDER} --check --json")));
    assert_output_contains(
        east.sh(&format!("dta backup inspect {}", chosen["backup"]))
            .ok(),
        "customers 1,",
    );

    let copy_and_note = || {
        east.copy();
        east.sh(&format!("diff -r -x 'last-*' {FOLDER} ../away/east"))
            .ok();
        east.sh("dta restore ../away/east --check; find ../away/ -type f -exec sha256sum {} + | cut -c-64 | tee now >>ever").ok();
        assert_eq!(east.sh("grep -vxFf now ever || true").ok(), "");
    };
    // A year seems to pass between two backups, and none is dropped for that.
    let before = sets(&east);
    for _ in 0..7 {
        copy_and_note();
        east.sh(&format!(
            "touch -d '1 year ago' {FOLDER}/nightly-*; dta backup"
        ))
        .ok();
    }
    assert_eq!(sets(&east), before + 7);

    // The copy keeps what the folder has dropped.
    east.sh(&format!("ls -d {FOLDER}/nightly-* | head -3 | xargs rm"))
        .ok();
    copy_and_note();

    // Of one day's 150 backups, the first stays beside the newest hundred.
    east.sh(&format!(
        "cd {FOLDER}; touch nightly-* now; touch -r now $(seq -f 'nightly-2020-01-01T0%g00' 100 349 | grep 'T0.[0-4]' | sed 's/.*/&.backup &.config/')
         dta backup; ls nightly-2020-01-01T010000.backup"
    )).ok();
    assert_eq!(sets(&east), 101);

    east.sh(&format!("rm -r {FOLDER}; dta backup")).failed(1);
    assert_output_contains(east.try_copy().failed(4), "rename the off-site folder");
    east.sh("mv ../away/east ../away/east-before").ok();
    copy_and_note();
}

#[test]
fn a_backup_takes_only_what_is_needed_or_named_even_through_links() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(r#"mv etc/dta/east volume; ln -s "$PWD/volume" etc/dta/east; cd volume; mkdir vendor ../pki; ln -s ../pki pki
               mv tls.pem pki; sed -i s,east/tls.pem,east/pki/tls.pem, proxy.toml; cp hsm.toml spare.toml
               for file in site.pfx pin.bak hsm-notes.toml ca.request vendor/password; do echo 'a = "SECRET"' >$file; done
               ln -s ../var/lib/dta/east state; echo slot >vendor/client.conf; ln -s pin alias
               printf '# The vendor\r\nvendor/client.conf\r\n../../../../pass\r\nalias\r\ntls.key\r\n' >backup-files"#).ok();

    let printed = east.sh("dta backup").ok();
    assert_output_contains(&printed, "warning: line 3 of");
    assert!(!printed.contains("\"state\""), "{printed}");
    for name in ["site.pfx", "vendor/password", "tls.key", "alias"] {
        assert_output_contains(
            printed.split_once("leaves out").unwrap().1,
            &format!("{name:?}"),
        );
    }
    east.sh(&format!(
        "! grep -r -e SECRET -e 'PRIVATE KEY' -f volume/pin {FOLDER}"
    ))
    .ok();

    east.lose();
    let (mut east, restore) = restoring::replacement(&world, "east2", "east");
    east.sh(&restore).failed(WAITING);
    east.start();
    east.sh(&restore).ok();
    east.sh("cd etc/dta/east; ls vendor/client.conf spare.toml backup-files ca.pem authority.vkey")
        .ok();
}

#[test]
fn nothing_is_copied_into_a_missing_mount_or_over_a_later_backup() {
    let world = TestDeployment::new();
    let east = world.dta("east");

    east.sh("mv ../away ../unmounted").ok();
    assert_output_contains(east.try_copy().failed(4), "this machine's own file system");
    east.sh("mkdir ../away").ok();
    assert_output_contains(east.try_copy().failed(4), "mount another machine's disk");
    east.sh("rmdir ../away; mv ../unmounted ../away").ok();
    east.begin_copy();
    assert_output_contains(east.findings("copy"), "no backup has been copied off-site");

    // A copy whose backup we have pruned is no later one.
    east.copy();
    east.sh(&format!(
        "old=$(ls {FOLDER}/nightly-*); mv etc/dta/east/copy-backup .; dta backup; rm $old"
    ))
    .ok();
    east.copy();

    east.sh(&format!("cp -a {FOLDER} snapshot")).ok();
    add_customer(&east, "acme").ok();
    east.copy();
    east.sh(&format!(
        "cp -a ../away/east before; rm -r {FOLDER}; mv snapshot {FOLDER}"
    ))
    .ok();
    assert_output_contains(
        east.try_copy().failed(4),
        "`dta restore ../away/east --backup nightly-",
    );
    assert_output_contains(
        east.sh("dta backup copied --root . --check ../away/east")
            .failed(4),
        "which is not on this machine",
    );
    east.sh("diff -r before ../away/east").ok();
}

#[test]
fn memory_is_no_place_for_a_copy_and_a_disk_of_the_machine_is_not_off_site() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh("dta setup east --root . --public-authority localhost:8444 --softhsm --self-signed")
        .ok();
    let check = |destination: &str| {
        east.sh(&format!(
            "dta backup copied east --root . --json --check {destination}"
        ))
    };

    // The machine's directory is either in /dev/shm or on a disk, and the other of the two is a further file system.
    if east.root.starts_with("/dev/shm") {
        assert_output_contains(check("/dev/copies").failed(4), "in this machine's memory");
        let on_a_disk = check("/var/tmp/copies");
        assert_output_contains(&on_a_disk.stderr, "is not on NFS, SMB or sshfs");
        assert_eq!(json(on_a_disk)["local_disk"], true);
    } else {
        assert_output_contains(
            check("/dev/shm/copies").failed(4),
            "in this machine's memory",
        );
    }
}

#[test]
fn an_hsm_that_cannot_be_backed_up_needs_a_recovery_quorum_or_a_second_hsm() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let label = json(east.sh("dta hsm list --json"))["hsms"][0]["key"].take();

    for library in ["libtpm2_pkcs11.so", "yubihsm_pkcs11.so"] {
        east.sh(&format!(
            r#"module=$(sed -n 's/^module = "\(.*\)"/\1/p' etc/dta/east/hsm.toml)
               ln -s $module {library}; sed -i "s,$module,$PWD/{library}," etc/dta/east/hsm.toml"#
        ))
        .ok();
        let findings = east.findings("kept");
        assert_output_contains(
            &findings,
            "cannot be backed up, and losing it would lose every master secret; add a recovery quorum",
        );
        assert_output_contains(&findings, "--kept pin");
        assert!(!findings.contains("seal key"), "{findings}");
    }

    let recorded = east.sh(&format!("dta backup copied --root . --kept {label}"));
    assert_output_contains(
        recorded.failed(4),
        "is not on the list of items to keep off-site",
    );
}

/// Runs each command by which the doctor wants something recorded as kept, and returns the items.
fn keep_what_is_asked(east: &DeployedMachine) -> Vec<String> {
    let mut items = Vec::new();
    for command in east.findings("kept").split('`') {
        if command.starts_with("dta backup copied") {
            east.sh(command).ok();
            items.extend(command.split(" --kept ").skip(1).map(str::to_owned));
        }
    }
    items
}

#[test]
fn the_doctor_asks_for_each_item_until_it_is_kept_and_again_when_it_changes() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    assert_eq!(east.findings("kept").lines().count(), 1);
    assert_output_contains(
        east.sh("dta backup copied --root . --kept pin --kept token")
            .failed(4),
        "\"token\" is not on the list",
    );

    // With its library under another name, the D-TA is no trial.
    east.sh(
        r#"module=$(sed -n 's/^module = "\(.*\)"/\1/p' etc/dta/east/hsm.toml)
               ln -s $module vendor.so; sed -i "s,$module,$PWD/vendor.so," etc/dta/east/hsm.toml"#,
    )
    .ok();
    let first = keep_what_is_asked(&east);
    assert_eq!(first[1..], ["pin"]);
    let left = east.findings("kept");
    assert_output_contains(&left, "warn: no drill has verified");
    assert_output_contains(&left, "warn: the D-TA needs 1 of 1 shares");
    assert_eq!(left.lines().count(), 2, "{left}");
    assert_eq!(east.upkeep(), ["ok", "next"]);

    // A token's copy has the PIN of its time.
    east.sh("touch -d yesterday etc/dta/east/pin").ok();
    assert_eq!(keep_what_is_asked(&east), first);
    fs::write(east.root.join(FOLDER).join("kept"), b"\xff\0").unwrap();
    assert_eq!(keep_what_is_asked(&east), first);

    east.sh("mkdir -p etc/systemd/system/dta-hsm@.service.d; umask 077; : >etc/systemd/system/dta-hsm@.service.d/vendor.conf
             cd etc/dta/east; chmod 600 hsm.env; echo 'PRIVATE KEY' >'client key'; printf 'client key\\npin\\n' >backup-files
             dta backup").ok();
    let files = keep_what_is_asked(&east);
    assert_eq!(files[..2], ["'client key'", "hsm.env"]);
    assert_output_contains(&files[2], "vendor.conf");
    east.sh("cd etc/dta/east; touch client.conf client.log; printf '\\nCONF=%s.conf\\nLOG=%s.log\\n' $PWD/client $PWD/client >>hsm.env").ok();
    assert_eq!(keep_what_is_asked(&east), ["client.conf", "hsm.env"]);

    let key = east.holder();
    let reshared = east.sh(&format!(
        "dta holder new heir --passphrase-file ../pass
         dta ceremony plan --authority east --m 1 --root . --holder-pub ../east.holder.pub --holder-pub heir.holder.pub \
           --succeeds ../east-shares/manifest.json >reshare.toml
         dta ceremony reshare reshare.toml --out new --share ../east-shares/*.share {key} --holder-key heir.holder --passphrase-file ../pass 2>&1"
    )).ok();
    let second = keep_what_is_asked(&east);
    assert!(second.len() == 1 && second[0] != first[0], "{second:?}");
    assert_output_contains(reshared, &format!("--kept {}", second[0]));

    east.sh(&format!(
        "dta backup --out drill.backup; cp new/*-east-*.share own.share
         dta ceremony drill --backup drill.backup --share own.share {key}"
    ))
    .ok();
    assert_output_contains(east.findings("kept"), "ok: you have confirmed");

    east.servers.clear();
    east.sh("rm -r var/lib/dta-hsm/east/*").ok();
    let ways = east.findings("kept");
    assert_output_contains(
        &ways,
        &format!("an HSM backup that contains the seal key {}", second[0]),
    );
    assert!(!ways.contains("recovery quorum"), "{ways}");
}

#[test]
fn only_a_drilled_recovery_quorum_stands_in_for_the_seal_key_and_the_pin() {
    let world = TestDeployment::new();
    let dora = "--holder-key ../dora.holder --passphrase-file ../pass";
    world
        .machine("laptop", "dora")
        .sh("cd ..; dta holder new dora --passphrase-file pass")
        .ok();
    let east = world.dta_with(
        "east",
        &format!("--self-signed --domain-pub ../dora.holder.pub {dora}"),
    );
    east.sh(&format!(
        "dta backup --out drill.backup; dta ceremony drill --own-copy --backup drill.backup --share ../east-shares/*-east-*.share {}",
        east.holder()
    ))
    .ok();
    assert_output_contains(east.findings("kept"), "--kept pin");

    east.sh(&format!(
        "dta ceremony drill --own-copy --domain --backup drill.backup --out report.json --share ../east-shares/*-dora-*.share {dora}
         dta ceremony drill --record report.json"
    ))
    .ok();
    assert_output_contains(
        east.findings("kept"),
        "ok: the unlock holders and the recovery quorum have passed a drill",
    );
}

#[test]
fn only_a_dtas_full_state_disk_calls_for_an_archive() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let login = world.login(&[&east, &world.dta("west")]);

    for (machine, disk, remedy) in [
        (
            &east,
            "var/lib/dta/east",
            "`dta audit archive --out DIR --remove",
        ),
        (&east, "var/lib/dta-anchor/east", "enlarge the disk"),
        (&login, "var/lib/dta-login/login", "enlarge the disk"),
    ] {
        let printed = machine.sh(&format!(
            r#"unshare --map-root-user --mount sh -ec 'mount -t tmpfs -o size=64k none {disk}; "$0" doctor --root . --json' "$0" |
               jq -r '.findings[] | select(.what | endswith("{disk} has 0 MiB free")).remedy'"#
        ));
        assert_output_contains(printed.ok(), remedy);
    }
}
