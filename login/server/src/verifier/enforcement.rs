//! Ends the access that changed applications and settings no longer allow, and tries again until that has succeeded.
//!
//! Meanwhile the gate refuses such access at its use. But no application hears of a logout, and a token would work again
//! if the change were undone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::sync::lock;
use login::settings::RegisteredApp;
use login::{LoginContext, Result};
use sql::block_in_place;
use tokio::time::sleep;

use super::cluster_sync::{ClusterSyncState, ROLL_OUT_WINDOW};
use super::degraded::VerifierCondition;
use super::state::VerifierServer;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// What is left to enforce. This verifier's own changes of applications are in `KnownApps`, so they survive a restart.
#[derive(Default)]
pub(super) struct PendingEnforcement {
    /// The applications as they were before other verifiers changed them. This one has gone by them a moment longer.
    outdated_apps: Vec<RegisteredApp>,
    settings: Option<SettingsChange>,
    failure: Option<String>,
}

/// New settings, which end nothing until all verifiers have them.
#[derive(Clone)]
struct SettingsChange {
    at: Instant,
}

impl PendingEnforcement {
    pub(super) fn note_change(&mut self, outdated_apps: &[RegisteredApp]) {
        self.outdated_apps.extend_from_slice(outdated_apps);
        self.settings = Some(SettingsChange { at: Instant::now() });
    }
}

impl SettingsChange {
    /// Long after a change, the stop of the verifiers that had other settings is no sign that these are right.
    fn is_unconfirmed(&self, state: &ClusterSyncState) -> bool {
        self.at.elapsed() > ROLL_OUT_WINDOW && state.members.len() < 2
    }
}

impl VerifierServer {
    /// Does what is pending, and records a failure as a condition. This blocks.
    pub(super) fn enforce_changes(&self) {
        let _one_at_a_time = lock(&self.enforcing);
        let failure = self.try_to_enforce().err().map(|error| error.to_string());
        if let Some(error) = &failure {
            tracing::error!(
                error,
                "cannot revoke the access that the new settings no longer allow"
            );
        }
        lock(&self.cluster_state).pending.failure = failure;
    }

    fn try_to_enforce(&self) -> Result<()> {
        let state = lock(&self.cluster_state);
        let (_, settings) = self.current();
        let own = state.apps.unenforced();
        let outdated = state.pending.outdated_apps.clone();
        let change = self.enforceable_change(&state).cloned();
        drop(state);

        let mut login = LoginContext::new(&self.database, &settings, "")?;
        login.apply_app_changes(&own)?;
        login.apply_app_group_changes(&outdated)?;
        if change.is_some() {
            login.adopt_keys()?;
            login.apply_help_desk_change()?;
        }
        drop(login);

        // What has changed meanwhile stays pending.
        let mut state = lock(&self.cluster_state);
        state.apps.mark_enforced(own.len());
        state.pending.outdated_apps.drain(..outdated.len());
        let done_at = change.map(|done| done.at);
        state
            .pending
            .settings
            .take_if(|pending| Some(pending.at) == done_at);

        if !own.is_empty() || state.save_failure.is_some() {
            let (_, settings) = self.current();
            state.save_apps(&LoginContext::new(&self.database, &settings, "")?);
        }
        Ok(())
    }

    fn enforceable_change<'a>(&self, state: &'a ClusterSyncState) -> Option<&'a SettingsChange> {
        let change = state.pending.settings.as_ref()?;
        (self.may_enforce_settings(state) && !change.is_unconfirmed(state)).then_some(change)
    }

    fn has_enforcement_to_do(&self) -> bool {
        let state = lock(&self.cluster_state);
        state.pending.failure.is_some()
            || state.save_failure.is_some()
            || self.enforceable_change(&state).is_some()
    }

    pub(super) fn enforcement_conditions(&self) -> Option<VerifierCondition> {
        let state = lock(&self.cluster_state);
        if let Some(reason) = state.pending.failure.clone() {
            return Some(VerifierCondition::AccessNotRevoked { reason });
        }
        // While other verifiers run with other settings, `DtaLoginVerifiersDiffer` says so.
        let change = state.pending.settings.as_ref()?;
        change
            .is_unconfirmed(&state)
            .then_some(VerifierCondition::SettingsNotEnforced)
    }
}

/// Repeats what has failed, and does what has waited for the verifiers to agree.
pub(super) async fn retry(verifier: Arc<VerifierServer>) {
    loop {
        sleep(RETRY_INTERVAL).await;
        block_in_place(|| {
            if verifier.has_enforcement_to_do() {
                verifier.enforce_changes();
            }
        });
    }
}

/// A verifier may have been killed after it changed an application's groups, and before it ended what they no longer allow.
pub(super) async fn enforce_app_groups(verifier: Arc<VerifierServer>) {
    loop {
        // A failure of the database shows in the health.
        if block_in_place(|| verifier.may_enforce_settings(&lock(&verifier.cluster_state)))
            && verifier
                .context("")
                .run_blocking(|login| login.enforce_app_groups())
                .is_ok()
        {
            return;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use login::app_registry::KnownApps;

    use super::*;
    use crate::verifier::testing::write_verifier_files;

    #[test]
    fn settings_that_outlast_all_other_verifiers_stay_unconfirmed_until_a_reload() {
        let mut state = ClusterSyncState::new(KnownApps::default());
        state.pending.settings = Some(SettingsChange {
            at: Instant::now() - ROLL_OUT_WINDOW - Duration::from_secs(1),
        });
        let is_unconfirmed = |state: &ClusterSyncState| {
            state
                .pending
                .settings
                .iter()
                .any(|one| one.is_unconfirmed(state))
        };
        assert!(is_unconfirmed(&state));

        state.pending.note_change(&[]);
        assert!(!is_unconfirmed(&state));
    }

    #[test]
    fn a_lone_verifier_does_not_enforce_an_unconfirmed_change() {
        let directory = tempfile::tempdir().unwrap();
        let verifier = VerifierServer::open(write_verifier_files(directory.path())).unwrap();
        lock(&verifier.cluster_state).pending.settings = Some(SettingsChange {
            at: Instant::now() - ROLL_OUT_WINDOW - Duration::from_secs(1),
        });

        verifier.enforce_changes();
        let condition = verifier.enforcement_conditions();
        let summary = condition
            .expect("the change is still pending")
            .report()
            .summary;
        assert!(
            summary.starts_with("no other verifier has confirmed"),
            "{summary}"
        );

        // A reload confirms the change.
        lock(&verifier.cluster_state).pending.note_change(&[]);
        verifier.enforce_changes();
        assert!(lock(&verifier.cluster_state).pending.settings.is_none());
    }
}
