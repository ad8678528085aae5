//! The context of every decision: the store, the settings, the time, and the caller's address.

use std::fs::File;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use sql::{PendingCommit, TransactionAccess, TransactionEnd};

use crate::access::AccessFlow;
use crate::events::{EventFilter, LoginEventKind};
use crate::ids::{DatabaseEra, DeviceId, PageEpoch, UserId};
use crate::records::{DailyLoginCounts, LoginEvent};
use crate::secrets::MacLabel;
use crate::settings::{LoginSettings, RegisteredApp};
use crate::store::{EventsToday, LoginDatabase, LoginStore, NewLoginEvent, UsageQuota};
use crate::{DAY, HOUR, LoginRefusal, MacKey, Result, Seconds, quotas};

/// A login may wait for one or two batches at each of its commits.
const MAX_BATCH_DURATION: Duration = Duration::from_millis(4);
const MAX_BATCH_LEN: usize = 200;

/// The service at one moment, for one caller.
pub struct LoginContext<'a> {
    pub(crate) store: LoginStore<'a>,
    pub(crate) settings: &'a LoginSettings,
    pub(crate) now: Seconds,
    pub(crate) began: Instant,
    pub(crate) address: &'a str,
    /// Whether `address` may be a proxy's, which other callers share.
    pub is_relayed: bool,
}

impl<'a> LoginContext<'a> {
    /// # Errors
    /// If the database is unreachable, or something else has replaced it or changed its schema.
    pub fn new(
        database: &'a LoginDatabase,
        settings: &'a LoginSettings,
        address: &'a str,
    ) -> Result<Self> {
        let store = database.store(settings)?;
        Ok(Self {
            now: store.head().now,
            began: Instant::now(),
            store,
            settings,
            address,
            is_relayed: false,
        })
    }

    /// When this returns `Ok`, all of `work` is on disk. After an error none of it is, except after
    /// [`LoginRefusal::NotAllowed`], whose event must stay. A nested call joins the outer transaction.
    pub fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.store.atomically(|| match work() {
            Err(error) if !error.commits() => Err(error),
            outcome => Ok(outcome),
        })?
    }

    /// See [`sql::SqlSession::with_deferred_commit`].
    pub fn ahead_of_commit<T>(&self, work: impl FnOnce() -> T) -> PendingCommit<T> {
        self.store.ahead_of_commit(work)
    }

    /// Runs long work as many short transactions, between which logins can go on.
    pub(crate) fn in_batches<I>(
        &self,
        access: TransactionAccess,
        items: impl IntoIterator<Item = I>,
        mut work: impl FnMut(I) -> Result<()>,
    ) -> Result<()> {
        let mut items = items.into_iter().peekable();
        while items.peek().is_some() {
            self.store.transaction(access, TransactionEnd::Commit, || {
                let began = Instant::now();
                // PostgreSQL does its part later, so the time alone is no bound.
                for item in items.by_ref().take(MAX_BATCH_LEN) {
                    work(item)?;
                    if began.elapsed() > MAX_BATCH_DURATION {
                        break;
                    }
                }
                Ok(())
            })?;
        }

        Ok(())
    }

    /// Returns the result of `work`, and rolls back its changes.
    pub fn dry_run<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.store
            .transaction(TransactionAccess::Shared, TransactionEnd::RollBack, work)
    }

    /// The database's time when this decision began.
    pub fn now(&self) -> Seconds {
        self.now
    }

    pub fn era(&self) -> DatabaseEra {
        self.store.head().era
    }

    /// Authenticates logins in progress. They end with the era, because the record of their use may be lost.
    pub(crate) fn era_key(&self) -> MacKey {
        let era = self.era().to_string();
        MacKey::derive(&*self.settings.key.tag_bytes(MacLabel::EraKey, &[&era]))
    }

    pub fn today(&self) -> u32 {
        u32::try_from(self.now / DAY).unwrap_or(0)
    }

    /// Deletes what has expired. Old events stay while the verifiers differ, since this one's period may be the wrong one.
    pub fn sweep(&self) -> Result<()> {
        let members = self.recent_cluster_members()?;
        let keep_events = if members
            .iter()
            .all(|one| one.details.agrees_with(&members[0].details))
        {
            self.settings.event_retention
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
    pub fn has_instance_key(&self) -> Result<bool> {
        self.store.has_signing_key(self.settings)
    }

    /// Makes the database open under this verifier's keys alone. A new signing key ends all sessions and invitations,
    /// and begins an era in which the rows have another key.
    pub fn adopt_keys(&mut self) -> Result<()> {
        let whole_since = self.notes_complete_since()?;
        let before = self.era();
        self.store.adopt_keys(self.settings)?;

        match whole_since {
            Some(since) if self.era() != before => self.carry_notes_over(since),
            _ => Ok(()),
        }
    }

    /// The last `limit` events, for all users or for this one, oldest first.
    pub fn events(&self, user: Option<UserId>, limit: u32) -> Result<Vec<LoginEvent>> {
        self.filtered_events(user, &EventFilter::default(), limit)
    }

    /// As [`Self::events`], with only those that pass the filter.
    pub fn filtered_events(
        &self,
        user: Option<UserId>,
        filter: &EventFilter,
        limit: u32,
    ) -> Result<Vec<LoginEvent>> {
        self.store.events(user, filter, limit)
    }

    /// The last `count` days in UTC, oldest first.
    pub fn daily_counts(&self, count: u32) -> Result<Vec<DailyLoginCounts>> {
        let tally = |ago: u32| {
            let from = (self.now / DAY - Seconds::from(ago)) * DAY;
            // A sign-in that began before midnight may commit after it.
            let is_over = from + DAY + HOUR <= self.now;
            let is_whole = self.now - from < self.settings.event_retention;
            let (logins, wrong_pins) = match is_over && is_whole {
                true => self.store.count_pins_of_past_day(from)?,
                false => self.store.count_pins(from, from + DAY)?,
            };
            Ok(DailyLoginCounts {
                from,
                logins,
                wrong_pins,
            })
        };
        (0..count).rev().map(tally).collect()
    }

    /// `None` until the first clean-up or restore.
    pub fn epoch(&self) -> Option<PageEpoch> {
        self.store.epoch()
    }

    /// Where to send a browser for the PIN page.
    pub(crate) fn page_url(&self) -> String {
        let path = self.epoch().map_or_else(|| "/".to_owned(), PageEpoch::path);
        format!("{}{path}", self.settings.page)
    }

    pub(crate) fn apps_with(&self, flow: AccessFlow) -> impl Iterator<Item = &'a RegisteredApp> {
        let apps = self.settings.apps.iter();
        apps.filter(move |app| flow.is_enabled_for(app))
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

    pub(crate) fn has_quota(&self, quotas: &[UsageQuota]) -> Result<bool> {
        for quota in quotas {
            if self.store.remaining_quota(quota, self.now)? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Spends one unit of each quota, or nothing if one of them is used up.
    pub(crate) fn try_spend(&self, quotas: &[UsageQuota]) -> Result<bool> {
        if !self.has_quota(quotas)? {
            return Ok(false);
        }

        quotas
            .iter()
            .try_for_each(|quota| self.store.spend(quota, self.now, None))?;
        Ok(true)
    }

    pub(crate) fn spend_or_refuse(&self, user: UserId, quota: UsageQuota) -> Result<()> {
        match self.with_user_lock(user, |_| self.try_spend(&[quota]))? {
            true => Ok(()),
            false => Err(LoginRefusal::TooMany.into()),
        }
    }

    pub(crate) fn record_event(
        &self,
        kind: LoginEventKind,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
    ) -> Result<()> {
        self.record(&NewLoginEvent::for_user(kind, user, device, client))
    }

    pub(crate) fn record_event_with_detail(
        &self,
        kind: LoginEventKind,
        user: UserId,
        detail: &str,
    ) -> Result<()> {
        self.record(&NewLoginEvent {
            user: Some(user),
            detail: Some(detail),
            ..NewLoginEvent::new(kind)
        })
    }

    pub(crate) fn record(&self, event: &NewLoginEvent<'_>) -> Result<()> {
        self.store
            .insert_events(std::slice::from_ref(event), self.now, self.address)
    }

    /// The same event about each of a few users.
    pub(crate) fn record_event_for_all(
        &self,
        kind: LoginEventKind,
        users: &[UserId],
        client: Option<&str>,
    ) -> Result<()> {
        let event = |user: &UserId| NewLoginEvent {
            user: Some(*user),
            client,
            ..NewLoginEvent::new(kind)
        };
        let events = Vec::from_iter(users.iter().map(event));
        self.store.insert_events(&events, self.now, self.address)
    }

    /// Records an event that a user can cause at will. A flood of them must not fill the disk, lock the user out, or
    /// hide another event. So each kind has a quota of its own, and beyond it events are summed up instead of dropped.
    /// The first event of a device at an application always gets a row. Refreshes come all day, so they are summed up
    /// from the start.
    pub(crate) fn record_routine_event(
        &self,
        kind: LoginEventKind,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
    ) -> Result<()> {
        self.record_counted_event(kind, user, device, client, None)
    }

    /// Does the work of [`Self::record_routine_event`]. With `today`, it need not ask the store for the day's events.
    pub(crate) fn record_counted_event(
        &self,
        kind: LoginEventKind,
        user: UserId,
        device: Option<DeviceId>,
        client: Option<&str>,
        today: Option<EventsToday>,
    ) -> Result<()> {
        let event = NewLoginEvent::for_user(kind, user, device, client);
        let midnight = self.midnight();
        let rows = match &today {
            Some(today) => today.rows,
            None => self.store.count_events(&event, midnight)?,
        };

        let is_refresh = kind == LoginEventKind::TokenRefreshed;
        let singles = if is_refresh { 0 } else { quotas::EVENTS };
        if rows < singles {
            return self.record(&event);
        }

        let address = (rows < singles + quotas::SUMS_BY_ADDRESS).then_some(self.address);
        let is_usual = is_refresh && address.is_some();
        let sum = match today {
            Some(today) if is_usual => today.sum,
            _ => self.store.last_matching_event(&event, address, midnight)?,
        };

        let Some(sum) = sum else {
            return self.record(&event);
        };
        self.store.atomically(|| {
            self.store.add_to_aggregate(&sum, self.now)?;
            self.store.log_after_commit(&event, self.now, self.address);
            Ok(())
        })?;

        // A clean-up must know that the times of some logins are lost.
        match is_usual
            || (self.store).has_event(user, LoginEventKind::EventsDropped, midnight, self.now)?
        {
            true => Ok(()),
            false => self.record_event(LoginEventKind::EventsDropped, user, None, None),
        }
    }

    pub(crate) fn midnight(&self) -> Seconds {
        self.now - self.now % DAY
    }
}
