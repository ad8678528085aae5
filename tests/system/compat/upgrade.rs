//! Two D-TAs and a login service on two machines are upgraded from the last release, one process at a time.
//!
//! The first D-TA and the first machine restart in the order of `docs/guide/operations/upgrade.md`, and the second ones
//! in the opposite order. So each kind of process meets each of its peers in both releases.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::common::customer::{TestCustomer, random};
use crate::common::login_instance::{ETC, LoginInstance, PIN, set_policy};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{
    LAST_RELEASE_DIR, ServerProcess, dta, free_port, last_release, run_program, wait_for,
};
use crate::common::shell_commands::assert_contains;

/// The login service's machines, as indices.
const MACHINES: [usize; 2] = [0, 1];

#[test]
#[ignore = "needs the last release"]
fn a_running_system_is_upgraded_one_process_at_a_time() {
    let mut system = RunningSystem::start();
    system.step("nothing", |_| {});

    system.step("the package at the D-TAs", |it| {
        for member in &mut it.instance.dtas {
            member.program = dta().to_owned();
        }
    });
    system.step("the first HSM process", |it| it.restart_hsm(0));
    system.step("the first proxy", |it| it.restart_proxy(0));
    system.step("the first authority", |it| it.restart_authority(0));

    system.step("the package at the login service", |it| {
        it.instance.program = dta().to_owned();
        it.instance.commands = dta().to_owned();
    });
    system.step("the first verifier", |it| it.restart_verifier(0));
    // The version is raised only for a release.
    let is_raised = !LAST_RELEASE_DIR.ends_with(env!("CARGO_PKG_VERSION"));
    assert_eq!(system.distinct("release"), 1 + usize::from(is_raised));
    system.step("the first portal", |it| it.restart_portal(0));
    system.step("the first console", |it| it.restart_console(0));

    system.step("the second authority", |it| it.restart_authority(1));
    system.step("the second proxy", |it| it.restart_proxy(1));
    system.step("the second HSM process", |it| it.restart_hsm(1));

    system.step("the second console", |it| it.restart_console(1));
    system.step("the second portal", |it| it.restart_portal(1));
    system.step("the second verifier", |it| it.restart_verifier(1));
    assert_eq!(system.distinct("release"), 1);

    // No verifier has taken the other's requests for an attacker's, or the restarts for a rollback.
    system.await_log_comparison();
    for machine in MACHINES {
        let status = system.json(machine, "status");
        assert_eq!(status["logs"]["found"], 0, "{status}");
        assert_eq!(status["logs"]["cannot_tell_at"], Value::Null, "{status}");
        assert_eq!(status["rollback"], Value::Null, "{status}");
    }

    // An auditor may upgrade later than the operator.
    for member in &mut system.instance.dtas {
        member.audit_verify().ok();
        member.program = last_release();
        member.audit_verify().ok();
    }
}

struct RunningSystem {
    consoles: [Option<ServerProcess>; 2],
    console_ports: [u16; 2],
    second: LoginMachine,
    instance: LoginInstance,
    /// The secret of the application `app`.
    secret: String,
    /// The users `ann` and `bob`, who begin at the first and the second machine.
    phones: [SimulatedPhone; 2],
    /// A browser that has signed in before the upgrade.
    browser: TestPortalClient,
    /// Another customer of both D-TAs, with an identity and the shares that it got for it before the upgrade.
    shop: TestCustomer,
    identity: String,
    shares: String,
    steps: usize,
}

impl RunningSystem {
    const USERS: [&str; 2] = ["ann", "bob"];

    /// The last release sets everything up, and runs it.
    fn start() -> Self {
        let mut instance = LoginInstance::prepare_by(&last_release(), "https")
            .with_postgres(true)
            .running();
        let secret = instance.add_app("app --redirect https://app.example/cb");
        let console_ports = MACHINES.map(|_| free_port());
        let redirects = console_ports.map(|port| format!(" --redirect http://localhost:{port}/"));
        instance.add_app(&format!("console --public{}", redirects.concat()));

        // Both releases must give these settings the same digests.
        let keys =
            "phone_networks = ['127.0.0.0/8']\n[help_desk]\ngroup = 'desk'\nadmin_group = 'staff'";
        instance.configure("verifier", keys);
        instance.configure("portal", "requests_per_minute = 1000000");
        instance.start_verifier();
        instance.start_portal();
        let second = LoginMachine::join(&instance, "two");

        let enrol = |name: &str, flags: &str| {
            let invitation = instance.run(&format!("user add {name} {flags}")).ok();
            SimulatedPhone::enrol(&instance, name, &invitation)
        };
        let phones = Self::USERS.map(|name| enrol(name, ""));
        enrol("kim", "--group staff");
        let mut browser = TestPortalClient::new(&instance);
        browser.sign_in("kim");
        browser.round_robin(&[instance.port, second.port]);

        let shop = TestCustomer::register(&instance.dtas.each_ref(), "shop");
        let identity = hex::encode([random(), random()].concat());
        let shares = fetch_shares(&last_release(), &shop, &identity);

        let mut system = Self {
            consoles: [None, None],
            console_ports,
            second,
            instance,
            secret,
            phones,
            browser,
            shop,
            identity,
            shares,
            steps: 0,
        };
        for machine in MACHINES {
            system.configure_console(machine);
            system.restart_console(machine);
        }
        system
    }

    /// Makes one change. What people have begun before it, they finish after it, and at the other machine.
    fn step(&mut self, what: &str, upgrade: impl FnOnce(&mut Self)) {
        println!("upgrading {what}");
        self.steps += 1;
        let newcomer = format!("user{}", self.steps);
        let invitation = self.run(self.steps % 2, &format!("user add {newcomer}"));
        let codes = MACHINES.map(|at| self.phones[at].code(&mut self.visitor(at), &self.secret));
        let answers = MACHINES.map(|at| {
            let sign_in = json!({ "to": "sign-in" });
            self.visitor(at).answer(Self::USERS[at], PIN, &sign_in)
        });

        upgrade(self);

        for (at, (code, answer)) in codes.into_iter().zip(answers).enumerate() {
            let mut elsewhere = self.visitor(1 - at);
            let tokens = elsewhere.send("POST /token", &[], &code.unwrap()).json();
            assert!(tokens["id_token"].is_string(), "{tokens}");

            let accepted = elsewhere.api("finish", &answer.unwrap());
            assert_eq!(accepted["name"], Self::USERS[at], "{accepted}");
        }

        self.instance.enrol(&newcomer, &invitation).ok();
        self.assert_serves(&newcomer);
    }

    fn assert_serves(&mut self, newcomer: &str) {
        for program in [&last_release(), dta()] {
            assert_eq!(
                fetch_shares(program, &self.shop, &self.identity),
                self.shares
            );
        }
        assert_eq!(self.distinct("settings"), 1);

        for machine in MACHINES {
            self.visitor(machine).sign_in(newcomer);
            assert!(self.browser.is_signed_in());

            let console = format!("http://localhost:{}", self.console_ports[machine]);
            let visit = format!("device login --device kim.device --pin-file pin --at {console}");
            for (page, text) in [("/", newcomer), ("/app?id=app", "https://app.example/cb")] {
                assert_contains(self.instance.run(&format!("{visit}{page}")).ok(), text);
            }
        }
    }

    fn restart_hsm(&mut self, member: usize) {
        let member = &mut self.instance.dtas[member];
        member.hsm.start_with(&member.program).unwrap();
    }

    fn restart_proxy(&mut self, member: usize) {
        let member = &mut self.instance.dtas[member];
        stop(&mut member.proxy);
        member.start_proxy();
        member.wait_for_the_proxy();
    }

    fn restart_authority(&mut self, member: usize) {
        let member = &mut self.instance.dtas[member];
        stop(&mut member.authority);
        member.start_authority();
        member.unlock(&[1]);
    }

    fn restart_verifier(&mut self, machine: usize) {
        if machine == 0 {
            stop(&mut self.instance.verifier);
            self.instance.start_verifier();
            await_health(&self.instance, self.instance.port, 200);
        } else {
            stop(&mut self.second.servers[0]);
            self.second.start(&self.instance);
        }
    }

    fn restart_portal(&mut self, machine: usize) {
        if machine == 0 {
            stop(&mut self.instance.portal);
            self.instance.start_portal();
            await_health(&self.instance, self.instance.port, 200);
        } else {
            stop(&mut self.second.servers[1]);
            self.second.start(&self.instance);
        }
    }

    fn restart_console(&mut self, machine: usize) {
        stop(&mut self.consoles[machine]);
        let line = format!(
            "console --config {}",
            self.config(machine, "console").display()
        );
        let command = self.instance.command(&self.instance.program, &line);
        let log = self.instance.path(&format!("console-{machine}.log"));

        let port = self.console_ports[machine];
        let console = self.consoles[machine].insert(ServerProcess::start(command, &log));
        console.wait_until("listening", || {
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
    }

    fn configure_console(&self, machine: usize) {
        let verifier = login_server::verifier::Config::read(&self.config(machine, "verifier"));
        let socket = verifier.unwrap().console_socket();
        let ca = self.instance.path(ETC).join("ca.pem");
        let port = self.console_ports[machine];

        let keys = format!(
            "listen = '127.0.0.1:{port}'\nurl = 'http://localhost:{port}'\nissuer = '{}'\nca_file = {ca:?}\n\
             verifier_socket = {socket:?}\n",
            self.instance.issuer
        );
        fs::write(self.config(machine, "console"), keys).unwrap();
    }

    /// Waits until the login service has read both D-TAs' logs up to a change that is made now.
    fn await_log_comparison(&self) {
        for member in &self.instance.dtas {
            set_policy(member, "origins = ['https://last.example']");
            member.wait_for_checkpoint();
        }

        // A reload has the verifier read the logs at once.
        let verifier = self.instance.verifier.as_ref().unwrap();
        wait_for("the comparison of the logs", || {
            verifier.signal(rustix::process::Signal::HUP);
            let events = self.run(0, "user events --last 100");
            events.matches("last.example").count() == 2
        });
    }

    /// How many different values of `member` the two verifiers report.
    fn distinct(&self, member: &str) -> usize {
        let status = self.json(0, "status");
        let verifiers = status["cluster"]["verifiers"].as_array().unwrap();
        assert_eq!(verifiers.len(), 2, "{status}");
        BTreeSet::from_iter(verifiers.iter().map(|one| one[member].as_str().unwrap())).len()
    }

    fn visitor(&self, machine: usize) -> TestPortalClient {
        TestPortalClient::at(
            &self.instance,
            [self.instance.port, self.second.port][machine],
        )
    }

    fn config(&self, machine: usize, role: &str) -> PathBuf {
        let root = self.instance.path(["", &self.second.root][machine]);
        root.join(format!("{ETC}/{role}.toml"))
    }

    #[track_caller]
    fn run(&self, machine: usize, line: &str) -> String {
        let config = self.config(machine, "verifier");
        let line = format!("{line} --config {}", config.display());
        self.instance.run(&line).ok()
    }

    #[track_caller]
    fn json(&self, machine: usize, line: &str) -> Value {
        self.run(machine, &format!("{line} --json"))
            .parse()
            .unwrap()
    }
}

#[track_caller]
fn stop(process: &mut Option<ServerProcess>) {
    if let Some(mut process) = process.take() {
        assert_eq!(process.terminate(), 0, "{}", process.log());
    }
}

/// What the customer's `program` gets from both D-TAs for this identity.
#[track_caller]
fn fetch_shares(program: &Path, customer: &TestCustomer, identity: &str) -> String {
    let config = customer.arg("customer.toml");
    let line = [
        "request",
        "client-share",
        "--identity",
        identity,
        "--config",
        &config,
    ];
    run_program(program, &line, &[]).ok()
}
