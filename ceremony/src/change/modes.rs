//! The steps of a reshare or a change of HSMs with remote holders: open it, send the request, take answers, list who is
//! missing, and finish.

use std::path::PathBuf;

/// The step to run. Without any of these flags, all steps run at one terminal.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(crate) struct ModeArgs {
    /// Open the change for remote holders.
    #[arg(long)]
    pub(crate) open: bool,
    /// Write the open change as a public request for remote holders.
    #[arg(long, requires = "out")]
    pub(crate) request: bool,
    /// Answer the request in this file (`-`: standard input) with your own key, on any machine.
    #[arg(long, value_name = "FILE", hide = true)]
    pub(crate) remote: Option<PathBuf>,
    /// Submit a remote holder's answer to the authority (`-`: standard input).
    #[arg(long, value_name = "FILE")]
    pub(crate) submit: Option<PathBuf>,
    /// Show who has answered and who is missing.
    #[arg(long)]
    pub(crate) show: bool,
    /// Commit the change, once nobody is missing.
    #[arg(long, requires = "out")]
    pub(crate) commit: bool,
    /// Write the papers of the last change again.
    #[arg(long, requires = "out")]
    pub(crate) papers: bool,
    /// Abort the open change.
    #[arg(long)]
    pub(crate) abort: bool,
    /// Print the hash of the current manifest, for the plan.
    #[arg(long)]
    pub(crate) hash: bool,
}
