//! Reshare: the unlocked authority deals a new set, waits for its holders, and switches to it in one transaction.
//!
//! The steps, and what a crash after each leaves:
//!
//! | step | a crash after it |
//! |---|---|
//! | the label of the new seal key is noted on the token | old epoch; the note is cleared at the next start |
//! | the new seal key is made | old epoch; the next start destroys it |
//! | the transaction in `state.db` | **new epoch**; there is no way back from here |
//! | the entry `reshared` | new epoch |
//! | the anchor object on the token | new epoch, and an older disk is refused |
//! | the old seal key is destroyed and its entry logged | the same; nothing from the old epoch can be opened |
//! | the note is cleared | done |

mod commit;
mod open;

use std::time::Instant;

use audit::{Event, Operator, Participant, Roots};
use base::Hex;
use operator_protocol::apart::{ApartError, keep_people_apart};
use operator_protocol::change::reshare::{
    Confirmation, Missing, Reshare, ReshareError, ReshareTranscript, SignedOneTimeKey,
    SignedReshareTranscript, Taken, Waiver, awaits_key, steps,
};
use operator_protocol::confirmation::SetConfirmation;
use operator_protocol::logbook::{audit_set, participant};
use operator_protocol::operator::{
    AcceptedShare, Answer, Op, ReshareProgress, ReshareReply, WaiverReport,
};
use operator_protocol::plan::Plan;
use operator_protocol::session::{Envelope, SessionId};
use operator_protocol::steps::Step;
use operator_protocol::transcript::{CeremonyKind, TranscriptToken};
use quorum::{Holder, Manifest, ManifestSignature, SetKind};
use state::{StateDir, Wrap};
use wire::{Problem, ProblemType};

use super::order::Order;
use super::{Kind, OpenChange, session_report};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::registry::backlog::Backlog;

/// An open reshare: the holders' answers so far, and the new `k_hsm` under the new seal key.
pub(crate) struct Resharing {
    order: Order<Plan>,
    reshare: Reshare,
    /// The new shares, encrypted to their holders.
    shares: Vec<String>,
    tokens: Vec<TranscriptToken>,
    /// Accepted answers that are not logged yet.
    unlogged: Backlog,
    wraps: Vec<Wrap>,
}

impl Resharing {
    fn session(&self) -> SessionId {
        self.reshare.session().document().session.session
    }

    pub(super) fn id(&self) -> String {
        self.session().to_string()
    }

    /// The request to the holders, and its progress.
    fn describe(&self) -> ReshareReply {
        let session = self.reshare.session();
        let proposal = self.reshare.proposal();
        ReshareReply {
            shares: self.shares.clone(),
            ..self.order.reply(session, proposal, self.progress())
        }
    }

    fn progress(&self) -> ReshareProgress {
        let reported = |holder: &Holder| AcceptedShare::new(holder.index, &holder.name);
        let waiver = |waiver: &Waiver| WaiverReport {
            index: waiver.index.get(),
            holder: waiver.holder.to_string(),
            signer: waiver.signer.get(),
        };
        let with_key = self.order.plan.holders();
        let with_key =
            with_key.filter(|holder| self.reshare.one_time_key(&holder.sign_key).is_some());

        ReshareProgress {
            missing: self.reshare.missing().as_ref().map(Missing::to_string),
            consented: self.reshare.consented().map(reported).collect(),
            one_time_keys: with_key.map(|holder| holder.name.to_string()).collect(),
            confirmed: self.reshare.confirmed().map(reported).collect(),
            domain_confirmed: self.reshare.domain_confirmed().map(reported).collect(),
            waivers: self.reshare.waivers().map(waiver).collect(),
            session: session_report(self.reshare.session()),
        }
    }

    /// Whether the reshare has expired.
    pub(super) fn expire(&mut self) -> bool {
        self.reshare.expire(Instant::now())
    }
}

impl Controller {
    /// Performs a reshare operation for an operator.
    pub(crate) fn reshare(
        &self,
        controller: &mut ControllerState,
        op: Op,
        operator: Operator,
    ) -> Result<Answer, Problem> {
        match op {
            Op::ReshareCheck { plan } => {
                controller.check_plan::<Resharing>(&plan)?;
                return Ok(self.shared.status.report().into());
            }
            Op::ResharePapers {} => return controller.last_papers::<Resharing>().map(Answer::from),
            _ => {}
        }

        // The remaining operations need an unlocked authority.
        controller.phase.unlocked()?;
        match op {
            Op::ReshareOpen {
                plan,
                approvals,
                minutes,
            } => {
                let order = self.check_order::<Resharing>(controller, plan, &approvals, minutes)?;
                self.open_reshare(controller, order, operator)
                    .map(Answer::from)
            }
            Op::ReshareGet {} => open(controller).map(|resharing| resharing.describe().into()),
            Op::ReshareConsent {
                envelope,
                signature,
            } => self
                .consent(controller, &envelope, &signature)
                .map(Answer::from),
            Op::ReshareKey { key } => self.take_key(controller, &key).map(Answer::from),
            Op::ReshareConfirm { confirmation } => {
                self.confirm(controller, &confirmation).map(Answer::from)
            }
            Op::ReshareConfirmDomain { confirmation } => self
                .confirm_domain(controller, &confirmation)
                .map(Answer::from),
            Op::ReshareWaive { waiver } => self.waive(controller, &waiver).map(Answer::from),
            Op::ReshareCommit {} => self.commit_reshare(controller).map(Answer::from),
            _ => {
                open(controller)?;
                self.abort_change(controller, "operator");
                Ok(self.shared.status.report().into())
            }
        }
    }

    fn consent(
        &self,
        controller: &mut ControllerState,
        envelope: &Envelope,
        signature: &ManifestSignature,
    ) -> Result<ReshareProgress, Problem> {
        let resharing = open(controller)?;
        let consented = resharing
            .reshare
            .consent(envelope, signature, Instant::now());
        let taken = consented.map_err(|error| refusal(&error))?;

        let event = Event::ReshareConsent {
            session: resharing.id(),
            slot: taken.holder.index.get(),
            holder: taken.holder.name.to_string(),
        };
        self.taken(resharing, &taken, event, steps::consent(&taken.holder.name))
    }

    /// Encrypts a holder's shares to their one-time key. No share leaves before the log names the key.
    fn take_key(
        &self,
        controller: &mut ControllerState,
        signed: &SignedOneTimeKey,
    ) -> Result<ReshareProgress, Problem> {
        let resharing = open(controller)?;
        let refused = |error| refusal(&error);
        let taken = resharing.reshare.check_key(signed).map_err(refused)?;

        self.log_all(&mut resharing.unlogged)?;
        if taken.first {
            let event = Event::ReshareKey {
                session: resharing.id(),
                holder: taken.holder.name.to_string(),
                recipient: signed.key.recipient.to_string(),
            };
            tracing::info!(event = event.name(), "reshare: a step");
            self.log(event)?;
        }

        resharing.reshare.take_key(signed).map_err(refused)?;
        let sealed = resharing.reshare.sealed_shares().map_err(refused)?;
        // The other entries stay as they are: a waived holder's file is compared with its entry.
        for (entry, sealed) in resharing.shares.iter_mut().zip(sealed) {
            if awaits_key(entry) {
                *entry = sealed;
            }
        }

        Ok(resharing.progress())
    }

    fn confirm(
        &self,
        controller: &mut ControllerState,
        confirmation: &Confirmation,
    ) -> Result<ReshareProgress, Problem> {
        let resharing = open(controller)?;
        let confirmed = resharing.reshare.confirm(confirmation);
        let taken = confirmed.map_err(|error| refusal(&error))?;

        let event = Event::ReshareConfirmed {
            session: resharing.id(),
            slot: taken.holder.index.get(),
            holder: taken.holder.name.to_string(),
            kind: None,
        };
        let key = resharing.reshare.one_time_key(&taken.holder.sign_key);
        let step = steps::share(
            &resharing.order.plan,
            confirmation.index,
            &confirmation.holder,
            key,
        );
        self.taken(resharing, &taken, event, step)
    }

    fn confirm_domain(
        &self,
        controller: &mut ControllerState,
        word: &SetConfirmation,
    ) -> Result<ReshareProgress, Problem> {
        let resharing = open(controller)?;
        let confirmed = resharing.reshare.confirm_domain(word);
        let taken = confirmed.map_err(|error| refusal(&error))?;

        let event = Event::ReshareConfirmed {
            session: resharing.id(),
            slot: taken.holder.index.get(),
            holder: taken.holder.name.to_string(),
            kind: Some(SetKind::Domain.as_str().to_owned()),
        };
        let key = resharing.reshare.one_time_key(&taken.holder.sign_key);
        let step = steps::domain_share(word.index, &word.name, key);
        self.taken(resharing, &taken, event, step)
    }

    fn waive(
        &self,
        controller: &mut ControllerState,
        waiver: &Waiver,
    ) -> Result<ReshareProgress, Problem> {
        let resharing = open(controller)?;
        let waived = resharing.reshare.waive(waiver);
        let taken = waived.map_err(|error| refusal(&error))?;

        let event = Event::ReshareWaiver {
            session: resharing.id(),
            slot: waiver.index.get(),
            holder: waiver.holder.to_string(),
            signer: participant(&taken.holder),
        };
        let step = steps::waiver(&taken.holder.name, &waiver.holder);
        self.taken(resharing, &taken, event, step)
    }

    /// Logs newly accepted answers. Failed entries are retried before the next step.
    fn taken(
        &self,
        resharing: &mut Resharing,
        taken: &Taken,
        event: Event,
        step: Step,
    ) -> Result<ReshareProgress, Problem> {
        if taken.first {
            tracing::info!(event = event.name(), "reshare: a step");
            resharing.order.note(step)?;
            resharing.unlogged.push(event);
        }

        self.log_all(&mut resharing.unlogged)?;
        Ok(resharing.progress())
    }
}

fn open(controller: &mut ControllerState) -> Result<&mut Resharing, Problem> {
    if let Some(OpenChange::Reshare(resharing)) = &mut controller.change {
        return Ok(resharing);
    }

    let problem = Problem::new(ProblemType::NotFound, "no reshare is open");
    let remedy = "open one with `dta ceremony reshare plan.toml --open`";
    Err(with_remedy(problem, Some(remedy)))
}

fn refusal(error: &ReshareError) -> Problem {
    let kind = match error {
        ReshareError::Incomplete(_) | ReshareError::OtherProposal | ReshareError::SecondKey(_) => {
            ProblemType::Conflict
        }
        ReshareError::NotApproved(_) => ProblemType::NotPermitted,
        ReshareError::Chain(_) | ReshareError::NewShare(_) | ReshareError::Combine(_) => {
            ProblemType::Internal
        }
        _ => ProblemType::ShareRefused,
    };

    let problem = with_remedy(Problem::new(kind, error.to_string()), error.remedy());
    match error.verdict() {
        Some(verdict) => problem.with_verdict(verdict),
        None => problem,
    }
}

fn opened_event(resharing: &Resharing, operator: Operator) -> Event {
    let proposal = &resharing.reshare.proposal().proposal;
    Event::ReshareOpened {
        session: resharing.id(),
        plan: Hex(proposal.plan.0),
        manifest: Hex(*proposal.manifest.hash().as_bytes()),
        set: audit_set(&proposal.manifest.unlock),
        operator,
    }
}

impl Kind for Resharing {
    type Plan = Plan;
    type Transcript = ReshareTranscript;

    const NAME: &str = "reshare";
    const CEREMONIES: &[CeremonyKind] = &[CeremonyKind::Reshare];
    const UNCHANGED: &str = "the old set is still in force";
    const NEVER: &str = "this D-TA has never been reshared";
    const TWO_ROLES: ProblemType = ProblemType::Conflict;

    fn keep_apart(plan: &Plan, state: &StateDir) -> Result<(), ApartError> {
        keep_people_apart(plan, state)
    }

    fn leads(before: &Manifest, after: &Manifest) -> bool {
        // A recovery also starts a new epoch.
        before.unlock != after.unlock && after.authorised_by.is_none()
    }

    fn event(
        signed: &SignedReshareTranscript,
        manifest: &Manifest,
        generation: u64,
        roots: Roots,
    ) -> Event {
        let told = &signed.transcript;
        let is_waived = |holder: &&Holder| {
            let mut words = told.confirmations.iter();
            words.all(|word| word.index != holder.index)
        };
        let holders = manifest.unlock.roster().iter();

        Event::Reshared {
            session: told.session.to_string(),
            manifest: Hex(*manifest.hash().as_bytes()),
            set: audit_set(&manifest.unlock),
            consented: told.consented.iter().map(Participant::from).collect(),
            waived: holders.filter(is_waived).map(participant).collect(),
            transcript: Some(signed.hash()),
            generation,
            roots,
        }
    }
}

#[cfg(test)]
mod tests;
