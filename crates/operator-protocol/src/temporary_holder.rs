//! The holder with whom `dta init --remote-holders` initialises a D-TA, until a reshare hands it over to the real ones.
//!
//! The operator has this holder's key. Only the name marks it. The name is in the signed genesis manifest, so it is part
//! of the authority id, and no restart or restore can lose it.

use quorum::Manifest;

pub const NAME: &str = "temporary-init-holder";

/// Whether the temporary holder has a share under this manifest.
#[must_use]
pub fn is_in(manifest: &Manifest) -> bool {
    let mut holders = manifest.sets().flat_map(|(_, set)| set.roster());
    holders.any(|holder| holder.name.as_str() == NAME)
}
