//! Unlock sessions: how shares reach an authority that nobody on the way can read or poison.
//!
//! The authority opens an [`QuorumSession`]: it makes an ephemeral HPKE key and signs a [`SessionDocument`] with its node key. A
//! holder's tool examines that document against the manifest chain that begins with the genesis its share carries ([`examine`]),
//! shows what is asked, and answers with an [`Envelope`]: the share sealed to the session, signed by the holder. The authority
//! checks that signature before it opens anything. Holders who cannot reach the authority get the session as a [`SessionRequest`] in
//! [armour](crate::armour) and send the envelope back in the same manner. Nothing here does I/O but [`Seen`], the holder's memory of epochs and logs.

mod answer;
mod authority;
mod document;
mod envelope;
mod refusal;
mod request;
mod sealing;
mod seen;
mod shown_log;

pub use answer::{
    Answerable, Asked, CLOCK_TOLERANCE, Question, Recognised, RosterChange, examine, recognise,
};
pub use authority::{
    DEFAULT_LIFETIME, Extension, LONGEST_LIFETIME, MOST_ANSWERS, OpenError, Opening, QuorumSession,
    Refused,
};
pub use document::{
    Checkpoint, LONGEST_SESSION, SESSION, SessionDocument, SessionError, SessionHash, SessionId,
    SessionPurpose, SignedSession, UnknownPurpose,
};
pub use envelope::{ENVELOPE, Envelope, EnvelopeError, LONGEST_ENVELOPE};
pub use refusal::AnswerError;
pub use request::{AnswerTextError, RequestError, SessionRequest};
pub use seen::{Seen, SeenError, SeenFile, SelfReport};
pub use shown_log::LogCut;

#[cfg(test)]
mod answer_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod order_tests;
#[cfg(test)]
mod testroom;
#[cfg(test)]
mod tests;
