//! The last step of `dta restore --check`: a backup is of no use unless an HSM still has its seal key.

use base::error::{error_chain, refused};
use base::{Error, ExitKind, Result};
use ceremony::cli::spawn_hsm;
use ceremony::restore::{history_remedy, outdated_history_error};
use cli_support::Instance;
use hsm::{HsmClient, HsmError};
use quorum::HsmKey;

use super::dta::DtaRestore;
use crate::hsms::{CurrentHsm, HsmServiceConfig};

impl DtaRestore<'_> {
    /// Returns a seal key of the backup that its HSM has just used. Fails if none has, or if no HSM answers.
    pub(super) fn find_seal_key(&self) -> Result<HsmKey> {
        let manifest = self.manifest();
        let original = Instance::at(&self.instance.name, &self.restore.configuration.root);
        let mut destroyed = Vec::new();
        let mut failure = None;

        // Nobody has confirmed the backup's authority id, so no library is loaded from the root that it names.
        for (instance, may_start) in [(self.instance, true), (&original, false)] {
            for CurrentHsm { key, service } in CurrentHsm::all(instance, manifest, None) {
                let Some(service) = service else { continue };
                match has_seal_key(&service, &key, may_start) {
                    Ok(true) => return Ok(key),
                    Ok(false) => destroyed.push(key),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
        }

        Err(match destroyed.first() {
            Some(key) => self.missing_key_error(key),
            None => not_asked_error(failure),
        })
    }

    fn missing_key_error(&self, key: &HsmKey) -> Error {
        if self.history.is_some() {
            return outdated_history_error(self.manifest(), None);
        }

        let what = format!(
            "the token {} (serial {}) no longer has the seal key {}, so it cannot decrypt this backup",
            key.token_label, key.hsm, key.key_label
        );
        let mut remedy = format!(
            "use a later backup, or another HSM that has this key. After a reshare, {}",
            history_remedy(self.manifest(), None)
        );
        if self.backup.chain().current().domain.is_some() {
            remedy += ". Otherwise pass --new-hsm, for a recovery by the recovery quorum";
        }
        refused(what).remedy_is(remedy)
    }
}

/// Asks the running HSM process, or else a private one.
fn has_seal_key(service: &HsmServiceConfig, key: &HsmKey, may_start: bool) -> Result<bool> {
    let child;
    let client = match HsmClient::connect(service.socket()) {
        Err(HsmError::NotRunning { .. }) if may_start => {
            child = spawn_hsm(&service.file)?;
            child.client()
        }
        running => running?,
    };

    let token = client.token_info()?.id();
    if token.serial != key.hsm.as_str() {
        return Err(refused(format!(
            "the token {token} is not listed in the backup's manifest"
        )));
    }
    match client.check_seal_key(key.key_label.as_str()) {
        Ok(()) => Ok(true),
        Err(HsmError::KeyMissing { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn not_asked_error(failure: Option<Error>) -> Error {
    let why = failure.map_or_else(
        || "this machine has none of the D-TA's HSMs".to_owned(),
        |it| error_chain(&it),
    );
    let what =
        format!("the backup's files are intact, but no HSM could be asked for its seal key: {why}");
    Error::new(ExitKind::Hsm, what).remedy_is(
        "run this as root on the D-TA's machine, or practise a restore (docs/guide/operations/restore.md). To check \
         only the files, pass --without-hsm",
    )
}
