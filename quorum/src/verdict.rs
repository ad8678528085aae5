//! The verdict on each share that is entered, and the shares collected so far.
//!
//! Every share is judged the moment it is offered, against the manifest chain alone. A share that
//! does not fit is named and forgotten; those accepted stay as they are, whatever is offered later.

use std::collections::BTreeMap;
use std::fmt;

use crate::chain::ManifestChain;
use crate::feldman::ShareValue;
use crate::ids::{AuthorityId, Epoch, SetId, ShareIndex, Threshold};
use crate::name::Name;
use crate::secret::QuorumSecret;
use crate::set::{Holder, SetDescription, SetKind};
use crate::share::{Share, ShareError};

/// What became of a share that was offered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It is one more share of the set.
    Accepted {
        /// Its place in the set.
        index: ShareIndex,
        /// The share's holder.
        holder: Name,
    },
    /// A copy of it is already there; it counts once.
    Duplicate {
        /// The place of the one already there.
        of: ShareIndex,
        /// The share's holder.
        holder: Name,
    },
    /// It belongs to another authority, to a set this authority never had, or to its set of another kind.
    OtherSet {
        /// What the set is for, when it is one of this authority; none when nothing is known of it.
        kind: Option<SetKind>,
        /// What the set in force is for.
        wanted: SetKind,
        /// The authority it is of.
        genesis: AuthorityId,
        /// The set it is of.
        set_id: SetId,
    },
    /// It is of an earlier set of this authority, which a reshare has replaced.
    StaleEpoch {
        /// Its epoch.
        epoch: Epoch,
        /// The epoch in force.
        current: Epoch,
    },
    /// It is not what was once written, or never was a share of this set.
    Damaged {
        /// What is wrong with it.
        damage: Damage,
    },
    /// It belongs to somebody other than the holder who signed for it.
    WrongHolder {
        /// Whose share it is.
        belongs_to: Name,
        /// Its place in the set.
        index: ShareIndex,
    },
}

impl Verdict {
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

    /// True for a share that was taken.
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted { .. })
    }

    /// What the holder may do about it.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Accepted { .. } => None,
            Self::Duplicate { .. } => Some("let another holder enter a share"),
            Self::OtherSet { kind: Some(_), .. } => Some(
                "keep that share for what its set is for, and enter one of the set that is asked for here",
            ),
            Self::OtherSet { kind: None, .. } => {
                Some("look for the share whose file name begins with this authority's set id")
            }
            Self::StaleEpoch { .. } => {
                Some("use the share of the latest ceremony; this one opens nothing any more")
            }
            Self::Damaged { .. } => {
                Some("use another copy of this share, or let another holder enter one")
            }
            Self::WrongHolder { .. } => Some("enter your own share; each holder enters only that"),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted { index, holder } => {
                write!(f, "share {index} of {holder} is accepted")
            }
            Self::Duplicate { of, holder } => {
                write!(
                    f,
                    "share {of} of {holder} was entered before and counts once"
                )
            }
            Self::OtherSet {
                kind: Some(kind),
                wanted,
                set_id,
                ..
            } => write!(
                f,
                "this share belongs to another set: the {kind} set {set_id} of this authority, where the {wanted} set \
                 is asked for"
            ),
            Self::OtherSet {
                genesis, set_id, ..
            } => write!(
                f,
                "this share belongs to another set: set {set_id} of authority {genesis}"
            ),
            Self::StaleEpoch { epoch, current } => write!(
                f,
                "this share is of epoch {epoch}, which epoch {current} has replaced"
            ),
            Self::Damaged { damage } => write!(f, "this share is damaged: {damage}"),
            Self::WrongHolder { belongs_to, index } => {
                write!(
                    f,
                    "share {index} belongs to {belongs_to}, not to who entered it"
                )
            }
        }
    }
}

/// What is wrong with a damaged share.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Damage {
    /// Its bytes are no whole share.
    #[error(transparent)]
    Unreadable(#[from] ShareError),
    /// It says of the set or its holder what the manifest does not say.
    #[error("its {0} is not that of the manifest")]
    Header(&'static str),
    /// Its value is not the one that was dealt: it does not lie under the set's commitments.
    #[error("its value does not fit the commitments of the manifest")]
    Value,
}

/// Collects the shares of one set, one verdict at a time.
///
/// Holds share values: dropping it wipes them.
pub struct Collector {
    authority_id: AuthorityId,
    kind: SetKind,
    set: SetDescription,
    others: Vec<(SetKind, SetId)>,
    accepted: BTreeMap<ShareIndex, ShareValue>,
}

impl Collector {
    /// For the current unlock set of a chain.
    pub fn new(chain: &ManifestChain) -> Self {
        let unlock = &chain.current().unlock;
        Self::for_set(
            chain.authority_id(),
            (SetKind::Unlock, unlock),
            known(chain),
        )
    }

    /// For the set of this kind in the manifest in force, if it has one.
    pub fn of_kind(chain: &ManifestChain, kind: SetKind) -> Option<Self> {
        let set = chain.current().set(kind)?;
        Some(Self::for_set(
            chain.authority_id(),
            (kind, set),
            known(chain),
        ))
    }

    /// A collector for any set of an authority. `others` lists the authority's past and present sets, so that a verdict
    /// can name the set of a stray share. It may include this set.
    pub fn for_set(
        authority_id: AuthorityId,
        (kind, set): (SetKind, &SetDescription),
        others: impl IntoIterator<Item = (SetKind, SetId)>,
    ) -> Self {
        let not_this = |(_, id): &(SetKind, SetId)| *id != set.set_id();
        Self {
            authority_id,
            kind,
            others: others.into_iter().filter(not_this).collect(),
            set: set.clone(),
            accepted: BTreeMap::new(),
        }
    }

    /// What the set is for.
    pub fn kind(&self) -> SetKind {
        self.kind
    }

    /// The set.
    pub fn set(&self) -> &SetDescription {
        &self.set
    }

    /// Checks an encoded share from the holder at `signer`, and keeps it if it is a new, valid share of the set. The
    /// caller must verify that holder's signature first.
    pub fn offer(&mut self, signer: ShareIndex, encoded: &[u8]) -> Verdict {
        match self.judge(signer, encoded) {
            Ok(share) => {
                let index = share.index();
                self.accepted.insert(index, share.value);
                Verdict::Accepted {
                    index,
                    holder: share.holder,
                }
            }
            Err(verdict) => verdict,
        }
    }

    /// The holders whose shares are there, in the order of their indexes.
    pub fn accepted(&self) -> impl Iterator<Item = &Holder> {
        let there = |holder: &&Holder| self.accepted.contains_key(&holder.index);
        self.set.roster().iter().filter(there)
    }

    /// The holders whose shares are not there.
    pub fn missing(&self) -> impl Iterator<Item = &Holder> {
        let absent = |holder: &&Holder| !self.accepted.contains_key(&holder.index);
        self.set.roster().iter().filter(absent)
    }

    /// How many shares are there.
    pub fn have(&self) -> u8 {
        u8::try_from(self.accepted.len()).expect("there are at most 16 shares")
    }

    /// M of N of the set.
    pub fn threshold(&self) -> Threshold {
        self.set.threshold()
    }

    /// True when M shares are there.
    pub fn is_complete(&self) -> bool {
        self.have() >= self.threshold().m()
    }

    /// The secret of the set, from M of the accepted shares, checked against its commitment.
    ///
    /// # Errors
    /// With fewer than M shares.
    pub fn combine(&self) -> Result<QuorumSecret, CombineError> {
        let (have, need) = (self.have(), self.threshold().m());
        if have < need {
            return Err(CombineError::NotEnough { have, need });
        }
        let values = self.accepted.values().take(usize::from(need));
        self.set
            .commitments()
            .combine(values)
            .ok_or(CombineError::WrongSecret)
    }

    fn judge(&self, signer: ShareIndex, encoded: &[u8]) -> Result<Share, Verdict> {
        let share = Share::decode(encoded).map_err(|e| damaged(Damage::Unreadable(e)))?;
        self.check_origin(&share)?;

        let header = |what| damaged(Damage::Header(what));
        if share.threshold != self.set.threshold() {
            return Err(header("threshold"));
        }
        let index = share.index();
        let holder = self.set.holder(index).ok_or_else(|| header("index"))?;
        if holder.name != share.holder {
            return Err(header("holder"));
        }
        if index != signer {
            return Err(Verdict::WrongHolder {
                belongs_to: share.holder,
                index,
            });
        }
        if !self.set.commitments().accept(&share.value) {
            return Err(damaged(Damage::Value));
        }
        if self.accepted.contains_key(&index) {
            return Err(Verdict::Duplicate {
                of: index,
                holder: share.holder,
            });
        }
        Ok(share)
    }

    /// Is the share of this authority and of this set?
    fn check_origin(&self, share: &Share) -> Result<(), Verdict> {
        let ours = share.genesis == self.authority_id;
        let mut others = self.others.iter().filter(|_| ours);
        let kind = others.find_map(|(kind, id)| (*id == share.set_id).then_some(*kind));
        if kind == Some(self.kind) {
            return Err(Verdict::StaleEpoch {
                epoch: share.epoch,
                current: self.set.epoch(),
            });
        }
        if !ours || share.set_id != self.set.set_id() {
            return Err(Verdict::OtherSet {
                kind,
                wanted: self.kind,
                genesis: share.genesis,
                set_id: share.set_id,
            });
        }
        if share.epoch != self.set.epoch() {
            return Err(damaged(Damage::Header("epoch")));
        }
        Ok(())
    }
}

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (have, set) = (self.have(), self.set.set_id());
        write!(
            f,
            "Collector({have} of {} for set {set})",
            self.threshold().m()
        )
    }
}

/// Why there is no secret yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CombineError {
    /// Fewer than M shares.
    #[error("{have} of the {need} shares needed are there")]
    NotEnough {
        /// Shares accepted.
        have: u8,
        /// M.
        need: u8,
    },
    /// M verified shares gave something else than what was split: the machine miscalculates.
    #[error("the combined shares do not give the secret that was split")]
    WrongSecret,
}

/// Every set that the manifests of a chain describe.
fn known(chain: &ManifestChain) -> impl Iterator<Item = (SetKind, SetId)> {
    chain.sets().map(|(kind, set)| (kind, set.set_id()))
}

fn damaged(damage: Damage) -> Verdict {
    Verdict::Damaged { damage }
}

#[cfg(test)]
#[path = "verdict_tests.rs"]
mod tests;
