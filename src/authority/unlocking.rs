//! Unlocking, share by share: sessions are opened, answers judged, and with the M-th share everything opens.
//!
//! A failure after the last share keeps them all: whoever submits next makes it try again.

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
use super::phase::{Phase, Unlocked};
use super::reshare::reshared_before;
use super::shares::{Collecting, set_of, verdict_problem};
use super::start::Unlogged;
use super::token::{TokenError, with_remedy};
use super::unlock;
use crate::operator::{AcceptedShare, SessionReply, ShareReply, StatusReport};
use crate::service::process::causes;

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
        let unlocking = self.begin_collecting(papers, purpose, lifetime)?;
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

    /// Judges one answer; with the M-th share, opens everything.
    pub(super) fn submit(
        &self,
        papers: &mut Papers,
        session: &SignedSession,
        envelope: &Envelope,
    ) -> Result<ShareReply, Problem> {
        let unlocking = papers.phase.unlocking()?;
        let verdict = self.judge(unlocking, session, envelope)?;
        let complete = unlocking.session.is_complete();
        self.note(&papers.phase);
        // Not only after a new share: an earlier attempt may have failed at the HSM.
        if complete {
            self.finish(papers)?;
        } else if !verdict.is_accepted() {
            return Err(verdict_problem(&verdict));
        }
        Ok(ShareReply {
            verdict: verdict.as_str().to_owned(),
            share: AcceptedShare::new(envelope.index, &envelope.holder),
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

fn unlocked(
    unlocking: &Collecting,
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

fn still_sealed(problem: Problem, reason: &str) -> Problem {
    let detail = format!("the share is accepted and kept, but it is still sealed: {reason}");
    let remedy = problem.extension("remedy").cloned();
    let problem = Problem::new(problem.kind(), detail);
    remedy
        .into_iter()
        .fold(problem, |problem, remedy| problem.with("remedy", remedy))
}
