//! Reads earlier views of a log: signed notes, a holder's checkpoint file, or a customer's directory.

use std::path::{Path, PathBuf};

use audit::files::printable_path;
use audit::{Checkpoint, InvalidCheckpointError, SignedNoteError, TreeHead, VerifierKey};
use base::files::low_level::read_regular;
use base::plural::pluralise;
use base::{Error, ExitKind, Hash, Result};
use ceremony::unlock::{HolderCheckpointFileError, HolderCheckpointStore, checkpoint_history};
use cli_support::terminal_io;
use quorum::AuthorityId;

use super::ended_log::{AcceptedRestores, EndedLogEvidence};
use super::input_files;
use super::seen_dir::{self, ForkProofFile};

/// The size limit of a holder's record, in bytes.
const MAX_HOLDER_RECORD_LEN: u64 = 1024 * 1024;

/// All that the `--seen` flags name.
#[derive(Default)]
pub(super) struct SeenEvidence {
    /// The checkpoints that the log must contain, each with its file name.
    pub(super) checkpoints: Vec<(PathBuf, Checkpoint)>,
    /// The logs in whose place somebody has accepted a new one.
    pub(super) ended: Vec<EndedLogEvidence>,
}

/// The signed notes in a directory or a holder's checkpoint file, before their signatures are checked.
struct UnverifiedNotes {
    notes: Vec<(PathBuf, String)>,
    ended: Vec<EndedLogEvidence>,
}

/// Reads the checkpoints that the log must contain, each with its file name. Refuses a log that has ended, unless it is
/// in `accepted`.
pub(super) fn read(
    paths: &[PathBuf],
    accepted: &AcceptedRestores,
    key: &VerifierKey,
) -> Result<Vec<(PathBuf, Checkpoint)>> {
    let seen = read_all(paths, key)?;
    accepted.ensure_cover(&seen.ended)?;
    Ok(seen.checkpoints)
}

/// Reads all that these files and directories hold of the log. Warns of each log that has ended.
pub(super) fn read_all(paths: &[PathBuf], key: &VerifierKey) -> Result<SeenEvidence> {
    let mut seen = SeenEvidence::default();
    for path in paths {
        let stored = if path.is_dir() {
            read_directory(path, key)?
        } else if is_checkpoint_file(path) {
            read_checkpoint_file(path, key)?
        } else {
            seen.checkpoints.push((path.clone(), read_one(path, key)?));
            continue;
        };

        // The warning comes first, so that no later error hides it.
        for ended in &stored.ended {
            let place = printable_path(ended.location());
            let text = format!("somebody has accepted a new log that replaces the one in {place}");
            terminal_io::print_diagnostic("warning: ", &text);
        }

        seen.checkpoints
            .extend(verify_notes(path, stored.notes, key)?);
        seen.ended.extend(stored.ended);
    }

    Ok(seen)
}

/// Reads a customer's or a follower's directory.
fn read_directory(path: &Path, key: &VerifierKey) -> Result<UnverifiedNotes> {
    let unlisted = |error| unusable(path, &format!("cannot be listed: {error}"));

    let mut notes = Vec::new();
    for file in seen_dir::evidence_files(path, key.origin()).map_err(unlisted)? {
        if seen_dir::is_fork(&file) {
            // No log contains both, so the auditor learns of the fork whichever side they were given.
            let fork = ForkProofFile::read(&file)?;
            notes.push((file.clone(), fork.kept));
            notes.push((file, fork.shown));
        } else {
            let note = input_files::CHECKPOINT.read(&file)?;
            notes.push((file, note));
        }
    }

    let mut ended = Vec::new();
    for folder in seen_dir::old_logs(path, key.origin()).map_err(unlisted)? {
        ended.push(EndedLogEvidence::from_folder(&folder, key).map_err(unlisted)?);
    }
    Ok(UnverifiedNotes { notes, ended })
}

/// Reads the file in which a holder's tool keeps all that it was shown.
fn read_checkpoint_file(path: &Path, key: &VerifierKey) -> Result<UnverifiedNotes> {
    let history = checkpoint_history::read(path)
        .map_err(|error| Error::from(error).context("the log was not checked"))?;
    let is_own = |note: &String| note.lines().next() == Some(key.origin().as_str());

    let notes = history.current.into_iter().filter(is_own);
    let notes = notes.map(|note| (path.to_owned(), note)).collect();

    let ended = history.ended.iter().filter(|old| old.iter().any(is_own));
    let ended = ended.map(|old| EndedLogEvidence::from_checkpoint_file(path, old, key));
    let ended = ended.collect();
    Ok(UnverifiedNotes { notes, ended })
}

fn unusable(path: &Path, why: &str) -> Error {
    Error::new(ExitKind::Failed, format!("{} {why}", path.display())).remedy_is(
        "the log was not checked: pass checkpoint files saved by a client of this authority",
    )
}

/// Checks the signatures of the notes from `path`, and drops the repeated ones.
fn verify_notes(
    path: &Path,
    notes: Vec<(PathBuf, String)>,
    key: &VerifierKey,
) -> Result<Vec<(PathBuf, Checkpoint)>> {
    let mut all = Vec::new();
    let mut unknown_key_count = 0;
    for (file, note) in notes {
        match Checkpoint::open(&note, key) {
            Ok(checkpoint) => all.push((file, checkpoint)),
            // A removed HSM signed this checkpoint, or it is from before a recovery.
            Err(InvalidCheckpointError::Note(SignedNoteError::Unsigned { .. })) => {
                unknown_key_count += 1
            }
            Err(fault) => return Err(input_files::CHECKPOINT.refuse(&file, fault)),
        }
    }

    if unknown_key_count > 0 {
        let text = format!(
            "{} in {} cannot be checked, because --vkey does not contain the key",
            pluralise(unknown_key_count, "checkpoint"),
            path.display()
        );
        terminal_io::print_diagnostic("warning: ", &text);
    }

    // Among equal checkpoints, keep those that a witness has cosigned.
    let is_cosigned = |file: &Path| file.extension().is_some_and(|ending| ending == "cosigned");
    all.sort_by_key(|(file, one)| (one.head().size, !is_cosigned(file)));
    all.dedup_by(|(file, one), (_, stored)| one.head() == stored.head() && !is_cosigned(file));

    if all.is_empty() {
        let why = format!("has no checkpoint of the log {}", key.origin());
        return Err(unusable(path, &why));
    }
    Ok(all)
}

fn is_checkpoint_file(path: &Path) -> bool {
    read_regular(path, checkpoint_history::MAX_FILE_LEN)
        .is_ok_and(|bytes| checkpoint_history::is_history(&bytes))
}

/// Reads the checkpoint in one file.
pub(super) fn read_one(path: &Path, key: &VerifierKey) -> Result<Checkpoint> {
    match is_holder_record(path) {
        true => read_holder_record(path, key),
        false => input_files::read_stored_checkpoint(path, key),
    }
}

/// A note starts with its origin, a holder's record with a brace. Read errors are reported later.
fn is_holder_record(path: &Path) -> bool {
    read_regular(path, MAX_HOLDER_RECORD_LEN).is_ok_and(|bytes| bytes.starts_with(b"{"))
}

/// Reads a `NAME.holder.seen` file, which its holder wrote and trusts.
fn read_holder_record(path: &Path, key: &VerifierKey) -> Result<Checkpoint> {
    let failed = |why: String| {
        let remedy = "the log was not checked: pass the checkpoint file of a holder who has answered a request from this authority";
        Error::new(ExitKind::Failed, format!("{} {why}", path.display())).remedy_is(remedy)
    };

    let origin = key.origin().as_str();
    let authority = origin
        .strip_prefix("dta/")
        .and_then(|id| id.parse::<AuthorityId>().ok());

    let seen = HolderCheckpointStore::read(path).map_err(|error| {
        let cause = std::error::Error::source(&error).map(ToString::to_string);
        let cause = cause.unwrap_or_else(|| error.to_string());
        failed(match error {
            HolderCheckpointFileError::Damaged(other, _) if other != path => {
                format!("needs {}, which is damaged: {cause}", other.display())
            }
            _ => format!("was not written by a holder's tool: {cause}"),
        })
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
