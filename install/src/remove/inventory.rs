//! Finds the files that belong to an instance.
//!
//! A directory at its default path is the instance's by its name. A directory that the configuration names may hold
//! anything else, so only the entries that the instance writes there are taken.

use std::fs;
use std::path::{Path, PathBuf};

use audit::files::CHECKPOINT;
use base::Result;
use base::error::{conflict, failed};
use base::files::low_level;
use ceremony::cli::STATE_ENTRIES;
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind};
use login_server::verifier::database::SEEN_DIR;
use operator_protocol::log_names::AUDIT_DIR;

use super::{exists, references};
use crate::backup::{VKEY_FILE, file_name, is_unit_of, origin_in, real_path};
use crate::systemd_units;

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
            paths: unit_files(instance),
            remains: Vec::new(),
        };

        let mut directories = Vec::new();
        for kind in InstanceKind::ALL {
            directories.push(instance.default_state_dir(kind));
            directories.push(instance.backup_folder(kind));
            directories.push(instance.socket_dir(kind));
        }
        directories.extend([instance.default_anchor_dir(), instance.softhsm_dir()]);
        directories.extend(JOB_DIRS.map(|it| instance.root.join(it).join(&instance.name)));
        if instance.name != TUNNELS_DIR || instance.kind().is_some() {
            directories.push(instance.config_dir());
        }
        for directory in directories {
            found.add_own_directory(instance, directory)?;
        }

        let has_dta_state = found.add_configured_state(instance, InstanceKind::Dta);
        found.add_configured_state(instance, InstanceKind::Login);
        found.add_anchor(instance, has_dta_state);

        let tunnel = tunnel_config(instance);
        found.paths.extend(exists(&tunnel).then_some(tunnel));
        Ok(found)
    }

    fn add_own_directory(&mut self, instance: &Instance, directory: PathBuf) -> Result {
        if !directory.is_symlink() {
            return self.add_directory(directory);
        }

        // The link may lead to a whole disk, or to a directory that several instances use.
        let target = real_path(&directory);
        if file_name(&target) == instance.name && target.starts_with(real_path(&instance.root)) {
            self.add_directory(target)?;
        } else if target.exists() {
            self.remains.push(format!(
                "The directory {}, to which {} was a link. It may hold files of others.",
                target.display(),
                directory.display()
            ));
        }
        self.paths.push(directory);
        Ok(())
    }

    fn add_directory(&mut self, directory: PathBuf) -> Result {
        if !directory.is_dir() {
            return Ok(());
        }
        if !mount_points().contains(&real_path(&directory)) {
            self.paths.push(directory);
            return Ok(());
        }

        let shown = directory.display();
        let inside = low_level::entries(&directory)
            .map_err(|error| failed(format!("cannot read {shown}: {error}")))?;
        self.paths.extend(inside);
        self.remains.push(format!("The empty mount point {shown}."));
        Ok(())
    }

    /// Adds the state in `state_dir`. Returns false if that state may be another instance's.
    fn add_configured_state(&mut self, instance: &Instance, kind: InstanceKind) -> bool {
        let Some(configured) = instance.setting(kind.role(), "state_dir").pop() else {
            return true;
        };
        let directory = real_path(&instance.etc(&configured));
        if self.covers(&directory) {
            return true;
        }

        // A configuration that was copied from another instance, or from another root, still names the original's state.
        let shown = directory.display();
        if !directory.starts_with(real_path(&instance.root))
            || references::is_state_of_another(instance, &directory)
        {
            self.remains.push(format!(
                "The state in {shown}, because it may belong to another instance."
            ));
            return false;
        }

        self.add_entries(&directory, |name| is_state_entry(kind, name));
        true
    }

    /// Adds this D-TA's checkpoints. Several logs may share an `anchor_dir`.
    fn add_anchor(&mut self, instance: &Instance, has_state: bool) {
        let Some(directory) = anchor_dir(instance).map(|it| real_path(&it)) else {
            return;
        };
        if self.covers(&directory) {
            return;
        }

        let origin = log_origin(instance).filter(|_| has_state);
        let prefix = origin.map(|origin| format!("{}.", origin.replace('/', "-")));
        self.add_entries(&directory, |name| {
            prefix.as_ref().is_some_and(|it| name.starts_with(it))
        });
    }

    fn add_entries(&mut self, directory: &Path, is_own: impl Fn(&str) -> bool) {
        let (own, others): (Vec<_>, Vec<_>) = entries(directory)
            .into_iter()
            .partition(|path| is_own(&file_name(path)));
        self.paths.extend(own);

        let shown = directory.display();
        if !directory.exists() {
            self.remains.push(format!(
                "Any files in {shown}, which is missing. Its disk may not be mounted."
            ));
        } else if others.iter().any(|path| !self.covers(path)) {
            self.remains.push(format!(
                "The other files in {shown}, which are not known to be this instance's."
            ));
        }
    }

    fn covers(&self, path: &Path) -> bool {
        self.paths
            .iter()
            .any(|own| references::is_within(path, own))
    }
}

fn is_state_entry(kind: InstanceKind, name: &str) -> bool {
    match kind {
        InstanceKind::Dta => {
            let replaced_at = name.strip_prefix("replaced-");
            STATE_ENTRIES.contains(&name) || replaced_at.is_some_and(|it| it.parse::<u64>().is_ok())
        }
        InstanceKind::Login => {
            [SEEN_DIR, "login.anchor", "login.applications"].contains(&name)
                || name.starts_with("login.db")
        }
    }
}

/// The links that enable the instance's units, its drop-ins and masks, and the stamps of its timers.
pub(super) fn unit_files(instance: &Instance) -> Vec<PathBuf> {
    let is_own = |unit: &str| is_unit_of(unit, &instance.name);
    let mut links = Vec::new();
    let mut others = Vec::new();
    for path in UNIT_DIRS
        .iter()
        .flat_map(|it| entries(&instance.root.join(it)))
    {
        let name = file_name(&path);
        match name.rsplit_once('.') {
            Some((unit, "d" | "wants" | "requires")) if is_own(unit) => others.push(path),
            Some((_, "wants" | "requires")) => {
                links.extend(
                    entries(&path)
                        .into_iter()
                        .filter(|it| is_own(&file_name(it))),
                );
            }
            _ if is_own(&name) => others.push(path),
            _ => {}
        }
    }

    let mut stamps = entries(&instance.root.join("var/lib/systemd/timers"));
    stamps.retain(|it| file_name(it).strip_prefix("stamp-").is_some_and(is_own));
    [links, others, stamps].concat()
}

pub(super) fn tunnel_config(instance: &Instance) -> PathBuf {
    Instance::at(TUNNELS_DIR, &instance.root).config_file(&instance.name)
}

/// `anchor_dir`. If the configuration is gone, set-up's drop-in still has it, in quotes.
fn anchor_dir(instance: &Instance) -> Option<PathBuf> {
    if let Some(configured) = instance.setting("authority", "anchor_dir").pop() {
        return Some(instance.etc(&configured));
    }

    let unit = instance.unit("authority");
    let writable = systemd_units::values(&instance.root, &unit, "ReadWritePaths");
    let mut paths = writable.iter();
    paths.find_map(|it| Some(it.strip_prefix('"')?.strip_suffix('"')?.into()))
}

/// The name of the D-TA's log, `dta/AUTHORITY-ID`. `None` before the initial key ceremony.
pub(super) fn log_origin(instance: &Instance) -> Option<String> {
    let state_dir = match instance.setting("authority", "state_dir").pop() {
        Some(configured) => instance.etc(&configured),
        None => instance.default_state_dir(InstanceKind::Dta),
    };

    // A follower has the key of somebody else's log under the same name.
    let key = instance
        .has_role("authority")
        .then(|| instance.etc(VKEY_FILE));
    origin_in(&state_dir.join(AUDIT_DIR).join(CHECKPOINT)).or_else(|| origin_in(&key?))
}

/// Refuses a mount at or below one of `paths`. What is mounted there may be anybody's, such as the off-site backups.
pub(super) fn ensure_no_mount_within(paths: &[PathBuf]) -> Result {
    for mount in mount_points() {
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
fn mount_points() -> Vec<PathBuf> {
    let table = fs::read("/proc/self/mounts").unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    let fields = table.lines().filter_map(|line| line.split(' ').nth(1));
    fields.map(|it| it.replace("\\040", " ").into()).collect()
}
