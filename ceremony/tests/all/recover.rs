//! Recovers a D-TA onto another HSM from its backup and recovery quorum, using two SoftHSM2 tokens.

use std::cell::{Cell, RefCell};
use std::fs;
use std::process::Command;

use audit::{Checkpoint, VerifierKey};
use base::Hex;
use ceremony::failure::CeremonyFailure;
use ceremony::recover::{PinnedCommitments, RecoveryDocuments, check_plan, verify_recovery};
use ceremony::terminal::ShareCheckOutcome;
use operator_protocol::change::ChangePlan;
use operator_protocol::change::hsms::node_name;
use operator_protocol::holder::HolderName;
use operator_protocol::plan::{self, CeremonyPlan, HOLDERS_APPROVE_PHRASE, SOME_HOLD_TWO_PHRASE};
use operator_protocol::transcript::{SignableTranscript, SignedTranscript, StepRecord, Transcript};
use quorum::SetKind;
use state::{AnchorObject, StateDir, StateError};
use test_ceremony::refusal::assert_refused;

use crate::lost_hsm_fixture::{
    LostHsmFixture, chain_of, commitments, plan_for, sealing_key, shares_of,
};
use crate::machine::{duplicate_key, holder, plan_text, token_of};

thread_local! {
    static SHARE_CHECKS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

fn record_share_check(share_check: &ShareCheckOutcome, _: &HolderName) {
    SHARE_CHECKS.with_borrow_mut(|message| message.push(share_check.to_string()));
}

#[test]
fn after_a_recovery_the_new_holders_open_the_same_secrets_with_the_new_token() {
    let lost = LostHsmFixture::new();
    let recovered = lost.recover("b").unwrap();
    assert_eq!(recovered.authority_id, lost.report.authority_id);
    assert_eq!((recovered.epoch.number(), recovered.master_keys), (2, 3));
    assert_eq!(lost.recovered_commitments("b"), lost.commitments);

    let state = StateDir::open(&lost.path("b-state")).unwrap();
    assert_eq!(state.chain(), &chain_of(&recovered));
    assert_eq!(state.chain().current().authorised_by, Some(SetKind::Domain));
    assert_eq!(recovered.set_id, state.chain().current().pinning_set_id());
    assert_eq!(state.generation().unwrap(), lost.backup.generation() + 1);
    let verifier: VerifierKey = fs::read_to_string(&recovered.verifier_key)
        .unwrap()
        .trim()
        .parse()
        .unwrap();
    let log = lost.path("b-state/audit");
    let (_, in_log) = audit::AuditLog::open(&log, &verifier, audit::LogOptions::default()).unwrap();
    assert_eq!(
        in_log.registry.generation,
        Some(state.generation().unwrap())
    );
    let mut entries = Vec::new();
    auditor::show(&log, &auditor::EntryFilter::default(), |entry| {
        entries.push(entry.fields().clone());
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    assert_eq!(entries.len(), 1);
    assert_eq!(entries[0]["event"], "ceremony-recover");
    assert_eq!(entries[0]["before"], lost.backup.checkpoint());
    assert_eq!(
        entries[0]["transcript"],
        recovered.transcript_hash.to_string()
    );
    assert_eq!(entries[0]["domain"].as_array().unwrap().len(), 2);
}

#[test]
fn old_unlock_shares_and_the_old_token_open_nothing_of_what_was_recovered() {
    let lost = LostHsmFixture::new();
    lost.recover("b").unwrap();
    let old = StateDir::open(&lost.path("a-state")).unwrap();
    let old_key = sealing_key(
        &old,
        &lost.machine.hsm.client(),
        &lost.path("a-out"),
        &lost.machine.holders,
    );
    assert_eq!(
        commitments(&old, &old_key),
        lost.commitments,
        "the old one is as it was"
    );
    let new = StateDir::open(&lost.path("b-state")).unwrap();
    assert!(matches!(
        new.unlock(&old_key).unwrap_err(),
        StateError::OtherSealingKey
    ));
    let share = &shares_of(&lost.report, SetKind::Unlock)[0];
    let share = ceremony::keys::sharefile::open(share, lost.machine.key("anna")).unwrap();
    let mut collector = quorum::ShareCollector::new(new.chain());
    let verdict = collector.offer(share.share().index(), share.encoded());
    assert_eq!(verdict.as_str(), "stale-epoch", "{verdict}");
    let seal_key = &new.chain().current().hsm_keys[0].key_label;
    let old_token = lost.machine.hsm.client();
    assert!(!old_token.seal_key_exists(seal_key.as_str()).unwrap());
}

#[test]
fn a_wrong_share_is_named_and_the_others_are_kept() {
    let lost = LostHsmFixture::new();
    let [fred, anna, _] = &lost.domain_shares()[..] else {
        unreachable!("there are three recovery shares")
    };
    let annas_unlock_share = shares_of(&lost.report, SetKind::Unlock)[0].clone();
    let doras_admin_share = shares_of(&lost.report, SetKind::Admin)[0].clone();
    let shares = [
        fred.clone(),
        fred.clone(),
        annas_unlock_share,
        doras_admin_share,
        anna.clone(),
    ];
    let mut prompter = lost
        .prompter_with(shares)
        .with_verdict_callback(record_share_check);
    let recovered = lost.recover_with("b", &mut prompter, |_| {}).unwrap();
    let names: Vec<_> = recovered
        .authorised
        .iter()
        .map(|name| name.as_str())
        .collect();
    assert_eq!(names, ["fred", "anna"]);
    SHARE_CHECKS.with_borrow(|message| {
        assert_eq!(message[0], "share 1 of fred is accepted");
        assert_eq!(
            message[1],
            "share 1 of fred was already entered and counts only once"
        );
        assert!(
            message[2].contains("this authority's unlock set"),
            "{message:#?}"
        );
        assert_eq!(
            message[3],
            "the key of dora does not belong to any holder of this recovery quorum"
        );
        assert_eq!(message[4], "share 2 of anna is accepted");
    });
}

#[test]
fn too_few_domain_holders_recover_nothing_and_everything_is_taken_back() {
    let lost = LostHsmFixture::new();
    let failure = lost
        .recover_with("b", &mut lost.prompter(&[1]), |_| {})
        .unwrap_err();
    assert_eq!(
        failure.to_string(),
        "only 1 of the 2 recovery shares needed were entered"
    );
    assert_rolled_back(&lost, &failure);
    lost.recover("b").unwrap();
}

#[test]
fn a_plan_that_does_not_fit_the_backup_is_refused_before_anything_is_asked() {
    let lost = LostHsmFixture::new();
    let refused = |plan: &plan::CeremonyPlan| {
        let failure = lost.recover_with("b", &mut lost.prompter(&[]), |inputs| {
            // Leak the plan, so that it outlives the order in every test.
            inputs.plan = Box::leak(Box::new(plan.clone()));
        });
        let failure = failure.unwrap_err();
        assert_rolled_back(&lost, &failure);
        failure.to_string()
    };
    let holders = &lost.new_holders;
    let init_plan = plan_text(2, holders, &token_of(&lost.spare.client()));
    assert_eq!(
        refused(&plan::parse_plan(&init_plan).unwrap()),
        "the plan has no `succeeds`, so it is for an initial key ceremony, not a recovery"
    );
    let hash = lost.backup.chain().current().hash().to_string();
    let other = plan_for(&lost.backup, holders, &lost.spare, |text| {
        text.replace(&hash, &"ab".repeat(32))
    });
    assert!(refused(&other).starts_with("`succeeds` in the plan refers to manifest abab"));
    let name = plan_for(&lost.backup, holders, &lost.spare, |text| {
        text.replace("authority = \"Test D-TA\"", "authority = \"Other\"")
    });
    assert_eq!(
        refused(&name),
        "the plan is for Other, but the backup is from Test D-TA"
    );
    let same = plan_for(&lost.backup, holders, &lost.machine.hsm, |text| text);
    assert!(refused(&same).starts_with("the D-TA in the backup already uses token "));
}

#[test]
fn a_token_on_which_the_d_ta_lives_by_a_change_that_the_backup_does_not_know_is_not_recovered_onto()
{
    let lost = LostHsmFixture::new();
    let authority = lost.backup.chain().authority_id();
    let client = lost.spare.client();
    let label = AnchorObject::label(&authority);
    let refused = |anchor: &str| {
        client.put_data(&label, anchor.as_bytes()).unwrap();
        let failure = lost.recover("b").unwrap_err();
        assert_rolled_back(&lost, &failure);
        assert_eq!(client.get_data(&label).unwrap(), anchor.as_bytes());
        failure.to_string()
    };
    let anchor = |epoch: u32| {
        let manifest = "7".repeat(64);
        format!(r#"{{"authority":"{authority}","epoch":{epoch},"manifest":"{manifest}","v":1}}"#)
    };
    let serial = token_of(&client).serial;
    // It was added after the backup.
    let message = format!("token {serial} belongs to this D-TA: it records a manifest of epoch");
    assert!(refused(&anchor(1)).starts_with(&format!("{message} 1 that ")));
    // A later reshare then moved its anchor.
    let node = node_name(&authority, &serial.parse().unwrap()).unwrap();
    client.create_node_key(node.as_str()).unwrap();
    assert!(refused(&anchor(2)).starts_with(&format!("{message} 2 that ")));
    assert!(refused("?").contains("has an unusable rollback marker (anchor)"));
    // The leftovers of an interrupted recovery do not block the next one.
    client.destroy_key(node.as_str()).unwrap();
    client.put_data(&label, anchor(2).as_bytes()).unwrap();
    lost.recover("b").unwrap();
}

#[test]
fn a_recovery_to_people_who_have_the_so_pin_is_refused() {
    let lost = LostHsmFixture::new();
    let dora = [duplicate_key(lost.machine.key("dora"))];
    let both = plan_for(&lost.backup, &dora, &lost.spare, |text| text);
    let failure = lost.recover_with("b", &mut lost.prompter(&[0, 2]), |inputs| {
        inputs.plan = Box::leak(Box::new(both.clone()));
    });
    let failure = failure.unwrap_err();
    assert_rolled_back(&lost, &failure);
    assert_eq!(
        failure.to_string(),
        "1 of the planned unlock holders are in admin set 1, which holds the SO PIN. With unlock M = 1 and admin \
         M = 1 these people could reach the quorum of both sets alone, which is never allowed"
    );
}

#[test]
fn nobody_gets_shares_of_two_sets_by_a_later_plan_unless_it_says_so() {
    let lost = LostHsmFixture::new();
    let plan_with = |name: &str, change: fn(String) -> String| {
        let holders = [
            duplicate_key(lost.machine.key(name)),
            duplicate_key(&lost.new_holders[0]),
        ];
        plan_for(&lost.backup, &holders, &lost.spare, change)
    };
    let say_so = |text: String| {
        let head = format!("plan = 1\nsome_hold_two = {SOME_HOLD_TWO_PHRASE:?}\n");
        text.replacen("plan = 1\n", &head, 1)
    };
    let in_force = lost.backup.chain().current();
    let message =
        "gina would be in two holder sets: the planned unlock set and the current recovery quorum";
    let gina = plan_with("gina", |text| text);
    let error = check_plan(&gina, in_force).unwrap_err();
    assert_eq!(error.to_string(), message);
    assert!(error.remedy().unwrap().contains(SOME_HOLD_TWO_PHRASE));
    let error = gina.check_against(in_force).unwrap_err();
    assert_eq!(error.to_string(), message);
    let gina = plan_with("gina", say_so);
    check_plan(&gina, in_force).unwrap();
    gina.check_against(in_force).unwrap();

    let recover_to = |plan: CeremonyPlan, name: &str| {
        lost.recover_with(name, &mut lost.prompter(&[0, 2]), |inputs| {
            inputs.plan = Box::leak(Box::new(plan));
        })
    };
    let failure = recover_to(plan_with("dora", |text| text), "b").unwrap_err();
    assert_rolled_back(&lost, &failure);
    assert_eq!(
        failure.to_string(),
        "dora would be in two holder sets: the planned unlock set and the current admin set"
    );
    recover_to(plan_with("dora", say_so), "b").unwrap();
}

#[test]
fn a_holder_in_force_approves_a_recovery_only_if_its_plan_says_so() {
    let lost = LostHsmFixture::new();
    // She holds a share of the recovery quorum that recovers it.
    let gina = lost.machine.key("gina").public();
    let yara = holder("yara");
    let approvers: String = [gina, yara.public()]
        .map(|who| {
            let name = who.name.as_str();
            let key = who.sign_key;
            format!("[[approval.approvers]]\nname = \"{name}\"\nsign_key = \"{key}\"\n")
        })
        .concat();
    let with = |word: &str| {
        let approval = format!("\n[approval]\nm = 2\n{word}\n{approvers}");
        plan_for(&lost.backup, &lost.new_holders, &lost.spare, |text| {
            text + &approval
        })
    };
    let in_force = lost.backup.chain().current();
    let error = check_plan(&with(""), in_force).unwrap_err();
    assert_eq!(
        error.to_string(),
        "gina is both an approver of this plan and a current holder in the backup"
    );
    assert!(error.remedy().unwrap().contains("`holders_approve`"));
    let word = format!("holders_approve = {HOLDERS_APPROVE_PHRASE:?}");
    check_plan(&with(&word), in_force).unwrap();
}

#[test]
fn pins_and_checkpoints_that_do_not_fit_stop_a_recovery() {
    let lost = LostHsmFixture::new();
    let authority = lost.backup.chain().authority_id();
    let text = |key: &str, commitment: &str| {
        format!(
            "[[dta]]\nauthority = \"{authority}\"\n[dta.keys.{key}]\ncommitment = \"{commitment}\"\n"
        )
    };
    let known = hex::encode(lost.commitments[0].1);
    let mut good = PinnedCommitments::default();
    good.add(&text("k1", &known), authority).unwrap();
    let mut bad = PinnedCommitments::default();
    bad.add(&text("k2", &known), authority).unwrap();
    let failure = lost
        .recover_with("b", &mut lost.prompter(&[0, 1]), |inputs| {
            inputs.pins = Box::leak(Box::new(bad.clone()));
        })
        .unwrap_err();
    assert_eq!(
        failure.to_string(),
        format!(
            "the backup has no master key k2 with the commitment {known} that a customer has pinned"
        )
    );
    assert_rolled_back(&lost, &failure);

    let failure = lost
        .recover_with("b", &mut lost.prompter(&[0, 1]), |inputs| {
            inputs.checkpoint = Some("dta/other\n1\nAAAA\n");
        })
        .unwrap_err();
    assert_eq!(
        failure.to_string(),
        "the checkpoint you passed does not belong to this D-TA's audit log"
    );
    let own = lost.backup.checkpoint();
    let recovered = lost
        .recover_with("b", &mut lost.prompter(&[0, 1]), |inputs| {
            inputs.pins = Box::leak(Box::new(good.clone()));
            inputs.checkpoint = Some(Box::leak(own.to_owned().into_boxed_str()));
        })
        .unwrap();
    let key: VerifierKey = fs::read_to_string(&lost.report.verifier_key)
        .unwrap()
        .trim()
        .parse()
        .unwrap();
    let head = Checkpoint::open(own, &key).unwrap().head();
    assert_eq!(recovered.lost_log_head, head);
}

#[test]
fn the_pin_of_a_retired_key_vouches_for_nothing_alone() {
    let mut lost = LostHsmFixture::new();
    let before = lost.commitments.clone();
    lost.retire();
    let authority = lost.backup.chain().authority_id();
    let pins = |keys: &[usize]| {
        let mut pins = PinnedCommitments::default();
        for at in keys {
            let (name, commitment) = &before[*at];
            let key = name.strip_prefix("bank ").unwrap();
            let text = format!(
                "[[dta]]\nauthority = \"{authority}\"\n[dta.keys.{key}]\ncommitment = \"{}\"\n",
                hex::encode(commitment)
            );
            pins.add(&text, authority).unwrap();
        }
        pins
    };
    let retired = pins(&[0]);
    let both = pins(&[0, 1]);
    let recover = |pins: &PinnedCommitments| {
        lost.recover_with("b", &mut lost.prompter(&[0, 1]), |inputs| {
            inputs.pins = Box::leak(Box::new(pins.clone()));
        })
    };
    let failure = recover(&retired).unwrap_err();
    assert_eq!(
        failure.to_string(),
        "every key that the customers have pinned is retired in the backup, so the backup contains none of those keys' secrets"
    );
    assert_rolled_back(&lost, &failure);
    recover(&both).unwrap();
    assert_eq!(lost.recovered_commitments("b"), lost.commitments);
}

#[test]
fn the_papers_of_a_recovery_fit_and_what_does_not_is_named() {
    let lost = LostHsmFixture::new();
    let recovered = lost.recover("b").unwrap();
    let chain = chain_of(&recovered);
    let good = SignedTranscript::parse(&fs::read(&recovered.transcript).unwrap()).unwrap();
    let check = |transcript: &SignedTranscript| {
        verify_recovery(RecoveryDocuments {
            transcript,
            chain: &chain,
            plan: &lost.plan,
            verifier: None,
        })
    };
    let proven = check(&good).unwrap().0;
    assert!(
        proven[0].ends_with("is signed for its recovery quorum, 2 of 3, by fred, gina"),
        "{proven:#?}"
    );
    assert!(proven[4].ends_with("was decrypted and matches its commitment, 3 in all"));

    let mismatch = |change: fn(&mut Transcript)| {
        let mut changed = good.clone();
        change(&mut changed.transcript);
        let bytes = changed.transcript.signed_bytes();
        let client = lost.spare.client();
        let signature = client.sign(recovered.node.as_str(), &bytes).unwrap();
        changed.signature = Hex(signature.try_into().unwrap());
        let mismatch = check(&changed).unwrap_err();
        assert!(mismatch.remedy().is_some());
        mismatch.to_string()
    };
    assert!(
        mismatch(|t| drop(t.recovery.as_mut().unwrap().authorised.pop()))
            .starts_with("recovery.authorised: the transcript says 1 fred")
    );
    assert!(
        mismatch(|t| drop(t.recovery.as_mut().unwrap().confirmations.pop()))
            .ends_with("at least one holder of the unlock set")
    );
    assert_eq!(
        mismatch(|t| t.recovery = None),
        "the transcript or the manifest is not from a recovery"
    );
    assert!(mismatch(|t| drop(t.steps.pop())).contains("a ceremony for this plan has"));
    let mut unsigned = good.clone();
    unsigned.transcript.tool.push('x');
    assert!(
        check(&unsigned)
            .unwrap_err()
            .to_string()
            .contains("does not verify")
    );
}

#[test]
fn a_new_holder_who_is_missing_ends_a_recovery_and_everything_is_taken_back() {
    let mut lost = LostHsmFixture::new();
    lost.new_holders[1] = holder("otto");
    let failure = lost.recover("b").unwrap_err();
    assert_eq!(failure.to_string(), "no key was passed for otto");
    assert_rolled_back(&lost, &failure);
}

#[test]
fn nothing_is_recovered_over_anything() {
    let lost = LostHsmFixture::new();
    lost.recover("b").unwrap();
    let failure = lost.recover("b").unwrap_err();
    assert!(
        failure
            .to_string()
            .ends_with("already contains a D-TA, and a ceremony never overwrites anything"),
        "{failure}"
    );
    let initialised = format!("{} already contains a D-TA", lost.path("b-state").display());
    assert!(failure.to_string().starts_with(&initialised), "{failure}");
    assert_eq!(lost.recovered_commitments("b"), lost.commitments);
}

thread_local! {
    /// The step after which to kill `dta hsm`, and its process id.
    static UNPLUG: Cell<(u32, u32)> = const { Cell::new((0, 0)) };
}

fn unplug(step: &StepRecord, _: u32) {
    let (at, process) = UNPLUG.get();
    if step.number == at {
        let killed = Command::new("sh")
            .args(["-c", "kill -9 $0", &process.to_string()])
            .status();
        assert!(killed.unwrap().success());
    }
}

pub(crate) fn assert_rolled_back(lost: &LostHsmFixture, failure: &CeremonyFailure) {
    assert!(failure.error.remedy().is_some(), "{failure}");
    for name in ["b-state", "b-out"] {
        assert!(!lost.path(name).exists(), "{:#?}", failure.cleanup_report);
    }
    let left: Vec<_> = failure
        .cleanup_report
        .iter()
        .filter(|line| line.starts_with("left: "))
        .collect();
    assert!(left.is_empty(), "{left:#?}");
}

#[test]
fn a_pin_with_another_commitment_stops_a_recovery_beside_one_that_fits() {
    let lost = LostHsmFixture::new();
    let authority = lost.report.authority_id;
    let mut pins = PinnedCommitments::default();
    for commitment in [lost.commitments[0].1, [7; 48]].map(hex::encode) {
        let text =
            format!("[[dta]]\nauthority = '{authority}'\nkeys.k1.commitment = '{commitment}'");
        pins.add(&text, authority).unwrap();
    }

    let recovered = lost.recover_with("b", &mut lost.prompter(&[0, 1]), |inputs| {
        inputs.pins = Box::leak(Box::new(pins));
    });
    assert_refused(
        recovered.map_err(|it| it.error),
        "the backup has no master key k1 with the commitment 0707",
    );
}

mod slow {
    use super::*;

    #[test]
    fn the_hsm_lost_after_any_step_leaves_no_d_ta_or_a_whole_one_and_the_next_run_works() {
        let mut lost = LostHsmFixture::new();
        let mut at = 0;
        let mut not_done = 0;
        loop {
            at += 1;
            UNPLUG.set((at, lost.spare.server().id()));
            let shares = lost.domain_shares();
            let shares = [0, 2].map(|at| shares[at].clone());
            let mut prompter = lost.prompter_that_reports(shares, unplug);
            let name = format!("without-{at}");
            let outcome = lost.recover_with(&name, &mut prompter, |_| {});
            lost.spare.restart();
            let state = lost.path(&format!("{name}-state"));
            match outcome {
                Ok(_) => {
                    assert_eq!(
                        lost.recovered_commitments(&name),
                        lost.commitments,
                        "step {at}"
                    );
                    break;
                }
                Err(failure) => {
                    assert!(failure.error.remedy().is_some(), "step {at}: {failure}");
                    assert!(!state.exists(), "step {at}: {:#?}", failure.cleanup_report);
                    not_done += 1;
                }
            }
        }
        assert!(
            not_done > 8,
            "the HSM is needed after {not_done} steps only"
        );
        lost.recover("b").unwrap();
        assert_eq!(lost.recovered_commitments("b"), lost.commitments);
    }
}
