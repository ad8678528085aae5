//! Fills a backup folder without an authority or a verifier.

use std::fs;
use std::path::Path;

use cli_support::{Instance, InstanceKind};
use state::backup::StateBackup;

use super::{
    BackupScope, BackupSet, ConfigBackup, LoginKeys, complete_dta_set, finalise_configuration,
    recovery_key, write_stamp,
};

pub(crate) fn add_dta_set(instance: &Instance, state: &[u8], log: &Path) -> BackupSet {
    let (set, configuration) = begin_set(instance, InstanceKind::Dta, state);
    let backup = StateBackup::parse(state).unwrap();
    complete_dta_set(
        instance,
        &set,
        &backup,
        configuration,
        log,
        BackupScope::Full,
    )
    .unwrap();
    set
}

/// The login service must have a recovery key. The database is only the beginning of one.
pub(crate) fn add_login_set(instance: &Instance) -> BackupSet {
    let (set, configuration) = begin_set(instance, InstanceKind::Login, b"SQLite format 3");
    let keys = LoginKeys::read(instance).unwrap();

    let json = finalise_configuration(configuration, &set).unwrap();
    let encrypted = recovery_key::encrypt(&keys.recipient.unwrap(), &json).unwrap();
    fs::write(set.config_file(), encrypted).unwrap();
    write_stamp(&set, keys.state_digest.unwrap(), None).unwrap();
    set
}

fn begin_set(instance: &Instance, kind: InstanceKind, state: &[u8]) -> (BackupSet, ConfigBackup) {
    let folder = instance.backup_folder(kind);
    fs::create_dir_all(&folder).unwrap();

    let set = BackupSet::next(&folder, kind).unwrap();
    fs::write(set.state_file(), state).unwrap();
    (set, ConfigBackup::capture(instance, kind).unwrap())
}
