//! Manifests: the public description of a D-TA at one moment, signed by its holders.
//!
//! A manifest's hash is SHA-256 over `dta manifest v1\n` and the canonical JSON of the manifest without its signatures.
//! A holder signs `dta manifest v1\n` and that hash. Earlier manifests decide whose signatures count: see
//! [`crate::ManifestChain`].

use base::hsm_seal::SealKeyParams;
use base::signature::{verifies_ed25519, verifies_p256};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::holder_set::{DomainSet, HolderSet, SetKind};
use crate::ids::{CheckValue, Epoch, ManifestHash, ShareIndex};
use crate::key_history::Endorsement;
use crate::signing::{HolderSignature, HolderSigningKey, SignatureInvalid, SignaturePurpose};
use crate::validated_text::{Name, Timestamp};

/// The public description of a D-TA from one ceremony to the next.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub version: FormatVersion1,
    /// The D-TA's name, which is the same throughout the chain.
    pub authority: Name,
    /// The hash of the previous manifest; absent at genesis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predecessor: Option<ManifestHash>,
    /// The set that signed instead of the previous unlock set: `domain` in a recovery, otherwise absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorised_by: Option<SetKind>,
    pub unlock: HolderSet,
    /// The set that held the HSM's SO PIN at genesis, if any. Later admin sets have their own chain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<HolderSet>,
    /// The set that can recover the D-TA without the HSM, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<DomainSet>,
    /// The seal key of this epoch on each HSM.
    pub hsm_keys: Vec<HsmKey>,
    /// The key of each node, for certificates, unlock sessions and audit checkpoints.
    pub node_keys: Vec<NodeKey>,
    /// Identifies the correct `k_hsm`.
    pub check_value: CheckValue,
    /// The hash-to-curve suites allowed for customers' keys, as named in the plan. If absent, all are allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suites: Option<Vec<Name>>,
    pub created: Timestamp,
}

impl Manifest {
    /// SHA-256 over `dta manifest v1\n` and the canonical JSON.
    pub fn hash(&self) -> ManifestHash {
        let json = base::json::canonical(self);
        let digest = Sha256::digest(SignaturePurpose::MANIFEST.frame(&json));
        ManifestHash::from_bytes(digest.into())
    }

    /// The manifest's sets, with their kinds.
    pub fn sets(&self) -> impl Iterator<Item = (SetKind, &HolderSet)> {
        let admin = self.admin.as_ref().map(|set| (SetKind::Admin, set));
        let domain = self.domain.as_ref().map(|set| (SetKind::Domain, &set.set));
        [(SetKind::Unlock, &self.unlock)]
            .into_iter()
            .chain(admin)
            .chain(domain)
    }

    /// The set of this kind, if it has one.
    pub fn set(&self, kind: SetKind) -> Option<&HolderSet> {
        let mut sets = self.sets();
        sets.find_map(|(have, set)| (have == kind).then_some(set))
    }

    /// Creates one holder's signature. `signers` is the set that signs this manifest: its own at genesis, and the
    /// predecessor's after that.
    ///
    /// # Errors
    /// When the key belongs to nobody in `signers`.
    pub fn sign(
        &self,
        signers: &HolderSet,
        key: &HolderSigningKey,
    ) -> Result<ManifestSignature, NotAHolder> {
        let holder = signers.holder_by_key(&key.public()).ok_or(NotAHolder)?;
        Ok(ManifestSignature {
            index: holder.index,
            name: holder.name.clone(),
            signature: key.sign(SignaturePurpose::MANIFEST, self.hash().as_bytes()),
        })
    }

    /// The bytes a node key signs: `dta manifest v1\n` and the hash.
    pub fn signed_bytes(&self) -> Vec<u8> {
        SignaturePurpose::MANIFEST.frame(self.hash().as_bytes())
    }

    /// Whether customers' keys may have this suite.
    pub fn allows_suite(&self, suite: &str) -> bool {
        let named = |suites: &Vec<Name>| suites.iter().any(|name| name.as_str() == suite);
        self.suites.as_ref().is_none_or(named)
    }

    /// Checks the rules that the field types cannot enforce.
    pub(crate) fn check(&self) -> Result<(), ManifestError> {
        if self.hsm_keys.is_empty() {
            return Err(ManifestError::NoHsm);
        }
        if self.node_keys.is_empty() {
            return Err(ManifestError::NoNode);
        }

        // Keys are looked up by HSM and by node, so a second entry would make a lookup ambiguous.
        for (at, key) in self.hsm_keys.iter().enumerate() {
            if self.hsm_keys[..at].iter().any(|other| other.hsm == key.hsm) {
                return Err(ManifestError::HsmTwice {
                    hsm: key.hsm.clone(),
                });
            }
        }

        for (at, key) in self.node_keys.iter().enumerate() {
            if self.node_keys[..at]
                .iter()
                .any(|other| other.node == key.node)
            {
                return Err(ManifestError::NodeTwice {
                    node: key.node.clone(),
                });
            }
        }

        self.check_sets()?;
        self.check_suites()
    }

    /// No two sets may share an id, and none may belong to a future epoch.
    fn check_sets(&self) -> Result<(), ManifestError> {
        for (at, (kind, set)) in self.sets().enumerate() {
            if set.epoch() > self.unlock.epoch() {
                return Err(ManifestError::SetOfLaterEpoch {
                    kind,
                    epoch: set.epoch(),
                });
            }

            let mut others = self.sets().take(at);
            if let Some((other, _)) = others.find(|(_, other)| other.set_id() == set.set_id()) {
                return Err(ManifestError::OneIdForTwoSets { kind, other });
            }
        }

        // Only a recovery names its signers. The admin set must never be able to authorise a manifest.
        if let Some(kind @ (SetKind::Unlock | SetKind::Admin)) = self.authorised_by {
            return Err(ManifestError::AuthorisedBy { kind });
        }
        Ok(())
    }

    fn check_suites(&self) -> Result<(), ManifestError> {
        let Some(suites) = &self.suites else {
            return Ok(());
        };
        if suites.is_empty() {
            return Err(ManifestError::NoSuite);
        }

        for (at, suite) in suites.iter().enumerate() {
            if suites[..at].contains(suite) {
                return Err(ManifestError::SuiteTwice {
                    suite: suite.clone(),
                });
            }
        }

        Ok(())
    }
}

/// The number 1 in `version`. Any other value is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct FormatVersion1;

impl TryFrom<u32> for FormatVersion1 {
    type Error = String;

    fn try_from(version: u32) -> Result<Self, String> {
        match version {
            1 => Ok(Self),
            _ => Err(format!(
                "version {version} is not supported; this program reads only version 1"
            )),
        }
    }
}

impl From<FormatVersion1> for u32 {
    fn from(_: FormatVersion1) -> u32 {
        1
    }
}

/// The seal key of this epoch on one HSM.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmKey {
    /// The token's serial number.
    pub hsm: Name,
    /// The token's label.
    pub token_label: Name,
    /// The label of the key.
    pub key_label: Name,
    /// The sealing method and the public key. Absent for AES-GCM.
    #[serde(default, skip_serializing_if = "SealKeyParams::is_aes_gcm")]
    pub seal: SealKeyParams,
}

/// The key of one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "NodeKeyFields", into = "NodeKeyFields")]
pub struct NodeKey {
    /// The node's name, unique in the manifest.
    pub node: Name,
    algorithm: NodeKeyAlgorithm,
    public_key: Vec<u8>,
}

impl NodeKey {
    /// A node's key from its public bytes: Ed25519 32 bytes (RFC 8032), P-256 65 bytes (SEC 1,
    /// uncompressed: `04 || x || y`).
    ///
    /// # Errors
    /// When the bytes have the wrong length or format.
    pub fn new(
        node: Name,
        algorithm: NodeKeyAlgorithm,
        public_key: Vec<u8>,
    ) -> Result<Self, ManifestError> {
        let fits = match algorithm {
            NodeKeyAlgorithm::Ed25519 => public_key.len() == 32,
            NodeKeyAlgorithm::EcdsaP256 => public_key.len() == 65 && public_key[0] == 4,
        };
        if !fits {
            return Err(ManifestError::NodeKeyShape { node, algorithm });
        }

        Ok(Self {
            node,
            algorithm,
            public_key,
        })
    }

    pub fn algorithm(&self) -> NodeKeyAlgorithm {
        self.algorithm
    }

    /// The key's public bytes, see [`NodeKey::new`].
    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    /// Checks a signature of 64 bytes (Ed25519 `R || S`, or P-256 `r || s` over SHA-256) over `bytes`.
    ///
    /// # Errors
    /// When the signature is not valid for this key.
    pub fn verify(&self, bytes: &[u8], signature: &[u8]) -> Result<(), SignatureInvalid> {
        let is_valid = match self.algorithm {
            NodeKeyAlgorithm::Ed25519 => verifies_ed25519(&self.public_key, bytes, signature),
            NodeKeyAlgorithm::EcdsaP256 => verifies_p256(&self.public_key, bytes, signature),
        };
        is_valid.then_some(()).ok_or(SignatureInvalid)
    }
}

/// A node's signature algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum NodeKeyAlgorithm {
    /// Ed25519 (RFC 8032).
    #[serde(rename = "ed25519")]
    Ed25519,
    /// ECDSA on P-256 with SHA-256, signature as `r || s`.
    #[serde(rename = "ecdsa-p256")]
    EcdsaP256,
}

impl NodeKeyAlgorithm {
    /// As written in a manifest: `ed25519` or `ecdsa-p256`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519",
            Self::EcdsaP256 => "ecdsa-p256",
        }
    }
}

/// A manifest with its signatures, as stored and sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedManifest {
    pub manifest: Manifest,
    /// The holders' signatures.
    pub signatures: Vec<ManifestSignature>,
    /// The node's signature, in addition to the holders'.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_signature: Option<NodeSignature>,
    /// Replaces the holders' signatures on a manifest that was restored from a key history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endorsement: Option<Endorsement>,
}

impl SignedManifest {
    /// Parses JSON. Refuses unknown fields, so the manifest carries nothing unsigned.
    ///
    /// # Errors
    /// When the bytes are not a signed manifest of this version.
    pub fn from_json(bytes: &[u8]) -> Result<Self, ManifestError> {
        serde_json::from_slice(bytes).map_err(|e| ManifestError::Json(e.to_string()))
    }

    /// Canonical JSON.
    pub fn to_json(&self) -> Vec<u8> {
        base::json::canonical(self)
    }
}

/// One holder's signature over a manifest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManifestSignature {
    /// The holder's index in the signing set.
    pub index: ShareIndex,
    /// The holder's name in that set.
    pub name: Name,
    pub signature: HolderSignature,
}

/// A node's signature over a manifest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSignature {
    /// The node whose key in the manifest made this signature.
    pub node: Name,
    /// 64 bytes as hex, see [`NodeKey::verify`].
    pub signature: HolderSignature,
}

/// Why a manifest is invalid on its own, regardless of the chain.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ManifestError {
    /// Not the JSON of a manifest.
    #[error("not a manifest: {0}")]
    Json(String),
    #[error("it names no HSM key")]
    NoHsm,
    #[error("it names no node key")]
    NoNode,
    /// Two seal keys on one HSM.
    #[error("it names two keys on HSM {hsm}")]
    HsmTwice {
        /// The HSM's serial number.
        hsm: Name,
    },
    /// Two keys for one node.
    #[error("it names two keys for node {node}")]
    NodeTwice { node: Name },
    /// Two sets share an id.
    #[error("its {} and its {} have the same set id", .kind.noun(), .other.noun())]
    OneIdForTwoSets { kind: SetKind, other: SetKind },
    /// A set's epoch is later than the manifest's.
    #[error("its {} has epoch {epoch}, which is later than the manifest's", .kind.noun())]
    SetOfLaterEpoch { kind: SetKind, epoch: Epoch },
    /// `authorised_by` names the unlock set, which signs by default, or the admin set, which never may.
    #[error(
        "it claims to be authorised by the {kind} set, but only the recovery quorum may appear in that field"
    )]
    AuthorisedBy { kind: SetKind },
    /// The list of suites is empty, so no customer could have a key.
    #[error("it allows no suite at all")]
    NoSuite,
    #[error("it lists suite {suite} twice")]
    SuiteTwice { suite: Name },
    /// The public key has the wrong length or format.
    #[error("the key of node {node} is not a valid {} public key", algorithm.as_str())]
    NodeKeyShape {
        node: Name,
        /// The algorithm that the key claims.
        algorithm: NodeKeyAlgorithm,
    },
}

/// The signing key belongs to nobody who may sign.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this key does not belong to any of the holders who sign the manifest")]
pub struct NotAHolder;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeKeyFields {
    node: Name,
    alg: NodeKeyAlgorithm,
    public_key: String,
}

impl TryFrom<NodeKeyFields> for NodeKey {
    type Error = ManifestError;

    fn try_from(fields: NodeKeyFields) -> Result<Self, ManifestError> {
        // One key has one encoding, so that a manifest has one hash.
        let canonical = !fields.public_key.bytes().any(|b| b.is_ascii_uppercase());
        let bytes = hex::decode(&fields.public_key).unwrap_or_default();
        Self::new(
            fields.node,
            fields.alg,
            if canonical { bytes } else { Vec::new() },
        )
    }
}

impl From<NodeKey> for NodeKeyFields {
    fn from(key: NodeKey) -> Self {
        Self {
            node: key.node,
            alg: key.algorithm,
            public_key: hex::encode(key.public_key),
        }
    }
}
