//! The last step of an initialisation and of a restore: the holders unlock.

use std::path::{Path, PathBuf};

use base::error::usage;
use base::plural::pluralise;
use base::{Error, Result};
use ceremony::answers::remove_request;
use ceremony::keys::sharefile::ShareFileName;
use ceremony::unlock::{HolderCheckpointStore, by_email};
use cli_support::Instance;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::terminal_io;
use operator_protocol::operator::{AuthorityState, StatusReport};
use operator_protocol::temporary_holder;
use quorum::AuthorityId;

use crate::facts;
use crate::steps::DtaSubprocess;

/// A holder's key file, with the file of its passphrase.
pub(crate) type ScriptedHolderKey = (PathBuf, PathBuf);

/// Pairs each key with its passphrase file. `remedy` tells the operator in which order to pass them.
pub(crate) fn pair_with_passphrases(
    keys: Vec<PathBuf>,
    files: &[PathBuf],
    remedy: &str,
) -> Result<Vec<ScriptedHolderKey>> {
    if keys.len() != files.len() {
        let what = format!(
            "{} and {} --passphrase-file do not match in number",
            pluralise(keys.len(), "key"),
            files.len()
        );
        return Err(usage(what).remedy_is(remedy));
    }
    Ok(keys.into_iter().zip(files.iter().cloned()).collect())
}

pub(crate) struct GuidedUnlock<'a> {
    pub(crate) instance: &'a Instance,
    pub(crate) socket: &'a OperatorSocketArgs,
    /// Whether `--remote-holders` is given.
    pub(crate) is_remote: bool,
    /// Empty unless a script unlocks.
    pub(crate) keys: &'a [ScriptedHolderKey],
    /// The files among which those holders' shares are.
    pub(crate) shares: Vec<PathBuf>,
    /// Set if this authority's log has begun anew, so that a script's holders must forget the old one.
    pub(crate) new_log: Option<AuthorityId>,
}

impl GuidedUnlock<'_> {
    /// Calls one holder after another, until there are enough.
    pub(crate) fn run(&self) -> Result {
        let request = by_email::request_file(&self.instance.name);
        loop {
            let status = self.socket.status()?;
            if status.state == AuthorityState::Unlocked {
                return remove_request(&request);
            }

            // `dta restore` has asked whether this machine may take the HSM.
            let unlock = DtaSubprocess::new("unlock --no-wait")?
                .switch("--confirmed", status.restored_from.is_some())
                .with("--socket", [self.socket.path()?]);

            let with_share =
                |one: &ScriptedHolderKey| Some((one.clone(), self.awaited_share(&status, &one.0)?));
            let is_temporary = status.set.holders == [temporary_holder::NAME];
            let scripted = self.keys.iter().find_map(with_share);
            if scripted.is_none() {
                by_email::ensure_real_holders(&status, &self.instance.name)?;
            }
            let unlock = match scripted {
                Some(((key, passphrase), share)) => {
                    self.forget_log(&key)?;
                    unlock
                        .with("--holder-key", [key])
                        .with("--passphrase-file", [passphrase])
                        .with("--share", [share])
                }
                // The operator need not repeat the flag while the request is out.
                None if self.is_remote || facts::exists(&request)? => {
                    by_email::unlock(self.socket, &request)?;
                    continue;
                }
                None if terminal_io::can_ask() => unlock,
                None => return Err(self.sealed_error(&status)),
            };

            // No person has to read what the temporary holder is shown.
            match is_temporary {
                true => unlock.output().map(drop)?,
                false => unlock.run()?,
            }
        }
    }

    fn forget_log(&self, key: &Path) -> Result {
        if let Some(authority) = self.new_log {
            let store = HolderCheckpointStore::for_key(key, None);
            let mut seen = store.load()?;
            if seen.forget_log(authority).is_some() {
                store.save(&seen)?;
            }
        }
        Ok(())
    }

    fn sealed_error(&self, status: &StatusReport) -> Error {
        let later = self.new_log.map(|_| {
            format!(
                ". Holders who have answered after a reshare or a change of HSMs that the backup lacks {}",
                ceremony::restore::MOVE_CHECKPOINT_FILES
            )
        });

        by_email::waiting_error(status, serde_json::json!({})).remedy_is(format!(
            "have holders run `dta unlock`, and run the same command again. If they are elsewhere, add \
             --remote-holders{}",
            later.unwrap_or_default()
        ))
    }

    /// The file with this holder's share, unless the authority has that share already.
    fn awaited_share(&self, status: &StatusReport, key: &Path) -> Option<&PathBuf> {
        let holder = key.file_stem()?.to_str()?;
        let index = status.set.holders.iter().position(|one| one == holder)? + 1;
        if status.accepted.iter().any(|share| share.holder == holder) {
            return None;
        }
        find_share_file(&self.shares, &status.set.id, index)
    }
}

/// The file whose name says that it has the share with this number, from 1, of that set.
pub(crate) fn find_share_file<'a>(
    files: &'a [PathBuf],
    set_id: &str,
    index: usize,
) -> Option<&'a PathBuf> {
    files.iter().find(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.parse().is_ok_and(|name: ShareFileName| {
            name.set_id.to_string() == set_id && usize::from(name.index.get()) == index
        })
    })
}
