//! Guards against regressions in the cost of a login.

use base::Hex;
use sql::harness::PostgresTraffic;
use test_support::instructions;

use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN};
use super::flow_helpers::{code_from_redirect, new_browser, request_form};
use crate::api::{BeginLoginRequest, PinPurpose};
use crate::{BrowserCookies, LoginContext, Result};

/// The verifier's part: the challenge, the signature, the proof of `x`, the pairings, and both commits on SQLite.
#[test]
#[ignore = "the guard runs it under valgrind"]
fn the_logins_that_are_counted() {
    let fixture = LoginFixture::on_sqlite();
    let phone = fixture.enrol(&fixture.invite("alice"));
    for _ in 0..instructions::ROUNDS {
        // The device's work is not counted, so the two calls are those of two logins.
        let answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
        let begin = BeginLoginRequest {
            device: phone.name.clone(),
            purpose: SIGN_IN,
            day: Some(fixture.login().today()),
            u: Hex(answer.v.0),
        };
        let finished = instructions::counted(|| {
            fixture
                .login()
                .begin_login(begin, &fixture.browser)
                .unwrap();
            fixture.finish(&answer)
        });
        assert!(finished.unwrap().session.is_some());
    }
}

/// Runs one decision, and adds its traffic without the read of the head. A busy verifier seldom makes that read.
fn decide<T>(
    fixture: &LoginFixture,
    traffic: &mut PostgresTraffic,
    work: impl FnOnce(&LoginContext<'_>) -> Result<T>,
) -> T {
    let login = fixture.login();
    traffic.record(|| work(&login)).unwrap()
}

#[test]
fn a_code_flow_takes_three_transactions_and_nine_round_trips() {
    let mut fixture = LoginFixture::on_postgres();
    fixture.settings.apps[0].refresh_tokens = true;
    let phone = fixture.enrol(&fixture.invite("alice"));
    let browser = new_browser();
    let form = request_form("shop", &[]);

    let mut flow = PostgresTraffic::default();
    let page = decide(&fixture, &mut flow, |login| {
        login.authorize(&form, &browser)
    })
    .url();
    let request = page.0.split_once("#request=").unwrap().1;
    decide(&fixture, &mut flow, |login| {
        login.describe_request(request, &browser)
    });
    decide(&fixture, &mut flow, |login| login.account(&browser));
    decide(&fixture, &mut flow, |login| {
        login.stored_permit(&phone.name, login.today())
    });

    // The device's answer belongs to a `begin` of its own, which is not counted.
    let purpose = PinPurpose::SignIn {
        request: Some(request.to_owned()),
    };
    let answer = fixture
        .answer_at(&browser, &phone, RIGHT_PIN, purpose.clone())
        .unwrap();
    let begin = BeginLoginRequest {
        device: phone.name.clone(),
        purpose,
        day: Some(fixture.login().today()),
        u: Hex(answer.v.0),
    };
    decide(&fixture, &mut flow, |login| {
        login.begin_login(begin, &browser)
    });
    let tested = decide(&fixture, &mut flow, |login| {
        login.count_answer(&answer, &browser)
    })
    .test_pin(&fixture.settings);
    let finished = decide(&fixture, &mut flow, |login| {
        login.conclude_login(&tested, &browser, true)
    });
    let code = code_from_redirect(&finished.accepted.redirect.unwrap()).unwrap();
    let mut tokens = decide(&fixture, &mut flow, |login| {
        login.exchange_code_as("shop", &code)
    });

    // A commit that did not wait for the disk would be one more statement.
    let expected = PostgresTraffic {
        transactions: 3,
        round_trips: 9,
        statements: 28,
    };
    assert_eq!(flow, expected);

    // A single sign-on and a refresh each find their row, lock and read, and then write.
    let signed_in = BrowserCookies {
        session: finished.session,
        ..browser
    };
    let mut sign_on = PostgresTraffic::default();
    let back = decide(&fixture, &mut sign_on, |login| {
        login.authorize(&form, &signed_in)
    });
    assert!(code_from_redirect(&back.url()).is_some());
    assert_eq!((sign_on.transactions, sign_on.round_trips), (1, 3));
    for _ in 0..2 {
        let mut refresh = PostgresTraffic::default();
        tokens = decide(&fixture, &mut refresh, |login| {
            login.request_refresh("shop", &tokens, "")
        });
        assert_eq!((refresh.transactions, refresh.round_trips), (1, 3));
    }
    assert_eq!(fixture.count_rows("event WHERE detail LIKE '2 times %'"), 1);
}

mod slow {
    use super::*;

    #[test]
    fn no_login_takes_three_percent_more_instructions_than_recorded() {
        instructions::assert_recorded_counts("the_logins_that_are_counted", &["pin-login"]);
    }
}
