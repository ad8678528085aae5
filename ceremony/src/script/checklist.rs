//! The checklist for a ceremony of an existing D-TA: who attends, which hashes they compare, and boxes to initial.
//!
//! The procedure is in the manual, and the command prompts for each step, so the checklist repeats neither.

use base::Result;
use base::error::refused;
use operator_protocol::change::ChangePlan;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan, HsmChangePlan};
use quorum::{Manifest, SetKind};

use super::common_sections::{
    self, MANIFEST, TRANSCRIPT, approvers, current_holders, hand_over_checks, planned_holders,
};
use super::render::{ScriptEntry, ScriptSection, task};
use super::{CeremonyScript, PLAN};

const RESHARE_PAGE: &str = "guide/ceremonies/reshare.md";
const RESTORE_PAGE: &str = "guide/operations/restore.md";
const DRILL_PAGE: &str = "guide/ceremonies/unlocking.md";
const HSMS_PAGE: &str = "reference/ceremonies/hsms.md";

/// A checklist that is being put together.
pub(crate) struct Checklist {
    title: String,
    /// The page of the manual that has the procedure.
    page: &'static str,
    manifest: Manifest,
    plan_hash: Option<[u8; 32]>,
    people: Vec<ScriptEntry>,
    before: Vec<ScriptEntry>,
    after: Vec<ScriptEntry>,
}

impl Checklist {
    pub(crate) fn reshare(plan: &CeremonyPlan, manifest: &Manifest) -> Result<Self> {
        plan.check_against(manifest)?;
        let mut list = Self::new("a reshare", RESHARE_PAGE, manifest);
        list.call_quorum(SetKind::Unlock)?;
        list.deal_shares(plan);
        list.after.push(task(
            "the old shares are destroyed, but only once the new ones have passed a drill; every .history file is kept",
        ));
        Ok(list)
    }

    pub(crate) fn recovery(plan: &CeremonyPlan, manifest: &Manifest) -> Result<Self> {
        crate::recover::check_plan(plan, manifest)?;
        let mut list = Self::new("a recovery", RESTORE_PAGE, manifest);
        list.call_quorum(SetKind::Domain)?;
        list.deal_shares(plan);
        Ok(list)
    }

    pub(crate) fn restore(manifest: &Manifest) -> Result<Self> {
        let mut list = Self::new("a restore", RESTORE_PAGE, manifest);
        list.call_quorum(SetKind::Unlock)?;
        list.check_backup();
        list.before.push(task(
            "the old machine is permanently shut down, and nobody has a later backup",
        ));
        list.after.push(task(
            "every change that the command reported as lost is made again, revocations first",
        ));
        Ok(list)
    }

    pub(crate) fn drill(kind: SetKind, manifest: &Manifest) -> Result<Self> {
        let title = format!("a drill of the {}", kind.noun());
        let mut list = Self::new(&title, DRILL_PAGE, manifest);
        list.call_quorum(kind)?;
        list.check_backup();
        Ok(list)
    }

    pub(crate) fn hsm_change(plan: &HsmChangePlan, manifest: &Manifest) -> Result<Self> {
        plan.check_against(manifest)?;
        let title = format!("a change of HSMs ({})", plan.change);
        let mut list = Self::new(&title, HSMS_PAGE, manifest);
        list.plan_hash = Some(*plan.hash.as_bytes());
        list.call_quorum(SetKind::Unlock)?;
        list.people.extend(approvers(plan.approval.as_ref()));

        list.before = common_sections::plan_checks(plan.approval.as_ref(), plan.notices());
        list.before.push(task(format!(
            "the vendor's tool shows that the HSM has token {}, serial {}",
            plan.token.label, plan.token.serial
        )));
        list.after.extend(MANIFEST.into_iter().chain(TRANSCRIPT));
        Ok(list)
    }

    /// A reset deals new shares to the same holders, so it needs no approvers.
    pub(crate) fn pin_reset(plan: &CeremonyPlan, manifest: &Manifest) -> Result<Self> {
        if plan.authority != manifest.authority {
            return Err(
                refused("the plan and the manifest belong to different D-TAs")
                    .remedy_is("pass a plan and a manifest of the same D-TA"),
            );
        }
        if manifest.admin.is_none() {
            return Err(no_set_error(SetKind::Admin));
        }
        let next = plan.admin.as_ref().ok_or_else(|| {
            refused("the plan has no [admin] table to name the holders of the new shares").remedy_is(
                "pass a plan that lists the admin holders in [admin], such as the plan of the initial key ceremony",
            )
        })?;

        let mut list = Self::new("a new user PIN", HSMS_PAGE, manifest);
        list.plan_hash = Some(*plan.hash.as_bytes());
        // A manifest has only the first admin set, which may have been renewed since.
        list.people.push(task(
            "enough of the current admin holders, whom dta ceremony admin status lists",
        ));
        list.call_new_holders(SetKind::Admin, next);
        list.before
            .push(task(common_sections::COMPARE_FINGERPRINTS));

        list.after = hand_over_checks("new ", [(SetKind::Admin, next)]);
        list.after.push(task(
            "the old admin shares are destroyed, but only once dta ceremony admin status says: in sync",
        ));
        Ok(list)
    }

    pub(crate) fn admin_renewal(plan: &CeremonyPlan, manifest: &Manifest) -> Result<Self> {
        let mut list = Self::pin_reset(plan, manifest)?;
        list.title = "a new admin set".to_owned();
        list.people.extend(approvers(plan.approval.as_ref()));
        list.before = common_sections::plan_checks(plan.approval.as_ref(), Vec::new());
        Ok(list)
    }

    pub(crate) fn into_script(self) -> CeremonyScript {
        let introduction = format!("The procedure is in /usr/share/doc/dta/{}.", self.page);
        let mut checks = self.before;
        checks.push(task(
            "each holder takes their turn alone, and agrees only if what is asked matches this checklist",
        ));
        checks.push(task("the command has ended without an error"));
        checks.extend(self.after);
        checks.push(ScriptEntry::WriteIn("anything unexpected"));

        let sections = vec![
            common_sections::roles(introduction, self.people),
            ScriptSection {
                title: "Checks",
                entries: checks,
            },
        ];
        let title = format!("Checklist for {}: {}", self.title, self.manifest.authority);
        match self.plan_hash {
            Some(hash) => CeremonyScript::new(title, PLAN, &hash, sections),
            None => {
                let hash = self.manifest.hash();
                CeremonyScript::new(title, "manifest fingerprint", hash.as_bytes(), sections)
            }
        }
    }

    fn new(title: &str, page: &'static str, manifest: &Manifest) -> Self {
        Self {
            title: title.to_owned(),
            page,
            manifest: manifest.clone(),
            plan_hash: None,
            people: Vec::new(),
            before: Vec::new(),
            after: Vec::new(),
        }
    }

    fn call_quorum(&mut self, kind: SetKind) -> Result {
        let set = self.manifest.set(kind).ok_or_else(|| no_set_error(kind))?;
        self.people.push(ScriptEntry::Text(format!(
            "Any {} of these holders of the current {} take part.",
            set.threshold().m(),
            kind.noun()
        )));
        self.people.extend(current_holders(kind.adjective(), set));
        Ok(())
    }

    fn call_new_holders(&mut self, kind: SetKind, set: &HolderSetPlan) {
        self.people.push(ScriptEntry::Text(format!(
            "These holders get new shares. Any {} of them together {}.",
            set.threshold.m(),
            kind.privilege()
        )));
        self.people.extend(planned_holders(kind.adjective(), set));
    }

    fn deal_shares(&mut self, plan: &CeremonyPlan) {
        self.plan_hash = Some(*plan.hash.as_bytes());
        for (kind, set) in plan.sets() {
            self.call_new_holders(kind, set);
        }
        self.people.extend(approvers(plan.approval.as_ref()));

        self.before = common_sections::plan_checks(plan.approval.as_ref(), plan.notices());
        self.after.extend(MANIFEST.into_iter().chain(TRANSCRIPT));
        self.after.extend(hand_over_checks("new ", plan.sets()));
    }

    fn check_backup(&mut self) {
        self.before.push(task(
            "command: dta backup inspect FILE - the manifest's fingerprint matches the first page",
        ));
        self.before
            .push(ScriptEntry::WriteIn("backup: date, sha256"));
    }
}

fn no_set_error(kind: SetKind) -> base::Error {
    refused(format!("this D-TA has no {}", kind.noun())).remedy_is(
        "check the manifest; a holder set is created at the initial key ceremony or by a reshare",
    )
}
