//! The paths that configuration files name. A file that another instance names must keep its name.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::conflict;
use base::files;
use base::text::MAX_FILE_LEN;
use cli_support::Instance;
use cli_support::instance_files::entries;
use operator_protocol::log_names::AUDIT_DIR;

use super::cannot_look;
use super::inventory::tunnel_config;
use crate::backup::has_extension;

pub(super) struct PathReference {
    pub(super) file: PathBuf,
    /// Empty in the further lines of an array.
    pub(super) key: String,
    pub(super) path: PathBuf,
}

pub(super) fn ensure_unused_by_others(instance: &Instance, paths: &[PathBuf]) -> Result {
    if paths.is_empty() {
        return Ok(());
    }

    for reference in of_others(instance)? {
        // The log of an instance in `/var/lib/dta` itself looks like the state of one that is called `audit`.
        let used = match reference.key.as_str() {
            "state_dir" => reference.path.join(AUDIT_DIR),
            _ => reference.path.clone(),
        };
        if paths.iter().any(|path| is_within(&used, path)) {
            return Err(conflict(format!(
                "{} uses {}, which would be renamed with {}",
                reference.file.display(),
                reference.path.display(),
                instance.name
            ))
            .remedy_is("remove that instance first, or change the path in its configuration"));
        }
    }
    Ok(())
}

fn of_others(instance: &Instance) -> Result<Vec<PathReference>> {
    let mut found = Vec::new();
    for other in Instance::candidates(&instance.root)? {
        if other.name == instance.name {
            continue;
        }
        for file in entries(&other.config_dir())? {
            if file != tunnel_config(instance) {
                found.extend(in_file(&file)?);
            }
        }
    }
    Ok(found)
}

/// Every quoted text that looks like a path. This does not parse the file, so that a typing error in it hides no path.
pub(super) fn in_file(file: &Path) -> Result<Vec<PathReference>> {
    if !has_extension(file, &["toml", "env"]) {
        return Ok(Vec::new());
    }
    // A broken link names nothing.
    if !files::exists(file).map_err(|error| cannot_look(file, error))? {
        return Ok(Vec::new());
    }
    let text = files::read_text(file, MAX_FILE_LEN).map_err(|error| cannot_look(file, error))?;

    let mut found = Vec::new();
    for line in text.lines().filter(|it| !it.trim_start().starts_with('#')) {
        let key = line.split_once('=').map_or("", |(key, _)| key.trim());
        let quoted = line.split(['"', '\'']).skip(1).step_by(2);
        for value in quoted.filter(|value| value.contains(['/', '.'])) {
            found.push(PathReference {
                file: file.to_owned(),
                key: key.to_owned(),
                path: file.with_file_name("").join(value),
            });
        }
    }
    Ok(found)
}

/// Whether `path` would lead nowhere once `moved` is gone.
pub(super) fn is_within(path: &Path, moved: &Path) -> bool {
    let moved = location(moved);
    // The path may pass through a link that is renamed.
    resolve(path).starts_with(&moved) || path.ancestors().any(|it| location(it).starts_with(&moved))
}

/// Where `path` itself is. A link in its last component is not followed.
pub(super) fn location(path: &Path) -> PathBuf {
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) => resolve(parent).join(name),
        None => path.to_owned(),
    }
}

/// Follows the links in as much of `path` as exists. A socket exists only while its process runs.
fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| location(path))
}
