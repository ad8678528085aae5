//! The steps that both kinds of change record in their transcripts.

use std::fmt::Display;

use crate::approval::approved_by;
use crate::plan::Approvable;
use crate::steps::Step;
use crate::transcript::TranscriptToken;

pub fn approvals(plan: &impl Approvable, names: &dyn Display) -> Step {
    Step::new("approvals", approved_by(names, plan))
}

/// A token was reached, and has described itself.
pub fn token(token: &TranscriptToken) -> Step {
    Step::new("token", token.to_string())
}

pub fn manifest(hash: impl Display, predecessor: impl Display) -> Step {
    let line = format!("successor manifest written: {hash}; it succeeds {predecessor}");
    Step::new("manifest", line)
}
