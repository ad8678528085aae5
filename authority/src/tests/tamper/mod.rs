//! After any tampering with its disk, a stopped D-TA either refuses to run or grants no more than before.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::disallowed_methods)]

mod forger;
mod site;

use self::forger::{DEEDS, Deed, Forger, PLACES, events, tables};
use self::site::{Grants, Site};

struct Trial {
    site: Site,
    granted: Grants,
}

impl Trial {
    fn new(killed: bool) -> Self {
        let site = Site::with_history(killed);
        let granted = site.grants().unwrap();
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
        Self { site, granted }
    }

    /// Panics if the D-TA grants more after `forge`. Returns its refusal, if it refuses.
    fn after(&self, seed: u64, forge: impl FnOnce(&mut Forger<'_>)) -> Option<String> {
        self.site.reset();
        let mut forger = Forger::new(&self.site, seed);
        forge(&mut forger);
        println!("seed {seed}: {:?}", forger.done);
        let outcome = self.site.grants();
        if let Ok(grants) = &outcome {
            let more: Vec<_> = grants.difference(&self.granted).collect();
            assert!(more.is_empty(), "{more:#?} after {:#?}", forger.done);
        }
        outcome.err()
    }
}

#[test]
fn a_new_domain_set_owes_a_drill_at_once() {
    let status = Site::found().unlocked().unwrap().issuer.status().report();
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
        let trial = Trial::new(false);
        for (seed, place) in (0..).zip(PLACES) {
            for deed in DEEDS {
                trial.after(seed, |forger| forger.file(place, deed));
            }
        }
    }

    #[test]
    fn no_table_gives_anything_when_put_back_cut_doubled_swapped_or_made_up() {
        let trial = Trial::new(false);
        for (seed, table) in (0..).zip(tables(&trial.site)) {
            for deed in DEEDS {
                trial.after(seed, |forger| forger.table(&table, deed).unwrap());
            }
        }
    }

    #[test]
    fn no_unsigned_entry_gives_anything_or_lets_an_older_registry_in() {
        let trial = Trial::new(true);
        for event in events(&trial.site) {
            let refusal = trial.after(0, |forger| forger.append(&event));
            let is_out_of_place = event["event"] == "shard-opened" || event["event"] == "restored";
            assert_eq!(refusal.is_some(), is_out_of_place, "{event}: {refusal:?}");
            let refusal = trial.after(0, |forger| {
                forger.file("state/state.db", Deed::PutBack);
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
            let trial = Trial::new(killed);
            let tables = tables(&trial.site);
            let events = events(&trial.site);
            let start = events
                .iter()
                .find(|event| event["event"] == "start")
                .unwrap();
            let forge = |forger: &mut Forger<'_>| {
                for _ in 0..=forger.below(4) {
                    let deed = forger.pick(&DEEDS);
                    let place = forger.pick(&PLACES);
                    let table = forger.pick(&tables);
                    let event = forger.pick(&events);
                    match forger.below(5) {
                        0 => forger.file(place, deed),
                        1 => forger.file(place, Deed::PutBack),
                        2 => drop(forger.table(&table, deed)),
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
