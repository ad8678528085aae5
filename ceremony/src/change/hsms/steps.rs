//! The on-screen steps of an HSM change with everybody at one terminal. The command and the printed script share this
//! definition. The transcript has the authority's own steps instead: [`control::hsms::HsmStep`].

use std::fmt::Display;

use control::plan::HsmPlan;

use crate::words::BLANK;

/// A completed step.
#[derive(Clone, Copy)]
pub enum HsmTableStep<'a> {
    /// The authority has opened the planned change.
    Plan,
    /// A holder has signed.
    Signature { name: &'a dyn Display },
    /// Enough holders have signed.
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

    /// The line that the screen shows after this step.
    #[must_use]
    pub fn line(&self, plan: &HsmPlan) -> String {
        match self {
            Self::Plan => format!(
                "{} HSM {}, token {}, plan {}",
                plan.change, plan.token.serial, plan.token.label, plan.hash
            ),
            Self::Signature { name } => format!("{name} has signed the new manifest"),
            Self::Commit => "enough holders have signed".to_owned(),
        }
    }

    /// The number of steps with this many holders at the terminal.
    #[must_use]
    pub fn count(holders: usize) -> usize {
        2 + holders
    }

    /// All steps for this many holders, in order, with blanks for values known only during the ceremony.
    #[must_use]
    pub fn sequence(holders: usize) -> Vec<Self> {
        let mut steps = vec![Self::Plan];
        steps.resize(1 + holders, Self::Signature { name: &BLANK });
        steps.push(Self::Commit);
        steps
    }
}
