//! `dta ceremony run`: the ceremony, with its own `dta hsm` child.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use base::Result;
use cli_support::console::{self, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::words;
use hsm::{HsmClient, Pin, PinSource};
use operator_protocol::plan::Plan;
use quorum::SetKind;
use serde_json::json;
use server_support::owner::GiveBack;

use super::{Dealt, FirstOfficer, Init, Purpose, Report};
use crate::admin::AdminHsm;
use crate::cli::deal_args::DealArgs;
use crate::cli::dealt_shares::{LiveSets, say_when_to_delete};
use crate::cli::disk_args::DiskArgs;
use crate::cli::plan_file::{PlanFile, print_notices, read_approvals};
use crate::cli::spawn::{spawn_hsm_in, spawn_officer};
use crate::cli::{STATE_ENTRIES, again, last_try};
use crate::found;
use crate::terminal::{Prompter, Terminal, screens};

const REPLACES_SO_PIN: &str = "The ceremony's last step replaces the token's SO PIN with one that only the admin set \
    can put together. The PIN that you type here then stops working.";

/// Found a D-TA from a plan. Nothing that exists is changed, and a failed run removes what it created.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony run plan.toml --out \
     ceremony/\n\
     \n\
     The tool calls each holder in turn. If you pass --holder-key and --passphrase-file for every holder in the \
     plan, there are no prompts.")]
pub struct RunArgs {
    /// The plan.
    plan: PathBuf,
    #[command(flatten)]
    disk: DiskArgs,
    /// Where shares, manifest.json, authority.vkey and transcript.json are written.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    deal: DealArgs,
    /// With an admin set: a file of mode 0600 with the token's current SO PIN. By default the tool prompts for it. The
    /// PIN is tried once, and replaced at the end by the one that the admin set shares.
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    /// Try the user PIN and the SO PIN even if the token reports that only one try is left.
    #[arg(long)]
    spend_last_try: bool,
}

pub(crate) fn run(args: RunArgs) -> Result {
    let disk = args.disk.find()?;
    let _owner = GiveBack::of(&disk.state_dir, &STATE_ENTRIES);

    let plan = PlanFile::approved(&args.plan, &args.deal.approvals)?.plan(is_json())?;
    let approved = read_approvals(&args.deal.approvals, &plan)?;
    let mut prompter = prompter(&args, &plan)?;
    if !is_json() {
        print_notices(&plan.notices());
    }

    let last_try = last_try(args.spend_last_try);
    let child = spawn_hsm_in(
        &std::env::temp_dir(),
        &disk.hsm_config,
        Vec::new(),
        last_try,
    )?;
    let hsm = child.client();

    let so_pin = so_pin(&args, &plan)?;
    let officer = match so_pin {
        Some(_) => Some(first_officer(&disk.hsm_config, &hsm)?),
        None => None,
    };
    let officer = officer.as_ref().zip(so_pin.as_ref());

    let order = Init {
        plan: &plan,
        approved: &approved,
        purpose: Purpose::Found,
        hsm: &hsm,
        state_dir: &disk.state_dir,
        out_dir: &args.out,
        tool: crate::TOOL,
        officer: officer.map(|(hsm, pin)| FirstOfficer { hsm, pin, last_try }),
    };
    let report = found::run(order, prompter.as_mut())
        .map_err(|failure| again::say_aftermath(failure, [&disk.state_dir, &args.out]))?;

    let live = LiveSets {
        authority: &plan.authority,
        epoch: report.epoch,
        ids: report.sets.iter().map(|(_, id)| *id).collect(),
    };
    live.put_others_aside(&args.out);
    announce(&report)
}

/// The token's current SO PIN, for a plan with an admin set.
fn so_pin(args: &RunArgs, plan: &Plan) -> Result<Option<Pin>> {
    if plan.admin.is_none() {
        if args.so_pin_file.is_some() {
            cli_support::ignored::warn("--so-pin-file", "for a plan without an admin set");
        }
        return Ok(None);
    }

    let pin = match &args.so_pin_file {
        Some(file) => PinSource::File(file.clone()).read()?,
        None => {
            if console::can_ask() {
                console::print_complaint("", REPLACES_SO_PIN);
            }
            Pin::from(screens::ask_so_pin(&plan.token.label)?)
        }
    };
    Ok(Some(pin))
}

/// The security officer of the token that the user's process found.
fn first_officer(config: &Path, hsm: &HsmClient) -> Result<RefCell<AdminHsm>> {
    let token = hsm.token_info()?.id();
    let officer = spawn_officer(config, &token, Vec::new())?;
    Ok(RefCell::new(AdminHsm::new(officer)))
}

fn prompter(args: &RunArgs, plan: &Plan) -> Result<Box<dyn Prompter>> {
    let Some(prompter) = args.deal.prompter(plan, Vec::new())? else {
        return Ok(Box::new(Terminal::begin()?));
    };
    for (_, set) in plan.sets() {
        prompter.suffices_for(set)?;
    }
    Ok(Box::new(prompter))
}

fn announce(report: &Report) -> Result {
    if is_json() {
        return print_json(&json!({
            "authority_id": report.authority_id,
            "manifest_hash": report.manifest_hash,
            "set_id": report.set_id,
            "epoch": report.epoch,
            "m": report.threshold.m(),
            "n": report.threshold.n(),
            "sets": report.sets.iter().map(|(set, set_id)| json!({"set": set, "set_id": set_id})).collect::<Vec<_>>(),
            "node": report.node,
            "authority_words": words::of_hash(report.authority_id.as_bytes()),
            "transcript_words": words::of_hash(report.transcript_hash.as_bytes()),
            "transcript_hash": report.transcript_hash.to_string(),
            "shares": report.shares,
            "manifest": report.manifest,
            "verifier_key": report.verifier_key,
            "transcript": report.transcript,
        }));
    }

    println!(
        "\nThe D-TA exists, and {} holders can open it.",
        report.threshold
    );
    for (set, _) in report
        .sets
        .iter()
        .filter(|(set, _)| *set != SetKind::Unlock)
    {
        let power = format!("Together the holders of its {set} set {}.", set.power());
        print_wrapped("", &power);
    }

    println!("Files:");
    print_dealt(&report.dealt);
    for path in [&report.manifest, &report.verifier_key, &report.transcript] {
        println!("  {}", path.display());
    }

    say_when_to_delete();
    if report.sets.iter().any(|(set, _)| *set == SetKind::Domain) {
        print_wrapped("Next: ", crate::cli::backup::DRILL_NEXT);
    }

    screens::read_out([
        ("authority id", report.authority_id.as_bytes()),
        ("transcript  ", report.transcript_hash.as_bytes()),
    ]);
    Ok(())
}

/// Prints which file holds whose share.
pub(crate) fn print_dealt(dealt: &[Dealt]) {
    for share in dealt {
        let whose = format!("{} share {} of {}", share.set, share.index, share.holder);
        print_wrapped("  ", &whose);
        for path in &share.files {
            println!("    {}", path.display());
        }
    }
}
