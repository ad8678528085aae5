//! Gets the records of a D-TA's ceremonies for a command.
//!
//! Releases before 0.11.0 left plans and transcripts with the operator. While the records lack one of them, a command
//! looks where those releases wrote them. Only a signature or a hash decides whether a file belongs to the D-TA.

use std::path::{Path, PathBuf};

use base::Result;
use cli_support::Instance;
use cli_support::instance_files::entries;
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use operator_protocol::operator::OperatorOp;
use operator_protocol::records::{CeremonyRecord, CeremonyRecords};
use quorum::ManifestChain;
use wire::ProblemType;

use super::documents;
use super::plan_file::PlanFile;

/// The records of a running authority, which also gets those that it lacks. `given` are files from the command line.
pub fn fetch(
    socket: &OperatorSocketArgs,
    chain: &ManifestChain,
    given: &[&Path],
) -> Result<CeremonyRecords> {
    let mut records = exchange(socket, None)?;
    // The authority may have committed a change since it sent `chain`.
    let count = chain.manifests().len();
    records.ceremonies.resize(count, CeremonyRecord::default());

    for text in fill_gaps(&mut records, socket.instance()?.as_ref(), chain, given) {
        exchange(socket, Some(text))?;
    }
    Ok(records)
}

/// The records in `directory`, for a D-TA whose authority may not run.
pub fn read(
    directory: &Path,
    instance: Option<&Instance>,
    chain: &ManifestChain,
) -> Result<CeremonyRecords> {
    let mut records = CeremonyRecords::read(directory, chain)?;
    fill_gaps(&mut records, instance, chain, &[]);
    Ok(records)
}

fn exchange(socket: &OperatorSocketArgs, offered: Option<String>) -> Result<CeremonyRecords> {
    match socket.try_call(OperatorOp::Records { offered })? {
        // An authority of 0.10.0 does not know the operation.
        Err(problem) if problem.kind() == ProblemType::Malformed => Ok(CeremonyRecords::default()),
        reply => reply.map_err(problem_error),
    }
}

/// Returns the documents that it has added, each transcript before its plan.
fn fill_gaps(
    records: &mut CeremonyRecords,
    instance: Option<&Instance>,
    chain: &ManifestChain,
    given: &[&Path],
) -> Vec<String> {
    if records.missing().is_empty() {
        return Vec::new();
    }

    let mut files = earlier_places(instance);
    files.extend(given.iter().map(|file| file.to_path_buf()));

    let mut texts = Vec::new();
    for file in &files {
        texts.extend(documents::read_text(file));
    }
    for plan in files.iter().flat_map(|file| PlanFile::read(file)) {
        texts.extend([plan.tidied().text, plan.text]);
    }
    texts.retain(|text| records.adopt(chain, text).is_some());
    texts
}

/// The plans and transcripts in the instance's configuration, the current directory and the directories in that.
fn earlier_places(instance: Option<&Instance>) -> Vec<PathBuf> {
    let mut directories = entries(Path::new(".")).unwrap_or_default();
    directories.push(".".into());
    directories.extend(instance.map(Instance::config_dir));

    let mut files = Vec::from_iter(directories.iter().flat_map(|it| entries(it)).flatten());
    files.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let is_plan = file
            .extension()
            .is_some_and(|it| it == "toml" || it == "plan");
        (is_plan || name.starts_with("transcript")) && file.is_file()
    });
    files
}
