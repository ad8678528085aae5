//! Burnt (used) nonces and ticket ids: a signed request is answered once, and a ticket serves one request.
//!
//! A nonce is unique per signing key and stays burnt until its request expires. A ticket is bound to the first request
//! that uses it. That exact request may be repeated a few times until the ticket expires, so that a device can recover
//! a lost reply. It gets the same share, sealed to the same key.
//!
//! The cache lives in memory. After a restart it is refilled from the nonces in the audit log.
//!
//! A customer may hold no more of the cache than is still free, so at most half. A customer that floods it locks out
//! only itself.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use sha2::{Digest, Sha256};

/// Limit on cached nonces: over two minutes at 15,000 requests a second, and at most 150 MB.
const CAPACITY: usize = 2_000_000;

/// How often one ticket request may be answered. This limits how much a replay can add to the log.
const MAX_USES: u8 = 8;

/// A nonce or ticket to burn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NonceUse<'a> {
    /// The signing key.
    pub(crate) keyid: &'a str,
    /// The nonce, or the ticket's id.
    pub(crate) nonce: &'a str,
    /// The request that a ticket is bound to from now on.
    pub(crate) ticket: Option<&'a [u8; 32]>,
    /// The customer whose quota it uses. `None` for nonces reloaded at startup, while the registry is sealed.
    pub(crate) customer: Option<&'a str>,
}

/// The result of trying to burn a nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NonceBurnOutcome {
    /// Seen for the first time, and burnt by this call.
    Fresh,
    /// A ticket that this same request burnt earlier. The request may be answered again.
    Repeated,
    /// The first replay.
    Replayed,
    /// A further replay.
    ReplayedAgain,
    /// The cache has already seen a time past the deadline, from a later request or before the clock was set back. The
    /// nonce may have been burnt and forgotten.
    Late,
    /// The cache, or this customer's share of it, is full. The request must be refused, because a replay would go
    /// unnoticed.
    Full,
}

/// The nonces that must not be accepted again.
#[derive(Debug)]
pub(crate) struct NonceReplayCache {
    capacity: usize,
    burnt: HashMap<NonceDigest, NonceRecord>,
    by_deadline: BTreeMap<u64, Vec<NonceDigest>>,
    /// Customers are numbered from 1. Zero means no customer.
    numbers: HashMap<String, u32>,
    /// How many nonces each customer holds, by number.
    held: Vec<usize>,
    /// Nonces with an earlier deadline are forgotten. Unix seconds; never decreases.
    forgotten_before: u64,
}

impl Default for NonceReplayCache {
    fn default() -> Self {
        Self {
            capacity: CAPACITY,
            burnt: HashMap::new(),
            by_deadline: BTreeMap::new(),
            numbers: HashMap::new(),
            held: vec![0],
            forgotten_before: 0,
        }
    }
}

/// The record of one nonce or ticket.
#[derive(Clone, Copy, Debug)]
struct NonceRecord {
    /// The customer whose quota it uses.
    number: u32,
    /// The request that a ticket is bound to.
    ticket: Option<[u8; 32]>,
    uses: u8,
    refused: bool,
}

impl NonceRecord {
    fn record_reuse(&mut self, ticket: Option<&[u8; 32]>) -> NonceBurnOutcome {
        let same = ticket.is_some() && self.ticket.as_ref() == ticket;
        if same && self.uses < MAX_USES {
            self.uses += 1;
            return NonceBurnOutcome::Repeated;
        }

        match std::mem::replace(&mut self.refused, true) {
            false => NonceBurnOutcome::Replayed,
            true => NonceBurnOutcome::ReplayedAgain,
        }
    }
}

/// 128 bits of SHA-256 over key id and nonce. A customer that finds a collision under its own key id only blocks its
/// own request.
type NonceDigest = [u8; 16];

impl NonceReplayCache {
    /// Burns a nonce until `deadline`. Times are Unix seconds.
    pub(crate) fn burn(
        &mut self,
        nonce_use: NonceUse<'_>,
        deadline: u64,
        now: u64,
    ) -> NonceBurnOutcome {
        self.forget_before(now);
        if deadline < self.forgotten_before {
            return NonceBurnOutcome::Late;
        }

        let key = nonce_digest(nonce_use.keyid, nonce_use.nonce);
        let number = self.customer_number(nonce_use.customer);
        let held = &mut self.held[number as usize];
        let free = self.capacity.saturating_sub(self.burnt.len());
        // Nonces reloaded at startup may use all free space.
        let full = free == 0 || (number > 0 && *held >= free);

        match self.burnt.entry(key) {
            Entry::Occupied(mut record) => record.get_mut().record_reuse(nonce_use.ticket),
            Entry::Vacant(_) if full => NonceBurnOutcome::Full,
            Entry::Vacant(free) => {
                *held += 1;
                free.insert(NonceRecord {
                    number,
                    ticket: nonce_use.ticket.copied(),
                    uses: 1,
                    refused: false,
                });
                self.by_deadline.entry(deadline).or_default().push(key);
                NonceBurnOutcome::Fresh
            }
        }
    }

    /// Nonces with a deadline before this time have been forgotten.
    pub(crate) fn horizon(&self) -> u64 {
        self.forgotten_before
    }

    /// Restores a forgotten nonce after the clock went back. Returns whether there was room.
    pub(crate) fn restore(&mut self, nonce_use: NonceUse<'_>, deadline: u64) -> bool {
        let horizon = std::mem::take(&mut self.forgotten_before);
        let burnt = self.burn(nonce_use, deadline, 0);
        self.forgotten_before = horizon;
        burnt != NonceBurnOutcome::Full
    }

    /// Accepts deadlines from `now` onwards again. Restore every used nonce with such a deadline first.
    pub(crate) fn rewind(&mut self, now: u64) {
        self.forgotten_before = now;
    }

    fn forget_before(&mut self, now: u64) {
        self.forgotten_before = self.forgotten_before.max(now);
        while let Some(bucket) = self.by_deadline.first_entry() {
            if *bucket.key() >= now {
                break;
            }
            for key in bucket.remove() {
                if let Some(record) = self.burnt.remove(&key) {
                    self.held[record.number as usize] -= 1;
                }
            }
        }
    }

    fn customer_number(&mut self, customer: Option<&str>) -> u32 {
        let Some(customer) = customer else { return 0 };
        if let Some(number) = self.numbers.get(customer) {
            return *number;
        }

        let number = u32::try_from(self.held.len()).expect("the number of customers fits in a u32");
        self.numbers.insert(customer.to_owned(), number);
        self.held.push(0);
        number
    }
}

fn nonce_digest(keyid: &str, nonce: &str) -> NonceDigest {
    // Neither a key id nor a nonce contains a line feed, so the separator is unambiguous.
    let digest = Sha256::new_with_prefix(keyid)
        .chain_update(b"\n")
        .chain_update(nonce)
        .finalize();

    let mut key = NonceDigest::default();
    key.copy_from_slice(&digest[..16]);
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn burn(
        cache: &mut NonceReplayCache,
        keyid: &str,
        nonce: &str,
        deadline: u64,
        now: u64,
    ) -> NonceBurnOutcome {
        let ticket = None;
        let nonce_use = NonceUse {
            keyid,
            nonce,
            ticket,
            customer: Some("acme"),
        };
        cache.burn(nonce_use, deadline, now)
    }

    #[test]
    fn a_ticket_is_for_the_first_request_that_comes_with_it_a_few_times_and_for_no_other() {
        let mut cache = NonceReplayCache::default();
        let mut with = |request: u8, now| {
            let nonce_use = NonceUse {
                keyid: "key",
                nonce: "ticket",
                ticket: Some(&[request; 32]),
                customer: Some("acme"),
            };
            cache.burn(nonce_use, 300, now)
        };
        assert_eq!(with(1, 40), NonceBurnOutcome::Fresh);
        assert_eq!(with(1, 41), NonceBurnOutcome::Repeated);
        assert_eq!(with(2, 42), NonceBurnOutcome::Replayed);
        assert_eq!(with(2, 43), NonceBurnOutcome::ReplayedAgain);
        for _ in 2..MAX_USES {
            assert_eq!(with(1, 44), NonceBurnOutcome::Repeated);
        }
        assert_eq!(with(1, 300), NonceBurnOutcome::ReplayedAgain);
        assert_eq!(
            burn(&mut cache, "key", "ticket", 300, 45),
            NonceBurnOutcome::ReplayedAgain
        );
    }

    #[test]
    fn a_nonce_is_fresh_once_and_replayed_until_its_deadline_has_passed() {
        let mut cache = NonceReplayCache::default();
        assert_eq!(
            burn(&mut cache, "key", "nonce", 100, 40),
            NonceBurnOutcome::Fresh
        );
        assert_eq!(
            burn(&mut cache, "key", "nonce", 100, 40),
            NonceBurnOutcome::Replayed
        );
        assert_eq!(
            burn(&mut cache, "key", "nonce", 165, 100),
            NonceBurnOutcome::ReplayedAgain
        );
        assert_eq!(
            burn(&mut cache, "key", "nonce", 165, 101),
            NonceBurnOutcome::Fresh
        );
    }

    #[test]
    fn a_replay_that_raced_the_clock_is_not_taken_for_fresh() {
        let mut cache = NonceReplayCache::default();
        assert_eq!(
            burn(&mut cache, "key", "nonce", 100, 40),
            NonceBurnOutcome::Fresh
        );
        // Two requests are verified at second 100. The slower one burns its nonce only after a third has arrived at
        // 101.
        assert_eq!(
            burn(&mut cache, "key", "other", 166, 101),
            NonceBurnOutcome::Fresh
        );
        assert_eq!(
            burn(&mut cache, "key", "nonce", 100, 100),
            NonceBurnOutcome::Late
        );
        // The same applies to an hour-old nonce after the clock is set back by an hour.
        assert_eq!(
            burn(&mut cache, "key", "nonce", 100, 40),
            NonceBurnOutcome::Late
        );
    }

    #[test]
    fn two_keys_may_use_the_same_nonce() {
        let mut cache = NonceReplayCache::default();
        assert_eq!(
            burn(&mut cache, "key-1", "nonce", 100, 40),
            NonceBurnOutcome::Fresh
        );
        assert_eq!(
            burn(&mut cache, "key-2", "nonce", 100, 40),
            NonceBurnOutcome::Fresh
        );
        assert_eq!(
            burn(&mut cache, "key-", "2nonce", 100, 40),
            NonceBurnOutcome::Fresh
        );
    }

    #[test]
    fn what_has_expired_takes_no_room() {
        let mut cache = NonceReplayCache::default();
        for n in 0..1_000_u64 {
            assert_eq!(
                burn(&mut cache, "key", &n.to_string(), n + 65, n),
                NonceBurnOutcome::Fresh
            );
        }
        assert!(cache.burnt.len() <= 67, "{} kept", cache.burnt.len());
        assert_eq!(
            cache.burnt.len(),
            cache.by_deadline.values().map(Vec::len).sum::<usize>()
        );
    }

    #[test]
    fn one_customer_fills_half_of_it_and_another_still_has_room() {
        let mut cache = NonceReplayCache {
            capacity: 100,
            ..NonceReplayCache::default()
        };
        let mut burn = |customer: Option<&str>, nonce: u64, now: u64| {
            let nonce = format!("{customer:?} {nonce}");
            let nonce_use = NonceUse {
                keyid: "key",
                nonce: &nonce,
                ticket: None,
                customer,
            };
            cache.burn(nonce_use, now + 65, now)
        };
        let fresh = |results: &[NonceBurnOutcome]| {
            results
                .iter()
                .filter(|burn| **burn == NonceBurnOutcome::Fresh)
                .count()
        };
        let flood: Vec<_> = (0..200).map(|n| burn(Some("flood"), n, 0)).collect();
        assert_eq!(fresh(&flood), 50);
        assert_eq!(flood[50], NonceBurnOutcome::Full);
        // Nonces that it has already burnt are still refused.
        assert_eq!(burn(Some("flood"), 7, 0), NonceBurnOutcome::Replayed);
        let other: Vec<_> = (0..25).map(|n| burn(Some("other"), n, 0)).collect();
        assert_eq!(fresh(&other), 25);
        let again: Vec<_> = (0..200)
            .map(|n| burn(Some("flood"), 1_000 + n, 66))
            .collect();
        assert_eq!(fresh(&again), 50, "what has expired takes no room");
        // At startup, all nonces in the log are reloaded.
        let read: Vec<_> = (0..60).map(|n| burn(None, n, 200)).collect();
        assert_eq!(fresh(&read), 60);
    }
}
