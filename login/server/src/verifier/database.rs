//! Finds the database for a configuration: opens it at a start, creates the first one, and restores a backup.

use std::fs::{self, DirBuilder};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::low_level::non_root_owner;
use base::files::{self, FileVisibility};
use base::{ExitKind, Result};
use login::app_registry::{AppChange, AppComparison, KnownApps};
use login::settings::LoginSettings;
use login::{
    BackupTrust, DatabaseLocation, DatabaseStartupState, Error, LoginContext, LoginDatabase,
    LoginRestoreReport, NewerRestrictions, PostgresDurability, StateDirHistory,
};
use server_support::file_ownership::ChownOnDrop;

use super::cluster_sync::event_origin;
use super::config::LoadedVerifierConfig;
use super::degraded::VerifierCondition;
use super::operator::AppListResponse;
use super::state::{now, own_name};

/// The client's folder in `state_dir`. Every release makes it, so it shows that a verifier has run there.
pub const SEEN_DIR: &str = "seen";
/// Beside `verifier.toml`: names the directory that has had a database with MACs. It tells a lost `state_dir` from a new one.
const SET_UP_MARKER: &str = "database-made";
const OLDER_COPY: &str = "the database is a backup or an older copy, or may be one: its invitations and sessions were ended. \
    `dta status` shows the alarm, and what to check";

/// `path` is that of `verifier.toml`.
pub(super) fn open(loaded: &LoadedVerifierConfig, path: &Path) -> Result<LoginDatabase> {
    let directory = &loaded.config.state_dir;
    server_support::file_ownership::refuse_root_in(directory)?;
    loaded.config.ensure_secrets_private()?;
    // `dta app` has this lock while it uses the state directory in a stopped verifier's place.
    let _turn = path.canonicalize().and_then(|path| {
        let files = fs::File::open(path.with_file_name(""))?;
        files.lock().map(|()| files)
    });

    let (database, found) = LoginDatabase::open(
        prepare_location(loaded)?,
        &loaded.settings,
        now(),
        state_dir_history(directory, path),
        &own_name(loaded),
    )
    .map_err(add_remedy)?;
    // Under the package's unit this fails, since /etc is read-only there. `dta setup` can write it.
    #[expect(
        clippy::let_underscore_must_use,
        reason = "the status reports a marker that is missing"
    )]
    let _ = write_set_up_marker(directory, path);

    match found {
        DatabaseStartupState::Unchanged => {}
        DatabaseStartupState::Created => tracing::warn!(
            "created a new database without users; if this login service had users, see `dta restore`"
        ),
        DatabaseStartupState::Version1 => tracing::warn!(
            "upgraded login.db from version 1, trusting its rows; this should happen once, at the upgrade"
        ),
        DatabaseStartupState::OlderCopy => warn_of_older_copy(),
    }

    Ok(database)
}

/// Takes the place of this machine's last verifier. Refuses to run beside another one that is too old.
pub(super) fn join_cluster(
    database: &LoginDatabase,
    loaded: &LoadedVerifierConfig,
    name: &str,
) -> Result {
    let login = LoginContext::new(database, &loaded.settings, "").map_err(add_remedy)?;
    login.deregister_verifier(name).map_err(add_remedy)?;

    match login.outdated_verifier().map_err(add_remedy)? {
        None => Ok(()),
        Some(other) => Err(base::release::outdated_peer(&format!(
            "the verifier {other}, which has used this database in the last three minutes,"
        ))),
    }
}

/// For a command while this machine's verifier is stopped: notes its request in the database itself.
pub(super) fn record_own_request(path: &Path, note: base::Hash) -> Result {
    let loaded = LoadedVerifierConfig::read(path)?;
    // A login service without a database checks no request from before its first start.
    if loaded.server.is_none() && !LoginDatabase::is_anchored(&loaded.config.state_dir) {
        return Ok(());
    }

    let location = prepare_location(&loaded)?;
    let _owner = ownership_guards(&loaded.config.state_dir);
    let run = || {
        let (database, _) = LoginDatabase::open(
            location,
            &loaded.settings,
            now(),
            StateDirHistory::SetUp,
            &own_name(&loaded),
        )?;
        LoginContext::new(&database, &loaded.settings, "")?.record_own_request(note)
    };
    run().map_err(add_remedy)
}

pub(super) fn warn_of_older_copy() {
    tracing::warn!("{OLDER_COPY}");
}

/// For `dta setup`: makes the first database, unless this login has one or has had one. A machine that `joins` others
/// must find theirs.
pub fn set_up(path: &Path, joins: bool) -> Result {
    let loaded = LoadedVerifierConfig::read(path)?;
    let directory = &loaded.config.state_dir;
    if state_dir_history(directory, path) == StateDirHistory::None
        && !LoginDatabase::files().any(|name| directory.join(name).exists())
    {
        let location = prepare_location(&loaded)?;
        let _owner = ownership_guards(directory);
        let history = if joins {
            StateDirHistory::SetUp
        } else {
            StateDirHistory::None
        };
        let (database, _) = LoginDatabase::open(
            location,
            &loaded.settings,
            now(),
            history,
            &own_name(&loaded),
        )
        .map_err(add_remedy)?;
        database.truncate_wal().map_err(add_remedy)?;
    }

    match LoginDatabase::is_anchored(directory) {
        true => write_set_up_marker(directory, path),
        false => Ok(()),
    }
}

/// For `dta app` while this machine's verifier is stopped: makes the change in the database itself, where others find
/// it. Returns the applications in force.
pub fn change_apps(
    loaded: &LoadedVerifierConfig,
    change: AppChange<'_>,
    warn: fn(&str),
) -> Result<AppListResponse> {
    with_apps(loaded, warn, |database, login, mut known| {
        let before = known.apps();
        login.sync_apps(&mut known, change)?;
        login.remember_apps(&known)?;

        let settings = LoginSettings {
            apps: known.apps(),
            ..loaded.settings.clone()
        };
        LoginContext::new(database, &settings, "")?.apply_app_changes(&before)?;
        Ok(AppListResponse::new(&known))
    })
}

/// For `dta app apply` while this machine's verifier is stopped: how its tables differ from the applications in force.
pub fn compare_tables(loaded: &LoadedVerifierConfig, warn: fn(&str)) -> Result<AppComparison> {
    with_apps(loaded, warn, |_, _, known| {
        Ok(known.compare(&loaded.config.app))
    })
}

/// Opens the database in the place of the stopped verifier, and gives `work` the applications in force.
fn with_apps<T>(
    loaded: &LoadedVerifierConfig,
    warn: fn(&str),
    work: impl FnOnce(&LoginDatabase, &LoginContext<'_>, KnownApps) -> login::Result<T>,
) -> Result<T> {
    let location = prepare_location(loaded)?;
    let _owner = ownership_guards(&loaded.config.state_dir);
    let operator = format!("uid {}", rustix::process::geteuid().as_raw());
    let origin = event_origin(Some(&operator), &own_name(loaded));

    let run = || {
        let (database, found) = LoginDatabase::open(
            location,
            &loaded.settings,
            now(),
            StateDirHistory::SetUp,
            &own_name(loaded),
        )?;
        if found == DatabaseStartupState::OlderCopy {
            warn(OLDER_COPY);
        }
        let login = LoginContext::new(&database, &loaded.settings, &origin)?;
        let mut known = login.known_apps(&loaded.config.app);
        login.sync_apps(&mut known, AppChange::None)?;
        work(&database, &login, known)
    };

    run().map_err(|error| match error.without_advice() {
        Error::Mistake(_) => base::error::refused(error.to_string()),
        Error::Exists(_) => base::error::conflict(error.to_string()),
        _ => add_remedy(error),
    })
}

pub fn has_a_login(database: &super::PostgresConfig) -> Result<bool> {
    LoginDatabase::exists(&database.server()?).map_err(add_remedy)
}

/// Asks PostgreSQL what a crash can lose. `None` for `login.db`.
pub fn durability(loaded: &LoadedVerifierConfig) -> Result<Option<PostgresDurability>> {
    loaded
        .server
        .as_ref()
        .map(LoginDatabase::durability)
        .transpose()
        .map_err(add_remedy)
}

fn write_set_up_marker(directory: &Path, path: &Path) -> Result {
    if state_dir_history(directory, path) != StateDirHistory::SetUp {
        files::replace(
            &path.with_file_name(SET_UP_MARKER),
            &marker_content(directory),
            FileVisibility::Public,
        )?;
    }
    Ok(())
}

/// The condition that holds unless the marker beside `verifier.toml`, which is at `path`, names this directory.
pub(super) fn missing_marker(directory: &Path, path: &Path) -> Option<VerifierCondition> {
    (state_dir_history(directory, path) != StateDirHistory::SetUp).then(|| {
        VerifierCondition::SetUpNotMarked {
            marker: path.with_file_name(SET_UP_MARKER),
            state_dir: marked_path(directory),
        }
    })
}

pub fn create_empty(loaded: &LoadedVerifierConfig) -> Result {
    let location = prepare_location(loaded)?;
    let _owner = ownership_guards(&loaded.config.state_dir);
    LoginDatabase::create_empty(location, &loaded.settings).map_err(add_remedy)
}

pub fn restore(
    loaded: &LoadedVerifierConfig,
    backup: &Path,
    trust: BackupTrust,
    restrictions: NewerRestrictions,
) -> Result<LoginRestoreReport> {
    let location = prepare_location(loaded)?;
    let _owner = ownership_guards(&loaded.config.state_dir);
    restore_in(location, loaded, backup, trust, restrictions)
}

/// Restores a backup as a file in the empty `directory`, only to see whether it can be restored.
pub fn test_restore(
    loaded: &LoadedVerifierConfig,
    backup: &Path,
    trust: BackupTrust,
    directory: &Path,
) -> Result<LoginRestoreReport> {
    let server = None;
    restore_in(
        DatabaseLocation { directory, server },
        loaded,
        backup,
        trust,
        NewerRestrictions::Keep,
    )
}

fn restore_in(
    location: DatabaseLocation<'_>,
    loaded: &LoadedVerifierConfig,
    backup: &Path,
    trust: BackupTrust,
    restrictions: NewerRestrictions,
) -> Result<LoginRestoreReport> {
    let settings = &loaded.settings;
    let name = own_name(loaded);
    LoginDatabase::restore(
        location,
        backup,
        trust,
        restrictions,
        settings,
        now(),
        &name,
    )
    .map_err(|error| {
        // The store calls every file login.db.
        let why = match error {
            Error::Unusable { .. }
            | Error::Database(sql::Error::Postgres(_) | sql::Error::Certificate { .. }) => {
                return add_remedy(error);
            }
            Error::Database(cause) => cause.to_string(),
            Error::Forged(part) => format!("{part} failed its integrity check"),
            other => other.to_string(),
        };

        base::Error::new(
            ExitKind::Refused,
            format!("cannot restore {}: {why}", backup.display()),
        )
        .remedy_is("pass a complete, unmodified file that `dta backup` wrote")
    })
}

fn state_dir_history(directory: &Path, path: &Path) -> StateDirHistory {
    if fs::read(path.with_file_name(SET_UP_MARKER))
        .is_ok_and(|named| named == marker_content(directory))
    {
        StateDirHistory::SetUp
    } else if directory.join(SEEN_DIR).exists() {
        StateDirHistory::Used
    } else {
        StateDirHistory::None
    }
}

fn marker_content(directory: &Path) -> Vec<u8> {
    [marked_path(directory).as_os_str().as_bytes(), b"\n"].concat()
}

fn marked_path(directory: &Path) -> PathBuf {
    PathBuf::from_iter(
        std::path::absolute(directory)
            .unwrap_or_default()
            .components(),
    )
}

/// Creates the state directory, if it is missing.
fn prepare_location(loaded: &LoadedVerifierConfig) -> Result<DatabaseLocation<'_>> {
    let directory = &loaded.config.state_dir;
    let create = || {
        if directory.exists() {
            return Ok(());
        }

        // The verifier's user must be able to pass through the directories above, whatever root's umask is.
        let missing = directory.ancestors().skip(1);
        let missing = missing.take_while(|above| !above.as_os_str().is_empty() && !above.exists());
        for above in Vec::from_iter(missing).into_iter().rev() {
            fs::create_dir(above)?;
            fs::set_permissions(above, fs::Permissions::from_mode(0o755))?;
        }

        DirBuilder::new().mode(0o700).create(directory)?;
        // The server share is the verifier's.
        match non_root_owner(&loaded.config.server_share) {
            Some((user, group)) => chown(directory, Some(user), Some(group)),
            None => Ok(()),
        }
    };

    create().map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
    Ok(DatabaseLocation {
        directory,
        server: loaded.server.as_ref(),
    })
}

fn ownership_guards(directory: &Path) -> Vec<ChownOnDrop> {
    LoginDatabase::files()
        .map(|name| ChownOnDrop::for_path(&directory.join(name), directory))
        .collect()
}

pub(super) fn add_remedy(error: Error) -> base::Error {
    let remedy = match &error {
        Error::Unusable { remedy, .. } => *remedy,
        Error::Database(sql::Error::Certificate { remedy, .. }) => remedy,
        Error::Database(sql::Error::Postgres(_)) => {
            "check that the server runs, that URL, password and CA are right, that pg_hba.conf allows password \
             authentication, and that the role owns the database"
        }
        Error::Forged(_) => {
            "find out who modified the database, then restore a backup with `dta restore FILE`"
        }
        _ => "check `state_dir`, or restore a backup with `dta restore FILE`",
    };
    failed(error.to_string()).remedy_is(remedy)
}
