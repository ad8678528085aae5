//! A change of HSMs and a split need only a holder's signature. The tool still checks such a request against a share,
//! because nothing else tells the true manifest from one that dismissed holders have signed.

use std::path::Path;

use base::{Error, Result};
use cli_support::terminal_io;
use holder::session::pins_a_manifest;
use quorum::{ManifestChain, ShareHeader};

use super::file_search::{self, is_named_for};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{self, ShareFileError};

/// Looks for this key's share of the chain's current set, and warns if there is none.
///
/// # Errors
/// When the key opens no current share, but one that a reshare of this D-TA has dealt and the chain lacks.
pub(crate) fn find_own_share(
    key: &HolderSecrets,
    chain: &ManifestChain,
) -> Result<Option<ShareHeader>> {
    let found = file_search::find_files(key.file().and_then(Path::parent));
    let own = chain.current().unlock.holder_by_key(&key.public().sign_key);
    let mut files = Vec::from_iter(found.with_extension("share"));
    files.sort_by_key(|file| !is_named_for(file, &chain.current().unlock, own));

    let mut stray = None;
    for file in files {
        let header = match sharefile::decrypt_file(file, key) {
            Ok(share) => share.header(),
            // An older hardware key signs without its hardware.
            Err(ShareFileError::NoPlugin(_) | ShareFileError::Plugin(_)) => break,
            Err(_) => continue,
        };

        if header.genesis != chain.authority_id() {
            continue;
        }
        if header.set_id == chain.current().unlock.set_id() {
            return Ok(Some(header));
        }
        // An unmarked id proves nothing, and no manifest lists an admin set that was renewed.
        if header.set_id.is_marked() && !pins_a_manifest(header.set_id, chain) {
            stray = Some(file);
        }
    }

    if let Some(file) = stray {
        return Err(not_in_chain(file));
    }
    terminal_io::print_diagnostic(
        "warning: ",
        "your share was not found, so it cannot be used to verify the request; keep it beside your key file, or \
         pass it to `dta answer` with --share or --paper",
    );
    Ok(None)
}

fn not_in_chain(share: &Path) -> Error {
    base::error::refused(format!(
        "the request's manifests do not include the holder set of your share {}",
        share.display()
    ))
    .remedy_is(
        "if this share is from a reshare that was aborted, pass your current share to `dta answer` with --share \
         or --paper; otherwise do not answer, and call the other holders",
    )
}

#[cfg(test)]
mod tests {
    use test_ceremony::refusal::other_name;

    use super::*;
    use crate::change::reshare::testing::ReshareFixture;

    #[test]
    fn a_set_id_vouches_only_for_the_manifest_that_it_was_dealt_for() {
        let room = ReshareFixture::new((2, 2), (2, 2));
        let mut manifest = room.reshare.manifest().clone();
        let id = manifest.unlock.set_id();
        assert!(pins_a_manifest(
            id,
            &room.old.followed_by(&manifest, &[1, 2])
        ));

        manifest.node_keys[0].node = other_name();
        let fork = room.old.followed_by(&manifest, &[1, 2]);
        assert!(!pins_a_manifest(id, &fork));
        assert!(!pins_a_manifest(manifest.pinning_set_id(), &fork));
    }
}
