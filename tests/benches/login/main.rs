//! What a login costs, as multiples of P: the product of two pairings at its core, timed in the same run.
#![allow(clippy::print_stdout, clippy::unwrap_used, unreachable_pub)]

#[path = "../../system/common/mod.rs"]
mod common;
mod fixture;

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use clap::Parser;
use common::phone::SimulatedPhone;
use common::portal_client::TestPortalClient;
use common::process::dta;
use fixture::{LoginBench, PHONES};
use mpin::MasterSecret;
use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;

/// With fewer, no command takes long enough to hold up a login.
const MANY_DEVICES: usize = 100_000;

/// A workload's name, and what one caller does again and again.
type Workload = (
    &'static str,
    fn(&LoginBench, &SimulatedPhone, &mut TestPortalClient),
);

const CODE_FLOW: Workload = ("code flow", |scene, phone, browser| {
    browser.cookies.clear();
    phone.code_flow(browser, &scene.secret).unwrap();
});

#[derive(Parser)]
struct Args {
    /// An earlier `dta`, which takes turns with this one. It needs a release with PostgreSQL for that database.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// They take turns too. `postgres` is reached by a Unix socket, and `postgres-tls` as sites reach it.
    #[arg(long, value_delimiter = ',', default_value = "sqlite,postgres,postgres-tls", value_parser = ["sqlite", "postgres", "postgres-tls"])]
    databases: Vec<String>,
    #[arg(long, value_delimiter = ',', default_value = "100,100000")]
    devices: Vec<usize>,
    /// For each device, over 90 days.
    #[arg(long, default_value_t = 10)]
    events: usize,
    /// For each round of a load.
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Each figure is the median of so many rounds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// On PostgreSQL. Each has a portal, and the callers are spread over them.
    #[arg(long, default_value_t = 1)]
    verifiers: usize,
    /// Only the chores whose names contain this.
    #[arg(long, default_value = "")]
    during: String,
    /// Also print what `pg_stat_statements` counts for a code flow. That costs the server something.
    #[arg(long, conflicts_with = "json")]
    statements: bool,
    /// Print one JSON array.
    #[arg(long)]
    json: bool,
    /// Cargo passes it.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Serialize)]
struct BenchReport {
    program: &'static str,
    database: String,
    devices: usize,
    database_mib: f64,
    start_seconds: f64,
    loads: Vec<LoadMeasurement>,
    waits: Vec<StallMeasurement>,
}

/// CPU and syncs are for one login or flow, the CPU in microseconds.
#[derive(Clone, Copy, Serialize)]
struct LoadMeasurement {
    what: &'static str,
    at_once: usize,
    count: usize,
    per_second: f64,
    pairings_us: f64,
    verifier_us: f64,
    portal_us: f64,
    database_us: f64,
    syncs: f64,
}

#[derive(Serialize)]
struct StallMeasurement {
    during: &'static str,
    seconds: f64,
    longest_login_ms: f64,
    verifier_mib: f64,
}

fn main() {
    let args = Args::parse();
    let mut runs = Vec::new();
    for &devices in &args.devices {
        let programs = args.against.as_deref().map(Some).into_iter().chain([None]);
        let with_each_program = |database| programs.clone().map(move |against| (database, against));
        let kinds = Vec::from_iter(args.databases.iter().flat_map(with_each_program));
        let fixture = |&(database, against): &(&String, _)| {
            LoginBench::new(against, database, devices, &args)
        };
        let scenes = Vec::from_iter(kinds.iter().map(fixture));
        let sizes = Vec::from_iter(scenes.iter().map(LoginBench::database_mib));
        let loads = [
            medians(&scenes, &args, ("PIN login", sign_in), 1),
            medians(&scenes, &args, ("PIN login", sign_in), PHONES),
            medians(&scenes, &args, CODE_FLOW, 1),
            medians(&scenes, &args, CODE_FLOW, PHONES),
        ];
        for (at, ((database, against), fixture)) in kinds.into_iter().zip(scenes).enumerate() {
            fixture.show_statements(|| load(&fixture, &args, CODE_FLOW, PHONES).count);
            let run = BenchReport {
                program: against.map_or("this", |_| "against"),
                database: database.clone(),
                devices,
                database_mib: sizes[at],
                start_seconds: fixture.start.as_secs_f64(),
                loads: Vec::from_iter(loads.iter().map(|of_each| of_each[at])),
                waits: match devices >= MANY_DEVICES {
                    true => waits(&fixture, devices, &args.during),
                    false => Vec::new(),
                },
            };
            if !args.json {
                print(&run, &runs);
            }
            runs.push(run);
        }
    }
    if args.json {
        println!("{}", serde_json::json!(runs));
    }
}

fn sign_in(_: &LoginBench, phone: &SimulatedPhone, browser: &mut TestPortalClient) {
    phone.sign_in(browser, None).unwrap();
}

/// The scenes take turns, and in changing order, so that drift in the machine's speed affects them equally.
fn medians(
    scenes: &[LoginBench],
    args: &Args,
    work: Workload,
    at_once: usize,
) -> Vec<LoadMeasurement> {
    let mut rounds = vec![Vec::new(); scenes.len()];
    for round in 0..usize::from(args.rounds) {
        for at in (0..scenes.len()).map(|turn| (round + turn) % scenes.len()) {
            rounds[at].push(load(&scenes[at], args, work, at_once));
        }
    }
    Vec::from_iter(rounds.iter().map(|loads| median_of(loads)))
}

/// Each figure's own median. For CPU time, that is the median of its ratios to P.
fn median_of(loads: &[LoadMeasurement]) -> LoadMeasurement {
    let median = |figure: &dyn Fn(&LoadMeasurement) -> f64| {
        let mut all = Vec::from_iter(loads.iter().map(figure));
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    let pairings_us = median(&|load| load.pairings_us);
    let cpu =
        |us: fn(&LoadMeasurement) -> f64| pairings_us * median(&|load| us(load) / load.pairings_us);
    LoadMeasurement {
        count: loads.iter().map(|load| load.count).sum(),
        per_second: median(&|load| load.per_second),
        pairings_us,
        verifier_us: cpu(|load| load.verifier_us),
        portal_us: cpu(|load| load.portal_us),
        database_us: cpu(|load| load.database_us),
        syncs: median(&|load| load.syncs),
        ..loads[0]
    }
}

fn load(
    fixture: &LoginBench,
    args: &Args,
    (what, once): Workload,
    at_once: usize,
) -> LoadMeasurement {
    let time = Duration::from_secs(args.seconds);
    let secret = <MasterSecret>::random().unwrap();
    let share = secret.server_share();
    let commitment = secret.commitment();
    let own_cpu = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
    };
    let before = fixture.resource_usage();
    let began = Instant::now();
    let caller = |(at, phone)| {
        let mut browser = fixture.visitor(at);
        let mut count = 0;
        let mut pairings = Vec::new();
        while began.elapsed() < time {
            once(fixture, phone, &mut browser);
            if (at + count) % 16 == 0 {
                let start = own_cpu();
                share.verify(&commitment).unwrap();
                pairings.push(own_cpu() - start);
            }
            count += 1;
        }
        (count, pairings)
    };
    let (counts, pairings): (Vec<usize>, Vec<_>) = std::thread::scope(|threads| {
        let caller = &caller;
        let callers = fixture.phones[..at_once]
            .iter()
            .enumerate()
            .map(|phone| threads.spawn(move || caller(phone)));
        Vec::from_iter(callers)
            .into_iter()
            .map(|one| one.join().unwrap())
            .unzip()
    });
    let count = counts.iter().sum();
    let pairings = pairings.concat();
    let after = fixture.resource_usage();
    let each = |after: f64, before: f64| (after - before) / count as f64;
    LoadMeasurement {
        what,
        at_once,
        count,
        per_second: count as f64 / began.elapsed().as_secs_f64(),
        pairings_us: pairings.iter().sum::<f64>() / pairings.len() as f64,
        verifier_us: each(after.verifier, before.verifier),
        portal_us: each(after.portal, before.portal),
        database_us: each(after.database, before.database),
        syncs: each(after.syncs, before.syncs),
    }
}

/// Somebody logs in every 20 ms while each of these goes on.
fn waits(fixture: &LoginBench, devices: usize, only: &str) -> Vec<StallMeasurement> {
    let instance = &fixture.instance;
    let names = (0..MANY_DEVICES - PHONES)
        .map(|number| format!("new{number},new{number}@example.com,staff\n"));
    let phones = (0..PHONES).map(|number| format!("phone{number},,\n"));
    instance.write(
        "users.csv",
        &format!(
            "name,email,groups\n{}",
            String::from_iter(phones.chain(names))
        ),
    );
    let run = |line| {
        assert!(
            instance
                .command(dta(), line)
                .stdout(Stdio::null())
                .output()
                .unwrap()
                .status
                .success()
        )
    };
    let chores: [(_, &(dyn Fn() + Sync)); 6] = [
        ("the minute's chores", &|| {
            std::thread::sleep(Duration::from_secs(62))
        }),
        ("a scrape", &|| drop(instance.monitor_replies("/metrics"))),
        ("user events", &|| run("user events user1")),
        ("user list", &|| run("user list")),
        ("a backup", &|| run("backup --out night.db")),
        ("an import", &|| run("user import users.csv --force")),
    ];
    let mut browser = TestPortalClient::new(instance);
    let wait = |(during, chore): (_, &(dyn Fn() + Sync))| {
        fixture.peak_memory();
        let began = Instant::now();
        let mut longest = Duration::ZERO;
        std::thread::scope(|threads| {
            let chore = threads.spawn(chore);
            while !chore.is_finished() || longest.is_zero() {
                let asked = Instant::now();
                sign_in(fixture, &fixture.phones[1], &mut browser);
                longest = longest.max(asked.elapsed());
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        StallMeasurement {
            during,
            seconds: began.elapsed().as_secs_f64(),
            longest_login_ms: longest.as_secs_f64() * 1e3,
            verifier_mib: fixture.peak_memory(),
        }
    };
    // No list is long enough for more.
    let fits = |(during, _): &(&str, _)| {
        (*during != "an import" || devices == MANY_DEVICES) && during.contains(only)
    };
    chores.into_iter().filter(fits).map(wait).collect()
}

fn print(run: &BenchReport, earlier: &[BenchReport]) {
    println!(
        "\n{} program, {}, {} devices: {:.0} MiB, starts in {:.1} s",
        run.program, run.database, run.devices, run.database_mib, run.start_seconds
    );
    let pin = &run.loads[0];
    println!(
        "{} logins, one at a time, each three requests over TLS and two commits",
        pin.count
    );
    for (what, each) in [
        ("two pairings", pin.pairings_us),
        ("verifier", pin.verifier_us),
        ("portal", pin.portal_us),
    ] {
        println!("{what:<13}{each:>6.0} us {:>5.1} x", each / pin.pairings_us);
    }
    let against = earlier.iter().find(|other| {
        other.program == "against"
            && (other.devices, &other.database) == (run.devices, &run.database)
    });
    println!("           at once  a second  against   P us  verifier  portal  database  syncs");
    for (at, load) in run.loads.iter().enumerate() {
        let times = against.map_or_else(String::new, |other| {
            format!("{:.2} x", load.per_second / other.loads[at].per_second)
        });
        let [verifier, portal, database] =
            [load.verifier_us, load.portal_us, load.database_us].map(|us| us / load.pairings_us);
        println!(
            "{:<10} {:>7} {:>9.0} {times:>8} {:>6.0} {verifier:>7.2} P {portal:>5.2} P {database:>7.2} P {:>6.1}",
            load.what, load.at_once, load.per_second, load.pairings_us, load.syncs
        );
    }
    for wait in &run.waits {
        println!(
            "during {:<20}{:>6.1} s: longest login {:>5.0} ms, verifier {:>4.0} MiB",
            wait.during, wait.seconds, wait.longest_login_ms, wait.verifier_mib
        );
    }
}
