//! What a restore needs beside the backup folder, and the operator's word that a copy of it lies elsewhere.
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
use control::operator::StatusReport;
use quorum::Manifest;
use service::backups::Stamp;
use site::console::{self, print_wrapped};
use site::socket::{SocketArgs, manifest_chain};
use site::{Kind, Site};

use super::capture::{files_for_the_hsm, real};
use super::{Configuration, LONGEST_CONFIGURATION, Set, lock_folder, recovery_key};

/// In a D-TA's folder: the [`Item::line`] of each item that the operator has kept.
const RECORD: &str = "kept";

/// One thing that a D-TA's restore needs, and that its backups lack.
pub(crate) struct Item {
    /// What `--kept` calls the item.
    name: String,
    pub(crate) what: String,
    /// Changes when a kept copy stops being enough. It is no hash of a file, since a PIN could be guessed from that.
    version: String,
    /// Whether the domain set needs the item too, for a recovery on another HSM.
    is_for_any_hsm: bool,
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
    items: Vec<Item>,
    recorded: BTreeSet<String>,
}

impl KeepList {
    /// Goes by the last backup's manifest if the authority does not answer. `None` if there is no backup either.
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

        Some(Self {
            items: items(site, &manifest),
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

    /// The items that the D-TA depends on, and of which no current copy is recorded.
    pub(crate) fn missing(&self) -> Vec<&Item> {
        self.items
            .iter()
            .filter(|item| item.is_for_any_hsm || !self.has_drilled_domain_set())
            .filter(|item| !self.recorded.contains(&item.line()))
            .collect()
    }
}

fn items(site: &Site, manifest: &Manifest) -> Vec<Item> {
    // A PIN that only systemd can hand out has no file here.
    let pin_file = hsm::Config::read(&site.config("hsm"))
        .ok()
        .map(|config| PathBuf::from(config.pin_file.to_string()))
        .filter(|file| file.exists());
    let pin_version = version_of(pin_file.as_deref());

    // All HSMs of an epoch use one label. A token's copy opens only with the PIN of its time, so a new PIN outdates it.
    let labels = BTreeSet::from_iter(manifest.hsm_keys.iter().map(|it| it.key_label.to_string()));
    let tokens = if site.etc("softhsm2.conf").exists() && site.tokens().exists() {
        format!(", in the token's directory {}", site.tokens().display())
    } else {
        ", in a backup of the whole token".to_owned()
    };
    let mut items = Vec::from_iter(labels.into_iter().map(|label| Item {
        what: format!("the HSM's seal key {label}{tokens}"),
        name: label,
        version: format!("{}/{pin_version}", manifest.hash()),
        is_for_any_hsm: false,
    }));

    items.push(Item {
        name: "pin".to_owned(),
        what: match &pin_file {
            Some(file) => format!("the HSM's PIN, in {}", file.display()),
            None => "the HSM's PIN".to_owned(),
        },
        version: pin_version,
        is_for_any_hsm: false,
    });

    let pin_file = pin_file.as_deref().map(real);
    for file in lacking_files(site) {
        if Some(real(&file)) != pin_file {
            let name = file.strip_prefix(site.directory()).unwrap_or(&file);
            items.push(Item {
                name: name.display().to_string(),
                what: format!("{}, which the backups lack", file.display()),
                version: version_of(Some(&file)),
                is_for_any_hsm: true,
            });
        }
    }
    items
}

/// The files for the HSM that the last backup or the last copy does not hold.
///
/// Both count, since root's backup takes files that the nightly one cannot read.
fn lacking_files(site: &Site) -> BTreeSet<PathBuf> {
    let read = |stamp| {
        let set = Set::stamped(stamp, &site.folder(Kind::Dta))?;
        let json = files::read(&set.configuration(), LONGEST_CONFIGURATION).ok()?;
        Configuration::parse(&json).ok()
    };
    let backups = [Stamp::Made, Stamp::Copied].map(read);

    let mut wanted = files_for_the_hsm(site);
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

/// Lines are only compared. A damaged one matches no item, so the doctor asks again.
fn read_record(folder: &Path) -> BTreeSet<String> {
    let text = files::read_text(&folder.join(RECORD), LONGEST_FILE).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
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
    if site.is_trial() {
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

    if !missing.is_empty() {
        print_wrapped(
            "",
            "Different people keep the HSM's backup and its PIN (docs/guide/site/backup.md). Then record that:",
        );
        console::say(&format!("  {}", command(site, &missing)));
    }
}
