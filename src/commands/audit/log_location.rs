//! Which log a command reads: a copy that the auditor names, or that of a D-TA on this machine.

use std::path::{Path, PathBuf};

use audit::VerifierKey;
use base::Result;
use base::error::usage;
use cli_support::{Instance, InstanceArgs, InstanceKind, ServerRole};
use operator_protocol::log_names::AUDIT_DIR;

use super::input_files;

#[derive(Debug, clap::Args)]
pub(super) struct LogLocationArgs {
    /// The directory that holds `journal` and `checkpoint` [default: the log of this machine's D-TA].
    #[arg(long, value_name = "DIR", conflicts_with_all = ["InstanceArgs", "root"])]
    log: Option<PathBuf>,
    /// The authority's verifier key, `authority.vkey` [default: without --log, the one in the D-TA's directory].
    #[arg(long, value_name = "FILE")]
    vkey: Option<PathBuf>,
    #[command(flatten)]
    instance: InstanceArgs,
}

impl LogLocationArgs {
    /// The paths that `--log` and `--vkey` name.
    pub(super) fn named(&self) -> (Option<&Path>, Option<&Path>) {
        (self.log.as_deref(), self.vkey.as_deref())
    }

    /// The log's directory and its key. The archived `shards` must belong to that log.
    pub(super) fn open(&self, shards: &[PathBuf]) -> Result<(PathBuf, VerifierKey)> {
        let key = self.key()?.ok_or_else(missing_key)?;
        Ok((self.directory(shards)?, key))
    }

    pub(super) fn directory(&self, shards: &[PathBuf]) -> Result<PathBuf> {
        let directory = match &self.log {
            Some(named) => named.clone(),
            None => self
                .dta()?
                .path_setting(ServerRole::Authority, "state_dir")?
                .join(AUDIT_DIR),
        };
        input_files::ensure_log_and_shards(&directory, shards)?;
        Ok(directory)
    }

    /// The verifier key, if there is one. A log that is named by its path is never verified with the key of this
    /// machine's D-TA.
    pub(super) fn key(&self) -> Result<Option<VerifierKey>> {
        let file = match (&self.vkey, &self.log) {
            (None, None) => Some(self.dta()?.etc("authority.vkey")).filter(|file| file.exists()),
            (named, _) => named.clone(),
        };
        file.as_deref()
            .map(input_files::read_verifier_key)
            .transpose()
    }

    /// The D-TA on this machine, for a command line without `--log`.
    pub(super) fn dta(&self) -> Result<Instance> {
        self.instance.find(InstanceKind::Dta).map_err(|error| {
            if Instance::all(&self.instance.root)
                .unwrap_or_default()
                .is_empty()
            {
                return error.remedy_is(
                    "specify a copy of the log with --log, and its verifier key with --vkey",
                );
            }
            error
        })
    }
}

pub(super) fn missing_key() -> base::Error {
    usage("the authority's verifier key is missing")
        .remedy_is("pass --vkey with the authority.vkey of the last ceremony")
}
