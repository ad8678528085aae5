#![allow(clippy::unwrap_used)]

mod change;
mod model;
mod one_time_key;
mod remote;
mod walk;

use std::collections::BTreeSet;
use std::time::Duration;

use operator_protocol::change::{Candidate, ChangePlan, ExamineError};
use proptest::prelude::*;
use quorum::SetId;

use super::testroom::{Room, open_share, plan_for, plan_with_domain, propose};
use super::*;
use crate::keys::HolderSecrets;
use crate::terminal::Agreed;
use crate::testing::{Dealt, node_key, node_sign};

#[test]
fn m_old_holders_and_all_new_ones_make_a_successor_that_the_new_shares_open() {
    let mut room = Room::new((2, 3), (3, 4));
    for number in [1, 3] {
        room.consent(number);
    }
    for number in 1..=4 {
        let confirmation = room.confirmation_of(number);
        room.reshare.confirm(&confirmation).unwrap();
    }
    let successor = room.reshare.finish(room.opened).unwrap();
    let current = successor.chain.current();
    assert_eq!(current.unlock.epoch().number(), 2);
    assert_eq!(current.unlock.threshold().to_string(), "3 of 4");
    assert_eq!(
        successor.chain.authority_id(),
        room.old.chain.authority_id()
    );
    assert_eq!(successor.consented.len(), 2);
    assert!(successor.waived.is_empty());

    let mut collector = quorum::Collector::new(&successor.chain);
    let old = &room.old.shares[0];
    let verdict = collector.offer(old.index(), &old.encode());
    assert_eq!(verdict.as_str(), "stale-epoch");
    for number in [2, 3, 4] {
        let share = room.new_share(number);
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
    let mut room = Room::new((2, 2), (2, 3));
    room.consent(1);
    let confirmation = room.confirmation_of(2);
    room.reshare.confirm(&confirmation).unwrap();
    assert_eq!(
        room.reshare.finish(room.opened).unwrap_err().to_string(),
        "the reshare is not complete; 1 more holder of the current set must consent; not confirmed by new-1, \
         new-3"
    );
}

#[test]
fn a_waiver_needs_m_old_holders_and_m_new_ones_must_still_confirm() {
    let mut room = Room::new((2, 3), (2, 3));
    for number in [1, 2] {
        room.consent(number);
    }
    let confirmation = room.confirmation_of(1);
    room.reshare.confirm(&confirmation).unwrap();
    for absent in [2, 3] {
        let waiver = room.waiver_of(1, absent);
        room.reshare.waive(&waiver).unwrap();
        // The same holder counts only once.
        room.reshare.waive(&waiver).unwrap();
        assert!(
            room.reshare
                .missing()
                .unwrap()
                .confirmations
                .iter()
                .any(|name| name.as_str() == format!("new-{absent}"))
        );
        let waiver = room.waiver_of(3, absent);
        room.reshare.waive(&waiver).unwrap();
    }
    assert_eq!(
        room.reshare.finish(room.opened).unwrap_err().to_string(),
        "the reshare is not complete; 1 more of the new holders must confirm their own shares"
    );
    let confirmation = room.confirmation_of(3);
    room.reshare.confirm(&confirmation).unwrap();
    let successor = room.reshare.finish(room.opened).unwrap();
    let waived: Vec<_> = successor
        .waived
        .iter()
        .map(|holder| holder.name.to_string())
        .collect();
    assert_eq!(waived, ["new-2"]);
}

#[test]
fn a_consent_without_the_own_share_or_the_own_signature_does_not_count() {
    let mut room = Room::new((2, 3), (1, 1));
    let (first, mine) = room.consent_of(1);
    let (_, yours) = room.consent_of(2);
    let error = room
        .reshare
        .consent(&first, &yours, room.opened)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the consent of holder-1 is not a valid signature on the proposed manifest"
    );
    let mut stolen = first.clone();
    stolen.index = quorum::ShareIndex::new(2).unwrap();
    let error = room
        .reshare
        .consent(&stolen, &mine, room.opened)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "there is no holder holder-1 with index 2"
    );
    assert_eq!(room.reshare.missing().unwrap().consents, 2);
    room.reshare.consent(&first, &mine, room.opened).unwrap();
    room.reshare.consent(&first, &mine, room.opened).unwrap();
    assert_eq!(room.reshare.missing().unwrap().consents, 1);
}

#[test]
fn a_confirmation_of_another_proposal_or_by_another_key_does_not_count() {
    let mut room = Room::new((1, 1), (2, 2));
    let other = propose(&room.old, &room.plan, room.opened);
    let first = room.confirmation_of(1);
    let before = std::mem::replace(&mut room.reshare, other);
    let error = room.reshare.confirm(&first).unwrap_err();
    assert_eq!(
        error.to_string(),
        "this answer is not for the open proposal"
    );
    room.reshare = before;
    let mut forged = room.confirmation_of(2);
    forged.signature = first.signature;
    let error = room.reshare.confirm(&forged).unwrap_err();
    assert_eq!(error.to_string(), "this answer is not signed by new-2");
    assert_eq!(room.reshare.missing().unwrap().confirmations.len(), 2);
}

#[test]
fn an_expired_reshare_takes_no_share_any_more() {
    let mut room = Room::new((1, 1), (1, 1));
    let (envelope, signature) = room.consent_of(1);
    let late = room.opened + Duration::from_secs(600);
    assert!(room.reshare.expire(late));
    let error = room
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
    let room = Room::new((2, 3), (2, 3));
    fn refused(candidate: Candidate<'_, operator_protocol::plan::Plan>) -> String {
        examine(candidate).unwrap_err().to_string()
    }

    let elsewhere = Dealt::new(2, 3);
    let plan = plan_for(&elsewhere, 2, &room.new);
    assert_eq!(
        refused(Candidate {
            plan: &plan,
            ..room.candidate()
        }),
        "the proposal does not match the plan: plan differs"
    );
    let fewer = plan_for(&room.old, 1, &room.new[..1]);
    let unplanned = propose(&room.old, &fewer, room.opened);
    let mut swapped = unplanned.proposal().clone();
    swapped.proposal.plan = room.reshare.proposal().proposal.plan;
    swapped.proposal.session = room.reshare.proposal().proposal.session;
    let signature = node_sign(&node_key(), &swapped.proposal.signed_bytes());
    swapped.signature = base::Hex(signature.try_into().unwrap());
    assert_eq!(
        refused(Candidate {
            proposal: &swapped,
            ..room.candidate()
        }),
        "the proposal does not match the plan: M of N differs"
    );
    swapped.proposal.plan = base::Hex([0; 32]);
    assert_eq!(
        refused(Candidate {
            proposal: &swapped,
            ..room.candidate()
        }),
        "the proposal is not signed by a node of this authority"
    );
    assert_eq!(
        refused(Candidate {
            session: unplanned.session().document(),
            ..room.candidate()
        }),
        "the proposal belongs to a different session"
    );
}

#[test]
fn a_marked_id_must_pin_the_proposal_and_an_earlier_authoritys_unmarked_id_need_not() {
    let room = Room::new((1, 1), (1, 1));
    let examined_with = |set_id: SetId| {
        let mut changed = room.reshare.proposal().clone();
        let set = &mut changed.proposal.manifest.unlock;
        let commitments = set.commitments().clone();
        *set = room
            .plan
            .unlock
            .describe(set_id, set.epoch(), commitments)
            .unwrap();
        let signature = node_sign(&node_key(), &changed.proposal.signed_bytes());
        changed.signature = base::Hex(signature.try_into().unwrap());

        let candidate = Candidate {
            proposal: &changed,
            ..room.candidate()
        };
        examine(candidate).map(drop)
    };

    let own = room.reshare.manifest().unlock.set_id();
    assert!(own.is_marked());
    assert_eq!(examined_with(own), Ok(()));
    assert_eq!(examined_with(SetId::from_bytes([4; 16])), Ok(()));

    let another = propose(&room.old, &room.plan, room.opened);
    let foreign = another.manifest().unlock.set_id();
    let error = examined_with(foreign).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("the manifest that begins epoch 2 is not the one that set {foreign} was dealt for")
    );
    assert!(error.remedy().unwrap().starts_with("do not sign"));
}

#[test]
fn a_share_that_is_not_the_own_new_one_is_not_confirmed() {
    let room = Room::new((2, 3), (2, 3));
    let error = Agreed::assumed(&room.new[0], &room.reviewed())
        .confirm(&room.new_share(2))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the new share of new-1 does not match the new manifest: its index differs"
    );
    let other = propose(&room.old, &room.plan, room.opened);
    let path = room.directory.path().join("other.share");
    std::fs::write(&path, &other.sealed_shares().unwrap()[0]).unwrap();
    let foreign = open_share(&path, &room.new[0]);
    let error = Agreed::assumed(&room.new[0], &room.reviewed())
        .confirm(&foreign)
        .unwrap_err();
    assert!(error.to_string().ends_with("its set differs"), "{error}");
}

#[test]
fn a_new_domain_set_needs_the_word_of_all_its_holders_and_its_shares_give_the_key() {
    let mut room = Room::new((1, 1), (1, 1));
    let person = |name: &str| HolderSecrets::generate(&name.parse().unwrap()).unwrap();
    let people = [person("dora"), person("dan")];
    let public: Vec<_> = people.iter().map(|key| key.public().clone()).collect();
    room.text = plan_with_domain(&room.old, (1, &room.new), Some((2, &public)));
    room.plan = operator_protocol::plan::check(&room.text).unwrap();
    room.reshare = propose(&room.old, &room.plan, room.opened);
    room.consent(1);
    let confirmation = room.confirmation_of(1);
    room.reshare.confirm(&confirmation).unwrap();
    assert_eq!(
        room.reshare.finish(room.opened).unwrap_err().to_string(),
        "the reshare is not complete; domain shares not confirmed by dora, dan"
    );
    let words: Vec<_> = {
        let request = room.request();
        let reviewed = room.reviewed();
        let sealed: Vec<_> = request.sealed().collect();
        assert_eq!(sealed.len(), 3);
        let word = |(at, key): (usize, &HolderSecrets)| {
            let share = crate::keys::sharefile::open_text(sealed[at + 1].2, "share", key).unwrap();
            Agreed::assumed(key, &reviewed)
                .confirm_domain(&share)
                .unwrap()
        };
        // A share of one set does not pass for a share of the other.
        let unlock = crate::keys::sharefile::open_text(sealed[0].2, "share", &room.new[0]).unwrap();
        let error = Agreed::assumed(&people[0], &reviewed)
            .confirm_domain(&unlock)
            .unwrap_err();
        assert!(error.to_string().ends_with("its set differs"), "{error}");
        people.iter().enumerate().map(word).collect()
    };
    let mut forged = words[0].clone();
    forged.signature = words[1].signature;
    let error = room.reshare.confirm_domain(&forged).unwrap_err();
    assert_eq!(error.to_string(), "this answer is not signed by dora");
    for word in &words {
        assert!(room.reshare.confirm_domain(word).unwrap().first);
        assert!(!room.reshare.confirm_domain(word).unwrap().first);
    }
    let successor = room.reshare.finish(room.opened).unwrap();
    let domain = successor.chain.current().domain.clone().unwrap();
    assert_eq!(domain.set.threshold().to_string(), "2 of 2");
    assert_eq!(successor.domain_confirmations, words);

    // If the next plan has no `[domain]`, the domain set stays.
    let mut next = Room::new((1, 1), (1, 1));
    let error = next.reshare.confirm_domain(&words[0]).unwrap_err();
    assert_eq!(error.to_string(), "this reshare deals no domain set");
}

/// One message that reaches the authority.
#[derive(Clone, Copy, Debug)]
enum Message {
    Consent(u8),
    Confirm(u8),
    Waive(u8, u8),
}

fn message() -> impl Strategy<Value = Message> {
    prop_oneof![
        (1..=3u8).prop_map(Message::Consent),
        (1..=3u8).prop_map(Message::Confirm),
        ((1..=3u8), (1..=3u8)).prop_map(|(signer, absent)| Message::Waive(signer, absent)),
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
        let mut room = Room::new((m_old, 3), (m_new, 3));
        let mut consents = BTreeSet::new();
        let mut confirmed = BTreeSet::new();
        let mut waivers = BTreeSet::new();
        for message in messages {
            match message {
                Message::Consent(number) => {
                    room.consent(number);
                    consents.insert(number);
                }
                Message::Confirm(number) => {
                    let confirmation = room.confirmation_of(number);
                    room.reshare.confirm(&confirmation).unwrap();
                    confirmed.insert(number);
                }
                Message::Waive(signer, absent) => {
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
    let old = Dealt::new(2, 3);
    let new = Dealt::new(2, 2).holders;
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
        operator_protocol::plan::check(&(text + &approval)).unwrap()
    };
    let in_force = old.chain.current();
    // A departing holder would approve her own departure.
    let error = with("").check_against(in_force).unwrap_err();
    let name = old.holders[2].public().name.to_string();
    assert_eq!(error, ExamineError::HolderApproves(name));
    assert!(
        error
            .to_string()
            .ends_with("is both an approver of this plan and a current holder")
    );
    assert!(error.remedy().unwrap().contains("`holders_approve`"));
    let word = format!(
        "holders_approve = {:?}",
        operator_protocol::plan::HOLDERS_APPROVE
    );
    with(&word).check_against(in_force).unwrap();
}
