//! Which requests in a D-TA's log the login service attributes to an attacker.

use super::fixture::{LoginFixture, assert_error_contains};
use crate::dta_logs::{DtaLogCursor, DtaLogPage, LoggedDtaRequest};
use crate::{BackupTrust, DAY};

const OWN: &str = "own";

fn begun() -> LoginFixture {
    let fixture = LoginFixture::new();
    fixture
        .login()
        .begin_recording_requests(&[OWN.to_owned()])
        .unwrap();
    fixture.advance_clock(100);
    fixture
}

fn request(fixture: &LoginFixture, nonce: u32, keyid: &str) -> LoggedDtaRequest {
    LoggedDtaRequest {
        note: base::sha256(&nonce.to_be_bytes()),
        index: nonce.into(),
        at: fixture.now.get(),
        what: "the server share",
        keyid: keyid.to_owned(),
        signed_after: fixture.now.get() - 1,
        is_critical: true,
    }
}

/// Returns how many of the requests are unknown.
fn compare(fixture: &LoginFixture, name: &str, requests: Vec<LoggedDtaRequest>) -> u64 {
    compare_at(fixture, "one", name, requests)
}

fn compare_at(
    fixture: &LoginFixture,
    dta: &str,
    name: &str,
    requests: Vec<LoggedDtaRequest>,
) -> u64 {
    let before = fixture.login().log_cursor(name, OWN).unwrap().0;
    let after = DtaLogCursor {
        log: 0,
        next: before.map_or(0, |it| it.next) + 1,
        read_at: 0,
    };
    let stretch = DtaLogPage {
        dta,
        cursor: (name, before, after),
        is_gap: false,
        requests,
        notices: Vec::new(),
    };
    let unknown = fixture.login().compare_log(&stretch).unwrap().unwrap();
    // Another verifier has read the same page meanwhile.
    assert_eq!(fixture.login().compare_log(&stretch).unwrap(), None);
    unknown
}

#[test]
fn only_an_unnoted_request_under_the_instances_key_since_its_notes_began_is_unknown_and_only_once()
{
    let fixture = begun();
    fixture
        .login()
        .record_own_request(request(&fixture, 1, OWN).note)
        .unwrap();
    let page = || {
        let early = LoggedDtaRequest {
            signed_after: fixture.now.get() - 101,
            ..request(&fixture, 2, OWN)
        };
        vec![
            request(&fixture, 1, OWN),
            early,
            request(&fixture, 3, "other"),
            request(&fixture, 4, OWN),
        ]
    };
    assert_eq!(
        [
            compare(&fixture, "a", page()),
            compare(&fixture, "b", page())
        ],
        [1, 0]
    );
    assert_eq!(
        (
            fixture.count_events("unknown-request"),
            fixture.count_events("dta-changed")
        ),
        (1, 1)
    );
    assert_eq!(fixture.login().log_findings().unwrap().unknown[0].index, 4);
}

#[test]
fn requests_at_two_d_tas_from_the_time_before_a_start_halt_the_sign_ins() {
    let mut fixture = LoginFixture::on_sqlite();
    fixture.settings.master.dtas.push("two".to_owned());
    fixture.user("ann");
    let snapshot_at = fixture.now.get();
    (fixture.login().begin_recording_requests(&[OWN.to_owned()])).unwrap();
    fixture.advance_clock(100);
    let [first, second, third] = [1, 2, 3].map(|nonce| request(&fixture, nonce, OWN));
    fixture.advance_clock(100);
    fixture.restart().unwrap();
    let halt_after = |dta, requests| {
        compare_at(&fixture, dta, dta, requests);
        fixture.login().halting_alarm().unwrap()
    };

    // Neither one D-TA nor a thief can stop a running service.
    assert_eq!(halt_after("one", vec![first, second]), None);
    assert_eq!(halt_after("two", vec![request(&fixture, 4, OWN)]), None);
    let halt = halt_after("two", vec![third]).unwrap();
    assert_eq!(halt.lost_since, Some(snapshot_at));

    let unknown = fixture.login().log_findings().unwrap().unknown;
    let may_be_own = Vec::from_iter(unknown.iter().map(|one| one.may_be_own));
    assert_eq!(may_be_own, [true, true, false, true]);

    // The fourth request has shown that a copy of the key is in use, which explains later ones.
    fixture.login().acknowledge_rollback(halt).unwrap();
    fixture.advance_clock(100);
    let later = [("one", 5), ("two", 6)].map(|(dta, nonce)| (dta, request(&fixture, nonce, OWN)));
    fixture.advance_clock(100);
    fixture.restart().unwrap();
    for (dta, request) in later {
        assert_eq!(compare_at(&fixture, dta, dta, vec![request]), 1);
    }
    assert_eq!(fixture.login().halting_alarm().unwrap(), None);
}

#[test]
fn a_request_whose_note_may_be_lost_cannot_be_told_and_a_grave_one_is_an_alarm() {
    let mut fixture = begun();
    let backup = fixture.backup();
    let client_share = |nonce| LoggedDtaRequest {
        is_critical: false,
        ..request(&fixture, nonce, OWN)
    };
    let [lost, old] = [1, 2].map(client_share);
    let grave = request(&fixture, 4, OWN);
    fixture.login().record_own_request(lost.note).unwrap();
    fixture.advance_clock(10);
    fixture.restore(&backup, BackupTrust::Macs).unwrap();
    fixture.restart().unwrap();
    let findings = || fixture.login().log_findings().unwrap();

    assert_eq!(compare(&fixture, "a", vec![lost]), 0);
    assert!(findings().cannot_tell_at.is_some());
    fixture.login().acknowledge(0).unwrap();
    assert_eq!(findings().cannot_tell_at, None);

    assert_eq!(compare(&fixture, "a", vec![grave]), 1);
    assert!(findings().unknown[0].may_be_own);

    fixture.advance_clock(70 * DAY);
    let old = LoggedDtaRequest {
        signed_after: old.signed_after + DAY,
        ..old
    };
    assert_eq!(
        compare(&fixture, "a", vec![old, request(&fixture, 3, OWN)]),
        1
    );
    assert!(!findings().unknown[1].may_be_own);
}

#[test]
fn a_restore_keeps_the_open_alarm_of_the_file_that_it_replaces() {
    let mut fixture = LoginFixture::on_sqlite();
    fixture
        .login()
        .begin_recording_requests(&[OWN.to_owned()])
        .unwrap();
    fixture.advance_clock(100);
    let backup = fixture.backup();
    compare(&fixture, "a", vec![request(&fixture, 1, OWN)]);
    let open = fixture.login().log_findings().unwrap();

    fixture.restore(&backup, BackupTrust::Macs).unwrap();
    fixture.restart().unwrap();
    assert_eq!(fixture.login().log_findings().unwrap(), open);
    assert_eq!(open.unacknowledged(), 1);
}

#[test]
fn a_flood_of_unknown_requests_is_counted_and_an_acknowledgement_covers_only_what_was_shown() {
    let fixture = begun();
    assert_eq!(
        compare(
            &fixture,
            "a",
            (0..500)
                .map(|nonce| request(&fixture, nonce, OWN))
                .collect()
        ),
        500
    );
    assert_eq!(fixture.count_events("unknown-request"), 20);
    let other_kind = LoggedDtaRequest {
        what: "a split",
        ..request(&fixture, 500, OWN)
    };
    assert_eq!(compare(&fixture, "a", vec![other_kind]), 1);
    fixture.login().acknowledge(500).unwrap();
    let findings = fixture.login().log_findings().unwrap();
    assert_eq!(
        (findings.unacknowledged(), findings.unknown[0].what.as_str()),
        (1, "a split")
    );
    assert_error_contains(fixture.login().acknowledge(500), "acknowledged already");

    // A new signing key reads the same entries again.
    let again = (0..500).map(|nonce| request(&fixture, nonce, OWN));
    assert_eq!(compare(&fixture, "b", again.collect()), 0);
}

#[test]
fn an_old_customer_outlasts_the_alarm_and_goes_only_when_its_own_suspension_is_confirmed() {
    let fixture = begun();
    let [east, west] = ["old at east", "old at west"].map(str::to_owned);
    let both = [east.clone(), west.clone()].into();
    let unsuspended = || fixture.login().log_findings().unwrap().unsuspended;
    fixture.login().await_suspension(&both).unwrap();

    compare(&fixture, "a", vec![request(&fixture, 1, OWN)]);
    fixture.login().acknowledge(1).unwrap();
    assert_eq!(unsuspended(), both);

    fixture.login().confirm_suspension(&[east].into()).unwrap();
    assert_eq!(Vec::from_iter(unsuspended()), [west]);
}

#[test]
fn a_new_signing_key_learns_when_the_old_one_has_last_read_the_log() {
    let fixture = begun();
    compare(&fixture, "east old", Vec::new());
    assert_eq!(fixture.login().log_read_at("east").unwrap(), Some(0));
    assert_eq!(fixture.login().log_read_at("west").unwrap(), None);
}
