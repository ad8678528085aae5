//! The admin set on SoftHSM2: who holds the SO PIN, how it is used and renewed, and what a crash leaves.

use base::ExitKind;
use ceremony::admin::AdminAction;
use ceremony::terminal::ScriptedPrompter;
use ceremony::terminal::screens::wall_clock;
use hsm::harness::SoftHsm;
use hsm::{HsmError, HsmPin, LastPinAttemptPolicy};
use operator_protocol::plan::{ApprovalPlan, Approver, HolderSetPlan, PlannedHolder};
use operator_protocol::role_separation::{check_planned_unlock_set, ensure_no_admin_approves};
use quorum::Threshold;
use test_ceremony::refusal::assert_refused;
use zeroize::Zeroizing;

use crate::admin_fixture::{self, AdminSetFixture};
use crate::exit_codes::assert_error;
use crate::machine;

#[test]
fn after_an_initial_ceremony_only_the_admin_set_has_the_so_pin() {
    let fixture = AdminSetFixture::new();
    let mut officer = fixture.machine.hsm.officer();
    let first = fixture.machine.hsm.so_pin();
    let refused = officer
        .log_in(&first, LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert!(matches!(refused, HsmError::WrongSoPin { .. }), "{refused}");
    drop(
        officer
            .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
    assert_eq!(fixture.current_set_number(), 1);
    let log = fixture.log_text();
    assert!(log.contains(r#""event":"admin-renewed""#), "{log}");
}

#[test]
fn a_rehearsal_gives_the_so_pin_of_its_token_to_the_rehearsed_admin_set() {
    let fixture = AdminSetFixture::uninitialised();
    let first = fixture.machine.hsm.so_pin();
    fixture.rehearse().unwrap();
    let mut officer = fixture.machine.hsm.officer();
    let refused = officer
        .log_in(&first, LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert!(matches!(refused, HsmError::WrongSoPin { .. }), "{refused}");
    drop(
        officer
            .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
}

#[test]
fn a_wrong_so_pin_stops_an_initial_ceremony_before_anything_is_dealt() {
    let fixture = AdminSetFixture::uninitialised();
    let hsm = &fixture.machine.hsm;
    std::fs::write(hsm.so_pin_path(), "00000000").unwrap();
    let mut prompter = ScriptedPrompter::new(fixture.machine.keys(), wall_clock, |_, _| {});
    let failure = fixture
        .machine
        .initialise_with(&mut prompter, "dta")
        .unwrap_err();
    assert_error(
        &failure.error,
        ExitKind::Hsm,
        "refused the security officer's PIN",
    );
    fixture.machine.assert_clean(&failure, "dta");
}

#[test]
fn an_initial_ceremony_leaves_the_so_pin_of_another_d_tas_token_alone() {
    let fixture = AdminSetFixture::uninitialised();
    let hsm = &fixture.machine.hsm;
    hsm.client().put_data("dta-log-07", b"{}").unwrap();

    let failure = fixture.machine.initialise("dta").unwrap_err();
    assert_error(
        &failure.error,
        ExitKind::Conflict,
        "another D-TA's checkpoint, dta-log-07",
    );
    fixture.machine.assert_clean(&failure, "dta");
    assert!(hsm.client().list_keys("dta-").unwrap().is_empty());
    drop(
        hsm.officer()
            .log_in(&hsm.so_pin(), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
}

#[test]
fn a_plan_with_an_admin_set_is_not_carried_out_without_the_so_pin() {
    let fixture = AdminSetFixture::uninitialised();
    let failure = fixture.initialise_without_officer().unwrap_err();
    assert_eq!(
        failure.error.to_string(),
        "the plan lists admin holders, but the token's current SO PIN was not given"
    );
    assert!(failure.error.remedy().unwrap().contains("--so-pin-file"));
    fixture.machine.assert_clean(&failure, "dta");
}

#[test]
fn a_renewal_replaces_the_set_and_old_shares_are_refused_before_the_hsm_sees_a_pin() {
    let mut fixture = AdminSetFixture::new();
    let before = fixture.so_pin();
    let report = fixture.renew(&["ann", "bea"], "two").unwrap();
    assert_eq!((report.number, report.waived.len()), (2, 1));
    assert_eq!(report.shares.len(), 3);
    assert_eq!(fixture.current_set_number(), 2);
    let mut officer = fixture.machine.hsm.officer();
    let refused = officer
        .log_in(&before, LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert!(matches!(refused, HsmError::WrongSoPin { .. }), "{refused}");
    drop(
        officer
            .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
    drop(officer);

    let entries = fixture.log_text().matches("admin-pin-used").count();
    let error = fixture
        .use_with(&["ann", "bea"], "dta", "three")
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "only 0 of the 2 shares needed for admin set 2 were entered; no PIN was sent to any HSM"
    );
    assert_eq!(
        fixture.share_verdicts(),
        ["this share is from epoch 1, which epoch 2 has replaced"; 2]
    );
    assert_eq!(
        fixture.log_text().matches("admin-pin-used").count(),
        entries
    );
    assert_eq!(
        fixture.machine.hsm.officer().pin_info().unwrap().so_pin,
        hsm::HsmPinState::Normal
    );
    assert_eq!(fixture.current_set_number(), 2);
}

#[test]
fn a_wrong_share_is_named_and_the_others_are_kept() {
    let mut fixture = AdminSetFixture::new();
    let own = fixture.share_of("ann", "dta");
    let copy = fixture.path("copy.share");
    std::fs::copy(&own, &copy).unwrap();
    let other = fixture.share_of("bea", "dta");
    let report = fixture
        .use_files(&["ann", "bea"], &[own, copy, other], "two")
        .unwrap();
    assert_eq!(report.number, 2);
    let judged = fixture.share_verdicts();
    assert_eq!(judged.len(), 3, "{judged:?}");
    assert_eq!(judged[0], "share 1 of ann is accepted");
    assert_eq!(
        judged[1],
        "share 1 of ann was already entered and counts only once"
    );
    assert_eq!(judged[2], "share 2 of bea is accepted");
}

#[test]
fn a_holder_of_another_set_is_told_that_the_key_is_not_of_this_one() {
    let mut fixture = AdminSetFixture::new();
    let unlock = fixture.share_of("uma", "dta");
    let error = fixture.use_files(&["uma"], &[unlock], "two").unwrap_err();
    assert_error(
        &error,
        ExitKind::Refused,
        "only 0 of the 2 shares needed for admin set 1 were entered; no PIN was sent to any HSM",
    );
    assert_eq!(
        fixture.share_verdicts(),
        ["the key of uma does not belong to any holder of this admin set"]
    );
}

#[test]
fn the_user_pin_is_reset_without_knowing_the_old_one_and_the_set_is_renewed() {
    let mut fixture = AdminSetFixture::new();
    let pin = HsmPin::from(Zeroizing::new("another user PIN".to_owned()));
    let report = fixture
        .use_pin(AdminAction::ResetPin(pin), &["ann", "cleo"], "dta", "two")
        .unwrap();
    assert_eq!(report.number, 2);
    let log = fixture.log_text();
    for event in ["admin-pin-used", "user-pin-reset", "admin-renewed"] {
        assert!(log.contains(event), "{event}: {log}");
    }
    fixture.machine.hsm.restart();
    let client = fixture.machine.hsm.client();
    let refused = client.token_info().unwrap_err();
    assert!(matches!(refused, HsmError::WrongPin { .. }), "{refused}");
    std::fs::write(
        fixture.machine.hsm.directory().join("pin"),
        "another user PIN\n",
    )
    .unwrap();
    client.token_info().unwrap();
}

#[test]
fn a_new_set_whose_holders_are_not_here_is_not_put_in_force() {
    let mut fixture = AdminSetFixture::new();
    let error = fixture.renew_to_new_holders("two").unwrap_err();
    assert_error(
        &error,
        ExitKind::Refused,
        "the SO PIN of admin set 1 was reconstructed, but no new set was created",
    );
    let source = std::error::Error::source(&error).unwrap();
    assert_eq!(
        source.to_string(),
        "only 0 holders of the new admin set decrypted their shares; 2 are needed"
    );
    let left = std::fs::read_dir(fixture.path("two")).unwrap().count();
    assert_eq!(left, 0, "the shares that were written are removed");
    assert_eq!(fixture.current_set_number(), 1);
    drop(
        fixture
            .machine
            .hsm
            .officer()
            .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );
}

#[test]
fn a_so_pin_changed_by_other_means_is_found_out_with_one_attempt_and_nothing_is_dealt() {
    let mut fixture = AdminSetFixture::new();
    let mut officer = fixture.machine.hsm.officer();
    let mut session = officer
        .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
        .unwrap();
    let other = HsmPin::from(Zeroizing::new("set by the vendor's tool".to_owned()));
    session.set_so_pin(&other).unwrap();
    drop(session);
    let error = fixture.renew(&["ann", "bea"], "two").unwrap_err();
    assert!(
        matches!(error.downcast_ref(), Some(HsmError::WrongSoPin { .. })),
        "{error}"
    );
    assert_error(&error, ExitKind::Hsm, "refused the security officer's PIN");
    assert_eq!(std::fs::read_dir(fixture.path("two")).unwrap().count(), 0);
}

#[test]
fn what_was_interrupted_is_refused_for_use_and_finished_with_the_shares_of_both_sets() {
    let mut fixture = AdminSetFixture::new();
    fixture.renew(&["ann", "bea"], "two").unwrap();
    // Simulate a disk that missed the change.
    fixture.record_set_on_disk(1);
    let error = fixture.renew(&["ann", "bea"], "three").unwrap_err();
    assert_error(
        &error,
        ExitKind::Conflict,
        "is out of sync: a change of the admin set was interrupted",
    );
    assert!(
        error
            .remedy()
            .unwrap()
            .contains("dta ceremony admin finish")
    );
    assert_eq!(fixture.finish(&["ann", "bea"], &["two"]).unwrap().len(), 1);
    assert_eq!(fixture.current_set_number(), 2);
    assert!(
        fixture
            .finish(&["ann", "bea"], &["two"])
            .unwrap()
            .is_empty()
    );

    // Simulate a PIN change that never happened: both sets' shares are needed.
    fixture.renew(&["ann", "bea"], "three").unwrap();
    fixture.roll_back_so_pin(2, "two");
    let error = fixture.finish(&["ann", "bea"], &["three"]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "only 0 of the 2 shares needed for admin set 2 were entered, so its SO PIN cannot be replaced; nothing was changed"
    );
    fixture.finish(&["ann", "bea"], &["three", "two"]).unwrap();
    assert_eq!(fixture.current_set_number(), 3);
}

#[test]
fn an_interrupted_initial_ceremony_is_finished_with_the_first_so_pin() {
    let fixture = AdminSetFixture::new();
    fixture.roll_back_to_first_so_pin();
    let error = fixture.finish(&["ann", "bea"], &["dta"]).unwrap_err();
    assert_error(
        &error,
        ExitKind::Usage,
        "the SO PIN was never handed over to the admin holders, and you did not supply the original SO PIN",
    );
    fixture
        .finish_with_first(&["ann", "bea"], &["dta"])
        .unwrap();
    assert_eq!(fixture.current_set_number(), 1);
}

#[test]
fn records_that_an_older_disk_lacks_come_back_from_the_token() {
    let mut fixture = AdminSetFixture::new();
    let copy = fixture.copy_of_state();
    fixture.renew(&["ann", "bea"], "two").unwrap();
    fixture.restore_state(copy);
    assert!(fixture.renew(&["ann", "bea"], "three").is_err());
    fixture.finish(&["ann", "bea"], &["two"]).unwrap();
    assert_eq!(fixture.current_set_number(), 2);
    fixture.renew_from(&["ann", "bea"], "two", "three").unwrap();
    assert_eq!(fixture.current_set_number(), 3);
}

#[test]
fn one_set_serves_two_hsms_each_with_a_pin_of_its_own() {
    let mut fixture = AdminSetFixture::new();
    let second = SoftHsm::start();
    fixture.renew(&["ann", "bea"], "two").unwrap();
    // An HSM that is new to the D-TA still has its initial SO PIN.
    let taken_in = fixture.adopt_hsm(&second, &["ann", "bea"], "two").unwrap();
    assert_eq!(taken_in.len(), 1);
    let mut officer = second.officer();
    let refused = officer
        .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
        .unwrap_err();
    assert!(matches!(refused, HsmError::WrongSoPin { .. }), "{refused}");
    drop(
        officer
            .log_in(&fixture.so_pin_at(&second), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );

    let report = fixture
        .renew_both(&second, &["ann", "cleo"], "three")
        .unwrap();
    assert_eq!(report.number, 3);
    assert_eq!(fixture.current_set_number(), 3);
    // SoftHSM2 reads the PINs of a token once in each process.
    let mut officer = second.officer();
    drop(
        officer
            .log_in(&fixture.so_pin_at(&second), LastPinAttemptPolicy::Spare)
            .unwrap(),
    );

    let error = fixture
        .renew_without_first(&second, &["ann", "bea"], "four")
        .unwrap_err();
    assert_error(
        &error,
        ExitKind::Conflict,
        "belongs to this D-TA but you did not pass its hsm.toml",
    );
    assert!(error.remedy().unwrap().contains("--leave-behind"));
}

#[test]
fn notes_that_somebody_destroyed_on_the_token_do_not_ask_for_shares_that_are_gone() {
    let mut fixture = AdminSetFixture::new();
    fixture.corrupt_notes();
    fixture.finish(&["ann", "bea"], &["dta"]).unwrap();
    assert_eq!(fixture.current_set_number(), 1);

    // The disk records which set is current.
    fixture.renew(&["ann", "bea"], "two").unwrap();
    fixture.corrupt_notes();
    fixture.finish(&["ann", "bea"], &["two"]).unwrap();
    assert_eq!(fixture.current_set_number(), 2);

    // Nothing records the current set.
    fixture.corrupt_notes();
    fixture.forget_hsms_on_disk();
    fixture.finish(&["ann", "bea"], &["two"]).unwrap();
    assert_eq!(fixture.current_set_number(), 2);
}

#[test]
fn a_disk_that_fails_while_the_record_is_kept_leaves_the_shares_that_finish_it() {
    let fixture = AdminSetFixture::new();
    let error = fixture.renew_on_a_failing_disk("two").unwrap_err();
    assert_eq!(
        error.to_string(),
        "the new admin set was created, but its record may not have been stored; no HSM was changed"
    );
    assert!(
        error
            .remedy()
            .unwrap()
            .contains("keep both the new and the previous admin shares")
    );
    let left = admin_fixture::share_files(&fixture.path("two")).len();
    assert_eq!(left, 3, "they would be needed if it was kept");
}

#[test]
fn who_the_next_set_is_for_is_said_before_anybody_gives_a_share_for_it() {
    let mut fixture = AdminSetFixture::new();
    let key = |name| fixture.machine.key(name);
    let other = machine::holder("bea");
    fixture.renew_to(1, &[key("ann"), &other], "two").unwrap();
    let told =
        "holds the SO PIN; the next set (1 of 2 holders) is for ann, bea (new), without bea, cleo";
    assert!(
        fixture.reported_steps()[0].ends_with(told),
        "{:?}",
        fixture.reported_steps()
    );
    fixture.set_newest_dir("two");
    fixture
        .use_files(&["ann"], &[fixture.share_of("ann", "two")], "three")
        .unwrap();
}

#[test]
fn an_admin_set_of_people_who_unlock_as_well_is_refused() {
    let fixture = AdminSetFixture::new();
    let error = fixture.renew_to(1, &[fixture.machine.key("uma")], "two");
    let error = error.unwrap_err();
    assert_eq!(
        error.to_string(),
        "1 of the planned admin holders are in the unlock set. With unlock M = 1 and admin M = 1 these people could reach the quorum of \
         both sets alone, which is never allowed"
    );
    assert!(error.remedy().unwrap().contains("higher threshold"));
    assert_eq!(
        fixture.share_verdicts().len(),
        0,
        "nobody was asked for a share"
    );
}

#[test]
fn an_unlock_set_of_people_who_have_the_so_pin_is_refused_and_of_an_hsm_that_was_left_behind_too() {
    let fixture = AdminSetFixture::new();
    let refused = |names: [&str; 2]| {
        let unlock = HolderSetPlan {
            threshold: Threshold::new(2, 2).unwrap(),
            holders: names
                .map(|name| PlannedHolder::from_public(fixture.machine.key(name).public()))
                .to_vec(),
            copies: 1,
        };
        let checked = check_planned_unlock_set(&unlock, &fixture.state());
        checked.map_err(|error| error.to_string())
    };
    let of_set_one = "2 of the planned unlock holders are in admin set 1, which holds the SO PIN. With unlock M \
                      = 2 and admin M = 2 these people could reach the quorum of both sets alone, which is never allowed";
    assert_eq!(refused(["bea", "cleo"]).unwrap_err(), of_set_one);
    refused(["uma", "cleo"]).unwrap();

    let ann = fixture.machine.key("ann");
    let bea = fixture.machine.key("bea");
    fixture.renew_to(2, &[ann, bea], "two").unwrap();
    assert!(refused(["ann", "bea"]).unwrap_err().contains("admin set 2"));
    refused(["bea", "cleo"]).unwrap();
    // An HSM that was unreachable still has the SO PIN of set 1.
    fixture.record_set_on_disk(1);
    assert_eq!(refused(["bea", "cleo"]).unwrap_err(), of_set_one);
    // The SO PIN is also unknown for an HSM with no record, as after a restore.
    fixture.forget_hsms_on_disk();
    assert_eq!(refused(["bea", "cleo"]).unwrap_err(), of_set_one);
}

#[test]
fn who_holds_the_so_pin_now_approves_only_if_the_plan_says_so() {
    let fixture = AdminSetFixture::new();
    let approved_by = |names: [&str; 2], holders_approve| {
        let approvers = names.map(|name| {
            let key = fixture.machine.key(name).public();
            Approver {
                name: key.name.clone(),
                sign_key: key.sign_key,
            }
        });
        let approval = ApprovalPlan {
            m: 2,
            approvers: approvers.to_vec(),
            holders_approve,
        };
        let checked = ensure_no_admin_approves(Some(&approval), &fixture.state());
        checked.map_err(|error| error.to_string())
    };
    let cleo = "cleo is both an approver of this plan and a holder of the current admin set";
    assert_eq!(approved_by(["uma", "cleo"], false).unwrap_err(), cleo);
    approved_by(["uma", "cleo"], true).unwrap();
    // The SO PIN now belongs to another set, which no manifest lists.
    let ann = fixture.machine.key("ann");
    let bea = fixture.machine.key("bea");
    fixture.renew_to(2, &[ann, bea], "two").unwrap();
    approved_by(["uma", "cleo"], false).unwrap();
}

#[test]
fn no_so_pin_is_put_together_on_a_machine_that_does_not_own_the_hsm() {
    let mut fixture = AdminSetFixture::new();
    fixture.check_owner = || Err(base::error::refused("not the owner"));
    assert_refused(fixture.renew(&["ann", "bea"], "two"), "not the owner");

    fixture.forget_hsms_on_disk();
    assert_refused(fixture.finish(&["ann", "bea"], &["dta"]), "not the owner");
    assert!(!fixture.log_text().contains("admin-pin-used"));
}

#[test]
fn a_record_on_the_token_that_too_few_holders_signed_is_ignored() {
    let mut fixture = AdminSetFixture::new();
    let older = fixture.copy_of_state();
    fixture.renew(&["ann", "bea"], "two").unwrap();

    let chain = fixture.state().admin_chain().unwrap().unwrap();
    let mut record = chain.records()[0].clone();
    record.signatures.truncate(1);
    let label = state::admin_record_label(&chain.authority(), 2);
    let mut officer = fixture.machine.hsm.officer();
    officer
        .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
        .unwrap()
        .put_note(&label, &record.to_json())
        .unwrap();

    // The token's note names set 2, but no valid record backs that number.
    fixture.restore_state(older);
    let (chain, standings) =
        ceremony::admin::read_so_pin_status(&fixture.state(), &mut [fixture.admin_hsm()]).unwrap();
    assert_eq!(chain.number(), 1);
    assert_eq!(standings[0].token, None);
}
