//! `dta customer accept`: registers a login as a customer, and prints the answer to its request.

use std::path::PathBuf;

use base::Result;
use base::error::conflict;
use ceremony::cli::socket::SocketArgs;
use ceremony::terminal::screens::{print_hash, print_wrapped};
use ceremony::terminal::{console, print_json};
use control::operator::{CustomerListReply, CustomerReport, Op, SigningKeyReport};
use quorum::Version1;
use state::{CustomerId, Operation, Policy};
use wire::api::{Role, Suite};

use super::steps;
use crate::install::certificate::{certificates_in, has_unknown_issuer};
use crate::install::site::Site;
use crate::registration::{Answer, Request};

const ROLES: [Role; 4] = [Role::Enrol, Role::Permit, Role::ServerShare, Role::Revoke];

/// Show what a login asks for, register it as a customer, and print the answer for it.
///
/// The answer holds no secret. Run again, the command prints the same answer. It changes nothing then, unless the
/// customer has the default policy: it takes that for a run that was stopped halfway, and asks again.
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
    let chain = site.as_ref().and_then(Site::chain);
    if chain.is_some_and(|chain| has_unknown_issuer(&chain, ca.as_deref()).unwrap_or(false)) {
        print_wrapped(
            "warning: ",
            "the login would not trust the proxy's certificate. If that is from a private CA, pass the CA's \
             certificate with --ca-file.",
        );
    }
    let ca = ca.as_deref().map(certificates_in).transpose()?;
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
    if let Some(CustomerReport { name: owner, .. }) = earlier {
        let report: CustomerReport = socket.call(Op::CustomerShow {
            name: owner.clone(),
        })?;
        if *owner != name {
            return Err(conflict(format!(
                "this request's key belongs to the customer {owner}"
            ))
            .remedy_is(format!("if that is this login, pass --name {owner}")));
        }
        // With the default policy and these roles, an earlier run was stopped halfway. All else is the operator's.
        let has_roles = |key: &SigningKeyReport| ROLES.iter().all(|role| key.roles.contains(role));
        if report.policy != Some(Policy::default()) || !report.signing_keys.iter().all(has_roles) {
            console::say(&format!(
                "This login is the customer {name} already, and nothing is changed."
            ));
            return Ok(report);
        }
        print_wrapped(
            "note: ",
            &format!("The customer {name} exists with this key. Accepting changes its policy."),
        );
    } else if all.iter().any(|customer| customer.name == name) {
        return Err(conflict(format!("another customer is called {name}"))
            .remedy_is("choose a name for this one with --name"));
    }

    describe(request, &name)?;
    let question = "Has the login's operator read the same words to you, and do you accept?";
    steps::confirm(
        args.yes,
        question,
        "the same command asks again; if the words differ, ask for the request again",
    )?;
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
        steps::ask_for_backup();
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
