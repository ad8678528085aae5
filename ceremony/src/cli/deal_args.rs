//! Arguments for dealing shares: the keys, PINs and pages of the holders present.

use std::path::PathBuf;

use base::Result;
use cli_support::output::is_json;
use operator_protocol::plan::Plan;
use operator_protocol::transcript::StepRecord;

use super::copy_args::{self, Dealt, ForCopy, Medium};
use super::share_args::{AtHand, at_hand};
use crate::terminal::{Named, screens};

/// The holders who are present, and the settings for their copies.
#[derive(Debug, clap::Args)]
pub(crate) struct DealArgs {
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR")]
    pub(crate) approvals: Vec<PathBuf>,
    /// The key file of a holder who is present; repeat for each. By default the tool prompts every holder on the
    /// terminal.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase_files: Vec<PathBuf>,
    /// The PIN file for one copy of one new share, such as alice:2=FILE; repeat for each. Copies without one have no
    /// PIN. If a holder gets shares of two sets, name the set: alice:domain:2=FILE.
    #[arg(
        long = "pin-file",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "holder_keys"
    )]
    pin_files: Vec<ForCopy<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as alice:2=paper; repeat for each.
    #[arg(
        long = "onto",
        value_name = "HOLDER:[SET:]COPY=MEDIUM",
        requires = "holder_keys"
    )]
    onto: Vec<ForCopy<Medium>>,
    /// The file that will hold the scan of an --onto page, such as alice:2=scan.txt; repeat for each page. After
    /// writing the page, the tool waits up to 10 minutes for it. Move the file there only when it is complete.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "onto"
    )]
    paper_readbacks: Vec<ForCopy<PathBuf>>,
}

impl DealArgs {
    /// The prompter for the holders on the command line, or `None` if it names nobody. `shares` are the old shares that
    /// they bring, each with the file of its PIN.
    pub(crate) fn prompter(
        &self,
        plan: &Plan,
        shares: Vec<(PathBuf, Option<PathBuf>)>,
    ) -> Result<Option<AtHand>> {
        if self.holder_keys.is_empty() {
            return Ok(None);
        }

        let keys = self.holder_keys.clone();
        let report: fn(&StepRecord, u32) = if is_json() {
            |_, _| {}
        } else {
            screens::print_step
        };

        let prompter = at_hand(Named { keys, shares }, &self.passphrase_files, report)?
            .with_pins(copy_args::pins(&self.pin_files, Dealt::Planned(plan))?)
            .with_papers(copy_args::papers(
                &self.onto,
                &self.paper_readbacks,
                Dealt::Planned(plan),
                false,
            )?);
        Ok(Some(prompter))
    }
}
