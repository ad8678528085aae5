use super::*;
use crate::testing::{TestKeyMaterial, customer, now, threshold_share_record};

struct RotationFixture {
    world: TestKeyMaterial,
    state: StateDir,
    key: SealingKey,
    _directory: tempfile::TempDir,
}

fn open() -> RotationFixture {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let key = world.key();
    for name in ["bank", "shop"] {
        state.add_customer(&key, customer(name)).unwrap();
    }
    RotationFixture {
        world,
        state,
        key,
        _directory: directory,
    }
}

fn bank() -> CustomerId {
    "bank".parse().unwrap()
}

fn k(number: u32) -> MasterKeyVersion {
    format!("k{number}").parse().unwrap()
}

fn merged(before: &CustomerRegistry, changed: &CustomerRegistry) -> CustomerRegistry {
    let mut registry = before.clone();
    registry.merge(changed);
    registry
}

fn states(registry: &CustomerRegistry) -> Vec<String> {
    let bank = bank();
    let keys = registry.master_keys_of(&bank);
    keys.map(|key| format!("{} {}", key.version, key.state))
        .collect()
}

#[test]
fn a_rotation_makes_an_independent_key_and_leaves_the_old_one_in_service() {
    let RotationFixture {
        mut state,
        key,
        _directory,
        ..
    } = open();
    let before = state.unlock(&key).unwrap();
    let made = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(made.generation, before.generation() + 1);
    assert_eq!(made.output.key.version, k(2));
    let path = state.path().to_owned();
    drop(state);
    let registry = StateDir::open(&path).unwrap().unlock(&key).unwrap();
    assert_eq!(registry, merged(&before, &made.changed));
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
    let RotationFixture {
        mut state,
        key,
        _directory,
        ..
    } = open();
    let made = state
        .rotate_master_key(&key, &bank(), Some(Suite::Nu), now())
        .unwrap();
    assert_eq!(made.output.key.suite, Suite::Nu);
    let policy = &made.changed.customer(&bank()).unwrap().policy;
    assert_eq!(policy.suites, [Suite::Ro, Suite::Nu]);
    let next = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(
        next.output.key.suite,
        Suite::Nu,
        "the suite of the live key"
    );
}

#[test]
fn what_is_retired_is_wiped_from_the_disk_and_its_version_never_given_again() {
    let RotationFixture {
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
    assert_eq!(states(&change.changed), ["k1 retired", "k2 live"]);
    assert_eq!(change.output.retired_at, Some(now()));
    assert_eq!(files_with(&state, &needle), Vec::<String>::new());
    assert_eq!(
        key.open_master(&change.output).unwrap_err().to_string(),
        "master key k1 of customer bank is retired, and its secret is wiped"
    );
    let next = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(next.output.key.version, k(3));
    state.retire_master_key(&key, &bank(), k(3), now()).unwrap();
    let again = state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    assert_eq!(again.output.key.version, k(4));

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
    let RotationFixture {
        mut state,
        key,
        _directory,
        ..
    } = open();
    state.rotate_master_key(&key, &bank(), None, now()).unwrap();
    let change = state.retire_master_key(&key, &bank(), k(2), now()).unwrap();
    assert_eq!(states(&change.changed), ["k1 live", "k2 retired"]);
}

#[test]
fn the_last_key_an_unknown_one_and_a_retired_one_are_not_retired() {
    let RotationFixture {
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

/// Gives the bank a part, with a secret of its own.
fn add_part(
    state: &mut StateDir,
    key: &SealingKey,
    replaces: Option<u32>,
) -> RegistryChange<NewMasterKey> {
    let part = (
        threshold_share_record(replaces),
        MasterSecret::random().unwrap(),
    );
    state
        .add_threshold_share(key, &bank(), Suite::Ro, part, None, now())
        .unwrap()
}

fn finished_at(registry: &CustomerRegistry, version: MasterKeyVersion) -> Option<u64> {
    let key = registry.master_key(&bank(), version).unwrap();
    key.part.unwrap().finished_at
}

#[test]
fn a_threshold_share_is_the_next_master_key_with_the_secret_that_it_was_given() {
    let RotationFixture { state, key, .. } = &mut open();
    let secret = MasterSecret::random().unwrap();
    let bytes = secret.to_be_bytes();
    let given = (threshold_share_record(Some(1)), secret);
    state
        .add_threshold_share(key, &bank(), Suite::Ro, given, None, now())
        .unwrap();
    let registry = state.unlock(key).unwrap();
    assert_eq!(states(&registry), ["k1 old", "k2 live"]);
    let stored = registry.master_key(&bank(), k(2)).unwrap();
    assert_eq!(stored.part, Some(threshold_share_record(Some(1))));
    assert_eq!(key.open_master(stored).unwrap().to_be_bytes(), bytes);
}

#[test]
fn a_finish_wipes_the_old_keys_in_one_change_and_leaves_a_newer_threshold_share_live() {
    let RotationFixture { state, key, .. } = &mut open();
    for replaces in [Some(1), None, None] {
        add_part(state, key, replaces);
    }
    let before = state.unlock(key).unwrap();
    let needles = [k(1), k(2)].map(|version| {
        let sealed = before.master_key(&bank(), version).unwrap().sealed.clone();
        hex::encode(&sealed.unwrap().to_bytes()[12..])
    });
    let on_disk = |state: &StateDir| needles.each_ref().map(|text| files_with(state, text).len());
    assert!(!on_disk(state).contains(&0));

    let change = state
        .finish_split(key, &bank(), k(3), &[k(1), k(2)], now())
        .unwrap();
    assert_eq!(change.generation, before.generation() + 1);
    assert_eq!(merged(&before, &change.changed), state.unlock(key).unwrap());
    assert_eq!(
        states(&change.changed),
        ["k1 retired", "k2 retired", "k3 old", "k4 live"]
    );
    assert_eq!(
        Vec::from_iter(change.output.iter().map(|key| key.version)),
        [k(1), k(2)]
    );
    assert_eq!(
        finished_at(&change.changed, k(3)),
        Some(now().unix_seconds())
    );
    assert_eq!(finished_at(&change.changed, k(4)), None);
    assert_eq!(on_disk(state), [0, 0]);
}

#[test]
fn a_finish_that_wipes_the_live_key_makes_its_threshold_share_live() {
    let RotationFixture { state, key, .. } = &mut open();
    add_part(state, key, None);
    add_part(state, key, None);
    let change = state
        .finish_split(key, &bank(), k(2), &[k(3)], now())
        .unwrap();
    assert_eq!(states(&change.changed), ["k1 old", "k2 live", "k3 retired"]);
}

#[test]
fn a_finish_that_names_a_key_out_of_service_changes_nothing() {
    let RotationFixture { state, key, .. } = &mut open();
    add_part(state, key, Some(1));
    let before = state.unlock(key).unwrap();
    for (part, wipe) in [(k(2), &[k(1), k(7)][..]), (k(7), &[k(1)])] {
        let error = state
            .finish_split(key, &bank(), part, wipe, now())
            .err()
            .unwrap();
        assert!(
            matches!(error, RegistryChangeError::UnknownMasterKey { version, .. } if version == k(7)),
            "{error}"
        );
        assert_eq!(state.unlock(key).unwrap(), before);
    }
}

#[test]
fn a_threshold_share_and_the_key_that_it_will_replace_are_retired_only_by_force() {
    let RotationFixture { state, key, .. } = &mut open();
    add_part(state, key, Some(1));
    let before = state.unlock(key).unwrap();
    for version in [k(1), k(2)] {
        let error = state
            .retire_master_key(key, &bank(), version, now())
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "master key {version} of customer bank is a threshold share of a group's key, or is needed until a split is finished"
            )
        );
        assert!(error.remedy().unwrap().contains("--force"));
    }
    assert_eq!(state.unlock(key).unwrap(), before);
    state.retire_by_force(key, &bank(), k(1), now()).unwrap();
    let change = state.retire_by_force(key, &bank(), k(2), now()).unwrap();
    assert_eq!(states(&change.changed), ["k1 retired", "k2 retired"]);
    assert_eq!(merged(&before, &change.changed), state.unlock(key).unwrap());
}

#[test]
fn a_key_that_no_threshold_share_replaces_is_retired_as_usual() {
    let RotationFixture { state, key, .. } = &mut open();
    add_part(state, key, None);
    let change = state.retire_master_key(key, &bank(), k(1), now()).unwrap();
    assert_eq!(states(&change.changed), ["k1 retired", "k2 live"]);
}

#[test]
fn force_gives_up_a_split_but_never_retires_the_last_ordinary_key() {
    let RotationFixture { state, key, .. } = &mut open();
    add_part(state, key, Some(1));
    let change = state.retire_by_force(key, &bank(), k(2), now()).unwrap();
    assert_eq!(states(&change.changed), ["k1 live", "k2 retired"]);
    let error = state
        .retire_by_force(key, &bank(), k(1), now())
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "master key k1 is the only key in service for customer bank"
    );
}

#[test]
fn a_version_that_the_audit_log_names_is_never_given_again() {
    let RotationFixture { state, key, .. } = &mut open();
    let shop: CustomerId = "shop".parse().unwrap();
    let lost: CustomerId = "lost".parse().unwrap();
    state.skip_key_versions([(bank(), k(5)), (lost, k(2)), (shop.clone(), k(u32::MAX))].into());

    let rotated = state.rotate_master_key(key, &bank(), None, now()).unwrap();
    assert_eq!(rotated.output.key.version, k(6));
    let added = state.add_customer(key, customer("lost")).unwrap();
    assert_eq!(added.output.key.version, k(3));

    let error = state
        .rotate_master_key(key, &shop, None, now())
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "customer shop has run out of master key versions"
    );
}
