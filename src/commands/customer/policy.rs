//! `dta customer policy show | set`: what a customer may ask for, as a TOML file.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use cli_support::socket::SocketArgs;
use operator_protocol::operator::{CustomerReport, Op};
use server_support::config;
use state::{Operation, Policy};

/// `dta customer policy ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PolicyCommand {
    /// Print a customer's policy in the format that `set` reads.
    #[command(after_help = "Example: dta customer policy show acme > policy.toml")]
    Show(ShowArgs),
    /// Set a customer's policy from a file. Settings that the file omits return to their defaults.
    ///
    /// A file without any setting is refused. Each limit that the new policy loosens is named on standard error.
    ///
    /// The audit log records the old and the new policy. New restrictions take effect before this command returns.
    #[command(after_help = "Example: dta customer policy set acme --file policy.toml")]
    Set(SetArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ShowArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    socket: SocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetArgs {
    /// The customer's name.
    name: String,
    /// The complete policy, in TOML.
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    socket: SocketArgs,
}

pub(super) fn run(command: PolicyCommand) -> Result {
    match command {
        PolicyCommand::Show(ShowArgs { name, socket }) => {
            let report: CustomerReport = socket.call(Op::CustomerShow { name })?;
            print(&report)
        }
        PolicyCommand::Set(SetArgs { name, file, socket }) => {
            let (policy, written) = read(&file, &name)?;
            let show = Op::CustomerShow { name: name.clone() };
            let before: CustomerReport = socket.call(show)?;
            let report: CustomerReport = socket.call(Op::PolicySet { name, policy })?;

            let both = before.policy.as_ref().zip(report.policy.as_ref());
            for (key, how) in both.map_or_else(Vec::new, |(old, new)| loosened(old, new)) {
                let why = match sets(&written, &key) {
                    true => "",
                    false => " (the default, because the file omits it)",
                };
                eprintln!("loosened `{key}`: {how}{why}");
            }

            if let Some((old, new)) = both
                && new.permit_window_days < old.permit_window_days
                && !sets(&written, "permit_window_days")
            {
                eprintln!(
                    "shortened `permit_window_days`: from {} to {} (because the file omits it)",
                    old.permit_window_days.days(),
                    new.permit_window_days.days()
                );
            }

            print(&report)
        }
    }
}

/// Reads a policy, and refuses a file that sets nothing. That would lift every restriction, and is usually what a
/// failed `policy show >FILE` left.
fn read(file: &Path, customer: &str) -> Result<(Policy, toml::Table)> {
    let (policy, config::Source { table: written, .. }) = config::load_with_source(file)?;
    let is_setting = |value: &toml::Value| value.as_table().is_none_or(|table| !table.is_empty());
    if written.values().any(is_setting) {
        return Ok((policy, written));
    }

    let what = format!(
        "the policy file {} is empty: expected at least one setting; nothing was changed",
        file.display()
    );
    Err(Error::new(Exit::Usage, what).remedy_is(format!(
        "edit the output of `dta customer policy show {customer}`; to return to the defaults, write only \
         `permit_window_days = 7`"
    )))
}

/// Whether the file has this dotted key.
fn sets(table: &toml::Table, key: &str) -> bool {
    match key.split_once('.') {
        Some((outer, inner)) => table
            .get(outer)
            .and_then(toml::Value::as_table)
            .is_some_and(|table| sets(table, inner)),
        None => table.contains_key(key),
    }
}

/// Each key by which `new` allows something that `old` refuses, and what that is.
fn loosened(old: &Policy, new: &Policy) -> Vec<(String, String)> {
    // No `..`, so that a new setting cannot be forgotten here.
    let Policy {
        operations,
        permit_window_days,
        max_batch,
        suites,
        rates: _,
        ip_ranges,
        require_sealed,
        origins,
    } = new;

    let raised = |old: u32, new: u32| (new > old).then(|| format!("from {old} to {new}"));
    let suites = suites.iter().filter(|suite| !old.allows_suite(**suite));
    let addresses = match (old.ip_ranges.is_empty(), ip_ranges.is_empty()) {
        (true, _) => None,
        (false, true) => Some("now allows every address".to_owned()),
        (false, false) => listed(
            "now allows",
            ip_ranges
                .iter()
                .filter(|range| !range.is_within(&old.ip_ranges)),
        ),
    };

    let settings = [
        (
            "operations",
            listed("now allows", operations.difference(&old.operations)),
        ),
        (
            "permit_window_days",
            raised(old.permit_window_days.days(), permit_window_days.days()),
        ),
        ("max_batch", raised(old.max_batch, *max_batch)),
        (
            "suites",
            listed("now allows", suites.map(|suite| suite.as_str())),
        ),
        ("ip_ranges", addresses),
        (
            "require_sealed",
            listed(
                "no longer covers",
                old.require_sealed.difference(require_sealed),
            ),
        ),
        (
            "origins",
            listed(
                "now allows",
                origins.difference(&old.origins).map(|one| one.as_str()),
            ),
        ),
    ];

    let rates = Operation::ALL.into_iter().flat_map(|operation| {
        let old = old.rate(operation);
        let new = new.rate(operation);
        [
            ("per_minute", raised(old.per_minute(), new.per_minute())),
            ("burst", raised(old.burst(), new.burst())),
        ]
        .map(|(key, how)| (format!("rates.{operation}.{key}"), how))
    });

    let all = settings
        .map(|(key, how)| (key.to_owned(), how))
        .into_iter()
        .chain(rates);
    all.filter_map(|(key, how)| Some((key, how?))).collect()
}

fn listed(words: &str, items: impl Iterator<Item = impl Display>) -> Option<String> {
    let items: Vec<_> = items.map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{words} {}", items.join(", ")))
}

fn print(report: &CustomerReport) -> Result {
    if is_json() {
        return print_json(&serde_json::json!(report.policy));
    }
    let text = toml::to_string(&report.policy).map_err(|error| Error::new(Exit::Failed, error))?;
    print!("{text}");
    Ok(())
}
