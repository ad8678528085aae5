//! Earlier views of a log: signed notes, or the record that a holder's tool keeps.

use std::path::{Path, PathBuf};

use audit::{Checkpoint, TreeHead, VerifierKey};
use base::files::raw::read_regular;
use base::{Error, Exit, Hash, Result};
use ceremony::unlock::Seen;
use quorum::AuthorityId;

use super::input;

/// The size limit of a holder's record, in bytes.
const LONGEST_MEMORY: u64 = 1024 * 1024;

/// Reads the checkpoints that the log must contain, each with its file name.
pub(super) fn read(paths: &[PathBuf], key: &VerifierKey) -> Result<Vec<(PathBuf, Checkpoint)>> {
    let read = |path: &PathBuf| Ok((path.clone(), read_one(path, key)?));
    paths.iter().map(read).collect()
}

/// Reads the checkpoint in one file.
pub(super) fn read_one(path: &Path, key: &VerifierKey) -> Result<Checkpoint> {
    match is_memory(path) {
        true => remembered(path, key),
        false => input::kept_checkpoint(path, key),
    }
}

/// A note starts with its origin, a holder's record with a brace. Read errors are reported later.
fn is_memory(path: &Path) -> bool {
    read_regular(path, LONGEST_MEMORY).is_ok_and(|bytes| bytes.starts_with(b"{"))
}

/// Reads a `NAME.holder.seen` file, which its holder wrote and trusts.
fn remembered(path: &Path, key: &VerifierKey) -> Result<Checkpoint> {
    let failed = |why: String| {
        let remedy =
            "the log was not checked: pass the file of a holder who has answered this authority";
        Error::new(Exit::Failed, format!("{} {why}", path.display())).remedy_is(remedy)
    };
    let origin = key.origin().as_str();
    let authority = origin
        .strip_prefix("dta/")
        .and_then(|id| id.parse::<AuthorityId>().ok());
    let seen = Seen::load(path).map_err(|error| {
        let cause = std::error::Error::source(&error).map(ToString::to_string);
        failed(format!(
            "was not written by a holder's tool: {}",
            cause.unwrap_or_else(|| error.to_string())
        ))
    })?;
    let log = authority.and_then(|authority| seen.log_of(authority));
    let log = log.ok_or_else(|| failed(format!("has no record of the audit log of {origin}")))?;
    let head = TreeHead {
        size: log.size,
        root: Hash::from(log.root.0),
    };
    match authority.and_then(|authority| seen.note_of(authority)) {
        None => Ok(Checkpoint::remembered(head)),
        Some(note) => match Checkpoint::open(note, key) {
            Ok(signed) if signed.head() == head => Ok(signed),
            Ok(_) => Err(failed(
                "contains a signed note that does not match the log it records".to_owned(),
            )),
            Err(fault) => Err(failed(format!(
                "contains a note without a valid signature: {fault}"
            ))),
        },
    }
}
