//! Finds the verifier and sends it a command.

use std::path::PathBuf;

use base::Result;
use base::error::usage;
use cli_support::output::{self};
use cli_support::{Kind, SiteArgs};
use login_server::verifier::Config;
pub(crate) use login_server::verifier::ask;
use login_server::verifier::operator::Order;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Debug, clap::Args)]
#[command(mut_arg("site", |flag| flag.global(true)), mut_arg("root", |flag| flag.global(true)))]
pub(crate) struct Common {
    #[command(flatten)]
    site: SiteArgs,
    /// The login's verifier.toml [default: $DTA_LOGIN_CONFIG].
    #[arg(long, value_name = "FILE", global = true, help_heading = cli_support::BY_PATH)]
    config: Option<PathBuf>,
}

/// The verifier's warnings about a change.
#[must_use]
pub(crate) struct Doubts(Vec<String>);

impl Doubts {
    /// The warnings that `earlier` does not have.
    pub(crate) fn since(mut self, earlier: &Self) -> Self {
        self.0.retain(|doubt| !earlier.0.contains(doubt));
        self
    }

    pub(crate) fn warn(self) {
        self.0
            .iter()
            .for_each(|doubt| eprintln!("warning: {doubt}"));
    }
}

impl Common {
    pub(crate) fn new(site: SiteArgs, config: Option<PathBuf>) -> Self {
        Self { site, config }
    }

    /// The `verifier.toml` that the flag or the variable names instead of an instance.
    pub(crate) fn by_path(&self) -> Option<PathBuf> {
        let variable = std::env::var_os("DTA_LOGIN_CONFIG").filter(|_| !self.site.is_given());
        self.config.clone().or(variable.map(PathBuf::from))
    }

    /// The `verifier.toml` of the login that the command line means.
    pub(crate) fn path(&self) -> Result<PathBuf> {
        match self.by_path() {
            None => Ok(self.site.find(Kind::Login)?.config("verifier")),
            // The parser misses this conflict if a subcommand stands between the flags.
            Some(_) if self.site.is_given() => {
                Err(usage("--config cannot be used with --site or --root"))
            }
            Some(path) => Ok(path),
        }
    }

    pub(crate) fn config(&self) -> Result<Config> {
        Ok(Config::read(&self.path()?)?)
    }

    /// Warnings about those of these groups that no user has.
    pub(crate) fn doubts(&self, groups: &[String]) -> Doubts {
        match groups {
            [] => Doubts(Vec::new()),
            _ => self.doubts_by(&Order::Doubts(groups.to_vec())),
        }
    }

    /// Warnings of the groups, resources and scopes that do not exist, in the settings of `app` or else in all.
    pub(crate) fn doubts_about_settings(&self, app: Option<&str>) -> Doubts {
        self.doubts_by(&Order::CheckSettings(app.map(str::to_owned)))
    }

    /// Warns if a change has locked out the last administrator. An operator may have to do that, so it is not refused.
    pub(crate) fn check_administrators(&self) {
        self.doubts_by(&Order::CheckAdministrators).warn();
    }

    /// Asks the verifier for warnings. One that is stopped, or of an earlier release, gives none.
    fn doubts_by(&self, order: &Order) -> Doubts {
        let asked = self.config().and_then(|config| ask(&config, order));
        Doubts(asked.unwrap_or_default())
    }

    /// Sends the command and prints its result.
    pub(crate) fn order<T: Serialize + DeserializeOwned>(
        &self,
        order: &Order,
        print: impl FnOnce(&T),
    ) -> Result<T> {
        let result = ask(&self.config()?, order)?;
        output::print(&result, print)?;
        Ok(result)
    }
}
