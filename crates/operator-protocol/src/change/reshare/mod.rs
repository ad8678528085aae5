//! Reshare: gives an existing D-TA new holders. The customers' secrets stay, and everything that protects them is
//! replaced.
//!
//! 1. The running, unlocked authority deals a new set. Its node key signs a [proposal](super::Proposal), bound to an unlock
//!    session with the purpose `reshare`.
//! 2. M old holders examine the proposal and sign the successor manifest. They prove that they still have their
//!    shares by sealing them to the session.
//! 3. Each new holder opens their share, checks it against the manifest's commitments and signs a [`Confirmation`]. For
//!    one who cannot come, M old holders sign a [`Waiver`]. One whose key needs an age plugin first brings a
//!    [`OneTimeKey`], and cannot be waived.
//! 4. [`Reshare`] returns a [`Successor`] once it has all of these.
//!
//! A plan with `[domain]` also deals a new domain set. All its holders must confirm, and every escrow is recreated for
//! it. Otherwise the domain set stays.
//!
//! Holders who cannot reach the authority get an armoured [request](super::ChangeRequest) and send back a [`ReshareAnswer`].
//! The [`steps`] record who took part. The node key signs them as a [`ReshareTranscript`].
//!
//! This module does no I/O. The authority decides what to commit, and in which order to create and destroy keys.

mod change;
mod dealing;
mod error;
pub mod machine;
pub mod papers;
#[cfg(feature = "texts")]
mod remote;
mod rules;
mod sealed;
pub mod steps;
mod transcript;

pub use change::{SetChange, Size};
pub use dealing::{Dealing, Facts};
pub use error::{Missing, NotWaivable, ReshareError};
pub use machine::{Reshare, Successor, Taken};
pub use papers::{CONFIRMATION, Confirmation, WAIVER, Waiver, dealt};
#[cfg(feature = "texts")]
pub use remote::{AnswerFault, Consent, LONGEST_RESHARE_ANSWER, ReshareAnswer};
pub use rules::{check_waivable, holder_who_approves};
pub use sealed::{
    CannotSeal, LONGEST_SEALED_KEY, ONE_TIME_KEY, OneTimeKey, SignedOneTimeKey, awaits_key,
    split_new_share,
};
pub use transcript::{
    Consenting, RESHARE_TRANSCRIPT, ReshareRecord, ReshareTranscript, SignedReshareTranscript,
};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
