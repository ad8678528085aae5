//! The writer's handle on the journal: the open file, its preallocated space, and whether it is still at its path.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base::files::low_level;
use rustix::fs::FlockOperation;
#[cfg(target_os = "linux")]
use rustix::{fs::FallocateFlags, io::Errno};

use crate::files::{JOURNAL, RESCUED};
use crate::journal_reader::{JournalItem, JournalReader};
use crate::lock::lock_journal;
use crate::tree::MerkleTree;

/// Space is preallocated in steps of this size: one system call for about 700 entries.
pub(crate) const PREALLOCATION_BYTES: u64 = 256 << 10;

/// The locked journal of the current shard.
#[derive(Debug)]
pub(crate) struct JournalFile {
    file: File,
    path: PathBuf,
    /// Device and inode.
    identity: (u64, u64),
    /// Where the last durable entry ends.
    pub(crate) length: u64,
    allocated: u64,
    /// The inode and change time of a file at `path` that was already checked and rejected.
    refused: Option<(u64, i64, i64)>,
    rescue_tried: bool,
}

impl JournalFile {
    pub(crate) fn new(directory: &Path, file: File, length: u64) -> io::Result<Self> {
        Ok(Self {
            identity: identity(&file.metadata()?),
            file,
            path: directory.join(JOURNAL),
            length,
            allocated: length,
            refused: None,
            rescue_tried: false,
        })
    }

    /// Writes after the last durable entry.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let needed = bytes.len() as u64;
        if self.length + needed > self.allocated {
            self.preallocate(needed + PREALLOCATION_BYTES)
                .or_else(|_| self.preallocate(needed))?;
        }
        self.file.write_all_at(bytes, self.length)
    }

    /// Preallocates space. Otherwise a full disk might show up only at the sync, and a failed sync leaves the file's
    /// contents unknown.
    pub(crate) fn preallocate(&mut self, bytes: u64) -> io::Result<()> {
        // On other systems, `fallocate` would also lengthen the journal.
        #[cfg(target_os = "linux")]
        if let Err(error @ (Errno::NOSPC | Errno::DQUOT)) =
            rustix::fs::fallocate(&self.file, FallocateFlags::KEEP_SIZE, self.length, bytes)
        {
            return Err(error.into());
        }

        // Some file systems cannot preallocate. Any other problem shows up at the write.
        self.allocated = self.length + bytes;
        Ok(())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Truncates the file at `end`, which also releases preallocated space.
    pub(crate) fn truncate(&mut self, end: u64) -> io::Result<()> {
        self.allocated = end;
        self.file.set_len(end)
    }

    /// Whether the next start would find this file, at its full length.
    pub(crate) fn is_in_place(&self) -> bool {
        fs::symlink_metadata(&self.path)
            .is_ok_and(|found| identity(&found) == self.identity && found.len() >= self.length)
    }

    /// Whether the file was emptied just before a write. Such a file regains its length, but begins with a hole.
    pub(crate) fn was_emptied(&self) -> bool {
        let mut first = [0];
        self.file.read_at(&mut first, 0).is_ok() && first == [0]
    }

    /// Copies a deleted journal, which would otherwise vanish when this process exits.
    pub(crate) fn rescue(&mut self) {
        let is_nameless = |own: Metadata| own.nlink() == 0 && own.len() >= self.length;
        if self.rescue_tried || !self.file.metadata().is_ok_and(is_nameless) {
            return;
        }

        self.rescue_tried = true;
        let path = self.path.with_file_name(RESCUED);
        match self.copy_to(&path) {
            Ok(()) => {
                tracing::warn!(copy = %path.display(), "saved a copy of the deleted journal; rename the copy to `journal`")
            }
            Err(error) => {
                tracing::error!(%error, "cannot save the deleted journal; root can copy it from /proc/{}/fd while \
                 this process is still running", std::process::id())
            }
        }
    }

    fn copy_to(&self, path: &Path) -> io::Result<()> {
        let draft = path.with_extension("rescued.new");
        #[expect(
            clippy::let_underscore_must_use,
            reason = "if the draft stays, creating it fails below"
        )]
        let _ = fs::remove_file(&draft);
        let mut copy = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;

        (&self.file).rewind()?;
        io::copy(&mut (&self.file).take(self.length), &mut copy)?;
        copy.sync_all()?;

        fs::rename(draft, path)?;
        low_level::sync_parent(path)
    }

    /// Switches to the file now at the journal's path, if it has exactly the entries of `tree`.
    pub(crate) fn try_reattach(&mut self, tree: &MerkleTree) -> bool {
        let Ok(found) = fs::symlink_metadata(&self.path) else {
            return false;
        };

        // Do not read and hash a rejected file again until it changes.
        let stamp = Some((found.ino(), found.ctime(), found.ctime_nsec()));
        if found.len() != self.length || self.refused == stamp {
            return false;
        }

        let reopened = self.reopen(&found, tree);
        if let Err(error) = &reopened {
            tracing::warn!(%error, "rejected the file at the journal's path");
            self.refused = stamp;
        }
        reopened.is_ok()
    }

    fn reopen(
        &mut self,
        found: &Metadata,
        tree: &MerkleTree,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let copy = (identity(found) != self.identity)
            .then(|| lock_journal(&self.path))
            .transpose()?;
        let mut file = copy
            .as_ref()
            .map_or(&self.file, |copy| copy.file())
            .try_clone()?;
        file.rewind()?;

        let mut reader = JournalReader::new(self.path.clone(), file.try_clone()?)?;
        let mut read = reader.tree_before().clone();
        while let JournalItem::Entry(entry) = reader.read_next()? {
            read.push(entry.bytes);
        }

        // A file of the right length may still hold other entries, which the log's checkpoints would contradict.
        if read != *tree {
            return Err("it contains different entries".into());
        }

        // Whoever put the file back may not have synced it, and its entries count as durable from here on.
        file.sync_all()?;
        low_level::sync_parent(&self.path)?;

        self.identity = identity(&file.metadata()?);
        if let Some(copy) = copy {
            self.file = copy.into_file();
        }
        (self.allocated, self.rescue_tried) = (self.length, false);
        Ok(())
    }
}

impl Drop for JournalFile {
    /// Closing the file is not enough while a child process that is being spawned still holds it.
    fn drop(&mut self) {
        if let Err(error) = rustix::fs::flock(&self.file, FlockOperation::Unlock) {
            tracing::warn!(%error, "the audit log's lock could not be released");
        }
    }
}

fn identity(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}
