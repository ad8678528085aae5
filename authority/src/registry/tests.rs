//! Tests what stops an operator's changes to the registry, and exports from it.

use operator_protocol::operator::OperatorOp;
use server_support::routes::ApiCall;
use state::CustomerPolicy;
use wire::api::{KeyRole, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::sealed::RecipientKey;

use crate::testing::TokenFlaw::{MissignsCheckpoints, Unplugged};
use crate::testing::{AuthorityRig, assert_refused};

fn with_acme() -> AuthorityRig {
    let rig = AuthorityRig::unlocked();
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
        let policy = CustomerPolicy {
            suites: vec![mpin::Suite::Ro, suite],
            ..CustomerPolicy::default()
        };
        rig.perform(OperatorOp::PolicySet {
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
        rig.perform(OperatorOp::KeyRevoke {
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
    rig.perform(OperatorOp::CustomerSuspend { name: acme() })
        .unwrap();
    let policy = CustomerPolicy {
        max_batch: 7,
        ..CustomerPolicy::default()
    };

    for op in [
        OperatorOp::CustomerResume { name: acme() },
        OperatorOp::CustomerRotate {
            name: acme(),
            suite: None,
        },
        OperatorOp::PolicySet {
            name: acme(),
            policy,
        },
    ] {
        let grant = || rig.perform(op.clone());
        rig.controller()
            .shared
            .checkpointer
            .ensure_log_signed()
            .unwrap();

        assert_refused(
            rig.with_flaw(&rig.hsm, Unplugged, grant),
            "nothing was changed",
        );
        rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], grant);
    }
}

#[test]
fn nothing_is_exported_or_opened_without_its_log_entry() {
    let rig = AuthorityRig::unlocked();
    rig.close_log();

    for op in [
        OperatorOp::Backup {},
        OperatorOp::LogKey {
            recipient: RecipientKey::derive(&[1; 32]).public(),
        },
        rig.open_hsm_change_op(
            operator_protocol::plan::HsmChangeKind::Add,
            &rig.spare.token_choice(),
        ),
        rig.open_reshare_op(&rig.hsm.token_choice()),
        OperatorOp::HsmReclaim {},
    ] {
        assert_refused(rig.perform(op), "could not be written to the audit log");
    }
}

#[test]
fn the_log_key_is_exported_only_under_a_checkpoint() {
    let rig = AuthorityRig::unlocked();
    let recipient = RecipientKey::derive(&[1; 32]).public();
    rig.perform(OperatorOp::LogKey { recipient }).unwrap();

    let log = &rig.controller().shared.log;
    assert_eq!(rig.count_logged("log-key-exported"), 1);
    assert_eq!(log.last_checkpoint().head().size, log.tree_head().size);
}

#[test]
fn an_unlogged_change_grants_nothing_and_blocks_the_next_one() {
    let rig = with_acme();
    let allow = |max_batch| {
        let policy = CustomerPolicy {
            max_batch,
            ..CustomerPolicy::default()
        };
        rig.perform(OperatorOp::PolicySet {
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
        OperatorOp::CustomerSuspend { name: acme() },
        OperatorOp::ReshareCommit {},
        OperatorOp::SplitGet { name: acme() },
    ] {
        assert_refused(rig.perform(op), "the entry could not be written");
    }
}

#[test]
fn a_database_that_the_next_start_would_not_find_is_not_changed() {
    let rig = with_acme();
    let [database, moved] = ["state.db", "moved"].map(|name| rig.config.state_dir.join(name));
    let suspend = || rig.perform(OperatorOp::CustomerSuspend { name: acme() });
    let request = audit::SignedRequestFields {
        customer: acme(),
        keyid: "key".to_owned(),
        nonce: "nonce".to_owned(),
        expires: u64::MAX,
    };

    std::fs::rename(&database, &moved).unwrap();
    assert_refused(suspend(), "was removed, moved or truncated");
    assert_refused(
        rig.controller()
            .acquire_for_request(&request, std::time::Instant::now()),
        "was removed, moved or truncated",
    );

    std::fs::rename(&moved, &database).unwrap();
    suspend().unwrap();
}

#[test]
fn a_lift_needs_the_hsm_beforehand_and_a_checkpoint_afterwards() {
    let rig = AuthorityRig::unlocked();
    let key = rig.add_customer("acme", Suite::Ro).unwrap();
    let lifter = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let body = format!(r#"{{"identity":"{}"}}"#, "ab".repeat(32));
    assert_refused(
        rig.call(&key, ApiCall::Lift, &body),
        "does not have the role lift",
    );

    rig.perform(OperatorOp::CustomerAdd {
        name: "beta".to_owned(),
        key_pem: lifter.verifying_key().to_pem(),
        suite: Suite::Ro,
        roles: vec![KeyRole::Revoke, KeyRole::Lift],
        lift_key_pem: None,
    })
    .unwrap();
    rig.call(&lifter, ApiCall::Revoke, &body).unwrap();
    let lift = || rig.call(&lifter, ApiCall::Lift, &body);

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

    let page = rig.call(&key, ApiCall::LogEntries, "").unwrap();
    assert!(
        page.contains("\"beta\"") && !page.contains("\"acme\""),
        "{page}"
    );
}

#[test]
fn the_proxies_get_a_snapshot_only_if_keys_ranges_or_origins_change() {
    let rig = with_acme();
    let snapshots = &rig.controller().shared.snapshots;
    let snapshots_for = |policy: &CustomerPolicy| {
        let before = snapshots.borrow().number;
        rig.perform(OperatorOp::PolicySet {
            name: acme(),
            policy: policy.clone(),
        })
        .unwrap();
        snapshots.borrow().number - before
    };

    let mut policy = CustomerPolicy {
        max_batch: 7,
        ..CustomerPolicy::default()
    };
    assert_eq!(snapshots_for(&policy), 0);

    policy.ip_ranges = ["192.0.2.0/24".parse().unwrap()].into();
    assert_eq!(snapshots_for(&policy), 1);
    policy.origins = ["https://acme.example".parse().unwrap()].into();
    assert_eq!(snapshots_for(&policy), 1);

    let keys = snapshots.borrow().keys.clone().unwrap();
    assert_eq!((keys[0].ranges.len(), keys[0].origins.len()), (1, 1));
}

#[test]
fn the_keyring_follows_the_disk_and_wipes_only_the_retired_secret() {
    let rig = with_acme();
    rig.add_customer("beta", Suite::Ro).unwrap();
    for op in [
        OperatorOp::CustomerRotate {
            name: acme(),
            suite: None,
        },
        OperatorOp::CustomerRetire {
            name: acme(),
            key: "k1".parse().unwrap(),
            force: false,
        },
        OperatorOp::CustomerSuspend { name: acme() },
    ] {
        rig.perform(op).unwrap();
    }

    let controller = rig.controller().acquire();
    let key = &controller.phase.ensure_unlocked().unwrap().key;
    let stored = controller.state.unlock(key).unwrap();
    let has_secret = rig.controller().shared.vault.with(|keyring| {
        assert_eq!(keyring.registry(), &stored);
        Vec::from_iter(
            stored
                .master_keys()
                .map(|key| keyring.secret_of(key).is_some()),
        )
    });
    assert_eq!(has_secret.unwrap(), [false, true, true]);
}
