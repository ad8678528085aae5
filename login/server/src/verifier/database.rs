//! Finds `login.db` for a configuration: opens it at a start, makes the first one, and restores a backup.

use std::fs::{self, DirBuilder};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::{self, Privacy};
use base::{Exit, Result};
use login::{Error, Found, Login, Past, Restored, Store, Trust};
use service::owner::GiveBack;

use super::config::Loaded;
use super::state::now;

/// The client's folder in `state_dir`. Every release makes it, so it shows that a verifier has run there.
pub(super) const SEEN: &str = "seen";
/// Beside `verifier.toml`: names the directory that has had a database of version 2. It tells a lost `state_dir` from a new one.
const SET_UP: &str = "database-made";

/// `path` is that of `verifier.toml`.
pub(super) fn open(loaded: &Loaded, path: &Path) -> Result<Store> {
    let directory = &loaded.config.state_dir;
    service::owner::refuse_root_in(directory)?;
    let (store, found) = Store::open(
        made(directory)?,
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
            "made a new login.db without users; if this login had some, see `dta user restore`"
        ),
        Found::Version1 => tracing::warn!(
            "took login.db from version 1 to 2, trusting its rows; this should happen once, at the upgrade"
        ),
        Found::OlderCopy => tracing::warn!(
            "login.db is a backup or an older copy: ended its invitations and sessions, and waiting for every D-TA's revocations"
        ),
    }
    Login::new(&store, &loaded.settings, now(), "")
        .and_then(|login| login.reopen_outbox())
        .map_err(explained)?;
    Ok(store)
}

/// For `dta setup`: makes the first database, unless this login has one or has had one.
pub fn set_up(path: &Path) -> Result {
    let loaded = Loaded::read(path)?;
    let directory = &loaded.config.state_dir;
    if past(directory, path) == Past::None
        && !Store::files().any(|name| directory.join(name).exists())
    {
        begin_anew(&loaded)?;
    }
    match Store::is_anchored(directory) {
        true => remember(directory, path),
        false => Ok(()),
    }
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
    let directory = made(&loaded.config.state_dir)?;
    let _owner = give_back(directory);
    Store::begin_anew(directory, &loaded.settings).map_err(explained)
}

pub fn restore(loaded: &Loaded, backup: &Path, trust: Trust) -> Result<Restored> {
    let directory = made(&loaded.config.state_dir)?;
    let _owner = give_back(directory);
    Store::restore(directory, backup, trust, &loaded.settings, now()).map_err(|error| {
        // The store calls every database login.db.
        let why = match error {
            Error::Unusable { .. } => return explained(error),
            Error::Database(cause) => cause.to_string(),
            Error::Forged(part) => format!("{part} is not as the verifier left it"),
            other => other.to_string(),
        };
        base::Error::new(
            Exit::Refused,
            format!("cannot restore {}: {why}", backup.display()),
        )
        .remedy_is("name a whole, unchanged file that `dta user backup` wrote")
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

fn made(directory: &Path) -> Result<&Path> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
    Ok(directory)
}

fn give_back(directory: &Path) -> Vec<GiveBack> {
    Store::files()
        .map(|name| GiveBack::part(&directory.join(name), directory))
        .collect()
}

fn explained(error: Error) -> base::Error {
    let remedy = match error {
        Error::Unusable { remedy, .. } => remedy,
        Error::Forged(_) => {
            "find out who wrote the file, then put a backup in its place with `dta user restore FILE`"
        }
        _ => "check `state_dir`, or put a backup in its place with `dta user restore FILE`",
    };
    failed(error.to_string()).remedy_is(remedy)
}
