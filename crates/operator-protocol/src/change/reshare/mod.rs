//! Reshare: gives an existing D-TA new holders. The customers' secrets stay, and everything that protects them is
//! replaced.
//!
//! 1. The running, unlocked authority deals a new set. Its node key signs a [proposal](super::ManifestProposal), bound to an unlock
//!    session with the purpose `reshare`.
//! 2. M old holders examine the proposal and sign the successor manifest. They prove that they still have their
//!    shares by sealing them to the session.
//! 3. Each new holder opens their share, checks it against the manifest's commitments and signs a [`NewShareConfirmation`]. For
//!    one who cannot come, M old holders sign a [`ConfirmationWaiver`]. One whose key needs an age plugin first brings a
//!    [`OneTimeKey`], and cannot be waived.
//! 4. [`ReshareStateMachine`] returns a [`CompletedReshare`] once it has all of these.
//!
//! A plan with `[domain]` also deals a new recovery quorum. All its holders must confirm, and every escrow is recreated for
//! it. Otherwise the recovery quorum stays.
//!
//! Holders who cannot reach the authority get an armoured [request](super::ManifestChangeRequest) and send back a [`ReshareAnswer`].
//! The [`steps`] record who took part. The node key signs them as a [`ReshareTranscript`].
//!
//! This module does no I/O. The authority decides what to commit, and in which order to create and destroy keys.

#[cfg(feature = "texts")]
mod answer;
pub mod confirmations;
mod dealing;
mod error;
mod set_change;
mod share_encryption;
pub mod state_machine;
pub mod steps;
mod successor_rules;
mod transcript;

#[cfg(feature = "texts")]
pub use answer::{MAX_RESHARE_ANSWER_LEN, ReshareAnswer, ReshareAnswerError, ReshareConsent};
pub use confirmations::{
    CONFIRMATION_PURPOSE, ConfirmationWaiver, NewShareConfirmation, WAIVER_PURPOSE,
    newly_dealt_sets,
};
pub use dealing::{ReshareDealing, UnpinnedManifestFields};
pub use error::{HolderNotWaivable, MissingReshareAnswers, ReshareError};
pub use set_change::{HolderSetChange, RecordedThreshold};
pub use share_encryption::{
    EncryptShareError, MAX_ENCRYPTED_KEY_LEN, ONE_TIME_KEY_PURPOSE, OneTimeKey, SignedOneTimeKey,
    awaits_key, split_new_share,
};
pub use state_machine::{AcceptedHolderMessage, CompletedReshare, ReshareStateMachine};
pub use successor_rules::{check_waivable, find_approving_holder};
pub use transcript::{
    ConsentingHolder, RESHARE_TRANSCRIPT_PURPOSE, ReshareTranscript, ReshareTranscriptInput,
    SignedReshareTranscript,
};

#[cfg(test)]
mod tests;
