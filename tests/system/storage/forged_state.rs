//! Someone wrote to the state directory while the authority was stopped. `authority/src/tests/tamper` tries many more
//! ways.

use std::fs;

use serde_json::{Value, json};

use crate::api::bad_requests::day;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::wait_for;
use crate::common::{Dta, copy_directory};
use crate::reshares::reshare_two_hsms::started_hsm;
use crate::storage::backup::{backup, lose_the_disk, restore};

/// Appends an entry to the log of a stopped D-TA. This needs no key.
pub(crate) fn forge(dta: &Dta, event: Value) {
    let key = fs::read_to_string(dta.path("out/authority.vkey")).unwrap();
    let (log, _) = audit::AuditLog::open(
        &dta.path("state/audit"),
        &key.trim().parse().unwrap(),
        audit::LogOptions::default(),
    )
    .unwrap();
    log.append_blocking(serde_json::from_value(event).unwrap())
        .unwrap();
}

/// At the second start a checkpoint covers whatever the first one found.
pub(crate) fn start_twice(dta: &mut Dta, check: impl Fn(&Dta)) {
    for _ in 0..2 {
        dta.start_authority();
        check(dta);
        stop(dta);
    }
}

fn stop(dta: &mut Dta) {
    dta.authority.take().unwrap().terminate();
}

fn restart(dta: &mut Dta) {
    dta.start_authority();
    dta.unlock(&[1, 2]);
}

#[track_caller]
fn assert_output_contains(printed: &str, wanted: &str) {
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(printed.contains(wanted), "{wanted}: {printed}");
}

#[track_caller]
fn assert_refuses(dta: &Dta, why: &str) {
    let _ = fs::remove_file(dta.path("authority.log"));
    let mut refused = dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
    assert_output_contains(&refused.log(), why);
}

/// An unlocked D-TA with the customer `acme`, and a copy of its disks in `older`.
fn with_older_copy(name: &str) -> (Dta, TestCustomer) {
    let mut dta = Dta::unlocked(name);
    let acme = TestCustomer::register(&[&dta], "acme");
    stop(&mut dta);
    for disk in ["state", "anchor"] {
        copy_directory(&dta.path(disk), &dta.path("older").join(disk));
    }
    restart(&mut dta);
    (dta, acme)
}

fn put_back_both_disks(dta: &Dta) {
    let _ = fs::remove_file(dta.path("state/state.db-wal"));
    fs::remove_dir_all(dta.path("state/audit")).unwrap();
    copy_directory(&dta.path("older"), &dta.path(""));
}

fn last(dta: &Dta, event: &str) -> Value {
    dta.audit_entries()
        .into_iter()
        .rfind(|entry| entry["event"] == event)
        .unwrap()
}

fn signed_size(dta: &Dta) -> u64 {
    let note = fs::read_to_string(dta.path("state/audit/checkpoint")).unwrap();
    note.lines().nth(1).unwrap().parse().unwrap()
}

#[test]
fn a_made_up_shard_opened_brings_neither_an_older_registry_nor_other_approvers() {
    let (mut dta, _acme) = with_older_copy("shard");
    dta.operator("customer suspend acme").ok();
    stop(&mut dta);
    let journal = fs::read(dta.path("state/audit/journal")).unwrap();
    for (generation, transcript) in [(2, json!("7a".repeat(32))), (1, Value::Null)] {
        forge(
            &dta,
            json!({
                "event": "shard-opened", "checkpoint": "", "anchors": [], "drills": {}, "destroyed": [],
                "generation": generation, "transcript": transcript,
            }),
        );
        assert_refuses(
            &dta,
            "a `shard-opened` entry, but is not at the start of a shard",
        );
        assert_output_contains(
            &dta.audit_verify().failed(4),
            "but is not at the start of a shard",
        );
        fs::write(dta.path("state/audit/journal"), &journal).unwrap();
        fs::copy(dta.path("older/state/state.db"), dta.path("state/state.db")).unwrap();
    }
    assert_refuses(&dta, "it was rolled back to an older copy");
}

#[test]
fn an_entry_after_a_stop_is_refused_and_the_remedy_works() {
    let mut dta = Dta::unlocked("solo");
    stop(&mut dta);
    let journal = fs::read(dta.path("state/audit/journal")).unwrap();
    forge(&dta, json!({ "event": "log-key-exported", "operator": 0 }));
    assert_refuses(&dta, "it follows a `stop` entry");
    assert_output_contains(&dta.authority_log(), &format!("byte {}", journal.len()));
    assert_output_contains(&dta.audit_verify().failed(4), "it follows a `stop` entry");
    fs::write(dta.path("state/audit/journal"), &journal).unwrap();
    restart(&mut dta);
    stop(&mut dta);
    dta.audit_verify().ok();
}

#[test]
fn made_up_permits_put_no_revocation_off_and_the_auditor_hears_of_them() {
    let mut dta = Dta::unlocked("solo");
    let acme = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    assert_eq!(acme.client_share(&dta, &identity).status, 200);
    let mut entry = last(&dta, "client-share");
    let index = entry["index"].as_u64().unwrap();
    wait_for("a checkpoint", || signed_size(&dta) > index);
    dta.authority.as_mut().unwrap().kill();
    let first = signed_size(&dta);
    let permits = json!({ "event": "time-permits", "identities": [entry["identity"]], "from": "2099-12-31", "days": 1, "chunk": 0, "nonce": "made-up" });
    entry
        .as_object_mut()
        .unwrap()
        .extend(permits.as_object().unwrap().clone());
    forge(&dta, entry);
    restart(&mut dta);
    let today = day(0);
    let reply = acme
        .send(
            &dta,
            &acme.draft(&dta, "/v1/revocations", &json!({ "identity": identity })),
        )
        .json();
    assert!(
        [json!(today), json!(day(0))].contains(&reply["effective_from"]),
        "{reply}"
    );
    assert_eq!(last(&dta, "start")["unsigned"], first);
    assert_output_contains(
        &dta.audit_verify().ok(),
        &format!("from entry {first} on had no checkpoint at the next start"),
    );
}

#[test]
fn the_registry_of_a_lost_disk_is_refused_although_its_number_fits() {
    let mut dta = Dta::unlocked("solo");
    let _acme = TestCustomer::register(&[&dta], "acme");
    backup(&dta, "early.backup").ok();
    let _other = TestCustomer::register(&[&dta], "other");
    backup(&dta, "lost.backup").ok();
    stop(&mut dta);
    fs::rename(dta.path("state"), dta.path("lost")).unwrap();
    let audit = dta.arg("lost/audit");
    restore(
        &dta,
        "early.backup",
        &format!("--audit {audit:?} --accept-older"),
    )
    .ok();
    restart(&mut dta);
    dta.operator("customer suspend acme").ok();
    stop(&mut dta);
    fs::copy(dta.path("lost/state.db"), dta.path("state/state.db")).unwrap();
    assert_refuses(
        &dta,
        "its registry differs from the registry that the audit log records",
    );

    // That disk's backup does not pass for the latest either.
    fs::rename(dta.path("state"), dta.path("second")).unwrap();
    let printed = restore(
        &dta,
        "lost.backup",
        &format!("--audit {:?}", dta.arg("second/audit")),
    );
    assert_output_contains(&printed.failed(6), "customer-suspended acme");
}

#[test]
fn disk_and_anchor_put_back_together_are_noticed_by_the_token() {
    for command in [&["customer", "suspend", "acme"][..], &["lock"]] {
        let (mut dta, _acme) = with_older_copy("both");
        dta.operator(command).ok();
        let label = format!("dta-log-{}", &dta.authority_id()[..16]);
        let size = dta.audit_entries().len();
        wait_for("the token's checkpoint", || {
            let kept: Value =
                serde_json::from_slice(&dta.hsm.client().get_data(&label).unwrap()).unwrap();
            kept["checkpoint"]
                .as_str()
                .unwrap()
                .lines()
                .nth(1)
                .unwrap()
                .parse::<usize>()
                .unwrap()
                >= size
        });
        dta.authority.as_mut().unwrap().kill();
        put_back_both_disks(&dta);
        assert_refuses(&dta, "on the HSM");
    }
}

#[test]
fn an_hsm_that_comes_after_the_start_signs_no_older_log() {
    let (mut dta, _acme) = with_older_copy("away");
    stop(&mut dta);
    put_back_both_disks(&dta);
    let signed = signed_size(&dta);
    dta.hsm.kill();
    dta.start_authority();
    dta.hsm.start_with(crate::common::process::dta()).unwrap();
    assert_output_contains(&dta.enter_share(3, &dta.share(3)).failed(6), "on the HSM");
    stop(&mut dta);
    assert_eq!(signed_size(&dta), signed);
}

#[test]
fn the_log_that_was_lost_does_not_come_back_in_place_of_the_new_one() {
    let (mut dta, _acme) = with_older_copy("anew");
    backup(&dta, "one.backup").ok();
    lose_the_disk(&mut dta);
    restore(&dta, "one.backup", "--log-is-lost").ok();
    start_twice(&mut dta, |dta| assert_eq!(dta.status()["state"], "sealed"));
    put_back_both_disks(&dta);
    assert_refuses(&dta, "on the HSM");
}

#[test]
fn a_manifest_cut_from_the_chain_is_noticed_without_the_hsm() {
    let mut dta = Dta::unlocked("solo");
    let second = started_hsm();
    dta.add_hsm(&second.socket(), "both", &[1, 3]).ok();
    stop(&mut dta);
    dta.hsm.kill();
    let serial = second.client().token_info().unwrap().serial;
    let sql =
        format!("DELETE FROM manifest WHERE number = 2; DELETE FROM wrap WHERE hsm = '{serial}'");
    rusqlite::Connection::open(dta.path("state/state.db"))
        .unwrap()
        .execute_batch(&sql)
        .unwrap();
    assert_refuses(&dta, "state.db does not contain manifest");
}

#[test]
fn a_change_is_answered_under_a_checkpoint_and_without_the_hsm_only_restrictions_are_made() {
    let mut dta = Dta::unlocked("solo");
    let acme = TestCustomer::register(&[&dta], "acme");
    dta.operator("customer rotate acme").ok();
    let signed = signed_size(&dta);
    let rotated = last(&dta, "master-key-created");
    assert!(signed > rotated["index"].as_u64().unwrap());
    assert!(rotated["registry_before"].is_string());
    assert_eq!(
        rotated["registry_before"],
        last(&dta, "customer-added")["registry"]
    );

    dta.hsm.kill();
    acme.request(&format!("revoke --identity {:?}", new_identity()))
        .ok();
    dta.operator("customer suspend acme").ok();
    assert_output_contains(
        &dta.operator("customer resume acme").failed(5),
        "nothing was changed",
    );

    // No checkpoint covers the two restrictions in this run, yet they persist.
    dta.authority.as_mut().unwrap().kill();
    dta.hsm.start_with(crate::common::process::dta()).unwrap();
    restart(&mut dta);
    assert_eq!(acme.client_share(&dta, &new_identity()).status, 403);
    let recovered = last(&dta, "change-recovered");
    assert_eq!(recovered["registry_before"], rotated["registry"]);
    assert_eq!(
        recovered["registry"],
        last(&dta, "customer-suspended")["registry"]
    );
}

#[test]
fn a_link_in_the_state_directory_makes_the_authority_write_no_other_file() {
    let mut dta = Dta::initialise("solo", 1, 1);
    fs::write(dta.path("victim"), "untouched").unwrap();
    let link = |dta: &Dta, name: &str| {
        let _ = fs::remove_file(dta.path(name));
        std::os::unix::fs::symlink(dta.path("victim"), dta.path(name)).unwrap();
    };
    link(&dta, "state/audit/reserve");
    link(&dta, "state/audit/checkpoint.new");
    dta.start();
    stop(&mut dta);
    link(&dta, "state/state.lock");
    assert_ne!(dta.spawn_authority(&[]).wait_for_end(), 0);
    assert_eq!(fs::read_to_string(dta.path("victim")).unwrap(), "untouched");
}
