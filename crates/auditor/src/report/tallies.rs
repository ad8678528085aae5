//! Counts and rows that stay bounded, whatever a log contains.

use std::collections::BTreeMap;

/// Row limit per table. Further rows are only counted.
pub const MAX_ROWS: usize = 1_000;

/// What was issued to a customer on a day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DailyActivity {
    pub client_shares: u64,
    pub server_shares: u64,
    /// Single permits: identities times days.
    pub permits: u64,
    /// Correctly signed requests that were refused.
    pub refused: u64,
    /// Requests that revoked an identity.
    pub revocations: u64,
    /// Requests that lifted a revocation.
    pub lifts: u64,
}

impl DailyActivity {
    pub fn total(&self) -> u64 {
        sum([self.client_shares, self.server_shares, self.permits])
    }

    pub(super) fn add(&mut self, other: &Self) {
        add(&mut self.client_shares, other.client_shares);
        add(&mut self.server_shares, other.server_shares);
        add(&mut self.permits, other.permits);
        add(&mut self.refused, other.refused);
        add(&mut self.revocations, other.revocations);
        add(&mut self.lifts, other.lifts);
    }
}

/// One of the numbers in [`DailyActivity`], with its name on the page.
#[derive(Clone, Copy)]
pub struct ActivityMetric {
    pub name: &'static str,
    pub value_of: fn(&DailyActivity) -> u64,
}

impl ActivityMetric {
    pub const CLIENT_SHARES: Self = Self::new("client shares", |day| day.client_shares);
    pub const SERVER_SHARES: Self = Self::new("server shares", |day| day.server_shares);
    pub const PERMITS: Self = Self::new("time permits", |day| day.permits);
    pub const REVOCATIONS: Self = Self::new("revocations", |day| day.revocations);
    pub const LIFTS: Self = Self::new("lifts", |day| day.lifts);
    pub const REFUSED: Self = Self::new("signed requests refused", |day| day.refused);

    /// All kinds but the refusals.
    pub const SERVED: [Self; 5] = [
        Self::CLIENT_SHARES,
        Self::SERVER_SHARES,
        Self::PERMITS,
        Self::REVOCATIONS,
        Self::LIFTS,
    ];

    const fn new(name: &'static str, value_of: fn(&DailyActivity) -> u64) -> Self {
        Self { name, value_of }
    }
}

/// The days that had activity, by their index in the period.
pub type ActivityByDay = BTreeMap<usize, DailyActivity>;

/// Saturates, because a log can contain any number.
pub fn sum(values: impl IntoIterator<Item = u64>) -> u64 {
    values.into_iter().fold(0, u64::saturating_add)
}

pub(super) fn add(sum: &mut u64, value: u64) {
    *sum = sum.saturating_add(value);
}

/// Counts by name, for as many names as a table shows. All other names share one sum.
#[derive(Debug)]
pub struct CappedCounts<K> {
    pub by_name: BTreeMap<K, u64>,
    pub others: u64,
}

impl<K> Default for CappedCounts<K> {
    fn default() -> Self {
        Self {
            by_name: BTreeMap::new(),
            others: 0,
        }
    }
}

impl<K: Ord> CappedCounts<K> {
    pub(super) fn add(&mut self, name: K, count: u64) {
        match self.by_name.len() < MAX_ROWS || self.by_name.contains_key(&name) {
            true => add(self.by_name.entry(name).or_default(), count),
            false => add(&mut self.others, count),
        }
    }
}

/// The rows of a table, and the number of rows left out.
#[derive(Debug)]
pub struct CappedRows<T> {
    pub rows: Vec<T>,
    pub more: u64,
}

impl<T> Default for CappedRows<T> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            more: 0,
        }
    }
}

impl<T> CappedRows<T> {
    /// The number of rows, shown or not.
    pub fn count(&self) -> u64 {
        self.rows.len() as u64 + self.more
    }

    /// The same table with each row converted.
    pub fn map<U>(&self, convert: impl FnMut(&T) -> U) -> CappedRows<U> {
        CappedRows {
            rows: self.rows.iter().map(convert).collect(),
            more: self.more,
        }
    }

    pub(super) fn push(&mut self, row: T) {
        match self.rows.len() < MAX_ROWS {
            true => self.rows.push(row),
            false => self.more += 1,
        }
    }
}
