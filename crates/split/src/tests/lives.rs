//! Splits among honest members.

use super::world::World;
use crate::{Answer, Awaited, Pending, Request};

#[test]
fn the_key_stays_the_same_through_a_new_party_a_second_machine_a_loss_and_a_higher_threshold() {
    let mut world = World::new();
    let order = world.first_order();
    let ready = world.ready(&order);
    assert!(
        [[0, 1], [0, 2], [1, 2]]
            .iter()
            .all(|pair| world.serve(pair))
    );
    assert_eq!(world.versions()[..3], [[1, 2], [1, 2], [1, 2]]);
    world.finish(&ready);
    assert_eq!(
        world.versions()[..3],
        [&[2][..], &[2], &[1, 2]],
        "only dealt keys are wiped"
    );

    let order = world.order(2, &[(0, 1), (3, 1), (1, 2), (2, 3)], &[0, 2]);
    let ready = world.ready(&order);
    world.finish(&ready);
    assert!(world.serve(&[3, 1]) && !world.serve(&[3, 0]));

    let order = world.order(3, &[(0, 1), (3, 1), (2, 2), (4, 3)], &[3, 2]);
    let ready = world.ready(&order);
    world.finish(&ready);
    assert!(world.serve(&[0, 2, 4]) && !world.serve(&[0, 2]));
    assert!(
        !world.serve(&[0, 1, 4]),
        "the removed member's part fits no more"
    );
}

#[test]
fn every_request_may_be_repeated_and_a_dealer_deals_once() {
    let mut world = World::new();
    let order = world.first_order();
    let request = world.dealt(&order);
    let again = Request {
        dealings: Vec::new(),
        ..request.clone()
    };
    assert_eq!(world.dtas[0].consent, None);
    assert_eq!(
        world.dtas[0].ask(&again),
        Ok(Answer::Dealing(request.dealings[0].clone()))
    );
    for _ in 0..2 {
        assert!(matches!(world.dtas[2].ask(&request), Ok(Answer::Ready(_))));
        assert!(
            world.dtas[2].pending.joined().is_none(),
            "the key of its opening is wiped"
        );
    }
    assert_eq!(world.versions()[2], [1, 2]);
}

#[test]
fn a_member_waits_for_its_operator_its_holders_and_a_backup() {
    let mut world = World::new();
    let order = world.first_order();
    let waits = |awaited| Ok(Answer::Waiting(awaited));
    assert_eq!(
        world.dtas[0].ask(&Request::of(order.clone())),
        waits(Awaited::Operator)
    );
    let request = world.opened(&order);
    for consent in [None, Some(base::sha256(b"another split"))] {
        world.dtas[0].consent = consent;
        assert_eq!(world.dtas[0].ask(&request), waits(Awaited::Holders));
    }
    let ready = world.ready(&order);
    for backed_up in [None, Some(1)] {
        world.dtas[0].backed_up = backed_up;
        assert_eq!(world.dtas[0].ask(&ready), waits(Awaited::Backup));
    }
}

#[test]
fn the_last_two_rounds_need_no_memory_and_no_order_in_time() {
    let mut world = World::new();
    let order = world.first_order();
    let ready = world.ready(&order);
    for dta in &mut world.dtas {
        (dta.pending, dta.now) = (Pending::default(), order.expires + 1);
    }
    world.finish(&ready);
    world.finish(&ready);
    assert_eq!(world.versions()[..2], [[2], [2]]);
}

#[test]
fn an_order_and_its_key_are_forgotten_when_it_expires() {
    let mut world = World::new();
    let order = world.first_order();
    world.opened(&order);
    let pending = &mut world.dtas[0].pending;
    pending.expire(order.expires - 1);
    assert!(pending.joined().is_some());
    pending.expire(order.expires);
    assert!(pending.joined().is_none() && pending.offered().is_none());
}

#[test]
fn finishing_wipes_older_parts_with_what_they_replace_and_never_newer_ones() {
    let mut world = World::new();
    let first = world.first_order();
    let first = world.ready(&first);
    let second = world.order(2, &[(0, 1), (1, 2)], &[0, 1]);
    let second = world.ready(&second);
    let third = world.order(2, &[(0, 1), (1, 2)], &[0, 1]);
    world.ready(&third);
    world.finish(&second);
    assert_eq!(world.versions()[..2], [[3, 4], [3, 4]]);
    assert_eq!(world.dtas[0].ask(&first).unwrap_err().check, "part");
}
