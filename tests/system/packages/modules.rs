//! The WebAssembly modules under the packages, driven by the scripts in `modules/`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use mpin::server::LoginVerdict;
use rustix::time::{ClockId, clock_gettime};

use super::login::{install, verdict, verifier_of};
use super::{PYTHON, command, sh};
use crate::common::Dta;
use crate::common::customer::TestCustomer;

const SCRIPTS: &str = "$ROOT/tests/system/packages/modules";

#[test]
fn the_modules_hide_their_secrets_and_check_each_proof_once() {
    let here = tempfile::tempdir().unwrap();
    let script = format!("{} {SCRIPTS}/counted.py", PYTHON.program);
    sh(here.path(), &script).ok();
}

#[test]
fn the_python_package_repeats_no_costly_step() {
    let dtas = ["east", "west"].map(Dta::unlocked);
    let customer = TestCustomer::register(&dtas.each_ref(), "acme");
    let script = format!(
        "cc -shared -fPIC -o syncs.so {SCRIPTS}/syncs.c
        export PYTHONPATH=$ROOT/clients/python/src XDG_CACHE_HOME=$PWD/cache
        LD_PRELOAD=$PWD/syncs.so $ROOT/target/clients/bin/python -B {SCRIPTS}/costs.py"
    );
    sh(&customer.path("."), &script).ok();
}

#[test]
fn a_bundled_server_needs_no_file_of_the_package() {
    let dta = Dta::unlocked("east");
    let customer = TestCustomer::register(&[&dta], "acme");
    let here = customer.path(".");

    let bundle = format!(
        "echo {{}} >package.json
        $NPM --install-links $ROOT/clients/javascript
        cp {SCRIPTS}/*.mjs .
        bundle() {{ $ROOT/login/page/node_modules/.bin/esbuild server.mjs --bundle --platform=node \"$@\"; }}
        bundle --format=esm --outfile=bundle.mjs
        bundle --format=cjs --outfile=bundle.cjs --minify --keep-names
        rm -r node_modules"
    );
    sh(&here, &bundle).ok();

    for script in ["node bundle.mjs", "node bundle.cjs"] {
        assert_eq!(sh(&here, script).ok(), "wrong-pin kim\n", "{script}");
    }
}

/// A server of `cost.mjs` or `cost.py`.
struct TimedServer(Child);

impl TimedServer {
    fn start(here: &Path, script: &str) -> Self {
        let mut command = command(here, script);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Self(command.spawn().unwrap())
    }

    /// The CPU time of one login, in milliseconds.
    fn turn(&mut self) -> f64 {
        writeln!(self.0.stdin.as_mut().unwrap()).unwrap();
        let mut lines = BufReader::new(self.0.stdout.as_mut().unwrap()).lines();
        lines.next().unwrap().unwrap().parse().unwrap()
    }
}

/// The servers take turns, so that other work on the machine slows them alike.
#[test]
#[ignore = "a measurement for docs/design/performance.md"]
fn the_cost_of_a_checked_login() {
    const ROUNDS: usize = 101;

    let dta = Dta::unlocked("east");
    let customer = TestCustomer::register(&[&dta], "acme");
    let here = customer.path(".");
    install(&here);
    sh(&here, &format!("cp {SCRIPTS}/*.* .")).ok();

    let mut node = TimedServer::start(&here, "node cost.mjs");
    let mut python = TimedServer::start(&here, &format!("{} cost.py", PYTHON.program));
    let verifier = verifier_of(&customer);
    let cpu_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let rust_turn = || {
        let login = std::fs::read_to_string(here.join("login.json")).unwrap();
        let login = login.parse().unwrap();
        let start = cpu_time();
        assert_eq!(verdict(&verifier, &login), LoginVerdict::Accepted);
        1000.0 * (cpu_time() - start).as_secs_f64()
    };

    let rounds = [(); ROUNDS].map(|()| [node.turn(), python.turn(), rust_turn()]);
    for (column, name) in ["JavaScript", "Python", "Rust"].into_iter().enumerate() {
        let mut times = rounds.map(|round| round[column]);
        times.sort_by(f64::total_cmp);
        println!("{name}: {:.2} ms", times[ROUNDS / 2]);
    }
}
