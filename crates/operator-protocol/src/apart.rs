//! Separation of duties between the unlock set and the admin set, checked when either changes. The plan of the initial
//! key ceremony has its own check.
//!
//! Nobody may hold M shares of both. A person who can unlock and is also the security officer can take the HSM's keys
//! and use them.

use base::Exit;
use quorum::{AdminChain, AdminChainError, Holder, Name, SetDescription, SetKind};
use state::backup::Backup;
use state::{StateDir, StateError};

use crate::change::HOLDER_APPROVES_REMEDY;
use crate::plan::{ApprovalPlan, HoldsTwo, Plan, PlannedHolder, SetPlan, who_open_both};

/// Checks a reshare plan against each admin set that holds an HSM's SO PIN. Refuses the plan if:
///
/// - somebody would hold shares of both sets, unless the plan allows it;
/// - the same few people could open both sets;
/// - an admin holder is an approver, unless the plan allows it.
///
/// # Errors
/// [`ApartError::HoldsTwo`], [`ApartError::OpenBothAfterwards`], [`ApartError::OfficerApproves`], or an error reading
/// `state`.
pub fn keep_people_apart(plan: &Plan, state: &StateDir) -> Result<(), ApartError> {
    keep_from_admin(&plan.unlock, state)?;
    hold_one_each(plan, &in_force(state)?)?;
    keep_from_approvers(plan.approval.as_ref(), state)
}

/// Refuses a planned unlock set whose holders could open an admin set that holds, or may hold, an HSM's SO PIN.
///
/// # Errors
/// [`ApartError::OpenBothAfterwards`], or an error reading `state`.
pub fn keep_from_admin(unlock: &SetPlan, state: &StateDir) -> Result<(), ApartError> {
    check(unlock, &in_force(state)?)
}

/// Keeps a recovery's holders apart from the backup's admin sets, of which the newest gets the new HSM's SO PIN.
pub fn keep_from_recovered(plan: &Plan, backup: &Backup) -> Result<(), ApartError> {
    let Some(mut chain) = AdminChain::begin(backup.chain()) else {
        return Ok(());
    };
    chain.extend(backup.admin_records().iter().cloned())?;

    let newest = std::slice::from_ref(chain.current());
    check(&plan.unlock, newest)?;
    hold_one_each(plan, newest)
}

fn hold_one_each(plan: &Plan, sets: &[SetDescription]) -> Result<(), ApartError> {
    for set in sets {
        plan.check_apart(SetKind::Unlock, (SetKind::Admin, set))?;
    }
    Ok(())
}

fn check(unlock: &SetPlan, sets: &[SetDescription]) -> Result<(), ApartError> {
    for set in sets {
        let admin = same_again(set, 1)?;
        if let Some(overlap) = who_open_both(unlock, &admin) {
            return Err(ApartError::OpenBothAfterwards {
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
pub fn keep_from_others(
    admin: &SetPlan,
    plan: Option<&Plan>,
    state: &StateDir,
) -> Result<(), ApartError> {
    let manifest = state.chain().current();
    let unlock = same_again(&manifest.unlock, 1)?;
    if let Some(overlap) = who_open_both(&unlock, admin) {
        return Err(ApartError::OpenBoth {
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
/// manifests are not enough for this check: they list only the initial admin set.
///
/// # Errors
/// [`ApartError::OfficerApproves`], or an error reading `state`.
pub fn keep_from_approvers(
    approval: Option<&ApprovalPlan>,
    state: &StateDir,
) -> Result<(), ApartError> {
    let Some(approval) = approval else {
        return Ok(());
    };

    let sets = in_force(state)?;
    let holders = sets.iter().flat_map(SetDescription::roster);
    match approval.approver_among(holders.map(|holder| holder.sign_key)) {
        None => Ok(()),
        Some(both) => Err(ApartError::OfficerApproves(both.to_string())),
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

/// A plan that repeats the current set: the same holders, M and N.
pub fn same_again(set: &SetDescription, copies: u8) -> Result<SetPlan, ApartError> {
    let planned = |holder: &Holder| -> Result<PlannedHolder, ApartError> {
        let unusable = |what: String| ApartError::Roster {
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

    Ok(SetPlan {
        threshold: set.threshold(),
        holders: set.roster().iter().map(planned).collect::<Result<_, _>>()?,
        copies,
    })
}

/// Why the planned people may not hold their sets.
#[derive(Debug, thiserror::Error)]
pub enum ApartError {
    /// The planned holders could open the unlock set as well.
    #[error(
        "{overlap} of the planned admin holders are in the unlock set: with unlock M = {m_unlock} and admin M = \
         {m_admin} they could open both sets alone, which is never allowed"
    )]
    OpenBoth {
        overlap: usize,
        m_unlock: u8,
        m_admin: u8,
    },
    /// The planned unlock holders could also act as security officer.
    #[error(
        "{overlap} of the planned unlock holders are in admin set {number}, which holds the SO PIN: with unlock M = \
         {m_unlock} and admin M = {m_admin} they could open both sets alone, which is never allowed"
    )]
    OpenBothAfterwards {
        overlap: usize,
        number: u32,
        m_unlock: u8,
        m_admin: u8,
    },
    #[error(transparent)]
    HoldsTwo(#[from] HoldsTwo),
    /// A holder of the admin set would also be an approver.
    #[error("{0} is both an approver of this plan and a holder of the current admin set")]
    OfficerApproves(String),
    /// A holder of the current set cannot be given a new share.
    #[error("cannot address a new share to {holder}: {what}")]
    Roster { holder: Name, what: String },
    #[error(transparent)]
    Chain(#[from] AdminChainError),
    #[error(transparent)]
    State(#[from] StateError),
}

base::into_error!(ApartError => ApartError::exit);

impl ApartError {
    fn exit(&self) -> Exit {
        match self {
            Self::State(error) => error.exit(),
            Self::Roster { .. } => Exit::Failed,
            _ => Exit::Refused,
        }
    }

    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::OpenBoth { .. } => Some("choose other admin holders, or a higher M"),
            Self::OpenBothAfterwards { .. } => Some(
                "choose other unlock holders, or a higher M; or first hand the SO PIN to other people with dta ceremony admin renew",
            ),
            Self::OfficerApproves(_) => Some(HOLDER_APPROVES_REMEDY),
            Self::HoldsTwo(error) => Some(error.remedy()),
            Self::State(error) => error.remedy(),
            Self::Roster { .. } | Self::Chain(_) => None,
        }
    }
}
