//! The backups in a folder: their names, their order, and how long they stay.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use base::files::raw;
use base::time::{Timestamp, unix_seconds};
use base::{Hash, Result};
use service::backups::Stamp;
use site::Kind;
use site::files::entries;

const PREFIX: &str = "nightly-";
const KEPT_FOR: Duration = Duration::from_secs(30 * 86_400);
/// So many backups stay whatever the clock says.
const ALWAYS_KEPT: usize = 7;
/// Before so many backups, only the first of each day stays. A script that adds customers makes thousands.
const UNTHINNED: usize = 100;

/// The two files of one backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Set {
    /// Both files' path, without their endings.
    stem: PathBuf,
    pub(crate) kind: Kind,
}

impl Set {
    /// The endings of the state and of the configuration.
    fn endings(kind: Kind) -> [&'static str; 2] {
        match kind {
            Kind::Dta => ["backup", "config"],
            Kind::Login => ["db", "config.age"],
        }
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.stem.with_added_extension(Self::endings(self.kind)[0])
    }

    pub(crate) fn configuration(&self) -> PathBuf {
        self.stem.with_added_extension(Self::endings(self.kind)[1])
    }

    /// The set to which either file belongs.
    pub(crate) fn of(file: &Path) -> Option<Self> {
        let name = file.file_name()?.to_str()?;
        let (stem, ending) = name.split_once('.').filter(|_| name.starts_with(PREFIX))?;
        let mut kinds = [Kind::Dta, Kind::Login].into_iter();
        Some(Self {
            kind: kinds.find(|kind| Self::endings(*kind).contains(&ending))?,
            stem: file.with_file_name(stem),
        })
    }

    /// Each set of which `folder` has a file, the oldest first.
    pub(crate) fn all_in(folder: &Path) -> Vec<Self> {
        let mut all = Vec::from_iter(entries(folder).iter().filter_map(|file| Self::of(file)));
        all.sort();
        all.dedup();
        all
    }

    pub(crate) fn hashes(&self) -> Result<[Hash; 2]> {
        Ok([
            super::hash_of(&self.state())?,
            super::hash_of(&self.configuration())?,
        ])
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.state().exists() && self.configuration().exists()
    }

    /// The set that a stamp vouches for. The empty stamp of release 0.5.0 stands for the last whole set before it.
    pub(crate) fn stamped(stamp: Stamp, folder: &Path) -> Option<Self> {
        if let Some(stamped) = stamp.read(folder) {
            return Self::of(&folder.join(stamped.backup));
        }
        let stamped_at = modified(&stamp.path(folder))?;
        let is_before =
            |set: &Self| modified(&set.configuration()).is_some_and(|it| it <= stamped_at);
        Self::all_in(folder).into_iter().rfind(is_before)
    }

    /// A set whose name sorts after all others, even after one from a clock that was ahead.
    pub(super) fn next(folder: &Path, kind: Kind) -> Self {
        let last = Self::all_in(folder).iter().filter_map(Self::time).max();
        let time = unix_seconds().max(last.map_or(0, |last| last + 1));
        Self {
            stem: folder.join(format!("{PREFIX}{}", dated(time))),
            kind,
        }
    }

    /// The time in the set's name, in Unix seconds.
    fn time(&self) -> Option<u64> {
        let dated = self.stem.file_name()?.to_str()?.strip_prefix(PREFIX)?;
        let (hour, rest) = dated.split_at_checked("2027-03-02T09".len())?;
        let (minute, second) = rest.split_at_checked(2)?;
        let time: Timestamp = format!("{hour}:{minute}:{second}.000Z").parse().ok()?;
        Some(time.unix_seconds())
    }

    /// Call this only after a new backup has succeeded.
    pub(super) fn drop_old(folder: &Path) {
        let is_old = |set: &Self| {
            let age = modified(&set.state()).and_then(|time| time.elapsed().ok());
            age.is_some_and(|age| age > KEPT_FOR)
        };

        // Each sort counts by itself. A login without a recovery key has no whole set.
        let (whole, others): (Vec<_>, Vec<_>) =
            Self::all_in(folder).into_iter().partition(Self::is_whole);
        for sets in [whole, others] {
            let mut days = BTreeSet::new();
            for (set, newer) in sets.iter().zip((0..sets.len()).rev()) {
                let is_first_of_its_day = days.insert(set.day());
                if newer >= ALWAYS_KEPT && is_old(set) || newer >= UNTHINNED && !is_first_of_its_day
                {
                    set.remove();
                }
            }
        }
    }

    /// The set's day by its name and by its file. A wrong clock can spoil the first, and a copy the second.
    fn day(&self) -> [Option<u64>; 2] {
        let written = modified(&self.state())
            .and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        [self.time(), written.map(|it| it.as_secs())].map(|seconds| Some(seconds? / 86_400))
    }

    /// The configuration goes first, so that no set seems whole without its state. A file that stays is tried again at
    /// the next backup.
    fn remove(&self) {
        let _ = raw::remove_if_there(&self.configuration())
            .and_then(|()| fs::remove_file(self.state()));
    }
}

/// `2027-03-02T091407`
pub(super) fn dated(seconds: u64) -> String {
    Timestamp::from_unix_millis(seconds * 1_000).to_string()[..19].replace(':', "")
}

fn modified(file: &Path) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Adds a set that seems to be from 1970.
    fn add(folder: &Path, is_whole: bool) -> Set {
        let set = Set::next(folder, Kind::Dta);
        let state = fs::File::create(set.state()).unwrap();
        state.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        if is_whole {
            fs::write(set.configuration(), "").unwrap();
        }
        set
    }

    #[test]
    fn failed_backups_do_not_crowd_out_the_last_whole_ones() {
        let folder = tempfile::tempdir().unwrap();
        let made = Vec::from_iter((0..18).map(|number| add(folder.path(), number < 9)));

        Set::drop_old(folder.path());
        assert_eq!(
            Set::all_in(folder.path()),
            [&made[2..9], &made[11..]].concat()
        );
    }
}
