//! Holders, sets and node keys as the audit log names them.

use audit::{LogOrigin, LoggedHolder, VerifierKey};
use base::Hex;
use quorum::{AuthorityId, Holder, HolderSet, ManifestChain, NodeKey, NodeKeyAlgorithm};

/// The audit log's directory within the state directory.
pub const AUDIT_DIR: &str = "audit";

/// A set as the audit log names it.
pub fn audit_set(set: &HolderSet) -> audit::ShareSetInfo {
    audit::ShareSetInfo {
        set: Hex(*set.set_id().as_bytes()),
        epoch: set.epoch().number(),
        m: set.threshold().m(),
        n: set.threshold().n(),
    }
}

/// A holder as the audit log names it.
pub fn participant(holder: &Holder) -> LoggedHolder {
    LoggedHolder {
        index: holder.index.get(),
        holder: holder.name.to_string(),
    }
}

/// The key of `node`, which signs the log from now on, and the keys of the other current nodes. Removed nodes are left
/// out, because the new owner of a removed HSM could sign a forged log.
pub fn verifier_for_all_nodes(chain: &ManifestChain, node: &NodeKey) -> VerifierKey {
    let nodes = chain.current().node_keys.iter();
    let id = chain.authority_id();
    verifier_key(id, node)
        .or(nodes.map(|other| verifier_key(id, other)))
        .expect("all keys are of this authority's log")
}

/// The node's key as the audit log and `authority.vkey` name it.
pub fn verifier_key(authority: AuthorityId, node: &NodeKey) -> VerifierKey {
    let origin = LogOrigin::of_authority(authority.as_bytes());
    let bytes = node.public_key();
    match node.algorithm() {
        NodeKeyAlgorithm::Ed25519 => {
            let bytes = bytes
                .try_into()
                .expect("a manifest's Ed25519 key has 32 bytes");
            VerifierKey::ed25519(origin, bytes)
        }
        NodeKeyAlgorithm::EcdsaP256 => {
            let bytes = bytes
                .try_into()
                .expect("a manifest's P-256 key has 65 bytes");
            VerifierKey::p256(origin, bytes).expect("a manifest's P-256 key begins with 04")
        }
    }
}

/// Checks that `log` has the entries under the checkpoint that a token keeps.
///
/// Another machine may sign with a node that this one has removed, or has added since it opened its log. So every node
/// counts, back to the last recovery, which ends the log of the nodes before it.
///
/// # Errors
/// As [`audit::AuditLog::check_hsm_checkpoint`].
pub fn check_hsm_checkpoint(
    log: &audit::AuditLog,
    chain: &ManifestChain,
    checkpoint: &[u8],
) -> Result<(), audit::OpenLogError> {
    let mut tried = Vec::new();
    for signed in chain.manifests().iter().rev() {
        for node in &signed.manifest.node_keys {
            if !tried.contains(&node) {
                tried.push(node);
                log.check_hsm_checkpoint_with_key(
                    checkpoint,
                    &verifier_key(chain.authority_id(), node),
                )?;
            }
        }

        if signed.manifest.authorised_by == Some(quorum::SetKind::Domain) {
            break;
        }
    }

    Ok(())
}
