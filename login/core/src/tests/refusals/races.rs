//! A rival changes a row after a request has read it, and before the request writes.

use super::kim;
use crate::api::PinPurpose;
use crate::tests::administering::new_console_user;
use crate::tests::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal,
};
use crate::tests::flow_helpers::{app, form, full_instance, request_form, text, with_all_features};
use crate::tests::race_control::{RacePoint, overtaken, overtaken_at};
use crate::{DeviceEndReason, HOUR, LoginRefusal, RevocationListExtent, SecretText};

#[test]
fn a_session_that_ends_or_goes_idle_before_the_lock_gets_no_code() {
    let (fixture, phone, browser) = kim();
    let login = fixture.login();
    let code = || fixture.silent_code(&browser, "shop", "openid");
    assert!(overtaken(code, || ()).is_some());

    // A verifier with a shorter `session_idle` brings the end of the session forward.
    let (user, session) = login.session(&browser).unwrap().unwrap();
    let shorten = || {
        login
            .with_user_lock(user.id, |_| {
                login.store.prolong_session(&session, login.now)
            })
            .unwrap()
    };
    assert_eq!(overtaken(code, shorten), None);

    let browser = fixture.sign_in(&phone);
    let code = || fixture.silent_code(&browser, "shop", "openid");
    assert_eq!(overtaken(code, || login.sign_out(&browser).unwrap()), None);
}

#[test]
fn two_guesses_at_the_digits_never_share_an_attempt_and_two_right_ones_get_one_login() {
    let (fixture, phone, _) = kim();
    let (request, screen, code) = fixture.screen("shop").unwrap();
    let approved = fixture.type_pin(
        &phone,
        RIGHT_PIN,
        PinPurpose::Approve { code: code.clone() },
    );
    let digits = approved.unwrap().accepted.code.unwrap();
    let guess = || {
        fixture
            .login()
            .confirm_digits(&request, &screen, &code, &SecretText::random_short())
    };
    let confirm = || {
        fixture
            .login()
            .confirm_digits(&request, &screen, &code, &digits)
    };

    let slow = overtaken(guess, || {
        assert_refusal(guess(), LoginRefusal::WrongDigits { left: 2 })
    });
    assert_refusal(slow, LoginRefusal::UnknownPhoneCode);

    // The first write counts the try, and the second takes the code.
    let slow = overtaken_at(RacePoint::ConditionalWrite, 2, confirm, || {
        confirm().unwrap()
    });
    assert_refusal(slow, LoginRefusal::UnknownPhoneCode);
}

#[test]
fn no_fourth_guess_at_the_digits_slips_in_before_the_third_has_ended_the_code() {
    let (fixture, phone, _) = kim();
    let (request, screen, code) = fixture.screen("shop").unwrap();
    let approved = fixture.type_pin(
        &phone,
        RIGHT_PIN,
        PinPurpose::Approve { code: code.clone() },
    );
    let digits = approved.unwrap().accepted.code.unwrap();
    let confirm = |digits: &SecretText| {
        fixture
            .login()
            .confirm_digits(&request, &screen, &code, digits)
    };
    for left in [2, 1] {
        assert_refusal(
            confirm(&SecretText::random_short()),
            LoginRefusal::WrongDigits { left },
        );
    }

    let fourth = || assert_refusal(confirm(&digits), LoginRefusal::UnknownPhoneCode);
    overtaken_at(RacePoint::ConditionalWrite, 2, || confirm(&digits), fourth).unwrap();
}

#[test]
fn on_postgres_a_screen_a_terminal_and_a_text_get_only_one_of_two_answers() {
    let fixture = with_all_features(LoginFixture::on_postgres());
    let [ann, bob] = ["ann", "bob"].map(|name| fixture.enrol_user(name, &[]));

    for code in [
        fixture.screen("shop").unwrap().2,
        fixture.terminal("shop", "").unwrap().1,
    ] {
        let approve =
            |phone| fixture.type_pin(phone, RIGHT_PIN, PinPurpose::Approve { code: code.clone() });
        let slow = overtaken_at(
            RacePoint::ConditionalWrite,
            1,
            || approve(&ann),
            || approve(&bob).unwrap(),
        );
        assert_refusal(slow, LoginRefusal::UnknownPhoneCode);
    }
    assert_eq!(fixture.count_events("approved"), 2);

    let (browser, purpose) = fixture.begin_signing(&ann, "shop").unwrap();
    let PinPurpose::Sign { request, .. } = purpose.clone() else {
        unreachable!()
    };
    let sign = || fixture.type_pin_at(&browser, &ann, RIGHT_PIN, purpose);
    let decline = || fixture.login().refuse_to_sign(&request, &browser).unwrap();
    assert_refusal(
        overtaken_at(RacePoint::ConditionalWrite, 1, sign, decline),
        LoginRefusal::StaleRequest,
    );
    assert_eq!(fixture.count_events("signed"), 0);
}

#[test]
fn the_slower_of_two_uses_of_a_code_a_password_a_pushed_request_or_an_answer_is_refused() {
    let (fixture, phone, browser) = kim();
    let shop = app("shop", &fixture);

    let code = fixture.silent_code(&browser, "shop", "openid").unwrap();
    let buy = || fixture.login().exchange_code_as("shop", &code);
    assert_error_contains(
        overtaken(buy, || buy().unwrap()),
        "the code is unknown, used",
    );

    let password = fixture.password(&phone, "shop").unwrap();
    let redeem = || fixture.login().redeem_password(shop, "kim", &password);
    assert_refusal(
        overtaken(redeem, || redeem().unwrap()),
        LoginRefusal::UnknownCode,
    );

    let pushed = fixture
        .login()
        .push_request(shop, &request_form("shop", &[]))
        .unwrap();
    let request = request_form("shop", &[("request_uri", text(&pushed["request_uri"]))]);
    let open = || fixture.login().authorize(&request, &browser);
    assert_refusal(
        overtaken(open, || open().unwrap()),
        LoginRefusal::StaleRequest,
    );

    let answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    let finish = || fixture.finish(&answer);
    assert_refusal(
        overtaken(finish, || finish().unwrap()),
        LoginRefusal::Expired,
    );
}

#[test]
fn a_chain_that_is_revoked_or_cut_before_the_lock_is_dead_and_not_taken_for_stolen() {
    let (fixture, phone, browser) = kim();
    let [revoked, cut] = [(); 2].map(|()| fixture.tokens(&browser, "shop", "openid"));
    fixture.advance_clock(HOUR);
    let login = fixture.login();
    let renew = |tokens| fixture.login().request_refresh("shop", tokens, "");

    let token = form(&[("token", text(&revoked["refresh_token"]))]);
    let revoke = || login.revoke_token(app("shop", &fixture), &token).unwrap();
    assert_error_contains(overtaken(|| renew(&revoked), revoke), "invalid_grant");

    let cut_chains = || {
        login
            .store
            .end_refresh_chains(phone.name.user(), "shop")
            .unwrap()
    };
    assert_error_contains(overtaken(|| renew(&cut), cut_chains), "invalid_grant");
    assert_eq!(fixture.count_events("token-reused"), 0);
}

#[test]
fn a_command_is_refused_if_its_giver_is_demoted_or_signed_out_before_the_lock() {
    let fixture = full_instance();
    let (ada, token) = new_console_user(&fixture, "ada", &["root", "desk"]);
    fixture.user("newcomer");

    // The first transaction admits the order, and each reminder has one of its own.
    let remind = || {
        fixture
            .login()
            .remind_newcomers(fixture.member_credentials(&token))
    };
    let demote = || fixture.set_groups(ada, &["desk"]);
    assert_error_contains(
        overtaken_at(RacePoint::Transaction, 2, remind, demote),
        "only an administrator",
    );

    let member = || {
        fixture
            .login()
            .authenticate_member(fixture.member_credentials(&token))
    };
    member().unwrap();
    let sign_out = || fixture.login().end_all_sessions(ada).unwrap();
    assert_refusal(overtaken(member, sign_out), LoginRefusal::SignedOut);
}

#[test]
fn the_last_place_for_a_phone_code_goes_to_one_request() {
    let fixture = full_instance();
    let (request, screen, _) = fixture.screen("shop").unwrap();
    let ask = || {
        fixture
            .login()
            .request_phone_approval(&request, &screen, "")
    };
    for _ in 0..29 {
        ask().unwrap();
    }

    assert_refusal(overtaken(ask, || ask().unwrap()), LoginRefusal::TooMany);
}

#[test]
fn a_list_that_has_read_a_device_before_its_revocation_does_not_undo_the_revocation() {
    let (fixture, phone, _) = kim();
    let master = &fixture.settings.master;
    let device = phone.name.id();

    let block = || {
        fixture.login().apply_revocation_list(
            master,
            "one",
            &[device],
            RevocationListExtent::Partial,
        )
    };
    overtaken(block, || {
        fixture
            .login()
            .remove_or_revoke(device, DeviceEndReason::Lost)
            .unwrap()
    })
    .unwrap();

    assert_eq!(
        fixture.count_rows("device WHERE state = 'revoked' AND listed_by = '[]'"),
        1
    );
}

#[test]
fn no_mark_covers_a_postgres_that_goes_back_during_the_check() {
    let fixture = LoginFixture::on_postgres();
    let check = || fixture.database().check(&fixture.settings);
    assert!(!overtaken(check, || ()).unwrap());

    let go_back = || fixture.execute_sql("UPDATE meta SET generation = generation - 1");
    assert_error_contains(overtaken(check, go_back), "was rolled back");
    assert!(check().unwrap(), "the next check finds the older copy");
}

#[test]
fn a_verifier_writes_nothing_to_a_postgres_that_a_later_release_has_just_upgraded() {
    let fixture = LoginFixture::on_postgres();
    let kim = fixture.user("kim").id;
    let disable = || fixture.login().disable_user(kim);
    disable().unwrap();

    let upgrade = || fixture.execute_sql("UPDATE meta SET needs = 99");
    assert_refusal(overtaken(disable, upgrade), LoginRefusal::Unavailable);
}
