//! Why a holder's tool refuses to answer a session, and what the holder can do about it.

use std::path::Path;

use operator_protocol::session::SessionPurpose;
use quorum::{
    AuthorityId, Epoch, ManifestHash, ManifestNotPinned, Name, SetId, ShareHeader, ShareVerdict,
    Timestamp,
};
use unicode_normalization::UnicodeNormalization;

use super::log_rollback::LogRollbackError;
use crate::keys::sharefile::{authority_in_file_name, file_name_mark};

/// Why a holder's tool does not answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionRefusal {
    /// The share belongs to a different D-TA: either the share is the wrong one, or the D-TA is fake.
    #[error(
        "this share is for {} (authority {:.8}), but the request comes from the D-TA {asked_name} (authority {:.8})",
        share_name.as_ref().map_or("another D-TA".to_owned(), |name| format!("the D-TA {name}")),
        share.to_string(),
        asked.to_string()
    )]
    OtherAuthority {
        share: AuthorityId,
        /// According to the name of the share's file. See [`SessionRefusal::with_share_file`].
        share_name: Option<String>,
        /// The genesis of the chain that was shown.
        asked: AuthorityId,
        asked_name: Name,
        purpose: SessionPurpose,
    },
    /// A reshare or a recovery has replaced the share's set.
    #[error(
        "this is an old share, which was replaced on {replaced}; the share in use has {} in its file name",
        file_name_mark(*in_use)
    )]
    OldShare { replaced: Timestamp, in_use: SetId },
    /// No manifest lists the share's set. Either its reshare was never committed, or the request hides that it was.
    #[error(
        "this share belongs to another set than the request's, which is from {since} and has {} in its file names",
        file_name_mark(*in_use)
    )]
    UnknownSet { since: Timestamp, in_use: SetId },
    /// The share is from the very reshare that the request is about.
    #[error("this is your new share of this reshare, so it is not in use yet")]
    ShareNotInUseYet,
    /// A new holder has the reader's name, and another key.
    #[error("the plan lists a different key under the name {0}")]
    OtherKeyInPlan(String),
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
        "the authority shows epoch {shown}, but this holder has seen epoch {seen}: this is an earlier request, or its state was rolled back"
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
    /// Adds what the name of the share's file says. A share itself does not name its D-TA.
    #[must_use]
    pub fn with_share_file(mut self, path: &Path, share: &ShareHeader) -> Self {
        if let Self::OtherAuthority { share_name, .. } = &mut self {
            *share_name = authority_in_file_name(path, share);
        }
        self
    }

    /// Whether the share is plainly that of a D-TA with another name. Under the same name, the D-TA may be a fake.
    #[must_use]
    pub fn is_other_name(&self) -> bool {
        // A file's name has no accents, and no spaces or punctuation.
        let letters = |name: &str| String::from_iter(name.nfd().filter(|c| c.is_alphanumeric()));
        matches!(self, Self::OtherAuthority { share_name: Some(own), asked_name, .. } if letters(own) != letters(asked_name.as_str()))
    }

    /// What the holder can do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OtherAuthority {
                purpose: SessionPurpose::Reshare,
                ..
            } if self.is_other_name() => Some(
                "leave this share out if you have none of the D-TA that asks, as in its first ceremony. Otherwise use that one",
            ),
            Self::OtherAuthority { .. } if self.is_other_name() => {
                Some("use your share of the D-TA that asks. If you have none, tell the operator")
            }
            Self::OtherAuthority { .. } => Some(
                "use your share for this authority. If you have already done so, do not answer, and call the other holders",
            ),
            Self::OldShare { .. } => Some(
                "use the share from the latest ceremony. If you have none, call the other holders",
            ),
            Self::UnknownSet { .. } => Some(
                "if this share is from a reshare that was aborted or is unfinished, use your current share, or none if \
                 you are new; otherwise do not answer, and call the other holders",
            ),
            Self::ShareNotInUseYet => {
                Some("keep it, and leave it out. To consent, pass your current share instead")
            }
            Self::OtherKeyInPlan(_) => Some(
                "if you generated a key twice, use the other key file, and keep that one; otherwise call the other holders",
            ),
            Self::NotOfThisManifest(_)
            | Self::NotSigned
            | Self::NotCommitted(_)
            | Self::Purpose { .. } => {
                Some("do not answer; tell the operator and the other holders")
            }
            Self::RolledBack { .. } | Self::Forked(_) | Self::SeenManifestMissing(_) => Some(
                "use the newest request that you were sent. If this is the newest, do not answer; compare the manifest \
                 hash with the other holders",
            ),
            Self::DealtManifestMissing(_) => {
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
            Self::Share(verdict) => verdict.remedy(),
            Self::CannotEncrypt => Some("ask the operator to open another session"),
        }
    }

    /// The one-word verdict, if the share itself was refused.
    #[must_use]
    pub fn verdict(&self) -> Option<&'static str> {
        match self {
            Self::Share(verdict) => Some(verdict.as_str()),
            Self::OtherAuthority { .. } | Self::UnknownSet { .. } | Self::ShareNotInUseYet => {
                Some("other-set")
            }
            Self::OldShare { .. } => Some("stale-epoch"),
            _ => None,
        }
    }
}
