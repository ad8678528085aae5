//! Reads the files named on the command line, with size limits and without blocking. An error blames the file, not the
//! log.

use std::io;
use std::path::{Path, PathBuf};

use audit::{Checkpoint, MAX_PROOF_BYTES, ReadCheckpointError, VerifierKey};
use base::text::{self, Text};
use ceremony::files;

use crate::term::{CliError, CliResult, Exit};

/// A kind of file: what it is called, how long it can be, and which one to give.
pub(super) struct Kind {
    what: &'static str,
    limit: u64,
    remedy: &'static str,
}

const VERIFIER_KEY: Kind = Kind {
    what: "verifier key",
    limit: 65_536,
    remedy: "give the file `authority.vkey` that the authority published",
};

/// What `dta audit prove` wrote.
pub(super) const PROOF: Kind = Kind {
    what: "proof",
    limit: MAX_PROOF_BYTES as u64,
    remedy: "give the file that `dta audit prove` wrote",
};

/// What a witness published.
pub(super) const WITNESS_KEY: Kind = Kind {
    what: "witness's verifier key",
    limit: 1_024,
    remedy: "give the file `witness.vkey` that the witness published",
};

/// The identity that `find` looks for.
pub(super) const IDENTITY: Kind = Kind {
    what: "identity",
    limit: MAX_IDENTITY_FILE,
    remedy: "give a file with SHA-256 of the mpin_id, 64 hexadecimal digits",
};

impl Kind {
    /// The file is none of this kind, for that reason.
    pub(super) fn refuse(&self, path: &Path, why: impl std::fmt::Display) -> CliError {
        let what = format!("{} is no {}: {why}", path.display(), self.what);
        CliError::new(Exit::Failed, what).with_remedy(Some(self.remedy))
    }

    /// Reads a text file of this kind.
    pub(super) fn read(&self, path: &Path) -> CliResult<String> {
        let bytes = audit::read_regular(path, self.limit).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::FileTooLarge => self.refuse(path, error),
            _ => unreadable(path, &error),
        })?;
        if bytes.is_empty() {
            return Err(self.refuse(path, "it is empty"));
        }
        let decoded = text::decode(&bytes).map_err(|error| self.refuse(path, error))?;
        Ok(text::signed_note(&decoded))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> CliError {
    let what = format!("{} cannot be read: {error}", path.display());
    CliError::new(Exit::Failed, what).with_remedy(Some("check the path and the permissions"))
}

/// The authority's verifier key.
pub(super) fn verifier_key(path: &Path) -> CliResult<VerifierKey> {
    let text = VERIFIER_KEY.read(path)?;
    VerifierKey::from_file(&text).map_err(|error| VERIFIER_KEY.refuse(path, error))
}

/// Checks the log's directory first, so that a mistyped path is not reported as a bad log.
pub(super) fn log(directory: &Path) -> CliResult {
    let why = match std::fs::metadata(directory) {
        Err(error) => return Err(unreadable(directory, &error)),
        Ok(found) if !found.is_dir() => "it is no directory",
        Ok(_)
            if !["journal", "checkpoint"]
                .iter()
                .any(|name| directory.join(name).exists()) =>
        {
            "neither `journal` nor `checkpoint` is there"
        }
        Ok(_) => return Ok(()),
    };
    let what = format!("{} holds no audit log: {why}", directory.display());
    let remedy = "give the directory that holds `journal` and `checkpoint`";
    Err(CliError::new(Exit::Failed, what).with_remedy(Some(remedy)))
}

/// The same for a log and for shards that lie elsewhere, which must be of that log.
pub(super) fn log_and_shards(directory: &Path, shards: &[PathBuf]) -> CliResult {
    log(directory)?;
    for shard in shards {
        log(shard)?;
        // An unreadable journal is reported later, when it is read.
        if let (Ok(own), Ok(other)) = (audit::origin_of(directory), audit::origin_of(shard))
            && own != other
        {
            let what = format!(
                "{} is a shard of the log {other}, and {} is the log {own}",
                shard.display(),
                directory.display()
            );
            let remedy = "nothing was said of the log: give the shards of this one";
            return Err(CliError::new(Exit::Failed, what).with_remedy(Some(remedy)));
        }
    }
    Ok(())
}

/// Reads a saved checkpoint for comparison. If it is not from this log, the error does not blame the log.
pub(super) fn kept_checkpoint(path: &Path, key: &VerifierKey) -> CliResult<Checkpoint> {
    let saved_anew = || {
        let text = text::decode(&audit::read_regular(path, PROOF.limit).ok()?).ok()?;
        Checkpoint::open(&text::signed_note(&text), key).ok()
    };
    Checkpoint::read(path, key).or_else(|error| saved_anew().ok_or(error)).map_err(|error| match error {
        ReadCheckpointError::Io(error)
            if !matches!(
                error.kind(),
                io::ErrorKind::InvalidInput | io::ErrorKind::FileTooLarge
            ) =>
        {
            unreadable(path, &error)
        }
        error => {
            let what = format!(
                "{} is no checkpoint to compare this log with: {error}",
                path.display()
            );
            let remedy = "nothing was said of the log: give the checkpoint as it was kept, and the verifier key of the same authority";
            CliError::new(Exit::Failed, what).with_remedy(Some(remedy))
        }
    })
}

/// A checkpoint that is itself to be judged: the log's own, or one that a witness is to sign.
pub(super) fn judged_checkpoint(path: &Path, key: &VerifierKey) -> CliResult<Checkpoint> {
    Checkpoint::read(path, key).map_err(|error| match error {
        ReadCheckpointError::Io(error) => unreadable(path, &error),
        ReadCheckpointError::Fault(fault) => {
            let what = format!("the checkpoint {} is refused: {fault}", path.display());
            let remedy = "check that checkpoint and verifier key belong to the same authority";
            CliError::new(Exit::Refused, what).with_remedy(Some(remedy))
        }
    })
}

/// A file with a secret, which others on this machine cannot read.
pub(super) fn secret(path: &Path, limit: u64) -> CliResult<Text> {
    // A pipe would be waited for.
    if let Ok(found) = std::fs::metadata(path)
        && !found.is_file()
    {
        let error = io::Error::other("it is a directory, a pipe or a device, expected a file");
        return Err(unreadable(path, &error));
    }
    Ok(text::trimmed(&files::decode(
        path,
        &files::read_secret(path, limit)?,
    )?))
}

/// The longest text with an identity, in bytes: 64 digits and the end of the line, in any encoding.
pub(super) const MAX_IDENTITY_FILE: u64 = 256;
