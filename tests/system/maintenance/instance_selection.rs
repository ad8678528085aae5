//! How a command finds its instance: by one name, or as the only one that it could mean.

use super::{TestDeployment, assert_output_contains};
use crate::instances::guided_setup::{WAITING, json, start};

#[test]
fn each_verb_finds_its_instance_by_name_and_never_guesses_among_several() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let dta = |line: &str| east.sh(&format!("dta {line} --root ."));

    // The only login is not called `login`, and only its first command has to say so.
    let issuer = format!("https://localhost:{}", super::free_port());
    dta(&format!(
        "login request {issuer} --instance shop --out request"
    ))
    .ok();
    assert_eq!(dta("login request").ok(), east.sh("cat request").ok());
    let requested = json(dta("login request --json --out again"));
    assert_eq!(requested["request"], east.sh("cat again").ok());
    let accepted = json(dta("customer accept request --yes --out answer --json"));
    assert_eq!(accepted["answer"], east.sh("cat answer").ok());
    let begin = format!(
        "login start answer --single-dta --self-signed --yes --admin kim --keep-invitation --json \
         --console http://localhost:{}",
        super::free_port()
    );
    let stopped = dta(&begin);
    let report: serde_json::Value = serde_json::from_str(&stopped.stdout).unwrap();
    assert_eq!(report["waiting_for"], "operators");
    stopped.failed(WAITING);
    let _login = start(&east.root, "shop", ["verifier", "portal", "console"]);
    super::wait_for("the login", || dta("status shop").code == 0);

    // A script that runs twice keeps its invitation.
    let first = json(dta(&begin));
    assert_eq!(first["changed"], true);
    let files = "find etc/dta/shop var/backups/dta-login -type f | sort | xargs sha256sum";
    let before = east.sh(files).ok();
    let second = json(dta(&begin));
    assert!(second["invitation"].is_null());
    assert_eq!(second["changed"], false);
    assert_eq!(east.sh(files).ok(), before);

    east.sh(&format!(
        "echo {} >invitation
         dta device enroll --invitation invitation --device kim --pin-file ../pin --ca-file etc/dta/shop/ca.pem",
        first["invitation"]
    ))
    .ok();

    // Beside a login, the only D-TA is the default.
    assert_output_contains(dta("status").ok(), "state unlocked");
    assert_output_contains(dta("backup").ok(), "var/backups/dta/east");
    assert_output_contains(dta("backup shop").ok(), "var/backups/dta-login/shop");
    dta("backup shop --out shop.db").ok();
    assert_output_contains(east.sh("head -c 15 shop.db").ok(), "SQLite format 3");
    for line in [
        "user list",
        "user --instance shop list",
        "user list --instance shop",
    ] {
        assert_output_contains(dta(line).ok(), "kim");
    }
    assert_output_contains(dta("login acknowledge").stderr, "no unknown request");
    assert_output_contains(dta("audit verify").ok(), "verified");
    assert_output_contains(dta("audit show --event customer-added").ok(), "localhost");
    assert_output_contains(dta("lock shop").failed(2), "no D-TA here is called shop");
    assert_output_contains(dta("status eats").failed(2), "name one of: east, shop");
    assert_output_contains(
        dta("user list --instance east").failed(2),
        "no login service here is called east",
    );

    // DTA_SOCKET names east in every script here. It loses against the command line.
    dta("setup west --public-authority localhost:1 --softhsm --self-signed").ok();
    for line in ["status", "lock", "customer list"] {
        assert_output_contains(dta(line).failed(2), "several D-TAs: east, west");
    }
    for line in ["audit verify", "ceremony admin status", "hsm check"] {
        assert_output_contains(dta(line).failed(2), "--instance east or --instance west");
    }
    assert_output_contains(dta("lock west").failed(1), "run/dta/west/operator.sock");
    assert_output_contains(east.sh("dta backup").ok(), "var/backups/dta/east");
    assert_output_contains(
        dta("lock east --instance west").failed(2),
        "cannot be used with",
    );
    assert_output_contains(
        east.sh("dta lock west --socket x").failed(2),
        "cannot be used with",
    );

    dta("lock east").ok();
    assert_output_contains(
        dta("status --instance east").failed(3),
        "run `dta unlock east --root",
    );
    dta(&format!(
        "unlock east {} --share ../east-shares/*.share",
        east.holder()
    ))
    .ok();
    dta("status east").ok();

    // Without any D-TA, the only login is the default.
    east.sh("mv etc/dta/east etc/dta/west .").ok();
    assert_output_contains(dta("backup").ok(), "var/backups/dta-login/shop");
    assert_eq!(json(dta("status --json"))["users"], 1);
}

#[test]
fn a_mistyped_root_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("dmeo");
    for command in ["lock east", "status", "user list", "remove east"] {
        let output = crate::common::process::run(&format!("{command} --root {root:?}"), &[]);
        let remedy = format!("check --root: none was found under {}", root.display());
        assert_output_contains(output.failed(2), &remedy);
    }
}
