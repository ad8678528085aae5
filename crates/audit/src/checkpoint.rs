//! Checkpoints: signed tree heads in the format of c2sp.org/tlog-checkpoint.

use std::io;
use std::path::Path;

use base::files::low_level;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::note::{MAX_NOTE_BYTES, SignedNoteError};
use crate::{AuditLog, Hash, LogOrigin, TreeHead, VerifierKey};

/// A tree head signed by the log's key, with its signed note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    head: TreeHead,
    note: String,
}

impl Checkpoint {
    /// Reads a signed note and checks its signature and its origin.
    pub fn open(note: &str, key: &VerifierKey) -> Result<Self, InvalidCheckpointError> {
        // Compare the origin first: "wrong log" is a more helpful error than "wrong key".
        let first = note.lines().next().ok_or(InvalidCheckpointError::Empty)?;
        if first != key.origin().as_str() {
            return Err(InvalidCheckpointError::OtherOrigin {
                found: first.chars().take(255).collect(),
                expected: key.origin().to_string(),
            });
        }

        let head = parse_body(key.open(note)?).ok_or(InvalidCheckpointError::Body)?;
        Ok(Self {
            head,
            note: note.to_owned(),
        })
    }

    /// Reads a signed note from a file and checks it as [`Checkpoint::open`] does.
    ///
    /// # Errors
    /// When the file does not exist, or does not hold a checkpoint of this key's log.
    pub fn read(path: &Path, key: &VerifierKey) -> Result<Self, ReadCheckpointError> {
        let note = low_level::read_regular(path, MAX_NOTE_BYTES as u64)?;
        let note = std::str::from_utf8(&note)
            .map_err(|_| InvalidCheckpointError::from(SignedNoteError::Form))?;
        Ok(Self::open(note, key)?)
    }

    /// A stored tree head whose signature was checked earlier. The caller must trust its own storage.
    pub fn remembered(head: TreeHead) -> Self {
        Self {
            head,
            note: String::new(),
        }
    }

    /// The tree head in a note whose signature was checked earlier.
    pub fn head_in(note: &str) -> Option<TreeHead> {
        unchecked_head(note)
    }

    /// Builds a checkpoint from a tree head and its signature, which it checks against the public key.
    pub(crate) fn from_signature(
        head: TreeHead,
        key: &VerifierKey,
        signature: &[u8],
    ) -> Result<Self, SignedNoteError> {
        Ok(Self {
            head,
            note: key.attach_signature(&body(key.origin(), &head), signature)?,
        })
    }

    /// This checkpoint with one more signature line.
    pub fn with_signature(&self, line: &str) -> Self {
        Self {
            head: self.head,
            note: format!("{}{line}", self.note),
        }
    }

    /// The signed tree head.
    pub fn head(&self) -> TreeHead {
        self.head
    }

    /// The signed note, as stored in the file `checkpoint`. Empty for a checkpoint from [`Checkpoint::remembered`].
    pub fn note(&self) -> &str {
        &self.note
    }
}

impl AuditLog {
    /// Signs a checkpoint of this log again, with an extension line, and returns the note. The log does not store it.
    /// `None` if `sign` has used another key than the log's.
    pub fn note_with_extension<E>(
        &self,
        checkpoint: &Checkpoint,
        line: &str,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Option<String>, E> {
        let text = format!("{}{line}\n", body(self.key.origin(), &checkpoint.head));
        let signature = sign(text.as_bytes())?;
        Ok(self.key.attach_signature(&text, &signature).ok())
    }
}

/// The text to sign: origin, size and base64 root, one per line.
pub fn body(origin: &LogOrigin, head: &TreeHead) -> String {
    format!(
        "{origin}\n{}\n{}\n",
        head.size,
        BASE64.encode(head.root.as_bytes())
    )
}

/// The tree head in a note, without checking the signature.
pub fn unchecked_head(note: &str) -> Option<TreeHead> {
    let (text, _) = note.split_once("\n\n")?;
    parse_body(text)
}

fn parse_body(text: &str) -> Option<TreeHead> {
    let mut lines = text.lines().skip(1);
    let size = lines.next()?;
    let root = lines.next()?;
    let head = TreeHead {
        size: size.parse().ok()?,
        root: Hash::from(<[u8; 32]>::try_from(BASE64.decode(root).ok()?).ok()?),
    };
    let plain = size == head.size.to_string() && lines.all(|line| !line.is_empty());
    plain.then_some(head)
}

/// A file cannot be read, or does not hold a checkpoint of this log.
#[derive(Debug, thiserror::Error)]
pub enum ReadCheckpointError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Fault(#[from] InvalidCheckpointError),
}

/// Why a checkpoint is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCheckpointError {
    #[error("it is empty")]
    Empty,
    #[error("it belongs to the log {found:?}, expected {expected:?}")]
    OtherOrigin {
        /// The checkpoint's first line.
        found: String,
        expected: String,
    },
    #[error(transparent)]
    Note(#[from] SignedNoteError),
    /// The signed text is not a tree head.
    #[error("its text does not consist of an origin, a size and a root")]
    Body,
}
