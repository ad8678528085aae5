//! The pages for a D-TA's operators and auditors.

use super::{assert_samples, commands, read_guide, sh_blocks, shell};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::{Dta, write_private};

/// The operator's pages with ```sh blocks, in an order in which they can be followed.
const OPERATIONS: [&str; 4] = [
    "guide/operations/monitoring.md",
    "guide/dta/customers.md",
    "guide/operations/backup.md",
    "reference/operations/network.md",
];

/// The ```sh blocks of a page before and after a heading.
fn commands_around(page: &str, heading: &str) -> (String, String) {
    let text = read_guide(page);
    let (before, after) = text.split_once(heading).unwrap();
    (sh_blocks(before), sh_blocks(after))
}

#[test]
fn every_command_of_the_operations_guide_works() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    let customer = TestCustomer::register(&[], "acme");
    let other = TestCustomer::register(&[], "next");
    let directory = customer.path(".");
    std::fs::copy(customer.path("customer.pub"), directory.join("acme.pub")).unwrap();
    std::fs::copy(customer.path("customer.key"), directory.join("acme.key")).unwrap();
    std::fs::copy(other.path("customer.pub"), directory.join("next.pub")).unwrap();
    let lift = TestCustomer::register(&[], "lift");
    std::fs::copy(lift.path("customer.pub"), directory.join("acme-lift.pub")).unwrap();
    let prelude = format!(
        "dta() {{
           case \"$1\" in
             audit) command dta \"$@\" ;;
             backup) if [ \"$2\" = inspect ]; then command dta \"$@\"; else command dta \"$@\" --socket {socket}; fi ;;
             customer) if [ \"$2\" = retire ]; then set -- \"$@\" --yes \"$4\"; fi; command dta \"$@\" --socket {socket} ;;
             *) command dta \"$@\" --socket {socket} ;;
           esac
         }}
         dta unlock --share {share} --holder-key {holder} --passphrase-file {passphrase}",
        socket = dta.arg("operator.sock"),
        passphrase = dta.arg("passphrase"),
        share = dta.share(1).display(),
        holder = dta.holder_key(1).display(),
    );
    let keyid = customer.key.verifying_key().keyid();
    // ceremony.sh and the auditor's test run the first blocks of these two pages.
    let (_, repair) = commands_around(
        "reference/operations/troubleshooting.md",
        "## A D-TA does not",
    );
    let (_, archive) = commands_around("reference/dta/audit.md", "## Archiving the log");
    // The recipe for restic needs a backup host, so tests/package/destinations.sh follows it.
    let of_page = |page| match page {
        "guide/operations/backup.md" => commands_around(page, "## After a change").1,
        _ => commands(page),
    };
    let pages = OPERATIONS.map(of_page).concat() + &repair + &archive;
    let filled = pages
        .replace("ORDER", "next.signed")
        .replace("KEYID", &keyid)
        .replace("AUDIT", &dta.arg("state/audit"))
        .replace("VKEY", &dta.arg("out/authority.vkey"))
        .replace("ANCHOR", &dta.arg("anchor"));
    let output = shell(&directory, &format!("{prelude}\n{filled}"));
    let printed = assert_samples(output, &OPERATIONS.map(read_guide).concat());
    for expected in ["unlocked", "acme", "suspended", "verified"] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
fn every_command_of_the_auditors_guide_works() {
    let mut dta = Dta::unlocked("east");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    assert_eq!(customer.client_share(&dta, &identity).status, 200);
    let key = dta.arg("east.logkey");
    dta.operator(&format!("audit export-key --out {key:?} --yes east"))
        .ok();
    dta.operator("lock").ok();
    dta.authority.as_mut().unwrap().terminate();
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("identity"), &identity);
    let last = dta.audit_entries().pop().unwrap();
    let day = &last["time"].as_str().unwrap()[..10];
    let (reference, _) = commands_around("reference/dta/audit.md", "## Archiving the log");
    let filled = (commands("guide/dta/audit.md") + &reference)
        .replace("AUDIT", &dta.arg("state/audit"))
        .replace("LOGKEY", &key)
        .replace("VKEY", &dta.arg("out/authority.vkey"))
        .replace("IDENTITY", "identity")
        .replace("FIRST", day)
        .replace("LAST", day);
    let printed = assert_samples(
        shell(directory.path(), &filled),
        &read_guide("guide/dta/audit.md"),
    );
    for expected in [
        "seen:     1 earlier checkpoint is part of this log",
        " finding",
        "exported: ",
        "proved: entry 3 of ",
        "entries by witness.example/one at ",
        "cosigned: ",
        "yes: 1 client share was issued",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}
