//! Keeps the unlock set and the admin set apart when either changes. The founding plan has its own check.
//!
//! Nobody may hold M shares of both. A person who can unlock and is also the security officer can take the HSM's keys
//! and use them.

use quorum::{AdminChain, SetDescription, SetKind};
use state::backup::Backup;
use state::{StateDir, StateError};

use super::deal::same_again;
use super::error::AdminError;
use crate::plan::{ApprovalPlan, Plan, SetPlan, who_open_both};

/// Checks a reshare plan against each admin set that holds an HSM's SO PIN. Refuses the plan if:
///
/// - somebody would hold shares of both sets, unless the plan allows it;
/// - the same few people could open both sets;
/// - an admin holder is an approver, unless the plan allows it.
///
/// # Errors
/// [`AdminError::HoldsTwo`], [`AdminError::OpenBothAfterwards`], [`AdminError::OfficerApproves`], or an error reading
/// `state`.
pub fn keep_people_apart(plan: &Plan, state: &StateDir) -> Result<(), AdminError> {
    keep_from_admin(&plan.unlock, state)?;
    hold_one_each(plan, &in_force(state)?)?;
    keep_from_approvers(plan.approval.as_ref(), state)
}

/// Refuses a planned unlock set whose holders could open an admin set that holds, or may hold, an HSM's SO PIN.
///
/// # Errors
/// [`AdminError::OpenBothAfterwards`], or an error reading `state`.
pub fn keep_from_admin(unlock: &SetPlan, state: &StateDir) -> Result<(), AdminError> {
    check(unlock, &in_force(state)?)
}

/// The same check for a recovery. Afterwards the newest of these admin sets also holds the new HSM's SO PIN.
pub(crate) fn keep_from_recovered(plan: &Plan, backup: &Backup) -> Result<(), AdminError> {
    let Some(mut chain) = AdminChain::begin(backup.chain()) else {
        return Ok(());
    };
    chain.extend(backup.admin_records().iter().cloned())?;
    let newest = std::slice::from_ref(chain.current());
    check(&plan.unlock, newest)?;
    hold_one_each(plan, newest)
}

fn hold_one_each(plan: &Plan, sets: &[SetDescription]) -> Result<(), AdminError> {
    for set in sets {
        plan.check_apart(SetKind::Unlock, (SetKind::Admin, set))?;
    }
    Ok(())
}

fn check(unlock: &SetPlan, sets: &[SetDescription]) -> Result<(), AdminError> {
    for set in sets {
        let admin = same_again(set, 1)?;
        if let Some(overlap) = who_open_both(unlock, &admin) {
            return Err(AdminError::OpenBothAfterwards {
                overlap,
                number: set.epoch().number(),
                m_unlock: unlock.threshold.m(),
                m_admin: admin.threshold.m(),
            });
        }
    }
    Ok(())
}

/// Refuses a planned admin set whose holders could open the current unlock set. Also refuses to give anybody shares of
/// two sets, unless the plan allows it.
pub(super) fn keep_from_others(
    admin: &SetPlan,
    plan: Option<&Plan>,
    state: &StateDir,
) -> Result<(), AdminError> {
    let manifest = state.chain().current();
    let unlock = same_again(&manifest.unlock, 1)?;
    if let Some(overlap) = who_open_both(&unlock, admin) {
        return Err(AdminError::OpenBoth {
            overlap,
            m_unlock: unlock.threshold.m(),
            m_admin: admin.threshold.m(),
        });
    }
    let others = manifest.sets().filter(|(kind, _)| *kind != SetKind::Admin);
    for (kind, set) in others {
        if let Some(plan) = plan {
            plan.check_apart(SetKind::Admin, (kind, set))?;
        }
    }
    Ok(())
}

/// Refuses an approver who is in an admin set that holds, or may hold, an HSM's SO PIN, unless the plan allows it. The
/// manifests are not enough for this check: they list only the founding admin set.
///
/// # Errors
/// [`AdminError::OfficerApproves`], or an error reading `state`.
pub fn keep_from_approvers(
    approval: Option<&ApprovalPlan>,
    state: &StateDir,
) -> Result<(), AdminError> {
    let Some(approval) = approval else {
        return Ok(());
    };
    let sets = in_force(state)?;
    let holders = sets.iter().flat_map(SetDescription::roster);
    match approval.approver_among(holders.map(|holder| holder.sign_key)) {
        None => Ok(()),
        Some(both) => Err(AdminError::OfficerApproves(both.to_string())),
    }
}

/// The admin sets that may hold an SO PIN: the newest, and any older one that an HSM may still use because it was left
/// behind or a change was interrupted.
fn in_force(state: &StateDir) -> Result<Vec<SetDescription>, StateError> {
    let Some(chain) = state.admin_chain()? else {
        return Ok(Vec::new());
    };
    let numbers = state.admin_numbers()?;
    let keys = state.chain().current().hsm_keys.iter();
    let newest = chain.number();
    // If an HSM's set is unknown, as after a restore, it may be any. A set number without a record is not trusted.
    let known = keys.map(|key| {
        let number = numbers.get(key.hsm.as_str()).copied();
        number.filter(|number| *number <= newest).unwrap_or(1)
    });
    let oldest = known.min().unwrap_or(1).clamp(1, newest);
    let sets = (oldest..=newest).filter_map(|number| chain.set(number));
    Ok(sets.cloned().collect())
}
