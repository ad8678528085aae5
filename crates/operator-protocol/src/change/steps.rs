//! The steps that both kinds of change record in their transcripts.

use std::fmt::Display;

use crate::approval::plan_approval_line;
use crate::plan::Approvable;
use crate::steps::CeremonyStep;
use crate::transcript::TranscriptHsmToken;

pub fn approvals(plan: &impl Approvable, names: &dyn Display) -> CeremonyStep {
    CeremonyStep::new("approvals", plan_approval_line(names, plan))
}

/// A token was reached, and has described itself.
pub fn token(token: &TranscriptHsmToken) -> CeremonyStep {
    CeremonyStep::new("token", token.to_string())
}

pub fn manifest(hash: impl Display, predecessor: impl Display) -> CeremonyStep {
    let line = format!("successor manifest written: {hash}; it succeeds {predecessor}");
    CeremonyStep::new("manifest", line)
}
