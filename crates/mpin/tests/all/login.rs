//! Two-pass logins, both sides, in every suite and on both backends.

use mpin::device::{DeviceError, EphemeralScalar};
use mpin::server::{LoginError, LoginVerdict, MiraclDeviceKey, MpinVerifier, PermitPolicy};
use mpin::{
    ChallengeScalar, Curve, Day, DecodeError, DeviceToken, Identity, IdentityClaim, IdentityPoint,
    LoginPoint, Pin, ScalarError, Suite,
};

use crate::common::fixture::{MpinFixture, PIN, device, permit, today, token, two_pass};
use crate::common::{plus_small_order, secret};

on_both_backends!(
    the_right_pin_is_accepted_in_two_passes,
    the_right_pin_and_permit_are_accepted_in_two_passes,
    a_wrong_pin_is_its_own_result,
    a_token_without_the_share_of_one_d_ta_is_refused,
    a_server_without_the_share_of_one_d_ta_accepts_nobody,
    a_permit_without_the_share_of_one_d_ta_is_refused,
    the_permit_of_another_identity_is_refused,
    the_permit_of_another_day_is_refused,
    the_token_of_another_identity_is_refused,
    a_login_without_a_day_is_refused_where_permits_are_required,
    a_login_that_names_another_day_is_refused,
    a_permit_is_looked_at_also_where_none_is_required,
    infinity_and_points_of_small_order_are_no_login_points,
    a_challenge_of_zero_is_refused,
    a_challenge_that_cancels_the_device_is_refused,
    challenges_and_first_messages_are_fresh,
    token_and_pin_give_the_share_back,
    a_pin_that_cancels_the_share_or_the_token_is_refused,
    a_device_key_must_be_the_one_that_the_login_was_made_for,
);

const SUITE: Suite = Suite::Ro;

fn the_right_pin_is_accepted_in_two_passes<C: Curve>() {
    for suite in Suite::ALL {
        let fixture = MpinFixture::<C>::new(suite);
        let verifier = fixture.verifier(PermitPolicy::NotRequired);
        assert_eq!(
            two_pass(&fixture.device(PIN), &verifier).unwrap(),
            LoginVerdict::Accepted,
            "{suite}"
        );
    }
}

fn the_right_pin_and_permit_are_accepted_in_two_passes<C: Curve>() {
    for suite in Suite::ALL {
        let fixture = MpinFixture::<C>::new(suite);
        let verifier = fixture.verifier(PermitPolicy::Required);
        assert_eq!(
            two_pass(&fixture.device_with_permit(PIN), &verifier).unwrap(),
            LoginVerdict::Accepted,
            "{suite}"
        );
    }
}

fn a_wrong_pin_is_its_own_result<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    for wrong in [PIN + 1, PIN - 1, 0, Pin::MAX] {
        assert_eq!(
            two_pass(&fixture.device(wrong), &verifier).unwrap(),
            LoginVerdict::BadPin
        );
        assert_eq!(
            two_pass(&fixture.device_with_permit(wrong), &verifier).unwrap(),
            LoginVerdict::BadPin
        );
    }
}

fn a_token_without_the_share_of_one_d_ta_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    for missing in 0..2 {
        let token = token(
            SUITE,
            &fixture.identity,
            &fixture.issuers[1 - missing..2 - missing],
            PIN,
        );
        let device = device(SUITE, &fixture.identity, &token, PIN);
        assert_eq!(two_pass(&device, &verifier).unwrap(), LoginVerdict::BadPin);
    }
}

fn a_server_without_the_share_of_one_d_ta_accepts_nobody<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = MpinVerifier::new(fixture.issuers[0].server_share(), PermitPolicy::NotRequired);
    assert_eq!(
        two_pass(&fixture.device(PIN), &verifier).unwrap(),
        LoginVerdict::BadPin
    );
}

fn a_permit_without_the_share_of_one_d_ta_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::Required);
    let half = permit(SUITE, &fixture.identity, today(), &fixture.issuers[..1]);
    let device = fixture.device_with(&half, PIN);
    assert_eq!(two_pass(&device, &verifier).unwrap(), LoginVerdict::BadPin);
}

fn the_permit_of_another_identity_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::Required);
    let bob = permit(
        SUITE,
        &Identity::of_mpin_id(b"bob"),
        today(),
        &fixture.issuers,
    );
    assert_eq!(
        two_pass(&fixture.device_with(&bob, PIN), &verifier).unwrap(),
        LoginVerdict::BadPin
    );
}

fn the_permit_of_another_day_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::Required);
    let yesterday = Day::new(today().number() - 1);
    let stale = permit(SUITE, &fixture.identity, yesterday, &fixture.issuers);
    assert_eq!(
        two_pass(&fixture.device_with(&stale, PIN), &verifier).unwrap(),
        LoginVerdict::BadPin
    );
}

fn the_token_of_another_identity_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = device(SUITE, &Identity::of_mpin_id(b"bob"), &fixture.token, PIN);
    assert_eq!(two_pass(&device, &verifier).unwrap(), LoginVerdict::BadPin);
}

fn a_login_without_a_day_is_refused_where_permits_are_required<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::Required);
    let error = two_pass(&fixture.device(PIN), &verifier).unwrap_err();
    assert!(matches!(error, LoginError::PermitRequired));
    assert_eq!(
        error.to_string(),
        "a time permit is required, but the sign-in does not specify a day"
    );
    assert_eq!(
        error.remedy(),
        Some("fetch today's time permit and sign in with it")
    );
}

fn a_login_that_names_another_day_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::Required);
    let device = fixture.device_with_permit(PIN);
    let tomorrow = Day::new(today().number() + 1);
    let login = device.begin().unwrap();
    let error = verifier
        .open(device.claim(), tomorrow, *login.u())
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "the sign-in is for day {}, but today is day {}",
            today().number(),
            tomorrow.number()
        )
    );
}

fn a_permit_is_looked_at_also_where_none_is_required<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    assert_eq!(
        two_pass(&fixture.device_with_permit(PIN), &verifier).unwrap(),
        LoginVerdict::Accepted
    );
    let bob = permit(
        SUITE,
        &Identity::of_mpin_id(b"bob"),
        today(),
        &fixture.issuers,
    );
    assert_eq!(
        two_pass(&fixture.device_with(&bob, PIN), &verifier).unwrap(),
        LoginVerdict::BadPin
    );
}

fn infinity_and_points_of_small_order_are_no_login_points<C: Curve>() {
    let mut infinity = [0; 48];
    infinity[0] = 0xc0;
    assert_eq!(
        LoginPoint::<C>::from_compressed(&infinity).unwrap_err(),
        DecodeError::Infinity
    );
    let u = MpinFixture::<C>::new(SUITE)
        .device(PIN)
        .begin()
        .unwrap()
        .u()
        .to_compressed();
    let error = LoginPoint::<C>::from_compressed(&plus_small_order(&u)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the point is not in the subgroup of prime order"
    );
}

fn a_challenge_of_zero_is_refused<C: Curve>() {
    let error = ChallengeScalar::<C>::from_be_bytes(&[0; 32]).unwrap_err();
    assert_eq!(error, ScalarError::Zero);
    assert_eq!(error.to_string(), "the scalar is zero");
    let error = ChallengeScalar::<C>::from_be_bytes(&[0xff; 32]).unwrap_err();
    assert_eq!(error.to_string(), "the scalar is not below the group order");
    assert!(EphemeralScalar::<C>::from_be_bytes(&[0; 32]).is_err());
    assert!(EphemeralScalar::<C>::from_random(&[0; 64]).is_err());
}

fn a_challenge_that_cancels_the_device_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let x = secret::<C>(9).to_be_bytes();
    let zero = C::scalar_from_be_bytes(&[0; 32]).unwrap();
    let minus_x = C::scalar_sub(&zero, &C::scalar_from_be_bytes(&x).unwrap());
    let y = ChallengeScalar::from_be_bytes(&C::scalar_to_be_bytes(&minus_x)).unwrap();
    let device = fixture.device(PIN);
    let login = device.begin_with(EphemeralScalar::from_be_bytes(&x).unwrap());
    let error = login.respond(&y).unwrap_err();
    assert!(matches!(error, DeviceError::Cancelled));
    assert_eq!(
        error.to_string(),
        "the server's challenge cancels the device's own scalar"
    );
}

fn challenges_and_first_messages_are_fresh<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN);
    let first = device.begin().unwrap();
    let second = device.begin().unwrap();
    assert_ne!(first.u(), second.u());
    let open = || verifier.open(device.claim(), today(), *first.u()).unwrap();
    let one = open();
    let other = open();
    assert_ne!(
        one.challenge().to_be_bytes(),
        other.challenge().to_be_bytes()
    );
    // An answer to one challenge does not answer the other.
    let v = first.respond(one.challenge()).unwrap();
    assert_eq!(verifier.finish_unproven(other, &v), LoginVerdict::BadPin);
}

fn token_and_pin_give_the_share_back<C: Curve>() {
    let identity = Identity::of_mpin_id(b"alice");
    let point = IdentityPoint::hash(SUITE, &identity);
    let share = || secret::<C>(1).client_share(&point);
    let pin = Pin::from_digits("0471").unwrap();
    let token = DeviceToken::extract(share(), &point, &pin).unwrap();
    let token = DeviceToken::<C>::from_compressed(&token.to_compressed()[..]).unwrap();
    assert_ne!(*token.to_compressed(), *share().to_compressed());
    let again = token.recombine(&point, &pin).unwrap();
    assert_eq!(*again.to_compressed(), *share().to_compressed());
    let other = token.recombine(&point, &Pin::new(472).unwrap()).unwrap();
    assert_ne!(*other.to_compressed(), *share().to_compressed());
    assert_eq!(format!("{token:?} {pin:?}"), "Token(..) Pin(..)");
}

fn a_pin_that_cancels_the_share_or_the_token_is_refused<C: Curve>() {
    let point = IdentityPoint::<C>::hash(SUITE, &Identity::of_mpin_id(b"alice"));
    let pin = |number| Pin::new(number).unwrap();
    // The share of the master secret 1.
    let share = || mpin::ClientShare::from_compressed(&point.to_compressed()).unwrap();

    assert!(DeviceToken::extract(share(), &point, &pin(1)).is_err());
    let token = DeviceToken::extract(share(), &point, &pin(3)).unwrap();
    token.recombine(&point, &pin(3)).unwrap();
    assert!(token.recombine(&point, &pin(2)).is_err());
}

fn a_device_key_must_be_the_one_that_the_login_was_made_for<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    // An ordinary device's key is the generator.
    let own = C::g2_to_compressed(&C::g2_generator());
    let other = *secret::<C>(9).server_share().to_compressed();

    for (key, pin, verdict) in [
        (own, PIN, LoginVerdict::Accepted),
        (own, PIN + 1, LoginVerdict::BadPin),
        (other, PIN, LoginVerdict::BadPin),
    ] {
        let key = MiraclDeviceKey::decode(mpin::Encoding::Compressed, &key).unwrap();
        let device = fixture.device(pin);
        let login = device.begin().unwrap();
        let pending = verifier.open(device.claim(), today(), *login.u()).unwrap();
        let v = login.respond(pending.challenge()).unwrap();
        assert_eq!(verifier.finish_for(pending, &v, &key), verdict);
    }
}

#[test]
fn a_claim_says_its_day() {
    let identity = Identity::of_mpin_id(b"alice");
    let claim: IdentityClaim = IdentityClaim::without_permit(SUITE, &identity);
    assert_eq!(claim.day(), None);
    let claim: IdentityClaim = IdentityClaim::with_permit(SUITE, &identity, today());
    assert_eq!(claim.day(), Some(today()));
}

#[test]
fn a_pin_is_four_to_eight_digits() {
    for good in ["0000", "1234", "00000000", "99999999"] {
        Pin::from_digits(good).unwrap();
    }
    for bad in ["", "123", "123456789", "12a4", "+123", "12 34", "１２３４"] {
        let error = Pin::from_digits(bad).unwrap_err();
        assert_eq!(error.to_string(), "a PIN is 4 to 8 decimal digits");
    }
    assert!(Pin::new(Pin::MAX + 1).is_err());
}
