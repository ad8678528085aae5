//! Reads approvals named on the command line, as files or as a directory.

use std::path::{Path, PathBuf};

use base::error::{error_chain, refused};
use base::{Result, files};
use operator_protocol::approval::{MAX_APPROVAL_LEN, SignedApproval};
use operator_protocol::armour::ArmourKind;

use crate::answers::inbox::{Inbox, print_not_counted};

/// Approvals, each with the path of its file.
pub type NamedApprovals = Vec<(String, SignedApproval)>;

/// Reads every approval, and reports a directory's files that only look like one. A directory may also hold approvals of
/// earlier plans. These are skipped if any approval there matches `is_wanted`. Otherwise they are kept, so that the
/// refusal can name them.
pub fn read(
    paths: &[PathBuf],
    is_wanted: impl Fn(&SignedApproval) -> bool,
) -> Result<NamedApprovals> {
    let mut approvals = Vec::new();
    for path in paths {
        let (mut found, not_counted) = find(path)?;
        print_not_counted(&not_counted);

        if found.iter().any(|(_, signed)| is_wanted(signed)) {
            found.retain(|(_, signed)| is_wanted(signed));
        }
        approvals.extend(found);
    }
    Ok(approvals)
}

/// The approval in the file at `path`, or those in that directory with a line for each file that does not count.
pub(crate) fn find(path: &Path) -> Result<(NamedApprovals, Vec<String>)> {
    if !path.is_dir() {
        let approval = parse(path, &files::read(path, MAX_APPROVAL_LEN)?)?;
        return Ok((vec![approval], Vec::new()));
    }

    let mut inbox = Inbox::read(path, ArmourKind::Approval, None)?;
    let mut found = Vec::new();
    for (file, text) in &inbox.received {
        match parse(file, text) {
            Ok(approval) => found.push(approval),
            Err(error) => inbox.not_counted.push(error_chain(&error)),
        }
    }
    Ok((found, inbox.not_counted))
}

fn parse(path: &Path, text: &[u8]) -> Result<(String, SignedApproval)> {
    let signed = SignedApproval::parse(text).map_err(|error| {
        refused(format!("{}: {error}", path.display()))
            .remedy_is("pass the file that `dta ceremony approve` wrote")
    })?;
    Ok((path.display().to_string(), signed))
}
