//! `dta restore --new-hsm`.

use super::restoring::fetch_shares;
use super::*;
use crate::common::pty::{Pty, PtyOptions};

pub(super) const DOMAIN_HOLDER: &str = "--holder-key ../dee.holder --passphrase-file ../pass";

/// Runs the command to its end, and has the customer take the new node key and the new log.
fn recover(east: &mut DeployedMachine, command: &str) {
    assert_output_contains(east.sh(command).failed(WAITING), "not running yet");
    east.start();
    let printed = east.sh(command).ok();
    assert_output_contains(&printed, "is restored and unlocked");
    assert_output_contains(&printed, "give each customer the new node key");
    assert_eq!(east.findings("audit"), "");
    east.copy();
    assert_output_contains(east.findings("backup"), "ok: ");
    assert_output_contains(east.findings("copy"), "ok: ");

    east.sh(r#"key=$(grep -v '^#' etc/dta/east/authority.vkey); cd ../acme
               sed -i "s|^node_key = .*|node_key = \"$key\"|" customer.toml; dta request accept-log --dta east --yes"#)
        .ok();
}

#[test]
fn one_command_recovers_on_the_surviving_machine_and_again_on_an_empty_one() {
    let world = TestDeployment::new();
    let people = world.machine("people", "none");
    people
        .sh("cd ..; for name in dee eve; do dta holder new $name --passphrase-file pass; done")
        .ok();
    let mut east = world.dta_with(
        "east",
        &format!("--self-signed --domain-pub ../dee.holder.pub {DOMAIN_HOLDER}"),
    );
    fetch_shares(&east).ok();
    let shares = fetch_shares(&east).ok();
    east.sh("echo '# ours' >>etc/dta/east/proxy.toml; dta backup --root .")
        .ok();

    let common = format!("--root . --yes --share ../east-shares {DOMAIN_HOLDER}");
    let restore = format!(
        "dta restore var/backups/dta/east {common} {}",
        east.holder()
    );
    let recovery = format!("{restore} --new-hsm --pins ../acme/customer.toml");
    assert_output_contains(
        east.sh(&recovery).failed(6),
        "the D-TA's authority is running",
    );
    east.servers.clear();
    east.sh("cp var/lib/dta/east/audit/journal ..; rm -r var/lib/dta-hsm/east/*")
        .ok();
    assert_output_contains(
        east.sh(&format!("{restore} --replace")).failed(1),
        "pass --new-hsm",
    );
    assert_output_contains(
        east.sh(&format!("{restore} --new-hsm")).failed(2),
        "--without-pins",
    );
    assert_output_contains(
        east.sh(&format!("{restore} --without-pins")).failed(2),
        "--new-hsm",
    );
    // A ceremony that fails leaves the old state in its place.
    assert_output_contains(
        east.sh(&recovery.replace(DOMAIN_HOLDER, "")).failed(4),
        "only 0 of the 1 recovery shares",
    );
    east.sh("cmp ../journal var/lib/dta/east/audit/journal")
        .ok();

    recover(&mut east, &recovery);
    assert_eq!(fetch_shares(&east).ok(), shares);
    east.sh("cmp ../journal var/lib/dta/east/replaced-*/audit/journal")
        .ok();
    let oldest = "dta restore $(ls var/backups/dta/east/*.backup | head -n 1) --check --root .";
    assert_output_contains(
        east.sh(oldest).failed(4),
        "before a reshare. Decrypting it requires the newest key history, or an HSM that still has the seal key of epoch 1",
    );
    east.servers.clear();
    let again = oldest.replace("--check", "--new-hsm --without-pins --yes");
    assert_output_contains(
        east.sh(&again).failed(6),
        "or a recovery took place after this backup",
    );

    // The machine is lost too, and its holder has left. The new token is named by flags, as a real one is.
    east.lose();
    let mut east = world.machine("east2", "east");
    east.sh("mkdir -p var/lib/dta-hsm/east; echo directories.tokendir = $PWD/var/lib/dta-hsm/east >conf
             SOFTHSM2_CONF=conf softhsm2-util --init-token --free --label spare --pin $(cat ../pin) --so-pin 77123456").ok();
    let recovery = format!(
        "dta restore ../east-kept/folder {common} --new-hsm --without-pins --token-label spare --pin-file ../pin \
         --authority-id $(cat ../east.id) \
         --tls-key ../east-kept/tls.key --holder-pub ../eve.holder.pub --holder-key ../eve.holder --passphrase-file ../pass"
    );
    recover(&mut east, &recovery);
    assert_eq!(fetch_shares(&east).ok(), shares);
    east.sh("grep ours etc/dta/east/proxy.toml; ls east-recovery-3/*-eve-*.share")
        .ok();
    let verified = east.sh(VERIFY_OLD_LOGS);
    assert_eq!(verified.ok().lines().count(), 2);
}

#[test]
fn the_plan_of_a_recovery_keeps_the_suites_and_a_holder_of_two_sets_without_an_edit() {
    let world = TestDeployment::new();
    let mut east = world.machine("east", "east");
    let port = free_port();
    east.sh(&format!(
        r#"(cd ..; dta holder new east --passphrase-file pass)
           dta setup east --root . --public-authority localhost:{port} --softhsm --self-signed
           echo 'some_hold_two = "some people hold shares of two sets"' >east-plan.toml
           dta ceremony plan --authority east --hsm-config etc/dta/east/hsm.toml --m 1 --holder-pub ../east.holder.pub \
             --domain-m 1 --domain-pub ../east.holder.pub | sed '/^suites/s/NU/MILAGRO/' >>east-plan.toml"#
    ))
    .ok();
    let flags = format!("--root . --yes {}", east.holder());
    east.sh(&format!("dta init east {flags}")).failed(WAITING);
    east.start();
    east.sh(&format!("dta init east {flags}; dta backup --out single"))
        .ok();
    east.servers.clear();

    let recovery =
        format!("dta restore single {flags} --new-hsm --without-pins --share east-ceremony");
    assert_output_contains(east.sh(&recovery).failed(WAITING), "not running yet");
    assert_output_contains(
        east.sh("cat east-recovery-2.toml").ok(),
        r#"suites = ["RO", "MILAGRO"]"#,
    );
}

#[test]
fn enter_keeps_the_approvers_in_a_recovery_on_an_empty_machine() {
    let world = TestDeployment::new();
    let mut east = world.machine("east", "east");
    let port = free_port();
    east.sh(&format!(
        r#"(cd ..; for name in east dee xena yves zoe; do dta holder new $name --passphrase-file pass; done)
           dta setup east --root . --public-authority localhost:{port} --softhsm --self-signed
           dta ceremony plan --authority east --hsm-config etc/dta/east/hsm.toml --m 1 --holder-pub ../east.holder.pub \
             --domain-m 1 --domain-pub ../dee.holder.pub $(printf ' --approver-pub ../%s.holder.pub' xena yves zoe) |
             sed 's/^m = 2/m = 3/' >east-plan.toml
           for name in xena yves zoe; do
             dta ceremony approve east-plan.toml --holder-key ../$name.holder --passphrase-file ../pass
           done
           sed 's/^authority = .*/authority = "west"/' east-plan.toml >../other.toml"#
    ))
    .ok();
    let found = format!(
        "dta init east --root . --yes {} {DOMAIN_HOLDER}",
        east.holder()
    );
    east.sh(&found).failed(WAITING);
    east.start();
    east.sh(&format!(
        "{found}; dta backup --out single; dta backup --root ."
    ))
    .ok();
    east.note_authority_id();
    east.servers.clear();

    let spare = world.machine("spare", "east");
    let begin = |source: &str| {
        let place = PtyOptions {
            directory: &spare.root,
            environment: &[],
            term: "dumb",
        };
        let line = format!(
            "restore {source} --root . --new-hsm --without-pins --tls-key ../east/etc/dta/east/tls.key"
        );
        let mut terminal = Pty::start(place, &line);
        if !source.ends_with("single") {
            terminal.answer("Is it the same authority id? [y/N]", "y");
        }
        terminal.answer("Restore it? [y/N]", "y");
        terminal
    };
    let keep = |mut terminal: Pty| {
        terminal.expect("The approvers are xena, yves, zoe.");
        terminal.answer("Enter keeps these. [y/N]", "");
        assert_output_contains(terminal.end().stdout, "to the approvers");

        let approval = |file: PathBuf| {
            ceremony::cli::current_set_plan::read(&file)
                .unwrap()
                .approval
                .unwrap()
        };
        assert_eq!(
            approval(spare.root.join("east-recovery-2.toml")),
            approval(east.root.join("east-plan.toml"))
        );
    };
    keep(begin("../east/var/backups/dta/east"));

    // A script keeps them too, unless it says otherwise.
    for (name, flag, count) in [("keeping", "", 3), ("dropping", "--no-approvers", 0)] {
        let scripted = world.machine(name, "east");
        let output = scripted.sh(&format!(
            "dta restore ../east/var/backups/dta/east --root . --new-hsm --without-pins --yes {flag} \
               --authority-id $(cat ../east.id) \
               --tls-key ../east/etc/dta/east/tls.key"
        ));
        let plan = fs::read_to_string(scripted.root.join("east-recovery-2.toml")).unwrap();
        assert_eq!(
            plan.matches("[[approval.approvers]]").count(),
            count,
            "{output:?}"
        );
    }

    // A single file has no plan, like the folder of an earlier release.
    spare
        .sh("rm east-recovery-2.toml etc/dta/east/intent.json")
        .ok();
    let script = "dta restore ../east/single --root . --new-hsm --without-pins --yes \
                  --tls-key ../east/etc/dta/east/tls.key";
    assert_output_contains(spare.sh(script).failed(2), "or pass --no-approvers");
    spare
        .sh("test ! -e east-recovery-2.toml; rm -f etc/dta/east/intent.json")
        .ok();
    spare.sh("cp ../east/east-plan.toml ../other.toml .").ok();
    keep(begin("../east/single"));
}
