//! What is examined before anybody signs a new manifest.

use base::Hex;
use base::hsm_seal::{SealKeyParams, SealMechanism};
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::hsms::change_between;
use operator_protocol::change::{ChangePlan, ManifestChangeRequest, verify_proposal};
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use operator_protocol::session::SessionPurpose;
use operator_protocol::testing::*;
use quorum::{CheckValue, Manifest, ManifestHash, SetKind, Threshold};
use test_support::assert_refused;
use test_support::valid_input::{ValidInput, set_field};

#[test]
fn a_proposal_is_bound_to_its_node_session_plan_and_approvals() {
    let instance = InMemoryInstance::initialise();
    let mut draft = instance.draft(instance.plan());
    draft.plan.approval = approved_by(["xena", "yara"]);
    let request = draft.request();

    let valid = ValidInput::new(request.clone(), |it| {
        verify_proposal(it.unverified_proposal(&draft.plan)).map(drop)
    });
    for who in ["mallory", "dta-node-two"] {
        valid.but("not signed by a node", |it| {
            sign_proposal(&mut it.proposal, who)
        });
    }
    valid.but("different session", |it| {
        it.session.session.session.0[0] ^= 1
    });
    valid.but("purpose differs", |it| {
        it.session.session.purpose = SessionPurpose::Unlock;
        it.proposal.proposal.session = Hex(*it.session.session.hash().as_bytes());
        sign_proposal(&mut it.proposal, "node");
    });
    valid.but("needs 2 approvals", |it| it.approvals.truncate(1));

    let valid = ValidInput::new(draft.plan.clone(), |it| {
        verify_proposal(request.unverified_proposal(it)).map(drop)
    });
    valid.but("plan differs", |it| it.hash.0 = Hex([9; 32]));
    valid.but("is not the hash of the current manifest", |it| {
        it.succeeds = None
    });
    valid.but("suites differs", |it| it.suites.clear());
}

#[test]
fn a_request_carries_the_reviewed_plan_and_one_share_for_each_new_holder() {
    let instance = InMemoryInstance::initialise();
    let request = instance.draft(instance.plan()).request();
    request.compare_plan("the plan").unwrap();
    assert_refused(request.compare_plan("the plan\nand more"), "on line 2");

    let kind = ArmourKind::ReshareRequest;
    let valid = ValidInput::new(request, |it| {
        ManifestChangeRequest::from_armour(kind, it.to_armour(kind).as_bytes())
    });
    valid.but("4 shares for 5", |it| it.shares.truncate(4));
    valid.but("6 shares for 5", |it| it.shares.push(String::new()));
}

#[test]
fn the_plan_of_a_reshare_must_fit_the_current_manifest() {
    let instance = InMemoryInstance::initialise();
    let valid = ValidInput::new(instance.plan(), |it| {
        it.check_against(instance.chain.current())
    });

    valid.but("authority differs", |it| it.authority = name("west"));
    valid.but("sealing method", |it| {
        it.token.seal = SealMechanism::RsaOaepSha256
    });
    valid.but("a reshare cannot change the admin holders", |it| {
        it.admin = it.domain.take()
    });
    valid.but("is not the hash of the current manifest", |it| {
        it.succeeds = Some(other_manifest())
    });
    for holder in ["carol", "ann", "dan"] {
        valid.but("is both an approver", |it| {
            it.approval = approved_by(["xena", holder])
        });
    }
    valid.but("dan would be in two holder sets", |it| {
        it.unlock = two_of(&["alice", "dan"]);
        it.domain = None;
    });
}

#[test]
fn the_manifest_of_a_reshare_renews_every_secret_and_keeps_the_machines() {
    let instance = InMemoryInstance::initialise();
    let old = instance.chain.current();
    let ReshareDraft { plan, manifest, .. } = instance.draft(instance.plan());
    let valid = ValidInput::new(manifest, |it| plan.check_successor(it, old));

    valid.but("predecessor", |it| it.predecessor = Some(other_manifest()));
    valid.but("authority differs", |it| it.authority = name("west"));
    valid.but("admin set", |it| it.admin = None);
    valid.but("authorisation", |it| {
        it.authorised_by = Some(SetKind::Domain)
    });
    valid.but("epoch differs", |it| set_field(it, "/unlock/epoch", 3));
    valid.but("set id", |it| {
        set_field(it, "/unlock/set_id", old.unlock.set_id())
    });
    valid.but("HSMs", |it| it.hsm_keys[1].hsm = name("three"));
    valid.but("HSMs", |it| it.hsm_keys[1].token_label = name("other"));
    valid.but("HSMs", |it| it.hsm_keys[1].seal = SealKeyParams::AesGcm);
    valid.but("seal key", |it| it.hsm_keys[0].key_label = name("seal 1"));
    valid.but("seal key", |it| {
        it.hsm_keys[1].seal = old.hsm_keys[1].seal.clone()
    });
    valid.but("node keys", |it| it.node_keys.push(node("mallory")));
    valid.but("check value", |it| it.check_value = old.check_value);
    valid.but("was created for a different manifest", |it| {
        set_field(it, "/domain/public_key", Hex([9; 32]))
    });
}

#[test]
fn the_manifest_of_a_reshare_has_exactly_the_planned_sets() {
    let instance = InMemoryInstance::initialise();
    let old = instance.chain.current();
    let valid = ValidInput::new(instance.draft(instance.plan()), |it| {
        it.plan.check_successor(&it.manifest, old)
    });

    valid.but("M of N differs", |it| {
        it.plan.unlock.threshold = Threshold::new(3, 3).unwrap()
    });
    valid.but("M of N of the recovery quorum", |it| {
        it.plan.domain = Some(two_of(&["dora", "fay", "gus"]))
    });
    valid.but(": recovery quorum", |it| it.plan.domain = None);
    valid.but(": recovery quorum", |it| it.manifest.domain = None);
    valid.but(": recovery quorum", |it| {
        it.plan.domain = Some(two_of(&["dora", "dan"]));
        it.manifest.domain.clone_from(&old.domain);
    });

    for (field, value) in [
        ("name", "mallory".to_owned()),
        ("sign_key", key("mallory").public().to_string()),
        ("recipient", recipient("mallory").to_string()),
    ] {
        for set in ["unlock", "domain/set"] {
            let pointer = format!("/{set}/roster/1/{field}");
            valid.but("roster", |it| set_field(&mut it.manifest, &pointer, &value));
        }
    }
}

#[test]
fn an_hsm_change_adds_one_new_hsm_with_its_node_and_nothing_else() {
    let instance = InMemoryInstance::initialise();
    let old = instance.chain.current();
    let valid = ValidInput::new(with_third_hsm(old), |it| change_between(it, old).map(drop));

    valid.but("follows 0909", |it| it.predecessor = Some(other_manifest()));
    valid.but("authority differs", |it| it.authority = name("west"));
    valid.but("unlock set", |it| set_field(it, "/unlock/epoch", 2));
    valid.but("admin set", |it| it.admin = None);
    valid.but("recovery quorum", |it| it.domain = None);
    valid.but("authorisation", |it| {
        it.authorised_by = Some(SetKind::Domain)
    });
    valid.but("check value", |it| {
        it.check_value = CheckValue::from_bytes([9; 32])
    });
    valid.but("suites", |it| it.suites = Some(vec![name("MILAGRO")]));

    let list = "list of HSMs";
    valid.but(list, |it| *it = successor(old));
    valid.but(list, |it| it.hsm_keys.push(hsm("four", 1)));
    valid.but(list, |it| it.node_keys.push(node("mallory")));
    for misnamed in [
        "mallory",
        "dta-node-four",
        "dta-node-xthree",
        "dta-node-0123-three",
        "dta-node-0123456789abcdeg-three",
    ] {
        valid.but(list, |it| it.node_keys[2] = node(misnamed));
    }

    // An entry behind the new one is replaced.
    valid.but(list, |it| {
        it.node_keys.swap(1, 2);
        it.node_keys[2] = node("mallory");
    });

    // The first HSM comes a second time.
    valid.but(list, |it| {
        it.hsm_keys[2] = hsm("one", 2);
        it.node_keys[2] = node("dta-node-one");
    });
}

#[test]
fn the_plan_of_an_hsm_change_must_fit_both_manifests() {
    let instance = InMemoryInstance::initialise();
    let old = instance.chain.current();
    let plan = HsmChangePlan {
        authority: name("east"),
        succeeds: old.hash(),
        change: HsmChangeKind::Add,
        token: token("three"),
        approval: approved_by(["xena", "yara"]),
        hash: instance.plan().hash,
    };
    let valid = ValidInput::new(plan, |it| {
        it.check_against(old)?;
        it.check_successor(&with_third_hsm(old), old)
    });

    valid.but("authority differs", |it| it.authority = name("west"));
    valid.but("is not the hash of the current manifest", |it| {
        it.succeeds = other_manifest()
    });
    valid.but("change differs", |it| it.change = HsmChangeKind::Remove);
    valid.but("token serial", |it| it.token.serial.push('x'));
    valid.but("token label", |it| it.token.label.push('x'));
    valid.but("sealing method", |it| {
        it.token.seal = SealMechanism::RsaOaepSha1
    });
    for holder in ["carol", "ann", "dan"] {
        valid.but("is both an approver", |it| {
            it.approval = approved_by(["xena", holder])
        });
    }
}

fn with_third_hsm(current: &Manifest) -> Manifest {
    let mut next = successor(current);
    next.hsm_keys.push(hsm("three", 1));
    next.node_keys.push(node("dta-node-0123456789abcdef-three"));
    next
}

pub(crate) fn other_manifest() -> ManifestHash {
    ManifestHash::from_bytes([9; 32])
}
