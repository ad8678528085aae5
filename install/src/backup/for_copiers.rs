//! What a program that copies the backup folder needs: the right to read its files, and times that show a change.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use audit::files::CHECKPOINT;
use base::files::low_level;
use cli_support::instance_files::entries;
use cli_support::{Instance, OFFSITE_BACKUP_USER};
use server_support::backup_stamps::BackupStampFile;

use super::{BackupScope, LOG_DIR, VKEY_FILE};

/// How far a run of quick backups may push a time ahead. A time beyond that comes from a wrong clock, and is reset.
const MAX_LEAD: Duration = Duration::from_secs(24 * 3_600);

/// Lets the user who copies read everything at or below `path`. A file of another owner is left unchanged, and the
/// off-site copy then fails and names that file.
pub(super) fn grant_copiers_read(instance: &Instance, path: &Path, scope: BackupScope) {
    if let Some((_, group)) = instance.account(OFFSITE_BACKUP_USER).unwrap_or_default() {
        grant_group_read(path, group, scope, true);
    }
}

/// A directory gets its rights after its contents. So an incremental backup need not enter one that has them.
fn grant_group_read(path: &Path, group: u32, scope: BackupScope, is_top: bool) {
    // Changing a link's mode would change its target, which may be outside the folder.
    let Some(metadata) = path.symlink_metadata().ok().filter(|it| !it.is_symlink()) else {
        return;
    };
    let mode = metadata.mode() & 0o777 | if metadata.is_dir() { 0o050 } else { 0o040 };
    let is_granted = (metadata.gid(), metadata.mode() & 0o777) == (group, mode);

    if metadata.is_dir() && (is_top || !is_granted || scope == BackupScope::Full) {
        for entry in entries(path).unwrap_or_default() {
            grant_group_read(&entry, group, scope, false);
        }
    }

    if !is_granted {
        let _ = lchown(path, None, Some(group))
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)));
    }
}

/// The times of the files that a backup replaces with others of the same size.
///
/// rsync and its like skip a file whose size and second of modification are unchanged. Of two backups in one second,
/// they would keep the first one's stamp and checkpoint.
pub(super) struct ReplacedFileTimes(Vec<(PathBuf, SystemTime)>);

impl ReplacedFileTimes {
    /// Call this before the backup.
    pub(super) fn read(folder: &Path) -> Self {
        let files = [
            folder.join(LOG_DIR).join(CHECKPOINT),
            folder.join(VKEY_FILE),
            BackupStampFile::LastBackup.path(folder),
        ];
        let with_time = |file: PathBuf| modified(&file).map(|time| (file, time));
        Self(files.into_iter().filter_map(with_time).collect())
    }

    /// Dates each file at least a second after its predecessor. Call this after the backup.
    pub(super) fn advance(self) {
        for (file, before) in self.0 {
            let earliest = before + Duration::from_secs(1);
            if earliest < SystemTime::now() + MAX_LEAD
                && modified(&file).is_some_and(|time| time < earliest)
            {
                // The built-in copy compares contents, so it does not need this on a file system that refuses.
                let _ = low_level::open_regular(&file).and_then(|it| it.set_modified(earliest));
            }
        }
    }
}

fn modified(file: &Path) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    #[test]
    fn the_copier_gets_no_access_through_a_link_in_the_folder() {
        let machine = TestMachine::new();
        let backup = machine.write("folder/backup", "");
        let secret = machine.write("elsewhere/secret", "");
        std::os::unix::fs::symlink(machine.path("elsewhere"), machine.path("folder/link")).unwrap();

        grant_group_read(
            &machine.path("folder"),
            backup.metadata().unwrap().gid(),
            BackupScope::Full,
            true,
        );
        let modes = [backup, secret].map(|file| file.metadata().unwrap().mode() & 0o777);
        assert_eq!(modes, [0o640, 0o600]);
    }

    #[test]
    fn an_incremental_backup_enters_only_the_directories_that_the_copier_cannot_read_yet() {
        let machine = TestMachine::new();
        let folder = machine.path("folder");
        let group = machine
            .write("folder/old/first", "")
            .metadata()
            .unwrap()
            .gid();
        grant_group_read(&folder, group, BackupScope::Full, true);

        let files =
            ["old/second", "new/tile", "backup"].map(|name| machine.write(folder.join(name), ""));
        fs::set_permissions(folder.join("new"), Permissions::from_mode(0o700)).unwrap();
        grant_group_read(&folder, group, BackupScope::Incremental, true);
        let modes = files.map(|file| file.metadata().unwrap().mode() & 0o777);
        assert_eq!(modes, [0o600, 0o640, 0o640]);
    }

    #[test]
    fn two_backups_never_share_a_second_of_modification_and_a_wrong_clock_is_forgotten() {
        let machine = TestMachine::new();
        let stamp = BackupStampFile::LastBackup.path(&machine.root);
        let back_up = || {
            let times = ReplacedFileTimes::read(&machine.root);
            let _ = fs::remove_file(&stamp);
            machine.write(&stamp, "stamp");
            times.advance();
            stamp.metadata().unwrap().mtime()
        };
        let seconds = [back_up(), back_up(), back_up()];
        assert!(seconds.is_sorted_by(|earlier, later| earlier < later));

        let ahead = SystemTime::now() + 2 * MAX_LEAD;
        fs::File::open(&stamp).unwrap().set_modified(ahead).unwrap();
        back_up();
        assert!(modified(&stamp).unwrap() + MAX_LEAD < ahead);
    }
}
