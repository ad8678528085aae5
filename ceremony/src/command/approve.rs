//! `dta ceremony approve` and `dta ceremony words`.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::time::unix_seconds;
use base::{Error, ExitKind, Hex, Result};
use cli_support::fingerprint;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use holder::plan_approval::ApprovalSubject;
use operator_protocol::approval::{ApprovableDocument, SignedApproval};
use operator_protocol::plan::{AnyPlan, Approvable, PlanHash};
use serde_json::json;
use wire::key_request::KeyRequest;

use crate::cli::key_request::{format_with_dates, read_request_text};
use crate::cli::plan_file::{PlanFile, print_notices};
use crate::terminal::{EchoTarget, HolderTurn, screens};

/// Sign a plan as one of its approvers. Shows the plan and its hash, asks, and writes PLANHASH-NAME.approval.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta ceremony approve plan.toml --holder-key xena.holder\n\
     \n\
     Read out the words to compare the hash with the other approvers. Pass each approval to `dta ceremony run`, \
     `reshare` or `dta hsm add` with --approval.\n\
     \n\
     An order for a customer's key:\n  dta ceremony approve acme.key-order --of plan.toml --holder-key xena.holder"
)]
pub struct ApprovePlanArgs {
    /// The plan; or, with --of, the order for a customer's key.
    plan: PathBuf,
    /// The plan of the last founding, recovery or reshare. Its approvers approve the order.
    #[arg(long, value_name = "PLAN")]
    of: Option<PathBuf>,
    /// The approver's key file, as made by `dta holder new`.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Approve the plan without the line endings and spaces that an editor or mail program added.
    #[arg(long)]
    tidy: bool,
    /// Where to write the approval.
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

/// Convert a hash to 24 words, or 24 words to the hash.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta ceremony words 93cab889e2c52cb6c5663921bbd2cacf4a30883ee4eb26a49dbac796de84a2c6"
)]
pub struct FingerprintArgs {
    /// 64 hex digits, or 24 words of the BIP-39 list.
    #[arg(required = true, value_name = "HEX|WORDS")]
    hash: Vec<String>,
}

impl ApprovePlanArgs {
    fn turn(&self) -> HolderTurn {
        let echo = if is_json() {
            EchoTarget::Nowhere
        } else {
            EchoTarget::Stdout
        };
        HolderTurn::new(self.passphrase_file.is_some(), echo)
    }
}

pub(crate) fn run_approve(args: ApprovePlanArgs) -> Result {
    if let Some(plan) = &args.of {
        return approve_key_request(&args, plan);
    }

    let file = PlanFile::read(&args.plan)?;
    let file = if args.tidy { file.tidied() } else { file };
    let plan = file.any_plan(is_json())?;
    if !is_json() {
        print_notices(file.notice().as_slice());
    }

    let approving = ApprovalSubject::from(&plan);
    sign(&args, &approving, ("this plan", plan.hash()))
}

/// Shows a request for a customer's key, and signs it as one of the plan's approvers.
fn approve_key_request(args: &ApprovePlanArgs, plan: &Path) -> Result {
    let text = read_request_text(&args.plan)?.into_bytes();
    let request = KeyRequest::parse(&text)
        .and_then(|request| request.check_time(unix_seconds()).map(|()| request))
        .map_err(|error| {
            let remedy = error.remedy();
            Error::new(
                ExitKind::Refused,
                format!("{}: {error}", args.plan.display()),
            )
            .remedy_is(remedy)
        })?;

    let AnyPlan::Ceremony(plan) = PlanFile::read(plan)?.any_plan(is_json())? else {
        let error = "a plan for a change of HSMs names no approvers for keys";
        let remedy = "name the plan of the last founding, recovery or reshare";
        return Err(Error::new(ExitKind::Refused, error).remedy_is(remedy));
    };

    let document = ApprovableDocument::new(&plan, &text);
    sign(
        args,
        &ApprovalSubject::KeyRequest(&format_with_dates(&request), document),
        ("this order", document.hash()),
    )
}

fn sign(
    args: &ApprovePlanArgs,
    approving: &ApprovalSubject<'_>,
    (what, hash): (&str, PlanHash),
) -> Result {
    // Report an unusable directory before anybody types a passphrase.
    files::ensure_writable(&args.out.join("approval"), 0)?;
    let key = screens::open_key(&args.holder_key, args.passphrase_file.as_deref())?;

    // Only the opened key tells the approver's name.
    let file = SignedApproval::file_name_of(Hex(*hash.as_bytes()), key.name().as_str());
    let path = args.out.join(file);
    files::ensure_absent(&path)?;

    let signed = args
        .turn()
        .take(&key, approving)?
        .approve(screens::wall_clock())?;
    files::create(&path, &signed.to_bytes(), FileVisibility::Public)?;

    if is_json() {
        return print_json(&json!({
            "plan": hash.to_string(),
            "words": fingerprint::from_hash(hash.as_bytes()),
            "name": signed.approval.name,
            "approval": path,
        }));
    }

    println!();
    print_wrapped("", &format!("{} approves {what}:", signed.approval.name));
    println!("  {}", path.display());
    println!("Read the words out; every approver must hear the same.");
    fingerprint::print_hash("sha256", hash.as_bytes());
    Ok(())
}

pub(crate) fn run_words(args: FingerprintArgs) -> Result {
    let hash = match &args.hash[..] {
        [only] if !only.contains(' ') => read_hex(only)?,
        several => fingerprint::to_hash(&several.join(" "))?,
    };

    if is_json() {
        return print_json(&json!({
            "hash": hex::encode(hash),
            "words": fingerprint::from_hash(&hash),
        }));
    }

    println!("{}", hex::encode(hash));
    for line in fingerprint::lines_from_hash(&hash) {
        println!("{line}");
    }
    Ok(())
}

fn read_hex(text: &str) -> Result<[u8; 32]> {
    let mut hash = [0; 32];
    hex::decode_to_slice(text, &mut hash).map_err(|_| {
        Error::new(
            ExitKind::Usage,
            format!("{text:?} is not a hash: expected 64 hex digits or 24 words"),
        )
        .remedy_is("write all 24 words, each separated by a space")
    })?;
    Ok(hash)
}
