//! The on-screen steps of an HSM change with everybody at one terminal. The command and the printed script share this
//! definition. The transcript has the authority's own steps instead: [`super::HsmStep`].

use std::fmt::Display;

use crate::plan::HsmPlan;
use crate::words::BLANK;

/// A step that is done.
#[derive(Clone, Copy)]
pub enum HsmTableStep<'a> {
    /// The authority has opened what the plan says.
    Plan,
    /// A holder has signed.
    Signature { name: &'a dyn Display },
    /// Nobody is missing.
    Commit,
}

impl HsmTableStep<'_> {
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::Signature { .. } => "signature",
            Self::Commit => "commit",
        }
    }

    /// The line that the screen shows when it is done.
    #[must_use]
    pub fn line(&self, plan: &HsmPlan) -> String {
        match self {
            Self::Plan => format!(
                "{} HSM {}, token {}, plan {}",
                plan.change, plan.token.serial, plan.token.label, plan.hash
            ),
            Self::Signature { name } => format!("{name} has signed the new manifest"),
            Self::Commit => "everybody who is needed has signed".to_owned(),
        }
    }

    /// How many there are with so many holders at the terminal.
    #[must_use]
    pub fn count(holders: usize) -> usize {
        2 + holders
    }

    /// All of them for so many holders, in order, with blanks for what only the ceremony will know.
    #[must_use]
    pub fn sequence(holders: usize) -> Vec<Self> {
        let mut steps = vec![Self::Plan];
        steps.resize(1 + holders, Self::Signature { name: &BLANK });
        steps.push(Self::Commit);
        steps
    }
}
