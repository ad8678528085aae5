//! Restores a backup under later manifests than its own, from a holder's key history.
//!
//! The file may come from anybody. It counts only if its chain continues the backup's by changes that the D-TA has
//! committed, and the HSM decrypts its wrap.

use std::path::Path;

use base::error::{ErrorContext, refused};
use base::{Error, Result, files};
use hsm::HsmClient;
use operator_protocol::armour::MAX_ARMOUR_LEN;
use operator_protocol::change::KeyHistoryFile;
use operator_protocol::file_name::portable_file_name;
use quorum::{Epoch, HolderSignature, Manifest, NodeSignature, SignedManifest};
use state::backup::{ManifestKeys, StateBackup};
use state::{AnchorError, SealContext, compare_anchor, unwrap_k_hsm, wraps_from_history};

use super::check_token;

/// Reads the file of `--history`, if the flag was given and the file has a manifest that the backup lacks.
pub fn read_history(path: Option<&Path>, backup: &StateBackup) -> Result<Option<KeyHistoryFile>> {
    let Some(path) = path else { return Ok(None) };
    let own = backup.chain().current();
    let unusable = |why: &str| {
        refused(format!("cannot use {}: {why}", path.display()))
            .remedy_is(history_remedy(own, None))
    };

    let text = files::read(path, MAX_ARMOUR_LEN as u64)?;
    let file = KeyHistoryFile::from_armour(&text)
        .map_err(|error| unusable("it is not a valid key history").because(error))?;

    // The backup's own manifests have their holders' signatures, which an endorsement must not replace needlessly.
    let mut in_backup = backup.chain().manifests().iter();
    if in_backup.any(|signed| signed.manifest == *file.manifest()) {
        return Ok(None);
    }
    if file.chain().authority_id() != backup.chain().authority_id() {
        return Err(unusable("it belongs to another D-TA"));
    }
    if !file.manifests().any(|manifest| manifest == own) {
        return Err(unusable(
            "it does not continue this backup. One of them is from a change that was aborted or undone",
        ));
    }

    // A recovery keeps no earlier key. It needs no node's signature either, so former recovery holders could forge one.
    let has_recovery = (file.manifests().skip(backup.chain().manifests().len()))
        .any(|later| later.authorised_by.is_some());
    let epoch = own.unlock.epoch();
    if has_recovery || file.history().earlier_keys.since > epoch {
        return Err(refused(format!(
            "the key history does not reach back to this backup's epoch {epoch}. It ends at \
             --forget-earlier-backups, at a recovery, and at a reshare by release 0.10.0 or earlier"
        ))
        .remedy_is(
            "use a later backup. Only this backup's recovery quorum, or an HSM backup of its time, can decrypt it",
        ));
    }
    Ok(Some(file))
}

/// Tells the operator which file to get from whom. `epoch` is the HSM's, if that is known.
pub fn history_remedy(manifest: &Manifest, epoch: Option<Epoch>) -> String {
    let name = portable_file_name(manifest.authority.as_str());
    let file = match epoch {
        Some(epoch) => format!("{name}-{epoch}-*.history"),
        None => format!("{name}-N-*.history with the highest number N"),
    };
    format!(
        "ask any of today's holders for the file {file}, which they keep with their share. It is not secret, so they \
         can email it. Then run the same command with `--history FILE`. If there are several such files, try each"
    )
}

/// The manifests and keys of the history. A reshare's manifest is linked to the chain by its endorsement.
pub(super) fn open(
    file: &KeyHistoryFile,
    backup: &StateBackup,
    hsm: &HsmClient,
) -> Result<ManifestKeys> {
    let manifest = file.manifest();
    let (key, node) = check_token(hsm, manifest)?;
    if !hsm.seal_key_exists(key.key_label.as_str())? {
        let epoch = match compare_anchor(hsm, backup.chain(), key)? {
            Err(AnchorError::RolledBack { token, .. }) => Some(token),
            _ => None,
        };
        return Err(outdated_history_error(manifest, epoch));
    }

    let mut chain = file.chain().clone();
    let wraps = wraps_from_history(manifest, &file.history().wraps);
    if let Some(sealed) = &file.history().endorsement {
        let wrap = wraps.iter().find(|wrap| wrap.key == *key);
        let wrap = wrap.expect("a key history has a wrap for each HSM key of its manifest");
        let context = SealContext::new(chain.authority_id(), manifest);
        let k_hsm = unwrap_k_hsm(hsm, wrap, &context, &manifest.check_value)
            .context("the HSM cannot decrypt the key history")?;
        let endorsement = k_hsm.open_endorsement(manifest, sealed)?;

        let signature = hsm.sign(node.node.as_str(), &manifest.signed_bytes())?;
        let signature = (signature.try_into())
            .map_err(|_| refused("the node key's signature does not have 64 bytes"))?;
        let endorsed = SignedManifest {
            manifest: manifest.clone(),
            signatures: Vec::new(),
            node_signature: Some(NodeSignature {
                node: node.node.clone(),
                signature: HolderSignature::from_bytes(signature),
            }),
            endorsement: Some(endorsement),
        };
        chain
            .append(endorsed)
            .map_err(|error| refused("the key history's reshare is not valid").because(error))?;
    }

    Ok(ManifestKeys {
        chain,
        wraps,
        earlier_keys: Some(file.history().earlier_keys.clone()),
    })
}

/// The token lacks the seal key of the history's `manifest`. `token` is the HSM's epoch, if that is known.
pub fn outdated_history_error(manifest: &Manifest, token: Option<Epoch>) -> Error {
    refused(format!(
        "the HSM does not have the seal key of this key history, which is for epoch {}: that reshare was aborted, or \
         another has followed it",
        manifest.unlock.epoch()
    ))
    .remedy_is(history_remedy(manifest, token))
}

/// Whether the history is of a reshare that has not destroyed the previous seal key, and so may never have taken effect.
pub(super) fn may_be_uncommitted(file: &KeyHistoryFile, hsm: &HsmClient) -> bool {
    let mut previous = file.chain().current().hsm_keys.iter();
    file.history().endorsement.is_some()
        && previous.any(|key| hsm.seal_key_exists(key.key_label.as_str()) == Ok(true))
}
