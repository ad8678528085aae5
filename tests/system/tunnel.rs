//! `dta machine` and `dta tunnel`. `packaging/scripts/relying-parties.sh` runs the test that is ignored here.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use rustix::process::Signal;

use crate::common::Dta;
use crate::common::clock::{Clock, Monotonic};
use crate::common::customer::Customer;
use crate::common::process::{Ran, Server, dta, free_port, wait_for};

const DAY: i64 = 86_400;

pub struct Fleet(pub Customer);

impl Fleet {
    fn of(dtas: &[&Dta]) -> Self {
        Self(Customer::of(dtas, "plant-machines"))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(dta());
        command.args(line.split(' ')).current_dir(self.0.path("."));
        command
    }

    pub fn run(&self, line: &str) -> Ran {
        self.command(line).output().unwrap().into()
    }

    pub fn add(&self, name: &str) {
        self.run(&format!("request new-key --out {name}.key")).ok();
        self.run(&format!("machine add {name} {name}.pub")).ok();
    }

    /// Writes `NAME.toml` from the sample, with these keys changed.
    fn configure(&self, name: &str, keys: &str) {
        let public = self.run("machine public").ok();
        let mut table: toml::Table = include_str!("../../docs/samples/tunnel.toml")
            .replace("HEX", public.trim())
            .parse()
            .unwrap();
        for keys in [
            &format!("key = '{name}.key'\npass = 'passes/{name}.pass'"),
            keys,
        ] {
            table.extend(keys.parse::<toml::Table>().unwrap());
        }
        fs::write(self.0.path(&format!("{name}.toml")), table.to_string()).unwrap();
    }

    fn start(&self, name: &str, (tls, to): (&str, u16), allow: &str, clock: Option<&Clock>) -> End {
        let [port, monitor] = [free_port(), free_port()];
        self.configure(name, &format!(
            "listen = '127.0.0.1:{port}'\nto = 'localhost:{to}'\ntls = '{tls}'\nallow = [{allow}]\nmonitor_listen = '127.0.0.1:{monitor}'"
        ));
        let mut command = self.command(&format!("tunnel --config {name}.toml"));
        command.envs(clock.into_iter().flat_map(Clock::environment));
        let mut process = Server::start(command, &self.0.path(&format!("{name}.log")));
        process.wait_until("listening", || {
            TcpStream::connect(("127.0.0.1", monitor)).is_ok()
        });
        End {
            process,
            port,
            monitor,
        }
    }

    /// The machines `broker` and `a.plant` have passes, and reach each other.
    pub fn connect(&self, clock: Option<&Clock>) -> [End; 2] {
        let broker = self.start("broker", ("listen", serve(echo)), "'*.plant'", clock);
        let sensor = self.start("a.plant", ("to", broker.port), "'broker'", clock);
        assert!(answers(&mut sensor.dial()), "{}", broker.process.log());
        [broker, sensor]
    }
}

pub struct End {
    process: Server,
    port: u16,
    monitor: u16,
}

impl End {
    fn dial(&self) -> TcpStream {
        TcpStream::connect(("127.0.0.1", self.port)).unwrap()
    }

    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.monitor)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    }

    fn has_checked(&self, passes: u32) -> bool {
        self.get("/metrics").contains(&format!(
            "dta_tunnel_pass_checks_total{{role=\"tunnel\"}} {passes}\n"
        ))
    }

    fn wait_for_refusal(&self, reason: &str) {
        wait_for(reason, || {
            self.get("/metrics")
                .contains(&format!("reason=\"{reason}\""))
        });
    }
}

fn serve(each: impl Fn(TcpStream) + Clone + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for (stream, each) in listener.incoming().flatten().zip(std::iter::repeat(each)) {
            std::thread::spawn(move || each(stream));
        }
    });
    port
}

fn echo(stream: TcpStream) {
    let _ = std::io::copy(&mut &stream, &mut &stream);
}

fn answers(stream: &mut TcpStream) -> bool {
    let mut heard = [0; 5];
    stream
        .write_all(b"hello")
        .and_then(|()| stream.read_exact(&mut heard))
        .is_ok()
        && heard == *b"hello"
}

#[test]
fn a_renewed_pass_keeps_its_connections_and_a_revoked_or_expired_one_ends_them() {
    let (one, two) = (Dta::unlocked("one"), Dta::unlocked("two"));
    let fleet = Fleet::of(&[&one, &two]);
    for name in ["broker", "a.plant", "b.plant", "stranger"] {
        fleet.add(name);
    }
    assert!(fleet.run("machine renew").ok().contains(": 4"));
    let clock = Clock::new(&fleet.0.path("clock"), Monotonic::Stays);
    let [broker, sensor] = fleet.connect(Some(&clock));
    // These two keep the true time, so only the broker can refuse them.
    let [lost, stranger] = ["b.plant", "stranger"]
        .map(|name| fleet.start(name, ("to", broker.port), "'broker'", None));
    let [mut kept, mut of_the_lost] = [&sensor, &lost].map(End::dial);
    assert!(answers(&mut kept) && answers(&mut of_the_lost) && !answers(&mut stranger.dial()));
    assert!(broker.has_checked(3), "its own pass, and each peer's once");
    broker.wait_for_refusal("not-allowed");
    stranger.wait_for_refusal("by-peer");

    // A longer window gives the passes that tomorrow's renewal would.
    fleet.run("machine revoke b.plant").ok();
    assert!(
        fleet
            .run("machine add b.plant b.plant.pub")
            .failed(6)
            .contains("is revoked")
    );
    fs::write(fleet.0.path("policy.toml"), "permit_window_days = 9").unwrap();
    for dta in [&one, &two] {
        dta.operator(&[
            "customer",
            "policy",
            "set",
            "plant-machines",
            "--file",
            &fleet.0.arg("policy.toml"),
        ])
        .ok();
    }
    // Whoever has kept the machine's file gets no pass from it either.
    fleet.run("machine add b.plant stranger.pub").ok();
    fleet.run("machine add b.plant b.plant.pub").failed(6);
    let file = fs::read(fleet.0.path("machines/b.plant.machine")).unwrap();
    assert!(
        fleet
            .run("machine revoke b.plant --json")
            .ok()
            .contains("\"keys\":2")
    );
    fs::write(fleet.0.path("machines/b.plant.machine"), file).unwrap();
    let renewal = fleet.run("machine renew");
    assert!(renewal.stderr.contains("has revoked b.plant") && renewal.ok().contains(": 3"));
    broker.process.signal(Signal::HUP);
    wait_for("the broker's new pass", || broker.has_checked(4));
    sensor.process.signal(Signal::HUP);
    wait_for("each other's", || {
        broker.has_checked(5) && sensor.has_checked(4)
    });

    clock.set(5 * DAY);
    assert!(of_the_lost.read(&mut [0]).is_err() && !answers(&mut lost.dial()));
    broker.wait_for_refusal("expired");
    assert!(answers(&mut kept) && broker.get("/health").starts_with("HTTP/1.1 200"));

    fleet.configure("broker", "allow = []\ntls = 'listen'");
    broker.process.signal(Signal::HUP);
    assert!(kept.read(&mut [0]).is_err());
    clock.set(10 * DAY);
    assert!(sensor.get("/health").contains("pass-expired"));
}

#[test]
fn mistakes_are_named_on_the_machine_that_has_them() {
    let mut one = Dta::unlocked("one");
    let people = Fleet(Customer::of(&[&one], "people"));
    let refused = people.run("machine public");
    assert!(refused.stdout.is_empty() && refused.failed(4).contains("does not end in -machines"));

    let fleet = Fleet::of(&[&one]);
    let guide = crate::docs::sh_blocks(&crate::docs::read_guide("tunnel.md"));
    crate::docs::shell(&fleet.0.path("."), &guide).ok();
    fleet.add("a.plant");
    fleet.run("request new-key --out thief.key").ok();
    fleet
        .run("request new-key --out p256.key --algorithm ecdsa-p256-sha256")
        .ok();
    for (line, said) in [
        ("add b p256.pub", "not an Ed25519 key"),
        ("add ../b thief.pub", "expected a name"),
        ("revoke b", "has no machine b"),
    ] {
        assert!(
            fleet
                .run(&format!("machine {line}"))
                .failed(2)
                .contains(said),
            "{line}"
        );
    }
    fs::write(fleet.0.path("machines/broken.machine"), "identities = [").unwrap();
    assert!(
        fleet
            .run("machine renew")
            .failed(1)
            .contains("broken.machine")
    );

    let pass = fs::read_to_string(fleet.0.path("passes/a.plant.pass")).unwrap();
    let web = serve(move |mut stream| {
        let _ = stream.read(&mut [0; 1_024]);
        write!(
            stream,
            "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{pass}",
            pass.len()
        )
        .unwrap();
    });
    for (keys, code, said) in [
        (
            &*format!("key = 'thief.key'\npass = 'http://localhost:{web}/a'"),
            4,
            "made for another key",
        ),
        ("pass = 'thief.pub'", 4, "is not a pass"),
        ("public = 'ab'", 2, "dta machine public"),
        ("listen = '0.0.0.0:1883'", 2, "in this machine's name"),
    ] {
        fleet.configure("a.plant", keys);
        let ran = fleet.run("tunnel --config a.plant.toml");
        assert!(ran.code == code && ran.stderr.contains(said), "{ran:?}");
    }

    let verifier = fleet.run(
        "setup login --root . --self-signed --customer customer.toml --issuer https://localhost:1",
    );
    assert!(
        verifier.code != 0 && verifier.stderr.contains("for machines"),
        "{verifier:?}"
    );

    one.proxy = None;
    assert!(
        fleet
            .run("machine revoke a.plant")
            .failed(1)
            .contains("run this again")
    );
    assert!(
        !fs::read_to_string(fleet.0.path("machines/a.plant.machine"))
            .unwrap()
            .contains("[current]")
    );
}

#[test]
#[ignore = "needs Mosquitto, and root for network namespaces"]
fn mosquitto_talks_between_two_network_namespaces() {
    let one = Dta::unlocked("one");
    let fleet = Fleet::of(&[&one]);
    for (name, keys) in [
        (
            "broker",
            "listen = '192.0.2.1:8883'\nto = '127.0.0.1:1883'\ntls = 'listen'\nallow = ['*.plant']",
        ),
        ("a.plant", "to = '192.0.2.1:8883'"),
    ] {
        fleet.add(name);
        fleet.configure(name, keys);
    }
    fleet.run("machine renew").ok();
    let mut script = Command::new("bash");
    script
        .args(["-c", include_str!("tunnel_mosquitto.sh")])
        .env("DTA", dta())
        .current_dir(fleet.0.path("."));
    assert_eq!(Ran::from(script.output().unwrap()).ok(), "21.5\n");
}
