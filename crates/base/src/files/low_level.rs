//! The steps of reading and writing a file, with the system's own errors. For code that has an error type of its own.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use super::links::{self, PinnedPath};

/// Who owns a file that root writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewFileOwner {
    Writer,
    /// The owner of the directory. A ceremony may run as root, and the service must read the file afterwards.
    DirectoryOwner,
}

impl NewFileOwner {
    /// Makes this the owner of a file that was just created for `path`.
    pub fn apply(self, file: &File, path: &Path) -> io::Result<()> {
        match self.other_than_root(path) {
            Some((user, group)) => fchown(file, Some(user), Some(group)),
            None => Ok(()),
        }
    }

    fn other_than_root(self, path: &Path) -> Option<(u32, u32)> {
        match self {
            Self::Writer => None,
            Self::DirectoryOwner => non_root_owner(parent_directory(path)),
        }
    }
}

/// Replaces a file atomically and durably, with mode 0600, by way of the draft `NAME.new`.
///
/// The draft's name is fixed, so the next write removes what a crash left. In return, the caller must make sure that
/// only one process writes at a time. Otherwise use [`replace`](super::replace).
pub fn rewrite(path: &Path, contents: &[u8], owner: NewFileOwner) -> io::Result<()> {
    let (draft, file) = write_draft(path, contents, owner)?;
    file.sync_all()?;
    rename(&draft, path)?;
    sync_parent(path)
}

/// Like [`rewrite`], for a file that can be regenerated. After a power cut it may be old, new or damaged.
pub fn rewrite_unsynced(path: &Path, contents: &[u8], owner: NewFileOwner) -> io::Result<()> {
    let (draft, _) = write_draft(path, contents, owner)?;
    rename(&draft, path)
}

fn write_draft(path: &Path, contents: &[u8], owner: NewFileOwner) -> io::Result<(PathBuf, File)> {
    let draft = path.with_added_extension("new");
    // The directory may be shared, so anything at the draft's path is removed, never opened.
    remove_if_exists(&draft)?;
    let mut file = create_private(&draft)?;
    file.write_all(contents)?;
    owner.apply(&file, path)?;
    Ok((draft, file))
}

/// Creates an empty file with mode 0600. Fails if the name is taken, even by a link.
pub fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&*PinnedPath::new(path)?)
}

/// Creates a directory with mode 0700. [`io::ErrorKind::AlreadyExists`] also means that the caller may use what is there.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let created = DirBuilder::new()
        .mode(0o700)
        .create(&*PinnedPath::new(path)?);
    if created.is_err() && path.exists() {
        links::resolve(path)?;
    }
    created
}

/// Durably creates the directory `path` and any missing parents, with mode 0700.
pub fn create_directories(path: &Path, owner: NewFileOwner) -> io::Result<()> {
    // A new directory is root's for a moment, and so would be a file that another thread created in it meanwhile.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = crate::sync::lock(&ONE_AT_A_TIME);
    create_missing(path, owner)
}

fn create_missing(path: &Path, owner: NewFileOwner) -> io::Result<()> {
    if path.is_dir() {
        return links::resolve(path).map(drop);
    }
    if let Some(above) = path.parent().filter(|above| !above.as_os_str().is_empty()) {
        create_missing(above, owner)?;
    }

    match create_directory(path) {
        // Another process has just made it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {
            return Ok(());
        }
        made => made?,
    }

    if let Some((user, group)) = owner.other_than_root(path) {
        lchown(&*PinnedPath::new(path)?, Some(user), Some(group))?;
    }
    sync_parent(path)
}

/// The contents of a directory, by name. A missing directory is empty, and so is a new file system with its `lost+found`.
pub fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listing => listing?
            .map(|entry| Ok(entry?.path()))
            .collect::<io::Result<_>>()?,
    };
    paths.retain(|path| !path.ends_with("lost+found"));
    paths.sort();
    Ok(paths)
}

/// Renames a file or a directory, and replaces what has the new name.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (PinnedPath::new(from)?, PinnedPath::new(to)?);
    fs::rename(&from, &to)
}

/// Renames a file, unless the new name is taken.
pub fn rename_to_new(from: &Path, to: &Path) -> io::Result<()> {
    let (old, new) = (PinnedPath::new(from)?, PinnedPath::new(to)?);
    match fs::hard_link(&old, &new) {
        Ok(()) => fs::remove_file(&old),
        Err(_) => reserve_and_rename(from, to),
    }
}

/// For a medium without hard links, such as exFAT. A crash between the two steps leaves an empty file.
fn reserve_and_rename(from: &Path, to: &Path) -> io::Result<()> {
    create_private(to)?;
    rename(from, to).inspect_err(|_| {
        let _ = remove_if_exists(to);
    })
}

pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    match PinnedPath::new(path).and_then(|pinned| fs::remove_file(&pinned)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// Removes a directory with all that it holds.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    fs::remove_dir_all(&*PinnedPath::new(path)?)
}

/// Makes a file, or the names in a directory, durable.
pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes the name `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    sync(parent_directory(path))
}

/// Makes a directory durable, with its name and all that it holds. Linux syncs the whole file system, because one call
/// is much faster than a sync of each of a log's tiles.
pub fn sync_tree(directory: &Path) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::fs::syncfs(File::open(directory)?)?;
    #[cfg(not(target_os = "linux"))]
    visit_tree(directory, &mut sync).and_then(|()| sync_parent(directory))?;
    Ok(())
}

/// Visits the regular files and directories under `directory`, and then `directory` itself.
#[cfg(any(test, not(target_os = "linux")))]
fn visit_tree(directory: &Path, visit: &mut impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            visit_tree(&path, visit)?;
        } else if metadata.is_file() {
            visit(&path)?;
        }
    }
    visit(directory)
}

/// The directory that holds `path`: `.` for a bare name.
pub fn parent_directory(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// The user and group of `directory`, if this process is root and another user owns the directory.
pub fn non_root_owner(directory: &Path) -> Option<(u32, u32)> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let metadata = fs::metadata(directory).ok()?;
    (metadata.uid() != 0).then(|| (metadata.uid(), metadata.gid()))
}

/// Opens a regular file for reading and refuses anything else. A directory from somebody else could contain a pipe,
/// which would block the reader.
pub fn open_regular(path: &Path) -> io::Result<File> {
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(nonblocking)
        .open(path)?;

    let metadata = file.metadata()?;
    let other = match (metadata.is_file(), metadata.is_dir()) {
        (true, _) => return Ok(file),
        (_, true) => "it is a directory, expected a file",
        _ => "it is a pipe or a device, expected a file",
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, other))
}

/// Reads a whole regular file of at most `limit` bytes. See [`open_regular`].
pub fn read_regular(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = open_regular(path)?;
    let length = file.metadata()?.len();
    let mut bytes = Vec::with_capacity(usize::try_from(length.min(limit)).unwrap_or_default() + 1);
    read_limited(&file, limit, &mut bytes)?;
    Ok(bytes)
}

/// Reads the file into `bytes`. More than `limit` bytes are [`io::ErrorKind::FileTooLarge`].
pub(super) fn read_limited(file: &File, limit: u64, bytes: &mut Vec<u8>) -> io::Result<()> {
    if file.take(limit + 1).read_to_end(bytes)? as u64 > limit {
        let message = format!("it has more than {limit} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sync_of_a_tree_reaches_its_deepest_file_and_reports_a_failure() {
        let dir = tempfile::tempdir().unwrap();
        let upwards = ["a/b/tile", "a/b", "a"].map(|name| dir.path().join(name));
        let [tile, inner, top] = &upwards;
        fs::create_dir_all(inner).unwrap();
        fs::write(tile, "hashes").unwrap();

        let mut synced = Vec::new();
        let mut record = |path: &Path| {
            synced.push(path.to_owned());
            sync(path)
        };
        visit_tree(top, &mut record).unwrap();
        assert_eq!(synced, upwards);

        let mut fail_at_the_tile = |path: &Path| fs::read_dir(path).map(drop);
        let failure = visit_tree(top, &mut fail_at_the_tile).unwrap_err();
        assert_eq!(failure.kind(), io::ErrorKind::NotADirectory);

        sync_tree(top).unwrap();
        let failure = sync_tree(&top.join("missing")).unwrap_err();
        assert_eq!(failure.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_new_file_system_and_a_missing_directory_are_empty() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("lost+found")).unwrap();
        assert!(entries(dir.path()).unwrap().is_empty());

        let file = dir.path().join("file");
        assert!(entries(&file).unwrap().is_empty());
        fs::write(&file, "").unwrap();
        assert!(entries(&file).is_err());
        assert_eq!(entries(dir.path()).unwrap(), [file]);
    }

    #[test]
    fn a_rename_overwrites_nothing_with_or_without_hard_links() {
        for rename in [rename_to_new, reserve_and_rename] {
            let dir = tempfile::tempdir().unwrap();
            let [draft, path, other] = ["draft", "a", "b"].map(|name| dir.path().join(name));
            fs::write(&draft, "first").unwrap();
            rename(&draft, &path).unwrap();
            assert!(rename(&draft, &other).is_err() && !other.exists());

            fs::write(&draft, "second").unwrap();
            let refusal = rename(&draft, &path).unwrap_err();
            assert_eq!(refusal.kind(), io::ErrorKind::AlreadyExists);
            assert_eq!(fs::read(&path).unwrap(), b"first");
        }
    }

    #[test]
    fn a_link_in_the_place_of_the_draft_is_removed_and_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let [path, draft, other] = ["a.b", "a.b.new", "other"].map(|name| dir.path().join(name));
        fs::write(&other, "precious").unwrap();
        std::os::unix::fs::symlink(&other, &draft).unwrap();
        rewrite(&path, b"new", NewFileOwner::Writer).unwrap();
        assert_eq!(read_regular(&path, 3).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read(&other).unwrap(), b"precious");
        assert!(draft.symlink_metadata().is_err());
    }
}
