//! Which of the approvals and answers in the current directory belong to which reshare.

use std::path::{Path, PathBuf};

use base::Result;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::reshare::{ReshareAnswer, ReshareTranscript};
use operator_protocol::plan::CeremonyPlan;

use crate::answers::inbox::Inbox;
use crate::cli::approvals::{self, NamedApprovals};
use crate::cli::current_set_plan::{self, toml_files_here};

/// Leaves out the approvals of other plans in this directory, such as that of the initial key ceremony. They are records,
/// and not mistakes to report.
pub(super) fn drop_other_ceremonies(approvals: &mut NamedApprovals, plan: &CeremonyPlan) {
    for file in toml_files_here() {
        if let Some(other) =
            current_set_plan::read(&file).filter(|other| other.succeeds != plan.succeeds)
        {
            approvals.retain(|(_, signed)| signed.approval.plan != other.hash.0);
        }
    }
}

/// The approvals and answers that belong to this completed reshare.
pub(super) fn used_by(transcript: &ReshareTranscript) -> Result<Vec<PathBuf>> {
    let here = Path::new(".");
    let mut used = Vec::new();
    for (file, signed) in approvals::find(here)?.0 {
        if signed.approval.plan == transcript.plan {
            used.push(file.into());
        }
    }

    for (file, text) in Inbox::read(here, ArmourKind::ReshareAnswer, None)?.received {
        if ReshareAnswer::from_armour(&text).is_ok_and(|it| it.session == transcript.session) {
            used.push(file);
        }
    }
    Ok(used)
}
