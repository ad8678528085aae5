//! `dta ceremony run`: the ceremony, with its own `dta hsm` child.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use base::Result;
use cli_support::fingerprint;
use cli_support::output::{is_json, print_json};
use cli_support::step_log;
use cli_support::terminal_io::{self, print_wrapped};
use hsm::{HsmClient, HsmPin, HsmPinSource};
use operator_protocol::plan::CeremonyPlan;
use quorum::SetKind;
use serde_json::json;
use server_support::file_ownership::ChownOnDrop;

use super::{DealtShareFiles, InitInputs, InitPurpose, InitReport, InitialSecurityOfficer};
use crate::admin::AdminHsm;
use crate::cli::deal_args::ShareDealingArgs;
use crate::cli::dealt_shares::{ActiveShareSets, print_deletion_advice};
use crate::cli::plan_file::{PlanFile, print_notices, read_approvals};
use crate::cli::spawn_hsm::{spawn_hsm_in, spawn_officer};
use crate::cli::state_path_args::StatePathArgs;
use crate::cli::{STATE_ENTRIES, last_attempt_policy, resume};
use crate::init;
use crate::terminal::{CeremonyPrompter, TerminalPrompter, screens};

const REPLACES_SO_PIN: &str = "The ceremony's last step replaces the token's SO PIN with a new PIN that only the admin holders can reconstruct. \
    The PIN that you type here then stops working.";

/// Initialise a D-TA from a plan. Existing data is never changed, and a failed run removes what it created.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta ceremony run plan.toml --out ceremony/\n\n\
    The tool prompts each holder in turn. If you pass --holder-key and --passphrase-file for every holder in the \
    plan, there are no prompts.")]
pub struct InitCeremonyArgs {
    /// The plan.
    plan: PathBuf,
    #[command(flatten)]
    disk: StatePathArgs,
    /// Where shares, manifest.json, authority.vkey and transcript.json are written.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    deal: ShareDealingArgs,
    /// For a plan with admin holders: a file of mode 0600 with the token's current SO PIN. By default the tool prompts
    /// for it. The PIN is tried once, and replaced at the end by a new PIN that is split among the admin holders.
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    /// Try the user PIN and the SO PIN even if the token reports that only one attempt is left.
    #[arg(long)]
    spend_last_try: bool,
}

pub(crate) fn run(args: InitCeremonyArgs) -> Result {
    let disk = args.disk.find()?;
    let _owner = ChownOnDrop::for_entries(&disk.state_dir, &STATE_ENTRIES);

    let plan = PlanFile::read_approved(&args.plan, &args.deal.approvals)?.plan(is_json())?;
    let approved = read_approvals(&args.deal.approvals, &plan)?;
    let mut prompter = build_prompter(&args, &plan)?;
    // `dta init` has just shown the notices with the plan, and each holder reads them again before signing.
    if !step_log::is_active() {
        print_notices(&plan.notices());
    }

    let last_attempt = last_attempt_policy(args.spend_last_try);
    let child = spawn_hsm_in(
        &std::env::temp_dir(),
        &disk.hsm_config,
        Vec::new(),
        last_attempt,
    )?;
    let hsm = child.client();

    let so_pin = read_so_pin(&args, &plan)?;
    let officer = match so_pin {
        Some(_) => Some(spawn_initial_officer(&disk.hsm_config, &hsm)?),
        None => None,
    };
    let officer = officer.as_ref().zip(so_pin.as_ref());

    let request = InitInputs {
        plan: &plan,
        approved: &approved,
        purpose: InitPurpose::Initialise,
        hsm: &hsm,
        state_dir: &disk.state_dir,
        out_dir: &args.out,
        tool: crate::TOOL,
        officer: officer.map(|(hsm, pin)| InitialSecurityOfficer {
            hsm,
            pin,
            last_attempt,
        }),
    };
    let report = init::run(request, prompter.as_mut())
        .map_err(|failure| resume::print_recovery_steps(failure, [&disk.state_dir, &args.out]))?;

    let live = ActiveShareSets {
        authority: &plan.authority,
        epoch: report.epoch,
        ids: report.sets.iter().map(|(_, id)| *id).collect(),
    };
    live.move_void_shares(&args.out);
    print_report(&report)
}

/// The token's current SO PIN, for a plan with an admin set.
fn read_so_pin(args: &InitCeremonyArgs, plan: &CeremonyPlan) -> Result<Option<HsmPin>> {
    if plan.admin.is_none() {
        if args.so_pin_file.is_some() {
            return Err(cli_support::ignored_args::error(
                "--so-pin-file",
                "for a plan without an admin set",
            ));
        }
        return Ok(None);
    }

    let pin = match &args.so_pin_file {
        Some(file) => HsmPinSource::File(file.clone()).read()?,
        None => {
            if terminal_io::can_ask() {
                terminal_io::print_diagnostic("", REPLACES_SO_PIN);
            }
            HsmPin::from(screens::ask_so_pin(&plan.token.label)?)
        }
    };
    Ok(Some(pin))
}

/// The security officer of the token that the user's process found.
fn spawn_initial_officer(config: &Path, hsm: &HsmClient) -> Result<RefCell<AdminHsm>> {
    let token = hsm.token_info()?.id();
    let officer = spawn_officer(config, &token, Vec::new())?;
    Ok(RefCell::new(AdminHsm::new(officer)))
}

fn build_prompter(
    args: &InitCeremonyArgs,
    plan: &CeremonyPlan,
) -> Result<Box<dyn CeremonyPrompter>> {
    let Some(prompter) = args.deal.prompter(plan, Vec::new())? else {
        return Ok(Box::new(TerminalPrompter::begin()?));
    };
    for (_, set) in plan.sets() {
        prompter.ensure_keys_for(set)?;
    }
    Ok(Box::new(prompter))
}

fn print_report(report: &InitReport) -> Result {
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
            "authority_words": fingerprint::from_hash(report.authority_id.as_bytes()),
            "transcript_words": fingerprint::from_hash(report.transcript_hash.as_bytes()),
            "transcript_hash": report.transcript_hash.to_string(),
            "shares": report.shares,
            "manifest": report.manifest,
            "verifier_key": report.verifier_key,
            "transcript": report.transcript,
        }));
    }

    println!(
        "\nThe D-TA is initialised, and {} holders can unlock it.",
        report.threshold
    );
    for (set, _) in report
        .sets
        .iter()
        .filter(|(set, _)| *set != SetKind::Unlock)
    {
        let power = format!(
            "Together the holders of its {} {}.",
            set.noun(),
            set.privilege()
        );
        print_wrapped("", &power);
    }

    step_log::print_step_line("Files:");
    print_dealt(&report.dealt);
    for path in [&report.manifest, &report.verifier_key, &report.transcript] {
        step_log::print_step_line(&format!("  {}", path.display()));
    }

    // `dta init` ends with its own advice about the shares.
    if !step_log::is_active() {
        print_deletion_advice();
    }
    if report.sets.iter().any(|(set, _)| *set == SetKind::Domain) {
        print_wrapped("Next: ", crate::cli::backup::DRILL_NEXT);
    }

    screens::print_fingerprints([
        ("authority id", report.authority_id.as_bytes()),
        ("transcript  ", report.transcript_hash.as_bytes()),
    ]);
    Ok(())
}

/// Prints which file holds whose share.
pub(crate) fn print_dealt(dealt: &[DealtShareFiles]) {
    for share in dealt {
        let whose = format!(
            "{} share {} of {}",
            share.set.adjective(),
            share.index,
            share.holder
        );
        step_log::print_step("  ", &whose);
        for path in &share.files {
            step_log::print_step_line(&format!("    {}", path.display()));
        }
    }
}
