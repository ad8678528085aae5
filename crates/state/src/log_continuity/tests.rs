//! The audit log reveals an older registry, and a different one with the same generation.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rusqlite::Connection;

use super::*;
use crate::files::DATABASE;
use crate::testing::{TestKeyMaterial, customer};

const FIRST: UnlockSessionId = [1; 16];
const SECOND: UnlockSessionId = [2; 16];

/// A state directory whose changes are made in the session `FIRST`.
fn begun() -> (TestKeyMaterial, tempfile::TempDir, StateDir) {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o700)).unwrap();
    let mut state = world.create(directory.path()).unwrap();
    state.set_unlock_session(FIRST);
    (world, directory, state)
}

/// What the log records once a checkpoint covers the last change's entry.
fn logged(state: &StateDir, session: UnlockSessionId) -> LoggedRegistryPosition {
    let generation = Some(state.generation().unwrap());
    LoggedRegistryPosition {
        generation,
        root: Some(state.root().unwrap()),
        session: Some(session),
        latest: generation,
    }
}

fn add(world: &TestKeyMaterial, state: &mut StateDir, name: &str) -> RegistryRootChange {
    state
        .add_customer(&world.key(), customer(name))
        .unwrap()
        .roots
}

/// A copy of the database alone, to be put back later.
fn copy(state: &StateDir) -> Vec<u8> {
    crate::db::truncate_wal(&state.db).unwrap();
    fs::read(state.path().join(DATABASE)).unwrap()
}

fn put_back(path: &Path, copy: &[u8]) -> StateDir {
    let _ = fs::remove_file(path.join(format!("{DATABASE}-wal")));
    fs::write(path.join(DATABASE), copy).unwrap();
    StateDir::open(path).unwrap()
}

#[test]
fn each_change_goes_on_from_the_root_that_the_one_before_it_left() {
    let (world, _directory, mut state) = begun();
    let first = add(&world, &mut state, "alpha");
    let second = add(&world, &mut state, "beta");
    assert_eq!(first.after, second.before);
    assert_eq!(second.after, state.root().unwrap());
    assert_ne!(second.after, second.before);
}

#[test]
fn an_older_copy_is_refused_by_the_highest_generation_that_any_entry_names() {
    let (world, directory, mut state) = begun();
    add(&world, &mut state, "alpha");
    let older = copy(&state);
    let before = logged(&state, FIRST);
    add(&world, &mut state, "beta");
    let after = logged(&state, FIRST);
    assert_eq!(
        state.check_generation(&after).unwrap(),
        GenerationCheck::Same
    );
    drop(state);

    let mut state = put_back(directory.path(), &older);
    // The older copy is refused even if no checkpoint covers the last change's entry.
    let unsigned = LoggedRegistryPosition {
        latest: after.latest,
        ..before
    };
    for known in [after, unsigned] {
        let error = state.check_generation(&known).unwrap_err();
        assert_eq!(
            error.to_string(),
            "state.db is at generation 1, but the audit log records generation 2: it was rolled back to an older copy"
        );
        assert_eq!(error.exit_code(), 4);
    }
}

#[test]
fn changes_whose_entries_were_lost_are_taken_from_the_session_that_the_log_knows_and_from_no_other()
{
    let (world, _directory, mut state) = begun();
    add(&world, &mut state, "alpha");
    let known = logged(&state, FIRST);
    add(&world, &mut state, "beta");
    add(&world, &mut state, "gamma");
    let unlogged = GenerationCheck::Unlogged { generation: 3 };
    assert_eq!(state.check_generation(&known).unwrap(), unlogged);

    let since = LoggedRegistryPosition {
        session: Some(SECOND),
        ..known
    };
    let message = "state.db is at generation 3, but its registry differs from the registry that the audit log \
     records at generation 1. The file was rolled back to a copy from before a restore, or changed by hand";
    for other in [
        since,
        LoggedRegistryPosition {
            session: None,
            ..known
        },
    ] {
        assert_eq!(
            state.check_generation(&other).unwrap_err().to_string(),
            message
        );
    }
}

#[test]
fn another_registry_of_the_same_generation_is_refused() {
    let (world, directory, mut state) = begun();
    add(&world, &mut state, "alpha");
    let backup = copy(&state);
    add(&world, &mut state, "beta");
    let lost = copy(&state);
    drop(state);

    // Restore, then make as many changes as were lost.
    let mut state = put_back(directory.path(), &backup);
    state.set_unlock_session(SECOND);
    add(&world, &mut state, "gamma");
    let known = logged(&state, SECOND);
    drop(state);

    let mut state = put_back(directory.path(), &lost);
    let error = state.check_generation(&known).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("state.db is at generation 2, but its registry differs from the registry"),
        "{error}"
    );
}

#[test]
fn a_session_that_somebody_else_wrote_down_is_noticed_at_unlock() {
    let (world, directory, mut state) = begun();
    add(&world, &mut state, "alpha");
    state.unlock(&world.key()).unwrap();
    drop(state);
    let db = Connection::open(directory.path().join(DATABASE)).unwrap();
    db.execute("UPDATE registry_session SET session = ?1", [SECOND])
        .unwrap();
    drop(db);
    let state = StateDir::open(directory.path()).unwrap();
    assert_eq!(
        state.unlock(&world.key()).unwrap_err().to_string(),
        "table registry_session in state.db was changed by hand: the registry's last change was not made in the recorded session"
    );
}

#[test]
fn a_log_that_names_no_roots_goes_by_numbers() {
    let (world, _directory, mut state) = begun();
    for name in ["alpha", "beta", "gamma"] {
        add(&world, &mut state, name);
    }
    let seen = |latest| LoggedRegistryPosition {
        generation: latest,
        latest,
        ..LoggedRegistryPosition::default()
    };
    assert_eq!(
        state.check_generation(&seen(Some(3))).unwrap(),
        GenerationCheck::Same
    );
    let unlogged = GenerationCheck::Unlogged { generation: 3 };
    assert_eq!(state.check_generation(&seen(Some(2))).unwrap(), unlogged);
    for (latest, number) in [(Some(1), 1), (None, 0)] {
        assert_eq!(
            state
                .check_generation(&seen(latest))
                .unwrap_err()
                .to_string(),
            format!(
                "state.db is at generation 3, but the audit log ends at generation {number}: entries are missing from the log"
            )
        );
    }
}

#[test]
fn an_unknown_root_needs_both_a_later_generation_and_a_session() {
    let (world, _directory, mut state) = begun();
    let before = logged(&state, FIRST);
    add(&world, &mut state, "alpha");
    state.check_generation(&before).unwrap();

    let same_generation = LoggedRegistryPosition {
        root: before.root,
        ..logged(&state, FIRST)
    };
    assert!(matches!(
        state.check_generation(&same_generation),
        Err(StateError::OtherThanLog { disk: 1, log: 1 })
    ));

    // Two missing sessions are not the same session.
    state
        .db
        .execute_batch("DELETE FROM registry_session")
        .unwrap();
    let no_session = LoggedRegistryPosition {
        session: None,
        ..before
    };
    assert!(matches!(
        state.check_generation(&no_session),
        Err(StateError::OtherThanLog { disk: 1, log: 0 })
    ));
}

#[test]
fn the_session_of_another_change_is_noticed_although_its_mac_is_good() {
    let (world, _directory, mut state) = begun();
    let roots = add(&world, &mut state, "alpha");
    let unlock_with = |root: [u8; 32]| {
        write_session(
            &state.db,
            &RegistryMacKey::new(&world.key()),
            Some(FIRST),
            &root,
        )
        .unwrap();
        state.unlock(&world.key())
    };

    unlock_with(roots.after).unwrap();
    assert!(matches!(
        unlock_with(roots.before),
        Err(StateError::TamperedTable {
            table: "registry_session",
            ..
        })
    ));
}

/// Gives the open database the tables of a copy, as `.restore` in `sqlite3` does.
fn load(state: &StateDir, copy: &[u8]) {
    let file = state.path().join("copy.db");
    fs::write(&file, copy).unwrap();
    let mut sql = format!("ATTACH {file:?} AS copy;");
    for table in [
        "customer",
        "signing_key",
        "master_key",
        "registry_table",
        "registry",
        "registry_session",
    ] {
        sql += &format!(
            "DELETE FROM main.{table}; INSERT INTO main.{table} SELECT * FROM copy.{table};"
        );
    }
    state.db.execute_batch(&(sql + "DETACH copy;")).unwrap();
}

#[test]
fn an_unlock_takes_only_the_registry_that_was_compared_with_the_log() {
    let (world, directory, mut state) = begun();
    add(&world, &mut state, "alpha");
    let older = copy(&state);
    add(&world, &mut state, "beta");
    let lost = copy(&state);
    drop(state);
    let mut state = put_back(directory.path(), &older);
    state.set_unlock_session(SECOND);
    add(&world, &mut state, "gamma");
    let known = logged(&state, SECOND);
    let current = copy(&state);
    drop(state);

    let mut state = put_back(directory.path(), &current);
    state.check_generation(&known).unwrap();
    for (other, message) in [
        (older, "it was rolled back to an older copy"),
        (lost, "its registry differs from the registry"),
    ] {
        load(&state, &other);
        let error = state.unlock(&world.key()).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
        assert_eq!(state.damage(), Some(error));
    }

    load(&state, &current);
    state.unlock(&world.key()).unwrap();
    assert_eq!(state.damage(), None);
}

#[test]
fn a_session_that_was_forged_only_for_the_start_is_refused_at_the_unlock() {
    let (world, directory, mut state) = begun();
    add(&world, &mut state, "alpha");
    let known = logged(&state, SECOND);
    add(&world, &mut state, "beta");
    let abandoned = copy(&state);
    drop(state);

    let mut state = put_back(directory.path(), &abandoned);
    let forge = "UPDATE registry_session SET session = ?1";
    state.db.execute(forge, [SECOND]).unwrap();
    state.check_generation(&known).unwrap();
    load(&state, &abandoned);

    let error = state.unlock(&world.key()).unwrap_err().to_string();
    assert!(
        error.contains("not made in the recorded session"),
        "{error}"
    );
}

#[test]
fn a_trigger_that_was_added_after_the_start_is_refused_at_the_unlock() {
    let (world, _directory, state) = begun();
    let sql = "CREATE TRIGGER deaf BEFORE UPDATE ON signing_key BEGIN SELECT RAISE(IGNORE); END";
    state.db.execute_batch(sql).unwrap();

    let error = state.unlock(&world.key()).unwrap_err().to_string();
    assert!(error.contains("the trigger deaf is not part of"), "{error}");
}
