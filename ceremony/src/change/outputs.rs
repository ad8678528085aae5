//! The documents (output files) of a change of holders or HSMs: their names, the guard against overwriting, and the
//! follow-up steps.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::{self, FileError, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::terminal_io::print_wrapped;
use operator_protocol::operator::{ChangeDocuments, DestroyedKey};
use operator_protocol::transcript::SignableTranscript;
use quorum::{Holder, HolderSet, ManifestChain, Name, SetKind};

use crate::cli::dealt_shares::ActiveShareSets;
use crate::keys::sharefile::{ShareFileLabel, ShareFileName};
use crate::unlock::HolderCheckpointStore;

#[derive(Clone, Copy)]
pub(crate) enum ChangeDocumentSet {
    /// The new manifest and the transcript.
    Reshare,
    /// The log's keys as well, because the nodes change.
    Hsms,
}

impl ChangeDocumentSet {
    /// File names for the change that makes manifest `number`, where genesis is 1. Each change makes one manifest, so
    /// names never clash.
    fn names(self, number: usize) -> Vec<String> {
        let mut names = vec![
            format!("manifest-{number}.json"),
            format!("transcript-{number}.json"),
        ];
        if let Self::Hsms = self {
            names.push("authority.vkey".to_owned());
        }
        names
    }

    /// Refuses a directory that already has the next change's documents, before any prompt.
    pub(crate) fn ensure_absent(self, out: &Path, chain: &ManifestChain) -> Result {
        let mut paths = self.paths(out, chain.manifests().len() + 1);
        Ok(paths.try_for_each(|path| files::ensure_absent(&path))?)
    }

    fn paths(self, out: &Path, number: usize) -> impl Iterator<Item = PathBuf> {
        self.names(number).into_iter().map(|name| out.join(name))
    }
}

/// Writes all documents to `out`. If any of them exists, writes none. Void shares in `out` are moved aside first.
pub(super) fn write(
    out: &Path,
    chain: &ManifestChain,
    documents: &ChangeDocuments<impl SignableTranscript>,
) -> Result<Vec<PathBuf>> {
    ActiveShareSets::from_chain(chain).move_void_shares(out);

    let contents = file_contents(out, chain, documents)?;
    for (path, _) in &contents {
        files::ensure_absent(path)?;
    }
    for (path, bytes) in &contents {
        files::create(path, bytes, FileVisibility::Public)?;
    }
    Ok(contents.into_iter().map(|(path, _)| path).collect())
}

/// Like [`write()`], but accepts the documents that a killed command has written already.
pub(super) fn write_missing(
    out: &Path,
    chain: &ManifestChain,
    documents: &ChangeDocuments<impl SignableTranscript>,
) -> Result<Vec<PathBuf>> {
    ActiveShareSets::from_chain(chain).move_void_shares(out);

    let contents = file_contents(out, chain, documents)?;
    for (path, bytes) in &contents {
        create_unless_identical(path, bytes, FileVisibility::Public)?;
    }
    Ok(contents.into_iter().map(|(path, _)| path).collect())
}

/// Creates a file. Refuses an existing one, unless it has these very contents.
pub(super) fn create_unless_identical(
    path: &Path,
    contents: &[u8],
    visibility: FileVisibility,
) -> Result {
    let length = u64::try_from(contents.len()).unwrap_or(u64::MAX);
    match files::create(path, contents, visibility) {
        Err(FileError::Exists(_))
            if files::read(path, length).is_ok_and(|stored| *stored == contents) =>
        {
            Ok(())
        }
        created => Ok(created?),
    }
}

/// Each document's path in `out`, with its contents.
fn file_contents(
    out: &Path,
    chain: &ManifestChain,
    documents: &ChangeDocuments<impl SignableTranscript>,
) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let hash = documents.transcript.transcript.manifest_hash();
    let mut manifests = chain.manifests().iter();
    let at = manifests.position(|signed| signed.manifest.hash() == hash);
    let at = at.ok_or_else(|| {
        let message =
            "the authority's transcript refers to a manifest that the authority does not have";
        Error::new(ExitKind::Refused, message)
    })?;

    let mut manifest = chain.manifests()[at].to_json();
    manifest.push(b'\n');
    let (kind, keys) = match &documents.verifier_key {
        None => (ChangeDocumentSet::Reshare, Vec::new()),
        Some(keys) => (ChangeDocumentSet::Hsms, keys.as_bytes().to_vec()),
    };

    let contents = [manifest, documents.transcript.to_bytes(), keys];
    Ok(kind.paths(out, at + 1).zip(contents).collect())
}

/// Creates the directory with access for its owner only, unless it exists.
pub(crate) fn create_directory(path: &Path) -> Result {
    match files::low_level::create_directory(path) {
        // Otherwise a power cut could lose the directory, and the new shares in it.
        Ok(()) => Ok(files::sync_directory(path)?),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(failed(format!("cannot create {}: {error}", path.display()))),
    }
}

/// Records the new manifest for every holder key present, so that those holders refuse the previous one.
pub(crate) fn update_holder_checkpoints(keys: &[PathBuf], chain: &ManifestChain) -> Result {
    for path in keys {
        let checkpoint_file = HolderCheckpointStore::for_key(path, None);
        let mut seen = checkpoint_file.load()?;
        let current = chain.current();
        seen.record_manifest(chain.authority_id(), current.unlock.epoch(), current.hash());
        checkpoint_file.save(&seen)?;
    }
    Ok(())
}

pub(super) fn print_destroyed(keys: &[DestroyedKey]) {
    for DestroyedKey { hsm, key } in keys {
        print_wrapped(
            "",
            &format!("destroyed seal key {key} on HSM {hsm}; the key is gone"),
        );
    }
}

/// The name under which a ceremony writes the first copy of a holder's share.
pub(crate) fn first_copy_name(
    authority: &Name,
    kind: SetKind,
    set: &HolderSet,
    holder: &Holder,
) -> String {
    ShareFileLabel::new(authority, kind, &holder.name).file_name(ShareFileName {
        set_id: set.set_id(),
        epoch: set.epoch(),
        index: holder.index,
        copy: 1,
    })
}
