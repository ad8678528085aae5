//! Keeps a retired seal key until the state that no longer needs it is off-site.
//!
//! The off-site backup opens only with the seal keys of its time. So a change that retires a key is committed only just
//! after a copy has worked, and the key is destroyed only after the next copy. The authority learns of both from the
//! stamp in its backup folder. An operator can waive that for one change, and a trial that was never copied needs no
//! waiver. Whatever cannot be read keeps the key.

use std::path::PathBuf;
use std::time::Duration;

use base::error::error_chain;
use base::files::{self, FileVisibility, low_level};
use operator_protocol::operator::{AuthorityCondition, StatusReport};
use quorum::{ManifestChain, ManifestHash};
use server_support::backup_stamps::{BackupStampFile, backup_folder_of};
use state::StateDir;
use wire::{Problem, ProblemType};

use super::conflict;
use crate::conditions::ConditionSource;
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::{HsmTokenError, with_remedy};

/// In the state directory: the hash of the manifest whose retired keys need not wait for an off-site backup.
pub const WAIVER_FILE: &str = "off-site-waiver";
/// How long a copy counts as proof that the next one will work. It leaves time to record a copy by hand.
const PROOF_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// The backup folder's record of its last off-site copy.
enum OffSiteCopy {
    Never,
    /// The copy lacks the last change, or its stamp cannot be read.
    Outdated,
    /// The copy has the last change, but its older files were not read back with it.
    Incremental,
    Current {
        age: Duration,
    },
}

impl OffSiteCopy {
    fn of(state: &StateDir) -> Self {
        let stamp = BackupStampFile::LastOffsiteCopy;
        let Some(folder) = backup_folder_of(state.path()) else {
            return Self::Never;
        };
        if matches!(stamp.path(&folder).try_exists(), Ok(false)) {
            return Self::Never;
        }

        match (
            stamp.read(&folder),
            state.state_digest(),
            stamp.age(&folder),
        ) {
            (Some(copied), Ok(live), Some(age)) if copied.fingerprint == live => {
                match copied.incremental {
                    true => Self::Incremental,
                    false => Self::Current { age },
                }
            }
            _ => Self::Outdated,
        }
    }
}

/// Whether the keys that a change retires wait for its off-site backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyRetention {
    UntilOffSite,
    Waived,
}

impl Controller {
    /// Refuses a change that retires a seal key, unless a copy has just worked or `is_waived`. Call it before the
    /// transaction that makes `next` the current manifest.
    pub(super) fn admit_key_retirement(
        &self,
        state: &StateDir,
        next: ManifestHash,
        is_waived: bool,
    ) -> Result<KeyRetention, Problem> {
        let retention = match is_waived {
            true => KeyRetention::Waived,
            false => self.prove_off_site_backup(state, None)?,
        };

        // A waiver that an earlier, failed attempt has stored must not serve this one.
        store_waiver(state, (retention == KeyRetention::Waived).then_some(next))?;
        Ok(retention)
    }

    /// Answers whether [`Controller::admit_key_retirement`] would pass without a waiver. With `max_age`, it also takes
    /// a copy that is younger than that.
    pub(crate) fn check_off_site_backup(
        &self,
        state: &StateDir,
        max_age: Option<Duration>,
    ) -> Result<StatusReport, Problem> {
        let proved = self.prove_off_site_backup(state, max_age);
        self.shared.status.request_off_site_copy(proved.is_err());
        proved.map(|_| self.shared.status.report())
    }

    fn prove_off_site_backup(
        &self,
        state: &StateDir,
        max_age: Option<Duration>,
    ) -> Result<KeyRetention, Problem> {
        let lifetime = max_age.unwrap_or(PROOF_LIFETIME).min(PROOF_LIFETIME);
        let detail = match OffSiteCopy::of(state) {
            OffSiteCopy::Current { age } if age < lifetime => {
                return Ok(KeyRetention::UntilOffSite);
            }
            OffSiteCopy::Never if max_age.is_none() && self.is_trial()? => {
                return Ok(KeyRetention::Waived);
            }
            OffSiteCopy::Never => "this D-TA has no off-site backup",
            OffSiteCopy::Outdated => "the off-site backup does not include the latest change",
            OffSiteCopy::Incremental => "the last copy has verified only what was new",
            OffSiteCopy::Current { .. } => {
                "the last copy is too old to show that the off-site backup works"
            }
        };

        let remedy = match backup_folder_of(state.path()) {
            Some(_) => {
                "have root run `dta backup`, with --copy-to the first time. If you copy the folder yourself, do so \
                 now, and run `dta backup copied`"
            }
            None => {
                "a D-TA outside /etc/dta has no backup folder, so be ready to take a file from `dta backup --out` \
                 off-site at once"
            }
        };
        Err(conflict(detail, Some(remedy)))
    }

    fn is_trial(&self) -> Result<bool, Problem> {
        let token = self.shared.token.client().token_info();
        Ok(token.map_err(HsmTokenError::Hsm)?.manufacturer == "SoftHSM project")
    }

    /// Refuses the destruction of a retired seal key while the off-site backup may still need it.
    pub(super) fn ensure_retired_keys_unneeded(&self, state: &StateDir) -> Result<(), Problem> {
        // Without a folder, every commit was a trial's or had a waiver.
        let is_unneeded = backup_folder_of(state.path()).is_none()
            || matches!(OffSiteCopy::of(state), OffSiteCopy::Current { .. })
            || has_waiver(state);

        self.shared.status.conditions.record(
            ConditionSource::KeyRetention,
            (!is_unneeded).then_some(AuthorityCondition::SealKeyAwaitsBackup),
        );
        if is_unneeded {
            return Ok(());
        }
        Err(conflict(
            "the last change is not off-site yet, so the off-site backup still needs the old seal key",
            Some(
                "have root fix the off-site backup, and run `dta backup`. In an emergency, pass \
                 --without-off-site-backup",
            ),
        ))
    }

    /// Destroys the keys that are pending destruction now, without waiting for the next retry. The status shows which
    /// remain.
    pub(crate) fn retire_keys_now(
        &self,
        controller: &mut ControllerState,
        is_waived: bool,
    ) -> Result<StatusReport, Problem> {
        if !self.shared.status.keys_pending_destruction().is_empty() {
            controller.phase.ensure_unlocked()?;
            // The new keys of an open change would pass for leftovers.
            controller.ensure_no_open_change()?;

            if is_waived {
                let state = &controller.state;
                store_waiver(state, last_retirement(state.chain()))?;
            }
            if !self.retire_keys(controller).destroyed.is_empty() {
                self.shared.checkpointer.ensure_log_signed()?;
            }
        }
        Ok(self.shared.status.report())
    }
}

/// The latest manifest that lacks a seal key of its predecessor.
fn last_retirement(chain: &ManifestChain) -> Option<ManifestHash> {
    chain.manifests().windows(2).rev().find_map(|pair| {
        let (before, after) = (&pair[0].manifest, &pair[1].manifest);
        let is_kept = |key| after.hsm_keys.contains(key);
        (!before.hsm_keys.iter().all(is_kept)).then(|| after.hash())
    })
}

fn waiver_path(state: &StateDir) -> PathBuf {
    state.path().join(WAIVER_FILE)
}

fn has_waiver(state: &StateDir) -> bool {
    let stored = low_level::read_regular(&waiver_path(state), 128);
    last_retirement(state.chain())
        .zip(stored.ok())
        .is_some_and(|(manifest, stored)| *stored == *manifest.to_string().as_bytes())
}

/// Stores the waiver for a manifest, or withdraws it, so that a restart decides as this process would have.
fn store_waiver(state: &StateDir, manifest: Option<ManifestHash>) -> Result<(), Problem> {
    let path = waiver_path(state);
    if backup_folder_of(state.path()).is_none() || (manifest.is_none() && !path.exists()) {
        return Ok(());
    }

    let text = manifest.map(|hash| hash.to_string()).unwrap_or_default();
    files::replace(&path, text.as_bytes(), FileVisibility::Secret).map_err(|error| {
        let problem = Problem::new(ProblemType::Internal, error_chain(&error));
        with_remedy(problem, error.remedy())
    })
}
