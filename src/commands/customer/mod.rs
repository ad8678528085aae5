//! `dta customer ...`: add, list, show, suspend, resume, rotate, retire, join, and a customer's signing keys.

mod customer_report;
mod policy;
mod signing_keys;

use std::path::{Path, PathBuf};

use base::error::conflict;
use base::time::unix_seconds;
use base::{Error, ExitKind, Result, text};
use cli_support::confirmation::Question;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io;
use operator_protocol::operator::{CustomerListReply, CustomerReport, MasterKeyState, OperatorOp};
use quorum::Timestamp;
use thiserror::Error;
use wire::api::{KeyRole, KeyVersion, RevocationList, Suite};

use self::customer_report::{call_and_print, describe};
use self::policy::PolicyCommand;
use self::signing_keys::SigningKeyCommand;
use crate::customer_keys::read_public_key;
use install::backup::{back_up_change, back_up_new_key};
use install::{CustomerAcceptArgs, accept};

/// `dta customer ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CustomerCommand {
    /// Register a customer other than a login service, by its public key, and create its master key.
    ///
    /// Prints the lines that the customer adds to customer.toml.
    #[command(after_help = "Example: dta customer add acme --key acme.pub.pem")]
    Add(CustomerAddArgs),
    Accept(CustomerAcceptArgs),
    /// List all customers.
    #[command(after_help = "Example: dta customer list --json")]
    List(CustomerListArgs),
    /// Show one customer: keys, roles, commitments.
    #[command(after_help = "Example: dta customer show acme")]
    Show(CustomerNameArgs),
    /// Issue nothing to a customer until it is resumed.
    #[command(after_help = "Example: dta customer suspend acme")]
    Suspend(CustomerNameArgs),
    /// Serve a suspended customer again.
    #[command(after_help = "Example: dta customer resume acme")]
    Resume(CustomerNameArgs),
    /// Create a customer's next master key. Both keys are served until the old one is retired.
    ///
    /// Prints the lines that pin the new key in the customer's customer.toml.
    #[command(after_help = "Example: dta customer rotate acme")]
    Rotate(CustomerRotateArgs),
    /// Permanently take a master key out of service and wipe its secret.
    ///
    /// Devices enrolled under the key can no longer sign in with new time permits. Shows each key's last use, and asks
    /// you to type the customer's name. Without a terminal, repeat the key's version with --yes.
    #[command(after_help = "Example: dta customer retire acme k1")]
    Retire(CustomerRetireArgs),
    Join(install::JoinAndWaitArgs),
    /// List the identities that a customer has revoked.
    #[command(after_help = "Example: dta customer revocations acme")]
    Revocations(CustomerNameArgs),
    /// Show and set what a customer may request, and at what rate.
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Add and revoke a customer's signing keys.
    #[command(subcommand)]
    Key(SigningKeyCommand),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CustomerAddArgs {
    /// The customer's name: 1 to 64 characters from a-z 0-9 -
    name: String,
    /// The customer's first public signing key, Ed25519 or P-256: PEM, JWK or raw.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// How identities are hashed to the curve: RO, NU or MILAGRO. Fixed for the life of the key.
    #[arg(long, default_value = "RO")]
    suite: Suite,
    /// Accept that suite MILAGRO has no domain separation between time permits and client shares.
    #[arg(long)]
    accept_milagro_risk: bool,
    /// What the signing key may request (repeatable; default: enrol, permit, server-share, revoke).
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<KeyRole>,
    /// A second public key, which may only lift revocations. Keep it apart from the first.
    #[arg(long, value_name = "FILE")]
    lift_key: Option<PathBuf>,
    /// Print a complete customer.toml that names this file as the customer's private key. The file is not read.
    #[arg(long, value_name = "FILE")]
    key_file: Option<String>,
    /// Name this file as `ca_file`, in place of the CA that the D-TA knows.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CustomerListArgs {
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CustomerNameArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CustomerRotateArgs {
    /// The customer's name.
    name: String,
    /// How identities are hashed to the curve under the new key: RO, NU or MILAGRO [default: same as the current key].
    #[arg(long)]
    suite: Option<Suite>,
    /// Accept that suite MILAGRO has no domain separation between time permits and client shares.
    #[arg(long)]
    accept_milagro_risk: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CustomerRetireArgs {
    /// The customer's name.
    name: String,
    /// The master key's version, such as k1.
    key: KeyVersion,
    /// Skip the prompt by repeating the key's version.
    #[arg(long, value_name = "KEY")]
    yes: Option<KeyVersion>,
    /// Retire the key even if it is a threshold share, or is being replaced by an unfinished key split. Use it if this
    /// D-TA has left the group, or the split was abandoned.
    #[arg(long)]
    force: bool,
    /// Retire the key even if it may have been used in the last 30 days.
    #[arg(long)]
    even_if_in_use: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(crate) fn run_customer(command: CustomerCommand) -> Result {
    match command {
        CustomerCommand::Add(args) => add(args),
        CustomerCommand::Accept(args) => accept(&args),
        CustomerCommand::List(args) => list(&args.socket),
        CustomerCommand::Show(args) => show(args),
        CustomerCommand::Suspend(CustomerNameArgs { name, socket }) => {
            let done = format!("{name}: suspended");
            call_and_print(&socket, OperatorOp::CustomerSuspend { name }, &done)
        }
        CustomerCommand::Resume(CustomerNameArgs { name, socket }) => {
            let done = format!("{name}: active");
            call_and_print(&socket, OperatorOp::CustomerResume { name }, &done)
        }
        CustomerCommand::Rotate(args) => rotate(args),
        CustomerCommand::Retire(args) => retire(args),
        CustomerCommand::Join(args) => install::join(&args),
        CustomerCommand::Revocations(CustomerNameArgs { name, socket }) => {
            revocations(&socket, &name)
        }
        CustomerCommand::Policy(command) => policy::run(command),
        CustomerCommand::Key(command) => signing_keys::run(command),
    }
}

#[derive(Debug, Error)]
pub(crate) enum CustomerCommandError {
    #[error(
        "suite MILAGRO has no domain separation between time permits and client shares. Anybody who may enrol \
         devices can create tomorrow's time permit for any identity, so revocation cannot be enforced"
    )]
    MilagroRisk,
    #[error("the name you typed is not {name}, so the key was not retired and nothing was changed")]
    NotConfirmed { name: String },
    #[error("you asked to retire {key}, but --yes names {yes}")]
    NamesDiffer { key: KeyVersion, yes: KeyVersion },
}

impl From<CustomerCommandError> for Error {
    fn from(error: CustomerCommandError) -> Self {
        let (exit, remedy) = match &error {
            CustomerCommandError::MilagroRisk => (
                ExitKind::Refused,
                "use --suite RO for new customers, or pass --accept-milagro-risk for devices on Milagro's curve BLS381",
            ),
            CustomerCommandError::NotConfirmed { .. } => {
                (ExitKind::Refused, "type the customer's name when asked")
            }
            CustomerCommandError::NamesDiffer { .. } => (
                ExitKind::Usage,
                "check which key you want to retire, and pass the same version as the argument and to --yes",
            ),
        };
        Self::new(exit, error).remedy_is(remedy)
    }
}

fn add(args: CustomerAddArgs) -> Result {
    check_suite(args.suite, args.accept_milagro_risk)?;

    let key_pem = read_key(&args.key)?;
    let op = OperatorOp::CustomerAdd {
        name: args.name,
        key_pem,
        suite: args.suite,
        roles: args.roles,
        lift_key_pem: args.lift_key.as_deref().map(read_key).transpose()?,
    };
    let mut report = generate_key(&args.socket, op)?;

    let line = |key, file: Option<String>| {
        file.map(|file| format!("{key} = {}\n", toml::Value::from(file)))
            .unwrap_or_default()
    };
    let ca_line = match args.ca_file {
        None => ca_comment(&args.socket).unwrap_or_default(),
        given => line("ca_file", given),
    };
    let head = format!("{}[[dta]]\n{ca_line}", line("key_file", args.key_file));
    report.customer_toml = report.customer_toml.replacen("[[dta]]\n", &head, 1);

    let done = format!(
        "added {}; the customer adds these lines to its customer.toml:",
        report.name
    );
    print_for_customer(&report, &done, &report.customer_toml)
}

/// Has the authority generate a master key. Returns only once the configured copy has that key.
fn generate_key(socket: &OperatorSocketArgs, op: OperatorOp) -> Result<CustomerReport> {
    // An operation that got no answer may have been carried out too.
    let report: CustomerReport = socket
        .call(op)
        .inspect_err(|_| back_up_change(socket, false))?;

    let way_on = format!(
        "`dta customer show {} --json | jq -r .customer_toml` prints the customer's section. Do not repeat this command",
        report.name
    );
    back_up_new_key(socket, &way_on)?;
    Ok(report)
}

/// The line with the private CA of this D-TA's certificate.
fn ca_comment(socket: &OperatorSocketArgs) -> Option<String> {
    let file = install::proxy_ca(&socket.instance().ok()??)?;
    let mut line = client::config::CA_COMMENT.to_owned();
    for block in text::find_blocks(&text::read(&file).ok()?) {
        if block.label == "CERTIFICATE" {
            line += &block.to_pem().replace('\n', "");
        }
    }
    Some(line + "\n")
}

fn show(args: CustomerNameArgs) -> Result {
    let mut report: CustomerReport = args
        .socket
        .call(OperatorOp::CustomerShow { name: args.name })?;
    if !is_json() {
        print!("{}", describe(&report));
        return Ok(());
    }

    let head = format!("[[dta]]\n{}", ca_comment(&args.socket).unwrap_or_default());
    report.customer_toml = report.customer_toml.replacen("[[dta]]\n", &head, 1);
    print_json(&report)
}

const NU_NOTE: &str = "suite NU: an unmodified MIRACL Core device hashes the raw id, and cannot sign in with a time permit";
const MILAGRO_NOTE: &str = "suite MILAGRO is only for clients built on Milagro's curve BLS381; devices on BN254CX, \
 which existing clients use, must enrol again";

fn check_suite(suite: Suite, accepted: bool) -> Result<(), CustomerCommandError> {
    let note = match suite {
        Suite::Ro => None,
        Suite::Nu => Some(NU_NOTE),
        Suite::Milagro => Some(MILAGRO_NOTE),
    };
    if let Some(note) = note {
        terminal_io::print_diagnostic("note: ", note);
    }

    if suite != Suite::Milagro {
        return Ok(());
    }
    if !accepted {
        return Err(CustomerCommandError::MilagroRisk);
    }
    terminal_io::print_diagnostic("warning: ", &CustomerCommandError::MilagroRisk.to_string());
    Ok(())
}

fn rotate(args: CustomerRotateArgs) -> Result {
    if let Some(suite) = args.suite {
        check_suite(suite, args.accept_milagro_risk)?;
    }

    let op = OperatorOp::CustomerRotate {
        name: args.name,
        suite: args.suite,
    };
    let report = generate_key(&args.socket, op)?;
    let newest = report
        .keys
        .iter()
        .map(|key| &key.info)
        .max_by_key(|info| info.key);
    let info = newest.ok_or_else(|| Error::new(ExitKind::Failed, "the authority sent no key"))?;

    let done = format!(
        "{}: created master key {}; the customer adds these lines to the end of this D-TA's section in its customer.toml:",
        report.name, info.key
    );
    let lines = format!(
        "\n[dta.keys.{}]\ncommitment = \"{}\"\nsuite = \"{}\"\n",
        info.key, info.commitment, info.suite
    );
    print_for_customer(&report, &done, &lines)
}

fn retire(args: CustomerRetireArgs) -> Result {
    let key = args.key;
    match args.yes {
        Some(yes) if yes != key => {
            return Err(CustomerCommandError::NamesDiffer { key, yes }.into());
        }
        Some(_) => {}
        None => Question::RetireKey.ensure_can_ask()?,
    }

    let name = args.name.clone();
    let report: CustomerReport = args.socket.call(OperatorOp::CustomerShow { name })?;

    // A script needs --yes anyway, so that flag cannot also stand for this.
    let mut served = report
        .keys
        .iter()
        .filter(|one| one.state != MasterKeyState::Retired);
    if !args.even_if_in_use
        && served.any(|one| one.info.key == key)
        && let Some(used) = recent_use(&report, key, unix_seconds())
    {
        let what = format!(
            "{} may still need {key} ({used}), so it was not retired",
            args.name
        );
        return Err(conflict(what).remedy_is(
            "once the customer confirms that no device needs the key, pass --even-if-in-use",
        ));
    }
    if args.yes.is_none() {
        confirm_retirement(&args, &report)?;
    }

    let done = format!("{}: retired master key {key}", args.name);
    let op = OperatorOp::CustomerRetire {
        name: args.name,
        key,
        force: args.force,
    };
    call_and_print(&args.socket, op, &done)
}

/// A master key that has issued within this many days counts as in use. A starting authority reads back 32 days.
const IN_USE_DAYS: u64 = 30;

/// A master key's last use in words, or why it is unknown. `None` if the key was idle for [`IN_USE_DAYS`].
fn recent_use(report: &CustomerReport, key: KeyVersion, now: u64) -> Option<String> {
    let Some(last_issued) = &report.last_issued else {
        return Some("cannot tell its last use".to_owned());
    };
    let recent = |time: Option<u64>| {
        time.filter(|time| now.saturating_sub(*time) <= IN_USE_DAYS * 86_400)
            .and_then(Timestamp::from_unix_seconds)
    };

    if let Some(time) = recent(last_issued.get(&key.to_string()).copied()) {
        return Some(format!("last used at {time}"));
    }
    let time = recent(report.log_replaced)?;
    Some(format!(
        "cannot tell its last use: the audit log begins at {time}"
    ))
}

/// Shows what will be lost and each key's last use, and asks the operator to type the customer's name.
fn confirm_retirement(args: &CustomerRetireArgs, report: &CustomerReport) -> Result {
    let keys = report.keys.iter();
    for master in keys.filter(|master| master.state != MasterKeyState::Retired) {
        let key = master.info.key;
        let used = recent_use(report, key, unix_seconds())
            .unwrap_or_else(|| format!("not used in the last {IN_USE_DAYS} days"));
        terminal_io::print_diagnostic(&format!("{key}: "), &used);
    }

    terminal_io::print_diagnostic(
        "",
        &format!(
            "Devices enrolled under {} will get no more time permits. The key's secret will be wiped permanently.",
            args.key
        ),
    );

    let question = format!("Type the customer's name to retire {}: ", args.key);
    let typed = Question::RetireKey.ask_for_name(&question)?;
    if typed != args.name {
        return Err(CustomerCommandError::NotConfirmed {
            name: args.name.clone(),
        }
        .into());
    }
    Ok(())
}

fn print_for_customer(report: &CustomerReport, done: &str, lines: &str) -> Result {
    if is_json() {
        return print_json(report);
    }

    // Standard output carries only what the customer needs, so that it can be redirected to a file.
    terminal_io::print_diagnostic("", done);
    print!("{lines}");
    Ok(())
}

fn list(socket: &OperatorSocketArgs) -> Result {
    let reply: CustomerListReply = socket.call(OperatorOp::CustomerList {})?;
    if is_json() {
        return print_json(&reply);
    }

    println!(
        "{:<24}{:<12}{:<24}SIGNING KEYS",
        "NAME", "STATUS", "MASTER KEYS"
    );
    for customer in &reply.customers {
        let served = customer.keys.iter();
        let keys: Vec<_> = served
            .filter(|key| key.state != MasterKeyState::Retired)
            .map(|key| format!("{} {}", key.info.key, key.info.suite))
            .collect();
        let live = customer
            .signing_keys
            .iter()
            .filter(|key| !key.revoked)
            .count();

        println!(
            "{:<24}{:<12}{:<24}{live}",
            customer.name,
            customer.status,
            keys.join(", ")
        );
    }
    Ok(())
}

/// Fetches and prints every page of a customer's revocations.
fn revocations(socket: &OperatorSocketArgs, name: &str) -> Result {
    let mut all = Vec::new();
    let mut after = None;
    let unnamed = loop {
        let name = name.to_owned();
        let page: RevocationList = socket.call(OperatorOp::Revocations { name, after })?;
        all.extend(page.revocations);
        after = page.next;
        if after.is_none() {
            break page.unnamed;
        }
    };

    if is_json() {
        return print_json(&serde_json::json!({ "revocations": all, "unnamed": unnamed }));
    }

    println!("{name}: {} revoked", all.len());
    if unnamed > 0 {
        println!(
            "  {}",
            crate::customer_keys::unnamed_revocations_note(unnamed)
        );
    }
    for info in &all {
        println!("  {}  from {} on", info.identity, info.effective_from);
    }
    Ok(())
}

fn read_key(path: &Path) -> Result<String> {
    Ok(read_public_key(path)?.to_pem())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_counts_as_idle_only_if_the_authority_knows_the_last_thirty_days() {
        let used = |members: &str, day: u64| {
            let text = format!(
                r#"{{"name":"acme","status":"active","keys":[],"signing_keys":[]{members}}}"#
            );
            let report: CustomerReport = serde_json::from_str(&text).unwrap();
            recent_use(&report, "k1".parse().unwrap(), day * 86_400)
        };

        let issued = r#","last_issued":{"k1":0}"#;
        assert_eq!(
            used(issued, 30).unwrap(),
            "last used at 1970-01-01T00:00:00Z"
        );
        assert_eq!(used(issued, 31), None);
        assert_eq!(used(r#","last_issued":{"k2":0}"#, 1), None);

        let restored = r#","last_issued":{},"log_replaced":0"#;
        assert!(used(restored, 30).unwrap().starts_with("cannot tell"));
        assert_eq!(used(restored, 31), None);
        assert_eq!(used("", 31).unwrap(), "cannot tell its last use");
    }
}
