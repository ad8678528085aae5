//! Finds entries in a well-formed log that no honest authority would write.
//!
//! The check tracks the state that the entries describe: sealed or not, the holders, the customers and the keys. It
//! does not know the state before the first entry it reads, or the registry after a restore. It reports only what it is
//! sure of.

mod splits;

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use serde::Serialize;
use serde_json::Value;

use self::splits::Splits;
use audit::entry::{self, Field};
use audit::{Entry, Event, EventName, Hex, Participant, Set, Timestamp};

/// The most findings to report. Further ones are only counted.
const MOST_TOLD: usize = 100;
/// The check remembers at least this many recent nonces, and at most twice as many: about 13 MB.
const NONCES: usize = 100_000;

/// An entry that cannot follow from those before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Impossible {
    pub index: u64,
    pub time: Timestamp,
    /// Why the entry is impossible. Text from the log is quoted and escaped.
    pub what: String,
}

/// The parts of an entry that the rules need. Extracting them needs no state, so it can run on all cores.
#[derive(Clone, Copy)]
pub(crate) struct Act {
    time: Timestamp,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Issue(Issue),
    Refusal,
    /// Other events are rare enough to parse in full.
    Other,
}

#[derive(Clone, Copy)]
struct Issue {
    /// The operation's name in policies.
    operation: &'static str,
    customer: Mark,
    keyid: Mark,
    /// The key id and nonce, as two hashes. A single hash would collide among billions of entries.
    nonce: (Mark, Mark),
    used: Use,
}

#[derive(Clone, Copy)]
struct Use {
    expires: u64,
    chunk: Option<u32>,
    ticket: Option<Mark>,
}

/// A hash that stands in for a string. Its key is random, so a forged log cannot choose collisions.
type Mark = u64;

fn mark(text: impl std::hash::Hash) -> Mark {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(text)
}

/// The hash of a string as it appears in an entry, in JSON.
fn mark_of(text: &str) -> Mark {
    mark(Value::from(text).to_string())
}

impl Act {
    pub(crate) fn of(entry: &Entry<'_>) -> Self {
        use EventName::*;

        let fields = &entry.envelope;
        let time = entry.time;
        let text = |field| fields.get(field).unwrap_or_default();
        let issue = |operation| {
            let keyid = mark(text(Field::KeyId));
            let nonce = text(Field::Nonce);
            Kind::Issue(Issue {
                operation,
                customer: mark(text(Field::Customer)),
                keyid,
                nonce: (mark(nonce), mark((keyid, nonce))),
                used: Use {
                    expires: text(Field::Expires).parse().unwrap_or(0),
                    chunk: text(Field::Chunk).parse().ok(),
                    ticket: fields.get(Field::Ticket).map(mark),
                },
            })
        };

        let Some(event) = entry.event else {
            return Self {
                time,
                kind: Kind::Other,
            };
        };
        let kind = match event {
            ClientShare => issue("client-share"),
            ServerShare => issue("server-share"),
            TimePermits => issue("time-permit"),
            Refused | RefusalCounts => Kind::Refusal,
            CeremonyInit | CeremonyRecover | Start | UnsignedFound | StartRefused
            | ConfigReloaded | Stop | SessionOpened | SessionExtended | SessionClosed
            | UnlockShare | Unlocked | UnlockFailed | Locked | CustomerAdded
            | CustomerSuspended | CustomerResumed | PolicyChanged | KeyAdded | KeyRevoked
            | IdentityRevoked | RevocationLifted | MasterKeyCreated | MasterKeyRetired
            | SplitJoined | SplitSigned | SplitClosed | SplitDealt | SplitFinished | BackupMade
            | Drill | DrillOverdue | Restored | ChangeRecovered | ReshareOpened
            | ReshareConsent | ReshareKey | ReshareConfirmed | ReshareWaiver | ReshareClosed
            | Reshared | HsmChangeOpened | HsmChangeSigned | HsmChangeClosed | HsmAdded
            | HsmRemoved | HsmDeclaredGone | HsmReclaimed | SealKeyDestroyed | AdminPinUsed
            | AdminRenewed | UserPinReset | LogKeyExported | AnchorAdded | LogRepaired
            | ShardOpened | LogUnblocked | ClockFault | ClockConfirmed | Outage => Kind::Other,
        };
        Self { time, kind }
    }
}

/// Tracks the state that the entries so far describe, and collects the entries that contradict it.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) found: Vec<Impossible>,
    pub(crate) count: u64,
    is_sealed: bool,
    set: Option<Set>,
    rosters: HashMap<Hex<16>, Vec<Participant>>,
    /// The new holders who confirmed the open reshare.
    confirmed: Vec<Participant>,
    registry: Registry,
    splits: Splits,
    /// The newer map comes first.
    nonces: [HashMap<(Mark, Mark), Use>; 2],
}

#[derive(Default)]
struct Registry {
    /// Whether the entries read include every customer and key.
    is_complete: bool,
    customers: HashMap<Mark, Customer>,
    /// The customer of each signing key, or `None` once the key is revoked.
    keys: HashMap<Mark, Option<Mark>>,
}

#[derive(Default)]
struct Customer {
    is_suspended: bool,
    operations: Option<Vec<Value>>,
}

impl History {
    /// Processes the next entry.
    pub(crate) fn take(&mut self, index: u64, Act { time, kind }: Act, bytes: &[u8]) {
        let what = match kind {
            Kind::Issue(issue) => self.judge_issue(&issue, time).map(|why| {
                let fields: Value = serde_json::from_slice(bytes).unwrap_or_default();
                let [customer, keyid] =
                    ["customer", "keyid"].map(|name| fields[name].as_str().unwrap_or_default());
                format!(
                    "{} issued to {customer:?}, key {keyid:?}: {why}",
                    issue.operation
                )
            }),
            Kind::Refusal => None,
            Kind::Other => entry::event(bytes)
                .ok()
                .and_then(|event| self.follow(index, event)),
        };

        let Some(what) = what else { return };
        self.count += 1;
        if self.found.len() < MOST_TOLD {
            self.found.push(Impossible { index, time, what });
        }
    }

    fn judge_issue(&mut self, issue: &Issue, time: Timestamp) -> Option<&'static str> {
        let is_replayed = self.burn(issue, time.unix_seconds());
        if self.is_sealed {
            return Some("the authority was sealed");
        }
        self.registry
            .forbids(issue)
            .or(is_replayed.then_some("its nonce was used before"))
    }

    /// Records the nonce. Returns whether the authority should have refused it.
    fn burn(&mut self, Issue { nonce, used, .. }: &Issue, now: u64) -> bool {
        let [young, old] = &mut self.nonces;
        if young.len() >= NONCES {
            std::mem::swap(young, old);
            young.clear();
        }

        let Some(before) = young
            .insert(*nonce, *used)
            .or_else(|| old.get(nonce).copied())
        else {
            return false;
        };

        let is_next_chunk = before.chunk.is_some() && before.chunk < used.chunk;
        // A device that lost the reply may send its ticket again.
        let is_same_ticket = used.ticket.is_some() && before.ticket == used.ticket;
        let is_free_again = before.expires < now && before.expires < used.expires;
        !(is_next_chunk || is_same_ticket || is_free_again)
    }

    fn follow(&mut self, index: u64, event: Event) -> Option<String> {
        if let Some(what) = self.splits.follow(&event, self.set.as_ref()) {
            return Some(what);
        }

        match event {
            Event::CeremonyInit { .. } | Event::CeremonyRecover { .. } if index > 0 => {
                return Some(
                    "a founding or recovery entry appears in the middle of the log".to_owned(),
                );
            }
            Event::CeremonyInit { set, holders, .. } => {
                (self.is_sealed, self.registry.is_complete) = (true, true);
                self.put_in_force(set, holders);
            }
            Event::CeremonyRecover { set, holders, .. } => {
                self.is_sealed = true;
                self.put_in_force(set, holders);
            }
            Event::Restored { set, .. } => {
                (self.is_sealed, self.set, self.registry) = (true, Some(set), Registry::default())
            }
            Event::Start { .. }
            | Event::Stop { .. }
            | Event::Locked { .. }
            | Event::UnlockFailed { .. } => self.is_sealed = true,
            Event::Unlocked { set, holders, .. } => {
                self.is_sealed = false;
                return self.judge_unlock(&set, &holders);
            }
            Event::ReshareOpened { .. } => self.confirmed.clear(),
            Event::ReshareConfirmed {
                slot,
                holder,
                kind: None,
                ..
            } => {
                self.confirmed.retain(|other| other.index != slot);
                self.confirmed.push(Participant {
                    index: slot,
                    holder,
                });
            }
            Event::Reshared {
                set, mut waived, ..
            } => {
                waived.append(&mut self.confirmed);
                self.put_in_force(set, waived);
            }
            event => self.registry.follow(event),
        }

        None
    }

    fn put_in_force(&mut self, set: Set, holders: Vec<Participant>) {
        if holders.len() == usize::from(set.n) {
            self.rosters.insert(set.set, holders);
        }
        self.set = Some(set);
    }

    fn judge_unlock(&mut self, set: &Set, holders: &[Participant]) -> Option<String> {
        let in_force = self.set.get_or_insert_with(|| set.clone());
        let shares = holders
            .iter()
            .map(|holder| holder.index)
            .collect::<BTreeSet<_>>()
            .len();
        if shares < usize::from(in_force.m) {
            return Some(format!(
                "unlocked by only {shares} of the {} required holders",
                in_force.m
            ));
        }

        if in_force != set {
            return Some(format!(
                "unlocked by set {}, which is not the current set",
                set.set
            ));
        }

        let roster = self.rosters.get(&set.set)?;
        let Participant { index, holder } =
            holders.iter().find(|holder| !roster.contains(holder))?;
        Some(format!(
            "unlocked by {holder:?}, who does not hold share {index} of the set"
        ))
    }
}

impl Registry {
    fn follow(&mut self, event: Event) {
        match event {
            Event::CustomerAdded(change) => {
                self.customer(&change.customer);
            }
            Event::CustomerSuspended(change) => self.customer(&change.customer).is_suspended = true,
            Event::CustomerResumed(change) => self.customer(&change.customer).is_suspended = false,
            Event::PolicyChanged { change, after, .. } => {
                self.customer(&change.customer).operations =
                    after.and_then(|policy| policy["operations"].as_array().cloned())
            }
            Event::KeyAdded { change, keyid, .. } => {
                self.keys
                    .insert(mark_of(&keyid), Some(mark_of(&change.customer)));
            }
            Event::KeyRevoked { keyid, .. } => {
                self.keys.insert(mark_of(&keyid), None);
            }
            // The log does not record what changed. But no change brings a revoked key back.
            Event::ChangeRecovered { .. } => {
                self.is_complete = false;
                self.customers.clear();
            }
            _ => {}
        }
    }

    fn customer(&mut self, name: &str) -> &mut Customer {
        self.customers.entry(mark_of(name)).or_default()
    }

    fn forbids(&self, issue: &Issue) -> Option<&'static str> {
        match self.customers.get(&issue.customer) {
            None if self.is_complete => return Some("the customer does not exist"),
            Some(Customer {
                is_suspended: true, ..
            }) => return Some("the customer was suspended"),
            Some(Customer {
                operations: Some(allowed),
                ..
            }) if !allowed.iter().any(|name| name == issue.operation) => {
                return Some("the customer's policy forbids that");
            }
            _ => {}
        }

        match self.keys.get(&issue.keyid) {
            None => self.is_complete.then_some("the key was never registered"),
            Some(None) => Some("the key was revoked"),
            Some(Some(owner)) => {
                (*owner != issue.customer).then_some("the key belongs to another customer")
            }
        }
    }
}
