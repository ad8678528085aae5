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

use audit::{Entry, Event, EventName, Log, Options, PendingRestore, Recovered};
use aws_lc_rs::digest;
use base::time::unix_seconds;
use base::{Error, Exit, Hash, Hex};
use hsm_client::HsmError;
use operator_protocol::logbook::{AUDIT_DIR, verifier_of_all};
use quorum::{ManifestChain, Name};
use server_support::process;
use state::{GenerationCheck, Logged, SessionId, StateDir, StateError};
use thiserror::Error;

use crate::change::owed::KeyBook;
use crate::change::plan_book::PlanBook;
use crate::config::Config;
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::OtherHsms;
use crate::hsm::token::{MAYBE_REPLACED, Token, TokenError, compare_log};
use crate::issue::ledger::Ledger;
use crate::registry::key_names::KeyNames;
use crate::registry::restored_revocations::RevocationBook;
use crate::splits::{BackupBook, OrderBook};
use crate::unlock::drill_book::DrillBook;
use crate::unlock::keyring::warn_of_unlocked_memory;

/// The state that passed the startup checks.
pub(crate) struct Found {
    pub(crate) state: StateDir,
    pub(crate) log: Arc<Log>,
    pub(crate) recovered: Recovered,
    /// Changes that no signed entry records.
    pub(crate) unlogged: Option<Unlogged>,
    /// Whether the HSM answered and agrees with the disk.
    pub(crate) compared: bool,
    pub(crate) restore: Option<PendingRestore>,
    pub(crate) node: ThisNode,
    pub(crate) digests: Digests,
    /// Recent issuance.
    pub(crate) ledger: Arc<Ledger>,
    /// The drills recorded in the log.
    pub(crate) drills: DrillBook,
    /// The destroyed seal keys recorded in the log.
    pub(crate) keys: KeyBook,
    /// Identifies the plan of the latest initial ceremony, recovery or reshare.
    pub(crate) plans: PlanBook,
    /// The revocations recorded in the log, if there was a recent restore.
    pub(crate) revocations: RevocationBook,
    /// When the last backup was created, in Unix seconds.
    pub(crate) last_backup: Option<u64>,
    pub(crate) backups: BackupBook,
    pub(crate) orders: OrderBook,
}

/// The generations of committed registry changes that no signed entry records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unlogged {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The last root recorded in the log.
    pub(crate) root_before: Option<Hash>,
}

/// The events that the running authority keeps track of.
const NOTED: [EventName; 8] = [
    EventName::Drill,
    EventName::DrillOverdue,
    EventName::HsmAdded,
    EventName::HsmDeclaredGone,
    EventName::Restored,
    EventName::SealKeyDestroyed,
    EventName::ShardOpened,
    EventName::Unlocked,
];

/// Opens and compares everything, and logs the start.
pub(crate) fn open(config: &Config, digests: Digests) -> Result<Found, StartError> {
    let mut state = StateDir::open(&config.state_dir)?;
    let node = ThisNode::of(state.chain());
    let token = Token::impatient(&config.hsm_socket, &node);
    let compared = is_compared(token.compare(state.chain()).map(drop))?;
    let others = OtherHsms::new(&config.other_hsm_sockets);
    others.refuse_older(state.chain(), &token)?;

    // One pass over the log rebuilds all the trackers.
    let key = verifier_of_all(state.chain(), &node);
    let options = log_options(config);
    let mut drills = DrillBook::new(config.drill_days);
    let mut keys = KeyBook::default();
    let ledger = Ledger::default();
    let plans = PlanBook::default();
    let now = unix_seconds();
    let directory = config.state_dir.join(AUDIT_DIR);
    let mut is_restored = false;
    let mut patience = Patience::default();
    let mut last_backup = None;
    let backups = BackupBook::default();
    let mut orders = OrderBook::default();
    let mut names = KeyNames::load(&config.state_dir)?;

    let (log, recovered) = Log::open_with(&directory, &key, options, |entry, weight| {
        patience.ask(entry);
        ledger.read(entry, weight, now);
        orders.read(entry);
        is_restored |= entry.event == Some(EventName::Restored);

        if !weight.is_signed() {
            if entry.event == Some(EventName::SealKeyDestroyed)
                && let Ok(event) = entry.event()
            {
                keys.note_unsigned(&event);
            }
            return;
        }

        if entry.event == Some(EventName::BackupMade) {
            last_backup = Some(entry.wall().unix_seconds());
        }
        if entry.is_one_of(&BackupBook::NOTED)
            && let Ok(event) = entry.event()
        {
            backups.note(&event);
        }
        if entry.is_one_of(&PlanBook::NOTED)
            && let Ok(event) = entry.event()
        {
            plans.note(&event);
        }
        if entry.is_one_of(&NOTED)
            && let Ok(event) = entry.event()
        {
            drills.note(&event, entry.wall().unix_seconds());
            keys.note(&event);
        }
    })?;

    let compared = compared && is_compared(compare_log(token.client(), state.chain(), &log))?;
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
        read_what_was_lost(&log, was_unlocked, &mut names)?
    } else {
        Default::default()
    };

    let agreed = compare_registry(&state, &recovered).and_then(|unlogged| {
        refuse_destroyed(&keys, state.chain(), unlogged)?;
        refuse_older_manifest(state.chain(), &recovered)?;
        Ok(unlogged)
    });
    if let Err(error) = &agreed {
        let reason = error.to_string();
        log.append_blocking(Event::StartRefused { reason })?;
    }
    let unlogged = agreed?;

    state.pass_over(names.keep()?);
    if let Err(error) = state::reserve_for_secrets(state.count_master_keys()?) {
        warn_of_unlocked_memory(&error);
    }

    let generation = state.generation()?;
    log.append_start(|unsigned| Event::Start {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        binary: Hex(digests.binary),
        config: Hex(digests.config),
        generation,
        unsigned,
    })?;

    Ok(Found {
        state,
        log: Arc::new(log),
        recovered,
        unlogged,
        compared,
        restore,
        node,
        digests,
        ledger: Arc::new(ledger),
        drills,
        keys,
        plans,
        revocations,
        last_backup,
        backups,
        orders,
    })
}

pub(crate) fn log_options(config: &Config) -> Options {
    Options {
        anchor_dir: Some(config.anchor_dir.clone()),
        shards: config.shards(),
        // A day more than the usage tracker keeps.
        look_back: Duration::from_secs(33 * 24 * 3_600),
        ..Options::default()
    }
}

/// Reads the whole log, because a revocation or a key that is newer than the backup may still be very old.
fn read_what_was_lost(
    log: &Log,
    was_unlocked: bool,
    names: &mut KeyNames,
) -> Result<(RevocationBook, Option<PendingRestore>), StartError> {
    let mut restore = None;
    let mut book = RevocationBook::default();
    let mut patience = Patience::default();
    log.read_back(|entry, weight| {
        patience.ask(entry);
        book.read(entry, weight);
        names.read(entry);
        PendingRestore::follow(&mut restore, entry, weight);
    })?;

    // Archived shards matter only until the first unlock has recovered their revocations.
    match book.lacks().filter(|_| !was_unlocked) {
        None => Ok((book, restore)),
        Some(since) => Err(StartError::RevocationsMissing { since }),
    }
}

/// Reports progress at startup, because a long log takes minutes to read.
struct Patience {
    asked: Instant,
}

impl Patience {
    const EVERY: Duration = Duration::from_secs(10);

    /// Call for each entry read.
    fn ask(&mut self, entry: &Entry<'_>) {
        // Reading the clock for every entry would slow the start down.
        if entry.index.is_multiple_of(64) && self.asked.elapsed() >= Self::EVERY {
            process::notify_starting();
            tracing::info!(entry = entry.index, time = %entry.time, "reading the audit log");
            self.asked = Instant::now();
        }
    }
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            asked: Instant::now(),
        }
    }
}

/// Returns whether the HSM agrees with the disk. An unreachable HSM does not prevent startup, but one that is ahead of
/// the disk does.
fn is_compared(outcome: Result<(), TokenError>) -> Result<bool, StartError> {
    match outcome {
        Ok(()) => Ok(true),
        Err(error @ (TokenError::Anchor(_) | TokenError::Log(_))) => Err(error.into()),
        Err(error) => {
            tracing::warn!(%error, "the HSM is not ready; it will be compared with the disk before it signs anything");
            Ok(false)
        }
    }
}

/// Finds the changes that no signed entry records, but does not log them yet. The numbers on the disk could be forged,
/// and logging wrong ones would make the authority refuse the real state directory for good.
pub(crate) fn compare_registry(
    state: &StateDir,
    recovered: &Recovered,
) -> Result<Option<Unlogged>, StartError> {
    let known = &recovered.registry;
    let session = known.session.as_deref().and_then(|id| {
        let mut session = SessionId::default();
        hex::decode_to_slice(id, &mut session).ok()?;
        Some(session)
    });
    let logged = Logged {
        generation: known.generation,
        root: known.root.map(|Hex(root)| root),
        session,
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
            Ok(Some(Unlogged {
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
pub(crate) fn refuse_older_manifest(
    chain: &ManifestChain,
    recovered: &Recovered,
) -> Result<(), StartError> {
    let mut hashes = chain
        .manifests()
        .iter()
        .map(|signed| Hex(*signed.manifest.hash().as_bytes()));
    match recovered.registry.manifest {
        Some(manifest) if !hashes.any(|hash| hash == manifest) => {
            Err(StartError::ManifestMissing { manifest })
        }
        _ => Ok(()),
    }
}

/// Refuses a manifest whose seal key is logged as destroyed. Between a reshare's transaction and its log entry, the
/// generation does not tell the old manifest from the new. Nor does an HSM that was unreachable then. A key since
/// destroyed on another HSM does.
fn refuse_destroyed(
    keys: &KeyBook,
    chain: &ManifestChain,
    unlogged: Option<Unlogged>,
) -> Result<(), StartError> {
    let Some(key) = keys.destroyed_in_force(chain.current(), unlogged.is_some()) else {
        return Ok(());
    };
    Err(StartError::Destroyed {
        hsm: key.hsm.clone(),
        key: key.key_label.clone(),
    })
}

/// Hashes this program, and pairs the result with the hash of its configuration file.
pub(crate) fn digests(config: [u8; 32]) -> Result<Digests, StartError> {
    let path = PathBuf::from("/proc/self/exe");
    let binary = sha256_of(&path).map_err(|source| StartError::Read { path, source })?;
    Ok(Digests { binary, config })
}

/// The SHA-256 by which the log, the status and the holders know a program or a configuration.
pub fn sha256_of(path: &Path) -> std::io::Result<[u8; 32]> {
    #[cfg(debug_assertions)]
    if let Some(hash) = known_to_the_tests(path) {
        return Ok(hash);
    }

    // Hashing the program is most of a start. On a processor without SHA extensions, AWS-LC is twice as fast as `sha2`.
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut file = BufReader::with_capacity(64 << 10, File::open(path)?);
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
fn known_to_the_tests(path: &Path) -> Option<[u8; 32]> {
    use std::os::unix::fs::MetadataExt;

    let known = std::env::var("DTA_TEST_HASHES").ok()?;
    let file = std::fs::metadata(path).ok()?;
    let name = format!("{}:{}:{} ", file.dev(), file.ino(), file.mtime());
    let hash = known.lines().find_map(|line| line.strip_prefix(&name))?;
    hex::FromHex::from_hex(hash).ok()
}

/// Why an authority does not start. Nothing was changed.
#[derive(Debug, Error)]
pub(crate) enum StartError {
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Log(#[from] audit::OpenError),
    #[error("cannot write the start to the audit log")]
    Append(#[from] audit::AppendError),
    #[error(
        "state.db is an older copy: its manifest uses seal key {key} on HSM {hsm}, which the audit log records as \
         destroyed"
    )]
    Destroyed { hsm: Name, key: Name },
    #[error("state.db lacks manifest {manifest}, which took effect according to the audit log")]
    ManifestMissing { manifest: Hash },
    #[error(
        "the state directory was restored, but some audit log entries from {since} onwards are missing: identities \
         revoked after the backup would be served again"
    )]
    RevocationsMissing { since: u64 },
    #[error("cannot use the list of the master keys that a restore has lost")]
    KeyNames(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot read {}", path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
}

/// The remedy for a file in `anchor_dir` that no authority of this D-TA would have written.
const DAMAGED_ANCHOR: &str = "that file is damaged: check the disk that holds `anchor_dir`, and see \
    docs/reference/dta/repair.md";

impl From<StartError> for Error {
    fn from(error: StartError) -> Self {
        let (exit, remedy) = match &error {
            StartError::State(error) => {
                let exit = match error {
                    StateError::Missing { .. }
                    | StateError::Io { .. }
                    | StateError::DiskFull { .. }
                    | StateError::Database { .. } => Exit::Failed,
                    _ => Exit::Conflict,
                };
                (exit, error.remedy())
            }
            StartError::Token(TokenError::Hsm(error)) => (Exit::Hsm, HsmError::remedy(error)),
            StartError::Token(error) => (Exit::Conflict, error.remedy()),
            StartError::Log(error @ audit::OpenError::Latched { .. }) => {
                (Exit::AuditBlocked, error.remedy())
            }
            // Only the checkpoint in `anchor_dir` has an extension, and another machine may have written to that disk.
            StartError::Log(
                audit::OpenError::Shorter { path, .. }
                | audit::OpenError::Differs { path, .. }
                | audit::OpenError::Checkpoint {
                    path,
                    source: audit::CheckpointFault::Note(audit::NoteError::Unsigned { .. }),
                },
            ) if path.extension().is_some() => (Exit::Conflict, Some(MAYBE_REPLACED)),
            StartError::Log(audit::OpenError::Checkpoint { path, .. })
                if path.extension().is_some() =>
            {
                (Exit::Conflict, Some(DAMAGED_ANCHOR))
            }
            StartError::Log(audit::OpenError::AnchorMissing { .. }) => (
                Exit::Conflict,
                Some(
                    "mount the disk that holds `anchor_dir`. If you have replaced that disk, see \
                     docs/reference/dta/repair.md. If that disk has gone to another machine, this one may \
                     have been replaced: then keep it off, and do not restore it (docs/guide/site/move.md)",
                ),
            ),
            StartError::Log(error) => (Exit::Conflict, error.remedy()),
            StartError::Append(error) => (Exit::AuditBlocked, error.remedy()),
            StartError::Destroyed { .. } | StartError::ManifestMissing { .. } => (
                Exit::Conflict,
                Some(
                    "put the newest state.db back; if it is lost, rebuild it from the latest backup with `dta restore PATH --replace`",
                ),
            ),
            StartError::RevocationsMissing { .. } => (
                Exit::Conflict,
                Some("put the missing shards back into `audit/shards`"),
            ),
            StartError::KeyNames(_) => (
                Exit::Failed,
                Some(
                    "check the disk; if `key-names.json` in the state directory is damaged, remove it",
                ),
            ),
            StartError::Read { .. } => (Exit::Failed, None),
        };

        Self::new(exit, error).with_remedy(remedy)
    }
}

/// SHA-256 of this process's binary and configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digests {
    pub(crate) binary: [u8; 32],
    pub(crate) config: [u8; 32],
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    mod rollback;

    use audit::{CheckpointFault, NoteError, OpenError, TileError};

    use super::*;

    fn says_replaced(error: impl Into<StartError>) -> bool {
        let error: StartError = error.into();
        Error::from(error).remedy().unwrap().contains("replaced")
    }

    #[test]
    fn a_log_that_cannot_be_checked_is_refused_without_a_word_of_another_machine() {
        let path = || PathBuf::from("the-file");
        for error in [
            OpenError::Tiles(TileError::Missing { path: path() }),
            OpenError::io(path())(std::io::ErrorKind::PermissionDenied.into()),
            OpenError::ShardMissing {
                path: path(),
                first: 5,
            },
        ] {
            let error = TokenError::Log(Box::new(error));
            let at_unlock = String::from_utf8(error.problem().to_json()).unwrap();
            assert!(at_unlock.contains("the-file"), "{at_unlock}");
            assert!(!at_unlock.contains("replaced"), "{at_unlock}");
            assert!(!says_replaced(is_compared(Err(error)).unwrap_err()));
        }

        let shorter = OpenError::Shorter {
            path: path(),
            found: 3,
            signed: 5,
        };
        assert!(says_replaced(TokenError::Log(Box::new(shorter))));
    }

    #[test]
    fn an_anchor_points_to_another_machine_if_another_key_signed_it_but_not_if_it_is_damaged() {
        let rejected = |source: CheckpointFault| OpenError::Checkpoint {
            path: PathBuf::from("anchor/dta-07.checkpoint"),
            source,
        };
        let name = "dta/07".to_owned();
        assert!(says_replaced(rejected(NoteError::Unsigned { name }.into())));
        assert!(!says_replaced(rejected(CheckpointFault::Empty)));
        assert!(!says_replaced(rejected(NoteError::Form.into())));
    }
}
