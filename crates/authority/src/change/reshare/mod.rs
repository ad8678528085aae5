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
//!
//! The disk is updated before the token, because a disk that is behind the token would be refused as rolled back. Until
//! the transaction, the old set stays in force whatever happens. After it, any remaining steps run at the next start or
//! unlock, or within a minute.

mod commit;
mod open;

use std::time::Instant;

use audit::{Event, Participant, Roots};
use base::Hex;
use control::approval::Approved;
use control::confirmation::SetConfirmation;
use control::logbook::{audit_set, participant};
use control::operator::{
    AcceptedShare, Answer, Op, ResharePapersReply, ReshareProgress, ReshareReply, SessionReport,
    WaiverReport,
};
use control::plan::Plan;
use control::reshare::{
    Confirmation, Consenting, Missing, Reshare, ReshareError, ReshareStep, SignedOneTimeKey,
    SignedReshareTranscript, Steps, Successor, Taken, Waiver, awaits_key,
};
use control::session::{Envelope, SessionId};
use control::transcript::{CeremonyKind, TranscriptToken};
use quorum::{Holder, Manifest, ManifestChain, ManifestSignature, SetKind};
use serde::de::DeserializeOwned;
use state::{Change, Wrap};
use wire::{Problem, ProblemType};

use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::with_remedy;
use crate::registry::backlog::Backlog;
use crate::registry::customers::roots;

pub(super) use self::open::describe;

/// An open reshare: the holders' answers so far, and the new `k_hsm` under the new seal key.
pub(crate) struct Resharing {
    reshare: Reshare,
    plan: Plan,
    /// The text of the plan, for holders who answer remotely.
    text: String,
    approved: Approved,
    /// The new shares, sealed to their holders.
    shares: Vec<String>,
    tokens: Vec<TranscriptToken>,
    minutes: Steps,
    /// Accepted answers that are not logged yet.
    unlogged: Backlog,
    wraps: Vec<Wrap>,
}

impl Resharing {
    fn session(&self) -> SessionId {
        self.reshare.session().document().session.session
    }

    fn id(&self) -> String {
        self.session().to_string()
    }

    /// The request to the holders, and its progress.
    fn describe(&self) -> ReshareReply {
        ReshareReply {
            session: self.reshare.session().document().clone(),
            proposal: self.reshare.proposal().clone(),
            shares: self.shares.clone(),
            plan: self.text.clone(),
            approvals: self.approved.approvals().to_vec(),
            progress: self.progress(),
        }
    }

    fn progress(&self) -> ReshareProgress {
        let reported = |holder: &Holder| AcceptedShare::new(holder.index, &holder.name);
        let waiver = |waiver: &Waiver| WaiverReport {
            index: waiver.index.get(),
            holder: waiver.holder.to_string(),
            signer: waiver.signer.get(),
        };
        let with_key = self.plan.holders();
        let with_key =
            with_key.filter(|holder| self.reshare.one_time_key(&holder.sign_key).is_some());
        let deadline = self.reshare.deadline();
        ReshareProgress {
            missing: self.reshare.missing().as_ref().map(Missing::to_string),
            consented: self.reshare.consented().map(reported).collect(),
            one_time_keys: with_key.map(|holder| holder.name.to_string()).collect(),
            confirmed: self.reshare.confirmed().map(reported).collect(),
            domain_confirmed: self.reshare.domain_confirmed().map(reported).collect(),
            waivers: self.reshare.waivers().map(waiver).collect(),
            session: SessionReport {
                id: self.id(),
                expires: self
                    .reshare
                    .session()
                    .document()
                    .session
                    .expires
                    .unix_seconds(),
                left: deadline.saturating_duration_since(Instant::now()).as_secs(),
            },
        }
    }

    /// Whether the reshare has expired.
    pub(crate) fn expire(&mut self) -> bool {
        self.reshare.expire(Instant::now())
    }
}

impl Controller {
    /// Performs a reshare operation for the user `uid`.
    pub(crate) fn reshare(
        &self,
        controller: &mut ControllerState,
        op: Op,
        uid: u32,
    ) -> Result<Answer, Problem> {
        controller.phase.unlocked()?;
        match op {
            Op::ReshareOpen {
                plan,
                approvals,
                minutes,
            } => {
                let order = open::Order {
                    text: &plan,
                    approvals: &approvals,
                    lifetime: self.lifetime(minutes)?,
                    operator: uid,
                };
                self.open_reshare(controller, order).map(Answer::from)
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
            Op::ReshareCommit {} => self.commit(controller).map(Answer::from),
            _ => {
                open(controller)?;
                if let Some(resharing) = controller.resharing.take() {
                    self.close_reshare(controller, *resharing, "operator");
                }
                Ok(self.shared.status.report().into())
            }
        }
    }

    /// Aborts a reshare. The new seal key is destroyed now or later.
    pub(crate) fn close_reshare(
        &self,
        controller: &mut ControllerState,
        resharing: Resharing,
        reason: &str,
    ) {
        let event = Event::ReshareClosed {
            session: resharing.id(),
            reason: reason.to_owned(),
        };
        drop(resharing);
        tracing::info!(reason, "ended the reshare; the old set is still in force");
        if let Err(error) = self.shared.log.append_blocking(event) {
            tracing::error!(%error, "could not write the end of the reshare to the audit log");
        }
        self.retire_keys(controller);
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
        let name = taken.holder.name.clone();
        self.taken(
            resharing,
            &taken,
            event,
            &ReshareStep::Consent { name: &name },
        )
    }

    /// Seals a holder's shares to their one-time key. No share leaves before the log names the key.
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
        let key = resharing
            .reshare
            .one_time_key(&taken.holder.sign_key)
            .cloned();
        let step = ReshareStep::Share {
            key: key.as_ref(),
            index: &confirmation.index,
            name: &confirmation.holder,
        };
        self.taken(resharing, &taken, event, &step)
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
        let key = resharing
            .reshare
            .one_time_key(&taken.holder.sign_key)
            .cloned();
        let step = ReshareStep::DomainShare {
            key: key.as_ref(),
            index: &word.index,
            name: &word.name,
        };
        self.taken(resharing, &taken, event, &step)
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
        let signer = taken.holder.name.clone();
        let step = ReshareStep::Waiver {
            signer: &signer,
            name: &waiver.holder,
        };
        self.taken(resharing, &taken, event, &step)
    }

    /// Logs newly accepted answers. Failed entries are retried before the next step.
    fn taken(
        &self,
        resharing: &mut Resharing,
        taken: &Taken,
        event: Event,
        step: &ReshareStep<'_>,
    ) -> Result<ReshareProgress, Problem> {
        if taken.first {
            tracing::info!(event = event.name(), "reshare: a step");
            resharing.minutes.note(step, &resharing.plan, now()?);
            resharing.unlogged.push(event);
        }
        self.log_all(&mut resharing.unlogged)?;
        Ok(resharing.progress())
    }

    /// Returns the papers of the last reshare again, in case the process ended before it could answer.
    pub(crate) fn reshare_papers(
        &self,
        controller: &ControllerState,
    ) -> Result<ResharePapersReply, Problem> {
        let kept = controller.last_transcript(&[CeremonyKind::Reshare])?;
        let transcript = kept.ok_or_else(|| {
            // A recovery also starts a new epoch.
            let reshared = |before: &Manifest, after: &Manifest| {
                before.unlock != after.unlock && after.authorised_by.is_none()
            };
            controller.no_transcript(reshared, "this D-TA has never been reshared")
        })?;
        Ok(ResharePapersReply {
            chain: controller.state.chain().manifests().to_vec(),
            transcript,
        })
    }
}

impl ControllerState {
    /// Explains a missing transcript: either no such ceremony took place, or the manifests show one whose transcript is
    /// not stored here.
    pub(super) fn no_transcript(
        &self,
        was_one: impl Fn(&Manifest, &Manifest) -> bool,
        never: &str,
    ) -> Problem {
        let manifests = self.state.chain().manifests();
        let mut steps = manifests.windows(2);
        if !steps.any(|step| was_one(&step[0].manifest, &step[1].manifest)) {
            return Problem::new(ProblemType::NotFound, never);
        }
        let detail =
            "the transcript is not stored here: a restored or recovered state directory has none";
        let problem = Problem::new(ProblemType::NotFound, detail);
        with_remedy(
            problem,
            Some("use the papers that were written during the ceremony"),
        )
    }

    /// The latest transcript of type `T`.
    pub(super) fn last_transcript<T: DeserializeOwned>(
        &self,
        kinds: &[CeremonyKind],
    ) -> Result<Option<T>, Problem> {
        let internal =
            |error: &dyn std::fmt::Display| Problem::new(ProblemType::Internal, error.to_string());
        let kept = self.state.transcripts().map_err(|e| internal(&e))?;
        let mut kept = kept.iter();
        let found = kept.find(|kept| {
            let kind = CeremonyKind::of_transcript(kept.as_bytes());
            kind.is_ok_and(|kind| kinds.contains(&kind))
        });
        let read = |kept: &String| serde_json::from_str(kept).map_err(|e| internal(&e));
        found.map(read).transpose()
    }
}

fn open(controller: &mut ControllerState) -> Result<&mut Resharing, Problem> {
    controller.resharing.as_deref_mut().ok_or_else(|| {
        let problem = Problem::new(ProblemType::NotFound, "no reshare is open");
        let remedy = "open one with `dta ceremony reshare plan.toml --open`";
        with_remedy(problem, Some(remedy))
    })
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

fn opened_event(resharing: &Resharing, operator: u32) -> Event {
    let proposal = &resharing.reshare.proposal().proposal;
    Event::ReshareOpened {
        session: resharing.id(),
        plan: Hex(proposal.plan.0),
        manifest: Hex(*proposal.manifest.hash().as_bytes()),
        set: audit_set(&proposal.manifest.unlock),
        operator,
    }
}

/// The event for a finished reshare.
fn reshared(
    session: &str,
    successor: &Successor,
    transcript: &SignedReshareTranscript,
    change: &Change<()>,
) -> Event {
    let participants =
        |holders: &[Holder]| -> Vec<Participant> { holders.iter().map(participant).collect() };
    let manifest = successor.chain.current();
    Event::Reshared {
        session: session.to_owned(),
        manifest: Hex(*manifest.hash().as_bytes()),
        set: audit_set(&manifest.unlock),
        consented: participants(&successor.consented),
        waived: participants(&successor.waived),
        transcript: Some(transcript.hash()),
        generation: change.generation,
        roots: roots(change.roots),
    }
}

/// Rebuilds the result of a reshare after a crash. `kept` is the transcript of the change that made this generation.
/// `None` unless it matches this manifest and one of the manifest's nodes signed it.
pub(crate) fn reshared_before(
    kept: &str,
    chain: &ManifestChain,
    generation: u64,
    roots: Roots,
) -> Option<Event> {
    let signed = SignedReshareTranscript::parse(kept.as_bytes()).ok()?;
    let (told, manifest) = (&signed.transcript, chain.current());
    let nodes = &manifest.node_keys;
    if told.manifest_hash != manifest.hash() || !nodes.iter().any(|node| signed.is_signed_by(node))
    {
        return None;
    }
    let confirmed = |holder: &&Holder| {
        let mut words = told.confirmations.iter();
        words.any(|word| word.index == holder.index)
    };
    let absent = manifest.unlock.roster().iter();
    let consented = |old: &Consenting| Participant {
        index: old.index.get(),
        holder: old.name.to_string(),
    };
    Some(Event::Reshared {
        session: told.session.to_string(),
        manifest: Hex(*manifest.hash().as_bytes()),
        set: audit_set(&manifest.unlock),
        consented: told.consented.iter().map(consented).collect(),
        waived: absent
            .filter(|holder| !confirmed(holder))
            .map(participant)
            .collect(),
        transcript: Some(signed.hash()),
        generation,
        roots,
    })
}
