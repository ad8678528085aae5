//! On a shared token, a D-TA destroys only its own objects and does not trust notes written by others.

use std::sync::atomic::Ordering;

use hsm::HsmClient;
use test_support::wait_for;

use crate::common::process;
use crate::common::{Dta, seal_key_count};
use crate::reshares::reshare_driver::ReshareDriver;
use crate::reshares::reshare_two_hsms::{filtering_socket, started_hsm};

fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn count(dta: &Dta, event: &str) -> usize {
    let entries = dta.audit_entries();
    entries.iter().filter(|e| e["event"] == event).count()
}

#[test]
fn two_d_tas_may_have_one_token_as_their_second_hsm_and_each_lives_on_with_it() {
    let mut east = Dta::unlocked("east");
    let west = Dta::unlocked("west");
    let second = started_hsm();
    east.add_hsm(&second.socket(), "both", &[1, 3]).ok();
    let node = |dta: &Dta| dta.hsms()[1]["node"].as_str().unwrap().to_owned();
    let of_east = node(&east);
    assert!(of_east.contains(&east.authority_id()[..16]), "{of_east}");
    west.add_hsm(&second.socket(), "both", &[1, 3]).ok();
    assert_ne!(of_east, node(&west));
    // Undoing an attempt removes nothing that belongs to the other D-TA.
    let serial = second.client().token_info().unwrap().serial;
    west.remove_hsm((&serial, Some(&second.socket())), "without", &[1, 2])
        .ok();
    let socket = second.socket().display().to_string();
    let plan = west.hsm_plan(&format!("--add --hsm-socket {socket:?}"));
    let open = format!("hsm add {plan:?} --open --hsm-socket {socket:?}");
    west.operator(&open).ok();
    west.operator("hsm add --abort").ok();
    second.client().find_node_key(&of_east).unwrap();
    // East's first HSM burns down.
    east.hsm.kill();
    east.restart_with(&second.socket());
    east.unlock(&[2, 3]);
}

#[test]
fn what_a_token_says_is_in_the_making_is_destroyed_only_if_it_is_a_seal_key() {
    let mut dta = Dta::unlocked("solo");
    let client = dta.hsm.client();
    let node = dta.hsms()[0]["node"].as_str().unwrap().to_owned();
    let id = dta.authority_id().to_owned();
    let object = format!(r#"{{"authority":"{id}","key":"{node}","v":1}}"#);
    client
        .put_data(&format!("dta-reshare-{}", &id[..16]), object.as_bytes())
        .unwrap();
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    wait_for("said", || {
        dta.authority_log()
            .contains("that is not a seal key's label")
    });
    client.find_node_key(&node).unwrap();
    assert_eq!(count(&dta, "seal-key-destroyed"), 0);
    // A reshare does not start alongside it either.
    let printed = flat(&ReshareDriver::new(&dta, 2, 3).run().failed(5));
    assert!(
        printed.contains(&format!("lists {node} as a pending seal key")),
        "{printed}"
    );
}

#[test]
fn an_hsm_that_still_has_a_key_to_destroy_does_not_come_back_and_stays_known_by_its_node_key() {
    let dta = Dta::unlocked("solo");
    let mut second = started_hsm();
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("gate.sock");
    let first = dta.hsms()[0]["key"].as_str().unwrap().to_owned();
    let serial = second.client().token_info().unwrap().serial;
    // The gate drops any connection that tries to destroy the first epoch's seal key.
    let shut = filtering_socket(&socket, second.socket(), &["destroy-key", &first]);
    shut.store(false, Ordering::Relaxed);
    dta.add_hsm(&socket, "both", &[1, 3]).ok();
    let node = dta.hsms()[1]["node"].as_str().unwrap().to_owned();
    second.kill();
    dta.remove_hsm((&serial, None), "without", &[1, 2]).ok();
    ReshareDriver::new(&dta, 2, 3).run().ok();
    second.start_with(process::dta()).unwrap();
    shut.store(true, Ordering::Relaxed);

    let path = socket.display().to_string();
    let plan = dta.hsm_plan(&format!("--add --hsm-socket {path:?}"));
    let open = format!("hsm add {plan:?} --open --hsm-socket {path:?}");
    let printed = flat(&dta.operator(&open).failed(6));
    let wanted = format!("seal key {first} on HSM {serial} has not been destroyed yet: ");
    assert!(printed.contains(&wanted), "{printed}");
    assert!(printed.contains("dta hsm remove --finish"), "{printed}");
    let client = HsmClient::connect(&second.socket()).unwrap();
    client.find_node_key(&node).unwrap();
    assert_eq!(seal_key_count(&second), 1);
    assert_eq!(dta.status()["owed"][0]["hsm"], serial.as_str());

    shut.store(false, Ordering::Relaxed);
    let finish = format!("hsm remove --finish --hsm-socket {path:?}");
    dta.operator(&finish).ok();
    assert_eq!(seal_key_count(&second), 0);
    assert_eq!(count(&dta, "hsm-change-opened"), 2);
    dta.operator(&open).ok();
    dta.operator("hsm add --abort").ok();
}
