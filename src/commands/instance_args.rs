//! `dta status` and `dta backup`, which take a D-TA or a login service. This file finds out which, and dispatches.

use std::path::PathBuf;

use base::Result;
use base::error::usage;
use cli_support::socket::SocketArgs;
use cli_support::{BY_PATH, EITHER, Kind, Site, SiteArgs, name_argument};

use super::login::verifier_client::Common;
use super::{backup, login, status};

/// Show whether a D-TA or a login serves, and the health of its parts.
///
/// For a D-TA, it exits with 0 if the authority is issuing, 3 if it is sealed, 5 if the HSM is unavailable, and 7 if
/// the audit log is blocked. For a login, it exits with 0 if people who have a time permit can log in.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta status\n  dta status login --json")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    which: EitherArgs,
}

/// Back up a D-TA or a login now, as its timer does each night, and start the copy off this machine.
///
/// The backup goes into the site's backup folder. With a copy of that folder, `dta restore` brings the site back on an
/// empty machine. A D-TA must be unlocked.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  dta backup east\n  dta backup login --recovery-key login.recovery-key"
)]
pub(crate) struct BackupArgs {
    /// Write only the state, to this new file, as for a drill or for another database.
    #[arg(long, value_name = "FILE", conflicts_with = "recovery_key")]
    out: Option<PathBuf>,
    /// Encrypt a login's secrets to this key from now on. If the file does not exist, a new key is written there.
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    #[command(flatten)]
    which: EitherArgs,
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum BackupCommand {
    /// Show the customers and keys in a D-TA's backup file. Needs no secret and no authority.
    #[command(after_help = "Example: dta backup inspect east-2026-11-20.backup")]
    Inspect {
        /// The backup file.
        file: PathBuf,
    },
    Copied(install::backup::CopiedArgs),
    /// For the package's timer: start the backup or the copy if it lacks the last change.
    #[command(hide = true, after_help = "Example: dta backup catch-up --site east")]
    CatchUp {
        #[command(flatten)]
        site: SiteArgs,
    },
    /// The earlier spelling of `dta backup`.
    #[command(hide = true, after_help = "Example: dta backup folder east", arg = name_argument(EITHER))]
    Folder {
        #[arg(long, value_name = "FILE")]
        recovery_key: Option<PathBuf>,
        #[command(flatten)]
        site: SiteArgs,
    },
}

#[derive(Debug, clap::Args)]
#[command(arg = name_argument(EITHER))]
struct EitherArgs {
    #[command(flatten)]
    dta: SocketArgs,
    /// A login's verifier.toml [default: $DTA_LOGIN_CONFIG, if there is no D-TA].
    #[arg(long, value_name = "FILE", conflicts_with_all = ["SiteArgs", "root", "socket"], help_heading = BY_PATH)]
    config: Option<PathBuf>,
}

enum Either<'a> {
    Dta(&'a SocketArgs),
    Login(Common),
}

impl EitherArgs {
    /// Unless the command line names a login, any D-TA comes first. A script for a D-TA must never get a login's answer.
    fn find(&self) -> Result<Either<'_>> {
        let site = &self.dta.site;
        let login = Common::new(site.clone(), self.config.clone());

        let is_login = if site.name.is_some() {
            site.find_any()?.1 == Kind::Login
        } else {
            let has = |role| Site::all(&site.root).iter().any(|one| one.has(role));
            let has_dta = self.dta.by_path().is_some() || has("authority");
            let has_login = login.by_path().is_some() || has("verifier");
            self.config.is_some() || has_login && !has_dta
        };

        Ok(if is_login {
            Either::Login(login)
        } else {
            Either::Dta(&self.dta)
        })
    }

    /// The instance's name and root, even if a path or a variable selects it.
    fn laid_out(&self) -> Result<SiteArgs> {
        let site = match self.find()? {
            Either::Dta(socket) if socket.by_path().is_some() => socket.laid_out()?,
            Either::Login(login) if login.by_path().is_some() => {
                Site::configured_by(&login.path()?)
            }
            _ => return Ok(self.dta.site.clone()),
        };

        let site = site.ok_or_else(|| {
            usage("this site is not in /etc/dta/NAME, so it has no backup folder")
                .remedy_is("write its state to a file with --out")
        })?;
        Ok(SiteArgs {
            name: Some(site.name),
            root: site.root,
        })
    }
}

pub(crate) fn status(args: &StatusArgs) -> Result {
    match args.which.find()? {
        Either::Dta(socket) => status::run_status(socket),
        Either::Login(login) => login::status(&login),
    }
}

pub(crate) fn backup(args: &BackupArgs) -> Result {
    let BackupArgs {
        recovery_key,
        which,
        ..
    } = args;

    match (&args.command, &args.out) {
        (None, None) => install::backup::folder(&which.laid_out()?, recovery_key.as_deref()),
        (None, Some(out)) => match which.find()? {
            Either::Dta(socket) => backup::back_up(socket, out),
            Either::Login(login) => login::back_up(&login, out),
        },
        (Some(BackupCommand::Inspect { file }), _) => backup::inspect(file),
        (Some(BackupCommand::Copied(args)), _) => install::backup::copied(args),
        (Some(BackupCommand::CatchUp { site }), _) => install::backup::catch_up(site),
        (Some(BackupCommand::Folder { site, recovery_key }), _) => {
            install::backup::folder(site, recovery_key.as_deref())
        }
    }
}
