//! Finds key files, shares and plans where holders keep them. It looks at names only, and opens nothing.

use std::collections::{HashSet, VecDeque};
use std::path::{Path, PathBuf};

use quorum::{Holder, HolderSet};

use crate::keys::{HolderSecrets, paper};

/// Deep enough for `/run/media/USER/STICK/folder/file`.
const MAX_DEPTH: usize = 4;
/// The limit on entries searched under each location, so that a large home directory causes no delay.
const MAX_ENTRIES: usize = 20_000;

const ENDINGS: [&str; 3] = [".holder", ".share", ".toml"];

/// The files that a search has found. The nearest come first.
pub(crate) struct FileSearchResults(Vec<PathBuf>);

impl FileSearchResults {
    pub(crate) fn with_extension(&self, ending: &str) -> impl Iterator<Item = &Path> {
        let files = self.0.iter().map(PathBuf::as_path);
        files.filter(move |file| file.extension().is_some_and(|found| found == ending))
    }

    /// The shares that are named for this key's holder in `set`, and then those that somebody has renamed.
    pub(crate) fn shares_for(&self, key: &HolderSecrets, set: &HolderSet) -> Vec<&Path> {
        let own = set.holder_by_key(&key.public().sign_key);
        let is_renamed = |file: &Path| paper::parse_path(file).is_none();

        let mut shares = Vec::from_iter(self.with_extension("share"));
        shares.retain(|file| is_renamed(file) || is_named_for(file, set, own));
        shares.sort_by_key(|file| is_renamed(file));
        shares
    }
}

/// Searches the folders `near`, the current one, the home directory and removable media.
pub(crate) fn find_files<'a>(near: impl IntoIterator<Item = &'a Path>) -> FileSearchResults {
    let before_sudo = std::env::var_os("SUDO_USER").map(|user| Path::new("/home").join(user));
    let own = [Some(".".into()), std::env::home_dir(), before_sudo]
        .into_iter()
        .flatten();
    let near = near.into_iter().map(PathBuf::from);
    let places = near
        .chain(own)
        .chain(["/media", "/run/media", "/mnt"].map(PathBuf::from));

    let mut seen = HashSet::new();
    let files = places.flat_map(walk).filter(|file| {
        file.canonicalize()
            .is_ok_and(|real| real.is_file() && seen.insert(real))
    });
    FileSearchResults(files.collect())
}

fn walk(place: PathBuf) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut left = MAX_ENTRIES;
    let mut directories = VecDeque::from([(place, 1)]);
    while let Some((directory, depth)) = directories.pop_front().filter(|_| left > 0) {
        let mut entries: Vec<_> = directory
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .take(left)
            .collect();
        left -= entries.len();
        entries.sort_by_key(std::fs::DirEntry::file_name);

        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            // A file name on removable media must not send control characters to the terminal.
            if name.starts_with('.') || name.contains(char::is_control) {
                continue;
            }
            if ENDINGS.iter().any(|ending| name.ends_with(ending)) {
                found.push(entry.path());
            } else if depth < MAX_DEPTH && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                directories.push_back((entry.path(), depth + 1));
            }
        }
    }
    found
}

/// Whether a share's file name has this set, and the holder's index if that is known.
pub(crate) fn is_named_for(file: &Path, set: &HolderSet, holder: Option<&Holder>) -> bool {
    paper::parse_path(file).is_some_and(|name| {
        name.set_id == set.set_id() && holder.is_none_or(|holder| holder.index == name.index)
    })
}

/// The one copy among `files` of the share that `key` has in `set`. Copies with different names may have different
/// PINs, so only their holder can choose between them.
pub(crate) fn identify_share<'f>(
    files: &[&'f Path],
    key: &HolderSecrets,
    set: &HolderSet,
) -> Option<&'f Path> {
    let holder = set.holder_by_key(&key.public().sign_key)?;
    let mut own = files
        .iter()
        .filter(|file| is_named_for(file, set, Some(holder)));
    let first = own.next()?;
    own.all(|other| other.file_name() == first.file_name())
        .then_some(*first)
}
