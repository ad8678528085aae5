//! The backups in a folder: their names, their order, and how long they stay.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base::files::low_level;
use base::time::{Timestamp, unix_seconds};
use base::{Hash, Result};
use cli_support::InstanceKind;
use cli_support::instance_files::entries;
use server_support::backup_stamps::BackupStampFile;

const PREFIX: &str = "nightly-";
/// Only days with a backup count. So a clock that is years ahead counts for one day, and not for years.
const RETENTION_DAYS: usize = 30;
/// At least this many backups stay, even if a clock that was behind has dated them.
const MIN_RETAINED: usize = 7;
/// Beyond this many recent backups, only the first of each day stays. A script that adds customers creates thousands.
const THINNING_THRESHOLD: usize = 100;

/// The two files of one backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BackupSet {
    /// Both files' path, without their endings.
    stem: PathBuf,
    pub(crate) kind: InstanceKind,
}

impl BackupSet {
    /// The endings of the state and of the configuration.
    fn extensions(kind: InstanceKind) -> [&'static str; 2] {
        match kind {
            InstanceKind::Dta => ["backup", "config"],
            InstanceKind::Login => ["db", "config.age"],
        }
    }

    pub(crate) fn state_file(&self) -> PathBuf {
        self.stem
            .with_added_extension(Self::extensions(self.kind)[0])
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.stem
            .with_added_extension(Self::extensions(self.kind)[1])
    }

    /// The set to which either file belongs.
    pub(crate) fn from_file(file: &Path) -> Option<Self> {
        let name = file.file_name()?.to_str()?;
        let (stem, ending) = name.split_once('.').filter(|_| name.starts_with(PREFIX))?;
        let mut kinds = [InstanceKind::Dta, InstanceKind::Login].into_iter();
        Some(Self {
            kind: kinds.find(|kind| Self::extensions(*kind).contains(&ending))?,
            stem: file.with_file_name(stem),
        })
    }

    /// Each set of which `folder` has a file, the oldest first.
    pub(crate) fn list(folder: &Path) -> Result<Vec<Self>> {
        let mut all = Vec::from_iter(
            entries(folder)?
                .iter()
                .filter_map(|file| Self::from_file(file)),
        );
        all.sort();
        all.dedup();
        Ok(all)
    }

    pub(crate) fn hashes(&self) -> Result<[Hash; 2]> {
        Ok([
            super::hash_file(&self.state_file())?,
            super::hash_file(&self.config_file())?,
        ])
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.state_file().exists() && self.config_file().exists()
    }

    /// The set that a stamp names. The empty stamp of release 0.5.0 stands for the last complete set before it.
    pub(crate) fn from_stamp(stamp: BackupStampFile, folder: &Path) -> Option<Self> {
        if let Some(stamped) = stamp.read(folder) {
            return Self::from_file(&folder.join(stamped.backup));
        }

        let stamped_at = modified(&stamp.path(folder))?;
        let is_before =
            |set: &Self| modified(&set.config_file()).is_some_and(|it| it <= stamped_at);
        Self::list(folder).ok()?.into_iter().rfind(is_before)
    }

    /// Whether the backup that a restore would take has stopped before its stamp, so that the log's copy may not reach
    /// up to it.
    pub(crate) fn is_newest_unstamped(folder: &Path) -> bool {
        let newest = Self::list(folder).unwrap_or_default().pop();
        newest > Self::from_stamp(BackupStampFile::LastBackup, folder)
    }

    /// A set whose name sorts after all others, even after one from a clock that was ahead.
    pub(super) fn next(folder: &Path, kind: InstanceKind) -> Result<Self> {
        let last = Self::list(folder)?.iter().filter_map(Self::time).max();
        let time = unix_seconds().max(last.map_or(0, |last| last + 1));
        Ok(Self {
            stem: folder.join(format!("{PREFIX}{}", file_timestamp(time))),
            kind,
        })
    }

    /// The time in the set's name, in Unix seconds.
    pub(super) fn time(&self) -> Option<u64> {
        let dated = self.stem.file_name()?.to_str()?.strip_prefix(PREFIX)?;
        let (hour, rest) = dated.split_at_checked("2027-03-02T09".len())?;
        let (minute, second) = rest.split_at_checked(2)?;
        let time: Timestamp = format!("{hour}:{minute}:{second}.000Z").parse().ok()?;
        Some(time.unix_seconds())
    }

    /// Removes the backups that are past their retention. Call this only after a new backup has succeeded.
    pub(super) fn prune(folder: &Path) {
        let today = unix_seconds() / 86_400;

        // Complete and incomplete sets are counted separately. A login service without a recovery key has no complete
        // set.
        let (complete, others): (Vec<_>, Vec<_>) = Self::list(folder)
            .unwrap_or_default()
            .into_iter()
            .partition(Self::is_complete);
        for sets in [complete, others] {
            let written = sets.iter().filter_map(Self::written_on);
            let past_days = BTreeSet::from_iter(written.filter(|day| *day < today));
            let oldest_kept = past_days.into_iter().nth_back(RETENTION_DAYS - 1);

            let mut days = BTreeSet::new();
            for (set, newer) in sets.iter().zip((0..sets.len()).rev()) {
                let is_old = set.written_on().is_some_and(|day| Some(day) < oldest_kept);
                let is_first_of_its_day = days.insert(set.day());
                if newer >= MIN_RETAINED && is_old
                    || newer >= THINNING_THRESHOLD && !is_first_of_its_day
                {
                    set.remove();
                }
            }
        }
    }

    /// The set's day by its name and by its file. A wrong clock can spoil the first, and a copy the second.
    fn day(&self) -> [Option<u64>; 2] {
        [self.time().map(|time| time / 86_400), self.written_on()]
    }

    fn written_on(&self) -> Option<u64> {
        let written = modified(&self.state_file())?.duration_since(SystemTime::UNIX_EPOCH);
        Some(written.ok()?.as_secs() / 86_400)
    }

    /// The configuration goes first, so that no set seems whole without its state. A file that stays is tried again at
    /// the next backup.
    fn remove(&self) {
        let _ = low_level::remove_if_exists(&self.config_file())
            .and_then(|()| fs::remove_file(self.state_file()));
    }
}

/// Formats a time for a file name, as in `2027-03-02T091407`.
pub(super) fn file_timestamp(seconds: u64) -> String {
    Timestamp::from_unix_millis(seconds * 1_000).to_string()[..19].replace(':', "")
}

fn modified(file: &Path) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Adds a set that seems to be from this day, counted from 1970.
    fn add(folder: &Path, day: u64, is_whole: bool) -> BackupSet {
        let set = BackupSet::next(folder, InstanceKind::Dta).unwrap();
        let state = fs::File::create(set.state_file()).unwrap();
        let written = SystemTime::UNIX_EPOCH + Duration::from_secs(day * 86_400);
        state.set_modified(written).unwrap();
        if is_whole {
            fs::write(set.config_file(), "").unwrap();
        }
        set
    }

    #[test]
    fn backups_under_a_clock_that_is_years_ahead_push_no_others_out() {
        let folder = tempfile::tempdir().unwrap();
        let days = (0..29).chain([unix_seconds() / 86_400; 10]);
        let made = Vec::from_iter(days.map(|day| add(folder.path(), day, true)));

        BackupSet::prune(folder.path());
        assert_eq!(BackupSet::list(folder.path()).unwrap(), made);
    }

    #[test]
    fn failed_backups_do_not_crowd_out_the_last_whole_ones() {
        let folder = tempfile::tempdir().unwrap();
        let made = Vec::from_iter((0..64).map(|day| add(folder.path(), day, day < 32)));

        BackupSet::prune(folder.path());
        assert_eq!(
            BackupSet::list(folder.path()).unwrap(),
            [&made[2..32], &made[34..]].concat()
        );
    }
}
