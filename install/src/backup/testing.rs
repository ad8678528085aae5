//! Fills a backup folder without an authority or a verifier.

use std::fs;
use std::path::Path;

use base::{Hash, Hex};
use cli_support::{Instance, InstanceKind};
use operator_protocol::operator::INDEX_PURPOSE;
use state::backup::StateBackup;

use super::{
    BackupSet, ConfigBackup, LoginKeys, complete_dta_set, complete_login_set, recovery_key,
};

pub(crate) fn add_dta_set(instance: &Instance, state: &[u8], state_dir: &Path) -> BackupSet {
    let set = next_set(instance, InstanceKind::Dta);
    fs::write(set.state_file(), state).unwrap();

    let backup = StateBackup::parse(state).unwrap();
    let configuration = ConfigBackup::capture(instance, InstanceKind::Dta);
    complete_dta_set(&set, &backup, configuration, state_dir, sign_index).unwrap();
    set
}

fn sign_index(hash: Hash) -> Option<Hex<64>> {
    let Ok(signature) = crate::testing::sign_as_node(&INDEX_PURPOSE.frame(&hash.0));
    Some(Hex(signature.try_into().unwrap()))
}

/// Changes a D-TA's backed-up configuration, and signs it or not.
pub(crate) fn edit_configuration(set: &BackupSet, old: &str, new: &str, is_signed: bool) {
    let text = fs::read_to_string(set.config_file())
        .unwrap()
        .replace(old, new);
    fs::write(set.config_file(), &text).unwrap();

    let mut index = set.read_index().unwrap().unwrap().index;
    index.config = Some(base::sha256(text.as_bytes()));
    let text = index.to_text(|hash| sign_index(hash).filter(|_| is_signed));
    fs::write(set.index_file(), text).unwrap();
}

/// The database is only the beginning of one.
pub(crate) fn add_login_set(instance: &Instance) -> BackupSet {
    let set = next_set(instance, InstanceKind::Login);
    let keys = LoginKeys::read(instance).unwrap();
    recovery_key::create_file(keys.recipient.as_ref(), &set.state_file(), |out| {
        Ok(out.write_all(b"SQLite format 3"))
    })
    .unwrap();

    let configuration = ConfigBackup::capture(instance, InstanceKind::Login);
    complete_login_set(keys, &set, configuration).unwrap();
    set
}

fn next_set(instance: &Instance, kind: InstanceKind) -> BackupSet {
    let folder = instance.backup_folder(kind);
    fs::create_dir_all(&folder).unwrap();
    BackupSet::next(&folder, kind).unwrap()
}
