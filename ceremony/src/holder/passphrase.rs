//! `dta holder passphrase`.

use std::path::PathBuf;

use base::Result;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::RequiredInput;
use serde_json::json;

use crate::keys::Passphrase;
use crate::terminal::screens;

const NEW_PASSPHRASE: RequiredInput = RequiredInput {
    what: "the new passphrase",
    remedy: "pass --new-passphrase-file, or run it on a terminal",
};

/// Change the passphrase of your key file.
///
/// The key stays the same, so your shares and your public file remain valid. Other copies of the file keep the old
/// passphrase.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta holder passphrase --holder-key alice.holder")]
pub struct ChangePassphraseArgs {
    /// Your key file.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// Take the current passphrase from the first line of this file.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Take the new passphrase from the first line of this file instead of asking twice.
    #[arg(long, value_name = "FILE")]
    new_passphrase_file: Option<PathBuf>,
}

pub(crate) fn run(args: &ChangePassphraseArgs) -> Result {
    // Report a missing file before anybody types a passphrase.
    if let Some(missing) = args
        .new_passphrase_file
        .as_ref()
        .filter(|file| !file.exists())
    {
        Passphrase::from_file(missing)?;
    }

    let key = screens::open_key(&args.holder_key, args.passphrase_file.as_deref())?;
    let new = match &args.new_passphrase_file {
        Some(file) => Passphrase::new_from_file(file, key.name().as_str())?,
        None => NEW_PASSPHRASE
            .ensure_can_ask()
            .map_err(Into::into)
            .and_then(|()| screens::choose_passphrase(key.name()))?,
    };
    key.change_passphrase(&args.holder_key, &new)?;

    if is_json() {
        return print_json(&json!({ "name": key.name().as_str(), "key_file": args.holder_key }));
    }
    println!("Changed the passphrase of {}.", args.holder_key.display());
    println!("Replace your other copies: they still use the old passphrase.");
    Ok(())
}
