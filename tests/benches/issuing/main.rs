//! What each operation costs, from the customer's TLS connection to the durable log. `docs/design/performance.md` explains the figures.
#![allow(clippy::unwrap_used, clippy::print_stdout, unreachable_pub)]

#[path = "../../system/common/mod.rs"]
mod common;
mod customer_cost;
mod growth;
mod load;
mod operation;

use std::path::PathBuf;

use clap::Parser;
use serde_json::{Value, json};

use customer_cost::CustomerBench;
use load::{IssuingBench, IssuingCost};
use operation::MeasuredOperation;

const LOADED: usize = 32;
const CHECK: &str = "the customer's check, two D-TAs";

#[derive(Parser)]
struct Args {
    /// Run only the rows whose names contain one of these.
    only: Vec<String>,
    /// Another `dta` to compare with; the two take turns.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// The number of rounds; each row shows the one with the median ratio to the arithmetic.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// The numbers of connections with which each operation is measured.
    #[arg(long, value_delimiter = ',', default_values_t = [1, LOADED])]
    connections: Vec<usize>,
    /// Print one JSON object per row.
    #[arg(long)]
    json: bool,
    /// Cargo passes this flag.
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    let args = Args::parse();
    if !args.json {
        println!(
            "{:<34} conn     1/s  proxy author. (log) maths ratio   p50 ms   p99 ms   MiB",
            "CPU in us"
        );
    }
    let programs = [common::process::dta()]
        .into_iter()
        .chain(args.against.as_deref());
    let stands = Vec::from_iter(programs.clone().map(IssuingBench::new));
    for operation in MeasuredOperation::all() {
        let name = operation.to_string();
        for &connections in args.connections.iter().filter(|_| args.wants(&name)) {
            args.row(&name, &stands, operation, connections, Value::Null);
        }
    }
    for connections in [1, 2, 4, 8, 100, 1_000, 4_000]
        .into_iter()
        .filter(|_| args.wants("connections"))
    {
        args.row(
            "connections",
            &stands,
            MeasuredOperation::SHARE,
            connections,
            Value::Null,
        );
    }
    drop(stands);
    if args.wants(CHECK) {
        args.check(&Vec::from_iter(programs.map(CustomerBench::new)));
    }
    args.grow("customers", &[1, 1_000, 30_000, 100_000], growth::customers);
    args.grow("entries of shares", &[10_000, 1_000_000], growth::shares);
    args.grow("entries of permits", &[1_000_000], growth::permits);
}

impl Args {
    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }

    fn grow(&self, what: &str, sizes: &[usize], fill: fn(&mut IssuingBench, usize) -> Value) {
        for size in sizes.iter().filter(|_| self.wants(what)) {
            let mut bench = IssuingBench::new(common::process::dta());
            let seconds = fill(&mut bench, *size);
            self.row(
                &format!("{size} {what}"),
                &[bench],
                MeasuredOperation::SHARE,
                LOADED,
                seconds,
            );
        }
    }

    /// The programs take turns, so that drift in the machine's speed affects them equally.
    fn rounds<P, T>(&self, programs: &[P], measure: impl Fn(&P) -> T) -> Vec<Vec<T>> {
        let round = |_| Vec::from_iter(programs.iter().map(&measure));
        Vec::from_iter((0..self.rounds).map(round))
    }

    fn check(&self, pairs: &[CustomerBench<'_>]) {
        let medians = medians(&self.rounds(pairs, CustomerBench::measure), |check| {
            check.ratio
        });
        let cost = medians[0];
        let against = medians.get(1);
        if self.json {
            return println!(
                "{}",
                json!({ "name": CHECK, "cost": cost, "against": against })
            );
        }
        println!("{CHECK:<39}{cost}");
        if let Some(other) = against {
            println!("{:<39}{other}", "  that of the other program");
        }
    }

    fn row(
        &self,
        name: &str,
        stands: &[IssuingBench],
        operation: MeasuredOperation,
        connections: usize,
        seconds: Value,
    ) {
        let measure = |bench: &IssuingBench| bench.measure(operation, connections);
        let rounds = self.rounds(stands, measure);
        let medians = medians(&rounds, |cost: &IssuingCost| cost.ratio);
        let cost = medians[0];
        let against = medians.get(1);
        if self.json {
            let mut row = json!({ "name": name, "connections": connections, "cost": cost });
            (row["against"], row["seconds"]) = (json!(against), seconds);
            return println!("{row}");
        }
        println!("{name:<34}{connections:>5}{cost}");
        if let Some(other) = against {
            // The machine's speed changes little within one round.
            let [rate, cpu] =
                [|cost: &IssuingCost| cost.per_second, IssuingCost::total_us].map(|figure| {
                    let ratios = rounds
                        .iter()
                        .map(|both| figure(&both[0]) / figure(&both[1]));
                    median(ratios, |ratio| *ratio)
                });
            let name = format!("  {rate:.2} x the rate, {cpu:.2} x the CPU of");
            println!("{name:<39}{other}");
        }
        if !seconds.is_null() {
            println!("  seconds: {seconds}");
        }
    }
}

/// For each program, its turn with the median of `by`.
fn medians<T: Copy>(rounds: &[Vec<T>], by: fn(&T) -> f64) -> Vec<T> {
    let of_program = |at: usize| median(rounds.iter().map(|round| round[at]), by);
    Vec::from_iter((0..rounds[0].len()).map(of_program))
}

fn median<T>(all: impl Iterator<Item = T>, by: fn(&T) -> f64) -> T {
    let mut all = Vec::from_iter(all);
    all.sort_by(|a, b| by(a).total_cmp(&by(b)));
    all.swap_remove(all.len() / 2)
}
