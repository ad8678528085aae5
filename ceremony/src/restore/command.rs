//! `dta ceremony restore`: restores a state directory from a backup, using its own `dta hsm` child.

use std::path::PathBuf;

use base::Result;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{print_diagnostic, print_wrapped};
use hsm::{HsmClient, HsmTimeouts};
use operator_protocol::steps::CompletedSteps;
use serde_json::json;
use server_support::file_ownership::ChownOnDrop;

use super::{
    AuditLogSurvival, LaterChangesPolicy, MOVE_CHECKPOINT_FILES, RestoreInputs, RestoreReport,
    UndoneChange, steps,
};
use crate::cli::STATE_ENTRIES;
use crate::cli::backup::read_backup;
use crate::cli::spawn_hsm::spawn_hsm;
use crate::restore;
use crate::terminal::screens;

/// Restore the state directory from a backup, when the disk is lost but the HSM and the unlock shares remain.
///
/// No file that exists is changed. The D-TA comes up sealed, and M holders unlock it as usual. A backup that predates a
/// reshare needs --history.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("log").required(true),
    override_usage = "dta ceremony restore [OPTIONS] --backup FILE --state-dir DIR \
                      \n         --hsm-config FILE <--audit DIR|--log-is-lost>",
    after_help = "Examples:\n  \
        dta ceremony restore --backup east.backup --state-dir /var/lib/dta --hsm-config hsm.toml \
        --audit /mnt/old/audit --anchor-dir /var/lib/dta-anchor\n  \
        dta ceremony restore --backup east.backup --state-dir /var/lib/dta --hsm-config hsm.toml \
        --log-is-lost --anchor-dir /var/lib/dta-anchor"
)]
pub struct RestoreStateArgs {
    /// The backup that `dta backup` wrote.
    #[arg(long, value_name = "FILE")]
    backup: PathBuf,
    /// For a backup from before a reshare: the .history file that today's holders keep with their shares.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// The state directory to create; it must be new or empty.
    #[arg(long, value_name = "DIR")]
    state_dir: PathBuf,
    /// The machine's hsm.toml.
    #[arg(long, value_name = "FILE")]
    hsm_config: PathBuf,
    /// The surviving audit log, the directory with `journal` and `checkpoint`. It is copied.
    #[arg(long, value_name = "DIR", group = "log")]
    audit: Option<PathBuf>,
    /// Start a new audit log, whose first entry records that the old one is lost.
    #[arg(long, group = "log")]
    log_is_lost: bool,
    /// With --log-is-lost: a copy of the lost log that reaches the backup. The new log takes over its record of
    /// destroyed seal keys, and of the approvers.
    #[arg(long, value_name = "DIR", conflicts_with = "audit")]
    log_copy: Option<PathBuf>,
    /// One of the `other_hsm_sockets` of authority.toml (repeatable). If that HSM answers, the backup and the log are
    /// compared with it too.
    #[arg(long, value_name = "SOCKET")]
    other_hsm_socket: Vec<PathBuf>,
    /// The `anchor_dir` of authority.toml, with the copy of the log's last checkpoint. Always pass this flag if the
    /// directory still exists.
    #[arg(long, value_name = "DIR")]
    anchor_dir: Option<PathBuf>,
    /// Discard the changes that were made after the backup, even a change of HSMs.
    #[arg(long)]
    accept_older: bool,
}

pub(crate) fn run(args: RestoreStateArgs) -> Result {
    let _owner = ChownOnDrop::for_entries(&args.state_dir, &STATE_ENTRIES);
    let backup = read_backup(&args.backup)?;
    let history = restore::read_history(args.history.as_deref(), &backup)?;
    let child = spawn_hsm(&args.hsm_config)?;
    let hsm = child.client();
    let spares: Vec<_> = args
        .other_hsm_socket
        .iter()
        .map(|socket| HsmClient::new(socket, HsmTimeouts::default()))
        .collect();

    let request = RestoreInputs {
        backup: &backup,
        history: history.as_ref(),
        hsm: &hsm,
        spares: &spares,
        state_dir: &args.state_dir,
        log: match (&args.audit, &args.log_copy) {
            (Some(audit), _) => AuditLogSurvival::Survives(audit),
            (None, Some(copy)) => AuditLogSurvival::CopySurvives(copy),
            (None, None) => AuditLogSurvival::Lost,
        },
        anchor_dir: args.anchor_dir.as_deref(),
        later_changes: match args.accept_older {
            true => LaterChangesPolicy::Discard,
            false => LaterChangesPolicy::Keep,
        },
    };

    let mut done = CompletedSteps::default();
    let mut report = |step| {
        let step = done.record_step(step, screens::wall_clock());
        if !is_json() {
            print_wrapped(
                &format!("[{}/{}] ", step.number, steps::COUNT),
                &step.detail,
            );
        }
    };

    let restored = restore::run(request, &mut report).map_err(|failure| {
        for line in failure.cleanup_report {
            eprintln!("{line}");
        }
        failure.error
    })?;
    if history.is_some_and(|file| super::key_history::may_be_uncommitted(&file, &hsm)) {
        print_diagnostic(
            "warning: ",
            "the HSM still has the previous seal key, so this history's reshare may never have taken effect. If the \
             holders lack their new shares, restore again with the earlier .history file, or with none.",
        );
    }
    print_report(&args, &restored)
}

fn print_report(args: &RestoreStateArgs, restored: &RestoreReport) -> Result {
    if let Some(UndoneChange::Reshare(epoch)) = restored.undone {
        let warning = format!(
            "the reshare to epoch {epoch} is undone, and the holders from before it unlock with their old shares. \
             Those who have taken part in it {MOVE_CHECKPOINT_FILES}. Then reshare again, because the shares of \
             former holders are valid again."
        );
        print_diagnostic("warning: ", &warning);
    }
    if restored.undone == Some(UndoneChange::Hsms) {
        let warning = format!(
            "the D-TA has reverted to the list of HSMs in the backup. Holders who have signed the later change \
             {MOVE_CHECKPOINT_FILES}. Keep the `dta hsm` of every other HSM stopped until the unlock, and then run \
             `dta hsm reclaim`. Remove again any HSM that you had removed. Then reshare, because an HSM that was \
             added after the backup still has its keys."
        );
        print_diagnostic("warning: ", &warning);
    }

    if args.audit.is_none() && args.log_copy.is_none() {
        print_diagnostic(
            "warning: ",
            "without a copy of the old log, the authority does not know its approvers, and demands none. If this \
             D-TA has approvers, reshare to record them again.",
        );
    }

    if is_json() {
        return print_json(&json!({
            "state_dir": args.state_dir,
            "generation": restored.generation,
            "lost": restored.lost,
            "revocations_lost": revocation_notice(restored).is_some(),
            "before": restored.lost_log_head.map(|head| json!({
                "size": head.size,
                "root": head.root,
            })),
        }));
    }

    println!();
    if !restored.lost.is_empty() {
        println!("These changes were lost; make them again:");
        for change in &restored.lost {
            println!("  {change}");
        }
    }
    if let Some(warning) = revocation_notice(restored) {
        print_wrapped("Revoked identities: ", warning);
    }
    println!("Next: start the authority, and have its holders unlock it with their shares.");
    Ok(())
}

/// The notice about identities revoked after the backup, if there can be any.
fn revocation_notice(restored: &RestoreReport) -> Option<&'static str> {
    let revoked = |change: &String| change.contains(" identity-revoked ");
    match restored.lost_log_head {
        Some(_) => Some(crate::cli::backup::REVOCATIONS_LOST),
        None if restored.lost.iter().any(revoked) => Some(
            "the revocations among the lost changes above still apply. The D-TA recovers them from the audit log \
             when it is unlocked, so you need not repeat them.",
        ),
        None => None,
    }
}
