//! The commands for ceremonies, holders and unlocking. A thin layer: the crate `ceremony` makes the decisions.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod admin;
mod again;
mod answer;
mod answering;
mod approve;
mod asking;
mod copy_args;
mod deal_args;
mod drill;
mod duplicate;
mod failure;
mod forget_log;
mod holder;
mod hsm_check;
mod hsms;
mod modes;
mod papers;
mod passphrase;
mod plan;
mod recover;
mod rehearse;
mod reshare;
mod restore;
mod run;
mod script;
mod session;
mod share_args;
mod spawn;
mod throw_away;
mod unlock;
mod verify;
mod watch;

pub(crate) use self::spawn::last_try;
pub(crate) use answer::{AnswerArgs, run_answer};
pub(crate) use failure::hsm_error;
pub(crate) use hsms::{HsmCommand, run_hsm};
pub(crate) use session::{SessionCommand, run_session};
pub(crate) use unlock::{UnlockArgs, run_unlock};

use crate::term::CliResult;

/// The warning for a D-TA that comes up without its old log.
const REVOCATIONS_LOST: &str = "revocations made after the backup are lost, and there is no record of which they \
 were. Have every customer revoke those identities again before it asks for permits.";

/// `dta ceremony ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CeremonyCommand {
    /// Print a commented plan, built from the holders' public files.
    Plan(plan::PlanArgs),
    /// Check a plan, and list every mistake by line and field.
    Check(plan::CheckArgs),
    /// Sign a plan as one of its approvers.
    Approve(approve::ApproveArgs),
    /// Convert a hash to words for reading aloud, and back.
    Words(approve::WordsArgs),
    /// Print the script of a ceremony, as text or HTML.
    Script(script::ScriptArgs),
    /// Rehearse a plan and a drill on a throw-away SoftHSM2 token. Nothing is kept.
    Rehearse(rehearse::RehearseArgs),
    /// Run the founding ceremony, which creates a D-TA from a plan.
    Run(run::RunArgs),
    /// Change the holders, M or N of a running D-TA.
    Reshare(reshare::ReshareArgs),
    /// Recover a D-TA on another HSM, from a backup and with its domain set.
    Recover(recover::RecoverArgs),
    /// Prove that a set still opens a backup, without going live.
    Drill(drill::DrillArgs),
    /// Restore the state directory from a backup after losing the disk.
    Restore(restore::RestoreArgs),
    /// Use and renew the HSM's security officer PIN, which M admin holders reconstruct together.
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Check a transcript against its manifest and plan, offline.
    Verify(verify::VerifyArgs),
}

/// `dta holder ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum HolderCommand {
    /// Create a holder's key: NAME.holder (secret) and NAME.holder.pub (public).
    New(holder::NewArgs),
    Passphrase(passphrase::PassphraseArgs),
    /// Describe a holder's public file or a share file, without revealing a secret.
    Inspect(holder::InspectArgs),
    /// Make another copy of your share, as a file or on paper, with its own PIN.
    Duplicate(duplicate::DuplicateArgs),
    /// Forget what you have seen of an authority's audit log, after it started a new one.
    ForgetLog(forget_log::ForgetLogArgs),
}

pub(crate) fn run_ceremony(command: CeremonyCommand) -> CliResult {
    match command {
        CeremonyCommand::Plan(args) => plan::run_plan(args),
        CeremonyCommand::Check(args) => plan::run_check(args),
        CeremonyCommand::Approve(args) => approve::run_approve(args),
        CeremonyCommand::Words(args) => approve::run_words(args),
        CeremonyCommand::Script(args) => script::run_script(args),
        CeremonyCommand::Rehearse(args) => rehearse::run_rehearse(args),
        CeremonyCommand::Run(args) => run::run(args),
        CeremonyCommand::Reshare(args) => reshare::run(args),
        CeremonyCommand::Recover(args) => recover::run(args),
        CeremonyCommand::Drill(args) => drill::run(args),
        CeremonyCommand::Restore(args) => restore::run(args),
        CeremonyCommand::Admin(command) => admin::run(command),
        CeremonyCommand::Verify(args) => verify::run_verify(args),
    }
}

pub(crate) fn run_holder(command: HolderCommand) -> CliResult {
    match command {
        HolderCommand::New(args) => holder::run_new(args),
        HolderCommand::Passphrase(args) => passphrase::run(&args),
        HolderCommand::Inspect(args) => holder::run_inspect(args),
        HolderCommand::Duplicate(args) => duplicate::run_duplicate(args),
        HolderCommand::ForgetLog(args) => forget_log::run_forget_log(&args),
    }
}
