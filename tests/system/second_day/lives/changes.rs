//! If the doctor is content with the backup and the copy, the copy restores every key, customer and holder.
//!
//! A life is a drawn order of the operators' commands. After each, the copy may succeed, fail or have begun too early.
//! At a drawn moment the machine is destroyed, and the life goes on with the D-TA that its copy brings back. That
//! machine is destroyed too, after the last command.

use std::cell::OnceCell;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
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

/// The events of a chapter need each other, and keep their order.
const CHAPTERS: [&[Event]; 6] = {
    use Event::*;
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

/// A life, with the other machines that its events need.
struct Story {
    /// The other member of a split.
    west: OnceCell<Machine>,
    /// Another HSM, which outlives the D-TA's machine.
    spare: Machine,
    life: Life,
}

#[test]
fn whenever_the_doctor_is_content_the_copy_restores_every_key_customer_and_holder() {
    let mut dice = Dice::new();
    // In the gate, two short lives share the chapters.
    let (rounds, length) = if long() {
        (50, CHAPTERS.len())
    } else {
        (1, CHAPTERS.len() / 2)
    };
    for _ in 0..rounds {
        let mut chapters = CHAPTERS;
        chapters.sort_by_cached_key(|_| dice.below(1_000));
        for life in chapters.chunks(length) {
            live(life.concat(), &mut dice);
        }
    }
}

fn live(events: Vec<Event>, dice: &mut Dice) {
    let fatal = dice.below(events.len() as u64);
    let last = events.len() as u64 - 1;

    let mut story = Story::begin();
    let mut is_copied = true;
    let mut is_backed_up = true;
    for (moment, event) in (0..).zip(events) {
        println!("{event:?}");
        let fate = dice.below(4);
        if fate == 0 {
            story.life.east.begin_copy();
            is_copied = is_backed_up;
        }

        story.undergo(event);
        if event != Event::Renew {
            // The customer makes the changes of a split, and these machines have no timer.
            is_backed_up = ![Event::Split, Event::FinishSplit].contains(&event);
            is_copied = false;
        }

        match fate {
            0 => story.life.east.end_copy(),
            1 => println!("  the copy fails"),
            _ => {
                story.life.east.copy();
                is_copied = is_backed_up;
            }
        }
        let level = |is_ok| if is_ok { "ok" } else { "fail" };
        assert_eq!(
            story.life.east.upkeep(),
            [is_backed_up, is_copied].map(level)
        );

        if moment == fatal || moment == last {
            story.destroy_and_restore(dice.below(2) == 0);
            is_backed_up = true;
            is_copied = true;
        }
    }
}

impl Story {
    fn begin() -> Self {
        let life = Life::begin(Sets::Unlock);
        Self {
            west: OnceCell::new(),
            spare: life.world.machine("spare", "spare"),
            life,
        }
    }

    fn west(&self) -> &Machine {
        self.west.get_or_init(|| self.life.world.dta("west"))
    }

    fn undergo(&mut self, event: Event) {
        let name = format!("shop{}", self.life.customers);
        let key = keys(self.life.quorum());

        let script = match event {
            Event::AddCustomer => return self.life.add_customer(),
            Event::Suspend => format!("dta customer suspend {name}"),
            Event::SetPolicy => format!("echo 'max_batch = 7' >policy; dta customer policy set {name} --file policy"),
            Event::RotateKey => format!("dta customer rotate {name}"),
            Event::RetireKey => format!("dta customer retire {name} k1 --yes k1"),
            Event::AddSigningKey => format!(
                "cd ../{name}; dta request new-key --out next.key; dta request sign-key --key next.pub --role permit
                 dta customer key add {name} --signed-by *.key-order"
            ),
            Event::RevokeSigningKey => format!(
                "dta customer key revoke {name} -- $(dta customer show {name} --json | jq -r '.signing_keys[0].keyid')"
            ),
            Event::Reshare => {
                self.life.run("cd ..; dta holder new heir --passphrase-file pass");
                self.life.holders[2] = "heir";
                return self.life.reshare(2);
            }
            Event::AddHsm => {
                self.start_spare();
                format!("dta hsm plan --add {SPARE} >../add.toml; dta hsm add ../add.toml {SPARE} --out ../added {key}")
            }
            Event::RemoveHsm => format!(
                "dta hsm plan --remove $(grep ^token_serial ../add.toml | cut -d'\"' -f2) >remove.toml
                 dta hsm remove remove.toml {SPARE} --out ../removed {key}"
            ),
            Event::Split => {
                self.join_split(&name);
                format!("cd ../{name}; dta request split --no-wait")
            }
            Event::FinishSplit => {
                self.west().sh("dta backup").ok();
                format!("dta backup; cd ../{name}; dta request accept-log --dta east --yes; dta request split --finish --no-wait")
            }
            Event::Renew => "dta certificate install --root . --self-signed --force".to_owned(),
        };
        self.life.east.sh(&script).ok();

        if event == Event::Renew {
            self.life.keep_certificate();
            self.life.east.servers[2].terminate();
            self.life.east.servers[2] = serve(&self.life.east, "proxy");
        }
    }

    fn start_spare(&mut self) {
        let setup =
            "dta setup spare --root . --public-authority localhost:8444 --softhsm --self-signed";
        self.spare.sh(setup).ok();
        self.spare.servers = vec![serve(&self.spare, "hsm")];
        let socket = self.spare.root.join("run/dta/spare/hsm.sock");
        self.life.spare_socket = Some(socket.display().to_string());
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
        self.life
            .east
            .sh(&format!(
                "cd ../{name}; dta audit vkey >east.vkey; {join} {}",
                keys(self.life.quorum())
            ))
            .ok();
        self.west()
            .sh(&format!("cd ../{name}; {join} {}", self.west().holder()))
            .ok();
    }

    /// All that must come back.
    fn belongings(&self) -> Value {
        json!({
            "customers": self.life.customers(),
            "holders": json(self.life.east.sh("dta status --json"))["set"],
            "manifest": self.life.run("dta hsm add --hash"),
        })
    }

    fn destroy_and_restore(&mut self, has_other_paths: bool) {
        self.life.follow_the_doctor();
        let before = self.belongings();

        println!("  the machine is lost; other paths: {has_other_paths}");
        let mut directory = self
            .life
            .east
            .root
            .file_name()
            .unwrap()
            .display()
            .to_string();
        if has_other_paths {
            directory += "2";
        }
        self.life.replace_machine(&directory);
        assert_eq!(self.belongings(), before);

        self.life.east.copy();
    }
}
