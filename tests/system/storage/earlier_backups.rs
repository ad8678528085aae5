//! A holder's key history, today's HSM and today's shares restore a backup from before a reshare or a removal.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use operator_protocol::armour::ArmourKind;
use operator_protocol::change::{KeyHistoryFile, ManifestChangeRequest};
use quorum::Epoch;
use serde_json::{Value, json};
use state::StateDir;
use state::backup::{BACKUP, StateBackup};

use super::backup::{backup, lose_the_disk, restore};
use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::CommandOutput;
use crate::reshares::reshare::{half_of, sealing_key};
use crate::reshares::reshare_driver::ReshareDriver;
use crate::reshares::reshare_two_hsms::started_hsm;

/// The key history of this epoch that the holders have saved.
pub(crate) fn saved_history(dta: &Dta, epoch: u32) -> PathBuf {
    let pattern = format!("{}-{epoch}-*.history", dta.name);
    let mut find = Command::new("find");
    find.arg(dta.path("holders")).args(["-name", &pattern]);
    let found = CommandOutput::from(find.output().unwrap()).ok();
    found.lines().next().expect("a holder has saved it").into()
}

/// Reshares from the holders of `previous` to the same people.
fn reshare_again<'a>(previous: &ReshareDriver<'a>, directory: &str) -> ReshareDriver<'a> {
    let next = ReshareDriver {
        old: Vec::new(),
        directory: directory.to_owned(),
        ..ReshareDriver::with_existing_holders(previous.dta, 2, 2)
    };
    next.write_plan();
    let mut arguments = next.arguments();
    for number in [1, 2] {
        arguments.push(format!("--share={}", previous.share(number).display()));
    }
    next.dta.dta(&arguments).ok();
    next
}

fn holders<'a>(dta: &'a Dta, directory: &str) -> ReshareDriver<'a> {
    ReshareDriver {
        directory: directory.to_owned(),
        ..ReshareDriver::with_existing_holders(dta, 2, 2)
    }
}

#[track_caller]
fn assert_refused(output: &CommandOutput, part: &str) {
    let printed = Vec::from_iter(output.stderr.split_whitespace()).join(" ");
    assert!(output.code == 4 && printed.contains(part), "{output:?}");
}

#[test]
fn a_backup_from_before_two_reshares_is_restored_only_with_the_history_in_force() {
    let mut dta = Dta::unlocked("moved");
    let acme = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let before = acme.client_share(&dta, &identity).json()["share"].clone();
    backup(&dta, "first.backup").ok();

    let second = ReshareDriver::new(&dta, 2, 2).with_domain(1, &["dora"]);
    second.run().ok();
    holders(&dta, "").write_plan();
    let [plan, request] = ["reshare.toml", "request.txt"].map(|name| dta.path(name));
    dta.operator(&format!("ceremony reshare {plan:?} --open"))
        .ok();
    dta.operator(&format!("ceremony reshare --request --out {request:?}"))
        .ok();
    dta.operator("ceremony reshare --abort").ok();
    let request = fs::read(request).unwrap();
    let request = ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, &request);
    let aborted = KeyHistoryFile::from_request(&request.unwrap()).unwrap();
    fs::write(dta.path("aborted"), aborted.to_armour()).unwrap();
    reshare_again(&second, "third");
    lose_the_disk(&mut dta);

    let log = format!("--audit {:?}", dta.path("saved"));
    let history = saved_history(&dta, 3);
    let with =
        |backup: &str, file: &PathBuf| restore(&dta, backup, &format!("{log} --history {file:?}"));
    let ask = "ask any of today's holders for the file moved-3-*.history";
    assert_refused(&restore(&dta, "first.backup", &log), ask);
    assert_refused(&with("first.backup", &saved_history(&dta, 2)), ask);
    assert_refused(&with("first.backup", &dta.path("aborted")), "was aborted");
    assert_refused(&with("first.backup", &plan), "not a valid key history");

    // Former holders can sign a manifest, but no node has committed it.
    let json = ArmourKind::KeyHistory.read(&fs::read(&history).unwrap());
    let mut forged: Value = serde_json::from_slice(&json.unwrap()).unwrap();
    forged["chain"][1]["node_signature"] = Value::Null;
    let forged = ArmourKind::KeyHistory.write(&base::json::canonical(&forged));
    fs::write(dta.path("forged"), forged).unwrap();
    assert_refused(
        &with("first.backup", &dta.path("forged")),
        "is not signed by the D-TA",
    );

    // The node key signs a backup that the authority never made.
    let genuine = StateBackup::parse(&fs::read(dta.path("first.backup")).unwrap()).unwrap();
    let (document, trailer) = genuine.lines();
    let document = String::from_utf8_lossy(document).replace("\"tool\":\"", "\"tool\":\"not ");
    let hash = base::sha256(format!("dta backup v5\n{document}\n").as_bytes());
    let signature = (dta.hsm.client()).sign(genuine.node().as_str(), &BACKUP.frame(&hash.0));
    let mut trailer: Value = serde_json::from_slice(trailer).unwrap();
    trailer["sha256"] = json!(hash);
    trailer["signature"] = json!(hex::encode(signature.unwrap()));
    let unlogged = StateBackup::join_lines(document.as_bytes(), &base::json::canonical(&trailer));
    fs::write(dta.path("unlogged.backup"), unlogged).unwrap();
    assert_refused(
        &with("unlogged.backup", &history),
        "does not record that this D-TA created",
    );

    // The reshares are not lost, so there is nothing to accept.
    with("first.backup", &history).ok();
    dta.start_authority();
    let drill = format!("ceremony drill --backup {:?}", dta.path("first.backup"));
    let printed = dta.operator(&drill).failed(6);
    assert!(printed.contains("unlock it first"), "{printed}");
    assert_ne!(dta.enter_share(2, &dta.share(2)).code, 0, "a former holder");
    holders(&dta, "third").unlock(&[1, 2]);
    assert_eq!(acme.client_share(&dta, &identity).json()["share"], before);
    let mut entries = dta.audit_entries().into_iter();
    let restored = entries.find(|entry| entry["event"] == "restored").unwrap();
    assert!(
        restored["backup_epoch"] == 1 && restored["epoch"] == 3,
        "{restored}"
    );

    // The next history has the endorsed manifest in its chain, and still reaches epoch 1.
    reshare_again(&holders(&dta, "third"), "fourth");
    fs::remove_dir_all(dta.path("saved")).unwrap();
    lose_the_disk(&mut dta);
    let flags = format!("{log} --history {:?}", saved_history(&dta, 4));
    restore(&dta, "first.backup", &flags).ok();

    // The process ends between the resealing and the entry of its unlock.
    let mut state = StateDir::open(&dta.path("state")).unwrap();
    let fourth = holders(&dta, "fourth");
    let shares = [1, 2].map(|number| (fourth.key(number), fourth.share(number)));
    let key = sealing_key(&state, &half_of(&dta, state.chain(), &shares), &dta.hsm).unwrap();
    let session = *genuine.sha256().first_chunk().unwrap();
    (state.reseal_restored(&key, Epoch::GENESIS, genuine.root(), session)).unwrap();
    drop(state);

    dta.start_authority();
    holders(&dta, "fourth").unlock(&[1, 2]);
    assert_eq!(acme.client_share(&dta, &identity).json()["share"], before);
    dta.authority.as_mut().unwrap().terminate();
    dta.audit_verify().ok();
}

#[test]
fn a_removals_history_restores_an_earlier_backup_on_the_hsm_that_replaced_its_own() {
    let mut dta = Dta::unlocked("swap");
    let acme = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let before = acme.client_share(&dta, &identity).json()["share"].clone();
    backup(&dta, "first.backup").ok();

    let heir = started_hsm();
    dta.add_hsm(&heir.socket(), "added", &[1, 2]).ok();
    dta.restart_with(&heir.socket());
    dta.unlock(&[1, 2]);
    let serial = dta.hsm.client().token_info().unwrap().serial;
    (dta.remove_hsm((&serial, Some(&dta.hsm.socket())), "removed", &[1, 2])).ok();
    lose_the_disk(&mut dta);
    dta.hsm = heir;

    let forgetful = restore(&dta, "first.backup", "--log-is-lost");
    assert_refused(
        &forgetful,
        "If this HSM was added after the backup, ask any of today's holders",
    );
    let flags = format!("--log-is-lost --history {:?}", saved_history(&dta, 1));
    assert_refused(
        &restore(&dta, "first.backup", &flags),
        "which undoes that change",
    );
    restore(&dta, "first.backup", &format!("{flags} --accept-older")).ok();

    // As the restore has told the holders who signed the removal.
    for file in fs::read_dir(dta.path("holders")).unwrap() {
        let file = file.unwrap().path();
        if file.to_string_lossy().contains(".holder.seen") {
            fs::remove_file(file).unwrap();
        }
    }
    dta.start_authority();
    dta.unlock(&[1, 2]);
    acme.pin_again(&[&dta], "");
    assert_eq!(acme.client_share(&dta, &identity).json()["share"], before);
}
