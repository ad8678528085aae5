//! Devices move to a new master key.

use super::fixture::{
    LoginFixture, REDIRECT_URI, RIGHT_PIN, SIGN_IN, TestPhone, assert_error_contains,
    assert_refusal,
};
use crate::api::PinPurpose;
use crate::{DAY, DeviceEndReason, LoginRefusal, RevocationListExtent};

fn rotate(fixture: &mut LoginFixture) {
    fixture.rotate();
    fixture.restart().unwrap();
}

#[test]
fn a_device_that_has_missed_one_move_is_not_awaited_in_the_next() {
    let mut fixture = LoginFixture::new();
    let left = |fixture: &LoginFixture| fixture.login().statistics().unwrap().devices_to_move;
    for name in ["ann", "ben"] {
        fixture.enrol(&fixture.invite(name));
        rotate(&mut fixture);
        assert_eq!(left(&fixture), 1);
    }

    fixture.advance_clock(3 * DAY);
    assert_eq!(left(&fixture), 2);
}

#[test]
fn the_old_device_works_until_its_successor_has_logged_in_or_its_last_day_is_over() {
    let mut fixture = LoginFixture::new();
    let [ann, ben] = ["ann", "ben"].map(|name| fixture.enrol(&fixture.invite(name)));
    assert_refusal(
        fixture.type_pin(&ann, RIGHT_PIN, PinPurpose::Move),
        LoginRefusal::Malformed,
    );
    rotate(&mut fixture);
    let left = |fixture: &LoginFixture| fixture.login().statistics().unwrap().devices_to_move;
    assert!(left(&fixture) == 2 && fixture.login().key_move_status(&ann.name).unwrap().moves);
    assert_refusal(
        fixture.type_pin(&ann, 1, PinPurpose::Move),
        LoginRefusal::WrongPin { left: 2 },
    );

    // The first attempt breaks off.
    let code = |fixture: &LoginFixture| {
        fixture
            .type_pin(&ann, RIGHT_PIN, PinPurpose::Move)
            .unwrap()
            .accepted
            .code
            .unwrap()
    };
    let first = code(&fixture);
    let abandoned = fixture.claim_as(ann.name.user(), &first).unwrap();
    let second = code(&fixture);
    let mails = fixture.count_rows("outbox");
    let next = fixture.claim_as(ann.name.user(), &second).unwrap();
    assert!(
        fixture
            .type_pin(&next, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .new_devices
            .is_empty()
    );
    assert_eq!(
        (
            left(&fixture),
            fixture.count_rows("outbox"),
            fixture.count_events("moved")
        ),
        (1, mails, 1)
    );
    assert_refusal(
        fixture.type_pin(&ann, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
    assert_refusal(
        fixture.type_pin(&abandoned, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );

    fixture.type_pin(&ben, RIGHT_PIN, SIGN_IN).unwrap();
    fixture.advance_clock(2 * DAY);
    assert_refusal(
        fixture.type_pin(&ben, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
    fixture.settings.previous = None;
    fixture.restart().unwrap();
    fixture.sign_in(&next);
}

/// Ann's device under the old key, and its successor.
fn moved(fixture: &mut LoginFixture) -> (TestPhone, TestPhone) {
    let phone = fixture.enrol(&fixture.invite("ann"));
    rotate(fixture);
    let next = fixture.replace_device(&phone, PinPurpose::Move);
    (phone, next)
}

#[test]
fn only_a_successor_under_another_master_key_is_shown_as_moved() {
    let mut fixture = LoginFixture::new();
    let (_, next) = moved(&mut fixture);
    fixture.add_device(&fixture.replace_device(&next, PinPurpose::Renew));

    let devices = fixture.login().devices(next.name.user()).unwrap();
    let shown = Vec::from_iter(devices.iter().map(|device| device.moved));
    assert_eq!(shown, [false, true, false, false]);
}

#[test]
fn a_list_that_names_a_device_before_its_move_signs_its_successor_out() {
    let mut fixture = LoginFixture::new();
    fixture.settings.apps[0].backchannel_logout = Some(REDIRECT_URI.to_owned());
    let (phone, next) = moved(&mut fixture);
    let token = fixture.token(&fixture.sign_in(&next)).unwrap();
    let heed = |named: &[_]| {
        let master = &fixture.settings.previous.as_ref().unwrap().master;
        let listing = RevocationListExtent::Complete(fixture.now.get() + 1);
        fixture
            .login()
            .apply_revocation_list(master, "one", named, listing)
            .unwrap();
    };
    heed(&[phone.name.id()]);
    assert_refusal(
        fixture.type_pin(&next, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
    assert_eq!(fixture.login().statistics().unwrap().logouts, 1);
    heed(&[]);
    fixture.sign_in(&next);
    assert_error_contains(fixture.userinfo(&token), "invalid_token");
}

#[test]
fn revoking_a_device_before_or_after_its_move_revokes_both() {
    for names_the_old in [true, false] {
        let mut fixture = LoginFixture::new();
        let (phone, next) = moved(&mut fixture);
        let named = if names_the_old { &phone } else { &next };
        fixture
            .login()
            .remove_or_revoke(named.name.id(), DeviceEndReason::Lost)
            .unwrap();
        assert_refusal(
            fixture.type_pin(&next, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Revoked,
        );
        assert_refusal(
            fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Revoked,
        );
    }
}

#[test]
fn a_move_keeps_the_count_of_wrong_pins() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ann"));
    for _ in 0..9 {
        assert_error_contains(fixture.type_pin(&phone, 1, SIGN_IN), "wrong PIN");
        fixture.sign_in(&phone);
    }
    rotate(&mut fixture);
    let next = fixture.replace_device(&phone, PinPurpose::Move);
    assert_refusal(fixture.type_pin(&next, 1, SIGN_IN), LoginRefusal::Locked);
}

#[test]
fn removing_a_device_by_its_identity_before_its_moves_removes_what_it_has_become() {
    let mut fixture = LoginFixture::new();
    let (first, second) = moved(&mut fixture);
    let third = fixture.replace_device(&second, PinPurpose::Renew);
    // The page does this after each move.
    let devices = vec![first.name.id(), second.name.id()];
    let own_past = PinPurpose::Remove {
        devices,
        lost: false,
        keep: Vec::new(),
    };
    fixture.type_pin(&third, RIGHT_PIN, own_past).unwrap();
    fixture.sign_in(&third);

    let old = [first.name.id().to_string()];
    let login = fixture.login();
    let ann = fixture.user("ann");
    login.revoke(&ann, &old, DeviceEndReason::Replaced).unwrap();
    assert_refusal(
        fixture.type_pin(&third, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
}

#[test]
fn a_device_renews_itself_once_under_one_key_and_nobody_is_told() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ann"));
    let mails = fixture.count_rows("outbox");
    let next = fixture.replace_device(&phone, PinPurpose::Renew);
    assert_eq!(
        (fixture.count_rows("outbox"), fixture.count_events("moved")),
        (mails, 1)
    );
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
    assert_refusal(
        fixture.type_pin(&next, 1, PinPurpose::Renew),
        LoginRefusal::Malformed,
    );
}
