#![allow(clippy::unwrap_used)]

use super::*;
use crate::testing::{World, customer, now};

struct Open {
    world: World,
    state: StateDir,
    key: SealingKey,
    _directory: tempfile::TempDir,
}

fn open() -> Open {
    let world = World::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let key = world.key();
    for name in ["bank", "shop"] {
        state.add_customer(&key, customer(name)).unwrap();
    }
    Open {
        world,
        state,
        key,
        _directory: directory,
    }
}

fn bank() -> CustomerId {
    "bank".parse().unwrap()
}

fn k(number: u32) -> KeyVersion {
    format!("k{number}").parse().unwrap()
}

fn states(registry: &Registry) -> Vec<String> {
    let bank = bank();
    let keys = registry.master_keys_of(&bank);
    keys.map(|key| format!("{} {}", key.version, key.state))
        .collect()
}

#[test]
fn a_rotation_makes_an_independent_key_and_leaves_the_old_one_in_service() {
    let Open {
        mut state,
        key,
        _directory,
        ..
    } = open();
    let before = state.unlock(&key).unwrap();
    let made = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(made.generation, before.generation() + 1);
    assert_eq!(made.made.key.version, k(2));
    let path = state.path().to_owned();
    drop(state);
    let registry = StateDir::open(&path).unwrap().unlock(&key).unwrap();
    assert_eq!(registry, made.registry);
    assert_eq!(states(&registry), ["k1 old", "k2 live"]);
    let secrets: Vec<_> = registry
        .served_keys_of(&bank())
        .map(|master| key.open_master(master).unwrap().to_be_bytes())
        .collect();
    assert_eq!(secrets.len(), 2);
    assert_ne!(secrets[0], secrets[1]);
    let old = before.master_key(&bank(), k(1)).unwrap();
    assert_eq!(
        old.commitment,
        registry.master_key(&bank(), k(1)).unwrap().commitment
    );
    assert_eq!(
        registry.served_keys_of(&"shop".parse().unwrap()).count(),
        1,
        "another customer keeps its one key"
    );
}

#[test]
fn a_rotation_to_another_suite_allows_it_in_the_policy() {
    let Open {
        mut state,
        key,
        _directory,
        ..
    } = open();
    let made = state
        .rotate_master_key(&key, &bank(), Some(Suite::Nu), now())
        .unwrap();
    assert_eq!(made.made.key.suite, Suite::Nu);
    let policy = &made.registry.customer(&bank()).unwrap().policy;
    assert_eq!(policy.suites, [Suite::Ro, Suite::Nu]);
    let next = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(next.made.key.suite, Suite::Nu, "the suite of the live key");
}

#[test]
fn what_is_retired_is_wiped_from_the_disk_and_its_version_never_given_again() {
    let Open {
        world,
        mut state,
        key,
        _directory,
    } = open();
    state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    let registry = state.unlock(&key).unwrap();
    let sealed = registry.master_key(&bank(), k(1)).unwrap().sealed.clone();
    let bytes = sealed.unwrap().to_bytes();
    let needle = hex::encode(&bytes[12..]);
    assert_eq!(files_with(&state, &needle).len(), 1, "it is there before");

    let change = state.retire_master_key(&key, &bank(), k(1), now()).unwrap();
    assert_eq!(states(&change.registry), ["k1 retired", "k2 live"]);
    assert_eq!(change.made.retired_at, Some(now()));
    assert_eq!(files_with(&state, &needle), Vec::<String>::new());
    assert_eq!(
        key.open_master(&change.made).unwrap_err().to_string(),
        "master key k1 of customer bank is retired, and its secret is wiped"
    );
    let next = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(next.made.key.version, k(3));
    state.retire_master_key(&key, &bank(), k(3), now()).unwrap();
    let again = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(again.made.key.version, k(4));

    let reshared = world.next();
    world.reshare(&mut state, &reshared).unwrap();
    let registry = state.unlock(&world.key_of(&reshared)).unwrap();
    assert_eq!(
        states(&registry),
        ["k1 retired", "k2 old", "k3 retired", "k4 live"]
    );
}

/// The files of the directory that contain a text.
fn files_with(state: &StateDir, text: &str) -> Vec<String> {
    let contains = |bytes: &[u8]| bytes.windows(text.len()).any(|w| w == text.as_bytes());
    let files = std::fs::read_dir(state.path()).unwrap();
    files
        .map(|file| file.unwrap())
        .filter(|file| contains(&std::fs::read(file.path()).unwrap()))
        .map(|file| file.file_name().into_string().unwrap())
        .collect()
}

#[test]
fn retiring_the_live_key_undoes_the_rotation() {
    let Open {
        mut state,
        key,
        _directory,
        ..
    } = open();
    state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    let change = state.retire_master_key(&key, &bank(), k(2), now()).unwrap();
    assert_eq!(states(&change.registry), ["k1 live", "k2 retired"]);
}

#[test]
fn the_last_key_an_unknown_one_and_a_retired_one_are_not_retired() {
    let Open {
        mut state,
        key,
        _directory,
        ..
    } = open();
    let mut refused = |version, customer: &str| {
        let id = customer.parse().unwrap();
        let error = state.retire_master_key(&key, &id, version, now());
        let error = error.unwrap_err();
        (error.to_string(), error.exit_code())
    };
    assert_eq!(
        refused(k(1), "bank"),
        (
            "master key k1 is the only key in service for customer bank".to_owned(),
            6
        )
    );
    assert_eq!(
        refused(k(2), "bank").0,
        "customer bank has no master key k2"
    );
    assert_eq!(refused(k(1), "nobody").0, "there is no customer nobody");
    state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    state.retire_master_key(&key, &bank(), k(1), now()).unwrap();
    let again = state.retire_master_key(&key, &bank(), k(1), now());
    assert_eq!(
        again.unwrap_err().to_string(),
        "master key k1 of customer bank is already retired"
    );
}
