//! Directories that open, and directories that must not.

mod tamper;

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::StateError;
use crate::testing::{TestKeyMaterial, customer, signing_key};

/// A directory with genesis, closed again.
fn genesis() -> (TestKeyMaterial, tempfile::TempDir, PathBuf) {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dta");
    world.create(&path).unwrap();
    (world, directory, path)
}

/// A closed directory with two customers and three signing keys, at generation 3.
pub(super) fn populated() -> (TestKeyMaterial, tempfile::TempDir, PathBuf) {
    let (world, directory, path) = genesis();
    let mut state = StateDir::open(&path).unwrap();
    let key = world.key();
    for name in ["alpha", "beta"] {
        state.add_customer(&key, customer(name)).unwrap();
    }
    let mut three = customer("gamma");
    three.signing_keys = (1..=3).map(signing_key).collect();
    state.add_customer(&key, three).unwrap();
    (world, directory, path)
}

fn private_directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), PermissionsExt::from_mode(0o700)).unwrap();
    directory
}

/// Runs SQL as somebody with an SQLite shell could.
pub(super) fn run_raw_sql(path: &Path, sql: &str) {
    let db = Connection::open(path.join(DATABASE)).unwrap();
    db.execute_batch(sql).unwrap();
}

fn refused(path: &Path) -> StateError {
    StateDir::open(path).unwrap_err()
}

pub(super) fn unlock(world: &TestKeyMaterial, path: &Path) -> Result<CustomerRegistry, StateError> {
    StateDir::open(path).unwrap().unlock(&world.key())
}

#[test]
fn genesis_is_there_after_it_was_made_and_is_never_made_twice() {
    let (world, _directory, path) = genesis();
    let error = TestKeyMaterial::new().create(&path).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "{} already holds a state.db, which will not be overwritten",
            path.display()
        )
    );
    assert_eq!(error.exit_code(), 6);

    let state = StateDir::open(&path).unwrap();
    assert_eq!(state.chain(), &world.chain());
    assert_eq!(state.wraps(), world.wraps());
    assert_eq!(state.wrap_for("7f3a9b2c"), Some(&world.wraps()[0]));
    assert_eq!(state.wrap_for("other"), None);
    assert_eq!(state.generation().unwrap(), 0);
    let registry = state.unlock(&world.key()).unwrap();
    assert_eq!(
        (registry.generation(), registry.customers().count()),
        (0, 0)
    );
}

#[test]
fn a_directory_made_before_may_be_used_when_it_is_private() {
    let directory = private_directory();
    TestKeyMaterial::new().create(directory.path()).unwrap();

    let open = tempfile::tempdir().unwrap();
    fs::set_permissions(open.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let error = TestKeyMaterial::new().create(open.path()).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "{} is accessible to other users (mode 755)",
            open.path().display()
        )
    );
    assert!(!open.path().join(DATABASE).exists());
}

#[test]
fn everything_in_the_directory_is_private() {
    let (_world, _directory, path) = genesis();
    let _state = StateDir::open(&path).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&path), 0o700);
    for entry in fs::read_dir(&path).unwrap() {
        let entry = entry.unwrap().path();
        assert_eq!(mode(&entry), 0o600, "{}", entry.display());
    }
}

#[test]
fn a_database_or_directory_open_to_others_is_refused() {
    let (_world, _directory, path) = genesis();
    fs::set_permissions(path.join(DATABASE), PermissionsExt::from_mode(0o644)).unwrap();
    let message = refused(&path).to_string();
    assert!(
        message.ends_with("state.db is accessible to other users (mode 644)"),
        "{message}"
    );
    fs::set_permissions(&path, PermissionsExt::from_mode(0o750)).unwrap();
    let message = refused(&path).to_string();
    assert!(
        message.ends_with("dta is accessible to other users (mode 750)"),
        "{message}"
    );
}

#[test]
fn a_directory_without_a_dta_is_said_to_be_empty() {
    let directory = tempfile::tempdir().unwrap();
    let error = refused(directory.path());
    assert_eq!(
        error.to_string(),
        format!("there is no state.db in {}", directory.path().display())
    );
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn a_second_opening_is_refused_with_the_process_that_has_it() {
    let (_world, _directory, path) = genesis();
    let first = StateDir::open(&path).unwrap();
    let error = refused(&path);
    assert_eq!(
        error.to_string(),
        format!(
            "the state directory {} is in use by process {}",
            path.display(),
            std::process::id()
        )
    );
    assert_eq!(error.exit_code(), 6);
    drop(first);
    StateDir::open(&path).unwrap();
}

#[test]
fn genesis_with_foreign_parts_is_refused_and_leaves_nothing() {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dta");
    let key = world.key();
    let create = |wraps, sealing_key| {
        let manifest = world.manifest.clone();
        StateDir::create(
            &path,
            GenesisState {
                manifest,
                wraps,
                sealing_key,
            },
        )
        .unwrap_err()
        .to_string()
    };
    assert_eq!(
        create(vec![], &key),
        "state.db is damaged: there is no wrapped copy of k_hsm for key dta-seal-1 of HSM 7f3a9b2c"
    );
    let twice = [world.wraps(), world.wraps()].concat();
    assert_eq!(
        create(twice, &key),
        "state.db is damaged: there are 2 wrapped copies of k_hsm for 1 HSM keys"
    );
    assert_eq!(
        create(world.wraps(), &TestKeyMaterial::new().key()),
        "the sealing key does not belong to this directory's current epoch"
    );
    let mut manifest = world.manifest.clone();
    manifest.signatures.pop();
    let unsigned = GenesisState {
        manifest,
        wraps: world.wraps(),
        sealing_key: &key,
    };
    assert!(matches!(
        StateDir::create(&path, unsigned),
        Err(StateError::Chain(_))
    ));
    assert!(!path.exists());
}

#[test]
fn a_left_over_of_an_interrupted_genesis_is_in_nobodys_way() {
    let directory = private_directory();
    fs::write(directory.path().join(UNFINISHED), b"half").unwrap();
    TestKeyMaterial::new().create(directory.path()).unwrap();
    fs::write(directory.path().join(UNFINISHED), b"half").unwrap();
    StateDir::open(directory.path()).unwrap();
    assert!(!directory.path().join(UNFINISHED).exists());
}

#[test]
fn a_newer_schema_is_refused_by_number() {
    let (_world, _directory, path) = genesis();
    run_raw_sql(&path, "PRAGMA user_version = 8");
    let error = refused(&path);
    assert_eq!(
        error.to_string(),
        "state.db has schema version 8, but this program supports version 7"
    );
    assert_eq!(
        error.remedy(),
        Some("use the newer version of dta that wrote it")
    );
}

/// Downgrades a database to schema version 1.
const BACK_TO_VERSION_1: &str = "DROP TABLE backup_key; DROP TABLE key_escrow; DROP TABLE registry_session; PRAGMA user_version = 1";

#[test]
fn a_database_of_version_1_goes_over_to_the_present_one_and_gets_a_backup_key() {
    let (world, _directory, path) = genesis();
    let mut state = StateDir::open(&path).unwrap();
    state.add_customer(&world.key(), customer("bank")).unwrap();
    let before = state.unlock(&world.key()).unwrap();
    let log_key = state.log_key(&world.key()).unwrap();
    drop(state);
    run_raw_sql(&path, BACK_TO_VERSION_1);

    let state = StateDir::open(&path).unwrap();
    assert!(
        state.backup_key(&world.key()).is_err(),
        "nothing to open yet"
    );
    assert_eq!(state.unlock(&world.key()).unwrap(), before);
    assert_eq!(*state.log_key(&world.key()).unwrap(), *log_key);
    let backup_key = state.backup_key(&world.key()).unwrap();
    drop(state);
    let state = StateDir::open(&path).unwrap();
    state.unlock(&world.key()).unwrap();
    assert_eq!(
        state.backup_key(&world.key()).unwrap().bytes(),
        backup_key.bytes()
    );
}

#[test]
fn a_database_of_version_1_with_additions_or_gaps_is_refused_and_stays_as_it_is() {
    for (sql, message) in [
        ("DROP TABLE revocation", "expected"),
        (
            "CREATE TABLE notes (x TEXT) STRICT",
            "the table notes is not part of the expected schema",
        ),
    ] {
        let (_world, _directory, path) = genesis();
        run_raw_sql(&path, &format!("{BACK_TO_VERSION_1}; {sql}"));
        for _ in 0..2 {
            assert!(refused(&path).to_string().contains(message));
            let db = Connection::open(path.join(DATABASE)).unwrap();
            let version = db.pragma_query_value(None, "user_version", |row| row.get::<_, i64>(0));
            assert_eq!(version.unwrap(), 1);
        }
    }
}

#[test]
fn a_database_of_version_3_to_6_gets_the_present_version_unless_it_has_lost_a_table() {
    for version in 3..=6 {
        let (world, _directory, path) = genesis();
        run_raw_sql(
            &path,
            &format!("DROP TABLE earlier_keys; PRAGMA user_version = {version}"),
        );
        let state = StateDir::open(&path).unwrap();
        state.unlock(&world.key()).unwrap();
        let found = state
            .db
            .pragma_query_value(None, "user_version", |row| row.get::<_, i64>(0));
        assert_eq!(found.unwrap(), 7);
        drop(state);

        run_raw_sql(
            &path,
            &format!("PRAGMA user_version = {version}; DROP TABLE backup_key"),
        );
        assert!(
            refused(&path)
                .to_string()
                .ends_with("it has 15 tables, expected 16")
        );
    }
}

#[test]
fn a_file_that_is_no_state_database_is_refused() {
    let (_world, _directory, path) = genesis();
    run_raw_sql(&path, "PRAGMA application_id = 1");
    assert!(
        refused(&path)
            .to_string()
            .contains("its application id is 1")
    );
    fs::write(path.join(DATABASE), vec![0x5a; 8192]).unwrap();
    assert!(matches!(refused(&path), StateError::Corrupt { .. }));
    fs::remove_file(path.join(DATABASE)).unwrap();
    std::os::unix::fs::symlink("/dev/null", path.join(DATABASE)).unwrap();
    assert!(refused(&path).to_string().ends_with("is a symbolic link"));
}

#[test]
fn a_trigger_a_view_or_a_missing_table_is_refused_by_name() {
    let tables = crate::db::TABLE_COUNT;
    let missing = format!("it has {} tables, expected {tables}", tables - 1);
    for (sql, message) in [
        (
            "CREATE TRIGGER helpful AFTER INSERT ON customer BEGIN DELETE FROM signing_key; END",
            "the trigger helpful is not part of the expected schema",
        ),
        (
            "CREATE VIEW v AS SELECT 1",
            "the view v is not part of the expected schema",
        ),
        (
            "CREATE TABLE notes (x TEXT) STRICT",
            "the table notes is not part of the expected schema",
        ),
        (
            "CREATE INDEX i ON wrap (iv)",
            "the index i is not part of the expected schema",
        ),
        ("DROP TABLE revocation", missing.as_str()),
    ] {
        let (_world, _directory, path) = genesis();
        run_raw_sql(&path, sql);
        assert_eq!(
            refused(&path).to_string(),
            format!("state.db does not have the expected format: {message}")
        );
    }
}

#[test]
fn a_database_with_wrong_wraps_a_broken_constraint_or_no_version_is_refused() {
    for (sql, message) in [
        ("DELETE FROM wrap", "there is no wrapped copy of k_hsm"),
        (
            "UPDATE wrap SET key_label = 'other'",
            "there is no wrapped copy of k_hsm",
        ),
        (
            "INSERT INTO wrap SELECT 'other', token_label, key_label, iv, ciphertext FROM wrap",
            "there are 2 wrapped copies of k_hsm for 1 HSM keys",
        ),
        (
            "PRAGMA ignore_check_constraints = ON; UPDATE log_key SET id = 2",
            "state.db is damaged: CHECK constraint failed",
        ),
        ("PRAGMA user_version = 0", "its schema version is 0"),
    ] {
        let (_world, _directory, path) = genesis();
        run_raw_sql(&path, sql);
        let error = refused(&path).to_string();
        assert!(error.contains(message), "{sql}: {error}");
    }
}

#[test]
fn a_link_in_place_of_the_lock_file_is_not_followed() {
    let (_world, directory, path) = genesis();
    let precious = directory.path().join("precious");
    fs::write(&precious, "precious").unwrap();
    fs::remove_file(path.join("state.lock")).unwrap();
    std::os::unix::fs::symlink(&precious, path.join("state.lock")).unwrap();

    assert!(matches!(
        refused(&path),
        StateError::Io { doing: "open", .. }
    ));
    assert_eq!(fs::read(precious).unwrap(), b"precious");
}

#[test]
fn a_file_that_is_removed_replaced_or_truncated_while_in_use_is_named() {
    let changes: [fn(&Path); 3] = [
        |file| fs::remove_file(file).unwrap(),
        |file| {
            fs::copy(file, file.with_extension("copy")).unwrap();
            fs::rename(file.with_extension("copy"), file).unwrap();
        },
        |file| fs::write(file, "").unwrap(),
    ];
    for name in ["state.db", "state.db-wal"] {
        for change in changes {
            let (world, _directory, path) = genesis();
            let mut state = StateDir::open(&path).unwrap();
            state.add_customer(&world.key(), customer("bank")).unwrap();
            assert_eq!(state.displaced_file(), None);

            let file = path.join(name);
            change(&file);
            for _ in 0..2 {
                assert_eq!(state.displaced_file(), Some(file.as_path()));
            }
        }
    }
}

#[test]
fn nothing_is_read_or_revoked_with_the_key_of_another_epoch() {
    let (world, _directory, path) = populated();
    let mut state = StateDir::open(&path).unwrap();
    let held = state.revocations(&world.key()).unwrap();
    let step = held.step(&"alpha".parse().unwrap(), [1; 32], None);

    let key = world.key_of(&world.next());
    for refusal in [
        state.unlock(&key).unwrap_err().to_string(),
        state.log_key(&key).unwrap_err().to_string(),
        state.backup_key(&key).unwrap_err().to_string(),
        state.revocations(&key).unwrap_err().to_string(),
        state
            .change_revocation(&key, &step)
            .unwrap_err()
            .to_string(),
    ] {
        assert_eq!(refusal, StateError::OtherSealingKey.to_string());
    }
}

#[test]
fn a_changed_manifest_is_refused() {
    let (_world, _directory, path) = genesis();
    run_raw_sql(
        &path,
        "UPDATE manifest SET json = replace(json, 'holder 1', 'mallory')",
    );
    let error = refused(&path);
    assert_eq!(
        error.to_string(),
        "the manifest chain in state.db does not verify"
    );
    let cause = std::error::Error::source(&error).unwrap().to_string();
    assert_eq!(
        cause,
        "manifest 1 is invalid: the signature of mallory does not verify"
    );
}

#[test]
fn the_registry_and_the_log_key_open_with_the_right_key_only() {
    let (world, _directory, path) = populated();
    let state = StateDir::open(&path).unwrap();
    let log_key = state.log_key(&world.key()).unwrap();
    assert_eq!(log_key, state.log_key(&world.key()).unwrap());
    assert_eq!(state.unlock(&world.key()).unwrap().customers().count(), 3);

    assert_eq!(
        state.log_key(&world.wrong_key()).unwrap_err().to_string(),
        "the audit log's key cannot be decrypted: it was changed, or encrypted under another key or epoch"
    );
    assert!(matches!(
        state.unlock(&world.wrong_key()),
        Err(StateError::TamperedRow {
            table: "customer",
            ..
        })
    ));
    assert_eq!(
        state
            .unlock(&TestKeyMaterial::new().key())
            .unwrap_err()
            .to_string(),
        "the sealing key does not belong to this directory's current epoch"
    );
}

#[test]
fn two_dtas_have_different_log_keys() {
    let (one, _d1, path_one) = genesis();
    let (two, _d2, path_two) = genesis();
    let key =
        |world: &TestKeyMaterial, path: &Path| StateDir::open(path).unwrap().log_key(&world.key());
    assert_ne!(key(&one, &path_one).unwrap(), key(&two, &path_two).unwrap());
}
