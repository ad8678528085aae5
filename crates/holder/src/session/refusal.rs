//! Why a holder's tool refuses to answer a session, and what the holder can do about it.

use operator_protocol::session::SessionPurpose;
use quorum::{AuthorityId, Epoch, ManifestHash, ManifestNotPinned, ShareVerdict, Timestamp};

use super::log_rollback::LogRollbackError;

/// Why a holder's tool does not answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionRefusal {
    /// The share belongs to a different D-TA: either the share is the wrong one, or the D-TA is fake.
    #[error("this share is for authority {share}, but the request comes from authority {asked}")]
    OtherAuthority {
        share: AuthorityId,
        /// The genesis of the chain that was shown.
        asked: AuthorityId,
    },
    #[error("the session's {0} does not match the manifest that came with it")]
    NotOfThisManifest(&'static str),
    /// Not signed by a node of the current manifest.
    #[error("the session is not signed by a node of this authority")]
    NotSigned,
    /// The session's purpose is not the one that the holder expects.
    #[error("the session asks for `{asked}`, not for `{wanted}`")]
    Purpose {
        asked: SessionPurpose,
        wanted: SessionPurpose,
    },
    #[error(
        "the session ended at {expires} by the authority's clock; this machine's clock shows {now}"
    )]
    Expired { expires: Timestamp, now: Timestamp },
    #[error("the session was opened at {created} by the authority's clock; this machine's clock shows {now}, {} s earlier", created.unix_seconds() - now.unix_seconds())]
    FromTheFuture { created: Timestamp, now: Timestamp },
    /// The manifest is older than one that this holder has seen.
    #[error(
        "the authority shows epoch {shown}, but this holder has seen epoch {seen}: its state was rolled back"
    )]
    RolledBack {
        shown: Epoch,
        /// The epoch seen before.
        seen: Epoch,
    },
    #[error("the authority's manifest for epoch {0} differs from the one this holder has seen")]
    Forked(Epoch),
    /// The manifest chain does not include the manifest that this holder has seen.
    #[error("the authority's manifest chain does not include {0}, which this holder has seen")]
    SeenManifestMissing(ManifestHash),
    /// The chain has the holder's new set, but not the manifest that came with the holder's share.
    #[error(
        "the authority's manifest chain does not include {0}, the manifest that came with this holder's new share"
    )]
    DealtManifestMissing(ManifestHash),
    /// No node of the manifest before it has signed this manifest.
    #[error("the request is based on manifest {0}, which the D-TA has never committed")]
    NotCommitted(ManifestHash),
    /// The unlock set's id pins another manifest than the one in the chain.
    #[error(transparent)]
    NotPinned(#[from] ManifestNotPinned),
    /// The audit log is not the one that this holder was shown.
    #[error(transparent)]
    Log(#[from] LogRollbackError),
    #[error("the key of {name} is not in the list of holders for epoch {epoch}")]
    NotOnRoster { name: String, epoch: Epoch },
    #[error("{0}")]
    Share(ShareVerdict),
    /// The random number generator failed, or the session's key is invalid.
    #[error("cannot encrypt the share to the session's key")]
    CannotEncrypt,
}

base::into_error!(SessionRefusal => |_| base::ExitKind::Refused);

impl SessionRefusal {
    /// What the holder can do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OtherAuthority { .. } => Some(
                "use your share for this authority. If you have already done so, do not answer, and call the other holders",
            ),
            Self::NotOfThisManifest(_)
            | Self::NotSigned
            | Self::NotCommitted(_)
            | Self::Purpose { .. } => {
                Some("do not answer; tell the operator and the other holders")
            }
            Self::RolledBack { .. }
            | Self::Forked(_)
            | Self::SeenManifestMissing(_)
            | Self::DealtManifestMissing(_) => {
                Some("do not answer; compare the manifest hash with the other holders")
            }
            Self::NotPinned(_) => Some(
                "do not answer; former holders may have forged this request, so call the operator and the other holders",
            ),
            Self::Log(_) => Some(LogRollbackError::REMEDY),
            Self::Expired { .. } => Some(
                "ask the operator for a new request; if the session has not ended, correct this machine's clock",
            ),
            Self::FromTheFuture { .. } => Some("correct this machine's clock, then try again"),
            Self::NotOnRoster { .. } => Some("use the key of a current holder of this authority"),
            Self::Share(ShareVerdict::OtherSet {
                kind: None, set_id, ..
            }) if set_id.is_marked() => Some(
                "if this share is from a reshare that was aborted, use your current share; otherwise do not \
                 answer, and call the other holders",
            ),
            Self::Share(verdict) => verdict.remedy(),
            Self::CannotEncrypt => Some("ask the operator to open another session"),
        }
    }

    /// The one-word verdict, if the share itself was refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Share(verdict) => Some(verdict.as_str()),
            Self::OtherAuthority { .. } => Some("other-set"),
            _ => None,
        }
    }
}
