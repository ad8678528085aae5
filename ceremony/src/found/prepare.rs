//! The first steps of the initial ceremony: prepare the directories for its files, find the plan's token, and create
//! the two keys on it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::error::{Context, conflict, failed, usage};
use base::seal::SealWay;
use base::{Error, Result};
use hsm::fitness::Fitness;
use hsm::{NodeKeyAlg, SealKey, TokenInfo};
use quorum::{Epoch, HsmKey, Name, NameError, NodeAlgorithm, NodeKey, SetId};
use state::{StateError, seal_key_label};

use super::commit::CANNOT_CREATE_STATE;
use super::outputs::{CANNOT_WRITE, MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE, cannot};
use super::run::{Ceremony, Purpose, node_name};
use super::steps;
use crate::failure::InTheWay;
use crate::keys::paper::PAGE_ENDINGS;

/// The new D-TA's keys on the HSM.
pub(crate) struct Token {
    pub(crate) info: TokenInfo,
    pub(crate) node: NodeKey,
    pub(crate) key: HsmKey,
}

impl Ceremony<'_> {
    pub(crate) fn prepare_directories(&mut self) -> Result {
        let state = self.init.state_dir;
        let out = self.init.out_dir;
        if state.join("state.db").exists() {
            return Err(dta_exists(state, self.init.purpose));
        }

        refuse_one_place(state, out)?;
        refuse_used(state, |_| true)?;
        refuse_open(state)?;
        refuse_used(out, |name| {
            name.ends_with(".share")
                || PAGE_ENDINGS.iter().any(|ending| name.ends_with(ending))
                || [MANIFEST_FILE, VERIFIER_KEY_FILE, TRANSCRIPT_FILE].contains(&name)
        })?;

        self.leftovers.make_directory(out).context(CANNOT_WRITE)?;
        self.leftovers.make_directory(state).context(CANNOT_WRITE)?;
        self.done(steps::outputs(self.shown(out), self.shown(state)));
        Ok(())
    }

    pub(crate) fn find_token(&mut self) -> Result<TokenInfo> {
        let wanted = &self.init.plan.token;
        let info = self.init.hsm.token_info()?;
        let is_it = match self.init.purpose {
            Purpose::Found | Purpose::Recover => {
                info.label == wanted.label && info.serial == wanted.serial
            }
            // A rehearsal token has a different serial number.
            Purpose::Rehearse => info.label == wanted.label,
        };
        if !is_it {
            let message = format!(
                "the plan names token {:?} (serial {}), but hsm.toml points to {}",
                wanted.label,
                wanted.serial,
                info.id()
            );
            let remedy = "put the right token into hsm.toml, or have the plan reviewed again";
            return Err(conflict(message).remedy_is(remedy));
        }

        if self.init.purpose != Purpose::Rehearse {
            Fitness::of(self.init.hsm, &info, Some(wanted.seal)).verdict()?;
        }

        self.leftovers.on(info.id());
        let model = format!(
            "{} {}, firmware {}",
            info.manufacturer, info.model, info.firmware
        );
        self.done(steps::token(self.init.plan, &info.serial, model));
        Ok(info)
    }

    /// Creates the keys of a new D-TA, and names both after its unlock set.
    pub(super) fn make_keys(&mut self, set_id: SetId, info: &TokenInfo) -> Result<Token> {
        Ok(Token {
            key: self.make_seal_key(set_id, Epoch::GENESIS, info)?,
            node: self.make_node_key(node_name(set_id))?,
            info: info.clone(),
        })
    }

    /// Creates the seal key of an unlock set, and tests it once.
    pub(crate) fn make_seal_key(
        &mut self,
        set_id: SetId,
        epoch: Epoch,
        info: &TokenInfo,
    ) -> Result<HsmKey> {
        let key_label = seal_key_label(set_id, epoch);
        // Record the key before creating it: if the reply is lost, the key may still exist.
        self.leftovers.key(key_label.as_str());

        let way = match (self.init.plan.token.seal, self.init.purpose) {
            // SoftHSM2 has OAEP with SHA-1 only.
            (SealWay::RsaOaepSha256, Purpose::Rehearse) => SealWay::RsaOaepSha1,
            (planned, _) => planned,
        };
        let seal = SealKey::make(self.init.hsm, key_label.as_str(), way)?;

        let token_label = token_name("label", &info.label)?;
        Ok(HsmKey {
            hsm: token_name("serial number", &info.serial)?,
            token_label,
            key_label,
            seal,
        })
    }

    /// Creates a node key, whose label is the node's name.
    pub(crate) fn make_node_key(&mut self, node: Name) -> Result<NodeKey> {
        self.leftovers.key(node.as_str());
        let made = self.init.hsm.create_node_key(node.as_str())?;

        let algorithm = match made.alg {
            NodeKeyAlg::Ed25519 => NodeAlgorithm::Ed25519,
            NodeKeyAlg::EcdsaP256 => NodeAlgorithm::EcdsaP256,
        };
        NodeKey::new(node, algorithm, made.public_key)
            .map_err(|error| failed("the token generated an unusable node key").because(error))
    }
}

fn dta_exists(state: &Path, purpose: Purpose) -> Error {
    let message = format!(
        "{} already contains a D-TA, and a ceremony never overwrites anything",
        state.display()
    );
    conflict(message).remedy_is(match purpose {
        Purpose::Found | Purpose::Rehearse => {
            "name another directory for a new D-TA; if the founding of this one was killed at its last step, the \
             D-TA is complete, and if it has an admin set, dta ceremony admin status shows whether the SO PIN was \
             handed over"
        }
        Purpose::Recover => {
            "if a recovery that was killed at its last step created it, it is complete: start the authority with it \
             and a new anchor_dir; otherwise name another directory"
        }
    })
}

/// Refuses two directories if one contains the other. People pass the files in `out` around, but never those in
/// `state`.
fn refuse_one_place(state: &Path, out: &Path) -> Result {
    let within_out = real_path(state)?;
    let within_state = real_path(out)?;
    if within_out.starts_with(&within_state) || within_state.starts_with(&within_out) {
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
    let whole = std::path::absolute(dir).map_err(cannot("find", dir))?;
    let there = whole.ancestors().find_map(|part| {
        let rest = whole.strip_prefix(part).ok()?;
        Some(part.canonicalize().ok()?.join(rest))
    });
    Ok(there.unwrap_or(whole))
}

/// Refuses a directory with an entry that matches `in_the_way`. A missing directory is fine.
fn refuse_used(dir: &Path, in_the_way: impl Fn(&str) -> bool) -> Result {
    for entry in base::files::raw::entries(dir).map_err(cannot("read", dir))? {
        if in_the_way(&entry.file_name().unwrap_or_default().to_string_lossy()) {
            return Err(conflict(InTheWay(entry)).remedy_is(
                "name new directories; if an earlier ceremony was killed halfway, its files open nothing and you can \
                 delete them",
            ));
        }
    }
    Ok(())
}

/// Refuses a state directory that others may enter, before the ceremony rather than after it.
fn refuse_open(dir: &Path) -> Result {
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
