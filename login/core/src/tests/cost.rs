//! Guards against regressions in the cost of a login.

use base::Hex;
use sql::harness::Traffic;
use test_support::instructions;

use super::site::{code_at, new_browser, request_form};
use super::world::{RIGHT, SIGN_IN, World};
use crate::api::{Begin, Purpose};
use crate::{Browser, Login, Result};

/// The verifier's part: the challenge, the signature, the proof of `x`, the pairings, and both commits on SQLite.
#[test]
#[ignore = "the guard runs it under valgrind"]
fn the_logins_that_are_counted() {
    let world = World::on_sqlite();
    let phone = world.enrol(&world.invite("alice"));
    for _ in 0..instructions::ROUNDS {
        // The device's work is not counted, so the two calls are those of two logins.
        let answer = world.answer(&phone, RIGHT, SIGN_IN).unwrap();
        let begin = Begin {
            device: phone.name.clone(),
            purpose: SIGN_IN,
            day: Some(world.login().today()),
            u: Hex(answer.v.0),
        };
        let finished = instructions::counted(|| {
            world.login().begin(begin, &world.browser).unwrap();
            world.finish(&answer)
        });
        assert!(finished.unwrap().session.is_some());
    }
}

/// Runs one decision, and adds its traffic without the read of the head. A busy verifier seldom makes that read.
fn decide<T>(
    world: &World,
    traffic: &mut Traffic,
    work: impl FnOnce(&Login<'_>) -> Result<T>,
) -> T {
    let login = world.login();
    traffic.record(|| work(&login)).unwrap()
}

#[test]
fn a_code_flow_takes_three_transactions_and_nine_round_trips() {
    let mut world = World::on_postgres();
    world.settings.apps[0].refresh_tokens = true;
    let phone = world.enrol(&world.invite("alice"));
    let browser = new_browser();
    let form = request_form("shop", &[]);

    let mut flow = Traffic::default();
    let page = decide(&world, &mut flow, |login| login.authorize(&form, &browser)).url();
    let request = page.0.split_once("#request=").unwrap().1;
    decide(&world, &mut flow, |login| login.asked(request, &browser));
    decide(&world, &mut flow, |login| login.account(&browser));
    decide(&world, &mut flow, |login| {
        login.permit(&phone.name, login.today())
    });

    // The device's answer belongs to a `begin` of its own, which is not counted.
    let purpose = Purpose::SignIn {
        request: Some(request.to_owned()),
    };
    let answer = world
        .answer_at(&browser, &phone, RIGHT, purpose.clone())
        .unwrap();
    let begin = Begin {
        device: phone.name.clone(),
        purpose,
        day: Some(world.login().today()),
        u: Hex(answer.v.0),
    };
    decide(&world, &mut flow, |login| login.begin(begin, &browser));
    let tested =
        decide(&world, &mut flow, |login| login.count(&answer, &browser)).test(&world.settings);
    let finished = decide(&world, &mut flow, |login| {
        login.conclude(&tested, &browser, true)
    });
    let code = code_at(&finished.accepted.redirect.unwrap()).unwrap();
    let mut tokens = decide(&world, &mut flow, |login| login.buy("shop", &code));

    // A commit that did not wait for the disk would be one more statement.
    let expected = Traffic {
        transactions: 3,
        round_trips: 9,
        statements: 28,
    };
    assert_eq!(flow, expected);

    // A single sign-on and a refresh each find their row, lock and read, and then write.
    let signed_in = Browser {
        session: finished.session,
        ..browser
    };
    let mut sign_on = Traffic::default();
    let back = decide(&world, &mut sign_on, |login| {
        login.authorize(&form, &signed_in)
    });
    assert!(code_at(&back.url()).is_some());
    assert_eq!((sign_on.transactions, sign_on.round_trips), (1, 3));
    for _ in 0..2 {
        let mut refresh = Traffic::default();
        tokens = decide(&world, &mut refresh, |login| {
            login.renew("shop", &tokens, "")
        });
        assert_eq!((refresh.transactions, refresh.round_trips), (1, 3));
    }
    assert_eq!(world.count("event WHERE detail LIKE '2 times %'"), 1);
}

mod slow {
    use super::*;

    #[test]
    fn no_login_takes_three_percent_more_instructions_than_recorded() {
        instructions::guard("the_logins_that_are_counted", &["pin-login"]);
    }
}
