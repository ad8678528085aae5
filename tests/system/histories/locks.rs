//! Decrypts backups in the test's own process, with the real HSMs and the holders' real files.
//!
//! A restore with the programs costs more than most steps, and a history has many backups. [`super::restore`] shows that
//! the programs succeed wherever this does.

use std::fs;
use std::path::{Path, PathBuf};

use hsm::{HsmCiphertext, HsmClient};
use operator_protocol::change::KeyHistoryFile;
use quorum::{EarlierKeys, Manifest, ManifestChain};
use state::backup::StateBackup;
use state::{SealContext, SealingKey, WrappedHsmSecret, unwrap_k_hsm};

use super::holders::Holders;

/// The two locks of one epoch, as a backup or a key history describes them.
pub(super) struct EpochLocks {
    pub(super) manifest: Manifest,
    /// It may end just before `manifest`.
    chain: ManifestChain,
    wraps: Vec<WrappedHsmSecret>,
    history: Option<(PathBuf, EarlierKeys)>,
}

impl EpochLocks {
    pub(super) fn of_backup(backup: &StateBackup) -> Self {
        Self {
            manifest: backup.chain().current().clone(),
            chain: backup.chain().clone(),
            wraps: backup.wraps().to_vec(),
            history: None,
        }
    }

    pub(super) fn of_history(path: &Path) -> Self {
        let file = KeyHistoryFile::from_armour(&fs::read(path).unwrap()).unwrap();
        let keys = file.manifest().hsm_keys.iter();
        let wraps = keys
            .zip(&file.history().wraps)
            .map(|(key, wrap)| WrappedHsmSecret {
                key: key.clone(),
                sealed: HsmCiphertext {
                    iv: wrap.iv.clone(),
                    ciphertext: wrap.ciphertext.clone(),
                },
            });

        Self {
            manifest: file.manifest().clone(),
            chain: file.chain().clone(),
            wraps: wraps.collect(),
            history: Some((path.to_owned(), file.history().earlier_keys.clone())),
        }
    }

    pub(super) fn history_file(&self) -> Option<&Path> {
        self.history.as_ref().map(|(path, _)| path.as_path())
    }

    /// The epoch's K, if this HSM and the shares in the directory `place` yield it.
    pub(super) fn open(
        &self,
        hsm: &HsmClient,
        holders: &Holders,
        place: &str,
    ) -> Option<SealingKey> {
        let serial = hsm.token_info().unwrap().serial;
        let wrap = self.wraps.iter().find(|it| it.key.hsm.as_str() == serial)?;
        let context = SealContext::new(self.chain.authority_id(), &self.manifest);
        let k_hsm = unwrap_k_hsm(hsm, wrap, &context, &self.manifest.check_value).ok()?;

        let secret = holders.combine(place, context.authority, &self.manifest.unlock)?;
        Some(SealingKey::derive(&k_hsm, &secret.k_quorum(&context.set_id), context).unwrap())
    }

    /// Whether `key`, which these locks have yielded, decrypts every master key of `backup`.
    pub(super) fn decrypts(&self, key: &SealingKey, backup: &StateBackup) -> bool {
        let its = backup.chain().current();
        if self.chain.manifests().iter().all(|it| it.manifest != *its) {
            return false;
        }

        let epoch = its.unlock.epoch();
        match &self.history {
            Some((_, earlier)) if epoch != self.manifest.unlock.epoch() => key
                .earlier_key(earlier, &self.chain, epoch)
                .is_ok_and(|key| backup.decrypt(&key).is_ok()),
            _ => backup.decrypt(key).is_ok(),
        }
    }
}
