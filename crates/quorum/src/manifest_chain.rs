//! The chain of manifests from genesis to today, and who must sign each.
//!
//! All N holders sign genesis. Each later manifest is signed by at least M holders of the previous one. An invalid or
//! foreign signature is refused, not skipped.
//!
//! A later manifest either keeps the epoch and all sets (an HSM was added), or starts the next epoch with an unused set
//! id. A new epoch may also have a new recovery quorum. A recovery always starts a new epoch, and M holders of the recovery
//! quorum sign it instead of the unlock set. A reshare that was restored from a key history has an endorsement instead.
//!
//! Every manifest keeps the admin set of genesis. Later admin sets have their own chain.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::holder_set::{HolderSet, SetKind};
use crate::ids::{AuthorityId, Epoch, ManifestHash, SetId, ShareIndex};
use crate::manifest::{Manifest, ManifestError, SignedManifest};
use crate::signing::SignaturePurpose;
use crate::validated_text::Name;

/// A verified chain: each manifest is a valid successor of the previous one, back to genesis.
///
/// The caller must check that genesis is the right one, by comparing [`ManifestChain::authority_id`] with the pinned
/// id.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(transparent)]
pub struct ManifestChain {
    manifests: Vec<SignedManifest>,
}

impl ManifestChain {
    /// Verifies a chain, genesis first.
    ///
    /// # Errors
    /// Names the first invalid manifest (counting from 1) and the reason.
    pub fn verify(manifests: Vec<SignedManifest>) -> Result<Self, ManifestChainError> {
        let mut manifests = manifests.into_iter();
        let genesis = manifests.next().ok_or(ManifestChainError::Empty)?;
        check_genesis(&genesis)
            .map_err(|fault| ManifestChainError::InvalidManifest { number: 1, fault })?;

        let mut chain = Self {
            manifests: vec![genesis],
        };
        for next in manifests {
            chain.append(next)?;
        }

        Ok(chain)
    }

    /// Reads and verifies a chain from JSON, an array of signed manifests.
    ///
    /// # Errors
    /// When the bytes are not such an array, or the chain does not verify.
    pub fn from_json(bytes: &[u8]) -> Result<Self, ManifestChainError> {
        Self::verify(
            serde_json::from_slice(bytes).map_err(|e| ManifestChainError::Json(e.to_string()))?,
        )
    }

    /// Canonical JSON, an array of signed manifests.
    pub fn to_json(&self) -> Vec<u8> {
        base::json::canonical(self)
    }

    /// Adds the next manifest.
    ///
    /// # Errors
    /// When it is not a valid successor of the current manifest. The chain is then unchanged.
    pub fn append(&mut self, next: SignedManifest) -> Result<(), ManifestChainError> {
        check_successor(self, &next).map_err(|fault| ManifestChainError::InvalidManifest {
            number: self.manifests.len() + 1,
            fault,
        })?;
        self.manifests.push(next);
        Ok(())
    }

    pub fn current(&self) -> &Manifest {
        &self.manifests[self.manifests.len() - 1].manifest
    }

    /// The first manifest.
    pub fn genesis(&self) -> &Manifest {
        &self.manifests[0].manifest
    }

    /// The id of this D-TA: the hash of genesis.
    pub fn authority_id(&self) -> AuthorityId {
        self.genesis().hash().into()
    }

    /// All manifests with their signatures, genesis first; never empty.
    pub fn manifests(&self) -> &[SignedManifest] {
        &self.manifests
    }

    /// The first manifest that the authority may never have committed.
    ///
    /// Nothing withdraws the holders' signatures from a change that was aborted, and former holders can still sign. But
    /// the authority gives its own signature away only at the commit, so each manifest needs that of a node which was in
    /// force before it. A recovery has no such node.
    pub fn first_uncommitted(&self) -> Option<&Manifest> {
        self.manifests.array_windows().find_map(|[before, next]| {
            let bytes = next.manifest.signed_bytes();
            let is_committed = next.node_signature.as_ref().is_some_and(|signed| {
                let mut nodes = before.manifest.node_keys.iter();
                nodes.any(|key| key.verify(&bytes, signed.signature.as_bytes()).is_ok())
            });
            (!is_committed && next.manifest.authorised_by.is_none()).then_some(&next.manifest)
        })
    }

    /// The manifest that began this epoch.
    pub fn first_of_epoch(&self, epoch: Epoch) -> Option<&Manifest> {
        let mut manifests = self.manifests.iter().map(|signed| &signed.manifest);
        manifests.find(|manifest| manifest.unlock.epoch() == epoch)
    }

    /// The set with this id and its kind, if any manifest of this D-TA lists it.
    pub fn find_set(&self, set_id: &SetId) -> Option<(SetKind, &HolderSet)> {
        let mut sets = self.sets();
        sets.find(|(_, set)| set.set_id() == *set_id)
    }

    /// Every set of every manifest, newest manifest first. A set that several manifests list appears several times.
    pub(crate) fn sets(&self) -> impl Iterator<Item = (SetKind, &HolderSet)> {
        let newest_first = self.manifests.iter().rev();
        newest_first.flat_map(|signed| signed.manifest.sets())
    }
}

/// Why a chain does not verify.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ManifestChainError {
    #[error("the manifest chain is empty")]
    Empty,
    /// Not a JSON array of signed manifests.
    #[error("not a manifest chain: {0}")]
    Json(String),
    /// One manifest is invalid.
    #[error("manifest {number} is invalid: {fault}")]
    InvalidManifest {
        /// The manifest's number; genesis is 1.
        number: usize,
        fault: ChainLinkError,
    },
}

impl ManifestChainError {
    /// What the user can do about it; printed after `try:`.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Empty | Self::Json(_) => "pass the manifest.json that the ceremony wrote",
            Self::InvalidManifest { .. } => {
                "get the manifests from the operators again and compare the authority id with the pinned id. If \
                 the manifests still do not verify, do not enter a share"
            }
        }
    }
}

/// Why a manifest is not a valid successor of the earlier ones.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChainLinkError {
    /// The manifest is invalid on its own.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// Genesis names a predecessor.
    #[error("a genesis manifest must not have a predecessor")]
    GenesisWithPredecessor,
    /// Genesis is not at epoch 1.
    #[error("a genesis manifest must have epoch 1, not {epoch}")]
    GenesisEpoch { epoch: Epoch },
    /// The manifest names a different predecessor.
    #[error("it does not follow manifest {expected}")]
    WrongPredecessor {
        /// The hash of the previous manifest.
        expected: ManifestHash,
    },
    /// The authority's name changed.
    #[error("it belongs to authority {have}, but the chain belongs to {want}")]
    OtherAuthority {
        /// The name in the manifest.
        have: Name,
        /// The name in the chain.
        want: Name,
    },
    /// The manifest has neither the same epoch as its predecessor nor the next.
    #[error("epoch {have} cannot follow epoch {current}")]
    EpochJump {
        have: Epoch,
        /// The previous manifest's epoch.
        current: Epoch,
    },
    /// The unlock set or `k_hsm` changed within an epoch.
    #[error("it changes the unlock set or the check value without starting a new epoch")]
    ChangedWithinEpoch,
    /// The recovery quorum changed or was dropped within an epoch.
    #[error("it changes the recovery quorum without starting a new epoch")]
    DomainSetWithinEpoch,
    /// The manifest drops the recovery quorum.
    #[error("it has no recovery quorum, but the previous manifest has one")]
    DomainSetDropped,
    /// The recovery quorum is from an earlier epoch, but is not the current one.
    #[error("its new recovery quorum has epoch {have}, but the manifest has epoch {want}")]
    DomainSetEpoch {
        /// The epoch of the set.
        have: Epoch,
        /// The epoch of the manifest.
        want: Epoch,
    },
    /// The admin set differs from the one in genesis.
    #[error(
        "it changes the admin set. Every manifest must list the original admin set, because later admin sets are recorded separately"
    )]
    AdminSetChanged,
    /// Genesis claims to be a recovery.
    #[error(
        "a genesis manifest must be signed by its own holders, not by an earlier recovery quorum"
    )]
    GenesisRecovered,
    /// A recovery of a D-TA that has no recovery quorum.
    #[error("it claims that a recovery quorum authorised it, but the previous manifest has none")]
    RecoveredWithoutDomainSet,
    /// A recovery within one epoch.
    #[error("a recovery must begin a new epoch, but this manifest keeps epoch {epoch}")]
    RecoveredWithinEpoch { epoch: Epoch },
    /// The manifest reuses a set id from an earlier epoch.
    #[error("it reuses set id {set_id}")]
    SetIdReused { set_id: SetId },
    /// A signer is not entitled to sign.
    #[error("it is signed by {name} with index {index}, who is not entitled to sign it")]
    UnknownSigner {
        /// The index in the signature.
        index: ShareIndex,
        /// The name in the signature.
        name: Name,
    },
    #[error("{name} signed it twice")]
    SignedTwice { name: Name },
    #[error("the signature of {name} does not verify")]
    BadSignature {
        /// The claimed signer.
        name: Name,
    },
    /// Not enough signatures.
    #[error(
        "it has {have} of the {need} signatures it needs; not signed by {}",
        join_names(missing)
    )]
    TooFewSignatures {
        /// Valid signatures.
        have: usize,
        /// Signatures needed.
        need: usize,
        /// Holders who may sign but did not.
        missing: Vec<Name>,
    },
    /// The endorsement does not verify, or is on a manifest that needs the holders' signatures.
    #[error("its endorsement is invalid")]
    BadEndorsement,
    /// The node's signature does not verify, or the node is not in the manifest.
    #[error("the signature of node {node} does not verify")]
    BadNodeSignature {
        /// The claimed signer.
        node: Name,
    },
}

fn check_genesis(signed: &SignedManifest) -> Result<(), ChainLinkError> {
    let manifest = &signed.manifest;
    manifest.check()?;

    if manifest.predecessor.is_some() {
        return Err(ChainLinkError::GenesisWithPredecessor);
    }
    let epoch = manifest.unlock.epoch();
    if epoch != Epoch::GENESIS {
        return Err(ChainLinkError::GenesisEpoch { epoch });
    }
    if manifest.authorised_by.is_some() {
        return Err(ChainLinkError::GenesisRecovered);
    }

    if signed.endorsement.is_some() {
        return Err(ChainLinkError::BadEndorsement);
    }

    let everyone = usize::from(manifest.unlock.threshold().n());
    check_signatures(signed, &manifest.unlock, everyone)
}

fn check_successor(chain: &ManifestChain, signed: &SignedManifest) -> Result<(), ChainLinkError> {
    let current = chain.current();
    let next = &signed.manifest;
    next.check()?;

    let expected = current.hash();
    if next.predecessor != Some(expected) {
        return Err(ChainLinkError::WrongPredecessor { expected });
    }
    if next.authority != current.authority {
        return Err(ChainLinkError::OtherAuthority {
            have: next.authority.clone(),
            want: current.authority.clone(),
        });
    }

    check_sets(chain, next)?;
    if let Some(endorsement) = &signed.endorsement {
        // An endorsement stands only for a reshare. The old node key must sign too: former holders can reconstruct the
        // old unlock secret, but they lack the HSM.
        let is_valid = signed.signatures.is_empty()
            && next.authorised_by.is_none()
            && next.unlock.epoch() != current.unlock.epoch()
            && next.node_keys == current.node_keys
            && signed.node_signature.is_some()
            && endorsement.verifies(&current.unlock, next);
        if !is_valid {
            return Err(ChainLinkError::BadEndorsement);
        }
        return check_node_signature(signed);
    }

    let signers = signing_set(current, next)?;
    check_signatures(signed, signers, usize::from(signers.threshold().m()))
}

/// Within an epoch, all sets stay the same. The next epoch has a fresh unlock set, and either the current recovery quorum or
/// a fresh one.
fn check_sets(chain: &ManifestChain, next: &Manifest) -> Result<(), ChainLinkError> {
    let current = chain.current();
    let old = &current.unlock;
    let new = &next.unlock;
    if next.admin != current.admin {
        return Err(ChainLinkError::AdminSetChanged);
    }

    if new.epoch() == old.epoch() {
        if new != old || next.check_value != current.check_value {
            return Err(ChainLinkError::ChangedWithinEpoch);
        }
        if next.domain != current.domain {
            return Err(ChainLinkError::DomainSetWithinEpoch);
        }
        return Ok(());
    }

    if old.epoch().next() != Some(new.epoch()) {
        return Err(ChainLinkError::EpochJump {
            have: new.epoch(),
            current: old.epoch(),
        });
    }

    ensure_set_id_unused(chain, new)?;
    match &next.domain {
        None if current.domain.is_some() => Err(ChainLinkError::DomainSetDropped),
        Some(domain) if next.domain != current.domain => {
            if domain.set.epoch() != new.epoch() {
                return Err(ChainLinkError::DomainSetEpoch {
                    have: domain.set.epoch(),
                    want: new.epoch(),
                });
            }
            ensure_set_id_unused(chain, &domain.set)
        }
        _ => Ok(()),
    }
}

/// A set id identifies one split and is never reused.
fn ensure_set_id_unused(chain: &ManifestChain, fresh: &HolderSet) -> Result<(), ChainLinkError> {
    let set_id = fresh.set_id();
    match chain.find_set(&set_id) {
        Some(_) => Err(ChainLinkError::SetIdReused { set_id }),
        None => Ok(()),
    }
}

/// The set that signs `next`: the previous manifest's unlock set, or its recovery quorum in a recovery.
fn signing_set<'c>(
    current: &'c Manifest,
    next: &Manifest,
) -> Result<&'c HolderSet, ChainLinkError> {
    if next.authorised_by.is_none() {
        return Ok(&current.unlock);
    }

    let epoch = next.unlock.epoch();
    if epoch == current.unlock.epoch() {
        return Err(ChainLinkError::RecoveredWithinEpoch { epoch });
    }

    let domain = current.domain.as_ref();
    let domain = domain.ok_or(ChainLinkError::RecoveredWithoutDomainSet)?;
    Ok(&domain.set)
}

/// Checks that each signature is valid and comes from a different holder of `signers`, and that there are at least
/// `need`.
fn check_signatures(
    signed: &SignedManifest,
    signers: &HolderSet,
    need: usize,
) -> Result<(), ChainLinkError> {
    let hash = signed.manifest.hash();
    let mut seen = BTreeSet::new();

    for signature in &signed.signatures {
        let holder = signers
            .holder(signature.index)
            .filter(|holder| holder.name == signature.name)
            .ok_or_else(|| ChainLinkError::UnknownSigner {
                index: signature.index,
                name: signature.name.clone(),
            })?;

        let name = || holder.name.clone();
        if !seen.insert(holder.index) {
            return Err(ChainLinkError::SignedTwice { name: name() });
        }

        holder
            .sign_key
            .verify(
                SignaturePurpose::MANIFEST,
                hash.as_bytes(),
                &signature.signature,
            )
            .map_err(|_| ChainLinkError::BadSignature { name: name() })?;
    }

    if seen.len() < need {
        let missing = signers.roster().iter().filter(|h| !seen.contains(&h.index));
        return Err(ChainLinkError::TooFewSignatures {
            have: seen.len(),
            need,
            missing: missing.map(|holder| holder.name.clone()).collect(),
        });
    }

    check_node_signature(signed)
}

fn check_node_signature(signed: &SignedManifest) -> Result<(), ChainLinkError> {
    let Some(signature) = &signed.node_signature else {
        return Ok(());
    };

    let mut keys = signed.manifest.node_keys.iter();
    keys.find(|key| key.node == signature.node)
        .and_then(|key| {
            let bytes = signed.manifest.signed_bytes();
            key.verify(&bytes, signature.signature.as_bytes()).ok()
        })
        .ok_or_else(|| ChainLinkError::BadNodeSignature {
            node: signature.node.clone(),
        })
}

fn join_names(names: &[Name]) -> String {
    let names: Vec<&str> = names.iter().map(Name::as_str).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests;
