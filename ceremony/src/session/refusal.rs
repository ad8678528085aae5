//! Why a holder's tool does not answer a session, and what the holder may do about it.

use quorum::{AuthorityId, Epoch, ManifestHash, Timestamp, Verdict};

use super::document::SessionPurpose;
use super::shown_log::LogCut;

/// Why a holder's tool does not answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AnswerError {
    /// The share belongs to another D-TA: a foreign share, or a made-up D-TA.
    #[error("this share is for authority {share}, but authority {asked} is asking")]
    OtherAuthority {
        share: AuthorityId,
        /// The genesis of the chain that was shown.
        asked: AuthorityId,
    },
    #[error("the session names another {0} than the manifest that came with it")]
    NotOfThisManifest(&'static str),
    /// Not signed by a node of the current manifest.
    #[error("the session is not signed by a node of this authority")]
    NotSigned,
    /// Signed for something else than the holder came for.
    #[error("the session asks for `{asked}`, not for `{wanted}`")]
    Purpose {
        asked: SessionPurpose,
        wanted: SessionPurpose,
    },
    #[error(
        "the session ended at {expires} by the authority's clock; this machine's clock says {now}"
    )]
    Expired { expires: Timestamp, now: Timestamp },
    #[error("the session was opened at {created} by the authority's clock; this machine's clock says {now}, {} s earlier", created.unix_seconds() - now.unix_seconds())]
    FromTheFuture { created: Timestamp, now: Timestamp },
    /// The manifest is older than one that this holder has seen.
    #[error(
        "the authority shows epoch {shown}, but this holder has seen epoch {seen}: an old state was put back"
    )]
    RolledBack {
        shown: Epoch,
        /// The epoch seen before.
        seen: Epoch,
    },
    #[error("the authority shows another manifest of epoch {0} than this holder has seen")]
    Forked(Epoch),
    /// The chain of manifests does not lead over the one that this holder has seen.
    #[error("the authority's manifests do not lead over {0}, which this holder has seen")]
    Strayed(ManifestHash),
    /// The audit log is not the one that this holder was shown.
    #[error(transparent)]
    Log(#[from] LogCut),
    #[error("the key of {name} is not in the roster of epoch {epoch}")]
    NotOnRoster { name: String, epoch: Epoch },
    #[error("{0}")]
    Share(Verdict),
    /// The system has no random numbers, or the session's key is not a good one.
    #[error("the share cannot be sealed to the session's key")]
    CannotSeal,
}

impl AnswerError {
    /// What the holder may do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OtherAuthority { .. } => Some(
                "use the share for this authority; if this is the right one, do not answer and call the others",
            ),
            Self::NotOfThisManifest(_) | Self::NotSigned | Self::Purpose { .. } => {
                Some("do not answer; tell the operator and the other holders")
            }
            Self::RolledBack { .. } | Self::Forked(_) | Self::Strayed(_) => {
                Some("do not answer; compare the manifest hash with the other holders")
            }
            Self::Log(_) => Some(LogCut::REMEDY),
            Self::Expired { .. } => Some(
                "ask the operator for a new request; if the session has not ended, set this machine's clock right",
            ),
            Self::FromTheFuture { .. } => {
                Some("set this machine's clock right, then run `dta unlock` again")
            }
            Self::NotOnRoster { .. } => Some("use the holder key that belongs to this share"),
            Self::Share(verdict) => verdict.remedy(),
            Self::CannotSeal => Some("ask the operator to open another session"),
        }
    }

    /// The verdict in one word where the share itself is refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Share(verdict) => Some(verdict.as_str()),
            Self::OtherAuthority { .. } => Some("other-set"),
            _ => None,
        }
    }
}
