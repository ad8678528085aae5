//! The rules for splits. A D-TA stores a threshold share only if an operator joined the split, deals only if M holders
//! signed, and finishes only if it has a threshold share.

use std::collections::{BTreeSet, HashMap, HashSet};

use audit::{Event, Hash, Set};

#[derive(Default)]
pub(super) struct Splits {
    /// The splits joined since the last unlock. `None` until the entries read include an unlock.
    joined: Option<HashSet<Hash>>,
    /// The slots that have signed in each split's open session. A dealing uses them up.
    signed: HashMap<Hash, BTreeSet<u8>>,
    /// The splits that gave this D-TA a threshold share. `None` unless the entries read include every change.
    parts: Option<HashSet<Hash>>,
}

impl Splits {
    /// Returns why the event is impossible, if it is. `set` is the unlock set in force.
    pub(super) fn follow(&mut self, event: &Event, set: Option<&Set>) -> Option<String> {
        match event {
            Event::CeremonyInit { .. } => self.parts = Some(HashSet::new()),
            Event::Restored { .. } | Event::ChangeRecovered { .. } => self.parts = None,
            Event::Unlocked { .. } => {
                self.joined = Some(HashSet::new());
                self.signed.clear();
            }
            Event::SplitJoined { split, session, .. } => {
                self.joined.as_mut()?.insert(*split);
                if session.is_some() {
                    self.signed.insert(*split, BTreeSet::new());
                }
            }
            Event::SplitSigned { split, slot, .. } => {
                if set.is_some_and(|set| !(1..=set.n).contains(slot)) {
                    return Some(format!(
                        "split {split} was signed for share {slot}, which the set does not have"
                    ));
                }
                self.signed.get_mut(split)?.insert(*slot);
            }
            Event::SplitClosed { split, .. } => {
                self.signed.remove(split);
            }
            Event::SplitDealt { split, .. } => {
                let signed = self.signed.remove(split).map_or(0, |slots| slots.len());
                let m = set.filter(|_| self.joined.is_some())?.m;
                return (signed < m.into()).then(|| {
                    format!("a key was dealt for split {split} with {signed} unused signatures of the {m} required")
                });
            }
            Event::MasterKeyCreated {
                split: Some(split), ..
            } => {
                if let Some(parts) = &mut self.parts {
                    parts.insert(*split);
                }
                let has_joined = self.joined.as_mut()?.remove(split);
                return (!has_joined).then(|| {
                    format!("a part was stored from split {split}, which no operator joined")
                });
            }
            Event::SplitFinished { split, .. } => {
                let has_part = self.parts.as_ref()?.contains(split);
                return (!has_part)
                    .then(|| format!("split {split} was finished, but gave this D-TA no part"));
            }
            _ => {}
        }

        None
    }
}
