//! The backup folder: all that a D-TA or a login needs to come back on an empty machine.
//!
//! `docs/formats/state.md` lists its files. Each backup is a set of two: the state, and then the configuration, which
//! names the state by its hash. So a set that has its configuration is complete.

mod capture;
mod configuration;
pub(crate) mod recovery_key;

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use audit::VerifierKey;
use auditor::Mirrored;
use base::error::{conflict, failed, usage};
use base::files::{self, Privacy, raw};
use base::time::{Timestamp, unix_seconds};
use base::{Hash, Hex, Result};
use control::logbook::{AUDIT_DIR, verifier_of_all};
use login_server::verifier;
use service::backups::Stamp;
use service::config::load;
use sha2::{Digest, Sha256};
use site::console::print_wrapped;
use site::files::{at, entries};
use site::output::{is_json, print_json};
use site::socket::SocketArgs;
use site::{COPIER, Kind, Site, SiteArgs};

pub use self::configuration::Configuration;
pub(crate) use self::configuration::{Entry, Moves};
use crate::steps;

/// In a site's directory: the site's own program, which copies the folder off the machine.
pub(crate) const COPY_COMMAND: &str = "copy-backup";
/// In the folder, and in a D-TA's directory.
pub(crate) const VKEY: &str = "authority.vkey";
/// In a D-TA's folder: the copy of its log. The archive of closed shards is in [`AUDIT_DIR`].
const LOG: &str = "log";
/// In a D-TA's folder: the logs that have ended.
pub(crate) const OLD_LOGS: &str = "old-logs";
const PREFIX: &str = "nightly-";
const KEPT_FOR: Duration = Duration::from_secs(30 * 86_400);

/// Record that the backup folder has just been copied off this machine.
///
/// The package's unit does this after your `copy-backup`. Run it yourself if you copy the folder in another way.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta backup copied east", arg = site::name_argument(site::EITHER))]
pub struct CopiedArgs {
    #[command(flatten)]
    site: SiteArgs,
}

/// The site that the command line means, if it is one that has a backup folder.
fn with_folder(args: &SiteArgs) -> Result<(Site, Kind)> {
    let (site, kind) = args.find_any()?;
    if !site.is_named() {
        return Err(usage(format!(
            "the files of this site lie in {} itself, so it has no backup folder",
            site.name
        ))
        .remedy_is("write its state to a file with --out"));
    }
    site::files::use_usual_umask();
    Ok((site, kind))
}

/// `dta backup`. With `recovery_key`, a login encrypts its secrets to that key from now on.
pub fn folder(args: &SiteArgs, recovery_key: Option<&Path>) -> Result {
    let (site, kind) = with_folder(args)?;
    if let Some(file) = recovery_key {
        if kind == Kind::Dta {
            return Err(usage(
                "a D-TA needs no --recovery-key: its folder holds no secret in the clear",
            ));
        }
        // A new key under the old name would take the place of the one that opens the earlier backups.
        if recovery_key::is_adopted(&site)
            && !file.exists()
            && recovery_key::is_in_use(&site, file)?
        {
            let note = "the login keeps the recovery key that was written to that file. To replace it, name another file.";
            print_wrapped("note: ", note);
        } else {
            recovery_key::adopt(&site, file)?;
        }
    }
    let set = make(&site, kind)?;
    if is_json() {
        return print_json(
            &serde_json::json!({ "folder": site.folder(kind), "backup": set.state() }),
        );
    }
    if recovery_key.is_some() {
        say_what_to_keep(&site, kind);
    }
    Ok(())
}

pub fn copied(args: &CopiedArgs) -> Result {
    let (site, kind) = with_folder(&args.site)?;
    let stamp = Stamp::Copied.path(&site.folder(kind));
    site.as_user(kind.user(), || {
        Ok(files::replace(&stamp, b"", Privacy::Public)?)
    })?;
    match is_json() {
        true => print_json(&serde_json::json!({ "copied": unix_seconds() })),
        false => Ok(()),
    }
}

/// The two files of one backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Set {
    /// Both files' path, without their endings.
    stem: PathBuf,
    pub(crate) kind: Kind,
}

impl Set {
    /// The endings of the state and of the configuration.
    fn endings(kind: Kind) -> [&'static str; 2] {
        match kind {
            Kind::Dta => ["backup", "config"],
            Kind::Login => ["db", "config.age"],
        }
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.stem.with_added_extension(Self::endings(self.kind)[0])
    }

    pub(crate) fn configuration(&self) -> PathBuf {
        self.stem.with_added_extension(Self::endings(self.kind)[1])
    }

    /// The set to which either file belongs.
    pub(crate) fn of(file: &Path) -> Option<Self> {
        let name = file.file_name()?.to_str()?;
        let (stem, ending) = name.split_once('.').filter(|_| name.starts_with(PREFIX))?;
        let mut kinds = [Kind::Dta, Kind::Login].into_iter();
        Some(Self {
            kind: kinds.find(|kind| Self::endings(*kind).contains(&ending))?,
            stem: file.with_file_name(stem),
        })
    }

    /// Each set of which `folder` has a file, the oldest first.
    pub(crate) fn all_in(folder: &Path) -> Vec<Self> {
        let mut all = Vec::from_iter(entries(folder).iter().filter_map(|file| Self::of(file)));
        all.sort();
        all.dedup();
        all
    }

    fn new(folder: &Path, kind: Kind) -> Self {
        let named = |time| Self {
            stem: folder.join(format!("{PREFIX}{}", dated(time))),
            kind,
        };
        let mut sets = (unix_seconds()..).map(named);
        sets.find(|set| !set.state().exists())
            .expect("some second is free")
    }
}

/// `2027-03-02T091407`
fn dated(seconds: u64) -> String {
    Timestamp::from_unix_millis(seconds * 1_000).to_string()[..19].replace(':', "")
}

/// The folder's copy of the log. A kill can leave it under its second name, until the next backup.
pub(crate) fn log_in(folder: &Path) -> PathBuf {
    let (log, displaced) = (folder.join(LOG), folder.join(LOG).with_extension("old"));
    match !log.exists() && displaced.exists() {
        true => displaced,
        false => log,
    }
}

pub(crate) fn hash_of(file: &Path) -> Result<Hash> {
    let mut hash = Sha256::new();
    let read = raw::open_regular(file).and_then(|mut file| io::copy(&mut file, &mut hash));
    read.map_err(|error| failed(format!("cannot read {}: {error}", file.display())))?;
    Ok(Hex(hash.finalize().into()))
}

/// Adds a backup to the folder. Run by root, it then has the folder copied off the machine.
pub(crate) fn make(site: &Site, kind: Kind) -> Result<Set> {
    let folder = site.folder(kind);
    let is_root = rustix::process::geteuid().is_root();
    if is_root || !site.is_system {
        site.own_directory(&folder, kind.user())?;
    }
    // Only the caller may be able to read every file. All else is done as the folder's owner.
    let recipient = match kind {
        Kind::Dta => None,
        Kind::Login => recovery_key::recipient(site)?,
    };
    let mut configuration = Configuration::of(site, kind)?;
    let set = site.as_user(kind.user(), || {
        let turn = File::open(&folder).and_then(|turn| turn.lock().map(|()| turn));
        let _turn = turn.map_err(|error| {
            failed(format!("cannot open {}: {error}", folder.display()))
                .remedy_is(format!("run `dta backup {}` as root", site.name))
        })?;
        let set = Set::new(&folder, kind);
        let key = match kind {
            Kind::Dta => Some(back_up_dta(site, &set)?),
            Kind::Login => {
                let config = verifier::Config::read(&site.etc("verifier.toml"))?;
                verifier::back_up(&config, &set.state())?;
                configuration.add_seen(&config.state_dir)?;
                None
            }
        };
        (configuration.backup, configuration.made) = (hash_of(&set.state())?, unix_seconds());
        let text = match (kind, &recipient) {
            (Kind::Dta, _) => Some(configuration.to_json().to_vec()),
            (Kind::Login, Some(to)) => Some(recovery_key::seal(to, &configuration.to_json())?),
            (Kind::Login, None) => None,
        };
        if let Some(text) = &text {
            files::create(&set.configuration(), text, Privacy::Secret)?;
        }
        if let Some((log, key)) = key {
            copy_log(&log, &key, &folder)?;
            files::replace(
                &folder.join(VKEY),
                key.to_file().as_bytes(),
                Privacy::Public,
            )?;
        }
        if text.is_some() {
            files::replace(&Stamp::Made.path(&folder), b"", Privacy::Public)?;
        }
        drop_old_sets(&folder);
        if let Some((_, copiers)) = site.account(COPIER).unwrap_or_default() {
            let_group_read(&folder, copiers);
        }
        Ok(set)
    })?;
    if set.configuration().exists() {
        print_wrapped("", &format!("The backup is in {}.", folder.display()));
    } else {
        let warning = format!(
            "{} holds only the database, which opens only with the secrets in {}. To add those, run: {}",
            folder.display(),
            site.directory().display(),
            recovery_key::command(site)
        );
        print_wrapped("warning: ", &warning);
    }
    // The timer's job is not root's, and its unit starts the copy.
    if is_root && site.has_systemd() && site.etc(COPY_COMMAND).exists() {
        let unit = site.unit("copy");
        if steps::systemctl(&["start", &unit]).is_err() {
            print_wrapped(
                "warning: ",
                &format!("it was not copied off the machine; see `journalctl -u {unit}`."),
            );
        }
    }
    Ok(set)
}

/// Whether a backup with the file `changed` as it is now has left the machine. `None` if nothing copies the folder.
pub(crate) fn has_left_with(site: &Site, kind: Kind, changed: &Path) -> Option<bool> {
    let time = |file: &Path| file.metadata().and_then(|it| it.modified()).ok();
    let (folder, changed) = (site.folder(kind), time(changed));
    let copied = time(&Stamp::Copied.path(&folder));
    let mut made = Set::all_in(&folder)
        .into_iter()
        .map(|set| time(&set.state()));
    (copied.is_some() || site.etc(COPY_COMMAND).exists())
        .then(|| made.any(|made| changed <= made && made <= copied))
}

/// Writes the state. Returns the log's directory and its key.
fn back_up_dta(site: &Site, set: &Set) -> Result<(PathBuf, VerifierKey)> {
    let config: authority::Config = load(&site.etc("authority.toml"))?;
    let socket = SocketArgs::at(config.operator_socket);
    let backup = ceremony::cli::backup::make(&socket, &set.state())?;
    let key = verifier_of_all(backup.chain(), backup.node_key());
    Ok((config.state_dir.join(AUDIT_DIR), key))
}

/// Brings the folder's copy up to date. The copy of another log is never overwritten: it goes to `old-logs` with its archive.
fn copy_log(log: &Path, key: &VerifierKey, folder: &Path) -> Result {
    let (copy, earlier) = (folder.join(LOG), log_in(folder));
    let [draft, displaced] = ["new", "old"].map(|ending| copy.with_extension(ending));
    let remove = |path: &Path| match path.exists() {
        true => fs::remove_dir_all(path).map_err(at(path)),
        false => Ok(()),
    };
    let rename = |from: &Path, to: &Path| match from.exists() && from != to {
        true => fs::rename(from, to)
            .and_then(|()| raw::sync_parent(to))
            .map_err(at(to)),
        false => Ok(()),
    };
    rename(&earlier, &copy)?;
    remove(&displaced)?;
    remove(&draft)?;
    let mirrored = auditor::mirror(log, key, &copy, &draft).map_err(|error| {
        let _ = remove(&draft);
        let remedy = error.remedy();
        conflict("the state is backed up, but the audit log is not")
            .because(error)
            .with_remedy(remedy)
    })?;
    if mirrored == Mirrored::Departed {
        let old = folder
            .join(OLD_LOGS)
            .join(format!("until-{}", dated(unix_seconds())));
        files::make_directories(&old)?;
        for name in [AUDIT_DIR, VKEY, LOG] {
            rename(&folder.join(name), &old.join(name))?;
        }
        let note = format!(
            "the log does not continue its earlier copy, which is kept in {}.",
            old.display()
        );
        print_wrapped("note: ", &note);
    }
    rename(&copy, &displaced)?;
    rename(&draft, &copy)?;
    remove(&displaced)
}

/// Only after a new backup has succeeded. The configuration goes first, so that no set seems complete without its state.
fn drop_old_sets(folder: &Path) {
    let is_old = |file: &Path| {
        let age = file
            .metadata()
            .and_then(|it| it.modified())
            .map(|time| time.elapsed());
        matches!(age, Ok(Ok(age)) if age > KEPT_FOR)
    };
    for set in Set::all_in(folder)
        .iter()
        .filter(|set| is_old(&set.state()))
    {
        // A file that stays is tried again at the next backup.
        let _ =
            raw::remove_if_there(&set.configuration()).and_then(|()| fs::remove_file(set.state()));
    }
}

/// A file of another owner stays as it is, and the copy then fails with its name.
fn let_group_read(path: &Path, group: u32) {
    let Some(found) = path.symlink_metadata().ok().filter(|it| !it.is_symlink()) else {
        return;
    };
    let mode = found.mode() & 0o777 | if found.is_dir() { 0o050 } else { 0o040 };
    if (found.gid(), found.mode() & 0o777) != (group, mode) {
        let _ = lchown(path, None, Some(group))
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)));
    }
    entries(path)
        .iter()
        .for_each(|entry| let_group_read(entry, group));
}

/// All that a restore needs, in one place.
pub(crate) fn say_what_to_keep(site: &Site, kind: Kind) {
    site::console::say("\nTo come back after this machine is lost, keep elsewhere:");
    let keep = |what: String| print_wrapped("  - ", &what);
    keep(format!(
        "the folder {}, copied every night",
        site.folder(kind).display()
    ));
    match kind {
        Kind::Login => keep(format!(
            "the recovery key{}, apart from those copies and not on this machine",
            recovery_key::written_to(site)
                .map(|it| format!(" {}", it.display()))
                .unwrap_or_default()
        )),
        Kind::Dta => {
            keep(match site.etc("softhsm2.conf").exists() {
                true => format!(
                    "this trial's HSM, which is the directory {}, and its PIN in {}",
                    site.tokens().display(),
                    site.etc("pin").display()
                ),
                false => "the HSM's PIN, and what its vendor's library needs".to_owned(),
            });
            keep("the holders' keys and shares, each with its holder".to_owned());
            keep(
                "the proxy's TLS key, unless you can get a new certificate from the same CA"
                    .to_owned(),
            );
        }
    }
}
