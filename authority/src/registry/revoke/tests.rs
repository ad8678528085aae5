//! Tests revocation when the disk reports a failure.
use super::*;
use crate::testing::{StateFixture, UnlockedTestAuthority};

const IDENTITY: [u8; 32] = [0xab; 32];

fn office() -> (UnlockedTestAuthority, CustomerId) {
    (
        StateFixture::new().into_authority(),
        "acme".parse().unwrap(),
    )
}

/// A revocation step that is already applied in memory.
fn applied(authority: &UnlockedTestAuthority, acme: &CustomerId) -> RevocationStep {
    let new = RevocationRecord {
        requested: None,
        from: 20_777,
        at: 1,
        points: [[1; 16], [2; 16], [3; 16]],
    };
    let apply = |keyring: &mut UnlockedKeyring| {
        let step = keyring.revocations.step(acme, IDENTITY, Some(new));
        keyring.revocations.apply(&step);
        step
    };
    authority.vault.with_mut(apply).unwrap()
}

fn revoked(authority: &UnlockedTestAuthority, acme: &CustomerId) -> bool {
    let held = |keyring: &UnlockedKeyring| keyring.revocations.get(acme, &IDENTITY).is_some();
    authority.vault.with(held).unwrap()
}

fn full() -> StateError {
    StateError::DiskFull {
        doing: "changing a revocation",
    }
}

#[test]
fn a_change_that_the_disk_did_not_take_is_not_served() {
    let (authority, acme) = office();
    let step = applied(&authority, &acme);
    let mut held = authority.controller.acquire();
    let problem = authority
        .controller
        .reread_after_failed_write(&mut held, &step, full());
    assert!(problem.unwrap_err().detail().contains("the disk is full"));
    assert!(!revoked(&authority, &acme));
    assert!(!held.revocations_stale);
}

#[test]
fn a_change_that_the_disk_took_although_it_said_no_is_made_and_the_next_one_can_be() {
    let (authority, acme) = office();
    let step = applied(&authority, &acme);
    let controller = &authority.controller;
    let mut held = controller.acquire();
    let on_the_disk = |held: &mut ControllerState, step: &RevocationStep| {
        let key = &held.phase.ensure_unlocked().unwrap().key;
        let made = held.state.change_revocation(key, step);
        made.unwrap().generation
    };
    let generation = on_the_disk(&mut held, &step);
    let message = controller
        .reread_after_failed_write(&mut held, &step, full())
        .unwrap();
    assert_eq!(message.generation, generation);
    assert!(revoked(&authority, &acme));

    // Lifting works the same way: it reaches the disk, and takes effect once it is logged.
    let lift = |keyring: &UnlockedKeyring| keyring.revocations.step(&acme, IDENTITY, None);
    let step = authority.vault.with(lift).unwrap();
    on_the_disk(&mut held, &step);
    let message = controller
        .reread_after_failed_write(&mut held, &step, full())
        .unwrap();
    assert_eq!(message.generation, generation + 1);
    assert!(revoked(&authority, &acme));
    let apply = |keyring: &mut UnlockedKeyring| keyring.revocations.apply(&step);
    authority.vault.with_mut(apply).unwrap();
    assert!(!revoked(&authority, &acme));

    // Memory and disk agree again.
    let step = applied(&authority, &acme);
    let message = controller.persist_revocation(&mut held, &step).unwrap();
    assert_eq!(message.generation, generation + 2);
}
