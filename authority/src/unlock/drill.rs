//! Drills: M holders prove that their shares and this HSM still open a backup. Nothing goes live and nothing changes.
//!
//! A drill has its own session, with the purpose `drill`, and runs whether the authority is sealed or unlocked. At the
//! M-th share it derives K in memory, opens the whole backup, compares every commitment, wipes the secrets and logs the
//! result. The recovery quorum drills elsewhere; this module checks and logs its signed report.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use audit::{AuditEvent, LoggedHolder};
use base::Hex;
use base::error::error_chain;
use base::time::unix_seconds;
use operator_protocol::drill_report::{DrillReport, DrilledMasterKey, SignedDrillReport};
use operator_protocol::log_names::{audit_set, participant};
use operator_protocol::operator::{
    AcceptedShare, DrillLoadReply, DrillOutcome, DrillProgress, DrillReply, MAX_CHUNK_LEN,
    OperatorOp, OperatorReplyBody, StatusReport,
};
use operator_protocol::session::{SessionPurpose, ShareEnvelope, SignedSession};
use quorum::SetKind;
use state::backup::{MAX_BACKUP_LEN, StateBackup};
use state::{CustomerRegistry, SealContext, SealingKey, unwrap_k_hsm};
use wire::{Problem, ProblemType};

use super::drill_tracker::OUTCOME_GOOD;
use super::phase::AuthorityPhase;
use super::share_collection::{ShareCollectionSession, audit_set_of, verdict_problem};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::problems::unknown_operation;

/// An uploaded backup or report that nobody uses is dropped after this time.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(600);
/// How many seconds the clock of the machine that ran a drill may be ahead.
const CLOCK_TOLERANCE: u64 = 120;

/// The controller's drill state.
#[derive(Default)]
pub(crate) struct DrillState {
    upload: Option<DrillUpload>,
    open: Option<Box<DrillSession>>,
}

/// The text of a backup or report, as uploaded so far.
struct DrillUpload {
    text: Vec<u8>,
    since: Instant,
}

/// An open drill.
struct DrillSession {
    shares: ShareCollectionSession,
    backup: StateBackup,
}

impl Controller {
    /// Performs a drill operation for an operator.
    pub(crate) fn drill(
        &self,
        controller: &mut ControllerState,
        op: OperatorOp,
    ) -> Result<OperatorReplyBody, Problem> {
        match op {
            OperatorOp::DrillLoad { offset, text } => {
                append_upload(controller, offset, &text).map(OperatorReplyBody::from)
            }
            OperatorOp::DrillOpen { minutes } => self
                .open_drill(controller, minutes)
                .map(OperatorReplyBody::from),
            OperatorOp::DrillGet {} => {
                current_drill(controller).map(|drill| describe(drill).into())
            }
            OperatorOp::DrillShare { session, envelope } => self
                .submit_drill_share(controller, &session, &envelope)
                .map(OperatorReplyBody::from),
            OperatorOp::DrillRecord {} => self
                .record_domain_drill(controller)
                .map(OperatorReplyBody::from),
            OperatorOp::DrillClose {} => {
                current_drill(controller)?;
                self.close_drill(controller, "closed");
                Ok(self.shared.status.report().into())
            }
            _ => Err(unknown_operation()),
        }
    }

    /// Ends an open drill and wipes its shares.
    pub(crate) fn close_drill(&self, controller: &mut ControllerState, reason: &str) {
        controller.drills.upload = None;
        let Some(drill) = controller.drills.open.take() else {
            return;
        };

        self.shared.status.record_open_drill(None);
        let event = AuditEvent::SessionClosed {
            session: drill.shares.id(),
            reason: reason.to_owned(),
        };
        drop(drill);

        tracing::info!(reason, "ended the drill and wiped its shares");
        self.log_or_defer(event);
    }

    /// Ends an expired drill, and reports overdue ones.
    pub(crate) fn tick_drills(&self, controller: &mut ControllerState) {
        let drills = &mut controller.drills;
        drills
            .upload
            .take_if(|upload| upload.since.elapsed() > UPLOAD_LIFETIME);

        let now = Instant::now();
        let over = drills.open.as_mut();
        if over.is_some_and(|drill| drill.shares.session.expire(now)) {
            self.close_drill(controller, "expired");
        }

        let status = &self.shared.status;
        for event in status.overdue_drills(unix_seconds()) {
            tracing::warn!(?event, "a drill is overdue");
            if self.shared.log.append_blocking(event.clone()).is_err() {
                return;
            }
            status.record_drill_event(&event, unix_seconds());
        }
    }

    fn open_drill(
        &self,
        controller: &mut ControllerState,
        minutes: Option<u16>,
    ) -> Result<DrillReply, Problem> {
        let conflict = |detail: &str| Err(Problem::new(ProblemType::Conflict, detail));
        match &controller.phase {
            AuthorityPhase::Sealed(_) | AuthorityPhase::Unlocked(_) => {}
            AuthorityPhase::Unlocking(_) => {
                let problem = Problem::new(ProblemType::Conflict, "an unlock session is open");
                let remedy = "finish the unlock first, or end it with `dta session close`";
                return Err(with_remedy(problem, Some(remedy)));
            }
            AuthorityPhase::Stopping => return conflict("the authority is stopping"),
        }
        // Until its first unlock, such a state is not under the K that a drill derives.
        let restore = self.shared.status.pending_restore();
        if restore.is_some_and(|restore| restore.earlier.is_some()) {
            return conflict("this D-TA was restored with a key history, so unlock it first");
        }
        if controller.drills.open.is_some() {
            let problem = Problem::new(ProblemType::Conflict, "a drill is already open");
            let remedy =
                "leave out --backup to join it, or end it with `dta ceremony drill --close`";
            return Err(with_remedy(problem, Some(remedy)));
        }

        let lifetime = self.session_lifetime(minutes)?;
        let upload = controller.drills.upload.take().ok_or_else(|| {
            Problem::new(
                ProblemType::NotFound,
                "no backup was supplied for the drill",
            )
        })?;
        let backup = StateBackup::parse(&upload.text).map_err(|error| {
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
                "the backup is from epoch {}, but the current epoch is {}, and a drill tests only that one",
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
                "the backup was made before an HSM was added or removed",
            );
            let remedy = "use a backup made after the last `dta hsm add` or `dta hsm remove`";
            return Err(with_remedy(problem, Some(remedy)));
        }

        // Refuse a wrong HSM or a rolled-back disk before any holder releases a share.
        let token = &self.shared.token;
        token.compare(chain).map_err(|error| error.problem())?;
        let shares = self.begin_collecting(controller, SessionPurpose::Drill, lifetime)?;

        let drill = DrillSession { shares, backup };
        let reply = describe(&drill);
        let status = &self.shared.status;
        status.record_open_drill(Some(&drill.shares.session));
        controller.drills.open = Some(Box::new(drill));
        Ok(reply)
    }

    fn submit_drill_share(
        &self,
        controller: &mut ControllerState,
        session: &SignedSession,
        envelope: &ShareEnvelope,
    ) -> Result<DrillProgress, Problem> {
        let drill = current_drill(controller)?;
        let verdict = self.verify_share(&mut drill.shares, session, envelope)?;
        if !verdict.is_accepted() {
            return Err(verdict_problem(&verdict));
        }

        let status = &self.shared.status;
        status.record_open_drill(Some(&drill.shares.session));
        let mut progress = DrillProgress {
            verdict: verdict.as_str().to_owned(),
            share: AcceptedShare::new(envelope.index, &envelope.holder),
            have: u8::try_from(drill.shares.session.accepted().count()).unwrap_or(u8::MAX),
            m: drill.shares.session.threshold().m(),
            outcome: None,
        };

        if drill.shares.session.is_complete() {
            progress.outcome = Some(self.finish_drill(controller)?);
        }
        Ok(progress)
    }

    /// Opens everything, logs the result, and wipes the secrets.
    fn finish_drill(&self, controller: &mut ControllerState) -> Result<DrillOutcome, Problem> {
        let drill = controller.drills.open.take();
        let drill = drill.expect("a share was just given to it");
        self.shared.status.record_open_drill(None);

        let held = self.run_drill(controller, &drill);
        let holders: Vec<_> = drill.shares.participants();
        let outcome = held.as_ref().ok();
        let event = AuditEvent::Drill {
            kind: SetKind::Unlock.as_str().to_owned(),
            set: audit_set_of(&drill.shares.session),
            backup: Hex(drill.backup.sha256()),
            holders,
            keys: outcome.map_or(0, |outcome| outcome.keys),
            outcome: if outcome.is_some() {
                OUTCOME_GOOD
            } else {
                "failed"
            }
            .to_owned(),
            reason: held.as_ref().err().cloned(),
            held: None,
        };
        drop(drill);

        let time = self.log_with_time(&event)?;
        self.shared.status.record_drill_event(&event, time);
        tracing::info!(good = held.is_ok(), "finished a drill");
        if held.is_ok() {
            self.shared.checkpointer.ensure_log_signed_after_success()?;
        }

        held.map_err(|reason| {
            let detail = format!("the drill failed: {reason}; nothing was changed");
            let problem = Problem::new(ProblemType::Conflict, detail);
            with_remedy(problem, Some("if the HSM is working, do not rely on this backup: create a new one and repeat the drill"))
        })
    }

    /// Opens both locks and the whole backup, and compares each commitment with the running registry's.
    fn run_drill(
        &self,
        controller: &ControllerState,
        drill: &DrillSession,
    ) -> Result<DrillOutcome, String> {
        let backup = &drill.backup;
        let token = &self.shared.token;
        let explain = |error: &dyn std::error::Error| error_chain(error);

        let here = token
            .compare(controller.state.chain())
            .map_err(|error| explain(&error))?;
        let mut wraps = backup.wraps().iter();
        let wrap = wraps
            .find(|wrap| wrap.key.hsm == here.hsm)
            .ok_or("the backup was made before this HSM was added")?;

        let context = SealContext::from_chain(backup.chain());
        let check = &backup.chain().current().check_value;
        let k_hsm = unwrap_k_hsm(token.client(), wrap, &context, check).map_err(|e| explain(&e))?;
        let secret = drill.shares.session.combine().map_err(|e| explain(&e))?;
        let k_quorum = secret.k_quorum(&context.set_id);
        let key = SealingKey::derive(&k_hsm, &k_quorum, context).map_err(|e| explain(&e))?;

        let registry = backup.decrypt(&key).map_err(|e| explain(&e))?;
        // The same K opens the state directory, sealed or not.
        let running = controller.state.unlock(&key).map_err(|e| explain(&e))?;
        let compared = compare_commitments(&registry, &running)?;

        Ok(DrillOutcome {
            keys: registry.master_keys().filter(|key| key.is_served()).count() as u64,
            customers: registry.customers().count() as u64,
            compared,
        })
    }

    /// Checks and logs the recovery quorum's drill report, which was uploaded in pieces.
    fn record_domain_drill(
        &self,
        controller: &mut ControllerState,
    ) -> Result<StatusReport, Problem> {
        let refused = |error: operator_protocol::drill_report::DrillError| {
            let problem = Problem::new(ProblemType::ShareRefused, error.to_string());
            with_remedy(problem, error.remedy())
        };
        let conflict = |detail: String| Problem::new(ProblemType::Conflict, detail);

        let upload = controller.drills.upload.take();
        let upload = upload
            .ok_or_else(|| Problem::new(ProblemType::NotFound, "no drill report was supplied"))?;
        let signed = SignedDrillReport::parse(&upload.text).map_err(refused)?;
        let chain = controller.state.chain();
        let holders = signed.check(chain).map_err(refused)?;

        let report = &signed.report;
        let now = unix_seconds();
        let held = report.time.unix_seconds();

        // A report with a future date could be recorded again and again, each time as a new drill.
        if held > now.saturating_add(CLOCK_TOLERANCE) {
            let problem = conflict(format!(
                "the drill is dated {}, which is in the future",
                report.time
            ));
            let remedy = "record the report after that time, or set the offline machine's clock and repeat the drill";
            return Err(with_remedy(problem, Some(remedy)));
        }

        // An old report stays validly signed, and must not be recorded again as a new drill.
        let set_id = report.domain_set.to_string();
        if self.shared.status.last_drill(&set_id) >= Some(held) {
            return Err(conflict(
                "a drill from that time or later is already recorded".to_owned(),
            ));
        }

        // A sealed authority has no verified registry to compare the report with.
        self.shared
            .vault
            .with(|keyring| check_reported_keys(report, keyring.registry()))
            .unwrap_or(Ok(()))
            .map_err(conflict)?;

        let domain = chain.current().domain.as_ref();
        let set = &domain.expect("the report was checked against it").set;
        let event = AuditEvent::Drill {
            kind: SetKind::Domain.as_str().to_owned(),
            set: audit_set(set),
            backup: Hex(*report.backup.as_bytes()),
            holders: holders
                .iter()
                .map(participant)
                .collect::<Vec<LoggedHolder>>(),
            keys: report.keys.len() as u64,
            outcome: OUTCOME_GOOD.to_owned(),
            reason: None,
            held: Some(held.min(now)),
        };

        self.log(event.clone())?;
        self.shared.status.record_drill_event(&event, now);
        self.shared.checkpointer.ensure_log_signed_after_success()?;
        Ok(self.shared.status.report())
    }
}

/// Appends a piece to the backup or report that is being uploaded.
fn append_upload(
    controller: &mut ControllerState,
    offset: u64,
    text: &str,
) -> Result<DrillLoadReply, Problem> {
    if text.len() > MAX_CHUNK_LEN {
        let detail = format!(
            "the chunk has {} bytes; the limit is {MAX_CHUNK_LEN}",
            text.len()
        );
        return Err(Problem::new(ProblemType::TooLarge, detail));
    }

    if offset == 0 {
        controller.drills.upload = Some(DrillUpload {
            text: Vec::new(),
            since: Instant::now(),
        });
    }

    let upload = controller.drills.upload.as_mut();
    let upload = upload.filter(|upload| upload.text.len() as u64 == offset);
    let upload = upload.ok_or_else(|| {
        let detail = "the chunk does not follow the previous chunk; somebody else is uploading at the same time";
        Problem::new(ProblemType::Conflict, detail)
    })?;
    if upload.text.len() + text.len() > MAX_BACKUP_LEN {
        let detail = format!("a backup may have at most {MAX_BACKUP_LEN} bytes");
        return Err(Problem::new(ProblemType::TooLarge, detail));
    }

    upload.text.extend_from_slice(text.as_bytes());
    Ok(DrillLoadReply {
        bytes: upload.text.len() as u64,
    })
}

fn current_drill(controller: &mut ControllerState) -> Result<&mut DrillSession, Problem> {
    controller.drills.open.as_deref_mut().ok_or_else(|| {
        let problem = Problem::new(ProblemType::NotFound, "no drill is open");
        with_remedy(
            problem,
            Some("`dta ceremony drill --backup FILE` opens one"),
        )
    })
}

fn describe(drill: &DrillSession) -> DrillReply {
    let accepted = drill
        .shares
        .session
        .accepted()
        .map(|holder| AcceptedShare::new(holder.index, &holder.name));
    DrillReply {
        session: drill.shares.session.document().clone(),
        backup: hex::encode(drill.backup.sha256()),
        accepted: accepted.collect(),
    }
}

/// Counts the backup's keys that are also in the running registry. Their commitments must match.
fn compare_commitments(
    backup: &CustomerRegistry,
    running: &CustomerRegistry,
) -> Result<u64, String> {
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

/// The recovery holders' report must agree with the running registry and cover every key served when the backup was made.
/// Otherwise a forged backup could suggest that the set opens keys that it does not.
fn check_reported_keys(report: &DrillReport, running: &CustomerRegistry) -> Result<(), String> {
    let named = |key: &DrilledMasterKey| ((key.customer.clone(), key.key.clone()), key.commitment);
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
