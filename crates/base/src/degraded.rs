//! A degraded condition: a protection that has failed, although the process goes on serving.
//!
//! Every server lists its own conditions in an enum, and reports them in this form. The status, the doctor, the console
//! and the metrics show whatever is reported, also by a server of another release.

use std::fmt::Display;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// One condition that holds right now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "DegradedReportJson")]
pub struct DegradedReport {
    /// The machine-readable name, such as `state-damaged`. It is a metric's label, so it names nobody.
    pub condition: String,
    pub level: FindingLevel,
    /// What has failed, and what that puts at risk. A verifier's names no user and no path, so its help desk may see it.
    pub summary: String,
    /// The details, for the operator.
    pub cause: Option<String>,
    pub remedy: String,
}

impl DegradedReport {
    /// `kind` is a variant of the server's enum of conditions.
    pub fn new(
        kind: impl Into<&'static str>,
        level: FindingLevel,
        summary: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            condition: kind.into().to_owned(),
            level,
            summary: summary.into(),
            cause: None,
            remedy: remedy.into(),
        }
    }

    #[must_use]
    pub fn because(mut self, cause: impl Display) -> Self {
        self.cause = Some(cause.to_string());
        self
    }

    /// The condition as a variant of `K`. `None` if it belongs to another enum, or to a later release.
    pub fn kind<K: FromStr>(&self) -> Option<K> {
        self.condition.parse().ok()
    }

    /// The summary with its cause.
    pub fn message(&self) -> String {
        match &self.cause {
            Some(cause) => format!("{}: {cause}", self.summary),
            None => self.summary.clone(),
        }
    }
}

/// How urgent a finding of the status, the doctor or the console is. A degraded condition is `Warn` or `Fail`, and neither
/// fails `/health`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingLevel {
    Ok,
    /// A step of the installation that is still to come.
    Next,
    /// The doctor warns, and the alert opens a ticket.
    Warn,
    /// The doctor fails, and the alert pages somebody.
    Fail,
}

impl FindingLevel {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Next => "next",
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }
}

/// A report on a socket, and in the output of `--json`.
#[derive(Serialize)]
struct DegradedReportJson {
    condition: String,
    level: FindingLevel,
    message: String,
    summary: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    remedy: String,
}

impl From<DegradedReport> for DegradedReportJson {
    fn from(report: DegradedReport) -> Self {
        Self {
            message: report.message(),
            condition: report.condition,
            level: report.level,
            summary: report.summary,
            cause: report.cause,
            remedy: report.remedy,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_report_is_sent_with_its_whole_message() {
        let report = DegradedReport::new("any", FindingLevel::Fail, "it has failed", "fix it")
            .because("/a/path");

        let sent = json!(report);
        assert_eq!(
            sent,
            json!({
                "condition": "any", "level": "fail", "message": "it has failed: /a/path",
                "summary": "it has failed", "cause": "/a/path", "remedy": "fix it",
            })
        );
        assert_eq!(DegradedReport::deserialize(sent).unwrap(), report);
    }
}
