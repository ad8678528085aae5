//! The way back from a removal.

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use base::Result;
use base::paths::shell_quote;
use cli_support::Instance;
use cli_support::instance_files::{create_error, entries};
use rustix::process::geteuid;

use super::{OUTSIDE_DIR, RECORD_FILE, destination};
use crate::backup::file_name;

/// Gives each directory above the moved files the mode and owner of its original. A tool that copies the folder over
/// the root applies them to `/etc` and `/var`.
pub(super) fn copy_parent_modes(instance: &Instance, folder: &Path, moved: &[PathBuf]) -> Result {
    // The folder stands for the root, but is opened only if the directory above it keeps others out.
    let is_enclosed = folder
        .join("..")
        .metadata()
        .is_ok_and(|it| it.mode() & 0o077 == 0);

    for parent in moved.iter().flat_map(|path| path.ancestors().skip(1)) {
        let copy = destination(instance, folder, parent);
        let Ok(original) = parent.metadata() else {
            continue;
        };
        if !copy.symlink_metadata().is_ok_and(|it| it.is_dir()) || copy == folder && !is_enclosed {
            continue;
        }

        if geteuid().is_root() {
            lchown(&copy, Some(original.uid()), Some(original.gid()))
                .map_err(create_error(&copy))?;
        }
        fs::set_permissions(&copy, original.permissions()).map_err(create_error(&copy))?;
    }
    Ok(())
}

/// The shell commands that return the files in `folder` to their places, and start the instance.
pub(super) fn commands(instance: &Instance, folder: &Path) -> Result<Vec<String>> {
    let mut commands = Vec::from_iter(copy_command(folder, &instance.root)?);
    commands.extend(copy_command(&folder.join(OUTSIDE_DIR), Path::new("/"))?);

    if instance.has_systemd() {
        commands.push("systemctl daemon-reload".to_owned());
        let kind = Instance::at(&instance.name, folder).kind();
        commands.extend(
            kind.map(|kind| format!("systemctl start {}", kind.systemd_target(&instance.name))),
        );
    }
    Ok(commands)
}

/// Unlike `cp -a`, tar can leave existing files and directories alone, such as those of a new instance of this name.
fn copy_command(from: &Path, to: &Path) -> Result<Option<String>> {
    let names = entries(from)?.into_iter().map(|path| file_name(&path));
    let names = names.filter(|name| name != RECORD_FILE && name != OUTSIDE_DIR);
    let names = Vec::from_iter(names.map(|name| shell_quote(Path::new(&name))));

    Ok((!names.is_empty()).then(|| {
        format!(
            "tar -cC {} -- {} | tar -xpkC {} --keep-directory-symlink",
            shell_quote(from),
            names.join(" "),
            shell_quote(to)
        )
    }))
}
