//! Finds out what kind of backup a path names, and reads the configuration that belongs to it.

use std::io::Read;
use std::path::{Path, PathBuf};

use base::error::{ErrorContext, failed, refused, usage};
use base::files::low_level;
use base::{Error, Result};
use cli_support::InstanceKind;
use cli_support::instance_files::entries;
use server_support::backup_stamps::BackupStampFile;

use crate::backup::{self, BackupSet, ConfigBackup, MAX_CONFIGURATION_LEN, recovery_key};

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
}

impl BackupSource {
    /// Finds the backup that `path` names. `chosen` selects one of that folder's files.
    pub(super) fn locate(path: &Path, chosen: Option<&Path>) -> Result<Self> {
        recovery_key::ensure_not_literal_key(path)?;
        let source = match chosen {
            Some(file) => Self::from_set(&find_named_set(path, file)?, Some(path)),
            None if path.is_dir() => Self::from_set(&find_newest_set(path)?, Some(path)),
            None => Self::from_file(path)?,
        };

        if !source.state.exists() {
            return Err(refused(format!("{} is missing", source.state.display()))
                .remedy_is(COPY_AGAIN_REMEDY));
        }
        Ok(source)
    }

    fn from_set(set: &BackupSet, folder: Option<&Path>) -> Self {
        Self {
            kind: set.kind,
            state: set.state_file(),
            configuration: Some(set.config_file()).filter(|file| file.exists()),
            folder: folder.map(Path::to_owned),
        }
    }

    fn from_file(file: &Path) -> Result<Self> {
        let real = file
            .canonicalize()
            .map_err(|error| unreadable(file, &error))?;
        if let Some(set) = BackupSet::from_file(&real) {
            // A restore takes the whole folder over, and a file that was copied alone may lie in any directory.
            let folder = real
                .parent()
                .filter(|it| BackupStampFile::LastBackup.path(it).exists());
            return Ok(Self::from_set(&set, folder));
        }

        Ok(Self {
            kind: detect_kind(file)?,
            state: file.to_owned(),
            configuration: None,
            folder: None,
        })
    }

    /// The name of the state's file.
    pub(super) fn name(&self) -> String {
        backup::file_name(&self.state)
    }

    /// Reads the configuration, and checks the state's hash against it. Asks for a login service's recovery key unless
    /// `key` has it.
    pub(super) fn read_configuration(&self, key: Option<&Path>) -> Result<Option<ConfigBackup>> {
        let Some(file) = &self.configuration else {
            return Ok(None);
        };

        let bytes = low_level::read_regular(file, MAX_CONFIGURATION_LEN)
            .map_err(|error| failed(format!("cannot read {}: {error}", file.display())))?;
        let json = match self.kind {
            InstanceKind::Dta => bytes.into(),
            InstanceKind::Login => {
                let key = key.map_or_else(recovery_key::prompt, recovery_key::read)?;
                recovery_key::decrypt(&key, file, &bytes)?
            }
        };

        let configuration = ConfigBackup::parse(&json)
            .map_err(|error| error.remedy_is(COPY_AGAIN_REMEDY))
            .context(format!("cannot use {}", file.display()))?;
        if configuration.kind != self.kind
            || configuration.backup != backup::hash_file(&self.state)?
        {
            let what = format!(
                "{} is truncated or modified: it is not the file that was backed up",
                self.state.display()
            );
            return Err(refused(what).remedy_is(COPY_AGAIN_REMEDY));
        }
        Ok(Some(configuration))
    }

    /// Refuses a folder that a restore could not take over.
    pub(super) fn ensure_readable(&self) -> Result {
        let mut unread = Vec::from_iter(self.folder.clone());
        while let Some(path) = unread.pop() {
            if path.is_dir() || path.is_file() {
                std::fs::File::open(&path).map_err(|error| unreadable(&path, &error))?;
            }
            unread.extend(entries(&path)?.into_iter().filter(|it| !it.is_symlink()));
        }
        Ok(())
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
    // An interrupted copy may have left a configuration whose state has not arrived, and which no stamp names yet.
    all.retain(|set| set.state_file().exists() || stamped.as_ref().is_none_or(|last| set <= last));
    // Another tool may have copied the stamp before its backup.
    all.extend(stamped.filter(|set| all.last().is_some_and(|last| set > last)));

    let Some(newest) = all.pop() else {
        let is_backup = |path: &PathBuf| {
            BackupSet::list(path).is_ok_and(|sets| !sets.is_empty()) || detect_kind(path).is_ok()
        };
        let inner = entries(folder)?.into_iter().filter(is_backup);
        let inner = Vec::from_iter(inner.map(|path| path.display().to_string()));
        if inner.is_empty() {
            return Err(
                refused(format!("{} contains no backup", folder.display())).remedy_is(PATH_REMEDY)
            );
        }
        return Err(refused(format!(
            "{} is not a backup folder itself",
            folder.display()
        ))
        .remedy_is(format!("name {}", inner.join(" or "))));
    };

    let lacking = |set: &BackupSet| {
        [set.state_file(), set.config_file()]
            .into_iter()
            .find(|file| !file.exists())
    };
    let Some(file) = lacking(&newest) else {
        return Ok(newest);
    };

    let otherwise = match all.iter().rfind(|set| set.is_complete()) {
        Some(whole) => format!(
            "use an earlier backup with --backup {}",
            whole.state_file().display()
        ),
        // Only a folder that has had a configuration is stamped.
        None if BackupStampFile::LastBackup.path(folder).exists()
            && newest.state_file().exists() =>
        {
            format!(
                "restore only the state, with --backup {}",
                newest.state_file().display()
            )
        }
        None => return Ok(newest),
    };
    Err(refused(format!("{} is missing", file.display()))
        .remedy_is(format!("copy the folder again, or {otherwise}")))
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
