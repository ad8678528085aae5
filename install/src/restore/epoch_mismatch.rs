//! Detects a backup and an HSM that are from different times, and names the ways to restore that remain.

use base::Result;
use base::error::{error_chain, refused};
use ceremony::cli::backup::read_backup;
use ceremony::cli::spawn_hsm;
use ceremony::restore::{MOVE_CHECKPOINT_FILES, history_remedy};
use cli_support::ServerRole;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::terminal_io::print_wrapped;
use quorum::{Epoch, ManifestChain};
use state::SEAL_KEY_PREFIX;

use super::dta::DtaRestore;
use crate::backup::BackupSet;

impl DtaRestore<'_> {
    /// Refuses a backup from before a reshare or a change of HSMs, if the folder's newest backup or a running authority
    /// shows one. Today's HSM refuses such a backup too.
    pub(super) fn ensure_latest_manifest(&self) -> Result {
        let newest = self.backups_in_folder().pop();
        let in_folder = newest.and_then(|set| chain_of(&set));
        let socket = OperatorSocketArgs::from_path(self.instance.operator_socket());
        let running = manifest_chain(&socket).ok();

        let own = self.backup.chain();
        let restored =
            (self.history.as_ref()).map_or(own.manifests().len(), |it| it.manifests().count());
        let known = in_folder.into_iter().chain(running);
        let later = known.filter(|it| {
            it.authority_id() == own.authority_id() && it.manifests().len() > restored
        });

        let epoch = self.manifest().unlock.epoch();
        match later.map(|chain| epoch_of(&chain)).max() {
            None => Ok(()),
            Some(latest) if latest == epoch => {
                Err(refused("this backup was made before a change of HSMs").remedy_is(
                    "use a later backup. If there is none, pass --accept-older, which undoes that change",
                ))
            }
            Some(_) => Err(refused(format!(
                "this backup was made before a reshare. Decrypting it requires the newest key history, or an HSM \
                 that still has the seal key of epoch {epoch}"
            ))
            .remedy_is(format!(
                "use a later backup. Otherwise {}",
                history_remedy(self.manifest(), None)
            ))),
        }
    }

    pub(super) fn warn_of_later_manifest(&self) {
        if let Err(error) = self.ensure_latest_manifest() {
            print_wrapped("warning: ", &format!("{}.", error_chain(&error)));
            if !self.flags.accept_older {
                print_wrapped("  try: ", error.remedy().unwrap_or_default());
            }
        }
    }

    /// The remedy for a token that lacks the backup's seal key, and has that of an earlier backup in the folder.
    pub(super) fn earlier_backup_remedy(&self) -> Option<String> {
        if self.flags.new_hsm || self.history.is_some() {
            return None;
        }

        // The token has just accepted this PIN, so the login costs no attempt.
        let child = spawn_hsm(&self.hsm_instance().ok()?.config_file(ServerRole::Hsm)).ok()?;
        let labels = child.client().list_keys(SEAL_KEY_PREFIX).ok()?;
        let has_label = |name: &str| labels.iter().any(|label| label.as_str() == name);
        let is_on_token = |chain: &ManifestChain| {
            let mut keys = chain.current().hsm_keys.iter();
            keys.any(|key| has_label(key.key_label.as_str()))
        };

        let own = self.backup.chain();
        if is_on_token(own) {
            return None;
        }
        let (set, chain) = (self.backups_in_folder().into_iter().rev())
            .filter_map(|set| chain_of(&set).map(|chain| (set, chain)))
            .find(|(_, chain)| chain.authority_id() == own.authority_id() && is_on_token(chain))?;

        let name = set.state_file().file_name()?.display().to_string();
        let epoch = epoch_of(&chain);
        if epoch > epoch_of(own) {
            return Some(format!(
                "run the same command with --backup {name}; this HSM token has the seal key for that backup"
            ));
        }
        Some(format!(
            "this HSM token is from before a reshare. If no later backup of the HSM exists, run the same command \
             with --backup {name}, which is the newest backup that the token can decrypt. All later changes are \
             lost. The holders of epoch {epoch} bring their old shares, and {MOVE_CHECKPOINT_FILES}. Then reshare \
             again, because the shares of former holders become valid again (docs/guide/operations/restore.md)"
        ))
    }

    /// The folder's backups, oldest first.
    fn backups_in_folder(&self) -> Vec<BackupSet> {
        let folder = self.restore.source.folder.as_deref();
        folder.map_or_default(|folder| BackupSet::list(folder).unwrap_or_default())
    }
}

fn chain_of(set: &BackupSet) -> Option<ManifestChain> {
    Some(read_backup(&set.state_file()).ok()?.chain().clone())
}

fn epoch_of(chain: &ManifestChain) -> Epoch {
    chain.current().unlock.epoch()
}
