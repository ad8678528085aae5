//! The log's files other than the journal: checkpoint, its copy in the anchor directory, reserve.

use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::files::low_level::{self, NewFileOwner};

use crate::note::MAX_NOTE_BYTES;
use crate::{Checkpoint, CheckpointError, LogOrigin};

/// The journal's name in the log's directory.
pub const JOURNAL: &str = "journal";
/// The copy of a journal that was deleted while its writer had it open.
pub(crate) const RESCUED: &str = "journal.rescued";
/// The latest checkpoint's name in the log's directory.
pub const CHECKPOINT: &str = "checkpoint";
/// The file that reserves space for the last entries on a full disk.
pub const RESERVE: &str = "reserve";

/// The path of a log's checkpoint in an anchor directory. Several logs may share the directory.
pub fn anchor_path(directory: &Path, origin: &LogOrigin) -> PathBuf {
    directory.join(format!("{}.checkpoint", origin.as_str().replace('/', "-")))
}

/// Replaces a file atomically and durably. The draft's ending `.new` is part of the log's format.
pub(crate) fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    low_level::rewrite(path, content, NewFileOwner::DirectoryOwner)
}

/// Writes a file that can be regenerated. After a power cut it may be old, new or damaged.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    low_level::rewrite_unsynced(path, content, NewFileOwner::DirectoryOwner)
}

/// Makes an untrusted path safe to print. On a terminal, some characters could rewrite the message.
pub fn printable_path(path: &Path) -> String {
    let is_plain = |c: char| {
        !c.is_control() && !matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let shown = |c: char| {
        if is_plain(c) {
            c
        } else {
            char::REPLACEMENT_CHARACTER
        }
    };

    path.display().to_string().chars().map(shown).collect()
}

/// Reads a small text file, or returns `None` if it does not exist.
pub fn read_if_exists(path: &Path) -> io::Result<Option<String>> {
    match low_level::read_regular(path, MAX_NOTE_BYTES as u64) {
        Ok(bytes) => String::from_utf8(bytes)
            .map(Some)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.utf8_error())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether one file is a prefix of another.
pub fn is_prefix_of(part: File, whole: &Path) -> io::Result<bool> {
    let mut part = BufReader::new(part);
    let mut whole = BufReader::new(low_level::open_regular(whole)?);
    let mut one = vec![0; 1 << 16];
    let mut other = vec![0; 1 << 16];

    loop {
        let count = part.read(&mut one)?;
        if count == 0 {
            return Ok(true);
        }
        match whole.read_exact(&mut other[..count]) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            outcome => outcome?,
        }
        if one[..count] != other[..count] {
            return Ok(false);
        }
    }
}

/// Ensures that the reserve exists and is fully allocated. A copied file may be sparse.
pub(crate) fn fill_reserve(path: &Path, bytes: u64) -> io::Result<()> {
    let is_whole =
        |found: Metadata| found.is_file() && found.len() == bytes && 512 * found.blocks() >= bytes;
    if fs::symlink_metadata(path).is_ok_and(is_whole) {
        return Ok(());
    }

    // Recreate the file, so as not to follow a link that somebody planted.
    low_level::remove_if_exists(path)?;
    let mut file = low_level::create_private(path)?;
    io::copy(&mut io::Read::take(io::repeat(0), bytes), &mut file)?;
    file.flush()?;
    file.sync_all()
}

/// Where the latest checkpoint is kept.
#[derive(Debug)]
pub(crate) struct CheckpointFiles {
    own: PathBuf,
    anchor: Option<AnchorFile>,
}

#[derive(Debug)]
struct AnchorFile {
    path: PathBuf,
    content: String,
    /// The content of the last attempted write. Even a failed write may have reached the disk.
    last_attempt: Option<String>,
}

impl CheckpointFiles {
    /// Starts from the files as found. `anchored` is the anchor copy's path and content.
    pub(crate) fn new(own: PathBuf, anchored: Option<(PathBuf, String)>) -> Self {
        let anchor = anchored.map(|(path, content)| AnchorFile {
            path,
            content,
            last_attempt: None,
        });
        Self { own, anchor }
    }

    /// Writes a new checkpoint to every location. Replaces the copy in the anchor directory only if it is the one that
    /// this log last wrote. Calls `before_access` with each file before touching it, because that file's disk may hang.
    pub(crate) fn store(
        &mut self,
        checkpoint: &Checkpoint,
        before_access: impl Fn(&Path),
    ) -> Result<(), CheckpointError> {
        let failed = |path: &Path| {
            let path = path.to_owned();
            |source| CheckpointError::Write { path, source }
        };

        if let Some(anchor) = &self.anchor {
            before_access(&anchor.path);
            let found = read_if_exists(&anchor.path).map_err(failed(&anchor.path))?;
            let Some(found) = found else {
                let path = anchor.path.clone();
                return Err(CheckpointError::AnchorMissing { path });
            };
            if found != anchor.content && Some(found) != anchor.last_attempt {
                return Err(CheckpointError::AnchorChanged {
                    path: anchor.path.clone(),
                });
            }
        }

        let note = checkpoint.note();
        before_access(&self.own);
        write_atomically(&self.own, note.as_bytes()).map_err(failed(&self.own))?;

        if let Some(anchor) = &mut self.anchor {
            before_access(&anchor.path);
            anchor.last_attempt = Some(note.to_owned());
            write_atomically(&anchor.path, note.as_bytes()).map_err(failed(&anchor.path))?;
            note.clone_into(&mut anchor.content);
        }

        Ok(())
    }
}
