//! Each check fails once, by a hostile tool or D-TA. The refusal names it and the member, and changes nothing.

use base::{Hex, hpke, sha256};
use mpin::group::Weight;
use mpin::{Commitment, MasterSecret};
use wire::api::{CommitmentHex, KeyVersion, Suite};

use super::world::{NOW, World, hex};
use crate::rounds::{proof_context, value_info};
use crate::{
    Dealing, Kept, LIFE_SECONDS, Opening, Order, Pending, Ready, Request, SealedValue, Vouched,
};

type Change<T> = fn(&mut T);

/// The D-TA `at` must refuse by this check, and blame the D-TA `blamed`.
#[track_caller]
fn refused(world: &mut World, at: usize, request: &Request, check: &str, blamed: Option<usize>) {
    let before = world.versions();
    let refusal = world.dtas[at].ask(request).unwrap_err();
    let blamed = blamed.map(|blamed| world.dtas[blamed].id);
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
    assert_eq!(world.versions(), before);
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
fn a_false_order_is_not_even_offered_to_the_operator() {
    let cases: [(Change<Order>, &str, Option<usize>); 22] = [
        (
            |order| order.expires = order.created + LIFE_SECONDS + 1,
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
    let mut world = World::new();
    for (change, check, blamed) in cases {
        let mut order = world.first_order();
        change(&mut order);
        refused(&mut world, 0, &Request::of(order), check, blamed);
        assert!(world.dtas[0].pending.offered().is_none());
    }
    let order = world.first_order();
    refused(&mut world, 3, &Request::of(order), "own-entry", Some(3));
    let order = world.order(2, &[(0, 1), (2, 2)], &[0, 1]);
    refused(&mut world, 0, &Request::of(order), "dealers", Some(1));
}

#[test]
fn an_order_must_fit_the_parts_that_a_member_has() {
    let mut world = World::new();
    let first = world.first_order();
    world.ready(&first);
    let good = world.order(2, &[(0, 1), (1, 2), (2, 3)], &[0, 1]);
    let with = |change: &dyn Fn(&mut Order)| {
        let mut order = good.clone();
        change(&mut order);
        Request::of(order)
    };
    let old = with(&|order| (order.created, order.expires) = (first.created, first.expires));
    refused(&mut world, 2, &old, "time", Some(2));
    refused(
        &mut world,
        2,
        &with(&|order| order.suite = Suite::Nu),
        "suite",
        Some(2),
    );
    refused(
        &mut world,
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
    refused(&mut world, 0, &alone, "own-key", Some(0));
    let mut ordinary = alone;
    ordinary.order.dealers[0].number = None;
    refused(&mut world, 0, &ordinary, "own-key", Some(0));
}

#[test]
fn an_operator_joins_only_the_order_and_the_parties_that_were_agreed() {
    let cases: [(Change<Vec<Vec<Vouched>>>, &str); 8] = [
        (|parties| drop(parties.pop()), "no party has it"),
        (|parties| parties.push(parties[1].clone()), "is named twice"),
        (
            |parties| drop(parties[0].pop()),
            "with other machines than you do",
        ),
        (
            |parties| parties[0][1] = parties.remove(1).remove(0),
            "with other machines than you do",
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
    let mut world = World::new();
    let order = world.order(2, &[(0, 1), (3, 1), (1, 2), (2, 3)], &[0, 1]);
    let good = world.parties(&order);
    let dta = &mut world.dtas[0];
    assert_eq!(dta.join(order.hash(), &good).unwrap_err().check, "words");
    dta.ask(&Request::of(order.clone())).unwrap();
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
    let mut world = World::new();
    let order = world.first_order();
    let good = world.opened(&order);
    let cases: [(Change<Request>, &str, usize); 5] = [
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
        refused(&mut world, 0, &request, check, Some(blamed));
    }
    let with = |world: &World, at: usize, key| {
        let mut request = good.clone();
        request.openings[at] = world.dtas[at].sign(
            &order,
            Opening {
                key: Hex([key; 32]),
            },
        );
        request
    };
    let [own, weak, other] = [with(&world, 0, 9), with(&world, 2, 0), with(&world, 2, 9)];
    refused(&mut world, 0, &own, "own-opening", Some(0));
    refused(&mut world, 0, &weak, "opening", Some(2));
    refused(&mut world, 2, &good, "dealers", Some(2));
    assert!(!world.dtas[0].pending.has_dealt());

    world.dtas[0].ask(&good).unwrap();
    world.dtas[0].consent = Some(order.hash());
    refused(&mut world, 0, &other, "dealt-once", Some(0));
    world.dtas[1].pending = Pending::default();
    refused(&mut world, 1, &good, "joined", Some(1));
}

/// The request with the second dealer's dealing changed, and signed again.
fn forged(world: &World, good: &Request, change: impl FnOnce(&mut Dealing)) -> Request {
    let mut request = good.clone();
    let mut dealing = request.dealings[1].says.clone();
    change(&mut dealing);
    request.dealings[1] = world.dtas[1].sign(&good.order, dealing);
    request
}

/// The point with this `x` and the other `y`.
fn negated(point: CommitmentHex) -> CommitmentHex {
    let mut bytes = *point.as_bytes();
    bytes[0] ^= 0x20;
    CommitmentHex::from_bytes(bytes)
}

#[test]
fn a_false_dealing_gives_no_part() {
    let mut world = World::new();
    let order = world.first_order();
    let good = world.dealt(&order);
    let cases: [(Change<Dealing>, &str); 10] = [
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
        let request = forged(&world, &good, change);
        refused(&mut world, 2, &request, check, Some(1));
    }
    let request = Request {
        dealings: good.dealings[..1].to_vec(),
        ..good.clone()
    };
    refused(&mut world, 2, &request, "complete", Some(1));
    let request = forged(&world, &good, |dealing| dealing.values.swap(0, 2));
    refused(&mut world, 1, &request, "own-dealing", Some(1));

    // The last dealer sees the others' commitments, and chooses the sum's slope.
    let cancelling = negated(good.dealings[0].says.commitments[1]);
    let request = forged(&world, &good, |dealing| dealing.commitments[1] = cancelling);
    refused(&mut world, 2, &request, "degree", None);
    let points = [cancelling, negated(order.commitment)];
    let slope = Commitment::combine(
        &points.map(|point| Commitment::from_compressed(point.as_bytes()).unwrap()),
    );
    let request = forged(&world, &good, |dealing| {
        dealing.commitments[1] = hex(slope.unwrap())
    });
    refused(&mut world, 2, &request, "group", Some(0));
}

#[test]
fn a_dealer_who_tells_members_different_things_gets_nothing_wiped() {
    let mut world = World::new();
    let order = world.first_order();
    let good = world.dealt(&order);
    let other = world.dtas[1].keys[0]
        .secret
        .deal(&Weight::one(), 2, 3)
        .unwrap();
    let two_faced = forged(&world, &good, |dealing| {
        let info = value_info(
            order.hash(),
            dealing.openings,
            world.dtas[1].id,
            world.dtas[2].id,
        );
        let value = other.values[2].to_be_bytes();
        let sealed =
            hpke::seal(&good.openings[2].says.key.0, &info, value.as_slice(), &[]).unwrap();
        let ciphertext = Hex(sealed.ciphertext.try_into().unwrap());
        dealing.values[2] = SealedValue {
            enc: Hex(sealed.enc),
            ciphertext,
        };
        dealing.commitments = other.commitments.iter().copied().map(hex).collect();
    });
    let mut request = Request::of(order);
    for (at, shown) in [&good, &good, &two_faced].into_iter().enumerate() {
        let Ok(crate::Answer::Ready(ready)) = world.dtas[at].ask(shown) else {
            panic!("no part")
        };
        request.readies.push(ready);
    }
    refused(&mut world, 0, &request, "transcript", Some(2));
    refused(&mut world, 2, &good, "transcript", Some(2));
}

#[test]
fn nobody_keeps_a_part_until_all_have_proven_theirs() {
    let mut world = World::new();
    let order = world.first_order();
    let good = world.ready(&order);
    let honest = good.readies[2].says;
    let with = |world: &World, ready| {
        let mut request = good.clone();
        request.readies[2] = world.dtas[2].sign(&order, ready);
        request
    };
    let request = Request {
        readies: good.readies[..2].to_vec(),
        ..good.clone()
    };
    refused(&mut world, 0, &request, "complete", Some(2));
    let request = with(
        &world,
        Ready {
            proof: good.readies[1].says.proof,
            ..honest
        },
    );
    refused(&mut world, 0, &request, "knowledge", Some(2));
    let request = with(&world, good.readies[1].says);
    refused(&mut world, 0, &request, "knowledge", Some(2));

    let own: MasterSecret = MasterSecret::random().unwrap();
    let proof = own.prove_knowledge(&proof_context(
        order.hash(),
        honest.transcript,
        world.dtas[2].id,
    ));
    let (commitment, proof) = (hex(own.commitment()), Hex(proof.unwrap().to_bytes()));
    let request = with(
        &world,
        Ready {
            commitment,
            proof,
            ..honest
        },
    );
    refused(&mut world, 0, &request, "group", None);
    refused(&mut world, 3, &good, "part", Some(3));
    refused(
        &mut world,
        0,
        &Request::of(order.clone()),
        "dealt-once",
        Some(0),
    );
}

#[test]
fn nothing_is_wiped_unless_all_have_kept_their_parts_within_the_hour() {
    let mut world = World::new();
    let order = world.first_order();
    let ready = world.ready(&order);
    let good = world.kept(&ready);
    let honest = good.kepts[2].says;
    let request = Request {
        kepts: good.kepts[..2].to_vec(),
        ..good.clone()
    };
    refused(&mut world, 0, &request, "complete", Some(2));
    for (kept, check) in [
        (
            Kept {
                transcript: sha256(b"others"),
                ..honest
            },
            "transcript",
        ),
        (
            Kept {
                at: NOW - 3_601,
                ..honest
            },
            "fresh",
        ),
        (
            Kept {
                at: NOW + 61,
                ..honest
            },
            "fresh",
        ),
    ] {
        let mut request = good.clone();
        request.kepts[2] = world.dtas[2].sign(&order, kept);
        refused(&mut world, 0, &request, check, Some(2));
    }
    world.dtas[0].now += 3_600;
    world.dtas[0].ask(&good).unwrap();
    assert_eq!(world.versions()[0], [2]);
}

#[test]
fn a_body_that_is_no_request_is_refused_with_what_was_expected() {
    let mut world = World::new();
    let order = world.first_order();
    let good = serde_json::to_string(&world.dealt(&order)).unwrap();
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
        let error = Request::parse(body.as_bytes()).unwrap_err();
        assert!(error.reason.contains(reason), "{error}");
    }
    let mixed = Request {
        openings: Vec::new(),
        ..serde_json::from_str(&good).unwrap()
    };
    let error = Request::parse(&serde_json::to_vec(&mixed).unwrap()).unwrap_err();
    assert!(
        error.reason.starts_with("expected the order alone"),
        "{error}"
    );
}
