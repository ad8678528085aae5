//! A change of the manifest: a [`reshare`], or [adding or removing an HSM](hsms).
//!
//! Both follow the same steps. The authority checks a reviewed plan and its approvals, opens a session, and signs a
//! [`ManifestProposal`]. Each holder's tool checks the proposal against the plan with [`verify_proposal()`]. M holders sign the
//! manifest, and the authority switches to it in one transaction. [`ChangePlan`] is where the two differ.

pub mod hsms;
#[cfg(feature = "texts")]
mod key_history;
mod proposal;
#[cfg(feature = "texts")]
mod request;
pub mod reshare;
pub mod steps;
pub mod verify_proposal;

use quorum::Manifest;

use crate::plan::{Approvable, PlanMistakes};
use crate::session::SessionPurpose;
use crate::steps::CeremonyStep;

#[cfg(feature = "texts")]
pub use key_history::{KeyHistoryError, KeyHistoryFile};
pub use proposal::{ManifestProposal, PROPOSAL_PURPOSE, SignedProposal};
#[cfg(feature = "texts")]
pub use request::{ChangeRequestError, ManifestChangeRequest, PlanTextMismatch};
pub use verify_proposal::{
    HOLDER_APPROVES_REMEDY, ProposalError, UnverifiedProposal, VerifiedProposal, verify_proposal,
};

/// The plan of a change.
pub trait ChangePlan: Approvable + Sized {
    /// Reads the plan, and reports every mistake.
    fn read(text: &str) -> Result<Self, PlanMistakes>;

    /// The purpose of the session in which the holders answer.
    fn purpose(&self) -> SessionPurpose;

    /// Checks that the plan is for this D-TA in its current state. A current holder may approve it only if it says so.
    fn check_against(&self, current: &Manifest) -> Result<(), ProposalError>;

    /// Checks that `next` follows `current`, and changes what the plan says and nothing else.
    fn check_successor(&self, next: &Manifest, current: &Manifest) -> Result<(), ProposalError>;

    /// The first step of the change's transcript, which records that the plan was checked.
    fn plan_checked_step(&self) -> CeremonyStep;
}
