//! `dta customer ...`: add, list, show, suspend, resume, rotate, retire, and a customer's signing keys.

use std::path::{Path, PathBuf};

use ceremony::room::{Needed, console};
use thiserror::Error;
use wire::api::{KeyVersion, RevocationList, Role, Suite};

use super::change::{Common, change, describe};
use super::key::{self, KeyCommand};
use super::policy::{self, PolicyCommand};
use crate::cli::customers::read_public_key;
use crate::operator::{CustomerListReply, CustomerReport, MasterKeyState, Op};
use crate::term::{CliError, CliResult, Exit, print_json};

/// `dta customer ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CustomerCommand {
    /// Register a customer and make its own master key, sealed under both locks.
    ///
    /// Prints what the customer puts into customer.toml.
    #[command(after_help = "Example: dta customer add acme --key acme.pub.pem")]
    Add(AddArgs),
    /// List all customers.
    #[command(after_help = "Example: dta customer list --json")]
    List(ListArgs),
    /// Show one customer: keys, roles, commitments.
    #[command(after_help = "Example: dta customer show acme")]
    Show(NameArgs),
    /// Refuse every request of a customer until it is resumed.
    #[command(after_help = "Example: dta customer suspend acme")]
    Suspend(NameArgs),
    /// Serve a suspended customer again.
    #[command(after_help = "Example: dta customer resume acme")]
    Resume(NameArgs),
    /// Make a customer's next master key. It is served beside the old one until that is retired.
    ///
    /// From now on requests must say in `key` which they mean. Prints what the customer puts into customer.toml, which
    /// pins both.
    #[command(after_help = "Example: dta customer rotate acme")]
    Rotate(RotateArgs),
    /// Take a master key out of service, for good, and wipe its secret.
    ///
    /// Devices that were enrolled under it cannot log in with new permits any more. Asks for the key's name again; where
    /// there is no terminal, --yes names it.
    #[command(after_help = "Example: dta customer retire acme k1")]
    Retire(RetireArgs),
    /// List the identities that a customer has revoked.
    #[command(after_help = "Example: dta customer revocations acme")]
    Revocations(NameArgs),
    /// Show and set what a customer may ask for, and how fast.
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Add and revoke a customer's signing keys.
    #[command(subcommand)]
    Key(KeyCommand),
}

#[derive(Debug, clap::Args)]
pub(crate) struct AddArgs {
    /// The customer's name: 1 to 64 of a-z 0-9 -
    name: String,
    /// Its first public signing key, Ed25519 or P-256: PEM, JWK or raw.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// How identities are hashed to the curve: RO, NU or MILAGRO. Fixed for the life of the key.
    #[arg(long, default_value = "RO")]
    suite: Suite,
    /// Accept that suite MILAGRO cannot keep time permits and client shares apart.
    #[arg(long)]
    accept_milagro_risk: bool,
    /// What the signing key may ask for (repeatable; default: enrol, permit, server-share, revoke).
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<Role>,
    /// A second public key, which may lift revocations and nothing else: keep it elsewhere than the first.
    #[arg(long, value_name = "FILE")]
    lift_key: Option<PathBuf>,
    /// Print a whole customer.toml, which names this file as the customer's private key. It is not read.
    #[arg(long, value_name = "FILE")]
    key_file: Option<String>,
    /// Name this CA in what is printed, for a certificate that is not of the web's CAs.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct NameArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RotateArgs {
    /// The customer's name.
    name: String,
    /// How identities are hashed to the curve under the new key: RO, NU or MILAGRO [default: as under the key in use].
    #[arg(long)]
    suite: Option<Suite>,
    /// Accept that suite MILAGRO cannot keep time permits and client shares apart.
    #[arg(long)]
    accept_milagro_risk: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RetireArgs {
    /// The customer's name.
    name: String,
    /// The master key's version, such as k1.
    key: KeyVersion,
    /// The version once more: nobody is asked.
    #[arg(long, value_name = "KEY")]
    yes: Option<KeyVersion>,
    #[command(flatten)]
    common: Common,
}

pub(crate) fn run_customer(command: CustomerCommand) -> CliResult {
    match command {
        CustomerCommand::Add(args) => add(args),
        CustomerCommand::List(args) => list(&args.common),
        CustomerCommand::Show(args) => on_one(&args, |name| Op::CustomerShow { name }),
        CustomerCommand::Suspend(args) => on_one(&args, |name| Op::CustomerSuspend { name }),
        CustomerCommand::Resume(args) => on_one(&args, |name| Op::CustomerResume { name }),
        CustomerCommand::Rotate(args) => rotate(args),
        CustomerCommand::Retire(args) => retire(args),
        CustomerCommand::Revocations(NameArgs { name, common }) => revocations(&common, &name),
        CustomerCommand::Policy(command) => policy::run(command),
        CustomerCommand::Key(command) => key::run(command),
    }
}

#[derive(Debug, Error)]
pub(crate) enum CustomerError {
    #[error(
        "suite MILAGRO cannot keep time permits and client shares apart: whoever may enrol can make \
         tomorrow's permit for anybody, so its revocation is not enforceable"
    )]
    MilagroRisk,
    #[error("{key} is to be retired for good, and another name was typed: nothing is changed")]
    NotConfirmed { key: KeyVersion },
    #[error("{key} is to be retired, but --yes names {yes}")]
    NamesDiffer { key: KeyVersion, yes: KeyVersion },
}

impl From<CustomerError> for CliError {
    fn from(error: CustomerError) -> Self {
        let (exit, remedy) = match &error {
            CustomerError::MilagroRisk => (
                Exit::Refused,
                "--suite RO for new customers; --accept-milagro-risk for devices on Milagro's curve BLS381",
            ),
            CustomerError::NotConfirmed { .. } => (Exit::Refused, "type the key's name when asked"),
            CustomerError::NamesDiffer { .. } => {
                (Exit::Usage, "name one key, twice, if it is the right one")
            }
        };
        Self::new(exit, error).with_remedy(Some(remedy))
    }
}

fn add(args: AddArgs) -> CliResult {
    warn_of(args.suite, args.accept_milagro_risk)?;
    let key_pem = read_key(&args.key)?;
    let op = Op::CustomerAdd {
        name: args.name,
        key_pem,
        suite: args.suite,
        roles: args.roles,
        lift_key_pem: args.lift_key.as_deref().map(read_key).transpose()?,
    };
    let mut report: CustomerReport = args.common.socket.call(op)?;
    let line = |key, file: Option<String>| {
        file.map(|file| format!("{key} = {}\n", toml::Value::from(file)))
            .unwrap_or_default()
    };
    let head = format!(
        "{}[[dta]]\n{}",
        line("key_file", args.key_file),
        line("ca_file", args.ca_file)
    );
    report.customer_toml = report.customer_toml.replacen("[[dta]]\n", &head, 1);
    hand_out(&args.common, &report)
}

const NU_IS_FOR: &str =
    "suite NU: a stock MIRACL Core device hashes the raw id, and cannot log in under a permit";
const MILAGRO_IS_FOR: &str = "suite MILAGRO is for clients built on Milagro's curve BLS381 only; devices on BN254CX, which \
                              existing clients use, must enrol anew";

fn warn_of(suite: Suite, accepted: bool) -> Result<(), CustomerError> {
    let fits = match suite {
        Suite::Ro => None,
        Suite::Nu => Some(NU_IS_FOR),
        Suite::Milagro => Some(MILAGRO_IS_FOR),
    };
    if let Some(fits) = fits {
        console::print_complaint("note: ", fits);
    }
    if suite != Suite::Milagro {
        return Ok(());
    }
    if !accepted {
        return Err(CustomerError::MilagroRisk);
    }
    console::print_complaint("warning: ", &CustomerError::MilagroRisk.to_string());
    Ok(())
}

fn rotate(args: RotateArgs) -> CliResult {
    if let Some(suite) = args.suite {
        warn_of(suite, args.accept_milagro_risk)?;
    }
    let op = Op::CustomerRotate {
        name: args.name,
        suite: args.suite,
    };
    let report: CustomerReport = args.common.socket.call(op)?;
    hand_out(&args.common, &report)
}

fn retire(args: RetireArgs) -> CliResult {
    match args.yes {
        Some(yes) if yes == args.key => {}
        Some(yes) => return Err(CustomerError::NamesDiffer { key: args.key, yes }.into()),
        None => confirm(&args)?,
    }
    let op = Op::CustomerRetire {
        name: args.name,
        key: args.key,
    };
    change(&args.common, op)
}

/// Shows what will be lost, and has the key's name typed once more.
fn confirm(args: &RetireArgs) -> CliResult {
    Needed::NAME_AGAIN.check()?;
    let name = args.name.clone();
    let report: CustomerReport = args.common.socket.call(Op::CustomerShow { name })?;
    eprint!("{}", describe(&report));
    console::print_complaint(
        "",
        &format!(
            "Devices enrolled under {} will get no permits any more. Its secret is wiped for good.",
            args.key
        ),
    );
    let typed = console::ask("Type its name to retire it: ", Needed::NAME_AGAIN)?;
    if typed != args.key.to_string() {
        return Err(CustomerError::NotConfirmed { key: args.key }.into());
    }
    Ok(())
}

fn hand_out(common: &Common, report: &CustomerReport) -> CliResult {
    if common.json {
        return print_json(report);
    }
    // Standard output is what the customer needs, and nothing else, so that it can go into a file.
    eprint!("{}", describe(report));
    eprintln!("the customer puts these lines into its customer.toml:");
    print!("{}", report.customer_toml);
    Ok(())
}

fn list(common: &Common) -> CliResult {
    let reply: CustomerListReply = common.socket.call(Op::CustomerList {})?;
    if common.json {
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

/// Every page of them.
fn revocations(common: &Common, name: &str) -> CliResult {
    let (mut all, mut after) = (Vec::new(), None);
    let unnamed = loop {
        let name = name.to_owned();
        let page: RevocationList = common.socket.call(Op::Revocations { name, after })?;
        all.extend(page.revocations);
        after = page.next;
        if after.is_none() {
            break page.unnamed;
        }
    };
    if common.json {
        return print_json(&serde_json::json!({ "revocations": all, "unnamed": unnamed }));
    }
    println!("{name}: {} revoked", all.len());
    if unnamed > 0 {
        println!("  {}", crate::cli::customers::without_names(unnamed));
    }
    for info in &all {
        println!("  {}  from {} on", info.identity, info.effective_from);
    }
    Ok(())
}

fn on_one(args: &NameArgs, op: impl FnOnce(String) -> Op) -> CliResult {
    change(&args.common, op(args.name.clone()))
}

fn read_key(path: &Path) -> CliResult<String> {
    Ok(read_public_key(path)?.to_pem())
}
