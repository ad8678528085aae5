//! Each ceremony refuses a plan that is for something else, or that lacks its approvals.

use std::os::unix::fs::symlink;

use ceremony::recover::check_plan;
use ceremony::terminal::ScriptedPrompter;
use ceremony::terminal::screens::wall_clock;
use operator_protocol::plan::{CeremonyPlan, PlannedHolder};
use test_ceremony::refusal::{
    RefusalCase, approval_by, assert_each_refused, assert_refused, other_hash, other_name,
    other_set, unknown_holder,
};

use crate::admin_fixture::AdminSetFixture;
use crate::lost_hsm_fixture::LostHsmFixture;
use crate::machine::CeremonyMachine;

const UNAPPROVED: RefusalCase<CeremonyPlan> = ("*needs 1 approval", |plan| {
    plan.approval = approval_by(&unknown_holder())
});

#[test]
fn an_initial_ceremony_takes_only_an_approved_plan_for_a_new_d_ta_on_this_token() {
    let machine = CeremonyMachine::new(2, 2);
    let found = |plan: &CeremonyPlan| {
        let mut prompter = ScriptedPrompter::new(machine.keys(), wall_clock, |_, _| {});
        machine
            .initialise_with_plan(plan, &mut prompter, "a")
            .map_err(|failure| failure.error)
    };

    let rows: &[RefusalCase<CeremonyPlan>] = &[
        ("the plan sets `succeeds`", |plan| {
            plan.succeeds = Some(other_hash())
        }),
        ("the plan sets `follows`", |plan| {
            plan.follows = Some(other_set())
        }),
        ("the plan names token", |plan| {
            plan.token.label = other_name()
        }),
        ("the plan names token", |plan| {
            plan.token.serial = other_name()
        }),
        UNAPPROVED,
    ];
    assert_each_refused(&machine.plan, found, rows);
}

#[test]
fn an_initial_ceremony_keeps_the_shares_apart_from_the_state_that_they_unlock() {
    let machine = CeremonyMachine::new(2, 2);

    for (name, outer, inner) in [("a", "a-state", "a-out"), ("b", "b-out", "b-state")] {
        let within = machine.path(outer).join("within");
        std::fs::create_dir_all(&within).unwrap();
        symlink(within, machine.path(inner)).unwrap();

        let initialised = machine.initialise(name).map_err(|failure| failure.error);
        assert_refused(
            initialised,
            "*overlap: the shares would be stored with the state",
        );
    }
}

#[test]
fn a_recovery_takes_only_an_approved_plan_that_keeps_the_recovery_quorum() {
    let lost = LostHsmFixture::new();
    let recover = |plan: &CeremonyPlan| {
        let recovered = lost.recover_with("b", &mut lost.prompter(&[0, 1]), |inputs| {
            inputs.plan = Box::leak(Box::new(plan.clone()));
        });
        recovered.map_err(|failure| failure.error)
    };

    let rows: &[RefusalCase<CeremonyPlan>] = &[
        ("the plan has a [domain] table", |plan| {
            plan.domain = Some(plan.unlock.clone())
        }),
        ("the plan names token", |plan| {
            plan.token.serial = other_name()
        }),
        UNAPPROVED,
    ];
    assert_each_refused(&lost.plan, recover, rows);

    let mut manifest = lost.backup.chain().current().clone();
    manifest.domain = None;
    let mut plan = lost.plan.clone();
    plan.succeeds = Some(manifest.hash());
    assert_refused(check_plan(&plan, &manifest), "*has no recovery quorum");
}

#[test]
fn a_renewal_takes_only_an_approved_plan_for_this_admin_set() {
    let fixture = AdminSetFixture::new();

    let rows: &[RefusalCase<CeremonyPlan>] = &[
        ("the plan has no [admin] table", |plan| plan.admin = None),
        ("the plan is for another D-TA", |plan| {
            plan.authority = other_name()
        }),
        ("`follows` in the plan is not the id", |plan| {
            plan.follows = None
        }),
        ("`follows` in the plan is not the id", |plan| {
            plan.follows = Some(other_set())
        }),
        UNAPPROVED,
    ];
    assert_each_refused(
        &fixture.next_plan(),
        |plan| fixture.renew_by(plan, "two"),
        rows,
    );
}

#[test]
fn no_holder_approves_a_renewal_even_if_no_manifest_lists_that_holder() {
    let mut fixture = AdminSetFixture::new();
    let newcomer = unknown_holder();
    let mut plan = fixture.next_plan();
    plan.admin.as_mut().unwrap().holders[2] = PlannedHolder::from_public(newcomer.public());
    fixture.renew_by(&plan, "two").unwrap();
    fixture.set_newest_dir("two");

    for (approver, refusal) in [
        (fixture.machine.key("uma"), "uma is both * a current holder"),
        (&newcomer, "other is both * of the current admin set"),
    ] {
        let mut plan = fixture.next_plan();
        plan.approval = approval_by(approver);
        assert_refused(fixture.renew_by(&plan, "three"), refusal);
    }
}
