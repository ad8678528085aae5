//! Holders, sets and node keys as the audit log names them.

use audit::{LogOrigin, LoggedHolder, LoggedPerson, LoggedPowers, LoggedQuorum, VerifierKey};
use base::Hex;
use quorum::{
    AuthorityId, Holder, HolderKey, HolderSet, Manifest, ManifestChain, NodeKey, NodeKeyAlgorithm,
    SetKind,
};
use sha2::{Digest, Sha256};
use state::backup::StateBackup;

use crate::plan::CeremonyPlan;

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

/// The holders and the recovery quorum of a manifest. Its admin set is that of genesis, and may have been replaced.
pub fn manifest_powers(manifest: &Manifest) -> LoggedPowers {
    let recovery = manifest.set(SetKind::Domain);
    LoggedPowers {
        holders: Some(logged_quorum(&manifest.unlock)),
        recovery: Some(recovery.map(logged_quorum).unwrap_or_default()),
        ..LoggedPowers::default()
    }
}

/// All three sets. `admin` is the current admin set, or `None` if the D-TA has none.
pub fn logged_sets(manifest: &Manifest, admin: Option<&HolderSet>) -> LoggedPowers {
    LoggedPowers {
        admin: Some(admin.map(logged_quorum).unwrap_or_default()),
        ..manifest_powers(manifest)
    }
}

/// The newest admin set in a backup.
pub fn admin_set_of(backup: &StateBackup) -> Option<&HolderSet> {
    match backup.admin_records().last() {
        Some(signed) => Some(&signed.record.set),
        None => backup.chain().genesis().admin.as_ref(),
    }
}

/// A set's holders. Their keys are hashed, because one recipient may have 4 KiB, and an entry has at most 64 KiB.
pub fn logged_quorum(set: &HolderSet) -> LoggedQuorum {
    let people = set.roster().iter().map(|holder| {
        let keys = Sha256::new()
            .chain_update(holder.sign_key.as_bytes())
            .chain_update(holder.recipient.to_string());
        LoggedPerson {
            name: holder.name.to_string(),
            keys: Some(Hex(keys.finalize().into())),
        }
    });
    LoggedQuorum {
        m: set.threshold().m(),
        people: people.collect(),
        set: Some(Hex(*set.set_id().as_bytes())),
        epoch: Some(set.epoch().number()),
    }
}

/// A plan's approvers.
pub fn logged_approvers(plan: &CeremonyPlan) -> LoggedQuorum {
    let Some(approval) = &plan.approval else {
        return LoggedQuorum::default();
    };

    let people = approval.approvers.iter().map(|approver| LoggedPerson {
        name: approver.name.to_string(),
        keys: Some(logged_approver_key(&approver.sign_key)),
    });
    LoggedQuorum {
        m: approval.m,
        people: people.collect(),
        ..LoggedQuorum::default()
    }
}

/// An approver's key as the audit log names it.
pub fn logged_approver_key(key: &HolderKey) -> base::Hash {
    base::sha256(key.as_bytes())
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
