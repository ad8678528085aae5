//! Unlocking, share by share: sessions are opened, answers judged, and with the M-th share everything opens.
//!
//! Each verdict is logged before it is answered. A wrong share never spoils the others, and a failure after the
//! last one keeps them all: whoever submits next makes it try again.

use std::time::{Duration, Instant};

use audit::{Event, Participant, Roots, Set};
use base::Hex;
use base::time::unix_seconds;
use ceremony::logbook::participant;
use ceremony::session::{
    Checkpoint, Envelope, OpenError, Opening, Refused, SessionPurpose, SignedSession, UnlockSession,
};
use quorum::{Timestamp, Verdict};
use state::{StateDir, StateError};
use wire::{Problem, ProblemType};

use super::config::SessionMinutes;
use super::customers::state_problem;
use super::desk::{Desk, Papers};
use super::hsms::hsm_changed_before;
use super::keyring::Keyring;
use super::phase::{Phase, Unlocked, Unlocking};
use super::reshare::reshared_before;
use super::start::Unlogged;
use super::token::{TokenError, with_remedy};
use super::unlock;
use crate::operator::{AcceptedShare, SessionReply, ShareReply, StatusReport};
use crate::service::process::causes;

impl Unlocking {
    /// The session's id, 32 hex digits.
    pub(super) fn id(&self) -> String {
        self.session.document().session.session.to_string()
    }

    fn describe(&self) -> SessionReply {
        SessionReply {
            session: self.session.document().clone(),
        }
    }

    /// Says that an answer was refused: the first, the second, the fourth, the eighth, so that nobody fills a log with junk.
    fn warn_of(&mut self, refused: &Refused, signer: &Participant) {
        self.refused += 1;
        if self.refused.is_power_of_two() {
            let (count, reason) = (self.refused, refused.as_str());
            tracing::warn!(
                holder = signer.holder,
                reason,
                count,
                "an answer is refused"
            );
        }
    }

    fn participants(&self) -> Vec<Participant> {
        self.session.accepted().map(participant).collect()
    }
}

impl Desk {
    /// The open session.
    pub(super) fn get_session(&self, papers: &mut Papers) -> Result<SessionReply, Problem> {
        papers
            .phase
            .unlocking()
            .map(|unlocking| unlocking.describe())
    }

    /// Opens a session, once the HSM has been compared with the disk.
    pub(super) fn open_session(
        &self,
        papers: &mut Papers,
        purpose: &str,
        minutes: Option<u16>,
    ) -> Result<SessionReply, Problem> {
        papers.phase.sealed()?;
        // Whoever is needed to unlock is not kept by a drill.
        self.close_drill(papers, "superseded");
        let purpose: SessionPurpose = purpose
            .parse()
            .map_err(|error| Problem::new(ProblemType::Malformed, format!("{error}")))?;
        if purpose != SessionPurpose::Unlock {
            let detail = "a sealed authority opens sessions for the purpose unlock only";
            return Err(Problem::new(ProblemType::Conflict, detail));
        }
        let lifetime = self.lifetime(minutes)?;
        let token = &self.equipment.token;
        token
            .compare(papers.state.chain())
            .map_err(|error| error.problem())?;
        // An older disk with an HSM that is behind as well: another one may know better.
        let others = &self.equipment.other_hsms;
        others
            .refuse_older(papers.state.chain(), token)
            .map_err(|error| error.problem())?;
        token
            .compare_log(papers.state.chain(), &self.equipment.log)
            .map_err(|error| error.problem())?;
        let opening = self.opening(papers, purpose, lifetime)?;
        let session =
            UnlockSession::open(opening, |bytes| token.sign(bytes)).map_err(opening_problem)?;
        let unlocking = Unlocking {
            session: Box::new(session),
            refused: 0,
        };
        self.log(session_opened(&unlocking.session))?;
        let reply = unlocking.describe();
        papers.phase = Phase::Unlocking(unlocking);
        self.note(&papers.phase);
        Ok(reply)
    }

    /// Ends the open session on an operator's word. Nothing else replaces a session that holders have answered.
    pub(super) fn close_session(&self, papers: &mut Papers) -> Result<StatusReport, Problem> {
        papers.phase.unlocking()?;
        self.seal(papers, "closed", None);
        Ok(self.equipment.status.report())
    }

    /// How long a session lives: what the operator says, or what the configuration says.
    pub(super) fn lifetime(&self, minutes: Option<u16>) -> Result<Duration, Problem> {
        match minutes.map(SessionMinutes::try_from) {
            None => Ok(self.equipment.session_time),
            Some(Ok(minutes)) => Ok(minutes.duration()),
            Some(Err(error)) => Err(Problem::new(ProblemType::Malformed, error)),
        }
    }

    pub(super) fn opening<'a>(
        &'a self,
        papers: &'a Papers,
        purpose: SessionPurpose,
        lifetime: Duration,
    ) -> Result<Opening<'a>, Problem> {
        let last = self.equipment.log.last_checkpoint();
        let head = last.head();
        let now = Timestamp::from_unix_seconds(unix_seconds());
        Ok(Opening {
            chain: papers.state.chain(),
            node: &self.equipment.node.node,
            purpose,
            checkpoint: Some(Checkpoint {
                size: head.size,
                root: Hex(head.root.0),
            }),
            note: Some(last.note().to_owned()),
            binary: self.equipment.digests.binary,
            config: self.equipment.digests.config,
            created: now.ok_or_else(|| {
                Problem::new(ProblemType::Internal, "the clock is outside the calendar")
            })?,
            now: Instant::now(),
            lifetime,
        })
    }

    /// Judges one answer; with the M-th share, opens everything.
    pub(super) fn submit(
        &self,
        papers: &mut Papers,
        session: &SignedSession,
        envelope: &Envelope,
    ) -> Result<ShareReply, Problem> {
        let unlocking = papers.phase.unlocking()?;
        if session != unlocking.session.document() {
            return Err(refused_problem(&Refused::OtherSession));
        }
        let signer = Participant {
            index: envelope.index.get(),
            holder: envelope.holder.to_string(),
        };
        let again = unlocking.session.has_judged(envelope);
        let verdict = match unlocking.session.accept(envelope, Instant::now()) {
            Ok(verdict) => verdict,
            Err(refused) => {
                // Only what a holder signed is worth an entry; strangers could fill the disk.
                if let (Refused::DoesNotOpen(_), false) = (&refused, again) {
                    let verdict = refused.as_str();
                    self.log(judged(unlocking, &signer, verdict))?;
                }
                unlocking.warn_of(&refused, &signer);
                return Err(refused_problem(&refused));
            }
        };
        if !again {
            self.log(judged(unlocking, &signer, verdict.as_str()))?;
        }
        let complete = unlocking.session.is_complete();
        self.note(&papers.phase);
        tracing::info!(
            holder = signer.holder,
            verdict = verdict.as_str(),
            "a share was judged"
        );
        // Not only after a new share: an earlier attempt may have failed at the HSM.
        if complete {
            self.finish(papers)?;
        } else if !verdict.is_accepted() {
            return Err(verdict_problem(&verdict));
        }
        Ok(ShareReply {
            verdict: verdict.as_str().to_owned(),
            share: AcceptedShare {
                index: signer.index,
                holder: signer.holder,
            },
            status: self.equipment.status.report(),
        })
    }

    /// Opens everything with the shares that are there.
    fn finish(&self, papers: &mut Papers) -> Result<(), Problem> {
        let unlocking = papers.phase.unlocking()?;
        let session = unlocking.id();
        let opened = unlock::open(&unlocking.session, &papers.state, &self.equipment.token);
        let (key, mut keyring) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let reason = causes(&error);
                tracing::error!(reason, "M shares are there, but it did not open");
                self.log(Event::UnlockFailed {
                    session,
                    reason: reason.clone(),
                })?;
                return Err(still_sealed(error.problem(), &reason));
            }
        };
        if let Some(unlogged) = papers.recovered {
            for event in recovered(&papers.state, unlogged).map_err(state_problem)? {
                self.log(event)?;
            }
            papers.recovered = None;
        }
        let logged = self
            .log_unlock(papers, &keyring)
            .and_then(|()| self.take_over_revocations(papers, &key, &mut keyring))
            .and_then(|()| self.equipment.notary.cover());
        if let Err(problem) = logged {
            // On a slow disk `unlocked` is still written: the next entry says that nothing came of it.
            let reason = problem.detail().to_owned();
            let _ = self.log(Event::UnlockFailed { session, reason });
            return Err(problem);
        }
        self.equipment.vault.unseal(keyring);
        papers.phase = Phase::Unlocked(Unlocked { key });
        self.note(&papers.phase);
        self.publish();
        tracing::info!("unlocked");
        Ok(())
    }

    /// Logs the unlock, with a checkpoint over it: changes that are made from here on are known by its session, also when the process
    /// dies before their own entries are signed.
    fn log_unlock(&self, papers: &mut Papers, keyring: &Keyring) -> Result<(), Problem> {
        self.log_rest(papers)?;
        let generation = papers.state.generation().map_err(state_problem)?;
        let root = papers.state.root().map_err(state_problem)?;
        let log_key_check = keyring.log_key.check_value();
        let unlocking = papers.phase.unlocking()?;
        let session = *unlocking.session.document().session.session.as_bytes();
        self.log(unlocked(unlocking, generation, root, log_key_check))?;
        self.equipment.notary.cover()?;
        papers.state.work_in(session);
        Ok(())
    }
}

/// The entries that an earlier process could not write any more, or that no checkpoint covered: they are written again. Of a reshare,
/// and of a change of HSMs, its transcript was kept and tells the rest.
fn recovered(state: &StateDir, unlogged: Unlogged) -> Result<Vec<Event>, StateError> {
    let chain = state.chain();
    let roots = Roots {
        registry: Some(Hex(state.root()?)),
        registry_before: unlogged.root_before,
    };
    let told = |generation| {
        let kept = state.transcript_of(generation).ok().flatten()?;
        // The roots in between are gone: the last entry spans all these changes.
        let roots = if generation == unlogged.last {
            roots
        } else {
            Roots::default()
        };
        reshared_before(&kept, chain, generation, roots)
            .or_else(|| hsm_changed_before(&kept, chain, generation, roots))
    };
    let mut events: Vec<Event> = (unlogged.first..=unlogged.last).filter_map(told).collect();
    if told(unlogged.last).is_none() {
        events.push(Event::ChangeRecovered {
            change: "committed just before the process ended".to_owned(),
            generation: unlogged.last,
            roots,
        });
    }
    Ok(events)
}

fn session_opened(session: &UnlockSession) -> Event {
    let document = &session.document().session;
    Event::SessionOpened {
        session: document.session.to_string(),
        purpose: document.purpose.as_str().to_owned(),
        set: set_of(session),
        expires: document.expires.unix_seconds(),
        manifest: Hex(*document.manifest_hash.as_bytes()),
    }
}

pub(super) fn set_of(session: &UnlockSession) -> Set {
    let document = &session.document().session;
    Set {
        set: Hex(*document.set_id.as_bytes()),
        epoch: document.epoch.number(),
        m: session.threshold().m(),
        n: session.threshold().n(),
    }
}

fn judged(unlocking: &Unlocking, signer: &Participant, verdict: &str) -> Event {
    Event::UnlockShare {
        session: unlocking.id(),
        slot: signer.index,
        holder: signer.holder.clone(),
        verdict: verdict.to_owned(),
    }
}

fn unlocked(
    unlocking: &Unlocking,
    generation: u64,
    root: [u8; 32],
    log_key_check: Hex<32>,
) -> Event {
    Event::Unlocked {
        session: unlocking.id(),
        set: set_of(&unlocking.session),
        holders: unlocking.participants(),
        generation,
        registry: Some(Hex(root)),
        log_key_check: Some(log_key_check),
    }
}

pub(super) fn opening_problem(error: OpenError<hsm::HsmError>) -> Problem {
    match error {
        OpenError::Sign(error) => TokenError::Hsm(error).problem(),
        error => Problem::new(ProblemType::HsmUnavailable, error.to_string()),
    }
}

pub(super) fn refused_problem(refused: &Refused) -> Problem {
    let problem = Problem::new(ProblemType::ShareRefused, refused.to_string());
    with_remedy(problem.with_verdict(refused.as_str()), refused.remedy())
}

pub(super) fn verdict_problem(verdict: &Verdict) -> Problem {
    let problem = Problem::new(ProblemType::ShareRefused, verdict.to_string());
    with_remedy(problem.with_verdict(verdict.as_str()), verdict.remedy())
}

fn still_sealed(problem: Problem, reason: &str) -> Problem {
    let detail = format!("the share is accepted and kept, but it is still sealed: {reason}");
    let remedy = problem.extension("remedy").cloned();
    let problem = Problem::new(problem.kind(), detail);
    remedy
        .into_iter()
        .fold(problem, |problem, remedy| problem.with("remedy", remedy))
}
