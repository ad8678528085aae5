//! Finds out what kind of backup a path names, verifies it, and reads its parts.

use std::cell::OnceCell;
use std::io::Read;
use std::path::{Path, PathBuf};

use auditor::LogPieces;
use base::error::{ErrorContext, error_chain, refused, usage};
use base::files::{self, FileVisibility, low_level};
use base::{Error, Hash, Result};
use ceremony::cli::backup::unusable_backup;
use ceremony::rehearse::temp_dir::LockedTempDir;
use cli_support::instance_files::entries;
use cli_support::terminal_io::print_diagnostic;
use cli_support::{Instance, InstanceKind};
use operator_protocol::holder::x25519::Identity;
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::records::RECORDS_DIR;
use server_support::backup_stamps::BackupStampFile;
use state::backup::{MAX_BACKUP_LEN, StateBackup};

use crate::backup::{
    self, BackupSet, ConfigBackup, LOG_DIRS, MAX_CONFIGURATION_LEN, OLD_LOGS_DIR, PIECES_DIR,
    SignedIndex, recovery_key,
};
use crate::facts;

/// How a state's file begins, in every release.
const FILE_MAGIC: [(InstanceKind, &[u8; 12]); 2] = [
    (InstanceKind::Dta, b"dta backup v"),
    (InstanceKind::Login, b"SQLite forma"),
];
const PATH_REMEDY: &str = "run this as root, and specify a copy of /var/backups/dta/NAME or /var/backups/dta-login/NAME, or a file written \
    by `dta backup --out`";
const COPY_AGAIN_REMEDY: &str = "copy the folder again, or use an earlier backup with --backup";

/// The files of one backup.
pub(super) struct BackupSource {
    pub(super) kind: InstanceKind,
    pub(super) state: PathBuf,
    /// A file of `dta backup --out` has no configuration, and neither has a folder from before 0.5.0.
    pub(super) configuration: Option<PathBuf>,
    pub(super) folder: Option<PathBuf>,
    /// Release 0.10.0 wrote no index.
    index: Option<SignedIndex>,
    recovery_key: OnceCell<Identity>,
    /// Holds a decrypted database, or the logs that have been unpacked.
    scratch: OnceCell<LockedTempDir>,
}

impl BackupSource {
    /// Finds the backup that `path` names. `chosen` selects one of that folder's files.
    pub(super) fn locate(path: &Path, chosen: Option<&Path>) -> Result<Self> {
        recovery_key::ensure_not_literal_key(path)?;
        let source = match chosen {
            Some(file) => Self::from_set(&find_named_set(path, file)?, Some(path))?,
            None if facts::is_dir(path)? => Self::from_set(&find_newest_set(path)?, Some(path))?,
            None => Self::from_file(path)?,
        };

        if !facts::exists(&source.state)? {
            return Err(refused(format!("{} is missing", source.state.display()))
                .remedy_is(COPY_AGAIN_REMEDY));
        }
        Ok(source)
    }

    fn new(kind: InstanceKind, state: PathBuf) -> Self {
        Self {
            kind,
            state,
            configuration: None,
            folder: None,
            index: None,
            recovery_key: OnceCell::new(),
            scratch: OnceCell::new(),
        }
    }

    fn from_set(set: &BackupSet, folder: Option<&Path>) -> Result<Self> {
        // The backup then counts as unsigned.
        let index = set.read_index().unwrap_or_else(|error| {
            print_diagnostic("warning: ", &error_chain(&error));
            None
        });

        Ok(Self {
            configuration: facts::exists(&set.config_file())?.then(|| set.config_file()),
            folder: folder.map(Path::to_owned),
            index,
            ..Self::new(set.kind, set.state_file())
        })
    }

    fn from_file(file: &Path) -> Result<Self> {
        let real = file
            .canonicalize()
            .map_err(|error| unreadable(file, &error))?;
        let Some(set) = BackupSet::from_file(&real) else {
            return Ok(Self::new(detect_kind(file)?, file.to_owned()));
        };

        // A restore takes the whole folder over, and a file that was copied alone may lie in any directory.
        let is_in_a_folder = facts::exists(&set.index_file())?
            || facts::exists(&BackupStampFile::LastBackup.path(set.folder()))?;
        Self::from_set(&set, is_in_a_folder.then(|| set.folder()))
    }

    /// The name of the state's file.
    pub(super) fn name(&self) -> String {
        backup::file_name(&self.state)
    }

    /// The backup's files, if they are in a backup folder.
    pub(super) fn set(&self) -> Option<BackupSet> {
        BackupSet::from_file(&self.state).filter(|_| self.folder.is_some())
    }

    /// The backup's state digest, or else that of its folder's last backup.
    pub(super) fn fingerprint(&self) -> Option<Hash> {
        if let Some(signed) = &self.index {
            return Some(signed.index.fingerprint);
        }
        let last = BackupStampFile::LastBackup.read(self.folder.as_ref()?)?;
        Some(last.fingerprint)
    }

    /// Reads the configuration, and checks it and the state against each other and against the index. Asks for a login
    /// service's recovery key unless `key` has it.
    pub(super) fn read_configuration(&self, key: Option<&Path>) -> Result<Option<ConfigBackup>> {
        let Some(file) = &self.configuration else {
            return Ok(None);
        };

        let bytes = low_level::read_regular(file, MAX_CONFIGURATION_LEN)
            .map_err(backup::read_error(file))?;
        let hash = base::sha256(&bytes);
        let json = match self.kind {
            InstanceKind::Dta => bytes.into(),
            InstanceKind::Login => recovery_key::decrypt(self.recovery_key(key)?, file, &bytes)?,
        };

        let mut configuration = ConfigBackup::parse(&json)
            .map_err(|error| error.remedy_is(COPY_AGAIN_REMEDY))
            .context(format!("cannot use {}", file.display()))?;
        if configuration.kind != self.kind
            || configuration.backup != backup::hash_file(&self.state)?
        {
            return Err(modified_error(&self.state));
        }

        if let Some(signed) = &self.index
            && self.kind == InstanceKind::Dta
        {
            if (signed.index.state, signed.index.config) != (configuration.backup, Some(hash)) {
                return Err(modified_error(file));
            }

            let state = StateBackup::parse(&files::read(&self.state, MAX_BACKUP_LEN as u64)?)
                .map_err(|error| unusable_backup(&self.state, error))?;
            let is_signed = (signed.is_signed_by(state.chain()))
                .map_err(|error| error.remedy_is(COPY_AGAIN_REMEDY))
                .context(format!("cannot use the index of {}", self.state.display()))?;
            configuration.signed_by = is_signed.then(|| state.chain().authority_id());
        }
        Ok(Some(configuration))
    }

    fn recovery_key(&self, source: Option<&Path>) -> Result<&Identity> {
        if let Some(key) = self.recovery_key.get() {
            return Ok(key);
        }
        let key = source.map_or_else(recovery_key::prompt, recovery_key::read)?;
        Ok(self.recovery_key.get_or_init(|| key))
    }

    /// The path of a login service's database, which is decrypted first if it must be. `key` is as in
    /// [`Self::read_configuration`].
    pub(super) fn database(&self, key: Option<&Path>) -> Result<PathBuf> {
        if !recovery_key::is_encrypted(&self.state)? {
            return Ok(self.state.clone());
        }

        let plain = self.scratch()?.join(self.name());
        if !facts::exists(&plain)? {
            recovery_key::decrypt_file(self.recovery_key(key)?, &self.state, &plain)?;
        }
        Ok(plain)
    }

    fn scratch(&self) -> Result<&Path> {
        if let Some(directory) = self.scratch.get() {
            return Ok(directory.path());
        }

        // A log may have gigabytes, and /tmp is often in memory.
        let parent = std::env::var_os("TMPDIR").unwrap_or_else(|| "/var/tmp".into());
        let directory = super::private_temp_dir(parent.as_ref())
            .or_else(|_| super::private_temp_dir(Path::new("/tmp")))?;
        Ok(self.scratch.get_or_init(|| directory).path())
    }

    /// Finds the folder's copy of the backup's log, as the first one that `verify` accepts. `verify` gets a log's
    /// directory and, with `is_thorough`, its archive.
    pub(super) fn find_log<T>(
        &self,
        folder: &Path,
        is_thorough: bool,
        verify: impl Fn(&Path, Vec<PathBuf>) -> Result<T>,
    ) -> Result<(PathBuf, T)> {
        let own = self.index.as_ref().map(|signed| &signed.index);
        if let Some(index) = own.filter(|_| is_thorough) {
            index.check_pieces(folder)?;
        }

        // The newest backup has most of that log. A backup without an index may belong to the first log in pieces.
        let own = own.and_then(|index| index.logs.last());
        let newest = BackupSet::newest_indexed(folder)?;
        let mut logs = newest.iter().flat_map(|(_, index)| &index.logs);
        let latest = logs.find(|log| own.is_none_or(|own| own.name == log.name));

        let mut failure = None;
        let mut attempt = |log: Result<PathBuf>, shards| {
            let found = log.and_then(|log| verify(&log, shards).map(|report| (log, report)));
            found
                .map_err(|error| failure = failure.take().or(Some(error)))
                .ok()
        };
        for (name, log) in [("newest", latest), ("own", own.filter(|_| own != latest))] {
            if let Some(log) = log
                && let Some(found) = attempt(self.unpack(folder, log, name), Vec::new())
            {
                return Ok(found);
            }
        }

        // Release 0.10.0 kept whole logs. A backup from before an earlier restore belongs to one of the old ones.
        let old = entries(&folder.join(OLD_LOGS_DIR))?;
        for directory in std::iter::once(folder.to_owned()).chain(old) {
            for log in LOG_DIRS.map(|name| directory.join(name)) {
                let mut shards = entries(&directory.join(AUDIT_DIR))?;
                // A restore needs no archived shard, and reading them all can take long.
                shards.retain(|shard| is_thorough && shard.extension().is_none());
                if facts::exists(&log)?
                    && let Some(found) = attempt(Ok(log), shards)
                {
                    return Ok(found);
                }
            }
        }
        Err(failure.unwrap_or_else(|| refused(format!("{} has none", folder.display()))))
    }

    fn unpack(&self, folder: &Path, log: &LogPieces, name: &str) -> Result<PathBuf> {
        let to = self.scratch()?.join(name);
        if !facts::exists(&to)?
            && let Err(error) = log.unpack(&folder.join(PIECES_DIR), &to)
        {
            let _ = low_level::remove_tree(&to);
            let what = format!("cannot unpack it in {}: {error}", to.display());
            return Err(refused(what));
        }
        Ok(to)
    }

    /// Adds the records of the D-TA's ceremonies to its state directory. What is there already stays as it is.
    pub(super) fn restore_records(&self, instance: &Instance, state_dir: &Path) -> Result {
        let Some((signed, folder)) = self.index.as_ref().zip(self.folder.as_ref()) else {
            return Ok(());
        };

        // The authority's user may be unable to read the folder.
        let records = signed.index.read_records(folder);
        instance.run_as_user(InstanceKind::Dta.user(), || {
            for (name, bytes) in &records {
                let path = state_dir.join(RECORDS_DIR).join(name);
                if !facts::exists(&path)? {
                    files::create_directories(low_level::parent_directory(&path))?;
                    files::create(&path, bytes, FileVisibility::Secret)?;
                }
            }
            Ok(())
        })
    }
}

fn find_named_set(folder: &Path, file: &Path) -> Result<BackupSet> {
    let name = file.file_name().unwrap_or_default();
    let is_inside =
        file == name || file.with_file_name("").canonicalize().ok() == folder.canonicalize().ok();
    let set = BackupSet::from_file(&folder.join(name));
    let all = BackupSet::list(folder)?;
    set.filter(|set| is_inside && all.contains(set))
        .ok_or_else(|| {
            usage(format!(
                "{} is not a backup in {}",
                file.display(),
                folder.display()
            ))
            .remedy_is("name one of its nightly-* files")
        })
}

/// The folder's newest backup. Never silently skips a newer one that is incomplete.
fn find_newest_set(folder: &Path) -> Result<BackupSet> {
    let mut all = BackupSet::list(folder)?;
    let stamped = BackupSet::from_stamp(BackupStampFile::LastBackup, folder);
    let indexed = BackupSet::newest_indexed(folder)?.map(|(set, _)| set);

    // A backup or a copy that was cut short has left files that neither an index nor a stamp names.
    let finished = indexed.clone().max(stamped.clone());
    while let Some(last) = all.last()
        && finished.as_ref().is_some_and(|finished| last > finished)
        && (indexed.is_some() || !facts::exists(&last.state_file())?)
    {
        let warning = format!(
            "the later backup {} is incomplete, and is passed over. To use it anyway, name it with --backup.",
            last.state_file().display()
        );
        print_diagnostic("warning: ", &warning);
        all.pop();
    }
    // Another tool may have copied the stamp before its backup.
    all.extend(stamped.filter(|set| all.last().is_some_and(|last| set > last)));

    let Some(newest) = all.pop() else {
        return Err(no_backup_error(folder)?);
    };
    let lacking = match facts::exists(&newest.state_file())? {
        true if newest.is_complete()? => return Ok(newest),
        true => newest.config_file(),
        false => newest.state_file(),
    };

    let mut whole = None;
    for set in &all {
        whole = set.is_complete()?.then_some(set).or(whole);
    }
    // A login service without a recovery key has never had a configuration in its folder, nor a stamp.
    let has_had_one = facts::exists(&BackupStampFile::LastBackup.path(folder))?
        || indexed.is_some() && newest.kind == InstanceKind::Dta;
    let otherwise = match whole {
        Some(whole) => format!(
            "use an earlier backup with --backup {}",
            whole.state_file().display()
        ),
        None if has_had_one && lacking == newest.config_file() => format!(
            "restore only the state, with --backup {}",
            newest.state_file().display()
        ),
        None => return Ok(newest),
    };
    Err(refused(format!("{} is missing", lacking.display()))
        .remedy_is(format!("copy the folder again, or {otherwise}")))
}

/// The refusal of a directory that has no backup of its own, and may have backup folders.
fn no_backup_error(folder: &Path) -> Result<Error> {
    let is_backup = |path: &PathBuf| {
        BackupSet::list(path).is_ok_and(|sets| !sets.is_empty()) || detect_kind(path).is_ok()
    };
    let inner = entries(folder)?.into_iter().filter(is_backup);
    let inner = Vec::from_iter(inner.map(|path| path.display().to_string()));

    let shown = folder.display();
    Ok(match inner.is_empty() {
        true => refused(format!("{shown} contains no backup")).remedy_is(PATH_REMEDY),
        false => refused(format!("{shown} is not a backup folder itself"))
            .remedy_is(format!("name {}", inner.join(" or "))),
    })
}

fn detect_kind(file: &Path) -> Result<InstanceKind> {
    let mut head = Vec::new();
    low_level::open_regular(file)
        .and_then(|opened| opened.take(64).read_to_end(&mut head))
        .map_err(|error| unreadable(file, &error))?;

    // A D-TA's backup is text, so an editor may have marked or re-encoded it. Its reader says what to do then.
    head.retain(|byte| byte.is_ascii() && *byte != 0);
    let known = FILE_MAGIC
        .into_iter()
        .find(|(_, beginning)| head.trim_ascii().starts_with(*beginning));
    // An authority's own database is an SQLite file too.
    let known = known.filter(|_| !file.ends_with(super::state_swap::STATE_FILE));
    known.map(|(kind, _)| kind).ok_or_else(|| {
        refused(format!(
            "{} is not a backup of a D-TA or a login service",
            file.display()
        ))
        .remedy_is(PATH_REMEDY)
    })
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    refused(format!("cannot read {}: {error}", path.display())).remedy_is(PATH_REMEDY)
}

fn modified_error(file: &Path) -> Error {
    refused(format!(
        "{} is truncated or modified: it is not the file that was backed up",
        file.display()
    ))
    .remedy_is(COPY_AGAIN_REMEDY)
}
