//! Files removed, moved or truncated under running processes, and a full disk.

use std::fs;

use test_support::full_disk::FullDisk;

use crate::common::faulty_hsm::compile;
use crate::common::monitored_dta::{MonitoredDta, append};
use crate::common::process::wait_for;
use crate::common::shell_commands::assert_contains;

#[test]
fn a_journal_that_is_removed_moved_or_cut_blocks_issuing_until_it_is_back() {
    let mut instance = MonitoredDta::new("rotated");
    let [journal, aside, rescued] = ["journal", "journal.1", "journal.rescued"]
        .map(|name| instance.dta.path("state/audit").join(name));

    fs::rename(&journal, &aside).unwrap();
    fs::write(&journal, "").unwrap();
    assert_eq!(
        instance.request_share(),
        503,
        "not one share goes into a file that no start finds"
    );
    assert!(
        instance
            .wait_until_blocked("journal-displaced")
            .contains("Restore the file")
    );
    // Empty and refill it while nothing is being written, so that the copy is complete.
    let copy = fs::read(&aside).unwrap();
    fs::write(&aside, "").unwrap();
    fs::rename(&aside, &journal).unwrap();
    instance.wait_until_blocked("journal-displaced");
    fs::write(&journal, copy).unwrap();
    instance.wait_until_issuing();

    fs::remove_file(&journal).unwrap();
    instance.wait_until_blocked("journal-displaced");
    wait_for("the copy", || rescued.exists());
    fs::rename(&rescued, &journal).unwrap();
    instance.wait_until_issuing();
    assert_eq!(instance.entries("outage").len(), 2);
    instance.assert_survives_restart();

    fs::write(&journal, "").unwrap();
    assert_eq!(instance.request_share(), 503);
    instance.wait_until_blocked("journal-displaced");
}

#[test]
fn a_database_that_is_moved_cut_or_removed_blocks_issuing_and_can_be_saved() {
    let mut instance = MonitoredDta::new("database");
    let database = instance.dta.path("state/state.db");
    let aside = instance.dta.path("aside");
    for file in [&database, &database.with_extension("db-wal")] {
        fs::rename(file, &aside).unwrap();
        assert!(
            instance
                .wait_until_blocked("state-displaced")
                .contains("move it back")
        );
        instance.dta.operator("customer suspend acme").failed(7);
        fs::rename(&aside, file).unwrap();
        instance.wait_until_issuing();
    }
    wait_for("the entry", || {
        instance
            .entries("outage")
            .iter()
            .any(|outage| outage["reason"] == "state-displaced")
    });

    let copy = fs::read(&database).unwrap();
    fs::write(&database, "").unwrap();
    instance.wait_until_blocked("state-displaced");
    fs::write(&database, copy).unwrap();
    instance.assert_survives_restart();

    fs::remove_file(&database).unwrap();
    instance.wait_until_blocked("state-displaced");
    let out = instance.dta.arg("saved.backup");
    let saved = instance.dta.operator(&format!("backup --out {out:?}")).ok();
    assert!(saved.contains("customers    1,"), "{saved}");
}

#[test]
fn removed_sockets_are_made_again() {
    let mut instance = MonitoredDta::new("sockets");
    for socket in [
        instance.dta.path("operator.sock"),
        instance.dta.path("proxy.sock"),
        instance.dta.hsm.socket(),
    ] {
        fs::remove_file(&socket).unwrap();
        wait_for("the socket", || {
            std::os::unix::net::UnixStream::connect(&socket).is_ok()
        });
    }
    instance.dta.restart_proxy_with("");
    instance.wait_until_issuing();
    instance.assert_survives_restart();
}

#[test]
fn after_a_full_disk_it_goes_on_without_its_holders_and_says_so_once() {
    let disk = FullDisk::new();
    let mut instance = MonitoredDta::with("full", |dta| {
        dta.spawn_authority(&disk.authority_environment())
    });

    disk.fill_at(1);
    assert!((0..20).all(|_| instance.request_share() == 503));
    assert!(
        instance
            .wait_until_blocked("disk-full")
            .contains("resumes automatically")
    );
    let printed = "issuing is blocked: the audit log's disk is full";
    wait_for("the line", || {
        instance.dta.authority_log().contains(printed)
    });
    disk.make_room();
    instance.wait_until_issuing();
    let outage = &instance.entries("outage")[0];
    assert!(
        outage["reason"] == "disk-full" && outage["seconds"].as_u64() >= Some(1),
        "{outage}"
    );
    let log = instance.dta.authority_log();
    assert!(
        log.matches("ERROR").count() < 10,
        "not a line for each request: {log}"
    );
    instance.assert_survives_restart();
}

#[test]
fn when_anchor_dir_hangs_all_advice_names_it_and_not_the_hsm() {
    let instance = MonitoredDta::with("hanging", |dta| {
        compile("tests/system/faults/hang.c", &dta.path("hang.so"));
        append(&dta.path("authority.toml"), "max_unsigned_seconds = 10\n");
        dta.spawn_authority(&[
            ("LD_PRELOAD", &dta.arg("hang.so")),
            ("DTA_HANG", &dta.arg("hang")),
        ])
    });
    let dta = &instance.dta;
    let anchor = instance.dta.arg("anchor");
    fs::write(dta.path("hang"), "").unwrap();
    wait_for("a refusal", || instance.request_share() == 503);
    let status = instance.wait_until_blocked("unsigned");
    assert_contains(
        &status,
        "try: each checkpoint needs both the HSM and the disk that holds `anchor_dir`",
    );
    let logged = format!("the HSM has signed, but {anchor}/");
    wait_for("the line", || dta.authority_log().contains(&logged));
    let change = dta
        .sh("echo 'max_batch = 9' >policy; dta customer policy set acme --file policy")
        .failed(7);
    assert_contains(&change, &format!("the disk that holds {anchor}/"));
    let doctor = dta.sh("LD_PRELOAD=$PWD/hang.so DTA_HANG=$PWD/hang dta doctor --config-dir .");
    assert_contains(
        &doctor.stdout,
        &format!("FAIL disk          {anchor} is not responding"),
    );
    for printed in [status, change, doctor.stdout] {
        assert!(!printed.contains("dta hsm"), "{printed}");
    }
    fs::remove_file(dta.path("hang")).unwrap();
    instance.wait_until_issuing();
}
