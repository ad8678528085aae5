//! Starts an authority: checks everything on the disk before any socket is opened.
//!
//! The state directory, manifest chain, audit log, anchor directory and registry generation must agree. So must the
//! token's own record, if the HSM answers. An older copy of any of them is refused. A change that was committed but not
//! logged when the process died is logged as recovered, once its MACs are verified.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use audit::{AuditEvent, AuditLog, EventName, LogEntry, LogOptions, OpenLogReport, PendingRestore};
use aws_lc_rs::digest;
use base::time::unix_seconds;
use base::{Error, ExitKind, Hash, Hex};
use hsm_client::HsmError;
use operator_protocol::log_names::{AUDIT_DIR, verifier_for_all_nodes};
use quorum::{ManifestChain, Name};
use server_support::process;
use state::{GenerationCheck, LoggedRegistryPosition, StateDir, StateError, UnlockSessionId};
use thiserror::Error;

use crate::change::pending_destruction::SealKeyTracker;
use crate::change::plan_tracker::PlanTracker;
use crate::config::Config;
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::OtherHsms;
use crate::hsm::token::{HsmTokenError, MAYBE_REPLACED_REMEDY, NodeHsm, compare_log};
use crate::issue::usage::UsageTracker;
use crate::registry::restored_revocations::RevocationTracker;
use crate::registry::used_key_versions::KeyVersionTracker;
use crate::splits::{BackupTracker, SplitOrderTracker};
use crate::unlock::drill_tracker::DrillTracker;
use crate::unlock::keyring::warn_of_unlocked_memory;

/// The state that passed the startup checks.
pub(crate) struct StartupState {
    pub(crate) state: StateDir,
    pub(crate) log: Arc<AuditLog>,
    pub(crate) recovered: OpenLogReport,
    /// Changes that no signed entry records.
    pub(crate) unlogged: Option<UnloggedGenerations>,
    /// Whether the HSM answered and agrees with the disk.
    pub(crate) compared: bool,
    pub(crate) restore: Option<PendingRestore>,
    pub(crate) node: ThisNode,
    pub(crate) digests: ProcessDigests,
    /// Recent issuance.
    pub(crate) usage: Arc<UsageTracker>,
    /// The drills recorded in the log.
    pub(crate) drills: DrillTracker,
    /// The destroyed seal keys recorded in the log.
    pub(crate) keys: SealKeyTracker,
    /// Identifies the plan of the latest initial ceremony, recovery or reshare.
    pub(crate) plans: PlanTracker,
    /// The revocations recorded in the log, if there was a recent restore.
    pub(crate) revocations: RevocationTracker,
    /// When the last backup was created, in Unix seconds.
    pub(crate) last_backup: Option<u64>,
    pub(crate) backups: BackupTracker,
    pub(crate) orders: SplitOrderTracker,
}

/// The generations of committed registry changes that no signed entry records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnloggedGenerations {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The last root recorded in the log.
    pub(crate) root_before: Option<Hash>,
}

/// The events that the running authority keeps track of.
const TRACKED_EVENTS: [EventName; 9] = [
    EventName::Drill,
    EventName::DrillOverdue,
    EventName::HsmAdded,
    EventName::HsmDeclaredGone,
    EventName::ReshareOpened,
    EventName::Restored,
    EventName::SealKeyDestroyed,
    EventName::ShardOpened,
    EventName::Unlocked,
];

/// Opens and compares everything, and logs the start.
pub(crate) fn open(
    config: &Config,
    digests: ProcessDigests,
) -> Result<StartupState, AuthorityStartError> {
    let mut state = StateDir::open(&config.state_dir)?;
    let node = ThisNode::from_chain(state.chain());
    let token = NodeHsm::with_short_timeouts(&config.hsm_socket, &node);
    let compared = check_hsm_comparison(token.compare(state.chain()).map(drop))?;

    // One pass over the log rebuilds all the trackers.
    let key = verifier_for_all_nodes(state.chain(), &node);
    let options = log_options(config);
    let mut drills = DrillTracker::new(config.drill_days);
    let mut keys = SealKeyTracker::default();
    let usage = UsageTracker::default();
    let plans = PlanTracker::default();
    let now = unix_seconds();
    let directory = config.state_dir.join(AUDIT_DIR);
    let mut is_restored = false;
    let mut progress = StartupProgress::default();
    let mut last_backup = None;
    let backups = BackupTracker::default();
    let mut orders = SplitOrderTracker::default();
    let mut key_versions = KeyVersionTracker::load(&config.state_dir)?;

    let (log, recovered) = AuditLog::open_with(&directory, &key, options, |entry, trust| {
        progress.report_if_due(entry);
        usage.replay_entry(entry, trust, now);
        orders.replay_entry(entry);
        is_restored |= entry.event == Some(EventName::Restored);

        if !trust.is_signed() {
            if entry.event == Some(EventName::SealKeyDestroyed)
                && let Ok(event) = entry.event()
            {
                keys.record_unsigned_event(&event);
            }
            return;
        }

        if entry.event == Some(EventName::BackupMade) {
            last_backup = Some(entry.wall_time().unix_seconds());
        }
        if entry.is_one_of(&BackupTracker::TRACKED_EVENTS)
            && let Ok(event) = entry.event()
        {
            backups.record_event(&event);
        }
        if entry.is_one_of(PlanTracker::TRACKED_EVENTS)
            && let Ok(event) = entry.event()
        {
            plans.record_event(&event);
        }
        if entry.is_one_of(&TRACKED_EVENTS)
            && let Ok(event) = entry.event()
        {
            drills.record_event(&event, entry.wall_time().unix_seconds());
            keys.record_event(&event);
        }
    })?;

    let compared =
        compared && check_hsm_comparison(compare_log(token.client(), state.chain(), &log))?;
    OtherHsms::new(&config.other_hsm_sockets).ensure_not_rolled_back(
        state.chain(),
        &token,
        &log,
    )?;
    if compared {
        tracing::info!("the token agrees with the state directory");
    }

    if let Some(first) = recovered.unsigned {
        tracing::warn!(
            first,
            size = recovered.size,
            "no checkpoint covers the last entries of the audit log, so they grant nothing"
        );
    }
    if let Some(repair) = recovered.repaired {
        tracing::warn!(
            removed = repair.removed,
            "removed an incomplete write from the end of the audit log"
        );
    }

    // Revocations still need recovering until the first unlock after a restore, however long ago the restore was.
    let was_unlocked = recovered.registry.session.is_some();
    let (revocations, restore) = if is_restored || !was_unlocked {
        replay_log_after_restore(&log, was_unlocked, &mut key_versions)?
    } else {
        Default::default()
    };

    let agreed = compare_registry(&mut state, &recovered, restore).and_then(|unlogged| {
        ensure_seal_keys_not_destroyed(&keys, state.chain(), unlogged)?;
        ensure_manifest_not_rolled_back(state.chain(), &recovered)?;
        Ok(unlogged)
    });
    if let Err(error) = &agreed {
        let reason = error.to_string();
        log.append_blocking(AuditEvent::StartRefused { reason })?;
    }
    let unlogged = agreed?;

    state.skip_key_versions(key_versions.save()?);
    if let Err(error) = state::reserve_for_secrets(state.count_master_keys()?) {
        warn_of_unlocked_memory(&error);
    }

    let generation = state.generation()?;
    log.append_start(|unsigned| AuditEvent::Start {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        binary: Hex(digests.binary),
        config: Hex(digests.config),
        generation,
        unsigned,
    })?;

    Ok(StartupState {
        state,
        log: Arc::new(log),
        recovered,
        unlogged,
        compared,
        restore,
        node,
        digests,
        usage: Arc::new(usage),
        drills,
        keys,
        plans,
        revocations,
        last_backup,
        backups,
        orders,
    })
}

pub(crate) fn log_options(config: &Config) -> LogOptions {
    LogOptions {
        anchor_dir: Some(config.anchor_dir.clone()),
        shards: config.shard_policy(),
        // A day more than the usage tracker keeps.
        look_back: Duration::from_secs(33 * 24 * 3_600),
        ..LogOptions::default()
    }
}

/// Reads the whole log, because a revocation or a key that is newer than the backup may still be very old.
fn replay_log_after_restore(
    log: &AuditLog,
    was_unlocked: bool,
    key_versions: &mut KeyVersionTracker,
) -> Result<(RevocationTracker, Option<PendingRestore>), AuthorityStartError> {
    let mut restore = None;
    let mut tracker = RevocationTracker::default();
    let mut progress = StartupProgress::default();
    log.replay(|entry, trust| {
        progress.report_if_due(entry);
        tracker.replay_entry(entry, trust);
        key_versions.replay_entry(entry);
        PendingRestore::update(&mut restore, entry, trust);
    })?;

    // Archived shards matter only until the first unlock has recovered their revocations.
    match tracker.first_missing_entry().filter(|_| !was_unlocked) {
        None => Ok((tracker, restore)),
        Some(since) => Err(AuthorityStartError::RevocationsMissing { since }),
    }
}

/// Reports progress at startup, because a long log takes minutes to read.
struct StartupProgress {
    last_report: Instant,
}

impl StartupProgress {
    const REPORT_INTERVAL: Duration = Duration::from_secs(10);

    /// Call for each entry read.
    fn report_if_due(&mut self, entry: &LogEntry<'_>) {
        // Reading the clock for every entry would slow the start down.
        if entry.index.is_multiple_of(64) && self.last_report.elapsed() >= Self::REPORT_INTERVAL {
            process::notify_starting();
            tracing::info!(entry = entry.index, time = %entry.time, "reading the audit log");
            self.last_report = Instant::now();
        }
    }
}

impl Default for StartupProgress {
    fn default() -> Self {
        Self {
            last_report: Instant::now(),
        }
    }
}

/// Returns whether the HSM agrees with the disk. An unreachable HSM does not prevent startup, but one that is ahead of
/// the disk does.
fn check_hsm_comparison(outcome: Result<(), HsmTokenError>) -> Result<bool, AuthorityStartError> {
    match outcome {
        Ok(()) => Ok(true),
        Err(error @ (HsmTokenError::Anchor(_) | HsmTokenError::Log(_))) => Err(error.into()),
        Err(error) => {
            tracing::warn!(%error, "the HSM is not ready; it will be compared with the disk before it signs anything");
            Ok(false)
        }
    }
}

/// Finds the changes that no signed entry records, but does not log them yet. The numbers on the disk could be forged,
/// and logging wrong ones would make the authority refuse the real state directory for good.
pub(crate) fn compare_registry(
    state: &mut StateDir,
    recovered: &OpenLogReport,
    restore: Option<PendingRestore>,
) -> Result<Option<UnloggedGenerations>, AuthorityStartError> {
    let known = &recovered.registry;
    let session = known.session.as_deref().and_then(|id| {
        let mut session = UnlockSessionId::default();
        hex::decode_to_slice(id, &mut session).ok()?;
        Some(session)
    });
    let resealing = restore.filter(|restore| restore.earlier.is_some());
    let logged = LoggedRegistryPosition {
        generation: known.generation,
        root: known.root.map(|Hex(root)| root),
        session: session.or(resealing.map(|restore| restore.resealing_session())),
        latest: known.latest,
    };

    match state.check_generation(&logged) {
        Ok(GenerationCheck::Same) => Ok(None),
        Ok(GenerationCheck::Unlogged { generation: last }) => {
            let first = known.generation.unwrap_or(0) + 1;
            tracing::warn!(
                first,
                last,
                "found committed registry changes that are not logged, or not covered by a checkpoint"
            );
            Ok(Some(UnloggedGenerations {
                first,
                last,
                root_before: known.root,
            }))
        }
        Err(error) => Err(error.into()),
    }
}

/// Refuses a manifest that is older than the log. A change of HSMs keeps the epoch's key, so the registry's MACs also
/// verify with the previous manifest.
pub(crate) fn ensure_manifest_not_rolled_back(
    chain: &ManifestChain,
    recovered: &OpenLogReport,
) -> Result<(), AuthorityStartError> {
    let mut hashes = chain
        .manifests()
        .iter()
        .map(|signed| Hex(*signed.manifest.hash().as_bytes()));
    match recovered.registry.manifest {
        Some(manifest) if !hashes.any(|hash| hash == manifest) => {
            Err(AuthorityStartError::ManifestMissing { manifest })
        }
        _ => Ok(()),
    }
}

/// Refuses a manifest whose seal key is logged as destroyed. Between a reshare's transaction and its log entry, the
/// generation does not tell the old manifest from the new. Nor does an HSM that was unreachable then. A key since
/// destroyed on another HSM does.
fn ensure_seal_keys_not_destroyed(
    keys: &SealKeyTracker,
    chain: &ManifestChain,
    unlogged: Option<UnloggedGenerations>,
) -> Result<(), AuthorityStartError> {
    let Some(key) = keys.destroyed_in_force(chain.current(), unlogged.is_some()) else {
        return Ok(());
    };
    Err(AuthorityStartError::Destroyed {
        hsm: key.hsm.clone(),
        key: key.key_label.clone(),
    })
}

/// Hashes this program, and pairs the result with the hash of its configuration file.
pub(crate) fn digests(config: [u8; 32]) -> Result<ProcessDigests, AuthorityStartError> {
    let path = PathBuf::from("/proc/self/exe");
    let binary = sha256_of(&path).map_err(|source| AuthorityStartError::Read { path, source })?;
    Ok(ProcessDigests { binary, config })
}

/// The SHA-256 by which the log, the status and the holders know a program or a configuration.
pub fn sha256_of(path: &Path) -> std::io::Result<[u8; 32]> {
    #[cfg(debug_assertions)]
    if let Some(hash) = precomputed_test_hash(path) {
        return Ok(hash);
    }
    sha256_of_file(File::open(path)?)
}

/// The SHA-256 of an open file, which need not fit in memory.
pub fn sha256_of_file(file: File) -> std::io::Result<[u8; 32]> {
    // Hashing the program is most of a start. On a processor without SHA extensions, AWS-LC is twice as fast as `sha2`.
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut file = BufReader::with_capacity(64 << 10, file);
    while let chunk @ [_, ..] = file.fill_buf()? {
        hash.update(chunk);
        let length = chunk.len();
        file.consume(length);
    }

    let mut bytes = [0; 32];
    bytes.copy_from_slice(hash.finish().as_ref());
    Ok(bytes)
}

/// The tests start the same two large programs thousands of times, so `test.sh` hashes them once. That saves a sixth of
/// the system tests' CPU time. Every program that a user gets is built without debug assertions, and lacks this setting.
#[cfg(debug_assertions)]
fn precomputed_test_hash(path: &Path) -> Option<[u8; 32]> {
    use std::os::unix::fs::MetadataExt;

    let known = std::env::var("DTA_TEST_HASHES").ok()?;
    let file = std::fs::metadata(path).ok()?;
    let name = format!("{}:{}:{} ", file.dev(), file.ino(), file.mtime());
    let hash = known.lines().find_map(|line| line.strip_prefix(&name))?;
    hex::FromHex::from_hex(hash).ok()
}

/// Why an authority does not start. Nothing was changed.
#[derive(Debug, Error)]
pub(crate) enum AuthorityStartError {
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Token(#[from] HsmTokenError),
    #[error(transparent)]
    Log(#[from] audit::OpenLogError),
    #[error("cannot write the startup entry to the audit log")]
    Append(#[from] audit::AppendError),
    #[error(
        "state.db is an older copy: its manifest uses seal key {key} on HSM {hsm}, which the audit log records as \
         destroyed"
    )]
    Destroyed { hsm: Name, key: Name },
    #[error(
        "state.db does not contain manifest {manifest}, which took effect according to the audit log"
    )]
    ManifestMissing { manifest: Hash },
    #[error(
        "the state directory was restored, but some audit log entries from {since} onwards are missing: identities \
         revoked after the backup would be served again"
    )]
    RevocationsMissing { since: u64 },
    #[error("cannot use the list of the master keys that were lost in a restore")]
    KeyVersions(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot read {}", path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
}

/// The remedy for a file in `anchor_dir` that no authority of this D-TA would have written.
const DAMAGED_ANCHOR_REMEDY: &str = "that file is damaged: check the disk that holds `anchor_dir`, and see \
    docs/reference/operations/troubleshooting.md";

impl From<AuthorityStartError> for Error {
    fn from(error: AuthorityStartError) -> Self {
        let (exit, remedy) = match &error {
            AuthorityStartError::State(error) => {
                let exit = match error {
                    StateError::Missing { .. }
                    | StateError::Io { .. }
                    | StateError::DiskFull { .. }
                    | StateError::Database { .. } => ExitKind::Failed,
                    _ => ExitKind::Conflict,
                };
                (exit, error.remedy())
            }
            AuthorityStartError::Token(HsmTokenError::Hsm(error)) => {
                (ExitKind::Hsm, HsmError::remedy(error))
            }
            AuthorityStartError::Token(error) => (ExitKind::Conflict, error.remedy()),
            AuthorityStartError::Log(error @ audit::OpenLogError::Latched { .. }) => {
                (ExitKind::AuditBlocked, error.remedy())
            }
            // Only the checkpoint in `anchor_dir` has an extension, and another machine may have written to that disk.
            AuthorityStartError::Log(
                audit::OpenLogError::Shorter { path, .. }
                | audit::OpenLogError::Differs { path, .. }
                | audit::OpenLogError::Checkpoint {
                    path,
                    source:
                        audit::InvalidCheckpointError::Note(audit::SignedNoteError::Unsigned { .. }),
                },
            ) if path.extension().is_some() => (ExitKind::Conflict, Some(MAYBE_REPLACED_REMEDY)),
            AuthorityStartError::Log(audit::OpenLogError::Checkpoint { path, .. })
                if path.extension().is_some() =>
            {
                (ExitKind::Conflict, Some(DAMAGED_ANCHOR_REMEDY))
            }
            AuthorityStartError::Log(audit::OpenLogError::AnchorMissing { .. }) => (
                ExitKind::Conflict,
                Some(
                    "mount the disk that holds `anchor_dir`. If you have replaced that disk, see \
                     docs/reference/operations/troubleshooting.md. If that disk was moved to another machine, this \
                     machine may have been replaced. In that case, keep this machine off, and do not restore it \
                     (docs/reference/operations/troubleshooting.md)",
                ),
            ),
            AuthorityStartError::Log(error) => (ExitKind::Conflict, error.remedy()),
            AuthorityStartError::Append(error) => (ExitKind::AuditBlocked, error.remedy()),
            AuthorityStartError::Destroyed { .. } | AuthorityStartError::ManifestMissing { .. } => {
                (
                    ExitKind::Conflict,
                    Some(
                        "restore the newest state.db; if it is lost, rebuild it from the latest backup with `dta restore PATH --replace`",
                    ),
                )
            }
            AuthorityStartError::RevocationsMissing { .. } => (
                ExitKind::Conflict,
                Some("put the missing shards back into `audit/shards`"),
            ),
            AuthorityStartError::KeyVersions(_) => (
                ExitKind::Failed,
                Some(
                    "check the disk; if `key-names.json` in the state directory is damaged, remove it",
                ),
            ),
            AuthorityStartError::Read { .. } => (ExitKind::Failed, None),
        };

        let remedy = remedy.map(str::to_owned);
        Self::new(exit, error).with_remedy(remedy)
    }
}

/// SHA-256 of this process's binary and configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessDigests {
    pub(crate) binary: [u8; 32],
    pub(crate) config: [u8; 32],
}

#[cfg(test)]
mod tests {
    mod rollback;

    use audit::{InvalidCheckpointError, OpenLogError, SignedNoteError, TileError};

    use super::*;

    fn remedy_mentions_replaced(error: impl Into<AuthorityStartError>) -> bool {
        let error: AuthorityStartError = error.into();
        Error::from(error).remedy().unwrap().contains("replaced")
    }

    #[test]
    fn a_log_that_cannot_be_checked_is_refused_without_a_word_of_another_machine() {
        let path = || PathBuf::from("the-file");
        for error in [
            OpenLogError::Tiles(TileError::Missing { path: path() }),
            OpenLogError::io(path())(std::io::ErrorKind::PermissionDenied.into()),
            OpenLogError::ShardMissing {
                path: path(),
                first: 5,
            },
        ] {
            let error = HsmTokenError::Log(Box::new(error));
            let at_unlock = String::from_utf8(error.problem().to_json()).unwrap();
            assert!(at_unlock.contains("the-file"), "{at_unlock}");
            assert!(!at_unlock.contains("replaced"), "{at_unlock}");
            assert!(!remedy_mentions_replaced(
                check_hsm_comparison(Err(error)).unwrap_err()
            ));
        }

        let shorter = OpenLogError::Shorter {
            path: path(),
            found: 3,
            signed: 5,
        };
        assert!(remedy_mentions_replaced(HsmTokenError::Log(Box::new(
            shorter
        ))));
    }

    #[test]
    fn an_anchor_points_to_another_machine_if_another_key_signed_it_but_not_if_it_is_damaged() {
        let rejected = |source: InvalidCheckpointError| OpenLogError::Checkpoint {
            path: PathBuf::from("anchor/dta-07.checkpoint"),
            source,
        };
        let name = "dta/07".to_owned();
        assert!(remedy_mentions_replaced(rejected(
            SignedNoteError::Unsigned { name }.into()
        )));
        assert!(!remedy_mentions_replaced(rejected(
            InvalidCheckpointError::Empty
        )));
        assert!(!remedy_mentions_replaced(rejected(
            SignedNoteError::Form.into()
        )));
    }
}
