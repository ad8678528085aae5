//! The off-site copy after a change, which reads and writes only what is new since the last copy.
//!
//! Each full backup is compared in full, and so is a backup that is copied a second time.

use std::path::Path;

use audit::Checkpoint;
use audit::files::{CHECKPOINT, JOURNAL, read_if_exists};
use audit::shards::SHARDS;
use audit::tile::{TILE_WIDTH, TileId};
use auditor::JournalTail;
use operator_protocol::log_names::AUDIT_DIR;
use server_support::backup_stamps::{BackupStamp, BackupStampFile};

use super::watchdog::Progress;
use super::{BackupSet, EARLIER_PREFIX, LOG_DIR, OLD_LOGS_DIR};

/// What an off-site copy is known to have, and the end of the journal that it lacks.
pub(super) struct Increment {
    pub(super) tail: JournalTail,
    pub(super) copied: CopiedFiles,
}

/// The files of an off-site copy that were read back before, and that no incremental backup changes.
pub(super) struct CopiedFiles {
    /// How many entries the copy's checkpoint covers.
    log_size: u64,
    /// The copy's last backup, by a relative path.
    last_set: BackupSet,
}

impl Increment {
    /// `None` unless the backup of `stamp` builds on the same full backup as the last recorded copy, which `copy` still is.
    pub(super) fn find(
        folder: &Path,
        copy: &Path,
        stamp: &BackupStamp,
        progress: &Progress,
    ) -> Option<Self> {
        let recorded = BackupStampFile::LastOffsiteCopy.read(folder)?;
        if stamp.base.as_deref() != Some(recorded.full_backup())
            || stamp.backup == recorded.backup
            || BackupStampFile::LastBackup.read(copy)?.sha256 != recorded.sha256
        {
            return None;
        }

        let (log, copied_log) = (folder.join(LOG_DIR), copy.join(LOG_DIR));
        // A link in the copy could lead back to this machine. A full copy refuses it.
        if copied_log.join(JOURNAL).is_symlink() {
            return None;
        }

        let note = read_if_exists(&copied_log.join(CHECKPOINT)).ok()??;
        let head = Checkpoint::head_in(&note)?;
        Some(Self {
            tail: JournalTail::open(&log, &copied_log, head, &|| progress.report())?,
            copied: CopiedFiles {
                log_size: head.size,
                last_set: BackupSet::from_file(Path::new(&recorded.backup))?,
            },
        })
    }
}

impl CopiedFiles {
    /// `path` is a file or a directory, relative to `folder` and to `copy`. The journal counts, since only its tail is new.
    pub(super) fn contains(&self, path: &Path, folder: &Path, copy: &Path) -> bool {
        if let Ok(in_log) = path.strip_prefix(LOG_DIR) {
            let is_copied =
                |tile: TileId| tile.width == TILE_WIDTH && tile.min_log_size() <= self.log_size;
            return in_log == Path::new(JOURNAL)
                || in_log == Path::new(SHARDS)
                || TileId::from_path(in_log).is_some_and(is_copied);
        }

        if let Some(set) = BackupSet::from_file(path) {
            return set <= self.last_set && folder.join(path).exists() && copy.join(path).exists();
        }

        // A newly archived shard stays in the log's copy until the next full backup.
        let name = path.to_string_lossy();
        [AUDIT_DIR, OLD_LOGS_DIR].contains(&&*name) || name.starts_with(EARLIER_PREFIX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    #[test]
    fn only_what_both_sides_have_and_no_backup_changes_counts_as_copied() {
        let machine = TestMachine::new();
        let [pruned, lost, last, new] =
            [1, 2, 3, 4].map(|day| format!("nightly-2027-03-0{day}T020000.backup"));
        for (side, sets) in [
            ("folder", [&lost, &last, &new]),
            ("copy", [&pruned, &last, &new]),
        ] {
            for set in sets {
                machine.write(Path::new(side).join(set), "");
            }
        }
        let copied = CopiedFiles {
            log_size: 600,
            last_set: BackupSet::from_file(Path::new(&last)).unwrap(),
        };
        let contains = |path: &&str| {
            copied.contains(
                Path::new(path),
                &machine.path("folder"),
                &machine.path("copy"),
            )
        };

        let old = [
            last.as_str(),
            "log/tile/0/001",
            "log/tile/entries/000",
            "log/shards",
            "audit",
            "old-logs",
        ];
        assert_eq!(old.iter().find(|path| !contains(path)), None);
        let others = [
            pruned.as_str(),
            &lost,
            &new,
            "log",
            "log/checkpoint",
            "log/tile/0/002",
            "log/tile/0/002.p/88",
            "log/tile/1/000",
            "last-backup",
        ];
        assert_eq!(others.into_iter().find(contains), None);
    }
}
