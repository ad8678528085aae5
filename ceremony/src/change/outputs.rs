//! The documents (output files) of a change of holders or HSMs: their names, the guard against overwriting, and the
//! follow-up steps.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use operator_protocol::operator::Papers;
use operator_protocol::transcript::Account;
use quorum::{Holder, ManifestChain, Name, SetDescription, SetKind};

use crate::cli::dealt_shares::LiveSets;
use crate::keys::sharefile::{ShareFileName, ShareLabel};
use crate::unlock::SeenFile;

#[derive(Clone, Copy)]
pub(crate) enum PaperKind {
    /// The new manifest and the transcript.
    Reshare,
    /// The log's keys as well, because the nodes change.
    Hsms,
}

impl PaperKind {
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
    pub(crate) fn refuse_existing(self, out: &Path, chain: &ManifestChain) -> Result {
        let mut paths = self.paths(out, chain.manifests().len() + 1);
        Ok(paths.try_for_each(|path| files::refuse_existing(&path))?)
    }

    fn paths(self, out: &Path, number: usize) -> impl Iterator<Item = PathBuf> {
        self.names(number).into_iter().map(|name| out.join(name))
    }
}

/// Writes all documents to `out`. If any of them exists, writes none. Void shares in `out` are moved aside first.
pub(super) fn write(
    out: &Path,
    chain: &ManifestChain,
    papers: &Papers<impl Account>,
) -> Result<Vec<PathBuf>> {
    LiveSets::of(chain).put_others_aside(out);

    let hash = papers.transcript.transcript.manifest_hash();
    let mut manifests = chain.manifests().iter();
    let at = manifests.position(|signed| signed.manifest.hash() == hash);
    let at = at.ok_or_else(|| {
        let message =
            "the authority's transcript refers to a manifest that the authority does not have";
        Error::new(Exit::Refused, message)
    })?;

    let mut manifest = chain.manifests()[at].to_json();
    manifest.push(b'\n');
    let (kind, keys) = match &papers.verifier_key {
        None => (PaperKind::Reshare, Vec::new()),
        Some(keys) => (PaperKind::Hsms, keys.as_bytes().to_vec()),
    };

    let paths: Vec<_> = kind.paths(out, at + 1).collect();
    paths
        .iter()
        .try_for_each(|path| files::refuse_existing(path))?;

    for (path, bytes) in paths
        .iter()
        .zip([manifest, papers.transcript.to_bytes(), keys])
    {
        files::create(path, &bytes, Privacy::Public)?;
    }
    Ok(paths)
}

/// Creates the directory with access for its owner only, unless it exists.
pub(crate) fn make_directory(path: &Path) -> Result {
    match DirBuilder::new().mode(0o700).create(path) {
        // Otherwise a power cut could lose the directory, and the new shares in it.
        Ok(()) => Ok(files::sync_directory(path)?),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(failed(format!("cannot create {}: {error}", path.display()))),
    }
}

/// Records the new manifest for every holder key present, so that those holders refuse the previous one.
pub(crate) fn remember<'a>(keys: impl Iterator<Item = &'a Path>, chain: &ManifestChain) -> Result {
    for path in keys {
        let memory = SeenFile::of(path, None);
        let mut seen = memory.load()?;
        let current = chain.current();
        seen.remember(chain.authority_id(), current.unlock.epoch(), current.hash());
        memory.save(&seen)?;
    }
    Ok(())
}

/// The name under which a ceremony writes the first copy of a holder's share.
pub(crate) fn first_copy(
    authority: &Name,
    kind: SetKind,
    set: &SetDescription,
    holder: &Holder,
) -> String {
    ShareLabel::new(authority, kind, &holder.name).file_name(ShareFileName {
        set_id: set.set_id(),
        epoch: set.epoch(),
        index: holder.index,
        copy: 1,
    })
}
