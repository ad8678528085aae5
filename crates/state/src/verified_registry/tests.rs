//! Changes that are made from memory while the file is edited or fails.

use std::convert::Infallible;

use crate::backup::{BACKUP, BackupMetadata};
use crate::testing::{TestKeyMaterial, customer, node_key, now, signing_key};
use crate::{CustomerId, CustomerStatus, RevocationRecord, SealingKey, StateDir};

const ROW_TABLES: [&str; 4] = ["customer", "signing_key", "master_key", "revocation"];

/// An unlocked D-TA with the customers `bank` and `shop`. Each has one signing key.
struct UnlockedFixture {
    world: TestKeyMaterial,
    state: StateDir,
    key: SealingKey,
    directory: tempfile::TempDir,
}

impl UnlockedFixture {
    fn new() -> Self {
        let world = TestKeyMaterial::new();
        let directory = tempfile::tempdir().unwrap();
        let mut fixture = Self {
            state: world.create(&directory.path().join("dta")).unwrap(),
            key: world.key(),
            world,
            directory,
        };

        fixture.add("bank", 10).unwrap();
        fixture.add("shop", 20).unwrap();
        fixture
    }

    /// Adds a customer, which writes to all three tables of customers and keys.
    fn add(&mut self, name: &str, key_number: u32) -> Result<(), String> {
        let mut new = customer(name);
        new.signing_keys = vec![signing_key(key_number)];
        outcome(self.state.add_customer(&self.key, new))
    }

    /// Changes the bank's row in each of those tables.
    fn change_bank(&mut self) {
        let Self { state, key, .. } = self;
        state
            .set_status(key, &bank(), CustomerStatus::Suspended)
            .unwrap();
        state
            .revoke_signing_key(key, &signing_key(10).keyid, now())
            .unwrap();
        state.rotate_master_key(key, &bank(), None, now()).unwrap();
    }

    fn sql(&self, sql: &str) {
        self.state.db.execute_batch(sql).unwrap();
    }

    fn save_table(&self, table: &str) {
        self.sql(&format!(
            "CREATE TEMP TABLE old_{table} AS SELECT * FROM {table}"
        ));
    }

    fn restore_table(&self, table: &str) {
        self.sql(&format!(
            "DELETE FROM {table}; INSERT INTO {table} SELECT * FROM old_{table}"
        ));
    }

    fn backup(&self) -> Result<(), String> {
        let metadata = BackupMetadata {
            node: &self.state.chain().current().node_keys[0].node,
            tool: "dta 0.1.0",
            checkpoint: "",
            now: now(),
        };
        outcome(self.state.backup(&self.key, metadata, |bytes| {
            let message = bytes.strip_prefix(b"dta backup v1\n").unwrap();
            Ok::<_, Infallible>(node_key().sign(BACKUP, message).as_bytes().to_vec())
        }))
    }

    fn unlock(&self) -> Result<(), String> {
        outcome(self.state.unlock(&self.key))
    }

    fn restart(self) -> Self {
        drop(self.state);
        let state = StateDir::open(&self.directory.path().join("dta")).unwrap();
        Self { state, ..self }
    }

    fn assert_memory_matches_disk(self) {
        let in_memory = self.state.verified_registry(&self.key).unwrap().clone();
        let restarted = self.restart();
        assert_eq!(restarted.state.unlock(&restarted.key).unwrap(), in_memory);
    }
}

fn bank() -> CustomerId {
    "bank".parse().unwrap()
}

fn outcome<T>(result: Result<T, impl ToString>) -> Result<(), String> {
    result.map(drop).map_err(|error| error.to_string())
}

#[track_caller]
fn assert_refused(outcome: Result<(), String>, reason: &str) {
    let message = outcome.unwrap_err();
    assert!(message.contains(reason), "{message}");
}

#[test]
fn a_change_reads_no_row_and_returns_only_its_own_customer() {
    let mut fixture = UnlockedFixture::new().restart();
    fixture.unlock().unwrap();
    // Reading any of these rows fails, because a MAC has 32 bytes.
    for table in ROW_TABLES {
        fixture.sql(&format!("UPDATE {table} SET mac = x''"));
    }

    fixture.change_bank();
    let UnlockedFixture { state, key, .. } = &mut fixture;
    let change = state.set_status(key, &bank(), CustomerStatus::Active);

    let changed = change.unwrap().changed;
    assert_eq!(changed.customers().count(), 1);
    assert_eq!(changed.signing_keys().count(), 1);
    assert_eq!(changed.master_keys().count(), 2);
}

#[test]
fn a_tampered_row_is_still_noticed_after_another_customers_change() {
    for table in &ROW_TABLES[..3] {
        let first = format!("WHERE key = (SELECT min(key) FROM {table})");
        for (sql, reason) in [
            (
                format!("UPDATE {table} SET body = body || ' ' {first}"),
                "was added or changed by hand",
            ),
            (
                format!("INSERT INTO {table} SELECT 'x', body, mac FROM {table} {first}"),
                "row x of table",
            ),
            (format!("DELETE FROM {table} {first}"), "were written"),
            (
                format!("REPLACE INTO {table} SELECT * FROM old_{table}"),
                "a row was replaced with a different or older one",
            ),
        ] {
            let mut fixture = UnlockedFixture::new();
            fixture.save_table(table);
            fixture.change_bank();

            fixture.sql(&sql);
            fixture.add("club", 15).unwrap();

            assert_refused(fixture.backup(), reason);
            assert_refused(fixture.unlock(), reason);
            assert_refused(fixture.restart().unlock(), reason);
        }
    }
}

#[test]
fn after_a_failed_check_no_key_is_generated_until_a_backup_passes() {
    let mut fixture = UnlockedFixture::new();
    fixture.save_table("customer");
    fixture.sql("UPDATE customer SET body = body || ' ' WHERE key = 'shop'");
    assert_refused(fixture.backup(), "was added or changed by hand");

    let reason = "no key is generated, because no backup could hold it: row shop of table customer";
    assert_refused(fixture.add("club", 15), reason);
    let UnlockedFixture { state, key, .. } = &mut fixture;
    let rotated = state.rotate_master_key(key, &bank(), None, now());
    assert_refused(outcome(rotated), reason);
    let added = state.add_customers(key, [customer("club")]);
    assert_refused(outcome(added), reason);
    state
        .revoke_signing_key(key, &signing_key(10).keyid, now())
        .unwrap();

    fixture.sql("REPLACE INTO customer SELECT * FROM old_customer");
    assert_refused(fixture.add("club", 15), reason);
    fixture.backup().unwrap();
    fixture.add("club", 15).unwrap();
}

#[test]
fn a_registry_that_cannot_be_read_counts_as_damaged() {
    for sql in [
        "UPDATE signing_key SET body = CAST(x'ff80' AS TEXT)",
        "DROP TABLE revocation",
    ] {
        let mut fixture = UnlockedFixture::new();
        fixture.sql(sql);
        assert_refused(fixture.backup(), "reading the registry");
        assert_refused(fixture.add("club", 15), "no key is generated");
    }
}

#[test]
fn old_pages_that_could_not_be_wiped_are_wiped_by_a_later_attempt() {
    let mut fixture = UnlockedFixture::new();
    let wal = fixture.state.path().join("state.db-wal");
    // SQLite cannot empty its write-ahead log inside a transaction.
    fixture.sql("BEGIN IMMEDIATE");
    fixture.state.begin_wiping_old_pages();
    assert_refused(
        outcome(fixture.state.wipe_old_pages()),
        "emptying the write-ahead log",
    );
    assert_ne!(wal.metadata().unwrap().len(), 0);

    fixture.sql("COMMIT");
    fixture.state.wipe_old_pages().unwrap();
    assert_eq!(wal.metadata().unwrap().len(), 0);
}

#[test]
fn damage_that_a_change_finds_is_remembered_too() {
    let mut fixture = UnlockedFixture::new();
    fixture.sql("UPDATE registry SET generation = generation + 1");
    let reason = "does not match the tables";
    assert_refused(fixture.add("club", 15), reason);
    assert!(fixture.state.damage().unwrap().contains(reason));
}

#[test]
fn a_change_overwrites_an_edit_of_its_own_row() {
    let mut fixture = UnlockedFixture::new();
    fixture.change_bank();
    fixture.sql("UPDATE customer SET body = replace(body, 'suspended', 'active')");

    let UnlockedFixture { state, key, .. } = &mut fixture;
    let change = state.set_policy(key, &bank(), Default::default()).unwrap();

    let status = change.changed.customer(&bank()).unwrap().status;
    assert_eq!(status, CustomerStatus::Suspended);
    fixture.assert_memory_matches_disk();
}

#[test]
fn a_change_does_not_copy_an_older_table_mac_into_the_new_root() {
    let mut fixture = UnlockedFixture::new();
    fixture.save_table("registry_table");
    fixture.change_bank();
    fixture.restore_table("registry_table");

    assert_refused(fixture.add("club", 15), "does not match the tables");
}

#[test]
fn a_rollback_of_the_whole_registry_is_refused_although_its_macs_are_valid() {
    let mut fixture = UnlockedFixture::new();
    let tables = || ROW_TABLES.into_iter().chain(["registry_table", "registry"]);
    let revocation = RevocationRecord {
        from: 20_000,
        requested: None,
        at: 0,
        points: [[1; 16]; 3],
    };
    let revocations = fixture.state.revocations(&fixture.key).unwrap();
    let step = revocations.step(&bank(), [1; 32], Some(revocation));

    tables().for_each(|table| fixture.save_table(table));
    fixture
        .state
        .change_revocation(&fixture.key, &step)
        .unwrap();
    tables().for_each(|table| fixture.restore_table(table));

    let next = fixture.world.next();
    for refusal in [
        fixture.add("club", 15),
        fixture.backup(),
        fixture.unlock(),
        outcome(fixture.state.revocations(&fixture.key)),
        outcome(fixture.state.change_revocation(&fixture.key, &step)),
        outcome(fixture.world.reshare(&mut fixture.state, &next)),
    ] {
        assert_refused(refusal, "a different or older one since the unlock");
    }
}

#[test]
fn a_failed_write_or_commit_leaves_memory_and_disk_in_agreement() {
    // A deferred foreign key is checked only by the commit.
    for failure in [
        "SELECT RAISE(ABORT, 'failed')",
        "INSERT INTO child VALUES (1)",
    ] {
        let mut fixture = UnlockedFixture::new();
        fixture.sql(&format!(
            "PRAGMA foreign_keys = ON; \
             CREATE TEMP TABLE parent (id INTEGER PRIMARY KEY); \
             CREATE TEMP TABLE child (id REFERENCES parent DEFERRABLE INITIALLY DEFERRED); \
             CREATE TEMP TRIGGER failure AFTER INSERT ON master_key BEGIN {failure}; END"
        ));
        assert_refused(fixture.add("club", 15), "changing the registry");

        fixture.sql("DROP TRIGGER failure");
        fixture.add("mall", 15).unwrap();
        fixture.assert_memory_matches_disk();
    }
}

#[test]
fn changes_at_any_place_in_a_table_and_across_a_reshare_match_a_full_check() {
    let mut fixture = UnlockedFixture::new();
    // As row keys, `bank-2/k1` sorts before `bank/k1`, and `bank/k10` before `bank/k2`.
    for (name, key_number) in [("a", 30), ("bank-2", 15), ("z", 5)] {
        fixture.add(name, key_number).unwrap();
    }
    for number in (40..50).rev() {
        let UnlockedFixture { state, key, .. } = &mut fixture;
        state.rotate_master_key(key, &bank(), None, now()).unwrap();
        state
            .add_signing_key(key, &bank(), signing_key(number), now())
            .unwrap();
    }

    let next = fixture.world.next();
    fixture.world.reshare(&mut fixture.state, &next).unwrap();
    fixture.key = fixture.world.key_of(&next);
    fixture.change_bank();
    fixture.assert_memory_matches_disk();
}
