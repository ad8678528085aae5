//! The checkpoints that closed a log's shards. The first entry of the next shard repeats each one, so it is still
//! available after its shard is archived.
//!
//! They count as much as the file `checkpoint`. Replacing that file with an older one does not make the entries they
//! cover unsigned.

use std::path::PathBuf;

use audit::files::{self, CHECKPOINT};
use audit::journal_reader::JournalItem;
use audit::shards::LogShard;
use audit::{AuditEvent, Checkpoint, EventName, VerifierKey};

/// The last closing checkpoint that the key signed, if any, and its file. Faults in the others are left for the reader
/// of the entries to report.
pub(crate) fn last(shards: &[LogShard], key: &VerifierKey) -> Option<(PathBuf, Checkpoint)> {
    (0..shards.len()).rev().find_map(|at| {
        let note = note_before(&shards[at])?;
        let checkpoint = Checkpoint::open(&note, key).ok()?;

        let before = at.checked_sub(1).map(|before| &shards[before]);
        let file = before.map(|shard| shard.directory.join(CHECKPOINT));
        let holds_it = |path: &PathBuf| {
            files::read_if_exists(path).is_ok_and(|found| found.as_deref() == Some(&*note))
        };
        let in_journal = || format!("the checkpoint in {}", shards[at].path().display()).into();
        let path = file.filter(holds_it).unwrap_or_else(in_journal);
        Some((path, checkpoint))
    })
}

/// The note in the first entry of a shard.
fn note_before(shard: &LogShard) -> Option<String> {
    let mut reader = LogShard::open(&shard.directory).ok()?.into_reader().ok()?;
    match reader.read_next().ok()? {
        JournalItem::Entry(entry) if entry.event == Some(EventName::ShardOpened) => {
            match entry.event().ok()? {
                AuditEvent::ShardOpened { checkpoint, .. } => Some(checkpoint),
                _ => None,
            }
        }
        _ => None,
    }
}
