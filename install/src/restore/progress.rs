//! How far a restore has come.
//!
//! The marker `restoring` says only that a restore has begun. Holders can end one with `dta unlock`, which leaves the
//! marker behind. So the stage follows from what the state directory holds.

use std::fs::{File, TryLockError};
use std::ops::ControlFlow;
use std::path::Path;

use audit::EventName;
use auditor::EntryFilter;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{Instance, InstanceKind, RESTORE_MARKER, ServerRole};
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::operator::AuthorityState;

use super::COPY_IN_PROGRESS_FILE;
use super::state_swap::{STATE_FILE, StagingDirs};

/// The stage of a D-TA's restore whose marker exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreStage {
    /// The ceremony has yet to write the state.
    Begun,
    /// The new state awaits its first unlock.
    Written,
    /// The new state has been unlocked, or is lost again. Nothing is left to resume.
    Over,
}

impl RestoreStage {
    /// Finds the stage. `is_damaged` checks the state in a directory.
    pub(super) fn detect(staging: &StagingDirs, is_damaged: impl Fn(&Path) -> bool) -> Self {
        let has_state =
            |directory: &Path| directory.join(STATE_FILE).exists() && !is_damaged(directory);
        let state_dir = &staging.state_dir;

        if has_state(&staging.incoming) {
            Self::Written
        } else if staging.incoming.exists() {
            Self::Begun
        } else if staging.arrived.exists() || awaits_unlock(state_dir) && has_state(state_dir) {
            Self::Written
        } else {
            Self::Over
        }
    }
}

/// Whether the log has a restore or a recovery that no unlock has followed.
fn awaits_unlock(state_dir: &Path) -> bool {
    let mut awaits = false;
    // The authority's start says what is wrong with a log that cannot be read.
    let _ = auditor::show(
        &state_dir.join(AUDIT_DIR),
        &EntryFilter::default(),
        |entry| {
            match entry.event {
                Some(EventName::Restored | EventName::CeremonyRecover) => awaits = true,
                Some(EventName::Unlocked) => awaits = false,
                _ => {}
            }
            ControlFlow::Continue(())
        },
    );
    awaits
}

/// Whether the operator has yet to finish a restore of this instance.
pub(crate) fn is_unfinished(instance: &Instance) -> bool {
    if !instance.etc(RESTORE_MARKER).exists() {
        return false;
    }

    // A login has only the marker, and so has a D-TA whose configuration is not back yet.
    let Ok(state_dir) = instance.path_setting(ServerRole::Authority, "state_dir") else {
        return true;
    };

    // Asking the authority saves reading a long log.
    let status = OperatorSocketArgs::from_path(instance.operator_socket()).status();
    if status.is_ok_and(|status| status.state == AuthorityState::Unlocked) {
        return false;
    }

    // Opening the state would lock out an authority that is starting.
    RestoreStage::detect(
        &StagingDirs::new(instance.config_dir().join(state_dir)),
        |_| false,
    ) != RestoreStage::Over
}

/// Whether a restore is running, which makes its own backup, or has filled only a part of the backup folder.
pub(crate) fn is_restore_using_folder(instance: &Instance, kind: InstanceKind) -> bool {
    let is_running = File::open(instance.etc(RESTORE_MARKER))
        .is_ok_and(|marker| matches!(marker.try_lock_shared(), Err(TryLockError::WouldBlock)));
    is_running
        || instance
            .backup_folder(kind)
            .join(COPY_IN_PROGRESS_FILE)
            .exists()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn an_incoming_state_counts_as_written_only_if_it_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let staging = StagingDirs::new(directory.path().to_owned());
        assert_eq!(
            RestoreStage::detect(&staging, |_| false),
            RestoreStage::Over
        );

        fs::create_dir(&staging.incoming).unwrap();
        assert_eq!(
            RestoreStage::detect(&staging, |_| false),
            RestoreStage::Begun
        );

        fs::write(staging.incoming.join(STATE_FILE), "").unwrap();
        assert_eq!(
            RestoreStage::detect(&staging, |_| false),
            RestoreStage::Written
        );
        assert_eq!(
            RestoreStage::detect(&staging, |_| true),
            RestoreStage::Begun
        );
    }

    #[test]
    fn backups_wait_for_a_running_restore_and_a_partial_folder_but_not_for_the_marker() {
        let root = tempfile::tempdir().unwrap();
        let instance = Instance::at("east", root.path());
        fs::create_dir_all(instance.config_dir()).unwrap();
        let marker = File::create(instance.etc(RESTORE_MARKER)).unwrap();
        assert!(!is_restore_using_folder(&instance, InstanceKind::Dta));

        marker.lock().unwrap();
        assert!(is_restore_using_folder(&instance, InstanceKind::Dta));

        marker.unlock().unwrap();
        fs::create_dir_all(
            instance
                .backup_folder(InstanceKind::Dta)
                .join(COPY_IN_PROGRESS_FILE),
        )
        .unwrap();
        assert!(is_restore_using_folder(&instance, InstanceKind::Dta));
    }
}
