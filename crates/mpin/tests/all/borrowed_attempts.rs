//! Bob has stolen Alice's token, and tests her PIN through logins of his own. The proof of `x` stops him.

use mpin::device::{Device, EphemeralScalar};
use mpin::server::{LoginError, LoginVerdict, OnePassLimits, PermitPolicy, ReplayCache};
use mpin::{
    ChallengeScalar, Curve, Identity, IdentityPoint, KnowledgeProof, LoginPoint, Pin, Suite,
};

use crate::common::fixture::{MpinFixture, NOW, PIN, device, today, token};

on_both_backends!(
    a_borrowed_try_tests_a_pin_unless_the_proof_is_checked,
    a_proof_fits_one_identity_day_u_and_login,
    the_right_pin_gets_no_verdict_with_the_proof_of_another_login,
    a_one_pass_login_needs_its_own_proof,
    the_proof_is_pinned,
);

fn bob<C: Curve>(alice: &MpinFixture<C>) -> Device<C> {
    let identity = Identity::of_mpin_id(b"bob");
    device(
        alice.suite,
        &identity,
        &token(alice.suite, &identity, &alice.issuers, 7),
        7,
    )
}

fn plus<C: Curve>(point: &LoginPoint<C>, other: &C::G1) -> LoginPoint<C> {
    let point = C::g1_from_compressed(&point.to_compressed()).unwrap();
    LoginPoint::from_compressed(&C::g1_to_compressed(&C::g1_add(&point, other))).unwrap()
}

fn a_borrowed_try_tests_a_pin_unless_the_proof_is_checked<C: Curve>() {
    for suite in Suite::ALL {
        let alice = MpinFixture::<C>::new(suite);
        let bob = bob(&alice);
        let verifier = alice.verifier(PermitPolicy::NotRequired);
        let a = IdentityPoint::<C>::hash(suite, &alice.identity);
        for (guess, verdict) in [
            (PIN, LoginVerdict::Accepted),
            (PIN + 1, LoginVerdict::BadPin),
        ] {
            let key = alice
                .token
                .recombine(&a, &Pin::new(guess).unwrap())
                .unwrap();
            let key = C::g1_from_compressed(&key.to_compressed()).unwrap();
            let pass = bob.begin().unwrap();
            let u = plus(
                pass.u(),
                &C::g1_from_compressed(&a.to_compressed()).unwrap(),
            );
            let pending = verifier.open(bob.claim(), today(), u).unwrap();
            let refusal = pending.check_proof(&pass.proof(b"login"), b"login");
            assert!(matches!(refusal, Err(LoginError::BadProof)), "{suite}");
            let v = plus(
                &pass.respond(pending.challenge()).unwrap(),
                &C::g1_neg(&key),
            );
            assert_eq!(verifier.finish_unproven(pending, &v), verdict, "{suite}");
        }
    }
}

fn a_proof_fits_one_identity_day_u_and_login<C: Curve>() {
    let fixture = MpinFixture::<C>::new(Suite::Ro);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device_with_permit(PIN + 1);
    let pass = device.begin().unwrap();
    let other = device.begin().unwrap();
    let proof = KnowledgeProof::from_bytes(&pass.proof(b"login").to_bytes()).unwrap();
    let fits = |claimed: &Device<C>, u: &LoginPoint<C>, login: &[u8]| {
        let pending = verifier.open_with(
            claimed.claim(),
            today(),
            *u,
            ChallengeScalar::random().unwrap(),
        );
        pending.unwrap().check_proof(&proof, login).is_ok()
    };
    assert!(fits(&device, pass.u(), b"login"), "whatever the PIN");
    assert!(!fits(&device, pass.u(), b"another"));
    assert!(!fits(&device, other.u(), b"login"));
    assert!(!fits(&fixture.device(PIN), pass.u(), b"login"));
    assert!(!fits(&bob(&fixture), pass.u(), b"login"));
}

fn the_right_pin_gets_no_verdict_with_the_proof_of_another_login<C: Curve>() {
    let fixture = MpinFixture::<C>::new(Suite::Ro);
    let verifier = fixture.verifier(PermitPolicy::NotRequired);
    let device = fixture.device(PIN);
    let finish = |proven: &[u8]| {
        let pass = device.begin().unwrap();
        let proof = pass.proof(proven);
        let pending = verifier.open(device.claim(), today(), *pass.u()).unwrap();
        let v = pass.respond(pending.challenge()).unwrap();
        verifier.finish(pending, &v, &proof, b"login")
    };
    assert_eq!(finish(b"login").unwrap(), LoginVerdict::Accepted);
    assert!(matches!(finish(b"another"), Err(LoginError::BadProof)));
}

fn a_one_pass_login_needs_its_own_proof<C: Curve>() {
    let alice = MpinFixture::<C>::new(Suite::Ro);
    let bob = bob(&alice);
    let verifier = alice.verifier(PermitPolicy::NotRequired);
    let a = IdentityPoint::<C>::hash(Suite::Ro, &alice.identity).to_compressed();
    let cache = || {
        ReplayCache::new(OnePassLimits {
            max_age: 60,
            max_skew: 5,
            capacity: 1,
        })
    };
    let refusal = |login| {
        verifier
            .one_pass(bob.claim(), &login, NOW, &mut cache())
            .unwrap_err()
            .to_string()
    };
    let honest = || bob.one_pass(NOW as u32, b"pay").unwrap();

    let mut borrowed = honest();
    borrowed.u = plus(&borrowed.u, &C::g1_from_compressed(&a).unwrap());
    assert_eq!(
        refusal(borrowed),
        "the proof of knowledge of the device's scalar x is not valid for this sign-in"
    );
    let mut bare = honest();
    bare.proof = None;
    let unproven = verifier.one_pass_unproven(bob.claim(), &bare, NOW, &mut cache());
    assert_eq!(unproven.unwrap(), LoginVerdict::Accepted);
    assert_eq!(
        refusal(bare),
        "the sign-in has no proof of knowledge of the device's scalar x"
    );
}

fn the_proof_is_pinned<C: Curve>() {
    let fixture = MpinFixture::<C>::new(Suite::Ro);
    let x = || EphemeralScalar::from_be_bytes(&[1; 32]).unwrap();
    let device = fixture.device_with_permit(PIN);
    let proofs = [
        device.begin_with(x()).proof(b"login"),
        device.one_pass_with(x(), 1, b"pay").unwrap().proof.unwrap(),
    ];
    assert_eq!(
        proofs.map(|proof| hex::encode(proof.to_bytes())),
        [
            "36e194dee42bfd813ebce5cda6a66974625026cc46e4c383911d62a4c7b8e75d19f1bd367247723fd4ed8636ecd615fe4f7ee7be4286de445143372af50b72de",
            "5f126c4aaf489c3142f5b8b4adc3d6fba338807ccdd9c4c64a0f451c7404c4ad46d029062d5ff0aa685838b3ea88426df7283f58376afced18fd90bd28477000"
        ]
    );
}
