//! The restore of a login's database alone, on a machine that has the login's configuration and secrets.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{refused, usage};
use base::words::counted;
use cli_support::consent::confirm;
use cli_support::console;
use cli_support::{Kind, RESTORING, Site, output};
use login::{Restored, Trust};
use login_server::verifier::{Loaded, database};

use super::args::{PostgresArgs, RestoreArgs};
use super::source::Source;

/// Whether the operator wants only the database. One file of a backup folder means the whole login service, unless that
/// is already on this machine.
pub(super) fn is_meant(args: &RestoreArgs, source: &Source) -> bool {
    if source.configuration.is_none() || args.login.unverified || args.login.config.is_some() {
        return true;
    }
    let is_here = by_path(args).is_some() || has_a_login(args);
    is_here && !args.path.is_dir() && args.login.recovery_key.is_none()
}

fn by_path(args: &RestoreArgs) -> Option<PathBuf> {
    let variable = std::env::var_os("DTA_LOGIN_CONFIG").filter(|_| !args.site.is_given());
    args.login.config.clone().or(variable.map(PathBuf::from))
}

fn has_a_login(args: &RestoreArgs) -> bool {
    let is_whole = |site: &Site| site.has("verifier") && !site.etc(RESTORING).exists();
    Site::all(&args.site.root).iter().any(is_whole)
}

pub(super) fn run(args: &RestoreArgs, source: &Source) -> Result {
    let file = source.state.display();
    let config = match by_path(args) {
        Some(config) => config,
        None if has_a_login(args) => args.site.find(Kind::Login)?.config("verifier"),
        None => {
            let what = format!(
                "{file} is a login's database without its secrets, and no login is set up on this machine"
            );
            return Err(refused(what).remedy_is(
                "restore the login's backup folder first. If the login had no recovery key, put your own copy of \
                 /etc/dta/NAME back, or name its verifier.toml with --config. Then run this `dta restore` again",
            ));
        }
    };

    let flags = &args.login;
    if flags.recovery_key.is_some()
        || flags.postgres != PostgresArgs::default()
        || args.certificate.has_any()
    {
        let what = format!(
            "{file} is only a database, so the settings stay as {} has them",
            config.display()
        );
        return Err(usage(what).remedy_is(
            "leave out the flags for a recovery key, a certificate or PostgreSQL; for another database, edit that file",
        ));
    }

    if args.check {
        let users = try_out(
            &Loaded::read(&config)?,
            &source.state,
            trust(flags.unverified),
        )?;
        let facts = serde_json::json!({ "ok": true, "kind": Kind::Login, "backup": source.state, "users": users });
        return output::print(&facts, |_| {
            console::say(&format!(
                "This database would do. It has {}.",
                counted(users, "user")
            ))
        });
    }

    // Whoever names a folder has not seen which file that means.
    let question = format!("Put {file} in the place of the login's database?");
    confirm(
        args.yes || !args.path.is_dir(),
        &question,
        "nothing was changed",
    )?;
    restore_database(&config, &source.state, flags.unverified)
}

/// Puts `file` in the place of the database of the stopped verifier that `config` configures.
pub fn restore_database(config: &Path, file: &Path, is_unverified: bool) -> Result {
    let restored = database::restore(&Loaded::read(config)?, file, trust(is_unverified))?;
    output::print(&restored, announce)
}

/// Restores `file` in a temporary directory. Returns its number of users.
pub(super) fn try_out(loaded: &Loaded, file: &Path, trust: Trust) -> Result<u32> {
    let scratch = super::private_scratch(&std::env::temp_dir())?;
    Ok(database::try_out(loaded, file, trust, scratch.path())?.users)
}

fn trust(is_unverified: bool) -> Trust {
    if is_unverified {
        Trust::Operator
    } else {
        Trust::Macs
    }
}

fn announce(restored: &Restored) {
    let note = |line: &str| console::note(&format!("{line}\n"));
    println!(
        "restored {}; invitations and sessions have ended",
        counted(restored.users, "user")
    );

    if !restored.verified {
        note(
            "warning: its rows were not checked against MACs; compare `dta user list` with your own records",
        );
        note(
            "If the login has got new keys since this backup, devices that were revoked before that change can log in again. \
             Revoke them, and check that the old customer is suspended (docs/reference/site/restore.md).",
        );
    }

    if let Some(path) = &restored.replaced {
        note(&format!(
            "The database that was there is now {}. Delete it when all is well.",
            path.display()
        ));
    }
    note(
        "Start the verifier. Then import your list of users again, since the backup may lack changes.",
    );
    note("With a group, also run `dta request revocations --sync` once.");
}
