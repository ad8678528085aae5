//! Tests each call against the roles, the policy and the rates.

use super::*;

const ISSUING: [(ApiCall, PolicyOperation); 3] = [
    (ApiCall::ClientShare, PolicyOperation::ClientShare),
    (ApiCall::ServerShare, PolicyOperation::ServerShare),
    (ApiCall::TimePermits, PolicyOperation::TimePermit),
];

/// A valid body for this call. It names no recipient.
fn body(call: ApiCall) -> String {
    match call {
        ApiCall::ClientShare | ApiCall::Revoke | ApiCall::Lift => enrol(IDENTITY),
        ApiCall::ServerShare => "{}".to_owned(),
        ApiCall::TimePermits => permits(1, "2026-11-20", 1),
        ApiCall::Split => r#"{"recall":"k1"}"#.to_owned(),
        _ => String::new(),
    }
}

/// An authority whose customer's policy allows everything unsealed, but for `edit`.
fn with_policy(edit: impl FnOnce(&mut CustomerPolicy)) -> DecisionFixture {
    let mut policy = CustomerPolicy {
        require_sealed: Default::default(),
        ..CustomerPolicy::default()
    };
    edit(&mut policy);

    let mut fixture = StateFixture::new();
    fixture.change_registry(|state, key| {
        state
            .set_policy(key, &"acme".parse().unwrap(), policy)
            .unwrap()
    });
    DecisionFixture::new(fixture)
}

/// An authority that is called with a key that has every role, but for `edit`.
fn with_key(edit: impl FnOnce(&mut state::NewSigningKey)) -> DecisionFixture {
    use SigningKeyRole::*;
    let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let mut new = registration(&key, [Enrol, Permit, ServerShare, Revoke, Lift, Ticket]);
    edit(&mut new);

    let mut fixture = StateFixture::new();
    let acme = "acme".parse().unwrap();
    fixture.change_registry(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    DecisionFixture {
        key,
        ..DecisionFixture::new(fixture)
    }
}

#[test]
fn each_call_is_refused_to_a_key_that_lacks_only_its_role() {
    for (call, lacks) in [
        (ApiCall::ClientShare, "enrol"),
        (ApiCall::ServerShare, "server-share"),
        (ApiCall::TimePermits, "permit"),
        (ApiCall::Revoke, "revoke"),
        (ApiCall::Lift, "lift"),
        (ApiCall::Revocations, "revoke or lift"),
        (ApiCall::Split, "enrol"),
        (ApiCall::Split, "server-share"),
        (ApiCall::Split, "revoke"),
    ] {
        let open = with_key(|key| key.roles.retain(|role| !lacks.contains(&role.to_string())));

        let (_, detail, _) = open.refusal(call, &body(call));
        assert_eq!(
            detail,
            format!("this signing key does not have the role {lacks}")
        );
    }

    let open = with_key(|_| {});
    assert_eq!(
        name(&open.ask(ApiCall::Split, &body(ApiCall::Split))),
        "a change"
    );
    assert_eq!(
        open.refusal(ApiCall::Lift, &body(ApiCall::Lift)).1,
        "this identity is not revoked"
    );
}

#[test]
fn the_policy_can_forbid_each_operation_or_demand_a_recipient_for_it() {
    for (call, operation) in ISSUING {
        with_policy(|_| {}).issued(call, &body(call));

        let open = with_policy(|policy| policy.operations.retain(|one| *one != operation));
        assert_eq!(open.refusal(call, &body(call)).0, ProblemType::NotPermitted);

        let open = with_policy(|policy| policy.require_sealed = [operation].into());
        assert_eq!(
            open.refusal(call, &body(call)).0,
            ProblemType::RecipientRequired
        );
    }
}

#[test]
fn each_call_is_refused_once_its_rate_is_used_up() {
    let mut open = with_policy(|_| {});
    let acme = "acme".parse().unwrap();
    let issuing = ISSUING.map(|(call, operation)| (call, RateLimitKind::Operation(operation)));

    for (call, meter) in issuing.into_iter().chain([
        (ApiCall::Revoke, RateLimitKind::Revocations),
        (ApiCall::Lift, RateLimitKind::Revocations),
        (ApiCall::Revocations, RateLimitKind::Revocations),
        (ApiCall::Split, RateLimitKind::CustomerDetails),
        (ApiCall::LogEntries, RateLimitKind::LogReads),
    ]) {
        let rate = meter.rate(&CustomerPolicy::default());
        open.memory = DecisionState::default();
        open.memory
            .rates
            .take(&acme, (meter, rate), rate.burst(), open.moment)
            .unwrap();

        let decision = open.ask(call, &body(call));
        assert!(
            matches!(decision, RequestDecision::Limited(_)),
            "{call:?}: {}",
            name(&decision)
        );
    }
}

#[test]
fn a_request_whose_nonce_may_have_been_forgotten_is_refused() {
    let open = DecisionFixture::new(StateFixture::new());
    let body = enrol(IDENTITY);
    let head = signed_request(
        &open.names,
        &open.key,
        ApiCall::ClientShare,
        body.as_bytes(),
        NOW,
    );

    open.memory.replay.lock().unwrap().rewind(NOW + 3_600);
    assert_eq!(
        open.unproven(ApiCall::ClientShare, &head, &body),
        ProblemType::Expired
    );
}

#[test]
fn no_further_chunk_is_computed_once_the_signing_key_has_expired() {
    let open = with_key(|key| key.not_after = Some(timestamp(NOW + 10)));
    let RequestDecision::Permits(order) =
        open.ask(ApiCall::TimePermits, &body(ApiCall::TimePermits))
    else {
        panic!("no permits")
    };

    assert!(order.compute_chunk(0, &open.keyring, NOW + 9).is_ok());
    crate::testing::assert_refused(
        order.compute_chunk(0, &open.keyring, NOW + 10),
        "was revoked or has expired",
    );
}
