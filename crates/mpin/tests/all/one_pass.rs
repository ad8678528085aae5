//! One-pass logins and their replay cache, on both backends.

use mpin::device::Device;
use mpin::server::{
    LoginError, LoginVerdict, MpinVerifier, OnePassLimits, PermitPolicy, ReplayCache,
};
use mpin::{Curve, OnePassLogin, Suite};

use crate::common::fixture::{MpinFixture, NOW, PIN};

on_both_backends!(
    the_right_pin_is_accepted_in_one_pass,
    the_right_pin_and_permit_are_accepted_in_one_pass,
    a_wrong_pin_is_its_own_result_in_one_pass,
    a_changed_message_or_time_spoils_a_one_pass_login,
    a_one_pass_login_outside_its_time_is_refused,
    a_one_pass_login_is_accepted_once,
    a_refused_one_pass_login_leaves_no_trace_in_the_cache,
    a_full_replay_cache_refuses_and_empties_with_time,
    a_day_is_asked_for_and_compared_with_the_clock,
);

const SUITE: Suite = Suite::Ro;

fn limits() -> OnePassLimits {
    OnePassLimits {
        max_age: 60,
        max_skew: 5,
        capacity: 100,
    }
}

fn one_pass<C: Curve>(
    device: &Device<C>,
    verifier: &MpinVerifier<C>,
) -> Result<LoginVerdict, LoginError> {
    let login = device.one_pass(NOW as u32, b"pay 10 to Bob").unwrap();
    verifier.one_pass(device.claim(), &login, NOW, &mut ReplayCache::new(limits()))
}

fn the_right_pin_is_accepted_in_one_pass<C: Curve>() {
    for suite in Suite::ALL {
        let fixture = MpinFixture::<C>::new(suite);
        let verifier = fixture.verifier(PermitPolicy::NotRequired);
        assert_eq!(
            one_pass(&fixture.device(PIN), &verifier).unwrap(),
            LoginVerdict::Accepted,
            "{suite}"
        );
    }
}

fn the_right_pin_and_permit_are_accepted_in_one_pass<C: Curve>() {
    for suite in Suite::ALL {
        let fixture = MpinFixture::<C>::new(suite);
        let verifier = fixture.verifier(PermitPolicy::Required);
        assert_eq!(
            one_pass(&fixture.device_with_permit(PIN), &verifier).unwrap(),
            LoginVerdict::Accepted,
            "{suite}"
        );
    }
}

fn a_wrong_pin_is_its_own_result_in_one_pass<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    assert_eq!(
        one_pass(&fixture.device(PIN + 1), &verifier).unwrap(),
        LoginVerdict::BadPin
    );
    assert_eq!(
        one_pass(&fixture.device_with_permit(PIN + 1), &verifier).unwrap(),
        LoginVerdict::BadPin
    );
}

fn a_changed_message_or_time_spoils_a_one_pass_login<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN);
    let mut cache = ReplayCache::new(limits());
    let mut decide = |change: fn(&mut OnePassLogin<C>)| {
        let mut login = device.one_pass(NOW as u32, b"pay 10 to Bob").unwrap();
        change(&mut login);
        let proven =
            verifier.one_pass(device.claim(), &login, NOW, &mut ReplayCache::new(limits()));
        let verdict = verifier
            .one_pass_unproven(device.claim(), &login, NOW, &mut cache)
            .unwrap();
        assert_eq!(
            matches!(proven, Err(LoginError::BadProof)),
            verdict == LoginVerdict::BadPin
        );
        verdict
    };
    assert_eq!(decide(|_| {}), LoginVerdict::Accepted);
    assert_eq!(
        decide(|login| login.message = b"pay 99 to Eve".to_vec()),
        LoginVerdict::BadPin
    );
    assert_eq!(decide(|login| login.time += 1), LoginVerdict::BadPin);
    assert_eq!(decide(|login| login.u = login.v), LoginVerdict::BadPin);
}

fn a_one_pass_login_outside_its_time_is_refused<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN);
    let at = |now: u64| {
        let login = device.one_pass(NOW as u32, b"").unwrap();
        verifier.one_pass(device.claim(), &login, now, &mut ReplayCache::new(limits()))
    };
    assert_eq!(at(NOW + 60).unwrap(), LoginVerdict::Accepted);
    assert_eq!(at(NOW - 5).unwrap(), LoginVerdict::Accepted);
    let error = at(NOW + 61).unwrap_err();
    assert!(matches!(error, LoginError::TooOld { by: 1 }));
    assert_eq!(error.to_string(), "the sign-in is 1 second too old");
    let error = at(NOW - 7).unwrap_err();
    assert!(matches!(error, LoginError::TooEarly { by: 2 }));
    assert_eq!(
        error.remedy(),
        Some("correct the device's clock and sign in again")
    );
}

fn a_one_pass_login_is_accepted_once<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN);
    let mut cache = ReplayCache::new(limits());
    let login = device.one_pass(NOW as u32, b"pay").unwrap();
    let mut decide =
        |login: &OnePassLogin<C>, now| verifier.one_pass(device.claim(), login, now, &mut cache);
    assert_eq!(decide(&login, NOW).unwrap(), LoginVerdict::Accepted);
    let error = decide(&login, NOW + 59).unwrap_err();
    assert!(matches!(error, LoginError::Replayed));
    assert_eq!(error.to_string(), "the sign-in has already been used");
    let next = device.one_pass(NOW as u32, b"pay").unwrap();
    assert_eq!(decide(&next, NOW).unwrap(), LoginVerdict::Accepted);
}

fn a_refused_one_pass_login_leaves_no_trace_in_the_cache<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN + 1);
    let mut cache = ReplayCache::new(limits());
    let login = device.one_pass(NOW as u32, b"").unwrap();
    for _ in 0..2 {
        let outcome = verifier
            .one_pass(device.claim(), &login, NOW, &mut cache)
            .unwrap();
        assert_eq!(outcome, LoginVerdict::BadPin);
    }
    assert!(cache.is_empty());
}

fn a_full_replay_cache_refuses_and_empties_with_time<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN);
    let mut cache = ReplayCache::new(OnePassLimits {
        capacity: 1,
        ..limits()
    });
    let mut decide = |now: u64| {
        let login = device.one_pass(now as u32, b"").unwrap();
        verifier.one_pass(device.claim(), &login, now, &mut cache)
    };
    assert_eq!(decide(NOW).unwrap(), LoginVerdict::Accepted);
    let error = decide(NOW + 1).unwrap_err();
    assert!(matches!(error, LoginError::CacheFull));
    assert_eq!(
        error.to_string(),
        "too many sign-ins at once: the replay cache is full"
    );
    assert_eq!(decide(NOW + 61).unwrap(), LoginVerdict::Accepted);
    assert_eq!(cache.len(), 1);
}

fn a_day_is_asked_for_and_compared_with_the_clock<C: Curve>() {
    let fixture = MpinFixture::<C>::new(SUITE);
    let verifier = fixture.verifier(PermitPolicy::Required);
    let error = one_pass(&fixture.device(PIN), &verifier).unwrap_err();
    assert!(matches!(error, LoginError::PermitRequired));
    let device = fixture.device_with_permit(PIN);
    let login = device.one_pass(NOW as u32, b"").unwrap();
    let tomorrow = NOW + 86_400;
    let mut cache = ReplayCache::new(limits());
    let error = verifier
        .one_pass(device.claim(), &login, tomorrow, &mut cache)
        .unwrap_err();
    assert!(matches!(error, LoginError::WrongDay { .. }));
}
