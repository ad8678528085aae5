//! Proof files, which show that an entry is in the log or that the log only grew.
//!
//! Both kinds include their checkpoint. Checking one takes only the verifier key, not the log or the authority.

use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::archive::entry_of_shard;
use crate::checkpoint::CheckpointFault;
use crate::entry::{self, EntryFault};
use crate::tile_reader::{TileError, TileReader};
use crate::tree::{Tree, leaf_hash};
use crate::{Checkpoint, Hash, MAX_ENTRY_BYTES, TreeHead, VerifierKey, VerifyError, merkle, note};

/// The first line of an inclusion proof.
const INCLUSION: &str = "c2sp.org/tlog-proof@v1";

/// What the first line of a consistency proof begins with.
const OLD: &str = "old ";

/// The longest proof that is read, in bytes: an entry in base64, 64 hashes and a note.
pub const MAX_PROOF_BYTES: usize = MAX_ENTRY_BYTES * 4 / 3 + 64 * 45 + note::MAX_NOTE_BYTES + 128;

/// An entry is in the log of a checkpoint. Its text is a c2sp.org/tlog-proof, with the entry's bytes as `extra`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InclusionProof {
    entry: Vec<u8>,
    index: u64,
    hashes: Vec<Hash>,
    note: String,
}

impl InclusionProof {
    /// Makes the proof for entry `index` out of the tiles in the log's directory, and checks it. Reads O(log n) files.
    ///
    /// # Errors
    /// When the checkpoint does not cover the entry, or the tiles are missing or are not those of the checkpoint.
    pub fn make(directory: &Path, checkpoint: &Checkpoint, index: u64) -> Result<Self, ProveError> {
        Self::make_with(
            directory,
            checkpoint,
            index,
            |tiles| Ok(tiles.entry(index)?),
        )
    }

    /// The same for an entry that was archived: it is read out of the directory `shard` of the archive, and only the hashes
    /// out of the log's tiles.
    ///
    /// # Errors
    /// As [`InclusionProof::make`], and when the shard cannot be read or does not hold the entry.
    pub fn make_from_shard(
        directory: &Path,
        checkpoint: &Checkpoint,
        index: u64,
        shard: &Path,
    ) -> Result<Self, ProveError> {
        Self::make_with(directory, checkpoint, index, |_| {
            let found = entry_of_shard(shard, index).map_err(VerifyError::at)?;
            found.ok_or_else(|| ProveError::OtherShard {
                index,
                path: shard.to_owned(),
            })
        })
    }

    fn make_with(
        directory: &Path,
        checkpoint: &Checkpoint,
        index: u64,
        entry: impl FnOnce(&mut TileReader) -> Result<Vec<u8>, ProveError>,
    ) -> Result<Self, ProveError> {
        let TreeHead { size, root } = checkpoint.head();
        if index >= size {
            return Err(ProveError::NotCovered { index, size });
        }
        let mut tiles = TileReader::new(directory, size);
        let proof = Self {
            entry: entry(&mut tiles)?,
            index,
            hashes: merkle::inclusion(&mut tiles, index, size)?,
            note: checkpoint.note().to_owned(),
        };
        if proof.root(size) == Some(root) {
            return Ok(proof);
        }
        // The hashes of its neighbours are good ones where the tile's own hash of the entry leads to the root with them.
        let leaf = tiles.leaf(index)?;
        let signed = merkle::root_of_inclusion(leaf, index, size, &proof.hashes);
        Err(match signed == Some(root) {
            true => ProveError::OtherEntry { index },
            false => ProveError::Unsigned { size },
        })
    }

    /// The entry's bytes.
    pub fn entry(&self) -> &[u8] {
        &self.entry
    }

    /// The entry's position in the log.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Checks the proof: the key signed a log that has this entry at this place. Returns the checkpoint that says so.
    pub fn check(&self, key: &VerifierKey) -> Result<Checkpoint, ProofError> {
        let checkpoint = Checkpoint::open(&self.note, key)?;
        let TreeHead { size, root } = checkpoint.head();
        if self.root(size) != Some(root) {
            return Err(ProofError::NotIncluded {
                index: self.index,
                size,
            });
        }
        let said = entry::decode(&self.entry)?.index;
        match said == self.index {
            true => Ok(checkpoint),
            false => Err(ProofError::Index {
                said,
                index: self.index,
            }),
        }
    }

    /// Reads a proof. It proves nothing before it is checked.
    pub fn parse(text: &str) -> Result<Self, ProofError> {
        let (head, note) = halves(text)?;
        let mut lines = head.lines();
        match lines.next() {
            Some(INCLUSION) => {}
            Some(line) if line.starts_with(OLD) => return Err(ProofError::OfGrowth),
            _ => return Err(ProofError::Form("its first line")),
        }
        let extra = lines.next().and_then(|line| line.strip_prefix("extra "));
        let extra = extra.ok_or(ProofError::Form("the line `extra` with the entry"))?;
        let proof = Self {
            entry: BASE64
                .decode(extra)
                .map_err(|_| ProofError::Form("the line `extra` with the entry"))?,
            index: number(lines.next(), "index ")?,
            hashes: hashes(lines)?,
            note: note.to_owned(),
        };
        Ok(proof)
    }

    fn root(&self, size: u64) -> Option<Hash> {
        merkle::root_of_inclusion(leaf_hash(&self.entry), self.index, size, &self.hashes)
    }
}

impl fmt::Display for InclusionProof {
    /// The proof's file.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extra = BASE64.encode(&self.entry);
        writeln!(
            formatter,
            "{INCLUSION}\nextra {extra}\nindex {}",
            self.index
        )?;
        write_end(formatter, &self.hashes, &self.note)
    }
}

/// A log contains all that it contained earlier. Its text is the body of a c2sp.org/tlog-witness `add-checkpoint` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsistencyProof {
    old: u64,
    hashes: Vec<Hash>,
    note: String,
}

impl ConsistencyProof {
    /// Builds the proof from checkpoint `old` to `new` from the tiles in the log's directory, and checks it.
    ///
    /// # Errors
    /// When `new` is smaller than `old`, the tiles are missing or do not match `new`, or the checkpoints belong to
    /// different logs.
    pub fn make(directory: &Path, old: &Checkpoint, new: &Checkpoint) -> Result<Self, ProveError> {
        let (old, head) = (old.head(), new.head());
        if old.size > head.size {
            return Err(ProveError::Backwards {
                old: old.size,
                new: head.size,
            });
        }
        let mut tiles = TileReader::new(directory, head.size);
        let proof = Self {
            old: old.size,
            hashes: merkle::consistency(&mut tiles, old.size, head.size)?,
            note: new.note().to_owned(),
        };
        if merkle::is_consistent(old, head, &proof.hashes) {
            return Ok(proof);
        }
        // Either the two checkpoints are of two logs, or a tile is wrong. That is no small thing to say: all leaves are asked.
        let mut tiles = TileReader::new(directory, head.size);
        let (mut tree, mut was) = (Tree::default(), Tree::default().head());
        while tree.size() < head.size {
            tree.push_leaf(tiles.leaf(tree.size())?);
            if tree.size() == old.size {
                was = tree.head();
            }
        }
        Err(match (tree.head() == head, was == old) {
            (false, _) => ProveError::Unsigned { size: head.size },
            (true, false) => ProveError::Fork {
                old: old.size,
                new: head.size,
            },
            (true, true) => ProveError::Tile(TileError::Differ {
                directory: directory.to_owned(),
                size: head.size,
            }),
        })
    }

    /// The size of the earlier log.
    pub fn old_size(&self) -> u64 {
        self.old
    }

    /// Checks the proof: the key signed a log that begins with the entries of `old`. Returns the checkpoint that says so.
    pub fn check(&self, old: TreeHead, key: &VerifierKey) -> Result<Checkpoint, ProofError> {
        if old.size != self.old {
            return Err(ProofError::OtherOld {
                found: self.old,
                expected: old.size,
            });
        }
        let checkpoint = Checkpoint::open(&self.note, key)?;
        match merkle::is_consistent(old, checkpoint.head(), &self.hashes) {
            true => Ok(checkpoint),
            false => Err(ProofError::Inconsistent {
                old: old.size,
                new: checkpoint.head().size,
            }),
        }
    }

    /// Reads a proof. It proves nothing before it is checked.
    pub fn parse(text: &str) -> Result<Self, ProofError> {
        let (head, note) = halves(text)?;
        let mut lines = head.lines().peekable();
        if lines.peek() == Some(&INCLUSION) {
            return Err(ProofError::OfEntry);
        }
        Ok(Self {
            old: number(lines.next(), OLD)?,
            hashes: hashes(lines)?,
            note: note.to_owned(),
        })
    }
}

impl fmt::Display for ConsistencyProof {
    /// The proof's file.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "old {}", self.old)?;
        write_end(formatter, &self.hashes, &self.note)
    }
}

/// What comes before the first empty line, and the note after it.
fn halves(text: &str) -> Result<(&str, &str), ProofError> {
    if text.len() > MAX_PROOF_BYTES {
        return Err(ProofError::Form("at most 155,924 bytes"));
    }
    let halves = text.split_once("\n\n");
    halves.ok_or(ProofError::Form("an empty line before the checkpoint"))
}

fn number(line: Option<&str>, name: &'static str) -> Result<u64, ProofError> {
    let digits = line.and_then(|line| line.strip_prefix(name));
    let number = digits.and_then(|digits| Some((digits, digits.parse::<u64>().ok()?)));
    match number {
        Some((digits, number)) if digits == number.to_string() => Ok(number),
        _ => Err(ProofError::Form("a line with a number after its name")),
    }
}

fn hashes<'a>(lines: impl Iterator<Item = &'a str>) -> Result<Vec<Hash>, ProofError> {
    // A tree of 2^64 entries is 64 high, and no proof has a hash of each level twice.
    let hash = |line| <[u8; 32]>::try_from(BASE64.decode(line).ok()?).ok();
    let hashes: Option<Vec<Hash>> = lines
        .take(65)
        .map(|line| Some(hash(line)?.into()))
        .collect();
    match hashes {
        Some(hashes) if hashes.len() <= 64 => Ok(hashes),
        _ => Err(ProofError::Form("at most 64 lines with a hash in base64")),
    }
}

fn write_end(formatter: &mut fmt::Formatter<'_>, hashes: &[Hash], note: &str) -> fmt::Result {
    for hash in hashes {
        writeln!(formatter, "{}", BASE64.encode(hash.as_bytes()))?;
    }
    write!(formatter, "\n{note}")
}

/// A proof cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum ProveError {
    #[error("the checkpoint covers {size} entries, so entry {index} is not among them")]
    NotCovered { index: u64, size: u64 },
    #[error("a log of {old} entries does not grow into one of {new}")]
    Backwards { old: u64, new: u64 },
    #[error(transparent)]
    Tile(#[from] TileError),
    #[error(transparent)]
    Shard(#[from] VerifyError),
    #[error("entry {index} is not in the shard {}", path.display())]
    OtherShard { index: u64, path: PathBuf },
    /// The entry that was found is not the one that the checkpoint was signed over.
    #[error("entry {index}, as it was found there, is not the one that was signed")]
    OtherEntry { index: u64 },
    /// The tiles are good ones, but of another log than the checkpoint.
    #[error("the tiles are not those of the {size} entries that the checkpoint was signed over")]
    Unsigned { size: u64 },
    /// The later log does not begin as the earlier one.
    #[error(
        "the first {old} of the {new} entries are not those that the earlier checkpoint was signed over: there are two \
         logs of one name"
    )]
    Fork { old: u64, new: u64 },
}

impl ProveError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotCovered { .. } => {
                Some("give a later checkpoint; where the log is written, one is made every second")
            }
            Self::Backwards { .. } => Some("give the older checkpoint as the earlier one"),
            Self::Tile(TileError::Missing { .. }) => Some(
                "start the authority, which derives the tiles from the journal; where shards were archived, `dta audit restore-tiles` does; for an entry that was archived give its shard with --shard",
            ),
            Self::Shard(error) => error.remedy(),
            Self::OtherShard { .. } => Some(
                "a shard's directory is named by its first entry: give the last one that is not higher",
            ),
            Self::Tile(_) | Self::Unsigned { .. } => Some(
                "keep `tile` and run `dta audit verify`, which tells a wrong tile from a rewritten entry",
            ),
            Self::OtherEntry { .. } => Some(
                "it was changed: keep that file, and find the entry in another copy of the log or of the shard",
            ),
            Self::Fork { .. } => {
                Some("keep both checkpoints: together they show that a log was rewritten")
            }
        }
    }

    /// Whether something was found wrong, as against something not being there.
    pub fn is_verdict(&self) -> bool {
        match self {
            Self::Tile(TileError::Missing { .. } | TileError::Io { .. })
            | Self::OtherShard { .. } => false,
            Self::Shard(error) => error.is_verdict(),
            _ => true,
        }
    }
}

/// A proof is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    #[error("it is not a proof: expected {0}")]
    Form(&'static str),
    #[error("it proves that a log grew out of an earlier one, and not that an entry is in it")]
    OfGrowth,
    #[error("it proves that an entry is in a log, and not that the log grew out of an earlier one")]
    OfEntry,
    #[error("its checkpoint is refused: {0}")]
    Checkpoint(#[from] CheckpointFault),
    #[error("it does not show that the entry is number {index} of the {size} that were signed")]
    NotIncluded {
        index: u64,
        /// How many entries were signed.
        size: u64,
    },
    /// What was signed is not an entry.
    #[error("what it proves is not an entry: {0}")]
    Entry(#[from] EntryFault),
    /// The entry is signed at another place than it says.
    #[error("the entry says that it is number {said}, and is number {index}")]
    Index { said: u64, index: u64 },
    #[error("it begins at {found} entries, the earlier checkpoint has {expected}")]
    OtherOld { found: u64, expected: u64 },
    #[error(
        "it does not show that the log of {new} entries begins with the {old} of the earlier checkpoint"
    )]
    Inconsistent { old: u64, new: u64 },
}

impl ProofError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Form(_) => Some("give the file that `dta audit prove` wrote"),
            Self::OfGrowth => Some("give the checkpoint that it was made from, too: --since FILE"),
            Self::OfEntry => Some("leave out --since"),
            Self::Checkpoint(_) => {
                Some("check that proof and verifier key belong to the same authority")
            }
            Self::OtherOld { .. } => Some("give the checkpoint that the proof was made from"),
            Self::NotIncluded { .. }
            | Self::Index { .. }
            | Self::Entry(_)
            | Self::Inconsistent { .. } => Some(
                "ask for the proof again; if it is refused again, keep it and compare the log with another copy",
            ),
        }
    }
}
