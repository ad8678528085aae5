//! The steps of a reshare or a change of HSMs with remote holders: open it, send the request, take answers, list who is
//! missing, and finish.

use std::path::PathBuf;

/// What is done; without any of these, everything at one terminal.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(super) struct ModeArgs {
    /// Open it for holders elsewhere.
    #[arg(long)]
    pub(super) open: bool,
    /// Write what is open as public text, for holders elsewhere.
    #[arg(long, requires = "out")]
    pub(super) request: bool,
    /// Answer the request in this file (`-`: standard input) with your own key, on any machine.
    #[arg(long, value_name = "FILE", hide = true)]
    pub(super) remote: Option<PathBuf>,
    /// Give the authority an answer that came from elsewhere (`-`: standard input).
    #[arg(long, value_name = "FILE")]
    pub(super) submit: Option<PathBuf>,
    /// Say who has spoken and who is missing.
    #[arg(long)]
    pub(super) show: bool,
    /// Go over to what is proposed, once nobody is missing.
    #[arg(long, requires = "out")]
    pub(super) commit: bool,
    /// Write the papers of the last one once more.
    #[arg(long, requires = "out")]
    pub(super) papers: bool,
    /// End what is open, without effect.
    #[arg(long)]
    pub(super) abort: bool,
    /// Print the hash of the manifest in force, for the plan.
    #[arg(long)]
    pub(super) hash: bool,
}
