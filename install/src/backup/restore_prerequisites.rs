//! What a restore needs besides the backup folder, and the operator's record that a copy of each item is kept
//! elsewhere.
//!
//! The folder takes none of these things, because its copies are kept for years. Dismissed holders would find their
//! destroyed seal key there, beside the state that it opens.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{failed, refused};
use base::files;
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use ceremony::cli::backup::read_backup;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole};
use operator_protocol::operator::StatusReport;
use quorum::Manifest;
use server_support::backup_stamps::BackupStampFile;

use super::capture::{hsm_files, real_path};
use super::{BackupSet, ConfigBackup, MAX_CONFIGURATION_LEN, lock_folder, recovery_key};
use crate::hsms::{CurrentHsm, HsmServiceConfig};
use crate::steps::dta_command;
use crate::writing::write_public;

/// In a D-TA's folder: the [`RestorePrerequisite::record_line`] of each item that the operator has kept.
pub(super) const RECORD_FILE: &str = "kept";

/// One thing that a D-TA's restore needs, and that its backups lack.
pub(crate) struct RestorePrerequisite {
    /// What `--kept` calls the item.
    name: String,
    pub(crate) description: String,
    /// Changes when a kept copy stops being enough. It is no hash of a file, since a PIN could be guessed from that.
    version: String,
    /// Whether the recovery quorum needs the item too, for a recovery on another HSM.
    is_needed_in_recovery: bool,
}

impl RestorePrerequisite {
    fn record_line(&self) -> String {
        format!("{} {:?}", self.version, self.name)
    }
}

/// All that one D-TA's operator must keep.
pub(crate) struct RestorePrerequisites {
    pub(crate) manifest: Manifest,
    /// `None` if the authority does not answer.
    pub(crate) status: Option<StatusReport>,
    pub(crate) hsms: Vec<CurrentHsm>,
    items: Vec<RestorePrerequisite>,
    recorded: BTreeSet<String>,
}

impl RestorePrerequisites {
    /// Builds the list. Uses the last backup's manifest if the authority does not answer, and returns `None` if there
    /// is no backup either.
    pub(crate) fn load(instance: &Instance) -> Option<Self> {
        let folder = instance.backup_folder(InstanceKind::Dta);
        let socket = OperatorSocketArgs::from_path(instance.operator_socket());
        let status = socket.status().ok();
        let manifest = if status.is_some() {
            manifest_chain(&socket).ok()?.current().clone()
        } else {
            let set = BackupSet::from_stamp(BackupStampFile::LastBackup, &folder)?;
            let backup = read_backup(&set.state_file()).ok()?;
            backup.chain().current().clone()
        };

        let hsms = CurrentHsm::all(instance, &manifest, status.as_ref());
        Some(Self {
            items: list_items(instance, &manifest, &hsms),
            hsms,
            recorded: read_record(&folder),
            manifest,
            status,
        })
    }

    /// Whether the recovery quorum has proved that it can do without the HSM and its PIN.
    pub(crate) fn has_drilled_domain_set(&self) -> bool {
        let mut drills = self.status.iter().flat_map(|status| &status.drills);
        drills.any(|drill| drill.kind == "domain" && drill.last.is_some())
    }

    /// Whether every HSM is SoftHSM2.
    pub(crate) fn is_trial(&self) -> bool {
        self.hsms.iter().all(CurrentHsm::is_softhsm)
    }

    /// The D-TA's only HSM, if neither a backup of it nor a recovery quorum can make up for its loss.
    pub(crate) fn irreplaceable_hsm(&self) -> Option<&CurrentHsm> {
        match &self.hsms[..] {
            [only] if !only.can_be_backed_up() && self.manifest.domain.is_none() => Some(only),
            _ => None,
        }
    }

    /// The items that the D-TA depends on, and of which no current copy is recorded.
    pub(crate) fn missing(&self) -> Vec<&RestorePrerequisite> {
        self.items
            .iter()
            .filter(|item| item.is_needed_in_recovery || !self.has_drilled_domain_set())
            .filter(|item| !self.recorded.contains(&item.record_line()))
            .collect()
    }
}

fn list_items(
    instance: &Instance,
    manifest: &Manifest,
    hsms: &[CurrentHsm],
) -> Vec<RestorePrerequisite> {
    // The items of the instance's own HSM have plain names, which a switch of HSMs does not change. Once that HSM is
    // removed, the active one inherits them.
    let is_own = |hsm: &CurrentHsm| {
        let mut service = hsm.service.iter();
        service.any(|service| service.file == instance.config_file(ServerRole::Hsm))
    };
    let plain = hsms.iter().position(is_own).unwrap_or(0);

    let mut items = Vec::new();
    for (at, hsm) in hsms.iter().enumerate() {
        let suffix = if at == plain {
            String::new()
        } else {
            format!("@{}", hsm.key.hsm)
        };
        items.extend(seal_key_and_pin(manifest, hsm, &suffix));
    }

    let services = Vec::from_iter(hsms.iter().filter_map(|hsm| hsm.service.as_ref()));
    let pin_files = Vec::from_iter(
        services
            .iter()
            .filter_map(|it| Some(real_path(&it.pin_file()?))),
    );
    for file in files_not_backed_up(instance, &services) {
        if !pin_files.contains(&real_path(&file)) {
            let name = file.strip_prefix(instance.config_dir()).unwrap_or(&file);
            items.push(RestorePrerequisite {
                name: name.display().to_string(),
                description: format!("{}, which is not in the backups", file.display()),
                version: file_version(Some(&file)),
                is_needed_in_recovery: true,
            });
        }
    }

    items
}

/// The items of one HSM: its seal key, if that can be copied, and its PIN. Their names end with `suffix`.
fn seal_key_and_pin(
    manifest: &Manifest,
    hsm: &CurrentHsm,
    suffix: &str,
) -> Vec<RestorePrerequisite> {
    let service = hsm.service.as_ref();
    let pin_file = service.and_then(HsmServiceConfig::pin_file);
    let pin_version = file_version(pin_file.as_deref());

    let label = &hsm.key.key_label;
    let (seal_key, pin) = if manifest.hsm_keys.len() == 1 {
        (
            format!("the HSM's seal key {label}"),
            "the HSM's PIN".to_owned(),
        )
    } else {
        (
            format!("the seal key {label} of HSM {hsm}"),
            format!("the PIN of HSM {hsm}"),
        )
    };

    let seal_key = RestorePrerequisite {
        name: format!("{label}{suffix}"),
        description: match service.and_then(HsmServiceConfig::token_directory) {
            Some(tokens) => format!("{seal_key}, in the token's directory {}", tokens.display()),
            None => format!("{seal_key}, in a backup of the whole token"),
        },
        // A token's copy opens only with the PIN of its time, so a new PIN outdates it.
        version: format!("{}/{pin_version}", manifest.hash()),
        is_needed_in_recovery: false,
    };

    let pin = RestorePrerequisite {
        name: format!("pin{suffix}"),
        description: match &pin_file {
            Some(file) => format!("{pin}, in {}", file.display()),
            None => pin,
        },
        // A new HSM inherits the item's name, and without a file only its serial number shows that the PIN is another.
        version: match pin_file {
            Some(_) => pin_version,
            None => format!("@{}", hsm.key.hsm),
        },
        is_needed_in_recovery: false,
    };

    if hsm.can_be_backed_up() {
        vec![seal_key, pin]
    } else {
        vec![pin]
    }
}

/// The files for these HSMs that the last backup or the last copy does not hold.
///
/// Both count, since root's backup takes files that the nightly one cannot read.
fn files_not_backed_up(instance: &Instance, services: &[&HsmServiceConfig]) -> BTreeSet<PathBuf> {
    let read = |stamp| {
        let set = BackupSet::from_stamp(stamp, &instance.backup_folder(InstanceKind::Dta))?;
        let json = files::read(&set.config_file(), MAX_CONFIGURATION_LEN).ok()?;
        ConfigBackup::parse(&json).ok()
    };
    let backups = super::STAMP_FILES.map(read);

    let mut wanted = BTreeSet::from_iter(services.iter().flat_map(|it| hsm_files(it)));
    wanted.retain(|file| {
        backups.iter().flatten().any(|backup| {
            let mut held = backup.files.iter();
            held.all(|entry| real_path(&instance.root.join(&entry.path)) != real_path(file))
        })
    });
    wanted
}

fn file_version(file: Option<&Path>) -> String {
    match file.and_then(|file| file.metadata().ok()) {
        Some(metadata) => format!("{}.{:09}", metadata.mtime(), metadata.mtime_nsec()),
        None => "-".to_owned(),
    }
}

/// Reads the lines of the record. They are only compared: a damaged one matches no item, so the doctor asks again.
fn read_record(folder: &Path) -> BTreeSet<String> {
    let text = files::read_text(&folder.join(RECORD_FILE), MAX_FILE_LEN).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// The risk of an [irreplaceable HSM](RestorePrerequisites::irreplaceable_hsm), and its remedy.
pub(crate) fn no_backup_warning(hsm: &CurrentHsm) -> (String, String) {
    (
        format!("the HSM {hsm} cannot be backed up, and losing it would lose every master secret"),
        "add a recovery quorum in a reshare (docs/guide/ceremonies/reshare.md), or add a second HSM \
         (docs/reference/ceremonies/hsms.md)"
            .to_owned(),
    )
}

/// The command that records these items.
pub(crate) fn record_command(instance: &Instance, items: &[&RestorePrerequisite]) -> String {
    let mut command = dta_command("backup copied", instance);
    for item in items {
        command += &format!(" --kept {}", shell_quote(Path::new(&item.name)));
    }
    command
}

/// `dta backup copied --kept`. Records all of these items, or none.
pub(super) fn record(instance: &Instance, names: &[String]) -> Result {
    let list = RestorePrerequisites::load(instance).ok_or_else(|| {
        failed("cannot list the items needed to restore this D-TA: its authority is not responding, and no backup can be read")
            .remedy_is("start the authority, and run this as root")
    })?;

    let known = Vec::from_iter(list.items.iter().map(|item| item.name.as_str()));
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        let what = format!(
            "{unknown:?} is not on the list of items to keep off-site; nothing was recorded"
        );
        return Err(refused(what).remedy_is(format!("name one of: {}", known.join(", "))));
    }

    let folder = instance.backup_folder(InstanceKind::Dta);
    instance.run_as_user(InstanceKind::Dta.user(), || {
        let _lock = lock_folder(instance, InstanceKind::Dta)?;

        // Earlier lines stay, because a file that only root can read leaves the list until the next night.
        let mut lines = read_record(&folder);
        let named = list.items.iter().filter(|item| names.contains(&item.name));
        lines.extend(named.map(RestorePrerequisite::record_line));

        let text = String::from_iter(lines.into_iter().map(|line| line + "\n"));
        write_public(&folder.join(RECORD_FILE), text)
    })
}

/// Ends a ceremony's screen with all that a restore needs and that is not recorded as kept.
pub(crate) fn print_what_to_keep(instance: &Instance, kind: InstanceKind) {
    terminal_io::print_line("\nTo recover from the loss of this machine, keep these off-site:");
    let keep = |what: &str| print_wrapped("  - ", what);
    let folder = format!(
        "the folder {}, copied every night",
        instance.backup_folder(kind).display()
    );

    if kind == InstanceKind::Login {
        let file = recovery_key::secret_key_path(instance).map(|it| format!(" {}", it.display()));
        keep(&folder);
        return keep(&format!(
            "the recovery key{}, separate from the backups and not on this machine",
            file.unwrap_or_default()
        ));
    }

    let list = RestorePrerequisites::load(instance);
    let list = list.as_ref();
    let missing = list.map_or_default(RestorePrerequisites::missing);
    if list.map_or(instance.is_trial(), RestorePrerequisites::is_trial) {
        let token = if missing.is_empty() {
            ""
        } else {
            ", a new copy of the token with its PIN,"
        };
        return keep(&format!(
            "the folder {}{token} and the shares; `dta doctor` says how",
            instance.backup_folder(kind).display()
        ));
    }

    keep(&folder);
    for item in &missing {
        keep(&item.description);
    }
    keep("whatever else the vendor's library needs, such as its client certificate");
    keep("each holder's key and share, kept by that holder; only a drill verifies these copies");
    keep("the proxy's TLS key, unless you can get a new certificate from the same CA");

    if let Some(hsm) = list.and_then(RestorePrerequisites::irreplaceable_hsm) {
        let (what, remedy) = no_backup_warning(hsm);
        print_wrapped("warning: ", &format!("{what}. So {remedy}."));
    }

    if !missing.is_empty() {
        print_wrapped(
            "",
            "Have different people keep the HSM's backup and its PIN (docs/guide/operations/backup.md). Then record that you have done so:",
        );
        terminal_io::print_line(&format!("  {}", record_command(instance, &missing)));
    }
}
