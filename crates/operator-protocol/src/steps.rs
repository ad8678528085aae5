//! The steps of a ceremony. Each ceremony has a function for each of its steps, so the screen, the transcript, the
//! printed script and the verifier all show the same words.

use quorum::Timestamp;

use crate::transcript::StepRecord;

/// A completed step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CeremonyStep {
    /// The step's name in a transcript, such as `seal-key`.
    pub name: &'static str,
    /// What the step established, in words.
    pub line: String,
}

impl CeremonyStep {
    pub fn new(name: &'static str, line: impl Into<String>) -> Self {
        Self {
            name,
            line: line.into(),
        }
    }
}

/// The steps completed so far, numbered from 1.
#[derive(Clone, Debug, Default)]
pub struct CompletedSteps(Vec<StepRecord>);

impl CompletedSteps {
    /// Records the next step.
    pub fn record_step(&mut self, step: CeremonyStep, time: Timestamp) -> &StepRecord {
        let before = self.0.len();
        self.0.push(StepRecord {
            number: u32::try_from(before + 1).unwrap_or(u32::MAX),
            step: step.name.to_owned(),
            detail: step.line,
            time,
        });
        &self.0[before]
    }

    #[must_use]
    pub fn records(&self) -> &[StepRecord] {
        &self.0
    }
}
