//! Finds the verifier and sends it a command.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use ceremony::cli::installed::logins;
use ceremony::terminal::print_json;
use login_server::verifier::Config;
pub(super) use login_server::verifier::ask;
use login_server::verifier::operator::Order;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Debug, clap::Args)]
pub(crate) struct Common {
    /// verifier.toml [default: $DTA_LOGIN_CONFIG, or the only one in /etc/dta].
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

/// The verifier's warnings about a change.
#[must_use]
pub(super) struct Doubts(Vec<String>);

impl Doubts {
    /// The warnings that `earlier` does not have.
    pub(super) fn since(mut self, earlier: &Self) -> Self {
        self.0.retain(|doubt| !earlier.0.contains(doubt));
        self
    }

    pub(super) fn warn(self) {
        self.0
            .iter()
            .for_each(|doubt| eprintln!("warning: {doubt}"));
    }
}

impl Common {
    pub(super) fn path(&self) -> Result<PathBuf> {
        let only_one = || match &logins(Path::new("/"))[..] {
            [(_, directory)] => Some(directory.join("verifier.toml")),
            _ => None,
        };
        self.config
            .clone()
            .or_else(|| std::env::var_os("DTA_LOGIN_CONFIG").map(PathBuf::from))
            .or_else(only_one)
            .ok_or_else(|| {
                Error::new(
                    Exit::Usage,
                    "/etc/dta has no login service, or more than one",
                )
                .remedy_is("pass the service's verifier.toml with --config")
            })
    }

    pub(super) fn config(&self) -> Result<Config> {
        Ok(Config::read(&self.path()?)?)
    }

    /// About those of these groups that no user has.
    pub(super) fn doubts(&self, groups: &[String]) -> Doubts {
        match groups {
            [] => Doubts(Vec::new()),
            _ => self.doubts_by(&Order::Doubts(groups.to_vec())),
        }
    }

    /// Warnings of the groups, resources and scopes that do not exist, in the settings of `app` or else in all.
    pub(super) fn doubts_about_settings(&self, app: Option<&str>) -> Doubts {
        self.doubts_by(&Order::CheckSettings(app.map(str::to_owned)))
    }

    /// After a change that may have shut out the last one. An operator may have to, so it is not refused.
    pub(super) fn check_administrators(&self) {
        self.doubts_by(&Order::CheckAdministrators).warn();
    }

    /// A verifier that is stopped, or of an earlier release, has none.
    fn doubts_by(&self, order: &Order) -> Doubts {
        let asked = self.config().and_then(|config| ask(&config, order));
        Doubts(asked.unwrap_or_default())
    }

    /// Sends the command and prints its result.
    pub(super) fn order<T: Serialize + DeserializeOwned>(
        &self,
        order: &Order,
        print: impl FnOnce(&T),
    ) -> Result<T> {
        let result = ask(&self.config()?, order)?;
        self.print(&result, print)?;
        Ok(result)
    }

    pub(super) fn print<T: Serialize>(&self, result: &T, for_people: impl FnOnce(&T)) -> Result {
        if self.json {
            return print_json(result);
        }
        for_people(result);
        Ok(())
    }
}
