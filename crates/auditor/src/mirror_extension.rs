//! Adds a log's new entries to its mirror in place, at a cost that does not depend on the earlier ones.
//!
//! The journal grows first, then the tiles arrive, and then the checkpoint. The mirror verifies after each step, because
//! a log may have entries and tiles that its checkpoint does not cover yet.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use base::files::low_level;

use audit::entry_order::{EntryOrderChecker, EventPlacement};
use audit::files::{CHECKPOINT, JOURNAL};
use audit::journal_reader::{JournalItem, JournalReader};
use audit::shards::LogShard;
use audit::tile::{TILE_WIDTH, TILES, TileContent, TileId};
use audit::tile_reader::TileReader;
use audit::tile_writer::TileWriter;
use audit::tree::MerkleTree;
use audit::{Checkpoint, Timestamp, TreeHead, VerifierKey};

/// How much of a journal is read, or written and synced, between two reports of progress.
const CHUNK_LEN: u64 = 4 << 20;

/// The verified entries that a mirror lacks, with their tiles and checkpoint in a draft directory.
#[derive(Debug)]
pub struct MirrorExtension {
    tail: JournalTail,
    mirror: PathBuf,
    draft: PathBuf,
}

impl MirrorExtension {
    /// Verifies the entries of the log `from` that follow the mirror's checkpoint, and fills the new directory `draft`.
    ///
    /// `None` unless the log plainly continues the mirror's journal. [`mirror`](crate::mirror()) handles all else, such as
    /// a new shard, a fork or damage, and reports errors. The caller then removes `draft`.
    pub fn prepare(from: &Path, key: &VerifierKey, mirror: &Path, draft: &Path) -> Option<Self> {
        // The checkpoint is read before the journal, which therefore has all that it covers.
        let latest = Checkpoint::read(&from.join(CHECKPOINT), key).ok()?;
        let mirrored = Checkpoint::read(&mirror.join(CHECKPOINT), key).ok()?;
        let (mut tree, offset) = locate(mirror, mirrored.head())?;
        let mut tail = JournalTail::from_offset(from, mirror, offset, &|| Ok(()))?;

        // The path may name the next shard's journal by now.
        let source = tail.source.try_clone().ok()?;
        let mut journal = JournalReader::new(from.join(JOURNAL), source).ok()?;
        if journal.length() < tail.missing.start {
            return None;
        }
        let unknown_time = Timestamp::from_unix_millis(0);
        journal.seek_to(tree.size(), offset, unknown_time).ok()?;

        low_level::create_directory(draft).ok()?;
        let mut tiles = TileWriter::resume(mirror, &tree).ok()?.writing_to(draft);
        let mut order = EntryOrderChecker::default();

        while let JournalItem::Entry(entry) = journal.read_next().ok()? {
            let placement = EventPlacement::from_event(entry.event);
            order.check_next(placement, false).ok()?;
            if entry.index < latest.head().size {
                tree.push(entry.bytes);
                tiles.push(entry.bytes).ok()?;
            }
        }

        // The tree began as the mirror's, so this also proves that the log has not forked from it.
        if tree.head() != latest.head() {
            return None;
        }
        tiles.write_partials(tree.size()).ok()?;
        audit::files::replace(&draft.join(CHECKPOINT), latest.note().as_bytes()).ok()?;

        // The log may have grown since the tail was opened, and may end in half a record.
        tail.missing.end = journal.offset();
        Some(Self {
            tail,
            mirror: mirror.to_owned(),
            draft: draft.to_owned(),
        })
    }

    /// Extends the mirror durably, and removes the draft.
    pub fn commit(self) -> io::Result<()> {
        self.tail.append(&|| Ok(()))?;
        low_level::sync_tree(&self.draft)?;

        let mut moved = Vec::new();
        if self.draft.join(TILES).exists() {
            self.move_in(Path::new(TILES), &mut moved)?;
        }
        self.move_in(Path::new(CHECKPOINT), &mut moved)?;
        low_level::sync_tree(&self.mirror)?;

        // The earlier checkpoint needed its partial tiles until now.
        for tile in moved.iter().filter_map(|path| TileId::from_path(path)) {
            self.remove_superseded(tile)?;
        }
        fs::remove_dir_all(&self.draft)
    }

    /// Moves a file or a directory from the draft to the mirror. A directory that both have is merged.
    fn move_in(&self, path: &Path, moved: &mut Vec<PathBuf>) -> io::Result<()> {
        let target = self.mirror.join(path);
        if !target.is_dir() {
            moved.push(path.to_owned());
            return fs::rename(self.draft.join(path), target);
        }

        for entry in fs::read_dir(self.draft.join(path))?.collect::<io::Result<Vec<_>>>()? {
            self.move_in(&path.join(entry.file_name()), moved)?;
        }
        Ok(())
    }

    /// As in the log, a full tile replaces its partial tiles, and a partial bundle replaces the other partial ones.
    fn remove_superseded(&self, tile: TileId) -> io::Result<()> {
        let partials = self.mirror.join(tile.partials_dir());
        if tile.width == TILE_WIDTH && partials.exists() {
            return fs::remove_dir_all(partials);
        }

        if tile.content == TileContent::Entries {
            let kept = self.mirror.join(tile.path());
            for other in low_level::entries(&partials)? {
                if other != kept {
                    fs::remove_file(other)?;
                }
            }
        }
        Ok(())
    }
}

/// The bytes of a journal that a copy of it lacks.
#[derive(Debug)]
pub struct JournalTail {
    source: File,
    copy: PathBuf,
    missing: Range<u64>,
}

impl JournalTail {
    /// The tail of the verified log `from` for the log `to`, whose checkpoint has the head `copied`. The entries that
    /// this checkpoint covers are taken to be intact. `None` unless `from` continues the same journal.
    pub fn open(
        from: &Path,
        to: &Path,
        copied: TreeHead,
        progress: &dyn Fn() -> io::Result<()>,
    ) -> Option<Self> {
        let (_, offset) = locate(from, copied)?;
        Self::from_offset(from, to, offset, progress)
    }

    fn from_offset(
        from: &Path,
        to: &Path,
        offset: u64,
        progress: &dyn Fn() -> io::Result<()>,
    ) -> Option<Self> {
        let source = LogShard::open(from).ok()?;
        let copy = LogShard::open(to).ok()?;
        if (&source.origin, &source.tree_before) != (&copy.origin, &copy.tree_before) {
            return None;
        }

        let length = |shard: &LogShard| shard.file.metadata().ok().map(|found| found.len());
        let tail = Self {
            missing: length(&copy)?..length(&source)?,
            source: source.file,
            copy: to.join(JOURNAL),
        };
        if tail.missing.start < offset {
            return None;
        }

        // No checkpoint vouches for these bytes. They may be from an interrupted run, or the log may have dropped them.
        tail.compare(offset..tail.missing.start, progress).ok()?;
        Some(tail)
    }

    /// Appends the missing bytes durably, and reads them back from the disk.
    pub fn append(&self, progress: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        let copy = OpenOptions::new().write(true).open(&self.copy)?;
        for chunk in chunks(self.missing.clone()) {
            copy.write_all_at(&read_range(&self.source, &chunk)?, chunk.start)?;
            copy.sync_data()?;
            progress()?;
        }
        self.compare(self.missing.clone(), progress)
    }

    /// Fails unless both journals have the same bytes in this range.
    fn compare(&self, range: Range<u64>, progress: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        base::files::drop_page_cache(&self.copy);
        let copy = low_level::open_regular(&self.copy)?;
        for chunk in chunks(range) {
            if read_range(&self.source, &chunk)? != read_range(&copy, &chunk)? {
                return Err(io::Error::other("it differs from the original"));
            }
            progress()?;
        }
        Ok(())
    }
}

/// The tree of `head`, and where its entries end in the journal of `log`. `None` unless the log's tiles lead to that
/// head, and its last entry is in the current journal.
fn locate(log: &Path, head: TreeHead) -> Option<(MerkleTree, u64)> {
    let tree = TileReader::new(log, head.size).tree().ok()?;
    let mut journal = LogShard::open(log).ok()?.into_reader().ok()?;
    if tree.head() != head || journal.index() >= head.size {
        return None;
    }

    journal.skip_from_end(head.size).ok()?;
    (journal.index() == head.size).then(|| (tree, journal.offset()))
}

fn chunks(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    let starts = range.step_by(CHUNK_LEN as usize);
    starts.map(move |start| start..end.min(start + CHUNK_LEN))
}

fn read_range(file: &File, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes)
}
