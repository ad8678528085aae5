//! Why a reshare refuses an input, and what it is still waiting for.

use std::fmt;

use quorum::{ChainError, CombineError, Name, SetError, ShareIndex, Verdict};

use super::sealed::CannotSeal;
use crate::approval::NotApproved;
use crate::session::Refused;

/// Why something was not taken. What was taken before is as it was.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReshareError {
    /// There is no epoch after this one.
    #[error("the last epoch is reached")]
    LastEpoch,
    /// The plan was not approved by enough of those who must.
    #[error(transparent)]
    NotApproved(#[from] NotApproved),
    #[error("the planned set cannot be described")]
    Set(#[from] SetError),
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("{0}")]
    Share(Verdict),
    /// The signature over the successor is not that of the holder who sent the share.
    #[error("the consent of {0} is not a signature over the proposed manifest")]
    NotConsent(Name),
    #[error("this is for another proposal than the open one")]
    OtherProposal,
    /// Not signed by whom it should be.
    #[error("this is not signed by {0}")]
    NotSigned(Name),
    #[error("there is no holder {name} with index {index}")]
    Stranger { index: ShareIndex, name: Name },
    #[error("{0}")]
    Incomplete(Missing),
    #[error("the successor manifest does not verify")]
    Chain(#[from] ChainError),
    /// A new share is not accepted by its own set.
    #[error("new share {0} does not open the new set")]
    NewShare(ShareIndex),
    #[error("the new shares do not open the new set")]
    Combine(#[from] CombineError),
    /// The plan deals no domain set, so nobody confirms a share of one.
    #[error("this reshare deals no domain set")]
    NoDomainSet,
    /// The new domain shares give another key than the manifest says.
    #[error("the new domain shares do not give the domain key of the new manifest")]
    OtherDomainKey,
    #[error("share {index} cannot be sealed to its holder")]
    Seal {
        index: ShareIndex,
        #[source]
        source: Box<CannotSeal>,
    },
}

impl ReshareError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotApproved(error) => error.remedy(),
            Self::Refused(refused) => refused.remedy(),
            Self::Share(verdict) => verdict.remedy(),
            Self::Seal { .. } => {
                Some("plan with the X25519 recipient that `dta holder new` makes for this holder")
            }
            Self::OtherProposal => Some("begin again with the proposal that is open now"),
            Self::Incomplete(_) => {
                Some("the old set is in force until it is complete; call those who are missing")
            }
            _ => None,
        }
    }

    /// The verdict in one word where an old share is refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Refused(refused) => Some(refused.as_str()),
            Self::Share(verdict) => Some(verdict.as_str()),
            _ => None,
        }
    }
}

/// What is still missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// How many old holders must still consent.
    pub consents: usize,
    /// The new holders who have neither confirmed nor been waived.
    pub confirmations: Vec<Name>,
    /// The holders of a new domain set who have not confirmed.
    pub domain: Vec<Name>,
    /// How many of the new holders must confirm themselves beyond those who did, waivers or not.
    pub present: usize,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the reshare is not complete")?;
        if self.consents > 0 {
            let more = match self.consents {
                1 => "1 more holder".to_owned(),
                more => format!("{more} more holders"),
            };
            write!(f, "; {more} of the set in force must consent")?;
        }
        if !self.confirmations.is_empty() {
            let names: Vec<_> = self.confirmations.iter().map(Name::as_str).collect();
            write!(f, "; not confirmed by {}", names.join(", "))?;
        } else if self.present > 0 {
            write!(
                f,
                "; {} more of the new holders must confirm themselves",
                self.present
            )?;
        }
        if !self.domain.is_empty() {
            let names: Vec<_> = self.domain.iter().map(Name::as_str).collect();
            write!(f, "; domain shares not confirmed by {}", names.join(", "))?;
        }
        Ok(())
    }
}
