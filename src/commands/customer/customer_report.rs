//! Sends a change of a customer to the authority, and prints the change or the customer's report.

use base::Result;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use operator_protocol::operator::{CustomerReport, MasterKeyReport, MasterKeyState, OperatorOp};
use quorum::Timestamp;
use wire::api::KeyRole;

/// Makes a change, and backs it up. One that got no answer may have been made too.
pub(super) fn change(socket: &OperatorSocketArgs, op: OperatorOp) -> Result<CustomerReport> {
    let report = socket.call(op);
    install::backup::back_up_change(socket, report.is_ok());
    report
}

/// Makes a change, and prints `done`, which says what has changed.
pub(super) fn call_and_print(socket: &OperatorSocketArgs, op: OperatorOp, done: &str) -> Result {
    let report = change(socket, op)?;
    if is_json() {
        return print_json(&report);
    }
    println!("{done}");
    Ok(())
}

pub(super) fn describe(report: &CustomerReport) -> String {
    let mut text = format!("{}: {}\n", report.name, report.status);
    for MasterKeyReport { info, state, part } in &report.keys {
        text += &format!(
            "  master key {} (suite {}), {}, commitment\n    {}\n",
            info.key,
            info.suite,
            state.as_str(),
            info.commitment
        );
        if let Some(part) = part.filter(|_| *state != MasterKeyState::Retired) {
            let number = part.number;
            let threshold = part.threshold;
            let stage = part.finished_at.map_or("NOT FINISHED", |_| "finished");
            text += &format!(
                "    threshold share {number} of a group with threshold {threshold}; its split is {stage}\n    split {}\n",
                part.split
            );
        }
    }

    for key in &report.signing_keys {
        let roles: Vec<_> = key.roles.iter().map(KeyRole::to_string).collect();
        let state = if key.revoked { ", revoked" } else { "" };
        let time = |word: &str, seconds: Option<u64>| {
            let time = seconds.and_then(Timestamp::from_unix_seconds);
            time.map_or_else(String::new, |time| format!("    {word} {time}\n"))
        };

        text += &format!(
            "  signing key {} {}{state}\n    {}\n",
            key.keyid,
            key.alg,
            roles.join(", ")
        );
        text += &time("valid from", key.not_before);
        text += &time("valid until", key.not_after);
    }

    if report.revocations > 0 {
        text += &format!("  {} revoked identities\n", report.revocations);
    }

    if !report.issued.is_empty() {
        text += "  issued on       client shares  server shares  time permits  refused\n";
    }
    for day in &report.issued {
        text += &format!(
            "    {}{:>17}{:>15}{:>14}{:>9}\n",
            day.day, day.client_shares, day.server_shares, day.time_permits, day.refused
        );
    }

    text
}
