//! Two servers decide a login together, and one of them may be dishonest.

use std::cell::Cell;

use mpin::device::{DatedPermit, Device, LoginFactors};
use mpin::group::LagrangeWeight;
use mpin::server::{LoginError, LoginVerdict, PermitPolicy};
use mpin::two_servers::{
    ChallengedLogin, CountedLogin, ServerPosition, TwoServerVerifier, UncountedLogin,
};
use mpin::{
    Blst, ChallengeScalar, Curve, Day, DecodeError, Identity, KnowledgeProof, LoginPoint,
    MasterSecret, Pin, Suite,
};

use crate::common::fixture::{MpinFixture, PIN, device, permit, today, token};
use crate::common::{plus_small_order, secret};

const PLACES: [ServerPosition; 2] = [ServerPosition::First, ServerPosition::Second];

fn servers(fixture: &MpinFixture<Blst>) -> [TwoServerVerifier; 2] {
    [0, 1].map(|at| {
        let share = fixture.issuers[at].server_share();
        TwoServerVerifier::new(PLACES[at], share, PermitPolicy::NotRequired)
    })
}

fn challenged<'s>(
    servers: [&'s TwoServerVerifier; 2],
    device: &Device,
    u: LoginPoint,
) -> [ChallengedLogin<'s>; 2] {
    let [(one, ones), (two, twos)] =
        servers.map(|server| server.open(device.claim(), today(), u).unwrap());
    [one.join(&twos), two.join(&ones)]
}

/// The device answers the first server's challenge.
fn answered<'s>(servers: [&'s TwoServerVerifier; 2], device: &Device) -> [UncountedLogin<'s>; 2] {
    let pass = device.begin().unwrap();
    let logins = challenged(servers, device, *pass.u());
    let y = logins[0].challenge().to_be_bytes();
    let proof = pass.proof(&y);
    let v = pass.respond(logins[0].challenge()).unwrap();
    logins.map(|login| login.check(v, &proof, &y).unwrap())
}

fn count(login: UncountedLogin<'_>) -> (CountedLogin, [u8; 48]) {
    login.count(|| Ok::<_, LoginError>(())).unwrap()
}

fn verdicts_of([one, two]: [UncountedLogin<'_>; 2]) -> [LoginVerdict; 2] {
    let [(one, ones), (two, twos)] = [one, two].map(count);
    let [(one, ones), (two, twos)] = [one.confirm(&twos), two.confirm(&ones)].map(Result::unwrap);
    [one.finish(&twos), two.finish(&ones)]
}

fn verdicts(servers: [&TwoServerVerifier; 2], device: &Device) -> [LoginVerdict; 2] {
    verdicts_of(answered(servers, device))
}

/// Alice with her PIN, and the login at the honest server, which is each of the two in turn.
fn against_each_honest_server(
    attack: impl Fn(&MpinFixture<Blst>, &TwoServerVerifier, ServerPosition),
) {
    let alice = MpinFixture::new(Suite::Ro);
    let [first, second] = servers(&alice);
    attack(&alice, &first, ServerPosition::Second);
    attack(&alice, &second, ServerPosition::First);
}

/// The real share of the dishonest server.
fn own_server(alice: &MpinFixture<Blst>, place: ServerPosition) -> TwoServerVerifier {
    let [first, second] = servers(alice);
    match place {
        ServerPosition::First => first,
        ServerPosition::Second => second,
    }
}

#[test]
fn both_servers_accept_the_right_pin_and_no_other() {
    for suite in Suite::ALL {
        let alice = MpinFixture::new(suite);
        let servers = servers(&alice);
        for (device, verdict) in [
            (alice.device(PIN), LoginVerdict::Accepted),
            (alice.device_with_permit(PIN), LoginVerdict::Accepted),
            (alice.device(PIN + 1), LoginVerdict::BadPin),
            (alice.device_with_permit(PIN - 1), LoginVerdict::BadPin),
        ] {
            assert_eq!(verdicts(servers.each_ref(), &device), [verdict; 2]);
        }
    }
}

#[test]
fn any_two_parties_of_three_decide_a_login() {
    let master = secret::<Blst>(7);
    let identity = Identity::of_mpin_id(b"alice");
    let parts = master.deal(&LagrangeWeight::one(), 2, 3).unwrap().values;
    let token = token(Suite::Ro, &identity, &[master], PIN);
    let server = |own: u8, other| {
        let share = parts[usize::from(own.max(1)) - 1].server_share();
        TwoServerVerifier::in_group(own, other, &share, PermitPolicy::NotRequired)
    };
    for (one, two) in [(1, 2), (3, 1), (2, 3)] {
        let servers = [server(one, two), server(two, one)].map(Option::unwrap);
        for (pin, verdict) in [
            (PIN, LoginVerdict::Accepted),
            (PIN + 1, LoginVerdict::BadPin),
        ] {
            let device = device(Suite::Ro, &identity, &token, pin);
            assert_eq!(verdicts(servers.each_ref(), &device), [verdict; 2]);
        }
    }
    assert!(server(2, 2).is_none() && server(0, 1).is_none() && server(1, 0).is_none());
}

#[test]
fn each_server_holds_a_login_to_its_own_policy_and_day() {
    let alice = MpinFixture::<Blst>::new(Suite::Ro);
    let share = alice.issuers[1].server_share();
    let strict = TwoServerVerifier::new(ServerPosition::Second, share, PermitPolicy::Required);
    let day = Day::new(today().number() - 1);
    let factors = LoginFactors {
        suite: alice.suite,
        identity: &alice.identity,
        token: &alice.token,
        pin: &Pin::new(PIN).unwrap(),
    };
    let permit = &permit(alice.suite, &alice.identity, day, &alice.issuers);
    let late = Device::with_permit(&factors, &DatedPermit { day, permit }).unwrap();
    for (device, said) in [
        (alice.device(PIN), "a time permit is required"),
        (late, "but today is day"),
    ] {
        let refused = strict.open(device.claim(), today(), *device.begin().unwrap().u());
        assert!(refused.unwrap_err().to_string().contains(said));
    }
}

#[test]
fn a_server_says_nothing_about_a_pin_until_it_has_stored_the_attempt() {
    let alice = MpinFixture::new(Suite::Ro);
    let servers = servers(&alice);
    let asked = Cell::new(0);
    for login in answered(servers.each_ref(), &alice.device(PIN)) {
        let locked = || {
            asked.set(asked.get() + 1);
            Err(Box::<dyn std::error::Error>::from("locked"))
        };
        assert_eq!(login.count(locked).unwrap_err().to_string(), "locked");
    }
    assert_eq!(asked.get(), 2);
}

#[test]
fn a_server_without_its_share_or_in_the_wrong_place_is_not_believed() {
    against_each_honest_server(|alice, honest, place| {
        let share = MasterSecret::random().unwrap().server_share();
        let without = TwoServerVerifier::new(place, share, PermitPolicy::NotRequired);
        let verdict = verdicts([honest, &without], &alice.device(PIN));
        assert_eq!(verdict, [LoginVerdict::BadPin; 2]);
        assert_eq!(
            verdicts([honest, honest], &alice.device(PIN)),
            [LoginVerdict::BadPin; 2]
        );
    });
}

#[test]
fn a_dishonest_server_cannot_send_infinity_or_a_point_outside_the_group() {
    against_each_honest_server(|alice, honest, place| {
        let own = own_server(alice, place);
        let counted = || {
            let [login, _] = answered([honest, &own], &alice.device(PIN + 1));
            count(login)
        };
        let mut infinity = [0; 48];
        infinity[0] = 0xc0;
        let refused = counted().0.confirm(&infinity).unwrap_err();
        assert!(refused.to_string().contains("infinity"), "{refused}");
        let (login, point) = counted();
        let refused = login.confirm(&plus_small_order(&point)).unwrap_err();
        assert_eq!(refused, DecodeError::NotInSubgroup);
    });
}

#[test]
fn a_dishonest_server_gains_nothing_by_echoing_or_replaying() {
    against_each_honest_server(|alice, honest, place| {
        let own = own_server(alice, place);
        let counted = |pin| answered([honest, &own], &alice.device(pin)).map(count);
        let [(login, point), _] = counted(PIN + 1);
        let (login, mac) = login.confirm(&point).unwrap();
        assert_eq!(login.finish(&mac), LoginVerdict::BadPin);

        // What it sent when Alice logged in, and her own answer with it.
        let device = alice.device(PIN);
        let pass = device.begin().unwrap();
        let u = *pass.u();
        let proof = pass.proof(b"id");
        let [(honests, nonce), (owns, own_nonce)] =
            [honest, &own].map(|server| server.open(device.claim(), today(), u).unwrap());
        let logins = [honests.join(&own_nonce), owns.join(&nonce)];
        let v = pass.respond(logins[0].challenge()).unwrap();
        let [(first, point), (second, own_point)] =
            logins.map(|login| count(login.check(v, &proof, b"id").unwrap()));
        let own_mac = second.confirm(&point).unwrap().1;
        let verdict = first.confirm(&own_point).unwrap().0.finish(&own_mac);
        assert_eq!(verdict, LoginVerdict::Accepted);

        let again = honest.open(device.claim(), today(), u).unwrap().0;
        let again = count(again.join(&own_nonce).check(v, &proof, b"id").unwrap()).0;
        let verdict = again.confirm(&own_point).unwrap().0.finish(&own_mac);
        assert_eq!(verdict, LoginVerdict::BadPin);
    });
}

#[test]
fn a_dishonest_server_with_a_stolen_token_learns_one_verdict_for_each_attempt() {
    against_each_honest_server(|alice, honest, place| {
        // He wants to see whether a second guess would have fitted the honest server's MAC.
        let own = own_server(alice, place);
        let wrong = alice.device(PIN + 1);
        let right = alice.device(PIN);
        let x = || mpin::device::EphemeralScalar::from_be_bytes(&[7; 32]).unwrap();
        let guess = wrong.begin_with(x());
        let second_guess = right.begin_with(x());
        let proof = guess.proof(b"id");
        let [login, owns] = challenged([honest, &own], &wrong, *guess.u());
        let [v, better] = [guess, second_guess].map(|one| one.respond(login.challenge()).unwrap());
        let logins = [(login, v), (owns, better)];
        let logins = logins.map(|(login, v)| login.check(v, &proof, b"id").unwrap());
        assert_eq!(verdicts_of(logins), [LoginVerdict::BadPin; 2]);
    });
}

#[test]
fn a_dishonest_server_cannot_guess_under_another_name() {
    against_each_honest_server(|alice, honest, place| {
        let own = own_server(alice, place);
        let identity = Identity::of_mpin_id(b"bob");
        let bob = token(alice.suite, &identity, &alice.issuers, 7);
        let bob = device(alice.suite, &identity, &bob, 7);
        let attacker = alice.device(PIN);
        // `U` and the proof are made for Alice's base, and the honest server would count for Bob.
        let pass = attacker.begin().unwrap();
        let [login, _] = challenged([honest, &own], &bob, *pass.u());
        let proof: KnowledgeProof = pass.proof(b"id");
        let v = pass.respond(login.challenge()).unwrap();
        let refused = login.check(v, &proof, b"id");
        assert!(matches!(refused, Err(LoginError::BadProof)));
    });
}

#[test]
fn a_dishonest_server_cannot_choose_the_challenge() {
    against_each_honest_server(|alice, honest, _| {
        let device = alice.device(PIN);
        let u = *device.begin().unwrap().u();
        let y = |u| {
            let opened = honest.open(device.claim(), today(), u).unwrap().0;
            opened.join(&[0; 32]).challenge().to_be_bytes()
        };
        let seen = y(u);
        assert_ne!(y(u), seen);
        // So `U = -y * B`, which would make `W` zero, meets another `y`.
        let minus = Blst::scalar_sub(
            &Blst::scalar_from_be_bytes(&[0; 32]).unwrap(),
            &Blst::scalar_from_be_bytes(&seen).unwrap(),
        );
        let x = mpin::device::EphemeralScalar::from_be_bytes(&Blst::scalar_to_be_bytes(&minus))
            .unwrap();
        let pass = device.begin_with(x);
        assert_ne!(y(*pass.u()), seen);
        assert!(
            pass.respond(&ChallengeScalar::from_be_bytes(&seen).unwrap())
                .is_err()
        );
    });
}
