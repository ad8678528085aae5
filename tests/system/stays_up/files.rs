//! Files removed, moved or truncated under running processes, and a full disk.

use std::fs;

use test_support::full_disk::FullDisk;

use crate::common::faulty_hsm::compile;
use crate::common::process::wait_for;
use crate::common::typed::says;
use crate::common::watched::{Watched, append};

#[test]
fn a_journal_that_is_removed_moved_or_cut_blocks_issuing_until_it_is_back() {
    let mut site = Watched::new("rotated");
    let [journal, aside, rescued] = ["journal", "journal.1", "journal.rescued"]
        .map(|name| site.dta.path("state/audit").join(name));

    fs::rename(&journal, &aside).unwrap();
    fs::write(&journal, "").unwrap();
    assert_eq!(
        site.ask(),
        503,
        "not one share goes into a file that no start finds"
    );
    assert!(
        site.is_blocked("journal-displaced")
            .contains("Put the file back")
    );
    // Empty and refill it while nothing is being written, so that the copy is complete.
    let copy = fs::read(&aside).unwrap();
    fs::write(&aside, "").unwrap();
    fs::rename(&aside, &journal).unwrap();
    site.is_blocked("journal-displaced");
    fs::write(&journal, copy).unwrap();
    site.issues();

    fs::remove_file(&journal).unwrap();
    site.is_blocked("journal-displaced");
    wait_for("the copy", || rescued.exists());
    fs::rename(&rescued, &journal).unwrap();
    site.issues();
    assert_eq!(site.entries("outage").len(), 2);
    site.survives_a_restart();

    fs::write(&journal, "").unwrap();
    assert_eq!(site.ask(), 503);
    site.is_blocked("journal-displaced");
}

#[test]
fn a_database_that_is_moved_cut_or_removed_blocks_issuing_and_can_be_saved() {
    let mut site = Watched::new("database");
    let database = site.dta.path("state/state.db");
    let aside = site.dta.path("aside");
    for file in [&database, &database.with_extension("db-wal")] {
        fs::rename(file, &aside).unwrap();
        assert!(site.is_blocked("state-displaced").contains("move it back"));
        site.dta.operator("customer suspend acme").failed(7);
        fs::rename(&aside, file).unwrap();
        site.issues();
    }
    wait_for("the entry", || {
        site.entries("outage")
            .iter()
            .any(|outage| outage["reason"] == "state-displaced")
    });

    let copy = fs::read(&database).unwrap();
    fs::write(&database, "").unwrap();
    site.is_blocked("state-displaced");
    fs::write(&database, copy).unwrap();
    site.survives_a_restart();

    fs::remove_file(&database).unwrap();
    site.is_blocked("state-displaced");
    let out = site.dta.arg("saved.backup");
    let saved = site.dta.operator(&format!("backup --out {out:?}")).ok();
    assert!(saved.contains("customers    1,"), "{saved}");
}

#[test]
fn removed_sockets_are_made_again() {
    let mut site = Watched::new("sockets");
    for socket in [
        site.dta.path("operator.sock"),
        site.dta.path("proxy.sock"),
        site.dta.hsm.socket(),
    ] {
        fs::remove_file(&socket).unwrap();
        wait_for("the socket", || {
            std::os::unix::net::UnixStream::connect(&socket).is_ok()
        });
    }
    site.dta.restart_proxy_with("");
    site.issues();
    site.survives_a_restart();
}

#[test]
fn after_a_full_disk_it_goes_on_without_its_holders_and_says_so_once() {
    let disk = FullDisk::new();
    let mut site = Watched::with("full", |dta| {
        dta.spawn_authority(&disk.under_an_authority())
    });

    disk.fill_at(1);
    assert!((0..20).all(|_| site.ask() == 503));
    assert!(
        site.is_blocked("disk-full")
            .contains("resumes automatically")
    );
    let said = "issuing is blocked: the audit log's disk is full";
    wait_for("the line", || site.dta.authority_log().contains(said));
    disk.make_room();
    site.issues();
    let outage = &site.entries("outage")[0];
    assert!(
        outage["reason"] == "disk-full" && outage["seconds"].as_u64() >= Some(1),
        "{outage}"
    );
    let log = site.dta.authority_log();
    assert!(
        log.matches("ERROR").count() < 10,
        "not a line for each request: {log}"
    );
    site.survives_a_restart();
}

#[test]
fn when_anchor_dir_hangs_all_advice_names_it_and_not_the_hsm() {
    let site = Watched::with("hanging", |dta| {
        compile("tests/system/faults/hang.c", &dta.path("hang.so"));
        append(&dta.path("authority.toml"), "max_unsigned_seconds = 10\n");
        dta.spawn_authority(&[
            ("LD_PRELOAD", &dta.arg("hang.so")),
            ("DTA_HANG", &dta.arg("hang")),
        ])
    });
    let dta = &site.dta;
    let anchor = site.dta.arg("anchor");
    fs::write(dta.path("hang"), "").unwrap();
    wait_for("a refusal", || site.ask() == 503);
    let status = site.is_blocked("unsigned");
    says(&status, "try: check the disk that holds `anchor_dir`");
    let logged = format!("the HSM has signed, but {anchor}/");
    wait_for("the line", || dta.authority_log().contains(&logged));
    let change = dta
        .sh("echo 'max_batch = 9' >policy; dta customer policy set acme --file policy")
        .failed(7);
    says(&change, &format!("the disk that holds {anchor}/"));
    let doctor = dta.sh("LD_PRELOAD=$PWD/hang.so DTA_HANG=$PWD/hang dta doctor --config-dir .");
    says(
        &doctor.stdout,
        &format!("FAIL disk          {anchor} is not responding"),
    );
    for said in [status, change, doctor.stdout] {
        assert!(!said.contains("dta hsm"), "{said}");
    }
    fs::remove_file(dta.path("hang")).unwrap();
    site.issues();
}
