//! Reads the files named on the command line, with size limits and without blocking. An error blames the file, not the
//! log.

use std::io;
use std::path::{Path, PathBuf};

use audit::{Checkpoint, ReadCheckpointError, VerifierKey};
use auditor::MAX_PROOF_BYTES;
use base::files::low_level::read_regular;
use base::text::{self, ZeroizingText};
use base::{Error, ExitKind, Result, files};

/// A kind of input file: its name, its size limit, and the remedy for a wrong file.
pub(super) struct AuditInputKind {
    what: &'static str,
    limit: u64,
    remedy: &'static str,
}

const VERIFIER_KEY: AuditInputKind = AuditInputKind {
    what: "verifier key",
    limit: 65_536,
    remedy: "pass the `authority.vkey` file that the authority published",
};

/// One of the checkpoints in a directory.
pub(super) const CHECKPOINT: AuditInputKind = AuditInputKind {
    what: "checkpoint",
    limit: 65_536,
    remedy: "keep that file, and compare it with another copy. To check the other files, move this file elsewhere",
};

/// The file in which a customer keeps two checkpoints, and the proof that they disagree.
pub(super) const FORK: AuditInputKind = AuditInputKind {
    what: "proof of a fork",
    limit: 4 * CHECKPOINT.limit,
    remedy: CHECKPOINT.remedy,
};

/// A proof from `dta audit prove`.
pub(super) const PROOF: AuditInputKind = AuditInputKind {
    what: "proof",
    limit: MAX_PROOF_BYTES as u64,
    remedy: "pass the file that `dta audit prove` wrote",
};

/// A witness's published key. The limit has room for the kinds that we refuse, so that the error can name them.
pub(super) const WITNESS_KEY: AuditInputKind = AuditInputKind {
    what: "witness's verifier key",
    limit: 65_536,
    remedy: "pass the `witness.vkey` file that the witness published",
};

/// The identity that `find` looks for.
pub(super) const IDENTITY: AuditInputKind = AuditInputKind {
    what: "identity",
    limit: MAX_IDENTITY_FILE,
    remedy: "pass a file that contains the SHA-256 of the mpin_id, as 64 hexadecimal digits",
};

impl AuditInputKind {
    /// The error for a file that is not of this kind.
    pub(super) fn refuse(&self, path: &Path, why: impl std::fmt::Display) -> Error {
        let what = format!("{} is not a valid {}: {why}", path.display(), self.what);
        Error::new(ExitKind::Failed, what).remedy_is(self.remedy)
    }

    /// Reads a text file of this kind.
    pub(super) fn read(&self, path: &Path) -> Result<String> {
        let bytes = read_regular(path, self.limit).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::FileTooLarge => self.refuse(path, error),
            _ => unreadable(path, &error),
        })?;
        if bytes.is_empty() {
            return Err(self.refuse(path, "it is empty"));
        }

        let decoded = text::decode(&bytes).map_err(|error| self.refuse(path, error))?;
        Ok(text::tidy_signed_note(&decoded))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Error {
    let what = format!("cannot read {}: {error}", path.display());
    Error::new(ExitKind::Failed, what).remedy_is("check the path and the permissions")
}

/// The authority's verifier key.
pub(super) fn read_verifier_key(path: &Path) -> Result<VerifierKey> {
    let text = VERIFIER_KEY.read(path)?;
    VerifierKey::from_file(&text).map_err(|error| VERIFIER_KEY.refuse(path, error))
}

/// Checks the log's directory first, so that a mistyped path is not reported as a bad log.
pub(super) fn ensure_log(directory: &Path) -> Result {
    let why = match std::fs::metadata(directory) {
        Err(error) => return Err(unreadable(directory, &error)),
        Ok(found) if !found.is_dir() => "it is not a directory",
        Ok(_)
            if !["journal", "checkpoint"]
                .iter()
                .any(|name| directory.join(name).exists()) =>
        {
            "it has neither `journal` nor `checkpoint`"
        }
        Ok(_) => return Ok(()),
    };

    let what = format!("{} contains no audit log: {why}", directory.display());
    let remedy = "pass the directory that contains `journal` and `checkpoint`";
    Err(Error::new(ExitKind::Failed, what).remedy_is(remedy))
}

/// Checks the directories of a log and its archived shards or archives. The shards must belong to that log.
pub(super) fn ensure_log_and_shards(directory: &Path, shards: &[PathBuf]) -> Result {
    ensure_log(directory)?;
    for shard in &auditor::expand_archives(shards)? {
        ensure_log(shard)?;
        // An unreadable journal is reported later, when it is read.
        if let (Ok(own), Ok(other)) = (auditor::read_origin(directory), auditor::read_origin(shard))
            && own != other
        {
            let what = format!(
                "{} is a shard of log {other}, but {} is log {own}",
                shard.display(),
                directory.display()
            );
            let remedy = "the log was not checked: pass shards that belong to it";
            return Err(Error::new(ExitKind::Failed, what).remedy_is(remedy));
        }
    }
    Ok(())
}

/// Reads a saved checkpoint for comparison. If it is not from this log, the error does not blame the log.
pub(super) fn read_stored_checkpoint(path: &Path, key: &VerifierKey) -> Result<Checkpoint> {
    let saved_anew = || {
        let text = text::decode(&read_regular(path, PROOF.limit).ok()?).ok()?;
        Checkpoint::open(&text::tidy_signed_note(&text), key).ok()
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
                "{} is not a usable checkpoint for this log: {error}",
                path.display()
            );
            let remedy = "the log was not checked: pass the checkpoint exactly as you saved it, and the same authority's verifier key";
            Error::new(ExitKind::Failed, what).remedy_is(remedy)
        }
    })
}

/// Reads a checkpoint that is itself under test: the log's own, or one for a witness to sign.
pub(super) fn verify_checkpoint(path: &Path, key: &VerifierKey) -> Result<Checkpoint> {
    Checkpoint::read(path, key).map_err(|error| match error {
        ReadCheckpointError::Io(error) => unreadable(path, &error),
        ReadCheckpointError::Fault(fault) => {
            let what = format!("the checkpoint {} is invalid: {fault}", path.display());
            let remedy =
                "check that the checkpoint and the verifier key belong to the same authority";
            Error::new(ExitKind::Refused, what).remedy_is(remedy)
        }
    })
}

/// Reads a secret from a file that other users must not be able to read.
pub(super) fn read_secret(path: &Path, limit: u64) -> Result<ZeroizingText> {
    // Opening a pipe would block.
    if let Ok(found) = std::fs::metadata(path)
        && !found.is_file()
    {
        let error = io::Error::other("expected a file, not a directory, a pipe or a device");
        return Err(unreadable(path, &error));
    }
    Ok(text::tidy_and_trim(&files::decode(
        path,
        &files::read_secret(path, limit)?,
    )?))
}

/// The size limit of an identity file, in bytes: 64 digits and a line ending, in any encoding.
pub(super) const MAX_IDENTITY_FILE: u64 = 256;
