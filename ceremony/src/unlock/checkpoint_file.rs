//! The holder's checkpoint file, which stores a [`HolderCheckpointFile`]: `NAME.holder.seen`, and the two files beside it.

use std::path::{Path, PathBuf};

use base::files::{self, DraftFile, FileError};
use holder::session::HolderCheckpointFile;

use super::checkpoint_history;

const DEALT_EXTENSION: &str = "dealt";

/// Why the `.seen` file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HolderCheckpointFileError {
    #[error("cannot use your checkpoint file")]
    File(#[from] FileError),
    #[error("your checkpoint file is damaged: {}", .0.display())]
    Damaged(PathBuf, #[source] serde_json::Error),
    #[error("line {} of {} is damaged", .1, .0.display())]
    DamagedLine(PathBuf, usize),
}

base::into_error!(HolderCheckpointFileError => |_| base::ExitKind::Failed);

impl HolderCheckpointFileError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::File(_) => Some(
                "pass a writable file with --seen, or set XDG_STATE_HOME to a writable directory",
            ),
            // The shell completes `--seen alice` to the holder's key.
            Self::Damaged(path, _) if !is_named_like_a_record(path) => Some(
                "keep that file, because it may be a key or a share. Pass --seen with your .seen file or with a \
                 new file name. If you use a new file, compare the manifest's hash with another holder's before \
                 you answer",
            ),
            Self::Damaged(..) => Some(
                "remove only that file; at the next request, compare the manifest's hash with another holder's \
                 before you answer",
            ),
            Self::DamagedLine(..) => {
                Some("copy the file, remove that line from the copy, and pass the copy")
            }
        }
    }
}

fn is_named_like_a_record(path: &Path) -> bool {
    path.extension()
        .is_some_and(|ending| ending == "seen" || ending == DEALT_EXTENSION)
}

/// The location of one holder's `.seen` file.
#[derive(Clone, Debug)]
pub struct HolderCheckpointStore {
    beside_key: PathBuf,
    /// The location to use if the file cannot be written beside the key, or if the holder names one.
    alternative: Option<PathBuf>,
    is_named: bool,
}

impl HolderCheckpointStore {
    /// `named` is the file passed with `--seen`. Without it, a key on a write-protected medium keeps its record in the
    /// user's state directory.
    #[must_use]
    pub fn for_key(key_file: &Path, named: Option<&Path>) -> Self {
        let beside_key = key_file.with_added_extension("seen");
        let usual = || Some(base::paths::user_state_dir()?.join(beside_key.file_name()?));
        Self {
            alternative: named.map(PathBuf::from).or_else(usual),
            is_named: named.is_some(),
            beside_key,
        }
    }

    /// Merges the records from both locations. For each authority the higher epoch wins, then the more recently written
    /// file. The new shares of both count.
    pub fn load(&self) -> Result<HolderCheckpointFile, HolderCheckpointFileError> {
        let mut paths = vec![&self.beside_key];
        paths.extend(
            self.alternative
                .iter()
                .filter(|path| self.is_named || path.exists()),
        );
        paths.sort_by_cached_key(|path| path.metadata().and_then(|facts| facts.modified()).ok());

        let mut seen = HolderCheckpointFile::default();
        for path in paths {
            seen.merge(Self::read(path)?);
        }
        Ok(seen)
    }

    /// Reads the record at `path`. A missing file counts as empty.
    pub fn read(path: &Path) -> Result<HolderCheckpointFile, HolderCheckpointFileError> {
        let mut seen = read(
            &path.with_added_extension(DEALT_EXTENSION),
            HolderCheckpointFile::from_dealt_json,
        )?;
        seen.merge(read(path, HolderCheckpointFile::from_json)?);
        Ok(seen)
    }

    /// Writes the record to `path`, each file atomically. The newest manifest is on the disk before the list of new shares
    /// loses the entry that it replaces.
    pub fn write(
        path: &Path,
        seen: &HolderCheckpointFile,
    ) -> Result<(), HolderCheckpointFileError> {
        replace(path, &seen.to_json())?;

        let beside = path.with_added_extension(DEALT_EXTENSION);
        if beside.exists() || seen.has_dealt() {
            replace(&beside, &seen.to_dealt_json())?;
        }
        Ok(())
    }

    pub fn save(&self, seen: &HolderCheckpointFile) -> Result<(), HolderCheckpointFileError> {
        let save = |path: &Path| {
            // The record may be the only copy of the note that it is about to replace.
            for record in [&Self::read(path).unwrap_or_default(), seen] {
                checkpoint_history::extend(path, record.notes())?;
            }
            Self::write(path, seen)
        };

        match &self.alternative {
            Some(named) if self.is_named => save(named),
            Some(usual) => save(&self.beside_key).or_else(|_| {
                usual.parent().map(files::create_directories).transpose()?;
                save(usual)
            }),
            None => save(&self.beside_key),
        }
    }
}

/// Root may lead a ceremony, and the holder must still be able to read her files when she answers from home.
pub(super) fn replace(path: &Path, contents: &[u8]) -> Result<(), FileError> {
    DraftFile::for_directory_owner(path, contents)?.replace()
}

fn read(
    path: &Path,
    parse: fn(&[u8]) -> serde_json::Result<HolderCheckpointFile>,
) -> Result<HolderCheckpointFile, HolderCheckpointFileError> {
    match files::read(path, HolderCheckpointFile::MAX_FILE_LEN) {
        Ok(bytes) => parse(&bytes)
            .map_err(|error| HolderCheckpointFileError::Damaged(path.to_owned(), error)),
        Err(FileError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
            Ok(HolderCheckpointFile::default())
        }
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_told_to_remove_a_key_that_was_named_as_the_record() {
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("alice.holder");
        std::fs::write(&key, "a key").unwrap();

        let error = HolderCheckpointStore::for_key(&key, Some(&key))
            .load()
            .unwrap_err();
        assert!(error.remedy().unwrap().starts_with("keep that file"));
    }

    #[test]
    fn a_missing_file_is_empty_and_a_damaged_one_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("alice.holder.seen");
        assert_eq!(
            HolderCheckpointStore::read(&path).unwrap(),
            HolderCheckpointFile::default()
        );

        std::fs::write(&path, "{").unwrap();
        let error = HolderCheckpointStore::read(&path).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("your checkpoint file is damaged: {}", path.display())
        );
    }
}
