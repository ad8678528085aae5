//! Backs up an instance automatically after a change of keys, customers or holders, or after staff have shut a user out.
//!
//! A command does so for its own change. A timer does so for all others: a customer's split, a key that a login's
//! operator has replaced by hand, and the change of a command that was killed or may not write to the folder.

use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::{Duration, Instant};

use base::Result;
use base::error::{ErrorContext, error_chain, failed};
use base::time::unix_seconds;
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceArgs, InstanceKind};
use login::{EventFilter, LoginEvent};
use login_server::verifier;
use login_server::verifier::operator::LoginOperatorRequest;
use operator_protocol::operator::{OperatorOp, StatusReport};
use rustix::process::geteuid;
use server_support::backup_stamps::BackupStampFile;

use super::freshness::{BackupFreshness, LiveStateSummary};
use super::{
    BackupScope, BackupSet, add_set, backup_command, find_instance_with_folder, off_site,
    print_what_to_keep,
};
use crate::{facts, intent};

/// In seconds. Each backup of a login service copies its whole database, so a busy help desk must not start one a minute.
const MIN_RESTRICTION_BACKUP_AGE: u64 = 240;

/// How long an operator without root waits for the timer's backup and its copy.
const TIMER_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Backs a D-TA up after a command that may have changed or unlocked it. `is_changed` says that the authority has
/// confirmed a change. The change stands, so a failure is only a warning, on standard error.
pub fn back_up_change(socket: &OperatorSocketArgs, is_changed: bool) {
    let Ok(Some(instance)) = socket.instance() else {
        return;
    };

    let live = LiveStateSummary::query(&instance, InstanceKind::Dta);
    let folder = instance.backup_folder(InstanceKind::Dta);
    let is_due = match live.freshness(BackupStampFile::LastBackup, &folder) {
        // This change may undo one whose backup has failed. A restore takes the newest state, even without a stamp.
        BackupFreshness::Current => is_changed && BackupSet::is_newest_unstamped(&folder),
        BackupFreshness::Outdated => is_changed || !live.is_sealed,
        BackupFreshness::Unknown => is_changed,
    };
    if !is_due || !is_changed && intent::is_running(&instance) {
        return;
    }

    terminal_io::redirect_to_stderr();
    if let Err(error) = back_up_and_start_copy(&instance) {
        print_wrapped(
            "warning: ",
            &format!("the last change is not backed up: {}", error_chain(&error)),
        );
        print_wrapped("  try: ", &backup_command(&instance));
    }
}

/// Backs up a reshare or a change of HSMs, and says what a restore needs from now on.
pub fn back_up_new_manifest(socket: &OperatorSocketArgs) {
    back_up_change(socket, true);
    if let Ok(Some(instance)) = socket.instance() {
        terminal_io::redirect_to_stderr();
        print_what_to_keep(&instance, InstanceKind::Dta);
    }
}

/// Runs a step of a reshare or of a change of HSMs, and backs up what it commits, even if it then fails.
pub fn with_manifest_backup(
    socket: Option<OperatorSocketArgs>,
    step: impl FnOnce() -> Result,
) -> Result {
    let Some(socket) = socket.filter(|it| matches!(it.instance(), Ok(Some(_)))) else {
        return step();
    };
    let state_digest = || socket.status().ok()?.fingerprint;

    let before = state_digest();
    let outcome = step();
    if state_digest().is_some_and(|after| Some(after) != before) {
        back_up_new_manifest(&socket);
    }
    outcome
}

/// Backs up a new master key or threshold share, and fails unless the configured copy then has it. No earlier backup
/// has that key, so devices that enrolled under it would be lost with this machine. `way_on` is the command that
/// finishes the caller's work after a failure.
pub fn back_up_new_key(socket: &OperatorSocketArgs, way_on: &str) -> Result {
    let Some(instance) = socket.instance()?.filter(off_site::is_configured) else {
        back_up_change(socket, true);
        return Ok(());
    };

    terminal_io::redirect_to_stderr();
    let copied = match FolderAccess::of(&instance) {
        FolderAccess::Allowed if geteuid().is_root() || !instance.has_systemd() => {
            copy_present_state(&instance)
        }
        FolderAccess::ByTimer(_) => await_copy(socket, TIMER_TIMEOUT),
        _ => await_copy(socket, Duration::ZERO),
    };

    copied.map_err(|error| {
        let remedy = format!(
            "{}. Once `{}` has succeeded, {way_on}",
            error.remedy().unwrap_or("fix the cause"),
            backup_command(&instance)
        );
        error
            .context(
                "the new key exists, but only on this machine, so the customer must not use it yet",
            )
            .remedy_is(remedy)
    })
}

fn copy_present_state(instance: &Instance) -> Result {
    let kind = InstanceKind::Dta;
    if BackupFreshness::of(instance, kind, BackupStampFile::LastOffsiteCopy)
        == BackupFreshness::Current
    {
        return Ok(());
    }

    let backup = add_set(instance, kind, BackupScope::Quick)?;
    off_site::copy_now(instance, kind, &backup.set).context("its off-site copy failed")
}

/// The caller may not read the backup folder, so it asks the authority.
fn await_copy(socket: &OperatorSocketArgs, timeout: Duration) -> Result {
    let began = Instant::now();
    let mut note = Some("waiting up to 5 minutes for the off-site backup.");
    while let Err(problem) = socket.try_call::<StatusReport>(OperatorOp::CopyCheck {})? {
        if began.elapsed() >= timeout {
            return Err(problem_error(problem));
        }
        if let Some(note) = note.take() {
            print_wrapped("note: ", note);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

/// Whether a command may add to a D-TA's backup folder.
enum FolderAccess {
    Allowed,
    /// It may not, and this active timer does it instead.
    ByTimer(String),
    Denied,
}

impl FolderAccess {
    fn of(instance: &Instance) -> Self {
        if instance.is_system && geteuid().is_root() {
            return Self::Allowed;
        }
        let timer = format!("dta-catch-up@{}.timer", instance.name);
        if instance.has_systemd() && unit_state(&timer) == "active" {
            return Self::ByTimer(timer);
        }

        // The folder's owner could not read the files that another user would add.
        let folder = instance.backup_folder(InstanceKind::Dta);
        match folder.ancestors().find_map(|path| path.metadata().ok()) {
            Some(nearest) if nearest.uid() != geteuid().as_raw() => Self::Denied,
            _ => Self::Allowed,
        }
    }
}

fn back_up_and_start_copy(instance: &Instance) -> Result {
    match FolderAccess::of(instance) {
        FolderAccess::Allowed => {}
        FolderAccess::ByTimer(timer) => {
            print_wrapped(
                "note: ",
                &format!("{timer} backs this change up within a minute."),
            );
            return Ok(());
        }
        FolderAccess::Denied => {
            let folder = instance.backup_folder(InstanceKind::Dta);
            return Err(failed(format!(
                "{} belongs to another user",
                folder.display()
            )));
        }
    }

    add_set(instance, InstanceKind::Dta, BackupScope::Quick)?;

    let is_copying = off_site::unit(instance)
        .is_some_and(|unit| geteuid().is_root() && start_unit(&unit).is_ok());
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
    if !instance.has_systemd() || intent::is_running(&instance) {
        return Ok(());
    }

    let live = LiveStateSummary::query(&instance, kind);
    let freshness = |stamp| live.freshness(stamp, &instance.backup_folder(kind));
    let backup = match kind == InstanceKind::Login && lacks_restriction(&instance) {
        true => BackupFreshness::Outdated,
        false => freshness(BackupStampFile::LastBackup),
    };
    let due = match (backup, kind) {
        (BackupFreshness::Outdated, _) if live.is_sealed => None,
        (BackupFreshness::Outdated, InstanceKind::Dta) => {
            Some(format!("dta-backup@{}.service", instance.name))
        }
        (BackupFreshness::Outdated, InstanceKind::Login) => {
            Some(format!("dta-login-backup@{}.service", instance.name))
        }
        _ => off_site::unit(&instance)
            .filter(|_| freshness(BackupStampFile::LastOffsiteCopy) == BackupFreshness::Outdated),
    };

    // A job that failed every minute could fill a disk. The doctor and the alert call the operator instead.
    match due {
        Some(unit) if unit_state(&unit) != "failed" => start_unit(&unit),
        _ => Ok(()),
    }
}

/// Whether a login service's newest backup is older than a restriction by staff or an import, and than
/// [`MIN_RESTRICTION_BACKUP_AGE`].
fn lacks_restriction(instance: &Instance) -> bool {
    let newest = BackupSet::list(&instance.backup_folder(InstanceKind::Login))
        .ok()
        .and_then(|sets| sets.last()?.time())
        .unwrap_or(0);
    let Ok(config) = facts::verifier_config(instance) else {
        return false;
    };

    let has_later_event = |kind: &str| {
        let request = LoginOperatorRequest::Events {
            name: None,
            most: 1,
            filter: Some(EventFilter {
                what: Some(kind.to_owned()),
                // An event from a clock that was ahead would start backups until its time has come.
                until: Some(verifier::now()),
                ..EventFilter::default()
            }),
        };
        let last: Vec<LoginEvent> = verifier::call_verifier(&config, &request).unwrap_or_default();
        last.iter().any(|event| event.at >= newest.cast_signed())
    };
    unix_seconds() >= newest + MIN_RESTRICTION_BACKUP_AGE
        && (LoginEvent::kinds_of_staff_restriction().into_iter()).any(has_later_event)
}

/// Starts a unit without waiting for it, since an off-site copy may take hours.
fn start_unit(unit: &str) -> Result {
    crate::steps::systemctl(&["start", "--no-block", unit])
}

/// The unit's state in systemd, such as `active`, `activating` or `failed`.
pub(crate) fn unit_state(unit: &str) -> String {
    let output = Command::new("systemctl").args(["is-active", unit]).output();
    let output = output.map_or_default(|it| it.stdout);
    String::from_utf8_lossy(&output).trim().to_owned()
}
