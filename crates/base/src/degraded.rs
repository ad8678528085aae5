//! A degraded condition: a protection that has failed, although the process goes on serving.
//!
//! Every server reports its conditions in this form. The authority and the verifier each list their own in an enum.
//! The status, the doctor and the metrics show whatever is reported, so they need no change for a new condition.

use serde::{Deserialize, Serialize};

/// One condition that holds right now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DegradedReport {
    /// The machine-readable name, such as `state-damaged`. It is a metric's label, so it names nobody.
    pub condition: String,
    pub level: DegradedLevel,
    /// What has failed, and what that puts at risk.
    pub message: String,
    pub remedy: String,
}

/// How urgent a condition is. Neither level fails `/health`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DegradedLevel {
    /// The doctor warns, and the alert opens a ticket.
    Warn,
    /// The status and the doctor fail, and the alert pages somebody.
    Fail,
}

impl DegradedLevel {
    pub fn name(self) -> &'static str {
        match self {
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }
}
