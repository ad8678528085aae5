//! Finds the database for a configuration: opens it at a start, creates the first one, and restores a backup.

use std::fs::{self, DirBuilder};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::raw::other_owner;
use base::files::{self, Privacy};
use base::{Exit, Result};
use login::registry::{AppChange, Comparison, KnownApps};
use login::settings::Settings;
use login::{Database, Durability, Error, Found, Login, Past, Place, Restored, Trust};
use server_support::owner::GiveBack;

use super::config::Loaded;
use super::operator::Apps;
use super::standing::origin;
use super::state::{now, own_name};

/// The client's folder in `state_dir`. Every release makes it, so it shows that a verifier has run there.
pub const SEEN: &str = "seen";
/// Beside `verifier.toml`: names the directory that has had a database with MACs. It tells a lost `state_dir` from a new one.
const SET_UP: &str = "database-made";
const OLDER_COPY: &str = "the database is a backup or an older copy: ended its invitations and sessions, and waiting for every D-TA's revocations";

/// `path` is that of `verifier.toml`.
pub(super) fn open(loaded: &Loaded, path: &Path) -> Result<Database> {
    let directory = &loaded.config.state_dir;
    server_support::owner::refuse_root_in(directory)?;
    // `dta app` has this lock while it uses the state directory in a stopped verifier's place.
    let _turn = path.canonicalize().and_then(|path| {
        let files = fs::File::open(path.with_file_name(""))?;
        files.lock().map(|()| files)
    });

    let (database, found) = Database::open(
        place(loaded)?,
        &loaded.settings,
        now(),
        past(directory, path),
    )
    .map_err(explained)?;
    // Under the package's unit this fails, since /etc is read-only there. `dta setup` can write it.
    let _ = remember(directory, path);

    match found {
        Found::AsItWasLeft => {}
        Found::Nothing => tracing::warn!(
            "made a new database without users; if this login had some, see `dta restore`"
        ),
        Found::WithoutAnchor => tracing::warn!(
            "`state_dir` has no anchor. The database is no dump, but this verifier cannot know whether it is an older snapshot or base backup of the server"
        ),
        Found::Version1 => tracing::warn!(
            "upgraded login.db from version 1, trusting its rows; this should happen once, at the upgrade"
        ),
        Found::OlderCopy => warn_of_older_copy(),
    }

    check_secret_files(&database, loaded)?;
    Ok(database)
}

/// Refuses a secret file that its group can use. A login that an earlier release has set up only gets a warning, because
/// it used to start.
pub(super) fn check_secret_files(database: &Database, loaded: &Loaded) -> Result {
    let files = loaded.config.secret_files();
    for error in files.filter_map(|path| files::check_secret(path).err()) {
        let login = Login::new(database, &loaded.settings, "").map_err(explained)?;
        if login.demands_private_files().map_err(explained)? {
            return Err(error.into());
        }
        tracing::warn!(remedy = error.remedy(), "{error}");
    }
    Ok(())
}

/// For a command while this machine's verifier is stopped: notes its request in the database itself.
pub(super) fn note_request(path: &Path, note: base::Hash) -> Result {
    let loaded = Loaded::read(path)?;
    // A login service without a database checks no request from before its first start.
    if loaded.server.is_none() && !Database::is_anchored(&loaded.config.state_dir) {
        return Ok(());
    }

    let place = place(&loaded)?;
    let _owner = give_back(&loaded.config.state_dir);
    let run = || {
        let (database, _) = Database::open(place, &loaded.settings, now(), Past::SetUp)?;
        Login::new(&database, &loaded.settings, "")?.note_request(note)
    };
    run().map_err(explained)
}

pub(super) fn warn_of_older_copy() {
    tracing::warn!("{OLDER_COPY}");
}

/// For `dta setup`: makes the first database, unless this login has one or has had one. A machine that `joins` others
/// must find theirs.
pub fn set_up(path: &Path, joins: bool) -> Result {
    let loaded = Loaded::read(path)?;
    let directory = &loaded.config.state_dir;
    if past(directory, path) == Past::None
        && !Database::files().any(|name| directory.join(name).exists())
    {
        let place = place(&loaded)?;
        let _owner = give_back(directory);
        let past = if joins { Past::SetUp } else { Past::None };
        let (database, found) =
            Database::open(place, &loaded.settings, now(), past).map_err(explained)?;
        if matches!(found, Found::Nothing) {
            let login = Login::new(&database, &loaded.settings, "").map_err(explained)?;
            login.demand_private_files().map_err(explained)?;
        }
        database.empty_log().map_err(explained)?;
    }

    match Database::is_anchored(directory) {
        true => remember(directory, path),
        false => Ok(()),
    }
}

/// For `dta app` while this machine's verifier is stopped: makes the change in the database itself, where others find
/// it. Returns the applications in force.
pub fn change_apps(loaded: &Loaded, change: AppChange<'_>, warn: fn(&str)) -> Result<Apps> {
    with_apps(loaded, warn, |database, login, mut known| {
        let before = known.apps();
        login.sync_apps(&mut known, change)?;
        login.remember_apps(&known)?;

        let settings = Settings {
            apps: known.apps(),
            ..loaded.settings.clone()
        };
        Login::new(database, &settings, "")?.follow_apps(&before)?;
        Ok(Apps::of(&known, &login.crew()?))
    })
}

/// For `dta app apply` while this machine's verifier is stopped: how its tables differ from the applications in force.
pub fn compare_tables(loaded: &Loaded, warn: fn(&str)) -> Result<Comparison> {
    with_apps(loaded, warn, |_, _, known| {
        Ok(known.compare(&loaded.config.app))
    })
}

/// Opens the database in the place of the stopped verifier, and gives `work` the applications in force.
fn with_apps<T>(
    loaded: &Loaded,
    warn: fn(&str),
    work: impl FnOnce(&Database, &Login<'_>, KnownApps) -> login::Result<T>,
) -> Result<T> {
    let place = place(loaded)?;
    let _owner = give_back(&loaded.config.state_dir);
    let operator = format!("uid {}", rustix::process::geteuid().as_raw());
    let origin = origin(Some(&operator), &own_name(loaded));

    let run = || {
        let (database, found) = Database::open(place, &loaded.settings, now(), Past::SetUp)?;
        if found == Found::OlderCopy {
            warn(OLDER_COPY);
        }
        let login = Login::new(&database, &loaded.settings, &origin)?;
        let mut known = login.known_apps(&loaded.config.app);
        login.sync_apps(&mut known, AppChange::None)?;
        work(&database, &login, known)
    };

    run().map_err(|error| match error {
        Error::Mistake(text) => base::error::refused(text),
        other => explained(other),
    })
}

pub fn has_a_login(database: &super::Database) -> Result<bool> {
    Database::exists(&database.server()?).map_err(explained)
}

/// Asks PostgreSQL what a crash can lose. `None` for `login.db`.
pub fn durability(loaded: &Loaded) -> Result<Option<Durability>> {
    loaded
        .server
        .as_ref()
        .map(Database::durability)
        .transpose()
        .map_err(explained)
}

fn remember(directory: &Path, path: &Path) -> Result {
    if past(directory, path) != Past::SetUp {
        files::replace(
            &path.with_file_name(SET_UP),
            &name_of(directory),
            Privacy::Public,
        )?;
    }
    Ok(())
}

pub fn begin_anew(loaded: &Loaded) -> Result {
    let place = place(loaded)?;
    let _owner = give_back(&loaded.config.state_dir);
    Database::begin_anew(place, &loaded.settings).map_err(explained)
}

pub fn restore(loaded: &Loaded, backup: &Path, trust: Trust) -> Result<Restored> {
    let place = place(loaded)?;
    let _owner = give_back(&loaded.config.state_dir);
    restore_in(place, loaded, backup, trust)
}

/// Restores a backup as a file in the empty `directory`, only to see whether it can be restored.
pub fn try_out(loaded: &Loaded, backup: &Path, trust: Trust, directory: &Path) -> Result<Restored> {
    let server = None;
    restore_in(Place { directory, server }, loaded, backup, trust)
}

fn restore_in(place: Place<'_>, loaded: &Loaded, backup: &Path, trust: Trust) -> Result<Restored> {
    Database::restore(place, backup, trust, &loaded.settings, now()).map_err(|error| {
        // The store calls every file login.db.
        let why = match error {
            Error::Unusable { .. }
            | Error::Database(sql::Error::Postgres(_) | sql::Error::Certificate { .. }) => {
                return explained(error);
            }
            Error::Database(cause) => cause.to_string(),
            Error::Forged(part) => format!("{part} is not as the verifier left it"),
            other => other.to_string(),
        };

        base::Error::new(
            Exit::Refused,
            format!("cannot restore {}: {why}", backup.display()),
        )
        .remedy_is("name a whole, unchanged file that `dta backup` wrote")
    })
}

fn past(directory: &Path, path: &Path) -> Past {
    if fs::read(path.with_file_name(SET_UP)).is_ok_and(|named| named == name_of(directory)) {
        Past::SetUp
    } else if directory.join(SEEN).exists() {
        Past::Used
    } else {
        Past::None
    }
}

fn name_of(directory: &Path) -> Vec<u8> {
    let absolute = std::path::absolute(directory).unwrap_or_default();
    [
        PathBuf::from_iter(absolute.components())
            .as_os_str()
            .as_bytes(),
        b"\n",
    ]
    .concat()
}

/// Creates the state directory, if it is missing.
fn place(loaded: &Loaded) -> Result<Place<'_>> {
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
        match other_owner(&loaded.config.server_share) {
            Some((user, group)) => chown(directory, Some(user), Some(group)),
            None => Ok(()),
        }
    };

    create().map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
    Ok(Place {
        directory,
        server: loaded.server.as_ref(),
    })
}

fn give_back(directory: &Path) -> Vec<GiveBack> {
    Database::files()
        .map(|name| GiveBack::part(&directory.join(name), directory))
        .collect()
}

pub(super) fn explained(error: Error) -> base::Error {
    let remedy = match &error {
        Error::Unusable { remedy, .. } => *remedy,
        Error::Database(sql::Error::Certificate { remedy, .. }) => remedy,
        Error::Database(sql::Error::Postgres(_)) => {
            "check that the server runs, that URL, password and CA are right, that pg_hba.conf takes a password, and that the role owns the database"
        }
        Error::Forged(_) => {
            "find out who wrote it, then put a backup in its place with `dta restore FILE`"
        }
        _ => "check `state_dir`, or put a backup in its place with `dta restore FILE`",
    };
    failed(error.to_string()).remedy_is(remedy)
}
