//! The first steps of the founding: prepare a place for its files, find the plan's token, and create the two keys on
//! it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::files::FileError;
use base::seal::SealWay;
use hsm::fitness::Fitness;
use hsm::{NodeKeyAlg, SealKey, TokenInfo};
use quorum::{Epoch, HsmKey, Name, NodeAlgorithm, NodeKey, SetId};
use state::{StateError, seal_key_label};

use super::error::InitError;
use super::outputs::{MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE};
use super::run::{Ceremony, Purpose, node_name};
use super::steps::Step;
use crate::keys::paper::PAGE_ENDINGS;

/// The new D-TA's keys on the HSM.
pub(crate) struct Token {
    pub(crate) info: TokenInfo,
    pub(crate) node: NodeKey,
    pub(crate) key: HsmKey,
}

impl Ceremony<'_> {
    pub(crate) fn prepare_directories(&mut self) -> Result<(), InitError> {
        let (state, out) = (self.init.state_dir, self.init.out_dir);
        if state.join("state.db").exists() {
            return Err(InitError::DtaExists(state.to_owned()));
        }
        refuse_one_place(state, out)?;
        refuse_used(state, |_| true)?;
        refuse_open(state)?;
        refuse_used(out, |name| {
            name.ends_with(".share")
                || PAGE_ENDINGS.iter().any(|ending| name.ends_with(ending))
                || [MANIFEST_FILE, VERIFIER_KEY_FILE, TRANSCRIPT_FILE].contains(&name)
        })?;
        self.leftovers.make_directory(out)?;
        self.leftovers.make_directory(state)?;
        self.done(Step::Outputs {
            out: &self.shown(out),
            state: &self.shown(state),
        });
        Ok(())
    }

    pub(crate) fn find_token(&mut self) -> Result<TokenInfo, InitError> {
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
            return Err(InitError::OtherToken {
                wanted: wanted.clone(),
                found: info.id(),
            });
        }
        if self.init.purpose != Purpose::Rehearse {
            Fitness::of(self.init.hsm, &info, Some(wanted.seal)).verdict()?;
        }
        self.leftovers.on(info.id());
        self.done(Step::Token {
            serial: &info.serial,
            model: &format_args!(
                "{} {}, firmware {}",
                info.manufacturer, info.model, info.firmware
            ),
        });
        Ok(info)
    }

    /// Creates the seal key for `set_id` and the node key, and tests the seal key once.
    pub(crate) fn make_keys(
        &mut self,
        (set_id, epoch): (SetId, Epoch),
        info: &TokenInfo,
    ) -> Result<Token, InitError> {
        let hsm = self.init.hsm;
        let key_label = seal_key_label(set_id, epoch);
        // Record the key before creating it: if the reply is lost, the key may still exist.
        self.leftovers.key(key_label.as_str());
        let way = match (self.init.plan.token.seal, self.init.purpose) {
            // SoftHSM2 has OAEP with SHA-1 only.
            (SealWay::RsaOaepSha256, Purpose::Rehearse) => SealWay::RsaOaepSha1,
            (planned, _) => planned,
        };
        let seal = SealKey::make(hsm, key_label.as_str(), way)?;
        let node = node_name(set_id);
        self.leftovers.key(node.as_str());
        let made = hsm.create_node_key(node.as_str())?;
        let algorithm = match made.alg {
            NodeKeyAlg::Ed25519 => NodeAlgorithm::Ed25519,
            NodeKeyAlg::EcdsaP256 => NodeAlgorithm::EcdsaP256,
        };
        let token_label = token_name("label", &info.label)?;
        Ok(Token {
            key: HsmKey {
                hsm: token_name("serial number", &info.serial)?,
                token_label,
                key_label,
                seal,
            },
            node: NodeKey::new(node, algorithm, made.public_key).map_err(InitError::NodeKey)?,
            info: info.clone(),
        })
    }
}

/// Refuses two directories if one contains the other. People pass the files in `out` around, but never those in
/// `state`.
fn refuse_one_place(state: &Path, out: &Path) -> Result<(), InitError> {
    let (within_out, within_state) = (real_path(state)?, real_path(out)?);
    if within_out.starts_with(&within_state) || within_state.starts_with(&within_out) {
        return Err(InitError::OnePlace {
            state: state.to_owned(),
            out: out.to_owned(),
        });
    }
    Ok(())
}

/// The canonical path of a directory that need not exist yet.
fn real_path(dir: &Path) -> Result<PathBuf, FileError> {
    let failed = |source| FileError::Io {
        verb: "find",
        path: dir.to_owned(),
        source,
    };
    let whole = std::path::absolute(dir).map_err(failed)?;
    let there = whole.ancestors().find_map(|part| {
        let rest = whole.strip_prefix(part).ok()?;
        Some(part.canonicalize().ok()?.join(rest))
    });
    Ok(there.unwrap_or(whole))
}

/// Refuses a directory with an entry that matches `in_the_way`. A missing directory is fine.
fn refuse_used(dir: &Path, in_the_way: impl Fn(&str) -> bool) -> Result<(), InitError> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(source) => {
            return Err(FileError::Io {
                verb: "read",
                path: dir.to_owned(),
                source,
            }
            .into());
        }
    };
    for entry in entries {
        let entry = entry.map_err(|source| FileError::Io {
            verb: "read",
            path: dir.to_owned(),
            source,
        })?;
        if in_the_way(&entry.file_name().to_string_lossy()) {
            return Err(InitError::Exists(entry.path()));
        }
    }
    Ok(())
}

/// Refuses a state directory that others may enter, before the ceremony rather than after it.
fn refuse_open(dir: &Path) -> Result<(), InitError> {
    match fs::metadata(dir).map(|metadata| metadata.mode() & 0o777) {
        Ok(mode) if mode & 0o077 != 0 => Err(StateError::NotPrivate {
            path: dir.to_owned(),
            mode,
        }
        .into()),
        _ => Ok(()),
    }
}

fn token_name(what: &'static str, text: &str) -> Result<Name, InitError> {
    text.parse()
        .map_err(|source| InitError::TokenName { what, source })
}
