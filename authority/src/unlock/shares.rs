//! A session that collects M shares for an unlock or a drill.
//!
//! Each verdict is logged before it is answered, and a wrong share never spoils the others. The caller acts on the M-th
//! share.

use std::time::{Duration, Instant};

use audit::{Event, Participant, Set};
use base::Hex;
use base::sync::lock;
use operator_protocol::logbook::participant;
use operator_protocol::operator::SessionReply;
use operator_protocol::session::{
    Checkpoint, Envelope, OpenError, Opening, QuorumSession, Refused, SessionPurpose, SignedSession,
};
use quorum::Verdict;
use wire::{Problem, ProblemType};

use crate::config::SessionMinutes;
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::{TokenError, with_remedy};

pub(crate) struct Collecting {
    pub(crate) session: Box<QuorumSession>,
    /// How many answers were refused without being decrypted.
    refused: u64,
}

impl Collecting {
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
    fn warn_of(&mut self, refused: &Refused, holder: &str) {
        self.refused += 1;
        if self.refused.is_power_of_two() {
            let count = self.refused;
            let reason = refused.as_str();
            tracing::warn!(holder, reason, count, "refused an answer");
        }
    }

    pub(crate) fn participants(&self) -> Vec<Participant> {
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
    ) -> Result<Collecting, Problem> {
        let opening = self.opening(controller, purpose, lifetime)?;
        let session = QuorumSession::open(opening, |bytes| self.shared.token.sign(bytes))
            .map_err(opening_problem)?;

        self.log(session_opened(&session))?;
        Ok(Collecting {
            session: Box::new(session),
            refused: 0,
        })
    }

    /// Checks an answer to `asked`. Logs the verdict only once, however often the answer is submitted.
    pub(crate) fn judge(
        &self,
        open: &mut Collecting,
        asked: &SignedSession,
        envelope: &Envelope,
    ) -> Result<Verdict, Problem> {
        if !open.session.has_asked(asked) {
            return Err(refused_problem(&Refused::OtherSession));
        }

        let holder = envelope.holder.as_str();
        let again = open.session.has_judged(envelope);
        let outcome = open.session.accept(envelope, Instant::now());

        // Log only answers that a holder signed. Otherwise unauthenticated callers could fill the disk.
        let verdict = match &outcome {
            Ok(verdict) => Some(verdict.as_str()),
            Err(refused @ Refused::DoesNotOpen(_)) => Some(refused.as_str()),
            Err(_) => None,
        };
        if let Some(verdict) = verdict.filter(|_| !again) {
            self.log(Event::UnlockShare {
                session: open.id(),
                slot: envelope.index.get(),
                holder: holder.to_owned(),
                verdict: verdict.to_owned(),
            })?;
        }

        match &outcome {
            Ok(_) => tracing::info!(holder, verdict, "checked a share"),
            Err(refused) => open.warn_of(refused, holder),
        }
        outcome.map_err(|refused| refused_problem(&refused))
    }

    /// A session's lifetime: the operator's value, or else the configured one.
    pub(crate) fn lifetime(&self, minutes: Option<u16>) -> Result<Duration, Problem> {
        match minutes.map(SessionMinutes::try_from) {
            None => Ok(*lock(&self.shared.session_time)),
            Some(Ok(minutes)) => Ok(minutes.duration()),
            Some(Err(error)) => Err(Problem::new(ProblemType::Malformed, error)),
        }
    }

    pub(crate) fn opening<'a>(
        &'a self,
        controller: &'a ControllerState,
        purpose: SessionPurpose,
        lifetime: Duration,
    ) -> Result<Opening<'a>, Problem> {
        let last = self.shared.log.last_checkpoint();
        let head = last.head();
        let digests = *lock(&self.shared.digests);

        Ok(Opening {
            chain: controller.state.chain(),
            node: &self.shared.node.node,
            purpose,
            checkpoint: Some(Checkpoint {
                size: head.size,
                root: head.root,
            }),
            note: Some(last.note().to_owned()),
            binary: digests.binary,
            config: digests.config,
            created: now()?,
            now: Instant::now(),
            lifetime,
        })
    }
}

fn session_opened(session: &QuorumSession) -> Event {
    let document = &session.document().session;
    Event::SessionOpened {
        session: document.session.to_string(),
        purpose: document.purpose.as_str().to_owned(),
        set: set_of(session),
        expires: document.expires.unix_seconds(),
        manifest: Hex(*document.manifest_hash.as_bytes()),
    }
}

pub(crate) fn set_of(session: &QuorumSession) -> Set {
    let document = &session.document().session;
    Set {
        set: Hex(*document.set_id.as_bytes()),
        epoch: document.epoch.number(),
        m: session.threshold().m(),
        n: session.threshold().n(),
    }
}

pub(crate) fn opening_problem(error: OpenError<hsm_client::HsmError>) -> Problem {
    match error {
        OpenError::Sign(error) => TokenError::Hsm(error).problem(),
        OpenError::Lifetime(_) => with_remedy(
            Problem::new(ProblemType::Conflict, error.to_string()),
            Some("ask for fewer minutes"),
        ),
        error => Problem::new(ProblemType::HsmUnavailable, error.to_string()),
    }
}

pub(crate) fn refused_problem(refused: &Refused) -> Problem {
    let problem = Problem::new(ProblemType::ShareRefused, refused.to_string());
    with_remedy(problem.with_verdict(refused.as_str()), refused.remedy())
}

pub(crate) fn verdict_problem(verdict: &Verdict) -> Problem {
    let problem = Problem::new(ProblemType::ShareRefused, verdict.to_string());
    with_remedy(problem.with_verdict(verdict.as_str()), verdict.remedy())
}
