//! The restore of a login's database alone, on a machine that has the login's configuration and secrets.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{failed, refused, usage};
use base::plural::pluralise;
use cli_support::confirmation::{Question, confirm};
use cli_support::terminal_io;
use cli_support::{Instance, InstanceKind, ServerRole, output};
use login::{BackupTrust, LoginRestoreReport, NewerRestrictions};
use login_server::verifier::{LoadedVerifierConfig, database};

use super::args::{PostgresArgs, RestoreArgs};
use super::backup_source::BackupSource;
use crate::backup::recovery_key::is_encrypted;
use crate::{facts, intent};

/// Whether the operator wants only the database. One file of a backup folder means the whole login service, unless that
/// is already on this machine.
pub(super) fn is_database_only(args: &RestoreArgs, source: &BackupSource) -> Result<bool> {
    let flags = &args.login;
    if source.configuration.is_none()
        || flags.unverified
        || flags.discard_restrictions
        || flags.config.is_some()
    {
        return Ok(true);
    }
    Ok(!has_unused_key(args, source)?
        && !facts::is_dir(&args.path)?
        && (explicit_config(args).is_some() || has_login(args)?))
}

/// Whether the operator has given a recovery key, which the database alone does not need.
fn has_unused_key(args: &RestoreArgs, source: &BackupSource) -> Result<bool> {
    Ok(args.login.recovery_key.is_some() && !is_encrypted(&source.state)?)
}

fn explicit_config(args: &RestoreArgs) -> Option<PathBuf> {
    let variable = std::env::var_os("DTA_LOGIN_CONFIG").filter(|_| !args.instance.is_given());
    args.login.config.clone().or(variable.map(PathBuf::from))
}

fn has_login(args: &RestoreArgs) -> Result<bool> {
    for instance in Instance::all(&args.instance.root)? {
        if instance.has_role(ServerRole::Verifier) && intent::unfinished(&instance)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn run(args: &RestoreArgs, source: &BackupSource) -> Result {
    let file = source.state.display();
    let config = match explicit_config(args) {
        Some(config) => config,
        None if has_login(args)? => args
            .instance
            .find(InstanceKind::Login)?
            .config_file(ServerRole::Verifier),
        None => {
            let what = format!(
                "{file} is a login service's database without its secrets, and no login service is set up on this machine"
            );
            return Err(refused(what).remedy_is(
                "restore the login service's backup folder first. If the login service had no recovery key, \
                 restore your own copy of /etc/dta/NAME, or name its verifier.toml with --config. Then run this \
                 `dta restore` again",
            ));
        }
    };

    let flags = &args.login;
    if has_unused_key(args, source)?
        || flags.postgres != PostgresArgs::default()
        || args.certificate.has_any()
    {
        let what = format!(
            "{file} is only a database, so the settings in {} are not changed",
            config.display()
        );
        return Err(usage(what).remedy_is(
            "omit the flags for a recovery key, a certificate or PostgreSQL; to use a different database, edit the configuration file",
        ));
    }

    let trust = match flags.unverified {
        true => BackupTrust::Operator,
        false => BackupTrust::Macs,
    };
    let database = || source.database(flags.recovery_key.as_deref());
    if args.check {
        let users = dry_run(&LoadedVerifierConfig::read(&config)?, &database()?, trust)?;
        let facts = serde_json::json!({ "ok": true, "kind": InstanceKind::Login, "backup": source.state, "users": users });
        return output::print(&facts, |_| {
            terminal_io::print_line(&format!(
                "This database can be restored. It has {}.",
                pluralise(users, "user")
            ))
        });
    }

    // Whoever names a folder has not seen which file that means.
    let is_folder = facts::is_dir(&args.path)?;
    if is_folder {
        terminal_io::print_diagnostic("", &format!("The newest backup in this folder is {file}."));
    }
    confirm(
        args.yes || !is_folder,
        Question::RestoreDatabase,
        "nothing was changed",
    )?;
    let restrictions = match flags.discard_restrictions {
        true => NewerRestrictions::Discard,
        false => NewerRestrictions::Keep,
    };
    let restored = database::restore(
        &LoadedVerifierConfig::read(&config)?,
        &database()?,
        trust,
        restrictions,
    )?;
    output::print(&restored, print_summary)
}

/// Restores `file` in a temporary directory. Returns its number of users.
pub(super) fn dry_run(
    loaded: &LoadedVerifierConfig,
    file: &Path,
    trust: BackupTrust,
) -> Result<u32> {
    let scratch = super::private_temp_dir(&std::env::temp_dir())?;
    // A verifier locks its state directory, and `scratch` is locked already.
    let state = scratch.path().join("state");
    base::files::create_directories(&state).map_err(failed)?;
    Ok(database::test_restore(loaded, file, trust, &state)?.users)
}

/// Says from which time on changes must be repeated, if the restore has halted the sign-ins.
pub(super) fn warn_of_halt(restored: &LoginRestoreReport) {
    if let Some(alarm) = restored.rollback.filter(|alarm| alarm.halts) {
        eprintln!(
            "warning: {}, and may have taken somebody's access away, so nobody can sign in yet. Once the verifier runs, \
             repeat those changes. Then run `dta login acknowledge`.",
            alarm.describe_loss()
        );
    }
}

fn print_summary(restored: &LoginRestoreReport) {
    println!(
        "restored {}; invitations and sessions have ended",
        pluralise(restored.users, "user")
    );

    if !restored.verified {
        eprintln!(
            "warning: its rows were not checked against MACs; compare `dta user list` with your own records",
        );
        eprintln!(
            "If the login service's keys were rotated since this backup, devices that were revoked before that \
             change can sign in again. Revoke them, and check that the old customer is suspended \
             (docs/guide/operations/restore-login.md).",
        );
    }

    let carried = &restored.carried_over;
    if !carried.users.is_empty() {
        eprintln!(
            "These users keep the restrictions that the previous database had for them or their devices: {}. To \
             drop those, restore again with --discard-restrictions.",
            carried.users.join(", ")
        );
    }
    if carried.from_older {
        eprintln!(
            "warning: the previous database is older than this backup. The rights that it lacked were taken away, even \
             if they were granted later, and it may not have known every restriction. If you had restored the wrong \
             backup, restore this one again with --discard-restrictions, and repeat the restrictions made since",
        );
    }
    warn_of_halt(restored);

    if let Some(path) = &restored.replaced {
        eprintln!(
            "The previous database is now {}. Delete it once you have checked the restore.",
            path.display()
        );
    }
    eprintln!(
        "Start the verifier. Then import your list of users again, since the backup may be out of date.",
    );
    eprintln!("With a group of D-TAs, also run `dta request revocations --sync` once.");
}
