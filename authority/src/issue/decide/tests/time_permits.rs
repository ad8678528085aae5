//! Tests decisions on time permits, including changes before the last chunk.

use super::*;

#[test]
fn permits_are_given_for_the_days_of_the_policy_and_in_bounded_numbers() {
    let open = DecisionFixture::new(StateFixture::new());
    let issued = open.issued(ApiCall::TimePermits, &permits(2, "2026-11-20", 2));
    let chunk = PermitChunk::parse(&issued.body).unwrap();
    assert_eq!(chunk.permits.len(), 4);
    let AuditEvent::TimePermits {
        identities, days, ..
    } = issued.event
    else {
        panic!()
    };
    assert_eq!((identities.len(), days), (2, 2));

    let (kind, detail, event) = open.refusal(ApiCall::TimePermits, &permits(1, "2026-11-22", 1));
    let expected = "time permits are available for 2026-11-20 to 2026-11-21 (UTC)";
    assert_eq!((kind, detail.as_str()), (ProblemType::WrongDay, expected));
    let AuditEvent::Refused { request, .. } = event else {
        panic!("{event:?}")
    };
    assert_eq!(
        request.key.as_deref(),
        Some("k1"),
        "it is known which key was meant"
    );
}

#[test]
fn what_a_new_policy_and_midnight_take_away_is_refused_from_the_next_chunk_on() {
    let mut fixture = StateFixture::new();
    let acme = "acme".parse().unwrap();
    let policies = [
        CustomerPolicy::default(),
        CustomerPolicy {
            operations: [PolicyOperation::ClientShare].into(),
            ..CustomerPolicy::default()
        },
        CustomerPolicy {
            require_sealed: [PolicyOperation::TimePermit].into(),
            ..CustomerPolicy::default()
        },
        CustomerPolicy {
            permit_window_days: PermitWindow::new(1).unwrap(),
            ..CustomerPolicy::default()
        },
    ];
    let [whole, others @ ..] = policies.map(|policy| {
        fixture.change_registry(|state, key| state.set_policy(key, &acme, policy).unwrap());
        fixture.registry()
    });
    let mut open = DecisionFixture::new(fixture);
    open.keyring.apply_change(&whole).unwrap();
    let RequestDecision::Permits(order) =
        open.ask(ApiCall::TimePermits, &permits(300, "2026-11-20", 2))
    else {
        panic!("no permits")
    };
    let refused = |open: &DecisionFixture, now| {
        order
            .compute_chunk(1, &open.keyring, now)
            .err()
            .map(|e| e.kind())
    };
    assert_eq!(refused(&open, NOW), None);
    assert_eq!(refused(&open, NOW + 86_400), Some(ProblemType::WrongDay));
    let expected = [
        ProblemType::NotPermitted,
        ProblemType::RecipientRequired,
        ProblemType::WrongDay,
    ];
    for (registry, kind) in others.into_iter().zip(expected) {
        open.keyring.apply_change(&registry).unwrap();
        assert_eq!(refused(&open, NOW), Some(kind));
    }
    open.keyring.apply_change(&whole).unwrap();
    assert_eq!(refused(&open, NOW), None);
}

#[test]
fn a_wider_window_and_a_smaller_batch_of_the_policy_hold() {
    let mut fixture = StateFixture::new();
    let acme = "acme".parse().unwrap();
    let policy = CustomerPolicy {
        permit_window_days: PermitWindow::new(31).unwrap(),
        max_batch: 31,
        ..CustomerPolicy::default()
    };
    fixture.change_registry(|state, key| state.set_policy(key, &acme, policy).unwrap());
    let open = DecisionFixture::new(fixture);
    open.issued(ApiCall::TimePermits, &permits(1, "2026-11-20", 31));
    let (kind, detail, _) = open.refusal(ApiCall::TimePermits, &permits(32, "2026-11-20", 1));
    let expected = "32 time permits requested; the limit is 31 per request";
    assert_eq!((kind, detail.as_str()), (ProblemType::TooLarge, expected));
}

#[test]
fn a_rate_counts_permits_one_by_one_and_its_refusals_are_signed_and_not_logged() {
    let mut fixture = StateFixture::new();
    let acme = "acme".parse().unwrap();
    let mut policy = CustomerPolicy::default();
    let rate = PolicyRateLimit::new(60, 5).unwrap();
    policy.rates.insert(PolicyOperation::TimePermit, rate);
    fixture.change_registry(|state, key| state.set_policy(key, &acme, policy).unwrap());
    let mut open = DecisionFixture::new(fixture);
    open.issued(ApiCall::TimePermits, &permits(2, "2026-11-20", 2));
    match open.ask(ApiCall::TimePermits, &permits(1, "2026-11-20", 2)) {
        RequestDecision::Limited(problem) => {
            assert_eq!(problem.kind(), ProblemType::RateLimited);
            assert_eq!(problem.retry_after(), Some(1));
            let expected = "time-permit: the limit is 60 a minute and 5 at once; 1 are left now";
            assert_eq!(problem.detail(), expected);
        }
        other => panic!("{}", name(&other)),
    }
    open.issued(ApiCall::ClientShare, &enrol(IDENTITY));
    open.moment += Duration::from_secs(1);
    open.issued(ApiCall::TimePermits, &permits(1, "2026-11-20", 2));
}
