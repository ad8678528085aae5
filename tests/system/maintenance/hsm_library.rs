//! A vendor's library that needs a Unix group or a writable path. `tests/package/production.sh` has systemd's sandbox.

use cli_support::confirmation::Question;

use super::restoring::replacement;
use super::*;
use crate::common::consent::assert_unanswered;

const DROP_IN: &str = "etc/systemd/system/dta-hsm@east.service.d/20-library.conf";

/// Makes the token `vault` in `tokens`, for a library that finds it by `etc/dta/east/hsm.env`.
const VENDOR: &str = r#"
    mkdir -p tokens etc/dta/east
    echo "directories.tokendir = $PWD/tokens" >vendor.conf
    echo "SOFTHSM2_CONF=$PWD/vendor.conf" >etc/dta/east/hsm.env
    SOFTHSM2_CONF=vendor.conf softhsm2-util --init-token --free --label vault --pin 904711 --so-pin 13579086"#;

fn init_with(label: &str) -> String {
    let module = hsm::harness::softhsm_module().unwrap();
    format!("init east --module {module:?} --token-label {label}")
}

#[test]
fn init_tries_the_library_before_it_asks_for_anything_else() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh(VENDOR).ok();
    let init = |label| east.sh(&format!("dta {} --root .", init_with(label)));

    let mistyped = init("valut").failed(5);
    assert_output_contains(&mistyped, "found no token labelled \"valut\"");
    assert_output_contains(&mistyped, "vault");
    assert_output_contains(init("vault").failed(2), "pass --pin-file");

    // The loader finds a bare name.
    let module = hsm::harness::softhsm_module().unwrap();
    let bare = east.sh(&format!(
        "mkdir lib; ln -s {module:?} lib/libvendor.so
         LD_LIBRARY_PATH=$PWD/lib dta init east --module libvendor.so --token-label vault --root ."
    ));
    assert_output_contains(bare.failed(2), "pass --pin-file");

    // The dynamic linker's own words.
    east.sh("echo text >text.so").ok();
    let broken = east.sh("dta init east --module text.so --token-label vault --root .");
    assert_output_contains(broken.failed(5), "text.so");

    east.sh("echo 'log.level = NOISY' >vendor.conf; rm -r tokens; echo directories.tokendir = /none >>vendor.conf").ok();
    assert_output_contains(init("vault").failed(5), "C_Initialize");
    assert_eq!(east.sh("ls etc/dta/east").ok().trim(), "hsm.env");
}

#[test]
fn init_tries_the_library_of_a_machine_that_is_set_up_already() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh(VENDOR).ok();
    let setup = init_with("vault").replacen("init", "setup", 1);
    east.sh(&format!(
        "dta {setup} --root . --pin-file ../pin --public-authority localhost:8443 --self-signed
         sed -i 's/\"vault\"/\"valut\"/' etc/dta/east/hsm.toml"
    ))
    .ok();

    let refused = east.sh("dta init east --root .").failed(5);
    assert_output_contains(&refused, "found no token labelled \"valut\"");
}

#[test]
fn a_restore_tries_the_library_as_its_service_would() {
    let world = TestDeployment::new();
    world.dta("east").lose();
    let (spare, restore) = replacement(&world, "spare", "east");

    let refused = spare.sh(&format!(
        "echo text >text.so; {restore} --module $PWD/text.so --token-label vault"
    ));
    assert_output_contains(
        refused.failed(5),
        "If the library needs environment variables, put them into",
    );
}

/// Root works on a private copy of /etc, with the package's users.
#[test]
fn the_group_that_a_library_is_denied_is_found_and_added_only_by_consent() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh(VENDOR).ok();
    east.sh(
        "chmod 755 .. .; cp \"$0\" program; cp -a /etc private; cp -r etc/dta private; chmod -R a+rX private/dta
         for user in dta-hsm dta-authority dta-proxy; do echo $user:x:47110:47110::/:/bin/false; done >users
         sed -i '/^dta/d' private/passwd private/group; cat users >>private/passwd
         printf 'dta-hsm:x:47110:\\nvendor:x:47111:\\n' >>private/group
         chgrp -R 47111 tokens; chmod -R g+rwX,o= tokens; chmod 644 vendor.conf",
    )
    .ok();
    let init = |flags: &str| {
        east.sh(&format!(
            "unshare --mount sh -ec 'mount --bind private /etc; mount -t tmpfs none /run; ./program {} {flags}'",
            init_with("vault")
        ))
    };
    let is_member = || east.sh("grep '^vendor:.*dta-hsm' private/group").code == 0;

    let asked = init("--yes");
    assert_unanswered(&asked, Question::GrantHsmAccess);
    assert_output_contains(&asked.stderr, "/tokens (no permission)");
    assert_output_contains(&asked.stderr, "the Unix group vendor (--hsm-group vendor)");
    assert!(!is_member());

    assert_output_contains(
        init("--hsm-group shadow").failed(2),
        "opens more than an HSM",
    );
    assert_output_contains(
        init("--hsm-group vendr").failed(2),
        "has no Unix group vendr",
    );
    assert_output_contains(
        init("--hsm-writable /srv/none/such").failed(2),
        "does not exist",
    );
    assert_output_contains(
        init("--hsm-writable /etc").failed(2),
        "the library's own directory",
    );
    assert!(!is_member());

    // A library that shows its token goes on, since it may only have wanted to write a log.
    east.sh("chmod -R o+rX tokens").ok();
    let warned = init("").failed(2);
    assert_output_contains(&warned, "shows the token, but cannot write its files");
    assert_output_contains(&warned, "(--hsm-group vendor)");
    assert_output_contains(&warned, "pass --pin-file");
    assert!(!is_member());
    east.sh("chmod -R o= tokens").ok();

    assert_output_contains(init("--hsm-group vendor").failed(2), "pass --pin-file");
    assert!(is_member());
}

#[test]
fn a_restore_grants_what_the_backup_records_only_by_consent() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let flag = format!("--hsm-writable {}", world.path().display());
    for changed in [true, false] {
        let report = json(east.sh(&format!("dta init east --root . --json {flag}")));
        assert_eq!(report["changed"], changed);
    }
    east.sh("dta backup --root .").ok();
    let recorded = fs::read_to_string(east.root.join(DROP_IN)).unwrap();
    east.lose();

    let (spare, restore) = replacement(&world, "spare", "east");
    let asked = spare.sh(&restore);
    assert_unanswered(&asked, Question::GrantHsmAccess);
    assert_output_contains(&asked.stderr, &flag);
    assert!(!spare.root.join(DROP_IN).exists());

    spare.sh(&format!("{restore} {flag}")).failed(WAITING);
    assert_eq!(
        fs::read_to_string(spare.root.join(DROP_IN)).unwrap(),
        recorded
    );

    // Whoever can write to the copy asks for more.
    let (other, restore) = replacement(&world, "other", "east");
    other
        .sh("sed -i 's/ReadWritePaths=\\\\\"-/SupplementaryGroups=shadow\\\\n&/' ../east-kept/folder/*.config")
        .ok();
    assert_output_contains(
        other.sh(&restore).stderr,
        "is not the file that was backed up",
    );

    // Nor does it pass in a folder without signatures.
    let tampered = other.sh(&format!(
        "dta audit archive --log ../east-kept/folder --out ../east-kept/folder; rm ../east-kept/folder/*.index
         {restore} --unsigned-config"
    ));
    assert_output_contains(
        &tampered.stderr,
        "20-library.conf has been edited, and is not restored",
    );
    assert!(!other.root.join(DROP_IN).exists());
}
