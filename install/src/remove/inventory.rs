//! Finds the files that belong to an instance.
//!
//! A directory at its default path is the instance's by its name. A directory that the configuration names, or that a
//! link or a mount leads to, may hold anything else, so only the entries that the instance writes there are taken.

use std::fs;
use std::path::{Path, PathBuf};

use audit::files::CHECKPOINT;
use base::Result;
use base::error::conflict;
use ceremony::cli::STATE_ENTRIES;

use cli_support::{Instance, InstanceKind, ServerRole};
use login_server::verifier::database;
use operator_protocol::log_names::AUDIT_DIR;

use super::{cannot_look, exists, references, try_entries};
use crate::backup::{self, VKEY_FILE, file_name, is_unit_of, origin_in, real_path, recovery_key};
use crate::login_selector::REQUEST_FILE;
use crate::{restore, systemd_units};

/// In `/etc/dta`: the directory that all tunnels share.
pub(super) const TUNNELS_DIR: &str = "tunnels";
/// Where an operator or systemd puts a unit's own files. The package's templates are elsewhere.
const UNIT_DIRS: [&str; 3] = [
    "etc/systemd/system",
    "etc/systemd/system.control",
    "run/systemd/system",
];
/// The parents of the directories that the units for optional jobs have.
const JOB_DIRS: [&str; 5] = [
    "var/lib/dta-export",
    "var/lib/dta-follow",
    "var/lib/dta-sync",
    "var/lib/dta-tunnel",
    "run/dta-copy",
];

const MOUNT_TABLE: &str = "/proc/self/mounts";

/// Whether an entry of a directory is the instance's.
type IsOwn<'a> = &'a dyn Fn(&Path) -> bool;

#[derive(Default)]
pub(super) struct Inventory {
    /// The units' files come first, so that a reboot during the removal starts nothing.
    pub(super) paths: Vec<PathBuf>,
    /// The directories that stay, each in a sentence.
    pub(super) remains: Vec<String>,
}

impl Inventory {
    pub(super) fn take(instance: &Instance) -> Result<Self> {
        let mut found = Self {
            paths: unit_files(instance)?,
            remains: Vec::new(),
        };

        for kind in InstanceKind::ALL {
            let state = instance.default_state_dir(kind);
            found.add_default_directory(instance, state, &|it| is_state_entry(kind, it))?;
            let folder = instance.backup_folder(kind);
            found.add_default_directory(instance, folder, &|it| {
                backup::is_folder_entry(&file_name(it))
            })?;
            let is_socket = |path: &Path| path.extension().is_some_and(|it| it == "sock");
            found.add_default_directory(instance, instance.socket_dir(kind), &is_socket)?;
        }

        let origin = log_origin(instance);
        let anchors = instance.default_anchor_dir();
        found
            .add_default_directory(instance, anchors, &|it| is_anchor_of(origin.as_deref(), it))?;
        let is_token = |path: &Path| path.join("token.object").exists();
        found.add_default_directory(instance, instance.softhsm_dir(), &is_token)?;

        // The operator's own programs may write anything to these.
        for parent in JOB_DIRS {
            let directory = instance.root.join(parent).join(&instance.name);
            found.add_default_directory(instance, directory, &|_| false)?;
        }
        if instance.name != TUNNELS_DIR || instance.kind().is_some() {
            let named = references::of_instance(instance);
            let is_named = |path: &Path| {
                named
                    .iter()
                    .any(|it| references::location(&it.path) == path)
            };
            // A volume at this path is how a container gets its configuration.
            let is_own = |path: &Path| {
                !instance.config_dir().is_symlink() || is_named(path) || is_config_file(path)
            };
            found.add_default_directory(instance, instance.config_dir(), &is_own)?;
        }

        let has_dta_state = found.add_configured_state(instance, InstanceKind::Dta)?;
        found.add_configured_state(instance, InstanceKind::Login)?;
        if let Some(directory) = anchor_dir(instance).map(|it| real_path(&it))
            && !found.covers(&directory)
        {
            // Several logs may share an `anchor_dir`.
            let origin = origin.as_deref().filter(|_| has_dta_state);
            found.add_entries(&directory, &|it| is_anchor_of(origin, it))?;
        }

        let tunnel = tunnel_config(instance);
        found.paths.extend(exists(&tunnel).then_some(tunnel));
        Ok(found)
    }

    /// Adds a directory at its default path, which may be a link or a mount point.
    fn add_default_directory(
        &mut self,
        instance: &Instance,
        directory: PathBuf,
        is_own: IsOwn<'_>,
    ) -> Result {
        let target = real_path(&directory);
        let is_link = directory.is_symlink();

        // A link may lead to a whole disk, or to a directory that several instances use.
        let is_dedicated =
            file_name(&target) == instance.name && target.starts_with(real_path(&instance.root));
        if target.is_dir() && is_link && !is_dedicated {
            self.remains.push(format!(
                "The directory {}, to which {} was a link. It may hold files of others.",
                target.display(),
                directory.display()
            ));
        } else if target.is_dir() && mount_points(Path::new(MOUNT_TABLE))?.contains(&target) {
            if self.add_entries(&target, is_own)? {
                self.remains
                    .push(format!("The empty mount point {}.", target.display()));
            }
        } else if target.is_dir() && !is_link {
            self.paths.push(directory.clone());
        } else if target.is_dir() && self.add_entries(&target, is_own)? {
            self.paths.push(target);
        }

        self.paths.extend(is_link.then_some(directory));
        Ok(())
    }

    /// Adds the state in `state_dir`. Returns false if that state may be another instance's.
    fn add_configured_state(&mut self, instance: &Instance, kind: InstanceKind) -> Result<bool> {
        let Some(configured) = known_path(instance, kind.role(), "state_dir") else {
            return Ok(true);
        };
        let directory = real_path(&configured);
        if self.covers(&directory) {
            return Ok(true);
        }

        // A configuration that was copied from another instance, or from another root, still names the original's state.
        let shown = directory.display();
        if !directory.starts_with(real_path(&instance.root))
            || references::is_state_of_another(instance, &directory)?
        {
            self.remains.push(format!(
                "The state in {shown}, because it may belong to another instance."
            ));
            return Ok(false);
        }

        self.add_entries(&directory, &|it| is_state_entry(kind, it))?;
        Ok(true)
    }

    /// Adds the instance's entries of a directory. Returns whether nothing else is there.
    fn add_entries(&mut self, directory: &Path, is_own: IsOwn<'_>) -> Result<bool> {
        let (own, others): (Vec<_>, Vec<_>) = try_entries(directory)?
            .into_iter()
            .partition(|path| is_own(path));
        self.paths.extend(own);

        let shown = directory.display();
        let remains = if !directory.exists() {
            format!("Any files in {shown}, which is missing. Its disk may not be mounted.")
        } else if others.iter().any(|path| !self.covers(path)) {
            format!("The other files in {shown}, which are not known to be this instance's.")
        } else {
            return Ok(true);
        };

        if !self.remains.contains(&remains) {
            self.remains.push(remains);
        }
        Ok(false)
    }

    fn covers(&self, path: &Path) -> bool {
        self.paths
            .iter()
            .any(|own| references::is_within(path, own))
    }
}

fn is_state_entry(kind: InstanceKind, path: &Path) -> bool {
    let name = &*file_name(path);
    match kind {
        InstanceKind::Dta => {
            STATE_ENTRIES.contains(&name)
                || [authority::KEY_VERSIONS_FILE, "off-site-waiver"].contains(&name)
                || restore::is_restore_entry(name)
        }
        InstanceKind::Login => database::is_state_entry(name),
    }
}

fn is_anchor_of(origin: Option<&str>, path: &Path) -> bool {
    origin.is_some_and(|origin| {
        file_name(path).starts_with(&format!("{}.", origin.replace('/', "-")))
    })
}

/// Whether set-up writes this file to an instance's directory, without naming it in the configuration.
fn is_config_file(path: &Path) -> bool {
    let of_login = [
        "verifier.toml",
        "portal.toml",
        "console.toml",
        REQUEST_FILE,
        recovery_key::PUBLIC_KEY_FILE,
    ];
    backup::is_dta_config_file(path) || of_login.contains(&&*file_name(path))
}

/// The links that enable the instance's units, its drop-ins and masks, and the stamps of its timers.
pub(super) fn unit_files(instance: &Instance) -> Result<Vec<PathBuf>> {
    let is_own = |unit: &str| is_unit_of(unit, &instance.name);
    let mut paths = Vec::new();
    for directory in UNIT_DIRS {
        paths.extend(try_entries(&instance.root.join(directory))?);
    }

    let mut links = Vec::new();
    let mut others = Vec::new();
    for path in paths {
        let name = file_name(&path);
        match name.rsplit_once('.') {
            Some((unit, "d" | "wants" | "requires")) if is_own(unit) => others.push(path),
            Some((_, "wants" | "requires")) => {
                links.extend(
                    try_entries(&path)?
                        .into_iter()
                        .filter(|it| is_own(&file_name(it))),
                );
            }
            _ if is_own(&name) => others.push(path),
            _ => {}
        }
    }

    let mut stamps = try_entries(&instance.root.join("var/lib/systemd/timers"))?;
    stamps.retain(|it| file_name(it).strip_prefix("stamp-").is_some_and(is_own));
    Ok([links, others, stamps].concat())
}

pub(super) fn tunnel_config(instance: &Instance) -> PathBuf {
    Instance::at(TUNNELS_DIR, &instance.root).etc(&format!("{}.toml", instance.name))
}

/// A damaged instance must be removable, so a file that cannot be read names no path. The removal reports such a file.
fn known_path(instance: &Instance, role: ServerRole, key: &str) -> Option<PathBuf> {
    instance.resolved_path(role, key).ok()?
}

/// `anchor_dir`. If the configuration is gone, set-up's drop-in still has it, in quotes.
fn anchor_dir(instance: &Instance) -> Option<PathBuf> {
    if let Some(configured) = known_path(instance, ServerRole::Authority, "anchor_dir") {
        return Some(configured);
    }

    let unit = instance.unit(ServerRole::Authority);
    let writable = systemd_units::values(&instance.root, &unit, "ReadWritePaths");
    let mut paths = writable.iter();
    paths.find_map(|it| Some(it.strip_prefix('"')?.strip_suffix('"')?.into()))
}

/// The name of the D-TA's log, `dta/AUTHORITY-ID`. `None` before the initial key ceremony.
pub(super) fn log_origin(instance: &Instance) -> Option<String> {
    let state_dir = known_path(instance, ServerRole::Authority, "state_dir")
        .unwrap_or_else(|| instance.default_state_dir(InstanceKind::Dta));

    // A follower has the key of somebody else's log under the same name.
    let key = instance
        .has_role(ServerRole::Authority)
        .then(|| instance.etc(VKEY_FILE));
    origin_in(&state_dir.join(AUDIT_DIR).join(CHECKPOINT)).or_else(|| origin_in(&key?))
}

/// Refuses a mount at or below one of `paths`. What is mounted there may be anybody's, such as the off-site backups.
pub(super) fn ensure_no_mount_within(paths: &[PathBuf]) -> Result {
    for mount in mount_points(Path::new(MOUNT_TABLE))? {
        if paths
            .iter()
            .any(|path| mount.starts_with(references::location(path)))
        {
            return Err(conflict(format!(
                "a file system is mounted at {}, among this instance's files",
                mount.display()
            ))
            .remedy_is("unmount it, and run the same command again"));
        }
    }
    Ok(())
}

/// Unlike a comparison of devices, this finds bind mounts too.
pub(super) fn mount_points(table: &Path) -> Result<Vec<PathBuf>> {
    let table = fs::read(table).map_err(|error| cannot_look(table, error))?;
    let table = String::from_utf8_lossy(&table);
    let fields = table.lines().filter_map(|line| line.split(' ').nth(1));

    // The backslash comes last, so that its replacement begins no further escape.
    let escapes = [
        ("\\040", " "),
        ("\\011", "\t"),
        ("\\012", "\n"),
        ("\\134", "\\"),
    ];
    let unescape = |field: &str| {
        escapes
            .iter()
            .fold(field.to_owned(), |it, (from, to)| it.replace(from, to))
    };
    Ok(fields.map(|it| unescape(it).into()).collect())
}
