//! Adding, lifting and tampering with revocations, and handling very many.

#![allow(clippy::print_stdout)]

use super::*;
use crate::backup::BackupMetadata;
use crate::state_dir::StateDir;
use crate::testing::{TestKeyMaterial, customer, now, signing_key};

struct RevocationFixture {
    world: TestKeyMaterial,
    state: StateDir,
    key: SealingKey,
    held: RevocationSet,
    _directory: tempfile::TempDir,
}

fn bank() -> CustomerId {
    "bank".parse().unwrap()
}

fn open() -> RevocationFixture {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let key = world.key();
    state.add_customer(&key, customer("bank")).unwrap();
    let held = state.revocations(&key).unwrap();
    RevocationFixture {
        world,
        state,
        key,
        held,
        _directory: directory,
    }
}

fn revocation(number: u8, from: u32) -> RevocationRecord {
    RevocationRecord {
        requested: None,
        from,
        at: 1_795_200_480,
        points: [[number; 16], [number | 0x40; 16], [0xff; 16]],
    }
}

impl RevocationFixture {
    fn change(&mut self, number: u8, after: Option<RevocationRecord>) -> u64 {
        let step = self.held.step(&bank(), [number; 32], after);
        let made = self.state.change_revocation(&self.key, &step).unwrap();
        self.held.apply(&step);
        self.held.adopt_hash(&made);
        made.generation
    }

    fn by_hand(&self, sql: &str) {
        self.state.db.execute_batch(sql).unwrap();
    }

    fn unlock_error(&self) -> String {
        self.state.unlock(&self.key).unwrap_err().to_string()
    }
}

#[test]
fn revocations_are_there_after_reopening_and_other_changes_leave_them_alone() {
    let mut open = open();
    assert_eq!(open.change(1, Some(revocation(1, 20_000))), 2);
    assert_eq!(open.change(2, Some(revocation(2, 20_001))), 3);
    let change = open
        .state
        .add_signing_key(&open.key, &bank(), signing_key(1), now());
    assert_eq!(change.unwrap().generation, 4);
    assert_eq!(open.change(1, None), 5);
    assert_eq!(open.change(2, Some(revocation(2, 19_999))), 6);
    assert_eq!(open.held.len(), 1);

    let RevocationFixture {
        state, key, held, ..
    } = open;
    let path = state.path().to_owned();
    drop(state);
    let state = StateDir::open(&path).unwrap();
    state.unlock(&key).unwrap();
    assert_eq!(state.revocations(&key).unwrap(), held);
    assert_eq!(
        held.revoked_from(&bank(), &[2; 16]).map(|start| start.from),
        Some(19_999)
    );
    assert_eq!(held.revoked_from(&bank(), &[1; 16]), None);
    assert_eq!(held.get(&bank(), &[1; 32]), None);
}

#[test]
fn two_identities_with_one_point_are_one_until_both_are_lifted() {
    let mut open = open();
    open.change(1, Some(revocation(1, 20_000)));
    open.change(2, Some(revocation(2, 20_005)));
    let shared = [0xff; 16];
    assert_eq!(
        open.held
            .revoked_from(&bank(), &shared)
            .map(|start| start.from),
        Some(20_000)
    );
    open.change(1, None);
    assert_eq!(
        open.held
            .revoked_from(&bank(), &shared)
            .map(|start| start.from),
        Some(20_005)
    );
    open.change(2, None);
    assert_eq!(open.held.revoked_from(&bank(), &shared), None);
    let shop = "shop".parse().unwrap();
    assert_eq!(open.held.revoked_from(&shop, &shared), None);
}

#[test]
fn a_revocation_removed_changed_or_put_back_by_hand_is_noticed_at_unlock() {
    let table = |detail| format!("table revocation in state.db was changed by hand: {detail}");
    let exchanged = "a row was replaced with a different or older one";
    let first = format!("bank/{}", hex::encode([1; 32]));
    for (sql, message) in [
        (
            "DELETE FROM revocation WHERE key LIKE 'bank/01%'".to_owned(),
            table("it has 1 row, but 2 were written"),
        ),
        (
            "DELETE FROM revocation WHERE key LIKE 'bank/01%'; \
             UPDATE registry_table SET row_count = 1 WHERE name = 'revocation'"
                .to_owned(),
            table(exchanged),
        ),
        (
            "UPDATE revocation SET body = replace(body, '20000', '29999')".to_owned(),
            format!("row {first} of table revocation in state.db was added or changed by hand"),
        ),
    ] {
        let mut open = open();
        open.change(1, Some(revocation(1, 20_000)));
        open.change(2, Some(revocation(2, 20_000)));
        open.by_hand(&sql);
        assert_eq!(open.unlock_error(), message, "{sql}");
    }

    let mut open = open();
    open.change(1, Some(revocation(1, 20_000)));
    open.by_hand("CREATE TEMP TABLE older AS SELECT * FROM revocation");
    open.change(1, Some(revocation(1, 19_000)));
    open.by_hand("INSERT OR REPLACE INTO revocation SELECT * FROM older");
    assert_eq!(open.unlock_error(), table(exchanged));
}

#[test]
fn what_was_changed_by_hand_is_not_blessed_by_the_next_change() {
    let mut open = open();
    open.change(1, Some(revocation(1, 20_000)));
    open.by_hand("DELETE FROM revocation");
    open.change(2, Some(revocation(2, 20_000)));
    let change = open
        .state
        .add_signing_key(&open.key, &bank(), signing_key(1), now());
    change.unwrap();
    assert!(
        open.unlock_error()
            .contains("it has 1 row, but 2 were written")
    );

    // A step prepared from an outdated state is refused too.
    let mut open = self::open();
    let stale = open
        .held
        .step(&bank(), [9; 32], Some(revocation(9, 20_000)));
    open.change(1, Some(revocation(1, 20_000)));
    let error = open.state.change_revocation(&open.key, &stale).unwrap_err();
    assert_eq!(
        error.to_string(),
        "table revocation in state.db was changed by hand: it differs from the table that was checked at unlock"
    );
}

#[test]
fn revocations_are_in_a_backup_and_under_the_keys_of_the_next_epoch() {
    let mut open = open();
    for number in 1..=5 {
        open.change(number, Some(revocation(number, 20_000)));
    }
    let node = open.world.manifest.manifest.node_keys[0].node.clone();
    let facts = BackupMetadata {
        node: &node,
        tool: "dta 0.1.0",
        checkpoint: "",
        now: now(),
    };
    let backup = open.state.backup(&open.key, facts, |bytes| {
        let message = bytes.strip_prefix(b"dta backup v1\n").unwrap();
        let signature = crate::testing::node_key().sign(crate::backup::BACKUP, message);
        Ok::<_, std::convert::Infallible>(signature.as_bytes().to_vec())
    });
    let backup = backup.unwrap();
    backup.decrypt(&open.key).unwrap();
    let rows = backup.stored().rows.table(RegistryTable::Revocation).len();
    assert_eq!(rows, 5);

    let next = open.world.next();
    open.world.reshare(&mut open.state, &next).unwrap();
    let held = open.state.revocations(&open.world.key_of(&next)).unwrap();
    let of = |held: &RevocationSet| {
        held.for_customer(&bank(), None)
            .map(|(id, r)| (*id, *r))
            .collect::<Vec<_>>()
    };
    assert_eq!(of(&held), of(&open.held));
    let step = held.step(&bank(), [1; 32], None);
    open.state
        .change_revocation(&open.world.key_of(&next), &step)
        .unwrap();
    assert_eq!(
        open.state
            .revocations(&open.world.key_of(&next))
            .unwrap()
            .len(),
        4
    );
}

#[test]
fn a_list_goes_on_after_an_identity() {
    let mut open = open();
    for number in [3, 1, 2] {
        open.change(number, Some(revocation(number, 20_000)));
    }
    let bank = bank();
    let after = |after: Option<&[u8; 32]>| {
        let of = open.held.for_customer(&bank, after);
        of.map(|(identity, _)| identity[0]).collect::<Vec<_>>()
    };
    assert_eq!(after(None), [1, 2, 3]);
    assert_eq!(after(Some(&[1; 32])), [2, 3]);
    assert_eq!(after(Some(&[9; 32])), [0; 0]);
}

/// Uses 10,000 revocations, or the maximum if `DTA_TEST_LONG` is set.
#[test]
fn a_change_among_very_many_reads_none_of_the_others() {
    let many = match std::env::var_os("DTA_TEST_LONG") {
        Some(_) => u32::try_from(RevocationSet::MAX_TOTAL).unwrap() - 1,
        None => 10_000,
    };
    let mut open = open();
    let macs = RegistryMacKey::new(&open.key);
    let before = registry_mac::StoredRegistry::read(&open.state.db).unwrap();
    let mut rows = before.rows;
    for number in 0..many {
        let mut identity = [0; 32];
        identity[..4].copy_from_slice(&number.to_be_bytes());
        let key = format!("bank/{}", hex::encode(identity));
        let row = macs.protect_row(
            RegistryTable::Revocation,
            &key,
            body(&revocation(7, 20_000)),
        );
        rows.put(RegistryTable::Revocation, key, row);
    }
    let stored = macs.protect_registry(before.generation, rows);
    open.by_hand("BEGIN; DELETE FROM customer; DELETE FROM signing_key; DELETE FROM master_key");
    // The test writes a root of its own.
    open.state.cache = Default::default();
    stored.write(&open.state.db).unwrap();
    open.by_hand("COMMIT");

    let begun = std::time::Instant::now();
    open.held = open.state.revocations(&open.key).unwrap();
    let loading = begun.elapsed();
    assert_eq!(open.held.len(), u64::from(many));
    let begun = std::time::Instant::now();
    open.change(0xff, Some(revocation(9, 20_000)));
    let changing = begun.elapsed();
    println!("{many} revocations: loaded in {loading:?}, one more in {changing:?}");
    assert!(changing < loading / 2, "{changing:?}, {loading:?}");
    let held = open.state.revocations(&open.key).unwrap();
    assert_eq!(held, open.held);
    if u64::from(many) + 1 == RevocationSet::MAX_TOTAL {
        let step = held.step(&bank(), [0xfe; 32], Some(revocation(9, 20_000)));
        let error = open.state.change_revocation(&open.key, &step).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the D-TA has reached its limit of 150000 revocations"
        );
    }
}

/// A revocation copies the other tables' MACs into the new root without reading their rows.
#[test]
fn a_revocation_does_not_bless_another_tables_mac_or_another_generation() {
    for sql in [
        "UPDATE registry_table SET mac = zeroblob(32) WHERE name = 'signing_key'",
        "UPDATE registry SET generation = 9",
    ] {
        let mut open = open();
        open.change(1, Some(revocation(1, 20_000)));
        open.by_hand(sql);

        let step = open.held.step(&bank(), [1; 32], None);
        let error = open.state.change_revocation(&open.key, &step).unwrap_err();
        assert!(
            error.to_string().ends_with("does not match the tables"),
            "{sql}: {error}"
        );
        assert!(matches!(
            open.state.revocations(&open.key),
            Err(StateError::TamperedTable { .. })
        ));
    }
}

#[test]
fn a_revocation_of_an_unknown_customer_is_not_loaded() {
    let RevocationFixture {
        state, key, held, ..
    } = &mut open();
    let shop = "shop".parse().unwrap();
    let step = held.step(&shop, [1; 32], Some(revocation(1, 20_000)));
    state.change_revocation(key, &step).unwrap();

    let error = state.revocations(key).unwrap_err().to_string();
    assert!(
        error.ends_with("belongs to a customer who does not exist"),
        "{error}"
    );
}

#[test]
fn a_full_table_takes_no_new_revocation() {
    // A change reads only the table's count and MAC, so the rows need not exist.
    let mut open = open();
    // The test writes a root of its own.
    open.state.cache = Default::default();
    for _ in 1..RevocationSet::MAX_TOTAL {
        open.held.hash.increment();
    }
    let table_macs = registry_mac::StoredTableMacs::read(&open.state.db).unwrap();
    RegistryMacKey::new(&open.key)
        .store_table_macs(&open.state.db, table_macs, 1, &open.held.hash)
        .unwrap();
    assert!(open.held.has_room(&bank()));
    open.change(1, Some(revocation(1, 20_000)));

    assert!(!open.held.has_room(&bank()));
    let step = open
        .held
        .step(&bank(), [2; 32], Some(revocation(2, 20_000)));
    let error = open.state.change_revocation(&open.key, &step).unwrap_err();
    assert!(
        matches!(error, RegistryChangeError::TooManyRevocations),
        "{error}"
    );
}

#[test]
fn a_customer_at_its_limit_has_no_room_but_another_has() {
    let mut held = RevocationSet::default();
    for number in 0..RevocationSet::MAX_PER_CUSTOMER {
        assert!(held.has_room(&bank()));
        let mut identity = [0; 32];
        identity[..8].copy_from_slice(&number.to_be_bytes());
        held.apply(&held.step(&bank(), identity, Some(revocation(1, 20_000))));
    }

    assert!(!held.has_room(&bank()));
    assert!(held.has_room(&"shop".parse().unwrap()));
}
