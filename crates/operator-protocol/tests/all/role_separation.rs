//! Who counts as one person, and which roles one person may not have together.

use bech32::{Bech32, Hrp};
use operator_protocol::fingerprint::TypedFingerprint;
use operator_protocol::holder::plugin_name;
use operator_protocol::role_separation::{check_planned_admin_set, check_reshare_plan};
use operator_protocol::testing::*;
use quorum::{Epoch, SetKind};
use state::testing::create_state;
use state::{HsmSecret, SealContext, SealingKey, StateDir};
use tempfile::TempDir;
use test_support::assert_refused;
use test_support::valid_input::ValidInput;

#[test]
fn a_holder_of_a_kept_set_is_recognised_by_name_key_or_recipient() {
    let kept = SetWithShares::new(&two_of(&["dora", "émile"]), Epoch::GENESIS).set;
    let valid = ValidInput::new(InMemoryInstance::initialise().plan(), |it| {
        it.ensure_no_shared_holder(SetKind::Unlock, (SetKind::Domain, &kept))
    });

    let twice = "would be in two holder sets";
    valid.but(twice, |it| {
        it.unlock.holders[1].sign_key = key("dora").public()
    });
    valid.but(twice, |it| {
        it.unlock.holders[1].recipient = recipient("dora")
    });
    for namesake in ["Dora", "Émile"] {
        valid.but(twice, |it| {
            it.unlock.holders[1].name = namesake.parse().unwrap()
        });
    }
}

#[test]
fn no_plan_gives_an_admin_holder_a_second_role() {
    let instance = InMemoryInstance::initialise();
    let (_folder, state) = state_of(&instance);
    let mut plan = instance.plan();

    let valid = ValidInput::new(plan.clone(), |it| check_reshare_plan(it, &state));
    valid.but("could reach the quorum of both sets", |it| {
        it.unlock = two_of(&["ann", "abe"])
    });
    valid.but("ann would be in two holder sets", |it| {
        it.unlock = two_of(&["ann", "bob"])
    });
    valid.but("ann is both an approver", |it| {
        it.approval = approved_by(["xena", "ann"])
    });

    plan.admin = Some(two_of(&["ann", "zoe"]));
    let valid = ValidInput::new(plan, |it| {
        check_planned_admin_set(it.admin.as_ref().unwrap(), Some(it), &state)
    });
    for (people, reason) in [
        (["alice", "bob"], "could reach the quorum of both sets"),
        (["ann", "bob"], "the current unlock set"),
        (["ann", "dan"], "the current recovery quorum"),
    ] {
        valid.but(reason, |it| it.admin = Some(two_of(&people)));
    }
}

#[test]
fn only_the_tagged_form_of_the_same_point_is_the_same_hardware_key() {
    let own = p256_recipient("age1yubikey", 2);

    assert!(tagged_recipient(2).is_tagged_form_of(&own));
    assert!(!tagged_recipient(3).is_tagged_form_of(&own));
    assert!(!p256_recipient("age1other", 2).is_tagged_form_of(&own));
}

#[test]
fn the_name_of_a_plugin_cannot_be_a_path() {
    for (prefix, name) in [
        ("age1stick", Some("stick")),
        ("age1../stick", None),
        ("age1", None),
    ] {
        let text = bech32::encode::<Bech32>(Hrp::parse(prefix).unwrap(), b"key").unwrap();
        assert_eq!(plugin_name(&text, "age1", "").as_deref(), name);
    }
}

#[test]
fn too_few_words_vouch_for_nothing() {
    TypedFingerprint::parse("zoo zoo zoo", 3, "alice").unwrap();
    assert_refused(
        TypedFingerprint::parse("zoo zoo", 3, "alice"),
        "but 3 are needed",
    );
}

fn state_of(instance: &InMemoryInstance) -> (TempDir, StateDir) {
    let context = SealContext::from_chain(&instance.chain);
    let key = SealingKey::derive(&HsmSecret::random().unwrap(), &[3; 32], context).unwrap();
    let genesis = &instance.chain.manifests()[0];

    let folder = tempfile::tempdir().unwrap();
    let state = create_state(&folder.path().join("state"), genesis, &key).unwrap();
    (folder, state)
}
