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

use self::splits::SplitChecker;
use audit::entry::{self, EntryField};
use audit::{AuditEvent, EventName, Hex, LogEntry, LoggedHolder, ShareSetInfo, Timestamp};

/// The most findings to report. Further ones are only counted.
const MAX_REPORTED: usize = 100;
/// The check remembers at least this many recent nonces, and at most twice as many: about 13 MB.
const MIN_TRACKED_NONCES: usize = 100_000;

/// An entry that cannot follow from those before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ImpossibleEntry {
    pub index: u64,
    pub time: Timestamp,
    /// Why the entry is impossible. Text from the log is quoted and escaped.
    pub what: String,
}

/// The parts of an entry that the rules need. Extracting them needs no state, so it can run on all cores.
#[derive(Clone, Copy)]
pub(crate) struct EntryFacts {
    time: Timestamp,
    kind: EntryCategory,
}

#[derive(Clone, Copy)]
enum EntryCategory {
    Issuance(IssuanceFacts),
    Refusal,
    /// Other events are rare enough to parse in full.
    Other,
}

#[derive(Clone, Copy)]
struct IssuanceFacts {
    /// The operation's name in policies.
    operation: &'static str,
    customer: StringHash,
    keyid: StringHash,
    /// The key id and nonce, as two hashes. A single hash would collide among billions of entries.
    nonce: (StringHash, StringHash),
    used: LoggedNonceUse,
}

#[derive(Clone, Copy)]
struct LoggedNonceUse {
    expires: u64,
    chunk: Option<u32>,
    ticket: Option<StringHash>,
}

/// A hash that stands in for a string. Its key is random, so a forged log cannot choose collisions.
type StringHash = u64;

fn keyed_hash(text: impl std::hash::Hash) -> StringHash {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(text)
}

/// The hash of a string as it appears in an entry, in JSON.
fn hash_json_string(text: &str) -> StringHash {
    keyed_hash(Value::from(text).to_string())
}

impl EntryFacts {
    pub(crate) fn from_entry(entry: &LogEntry<'_>) -> Self {
        use EventName::*;

        let fields = &entry.envelope;
        let time = entry.time;
        let text = |field| fields.get(field).unwrap_or_default();
        let issuance = |operation| {
            let keyid = keyed_hash(text(EntryField::KeyId));
            let nonce = text(EntryField::Nonce);
            EntryCategory::Issuance(IssuanceFacts {
                operation,
                customer: keyed_hash(text(EntryField::Customer)),
                keyid,
                nonce: (keyed_hash(nonce), keyed_hash((keyid, nonce))),
                used: LoggedNonceUse {
                    expires: text(EntryField::Expires).parse().unwrap_or(0),
                    chunk: text(EntryField::Chunk).parse().ok(),
                    ticket: fields.get(EntryField::Ticket).map(keyed_hash),
                },
            })
        };

        let Some(event) = entry.event else {
            return Self {
                time,
                kind: EntryCategory::Other,
            };
        };
        let kind = match event {
            ClientShare => issuance("client-share"),
            ServerShare => issuance("server-share"),
            TimePermits => issuance("time-permit"),
            Refused | RefusalCounts => EntryCategory::Refusal,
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
            | ShardOpened | LogUnblocked | ClockFault | ClockConfirmed | Outage => {
                EntryCategory::Other
            }
        };
        Self { time, kind }
    }
}

/// Tracks the state that the entries so far describe, and collects the entries that contradict it.
#[derive(Default)]
pub(crate) struct PlausibilityChecker {
    pub(crate) findings: Vec<ImpossibleEntry>,
    pub(crate) count: u64,
    is_sealed: bool,
    set: Option<ShareSetInfo>,
    rosters: HashMap<Hex<16>, Vec<LoggedHolder>>,
    /// The new holders who confirmed the open reshare.
    confirmed: Vec<LoggedHolder>,
    registry: ReplayedRegistry,
    splits: SplitChecker,
    /// The newer map comes first.
    nonces: [HashMap<(StringHash, StringHash), LoggedNonceUse>; 2],
}

#[derive(Default)]
struct ReplayedRegistry {
    /// Whether the entries read include every customer and key.
    is_complete: bool,
    customers: HashMap<StringHash, ReplayedCustomer>,
    /// The customer of each signing key, or `None` once the key is revoked.
    keys: HashMap<StringHash, Option<StringHash>>,
}

#[derive(Default)]
struct ReplayedCustomer {
    is_suspended: bool,
    operations: Option<Vec<Value>>,
}

impl PlausibilityChecker {
    /// Processes the next entry.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        EntryFacts { time, kind }: EntryFacts,
        bytes: &[u8],
    ) {
        let what = match kind {
            EntryCategory::Issuance(issuance) => {
                self.validate_issuance(&issuance, time).map(|why| {
                    let fields: Value = serde_json::from_slice(bytes).unwrap_or_default();
                    let [customer, keyid] =
                        ["customer", "keyid"].map(|name| fields[name].as_str().unwrap_or_default());
                    format!(
                        "{} issued to {customer:?}, key {keyid:?}: {why}",
                        issuance.operation
                    )
                })
            }
            EntryCategory::Refusal => None,
            EntryCategory::Other => entry::parse_event(bytes)
                .ok()
                .and_then(|event| self.apply_event(index, event)),
        };

        let Some(what) = what else { return };
        self.count += 1;
        if self.findings.len() < MAX_REPORTED {
            self.findings.push(ImpossibleEntry { index, time, what });
        }
    }

    fn validate_issuance(
        &mut self,
        issuance: &IssuanceFacts,
        time: Timestamp,
    ) -> Option<&'static str> {
        let is_replayed = self.burn_nonce(issuance, time.unix_seconds());
        if self.is_sealed {
            return Some("the authority was sealed");
        }
        self.registry
            .refusal_reason(issuance)
            .or(is_replayed.then_some("its nonce was used before"))
    }

    /// Records the nonce. Returns whether the authority should have refused it.
    fn burn_nonce(&mut self, IssuanceFacts { nonce, used, .. }: &IssuanceFacts, now: u64) -> bool {
        let [young, old] = &mut self.nonces;
        if young.len() >= MIN_TRACKED_NONCES {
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

    fn apply_event(&mut self, index: u64, event: AuditEvent) -> Option<String> {
        if let Some(what) = self.splits.apply_event(&event, self.set.as_ref()) {
            return Some(what);
        }

        match event {
            AuditEvent::CeremonyInit { .. } | AuditEvent::CeremonyRecover { .. } if index > 0 => {
                return Some(
                    "an initialisation or recovery entry appears in the middle of the log"
                        .to_owned(),
                );
            }
            AuditEvent::CeremonyInit { set, holders, .. } => {
                (self.is_sealed, self.registry.is_complete) = (true, true);
                self.activate_set(set, holders);
            }
            AuditEvent::CeremonyRecover { set, holders, .. } => {
                self.is_sealed = true;
                self.activate_set(set, holders);
            }
            AuditEvent::Restored { set, .. } => {
                (self.is_sealed, self.set, self.registry) =
                    (true, Some(set), ReplayedRegistry::default())
            }
            AuditEvent::Start { .. }
            | AuditEvent::Stop { .. }
            | AuditEvent::Locked { .. }
            | AuditEvent::UnlockFailed { .. } => self.is_sealed = true,
            AuditEvent::Unlocked { set, holders, .. } => {
                self.is_sealed = false;
                return self.validate_unlock(&set, &holders);
            }
            AuditEvent::ReshareOpened { .. } => self.confirmed.clear(),
            AuditEvent::ReshareConfirmed {
                slot,
                holder,
                kind: None,
                ..
            } => {
                self.confirmed.retain(|other| other.index != slot);
                self.confirmed.push(LoggedHolder {
                    index: slot,
                    holder,
                });
            }
            AuditEvent::Reshared {
                set, mut waived, ..
            } => {
                waived.append(&mut self.confirmed);
                self.activate_set(set, waived);
            }
            event => self.registry.apply_event(event),
        }

        None
    }

    fn activate_set(&mut self, set: ShareSetInfo, holders: Vec<LoggedHolder>) {
        if holders.len() == usize::from(set.n) {
            self.rosters.insert(set.set, holders);
        }
        self.set = Some(set);
    }

    fn validate_unlock(&mut self, set: &ShareSetInfo, holders: &[LoggedHolder]) -> Option<String> {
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
        let LoggedHolder { index, holder } =
            holders.iter().find(|holder| !roster.contains(holder))?;
        Some(format!(
            "unlocked by {holder:?}, who does not hold share {index} of the set"
        ))
    }
}

impl ReplayedRegistry {
    fn apply_event(&mut self, event: AuditEvent) {
        match event {
            AuditEvent::CustomerAdded(change) => {
                self.customer(&change.customer);
            }
            AuditEvent::CustomerSuspended(change) => {
                self.customer(&change.customer).is_suspended = true
            }
            AuditEvent::CustomerResumed(change) => {
                self.customer(&change.customer).is_suspended = false
            }
            AuditEvent::PolicyChanged { change, after, .. } => {
                self.customer(&change.customer).operations =
                    after.and_then(|policy| policy["operations"].as_array().cloned())
            }
            AuditEvent::KeyAdded { change, keyid, .. } => {
                self.keys.insert(
                    hash_json_string(&keyid),
                    Some(hash_json_string(&change.customer)),
                );
            }
            AuditEvent::KeyRevoked { keyid, .. } => {
                self.keys.insert(hash_json_string(&keyid), None);
            }
            // The log does not record what changed. But no change brings a revoked key back.
            AuditEvent::ChangeRecovered { .. } => {
                self.is_complete = false;
                self.customers.clear();
            }
            _ => {}
        }
    }

    fn customer(&mut self, name: &str) -> &mut ReplayedCustomer {
        self.customers.entry(hash_json_string(name)).or_default()
    }

    fn refusal_reason(&self, issuance: &IssuanceFacts) -> Option<&'static str> {
        match self.customers.get(&issuance.customer) {
            None if self.is_complete => return Some("the customer does not exist"),
            Some(ReplayedCustomer {
                is_suspended: true, ..
            }) => return Some("the customer was suspended"),
            Some(ReplayedCustomer {
                operations: Some(allowed),
                ..
            }) if !allowed.iter().any(|name| name == issuance.operation) => {
                return Some("the customer's policy forbids that");
            }
            _ => {}
        }

        match self.keys.get(&issuance.keyid) {
            None => self.is_complete.then_some("the key was never registered"),
            Some(None) => Some("the key was revoked"),
            Some(Some(owner)) => {
                (*owner != issuance.customer).then_some("the key belongs to another customer")
            }
        }
    }
}
