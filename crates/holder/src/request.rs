//! Parses a request to a holder, of whichever kind.

use std::error::Error as _;

use base::{Error, Result};
use operator_protocol::armour::{ArmourError, ArmourKind, UNKNOWN_KIND};
use operator_protocol::change::{ChangeRequestError, ManifestChangeRequest};
use operator_protocol::plan::HsmChangeKind;
use operator_protocol::session::{
    SessionPurpose, SessionRequest, SessionRequestError, SignedSession,
};
use operator_protocol::split_consent::{SplitConsentError, SplitConsentRequest};
use quorum::{ManifestChain, Timestamp};

use crate::session::{HolderCheckpointFile, IncomingSession};

const NEWER_VERSION_REMEDY: &str = "this request may need a newer dta; get it from the source named on your holder's card, never from the sender";

/// A reply in an email thread has the earlier request too, and nothing marks it as quoted.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this email has two requests")]
pub struct SeveralRequestsError;

/// A request of any kind.
#[derive(Debug)]
pub enum RequestToHolder {
    /// An unlock or a drill.
    Share(SessionRequest),
    Reshare(ManifestChangeRequest),
    Hsms(HsmChangeKind, ManifestChangeRequest),
    Split(SplitConsentRequest),
}

impl RequestToHolder {
    /// Finds the request in a text, and verifies its manifest chain.
    pub fn parse(text: &[u8]) -> Result<Self> {
        Self::read(text).map_err(|error| {
            if Self::may_be_newer(&error) {
                error.remedy_is(NEWER_VERSION_REMEDY)
            } else if Self::armour_error(&error) == Some(&ArmourError::SeveralBlocks) {
                Error::new(error.exit(), SeveralRequestsError)
                    .remedy_is("save only the newest, which is usually at the top, to a file")
            } else {
                error
            }
        })
    }

    /// What is wrong with the text around the request, if [`RequestToHolder::parse`] has failed at that.
    #[must_use]
    pub fn armour_error(error: &Error) -> Option<&ArmourError> {
        match (
            error.downcast_ref(),
            error.downcast_ref(),
            error.downcast_ref(),
        ) {
            (Some(SessionRequestError::Armour(error)), _, _)
            | (_, Some(ChangeRequestError::Armour(error)), _)
            | (_, _, Some(SplitConsentError::Armour(error))) => Some(error),
            _ => None,
        }
    }

    /// Whether [`RequestToHolder::parse`] has failed at an intact text whose kind, version or members this release does not know.
    #[must_use]
    pub fn may_be_newer(error: &Error) -> bool {
        if let Some(SessionRequestError::Armour(ArmourError::OtherKind { found, .. })) =
            error.downcast_ref()
        {
            return *found == UNKNOWN_KIND;
        }

        let cause = error.source().and_then(|cause| cause.downcast_ref());
        cause.is_some_and(serde_json::Error::is_data)
    }

    fn read(text: &[u8]) -> Result<Self> {
        Ok(match ArmourKind::request_in(text) {
            Some(ArmourKind::ReshareRequest) => Self::Reshare(ManifestChangeRequest::from_armour(
                ArmourKind::ReshareRequest,
                text,
            )?),
            Some(ArmourKind::HsmRequest) => {
                let request = ManifestChangeRequest::from_armour(ArmourKind::HsmRequest, text)?;
                match request.session.session.purpose {
                    SessionPurpose::HsmRemove => Self::Hsms(HsmChangeKind::Remove, request),
                    _ => Self::Hsms(HsmChangeKind::Add, request),
                }
            }
            Some(ArmourKind::SplitRequest) => Self::Split(SplitConsentRequest::from_armour(text)?),
            _ => Self::Share(SessionRequest::from_armour(text)?),
        })
    }

    /// What this kind of request is for. If its session says otherwise, it is refused later.
    #[must_use]
    pub fn purpose(&self) -> SessionPurpose {
        match self {
            Self::Share(request) if request.session.session.purpose == SessionPurpose::Drill => {
                SessionPurpose::Drill
            }
            Self::Share(_) => SessionPurpose::Unlock,
            Self::Reshare(_) => SessionPurpose::Reshare,
            Self::Hsms(change, _) => change.purpose(),
            Self::Split(_) => SessionPurpose::Split,
        }
    }

    #[must_use]
    pub fn session(&self) -> &SignedSession {
        match self {
            Self::Share(request) => &request.session,
            Self::Reshare(request) | Self::Hsms(_, request) => &request.session,
            Self::Split(request) => &request.session,
        }
    }

    #[must_use]
    pub fn chain(&self) -> &ManifestChain {
        match self {
            Self::Share(request) => &request.chain,
            Self::Reshare(request) | Self::Hsms(_, request) => &request.chain,
            Self::Split(request) => &request.chain,
        }
    }

    /// The request for a change of the manifest, which comes with a plan.
    #[must_use]
    pub fn change(&self) -> Option<&ManifestChangeRequest> {
        match self {
            Self::Reshare(request) | Self::Hsms(_, request) => Some(request),
            Self::Share(_) | Self::Split(_) => None,
        }
    }

    /// The request, with what its recipient knows without a key.
    #[must_use]
    pub fn incoming_session<'a>(
        &'a self,
        checkpoint_file: &'a HolderCheckpointFile,
        now: Timestamp,
    ) -> IncomingSession<'a> {
        IncomingSession {
            session: self.session(),
            chain: self.chain(),
            purpose: self.purpose(),
            now,
            checkpoint_file,
        }
    }

    /// The beginning of an answer's file name: `east-unlock-1a2b3c4d`. It has part of the session's id, since two D-TAs
    /// may have one name.
    #[must_use]
    pub fn answer_stem(&self) -> String {
        let name = self.chain().current().authority.as_str();
        let name = name.replace(|c: char| !c.is_alphanumeric() && c != '-', "_");
        let session = self.session().session.session.to_string();
        format!(
            "{}-{}-{session:.8}",
            name.trim_start_matches('-'),
            self.purpose()
        )
    }
}
