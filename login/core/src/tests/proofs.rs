//! The proof of `x`, and the bounds for logins without it.

use base::Hex;

use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, assert_refusal};
use crate::api::FinishLoginRequest;
use crate::{DAY, LoginRefusal, Result, SuccessfulLogin};

fn unproven(fixture: &LoginFixture, phone: &TestPhone, pin: u32) -> Result<SuccessfulLogin> {
    fixture.finish(&FinishLoginRequest {
        proof: None,
        ..fixture.answer(phone, pin, SIGN_IN)?
    })
}

#[test]
fn a_wrong_proof_gets_one_refusal_for_every_pin_and_costs_no_attempt() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("bob"));
    let another = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap().proof;
    for (pin, proof) in [
        (RIGHT_PIN, another),
        (1, another),
        (1, Some(Hex([0; 64]))),
        (RIGHT_PIN, Some(Hex([255; 64]))),
    ] {
        assert_refusal(
            fixture.finish(&FinishLoginRequest {
                proof,
                ..fixture.answer(&phone, pin, SIGN_IN).unwrap()
            }),
            LoginRefusal::BadProof,
        );
    }
    assert_eq!(
        fixture
            .type_pin(&phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .wrong,
        0
    );
    assert_eq!(fixture.count_events("bad-proof"), 4);
}

#[test]
fn a_proof_is_required_by_the_operator_or_once_the_device_has_sent_one() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.claim(&fixture.invite("bob")).unwrap();
    fixture.settings.require_proof = true;
    assert_refusal(
        unproven(&fixture, &phone, RIGHT_PIN),
        LoginRefusal::ProofRequired,
    );
    fixture.settings.require_proof = false;
    unproven(&fixture, &phone, RIGHT_PIN).unwrap();
    fixture.sign_in(&phone);
    assert_refusal(
        unproven(&fixture, &phone, RIGHT_PIN),
        LoginRefusal::ProofRequired,
    );
}

#[test]
fn ten_wrong_pins_without_a_proof_are_all_that_a_user_gets_on_however_many_devices() {
    let fixture = LoginFixture::new();
    let old = fixture.claim(&fixture.invite("bob")).unwrap();
    (0..11).for_each(|_| drop(unproven(&fixture, &old, RIGHT_PIN).unwrap()));
    let guess_ten_times = || {
        for _ in 0..5 {
            // It never logs in, so the next one takes its place.
            let phone = fixture.claim(&fixture.invite("bob")).unwrap();
            for left in [2, 1] {
                assert_refusal(
                    unproven(&fixture, &phone, 1),
                    LoginRefusal::WrongPin { left },
                );
            }
            fixture.login().sweep().unwrap();
        }
        for pin in [1, RIGHT_PIN] {
            assert_refusal(unproven(&fixture, &old, pin), LoginRefusal::ProofRequired);
        }
    };
    guess_ten_times();
    assert_eq!(fixture.count_events("unproven-limit"), 1);
    fixture.enrol(&fixture.invite("bob"));
    fixture.login().enable_user(old.name.user()).unwrap();
    assert_eq!(
        unproven(&fixture, &old, RIGHT_PIN).unwrap().accepted.wrong,
        0
    );
    guess_ten_times();
    fixture.advance_clock(30 * DAY);
    unproven(&fixture, &old, RIGHT_PIN).unwrap();
}
