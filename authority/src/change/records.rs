//! Completes the records of this D-TA's ceremonies, and hands them to operators, who may not read the state directory.

use base::error::error_chain;
use base::files::FileError;
use operator_protocol::records::{CeremonyRecords, RECORDS_DIR};
use state::StateDir;
use wire::Problem;

use super::internal;

/// Returns the records, after it has added `offered` if they lack that document.
///
/// A change's transcript is committed with the database, and reaches the records from there. That covers a crash after
/// the commit, and the changes that an earlier release has made.
pub(crate) fn complete(
    state: &StateDir,
    offered: Option<String>,
) -> Result<CeremonyRecords, Problem> {
    let directory = state.path().join(RECORDS_DIR);
    let mut records = CeremonyRecords::read(&directory, state.chain()).map_err(file_problem)?;

    let stored = state.transcripts().map_err(internal)?;
    for text in stored.into_iter().chain(offered) {
        records
            .keep(&directory, state.chain(), &text)
            .map_err(file_problem)?;
    }
    Ok(records)
}

/// Like [`complete`], where a failure must stop nothing. The next start or `records` operation tries again.
pub(crate) fn complete_or_warn(state: &StateDir) {
    if let Err(problem) = complete(state, None) {
        tracing::warn!(why = problem.detail(), "cannot keep a ceremony's records");
    }
}

fn file_problem(error: FileError) -> Problem {
    internal(error_chain(&error))
}
