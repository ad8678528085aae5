//! A running verifier's state and health, and how requests take turns at `login.db`.

use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use base::Result;
use base::error::causes;
use base::sync::lock;
use base::time::unix_seconds;
use login::devices::Counts;
use login::ids::UserId;
use login::{Login, Refusal, Seconds, Store};
use prometheus::IntCounterVec;
use serde::{Deserialize, Serialize};
use service::certificates::measure_reload;
use service::fair::{Fair, Limits};
use service::link::Health;
use service::monitor::{Monitored, Scrape, counter};
use tokio::sync::watch;

use super::config::Loaded;
use super::database;
use super::revocations::Records;
use super::troubles::Troubles;

/// The public requests that may wait for a D-TA, in all and for one user. A portal has more turns than this, so a D-TA
/// that hangs leaves room for the logins that need none.
const AT_DTAS: Limits = Limits {
    places: 32,
    places_each: 4,
    turns: 0,
};

pub(super) struct Verifier {
    path: PathBuf,
    loaded: Mutex<Arc<Loaded>>,
    store: tokio::sync::Mutex<Store>,
    reload_failed: AtomicBool,
    /// `login.db` has failed, and no write has succeeded since.
    store_failed: AtomicBool,
    /// Whether a D-TA has reported its revocations since startup, and after a restore every D-TA, or t parties of a group.
    pub(super) knows_revocations: AtomicBool,
    /// Whether the start has stopped waiting for lists.
    pub(super) has_waited: AtomicBool,
    /// Tells the start that a D-TA has been asked for its list.
    pub(super) asked: watch::Sender<()>,
    /// What the log last said of each D-TA.
    pub(super) in_trouble: Mutex<BTreeMap<String, bool>>,
    /// Triggers the chores immediately.
    pub(super) wake: watch::Sender<()>,
    pub(super) records: Records,
    pub(super) at_dtas: Arc<Fair<UserId>>,
    /// The invitations whose shares are being fetched.
    pub(super) enrolling: Mutex<HashSet<String>>,
    /// Tells the mailers to look into the outbox.
    pub(super) post: watch::Sender<()>,
    pub(super) logins: IntCounterVec,
    pub(super) mails: IntCounterVec,
}

/// The verifier as one request or one chore sees it.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) verifier: Arc<Verifier>,
    pub(super) loaded: Arc<Loaded>,
    pub(super) address: String,
}

#[derive(Serialize, Deserialize)]
pub struct Status {
    #[serde(flatten)]
    pub health: Health,
    #[serde(flatten)]
    pub counts: Counts,
    pub dtas: BTreeMap<String, Option<String>>,
    /// How many more parties of a group may be away. Negative if too few serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spare: Option<i32>,
    /// For a group: whether fewer than t parties have given their revocations since the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_lists: Option<bool>,
}

pub fn now() -> Seconds {
    unix_seconds().cast_signed()
}

impl Verifier {
    pub(super) fn open(path: PathBuf) -> Result<Self> {
        let loaded = Loaded::read(&path)?;
        let store = database::open(&loaded, &path)?;
        Ok(Self {
            path,
            loaded: Mutex::new(Arc::new(loaded)),
            store: store.into(),
            reload_failed: AtomicBool::default(),
            store_failed: AtomicBool::default(),
            knows_revocations: AtomicBool::default(),
            has_waited: AtomicBool::default(),
            asked: watch::Sender::new(()),
            in_trouble: Mutex::default(),
            wake: watch::Sender::new(()),
            records: Records::default(),
            at_dtas: Fair::new(AT_DTAS),
            enrolling: Mutex::default(),
            post: watch::Sender::new(()),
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
    pub(super) fn context(self: &Arc<Self>, address: &str) -> Context {
        Context {
            verifier: Arc::clone(self),
            loaded: Arc::clone(&lock(&self.loaded)),
            address: address.to_owned(),
        }
    }

    /// Reloads everything except the sockets and `state_dir`. On error, keeps the old configuration.
    pub(super) async fn reload(&self) -> Result<(), String> {
        let read = tokio::task::block_in_place(|| Loaded::read(&self.path))
            .map_err(|error| causes(&error));
        let store = self.store.lock().await;
        let read = read.and_then(|loaded| {
            tokio::task::block_in_place(|| {
                Login::new(&store, &loaded.settings, now(), "")?.follow_keys()
            })
            .map_err(|error| error.to_string())?;
            Ok(loaded)
        });
        self.reload_failed.store(read.is_err(), Ordering::Relaxed);
        *lock(&self.loaded) = Arc::new(
            read.inspect_err(|error| tracing::error!(error, "keeping the old configuration"))?,
        );
        self.wake_up();
        tracing::info!("reloaded the configuration");
        Ok(())
    }

    /// Starts the chores and the mailers now.
    pub(super) fn wake_up(&self) {
        self.wake.send_replace(());
        self.post.send_replace(());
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

impl Context {
    /// Runs `work` with exclusive access to `login.db`.
    pub(super) async fn on_store<T>(
        &self,
        work: impl FnOnce(&Login<'_>) -> login::Result<T>,
    ) -> login::Result<T> {
        let store = self.verifier.store.lock().await;
        let done = tokio::task::block_in_place(|| {
            work(&Login::new(
                &store,
                &self.loaded.settings,
                now(),
                &self.address,
            )?)
        });
        if let Err(error) = &done
            && error.is_failure()
            && !self.verifier.store_failed.swap(true, Ordering::Relaxed)
        {
            tracing::error!(%error, "login.db is failing, and so do the logins that need it");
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

    /// Checks that `login.db` is still in place and, after a failure, whether it works again.
    pub(super) async fn health(&self) -> Health {
        let had_failed = self.verifier.store_failed.load(Ordering::Relaxed);
        if self
            .on_store(|login| {
                if had_failed {
                    login.check_again()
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
        let Troubles { dtas, spare } = self.troubles().await;
        Ok(Status {
            health,
            counts,
            dtas,
            spare,
            lacks_lists: spare.map(|_| self.lacks_lists()),
        })
    }

    pub(super) fn count_login<T>(&self, outcome: &login::Result<T>) {
        let result = outcome
            .as_ref()
            .map_or_else(|error| error.refusal().code(), |_| "accepted".to_owned());
        self.verifier.logins.with_label_values(&[result]).inc();
    }
}

impl Monitored for Verifier {
    const ROLE: &str = "verifier";

    async fn health(self: &Arc<Self>) -> Health {
        self.context("").health().await
    }

    async fn measure(self: &Arc<Self>, scrape: &mut Scrape) {
        scrape.add(&self.logins);
        scrape.add(&self.mails);
        measure_reload(scrape, "config", self.reload_failed.load(Ordering::Relaxed));
        let Ok(Status {
            counts,
            dtas,
            spare,
            ..
        }) = self.context("").status().await
        else {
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
        scrape.gauge(
            "dta_login_outbox",
            "Mails that wait to be sent.",
            counts.mails,
        );
        if let Some(until) = counts.covered_until {
            scrape.gauge(
                "dta_login_permits_left_seconds",
                "How long every device still has permits.",
                (until - now()).max(0) as f64,
            );
        }
        if let Some(spare) = spare {
            scrape.gauge(
                "dta_login_dtas_spare",
                "How many more parties of the group may be away.",
                spare,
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
