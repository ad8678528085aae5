//! Compares the latency of an append with that of the bare disk, in one run.
//!
//! The bench uses the log as the authority does: futures on a tokio runtime, a checkpoint every second, and tiles
//! derived in the background. The load is open-loop: entries arrive on schedule, whether or not earlier ones are done.
//!
//! The log takes turns with a baseline, `the disk alone`: one thread that writes the due entries as one batch, calls
//! fdatasync and wakes nobody. No log with group commit can do better, because an entry that arrives during a sync
//! waits for that sync and then for its own.
//!
//! A shared disk sometimes stalls for the length of many syncs. A virtual machine can lose its processors for
//! milliseconds, which stops the load too. Neither is the log's fault, so the bench gives two results:
//!
//! - The usual latency: the median over many short windows.
//! - The latency over all windows together. More entries arrive during a slow sync than during a fast one, so this is
//!   compared with fdatasync times weighted by their duration. One percent of the time can decide this result, so it
//!   counts only in a run with almost no stolen processor time.
#![allow(clippy::unwrap_used, clippy::print_stdout, missing_docs)]

mod common;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use audit::{AuditLog, LogOptions};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use common::{BenchNodeKey, RECORD_LEN, cpu_seconds, event, options};

/// How many requests are in flight at once under maximum load.
const MAX_IN_FLIGHT: usize = 64;

/// How long the maximum load lasts.
const MAX_LOAD_DURATION: Duration = Duration::from_secs(2);

/// How often the bare disk and the log take turns, and how long each turn lasts. Turns are short, so that most windows
/// are undisturbed.
const TURNS: usize = 150;
const WINDOW: Duration = Duration::from_millis(100);

/// A run counts if other machines stole less than this fraction of the processor time. The bench repeats the half-load
/// run until one counts, at most `MAX_RUNS` times unless `DTA_BENCH_RUNS` overrides that.
const MAX_STOLEN_FRACTION: f64 = 0.0005;
const MAX_RUNS: usize = 6;

fn main() {
    // Use the build directory, which is on a real disk. /tmp may be in memory.
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let node = BenchNodeKey::new();
    let sign = |text: &[u8]| node.sign(text);
    let log = AuditLog::create(&root.path().join("log"), &node.key, options(), sign).unwrap();
    let log = Arc::new(log);
    let mut disk = BaselineFile::new(&root.path().join("raw"));
    let cores = std::thread::available_parallelism().unwrap().get();
    let runtime = Builder::new_multi_thread()
        .worker_threads(2 * cores)
        .enable_all()
        .build()
        .unwrap();

    let runs = std::env::var("DTA_BENCH_RUNS").map_or(MAX_RUNS, |text| text.parse().unwrap());
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                if log.checkpoint_due().is_some() {
                    log.checkpoint(sign).unwrap();
                }
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        // Run this before the heaviest load, which leaves a hundred megabytes of tiles in memory. Every sync waits
        // while the kernel writes them out.
        for _ in 0..runs {
            let stolen = at_rate(&runtime, &log, &mut disk, 5_000.0, "half of 10,000/s");
            println!();
            if stolen < MAX_STOLEN_FRACTION {
                break;
            }
        }
        let most = hardest(&runtime, &log, &mut disk);
        at_rate(&runtime, &log, &mut disk, most / 2.0, "half of the most");
        done.store(true, Ordering::Relaxed);
    });
}

/// Measures the maximum throughput in entries per second, with `MAX_IN_FLIGHT` appends in flight.
fn hardest(runtime: &Runtime, log: &Arc<AuditLog>, disk: &mut BaselineFile) -> f64 {
    let limit = disk.batches(MAX_IN_FLIGHT, 500);
    let cpu = cpu_seconds();
    let before = log.statistics();
    let began = Instant::now();
    runtime.block_on(async {
        let mut requests = JoinSet::new();
        for _ in 0..MAX_IN_FLIGHT {
            let log = Arc::clone(log);
            requests.spawn(async move {
                while began.elapsed() < MAX_LOAD_DURATION {
                    log.append(event()).await.unwrap();
                }
            });
        }
        requests.join_all().await;
    });
    let after = log.statistics();
    let took = began.elapsed().as_secs_f64();
    let count = (after.entries - before.entries) as f64;
    println!(
        "durable entries        {:>8.0} /s with {MAX_IN_FLIGHT} under way; the disk alone, batches of {MAX_IN_FLIGHT}: {limit:.0} /s",
        count / took
    );
    println!(
        "CPU of an append       {:>8.2} us at that load; {:.1} entries per sync",
        (cpu_seconds() - cpu) * 1e6 / count,
        count / (after.syncs - before.syncs) as f64
    );
    println!();
    count / took
}

/// Measures latency at this rate. Returns the fraction of processor time that other machines stole meanwhile.
fn at_rate(
    runtime: &Runtime,
    log: &AuditLog,
    disk: &mut BaselineFile,
    rate: f64,
    name: &str,
) -> f64 {
    let mut syncs = WindowLatencies::default();
    let mut disk_waits = WindowLatencies::default();
    let mut waits = WindowLatencies::default();
    let mut late = WindowLatencies::default();
    let began = Instant::now();
    let stolen = stolen_seconds();
    for _ in 0..TURNS {
        let window = disk.open_load(rate);
        syncs.add(window.0);
        disk_waits.add(window.1);
        let window = open_load(runtime, log, rate);
        waits.add(window.0);
        late.add(window.1);
    }
    let cores = std::thread::available_parallelism().unwrap().get() as f64;
    let stolen = (stolen_seconds() - stolen) / (cores * began.elapsed().as_secs_f64());

    println!("at {rate:.0} entries/s, {name}: medians of {TURNS} windows");
    for (what, figures) in [
        ("one fdatasync", &syncs),
        ("wait for the disk alone", &disk_waits),
        ("wait for the log", &waits),
    ] {
        let median = figures.usual(0.5);
        let p99 = figures.usual(0.99);
        println!("  {what:<40} median {median:.3} ms, p99 {p99:.3} ms");
    }
    println!(
        "  p99 wait: the log {:.2} x one fdatasync, the disk alone {:.2} x",
        waits.usual(0.99) / syncs.usual(0.99),
        disk_waits.usual(0.99) / syncs.usual(0.99),
    );
    println!(
        "all windows together; {:.1} % of the processors' time went to other machines",
        100.0 * stolen
    );
    let met = met_at(&syncs.all(), 0.99);
    let [sync, disk_wait, wait, late] =
        [&syncs, &disk_waits, &waits, &late].map(|figures| at(&figures.all(), 0.99));
    for (what, p99) in [
        ("one fdatasync", sync),
        ("the fdatasync that an entry meets", met),
        ("wait for the disk alone", disk_wait),
        ("wait for the log", wait),
        ("how late the entries came", late),
    ] {
        println!("  {what:<40} p99 {p99:.3} ms");
    }
    println!(
        "  p99 wait: the log {:.2} x one fdatasync; {:.2} x the one that an entry meets, the disk alone {:.2} x",
        wait / sync,
        wait / met,
        disk_wait / met
    );
    stolen
}

/// The sorted measurements of each window.
#[derive(Default)]
struct WindowLatencies(Vec<Vec<Duration>>);

impl WindowLatencies {
    fn add(&mut self, mut window: Vec<Duration>) {
        window.sort();
        self.0.push(window);
    }

    /// The median over the windows, in milliseconds.
    fn usual(&self, quantile: f64) -> f64 {
        let mut figures: Vec<_> = self.0.iter().map(|window| at(window, quantile)).collect();
        figures.sort_by(f64::total_cmp);
        figures[figures.len() / 2]
    }

    fn all(&self) -> Vec<Duration> {
        let mut all = self.0.concat();
        all.sort();
        all
    }
}

/// The processor time that other machines have stolen since boot; 0 on a physical machine.
fn stolen_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/stat").unwrap();
    // "cpu", user, nice, system, idle, iowait, irq, softirq, steal, in hundredths of a second: proc_stat(5).
    let stolen: f64 = stat.split_whitespace().nth(8).unwrap().parse().unwrap();
    stolen / 100.0
}

/// Appends at this rate for one window. Returns how long each entry waited and how late it arrived. If a stalled disk
/// fills the queue, each refused entry counts as the longest possible wait.
fn open_load(runtime: &Runtime, log: &AuditLog, rate: f64) -> (Vec<Duration>, Vec<Duration>) {
    let (sender, receiver) = mpsc::channel();
    let mut late = Vec::new();
    let schedule = Schedule::new(rate);
    for number in 0..schedule.total {
        schedule.sleep_until(number);
        let came = Instant::now();
        late.push(came - schedule.began - schedule.due(number));
        let append = log.append(event());
        let sender = sender.clone();
        runtime.spawn(async move {
            let outcome = append.await;
            let waited = outcome.map_or(LogOptions::default().max_wait, |_| came.elapsed());
            sender.send(waited).unwrap();
        });
    }
    drop(sender);
    (receiver.iter().collect(), late)
}

/// When each entry is due.
struct Schedule {
    began: Instant,
    rate: f64,
    total: u64,
}

impl Schedule {
    fn new(rate: f64) -> Self {
        Self {
            began: Instant::now(),
            rate,
            total: (rate * WINDOW.as_secs_f64()) as u64,
        }
    }

    fn due(&self, number: u64) -> Duration {
        Duration::from_secs_f64(number as f64 / self.rate)
    }

    fn sleep_until(&self, number: u64) {
        let now = self.began.elapsed();
        if now < self.due(number) {
            std::thread::sleep(self.due(number) - now);
        }
    }
}

/// A plain file that grows like the journal, without the log's overhead.
struct BaselineFile {
    file: File,
    length: u64,
}

impl BaselineFile {
    fn new(path: &Path) -> Self {
        let file = File::create(path).unwrap();
        Self { file, length: 0 }
    }

    /// Writes this many records and syncs. Returns how long the sync took.
    fn append(&mut self, records: usize) -> Duration {
        let bytes = vec![0x61; RECORD_LEN * records];
        self.file.write_all_at(&bytes, self.length).unwrap();
        self.length += bytes.len() as u64;
        let began = Instant::now();
        self.file.sync_data().unwrap();
        began.elapsed()
    }

    /// Records per second in batches of this size.
    fn batches(&mut self, records: usize, count: usize) -> f64 {
        let began = Instant::now();
        for _ in 0..count {
            self.append(records);
        }
        (records * count) as f64 / began.elapsed().as_secs_f64()
    }

    /// Writes records at this rate for one window. Returns how long each sync took and how long each record waited.
    fn open_load(&mut self, rate: f64) -> (Vec<Duration>, Vec<Duration>) {
        let mut syncs = Vec::new();
        let mut waits = Vec::new();
        let schedule = Schedule::new(rate);
        let mut came: Vec<Instant> = Vec::new();
        let mut next = 0;
        while next < schedule.total {
            // Entries that fall due during the sleep arrive on waking, as they do for the log.
            let ready = schedule.began.elapsed();
            schedule.sleep_until(next);
            let now = schedule.began.elapsed();
            while next < schedule.total && schedule.due(next) <= now {
                let due = schedule.due(next);
                came.push(schedule.began + if due > ready { now } else { due });
                next += 1;
            }
            syncs.push(self.append(came.len()));
            waits.extend(came.drain(..).map(|came| came.elapsed()));
        }
        (syncs, waits)
    }
}

/// As [`at`], but weights each duration by its length.
fn met_at(durations: &[Duration], quantile: f64) -> f64 {
    let mut left = durations.iter().sum::<Duration>().mul_f64(quantile);
    let met = durations.iter().find(|duration| {
        let found = left <= **duration;
        left = left.saturating_sub(**duration);
        found
    });
    met.unwrap().as_secs_f64() * 1e3
}

/// The quantile in milliseconds. The durations must be sorted.
fn at(durations: &[Duration], quantile: f64) -> f64 {
    durations[((durations.len() - 1) as f64 * quantile) as usize].as_secs_f64() * 1e3
}
