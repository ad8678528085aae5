//! A change of the manifest: a [`reshare`], or [adding or removing an HSM](hsms).
//!
//! Both follow the same steps. The authority checks a reviewed plan and its approvals, opens a session, and signs a
//! [`Proposal`]. Each holder's tool checks the proposal against the plan with [`examine()`]. M holders sign the
//! manifest, and the authority switches to it in one transaction. [`ChangePlan`] is where the two differ.

pub mod examine;
pub mod hsms;
mod proposal;
#[cfg(feature = "texts")]
mod request;
pub mod reshare;
pub mod steps;

use quorum::Manifest;

use crate::plan::{Approvable, Mistakes};
use crate::session::SessionPurpose;
use crate::steps::Step;

pub use examine::{Candidate, ExamineError, Examined, HOLDER_APPROVES_REMEDY, examine};
pub use proposal::{PROPOSAL, Proposal, SignedProposal};
#[cfg(feature = "texts")]
pub use request::{ChangeRequest, OtherPlan, RequestFault};

/// The plan of a change.
pub trait ChangePlan: Approvable + Sized {
    /// Reads the plan, and reports every mistake.
    fn read(text: &str) -> Result<Self, Mistakes>;

    /// The purpose of the session in which the holders answer.
    fn purpose(&self) -> SessionPurpose;

    /// Checks that the plan is for this D-TA in its current state. A current holder may approve it only if it says so.
    fn check_against(&self, current: &Manifest) -> Result<(), ExamineError>;

    /// Checks that `next` follows `current`, and changes what the plan says and nothing else.
    fn check_successor(&self, next: &Manifest, current: &Manifest) -> Result<(), ExamineError>;

    /// The first step of the change's transcript, which records that the plan was checked.
    fn checked(&self) -> Step;
}
