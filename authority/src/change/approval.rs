//! Checks the plan and the approvals of a change that an operator requests, before any key is generated.

use std::time::Duration;

use audit::LoggedQuorum;
use hsm_client::HsmClient;
use operator_protocol::approval::{SignedApproval, TooFewApprovals, VerifiedApprovals};
use operator_protocol::change::{ChangePlan, ProposalError, SignedProposal, steps};
use operator_protocol::log_names::logged_approver_key;
use operator_protocol::operator::OpenChangeReply;
use operator_protocol::plan::Approvable;
use operator_protocol::session::QuorumSession;
use operator_protocol::steps::{CeremonyStep, CompletedSteps};
use operator_protocol::transcript::TranscriptHsmToken;
use quorum::HolderSet;
use wire::{Problem, ProblemType};

use super::ChangeKind;
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::{HsmTokenError, with_remedy};
use crate::problems::state_problem;
use crate::unlock::share_collection::opening_problem;

/// A valid and approved plan, and the steps taken for it so far.
pub(super) struct ApprovedChange<P> {
    pub(super) plan: P,
    /// The text of the plan, for holders who answer remotely.
    pub(super) text: String,
    pub(super) approved: VerifiedApprovals,
    /// Whether every holder has signed the plan in place of the approvers in force.
    pub(super) approvers_overridden: bool,
    pub(super) steps: CompletedSteps,
    /// How long the holders have to answer.
    lifetime: Duration,
}

impl<P> ApprovedChange<P> {
    pub(super) fn record_step(&mut self, step: CeremonyStep) -> Result<(), Problem> {
        self.steps.record_step(step, now()?);
        Ok(())
    }

    /// The request to the holders.
    pub(super) fn reply<Progress>(
        &self,
        session: &QuorumSession,
        proposal: &SignedProposal,
        progress: Progress,
    ) -> OpenChangeReply<Progress> {
        OpenChangeReply {
            session: session.document().clone(),
            proposal: proposal.clone(),
            shares: Vec::new(),
            plan: self.text.clone(),
            approvals: self.approved.approvals().to_vec(),
            progress,
        }
    }
}

impl ControllerState {
    /// The plan must be valid, match this D-TA's current state, and keep people's roles apart.
    pub(super) fn check_plan<K: ChangeKind>(&self, text: &str) -> Result<K::Plan, Problem> {
        let refuse = |kind, detail: String, remedy| with_remedy(Problem::new(kind, detail), remedy);
        let plan = K::Plan::read(text)
            .map_err(|mistakes| refuse(ProblemType::Malformed, mistakes.to_string(), None))?;

        let fits = plan.check_against(self.state.chain().current());
        fits.map_err(|error| {
            let kind = match error {
                ProposalError::HolderApproves(_) => K::ROLE_CONFLICT_PROBLEM,
                _ => ProblemType::Conflict,
            };
            refuse(kind, error.to_string(), error.remedy())
        })?;

        // One person must not both approve a change and hold a share that carries it out.
        K::check_role_separation(&plan, &self.state)
            .map_err(|error| refuse(K::ROLE_CONFLICT_PROBLEM, error.to_string(), error.remedy()))?;
        Ok(plan)
    }
}

impl Controller {
    /// Checks the plan and its approvals, and that no other change is open.
    pub(super) fn check_change_request<K: ChangeKind>(
        &self,
        controller: &ControllerState,
        text: String,
        approvals: &[SignedApproval],
        minutes: Option<u16>,
    ) -> Result<ApprovedChange<K::Plan>, Problem> {
        let lifetime = self.session_lifetime(minutes)?;
        controller.ensure_no_open_change()?;
        // The change would generate keys and call the holders, and then fail at its commit.
        controller.state.ensure_undamaged().map_err(state_problem)?;
        let plan = controller.check_plan::<K>(&text)?;

        let refuse = |error: TooFewApprovals| {
            let problem = Problem::new(ProblemType::NotPermitted, error.to_string());
            with_remedy(problem, error.remedy())
        };
        let approved = VerifiedApprovals::check_numbered(&plan, approvals).map_err(refuse)?;

        // The operator writes the plan, and could leave the approvers out. They are unknown only if a restore had no
        // copy of the log, or if the log is older than their record.
        let in_force = self.shared.plans.approvers().unwrap_or_default();
        let holders = &controller.state.chain().current().unlock;
        let approvers_overridden = check_approvers_in_force(&in_force, holders, &approved)?;

        let mut steps_taken = CompletedSteps::default();
        steps_taken.record_step(plan.plan_checked_step(), now()?);
        if plan.approval().is_some() {
            let names = approved.names_for(&plan).map_err(refuse)?;
            steps_taken.record_step(steps::approvals(&plan, &names), now()?);
        }

        Ok(ApprovedChange {
            plan,
            text,
            approved,
            approvers_overridden,
            steps: steps_taken,
            lifetime,
        })
    }

    /// Opens the session in which the holders answer.
    pub(super) fn open_change_session(
        &self,
        controller: &ControllerState,
        approved_change: &ApprovedChange<impl ChangePlan>,
    ) -> Result<QuorumSession, Problem> {
        let opening = self.session_parameters(
            controller,
            approved_change.plan.purpose(),
            approved_change.lifetime,
        )?;
        QuorumSession::open(opening, |bytes| self.shared.token.sign(bytes)).map_err(opening_problem)
    }

    /// The node key's signature, verified before anybody else sees it.
    pub(crate) fn sign_as_node(&self, bytes: &[u8]) -> Result<[u8; 64], Problem> {
        let signature = self.shared.token.sign(bytes);
        let signature = signature.map_err(|error| HsmTokenError::Hsm(error).problem())?;

        let node = &self.shared.node;
        node.verify(bytes, &signature)
            .ok()
            .and_then(|()| signature.try_into().ok())
            .ok_or_else(|| {
                let detail = "the node key produced a signature that does not verify";
                Problem::new(ProblemType::HsmUnavailable, detail)
            })
    }
}

/// A change needs M of the approvers in force. If they are lost, all N `holders` sign instead, and the result is `true`.
fn check_approvers_in_force(
    in_force: &LoggedQuorum,
    holders: &HolderSet,
    approved: &VerifiedApprovals,
) -> Result<bool, Problem> {
    let signatures = approved.all_signatures();
    let signers = Vec::from_iter(signatures.iter().map(|signed| signed.approval.sign_key));

    let (signed, missing): (Vec<_>, Vec<_>) = in_force.people.iter().partition(|person| {
        signers
            .iter()
            .any(|key| person.keys == Some(logged_approver_key(key)))
    });
    if signed.len() >= usize::from(in_force.m) {
        return Ok(false);
    }
    if holders
        .roster()
        .iter()
        .all(|holder| signers.contains(&holder.sign_key))
    {
        return Ok(true);
    }

    let missing = Vec::from_iter(missing.iter().map(|person| person.name.as_str()));
    let detail = format!(
        "every change needs {} of this D-TA's approvers, but the plan has the approval of {}; missing: {}",
        in_force.m,
        signed.len(),
        missing.join(", ")
    );
    let remedy = "have them run `dta ceremony approve` on this exact plan, even if it does not list them. Pass each \
        approval with --approval, or put it into the directory of `dta reshare`. If the approvers are lost, every \
        holder must approve the plan instead";
    Err(with_remedy(
        Problem::new(ProblemType::NotPermitted, detail),
        Some(remedy),
    ))
}

/// The token's description of itself.
pub(super) fn describe_token(client: &HsmClient) -> Result<TranscriptHsmToken, Problem> {
    let info = client
        .token_info()
        .map_err(|error| HsmTokenError::Hsm(error).problem())?;
    Ok(TranscriptHsmToken {
        label: info.label,
        serial: info.serial,
        manufacturer: info.manufacturer,
        model: info.model,
        firmware: info.firmware,
    })
}
