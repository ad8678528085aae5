//! Proof files, which show that an entry is in the log or that the log only grew.
//!
//! Both kinds include their checkpoint. Checking one takes only the verifier key, not the log or the authority.

use std::fmt;
use std::path::{Path, PathBuf};

use base::plural::{pluralise, pluralise_with};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::LogVerifyError;
use crate::archive::{expand_archives, read_archived_entry};
use audit::checkpoint::InvalidCheckpointError;
use audit::entry::{self, EntryFormatError};
use audit::tile_reader::{TileError, TileReader};
use audit::tree::{MerkleTree, leaf_hash};
use audit::{Checkpoint, Hash, MAX_ENTRY_BYTES, TreeHead, VerifierKey, merkle, note};

/// The first line of an inclusion proof.
const INCLUSION_HEADER: &str = "c2sp.org/tlog-proof@v1";

/// The prefix of a consistency proof's first line.
const OLD_SIZE_PREFIX: &str = "old ";

/// The maximum size of a proof, in bytes: an entry in base64, 64 hashes and a note.
pub const MAX_PROOF_BYTES: usize = MAX_ENTRY_BYTES * 4 / 3 + 64 * 45 + note::MAX_NOTE_BYTES + 128;

/// Proves that an entry is in the log at a checkpoint. Its text is a c2sp.org/tlog-proof, with the entry's bytes as
/// `extra`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InclusionProof {
    entry: Vec<u8>,
    index: u64,
    hashes: Vec<Hash>,
    note: String,
}

impl InclusionProof {
    /// Builds the proof for entry `index` from the tiles in the log's directory, and checks it. Reads O(log n) files.
    ///
    /// # Errors
    /// When the checkpoint does not cover the entry, or the tiles are missing or do not match the checkpoint.
    pub fn build(
        directory: &Path,
        checkpoint: &Checkpoint,
        index: u64,
    ) -> Result<Self, BuildProofError> {
        Self::build_with(
            directory,
            checkpoint,
            index,
            |tiles| Ok(tiles.entry(index)?),
        )
    }

    /// Builds the proof for an archived entry. Reads the entry from `shard`, which is an archived shard or a whole
    /// archive, and only the hashes from the log's tiles.
    ///
    /// # Errors
    /// As [`InclusionProof::build`], and when the shard cannot be read or does not hold the entry.
    pub fn build_from_shard(
        directory: &Path,
        checkpoint: &Checkpoint,
        index: u64,
        shard: &Path,
    ) -> Result<Self, BuildProofError> {
        let shards = expand_archives(&[shard.to_owned()])?;
        let is_archive = shards != [shard];

        Self::build_with(directory, checkpoint, index, |tiles| {
            match read_archived_entry(&shards, index).map_err(LogVerifyError::from_path_error)? {
                Some(entry) => Ok(entry),
                // Whoever names a whole archive need not know whether the entry is archived yet.
                None if is_archive => Ok(tiles.entry(index)?),
                None => Err(BuildProofError::OtherShard {
                    index,
                    path: shard.to_owned(),
                }),
            }
        })
    }

    fn build_with(
        directory: &Path,
        checkpoint: &Checkpoint,
        index: u64,
        entry: impl FnOnce(&mut TileReader) -> Result<Vec<u8>, BuildProofError>,
    ) -> Result<Self, BuildProofError> {
        let TreeHead { size, root } = checkpoint.head();
        if index >= size {
            return Err(BuildProofError::NotCovered { index, size });
        }

        let mut tiles = TileReader::new(directory, size);
        let proof = Self {
            entry: entry(&mut tiles)?,
            index,
            hashes: merkle::inclusion_proof(&mut tiles, index, size)?,
            note: checkpoint.note().to_owned(),
        };
        if proof.root(size) == Some(root) {
            return Ok(proof);
        }

        // If the tile's own leaf hash leads to the root, the sibling hashes are good and the entry is at fault.
        let leaf = tiles.leaf(index)?;
        let signed = merkle::root_of_inclusion(leaf, index, size, &proof.hashes);
        Err(match signed == Some(root) {
            true => BuildProofError::OtherEntry { index },
            false => BuildProofError::Unsigned { size },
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

    /// Checks that the key signed a log with this entry at this index. Returns the proof's checkpoint.
    pub fn check(&self, key: &VerifierKey) -> Result<Checkpoint, InvalidProofError> {
        let checkpoint = Checkpoint::open(&self.note, key)?;
        let TreeHead { size, root } = checkpoint.head();
        if self.root(size) != Some(root) {
            return Err(InvalidProofError::NotIncluded {
                index: self.index,
                size,
            });
        }

        let said = entry::decode(&self.entry)?.index;
        match said == self.index {
            true => Ok(checkpoint),
            false => Err(InvalidProofError::Index {
                said,
                index: self.index,
            }),
        }
    }

    /// Parses a proof without checking it.
    pub fn parse(text: &str) -> Result<Self, InvalidProofError> {
        let (head, note) = split_proof(text)?;
        let mut lines = head.lines();
        match lines.next() {
            Some(INCLUSION_HEADER) => {}
            Some(line) if line.starts_with(OLD_SIZE_PREFIX) => {
                return Err(InvalidProofError::OfGrowth);
            }
            _ => return Err(InvalidProofError::Form("a valid first line")),
        }

        let extra = lines.next().and_then(|line| line.strip_prefix("extra "));
        let extra = extra.ok_or(InvalidProofError::Form(
            "an `extra` line that contains the log entry",
        ))?;
        let proof = Self {
            entry: BASE64.decode(extra).map_err(|_| {
                InvalidProofError::Form("an `extra` line that contains the log entry")
            })?,
            index: parse_number(lines.next(), "index ")?,
            hashes: parse_hashes(lines)?,
            note: note.to_owned(),
        };
        Ok(proof)
    }

    fn root(&self, size: u64) -> Option<Hash> {
        merkle::root_of_inclusion(leaf_hash(&self.entry), self.index, size, &self.hashes)
    }
}

impl fmt::Display for InclusionProof {
    /// Writes the proof in its file format.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extra = BASE64.encode(&self.entry);
        writeln!(
            formatter,
            "{INCLUSION_HEADER}\nextra {extra}\nindex {}",
            self.index
        )?;
        write_end(formatter, &self.hashes, &self.note)
    }
}

/// Proves that a log extends an earlier version of itself. Its text is the body of a c2sp.org/tlog-witness
/// `add-checkpoint` request.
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
    pub fn make(
        directory: &Path,
        old: &Checkpoint,
        new: &Checkpoint,
    ) -> Result<Self, BuildProofError> {
        let old = old.head();
        let head = new.head();
        if old.size > head.size {
            return Err(BuildProofError::Backwards {
                old: old.size,
                new: head.size,
            });
        }

        let mut tiles = TileReader::new(directory, head.size);
        let proof = Self {
            old: old.size,
            hashes: merkle::consistency_proof(&mut tiles, old.size, head.size)?,
            note: new.note().to_owned(),
        };
        if merkle::is_consistent(old, head, &proof.hashes) {
            return Ok(proof);
        }

        // Either the log was forked or a tile is wrong. A fork is a serious accusation, so check every leaf first.
        let mut tiles = TileReader::new(directory, head.size);
        let mut tree = MerkleTree::default();
        let mut was = MerkleTree::default().head();
        while tree.size() < head.size {
            tree.push_leaf(tiles.leaf(tree.size())?);
            if tree.size() == old.size {
                was = tree.head();
            }
        }

        Err(match (tree.head() == head, was == old) {
            (false, _) => BuildProofError::Unsigned { size: head.size },
            (true, false) => BuildProofError::Fork {
                old: old.size,
                new: head.size,
            },
            (true, true) => BuildProofError::Tile(TileError::Differ {
                directory: directory.to_owned(),
                size: head.size,
            }),
        })
    }

    /// A proof that was built elsewhere, from `old` entries to `new`.
    pub fn of(old: u64, hashes: Vec<Hash>, new: &Checkpoint) -> Self {
        let note = new.note().to_owned();
        Self { old, hashes, note }
    }

    /// Checks that the key signed a log that begins with the entries of `old`. Returns the proof's checkpoint.
    pub fn check(&self, old: TreeHead, key: &VerifierKey) -> Result<Checkpoint, InvalidProofError> {
        if old.size != self.old {
            return Err(InvalidProofError::OtherOld {
                found: self.old,
                expected: old.size,
            });
        }

        let checkpoint = Checkpoint::open(&self.note, key)?;
        match merkle::is_consistent(old, checkpoint.head(), &self.hashes) {
            true => Ok(checkpoint),
            false => Err(InvalidProofError::Inconsistent {
                old: old.size,
                new: checkpoint.head().size,
            }),
        }
    }

    /// Parses a proof without checking it.
    pub fn parse(text: &str) -> Result<Self, InvalidProofError> {
        let (head, note) = split_proof(text)?;
        let mut lines = head.lines().peekable();
        if lines.peek() == Some(&INCLUSION_HEADER) {
            return Err(InvalidProofError::OfEntry);
        }

        Ok(Self {
            old: parse_number(lines.next(), OLD_SIZE_PREFIX)?,
            hashes: parse_hashes(lines)?,
            note: note.to_owned(),
        })
    }
}

impl fmt::Display for ConsistencyProof {
    /// Writes the proof in its file format.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "old {}", self.old)?;
        write_end(formatter, &self.hashes, &self.note)
    }
}

/// Splits the text at the first empty line into the proof and the note.
fn split_proof(text: &str) -> Result<(&str, &str), InvalidProofError> {
    if text.len() > MAX_PROOF_BYTES {
        return Err(InvalidProofError::Form("at most 155,924 bytes"));
    }
    let halves = text.split_once("\n\n");
    halves.ok_or(InvalidProofError::Form(
        "an empty line before the checkpoint",
    ))
}

fn parse_number(line: Option<&str>, name: &'static str) -> Result<u64, InvalidProofError> {
    let digits = line.and_then(|line| line.strip_prefix(name));
    let number = digits.and_then(|digits| Some((digits, digits.parse::<u64>().ok()?)));
    match number {
        Some((digits, number)) if digits == number.to_string() => Ok(number),
        _ => Err(InvalidProofError::Form(
            "a line with a name followed by a number",
        )),
    }
}

fn parse_hashes<'a>(lines: impl Iterator<Item = &'a str>) -> Result<Vec<Hash>, InvalidProofError> {
    // A tree of 2^64 entries has 64 levels, and no proof has two hashes for every level.
    let hash = |line| <[u8; 32]>::try_from(BASE64.decode(line).ok()?).ok();
    let hashes: Option<Vec<Hash>> = lines
        .take(65)
        .map(|line| Some(hash(line)?.into()))
        .collect();
    match hashes {
        Some(hashes) if hashes.len() <= 64 => Ok(hashes),
        _ => Err(InvalidProofError::Form(
            "at most 64 lines, each with a hash in base64",
        )),
    }
}

fn write_end(formatter: &mut fmt::Formatter<'_>, hashes: &[Hash], note: &str) -> fmt::Result {
    for hash in hashes {
        writeln!(formatter, "{}", BASE64.encode(hash.as_bytes()))?;
    }
    write!(formatter, "\n{note}")
}

/// Why building a proof failed.
#[derive(Debug, thiserror::Error)]
pub enum BuildProofError {
    #[error(
        "the checkpoint covers only {} not include entry {index}",
        pluralise_with(size, "entry, which does", "entries, which do")
    )]
    NotCovered { index: u64, size: u64 },
    #[error("a log of {} cannot grow into one of {new}", pluralise(old, "entry"))]
    Backwards { old: u64, new: u64 },
    #[error(transparent)]
    Tile(#[from] TileError),
    #[error(transparent)]
    Shard(#[from] LogVerifyError),
    #[error("entry {index} is not in the shard {}", path.display())]
    OtherShard { index: u64, path: PathBuf },
    /// The entry that was found does not match the checkpoint.
    #[error("the stored entry {index} is not the one that was signed")]
    OtherEntry { index: u64 },
    /// The tiles are well formed, but do not match the checkpoint.
    #[error(
        "the tiles do not match the {} that the checkpoint covers",
        pluralise(size, "entry")
    )]
    Unsigned { size: u64 },
    /// The later log does not extend the earlier one.
    #[error(
        "the first {old} of the {new} entries do not match the earlier checkpoint: two different logs have the same \
         name"
    )]
    Fork { old: u64, new: u64 },
}

impl BuildProofError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::NotCovered { .. } => {
                Some("pass a later checkpoint; an active log gets a new checkpoint every second")
            }
            Self::Backwards { .. } => Some("pass the older of the two checkpoints to --since"),
            Self::Tile(TileError::Missing { .. }) => Some(
                "start the authority to rebuild the tiles from the journal, or run `dta audit restore-tiles` if \
                 shards were archived. For an archived entry, pass its shard with --shard",
            ),
            Self::Shard(error) => error.remedy(),
            Self::OtherShard { .. } => Some(
                "a shard's directory is named after its first entry. Pass the directory with the highest number \
                 that does not exceed the entry's index",
            ),
            Self::Tile(_) | Self::Unsigned { .. } => Some(
                "keep `tile` and run `dta audit verify` to find out whether a tile is wrong or an entry was rewritten",
            ),
            Self::OtherEntry { .. } => Some(
                "the entry was changed: keep that file, and look for the original in another copy of the log or shard",
            ),
            Self::Fork { .. } => {
                Some("keep both checkpoints: together they show that a log was rewritten")
            }
        }
    }

    /// Whether something was found to be wrong, rather than missing.
    pub fn is_verdict(&self) -> bool {
        match self {
            Self::Tile(TileError::Missing { .. } | TileError::Io { .. })
            | Self::OtherShard { .. } => false,
            Self::Shard(error) => error.is_verdict(),
            _ => true,
        }
    }
}

/// Why a proof is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProofError {
    #[error("it is not a proof: expected {0}")]
    Form(&'static str),
    #[error(
        "this is a consistency proof between two checkpoints, not an inclusion proof for an entry"
    )]
    OfGrowth,
    #[error(
        "this is an inclusion proof for an entry, not a consistency proof between two checkpoints"
    )]
    OfEntry,
    #[error("its checkpoint was rejected: {0}")]
    Checkpoint(#[from] InvalidCheckpointError),
    #[error(
        "the proof does not show that the entry is number {index} of the {size} signed entries"
    )]
    NotIncluded {
        index: u64,
        /// How many entries were signed.
        size: u64,
    },
    /// The signed data is not an entry.
    #[error("the data in the proof is not an entry: {0}")]
    Entry(#[from] EntryFormatError),
    /// The entry's `index` field differs from its position in the signed tree.
    #[error("the entry claims to be number {said}, but is number {index}")]
    Index { said: u64, index: u64 },
    #[error(
        "the proof starts from {}, but the earlier checkpoint covers {expected}",
        pluralise(found, "entry")
    )]
    OtherOld { found: u64, expected: u64 },
    #[error(
        "the proof does not show that the log of {} begins with the {} of the earlier checkpoint",
        pluralise(new, "entry"),
        pluralise(old, "entry")
    )]
    Inconsistent { old: u64, new: u64 },
}

impl InvalidProofError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Form(_) => Some("pass the file that `dta audit prove` wrote"),
            Self::OfGrowth => {
                Some("also pass the checkpoint that the proof starts from: --since FILE")
            }
            Self::OfEntry => Some("leave out --since"),
            Self::Checkpoint(_) => {
                Some("check that the proof and the verifier key belong to the same authority")
            }
            Self::OtherOld { .. } => Some("pass the checkpoint that the proof starts from"),
            Self::NotIncluded { .. }
            | Self::Index { .. }
            | Self::Entry(_)
            | Self::Inconsistent { .. } => Some(
                "ask for the proof again. If the new proof fails too, keep it and compare the log with another copy",
            ),
        }
    }
}
