mod field_tampering;
mod model;
mod one_time_key;
mod remote;
mod set_change;

use std::collections::BTreeSet;
use std::time::Duration;

use operator_protocol::change::{ChangePlan, ProposalError, UnverifiedProposal};
use proptest::prelude::*;
use quorum::SetId;

use super::testing::{ReshareFixture, open_share, plan_for, plan_with_domain, propose};
use super::*;
use crate::keys::HolderSecrets;
use crate::terminal::HolderAgreement;
use crate::testing::{DtaWithHolders, node_key, node_sign};

#[test]
fn m_old_holders_and_all_new_ones_make_a_successor_that_the_new_shares_open() {
    let mut fixture = ReshareFixture::new((2, 3), (3, 4));
    for number in [1, 3] {
        fixture.consent(number);
    }
    for number in 1..=4 {
        let confirmation = fixture.confirmation_of(number);
        fixture.reshare.confirm(&confirmation).unwrap();
    }
    let successor = fixture.reshare.finish(fixture.opened).unwrap();
    let current = successor.chain.current();
    assert_eq!(current.unlock.epoch().number(), 2);
    assert_eq!(current.unlock.threshold().to_string(), "3 of 4");
    assert_eq!(
        successor.chain.authority_id(),
        fixture.old.chain.authority_id()
    );
    assert_eq!(successor.consented.len(), 2);
    assert!(successor.waived.is_empty());

    let mut collector = quorum::ShareCollector::new(&successor.chain);
    let old = &fixture.old.shares[0];
    let verdict = collector.offer(old.index(), &old.encode());
    assert_eq!(verdict.as_str(), "stale-epoch");
    for number in [2, 3, 4] {
        let share = fixture.new_share(number);
        assert!(
            collector
                .offer(share.share().index(), share.encoded())
                .is_accepted()
        );
    }
    let set = current.unlock.set_id();
    assert_eq!(
        *collector.combine().unwrap().k_quorum(&set),
        *successor.secret.k_quorum(&set)
    );
}

#[test]
fn nothing_is_finished_while_somebody_is_missing_and_who_is_named() {
    let mut fixture = ReshareFixture::new((2, 2), (2, 3));
    fixture.consent(1);
    let confirmation = fixture.confirmation_of(2);
    fixture.reshare.confirm(&confirmation).unwrap();
    assert_eq!(
        fixture
            .reshare
            .finish(fixture.opened)
            .unwrap_err()
            .to_string(),
        "the reshare is not complete; 1 more holder of the current set must consent; not confirmed by new-1, \
         new-3"
    );
}

#[test]
fn a_waiver_needs_m_old_holders_and_m_new_ones_must_still_confirm() {
    let mut fixture = ReshareFixture::new((2, 3), (2, 3));
    for number in [1, 2] {
        fixture.consent(number);
    }
    let confirmation = fixture.confirmation_of(1);
    fixture.reshare.confirm(&confirmation).unwrap();
    for absent in [2, 3] {
        let waiver = fixture.waiver_of(1, absent);
        fixture.reshare.waive(&waiver).unwrap();
        // The same holder counts only once.
        fixture.reshare.waive(&waiver).unwrap();
        assert!(
            fixture
                .reshare
                .missing()
                .unwrap()
                .confirmations
                .iter()
                .any(|name| name.as_str() == format!("new-{absent}"))
        );
        let waiver = fixture.waiver_of(3, absent);
        fixture.reshare.waive(&waiver).unwrap();
    }
    assert_eq!(
        fixture
            .reshare
            .finish(fixture.opened)
            .unwrap_err()
            .to_string(),
        "the reshare is not complete; 1 more of the new holders must confirm their own shares"
    );
    let confirmation = fixture.confirmation_of(3);
    fixture.reshare.confirm(&confirmation).unwrap();
    let successor = fixture.reshare.finish(fixture.opened).unwrap();
    let waived: Vec<_> = successor
        .waived
        .iter()
        .map(|holder| holder.name.to_string())
        .collect();
    assert_eq!(waived, ["new-2"]);
}

#[test]
fn a_consent_without_the_own_share_or_the_own_signature_does_not_count() {
    let mut fixture = ReshareFixture::new((2, 3), (1, 1));
    let (first, mine) = fixture.consent_of(1);
    let (_, yours) = fixture.consent_of(2);
    let error = fixture
        .reshare
        .consent(&first, &yours, fixture.opened)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the consent of holder-1 is not a valid signature on the proposed manifest"
    );
    let mut stolen = first.clone();
    stolen.index = quorum::ShareIndex::new(2).unwrap();
    let error = fixture
        .reshare
        .consent(&stolen, &mine, fixture.opened)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "there is no holder holder-1 with index 2"
    );
    assert_eq!(fixture.reshare.missing().unwrap().consents, 2);
    fixture
        .reshare
        .consent(&first, &mine, fixture.opened)
        .unwrap();
    fixture
        .reshare
        .consent(&first, &mine, fixture.opened)
        .unwrap();
    assert_eq!(fixture.reshare.missing().unwrap().consents, 1);
}

#[test]
fn a_confirmation_of_another_proposal_or_by_another_key_does_not_count() {
    let mut fixture = ReshareFixture::new((1, 1), (2, 2));
    let other = propose(&fixture.old, &fixture.plan, fixture.opened);
    let first = fixture.confirmation_of(1);
    let before = std::mem::replace(&mut fixture.reshare, other);
    let error = fixture.reshare.confirm(&first).unwrap_err();
    assert_eq!(
        error.to_string(),
        "this holder's answer belongs to a different reshare from the open reshare"
    );
    fixture.reshare = before;
    let mut forged = fixture.confirmation_of(2);
    forged.signature = first.signature;
    let error = fixture.reshare.confirm(&forged).unwrap_err();
    assert_eq!(error.to_string(), "this answer file is not signed by new-2");
    assert_eq!(fixture.reshare.missing().unwrap().confirmations.len(), 2);
}

#[test]
fn an_expired_reshare_takes_no_share_any_more() {
    let mut fixture = ReshareFixture::new((1, 1), (1, 1));
    let (envelope, signature) = fixture.consent_of(1);
    let late = fixture.opened + Duration::from_secs(600);
    assert!(fixture.reshare.expire(late));
    let error = fixture
        .reshare
        .consent(&envelope, &signature, late)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the session has expired, and its shares have been wiped"
    );
}

#[test]
fn a_proposal_that_is_not_the_plan_or_not_of_this_authority_is_not_signed() {
    let fixture = ReshareFixture::new((2, 3), (2, 3));
    fn refused(candidate: UnverifiedProposal<'_, operator_protocol::plan::CeremonyPlan>) -> String {
        review_proposal(candidate).unwrap_err().to_string()
    }

    let elsewhere = DtaWithHolders::new(2, 3);
    let plan = plan_for(&elsewhere, 2, &fixture.new);
    assert_eq!(
        refused(UnverifiedProposal {
            plan: &plan,
            ..fixture.candidate()
        }),
        "the proposal does not match the plan: plan differs"
    );
    let fewer = plan_for(&fixture.old, 1, &fixture.new[..1]);
    let unplanned = propose(&fixture.old, &fewer, fixture.opened);
    let mut swapped = unplanned.proposal().clone();
    swapped.proposal.plan = fixture.reshare.proposal().proposal.plan;
    swapped.proposal.session = fixture.reshare.proposal().proposal.session;
    let signature = node_sign(&node_key(), &swapped.proposal.signed_bytes());
    swapped.signature = base::Hex(signature.try_into().unwrap());
    assert_eq!(
        refused(UnverifiedProposal {
            proposal: &swapped,
            ..fixture.candidate()
        }),
        "the proposal does not match the plan: M of N differs"
    );
    swapped.proposal.plan = base::Hex([0; 32]);
    assert_eq!(
        refused(UnverifiedProposal {
            proposal: &swapped,
            ..fixture.candidate()
        }),
        "the proposal is not signed by a node of this authority"
    );
    assert_eq!(
        refused(UnverifiedProposal {
            session: unplanned.session().document(),
            ..fixture.candidate()
        }),
        "the proposal belongs to a different session"
    );
}

#[test]
fn a_proposals_set_id_must_pin_its_manifest() {
    let fixture = ReshareFixture::new((1, 1), (1, 1));
    let examined_with = |set_id: SetId| {
        let mut changed = fixture.reshare.proposal().clone();
        let set = &mut changed.proposal.manifest.unlock;
        let commitments = set.commitments().clone();
        *set = fixture
            .plan
            .unlock
            .to_holder_set(set_id, set.epoch(), commitments)
            .unwrap();
        let signature = node_sign(&node_key(), &changed.proposal.signed_bytes());
        changed.signature = base::Hex(signature.try_into().unwrap());

        let candidate = UnverifiedProposal {
            proposal: &changed,
            ..fixture.candidate()
        };
        review_proposal(candidate).map(drop)
    };

    let own = fixture.reshare.manifest().unlock.set_id();
    assert!(own.is_marked());
    assert_eq!(examined_with(own), Ok(()));
    test_support::assert_refused(
        examined_with(SetId::from_bytes([4; 16])),
        "was created for a different manifest",
    );

    let another = propose(&fixture.old, &fixture.plan, fixture.opened);
    let foreign = another.manifest().unlock.set_id();
    let error = examined_with(foreign).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "holder set {foreign} was created for a different manifest from the first manifest of epoch 2"
        )
    );
    assert!(error.remedy().unwrap().starts_with("do not sign"));
}

#[test]
fn a_share_that_is_not_the_own_new_one_is_not_confirmed() {
    let fixture = ReshareFixture::new((2, 3), (2, 3));
    let error = HolderAgreement::assumed(&fixture.new[0], &fixture.reviewed())
        .confirm(&fixture.new_share(2))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the new share of new-1 does not match the new manifest: its index differs"
    );
    let other = propose(&fixture.old, &fixture.plan, fixture.opened);
    let path = fixture.directory.path().join("other.share");
    std::fs::write(&path, &other.encrypted_shares().unwrap()[0]).unwrap();
    let foreign = open_share(&path, &fixture.new[0]);
    let error = HolderAgreement::assumed(&fixture.new[0], &fixture.reviewed())
        .confirm(&foreign)
        .unwrap_err();
    assert!(error.to_string().ends_with("its set differs"), "{error}");
}

#[test]
fn a_new_recovery_quorum_needs_the_word_of_all_its_holders_and_its_shares_give_the_key() {
    let mut fixture = ReshareFixture::new((1, 1), (1, 1));
    let person = |name: &str| HolderSecrets::generate(&name.parse().unwrap()).unwrap();
    let people = [person("dora"), person("dan")];
    let public: Vec<_> = people.iter().map(|key| key.public().clone()).collect();
    fixture.text = plan_with_domain(&fixture.old, (1, &fixture.new), Some((2, &public)));
    fixture.plan = operator_protocol::plan::parse_plan(&fixture.text).unwrap();
    fixture.reshare = propose(&fixture.old, &fixture.plan, fixture.opened);
    fixture.consent(1);
    let confirmation = fixture.confirmation_of(1);
    fixture.reshare.confirm(&confirmation).unwrap();
    assert_eq!(
        fixture
            .reshare
            .finish(fixture.opened)
            .unwrap_err()
            .to_string(),
        "the reshare is not complete; recovery shares not confirmed by dora, dan"
    );
    let words: Vec<_> = {
        let request = fixture.request();
        let reviewed = fixture.reviewed();
        let sealed: Vec<_> = request.encrypted_shares().collect();
        assert_eq!(sealed.len(), 3);
        let word = |(at, key): (usize, &HolderSecrets)| {
            let share =
                crate::keys::sharefile::decrypt_text(sealed[at + 1].2, "share", key).unwrap();
            HolderAgreement::assumed(key, &reviewed)
                .confirm_domain(&share)
                .unwrap()
        };
        // A share of one set does not pass for a share of the other.
        let unlock =
            crate::keys::sharefile::decrypt_text(sealed[0].2, "share", &fixture.new[0]).unwrap();
        let error = HolderAgreement::assumed(&people[0], &reviewed)
            .confirm_domain(&unlock)
            .unwrap_err();
        assert!(error.to_string().ends_with("its set differs"), "{error}");
        people.iter().enumerate().map(word).collect()
    };
    let mut forged = words[0].clone();
    forged.signature = words[1].signature;
    let error = fixture.reshare.confirm_domain(&forged).unwrap_err();
    assert_eq!(error.to_string(), "this answer file is not signed by dora");
    for word in &words {
        assert!(fixture.reshare.confirm_domain(word).unwrap().is_new);
        assert!(!fixture.reshare.confirm_domain(word).unwrap().is_new);
    }
    let successor = fixture.reshare.finish(fixture.opened).unwrap();
    let domain = successor.chain.current().domain.clone().unwrap();
    assert_eq!(domain.set.threshold().to_string(), "2 of 2");
    assert_eq!(successor.domain_confirmations, words);

    // If the next plan has no `[domain]`, the recovery quorum stays.
    let mut next = ReshareFixture::new((1, 1), (1, 1));
    let error = next.reshare.confirm_domain(&words[0]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "this reshare does not create a recovery quorum"
    );
}

/// One message that reaches the authority.
#[derive(Clone, Copy, Debug)]
enum HolderMessage {
    Consent(u8),
    Confirm(u8),
    Waive(u8, u8),
}

fn message() -> impl Strategy<Value = HolderMessage> {
    prop_oneof![
        (1..=3u8).prop_map(HolderMessage::Consent),
        (1..=3u8).prop_map(HolderMessage::Confirm),
        ((1..=3u8), (1..=3u8)).prop_map(|(signer, absent)| HolderMessage::Waive(signer, absent)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    /// In any order of messages, the reshare finishes exactly when an independent count says it should.
    #[test]
    fn a_reshare_is_finished_exactly_when_everybody_needed_has_spoken(
        messages in proptest::collection::vec(message(), 0..16),
        m_old in 1..=3u8,
        m_new in 1..=3u8,
    ) {
        let mut room = ReshareFixture::new((m_old, 3), (m_new, 3));
        let mut consents = BTreeSet::new();
        let mut confirmed = BTreeSet::new();
        let mut waivers = BTreeSet::new();
        for message in messages {
            match message {
                HolderMessage::Consent(number) => {
                    room.consent(number);
                    consents.insert(number);
                }
                HolderMessage::Confirm(number) => {
                    let confirmation = room.confirmation_of(number);
                    room.reshare.confirm(&confirmation).unwrap();
                    confirmed.insert(number);
                }
                HolderMessage::Waive(signer, absent) => {
                    let waiver = room.waiver_of(signer, absent);
                    room.reshare.waive(&waiver).unwrap();
                    waivers.insert((absent, signer));
                }
            }
            let waived = |slot: u8| waivers.iter().filter(|(absent, _)| *absent == slot).count();
            let complete = consents.len() >= usize::from(m_old)
                && confirmed.len() >= usize::from(m_new)
                && (1..=3).all(|slot| confirmed.contains(&slot) || waived(slot) >= usize::from(m_old));
            prop_assert_eq!(room.reshare.finish(room.opened).is_ok(), complete);
        }
    }
}

#[test]
fn a_holder_in_force_approves_a_reshare_only_if_its_plan_says_so() {
    let old = DtaWithHolders::new(2, 3);
    let new = DtaWithHolders::new(2, 2).holders;
    let stranger = HolderSecrets::generate(&"yara".parse().unwrap()).unwrap();
    let approvers: String = [old.holders[2].public(), stranger.public()]
        .map(|who| {
            let name = who.name.as_str();
            let key = who.sign_key;
            format!("[[approval.approvers]]\nname = \"{name}\"\nsign_key = \"{key}\"\n")
        })
        .concat();
    let with = |word: &str| {
        let approval = format!("\n[approval]\nm = 2\n{word}\n{approvers}");
        let text = plan_with_domain(&old, (2, &new), None);
        operator_protocol::plan::parse_plan(&(text + &approval)).unwrap()
    };
    let in_force = old.chain.current();
    // A departing holder would approve her own departure.
    let error = with("").check_against(in_force).unwrap_err();
    let name = old.holders[2].public().name.to_string();
    assert_eq!(error, ProposalError::HolderApproves(name));
    assert!(
        error
            .to_string()
            .ends_with("is both an approver of this plan and a current holder")
    );
    assert!(error.remedy().unwrap().contains("`holders_approve`"));
    let word = format!(
        "holders_approve = {:?}",
        operator_protocol::plan::HOLDERS_APPROVE_PHRASE
    );
    with(&word).check_against(in_force).unwrap();
}
