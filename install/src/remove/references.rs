//! The paths that configuration files name. A file that another instance names must not move.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::conflict;
use base::files;
use base::text::MAX_FILE_LEN;
use cli_support::Instance;
use cli_support::instance_files::entries;
use operator_protocol::log_names::AUDIT_DIR;

use super::inventory::tunnel_config;

pub(super) struct PathReference {
    pub(super) file: PathBuf,
    /// Empty in the further lines of an array.
    pub(super) key: String,
    pub(super) path: PathBuf,
}

pub(super) fn ensure_unused_by_others(instance: &Instance, paths: &[PathBuf]) -> Result {
    for reference in of_others(instance) {
        // The log of an instance in `/var/lib/dta` itself looks like the state of one that is called `audit`.
        let used = match reference.key.as_str() {
            "state_dir" => reference.path.join(AUDIT_DIR),
            _ => reference.path.clone(),
        };
        if paths.iter().any(|path| is_within(&used, path)) {
            return Err(conflict(format!(
                "{} uses {}, which would move with {}",
                reference.file.display(),
                reference.path.display(),
                instance.name
            ))
            .remedy_is("remove that instance first, or change the path in its configuration"));
        }
    }
    Ok(())
}

pub(super) fn is_state_of_another(instance: &Instance, directory: &Path) -> bool {
    let mut others = of_others(instance).into_iter();
    others.any(|it| it.key == "state_dir" && resolve(&it.path) == directory)
}

pub(super) fn of_instance(instance: &Instance) -> Vec<PathReference> {
    let mut files = entries(&instance.config_dir());
    files.push(tunnel_config(instance));
    files.iter().flat_map(|file| in_file(file)).collect()
}

fn of_others(instance: &Instance) -> Vec<PathReference> {
    let mut others = Instance::candidates(&instance.root);
    others.retain(|other| other.name != instance.name);

    let files = others.iter().flat_map(|other| entries(&other.config_dir()));
    let files = files.filter(|file| *file != tunnel_config(instance));
    files.flat_map(|file| in_file(&file)).collect()
}

/// Every quoted text that looks like a path. This does not parse the file, so that a typing error in it hides no path.
fn in_file(file: &Path) -> Vec<PathReference> {
    let is_config = file
        .extension()
        .is_some_and(|it| it == "toml" || it == "env");
    if !is_config || !file.is_file() {
        return Vec::new();
    }
    let Ok(text) = files::read_text(file, MAX_FILE_LEN) else {
        return Vec::new();
    };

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
    found
}

/// Whether `path` would lead nowhere once `moved` is gone.
pub(super) fn is_within(path: &Path, moved: &Path) -> bool {
    let moved = location(moved);
    if resolve(path).starts_with(&moved) {
        return true;
    }

    // The path may pass through a link that moves.
    let mut links = path.ancestors().filter(|it| it.is_symlink());
    links.any(|link| location(link).starts_with(&moved))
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
