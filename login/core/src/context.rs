//! The context of every decision: the store, the settings, the time, and the caller's address.

use std::fs::File;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use sql::{Access, End, Unconfirmed};

use crate::access::Flow;
use crate::events::{EventFilter, What};
use crate::ids::{DeviceId, Epoch, Era, UserId};
use crate::records::{Event, Tally};
use crate::secrets::Label;
use crate::settings::{App, Settings};
use crate::store::{Budget, Database, Note, Store, Today};
use crate::{DAY, Key, Refusal, Result, Seconds, budgets};

/// A login may wait for one or two batches at each of its commits.
const TURN: Duration = Duration::from_millis(4);
const MOST_IN_A_TURN: usize = 200;

/// The service at one moment, for one caller.
pub struct Login<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Seconds,
    pub(crate) began: Instant,
    pub(crate) address: &'a str,
}

impl<'a> Login<'a> {
    /// # Errors
    /// If the database is unreachable, or something else has replaced it or changed its schema.
    pub fn new(database: &'a Database, settings: &'a Settings, address: &'a str) -> Result<Self> {
        let store = database.store(settings)?;
        Ok(Self {
            now: store.head().now,
            began: Instant::now(),
            store,
            settings,
            address,
        })
    }

    /// When this returns `Ok`, all of `work` is on disk. After an error none of it is, except after
    /// [`Refusal::NotAllowed`], whose event must stay. A nested call joins the outer transaction.
    pub fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.store.atomically(|| match work() {
            Err(error) if !error.commits() => Err(error),
            outcome => Ok(outcome),
        })?
    }

    /// See [`sql::Session::ahead_of_commit`].
    pub fn ahead_of_commit<T>(&self, work: impl FnOnce() -> T) -> Unconfirmed<T> {
        self.store.ahead_of_commit(work)
    }

    /// Runs long work as many short transactions, between which logins can go on.
    pub(crate) fn in_turns<I>(
        &self,
        access: Access,
        items: impl IntoIterator<Item = I>,
        mut work: impl FnMut(I) -> Result<()>,
    ) -> Result<()> {
        let mut items = items.into_iter().peekable();
        while items.peek().is_some() {
            self.store.transaction(access, End::Commit, || {
                let began = Instant::now();
                // PostgreSQL does its part later, so the time alone is no bound.
                for item in items.by_ref().take(MOST_IN_A_TURN) {
                    work(item)?;
                    if began.elapsed() > TURN {
                        break;
                    }
                }
                Ok(())
            })?;
        }

        Ok(())
    }

    /// Returns the result of `work`, and rolls back its changes.
    pub fn on_trial<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.store.transaction(Access::Shared, End::RollBack, work)
    }

    /// The database's time when this decision began.
    pub fn now(&self) -> Seconds {
        self.now
    }

    pub fn era(&self) -> Era {
        self.store.head().era
    }

    /// Authenticates logins in progress. They end with the era, because the record of their use may be lost.
    pub(crate) fn fleeting(&self) -> Key {
        let era = self.era().to_string();
        Key::derive(&*self.settings.key.bytes(Label::Fleeting, &[&era]))
    }

    pub fn today(&self) -> u32 {
        u32::try_from(self.now / DAY).unwrap_or(0)
    }

    /// Deletes what has expired. Old events stay while the verifiers differ, since this one's period may be the wrong one.
    pub fn sweep(&self) -> Result<()> {
        let crew = self.recent_crew()?;
        let keep_events = if crew.iter().all(|one| one.settings == crew[0].settings) {
            self.settings.keep_events
        } else {
            Seconds::MAX
        };
        self.store.sweep(self.now, keep_events)
    }

    /// A checked copy of the database, without what has expired: a file that has no name, and its length.
    pub fn backup(&self) -> Result<(File, u64)> {
        self.sweep()?;
        self.store.backup(self.settings)
    }

    /// Whether this verifier has the instance's signing key. If not, neither accepts the other's codes and cookies.
    pub fn has_the_sites_key(&self) -> Result<bool> {
        self.store.has_signing_key(self.settings)
    }

    /// Makes the database open under this verifier's keys alone. A new signing key ends all sessions and invitations,
    /// and begins an era in which the rows have another key.
    pub fn follow_keys(&mut self) -> Result<()> {
        let whole_since = self.whole_since()?;
        let before = self.era();
        self.store.follow_keys(self.settings)?;

        match whole_since {
            Some(since) if self.era() != before => self.carry_notes_over(since),
            _ => Ok(()),
        }
    }

    /// The last `limit` events, for all users or for this one, oldest first.
    pub fn events(&self, user: Option<UserId>, most: u32) -> Result<Vec<Event>> {
        self.events_by(user, &EventFilter::default(), most)
    }

    /// As [`Self::events`], with only those that pass the filter.
    pub fn events_by(
        &self,
        user: Option<UserId>,
        filter: &EventFilter,
        most: u32,
    ) -> Result<Vec<Event>> {
        self.store.events(user, filter, most)
    }

    /// The last `count` days in UTC, oldest first.
    pub fn days(&self, count: u32) -> Result<Vec<Tally>> {
        let tally = |ago: u32| {
            let from = (self.now / DAY - Seconds::from(ago)) * DAY;
            let (logins, wrong_pins) = self.store.count_pins(from, from + DAY)?;
            Ok(Tally {
                from,
                logins,
                wrong_pins,
            })
        };
        (0..count).rev().map(tally).collect()
    }

    /// `None` until the first clean-up or restore.
    pub fn epoch(&self) -> Option<Epoch> {
        self.store.epoch()
    }

    /// Where to send a browser for the PIN page.
    pub(crate) fn page(&self) -> String {
        let path = self.epoch().map_or_else(|| "/".to_owned(), Epoch::path);
        format!("{}{path}", self.settings.page)
    }

    pub(crate) fn apps_with(&self, flow: Flow) -> impl Iterator<Item = &'a App> {
        let apps = self.settings.apps.iter();
        apps.filter(move |app| flow.is_on_at(app, self))
    }

    /// The caller's network, for the quotas of people without an account: an IPv4 address, or a /64 of IPv6.
    pub(crate) fn network(&self) -> String {
        match self
            .address
            .parse()
            .map(|address: IpAddr| address.to_canonical())
        {
            Ok(IpAddr::V4(address)) => address.to_string(),
            Ok(IpAddr::V6(address)) => format!("{:016x}", address.to_bits() >> 64),
            Err(_) => String::new(),
        }
    }

    pub(crate) fn can_afford(&self, budgets: &[Budget]) -> Result<bool> {
        for budget in budgets {
            if self.store.left_of(budget, self.now)? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Spends one unit of each quota, or nothing if one of them is used up.
    pub(crate) fn afford(&self, budgets: &[Budget]) -> Result<bool> {
        if !self.can_afford(budgets)? {
            return Ok(false);
        }

        budgets
            .iter()
            .try_for_each(|budget| self.store.spend(budget, self.now, None))?;
        Ok(true)
    }

    pub(crate) fn spend_or_refuse(&self, user: UserId, budget: Budget) -> Result<()> {
        match self.as_user(user, |_| self.afford(&[budget]))? {
            true => Ok(()),
            false => Err(Refusal::TooMany.into()),
        }
    }

    pub(crate) fn note(
        &self,
        what: What,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
    ) -> Result<()> {
        self.record(&Note::about(what, user, device, client))
    }

    pub(crate) fn note_with(&self, what: What, user: UserId, detail: &str) -> Result<()> {
        self.record(&Note {
            user: Some(user),
            detail: Some(detail),
            ..Note::of(what)
        })
    }

    pub(crate) fn record(&self, note: &Note<'_>) -> Result<()> {
        self.store
            .record(std::slice::from_ref(note), self.now, self.address)
    }

    /// The same event about each of a few users.
    pub(crate) fn note_all(
        &self,
        what: What,
        users: &[UserId],
        client: Option<&str>,
    ) -> Result<()> {
        let note = |user: &UserId| Note {
            user: Some(*user),
            client,
            ..Note::of(what)
        };
        let notes = Vec::from_iter(users.iter().map(note));
        self.store.record(&notes, self.now, self.address)
    }

    /// Records an event that a user can cause at will. A flood of them must not fill the disk, lock the user out, or
    /// hide another event. So each kind has a quota of its own, and beyond it events are summed up instead of dropped.
    /// The first event of a device at an application always gets a row. Refreshes come all day, so they are summed up
    /// from the start.
    pub(crate) fn note_routine(
        &self,
        what: What,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
    ) -> Result<()> {
        self.note_counted(what, user, device, client, None)
    }

    /// Does the work of [`Self::note_routine`]. With `today`, it need not ask the store for the day's events.
    pub(crate) fn note_counted(
        &self,
        what: What,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
        today: Option<Today>,
    ) -> Result<()> {
        let note = Note::about(what, user, device, client);
        let midnight = self.midnight();
        let rows = match &today {
            Some(today) => today.rows,
            None => self.store.count_events(&note, midnight)?,
        };

        let is_refresh = what == What::TokenRefreshed;
        let singles = if is_refresh { 0 } else { budgets::EVENTS };
        if rows < singles {
            return self.record(&note);
        }

        let address = (rows < singles + budgets::SUMS_BY_ADDRESS).then_some(self.address);
        let is_usual = is_refresh && address.is_some();
        let sum = match today {
            Some(today) if is_usual => today.sum,
            _ => self.store.last_alike(&note, address, midnight)?,
        };

        let Some(sum) = sum else {
            return self.record(&note);
        };
        self.store.add_to(&sum, self.now)?;

        // A clean-up must know that the times of some logins are lost.
        match is_usual || (self.store).has_event(user, What::EventsDropped, midnight, self.now)? {
            true => Ok(()),
            false => self.note(What::EventsDropped, user, None, None),
        }
    }

    pub(crate) fn midnight(&self) -> Seconds {
        self.now - self.now % DAY
    }
}
