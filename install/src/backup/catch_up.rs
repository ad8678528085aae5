//! Backs up an instance automatically after a change of keys, customers or holders.
//!
//! A command does so for its own change. A timer does so for all others: a customer's split, a key that a login's
//! operator has replaced by hand, and the change of a command that was killed or may not write to the folder.

use std::os::unix::fs::MetadataExt;
use std::process::Command;

use base::Result;
use base::error::{error_chain, failed};
use cli_support::operator_client::{ModifiedInstance, modified_instance};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceArgs, InstanceKind};
use rustix::process::geteuid;
use server_support::backup_stamps::BackupStampFile;

use super::freshness::{BackupFreshness, LiveStateSummary};
use super::{add_set, find_instance_with_folder, off_site};
use crate::restore::is_restore_using_folder;

/// Runs when any command has ended. It writes only to standard error, and cannot change the exit code.
pub(super) fn after_command() {
    let Some(ModifiedInstance {
        instance,
        is_changed,
    }) = modified_instance()
    else {
        return;
    };

    let live = LiveStateSummary::query(&instance, InstanceKind::Dta);
    let is_due = match live.freshness(
        BackupStampFile::LastBackup,
        &instance.backup_folder(InstanceKind::Dta),
    ) {
        BackupFreshness::Current => false,
        BackupFreshness::Outdated => is_changed || !live.is_sealed,
        BackupFreshness::Unknown => is_changed,
    };
    if !is_due || !is_changed && is_restore_using_folder(&instance, InstanceKind::Dta) {
        return;
    }

    terminal_io::redirect_to_stderr();
    if let Err(error) = back_up_change(&instance) {
        print_wrapped(
            "warning: ",
            &format!("the last change is not backed up: {}", error_chain(&error)),
        );
        print_wrapped(
            "  try: ",
            &format!("dta backup {}{}", instance.name, instance.root_flag()),
        );
    }
}

fn back_up_change(instance: &Instance) -> Result {
    let is_root = instance.is_system && geteuid().is_root();
    let timer = format!("dta-catch-up@{}.timer", instance.name);
    if !is_root && instance.has_systemd() && unit_state(&timer) == "active" {
        print_wrapped(
            "note: ",
            &format!("{timer} backs this change up within a minute."),
        );
        return Ok(());
    }

    // The folder's owner could not read the files that another user would add.
    let folder = instance.backup_folder(InstanceKind::Dta);
    let nearest = folder.ancestors().find_map(|path| path.metadata().ok());
    if !is_root && nearest.is_some_and(|found| found.uid() != geteuid().as_raw()) {
        return Err(failed(format!(
            "{} belongs to another user",
            folder.display()
        )));
    }

    add_set(instance, InstanceKind::Dta)?;

    let is_copying =
        off_site::unit(instance).is_some_and(|unit| is_root && start_unit(&unit).is_ok());
    if !is_copying && off_site::is_set_up(instance, InstanceKind::Dta) {
        print_wrapped(
            "Next: ",
            &format!("{}.", off_site::remedy(instance, InstanceKind::Dta)),
        );
    }
    Ok(())
}

/// The job of `dta-catch-up@NAME.timer`: starts the unit of the backup or of the copy, if either is outdated.
pub fn catch_up(args: &InstanceArgs) -> Result {
    let (instance, kind) = find_instance_with_folder(args)?;
    if !instance.has_systemd() || is_restore_using_folder(&instance, kind) {
        return Ok(());
    }

    let live = LiveStateSummary::query(&instance, kind);
    let freshness = |stamp| live.freshness(stamp, &instance.backup_folder(kind));
    let due = match (freshness(BackupStampFile::LastBackup), kind) {
        (BackupFreshness::Outdated, _) if live.is_sealed => None,
        (BackupFreshness::Outdated, InstanceKind::Dta) => Some(instance.unit("backup")),
        (BackupFreshness::Outdated, InstanceKind::Login) => Some(instance.unit("login-backup")),
        _ => off_site::unit(&instance)
            .filter(|_| freshness(BackupStampFile::LastOffsiteCopy) == BackupFreshness::Outdated),
    };

    // A job that failed every minute could fill a disk. The doctor and the alert call the operator instead.
    match due {
        Some(unit) if unit_state(&unit) != "failed" => start_unit(&unit),
        _ => Ok(()),
    }
}

/// Starts a unit without waiting for it, since an off-site copy may take hours.
fn start_unit(unit: &str) -> Result {
    crate::steps::systemctl(&["start", "--no-block", unit])
}

/// The unit's state in systemd, such as `active`, `activating` or `failed`.
pub(crate) fn unit_state(unit: &str) -> String {
    let output = Command::new("systemctl").args(["is-active", unit]).output();
    let output = output.map(|it| it.stdout).unwrap_or_default();
    String::from_utf8_lossy(&output).trim().to_owned()
}
