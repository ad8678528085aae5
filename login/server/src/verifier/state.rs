//! A running verifier's state and health, and how a request reaches the database.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::degraded::DegradedReport;
use base::error::{error_chain, failed};
use base::sync::lock;
use base::time::unix_seconds;
use base::{Hash, Result};
use login::app_registry::AppChange;
use login::cluster_members::ClusterMember;
use login::devices::LoginStoreStatistics;
use login::ids::{DatabaseEra, PageEpoch, UserId};
use login::settings::LoginSettings;
use login::{LoginContext, LoginDatabase, LoginRefusal, PostgresDurability, Seconds};
use prometheus::IntCounterVec;
use serde::{Deserialize, Serialize};
use server_support::backup_stamps::{BackupFolderMetrics, InstanceBackups};
use server_support::config_reload::ServerConfigFile;
use server_support::fair_queue::{FairQueue, FairQueueLimits};
use server_support::monitoring::{MetricsScrape, MonitoredProcess, counter};
use server_support::proxy_link::IssuingHealth;
use sql::block_in_place;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::cluster_sync::{ClusterSyncState, ClusterSyncTrigger};
use super::config::{Config, LoadedVerifierConfig};
use super::dta_health::DtaHealthSummary;
use super::dta_logs::{DtaLogsStatus, UncheckedDtaLog};
use super::enrolment_outage::EnrolmentProbes;
use super::health::NotServingReason;
use super::permits_and_shares::PermitOutage;
use super::revocations::RevocationSyncState;
use super::shared_address::SharedAddressDetector;
use super::{database, status_text};

/// The public requests that may wait for a D-TA, in all and for one user. A portal has more turns than this, so a D-TA
/// that hangs leaves room for the logins that need none.
const DTA_CALL_LIMITS: FairQueueLimits = FairQueueLimits {
    capacity: 32,
    capacity_per_party: 4,
    turns: 0,
};

/// For an operator or a monitor, a database that takes longer is failing.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct VerifierServer {
    pub(super) file: ServerConfigFile<Config>,
    /// The loaded files, and the settings that they give together with the registered applications.
    pub(super) current: Mutex<(Arc<LoadedVerifierConfig>, Arc<LoginSettings>)>,
    pub(super) cluster_state: Mutex<ClusterSyncState>,
    /// Held while changes are enforced. It is taken before `cluster_state`.
    pub(super) enforcing: Mutex<()>,
    /// `sms_command` has failed, and neither a success nor a reload has followed.
    pub(super) sms_failed: AtomicBool,
    pub(super) mail_health: Mutex<super::mail_health::MailHealth>,
    /// When the applications were last read.
    pub(super) polled_at: Mutex<Instant>,
    pub(super) has_other_key: AtomicBool,
    pub(super) is_outlier: AtomicBool,
    /// Whether the last decision found that a rollback has stopped the sign-ins.
    is_halted: AtomicBool,
    /// What the other verifiers know it by.
    pub(super) name: String,
    pub(super) database: LoginDatabase,
    reloading: tokio::sync::Mutex<()>,
    /// The database has failed, and no check has succeeded since.
    pub(super) store_failed: AtomicBool,
    /// Held by the check of the health that is at the database.
    probing: Arc<tokio::sync::Mutex<()>>,
    /// Counts the commits of logins, which show that the database works while that check waits behind them.
    commits: AtomicU64,
    revocation_sync: Mutex<Arc<RevocationSyncState>>,
    /// The page's epoch, as the last decision found it.
    pub(super) epoch: Mutex<Option<PageEpoch>>,
    /// What the log last said of each D-TA.
    pub(super) in_trouble: Mutex<BTreeMap<String, bool>>,
    /// The D-TAs whose logs the last round could not check.
    pub(super) unchecked_logs: Mutex<BTreeMap<String, UncheckedDtaLog>>,
    /// Triggers the jobs immediately.
    pub(super) wake: watch::Sender<()>,
    pub(super) dta_calls: Arc<FairQueue<UserId>>,
    /// The invitations whose shares are being fetched.
    pub(super) enrolling: Mutex<HashSet<String>>,
    pub(super) enrolment_probes: EnrolmentProbes,
    pub(super) sign_in_addresses: Mutex<SharedAddressDetector>,
    /// Tells the mailers to look into the outbox.
    pub(super) outbox_wake: watch::Sender<()>,
    pub(super) logins: IntCounterVec,
    pub(super) mails: IntCounterVec,
    backups: BackupFolderMetrics,
}

/// The verifier as one request or one job sees it.
#[derive(Clone)]
pub(super) struct VerifierContext {
    pub(super) verifier: Arc<VerifierServer>,
    pub(super) loaded: Arc<LoadedVerifierConfig>,
    pub(super) settings: Arc<LoginSettings>,
    pub(super) revocation_sync: Arc<RevocationSyncState>,
    pub(super) address: String,
    /// Whether `address` may be a proxy's, which other callers share.
    pub(super) is_relayed: bool,
}

/// The facts that a verifier reports. [`Self::checks`] says what they mean.
#[derive(Serialize, Deserialize)]
pub struct VerifierStatus {
    #[serde(flatten)]
    pub health: IssuingHealth,
    #[serde(flatten)]
    pub counts: LoginStoreStatistics,
    pub dtas: BTreeMap<String, Option<String>>,
    /// What the operator must do about a D-TA, if its trouble does not pass by itself.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub remedies: BTreeMap<String, String>,
    /// How many more parties of a group may be down. Negative if too few serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spare: Option<i32>,
    /// Kept out of `health`: sessions and refresh tokens need no permit, so a load balancer must go on sending them here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permit_outage: Option<PermitOutage>,
    /// The address from which all recent users have signed in, if it looks like a proxy's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_address: Option<IpAddr>,
    /// For a group: whether fewer than t parties have given their revocations since the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_lists: Option<bool>,
    /// The applications whose tables have changed here, and whose change is not in force.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unapplied: Vec<String>,
    pub logs: DtaLogsStatus,
    /// Only with PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<LoginClusterStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub degraded: Vec<DegradedReport>,
}

impl VerifierStatus {
    /// Whether some device cannot log in, because its permits have run out and no new ones arrive.
    pub fn is_out_of_permits(&self) -> bool {
        self.permit_outage.is_some_and(|outage| outage.shut_out > 0)
    }
}

#[derive(Serialize, Deserialize)]
pub struct LoginClusterStatus {
    #[serde(flatten)]
    pub durability: PostgresDurability,
    /// Those that have reported in the last three minutes.
    pub verifiers: Vec<ClusterMember>,
}

impl LoginClusterStatus {
    /// Whether they all have the same release and settings.
    pub fn agrees(&self) -> bool {
        self.verifiers.windows(2).all(|pair| {
            (&pair[0].release, &pair[0].settings) == (&pair[1].release, &pair[1].settings)
        })
    }
}

pub fn now() -> Seconds {
    unix_seconds().cast_signed()
}

impl VerifierServer {
    pub(super) fn open(path: PathBuf) -> Result<Arc<Self>> {
        let (file, config) = ServerConfigFile::<Config>::open(path)?;
        let loaded = LoadedVerifierConfig::new(config)?;
        let database = database::open(&loaded, file.path())?;
        let name = own_name(&loaded);
        database::join_cluster(&database, &loaded, &name)?;

        let take_up = || {
            let login = LoginContext::new(&database, &loaded.settings, "import")?;
            login.recover_interrupted_work(&name, true)?;
            let apps = login.known_apps(&loaded.config.app);
            Ok((login.era(), login.epoch(), apps))
        };
        let (era, epoch, apps) = take_up().map_err(database::add_remedy)?;

        let settings = Arc::new(loaded.settings.clone());
        let verifier = Arc::new(Self {
            backups: BackupFolderMetrics::new(InstanceBackups::of(file.path(), "dta-login")),
            file,
            current: Mutex::new((Arc::new(loaded), settings)),
            cluster_state: Mutex::new(ClusterSyncState::new(apps)),
            enforcing: Mutex::default(),
            sms_failed: AtomicBool::default(),
            mail_health: Mutex::default(),
            polled_at: Mutex::new(Instant::now()),
            has_other_key: AtomicBool::default(),
            is_outlier: AtomicBool::default(),
            is_halted: AtomicBool::default(),
            commits: AtomicU64::default(),
            name,
            database,
            reloading: tokio::sync::Mutex::default(),
            store_failed: AtomicBool::default(),
            probing: Arc::default(),
            revocation_sync: Mutex::new(Arc::new(RevocationSyncState::new(era))),
            epoch: Mutex::new(epoch),
            in_trouble: Mutex::default(),
            unchecked_logs: Mutex::default(),
            wake: watch::Sender::new(()),
            dta_calls: FairQueue::new(DTA_CALL_LIMITS),
            enrolling: Mutex::default(),
            enrolment_probes: EnrolmentProbes::default(),
            sign_in_addresses: Mutex::default(),
            outbox_wake: watch::Sender::new(()),
            logins: counter(
                "dta_logins_total",
                "Sign-in attempts (answers to a challenge), by result.",
                &["result"],
            ),
            mails: counter(
                "dta_login_mails_total",
                "Emails, by whether `mail_command` accepted them.",
                &["result"],
            ),
        });

        verifier
            .begin_recording_requests(&verifier.current().0)
            .and_then(|()| verifier.synchronise(ClusterSyncTrigger::Start, None))
            .map_err(database::add_remedy)?;
        Ok(verifier)
    }

    pub(super) fn current(&self) -> (Arc<LoadedVerifierConfig>, Arc<LoginSettings>) {
        lock(&self.current).clone()
    }

    /// `address` is what events record as their origin.
    pub(super) fn context(self: &Arc<Self>, address: &str) -> VerifierContext {
        let (loaded, settings) = self.current();
        VerifierContext {
            verifier: Arc::clone(self),
            loaded,
            settings,
            revocation_sync: Arc::clone(&lock(&self.revocation_sync)),
            address: address.to_owned(),
            is_relayed: false,
        }
    }

    /// Reloads the configuration, and the files that it names. On error, keeps the old configuration.
    ///
    /// With `seen`, the file's tables become the instance's applications, if both are still as in that comparison.
    pub(super) async fn reload(
        self: &Arc<Self>,
        by: Option<&str>,
        seen: Option<Hash>,
    ) -> Result<(), String> {
        let _one_at_a_time = self.reloading.lock().await;
        let read = block_in_place(|| self.read_again());
        if let (Ok((loaded, _)), Some(seen)) = (&read, seen) {
            let tables = &loaded.config.app;
            let apply = ClusterSyncTrigger::Change(AppChange::ApplyAsSeen { tables, seen });
            block_in_place(|| self.synchronise(apply, by)).map_err(|error| error.to_string())?;
        }

        let outcome = block_in_place(|| -> Result<_> {
            let (loaded, waiting) = read?;
            (loaded.server.iter())
                .try_for_each(|server| self.database.update_server(server))
                .and_then(|()| self.begin_recording_requests(&loaded))
                .and_then(|()| self.synchronise(ClusterSyncTrigger::Reload(&Arc::new(loaded)), by))
                .map_err(|error| failed(error.to_string()))?;
            Ok(waiting)
        });
        if outcome.is_ok() {
            self.sms_failed.store(false, Ordering::Relaxed);
            *lock(&self.mail_health) = Default::default();
            self.context("").probe_signing_key().await;
            self.wake_up();
        }

        self.file.report(&outcome);
        outcome.map(drop).map_err(|error| error_chain(&error))
    }

    /// What a reload would put in force, and the keys that would wait.
    pub(super) fn read_again(&self) -> Result<(LoadedVerifierConfig, Vec<String>)> {
        let reread = self.file.reload()?;
        let loaded = LoadedVerifierConfig::new(reread.config)?;
        loaded.config.ensure_secrets_private()?;
        Ok((loaded, reread.needs_restart))
    }

    /// Starts the jobs and the mailers now.
    pub(super) fn wake_up(&self) {
        self.wake.send_replace(());
        self.outbox_wake.send_replace(());
    }

    /// In a new era the database may have lost revocations, so they must be read again as after a start.
    fn enter_era(self: &Arc<Self>, era: DatabaseEra) {
        let mut revocation_sync = lock(&self.revocation_sync);
        if revocation_sync.era == era {
            return;
        }

        *revocation_sync = Arc::new(RevocationSyncState::new(era));
        drop(revocation_sync);
        tracing::warn!(
            "the database has restarted, failed over, been restored or got a new key; asking the D-TAs for their revocations"
        );

        self.wake_up();
        let context = self.context("d-ta");
        tokio::spawn(async move { context.await_lists().await });
    }

    pub(super) fn last_health(&self) -> IssuingHealth {
        let reasons = [
            (
                self.store_failed.load(Ordering::Relaxed),
                NotServingReason::Database,
            ),
            (self.has_wrong_key(), NotServingReason::SigningKey),
            (
                self.is_halted.load(Ordering::Relaxed),
                NotServingReason::RolledBack,
            ),
            (
                !lock(&self.revocation_sync).knows_revocations(),
                NotServingReason::RevocationsUnknown,
            ),
        ];
        IssuingHealth::from_reason(
            reasons
                .into_iter()
                .find_map(|(holds, reason)| holds.then_some(reason.into())),
        )
    }
}

impl VerifierContext {
    /// Runs `work` for an operator's request or a job, which may take long.
    pub(super) fn run_blocking<T>(
        &self,
        work: impl FnOnce(&LoginContext<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        block_in_place(|| self.with_login(work))
    }

    /// Runs `work` for a public request, which is refused until the revocations are known, while this verifier has the
    /// wrong signing key, and after a rollback that may have lost a restriction. The request keeps its thread, except
    /// while the database makes it wait.
    pub(super) fn decide<T>(
        &self,
        work: impl FnOnce(&LoginContext<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        self.with_login(|login| {
            let is_informed =
                self.revocation_sync.era == login.era() && self.revocation_sync.knows_revocations();
            match is_informed && !self.verifier.has_wrong_key() && login.halting_alarm()?.is_none()
            {
                true => work(login),
                false => Err(LoginRefusal::Unavailable.into()),
            }
        })
    }

    /// Like [`Self::decide`], for the busiest requests: it also keeps its thread during the last commit.
    pub(super) async fn decide_in_task<T>(
        &self,
        work: impl FnOnce(&LoginContext<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        let decided = self.decide(|login| Ok(login.ahead_of_commit(|| work(login))))?;
        let done = decided
            .confirmed()
            .await
            .unwrap_or_else(|error| Err(error.into()));

        if done.is_ok() {
            self.verifier.commits.fetch_add(1, Ordering::Relaxed);
        }
        self.record_if_failed(done)
    }

    /// Once a minute, and after a failure: checks the database, and tells the other verifiers that this one runs.
    pub(super) fn check_and_report(&self) -> login::Result<()> {
        let verifier = &self.verifier;
        let checked = block_in_place(|| verifier.database.check(&self.loaded.settings));
        if self.record_if_failed(checked)? {
            database::warn_of_older_copy();
        }

        self.run_blocking(|login| verifier.send_heartbeat(login))?;
        self.poll_cluster()?;
        if verifier.store_failed.swap(false, Ordering::Relaxed) {
            tracing::info!("the database works again");
        }
        Ok(())
    }

    /// Whether a login could commit `within` this time. A check that takes longer goes on, and the next waits for it.
    pub(super) async fn health(&self, within: Duration) -> IssuingHealth {
        let commits = || self.verifier.commits.load(Ordering::Relaxed);
        let context = self.clone();
        let before = commits();
        let probe = async {
            let turn = Arc::clone(&self.verifier.probing).lock_owned().await;
            spawn_blocking(move || (context.probe(), drop(turn))).await
        };

        match timeout(within, probe).await {
            // A failure is logged, and stays in `store_failed`.
            Ok(Ok(_)) => self.verifier.last_health(),
            _ if commits() != before => self.verifier.last_health(),
            _ => IssuingHealth::from_reason(Some(NotServingReason::Database.into())),
        }
    }

    /// Checks that the database is still there and, after a failure, whether it works again. PostgreSQL answers queries
    /// while its commits hang or are refused, so there it takes a commit to know.
    fn probe(&self) -> login::Result<()> {
        let verifier = &self.verifier;
        let try_it = |login: &LoginContext<'_>| {
            Ok(!verifier.database.is_shared() || login.probe_commit(&verifier.name)?)
        };
        match !verifier.store_failed.load(Ordering::Relaxed) && self.with_login(try_it)? {
            true => Ok(()),
            false => self.check_and_report(),
        }
    }

    pub(super) async fn status(&self) -> login::Result<VerifierStatus> {
        let health = self.health(COMMIT_TIMEOUT).await;
        let DtaHealthSummary {
            dtas,
            remedies,
            spare,
            too_few_for_permits,
        } = self.dta_health().await;
        let permit_outage = self.permit_outage(too_few_for_permits).await?;
        let (counts, durability, verifiers) = self.run_blocking(|login| {
            Ok((
                login.statistics()?,
                login.durability()?,
                login.cluster_members()?,
            ))
        })?;

        let mut status = VerifierStatus {
            health,
            counts,
            dtas,
            remedies,
            spare,
            permit_outage,
            shared_address: lock(&self.verifier.sign_in_addresses).shared_address(),
            lacks_lists: spare.map(|_| self.lacks_lists()),
            unapplied: block_in_place(|| lock(&self.verifier.cluster_state).apps.pending_ids()),
            logs: DtaLogsStatus {
                findings: self.run_blocking(|login| login.log_findings())?,
                unchecked: lock(&self.verifier.unchecked_logs).clone(),
                accounts: self.loaded.accounts.clone(),
            },
            cluster: durability.map(|durability| LoginClusterStatus {
                durability,
                verifiers,
            }),
            degraded: Vec::new(),
        };
        status.degraded = block_in_place(|| self.degraded(&status))?;
        Ok(status)
    }

    pub(super) fn count_login<T>(&self, outcome: &login::Result<T>) {
        let result = outcome
            .as_ref()
            .map_or_else(|error| error.refusal().code(), |_| "accepted".to_owned());
        self.verifier.logins.with_label_values(&[result]).inc();
    }

    pub(super) fn with_login<T>(
        &self,
        work: impl FnOnce(&LoginContext<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        // This shell is compiled for each closure, so it only erases their types.
        let mut work = Some(work);
        let mut value = None;
        self.run_with_login(&mut |login| {
            if let Some(work) = work.take() {
                value = Some(work(login)?);
            }
            Ok(())
        })?;
        Ok(value.expect("the work has run, or there would be an error"))
    }

    fn run_with_login(
        &self,
        work: &mut dyn FnMut(&LoginContext<'_>) -> login::Result<()>,
    ) -> login::Result<()> {
        let verifier = &self.verifier;
        let mut decide = || {
            let mut login = LoginContext::new(&verifier.database, &self.settings, &self.address)?;
            login.is_relayed = self.is_relayed;
            if login.era() != self.revocation_sync.era {
                verifier.enter_era(login.era());
            }
            *lock(&verifier.epoch) = login.epoch();
            let halt = login.halting_alarm()?;
            let was_halted = verifier.is_halted.swap(halt.is_some(), Ordering::Relaxed);
            if let Some(alarm) = halt.filter(|_| !was_halted) {
                let remedy = status_text::CHECK_LOST_CHANGES;
                tracing::error!(remedy, "{}", status_text::rollback_alarm(&alarm));
            }
            work(&login)
        };

        // Each query waits for PostgreSQL, and freeing the thread once costs less than for each.
        self.record_if_failed(match verifier.database.is_shared() {
            true => block_in_place(decide),
            false => decide(),
        })
    }

    pub(super) fn record_if_failed<T>(&self, done: login::Result<T>) -> login::Result<T> {
        if let Err(error) = &done
            && error.is_failure()
            && !self.verifier.store_failed.swap(true, Ordering::Relaxed)
        {
            tracing::error!(%error, "the database is failing, so sign-ins that need it fail too");
        }
        done
    }
}

/// The host's name, and a hash that tells apart hosts of the same name, and several verifiers on one host.
pub(super) fn own_name(loaded: &LoadedVerifierConfig) -> String {
    let machine = std::fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let directory = std::path::absolute(&loaded.config.state_dir).unwrap_or_default();
    let hash = base::sha256(format!("dta verifier {machine} {}", directory.display()).as_bytes());
    let host = rustix::system::uname();
    format!(
        "{:.48}-{}",
        host.nodename().to_string_lossy(),
        hex::encode(&hash.0[..3])
    )
}

pub(super) fn release() -> String {
    let commit = server_support::monitoring::COMMIT
        .get()
        .copied()
        .unwrap_or_default();
    format!("{} ({commit})", env!("CARGO_PKG_VERSION"))
}

impl MonitoredProcess for VerifierServer {
    const ROLE: &str = "verifier";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        self.context("").health(COMMIT_TIMEOUT).await
    }

    async fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) {
        scrape.register(&self.logins);
        scrape.register(&self.mails);
        let path = self.file.path().to_owned();
        let fingerprint = move || Config::read(&path).ok()?.fingerprint().ok();
        self.backups.measure(scrape, fingerprint).await;
        self.file.measure(scrape);

        let Ok(VerifierStatus {
            counts,
            dtas,
            spare,
            cluster,
            logs,
            degraded,
            ..
        }) = self.context("").status().await
        else {
            // The health reports the database's failure.
            return;
        };

        scrape.degraded(degraded);
        scrape.gauge(
            "dta_login_users",
            "Users who are not disabled.",
            counts.users,
        );
        for (state, count) in [("active", counts.devices), ("locked", counts.locked)] {
            scrape.labelled_gauge(
                "dta_login_devices",
                "Devices by state.",
                &[("state", state)],
                count,
            );
        }
        scrape.gauge(
            "dta_login_revocations_owed",
            "Revocations that a D-TA has not confirmed.",
            counts.owed,
        );
        scrape.gauge(
            "dta_login_outbox",
            "Emails waiting to be sent.",
            counts.mails,
        );
        scrape.gauge(
            "dta_login_logouts_waiting",
            "Logout notifications that applications have not accepted yet.",
            counts.logouts,
        );
        scrape.gauge(
            "dta_login_devices_to_move",
            "Devices in use under an earlier master key.",
            counts.devices_to_move,
        );

        scrape.gauge(
            "dta_login_rolled_back",
            "Whether the database was rolled back, and no operator has acknowledged that.",
            counts.rollback.is_some(),
        );

        let last_import = counts.last_import.as_ref();
        scrape.gauge(
            "dta_login_import_failed",
            "Whether the last import of users failed, or skipped an entry.",
            last_import.is_some_and(|last| last.failure.is_some()),
        );
        scrape.gauge(
            "dta_login_import_overdue",
            "Whether a scheduled import is overdue.",
            last_import.is_some_and(|last| last.overdue),
        );

        if let Some(until) = counts.covered_until {
            scrape.gauge(
                "dta_login_permits_left_seconds",
                "Seconds until the first device has no valid time permit left for signing in.",
                (until - now()).max(0) as f64,
            );
        }
        if let Some(spare) = spare {
            scrape.gauge(
                "dta_login_dtas_spare",
                "How many more outages the group of D-TAs tolerates.",
                spare,
            );
        }

        if let Some(cluster) = cluster {
            scrape.gauge(
                "dta_login_verifiers",
                "Verifiers that have reported to the database in the last three minutes.",
                cluster.verifiers.len() as f64,
            );
            scrape.gauge(
                "dta_login_verifiers_differ",
                "Whether the verifiers differ in their release or settings.",
                !cluster.agrees(),
            );
        }

        scrape.gauge(
            "dta_login_unknown_requests",
            "Unacknowledged requests that somebody else made with the login service's signing key.",
            logs.findings.unacknowledged() as f64,
        );

        for (name, trouble) in &dtas {
            let label = [("name", name.as_str())];
            let unchecked = logs.unchecked.get(name);
            scrape.labelled_gauge(
                "dta_login_log_refused",
                "Whether the D-TA's log contradicts its earlier checkpoints.",
                &label,
                unchecked.is_some_and(|one| one.is_refused),
            );
            scrape.labelled_gauge(
                "dta_login_log_crowded_out",
                "Whether the D-TA has been too busy to serve its log, for two minutes or more.",
                &label,
                unchecked.is_some_and(|one| one.is_crowded_out && one.is_overdue()),
            );
            scrape.labelled_gauge(
                "dta_login_log_unchecked_seconds",
                "For how long the D-TA's log could not be verified or read.",
                &label,
                unchecked.map_or(0, |one| (now() - one.since).max(0)) as f64,
            );
            scrape.labelled_gauge(
                "dta_login_dta_up",
                "Whether the D-TA responded to the last request.",
                &[("name", name)],
                trouble.is_none(),
            );
        }
    }
}
