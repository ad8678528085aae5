//! `dta customer accept`: registers a login as a customer, and prints the answer to its request.

use std::path::{Path, PathBuf};

use base::error::{conflict, refused};
use base::text::{LONGEST_FILE, blocks};
use base::{Result, files};
use ceremony::cli::socket::SocketArgs;
use ceremony::terminal::screens::{print_hash, print_wrapped};
use ceremony::terminal::{console, print_json};
use control::operator::{CustomerListReply, CustomerReport, Op};
use quorum::Version1;
use state::{CustomerId, Operation, Policy};
use wire::api::{Role, Suite};

use super::steps;
use crate::install::site::Site;
use crate::registration::{Answer, Request};

const ROLES: [Role; 4] = [Role::Enrol, Role::Permit, Role::ServerShare, Role::Revoke];

/// Show what a login asks for, register it as a customer, and print the answer for it.
///
/// The answer holds no secret. Run again, the command changes nothing and prints the same answer.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta customer accept login.request > east.answer")]
pub(crate) struct AcceptArgs {
    /// The text of `dta login request`. It may be a whole mail.
    #[arg(value_name = "FILE")]
    request: PathBuf,
    /// The customer's name at this D-TA [default: the name in the request].
    #[arg(long)]
    name: Option<CustomerId>,
    /// The certificate of the proxy's private CA, for the answer [default: the one that setup has made, if any].
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Register the customer without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    socket: SocketArgs,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) fn accept(args: &AcceptArgs) -> Result {
    console::stand_aside();
    let request = steps::read(&args.request, Request::from_armour)?;
    let site = Site::behind(&args.socket.socket);
    let ca = args.ca_file.clone().or_else(|| site.as_ref()?.own_ca());
    let ca = ca.as_deref().map(certificates).transpose()?;
    let report = register(args, &request, site.as_ref())?;
    let answer = Answer {
        v: Version1,
        request: request.hash(),
        pins: report.customer_toml,
        ca,
        trial: site.is_some_and(|site| site.is_trial()),
    };
    if args.json {
        return print_json(&serde_json::json!({
            "customer": report.name,
            "answer": answer.to_armour(),
            "sha256": answer.hash(),
        }));
    }
    print!("{}", answer.to_armour());
    print_wrapped(
        "",
        "Send this answer to the login's operator, and read its words to them on the phone:",
    );
    print_hash("sha256", &answer.hash().0);
    Ok(())
}

fn register(args: &AcceptArgs, request: &Request, site: Option<&Site>) -> Result<CustomerReport> {
    let (socket, key) = (&args.socket, request.signing_key()?);
    let name = args.name.as_ref().unwrap_or(&request.customer).to_string();
    let has_key = |customer: &CustomerReport| {
        let mut keys = customer.signing_keys.iter();
        keys.any(|one| one.keyid == key.keyid() && !one.revoked)
    };
    let all = socket
        .call::<CustomerListReply>(Op::CustomerList {})?
        .customers;
    let earlier = all.iter().find(|customer| has_key(customer));
    let name = earlier.map_or(name, |customer| customer.name.clone());
    if earlier.is_some() {
        let report: CustomerReport = socket.call(Op::CustomerShow { name: name.clone() })?;
        // With the default policy, an earlier run was stopped halfway. Any other one is the operator's.
        if report.policy != Some(Policy::default()) {
            console::say(&format!("This login is the customer {name} already."));
            return Ok(report);
        }
    } else if all.iter().any(|customer| customer.name == name) {
        return Err(conflict(format!("another customer is called {name}"))
            .remedy_is("choose a name for this one with --name"));
    }

    describe(request, &name)?;
    let question = "Has the login's operator read the same words to you, and do you accept?";
    steps::confirm(args.yes, question, "ask them for the request again")?;
    if earlier.is_none() {
        socket.call::<CustomerReport>(Op::CustomerAdd {
            name: name.clone(),
            key_pem: key.to_pem(),
            suite: Suite::Ro,
            roles: ROLES.to_vec(),
            lift_key_pem: None,
        })?;
    }
    let policy = Policy {
        permit_window_days: request.permit_window_days,
        require_sealed: Operation::ALL.into(),
        ..Policy::default()
    };
    let name = || name.clone();
    socket.call::<CustomerReport>(Op::PolicySet {
        name: name(),
        policy,
    })?;
    console::say(&format!("The customer {} is registered.", name()));
    // No earlier backup has the new master key. The answer is due whether or not this one succeeds.
    if site.is_none_or(|site| steps::back_up(site).is_err()) {
        print_wrapped("", "Make a backup now, with `dta backup --out FILE`.");
    }
    socket.call(Op::CustomerShow { name: name() })
}

fn describe(request: &Request, name: &str) -> Result {
    let (issuer, days) = (request.issuer.as_str(), request.permit_window_days.days());
    print_wrapped(
        "",
        &format!("The login at {issuer} asks to become a customer."),
    );
    let roles = ROLES.map(|role| role.to_string()).join(", ");
    for (label, text) in [
        ("name", name.to_owned()),
        ("signing key", request.signing_key()?.keyid()),
        ("roles", roles),
        ("permits", format!("for up to {days} days, today included")),
        ("replies", "always sealed to the caller".to_owned()),
    ] {
        print_wrapped(&format!("  {label:<13}"), &text);
    }
    print_hash("sha256", &request.hash().0);
    Ok(())
}

/// Only the certificates, since the file may hold a private key too.
fn certificates(file: &Path) -> Result<String> {
    let all = blocks(&files::read_text(file, LONGEST_FILE)?);
    let all = all.iter().filter(|block| block.label == "CERTIFICATE");
    match String::from_iter(all.map(|block| block.to_pem().to_string())) {
        pem if pem.is_empty() => Err(refused(format!("{} holds no certificate", file.display()))
            .remedy_is("pass the CA's certificate in PEM")),
        pem => Ok(pem),
    }
}
