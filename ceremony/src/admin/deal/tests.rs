#![allow(clippy::unwrap_used)]

use operator_protocol::plan::PlannedHolder;
use operator_protocol::transcript::StepRecord;
use quorum::Timestamp;
use test_ceremony::refusal::{assert_refused, other, other_hash, stranger};

use super::*;
use crate::terminal::{Echo, Turn};
use crate::testing::{Dealt, hardware_recipient};

/// A prompter that takes every copy as a file, and knows which copies were ordered otherwise.
#[derive(Default)]
struct Script {
    pins: Vec<CopyName>,
    papers: Vec<CopyName>,
}

impl Prompter for Script {
    fn now(&self) -> Timestamp {
        "2026-11-20T18:48:00Z".parse().unwrap()
    }

    fn report(&mut self, _: &StepRecord, _: u32) {}

    fn call(&mut self, _: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        Err(PrompterError::Later)
    }

    fn turn(&mut self) -> Turn {
        Turn::Scripted(Echo::Nowhere)
    }

    fn thank(&mut self, _: Seat<'_>, _: &[PathBuf]) {}

    fn pins_given(&self) -> Vec<CopyName> {
        self.pins.clone()
    }

    fn papers_ordered(&self) -> &[CopyName] {
        &self.papers
    }
}

fn plan_of(dealt: &Dealt) -> SetPlan {
    let holders = dealt.holders.iter();
    SetPlan {
        threshold: dealt.chain.current().unlock.threshold(),
        holders: holders.map(|key| PlannedHolder::of(key.public())).collect(),
        copies: 1,
    }
}

fn first_seat(plan: &SetPlan) -> Seat<'_> {
    Seat {
        set: SetKind::Admin,
        index: ShareIndex::new(1).unwrap(),
        threshold: plan.threshold,
        holder: &plan.holders[0],
    }
}

/// Deals `share` as the first of the set in `dealt`, to whoever has `key`. Also returns the number of confirmations.
fn hand_over_first(dealt: &Dealt, share: Share, key: &HolderSecrets) -> (Result, usize) {
    let directory = tempfile::tempdir().unwrap();
    let plan = plan_of(dealt);
    let name: Name = other();
    let authority = dealt.chain.authority_id();
    let set = &dealt.chain.current().unlock;
    let mut prompter = Script::default();

    let renewal = Renewal {
        authority: &name,
        resets_user_pin: false,
        current: set,
        record: AdminRecord {
            v: Version1,
            authority,
            predecessor: other_hash(),
            set: set.clone(),
            hsms: Vec::new(),
            waived: Vec::new(),
            created: prompter.now(),
        },
        left_behind: &[],
        plan: None,
    };
    let mut deal = Deal {
        authority: &name,
        plan: &plan,
        out_dir: directory.path(),
        seats: vec![(first_seat(&plan), share)],
        collector: Collector::for_set(authority, (SetKind::Admin, set), []),
        signatures: Vec::new(),
        confirmations: BTreeMap::new(),
    };

    let agreed = Agreed::assumed(key, &renewal);
    let outcome = deal.hand_over(&mut prompter, &agreed, &mut Vec::new());
    (outcome, deal.confirmations.len())
}

#[test]
fn a_holder_confirms_only_an_own_share_that_verifies_when_it_is_read_back() {
    let dealt = Dealt::new(2, 2);
    let key = &dealt.holders[0];
    let genuine = || Share::decode(&dealt.shares[0].encode()).unwrap();

    let (outcome, confirmations) = hand_over_first(&dealt, genuine(), key);
    outcome.unwrap();
    assert_eq!(confirmations, 1);

    // This share reads back as it was written, so only the set's commitments show that its value is wrong.
    let mut wrong = genuine();
    wrong.value = Dealt::new(2, 2).shares.remove(0).value;
    let (outcome, confirmations) = hand_over_first(&dealt, wrong, key);
    assert_refused(outcome, "share 1 was read back and differs");
    assert_eq!(confirmations, 0);

    let (outcome, _) = hand_over_first(&dealt, genuine(), &stranger());
    assert_refused(outcome, "cannot sign the record");
}

#[test]
fn a_pin_or_a_page_is_refused_for_a_copy_that_cannot_have_it() {
    let mut plan = plan_of(&Dealt::new(2, 2));
    let planned = first_seat(&plan).copy(1);
    let with_pin = |copy: &CopyName| Script {
        pins: vec![copy.clone()],
        ..Script::default()
    };
    let on_paper = |copy: &CopyName| Script {
        papers: vec![copy.clone()],
        ..Script::default()
    };
    refuse_stray_copies(&with_pin(&planned), &plan).unwrap();
    refuse_stray_copies(&on_paper(&planned), &plan).unwrap();

    let of_a_stranger = CopyName {
        holder: other(),
        ..planned.clone()
    };
    for stray in [first_seat(&plan).copy(2), of_a_stranger] {
        let outcome = refuse_stray_copies(&with_pin(&stray), &plan);
        assert_refused(outcome, "a PIN was given*has no such copy");
        let outcome = refuse_stray_copies(&on_paper(&stray), &plan);
        assert_refused(outcome, "*on paper, but the new set has no such copy");
    }

    // A hardware key cannot open a page.
    check_hardware_keys(&on_paper(&planned), &plan).unwrap();
    plan.holders[0].recipient = hardware_recipient();
    let error = check_hardware_keys(&on_paper(&planned), &plan).unwrap_err();
    assert_eq!(error.to_string(), PaperError::PluginRecipient.to_string());
}
