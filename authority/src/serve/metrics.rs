//! The authority's Prometheus metrics. No metric names a customer, a holder or an identity.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::operator::StatusReport;
use server_support::backup_stamps::BackupFolderMetrics;
use server_support::certificates::ReloadingTlsConfig;
use server_support::config_reload::ServerConfigFile;
use server_support::monitoring::{MetricsScrape, MonitoredProcess};
use server_support::process::free_bytes;
use server_support::proxy_link::IssuingHealth;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::config::Config;
use crate::hsm::probe::ProbeOutcome;
use crate::issue::issuer::ShareIssuer;
use crate::unlock::keyring::UnlockedKeyring;

/// File descriptors for handshakes, proxies, operators and the log, with room to spare.
pub const NEEDED_FILES: u64 = 1_024;
/// Sealing keys in locked memory: the current one, the next one, and a backup's key during a drill.
const NEEDED_KEYS: usize = 3;
/// If the disk takes longer to report its usage, the metric is omitted.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct AuthorityMetrics {
    issuer: Arc<ShareIssuer>,
    /// Each disk has one permit, so that a hanging disk blocks one thread and not one per scrape.
    disks: [(&'static str, PathBuf, Arc<Semaphore>); 3],
    link: Option<Arc<ReloadingTlsConfig<TlsAcceptor>>>,
    backups: BackupFolderMetrics,
    lacks_memory: bool,
    file: Arc<ServerConfigFile<Config>>,
}

impl AuthorityMetrics {
    pub(crate) fn new(
        config: &Config,
        issuer: Arc<ShareIssuer>,
        link: Option<Arc<ReloadingTlsConfig<TlsAcceptor>>>,
        file: Arc<ServerConfigFile<Config>>,
    ) -> Self {
        let memory = state::check_memory_locking(NEEDED_KEYS).inspect_err(|error| {
            tracing::warn!(
                remedy = error.remedy(),
                "cannot lock enough memory for a reshare or a drill"
            )
        });

        let disks = [
            ("state", config.state_dir.clone()),
            ("log", config.state_dir.join(AUDIT_DIR)),
            ("anchor", config.anchor_dir.clone()),
        ];

        Self {
            issuer,
            disks: disks.map(|(name, path)| (name, path, Arc::new(Semaphore::new(1)))),
            link,
            backups: BackupFolderMetrics::new(config.backups.clone()),
            lacks_memory: memory.is_err(),
            file,
        }
    }

    async fn measure_disks(&self, scrape: &mut MetricsScrape) {
        for (disk, path, permit) in self.disks.clone() {
            let ask = async {
                // A disk that hangs must block one thread, and not one more for each scrape.
                let permit = permit.acquire_owned().await;
                tokio::task::spawn_blocking(move || {
                    let _turn = permit;
                    free_bytes(&path).unwrap_or(0)
                })
                .await
            };

            if let Ok(Ok(free)) = tokio::time::timeout(DISK_TIMEOUT, ask).await {
                scrape.labelled_gauge(
                    "dta_disk_free_bytes",
                    "Disk space that the authority can still use.",
                    &[("disk", disk)],
                    free as f64,
                );
            }
        }
    }
}

impl MonitoredProcess for AuthorityMetrics {
    const ROLE: &str = "authority";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        self.issuer.status().health()
    }

    async fn measure(self: &Arc<Self>, scrape: &mut MetricsScrape) {
        let status = self.issuer.status();
        let log = self.issuer.log().statistics();
        scrape.register(&self.issuer.issued);
        self.issuer.meters.measure(scrape);

        scrape.gauge(
            "dta_audit_entries",
            "Entries in the audit log.",
            log.entries as f64,
        );
        scrape.gauge(
            "dta_audit_unsigned_entries",
            "Entries that no checkpoint covers yet.",
            log.unsigned as f64,
        );
        scrape.gauge(
            "dta_audit_unsigned_seconds",
            "Age of the oldest entry that no checkpoint covers.",
            self.issuer.log().unsigned_for().as_secs_f64(),
        );
        scrape.gauge(
            "dta_checkpoint_age_seconds",
            "Time since the last checkpoint.",
            log.checkpoint_age.as_secs_f64(),
        );

        let issuer = Arc::clone(&self.issuer);
        let probed = tokio::task::spawn_blocking(move || issuer.status().probe_hsms());
        let outcomes = probed.await.unwrap_or_default();
        measure_hsms(scrape, &outcomes);

        let report = status.report_with_probes(&outcomes);
        measure_sessions_and_tasks(scrape, &report);
        scrape.degraded(report.degraded.clone());

        // A sealed authority has not checked its registry.
        if let Ok(oldest) = self.issuer.vault().with(oldest_unfinished_split) {
            scrape.gauge(
                "dta_split_unfinished_seconds",
                "Age of the oldest threshold share from an unfinished key split, or 0 if there is no such share.",
                oldest.map_or(0, |made| unix_seconds().saturating_sub(made)) as f64,
            );
        }

        scrape.clock_difference(status.clock_difference());
        scrape.file_limit(NEEDED_FILES);
        self.file.measure(scrape);
        scrape.limit("locked-memory", self.lacks_memory);
        if let Some(link) = &self.link {
            link.measure(scrape);
        }

        self.measure_disks(scrape).await;
        self.backups
            .measure(scrape, move || report.fingerprint)
            .await;
    }
}

fn measure_hsms(scrape: &mut MetricsScrape, outcomes: &[ProbeOutcome]) {
    let duties = std::iter::once("active").chain(std::iter::repeat("spare"));
    for (duty, outcome) in duties.zip(outcomes) {
        let took = outcome.result.as_ref().ok();
        let labels = [("duty", duty), ("socket", &outcome.socket)];
        scrape.labelled_gauge(
            "dta_hsm_up",
            "Whether the HSM is reachable and has its seal key.",
            &labels,
            took.is_some(),
        );
        if let Some(took) = took {
            scrape.labelled_gauge(
                "dta_hsm_latency_seconds",
                "How long the HSM took to answer.",
                &labels,
                took.as_secs_f64(),
            );
        }
    }
}

/// When the oldest threshold share of an unfinished split was stored, in Unix seconds.
fn oldest_unfinished_split(keyring: &UnlockedKeyring) -> Option<u64> {
    let served = keyring
        .registry()
        .master_keys()
        .filter(|key| key.is_served());
    let unfinished = served.filter(|key| key.part.is_some_and(|part| part.finished_at.is_none()));
    unfinished.map(|key| key.created.unix_seconds()).min()
}

/// Metrics for open sessions and for tasks that people must carry out.
fn measure_sessions_and_tasks(scrape: &mut MetricsScrape, report: &StatusReport) {
    // What has never happened is infinitely old, so that an alert on its age fires.
    let age = |time: Option<u64>| {
        time.map_or(f64::INFINITY, |time| {
            unix_seconds().saturating_sub(time) as f64
        })
    };

    let sessions = [
        (
            "unlock",
            report.session.as_ref().map(|_| report.accepted.len()),
        ),
        (
            "drill",
            report.drilling.as_ref().map(|drill| drill.accepted.len()),
        ),
    ];
    for (purpose, shares) in sessions {
        let labels = [("purpose", purpose)];
        scrape.labelled_gauge(
            "dta_session_open",
            "Whether a session is waiting for shares.",
            &labels,
            shares.is_some(),
        );
        scrape.labelled_gauge(
            "dta_session_shares",
            "Shares that the open session has accepted.",
            &labels,
            shares.unwrap_or(0) as f64,
        );
    }
    scrape.gauge(
        "dta_session_shares_needed",
        "Shares needed to unlock (M).",
        report.set.m,
    );

    scrape.gauge(
        "dta_backup_age_seconds",
        "Time since the last backup.",
        age(report.last_backup),
    );

    for drill in &report.drills {
        let labels = [("set", drill.kind.as_str())];
        scrape.labelled_gauge(
            "dta_drill_age_seconds",
            "Time since the last successful drill.",
            &labels,
            age(drill.last),
        );
        scrape.labelled_gauge(
            "dta_drill_overdue",
            "Whether a drill is overdue.",
            &labels,
            drill.overdue,
        );
    }

    scrape.gauge(
        "dta_seal_keys_owed",
        "Old seal keys that are not destroyed yet.",
        report.owed.len() as f64,
    );
}
