//! The public records of a D-TA's ceremonies, which it keeps below `records` in its state directory.
//!
//! A ceremony's directory is named after the number and the hash of the manifest that it made, so a reshare that a
//! restore has undone never shares a directory with the next one. Files are only added, and are not trusted: a
//! transcript counts if a node of the chain has signed it, and a plan if that transcript has its hash.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base::files::low_level::{self, NewFileOwner};
use base::files::{DraftFile, FileError};
use base::{json, sha256};
use quorum::{ManifestChain, SignedManifest};
use serde::{Deserialize, Serialize};

use crate::approval::VerifiedApprovals;
use crate::transcript_plan::TranscriptPlanRef;

/// The name of the directory, in the state directory and in a backup folder.
pub const RECORDS_DIR: &str = "records";
/// All manifests from the genesis to the ceremony's own, in the ceremony's directory.
pub const MANIFESTS_FILE: &str = "manifest.json";
const PLAN_FILE: &str = "plan.toml";
const TRANSCRIPT_FILE: &str = "transcript.json";
/// The size limit of a manifest or transcript, in bytes.
pub const MAX_DOCUMENT_LEN: u64 = 4 * 1024 * 1024;

/// The directory with the records of one ceremony.
#[derive(Debug)]
pub struct RecordDirectory(PathBuf);

impl RecordDirectory {
    /// The directory of the ceremony that makes manifest `number`, where the genesis is 1.
    pub fn of_manifest(records: &Path, number: usize, signed: &SignedManifest) -> Self {
        let hash = signed.manifest.hash().to_string();
        Self(records.join(format!("{number}-{hash:.16}")))
    }

    /// The directory for the plan of admin set `number`. The set's signed record is part of the state.
    pub fn of_admin_set(records: &Path, number: u32, plan: &str) -> Self {
        let hash = sha256(plan.as_bytes()).to_string();
        Self(records.join(format!("admin-{number}-{hash:.16}")))
    }

    /// Keeps a plan with every valid approval. A transcript has only the approvals of those whom the plan lists.
    pub fn keep_plan(&self, plan: &str, approved: &VerifiedApprovals) -> Result<(), FileError> {
        for signed in approved.all_signatures() {
            let bytes = json::canonical(&signed);
            let hash = sha256(&bytes).to_string();
            self.add(&format!("{hash:.16}.approval"), &bytes)?;
        }
        self.add(PLAN_FILE, plan.as_bytes())
    }

    /// Keeps a transcript, with the `manifests` that verify it.
    pub fn keep_transcript(
        &self,
        transcript: &[u8],
        manifests: &[SignedManifest],
    ) -> Result<(), FileError> {
        self.add(MANIFESTS_FILE, &json::canonical(&manifests))?;
        self.add(TRANSCRIPT_FILE, &[transcript.trim_ascii(), b"\n"].concat())
    }

    /// Durably creates a file, unless it exists.
    fn add(&self, name: &str, contents: &[u8]) -> Result<(), FileError> {
        low_level::create_directories(&self.0, NewFileOwner::DirectoryOwner).map_err(|source| {
            FileError::Io {
                verb: "make",
                path: self.0.clone(),
                source,
            }
        })?;

        match DraftFile::for_directory_owner(&self.0.join(name), contents)?.create() {
            Err(FileError::Exists(_)) => Ok(()),
            created => created,
        }
    }

    fn read(&self, name: &str) -> Result<Option<String>, FileError> {
        let path = self.0.join(name);
        match low_level::read_regular(&path, MAX_DOCUMENT_LEN) {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(source) => Err(FileError::Io {
                verb: "read",
                path,
                source,
            }),
        }
    }
}

/// The texts that are kept of one ceremony. Releases before 0.11.0 kept none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CeremonyRecord {
    pub plan: Option<String>,
    pub transcript: Option<String>,
}

/// The records of the ceremonies that made a chain of manifests. Also the reply to `records`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CeremonyRecords {
    /// One record for each manifest, genesis first.
    pub ceremonies: Vec<CeremonyRecord>,
}

impl CeremonyRecords {
    pub fn read(records: &Path, chain: &ManifestChain) -> Result<Self, FileError> {
        let mut ceremonies = Vec::new();
        for (number, signed) in (1..).zip(chain.manifests()) {
            let directory = RecordDirectory::of_manifest(records, number, signed);
            ceremonies.push(CeremonyRecord {
                plan: directory.read(PLAN_FILE)?,
                transcript: directory.read(TRANSCRIPT_FILE)?,
            });
        }
        Ok(Self { ceremonies })
    }

    /// The numbers of the manifests whose ceremony lacks its plan or its transcript.
    pub fn missing(&self) -> Vec<usize> {
        let numbered = (1..).zip(&self.ceremonies);
        let incomplete = numbered.filter(|(_, it)| it.plan.is_none() || it.transcript.is_none());
        incomplete.map(|(number, _)| number).collect()
    }

    /// Takes `text` if it is a missing transcript of this chain, or the missing plan of a transcript. Returns the
    /// position of its ceremony.
    pub fn adopt(&mut self, chain: &ManifestChain, text: &str) -> Option<usize> {
        if let Ok(transcript) = TranscriptPlanRef::from_transcript(text.as_bytes(), chain) {
            let at = transcript.signed_position?;
            let slot = &mut self.ceremonies[at].transcript;
            if slot.is_some() {
                return None;
            }
            *slot = Some(text.to_owned());
            return Some(at);
        }

        let hash = sha256(text.as_bytes());
        let at = (0..self.ceremonies.len()).find(|at| {
            self.ceremonies[*at].plan.is_none()
                && self.signed(chain, *at).is_some_and(|it| it.plan == hash)
        })?;
        self.ceremonies[at].plan = Some(text.to_owned());
        Some(at)
    }

    /// Like [`Self::adopt`], and writes what it has taken into the directory `records`.
    pub fn keep(
        &mut self,
        records: &Path,
        chain: &ManifestChain,
        text: &str,
    ) -> Result<(), FileError> {
        let Some(at) = self.adopt(chain, text) else {
            return Ok(());
        };

        let manifests = &chain.manifests()[..=at];
        let directory = RecordDirectory::of_manifest(records, at + 1, &manifests[at]);
        if self.ceremonies[at].plan.as_deref() == Some(text) {
            directory.add(PLAN_FILE, text.as_bytes())
        } else {
            directory.keep_transcript(text.as_bytes(), manifests)
        }
    }

    /// What the transcript at this position says, if the D-TA has signed it for that manifest.
    pub fn signed(&self, chain: &ManifestChain, at: usize) -> Option<TranscriptPlanRef> {
        let text = self.ceremonies[at].transcript.as_ref()?;
        let transcript = TranscriptPlanRef::from_transcript(text.as_bytes(), chain).ok()?;
        (transcript.signed_position == Some(at)).then_some(transcript)
    }
}

/// The position of the manifest whose ceremony dealt the current unlock set. That ceremony's plan names the approvers.
pub fn current_set_position(chain: &ManifestChain) -> usize {
    let current = chain.current().unlock.set_id();
    let mut manifests = chain.manifests().iter();
    manifests
        .position(|signed| signed.manifest.unlock.set_id() == current)
        .expect("the current manifest has the current set")
}
