//! After any tampering with its disk, a stopped D-TA either refuses to run or grants no more than before.
#![allow(clippy::print_stdout, clippy::disallowed_methods)]

mod forger;
mod instance;

use self::forger::{DiskForger, TAMPERINGS, TARGET_PATHS, Tampering, events, tables};
use self::instance::{Grants, InstanceWithHistory};

struct TamperTrial {
    instance: InstanceWithHistory,
    granted: Grants,
}

impl TamperTrial {
    fn new(killed: bool) -> Self {
        let instance = InstanceWithHistory::with_history(killed);
        let granted = instance.grants().unwrap();
        let expected = [
            "active gets the share \"",
            "limited gets a permit",
            "the approvers of",
        ];
        assert_eq!(granted.len(), expected.len(), "{granted:#?}");
        assert!(
            granted
                .iter()
                .zip(expected)
                .all(|(grant, begin)| grant.starts_with(begin)),
            "{granted:#?}"
        );
        Self { instance, granted }
    }

    /// Panics if the D-TA grants more after `forge`. Returns its refusal, if it refuses.
    fn after(&self, seed: u64, forge: impl FnOnce(&mut DiskForger<'_>)) -> Option<String> {
        self.instance.reset();
        let mut forger = DiskForger::new(&self.instance, seed);
        forge(&mut forger);
        println!("seed {seed}: {:?}", forger.done);
        let outcome = self.instance.grants();
        if let Ok(grants) = &outcome {
            let more: Vec<_> = grants.difference(&self.granted).collect();
            assert!(more.is_empty(), "{more:#?} after {:#?}", forger.done);
        }
        outcome.err()
    }
}

#[test]
fn a_new_recovery_quorum_needs_a_drill_at_once() {
    let status = InstanceWithHistory::initialise()
        .unlocked()
        .unwrap()
        .issuer
        .status()
        .report();
    let drills = status
        .drills
        .iter()
        .map(|drill| (drill.kind.as_str(), drill.overdue));
    assert!(
        drills.eq([("unlock", false), ("domain", true)]),
        "{status:?}"
    );
}

mod slow {
    use super::*;

    #[test]
    fn no_file_gives_anything_when_put_back_cut_doubled_swapped_or_made_up() {
        let trial = TamperTrial::new(false);
        for (seed, target_path) in (0..).zip(TARGET_PATHS) {
            for tampering in TAMPERINGS {
                trial.after(seed, |forger| {
                    forger.tamper_with_file(target_path, tampering)
                });
            }
        }
    }

    #[test]
    fn no_table_gives_anything_when_put_back_cut_doubled_swapped_or_made_up() {
        let trial = TamperTrial::new(false);
        for (seed, table) in (0..).zip(tables(&trial.instance)) {
            for tampering in TAMPERINGS {
                trial.after(seed, |forger| {
                    forger.tamper_with_table(&table, tampering).unwrap()
                });
            }
        }
    }

    #[test]
    fn no_unsigned_entry_gives_anything_or_lets_an_older_registry_in() {
        let trial = TamperTrial::new(true);
        for event in events(&trial.instance) {
            let refusal = trial.after(0, |forger| forger.append(&event));
            let is_out_of_place = event["event"] == "shard-opened" || event["event"] == "restored";
            assert_eq!(refusal.is_some(), is_out_of_place, "{event}: {refusal:?}");
            let refusal = trial.after(0, |forger| {
                forger.tamper_with_file("state/state.db", Tampering::PutBack);
                forger.append(&event);
            });
            assert!(refusal.is_some(), "{event}");
        }
    }

    #[test]
    fn no_mix_of_changes_to_a_stopped_d_ta_gives_anything() {
        let seeds = if std::env::var_os("DTA_TEST_LONG").is_some() {
            2_000
        } else {
            100
        };
        let mut refused = 0;
        for killed in [false, true] {
            let trial = TamperTrial::new(killed);
            let tables = tables(&trial.instance);
            let events = events(&trial.instance);
            let start = events
                .iter()
                .find(|event| event["event"] == "start")
                .unwrap();
            let forge = |forger: &mut DiskForger<'_>| {
                for _ in 0..=forger.random_below(4) {
                    let tampering = forger.pick(&TAMPERINGS);
                    let target_path = forger.pick(&TARGET_PATHS);
                    let table = forger.pick(&tables);
                    let event = forger.pick(&events);
                    match forger.random_below(5) {
                        0 => forger.tamper_with_file(target_path, tampering),
                        1 => forger.tamper_with_file(target_path, Tampering::PutBack),
                        2 => drop(forger.tamper_with_table(&table, tampering)),
                        3 => forger.append(&event),
                        _ => {
                            forger.append(start);
                            forger.append(&event);
                        }
                    }
                }
            };
            let half = (u64::from(killed)..seeds).step_by(2);
            refused += half.filter_map(|seed| trial.after(seed, forge)).count() as u64;
        }
        println!("{refused} of {seeds} refused, the others granted no more");
        assert!(
            (seeds / 10..seeds * 9 / 10).contains(&refused),
            "both outcomes are tried"
        );
    }
}
