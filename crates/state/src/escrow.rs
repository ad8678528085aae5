//! Escrow: copies of secrets that the recovery quorum can decrypt without the HSM.
//!
//! An escrow is 32 bytes encrypted to the recovery quorum's public key with HPKE (RFC 9180): base mode, DHKEM(X25519,
//! HKDF-SHA256), HKDF-SHA256, ChaCha20-Poly1305, and an empty `aad`. `info` identifies the secret, so that one escrow
//! cannot be substituted for another:
//!
//! - a master secret: `dta escrow v1\n` and the canonical JSON of `authority commitment customer domain_set key suite`;
//! - the audit log's key: `dta log key escrow v1\n` and the canonical JSON of `authority domain_set`;
//! - the backup key: `dta backup key escrow v1\n` and the same.
//!
//! An escrow does not depend on K, so a reshare keeps it unless there is a new recovery quorum.

use base::hpke::{self, HpkePrivateKey};
use mpin::MasterSecret;
use quorum::{AuthorityId, DomainSecretKey, DomainSet, SetId};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::customer::MasterKeyRecord;
use crate::sealing_key::{MasterKeyHeader, SealError};

/// 32 bytes encrypted to the recovery quorum. In JSON: `ciphertext`, `domain_set` and `enc`, all as hex.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EscrowedSecret {
    domain_set: SetId,
    #[serde(with = "hex::serde")]
    enc: [u8; 32],
    /// The encrypted secret, with its 16-byte tag.
    #[serde(with = "hex::serde")]
    ciphertext: Vec<u8>,
}

#[derive(Clone, Copy)]
pub(crate) enum EscrowSubject<'a> {
    Master(MasterKeyHeader<'a>),
    LogKey,
    BackupKey,
}

impl EscrowedSecret {
    /// Encrypts a secret to the recovery quorum's public key.
    pub(crate) fn encrypt(
        domain: &DomainSet,
        authority: AuthorityId,
        subject: EscrowSubject<'_>,
        secret: &[u8; 32],
    ) -> Result<Self, SealError> {
        let domain_set = domain.set.set_id();
        let public = domain.public_key.as_bytes();
        let hpke::HpkeCiphertext { enc, ciphertext } =
            hpke::seal(public, &subject.info(authority, domain_set), secret, &[])
                .ok_or(SealError::DomainKey)?;

        Ok(Self {
            domain_set,
            enc,
            ciphertext,
        })
    }

    /// Decrypts the escrow with the key that M recovery holders reconstruct.
    pub(crate) fn decrypt(
        &self,
        key: &DomainSecretKey,
        authority: AuthorityId,
        subject: EscrowSubject<'_>,
    ) -> Result<Zeroizing<[u8; 32]>, SealError> {
        let does_not_open = || SealError::EscrowDoesNotOpen {
            what: subject.name(),
        };
        let info = subject.info(authority, self.domain_set);
        let opened = HpkePrivateKey::from_bytes(key.as_bytes())
            .open(&self.enc, &info, &self.ciphertext, &[])
            .ok_or_else(does_not_open)?;

        let bytes: &[u8; 32] = opened.as_slice().try_into().map_err(|_| does_not_open())?;
        Ok(Zeroizing::new(*bytes))
    }

    /// The recovery quorum that opens this escrow.
    pub fn domain_set(&self) -> SetId {
        self.domain_set
    }

    /// SHA-256 of this escrow's canonical JSON.
    pub(crate) fn hash(&self) -> [u8; 32] {
        let json = base::json::canonical(self);
        Sha256::digest(json).into()
    }
}

impl EscrowSubject<'_> {
    fn info(&self, authority: AuthorityId, domain_set: SetId) -> Vec<u8> {
        #[derive(Serialize)]
        struct EscrowHeader<'a> {
            authority: AuthorityId,
            domain_set: SetId,
            #[serde(flatten)]
            master: Option<EscrowMasterFields<'a>>,
        }

        #[derive(Serialize)]
        struct EscrowMasterFields<'a> {
            commitment: String,
            customer: &'a str,
            key: String,
            suite: &'static str,
        }

        let (line, master) = match self {
            Self::Master(header) => (
                "dta escrow v1\n",
                Some(EscrowMasterFields {
                    commitment: hex::encode(header.commitment),
                    customer: header.customer.as_str(),
                    key: header.version.to_string(),
                    suite: header.suite.as_str(),
                }),
            ),
            Self::LogKey => ("dta log key escrow v1\n", None),
            Self::BackupKey => ("dta backup key escrow v1\n", None),
        };

        let header = EscrowHeader {
            authority,
            domain_set,
            master,
        };
        let json = base::json::canonical(&header);
        [line.as_bytes(), &json].concat()
    }

    /// The name used in messages.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Master(header) => format!(
                "master key {} of customer {}",
                header.version, header.customer
            ),
            Self::LogKey => "the audit log's key".to_owned(),
            Self::BackupKey => "the backup key".to_owned(),
        }
    }
}

impl MasterKeyRecord {
    /// The SHA-256 of the header that identifies its escrow, for the audit log. `None` if it has no escrow.
    pub fn escrow_header_hash(&self, authority: AuthorityId) -> Option<[u8; 32]> {
        let escrow = self.escrow.as_ref()?;
        let info = EscrowSubject::Master(self.header()).info(authority, escrow.domain_set);
        Some(Sha256::digest(info).into())
    }
}

/// Decrypts the escrow of a master key and compares the secret with its commitment.
///
/// # Errors
/// When there is no escrow, it belongs to another domain key or master key, or it holds a different secret.
pub fn decrypt_escrow(
    key: &DomainSecretKey,
    authority: AuthorityId,
    master: &MasterKeyRecord,
) -> Result<MasterSecret, SealError> {
    let subject = EscrowSubject::Master(master.header());
    let escrow = master.escrow.as_ref();
    let escrow = escrow.ok_or_else(|| SealError::NoEscrow {
        what: subject.name(),
    })?;

    let bytes = escrow.decrypt(key, authority, subject)?;
    let secret =
        <MasterSecret>::from_be_bytes(&bytes).map_err(|_| SealError::EscrowDoesNotOpen {
            what: subject.name(),
        })?;

    // Anybody can encrypt to the recovery quorum's public key, so an escrow that opens may still be forged.
    if secret.commitment().to_compressed() != master.commitment {
        return Err(SealError::OtherCommitment {
            what: subject.name(),
        });
    }
    Ok(secret)
}

#[cfg(test)]
mod tests;
