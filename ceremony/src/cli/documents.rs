//! Reads manifests and transcripts named on the command line.

use std::path::Path;

use base::{Error, ExitKind, Result, files};
pub(crate) use operator_protocol::records::MAX_DOCUMENT_LEN;
use operator_protocol::transcript::CeremonyKind;
use quorum::{Manifest, ManifestChain, SignedManifest};

/// The last of the manifests in a file.
pub(crate) fn read_manifest_in_force(path: &Path) -> Result<Manifest> {
    let mut manifests = read(path, read_manifests)?;
    let last = manifests.pop();
    Ok(last.expect("a chain has a genesis").manifest)
}

/// One manifest, or several as a recovery writes them.
pub(crate) fn read_manifests(bytes: &[u8]) -> Result<Vec<SignedManifest>, String> {
    if bytes.trim_ascii_start().starts_with(b"[") {
        let chain = ManifestChain::from_json(bytes).map_err(|e| e.to_string())?;
        return Ok(chain.manifests().to_vec());
    }
    SignedManifest::from_json(bytes)
        .map(|manifest| vec![manifest])
        .map_err(|e| e.to_string())
}

pub(crate) fn read<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T> {
    parse(read_text(path)?.as_bytes()).map_err(|error| invalid_document(path, &error))
}

/// A manifest or a transcript, without the changes that email and editors make.
pub fn read_text(path: &Path) -> Result<String> {
    let mut json = files::read_json(path, MAX_DOCUMENT_LEN)?.to_string();
    // A transcript contains sentences. If it has no ordinary spaces left, an editor has replaced them.
    if !json.contains(' ') && CeremonyKind::from_transcript(json.as_bytes()).is_ok() {
        json = json.replace('\u{a0}', " ");
    }
    Ok(json)
}

pub(crate) fn invalid_document(path: &Path, error: &dyn std::fmt::Display) -> Error {
    Error::new(ExitKind::Refused, format!("{}: {error}", path.display()))
        .remedy_is("pass the file that the ceremony wrote")
}
