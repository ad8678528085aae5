//! `dta customer key ...`: a customer's signing keys.
//!
//! An operator cannot add a key alone, and only submits a request signed by one of the customer's keys or by the
//! approvers.

use std::path::{Path, PathBuf};

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use ceremony::cli::approvals;
use ceremony::cli::key_order::{read_order_text, with_dates};
use ceremony::cli::plan_file::PlanFile;
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, manifest_chain};
use operator_protocol::operator::{Op, OrderApproval};
use state::KeyId;
use thiserror::Error;
use wire::api::AuthorityIdHex;
use wire::key_order::{KeyOrder, KeyOrderError, SignedKeyOrder};

use super::change::change;
use crate::customer_keys::{Wanted, read_public_key};

/// The maximum size of a transcript, in bytes.
const LONGEST_TRANSCRIPT: u64 = 512 * 1024;

/// `dta customer key ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum KeyCommand {
    /// Register an additional signing key. Needs an order signed by one of the customer's keys or approved by the
    /// approvers.
    #[command(after_help = "Examples:\n  \
        dta customer key add acme --signed-by one-0yI1kC2mJ3nV4bX5zL6pQw.key-order\n  \
        dta customer key add acme --order acme.key-order --plan plan.toml --transcript transcript.json \
        --approval X.approval --approval Y.approval")]
    Add(AddArgs),
    /// Write an order for an additional signing key, for the customer to sign or the approvers to approve.
    #[command(
        after_help = "Example: dta customer key order acme --key next.pub --role permit --out acme.key-order"
    )]
    Order(OrderArgs),
    /// Permanently revoke a signing key.
    #[command(after_help = "Example: dta customer key revoke acme 0yI1kC2mJ3nV4bX5zL6pQw")]
    Revoke(RevokeArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct AddArgs {
    /// The customer's name.
    name: String,
    /// The order that the customer created with `dta request sign-key`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["order", "approval"])]
    signed_by: Option<PathBuf>,
    /// The order that was approved with `dta ceremony approve`.
    #[arg(long, value_name = "FILE", requires_all = ["approval", "plan", "transcript"])]
    order: Option<PathBuf>,
    /// An approval of the order (repeatable), or a directory of approvals.
    #[arg(long, value_name = "FILE|DIR", requires = "order")]
    approval: Vec<PathBuf>,
    /// The plan of the last founding, recovery or reshare, which names the approvers.
    #[arg(long, value_name = "FILE", requires = "order")]
    plan: Option<PathBuf>,
    /// The transcript of that ceremony.
    #[arg(long, value_name = "FILE", requires = "order")]
    transcript: Option<PathBuf>,
    /// The public key that the order must be for: PEM, JWK or raw.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    socket: SocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct OrderArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    wanted: Wanted,
    /// Where to write the order.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    socket: SocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RevokeArgs {
    /// The customer's name.
    name: String,
    /// The key's id, as `dta customer show` prints it: 22 characters, possibly starting with a hyphen.
    #[arg(allow_hyphen_values = true)]
    keyid: KeyId,
    #[command(flatten)]
    socket: SocketArgs,
}

pub(super) fn run(command: KeyCommand) -> Result {
    match command {
        KeyCommand::Add(args) => add(&args),
        KeyCommand::Order(args) => order(&args),
        KeyCommand::Revoke(args) => change(
            &args.socket,
            Op::KeyRevoke {
                name: args.name,
                keyid: args.keyid.to_string(),
            },
        ),
    }
}

fn add(args: &AddArgs) -> Result {
    let path = args.signed_by.as_ref().or(args.order.as_ref());
    let path = path.ok_or(KeyOrderFault::Nobody)?;
    let text = read_order_text(path)?;
    let order = read_order(path, &text)?;

    if let Some(file) = &args.key
        && read_public_key(file)? != order.key
    {
        return Err(KeyOrderFault::OtherKey(file.clone()).into());
    }

    let approved = match (&args.plan, &args.transcript) {
        (Some(plan), Some(transcript)) if args.order.is_some() => {
            let transcript = files::read_json(transcript, LONGEST_TRANSCRIPT)?.to_string();
            let given = approvals::read(&args.approval, |signed| {
                signed.approval.plan.0 == order.hash()
            })?;
            Some(OrderApproval {
                plan: PlanFile::read(plan)?.named_in(&transcript).text,
                transcript,
                approvals: given.into_iter().map(|(_, signed)| signed).collect(),
            })
        }
        _ => None,
    };

    let op = Op::KeyAdd {
        name: args.name.clone(),
        order: text,
        approved,
    };
    change(&args.socket, op)
}

fn order(args: &OrderArgs) -> Result {
    let key = args.wanted.key()?;
    let chain = manifest_chain(&args.socket)?;
    let authority = AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes());
    let order = args.wanted.order(&key, authority, &args.name)?;

    let text = order.to_text();
    read_order(&args.out, &text)?;
    files::create(&args.out, text.as_bytes(), Privacy::Public)?;

    if is_json() {
        return print_json(&serde_json::json!({
            "keyid": key.keyid(),
            "order": args.out,
            "sha256": hex::encode(order.hash()),
        }));
    }

    print!("{}", with_dates(&order));
    eprintln!("written: {}", args.out.display());
    Ok(())
}

/// Parses a key request, signed or not.
fn read_order(path: &Path, text: &str) -> Result<KeyOrder, KeyOrderFault> {
    if let Ok(order) = KeyOrder::parse(text.as_bytes()) {
        return Ok(order);
    }
    SignedKeyOrder::parse(text.as_bytes())
        .map(|signed| signed.order)
        .map_err(|source| KeyOrderFault::Order {
            path: path.to_owned(),
            source,
        })
}

#[derive(Debug, Error)]
enum KeyOrderFault {
    #[error("an operator cannot add a key alone: the customer or the approvers must authorise it")]
    Nobody,
    #[error("{}", path.display())]
    Order {
        path: PathBuf,
        source: KeyOrderError,
    },
    #[error("the order is not for the key in {}", .0.display())]
    OtherKey(PathBuf),
}

impl From<KeyOrderFault> for Error {
    fn from(error: KeyOrderFault) -> Self {
        let remedy = match &error {
            KeyOrderFault::Nobody => {
                "have the customer run `dta request sign-key`, and pass the resulting file with --signed-by; or \
                 write an order with `dta customer key order`, have it approved, and pass --order, --approval, \
                 --plan and --transcript"
            }
            KeyOrderFault::Order { source, .. } => source.remedy(),
            KeyOrderFault::OtherKey(_) => "ask the customer which of the two keys is correct",
        };
        Self::new(Exit::Refused, error).remedy_is(remedy)
    }
}
