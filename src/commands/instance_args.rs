//! Finds out which instance is meant, for a command that takes either a D-TA or a login service.

use std::path::PathBuf;

use base::Result;
use base::error::usage;
use cli_support::socket::SocketArgs;
use cli_support::{BY_PATH, EITHER, Kind, Site, SiteArgs, name_argument};

use super::login::verifier_client::Common;

#[derive(Debug, clap::Args)]
#[command(arg = name_argument(EITHER))]
pub(super) struct EitherArgs {
    #[command(flatten)]
    dta: SocketArgs,
    /// A login's verifier.toml [default: $DTA_LOGIN_CONFIG, if there is no D-TA].
    #[arg(long, value_name = "FILE", conflicts_with_all = ["SiteArgs", "root", "socket"], help_heading = BY_PATH)]
    config: Option<PathBuf>,
}

pub(super) enum Either<'a> {
    Dta(&'a SocketArgs),
    Login(Common),
}

impl EitherArgs {
    /// Unless the command line names a login, any D-TA comes first. A script for a D-TA must never get a login's answer.
    pub(super) fn find(&self) -> Result<Either<'_>> {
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
    pub(super) fn laid_out(&self) -> Result<SiteArgs> {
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
