//! Finds out what kind of backup a path names, and reads the configuration that belongs to it.

use std::io::Read;
use std::path::{Path, PathBuf};

use base::error::{Context, failed, refused, usage};
use base::files::raw;
use base::{Error, Result};
use cli_support::Kind;
use cli_support::files::entries;
use server_support::backups::Stamp;

use crate::backup::{self, Configuration, LONGEST_CONFIGURATION, Set, recovery_key};

/// How a state's file begins, in every release.
const BEGINNINGS: [(Kind, &[u8; 12]); 2] =
    [(Kind::Dta, b"dta backup v"), (Kind::Login, b"SQLite forma")];
const WHAT_TO_NAME: &str = "name a copy of /var/backups/dta/NAME or /var/backups/dta-login/NAME, or a file that \
    `dta backup --out` has written, and run this as root";
const COPY_AGAIN: &str = "copy the folder again, or take an earlier backup with --backup";

/// The files of one backup.
pub(super) struct Source {
    pub(super) kind: Kind,
    pub(super) state: PathBuf,
    /// A file of `dta backup --out` has no configuration, and neither has a folder from before 0.5.0.
    pub(super) configuration: Option<PathBuf>,
    pub(super) folder: Option<PathBuf>,
}

impl Source {
    /// Finds the backup that `path` names. `chosen` selects one of that folder's files.
    pub(super) fn at(path: &Path, chosen: Option<&Path>) -> Result<Self> {
        recovery_key::refuse_as_argument(path)?;
        let source = match chosen {
            Some(file) => Self::of_set(&chosen_in(path, file)?, Some(path)),
            None if path.is_dir() => Self::of_set(&newest_in(path)?, Some(path)),
            None => Self::of_file(path)?,
        };

        if !source.state.exists() {
            return Err(
                refused(format!("{} is missing", source.state.display())).remedy_is(COPY_AGAIN)
            );
        }
        Ok(source)
    }

    fn of_set(set: &Set, folder: Option<&Path>) -> Self {
        Self {
            kind: set.kind,
            state: set.state(),
            configuration: Some(set.configuration()).filter(|file| file.exists()),
            folder: folder.map(Path::to_owned),
        }
    }

    fn of_file(file: &Path) -> Result<Self> {
        let real = file
            .canonicalize()
            .map_err(|error| unreadable(file, &error))?;
        if let Some(set) = Set::of(&real) {
            // A restore takes the whole folder over, and a file that was copied alone may lie in any directory.
            let folder = real.parent().filter(|it| Stamp::Made.path(it).exists());
            return Ok(Self::of_set(&set, folder));
        }

        Ok(Self {
            kind: kind_of(file)?,
            state: file.to_owned(),
            configuration: None,
            folder: None,
        })
    }

    /// The name of the state's file.
    pub(super) fn name(&self) -> String {
        self.state
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    }

    /// Reads the configuration, and checks the state's hash against it. Asks for a login service's recovery key unless
    /// `key` has it.
    pub(super) fn read_configuration(&self, key: Option<&Path>) -> Result<Option<Configuration>> {
        let Some(file) = &self.configuration else {
            return Ok(None);
        };

        let bytes = raw::read_regular(file, LONGEST_CONFIGURATION)
            .map_err(|error| failed(format!("cannot read {}: {error}", file.display())))?;
        let json = match self.kind {
            Kind::Dta => bytes.into(),
            Kind::Login => {
                let key = key.map_or_else(recovery_key::ask, recovery_key::read)?;
                recovery_key::open(&key, file, &bytes)?
            }
        };

        let configuration = Configuration::parse(&json)
            .map_err(|error| error.remedy_is(COPY_AGAIN))
            .context(format!("cannot use {}", file.display()))?;
        if configuration.kind != self.kind || configuration.backup != backup::hash_of(&self.state)?
        {
            let what = format!(
                "{} is cut off or changed: it is not the file that was backed up",
                self.state.display()
            );
            return Err(refused(what).remedy_is(COPY_AGAIN));
        }
        Ok(Some(configuration))
    }

    /// Refuses a folder that a restore could not take over.
    pub(super) fn expect_readable(&self) -> Result {
        let mut unread = Vec::from_iter(self.folder.clone());
        while let Some(path) = unread.pop() {
            if path.is_dir() || path.is_file() {
                std::fs::File::open(&path).map_err(|error| unreadable(&path, &error))?;
            }
            unread.extend(entries(&path).into_iter().filter(|it| !it.is_symlink()));
        }
        Ok(())
    }
}

fn chosen_in(folder: &Path, file: &Path) -> Result<Set> {
    let name = file.file_name().unwrap_or_default();
    let is_inside =
        file == name || file.with_file_name("").canonicalize().ok() == folder.canonicalize().ok();
    let set = Set::of(&folder.join(name));
    set.filter(|set| is_inside && Set::all_in(folder).contains(set))
        .ok_or_else(|| {
            usage(format!(
                "{} is no backup in {}",
                file.display(),
                folder.display()
            ))
            .remedy_is("name one of its nightly-* files")
        })
}

/// The folder's newest backup. Never silently skips a newer one that is incomplete.
fn newest_in(folder: &Path) -> Result<Set> {
    let mut all = Set::all_in(folder);
    // A copy that was interrupted may have the stamp, but not its backup.
    let stamped = Set::stamped(Stamp::Made, folder);
    all.extend(stamped.filter(|set| all.last().is_some_and(|last| set > last)));

    let Some(newest) = all.pop() else {
        let is_backup = |path: &PathBuf| !Set::all_in(path).is_empty() || kind_of(path).is_ok();
        let inner = entries(folder).into_iter().filter(is_backup);
        let inner = Vec::from_iter(inner.map(|path| path.display().to_string()));
        if inner.is_empty() {
            return Err(
                refused(format!("{} holds no backup", folder.display())).remedy_is(WHAT_TO_NAME)
            );
        }
        return Err(refused(format!(
            "{} is not a backup folder itself",
            folder.display()
        ))
        .remedy_is(format!("name {}", inner.join(" or "))));
    };

    let lacking = |set: &Set| {
        [set.state(), set.configuration()]
            .into_iter()
            .find(|file| !file.exists())
    };
    let Some(file) = lacking(&newest) else {
        return Ok(newest);
    };

    let otherwise = match all.iter().rfind(|set| set.is_whole()) {
        Some(whole) => format!(
            "take an earlier backup with --backup {}",
            whole.state().display()
        ),
        // Only a folder that has had a configuration is stamped.
        None if Stamp::Made.path(folder).exists() && newest.state().exists() => {
            format!(
                "restore only the state, with --backup {}",
                newest.state().display()
            )
        }
        None => return Ok(newest),
    };
    Err(refused(format!("{} is missing", file.display()))
        .remedy_is(format!("copy the folder again, or {otherwise}")))
}

fn kind_of(file: &Path) -> Result<Kind> {
    let mut head = Vec::new();
    raw::open_regular(file)
        .and_then(|opened| opened.take(64).read_to_end(&mut head))
        .map_err(|error| unreadable(file, &error))?;

    // A D-TA's backup is text, so an editor may have marked or re-encoded it. Its reader says what to do then.
    head.retain(|byte| byte.is_ascii() && *byte != 0);
    let known = BEGINNINGS
        .into_iter()
        .find(|(_, beginning)| head.trim_ascii().starts_with(*beginning));
    // An authority's own database is an SQLite file too.
    let known = known.filter(|_| !file.ends_with(super::staging::STATE));
    known.map(|(kind, _)| kind).ok_or_else(|| {
        refused(format!(
            "{} is no backup of a D-TA or a login",
            file.display()
        ))
        .remedy_is(WHAT_TO_NAME)
    })
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    refused(format!("cannot read {}: {error}", path.display())).remedy_is(WHAT_TO_NAME)
}
