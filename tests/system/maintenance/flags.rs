//! A flag of a guided command takes effect or is refused, and an initial key ceremony has its sets and its HSM's user.

use super::*;

#[test]
fn a_corrected_flag_takes_effect_before_the_initial_ceremony_and_is_refused_after_it() {
    let world = TestDeployment::new();
    let mut east = world.machine("east", "east");
    east.sh("for name in ann ben dora xena yves; do dta holder new $name --passphrase-file ../pass; done
             for name in one two; do openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
               -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE -keyout $name.key -out $name.pem; done")
        .ok();
    let root = east.root.clone();
    let found = |flags: &str| {
        let line = format!("init east --root . --yes --holder-pub ann.holder.pub {flags}");
        crate::instances::install::run_line(&root, &line)
    };
    let first = format!(
        "--public-authority localhost:{} --softhsm --tls-cert one.pem",
        free_port()
    );
    assert_output_contains(
        found(&format!("{first} --tls-key two.key")).failed(1),
        "does not match any certificate",
    );
    assert!(!east.root.join("etc").exists());
    let people = "--domain-pub dora.holder.pub --approver-pub xena.holder.pub --approver-pub yves.holder.pub";
    assert_output_contains(
        found(&format!("{first} --tls-key one.key {people}")).failed(WAITING),
        "dta ceremony approve east-plan.toml",
    );
    assert_output_contains(
        found("--domain-pub ben.holder.pub").failed(6),
        "does not match --domain-pub",
    );

    east.sh("for name in xena yves; do dta ceremony approve east-plan.toml --holder-key $name.holder --passphrase-file ../pass; done").ok();
    let keys = "--holder-key ann.holder --passphrase-file ../pass --holder-key dora.holder --passphrase-file ../pass";
    let corrected = format!("--tls-cert two.pem --tls-key two.key {people} {keys}");
    found(&corrected).failed(WAITING);
    east.start();
    let done = found(&corrected).ok();
    assert_output_contains(&done, "keep these off-site: - the folder");
    assert_output_contains(
        &done,
        "Remaining tasks, which `dta doctor` also reports: - copy: no off-site backup is configured",
    );
    assert_output_contains(&done, "the recovery quorum's drill is overdue");
    east.sh("cmp two.pem etc/dta/east/fullchain.pem; cmp east-ceremony/authority.vkey etc/dta/east/authority.vkey").ok();

    for (flag, code, printed) in [
        (
            "--tls-cert one.pem --tls-key one.key",
            4,
            "callers trust another CA",
        ),
        ("--tls-key one.key", 1, "does not match any certificate"),
        ("--self-signed", 4, "callers trust another CA"),
        (
            "--listen 127.0.0.1:1",
            6,
            "--listen can no longer be applied",
        ),
        (
            "--anchor-dir other",
            6,
            "--anchor-dir can no longer be applied",
        ),
        ("--module one.pem", 6, "--module can no longer be applied"),
        (
            "--token-label other",
            6,
            "--token-label can no longer be applied",
        ),
        (
            "--pin-file ../pin",
            6,
            "--pin-file can no longer be applied",
        ),
        (
            "--so-pin-file ../pin",
            6,
            "--so-pin-file cannot take effect",
        ),
        (
            "--holder-pub ben.holder.pub",
            6,
            "does not match --holder-pub",
        ),
        ("--m 2", 6, "does not match --m"),
        (
            "--plan other.toml",
            6,
            "cannot be checked without other.toml",
        ),
        ("--out other", 6, "records are not in other"),
    ] {
        assert_output_contains(found(flag).failed(code), printed);
    }
}

#[test]
fn out_replaces_only_an_empty_file_or_an_earlier_output_of_its_command() {
    let world = TestDeployment::new();
    let login = world.machine("login", "login");
    let request = "dta login request http://localhost:1 --root . --out";
    let accept = "dta customer accept request --root . --yes --out";
    let refuses = |command: &str, file: &str| {
        login.sh(&format!("cp {file} before")).ok();
        assert_output_contains(
            login.sh(&format!("{command} {file}")).failed(6),
            "is not an earlier output of this command",
        );
        login.sh(&format!("cmp {file} before")).ok();
    };

    login
        .sh("dta holder new ann --passphrase-file ../pass")
        .ok();
    refuses(request, "ann.holder");
    assert!(!login.root.join("etc").exists());

    login.sh("touch request").ok();
    for _ in 0..2 {
        login.sh(&format!("{request} request")).ok();
    }
    login.sh("cat request ann.holder >both").ok();
    refuses(request, "both");

    // No D-TA runs here, so the refusal comes before any call to one.
    refuses(accept, "ann.holder");
    refuses(accept, "request");
}

#[test]
fn a_login_that_is_set_up_refuses_each_flag_that_says_something_else() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let login = world.login(&[&east, &west]);
    let start = |flags: &str| {
        login.sh(&format!(
            "dta login start ../east.answer ../west.answer --root . {flags}"
        ))
    };
    let own = "../east/etc/dta/east/tls";
    for flags in [
        "--console http://localhost:1234",
        "--console-listen 127.0.0.1:1234",
        &format!("--console-cert {own}.pem --console-key {own}.key"),
        "--listen 127.0.0.1:1234",
        "--balancer 192.0.2.1",
        "--database postgres://a@localhost/b",
        "--recovery-key other",
        "--admin mallory",
    ] {
        let flag = flags.split(' ').next().unwrap();
        assert_output_contains(
            start(flags).failed(6),
            &format!("{flag} can no longer be applied"),
        );
    }
    start(&format!("--tls-cert {own}.pem --tls-key {own}.key")).failed(4);
    start("--self-signed --recovery-key ../recovery-key --admin kim").ok();

    let plain =
        "dta login request http://localhost:1 --instance plain --customer plain --root . --out ../plain
        dta customer accept ../plain --yes --socket ../east/run/dta/east/operator.sock --out answer
        dta login start answer --single-dta --instance plain --root . --yes --admin kim --self-signed";
    let console = format!(" --console http://localhost:{}", free_port());
    assert_output_contains(
        login.sh(&(plain.to_owned() + &console)).failed(2),
        "this portal does not use TLS",
    );
}

#[test]
fn an_hsm_is_checked_as_the_user_who_will_use_it() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh("dta setup east --root . --public-authority localhost:1 --softhsm --self-signed; chmod 755 ..").ok();
    let check = || {
        east.sh(
            "cp \"$0\" program; ./program hsm check --config etc/dta/east/hsm.toml --user nobody",
        )
    };
    let refused = check();
    assert_output_contains(&refused.stdout, "usermod -aG GROUP dta-hsm");
    refused.failed(5);
    east.sh("chown -R nobody var/lib/dta-hsm").ok();
    assert_output_contains(check().ok(), "the library was loaded as nobody");

    let as_nobody = east.sh(
        "chmod -R a+rX etc; setpriv --reuid nobody ./program hsm check --config etc/dta/east/hsm.toml --user root",
    );
    assert_output_contains(as_nobody.failed(2), "only root can test as another user");
}

#[test]
fn setup_takes_a_single_d_ta_only_with_the_flag() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    restoring::fetch_shares(&east).ok();

    let login = world.machine("login", "login");
    let setup = format!(
        "dta setup login --root . --self-signed --customer ../acme/customer.toml --issuer https://localhost:{}",
        free_port()
    );
    assert_output_contains(login.sh(&setup).failed(2), "--single-dta");
    assert!(!login.root.join("etc").exists());
    login.sh(&format!("{setup} --single-dta")).ok();
}

#[test]
fn a_flag_that_a_plan_or_a_request_leaves_without_effect_is_a_usage_error() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let mut spare = world.machine("spare", "spare");
    spare
        .sh("dta setup spare --root . --public-authority localhost:8444 --softhsm --self-signed
             dta ceremony plan --authority spare --root . --m 1 --holder-pub ../east.holder.pub >plan.toml")
        .ok();
    let holder = east.holder();
    let initialised = spare.sh(&format!(
        "dta ceremony run plan.toml --root . --instance spare --out new {holder} --so-pin-file ../pin"
    ));
    assert_output_contains(
        initialised.failed(2),
        "--so-pin-file has no effect for a plan without an admin set",
    );

    spare.servers = vec![scenarios::serve(&spare, "hsm")];
    east.sh(
        "dta hsm plan --add --hsm-socket $(realpath ../spare/run/dta/spare/hsm.sock) >add.toml
             dta lock; dta session open; dta session request --out request.txt",
    )
    .ok();
    let own = format!("--share ../east-shares/*.share {holder}");
    let answer = format!("answer request.txt --purpose unlock --out answer.txt {own}");
    let example = "app example --issuer https://login.invalid --secret-file missing";

    for (command, flag, refusal) in [
        (
            "app new-key --out key.pem",
            "--root .",
            "--instance or --root has no effect in this command",
        ),
        (
            example,
            "--config c",
            "--config has no effect in this command",
        ),
        (
            "ceremony check add.toml",
            "--root .",
            "has no effect for a change of HSMs",
        ),
        (
            "ceremony script east-plan.toml",
            "--manifest ../east-shares/manifest.json",
            "--manifest has no effect for an initial key ceremony",
        ),
        (
            &format!("holder duplicate --copy 2 {own}"),
            "--without-key",
            "--without-key has no effect without --onto paper",
        ),
        (
            &answer,
            "--own-copy",
            "--own-copy has no effect for a request whose purpose is unlock",
        ),
        (
            &answer,
            "--waive ann",
            "--waive has no effect for a request whose purpose is unlock",
        ),
    ] {
        assert_output_contains(east.sh(&format!("dta {command} {flag}")).failed(2), refusal);
    }
}
