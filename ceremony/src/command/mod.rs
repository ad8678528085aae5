//! The commands of this crate, and those of them that belong to no single ceremony.

mod answer;
pub(crate) mod approve;
mod plan;
mod script;
mod verify;

use base::Result;

use crate::{admin, change, drill, holder, init, recover, rehearse, restore};

pub use answer::{AnswerArgs, run_answer};
pub use plan::{print_checked_plan, print_plan_draft};
pub use verify::verify_records;

/// `dta ceremony ...`
#[derive(Debug, clap::Subcommand)]
pub enum CeremonyCommand {
    /// Print a commented plan, built from the holders' public files.
    Plan(plan::CeremonyPlanArgs),
    /// Check a plan, and list every mistake by line and field.
    Check(plan::CheckPlanArgs),
    /// Sign a plan as one of its approvers.
    Approve(approve::ApprovePlanArgs),
    /// Convert a hash to a fingerprint that can be read aloud, and back.
    Words(approve::FingerprintArgs),
    /// Print the script of a ceremony, as text or HTML.
    Script(script::CeremonyScriptArgs),
    /// Rehearse a plan and a drill on a throw-away SoftHSM2 token. Nothing is kept.
    Rehearse(rehearse::command::RehearseArgs),
    /// Run only the initial key ceremony, from a plan. This is one step of `dta init`.
    Run(init::command::InitCeremonyArgs),
    /// Run the steps of `dta reshare` one by one, using a plan from `ceremony plan --succeeds`.
    Reshare(change::reshare::command::ReshareArgs),
    /// Recover a D-TA on another HSM, with its recovery quorum. This is one step of `dta restore --new-hsm`.
    Recover(recover::command::RecoverArgs),
    /// Prove that the holders can still decrypt a backup, without going live.
    Drill(drill::command::DrillArgs),
    /// Restore only the state directory, from a backup. This is one step of `dta restore`.
    Restore(restore::command::RestoreStateArgs),
    /// Use and renew the HSM's security officer PIN, which M admin holders reconstruct together.
    #[command(subcommand)]
    Admin(admin::command::AdminCommand),
    /// Check the transcripts of ceremonies against their manifests and plans.
    Verify(verify::VerifyTranscriptArgs),
}

/// `dta holder ...`
#[derive(Debug, clap::Subcommand)]
pub enum HolderCommand {
    /// Create a holder's key: NAME.holder (secret) and NAME.holder.pub (public).
    New(holder::command::HolderNewArgs),
    Passphrase(holder::passphrase::ChangePassphraseArgs),
    /// Describe a holder's public file or a share file, without revealing a secret.
    Inspect(holder::command::HolderInspectArgs),
    /// Make another copy of your share, as a file or on paper, with its own PIN.
    Duplicate(holder::duplicate::DuplicateShareArgs),
    /// Reset your saved checkpoint of an authority's audit log, after the authority has started a new log.
    ForgetLog(holder::forget_log::ForgetLogArgs),
}

pub fn run_ceremony(command: CeremonyCommand) -> Result {
    match command {
        CeremonyCommand::Plan(args) => plan::run_plan(args),
        CeremonyCommand::Check(args) => plan::run_check(args),
        CeremonyCommand::Approve(args) => approve::run_approve(args),
        CeremonyCommand::Words(args) => approve::run_words(args),
        CeremonyCommand::Script(args) => script::run_script(args),
        CeremonyCommand::Rehearse(args) => rehearse::command::run_rehearse(args),
        CeremonyCommand::Run(args) => init::command::run(args),
        CeremonyCommand::Reshare(args) => change::reshare::command::run(args),
        CeremonyCommand::Recover(args) => recover::command::run(args),
        CeremonyCommand::Drill(args) => drill::command::run(args),
        CeremonyCommand::Restore(args) => restore::command::run(args),
        CeremonyCommand::Admin(command) => admin::command::run(command),
        CeremonyCommand::Verify(args) => verify::run_verify(args),
    }
}

impl CeremonyCommand {
    /// The running D-TA whose manifest this command may change.
    pub fn changed_dta(&self) -> Option<cli_support::operator_client::OperatorSocketArgs> {
        match self {
            Self::Reshare(args) => Some(args.socket.clone()),
            _ => None,
        }
    }
}

pub fn run_holder(command: HolderCommand) -> Result {
    match command {
        HolderCommand::New(args) => holder::command::run_new(args),
        HolderCommand::Passphrase(args) => holder::passphrase::run(&args),
        HolderCommand::Inspect(args) => holder::command::run_inspect(args),
        HolderCommand::Duplicate(args) => holder::duplicate::run_duplicate(args),
        HolderCommand::ForgetLog(args) => holder::forget_log::run_forget_log(&args),
    }
}

#[cfg(test)]
mod tests;
