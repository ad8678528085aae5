//! The backup folder: all that a D-TA or a login needs to come back on an empty machine.
//!
//! `docs/specification/state.md` lists its files. A file in it never changes. Each backup adds its state,
//! its configuration and the log's new pieces, and then an index that names them by hash.

mod backup_set;
mod capture;
mod catch_up;
mod configuration;
mod contents;
mod copy;
mod copy_program;
mod copy_target;
mod destination;
mod first_backup;
mod for_copiers;
pub(crate) mod freshness;
mod index;
pub(crate) mod mount;
mod mount_task;
pub(crate) mod off_site;
pub(crate) mod recovery_key;
pub(crate) mod restore_prerequisites;
#[cfg(test)]
pub(crate) mod testing;
mod watchdog;

use std::fs::File;
use std::path::{Path, PathBuf};

use base::error::{ErrorContext, error_chain, failed, usage};
use base::files::{self, FileVisibility, low_level};
use base::text::MAX_FILE_LEN;
use base::time::unix_seconds;
use base::{Hash, Hex, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, InstanceArgs, InstanceKind, ServerRole};
use login_server::verifier;
use operator_protocol::holder::x25519;
use operator_protocol::log_names::{AUDIT_DIR, verifier_for_all_nodes};
use operator_protocol::operator::{IndexSignatureReply, OperatorOp};
use operator_protocol::records::RECORDS_DIR;
use rustix::process::geteuid;
use server_support::backup_stamps::{BackupStamp, BackupStampFile};
use server_support::config::load;
use state::backup::StateBackup;
use zeroize::Zeroizing;

pub(crate) use self::backup_set::BackupSet;
use self::capture::ADDED_FILES;
pub(crate) use self::capture::{file_name, has_extension, real_path};
pub(crate) use self::catch_up::unit_state;
pub use self::catch_up::{
    back_up_change, back_up_new_key, back_up_new_manifest, catch_up, with_manifest_backup,
};
pub use self::configuration::ConfigBackup;
pub(crate) use self::configuration::{BackedUpFile, PathRewrites, is_unit_of};
pub(crate) use self::contents::LOG_DIRS;
pub use self::contents::{logs_at, unpack_records};
pub(crate) use self::copy::{import_folder, read_error};
pub(crate) use self::first_backup::{CopyToArgs, back_up_new_instance};
use self::for_copiers::grant_copiers_read;
use self::freshness::BackupFreshness;
pub use self::index::{BackupIndex, SignedIndex};
pub use self::off_site::{BackupCopiedArgs, CopyFolderArgs, run_copied, run_copy_folder};
pub(crate) use self::restore_prerequisites::print_what_to_keep;
use crate::{facts, steps};

/// The file with the log's verifier key, in a D-TA's directory.
pub(crate) const VKEY_FILE: &str = "authority.vkey";
/// In a login service's folder: a random id, by which the login service recognises its off-site copy.
pub(crate) const INSTANCE_ID_FILE: &str = "instance-id";
/// In a D-TA's folder: the pieces of its logs and records.
pub(crate) const PIECES_DIR: &str = "pieces";
/// In a D-TA's folder: the logs that had ended under release 0.10.0.
pub(crate) const OLD_LOGS_DIR: &str = "old-logs";
pub(crate) const MAX_CONFIGURATION_LEN: u64 = 256 << 20;
const STAMP_FILES: [BackupStampFile; 2] = [
    BackupStampFile::LastBackup,
    BackupStampFile::LastOffsiteCopy,
];
const COPY_FAILED: &str = "the backup is on this machine, but its off-site copy failed";

/// Finds the instance that the command line names, and fails if it has no backup folder.
fn find_instance_with_folder(args: &InstanceArgs) -> Result<(Instance, InstanceKind)> {
    let (instance, kind) = args.find_any()?;
    if !instance.is_named() {
        return Err(usage(format!(
            "the files of this instance are directly in {}, so it has no backup folder",
            instance.name
        ))
        .remedy_is("write its state to a file with --out"));
    }

    cli_support::instance_files::set_default_umask();
    Ok((instance, kind))
}

/// `dta backup`. With `recovery_key`, a login encrypts its secrets to that key from now on. With `copy_to`, this backup
/// and all later ones are copied there.
pub fn run_backup(
    args: &InstanceArgs,
    recovery_key: Option<&Path>,
    copy_to: Option<&Path>,
) -> Result {
    let (instance, kind) = find_instance_with_folder(args)?;
    if let Some(file) = recovery_key {
        if kind == InstanceKind::Dta {
            return Err(usage(
                "a D-TA needs no --recovery-key: its folder contains no secret in the clear",
            ));
        }
        recovery_key::configure(&instance, file)?;
    }
    if copy_to.is_some() {
        copy_target::ensure_may_leave(&instance, kind)?;
    }
    let copy = copy_to.map(|directory| copy_target::set_directory(&instance, kind, directory));
    let copy = copy.transpose()?;

    let BackupOutcome { set, left_out } = create(&instance, kind)?;
    if let Some(copy) = copy {
        report_first_copy(&instance, kind, &copy)?;
    }
    if is_json() {
        return print_json(
            &serde_json::json!({ "folder": instance.backup_folder(kind), "backup": set.state_file(), "left_out": left_out }),
        );
    }

    print_left_out(&instance, kind, &left_out);
    if recovery_key.is_some() {
        print_what_to_keep(&instance, kind);
    }
    Ok(())
}

/// Fails unless a backup that can be restored has reached `copy`.
fn report_first_copy(instance: &Instance, kind: InstanceKind, copy: &Path) -> Result {
    if !off_site::has_last_backup(&instance.backup_folder(kind)) {
        let what = format!("no complete backup has reached {}", copy.display());
        return Err(failed(what).remedy_is(off_site::remedy(instance, kind)));
    }

    let done = format!(
        "It is copied to {}, as every later backup will be.",
        copy.display()
    );
    print_wrapped("", &done);
    Ok(())
}

/// The command that backs an instance up, for a remedy.
fn backup_command(instance: &Instance) -> String {
    steps::dta_command("backup", instance)
}

/// The origin with which a checkpoint or a verifier key begins.
pub(crate) fn origin_in(file: &Path) -> Option<String> {
    let text = files::decode(file, &low_level::read_regular(file, MAX_FILE_LEN).ok()?).ok()?;
    let origin = text.split(['+', '\n']).next()?;
    let id = hex::decode(origin.strip_prefix("dta/")?).ok()?;
    (id.len() == 32).then(|| origin.to_owned())
}

pub(crate) fn hash_file(file: &Path) -> Result<Hash> {
    let hash = low_level::open_regular(file).and_then(authority::sha256_of_file);
    hash.map(Hex).map_err(copy::read_error(file))
}

/// How much upkeep a backup does besides. What it stores is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BackupScope {
    /// It hashes a sample of the folder's pieces, and removes old shards from the live log.
    Full,
    /// Somebody is waiting for the backup of their change.
    Quick,
}

/// A backup that has just been made.
pub(crate) struct BackupOutcome {
    set: BackupSet,
    /// The instance's files that the backup does not hold.
    left_out: Vec<PathBuf>,
}

/// Adds a backup to the folder. If a copy is configured, it then fails unless that backup is
/// copied off-site and recorded. Under systemd, a caller other than root leaves the copy to the package's unit.
pub(crate) fn create(instance: &Instance, kind: InstanceKind) -> Result<BackupOutcome> {
    let outcome = add_set(instance, kind, BackupScope::Full)?;
    off_site::copy_now(instance, kind, &outcome.set).context(COPY_FAILED)?;
    Ok(outcome)
}

/// Like [`create`], but only warns if the copy fails. This is for a step that destroys nothing, and must be able to
/// finish without the destination, such as a restore on a machine that has no mounts yet.
pub(crate) fn create_and_try_copy(instance: &Instance, kind: InstanceKind) -> Result {
    let outcome = add_set(instance, kind, BackupScope::Full)?;
    if let Err(error) = off_site::copy_now(instance, kind, &outcome.set) {
        print_wrapped(
            "warning: ",
            &format!("{COPY_FAILED}: {}", error_chain(&error)),
        );
        print_wrapped("  try: ", error.remedy().unwrap_or_default());
    }
    Ok(())
}

fn add_set(instance: &Instance, kind: InstanceKind, scope: BackupScope) -> Result<BackupOutcome> {
    cli_support::instance_files::set_default_umask();
    let folder = instance.backup_folder(kind);
    // The folder may be a link to another disk.
    let real_folder = real_path(&folder);
    if geteuid().is_root() || !instance.is_system {
        instance.claim_directory(&real_folder, kind.user())?;
    }

    // Only the caller may be able to read every file. All else is done as the folder's owner.
    let login = (kind == InstanceKind::Login)
        .then(|| LoginKeys::read(instance))
        .transpose()?;
    let configuration = ConfigBackup::capture(instance, kind);
    let left_out = configuration.iter().flat_map(|it| &it.left_out);
    let left_out = left_out.map(|entry| entry.path.clone()).collect();
    // The state is saved even without its configuration, since nobody could write the state anew.
    let configuration =
        configuration.context("the state is backed up, but the configuration is not");

    let set = instance.run_as_user(kind.user(), || {
        let _lock = lock_folder(instance, kind)?;

        let set = BackupSet::next(&folder, kind)?;
        let written = match login {
            Some(login) => write_login(login, &set, configuration),
            None => write_dta(instance, &set, configuration, scope),
        };
        grant_copiers_read(instance, &real_folder);
        written?;

        // Only after a success, so that a run of failures never removes the last good backup. The next backup tries
        // again if a file stays.
        for expired in BackupSet::expired(&folder)? {
            let _ = expired.remove();
        }
        Ok(set)
    })?;

    if set.is_complete()? {
        cli_support::step_log::print_step("", &format!("The backup is in {}.", folder.display()));
    } else {
        let warning = format!(
            "{} holds only the database, which can be used only with the secrets in {}. To back up the secrets too, run: {}",
            folder.display(),
            instance.config_dir().display(),
            recovery_key::setup_command(instance)
        );
        print_wrapped("warning: ", &warning);
    }

    Ok(BackupOutcome { set, left_out })
}

/// Keeps other writers out of the folder while the returned file is open.
fn lock_folder(instance: &Instance, kind: InstanceKind) -> Result<File> {
    let folder = instance.backup_folder(kind);
    let lock = File::open(&folder).and_then(|lock| lock.lock().map(|()| lock));
    lock.map_err(|error| {
        failed(format!("cannot open {}: {error}", folder.display()))
            .remedy_is(format!("run `dta backup {}` as root", instance.name))
    })
}

fn write_dta(
    instance: &Instance,
    set: &BackupSet,
    configuration: Result<ConfigBackup>,
    scope: BackupScope,
) -> Result {
    let config: authority::Config = load(&instance.config_file(ServerRole::Authority))?;
    let socket = OperatorSocketArgs::from_path(config.operator_socket);
    let backup = ceremony::cli::backup::create(&socket, &set.state_file())?;
    if scope == BackupScope::Full {
        contents::check_sample(set.folder(), unix_seconds() / 86_400)?;
    }

    // An authority of release 0.10.0 runs until its holders have time for a restart, and must be backed up meanwhile.
    let sign = |sha256| {
        let reply = socket.call::<IndexSignatureReply>(OperatorOp::BackupSign { sha256 });
        let warn = |error: &base::Error| {
            let warning = format!(
                "this backup's configuration is not signed, so its restore needs --unsigned-config: {}. After an \
                 upgrade, restart the authority.",
                error_chain(error)
            );
            print_wrapped("warning: ", &warning);
        };
        reply.inspect_err(warn).ok().map(|it| it.signature)
    };
    let index = complete_dta_set(set, &backup, configuration, &config.state_dir, sign)?;

    if let Some(log) = index.logs.last().filter(|_| scope == BackupScope::Full) {
        contents::remove_old_shards(set.folder(), log, &config.state_dir.join(AUDIT_DIR));
    }
    Ok(())
}

/// Reads the state of a set back, adds all else that it can, and writes the index. Stamps the set if nothing is missing.
fn complete_dta_set(
    set: &BackupSet,
    backup: &StateBackup,
    configuration: Result<ConfigBackup>,
    state_dir: &Path,
    sign: impl FnOnce(Hash) -> Option<Hex<64>>,
) -> Result<BackupIndex> {
    files::drop_page_cache(&set.state_file());
    let mut index = set.begin_index(backup.state_digest())?;
    if index.state.0 != backup.sha256() {
        return Err(copy::damaged_error(&set.state_file()));
    }

    let log = state_dir.join(AUDIT_DIR);
    let key = verifier_for_all_nodes(backup.chain(), backup.node_key());
    let outcomes = [
        configuration.and_then(|it| add_configuration(&mut index, set, it, None)),
        index.add_log(set, &log, &key),
        index.add_records(set.folder(), &state_dir.join(RECORDS_DIR)),
    ];
    let text = index.to_text(sign);
    files::create(&set.index_file(), text.as_bytes(), FileVisibility::Secret)?;
    outcomes.into_iter().collect::<Result>()?;

    contents::retire_log_dir(set, &log, &key)?;
    stamp_set(set, &index)?;
    Ok(index)
}

/// A login's keys, read before its files are collected. A key that changes meanwhile thus outdates the backup.
struct LoginKeys {
    config: verifier::Config,
    state_digest: Result<Hash>,
    /// `None` if the login has no recovery key yet.
    recipient: Option<x25519::Recipient>,
}

impl LoginKeys {
    fn read(instance: &Instance) -> Result<Self> {
        let config = facts::verifier_config(instance)?;
        Ok(Self {
            state_digest: config.fingerprint(),
            recipient: recovery_key::recipient(instance)?,
            config,
        })
    }
}

fn write_login(login: LoginKeys, set: &BackupSet, configuration: Result<ConfigBackup>) -> Result {
    let id_file = set.state_file().with_file_name(INSTANCE_ID_FILE);
    if !facts::exists(&id_file)? {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| failed(error.to_string()))?;
        let line = hex::encode(id) + "\n";
        files::create(&id_file, line.as_bytes(), FileVisibility::Public)?;
    }

    recovery_key::create_file(login.recipient.as_ref(), &set.state_file(), |out| {
        verifier::write_backup(&login.config, out)
    })?;
    complete_login_set(login, set, configuration)
}

/// Adds the configuration if there is a recovery key, and writes the index. Stamps the set if nothing is missing.
fn complete_login_set(
    login: LoginKeys,
    set: &BackupSet,
    configuration: Result<ConfigBackup>,
) -> Result {
    let mut index = set.begin_index(*login.state_digest.as_ref().unwrap_or(&Hex([0; 32])))?;
    let added = login.recipient.as_ref().map_or(Ok(()), |recipient| {
        let mut configuration = configuration?;
        configuration.add_dta_checkpoints(&login.config.state_dir)?;
        add_configuration(&mut index, set, configuration, Some(recipient))?;
        login.state_digest.map(drop)
    });

    // A login service has no HSM to sign with. Its configuration names the state, and only it can encrypt one.
    let text = index.to_text(|_| None);
    files::create(&set.index_file(), text.as_bytes(), FileVisibility::Secret)?;
    added?;
    stamp_set(set, &index)
}

/// Binds the configuration to the set's state, reads it as a restore will, and writes it.
fn add_configuration(
    index: &mut BackupIndex,
    set: &BackupSet,
    mut configuration: ConfigBackup,
    recipient: Option<&x25519::Recipient>,
) -> Result {
    configuration.backup = index.state;
    configuration.made = unix_seconds();

    let json = configuration.to_json();
    ConfigBackup::parse(&json).context("a restore would refuse this backup's configuration")?;
    let bytes = match recipient {
        Some(recipient) => Zeroizing::new(recovery_key::encrypt(recipient, &json)?),
        None => json,
    };
    files::create(&set.config_file(), &bytes, FileVisibility::Secret)?;
    index.config = Some(base::sha256(&bytes));
    Ok(())
}

/// Records the set as the folder's latest backup, if it has a configuration. This is the last step of a backup.
fn stamp_set(set: &BackupSet, index: &BackupIndex) -> Result {
    let Some(config) = index.config else {
        return Ok(());
    };
    let stamped = BackupStamp {
        backup: file_name(&set.state_file()),
        fingerprint: index.fingerprint,
        sha256: [index.state, config],
        local: false,
        off_site: None,
    };

    let file = BackupStampFile::LastBackup.path(set.folder());
    off_site::write_stamp(&file, Some(&stamped))
}

/// Whether the folder's last backup has the instance's current keys.
pub(crate) fn is_current(instance: &Instance, kind: InstanceKind) -> bool {
    BackupFreshness::of(instance, kind, BackupStampFile::LastBackup) == BackupFreshness::Current
}

/// Whether a backup with the login's present keys has left the machine. `None` if no such backup ever leaves it.
pub(crate) fn are_keys_off_site(instance: &Instance) -> Option<bool> {
    let kind = InstanceKind::Login;
    let can_leave = recovery_key::is_configured(instance) && off_site::is_set_up(instance, kind);
    let copy = BackupFreshness::of(instance, kind, BackupStampFile::LastOffsiteCopy);
    can_leave.then_some(copy == BackupFreshness::Current)
}

fn print_left_out(instance: &Instance, kind: InstanceKind, left_out: &[PathBuf]) {
    if left_out.is_empty() {
        return;
    }

    let directory = instance.config_dir();
    let names = left_out
        .iter()
        .map(|path| format!("{:?}", path.strip_prefix(&directory).unwrap_or(path)));
    let mut note = format!(
        "the backup leaves out {}.",
        Vec::from_iter(names).join(", ")
    );
    if kind == InstanceKind::Dta {
        note += &format!(
            " To add a file that is not secret, list it in {}.",
            instance.etc(ADDED_FILES).display()
        );
    }

    print_wrapped("note: ", &note);
}

#[cfg(test)]
mod tests;
