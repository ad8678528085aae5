//! `dta ceremony recover`: recovers a D-TA on another HSM, using its own `dta hsm` child.

use std::path::{Path, PathBuf};

use base::error::{refused, usage};
use base::{Error, Result, files};
use cli_support::confirmation::{Question, confirm};
use cli_support::fingerprint;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_diagnostic;
use cli_support::terminal_io::print_wrapped;
use operator_protocol::change::reshare::HolderSetChange;
use operator_protocol::holder::HolderName;
use operator_protocol::plan::CeremonyPlan;
use quorum::{AuthorityId, Manifest};
use serde_json::json;
use server_support::file_ownership::ChownOnDrop;

use super::{MAX_NOTE_LEN, MAX_PINS_FILE_LEN, PinnedCommitments, RecoveryInputs, RecoveryReport};
use crate::cli::backup::read_backup;
use crate::cli::deal_args::ShareDealingArgs;
use crate::cli::dealt_shares::{ActiveShareSets, print_deletion_advice};
use crate::cli::plan_file::{PlanFile, print_notices, read_approvals};
use crate::cli::share_args::share_pins;
use crate::cli::spawn_hsm::spawn_hsm;
use crate::cli::{STATE_ENTRIES, resume};
use crate::init::command::print_dealt;
use crate::keys::check_plugins;
use crate::recover;
use crate::terminal::{CeremonyPrompter, ShareCheckOutcome, TerminalPrompter, screens};

/// Recover a D-TA onto a new HSM after losing the old one, from a backup and with M holders of its recovery quorum.
///
/// The plan names the new token and the new unlock holders, and sets `succeeds` to the manifest hash that `dta backup
/// inspect` shows. The customers' keys stay the same. Old shares and the old HSM cannot decrypt the new state. Existing
/// data is never changed, and a failed run removes what it created.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta ceremony recover plan.toml --backup east.backup --state-dir /var/lib/dta --hsm-config \
        /etc/dta/hsm.toml --out recovery/ --pins acme.toml\n\n\
        The tool prompts everybody in turn: M recovery holders with their share and key, then each new holder with \
        their key. With --holder-key and --passphrase-file, there are no prompts.",
    override_usage = "dta ceremony recover [OPTIONS] PLAN --backup FILE --state-dir DIR\n         \
                      --hsm-config FILE --out DIR"
)]
pub struct RecoverArgs {
    /// The plan.
    plan: PathBuf,
    /// The backup that `dta backup` wrote.
    #[arg(long, value_name = "FILE")]
    backup: PathBuf,
    /// The state directory to create; it must be new or empty.
    #[arg(long, value_name = "DIR")]
    state_dir: PathBuf,
    /// The machine's hsm.toml, for the new token.
    #[arg(long, value_name = "FILE")]
    hsm_config: PathBuf,
    /// Where shares, manifest.json, authority.vkey and transcript.json are written.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// The lost log's last checkpoint, as a signed note from a witness or a customer. By default the backup's
    /// checkpoint is used.
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    /// A copy of the lost log, or what survives of it: the directory with `journal` and `checkpoint`. It is only read.
    /// The backup's checkpoint and --checkpoint must both match this log.
    #[arg(long, value_name = "DIR")]
    audit: Option<PathBuf>,
    /// A customer.toml whose pinned commitments must be among the recovered keys; repeat for each customer.
    #[arg(long, value_name = "FILE")]
    pins: Vec<PathBuf>,
    /// Recover even though no customer's pinned public keys are available. The backup is then verified only by its own
    /// signature.
    #[arg(long, conflicts_with = "pins")]
    without_pins: bool,
    /// A recovery holder's share file, or a file with the words or scanned QR code of a paper share; repeat for each.
    #[arg(long = "share", value_name = "FILE", requires = "holder_keys")]
    shares: Vec<PathBuf>,
    /// The PIN of a share file that has one, as SHARE=FILE; repeat for each.
    #[arg(long = "share-pin", value_name = "SHARE=FILE", requires = "shares")]
    share_pins: Vec<String>,
    /// Do not ask for confirmation before claiming a token that an earlier recovery used.
    #[arg(long, alias = "yes")]
    take_over_hsm: bool,
    #[command(flatten)]
    deal: ShareDealingArgs,
}

pub(crate) fn run(args: RecoverArgs) -> Result {
    let _owner = ChownOnDrop::for_entries(&args.state_dir, &STATE_ENTRIES);
    if args.pins.is_empty() && !args.without_pins {
        return Err(pins_required_error());
    }

    let plan = PlanFile::read_approved(&args.plan, &args.deal.approvals)?.plan(is_json())?;
    let approved = read_approvals(&args.deal.approvals, &plan)?;
    let backup = read_backup(&args.backup)?;
    let checkpoint = args.checkpoint.as_deref().map(read_note).transpose()?;
    let pins = read_pins(&args.pins, backup.chain().authority_id())?;

    // Find a missing age plugin now, and not after the recovery holders have given their shares.
    plan.sets().try_for_each(|(_, set)| check_plugins(set))?;
    let mut prompter = build_prompter(&args, &plan)?;
    print_notices(&plan.notices());
    print_changes(&plan, backup.chain().current());

    let child = spawn_hsm(&args.hsm_config)?;
    let hsm = child.client();

    // The ceremony itself refuses a plan or a token that does not fit.
    let fits = super::check_plan(&plan, backup.chain().current()).is_ok();
    let follows_a_recovery = fits
        && super::ensure_token_not_in_use(&hsm, backup.chain(), &plan.token.serial)
            .unwrap_or(false);
    if follows_a_recovery {
        print_diagnostic(
            "warning: ",
            "An earlier recovery of this D-TA has used this token. This recovery takes over the HSM from the \
             previously recovered machine.",
        );
        confirm(
            args.take_over_hsm,
            Question::TakeOverHsm,
            "name another token in the plan, or restore that machine's own backup without --new-hsm",
        )?;
    }

    let request = RecoveryInputs {
        plan: &plan,
        approved: &approved,
        backup: &backup,
        checkpoint: checkpoint.as_deref(),
        log: args.audit.as_deref(),
        pins: &pins,
        hsm: &hsm,
        state_dir: &args.state_dir,
        out_dir: &args.out,
        tool: crate::TOOL,
    };
    let recovered = recover::run(request, prompter.as_mut())
        .map_err(|failure| resume::print_recovery_steps(failure, [&args.state_dir, &args.out]))?;

    let live = ActiveShareSets {
        authority: &plan.authority,
        epoch: recovered.epoch,
        ids: vec![recovered.set_id],
    };
    live.move_void_shares(&args.out);
    print_report(&recovered)
}

/// Shows which holders join and leave, before any recovery holder presents a share.
fn print_changes(plan: &CeremonyPlan, before: &Manifest) {
    // A plan for another manifest is refused shortly after this, with its own error.
    if plan.succeeds == Some(before.hash()) {
        for change in HolderSetChange::planned(plan, before) {
            print_wrapped("", &change.to_string());
        }
    }
}

/// The backup's signature is not enough: the HSM with the node key is missing, and somebody else may have it.
fn pins_required_error() -> Error {
    let message = "without --pins, the backup would be verified only by its own signature";
    usage(message).remedy_is(
        "pass --pins with at least one customer's customer.toml, or --without-pins if none is available",
    )
}

fn read_note(path: &Path) -> Result<String> {
    Ok(base::text::tidy_signed_note(&files::read_text(
        path,
        MAX_NOTE_LEN,
    )?))
}

/// Reads what these customers' files pin of one D-TA.
pub fn read_pins(paths: &[PathBuf], authority: AuthorityId) -> Result<PinnedCommitments> {
    let mut pins = PinnedCommitments::default();
    for path in paths {
        let text = files::read_text(path, MAX_PINS_FILE_LEN)?;
        pins.add(&base::text::tidy(&text), authority)
            .map_err(|error| {
                let remedy = error.remedy();
                refused(format!("{}: {error}", path.display())).with_remedy(remedy)
            })?;
    }
    Ok(pins)
}

fn build_prompter(args: &RecoverArgs, plan: &CeremonyPlan) -> Result<Box<dyn CeremonyPrompter>> {
    let shares = share_pins(&args.shares, &args.share_pins)?;
    let Some(prompter) = args.deal.prompter(plan, shares)? else {
        return Ok(Box::new(TerminalPrompter::begin()?));
    };

    let on_share_checked: fn(&ShareCheckOutcome, &HolderName) = if is_json() {
        print_refusal
    } else {
        screens::print_holder_verdict
    };
    let prompter = prompter.with_verdict_callback(on_share_checked);
    prompter.ensure_keys_for(&plan.unlock)?;
    Ok(Box::new(prompter))
}

/// Prints a refusal when standard output is reserved for JSON.
fn print_refusal(share_check: &ShareCheckOutcome, holder: &HolderName) {
    if !share_check.is_accepted() {
        screens::print_holder_verdict(share_check, holder);
    }
}

fn print_report(recovered: &RecoveryReport) -> Result {
    let RecoveryReport {
        authority_id,
        transcript_hash,
        lost_log_head: before,
        ..
    } = recovered;

    if is_json() {
        return print_json(&json!({
            "authority_id": authority_id,
            "authority_words": fingerprint::from_hash(authority_id.as_bytes()),
            "manifest_hash": recovered.manifest_hash,
            "set_id": recovered.set_id,
            "epoch": recovered.epoch,
            "m": recovered.threshold.m(),
            "n": recovered.threshold.n(),
            "node": recovered.node,
            "master_keys": recovered.master_keys,
            "authorised": recovered.authorised,
            "revocations_lost": true,
            "before": { "size": before.size, "root": before.root },
            "transcript_hash": transcript_hash.to_string(),
            "transcript_words": fingerprint::from_hash(transcript_hash.as_bytes()),
            "shares": recovered.shares,
            "manifest": recovered.manifest,
            "verifier_key": recovered.verifier_key,
            "transcript": recovered.transcript,
        }));
    }

    println!(
        "\nThe D-TA is recovered, and {} holders can unlock it. Master keys: {}.",
        recovered.threshold, recovered.master_keys
    );
    println!("Files:");
    let documents = [
        &recovered.manifest,
        &recovered.verifier_key,
        &recovered.transcript,
    ];
    print_dealt(&recovered.dealt);
    for path in documents {
        println!("  {}", path.display());
    }

    print_wrapped("Revoked identities: ", crate::cli::backup::REVOCATIONS_LOST);
    print_deletion_advice();
    print_wrapped(
        "Next: ",
        "give every customer the new node key (authority.vkey); their own keys are unchanged. Unless you started \
         this recovery with `dta restore`, give the authority a new anchor_dir: the old directory belongs to the \
         old log.",
    );

    screens::print_fingerprints([
        ("authority id", authority_id.as_bytes()),
        ("transcript  ", transcript_hash.as_bytes()),
    ]);
    Ok(())
}
