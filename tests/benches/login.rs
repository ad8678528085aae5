//! Compares the CPU time of a whole login, at verifier and portal, with the product of two pairings at its core.
#![allow(clippy::print_stdout, clippy::unwrap_used, unreachable_pub)]

#[path = "../system/common/mod.rs"]
mod common;

use std::time::Instant;

use common::login_site::LoginSite;
use common::visitor::Visitor;
use mpin::MasterSecret;

const LOGINS: u32 = 2_000;

/// In microseconds, including kernel time. Linux counts in hundredths of a second.
fn cpu_of(process: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    stat.split(' ')
        .skip(13)
        .take(2)
        .map(|ticks| ticks.parse::<f64>().unwrap() * 1e4)
        .sum()
}

fn main() {
    let mut site = LoginSite::start();
    site.configure("portal", "requests_per_minute = 1000000");
    site.start_portal();
    site.enrolled("alice");
    let (mut browser, secret) = (Visitor::of(&site), <MasterSecret>::random().unwrap());
    let (share, commitment) = (secret.server_share(), secret.commitment());
    let cpu = || [&site.verifier, &site.portal].map(|server| cpu_of(server.as_ref().unwrap().id()));
    let (before, mut pairings) = (cpu(), 0.0);
    for _ in 0..LOGINS {
        browser.sign_in("alice");
        let begun = Instant::now();
        share.verify(&commitment).unwrap();
        pairings += begun.elapsed().as_secs_f64() * 1e6;
    }
    let after = cpu();
    println!("{LOGINS} logins, one at a time, each three requests over TLS and two commits");
    for (what, total) in [
        ("two pairings", pairings),
        ("verifier", after[0] - before[0]),
        ("portal", after[1] - before[1]),
    ] {
        println!(
            "{what:<13}{:>6.0} us {:>5.1} x",
            total / f64::from(LOGINS),
            total / pairings
        );
    }
}
