//! Writes files atomically, and never over another file.
//!
//! A new file is written under a temporary name in the same directory and synced. It is linked to its final name only
//! if that name is still free. Then the directory is synced. A crash leaves the whole file or none. This module does
//! not interpret the contents, and never writes through an existing name. Root [does not follow](links) another user's
//! link on the way there either.

pub mod links;
pub mod low_level;

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use self::links::PinnedPath;
use self::low_level::parent_directory;
use crate::text::{self, NotPlainText, ZeroizingText};

/// Who may read a file once it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileVisibility {
    /// Mode 0600: only the owner.
    Secret,
    /// Mode 0644: anybody.
    Public,
}

impl FileVisibility {
    fn mode(self) -> u32 {
        match self {
            Self::Secret => 0o600,
            Self::Public => 0o644,
        }
    }
}

/// Why a file could not be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The name is taken. The existing file is untouched.
    #[error("{} already exists and was not changed", .0.display())]
    Exists(PathBuf),
    #[error("cannot {verb} {}", path.display())]
    Io {
        /// `read`, `write` or `make`.
        verb: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} is larger than {limit} bytes", path.display())]
    TooLong {
        path: PathBuf,
        /// The size limit in bytes.
        limit: u64,
    },
    #[error("{}: {what}", path.display())]
    NotText { path: PathBuf, what: NotPlainText },
    /// The file contains a secret and is world-readable.
    #[error("{} contains a secret but has mode {mode:03o}: other users on this machine can read it", path.display())]
    Exposed { path: PathBuf, mode: u32 },
    /// The file contains a secret, and its group has more access than it needs.
    #[error("{} contains a secret but has mode {mode:03o}: its group can read or change it", path.display())]
    Shared { path: PathBuf, mode: u32 },
}

crate::into_error!(FileError => FileError::exit);

impl FileError {
    #[must_use]
    pub fn exit(&self) -> crate::ExitKind {
        match self {
            Self::Exists(_) => crate::ExitKind::Conflict,
            Self::Exposed { .. } | Self::Shared { .. } => crate::ExitKind::Refused,
            _ => crate::ExitKind::Failed,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Exists(_) => {
                Some("choose another name or directory; nothing is ever overwritten")
            }
            Self::Exposed { path, .. } => {
                Some(remedy_for_mounted_secret(path).unwrap_or("run chmod 600 on the file"))
            }
            Self::Shared { path, .. } => Some(remedy_for_mounted_secret(path).unwrap_or(
                "make the user who needs the file its owner and run chmod 600, or make root its owner and run chmod 640",
            )),
            Self::Io { verb, source, .. } => match source.kind() {
                io::ErrorKind::NotFound => {
                    Some("check the path: the file or directory does not exist")
                }
                io::ErrorKind::PermissionDenied => {
                    Some("check who owns the directory and the file")
                }
                io::ErrorKind::StorageFull => {
                    Some("free some disk space, then run this command again")
                }
                io::ErrorKind::InvalidInput | io::ErrorKind::InvalidFilename if *verb == "write" => {
                    Some("choose a short name with only letters, digits, dots and hyphens")
                }
                _ if *verb == "write" => Some("check the directory and its free space"),
                _ => None,
            },
            Self::NotText {
                what: NotPlainText::Malformed { .. },
                ..
            } => Some(
                "choose UTF-8 in your editor, or convert the file from the encoding that it has, such as with \
                 `iconv -f WINDOWS-1252 -t UTF-8`",
            ),
            Self::TooLong { .. } | Self::NotText { .. } => {
                Some("check that this is the file you meant")
            }
        }
    }

    pub(crate) fn io(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            verb,
            path: path.to_owned(),
            source,
        }
    }
}

/// Writes `contents` to the new file `path`. The file is durable on return.
///
/// # Errors
/// [`FileError::Exists`] when the name is taken, [`FileError::Io`] otherwise. Nothing is left behind in either case.
pub fn create(path: &Path, contents: &[u8], visibility: FileVisibility) -> Result<(), FileError> {
    ensure_absent(path)?;
    DraftFile::with_contents(path, contents, visibility)?.create()
}

/// Whether `path` leads to a file. Unlike [`Path::exists`], this does not take an error for "no".
pub fn exists(path: &Path) -> Result<bool, FileError> {
    Ok(unless_absent(path, path.metadata())?.is_some())
}

/// What has the name `path`, if anything. A link is not followed, so a broken one counts.
pub fn entry_at(path: &Path) -> Result<Option<std::fs::Metadata>, FileError> {
    unless_absent(path, path.symlink_metadata())
}

/// Turns the outcome of reading `path` into `None` if nothing is there.
pub fn unless_absent<T>(path: &Path, found: io::Result<T>) -> Result<Option<T>, FileError> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match found {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        found => found.map(Some).map_err(FileError::io("read", path)),
    }
}

/// Refuses a name that is taken, even by a broken link. Call it before the work whose result goes there.
pub fn ensure_absent(path: &Path) -> Result<(), FileError> {
    match path.symlink_metadata() {
        Ok(_) => Err(FileError::Exists(path.to_owned())),
        Err(_) => Ok(()),
    }
}

/// Checks that [`create`] could write a file of this length. Call it before a step that cannot be undone.
pub fn ensure_writable(path: &Path, length: usize) -> Result<(), FileError> {
    ensure_valid_name(path)?;
    DraftFile::with_contents(path, &vec![0; length], FileVisibility::Secret)?.sync()
}

/// Checks that the file system accepts the name: FAT forbids a colon, for example. It creates a temporary file whose
/// name contains that name, so a crash never leaves a file at `path` itself.
fn ensure_valid_name(path: &Path) -> Result<(), FileError> {
    let name = path.file_name().unwrap_or_default();
    let mut prefix = OsString::from(DraftFile::PREFIX);
    prefix.push(name);
    // A path that ends in `/` or `/.` cannot name a new file. `file_name` drops that ending, so restore the slash.
    let path_bytes = path.as_os_str().as_encoded_bytes();
    if !path_bytes.ends_with(name.as_encoded_bytes()) {
        prefix.push("/");
    }

    let pinned = PinnedPath::new(path).map_err(FileError::io("write", path))?;
    tempfile::Builder::new()
        .prefix(&prefix)
        .make_in(parent_directory(&pinned), |trial| File::create_new(trial))
        .map(drop)
        .map_err(FileError::io("write", path))
}

/// Creates the directory `path` and any missing parents, for the owner only. Its name is durable on return, even if it
/// already existed. Otherwise a power cut could lose it, along with what [`create`] wrote there.
pub fn create_directories(path: &Path) -> Result<(), FileError> {
    low_level::create_directories(path, low_level::NewFileOwner::Writer)
        .map_err(FileError::io("make", path))?;
    sync_directory(path)
}

/// Atomically replaces the contents of `path` with `contents`.
///
/// # Errors
/// [`FileError::Io`]. The old contents remain.
pub fn replace(path: &Path, contents: &[u8], visibility: FileVisibility) -> Result<(), FileError> {
    DraftFile::with_contents(path, contents, visibility)?.replace()
}

/// Like [`replace`], and keeps the mode of the file `like` and, where this user may, its owner. A service must still read
/// what root has changed. If `path` is a link, its target is replaced.
pub fn replace_like(path: &Path, contents: &[u8], like: &Path) -> Result<(), FileError> {
    let metadata = like.metadata().map_err(FileError::io("read", like))?;
    let path = match links::resolve(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => path.to_owned(),
        resolved => resolved.map_err(FileError::io("write", path))?,
    };
    let draft = DraftFile::with_contents(&path, contents, FileVisibility::Secret)?;

    let _ = std::os::unix::fs::fchown(draft.file(), Some(metadata.uid()), Some(metadata.gid()));
    let changed = draft.file().set_permissions(metadata.permissions());
    changed.map_err(|error| draft.write_error(error))?;

    draft.replace()
}

/// A file under a temporary name, for contents that come in parts. It is deleted unless it gets its final name.
#[derive(Debug)]
pub struct DraftFile {
    staged: tempfile::NamedTempFile,
    /// The final name. It is dropped after `staged`, whose path depends on it.
    target: PinnedPath,
    /// The final name as the caller knows it.
    path: PathBuf,
}

impl DraftFile {
    const PREFIX: &str = ".dta-";
    const RANDOM_CHARACTERS: usize = 6;

    /// The drafts in a directory. Killed commands have left them, unless a command is writing there now.
    #[must_use]
    pub fn leftovers_in(directory: &Path) -> Vec<PathBuf> {
        let is_a_draft = |entry: &std::fs::DirEntry| {
            let name = entry.file_name();
            let random = name.to_str().and_then(|it| it.strip_prefix(Self::PREFIX));
            random.is_some_and(|it| it.len() == Self::RANDOM_CHARACTERS)
                && entry.file_type().is_ok_and(|kind| kind.is_file())
        };

        let entries = directory.read_dir().into_iter().flatten().flatten();
        entries.filter(is_a_draft).map(|it| it.path()).collect()
    }

    /// An empty draft of `path`, in the same directory.
    pub fn new(path: &Path, visibility: FileVisibility) -> Result<Self, FileError> {
        // The error of `tempfile_in` would name the draft, which means nothing to the reader.
        let open = |draft: &Path| {
            let mut options = File::options();
            options.write(true).create_new(true).mode(visibility.mode());
            options.open(draft)
        };

        let target = PinnedPath::new(path).map_err(FileError::io("write", path))?;
        let staged = tempfile::Builder::new()
            .prefix(Self::PREFIX)
            .rand_bytes(Self::RANDOM_CHARACTERS)
            .make_in(parent_directory(&target), open)
            .map_err(FileError::io("write", path))?;

        let path = path.to_owned();
        Ok(Self {
            staged,
            target,
            path,
        })
    }

    fn with_contents(
        path: &Path,
        contents: &[u8],
        visibility: FileVisibility,
    ) -> Result<Self, FileError> {
        let draft = Self::new(path, visibility)?;
        let written = draft.file().write_all(contents);
        written.map_err(|error| draft.write_error(error))?;
        Ok(draft)
    }

    /// A whole draft with mode 0600. If root writes it, it belongs to the owner of its directory.
    pub fn for_directory_owner(path: &Path, contents: &[u8]) -> Result<Self, FileError> {
        let draft = Self::with_contents(path, contents, FileVisibility::Secret)?;
        let taken = low_level::NewFileOwner::DirectoryOwner.apply(draft.file(), &draft.target);
        taken.map_err(|error| draft.write_error(error))?;
        Ok(draft)
    }

    pub fn file(&self) -> &File {
        self.staged.as_file()
    }

    /// The error for a failed write to [`file`](Self::file).
    pub fn write_error(&self, error: io::Error) -> FileError {
        FileError::io("write", &self.path)(error)
    }

    /// Finishes like [`create`].
    pub fn create(self) -> Result<(), FileError> {
        self.sync()?;

        let Self {
            staged,
            target,
            path,
        } = self;
        staged
            .persist_noclobber(&target)
            .map(drop)
            .or_else(|failed| low_level::rename_to_new(failed.file.path(), &path))
            .map_err(|error| match error.kind() {
                io::ErrorKind::AlreadyExists => FileError::Exists(path.clone()),
                _ => FileError::io("write", &path)(error),
            })?;

        // A caller that is told of a failure must find no file: it may be a secret, and it blocks the next attempt.
        sync_directory(&path).inspect_err(|_| {
            let _ = std::fs::remove_file(&target);
        })
    }

    /// Finishes like [`replace`].
    pub fn replace(self) -> Result<(), FileError> {
        self.sync()?;
        let Self {
            staged,
            target,
            path,
        } = self;
        staged
            .persist(&target)
            .map_err(|failed| FileError::io("write", &path)(failed.error))?;
        sync_directory(&path)
    }

    fn sync(&self) -> Result<(), FileError> {
        self.file()
            .sync_all()
            .map_err(|error| self.write_error(error))
    }
}

/// Reads at most `limit` bytes; a longer file is refused.
pub fn read(path: &Path, limit: u64) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let file = File::open(path).map_err(FileError::io("read", path))?;
    read_from(&file, path, limit)
}

/// Like [`read`], for text that a person supplies. See [`text::decode`].
pub fn read_text(path: &Path, limit: u64) -> Result<ZeroizingText, FileError> {
    decode(path, &read(path, limit)?)
}

/// Like [`read_text`], for JSON that `dta` wrote on one line.
pub fn read_json(path: &Path, limit: u64) -> Result<ZeroizingText, FileError> {
    Ok(text::unwrap_json(&read_text(path, limit)?))
}

/// Like [`read`], with [`text::restore_age_armour`].
pub fn read_age(path: &Path, limit: u64) -> Result<Zeroizing<Vec<u8>>, FileError> {
    text::restore_age_armour(&read(path, limit)?).map_err(|what| FileError::NotText {
        path: path.to_owned(),
        what,
    })
}

/// Decodes bytes read from `path` as text.
pub fn decode(path: &Path, bytes: &[u8]) -> Result<ZeroizingText, FileError> {
    text::decode(bytes).map_err(|what| FileError::NotText {
        path: path.to_owned(),
        what,
    })
}

/// Like [`read`], for a secret file that a person made. Refuses a world-readable file.
///
/// # Errors
/// As [`read`], and [`FileError::Exposed`].
pub fn read_secret(path: &Path, limit: u64) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let file = File::open(path).map_err(FileError::io("read", path))?;
    match check_secret_permissions(path) {
        Err(error @ FileError::Exposed { .. }) => Err(error),
        _ => read_from(&file, path, limit),
    }
}

/// The check of a secret file: only its owner has access. If that is root, one group may read it too, which is how
/// root hands a secret to a service. A file that cannot be found passes, and fails when it is read.
///
/// # Errors
/// [`FileError::Exposed`], or the milder [`FileError::Shared`]. A service that once accepted such a file only warns of it.
pub fn check_secret_permissions(path: &Path) -> Result<(), FileError> {
    let Ok(metadata) = path.metadata() else {
        return Ok(());
    };

    let path = path.to_owned();
    let mode = metadata.mode() & 0o777;
    let for_the_group = if metadata.uid() == 0 { 0o030 } else { 0o070 };
    if mode & 0o007 != 0 {
        Err(FileError::Exposed { path, mode })
    } else if mode & for_the_group != 0 {
        Err(FileError::Shared { path, mode })
    } else {
        Ok(())
    }
}

/// How to hide a secret from other users if Kubernetes has mounted it, where `chmod` fails. Kubernetes keeps the files
/// of a volume behind the link `..data`.
pub fn remedy_for_mounted_secret(path: &Path) -> Option<&'static str> {
    path.with_file_name("..data").is_symlink().then_some(
        "set `defaultMode: 0440` on the secret's volume, and set the pod's `fsGroup` to one of this process's groups",
    )
}

/// Asks the system to drop the synced pages of `path` from the page cache, so the next read comes from the medium.
#[cfg(target_os = "linux")]
pub fn drop_page_cache(path: &Path) {
    if let Ok(file) = File::open(path) {
        // This is only advice. A file system that ignores it (tmpfs) has no other medium to read from.
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

fn read_from(file: &File, path: &Path, limit: u64) -> Result<Zeroizing<Vec<u8>>, FileError> {
    // A growing vector leaves copies of the secret behind, and wiping takes as long as the vector has room. So it gets
    // room for this file at once. A pipe reports no length, and gets room for the limit.
    let length = file.metadata().map_or(0, |metadata| metadata.len());
    let capacity = if length == 0 {
        limit
    } else {
        length.min(limit)
    };
    let mut bytes = Zeroizing::new(Vec::with_capacity(
        usize::try_from(capacity).unwrap_or(0) + 1,
    ));

    match low_level::read_limited(file, limit, &mut bytes) {
        Ok(()) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Err(FileError::TooLong {
            path: path.to_owned(),
            limit,
        }),
        Err(error) => Err(FileError::io("read", path)(error)),
    }
}

/// Makes the name `path` durable by syncing its parent directory.
pub fn sync_directory(path: &Path) -> Result<(), FileError> {
    low_level::sync_parent(path).map_err(FileError::io("write", parent_directory(path)))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_file_that_exists_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.share");
        create(&path, b"first", FileVisibility::Secret).unwrap();
        let error = create(&path, b"second", FileVisibility::Secret).unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with("x.share already exists and was not changed"),
            "{error}"
        );
        assert_eq!(std::fs::read(&path).unwrap(), b"first");
        assert_eq!(
            std::fs::read_dir(dir.path()).unwrap().count(),
            1,
            "no temporary file is left"
        );
    }

    #[test]
    fn the_early_check_refuses_a_name_that_cannot_be_created() {
        let dir = tempfile::tempdir().unwrap();
        for (name, remedy) in [
            ("reports/".to_owned(), "check the path"),
            ("reports/.".to_owned(), "check the path"),
            ("x".repeat(300), "choose a short name"),
            ("forbidden\0".to_owned(), "choose a short name"),
        ] {
            let path = dir.path().join(name);
            assert!(create(&path, b"x", FileVisibility::Public).is_err());
            let error = ensure_writable(&path, 1).unwrap_err();
            assert!(error.remedy().unwrap().starts_with(remedy), "{error}");
        }

        ensure_writable(&dir.path().join("report 10:30.json"), 1).unwrap();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn a_draft_leaves_a_file_that_appeared_meanwhile_and_leaves_nothing_itself() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        let drafts = [(); 2]
            .map(|()| DraftFile::with_contents(&path, b"late", FileVisibility::Secret).unwrap());
        create(&path, b"first", FileVisibility::Secret).unwrap();
        let [finished, dropped] = drafts;
        assert!(matches!(finished.create(), Err(FileError::Exists(_))));
        drop(dropped);
        assert_eq!(std::fs::read(&path).unwrap(), b"first");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn directories_are_made_with_those_above_them_for_the_owner_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a").join("b");
        create_directories(&path).unwrap();
        create_directories(&path).unwrap();
        for made in [dir.path().join("a"), path] {
            assert_eq!(std::fs::metadata(&made).unwrap().mode() & 0o777, 0o700);
        }
        let file = dir.path().join("file");
        create(&file, b"x", FileVisibility::Public).unwrap();
        let error = create_directories(&file.join("c")).unwrap_err();
        assert!(error.to_string().starts_with("cannot make "), "{error}");
    }

    #[test]
    fn secret_files_have_mode_0600() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        create(&path, b"secret", FileVisibility::Secret).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_secret_that_others_can_read_is_refused_with_a_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("passphrase");
        create(&path, b"secret", FileVisibility::Public).unwrap();
        let error = read_secret(&path, 100).unwrap_err();
        assert!(error.to_string().contains("has mode 644"), "{error}");
        assert_eq!(error.remedy(), Some("run chmod 600 on the file"));
    }

    #[test]
    fn a_file_that_is_too_long_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        create(&path, &[0; 11], FileVisibility::Public).unwrap();
        assert!(
            read(&path, 10)
                .unwrap_err()
                .to_string()
                .ends_with("is larger than 10 bytes")
        );
        assert_eq!(read(&path, 11).unwrap().len(), 11);
    }

    #[test]
    fn an_error_names_the_file_and_not_its_draft() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("missing/key");
        let error = create(&path, b"x", FileVisibility::Secret).unwrap_err();
        assert_eq!(
            crate::error::error_chain(&error),
            format!(
                "cannot write {}: No such file or directory (os error 2)",
                path.display()
            )
        );
    }
}
