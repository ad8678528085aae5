//! The first steps of the initial ceremony: prepare the directories for its files, find the plan's token, and create
//! the two keys on it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::error::{ErrorContext, conflict, failed, usage};
use base::hsm_seal::SealMechanism;
use base::{Error, Result};
use hsm::capability_check::HsmCapabilityReport;
use hsm::{HsmNodeKeyAlgorithm, HsmTokenInfo, SealKey};
use quorum::{Epoch, HsmKey, Name, NameError, NodeKey, NodeKeyAlgorithm, SetId};
use state::{StateError, seal_key_label};

use super::commit::CANNOT_CREATE_STATE;
use super::outputs::{
    CANNOT_WRITE, MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE, directory_error,
};
use super::run::{InitCeremony, InitPurpose, node_name};
use super::steps;
use crate::failure::FileExistsError;
use crate::keys::paper::PAGE_ENDINGS;

/// The new D-TA's keys on the HSM.
pub(crate) struct NewTokenKeys {
    pub(crate) info: HsmTokenInfo,
    pub(crate) node: NodeKey,
    pub(crate) key: HsmKey,
}

impl InitCeremony<'_> {
    pub(crate) fn prepare_directories(&mut self) -> Result {
        let state = self.init.state_dir;
        let out = self.init.out_dir;
        if state.join("state.db").exists() {
            return Err(dta_exists(state, self.init.purpose));
        }

        ensure_disjoint(state, out)?;
        ensure_unused(state, |_| true)?;
        ensure_private(state)?;
        ensure_unused(out, |name| {
            name.ends_with(".share")
                || PAGE_ENDINGS.iter().any(|ending| name.ends_with(ending))
                || [MANIFEST_FILE, VERIFIER_KEY_FILE, TRANSCRIPT_FILE].contains(&name)
        })?;

        self.cleanup.create_directory(out).context(CANNOT_WRITE)?;
        self.cleanup.create_directory(state).context(CANNOT_WRITE)?;
        self.record_step(steps::outputs(
            self.display_path(out),
            self.display_path(state),
        ));
        Ok(())
    }

    pub(crate) fn find_token(&mut self) -> Result<HsmTokenInfo> {
        let wanted = &self.init.plan.token;
        let info = self.init.hsm.token_info()?;
        let is_planned_token = match self.init.purpose {
            InitPurpose::Initialise | InitPurpose::Recover => {
                info.label == wanted.label && info.serial == wanted.serial
            }
            // A rehearsal token has a different serial number.
            InitPurpose::Rehearse => info.label == wanted.label,
        };
        if !is_planned_token {
            let message = format!(
                "the plan names token {:?} (serial {}), but hsm.toml points to {}",
                wanted.label,
                wanted.serial,
                info.id()
            );
            let remedy = "put the right token into hsm.toml, or have the plan reviewed again";
            return Err(conflict(message).remedy_is(remedy));
        }

        if self.init.purpose != InitPurpose::Rehearse {
            HsmCapabilityReport::check(self.init.hsm, &info, Some(wanted.seal)).verdict()?;
        }

        self.cleanup.set_token(info.id());
        let model = format!(
            "{} {}, firmware {}",
            info.manufacturer, info.model, info.firmware
        );
        self.record_step(steps::token(self.init.plan, &info.serial, model));
        Ok(info)
    }

    /// Creates the keys of a new D-TA, and names both after its unlock set.
    pub(super) fn create_keys(
        &mut self,
        set_id: SetId,
        info: &HsmTokenInfo,
    ) -> Result<NewTokenKeys> {
        Ok(NewTokenKeys {
            key: self.create_seal_key(set_id, Epoch::GENESIS, info)?,
            node: self.create_node_key(node_name(set_id))?,
            info: info.clone(),
        })
    }

    /// Creates the seal key of an unlock set, and tests it once.
    pub(crate) fn create_seal_key(
        &mut self,
        set_id: SetId,
        epoch: Epoch,
        info: &HsmTokenInfo,
    ) -> Result<HsmKey> {
        let key_label = seal_key_label(set_id, epoch);
        // Record the key before creating it: if the reply is lost, the key may still exist.
        self.cleanup.add_key(key_label.as_str());

        let way = match (self.init.plan.token.seal, self.init.purpose) {
            // SoftHSM2 has OAEP with SHA-1 only.
            (SealMechanism::RsaOaepSha256, InitPurpose::Rehearse) => SealMechanism::RsaOaepSha1,
            (planned, _) => planned,
        };
        let seal = SealKey::generate(self.init.hsm, key_label.as_str(), way)?;

        let token_label = token_name("label", &info.label)?;
        Ok(HsmKey {
            hsm: token_name("serial number", &info.serial)?,
            token_label,
            key_label,
            seal,
        })
    }

    /// Creates a node key, whose label is the node's name.
    pub(crate) fn create_node_key(&mut self, node: Name) -> Result<NodeKey> {
        self.cleanup.add_key(node.as_str());
        let created = self.init.hsm.create_node_key(node.as_str())?;

        let algorithm = match created.alg {
            HsmNodeKeyAlgorithm::Ed25519 => NodeKeyAlgorithm::Ed25519,
            HsmNodeKeyAlgorithm::EcdsaP256 => NodeKeyAlgorithm::EcdsaP256,
        };
        NodeKey::new(node, algorithm, created.public_key)
            .map_err(|error| failed("the token generated an unusable node key").because(error))
    }
}

fn dta_exists(state: &Path, purpose: InitPurpose) -> Error {
    let message = format!(
        "{} already contains a D-TA, and a ceremony never overwrites anything",
        state.display()
    );
    conflict(message).remedy_is(match purpose {
        InitPurpose::Initialise | InitPurpose::Rehearse => {
            "to create a new D-TA, choose another directory. If this D-TA's initialisation was killed at its last \
             step, the D-TA is complete. If it has admin holders, run dta ceremony admin status to see whether the \
             SO PIN was handed over"
        }
        InitPurpose::Recover => {
            "if this directory comes from a recovery that was killed at its last step, the recovery is complete. \
             In that case, start the authority with this directory and a new anchor_dir. Otherwise choose another \
             directory"
        }
    })
}

/// Refuses two directories if one contains the other. People pass the files in `out` around, but never those in
/// `state`.
fn ensure_disjoint(state: &Path, out: &Path) -> Result {
    let real_state = real_path(state)?;
    let real_out = real_path(out)?;
    if real_state.starts_with(&real_out) || real_out.starts_with(&real_state) {
        let message = format!(
            "{} and {} overlap: the shares would be stored with the state that they unlock",
            state.display(),
            out.display()
        );
        let remedy =
            "pass separate directories for --state-dir and --out, neither inside the other";
        return Err(usage(message).remedy_is(remedy));
    }
    Ok(())
}

/// The canonical path of a directory that need not exist yet.
fn real_path(dir: &Path) -> Result<PathBuf> {
    let whole = std::path::absolute(dir).map_err(directory_error("find", dir))?;
    let there = whole.ancestors().find_map(|part| {
        let rest = whole.strip_prefix(part).ok()?;
        Some(part.canonicalize().ok()?.join(rest))
    });
    Ok(there.unwrap_or(whole))
}

/// Refuses a directory with an entry that matches `in_the_way`. A missing directory is fine.
fn ensure_unused(dir: &Path, in_the_way: impl Fn(&str) -> bool) -> Result {
    for entry in base::files::low_level::entries(dir).map_err(directory_error("read", dir))? {
        if in_the_way(&entry.file_name().unwrap_or_default().to_string_lossy()) {
            return Err(conflict(FileExistsError(entry)).remedy_is(
                "name new directories; if an earlier ceremony was killed halfway, its files cannot unlock \
                 anything, and you can delete them",
            ));
        }
    }
    Ok(())
}

/// Refuses a state directory that others may enter, before the ceremony rather than after it.
fn ensure_private(dir: &Path) -> Result {
    match fs::metadata(dir).map(|metadata| metadata.mode() & 0o777) {
        Ok(mode) if mode & 0o077 != 0 => Err(StateError::NotPrivate {
            path: dir.to_owned(),
            mode,
        })
        .context(CANNOT_CREATE_STATE),
        _ => Ok(()),
    }
}

fn token_name(what: &str, text: &str) -> Result<Name> {
    text.parse().map_err(|error: NameError| {
        failed(format!("the token's {what} is not valid in a manifest"))
            .because(error)
            .remedy_is("initialise the token with a label of letters, digits and punctuation")
    })
}
