//! `dta restore`: from any backup to a running D-TA or login.
//!
//! The command examines the backup before it writes anything. From the operator's consent to the end, the instance's
//! [intent](crate::intent) has the backup's name and hash, so that the same command can resume. `progress` decides which
//! step is next.
//!
//! This file has the steps that both kinds of instance share. `dta` and `login` have the others.

mod args;
mod authenticity;
mod backup_source;
mod config_files;
mod database;
mod dta;
mod epoch_mismatch;
mod hsm_token;
mod login;
mod old_log;
mod progress;
mod recovery;
mod seal_key_check;
mod state_swap;

use std::fs;
use std::path::{Path, PathBuf};

use base::error::{conflict, failed, refused, usage};
use base::files::low_level;
use base::time::unix_seconds;
use base::{Hash, Result};
use ceremony::rehearse::temp_dir::{LockedTempDir, remove_abandoned};
use cli_support::confirmation::{Question, confirm};
use cli_support::instance_files::create_error;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, ServerRole, settings};
use server_support::backup_stamps::{BackupStampFile, COPY_SETTINGS_FILE};
use zeroize::Zeroizing;

pub use self::args::RestoreArgs;
use self::args::ensure_no_flags;
use self::backup_source::BackupSource;
use self::progress::ChosenBackup;
pub(crate) use self::progress::is_over;
use crate::backup::{self, BackedUpFile, BackupSet, ConfigBackup, PathRewrites, real_path};
use crate::certificate::TlsListenerConfig;
use crate::doctor::FindingLevel;
use crate::hsm_library::RecordedAccess;
use crate::intent::{Intent, IntentRecord, RestoreIntent};
use crate::remove::leftovers;
use crate::{facts, steps};

/// The ending that the destination's setting and `copy-backup` get below another root, so that a practice restore never
/// writes to the real off-site backup.
const DISABLED: &str = "disabled";
const TEMP_PREFIX: &str = "dta-restore-";

pub fn restore(args: &RestoreArgs) -> Result {
    let source = BackupSource::locate(&args.path, args.backup.as_deref())?;
    match source.kind {
        InstanceKind::Dta => {
            ensure_no_flags(
                &args.login,
                "this is a D-TA's backup, which needs no --recovery-key or other flags for a login service",
            )?;
            dta::run(args, source)
        }
        InstanceKind::Login => {
            ensure_no_flags(
                &args.dta,
                "this is a login service's backup, so the flags for a D-TA do not apply",
            )?;
            if database::is_database_only(args, &source)? {
                return database::run(args, &source);
            }

            let configuration = source.read_configuration(args.login.recovery_key.as_deref())?;
            let configuration = configuration.expect("without one, only the database is meant");
            InstanceRestore::new(args, source, configuration)?.restore_login()
        }
    }
}

/// A backup that has been read, and the instance that it is to become.
struct InstanceRestore<'a> {
    args: &'a RestoreArgs,
    source: BackupSource,
    /// The backed-up configuration, which has no files if the backup is only a state.
    configuration: ConfigBackup,
    /// The hash of that configuration, which has the hash of the state.
    hash: Hash,
    instance: Instance,
    /// Whether `--root` names another directory than the backup's. What lies outside it may then belong to the live
    /// instance.
    is_below_another_root: bool,
    rewrites: PathRewrites,
    hsm_access: RecordedAccess,
    record: IntentRecord,
}

impl<'a> InstanceRestore<'a> {
    fn new(
        args: &'a RestoreArgs,
        source: BackupSource,
        mut configuration: ConfigBackup,
    ) -> Result<Self> {
        let json = Zeroizing::new(serde_json::to_vec(&configuration).map_err(failed)?);
        let hash = base::sha256(&json);
        configuration.exclude_other_services(&args.instance.root);
        let name = &configuration.name;
        if let Some(given) = &args.instance.name
            && given != name
        {
            return Err(usage(format!(
                "this is a backup of {name}, and an instance cannot be renamed"
            ))
            .remedy_is("omit --instance"));
        }

        let instance = if args.check {
            Instance::at(name, &args.instance.root)
        } else {
            let instance = Instance::new(name, &args.instance.root, source.kind.users())?;
            leftovers::ensure_no_removal_under_way(&instance)?;
            instance
        };

        let is_below_another_root =
            !instance.is_system && !is_same_path(&instance.root, &configuration.root);
        let mut rewrites = if is_below_another_root {
            configuration.rewrites_for_instance(&instance)
        } else {
            configuration.rewrites_for_root(&instance.root)
        };
        if let Some(new) = &args.dta.anchor_dir
            && let Some(old) = configuration.setting(ServerRole::Authority, "anchor_dir")
        {
            rewrites
                .prefixes
                .insert(0, (old, new.display().to_string()));
        }

        if is_below_another_root {
            for entry in &mut configuration.files {
                let path = instance.root.join(&entry.path);
                if [OFFSITE_BACKUP_COMMAND, COPY_SETTINGS_FILE]
                    .iter()
                    .any(|it| path == instance.etc(it))
                {
                    entry.path.add_extension(DISABLED);
                }
            }
        }

        Ok(Self {
            hsm_access: RecordedAccess::take_from(&mut configuration),
            record: IntentRecord::of(&instance),
            args,
            source,
            configuration,
            hash,
            instance,
            is_below_another_root,
            rewrites,
        })
    }

    /// When the backup was made, and how long ago.
    fn describe_backup_time(&self) -> String {
        let made = self.configuration.made;
        let ago = match unix_seconds().saturating_sub(made) / 3_600 {
            hours @ ..48 => format!("{hours} h"),
            hours => format!("{} days", hours / 24),
        };
        format!(
            "{} ({ago} ago)",
            ::login::email::format_time(made.cast_signed())
        )
    }

    /// A path in the configuration that this machine has, or else in the one that it will get.
    fn configured_path(&self, role: ServerRole, key: &str) -> Result<PathBuf> {
        let in_backup = self.configuration.setting(role, key);
        let in_backup = in_backup.map(|path| self.rewrites.apply(&path).to_string());

        // `--check` assumes an empty machine. A damaged file gives way to the backup's.
        let here = self
            .instance
            .setting(role, key)
            .unwrap_or_default()
            .pop()
            .filter(|_| !self.args.check);

        let named = here.or(in_backup).ok_or_else(|| {
            refused(format!("the backup has no {role}.toml with `{key}`")).remedy_is(format!(
                "use another backup with --backup, or restore your own copy of {} first",
                self.instance.config_dir().display()
            ))
        })?;
        Ok(self.instance.etc(&named))
    }

    /// Writes the configuration below a temporary root, which is in memory because of a login's secrets.
    fn write_to_temp_root(&self) -> Result<(LockedTempDir, Instance)> {
        let root = private_temp_dir(Path::new("/dev/shm"))?;
        let instance = Instance::at(&self.instance.name, root.path());
        let rewrites = self.configuration.rewrites_for_root(root.path());

        config_files::write(
            &instance,
            self.source.kind,
            &self.configuration.files,
            root.path(),
            &rewrites,
        )
        .map_err(|error| {
            refused("the backup's files cannot be installed")
                .because(error)
                .remedy_is("use another backup with --backup")
        })?;
        Ok((root, instance))
    }

    fn print_check_passed(&self, mut facts: serde_json::Value) -> Result {
        if !is_json() {
            let noun = if self.source.folder.is_some() {
                "folder"
            } else {
                "file"
            };
            let verdict = match self.args.dta.without_hsm {
                true => "is intact. No HSM was asked for its seal key",
                false => "can be restored",
            };
            terminal_io::print_line(&format!("\nThis {noun} {verdict}."));
            return Ok(());
        }

        facts["ok"] = true.into();
        self.print_json_report(facts)
    }

    fn print_json_report(&self, mut facts: serde_json::Value) -> Result {
        facts["name"] = self.instance.name.clone().into();
        facts["kind"] = serde_json::json!(self.source.kind);
        facts["backup"] = self.source.state.to_string_lossy().into();
        facts["made"] = self.configuration.made.into();
        print_json(&facts)
    }

    /// The restore that this run or an earlier one has begun.
    fn intent(&self) -> Option<RestoreIntent> {
        match self.record.intent()? {
            Intent::Restore(intent) => Some(intent),
            Intent::Initialise => None,
        }
    }

    fn observe_backup(&self) -> Result<ChosenBackup> {
        Ok(ChosenBackup {
            name: self.source.name(),
            hash: self.hash.to_string(),
            is_newest_local: self.args.backup.is_none()
                && facts::is_dir(&self.args.path)?
                && self.is_in_local_folder()?,
        })
    }

    /// Whether the instance's configuration is the machine's own, and does not come from a restore.
    fn was_set_up(&self) -> Result<bool> {
        let config = self.instance.config_file(self.source.kind.role());
        match self.intent() {
            Some(intent) => Ok(intent.was_set_up),
            None => Ok(facts::exists(&config)?),
        }
    }

    fn already_exists_error(&self) -> base::Error {
        conflict(format!(
            "{} is on this machine already, with its state; nothing was changed",
            self.instance.name
        ))
    }

    /// Whether this machine's own folder has the backup.
    fn is_in_local_folder(&self) -> Result<bool> {
        let own = self.instance.backup_folder(self.source.kind);
        Ok(facts::exists(&own.join(self.source.name()))?)
    }

    /// The instance's files that are on this machine already, with other content than the backup's.
    fn differing_files(&self) -> Vec<PathBuf> {
        let differs = |entry: &BackedUpFile| {
            let path = self.instance.root.join(&entry.path);
            let found = base::text::read_bytes(&path, base::text::MAX_FILE_LEN).ok()?;
            (found != entry.bytes(&self.rewrites)?).then_some(path)
        };
        self.configuration
            .files
            .iter()
            .filter_map(differs)
            .collect()
    }

    /// The files that make way for the backup's: those of an earlier attempt, and any configuration that is damaged.
    fn displaced_files(&self) -> Vec<PathBuf> {
        let mut files = self.differing_files();
        if !self.is_second_attempt() {
            files.retain(|file| {
                backup::has_extension(file, &["toml"]) && settings::read(file).is_err()
            });
        }
        files
    }

    /// Whether an earlier attempt has laid out the files of another backup.
    fn is_second_attempt(&self) -> bool {
        self.intent().is_some_and(|begun| {
            let is_changed = begun.hash.is_some_and(|hash| hash != self.hash.to_string());
            !begun.was_set_up && (begun.backup != self.source.name() || is_changed)
        })
    }

    /// An off-site backup may lack keys that this machine's own folder has. Refuses one whose state digest shows that, and
    /// warns of any other earlier backup.
    fn ensure_no_better_backup(&self) -> Result {
        let own = self.instance.backup_folder(self.source.kind);
        let Some((set, last)) = self
            .source
            .set()
            .zip(BackupStampFile::LastBackup.read(&own))
        else {
            return Ok(());
        };
        if last.backup <= self.source.name()
            || Some(last.fingerprint) == self.source.fingerprint()
            || !facts::exists(&own.join(&last.backup))?
        {
            return Ok(());
        }

        let mut what = format!(
            "{} has a later backup, which may have keys that are not in this backup",
            own.display()
        );
        if !set.is_known_in(&own)? {
            what += ". If this machine was rolled back to a snapshot, the backup that you selected is still the correct one";
        } else if facts::is_dir(&self.args.path)? && self.args.backup.is_none() {
            return Err(conflict(what).remedy_is(format!(
                "restore that folder, or choose the earlier backup with --backup {}",
                self.source.name()
            )));
        }

        print_wrapped("warning: ", &format!("{what}."));
        Ok(())
    }

    fn ask_consent(&self) -> Result {
        self.ensure_no_better_backup()?;

        let files = &self.configuration.files;
        for entry in files {
            if let Some(from) = &entry.from {
                let to = self.instance.root.join(&entry.path);
                print_wrapped(
                    "note: ",
                    &format!("{from:?} is restored as {}.", to.display()),
                );
            }
        }
        for (from, to) in &self.rewrites.exact {
            print_wrapped("note: ", &format!("{from:?} is restored as {to}."));
        }

        let mut names = files.iter().map(|it| backup::file_name(&it.path));
        if let Some(name) = names.find(|name| name.ends_with(DISABLED)) {
            let note = format!(
                "the off-site backup is turned off, in {name}, because this may be a practice restore. If it is not, \
                 remove the ending of that file's name afterwards, or run `dta backup --copy-to DIR`."
            );
            print_wrapped("note: ", &note);
        }

        let displaced = self.displaced_files();
        let mut kept = self.differing_files();
        kept.retain(|file| !displaced.contains(file));
        for (files, fate) in [(displaced, "are moved aside"), (kept, "stay")] {
            if !files.is_empty() {
                let list = leftovers::list(&files);
                print_wrapped(
                    "note: ",
                    &format!("these files differ from the backup's, and {fate}: {list}"),
                );
            }
        }

        let warning = if self.was_set_up()? {
            "If another machine has replaced this one, do not restore here, and keep this one off."
        } else if self.source.kind == InstanceKind::Dta {
            "Unless this is a practice restore, the old machine must be off, and must never start again."
        } else {
            "The old machine must be off, and must never start again."
        };
        print_wrapped("", warning);
        confirm(self.args.yes, Question::Restore, "nothing was changed")
    }

    /// Makes room for the backup's files, and records the intent.
    fn begin(&self) -> Result {
        let intent = RestoreIntent {
            backup: self.source.name(),
            hash: Some(self.hash.to_string()),
            was_set_up: self.was_set_up()?,
        };
        if let Some(aside) = steps::move_aside(&self.instance, self.displaced_files())? {
            print_wrapped("note: ", &format!("they are now in {}.", aside.display()));
        }
        self.record.begin(Intent::Restore(intent))
    }

    /// Writes the configuration, and imports the backup folder.
    ///
    /// Call this only until the state is restored. A file that is gone since, such as a checkpoint that
    /// `dta login accept-log` has moved aside, must not come back.
    fn write_files(&self) -> Result {
        let instance = &self.instance;
        config_files::write(
            instance,
            self.source.kind,
            &self.configuration.files,
            &instance.root,
            &self.rewrites,
        )?;
        instance.write_missing(&[])?;

        (self.source.set()).map_or(Ok(()), |set| self.import_folder(&set))
    }

    /// Adds the copy's backups to this machine's own folder, so that the next backup continues them.
    fn import_folder(&self, restored: &BackupSet) -> Result {
        let user = self.source.kind.user();
        let own = self.instance.backup_folder(self.source.kind);
        fs::create_dir_all(&own).map_err(create_error(&own))?;
        // The folder may be a link to another disk.
        let own = own.canonicalize().map_err(create_error(&own))?;
        self.instance.claim_directory(&own, user)?;

        if !restored.is_known_in(&own)? {
            low_level::remove_if_exists(&BackupStampFile::LastOffsiteCopy.path(&own))
                .map_err(create_error(&own))?;
        }
        backup::import_folder(restored, &own)?;
        self.instance.chown_recursive(&own, user)
    }

    /// Gives the proxy or the portal the certificate of the flags. Asks for one if it has none.
    fn install_certificate(&self, role: ServerRole) -> Result {
        let Some(listener) = TlsListenerConfig::find(&self.instance.config_dir(), role) else {
            return self.args.certificate.ensure_none(role);
        };

        let flags = &self.args.certificate;
        let [chain, key] = &listener.files;
        let has_chain = facts::exists(chain)?;
        let is_whole = has_chain && (facts::exists(key)? || flags.tls_key.is_some());
        if !is_whole && !flags.has_any() {
            let held = has_chain.then(|| format!(", which is {}", chain.display()));
            let what = format!(
                "The TLS key is not in the backup. Specify a new certificate, or the old one{}.",
                held.unwrap_or_default()
            );
            print_wrapped("", &what);
        }

        let answers = if is_whole {
            flags.clone()
        } else {
            flags.prompt_for_missing()?
        };
        answers.renew(&self.instance, &listener, true).map(drop)
    }

    /// Starts the target, and all else that was enabled.
    fn start(&self, roles: &[ServerRole], is_ready: impl Fn() -> bool) -> Result {
        let target = self.source.kind.systemd_target(&self.instance.name);
        let mut units = Vec::from_iter(self.configuration.units.iter().map(String::as_str));
        units.retain(|unit| *unit != target);
        units.insert(0, &target);
        steps::start_services(&self.instance, &units, roles, is_ready).map(drop)
    }

    /// Makes the first backup on this machine, and ends the restore.
    fn finish(&self) -> Result {
        backup::create_and_try_copy(&self.instance, self.source.kind)?;
        steps::run_doctor(&self.instance, &[FindingLevel::Warn, FindingLevel::Fail])?;
        self.record.end()
    }
}

fn print_losses(all: &[String]) {
    terminal_io::print_line("\nWhat a restore loses:");
    all.iter().for_each(|one| print_wrapped("  - ", one));
}

/// Whether two paths lead to one place, even through links.
fn is_same_path(one: &Path, other: &Path) -> bool {
    real_path(one) == real_path(other)
}

/// Also removes what an interrupted restore has left in `parent`: a decrypted database, secrets, or a whole log.
fn private_temp_dir(parent: &Path) -> Result<LockedTempDir> {
    remove_abandoned(parent, TEMP_PREFIX);
    LockedTempDir::create(parent, TEMP_PREFIX).map_err(failed)
}

#[cfg(test)]
mod resume_tests;
#[cfg(test)]
mod tests;
