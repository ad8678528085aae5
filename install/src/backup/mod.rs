//! The backup folder: all that a D-TA or a login needs to come back on an empty machine.
//!
//! `docs/specification/state.md` lists its files. Each backup is a set of two files: the state, and then the
//! configuration, which names the state by its hash. So a set that has its configuration is complete.

mod capture;
mod catch_up;
mod configuration;
pub(crate) mod copy;
pub(crate) mod freshness;
pub(crate) mod kept;
pub(crate) mod recovery_key;
mod set;

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use audit::VerifierKey;
use auditor::Mirrored;
use base::error::{Context, conflict, failed, usage};
use base::files::{self, Privacy, raw};
use base::time::unix_seconds;
use base::{Hash, Hex, Result};
use ceremony::cli::backup::read_backup;
use cli_support::console::print_wrapped;
use cli_support::files::{at, entries};
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, site_with_new_manifest};
use cli_support::{COPIER, Kind, Site, SiteArgs};
use login_server::verifier;
use operator_protocol::logbook::{AUDIT_DIR, verifier_of_all};
use rustix::process::geteuid;
use server_support::backups::{Stamp, Stamped};
use server_support::config::load;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use self::capture::ADDED_FILES;
pub(crate) use self::capture::real;
pub use self::catch_up::catch_up;
pub(crate) use self::catch_up::unit_state;
pub use self::configuration::Configuration;
pub(crate) use self::configuration::{Entry, Moves};
pub use self::copy::{CopiedArgs, copied};
use self::freshness::{Freshness, Present};
pub(crate) use self::kept::say_what_to_keep;
pub(crate) use self::set::Set;
use self::set::dated;
use crate::steps;

/// The file with the log's verifier key, both in the backup folder and in a D-TA's directory.
pub(crate) const VKEY: &str = "authority.vkey";
/// In a D-TA's folder: the copy of its log. The archive of closed shards is in [`AUDIT_DIR`].
const LOG: &str = "log";
/// In a D-TA's folder: the logs that have ended.
pub(crate) const OLD_LOGS: &str = "old-logs";
pub(crate) const LONGEST_CONFIGURATION: u64 = 256 << 20;

/// Finds the instance that the command line names, and fails if it has no backup folder.
fn with_folder(args: &SiteArgs) -> Result<(Site, Kind)> {
    let (site, kind) = args.find_any()?;
    if !site.is_named() {
        return Err(usage(format!(
            "the files of this site lie in {} itself, so it has no backup folder",
            site.name
        ))
        .remedy_is("write its state to a file with --out"));
    }

    cli_support::files::use_usual_umask();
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
        recovery_key::adopt(&site, file)?;
    }

    let Made { set, left_out } = make(&site, kind)?;
    if is_json() {
        return print_json(
            &serde_json::json!({ "folder": site.folder(kind), "backup": set.state(), "left_out": left_out }),
        );
    }

    say_what_is_left_out(&site, kind, &left_out);
    if recovery_key.is_some() {
        say_what_to_keep(&site, kind);
    }
    Ok(())
}

/// Backs up what a command has changed, and says what to keep after a ceremony. It writes only to standard error.
pub fn after_a_command() {
    catch_up::after_a_command();

    if let Some(site) = site_with_new_manifest() {
        cli_support::console::stand_aside();
        say_what_to_keep(&site, Kind::Dta);
    }
}

/// The folder's copy of the log. A kill can leave it under its second name, until the next backup.
pub(crate) fn log_in(folder: &Path) -> PathBuf {
    let log = folder.join(LOG);
    let displaced = folder.join(LOG).with_extension("old");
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

/// A backup that has just been made.
pub(crate) struct Made {
    set: Set,
    /// The instance's files that the backup does not hold.
    left_out: Vec<PathBuf>,
}

/// Adds a backup to the folder. Run by root, it then waits until the folder is copied off the machine.
pub(crate) fn make(site: &Site, kind: Kind) -> Result<Made> {
    let made = add_set(site, kind)?;

    // The timer's job does not run as root, and its own unit starts the off-site copy.
    if let Some(unit) = copy::unit(site).filter(|_| geteuid().is_root())
        && steps::systemctl(&["start", &unit]).is_err()
    {
        let warning = format!("it was not copied off the machine; see `journalctl -u {unit}`.");
        print_wrapped("warning: ", &warning);
    }
    Ok(made)
}

fn add_set(site: &Site, kind: Kind) -> Result<Made> {
    cli_support::files::use_usual_umask();
    let folder = site.folder(kind);
    // The folder may be a link to another disk.
    let real_folder = folder.canonicalize().unwrap_or_else(|_| folder.clone());
    if geteuid().is_root() || !site.is_system {
        site.own_directory(&real_folder, kind.user())?;
    }

    // Only the caller may be able to read every file. All else is done as the folder's owner.
    let login = (kind == Kind::Login)
        .then(|| LoginKeys::read(site))
        .transpose()?;
    let configuration = Configuration::of(site, kind);
    let left_out = configuration.iter().flat_map(|it| &it.left_out);
    let left_out = left_out.map(|entry| entry.path.clone()).collect();
    // The state is saved even without its configuration, since nobody could write the state anew.
    let configuration =
        configuration.context("the state is backed up, but the configuration is not");

    let set = site.as_user(kind.user(), || {
        let _turn = lock_folder(site, kind)?;

        copy::wait_for_a_new_second(&folder);
        let set = Set::next(&folder, kind);
        let written = match login {
            Some(login) => write_login(login, &set, configuration),
            None => write_dta(site, &set, configuration),
        };

        if let Some((_, copiers)) = site.account(COPIER).unwrap_or_default() {
            let_group_read(&real_folder, copiers);
        }
        written?;

        Set::drop_old(&folder);
        Ok(set)
    })?;

    if set.is_whole() {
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

    Ok(Made { set, left_out })
}

/// Keeps other writers out of the folder while the returned file is open.
fn lock_folder(site: &Site, kind: Kind) -> Result<File> {
    let folder = site.folder(kind);
    let turn = File::open(&folder).and_then(|turn| turn.lock().map(|()| turn));
    turn.map_err(|error| {
        failed(format!("cannot open {}: {error}", folder.display()))
            .remedy_is(format!("run `dta backup {}` as root", site.name))
    })
}

fn write_dta(site: &Site, set: &Set, configuration: Result<Configuration>) -> Result {
    let config: authority::Config = load(&site.config("authority"))?;
    ceremony::cli::backup::make(&SocketArgs::at(config.operator_socket), &set.state())?;
    files::forget_cached(&set.state());
    let backup = read_backup(&set.state())?;

    let json = checked_json(configuration?, set)?;
    files::create(&set.configuration(), &json, Privacy::Secret)?;

    let folder = site.folder(Kind::Dta);
    let key = verifier_of_all(backup.chain(), backup.node_key());
    copy_log(&config.state_dir.join(AUDIT_DIR), &key, &folder)?;
    files::replace(
        &folder.join(VKEY),
        key.to_file().as_bytes(),
        Privacy::Public,
    )?;

    stamp(set, backup.fingerprint())
}

/// A login's keys, read before its files are collected. A key that changes meanwhile thus outdates the backup.
struct LoginKeys {
    config: verifier::Config,
    fingerprint: Result<Hash>,
    /// `None` if the login has no recovery key yet.
    recipient: Option<age::x25519::Recipient>,
}

impl LoginKeys {
    fn read(site: &Site) -> Result<Self> {
        let config = verifier::Config::read(&site.config("verifier"))?;
        Ok(Self {
            fingerprint: config.fingerprint(),
            recipient: recovery_key::recipient(site)?,
            config,
        })
    }
}

fn write_login(login: LoginKeys, set: &Set, configuration: Result<Configuration>) -> Result {
    verifier::back_up(&login.config, &set.state())?;
    let Some(recipient) = &login.recipient else {
        return Ok(());
    };

    let mut configuration = configuration?;
    configuration.add_seen(&login.config.state_dir)?;
    let sealed = recovery_key::seal(recipient, &checked_json(configuration, set)?)?;
    files::create(&set.configuration(), &sealed, Privacy::Secret)?;
    stamp(set, login.fingerprint?)
}

/// Binds the configuration to the set's state, and reads it as a restore will.
fn checked_json(mut configuration: Configuration, set: &Set) -> Result<Zeroizing<Vec<u8>>> {
    configuration.backup = hash_of(&set.state())?;
    configuration.made = unix_seconds();

    let json = configuration.to_json();
    Configuration::parse(&json).context("a restore would refuse this backup's configuration")?;
    Ok(json)
}

/// Records the set as the folder's latest backup. This is the last step of a backup.
fn stamp(set: &Set, fingerprint: Hash) -> Result {
    let state = set.state();
    let stamped = Stamped {
        backup: capture::name_of(&state),
        fingerprint,
        sha256: set.hashes()?,
    };

    let stamp = Stamp::Made.path(raw::directory(&state));
    Ok(files::replace(
        &stamp,
        stamped.to_line().as_bytes(),
        Privacy::Public,
    )?)
}

/// Whether the folder's last backup has the instance's current keys.
pub(crate) fn is_current(site: &Site, kind: Kind) -> bool {
    Present::of(site, kind).judge(Stamp::Made, &site.folder(kind)) == Freshness::Current
}

/// Whether a backup with the login's present keys has left the machine. `None` if no such backup ever leaves it.
pub(crate) fn have_keys_left(site: &Site) -> Option<bool> {
    let can_leave = recovery_key::is_adopted(site) && copy::is_set_up(site, Kind::Login);
    let copy = Present::of(site, Kind::Login).judge(Stamp::Copied, &site.folder(Kind::Login));
    can_leave.then_some(copy == Freshness::Current)
}

/// Brings the folder's copy up to date. The copy of another log is never overwritten: it goes to `old-logs` with its archive.
fn copy_log(log: &Path, key: &VerifierKey, folder: &Path) -> Result {
    let copy = folder.join(LOG);
    let earlier = log_in(folder);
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

    // Clean up after an interrupted run.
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

/// Lets `group` read everything at or below `path`. A file of another owner is left unchanged, and the off-site copy
/// then fails and names that file.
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

fn say_what_is_left_out(site: &Site, kind: Kind, left_out: &[PathBuf]) {
    if left_out.is_empty() {
        return;
    }

    let directory = site.directory();
    let names = left_out
        .iter()
        .map(|path| format!("{:?}", path.strip_prefix(&directory).unwrap_or(path)));
    let mut note = format!(
        "the backup leaves out {}.",
        Vec::from_iter(names).join(", ")
    );
    if kind == Kind::Dta {
        note += &format!(
            " To add a file that is no secret, name it in {}.",
            site.etc(ADDED_FILES).display()
        );
    }

    print_wrapped("note: ", &note);
}
