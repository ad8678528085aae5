//! What is known about the lost log: its latest available checkpoint, and how far that was checked.
//!
//! Two checkpoints of different sizes cannot be compared directly. Showing that the later extends the earlier takes the
//! entries in between, from a copy of the log.

use std::path::{Path, PathBuf};

use audit::{Checkpoint, VerifierKey};
use auditor::LogVerifyOptions;
use base::error::{ErrorContext, refused};
use base::plural::pluralise;
use base::{ExitKind, Result, files};
use operator_protocol::log_names::verifier_for_all_nodes;
use state::backup::StateBackup;

use crate::restore::backup_checkpoint;

/// The maximum size of a signed note, in bytes.
pub const MAX_NOTE_LEN: u64 = 64 * 1024;

/// What is known about the lost log.
pub(super) struct LostAuditLog {
    pub(super) last: Checkpoint,
    source: LastCheckpointSource,
}

/// Where the last checkpoint comes from.
#[derive(Clone, Copy)]
enum LastCheckpointSource {
    Backup,
    /// Passed by the operator, with the same size as the backup's.
    SuppliedSame,
    /// Passed by the operator and later than the backup's, with no log to compare the two.
    SuppliedUnproven,
    /// A copy of the log was read, and every checkpoint matches it.
    LogCopy,
}

impl LostAuditLog {
    /// Compares everything available: the backup's checkpoint, a witness's note and a copy of the log.
    pub(super) fn compare(
        backup: &StateBackup,
        witnessed: Option<&str>,
        copy: Option<&Path>,
    ) -> Result<Self> {
        let verifier = verifier_for_all_nodes(backup.chain(), backup.node_key());
        let at_backup = backup_checkpoint(backup)?;
        let given = witnessed
            .map(|note| open_checkpoint(note, &verifier))
            .transpose()?;
        let in_copy = copy
            .map(|copy| read_copy(copy, &verifier, &at_backup, given.as_ref()))
            .transpose()?;

        let mut known = Self {
            last: at_backup,
            source: LastCheckpointSource::Backup,
        };
        if let Some(given) = given {
            let have = known.last.head();
            let theirs = given.head();
            if have.size == theirs.size && have.root != theirs.root {
                let message = format!(
                    "the backup's checkpoint and the checkpoint that you passed are from two different logs, both with {}",
                    pluralise(have.size, "entry")
                );
                return Err(refused(message).remedy_is(
                    "stop: one of the two checkpoints is forged; ask the witnesses, and find out who had access to the node key",
                ));
            }

            if theirs.size == have.size {
                known.source = LastCheckpointSource::SuppliedSame;
            } else if theirs.size > have.size {
                known = Self {
                    last: given,
                    source: LastCheckpointSource::SuppliedUnproven,
                };
            }
        }

        if let Some(in_copy) = in_copy {
            known.source = LastCheckpointSource::LogCopy;
            if in_copy.head().size > known.last.head().size {
                known.last = in_copy;
            }
        }
        Ok(known)
    }

    /// A description for the comparison step.
    pub(super) fn describe(&self) -> String {
        let size = self.last.head().size;
        match self.source {
            LastCheckpointSource::Backup => {
                format!(
                    "the backup's checkpoint shows {} in the lost log",
                    pluralise(size, "entry")
                )
            }
            LastCheckpointSource::SuppliedSame => format!(
                "your checkpoint equals the backup's, and shows {} in the lost log",
                pluralise(size, "entry")
            ),
            LastCheckpointSource::SuppliedUnproven => format!(
                "the last known checkpoint shows {} in the lost log; only a copy of the log could prove \
                 that it extends the backup's checkpoint",
                pluralise(size, "entry")
            ),
            LastCheckpointSource::LogCopy => format!(
                "a copy of the lost log, which matches every checkpoint; the last known one shows {}",
                pluralise(size, "entry")
            ),
        }
    }
}

/// Verifies a copy of the log and checks that it contains what the checkpoints signed. Returns the copy's own
/// checkpoint.
fn read_copy(
    copy: &Path,
    verifier: &VerifierKey,
    at_backup: &Checkpoint,
    given: Option<&Checkpoint>,
) -> Result<Checkpoint> {
    let mut known = vec![(PathBuf::from("the backup's checkpoint"), at_backup.clone())];
    known.extend(given.map(|given| {
        (
            PathBuf::from("the checkpoint that you passed"),
            given.clone(),
        )
    }));
    let options = LogVerifyOptions {
        known,
        ..LogVerifyOptions::default()
    };

    let damaged = format!(
        "the copy of the lost log in {} is damaged or does not match the known checkpoints",
        copy.display()
    );
    auditor::verify(copy, verifier, options)
        .context(damaged)
        .with_exit(ExitKind::Refused)?;

    let note = files::read(&copy.join("checkpoint"), MAX_NOTE_LEN)?;
    open_checkpoint(&String::from_utf8_lossy(&note), verifier)
}

fn open_checkpoint(note: &str, verifier: &VerifierKey) -> Result<Checkpoint> {
    Checkpoint::open(note, verifier).map_err(|error| {
        refused("the checkpoint you passed does not belong to this D-TA's audit log")
            .because(error)
            .remedy_is(
                "pass a signed note from this D-TA's own log, as kept by a customer or a witness",
            )
    })
}
