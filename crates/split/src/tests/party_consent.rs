//! Who must deal, and so ask its holders, when the machines of a party change.

use wire::keys::{SignatureAlgorithm, SigningKey};

use super::fixture::SplitFixture;
use crate::{SplitAnswer, SplitOrder, SplitRoundRequest, SplitWaitReason};

const EAST: usize = 0;
const NORTH: usize = 1;
const WEST: usize = 2;
const WEST2: usize = 3;
const PRIVATE: usize = 4;

const WITH_WEST2: &[(usize, u8)] = &[(EAST, 1), (NORTH, 2), (WEST, 3), (WEST2, 3)];

fn complete(fixture: &mut SplitFixture, members: &[(usize, u8)], dealers: &[usize]) {
    let order = fixture.order(2, members, dealers);
    let ready = fixture.collect_readies(&order);
    fixture.finish(&ready);
}

fn group_of_three() -> SplitFixture {
    let mut fixture = SplitFixture::new();
    complete(&mut fixture, &WITH_WEST2[..3], &[EAST, NORTH]);
    fixture
}

fn group_with_west2() -> SplitFixture {
    let mut fixture = group_of_three();
    complete(&mut fixture, WITH_WEST2, &[EAST, WEST]);
    fixture
}

#[track_caller]
fn assert_refused_by(fixture: &mut SplitFixture, order: &SplitOrder, dtas: &[usize]) {
    for at in dtas {
        let request = SplitRoundRequest::first_round(order.clone());
        let refusal = fixture.dtas[*at].ask(&request).unwrap_err();
        assert_eq!(refusal.check, "party-consent", "{refusal}");
        assert!(refusal.reason.contains("own holders are not asked"));
        assert!(fixture.dtas[*at].pending.offered().is_none());
    }
}

#[test]
fn a_party_gains_a_machine_only_if_one_of_its_old_machines_deals() {
    let mut fixture = group_of_three();
    // Neither other numbers nor another threshold hide the new machine.
    for (threshold, members) in [
        (2, WITH_WEST2),
        (3, WITH_WEST2),
        (2, &[(WEST2, 1), (WEST, 1), (EAST, 2), (NORTH, 3)]),
    ] {
        let order = fixture.order(threshold, members, &[EAST, NORTH]);
        assert_refused_by(&mut fixture, &order, &[EAST, NORTH, WEST]);
    }

    complete(&mut fixture, WITH_WEST2, &[EAST, WEST]);
    assert!(fixture.can_serve(&[NORTH, WEST2]));
}

#[test]
fn nothing_is_dealt_before_the_holders_of_the_party_that_gains_have_signed() {
    let mut fixture = group_of_three();
    let order = fixture.order(2, WITH_WEST2, &[EAST, WEST]);
    let mut request = fixture.collect_openings(&order);

    fixture.dtas[WEST].consent = None;
    assert_eq!(
        fixture.dtas[WEST].ask(&SplitRoundRequest::first_round(order)),
        Ok(SplitAnswer::Waiting(SplitWaitReason::Holders))
    );
    request.openings.remove(WEST);
    let refusal = fixture.dtas[EAST].ask(&request).unwrap_err();
    assert_eq!(refusal.check, "complete");
}

#[test]
fn a_dealer_of_a_party_with_two_machines_opens_again_after_it_has_dealt() {
    let mut fixture = group_of_three();
    let order = fixture.order(2, WITH_WEST2, &[EAST, WEST]);
    let dealt = fixture.collect_dealings(&order);
    let again = fixture.dtas[WEST].ask(&SplitRoundRequest::first_round(order));
    assert!(matches!(again, Ok(SplitAnswer::Opening(it)) if it.says == dealt.openings[WEST].says));
}

#[test]
fn a_new_machine_cannot_consent_for_the_party_that_it_joins() {
    let mut fixture = group_of_three();
    let mut order = fixture.order(2, WITH_WEST2, &[EAST, WEST]);
    order.dealers[1].authority = fixture.dtas[WEST2].id;
    assert_refused_by(&mut fixture, &order, &[EAST]);
}

#[test]
fn a_party_swaps_regains_or_takes_over_a_machine_only_if_it_deals() {
    let mut fixture = group_with_west2();
    let swapped = [(EAST, 1), (NORTH, 2), (WEST, 3), (PRIVATE, 3)];
    let order = fixture.order(2, &swapped, &[EAST, NORTH]);
    assert_refused_by(&mut fixture, &order, &[EAST, NORTH, WEST]);

    let merged = [(EAST, 1), (NORTH, 2), (WEST, 2)];
    let order = fixture.order(2, &merged, &[EAST, NORTH]);
    assert_refused_by(&mut fixture, &order, &[EAST, NORTH]);

    complete(&mut fixture, &WITH_WEST2[..3], &[EAST, NORTH]);
    let order = fixture.order(2, WITH_WEST2, &[EAST, NORTH]);
    assert_refused_by(&mut fixture, &order, &[EAST, NORTH, WEST]);
}

#[test]
fn a_new_node_key_counts_as_a_new_machine() {
    let mut fixture = group_with_west2();
    fixture.dtas[WEST2].node = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let order = fixture.order(2, WITH_WEST2, &[EAST, NORTH]);
    assert_refused_by(&mut fixture, &order, &[EAST, NORTH, WEST]);
    let order = fixture.order(2, WITH_WEST2, &[EAST, WEST2]);
    assert_refused_by(&mut fixture, &order, &[EAST]);
    complete(&mut fixture, WITH_WEST2, &[EAST, WEST]);
}

#[test]
fn a_new_party_joins_with_one_machine() {
    let replaced = [(EAST, 1), (NORTH, 2), (WEST2, 3), (PRIVATE, 3)];
    for (mut fixture, members) in [
        (SplitFixture::new(), WITH_WEST2),
        (group_of_three(), &replaced),
    ] {
        let request = SplitRoundRequest::first_round(fixture.order(2, members, &[EAST, NORTH]));
        for dealer in [EAST, NORTH] {
            let refusal = fixture.dtas[dealer].ask(&request).unwrap_err();
            assert_eq!(refusal.check, "new-party", "{refusal}");
            assert!(fixture.dtas[dealer].pending.offered().is_none());
        }
    }
}

#[test]
fn a_party_need_not_deal_to_keep_its_machines_or_to_replace_its_only_one() {
    let mut fixture = group_with_west2();
    let renumbered = [(WEST, 1), (WEST2, 1), (EAST, 2), (NORTH, 3)];
    complete(&mut fixture, &renumbered, &[EAST, NORTH]);

    let replaced = [(EAST, 1), (NORTH, 2), (PRIVATE, 3)];
    complete(&mut fixture, &replaced, &[EAST, NORTH]);
    assert!(fixture.can_serve(&[EAST, PRIVATE]));
}

#[test]
fn without_a_record_of_the_group_each_party_with_several_machines_must_deal() {
    let mut fixture = group_with_west2();
    for key in fixture.dtas.iter_mut().flat_map(|dta| &mut dta.keys) {
        key.order = None;
    }
    let order = fixture.order(2, WITH_WEST2, &[EAST, NORTH]);
    assert_refused_by(&mut fixture, &order, &[EAST, NORTH, WEST]);

    // More parties than the threshold may deal.
    complete(&mut fixture, WITH_WEST2, &[EAST, NORTH, WEST2]);
    assert!(fixture.can_serve(&[EAST, WEST]));
}

#[test]
fn a_refusal_names_the_unchanged_machine_of_the_party() {
    let mut fixture = group_with_west2();
    fixture.dtas[WEST].node = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    for (dealers, asked) in [
        ([EAST, NORTH], EAST),
        ([EAST, NORTH], WEST),
        ([EAST, WEST], EAST),
    ] {
        let request = SplitRoundRequest::first_round(fixture.order(2, WITH_WEST2, &dealers));
        let refusal = fixture.dtas[asked].ask(&request).unwrap_err();
        assert_eq!(refusal.member, Some(fixture.dtas[WEST2].id), "{refusal}");
        assert!(refusal.reason.contains("must be a dealer"), "{refusal}");
    }
    complete(&mut fixture, WITH_WEST2, &[EAST, WEST2]);
}
