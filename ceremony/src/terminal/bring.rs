//! Asking holders for their existing shares: the request, the answer and the outcome.

use std::fmt;

use quorum::{Collector, Name, SetDescription, SetKind, Verdict};

use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;

#[derive(Clone, Copy, Debug)]
pub struct Asked<'a> {
    pub kind: SetKind,
    pub set: &'a SetDescription,
    /// How many of the set's shares have been accepted.
    pub have: u8,
}

/// The key and share that a holder brings.
#[derive(Debug)]
pub struct Brought {
    pub key: HolderSecrets,
    pub share: OpenedShare,
}

/// The outcome of checking a holder's share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// The set's own verdict.
    Verdict(Verdict),
    /// The key belongs to nobody in the set.
    Stranger(Name, SetKind),
}

impl Judgement {
    /// Offers the share that this key opened to its set.
    pub fn of(collector: &mut Collector, key: &HolderSecrets, share: &OpenedShare) -> Self {
        let sign_key = key.public().sign_key;
        match collector.set().holder_by_key(&sign_key) {
            Some(holder) => {
                let index = holder.index;
                Self::Verdict(collector.offer(index, share.encoded()))
            }
            None => Self::Stranger(key.name().to_name(), collector.kind()),
        }
    }

    /// Why the set would refuse the share that this key opened. `None` if it would accept the share.
    #[must_use]
    pub fn against(
        collector: &Collector,
        key: &HolderSecrets,
        share: &OpenedShare,
    ) -> Option<Self> {
        match collector.set().holder_by_key(&key.public().sign_key) {
            Some(holder) => collector
                .objection(holder.index, share.encoded())
                .map(Self::Verdict),
            None => Some(Self::Stranger(key.name().to_name(), collector.kind())),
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
            Self::Stranger(..) => Some("ask a holder of the requested set to enter a share"),
        }
    }
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Verdict(verdict) => verdict.fmt(f),
            Self::Stranger(name, kind) => {
                write!(
                    f,
                    "the key of {name} does not belong to any holder of this {kind} set"
                )
            }
        }
    }
}

/// Lets a refusal be printed as an error.
impl std::error::Error for Judgement {}
