//! A backup: the whole state of a D-TA in one file that is safe to store anywhere.
//!
//! Its secrets are sealed under K, as in `state.db`, and escrowed to the recovery quorum. Opening them takes either the HSM
//! and the quorum, or the recovery quorum.
//!
//! The file has three lines: one with its version, the document as canonical JSON, and a trailer. The trailer holds the
//! SHA-256 of the first two lines, and a signature and a MAC over that hash. The node key's signature shows anybody
//! which D-TA the backup belongs to. The MAC key derives from the **backup key** and the master secrets. So the MAC
//! proves that an unlocked D-TA made the file, not just somebody who could write files or sign with the HSM.
//!
//! [`StateBackup::parse`] runs every check that needs no secret. [`StateBackup::decrypt`] decrypts a backup with both locks, and
//! [`StateBackup::decrypt_with_domain`] with the recovery quorum.

mod create;
mod document;
mod error;
mod key;
#[cfg(feature = "restore")]
mod restore;
mod size;

use mpin::MasterSecret;
use quorum::{ManifestChain, Name, NodeKey, SignaturePurpose, SignedAdminRecord, Timestamp};
use sha2::{Digest, Sha256};

pub use self::create::BackupMetadata;
use self::document::{BackupDocument, BackupTrailer};
pub use self::error::{BackupError, CreateBackupError};
pub use self::key::BackupKey;
#[cfg(feature = "restore")]
pub use self::restore::{ManifestKeys, RestoreError};
pub use self::size::FULL_REGISTRY_LEN;
use crate::customer::MasterKeyRecord;
use crate::hsm_secret::WrappedHsmSecret;
use crate::registry::CustomerRegistry;
use crate::registry_mac::{RegistryMacKey, StoredRegistry};
use crate::sealing_key::{SealContext, SealedKey, SealingKey};

/// The purpose of the node key's signature on a backup. The message is the hash.
pub const BACKUP: SignaturePurpose = SignaturePurpose::new("dta backup v1");
/// Version 2 allows threshold shares, version 3 their split orders, version 4 a revocation's requested day, and
/// version 5 the earlier keys.
const VERSION_LINES: [&[u8]; 5] = [
    b"dta backup v1",
    b"dta backup v2",
    b"dta backup v3",
    b"dta backup v4",
    VERSION_LINE,
];
/// The first line of a new backup.
const VERSION_LINE: &[u8] = b"dta backup v5";
/// The maximum size of a backup file. Beyond [`FULL_REGISTRY_LEN`], it has room for the manifests and for all the
/// revocations that a D-TA accepts, so that no customer can make a backup impossible.
pub const MAX_BACKUP_LEN: usize = 120 * 1024 * 1024;

/// A backup whose format, hash, manifest chain and signature have been checked.
#[derive(Clone, Debug)]
pub struct StateBackup {
    bytes: Vec<u8>,
    document: BackupDocument,
    trailer: BackupTrailer,
    chain: ManifestChain,
    admin: Vec<SignedAdminRecord>,
    wraps: Vec<WrappedHsmSecret>,
    stored: StoredRegistry,
}

impl StateBackup {
    /// Parses a backup and runs every check that needs no secret: format, hash, manifest chain, wraps, and the
    /// signature by the current manifest's node key.
    ///
    /// # Errors
    /// [`BackupError`] says what is wrong, and where.
    pub fn parse(bytes: &[u8]) -> Result<Self, BackupError> {
        if bytes.len() > MAX_BACKUP_LEN {
            return Err(BackupError::TooLong(bytes.len()));
        }

        let [first, document, trailer] = split_lines(bytes)?;
        let trailer = BackupTrailer::read(trailer)?;

        // Check the hash before the signature, so that a damaged copy is reported as damaged and not as unsigned.
        if trailer.sha256 != hash(first, document) {
            return Err(BackupError::Damaged);
        }

        let parsed = BackupDocument::read(document)?;
        let chain = ManifestChain::verify(parsed.chain.clone())?;
        let signed = chain
            .current()
            .node_keys
            .iter()
            .find(|key| key.node == parsed.node)
            .and_then(|key| {
                let message = BACKUP.frame(&trailer.sha256);
                key.verify(&message, &trailer.signature).ok()
            });
        if signed.is_none() {
            return Err(BackupError::NotSigned(parsed.node));
        }

        let wraps = parsed.wraps(&chain)?;
        let admin = parsed.admin(&chain)?.to_vec();
        let stored = parsed.stored()?;
        Ok(Self {
            bytes: bytes.to_vec(),
            document: parsed,
            trailer,
            chain,
            admin,
            wraps,
            stored,
        })
    }

    /// The file's content.
    pub fn to_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The second and the third line: document and trailer.
    pub fn lines(&self) -> (&[u8], &[u8]) {
        let [_, document, trailer] =
            split_lines(&self.bytes).expect("it was split when it was read");
        (document, trailer)
    }

    /// Builds the file from these two lines, without checking them.
    pub fn join_lines(document: &[u8], trailer: &[u8]) -> Vec<u8> {
        let sha256 = BackupTrailer::read(trailer).ok().map(|it| it.sha256);
        let first = VERSION_LINES
            .into_iter()
            .find(|first| Some(hash(first, document)) == sha256)
            .unwrap_or(VERSION_LINES[0]);
        [first, b"\n", document, b"\n", trailer, b"\n"].concat()
    }

    /// The file's SHA-256, as `sha256sum` prints it. The audit log identifies a backup by this hash.
    pub fn sha256(&self) -> [u8; 32] {
        Sha256::digest(&self.bytes).into()
    }

    /// The verified manifests. The last one was current when the backup was made.
    pub fn chain(&self) -> &ManifestChain {
        &self.chain
    }

    /// The verified admin records after genesis.
    pub fn admin_records(&self) -> &[SignedAdminRecord] {
        &self.admin
    }

    /// The node whose key signed the backup.
    pub fn node(&self) -> &Name {
        &self.document.node
    }

    /// The node key that signed the backup.
    pub fn node_key(&self) -> &NodeKey {
        let mut keys = self.chain.current().node_keys.iter();
        keys.find(|key| key.node == self.document.node)
            .expect("its signature was verified by a key of its manifest")
    }

    /// When the backup was made, by the authority's clock.
    pub fn created(&self) -> Timestamp {
        self.document.created
    }

    /// The program that made the backup.
    pub fn tool(&self) -> &str {
        &self.document.tool
    }

    /// The audit log's last checkpoint before the backup, as a signed note. Its signature is not checked here.
    pub fn checkpoint(&self) -> &str {
        &self.document.checkpoint
    }

    /// The registry's generation. Until the backup is decrypted, only the node key attests it.
    pub fn generation(&self) -> u64 {
        self.stored.generation
    }

    /// The registry's root. Until the backup is decrypted, only the node key attests it.
    pub fn root(&self) -> [u8; 32] {
        self.stored.root
    }

    /// The wraps of `k_hsm`, one for each HSM key in the current manifest.
    pub fn wraps(&self) -> &[WrappedHsmSecret] {
        &self.wraps
    }

    /// The registry, unverified. Use it only for display, unless [`StateBackup::decrypt`] or [`StateBackup::decrypt_with_domain`] has
    /// succeeded.
    ///
    /// # Errors
    /// When a row cannot be read.
    pub fn registry(&self) -> Result<CustomerRegistry, BackupError> {
        Ok(CustomerRegistry::from_rows(
            self.stored.generation,
            &self.stored.rows,
        )?)
    }

    pub(crate) fn stored(&self) -> &StoredRegistry {
        &self.stored
    }

    pub(crate) fn sealed_log_key(&self) -> Result<SealedKey, BackupError> {
        self.document.log_key.sealed()
    }

    pub(crate) fn sealed_backup_key(&self) -> Result<SealedKey, BackupError> {
        self.document.backup_key.sealed()
    }

    /// Checks that an unlocked authority made the backup, using the backup key and every master secret in service.
    pub(crate) fn check_mac<'a>(
        &self,
        key: &BackupKey,
        masters: impl IntoIterator<Item = &'a MasterSecret>,
    ) -> Result<(), BackupError> {
        let key = key.derive_mac_key(masters);
        if key.verify(&self.trailer.sha256, &self.trailer.mac) {
            Ok(())
        } else {
            Err(BackupError::Forged)
        }
    }

    /// Decrypts the backup with the K of its epoch and returns the registry. Checks all row MACs, the backup key, the
    /// file's MAC and the audit log's key. Compares every master secret with its commitment.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn decrypt(&self, key: &SealingKey) -> Result<CustomerRegistry, BackupError> {
        if *key.context() != SealContext::from_chain(&self.chain) {
            return Err(BackupError::OtherKey);
        }

        // Whoever has the node key can sign a forged backup. Only the MACs show that an unlocked authority made it.
        RegistryMacKey::new(key).check(&self.stored)?;
        let backup_key = key.open_backup_key(&self.document.backup_key.sealed()?)?;
        let registry = self.registry()?;

        let masters = open_masters(&registry, |master| key.open_master(master))?;
        self.check_mac(&backup_key, &masters)?;

        // The key is not needed here, but a restored state would not unlock without it.
        key.open_log_key(&self.document.log_key.sealed()?)?;
        Ok(registry)
    }
}

/// The secrets of all master keys in service, in row order.
pub(crate) fn open_masters<E>(
    registry: &CustomerRegistry,
    open: impl FnMut(&MasterKeyRecord) -> Result<MasterSecret, E>,
) -> Result<Vec<MasterSecret>, E> {
    let served = registry.master_keys().filter(|master| master.is_served());
    served.map(open).collect()
}

/// SHA-256 of the first two lines.
fn hash(first: &[u8], document: &[u8]) -> [u8; 32] {
    Sha256::new()
        .chain_update(first)
        .chain_update(b"\n")
        .chain_update(document)
        .chain_update(b"\n")
        .finalize()
        .into()
}

/// The three lines, without their line ends.
fn split_lines(bytes: &[u8]) -> Result<[&[u8]; 3], BackupError> {
    let lines: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();
    match lines.as_slice() {
        [first, document, trailer, b""] if VERSION_LINES.contains(first) => {
            Ok([first, document, trailer])
        }
        [[first @ .., b'\r'], ..] if VERSION_LINES.contains(&first) => Err(BackupError::LineEnds),
        [first, ..] if first.starts_with(b"dta backup v") && !VERSION_LINES.contains(first) => {
            Err(BackupError::Newer)
        }
        _ => Err(BackupError::NotABackup),
    }
}

#[cfg(test)]
mod tests;
