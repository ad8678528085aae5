//! Which requests are retried, how often and when.

use std::time::{Duration, Instant};

use base::ExitKind;
use client::{Client, DtaError, DtaSelection};
use wire::{Problem, ProblemType};

use crate::server::{InjectedFailure, TestDta, TestDtaSetup};
use crate::{ALICE, CustomerFixture, dta_error};

/// A D-TA that fails once with each of `failures`, and a client that makes up to three attempts.
async fn world(failures: Vec<InjectedFailure>) -> (CustomerFixture, TestDta, Client) {
    let customer = CustomerFixture::new();
    let alpha = customer.dta(TestDtaSetup::named("alpha")).await;
    let config = customer
        .config(&[&alpha])
        .replace("attempts = 1", "attempts = 3");
    let client = customer.try_client(&config).unwrap();
    // After this call, the client knows the D-TA's response key.
    client.server_share(None, DtaSelection::All).await.unwrap();
    alpha.fail_next(failures);
    (customer, alpha, client)
}

fn busy() -> Problem {
    Problem::new(ProblemType::Overloaded, "too much at once")
}

#[tokio::test]
async fn a_request_without_an_answer_is_made_again_each_time_with_a_nonce_of_its_own() {
    for failures in [
        vec![InjectedFailure::HangUp, InjectedFailure::HangUp],
        vec![
            InjectedFailure::Signed(busy()),
            InjectedFailure::Unsigned(busy()),
        ],
        vec![InjectedFailure::Page(502), InjectedFailure::HangUp],
    ] {
        let (_customer, alpha, client) = world(failures).await;
        let before = alpha.calls();
        // A nonce that was used before would be refused.
        client
            .client_share(&ALICE, None, DtaSelection::All)
            .await
            .unwrap();
        assert_eq!(alpha.calls() - before, 3);
    }
}

#[tokio::test]
async fn attempts_end_and_the_last_failure_is_told_with_the_name_of_the_d_ta() {
    let (_customer, alpha, client) = world(vec![InjectedFailure::Signed(busy()); 4]).await;
    let before = alpha.calls();
    let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
    assert_eq!(error.to_string(), "overloaded: too much at once");
    assert_eq!(alpha.calls() - before, 3);
}

#[tokio::test]
async fn a_used_up_allowance_does_not_keep_a_new_client_from_the_response_key() {
    let used_up = Problem::new(ProblemType::RateLimited, "too fast").with_retry_after(3_600);
    let (customer, alpha, _) = world(vec![InjectedFailure::Signed(used_up)]).await;
    let client = customer.client(&[&alpha]);
    client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_balancers_error_page_is_an_outage_and_a_page_that_claims_success_is_not() {
    let (customer, alpha, _) = world(Vec::new()).await;
    let client = customer.client(&[&alpha]);
    client.server_share(None, DtaSelection::All).await.unwrap();

    for (status, exit, remedy) in [
        (502, ExitKind::Failed, "try again later"),
        (429, ExitKind::Failed, "try again later"),
        (403, ExitKind::Refused, "whether a firewall"),
        (200, ExitKind::Refused, "do not use the reply"),
    ] {
        alpha.fail_next(vec![InjectedFailure::Page(status)]);
        let error = client
            .server_share(None, DtaSelection::All)
            .await
            .unwrap_err();
        let shown = client::failure::from_client_error(error);
        assert_eq!(shown.exit(), exit, "{status}");
        assert!(shown.remedy().unwrap().contains(remedy), "{status}");
    }
}

#[tokio::test]
async fn a_refusal_is_never_repeated() {
    for kind in [
        ProblemType::Suspended,
        ProblemType::Revoked,
        ProblemType::Sealed,
    ] {
        let refusal = Problem::new(kind, "no");
        let (_customer, alpha, client) = world(vec![InjectedFailure::Signed(refusal)]).await;
        let before = alpha.calls();
        dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
        assert_eq!(alpha.calls() - before, 1, "{kind:?}");
    }
}

#[tokio::test]
async fn a_time_that_the_d_ta_names_is_waited_for_and_one_beyond_the_deadline_is_not() {
    let too_fast = |seconds| {
        let problem = Problem::new(ProblemType::RateLimited, "too fast");
        InjectedFailure::Signed(problem.with_retry_after(seconds))
    };
    let (_customer, _alpha, client) = world(vec![too_fast(2)]).await;
    let begun = Instant::now();
    client
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap();
    assert!(begun.elapsed() >= Duration::from_secs(2));

    let (_customer, alpha, client) = world(vec![too_fast(3_600)]).await;
    let before = alpha.calls();
    let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
    assert!(matches!(error, DtaError::Refused(_)), "{error:?}");
    assert_eq!(alpha.calls() - before, 1);
}

#[tokio::test]
async fn lifting_is_not_repeated_when_it_may_have_been_done() {
    let (_customer, alpha, client) = world(vec![InjectedFailure::HangUp]).await;
    let before = alpha.calls();
    let answers = client.lift(&ALICE, DtaSelection::All).await.unwrap();
    let error = answers.into_iter().next().unwrap().1.unwrap_err();
    assert!(matches!(dta_error::<()>(Err(error)), DtaError::Http(_)));
    assert_eq!(alpha.calls() - before, 1);
}
