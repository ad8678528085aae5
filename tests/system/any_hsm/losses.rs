//! A D-TA loses its device, its seal key, its newest disks, or the room on its token.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use super::end_to_end::issue_share;
use super::rig::{ADMIN, ADMIN_SET, HOLDERS, HsmRig, INIT, OFFICER, assert_output};
use super::token_ownership::{production_dta, reshare};
use crate::common::customer::TestCustomer;
use crate::common::process::dta;
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};

const DISK: &str = "--state-dir state --hsm-config hsm/hsm.toml";

pub(super) fn shell(rig: &HsmRig, script: &str) {
    let output = rig
        .command("sh".as_ref(), "-ec")
        .arg(script)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

#[test]
fn a_vendors_backup_takes_its_originals_place_on_one_device_after_another() {
    let mut rig = HsmRig::with_quirks("");
    // This file has the serial number, the label and the PINs. The keys and notes are in others.
    let header = format!(
        "$(echo {}/*/token.object)",
        rig.dta.hsm.token_directory().display()
    );
    shell(&rig, &format!("cp {header} unused-device"));
    rig.plan(ADMIN_SET);
    rig.run(&[INIT, HOLDERS, ADMIN, OFFICER]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.dta.start_proxy();
    rig.unlock("out");
    let customer = TestCustomer::register(&[&rig.dta], "shop");
    let share = issue_share(&rig, &customer);
    rig.run(&["backup --out first.backup"]).ok();
    rig.stop_authority();

    let old = rig.client().token_info().unwrap().id();
    let move_to = |rig: &mut HsmRig, serial: &str| {
        let label = old.label.to_uppercase();
        let edit = format!("s/{}/{serial}/; s/{}/{label}/", old.serial, old.label);
        rig.service.take().unwrap().terminate();
        shell(
            rig,
            &format!("LC_ALL=C sed '{edit}' unused-device >{header}"),
        );
        rig.configure("token_label", &label);
        rig.configure("token_serial", serial);
        rig.serve();
    };
    let take_over = |rig: &HsmRig, shares: &str, next: &str| {
        let share = rig.share(shares, "-ann-");
        let admin = |verb: &str| rig.run(&["ceremony admin", verb, DISK, &share, ADMIN]);
        let logins = rig.read("hsm/logins").len();
        for verb in ["renew --out never", "finish"] {
            assert_output(
                &admin(verb),
                6,
                &["still has its own SO PIN", "--so-pin-file"],
            );
        }
        assert_eq!(rig.read("hsm/logins").len(), logins);

        admin(&format!("finish {OFFICER}")).ok();
        admin(&format!("renew --out {next}")).ok();
        assert_output(&rig.run(&["ceremony admin status", DISK]), 0, &["in sync"]);
    };

    // The first time, the machine is lost too.
    move_to(&mut rig, "1111111111111111");
    rig.dta.start_authority();
    assert_output(&rig.run(&["status"]), 5, &["`replaces_serial`"]);
    rig.dta.authority.take().unwrap().kill();
    shell(&rig, "rm -r state anchor/*");
    let restore = ["ceremony restore --backup first.backup --log-is-lost", DISK];
    assert_output(
        &rig.run(&restore),
        4,
        &[&format!("`replaces_serial = {:?}`", old.serial)],
    );
    rig.configure("replaces_serial", &old.serial);
    rig.run(&restore).ok();
    shell(&rig, "rm -f holders/*.seen*");
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    rig.plan("--succeeds out/manifest.json");
    rig.run(&[&reshare(&rig, "next")]).ok();
    let verify = "ceremony verify --transcript next/transcript-2.json --manifest out/manifest.json";
    rig.run(&[verify, "--manifest next/manifest-2.json --plan plan.toml"])
        .ok();
    rig.stop_authority();
    take_over(&rig, "out", "admin-2");

    // The second time, the disk says that the admin set has the SO PIN.
    move_to(&mut rig, "2222222222222222");
    rig.dta.start_authority();
    rig.unlock("next");
    assert_eq!(issue_share(&rig, &customer), share);
    rig.run(&["backup --out second.backup"]).ok();
    rig.stop_authority();
    take_over(&rig, "admin-2", "admin-3");

    // The setting excuses no proof.
    let stranger = HsmRig::softhsm();
    stranger.configure("replaces_serial", &old.serial);
    let restore = "ceremony restore --log-is-lost --backup";
    assert_output(
        &stranger.run(&[restore, &rig.dta.arg("second.backup"), DISK]),
        5,
        &["dta-node-"],
    );
}

#[test]
fn a_snapshot_from_before_the_last_answered_change_does_not_start() {
    let (mut rig, ..) = production_dta("");
    for change in ["customer rotate shop", "customer suspend shop"] {
        // A restriction has used up this minute's write.
        for command in ["customer suspend shop", "customer resume shop"] {
            rig.run(&[command]).ok();
        }
        let authority = rig.dta.authority.as_ref().unwrap();
        authority.signal(Signal::STOP);
        shell(&rig, "mkdir snapshot newest; cp -a state anchor snapshot");
        authority.signal(Signal::CONT);
        rig.run(&[change]).ok();
        rig.dta.authority.take().unwrap().kill();

        shell(&rig, "mv state anchor newest; mv snapshot/* .");
        let mut older = rig.dta.spawn_authority(&[]);
        assert_eq!(older.wait_for_end(), 6, "{change}");
        let printed = Vec::from_iter(older.log().split_whitespace()).join(" ");
        assert!(
            printed.contains("restore from your off-site backup"),
            "{printed}"
        );
        assert!(!printed.contains("reclaim"), "{printed}");

        shell(
            &rig,
            "rm -r state anchor; mv newest/* .; rmdir snapshot newest",
        );
        rig.dta.start_authority();
        rig.unlock("out");
    }
}

/// The status's word for the HSM's checkpoint, and whether the doctor warns of it.
fn checkpoint(rig: &HsmRig) -> (Value, bool) {
    let findings = rig.run(&["doctor --json --config-dir ."]).stdout;
    let warns = findings.contains("did not store the last checkpoint");
    (rig.dta.status()["hsm_checkpoint"]["state"].clone(), warns)
}

#[test]
fn a_full_token_refuses_no_change_and_is_reported_until_it_has_room() {
    let mut rig = HsmRig::with_quirks("");
    rig.plan("");
    rig.run(&[INIT, HOLDERS]).ok();
    rig.write("hsm/full", "yes");
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    TestCustomer::register(&[&rig.dta], "shop");

    // The token refuses its first checkpoint with another error than a later one.
    for _ in 0..2 {
        rig.write("hsm/full", "yes");
        rig.run(&["customer suspend shop"]).ok();
        assert_eq!(checkpoint(&rig), ("failed".into(), true));
        assert_output(
            &rig.run(&["status"]),
            0,
            &["did not store the last checkpoint"],
        );
        let degraded = &rig.dta.status()["degraded"];
        assert_eq!(degraded[0]["condition"], "checkpoint-not-stored");

        fs::remove_file(rig.dta.path("hsm/full")).unwrap();
        rig.run(&["customer resume shop"]).ok();
        assert_eq!(checkpoint(&rig), ("ready".into(), false));
    }
}

#[test]
fn a_token_without_data_objects_is_not_called_full() {
    let rig = HsmRig::unlocked("no-data-memory");
    rig.run(&["lock"]).ok();
    assert_eq!(checkpoint(&rig), ("unsupported".into(), false));
}

/// Asserts that the doctor finds a seal key that `lose` has taken from a token whose library still remembers it.
fn the_doctor_looks_at_the_token(mut rig: HsmRig, lose: impl Fn(&HsmRig)) {
    rig.plan("");
    rig.run(&[INIT, HOLDERS]).ok();
    rig.serve();
    rig.dta.start_authority();
    rig.unlock("out");
    let doctor = || rig.run(&["doctor --config-dir ."]).stdout;
    assert!(!doctor().contains("FAIL hsm"), "{}", doctor());

    lose(&rig);
    assert!(doctor().contains("FAIL hsm"), "{}", doctor());
    assert_output(&rig.run(&["status"]), 5, &["holds no seal key"]);
}

#[test]
fn the_doctor_sees_through_a_library_that_reads_its_token_only_once() {
    the_doctor_looks_at_the_token(HsmRig::with_quirks(""), |rig| {
        rig.write("hsm/blind", "1");
        rig.run(&["status"]).ok();
    });
}

#[test]
#[ignore]
fn the_doctor_finds_the_lost_seal_key_of_a_tpm() {
    the_doctor_looks_at_the_token(HsmRig::module("tpm2"), |rig| {
        let label = rig.client().list_keys("dta-seal-").unwrap().remove(0);
        let module = "$(grep ^module hsm/hsm.toml | cut -d'\"' -f2)";
        let login = "--token-label dta-suite --login --pin \"$(cat hsm/pin)\"";
        shell(
            rig,
            &format!(
                "pkcs11-tool --module {module} {login} --delete-object --type privkey --label {label}"
            ),
        );
    });
}

#[test]
fn a_lost_seal_key_is_replaced_once_the_dead_spare_is_declared_gone_and_removed() {
    let (mut rig, customer, share) = production_dta("");
    let mut spare = started_hsm();
    let serial = spare.client().token_info().unwrap().serial;
    let socket = format!("--hsm-socket {}", spare.socket().display());
    rig.write("add.toml", &rig.run(&["hsm plan --add", &socket]).ok());
    rig.run(&["hsm add add.toml --out added", &socket, HOLDERS])
        .ok();
    configure_hsm_sockets(&rig.dta, &[&spare.socket()]);
    rig.restart("out");

    let gone = |serial: &str| rig.run(&["hsm gone", serial, "--yes", serial]);
    assert_output(&gone(&serial), 6, &["belongs to this D-TA"]);
    let label = rig.client().list_keys("dta-seal-").unwrap().remove(0);
    rig.client().destroy_key(label.as_str()).unwrap();
    assert_output(
        &gone(&rig.client().token_info().unwrap().serial),
        6,
        &["belongs to this D-TA"],
    );
    assert_output(&gone(&serial), 6, &["still has the seal key"]);

    rig.write(
        "remove.toml",
        &rig.run(&["hsm plan --remove", &serial]).ok(),
    );
    let remove = || rig.run(&["hsm remove remove.toml --out removed", HOLDERS]);
    spare.stop();
    assert_output(&remove(), 5, &["first run `dta hsm gone`"]);
    assert_output(&gone(&serial), 0, &["keep every earlier backup"]);

    // A spare that has come back stays, whatever was declared.
    spare.start_with(dta()).unwrap();
    assert_output(&remove(), 6, &["may have the last seal key"]);
    spare.stop();
    assert_output(&remove(), 0, &["Reshare now"]);

    rig.plan("--succeeds removed/manifest-3.json");
    rig.run(&[&reshare(&rig, "next")]).ok();
    assert_output(&gone(&serial), 0, &["is declared gone"]);
    rig.restart("next");
    assert_eq!(issue_share(&rig, &customer), share);
    rig.dta.audit_verify().ok();
}
