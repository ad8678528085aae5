use aws_lc_rs::signature::KeyPair;

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, assert_error_contains, assert_refusal, new_key,
};
use crate::api::DeviceName;
use crate::records::DeviceRecord;
use crate::{
    BrowserCookies, CountedPinAnswer, DAY, DeviceEndReason, HOUR, LoginRefusal, MINUTE, MacKey,
    StateDirHistory,
};

fn alice() -> (LoginFixture, TestPhone) {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    (fixture, phone)
}

/// The right PIN, up to the moment of its pairing.
fn counted(fixture: &LoginFixture, phone: &TestPhone) -> CountedPinAnswer {
    let answer = fixture.answer(phone, RIGHT_PIN, SIGN_IN).unwrap();
    fixture
        .login()
        .count_answer(&answer, &BrowserCookies::default())
        .unwrap()
}

#[test]
fn a_device_that_is_revoked_during_the_pairing_stays_revoked() {
    let (fixture, phone) = alice();
    let counted = counted(&fixture, &phone);
    fixture
        .login()
        .remove_or_revoke(phone.name.id(), DeviceEndReason::Lost)
        .unwrap();
    assert_refusal(fixture.conclude(counted), LoginRefusal::Revoked);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
}

#[test]
fn of_two_attempts_that_read_the_same_row_one_is_granted() {
    let (fixture, phone) = alice();
    let login = fixture.login();
    let before = login.store.device(phone.name.id()).unwrap().unwrap();
    let after = DeviceRecord {
        wrong_in_a_row: 1,
        ..before.clone()
    };
    let change =
        || login.with_user_lock(before.user, |_| login.store.change_device(&before, &after));
    change().unwrap();
    assert_refusal(change(), LoginRefusal::Expired);
}

#[test]
fn the_attempt_is_in_the_database_while_the_pairing_is_computed() {
    let (fixture, phone) = alice();
    let attempts = || fixture.count_rows("device WHERE wrong_in_a_row = 1");
    let counted = counted(&fixture, &phone);
    assert_eq!(attempts(), 1);
    fixture.conclude(counted).unwrap();
    assert_eq!(attempts(), 0);
}

#[test]
fn a_late_refund_takes_back_its_own_attempt_and_no_other() {
    let (fixture, phone) = alice();
    let slip = |refusal| assert_refusal(fixture.type_pin(&phone, 1, SIGN_IN), refusal);
    let after_refunds = || {
        fixture.login().apply_pending_refunds().unwrap();
        assert!(!fixture.database().has_pending_refunds());
        let device = fixture.login().store.device(phone.name.id());
        device.unwrap().unwrap().wrong_in_a_row
    };

    // A PIN that was found wrong stays counted, and one that was never tested does not.
    let guess = || {
        let answer = fixture.answer(&phone, 1, SIGN_IN).unwrap();
        fixture
            .login()
            .count_answer(&answer, &BrowserCookies::default())
            .unwrap()
    };
    drop(guess().test_pin(&fixture.settings));
    drop(guess());
    assert_eq!(after_refunds(), 1);

    // It unlocks the device, but forgives no wrong PIN before or after it.
    drop(counted(&fixture, &phone).test_pin(&fixture.settings));
    slip(LoginRefusal::Locked);
    assert_eq!(after_refunds(), 2);

    // Once a login has ended its row of wrong PINs, it has no part in the next row.
    fixture.sign_in(&phone);
    drop(counted(&fixture, &phone));
    fixture.sign_in(&phone);
    slip(LoginRefusal::WrongPin { left: 2 });
    slip(LoginRefusal::WrongPin { left: 1 });
    slip(LoginRefusal::Locked);
    assert_eq!(after_refunds(), 3);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Locked,
    );
}

#[test]
fn ten_wrong_pins_in_thirty_days_lock_whatever_succeeded_between() {
    let (fixture, phone) = alice();
    let slip = |left| {
        assert_refusal(
            fixture.type_pin(&phone, 1, SIGN_IN),
            LoginRefusal::WrongPin { left },
        );
        assert_eq!(
            fixture
                .type_pin(&phone, RIGHT_PIN, SIGN_IN)
                .unwrap()
                .accepted
                .wrong,
            1
        );
        fixture.advance_clock(DAY);
    };
    for _ in 0..2 {
        fixture.advance_clock(30 * DAY);
        [2, 2, 2, 2, 2, 2, 2, 2, 1].into_iter().for_each(slip);
    }
    assert_refusal(fixture.type_pin(&phone, 1, SIGN_IN), LoginRefusal::Locked);
    fixture.advance_clock(60 * DAY);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Locked,
    );
}

#[test]
fn whoever_knows_an_mpin_id_and_its_public_key_locks_nobody_out() {
    let (fixture, mut phone) = alice();
    let honest = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    let slip = fixture.answer(&phone, 1, SIGN_IN).unwrap();
    assert_refusal(fixture.finish(&slip), LoginRefusal::WrongPin { left: 2 });
    phone.key = new_key();
    for _ in 0..5 {
        assert_refusal(
            fixture.type_pin(&phone, 1, SIGN_IN),
            LoginRefusal::BadSignature,
        );
        assert_refusal(fixture.finish(&slip), LoginRefusal::Expired);
    }
    assert_eq!(fixture.finish(&honest).unwrap().accepted.wrong, 1);
    assert_refusal(fixture.finish(&honest), LoginRefusal::Expired);
}

#[test]
fn neither_midnight_nor_a_late_answer_costs_an_attempt() {
    let (fixture, phone) = alice();
    let late = fixture.answer(&phone, 1, SIGN_IN).unwrap();
    fixture.advance_clock(DAY - 1);
    assert_refusal(fixture.finish(&late), LoginRefusal::Expired);
    let before_midnight = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    fixture.advance_clock(2);
    assert_eq!(fixture.finish(&before_midnight).unwrap().accepted.wrong, 0);
}

#[test]
fn with_the_server_share_and_the_file_no_device_is_planted_or_answered_for() {
    let (mut fixture, phone) = alice();
    let victim = fixture.user("alice").id;
    let attacker = fixture.enrol(&fixture.invite("thief"));
    // The server share reveals the PIN of a stolen token, but the thief still lacks the device's key.
    let stolen = TestPhone {
        key: new_key(),
        ..phone
    };
    assert_refusal(
        fixture.type_pin(&stolen, RIGHT_PIN, SIGN_IN),
        LoginRefusal::BadSignature,
    );

    // The thief's own key gives a different identity, which has no share.
    let planted = TestPhone {
        name: DeviceName {
            public_key: stolen.key.public_key().as_ref().to_vec(),
            ..stolen.name.clone()
        },
        ..stolen
    };
    fixture.execute_sql(&format!(
        "UPDATE device SET identity = '{}' WHERE user = '{victim}'",
        planted.name.identity()
    ));
    assert_error_contains(
        fixture.type_pin(&planted, RIGHT_PIN, SIGN_IN),
        "of the table `device`",
    );

    // The thief's own invitation, session and device do not become the victim's.
    let code = fixture.invite("thief");
    let session = fixture
        .type_pin(&attacker, RIGHT_PIN, SIGN_IN)
        .unwrap()
        .session;
    fixture.execute_sql(&format!(
        "UPDATE invitation SET user = '{victim}'; UPDATE device SET user = '{victim}'"
    ));
    assert_error_contains(fixture.claim(&code), "of the table `invitation`");
    let browser = BrowserCookies {
        session,
        ..BrowserCookies::default()
    };
    assert_error_contains(fixture.login().account(&browser), "of the table `device`");
    assert_error_contains(
        fixture.type_pin(&attacker, RIGHT_PIN, SIGN_IN),
        "of the table `device`",
    );

    // Without the customer's signing key, even this crate's own code cannot create a valid invitation.
    let key = std::mem::replace(
        &mut fixture.settings.key,
        MacKey::derive(&*fixture.secret.server_share().to_compressed()),
    );
    let made_up = fixture.invite("alice");
    fixture.settings.key = key;
    assert_refusal(fixture.claim(&made_up), LoginRefusal::UnknownCode);
}

#[test]
fn a_session_ends_when_it_is_idle_and_when_it_is_old() {
    let (fixture, phone) = alice();
    let [idle, busy] = [(); 2].map(|()| BrowserCookies {
        session: fixture
            .type_pin(&phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .session,
        ..BrowserCookies::default()
    });
    for half_hours in 1..=24 {
        fixture.advance_clock(30 * MINUTE);
        let alive =
            [&idle, &busy].map(|browser| fixture.login().account(browser).unwrap().is_some());
        assert_eq!(alive, [half_hours < 2, half_hours < 24]);
        fixture.authorize(&busy).unwrap();
    }
    fixture.advance_clock(HOUR);
    fixture.login().sweep().unwrap();
    assert_eq!(fixture.count_rows("session"), 0);
}

#[test]
fn a_database_that_is_in_use_here_or_of_a_later_version_is_not_opened() {
    let mut fixture = LoginFixture::new();
    assert_error_contains(fixture.open(StateDirHistory::Used), "another verifier");
    if fixture.postgres.is_some() {
        // A later release may add to it.
        fixture
            .execute_sql("UPDATE meta SET version = 6; ALTER TABLE device ADD COLUMN colour TEXT");
        fixture.restart().unwrap();
        fixture.enrol(&fixture.invite("alice"));
        fixture.execute_sql("UPDATE meta SET needs = 6");
        assert_refusal(fixture.try_login(), LoginRefusal::Unavailable);
    } else {
        fixture.execute_sql("PRAGMA user_version = 6");
    }
    assert_error_contains(fixture.restart(), "version 6");
}
