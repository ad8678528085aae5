//! Reads what `dta remove` has left up to 0.10.0, when it moved an instance's files into one folder.

use std::path::{Path, PathBuf};

use base::error::failed;
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use base::{Result, files};
use cli_support::Instance;
use cli_support::instance_files::entries;
use serde::Deserialize;

use super::{RemovalOutcome, start_commands};
use crate::backup::file_name;

const REMOVED_DIR: &str = "var/lib/dta-removed";
const RECORD_FILE: &str = "removal.json";
/// In a folder: the files that were not below `--root`. The rest of the folder has the layout of the root.
const OUTSIDE_DIR: &str = "outside";

/// The file `removal.json`.
#[derive(Deserialize)]
struct RemovalRecord {
    moved: Vec<PathBuf>,
    remains: Vec<String>,
}

/// The folder's name until its last file had arrived. A removal takes it over, by renaming it with the rest.
pub(super) fn unfinished_folder(instance: &Instance) -> PathBuf {
    let name = format!("{}.unfinished", instance.name);
    instance.root.join(REMOVED_DIR).join(name)
}

/// Such as `east.2027-01-04T172439Z`.
pub(super) fn latest_folder(instance: &Instance) -> Result<Option<PathBuf>> {
    let prefix = format!("{}.2", instance.name);
    let mut folders = entries(&instance.root.join(REMOVED_DIR))?.into_iter();
    Ok(folders.rfind(|folder| file_name(folder).starts_with(&prefix)))
}

pub(super) fn describe(instance: &Instance) -> Result<Option<RemovalOutcome>> {
    let Some(folder) = latest_folder(instance)? else {
        return Ok(None);
    };
    let file = folder.join(RECORD_FILE);
    let RemovalRecord { moved, remains } =
        serde_json::from_slice(&files::read(&file, MAX_FILE_LEN)?)
            .map_err(|error| failed(format!("{} is damaged: {error}", file.display())))?;

    let mut put_back = copy_commands(instance, &folder)?;
    put_back.extend(start_commands(
        instance,
        &Instance::at(&instance.name, &folder),
    ));
    Ok(Some(RemovalOutcome {
        name: instance.name.clone(),
        renamed: vec![folder.clone()],
        folder: Some(folder),
        moved,
        remains,
        put_back,
    }))
}

/// Unlike `cp -a`, tar can leave existing files and the modes of existing directories alone.
pub(super) fn copy_commands(instance: &Instance, folder: &Path) -> Result<Vec<String>> {
    let mut commands = Vec::new();
    for (from, to) in [
        (folder, &*instance.root),
        (&*folder.join(OUTSIDE_DIR), Path::new("/")),
    ] {
        let names = entries(from)?.into_iter().map(|path| file_name(&path));
        let names = names.filter(|name| !name.starts_with(RECORD_FILE) && name != OUTSIDE_DIR);
        let names = Vec::from_iter(names.map(|name| shell_quote(Path::new(&name))));
        if !names.is_empty() {
            commands.push(format!(
                "tar -cC {} -- {} | tar -xpkC {} --keep-directory-symlink",
                shell_quote(from),
                names.join(" "),
                shell_quote(to)
            ));
        }
    }
    Ok(commands)
}
