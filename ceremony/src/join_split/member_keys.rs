//! The identities and node keys of the new group's members, as their operators supply them.

use std::path::Path;

use audit::VerifierKey;
use base::error::refused;
use base::{Result, files, text};
use operator_protocol::log_names::verifier_for_all_nodes;
use quorum::ManifestChain;
use split::{AttestedMember, MemberNodeKey};
use wire::keys::VerifyingKey;

const MAX_VKEY_LEN: u64 = 64 * 1024;

/// Reads one party's `.vkey` files, which `list` names with commas between them. A file's name names its D-TA.
pub(super) fn read_party(list: &str) -> Result<Vec<AttestedMember>> {
    list.split(',')
        .map(|path| read_vkey(Path::new(path.trim())))
        .collect()
}

fn read_vkey(path: &Path) -> Result<AttestedMember> {
    let unusable = |cause: String| {
        refused(format!(
            "{} is not the verifier key of a D-TA",
            path.display()
        ))
        .because(cause)
        .remedy_is("ask that D-TA's operator for the output of `dta audit vkey`")
    };

    let file = files::read_text(path, MAX_VKEY_LEN)?;
    let key = text::parse_or_tidy(&file, VerifierKey::from_file)
        .map_err(|error| unusable(error.to_string()))?;
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    attested_member(&name, &key).map_err(unusable)
}

/// This D-TA, as its holders have signed it.
pub(super) fn own_member(chain: &ManifestChain) -> Result<AttestedMember> {
    let manifest = chain.current();
    let key = verifier_for_all_nodes(chain, &manifest.node_keys[0]);
    attested_member(manifest.authority.as_str(), &key).map_err(refused)
}

fn attested_member(name: &str, key: &VerifierKey) -> Result<AttestedMember, String> {
    let authority = key.origin().as_str().strip_prefix("dta/");
    let node_keys = key
        .public_keys()
        .map(|bytes| VerifyingKey::from_raw(bytes).map(MemberNodeKey));

    Ok(AttestedMember {
        name: name.to_owned(),
        authority: authority.unwrap_or_default().parse()?,
        node_keys: node_keys
            .collect::<Result<_, _>>()
            .map_err(|error| error.to_string())?,
    })
}
