//! The drill of the domain set: offline, on one machine, with a signed report that the authority records.

use std::path::Path;

use base::Result;
use base::error::usage;
use base::files::{self, Privacy};
use base::words::counted;
use cli_support::console::{self, Needed, Quiet, print_wrapped};
use cli_support::output::{is_json, print_json};
use operator_protocol::drill::{LONGEST_REPORT, SignedReport};
use operator_protocol::operator::{Op, StatusReport};
use state::backup::Backup;

use super::DomainDrill;
use super::command::{DrillArgs, give_text, say};
use crate::cli::backup::read_backup;
use crate::cli::share_args::{Arrival, Arrivals};
use crate::drill;
use crate::keys::HolderSecrets;
use crate::terminal::keyboard::Keyboard;
use crate::terminal::{Echo, Judgement, Terminal, Turn, screens};

/// The drill of the domain set, offline.
pub(super) fn run(args: &DrillArgs) -> Result {
    if let Some(out) = &args.out {
        files::refuse_existing(out)?;
    }
    let path = args
        .backup
        .as_deref()
        .ok_or_else(|| usage("--backup must name the backup to open"))?;

    let backup = read_backup(path)?;
    let signed = hold(args, &backup)?;
    if let Some(out) = &args.out {
        files::create(out, &signed.to_bytes(), Privacy::Public)?;
    }

    if is_json() {
        return print_json(&signed);
    }

    let report = &signed.report;
    println!("{}", drill::OPENED_ALONE);
    println!("backup    {}", report.backup);
    println!("set       {}, the domain set", report.domain_set);
    let names: Vec<_> = signed.signatures.iter().map(|s| s.name.as_str()).collect();
    print_wrapped("signed    ", &names.join(", "));
    println!(
        "opened    {}, each matching its commitment",
        counted(report.keys.len() as u64, "master key")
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
fn hold(args: &DrillArgs, backup: &Backup) -> Result<SignedReport> {
    if args.brings_no_share() {
        Needed::SHARE.check()?;
    }

    let turn = args.given().turn(Echo::Nowhere);
    let _quiet = (turn == Turn::AtTerminal).then(Quiet::begin);
    let mut arrivals = Arrivals::of(&args.given())?;
    let mut drill = DomainDrill::begin(backup, screens::wall_clock())?;

    let mut keyboard = Keyboard::default();
    while let Some(Arrival { key, share, .. }) = arrivals.next(&mut keyboard)? {
        if let Some((path, share)) = share {
            say_judgement(&drill.offer(turn, &key, &share)?, (&path, &key));
        }
    }

    if turn == Turn::AtTerminal && !drill.is_complete() {
        keyboard.free()?;
        drill.call_holders(&mut Terminal::for_a_drill()?)?;
    }
    Ok(drill.finish()?)
}

/// Reports the verdict on a share, with its file and the key that opened it.
fn say_judgement(judgement: &Judgement, (path, key): (&Path, &HolderSecrets)) {
    let path = path.display();
    if !judgement.is_accepted() {
        let refused = format!("{path}, opened by {}: {judgement}", key.name());
        console::complain(&refused, judgement.remedy());
    } else if !is_json() {
        screens::print_judgement(judgement);
        println!("  {path}");
    }
}

/// Reports an offline drill to the authority.
pub(super) fn record(args: &DrillArgs, path: &Path) -> Result {
    let signed = SignedReport::parse(files::read_json(path, LONGEST_REPORT as u64)?.as_bytes())?;
    give_text(&args.socket, &signed.to_bytes())?;
    let status: StatusReport = args.socket.call(Op::DrillRecord {})?;
    say(&status, drill::RECORDED)
}
