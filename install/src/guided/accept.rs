//! `dta customer accept`: registers a login as a customer, and prints the answer to its request.

use std::path::PathBuf;

use base::Result;
use base::error::conflict;
use base::time::unix_seconds;
use cli_support::confirmation::{Question, confirm};
use cli_support::fingerprint::print_hash;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, ServerRole};
use operator_protocol::armour::ArmourKind;
use operator_protocol::operator::{CustomerListReply, CustomerReport, OperatorOp};
use quorum::FormatVersion1;
use state::{CustomerId, CustomerPolicy, PermitWindow, PolicyOperation};
use wire::api::{CustomerStatus, KeyRole, Suite};

use super::ArmourOutput;
use crate::backup::{back_up_change, back_up_new_key};
use crate::certificate::{
    TlsListenerConfig, is_trusted, proxy_ca, read_ca_pem, record_ca, recorded_ca,
};
use crate::registration::{CustomerRegistrationRequest, RegistrationAnswer};
use crate::writing::write_public;

const ROLES: [KeyRole; 4] = [
    KeyRole::Enrol,
    KeyRole::Permit,
    KeyRole::ServerShare,
    KeyRole::Revoke,
];

/// Review a login service's registration request, register it as a customer, and print an answer file to send to its
/// operator.
///
/// The answer file contains no secrets. Running the command again prints the same answer. If the request differs from
/// the current registration, the command shows the difference and asks for confirmation.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta customer accept login.request > east.answer")]
pub struct CustomerAcceptArgs {
    /// A file with the output of `dta login request`. It may be a complete email.
    #[arg(value_name = "FILE")]
    request: PathBuf,
    /// The customer's name at this D-TA [default: the name in the request].
    #[arg(long)]
    name: Option<CustomerId>,
    /// The certificate of the proxy's private CA. It is included in the answer file, so that the login service trusts
    /// the proxy [default: the D-TA's ca.pem, if it has one].
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Write the D-TA's answer to this file instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Accept the request without asking, even if it changes the current registration.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub fn accept(args: &CustomerAcceptArgs) -> Result {
    terminal_io::redirect_to_stderr();
    let out = ArmourOutput::new(args.out.as_deref(), ArmourKind::LoginAnswer)?;
    let request = CustomerRegistrationRequest::read(&args.request)?;
    let instance = args.socket.instance()?;

    // The answer warns the customer of a trial, so an unreadable hsm.toml must not pass for a real HSM's.
    let is_trial = match &instance {
        Some(instance) => instance.active_hsm_instance()?.is_trial(),
        None => false,
    };

    let ca = (args.ca_file.clone()).or_else(|| instance.as_ref().and_then(proxy_ca));
    let pem = ca.as_deref().map(read_ca_pem).transpose()?;
    let chain = instance
        .as_ref()
        .and_then(|it| TlsListenerConfig::find_chain(&it.config_dir(), ServerRole::Proxy));
    let is_known = chain.is_none_or(|chain| is_trusted(&chain, ca.as_deref()).unwrap_or(false));
    if !is_known {
        print_wrapped(
            "warning: ",
            "the login service would not trust the proxy's certificate. If the certificate is from a private CA, \
             pass the CA's certificate with --ca-file.",
        );
    }

    // A failure may follow a change.
    let report = register(args, &request, instance.as_ref())
        .inspect_err(|_| back_up_change(&args.socket, false))?;
    back_up_new_key(&args.socket, "run the same command again")?;

    if let (Some(instance), Some(file)) = (&instance, ca)
        && is_known
        && recorded_ca(instance).is_none()
    {
        // An operator who is not root cannot record it, and passes it again next time.
        let _ = record_ca(instance, &file);
    }

    let answer = RegistrationAnswer {
        v: FormatVersion1,
        request: request.hash(),
        pins: report.customer_toml,
        ca: pem,
        trial: is_trial,
    };

    out.write(&answer.to_armour())?;
    if is_json() {
        return print_json(&serde_json::json!({
            "customer": report.name,
            "answer": answer.to_armour(),
            "sha256": answer.hash(),
        }));
    }

    print_wrapped(
        "",
        "Send this answer to the login service's operator, and confirm its fingerprint with them by phone:",
    );
    print_hash("sha256", &answer.hash().0);
    Ok(())
}

/// Returns the customer once all that the request asks for is in force.
fn register(
    args: &CustomerAcceptArgs,
    request: &CustomerRegistrationRequest,
    instance: Option<&Instance>,
) -> Result<CustomerReport> {
    let socket = &args.socket;
    let key = request.signing_key()?;
    let name = args.name.as_ref().unwrap_or(&request.customer).to_string();
    let show = || socket.call::<CustomerReport>(OperatorOp::CustomerShow { name: name.clone() });

    // The registry has no place for the login's address, so a copy of the accepted request remembers it.
    let copy = instance.map(|instance| request_file(instance, &name));
    let accepted = accepted_request(instance, &name);

    let CustomerListReply { customers } = socket.call(OperatorOp::CustomerList {})?;
    let is_new = !is_registered(&customers, &name, &key.keyid())?;
    let customer = (!is_new).then(show).transpose()?;
    let others = other_keys(customer.as_ref(), &key.keyid());
    let in_force = customer.map(|customer| serving_policy(customer, &key.keyid()));
    let in_force = in_force.transpose()?;

    let changes_policy = in_force
        .as_ref()
        .is_none_or(|policy| *policy != apply_request(request, policy.clone()));
    if !changes_policy && accepted.as_ref() == Some(request) {
        terminal_io::print_line(&format!(
            "{name} is already registered for this login service. Nothing was changed."
        ));
        // The first sender of this request may have been somebody else, who had added its public key to their own
        // customer.
        warn_of_other_keys(&others, &name);
        return show();
    }

    // New keys make a new customer, which keeps the old one's limits. A run that stopped after it added the customer
    // has left it with the policy that every new customer gets.
    let default = CustomerPolicy {
        permit_window_days: PermitWindow::FOR_NEW_CUSTOMERS,
        ..CustomerPolicy::default()
    };
    let mut inherited = None;
    if in_force.as_ref().is_none_or(|policy| *policy == default)
        && let Some(old) = find_predecessor(&customers, &name, request, instance)
    {
        let report: CustomerReport = socket.call(OperatorOp::CustomerShow {
            name: old.to_owned(),
        })?;
        let policy = apply_request(request, report.policy.unwrap_or_default());
        if policy != apply_request(request, default.clone()) {
            inherited = Some((old, policy));
        }
    }

    let predecessor = inherited.as_ref().map(|(old, _)| *old);
    print_request(
        request,
        &name,
        accepted.as_ref(),
        in_force.as_ref(),
        predecessor,
    )?;
    warn_of_other_keys(&others, &name);

    confirm(
        args.yes,
        Question::AcceptCustomer,
        "run the same command to try again; if the fingerprints differ, ask for the request again",
    )?;

    if is_new {
        socket.call::<CustomerReport>(OperatorOp::CustomerAdd {
            name: name.clone(),
            key_pem: key.to_pem(),
            suite: Suite::Ro,
            roles: ROLES.to_vec(),
            lift_key_pem: None,
        })?;
    }

    // Another operator may have changed the customer while the question was open.
    let policy = serving_policy(show()?, &key.keyid())?;
    let granted = match inherited {
        Some((_, inherited)) if policy == default => inherited,
        _ => apply_request(request, policy.clone()),
    };
    if granted != policy {
        let customer = socket.call(OperatorOp::PolicySet {
            name: name.clone(),
            policy: granted,
        })?;
        // An inherited policy may forbid an operation.
        serving_policy(customer, &key.keyid())?;
    }
    terminal_io::print_line(&format!("The customer {name} is registered."));

    // The answer is due whether or not the copy succeeds.
    if let Some(file) = &copy
        && let Err(error) = write_public(file, request.to_armour())
    {
        let warning =
            format!("cannot save the request for comparison with later requests: {error}");
        print_wrapped("warning: ", &warning);
    }

    // No earlier backup has the new master key, or the new policy. The caller adds them to a backup folder.
    if changes_policy && instance.is_none() {
        print_wrapped("", "Create a backup now, with `dta backup --out FILE`.");
    }
    show()
}

fn request_file(instance: &Instance, name: &str) -> PathBuf {
    instance.etc(&format!("{name}.request"))
}

fn accepted_request(
    instance: Option<&Instance>,
    name: &str,
) -> Option<CustomerRegistrationRequest> {
    let file = request_file(instance?, name);
    CustomerRegistrationRequest::read(&file).ok()
}

/// The latest other customer of the request's login service. It has the same address, or the same name up to the number
/// that new keys append.
fn find_predecessor<'a>(
    customers: &'a [CustomerReport],
    name: &str,
    request: &CustomerRegistrationRequest,
    instance: Option<&Instance>,
) -> Option<&'a str> {
    fn split_number(name: &str) -> (&str, u32) {
        (name.rsplit_once('-'))
            .and_then(|(stem, number)| Some((stem, number.parse().ok()?)))
            .unwrap_or((name, 0))
    }

    let (stem, number) = split_number(request.customer.as_str());
    let is_earlier = |other: &&str| {
        let (other_stem, other_number) = split_number(other);
        let is_continued =
            (other_stem == stem && other_number < number) || (*other == stem && number > 0);
        is_continued
            || accepted_request(instance, other).is_some_and(|it| it.issuer == request.issuer)
    };
    (customers.iter().map(|one| one.name.as_str()))
        .filter(|other| *other != name)
        .filter(is_earlier)
        .max_by_key(|other| split_number(other).1)
}

/// Whether the customer `name` exists. Refuses a name or a key that belongs to another customer.
fn is_registered(customers: &[CustomerReport], name: &str, keyid: &str) -> Result<bool> {
    let has_key = |one: &&CustomerReport| one.signing_keys.iter().any(|key| key.keyid == keyid);
    match customers.iter().find(has_key) {
        Some(owner) if owner.name == name => Ok(true),
        Some(CustomerReport { name: owner, .. }) => Err(conflict(format!(
            "this request's key belongs to the customer {owner}"
        ))
        .remedy_is(format!(
            "if that customer is this login service, pass --name {owner}"
        ))),
        None if customers.iter().any(|one| one.name == name) => Err(conflict(format!(
            "a customer named {name} already exists, and has a different signing key"
        ))
        .remedy_is("choose a different name for the new customer with --name")),
        None => Ok(false),
    }
}

/// The ids of the customer's other keys, revoked ones too. Any customer can add any public key to itself, and a report
/// does not say which key came first.
fn other_keys(customer: Option<&CustomerReport>, keyid: &str) -> Vec<String> {
    let keys = customer.iter().flat_map(|one| &one.signing_keys);
    let ids = keys.map(|key| key.keyid.clone());
    ids.filter(|id| id != keyid).collect()
}

fn warn_of_other_keys(others: &[String], name: &str) {
    if !others.is_empty() {
        let warning = format!(
            "the customer {name} has other signing keys too. Anyone who has held one of them may have the \
             customer's server share. Send the answer file only if the login service's operator confirms that each \
             of these keys belongs to the login service: {}",
            others.join(", ")
        );
        print_wrapped("warning: ", &warning);
    }
}

/// The customer's policy, if the D-TA serves this key as a login needs it. A request lifts no block that an operator
/// has set.
fn serving_policy(customer: CustomerReport, keyid: &str) -> Result<CustomerPolicy> {
    const NEW_KEY: &str = "ask the login service's operator for a request with a new key, and accept that request under a different --name";
    let name = customer.name;
    let policy = customer.policy.unwrap_or_default();
    let now = unix_seconds();
    let key = customer.signing_keys.iter().find(|key| {
        key.keyid == keyid
            && !key.revoked
            && key.not_before.is_none_or(|from| from <= now)
            && key.not_after.is_none_or(|until| now < until)
    });

    let refusal = |what: String, remedy: &str| {
        Err(conflict(format!("{what}, so the request is refused")).remedy_is(remedy))
    };

    let Some(key) = key else {
        let what = format!("this key of the customer {name} is revoked or not valid now");
        return refusal(what, NEW_KEY);
    };
    if let Some(role) = ROLES.iter().find(|role| !key.roles.contains(role)) {
        let what = format!("this key of the customer {name} is missing the role {role}");
        return refusal(what, NEW_KEY);
    }

    if customer.status == CustomerStatus::Suspended {
        let remedy = format!("to serve it again, run `dta customer resume {name}`");
        return refusal(format!("the customer {name} is suspended"), &remedy);
    }
    if let Some(operation) = PolicyOperation::ALL
        .iter()
        .find(|one| !policy.allows(**one))
    {
        let what = format!("the policy of the customer {name} forbids {operation}");
        let remedy = format!(
            "to allow the operation, add it to `operations` with `dta customer policy set {name}`"
        );
        return refusal(what, &remedy);
    }

    Ok(policy)
}

/// `policy` with the settings that a request decides. All other settings are the operator's.
fn apply_request(request: &CustomerRegistrationRequest, policy: CustomerPolicy) -> CustomerPolicy {
    CustomerPolicy {
        permit_window_days: request.permit_window_days,
        require_sealed: PolicyOperation::ALL.into(),
        ..policy
    }
}

/// Shows all that the request asks for. Under each line that accepting would change, it shows what holds until then.
fn print_request(
    request: &CustomerRegistrationRequest,
    name: &str,
    accepted: Option<&CustomerRegistrationRequest>,
    in_force: Option<&CustomerPolicy>,
    predecessor: Option<&str>,
) -> Result {
    // No `..`, so that a new member of a request cannot be forgotten here.
    let CustomerRegistrationRequest {
        v: FormatVersion1,
        customer,
        issuer,
        key: _,
        permit_window_days,
    } = request;

    let issuer = issuer.as_str();
    let heading = match in_force {
        None => format!("The login service at {issuer} asks to become a customer."),
        Some(_) => format!(
            "The login service at {issuer} has sent a request with the key of the customer {name}."
        ),
    };
    print_wrapped("", &heading);

    let line = |label: &str, asked: &str, before: Option<&str>| {
        print_wrapped(&format!("  {label:<13}"), asked);
        if let Some(before) = before.filter(|before| *before != asked) {
            print_wrapped("    currently  ", before);
        }
    };
    let named = |proposed: &CustomerId| match proposed.as_str() == name {
        true => name.to_owned(),
        false => format!("{name}, although the request proposes {proposed}"),
    };
    let permits = |window: PermitWindow| match window.days() {
        1 => "for today only".to_owned(),
        days => format!("for up to {days} days, today included"),
    };

    if in_force.is_some() {
        let before = accepted.map_or("not on record", |earlier| earlier.issuer.as_str());
        line("address", issuer, Some(before));
    }

    let before = in_force.and(accepted).map(|one| named(&one.customer));
    line("name", &named(customer), before.as_deref());
    line("signing key", &request.signing_key()?.keyid(), None);
    line("roles", &ROLES.map(|it| it.to_string()).join(", "), None);

    let before = in_force.map(|policy| permits(policy.permit_window_days));
    line("permits", &permits(*permit_window_days), before.as_deref());

    let is_lax = in_force.is_some_and(|it| it.require_sealed != PolicyOperation::ALL.into());
    let before = is_lax.then_some("not always encrypted");
    line("replies", "always encrypted to the caller", before);
    if let Some(old) = predecessor {
        line(
            "policy",
            &format!("otherwise that of the customer {old}"),
            None,
        );
    }

    print_hash("sha256", &request.hash().0);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    use crate::testing::{TestMachine, assert_refused, signing_key};

    /// The customer `shop`, which is served under the signing key `one`.
    fn shop() -> Value {
        let key = json!({ "keyid": "one", "alg": "ed25519", "roles": ROLES, "revoked": false });
        json!({ "name": "shop", "status": "active", "keys": [], "signing_keys": [key], "policy": CustomerPolicy::default() })
    }

    #[test]
    fn a_request_gets_neither_the_name_nor_the_key_of_another_customer() {
        let customers = [serde_json::from_value(shop()).unwrap()];

        assert!(is_registered(&customers, "shop", "one").unwrap());
        assert!(!is_registered(&customers, "bank", "two").unwrap());
        assert_refused(
            is_registered(&customers, "shop", "two"),
            "has a different signing key",
        );
        assert_refused(
            is_registered(&customers, "bank", "one"),
            "belongs to the customer shop",
        );
    }

    #[test]
    fn the_predecessor_has_the_requests_address_or_an_earlier_form_of_its_name() {
        let machine = TestMachine::new();
        let east = machine.instance("east");
        let mut request = machine.request(&signing_key());
        let customers = ["bank-7", "renamed", "shop", "shop-2", "shop-9"].map(|name| {
            let mut customer = shop();
            customer["name"] = name.into();
            serde_json::from_value(customer).unwrap()
        });

        for (name, expected) in [
            ("shop-3", Some("shop-2")),
            ("shop-2", Some("shop")),
            ("bank-7-2", Some("bank-7")),
            ("bank", None),
        ] {
            request.customer = name.parse().unwrap();
            assert_eq!(
                find_predecessor(&customers, name, &request, Some(&east)),
                expected
            );
        }

        machine.write(request_file(&east, "renamed"), request.to_armour());
        let found = find_predecessor(&customers, "bank", &request, Some(&east));
        assert_eq!(found, Some("renamed"));
    }

    #[test]
    fn a_request_lifts_no_block_that_an_operator_has_set() {
        let policy = |customer| serving_policy(serde_json::from_value(customer).unwrap(), "one");
        policy(shop()).unwrap();

        for (pointer, member, value, refusal) in [
            (
                "/signing_keys/0",
                "revoked",
                json!(true),
                "is revoked or not valid now",
            ),
            (
                "/signing_keys/0",
                "not_after",
                json!(1),
                "is revoked or not valid now",
            ),
            (
                "/signing_keys/0",
                "not_before",
                json!(u64::MAX),
                "is revoked or not valid now",
            ),
            (
                "/signing_keys/0",
                "roles",
                json!(ROLES[1..]),
                "is missing the role",
            ),
            ("", "status", json!("suspended"), "is suspended"),
            ("/policy", "operations", json!(["time-permit"]), "forbids"),
        ] {
            let mut customer = shop();
            customer.pointer_mut(pointer).unwrap()[member] = value;
            assert_refused(policy(customer), refusal);
        }
    }
}
