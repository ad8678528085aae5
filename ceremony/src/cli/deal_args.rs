//! Arguments for dealing shares: the keys, PINs and pages of the holders present.

use std::path::PathBuf;

use base::Result;
use cli_support::output::is_json;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::transcript::StepRecord;

use super::share_args::{CommandLinePrompter, command_line_prompter};
use super::share_copy_args::{self, SetsToDeal, ShareCopyArg, ShareMediumArg};
use crate::terminal::{NamedHolderFiles, screens};

/// The holders who are present, and the settings for their copies.
#[derive(Debug, clap::Args)]
pub(crate) struct ShareDealingArgs {
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR")]
    pub(crate) approvals: Vec<PathBuf>,
    /// The key file of a holder who is present; repeat for each. By default the tool prompts every holder on the
    /// terminal.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order.
    #[arg(
        long = "passphrase-file",
        value_name = "FILE",
        requires = "holder_keys"
    )]
    pub(crate) passphrase_files: Vec<PathBuf>,
    /// The PIN file for one copy of one new share, such as alice:2=FILE; repeat for each. Copies without one have no
    /// PIN. If a holder gets shares in two holder sets, name the set: alice:domain:2=FILE.
    #[arg(
        long = "pin-file",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "holder_keys"
    )]
    pin_files: Vec<ShareCopyArg<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as alice:2=paper; repeat for each.
    #[arg(
        long = "onto",
        value_name = "HOLDER:[SET:]COPY=MEDIUM",
        requires = "holder_keys"
    )]
    onto: Vec<ShareCopyArg<ShareMediumArg>>,
    /// The file that will hold the scan of a paper share requested with --onto, such as alice:2=scan.txt; repeat for
    /// each page. After writing the page, the tool waits up to 10 minutes for the scan. Move the file there only when
    /// it is complete.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "onto"
    )]
    paper_readbacks: Vec<ShareCopyArg<PathBuf>>,
}

impl ShareDealingArgs {
    /// The prompter for the holders on the command line, or `None` if it names nobody. `shares` are the old shares that
    /// they bring, each with the file of its PIN.
    pub(crate) fn prompter(
        &self,
        plan: &CeremonyPlan,
        shares: Vec<(PathBuf, Option<PathBuf>)>,
    ) -> Result<Option<CommandLinePrompter>> {
        if self.holder_keys.is_empty() {
            return Ok(None);
        }

        let keys = self.holder_keys.clone();
        let report: fn(&StepRecord, u32) = if is_json() {
            |_, _| {}
        } else {
            screens::print_step
        };

        let prompter = command_line_prompter(
            NamedHolderFiles { keys, shares },
            &self.passphrase_files,
            report,
        )?
        .with_pins(share_copy_args::read_pins(
            &self.pin_files,
            SetsToDeal::Planned(plan),
        )?)
        .with_papers(share_copy_args::paper_copies(
            &self.onto,
            &self.paper_readbacks,
            SetsToDeal::Planned(plan),
            false,
        )?);
        Ok(Some(prompter))
    }
}
