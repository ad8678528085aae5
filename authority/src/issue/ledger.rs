//! Recent issuance according to the audit log: the last day for which each device may hold a permit, each
//! customer's daily counts, and when each master key last issued.
//!
//! The log is the durable store, since every permit is logged before it is sent. At startup the authority reads the log
//! as far back as counts are kept, closed shards included. After that, it notes each permit here before queueing the
//! entry. A log that replaces a lost one has no earlier permits, so any device may then hold permits as far ahead as
//! any policy allows.
//!
//! The tracker follows up to a million devices per customer and four million in total, about 200 MB. No customer takes
//! more than is still free. For further devices it keeps only the last day for which any of them got a permit. That day
//! may be too late for a given device, but never too early.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;

use audit::{Event, EventName, IdentityTag, Weight};
use base::sync::lock;
use wire::api::{MAX_DAYS, PermitDate};

/// How many days of counts are kept, including today.
const KEPT_DAYS: u32 = 32;
/// Seconds in a day.
const DAY: u64 = 86_400;

/// How many devices are tracked individually, in total and per customer.
const MOST: Bounds = Bounds {
    all: 4_000_000,
    each: 1_000_000,
};

/// The first 128 bits of a tag, which is a MAC. If two of a customer's devices collide, they count as one.
type Mark = [u8; 16];

/// Limits on the number of tracked devices.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    all: usize,
    each: usize,
}

/// What was issued to whom.
#[derive(Debug, Default)]
pub(crate) struct Ledger(Mutex<Book>);

#[derive(Debug)]
struct Book {
    most: Bounds,
    /// How many devices are tracked individually.
    known: usize,
    devices: BTreeMap<String, Devices>,
    /// For days before this one, any device may have a permit that this log does not record.
    unknown_before: u32,
    /// The day on which expired records were last dropped.
    cleared: u32,
    /// The last day for which an unsigned entry records a permit, by customer and device. A crash leaves only a few.
    rumours: BTreeMap<String, HashMap<Mark, u32>>,
    counts: BTreeMap<String, BTreeMap<u32, Counts>>,
    /// Unix seconds, by customer and master key.
    last_issued: BTreeMap<String, BTreeMap<String, u64>>,
    /// When this log replaced a lost one, in Unix seconds.
    log_replaced: Option<u64>,
}

/// The devices of one customer.
#[derive(Debug, Default)]
struct Devices {
    /// The last day for which each device got a permit. Past days are dropped.
    until: HashMap<Mark, u32>,
    /// The last day for which any device that is not in `until` got a permit.
    others_until: Option<u32>,
}

impl Default for Book {
    fn default() -> Self {
        Self {
            most: MOST,
            known: 0,
            devices: BTreeMap::new(),
            unknown_before: 0,
            cleared: 0,
            rumours: BTreeMap::new(),
            counts: BTreeMap::new(),
            last_issued: BTreeMap::new(),
            log_replaced: None,
        }
    }
}

/// What a customer got on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) client_shares: u64,
    pub(crate) server_shares: u64,
    pub(crate) time_permits: u64,
    pub(crate) refused: u64,
}

impl Counts {
    /// The customer that an event concerns, and the counts it adds.
    fn of(event: &Event) -> Option<(&str, Self)> {
        let mut counts = Self::default();
        let customer = match event {
            Event::ClientShare { request, .. } => {
                counts.client_shares = 1;
                &request.customer
            }
            Event::ServerShare { request } => {
                counts.server_shares = 1;
                &request.customer
            }
            Event::TimePermits {
                request,
                identities,
                days,
                ..
            } => {
                counts.time_permits = identities.len() as u64 * u64::from(*days);
                &request.customer
            }
            Event::Refused { request, .. } => {
                counts.refused = 1;
                &request.customer
            }
            _ => return None,
        };
        Some((customer, counts))
    }
}

impl Ledger {
    /// Records a log entry at startup. `now` is in Unix seconds. Permits in an unsigned entry may be real, or forged to
    /// delay a revocation. They affect what is reported about the revocation, but not what is issued.
    pub(crate) fn read(&self, entry: &audit::Entry<'_>, weight: Weight, now: u64) {
        let written = match weight {
            Weight::Signed => entry.wall().unix_seconds(),
            Weight::Unsigned => entry.time.unix_seconds().min(now),
        };

        // Entries this old no longer matter for counts or permits.
        if written + u64::from(KEPT_DAYS) * DAY < now {
            return;
        }

        // No policy allows permits further ahead.
        let furthest = day(written).saturating_add(u32::from(MAX_DAYS));
        let mut more = Counts::default();
        match entry.event {
            Some(EventName::ClientShare) => more.client_shares = 1,
            Some(EventName::ServerShare) => more.server_shares = 1,
            Some(EventName::Refused) => more.refused = 1,
            Some(EventName::TimePermits) => {
                let (Some(customer), Some(permits)) = (entry.customer(), entry.permits()) else {
                    return;
                };
                match last_day(permits.from, permits.days) {
                    // No authority could have written this entry.
                    Some(last) if last > furthest => return,
                    Some(last) if weight.is_signed() => {
                        lock(&self.0).promise(customer, permits.tags(), last, day(now));
                    }
                    Some(last) => lock(&self.0).rumour(customer, permits.tags(), last),
                    None => {}
                }
                more.time_permits = permits.identities() as u64 * u64::from(permits.days);
            }
            Some(EventName::Restored | EventName::CeremonyRecover) if weight.is_signed() => {
                let replaces_lost_log = matches!(
                    entry.event(),
                    Ok(Event::Restored {
                        before: Some(_),
                        ..
                    } | Event::CeremonyRecover { .. })
                );
                if replaces_lost_log {
                    let mut book = lock(&self.0);
                    book.unknown_before = book.unknown_before.max(furthest);
                    book.log_replaced = Some(written);
                }
                return;
            }
            _ => return,
        }

        if let Some(customer) = entry.customer() {
            let key = entry.key().filter(|_| more.refused == 0);
            lock(&self.0).count(customer, key, more, written);
        }
    }

    /// Records permits before they are issued.
    pub(crate) fn promise(&self, promise: &Promise<'_>, now: u64) {
        let tags = promise.identities.iter().copied();
        lock(&self.0).promise(promise.customer, tags, promise.last, day(now));
    }

    /// The first day, today or later, for which this device cannot hold a permit.
    pub(crate) fn free_from(&self, customer: &str, tags: &[IdentityTag], now: u64) -> u32 {
        let book = lock(&self.0);
        let last = book.devices.get(customer).and_then(|devices| {
            let of = |tag| {
                devices
                    .until
                    .get(&mark(tag))
                    .copied()
                    .or(devices.others_until)
            };
            tags.iter().filter_map(of).max()
        });

        let after = last.map_or(0, |last| last + 1);
        after.max(book.unknown_before).max(day(now))
    }

    /// The last day for which an unsigned entry records a permit for this device.
    pub(crate) fn rumoured_until(&self, customer: &str, tags: &[IdentityTag]) -> Option<u32> {
        let book = lock(&self.0);
        let devices = book.rumours.get(customer)?;
        tags.iter()
            .filter_map(|tag| devices.get(&mark(tag)).copied())
            .max()
    }

    /// Counts what was issued or refused; `at` is in Unix seconds.
    pub(crate) fn count(&self, event: &Event, at: u64) {
        if let Some((customer, more)) = Counts::of(event) {
            let key = match event {
                Event::ClientShare { request, .. }
                | Event::ServerShare { request }
                | Event::TimePermits { request, .. } => Some(request.key.as_str()),
                _ => None,
            };
            lock(&self.0).count(customer, key, more, at);
        }
    }

    /// When this master key last issued anything, in Unix seconds.
    pub(crate) fn last_issued(&self, customer: &str, key: &str) -> Option<u64> {
        lock(&self.0).last_issued.get(customer)?.get(key).copied()
    }

    /// When each of a customer's master keys last issued anything, in Unix seconds.
    pub(crate) fn last_issued_of(&self, customer: &str) -> BTreeMap<String, u64> {
        let book = lock(&self.0);
        book.last_issued.get(customer).cloned().unwrap_or_default()
    }

    /// When this log replaced a lost one, in Unix seconds, if the start read that far back.
    pub(crate) fn log_replaced(&self) -> Option<u64> {
        lock(&self.0).log_replaced
    }

    /// A customer's daily counts, latest first.
    pub(crate) fn counts_of(&self, customer: &str) -> Vec<(PermitDate, Counts)> {
        let book = lock(&self.0);
        let days = book.counts.get(customer).into_iter().flatten().rev();
        days.filter_map(|(day, counts)| Some((PermitDate::from_day_number(*day)?, *counts)))
            .collect()
    }
}

impl Book {
    /// Records that these devices have permits up to the day `last`.
    fn promise(
        &mut self,
        customer: &str,
        tags: impl Iterator<Item = IdentityTag>,
        last: u32,
        today: u32,
    ) {
        self.clear(today);
        if last < today {
            return;
        }

        let most = self.most;
        let devices = of_customer(&mut self.devices, customer);
        for tag in tags {
            let held = devices.until.len();
            match devices.until.entry(mark(&tag)) {
                Entry::Occupied(mut until) => *until.get_mut() = last.max(*until.get()),
                Entry::Vacant(place) if held < most.each && held < most.all - self.known => {
                    // The device may have been covered by `others_until` before there was room for it.
                    place.insert(last.max(devices.others_until.unwrap_or(0)));
                    self.known += 1;
                }
                Entry::Vacant(_) => devices.others_until = devices.others_until.max(Some(last)),
            }
        }
    }

    /// Records permits that appear only in an unsigned entry.
    fn rumour(&mut self, customer: &str, tags: impl Iterator<Item = IdentityTag>, last: u32) {
        let devices = of_customer(&mut self.rumours, customer);
        for tag in tags {
            let until = devices.entry(mark(&tag)).or_default();
            *until = last.max(*until);
        }
    }

    /// `key` is the master key that issued, if one did.
    fn count(&mut self, customer: &str, key: Option<&str>, more: Counts, at: u64) {
        if let Some(key) = key {
            *of_customer(of_customer(&mut self.last_issued, customer), key) = at;
        }

        let days = of_customer(&mut self.counts, customer);
        let counts = days.entry(day(at)).or_default();
        counts.client_shares += more.client_shares;
        counts.server_shares += more.server_shares;
        counts.time_permits += more.time_permits;
        counts.refused += more.refused;

        while days.len() > KEPT_DAYS as usize {
            days.pop_first();
        }
    }

    /// Drops expired records, once a day.
    fn clear(&mut self, today: u32) {
        if self.cleared >= today {
            return;
        }

        self.cleared = today;
        for devices in self.devices.values_mut() {
            devices.until.retain(|_, last| *last >= today);
            devices.until.shrink_to_fit();
            devices.others_until = devices.others_until.filter(|last| *last >= today);
        }

        let counts =
            |devices: &Devices| !devices.until.is_empty() || devices.others_until.is_some();
        self.devices.retain(|_, devices| counts(devices));
        self.known = self
            .devices
            .values()
            .map(|devices| devices.until.len())
            .sum();
    }
}

/// Permits that are about to be issued.
pub(crate) struct Promise<'a> {
    customer: &'a str,
    identities: &'a [IdentityTag],
    /// The last day that they cover.
    last: u32,
}

impl<'a> Promise<'a> {
    /// The permits that an event records.
    pub(crate) fn of(event: &'a Event) -> Option<Self> {
        let Event::TimePermits {
            request,
            identities,
            from,
            days,
            ..
        } = event
        else {
            return None;
        };

        Some(Self {
            customer: &request.customer,
            identities,
            last: last_day(from, *days)?,
        })
    }
}

/// The last of `days` days that begin with the date `from`.
fn last_day(from: &str, days: u32) -> Option<u32> {
    let from: PermitDate = from.parse().ok()?;
    Some(from.day_number().saturating_add(days.saturating_sub(1)))
}

/// Like `entry().or_default()`, but copies the name only for a new customer.
fn of_customer<'a, T: Default>(map: &'a mut BTreeMap<String, T>, customer: &str) -> &'a mut T {
    if !map.contains_key(customer) {
        map.insert(customer.to_owned(), T::default());
    }
    map.get_mut(customer).expect("it was just inserted")
}

fn day(seconds: u64) -> u32 {
    u32::try_from(seconds / DAY).unwrap_or(u32::MAX)
}

fn mark(tag: &IdentityTag) -> Mark {
    let mut mark = Mark::default();
    mark.copy_from_slice(&tag.0[..16]);
    mark
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use audit::Request;
    use base::Hex;

    use super::*;
    use crate::testing::NOW;

    const TODAY: u32 = 20_777;

    fn permits(customer: &str, tag: u8, from: &str, days: u32) -> Event {
        Event::TimePermits {
            request: Request {
                customer: customer.to_owned(),
                key: "k1".to_owned(),
                keyid: "k".to_owned(),
                nonce: "n".to_owned(),
                expires: 0,
                ticket: None,
            },
            identities: vec![Hex([tag; 32])],
            revoked: Vec::new(),
            from: from.to_owned(),
            days,
            chunk: 0,
        }
    }

    #[test]
    fn a_device_is_free_from_the_day_after_its_last_permit() {
        let ledger = Ledger::default();
        let free = |tag: u8, now| ledger.free_from("acme", &[Hex([tag; 32])], now);
        assert_eq!(free(1, NOW), TODAY);
        let event = permits("acme", 1, "2026-11-21", 2);
        ledger.promise(&Promise::of(&event).unwrap(), NOW);
        assert_eq!(free(1, NOW), TODAY + 3);
        assert_eq!(free(2, NOW), TODAY, "another device");
        assert_eq!(ledger.free_from("beta", &[Hex([1; 32])], NOW), TODAY);
        let event = permits("acme", 1, "2026-11-20", 1);
        ledger.promise(&Promise::of(&event).unwrap(), NOW);
        assert_eq!(free(1, NOW), TODAY + 3, "an earlier permit changes nothing");
        assert_eq!(free(1, NOW + 9 * DAY), TODAY + 9);
    }

    #[test]
    fn days_that_are_over_take_no_room() {
        let ledger = Ledger::default();
        for tag in 0..100 {
            let event = permits("acme", tag, "2026-11-20", 1);
            ledger.promise(&Promise::of(&event).unwrap(), NOW);
        }
        let event = permits("acme", 200, "2026-11-21", 1);
        ledger.promise(&Promise::of(&event).unwrap(), NOW + DAY);
        let book = lock(&ledger.0);
        assert_eq!((book.known, book.devices["acme"].until.len()), (1, 1));
    }

    #[test]
    fn of_more_devices_than_are_known_one_by_one_the_latest_day_is_told_and_never_an_earlier_one() {
        let ledger = Ledger::default();
        lock(&ledger.0).most = Bounds { all: 10, each: 4 };
        let issue = |customer: &str, tag: u8, from: &str, days: u32, now| {
            let event = permits(customer, tag, from, days);
            ledger.promise(&Promise::of(&event).unwrap(), now);
        };
        let free = |customer: &str, tag: u8| ledger.free_from(customer, &[Hex([tag; 32])], NOW);
        for tag in 0..100 {
            issue("acme", tag, "2026-11-20", 1, NOW);
        }
        issue("acme", 100, "2026-11-20", 5, NOW);
        assert_eq!(lock(&ledger.0).devices["acme"].until.len(), 4);
        assert_eq!(free("acme", 3), TODAY + 1, "known by itself");
        for unknown in [4, 99, 100, 200] {
            assert_eq!(free("acme", unknown), TODAY + 5, "as late as any of them");
        }
        // A tracked device stays exact, and another customer still has room.
        issue("acme", 3, "2026-11-20", 2, NOW);
        assert_eq!(free("acme", 3), TODAY + 2);
        issue("beta", 1, "2026-11-20", 1, NOW);
        assert_eq!((free("beta", 1), free("beta", 2)), (TODAY + 1, TODAY));
        // No customer takes more than is still free: acme has 4 of 10, so beta gets 3.
        for tag in 2..9 {
            issue("beta", tag, "2026-11-20", 1, NOW);
        }
        assert_eq!(lock(&ledger.0).devices["beta"].until.len(), 3);
        assert_eq!(free("beta", 8), TODAY + 1);
        // The records expire with their day, which frees room.
        issue("gamma", 1, "2026-11-26", 1, NOW + 6 * DAY);
        let book = lock(&ledger.0);
        assert_eq!(book.devices.keys().collect::<Vec<_>>(), ["gamma"]);
        assert_eq!(book.known, 1);
    }

    #[test]
    fn a_device_that_is_known_one_by_one_only_later_keeps_its_latest_day() {
        let ledger = Ledger::default();
        lock(&ledger.0).most = Bounds { all: 1, each: 1 };
        let issue = |tag: u8, from: &str, days: u32, now| {
            let event = permits("acme", tag, from, days);
            ledger.promise(&Promise::of(&event).unwrap(), now);
        };
        issue(1, "2026-11-20", 1, NOW);
        issue(2, "2026-11-20", 5, NOW);
        // The first device's day has passed, which makes room for the second. The second asks for fewer days than it
        // already has.
        issue(2, "2026-11-21", 1, NOW + DAY);
        assert_eq!(lock(&ledger.0).devices["acme"].until.len(), 1);
        let free = ledger.free_from("acme", &[Hex([2; 32])], NOW + DAY);
        assert_eq!(free, TODAY + 5);
    }

    #[test]
    fn counts_are_per_day_and_of_a_month() {
        let ledger = Ledger::default();
        ledger.count(&permits("acme", 1, "2026-11-20", 2), NOW);
        ledger.count(&permits("acme", 1, "2026-11-20", 1), NOW);
        ledger.count(&permits("acme", 1, "2026-11-20", 1), NOW + DAY);
        let counts = ledger.counts_of("acme");
        let of = |at: usize| (counts[at].0.to_string(), counts[at].1.time_permits);
        assert_eq!(of(0), ("2026-11-21".to_owned(), 1));
        assert_eq!(of(1), ("2026-11-20".to_owned(), 3));
        for offset in 0..100 {
            ledger.count(&permits("acme", 1, "2026-11-20", 1), NOW + offset * DAY);
        }
        assert_eq!(ledger.counts_of("acme").len(), 32);
        assert!(ledger.counts_of("beta").is_empty());
    }
}
