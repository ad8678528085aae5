//! The on-screen steps of a reshare with everybody at one terminal. The command and the printed script share this
//! definition. The transcript has the authority's own steps instead: [`control::reshare::ReshareStep`].

use std::fmt::Display;

use control::plan::Plan;
use control::reshare::SetChange;
use quorum::{Manifest, SetKind, ShareIndex};

use crate::words::BLANK;

/// A completed step, with the facts that it established.
#[derive(Clone)]
pub enum TableStep<'a> {
    /// The authority has proposed the planned change.
    Proposal {
        /// The new set.
        set_id: &'a dyn Display,
        epoch: &'a dyn Display,
    },
    /// How a set changes: M of N, who joins and who leaves.
    Change(SetChange),
    /// An old holder has consented.
    Consent { name: &'a dyn Display },
    /// A new holder has received and confirmed a share.
    Share {
        set: SetKind,
        index: ShareIndex,
        name: &'a dyn Display,
    },
    /// A share was written for a holder whose confirmation is waived.
    Waiver {
        index: ShareIndex,
        name: &'a dyn Display,
        /// How many old holders signed the waiver.
        signers: usize,
    },
    /// The authority has switched to the new set.
    Commit,
    /// An old seal key was destroyed.
    Destroy {
        /// Its label.
        key: &'a dyn Display,
        /// The HSM's serial number, if there are several HSMs.
        hsm: Option<&'a dyn Display>,
    },
}

impl TableStep<'_> {
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Proposal { .. } => "proposal",
            Self::Change(_) => "change",
            Self::Consent { .. } => "consent",
            Self::Share { .. } => "share",
            Self::Waiver { .. } => "waiver",
            Self::Commit => "commit",
            Self::Destroy { .. } => "destroy",
        }
    }

    /// The line that the screen shows after this step.
    #[must_use]
    pub fn line(&self, plan: &Plan) -> String {
        match self {
            Self::Proposal { set_id, epoch } => format!(
                "the authority proposes set {set_id}, epoch {epoch}, following plan {}",
                plan.hash
            ),
            Self::Change(change) => change.to_string(),
            Self::Consent { name } => {
                format!("{name} presented the old share and signed the new manifest")
            }
            Self::Share { set, index, name } => {
                let n = plan.set(*set).map_or(0, |set| set.threshold.n());
                let what = match set {
                    SetKind::Unlock => "share".to_owned(),
                    SetKind::Admin | SetKind::Domain => format!("{set} share"),
                };
                format!("{what} {index} of {n} written, read back and opened; {name} confirmed it")
            }
            Self::Waiver {
                index,
                name,
                signers,
            } => format!(
                "share {index} written for {name}, who has not confirmed it; {signers} old holders signed a waiver"
            ),
            Self::Commit => "everything is sealed under the new set".to_owned(),
            Self::Destroy { key, hsm } => {
                let place = hsm.map_or("the HSM".to_owned(), |hsm| format!("HSM {hsm}"));
                format!("seal key {key} destroyed on {place} and confirmed gone")
            }
        }
    }
}

impl<'a> TableStep<'a> {
    /// Every step if all holders attend, in order, with blanks for values known only during the ceremony.
    #[must_use]
    pub fn sequence(plan: &'a Plan, in_force: &'a Manifest) -> Vec<Self> {
        let old = in_force.unlock.threshold();
        let mut steps = vec![Self::Proposal {
            set_id: &BLANK,
            epoch: &BLANK,
        }];
        let changes = SetChange::planned(plan, in_force);
        steps.extend(changes.into_iter().map(Self::Change));
        steps.extend((1..=old.m()).map(|_| Self::Consent { name: &BLANK }));
        for (set, planned) in plan.sets() {
            let holders = planned.threshold.indexes().zip(&planned.holders);
            steps.extend(holders.map(|(index, holder)| Self::Share {
                set,
                index,
                name: &holder.name,
            }));
        }
        steps.push(Self::Commit);
        let several = in_force.hsm_keys.len() > 1;
        steps.extend(in_force.hsm_keys.iter().map(|key| Self::Destroy {
            key: &key.key_label,
            hsm: several.then_some(&key.hsm as &dyn Display),
        }));
        steps
    }
}
