//! Measures how a flood affects another customer's latency. One run alternates between no flood, a customer's flood, an
//! unauthenticated flood and a customer's statements, and also reports the disk's latency. It then measures how
//! occasional requests affect the flooding customer's rate. Run it under `taskset -c 0` for one core.
//!
//! The measured customer sends a request every few milliseconds, over one TLS connection from its own address. The
//! floods use many connections and send as fast as they are answered. They run at the lowest priority, so that their
//! own work does not distort the result on a small machine.
#![allow(clippy::unwrap_used, clippy::print_stdout, unreachable_pub)]

#[path = "../system/common/mod.rs"]
mod common;

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;

use common::Dta;
use common::customer::{RequestDraft, TestCustomer, head, new_identity};
use common::http::HttpsConnection;

/// The number of connections in a flood.
const FLOOD_CONNECTIONS: usize = 64;
/// Requests measured in one turn.
const REQUESTS: usize = 250;
/// Turns of each kind, unless `DTA_BENCH_ROUNDS` overrides it.
const ROUNDS: usize = 4;
/// The pause between two measured requests.
const PAUSE: Duration = Duration::from_millis(8);
/// The permits in the log, unless `DTA_BENCH_PERMITS` overrides it.
const PERMITS: usize = 1_000_000;
const STATEMENT: &str = "log --since 2020-01-01 --allow-undeclared";

fn main() {
    let mut dta = Dta::unlocked_as_installed("bench", common::process::dta());
    dta.restart_proxy_with("max_connections_per_address = 1000\n");
    let one = TestCustomer::register(&[&dta], "one");
    let flood = TestCustomer::register(&[&dta], "flood");
    for customer in [&one, &flood] {
        // Lift the rate limit, so that the flood gets shares and not refusals.
        customer.lift_rate_limits(&dta);
    }
    flood.undeclare_key();
    let permits = std::env::var("DTA_BENCH_PERMITS").map_or(PERMITS, |text| text.parse().unwrap());
    log_permits(&mut dta, &flood, permits);
    let began = Instant::now();
    flood.request(STATEMENT).ok();
    println!(
        "a statement over {permits} permits: {:.2?}",
        began.elapsed()
    );
    let rounds = std::env::var("DTA_BENCH_ROUNDS").map_or(ROUNDS, |text| text.parse().unwrap());
    let mut kinds = [
        FloodKind::Idle,
        FloodKind::Customer,
        FloodKind::Unauthenticated,
        FloodKind::Statements,
    ]
    .map(|kind| (kind, LatencySamples::default()));
    let mut disk = [LatencySamples::default(), LatencySamples::default()];
    for _ in 0..rounds {
        for (kind, times) in &mut kinds {
            let answered = kind.during(&dta, &flood, || {
                measure(&dta, &one, times);
                match kind {
                    FloodKind::Idle => sync_disk(&dta, &mut disk[0]),
                    FloodKind::Customer => sync_disk(&dta, &mut disk[1]),
                    FloodKind::Unauthenticated | FloodKind::Statements => {}
                }
            });
            times.answered += answered;
        }
    }
    println!(
        "\none customer's client shares, {} of each kind",
        rounds * REQUESTS
    );
    let idle = kinds[0].1.percentile(99);
    for (kind, times) in &mut kinds {
        let ratio = times.percentile(99).as_secs_f64() / idle.as_secs_f64();
        times.print(kind.name());
        println!("  {:<38} {ratio:>8.2}", "  p99 against nobody else's");
        if times.answered > 0 {
            println!(
                "  {:<38} {:>8}",
                "  answered to the flood meanwhile", times.answered
            );
        }
    }
    disk[0].print("fdatasync, while nobody else asks");
    disk[1].print("fdatasync, while a customer floods");
    busy_rates(&dta, &flood, &one, rounds);
}

/// The rate of a `busy` customer: alone, beside a stranger, and beside an `other` customer.
fn busy_rates(dta: &Dta, busy: &TestCustomer, other: &TestCustomer, rounds: usize) {
    const LASTS: Duration = Duration::from_secs(3);
    let mut rows = [
        ("alone", 0, 0),
        ("beside a stranger's 2 a second", 2, 0),
        ("beside a customer's 10 a second", 10, 0),
    ];
    for _ in 0..rounds {
        for (_, rate, answered) in &mut rows {
            *answered += FloodKind::Customer.during(dta, busy, || {
                let began = Instant::now();
                let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
                let count = *rate * LASTS.as_secs() as u32;
                for number in 0..count {
                    std::thread::sleep((LASTS * number / count).saturating_sub(began.elapsed()));
                    let (draft, fields) = match rate {
                        2 => (RequestDraft::get(dta, "/v1/authority", ""), Vec::new()),
                        _ => {
                            let draft = draft(dta, other);
                            let fields = other.sign(&draft);
                            (draft, fields)
                        }
                    };
                    let answer = connection.exchange(&head(&draft, &fields), &draft.body);
                    assert_eq!(answer.unwrap().status, 200);
                }
                std::thread::sleep(LASTS.saturating_sub(began.elapsed()));
            });
        }
    }
    println!("\na busy customer's shares a second");
    for (name, _, answered) in rows {
        let rate = answered as f64 / LASTS.as_secs_f64() / rounds as f64;
        println!(
            "  {name:<38} {rate:>8.0} {:>8} %",
            100 * answered / rows[0].2
        );
    }
}

#[derive(Clone, Copy)]
enum FloodKind {
    Idle,
    Customer,
    Unauthenticated,
    Statements,
}

impl FloodKind {
    fn name(self) -> &'static str {
        match self {
            Self::Idle => "while nobody else asks",
            Self::Customer => "while another customer floods",
            Self::Unauthenticated => "while strangers flood",
            Self::Statements => "while another customer reads the log",
        }
    }

    /// Runs `measured` during this flood, and returns how many replies the flood got.
    fn during(self, dta: &Dta, customer: &TestCustomer, measured: impl FnOnce()) -> usize {
        let over = Arc::new(AtomicBool::new(false));
        let answered = AtomicUsize::new(0);
        let connections = if matches!(self, Self::Idle | Self::Statements) {
            0
        } else {
            FLOOD_CONNECTIONS
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // The command inherits the priority.
                let _ = rustix::process::nice(19);
                while matches!(self, Self::Statements) && !over.load(Ordering::Relaxed) {
                    customer.request(STATEMENT).ok();
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            });
            for number in 0..connections {
                let over = Arc::clone(&over);
                let answered = &answered;
                scope.spawn(move || {
                    let _ = rustix::process::nice(19);
                    let source = [127, 0, 1, 1 + (number % 2) as u8];
                    let mut connection =
                        HttpsConnection::open_from(source, &dta.ca_pem, dta.port).unwrap();
                    while !over.load(Ordering::Relaxed) {
                        let draft = draft(dta, customer);
                        let mut fields = customer.sign(&draft);
                        if matches!(self, Self::Unauthenticated) {
                            // Use a well-formed but wrong signature, which only a full check can reject.
                            fields.retain(|(name, _)| name != "signature");
                            fields.push(("signature".to_owned(), wrong_signature(customer, dta)));
                        }
                        let answer = connection.exchange(&head(&draft, &fields), &draft.body);
                        let status = answer.unwrap().status;
                        assert!([200, 401, 503].contains(&status), "{status}");
                        answered.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            if connections > 0 {
                // Keep the handshakes out of the measurement.
                std::thread::sleep(Duration::from_secs(1));
            }
            answered.store(0, Ordering::Relaxed);
            measured();
            over.store(true, Ordering::Relaxed);
        });
        answered.into_inner()
    }
}

/// Logs them in chunks of 256, as a nightly job would have fetched them.
fn log_permits(dta: &mut Dta, customer: &TestCustomer, count: usize) {
    customer
        .request(&format!("time-permit --identity {:?}", new_identity()))
        .ok();
    // A change returns only once the log is signed.
    customer.lift_rate_limits(dta);
    dta.authority = None;
    let mut entry = dta.last_event(&["time-permits"]);
    entry["identities"] = json!([(); 256].map(|()| new_identity()).to_vec());
    dta.append_to_the_log((0..count / 256).map(|number| {
        entry["nonce"] = format!("{number:022}").into();
        entry.clone()
    }));
    dta.start_authority();
    dta.unlock(&[1, 2]);
    // After a start, the authority reads its whole shard again before it writes new tiles.
    customer.lift_rate_limits(dta);
    common::process::wait_for("the tiles", || {
        dta.ask_unsigned("/v1/log", "from=1").json()["proofs"] != json!([])
    });
}

fn draft(dta: &Dta, customer: &TestCustomer) -> RequestDraft {
    customer.draft(
        dta,
        "/v1/client-shares",
        &json!({ "identity": new_identity() }),
    )
}

/// The signature of another request.
fn wrong_signature(customer: &TestCustomer, dta: &Dta) -> String {
    let fields = customer.sign(&draft(dta, customer));
    let signature = fields.into_iter().find(|(name, _)| name == "signature");
    signature.unwrap().1
}

fn measure(dta: &Dta, customer: &TestCustomer, times: &mut LatencySamples) {
    let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
    for _ in 0..REQUESTS {
        let draft = draft(dta, customer);
        let head = head(&draft, &customer.sign(&draft));
        let started = Instant::now();
        let answer = connection.exchange(&head, &draft.body).unwrap();
        times.taken.push(started.elapsed());
        assert_eq!(answer.status, 200);
        std::thread::sleep(PAUSE);
    }
}

/// Times the disk alone on the equivalent of a log entry: a small append and a sync.
fn sync_disk(dta: &Dta, times: &mut LatencySamples) {
    let mut file = File::create(dta.path("bench-sync")).unwrap();
    for _ in 0..REQUESTS {
        file.write_all(&[7; 400]).unwrap();
        let started = Instant::now();
        file.sync_data().unwrap();
        times.taken.push(started.elapsed());
        std::thread::sleep(PAUSE);
    }
    std::fs::remove_file(dta.path("bench-sync")).unwrap();
}

#[derive(Default)]
struct LatencySamples {
    taken: Vec<Duration>,
    answered: usize,
}

impl LatencySamples {
    fn percentile(&mut self, percent: usize) -> Duration {
        self.taken.sort_unstable();
        self.taken[(self.taken.len() * percent / 100).min(self.taken.len() - 1)]
    }

    fn print(&mut self, name: &str) {
        let millis = |time: Duration| time.as_secs_f64() * 1e3;
        let median = millis(self.percentile(50));
        let tail = millis(self.percentile(99));
        println!("  {name:<38} {median:>8.2} ms median {tail:>8.2} ms p99");
    }
}
