//! Unlock sessions: how shares reach the authority so that nobody in between can read or tamper with them.
//!
//! 1. The authority opens a [`QuorumSession`]. It makes an ephemeral HPKE key and signs a [`SessionDocument`] with its
//!    node key.
//! 2. The holder's tool checks the document against the manifest chain, which must start at the genesis named in the
//!    share.
//! 3. The tool shows the request and answers with an [`ShareEnvelope`]: the share, sealed to the session and signed by the
//!    holder.
//! 4. The authority checks that signature before it opens anything.
//!
//! Holders who cannot reach the authority get a [`SessionRequest`] in [armour](crate::armour) and return the envelope
//! the same way. The holder's side is in `ceremony::unlock`.

mod document;
mod envelope;
#[cfg(feature = "texts")]
mod request;
pub mod share_encryption;
mod state_machine;

pub use document::{
    AnnouncedRestore, LOG_RESTORED_PREFIX, MAX_SESSION_LEN, ParseSessionError, SESSION_PURPOSE,
    SessionDocument, SessionHash, SessionId, SessionLogCheckpoint, SessionPurpose, SignedSession,
    UnknownSessionPurpose, log_restored_at,
};
pub use envelope::{ENVELOPE_PURPOSE, MAX_ENVELOPE_LEN, ParseEnvelopeError, ShareEnvelope};
#[cfg(feature = "texts")]
pub use request::{SessionAnswerError, SessionRequest, SessionRequestError};
pub use state_machine::{
    DEFAULT_LIFETIME, EnvelopeRefusal, MAX_ANSWERS_PER_HOLDER, MAX_LIFETIME, OpenSessionError,
    QuorumSession, SessionExtension, SessionParams,
};
