//! Finds the files that belong to an instance by their names: those at its default paths, and those of its units.
//!
//! A directory that the configuration names, or that a link or a mount leads to, may hold anything else.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::conflict;
use base::files::low_level::parent_directory;
use base::time::{Timestamp, unix_seconds};
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind, REMOVED_INFIX};

use super::{moved_instance, references};
use crate::backup::mount::{MOUNT_TABLE, Mount};
use crate::backup::{file_name, has_extension, is_unit_of};

/// In `/etc/dta`: the directory that all tunnels share.
const TUNNELS_DIR: &str = "tunnels";
/// Where systemd or an operator puts a unit's own files. The package's templates are elsewhere.
const UNIT_DIRS: [&str; 4] = [
    "var/lib/systemd/timers",
    "run/systemd/system",
    "etc/systemd/system.control",
    "etc/systemd/system",
];
/// The parents of the directories that the units for optional jobs have.
const JOB_DIRS: [&str; 5] = [
    "var/lib/dta-export",
    "var/lib/dta-follow",
    "var/lib/dta-sync",
    "var/lib/dta-tunnel",
    "run/dta-copy",
];

pub(super) struct Inventory {
    /// What a removal renames, in that order. Set-up's drop-ins come last, so they show that a removal is unfinished.
    pub(super) in_place: Vec<PathBuf>,
    /// The directories with a mount at or below them. What is mounted may be anybody's, such as the off-site backups.
    pub(super) mounted: Vec<PathBuf>,
    /// The original paths that each earlier removal has renamed, by its suffix. The latest comes last.
    pub(super) removals: BTreeMap<String, Vec<PathBuf>>,
}

impl Inventory {
    pub(super) fn take(instance: &Instance) -> Result<Self> {
        let mut removals = BTreeMap::new();
        for path in default_paths(instance) {
            let own = file_name(&path);
            add_entries(&mut removals, parent_directory(&path), |name| name == own)?;
        }
        for directory in unit_directories(instance)? {
            add_entries(&mut removals, &directory, |name| {
                is_unit_file(name, instance)
            })?;
        }

        let mut present = removals.remove("").unwrap_or_default();
        if instance.name == TUNNELS_DIR && instance.kind().is_none() {
            present.retain(|path| *path != instance.config_dir());
        }

        // Unlike a comparison of devices, the table shows bind mounts too.
        let mounts = Mount::list(Path::new(MOUNT_TABLE))?;
        let (mounted, in_place): (Vec<_>, _) = present.into_iter().partition(|path| {
            let location = references::location(path);
            mounts
                .iter()
                .any(|mount| mount.target.starts_with(&location))
        });
        Ok(Self {
            in_place,
            mounted,
            removals,
        })
    }

    /// Refuses an instance that would keep its configuration, and lose the rest.
    pub(super) fn ensure_removable(&self, instance: &Instance) -> Result {
        if self.mounted.contains(&instance.config_dir()) {
            return Err(conflict(format!(
                "a file system is mounted at or below {}",
                instance.config_dir().display()
            ))
            .remedy_is("unmount it, and run the same command again. For a container, remove its volumes instead"));
        }
        references::ensure_unused_by_others(instance, &self.in_place)
    }

    pub(super) fn all_present(&self) -> Vec<PathBuf> {
        [&self.in_place[..], &self.mounted].concat()
    }

    /// Such as `.removed-2027-01-04T172439Z.old`. A killed removal goes on with its own suffix.
    pub(super) fn next_suffix(&self) -> String {
        if let Some((suffix, renamed)) = self.removals.last_key_value()
            && !self.in_place.iter().any(|path| renamed.contains(path))
        {
            return suffix.clone();
        }

        // systemd skips a file that ends in `.old` without a warning.
        let mut suffixes = (unix_seconds()..).map(|seconds| {
            let time = Timestamp::from_unix_millis(seconds.saturating_mul(1_000)).to_string();
            format!("{REMOVED_INFIX}{}Z.old", time[..19].replace(':', ""))
        });
        let free = suffixes.find(|suffix| !self.removals.contains_key(suffix));
        free.expect("some second is free")
    }
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    path.with_file_name(file_name(path) + suffix)
}

pub(super) fn tunnel_config(instance: &Instance) -> PathBuf {
    Instance::at(TUNNELS_DIR, &instance.root).etc(&format!("{}.toml", instance.name))
}

/// The configuration comes first.
fn default_paths(instance: &Instance) -> Vec<PathBuf> {
    let mut paths = vec![
        instance.config_dir(),
        tunnel_config(instance),
        instance.softhsm_dir(),
        instance.default_anchor_dir(),
    ];
    paths.extend(JOB_DIRS.map(|parent| instance.root.join(parent).join(&instance.name)));
    for kind in InstanceKind::ALL {
        paths.push(instance.socket_dir(kind));
        paths.push(instance.backup_folder(kind));
        paths.push(instance.default_state_dir(kind));
    }
    paths.push(moved_instance::unfinished_folder(instance));
    paths
}

/// Adds each entry whose original name `is_own`, under the suffix that a removal has given it.
fn add_entries(
    by_suffix: &mut BTreeMap<String, Vec<PathBuf>>,
    directory: &Path,
    is_own: impl Fn(&str) -> bool,
) -> Result {
    for entry in entries(directory)? {
        let name = file_name(&entry);
        let (original, suffix) = name.split_at(name.find(REMOVED_INFIX).unwrap_or(name.len()));
        if is_own(original) {
            let paths = by_suffix.entry(suffix.to_owned()).or_default();
            paths.push(directory.join(original));
        }
    }
    Ok(())
}

/// The directories whose links enable units, and then [`UNIT_DIRS`].
fn unit_directories(instance: &Instance) -> Result<Vec<PathBuf>> {
    let tops = UNIT_DIRS.map(|directory| instance.root.join(directory));
    let mut directories = Vec::new();
    for top in &tops {
        directories.extend(entries(top)?);
    }

    directories.retain(|path| {
        has_extension(path, &["wants", "requires"]) && !is_unit_file(&file_name(path), instance)
    });
    directories.extend(tops);
    Ok(directories)
}

/// Whether this is a link that enables or masks one of the instance's units, its directory, or a timer's stamp.
fn is_unit_file(name: &str, instance: &Instance) -> bool {
    let unit = match name.rsplit_once('.') {
        Some((unit, "d" | "wants" | "requires")) => unit,
        _ => name.strip_prefix("stamp-").unwrap_or(name),
    };
    is_unit_of(unit, &instance.name)
}
