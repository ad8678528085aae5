//! The protections that can fail while the authority goes on running.

use base::degraded::{DegradedLevel, DegradedReport};

/// A protection that has failed. `dta status`, `dta doctor` and the metric `dta_degraded` show each one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DegradedCondition {
    /// A check of `state.db` has failed.
    StateDamaged { found: String },
}

impl DegradedCondition {
    pub(crate) fn report(&self) -> DegradedReport {
        let (condition, level, message, remedy) = match self {
            Self::StateDamaged { found } => (
                "state-damaged",
                DegradedLevel::Fail,
                format!("no backup, unlock or new key is possible: {found}"),
                state::DAMAGE_REMEDY,
            ),
        };

        DegradedReport {
            condition: condition.to_owned(),
            level,
            message,
            remedy: remedy.to_owned(),
        }
    }
}
