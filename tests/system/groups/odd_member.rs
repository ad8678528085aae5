//! One member of a group has a wrong or stale value of each setting in turn. The seed chooses the order and the member.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, Config, DayRange, IdentityHex, PermitDate, Source};
use rustix::process::Signal;
use serde_json::Value;

use crate::building::tunnel::Fleet;
use crate::common::Dta;
use crate::common::customer::{Customer, now};
use crate::common::login_site::LoginSite;
use crate::common::process::wait_for;
use crate::common::typed::says;
use crate::reshares::reshare_faults::Dice;

const USUAL: &str = "permit_window_days = 3";

#[derive(Clone, Copy, Debug)]
enum Wrong {
    Policy(&'static str),
    Suspended,
    Sealed,
    Frozen,
    Roles,
    Part,
    SigningKey,
}

/// Each with what `dta request key` says of it.
const MENDABLE: [(Wrong, &str); 8] = [
    (
        Wrong::Policy("permit_window_days = 1"),
        "has a permit window of 1, and the group of 3 days",
    ),
    (
        Wrong::Policy("permit_window_days = 3\noperations = [\"client-share\", \"server-share\"]"),
        "does not allow the operation `time-permit`",
    ),
    (
        Wrong::Policy("permit_window_days = 3\noperations = [\"time-permit\", \"server-share\"]"),
        "does not allow the operation `client-share`",
    ),
    (
        Wrong::Policy("permit_window_days = 3\nmax_batch = 1"),
        "gives 1 permit at once",
    ),
    (
        Wrong::Policy("ip_ranges = [\"192.0.2.0/24\"]"),
        "does not allow requests from",
    ),
    (Wrong::Suspended, "has suspended this customer"),
    (Wrong::Sealed, "is locked"),
    (Wrong::Frozen, "did not answer"),
];

/// These stay, so they come last and at one member. Each hides the one before it.
const LASTING: [(Wrong, &str); 3] = [
    (
        Wrong::Roles,
        "has not given the signing key the role `permit`",
    ),
    (Wrong::Part, "does not serve its pinned part"),
    (Wrong::SigningKey, "unknown-key"),
];

/// The login and a fleet of machines, each with a group of any 2 of the same 3 D-TAs.
struct World {
    site: LoginSite,
    three: Dta,
    fleet: Fleet,
}

#[test]
fn a_member_with_any_one_setting_wrong_fails_no_request_and_is_named() {
    let world = World::new();
    let mut dice = Dice::new();
    let mut below = |bound: usize| usize::try_from(dice.below(bound as u64)).unwrap();
    let mut left = MENDABLE.to_vec();
    let mut turns = Vec::new();
    while !left.is_empty() {
        turns.push((left.swap_remove(below(left.len())), below(3)));
    }
    let last = below(3);
    turns.extend(LASTING.map(|setting| (setting, last)));

    world.a_generous_member_raises_no_limit(world.members()[last]);
    let config = Config::load(&world.site.path("customer.toml")).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _over = Raise(&is_over);
        scope.spawn(|| keep_asking(config, &is_over));
        for (turn, ((wrong, said), member)) in turns.into_iter().enumerate() {
            let odd = world.members()[member];
            println!("{wrong:?} at {}", odd.name);
            world.spoil(odd, wrong);
            world.serves_a_new_user(&format!("user-{turn}"));
            world.names(odd, said);
            world.renews_the_passes(odd, wrong);
            world.mend(odd, wrong);
        }
    });
}

/// Ends the load when the test ends, also by a failure.
struct Raise<'a>(&'a AtomicBool);

impl Drop for Raise<'_> {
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
                .client_share(&people[0], None, Source::All)
                .await
                .unwrap();
            let day = DayRange {
                from: day(2),
                days: 1,
            };
            client
                .time_permits(&people, day, None, Source::All)
                .await
                .unwrap();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
}

fn day(ahead: u64) -> PermitDate {
    PermitDate::from_unix_seconds(now() + ahead * 86_400).unwrap()
}

impl World {
    fn new() -> Self {
        let site = LoginSite::start();
        let three = LoginSite::found_dta("three");
        let members = [&site.dtas[0], &site.dtas[1], &three];
        let section = site.customer.section(&three);
        let share = site.customer.arg("etc/dta/login/server-share");
        site.customer.split(
            &members,
            &format!("--threshold 2 --add {section:?} --server-share {share:?}"),
        );
        site.configure("verifier", "customer = '../../../customer.toml'");
        let fleet = Fleet(Customer::of(&members, "plant-machines"));
        fleet.0.split(&members, "--threshold 2 --new");
        // A command that waited for a frozen member would never end.
        fleet
            .0
            .sh("sed -i '1i timeout_seconds = 3600\\ndeadline_seconds = 3600' customer.toml")
            .ok();
        for name in ["a.plant", "b.plant"] {
            fleet.add(name);
        }
        let world = Self { site, three, fleet };
        for member in world.members() {
            world.set_policy(member, USUAL);
        }
        world.reload();
        world
    }

    fn members(&self) -> [&Dta; 3] {
        [&self.site.dtas[0], &self.site.dtas[1], &self.three]
    }

    fn customers(&self) -> [&Customer; 2] {
        [&self.site.customer, &self.fleet.0]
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
        self.site.verifier.as_ref().unwrap().signal(Signal::HUP);
    }

    fn spoil(&self, odd: &Dta, wrong: Wrong) {
        match wrong {
            Wrong::Policy(policy) => self.set_policy(odd, policy),
            Wrong::Suspended => self.operate(odd, "dta customer suspend $C"),
            Wrong::Sealed => drop(odd.operator("lock").ok()),
            Wrong::Frozen => odd.proxy.as_ref().unwrap().signal(Signal::STOP),
            Wrong::Roles => self
                .customers()
                .into_iter()
                .for_each(|customer| self.change_signing_key(customer, odd)),
            Wrong::Part => self.operate(odd, "dta customer retire $C k2 --yes k2 --force"),
            Wrong::SigningKey => {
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
    fn change_signing_key(&self, customer: &Customer, odd: &Dta) {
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

    fn mend(&self, odd: &Dta, wrong: Wrong) {
        match wrong {
            Wrong::Policy(_) => self.set_policy(odd, USUAL),
            Wrong::Suspended => self.operate(odd, "dta customer resume $C"),
            Wrong::Sealed => odd.unlock(&[1]),
            Wrong::Frozen => odd.proxy.as_ref().unwrap().signal(Signal::CONT),
            Wrong::Roles | Wrong::Part | Wrong::SigningKey => return,
        }
        self.reload();
        wait_for("all three", || self.site.json("user status")["spare"] == 1);
    }

    fn a_generous_member_raises_no_limit(&self, generous: &Dta) {
        self.set_policy(generous, "permit_window_days = 9");
        says(self.fleet.run("request key").ok(), "1 more may be away");
        self.renew();
        self.set_policy(generous, USUAL);
    }

    fn serves_a_new_user(&self, name: &str) {
        self.site.enrolled(name);
        self.site.log_in(name, "pin").ok();
        let end = day(3);
        self.reload();
        wait_for("permits for three days", || {
            let status = self.site.run("user status").stdout;
            let stock = status.lines().find(|line| line.starts_with("permits"));
            // Midnight may pass meanwhile.
            stock.is_some_and(|line| {
                [end, day(3)]
                    .iter()
                    .any(|day| line.contains(&format!("until {day}")))
            })
        });
    }

    fn names(&self, odd: &Dta, said: &str) {
        let ran = self.site.run("request key --json");
        let report: Value = serde_json::from_str(&ran.stdout).unwrap();
        let [failed] = &report["failed"].as_array().unwrap()[..] else {
            panic!("{report}");
        };
        assert!(
            ran.code != 0 && report["spare"] == 0 && failed["dta"] == odd.name,
            "{report}"
        );
        says(failed["error"].as_str().unwrap(), said);
        wait_for("the verifier to name it", || {
            let status = self.site.json("user status");
            let why = status["dtas"][&odd.name].as_str();
            // Only a verdict on its offer has the same words as `dta request key`.
            let has_an_offer = report["dtas"].as_array().unwrap().len() == 3;
            status["spare"] == 0 && why.is_some_and(|why| why.contains(said) || !has_an_offer)
        });
    }

    fn renews_the_passes(&self, odd: &Dta, wrong: Wrong) {
        let is_harmless =
            matches!(wrong, Wrong::Policy(policy) if policy.contains("[\"time-permit"));
        let notes = self.renew();
        assert!(
            is_harmless || notes.contains(&format!("note: D-TA {}", odd.name)),
            "{notes}"
        );
    }

    /// Returns the notes.
    fn renew(&self) -> String {
        let last_day = day(2);
        let ran = self.fleet.run("machine renew --json");
        let notes = ran.stderr.clone();
        let report: Value = serde_json::from_str(&ran.ok()).unwrap();
        let is_last_day = |day: &PermitDate| report["last_day"] == day.to_string();
        assert!(
            report["renewed"] == 2 && [last_day, day(2)].iter().any(is_last_day),
            "{report}"
        );
        notes
    }
}
