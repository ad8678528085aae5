//! The verdict on each share that is entered, and the shares collected so far.
//!
//! Each share is checked as soon as it is offered, using only the manifest chain. A bad share is named and discarded.
//! Accepted shares are never affected by later ones.

use std::collections::BTreeMap;
use std::fmt;

use crate::feldman::ShareValue;
use crate::holder_set::{Holder, HolderSet, SetKind};
use crate::ids::{AuthorityId, Epoch, SetId, ShareIndex, Threshold};
use crate::manifest_chain::ManifestChain;
use crate::quorum_secret::QuorumSecret;
use crate::share::{HolderShare, ShareDecodeError, ShareHeader};
use crate::validated_text::Name;

/// The result of offering a share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareVerdict {
    /// A new, valid share of the set.
    Accepted { index: ShareIndex, holder: Name },
    /// This share was already accepted. It counts once.
    Duplicate {
        /// The index of the accepted copy.
        of: ShareIndex,
        holder: Name,
    },
    /// The share belongs to another authority, to a set that this authority never had, or to one of its sets of another
    /// kind.
    OtherSet {
        /// The kind of the share's set, if that is one of this authority's. `None` for an unknown set.
        kind: Option<SetKind>,
        /// The kind of set being collected.
        wanted: SetKind,
        /// The share's authority.
        genesis: AuthorityId,
        /// The share's set.
        set_id: SetId,
    },
    /// The share belongs to an earlier set of this authority, which a reshare has replaced.
    StaleEpoch {
        /// The share's epoch.
        epoch: Epoch,
        current: Epoch,
    },
    /// The share was altered, or never belonged to this set.
    Damaged { damage: ShareDamage },
    /// The share belongs to somebody other than the holder who signed for it.
    WrongHolder { belongs_to: Name, index: ShareIndex },
}

impl ShareVerdict {
    /// The verdict in one word, as in status reports and the audit log.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Accepted { .. } => "accepted",
            Self::Duplicate { .. } => "duplicate",
            Self::OtherSet { .. } => "other-set",
            Self::StaleEpoch { .. } => "stale-epoch",
            Self::Damaged { .. } => "damaged",
            Self::WrongHolder { .. } => "wrong-holder",
        }
    }

    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted { .. })
    }

    /// What the holder may do about this verdict.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Accepted { .. } => None,
            Self::Duplicate { .. } => Some("ask another holder to enter a share"),
            Self::OtherSet { kind: Some(_), .. } => Some(
                "keep that share for its own purpose, and enter a share from the holder set that this operation requires",
            ),
            Self::OtherSet { kind: None, .. } => {
                Some("look for the share whose file name begins with this authority's set id")
            }
            Self::StaleEpoch { .. } => {
                Some("use the share from the latest ceremony; this share is no longer valid")
            }
            Self::Damaged { .. } => {
                Some("use another copy of this share, or ask another holder to enter one")
            }
            Self::WrongHolder { .. } => {
                Some("enter your own share; nobody may enter another holder's")
            }
        }
    }
}

impl fmt::Display for ShareVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted { index, holder } => {
                write!(f, "share {index} of {holder} is accepted")
            }
            Self::Duplicate { of, holder } => {
                write!(
                    f,
                    "share {of} of {holder} was already entered and counts only once"
                )
            }
            Self::OtherSet {
                kind: Some(kind),
                wanted,
                set_id,
                ..
            } => write!(
                f,
                "this share belongs to another set: this authority's {} {set_id}, but the {} is needed",
                kind.noun(),
                wanted.noun()
            ),
            Self::OtherSet {
                genesis, set_id, ..
            } => write!(
                f,
                "this share belongs to another set: set {set_id} of authority {genesis}"
            ),
            Self::StaleEpoch { epoch, current } => write!(
                f,
                "this share is from epoch {epoch}, which epoch {current} has replaced"
            ),
            Self::Damaged { damage } => write!(f, "this share is damaged: {damage}"),
            Self::WrongHolder { belongs_to, index } => {
                write!(
                    f,
                    "share {index} belongs to {belongs_to}, not to the holder who entered it"
                )
            }
        }
    }
}

/// What is wrong with a damaged share.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ShareDamage {
    /// The bytes do not parse as a share.
    #[error(transparent)]
    Unreadable(#[from] ShareDecodeError),
    /// The share's header disagrees with the manifest about the set or the holder.
    #[error("its {0} does not match the manifest")]
    Header(&'static str),
    /// The share's value does not match the set's commitments, so it is not the value that was dealt.
    #[error("its value does not match the manifest's commitments")]
    Value,
}

/// Collects the shares of one set, one verdict at a time.
///
/// A collector holds share values, and wipes them when it is dropped.
pub struct ShareCollector {
    authority_id: AuthorityId,
    kind: SetKind,
    set: HolderSet,
    other_sets: Vec<(SetKind, SetId)>,
    accepted: BTreeMap<ShareIndex, ShareValue>,
}

impl ShareCollector {
    /// A collector for the current unlock set of a chain.
    pub fn new(chain: &ManifestChain) -> Self {
        let unlock = &chain.current().unlock;
        Self::for_set(
            chain.authority_id(),
            (SetKind::Unlock, unlock),
            manifest_sets(chain),
        )
    }

    /// A collector for the current manifest's set of this kind, if there is one.
    pub fn for_kind(chain: &ManifestChain, kind: SetKind) -> Option<Self> {
        let set = chain.current().set(kind)?;
        Some(Self::for_set(
            chain.authority_id(),
            (kind, set),
            manifest_sets(chain),
        ))
    }

    /// A collector for any set of an authority. `others` lists the authority's past and present sets, so that a verdict
    /// can name the set of a stray share. It may include this set.
    pub fn for_set(
        authority_id: AuthorityId,
        (kind, set): (SetKind, &HolderSet),
        others: impl IntoIterator<Item = (SetKind, SetId)>,
    ) -> Self {
        let not_this = |(_, id): &(SetKind, SetId)| *id != set.set_id();
        Self {
            authority_id,
            kind,
            other_sets: others.into_iter().filter(not_this).collect(),
            set: set.clone(),
            accepted: BTreeMap::new(),
        }
    }

    pub fn kind(&self) -> SetKind {
        self.kind
    }

    pub fn set(&self) -> &HolderSet {
        &self.set
    }

    /// Checks an encoded share from the holder at `signer`, and keeps it if it is a new, valid share of the set. The
    /// caller must verify that holder's signature first.
    pub fn offer(&mut self, signer: ShareIndex, encoded: &[u8]) -> ShareVerdict {
        match self.verify_share(signer, encoded) {
            Ok(share) => {
                let index = share.index();
                self.accepted.insert(index, share.value);
                ShareVerdict::Accepted {
                    index,
                    holder: share.holder,
                }
            }
            Err(verdict) => verdict,
        }
    }

    /// The verdict with which [`ShareCollector::offer`] would refuse this share. `None` if it would accept the share.
    pub fn refusal_for(&self, signer: ShareIndex, encoded: &[u8]) -> Option<ShareVerdict> {
        self.verify_share(signer, encoded).err()
    }

    /// The holders whose shares were accepted, in index order.
    pub fn accepted(&self) -> impl Iterator<Item = &Holder> {
        let there = |holder: &&Holder| self.accepted.contains_key(&holder.index);
        self.set.roster().iter().filter(there)
    }

    /// The holders whose shares are still missing.
    pub fn missing(&self) -> impl Iterator<Item = &Holder> {
        let absent = |holder: &&Holder| !self.accepted.contains_key(&holder.index);
        self.set.roster().iter().filter(absent)
    }

    /// The number of accepted shares.
    pub fn accepted_count(&self) -> u8 {
        u8::try_from(self.accepted.len()).expect("there are at most 16 shares")
    }

    pub fn threshold(&self) -> Threshold {
        self.set.threshold()
    }

    /// Whether M shares have been accepted.
    pub fn is_complete(&self) -> bool {
        self.accepted_count() >= self.threshold().m()
    }

    /// Reconstructs the set's secret from M accepted shares, and checks it against its commitment.
    ///
    /// # Errors
    /// With fewer than M shares.
    pub fn combine(&self) -> Result<QuorumSecret, CombineSharesError> {
        let have = self.accepted_count();
        let need = self.threshold().m();
        if have < need {
            return Err(CombineSharesError::NotEnough { have, need });
        }

        let values = self.accepted.values().take(usize::from(need));
        self.set
            .commitments()
            .combine(values)
            .ok_or(CombineSharesError::WrongSecret)
    }

    fn verify_share(
        &self,
        signer: ShareIndex,
        encoded: &[u8],
    ) -> Result<HolderShare, ShareVerdict> {
        let share =
            HolderShare::decode(encoded).map_err(|e| damaged(ShareDamage::Unreadable(e)))?;
        self.check_header(signer, &share.header())?;

        let index = share.index();

        // Anybody can recompute a share's checksum. Only the commitments expose a forged value, and
        // name who entered it.
        if !self.set.commitments().verifies(&share.value) {
            return Err(damaged(ShareDamage::Value));
        }
        if self.accepted.contains_key(&index) {
            return Err(ShareVerdict::Duplicate {
                of: index,
                holder: share.holder,
            });
        }

        Ok(share)
    }

    /// Checks all of a share that its PIN does not hide: that it is the share of `signer` in this set.
    ///
    /// # Errors
    /// The verdict with which [`ShareCollector::offer`] would refuse that share.
    pub fn check_header(
        &self,
        signer: ShareIndex,
        share: &ShareHeader,
    ) -> Result<(), ShareVerdict> {
        self.check_origin(share)?;

        let header = |what| damaged(ShareDamage::Header(what));
        if share.threshold != self.set.threshold() {
            return Err(header("threshold"));
        }

        let holder = self
            .set
            .holder(share.index)
            .ok_or_else(|| header("index"))?;
        if holder.name != share.holder {
            return Err(header("holder"));
        }

        // A holder who has obtained a colleague's share must not count twice towards M.
        if share.index != signer {
            return Err(ShareVerdict::WrongHolder {
                belongs_to: share.holder.clone(),
                index: share.index,
            });
        }

        Ok(())
    }

    /// Checks that the share belongs to this authority and this set.
    fn check_origin(&self, share: &ShareHeader) -> Result<(), ShareVerdict> {
        let ours = share.genesis == self.authority_id;
        let mut others = self.other_sets.iter().filter(|_| ours);
        let kind = others.find_map(|(kind, id)| (*id == share.set_id).then_some(*kind));

        // `other_sets` excludes this set, so another set of the same kind is one that this set has replaced.
        if kind == Some(self.kind) {
            return Err(ShareVerdict::StaleEpoch {
                epoch: share.epoch,
                current: self.set.epoch(),
            });
        }

        if !ours || share.set_id != self.set.set_id() {
            return Err(ShareVerdict::OtherSet {
                kind,
                wanted: self.kind,
                genesis: share.genesis,
                set_id: share.set_id,
            });
        }

        if share.epoch != self.set.epoch() {
            return Err(damaged(ShareDamage::Header("epoch")));
        }

        Ok(())
    }
}

impl fmt::Debug for ShareCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let have = self.accepted_count();
        let set = self.set.set_id();
        write!(
            f,
            "ShareCollector({have} of {} for set {set})",
            self.threshold().m()
        )
    }
}

/// Why the secret cannot be reconstructed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CombineSharesError {
    /// Fewer than M shares.
    #[error("{have} of the {need} shares needed have been entered")]
    NotEnough {
        /// Shares accepted.
        have: u8,
        /// M.
        need: u8,
    },
    /// M verified shares gave the wrong secret, so the machine is miscalculating.
    #[error("the combined shares do not reproduce the original secret")]
    WrongSecret,
}

/// Every set that the manifests of a chain describe.
fn manifest_sets(chain: &ManifestChain) -> impl Iterator<Item = (SetKind, SetId)> {
    chain.sets().map(|(kind, set)| (kind, set.set_id()))
}

fn damaged(damage: ShareDamage) -> ShareVerdict {
    ShareVerdict::Damaged { damage }
}

#[cfg(test)]
mod tests;
