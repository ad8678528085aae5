//! Tests revocation when the disk reports a failure.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::testing::{Office, World};

const IDENTITY: [u8; 32] = [0xab; 32];

fn office() -> (Office, CustomerId) {
    (World::new().into_office(), "acme".parse().unwrap())
}

/// A revocation step that is already applied in memory.
fn applied(office: &Office, acme: &CustomerId) -> RevocationStep {
    let new = Revocation {
        requested: None,
        from: 20_777,
        at: 1,
        points: [[1; 16], [2; 16], [3; 16]],
    };
    let apply = |keyring: &mut Keyring| {
        let step = keyring.revocations.step(acme, IDENTITY, Some(new));
        keyring.revocations.apply(&step);
        step
    };
    office.vault.change(apply).unwrap()
}

fn revoked(office: &Office, acme: &CustomerId) -> bool {
    let held = |keyring: &Keyring| keyring.revocations.get(acme, &IDENTITY).is_some();
    office.vault.with(held).unwrap()
}

fn full() -> StateError {
    StateError::DiskFull {
        doing: "changing a revocation",
    }
}

#[test]
fn a_change_that_the_disk_did_not_take_is_not_served() {
    let (office, acme) = office();
    let step = applied(&office, &acme);
    let mut held = office.controller.occupy();
    let problem = office.controller.look_again(&mut held, &step, full());
    assert!(problem.unwrap_err().detail().contains("the disk is full"));
    assert!(!revoked(&office, &acme));
    assert!(!held.unread);
}

#[test]
fn a_change_that_the_disk_took_although_it_said_no_is_made_and_the_next_one_can_be() {
    let (office, acme) = office();
    let step = applied(&office, &acme);
    let controller = &office.controller;
    let mut held = controller.occupy();
    let on_the_disk = |held: &mut ControllerState, step: &RevocationStep| {
        let key = &held.phase.unlocked().unwrap().key;
        let made = held.state.change_revocation(key, step);
        made.unwrap().generation
    };
    let generation = on_the_disk(&mut held, &step);
    let said = controller.look_again(&mut held, &step, full()).unwrap();
    assert_eq!(said.generation, generation);
    assert!(revoked(&office, &acme));

    // Lifting works the same way: it reaches the disk, and takes effect once it is logged.
    let lift = |keyring: &Keyring| keyring.revocations.step(&acme, IDENTITY, None);
    let step = office.vault.with(lift).unwrap();
    on_the_disk(&mut held, &step);
    let said = controller.look_again(&mut held, &step, full()).unwrap();
    assert_eq!(said.generation, generation + 1);
    assert!(revoked(&office, &acme));
    let apply = |keyring: &mut Keyring| keyring.revocations.apply(&step);
    office.vault.change(apply).unwrap();
    assert!(!revoked(&office, &acme));

    // Memory and disk agree again.
    let step = applied(&office, &acme);
    let said = controller.make_durable(&mut held, &step).unwrap();
    assert_eq!(said.generation, generation + 2);
}
