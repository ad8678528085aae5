//! A running verifier's state and health, and how requests take turns at `login.db`.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use base::error::causes;
use base::sync::lock;
use base::time::unix_seconds;
use login::devices::Counts;
use login::{Error, Login, Refusal, Seconds, Store};
use prometheus::IntCounterVec;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use super::config::Loaded;
use crate::service::certificates::measure_reload;
use crate::service::link::Health;
use crate::service::monitor::{Monitored, Scrape, counter};
use crate::term::{CliResult, failed};

/// Limit on concurrent mail commands.
const MAILERS: usize = 4;

pub(super) struct Verifier {
    path: PathBuf,
    loaded: Mutex<Arc<Loaded>>,
    store: tokio::sync::Mutex<Store>,
    reload_failed: AtomicBool,
    /// `login.db` has failed, and no write has succeeded since.
    store_failed: AtomicBool,
    /// Whether a D-TA has reported its revocations since startup. Until then `login.db` may be stale.
    pub(super) knows_revocations: AtomicBool,
    /// The error from each D-TA's last call, if it failed.
    pub(super) dtas: Mutex<BTreeMap<String, Option<String>>>,
    /// Triggers the chores immediately.
    pub(super) wake: watch::Sender<()>,
    pub(super) mailers: Semaphore,
    pub(super) logins: IntCounterVec,
    pub(super) mails: IntCounterVec,
}

/// The verifier as one request or one chore sees it.
#[derive(Clone)]
pub(super) struct Turn {
    pub(super) verifier: Arc<Verifier>,
    pub(super) loaded: Arc<Loaded>,
    address: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Status {
    #[serde(flatten)]
    pub(crate) health: Health,
    #[serde(flatten)]
    pub(crate) counts: Counts,
    pub(crate) dtas: BTreeMap<String, Option<String>>,
}

pub(crate) fn now() -> Seconds {
    unix_seconds().cast_signed()
}

impl Verifier {
    pub(super) fn open(path: PathBuf) -> CliResult<Self> {
        let loaded = Loaded::read(&path)?;
        let directory = &loaded.config.state_dir;
        crate::owner::refuse_root_in(directory)?;
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
        let store = Store::open(directory).map_err(|error| {
            failed(error.to_string()).with_remedy(Some(
                "check `state_dir`; docs/login.md explains how to restore a backup",
            ))
        })?;
        Ok(Self {
            path,
            loaded: Mutex::new(Arc::new(loaded)),
            store: store.into(),
            reload_failed: AtomicBool::default(),
            store_failed: AtomicBool::default(),
            knows_revocations: AtomicBool::default(),
            dtas: Mutex::default(),
            wake: watch::Sender::new(()),
            mailers: Semaphore::new(MAILERS),
            logins: counter(
                "dta_logins_total",
                "Answers to a challenge, by result.",
                &["result"],
            ),
            mails: counter(
                "dta_login_mails_total",
                "Mails, by whether `mail_command` accepted them.",
                &["result"],
            ),
        })
    }

    /// `address` is what events record as their origin.
    pub(super) fn turn(self: &Arc<Self>, address: &str) -> Turn {
        Turn {
            verifier: Arc::clone(self),
            loaded: Arc::clone(&lock(&self.loaded)),
            address: address.to_owned(),
        }
    }

    /// Reloads everything except the sockets and `state_dir`. On error, keeps the old configuration.
    pub(super) fn reload(&self) -> Result<(), String> {
        let read = tokio::task::block_in_place(|| Loaded::read(&self.path))
            .map_err(|error| causes(error.source()));
        self.reload_failed.store(read.is_err(), Ordering::Relaxed);
        *lock(&self.loaded) = Arc::new(
            read.inspect_err(|error| tracing::error!(error, "keeping the old configuration"))?,
        );
        self.wake.send_replace(());
        tracing::info!("reloaded the configuration");
        Ok(())
    }

    fn last_health(&self) -> Health {
        let reasons = [
            (self.store_failed.load(Ordering::Relaxed), "database"),
            (
                !self.knows_revocations.load(Ordering::Relaxed),
                "revocations-unknown",
            ),
        ];
        Health::unless(
            reasons
                .into_iter()
                .find_map(|(holds, reason)| holds.then_some(reason)),
        )
    }
}

impl Turn {
    /// Runs `work` with exclusive access to `login.db`.
    pub(super) async fn on_store<T>(
        &self,
        work: impl FnOnce(&Login<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        let store = self.verifier.store.lock().await;
        let done = tokio::task::block_in_place(|| {
            work(&store.at(&self.loaded.settings, now(), &self.address)?)
        });
        if let Err(error @ (Error::Database(_) | Error::Broken(_))) = &done
            && !self.verifier.store_failed.swap(true, Ordering::Relaxed)
        {
            tracing::error!(%error, "login.db is failing, so nobody can log in");
        }
        done
    }

    /// Like `on_store`, for a public request, which must wait until the revocations are known.
    pub(super) async fn decide<T>(
        &self,
        work: impl FnOnce(&Login<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        if !self.verifier.knows_revocations.load(Ordering::Relaxed) {
            return Err(Refusal::Unavailable.into());
        }
        self.on_store(work).await
    }

    /// Checks that `login.db` is still in place and, after a failure, whether it is writable again.
    pub(super) async fn health(&self) -> Health {
        let had_failed = self.verifier.store_failed.load(Ordering::Relaxed);
        if self
            .on_store(|login| {
                if had_failed {
                    login.try_writing()
                } else {
                    Ok(())
                }
            })
            .await
            .is_ok()
            && had_failed
        {
            self.verifier.store_failed.store(false, Ordering::Relaxed);
            tracing::info!("login.db works again");
        }
        self.verifier.last_health()
    }

    pub(super) async fn status(&self) -> login::Result<Status> {
        let (health, counts) = (
            self.health().await,
            self.on_store(|login| login.counts()).await?,
        );
        Ok(Status {
            health,
            counts,
            dtas: lock(&self.verifier.dtas).clone(),
        })
    }

    pub(super) fn count_login<T>(&self, outcome: &login::Result<T>) {
        let result = outcome
            .as_ref()
            .map_or_else(|error| error.refusal().code(), |_| "accepted".to_owned());
        self.verifier.logins.with_label_values(&[result]).inc();
    }
}

impl Monitored for Arc<Verifier> {
    const ROLE: &str = "verifier";

    async fn health(&self) -> Health {
        self.turn("").health().await
    }

    async fn measure(&self, scrape: &mut Scrape) {
        scrape.add(&self.logins);
        scrape.add(&self.mails);
        measure_reload(scrape, "config", self.reload_failed.load(Ordering::Relaxed));
        let Ok(Status { counts, dtas, .. }) = self.turn("").status().await else {
            return;
        };
        scrape.gauge(
            "dta_login_users",
            "Users who are not disabled.",
            counts.users,
        );
        for (state, count) in [("active", counts.devices), ("locked", counts.locked)] {
            scrape.labelled(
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
        if let Some(until) = counts.covered_until {
            scrape.gauge(
                "dta_login_permits_left_seconds",
                "How long every device still has permits.",
                (until - now()).max(0) as f64,
            );
        }
        for (name, trouble) in &dtas {
            scrape.labelled(
                "dta_login_dta_up",
                "Whether the D-TA answered last time.",
                &[("name", name)],
                trouble.is_none(),
            );
        }
    }
}
