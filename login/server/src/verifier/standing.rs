//! Keeps a verifier in step with its instance: the applications, the signing key, and the other verifiers.
//!
//! This machine's files may be wrong or stale, so a verifier does nothing for all on their word alone:
//!
//! | what it does for all | when |
//! |---|---|
//! | changes the applications | as `login::registry` decides |
//! | moves the site to its signing key, which ends all sessions and gives the rows a new key | a D-TA takes that key, and all running verifiers have it. Until then it serves nobody |
//! | ends what its settings no longer allow, and stores the key of the MACs under its keys | all running verifiers have the same settings |
//! | sends mail and logouts | it serves, and is not the odd one in what they contain |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::sync::lock;
use client::Source;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use login::crew::{Details, Member};
use login::registry::{AppChange, Difference, KnownApps};
use login::settings::Settings;
use login::{Error, Login, Result};
use sql::block_in_place;
use tokio::time::sleep;

use super::config::{Loaded, SIGNING_KEY};
use super::state::{Context, Verifier, release};

/// Another verifier's change holds here after this time.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A request that finds the last poll older than this polls itself: the process may have been frozen.
const STALE_AFTER: Duration = Duration::from_secs(3);
/// A rolling update starts a new verifier before it stops the old one, so the new one waits this long for the others to
/// agree. After that, their stop is no sign that its files are right.
const ROLL_OUT: Duration = Duration::from_secs(600);

/// With another value of these, a verifier's invitations and logout tokens would be of no use.
const IN_MESSAGES: [&str; 4] = ["issuer", "page", "customer", "id_token_keys"];

pub const KEEPS_OUT: &str = "signing-key";
pub const OTHER_KEY: &str = "this verifier's signing key is not the site's, so it serves nobody";
pub const OTHER_KEY_REMEDY: &str = "correct `key_file` in its customer.toml and reload; a new key takes over once a D-TA accepts it with the role `revoke`, and every running verifier has it";

/// What this verifier knows of the applications and of the other verifiers. The lock around it lets one change through
/// at a time.
pub(super) struct Standing {
    pub(super) apps: KnownApps,
    /// What the other verifiers know of this one.
    reported: Details,
    started: Instant,
    /// When a D-TA first took the signing key, since the last reload.
    key_taken: Option<Instant>,
    /// The running verifiers, as of the last poll.
    pub(super) crew: Vec<Member>,
    /// The running verifiers, and those that have stopped in the last minutes. They all must agree.
    pub(super) recent: Vec<Member>,
}

#[derive(Clone, Copy)]
pub(super) enum Occasion<'a> {
    Start,
    Reload(&'a Arc<Loaded>),
    Change(AppChange<'a>),
    /// An administrator's request, which changes the applications in a transaction of its own.
    Order(&'a dyn Fn(&KnownApps) -> Result<()>),
    Look,
}

impl Standing {
    pub(super) fn new(apps: KnownApps) -> Self {
        Self {
            apps,
            reported: Details::default(),
            started: Instant::now(),
            key_taken: None,
            crew: Vec::new(),
            recent: Vec::new(),
        }
    }

    fn all_have<T: PartialEq>(&self, part: impl Fn(&Details) -> Option<&T>) -> bool {
        let own = part(&self.reported);
        self.recent.iter().all(|one| part(&one.details) == own)
    }
}

impl Verifier {
    /// Takes up what has changed, here or at another verifier. Until the new settings are in force, an error changes
    /// nothing. This blocks. `by` is the operator who has requested it, if one has.
    pub(super) fn step(&self, occasion: Occasion<'_>, by: Option<&str>) -> Result<()> {
        let mut standing = lock(&self.standing);
        let looked = Instant::now();
        let (mut loaded, before) = self.current();
        if let Occasion::Reload(new) = occasion {
            loaded = Arc::clone(new);
        }
        if let Occasion::Order(order) = occasion {
            order(&standing.apps)?;
        }

        let origin = origin(by, &self.name);
        let mut login = Login::new(&self.database, &loaded.settings, &origin)?;
        let known = standing.apps.clone();

        let change = match occasion {
            Occasion::Start | Occasion::Look | Occasion::Order(_) => AppChange::None,
            Occasion::Change(change) => change,
            Occasion::Reload(_) => {
                let tables = &loaded.config.app;
                let is_alone = login.recent_crew()?.iter().all(|one| one.name == self.name);
                AppChange::Reload { tables, is_alone }
            }
        };
        warn_of_undoing(&login.sync_apps(&mut standing.apps, change)?);

        let synced = standing.apps.revision();
        let is_own = matches!(occasion, Occasion::Order(_)) || !matches!(change, AppChange::None);
        // At a start, what ended while this verifier was down has been ended by the one that changed it.
        let earlier = match occasion {
            Occasion::Start => standing.apps.apps(),
            _ => before.apps.clone(),
        };

        let is_fresh = matches!(occasion, Occasion::Start | Occasion::Reload(_));
        if is_fresh {
            standing.key_taken = None;
        }
        let met = self.meet(&mut login, &loaded, &mut standing, occasion);
        let is_own = is_own || standing.apps.revision() != synced;

        let is_news = is_fresh || standing.apps.revision() != known.revision();
        if is_news {
            self.put_in_force(&loaded, &standing.apps);
        }
        // The file has a MAC under each key, so a reload writes it too.
        if (is_fresh || standing.apps != known)
            && let Err(error) = login.remember_apps(&standing.apps)
        {
            tracing::error!(%error, "cannot keep the applications for the next start");
        }

        *lock(&self.looked) = looked;
        drop((standing, login));
        if !is_news {
            return met;
        }

        let follow = || {
            met?;
            let (_, settings) = self.current();
            let mut login = Login::new(&self.database, &settings, "")?;
            match is_own {
                true => login.follow_apps(&earlier)?,
                // This verifier has gone by the earlier groups for a moment longer.
                false => login.follow_groups_of(&earlier)?,
            }

            if self.speaks_for_all() {
                login.follow_keys()?;
                login.follow_help_desk(before.help_desk.as_ref())?;
            }
            Ok::<_, Error>(())
        };

        if let Err(error) = follow() {
            tracing::error!(%error, "cannot end what the new settings no longer allow");
        }
        Ok(())
    }

    /// Whether this verifier's settings may end what others have granted.
    pub(super) fn speaks_for_all(&self) -> bool {
        !self.keeps_out() && lock(&self.standing).all_have(|one| Some(&one.settings))
    }

    /// Whether it takes work from the queues that all verifiers share.
    pub(super) fn works_for_all(&self) -> bool {
        !self.keeps_out() && !self.is_odd.load(Ordering::Relaxed)
    }

    pub(super) fn keeps_out(&self) -> bool {
        self.has_other_key.load(Ordering::Relaxed)
    }

    /// Tells the others that this verifier runs, and whether it serves.
    pub(super) fn report(&self, login: &Login<'_>) -> Result<()> {
        let reported = &mut lock(&self.standing).reported;
        reported.reason = self.last_health().reason;
        login.report(&self.name, &release(), reported)
    }

    /// Compares this verifier with the others, and does what their agreement allows.
    fn meet(
        &self,
        login: &mut Login<'_>,
        loaded: &Loaded,
        standing: &mut Standing,
        occasion: Occasion<'_>,
    ) -> Result<()> {
        self.note_key(login.has_the_sites_key()?);
        self.compare(login, loaded, standing)?;

        let is_recent = |since: Instant| since.elapsed() < ROLL_OUT;
        if self.keeps_out()
            && standing.key_taken.is_some_and(is_recent)
            && standing.all_have(|one| one.settings.get(SIGNING_KEY))
        {
            login.follow_keys()?;
            tracing::warn!("the site has a new signing key: ended all sessions and invitations");
            self.note_key(true);
        }

        if standing.all_have(|one| Some(&one.tables)) {
            let takes = matches!(occasion, Occasion::Start)
                || (standing.apps.is_new_here() && is_recent(standing.started));
            let is_alone = standing.recent.len() <= 1;
            match login.sync_apps(&mut standing.apps, AppChange::Agreed { takes, is_alone }) {
                Err(Error::Mistake(_)) if matches!(occasion, Occasion::Look) => {}
                Err(Error::Mistake(why)) => tracing::error!(why, "cannot take the [[app]] tables"),
                done => warn_of_undoing(&done?),
            }
        } else if matches!(occasion, Occasion::Start) {
            login.sync_apps(&mut standing.apps, AppChange::Disputed)?;
        }

        self.compare(login, loaded, standing)?;
        let own = standing.crew.iter().find(|one| one.name == self.name);
        let differs_in = own.map_or(&[][..], |own| &own.differs_in);
        let is_odd = differs_in.iter().any(|key| IN_MESSAGES.contains(&&**key));
        if !self.is_odd.swap(is_odd, Ordering::Relaxed) && is_odd {
            tracing::warn!(
                ?differs_in,
                "this verifier differs from the others, and leaves mail and logouts to them"
            );
        }

        let waiting = standing.apps.waiting();
        let differing = standing.apps.differing();
        match occasion {
            Occasion::Look | Occasion::Change(_) | Occasion::Order(_) => {}
            _ if !waiting.is_empty() => tracing::warn!("{}", not_in_force(&waiting)),
            _ if !differing.is_empty() => tracing::info!("{}", behind(&differing)),
            _ => {}
        }
        Ok(())
    }

    /// Reports what has changed here, and reads the others' reports.
    fn compare(&self, login: &Login<'_>, loaded: &Loaded, standing: &mut Standing) -> Result<()> {
        let mut settings = loaded.digests.clone();
        let tables = standing.apps.tables_digest();
        if !standing.apps.waiting().is_empty() {
            settings.insert("app".to_owned(), tables.clone());
        }

        let details = Details {
            since: match settings == standing.reported.settings {
                true => standing.reported.since,
                false => login.now(),
            },
            reason: self.last_health().reason,
            keeps_notes: true,
            checks_packed: true,
            settings,
            tables,
        };

        if details != standing.reported {
            login.report(&self.name, &release(), &details)?;
            standing.reported = details;
        }

        (standing.crew, standing.recent) = (login.crew()?, login.recent_crew()?);
        Ok(())
    }

    fn note_key(&self, is_the_sites: bool) {
        if !self.has_other_key.swap(!is_the_sites, Ordering::Relaxed) && !is_the_sites {
            tracing::error!(remedy = OTHER_KEY_REMEDY, "{OTHER_KEY}");
        }
    }

    fn put_in_force(&self, loaded: &Arc<Loaded>, apps: &KnownApps) {
        let settings = Settings {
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
    pub(super) fn catch_up(self: &Arc<Self>) {
        let is_stale = self.database.is_shared() && lock(&self.looked).elapsed() > STALE_AFTER;
        // A database that fails will fail the request too, which should not wait for that twice.
        if is_stale && !self.store_failed.load(Ordering::Relaxed) {
            let _logged = self.context("").look();
        }
    }
}

impl Context {
    pub(super) fn look(&self) -> Result<()> {
        let kept_out = self.verifier.keeps_out();
        self.noting(block_in_place(|| self.verifier.step(Occasion::Look, None)))?;

        // A new signing key has begun an era. Ask for its lists now, and not at somebody's first login.
        if kept_out && !self.verifier.keeps_out() {
            self.on_store(|_| Ok(()))?;
        }
        Ok(())
    }

    /// If this verifier's signing key is not the instance's, asks the D-TAs whether they accept it. A key that gets no
    /// list of revocations would let nobody in.
    pub(super) async fn try_key(&self) {
        let is_taken = || block_in_place(|| lock(&self.verifier.standing).key_taken.is_some());
        if !self.verifier.keeps_out() || is_taken() {
            return;
        }

        let client = &self.loaded.client;
        let takes_it = async |dta| {
            let lists = client.revocations(Source::One(dta)).await;
            lists.is_ok_and(|lists| lists.iter().any(|(_, list)| list.is_ok()))
        };

        let asking = FuturesUnordered::from_iter(client.names().map(takes_it));
        if asking.any(std::future::ready).await {
            block_in_place(|| {
                let mut standing = lock(&self.verifier.standing);
                // A reload may have brought yet another key.
                if Arc::ptr_eq(&self.loaded, &self.verifier.current().0) {
                    standing.key_taken = Some(Instant::now());
                }
            });
            let _logged = self.look();
        }
    }
}

/// Looks for other verifiers' changes, for as long as this one runs.
pub(super) async fn follow(verifier: Arc<Verifier>) {
    let looking = async {
        while verifier.database.is_shared() {
            let _logged = verifier.context("").look();
            sleep(LOOK_EVERY).await;
        }
    };

    // This loop is separate from the polling, because a D-TA may hang.
    let asking = async {
        loop {
            verifier.context("").try_key().await;
            sleep(LOOK_EVERY).await;
        }
    };
    tokio::join!(looking, asking);
}

/// What an event about an application records as its address: who has changed it, and on which machine.
pub(super) fn origin(by: Option<&str>, verifier: &str) -> String {
    by.map_or_else(|| verifier.to_owned(), |by| format!("{by} at {verifier}"))
}

fn warn_of_undoing(differences: &[Difference]) {
    for Difference { id, .. } in differences.iter().filter(|one| one.undoes) {
        tracing::warn!(
            id,
            "this machine's [[app]] table has undone a change from elsewhere; see `dta user events`"
        );
    }
}

pub fn not_in_force(ids: &[String]) -> String {
    format!(
        "the [[app]] tables of {} have changed here, and the change is not in force: the other verifiers have other tables, or it would undo a `dta app` command or the replacement of a secret. Correct verifier.toml, or run `dta app apply`",
        ids.join(", ")
    )
}

pub fn behind(ids: &[String]) -> String {
    format!(
        "for {}, the [[app]] tables of this machine differ from what is in force",
        ids.join(", ")
    )
}
