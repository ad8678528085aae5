//! Finds the verifier and sends it a command.

use std::path::PathBuf;

use base::Result;
use base::error::usage;
use cli_support::output::{self};
use cli_support::{InstanceArgs, InstanceKind, ServerRole};
use login_server::verifier::Config;
pub(crate) use login_server::verifier::call_verifier;
use login_server::verifier::operator::LoginOperatorRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Debug, clap::Args)]
#[command(mut_arg("instance", |flag| flag.global(true)), mut_arg("root", |flag| flag.global(true)))]
pub(crate) struct VerifierArgs {
    #[command(flatten)]
    instance: InstanceArgs,
    /// The login service's verifier.toml [default: $DTA_LOGIN_CONFIG].
    #[arg(long, value_name = "FILE", global = true, help_heading = cli_support::BY_PATH_HEADING)]
    config: Option<PathBuf>,
}

/// The verifier's warnings about a change.
#[must_use]
pub(crate) struct VerifierWarnings(Vec<String>);

impl VerifierWarnings {
    /// The warnings that `earlier` does not have.
    pub(crate) fn except(mut self, earlier: &Self) -> Self {
        self.0.retain(|warning| !earlier.0.contains(warning));
        self
    }

    pub(crate) fn warn(self) {
        self.0
            .iter()
            .for_each(|warning| eprintln!("warning: {warning}"));
    }
}

impl VerifierArgs {
    pub(crate) fn new(instance: InstanceArgs, config: Option<PathBuf>) -> Self {
        Self { instance, config }
    }

    /// For a command that needs no login service. clap cannot refuse a global flag that stands before the subcommand.
    pub(crate) fn ensure_absent(&self) -> Result {
        let flags = [
            ("--instance or --root", self.instance.is_given()),
            ("--config", self.config.is_some()),
        ];
        cli_support::ignored_args::ensure_absent(&flags, "in this command")
    }

    /// The `verifier.toml` that the flag or the variable names instead of an instance.
    pub(crate) fn explicit_path(&self) -> Option<PathBuf> {
        let variable = std::env::var_os("DTA_LOGIN_CONFIG").filter(|_| !self.instance.is_given());
        self.config.clone().or(variable.map(PathBuf::from))
    }

    /// The `verifier.toml` of the login that the command line means.
    pub(crate) fn path(&self) -> Result<PathBuf> {
        match self.explicit_path() {
            None => Ok(self
                .instance
                .find(InstanceKind::Login)?
                .config_file(ServerRole::Verifier)),
            // The parser misses this conflict if a subcommand stands between the flags.
            Some(_) if self.instance.is_given() => {
                Err(usage("--config cannot be used with --instance or --root"))
            }
            Some(path) => Ok(path),
        }
    }

    pub(crate) fn config(&self) -> Result<Config> {
        Ok(Config::read(&self.path()?)?)
    }

    /// Warnings about those of these groups that no user has.
    pub(crate) fn group_warnings(&self, groups: &[String]) -> VerifierWarnings {
        match groups {
            [] => VerifierWarnings(Vec::new()),
            _ => self.fetch_warnings(&LoginOperatorRequest::Doubts(groups.to_vec())),
        }
    }

    /// Warnings of the groups, resources and scopes that do not exist, in the settings of `app` or else in all.
    pub(crate) fn settings_warnings(&self, app: Option<&str>) -> VerifierWarnings {
        self.fetch_warnings(&LoginOperatorRequest::CheckSettings(app.map(str::to_owned)))
    }

    /// Warns if a change has locked out the last administrator. An operator may have to do that, so it is not refused.
    pub(crate) fn check_administrators(&self) {
        self.fetch_warnings(&LoginOperatorRequest::CheckAdministrators)
            .warn();
    }

    /// Asks the verifier for warnings. One that is stopped gives none.
    fn fetch_warnings(&self, request: &LoginOperatorRequest) -> VerifierWarnings {
        let asked = self
            .config()
            .and_then(|config| call_verifier(&config, request));
        VerifierWarnings(asked.unwrap_or_default())
    }

    /// Sends the command and prints its result.
    pub(crate) fn call_and_print<T: Serialize + DeserializeOwned>(
        &self,
        request: &LoginOperatorRequest,
        print: impl FnOnce(&T),
    ) -> Result<T> {
        let result = call_verifier(&self.config()?, request)?;
        output::print(&result, print)?;
        Ok(result)
    }
}
