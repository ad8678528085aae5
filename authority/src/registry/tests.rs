//! Tests what stops an operator's changes to the registry, and exports from it.

#![allow(clippy::unwrap_used)]

use operator_protocol::operator::Op;
use server_support::routes::Call;
use state::Policy;
use wire::api::{Role, Suite};
use wire::keys::{Algorithm, SigningKey};
use wire::sealed::RecipientKey;

use crate::testing::Flaw::{MissignsCheckpoints, Unplugged};
use crate::testing::{Rig, assert_refused};

fn with_acme() -> Rig {
    let rig = Rig::unlocked();
    rig.add_customer("acme", Suite::Ro).unwrap();
    rig
}

fn acme() -> String {
    "acme".to_owned()
}

#[test]
fn neither_a_new_customer_nor_a_policy_gets_a_suite_that_the_manifest_lacks() {
    let rig = with_acme();
    let allow = |suite| {
        let policy = Policy {
            suites: vec![mpin::Suite::Ro, suite],
            ..Policy::default()
        };
        rig.perform(Op::PolicySet {
            name: acme(),
            policy,
        })
    };

    assert_refused(
        rig.add_customer("beta", Suite::Milagro),
        "does not allow suite MILAGRO",
    );
    assert_refused(allow(mpin::Suite::Milagro), "does not allow suite MILAGRO");
    allow(mpin::Suite::Nu).unwrap();
}

#[test]
fn a_signing_key_is_revoked_only_under_its_own_customers_name() {
    let rig = with_acme();
    let key = rig.add_customer("beta", Suite::Ro).unwrap();
    let revoke = |name| {
        rig.perform(Op::KeyRevoke {
            name,
            keyid: key.verifying_key().keyid(),
        })
    };
    let known_to_proxies = || {
        rig.controller()
            .shared
            .snapshots
            .borrow()
            .keys
            .as_ref()
            .unwrap()
            .len()
    };

    assert_refused(revoke(acme()), "customer acme has no signing key");
    assert_eq!(known_to_proxies(), 2);

    revoke("beta".to_owned()).unwrap();
    assert_eq!(known_to_proxies(), 1);
}

#[test]
fn a_grant_needs_the_hsm_beforehand_and_a_checkpoint_afterwards() {
    let rig = with_acme();
    rig.perform(Op::CustomerSuspend { name: acme() }).unwrap();
    let policy = Policy {
        max_batch: 7,
        ..Policy::default()
    };

    for op in [
        Op::CustomerResume { name: acme() },
        Op::CustomerRotate {
            name: acme(),
            suite: None,
        },
        Op::PolicySet {
            name: acme(),
            policy,
        },
    ] {
        let grant = || rig.perform(op.clone());
        rig.controller().shared.checkpointer.cover().unwrap();

        assert_refused(
            rig.with_flaw(&rig.hsm, Unplugged, grant),
            "nothing was changed",
        );
        rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], grant);
    }
}

#[test]
fn nothing_is_exported_or_opened_without_its_log_entry() {
    let rig = Rig::unlocked();
    rig.close_log();

    for op in [
        Op::Backup {},
        Op::LogKey {
            recipient: RecipientKey::derive(&[1; 32]).public(),
        },
        rig.hsm_order(
            operator_protocol::plan::PlannedChange::Add,
            &rig.spare.choice(),
        ),
        rig.reshare_order(&rig.hsm.choice()),
        Op::HsmReclaim {},
    ] {
        assert_refused(rig.perform(op), "could not be written to the audit log");
    }
}

#[test]
fn an_unlogged_change_grants_nothing_and_blocks_the_next_one() {
    let rig = with_acme();
    let allow = |max_batch| {
        let policy = Policy {
            max_batch,
            ..Policy::default()
        };
        rig.perform(Op::PolicySet {
            name: acme(),
            policy,
        })
    };
    allow(1).unwrap();
    rig.sign_reshare();
    rig.close_log();

    assert_refused(allow(2), "the change was made, but");
    let vault = &rig.controller().shared.vault;
    let served = vault.with(|keyring| {
        keyring
            .registry()
            .customers()
            .next()
            .unwrap()
            .policy
            .max_batch
    });
    assert_eq!(served.unwrap(), 1);

    for op in [
        Op::CustomerSuspend { name: acme() },
        Op::ReshareCommit {},
        Op::SplitGet { name: acme() },
    ] {
        assert_refused(rig.perform(op), "the entry could not be written");
    }
}

#[test]
fn a_database_that_the_next_start_would_not_find_is_not_changed() {
    let rig = with_acme();
    let [database, moved] = ["state.db", "moved"].map(|name| rig.config.state_dir.join(name));
    let suspend = || rig.perform(Op::CustomerSuspend { name: acme() });
    let request = audit::SignedRequest {
        customer: acme(),
        keyid: "key".to_owned(),
        nonce: "nonce".to_owned(),
        expires: u64::MAX,
    };

    std::fs::rename(&database, &moved).unwrap();
    assert_refused(suspend(), "was removed, moved or truncated");
    assert_refused(
        rig.controller()
            .occupy_for(&request, std::time::Instant::now()),
        "was removed, moved or truncated",
    );

    std::fs::rename(&moved, &database).unwrap();
    suspend().unwrap();
}

#[test]
fn a_lift_needs_the_hsm_beforehand_and_a_checkpoint_afterwards() {
    let rig = Rig::unlocked();
    let key = rig.add_customer("acme", Suite::Ro).unwrap();
    let lifter = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let body = format!(r#"{{"identity":"{}"}}"#, "ab".repeat(32));
    assert_refused(
        rig.call(&key, Call::Lift, &body),
        "does not have the role lift",
    );

    rig.perform(Op::CustomerAdd {
        name: "beta".to_owned(),
        key_pem: lifter.verifying_key().to_pem(),
        suite: Suite::Ro,
        roles: vec![Role::Revoke, Role::Lift],
        lift_key_pem: None,
    })
    .unwrap();
    rig.call(&lifter, Call::Revoke, &body).unwrap();
    let lift = || rig.call(&lifter, Call::Lift, &body);

    assert_refused(
        rig.with_flaw(&rig.hsm, Unplugged, lift),
        "the revocation was not lifted",
    );
    rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], lift);
}

#[test]
fn a_customer_reads_only_its_own_log_entries() {
    let rig = with_acme();
    let key = rig.add_customer("beta", Suite::Ro).unwrap();
    let log = &rig.controller().shared.log;
    assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));

    let page = rig.call(&key, Call::LogEntries, "").unwrap();
    assert!(
        page.contains("\"beta\"") && !page.contains("\"acme\""),
        "{page}"
    );
}
