//! What must hold after every step of a history.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use state::backup::StateBackup;

use super::history::History;
use super::holders::{DESTROYED, KEPT};
use super::locks::EpochLocks;

/// The result of the last check. Only a new backup needs checking while the inputs stay the same.
#[derive(Default)]
pub(super) struct CheckedBackups {
    /// The seal keys, the holders' files, and what the exemptions depend on.
    inputs: String,
    /// For each off-site backup, every way in which today's holders decrypt it.
    pub(super) ways: BTreeMap<String, Vec<WayToRestore>>,
}

#[derive(Clone, Debug)]
pub(super) struct WayToRestore {
    pub(super) hsm: String,
    pub(super) history: Option<PathBuf>,
}

impl History {
    pub(super) fn check(&mut self) {
        let inputs = self.check_inputs();
        if inputs != self.checked.inputs {
            self.check_that_former_holders_open_nothing();
            self.checked = CheckedBackups {
                inputs,
                ways: BTreeMap::new(),
            };
        }

        for (name, ways) in self.decrypt_unchecked_backups() {
            self.check_that_it_restores(&name, &ways);
            self.checked.ways.insert(name, ways);
        }
        self.check_that_reported_keys_are_off_site();
    }

    fn check_inputs(&self) -> String {
        let model = &self.model;
        let seal_keys = Vec::from_iter(model.hsms.iter().map(|hsm| self.live.seal_keys(hsm)));
        let files = [KEPT, DESTROYED].map(|place| {
            ["share", "history"].map(|extension| self.holders.files(place, extension))
        });
        let members = (self.member_hsms(), self.is_status_current);
        let reports = (model.reshared_to, &model.forgets, &model.hsms_in_history);
        format!("{seal_keys:?} {files:?} {members:?} {reports:?}")
    }

    /// The machine is lost now, and the operator's directory with it.
    fn decrypt_unchecked_backups(&self) -> BTreeMap<String, Vec<WayToRestore>> {
        let backups = self.destination.backups.iter();
        let unchecked =
            Vec::from_iter(backups.filter(|(name, _)| !self.checked.ways.contains_key(*name)));
        let mut ways = BTreeMap::from_iter(unchecked.iter().map(|it| (it.0.clone(), Vec::new())));
        if unchecked.is_empty() {
            return ways;
        }

        // A history may decrypt any backup. Without one, a backup has only its own wraps.
        let mut attempts = Vec::new();
        for file in self.holders.files(KEPT, "history") {
            attempts.push((EpochLocks::of_history(&file), unchecked.clone()));
        }
        for &(name, backup) in &unchecked {
            attempts.push((EpochLocks::of_backup(backup), vec![(name, backup)]));
        }

        for hsm in &self.model.hsms {
            let client = self.live.hsm(hsm);
            for (locks, backups) in &attempts {
                let Some(key) = locks.open(&client, &self.holders, KEPT) else {
                    continue;
                };
                for (name, _) in backups.iter().filter(|it| locks.decrypts(&key, it.1)) {
                    ways.get_mut(*name).unwrap().push(WayToRestore {
                        hsm: hsm.clone(),
                        history: locks.history_file().map(Into::into),
                    });
                }
            }
        }
        ways
    }

    /// Each of today's HSMs restores the backup, except as docs/specification/key-history.md lists. No history has a
    /// recovery or an undone change, so two exceptions are left.
    fn check_that_it_restores(&self, name: &str, ways: &[WayToRestore]) {
        let backup = &self.destination.backups[name];
        let mut owing = self.member_hsms();
        owing.retain(|hsm| !self.is_added_after(hsm, backup));

        let mut is_forgotten = false;
        let mut failing = Vec::new();
        for hsm in &owing {
            let restores = ways.iter().any(|way| way.hsm == *hsm);
            if self.has_forgotten(hsm, backup) {
                is_forgotten = true;
                assert!(!restores, "{name} was forgotten, but restores: {ways:?}");
            } else if !restores {
                failing.push(hsm);
            }
        }

        // After a kill, nobody knows which HSMs the D-TA has.
        assert!(
            (failing.is_empty() || !self.is_status_current) && (is_forgotten || !ways.is_empty()),
            "the off-site backup {name} of epoch {} does not restore with the HSMs {failing:?}",
            epoch_of(backup)
        );
    }

    fn is_added_after(&self, hsm: &str, backup: &StateBackup) -> bool {
        let mut listed = backup.chain().current().hsm_keys.iter();
        !self.model.hsms_in_history.iter().any(|name| name == hsm)
            && !listed.any(|key| key.token_label.as_str() == format!("dta-{hsm}"))
    }

    /// Whether the operator has asked to forget this backup, and that reshare has destroyed the seal key on this HSM.
    fn has_forgotten(&self, hsm: &str, backup: &StateBackup) -> bool {
        let mut ended = self.model.forgets.range(epoch_of(backup) + 1..);
        ended.any(|ended| self.live.seal_key_epochs(hsm).iter().all(|it| it > ended))
    }

    fn check_that_reported_keys_are_off_site(&self) {
        let mut commitments = BTreeSet::new();
        for backup in self.destination.backups.values() {
            let registry = backup.registry().unwrap();
            commitments.extend(registry.master_keys().map(|it| hex::encode(it.commitment)));
        }

        for customer in &self.model.copied {
            let section = &self.model.customers[customer];
            assert!(
                commitments.iter().any(|it| section.contains(it)),
                "the master key of {customer} was reported as copied, but no off-site backup has it"
            );
        }
    }

    /// Former holders have every backup and every history, and have destroyed no share. They need not use our program.
    fn check_that_former_holders_open_nothing(&self) {
        let histories = [KEPT, DESTROYED].map(|place| self.holders.files(place, "history"));
        let histories = histories.iter().flatten();
        let backups = self.destination.backups.values();
        let all_locks = Vec::from_iter(
            (histories.map(|file| EpochLocks::of_history(file)))
                .chain(backups.map(EpochLocks::of_backup)),
        );

        for hsm in self.member_hsms() {
            let epoch = self.model.reshared_to;
            let epochs = self.live.seal_key_epochs(&hsm);
            assert!(
                epochs.iter().all(|of_key| *of_key >= epoch),
                "the reshare to epoch {epoch} has reported success, but {hsm} has the seal keys of {epochs:?}"
            );

            let client = self.live.hsm(&hsm);
            for locks in &all_locks {
                assert!(
                    locks.open(&client, &self.holders, DESTROYED).is_none(),
                    "{hsm} and the shares that holders were told to destroy yield the K of set {}",
                    locks.manifest.unlock.set_id()
                );
            }
        }
    }
}

fn epoch_of(backup: &StateBackup) -> u64 {
    backup.chain().current().unlock.epoch().number().into()
}
