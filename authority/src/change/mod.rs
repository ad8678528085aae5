//! Changes of the manifest: a reshare, or adding or removing an HSM. At most one change is open, and none while the
//! holders are asked for a split.
//!
//! Both kinds take the same steps. `approval` checks the plan and its approvals. The kind of change prepares a proposal
//! and collects the holders' answers. `commit` switches to the signed manifest in one transaction, and logs it.
//! `retire_seal_keys` destroys the seal keys that are left over. The holders have saved the key history by
//! then, so no backup needs them.

mod approval;
mod commit;
mod hsms;
pub(crate) mod pending_destruction;
pub(crate) mod plan_tracker;
pub(crate) mod records;
mod reshare;
mod retire_seal_keys;
pub(crate) mod signatures;

use std::time::Instant;

use audit::{AuditEvent, RegistryRoots};
use operator_protocol::change::ChangePlan;
use operator_protocol::operator::QuorumSessionReport;
use operator_protocol::role_separation::RoleSeparationError;
use operator_protocol::session::QuorumSession;
use operator_protocol::transcript::{CeremonyKind, NodeSignedTranscript, SignableTranscript};
use quorum::Manifest;
use state::{SealError, StateDir};
use wire::{Problem, ProblemType};

use self::hsms::OpenHsmChange;
use self::reshare::OpenReshare;
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::splits::SplitConsentSession;

pub(crate) use self::commit::event_from_transcript;

/// What differs between the two kinds of change in the steps that they share.
trait ChangeKind {
    type Plan: ChangePlan;
    type Transcript: SignableTranscript;

    /// The name of this kind of change in the process log.
    const NAME: &str;
    /// The ceremonies that the transcripts of this kind of change name.
    const CEREMONIES: &[CeremonyKind];
    /// Tells the operator what is still in force after a commit has failed.
    const UNCHANGED_MESSAGE: &str;
    /// Tells the operator why there are no records of such a change.
    const NO_RECORDS_MESSAGE: &str;
    /// The problem type for a plan that gives one person two roles.
    const ROLE_CONFLICT_PROBLEM: ProblemType;

    /// Checks the plan against the admin sets, which the manifests do not list.
    fn check_role_separation(
        plan: &Self::Plan,
        state: &StateDir,
    ) -> Result<(), RoleSeparationError>;

    /// Whether a change of this kind leads from one manifest to the other.
    fn is_transition(before: &Manifest, after: &Manifest) -> bool;

    /// The log's entry for the change that made `manifest`.
    fn event(
        transcript: &NodeSignedTranscript<Self::Transcript>,
        manifest: &Manifest,
        generation: u64,
        roots: RegistryRoots,
    ) -> AuditEvent;
}

/// A change that is waiting for its holders. It exists only while the authority is unlocked.
pub(crate) enum OpenChange {
    Reshare(Box<OpenReshare>),
    Hsms(Box<OpenHsmChange>),
    /// A split changes no manifest, but the holders must stay the same until the key is dealt.
    Split(Box<SplitConsentSession>),
}

impl OpenChange {
    /// Whether the change has expired.
    pub(crate) fn expire(&mut self) -> bool {
        match self {
            Self::Reshare(open_reshare) => open_reshare.expire(),
            Self::Hsms(hsm_change) => hsm_change.expire(),
            Self::Split(split_consent) => split_consent.signatures.expire(),
        }
    }
}

impl Controller {
    /// Aborts the open change, if there is one. The keys that were made for it are destroyed now or later.
    /// Returns a sentence about the keys that stay on an HSM which was not added.
    pub(crate) fn abort_change(
        &self,
        controller: &mut ControllerState,
        reason: &str,
    ) -> Option<String> {
        let reason = reason.to_owned();

        match controller.change.take() {
            None => {}
            Some(OpenChange::Reshare(open_reshare)) => {
                let session = open_reshare.id();
                // Wipe the new shares first, so that a hanging log cannot keep them in memory.
                drop(open_reshare);
                tracing::info!(reason, "ended the reshare; the old set is still in effect");
                self.log_or_defer(AuditEvent::ReshareClosed { session, reason });
                self.retire_keys(controller);
            }
            Some(OpenChange::Split(split_consent)) => {
                self.log_or_defer(split_consent.closed_event(reason))
            }
            Some(OpenChange::Hsms(hsm_change)) => {
                let session = hsm_change.id();
                self.log_or_defer(AuditEvent::HsmChangeClosed { session, reason });
                return self.destroy_unadded_keys(controller, &hsm_change);
            }
        }
        None
    }
}

impl ControllerState {
    pub(crate) fn ensure_no_open_change(&self) -> Result<(), Problem> {
        let (detail, remedy) = match self.change {
            None => return Ok(()),
            Some(OpenChange::Reshare(_)) => (
                "a reshare is already open",
                "see `dta ceremony reshare --show`, or end it with `dta ceremony reshare --abort`",
            ),
            Some(OpenChange::Hsms(_)) => (
                "a change of HSMs is already open",
                "finish it, or end it with `dta hsm add --abort` or `dta hsm remove --abort`",
            ),
            Some(OpenChange::Split(ref split_consent)) => {
                return Err(split_consent.conflict_problem());
            }
        };
        Err(conflict(detail, Some(remedy)))
    }

    /// Fails unless disk and memory are known to hold the same manifest. Until then, no key may be destroyed: the next
    /// start may find it in force.
    pub(crate) fn ensure_manifest_settled(&mut self) -> Result<(), Problem> {
        let settled = self.state.ensure_settled();
        settled.map_err(|doubt| conflict(&doubt, doubt.remedy()))
    }
}

pub(crate) fn conflict(detail: impl ToString, remedy: Option<&str>) -> Problem {
    with_remedy(
        Problem::new(ProblemType::Conflict, detail.to_string()),
        remedy,
    )
}

fn history_problem(error: SealError) -> Problem {
    let remedy = "restore the latest backup, and investigate who changed the state. Or give up the earlier epochs' \
        backups with `dta reshare --forget-earlier-backups`";
    conflict(
        format!("cannot extend the key history: {error}"),
        Some(remedy),
    )
}

fn internal(error: impl ToString) -> Problem {
    Problem::new(ProblemType::Internal, error.to_string())
}

fn session_report(session: &QuorumSession) -> QuorumSessionReport {
    let document = &session.document().session;
    let left = session.deadline().saturating_duration_since(Instant::now());
    QuorumSessionReport {
        id: document.session.to_string(),
        expires: document.expires.unix_seconds(),
        left: left.as_secs(),
    }
}

#[cfg(test)]
mod tests;
