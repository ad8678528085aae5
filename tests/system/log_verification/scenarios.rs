//! A login and a shop share their D-TAs through a seeded mix of ordinary events. None raises an alarm, and what is planted
//! afterwards is found.

use rustix::process::Signal;

use super::*;
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::login_machine::LoginMachine;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::wait_for;
use crate::reshares::reshare_faults::SeededRng;
use crate::storage::backup::{lose_the_disk, restore};

type OrdinaryEvent = (&'static str, fn(&mut LogScenario));

const EVENTS: [OrdinaryEvent; 12] = [
    ("a killed verifier", |life| life.instance.start_verifier()),
    ("a killed authority", LogScenario::kill_an_authority),
    (
        "a member away, and retries",
        LogScenario::do_without_a_proxy,
    ),
    ("a second verifier", LogScenario::use_a_second_verifier),
    ("a ticket", LogScenario::redeem_a_ticket),
    ("a command with the login's key", LogScenario::run_a_command),
    ("a split", LogScenario::split),
    ("new signing keys", LogScenario::replace_the_keys),
    ("an archived shard", LogScenario::archive),
    ("a restored login", LogScenario::restore_the_login),
    ("a restored D-TA", |life| life.restore_a_dta(true)),
    ("a lost log", |life| life.restore_a_dta(false)),
];

#[derive(Clone, Copy)]
enum PlantedAttack {
    Nothing,
    Fork,
    Theft,
}

struct LogScenario {
    instance: LoginInstance,
    shop: TestCustomer,
    third: Option<Dta>,
    users: u32,
    rng: SeededRng,
}

impl LogScenario {
    fn begin(has_postgres: bool) -> Self {
        let instance = LoginInstance::prepare("https")
            .with_postgres(has_postgres)
            .running();
        let shop = TestCustomer::register(&instance.dtas.each_ref(), "shop");
        let roles = ["enrol", "permit", "server-share", "revoke", "ticket"];
        shop.sh("dta request new-key --out all.key").ok();
        for dta in &instance.dtas {
            shop.add_key(
                dta,
                &shop.arg("all.pub"),
                &roles.map(|role| ["--role", role]).concat(),
            )
            .ok();
        }
        shop.sh("sed -i s/customer.key/all.key/ customer.toml; dta request log --declare")
            .ok();
        Self {
            instance,
            shop,
            third: None,
            users: 0,
            rng: SeededRng::new(),
        }
    }

    fn dtas(&self) -> impl Iterator<Item = &Dta> {
        self.instance.dtas.iter().chain(&self.third)
    }

    fn any_dta(&mut self) -> &mut Dta {
        &mut self.instance.dtas[self.rng.below(2) as usize]
    }

    /// Without the reload, the verifier would ask its D-TAs again only after a minute.
    fn wake_until(&self, what: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        let mut status = Value::Null;
        wait_for(what, || {
            self.instance.verifier.as_ref().unwrap().signal(Signal::HUP);
            std::thread::sleep(std::time::Duration::from_millis(200));
            let printed = self.instance.run("status --json").stdout;
            status = printed.parse().unwrap_or_default();
            println!(
                "waiting for {what}: {} {}",
                status["reason"], status["dtas"]
            );
            is_so(&status)
        });
        status
    }

    fn work(&mut self) {
        self.wake_until("the D-TAs", |status| {
            let dtas = status["dtas"].as_object();
            status["reason"].is_null() && dtas.is_some_and(|all| all.values().all(Value::is_null))
        });
        self.users += 1;
        let name = format!("user{}", self.users);
        self.instance.add_enrolled_user(&name);
        self.shop.fetch().ok();
        if self.rng.below(2) == 0 {
            self.instance.run(&format!("user revoke {name} --all")).ok();
            self.shop
                .request(&format!("revoke --identity {:?}", new_identity()))
                .ok();
        }
    }

    fn kill_an_authority(&mut self) {
        let dta = self.any_dta();
        dta.authority = None;
        dta.start_authority();
        dta.unlock(&[1]);
    }

    fn do_without_a_proxy(&mut self) {
        self.instance.dtas[1].proxy = None;
        assert_ne!(self.shop.fetch().code, 0);
        self.instance
            .run(&format!("user revoke user{} --all", self.users));
        self.instance.dtas[1].start_proxy();
    }

    fn use_a_second_verifier(&mut self) {
        if self.instance.postgres.is_none() {
            return self.instance.start_portal();
        }
        let two = LoginMachine::join(&self.instance, "two");
        self.instance.add_enrolled_user("far");
        two.run(&self.instance, "user revoke far --all").ok();
        assert_eq!(
            TestPortalClient::at(&self.instance, two.port)
                .get("/health")
                .status,
            200
        );
        drop(two);
        // For three minutes after its last report, a verifier that is gone holds a new signing key back.
        let later = "UPDATE verifier SET seen_at = seen_at - 600";
        self.instance.cluster().sql("login", later);
    }

    fn redeem_a_ticket(&mut self) {
        let script = format!(
            "recipient=$(dta request new-device-key --out device.hpke | grep -o '[0-9a-f]\\{{64\\}}')
             dta request ticket --identity {0} --recipient $recipient --out tickets
             mkdir device; cp *.pem device; grep -v key_file customer.toml >device/customer.toml
             dta request client-share --config device/customer.toml --identity {0} --ticket tickets --device-key device.hpke",
            new_identity()
        );
        self.shop.sh(&script).ok();
    }

    /// With a verifier to note the request, and without one.
    fn run_a_command(&mut self) {
        let line = format!("request server-share --config {ETC}/customer.toml");
        self.instance.run(&line).ok();
        self.instance.verifier.take().unwrap().terminate();
        self.instance.run(&line).ok();
        self.instance.start_verifier();
    }

    fn split(&mut self) {
        let instance = &self.instance;
        let third = LoginInstance::unlocked_dta("three");
        let key = format!("{ETC}/customer.key");
        let customer = &instance.customer;
        // The split goes by `customer.toml`, which therefore becomes the verifier's own.
        customer
            .sh(&format!(
                "cp {key} customer.key; openssl pkey -in {key} -pubout -out customer.pub"
            ))
            .ok();
        instance.configure("verifier", "customer = '../../../customer.toml'");
        customer
            .sh(&format!(
                "sed -i 's,^key_file.*,key_file = \"{key}\",' customer.toml"
            ))
            .ok();
        self.instance.start_verifier();
        let instance = &self.instance;
        let section = self.instance.customer.section(&third);
        let split = |flags: &str| instance.run(&format!("request split --no-wait --json {flags}"));
        let ordered = split(&format!(
            "--threshold 2 --add {section} --server-share {ETC}/server-share"
        ));
        let order: Value = ordered
            .stdout
            .parse()
            .unwrap_or_else(|_| panic!("{ordered:?}"));
        instance.customer.all_join(
            &[&instance.dtas[0], &instance.dtas[1], &third],
            order["words"].as_str().unwrap(),
        );
        split("").ok();
        instance
            .customer
            .sh(&format!(
                "sed 's,{ETC}/,,; s,^ca_file = \",&../../../,' customer.toml >{ETC}/customer.toml"
            ))
            .ok();
        instance.configure("verifier", "customer = 'customer.toml'");
        self.third = Some(third);
        self.instance.start_verifier();
    }

    fn replace_the_keys(&mut self) {
        let instance = &self.instance;
        for (customer, config) in [
            (&instance.customer, format!("{ETC}/customer.toml")),
            (&self.shop, "customer.toml".to_owned()),
        ] {
            customer.sh(&format!("dta request new-key --out next.key; mkdir orders
                dta request sign-key --config {config} --key next.pub --out orders $(printf -- '--role %s ' enrol permit server-share revoke)
                ")).ok();
            for dta in self
                .dtas()
                .filter(|dta| customer.name == "login" || dta.name != "three")
            {
                let order = format!("{}/{}-*", customer.arg("orders"), dta.name);
                dta.sh(&format!(
                    "dta customer key add {} --signed-by {order}",
                    customer.name
                ))
                .ok();
            }
        }
        instance
            .customer
            .sh(&format!("cp next.key {ETC}/customer.key"))
            .ok();
        // The shop goes on with both of its keys.
        self.shop.sh("sed s/all.key/next.key/ customer.toml >next.toml; dta request log --config next.toml --declare; dta request server-share --config next.toml").ok();
        self.instance.start_verifier();
    }

    /// The shard is too young for the authority to start without it, so it returns once all have read past its gap.
    fn archive(&mut self) {
        let at = self.rng.below(2) as usize;
        self.instance.dtas[at].close_a_shard();
        self.instance.dtas[at].archive();
        self.work();
        assert_eq!(self.compared()["found"], 0);
        assert_eq!(self.shop.statement("").0, 0);
        self.instance.dtas[at]
            .sh("mv archive/* state/audit/shards")
            .ok();
    }

    fn restore_the_login(&mut self) {
        self.instance.run("backup --out night.db").ok();
        self.work();
        self.instance.verifier = None;
        self.instance.empty_postgres();
        self.instance
            .run("restore night.db --root . --discard-restrictions")
            .ok();
        self.instance.start_verifier();
    }

    fn restore_a_dta(&mut self, has_its_log: bool) {
        let dta = self.any_dta();
        dta.sh("rm -rf night.backup saved; dta backup --out night.backup")
            .ok();
        lose_the_disk(dta);
        let saved = dta.arg("saved");
        let name = dta.name.clone();
        let log: &[&str] = if has_its_log {
            &["--audit", &saved]
        } else {
            &["--log-is-lost"]
        };
        restore(dta, "night.backup", log).ok();
        dta.start_authority();
        dta.unlock_accepting_any_log();
        if !has_its_log {
            self.instance
                .run(&format!("login accept-log --root . --dta {name} --yes"))
                .ok();
            self.shop
                .request(&format!("accept-log --dta {name:?} --yes"))
                .ok();
            // The memory of the split's command.
            self.instance
                .run(&format!("request accept-log --dta {name} --yes"));
        }
    }

    /// Has the verifier read all logs to their ends, which the last policy's event shows. Returns what it has found.
    fn compared(&self) -> Value {
        let changes = || {
            self.instance
                .run("user events --last 1000")
                .ok()
                .matches("last.example")
                .count()
        };
        let before = changes();
        for dta in self.dtas() {
            dta.sh("echo \"origins = ['https://x$RANDOM.last.example']\" >policy; dta customer policy set login --file policy").ok();
            dta.wait_for_checkpoint();
        }
        let all = before + self.dtas().count();
        self.wake_until("the comparison", |status| {
            changes() >= all && status["logs"]["unchecked"] == serde_json::json!({})
        });
        self.instance.json("status")["logs"].take()
    }
}

fn live(mut events: Vec<OrdinaryEvent>, has_postgres: bool, plant: PlantedAttack) {
    let mut scenario = LogScenario::begin(has_postgres);
    scenario.work();
    while !events.is_empty() {
        let (name, event) = events.swap_remove(scenario.rng.below(events.len() as u64) as usize);
        println!("{name}");
        event(&mut scenario);
        scenario.work();
    }
    assert_eq!(scenario.compared()["found"], 0);
    assert_eq!(scenario.shop.statement("").0, 0);
    assert!(
        !scenario
            .instance
            .run("user events --last 1000")
            .ok()
            .contains("unknown-request")
    );
    let at = scenario.rng.below(2) as usize;
    match plant {
        PlantedAttack::Nothing => return,
        PlantedAttack::Theft => {
            let read = |path| {
                wire::keys::SigningKey::from_pem(&std::fs::read_to_string(path).unwrap()).unwrap()
            };
            scenario.instance.customer.key = read(scenario.instance.path(ETC).join("customer.key"));
            scenario.shop.key = read(scenario.shop.path("all.key"));
            scenario
                .instance
                .customer
                .request_as_attacker(&scenario.instance.dtas[at]);
            scenario
                .shop
                .request_as_attacker(&scenario.instance.dtas[at]);
            assert_eq!(scenario.compared()["found"], 1);
        }
        PlantedAttack::Fork => {
            scenario.instance.dtas[at].snapshot();
            scenario.instance.dtas[at].unlock(&[1]);
            scenario.work();
            scenario.compared();
            scenario.shop.request("log").ok();
            scenario.instance.dtas[at].fork();
            let name = &scenario.instance.dtas[at].name;
            scenario.wake_until("the refusal", |status| {
                status["logs"]["unchecked"][name]["is_refused"] == true
            });
        }
    }
    scenario.shop.request("log").failed(4);
}

/// The gate's four lives share the events between them.
fn quarter(number: usize) -> Vec<OrdinaryEvent> {
    EVENTS.into_iter().skip(number).step_by(4).collect()
}

#[test]
fn a_first_ordinary_life_raises_no_alarm() {
    live(quarter(0), false, PlantedAttack::Nothing);
}

#[test]
fn a_second_ordinary_life_raises_no_alarm() {
    live(quarter(1), false, PlantedAttack::Nothing);
}

#[test]
fn after_an_ordinary_life_a_fork_is_found() {
    live(quarter(2), false, PlantedAttack::Fork);
}

#[test]
fn after_an_ordinary_life_an_attacker_is_found() {
    live(quarter(3), true, PlantedAttack::Theft);
}

#[test]
#[ignore = "slow"]
fn lives_with_every_event_raise_only_true_alarms() {
    for has_postgres in [false, true] {
        for plant in [
            PlantedAttack::Theft,
            PlantedAttack::Nothing,
            PlantedAttack::Fork,
            PlantedAttack::Nothing,
        ] {
            live(EVENTS.to_vec(), has_postgres, plant);
        }
    }
}
