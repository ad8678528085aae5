//! Parses a request to a holder, of whichever kind.

use std::error::Error as _;

use base::{Error, Result};
use operator_protocol::armour::{ArmourError, Armoured, UNKNOWN_KIND};
use operator_protocol::change::ChangeRequest;
use operator_protocol::consent::ConsentRequest;
use operator_protocol::plan::PlannedChange;
use operator_protocol::session::{RequestError, SessionPurpose, SessionRequest, SignedSession};
use quorum::{ManifestChain, Timestamp};

use crate::session::{Asked, Seen};

const NEWER: &str =
    "this request may need a newer dta; get it from the place on your card, never from the sender";

/// A request of any kind.
#[derive(Debug)]
pub enum Request {
    /// An unlock or a drill.
    Share(SessionRequest),
    Reshare(ChangeRequest),
    Hsms(PlannedChange, ChangeRequest),
    Split(ConsentRequest),
}

impl Request {
    /// Finds the request in a text, and verifies its manifest chain.
    pub fn parse(text: &[u8]) -> Result<Self> {
        Self::read(text).map_err(|error| {
            if Self::may_be_newer(&error) {
                error.remedy_is(NEWER)
            } else {
                error
            }
        })
    }

    /// Whether [`Request::parse`] has failed at an intact text whose kind, version or members this release does not know.
    #[must_use]
    pub fn may_be_newer(error: &Error) -> bool {
        if let Some(RequestError::Armour(ArmourError::OtherKind { found, .. })) =
            error.downcast_ref()
        {
            return *found == UNKNOWN_KIND;
        }

        let cause = error.source().and_then(|cause| cause.downcast_ref());
        cause.is_some_and(serde_json::Error::is_data)
    }

    fn read(text: &[u8]) -> Result<Self> {
        Ok(match Armoured::request_in(text) {
            Some(Armoured::ChangeRequest) => {
                Self::Reshare(ChangeRequest::read(Armoured::ChangeRequest, text)?)
            }
            Some(Armoured::HsmRequest) => {
                let request = ChangeRequest::read(Armoured::HsmRequest, text)?;
                match request.session.session.purpose {
                    SessionPurpose::HsmRemove => Self::Hsms(PlannedChange::Remove, request),
                    _ => Self::Hsms(PlannedChange::Add, request),
                }
            }
            Some(Armoured::SplitRequest) => Self::Split(ConsentRequest::from_armour(text)?),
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
    pub fn change(&self) -> Option<&ChangeRequest> {
        match self {
            Self::Reshare(request) | Self::Hsms(_, request) => Some(request),
            Self::Share(_) | Self::Split(_) => None,
        }
    }

    /// The request, with what its recipient knows without a key.
    #[must_use]
    pub fn asked<'a>(&'a self, seen: &'a Seen, now: Timestamp) -> Asked<'a> {
        Asked {
            session: self.session(),
            chain: self.chain(),
            purpose: self.purpose(),
            now,
            seen,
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
