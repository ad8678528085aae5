use std::convert::Infallible;

use quorum::HolderSigningKey;
use zeroize::Zeroizing;

use super::*;
use crate::escrow::{EscrowSubject, EscrowedSecret};
use crate::state_dir::StateDir;
use crate::testing::{
    TestKeyMaterial, customer, node_key, now, signing_key, threshold_share_record,
};

struct BackupFixture {
    world: TestKeyMaterial,
    state: StateDir,
    backup: StateBackup,
    directory: tempfile::TempDir,
}

const NOTE: &str = "dta/origin\n7\nroot\n\n\u{2014} dta/origin signature\n";

fn make(world: &TestKeyMaterial, state: &StateDir) -> StateBackup {
    try_make(state, &world.key(), &node_key()).unwrap()
}

fn try_make(
    state: &StateDir,
    key: &SealingKey,
    signer: &HolderSigningKey,
) -> Result<StateBackup, CreateBackupError<Infallible>> {
    let facts = BackupMetadata {
        node: &state.chain().current().node_keys[0].node,
        tool: "dta 0.1.0",
        checkpoint: NOTE,
        now: now(),
    };
    state.backup(key, facts, |bytes| sign(bytes, signer))
}

/// The test world's node key is a holder's key that signs whatever it is given.
fn sign(bytes: &[u8], key: &HolderSigningKey) -> Result<Vec<u8>, Infallible> {
    let message = bytes.strip_prefix(b"dta backup v1\n").unwrap();
    Ok(key.sign(BACKUP, message).as_bytes().to_vec())
}

fn backed() -> BackupFixture {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let key = world.key();
    let bank = "bank".parse().unwrap();
    for name in ["bank", "shop"] {
        state.add_customer(&key, customer(name)).unwrap();
    }
    state
        .add_signing_key(&key, &bank, signing_key(1), now())
        .unwrap();
    state.rotate_master_key(&key, &bank, None, now()).unwrap();
    state
        .retire_master_key(&key, &bank, "k1".parse().unwrap(), now())
        .unwrap();
    let backup = make(&world, &state);
    BackupFixture {
        world,
        state,
        backup,
        directory,
    }
}

/// Changes a backup's document, then hashes and signs it again, as an attacker with file access and the node key could.
fn forged(backup: &StateBackup, change: impl FnOnce(&mut serde_json::Value)) -> Vec<u8> {
    let text = std::str::from_utf8(backup.to_bytes()).unwrap();
    let lines: Vec<_> = text.lines().collect();
    let mut document = serde_json::from_str(lines[1]).unwrap();
    change(&mut document);
    let document = base::json::canonical(&document);
    let sha256 = hash(VERSION_LINES[0], &document);
    let trailer = BackupTrailer {
        sha256,
        mac: backup.trailer.mac,
        signature: sign(&BACKUP.frame(&sha256), &node_key()).unwrap(),
    };
    StateBackup::join_lines(&document, &trailer.to_bytes())
}

#[test]
fn a_backup_says_what_it_is_and_opens_with_both_locks_only() {
    let BackupFixture {
        world,
        state,
        backup,
        directory: _directory,
    } = backed();
    let again = StateBackup::parse(backup.to_bytes()).unwrap();
    assert_eq!(again.sha256(), backup.sha256());
    assert_eq!(again.chain().authority_id(), world.chain().authority_id());
    assert_eq!(again.created(), now());
    assert_eq!((again.tool(), again.checkpoint()), ("dta 0.1.0", NOTE));
    assert_eq!(again.generation(), state.generation().unwrap());
    let registry = again.decrypt(&world.key()).unwrap();
    assert_eq!(registry, state.unlock(&world.key()).unwrap());
    assert_eq!(registry, again.registry().unwrap());
    let error = again.decrypt(&world.wrong_key()).unwrap_err();
    assert!(
        error.to_string().starts_with("its content is inconsistent"),
        "{error}"
    );
    let error = again.decrypt(&TestKeyMaterial::new().key()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the sealing key belongs to a different D-TA or epoch than the backup"
    );
}

#[test]
fn a_backup_with_a_threshold_share_opens_and_restores() {
    let BackupFixture {
        world,
        mut state,
        directory,
        ..
    } = backed();
    let key = world.key();
    let bank = "bank".parse().unwrap();
    let given = (
        threshold_share_record(Some(2)),
        mpin::MasterSecret::random().unwrap(),
    );
    let added = state.add_threshold_share(&key, &bank, mpin::Suite::Ro, given, None, now());
    added.unwrap();
    let registry = state.unlock(&key).unwrap();
    let text = String::from_utf8(make(&world, &state).to_bytes().to_vec()).unwrap();
    assert!(text.starts_with("dta backup v5\n"));

    let read = StateBackup::parse(text.as_bytes()).unwrap();
    assert_eq!(read.decrypt(&key).unwrap(), registry);
    let restored = StateDir::restore(
        &directory.path().join("restored"),
        &read,
        &read.manifest_keys(),
    )
    .unwrap();
    assert_eq!(restored.unlock(&key).unwrap(), registry);
    let relabelled = StateBackup::parse(text.replacen("v5", "v1", 1).as_bytes());
    assert!(matches!(relabelled, Err(BackupError::Damaged)));
}

#[test]
fn a_backup_with_a_splits_proposal_or_a_dated_revocation_restores() {
    let BackupFixture {
        world,
        mut state,
        directory,
        ..
    } = backed();
    let key = world.key();
    let bank = "bank".parse().unwrap();
    let order = split::SplitOrder {
        id: base::Hex([1; 16]),
        created: 1,
        expires: 2,
        suite: wire::api::Suite::Ro,
        threshold: 2,
        commitment: threshold_share_record(None).commitment,
        members: Vec::new(),
        dealers: Vec::new(),
    };
    let given = (
        threshold_share_record(None),
        mpin::MasterSecret::random().unwrap(),
    );
    state
        .add_threshold_share(&key, &bank, mpin::Suite::Ro, given, Some(&order), now())
        .unwrap();
    let backup = make(&world, &state);
    let (document, trailer) = backup.lines();
    assert_eq!(
        StateBackup::join_lines(document, trailer),
        backup.to_bytes()
    );
    let restored = StateDir::restore(
        &directory.path().join("restored"),
        &backup,
        &backup.manifest_keys(),
    )
    .unwrap();
    assert_eq!(restored.unlock(&key).unwrap(), state.unlock(&key).unwrap());

    let dated = crate::RevocationRecord {
        from: 9,
        requested: Some(7),
        at: 1,
        points: [[1; 16]; 3],
    };
    let step = state
        .revocations(&key)
        .unwrap()
        .step(&bank, [2; 32], Some(dated));
    state.change_revocation(&key, &step).unwrap();
    let backup = make(&world, &state);
    let restored = StateDir::restore(
        &directory.path().join("dated"),
        &backup,
        &backup.manifest_keys(),
    )
    .unwrap();
    assert_eq!(restored.unlock(&key).unwrap(), state.unlock(&key).unwrap());
}

/// Every release refuses a member that it does not know. So a new one needs a new version of the database and of backups,
/// and a line here.
#[test]
fn the_members_of_all_that_is_stored_are_those_of_its_version() {
    fn members<T: serde::de::DeserializeOwned>() -> String {
        let refusal = serde_json::from_str::<T>(r#"{"?":0}"#)
            .err()
            .unwrap()
            .to_string();
        Vec::from_iter(refusal.split('`').skip(3).step_by(2)).join(" ")
    }
    let stored = [
        members::<crate::CustomerRecord>(),
        members::<crate::CustomerPolicy>(),
        members::<crate::SigningKeyRecord>(),
        members::<crate::MasterKeyRecord>(),
        members::<crate::RevocationRecord>(),
        members::<split::ThresholdShareRecord>(),
        members::<split::SplitOrder>(),
        members::<BackupDocument>(),
    ];
    let known = [
        "id status policy created",
        "operations permit_window_days max_batch suites rates ip_ranges require_sealed origins",
        "keyid customer algorithm public_key roles created not_before not_after revoked_at",
        "customer version suite commitment proof state created retired_at part order sealed escrow",
        "from requested at points",
        "split transcript created number threshold commitment generation replaces finished_at",
        "id created expires suite threshold commitment members dealers",
        "admin backup_key chain checkpoint created earlier_keys log_key node registry tool v wraps",
    ];
    assert_eq!(
        (
            crate::db::SCHEMA_VERSION,
            VERSION_LINES.len(),
            stored.join("\n")
        ),
        (7, 5, known.join("\n"))
    );
}

#[test]
fn a_backup_is_said_to_be_forged_under_another_backup_key() {
    let BackupFixture {
        world,
        state,
        backup,
        directory: _directory,
    } = backed();
    let key = state.backup_key(&world.key()).unwrap();
    let registry = state.unlock(&world.key()).unwrap();
    let masters = open_masters(&registry, |master| world.key().open_master(master)).unwrap();
    assert_eq!(masters.len(), 2, "the retired one is not there");
    backup.check_mac(&key, &masters).unwrap();
    let other = BackupKey::from_bytes(Zeroizing::new([0; 32]));
    let fewer = backup.check_mac(&key, &masters[1..]).unwrap_err();
    let swapped = backup.check_mac(&key, masters.iter().rev()).unwrap_err();
    for error in [
        fewer,
        swapped,
        backup.check_mac(&other, &masters).unwrap_err(),
    ] {
        assert_eq!(
            error.to_string(),
            "its MAC is wrong, so it was not made by an unlocked authority of this D-TA"
        );
    }
    assert_eq!(format!("{other:?}"), "BackupKey(..)");
}

/// An attacker with the HSM's PIN and file access can sign anything with the node key, and anybody can escrow a key.
#[test]
fn a_forger_with_the_node_key_and_a_backup_key_of_their_own_gets_no_row_in() {
    let world = TestKeyMaterial::with_domain();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    state.add_customer(&world.key(), customer("bank")).unwrap();
    let backup = make(&world, &state);
    let domain_key = world.domain_key(backup.chain());
    backup.decrypt_with_domain(&domain_key).unwrap();

    let own = BackupKey::from_bytes(Zeroizing::new([7; 32]));
    let domain = state.domain().unwrap();
    let authority = state.chain().authority_id();
    let escrow =
        EscrowedSecret::encrypt(domain, authority, EscrowSubject::BackupKey, own.bytes()).unwrap();
    let bytes = forged(&backup, |document| {
        document["backup_key"]["escrow"] = serde_json::to_value(&escrow).unwrap();
        let row = &mut document["registry"]["tables"][0]["rows"][0]["body"];
        let body = row.as_str().unwrap().replace("active", "suspended");
        *row = body.into();
    });
    let text = String::from_utf8(bytes).unwrap();
    let document = text.lines().nth(1).unwrap();
    let sha256 = hash(VERSION_LINES[0], document.as_bytes());
    let trailer = BackupTrailer {
        sha256,
        mac: own.derive_mac_key([]).mac(&sha256),
        signature: sign(&BACKUP.frame(&sha256), &node_key()).unwrap(),
    };
    let forged = StateBackup::join_lines(document.as_bytes(), &trailer.to_bytes());
    let error = StateBackup::parse(&forged)
        .unwrap()
        .decrypt_with_domain(&domain_key)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "its MAC is wrong, so it was not made by an unlocked authority of this D-TA"
    );
}

#[test]
fn a_bit_changed_anywhere_is_noticed_without_any_secret() {
    let BackupFixture { backup, .. } = backed();
    let bytes = backup.to_bytes();
    let step = (bytes.len() / 400).max(1);
    for at in (0..bytes.len())
        .step_by(step)
        .chain(bytes.len() - 300..bytes.len())
    {
        for bit in [0, 4] {
            let mut changed = bytes.to_vec();
            changed[at] ^= 1 << bit;
            match StateBackup::parse(&changed) {
                Err(_) => {}
                // The MAC is the only part that needs a secret to check.
                Ok(parsed) => assert_ne!(parsed.trailer.mac, backup.trailer.mac, "byte {at}"),
            }
        }
    }
}

#[test]
fn what_is_no_backup_is_refused_and_the_reason_said() {
    let BackupFixture { backup, .. } = backed();
    let text = std::str::from_utf8(backup.to_bytes()).unwrap();
    let document = text.lines().nth(1).unwrap();
    let cases = [
        (
            String::new(),
            "it is not a D-TA backup: expected the line `dta backup v1` and two more lines",
        ),
        (
            text.trim_end().to_owned(),
            "it is not a D-TA backup: expected the line `dta backup v1` and two more lines",
        ),
        (
            format!("{text}more\n"),
            "it is not a D-TA backup: expected the line `dta backup v1` and two more lines",
        ),
        (
            text.replace('\n', "\r\n"),
            "it was converted to Windows line endings",
        ),
        (
            text.replacen("v5", "v6", 1),
            "its backup format version is not 1, 2, 3 or 4",
        ),
        (
            text.replace(document, &document[..document.len() - 1]),
            "it is damaged: the hash on its last line is not the SHA-256 of its content",
        ),
        (
            format!("dta backup v1\n{document}\n{{}}\n"),
            "its trailer cannot be read: missing field `sha256` at line 1 column 2",
        ),
    ];
    for (text, expected) in cases {
        let error = StateBackup::parse(text.as_bytes()).unwrap_err();
        assert_eq!(error.to_string(), expected);
        assert!(error.remedy().is_some());
    }
    let long = vec![b'x'; MAX_BACKUP_LEN + 1];
    assert!(matches!(
        StateBackup::parse(&long).unwrap_err(),
        BackupError::TooLong(_)
    ));
}

#[test]
fn a_document_that_was_put_together_is_refused_even_with_a_good_signature() {
    let BackupFixture { backup, .. } = backed();
    type Change = fn(&mut serde_json::Value);
    let cases: [(Change, &str); 9] = [
        (
            |document| document["extra"] = 1.into(),
            "its document cannot be read: unknown field `extra`",
        ),
        (
            |document| document["v"] = 2.into(),
            "its document cannot be read: version 2 is not supported",
        ),
        (
            |document| document["chain"] = serde_json::json!([]),
            "its manifest chain does not verify",
        ),
        (
            |document| document["node"] = "node-2".into(),
            "it is not signed by node node-2 of its manifest",
        ),
        (
            |document| document["wraps"] = serde_json::json!([]),
            "its content is inconsistent",
        ),
        (
            |document| {
                document["registry"]["tables"].as_array_mut().unwrap().pop();
            },
            "its registry does not have exactly the tables",
        ),
        (
            |document| {
                let rows = &mut document["registry"]["tables"][0]["rows"];
                rows.as_array_mut().unwrap().reverse();
            },
            "the rows of its table customer are not sorted by key",
        ),
        (
            |document| {
                let rows = &mut document["registry"]["tables"][0]["rows"];
                let first = rows[0].clone();
                rows.as_array_mut().unwrap().insert(0, first);
            },
            "the rows of its table customer are not sorted by key",
        ),
        (
            |document| {
                let iv = document["wraps"][0]["iv"].as_str().unwrap();
                document["wraps"][0]["iv"] = iv.to_uppercase().replace('1', "A").into();
            },
            "its document is not canonical JSON",
        ),
    ];
    for (change, expected) in cases {
        let error = StateBackup::parse(&forged(&backup, change)).unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

#[test]
fn what_only_the_keys_tell_is_told_when_it_is_opened() {
    let BackupFixture { world, backup, .. } = backed();
    type Change = fn(&mut serde_json::Value);
    let cases: [(Change, &str); 4] = [
        (
            |document| document["tool"] = "other".into(),
            "its MAC is wrong, so it was not made by an unlocked authority of this D-TA",
        ),
        (
            |document| document["registry"]["generation"] = 1.into(),
            "its content is inconsistent",
        ),
        (
            |document| {
                let row = &mut document["registry"]["tables"][0]["rows"][0]["body"];
                *row = row.as_str().unwrap().replace("active", "suspended").into();
            },
            "its content is inconsistent",
        ),
        (
            |document| document["log_key"]["sealed"] = "00".repeat(60).into(),
            "its MAC is wrong, so it was not made by an unlocked authority of this D-TA",
        ),
    ];
    for (change, expected) in cases {
        let forged = StateBackup::parse(&forged(&backup, change)).unwrap();
        let error = forged.decrypt(&world.key()).unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

#[test]
fn a_state_directory_out_of_a_backup_is_the_one_that_was_backed_up() {
    let BackupFixture {
        world,
        state,
        backup,
        directory,
    } = backed();
    let before = state.unlock(&world.key()).unwrap();
    let log_key = state.log_key(&world.key()).unwrap();
    let path = directory.path().join("restored");
    let mut restored = StateDir::restore(&path, &backup, &backup.manifest_keys()).unwrap();
    assert_eq!(restored.unlock(&world.key()).unwrap(), before);
    assert_eq!(*restored.log_key(&world.key()).unwrap(), *log_key);
    assert_eq!(restored.wraps(), state.wraps());
    assert_eq!(restored.chain(), state.chain());
    let changed = restored.add_customer(&world.key(), customer("next"));
    assert_eq!(changed.unwrap().generation, before.generation() + 1);
    drop(restored);
    let error = StateDir::restore(&path, &backup, &backup.manifest_keys()).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("already holds a state.db, which will not be overwritten"),
        "{error}"
    );
}

#[test]
fn a_backup_after_a_reshare_opens_under_the_new_key_and_has_the_same_backup_key() {
    let BackupFixture {
        world,
        mut state,
        backup,
        directory: _directory,
    } = backed();
    let next = world.next();
    world.reshare(&mut state, &next).unwrap();
    let key = world.key_of(&next);
    let later = try_make(&state, &key, &node_key()).unwrap();
    later.decrypt(&key).unwrap();
    assert!(later.decrypt(&world.key()).is_err());
    assert!(backup.decrypt(&key).is_err());
    let registry = state.unlock(&key).unwrap();
    let masters = open_masters(&registry, |master| key.open_master(master)).unwrap();
    let backup_key = state.backup_key(&key).unwrap();
    backup.check_mac(&backup_key, &masters).unwrap();
}

#[test]
fn no_backup_is_made_of_a_registry_that_was_changed_by_hand() {
    let BackupFixture { world, state, .. } = backed();
    state
        .db
        .execute(
            "UPDATE customer SET body = replace(body, 'active', 'suspended')",
            [],
        )
        .unwrap();
    let error = try_make(&state, &world.key(), &node_key()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "row bank of table customer in state.db was added or changed by hand"
    );
}

#[test]
fn a_backup_carries_the_admin_records_and_a_restored_directory_has_them() {
    let world = TestKeyMaterial::with_admin();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let mut chain = state.admin_chain().unwrap().unwrap();
    chain.append(TestKeyMaterial::next_admin(&chain)).unwrap();
    state.store_admin_records(&chain).unwrap();
    let backup = make(&world, &state);
    assert_eq!(backup.admin_records(), chain.records());
    let restored = StateDir::restore(
        &directory.path().join("restored"),
        &backup,
        &backup.manifest_keys(),
    )
    .unwrap();
    assert_eq!(restored.admin_chain().unwrap(), Some(chain));
    // Only an HSM's token records which admin set holds its SO PIN.
    assert!(restored.admin_numbers().unwrap().is_empty());
}

/// A pinned version 1 backup, which is never edited. Its D-TA has a recovery quorum and two customers, one with a rotated
/// key.
#[test]
fn a_backup_of_version_1_is_read_as_it_was_written() {
    let bytes = include_bytes!("../../tests/vectors/backup_v1.backup");
    let backup = StateBackup::parse(bytes).unwrap();
    assert_eq!(
        hex::encode(backup.sha256()),
        "8dc45823a9c8af714b108d4e03bbc5876a34b6dd7741b80ad9cbe7ac6e776436"
    );
    assert_eq!(backup.chain().current().authority.as_str(), "realm");
    let registry = backup.registry().unwrap();
    let keys: Vec<_> = registry
        .master_keys()
        .map(|key| format!("{} {} {}", key.customer, key.version, key.state))
        .collect();
    assert_eq!(keys, ["acme k1 old", "acme k2 live", "shop k1 live"]);
}

#[test]
fn no_backup_is_made_with_another_epochs_key_another_signer_or_a_damaged_log_key() {
    let BackupFixture { world, state, .. } = &backed();

    let error = try_make(state, &world.key_of(&world.next()), &node_key()).unwrap_err();
    assert!(
        matches!(
            error,
            CreateBackupError::State(crate::StateError::OtherSealingKey)
        ),
        "{error:?}"
    );

    let stranger = HolderSigningKey::from_seed(Zeroizing::new([9; 32]));
    let error = try_make(state, &world.key(), &stranger).unwrap_err();
    assert!(
        matches!(error, CreateBackupError::Refused(BackupError::NotSigned(_))),
        "{error:?}"
    );

    let damage = "UPDATE log_key SET sealed = zeroblob(60)";
    state.db.execute_batch(damage).unwrap();
    let error = try_make(state, &world.key(), &node_key()).unwrap_err();
    assert!(
        matches!(error, CreateBackupError::Refused(BackupError::Seal(_))),
        "{error:?}"
    );
}

#[test]
fn an_admin_record_in_a_backup_needs_the_signatures_of_an_admin_set() {
    let world = TestKeyMaterial::with_admin();
    let directory = tempfile::tempdir().unwrap();
    let state = world.create(&directory.path().join("dta")).unwrap();
    let backup = make(&world, &state);
    let parse_with = |backup: &StateBackup, record: &SignedAdminRecord| {
        let records = serde_json::json!([record]);
        StateBackup::parse(&forged(backup, |document| document["admin"] = records))
    };
    let mut record = TestKeyMaterial::next_admin(&state.admin_chain().unwrap().unwrap());
    parse_with(&backup, &record).unwrap();

    let error = parse_with(&backed().backup, &record).unwrap_err();
    assert!(matches!(error, BackupError::NoAdminSet), "{error}");

    record.signatures.truncate(1);
    let error = parse_with(&backup, &record).unwrap_err();
    assert!(matches!(error, BackupError::AdminChain(_)), "{error}");
}

#[test]
fn the_measured_size_is_what_the_rows_take_in_a_backup() {
    let mut fixture = backed();
    let measured = fixture.state.backup_rows_len().unwrap();

    let key = fixture.world.key();
    fixture.state.add_customer(&key, customer("post")).unwrap();
    let larger = make(&fixture.world, &fixture.state);
    let growth = larger.to_bytes().len() - fixture.backup.to_bytes().len();
    assert_eq!(
        fixture.state.backup_rows_len().unwrap() - measured,
        i64::try_from(growth).unwrap()
    );
}

#[test]
fn a_backup_has_room_for_every_revocation_beside_a_full_registry() {
    let mut fixture = backed();
    let key = fixture.world.key();
    let longest_name = "c".repeat(64);
    fixture
        .state
        .add_customer(&key, customer(&longest_name))
        .unwrap();
    let before = make(&fixture.world, &fixture.state).to_bytes().len();

    let longest = crate::RevocationRecord {
        from: 99_999,
        requested: Some(99_999),
        at: 9_999_999_999,
        points: [[1; 16]; 3],
    };
    let revocations = fixture.state.revocations(&key).unwrap();
    let step = revocations.step(&longest_name.parse().unwrap(), [1; 32], Some(longest));
    fixture.state.change_revocation(&key, &step).unwrap();
    let one = make(&fixture.world, &fixture.state).to_bytes().len() - before;

    // Release 0.9.0 took customers until its backup had 62 MiB.
    let all = one * crate::RevocationSet::MAX_TOTAL as usize;
    assert!((62 << 20) + all <= MAX_BACKUP_LEN, "each takes {one} bytes");
}

#[test]
fn the_document_is_canonical_json() {
    let backup = backed().backup;
    let (document, _) = backup.lines();
    let value: serde_json::Value = serde_json::from_slice(document).unwrap();
    assert_eq!(base::json::canonical(&value), document);
}

#[test]
fn a_full_backup_stops_new_customers_and_keys_but_no_restriction() {
    let mut fixture = backed();
    let key = fixture.world.key();
    let state = &mut fixture.state;
    let bank = "bank".parse().unwrap();

    // This row stands for many revocations. No change reads it.
    let ballast =
        "INSERT INTO revocation VALUES ('ballast', hex(zeroblob(28 * 1024 * 1024)), zeroblob(32))";
    state.db.execute(ballast, []).unwrap();
    for error in [
        state.add_customer(&key, customer("post")).unwrap_err(),
        state
            .add_signing_key(&key, &bank, signing_key(9), now())
            .unwrap_err(),
        state
            .rotate_master_key(&key, &bank, None, now())
            .unwrap_err(),
    ] {
        assert!(
            error.to_string().contains("too large to restore"),
            "{error}"
        );
    }

    state
        .revoke_signing_key(&key, &signing_key(1).keyid, now())
        .unwrap();
    state
        .set_status(&key, &bank, crate::CustomerStatus::Suspended)
        .unwrap();

    // The file does not shrink, but the backup does.
    let lift = "DELETE FROM revocation WHERE key = 'ballast'";
    state.db.execute(lift, []).unwrap();
    state.add_customer(&key, customer("post")).unwrap();
}

#[test]
fn an_earlier_epochs_backup_is_resealed_only_with_its_own_root_and_for_the_new_recovery_quorum() {
    let BackupFixture {
        world,
        backup,
        directory,
        ..
    } = backed();
    let next = world.next_with_new_domain();
    let key = world.key_of(&next);
    let mut keys = ManifestKeys {
        chain: world.chain(),
        wraps: next.wraps(),
        earlier_keys: Some(world.key().extend_history(None, Some(&key)).unwrap()),
    };
    keys.chain.append(next.manifest.clone()).unwrap();
    let mut state = StateDir::restore(&directory.path().join("restored"), &backup, &keys).unwrap();
    let epoch = quorum::Epoch::GENESIS;

    // Whoever knew the earlier K could have made any other registry.
    state
        .reseal_restored(&key, epoch, [0; 32], [1; 16])
        .unwrap();
    let error = state.unlock(&key).unwrap_err().to_string();
    assert!(error.contains("changed"), "{error}");

    // The second time finds nothing to do.
    for _ in 0..2 {
        state
            .reseal_restored(&key, epoch, backup.root(), [1; 16])
            .unwrap();
    }
    state.unlock(&key).unwrap();
    assert_eq!(state.generation().unwrap(), backup.generation() + 1);

    let later = try_make(&state, &key, &node_key()).unwrap();
    assert_eq!(later.manifest_keys().earlier_keys, keys.earlier_keys);
    let decrypted = later.decrypt_with_domain(&next.domain_key(&keys.chain));
    assert_eq!(decrypted.unwrap().master_keys().count(), 2);
}
