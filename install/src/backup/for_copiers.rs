//! The right to read the backup folder, for the program that copies it.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;

use cli_support::{Instance, OFFSITE_BACKUP_USER};
use walkdir::WalkDir;

/// Lets the user who copies read everything at or below `path`. A file of another owner is left unchanged, and the
/// off-site copy then fails and names that file.
pub(super) fn grant_copiers_read(instance: &Instance, path: &Path) {
    if let Some((_, group)) = instance.account(OFFSITE_BACKUP_USER).unwrap_or_default() {
        grant_group_read(path, group);
    }
}

fn grant_group_read(path: &Path, group: u32) {
    let tree = WalkDir::new(path).follow_root_links(false);
    for entry in tree.contents_first(true).into_iter().flatten() {
        // Changing a link's mode would change its target, which may be outside the folder.
        let Some(found) = entry.metadata().ok().filter(|it| !it.is_symlink()) else {
            continue;
        };

        let mode = found.mode() & 0o777 | if found.is_dir() { 0o050 } else { 0o040 };
        if (found.gid(), found.mode() & 0o777) != (group, mode) {
            let _ = lchown(entry.path(), None, Some(group))
                .and_then(|()| fs::set_permissions(entry.path(), Permissions::from_mode(mode)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    #[test]
    fn the_copier_gets_no_access_through_a_link_in_the_folder() {
        let machine = TestMachine::new();
        let backup = machine.write("folder/backup", "");
        let secret = machine.write("elsewhere/secret", "");
        std::os::unix::fs::symlink(machine.path("elsewhere"), machine.path("folder/link")).unwrap();

        grant_group_read(&machine.path("folder"), backup.metadata().unwrap().gid());
        let modes = [backup, secret].map(|file| file.metadata().unwrap().mode() & 0o777);
        assert_eq!(modes, [0o640, 0o600]);
    }
}
