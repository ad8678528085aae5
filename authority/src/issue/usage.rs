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

use audit::{AuditEvent, EntryTrust, EventName, IdentityTag};
use base::sync::lock;
use wire::api::{MAX_DAYS, PermitDate};

/// How many days of counts are kept, including today.
const RETENTION_DAYS: u32 = 32;
/// Seconds in a day.
const DAY: u64 = 86_400;

/// How many devices are tracked individually, in total and per customer.
const MAX_TRACKED_DEVICES: TrackedDeviceLimits = TrackedDeviceLimits {
    total: 4_000_000,
    per_customer: 1_000_000,
};

/// The first 128 bits of a tag, which is a MAC. If two of a customer's devices collide, they count as one.
type TagPrefix = [u8; 16];

/// Limits on the number of tracked devices.
#[derive(Clone, Copy, Debug)]
struct TrackedDeviceLimits {
    total: usize,
    per_customer: usize,
}

/// What was issued to whom.
#[derive(Debug, Default)]
pub(crate) struct UsageTracker(Mutex<UsageRecords>);

#[derive(Debug)]
struct UsageRecords {
    limits: TrackedDeviceLimits,
    /// How many devices are tracked individually.
    tracked: usize,
    devices: BTreeMap<String, DevicePermitDays>,
    /// For days before this one, any device may have a permit that this log does not record.
    unknown_before: u32,
    /// The day on which expired records were last dropped.
    pruned_on: u32,
    /// The last day for which an unsigned entry records a permit, by customer and device. A crash leaves only a few.
    unsigned_permits: BTreeMap<String, HashMap<TagPrefix, u32>>,
    counts: BTreeMap<String, BTreeMap<u32, DailyUsage>>,
    /// Unix seconds, by customer and master key.
    last_issued: BTreeMap<String, BTreeMap<String, u64>>,
    /// When this log replaced a lost one, in Unix seconds.
    log_replaced: Option<u64>,
}

/// The devices of one customer.
#[derive(Debug, Default)]
struct DevicePermitDays {
    /// The last day for which each device got a permit. Past days are dropped.
    until: HashMap<TagPrefix, u32>,
    /// The last day for which any device that is not in `until` got a permit.
    others_until: Option<u32>,
}

impl Default for UsageRecords {
    fn default() -> Self {
        Self {
            limits: MAX_TRACKED_DEVICES,
            tracked: 0,
            devices: BTreeMap::new(),
            unknown_before: 0,
            pruned_on: 0,
            unsigned_permits: BTreeMap::new(),
            counts: BTreeMap::new(),
            last_issued: BTreeMap::new(),
            log_replaced: None,
        }
    }
}

/// What a customer got on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DailyUsage {
    pub(crate) client_shares: u64,
    pub(crate) server_shares: u64,
    pub(crate) time_permits: u64,
    pub(crate) refused: u64,
}

impl DailyUsage {
    /// The customer that an event concerns, and the counts it adds.
    fn from_event(event: &AuditEvent) -> Option<(&str, Self)> {
        let mut counts = Self::default();
        let customer = match event {
            AuditEvent::ClientShare { request, .. } => {
                counts.client_shares = 1;
                &request.customer
            }
            AuditEvent::ServerShare { request } => {
                counts.server_shares = 1;
                &request.customer
            }
            AuditEvent::TimePermits {
                request,
                identities,
                days,
                ..
            } => {
                counts.time_permits = identities.len() as u64 * u64::from(*days);
                &request.customer
            }
            AuditEvent::Refused { request, .. } => {
                counts.refused = 1;
                &request.customer
            }
            _ => return None,
        };
        Some((customer, counts))
    }
}

impl UsageTracker {
    /// Records a log entry at startup. `now` is in Unix seconds. Permits in an unsigned entry may be real, or forged to
    /// delay a revocation. They affect what is reported about the revocation, but not what is issued.
    pub(crate) fn replay_entry(&self, entry: &audit::LogEntry<'_>, trust: EntryTrust, now: u64) {
        let written = match trust {
            EntryTrust::Signed => entry.wall_time().unix_seconds(),
            EntryTrust::Unsigned => entry.time.unix_seconds().min(now),
        };

        // Entries this old no longer matter for counts or permits.
        if written + u64::from(RETENTION_DAYS) * DAY < now {
            return;
        }

        // No policy allows permits further ahead.
        let furthest = day(written).saturating_add(u32::from(MAX_DAYS));
        let mut more = DailyUsage::default();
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
                    Some(last) if trust.is_signed() => {
                        lock(&self.0).record_permits(customer, permits.tags(), last, day(now));
                    }
                    Some(last) => {
                        lock(&self.0).record_unsigned_permits(customer, permits.tags(), last)
                    }
                    None => {}
                }
                more.time_permits = permits.identities() as u64 * u64::from(permits.days);
            }
            Some(EventName::Restored | EventName::CeremonyRecover) if trust.is_signed() => {
                let replaces_lost_log = matches!(
                    entry.event(),
                    Ok(AuditEvent::Restored {
                        before: Some(_),
                        ..
                    } | AuditEvent::CeremonyRecover { .. })
                );
                if replaces_lost_log {
                    let mut records = lock(&self.0);
                    records.unknown_before = records.unknown_before.max(furthest);
                    records.log_replaced = Some(written);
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
    pub(crate) fn record_permits(&self, pending_permits: &PendingPermits<'_>, now: u64) {
        let tags = pending_permits.identities.iter().copied();
        lock(&self.0).record_permits(
            pending_permits.customer,
            tags,
            pending_permits.last,
            day(now),
        );
    }

    /// The first day, today or later, for which this device cannot hold a permit.
    pub(crate) fn first_day_without_permit(
        &self,
        customer: &str,
        tags: &[IdentityTag],
        now: u64,
    ) -> u32 {
        let records = lock(&self.0);
        let last = records.devices.get(customer).and_then(|devices| {
            let of = |tag| {
                devices
                    .until
                    .get(&tag_prefix(tag))
                    .copied()
                    .or(devices.others_until)
            };
            tags.iter().filter_map(of).max()
        });

        let after = last.map_or(0, |last| last + 1);
        after.max(records.unknown_before).max(day(now))
    }

    /// The last day for which an unsigned entry records a permit for this device.
    pub(crate) fn last_unsigned_permit_day(
        &self,
        customer: &str,
        tags: &[IdentityTag],
    ) -> Option<u32> {
        let records = lock(&self.0);
        let devices = records.unsigned_permits.get(customer)?;
        tags.iter()
            .filter_map(|tag| devices.get(&tag_prefix(tag)).copied())
            .max()
    }

    /// Counts what was issued or refused; `at` is in Unix seconds.
    pub(crate) fn count_event(&self, event: &AuditEvent, at: u64) {
        if let Some((customer, more)) = DailyUsage::from_event(event) {
            let key = match event {
                AuditEvent::ClientShare { request, .. }
                | AuditEvent::ServerShare { request }
                | AuditEvent::TimePermits { request, .. } => Some(request.key.as_str()),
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
        let records = lock(&self.0);
        records
            .last_issued
            .get(customer)
            .cloned()
            .unwrap_or_default()
    }

    /// When this log replaced a lost one, in Unix seconds, if the start read that far back.
    pub(crate) fn log_replaced(&self) -> Option<u64> {
        lock(&self.0).log_replaced
    }

    /// A customer's daily counts, latest first.
    pub(crate) fn counts_of(&self, customer: &str) -> Vec<(PermitDate, DailyUsage)> {
        let records = lock(&self.0);
        let days = records.counts.get(customer).into_iter().flatten().rev();
        days.filter_map(|(day, counts)| Some((PermitDate::from_day_number(*day)?, *counts)))
            .collect()
    }
}

impl UsageRecords {
    /// Records that these devices have permits up to the day `last`.
    fn record_permits(
        &mut self,
        customer: &str,
        tags: impl Iterator<Item = IdentityTag>,
        last: u32,
        today: u32,
    ) {
        self.prune(today);
        if last < today {
            return;
        }

        let limits = self.limits;
        let devices = get_or_insert_default(&mut self.devices, customer);
        for tag in tags {
            let held = devices.until.len();
            match devices.until.entry(tag_prefix(&tag)) {
                Entry::Occupied(mut until) => *until.get_mut() = last.max(*until.get()),
                Entry::Vacant(slot)
                    if held < limits.per_customer && held < limits.total - self.tracked =>
                {
                    // The device may have been covered by `others_until` before there was room for it.
                    slot.insert(last.max(devices.others_until.unwrap_or(0)));
                    self.tracked += 1;
                }
                Entry::Vacant(_) => devices.others_until = devices.others_until.max(Some(last)),
            }
        }
    }

    /// Records permits that appear only in an unsigned entry.
    fn record_unsigned_permits(
        &mut self,
        customer: &str,
        tags: impl Iterator<Item = IdentityTag>,
        last: u32,
    ) {
        let devices = get_or_insert_default(&mut self.unsigned_permits, customer);
        for tag in tags {
            let until = devices.entry(tag_prefix(&tag)).or_default();
            *until = last.max(*until);
        }
    }

    /// `key` is the master key that issued, if one did.
    fn count(&mut self, customer: &str, key: Option<&str>, more: DailyUsage, at: u64) {
        if let Some(key) = key {
            *get_or_insert_default(get_or_insert_default(&mut self.last_issued, customer), key) =
                at;
        }

        let days = get_or_insert_default(&mut self.counts, customer);
        let counts = days.entry(day(at)).or_default();
        counts.client_shares += more.client_shares;
        counts.server_shares += more.server_shares;
        counts.time_permits += more.time_permits;
        counts.refused += more.refused;

        while days.len() > RETENTION_DAYS as usize {
            days.pop_first();
        }
    }

    /// Drops expired records, once a day.
    fn prune(&mut self, today: u32) {
        if self.pruned_on >= today {
            return;
        }

        self.pruned_on = today;
        for devices in self.devices.values_mut() {
            devices.until.retain(|_, last| *last >= today);
            devices.until.shrink_to_fit();
            devices.others_until = devices.others_until.filter(|last| *last >= today);
        }

        let counts = |devices: &DevicePermitDays| {
            !devices.until.is_empty() || devices.others_until.is_some()
        };
        self.devices.retain(|_, devices| counts(devices));
        self.tracked = self
            .devices
            .values()
            .map(|devices| devices.until.len())
            .sum();
    }
}

/// Permits that are about to be issued.
pub(crate) struct PendingPermits<'a> {
    customer: &'a str,
    identities: &'a [IdentityTag],
    /// The last day that they cover.
    last: u32,
}

impl<'a> PendingPermits<'a> {
    /// The permits that an event records.
    pub(crate) fn from_event(event: &'a AuditEvent) -> Option<Self> {
        let AuditEvent::TimePermits {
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
fn get_or_insert_default<'a, T: Default>(
    map: &'a mut BTreeMap<String, T>,
    customer: &str,
) -> &'a mut T {
    if !map.contains_key(customer) {
        map.insert(customer.to_owned(), T::default());
    }
    map.get_mut(customer).expect("it was just inserted")
}

fn day(seconds: u64) -> u32 {
    u32::try_from(seconds / DAY).unwrap_or(u32::MAX)
}

fn tag_prefix(tag: &IdentityTag) -> TagPrefix {
    let mut prefix = TagPrefix::default();
    prefix.copy_from_slice(&tag.0[..16]);
    prefix
}

#[cfg(test)]
mod tests {
    use audit::IssuanceRequestFields;
    use base::Hex;

    use super::*;
    use crate::testing::NOW;

    const TODAY: u32 = 20_777;

    fn permits(customer: &str, tag: u8, from: &str, days: u32) -> AuditEvent {
        AuditEvent::TimePermits {
            request: IssuanceRequestFields {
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
        let usage = UsageTracker::default();
        let free = |tag: u8, now| usage.first_day_without_permit("acme", &[Hex([tag; 32])], now);
        assert_eq!(free(1, NOW), TODAY);
        let event = permits("acme", 1, "2026-11-21", 2);
        usage.record_permits(&PendingPermits::from_event(&event).unwrap(), NOW);
        assert_eq!(free(1, NOW), TODAY + 3);
        assert_eq!(free(2, NOW), TODAY, "another device");
        assert_eq!(
            usage.first_day_without_permit("beta", &[Hex([1; 32])], NOW),
            TODAY
        );
        let event = permits("acme", 1, "2026-11-20", 1);
        usage.record_permits(&PendingPermits::from_event(&event).unwrap(), NOW);
        assert_eq!(free(1, NOW), TODAY + 3, "an earlier permit changes nothing");
        assert_eq!(free(1, NOW + 9 * DAY), TODAY + 9);
    }

    #[test]
    fn days_that_are_over_take_no_room() {
        let usage = UsageTracker::default();
        for tag in 0..100 {
            let event = permits("acme", tag, "2026-11-20", 1);
            usage.record_permits(&PendingPermits::from_event(&event).unwrap(), NOW);
        }
        let event = permits("acme", 200, "2026-11-21", 1);
        usage.record_permits(&PendingPermits::from_event(&event).unwrap(), NOW + DAY);
        let records = lock(&usage.0);
        assert_eq!(
            (records.tracked, records.devices["acme"].until.len()),
            (1, 1)
        );
    }

    #[test]
    fn of_more_devices_than_are_known_one_by_one_the_latest_day_is_told_and_never_an_earlier_one() {
        let usage = UsageTracker::default();
        lock(&usage.0).limits = TrackedDeviceLimits {
            total: 10,
            per_customer: 4,
        };
        let issue = |customer: &str, tag: u8, from: &str, days: u32, now| {
            let event = permits(customer, tag, from, days);
            usage.record_permits(&PendingPermits::from_event(&event).unwrap(), now);
        };
        let free = |customer: &str, tag: u8| {
            usage.first_day_without_permit(customer, &[Hex([tag; 32])], NOW)
        };
        for tag in 0..100 {
            issue("acme", tag, "2026-11-20", 1, NOW);
        }
        issue("acme", 100, "2026-11-20", 5, NOW);
        assert_eq!(lock(&usage.0).devices["acme"].until.len(), 4);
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
        assert_eq!(lock(&usage.0).devices["beta"].until.len(), 3);
        assert_eq!(free("beta", 8), TODAY + 1);
        // The records expire with their day, which frees room.
        issue("gamma", 1, "2026-11-26", 1, NOW + 6 * DAY);
        let records = lock(&usage.0);
        assert_eq!(records.devices.keys().collect::<Vec<_>>(), ["gamma"]);
        assert_eq!(records.tracked, 1);
    }

    #[test]
    fn a_device_that_is_known_one_by_one_only_later_keeps_its_latest_day() {
        let usage = UsageTracker::default();
        lock(&usage.0).limits = TrackedDeviceLimits {
            total: 1,
            per_customer: 1,
        };
        let issue = |tag: u8, from: &str, days: u32, now| {
            let event = permits("acme", tag, from, days);
            usage.record_permits(&PendingPermits::from_event(&event).unwrap(), now);
        };
        issue(1, "2026-11-20", 1, NOW);
        issue(2, "2026-11-20", 5, NOW);
        // The first device's day has passed, which makes room for the second. The second asks for fewer days than it
        // already has.
        issue(2, "2026-11-21", 1, NOW + DAY);
        assert_eq!(lock(&usage.0).devices["acme"].until.len(), 1);
        let free = usage.first_day_without_permit("acme", &[Hex([2; 32])], NOW + DAY);
        assert_eq!(free, TODAY + 5);
    }

    #[test]
    fn counts_are_per_day_and_of_a_month() {
        let usage = UsageTracker::default();
        usage.count_event(&permits("acme", 1, "2026-11-20", 2), NOW);
        usage.count_event(&permits("acme", 1, "2026-11-20", 1), NOW);
        usage.count_event(&permits("acme", 1, "2026-11-20", 1), NOW + DAY);
        let counts = usage.counts_of("acme");
        let of = |at: usize| (counts[at].0.to_string(), counts[at].1.time_permits);
        assert_eq!(of(0), ("2026-11-21".to_owned(), 1));
        assert_eq!(of(1), ("2026-11-20".to_owned(), 3));
        for offset in 0..100 {
            usage.count_event(&permits("acme", 1, "2026-11-20", 1), NOW + offset * DAY);
        }
        assert_eq!(usage.counts_of("acme").len(), 32);
        assert!(usage.counts_of("beta").is_empty());
    }
}
