//! Drills: M holders prove that their shares and this HSM still open a backup. Nothing goes live and nothing changes.
//!
//! A drill has its own session, with the purpose `drill`, and runs whether the authority is sealed or unlocked. At the
//! M-th share it derives K in memory, opens the whole backup, compares every commitment, wipes the secrets and logs the
//! result. The domain set drills elsewhere; this module checks and logs its signed report.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use audit::{Event, Participant};
use base::Hex;
use base::error::causes;
use base::time::unix_seconds;
use operator_protocol::drill::{DrillReport, ProvenKey, SignedReport};
use operator_protocol::logbook::{audit_set, participant};
use operator_protocol::operator::{
    AcceptedShare, Answer, DrillLoaded, DrillOutcome, DrillProgress, DrillReply, Op, PIECE,
    StatusReport,
};
use operator_protocol::session::{Envelope, SessionPurpose, SignedSession};
use quorum::SetKind;
use state::backup::{Backup, LONGEST_BACKUP};
use state::{Registry, SealContext, SealingKey, open_k_hsm};
use wire::{Problem, ProblemType};

use super::drill_book::GOOD;
use super::phase::Phase;
use super::shares::{Collecting, set_of, verdict_problem};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;

/// An uploaded backup or report that nobody uses is dropped after this time.
const KEPT: Duration = Duration::from_secs(600);
/// How many seconds the clock of the machine that ran a drill may be ahead.
const CLOCK_TOLERANCE: u64 = 120;

/// The controller's drill state.
#[derive(Default)]
pub(crate) struct Drills {
    loaded: Option<Loaded>,
    open: Option<Box<Drilling>>,
}

/// The text of a backup or report, as uploaded so far.
struct Loaded {
    text: Vec<u8>,
    since: Instant,
}

/// An open drill.
struct Drilling {
    shares: Collecting,
    backup: Backup,
}

impl Controller {
    /// Performs a drill operation for an operator.
    pub(crate) fn drill(
        &self,
        controller: &mut ControllerState,
        op: Op,
    ) -> Result<Answer, Problem> {
        match op {
            Op::DrillLoad { offset, text } => load(controller, offset, &text).map(Answer::from),
            Op::DrillOpen { minutes } => self.open_drill(controller, minutes).map(Answer::from),
            Op::DrillGet {} => open(controller).map(|drilling| describe(drilling).into()),
            Op::DrillShare { session, envelope } => self
                .take_share(controller, &session, &envelope)
                .map(Answer::from),
            Op::DrillRecord {} => self.record(controller).map(Answer::from),
            _ => {
                open(controller)?;
                self.close_drill(controller, "closed");
                Ok(self.shared.status.report().into())
            }
        }
    }

    /// Ends an open drill and wipes its shares.
    pub(crate) fn close_drill(&self, controller: &mut ControllerState, reason: &str) {
        controller.drills.loaded = None;
        let Some(drilling) = controller.drills.open.take() else {
            return;
        };

        self.shared.status.note_open_drill(None);
        let event = Event::SessionClosed {
            session: drilling.shares.id(),
            reason: reason.to_owned(),
        };
        drop(drilling);

        tracing::info!(reason, "ended the drill and wiped its shares");
        if let Err(error) = self.shared.log.append_blocking(event) {
            tracing::error!(%error, "could not write the end of the drill to the audit log");
        }
    }

    /// Ends an expired drill, and reports overdue ones.
    pub(crate) fn look_after_drills(&self, controller: &mut ControllerState) {
        let drills = &mut controller.drills;
        drills
            .loaded
            .take_if(|loaded| loaded.since.elapsed() > KEPT);

        let now = Instant::now();
        let over = drills.open.as_mut();
        if over.is_some_and(|drilling| drilling.shares.session.expire(now)) {
            self.close_drill(controller, "expired");
        }

        let status = &self.shared.status;
        for event in status.overdue_drills(unix_seconds()) {
            tracing::warn!(?event, "a drill is overdue");
            if self.shared.log.append_blocking(event.clone()).is_err() {
                return;
            }
            status.note_drill(&event, unix_seconds());
        }
    }

    fn open_drill(
        &self,
        controller: &mut ControllerState,
        minutes: Option<u16>,
    ) -> Result<DrillReply, Problem> {
        let conflict = |detail: &str| Err(Problem::new(ProblemType::Conflict, detail));
        match &controller.phase {
            Phase::Sealed(_) | Phase::Unlocked(_) => {}
            Phase::Unlocking(_) => return conflict("an unlock session is open"),
            Phase::Stopping => return conflict("the authority is stopping"),
        }
        if controller.drills.open.is_some() {
            let problem = Problem::new(ProblemType::Conflict, "a drill is already open");
            let remedy =
                "leave out --backup to join it, or end it with `dta ceremony drill --close`";
            return Err(with_remedy(problem, Some(remedy)));
        }

        let lifetime = self.lifetime(minutes)?;
        let loaded = controller.drills.loaded.take().ok_or_else(|| {
            Problem::new(
                ProblemType::NotFound,
                "no backup was supplied for the drill",
            )
        })?;
        let backup = Backup::parse(&loaded.text).map_err(|error| {
            let problem = Problem::new(ProblemType::Malformed, format!("invalid backup: {error}"));
            with_remedy(problem, error.remedy())
        })?;

        // The backup must be of this D-TA, and of its current manifest.
        let chain = controller.state.chain();
        let theirs = &backup.chain().current().unlock;
        let ours = &chain.current().unlock;
        if backup.chain().authority_id() != chain.authority_id() {
            return conflict("the backup belongs to another authority");
        }
        if theirs.set_id() != ours.set_id() {
            let detail = format!(
                "the backup is from epoch {}, but the current epoch is {}: only the domain set can still open it",
                theirs.epoch(),
                ours.epoch()
            );
            let problem = Problem::new(ProblemType::Conflict, detail);
            return Err(with_remedy(
                problem,
                Some("use a backup made after the last reshare"),
            ));
        }

        if backup.chain().current().hash() != chain.current().hash() {
            let problem = Problem::new(
                ProblemType::Conflict,
                "the backup was made before an HSM was added or removed, so it can no longer be restored",
            );
            let remedy = "use a backup made after the last `dta hsm add` or `dta hsm remove`";
            return Err(with_remedy(problem, Some(remedy)));
        }

        let token = &self.shared.token;
        token.compare(chain).map_err(|error| error.problem())?;
        let shares = self.begin_collecting(controller, SessionPurpose::Drill, lifetime)?;

        let drilling = Drilling { shares, backup };
        let reply = describe(&drilling);
        let status = &self.shared.status;
        status.note_open_drill(Some(&drilling.shares.session));
        controller.drills.open = Some(Box::new(drilling));
        Ok(reply)
    }

    fn take_share(
        &self,
        controller: &mut ControllerState,
        session: &SignedSession,
        envelope: &Envelope,
    ) -> Result<DrillProgress, Problem> {
        let drilling = open(controller)?;
        let verdict = self.judge(&mut drilling.shares, session, envelope)?;
        if !verdict.is_accepted() {
            return Err(verdict_problem(&verdict));
        }

        let status = &self.shared.status;
        status.note_open_drill(Some(&drilling.shares.session));
        let mut progress = DrillProgress {
            verdict: verdict.as_str().to_owned(),
            share: AcceptedShare::new(envelope.index, &envelope.holder),
            have: u8::try_from(drilling.shares.session.accepted().count()).unwrap_or(u8::MAX),
            m: drilling.shares.session.threshold().m(),
            outcome: None,
        };

        if drilling.shares.session.is_complete() {
            progress.outcome = Some(self.finish_drill(controller)?);
        }
        Ok(progress)
    }

    /// Opens everything, logs the result, and wipes the secrets.
    fn finish_drill(&self, controller: &mut ControllerState) -> Result<DrillOutcome, Problem> {
        let drilling = controller.drills.open.take();
        let drilling = drilling.expect("a share was just given to it");
        self.shared.status.note_open_drill(None);

        let held = self.hold(controller, &drilling);
        let holders: Vec<_> = drilling.shares.participants();
        let outcome = held.as_ref().ok();
        let event = Event::Drill {
            kind: SetKind::Unlock.as_str().to_owned(),
            set: set_of(&drilling.shares.session),
            backup: Hex(drilling.backup.sha256()),
            holders,
            keys: outcome.map_or(0, |outcome| outcome.keys),
            outcome: if outcome.is_some() { GOOD } else { "failed" }.to_owned(),
            reason: held.as_ref().err().cloned(),
            held: None,
        };
        drop(drilling);

        self.log(event.clone())?;
        self.shared.status.note_drill(&event, unix_seconds());
        tracing::info!(good = held.is_ok(), "finished a drill");
        if held.is_ok() {
            self.shared.checkpointer.cover_done()?;
        }

        held.map_err(|reason| {
            let detail = format!("the drill failed: {reason}; nothing was changed");
            let problem = Problem::new(ProblemType::Conflict, detail);
            with_remedy(problem, Some("if the HSM is working, do not rely on this backup: make a new one and repeat the drill"))
        })
    }

    /// Opens both locks and the whole backup, and compares each commitment with the running registry's.
    fn hold(
        &self,
        controller: &ControllerState,
        drilling: &Drilling,
    ) -> Result<DrillOutcome, String> {
        let backup = &drilling.backup;
        let token = &self.shared.token;
        let said = |error: &dyn std::error::Error| causes(error);

        let here = token
            .compare(controller.state.chain())
            .map_err(|error| said(&error))?;
        let mut wraps = backup.wraps().iter();
        let wrap = wraps
            .find(|wrap| wrap.key.hsm == here.hsm)
            .ok_or("the backup was made before this HSM was added")?;

        let context = SealContext::of(backup.chain());
        let check = &backup.chain().current().check_value;
        let k_hsm = open_k_hsm(token.client(), wrap, &context, check).map_err(|e| said(&e))?;
        let secret = drilling.shares.session.combine().map_err(|e| said(&e))?;
        let k_quorum = secret.k_quorum(&context.set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context).map_err(|e| said(&e))?;

        let registry = backup.open(&key).map_err(|e| said(&e))?;
        // The same K opens the state directory, sealed or not.
        let running = controller.state.unlock(&key).map_err(|e| said(&e))?;
        let compared = compare(&registry, &running)?;

        Ok(DrillOutcome {
            keys: registry.master_keys().filter(|key| key.is_served()).count() as u64,
            customers: registry.customers().count() as u64,
            compared,
        })
    }

    /// Checks and logs the domain set's drill report, which was uploaded in pieces.
    fn record(&self, controller: &mut ControllerState) -> Result<StatusReport, Problem> {
        let refused = |error: operator_protocol::drill::DrillError| {
            let problem = Problem::new(ProblemType::ShareRefused, error.to_string());
            with_remedy(problem, error.remedy())
        };
        let conflict = |detail: String| Problem::new(ProblemType::Conflict, detail);

        let given = controller.drills.loaded.take();
        let given = given
            .ok_or_else(|| Problem::new(ProblemType::NotFound, "no drill report was supplied"))?;
        let signed = SignedReport::parse(&given.text).map_err(refused)?;
        let chain = controller.state.chain();
        let holders = signed.check(chain).map_err(refused)?;

        let report = &signed.report;
        let now = unix_seconds();
        let held = report.time.unix_seconds();
        if held > now.saturating_add(CLOCK_TOLERANCE) {
            return Err(conflict(format!(
                "the drill is dated {}, which is in the future",
                report.time
            )));
        }
        let set_id = report.domain_set.to_string();
        if self.shared.status.last_drill(&set_id) >= Some(held) {
            return Err(conflict(
                "a drill from that time or later is already recorded".to_owned(),
            ));
        }

        self.shared
            .vault
            .with(|keyring| check_proven(report, keyring.registry()))
            .unwrap_or(Ok(()))
            .map_err(conflict)?;

        let domain = chain.current().domain.as_ref();
        let set = &domain.expect("the report was checked against it").set;
        let event = Event::Drill {
            kind: SetKind::Domain.as_str().to_owned(),
            set: audit_set(set),
            backup: Hex(*report.backup.as_bytes()),
            holders: holders
                .iter()
                .map(participant)
                .collect::<Vec<Participant>>(),
            keys: report.keys.len() as u64,
            outcome: GOOD.to_owned(),
            reason: None,
            held: Some(held.min(now)),
        };

        self.log(event.clone())?;
        self.shared.status.note_drill(&event, now);
        self.shared.checkpointer.cover_done()?;
        Ok(self.shared.status.report())
    }
}

/// Appends a piece to the backup or report that is being uploaded.
fn load(controller: &mut ControllerState, offset: u64, text: &str) -> Result<DrillLoaded, Problem> {
    if text.len() > PIECE {
        let detail = format!("the piece has {} bytes; the limit is {PIECE}", text.len());
        return Err(Problem::new(ProblemType::TooLarge, detail));
    }

    if offset == 0 {
        controller.drills.loaded = Some(Loaded {
            text: Vec::new(),
            since: Instant::now(),
        });
    }

    let loaded = controller.drills.loaded.as_mut();
    let loaded = loaded.filter(|loaded| loaded.text.len() as u64 == offset);
    let loaded = loaded.ok_or_else(|| {
        let detail = "the piece does not follow the previous one; somebody else is uploading at the same time";
        Problem::new(ProblemType::Conflict, detail)
    })?;
    if loaded.text.len() + text.len() > LONGEST_BACKUP {
        let detail = format!("a backup may have at most {LONGEST_BACKUP} bytes");
        return Err(Problem::new(ProblemType::TooLarge, detail));
    }

    loaded.text.extend_from_slice(text.as_bytes());
    Ok(DrillLoaded {
        bytes: loaded.text.len() as u64,
    })
}

fn open(controller: &mut ControllerState) -> Result<&mut Drilling, Problem> {
    controller.drills.open.as_deref_mut().ok_or_else(|| {
        let problem = Problem::new(ProblemType::NotFound, "no drill is open");
        with_remedy(
            problem,
            Some("`dta ceremony drill --backup FILE` opens one"),
        )
    })
}

fn describe(drilling: &Drilling) -> DrillReply {
    let accepted = drilling
        .shares
        .session
        .accepted()
        .map(|holder| AcceptedShare::new(holder.index, &holder.name));
    DrillReply {
        session: drilling.shares.session.document().clone(),
        backup: hex::encode(drilling.backup.sha256()),
        accepted: accepted.collect(),
    }
}

/// Counts the backup's keys that are also in the running registry. Their commitments must match.
fn compare(backup: &Registry, running: &Registry) -> Result<u64, String> {
    let mut compared = 0;
    for key in backup.master_keys().filter(|key| key.is_served()) {
        let Some(now) = running.master_key(&key.customer, key.version) else {
            continue;
        };
        if now.commitment != key.commitment {
            return Err(format!(
                "master key {} of customer {} has another commitment here",
                key.version, key.customer
            ));
        }
        compared += 1;
    }
    Ok(compared)
}

/// The domain holders' report must agree with the running registry and cover every key served when the backup was made.
/// Otherwise a forged backup could suggest that the set opens keys that it does not.
fn check_proven(report: &DrillReport, running: &Registry) -> Result<(), String> {
    let named = |key: &ProvenKey| ((key.customer.clone(), key.key.clone()), key.commitment);
    let proven: BTreeMap<_, _> = report.keys.iter().map(named).collect();

    for known in running.master_keys() {
        let customer = known.customer.to_string();
        let version = known.version.to_string();
        let what = format!("master key {version} of customer {customer}");
        match proven.get(&(customer, version)) {
            Some(commitment) if *commitment.as_bytes() != known.commitment => {
                return Err(format!(
                    "the report's commitment for {what} does not match this D-TA's"
                ));
            }
            None if known.is_served() && known.created < report.made => {
                return Err(format!(
                    "the report omits {what}, which was in service when the backup was made"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
