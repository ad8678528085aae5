//! Why a reshare refuses an input, and what it is still waiting for.

use std::fmt;

use quorum::{
    CombineSharesError, HolderKey, HolderSetError, ManifestChainError, Name, ShareIndex,
    ShareVerdict,
};

use super::share_encryption::EncryptShareError;
use crate::approval::TooFewApprovals;
use crate::session::EnvelopeRefusal;

/// Why a reshare refused an input. Earlier inputs are unaffected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReshareError {
    /// There is no epoch after this one.
    #[error("the D-TA has reached the last possible epoch")]
    LastEpoch,
    /// Too few approvers signed the plan.
    #[error(transparent)]
    NotApproved(#[from] TooFewApprovals),
    #[error("the holder set in the plan is not valid")]
    Set(#[from] HolderSetError),
    #[error(transparent)]
    Refused(#[from] EnvelopeRefusal),
    #[error("{0}")]
    Share(ShareVerdict),
    /// The holder who sent the share did not sign the successor manifest.
    #[error("the consent of {0} is not a valid signature on the proposed manifest")]
    InvalidConsent(Name),
    #[error("this holder's answer belongs to a different reshare from the open reshare")]
    OtherProposal,
    /// The signature is not the named holder's.
    #[error("this answer file is not signed by {0}")]
    NotSigned(Name),
    #[error("there is no holder {name} with index {index}")]
    UnknownHolder { index: ShareIndex, name: Name },
    #[error("{0}")]
    Incomplete(MissingReshareAnswers),
    #[error("the successor manifest does not verify")]
    Chain(#[from] ManifestChainError),
    /// A new share is not accepted by its own set.
    #[error("new share {0} is not valid for the new holder set")]
    NewShare(ShareIndex),
    #[error("the new shares do not reconstruct the new secret")]
    Combine(#[from] CombineSharesError),
    /// The plan deals no recovery quorum, so there is no recovery share to confirm.
    #[error("this reshare does not create a recovery quorum")]
    NoDomainSet,
    /// The new recovery shares combine to a different key from the manifest's.
    #[error("the new recovery shares do not match the recovery quorum's key in the new manifest")]
    OtherDomainKey,
    #[error("the signing key {0} does not belong to a new holder who needs a one-time key")]
    KeyNotNeeded(HolderKey),
    #[error("the one-time key of {holder} is not valid: {why}")]
    BadKey { holder: Name, why: &'static str },
    /// The authority has already released the share, encrypted to the first key.
    #[error("{0} has already submitted a different one-time key")]
    SecondKey(Name),
    #[error(
        "{0} cannot receive the new share yet, because they have not submitted a one-time key for encrypting it"
    )]
    NoKeyYet(Name),
    #[error(transparent)]
    NotWaivable(#[from] HolderNotWaivable),
    #[error("cannot encrypt share {index} to its holder")]
    Encrypt {
        index: ShareIndex,
        #[source]
        source: Box<EncryptShareError>,
    },
}

impl ReshareError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotApproved(error) => error.remedy(),
            Self::Refused(refused) => refused.remedy(),
            Self::Share(verdict) => verdict.remedy(),
            Self::Encrypt { .. } => Some("check this holder's recipient in the plan"),
            Self::KeyNotNeeded(_) | Self::BadKey { .. } | Self::NoKeyYet(_) => Some(
                "send the holder the request again, and have them answer with the key that the plan names",
            ),
            Self::SecondKey(_) => Some(
                "if the holder answered the same request twice, write the request again and send it to them. \
                 Otherwise somebody else has their key file, so abort the reshare",
            ),
            Self::NotWaivable(error) => error.remedy(),
            Self::OtherProposal => Some("start again with the proposal that is open now"),
            Self::Incomplete(_) => Some(
                "call the missing holders; the old shares stay valid until the reshare is complete",
            ),
            _ => None,
        }
    }

    /// The one-word verdict, if an old share was refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Refused(refused) => Some(refused.as_str()),
            Self::Share(verdict) => Some(verdict.as_str()),
            _ => None,
        }
    }
}

/// The authority cannot write a share file for an absent holder whose key needs a plugin, so the share would be lost.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the confirmation of {0} cannot be waived: their key needs an age plugin, so only their own tool can write the share"
)]
pub struct HolderNotWaivable(pub(super) Name);

impl HolderNotWaivable {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(
            "leave out --waive; the holder can answer remotely, after `dta ceremony reshare plan.toml --open`",
        )
    }
}

/// The consents, confirmations and one-time keys for which a reshare is still waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingReshareAnswers {
    /// How many old holders must still consent.
    pub consents: usize,
    /// The new holders who have neither confirmed nor been waived.
    pub confirmations: Vec<Name>,
    /// The holders of a new recovery quorum who have not confirmed.
    pub domain: Vec<Name>,
    /// How many more new holders must confirm in person, regardless of waivers.
    pub present: usize,
    /// The unconfirmed holders who must first supply a one-time key.
    pub keys: Vec<Name>,
}

impl fmt::Display for MissingReshareAnswers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the reshare is not complete")?;
        if self.consents > 0 {
            let more = match self.consents {
                1 => "1 more holder".to_owned(),
                more => format!("{more} more holders"),
            };
            write!(f, "; {more} of the current set must consent")?;
        }

        if !self.confirmations.is_empty() {
            let names: Vec<_> = self.confirmations.iter().map(Name::as_str).collect();
            write!(f, "; not confirmed by {}", names.join(", "))?;
        } else if self.present > 0 {
            write!(
                f,
                "; {} more of the new holders must confirm their own shares",
                self.present
            )?;
        }

        if !self.domain.is_empty() {
            let names: Vec<_> = self.domain.iter().map(Name::as_str).collect();
            write!(f, "; recovery shares not confirmed by {}", names.join(", "))?;
        }

        if !self.keys.is_empty() {
            let names: Vec<_> = self.keys.iter().map(Name::as_str).collect();
            write!(f, "; no one-time key yet from {}", names.join(", "))?;
        }

        Ok(())
    }
}
