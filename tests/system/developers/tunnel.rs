//! `dta machine` and `dta tunnel`. `packaging/scripts/relying-parties.sh` runs the test that is ignored here.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use rustix::process::Signal;

use crate::common::Dta;
use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::customer::TestCustomer;
use crate::common::process::{CommandOutput, ServerProcess, dta, free_port, wait_for};

const DAY: i64 = 86_400;

pub struct MachineFleet(pub TestCustomer);

impl MachineFleet {
    fn of(dtas: &[&Dta]) -> Self {
        Self(TestCustomer::register(dtas, "plant-machines"))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(dta());
        command.args(line.split(' ')).current_dir(self.0.path("."));
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        self.command(line).output().unwrap().into()
    }

    pub fn add(&self, name: &str) {
        self.run(&format!("request new-key --out {name}.key")).ok();
        self.run(&format!("machine add {name} {name}.pub")).ok();
    }

    /// Writes `NAME.toml` from the sample, with these keys changed.
    fn configure(&self, name: &str, keys: &str) {
        let public = self.run("machine public").ok();
        let mut table: toml::Table = include_str!("../../../docs/samples/tunnel.toml")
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

    fn change(&self, name: &str, keys: &str) {
        let path = self.0.path(&format!("{name}.toml"));
        let mut table: toml::Table = fs::read_to_string(&path).unwrap().parse().unwrap();
        table.extend(keys.parse::<toml::Table>().unwrap());
        fs::write(path, table.to_string()).unwrap();
    }

    /// Changes these keys, and waits until the tunnel has read them.
    fn reload(&self, name: &str, end: &TunnelEndpoint, keys: &str) {
        self.change(name, keys);
        let reloads = || end.process.log().matches("reloaded the").count();
        let before = reloads();
        end.process.signal(Signal::HUP);
        wait_for("the reload", || reloads() > before);
    }

    /// A D-TA, and passes for these machines.
    fn with(names: &[&str]) -> (Dta, Self) {
        let dta = Dta::unlocked("one");
        let fleet = Self::of(&[&dta]);
        names.iter().for_each(|name| fleet.add(name));
        fleet.run("machine renew").ok();
        (dta, fleet)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path(file), text).unwrap();
    }

    fn start(
        &self,
        name: &str,
        (tls, to): (&str, u16),
        allow: &str,
        clock: Option<&FakeClock>,
    ) -> TunnelEndpoint {
        let [port, monitor] = [free_port(), free_port()];
        self.configure(name, &format!(
            "listen = '127.0.0.1:{port}'\nto = 'localhost:{to}'\ntls = '{tls}'\nallow = [{allow}]\nmonitor_listen = '127.0.0.1:{monitor}'"
        ));
        self.launch(name, [port, monitor], clock)
    }

    fn restart(&self, name: &str, end: TunnelEndpoint) -> TunnelEndpoint {
        let ports = [end.port, end.monitor];
        drop(end);
        self.launch(name, ports, None)
    }

    fn launch(
        &self,
        name: &str,
        [port, monitor]: [u16; 2],
        clock: Option<&FakeClock>,
    ) -> TunnelEndpoint {
        let mut command = self.command(&format!("tunnel --config {name}.toml"));
        command.envs(clock.into_iter().flat_map(FakeClock::environment));
        let mut process = ServerProcess::start(command, &self.0.path(&format!("{name}.log")));
        process.wait_until("listening", || {
            TcpStream::connect(("127.0.0.1", monitor)).is_ok()
        });
        TunnelEndpoint {
            process,
            port,
            monitor,
        }
    }

    /// The machines `broker` and `a.plant` have passes, and reach each other.
    pub fn connect(&self, clock: Option<&FakeClock>) -> [TunnelEndpoint; 2] {
        let broker = self.start("broker", ("listen", serve(echo)), "'*.plant'", clock);
        let sensor = self.start("a.plant", ("to", broker.port), "'broker'", clock);
        assert!(sensor.serves(), "{}", broker.process.log());
        [broker, sensor]
    }
}

pub struct TunnelEndpoint {
    process: ServerProcess,
    port: u16,
    monitor: u16,
}

impl TunnelEndpoint {
    fn dial(&self) -> TcpStream {
        TcpStream::connect(("127.0.0.1", self.port)).unwrap()
    }

    /// A refusal is a reset, which can arrive before `connect` has returned.
    fn serves(&self) -> bool {
        TcpStream::connect(("127.0.0.1", self.port)).is_ok_and(|mut stream| answers(&mut stream))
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
    let one = Dta::unlocked("one");
    let two = Dta::unlocked("two");
    let fleet = MachineFleet::of(&[&one, &two]);
    for name in ["broker", "a.plant", "b.plant", "stranger"] {
        fleet.add(name);
    }
    assert!(fleet.run("machine renew").ok().contains(": 4"));
    let clock = FakeClock::new(&fleet.0.path("clock"), MonotonicMode::Stays);
    let [broker, sensor] = fleet.connect(Some(&clock));
    // These two keep the true time, so only the broker can refuse them.
    let [lost, stranger] = ["b.plant", "stranger"]
        .map(|name| fleet.start(name, ("to", broker.port), "'broker'", None));
    let [mut kept, mut of_the_lost] = [&sensor, &lost].map(TunnelEndpoint::dial);
    assert!(answers(&mut kept) && answers(&mut of_the_lost) && !stranger.serves());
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
    fs::write(fleet.0.path("policy.toml"), "permit_window_days = 14").unwrap();
    for dta in [&one, &two] {
        dta.operator(&format!(
            "customer policy set plant-machines --file {:?}",
            fleet.0.arg("policy.toml")
        ))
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

    clock.set(10 * DAY);
    assert!(of_the_lost.read(&mut [0]).is_err() && !lost.serves());
    broker.wait_for_refusal("expired");
    assert!(answers(&mut kept) && broker.get("/health").starts_with("HTTP/1.1 200"));

    fleet.configure("broker", "allow = []\ntls = 'listen'");
    broker.process.signal(Signal::HUP);
    assert!(kept.read(&mut [0]).is_err());
    clock.set(15 * DAY);
    assert!(sensor.get("/health").contains("pass-expired"));
}

#[test]
fn mistakes_are_named_on_the_machine_that_has_them() {
    let mut one = Dta::unlocked("one");
    let people = MachineFleet(TestCustomer::register(&[&one], "people"));
    let refused = people.run("machine public");
    assert!(refused.stdout.is_empty() && refused.failed(4).contains("does not end in -machines"));

    let fleet = MachineFleet::of(&[&one]);
    let guide = crate::guides::sh_blocks(&crate::guides::read_guide("guide/building/tunnel.md"));
    crate::guides::shell(&fleet.0.path("."), &guide).ok();
    fleet.add("a.plant");
    fleet.run("request new-key --out thief.key").ok();
    fleet
        .run("request new-key --out p256.key --algorithm ecdsa-p256-sha256")
        .ok();
    for (line, printed) in [
        ("add b p256.pub", "not an Ed25519 key"),
        ("add ../b thief.pub", "expected a name"),
        ("revoke b", "has no machine b"),
    ] {
        assert!(
            fleet
                .run(&format!("machine {line}"))
                .failed(2)
                .contains(printed),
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
    for (keys, code, printed) in [
        (
            &*format!("key = 'thief.key'\npass = 'http://localhost:{web}/a'"),
            4,
            "issued for a different machine key",
        ),
        ("pass = 'thief.pub'", 4, "is not a pass"),
        ("public = 'ab'", 2, "dta machine public"),
        (
            "listen = '0.0.0.0:1883'",
            2,
            "authenticated as this machine",
        ),
    ] {
        fleet.configure("a.plant", keys);
        let output = fleet.run("tunnel --config a.plant.toml");
        assert!(
            output.code == code && output.stderr.contains(printed),
            "{output:?}"
        );
    }

    let verifier = fleet.run(
        "setup login --root . --self-signed --customer customer.toml --issuer https://localhost:1",
    );
    assert!(
        verifier.code != 0 && verifier.stderr.contains("for machine credentials"),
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
fn a_damaged_pass_or_an_absent_web_server_leaves_a_tunnel_its_last_good_pass() {
    let (_dta, fleet) = MachineFleet::with(&["broker", "a.plant"]);
    let [broker, mut sensor] = fleet.connect(None);
    let is_stale = |end: &TunnelEndpoint| {
        let metrics = end.get("/metrics");
        metrics.contains("stale{role=\"tunnel\"} 1")
            && metrics.contains("dta_degraded{condition=\"pass-stale\"")
    };
    let good = fleet.read("passes/a.plant.pass");
    let head = &good[..good.len() - 97];
    let others = fleet.read("passes/broker.pass");
    fleet.write(
        "passes/a.plant.pass",
        &format!("{head}{}", others.rsplit('/').next().unwrap()),
    );
    fleet.reload("a.plant", &sensor, "");
    wait_for("the complaint", || is_stale(&sensor));
    let damaged = fleet.read("passes/a.plant.pass");
    for (pass, is_degraded) in [(&good, false), (&damaged, true)] {
        fleet.write("passes/a.plant.pass", pass);
        sensor.process.signal(rustix::process::Signal::HUP);
        wait_for("the next read", || {
            sensor.get("/degraded").contains("pass-stale") == is_degraded
        });
    }
    // A restarted peer has no memory of the good pass.
    let _broker = fleet.restart("broker", broker);
    assert!(sensor.serves());

    let away = format!("pass = 'http://127.0.0.1:{}/a.plant.pass'", free_port());
    for keys in ["", &away] {
        fleet.change("a.plant", keys);
        sensor = fleet.restart("a.plant", sensor);
        assert!(sensor.serves() && is_stale(&sensor));
    }
    assert!(
        sensor
            .process
            .log()
            .contains("starting with the last good pass")
    );

    // The copy is of no use to another key.
    drop(sensor);
    fleet.change("a.plant", "key = 'broker.key'");
    let refused = fleet.run("tunnel --config a.plant.toml").failed(1);
    assert!(refused.contains("cannot fetch"), "{refused}");
}

#[test]
fn a_reload_takes_a_new_key_even_if_its_pass_is_shorter() {
    let (dta, fleet) = MachineFleet::with(&["broker", "a.plant"]);
    let renew_for = |days: u32| {
        fleet.write("policy.toml", &format!("permit_window_days = {days}"));
        let file = fleet.0.arg("policy.toml");
        dta.operator(&format!(
            "customer policy set plant-machines --file {file:?}"
        ))
        .ok();
        fleet.run("machine renew").ok();
    };
    renew_for(9);
    let [broker, sensor] = fleet.connect(None);
    fleet.run("request new-key --out new.key").ok();
    let added: serde_json::Value = fleet
        .run("machine add a.plant new.pub --json")
        .ok()
        .parse()
        .unwrap();
    renew_for(3);
    fleet.reload("a.plant", &sensor, "key = 'new.key'");
    wait_for("the new key", || {
        sensor.process.log().contains("loaded a new pass")
    });
    assert!(sensor.serves());
    assert!(
        broker
            .process
            .log()
            .contains(added["keyid"].as_str().unwrap())
    );
}

#[test]
fn one_peer_is_named_limited_and_denied_by_name_or_key_and_the_others_go_on() {
    let (_dta, fleet) = MachineFleet::with(&["broker", "a.plant", "b.plant"]);
    let [broker, lost] = fleet.connect(None);
    let other = fleet.start("b.plant", ("to", broker.port), "'broker'", None);
    let mut kept = other.dial();
    assert!(answers(&mut kept));
    let key = wire::keys::VerifyingKey::from_pem(&fleet.read("a.plant.pub"))
        .unwrap()
        .keyid();
    let names_it = |line: &str| line.contains("a.plant") && line.contains(&key);
    assert!(broker.process.log().lines().any(names_it));

    for denied in ["a.plant", &format!("key:{key}")] {
        let mut open = lost.dial();
        assert!(answers(&mut open));
        fleet.reload("broker", &broker, &format!("deny = ['{denied}']"));
        assert!(open.read(&mut [0]).is_err() && !lost.serves());
        assert!(answers(&mut kept) && other.serves());
        fleet.reload("broker", &broker, "deny = []");
    }
    broker.wait_for_refusal("denied");

    // A reload takes effect while the web server still holds the request of the one before.
    let web = TcpListener::bind("127.0.0.1:0").unwrap();
    let source = format!("pass = 'http://{}/'", web.local_addr().unwrap());
    fleet.reload("broker", &broker, &source);
    let _unanswered = web.accept().unwrap();
    fleet.reload("broker", &broker, "deny = ['a.plant']");
    assert!(!lost.serves());
    fleet.reload("broker", &broker, "deny = []");

    let mut held = [lost.dial(), lost.dial(), lost.dial()];
    assert!(held.iter_mut().all(answers));
    fleet.reload("broker", &broker, "max_connections_per_peer = 3");
    assert!(!lost.serves() && answers(&mut kept));
    broker.wait_for_refusal("peer-full");
    wait_for("a place for the other", || other.serves());
    drop(held);
    wait_for("a free place", || lost.serves());
}

#[test]
fn a_tunnel_does_not_take_its_own_identity_for_a_peer() {
    let (_dta, fleet) = MachineFleet::with(&["a.plant"]);
    let server = fleet.start("a.plant", ("listen", serve(echo)), "'*.plant'", None);
    let client = fleet.start("a.plant", ("to", server.port), "'*.plant'", None);
    assert!(!client.serves());
    client.wait_for_refusal("itself");
}

#[test]
fn only_a_clean_end_of_a_stream_is_passed_on_as_one() {
    let (_dta, fleet) = MachineFleet::with(&["broker", "a.plant"]);
    let (report, uploads) = std::sync::mpsc::channel();
    let server = serve(move |mut stream| {
        stream.write_all(b"?").unwrap();
        let upload = std::io::copy(&mut stream, &mut std::io::sink());
        report.send(upload.ok()).unwrap();
        let _ = stream.write_all(&vec![0; 4 << 20]);
    });
    let mut ends = vec![fleet.start("broker", ("listen", server), "'*.plant'", None)];
    ends.push(fleet.start("a.plant", ("to", ends[0].port), "'broker'", None));
    let begin = |sensor: &TunnelEndpoint| {
        let mut stream = sensor.dial();
        stream.read_exact(&mut [0]).unwrap();
        stream.write_all(b"first half").unwrap();
        stream
    };
    let download = |mut stream: TcpStream| std::io::copy(&mut stream, &mut std::io::sink()).ok();

    let whole = begin(&ends[1]);
    whole.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(
        (uploads.recv().unwrap(), download(whole)),
        (Some(10), Some(4 << 20))
    );

    for (at, name) in [(0, "broker"), (1, "a.plant")] {
        for signal in [Signal::TERM, Signal::KILL] {
            let cut = begin(&ends[1]);
            ends[at].process.signal(signal);
            assert_eq!(
                (uploads.recv().unwrap(), download(cut)),
                (None, None),
                "{name} {signal:?}"
            );
            let stopped = ends.remove(at);
            ends.insert(at, fleet.restart(name, stopped));
        }
    }
    // No answer must not look like an empty one.
    ends[0].process.kill();
    let stream = TcpStream::connect(("127.0.0.1", ends[1].port));
    assert_eq!(stream.ok().and_then(download), None);
    ends[1].wait_for_refusal("unreachable");
}

#[test]
fn renew_names_each_file_that_gives_no_good_pass_and_renews_the_others() {
    let (_dta, fleet) = MachineFleet::with(&["a", "b", "c", "d", "cut", "moved"]);
    let [a, b, c] = ["a", "b", "c"].map(|name| fleet.read(&format!("machines/{name}.machine")));
    let line = |text: &str, key: &str| {
        text.lines()
            .find(|line| line.starts_with(key))
            .unwrap()
            .to_owned()
    };
    // As an earlier release wrote it.
    let earlier = b.replace(&line(&b, "# machine"), "");
    let mut cut = fleet.read("machines/cut.machine");
    cut.truncate(cut.find("[current]").unwrap());
    fs::remove_file(fleet.0.path("machines/moved.machine")).unwrap();
    let damaged = c.replace(&line(&c, "share"), &line(&a, "share"));
    for (name, text) in [
        ("a.old", &a),
        ("a (copy)", &a),
        ("._a", &a),
        ("b", &earlier),
        ("b.old", &earlier),
        ("c", &damaged),
        ("cut", &cut),
    ] {
        fleet.write(&format!("machines/{name}.machine"), text);
    }
    let printed = fleet.run("machine renew --out fresh").failed(1);
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    for part in [
        "a.old.machine is the file of a",
        "a (copy).machine gets no pass",
        "b and b.old are copies",
        "the file of c is damaged",
        "the file of cut is damaged",
    ] {
        assert!(
            printed.contains(part) && !printed.contains("._a"),
            "{printed}"
        );
    }
    for name in ["a", "b", "d"] {
        assert!(
            fleet
                .read(&format!("fresh/{name}.pass"))
                .starts_with(&format!("dta-machine:{name}/"))
        );
    }
    assert!(
        ["a.old", "c"]
            .iter()
            .all(|name| !fleet.0.path(&format!("fresh/{name}.pass")).exists())
    );

    let before = ["c", "cut"].map(|name| fleet.read(&format!("passes/{name}.pass")));
    let printed = fleet.run("machine renew").failed(1);
    assert!(
        printed.contains("moved has a credential (pass) but no machine file"),
        "{printed}"
    );
    assert_eq!(
        ["c", "cut"].map(|name| fleet.read(&format!("passes/{name}.pass"))),
        before
    );
}

#[test]
#[ignore = "needs Mosquitto, and root for network namespaces"]
fn mosquitto_talks_between_two_network_namespaces() {
    let one = Dta::unlocked("one");
    let fleet = MachineFleet::of(&[&one]);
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
    assert_eq!(CommandOutput::from(script.output().unwrap()).ok(), "21.5\n");
}
