//! Finds out which instance is meant, for a command that takes either a D-TA or a login service.

use std::path::PathBuf;

use base::Result;
use base::error::usage;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::{
    ANY_INSTANCE_HELP, BY_PATH_HEADING, Instance, InstanceArgs, InstanceKind, ServerRole,
    name_argument,
};

use super::login::verifier_client::VerifierArgs;

#[derive(Debug, clap::Args)]
#[command(arg = name_argument(ANY_INSTANCE_HELP))]
pub(super) struct AnyInstanceArgs {
    #[command(flatten)]
    dta: OperatorSocketArgs,
    /// A login service's verifier.toml [default: $DTA_LOGIN_CONFIG, if there is no D-TA].
    #[arg(long, value_name = "FILE", conflicts_with_all = ["InstanceArgs", "root", "socket"], help_heading = BY_PATH_HEADING)]
    config: Option<PathBuf>,
}

pub(super) enum SelectedInstance<'a> {
    Dta(&'a OperatorSocketArgs),
    Login(VerifierArgs),
}

impl AnyInstanceArgs {
    /// Unless the command line names a login, any D-TA comes first. A script for a D-TA must never get a login's answer.
    pub(super) fn find(&self) -> Result<SelectedInstance<'_>> {
        let instance = &self.dta.instance;
        let login = VerifierArgs::new(instance.clone(), self.config.clone());

        let is_login = if instance.name.is_some() {
            instance.find_any()?.1 == InstanceKind::Login
        } else {
            // A path needs no instance. Without one, the search for the D-TA reports a directory that cannot be read.
            let all = Instance::all(&instance.root).unwrap_or_default();
            let has = |role| all.iter().any(|one| one.has_role(role));
            let has_dta = self.dta.direct_path().is_some() || has(ServerRole::Authority);
            let has_login = login.explicit_path().is_some() || has(ServerRole::Verifier);
            self.config.is_some() || has_login && !has_dta
        };

        Ok(if is_login {
            SelectedInstance::Login(login)
        } else {
            SelectedInstance::Dta(&self.dta)
        })
    }

    /// The instance's name and root, even if a path or a variable selects it.
    pub(super) fn instance_args(&self) -> Result<InstanceArgs> {
        let instance = match self.find()? {
            SelectedInstance::Dta(socket) if socket.direct_path().is_some() => socket.instance()?,
            SelectedInstance::Login(login) if login.explicit_path().is_some() => {
                Instance::from_config_file(&login.path()?)
            }
            _ => return Ok(self.dta.instance.clone()),
        };

        let instance = instance.ok_or_else(|| {
            usage("this instance is not in /etc/dta/NAME, so it has no backup folder")
                .remedy_is("write its state to a file with --out")
        })?;
        Ok(InstanceArgs {
            name: Some(instance.name),
            root: instance.root,
        })
    }
}
