//! Asks before a reshare begins while the off-site backup is failing.
//!
//! A reshare destroys the old seal key at once. From then on, the D-TA outlives its disk only if the next backup leaves
//! the machine.

use std::process::Command;

use base::Result;
use cli_support::confirmation::confirm_or_warn;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND};
use server_support::backup_stamps::{BackupStampFile, OVERDUE_AGE};

/// Asks for confirmation if the off-site backup is failing. A script, for which consent `is_given`, gets a warning.
pub(super) fn confirm_if_backup_failing(socket: &OperatorSocketArgs, is_given: bool) -> Result {
    let Some(failure) = backup_failure(socket) else {
        return Ok(());
    };

    confirm_or_warn(
        is_given,
        &format!("{failure} After a reshare, no earlier backup can be decrypted with this HSM."),
        "Reshare anyway?",
        "nothing was changed; fix the off-site backup problem that `dta doctor` reports, and run the same command again",
    )
}

/// What is wrong with the off-site backup. `None` if it works, if none is set up, or if this user cannot tell.
fn backup_failure(socket: &OperatorSocketArgs) -> Option<&'static str> {
    let instance = Instance::from_operator_socket(&socket.path().ok()?)?;
    let folder = instance.backup_folder(InstanceKind::Dta);
    folder.read_dir().ok()?;

    // A D-TA that has lost its seal key must reshare, whatever becomes of its backups.
    let status = socket.status().ok().filter(|it| !it.must_keep_running)?;
    if instance.has_systemd() && has_failed(&instance.unit("copy")) {
        return Some("The last off-site backup failed.");
    }

    let Some(age) = BackupStampFile::LastOffsiteCopy.age(&folder) else {
        let is_set_up = instance.etc(OFFSITE_BACKUP_COMMAND).exists();
        return is_set_up.then_some("No backup has been copied off-site yet.");
    };

    let copied = BackupStampFile::LastOffsiteCopy
        .read(&folder)
        .map(|stamped| stamped.fingerprint);
    if copied
        .zip(status.fingerprint)
        .is_some_and(|(copied, present)| copied != present)
    {
        Some("The off-site backup does not include the latest change.")
    } else {
        (age >= OVERDUE_AGE).then_some("No backup has been copied off-site for two days.")
    }
}

fn has_failed(unit: &str) -> bool {
    let asked = Command::new("systemctl")
        .args(["is-failed", "--quiet", unit])
        .status();
    asked.is_ok_and(|status| status.success())
}
