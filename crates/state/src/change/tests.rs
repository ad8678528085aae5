//! Successful changes, refused changes, and changes on a full disk.

use super::*;
use crate::policy::PermitWindow;
use crate::testing::{TestKeyMaterial, customer, now, signing_key};

/// An open, unlocked D-TA.
struct RegistryChangeFixture {
    state: StateDir,
    key: SealingKey,
    _directory: tempfile::TempDir,
}

fn open() -> RegistryChangeFixture {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let state = world.create(&directory.path().join("dta")).unwrap();
    RegistryChangeFixture {
        state,
        key: world.key(),
        _directory: directory,
    }
}

fn bank() -> CustomerId {
    "bank".parse().unwrap()
}

#[test]
fn each_change_is_the_next_generation_and_is_there_after_reopening() {
    let RegistryChangeFixture {
        mut state,
        key,
        _directory,
    } = open();
    let added = state.add_customer(&key, customer("bank")).unwrap();
    assert_eq!(added.generation, 1);
    let added = state
        .add_signing_key(&key, &bank(), signing_key(1), now())
        .unwrap();
    assert_eq!(added.generation, 2);
    let keyid = added.output.keyid.clone();
    let revoked = state.revoke_signing_key(&key, &keyid, now()).unwrap();
    assert_eq!(
        (revoked.generation, revoked.output.revoked_at),
        (3, Some(now()))
    );
    let suspended = state
        .set_status(&key, &bank(), CustomerStatus::Suspended)
        .unwrap();
    assert_eq!(suspended.generation, 4);
    let policy = CustomerPolicy {
        permit_window_days: PermitWindow::new(31).unwrap(),
        ..CustomerPolicy::default()
    };
    let change = state.set_policy(&key, &bank(), policy.clone()).unwrap();
    assert_eq!(change.generation, 5);

    let path = state.path().to_owned();
    drop(state);
    let registry = StateDir::open(&path).unwrap().unlock(&key).unwrap();
    assert_eq!(registry, change.changed);
    assert_eq!(registry.generation(), 5);
    let customer = registry.customer(&bank()).unwrap();
    assert_eq!(
        (customer.status, &customer.policy),
        (CustomerStatus::Suspended, &policy)
    );
    assert!(registry.signing_key(&keyid).unwrap().revoked_at.is_some());
    assert_eq!(registry.signing_keys_of(&bank()).count(), 1);
    let served: Vec<_> = registry.served_keys_of(&bank()).collect();
    assert_eq!(served.len(), 1);
    assert_eq!(served[0].version, MasterKeyVersion::FIRST);
}

#[test]
fn every_customer_gets_a_master_secret_of_its_own() {
    let RegistryChangeFixture {
        mut state,
        key,
        _directory,
    } = open();
    let one = state.add_customer(&key, customer("one")).unwrap();
    let two = state.add_customer(&key, customer("two")).unwrap();
    assert_ne!(
        one.output.secret.to_be_bytes(),
        two.output.secret.to_be_bytes()
    );
    assert_eq!(
        one.output.key.commitment,
        one.output.secret.commitment().to_compressed()
    );
    for key_row in state.unlock(&key).unwrap().master_keys() {
        let opened = key.open_master(key_row).unwrap();
        assert_eq!(opened.commitment().to_compressed(), key_row.commitment);
    }
}

#[test]
fn conflicting_changes_are_refused_and_change_nothing() {
    let RegistryChangeFixture {
        mut state,
        key,
        _directory,
    } = open();
    let mut first = customer("bank");
    first.signing_keys = vec![signing_key(1)];
    state.add_customer(&key, first).unwrap();
    let keyid = signing_key(1).keyid;
    let refused: [(RegistryChangeError, &str, u8); 7] = [
        (
            state.add_customer(&key, customer("bank")).unwrap_err(),
            "customer bank already exists",
            6,
        ),
        (
            state
                .set_status(&key, &bank(), CustomerStatus::Active)
                .unwrap_err(),
            "customer bank is already active",
            6,
        ),
        (
            state
                .set_policy(&key, &"shop".parse().unwrap(), CustomerPolicy::default())
                .unwrap_err(),
            "there is no customer shop",
            1,
        ),
        (
            state
                .add_signing_key(&key, &bank(), signing_key(1), now())
                .unwrap_err(),
            "signing key key-------------000001 is already registered to customer bank",
            6,
        ),
        (
            {
                let mut other = customer("shop");
                other.signing_keys = vec![signing_key(1)];
                state.add_customer(&key, other).unwrap_err()
            },
            "signing key key-------------000001 is already registered to customer bank",
            6,
        ),
        (
            {
                let mut twice = customer("shop");
                twice.signing_keys = vec![signing_key(2), signing_key(2)];
                state.add_customer(&key, twice).unwrap_err()
            },
            "signing key key-------------000002 is already registered to customer shop",
            6,
        ),
        (
            state
                .revoke_signing_key(&key, &signing_key(9).keyid, now())
                .unwrap_err(),
            "there is no signing key key-------------000009",
            1,
        ),
    ];
    for (error, message, code) in refused {
        assert_eq!(
            (error.to_string().as_str(), error.exit_code()),
            (message, code)
        );
    }
    assert_eq!(crate::registry_tables::read_root(&state.db).unwrap().0, 1);
    state.revoke_signing_key(&key, &keyid, now()).unwrap();
    assert_eq!(
        state
            .revoke_signing_key(&key, &keyid, now())
            .unwrap_err()
            .to_string(),
        "signing key key-------------000001 is already revoked"
    );
    assert_eq!(
        state
            .add_signing_key(&key, &bank(), signing_key(1), now())
            .unwrap_err()
            .to_string(),
        "signing key key-------------000001 is already registered to customer bank"
    );
}

#[test]
fn keys_and_policies_that_make_no_sense_are_refused() {
    let RegistryChangeFixture {
        mut state,
        key,
        _directory,
    } = open();
    state.add_customer(&key, customer("bank")).unwrap();
    let mut message = |change: fn(&mut NewSigningKey)| {
        let mut new = signing_key(1);
        change(&mut new);
        state
            .add_signing_key(&key, &bank(), new, now())
            .unwrap_err()
            .to_string()
    };
    assert_eq!(
        message(|new| new.roles.clear()),
        "signing key key-------------000001 has no role"
    );
    assert_eq!(
        message(|new| new.not_after = Some(now())),
        "signing key key-------------000001 expires before it becomes valid"
    );
    assert_eq!(
        message(|new| {
            new.not_before = Some("2030-01-02T00:00:00Z".parse().unwrap());
            new.not_after = Some("2030-01-01T00:00:00Z".parse().unwrap());
        }),
        "signing key key-------------000001 expires before it becomes valid"
    );
    assert_eq!(
        message(|new| new.public_key.push(0)),
        "these bytes are not a valid ed25519 public key"
    );
    let mut legacy = customer("old");
    legacy.suite = Suite::Milagro;
    assert_eq!(
        state.add_customer(&key, legacy).unwrap_err().to_string(),
        "the policy does not allow suite MILAGRO"
    );
    let mut legacy = customer("old");
    legacy.suite = Suite::Milagro;
    legacy.policy.suites = vec![Suite::Milagro];
    let made = state.add_customer(&key, legacy).unwrap().output;
    assert_eq!(made.key.suite, Suite::Milagro);
}

#[test]
fn without_the_right_sealing_key_nothing_changes() {
    let RegistryChangeFixture {
        mut state,
        key,
        _directory,
    } = open();
    assert_eq!(
        state
            .add_customer(&TestKeyMaterial::new().key(), customer("bank"))
            .unwrap_err()
            .to_string(),
        "the sealing key does not belong to this directory's current epoch"
    );
    assert!(state.unlock(&key).is_ok());
    assert_eq!(crate::registry_tables::read_root(&state.db).unwrap().0, 0);
}

#[test]
fn a_full_disk_is_said_and_leaves_the_registry_as_it_was() {
    let RegistryChangeFixture {
        mut state,
        key,
        _directory,
    } = open();
    state.add_customer(&key, customer("bank")).unwrap();
    let pages: i64 = state
        .db
        .pragma_query_value(None, "page_count", |row| row.get(0))
        .unwrap();
    state
        .db
        .pragma_update_and_check(None, "max_page_count", pages, |_| Ok(()))
        .unwrap();
    let mut number = 0;
    let error = loop {
        number += 1;
        match state.add_signing_key(&key, &bank(), signing_key(number), now()) {
            Ok(_) => assert!(number < 1000, "the disk never filled up"),
            Err(error) => break error,
        }
    };
    assert_eq!(
        error.to_string(),
        "the disk is full: changing the registry in state.db failed"
    );
    assert_eq!(
        error.remedy(),
        Some("free some space and repeat the command; state.db is unchanged")
    );
    let registry = state.unlock(&key).unwrap();
    assert_eq!(registry.generation(), u64::from(number));
    assert_eq!(
        registry.signing_keys_of(&bank()).count(),
        number as usize - 1
    );

    state
        .db
        .pragma_update_and_check(None, "max_page_count", 1 << 30, |_| Ok(()))
        .unwrap();
    state
        .add_signing_key(&key, &bank(), signing_key(number), now())
        .unwrap();
}

#[test]
fn one_change_does_not_add_a_customer_twice() {
    let RegistryChangeFixture { state, key, .. } = &mut open();
    let twice = state.add_customers(key, ["bank", "bank"].map(customer));
    assert_eq!(
        twice.unwrap_err().to_string(),
        "customer bank already exists"
    );
    state
        .add_customers(key, ["bank", "shop"].map(customer))
        .unwrap();
}

#[test]
fn no_key_is_stored_for_a_customer_who_does_not_exist() {
    let RegistryChangeFixture { state, key, .. } = &mut open();
    let early = state.add_signing_key(key, &bank(), signing_key(1), now());
    assert_eq!(early.unwrap_err().to_string(), "there is no customer bank");

    // The registry checks the owners again, behind every kind of change.
    let mut master = state
        .add_customer(key, customer("bank"))
        .unwrap()
        .output
        .key;
    let added = state.add_signing_key(key, &bank(), signing_key(1), now());
    let mut signing = added.unwrap().output;
    master.customer = "shop".parse().unwrap();
    signing.customer = "shop".parse().unwrap();
    for outcome in [
        state.change_registry(key, |_, writes| writes.put_new_signing_key(&signing)),
        state.change_registry(key, |_, writes| {
            writes.put_master_key(&master);
            Ok(())
        }),
    ] {
        assert_eq!(
            outcome.unwrap_err().to_string(),
            "state.db is damaged: a key belongs to customer shop, who does not exist"
        );
    }
}
