//! `dta holder duplicate`: a holder makes one more copy of the own share.

use std::path::{Path, PathBuf};

use ceremony::holder::HolderSecrets;
use ceremony::init::wait_for_scan;
use ceremony::paper::{self, Page, PageFiles, PaperError, Protection};
use ceremony::pin::SharePin;
use ceremony::sharefile::{self, OpenedShare, ShareCopy};
use ceremony::{files, prompts, screens};
use serde_json::json;

use super::copy_args::Medium;
use super::share_args::ShareArgs;
use crate::term::{CliError, CliResult, Exit, print_json};

/// Make one more copy of your own share, with a PIN of its own or none, as a file or on paper.
///
/// It is the same share: both copies count once. Every copy is read back before this says that it is done.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta holder duplicate --share 5eed...-1-2-1.share --holder-key alice.holder --copy 2\n  \
    dta holder duplicate --share 5eed...-1-2-1.share --holder-key alice.holder --copy 3 \
    --onto paper\n  \
    dta holder duplicate --paper - --holder-key alice.holder --copy 4")]
pub(crate) struct DuplicateArgs {
    #[command(flatten)]
    source: ShareArgs,
    /// The holder's key file.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// The number of the new copy; the ceremony made copy 1.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(2..=99))]
    copy: u8,
    /// What the new copy is made of.
    #[arg(long, value_enum, default_value_t = Medium::File)]
    onto: Medium,
    /// Put the new copy under the PIN (4 to 48 digits) or passphrase in this file.
    #[arg(long, value_name = "FILE")]
    new_pin_file: Option<PathBuf>,
    /// On paper: under the new passphrase alone, so that the page opens without the holder's key file.
    #[arg(long)]
    without_key: bool,
    /// On paper: read the page back from this file, a scan of its print, instead of from the keyboard. It is waited for, 10
    /// minutes at most, after the page was written; put it there in one piece.
    #[arg(long, value_name = "FILE")]
    paper_readback: Option<PathBuf>,
    /// Where to write it.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Runs `dta holder duplicate`.
pub(super) fn run_duplicate(args: DuplicateArgs) -> CliResult {
    let holder = screens::open_key(&args.holder_key, args.passphrase_file.as_deref())?;
    let share = args.source.open(&holder)?;
    let pin = new_pin(&args, &holder)?;
    let paths = match args.onto {
        Medium::File => vec![onto_file(&args, &holder, &share, pin.as_ref())?],
        Medium::Paper => onto_paper(&args, &holder, &share, pin.as_ref())?,
    };
    if args.json {
        return print_json(&json!({ "copy": args.copy, "pin": pin.is_some(), "files": paths }));
    }
    for path in &paths {
        println!("{}", path.display());
    }
    println!(
        "copy {} of share {} is read back; it and the others count once",
        args.copy,
        share.share().index()
    );
    Ok(())
}

/// From the file, or asked for where a person types the passphrase, too.
fn new_pin(args: &DuplicateArgs, holder: &HolderSecrets) -> CliResult<Option<SharePin>> {
    let name = holder.name().as_str();
    let pin = match &args.new_pin_file {
        Some(file) => Some(SharePin::chosen_from_file(file, name)?),
        None if args.passphrase_file.is_some() => None,
        None => prompts::choose_pin(args.copy, name)?,
    };
    if pin.as_ref().is_some_and(SharePin::is_digits) && !args.json {
        screens::print_wrapped(
            "note: ",
            "digits are a confirmation; they protect nothing once this copy and your key file are both stolen.",
        );
    }
    Ok(pin)
}

fn onto_file(
    args: &DuplicateArgs,
    holder: &HolderSecrets,
    share: &OpenedShare,
    pin: Option<&SharePin>,
) -> CliResult<PathBuf> {
    let copy = ShareCopy::new(args.copy, pin);
    let path = sharefile::write(&args.dir, copy, share.share(), &holder.public().recipient)?;
    files::forget_cached(&path);
    let read_back = sharefile::unseal(&path, holder).and_then(|unsealed| unsealed.with_pin(pin));
    match read_back {
        Ok(again) if again.encoded() == share.encoded() => Ok(path),
        Ok(_) => Err(not_the_same(&path)),
        Err(error) => Err(error.into()),
    }
}

fn onto_paper(
    args: &DuplicateArgs,
    holder: &HolderSecrets,
    share: &OpenedShare,
    pin: Option<&SharePin>,
) -> CliResult<Vec<PathBuf>> {
    let recipient = &holder.public().recipient;
    let protection = match (pin, args.without_key) {
        (Some(passphrase), true) => Protection::Passphrase(passphrase),
        (None, true) => {
            return Err(
                CliError::new(Exit::Usage, "--without-key needs a passphrase")
                    .with_remedy(Some("pass --new-pin-file, or leave --without-key out")),
            );
        }
        (Some(pin), false) => Protection::KeyAndPin(recipient, pin),
        (None, false) => Protection::Key(recipient),
    };
    let page = Page::seal(share.share(), args.copy, protection)?;
    let files = PageFiles::write(&args.dir, &share.share().header(), &page)?;
    let read_back = read_back(args, &page, &files);
    if read_back.is_err() {
        files.remove();
    }
    read_back?;
    Ok(files.paths().map(PathBuf::from).to_vec())
}

/// The page must come back from its print before it is a copy.
fn read_back(args: &DuplicateArgs, page: &Page, files: &PageFiles) -> CliResult {
    let back = match &args.paper_readback {
        Some(scan) => {
            if files.paths().contains(&scan.as_path()) {
                let message = format!(
                    "{} is the page itself, not a scan of its print",
                    scan.display()
                );
                let remedy = "name the file that the scanner will write";
                return Err(CliError::new(Exit::Usage, message).with_remedy(Some(remedy)));
            }
            if !args.json {
                screens::print_page(files);
                screens::print_wrapped("", &format!("Its scan is waited for: {}", scan.display()));
            }
            wait_for_scan(scan)?;
            paper::read(scan)?
        }
        None => {
            if !args.json {
                screens::print_page(files);
            }
            prompts::type_page()?
        }
    };
    if back == *page {
        Ok(())
    } else {
        Err(PaperError::OtherPage.into())
    }
}

fn not_the_same(path: &Path) -> CliError {
    let message = format!(
        "{} was written and does not read back as the same share",
        path.display()
    );
    CliError::new(Exit::Failed, message).with_remedy(Some("use another medium"))
}
