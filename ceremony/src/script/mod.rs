//! The printed script of a ceremony: who attends, what they need, and every step with a box for initials.
//!
//! The steps and screen lines come from the definitions that the ceremonies follow, so a script has no step that does
//! not happen. Dots stand for values that are known only during the ceremony.

mod admin;
mod drill;
mod founding;
mod hsm_change;
mod page;
mod parts;
mod recovery;
mod restore;
mod successor;
#[cfg(test)]
mod tests;

use quorum::{Manifest, Name, SetKind};

pub use self::admin::OfficerUse;
use self::page::Section;
use crate::hsms::{self, HsmChangeError};
use crate::init::{InitError, check_founding};
use crate::plan::{HsmPlan, Plan, PlannedChange};
use crate::recover::{self, RecoverError};
use crate::reshare::{self, ExamineError};
use crate::words;

/// The label of the hash on the first page, when there is a plan.
const PLAN: &str = "plan sha256";

/// A script, which can be printed as text or HTML.
#[derive(Clone, Debug)]
pub struct Script {
    title: String,
    /// The label of the hash on the first page.
    hash_of: &'static str,
    hash: String,
    hash_words: Vec<String>,
    sections: Vec<Section>,
}

/// Why a script cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoScript {
    #[error("the plan and the manifest belong to different D-TAs")]
    OtherAuthority,
    #[error("this D-TA has no {0} set")]
    NoSet(SetKind),
    /// The plan does not name the holders of the next admin set.
    #[error("the plan has no [admin] table to name the holders of the new shares")]
    NoAdminTable,
}

impl NoScript {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::OtherAuthority => "pass a plan and a manifest of the same D-TA",
            Self::NoSet(_) => {
                "check the manifest; a set is created at the founding or by a reshare"
            }
            Self::NoAdminTable => {
                "pass a plan that lists them in [admin], such as the founding plan"
            }
        })
    }
}

impl Script {
    /// The script for the founding in `plan`.
    ///
    /// # Errors
    /// When that founding could not be carried out.
    pub fn of_founding(plan: &Plan) -> Result<Self, InitError> {
        check_founding(plan)?;
        Ok(Self::new("Ceremony script", plan, founding::sections(plan)))
    }

    /// The script for the reshare in `plan`, with everybody at one terminal. `in_force` is the D-TA's current manifest.
    ///
    /// # Errors
    /// [`ExamineError`] when the plan does not describe a successor of this manifest.
    pub fn of_reshare(plan: &Plan, in_force: &Manifest) -> Result<Self, ExamineError> {
        reshare::check_plan(plan, in_force)?;
        let sections = successor::sections(plan, in_force);
        Ok(Self::new("Reshare script", plan, sections))
    }

    /// The script for the recovery in `plan`. `in_backup` is the manifest in the D-TA's backup.
    ///
    /// # Errors
    /// [`RecoverError`] when this plan cannot recover that D-TA.
    pub fn of_recovery(plan: &Plan, in_backup: &Manifest) -> Result<Self, RecoverError> {
        let domain = recover::check_plan(plan, in_backup)?;
        let sections = recovery::sections(plan, domain);
        Ok(Self::new("Recovery script", plan, sections))
    }

    /// The script for the HSM change in `plan`. `in_force` is the D-TA's current manifest.
    ///
    /// # Errors
    /// [`HsmChangeError`] when the plan is not for this D-TA in its current state.
    pub fn of_hsm_change(plan: &HsmPlan, in_force: &Manifest) -> Result<Self, HsmChangeError> {
        hsms::check_plan(plan, in_force)?;
        let title = match plan.change {
            PlannedChange::Add => "Script for adding an HSM",
            PlannedChange::Remove => "Script for removing an HSM",
        };
        let sections = hsm_change::sections(plan, in_force);
        Ok(Self::about(
            (title, &plan.authority),
            PLAN,
            plan.hash.as_bytes(),
            sections,
        ))
    }

    /// The script for using the SO PIN. `in_force` is the D-TA's current manifest. The next set goes to the holders in
    /// the plan's `[admin]`.
    pub fn of_admin(what: OfficerUse, plan: &Plan, in_force: &Manifest) -> Result<Self, NoScript> {
        if plan.authority != in_force.authority {
            return Err(NoScript::OtherAuthority);
        }
        if in_force.admin.is_none() {
            return Err(NoScript::NoSet(SetKind::Admin));
        }
        let next = plan.admin.as_ref().ok_or(NoScript::NoAdminTable)?;
        let title = match what {
            OfficerUse::ResetPin => "Script for a new user PIN",
            OfficerUse::Renew => "Script for a new admin set",
        };
        let sections = admin::sections(what, (plan, next), in_force);
        Ok(Self::new(title, plan, sections))
    }

    /// The script for a drill of the unlock set or the domain set.
    ///
    /// # Errors
    /// [`NoScript::NoSet`] for a set that the D-TA does not have, or that has no drill.
    pub fn of_drill(kind: SetKind, in_force: &Manifest) -> Result<Self, NoScript> {
        let set = match (kind, &in_force.domain) {
            (SetKind::Unlock, _) => &in_force.unlock,
            (SetKind::Domain, Some(domain)) => &domain.set,
            (SetKind::Domain | SetKind::Admin, _) => return Err(NoScript::NoSet(kind)),
        };
        let title = match kind {
            SetKind::Domain => "Script for a drill of the domain set",
            _ => "Script for a drill",
        };
        let sections = drill::sections(kind, set, in_force);
        Ok(Self::without_plan(title, in_force, sections))
    }

    /// The script for restoring the D-TA whose backup has this manifest.
    #[must_use]
    pub fn of_restore(in_backup: &Manifest) -> Self {
        Self::without_plan("Restore script", in_backup, restore::sections(in_backup))
    }

    fn new(what: &str, plan: &Plan, sections: Vec<Section>) -> Self {
        Self::about(
            (what, &plan.authority),
            PLAN,
            plan.hash.as_bytes(),
            sections,
        )
    }

    fn without_plan(what: &str, manifest: &Manifest, sections: Vec<Section>) -> Self {
        let hash = manifest.hash();
        Self::about(
            (what, &manifest.authority),
            "manifest sha256",
            hash.as_bytes(),
            sections,
        )
    }

    fn about(
        (what, authority): (&str, &Name),
        hash_of: &'static str,
        hash: &[u8; 32],
        sections: Vec<Section>,
    ) -> Self {
        Self {
            title: format!("{what}: {authority}"),
            hash_of,
            hash: hex::encode(hash),
            hash_words: words::lines_of_hash(hash),
            sections,
        }
    }
}
