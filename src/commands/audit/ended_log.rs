//! A log that has ended for a customer, a follower or a holder, because they have accepted a new one in its place.
//!
//! An honest restore ends a log too. But the operators may have talked somebody into accepting a rewritten log, so the
//! auditor is shown all that is left of the old one, and no check passes until the auditor accepts that loss too.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use audit::files::printable_path;
use audit::{Checkpoint, InvalidCheckpointError, SignedNoteError, TreeHead, VerifierKey};
use auditor::{BuildProofError, ConsistencyProof};
use base::error::{error_chain, refused};
use base::plural::pluralise;
use base::{Hash, Hex, sha256};
use serde_json::{Value, json};

use super::entry_counts::entries;
use super::input_files;
use super::seen_dir::{self, ForkProofFile};

/// The losses of a log for which the auditor has an explanation.
#[derive(Debug, clap::Args)]
pub(super) struct AcceptedRestores {
    /// Accept that a restore or a recovery has replaced an earlier log in --seen. The refusal shows the id
    /// (repeatable).
    #[arg(long = "accept-restore", value_name = "ID", requires = "seen")]
    accepted_restores: Vec<Hex<8>>,
}

impl AcceptedRestores {
    /// Refuses unless the auditor has named each of these logs.
    pub(super) fn ensure_cover(&self, ended: &[EndedLogEvidence]) -> base::Result {
        let mut ids = BTreeSet::from_iter(ended.iter().map(EndedLogEvidence::id));
        ids.retain(|id| !self.accepted_restores.contains(id));
        if ids.is_empty() {
            return Ok(());
        }

        let what = format!(
            "this log has replaced {} in --seen, so signed entries may be gone",
            pluralise(ids.len(), "earlier log")
        );
        let flags = String::from_iter(ids.iter().map(|id| format!(" --accept-restore {id}")));
        Err(refused(what).remedy_is(format!(
            "ask the operators which restore or recovery explains this. If one does, pass{flags}"
        )))
    }
}

/// The evidence that somebody has stored of a log that has ended.
pub(super) struct EndedLogEvidence {
    /// A folder in `old-logs`, or a holder's checkpoint file.
    location: PathBuf,
    /// The hashes of the folder's name and of each note, valid or not.
    contents: BTreeSet<Hash>,
    /// The checkpoints with a valid signature, each with its file.
    checkpoints: Vec<(PathBuf, TreeHead)>,
    forks: Vec<ProvedFork>,
    /// How many checkpoints have no signature by the auditor's key, as after a recovery.
    unknown_key_count: u64,
    /// What is wrong with each damaged file. Damage is one reason to accept a new log, so it is no error.
    damage: Vec<String>,
}

/// A valid proof that a log of `shown` entries does not begin with an earlier one of `stored` entries.
struct ProvedFork {
    path: PathBuf,
    stored: u64,
    shown: u64,
}

/// An ended log, compared with the log that the auditor has verified.
pub(super) struct EndedLogComparison<'a> {
    ended: &'a EndedLogEvidence,
    /// The largest checkpoint that the verified log does not contain, with its file.
    lost: Option<&'a (PathBuf, TreeHead)>,
    /// Why a part of the evidence is not checked.
    unchecked: Vec<String>,
}

impl EndedLogEvidence {
    /// Reads a folder in `old-logs`.
    pub(super) fn from_folder(folder: &Path, key: &VerifierKey) -> io::Result<Self> {
        let mut ended = Self::new(folder);
        let name = folder.file_name().unwrap_or_default();
        ended.contents.insert(sha256(name.as_encoded_bytes()));

        for file in seen_dir::evidence_files(folder, key.origin())? {
            if let Err(error) = ended.read(&file, key) {
                ended.damage.push(error_chain(&error));
            }
        }
        Ok(ended)
    }

    /// Takes the signed notes of one ended log in a holder's checkpoint file.
    pub(super) fn from_checkpoint_file(path: &Path, notes: &[String], key: &VerifierKey) -> Self {
        let mut ended = Self::new(path);
        for note in notes {
            ended.add(path, note, key);
        }
        ended
    }

    pub(super) fn location(&self) -> &Path {
        &self.location
    }

    /// Names this evidence wherever it is copied to. A later loss has other evidence, so no earlier acceptance covers it.
    fn id(&self) -> Hex<8> {
        let contents = Vec::from_iter(self.contents.iter().flat_map(|hash| hash.0));
        let hash = sha256(&contents).0;
        Hex(std::array::from_fn(|at| hash[at]))
    }

    /// Compares the checkpoints with the tiles of the log in `directory`, which is verified up to `signed`.
    /// Without `signed`, that log has failed its verification, and only the old log's own evidence counts.
    pub(super) fn compare(
        &self,
        directory: &Path,
        signed: Option<TreeHead>,
    ) -> EndedLogComparison<'_> {
        let mut unchecked = self.damage.clone();
        if self.unknown_key_count > 0 {
            let count = pluralise(self.unknown_key_count, "checkpoint");
            unchecked.push(format!("--vkey does not contain the key for {count}"));
        }

        let Some(signed) = signed else {
            unchecked.push("the comparison needs a log that verifies".to_owned());
            return EndedLogComparison {
                ended: self,
                lost: None,
                unchecked,
            };
        };

        let mut largest_first = Vec::from_iter(&self.checkpoints);
        largest_first.sort_by_key(|(_, head)| Reverse(head.size));

        // Each contradiction costs a pass over all tiles, so the first one ends the search.
        let signed = Checkpoint::remembered(signed);
        let mut lost = None;
        for checkpoint in largest_first {
            let old = Checkpoint::remembered(checkpoint.1);
            match ConsistencyProof::make(directory, &old, &signed) {
                Ok(_) => continue,
                Err(BuildProofError::Fork { .. } | BuildProofError::Backwards { .. }) => {
                    lost = Some(checkpoint);
                }
                Err(error) => unchecked.push(format!("the comparison needs the tiles: {error}")),
            }
            break;
        }

        EndedLogComparison {
            ended: self,
            lost,
            unchecked,
        }
    }

    fn new(location: &Path) -> Self {
        Self {
            location: location.to_owned(),
            contents: BTreeSet::new(),
            checkpoints: Vec::new(),
            forks: Vec::new(),
            unknown_key_count: 0,
            damage: Vec::new(),
        }
    }

    fn read(&mut self, file: &Path, key: &VerifierKey) -> base::Result {
        if !seen_dir::is_fork(file) {
            self.add(file, &input_files::CHECKPOINT.read(file)?, key);
            return Ok(());
        }

        let fork = ForkProofFile::read(file)?;
        let stored = self.add(file, &fork.kept, key);
        let shown = self.add(file, &fork.shown, key);
        let (Some(stored), Some(shown)) = (stored, shown) else {
            let why = format!("{} needs two valid signatures", file.display());
            return Err(base::error::failed(why));
        };
        if !fork.proves_fork(stored, shown) {
            return Err(input_files::FORK.refuse(file, "its hashes do not show a contradiction"));
        }

        self.forks.push(ProvedFork {
            path: file.to_owned(),
            stored: stored.size,
            shown: shown.size,
        });
        Ok(())
    }

    /// Takes a signed note from this file. Returns its tree head if the signature is valid.
    fn add(&mut self, file: &Path, note: &str, key: &VerifierKey) -> Option<TreeHead> {
        self.contents.insert(sha256(note.as_bytes()));
        match Checkpoint::open(note, key) {
            Ok(checkpoint) => {
                self.checkpoints.push((file.to_owned(), checkpoint.head()));
                return Some(checkpoint.head());
            }
            Err(InvalidCheckpointError::Note(SignedNoteError::Unsigned { .. })) => {
                self.unknown_key_count += 1
            }
            Err(fault) => {
                let error = input_files::CHECKPOINT.refuse(file, fault);
                self.damage.push(error_chain(&error));
            }
        }
        None
    }
}

impl EndedLogComparison<'_> {
    pub(super) fn print(&self) {
        println!("{}", self.headline());
        for line in self.evidence() {
            println!("          {line}");
        }
    }

    pub(super) fn headline(&self) -> String {
        let location = printable_path(&self.ended.location);
        format!("ACCEPTED: a new log replaces the one in {location}")
    }

    /// What is left of the old log, in lines.
    pub(super) fn evidence(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for fork in &self.ended.forks {
            lines.push(format!(
                "FORK: the D-TA signed {}, and then {} that do not begin with them",
                entries(fork.stored),
                fork.shown
            ));
            lines.push(format!(
                "the proof is valid: {}",
                printable_path(&fork.path)
            ));
        }

        if let Some((path, head)) = self.lost {
            lines.push(format!(
                "this log does not contain the checkpoint of {} in {}",
                entries(head.size),
                printable_path(path)
            ));
        } else if self.ended.checkpoints.is_empty() && self.unchecked.is_empty() {
            lines.push("no checkpoint of the old log is left".to_owned());
        } else if self.unchecked.is_empty() {
            lines.push("this log contains every remaining checkpoint of the old log".to_owned());
        }

        for why in &self.unchecked {
            // The reason names a file, and somebody else chose that name.
            lines.push(format!("NOT CHECKED: {}", printable_path(Path::new(why))));
        }
        lines.push(format!(
            "its id for --accept-restore is {}",
            self.ended.id()
        ));
        lines
    }

    pub(super) fn to_json(&self) -> Value {
        let text = |path: &Path| path.display().to_string();
        let fork = |ProvedFork {
                        path,
                        stored,
                        shown,
                    }: &ProvedFork| {
            json!({
                "path": text(path), "kept": stored, "shown": shown,
            })
        };
        let lost = |(path, head): &(PathBuf, TreeHead)| {
            json!({
                "path": text(path), "size": head.size, "root": head.root,
            })
        };

        json!({
            "id": self.ended.id(),
            "path": text(&self.ended.location),
            "forks": Vec::from_iter(self.ended.forks.iter().map(fork)),
            "lost": self.lost.map(lost),
            "unchecked": self.unchecked,
        })
    }
}
