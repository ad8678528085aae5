//! Attackers who would have to get past the audit log.

use std::fs;

use audit::{Checkpoint, Timestamp, VerifierKey};
use auditor::WitnessSecret;
use aws_lc_rs::signature::Ed25519KeyPair;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::shell_commands::assert_contains;
use crate::reshares::reshare_driver::ReshareDriver;

#[test]
fn a_witness_key_signs_no_checkpoint_in_the_name_of_the_log() {
    // The seed of this key is 42 42 ... 42.
    const WITNESS: &str =
        "PRIVATE+KEY+witness.example/one+dff8c666+BEJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJC";
    const NOTE: &str = include_str!("../../../crates/audit/tests/vectors/log/checkpoint");
    const LOG_KEY: &str = include_str!("../../../crates/audit/tests/vectors/log/authority.vkey");

    let log_key = VerifierKey::from_file(LOG_KEY).unwrap();
    let checkpoint = Checkpoint::open(NOTE, &log_key).unwrap();
    let witness = WitnessSecret::parse(WITNESS).unwrap();
    let now = Timestamp::from_unix_millis(1_795_200_480_000);
    let cosigned = witness.cosign(&checkpoint, None, None, now).unwrap();
    Checkpoint::open(cosigned.note(), &log_key).unwrap();

    // The witness signs a shorter log, under the log's name and key id.
    let (head, line) = NOTE.split_once("\n\n").unwrap();
    let shorter = format!("{}\n", head.replace("\n26\n", "\n25\n"));
    let (name, signature) = line.trim_end().rsplit_once(' ').unwrap();
    let key_id = &STANDARD.decode(signature).unwrap()[..4];
    let own = Ed25519KeyPair::from_seed_unchecked(&[0x42; 32])
        .unwrap()
        .sign(shorter.as_bytes());
    let as_the_log = STANDARD.encode([key_id, own.as_ref()].concat());

    for (note, reason) in [
        (
            format!("{shorter}\n{name} {as_the_log}\n"),
            "its signature does not verify",
        ),
        (
            cosigned.note().replace("\n26\n", "\n25\n"),
            "its signature does not verify",
        ),
        (
            cosigned.note().replace(line, ""),
            "it is not signed by the key of dta/",
        ),
    ] {
        assert_contains(
            Checkpoint::open(&note, &log_key).unwrap_err().to_string(),
            reason,
        );
    }
}

#[test]
fn each_change_by_an_operator_is_logged_before_its_answer_and_none_compromises_a_customer() {
    let dta = Dta::unlocked("east");
    let acme = TestCustomer::register(&[&dta], "acme");
    let operator = TestCustomer::register(&[], "own");
    let own_key = operator.arg("customer.pub");
    fs::write(dta.path("policy.toml"), "max_batch = 7").unwrap();

    let again = dta.sh(&format!("dta customer add acme --key {own_key}"));
    assert_contains(again.failed(6), "already");
    assert_eq!(
        operator.client_share(&dta, &new_identity()).problem(),
        "unknown-key"
    );

    let keyid = acme.key.verifying_key().keyid();
    let mut logged = dta.audit_entries().len();
    for (command, event) in [
        (
            &*format!("customer add own --key {own_key}"),
            "customer-added",
        ),
        ("customer suspend acme", "customer-suspended"),
        ("customer resume acme", "customer-resumed"),
        (
            "customer policy set acme --file policy.toml",
            "policy-changed",
        ),
        ("customer rotate acme", "master-key-created"),
        (
            "customer retire acme k1 --yes k1 --even-if-in-use",
            "master-key-retired",
        ),
        (&*format!("customer key revoke acme {keyid}"), "key-revoked"),
        ("backup --out east.backup", "backup-made"),
        (
            "audit export-key --yes east --out east.logkey",
            "log-key-exported",
        ),
        ("lock", "locked"),
        ("session open", "session-opened"),
        ("session close", "session-closed"),
    ] {
        dta.sh(&format!("dta {command}")).ok();

        let new = dta.audit_entries().split_off(logged);
        assert!(
            new.iter().any(|entry| entry["event"] == event),
            "{command}: {new:?}"
        );
        logged += new.len();
    }
}

#[test]
fn the_log_alone_and_the_hsm_alone_each_refuse_the_disk_from_before_a_reshare() {
    let mut dta = Dta::unlocked("older");
    dta.snapshot();
    dta.unlock(&[1, 2]);
    ReshareDriver::new(&dta, 1, 1).run().ok();
    dta.authority.take().unwrap().terminate();
    dta.sh("mv state/audit new-audit").ok();

    let put_back = |dta: &Dta, log: &str| {
        dta.sh(&format!(
            "rm -r state anchor authority.log; cp -a old-anchor anchor
             cp -a old-state state; chmod 700 state; rm -r state/audit; cp -a {log} state/audit"
        ))
        .ok();
    };
    let refusal = |dta: &Dta| {
        let mut authority = dta.spawn_authority(&[]);
        assert_eq!(authority.wait_for_end(), 6, "{}", authority.log());
        Vec::from_iter(authority.log().split_whitespace()).join(" ")
    };

    put_back(&dta, "old-state/audit");
    assert_contains(
        refusal(&dta),
        "The directory was rolled back to an older copy",
    );

    dta.hsm.kill();
    put_back(&dta, "new-audit");
    assert_contains(refusal(&dta), "audit log");

    // The threat model concedes this start, at which nothing knows of the reshare.
    put_back(&dta, "old-state/audit");
    dta.start_authority();
    assert_eq!(dta.status()["set"]["epoch"], 1);
}
