//! The authority's status. [`StatusTracker::not_issuing_reason`] alone decides whether it issues. Requests, `dta status`,
//! `/health` and the metrics all use it.
//!
//! Nothing here waits for the controller, where an operation may be waiting for a slow HSM.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use audit::{AuditEvent, AuditLog, LogState, PendingRestore};
use base::sync::lock;
use base::time::unix_seconds;
use operator_protocol::operator::{
    AcceptedShare, AuditLogReport, AuditLogState, AuthorityCondition, AuthorityState,
    HsmCheckpointStatus, HsmState, NotIssuingReason, OpenDrillReport, QuorumSessionReport,
    StatusReport, UnlockSetReport,
};
use operator_protocol::session::QuorumSession;
use operator_protocol::temporary_holder;
use quorum::{HsmKey, ManifestChain, Name};
use server_support::proxy_link::{ClockReport, IssuingHealth};
use state::StateDir;
use wire::signature::SKEW_SECONDS;

use crate::change::pending_destruction::SealKeyTracker;
use crate::conditions::{ConditionSource, ConditionTracker};
use crate::hsm::other_hsms::ManifestHsm;
use crate::hsm::ownership::HsmOwner;
use crate::hsm::probe::{self, ExpectedHsmState, HsmProbe, ProbeOutcome};
use crate::unlock::drill_tracker::DrillTracker;
use crate::unlock::phase::AuthorityPhase;

/// How long a clock report stays valid. A proxy reports the customers' time every second while it has an estimate.
const CLOCK_REPORT_LIFETIME: Duration = Duration::from_secs(3);

/// The state that the controller last published.
#[derive(Clone, Debug)]
struct PublishedPhase {
    state: AuthorityState,
    session: Option<QuorumSessionSummary>,
}

/// Tracks the authority's status, and builds reports of it.
pub(crate) struct StatusTracker {
    sealed_state: Mutex<Arc<ExpectedHsmState>>,
    /// One probe for each socket. The first probes the active HSM.
    probes: Vec<HsmProbe>,
    /// The restore that awaits its first unlock.
    restore: Mutex<Option<PendingRestore>>,
    pub(crate) owner: Arc<HsmOwner>,
    log: Arc<AuditLog>,
    /// How long entries may go without a checkpoint before issuing stops.
    max_unsigned: Mutex<Duration>,
    binary: Option<base::Hash>,
    phase: Mutex<PublishedPhase>,
    drills: Mutex<DrillTracker>,
    open_drill: Mutex<Option<QuorumSessionSummary>>,
    keys: Mutex<SealKeyTracker>,
    hsm_checkpoint: Mutex<HsmCheckpointStatus>,
    state_displaced: AtomicBool,
    pub(crate) conditions: ConditionTracker,
    /// When the last backup was created, in Unix seconds.
    last_backup: Mutex<Option<u64>>,
    state_digest: Mutex<Option<base::Hash>>,
    /// How far a clock of this D-TA is ahead of the customers' clocks, and when a proxy reported it.
    clock_difference: Mutex<Option<(i64, Instant)>>,
}

/// An open session's accepted shares, and its deadline on the monotonic clock.
#[derive(Clone, Debug)]
struct QuorumSessionSummary {
    accepted: Vec<AcceptedShare>,
    report: QuorumSessionReport,
    deadline: Instant,
}

impl QuorumSessionSummary {
    fn from_session(session: &QuorumSession) -> Self {
        let accepted = session
            .accepted()
            .map(|holder| AcceptedShare::new(holder.index, &holder.name));
        let document = &session.document().session;
        Self {
            accepted: accepted.collect(),
            report: QuorumSessionReport {
                id: document.session.to_string(),
                expires: document.expires.unix_seconds(),
                left: 0,
            },
            deadline: session.deadline(),
        }
    }

    fn report(self) -> (Vec<AcceptedShare>, QuorumSessionReport) {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let report = QuorumSessionReport {
            left: left.as_secs(),
            ..self.report
        };
        (self.accepted, report)
    }
}

impl StatusTracker {
    /// The status of an authority that has just started. The first of `hsm_sockets` is that of the active HSM.
    pub(crate) fn new(
        sealed_state: Arc<ExpectedHsmState>,
        hsm_sockets: &[&Path],
        owner: &Arc<HsmOwner>,
        log: Arc<AuditLog>,
        max_unsigned: Duration,
    ) -> Self {
        let state = AuthorityState::Sealed;
        let phase = Mutex::new(PublishedPhase {
            state,
            session: None,
        });

        Self {
            sealed_state: Mutex::new(sealed_state),
            probes: Vec::from_iter(
                hsm_sockets
                    .iter()
                    .map(|socket| HsmProbe::new(socket, owner)),
            ),
            restore: Mutex::default(),
            owner: Arc::clone(owner),
            state_displaced: AtomicBool::new(false),
            conditions: ConditionTracker::default(),
            hsm_checkpoint: Mutex::default(),
            last_backup: Mutex::default(),
            state_digest: Mutex::default(),
            clock_difference: Mutex::default(),
            log,
            max_unsigned: Mutex::new(max_unsigned),
            binary: None,
            phase,
            drills: Mutex::default(),
            open_drill: Mutex::default(),
            keys: Mutex::default(),
        }
    }

    /// The restore that awaits its first unlock.
    pub(crate) fn pending_restore(&self) -> Option<PendingRestore> {
        *lock(&self.restore)
    }

    /// Adds the drills, the destroyed seal keys and the restore that the log records, and the program's hash.
    pub(crate) fn with_startup_state(
        self,
        drills: DrillTracker,
        keys: SealKeyTracker,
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
        lock(&self.drills).interval_days = drill_days;
    }

    /// Records a newly logged event about HSMs or their keys.
    pub(crate) fn record_key_event(&self, event: &AuditEvent) {
        lock(&self.keys).record_event(event);
    }

    /// Records the label of a reshare's seal key, before any HSM has that key.
    pub(crate) fn record_newest_key(&self, label: &Name) {
        lock(&self.keys).newest_key = Some(label.clone());
    }

    pub(crate) fn newest_key(&self) -> Option<Name> {
        lock(&self.keys).newest_key.clone()
    }

    /// Records why destruction failed on an HSM, or `None` on success. Returns whether the reason changed.
    pub(crate) fn record_destruction_failure(&self, hsm: &str, reason: Option<&str>) -> bool {
        lock(&self.keys).record_failure_reason(hsm, reason)
    }

    /// The seal keys that must still be destroyed, and the HSMs that have them.
    pub(crate) fn keys_pending_destruction(&self) -> Vec<ManifestHsm> {
        let chain = self.manifests();
        lock(&self.keys).pending_destruction(&chain)
    }

    /// Whether the temporary holder's share still opens something: the state in force, or with a seal key that is not
    /// destroyed yet, an earlier copy of the disk.
    pub(crate) fn has_temporary_share(&self, chain: &ManifestChain) -> bool {
        let undestroyed = lock(&self.keys).undestroyed(chain);
        let in_force = &chain.current().hsm_keys;

        // An HSM can be removed only after that key is gone, even if a restore has lost the record of it.
        let is_alive = |key: &HsmKey| {
            let is_pending = undestroyed.iter().any(|it| it.key == *key);
            in_force.contains(key) || is_pending && in_force.iter().any(|it| it.hsm == key.hsm)
        };

        let manifests = chain.manifests().iter().map(|signed| &signed.manifest);
        manifests
            .filter(|manifest| temporary_holder::is_in(manifest))
            .any(|manifest| manifest.hsm_keys.iter().any(is_alive))
    }

    /// Like `keys_pending_destruction`, but includes HSMs that were declared gone.
    pub(crate) fn undestroyed_keys(&self) -> Vec<ManifestHsm> {
        let chain = self.manifests();
        lock(&self.keys).undestroyed(&chain)
    }

    /// Whether that HSM was declared gone.
    pub(crate) fn is_declared_gone(&self, member: &ManifestHsm) -> bool {
        lock(&self.keys).is_declared_gone(&member.key)
    }

    /// Records a newly logged event about drills.
    pub(crate) fn record_drill_event(&self, event: &AuditEvent, time: u64) {
        lock(&self.drills).record_event(event, time);
    }

    /// A set's last successful drill, in Unix seconds.
    pub(crate) fn last_drill(&self, set_id: &str) -> Option<u64> {
        lock(&self.drills).last(set_id)
    }

    /// The events to log for overdue drills.
    pub(crate) fn overdue_drills(&self, now: u64) -> Vec<AuditEvent> {
        let chain = self.manifests();
        lock(&self.drills).warnings(&chain, now)
    }

    /// Why nothing is issued right now. Reasons that an unlock would not fix come first.
    pub(crate) fn not_issuing_reason(&self) -> Option<NotIssuingReason> {
        Some(match self.log.state() {
            LogState::Failed => NotIssuingReason::Failed,
            LogState::Displaced => NotIssuingReason::JournalDisplaced,
            _ if self.state_displaced.load(Ordering::Relaxed) => NotIssuingReason::StateDisplaced,
            _ if self.owner.has_lost_a_token(&lock(&self.sealed_state).chain) => {
                NotIssuingReason::HsmTaken
            }
            LogState::DiskFull => NotIssuingReason::DiskFull,
            LogState::ClockFault => NotIssuingReason::ClockFault,
            _ if self.log.unsigned_for() > *lock(&self.max_unsigned) => NotIssuingReason::Unsigned,
            LogState::Stalled => NotIssuingReason::Stalled,
            LogState::Good if lock(&self.phase).state != AuthorityState::Unlocked => {
                NotIssuingReason::Sealed
            }
            LogState::Good => return None,
        })
    }

    pub(crate) fn health(&self) -> IssuingHealth {
        IssuingHealth::from_reason(self.not_issuing_reason().map(NotIssuingReason::name))
    }

    pub(crate) fn record_state_displaced(&self, is_displaced: bool) {
        self.state_displaced.store(is_displaced, Ordering::Relaxed);
    }

    pub(crate) fn record_backup(&self, time: Option<u64>) {
        *lock(&self.last_backup) = time;
    }

    /// Records the state digest. A state that cannot be read has none, so that no backup passes for current.
    pub(crate) fn record_state_digest(&self, state: &StateDir) {
        let state_digest = state.state_digest().ok();
        *lock(&self.state_digest) = state_digest;
    }

    pub(crate) fn state_digest(&self) -> Option<base::Hash> {
        *lock(&self.state_digest)
    }

    /// Records how a write of the checkpoint to the HSM ended. Returns whether the previous one ended otherwise.
    pub(crate) fn record_hsm_checkpoint(&self, outcome: &HsmCheckpointStatus) -> bool {
        std::mem::replace(&mut *lock(&self.hsm_checkpoint), outcome.clone()) != *outcome
    }

    /// Records the largest clock error among this host and the proxies.
    pub(crate) fn record_clock_report(&self, report: ClockReport) {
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
        let (ahead, reported_at) = (*lock(&self.clock_difference))?;
        (reported_at.elapsed() < CLOCK_REPORT_LIFETIME).then_some(ahead)
    }

    /// The current status. Waits at most two seconds for the HSMs.
    pub(crate) fn report(&self) -> StatusReport {
        self.report_with_probes(&self.probe_hsms())
    }

    /// Checks all HSMs at once, and waits at most two seconds. The first outcome is that of the active HSM.
    pub(crate) fn probe_hsms(&self) -> Vec<ProbeOutcome> {
        let state = Arc::clone(&lock(&self.sealed_state));
        let asked = Vec::from_iter(self.probes.iter().map(|probe| probe.start(&state)));
        asked.iter().map(|probe| probe.wait()).collect()
    }

    /// The current status, for a caller that has already asked the HSMs or does not need them.
    pub(crate) fn report_with_probes(&self, outcomes: &[ProbeOutcome]) -> StatusReport {
        let not_ready = outcomes
            .first()
            .and_then(|active| active.result.clone().err());
        let blocked = self
            .not_issuing_reason()
            .filter(|one| *one != NotIssuingReason::Sealed);
        let chain = self.manifests();
        let unlock = &chain.current().unlock;

        let PublishedPhase { state, session } = lock(&self.phase).clone();
        let session = session.map(QuorumSessionSummary::report);
        let drilling = lock(&self.open_drill)
            .clone()
            .map(QuorumSessionSummary::report);

        let is_unlocked = state == AuthorityState::Unlocked;
        let rescue = not_ready
            .as_ref()
            .and_then(|one| one.rescue_remedy)
            .filter(|_| is_unlocked);
        let removed_with_keys = lock(&self.keys).removed_with_keys(&chain);
        let mut degraded = self.conditions.reports(&self.log, &chain);
        if self.has_temporary_share(&chain) {
            degraded.push(AuthorityCondition::TemporaryHolder.report());
        }

        StatusReport {
            state,
            set: UnlockSetReport {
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
                .and_then(|one| rescue.or(one.remedy.as_deref()))
                .map(str::to_owned),
            hsm_reason: not_ready.map(|one| one.reason),
            hsm_checkpoint: lock(&self.hsm_checkpoint).clone(),
            hsms: probe::statuses(&chain.current().hsm_keys, outcomes),
            // After a restart, a lost seal key or a damaged database would prevent the next unlock.
            must_keep_running: rescue.is_some()
                || blocked == Some(NotIssuingReason::HsmTaken)
                || (is_unlocked && self.conditions.is_degraded(ConditionSource::StateCheck)),
            restored_from: self.pending_restore().map(|restore| restore.backup_made),
            audit: AuditLogReport {
                size: self.log.statistics().entries,
                state: blocked.map_or(AuditLogState::Ready, |_| AuditLogState::Blocked),
                reason: blocked.map(|one| one.name().to_owned()),
            },
            clock_difference: self
                .clock_difference()
                .filter(|ahead| ahead.unsigned_abs() > SKEW_SECONDS),
            last_backup: *lock(&self.last_backup),
            fingerprint: self.state_digest(),
            drills: lock(&self.drills).report(&chain, unix_seconds()),
            drilling: drilling.map(|(accepted, session)| OpenDrillReport { session, accepted }),
            owed: lock(&self.keys).report(&chain),
            removed_with_keys,
            degraded,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            binary: self.binary,
        }
        .with_implied_conditions()
    }

    /// Records the current phase.
    pub(crate) fn record_phase(&self, phase: &AuthorityPhase) {
        if phase.ensure_unlocked().is_ok() {
            *lock(&self.restore) = None;
        }

        let session = match phase {
            AuthorityPhase::Unlocking(unlocking) => {
                Some(QuorumSessionSummary::from_session(&unlocking.session))
            }
            AuthorityPhase::Sealed(_) | AuthorityPhase::Unlocked(_) | AuthorityPhase::Stopping => {
                None
            }
        };
        *lock(&self.phase) = PublishedPhase {
            state: phase.state(),
            session,
        };
    }

    /// Records which drill is open.
    pub(crate) fn record_open_drill(&self, session: Option<&QuorumSession>) {
        *lock(&self.open_drill) = session.map(QuorumSessionSummary::from_session);
    }

    /// Switches to the new manifest chain after a reshare or a change of HSMs.
    pub(crate) fn update_manifests(&self, state: &StateDir) {
        *lock(&self.sealed_state) = ExpectedHsmState::from_state(state);
    }

    /// The current manifest chain.
    pub(crate) fn manifests(&self) -> ManifestChain {
        lock(&self.sealed_state).chain.clone()
    }
}
