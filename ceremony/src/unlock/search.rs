//! Finds key and share files where holders keep them. It looks at names only, and opens nothing.

use std::collections::{HashSet, VecDeque};
use std::path::{Path, PathBuf};

/// Deep enough for `/run/media/USER/STICK/folder/file`.
const DEEPEST: usize = 4;
/// The limit on entries searched under each location, so that a large home directory causes no delay.
const MOST_ENTRIES: usize = 20_000;

/// Files called `*.holder` or `*.share`: here, in the home directory, and on removable media. The nearest come first.
pub(super) fn files() -> Vec<PathBuf> {
    let before_sudo = std::env::var_os("SUDO_USER").map(|user| Path::new("/home").join(user));
    let own = [Some(".".into()), std::env::home_dir(), before_sudo]
        .into_iter()
        .flatten();
    let places = own.chain(["/media", "/run/media", "/mnt"].map(PathBuf::from));
    let mut seen = HashSet::new();
    places
        .flat_map(below)
        .filter(|file| {
            file.canonicalize()
                .is_ok_and(|real| real.is_file() && seen.insert(real))
        })
        .collect()
}

fn below(place: PathBuf) -> Vec<PathBuf> {
    let (mut found, mut left) = (Vec::new(), MOST_ENTRIES);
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
            if name.ends_with(".holder") || name.ends_with(".share") {
                found.push(entry.path());
            } else if depth < DEEPEST && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                directories.push_back((entry.path(), depth + 1));
            }
        }
    }
    found
}
