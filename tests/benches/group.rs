//! Compares a client share from 2 of 3, with one member frozen, with one from two D-TAs without a group. Also shows the
//! client's memory while that member stays frozen.
#![allow(clippy::print_stdout, clippy::unwrap_used, unreachable_pub)]

#[path = "../system/common/mod.rs"]
mod common;

use std::time::{Duration, Instant};

use client::{Client, Config, DtaSelection};
use common::Dta;
use common::customer::{TestCustomer, new_identity};
use rustix::process::Signal;

/// Together the rounds last longer than two timeouts of a call, so the frozen member is tried again and again.
const ROUNDS: usize = 6;
const TURN: Duration = Duration::from_secs(3);

/// The median time of a client share, in milliseconds, and the number of calls.
async fn measure(client: &Client) -> (f64, usize) {
    let begun = Instant::now();
    let mut times = Vec::new();
    while begun.elapsed() < TURN {
        let identity = new_identity().parse().unwrap();
        let asked = Instant::now();
        client
            .client_share(&identity, None, DtaSelection::All)
            .await
            .unwrap();
        times.push(asked.elapsed());
    }
    times.sort_unstable();
    (times[times.len() / 2].as_secs_f64() * 1e3, times.len())
}

fn resident() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .unwrap()
        .trim()
        .to_owned()
}

fn main() {
    let dtas = ["east", "north", "west"].map(Dta::unlocked);
    let customer = TestCustomer::register(&[&dtas[0], &dtas[1]], "acme");
    let section = customer.section(&dtas[2]);
    dtas.iter().for_each(|dta| customer.lift_rate_limits(dta));
    customer.split(
        &dtas.each_ref(),
        &format!("--threshold 2 --add {section:?} --new"),
    );
    let client = |file| Client::new(Config::load(&customer.path(file)).unwrap()).unwrap();
    let pair = client("customer.toml.old");
    let group = client("customer.toml");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(measure(&group));
    let frozen = dtas[2].proxy.as_ref().unwrap();
    frozen.signal(Signal::STOP);
    println!("2 of 2, ms  2 of 3, ms  ratio  calls  memory");
    for _ in 0..ROUNDS {
        let (before, _) = runtime.block_on(measure(&pair));
        let (after, calls) = runtime.block_on(measure(&group));
        println!(
            "{before:>10.2}{after:>12.2}{:>7.2}{calls:>7}  {}",
            after / before,
            resident()
        );
    }
    frozen.signal(Signal::CONT);
}
