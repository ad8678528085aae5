//! The backups in a folder: their names, their order, and how long they stay.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base::error::ErrorContext;
use base::files::{self, FileVisibility, low_level};
use base::time::{Timestamp, unix_seconds};
use base::{Hash, Hex, Result};
use cli_support::InstanceKind;
use cli_support::instance_files::{create_error, entries};
use server_support::backup_stamps::BackupStampFile;

use super::index::{BackupId, BackupIndex, MAX_INDEX_LEN, SignedIndex};
use crate::facts;

pub(super) const PREFIX: &str = "nightly-";
/// Only days with a backup count. So a clock that is years ahead counts for one day, and not for years.
const RETENTION_DAYS: usize = 30;
/// At least this many backups stay, even if a clock that was behind has dated them.
const MIN_RETAINED: usize = 7;
/// Beyond this many recent backups, only the first of each day stays. A script that adds customers creates thousands.
const THINNING_THRESHOLD: usize = 100;

/// The files of one backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BackupSet {
    /// The files' path, without their endings.
    stem: PathBuf,
    pub(crate) kind: InstanceKind,
}

impl BackupSet {
    /// The endings of the state, the configuration and the index.
    fn extensions(kind: InstanceKind) -> [&'static str; 3] {
        match kind {
            InstanceKind::Dta => ["backup", "config", "index"],
            InstanceKind::Login => ["db", "config.age", "db.index"],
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

    pub(crate) fn index_file(&self) -> PathBuf {
        self.stem
            .with_added_extension(Self::extensions(self.kind)[2])
    }

    /// While this file exists, retention leaves the backup alone.
    pub(super) fn keep_file(&self) -> PathBuf {
        self.stem.with_added_extension("keep")
    }

    pub(crate) fn folder(&self) -> &Path {
        low_level::parent_directory(&self.stem)
    }

    /// The set of this name in another folder.
    pub(crate) fn in_folder(&self, folder: &Path) -> Self {
        Self {
            stem: folder.join(super::file_name(&self.stem)),
            kind: self.kind,
        }
    }

    /// The time in the set's name, as text.
    pub(super) fn dated(&self) -> &str {
        let name = self.stem.file_name().and_then(|it| it.to_str());
        name.map_or("", |it| &it[PREFIX.len()..])
    }

    /// The set to which a file belongs.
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

    /// Whether the set has its state and its configuration.
    pub(crate) fn is_complete(&self) -> Result<bool> {
        Ok(facts::exists(&self.state_file())? && facts::exists(&self.config_file())?)
    }

    fn index_bytes(&self) -> Result<Option<Vec<u8>>> {
        let file = self.index_file();
        facts::if_present(&file, low_level::read_regular(&file, MAX_INDEX_LEN))
    }

    pub(crate) fn read_index(&self) -> Result<Option<SignedIndex>> {
        let parsed = self.index_bytes()?.map(|bytes| SignedIndex::parse(&bytes));
        (parsed.transpose()).context(format!("cannot use {}", self.index_file().display()))
    }

    /// `None` also for the part of an index that an interrupted copy has left.
    fn intact_index(&self) -> Result<Option<BackupIndex>> {
        let bytes = self.index_bytes()?;
        Ok(bytes.and_then(|bytes| Some(SignedIndex::parse(&bytes).ok()?.index)))
    }

    pub(crate) fn newest_indexed(folder: &Path) -> Result<Option<(Self, BackupIndex)>> {
        for set in Self::list(folder)?.into_iter().rev() {
            if let Some(index) = set.intact_index()? {
                return Ok(Some((set, index)));
            }
        }
        Ok(None)
    }

    /// Begins the hash of the configuration, which names the state, or else of the state. `None` for a part of a backup.
    pub(super) fn id(&self) -> Result<Option<BackupId>> {
        let hash = match self.intact_index()? {
            Some(index) => index.config.unwrap_or(index.state),
            None if self.is_complete()? => super::hash_file(&self.config_file())?,
            None => return Ok(None),
        };
        Ok(hash.0.first_chunk().copied().map(Hex))
    }

    /// Whether `folder` has this backup of another folder, or once had it.
    pub(crate) fn is_known_in(&self, folder: &Path) -> Result<bool> {
        let id = self.id()?;
        let newest = Self::newest_indexed(folder)?;
        let earlier = newest.and_then(|(_, index)| index.earlier.get(self.dated()).copied());
        Ok(id.is_some() && (earlier == id || self.in_folder(folder).id()? == id))
    }

    /// The index of this new backup, with all that it inherits from the folder.
    pub(super) fn begin_index(&self, fingerprint: Hash) -> Result<BackupIndex> {
        let newest = Self::newest_indexed(self.folder())?;
        let (mut earlier, logs) = newest.map_or_default(|(_, it)| (it.earlier, it.logs));
        for set in Self::list(self.folder())? {
            // A restore may have put another backup under a known name.
            if !earlier.contains_key(set.dated()) || facts::exists(&set.keep_file())? {
                earlier.extend(set.id()?.map(|id| (set.dated().to_owned(), id)));
            }
        }

        Ok(BackupIndex {
            state: super::hash_file(&self.state_file())?,
            config: None,
            fingerprint,
            earlier,
            logs,
            records: Default::default(),
        })
    }

    /// Exempts the backups from retention that this one, which is being restored, does not descend from. They may be
    /// the last ones with some key. If there are any, this one stays too, since no later index may name its log.
    pub(super) fn keep_other_branches(&self) -> Result {
        let index = self.intact_index()?;
        let mut others = Self::list(self.folder())?;
        others.retain(|set| match &index {
            Some(index) => set != self && !index.earlier.contains_key(set.dated()),
            None => set > self,
        });

        for set in others.iter().chain(others.first().map(|_| self)) {
            if set.id()?.is_some() && !facts::exists(&set.keep_file())? {
                files::create(&set.keep_file(), b"", FileVisibility::Secret)?;
            }
        }
        Ok(())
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
        Self::next_after(folder, kind, None)
    }

    fn next_after(folder: &Path, kind: InstanceKind, other: Option<&Self>) -> Result<Self> {
        let last = (Self::list(folder)?.iter().chain(other))
            .filter_map(Self::time)
            .max();
        let time = unix_seconds().max(last.map_or(0, |last| last + 1));
        Ok(Self {
            stem: folder.join(format!("{PREFIX}{}", file_timestamp(time))),
            kind,
        })
    }

    /// Gives the set a later name than any in its folder, and than `other`. It always has all its files under one name.
    pub(super) fn rename_past(&self, other: &Self) -> Result {
        let new = Self::next_after(self.folder(), self.kind, Some(other))?;
        for (from, to) in self.files().iter().zip(new.files()).rev() {
            facts::if_present(from, std::fs::hard_link(from, to))?;
        }
        self.remove().map_err(create_error(self.folder()))
    }

    /// The time in the set's name, in Unix seconds.
    pub(super) fn time(&self) -> Option<u64> {
        let (hour, rest) = self.dated().split_at_checked("2027-03-02T09".len())?;
        let (minute, second) = rest.split_at_checked(2)?;
        let time: Timestamp = format!("{hour}:{minute}:{second}.000Z").parse().ok()?;
        Some(time.unix_seconds())
    }

    /// The backups that are past their retention, oldest first.
    pub(super) fn expired(folder: &Path) -> Result<Vec<Self>> {
        let today = unix_seconds() / 86_400;

        // Complete and incomplete sets are counted separately. A login service without a recovery key has no complete
        // set.
        let (mut complete, mut others, mut expired) = (Vec::new(), Vec::new(), Vec::new());
        for set in Self::list(folder)? {
            match set.is_complete()? {
                _ if facts::exists(&set.keep_file())? => {}
                true => complete.push(set),
                false => others.push(set),
            }
        }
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
                    expired.push(set.clone());
                }
            }
        }
        Ok(expired)
    }

    /// The set's day by its name and by its file. A wrong clock can spoil the first, and a copy the second.
    fn day(&self) -> [Option<u64>; 2] {
        [self.time().map(|time| time / 86_400), self.written_on()]
    }

    /// The day on which the state was written, counted from 1970.
    pub(super) fn written_on(&self) -> Option<u64> {
        let written = modified(&self.state_file())?.duration_since(SystemTime::UNIX_EPOCH);
        Some(written.ok()?.as_secs() / 86_400)
    }

    /// The index comes first, because it must not outlast the other files.
    fn files(&self) -> [PathBuf; 3] {
        [self.index_file(), self.config_file(), self.state_file()]
    }

    pub(super) fn remove(&self) -> std::io::Result<()> {
        (self.files().iter()).try_for_each(|file| low_level::remove_if_exists(file))
    }
}

/// Formats a time for a file name, as in `2027-03-02T091407`.
fn file_timestamp(seconds: u64) -> String {
    Timestamp::from_unix_millis(seconds * 1_000).to_string()[..19].replace(':', "")
}

fn modified(file: &Path) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;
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
        days.for_each(|day| drop(add(folder.path(), day, true)));
        assert_eq!(BackupSet::expired(folder.path()).unwrap(), []);
    }

    #[test]
    fn failed_backups_do_not_crowd_out_the_last_whole_ones() {
        let folder = tempfile::tempdir().unwrap();
        let made = Vec::from_iter((0..64).map(|day| add(folder.path(), day, day < 32)));

        assert_eq!(
            BackupSet::expired(folder.path()).unwrap(),
            [&made[..2], &made[32..34]].concat()
        );
    }
}
