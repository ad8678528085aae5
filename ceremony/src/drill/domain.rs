//! The drill of the recovery quorum: offline, on one machine, with a signed report that the authority records.

use std::path::Path;

use base::Result;
use base::error::usage;
use base::files::{self, FileVisibility};
use base::plural::pluralise;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput, print_wrapped};
use operator_protocol::drill_report::{MAX_REPORT_LEN, SignedDrillReport};
use operator_protocol::operator::{OperatorOp, StatusReport};
use state::backup::StateBackup;

use super::DomainDrill;
use super::command::{DrillArgs, print_status, upload_text};
use crate::cli::backup::read_backup;
use crate::cli::share_args::{HolderQueue, PresentHolder};
use crate::drill;
use crate::keys::HolderSecrets;
use crate::terminal::keyboard::SharedKeyboard;
use crate::terminal::{EchoTarget, HolderTurn, ShareCheckOutcome, TerminalPrompter, screens};

/// The drill of the recovery quorum, offline.
pub(super) fn run(args: &DrillArgs) -> Result {
    if let Some(out) = &args.out {
        files::ensure_absent(out)?;
    }
    let path = args
        .backup
        .as_deref()
        .ok_or_else(|| usage("--backup must name the backup to decrypt"))?;

    let backup = read_backup(path)?;
    let signed = perform(args, &backup)?;
    if let Some(out) = &args.out {
        files::create(out, &signed.to_bytes(), FileVisibility::Public)?;
    }

    if is_json() {
        return print_json(&signed);
    }

    let report = &signed.report;
    println!("{}", drill::OPENED_WITHOUT_HSM);
    println!("backup    {}", report.backup);
    println!("set       {}, the recovery quorum", report.domain_set);
    let names: Vec<_> = signed.signatures.iter().map(|s| s.name.as_str()).collect();
    print_wrapped("signed    ", &names.join(", "));
    println!(
        "decrypted {}, each matching its commitment",
        pluralise(report.keys.len() as u64, "master key")
    );
    println!("{}", drill::WIPED);

    match &args.out {
        Some(out) => print_wrapped(
            "",
            &format!(
                "Wrote the report to {}. Submit it with `dta ceremony drill --record`.",
                out.display()
            ),
        ),
        None => println!("No report was written; pass --out to get one to record."),
    }
    Ok(())
}

/// Checks the shares on the command line. On a terminal, then prompts more holders until there are enough shares.
fn perform(args: &DrillArgs, backup: &StateBackup) -> Result<SignedDrillReport> {
    if args.holder_files().is_empty() {
        RequiredInput::SHARE.ensure_can_ask()?;
    }

    let turn = args.holder_files().turn(EchoTarget::Nowhere);
    let _quiet = (turn == HolderTurn::AtTerminal).then(EchoOffGuard::begin);
    let mut queue = HolderQueue::new(&args.holder_files())?;

    let now = screens::wall_clock();
    let mut drill = DomainDrill::begin(backup, now)?;
    if let Some(out) = &args.out {
        // Without its report, every holder would have to repeat the drill.
        files::ensure_writable(out, drill.max_report_len())?;
    }

    // Only people can tell that the clock is ahead, and the authority refuses a report from the future.
    cli_support::terminal_io::print_line(&format!("time      {now}\n{}", drill::CHECK_THE_CLOCK));

    let mut keyboard = SharedKeyboard::default();
    while let Some(PresentHolder { key, share }) = queue.next_holder(&mut keyboard)? {
        if let Some((path, share)) = share {
            print_share_check(&drill.offer(turn, &key, &share)?, (&path, &key));
        }
    }

    if turn == HolderTurn::AtTerminal && !drill.is_complete() {
        keyboard.vacate()?;
        drill.call_holders(&mut TerminalPrompter::for_drill()?)?;
    }
    Ok(drill.finish()?)
}

/// Reports the verdict on a share, with its file and the key that opened it.
fn print_share_check(share_check: &ShareCheckOutcome, (path, key): (&Path, &HolderSecrets)) {
    let path = path.display();
    if !share_check.is_accepted() {
        let refused = format!("{path}, decrypted by {}: {share_check}", key.name());
        terminal_io::print_error(&refused, share_check.remedy());
    } else if !is_json() {
        screens::print_verdict(share_check);
        println!("  {path}");
    }
}

/// Reports an offline drill to the authority.
pub(super) fn record(args: &DrillArgs, path: &Path) -> Result {
    let status = submit_report(&args.socket, &read_report(path)?)?;
    print_status(&status, drill::RECORDED)
}

/// Like [`record`], for a command that is run again until the unlock holders have answered.
pub(super) fn record_once(socket: &OperatorSocketArgs, path: &Path) -> Result {
    let signed = read_report(path)?;
    let set = signed.report.domain_set.to_string();
    let held = signed.report.time.unix_seconds();

    let drills = socket.status()?.drills;
    if !(drills.iter()).any(|drill| drill.set == set && drill.last == Some(held)) {
        submit_report(socket, &signed)?;
    }
    terminal_io::print_line("The recovery quorum's drill is recorded.");
    Ok(())
}

fn read_report(path: &Path) -> Result<SignedDrillReport> {
    let text = files::read_json(path, MAX_REPORT_LEN as u64)?;
    Ok(SignedDrillReport::parse(text.as_bytes())?)
}

fn submit_report(socket: &OperatorSocketArgs, signed: &SignedDrillReport) -> Result<StatusReport> {
    upload_text(socket, &signed.to_bytes())?;
    socket.call(OperatorOp::DrillRecord {})
}
