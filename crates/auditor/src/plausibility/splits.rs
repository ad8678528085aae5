//! The rules for splits. A D-TA stores a threshold share only if an operator joined the split, deals only if M holders
//! signed, and finishes only if it has a threshold share.

use std::collections::{BTreeSet, HashMap, HashSet};

use audit::{AuditEvent, Hash, ShareSetInfo};

#[derive(Default)]
pub(super) struct SplitChecker {
    /// The splits joined since the last unlock. `None` until the entries read include an unlock.
    joined: Option<HashSet<Hash>>,
    /// The slots that have signed in each split's open session. A dealing uses them up.
    signed: HashMap<Hash, BTreeSet<u8>>,
    /// The splits that gave this D-TA a threshold share. `None` unless the entries read include every change.
    threshold_shares: Option<HashSet<Hash>>,
}

impl SplitChecker {
    /// Returns why the event is impossible, if it is. `set` is the unlock set in force.
    pub(super) fn apply_event(
        &mut self,
        event: &AuditEvent,
        set: Option<&ShareSetInfo>,
    ) -> Option<String> {
        match event {
            AuditEvent::CeremonyInit { .. } => self.threshold_shares = Some(HashSet::new()),
            AuditEvent::Restored { .. } | AuditEvent::ChangeRecovered { .. } => {
                self.threshold_shares = None
            }
            AuditEvent::Unlocked { .. } => {
                self.joined = Some(HashSet::new());
                self.signed.clear();
            }
            AuditEvent::SplitJoined { split, session, .. } => {
                self.joined.as_mut()?.insert(*split);
                if session.is_some() {
                    self.signed.insert(*split, BTreeSet::new());
                }
            }
            AuditEvent::SplitSigned { split, slot, .. } => {
                if set.is_some_and(|set| !(1..=set.n).contains(slot)) {
                    return Some(format!(
                        "split {split} was signed for share {slot}, which does not exist in the holder set"
                    ));
                }
                self.signed.get_mut(split)?.insert(*slot);
            }
            AuditEvent::SplitClosed { split, .. } => {
                self.signed.remove(split);
            }
            AuditEvent::SplitDealt { split, .. } => {
                let signed = self.signed.remove(split).map_or(0, |slots| slots.len());
                let m = set.filter(|_| self.joined.is_some())?.m;
                return (signed < m.into()).then(|| {
                    format!("a key was distributed for split {split} with only {signed} of the {m} required holder \
                        signatures (not counting signatures already used)")
                });
            }
            AuditEvent::MasterKeyCreated {
                split: Some(split), ..
            } => {
                if let Some(shares) = &mut self.threshold_shares {
                    shares.insert(*split);
                }
                let has_joined = self.joined.as_mut()?.remove(split);
                return (!has_joined).then(|| {
                    format!(
                        "a threshold share was stored from split {split}, which no operator joined"
                    )
                });
            }
            AuditEvent::SplitFinished { split, .. } => {
                let has_share = self.threshold_shares.as_ref()?.contains(split);
                return (!has_share).then(|| {
                    format!("split {split} was finished, but gave this D-TA no threshold share")
                });
            }
            _ => {}
        }

        None
    }
}
