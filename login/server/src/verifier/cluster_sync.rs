//! Keeps a verifier in step with its instance: the applications, the signing key, and the other verifiers.
//!
//! This machine's files may be wrong or stale, so a verifier does nothing for all on their word alone:
//!
//! | what it does for all | when |
//! |---|---|
//! | changes the applications | as `login::app_registry` decides |
//! | moves the instance to its signing key, which ends all sessions and gives the rows a new key | a D-TA takes that key, and all running verifiers have it. Until then it serves nobody |
//! | ends what its settings no longer allow, and stores the key of the MACs under its keys | all running verifiers have the same settings |
//! | sends mail and logouts | it serves, and is not the odd one in what they contain |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::sync::lock;
use client::DtaSelection;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use login::app_registry::{AppChange, AppDifference, KnownApps};
use login::cluster_members::{ClusterMember, FEATURE_LEVEL, VerifierDetails};
use login::settings::LoginSettings;
use login::{Error, LoginContext, Result};
use sql::block_in_place;
use tokio::time::sleep;

use super::config::{LoadedVerifierConfig, SIGNING_KEY};
use super::enforcement::PendingEnforcement;
use super::state::{VerifierContext, VerifierServer, release};

/// Another verifier's change holds here after this time.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A request that finds the last poll older than this polls itself: the process may have been frozen.
const STALE_AFTER: Duration = Duration::from_secs(3);
/// A rolling update starts a new verifier before it stops the old one, so the new one waits this long for the others to
/// agree. After that, their stop is no sign that its files are right.
pub(super) const ROLL_OUT_WINDOW: Duration = Duration::from_secs(600);

/// With another value of these, a verifier's invitations and logout tokens would be of no use.
const SETTINGS_IN_MESSAGES: [&str; 4] = ["issuer", "page", "customer", "id_token_keys"];

pub const OTHER_KEY: &str =
    "this verifier's signing key differs from the login service's, so it refuses all requests";
pub const OTHER_KEY_REMEDY: &str = "correct `key_file` in this verifier's customer.toml, and reload. A new key takes effect once every running \
    verifier has it and a D-TA accepts it with the role `revoke`";

/// What this verifier knows of the applications and of the other verifiers. The lock around it lets one change through
/// at a time.
pub(super) struct ClusterSyncState {
    pub(super) apps: KnownApps,
    /// What the other verifiers know of this one.
    reported: VerifierDetails,
    started: Instant,
    /// When a D-TA first took the signing key, since the last reload.
    key_accepted_at: Option<Instant>,
    /// The running verifiers, as of the last poll.
    pub(super) members: Vec<ClusterMember>,
    /// The running verifiers, and those that have stopped in the last minutes. They all must agree.
    pub(super) recent_members: Vec<ClusterMember>,
    /// Whether the last comparison with them has succeeded. Otherwise the lists above may be from before a reload.
    is_reconciled: bool,
    pub(super) pending: PendingEnforcement,
    /// Why `apps` is not saved for the next start, if it is not.
    pub(super) save_failure: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) enum ClusterSyncTrigger<'a> {
    Start,
    Reload(&'a Arc<LoadedVerifierConfig>),
    Change(AppChange<'a>),
    /// An administrator's request, which changes the applications in a transaction of its own.
    AdminRequest(&'a dyn Fn(&KnownApps) -> Result<()>),
    Poll,
}

impl ClusterSyncState {
    pub(super) fn new(apps: KnownApps) -> Self {
        Self {
            apps,
            reported: VerifierDetails::default(),
            started: Instant::now(),
            key_accepted_at: None,
            members: Vec::new(),
            recent_members: Vec::new(),
            is_reconciled: false,
            pending: PendingEnforcement::default(),
            save_failure: None,
        }
    }

    /// Saves the applications for the next start. A failure becomes a condition, and is retried.
    pub(super) fn save_apps(&mut self, login: &LoginContext<'_>) {
        self.save_failure = login
            .remember_apps(&self.apps)
            .err()
            .map(|error| error.to_string());
        if let Some(error) = &self.save_failure {
            tracing::error!(error, "cannot save the applications for the next start");
        }
    }

    /// Whether `agrees` holds for this verifier's report and that of each recent one.
    fn all_agree(&self, agrees: impl Fn(&VerifierDetails, &VerifierDetails) -> bool) -> bool {
        (self.recent_members.iter()).all(|one| agrees(&self.reported, &one.details))
    }
}

impl VerifierServer {
    /// Takes up what has changed, here or at another verifier. Until the new settings are in force, an error changes
    /// nothing. This blocks. `by` is the operator who has requested it, if one has.
    pub(super) fn synchronise(
        &self,
        trigger: ClusterSyncTrigger<'_>,
        by: Option<&str>,
    ) -> Result<()> {
        let mut cluster_state = lock(&self.cluster_state);
        let polled_at = Instant::now();
        let (mut loaded, before) = self.current();
        if let ClusterSyncTrigger::Reload(new) = trigger {
            loaded = Arc::clone(new);
        }
        if let ClusterSyncTrigger::AdminRequest(request) = trigger {
            request(&cluster_state.apps)?;
        }

        let origin = event_origin(by, &self.name);
        let mut login = LoginContext::new(&self.database, &loaded.settings, &origin)?;
        let known = cluster_state.apps.clone();

        let change = match trigger {
            ClusterSyncTrigger::Start
            | ClusterSyncTrigger::Poll
            | ClusterSyncTrigger::AdminRequest(_) => AppChange::None,
            ClusterSyncTrigger::Change(change) => change,
            ClusterSyncTrigger::Reload(_) => {
                let tables = &loaded.config.app;
                let is_alone = login
                    .recent_cluster_members()?
                    .iter()
                    .all(|one| one.name == self.name);
                AppChange::Reload { tables, is_alone }
            }
        };
        warn_of_undoing(&login.sync_apps(&mut cluster_state.apps, change)?);

        let synced = cluster_state.apps.revision();
        let is_own = matches!(trigger, ClusterSyncTrigger::AdminRequest(_))
            || !matches!(change, AppChange::None);
        // At a start, what ended while this verifier was down has been ended by the one that changed it.
        let earlier = match trigger {
            ClusterSyncTrigger::Start => cluster_state.apps.apps(),
            _ => before.apps.clone(),
        };

        let is_fresh = matches!(
            trigger,
            ClusterSyncTrigger::Start | ClusterSyncTrigger::Reload(_)
        );
        if is_fresh {
            cluster_state.key_accepted_at = None;
        }
        let reconciled =
            self.reconcile_with_cluster(&mut login, &loaded, &mut cluster_state, trigger);
        let is_own = is_own || cluster_state.apps.revision() != synced;

        let has_changed = is_fresh || cluster_state.apps.revision() != known.revision();
        cluster_state.is_reconciled = reconciled.is_ok();
        if has_changed {
            self.activate_settings(&loaded, &cluster_state.apps);
            let (own, outdated) = match is_own {
                true => (&earlier[..], &[][..]),
                false => (&[][..], &earlier[..]),
            };
            cluster_state.apps.note_unenforced(own);
            cluster_state.pending.note_change(outdated);
        }
        // The file has a MAC under each key, so a reload writes it too.
        if is_fresh || cluster_state.apps != known {
            cluster_state.save_apps(&login);
        }

        *lock(&self.polled_at) = polled_at;
        drop((cluster_state, login));
        if !has_changed {
            return reconciled;
        }

        // The change is in force, so it is no longer the caller's failure. The next poll compares again.
        if let Err(error) = reconciled {
            tracing::error!(%error, "cannot compare the new settings with those of the other verifiers");
        }
        self.enforce_changes();
        Ok(())
    }

    /// Whether this verifier's settings may end what others have granted.
    pub(super) fn may_enforce_settings(&self, state: &ClusterSyncState) -> bool {
        !self.has_wrong_key()
            && state.is_reconciled
            && state.all_agree(VerifierDetails::agrees_with)
    }

    /// Whether it takes work from the queues that all verifiers share.
    pub(super) fn may_run_shared_jobs(&self) -> bool {
        !self.has_wrong_key() && !self.is_outlier.load(Ordering::Relaxed)
    }

    pub(super) fn has_wrong_key(&self) -> bool {
        self.has_other_key.load(Ordering::Relaxed)
    }

    /// Tells the others that this verifier runs, and whether it serves.
    pub(super) fn send_heartbeat(&self, login: &LoginContext<'_>) -> Result<()> {
        let reported = &mut lock(&self.cluster_state).reported;
        reported.reason = self.last_health().reason;
        login.record_heartbeat(&self.name, &release(), reported)
    }

    /// Compares this verifier with the others, and does what their agreement allows.
    fn reconcile_with_cluster(
        &self,
        login: &mut LoginContext<'_>,
        loaded: &LoadedVerifierConfig,
        cluster_state: &mut ClusterSyncState,
        trigger: ClusterSyncTrigger<'_>,
    ) -> Result<()> {
        self.record_key_status(login.has_instance_key()?);
        self.exchange_reports(login, loaded, cluster_state)?;

        let is_recent = |since: Instant| since.elapsed() < ROLL_OUT_WINDOW;
        if self.has_wrong_key()
            && cluster_state.key_accepted_at.is_some_and(is_recent)
            && cluster_state.all_agree(|own, other| !own.differences(other).contains(&SIGNING_KEY))
        {
            login.adopt_keys()?;
            tracing::warn!(
                "the login service has a new signing key: ended all sessions and invitations"
            );
            self.record_key_status(true);
        }

        if cluster_state.all_agree(|own, other| own.tables == other.tables) {
            let takes = matches!(trigger, ClusterSyncTrigger::Start)
                || (cluster_state.apps.is_new_here() && is_recent(cluster_state.started));
            let is_alone = cluster_state.recent_members.len() <= 1;
            match login.sync_apps(
                &mut cluster_state.apps,
                AppChange::Agreed { takes, is_alone },
            ) {
                Err(Error::Mistake(_)) if matches!(trigger, ClusterSyncTrigger::Poll) => {}
                Err(Error::Mistake(why)) => tracing::error!(why, "cannot apply the [[app]] tables"),
                done => warn_of_undoing(&done?),
            }
        } else if matches!(trigger, ClusterSyncTrigger::Start) {
            login.sync_apps(&mut cluster_state.apps, AppChange::Disputed)?;
        }

        self.exchange_reports(login, loaded, cluster_state)?;
        let own = cluster_state
            .members
            .iter()
            .find(|one| one.name == self.name);
        let differs_in = own.map_or(&[][..], |own| &own.differs_in);
        let is_outlier = differs_in
            .iter()
            .any(|key| SETTINGS_IN_MESSAGES.contains(&&**key));
        if !self.is_outlier.swap(is_outlier, Ordering::Relaxed) && is_outlier {
            tracing::warn!(
                ?differs_in,
                "this verifier differs from the other verifiers, so it sends no emails or logout notifications"
            );
        }

        let waiting = cluster_state.apps.pending_ids();
        let differing = cluster_state.apps.differing_ids();
        match trigger {
            ClusterSyncTrigger::Poll
            | ClusterSyncTrigger::Change(_)
            | ClusterSyncTrigger::AdminRequest(_) => {}
            _ if !waiting.is_empty() => tracing::warn!("{}", not_in_force_message(&waiting)),
            _ if !differing.is_empty() => tracing::info!("{}", tables_differ_message(&differing)),
            _ => {}
        }
        Ok(())
    }

    /// Reports what has changed here, and reads the others' reports.
    fn exchange_reports(
        &self,
        login: &LoginContext<'_>,
        loaded: &LoadedVerifierConfig,
        cluster_state: &mut ClusterSyncState,
    ) -> Result<()> {
        let mut details = VerifierDetails {
            features: FEATURE_LEVEL,
            tables: cluster_state.apps.tables_digest(),
            since: cluster_state.reported.since,
            reason: self.last_health().reason,
            ..loaded.digests.clone()
        };

        // The `[[app]]` tables count as a setting only while a change to them waits.
        let mut pending = String::new();
        if !cluster_state.apps.pending_ids().is_empty() {
            pending.clone_from(&details.tables);
            details.settings.insert("app".to_owned(), pending.clone());
        }
        details.values.insert("app".to_owned(), pending);
        if details.values != cluster_state.reported.values {
            details.since = login.now();
        }

        if details != cluster_state.reported {
            login.record_heartbeat(&self.name, &release(), &details)?;
            cluster_state.reported = details;
        }

        (cluster_state.members, cluster_state.recent_members) =
            (login.cluster_members()?, login.recent_cluster_members()?);
        Ok(())
    }

    fn record_key_status(&self, is_instance_key: bool) {
        if !self.has_other_key.swap(!is_instance_key, Ordering::Relaxed) && !is_instance_key {
            tracing::error!(remedy = OTHER_KEY_REMEDY, "{OTHER_KEY}");
        }
    }

    fn activate_settings(&self, loaded: &Arc<LoadedVerifierConfig>, apps: &KnownApps) {
        let settings = LoginSettings {
            apps: apps.apps(),
            ..loaded.settings.clone()
        };

        let algorithms = settings.id_tokens.algorithms();
        for app in (settings.apps.iter()).filter(|app| !algorithms.contains(&app.algorithm)) {
            tracing::error!(
                app.id,
                "`id_token_keys` has no key for this application's algorithm"
            );
        }

        *lock(&self.current) = (Arc::clone(loaded), Arc::new(settings));
    }

    /// Before a request: makes sure that the applications are not older than a few seconds.
    pub(super) fn refresh_if_stale(self: &Arc<Self>) {
        let is_stale = self.database.is_shared() && lock(&self.polled_at).elapsed() > STALE_AFTER;
        // A database that fails will fail the request too, which should not wait for that twice.
        if is_stale && !self.store_failed.load(Ordering::Relaxed) {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the health shows a failure, and the next round tries again"
            )]
            let _ = self.context("").poll_cluster();
        }
    }
}

impl VerifierContext {
    pub(super) fn poll_cluster(&self) -> Result<()> {
        let had_wrong_key = self.verifier.has_wrong_key();
        self.record_if_failed(block_in_place(|| {
            self.verifier.synchronise(ClusterSyncTrigger::Poll, None)
        }))?;

        // A new signing key has begun an era. Ask for its lists now, and not at somebody's first login.
        if had_wrong_key && !self.verifier.has_wrong_key() {
            self.run_blocking(|_| Ok(()))?;
        }
        Ok(())
    }

    /// If this verifier's signing key is not the instance's, asks the D-TAs whether they accept it. A key that gets no
    /// list of revocations would let nobody in.
    pub(super) async fn probe_signing_key(&self) {
        let is_taken =
            || block_in_place(|| lock(&self.verifier.cluster_state).key_accepted_at.is_some());
        if !self.verifier.has_wrong_key() || is_taken() {
            return;
        }

        let client = &self.loaded.client;
        let takes_it = async |dta| {
            let lists = client.revocations(DtaSelection::One(dta)).await;
            lists.is_ok_and(|lists| lists.iter().any(|(_, list)| list.is_ok()))
        };

        let asking = FuturesUnordered::from_iter(client.names().map(takes_it));
        if asking.any(std::future::ready).await {
            block_in_place(|| {
                let mut cluster_state = lock(&self.verifier.cluster_state);
                // A reload may have brought yet another key.
                if Arc::ptr_eq(&self.loaded, &self.verifier.current().0) {
                    cluster_state.key_accepted_at = Some(Instant::now());
                }
            });
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the health shows a failure, and the next round tries again"
            )]
            let _ = self.poll_cluster();
        }
    }
}

/// Looks for other verifiers' changes, for as long as this one runs.
pub(super) async fn run(verifier: Arc<VerifierServer>) {
    let looking = async {
        while verifier.database.is_shared() {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the health shows a failure, and the next round tries again"
            )]
            let _ = verifier.context("").poll_cluster();
            sleep(POLL_INTERVAL).await;
        }
    };

    // This loop is separate from the polling, because a D-TA may hang.
    let asking = async {
        loop {
            verifier.context("").probe_signing_key().await;
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::join!(looking, asking);
}

/// What an event about an application records as its address: who has changed it, and on which machine.
pub(super) fn event_origin(by: Option<&str>, verifier: &str) -> String {
    by.map_or_else(|| verifier.to_owned(), |by| format!("{by} at {verifier}"))
}

fn warn_of_undoing(differences: &[AppDifference]) {
    for AppDifference { id, .. } in differences.iter().filter(|one| one.undoes) {
        tracing::warn!(
            id,
            "this machine's [[app]] table has overwritten a change made elsewhere; see `dta user events`"
        );
    }
}

fn not_in_force_message(ids: &[String]) -> String {
    format!(
        "the [[app]] tables of {} were changed on this machine, but the change is not in effect. Either the other \
         verifiers have different tables, or the change would undo a `dta app` command or a secret rotation. \
         Correct verifier.toml, or run `dta app apply`",
        ids.join(", ")
    )
}

pub fn tables_differ_message(ids: &[String]) -> String {
    format!(
        "this machine's [[app]] tables for {} differ from the settings in effect",
        ids.join(", ")
    )
}
