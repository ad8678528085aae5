//! `dta holder duplicate`: a holder makes another copy of their share.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use serde_json::json;

use crate::cli::share_args::HolderShareArgs;
use crate::cli::share_copy_args::{ShareMediumArg, create_own_copy};
use crate::keys::HolderSecrets;
use crate::keys::paper::{self, PaperShare, PaperShareFiles};
use crate::keys::share_copy::{self, NewShareCopy};
use crate::keys::share_pin::SharePin;
use crate::terminal::{prompts, screens, wait_for_scan};

const SPARE_KEY: &str = "The last file is a key file that needs no hardware, and is protected by the paper share's passphrase. Whoever has \
    that file and the passphrase can sign as you. Move the file to removable storage, lock the storage in a safe, and \
    keep no other copy.";

/// Make another copy of your share, as a file or on paper, with its own PIN or none.
///
/// It is the same share, so all copies together count only once. The tool reads the copy back before it reports
/// success.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta holder duplicate --share 5eed...-1-2-1.share --holder-key alice.holder --copy 2\n  \
    dta holder duplicate --share 5eed...-1-2-1.share --holder-key alice.holder --copy 3 \
    --onto paper\n  \
    dta holder duplicate --paper - --holder-key alice.holder --copy 4")]
pub struct DuplicateShareArgs {
    #[command(flatten)]
    source: HolderShareArgs,
    /// The holder's key file.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// The number of the new copy; the ceremony made copy 1.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(2..=99))]
    copy: u8,
    /// The medium of the new copy.
    #[arg(long, value_enum, default_value_t = ShareMediumArg::File)]
    onto: ShareMediumArg,
    /// Protect the new copy with the PIN (4 to 48 digits) or passphrase in this file.
    #[arg(long, value_name = "FILE")]
    new_pin_file: Option<PathBuf>,
    /// On paper: protect the page with the new passphrase only, so that it can be decrypted without the holder's key
    /// file. If the holder uses a hardware key, the tool also writes a spare key file. The spare file needs only the
    /// same passphrase.
    #[arg(long)]
    without_key: bool,
    /// On paper: read the page back from a scan of the printout in this file, instead of from the keyboard. After
    /// writing the page, the tool waits up to 10 minutes for it. Move the file there only when it is complete.
    #[arg(long, value_name = "FILE")]
    paper_readback: Option<PathBuf>,
    /// Where to write it.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
}

pub(crate) fn run_duplicate(args: DuplicateShareArgs) -> Result {
    if args.onto == ShareMediumArg::File {
        let for_paper = [
            ("--without-key", args.without_key),
            ("--paper-readback", args.paper_readback.is_some()),
        ];
        cli_support::ignored_args::ensure_absent(&for_paper, "without --onto paper")?;
    }

    if args.passphrase_file.is_none() {
        args.source.precheck()?;
    }
    let holder = screens::open_key(&args.holder_key, args.passphrase_file.as_deref())?;
    let share = args.source.open(&holder)?;

    let pin = new_pin(&args, &holder)?;
    let medium = match (args.onto, args.without_key, &pin) {
        (ShareMediumArg::File, ..) => share_copy::ShareMedium::File,
        (ShareMediumArg::Paper, false, _) => share_copy::ShareMedium::Paper,
        (ShareMediumArg::Paper, true, Some(_)) => share_copy::ShareMedium::PaperWithoutKey,
        // With neither a key nor a passphrase, whoever sees the page would have the share.
        (ShareMediumArg::Paper, true, None) => {
            return Err(
                Error::new(ExitKind::Usage, "--without-key needs a passphrase")
                    .remedy_is("pass --new-pin-file, or leave --without-key out"),
            );
        }
    };

    let copy = NewShareCopy {
        share: share.share(),
        number: args.copy,
        medium,
        pin: pin.as_ref(),
        recipient: &holder.public().recipient,
        key: &holder,
        directory: &args.dir,
        label: &args.source.label(share.share().set_id),
    };
    let mut paths = Vec::new();
    create_own_copy(&copy, &mut paths, |printed| read_back(&args, printed.files))?;

    let spare = match (medium, &pin, holder.unbound_copy()) {
        (share_copy::ShareMedium::PaperWithoutKey, Some(pin), Some(key)) => {
            Some(write_spare_key(&key, pin, &paths[0])?)
        }
        _ => None,
    };
    paths.extend(spare.clone());

    if spare.is_some() {
        print_wrapped("note: ", SPARE_KEY);
    }
    if is_json() {
        return print_json(&json!({ "copy": args.copy, "pin": pin.is_some(), "files": paths }));
    }

    for path in &paths {
        println!("{}", path.display());
    }
    println!(
        "read back copy {} of share {}; all copies together count once",
        args.copy,
        share.share().index()
    );
    Ok(())
}

/// An answer needs a signature, so a page is of no use with a key file whose hardware is lost. Writes a key file beside
/// the page, and reads it back.
fn write_spare_key(key: &HolderSecrets, pin: &SharePin, page: &Path) -> Result<PathBuf> {
    let path = page.with_extension("holder");
    files::create(
        &path,
        &key.to_file(pin.as_passphrase()),
        FileVisibility::Secret,
    )?;

    files::drop_page_cache(&path);
    HolderSecrets::open(&path, pin.as_passphrase())?;
    Ok(path)
}

/// Reads the new PIN from its file, or prompts for it if the passphrase was typed too.
fn new_pin(args: &DuplicateShareArgs, holder: &HolderSecrets) -> Result<Option<SharePin>> {
    let name = holder.name().as_str();
    let pin = match &args.new_pin_file {
        Some(file) => Some(SharePin::new_from_file(file, name)?),
        None if args.passphrase_file.is_some() => None,
        None => {
            if args.without_key && args.onto == ShareMediumArg::Paper {
                print_wrapped(
                    "",
                    "Whoever has this page and its passphrase has your share, without your key file.",
                );
            }
            prompts::choose_pin(args.copy, name)?
        }
    };

    if pin.as_ref().is_some_and(SharePin::is_digits) {
        print_wrapped(
            "note: ",
            "a numeric PIN only prevents accidental use; it protects nothing if both this copy and your key file are stolen.",
        );
    }
    Ok(pin)
}

/// A page counts as a copy only after its printout has been read back.
fn read_back(args: &DuplicateShareArgs, files: &PaperShareFiles) -> Result<PaperShare> {
    let back = match &args.paper_readback {
        Some(scan) => {
            // Reading the page's own file would prove nothing about the printout.
            if files.paths().contains(&scan.as_path()) {
                let message = format!(
                    "{} is the page itself, not a scan of the printout",
                    scan.display()
                );
                let remedy = "name the file that the scanner will write";
                return Err(Error::new(ExitKind::Usage, message).remedy_is(remedy));
            }

            if !is_json() {
                screens::print_page(files);
                print_wrapped("", &format!("Waiting for its scan: {}", scan.display()));
            }
            wait_for_scan(scan)?;
            paper::read(scan)?
        }
        None => {
            if !is_json() {
                screens::print_page(files);
            }
            prompts::type_page()?
        }
    };
    Ok(back)
}
