//! Well-formed logs that record an impossible history.

use audit::{Event, Hex, Participant, Request, Roots, Set};
use auditor::{VerifyOptions, verify};

use crate::common::{HandClock, NOON, Place, client_share, customer_change, locked, request};
use crate::restored::restored;

pub fn set(id: u8) -> Set {
    Set {
        set: Hex([id; 16]),
        epoch: id.into(),
        m: 2,
        n: 2,
    }
}

pub fn holders(names: &[&str]) -> Vec<Participant> {
    (1..)
        .zip(names)
        .map(|(index, name)| Participant {
            index,
            holder: (*name).to_owned(),
        })
        .collect()
}

pub fn unlocked(set: Set, holders: Vec<Participant>) -> Event {
    Event::Unlocked {
        session: "2f1c".to_owned(),
        set,
        holders,
        generation: 0,
        registry: None,
        log_key_check: None,
    }
}

fn share(request: Request) -> Event {
    Event::ClientShare {
        request,
        identity: Hex([1; 32]),
    }
}

pub fn permits(chunk: u32) -> Event {
    Event::TimePermits {
        request: request(9),
        identities: vec![Hex([1; 32])],
        revoked: Vec::new(),
        from: "2026-11-20".to_owned(),
        days: 1,
        chunk,
    }
}

fn suspended() -> Event {
    Event::CustomerSuspended(customer_change("acme", 2))
}

/// The findings when these events follow a founding, an unlock and a new customer.
pub fn found(events: &[Event]) -> Vec<(u64, String)> {
    let both = holders(&["alice", "bob"]);
    let beginning = [
        Event::CeremonyInit {
            authority: Hex([7; 32]),
            name: "east".to_owned(),
            set: set(1),
            holders: both.clone(),
            transcript: None,
        },
        unlocked(set(1), both),
        Event::CustomerAdded(customer_change("acme", 1)),
        Event::KeyAdded {
            change: customer_change("acme", 1),
            keyid: request(0).keyid,
            alg: "ed25519".to_owned(),
            roles: Vec::new(),
            order: None,
            signed_by: None,
            approved_by: Vec::new(),
            not_before: None,
            not_after: None,
        },
    ];
    let mut place = Place::new();
    place.options.clock = HandClock::at(NOON);
    let log = place.create();
    for event in beginning.iter().chain(events) {
        log.append_blocking(event.clone()).unwrap();
    }
    place.checkpoint(&log);
    let report = verify(&place.dir(), &place.node.key, VerifyOptions::default()).unwrap();
    report
        .impossible
        .into_iter()
        .map(|one| (one.index - 4, one.what))
        .collect()
}

#[track_caller]
pub fn only_the_last_is_impossible(events: &[Event], why: &str) {
    let found = found(events);
    assert!(
        matches!(&found[..], [(index, what)] if index + 1 == events.len() as u64 && what.contains(why)),
        "{found:?}"
    );
}

#[test]
fn a_share_that_had_to_be_refused_is_called_out() {
    let change = customer_change("acme", 2);
    let policy = Event::PolicyChanged {
        change: change.clone(),
        policy: Hex([0; 32]),
        before: None,
        after: Some(serde_json::json!({ "operations": ["time-permit"] })),
    };
    let revoked = Event::KeyRevoked {
        change,
        keyid: request(0).keyid,
    };
    let of_other = share(Request {
        customer: "other".to_owned(),
        ..request(1)
    });
    let new_key = share(Request {
        keyid: "\u{1b}[2J".to_owned(),
        ..request(1)
    });
    only_the_last_is_impossible(&[locked(), client_share(1)], "was sealed");
    only_the_last_is_impossible(&[suspended(), client_share(1)], "was suspended");
    only_the_last_is_impossible(&[policy, permits(0), client_share(1)], "policy forbids");
    only_the_last_is_impossible(&[revoked, client_share(1)], "key was revoked");
    only_the_last_is_impossible(&[new_key], r#""\u{1b}[2J": the key was never registered"#);
    only_the_last_is_impossible(std::slice::from_ref(&of_other), "does not exist");
    only_the_last_is_impossible(
        &[Event::CustomerAdded(customer_change("other", 2)), of_other],
        "belongs to another customer",
    );
    only_the_last_is_impossible(
        &[client_share(1), client_share(2), client_share(1)],
        "nonce was used",
    );
    only_the_last_is_impossible(&[permits(0), permits(1), permits(1)], "nonce was used");
}

#[test]
fn an_unlock_without_its_quorum_is_called_out() {
    let alice = holders(&["alice"]);
    let both = holders(&["alice", "bob"]);
    only_the_last_is_impossible(
        &[unlocked(Set { m: 1, ..set(1) }, alice.clone())],
        "by only 1 of the 2 required holders",
    );
    only_the_last_is_impossible(
        &[unlocked(set(1), [alice.clone(), alice].concat())],
        "by only 1 of the 2 required holders",
    );
    only_the_last_is_impossible(
        &[unlocked(set(1), holders(&["alice", "eve"]))],
        "\"eve\", who does not hold share 2",
    );
    only_the_last_is_impossible(&[unlocked(set(2), both.clone())], "not the current set");
    let confirmed = Event::ReshareConfirmed {
        session: "2f1c".to_owned(),
        slot: 2,
        holder: "dave".to_owned(),
        kind: None,
    };
    let reshared = Event::Reshared {
        session: "2f1c".to_owned(),
        manifest: Hex([3; 32]),
        set: set(2),
        consented: both.clone(),
        waived: holders(&["alice"]),
        transcript: None,
        generation: 2,
        roots: Roots::default(),
    };
    only_the_last_is_impossible(
        &[
            confirmed,
            reshared,
            unlocked(set(2), holders(&["alice", "dave"])),
            unlocked(set(2), both),
        ],
        "\"bob\", who does not hold",
    );
}

#[test]
fn what_an_honest_authority_writes_is_not() {
    let ticket = share(Request {
        ticket: Some(Hex([5; 32])),
        ..request(3)
    });
    let expired = share(Request {
        expires: NOON / 1000 - 10,
        ..request(4)
    });
    let recovered = Event::ChangeRecovered {
        change: "a crash".to_owned(),
        generation: 5,
        roots: Roots::default(),
    };
    let resumed = Event::CustomerResumed(customer_change("acme", 3));
    assert_eq!(
        found(&[
            suspended(),
            resumed,
            ticket.clone(),
            ticket,
            expired,
            client_share(4),
            suspended(),
            recovered,
            client_share(5)
        ]),
        []
    );
}

#[test]
fn every_way_of_sealing_forbids_every_kind_of_issuing() {
    let start = Event::Start {
        version: "0".to_owned(),
        binary: Hex([0; 32]),
        config: Hex([0; 32]),
        generation: 1,
        unsigned: None,
    };
    let failed = Event::UnlockFailed {
        session: "2f1c".to_owned(),
        reason: "expired".to_owned(),
    };
    let server_share = Event::ServerShare {
        request: request(1),
    };

    for sealing in [start, failed, restored(1, None)] {
        for issue in [client_share(1), server_share.clone(), permits(0)] {
            only_the_last_is_impossible(&[sealing.clone(), issue], "was sealed");
        }
    }
}

#[test]
fn a_log_is_founded_or_recovered_only_at_its_beginning_and_begins_sealed() {
    let founded = Event::CeremonyInit {
        authority: Hex([7; 32]),
        name: "east".to_owned(),
        set: set(2),
        holders: Vec::new(),
        transcript: None,
    };
    let pinned = include_str!("../vectors/recovery.ndjson");
    let recovered: Event = serde_json::from_str(pinned).unwrap();

    for event in [founded, recovered] {
        only_the_last_is_impossible(std::slice::from_ref(&event), "in the middle of the log");

        let place = Place::new();
        let log = place.create();
        log.append_blocking(event).unwrap();
        log.append_blocking(client_share(1)).unwrap();
        place.checkpoint(&log);
        let report = verify(&place.dir(), &place.node.key, VerifyOptions::default()).unwrap();
        assert!(
            report.impossible[0].what.ends_with("was sealed"),
            "{report:?}"
        );
    }
}

#[test]
fn a_nonce_returns_only_for_the_next_chunk_the_same_ticket_or_after_its_expiry() {
    let now = NOON / 1000;
    let expiring = |expires| {
        share(Request {
            expires,
            ..request(9)
        })
    };
    let ticket = |id: u8| {
        share(Request {
            ticket: Some(Hex([id; 32])),
            ..request(9)
        })
    };

    for pair in [
        [client_share(9), permits(1)],
        [ticket(1), ticket(2)],
        [expiring(now + 10), expiring(now + 20)],
        [expiring(now - 10), expiring(now - 10)],
    ] {
        only_the_last_is_impossible(&pair, "nonce was used");
    }
}

#[test]
fn a_confirmation_that_was_replaced_or_is_for_another_set_makes_no_holder() {
    let confirmed = |slot, holder: &str, kind: Option<&str>| Event::ReshareConfirmed {
        session: "2f1c".to_owned(),
        slot,
        holder: holder.to_owned(),
        kind: kind.map(str::to_owned),
    };
    let dave = || confirmed(2, "dave", None);
    let opened = Event::ReshareOpened {
        session: "2f1c".to_owned(),
        plan: Hex([2; 32]),
        manifest: Hex([3; 32]),
        set: set(2),
        operator: 0.into(),
    };
    let reshared = Event::Reshared {
        session: "2f1c".to_owned(),
        manifest: Hex([3; 32]),
        set: set(2),
        consented: Vec::new(),
        waived: holders(&["alice"]),
        transcript: None,
        generation: 2,
        roots: Roots::default(),
    };

    for mut events in [
        vec![confirmed(2, "eve", None), dave()],
        vec![confirmed(3, "eve", None), opened, dave()],
        vec![dave(), confirmed(2, "eve", Some("domain"))],
    ] {
        events.push(reshared.clone());
        events.push(unlocked(set(2), holders(&["alice", "eve"])));
        only_the_last_is_impossible(&events, "\"eve\", who does not hold share 2");
    }
}
