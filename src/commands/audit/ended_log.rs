//! A log that has ended for a customer, a follower or a holder, because they have accepted a new one in its place.
//!
//! An honest restore ends a log too, so an ended log fails no command. But the operators may have talked somebody into
//! accepting a rewritten log, so the auditor is shown all that is left of the old one.

use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};

use audit::files::shown;
use audit::{Checkpoint, CheckpointFault, NoteError, TreeHead, VerifierKey};
use auditor::{ConsistencyProof, ProveError};
use base::error::causes;
use base::words::counted;
use serde_json::{Value, json};

use super::input;
use super::seen_dir::{self, ForkFile};
use super::words::entries;

/// The evidence that somebody has stored of a log that has ended.
pub(super) struct EndedLog {
    /// A folder in `old-logs`, or a holder's checkpoint file.
    place: PathBuf,
    /// The checkpoints with a valid signature, each with its file.
    checkpoints: Vec<(PathBuf, TreeHead)>,
    forks: Vec<ProvedFork>,
    /// How many checkpoints have no signature by the auditor's key, as after a recovery.
    of_other_keys: u64,
    /// What is wrong with each damaged file. Damage is one reason to accept a new log, so it is no error.
    damage: Vec<String>,
}

/// A valid proof that a log of `shown` entries does not begin with an earlier one of `stored` entries.
struct ProvedFork {
    path: PathBuf,
    kept: u64,
    shown: u64,
}

/// An ended log, compared with the log that the auditor has verified.
pub(super) struct Comparison<'a> {
    ended: &'a EndedLog,
    /// The largest checkpoint that the verified log does not contain, with its file.
    lost: Option<&'a (PathBuf, TreeHead)>,
    /// Why a part of the evidence is not checked.
    unchecked: Vec<String>,
}

impl EndedLog {
    /// Reads a folder in `old-logs`.
    pub(super) fn in_folder(folder: &Path, key: &VerifierKey) -> io::Result<Self> {
        let mut ended = Self::at(folder);
        for file in seen_dir::files(folder, key.origin())? {
            if let Err(error) = ended.read(&file, key) {
                ended.damage.push(causes(&error));
            }
        }
        Ok(ended)
    }

    /// Takes the signed notes of one ended log in a holder's checkpoint file.
    pub(super) fn in_history(path: &Path, notes: &[String], key: &VerifierKey) -> Self {
        let mut ended = Self::at(path);
        for note in notes {
            ended.add(path, note, key);
        }
        ended
    }

    pub(super) fn place(&self) -> &Path {
        &self.place
    }

    /// Compares the checkpoints with the tiles of the log in `directory`, which is verified up to `signed`.
    /// Without `signed`, that log has failed its verification, and only the old log's own evidence counts.
    pub(super) fn compare(&self, directory: &Path, signed: Option<TreeHead>) -> Comparison<'_> {
        let mut unchecked = self.damage.clone();
        if self.of_other_keys > 0 {
            let count = counted(self.of_other_keys, "checkpoint");
            unchecked.push(format!("--vkey lacks the key of {count}"));
        }

        let Some(signed) = signed else {
            unchecked.push("the comparison needs a log that verifies".to_owned());
            return Comparison {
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
                Err(ProveError::Fork { .. } | ProveError::Backwards { .. }) => {
                    lost = Some(checkpoint);
                }
                Err(error) => unchecked.push(format!("the comparison needs the tiles: {error}")),
            }
            break;
        }

        Comparison {
            ended: self,
            lost,
            unchecked,
        }
    }

    fn at(place: &Path) -> Self {
        Self {
            place: place.to_owned(),
            checkpoints: Vec::new(),
            forks: Vec::new(),
            of_other_keys: 0,
            damage: Vec::new(),
        }
    }

    fn read(&mut self, file: &Path, key: &VerifierKey) -> base::Result {
        if !seen_dir::is_fork(file) {
            self.add(file, &input::CHECKPOINT.read(file)?, key);
            return Ok(());
        }

        let fork = ForkFile::read(file)?;
        let kept = self.add(file, &fork.kept, key);
        let shown = self.add(file, &fork.shown, key);
        let (Some(kept), Some(shown)) = (kept, shown) else {
            let why = format!("{} needs two valid signatures", file.display());
            return Err(base::error::failed(why));
        };
        if !fork.separates(kept, shown) {
            return Err(input::FORK.refuse(file, "its hashes do not show a contradiction"));
        }

        self.forks.push(ProvedFork {
            path: file.to_owned(),
            kept: kept.size,
            shown: shown.size,
        });
        Ok(())
    }

    /// Takes a signed note from this file. Returns its tree head if the signature is valid.
    fn add(&mut self, file: &Path, note: &str, key: &VerifierKey) -> Option<TreeHead> {
        match Checkpoint::open(note, key) {
            Ok(checkpoint) => {
                self.checkpoints.push((file.to_owned(), checkpoint.head()));
                return Some(checkpoint.head());
            }
            Err(CheckpointFault::Note(NoteError::Unsigned { .. })) => self.of_other_keys += 1,
            Err(fault) => {
                let error = input::CHECKPOINT.refuse(file, fault);
                self.damage.push(causes(&error));
            }
        }
        None
    }
}

impl Comparison<'_> {
    pub(super) fn print(&self) {
        println!("{}", self.headline());
        for line in self.evidence() {
            println!("          {line}");
        }
    }

    pub(super) fn headline(&self) -> String {
        let place = shown(&self.ended.place);
        format!("ACCEPTED: a new log, in the place of the one in {place}")
    }

    /// What is left of the old log, and what the auditor should do, in lines.
    pub(super) fn evidence(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for fork in &self.ended.forks {
            lines.push(format!(
                "FORK: the D-TA signed {}, and then {} that do not begin with them",
                entries(fork.kept),
                fork.shown
            ));
            lines.push(format!("the proof is valid: {}", shown(&fork.path)));
        }

        if let Some((path, head)) = self.lost {
            lines.push(format!(
                "this log does not contain the checkpoint of {} in {}",
                entries(head.size),
                shown(path)
            ));
        } else if self.ended.checkpoints.is_empty() && self.unchecked.is_empty() {
            lines.push("no checkpoint of the old log is left".to_owned());
        } else if self.unchecked.is_empty() {
            lines.push("this log contains every checkpoint that is left of the old one".to_owned());
        }

        for why in &self.unchecked {
            // The reason names a file, and somebody else chose that name.
            lines.push(format!("NOT CHECKED: {}", shown(Path::new(why))));
        }
        lines.push("ask the operators which restore or recovery explains this".to_owned());
        lines
    }

    pub(super) fn to_json(&self) -> Value {
        let text = |path: &Path| path.display().to_string();
        let fork = |ProvedFork { path, kept, shown }: &ProvedFork| {
            json!({
                "path": text(path), "kept": kept, "shown": shown,
            })
        };
        let lost = |(path, head): &(PathBuf, TreeHead)| {
            json!({
                "path": text(path), "size": head.size, "root": head.root,
            })
        };

        json!({
            "path": text(&self.ended.place),
            "forks": Vec::from_iter(self.ended.forks.iter().map(fork)),
            "lost": self.lost.map(lost),
            "unchecked": self.unchecked,
        })
    }
}
