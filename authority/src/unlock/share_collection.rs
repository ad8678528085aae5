//! A session that collects M shares for an unlock or a drill.
//!
//! Each verdict is logged before it is answered, and a wrong share never spoils the others. The caller acts on the M-th
//! share.

use std::time::{Duration, Instant};

use audit::{AuditEvent, Checkpoint, LoggedHolder, ShareSetInfo};
use base::Hex;
use base::sync::lock;
use operator_protocol::log_names::participant;
use operator_protocol::operator::SessionReply;
use operator_protocol::session::{
    AnnouncedRestore, EnvelopeRefusal, LOG_RESTORED_PREFIX, OpenSessionError, QuorumSession,
    SessionLogCheckpoint, SessionParams, SessionPurpose, ShareEnvelope, SignedSession,
};
use quorum::ShareVerdict;
use wire::{Problem, ProblemType};

use crate::config::SessionMinutes;
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::{HsmTokenError, with_remedy};

pub(crate) struct ShareCollectionSession {
    pub(crate) session: Box<QuorumSession>,
    /// How many answers were refused without being decrypted.
    refused: u64,
}

impl ShareCollectionSession {
    /// The session's id, 32 hex digits.
    pub(crate) fn id(&self) -> String {
        self.session.document().session.session.to_string()
    }

    pub(crate) fn describe(&self) -> SessionReply {
        SessionReply {
            session: self.session.document().clone(),
        }
    }

    /// Warns of the 1st, 2nd, 4th, 8th refused answer and so on, so that junk cannot fill the log.
    fn warn_of_refusal(&mut self, refused: &EnvelopeRefusal, holder: &str) {
        self.refused += 1;
        if self.refused.is_power_of_two() {
            let count = self.refused;
            let reason = refused.as_str();
            tracing::warn!(holder, reason, count, "refused an answer");
        }
    }

    pub(crate) fn participants(&self) -> Vec<LoggedHolder> {
        self.session.accepted().map(participant).collect()
    }
}

impl Controller {
    /// Opens a session under the node key, and logs it.
    pub(crate) fn begin_collecting(
        &self,
        controller: &ControllerState,
        purpose: SessionPurpose,
        lifetime: Duration,
    ) -> Result<ShareCollectionSession, Problem> {
        let opening = self.session_parameters(controller, purpose, lifetime)?;
        let session = QuorumSession::open(opening, |bytes| self.shared.token.sign(bytes))
            .map_err(opening_problem)?;

        self.log(session_opened_event(&session))?;
        Ok(ShareCollectionSession {
            session: Box::new(session),
            refused: 0,
        })
    }

    /// Checks an answer to `asked`. Logs the verdict only once, however often the answer is submitted.
    pub(crate) fn verify_share(
        &self,
        collection: &mut ShareCollectionSession,
        asked: &SignedSession,
        envelope: &ShareEnvelope,
    ) -> Result<ShareVerdict, Problem> {
        // An answer to another session's request must not count in this one.
        if !collection.session.has_issued(asked) {
            return Err(refused_problem(&EnvelopeRefusal::OtherSession));
        }

        let holder = envelope.holder.as_str();
        let is_repeat = collection.session.is_replay(envelope);
        let outcome = collection.session.accept(envelope, Instant::now());

        // Log only answers that a holder signed. Otherwise unauthenticated callers could fill the disk.
        let verdict = match &outcome {
            Ok(verdict) => Some(verdict.as_str()),
            Err(refused @ EnvelopeRefusal::Undecryptable(_)) => Some(refused.as_str()),
            Err(_) => None,
        };
        if let Some(verdict) = verdict.filter(|_| !is_repeat) {
            self.log(AuditEvent::UnlockShare {
                session: collection.id(),
                slot: envelope.index.get(),
                holder: holder.to_owned(),
                verdict: verdict.to_owned(),
            })?;
        }

        match &outcome {
            Ok(_) => tracing::info!(holder, verdict, "checked a share"),
            Err(refused) => collection.warn_of_refusal(refused, holder),
        }
        outcome.map_err(|refused| refused_problem(&refused))
    }

    /// A session's lifetime: the operator's value, or else the configured one.
    pub(crate) fn session_lifetime(&self, minutes: Option<u16>) -> Result<Duration, Problem> {
        match minutes.map(SessionMinutes::try_from) {
            None => Ok(*lock(&self.shared.session_lifetime)),
            Some(Ok(minutes)) => Ok(minutes.duration()),
            Some(Err(error)) => Err(Problem::new(ProblemType::Malformed, error)),
        }
    }

    pub(crate) fn session_parameters<'a>(
        &'a self,
        controller: &'a ControllerState,
        purpose: SessionPurpose,
        lifetime: Duration,
    ) -> Result<SessionParams<'a>, Problem> {
        let last = self.shared.log.last_checkpoint();
        let head = last.head();
        let digests = *lock(&self.shared.digests);
        let restore = self.shared.status.pending_restore();
        let restore = restore.filter(|_| purpose == SessionPurpose::Unlock);

        Ok(SessionParams {
            chain: controller.state.chain(),
            node: &self.shared.node.node,
            purpose,
            checkpoint: Some(SessionLogCheckpoint {
                size: head.size,
                root: head.root,
            }),
            note: self.note_for_holders(&last)?,
            restored_from: restore.and_then(|restore| {
                Some(AnnouncedRestore {
                    backup: restore.backup,
                    made: quorum::Timestamp::from_unix_seconds(restore.backup_made)?,
                    new_log: restore.is_new_log,
                })
            }),
            binary: digests.binary,
            config: digests.config,
            created: now()?,
            now: Instant::now(),
            lifetime,
        })
    }

    /// The checkpoint's signed note. If a restore began the log, the note says so for good, because a holder may miss
    /// any number of requests.
    fn note_for_holders(&self, checkpoint: &Checkpoint) -> Result<Option<String>, Problem> {
        let log = &self.shared.log;
        let restored = log.replaced_lost_log_at().map(|time| time.unix_seconds());
        let Some(restored) = restored.and_then(quorum::Timestamp::from_unix_seconds) else {
            return Ok(Some(checkpoint.note().to_owned()));
        };

        let line = format!("{LOG_RESTORED_PREFIX}{restored}");
        log.note_with_extension(checkpoint, &line, |bytes| self.shared.token.sign(bytes))
            .map_err(|error| HsmTokenError::Hsm(error).problem())
    }
}

fn session_opened_event(session: &QuorumSession) -> AuditEvent {
    let document = &session.document().session;
    AuditEvent::SessionOpened {
        session: document.session.to_string(),
        purpose: document.purpose.as_str().to_owned(),
        set: audit_set_of(session),
        expires: document.expires.unix_seconds(),
        manifest: Hex(*document.manifest_hash.as_bytes()),
    }
}

pub(crate) fn audit_set_of(session: &QuorumSession) -> ShareSetInfo {
    let document = &session.document().session;
    ShareSetInfo {
        set: Hex(*document.set_id.as_bytes()),
        epoch: document.epoch.number(),
        m: session.threshold().m(),
        n: session.threshold().n(),
    }
}

pub(crate) fn opening_problem(error: OpenSessionError<hsm_client::HsmError>) -> Problem {
    match error {
        OpenSessionError::Sign(error) => HsmTokenError::Hsm(error).problem(),
        OpenSessionError::Lifetime(_) => with_remedy(
            Problem::new(ProblemType::Conflict, error.to_string()),
            Some("ask for fewer minutes"),
        ),
        error => Problem::new(ProblemType::HsmUnavailable, error.to_string()),
    }
}

pub(crate) fn refused_problem(refused: &EnvelopeRefusal) -> Problem {
    let problem = Problem::new(ProblemType::ShareRefused, refused.to_string());
    with_remedy(problem.with_verdict(refused.as_str()), refused.remedy())
}

pub(crate) fn verdict_problem(verdict: &ShareVerdict) -> Problem {
    let problem = Problem::new(ProblemType::ShareRefused, verdict.to_string());
    with_remedy(problem.with_verdict(verdict.as_str()), verdict.remedy())
}
