//! What an attacker with the customer's signing key gets from a split, alone and with a member's help.

use base::Hex;
use base::hpke::HpkePrivateKey;
use mpin::MasterSecret;

use super::fixture::{SplitFixture, hex};
use crate::round_checks::value_info;
use crate::{OpeningMessage, SplitAnswer, SplitRoundRequest, SplitWaitReason};

#[test]
fn a_forged_opening_needs_that_members_node_key_and_opens_only_that_members_values() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let mut request = fixture.collect_openings(&order);
    let attacker = HpkePrivateKey::derive(&[7; 32]);
    let key = Hex(attacker.public());

    // The thief has the node key of the third member, which does not sign for the second.
    let mut for_the_second = request.clone();
    let true_id = fixture.dtas[2].id;
    fixture.dtas[2].id = fixture.dtas[1].id;
    for_the_second.openings[1] = fixture.dtas[2].sign(&order, OpeningMessage { key });
    fixture.dtas[2].id = true_id;
    assert_eq!(
        fixture.dtas[0].ask(&for_the_second).unwrap_err().check,
        "signature"
    );

    request.openings[2] = fixture.dtas[2].sign(&order, OpeningMessage { key });
    for dealer in &mut fixture.dtas[..2] {
        let Ok(SplitAnswer::Dealing(dealing)) = dealer.ask(&request) else {
            panic!("no dealing")
        };
        let values = order.members.iter().zip(&dealing.says.values);
        let opened = values.map(|(member, value)| {
            let info = value_info(
                order.hash(),
                dealing.says.openings,
                dealer.id,
                member.authority,
            );
            attacker
                .open(&value.enc.0, &info, &value.ciphertext.0, &[])
                .is_some()
        });
        assert_eq!(Vec::from_iter(opened), [false, false, true]);
    }
}

#[test]
fn consent_at_one_dealer_deals_neither_another_customers_key_nor_another_partys() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let request = fixture.collect_openings(&order);

    fixture.dtas[1].consent = None;
    assert!(matches!(
        fixture.dtas[0].ask(&request),
        Ok(SplitAnswer::Dealing(_))
    ));
    assert_eq!(
        fixture.dtas[1].ask(&request),
        Ok(SplitAnswer::Waiting(SplitWaitReason::Holders))
    );

    // A member sees only the keys of the customer who has signed the request.
    let mut foreign = fixture.order(2, &[(3, 1), (4, 2)], &[3]);
    foreign.commitment = foreign.dealers[0].commitment;
    fixture.dtas[3]
        .ask(&SplitRoundRequest::first_round(foreign.clone()))
        .unwrap();

    foreign.commitment = hex(MasterSecret::random().unwrap().commitment());
    foreign.dealers[0].commitment = foreign.commitment;
    fixture.dtas[3].consent = Some(foreign.hash());
    assert_eq!(
        fixture.dtas[3]
            .ask(&SplitRoundRequest::first_round(foreign))
            .unwrap_err()
            .check,
        "own-key"
    );
}
