//! `dta customer policy show | set`: what a customer may ask for, as a TOML file.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use operator_protocol::operator::{CustomerReport, OperatorOp};
use server_support::config;
use state::{CustomerPolicy, PolicyOperation};

/// `dta customer policy ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PolicyCommand {
    /// Print a customer's policy in the format that `set` reads.
    #[command(after_help = "Example: dta customer policy show acme > policy.toml")]
    Show(PolicyShowArgs),
    /// Set a customer's policy from a file. Settings that the file omits return to their defaults.
    ///
    /// The command refuses a file that would loosen a limit by omitting it, and a file without any setting. Each limit that the new policy loosens is reported on standard error.
    ///
    /// The audit log records the old and the new policy. New restrictions take effect before this command returns.
    #[command(after_help = "Example: dta customer policy set acme --file policy.toml")]
    Set(PolicySetArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct PolicyShowArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PolicySetArgs {
    /// The customer's name.
    name: String,
    /// The complete policy, in TOML.
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(super) fn run(command: PolicyCommand) -> Result {
    match command {
        PolicyCommand::Show(PolicyShowArgs { name, socket }) => {
            let report: CustomerReport = socket.call(OperatorOp::CustomerShow { name })?;
            print(&report)
        }
        PolicyCommand::Set(PolicySetArgs { name, file, socket }) => {
            let (policy, written) = read(&file, &name)?;
            let show = OperatorOp::CustomerShow { name: name.clone() };
            let before: CustomerReport = socket.call(show)?;
            let old = before.policy.ok_or_else(|| {
                Error::new(
                    ExitKind::Failed,
                    "the authority did not send the current policy",
                )
            })?;

            let loosened = loosened_settings(&old, &policy);
            ensure_written(&loosened, &written, &name)?;
            let report =
                super::customer_report::change(&socket, OperatorOp::PolicySet { name, policy })?;
            for (key, how) in loosened {
                eprintln!("loosened `{key}`: {how}");
            }

            if let Some(new) = &report.policy
                && new.permit_window_days < old.permit_window_days
                && !has_key(&written, "permit_window_days")
            {
                eprintln!(
                    "shortened `permit_window_days`: from {} to {} (because the file omits it)",
                    old.permit_window_days.days(),
                    new.permit_window_days.days()
                );
            }

            if is_json() {
                return print(&report);
            }
            let new = report.policy.as_ref().unwrap_or(&old);
            println!("{}: {}", report.name, describe_change(&old, new));
            Ok(())
        }
    }
}

/// Names the settings in which two policies differ.
fn describe_change(old: &CustomerPolicy, new: &CustomerPolicy) -> String {
    let [old, new] = [old, new].map(|policy| serde_json::json!(policy));
    let settings = new.as_object().into_iter().flatten();
    let changed = settings.filter(|(key, value)| old[key.as_str()] != **value);

    match Vec::from_iter(changed.map(|(key, _)| key.as_str())).join(", ") {
        keys if keys.is_empty() => "the policy is unchanged".to_owned(),
        keys => format!("changed {keys} in the policy"),
    }
}

/// Refuses a file that would loosen a setting without mentioning it.
fn ensure_written(loosened: &[(String, String)], written: &toml::Table, customer: &str) -> Result {
    let omitted = loosened.iter().filter(|(key, _)| !has_key(written, key));
    let omitted = Vec::from_iter(omitted.map(|(key, how)| format!("`{key}` ({how})")));
    if omitted.is_empty() {
        return Ok(());
    }

    let what = format!(
        "the file omits settings whose defaults would loosen the policy: {}; nothing was changed",
        omitted.join(", ")
    );
    Err(Error::new(ExitKind::Usage, what).remedy_is(format!(
        "write each of them in the file; `dta customer policy show {customer}` prints the whole policy to edit"
    )))
}

/// Reads a policy, and refuses a file that sets nothing. That is usually what a failed `policy show >FILE` left.
fn read(file: &Path, customer: &str) -> Result<(CustomerPolicy, toml::Table)> {
    let (policy, config::ConfigSnapshot { table: written, .. }) = match config::load_with_source(
        file,
    ) {
        Ok(loaded) => loaded,
        // The usual remedies name --config and the servers' samples, and a policy has neither.
        Err(error @ config::ConfigError::Read { .. }) => {
            return Err(Error::new(ExitKind::Usage, error).remedy_is(format!(
                "check the path after --file; `dta customer policy show {customer}` prints a policy to edit"
            )));
        }
        Err(error @ config::ConfigError::Invalid { .. }) => {
            return Err(Error::new(ExitKind::Usage, error).remedy_is(format!(
                "correct the line; `dta customer policy show {customer}` prints a valid policy, and \
                 docs/guide/dta/customers.md explains every key"
            )));
        }
        Err(error) => return Err(error.into()),
    };

    let is_setting = |value: &toml::Value| value.as_table().is_none_or(|table| !table.is_empty());
    if written.values().any(is_setting) {
        return Ok((policy, written));
    }

    let what = format!(
        "the policy file {} is empty: expected at least one setting; nothing was changed",
        file.display()
    );
    Err(Error::new(ExitKind::Usage, what).remedy_is(format!(
        "edit the output of `dta customer policy show {customer}`"
    )))
}

/// Whether the file has this dotted key.
fn has_key(table: &toml::Table, key: &str) -> bool {
    match key.split_once('.') {
        Some((outer, inner)) => table
            .get(outer)
            .and_then(toml::Value::as_table)
            .is_some_and(|table| has_key(table, inner)),
        None => table.contains_key(key),
    }
}

/// Each key by which `new` allows something that `old` refuses, and what that is.
fn loosened_settings(old: &CustomerPolicy, new: &CustomerPolicy) -> Vec<(String, String)> {
    // No `..`, so that a new setting cannot be forgotten here.
    let CustomerPolicy {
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
        (false, false) => format_list(
            "now allows",
            ip_ranges
                .iter()
                .filter(|range| !range.is_within(&old.ip_ranges)),
        ),
    };

    let settings = [
        (
            "operations",
            format_list("now allows", operations.difference(&old.operations)),
        ),
        (
            "permit_window_days",
            raised(old.permit_window_days.days(), permit_window_days.days()),
        ),
        ("max_batch", raised(old.max_batch, *max_batch)),
        (
            "suites",
            format_list("now allows", suites.map(|suite| suite.as_str())),
        ),
        ("ip_ranges", addresses),
        (
            "require_sealed",
            format_list(
                "no longer covers",
                old.require_sealed.difference(require_sealed),
            ),
        ),
        (
            "origins",
            format_list(
                "now allows",
                origins.difference(&old.origins).map(|one| one.as_str()),
            ),
        ),
    ];

    let rates = PolicyOperation::ALL.into_iter().flat_map(|operation| {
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

fn format_list(prefix: &str, items: impl Iterator<Item = impl Display>) -> Option<String> {
    let items: Vec<_> = items.map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{prefix} {}", items.join(", ")))
}

fn print(report: &CustomerReport) -> Result {
    if is_json() {
        return print_json(&serde_json::json!(report.policy));
    }
    let text =
        toml::to_string(&report.policy).map_err(|error| Error::new(ExitKind::Failed, error))?;
    print!("{text}");
    Ok(())
}
