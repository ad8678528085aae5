//! The sealing key K and what it protects. K needs both "locks": `k_hsm` from the HSM, and `k_quorum` from M holders.
//!
//! `K = HKDF-SHA256(ikm = k_hsm || k_quorum, salt = set id, info = "dta seal v1" || be32(epoch))`, 32 bytes. K
//! protects:
//!
//! - each customer's master secret: AES-256-GCM(K, s), AAD = `dta master key v1\n` and the canonical
//!   JSON of the whole public header (`authority commitment customer epoch key set_id suite`);
//! - the audit log's key: AES-256-GCM under `HKDF-Expand(K, "dta log key seal v1")`, AAD = `dta log key v1\n` and the
//!   canonical JSON of `authority epoch set_id`. If the key has an escrow, the JSON also has `escrow`, the SHA-256 of
//!   the escrow's canonical JSON, so that nobody can swap the escrow unnoticed;
//! - the backup key: likewise, under `HKDF-Expand(K, "dta backup key seal v1")`, AAD = `dta backup key v1\n` and the same;
//! - the MACs of the registry, under `HKDF-Expand(K, "dta registry mac v1")`.
//!
//! After a master secret opens, `s * G1` must be the commitment in its header.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use hkdf::Hkdf;
use mpin::{MasterSecret, Suite};
use quorum::{AuthorityId, DomainSecretKey, Epoch, Manifest, ManifestChain, SetId};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::backup::BackupKey;
use crate::customer::MasterKeyRecord;
use crate::escrow::{EscrowSubject, EscrowedSecret};
use crate::hsm_secret::HsmSecret;
use crate::identifiers::{CustomerId, MasterKeyVersion};
use crate::locked_memory::{LockMemoryError, MemoryLockedKey};

const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;

/// The D-TA, split and epoch that a key belongs to. It is an input to every derivation and every AAD.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct SealContext {
    pub authority: AuthorityId,
    /// The split of the unlock secret.
    pub set_id: SetId,
    pub epoch: Epoch,
}

impl SealContext {
    /// The context of a manifest of this D-TA.
    pub fn new(authority: AuthorityId, manifest: &Manifest) -> Self {
        Self {
            authority,
            set_id: manifest.unlock.set_id(),
            epoch: manifest.unlock.epoch(),
        }
    }

    /// The context of the current manifest.
    pub fn from_chain(chain: &ManifestChain) -> Self {
        Self::new(chain.authority_id(), chain.current())
    }

    /// The context of a genesis manifest, signed or not.
    pub fn from_genesis(genesis: &Manifest) -> Self {
        Self::new(genesis.hash().into(), genesis)
    }
}

/// K, which exists only while both locks are open. It is kept in locked memory, wiped on drop, and never cloned or
/// printed. Operations that need an unlocked D-TA take a reference to it.
pub struct SealingKey {
    pub(crate) key: MemoryLockedKey,
    /// H, which encrypts the earlier epochs' keys. A K that comes from the key history has none.
    pub(crate) history: Option<MemoryLockedKey>,
    pub(crate) context: SealContext,
}

impl SealingKey {
    /// Derives K from both halves. `k_quorum` comes from [`quorum::QuorumSecret::k_quorum`].
    ///
    /// # Errors
    /// When the system does not let the process lock memory.
    pub fn derive(
        k_hsm: &HsmSecret,
        k_quorum: &[u8; 32],
        context: SealContext,
    ) -> Result<Self, LockMemoryError> {
        let mut ikm = Zeroizing::new([0; 64]);
        ikm[..32].copy_from_slice(k_hsm.bytes());
        ikm[32..].copy_from_slice(k_quorum);

        let hkdf = Hkdf::<Sha256>::new(Some(context.set_id.as_bytes()), &*ikm);
        let epoch = context.epoch.to_be_bytes();
        let expand = |info: &[u8]| {
            MemoryLockedKey::new(|key| {
                hkdf.expand_multi_info(&[info, &epoch], key)
                    .expect("32 bytes are within what HKDF-SHA256 gives");
            })
        };
        Ok(Self {
            key: expand(b"dta seal v1")?,
            history: Some(expand(b"dta history seal v1")?),
            context,
        })
    }

    pub fn context(&self) -> &SealContext {
        &self.context
    }

    /// Opens a customer's master secret and compares it with its commitment.
    ///
    /// # Errors
    /// When ciphertext or header are not what was sealed under this key.
    pub fn open_master(&self, key: &MasterKeyRecord) -> Result<MasterSecret, SealError> {
        let what = || format!("master key {} of customer {}", key.version, key.customer);
        let Some(sealed) = &key.sealed else {
            return Err(SealError::Wiped { what: what() });
        };

        // The AAD covers the header, so a ciphertext that was copied from another customer's row does not open.
        let bytes = open(self.key.bytes(), &self.master_aad(&key.header()), sealed)
            .ok_or_else(|| SealError::DoesNotOpen { what: what() })?;
        let bytes: Option<&[u8; 32]> = bytes.as_slice().try_into().ok();
        let secret = bytes
            .and_then(|bytes| <MasterSecret>::from_be_bytes(bytes).ok())
            .ok_or_else(|| SealError::DoesNotOpen { what: what() })?;

        // Customers pin the commitment, and would reject every share of any other secret.
        if secret.commitment().to_compressed() != key.commitment {
            return Err(SealError::OtherCommitment { what: what() });
        }
        Ok(secret)
    }

    pub(crate) fn seal_master(
        &self,
        header: &MasterKeyHeader<'_>,
        secret: &MasterSecret,
    ) -> Result<SealedSecret, SealError> {
        seal(
            self.key.bytes(),
            &self.master_aad(header),
            &*secret.to_be_bytes(),
        )
    }

    /// Seals the audit log's key, with its escrow if it has one.
    pub(crate) fn seal_log_key(
        &self,
        log_key: &[u8; 32],
        escrow: Option<EscrowedSecret>,
    ) -> Result<SealedKey, SealError> {
        let sub_key = self.sub_key(b"dta log key seal v1");
        let aad = self.key_aad("dta log key v1\n", escrow.as_ref());
        let sealed = seal(&sub_key, &aad, log_key)?;
        Ok(SealedKey { sealed, escrow })
    }

    pub(crate) fn open_log_key(&self, key: &SealedKey) -> Result<Zeroizing<[u8; 32]>, SealError> {
        let sub_key = self.sub_key(b"dta log key seal v1");
        let aad = self.key_aad("dta log key v1\n", key.escrow.as_ref());
        open(&sub_key, &aad, &key.sealed)
            .and_then(|bytes| Some(Zeroizing::new(*bytes.first_chunk()?)))
            .ok_or_else(|| does_not_open("the audit log's key"))
    }

    /// Seals the backup key, with its escrow if it has one.
    pub(crate) fn seal_backup_key(
        &self,
        key: &BackupKey,
        escrow: Option<EscrowedSecret>,
    ) -> Result<SealedKey, SealError> {
        let sub_key = self.sub_key(b"dta backup key seal v1");
        let aad = self.key_aad("dta backup key v1\n", escrow.as_ref());
        let sealed = seal(&sub_key, &aad, key.bytes())?;
        Ok(SealedKey { sealed, escrow })
    }

    pub(crate) fn open_backup_key(&self, key: &SealedKey) -> Result<BackupKey, SealError> {
        let sub_key = self.sub_key(b"dta backup key seal v1");
        let aad = self.key_aad("dta backup key v1\n", key.escrow.as_ref());
        open(&sub_key, &aad, &key.sealed)
            .and_then(|bytes| Some(BackupKey::from_bytes(Zeroizing::new(*bytes.first_chunk()?))))
            .ok_or_else(|| does_not_open("the backup key"))
    }

    /// The key of the registry's MACs.
    pub(crate) fn registry_mac_key(&self) -> Zeroizing<[u8; 32]> {
        self.sub_key(b"dta registry mac v1")
    }

    fn sub_key(&self, info: &[u8]) -> Zeroizing<[u8; 32]> {
        let mut key = Zeroizing::new([0; 32]);
        Hkdf::<Sha256>::from_prk(self.key.bytes())
            .expect("32 bytes are long enough for HKDF-SHA256")
            .expand(info, &mut *key)
            .expect("32 bytes are within what HKDF-SHA256 gives");
        key
    }

    fn master_aad(&self, header: &MasterKeyHeader<'_>) -> Vec<u8> {
        #[derive(Serialize)]
        struct MasterKeyAad<'a> {
            #[serde(flatten)]
            context: &'a SealContext,
            customer: &'a CustomerId,
            key: MasterKeyVersion,
            suite: &'static str,
            commitment: String,
        }

        framed(
            "dta master key v1\n",
            &MasterKeyAad {
                context: &self.context,
                customer: header.customer,
                key: header.version,
                suite: header.suite.as_str(),
                commitment: hex::encode(header.commitment),
            },
        )
    }

    fn key_aad(&self, first_line: &str, escrow: Option<&EscrowedSecret>) -> Vec<u8> {
        #[derive(Serialize)]
        struct SealedKeyAad<'a> {
            #[serde(flatten)]
            context: &'a SealContext,
            #[serde(skip_serializing_if = "Option::is_none")]
            escrow: Option<String>,
        }

        framed(
            first_line,
            &SealedKeyAad {
                context: &self.context,
                escrow: escrow.map(|escrow| hex::encode(escrow.hash())),
            },
        )
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(..)")
    }
}

/// What a sealed master secret is bound to, in addition to the [`SealContext`].
#[derive(Clone, Copy)]
pub(crate) struct MasterKeyHeader<'a> {
    pub(crate) customer: &'a CustomerId,
    pub(crate) version: MasterKeyVersion,
    pub(crate) suite: Suite,
    pub(crate) commitment: &'a [u8; 48],
}

/// AES-256-GCM output: a random 12-byte nonce, and the ciphertext with its 16-byte tag. Both are hex in JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealedSecret {
    #[serde(with = "hex::serde")]
    nonce: [u8; NONCE_BYTES],
    #[serde(with = "hex::serde")]
    ciphertext: Vec<u8>,
}

impl SealedSecret {
    /// `nonce || ciphertext || tag`.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [self.nonce.as_slice(), &self.ciphertext].concat()
    }

    /// From `nonce || ciphertext || tag`.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (nonce, ciphertext) = bytes.split_first_chunk()?;
        Some(Self {
            nonce: *nonce,
            ciphertext: ciphertext.to_vec(),
        })
    }
}

/// The log key or the backup key, sealed under K and escrowed to the recovery quorum if there is one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SealedKey {
    pub(crate) sealed: SealedSecret,
    pub(crate) escrow: Option<EscrowedSecret>,
}

impl SealedKey {
    /// Decrypts this key's escrow with the domain key.
    pub(crate) fn decrypt_escrow(
        &self,
        key: &DomainSecretKey,
        authority: AuthorityId,
        subject: EscrowSubject<'_>,
    ) -> Result<Zeroizing<[u8; 32]>, SealError> {
        let escrow = self.escrow.as_ref();
        let escrow = escrow.ok_or_else(|| SealError::NoEscrow {
            what: subject.name(),
        })?;
        escrow.decrypt(key, authority, subject)
    }
}

/// Why sealing or opening failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SealError {
    #[error("{what} cannot be decrypted: it was changed, or encrypted under another key or epoch")]
    DoesNotOpen { what: String },
    /// The opened secret does not match its commitment.
    #[error("the secret of {what} does not match its commitment")]
    OtherCommitment { what: String },
    #[error("{what} is retired, and its secret is wiped")]
    Wiped { what: String },
    #[error("{what} has no escrow copy for a recovery quorum")]
    NoEscrow { what: String },
    /// An escrow's key, ciphertext or header differs from what was sealed.
    #[error(
        "the escrow copy of {what} cannot be decrypted: it was changed, or encrypted to another recovery quorum"
    )]
    EscrowDoesNotOpen { what: String },
    #[error("the public key of the recovery quorum cannot be used for encryption")]
    DomainKey,
    #[error("the system provided no random bytes")]
    Random,
    #[error(transparent)]
    Memory(#[from] LockMemoryError),
}

base::into_error!(SealError => |_| base::ExitKind::Failed);

impl SealError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::DoesNotOpen { .. } | Self::OtherCommitment { .. } => Some(
                "do not serve from this directory; restore the latest backup and investigate who changed the directory",
            ),
            Self::NoEscrow { .. } => Some(
                "the key was created before the D-TA had a recovery quorum, so decrypting it requires both the HSM and the unlock shares",
            ),
            Self::EscrowDoesNotOpen { .. } => {
                Some("use another backup, and investigate who changed this backup")
            }
            Self::DomainKey => Some(
                "create a new recovery quorum by running a reshare with a [domain] table in its plan",
            ),
            Self::Memory(error) => Some(error.remedy()),
            Self::Wiped { .. } | Self::Random => None,
        }
    }
}

pub(crate) fn does_not_open(what: &str) -> SealError {
    SealError::DoesNotOpen {
        what: what.to_owned(),
    }
}

pub(crate) fn framed<T: Serialize>(first_line: &str, header: &T) -> Vec<u8> {
    let json = base::json::canonical(header);
    [first_line.as_bytes(), &json].concat()
}

pub(crate) fn seal(key: &[u8; 32], aad: &[u8], secret: &[u8]) -> Result<SealedSecret, SealError> {
    let mut nonce = [0; NONCE_BYTES];
    aws_lc_rs::rand::fill(&mut nonce).map_err(|_| SealError::Random)?;

    // Room for the tag, so that growing leaves no copy of the secret behind.
    let mut buffer = Zeroizing::new(Vec::with_capacity(secret.len() + TAG_BYTES));
    buffer.extend_from_slice(secret);
    cipher(key)
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(aad),
            &mut *buffer,
        )
        .expect("the secret is far shorter than the limit of AES-GCM");

    Ok(SealedSecret {
        nonce,
        ciphertext: buffer.to_vec(),
    })
}

pub(crate) fn open(
    key: &[u8; 32],
    aad: &[u8],
    sealed: &SealedSecret,
) -> Option<Zeroizing<Vec<u8>>> {
    let mut buffer = Zeroizing::new(sealed.ciphertext.clone());
    let nonce = Nonce::assume_unique_for_key(sealed.nonce);
    let length = cipher(key)
        .open_in_place(nonce, Aad::from(aad), &mut buffer)
        .ok()?
        .len();
    buffer.truncate(length);
    Some(buffer)
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, key).expect("an AES-256 key has 32 bytes");
    LessSafeKey::new(key)
}

#[cfg(test)]
mod tests;
