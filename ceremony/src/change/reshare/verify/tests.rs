use std::rc::Rc;

use operator_protocol::change::reshare::{CONFIRMATION_PURPOSE, WAIVER_PURPOSE};
use operator_protocol::log_names::verifier_key;
use operator_protocol::share_confirmation::SetConfirmation;
use quorum::{Epoch, Manifest, ManifestHash, ShareIndex};
use test_ceremony::refusal::{
    RefusalCase, approval_by, assert_each_refused, other_hash, other_name, other_set,
    unknown_holder,
};

use super::*;
use crate::change::reshare::testing::{ReshareFixture, plan_with_domain, propose, sign};
use crate::keys::HolderSecrets;
use crate::testing::hardware_recipient;

/// Everybody answered except one new holder, whom all the old holders waived.
fn room() -> ReshareFixture {
    let mut fixture = ReshareFixture::new((2, 3), (2, 3));
    for number in [1, 3] {
        fixture.consent(number);
        let waiver = fixture.waiver_of(number, 3);
        fixture.reshare.waive(&waiver).unwrap();
    }
    for number in [1, 2] {
        let confirmation = fixture.confirmation_of(number);
        fixture.reshare.confirm(&confirmation).unwrap();
    }
    fixture
}

/// The refusal for a transcript that was changed and then signed by the node.
fn refusal(fixture: &mut ReshareFixture, change: impl FnOnce(&mut ReshareTranscript)) -> String {
    let (mut signed, successor) = fixture.transcript();
    change(&mut signed.transcript);
    let error = verify_reshare(ReshareDocuments {
        transcript: &sign(signed.transcript),
        chain: &successor.chain,
        plan: &fixture.plan,
        verifier: None,
    })
    .unwrap_err();
    assert!(error.remedy().is_some());
    error.to_string()
}

#[test]
fn the_papers_of_a_reshare_prove_who_consented_confirmed_and_waived() {
    let mut fixture = room();
    let (signed, successor) = fixture.transcript();
    let read = SignedReshareTranscript::parse(&signed.to_bytes()).unwrap();
    assert_eq!(read, signed);
    let kind = CeremonyKind::from_transcript(&signed.to_bytes()).unwrap();
    assert_eq!(kind, CeremonyKind::Reshare);
    let key = &successor.chain.current().node_keys[0];
    let verifier = verifier_key(successor.chain.authority_id(), key);
    let proven = verify_reshare(ReshareDocuments {
        transcript: &read,
        chain: &successor.chain,
        plan: &fixture.plan,
        verifier: Some(&verifier),
    })
    .unwrap();
    let message = proven.0.join("\n");
    for wanted in [
        "form a chain from genesis to epoch 2, signed by holder-1, holder-3",
        "unlock set: 2 of 3 as before; joining: new-1, new-2, new-3; leaving: holder-1, holder-2, holder-3",
        "2 of 3 new holders have confirmed their shares",
        "new-3 has not confirmed; the old holders holder-1, holder-3 signed a waiver",
        "token dta, serial 7f3a, firmware 1.0",
        "seal key seal-1 on HSM 7f3a is superseded",
        "authority.vkey matches the manifest's node key",
    ] {
        assert!(message.contains(wanted), "{wanted}: {message}");
    }
}

#[test]
fn whatever_is_changed_in_the_account_is_named() {
    let mut fixture = room();
    let (signed, successor) = fixture.transcript();
    let mut changed = signed.clone();
    changed.transcript.tool.push('!');
    let unsigned = verify_reshare(ReshareDocuments {
        transcript: &changed,
        chain: &successor.chain,
        plan: &fixture.plan,
        verifier: None,
    });
    assert!(matches!(unsigned, Err(TranscriptMismatch::Signature)));

    assert_eq!(
        refusal(&mut fixture, |t| t.waivers.truncate(1)),
        "new-3 has not confirmed the new share, and 1 of 2 old holders have waived the confirmation"
    );
    assert_eq!(
        refusal(&mut fixture, |t| t.confirmations[0].signature =
            t.confirmations[1].signature),
        "the confirmation of new-1 does not verify"
    );
    assert_eq!(
        refusal(&mut fixture, |t| t.waivers[1].signer = t.waivers[0].signer),
        "the waiver of new-3 does not verify"
    );
    assert!(refusal(&mut fixture, |t| t.consented.truncate(1)).starts_with("consented: "));
    assert!(refusal(&mut fixture, |t| t.left_behind.clear()).starts_with("left_behind: "));
    assert!(refusal(&mut fixture, |t| t.tokens[0].serial.push('1')).starts_with("tokens: "));
    assert_eq!(
        refusal(&mut fixture, |t| {
            t.changes[0].leaving.pop();
        }),
        "changes: the transcript says unlock set: 2 of 3 as before; joining: new-1, new-2, new-3; leaving: \
         holder-1, holder-2, but the manifest says unlock set: 2 of 3 as before; joining: new-1, new-2, new-3; \
         leaving: holder-1, holder-2, holder-3"
    );
    assert!(refusal(&mut fixture, |t| t.changes.clear()).starts_with("changes: "));
    assert!(refusal(&mut fixture, |t| t.m = 1).starts_with("m: the transcript says 1"));
    assert!(refusal(&mut fixture, |t| t.plan.0[0] ^= 1).starts_with("plan: "));
    assert_eq!(
        refusal(&mut fixture, |t| {
            t.steps.remove(0);
        }),
        "step 1: the transcript has 2 token, but a ceremony for this plan has 1 plan"
    );
    assert_eq!(
        refusal(&mut fixture, |t| {
            t.steps.pop();
        }),
        "step 13: the transcript has nothing, but a ceremony for this plan has 13 open-set"
    );
    assert_eq!(
        refusal(&mut fixture, |t| t.steps[7].step = "share".to_owned()),
        "step 12: the transcript has 12 share, but a ceremony for this plan has 12 waiver"
    );
}

#[test]
fn the_chain_must_lead_to_the_manifest_of_the_transcript() {
    let mut fixture = room();
    let (signed, _) = fixture.transcript();
    let error = verify_reshare(ReshareDocuments {
        transcript: &signed,
        chain: &fixture.old.chain,
        plan: &fixture.plan,
        verifier: None,
    })
    .unwrap_err();
    let message = error.to_string();
    assert!(
        message.starts_with("the transcript's ceremony produced ")
            && message.ends_with(", which is not among the 1 manifest passed"),
        "{error}"
    );
}

#[test]
fn a_clock_set_back_meanwhile_is_said_and_proves_nothing_wrong() {
    let mut fixture = room();
    let (mut signed, successor) = fixture.transcript();
    signed.transcript.steps[3].time = "2020-01-01T00:00:00Z".parse().unwrap();
    let proven = verify_reshare(ReshareDocuments {
        transcript: &sign(signed.transcript),
        chain: &successor.chain,
        plan: &fixture.plan,
        verifier: None,
    })
    .unwrap();
    let last = proven.0.last().unwrap();
    assert!(last.contains("clock was set back"), "{last}");
}

const FALSE_STATEMENTS: &[RefusalCase<ReshareEvidence>] = &[
    ("*a later ceremony than the initial key ceremony", |it| {
        it.transcript.ceremony = CeremonyKind::Init
    }),
    ("*not among the 2 manifests", |it| {
        it.transcript.manifest_hash = other_hash()
    }),
    ("authority_id:", |it| {
        it.transcript.authority_id = other_hash()
    }),
    ("predecessor: * manifest", |it| {
        it.transcript.predecessor = other_hash()
    }),
    ("authority: * manifest", |it| {
        it.transcript.authority = other_name()
    }),
    ("set_id:", |it| it.transcript.set_id = other_set()),
    ("epoch:", |it| it.transcript.epoch = Epoch::new(9)),
    ("n:", |it| it.transcript.n = 9),
    ("tokens:", |it| it.transcript.tokens[0].label = other_name()),
    ("authority: * plan", |it| it.plan.authority = other_name()),
    ("predecessor: * plan", |it| {
        it.plan.succeeds = Some(other_hash())
    }),
    ("roster:", |it| it.plan.unlock.holders.swap(0, 1)),
    ("suites:", |it| {
        it.reissue(|manifest| manifest.suites = None)
    }),
    ("*node keys differs", |it| {
        it.reissue(|manifest| manifest.node_keys[0].node = other_name())
    }),
    ("*too few valid approvals", |it| {
        it.plan.approval = approval_by(&unknown_holder())
    }),
    ("consented:", |it| {
        it.transcript.consented[0].name = other_name()
    }),
    ("consented:", |it| {
        it.transcript.consented[0].sign_key = unknown_holder().public().sign_key
    }),
    ("the confirmation of other", |it| {
        it.transcript.confirmations[0].holder = other_name()
    }),
    ("the confirmation of new-1", |it| it.confirm(other_hash())),
    ("the waiver of other", |it| {
        it.transcript.waivers[0].holder = other_name()
    }),
    ("the waiver of new-3", |it| it.waive(other_hash())),
    ("new-3 has not confirmed * 1 of 2", |it| {
        it.transcript.waivers[1] = it.transcript.waivers[0].clone()
    }),
    ("new-2 has not confirmed * 0 of 2", |it| {
        it.transcript.confirmations.truncate(1)
    }),
    ("only 1 new holder has confirmed", |it| {
        it.transcript.confirmations[1] = it.transcript.confirmations[0].clone();
        let waivers = [1, 3].map(|signer| it.fixture.waiver_of(signer, 2));
        it.transcript.waivers.extend(waivers);
    }),
    // Nobody may waive a holder with a hardware key.
    ("the confirmation of new-3", |it| {
        it.plan.unlock.holders[2].recipient = hardware_recipient();
        let set = &it.chain.current().unlock;
        let set =
            it.plan
                .unlock
                .to_holder_set(set.set_id(), set.epoch(), set.commitments().clone());
        it.reissue(|manifest| manifest.unlock = set.unwrap());
    }),
    // This reshare dealt no recovery quorum.
    ("the domain confirmation of new-1", |it| {
        let set = (SetKind::Domain, &it.chain.current().unlock);
        let word = SetConfirmation::sign(
            it.transcript.manifest_hash,
            set,
            it.fixture.new[0].signing_key(),
        );
        it.transcript.domain_confirmations.extend(word);
    }),
    ("step 2:", |it| it.transcript.steps[1].step = other_name()),
    ("step 2:", |it| it.transcript.steps[1].number = 9),
    ("step 13:", |it| it.transcript.steps[12].step = other_name()),
    ("step 14:", |it| it.transcript.steps.extend_from_within(..1)),
    ("authority.vkey does not match", |it| {
        it.verifier = Some(verifier_key(other_hash(), &it.chain.current().node_keys[0]))
    }),
];

#[test]
fn each_false_statement_about_a_reshare_is_named() {
    let mut fixture = room();
    let (signed, successor) = fixture.transcript();
    let valid = ReshareEvidence {
        transcript: signed.transcript,
        chain: successor.chain.clone(),
        plan: fixture.plan.clone(),
        verifier: None,
        fixture: Rc::new(fixture),
    };

    let verify = |it: &ReshareEvidence| {
        verify_reshare(ReshareDocuments {
            transcript: &sign(it.transcript.clone()),
            chain: &it.chain,
            plan: &it.plan,
            verifier: it.verifier.as_ref(),
        })
    };
    assert_each_refused(&valid, verify, FALSE_STATEMENTS);
}

#[test]
fn a_new_recovery_quorum_needs_a_valid_confirmation_from_each_holder() {
    let mut fixture = room();
    let holders =
        ["dora", "emil"].map(|name| HolderSecrets::generate(&name.parse().unwrap()).unwrap());
    let public = holders.each_ref().map(|key| key.public().clone());
    let text = plan_with_domain(&fixture.old, (2, &fixture.new), Some((2, &public)));
    let reshare = propose(
        &fixture.old,
        &operator_protocol::plan::parse_plan(&text).unwrap(),
        fixture.opened,
    );

    let after = reshare.manifest();
    let set = (SetKind::Domain, after.set(SetKind::Domain).unwrap());
    let mut valid = fixture.transcript().0.transcript;
    for key in &holders {
        valid.domain_confirmations.extend(SetConfirmation::sign(
            after.hash(),
            set,
            key.signing_key(),
        ));
    }

    let change = ManifestTransition {
        before: fixture.old.chain.current(),
        after,
        signatures: &[],
    };
    let rows: &[RefusalCase<ReshareTranscript>] = &[
        ("the domain confirmation of emil", |it| {
            it.domain_confirmations[1] = it.domain_confirmations[0].clone()
        }),
        ("the domain confirmation of emil", |it| {
            it.domain_confirmations[1].signature = it.domain_confirmations[0].signature
        }),
    ];
    assert_each_refused(&valid, |transcript| check_domain(transcript, &change), rows);
}

#[derive(Clone)]
struct ReshareEvidence {
    fixture: Rc<ReshareFixture>,
    transcript: ReshareTranscript,
    chain: ManifestChain,
    plan: CeremonyPlan,
    verifier: Option<VerifierKey>,
}

impl ReshareEvidence {
    /// Changes the new manifest, and has everybody sign for it again.
    fn reissue(&mut self, change: impl FnOnce(&mut Manifest)) {
        let mut manifest = self.chain.current().clone();
        change(&mut manifest);
        let manifest = manifest.with_pinning_set_id();
        self.chain = self.fixture.old.followed_by(&manifest, &[1, 3]);

        self.transcript.manifest_hash = manifest.hash();
        self.transcript.set_id = manifest.unlock.set_id();
        self.confirm(manifest.hash());
        self.waive(manifest.hash());
    }

    /// Replaces the confirmations with valid ones for this manifest.
    fn confirm(&mut self, manifest: ManifestHash) {
        for (word, key) in self
            .transcript
            .confirmations
            .iter_mut()
            .zip(&self.fixture.new)
        {
            word.manifest = manifest;
            word.signature = key
                .signing_key()
                .sign(CONFIRMATION_PURPOSE, &slot(manifest, word.index));
        }
    }

    /// Replaces the waivers with valid ones for this manifest.
    fn waive(&mut self, manifest: ManifestHash) {
        for word in &mut self.transcript.waivers {
            let key = &self.fixture.old.holders[usize::from(word.signer.get()) - 1];
            word.manifest = manifest;
            word.signature = key
                .signing_key()
                .sign(WAIVER_PURPOSE, &slot(manifest, word.index));
        }
    }
}

fn slot(manifest: ManifestHash, index: ShareIndex) -> Vec<u8> {
    [manifest.as_bytes().as_slice(), &[index.get()]].concat()
}
