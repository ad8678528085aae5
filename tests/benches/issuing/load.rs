//! Puts a D-TA on loopback under a bounded load, and measures what its processes use.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Instant;
use std::{fmt, fs, thread};

use rustix::process::{Resource, getrlimit, setrlimit};
use serde::Serialize;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, head};
use crate::common::http::HttpsConnection;
use crate::operation::MeasuredOperation;

/// Shares or permits in a round.
const ITEMS: usize = 1_600;
/// Requests in flight, within one customer's limits. Further connections take turns.
const MAX_IN_FLIGHT: usize = 100;
const MAX_BULK_IN_FLIGHT: usize = 8;

pub struct IssuingBench {
    pub dta: Dta,
    pub customer: TestCustomer,
}

/// Rate and CPU time are per share or permit. Latencies are per request.
#[derive(Clone, Copy, Serialize)]
pub struct IssuingCost {
    pub per_second: f64,
    proxy_us: f64,
    authority_us: f64,
    /// The part of the authority's CPU time that the log's threads use.
    log_us: f64,
    arithmetic_us: f64,
    pub ratio: f64,
    p50_ms: f64,
    p99_ms: f64,
    proxy_mib: u64,
    authority_mib: u64,
}

impl IssuingBench {
    pub fn new(program: &Path) -> Self {
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files).unwrap();
        let mut dta = Dta::unlocked_as_installed("bench", program);
        let config = fs::read_to_string(dta.path("proxy.toml")).unwrap();
        fs::write(
            dta.path("proxy.toml"),
            format!("max_connections = 20000\nmax_connections_per_address = 10000\n{config}"),
        )
        .unwrap();
        dta.proxy = None;
        dta.start_proxy();
        let customer = TestCustomer::register(&[&dta], "acme");
        customer.lift_rate_limits(&dta);
        let file = customer.arg("policy.toml");
        fs::write(
            &file,
            format!(
                "require_sealed = []\n{}",
                fs::read_to_string(&file).unwrap()
            ),
        )
        .unwrap();
        dta.operator(&format!("customer policy set acme --file {file:?}"))
            .ok();
        Self { dta, customer }
    }

    /// Measures one round. Handshakes and the customer's signatures are done beforehand.
    pub fn measure(&self, operation: MeasuredOperation, connections: usize) -> IssuingCost {
        let callers = connections.min(if operation.items() > 1 {
            MAX_BULK_IN_FLIGHT
        } else {
            MAX_IN_FLIGHT
        });
        let each = (ITEMS / operation.items()).max(connections) / callers;
        let mut work = Vec::from_iter((0..callers).map(|_| {
            let open = (0..connections / callers).map(|_| self.connect());
            (
                Vec::from_iter(open),
                Vec::from_iter((0..each).map(|_| self.signed(operation))),
            )
        }));
        let [proxy, authority] =
            [&self.dta.proxy, &self.dta.authority].map(|server| server.as_ref().unwrap().id());
        let read = || {
            [
                cpu_us(proxy, ""),
                cpu_us(authority, ""),
                cpu_us(authority, "audit-"),
            ]
        };
        let before = read();
        let began = Instant::now();
        let mut millis: Vec<f64> = thread::scope(|scope| {
            let threads = Vec::from_iter(
                work.iter_mut()
                    .map(|(open, requests)| scope.spawn(|| call(open, requests))),
            );
            threads
                .into_iter()
                .flat_map(|thread| thread.join().unwrap())
                .collect()
        });
        let took = began.elapsed();
        let after = read();
        let items = (millis.len() * operation.items()) as f64;
        let [proxy_us, authority_us, log_us] = [0, 1, 2].map(|at| {
            after[at]
                .iter()
                .map(|(task, time)| time - before[at].get(task).unwrap_or(&0.0))
                .sum::<f64>()
                / items
        });
        let arithmetic_us = operation.arithmetic();
        millis.sort_by(f64::total_cmp);
        IssuingCost {
            per_second: items / took.as_secs_f64(),
            proxy_us,
            authority_us,
            log_us,
            arithmetic_us,
            ratio: (proxy_us + authority_us) / arithmetic_us,
            p50_ms: millis[millis.len() / 2],
            p99_ms: millis[millis.len() * 99 / 100],
            proxy_mib: resident_mib(proxy),
            authority_mib: resident_mib(authority),
        }
    }

    /// The proxy keeps a connection open once it has carried a signed request.
    fn connect(&self) -> HttpsConnection {
        let mut open = [HttpsConnection::open(&self.dta.ca_pem, self.dta.port).unwrap()];
        call(&mut open, &[self.signed(MeasuredOperation::SHARE)]);
        let [connection] = open;
        connection
    }

    fn signed(&self, operation: MeasuredOperation) -> (String, Vec<u8>) {
        let (path, body) = operation.request();
        let draft = self.customer.draft(&self.dta, path, &body);
        let mut fields = self.customer.sign(&draft);
        fields.extend(
            operation
                .preference()
                .map(|(name, value)| (name.into(), value.into())),
        );
        (head(&draft, &fields), draft.body)
    }
}

/// Returns each request's latency in milliseconds.
fn call(open: &mut [HttpsConnection], requests: &[(String, Vec<u8>)]) -> Vec<f64> {
    let turns = (0..open.len()).cycle();
    requests
        .iter()
        .zip(turns)
        .map(|((head, body), at)| {
            let began = Instant::now();
            let answer = open[at].exchange(head, body).unwrap();
            assert_eq!(answer.status, 200, "{}", answer.json());
            began.elapsed().as_secs_f64() * 1e3
        })
        .collect()
}

/// User and system time of each thread whose name begins with `threads`. Idle threads exit, so a total would be wrong.
fn cpu_us(process: u32, threads: &str) -> HashMap<OsString, f64> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).unwrap();
    tasks
        .flatten()
        .filter_map(|task| {
            let read = |file| fs::read_to_string(task.path().join(file)).ok();
            let nanos: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
            read("comm")?
                .starts_with(threads)
                .then(|| (task.file_name(), nanos / 1e3))
        })
        .collect()
}

fn resident_mib(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let kib = status
        .split_once("VmRSS:")
        .unwrap()
        .1
        .split_whitespace()
        .next();
    kib.unwrap().parse::<u64>().unwrap() / 1024
}

impl IssuingCost {
    /// The CPU time of proxy and authority together.
    pub fn total_us(&self) -> f64 {
        self.proxy_us + self.authority_us
    }
}

impl fmt::Display for IssuingCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>8.0}{:>7.0}{:>8.0}{:>6.0}",
            self.per_second, self.proxy_us, self.authority_us, self.log_us
        )?;
        write!(
            f,
            "{:>6.0}{:>6.2}{:>9.2}{:>9.2}",
            self.arithmetic_us, self.ratio, self.p50_ms, self.p99_ms
        )?;
        write!(f, "   {}+{}", self.proxy_mib, self.authority_mib)
    }
}
