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
use base::files::{self, Privacy};
use base::paths::shell_word;
use base::text::LONGEST_FILE;
use ceremony::cli::backup::read_backup;
use cli_support::console::{self, print_wrapped};
use cli_support::socket::{SocketArgs, manifest_chain};
use cli_support::{Kind, Site};
use operator_protocol::operator::StatusReport;
use quorum::Manifest;
use server_support::backups::Stamp;

use super::capture::{files_for_the_hsm, real};
use super::{Configuration, LONGEST_CONFIGURATION, Set, lock_folder, recovery_key};
use crate::hsms::{CurrentHsm, HsmService};

/// In a D-TA's folder: the [`Item::line`] of each item that the operator has kept.
const RECORD: &str = "kept";

/// One thing that a D-TA's restore needs, and that its backups lack.
pub(crate) struct Item {
    /// What `--kept` calls the item.
    name: String,
    pub(crate) what: String,
    /// Changes when a kept copy stops being enough. It is no hash of a file, since a PIN could be guessed from that.
    version: String,
    need: Need,
}

/// When a restore depends on a copy of an item.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// The domain set needs the item too, for a recovery on another HSM.
    Always,
    WithoutDomainSet,
    /// No copy can exist. `--kept` still accepts the name, as releases up to 0.7.0 asked for it.
    Never,
}

impl Item {
    fn line(&self) -> String {
        format!("{} {:?}", self.version, self.name)
    }
}

/// All that one D-TA's operator must keep.
pub(crate) struct KeepList {
    pub(crate) manifest: Manifest,
    /// `None` if the authority does not answer.
    pub(crate) status: Option<StatusReport>,
    pub(crate) hsms: Vec<CurrentHsm>,
    items: Vec<Item>,
    recorded: BTreeSet<String>,
}

impl KeepList {
    /// Builds the list. Uses the last backup's manifest if the authority does not answer, and returns `None` if there
    /// is no backup either.
    pub(crate) fn of(site: &Site) -> Option<Self> {
        let folder = site.folder(Kind::Dta);
        let socket = SocketArgs::at(site.operator_socket());
        let status = socket.status().ok();
        let manifest = if status.is_some() {
            manifest_chain(&socket).ok()?.current().clone()
        } else {
            let backup = read_backup(&Set::stamped(Stamp::Made, &folder)?.state()).ok()?;
            backup.chain().current().clone()
        };

        let hsms = CurrentHsm::all(site, &manifest, status.as_ref());
        Some(Self {
            items: items(site, &manifest, &hsms),
            hsms,
            recorded: read_record(&folder),
            manifest,
            status,
        })
    }

    /// Whether the domain set has proved that it can do without the HSM and its PIN.
    pub(crate) fn has_drilled_domain_set(&self) -> bool {
        let mut drills = self.status.iter().flat_map(|status| &status.drills);
        drills.any(|drill| drill.kind == "domain" && drill.last.is_some())
    }

    /// Whether every HSM is SoftHSM2.
    pub(crate) fn is_trial(&self) -> bool {
        self.hsms.iter().all(CurrentHsm::is_softhsm)
    }

    /// The D-TA's only HSM, if neither a backup of it nor a domain set can make up for its loss.
    pub(crate) fn irreplaceable_hsm(&self) -> Option<&CurrentHsm> {
        match &self.hsms[..] {
            [only] if !only.can_be_backed_up() && self.manifest.domain.is_none() => Some(only),
            _ => None,
        }
    }

    /// The items that the D-TA depends on, and of which no current copy is recorded.
    pub(crate) fn missing(&self) -> Vec<&Item> {
        self.items
            .iter()
            .filter(|item| match item.need {
                Need::Always => true,
                Need::WithoutDomainSet => !self.has_drilled_domain_set(),
                Need::Never => false,
            })
            .filter(|item| !self.recorded.contains(&item.line()))
            .collect()
    }
}

fn items(site: &Site, manifest: &Manifest, hsms: &[CurrentHsm]) -> Vec<Item> {
    // The items of the instance's own HSM have plain names, which a switch of HSMs does not change. Once that HSM is
    // removed, the active one inherits them.
    let is_own = |hsm: &CurrentHsm| {
        let mut service = hsm.service.iter();
        service.any(|service| service.file == site.config("hsm"))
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
    let pin_files = Vec::from_iter(services.iter().filter_map(|it| Some(real(&it.pin_file()?))));
    for file in lacking_files(site, &services) {
        if !pin_files.contains(&real(&file)) {
            let name = file.strip_prefix(site.directory()).unwrap_or(&file);
            items.push(Item {
                name: name.display().to_string(),
                what: format!("{}, which the backups lack", file.display()),
                version: version_of(Some(&file)),
                need: Need::Always,
            });
        }
    }

    items
}

/// The two items of one HSM. Their names end with `suffix`.
fn seal_key_and_pin(manifest: &Manifest, hsm: &CurrentHsm, suffix: &str) -> [Item; 2] {
    let service = hsm.service.as_ref();
    let pin_file = service.and_then(HsmService::pin_file);
    let pin_version = version_of(pin_file.as_deref());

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

    let seal_key = Item {
        name: format!("{label}{suffix}"),
        what: match service.and_then(HsmService::token_directory) {
            Some(tokens) => format!("{seal_key}, in the token's directory {}", tokens.display()),
            None => format!("{seal_key}, in a backup of the whole token"),
        },
        // A token's copy opens only with the PIN of its time, so a new PIN outdates it.
        version: format!("{}/{pin_version}", manifest.hash()),
        need: if hsm.can_be_backed_up() {
            Need::WithoutDomainSet
        } else {
            Need::Never
        },
    };

    let pin = Item {
        name: format!("pin{suffix}"),
        what: match &pin_file {
            Some(file) => format!("{pin}, in {}", file.display()),
            None => pin,
        },
        version: pin_version,
        need: Need::WithoutDomainSet,
    };

    [seal_key, pin]
}

/// The files for these HSMs that the last backup or the last copy does not hold.
///
/// Both count, since root's backup takes files that the nightly one cannot read.
fn lacking_files(site: &Site, services: &[&HsmService]) -> BTreeSet<PathBuf> {
    let read = |stamp| {
        let set = Set::stamped(stamp, &site.folder(Kind::Dta))?;
        let json = files::read(&set.configuration(), LONGEST_CONFIGURATION).ok()?;
        Configuration::parse(&json).ok()
    };
    let backups = [Stamp::Made, Stamp::Copied].map(read);

    let mut wanted = BTreeSet::from_iter(services.iter().flat_map(|it| files_for_the_hsm(it)));
    wanted.retain(|file| {
        backups.iter().flatten().any(|backup| {
            let mut held = backup.files.iter();
            held.all(|entry| real(&site.root.join(&entry.path)) != real(file))
        })
    });
    wanted
}

fn version_of(file: Option<&Path>) -> String {
    match file.and_then(|file| file.metadata().ok()) {
        Some(found) => format!("{}.{:09}", found.mtime(), found.mtime_nsec()),
        None => "-".to_owned(),
    }
}

/// Reads the lines of the record. They are only compared: a damaged one matches no item, so the doctor asks again.
fn read_record(folder: &Path) -> BTreeSet<String> {
    let text = files::read_text(&folder.join(RECORD), LONGEST_FILE).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// The risk of an [irreplaceable HSM](KeepList::irreplaceable_hsm), and its remedy.
pub(crate) fn warning_of_no_backup(hsm: &CurrentHsm) -> (String, String) {
    (
        format!("the HSM {hsm} cannot be backed up, and with it you would lose every master secret"),
        "add a domain set in a reshare (docs/reference/ceremonies/reshare.md), or add a second HSM \
         (docs/reference/ceremonies/hsms.md)"
            .to_owned(),
    )
}

/// The command that records these items.
pub(crate) fn command(site: &Site, items: &[&Item]) -> String {
    let mut command = format!("dta backup copied {}{}", site.name, site.root_flag());
    for item in items {
        command += &format!(" --kept {}", shell_word(Path::new(&item.name)));
    }
    command
}

/// `dta backup copied --kept`. Records all of these items, or none.
pub(super) fn record(site: &Site, names: &[String]) -> Result {
    let list = KeepList::of(site).ok_or_else(|| {
        failed("cannot tell what this D-TA needs: its authority does not answer, and no backup can be read")
            .remedy_is("start the authority, and run this as root")
    })?;

    let known = Vec::from_iter(list.items.iter().map(|item| item.name.as_str()));
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        let what = format!("{unknown:?} is not on the list of what to keep; nothing was recorded");
        return Err(refused(what).remedy_is(format!("name one of: {}", known.join(", "))));
    }

    let folder = site.folder(Kind::Dta);
    site.as_user(Kind::Dta.user(), || {
        let _turn = lock_folder(site, Kind::Dta)?;

        // Earlier lines stay, because a file that only root can read leaves the list until the next night.
        let mut lines = read_record(&folder);
        let named = list.items.iter().filter(|item| names.contains(&item.name));
        lines.extend(named.map(Item::line));

        let text = String::from_iter(lines.into_iter().map(|line| line + "\n"));
        Ok(files::replace(
            &folder.join(RECORD),
            text.as_bytes(),
            Privacy::Public,
        )?)
    })
}

/// Ends a ceremony's screen with all that a restore needs and that is not recorded as kept.
pub(crate) fn say_what_to_keep(site: &Site, kind: Kind) {
    console::say("\nTo come back after this machine is lost, keep elsewhere:");
    let keep = |what: &str| print_wrapped("  - ", what);
    let folder = format!(
        "the folder {}, copied every night",
        site.folder(kind).display()
    );

    if kind == Kind::Login {
        let file = recovery_key::written_to(site).map(|it| format!(" {}", it.display()));
        keep(&folder);
        return keep(&format!(
            "the recovery key{}, apart from those copies and not on this machine",
            file.unwrap_or_default()
        ));
    }

    let list = KeepList::of(site);
    let missing = list.as_ref().map(KeepList::missing).unwrap_or_default();
    if list.as_ref().map_or(site.is_trial(), KeepList::is_trial) {
        let token = if missing.is_empty() {
            ""
        } else {
            ", a new copy of the token with its PIN,"
        };
        return keep(&format!(
            "the folder {}{token} and the shares; `dta doctor` says how",
            site.folder(kind).display()
        ));
    }

    keep(&folder);
    for item in &missing {
        keep(&item.what);
    }
    keep("whatever else the vendor's library needs, such as its client certificate");
    keep("the holders' keys and shares, each with its holder; only a drill proves their copies");
    keep("the proxy's TLS key, unless you can get a new certificate from the same CA");

    if let Some(hsm) = list.as_ref().and_then(KeepList::irreplaceable_hsm) {
        let (what, remedy) = warning_of_no_backup(hsm);
        print_wrapped("warning: ", &format!("{what}. So {remedy}."));
    }

    if !missing.is_empty() {
        print_wrapped(
            "",
            "Different people keep the HSM's backup and its PIN (docs/guide/site/backup.md). Then record that:",
        );
        console::say(&format!("  {}", command(site, &missing)));
    }
}
