//! Splits among honest members.

use super::fixture::SplitFixture;
use crate::{PendingSplit, SplitAnswer, SplitRoundRequest, SplitWaitReason};

#[test]
fn the_key_stays_the_same_through_a_new_party_a_second_machine_a_loss_and_a_higher_threshold() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let ready = fixture.collect_readies(&order);
    assert!(
        [[0, 1], [0, 2], [1, 2]]
            .iter()
            .all(|pair| fixture.can_serve(pair))
    );
    assert_eq!(fixture.versions()[..3], [[1, 2], [1, 2], [1, 2]]);
    fixture.finish(&ready);
    assert_eq!(
        fixture.versions()[..3],
        [&[2][..], &[2], &[1, 2]],
        "only dealt keys are wiped"
    );

    let order = fixture.order(2, &[(0, 1), (3, 1), (1, 2), (2, 3)], &[0, 2]);
    let ready = fixture.collect_readies(&order);
    fixture.finish(&ready);
    assert!(fixture.can_serve(&[3, 1]) && !fixture.can_serve(&[3, 0]));

    let order = fixture.order(3, &[(0, 1), (3, 1), (2, 2), (4, 3)], &[3, 2]);
    let ready = fixture.collect_readies(&order);
    fixture.finish(&ready);
    assert!(fixture.can_serve(&[0, 2, 4]) && !fixture.can_serve(&[0, 2]));
    assert!(
        !fixture.can_serve(&[0, 1, 4]),
        "the removed member's part fits no more"
    );
}

#[test]
fn every_request_may_be_repeated_and_a_dealer_deals_once() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let request = fixture.collect_dealings(&order);
    let again = SplitRoundRequest {
        dealings: Vec::new(),
        ..request.clone()
    };
    assert_eq!(fixture.dtas[0].consent, None);
    assert_eq!(
        fixture.dtas[0].ask(&again),
        Ok(SplitAnswer::Dealing(request.dealings[0].clone()))
    );
    for _ in 0..2 {
        assert!(matches!(
            fixture.dtas[2].ask(&request),
            Ok(SplitAnswer::Ready(_))
        ));
        assert!(
            fixture.dtas[2].pending.joined().is_none(),
            "the key of its opening is wiped"
        );
    }
    assert_eq!(fixture.versions()[2], [1, 2]);
}

#[test]
fn a_member_waits_for_its_operator_its_holders_and_a_backup() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let waits = |awaited| Ok(SplitAnswer::Waiting(awaited));
    assert_eq!(
        fixture.dtas[0].ask(&SplitRoundRequest::first_round(order.clone())),
        waits(SplitWaitReason::Operator)
    );
    let request = fixture.collect_openings(&order);
    for consent in [None, Some(base::sha256(b"another split"))] {
        fixture.dtas[0].consent = consent;
        assert_eq!(
            fixture.dtas[0].ask(&request),
            waits(SplitWaitReason::Holders)
        );
    }
    let ready = fixture.collect_readies(&order);
    for backed_up in [None, Some(1)] {
        fixture.dtas[0].backed_up = backed_up;
        assert_eq!(fixture.dtas[0].ask(&ready), waits(SplitWaitReason::Backup));
    }
}

#[test]
fn the_last_two_rounds_need_no_memory_and_no_order_in_time() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let ready = fixture.collect_readies(&order);
    for dta in &mut fixture.dtas {
        (dta.pending, dta.now) = (PendingSplit::default(), order.expires + 1);
    }
    fixture.finish(&ready);
    fixture.finish(&ready);
    assert_eq!(fixture.versions()[..2], [[2], [2]]);
}

#[test]
fn a_proposal_and_its_key_are_forgotten_when_it_expires() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    fixture.collect_openings(&order);
    let pending = &mut fixture.dtas[0].pending;
    pending.expire(order.expires - 1);
    assert!(pending.joined().is_some());
    pending.expire(order.expires);
    assert!(pending.joined().is_none() && pending.offered().is_none());
}

#[test]
fn finishing_wipes_older_threshold_shares_with_what_they_replace_and_never_newer_ones() {
    let mut fixture = SplitFixture::new();
    let first = fixture.first_order();
    let first = fixture.collect_readies(&first);
    let second = fixture.order(2, &[(0, 1), (1, 2)], &[0, 1]);
    let second = fixture.collect_readies(&second);
    let third = fixture.order(2, &[(0, 1), (1, 2)], &[0, 1]);
    fixture.collect_readies(&third);
    fixture.finish(&second);
    assert_eq!(fixture.versions()[..2], [[3, 4], [3, 4]]);
    assert_eq!(fixture.dtas[0].ask(&first).unwrap_err().check, "part");
}
