//! Reshare: new holders for a D-TA that exists. The customers' secrets stay; everything that protects them is fresh.
//!
//! The running, unlocked authority deals a new set and asks: a [`SignedProposal`] that its node key signed, bound to an
//! unlock session with the purpose `reshare`. M old holders examine it ([`examine`]), prove that they still have their
//! shares by sealing them to the session, and sign the successor manifest. Each new holder opens the new share, checks it
//! against the manifest's commitments and signs a [`Confirmation`]; for one who cannot come M old holders sign a
//! [`Waiver`]. [`Reshare`] keeps count and gives a [`Successor`] when everything is there, and not before.
//!
//! A plan with `[domain]` deals a new domain set too, all of whose holders confirm, and every escrow is made anew for it;
//! without it the domain set stays.
//!
//! Holders who cannot reach the authority get all that as a [`ChangeRequest`] in armour and send a [`ReshareAnswer`] back.
//! What was done, and who was there, is kept in [`Minutes`] and signed by the node key as a [`ReshareTranscript`].
//!
//! Nothing here does I/O. What is committed, and in which order keys are made and destroyed, is the authority's business.

mod change;
mod dealing;
mod error;
mod holder;
mod machine;
mod papers;
mod remote;
mod sealed;
mod steps;
mod table;
mod transcript;

pub use change::{SetChange, Size};
pub use dealing::{Dealing, Facts};
pub use error::{Missing, ReshareError};
pub use holder::{Candidate, ExamineError, NotMyShare, Reviewed, check_plan, examine};
pub(crate) use holder::{HOLDER_APPROVES_REMEDY, differs_from, holder_who_approves};
pub use machine::{Reshare, Successor, Taken};
pub use papers::{
    CONFIRMATION, Confirmation, PROPOSAL, Proposal, SignedProposal, WAIVER, Waiver, dealt,
};
pub use remote::{
    AnswerFault, ChangeRequest, Consent, LONGEST_RESHARE_ANSWER, OtherPlan, RequestFault,
    ReshareAnswer,
};
pub use sealed::CannotSeal;
pub use steps::{Minutes, ReshareStep};
pub use table::TableStep;
pub use transcript::{
    Consenting, RESHARE_TRANSCRIPT, ReshareRecord, ReshareTranscript, SignedReshareTranscript,
};

#[cfg(test)]
mod commit_model_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod remote_tests;
#[cfg(test)]
pub(crate) mod testroom;
#[cfg(test)]
mod tests;
