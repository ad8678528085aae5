//! Finds the state and the HSM of a D-TA whose authority is not running.

use std::path::PathBuf;

use base::Result;
use cli_support::{BY_PATH_HEADING, Instance, InstanceArgs, InstanceKind, ServerRole};

#[derive(Debug, clap::Args)]
pub(crate) struct StatePathArgs {
    #[command(flatten)]
    instance: InstanceArgs,
    /// The state directory.
    #[arg(long, value_name = "DIR", requires = "hsm_config", conflicts_with_all = ["InstanceArgs", "root"], help_heading = BY_PATH_HEADING)]
    state_dir: Option<PathBuf>,
    /// The hsm.toml of the HSM.
    #[arg(long, value_name = "FILE", help_heading = BY_PATH_HEADING)]
    hsm_config: Option<PathBuf>,
}

/// Where a D-TA's state and the configuration of its HSM are.
pub(crate) struct StatePaths {
    pub(crate) state_dir: PathBuf,
    pub(crate) hsm_config: PathBuf,
    /// `None` if the command line names both paths.
    pub(crate) instance: Option<Instance>,
}

impl StatePathArgs {
    pub(crate) fn find(&self) -> Result<StatePaths> {
        if let Some((state_dir, hsm_config)) = self.state_dir.clone().zip(self.hsm_config.clone()) {
            return Ok(StatePaths {
                state_dir,
                hsm_config,
                instance: None,
            });
        }

        let instance = self.instance.find(InstanceKind::Dta)?;
        Ok(StatePaths {
            state_dir: instance.path_setting(ServerRole::Authority, "state_dir")?,
            hsm_config: self
                .hsm_config
                .clone()
                .unwrap_or(instance.config_file(ServerRole::Hsm)),
            instance: Some(instance),
        })
    }
}

/// The `hsm.toml` of the active HSM of the instance that the command line selects. A D-TA's further HSM has a name of
/// its own.
pub(crate) fn find_hsm_config(args: &InstanceArgs) -> Result<PathBuf> {
    let is_fit = |instance: &Instance| {
        // An instance whose files cannot be read stays a candidate, so that the operator learns why.
        let active = instance.active_hsm_instance().ok();
        active.is_none_or(|active| active.has_role(ServerRole::Hsm))
            && (args.name.is_some() || instance.has_role(ServerRole::Authority))
    };
    Ok(args
        .find_among("D-TA", is_fit)?
        .active_hsm_instance()?
        .config_file(ServerRole::Hsm))
}
