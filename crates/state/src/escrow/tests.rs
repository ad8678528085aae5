//! Escrows: what opens them, and what must not.
use super::*;
use crate::state_dir::StateDir;
use crate::testing::{TestKeyMaterial, customer, now};

struct EscrowFixture {
    world: TestKeyMaterial,
    state: StateDir,
    directory: tempfile::TempDir,
}

fn escrowing() -> EscrowFixture {
    let world = TestKeyMaterial::with_domain();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    for name in ["bank", "shop"] {
        state.add_customer(&world.key(), customer(name)).unwrap();
    }
    EscrowFixture {
        world,
        state,
        directory,
    }
}

#[test]
fn every_master_secret_is_escrowed_with_its_making_and_opens_with_the_domain_key() {
    let EscrowFixture {
        world,
        mut state,
        directory: _directory,
    } = escrowing();
    let bank = "bank".parse().unwrap();
    let key = world.key();
    state.rotate_master_key(&key, &bank, None, now()).unwrap();
    let domain = world.domain_key(state.chain());
    let authority = state.chain().authority_id();
    let registry = state.unlock(&key).unwrap();
    assert_eq!(registry.master_keys().count(), 3);
    for master in registry.master_keys() {
        let escrowed = decrypt_escrow(&domain, authority, master).unwrap();
        let sealed = key.open_master(master).unwrap();
        assert_eq!(*escrowed.to_be_bytes(), *sealed.to_be_bytes());
        assert!(master.escrow_header_hash(authority).is_some());
    }
    let retired = state
        .retire_master_key(&key, &bank, "k1".parse().unwrap(), now())
        .unwrap()
        .output;
    let error = decrypt_escrow(&domain, authority, &retired).unwrap_err();
    assert_eq!(
        error.to_string(),
        "master key k1 of customer bank has no escrow copy for a recovery quorum"
    );
}

#[test]
fn an_escrow_in_the_place_of_another_or_changed_does_not_open() {
    let EscrowFixture {
        world,
        state,
        directory: _directory,
    } = escrowing();
    let domain = world.domain_key(state.chain());
    let authority = state.chain().authority_id();
    let registry = state.unlock(&world.key()).unwrap();
    let [bank, shop] = &registry.master_keys().cloned().collect::<Vec<_>>()[..] else {
        unreachable!("there are two customers")
    };
    let refused =
        |master: &MasterKeyRecord| decrypt_escrow(&domain, authority, master).unwrap_err();
    let swapped = MasterKeyRecord {
        escrow: shop.escrow.clone(),
        ..bank.clone()
    };
    assert_eq!(
        refused(&swapped).to_string(),
        "the escrow copy of master key k1 of customer bank cannot be decrypted: it was changed, or encrypted to another recovery quorum"
    );
    assert!(refused(&swapped).remedy().is_some());
    let changes: [fn(&mut EscrowedSecret); 4] = [
        |escrow| escrow.enc[0] ^= 1,
        |escrow| escrow.ciphertext[40] ^= 1,
        |escrow| escrow.ciphertext.truncate(20),
        |escrow| escrow.domain_set = SetId::from_bytes([9; 16]),
    ];
    for change in changes {
        let mut changed = bank.clone();
        change(changed.escrow.as_mut().unwrap());
        assert!(matches!(
            refused(&changed),
            SealError::EscrowDoesNotOpen { .. }
        ));
    }
    let mut other_commitment = bank.clone();
    other_commitment.commitment = shop.commitment;
    assert!(matches!(
        refused(&other_commitment),
        SealError::EscrowDoesNotOpen { .. }
    ));
    let another = TestKeyMaterial::with_domain();
    let other_key = another.domain_key(&another.chain());
    assert!(decrypt_escrow(&other_key, authority, bank).is_err());
    let other_authority = another.chain().authority_id();
    assert!(decrypt_escrow(&domain, other_authority, bank).is_err());
}

#[test]
fn the_header_of_an_escrow_is_byte_for_byte_as_documented() {
    let customer = "bank".parse().unwrap();
    let of = EscrowSubject::Master(MasterKeyHeader {
        customer: &customer,
        version: crate::MasterKeyVersion::FIRST,
        suite: mpin::Suite::Ro,
        commitment: &[0x0c; 48],
    });
    let authority = AuthorityId::from_bytes([0xaa; 32]);
    let set = SetId::from_bytes([0x55; 16]);
    let text = |of: EscrowSubject<'_>| String::from_utf8(of.info(authority, set)).unwrap();
    assert_eq!(
        text(of),
        format!(
            "dta escrow v1\n{{\"authority\":\"{}\",\"commitment\":\"{}\",\"customer\":\"bank\",\"domain_set\":\"{}\",\
             \"key\":\"k1\",\"suite\":\"RO\"}}",
            "aa".repeat(32),
            "0c".repeat(48),
            "55".repeat(16)
        )
    );
    let keys = format!(
        "{{\"authority\":\"{}\",\"domain_set\":\"{}\"}}",
        "aa".repeat(32),
        "55".repeat(16)
    );
    assert_eq!(
        text(EscrowSubject::LogKey),
        format!("dta log key escrow v1\n{keys}")
    );
    assert_eq!(
        text(EscrowSubject::BackupKey),
        format!("dta backup key escrow v1\n{keys}")
    );
}

#[test]
fn the_escrow_of_the_log_key_cannot_be_exchanged_unnoticed() {
    let EscrowFixture {
        world,
        state,
        directory: _directory,
    } = escrowing();
    let domain = state.domain().unwrap();
    let authority = state.chain().authority_id();
    let forged =
        EscrowedSecret::encrypt(domain, authority, EscrowSubject::LogKey, &[7; 32]).unwrap();
    let json = String::from_utf8(base::json::canonical(&forged)).unwrap();
    state
        .db
        .execute(
            "UPDATE key_escrow SET json = ?1 WHERE name = 'log_key'",
            [json],
        )
        .unwrap();
    let error = state.log_key(&world.key()).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("the audit log's key cannot be decrypted: it was changed"),
        "{error}"
    );
}

#[test]
fn a_reshare_keeps_the_escrows_and_one_with_a_new_recovery_quorum_makes_every_one_anew() {
    let EscrowFixture {
        world,
        mut state,
        directory: _directory,
    } = escrowing();
    let old_domain = world.domain_key(state.chain());
    let authority = state.chain().authority_id();
    let before = state.unlock(&world.key()).unwrap();
    let log_key = state.log_key(&world.key()).unwrap();
    {
        let directory = tempfile::tempdir().unwrap();
        let mut kept = TestKeyMaterial::create(&world, &directory.path().join("dta")).unwrap();
        kept.add_customer(&world.key(), customer("bank")).unwrap();
        let escrow_before = kept.unlock(&world.key()).unwrap();
        let next = world.next();
        world.reshare(&mut kept, &next).unwrap();
        let after = kept.unlock(&world.key_of(&next)).unwrap();
        let escrows = |registry: &crate::CustomerRegistry| {
            let escrows = registry.master_keys().map(|key| key.escrow.clone());
            escrows.collect::<Vec<_>>()
        };
        assert_eq!(escrows(&escrow_before), escrows(&after));
    }

    let next = world.next_with_new_domain();
    world.reshare(&mut state, &next).unwrap();
    let to = world.key_of(&next);
    let after = state.unlock(&to).unwrap();
    let new_domain = next.domain_key(state.chain());
    for (old, new) in before.master_keys().zip(after.master_keys()) {
        let secret = decrypt_escrow(&new_domain, authority, new).unwrap();
        assert_eq!(secret.commitment().to_compressed(), old.commitment);
        assert!(decrypt_escrow(&old_domain, authority, new).is_err());
    }
    let escrowed = state.sealed_log_key().unwrap();
    let opened = escrowed
        .decrypt_escrow(&new_domain, authority, EscrowSubject::LogKey)
        .unwrap();
    assert_eq!(*opened, *log_key);
    assert_eq!(*state.log_key(&to).unwrap(), *log_key);
    let backup = state.sealed_backup_key().unwrap();
    let opened = backup
        .decrypt_escrow(&new_domain, authority, EscrowSubject::BackupKey)
        .unwrap();
    assert_eq!(&*opened, state.backup_key(&to).unwrap().bytes());
}

#[test]
fn without_a_recovery_quorum_nothing_is_escrowed_and_an_impossible_domain_key_is_refused() {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let made = state
        .add_customer(&world.key(), customer("bank"))
        .unwrap()
        .output;
    assert!(made.key.escrow().is_none());
    assert_eq!(
        made.key.escrow_header_hash(state.chain().authority_id()),
        None
    );

    let mut domain = TestKeyMaterial::with_domain()
        .manifest
        .manifest
        .domain
        .unwrap();
    domain.public_key = quorum::DomainPublicKey::from_bytes([0; 32]);
    let authority = state.chain().authority_id();
    let error =
        EscrowedSecret::encrypt(&domain, authority, EscrowSubject::LogKey, &[1; 32]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the public key of the recovery quorum cannot be used for encryption"
    );
}

#[test]
fn an_escrow_that_was_exchanged_or_removed_shows_at_the_next_unlock() {
    let world = TestKeyMaterial::with_domain();
    let key = world.key();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dta");
    let state = world.create(&path).unwrap();
    let domain = state.domain().unwrap().clone();
    let authority = state.chain().authority_id();
    let other =
        EscrowedSecret::encrypt(&domain, authority, EscrowSubject::BackupKey, &[1; 32]).unwrap();
    let other = String::from_utf8(base::json::canonical(&other)).unwrap();
    let by_hand = |sql: &str, values: &[&str]| {
        state
            .db
            .execute(sql, rusqlite::params_from_iter(values))
            .unwrap();
    };
    let [read, write, remove] = [
        "SELECT json FROM key_escrow WHERE name = 'backup_key'",
        "INSERT OR REPLACE INTO key_escrow (name, json) VALUES ('backup_key', ?1)",
        "DELETE FROM key_escrow WHERE name = 'backup_key'",
    ];
    let own: String = state.db.query_row(read, [], |row| row.get(0)).unwrap();
    let message = || state.unlock(&key).unwrap_err().to_string();
    let expected = "the backup key cannot be decrypted: it was changed, or encrypted under another key or epoch";
    by_hand(write, &[&other]);
    assert_eq!(message(), expected);
    by_hand(remove, &[]);
    assert_eq!(message(), expected);
    by_hand(write, &[&own]);
    state.unlock(&key).unwrap();
}

#[test]
fn no_file_holds_an_escrow_to_a_dismissed_recovery_quorum() {
    let EscrowFixture {
        world,
        mut state,
        directory: _directory,
    } = escrowing();
    let registry = state.unlock(&world.key()).unwrap();
    let escrows = registry
        .master_keys()
        .map(|key| base::json::canonical(&key.escrow));
    // Search in pieces, since a row may be split over two pages.
    let ciphertext = |json: Vec<u8>| {
        let longest = json
            .split(|byte| *byte == b'"')
            .max_by_key(|text| text.len());
        longest
            .unwrap()
            .as_chunks::<32>()
            .0
            .iter()
            .map(Vec::from)
            .collect::<Vec<_>>()
    };
    let pieces: Vec<_> = escrows.flat_map(ciphertext).collect();
    let is_on_the_disk = |state: &StateDir| {
        std::fs::read_dir(state.path()).unwrap().any(|file| {
            let bytes = std::fs::read(file.unwrap().path()).unwrap();
            bytes
                .windows(32)
                .any(|found| pieces.iter().any(|piece| piece == found))
        })
    };
    assert!(is_on_the_disk(&state));
    world
        .reshare(&mut state, &world.next_with_new_domain())
        .unwrap();
    assert!(!is_on_the_disk(&state));
}

/// Anybody can seal to the recovery quorum's public key, so only the commitment vouches for the secret.
#[test]
fn another_secret_that_was_escrowed_under_the_right_header_is_refused() {
    let EscrowFixture { world, state, .. } = &escrowing();
    let domain_key = world.domain_key(state.chain());
    let authority = state.chain().authority_id();
    let registry = state.unlock(&world.key()).unwrap();
    let mut master = registry.master_keys().next().unwrap().clone();
    decrypt_escrow(&domain_key, authority, &master).unwrap();

    let of = EscrowSubject::Master(master.header());
    let forged = EscrowedSecret::encrypt(state.domain().unwrap(), authority, of, &[1; 32]);
    master.escrow = Some(forged.unwrap());
    let error = decrypt_escrow(&domain_key, authority, &master).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the secret of master key k1 of customer bank does not match its commitment"
    );
}

#[test]
fn a_domain_key_must_open_the_escrows_of_both_the_log_key_and_the_backup_key() {
    for (name, what) in [
        ("log_key", "the audit log's key"),
        ("backup_key", "the backup key"),
    ] {
        let EscrowFixture { world, state, .. } = &escrowing();
        let domain_key = world.domain_key(state.chain());
        state.check_domain_key(&domain_key).unwrap();

        let swap = "UPDATE key_escrow SET json = (SELECT json FROM key_escrow WHERE name <> ?1) \
                    WHERE name = ?1";
        state.db.execute(swap, [name]).unwrap();
        let error = state.check_domain_key(&domain_key).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("the escrow copy of {what} cannot be decrypted")),
            "{error}"
        );
    }
}
