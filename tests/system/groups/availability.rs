//! Follows the two pages about groups on real D-TAs. The customer and each operator have a directory of their own.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::CommandOutput;
use crate::guides::{read_guide, sh_blocks, shell};

/// What people know or type besides the page. A command that waits for ever fails instead.
const KEYBOARD: &str = r#"
dta() {
  case "$*" in
    *--party*) set -- "$@" --words "$WORDS" ;;
    answer*) set -- "$@" --passphrase-file passphrase ;;
    *retire*) set -- "$@" --yes "$4" ;;
    *"split --finish"*) set -- "$@" --yes ;;
  esac
  timeout 300 dta "$@"
}"#;

struct GuidePage {
    /// Each ```sh block, under its heading and its number there.
    blocks: Vec<((String, usize), String)>,
    followed: RefCell<BTreeSet<usize>>,
}

impl GuidePage {
    fn read() -> Self {
        let mut blocks = Vec::new();
        for section in read_guide("guide/dta/group.md").split("\n##") {
            let heading = section.lines().next().unwrap().trim_matches(['#', ' ']);
            for (number, rest) in section.split("```sh").enumerate().skip(1) {
                let block = sh_blocks(&format!("```sh{rest}"));
                blocks.push(((heading.to_owned(), number), block));
            }
        }
        let followed = RefCell::default();
        Self { blocks, followed }
    }

    #[track_caller]
    fn block(&self, heading: &str, number: usize) -> &str {
        let name = (heading.to_owned(), number);
        let at = self.blocks.iter().position(|(other, _)| *other == name);
        let at = at.unwrap_or_else(|| panic!("there is no block {name:?}"));
        self.followed.borrow_mut().insert(at);
        &self.blocks[at].1
    }

    /// Follows one case to its finish. The holders of `dealers` sign from elsewhere.
    fn split(&self, case: &str, customer: &TestCustomer, members: &[&Dta], dealers: &[&Dta]) {
        // The first run stands for the time in which the command waits.
        let command = self.block(case, 1);
        let begun = at_customer(customer, &format!("{} --no-wait --json", command.trim()));
        assert_eq!(begun.code, 6, "{case}: {begun:?}");
        let begun: Value = serde_json::from_str(&begun.stdout).unwrap();
        let words = begun["words"].as_str().unwrap();
        let mut join = format!("WORDS={words:?}\n{}", self.block(case, 2));
        // The guide's group has no second machine.
        if members.iter().any(|dta| dta.name == "east2") {
            join = join.replace("east.vkey ", "east.vkey,east2.vkey ");
        }
        for dta in members {
            at_operator(dta, customer, &join).ok();
        }
        for dta in dealers {
            for (number, name) in [(1, "alice"), (2, "bob")] {
                std::fs::copy(dta.holder_key(number), dta.path(&format!("{name}.holder"))).unwrap();
                let sign = self.block("The holders sign", 1).replace("alice", name);
                at_operator(dta, customer, &format!("{sign}rm request.txt {name}.txt")).ok();
            }
        }
        at_customer(customer, command).ok();
        for dta in members {
            let backup = format!("rm -f *.backup\n{}", self.block("Finish", 1));
            at_operator(dta, customer, &backup).ok();
        }
        let printed = at_customer(customer, self.block("Finish", 2)).ok();
        assert!(
            printed.contains("The split is finished"),
            "{case}: {printed}"
        );
        assert!(
            printed.contains("tolerates 1 more outage"),
            "{case}: {printed}"
        );
    }
}

fn typed(directory: &Path, script: &str) -> CommandOutput {
    shell(directory, &format!("{KEYBOARD}\n{script}"))
}

fn at_customer(customer: &TestCustomer, script: &str) -> CommandOutput {
    typed(&customer.path("."), script)
}

fn at_operator(dta: &Dta, customer: &TestCustomer, script: &str) -> CommandOutput {
    let socket = dta.arg("operator.sock");
    let script = script.replace(" acme", &format!(" {}", customer.name));
    let script = format!("export DTA_SOCKET={socket:?}\n{script}");
    typed(&dta.path("."), &script)
}

/// The client share of this identity, and the server share.
fn shares(customer: &TestCustomer, identity: &str) -> [String; 2] {
    let client_share = ["client-share", "--identity", identity, "--raw"];
    [&client_share[..], &["server-share", "--raw"]].map(|call| customer.request(call).ok())
}

#[test]
fn every_case_of_the_availability_guide_keeps_the_client_share_and_the_server_share() {
    let page = GuidePage::read();
    let mut dtas = ["east", "north", "west", "east2", "south"].map(Dta::unlocked);
    let [east, north, west, east2, south] = &dtas;
    let acme = TestCustomer::register(&[east, north], "acme");
    for dta in &dtas {
        let file = format!("{}.vkey", dta.name);
        let print = page.block("Prepare", 1).replace("east.vkey", &file);
        at_operator(dta, &acme, &print).ok();
        for other in dtas.iter().filter(|other| other.name != dta.name) {
            std::fs::copy(dta.path(&file), other.path(&file)).unwrap();
        }
    }
    let identity = new_identity();
    let three = [east, north, west];

    let newcomer = TestCustomer::register(&three, "newcomer");
    let before = shares(&newcomer, &identity);
    page.split("A new customer", &newcomer, &three, &three);
    assert_eq!(shares(&newcomer, &identity), before);

    for dta in [west, east2, south] {
        acme.section(dta);
    }
    let before = shares(&acme, &identity);
    std::fs::write(acme.path("server.share"), &before[1]).unwrap();
    page.split("Split", &acme, &three, &[east, north]);
    assert_eq!(shares(&acme, &identity), before);

    let four = [east, north, west, east2];
    page.split("A second machine", &acme, &four, &[east, north]);
    assert_eq!(shares(&acme, &identity), before);

    dtas[1].proxy = None;
    let [east, north, west, east2, south] = &dtas;
    let revoke = page.block("Revocations", 1).replace("IDENTITY", &identity);
    let printed = at_customer(&acme, &revoke).ok();
    assert!(printed.contains("north  NOT REVOKED"), "{printed}");
    assert!(printed.contains("in effect from"), "{printed}");

    let four = [east, west, east2, south];
    page.split("If a member is lost", &acme, &four, &[east, west]);
    assert_eq!(shares(&acme, &identity), before);
    let printed = at_customer(&acme, page.block("Revocations", 2)).ok();
    assert!(printed.contains("south: 0 added"), "{printed}");
    let listed = acme.request("revocations --dta south").ok();
    assert!(listed.contains(&identity), "{listed}");

    // North has been through one more split than in the guide.
    let retire = page.block("If a member is lost", 3).replace("k2", "k3");
    let printed = at_operator(north, &acme, &retire).ok();
    assert!(printed.contains("retired master key k3"), "{printed}");

    for dta in &dtas {
        dta.audit_verify().ok();
    }
    assert_eq!(page.followed.borrow().len(), page.blocks.len());
}
