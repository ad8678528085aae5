//! The steps of a ceremony. Each ceremony has a function for each of its steps, so the screen, the transcript, the
//! printed script and the verifier all show the same words.

use quorum::Timestamp;

use crate::transcript::StepRecord;

/// A completed step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CeremonyStep {
    /// The step's name in a transcript, such as `seal-key`.
    pub name: &'static str,
    /// What the step established, as screens and scripts show it.
    pub line: String,
    /// The text in a transcript, if it differs from `line`.
    recorded: Option<String>,
}

impl CeremonyStep {
    pub fn new(name: &'static str, line: impl Into<String>) -> Self {
        Self {
            name,
            line: line.into(),
            recorded: None,
        }
    }

    /// Changes the displayed text only. Transcripts keep the same wording across releases.
    #[must_use]
    pub fn displayed_as(self, line: impl Into<String>) -> Self {
        Self {
            name: self.name,
            line: line.into(),
            recorded: self.recorded.or(Some(self.line)),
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
            detail: step.recorded.unwrap_or(step.line),
            time,
        });
        &self.0[before]
    }

    #[must_use]
    pub fn records(&self) -> &[StepRecord] {
        &self.0
    }
}
