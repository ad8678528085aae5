//! Creates and reads a backup named on the command line, and says what a ceremony means for backups.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::terminal_io::print_wrapped;
use operator_protocol::operator::{BackupReply, OperatorOp};
use serde_json::Value;
use state::backup::{BackupError, MAX_BACKUP_LEN, StateBackup};

/// Reads a backup and checks everything except its MAC, which needs a secret.
pub fn read_backup(path: &Path) -> Result<StateBackup> {
    let bytes = files::read(path, MAX_BACKUP_LEN as u64)?;
    StateBackup::parse(&bytes).map_err(|error| unusable_backup(path, error))
}

/// More than a backup takes, unless there are thousands of customers or revocations.
const EXPECTED_BACKUP_LEN: usize = 1 << 20;

/// Has the authority behind `socket` back up its state into the new file `out`.
pub fn create(socket: &OperatorSocketArgs, out: &Path) -> Result<StateBackup> {
    files::ensure_absent(out)?;
    // The authority counts every backup that it hands out, and a split wipes old keys on the strength of that.
    files::ensure_writable(out, EXPECTED_BACKUP_LEN)?;

    let reply: BackupReply = socket.call(OperatorOp::Backup {})?;
    let line = |mut value: Value| {
        value.sort_all_objects();
        serde_json::to_vec(&value).map_err(|error| Error::new(ExitKind::Failed, error))
    };
    let bytes = StateBackup::join_lines(&line(reply.document)?, &line(reply.trailer)?);

    let backup = StateBackup::parse(&bytes).map_err(|error| unusable_backup(out, error))?;
    if hex::encode(backup.sha256()) != reply.sha256 {
        let message = "the backup that the authority sent differs from the one it logged";
        return Err(Error::new(ExitKind::Refused, message));
    }

    files::create(out, backup.to_bytes(), FileVisibility::Secret)?;

    if let Ok(status) = socket.status()
        && status.must_keep_running
    {
        eprintln!(
            "warning: this backup may not restore, so keep the authority running: {}\n  try: {}",
            status.hsm_reason.unwrap_or_default(),
            status.hsm_remedy.unwrap_or_default()
        );
    }
    Ok(backup)
}

/// The error for an unusable backup, naming its file.
pub fn unusable_backup(path: &Path, source: BackupError) -> Error {
    let remedy = source.remedy();
    let path = path.to_owned();
    Error::new(ExitKind::Refused, UnusableBackupError { path, source }).with_remedy(remedy)
}

#[derive(Debug, thiserror::Error)]
#[error("cannot use {} as a backup", path.display())]
struct UnusableBackupError {
    path: PathBuf,
    source: BackupError,
}

/// The warning for a D-TA that comes up without its old log.
pub(crate) const REVOCATIONS_LOST: &str = "revocations made after the backup are lost, and there is no record of which identities were revoked. Have every \
    customer revoke those identities again before it asks for time permits.";

/// The next step after a ceremony that made a recovery quorum.
pub(crate) const DRILL_NEXT: &str = "have the new recovery quorum decrypt its first backup in a drill (`dta ceremony drill --domain --backup FILE`). \
    Only a drill proves to its holders that their shares work.";

/// Prints a reminder after a change that outdates all earlier backups; `why` says how. A D-TA that has a backup folder
/// gets its backup when the command ends.
pub(crate) fn print_backup_reminder(socket: &OperatorSocketArgs, why: &str) {
    if matches!(socket.instance(), Ok(Some(_))) {
        print_wrapped("note: ", why);
    } else {
        print_wrapped("Next: ", &format!("run `dta backup --out FILE` now; {why}"));
    }
}
