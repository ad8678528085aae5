//! The plan for the next admin set. Like any plan, it is reviewed, approved, and valid for only one state of one D-TA.

use control::apart::keep_from_approvers;
use control::approval::Approved;
use control::plan::{Plan, SetPlan};
use control::reshare::holder_who_approves;
use quorum::SetDescription;
use state::StateDir;

use super::error::AdminError;

/// A plan whose `[admin]` names the holders of the next set, with its approvals.
#[derive(Clone, Copy, Debug)]
pub struct PlannedSet<'a> {
    pub plan: &'a Plan,
    /// Proof that the plan has enough approvals.
    pub approved: &'a Approved,
}

impl<'a> PlannedSet<'a> {
    /// The next set. The plan must name `current`, the set in force, so that one approval can deal only one set.
    pub(super) fn next(
        &self,
        current: &SetDescription,
        state: &StateDir,
    ) -> Result<&'a SetPlan, AdminError> {
        let (plan, manifest) = (self.plan, state.chain().current());
        let next = plan.admin.as_ref().ok_or(AdminError::NoAdminTable)?;
        if plan.authority != manifest.authority {
            return Err(AdminError::OtherAuthority(plan.authority.clone()));
        }
        if plan.follows != Some(current.set_id()) {
            return Err(AdminError::OtherMoment(current.set_id()));
        }
        if let Some(both) = holder_who_approves(plan, manifest) {
            return Err(AdminError::HolderApproves(both.to_owned()));
        }
        keep_from_approvers(plan.approval.as_ref(), state)?;
        Ok(next)
    }

    /// Who approved the plan. `None` if it needs no approval.
    pub(super) fn approved_by(&self) -> Result<Option<String>, AdminError> {
        match self.plan.approval {
            None => Ok(None),
            Some(_) => Ok(Some(self.approved.names_for(self.plan)?)),
        }
    }
}
