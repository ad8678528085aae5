//! Finds the evidence in a customer's or a follower's directory. `docs/specification/customers.md` lists the files.

use std::io;
use std::path::{Path, PathBuf};

use audit::{LogOrigin, TreeHead};
use base::Result;
use base::text::tidy_signed_note;
use serde::Deserialize;
use wire::api::LogProof;

use super::input_files;

const FORK: &str = "fork";

/// The files that hold checkpoints of one log, or a proof that it has forked.
///
/// `directory` is a `seen_dir`, one of the folders in its `old-logs`, or a folder of evidence in either.
pub(super) fn evidence_files(directory: &Path, origin: &LogOrigin) -> io::Result<Vec<PathBuf>> {
    let mut files = client::checkpoints_in(directory, origin)?;

    let fork = directory.join("evidence").join(stem(origin)).join(FORK);
    if fork.exists() {
        files.push(fork);
    }

    // An old log has its evidence in `evidence-1`, and in further folders if its acceptance was interrupted.
    let mut folders = base::files::low_level::entries(directory)?;
    folders.retain(|folder| name(folder).starts_with("evidence-") && folder.is_dir());
    if directory.join(FORK).exists() || directory.join("latest.checkpoint").exists() {
        folders.push(directory.to_owned());
    }

    for folder in folders {
        files.extend(
            base::files::low_level::entries(&folder)?
                .into_iter()
                .filter(|file| is_evidence(file)),
        );
    }
    Ok(files)
}

/// The folders of the logs with this origin that have ended, oldest first.
pub(super) fn old_logs(directory: &Path, origin: &LogOrigin) -> io::Result<Vec<PathBuf>> {
    let prefix = format!("{}.", stem(origin));
    let mut folders = base::files::low_level::entries(&directory.join("old-logs"))?;

    // An interrupted acceptance leaves the evidence in a folder whose name begins with a dot.
    folders.retain(|folder| name(folder).trim_start_matches('.').starts_with(&prefix));
    folders.retain(|folder| folder.is_dir());
    Ok(folders)
}

pub(super) fn is_fork(file: &Path) -> bool {
    name(file) == FORK
}

/// The file `fork`, before any of it is checked.
#[derive(Debug, Deserialize)]
pub struct ForkProofFile {
    /// The signed note that the customer had kept.
    pub kept: String,
    /// The signed note that the D-TA showed later.
    pub shown: String,
    proof: LogProof,
}

impl ForkProofFile {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let text = input_files::FORK.read(path)?;
        Self::parse(&text).map_err(|error| input_files::FORK.refuse(path, error))
    }

    /// Parses the file's text.
    pub fn parse(text: &str) -> serde_json::Result<Self> {
        let fork: Self = serde_json::from_str(text)?;

        // Reading has tidied the text, which turns the dash of a signature line into a hyphen.
        Ok(Self {
            kept: tidy_signed_note(&fork.kept),
            shown: tidy_signed_note(&fork.shown),
            proof: fork.proof,
        })
    }

    /// Whether the proof shows that the log `shown` begins with other entries than those of the log `kept`.
    pub fn proves_fork(&self, kept: TreeHead, shown: TreeHead) -> bool {
        let beginning = TreeHead {
            size: kept.size,
            root: self.proof.root,
        };
        beginning != kept && shown.extends(beginning, &self.proof.hashes)
    }
}

/// What the names of a log's files begin with.
fn stem(origin: &LogOrigin) -> String {
    origin.as_str().replace('/', "-")
}

fn name(path: &Path) -> &str {
    let name = path.file_name().unwrap_or_default();
    name.to_str().unwrap_or_default()
}

fn is_evidence(file: &Path) -> bool {
    is_fork(file) || name(file).ends_with(".checkpoint") || name(file).ends_with(".cosigned")
}
