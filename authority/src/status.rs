//! The authority's status. [`StatusSource::hindrance`] alone decides whether it issues. Requests, `dta status`,
//! `/health` and the metrics all use it.
//!
//! Nothing here waits for the controller, where an operation may be waiting for a slow HSM.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use audit::{Event, Log, LogState, PendingRestore};
use base::sync::lock;
use base::time::unix_seconds;
use operator_protocol::operator::{
    AcceptedShare, AuditReport, AuditState, AuthorityState, Hindrance, HsmCheckpoint, HsmState,
    OpenDrill, SessionReport, SetReport, StatusReport,
};
use operator_protocol::session::QuorumSession;
use quorum::ManifestChain;
use server_support::link::{ClockReport, Health};
use state::StateDir;
use wire::signature::SKEW_SECONDS;

use crate::change::owed::KeyBook;
use crate::hsm::other_hsms::Member;
use crate::hsm::owner::Owner;
use crate::hsm::probe::{self, Probe, ProbeOutcome, SealedState};
use crate::unlock::drill_book::DrillBook;
use crate::unlock::phase::Phase;

/// How long a clock report stays valid. A proxy reports the customers' time every second while it has an estimate.
const CLOCK_REPORT_LASTS: Duration = Duration::from_secs(3);

/// The state that the controller last published.
#[derive(Clone, Debug)]
struct Board {
    state: AuthorityState,
    session: Option<Session>,
}

/// Tracks the authority's status, and builds reports of it.
pub(crate) struct StatusSource {
    sealed_state: Mutex<Arc<SealedState>>,
    /// One probe for each socket. The first probes the active HSM.
    probes: Vec<Probe>,
    /// The restore that awaits its first unlock.
    restore: Mutex<Option<PendingRestore>>,
    pub(crate) owner: Arc<Owner>,
    log: Arc<Log>,
    /// How long entries may go without a checkpoint before issuing stops.
    max_unsigned: Mutex<Duration>,
    binary: Option<base::Hash>,
    board: Mutex<Board>,
    drills: Mutex<DrillBook>,
    drilling: Mutex<Option<Session>>,
    keys: Mutex<KeyBook>,
    hsm_checkpoint: Mutex<HsmCheckpoint>,
    state_displaced: AtomicBool,
    /// When the last backup was created, in Unix seconds.
    last_backup: Mutex<Option<u64>>,
    fingerprint: Mutex<Option<base::Hash>>,
    /// How far a clock of this D-TA is ahead of the customers' clocks, and when a proxy reported it.
    clock_difference: Mutex<Option<(i64, Instant)>>,
}

/// An open session's accepted shares, and its deadline on the monotonic clock.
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
    /// The status of an authority that has just started. The first of `hsm_sockets` is that of the active HSM.
    pub(crate) fn new(
        sealed_state: Arc<SealedState>,
        hsm_sockets: &[&Path],
        owner: &Arc<Owner>,
        log: Arc<Log>,
        max_unsigned: Duration,
    ) -> Self {
        let state = AuthorityState::Sealed;
        let board = Mutex::new(Board {
            state,
            session: None,
        });

        Self {
            sealed_state: Mutex::new(sealed_state),
            probes: Vec::from_iter(hsm_sockets.iter().map(|socket| Probe::new(socket, owner))),
            restore: Mutex::default(),
            owner: Arc::clone(owner),
            state_displaced: AtomicBool::new(false),
            hsm_checkpoint: Mutex::default(),
            last_backup: Mutex::default(),
            fingerprint: Mutex::default(),
            clock_difference: Mutex::default(),
            log,
            max_unsigned: Mutex::new(max_unsigned),
            binary: None,
            board,
            drills: Mutex::default(),
            drilling: Mutex::default(),
            keys: Mutex::default(),
        }
    }

    /// Adds the drills, the destroyed seal keys and the restore that the log records, and the program's hash.
    pub(crate) fn with_start(
        self,
        drills: DrillBook,
        keys: KeyBook,
        restore: Option<PendingRestore>,
        binary: base::Hash,
    ) -> Self {
        Self {
            restore: Mutex::new(restore),
            binary: Some(binary),
            drills: Mutex::new(drills),
            keys: Mutex::new(keys),
            ..self
        }
    }

    /// Puts reloaded settings in force.
    pub(crate) fn set_limits(&self, max_unsigned: Duration, drill_days: u16) {
        *lock(&self.max_unsigned) = max_unsigned;
        lock(&self.drills).days = drill_days;
    }

    /// Records a newly logged event about HSMs or their keys.
    pub(crate) fn note_key(&self, event: &Event) {
        lock(&self.keys).note(event);
    }

    /// Records why destruction failed on an HSM, or `None` on success. Returns whether the reason changed.
    pub(crate) fn note_reason(&self, hsm: &str, reason: Option<&str>) -> bool {
        lock(&self.keys).note_reason(hsm, reason)
    }

    /// The seal keys that must still be destroyed, and the HSMs that have them.
    pub(crate) fn owed_keys(&self) -> Vec<Member> {
        let chain = self.manifests();
        lock(&self.keys).owed(&chain)
    }

    /// Like `owed_keys`, but includes HSMs that were declared gone.
    pub(crate) fn left_keys(&self) -> Vec<Member> {
        let chain = self.manifests();
        lock(&self.keys).left(&chain)
    }

    /// Whether that HSM was declared gone.
    pub(crate) fn is_given_up(&self, member: &Member) -> bool {
        lock(&self.keys).is_given_up(&member.key)
    }

    /// Records a newly logged event about drills.
    pub(crate) fn note_drill(&self, event: &Event, time: u64) {
        lock(&self.drills).note(event, time);
    }

    /// A set's last successful drill, in Unix seconds.
    pub(crate) fn last_drill(&self, set_id: &str) -> Option<u64> {
        lock(&self.drills).last(set_id)
    }

    /// The events to log for overdue drills.
    pub(crate) fn overdue_drills(&self, now: u64) -> Vec<Event> {
        let chain = self.manifests();
        lock(&self.drills).warnings(&chain, now)
    }

    /// Why nothing is issued right now. Reasons that an unlock would not fix come first.
    pub(crate) fn hindrance(&self) -> Option<Hindrance> {
        Some(match self.log.state() {
            LogState::Failed => Hindrance::Failed,
            LogState::Displaced => Hindrance::JournalDisplaced,
            _ if self.state_displaced.load(Ordering::Relaxed) => Hindrance::StateDisplaced,
            LogState::DiskFull => Hindrance::DiskFull,
            LogState::ClockFault => Hindrance::ClockFault,
            _ if self.log.unsigned_for() > *lock(&self.max_unsigned) => Hindrance::Unsigned,
            LogState::Stalled => Hindrance::Stalled,
            LogState::Good if lock(&self.board).state != AuthorityState::Unlocked => {
                Hindrance::Sealed
            }
            LogState::Good => return None,
        })
    }

    pub(crate) fn health(&self) -> Health {
        Health::unless(self.hindrance().map(Hindrance::word))
    }

    pub(crate) fn note_state_displaced(&self, is_displaced: bool) {
        self.state_displaced.store(is_displaced, Ordering::Relaxed);
    }

    pub(crate) fn note_backup(&self, time: Option<u64>) {
        *lock(&self.last_backup) = time;
    }

    /// Records the state digest. A state that cannot be read has none, so that no backup passes for current.
    pub(crate) fn note_state(&self, state: &StateDir) {
        let fingerprint = state.fingerprint().ok();
        *lock(&self.fingerprint) = fingerprint;
    }

    pub(crate) fn fingerprint(&self) -> Option<base::Hash> {
        *lock(&self.fingerprint)
    }

    /// Records how a write of the checkpoint to the HSM ended. Returns whether the previous one ended otherwise.
    pub(crate) fn note_hsm_checkpoint(&self, outcome: &HsmCheckpoint) -> bool {
        std::mem::replace(&mut *lock(&self.hsm_checkpoint), outcome.clone()) != *outcome
    }

    /// Records the largest clock error among this host and the proxies.
    pub(crate) fn note_clocks(&self, report: ClockReport) {
        let [own, proxy] = [unix_seconds().cast_signed(), report.proxy]
            .map(|now| now.saturating_sub(report.customers));
        let worst = std::cmp::max_by_key(own, proxy, |ahead| ahead.unsigned_abs());

        if self
            .clock_difference()
            .is_none_or(|known| known.unsigned_abs() <= worst.unsigned_abs())
        {
            *lock(&self.clock_difference) = Some((worst, Instant::now()));
        }
    }

    pub(crate) fn clock_difference(&self) -> Option<i64> {
        let (ahead, said) = (*lock(&self.clock_difference))?;
        (said.elapsed() < CLOCK_REPORT_LASTS).then_some(ahead)
    }

    /// The current status. Waits at most two seconds for the HSMs.
    pub(crate) fn report(&self) -> StatusReport {
        self.with_hsms(&self.probe_hsms())
    }

    /// Checks all HSMs at once, and waits at most two seconds. The first outcome is that of the active HSM.
    pub(crate) fn probe_hsms(&self) -> Vec<ProbeOutcome> {
        let state = Arc::clone(&lock(&self.sealed_state));
        let asked = Vec::from_iter(self.probes.iter().map(|probe| probe.ask(&state)));
        asked.iter().map(|probe| probe.wait()).collect()
    }

    /// The current status, for a caller that has already asked the HSMs or does not need them.
    pub(crate) fn with_hsms(&self, outcomes: &[ProbeOutcome]) -> StatusReport {
        let not_ready = outcomes
            .first()
            .and_then(|active| active.result.clone().err());
        let blocked = self.hindrance().filter(|one| *one != Hindrance::Sealed);
        let chain = self.manifests();
        let unlock = &chain.current().unlock;

        let Board { state, session } = lock(&self.board).clone();
        let session = session.map(Session::report);
        let drilling = lock(&self.drilling).clone().map(Session::report);

        let is_unlocked = state == AuthorityState::Unlocked;
        let rescue = not_ready
            .as_ref()
            .and_then(|one| one.rescue)
            .filter(|_| is_unlocked);
        let removed_with_keys = lock(&self.keys).removed_with_keys(&chain);

        StatusReport {
            state,
            set: SetReport {
                id: unlock.set_id().to_string(),
                epoch: unlock.epoch().number(),
                m: unlock.threshold().m(),
                n: unlock.threshold().n(),
                holders: unlock
                    .roster()
                    .iter()
                    .map(|holder| holder.name.to_string())
                    .collect(),
            },
            accepted: session
                .as_ref()
                .map_or_else(Vec::new, |(accepted, _)| accepted.clone()),
            session: session.map(|(_, report)| report),
            hsm: if not_ready.is_none() {
                HsmState::Ready
            } else {
                HsmState::Unavailable
            },
            hsm_remedy: not_ready
                .as_ref()
                .and_then(|one| rescue.or(one.remedy))
                .map(str::to_owned),
            hsm_reason: not_ready.map(|one| one.reason),
            hsm_checkpoint: Some(lock(&self.hsm_checkpoint).clone()),
            hsms: probe::statuses(&chain.current().hsm_keys, outcomes),
            must_keep_running: rescue.is_some(),
            restored_from: lock(&self.restore).map(|restore| restore.backup_made),
            audit: AuditReport {
                size: self.log.statistics().entries,
                state: blocked.map_or(AuditState::Ready, |_| AuditState::Blocked),
                reason: blocked.map(|one| one.word().to_owned()),
            },
            clock_difference: self
                .clock_difference()
                .filter(|ahead| ahead.unsigned_abs() > SKEW_SECONDS),
            last_backup: *lock(&self.last_backup),
            fingerprint: self.fingerprint(),
            drills: lock(&self.drills).report(&chain, unix_seconds()),
            drilling: drilling.map(|(accepted, session)| OpenDrill { session, accepted }),
            owed: lock(&self.keys).report(&chain),
            removed_with_keys,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            binary: self.binary,
        }
    }

    /// Records the current phase.
    pub(crate) fn note(&self, phase: &Phase) {
        if phase.unlocked().is_ok() {
            *lock(&self.restore) = None;
        }

        let session = match phase {
            Phase::Unlocking(unlocking) => Some(Session::of(&unlocking.session)),
            Phase::Sealed(_) | Phase::Unlocked(_) | Phase::Stopping => None,
        };
        *lock(&self.board) = Board {
            state: phase.state(),
            session,
        };
    }

    /// Records which drill is open.
    pub(crate) fn note_open_drill(&self, session: Option<&QuorumSession>) {
        *lock(&self.drilling) = session.map(Session::of);
    }

    /// Switches to the new manifest chain after a reshare or a change of HSMs.
    pub(crate) fn go_over(&self, state: &StateDir) {
        *lock(&self.sealed_state) = SealedState::of(state);
    }

    /// The current manifest chain.
    pub(crate) fn manifests(&self) -> ManifestChain {
        lock(&self.sealed_state).chain.clone()
    }
}
