//! Guards against regressions in cost, for the unit tests of the authority and of the login. It counts instructions,
//! because timings are noisy on a shared machine.

use std::collections::BTreeMap;
use std::process::Command;
use std::{env, fs};

/// The lowest count of this many rounds is taken. The other rounds may fill a table or seed a generator.
pub const ROUNDS: usize = 4;

/// Runs the ignored test `child` under Valgrind, and compares its counts with the recorded ones. It must call
/// [`counted`] [`ROUNDS`] times for each name, in this order.
pub fn assert_recorded_counts(child: &str, names: &[&'static str]) -> BTreeMap<&'static str, u64> {
    assert!(
        option_env!("DTA_CHECKED_BUILD").is_some(),
        "other settings of the compiler give other counts, so run this test with packaging/scripts/test.sh"
    );

    let counts = count(child, names);
    let file = crate::workspace_path("tests/instructions.toml");
    let mut figures: BTreeMap<String, BTreeMap<String, u64>> =
        toml::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
    if env::var_os("DTA_UPDATE_GOLDEN").is_some() {
        let renewed = counts
            .iter()
            .map(|(name, count)| ((*name).to_owned(), *count));
        figures.entry(processor()).or_default().extend(renewed);
        fs::write(&file, toml::to_string(&figures).unwrap()).unwrap();
    }

    let figures = figures
        .get(&processor())
        .expect("tests/instructions.toml has the counts of this processor");
    for (name, count) in &counts {
        let recorded = figures[*name];
        assert!(
            (recorded * 90..=recorded * 103).contains(&(count * 100)),
            "{name}: {count} instructions, recorded are {recorded}; see docs/design/performance.md"
        );
    }
    counts
}

pub fn counted<T>(work: impl FnOnce() -> T) -> T {
    dump();
    let result = work();
    dump();
    result
}

/// The libraries pick their code by processor, and ADX marks a recent one. Valgrind hides ADX itself.
fn processor() -> String {
    let has_adx = fs::read_to_string("/proc/cpuinfo")
        .unwrap()
        .contains(" adx");
    [env::consts::ARCH, if has_adx { "-adx" } else { "" }].concat()
}

fn count(child: &str, names: &[&'static str]) -> BTreeMap<&'static str, u64> {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("out");
    let ran = Command::new("valgrind")
        .arg("--tool=callgrind")
        .arg(concat!("--dump-after=", module_path!(), "::dump"))
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(env::current_exe().unwrap())
        .args(["--ignored", child])
        .output()
        .expect("no valgrind here; packaging/scripts/prerequisites.sh tests installs it");
    assert!(ran.status.success(), "{ran:?}");
    // Every other dump counts the preparation.
    let mut totals = (2..).step_by(2).map(|number: u32| {
        let dump = fs::read_to_string(out.with_extension(number.to_string())).unwrap();
        let (_, total) = dump.rsplit_once("totals:").unwrap();
        total.trim().parse().unwrap()
    });
    let lowest = |name: &&'static str| (*name, totals.by_ref().take(ROUNDS).min().unwrap());
    names.iter().map(lowest).collect()
}

/// After each call, Valgrind writes its count and starts a new one.
#[inline(never)]
fn dump() {
    std::hint::black_box(module_path!());
}
