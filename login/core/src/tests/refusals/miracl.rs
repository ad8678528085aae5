//! What MIRACL's clients present: tokens, vouchers, tickets and signatures.

use crate::secrets::MacLabel;
use crate::tests::denials::ShopUser;
use crate::tests::fixture::{RIGHT_PIN, assert_error_contains, assert_refusal};
use crate::tests::flow_helpers::app;
use crate::tests::gate::rewrite_user;
use crate::{DeviceEndReason, LoginRefusal, MINUTE, SecretText};

#[test]
fn a_stock_registration_needs_its_user_a_valid_key_and_each_step_in_turn() {
    let (fixture, kim) = ShopUser::with_instance();
    let login = fixture.login();
    let key = &kim.miracl.public_key;
    let register =
        |name, token: &SecretText, key: &[u8]| login.miracl_register(name, token, key.to_vec(), "");

    let code = fixture.invite("ann");
    assert_refusal(register("ann", &code, key), LoginRefusal::UnknownCode);
    assert_refusal(
        login.miracl_confirm("kim", &code),
        LoginRefusal::UnknownCode,
    );
    let token = login.miracl_confirm("ann", &code).unwrap();
    assert_refusal(
        login.miracl_confirm("ann", &code),
        LoginRefusal::UnknownCode,
    );

    assert_refusal(register("kim", &token, key), LoginRefusal::UnknownCode);
    assert_refusal(
        register("ann", &token, &vec![1; key.len()]),
        LoginRefusal::Malformed,
    );
    register("ann", &token, key).unwrap();
    assert_refusal(register("ann", &token, key), LoginRefusal::UnknownCode);
}

#[test]
fn a_voucher_fetches_shares_for_a_minute_and_only_for_a_device_that_is_still_enrolling() {
    let (fixture, kim) = ShopUser::with_instance();
    let login = fixture.login();
    let [late, withdrawn] = ["ann", "bob"].map(|name| {
        let token = login.miracl_confirm(name, &fixture.invite(name)).unwrap();
        let made = login.miracl_register(name, &token, kim.miracl.public_key.clone(), "");
        made.unwrap().voucher.unwrap()
    });
    login.miracl_shares(&late).unwrap();

    login
        .revoke(&fixture.user("bob"), &[], DeviceEndReason::Lost)
        .unwrap();
    assert_refusal(login.miracl_shares(&withdrawn), LoginRefusal::Removed);

    let enrolled = (kim.miracl.id(), kim.miracl.user());
    let used = login
        .era_key()
        .pack(MacLabel::Shares, &enrolled, login.now + MINUTE);
    assert_refusal(login.miracl_shares(&used), LoginRefusal::Expired);

    fixture.advance_clock(MINUTE);
    assert_refusal(fixture.login().miracl_shares(&late), LoginRefusal::Expired);
}

#[test]
fn a_stock_ticket_works_once_in_time_and_never_for_a_name_that_is_a_sub() {
    let (fixture, kim) = ShopUser::with_instance();
    let ticket = || kim.miracl_ticket(&fixture, RIGHT_PIN).unwrap();
    let present = |ticket| {
        fixture
            .login()
            .miracl_authenticate(app("shop", &fixture), &ticket)
    };

    let [used, late] = [ticket(), ticket()];
    present(used).unwrap();
    assert_refusal(present(used), LoginRefusal::Expired);
    fixture.advance_clock(30);
    assert_refusal(present(late), LoginRefusal::Expired);

    let ann = fixture.user("ann").id;
    rewrite_user(&fixture, kim.miracl.user(), |user| {
        user.name = ann.to_string()
    });
    assert_refusal(present(ticket()), LoginRefusal::OtherUser);
}

#[test]
fn a_user_has_sixteen_open_stock_logins_and_a_revoked_device_opens_none() {
    let (fixture, kim) = ShopUser::with_instance();
    for _ in 0..16 {
        kim.miracl_ticket(&fixture, RIGHT_PIN).unwrap();
    }
    assert_refusal(
        kim.miracl_ticket(&fixture, RIGHT_PIN),
        LoginRefusal::TooMany,
    );
    assert_refusal(
        fixture
            .login()
            .miracl_pass2(&kim.miracl.mpin_id, vec![4; 98]),
        LoginRefusal::Malformed,
    );

    fixture
        .login()
        .remove_or_revoke(kim.miracl.id(), DeviceEndReason::Lost)
        .unwrap();
    assert_refusal(
        kim.miracl_ticket(&fixture, RIGHT_PIN),
        LoginRefusal::Revoked,
    );
}

#[test]
fn a_stock_signature_needs_the_pin_its_own_recent_time_and_an_application_that_may_sign() {
    let (fixture, kim) = ShopUser::with_instance();
    let now = u32::try_from(fixture.now.get()).unwrap();
    let verify = |id, pin, signed_at, told| {
        fixture.login().miracl_verify(
            app(id, &fixture),
            kim.miracl_signature(pin, signed_at),
            told,
        )
    };

    for time in [now - 299, now + 60] {
        verify("shop", RIGHT_PIN, time, time).unwrap();
    }
    for time in [now - 300, now + 61] {
        assert_error_contains(
            verify("shop", RIGHT_PIN, time, time),
            "within the last five minutes",
        );
    }
    assert_error_contains(
        verify("console", RIGHT_PIN, now, now),
        "needs may_sign and stock",
    );
    assert_refusal(
        verify("shop", RIGHT_PIN, now - 300, now),
        LoginRefusal::WrongPin { left: 2 },
    );
    assert_refusal(
        verify("shop", RIGHT_PIN + 1, now, now),
        LoginRefusal::WrongPin { left: 1 },
    );
}
