//! `dta ceremony approve` and `dta ceremony words`.

use std::path::{Path, PathBuf};

use base::files::{self, Privacy};
use base::time::unix_seconds;
use base::{Error, Exit, Hex, Result};
use cli_support::console::print_wrapped;
use cli_support::output::{is_json, print_json};
use cli_support::words;
use holder::plan::Approving;
use operator_protocol::approval::{Paper, SignedApproval};
use operator_protocol::plan::{AnyPlan, Approvable, PlanHash};
use serde_json::json;
use wire::key_order::KeyOrder;

use crate::cli::key_order::{read_order_text, with_dates};
use crate::cli::plan_file::{PlanFile, print_notices};
use crate::terminal::{Echo, Turn, screens};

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
pub struct ApproveArgs {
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
pub struct WordsArgs {
    /// 64 hex digits, or 24 words of the BIP-39 list.
    #[arg(required = true, value_name = "HEX|WORDS")]
    hash: Vec<String>,
}

impl ApproveArgs {
    fn turn(&self) -> Turn {
        let echo = if is_json() {
            Echo::Nowhere
        } else {
            Echo::Stdout
        };
        Turn::of(self.passphrase_file.is_some(), echo)
    }
}

pub(crate) fn run_approve(args: ApproveArgs) -> Result {
    if let Some(plan) = &args.of {
        return approve_order(&args, plan);
    }

    let file = PlanFile::read(&args.plan)?;
    let file = if args.tidy { file.tidied() } else { file };
    let plan = file.any_plan(is_json())?;
    if !is_json() {
        print_notices(file.notice().as_slice());
    }

    let approving = Approving::from(&plan);
    sign(&args, &approving, ("this plan", plan.hash()))
}

/// Shows a request for a customer's key, and signs it as one of the plan's approvers.
fn approve_order(args: &ApproveArgs, plan: &Path) -> Result {
    let text = read_order_text(&args.plan)?.into_bytes();
    let order = KeyOrder::parse(&text)
        .and_then(|order| order.check_time(unix_seconds()).map(|()| order))
        .map_err(|error| {
            let remedy = error.remedy();
            Error::new(Exit::Refused, format!("{}: {error}", args.plan.display())).remedy_is(remedy)
        })?;

    let AnyPlan::Ceremony(plan) = PlanFile::read(plan)?.any_plan(is_json())? else {
        let error = "a plan for a change of HSMs names no approvers for keys";
        let remedy = "name the plan of the last founding, recovery or reshare";
        return Err(Error::new(Exit::Refused, error).remedy_is(remedy));
    };

    let paper = Paper::new(&plan, &text);
    sign(
        args,
        &Approving::Order(&with_dates(&order), paper),
        ("this order", paper.hash()),
    )
}

fn sign(args: &ApproveArgs, approving: &Approving<'_>, (what, hash): (&str, PlanHash)) -> Result {
    // Report an unusable directory before anybody types a passphrase.
    files::try_out(&args.out.join("approval"), 0)?;
    let key = screens::open_key(&args.holder_key, args.passphrase_file.as_deref())?;

    // Only the opened key tells the approver's name.
    let file = SignedApproval::file_name_of(Hex(*hash.as_bytes()), key.name().as_str());
    let path = args.out.join(file);
    files::refuse_existing(&path)?;

    let signed = args
        .turn()
        .take(&key, approving)?
        .approve(screens::wall_clock())?;
    files::create(&path, &signed.to_bytes(), Privacy::Public)?;

    if is_json() {
        return print_json(&json!({
            "plan": hash.to_string(),
            "words": words::of_hash(hash.as_bytes()),
            "name": signed.approval.name,
            "approval": path,
        }));
    }

    println!();
    print_wrapped("", &format!("{} approves {what}:", signed.approval.name));
    println!("  {}", path.display());
    println!("Read the words out; every approver must hear the same.");
    words::print_hash("sha256", hash.as_bytes());
    Ok(())
}

pub(crate) fn run_words(args: WordsArgs) -> Result {
    let hash = match &args.hash[..] {
        [only] if !only.contains(' ') => read_hex(only)?,
        several => words::to_hash(&several.join(" "))?,
    };

    if is_json() {
        return print_json(&json!({
            "hash": hex::encode(hash),
            "words": words::of_hash(&hash),
        }));
    }

    println!("{}", hex::encode(hash));
    for line in words::lines_of_hash(&hash) {
        println!("{line}");
    }
    Ok(())
}

fn read_hex(text: &str) -> Result<[u8; 32]> {
    let mut hash = [0; 32];
    hex::decode_to_slice(text, &mut hash).map_err(|_| {
        Error::new(
            Exit::Usage,
            format!("{text:?} is not a hash: expected 64 hex digits or 24 words"),
        )
        .remedy_is("write all 24 words, each separated by a space")
    })?;
    Ok(hash)
}
