//! Reads approvals named on the command line, as files or as a directory.

use std::path::{Path, PathBuf};

use base::files::{self, FileError};
use base::{Error, ExitKind, Result};
use operator_protocol::approval::{MAX_APPROVAL_LEN, SignedApproval};

/// Reads every approval with its path. A directory may also hold approvals of earlier plans. These are skipped if any
/// approval there matches `is_wanted`. Otherwise they are kept, so that the refusal can name them.
pub fn read(
    paths: &[PathBuf],
    is_wanted: impl Fn(&SignedApproval) -> bool,
) -> Result<Vec<(String, SignedApproval)>> {
    let mut approvals = Vec::new();
    for path in paths {
        let mut found = files_at(path)?
            .iter()
            .map(|file| read_one(file))
            .collect::<Result<Vec<_>>>()?;

        if found.iter().any(|(_, signed)| is_wanted(signed)) {
            found.retain(|(_, signed)| is_wanted(signed));
        }
        approvals.extend(found);
    }
    Ok(approvals)
}

/// The file at `path`, or the approvals in that directory.
pub(crate) fn files_at(path: &Path) -> Result<Vec<PathBuf>, FileError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let entries = path.read_dir().map_err(|source| FileError::Io {
        verb: "read",
        path: path.to_owned(),
        source,
    })?;

    // macOS leaves `._NAME` beside each file on a USB stick.
    let is_approval = |name: &str| name.ends_with(".approval") && !name.starts_with('.');
    let mut files: Vec<_> = entries
        .flatten()
        .filter(|entry| is_approval(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect();
    files.sort();
    Ok(files)
}

pub(crate) fn read_one(path: &Path) -> Result<(String, SignedApproval)> {
    let signed = SignedApproval::parse(&files::read(path, MAX_APPROVAL_LEN)?).map_err(|error| {
        Error::new(ExitKind::Refused, format!("{}: {error}", path.display()))
            .remedy_is("pass the file that `dta ceremony approve` wrote")
    })?;
    Ok((path.display().to_string(), signed))
}
