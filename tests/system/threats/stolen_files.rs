//! What the files of a D-TA give away, alone and with stolen shares or a stolen HSM.
//!
//! The attacker derives keys as docs/specification/state.md says, with code of their own. So only the cryptography
//! stands in their way, and none of our checks.

use std::fs;
use std::path::PathBuf;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base::hpke::HpkePrivateKey;
use bls12_381::Scalar;
use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use quorum::{SetId, SetKind, ShareCollector};
use serde_json::{Value, json};
use state::backup::StateBackup;
use state::{MasterKeyRecord, SealContext};

use crate::ceremonies::three_sets;
use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::secret_search::{SecretSearch, encodings, files_of};

type Secret = [u8; 32];

/// The holders of each set, in the order of their indexes. M is 2.
const UNLOCK: [&str; 3] = ["east-holder-1", "east-holder-2", "east-holder-3"];
const ADMIN: [&str; 2] = ["dora", "emil"];
const DOMAIN: [&str; 3] = ["fred", "gina", "hans"];

/// An unlocked D-TA with all three sets, which has issued everything, and made and drilled a backup.
struct StolenFilesFixture {
    dta: Dta,
    /// The backup has the same wraps and sealed keys as `state.db`.
    backup: StateBackup,
    log_key: Secret,
}

impl StolenFilesFixture {
    fn new() -> Self {
        let mut dta = three_sets::planned_dta("east");
        three_sets::initialise(&dta).ok();
        dta.start();
        let [first, second] = [1, 2].map(|n| format!("--share out/*-holder-{n}-*.share $KEY{n}"));
        dta.sh(&format!("dta unlock {first}; dta unlock {second}"))
            .ok();
        dta.wait_for_the_proxy();

        let acme = TestCustomer::register(&[&dta], "acme");
        acme.request("server-share").ok();
        for call in ["client-share", "time-permit"] {
            acme.request(&format!("{call:?} --identity {:?}", new_identity()))
                .ok();
        }

        let log_key = acme.arg("east.logkey");
        dta.sh(&format!(
            "dta backup --out east.backup
             dta ceremony drill --own-copy --backup east.backup {first}; dta ceremony drill --own-copy {second}
             dta audit export-key --yes east --out {log_key}"
        ))
        .ok();
        let log_key: Value = serde_json::from_slice(&fs::read(log_key).unwrap()).unwrap();

        Self {
            backup: StateBackup::parse(&fs::read(dta.path("east.backup")).unwrap()).unwrap(),
            log_key: unhex(&log_key["key"]).try_into().unwrap(),
            dta,
        }
    }

    fn set_id(&self, kind: SetKind) -> SetId {
        self.backup.chain().current().set(kind).unwrap().set_id()
    }

    fn master_key(&self) -> MasterKeyRecord {
        let registry = self.backup.registry().unwrap();
        registry.master_keys().next().unwrap().clone()
    }

    /// Opens a holder's share with the key file and its passphrase.
    fn share_of(&self, holder: &str) -> sharefile::DecryptedShare {
        let files = files_of(&self.dta);
        let file = |ending: &str| {
            let is_it = |file: &&PathBuf| {
                let name = file.file_name().unwrap().to_string_lossy();
                name.contains(holder) && name.ends_with(ending)
            };
            files.iter().find(is_it).unwrap()
        };

        let passphrase = Passphrase::from_file(&self.dta.path("passphrase")).unwrap();
        let key = HolderSecrets::open(file(".holder"), &passphrase).unwrap();
        sharefile::open(file(".share"), &key).unwrap()
    }

    /// The values of these holders' shares. If there are M, their set's secret comes first.
    fn secrets_of(&self, holders: &[&str]) -> Vec<Secret> {
        let value = |holder: &&str| {
            // The value stands before a checksum of 8 bytes.
            let share = self.share_of(holder);
            *share
                .encoded()
                .last_chunk::<40>()
                .unwrap()
                .first_chunk()
                .unwrap()
        };
        let mut secrets: Vec<Secret> = holders.iter().map(value).collect();

        if let [first, second, ..] = secrets[..] {
            let scalar = |value| Scalar::from_bytes(&reversed(value)).unwrap();
            let at_zero = scalar(first).double() - scalar(second);
            secrets.insert(0, reversed(at_zero.to_bytes()));
        }
        secrets
    }

    /// Has the HSM open the stored wrap.
    fn k_hsm(&self) -> Secret {
        let context = SealContext::from_chain(self.backup.chain());
        let wrap = &self.backup.wraps()[0];

        let mut aad = b"dta k_hsm v1\n".to_vec();
        aad.extend(context.authority.as_bytes());
        aad.extend(context.set_id.as_bytes());
        aad.extend(context.epoch.to_be_bytes());
        for name in [wrap.key.hsm.as_str(), wrap.key.key_label.as_str()] {
            aad.extend(u16::try_from(name.len()).unwrap().to_be_bytes());
            aad.extend(name.bytes());
        }

        let opened = state::seal_key(&self.dta.hsm.client(), &wrap.key).open(&aad, &wrap.sealed);
        opened.unwrap()[..].try_into().unwrap()
    }

    fn k_quorum(&self, u: Secret) -> Secret {
        hkdf(&u, self.set_id(SetKind::Unlock), b"dta k_quorum v1")
    }

    /// `K` of the first epoch.
    fn k(&self, k_hsm: Secret, k_quorum: Secret) -> Secret {
        let halves = [k_hsm, k_quorum].concat();
        hkdf(
            &halves,
            self.set_id(SetKind::Unlock),
            b"dta seal v1\0\0\0\x01",
        )
    }

    /// The master secret, if `k` decrypts it.
    fn master_secret(&self, k: Secret) -> Option<Secret> {
        let stored = json!(self.master_key());
        let mut header = json!(SealContext::from_chain(self.backup.chain()));
        header["key"] = stored["version"].clone();
        for member in ["commitment", "customer", "suite"] {
            header[member] = stored[member].clone();
        }
        let mut aad = b"dta master key v1\n".to_vec();
        aad.extend(base::json::canonical(&header));

        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &k).unwrap());
        let nonce = Nonce::try_assume_unique_for_key(&unhex(&stored["sealed"]["nonce"])).unwrap();
        let mut sealed = unhex(&stored["sealed"]["ciphertext"]);
        let opened = key.open_in_place(nonce, Aad::from(aad), &mut sealed).ok()?;
        opened.first_chunk().copied()
    }

    /// The private key of the escrow, if it derives from `secret`.
    fn escrow_key(&self, secret: Secret) -> Option<Secret> {
        let key = hkdf(&secret, self.set_id(SetKind::Domain), b"dta domain key v1");
        let domain = self.backup.chain().current().domain.as_ref().unwrap();
        (HpkePrivateKey::from_bytes(&key).public() == *domain.public_key.as_bytes()).then_some(key)
    }

    /// Tries each stolen value as the recovery quorum's secret, as `K`, and in each lock beside each other value. Zeros and
    /// the public check value stand in for what the thief lacks.
    fn opens_with(&self, loot: &[Secret]) -> bool {
        let check_value = *self.backup.chain().current().check_value.as_bytes();
        let values = [loot, &[[0; 32], check_value]].concat();

        let mut keys = values.clone();
        for &k_hsm in &values {
            for &other in &values {
                keys.extend([self.k(k_hsm, other), self.k(k_hsm, self.k_quorum(other))]);
            }
        }

        keys.into_iter().any(|k| self.master_secret(k).is_some())
            || values
                .into_iter()
                .any(|value| self.escrow_key(value).is_some())
    }

    fn so_pin(&self) -> Secret {
        let mut collector = ShareCollector::for_kind(self.backup.chain(), SetKind::Admin).unwrap();
        for share in ADMIN.map(|holder| self.share_of(holder)) {
            assert!(
                collector
                    .offer(share.share().index(), share.encoded())
                    .is_accepted()
            );
        }

        let serial = self.backup.wraps()[0].key.hsm.as_str();
        let pin = collector
            .combine()
            .unwrap()
            .so_pin(&self.set_id(SetKind::Admin), serial);
        pin.as_str().as_bytes().try_into().unwrap()
    }
}

/// The first block of HKDF-SHA256 (RFC 5869).
fn hkdf(input: &[u8], salt: SetId, info: &[u8]) -> Secret {
    let mac = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text);
    let extracted = mac(salt.as_bytes(), input);
    let expanded = mac(extracted.as_ref(), &[info, &[1]].concat());
    expanded.as_ref().try_into().unwrap()
}

fn reversed(mut secret: Secret) -> Secret {
    secret.reverse();
    secret
}

fn unhex(text: &Value) -> Vec<u8> {
    hex::decode(text.as_str().unwrap()).unwrap()
}

#[test]
fn no_disk_backup_log_or_token_file_has_a_master_secret_or_any_key_to_it() {
    let mut instance = StolenFilesFixture::new();
    let [unlock, admin, domain] =
        [&UNLOCK[..], &ADMIN, &DOMAIN].map(|set| instance.secrets_of(set));

    // These are the real values, because together they give the secret behind the customer's commitment.
    let k_hsm = instance.k_hsm();
    let k_quorum = instance.k_quorum(unlock[0]);
    let k = instance.k(k_hsm, k_quorum);
    let s = instance.master_secret(k).unwrap();
    let commitment = <mpin::MasterSecret>::from_be_bytes(&s)
        .unwrap()
        .commitment()
        .to_compressed();
    assert_eq!(commitment, instance.master_key().commitment);

    let escrow_key = instance.escrow_key(domain[0]).unwrap();
    let keys = vec![
        s,
        k,
        k_hsm,
        k_quorum,
        escrow_key,
        instance.log_key,
        instance.so_pin(),
    ];
    let secrets = [keys, unlock, admin, domain].concat();
    let both_byte_orders = secrets.into_iter().flat_map(|one| [one, reversed(one)]);
    let search = SecretSearch::new(&Vec::from_iter(both_byte_orders));

    // The first search sees the write-ahead log, and the second what a stop writes.
    assert!(instance.dta.authority_log().contains("unlocked"));
    search.assert_in_none(&files_of(&instance.dta));
    instance.dta.authority.as_mut().unwrap().terminate();
    let files = files_of(&instance.dta);
    search.assert_in_none(&files);

    // The controls: such a search finds the public commitment, and a secret that is planted in any encoding.
    for name in ["state/state.db", "state/audit/journal", "east.backup"] {
        let file = files.iter().find(|file| file.ends_with(name)).unwrap();
        let content = fs::read(file).unwrap();
        assert!(
            SecretSearch::new(&[commitment]).find(&content).is_some(),
            "{name}"
        );

        for (encoding, planted) in encodings(&s) {
            assert!(
                search.find(&[&content[..], &planted].concat()).is_some(),
                "{encoding}"
            );
        }
    }
}

#[test]
fn a_stored_master_secret_opens_only_with_both_locks_or_m_domain_holders() {
    let instance = StolenFilesFixture::new();
    let hsm = || vec![instance.k_hsm()];
    let holders = |names: &[&str]| instance.secrets_of(names);

    for (thief_has, loot, opens) in [
        ("only the files", vec![], false),
        ("the log key", vec![vec![instance.log_key]], false),
        ("the HSM and its PIN", vec![hsm()], false),
        (
            "the HSM and M-1 holders",
            vec![hsm(), holders(&UNLOCK[..1])],
            false,
        ),
        (
            "the HSM and M-1 recovery holders",
            vec![hsm(), holders(&DOMAIN[..1])],
            false,
        ),
        (
            "the HSM and M admin holders",
            vec![hsm(), holders(&ADMIN)],
            false,
        ),
        ("all N holders", vec![holders(&UNLOCK)], false),
        (
            "the HSM and M holders",
            vec![hsm(), holders(&UNLOCK[..2])],
            true,
        ),
        ("M recovery holders", vec![holders(&DOMAIN[..2])], true),
    ] {
        assert_eq!(instance.opens_with(&loot.concat()), opens, "{thief_has}");
    }
}
