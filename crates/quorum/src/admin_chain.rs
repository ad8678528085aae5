//! The chain of admin sets: which holders share the SO PIN of the HSMs now, and who approved that.
//!
//! Genesis holds the first admin set. Using the SO PIN reconstructs it in one place, so each use except `finish` ends
//! by dealing a new set.
//!
//! Each new set has an [`AdminRecord`], signed by M holders of the previous set. Genesis is record 1. The set of
//! record n has epoch n, so a share identifies its set. A set's SO PIN on each HSM is [`crate::QuorumSecret::so_pin`].
//!
//! At least M holders of a new set must confirm that they could decrypt their share. The record names those who did
//! not, and its M signers attest to that list. Records are public. Only the token knows which record's PIN is in force.

use std::collections::BTreeSet;

use base::plural::pluralise_with;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::holder_set::{Holder, HolderSet, SetKind};
use crate::ids::{AdminHash, AuthorityId, ShareIndex};
use crate::manifest::FormatVersion1;
use crate::manifest_chain::ManifestChain;
use crate::share_collector::ShareCollector;
use crate::signing::{HolderSignature, HolderSigningKey, SignaturePurpose};
use crate::validated_text::{Name, Timestamp};
use crate::{Epoch, NotAHolder, SetId};

/// The purpose under which M holders of the previous set sign.
const RECORD_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta admin record v1");
/// The purpose under which a holder of the new set confirms that the new share opens.
const CONFIRMATION_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta admin confirmation v1");

/// One admin set after genesis. Canonical JSON of these members is hashed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdminRecord {
    pub v: FormatVersion1,
    pub authority: AuthorityId,
    /// The hash of the previous record. For record 2, the hash of the genesis manifest.
    pub predecessor: AdminHash,
    /// The set; its epoch is the record's number.
    pub set: HolderSet,
    /// The serial numbers of the HSMs whose SO PIN this set holds.
    pub hsms: Vec<Name>,
    /// The holders of the set who have not confirmed, in index order.
    pub waived: Vec<ShareIndex>,
    pub created: Timestamp,
}

impl AdminRecord {
    /// The record's number, starting at 2.
    pub fn number(&self) -> u32 {
        self.set.epoch().number()
    }

    /// SHA-256 over `dta admin record v1\n` and the canonical JSON.
    pub fn hash(&self) -> AdminHash {
        let json = base::json::canonical(self);
        AdminHash::from_bytes(Sha256::digest(RECORD_PURPOSE.frame(&json)).into())
    }

    /// Signs as a holder of `previous_set`, the set that this one replaces.
    ///
    /// # Errors
    /// When the key belongs to no holder of that set.
    pub fn sign(
        &self,
        previous_set: &HolderSet,
        key: &HolderSigningKey,
    ) -> Result<AdminSignature, NotAHolder> {
        let holder = previous_set
            .holder_by_key(&key.public())
            .ok_or(NotAHolder)?;
        let hash = self.hash();
        Ok(signature_of(
            holder,
            key.sign(RECORD_PURPOSE, hash.as_bytes()),
        ))
    }
}

/// A holder's signature on a record, or a holder's confirmation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdminSignature {
    /// The holder's index in the set.
    pub index: ShareIndex,
    pub name: Name,
    pub signature: HolderSignature,
}

/// Confirms that a holder of the new `set` has opened the new share. The signature covers `dta admin confirmation v1\n`
/// and the SHA-256 of the authority id and the set's canonical JSON.
///
/// # Errors
/// When the key belongs to no holder of `set`.
pub fn confirm_admin_share(
    authority: &AuthorityId,
    set: &HolderSet,
    key: &HolderSigningKey,
) -> Result<AdminSignature, NotAHolder> {
    let holder = set.holder_by_key(&key.public()).ok_or(NotAHolder)?;
    let message = confirmation_digest(authority, set);
    Ok(signature_of(
        holder,
        key.sign(CONFIRMATION_PURPOSE, &message),
    ))
}

/// A record with its signatures, as stored on disk and on each token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedAdminRecord {
    pub record: AdminRecord,
    /// Signatures of at least M holders of the previous set.
    pub signatures: Vec<AdminSignature>,
    /// Confirmations from every holder of the new set who is not waived.
    pub confirmations: Vec<AdminSignature>,
}

impl SignedAdminRecord {
    /// Parses JSON. Refuses unknown fields, so the record carries nothing unsigned.
    ///
    /// # Errors
    /// When the bytes are not a signed record of this version.
    pub fn from_json(bytes: &[u8]) -> Result<Self, AdminRecordError> {
        serde_json::from_slice(bytes).map_err(|e| AdminRecordError::Json(e.to_string()))
    }

    /// Canonical JSON.
    pub fn to_json(&self) -> Vec<u8> {
        base::json::canonical(self)
    }
}

/// The verified admin sets of one D-TA, from genesis on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdminChain {
    authority: AuthorityId,
    genesis: HolderSet,
    records: Vec<SignedAdminRecord>,
    /// The manifests' sets, so that a share from one of them can be distinguished from a foreign share.
    manifest_sets: Vec<(SetKind, SetId)>,
}

impl AdminChain {
    /// The chain that begins with the admin set of genesis, or `None` if the D-TA has no admin set.
    pub fn from_genesis(manifests: &ManifestChain) -> Option<Self> {
        Some(Self {
            authority: manifests.authority_id(),
            genesis: manifests.genesis().admin.clone()?,
            records: Vec::new(),
            manifest_sets: manifests
                .sets()
                .map(|(kind, set)| (kind, set.set_id()))
                .collect(),
        })
    }

    /// Adds the next record.
    ///
    /// # Errors
    /// When the record is not a valid successor. The chain is then unchanged.
    pub fn append(&mut self, next: SignedAdminRecord) -> Result<(), AdminChainError> {
        let number = self.number().saturating_add(1);
        self.check_successor(&next, number)
            .map_err(|fault| AdminChainError { number, fault })?;
        self.records.push(next);
        Ok(())
    }

    /// Adds the records of `others` that this chain lacks. Both must share one history, and the longer one wins.
    ///
    /// # Errors
    /// When a record is not a valid successor, or differs from this chain's record with the same number.
    pub fn extend(
        &mut self,
        others: impl IntoIterator<Item = SignedAdminRecord>,
    ) -> Result<(), AdminChainError> {
        for other in others {
            let number = other.record.number();
            match self.record(number) {
                Some(own) if own.record == other.record => {}
                Some(_) => {
                    let fault = AdminRecordError::Forked;
                    return Err(AdminChainError { number, fault });
                }
                None => self.append(other)?,
            }
        }

        Ok(())
    }

    pub fn authority(&self) -> AuthorityId {
        self.authority
    }

    /// The number of the newest set. The genesis set is number 1.
    pub fn number(&self) -> u32 {
        self.current().epoch().number()
    }

    /// The newest set.
    pub fn current(&self) -> &HolderSet {
        self.records
            .last()
            .map_or(&self.genesis, |signed| &signed.record.set)
    }

    /// The set with this number.
    pub fn set(&self, number: u32) -> Option<&HolderSet> {
        match number {
            1 => Some(&self.genesis),
            _ => self.record(number).map(|signed| &signed.record.set),
        }
    }

    /// The records after genesis, number 2 first.
    pub fn records(&self) -> &[SignedAdminRecord] {
        &self.records
    }

    /// The hash that the next record must name as its predecessor.
    pub fn head(&self) -> AdminHash {
        match self.records.last() {
            Some(signed) => signed.record.hash(),
            None => AdminHash::from_bytes(*self.authority.as_bytes()),
        }
    }

    /// The epoch of the next set; none after 2^32 - 1 sets.
    pub fn next_epoch(&self) -> Option<Epoch> {
        self.current().epoch().next()
    }

    /// Collects the shares of the set with this number. A share of any other admin set is stale. For a share of an
    /// unlock set or recovery quorum, the verdict names that set.
    pub fn collector(&self, number: u32) -> Option<ShareCollector> {
        let set = self.set(number)?;
        let earlier = self.records.iter().map(|signed| &signed.record.set);
        let admin = std::iter::once(&self.genesis).chain(earlier);
        let others = admin.map(|set| (SetKind::Admin, set.set_id()));
        let known = self.manifest_sets.iter().copied();

        Some(ShareCollector::for_set(
            self.authority,
            (SetKind::Admin, set),
            others.chain(known),
        ))
    }

    fn record(&self, number: u32) -> Option<&SignedAdminRecord> {
        let at = usize::try_from(number).ok()?.checked_sub(2)?;
        self.records.get(at)
    }

    fn check_successor(
        &self,
        next: &SignedAdminRecord,
        number: u32,
    ) -> Result<(), AdminRecordError> {
        let record = &next.record;
        if record.authority != self.authority {
            return Err(AdminRecordError::OtherAuthority {
                have: record.authority,
            });
        }
        if record.number() != number {
            return Err(AdminRecordError::WrongNumber {
                have: record.number(),
                want: number,
            });
        }

        // A record from a fork has the right number too.
        if record.predecessor != self.head() {
            return Err(AdminRecordError::OtherPredecessor);
        }

        // With a reused id, one set's shares could be taken for another's.
        let set_id = record.set.set_id();
        let mut used = self
            .manifest_sets
            .iter()
            .map(|(_, id)| *id)
            .chain(self.records.iter().map(|signed| signed.record.set.set_id()));
        if used.any(|id| id == set_id) {
            return Err(AdminRecordError::SetIdReused { set_id });
        }

        if record.hsms.is_empty() {
            return Err(AdminRecordError::NoHsm);
        }

        // The outgoing holders sign. The new set's own signatures would let anybody appoint themselves.
        let previous_set = self.current();
        let hash = record.hash();
        let signed = verify_signatures(
            &next.signatures,
            previous_set,
            (RECORD_PURPOSE, hash.as_bytes()),
        )?;
        if signed.len() < usize::from(previous_set.threshold().m()) {
            return Err(AdminRecordError::TooFewSignatures {
                have: signed.len(),
                need: previous_set.threshold().m(),
            });
        }

        check_confirmations(next)
    }
}

/// Checks that every holder of the new set has confirmed or is waived, and that at least M have confirmed.
fn check_confirmations(next: &SignedAdminRecord) -> Result<(), AdminRecordError> {
    let AdminRecord {
        authority,
        set,
        waived,
        ..
    } = &next.record;
    let message = confirmation_digest(authority, set);
    let confirmed = verify_signatures(&next.confirmations, set, (CONFIRMATION_PURPOSE, &message))?;

    let absent: Vec<ShareIndex> = set
        .threshold()
        .indexes()
        .filter(|index| !confirmed.contains(index))
        .collect();

    // The signatures cover `waived` but not the confirmations, which could be stripped.
    if absent != *waived {
        return Err(AdminRecordError::WaivedMismatch);
    }

    // With fewer than M shares known to decrypt, the SO PIN could be lost.
    if confirmed.len() < usize::from(set.threshold().m()) {
        return Err(AdminRecordError::TooFewConfirmations {
            have: confirmed.len(),
            need: set.threshold().m(),
        });
    }

    Ok(())
}

/// Checks that each signature is valid and comes from a different holder of `set`. Returns the signers.
fn verify_signatures(
    signatures: &[AdminSignature],
    set: &HolderSet,
    (purpose, message): (SignaturePurpose, &[u8]),
) -> Result<BTreeSet<ShareIndex>, AdminRecordError> {
    let mut seen = BTreeSet::new();
    for AdminSignature {
        index,
        name,
        signature,
    } in signatures
    {
        let name = || name.clone();
        let holder = set
            .holder(*index)
            .filter(|holder| holder.name == name())
            .ok_or_else(|| AdminRecordError::UnknownSigner { name: name() })?;
        if !seen.insert(*index) {
            return Err(AdminRecordError::SignedTwice { name: name() });
        }

        holder
            .sign_key
            .verify(purpose, message, signature)
            .map_err(|_| AdminRecordError::BadSignature { name: name() })?;
    }

    Ok(seen)
}

fn confirmation_digest(authority: &AuthorityId, set: &HolderSet) -> [u8; 32] {
    let json = base::json::canonical(set);
    let digest = Sha256::new_with_prefix(authority.as_bytes()).chain_update(json);
    digest.finalize().into()
}

fn signature_of(holder: &Holder, signature: HolderSignature) -> AdminSignature {
    AdminSignature {
        index: holder.index,
        name: holder.name.clone(),
        signature,
    }
}

/// A record that is not a valid successor of the previous one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("admin record {number} is invalid: {fault}")]
pub struct AdminChainError {
    /// The record's number; genesis is 1.
    pub number: u32,
    pub fault: AdminRecordError,
}

/// What is wrong with an admin record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AdminRecordError {
    /// Not the JSON of a signed record.
    #[error("not an admin record: {0}")]
    Json(String),
    /// The record belongs to another D-TA.
    #[error("it belongs to authority {have}")]
    OtherAuthority { have: AuthorityId },
    /// The record's number is out of sequence.
    #[error("its admin set is number {have}, expected {want}")]
    WrongNumber { have: u32, want: u32 },
    /// The record names a different predecessor.
    #[error("it does not follow the previous record")]
    OtherPredecessor,
    /// A different record has the same number.
    #[error("a different record has the same number: the admin set's history has forked")]
    Forked,
    /// The record's set id was used before.
    #[error("its set id {set_id} was used before")]
    SetIdReused { set_id: SetId },
    #[error("it names no HSM")]
    NoHsm,
    /// A signer is not a holder.
    #[error("{name} signed but is not a holder of that admin set")]
    UnknownSigner {
        /// The name in the signature.
        name: Name,
    },
    #[error("{name} signed twice")]
    SignedTwice { name: Name },
    #[error("the signature of {name} does not verify")]
    BadSignature { name: Name },
    /// Fewer than M holders of the previous set signed.
    #[error("it has {have} of the {need} signatures it needs from the previous admin holders")]
    TooFewSignatures {
        have: usize,
        /// M of the previous set.
        need: u8,
    },
    /// Fewer than M holders of the new set confirmed.
    #[error(
        "{}, but {need} are needed",
        pluralise_with(
            have,
            "holder of the new set confirmed their share",
            "holders of the new set confirmed their shares"
        )
    )]
    TooFewConfirmations {
        have: usize,
        /// M of the new set.
        need: u8,
    },
    /// The waived list differs from the holders who did not confirm.
    #[error("its list of waived holders does not match the holders who did not confirm")]
    WaivedMismatch,
}

#[cfg(test)]
mod tests;
