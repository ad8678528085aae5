//! Finds the state and the HSM of a D-TA whose authority is not running.

use std::path::PathBuf;

use base::Result;
use cli_support::{BY_PATH, Kind, Site, SiteArgs};

#[derive(Debug, clap::Args)]
pub(crate) struct DiskArgs {
    #[command(flatten)]
    site: SiteArgs,
    /// The state directory.
    #[arg(long, value_name = "DIR", requires = "hsm_config", conflicts_with_all = ["SiteArgs", "root"], help_heading = BY_PATH)]
    state_dir: Option<PathBuf>,
    /// The hsm.toml of the HSM.
    #[arg(long, value_name = "FILE", help_heading = BY_PATH)]
    hsm_config: Option<PathBuf>,
}

/// Where a D-TA's state and the configuration of its HSM are.
pub(crate) struct OnDisk {
    pub(crate) state_dir: PathBuf,
    pub(crate) hsm_config: PathBuf,
    /// `None` if the command line names both paths.
    pub(crate) site: Option<Site>,
}

impl DiskArgs {
    pub(crate) fn find(&self) -> Result<OnDisk> {
        if let Some((state_dir, hsm_config)) = self.state_dir.clone().zip(self.hsm_config.clone()) {
            return Ok(OnDisk {
                state_dir,
                hsm_config,
                site: None,
            });
        }

        let site = self.site.find(Kind::Dta)?;
        Ok(OnDisk {
            state_dir: site.path("authority", "state_dir")?,
            hsm_config: self.hsm_config.clone().unwrap_or(site.config("hsm")),
            site: Some(site),
        })
    }
}

/// The `hsm.toml` of the active HSM of the instance that the command line selects. A D-TA's further HSM has a name of
/// its own.
pub(crate) fn hsm_config_of(args: &SiteArgs) -> Result<PathBuf> {
    let is_fit = |site: &Site| {
        site.active_hsm_instance().has("hsm") && (args.name.is_some() || site.has("authority"))
    };
    Ok(args
        .among("D-TA", is_fit)?
        .active_hsm_instance()
        .config("hsm"))
}
