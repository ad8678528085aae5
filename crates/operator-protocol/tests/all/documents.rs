//! Signed ceremony documents that are verified outside the session that produced them.

use base::{Hex, json};
use operator_protocol::approval::{APPROVAL_PURPOSE, VerifiedApprovals};
use operator_protocol::drill_report::{
    DRILL_PURPOSE, DrillReport, DrillSignature, MAX_REPORT_LEN, SignedDrillReport,
};
use operator_protocol::session::SessionPurpose;
use operator_protocol::share_confirmation::SetConfirmation;
use operator_protocol::split_consent::SplitConsentRequest;
use operator_protocol::testing::*;
use operator_protocol::transcript::{SignableTranscript, SignedTranscript};
use operator_protocol::transcript_plan::TranscriptPlanRef;
use quorum::{FormatVersion1, ManifestHash, SetKind};
use test_support::valid_input::{ValidInput, set_field};

/// The compressed generator of G1, which is the commitment to the secret 1.
const GENERATOR: &str = "97f1d3a73197d7942695638c4fa9ac0fc3688c4f9774b905a14e3a3f171bac586c55e83ff97a1aeffb3af00adb22c6bb";

#[test]
fn an_approver_cannot_approve_again_under_another_name() {
    let instance = InMemoryInstance::initialise();
    let mut draft = instance.draft(instance.plan());
    draft.plan.approval = approved_by(["xena", "yara"]);
    let valid = ValidInput::new(draft.request().approvals, |it| {
        VerifiedApprovals::check_numbered(&draft.plan, it)
    });

    valid.but("yara is not an approver", |it| {
        it[1].approval.sign_key = key("xena").public();
        it[1].signature = key("xena").sign(APPROVAL_PURPOSE, &json::canonical(&it[1].approval));
    });
}

#[test]
fn a_set_confirmation_holds_for_one_holder_and_one_kind_of_set() {
    let instance = InMemoryInstance::initialise();
    let manifest = instance.chain.current().hash();
    let set = &instance.unlock.set;
    let sign = |kind| SetConfirmation::sign(manifest, (kind, set), &key("alice")).unwrap();
    let valid = ValidInput::new(sign(SetKind::Unlock), |it| {
        it.check(manifest, (SetKind::Unlock, set))
    });

    valid.but("does not verify", |it| it.name = name("bob"));
    valid.but("does not verify", |it| it.index = index(4));
    valid.but("does not verify", |it| *it = sign(SetKind::Domain));
}

#[test]
fn a_drill_report_needs_m_different_holders_of_the_current_recovery_quorum() {
    let InMemoryInstance { chain, unlock } = InMemoryInstance::initialise();
    let report = DrillReport {
        v: FormatVersion1,
        authority: chain.authority_id(),
        domain_set: chain.current().set(SetKind::Domain).unwrap().set_id(),
        backup: Hex([1; 32]),
        made: time(0),
        generation: 1,
        keys: Vec::new(),
        time: time(1),
    };
    let sign = |report: &DrillReport| {
        let signatures = [(1, "dora"), (2, "dan")].map(|(number, who)| DrillSignature {
            index: index(number),
            name: name(who),
            signature: key(who).sign(DRILL_PURPOSE, &json::canonical(report)),
        });
        SignedDrillReport {
            report: report.clone(),
            signatures: signatures.to_vec(),
        }
    };

    let valid = ValidInput::new(sign(&report), |it| it.check(&chain));
    valid.but("signature of dora", |it| it.report.generation = 2);
    valid.but("signature of fay", |it| it.signatures[1].name = name("fay"));
    valid.but("signature of dora", |it| {
        it.signatures[1] = it.signatures[0].clone()
    });
    valid.but("but needs 2", |it| it.signatures.truncate(1));

    let valid = ValidInput::new(sign(&report).to_bytes(), |it| SignedDrillReport::parse(it));
    valid.but("the limit is", |it| it.resize(MAX_REPORT_LEN + 1, b' '));

    let valid = ValidInput::new(report, |it| sign(it).check(&chain));
    valid.but("different authority", |it| it.authority = other_authority());
    valid.but("not the current one", |it| {
        it.domain_set = unlock.set.set_id()
    });
}

#[test]
fn a_transcript_is_signed_only_by_the_named_node_of_the_named_manifest() {
    let first = InMemoryInstance::initialise().chain;
    let mut next = successor(first.current());
    next.node_keys.push(node("later"));
    let chain = followed_by(&first, next);

    let is_signed = |manifest: ManifestHash, named: &str, signer: &str| {
        let sample = include_bytes!("../../../../tests/fuzz/seeds/ceremony_transcript/three-sets");
        let mut signed = SignedTranscript::parse(sample).unwrap();
        signed.transcript.manifest_hash = manifest;
        signed.transcript.node = name(named);
        signed.signature = Hex(signature(signer, &signed.transcript.signed_bytes()));
        TranscriptPlanRef::from_transcript(&signed.to_bytes(), &chain)
            .unwrap()
            .signed_position
            .is_some()
    };

    assert!(is_signed(chain.current().hash(), "later", "later"));
    assert!(!is_signed(chain.current().hash(), "later", "node"));
    assert!(!is_signed(first.current().hash(), "later", "later"));
}

#[test]
fn consent_is_asked_only_for_a_sound_proposal_in_which_this_d_ta_deals() {
    let valid = ValidInput::new(split_request(), |it| {
        SplitConsentRequest::from_armour(it.to_armour().as_bytes())
    });

    valid.but("split proposal is not valid", |it| it.order.threshold = 1);
    valid.but("split proposal is not valid", |it| {
        set_field(&mut it.previous_order, "/threshold", 1)
    });
    valid.but("split proposal is not valid", |it| it.members.truncate(1));
    valid.but("does not ask this D-TA to distribute a key", |it| {
        it.order.dealers[0].authority = it.order.members[1].authority
    });
}

#[test]
fn a_consent_to_a_split_covers_the_session_the_proposal_and_the_names() {
    let request = split_request();
    let hash = request.hash();
    let valid = ValidInput::new(request, |it| {
        (it.hash() == hash).then_some(()).ok_or("another hash")
    });

    valid.but("another hash", |it| it.session.session.session.0[0] ^= 1);
    valid.but("another hash", |it| it.order.id.0[0] ^= 1);
    valid.but("another hash", |it| it.members.reverse());
}

fn split_request() -> SplitConsentRequest {
    let chain = InMemoryInstance::initialise().chain;
    let east = chain.authority_id();
    let order = serde_json::json!({
        "id": "01".repeat(16), "created": 1, "expires": 2, "suite": "RO", "threshold": 2, "commitment": GENERATOR,
        "members": [
            { "authority": east, "customer": "shop", "node_keys": [key("node").public()], "number": 1 },
            { "authority": other_authority(), "customer": "shop", "node_keys": [key("west").public()], "number": 2 },
        ],
        "dealers": [{ "authority": east, "key": "k1", "commitment": GENERATOR }],
    });
    let order: split::SplitOrder = serde_json::from_str(&order.to_string()).unwrap();

    SplitConsentRequest {
        session: open(&chain, SessionPurpose::Split).document().clone(),
        chain,
        previous_order: Some(order.clone()),
        order,
        members: vec!["east".to_owned(), "west".to_owned()],
    }
}
