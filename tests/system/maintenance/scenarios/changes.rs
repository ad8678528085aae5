//! If `dta doctor` passes the backup and the off-site backup, the latter restores every key, customer and holder.
//!
//! A scenario is a random order of the operators' commands. After each, the off-site backup may succeed, fail or have
//! begun too early. At a random moment the machine is destroyed, and the scenario goes on with the D-TA that is
//! restored from the off-site backup. That machine is destroyed too, after the last command.

use std::cell::OnceCell;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum ScenarioEvent {
    AddCustomer,
    Suspend,
    SetPolicy,
    RotateKey,
    RetireKey,
    AddSigningKey,
    RevokeSigningKey,
    Reshare,
    AddHsm,
    RemoveHsm,
    Split,
    FinishSplit,
    Renew,
}

/// The events of a sequence need each other, and keep their order.
const EVENT_SEQUENCES: [&[ScenarioEvent]; 6] = {
    use ScenarioEvent::*;
    [
        &[AddCustomer, AddSigningKey, RevokeSigningKey, SetPolicy],
        &[AddCustomer, RotateKey, RetireKey, Suspend],
        &[AddCustomer, Split, FinishSplit],
        &[AddHsm, RemoveHsm],
        &[Reshare],
        &[Renew],
    ]
};

const SPARE: &str = "--hsm-socket $(realpath ../spare/run/dta/spare/hsm.sock)";

/// A scenario, with the other machines that its events need.
struct ChangeScenario {
    /// The other member of a split.
    west: OnceCell<DeployedMachine>,
    /// Another HSM, which outlives the D-TA's machine.
    spare: DeployedMachine,
    scenario: LossScenario,
}

#[test]
fn whenever_the_doctor_passes_the_off_site_backup_restores_every_key_customer_and_holder() {
    let mut rng = SeededRng::new();
    // In the gate, two short lives share the chapters.
    let (rounds, length) = if is_long_run() {
        (50, EVENT_SEQUENCES.len())
    } else {
        (1, EVENT_SEQUENCES.len() / 2)
    };
    for _ in 0..rounds {
        let mut chapters = EVENT_SEQUENCES;
        chapters.sort_by_cached_key(|_| rng.below(1_000));
        for scenario in chapters.chunks(length) {
            live(scenario.concat(), &mut rng);
        }
    }
}

fn live(events: Vec<ScenarioEvent>, rng: &mut SeededRng) {
    let fatal = rng.below(events.len() as u64);
    let last = events.len() as u64 - 1;

    let mut story = ChangeScenario::begin();
    let mut is_copied = true;
    let mut is_backed_up = true;
    for (moment, event) in (0..).zip(events) {
        println!("{event:?}");
        let fate = rng.below(4);
        if fate == 0 {
            story.scenario.east.begin_copy();
            is_copied = is_backed_up;
        }

        story.undergo(event);
        if event != ScenarioEvent::Renew {
            use ScenarioEvent::{AddCustomer, FinishSplit, RotateKey, Split};
            // The customer finishes a split, and these machines have no timer.
            is_backed_up = event != FinishSplit;
            // These wait for their copy, but a copy that began earlier then records its own backup.
            is_copied = fate != 0 && [AddCustomer, RotateKey, Split].contains(&event);
        }

        match fate {
            0 => story.scenario.east.end_copy(),
            1 => println!("  the copy fails"),
            _ => {
                story.scenario.east.copy();
                is_copied = is_backed_up;
            }
        }
        let level = |is_ok| if is_ok { "ok" } else { "fail" };
        assert_eq!(
            story.scenario.east.upkeep(),
            [is_backed_up, is_copied].map(level)
        );

        if moment == fatal || moment == last {
            story.destroy_and_restore(rng.below(2) == 0);
            is_backed_up = true;
            is_copied = true;
        }
    }
}

impl ChangeScenario {
    fn begin() -> Self {
        let scenario = LossScenario::begin(ScenarioSets::Unlock);
        Self {
            west: OnceCell::new(),
            spare: scenario.world.machine("spare", "spare"),
            scenario,
        }
    }

    fn west(&self) -> &DeployedMachine {
        self.west.get_or_init(|| self.scenario.world.dta("west"))
    }

    fn undergo(&mut self, event: ScenarioEvent) {
        let name = format!("shop{}", self.scenario.customers);
        let key = keys(self.scenario.quorum());

        let script = match event {
            ScenarioEvent::AddCustomer => return self.scenario.add_customer(),
            ScenarioEvent::Suspend => format!("dta customer suspend {name}"),
            ScenarioEvent::SetPolicy => format!("echo 'max_batch = 7' >policy; dta customer policy set {name} --file policy"),
            ScenarioEvent::RotateKey => format!("dta customer rotate {name}"),
            ScenarioEvent::RetireKey => format!("dta customer retire {name} k1 --yes k1 --even-if-in-use"),
            ScenarioEvent::AddSigningKey => format!(
                "cd ../{name}; dta request new-key --out next.key; dta request sign-key --key next.pub --role permit
                 dta customer key add {name} --signed-by *.key-order"
            ),
            ScenarioEvent::RevokeSigningKey => format!(
                "dta customer key revoke {name} -- $(dta customer show {name} --json | jq -r '.signing_keys[0].keyid')"
            ),
            ScenarioEvent::Reshare => {
                self.scenario.run("cd ..; dta holder new heir --passphrase-file pass");
                self.scenario.holders[2] = "heir";
                return self.scenario.reshare(2);
            }
            ScenarioEvent::AddHsm => {
                self.start_spare();
                format!("dta hsm plan --add {SPARE} >../add.toml; dta hsm add ../add.toml {SPARE} --out ../added {key}")
            }
            ScenarioEvent::RemoveHsm => format!(
                "dta hsm plan --remove $(grep ^token_serial ../add.toml | cut -d'\"' -f2) >remove.toml
                 dta hsm remove remove.toml {SPARE} --out ../removed {key}"
            ),
            ScenarioEvent::Split => {
                self.join_split(&name);
                let split = format!("cd ../{name}; dta request split --no-wait");

                // A backup that has not been copied does not let the customer use the new key.
                let program = "etc/dta/east/copy-backup";
                let early = self.scenario.east.sh(&format!(
                    "({split}) || :; chmod -x {program}; dta backup || :; chmod +x {program}; {split}"
                ));
                assert_eq!(early.code, WAITING, "{early:?}");
                assert_output_contains(early.stdout + &early.stderr, "and copy it off-site");
                format!("dta backup; {split}")
            }
            ScenarioEvent::FinishSplit => {
                self.west().sh("dta backup").ok();
                format!("dta backup; cd ../{name}; dta request accept-log --dta east --yes; dta request split --finish --yes --no-wait")
            }
            ScenarioEvent::Renew => "dta certificate install --root . --self-signed --force".to_owned(),
        };
        self.scenario.east.sh(&script).ok();

        if event == ScenarioEvent::Renew {
            self.scenario.keep_certificate();
            self.scenario.east.servers[2].terminate();
            self.scenario.east.servers[2] = serve(&self.scenario.east, "proxy");
        }
    }

    fn start_spare(&mut self) {
        let setup =
            "dta setup spare --root . --public-authority localhost:8444 --softhsm --self-signed";
        self.spare.sh(setup).ok();
        self.spare.servers = vec![serve(&self.spare, "hsm")];
        let socket = self.spare.root.join("run/dta/spare/hsm.sock");
        self.scenario.spare_socket = Some(socket.display().to_string());
    }

    fn join_split(&self, name: &str) {
        let order = self.west().sh(&format!(
            "cp etc/dta/west/ca.pem ../{name}/west.pem; cd ../{name}; dta audit vkey >west.vkey
             dta customer add {name} --key first.pub --ca-file west.pem >>customer.toml
             dta request split --threshold 2 --new --no-wait --json"
        ));
        assert_eq!(order.code, WAITING, "{order:?}");
        let order: Value = serde_json::from_str(&order.stdout).unwrap();

        let join = format!(
            "dta customer join {name} --party east.vkey --party west.vkey --words {}",
            order["words"]
        );
        self.scenario
            .east
            .sh(&format!(
                "cd ../{name}; dta audit vkey >east.vkey; {join} {}",
                keys(self.scenario.quorum())
            ))
            .ok();
        self.west()
            .sh(&format!("cd ../{name}; {join} {}", self.west().holder()))
            .ok();
    }

    /// All that must come back.
    fn belongings(&self) -> Value {
        json!({
            "customers": self.scenario.customers(),
            "holders": json(self.scenario.east.sh("dta status --json"))["set"],
            "manifest": self.scenario.run("dta hsm add --hash"),
        })
    }

    fn destroy_and_restore(&mut self, has_other_paths: bool) {
        self.scenario.follow_the_doctor();
        let before = self.belongings();

        println!("  the machine is lost; other paths: {has_other_paths}");
        let mut directory = self
            .scenario
            .east
            .root
            .file_name()
            .unwrap()
            .display()
            .to_string();
        if has_other_paths {
            directory += "2";
        }
        self.scenario.replace_machine(&directory);
        assert_eq!(self.belongings(), before);

        self.scenario.east.copy();
    }
}
