//! The admin share holders, named on the command line or called to the terminal.

use std::path::PathBuf;

use base::Result;
use cli_support::output::is_json;

use crate::cli::copy_args::{self, Dealt, ForCopies};
use crate::cli::share_args::{at_hand, share_pins};
use crate::terminal::{AdminTerminal, Named, Prompter, screens};

/// The holders who are present.
#[derive(Debug, clap::Args)]
pub(super) struct People {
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
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// Try a PIN even if the HSM reports that only one try is left.
    #[arg(long)]
    pub(super) spend_last_try: bool,
}

/// The prompter for the holders on the command line, or the terminal if it names nobody.
pub(super) fn prompter(people: &People, copies: ForCopies<'_>) -> Result<Box<dyn Prompter>> {
    let asks = people.holder_keys.is_empty();
    let papers = copy_args::papers(copies.onto, copies.scans, Dealt::Admin, asks)?;
    if asks {
        return Ok(Box::new(AdminTerminal::begin(papers)?));
    }

    let named = Named {
        keys: people.holder_keys.clone(),
        shares: share_pins(&people.shares, &people.share_pins)?,
    };
    let passphrases = &people.passphrase_files;
    let prompter = match is_json() {
        true => at_hand(named, passphrases, |_, _| {})?.telling(|judgement, holder| {
            if !judgement.is_accepted() {
                screens::print_judgement_of(judgement, holder);
            }
        }),
        false => {
            at_hand(named, passphrases, screens::print_step)?.telling(screens::print_judgement_of)
        }
    };

    let pins = copy_args::pins(copies.pin_files, Dealt::Admin)?;
    Ok(Box::new(prompter.with_pins(pins).with_papers(papers)))
}
