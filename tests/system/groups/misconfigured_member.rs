//! One member of a group has a wrong or stale value of each setting in turn. The seed chooses the order and the member.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, Config, DayRange, DtaSelection, IdentityHex, PermitDate};
use rustix::process::Signal;
use serde_json::Value;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, now};
use crate::common::login_instance::LoginInstance;
use crate::common::process::wait_for;
use crate::common::shell_commands::assert_contains;
use crate::developers::tunnel::MachineFleet;
use crate::reshares::reshare_faults::SeededRng;

const USUAL: &str = r#"permit_window_days = 3
operations = ["client-share", "server-share", "time-permit"]
max_batch = 31000
ip_ranges = []"#;

#[derive(Clone, Copy, Debug)]
enum Misconfiguration {
    Policy(&'static str),
    Suspended,
    Sealed,
    Frozen,
    Roles,
    Part,
    SigningKey,
}

/// The misconfigurations that can be fixed, each with what `dta request key` says of it.
const FIXABLE: [(Misconfiguration, &str); 8] = [
    (
        Misconfiguration::Policy("permit_window_days = 1"),
        "has a permit window of 1, but the group has 3 days",
    ),
    (
        Misconfiguration::Policy(
            "permit_window_days = 3\noperations = [\"client-share\", \"server-share\"]",
        ),
        "does not allow the operation `time-permit`",
    ),
    (
        Misconfiguration::Policy(
            "permit_window_days = 3\noperations = [\"time-permit\", \"server-share\"]",
        ),
        "does not allow the operation `client-share`",
    ),
    (
        Misconfiguration::Policy("permit_window_days = 3\nmax_batch = 1"),
        "issues 1 permit at once",
    ),
    (
        Misconfiguration::Policy("ip_ranges = [\"192.0.2.0/24\"]"),
        "does not allow requests from",
    ),
    (Misconfiguration::Suspended, "has suspended this customer"),
    (Misconfiguration::Sealed, "is locked"),
    (Misconfiguration::Frozen, "did not answer"),
];

/// These stay, so they come last and at one member. Each hides the one before it.
const PERMANENT: [(Misconfiguration, &str); 3] = [
    (
        Misconfiguration::Roles,
        "has not given the signing key the role `permit`",
    ),
    (
        Misconfiguration::Part,
        "does not serve its pinned threshold share",
    ),
    (Misconfiguration::SigningKey, "unknown-key"),
];

/// The login and a fleet of machines, each with a group of any 2 of the same 3 D-TAs.
struct GroupFixture {
    instance: LoginInstance,
    three: Dta,
    fleet: MachineFleet,
}

#[test]
fn a_member_with_any_one_setting_wrong_fails_no_request_and_is_named() {
    let world = GroupFixture::new();
    let mut rng = SeededRng::new();
    let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
    let mut left = FIXABLE.to_vec();
    let mut turns = Vec::new();
    while !left.is_empty() {
        turns.push((left.swap_remove(below(left.len())), below(3)));
    }
    let last = below(3);
    turns.extend(PERMANENT.map(|setting| (setting, last)));

    world.a_generous_member_raises_no_limit(world.members()[last]);
    let config = Config::load(&world.instance.path("customer.toml")).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _over = StopLoadOnDrop(&is_over);
        scope.spawn(|| keep_asking(config, &is_over));
        for (turn, ((wrong, printed), member)) in turns.into_iter().enumerate() {
            let odd = world.members()[member];
            println!("{wrong:?} at {}", odd.name);
            world.spoil(odd, wrong);
            world.serves_a_new_user(&format!("user-{turn}"));
            world.names(odd, printed);
            world.renews_the_passes(odd, wrong);
            world.repair(odd, wrong);
        }
    });
}

/// Ends the load when the test ends, also by a failure.
struct StopLoadOnDrop<'a>(&'a AtomicBool);

impl Drop for StopLoadOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A customer's server that asks for shares, and for permits as far ahead as the group gives them.
fn keep_asking(config: Config, is_over: &AtomicBool) {
    let people = [1, 2].map(|byte| IdentityHex::from_bytes([byte; 32]));
    let client = Client::new(config).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        while !is_over.load(Ordering::Relaxed) {
            client
                .client_share(&people[0], None, DtaSelection::All)
                .await
                .unwrap();
            let day = DayRange {
                from: day(2),
                days: 1,
            };
            client
                .time_permits(&people, day, None, DtaSelection::All)
                .await
                .unwrap();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
}

fn day(ahead: u64) -> PermitDate {
    PermitDate::from_unix_seconds(now() + ahead * 86_400).unwrap()
}

impl GroupFixture {
    fn new() -> Self {
        let instance = LoginInstance::start();
        let three = LoginInstance::unlocked_dta("three");
        let members = [&instance.dtas[0], &instance.dtas[1], &three];
        let section = instance.customer.section(&three);
        let share = instance.customer.arg("etc/dta/login/server-share");
        instance.customer.split(
            &members,
            &format!("--threshold 2 --add {section:?} --server-share {share:?}"),
        );
        instance.configure("verifier", "customer = '../../../customer.toml'");
        let fleet = MachineFleet(TestCustomer::register(&members, "plant-machines"));
        fleet.0.split(&members, "--threshold 2 --new");
        // A command that waited for a frozen member would never end.
        fleet
            .0
            .sh("sed -i '1i timeout_seconds = 3600\\ndeadline_seconds = 3600' customer.toml")
            .ok();
        for name in ["a.plant", "b.plant"] {
            fleet.add(name);
        }
        let world = Self {
            instance,
            three,
            fleet,
        };
        for member in world.members() {
            world.set_policy(member, USUAL);
        }
        world.reload();
        world
    }

    fn members(&self) -> [&Dta; 3] {
        [&self.instance.dtas[0], &self.instance.dtas[1], &self.three]
    }

    fn customers(&self) -> [&TestCustomer; 2] {
        [&self.instance.customer, &self.fleet.0]
    }

    /// Runs an operator's script for each customer, whose name is `$C`.
    fn operate(&self, dta: &Dta, script: &str) {
        for customer in self.customers() {
            dta.sh(&format!("C={}; {script}", customer.name)).ok();
        }
    }

    fn set_policy(&self, dta: &Dta, policy: &str) {
        self.operate(
            dta,
            &format!("echo '{policy}' >policy; dta customer policy set $C --file policy"),
        );
    }

    /// Without it, the verifier would ask again only after a minute.
    fn reload(&self) {
        self.instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    }

    fn spoil(&self, odd: &Dta, wrong: Misconfiguration) {
        match wrong {
            Misconfiguration::Policy(policy) => self.set_policy(odd, policy),
            Misconfiguration::Suspended => self.operate(odd, "dta customer suspend $C"),
            Misconfiguration::Sealed => drop(odd.operator("lock").ok()),
            Misconfiguration::Frozen => odd.proxy.as_ref().unwrap().signal(Signal::STOP),
            Misconfiguration::Roles => self
                .customers()
                .into_iter()
                .for_each(|customer| self.change_signing_key(customer, odd)),
            Misconfiguration::Part => self.operate(
                odd,
                "dta customer retire $C k2 --yes k2 --force --even-if-in-use",
            ),
            Misconfiguration::SigningKey => {
                for customer in self.customers() {
                    let key =
                        client::config::read_signing_key(&customer.path("customer.key")).unwrap();
                    let keyid = key.verifying_key().keyid();
                    odd.operator(&format!(
                        "customer key revoke {:?} {keyid:?}",
                        customer.name
                    ))
                    .ok();
                }
            }
        }
    }

    /// The odd member gives the new key one role too few.
    fn change_signing_key(&self, customer: &TestCustomer, odd: &Dta) {
        customer.sh("dta request new-key --out next.key").ok();
        for dta in self.members() {
            let roles = [
                "--role=permit",
                "--role=enrol",
                "--role=revoke",
                "--role=server-share",
            ];
            customer
                .add_key(
                    dta,
                    &customer.arg("next.pub"),
                    &roles[usize::from(dta.name == odd.name)..],
                )
                .ok();
        }
        customer.sh("mv next.key customer.key").ok();
    }

    fn repair(&self, odd: &Dta, wrong: Misconfiguration) {
        match wrong {
            Misconfiguration::Policy(_) => self.set_policy(odd, USUAL),
            Misconfiguration::Suspended => self.operate(odd, "dta customer resume $C"),
            Misconfiguration::Sealed => odd.unlock(&[1]),
            Misconfiguration::Frozen => odd.proxy.as_ref().unwrap().signal(Signal::CONT),
            Misconfiguration::Roles | Misconfiguration::Part | Misconfiguration::SigningKey => {
                return;
            }
        }
        self.reload();
        wait_for("all three", || self.instance.json("status")["spare"] == 1);
    }

    fn a_generous_member_raises_no_limit(&self, generous: &Dta) {
        self.set_policy(generous, "permit_window_days = 9");
        assert_contains(
            self.fleet.run("request key").ok(),
            "tolerates 1 more outage",
        );
        self.renew();
        self.set_policy(generous, USUAL);
    }

    fn serves_a_new_user(&self, name: &str) {
        self.instance.add_enrolled_user(name);
        self.instance.log_in(name, "pin").ok();
        let end = day(3);
        self.reload();
        wait_for("permits for three days", || {
            let status = self.instance.run("status").stdout;
            let stock = status.lines().find(|line| line.starts_with("permits"));
            // Midnight may pass meanwhile.
            stock.is_some_and(|line| {
                [end, day(3)]
                    .iter()
                    .any(|day| line.contains(&format!("until {day}")))
            })
        });
    }

    fn names(&self, odd: &Dta, printed: &str) {
        let output = self.instance.run("request key --json");
        let report: Value = serde_json::from_str(&output.stdout).unwrap();
        let [failed] = &report["failed"].as_array().unwrap()[..] else {
            panic!("{report}");
        };
        assert!(
            output.code != 0 && report["spare"] == 0 && failed["dta"] == odd.name,
            "{report}"
        );
        assert_contains(failed["error"].as_str().unwrap(), printed);
        wait_for("the verifier to name it", || {
            let status = self.instance.json("status");
            let why = status["dtas"][&odd.name].as_str();
            // Only a verdict on its offer has the same words as `dta request key`.
            let has_an_offer = report["dtas"].as_array().unwrap().len() == 3;
            status["spare"] == 0 && why.is_some_and(|why| why.contains(printed) || !has_an_offer)
        });
    }

    fn renews_the_passes(&self, odd: &Dta, wrong: Misconfiguration) {
        let is_harmless =
            matches!(wrong, Misconfiguration::Policy(policy) if policy.contains("[\"time-permit"));
        let notes = self.renew();
        assert!(
            is_harmless || notes.contains(&format!("note: D-TA {}", odd.name)),
            "{notes}"
        );
    }

    /// Returns the notes.
    fn renew(&self) -> String {
        let last_day = day(2);
        let output = self.fleet.run("machine renew --json");
        let notes = output.stderr.clone();
        let report: Value = serde_json::from_str(&output.ok()).unwrap();
        let is_last_day = |day: &PermitDate| report["last_day"] == day.to_string();
        assert!(
            report["renewed"] == 2 && [last_day, day(2)].iter().any(is_last_day),
            "{report}"
        );
        notes
    }
}
