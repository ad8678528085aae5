//! The admin share holders, named on the command line or called to the terminal.

use std::path::PathBuf;

use base::Result;
use cli_support::output::is_json;

use crate::cli::share_args::{command_line_prompter, share_pins};
use crate::cli::share_copy_args::{self, SetsToDeal, ShareCopyFlags};
use crate::terminal::{AdminTerminalPrompter, CeremonyPrompter, NamedHolderFiles, screens};

/// The holders who are present.
#[derive(Debug, clap::Args)]
pub(super) struct AdminHolderArgs {
    /// A holder's share file, or a file with the words or scanned QR code of a paper share; repeat for each. Without
    /// --holder-key, the tool prompts each holder in turn.
    #[arg(long = "share", value_name = "FILE", requires = "holder_keys")]
    shares: Vec<PathBuf>,
    /// The PIN of a share file that has one, as SHARE=FILE; repeat for each.
    #[arg(long = "share-pin", value_name = "SHARE=FILE", requires = "shares")]
    share_pins: Vec<String>,
    /// The key file of a holder who is present, for old and new shares; repeat for each.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order.
    #[arg(
        long = "passphrase-file",
        value_name = "FILE",
        requires = "holder_keys"
    )]
    passphrase_files: Vec<PathBuf>,
    /// Try a PIN even if the HSM reports that only one attempt is left.
    #[arg(long)]
    pub(super) spend_last_try: bool,
}

/// The prompter for the holders on the command line, or the terminal if it names nobody.
pub(super) fn build_prompter(
    people: &AdminHolderArgs,
    copies: ShareCopyFlags<'_>,
) -> Result<Box<dyn CeremonyPrompter>> {
    let is_interactive = people.holder_keys.is_empty();
    let papers = share_copy_args::paper_copies(
        copies.onto,
        copies.scans,
        SetsToDeal::Admin,
        is_interactive,
    )?;
    if is_interactive {
        return Ok(Box::new(AdminTerminalPrompter::begin(papers)?));
    }

    let named = NamedHolderFiles {
        keys: people.holder_keys.clone(),
        shares: share_pins(&people.shares, &people.share_pins)?,
    };
    let passphrases = &people.passphrase_files;
    let prompter = match is_json() {
        true => command_line_prompter(named, passphrases, |_, _| {})?.with_verdict_callback(
            |share_check, holder| {
                if !share_check.is_accepted() {
                    screens::print_holder_verdict(share_check, holder);
                }
            },
        ),
        false => command_line_prompter(named, passphrases, screens::print_step)?
            .with_verdict_callback(screens::print_holder_verdict),
    };

    let pins = share_copy_args::read_pins(copies.pin_files, SetsToDeal::Admin)?;
    Ok(Box::new(prompter.with_pins(pins).with_papers(papers)))
}
