//! Which requests in a D-TA's log the site takes for a thief's.

use super::world::{World, says};
use crate::dta_logs::{Cursor, Logged, Stretch};
use crate::{DAY, Trust};

const OWN: &str = "own";

fn begun() -> World {
    let world = World::new();
    world.login().begin_noting(&[OWN.to_owned()]).unwrap();
    world.wait(100);
    world
}

fn request(world: &World, nonce: u32, keyid: &str) -> Logged {
    Logged {
        note: base::sha256(&nonce.to_be_bytes()),
        index: nonce.into(),
        at: world.now.get(),
        what: "the server share",
        keyid: keyid.to_owned(),
        signed_after: world.now.get() - 1,
        is_grave: true,
    }
}

/// Returns how many of the requests are unknown.
fn compare(world: &World, name: &str, requests: Vec<Logged>) -> u64 {
    let before = world.login().log_cursor(name, OWN).unwrap().0;
    let after = Cursor {
        log: 0,
        next: before.map_or(0, |it| it.next) + 1,
        read_at: 0,
    };
    let stretch = Stretch {
        dta: "one",
        cursor: (name, before, after),
        is_gap: false,
        requests,
        news: Vec::new(),
    };
    let unknown = world.login().compare_log(&stretch).unwrap().unwrap();
    // Another verifier has read the same page meanwhile.
    assert_eq!(world.login().compare_log(&stretch).unwrap(), None);
    unknown
}

#[test]
fn only_an_unnoted_request_under_the_sites_key_since_its_notes_began_is_unknown_and_only_once() {
    let world = begun();
    world
        .login()
        .note_request(request(&world, 1, OWN).note)
        .unwrap();
    let page = || {
        let early = Logged {
            signed_after: world.now.get() - 101,
            ..request(&world, 2, OWN)
        };
        vec![
            request(&world, 1, OWN),
            early,
            request(&world, 3, "other"),
            request(&world, 4, OWN),
        ]
    };
    assert_eq!(
        [compare(&world, "a", page()), compare(&world, "b", page())],
        [1, 0]
    );
    assert_eq!(
        (world.events("unknown-request"), world.events("dta-changed")),
        (1, 1)
    );
    assert_eq!(world.login().log_findings().unwrap().unknown[0].index, 4);
}

#[test]
fn a_request_whose_note_may_be_lost_cannot_be_told_and_a_grave_one_is_an_alarm() {
    let mut world = begun();
    let backup = world.backup();
    let client_share = |nonce| Logged {
        is_grave: false,
        ..request(&world, nonce, OWN)
    };
    let [lost, old] = [1, 2].map(client_share);
    let grave = request(&world, 4, OWN);
    world.login().note_request(lost.note).unwrap();
    world.wait(10);
    world.restore(&backup, Trust::Macs).unwrap();
    world.restart().unwrap();
    let findings = || world.login().log_findings().unwrap();

    assert_eq!(compare(&world, "a", vec![lost]), 0);
    assert!(findings().cannot_tell_at.is_some());
    world.login().acknowledge(0).unwrap();
    assert_eq!(findings().cannot_tell_at, None);

    assert_eq!(compare(&world, "a", vec![grave]), 1);
    assert!(findings().unknown[0].may_be_own);

    world.wait(70 * DAY);
    let old = Logged {
        signed_after: old.signed_after + DAY,
        ..old
    };
    assert_eq!(compare(&world, "a", vec![old, request(&world, 3, OWN)]), 1);
    assert!(!findings().unknown[1].may_be_own);
}

#[test]
fn a_restore_keeps_the_open_alarm_of_the_file_that_it_replaces() {
    let mut world = World::on_sqlite();
    world.login().begin_noting(&[OWN.to_owned()]).unwrap();
    world.wait(100);
    let backup = world.backup();
    compare(&world, "a", vec![request(&world, 1, OWN)]);
    let open = world.login().log_findings().unwrap();

    world.restore(&backup, Trust::Macs).unwrap();
    world.restart().unwrap();
    assert_eq!(world.login().log_findings().unwrap(), open);
    assert_eq!(open.open(), 1);
}

#[test]
fn a_flood_of_unknown_requests_is_counted_and_an_acknowledgement_covers_only_what_was_shown() {
    let world = begun();
    assert_eq!(
        compare(
            &world,
            "a",
            (0..500).map(|nonce| request(&world, nonce, OWN)).collect()
        ),
        500
    );
    assert_eq!(world.events("unknown-request"), 20);
    let other_kind = Logged {
        what: "a split",
        ..request(&world, 500, OWN)
    };
    assert_eq!(compare(&world, "a", vec![other_kind]), 1);
    world.login().acknowledge(500).unwrap();
    let findings = world.login().log_findings().unwrap();
    assert_eq!(
        (findings.open(), findings.unknown[0].what.as_str()),
        (1, "a split")
    );
    says(world.login().acknowledge(500), "acknowledged already");

    // A new signing key reads the same entries again.
    let again = (0..500).map(|nonce| request(&world, nonce, OWN));
    assert_eq!(compare(&world, "b", again.collect()), 0);
}

#[test]
fn an_old_customer_outlasts_the_alarm_and_goes_only_when_its_own_suspension_is_confirmed() {
    let world = begun();
    let [east, west] = ["old at east", "old at west"].map(str::to_owned);
    let both = [east.clone(), west.clone()].into();
    let unsuspended = || world.login().log_findings().unwrap().unsuspended;
    world.login().await_suspension(&both).unwrap();

    compare(&world, "a", vec![request(&world, 1, OWN)]);
    world.login().acknowledge(1).unwrap();
    assert_eq!(unsuspended(), both);

    world.login().confirm_suspension(&[east].into()).unwrap();
    assert_eq!(Vec::from_iter(unsuspended()), [west]);
}

#[test]
fn a_new_signing_key_learns_when_the_old_one_has_last_read_the_log() {
    let world = begun();
    compare(&world, "east old", Vec::new());
    assert_eq!(world.login().log_read_at("east").unwrap(), Some(0));
    assert_eq!(world.login().log_read_at("west").unwrap(), None);
}
