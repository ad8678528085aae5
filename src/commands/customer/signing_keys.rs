//! `dta customer key ...`: a customer's signing keys.
//!
//! An operator cannot add a key alone, and only submits a request signed by one of the customer's keys or by the
//! approvers.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use ceremony::cli::key_request::{format_with_dates, plan_beside, read_request_text};
use ceremony::cli::plan_file::PlanFile;
use ceremony::cli::{approvals, current_set_plan, documents, records};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use operator_protocol::operator::{KeyRequestApproval, OperatorOp};
use operator_protocol::records::current_set_position;
use state::SigningKeyId;
use thiserror::Error;
use wire::api::AuthorityIdHex;
use wire::key_request::{KeyRequest, KeyRequestError, SignedKeyRequest};

use super::customer_report::call_and_print;
use crate::customer_keys::{KeyRequestArgs, read_public_key};

/// `dta customer key ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SigningKeyCommand {
    /// Register an additional signing key. Needs a key request signed by one of the customer's keys or approved by the
    /// approvers.
    #[command(after_help = "Examples:\n  \
        dta customer key add acme --signed-by one-0yI1kC2mJ3nV4bX5zL6pQw.key-order\n  \
        dta customer key add acme --order acme.key-order --approval X.approval --approval Y.approval")]
    Add(KeyAddArgs),
    /// Write a request for an additional signing key, for the customer to sign or the approvers to approve.
    #[command(
        after_help = "Example: dta customer key order acme --key next.pub --role permit --out acme.key-order"
    )]
    Order(WriteKeyRequestArgs),
    /// Permanently revoke a signing key.
    #[command(after_help = "Example: dta customer key revoke acme 0yI1kC2mJ3nV4bX5zL6pQw")]
    Revoke(KeyRevokeArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct KeyAddArgs {
    /// The customer's name.
    name: String,
    /// The signed key request that the customer created with `dta request sign-key`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["order", "approval", "plan", "transcript"])]
    signed_by: Option<PathBuf>,
    /// The key request that was approved with `dta ceremony approve`.
    #[arg(long, value_name = "FILE", requires = "approval")]
    order: Option<PathBuf>,
    /// An approval of the key request (repeatable), or a directory of approvals.
    #[arg(long, value_name = "FILE|DIR", requires = "order")]
    approval: Vec<PathBuf>,
    /// The plan of the latest ceremony (initial key ceremony, recovery or reshare), which names the approvers
    /// [default: the one in the D-TA's records].
    #[arg(long, value_name = "FILE", requires = "order")]
    plan: Option<PathBuf>,
    /// The transcript of that ceremony [default: the one in the D-TA's records].
    #[arg(long, value_name = "FILE", requires = "order")]
    transcript: Option<PathBuf>,
    /// The public key that the key request must be for: PEM, JWK or raw.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct WriteKeyRequestArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    wanted: KeyRequestArgs,
    /// Where to write the key request. If the D-TA has approvers, their plan is written to FILE.plan.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct KeyRevokeArgs {
    /// The customer's name.
    name: String,
    /// The key's id, as `dta customer show` prints it: 22 characters, possibly starting with a hyphen.
    #[arg(allow_hyphen_values = true)]
    keyid: SigningKeyId,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(super) fn run(command: SigningKeyCommand) -> Result {
    match command {
        SigningKeyCommand::Add(args) => add(&args),
        SigningKeyCommand::Order(args) => write_request(&args),
        SigningKeyCommand::Revoke(KeyRevokeArgs {
            name,
            keyid,
            socket,
        }) => {
            let done = format!("{name}: revoked signing key {keyid}");
            let keyid = keyid.to_string();
            call_and_print(&socket, OperatorOp::KeyRevoke { name, keyid }, &done)
        }
    }
}

fn add(args: &KeyAddArgs) -> Result {
    let path = args.signed_by.as_ref().or(args.order.as_ref());
    let path = path.ok_or(KeyAddError::Unauthorised)?;
    let text = read_request_text(path)?;
    let request = parse_request(path, &text)?;

    if let Some(file) = &args.key
        && read_public_key(file)? != request.key
    {
        return Err(KeyAddError::OtherKey(file.clone()).into());
    }

    let approved = match args.order {
        Some(_) => Some(read_approval(args, &request)?),
        None => None,
    };

    let op = OperatorOp::KeyAdd {
        name: args.name.clone(),
        order: text,
        approved,
    };
    let roles = Vec::from_iter(request.roles.iter().map(ToString::to_string)).join(", ");
    let mut done = format!(
        "{}: added signing key {} ({roles})",
        args.name,
        request.key.keyid()
    );
    for (word, seconds) in [("from", request.not_before), ("until", request.not_after)] {
        if let Some(time) = seconds.and_then(quorum::Timestamp::from_unix_seconds) {
            done += &format!(", valid {word} {time}");
        }
    }
    call_and_print(&args.socket, op, &done)
}

/// The approvals of a request, with the documents that say who the approvers are.
fn read_approval(args: &KeyAddArgs, request: &KeyRequest) -> Result<KeyRequestApproval> {
    let approvals = approvals::read(&args.approval, |signed| {
        signed.approval.plan.0 == request.hash()
    })?;

    let chain = manifest_chain(&args.socket)?;
    let given = Vec::from_iter(
        args.plan
            .iter()
            .chain(&args.transcript)
            .map(PathBuf::as_path),
    );
    let mut records = records::fetch(&args.socket, &chain, &given)?;
    let kept = records.ceremonies.swap_remove(current_set_position(&chain));

    let transcript = match &args.transcript {
        Some(file) => documents::read_text(file)?,
        None => kept.transcript.ok_or(KeyAddError::NoRecord("transcript"))?,
    };
    let plan = match &args.plan {
        Some(file) => PlanFile::read(file)?.matching_transcript(&transcript).text,
        None => kept.plan.ok_or(KeyAddError::NoRecord("plan"))?,
    };
    Ok(KeyRequestApproval {
        plan,
        transcript,
        approvals: approvals.into_iter().map(|(_, signed)| signed).collect(),
    })
}

fn write_request(args: &WriteKeyRequestArgs) -> Result {
    let key = args.wanted.read_key()?;
    let chain = manifest_chain(&args.socket)?;
    let authority = AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes());
    let request = args.wanted.to_request(&key, authority, &args.name)?;

    let text = request.to_text();
    parse_request(&args.out, &text)?;
    let plan = current_set_plan::fetch(&args.socket, &chain)?;
    files::create(&args.out, text.as_bytes(), FileVisibility::Public)?;

    // An approver may be far from the D-TA, and signs as one of the people whom this plan names.
    if let Some(plan) = plan.filter(|plan| plan.approval.is_some()) {
        let path = plan_beside(&args.out);
        files::replace(&path, plan.text.as_bytes(), FileVisibility::Public)?;
        if !is_json() {
            eprintln!("written: {}, which approvers need too", path.display());
        }
    }

    if is_json() {
        return print_json(&serde_json::json!({
            "keyid": key.keyid(),
            "order": args.out,
            "sha256": hex::encode(request.hash()),
        }));
    }

    print!("{}", format_with_dates(&request));
    eprintln!("written: {}", args.out.display());
    Ok(())
}

/// Parses a key request, signed or not.
fn parse_request(path: &Path, text: &str) -> Result<KeyRequest, KeyAddError> {
    if let Ok(request) = KeyRequest::parse(text.as_bytes()) {
        return Ok(request);
    }
    SignedKeyRequest::parse(text.as_bytes())
        .map(|signed| signed.request)
        .map_err(|source| KeyAddError::InvalidRequest {
            path: path.to_owned(),
            source,
        })
}

#[derive(Debug, Error)]
enum KeyAddError {
    #[error("an operator cannot add a key alone: the customer or the approvers must authorise it")]
    Unauthorised,
    #[error("{}", path.display())]
    InvalidRequest {
        path: PathBuf,
        source: KeyRequestError,
    },
    #[error("the key request is not for the key in {}", .0.display())]
    OtherKey(PathBuf),
    #[error("the D-TA's records lack the {0} of the latest ceremony")]
    NoRecord(&'static str),
}

impl From<KeyAddError> for Error {
    fn from(error: KeyAddError) -> Self {
        let remedy = match &error {
            KeyAddError::Unauthorised => {
                "have the customer run `dta request sign-key`, and pass the resulting file with --signed-by. \
                 Alternatively, write a key request with `dta customer key order`, have it approved, and pass \
                 --order and --approval"
            }
            KeyAddError::InvalidRequest { source, .. } => source.remedy(),
            KeyAddError::OtherKey(_) => "ask the customer which of the two keys is correct",
            KeyAddError::NoRecord(_) => {
                "pass --plan and --transcript once, and the D-TA keeps them. If they are lost, reshare"
            }
        };
        Self::new(ExitKind::Refused, error).remedy_is(remedy)
    }
}
