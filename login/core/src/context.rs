//! What every decision has at hand: the store, the settings, the time, and who is asking.

use crate::ids::{DeviceId, Epoch, UserId};
use crate::records::Event;
use crate::settings::Settings;
use crate::store::{Backup, Budget, Note, Store};
use crate::{DAY, Refusal, Result, Seconds, budgets};

/// The event after which a user's routine events are not recorded, until midnight UTC.
pub(crate) const EVENTS_DROPPED: &str = "events-dropped";

/// The service at one moment, for one caller.
pub struct Login<'a> {
    pub(crate) store: &'a Store,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Seconds,
    address: &'a str,
}

impl<'a> Login<'a> {
    /// # Errors
    /// If something else has replaced the database or changed its schema.
    pub fn new(
        store: &'a Store,
        settings: &'a Settings,
        now: Seconds,
        address: &'a str,
    ) -> Result<Self> {
        store.watch()?;
        Ok(Self {
            store,
            settings,
            now,
            address,
        })
    }

    /// When this returns, either all of `work` is on disk or none of it. A nested call joins the outer transaction.
    pub fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.store.atomically(work)
    }

    /// Returns the result of `work`, and rolls back its changes.
    pub fn on_trial<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.store.on_trial(work)
    }

    pub fn today(&self) -> u32 {
        u32::try_from(self.now / DAY).unwrap_or(0)
    }

    /// Deletes what has expired.
    pub fn sweep(&self) -> Result<()> {
        self.store
            .sweep(self.now, self.now - self.settings.keep_events)
    }

    /// A copy of the database, without what has expired.
    pub fn backup(&self) -> Result<Backup> {
        self.sweep()?;
        self.store.backup()
    }

    /// After a reload: makes the database open under the new keys.
    pub fn follow_keys(&self) -> Result<()> {
        self.store.follow_keys(self.settings)
    }

    /// After a failure: whether the database works again.
    pub fn check_again(&self) -> Result<()> {
        self.store.check_again()
    }

    /// The last `most` events, for all users or for this one, oldest first.
    pub fn events(&self, user: Option<UserId>, most: u32) -> Result<Vec<Event>> {
        self.store.events(user, most)
    }

    /// `None` until the first clean-up or restore.
    pub fn epoch(&self) -> Result<Option<Epoch>> {
        self.store.epoch()
    }

    /// Where to send a browser for the PIN page.
    pub(crate) fn page(&self) -> Result<String> {
        let path = self.epoch()?.map_or_else(|| "/".to_owned(), Epoch::path);
        Ok(format!("{}{path}", self.settings.page))
    }

    /// Spends one of each budget, or nothing if one of them is used up.
    pub(crate) fn afford(&self, budgets: &[Budget]) -> Result<bool> {
        for budget in budgets {
            if self.store.left_of(budget, self.now)? == 0 {
                return Ok(false);
            }
        }
        budgets
            .iter()
            .try_for_each(|budget| self.store.spend(budget, self.now, None))?;
        Ok(true)
    }

    pub(crate) fn spend_or_refuse(&self, budget: Budget) -> Result<()> {
        match self.atomically(|| self.afford(&[budget]))? {
            true => Ok(()),
            false => Err(Refusal::TooMany.into()),
        }
    }

    pub(crate) fn note(
        &self,
        what: &str,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
    ) -> Result<()> {
        self.store.record(
            &Note {
                what,
                user,
                device,
                client,
            },
            self.now,
            self.address,
        )
    }

    /// An event that a user can cause at will. A flood of them must neither fill the disk nor lock the user out, so
    /// beyond the budget one event says that the rest are missing.
    pub(crate) fn note_routine(
        &self,
        what: &str,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
    ) -> Result<()> {
        let midnight = self.now - self.now % DAY;
        if self.store.count_events(user, midnight)? < budgets::EVENTS {
            return self.note(what, user, device, client);
        }
        match self
            .store
            .has_event(user, EVENTS_DROPPED, midnight, self.now)?
        {
            true => Ok(()),
            false => self.note(EVENTS_DROPPED, user, None, None),
        }
    }
}
