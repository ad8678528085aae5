//! Two splits at once, in every order of events, with restarts, restores, and lost, old and mixed messages.
//!
//! Three D-TAs `a`, `b` and `c` are the parties. `a` and `b` begin with ordinary keys. Secrets and signatures are left
//! out, but which keys a finish wipes is decided by the real [`ThresholdShareRecord::supersedes`]. Every message that was ever sent may
//! be delivered to anybody, at any time or never. A `kept` never grows old here, which is worse than in the product.

use std::collections::BTreeSet;

use base::Hex;
use stateright::{Checker, Model, Property};
use wire::api::{CommitmentHex, KeyVersion};

use crate::ThresholdShareRecord;

const DTAS: [usize; 3] = [0, 1, 2];
/// The splits, by age. The key 0 is the ordinary one, and each other key is the part of the split with that number.
const SPLITS: [u8; 2] = [1, 2];

/// An opening is told from an earlier one of the same member by the life of the process that made it.
type Openings = [u8; 3];

struct SplitModel {
    /// The numbers of `a`, `b` and `c` in the second split. In the first they are 1, 2 and 3.
    numbers: [u8; 3],
    /// The key that the second split deals, and who deals it. The first deals the ordinary keys of `a` and `b`.
    second: (u8, [usize; 2]),
    /// How many restarts and restores there are in all.
    accidents: u8,
    flaw: Option<ProtocolFlaw>,
}

/// What the model must catch.
#[derive(Clone, Copy, PartialEq)]
enum ProtocolFlaw {
    WipesNewerParts,
    KeepsWithoutBackup,
    TakesUnsignedOpenings,
}

#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
struct ModelDta {
    /// Each key with the openings that it was dealt to, which stand for its transcript.
    keys: BTreeSet<(u8, Openings)>,
    backup: BTreeSet<(u8, Openings)>,
    life: u8,
    joined: Option<u8>,
    has_dealt: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum ModelMessage {
    Opening { split: u8, by: usize, life: u8 },
    Dealing { split: u8, by: usize, to: Openings },
    Ready { split: u8, by: usize, of: Openings },
    Kept { split: u8, by: usize, of: Openings },
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    dtas: [ModelDta; 3],
    sent: BTreeSet<ModelMessage>,
    accidents: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Join(u8),
    Deal(u8, Openings),
    Store(u8, Openings),
    Backup,
    Keep(u8, Openings),
    Finish(u8, Openings),
    Restart,
    Restore,
}

impl SplitModel {
    fn dealt(&self, split: u8) -> (u8, [usize; 2]) {
        if split == 1 { (0, [0, 1]) } else { self.second }
    }

    fn number(&self, split: u8, at: usize) -> u8 {
        if split == 1 {
            [1, 2, 3][at]
        } else {
            self.numbers[at]
        }
    }

    fn part(&self, split: u8, at: usize) -> Option<ThresholdShareRecord> {
        let (key, dealers) = self.dealt(split);
        (split > 0).then(|| ThresholdShareRecord {
            split: Hex([split; 32]),
            transcript: Hex([split; 32]),
            created: split.into(),
            number: self.number(split, at),
            threshold: 2,
            commitment: CommitmentHex::from_bytes([0; 48]),
            generation: 0,
            replaces: (key == 0 && dealers.contains(&at)).then(|| version(0)),
            finished_at: None,
        })
    }

    fn finish(&self, dta: &mut ModelDta, split: u8, at: usize) {
        let served: Vec<_> = dta
            .keys
            .iter()
            .map(|(key, _)| (version(*key), self.part(*key, at)))
            .collect();
        let wipe = self.part(split, at).unwrap().supersedes(&served);
        let is_needless = |key: u8| self.flaw == Some(ProtocolFlaw::WipesNewerParts) && key > split;
        dta.keys
            .retain(|(key, _)| !wipe.contains(&version(*key)) && !is_needless(*key));
    }

    /// Whether all members of some group have their keys, from one transcript.
    fn has_whole_group(state: &State) -> bool {
        let [a, b, c] = &state.dtas;
        a.keys
            .iter()
            .any(|key| b.keys.contains(key) && (key.0 == 0 || c.keys.contains(key)))
    }

    /// Whether no party can have opened the values for two numbers of one dealing.
    fn is_secret(&self, state: &State) -> bool {
        let is_safe = |sent: &ModelMessage| match *sent {
            ModelMessage::Dealing { split, to, .. } => DTAS.iter().all(|at| {
                let made = |by: &usize| {
                    state.sent.contains(&ModelMessage::Opening {
                        split,
                        by: *by,
                        life: to[*by],
                    })
                };
                // Whoever made an opening has its key. The tool has the key of any that no member signed.
                let readers = DTAS
                    .iter()
                    .filter(|by| !made(by) || self.number(split, **by) == self.number(split, *at));
                BTreeSet::from_iter(readers.map(|by| self.number(split, *by))).len() < 2
            }),
            _ => true,
        };
        state.sent.iter().all(is_safe)
    }
}

fn version(key: u8) -> KeyVersion {
    KeyVersion::new(u32::from(key) + 1).unwrap()
}

impl Model for SplitModel {
    type State = State;
    type Action = (usize, Action);

    fn init_states(&self) -> Vec<State> {
        let keys = BTreeSet::from([(0, [0; 3])]);
        let old = ModelDta {
            backup: keys.clone(),
            keys,
            ..ModelDta::default()
        };
        let dtas = [old.clone(), old, ModelDta::default()];
        vec![State {
            dtas,
            sent: BTreeSet::new(),
            accidents: 0,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let lives = |at: usize| 0..=state.dtas[at].life;
        for at in DTAS {
            let mut offer = |action| actions.push((at, action));
            [Action::Backup, Action::Restart, Action::Restore]
                .into_iter()
                .for_each(&mut offer);
            for split in SPLITS {
                offer(Action::Join(split));
                let all = lives(0)
                    .flat_map(|a| lives(1).flat_map(move |b| lives(2).map(move |c| [a, b, c])));
                for openings in all {
                    for action in [Action::Deal, Action::Store, Action::Keep, Action::Finish] {
                        offer(action(split, openings));
                    }
                }
            }
        }
    }

    fn next_state(&self, before: &State, (at, action): Self::Action) -> Option<State> {
        let dta = &before.dtas[at];
        let was_sent = |sent| before.sent.contains(&sent);
        let is_new = |split| dta.keys.iter().all(|(key, _)| *key < split);
        let has_opened = |split, to: Openings| {
            let all = DTAS.iter().all(|&by| {
                was_sent(ModelMessage::Opening {
                    split,
                    by,
                    life: to[by],
                })
            });
            (all || self.flaw == Some(ProtocolFlaw::TakesUnsignedOpenings))
                && dta.joined == Some(split)
                && to[at] == dta.life
        };
        let may = match action {
            // Leaving a split and joining it again makes another opening, as a restart does.
            Action::Join(split) => {
                is_new(split)
                    && !was_sent(ModelMessage::Opening {
                        split,
                        by: at,
                        life: dta.life,
                    })
            }
            Action::Deal(split, to) => {
                let (key, dealers) = self.dealt(split);
                has_opened(split, to)
                    && dealers.contains(&at)
                    && dta.keys.iter().any(|(held, _)| *held == key)
                    && !was_sent(ModelMessage::Dealing { split, by: at, to })
                    && !dta.has_dealt
            }
            Action::Store(split, to) => {
                let has_dealt = |&by: &usize| was_sent(ModelMessage::Dealing { split, by, to });
                has_opened(split, to) && self.dealt(split).1.iter().all(has_dealt)
            }
            Action::Backup => dta.backup != dta.keys,
            Action::Keep(split, of) => {
                let is_saved = dta.backup.contains(&(split, of))
                    || self.flaw == Some(ProtocolFlaw::KeepsWithoutBackup);
                dta.keys.contains(&(split, of))
                    && is_saved
                    && DTAS
                        .iter()
                        .all(|&by| was_sent(ModelMessage::Ready { split, by, of }))
            }
            Action::Finish(split, of) => {
                dta.keys.contains(&(split, of))
                    && DTAS
                        .iter()
                        .all(|&by| was_sent(ModelMessage::Kept { split, by, of }))
            }
            Action::Restart | Action::Restore => before.accidents < self.accidents,
        };
        let mut state = may.then(|| before.clone())?;
        let dta = &mut state.dtas[at];
        match action {
            Action::Join(split) => {
                (dta.joined, dta.has_dealt) = (Some(split), false);
                state.sent.insert(ModelMessage::Opening {
                    split,
                    by: at,
                    life: dta.life,
                });
            }
            Action::Deal(split, to) => {
                dta.has_dealt = true;
                state
                    .sent
                    .insert(ModelMessage::Dealing { split, by: at, to });
            }
            Action::Store(split, of) => {
                dta.keys.insert((split, of));
                (dta.joined, dta.has_dealt) = (None, false);
                state.sent.insert(ModelMessage::Ready { split, by: at, of });
            }
            Action::Backup => dta.backup = dta.keys.clone(),
            Action::Keep(split, of) => {
                state.sent.insert(ModelMessage::Kept { split, by: at, of });
            }
            Action::Finish(split, _) => self.finish(dta, split, at),
            Action::Restart | Action::Restore => {
                if action == Action::Restore {
                    dta.keys = dta.backup.clone();
                }
                (dta.life, dta.joined, dta.has_dealt) = (dta.life + 1, None, false);
                state.accidents += 1;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("some group is whole", |_, state| {
                Self::has_whole_group(state)
            }),
            Property::always(
                "t - 1 parties never hold t points",
                |rules: &Self, state| rules.is_secret(state),
            ),
            Property::sometimes("both splits finish", |_, state: &State| {
                let is_done = |dta: &ModelDta| dta.keys.iter().map(|(key, _)| *key).eq([2]);
                let has_kept =
                    |sent: &ModelMessage| matches!(sent, ModelMessage::Kept { split: 1, .. });
                state.dtas.iter().all(is_done) && state.sent.iter().any(has_kept)
            }),
        ]
    }
}

fn rules(flaw: Option<ProtocolFlaw>) -> SplitModel {
    let accidents = 1 + u8::from(std::env::var_os("DTA_TEST_LONG").is_some());
    SplitModel {
        numbers: [1, 2, 3],
        second: (0, [0, 1]),
        accidents,
        flaw,
    }
}

#[test]
fn the_model_catches_each_flaw() {
    for (flaw, property) in [
        (ProtocolFlaw::WipesNewerParts, "some group is whole"),
        (ProtocolFlaw::KeepsWithoutBackup, "some group is whole"),
        (
            ProtocolFlaw::TakesUnsignedOpenings,
            "t - 1 parties never hold t points",
        ),
    ] {
        let finish = stateright::HasDiscoveries::AnyFailures;
        let checked = rules(Some(flaw))
            .checker()
            .finish_when(finish)
            .spawn_dfs()
            .join();
        assert!(checked.discovery(property).is_some(), "{property}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn with_two_splits_at_once_some_group_is_always_whole_and_no_party_learns_the_key() {
        let side_by_side = rules(None);
        let from_the_first = SplitModel {
            numbers: [1, 2, 1],
            second: (1, [0, 2]),
            ..rules(None)
        };
        for rules in [side_by_side, from_the_first] {
            rules.checker().spawn_dfs().join().assert_properties();
        }
    }
}
