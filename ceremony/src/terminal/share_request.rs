//! Asking holders for their existing shares: the request, the answer and the outcome.

use std::fmt;

use quorum::{HolderSet, Name, SetKind, ShareCollector, ShareVerdict};

use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;

#[derive(Clone, Copy, Debug)]
pub struct HolderShareRequest<'a> {
    pub kind: SetKind,
    pub set: &'a HolderSet,
    /// How many of the set's shares have been accepted.
    pub have: u8,
}

/// The key and share that a holder brings.
#[derive(Debug)]
pub struct SuppliedShare {
    pub key: HolderSecrets,
    pub share: DecryptedShare,
}

/// The outcome of checking a holder's share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareCheckOutcome {
    /// The set's own verdict.
    Verdict(ShareVerdict),
    /// The key belongs to nobody in the set.
    UnknownHolder(Name, SetKind),
}

impl ShareCheckOutcome {
    /// Offers the share that this key opened to its set.
    pub fn offer(
        collector: &mut ShareCollector,
        key: &HolderSecrets,
        share: &DecryptedShare,
    ) -> Self {
        let sign_key = key.public().sign_key;
        match collector.set().holder_by_key(&sign_key) {
            Some(holder) => {
                let index = holder.index;
                Self::Verdict(collector.offer(index, share.encoded()))
            }
            None => Self::UnknownHolder(key.name().to_name(), collector.kind()),
        }
    }

    /// Why the set would refuse the share that this key opened. `None` if it would accept the share.
    #[must_use]
    pub fn objection(
        collector: &ShareCollector,
        key: &HolderSecrets,
        share: &DecryptedShare,
    ) -> Option<Self> {
        match collector.set().holder_by_key(&key.public().sign_key) {
            Some(holder) => collector
                .refusal_for(holder.index, share.encoded())
                .map(Self::Verdict),
            None => Some(Self::UnknownHolder(key.name().to_name(), collector.kind())),
        }
    }

    #[must_use]
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Verdict(verdict) if verdict.is_accepted())
    }

    /// What the holder can do about a refusal.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Verdict(verdict) => verdict.remedy(),
            Self::UnknownHolder(..) => {
                Some("ask a member of the requested holder set to enter a share")
            }
        }
    }
}

impl fmt::Display for ShareCheckOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Verdict(verdict) => verdict.fmt(f),
            Self::UnknownHolder(name, kind) => {
                write!(
                    f,
                    "the key of {name} does not belong to any holder of this {}",
                    kind.noun()
                )
            }
        }
    }
}

/// Lets a refusal be printed as an error.
impl std::error::Error for ShareCheckOutcome {}
