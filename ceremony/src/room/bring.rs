//! Asking holders for their existing shares: the request, the answer and the outcome.

use std::fmt;

use quorum::{Collector, Name, SetDescription, SetKind, Verdict};

use crate::holder::HolderSecrets;
use crate::sharefile::OpenedShare;

#[derive(Clone, Copy, Debug)]
pub struct Asked<'a> {
    pub kind: SetKind,
    pub set: &'a SetDescription,
    /// How many of its shares are there.
    pub have: u8,
}

/// What a holder comes with.
#[derive(Debug)]
pub struct Brought {
    pub key: HolderSecrets,
    pub share: OpenedShare,
}

/// What became of a share that was brought.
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

    /// True for a share that was taken.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Verdict(verdict) if verdict.is_accepted())
    }

    /// What the holder may do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Verdict(verdict) => verdict.remedy(),
            Self::Stranger(..) => Some("let a holder of the set that is asked for enter a share"),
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
                    "the key of {name} belongs to no holder of this {kind} set"
                )
            }
        }
    }
}

/// The error that a refusal is printed as.
impl std::error::Error for Judgement {}
