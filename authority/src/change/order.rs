//! Checks the plan and the approvals of a change that an operator requests, before any key is generated.

use std::time::Duration;

use hsm_client::HsmClient;
use operator_protocol::approval::{Approved, NotApproved, SignedApproval};
use operator_protocol::change::{ChangePlan, ExamineError, SignedProposal, steps};
use operator_protocol::operator::ChangeReply;
use operator_protocol::plan::Approvable;
use operator_protocol::session::QuorumSession;
use operator_protocol::steps::{Step, Steps};
use operator_protocol::transcript::TranscriptToken;
use wire::{Problem, ProblemType};

use super::Kind;
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::{TokenError, with_remedy};
use crate::unlock::shares::opening_problem;

/// A valid and approved plan, and the steps taken for it so far.
pub(super) struct Order<P> {
    pub(super) plan: P,
    /// The text of the plan, for holders who answer remotely.
    text: String,
    pub(super) approved: Approved,
    pub(super) steps: Steps,
    /// How long the holders have to answer.
    lifetime: Duration,
}

impl<P> Order<P> {
    pub(super) fn note(&mut self, step: Step) -> Result<(), Problem> {
        self.steps.note(step, now()?);
        Ok(())
    }

    /// The request to the holders.
    pub(super) fn reply<Progress>(
        &self,
        session: &QuorumSession,
        proposal: &SignedProposal,
        progress: Progress,
    ) -> ChangeReply<Progress> {
        ChangeReply {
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
    pub(super) fn check_plan<K: Kind>(&self, text: &str) -> Result<K::Plan, Problem> {
        let refuse = |kind, detail: String, remedy| with_remedy(Problem::new(kind, detail), remedy);
        let plan = K::Plan::read(text)
            .map_err(|mistakes| refuse(ProblemType::Malformed, mistakes.to_string(), None))?;

        let fits = plan.check_against(self.state.chain().current());
        fits.map_err(|error| {
            let kind = match error {
                ExamineError::HolderApproves(_) => K::TWO_ROLES,
                _ => ProblemType::Conflict,
            };
            refuse(kind, error.to_string(), error.remedy())
        })?;

        K::keep_apart(&plan, &self.state)
            .map_err(|error| refuse(K::TWO_ROLES, error.to_string(), error.remedy()))?;
        Ok(plan)
    }
}

impl Controller {
    /// Checks the plan and its approvals, and that no other change is open.
    pub(super) fn check_order<K: Kind>(
        &self,
        controller: &ControllerState,
        text: String,
        approvals: &[SignedApproval],
        minutes: Option<u16>,
    ) -> Result<Order<K::Plan>, Problem> {
        let lifetime = self.lifetime(minutes)?;
        controller.refuse_open_change()?;
        let plan = controller.check_plan::<K>(&text)?;

        let refuse = |error: NotApproved| {
            let problem = Problem::new(ProblemType::NotPermitted, error.to_string());
            with_remedy(problem, error.remedy())
        };
        let approved = Approved::check_numbered(&plan, approvals).map_err(refuse)?;

        let mut taken = Steps::default();
        taken.note(plan.checked(), now()?);
        if plan.approval().is_some() {
            let names = approved.names_for(&plan).map_err(refuse)?;
            taken.note(steps::approvals(&plan, &names), now()?);
        }

        Ok(Order {
            plan,
            text,
            approved,
            steps: taken,
            lifetime,
        })
    }

    /// Opens the session in which the holders answer.
    pub(super) fn session_for(
        &self,
        controller: &ControllerState,
        order: &Order<impl ChangePlan>,
    ) -> Result<QuorumSession, Problem> {
        let opening = self.opening(controller, order.plan.purpose(), order.lifetime)?;
        QuorumSession::open(opening, |bytes| self.shared.token.sign(bytes)).map_err(opening_problem)
    }

    /// The node key's signature, verified before anybody else sees it.
    pub(crate) fn sign_as_node(&self, bytes: &[u8]) -> Result<[u8; 64], Problem> {
        let signature = self.shared.token.sign(bytes);
        let signature = signature.map_err(|error| TokenError::Hsm(error).problem())?;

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

/// The token's description of itself.
pub(super) fn describe(client: &HsmClient) -> Result<TranscriptToken, Problem> {
    let info = client
        .token_info()
        .map_err(|error| TokenError::Hsm(error).problem())?;
    Ok(TranscriptToken {
        label: info.label,
        serial: info.serial,
        manufacturer: info.manufacturer,
        model: info.model,
        firmware: info.firmware,
    })
}
