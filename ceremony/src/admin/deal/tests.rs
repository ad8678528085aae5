use operator_protocol::plan::PlannedHolder;
use operator_protocol::transcript::StepRecord;
use quorum::Timestamp;
use test_ceremony::refusal::{assert_refused, other_hash, other_name, unknown_holder};

use super::*;
use crate::terminal::{EchoTarget, HolderTurn};
use crate::testing::{DtaWithHolders, hardware_recipient};

/// A prompter that takes every copy as a file, and knows which copies were ordered otherwise.
#[derive(Default)]
struct FileCopyPrompter {
    pins: Vec<ShareCopyId>,
    papers: Vec<ShareCopyId>,
}

impl CeremonyPrompter for FileCopyPrompter {
    fn now(&self) -> Timestamp {
        "2026-11-20T18:48:00Z".parse().unwrap()
    }

    fn report(&mut self, _: &StepRecord, _: u32) {}

    fn call_holder(&mut self, _: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        Err(PrompterError::Postponed)
    }

    fn turn(&mut self) -> HolderTurn {
        HolderTurn::Scripted(EchoTarget::Nowhere)
    }

    fn finish_turn(&mut self, _: HolderSlot<'_>, _: &[PathBuf]) {}

    fn copies_with_pins(&self) -> Vec<ShareCopyId> {
        self.pins.clone()
    }

    fn paper_copies(&self) -> &[ShareCopyId] {
        &self.papers
    }
}

fn plan_of(dealt: &DtaWithHolders) -> HolderSetPlan {
    let holders = dealt.holders.iter();
    HolderSetPlan {
        threshold: dealt.chain.current().unlock.threshold(),
        holders: holders
            .map(|key| PlannedHolder::from_public(key.public()))
            .collect(),
        copies: 1,
    }
}

fn first_seat(plan: &HolderSetPlan) -> HolderSlot<'_> {
    HolderSlot {
        set: SetKind::Admin,
        index: ShareIndex::new(1).unwrap(),
        threshold: plan.threshold,
        holder: &plan.holders[0],
    }
}

/// Deals `share` as the first of the set in `dealt`, to whoever has `key`. Also returns the number of confirmations.
fn hand_over_first(
    dealt: &DtaWithHolders,
    share: HolderShare,
    key: &HolderSecrets,
) -> (Result, usize) {
    let directory = tempfile::tempdir().unwrap();
    let plan = plan_of(dealt);
    let name: Name = other_name();
    let authority = dealt.chain.authority_id();
    let set = &dealt.chain.current().unlock;
    let mut prompter = FileCopyPrompter::default();

    let renewal = AdminRenewal {
        authority: &name,
        resets_user_pin: false,
        current: set,
        record: AdminRecord {
            v: FormatVersion1,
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
    let mut deal = AdminSetDeal {
        authority: &name,
        plan: &plan,
        out_dir: directory.path(),
        slots: vec![(first_seat(&plan), share)],
        collector: ShareCollector::for_set(authority, (SetKind::Admin, set), []),
        signatures: Vec::new(),
        confirmations: BTreeMap::new(),
    };

    let agreed = HolderAgreement::assumed(key, &renewal);
    let outcome = deal.hand_over(&mut prompter, &agreed, &mut Vec::new());
    (outcome, deal.confirmations.len())
}

#[test]
fn a_holder_confirms_only_an_own_share_that_verifies_when_it_is_read_back() {
    let dealt = DtaWithHolders::new(2, 2);
    let key = &dealt.holders[0];
    let genuine = || HolderShare::decode(&dealt.shares[0].encode()).unwrap();

    let (outcome, confirmations) = hand_over_first(&dealt, genuine(), key);
    outcome.unwrap();
    assert_eq!(confirmations, 1);

    // This share reads back as it was written, so only the set's commitments show that its value is wrong.
    let mut wrong = genuine();
    wrong.value = DtaWithHolders::new(2, 2).shares.remove(0).value;
    let (outcome, confirmations) = hand_over_first(&dealt, wrong, key);
    assert_refused(outcome, "share 1 was read back and differs");
    assert_eq!(confirmations, 0);

    let (outcome, _) = hand_over_first(&dealt, genuine(), &unknown_holder());
    assert_refused(outcome, "cannot sign the record");
}

#[test]
fn a_pin_or_a_page_is_refused_for_a_copy_that_cannot_have_it() {
    let mut plan = plan_of(&DtaWithHolders::new(2, 2));
    let planned = first_seat(&plan).copy(1);
    let with_pin = |copy: &ShareCopyId| FileCopyPrompter {
        pins: vec![copy.clone()],
        ..FileCopyPrompter::default()
    };
    let on_paper = |copy: &ShareCopyId| FileCopyPrompter {
        papers: vec![copy.clone()],
        ..FileCopyPrompter::default()
    };
    ensure_copies_planned(&with_pin(&planned), &plan).unwrap();
    ensure_copies_planned(&on_paper(&planned), &plan).unwrap();

    let of_a_stranger = ShareCopyId {
        holder: other_name(),
        ..planned.clone()
    };
    for stray in [first_seat(&plan).copy(2), of_a_stranger] {
        let outcome = ensure_copies_planned(&with_pin(&stray), &plan);
        assert_refused(outcome, "a PIN was given*has no such copy");
        let outcome = ensure_copies_planned(&on_paper(&stray), &plan);
        assert_refused(outcome, "*on paper, but the new admin set has no such copy");
    }

    // A hardware key cannot open a page.
    check_hardware_keys(&on_paper(&planned), &plan).unwrap();
    plan.holders[0].recipient = hardware_recipient();
    let error = check_hardware_keys(&on_paper(&planned), &plan).unwrap_err();
    assert_eq!(
        error.to_string(),
        PaperShareError::PluginRecipient.to_string()
    );
}
