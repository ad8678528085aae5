//! What `dta init` does next. The decision reads nothing and changes nothing.

use std::path::PathBuf;

use base::Result;
use base::error::conflict;

use crate::intent::{INTENT_FILE, Intent};
use crate::steps::first_open;

/// The steps of `dta init`, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InitStep {
    SetUp,
    ConfirmPlan,
    /// Records the intent, and moves aside what a killed ceremony has left.
    Begin,
    HoldCeremony,
    /// In a later run: applies the flags that can still take effect, and refuses the others.
    ApplyFlags,
    /// Verifies the records of the ceremony that the intent names, and removes the intent.
    AcceptRecords,
    /// Verifies the records that the flags name, which have been accepted before.
    CheckRecords,
    StartServices,
    Unlock,
    HandOver,
    /// Creates a backup if one is due, and runs the doctor.
    Finish,
}

pub(super) struct InitFacts {
    pub(super) state_dir: PathBuf,
    pub(super) is_initialised: bool,
    /// Whether the anchor's directory has a file. Only an authority that has run writes one.
    pub(super) has_anchor: bool,
    /// A file in the place of one that the ceremony writes.
    pub(super) leftover: Option<PathBuf>,
    /// Whether `--plan` or `--out` is given.
    pub(super) names_records: bool,
}

/// The next step, in a run that has taken the steps `done`.
pub(super) fn next(
    intent: Option<&Intent>,
    facts: &InitFacts,
    done: &[InitStep],
) -> Result<InitStep> {
    use InitStep::*;

    if !facts.is_initialised {
        facts.ensure_may_initialise(intent)?;
        return first_open(&[SetUp, ConfirmPlan, Begin, HoldCeremony], done);
    }

    let mut due = Vec::new();
    if !done.contains(&HoldCeremony) {
        due.push(ApplyFlags);
    }
    if intent == Some(&Intent::Initialise) {
        due.push(AcceptRecords);
    } else if facts.names_records && !done.contains(&AcceptRecords) {
        due.push(CheckRecords);
    }
    due.extend([StartServices, Unlock, HandOver, Finish]);
    first_open(&due, done)
}

impl InitFacts {
    fn ensure_may_initialise(&self, intent: Option<&Intent>) -> Result {
        let state_dir = self.state_dir.display();
        if self.has_anchor {
            let what = format!("this D-TA has run before, but {state_dir} has no state.db");
            return Err(conflict(what).remedy_is(
                "mount its disk, or restore the D-TA with `dta restore FOLDER`. If the files in \
                            `anchor_dir` are a removed D-TA's, move them elsewhere",
            ));
        }

        match (intent, &self.leftover) {
            (Some(Intent::Restore(begun)), _) => Err(conflict(format!(
                "a restore from {} is under way",
                begun.backup
            ))
            .remedy_is(format!(
                "finish it with `dta restore`, or remove {INTENT_FILE} from the D-TA's configuration directory"
            ))),
            // No earlier run has begun a ceremony, so the file is somebody else's.
            (None, Some(file)) => {
                let remedy = match file.starts_with(&self.state_dir) {
                    true => "check who created it, and then move it elsewhere".to_owned(),
                    false => format!(
                        "check who created it. Then move the folder {} elsewhere, or pass a different --out",
                        file.parent().unwrap_or(file).display()
                    ),
                };
                Err(conflict(format!("{} already exists", file.display())).remedy_is(remedy))
            }
            _ => Ok(()),
        }
    }
}
