//! Unlock sessions: how shares reach the authority so that nobody in between can read or tamper with them.
//!
//! 1. The authority opens a [`QuorumSession`]. It makes an ephemeral HPKE key and signs a [`SessionDocument`] with its
//!    node key.
//! 2. The holder's tool checks the document against the manifest chain, which must start at the genesis named in the
//!    share.
//! 3. The tool shows the request and answers with an [`Envelope`]: the share, sealed to the session and signed by the
//!    holder.
//! 4. The authority checks that signature before it opens anything.
//!
//! Holders who cannot reach the authority get a [`SessionRequest`] in [armour](crate::armour) and return the envelope
//! the same way. The holder's side is in `ceremony::unlock`.

mod authority;
mod document;
mod envelope;
#[cfg(feature = "texts")]
mod request;
pub mod sealing;

pub use authority::{
    DEFAULT_LIFETIME, Extension, LONGEST_LIFETIME, MOST_ANSWERS, OpenError, Opening, QuorumSession,
    Refused,
};
pub use document::{
    Checkpoint, LONGEST_SESSION, SESSION, SessionDocument, SessionError, SessionHash, SessionId,
    SessionPurpose, SignedSession, UnknownPurpose,
};
pub use envelope::{ENVELOPE, Envelope, EnvelopeError, LONGEST_ENVELOPE};
#[cfg(feature = "texts")]
pub use request::{AnswerTextError, RequestError, SessionRequest};
