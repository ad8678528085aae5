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

/// What a D-TA says that comes up without the log of before.
const REVOCATIONS_LOST: &str = "those of after the backup are not revoked any more, and nobody knows which they are. Have every \
                                customer revoke them again before it asks for permits.";

/// `dta ceremony ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CeremonyCommand {
    /// Write a commented plan from the holders' public files to standard output.
    Plan(plan::PlanArgs),
    /// Name every mistake in a plan, by line and field.
    Check(plan::CheckArgs),
    /// Sign a plan as one of its approvers.
    Approve(approve::ApproveArgs),
    /// Say a hash in words to be read out, and back.
    Words(approve::WordsArgs),
    /// Print the script of a ceremony, as text or HTML.
    Script(script::ScriptArgs),
    /// Carry out a plan on a throw-away SoftHSM2 token, with a drill, and keep nothing.
    Rehearse(rehearse::RehearseArgs),
    /// Found a D-TA as the plan says: the ceremony itself.
    Run(run::RunArgs),
    /// Give a running D-TA new holders, another M or another N.
    Reshare(reshare::ReshareArgs),
    /// Let a D-TA go on with another HSM, out of a backup and with its domain set.
    Recover(recover::RecoverArgs),
    /// Prove that a set still opens a backup, without going live.
    Drill(drill::DrillArgs),
    /// Make the state directory anew out of a backup, when the disk is lost.
    Restore(restore::RestoreArgs),
    /// Use the security officer's PIN of the HSM, which M admin holders have together, and deal it anew.
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Check a transcript with its manifest and plan, offline.
    Verify(verify::VerifyArgs),
}

/// `dta holder ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum HolderCommand {
    /// Make a holder's key: NAME.holder (secret) and NAME.holder.pub (public).
    New(holder::NewArgs),
    Passphrase(passphrase::PassphraseArgs),
    /// Say what a holder's public file or a share file is, without revealing a secret.
    Inspect(holder::InspectArgs),
    /// Make one more copy of your own share, with a PIN of its own, as a file or on paper.
    Duplicate(duplicate::DuplicateArgs),
    /// Forget the audit log that you were shown of an authority, after it was begun anew.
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
