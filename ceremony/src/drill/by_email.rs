//! `dta ceremony drill --remote-holders`: a drill of the unlock set, in as many runs as its holders need.

use std::path::PathBuf;

use base::Result;
use base::error::{conflict, usage};
use cli_support::InstanceKind;
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::output::{self, AwaitedParty};
use operator_protocol::operator::{DrillProgress, DrillReply, OperatorOp};
use operator_protocol::session::{SessionRequest, ShareEnvelope};
use serde_json::json;
use server_support::backup_stamps::BackupStampFile;
use wire::ProblemType;

use super::command::{DrillArgs, fetch_request, join, open, print_progress, submit_share};
use crate::change::driver::MAX_OPEN_MINUTES;
use crate::cli::backup::read_backup;
use crate::unlock::answer_exchange::{self, AWAIT_ANSWERS, AnswerOutcome};

/// Opens a drill unless one is open, and submits the answers in the current directory. Succeeds once the drill has.
pub(super) fn run(args: &DrillArgs) -> Result {
    let request = fetch_request(args, open_or_join(args)?)?;
    let authority = &request.chain.current().authority;
    let request_file = PathBuf::from(format!("{authority}-drill-request.txt"));

    let mut submit = |answer: &ShareEnvelope| submit_new(args, &request, answer);
    if let Some(progress) = answer_exchange::exchange(&request, &request_file, &mut submit)? {
        answer_exchange::remove_request(&request_file)?;
        return output::print(&progress, print_progress);
    }

    let set = args.socket.status()?.set;
    let accepted = join(&args.socket)?.accepted;
    let mut missing = set.holders;
    missing.retain(|holder| accepted.iter().all(|share| share.holder != *holder));
    let message = format!(
        "the drill has {} of {} shares, and is waiting for {}",
        accepted.len(),
        set.m,
        missing.join(", ")
    );
    let details =
        json!({ "request_file": request_file, "expires": request.session.session.expires });
    Err(output::waiting(AwaitedParty::Holders, &missing, details, message).remedy_is(AWAIT_ANSWERS))
}

fn open_or_join(args: &DrillArgs) -> Result<DrillReply> {
    let drill: DrillReply = match args.socket.try_call(OperatorOp::DrillGet {})? {
        Ok(drill) => drill,
        Err(problem) if problem.kind() == ProblemType::NotFound => {
            let backup = match &args.backup {
                Some(file) => file.clone(),
                None => last_backup(&args.socket)?,
            };
            return open(args, &backup, args.minutes.or(Some(MAX_OPEN_MINUTES)));
        }
        Err(problem) => return Err(problem_error(problem)),
    };

    // The operator would take the drill's success for a verdict on the file that they have named.
    if let Some(file) = &args.backup
        && hex::encode(read_backup(file)?.sha256()) != drill.backup
    {
        let message = format!("a drill of another backup than {} is open", file.display());
        return Err(conflict(message).remedy_is(
            "leave out --backup to join it, or end it with `dta ceremony drill --close`",
        ));
    }
    Ok(drill)
}

/// The last complete backup in the D-TA's folder, which is the one that a restore would take.
fn last_backup(socket: &OperatorSocketArgs) -> Result<PathBuf> {
    if let Some(instance) = socket.instance()? {
        let folder = instance.backup_folder(InstanceKind::Dta);
        if let Some(stamp) = BackupStampFile::LastBackup.read(&folder) {
            return Ok(folder.join(stamp.backup));
        }
    }
    Err(usage("cannot find this D-TA's last backup")
        .remedy_is("write one with `dta backup --out FILE`, and pass it with --backup"))
}

/// Submits an answer, unless an earlier run has.
fn submit_new(
    args: &DrillArgs,
    request: &SessionRequest,
    answer: &ShareEnvelope,
) -> Result<AnswerOutcome<DrillProgress>> {
    let accepted = join(&args.socket)?.accepted;
    if (accepted.iter()).any(|share| share.holder == answer.holder.as_str()) {
        return Ok(AnswerOutcome::Counted);
    }

    match submit_share(args, request, answer)? {
        Ok(progress) if progress.outcome.is_some() => Ok(AnswerOutcome::Completed(progress)),
        Ok(_) => Ok(AnswerOutcome::Counted),
        Err(problem) if problem.kind() == ProblemType::ShareRefused => {
            Ok(AnswerOutcome::Refused(problem))
        }
        // The last share has ended the drill, and the backup did not decrypt.
        Err(problem) => Err(problem_error(problem)),
    }
}
