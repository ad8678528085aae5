//! What a holder's tool checks before it signs anything in a reshare.

use base::Result;
use holder::HolderAgreement;
use holder::keys::HolderSecrets;
use holder::keys::sharefile::DecryptedShare;
use holder::reshare::{
    ProposedReshare, ReshareRole, UnconfirmedReshareRole, review_proposal, verify_reshare_session,
};
use holder::session::HolderCheckpointFile;
use operator_protocol::change::{KeyHistoryFile, ManifestChangeRequest};
use operator_protocol::holder::PLAIN_SHARE_HEADER;
use operator_protocol::testing::*;
use quorum::{EarlierKeys, Epoch, HolderShare, KeyHistory, SetId, SetKind, Threshold};
use test_support::assert_refused;
use test_support::valid_input::ValidInput;

use crate::{opened, secrets};

#[test]
fn a_new_share_is_taken_and_confirmed_only_if_every_field_fits_the_manifest() {
    let instance = InMemoryInstance::initialise();
    let draft = instance.draft(instance.plan());

    for (who, kind, dealt, place) in [
        ("alice", SetKind::Unlock, &draft.unlock, 0),
        ("dora", SetKind::Domain, draft.domain.as_ref().unwrap(), 3),
    ] {
        with_agreement(&draft, who, |agreed| {
            let take = |share: &HolderShare| {
                let mut request = agreed.signable().proposed.request.clone();
                let plaintext = [PLAIN_SHARE_HEADER, share.encode().as_slice()].concat();
                request.shares[place] = recipient(who).encrypt(&plaintext).unwrap();
                agreed.decrypt_new_shares(&request)
            };
            let good = take(&dealt.share(1, &instance.chain)).unwrap();
            assert!(!agreed.answer(&good, None).unwrap().is_empty());

            let differs = |what: &str, change: &dyn Fn(&mut HolderShare)| {
                let mut share = dealt.share(1, &instance.chain);
                change(&mut share);
                let reason = format!("its {what} differs");
                assert_refused(take(&share), &reason);
                assert_refused(agreed.answer(&[(kind, opened(&share))], None), &reason);
            };
            differs("authority", &|it| it.genesis = other_authority());
            differs("set", &|it| it.set_id = SetId::from_bytes([9; 16]));
            differs("epoch", &|it| it.epoch = Epoch::GENESIS);
            differs("threshold", &|it| {
                it.threshold = Threshold::new(1, 3).unwrap()
            });
            differs("index", &|it| {
                it.value = dealt.share(2, &instance.chain).value
            });
            differs("holder", &|it| it.holder = name("mallory"));
            differs("value", &|it| it.value = instance.share(1).value);
        });
    }
}

#[test]
fn a_new_share_is_confirmed_only_with_the_signed_key_history_read_back() {
    let instance = InMemoryInstance::initialise();
    let draft = instance.draft(instance.plan());
    let mut request = draft.request();
    request.proposal.proposal.history = Some(KeyHistory {
        earlier_keys: EarlierKeys {
            sealed: vec![7; 60],
            since: Epoch::GENESIS,
        },
        endorsement: None,
        wraps: Vec::new(),
    });
    request.proposal.signature.0 = signature("node", &request.proposal.proposal.signed_bytes());

    let alice = secrets("alice");
    let seen = HolderCheckpointFile::default();
    let answer = |request: &ManifestChangeRequest, saved: Option<&[u8]>| -> Result<_> {
        let session = verify_reshare_session(request, &alice, None, &seen, time(0))?;
        let plan = &draft.plan;
        let reviewed = &review_proposal(request.unverified_proposal(plan))?;
        let role = ProposedReshare {
            request,
            plan,
            reviewed,
        }
        .role_of(session, &[])?
        .confirm(&[])?;
        let agreed = agree(&alice, &role);
        agreed.answer(&agreed.decrypt_new_shares(request)?, saved)
    };

    let file = KeyHistoryFile::from_request(&request).unwrap().to_armour();
    assert!(
        answer(&request, Some(file.as_bytes()))
            .unwrap()
            .confirmation
            .is_some()
    );
    for wrong in [None, Some(&file.as_bytes()[1..])] {
        assert_refused(answer(&request, wrong), "does not read back");
    }

    request.proposal.proposal.history = None;
    assert_refused(answer(&request, None), "not signed by a node");
}

#[test]
fn a_share_for_somebody_elses_hardware_is_neither_confirmed_nor_waived() {
    let instance = InMemoryInstance::initialise();
    let mut plan = instance.plan();
    plan.unlock = two_of(&["alice", "yuki"]);
    let draft = instance.draft(plan);
    let roster = draft.manifest.unlock.roster();
    let share = opened(&draft.unlock.share(2, &instance.chain));

    with_agreement(&draft, "carol", |agreed| {
        agreed.waive(&roster[0]).unwrap();
        assert_refused(agreed.waive(&roster[1]), "cannot be waived");
        assert_refused(agreed.confirm(&share), "its holder differs");

        // This key file has yuki's signing key, but not the hardware that the plan names.
        let yuki = secrets("yuki");
        let agreed = agree(&yuki, agreed.signable());
        assert_refused(agreed.confirm(&share), "its recipient differs");
        assert_refused(agreed.waive(&roster[0]), "cannot sign");
        assert_refused(agreed.sign_successor(), "cannot sign");
    });

    let carol = secrets("carol");
    let waive = |who: &str| with_part(&draft, &carol, None, &[who.to_owned()], |_| Ok(()));
    waive("alice").unwrap();
    assert_refused(waive("yuki"), "cannot be waived");
    assert_refused(waive("bob"), "no new holder bob");
}

#[test]
fn an_unlock_share_is_not_confirmed_as_a_domain_share() {
    let instance = InMemoryInstance::initialise();
    let mut plan = instance.plan();
    plan.domain = None;
    let draft = instance.draft(plan);
    let share = opened(&draft.unlock.share(1, &instance.chain));

    with_agreement(&draft, "alice", |agreed| {
        agreed.confirm(&share).unwrap();
        assert_refused(agreed.confirm_domain(&share), "its set differs");
    });
}

#[test]
fn a_holder_takes_no_part_if_her_own_entry_has_a_false_key() {
    let instance = InMemoryInstance::initialise();
    let erin = secrets("erin");
    let valid = ValidInput::new(instance.plan(), |it| {
        with_part(&instance.draft(it.clone()), &erin, None, &[], |_| Ok(()))
    });

    valid.but("a different key under the name erin", |it| {
        it.unlock.holders[2].sign_key = key("mallory").public()
    });
    for other in [recipient("mallory"), recipient("yuki"), tagged_recipient(2)] {
        valid.but("somebody else's key", |it| {
            it.unlock.holders[2].recipient = other
        });
    }
}

#[test]
fn a_holder_consents_only_after_hearing_every_key_that_is_not_in_force() {
    let instance = InMemoryInstance::initialise();
    let alice = secrets("alice");
    let share = opened(&instance.share(1));
    let [erin, _] = holder::key_fingerprint::ClaimedKeyOwner::roles_of(secrets("erin").public());
    let confirmed_fingerprints = [erin.confirm_fingerprint(&erin.fingerprint()).unwrap()];

    let mut plan = instance.plan();
    plan.domain = None;
    let valid = ValidInput::new(plan, |it| {
        with_part(
            &instance.draft(it.clone()),
            &alice,
            Some(&share),
            &[],
            |role| role.confirm(&confirmed_fingerprints).map(drop),
        )
    });

    let false_key = key("mallory").public();
    for (at, who) in ["alice", "bob", "erin"].into_iter().enumerate() {
        let reason = format!("the fingerprint of {who} as a holder is missing");
        valid.but(&reason, |it| it.unlock.holders[at].sign_key = false_key);
        valid.but("fingerprint of zoe", |it| {
            it.unlock.holders[at].name = "zoe".parse().unwrap()
        });
    }
    valid.but("fingerprint of bob", |it| {
        it.unlock.holders[1].recipient = recipient("mallory")
    });
    valid.but("fingerprint of erin", |it| {
        it.unlock.holders[2].recipient = recipient("mallory")
    });
    valid.but("fingerprint of xena", |it| {
        it.approval = approved_by(["xena", "yara"])
    });
    // The manifest names ann, but her admin set may have been replaced since.
    valid.but("fingerprint of ann", |it| {
        it.unlock = two_of(&["alice", "ann"])
    });
}

#[test]
fn a_holder_who_says_no_gives_no_access_to_her_key() {
    let plan = InMemoryInstance::initialise().plan();
    let signable = holder::plan_approval::ApprovalSubject::Plan(&plan);
    assert_refused(
        HolderAgreement::ask(&secrets("alice"), &signable, |_, _| Err("declined")),
        "declined",
    );
}

#[test]
fn a_plan_counts_as_the_same_only_with_the_same_text_and_the_same_values() {
    let is_same =
        |other: &str| holder::plan_approval::is_same_but_for_formatting("name = \"ab\"\n", other);

    assert!(is_same("name = \"ab\"  \r\n"));
    assert!(!is_same("name = \"ab\" # approved\n"));
    assert!(!is_same("name = \"a\u{200b}b\"\n"));
}

/// Makes all the checks that come before a holder hears the others' words.
fn with_part(
    draft: &ReshareDraft,
    holder: &HolderSecrets,
    share: Option<&DecryptedShare>,
    waived: &[String],
    then: impl FnOnce(UnconfirmedReshareRole<'_>) -> Result<()>,
) -> Result<()> {
    let request = &draft.request();
    let plan = &draft.plan;
    let seen = HolderCheckpointFile::default();

    let vetted = verify_reshare_session(request, holder, share, &seen, time(0))?;
    let reviewed = &review_proposal(request.unverified_proposal(plan))?;
    let proposed = ProposedReshare {
        request,
        plan,
        reviewed,
    };
    then(proposed.role_of(vetted, waived)?)
}

/// Lets somebody agree who presents no old share.
fn with_agreement(
    draft: &ReshareDraft,
    who: &str,
    then: impl FnOnce(HolderAgreement<'_, ReshareRole<'_>>),
) {
    let holder = secrets(who);
    let outcome = with_part(draft, &holder, None, &[], |role| {
        then(agree(&holder, &role.confirm(&[])?));
        Ok(())
    });
    outcome.unwrap();
}

fn agree<'a, 'p>(
    holder: &'a HolderSecrets,
    role: &'a ReshareRole<'p>,
) -> HolderAgreement<'a, ReshareRole<'p>> {
    HolderAgreement::ask(holder, role, |_, _| Ok::<(), ()>(())).unwrap()
}
