//! Tests each call against the roles, the policy and the rates.

use super::*;

const ISSUING: [(Call, Operation); 3] = [
    (Call::ClientShare, Operation::ClientShare),
    (Call::ServerShare, Operation::ServerShare),
    (Call::TimePermits, Operation::TimePermit),
];

/// A valid body for this call. It names no recipient.
fn body(call: Call) -> String {
    match call {
        Call::ClientShare | Call::Revoke | Call::Lift => enrol(IDENTITY),
        Call::ServerShare => "{}".to_owned(),
        Call::TimePermits => permits(1, "2026-11-20", 1),
        Call::Split => r#"{"recall":"k1"}"#.to_owned(),
        _ => String::new(),
    }
}

/// An authority whose customer's policy allows everything unsealed, but for `edit`.
fn with_policy(edit: impl FnOnce(&mut Policy)) -> Open {
    let mut policy = Policy {
        require_sealed: Default::default(),
        ..Policy::default()
    };
    edit(&mut policy);

    let mut world = World::new();
    world.change(|state, key| {
        state
            .set_policy(key, &"acme".parse().unwrap(), policy)
            .unwrap()
    });
    Open::new(world)
}

/// An authority that is called with a key that has every role, but for `edit`.
fn with_key(edit: impl FnOnce(&mut state::NewSigningKey)) -> Open {
    use Role::*;
    let key = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let mut new = registration(&key, [Enrol, Permit, ServerShare, Revoke, Lift, Ticket]);
    edit(&mut new);

    let mut world = World::new();
    let acme = "acme".parse().unwrap();
    world.change(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    Open {
        key,
        ..Open::new(world)
    }
}

#[test]
fn each_call_is_refused_to_a_key_that_lacks_only_its_role() {
    for (call, lacks) in [
        (Call::ClientShare, "enrol"),
        (Call::ServerShare, "server-share"),
        (Call::TimePermits, "permit"),
        (Call::Revoke, "revoke"),
        (Call::Lift, "lift"),
        (Call::Revocations, "revoke or lift"),
        (Call::Split, "enrol"),
        (Call::Split, "server-share"),
        (Call::Split, "revoke"),
    ] {
        let open = with_key(|key| key.roles.retain(|role| !lacks.contains(&role.to_string())));

        let (_, detail, _) = open.refusal(call, &body(call));
        assert_eq!(
            detail,
            format!("this signing key does not have the role {lacks}")
        );
    }

    let open = with_key(|_| {});
    assert_eq!(name(&open.ask(Call::Split, &body(Call::Split))), "a change");
    assert_eq!(
        open.refusal(Call::Lift, &body(Call::Lift)).1,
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
    let issuing = ISSUING.map(|(call, operation)| (call, Meter::Operation(operation)));

    for (call, meter) in issuing.into_iter().chain([
        (Call::Revoke, Meter::Revocations),
        (Call::Lift, Meter::Revocations),
        (Call::Revocations, Meter::Revocations),
        (Call::Split, Meter::Introductions),
        (Call::LogEntries, Meter::Readings),
    ]) {
        let rate = meter.rate(&Policy::default());
        open.memory = Memory::default();
        open.memory
            .rates
            .take(&acme, (meter, rate), rate.burst(), open.moment)
            .unwrap();

        let decision = open.ask(call, &body(call));
        assert!(
            matches!(decision, Decision::Limited(_)),
            "{call:?}: {}",
            name(&decision)
        );
    }
}

#[test]
fn a_request_whose_nonce_may_have_been_forgotten_is_refused() {
    let open = Open::new(World::new());
    let body = enrol(IDENTITY);
    let head = signed(
        &open.names,
        &open.key,
        Call::ClientShare,
        body.as_bytes(),
        NOW,
    );

    open.memory.replay.lock().unwrap().rewind(NOW + 3_600);
    assert_eq!(
        open.unproven(Call::ClientShare, &head, &body),
        ProblemType::Expired
    );
}

#[test]
fn no_further_chunk_is_computed_once_the_signing_key_has_expired() {
    let open = with_key(|key| key.not_after = Some(timestamp(NOW + 10)));
    let Decision::Permits(order) = open.ask(Call::TimePermits, &body(Call::TimePermits)) else {
        panic!("no permits")
    };

    assert!(order.chunk(0, &open.keyring, NOW + 9).is_ok());
    crate::testing::assert_refused(
        order.chunk(0, &open.keyring, NOW + 10),
        "was revoked or has expired",
    );
}
