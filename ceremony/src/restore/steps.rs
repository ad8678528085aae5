//! The steps of a restore.

use std::fmt::Display;

use operator_protocol::steps::CeremonyStep;

pub(crate) const COUNT: usize = 6;

pub(super) fn backup(
    authority: impl Display,
    made: impl Display,
    node: impl Display,
) -> CeremonyStep {
    let line = format!("backup of {authority} from {made} is intact and signed by {node}");
    CeremonyStep::new("backup", line)
}

pub(super) fn directory(directory: impl Display) -> CeremonyStep {
    CeremonyStep::new("directory", format!("{directory} is empty or new"))
}

pub(super) fn token(label: impl Display, serial: impl Display, is_undoing: bool) -> CeremonyStep {
    let later = match is_undoing {
        true => "a later ceremony, which this restore undoes",
        false => "no ceremony to undo",
    };
    let line =
        format!("token {label}, serial {serial}, has this D-TA's node key, and records {later}");
    CeremonyStep::new("token", line)
}

pub(super) fn seal_key(key: impl Display) -> CeremonyStep {
    let line = format!("seal key {key} unwraps the HSM's half of the state encryption key");
    CeremonyStep::new("seal-key", line)
}

pub(super) fn log_continued(entries: impl Display) -> CeremonyStep {
    let line =
        format!("continued the audit log ({entries} valid entries) with a signed `restored` entry");
    CeremonyStep::new("log", line)
}

pub(super) fn log_started(entries: u64) -> CeremonyStep {
    let line = format!(
        "started a new audit log; its first entry, `restored`, names the lost log's last known checkpoint: {entries} \
         entries"
    );
    CeremonyStep::new("log", line)
}

pub(super) fn done(directory: impl Display, generation: impl Display) -> CeremonyStep {
    let line = format!(
        "restored the D-TA in {directory}; its state is at generation {generation}, and it is sealed"
    );
    CeremonyStep::new("done", line)
}
