//! Each check fails once, by a hostile tool or D-TA. The refusal names it and the member, and changes nothing.

use base::{Hex, hpke, sha256};
use mpin::group::LagrangeWeight;
use mpin::{Commitment, MasterSecret};
use wire::api::{CommitmentHex, KeyVersion, Suite};

use super::fixture::{NOW, SplitFixture, hex};
use crate::round_checks::{proof_context, value_info};
use crate::{
    AttestedMember, DealingMessage, EncryptedDealtValue, MAX_ORDER_LIFETIME_SECONDS, MemberNodeKey,
    OpeningMessage, PendingSplit, ShareBackedUpMessage, ShareReadyMessage, SplitAnswer, SplitOrder,
    SplitRoundRequest, SplitWaitReason, ThresholdShareRecord, check_names,
};

type Change<T> = fn(&mut T);

/// The D-TA `at` must refuse by this check, and blame the D-TA `blamed`.
#[track_caller]
fn refused(
    fixture: &mut SplitFixture,
    at: usize,
    request: &SplitRoundRequest,
    check: &str,
    blamed: Option<usize>,
) {
    let before = fixture.versions();
    let refusal = fixture.dtas[at].ask(request).unwrap_err();
    let blamed = blamed.map(|blamed| fixture.dtas[blamed].id);
    assert_eq!(
        (refusal.check, refusal.member),
        (check, blamed),
        "{refusal}"
    );
    assert!(
        refusal
            .to_string()
            .starts_with(&format!("the check `{check}` failed"))
    );
    assert_eq!(fixture.versions(), before);
}

fn some_point() -> CommitmentHex {
    hex(MasterSecret::random().unwrap().commitment())
}

fn infinity() -> CommitmentHex {
    CommitmentHex::from_bytes(std::array::from_fn(|at| if at == 0 { 0xc0 } else { 0 }))
}

/// `(0, 2)` is on the curve, and has the order 3.
fn outside_the_subgroup() -> CommitmentHex {
    CommitmentHex::from_bytes(std::array::from_fn(|at| if at == 0 { 0x80 } else { 0 }))
}

#[test]
fn a_false_proposal_is_not_even_offered_to_the_operator() {
    let cases: [(Change<SplitOrder>, &str, Option<usize>); 24] = [
        (
            |order| order.members[2].node_keys = vec![order.members[2].node_keys[0].clone(); 17],
            "members",
            Some(2),
        ),
        (
            |order| order.dealers[0].number = Some(0),
            "dealers",
            Some(0),
        ),
        (
            |order| order.expires = order.created + MAX_ORDER_LIFETIME_SECONDS + 1,
            "time",
            None,
        ),
        (|order| order.expires = order.created, "time", None),
        (|order| order.created = NOW + 61, "time", Some(0)),
        (|order| order.expires = NOW, "time", Some(0)),
        (|order| order.threshold = 1, "numbers", None),
        (|order| order.threshold = 4, "numbers", None),
        (|order| order.members[2].number = 4, "numbers", None),
        (
            |order| order.members = vec![order.members[0].clone(); 9],
            "numbers",
            None,
        ),
        (
            |order| order.members.push(order.members[1].clone()),
            "members",
            Some(1),
        ),
        (
            |order| order.members[2].node_keys = order.members[1].node_keys.clone(),
            "members",
            Some(2),
        ),
        (
            |order| order.members[2].node_keys.clear(),
            "members",
            Some(2),
        ),
        (
            |order| order.members[2].customer.push('\u{1b}'),
            "members",
            Some(2),
        ),
        (
            |order| order.members[0].customer = "other".to_owned(),
            "own-entry",
            Some(0),
        ),
        (
            |order| order.members[0].node_keys = order.members.pop().unwrap().node_keys,
            "own-entry",
            Some(0),
        ),
        (
            |order| order.dealers.push(order.dealers[1]),
            "dealers",
            Some(1),
        ),
        (
            |order| order.dealers[1].number = Some(2),
            "dealers",
            Some(1),
        ),
        (
            |order| order.dealers[1].commitment = infinity(),
            "dealers",
            Some(1),
        ),
        (|order| order.dealers.truncate(1), "sum", None),
        (|order| order.dealers.clear(), "sum", None),
        (
            |order| order.dealers[0].key = KeyVersion::new(2).unwrap(),
            "own-key",
            Some(0),
        ),
        (|order| order.suite = Suite::Nu, "own-key", Some(0)),
        (|order| order.suite = Suite::Milagro, "suite", Some(0)),
    ];
    let mut fixture = SplitFixture::new();
    for (change, check, blamed) in cases {
        let mut order = fixture.first_order();
        change(&mut order);
        refused(
            &mut fixture,
            0,
            &SplitRoundRequest::first_round(order),
            check,
            blamed,
        );
        assert!(fixture.dtas[0].pending.offered().is_none());
    }
    let order = fixture.first_order();
    refused(
        &mut fixture,
        3,
        &SplitRoundRequest::first_round(order),
        "own-entry",
        Some(3),
    );
    let order = fixture.order(2, &[(0, 1), (2, 2)], &[0, 1]);
    refused(
        &mut fixture,
        0,
        &SplitRoundRequest::first_round(order),
        "dealers",
        Some(1),
    );
}

#[test]
fn a_proposal_must_fit_the_threshold_shares_that_a_member_has() {
    let mut fixture = SplitFixture::new();
    let first = fixture.first_order();
    fixture.collect_readies(&first);
    let good = fixture.order(2, &[(0, 1), (1, 2), (2, 3)], &[0, 1]);
    let with = |change: &dyn Fn(&mut SplitOrder)| {
        let mut order = good.clone();
        change(&mut order);
        SplitRoundRequest::first_round(order)
    };
    let old = with(&|order| (order.created, order.expires) = (first.created, first.expires));
    refused(&mut fixture, 2, &old, "time", Some(2));
    refused(
        &mut fixture,
        2,
        &with(&|order| order.suite = Suite::Nu),
        "suite",
        Some(2),
    );
    refused(
        &mut fixture,
        2,
        &with(&|order| order.dealers[1].number = Some(1)),
        "dealers",
        Some(1),
    );
    // The part alone, as if it were the whole key.
    let alone = with(&|order| {
        order.dealers.truncate(1);
        order.commitment = order.dealers[0].commitment;
    });
    refused(&mut fixture, 0, &alone, "own-key", Some(0));
    let mut ordinary = alone;
    ordinary.order.dealers[0].number = None;
    refused(&mut fixture, 0, &ordinary, "own-key", Some(0));

    // Doubled numbers have the same weights, so the sum still fits.
    let renumbered = with(&|order| {
        order.dealers[0].number = Some(2);
        order.dealers[1].number = Some(4);
    });
    refused(&mut fixture, 0, &renumbered, "own-key", Some(0));
}

#[test]
fn an_operator_joins_only_the_proposal_and_the_parties_that_were_agreed() {
    let cases: [(Change<Vec<Vec<AttestedMember>>>, &str); 8] = [
        (|parties| drop(parties.pop()), "is not assigned to a party"),
        (|parties| parties.push(parties[1].clone()), "is named twice"),
        (
            |parties| drop(parties[0].pop()),
            "with different machines than you specified",
        ),
        (
            |parties| parties[0][1] = parties.remove(1).remove(0),
            "with different machines than you specified",
        ),
        (
            |parties| parties[1][0].node_keys = parties[2][0].node_keys.clone(),
            "has a node key that",
        ),
        (
            |parties| parties[1][0].authority = [9; 32].map(|_| "09").concat().parse().unwrap(),
            "is not a member",
        ),
        (
            |parties| parties[1][0].name = parties[2][0].name.clone(),
            "a name of its own",
        ),
        (
            |parties| parties[1][0].name = "north\nsouth".to_owned(),
            "a name of its own",
        ),
    ];
    let mut fixture = SplitFixture::new();
    let order = fixture.order(2, &[(0, 1), (3, 1), (1, 2), (2, 3)], &[0, 1]);
    let good = fixture.parties(&order);
    let dta = &mut fixture.dtas[0];
    assert_eq!(dta.join(order.hash(), &good).unwrap_err().check, "words");
    dta.ask(&SplitRoundRequest::first_round(order.clone()))
        .unwrap();
    assert_eq!(
        dta.join(sha256(b"another"), &good).unwrap_err().check,
        "words"
    );
    for (change, reason) in cases {
        let mut parties = good.clone();
        change(&mut parties);
        let refusal = dta.join(order.hash(), &parties).unwrap_err();
        assert!(
            refusal.check == "parties" && refusal.reason.contains(reason),
            "{refusal}"
        );
        assert!(dta.pending.joined().is_none());
    }
    dta.join(order.hash(), &good).unwrap();
}

#[test]
fn a_dealer_deals_only_to_the_signed_openings_of_all_members_and_only_once() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let good = fixture.collect_openings(&order);
    let cases: [(Change<SplitRoundRequest>, &str, usize); 5] = [
        (|request| request.openings.truncate(2), "complete", 2),
        (|request| request.openings.swap(1, 2), "complete", 1),
        (
            |request| request.openings.push(request.openings[1].clone()),
            "complete",
            1,
        ),
        (
            |request| request.openings[2].says.key = Hex([9; 32]),
            "signature",
            2,
        ),
        (
            |request| request.openings[2].split = sha256(b"another"),
            "signature",
            2,
        ),
    ];
    for (change, check, blamed) in cases {
        let mut request = good.clone();
        change(&mut request);
        refused(&mut fixture, 0, &request, check, Some(blamed));
    }
    let with = |fixture: &SplitFixture, at: usize, key| {
        let mut request = good.clone();
        request.openings[at] = fixture.dtas[at].sign(
            &order,
            OpeningMessage {
                key: Hex([key; 32]),
            },
        );
        request
    };
    let [own, weak, other] = [
        with(&fixture, 0, 9),
        with(&fixture, 2, 0),
        with(&fixture, 2, 9),
    ];
    refused(&mut fixture, 0, &own, "own-opening", Some(0));
    refused(&mut fixture, 0, &weak, "opening", Some(2));
    refused(&mut fixture, 2, &good, "dealers", Some(2));
    assert!(!fixture.dtas[0].pending.has_dealt());

    fixture.dtas[0].ask(&good).unwrap();
    fixture.dtas[0].consent = Some(order.hash());
    refused(&mut fixture, 0, &other, "dealt-once", Some(0));
    fixture.dtas[1].pending = PendingSplit::default();
    refused(&mut fixture, 1, &good, "joined", Some(1));
}

/// The request with the second dealer's dealing changed, and signed again.
fn forged(
    fixture: &SplitFixture,
    good: &SplitRoundRequest,
    change: impl FnOnce(&mut DealingMessage),
) -> SplitRoundRequest {
    let mut request = good.clone();
    let mut dealing = request.dealings[1].says.clone();
    change(&mut dealing);
    request.dealings[1] = fixture.dtas[1].sign(&good.order, dealing);
    request
}

/// The point with this `x` and the other `y`.
fn negated(point: CommitmentHex) -> CommitmentHex {
    let mut bytes = *point.as_bytes();
    bytes[0] ^= 0x20;
    CommitmentHex::from_bytes(bytes)
}

#[test]
fn a_false_dealing_gives_no_threshold_share() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let good = fixture.collect_dealings(&order);
    let cases: [(Change<DealingMessage>, &str); 10] = [
        (
            |dealing| dealing.openings = sha256(b"others"),
            "same-openings",
        ),
        (|dealing| dealing.commitments.truncate(1), "commitments"),
        (
            |dealing| dealing.commitments.push(some_point()),
            "commitments",
        ),
        (|dealing| dealing.commitments[1] = infinity(), "commitments"),
        (
            |dealing| dealing.commitments[1] = outside_the_subgroup(),
            "commitments",
        ),
        (
            |dealing| dealing.commitments[0] = some_point(),
            "first-commitment",
        ),
        (|dealing| dealing.values.truncate(2), "value"),
        (|dealing| dealing.values.swap(1, 2), "value"),
        (|dealing| dealing.values[2].ciphertext.0[0] ^= 1, "value"),
        (|dealing| dealing.commitments[1] = some_point(), "value"),
    ];
    for (change, check) in cases {
        let request = forged(&fixture, &good, change);
        refused(&mut fixture, 2, &request, check, Some(1));
    }
    let request = SplitRoundRequest {
        dealings: good.dealings[..1].to_vec(),
        ..good.clone()
    };
    refused(&mut fixture, 2, &request, "complete", Some(1));
    let request = forged(&fixture, &good, |dealing| dealing.values.swap(0, 2));
    refused(&mut fixture, 1, &request, "own-dealing", Some(1));

    // The last dealer sees the others' commitments, and chooses the sum's slope.
    let cancelling = negated(good.dealings[0].says.commitments[1]);
    let request = forged(&fixture, &good, |dealing| {
        dealing.commitments[1] = cancelling
    });
    refused(&mut fixture, 2, &request, "degree", None);
    let points = [cancelling, negated(order.commitment)];
    let slope = Commitment::combine(
        &points.map(|point| Commitment::from_compressed(point.as_bytes()).unwrap()),
    );
    let request = forged(&fixture, &good, |dealing| {
        dealing.commitments[1] = hex(slope.unwrap())
    });
    refused(&mut fixture, 2, &request, "group", Some(0));
}

#[test]
fn a_dealer_who_tells_members_different_things_gets_nothing_wiped() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let good = fixture.collect_dealings(&order);
    let other = fixture.dtas[1].keys[0]
        .secret
        .deal(&LagrangeWeight::one(), 2, 3)
        .unwrap();
    let two_faced = forged(&fixture, &good, |dealing| {
        let info = value_info(
            order.hash(),
            dealing.openings,
            fixture.dtas[1].id,
            fixture.dtas[2].id,
        );
        let value = other.values[2].to_be_bytes();
        let sealed =
            hpke::seal(&good.openings[2].says.key.0, &info, value.as_slice(), &[]).unwrap();
        let ciphertext = Hex(sealed.ciphertext.try_into().unwrap());
        dealing.values[2] = EncryptedDealtValue {
            enc: Hex(sealed.enc),
            ciphertext,
        };
        dealing.commitments = other.commitments.iter().copied().map(hex).collect();
    });
    let mut request = SplitRoundRequest::first_round(order);
    for (at, shown) in [&good, &good, &two_faced].into_iter().enumerate() {
        let Ok(SplitAnswer::Ready(ready)) = fixture.dtas[at].ask(shown) else {
            panic!("no part")
        };
        request.readies.push(ready);
    }
    refused(&mut fixture, 0, &request, "transcript", Some(2));
    refused(&mut fixture, 2, &good, "transcript", Some(2));
}

#[test]
fn nobody_keeps_a_threshold_share_until_all_have_proven_theirs() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let good = fixture.collect_readies(&order);
    let honest = good.readies[2].says;
    let with = |fixture: &SplitFixture, ready| {
        let mut request = good.clone();
        request.readies[2] = fixture.dtas[2].sign(&order, ready);
        request
    };
    let request = SplitRoundRequest {
        readies: good.readies[..2].to_vec(),
        ..good.clone()
    };
    refused(&mut fixture, 0, &request, "complete", Some(2));
    let request = with(
        &fixture,
        ShareReadyMessage {
            proof: good.readies[1].says.proof,
            ..honest
        },
    );
    refused(&mut fixture, 0, &request, "knowledge", Some(2));
    let request = with(&fixture, good.readies[1].says);
    refused(&mut fixture, 0, &request, "knowledge", Some(2));

    let own: MasterSecret = MasterSecret::random().unwrap();
    let proof = own.prove_knowledge(&proof_context(
        order.hash(),
        honest.transcript,
        fixture.dtas[2].id,
    ));
    let commitment = hex(own.commitment());
    let proof = Hex(proof.unwrap().to_bytes());
    let request = with(
        &fixture,
        ShareReadyMessage {
            commitment,
            proof,
            ..honest
        },
    );
    refused(&mut fixture, 0, &request, "group", None);
    refused(&mut fixture, 3, &good, "part", Some(3));
    refused(
        &mut fixture,
        0,
        &SplitRoundRequest::first_round(order.clone()),
        "dealt-once",
        Some(0),
    );
}

#[test]
fn nothing_is_wiped_unless_all_have_kept_their_threshold_shares_within_the_hour() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let ready = fixture.collect_readies(&order);
    let good = fixture.back_up_all(&ready);
    let honest = good.kepts[2].says;
    let request = SplitRoundRequest {
        kepts: good.kepts[..2].to_vec(),
        ..good.clone()
    };
    refused(&mut fixture, 0, &request, "complete", Some(2));
    for (kept, check) in [
        (
            ShareBackedUpMessage {
                transcript: sha256(b"others"),
                ..honest
            },
            "transcript",
        ),
        (
            ShareBackedUpMessage {
                at: NOW - 3_601,
                ..honest
            },
            "fresh",
        ),
        (
            ShareBackedUpMessage {
                at: NOW + 61,
                ..honest
            },
            "fresh",
        ),
    ] {
        let mut request = good.clone();
        request.kepts[2] = fixture.dtas[2].sign(&order, kept);
        refused(&mut fixture, 0, &request, check, Some(2));
    }
    refused(&mut fixture, 3, &good, "part", Some(3));
    fixture.dtas[0].now += 3_600;
    fixture.dtas[0].ask(&good).unwrap();
    assert_eq!(fixture.versions()[0], [2]);
}

#[test]
fn a_body_that_is_no_request_is_refused_with_what_was_expected() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let good = serde_json::to_string(&fixture.collect_dealings(&order)).unwrap();
    for (body, reason) in [
        (String::new(), "expected a JSON object"),
        ("[]".to_owned(), "expected a JSON object"),
        ("{}".to_owned(), "missing field `order`"),
        (good.replacen("{", "{\"kepts\":[],", 1), "no empty list"),
        (
            good.replacen("\"key\":\"k1\"", "\"key\":\"k1\",\"number\":null", 1),
            "no `null`",
        ),
        (
            good.replacen("\"threshold\":2", "\"threshold\":256", 1),
            "expected u8",
        ),
        (
            good.replacen("\"threshold\":2", "\"threshold\":2,\"threshold\":3", 1),
            "occurs twice",
        ),
        (
            good.replacen("\"openings\":[", "\"opening\":[", 1),
            "unknown field `opening`",
        ),
        (
            good.replacen("\"node_keys\":[\"", "\"node_keys\":[\"00", 1),
            "key",
        ),
    ] {
        let error = SplitRoundRequest::parse(body.as_bytes()).unwrap_err();
        assert!(error.reason.contains(reason), "{error}");
    }
    let mixed = SplitRoundRequest {
        openings: Vec::new(),
        ..serde_json::from_str(&good).unwrap()
    };
    let error = SplitRoundRequest::parse(&serde_json::to_vec(&mixed).unwrap()).unwrap_err();
    assert!(
        error.reason.starts_with("expected `order` alone"),
        "{error}"
    );
}

#[test]
fn a_proposal_has_the_node_key_that_signs_and_none_that_is_unknown() {
    let mut fixture = SplitFixture::new();
    let [signer, spare, foreign] =
        [0, 3, 4].map(|at| MemberNodeKey(fixture.dtas[at].node.verifying_key().clone()));
    fixture.dtas[0].other_nodes.push(spare.0.clone());
    let order = fixture.first_order();
    let with = |node_keys| {
        let mut order = order.clone();
        order.members[0].node_keys = node_keys;
        SplitRoundRequest::first_round(order)
    };

    let both = with(vec![signer.clone(), spare.clone()]);
    fixture.dtas[0].ask(&both).unwrap();
    for keys in [vec![spare], vec![signer, foreign]] {
        refused(&mut fixture, 0, &with(keys), "own-entry", Some(0));
    }

    // The operators' file has only the first of the two keys.
    let refusal = both
        .order
        .verify_parties(&fixture.parties(&order))
        .unwrap_err();
    assert!(refusal.reason.contains("has a node key that"), "{refusal}");
}

#[test]
fn parties_of_equal_size_cannot_exchange_machines_and_each_machine_needs_a_name() {
    let mut fixture = SplitFixture::new();
    let agreed = fixture.order(2, &[(0, 1), (1, 1), (2, 2), (3, 2)], &[0, 1]);
    let mixed = fixture.order(2, &[(0, 1), (1, 2), (2, 1), (3, 2)], &[0, 1]);
    let parties = fixture.parties(&agreed);
    let names = agreed.verify_parties(&parties).unwrap();

    let refusal = mixed.verify_parties(&parties).unwrap_err();
    assert!(
        refusal.reason.contains("with different machines"),
        "{refusal}"
    );
    let refusal = check_names(&agreed, &names[..3]).unwrap_err();
    assert_eq!(refusal.reason, "each member must have exactly one name");

    for name in [String::new(), "a".repeat(65)] {
        let mut names = names.clone();
        names[0] = name;
        let refusal = check_names(&agreed, &names).unwrap_err();
        assert!(refusal.reason.contains("1 to 64"), "{refusal}");
    }
}

#[test]
fn an_offer_that_has_expired_cannot_be_joined() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let parties = fixture.parties(&order);
    let dta = &mut fixture.dtas[0];
    dta.ask(&SplitRoundRequest::first_round(order.clone()))
        .unwrap();

    dta.now = order.expires;
    let refusal = dta.join(order.hash(), &parties).unwrap_err();
    assert_eq!(refusal.reason, "the split proposal has expired");

    for (now, is_offered) in [(order.expires - 1, true), (order.expires, false)] {
        dta.pending.expire(now);
        assert_eq!(dta.pending.offered().is_some(), is_offered);
    }
}

#[test]
fn joining_and_opening_count_for_one_proposal_only() {
    let mut fixture = SplitFixture::new();
    let [earlier, order] = [(); 2].map(|()| fixture.first_order());
    let stale = fixture.collect_openings(&earlier);
    let good = fixture.collect_openings(&order);
    assert_ne!(stale.openings[0].says, good.openings[0].says);

    assert_eq!(
        fixture.dtas[0].ask(&SplitRoundRequest::first_round(earlier)),
        Ok(SplitAnswer::Waiting(SplitWaitReason::Operator))
    );
    refused(&mut fixture, 0, &stale, "joined", Some(0));

    let mut replayed = good.clone();
    replayed.openings[2] = stale.openings[2].clone();
    refused(&mut fixture, 0, &replayed, "signature", Some(2));
    replayed.openings[2].split = order.hash();
    refused(&mut fixture, 0, &replayed, "signature", Some(2));

    fixture.dtas[0].ask(&good).unwrap();
}

#[test]
fn a_member_that_has_joined_again_takes_no_dealing_to_its_earlier_opening() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let dealt = fixture.collect_dealings(&order);

    fixture.dtas[2].pending.leave();
    refused(&mut fixture, 2, &dealt, "joined", Some(2));
    fixture.collect_openings(&order);
    refused(&mut fixture, 2, &dealt, "own-opening", Some(2));
}

#[test]
fn every_round_checks_the_signatures_of_its_messages() {
    fn only_unaltered(
        fixture: &mut SplitFixture,
        good: &SplitRoundRequest,
        alter: Change<SplitRoundRequest>,
    ) {
        let mut altered = good.clone();
        alter(&mut altered);
        refused(fixture, 0, &altered, "signature", Some(1));
        fixture.dtas[0].ask(good).unwrap();
    }
    let alterations: [Change<SplitRoundRequest>; 2] = [
        |request| request.openings[1].signature.0[0] ^= 1,
        |request| request.dealings[1].signature.0[0] ^= 1,
    ];
    for alter in alterations {
        let mut fixture = SplitFixture::new();
        let order = fixture.first_order();
        let dealt = fixture.collect_dealings(&order);

        // The second time, the member already has its part.
        only_unaltered(&mut fixture, &dealt, alter);
        only_unaltered(&mut fixture, &dealt, alter);
    }

    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    let ready = fixture.collect_readies(&order);
    only_unaltered(&mut fixture, &ready, |request| {
        request.readies[1].signature.0[0] ^= 1
    });
    let kept = fixture.back_up_all(&ready);
    only_unaltered(&mut fixture, &kept, |request| {
        request.kepts[1].signature.0[0] ^= 1
    });

    // `SplitRoundRequest::parse` refuses a mixture of rounds too, so this asks the member directly.
    let mixed = SplitRoundRequest {
        kepts: kept.kepts,
        ..ready
    };
    let answer = fixture.dtas[0].with(|pending, this| pending.answer(this, &mixed));
    assert_eq!(answer.unwrap_err().check, "complete");
}

#[test]
fn dealings_that_make_one_threshold_share_the_whole_key_are_refused() {
    let mut fixture = SplitFixture::new();
    let order = fixture.order(3, &[(0, 1), (1, 2), (2, 3)], &[0, 1]);
    let good = fixture.collect_dealings(&order);

    // If the higher coefficients add up to zero, then f(1) = f(0).
    let others = [(0, 1), (0, 2), (1, 2)].map(|(dealer, power): (usize, usize)| {
        let point = good.dealings[dealer].says.commitments[power];
        Commitment::from_compressed(point.as_bytes()).unwrap()
    });
    let cancelling = negated(hex(Commitment::combine(&others).unwrap()));
    let request = forged(&fixture, &good, |dealing| {
        dealing.commitments[1] = cancelling
    });

    refused(&mut fixture, 2, &request, "group", None);
    fixture.dtas[2].ask(&good).unwrap();
}

#[test]
fn signatures_sealed_values_and_proofs_name_all_that_they_are_for() {
    let [dealer, member] = [3, 4].map(|byte| wire::api::AuthorityIdHex::from_bytes([byte; 32]));
    let [split, round] = [Hex([1; 32]), Hex([2; 32])];
    assert_eq!(
        value_info(split, round, dealer, member),
        [&b"dta part v1"[..], &[1; 32], &[2; 32], &[3; 32], &[4; 32]].concat()
    );
    assert_eq!(
        proof_context(split, round, member),
        [&b"dta part proof v1"[..], &[1; 32], &[2; 32], &[4; 32]].concat()
    );

    let opening = crate::SignedSplitMessage {
        split,
        authority: member,
        says: OpeningMessage { key: round },
        signature: Hex([0; 64]),
    };
    let content =
        format!(r#"{{"authority":"{member}","says":{{"key":"{round}"}},"split":"{split}"}}"#);
    assert_eq!(
        opening.signed_bytes(),
        format!("dta split opening v1\n{content}").into_bytes()
    );
}

#[test]
fn a_threshold_share_is_recalled_by_its_own_version_and_wipes_none_of_another_key() {
    let mut fixture = SplitFixture::new();
    let order = fixture.first_order();
    fixture.collect_readies(&order);
    let [first, second] = [1, 2].map(|number| KeyVersion::new(number).unwrap());

    let mut recall = |key| fixture.dtas[2].with(|_, this| this.recall(key));
    assert_eq!(
        recall(first).unwrap_err().reason,
        "the D-TA has no active threshold share k1"
    );
    let (share, ..) = recall(second).unwrap();

    for (commitment, wiped) in [(share.commitment, vec![first]), (some_point(), Vec::new())] {
        let older = ThresholdShareRecord {
            created: share.created - 1,
            commitment,
            ..share
        };
        assert_eq!(share.supersedes(&[(first, Some(older))]), wiped);
    }
}
