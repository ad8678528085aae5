//! Separation of duties between the unlock set and the admin set, checked when either changes. The plan of the initial
//! key ceremony has its own check.
//!
//! Nobody may hold M shares of both. A person who can unlock and is also the security officer can take the HSM's keys
//! and use them.

use base::ExitKind;
use quorum::{AdminChain, AdminChainError, Holder, HolderSet, Name, SetKind};
use state::backup::StateBackup;
use state::{StateDir, StateError};

use crate::change::HOLDER_APPROVES_REMEDY;
use crate::plan::{
    ApprovalPlan, CeremonyPlan, HolderInTwoSets, HolderSetPlan, PlannedHolder, shared_quorum_size,
};

/// Checks a reshare plan against each admin set that holds an HSM's SO PIN. Refuses the plan if:
///
/// - somebody would hold shares of both sets, unless the plan allows it;
/// - the same few people could open both sets;
/// - an admin holder is an approver, unless the plan allows it.
///
/// # Errors
/// [`RoleSeparationError::HolderInTwoSets`], [`RoleSeparationError::UnlockersCouldAdminister`], [`RoleSeparationError::OfficerApproves`], or an error reading
/// `state`.
pub fn check_reshare_plan(
    plan: &CeremonyPlan,
    state: &StateDir,
) -> Result<(), RoleSeparationError> {
    check_planned_unlock_set(&plan.unlock, state)?;
    ensure_no_shared_holder(plan, &admin_sets_in_force(state)?)?;
    ensure_no_admin_approves(plan.approval.as_ref(), state)
}

/// Refuses a planned unlock set whose holders could open an admin set that holds, or may hold, an HSM's SO PIN.
///
/// # Errors
/// [`RoleSeparationError::UnlockersCouldAdminister`], or an error reading `state`.
pub fn check_planned_unlock_set(
    unlock: &HolderSetPlan,
    state: &StateDir,
) -> Result<(), RoleSeparationError> {
    ensure_no_shared_quorum(unlock, &admin_sets_in_force(state)?)
}

/// Keeps a recovery's holders apart from the backup's admin sets, of which the newest gets the new HSM's SO PIN.
pub fn check_recovery_plan(
    plan: &CeremonyPlan,
    backup: &StateBackup,
) -> Result<(), RoleSeparationError> {
    let Some(mut chain) = AdminChain::from_genesis(backup.chain()) else {
        return Ok(());
    };
    chain.extend(backup.admin_records().iter().cloned())?;

    let newest = std::slice::from_ref(chain.current());
    ensure_no_shared_quorum(&plan.unlock, newest)?;
    ensure_no_shared_holder(plan, newest)
}

fn ensure_no_shared_holder(
    plan: &CeremonyPlan,
    sets: &[HolderSet],
) -> Result<(), RoleSeparationError> {
    for set in sets {
        plan.ensure_no_shared_holder(SetKind::Unlock, (SetKind::Admin, set))?;
    }
    Ok(())
}

fn ensure_no_shared_quorum(
    unlock: &HolderSetPlan,
    sets: &[HolderSet],
) -> Result<(), RoleSeparationError> {
    for set in sets {
        let admin = plan_from_set(set, 1)?;
        if let Some(overlap) = shared_quorum_size(unlock, &admin) {
            return Err(RoleSeparationError::UnlockersCouldAdminister {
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
pub fn check_planned_admin_set(
    admin: &HolderSetPlan,
    plan: Option<&CeremonyPlan>,
    state: &StateDir,
) -> Result<(), RoleSeparationError> {
    let manifest = state.chain().current();
    let unlock = plan_from_set(&manifest.unlock, 1)?;
    if let Some(overlap) = shared_quorum_size(&unlock, admin) {
        return Err(RoleSeparationError::AdminsCouldUnlock {
            overlap,
            m_unlock: unlock.threshold.m(),
            m_admin: admin.threshold.m(),
        });
    }

    let others = manifest.sets().filter(|(kind, _)| *kind != SetKind::Admin);
    for (kind, set) in others {
        if let Some(plan) = plan {
            plan.ensure_no_shared_holder(SetKind::Admin, (kind, set))?;
        }
    }

    Ok(())
}

/// Refuses an approver who is in an admin set that holds, or may hold, an HSM's SO PIN, unless the plan allows it. The
/// manifests are not enough for this check: they list only the initial admin set.
///
/// # Errors
/// [`RoleSeparationError::OfficerApproves`], or an error reading `state`.
pub fn ensure_no_admin_approves(
    approval: Option<&ApprovalPlan>,
    state: &StateDir,
) -> Result<(), RoleSeparationError> {
    let Some(approval) = approval else {
        return Ok(());
    };

    let sets = admin_sets_in_force(state)?;
    let holders = sets.iter().flat_map(HolderSet::roster);
    match approval.approver_among(holders.map(|holder| holder.sign_key)) {
        None => Ok(()),
        Some(both) => Err(RoleSeparationError::OfficerApproves(both.to_string())),
    }
}

/// The admin sets that may hold an SO PIN: the newest, and any older one that an HSM may still use because it was left
/// behind or a change was interrupted.
fn admin_sets_in_force(state: &StateDir) -> Result<Vec<HolderSet>, StateError> {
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

/// A plan that repeats the current set: the same holders, M and N.
pub fn plan_from_set(set: &HolderSet, copies: u8) -> Result<HolderSetPlan, RoleSeparationError> {
    let planned = |holder: &Holder| -> Result<PlannedHolder, RoleSeparationError> {
        let unusable = |what: String| RoleSeparationError::Roster {
            holder: holder.name.clone(),
            what,
        };
        let name = holder.name.as_str().parse();
        let recipient = holder.recipient.to_string().parse();
        Ok(PlannedHolder {
            name: name.map_err(|e| unusable(format!("name: {e}")))?,
            sign_key: holder.sign_key,
            recipient: recipient.map_err(|e| unusable(format!("recipient: {e}")))?,
        })
    };

    Ok(HolderSetPlan {
        threshold: set.threshold(),
        holders: set.roster().iter().map(planned).collect::<Result<_, _>>()?,
        copies,
    })
}

/// Why the planned people may not hold their sets.
#[derive(Debug, thiserror::Error)]
pub enum RoleSeparationError {
    /// The planned holders could open the unlock set as well.
    #[error(
        "{overlap} of the planned admin holders are in the unlock set. With unlock M = {m_unlock} and admin M = \
         {m_admin} these people could reach the quorum of both sets alone, which is never allowed"
    )]
    AdminsCouldUnlock {
        overlap: usize,
        m_unlock: u8,
        m_admin: u8,
    },
    /// The planned unlock holders could also act as security officer.
    #[error(
        "{overlap} of the planned unlock holders are in admin set {number}, which holds the SO PIN. With unlock M \
         = {m_unlock} and admin M = {m_admin} these people could reach the quorum of both sets alone, which is \
         never allowed"
    )]
    UnlockersCouldAdminister {
        overlap: usize,
        number: u32,
        m_unlock: u8,
        m_admin: u8,
    },
    #[error(transparent)]
    HolderInTwoSets(#[from] HolderInTwoSets),
    /// A holder of the admin set would also be an approver.
    #[error("{0} is both an approver of this plan and a holder of the current admin set")]
    OfficerApproves(String),
    /// A holder of the current set cannot be given a new share.
    #[error("cannot encrypt a new share to {holder}: {what}")]
    Roster { holder: Name, what: String },
    #[error(transparent)]
    Chain(#[from] AdminChainError),
    #[error(transparent)]
    State(#[from] StateError),
}

base::into_error!(RoleSeparationError => RoleSeparationError::exit);

impl RoleSeparationError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::State(error) => error.exit(),
            Self::Roster { .. } => ExitKind::Failed,
            _ => ExitKind::Refused,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::AdminsCouldUnlock { .. } => {
                Some("choose other admin holders, or a higher threshold")
            }
            Self::UnlockersCouldAdminister { .. } => Some(
                "choose other unlock holders, or a higher threshold. Alternatively, first hand the SO PIN to other \
                 people with dta ceremony admin renew",
            ),
            Self::OfficerApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::HolderInTwoSets(error) => Some(error.remedy()),
            Self::State(error) => error.remedy(),
            Self::Roster { .. } | Self::Chain(_) => None,
        }
    }
}
