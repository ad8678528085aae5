//! Customers, their signing keys and their master keys: the rows of the registry.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use mpin::Suite;
use quorum::Timestamp;
use serde::{Deserialize, Serialize};
use split::ThresholdShareRecord;

use crate::escrow::EscrowedSecret;
use crate::identifiers::{CustomerId, MasterKeyVersion, SigningKeyId, UnknownNameError};
use crate::policy::CustomerPolicy;
use crate::sealing_key::{MasterKeyHeader, SealedSecret};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CustomerRecord {
    pub id: CustomerId,
    pub status: CustomerStatus,
    pub policy: CustomerPolicy,
    /// When the customer was registered.
    pub created: Timestamp,
}

/// Whether a customer is served.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CustomerStatus {
    /// Served.
    Active,
    /// The customer may only read about itself. Every other request is refused as `suspended`.
    Suspended,
}

impl CustomerStatus {
    /// `active` or `suspended`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Suspended => "suspended",
        }
    }
}

impl fmt::Display for CustomerStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A key with which a customer signs its requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SigningKeyRecord {
    pub keyid: SigningKeyId,
    pub customer: CustomerId,
    pub algorithm: SigningKeyAlgorithm,
    /// The key's public bytes, see [`SigningKeyAlgorithm::check`]; hex in JSON.
    #[serde(with = "hex::serde")]
    pub public_key: Vec<u8>,
    pub roles: BTreeSet<SigningKeyRole>,
    /// When the key was registered.
    pub created: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Timestamp>,
    /// The key is invalid from this time on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Timestamp>,
    /// A revoked key stays in the registry, so that its id is never reused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<Timestamp>,
}

impl SigningKeyRecord {
    /// Whether the key may be used at `now`.
    pub fn validity(&self, now: Timestamp) -> SigningKeyStatus {
        if self.revoked_at.is_some() {
            SigningKeyStatus::Revoked
        } else if self.not_before.is_some_and(|time| now < time) {
            SigningKeyStatus::NotYet
        } else if self.not_after.is_some_and(|time| now >= time) {
            SigningKeyStatus::Expired
        } else {
            SigningKeyStatus::Valid
        }
    }
}

/// Whether a signing key may be used at a given time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SigningKeyStatus {
    Valid,
    /// Before `not_before`.
    NotYet,
    /// At or after `not_after`.
    Expired,
    Revoked,
}

/// The algorithm of a signing key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum SigningKeyAlgorithm {
    /// Ed25519 (RFC 8032); public key 32 bytes.
    #[serde(rename = "ed25519")]
    Ed25519,
    /// ECDSA on P-256 with SHA-256; public key 65 bytes `04 || x || y` (SEC 1).
    #[serde(rename = "ecdsa-p256-sha256")]
    EcdsaP256Sha256,
}

impl SigningKeyAlgorithm {
    const ALL: [Self; 2] = [Self::Ed25519, Self::EcdsaP256Sha256];

    /// The name from RFC 9421: `ed25519` or `ecdsa-p256-sha256`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519",
            Self::EcdsaP256Sha256 => "ecdsa-p256-sha256",
        }
    }

    /// Checks a public key's format. Only a valid signature shows that it is a point on the curve.
    ///
    /// # Errors
    /// When the length is wrong, or a P-256 key does not begin with 04.
    pub fn check(self, public_key: &[u8]) -> Result<(), PublicKeyError> {
        let fits = match self {
            Self::Ed25519 => public_key.len() == 32,
            Self::EcdsaP256Sha256 => public_key.len() == 65 && public_key[0] == 4,
        };
        if fits {
            Ok(())
        } else {
            Err(PublicKeyError { algorithm: self })
        }
    }
}

impl fmt::Display for SigningKeyAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for SigningKeyAlgorithm {
    type Err = UnknownNameError;

    fn from_str(name: &str) -> Result<Self, UnknownNameError> {
        UnknownNameError::find(name, &Self::ALL, Self::as_str)
    }
}

/// Bytes that are not a valid public key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("these bytes are not a valid {algorithm} public key")]
pub struct PublicKeyError {
    pub algorithm: SigningKeyAlgorithm,
}

/// What a signing key may be used for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SigningKeyRole {
    /// Ask for client shares.
    Enrol,
    /// Ask for time permits.
    Permit,
    /// Ask for the server share.
    ServerShare,
    /// Revoke identities.
    Revoke,
    /// Lift such a revocation.
    Lift,
    /// Sign tickets for devices.
    Ticket,
}

impl SigningKeyRole {
    /// Every role, in the order of the documentation.
    pub const ALL: [Self; 6] = [
        Self::Enrol,
        Self::Permit,
        Self::ServerShare,
        Self::Revoke,
        Self::Lift,
        Self::Ticket,
    ];

    /// `enrol`, `permit`, `server-share`, `revoke`, `lift` or `ticket`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Enrol => "enrol",
            Self::Permit => "permit",
            Self::ServerShare => "server-share",
            Self::Revoke => "revoke",
            Self::Lift => "lift",
            Self::Ticket => "ticket",
        }
    }
}

impl fmt::Display for SigningKeyRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for SigningKeyRole {
    type Err = UnknownNameError;

    fn from_str(name: &str) -> Result<Self, UnknownNameError> {
        UnknownNameError::find(name, &Self::ALL, Self::as_str)
    }
}

/// One of a customer's master keys: its public header and the sealed secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MasterKeyRecord {
    pub customer: CustomerId,
    pub version: MasterKeyVersion,
    /// The key is only ever used with this suite.
    #[serde(with = "suite")]
    pub suite: Suite,
    /// `s * G1`, 48 bytes compressed; hex in JSON.
    #[serde(with = "hex::serde")]
    pub commitment: [u8; 48],
    /// Schnorr proof of knowledge of `s`, bound to [`mpin::KeyContext`], 64 bytes; hex in JSON.
    #[serde(with = "hex::serde")]
    pub proof: [u8; 64],
    /// Whether the key is in use.
    pub state: MasterKeyLifecycle,
    /// When the key was created.
    pub created: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired_at: Option<Timestamp>,
    /// Set if the key is this D-TA's threshold share of a group's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<ThresholdShareRecord>,
    /// The order of the split that made this threshold share, while the share is served. Earlier releases kept none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<Box<split::SplitOrder>>,
    /// The secret. Wiped when the key is retired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sealed: Option<SealedSecret>,
    /// A copy of the secret for the recovery quorum, if there is one. Wiped when the key is retired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) escrow: Option<EscrowedSecret>,
}

impl MasterKeyRecord {
    /// Whether the key is in service.
    pub fn is_served(&self) -> bool {
        match self.state {
            MasterKeyLifecycle::Live | MasterKeyLifecycle::Old => true,
            MasterKeyLifecycle::Retired => false,
        }
    }

    /// The secret's escrow to the recovery quorum, where there is one.
    pub fn escrow(&self) -> Option<&EscrowedSecret> {
        self.escrow.as_ref()
    }

    /// The header that the sealed secret is bound to.
    pub(crate) fn header(&self) -> MasterKeyHeader<'_> {
        MasterKeyHeader {
            customer: &self.customer,
            version: self.version,
            suite: self.suite,
            commitment: &self.commitment,
        }
    }
}

/// A master key's lifecycle state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MasterKeyLifecycle {
    /// The latest key in service. New devices enrol under it.
    Live,
    /// Still in service, alongside its successor.
    Old,
    /// Out of service, with its secret wiped. The row stays so that its version is never reused.
    Retired,
}

impl MasterKeyLifecycle {
    /// `live`, `old` or `retired`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Old => "old",
            Self::Retired => "retired",
        }
    }
}

impl fmt::Display for MasterKeyLifecycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Serialises a suite by name, because `mpin` does not depend on serde.
mod suite {
    use mpin::Suite;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(
        suite: &Suite,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(suite.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Suite, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_lists_say_what_they_hold() {
        assert_eq!(
            "server-share".parse::<SigningKeyRole>().unwrap(),
            SigningKeyRole::ServerShare
        );
        assert_eq!(
            "admin".parse::<SigningKeyRole>().unwrap_err().to_string(),
            "\"admin\" is not one of enrol, permit, server-share, revoke, lift, ticket"
        );
        assert_eq!(
            "rsa"
                .parse::<SigningKeyAlgorithm>()
                .unwrap_err()
                .to_string(),
            "\"rsa\" is not one of ed25519, ecdsa-p256-sha256"
        );
    }

    #[test]
    fn a_key_is_valid_between_its_times_and_never_once_revoked() {
        let at = |seconds| Timestamp::from_unix_seconds(seconds).unwrap();
        let mut key = SigningKeyRecord {
            keyid: "AbCdEfGhIjKlMnOpQrSt-_".parse().unwrap(),
            customer: "bank".parse().unwrap(),
            algorithm: SigningKeyAlgorithm::Ed25519,
            public_key: vec![1; 32],
            roles: [SigningKeyRole::Enrol].into(),
            created: at(0),
            not_before: Some(at(10)),
            not_after: Some(at(20)),
            revoked_at: None,
        };
        assert_eq!(key.validity(at(9)), SigningKeyStatus::NotYet);
        assert_eq!(key.validity(at(10)), SigningKeyStatus::Valid);
        assert_eq!(key.validity(at(19)), SigningKeyStatus::Valid);
        assert_eq!(key.validity(at(20)), SigningKeyStatus::Expired);
        key.revoked_at = Some(at(30));
        assert_eq!(key.validity(at(15)), SigningKeyStatus::Revoked);
    }

    #[test]
    fn public_keys_have_the_shape_of_their_algorithm() {
        assert!(SigningKeyAlgorithm::Ed25519.check(&[0; 32]).is_ok());
        assert!(SigningKeyAlgorithm::EcdsaP256Sha256.check(&[4; 65]).is_ok());
        assert!(
            SigningKeyAlgorithm::EcdsaP256Sha256
                .check(&[4; 64])
                .is_err()
        );
        assert_eq!(
            SigningKeyAlgorithm::Ed25519
                .check(&[0; 31])
                .unwrap_err()
                .to_string(),
            "these bytes are not a valid ed25519 public key"
        );
        assert_eq!(
            SigningKeyAlgorithm::EcdsaP256Sha256
                .check(&[2; 65])
                .unwrap_err()
                .to_string(),
            "these bytes are not a valid ecdsa-p256-sha256 public key"
        );
    }
}
