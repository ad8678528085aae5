//! Well-formed logs that record an impossible history.

use audit::{AuditEvent, Hex, IssuanceRequestFields, LoggedHolder, RegistryRoots, ShareSetInfo};
use auditor::{LogVerifyOptions, verify};

use crate::common::{
    LogFixture, ManualClock, START_MILLIS, client_share, customer_change, locked, request,
};
use crate::restored::restored;

pub fn set(id: u8) -> ShareSetInfo {
    ShareSetInfo {
        set: Hex([id; 16]),
        epoch: id.into(),
        m: 2,
        n: 2,
    }
}

pub fn holders(names: &[&str]) -> Vec<LoggedHolder> {
    (1..)
        .zip(names)
        .map(|(index, name)| LoggedHolder {
            index,
            holder: (*name).to_owned(),
        })
        .collect()
}

pub fn unlocked(set: ShareSetInfo, holders: Vec<LoggedHolder>) -> AuditEvent {
    AuditEvent::Unlocked {
        session: "2f1c".to_owned(),
        set,
        holders,
        generation: 0,
        registry: None,
        log_key_check: None,
        powers: None,
        tokens: Vec::new(),
    }
}

fn share(request: IssuanceRequestFields) -> AuditEvent {
    AuditEvent::ClientShare {
        request,
        identity: Hex([1; 32]),
    }
}

pub fn permits(chunk: u32) -> AuditEvent {
    AuditEvent::TimePermits {
        request: request(9),
        identities: vec![Hex([1; 32])],
        revoked: Vec::new(),
        from: "2026-11-20".to_owned(),
        days: 1,
        chunk,
    }
}

fn suspended() -> AuditEvent {
    AuditEvent::CustomerSuspended(customer_change("acme", 2))
}

/// The findings when these events follow the initial key ceremony, an unlock and a new customer.
pub fn findings_after(events: &[AuditEvent]) -> Vec<(u64, String)> {
    let both = holders(&["alice", "bob"]);
    let beginning = [
        AuditEvent::CeremonyInit {
            authority: Hex([7; 32]),
            name: "east".to_owned(),
            set: set(1),
            holders: both.clone(),
            transcript: None,
            powers: None,
        },
        unlocked(set(1), both),
        AuditEvent::CustomerAdded(customer_change("acme", 1)),
        AuditEvent::KeyAdded {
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
    let mut fixture = LogFixture::new();
    fixture.options.clock = ManualClock::at(START_MILLIS);
    let log = fixture.create();
    for event in beginning.iter().chain(events) {
        log.append_blocking(event.clone()).unwrap();
    }
    fixture.checkpoint(&log);
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    report
        .impossible
        .into_iter()
        .map(|one| (one.index - 4, one.what))
        .collect()
}

#[track_caller]
pub fn assert_only_last_impossible(events: &[AuditEvent], why: &str) {
    let found = findings_after(events);
    assert!(
        matches!(&found[..], [(index, what)] if index + 1 == events.len() as u64 && what.contains(why)),
        "{found:?}"
    );
}

#[test]
fn a_share_that_had_to_be_refused_is_called_out() {
    let change = customer_change("acme", 2);
    let policy = AuditEvent::PolicyChanged {
        change: change.clone(),
        policy: Hex([0; 32]),
        before: None,
        after: Some(serde_json::json!({ "operations": ["time-permit"] })),
    };
    let revoked = AuditEvent::KeyRevoked {
        change,
        keyid: request(0).keyid,
    };
    let of_other = share(IssuanceRequestFields {
        customer: "other".to_owned(),
        ..request(1)
    });
    let new_key = share(IssuanceRequestFields {
        keyid: "\u{1b}[2J".to_owned(),
        ..request(1)
    });
    assert_only_last_impossible(&[locked(), client_share(1)], "was sealed");
    assert_only_last_impossible(&[suspended(), client_share(1)], "was suspended");
    assert_only_last_impossible(&[policy, permits(0), client_share(1)], "policy forbids");
    assert_only_last_impossible(&[revoked, client_share(1)], "key was revoked");
    assert_only_last_impossible(&[new_key], r#""\u{1b}[2J": the key was never registered"#);
    assert_only_last_impossible(std::slice::from_ref(&of_other), "does not exist");
    assert_only_last_impossible(
        &[
            AuditEvent::CustomerAdded(customer_change("other", 2)),
            of_other,
        ],
        "belongs to another customer",
    );
    assert_only_last_impossible(
        &[client_share(1), client_share(2), client_share(1)],
        "nonce was used",
    );
    assert_only_last_impossible(&[permits(0), permits(1), permits(1)], "nonce was used");
}

#[test]
fn an_unlock_without_its_quorum_is_called_out() {
    let alice = holders(&["alice"]);
    let both = holders(&["alice", "bob"]);
    assert_only_last_impossible(
        &[unlocked(ShareSetInfo { m: 1, ..set(1) }, alice.clone())],
        "by only 1 of the 2 required holders",
    );
    assert_only_last_impossible(
        &[unlocked(set(1), [alice.clone(), alice].concat())],
        "by only 1 of the 2 required holders",
    );
    assert_only_last_impossible(
        &[unlocked(set(1), holders(&["alice", "eve"]))],
        "\"eve\", who does not hold share 2",
    );
    assert_only_last_impossible(&[unlocked(set(2), both.clone())], "not the current set");
    let confirmed = AuditEvent::ReshareConfirmed {
        session: "2f1c".to_owned(),
        slot: 2,
        holder: "dave".to_owned(),
        kind: None,
    };
    let reshared = AuditEvent::Reshared {
        session: "2f1c".to_owned(),
        manifest: Hex([3; 32]),
        set: set(2),
        consented: both.clone(),
        waived: holders(&["alice"]),
        transcript: None,
        generation: 2,
        roots: RegistryRoots::default(),
        powers: None,
    };
    assert_only_last_impossible(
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
    let ticket = share(IssuanceRequestFields {
        ticket: Some(Hex([5; 32])),
        ..request(3)
    });
    let expired = share(IssuanceRequestFields {
        expires: START_MILLIS / 1000 - 10,
        ..request(4)
    });
    let recovered = AuditEvent::ChangeRecovered {
        change: "a crash".to_owned(),
        generation: 5,
        roots: RegistryRoots::default(),
    };
    let resumed = AuditEvent::CustomerResumed(customer_change("acme", 3));
    assert_eq!(
        findings_after(&[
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
    let start = AuditEvent::Start {
        version: "0".to_owned(),
        binary: Hex([0; 32]),
        config: Hex([0; 32]),
        generation: 1,
        unsigned: None,
    };
    let failed = AuditEvent::UnlockFailed {
        session: "2f1c".to_owned(),
        reason: "expired".to_owned(),
    };
    let server_share = AuditEvent::ServerShare {
        request: request(1),
    };

    for sealing in [start, failed, restored(1, None)] {
        for issue in [client_share(1), server_share.clone(), permits(0)] {
            assert_only_last_impossible(&[sealing.clone(), issue], "was sealed");
        }
    }
}

#[test]
fn a_log_is_initialised_or_recovered_only_at_its_beginning_and_begins_sealed() {
    let founded = AuditEvent::CeremonyInit {
        authority: Hex([7; 32]),
        name: "east".to_owned(),
        set: set(2),
        holders: Vec::new(),
        transcript: None,
        powers: None,
    };
    let pinned = include_str!("../vectors/recovery.ndjson");
    let recovered: AuditEvent = serde_json::from_str(pinned).unwrap();

    for event in [founded, recovered] {
        assert_only_last_impossible(std::slice::from_ref(&event), "in the middle of the log");

        let fixture = LogFixture::new();
        let log = fixture.create();
        log.append_blocking(event).unwrap();
        log.append_blocking(client_share(1)).unwrap();
        fixture.checkpoint(&log);
        let report = verify(
            &fixture.dir(),
            &fixture.node.key,
            LogVerifyOptions::default(),
        )
        .unwrap();
        assert!(
            report.impossible[0].what.ends_with("was sealed"),
            "{report:?}"
        );
    }
}

#[test]
fn a_nonce_returns_only_for_the_next_chunk_the_same_ticket_or_after_its_expiry() {
    let now = START_MILLIS / 1000;
    let expiring = |expires| {
        share(IssuanceRequestFields {
            expires,
            ..request(9)
        })
    };
    let ticket = |id: u8| {
        share(IssuanceRequestFields {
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
        assert_only_last_impossible(&pair, "nonce was used");
    }
}

#[test]
fn a_confirmation_that_was_replaced_or_is_for_another_set_makes_no_holder() {
    let confirmed = |slot, holder: &str, kind: Option<&str>| AuditEvent::ReshareConfirmed {
        session: "2f1c".to_owned(),
        slot,
        holder: holder.to_owned(),
        kind: kind.map(str::to_owned),
    };
    let dave = || confirmed(2, "dave", None);
    let opened = AuditEvent::ReshareOpened {
        session: "2f1c".to_owned(),
        plan: Hex([2; 32]),
        manifest: Hex([3; 32]),
        set: set(2),
        operator: 0.into(),
        approvers_overridden: false,
        backups_since: None,
        powers: None,
    };
    let reshared = AuditEvent::Reshared {
        session: "2f1c".to_owned(),
        manifest: Hex([3; 32]),
        set: set(2),
        consented: Vec::new(),
        waived: holders(&["alice"]),
        transcript: None,
        generation: 2,
        roots: RegistryRoots::default(),
        powers: None,
    };

    for mut events in [
        vec![confirmed(2, "eve", None), dave()],
        vec![confirmed(3, "eve", None), opened, dave()],
        vec![dave(), confirmed(2, "eve", Some("domain"))],
    ] {
        events.push(reshared.clone());
        events.push(unlocked(set(2), holders(&["alice", "eve"])));
        assert_only_last_impossible(&events, "\"eve\", who does not hold share 2");
    }
}
