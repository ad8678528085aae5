//! `dta status`: what stands on the board, and what HSM and log say at this moment.
//!
//! Nothing here waits for the desk, where an operation may be waiting for a slow HSM.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use audit::{Event, Log, LogState};
use base::sync::lock;
use base::time::unix_seconds;
use ceremony::session::QuorumSession;
use quorum::ManifestChain;

use super::drill_book::DrillBook;
use super::other_hsms::Member;
use super::owed::KeyBook;
use super::phase::Phase;
use super::token::Token;
use crate::operator::{
    AcceptedShare, AuditReport, AuditState, AuthorityState, HsmState, OpenDrill, SessionReport,
    SetReport, StatusReport, UNSIGNED,
};

/// What the desk last wrote down.
#[derive(Clone, Debug)]
struct Board {
    state: AuthorityState,
    session: Option<Session>,
}

/// Where a status comes from.
pub(super) struct StatusSource {
    chain: Mutex<ManifestChain>,
    token: Token,
    log: Arc<Log>,
    /// For how long entries may be without a checkpoint before nothing more is issued.
    max_unsigned: Duration,
    board: Mutex<Board>,
    drills: Mutex<DrillBook>,
    drilling: Mutex<Option<Session>>,
    keys: Mutex<KeyBook>,
}

/// Whose shares an open session has, and its deadline by the monotonic clock.
#[derive(Clone, Debug)]
struct Session {
    accepted: Vec<AcceptedShare>,
    report: SessionReport,
    deadline: Instant,
}

impl Session {
    fn of(session: &QuorumSession) -> Self {
        let accepted = session
            .accepted()
            .map(|holder| AcceptedShare::new(holder.index, &holder.name));
        let document = &session.document().session;
        Self {
            accepted: accepted.collect(),
            report: SessionReport {
                id: document.session.to_string(),
                expires: document.expires.unix_seconds(),
                left: 0,
            },
            deadline: session.deadline(),
        }
    }

    fn report(self) -> (Vec<AcceptedShare>, SessionReport) {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let report = SessionReport {
            left: left.as_secs(),
            ..self.report
        };
        (self.accepted, report)
    }
}

impl StatusSource {
    /// The status of an authority that has just started.
    pub(super) fn new(
        chain: ManifestChain,
        token: Token,
        log: Arc<Log>,
        max_unsigned: Duration,
    ) -> Self {
        let state = AuthorityState::Sealed;
        let board = Mutex::new(Board {
            state,
            session: None,
        });
        Self {
            chain: Mutex::new(chain),
            token,
            log,
            max_unsigned,
            board,
            drills: Mutex::default(),
            drilling: Mutex::default(),
            keys: Mutex::default(),
        }
    }

    /// With what the log knows of drills, and of seal keys that were destroyed.
    pub(super) fn with_books(self, drills: DrillBook, keys: KeyBook) -> Self {
        Self {
            drills: Mutex::new(drills),
            keys: Mutex::new(keys),
            ..self
        }
    }

    /// Takes note of an event that is about HSMs or their keys and was just logged.
    pub(super) fn note_key(&self, event: &Event) {
        lock(&self.keys).note(event);
    }

    /// Takes note of why nothing can be destroyed on an HSM, or that it can; says whether that is news.
    pub(super) fn note_reason(&self, hsm: &str, reason: Option<&str>) -> bool {
        lock(&self.keys).note_reason(hsm, reason)
    }

    /// The HSMs on which seal keys are owed, and those keys.
    pub(super) fn owed_keys(&self) -> Vec<Member> {
        let chain = lock(&self.chain).clone();
        lock(&self.keys).owed(&chain)
    }

    /// The same, with those on HSMs that were declared gone.
    pub(super) fn left_keys(&self) -> Vec<Member> {
        let chain = lock(&self.chain).clone();
        lock(&self.keys).left(&chain)
    }

    /// Whether that HSM was declared gone.
    pub(super) fn is_given_up(&self, member: &Member) -> bool {
        lock(&self.keys).is_given_up(&member.key)
    }

    /// Takes note of an event that is about drills and was just logged.
    pub(super) fn note_drill(&self, event: &Event, time: u64) {
        lock(&self.drills).note(event, time);
    }

    /// The last good drill of a set, unix seconds.
    pub(super) fn last_drill(&self, set_id: &str) -> Option<u64> {
        lock(&self.drills).last(set_id)
    }

    /// What the log shall say of drills that are overdue.
    pub(super) fn overdue_drills(&self, now: u64) -> Vec<Event> {
        let chain = lock(&self.chain).clone();
        lock(&self.drills).warnings(&chain, now)
    }

    /// The status now. Asks the HSM, for some seconds at most.
    pub(super) fn report(&self) -> StatusReport {
        let chain = lock(&self.chain).clone();
        match self.token.check_key(&chain) {
            Ok(_) => self.with_hsm(HsmState::Ready, None),
            Err(error) => self.with_hsm(HsmState::Unavailable, Some(error.to_string())),
        }
    }

    fn with_hsm(&self, hsm: HsmState, hsm_reason: Option<String>) -> StatusReport {
        let chain = lock(&self.chain).clone();
        let unlock = &chain.current().unlock;
        let Board { state, session } = lock(&self.board).clone();
        let session = session.map(Session::report);
        let drilling = lock(&self.drilling).clone().map(Session::report);
        StatusReport {
            state,
            set: SetReport {
                id: unlock.set_id().to_string(),
                epoch: unlock.epoch().number(),
                m: unlock.threshold().m(),
                n: unlock.threshold().n(),
            },
            accepted: session
                .as_ref()
                .map_or_else(Vec::new, |(accepted, _)| accepted.clone()),
            session: session.map(|(_, report)| report),
            hsm,
            hsm_reason,
            audit: describe_log(&self.log, self.max_unsigned),
            drills: lock(&self.drills).report(&chain, unix_seconds()),
            drilling: drilling.map(|(accepted, session)| OpenDrill { session, accepted }),
            owed: lock(&self.keys).report(&chain),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Writes down where the authority stands now.
    pub(super) fn note(&self, phase: &Phase) {
        let session = match phase {
            Phase::Unlocking(unlocking) => Some(Session::of(&unlocking.session)),
            Phase::Sealed(_) | Phase::Unlocked(_) | Phase::Stopping => None,
        };
        *lock(&self.board) = Board {
            state: phase.state(),
            session,
        };
    }

    /// Writes down which drill is open now.
    pub(super) fn note_open_drill(&self, session: Option<&QuorumSession>) {
        *lock(&self.drilling) = session.map(Session::of);
    }

    /// Goes over to the manifests after a reshare.
    pub(super) fn go_over(&self, chain: ManifestChain) {
        *lock(&self.chain) = chain;
    }

    /// The manifests as they are now.
    pub(super) fn manifests(&self) -> ManifestChain {
        lock(&self.chain).clone()
    }
}

fn describe_log(log: &Log, max_unsigned: Duration) -> AuditReport {
    let (state, reason) = match log.state() {
        LogState::Good if log.unsigned_for() > max_unsigned => {
            (AuditState::Blocked, Some(UNSIGNED.to_owned()))
        }
        LogState::Good => (AuditState::Ready, None),
        trouble @ (LogState::ClockFault
        | LogState::DiskFull
        | LogState::Failed
        | LogState::Stalled) => (AuditState::Blocked, Some(trouble.as_str().to_owned())),
    };
    let size = log.statistics().entries;
    AuditReport {
        size,
        state,
        reason,
    }
}
