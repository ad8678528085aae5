//! `dta login request`: generates the login service's signing key, and the request for the operators of its D-TAs.

use std::path::PathBuf;

use base::Result;
use base::error::{conflict, failed, usage};
use cli_support::fingerprint::print_hash;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, ServerRole, VERIFIER_USER};
use login::settings::Origin;
use operator_protocol::armour::ArmourKind;
use quorum::FormatVersion1;
use state::{CustomerId, PermitWindow};
use wire::keys::{SignatureAlgorithm, SigningKey};

use super::ArmourOutput;
use super::answers::find_request;
use super::key_change_record::KeyChangeRecord;
use crate::facts;
use crate::login_selector::{LoginSelector, REQUEST_FILE};
use crate::registration::CustomerRegistrationRequest;
use crate::remove::leftovers::{self, SetupCommand};
use crate::setup::key_set::OLD_KEYS_FILE;
use crate::steps;
use crate::writing::write_public;
use client::failure;

/// Generate a login service's signing key, and print its registration request for the D-TAs.
///
/// Send the request to the operator of each D-TA. It contains no secrets. Running the command again prints the same
/// request.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta login request https://login.example > login.request\n  \
    dta login request --new-keys > login.request"
)]
pub struct LoginRequestArgs {
    /// The address at which people and applications will reach the login service. It can never change. You can omit it
    /// once the login service is set up.
    #[arg(value_name = "URL")]
    issuer: Option<Origin>,
    /// The login service's name at the D-TAs [default: its host name, with hyphens for dots].
    #[arg(long, value_name = "NAME")]
    customer: Option<CustomerId>,
    /// For how many days the login service may fetch time permits, today included. Seven days cover a D-TA that is down
    /// over a long weekend [default: 7].
    #[arg(long, value_name = "DAYS")]
    permit_days: Option<u32>,
    /// Request registration as a new customer, so that `dta login change` can replace all of the login service's keys.
    #[arg(long, conflicts_with = "issuer")]
    new_keys: bool,
    /// Write the request to this file, and not to standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    which: LoginSelector,
}

impl LoginRequestArgs {
    fn permit_window(&self, earlier: Option<PermitWindow>) -> Result<PermitWindow> {
        let given = self.permit_days.map(PermitWindow::new).transpose();
        let window = given.map_err(usage)?.or(earlier);
        Ok(window.unwrap_or(PermitWindow::FOR_NEW_CUSTOMERS))
    }
}

pub(super) fn request(args: &LoginRequestArgs) -> Result {
    terminal_io::redirect_to_stderr();
    let out = ArmourOutput::new(args.out.as_deref(), ArmourKind::LoginRequest)?;
    if args.new_keys {
        let request = request_new_keys(&args.which.for_change()?, args)?;
        return print_request(&request, &out, "`dta login change`");
    }

    let instance = args.which.for_request(args.issuer.as_ref())?;
    if instance.has_role(ServerRole::Authority) {
        return Err(conflict(format!(
            "a D-TA on this machine is called {}",
            instance.name
        ))
        .remedy_is("choose a different name for the login service with --instance"));
    }

    leftovers::ensure_none(&instance, SetupCommand::LoginRequest)?;

    let file = instance.etc(REQUEST_FILE);
    let is_set_up = instance.has_role(ServerRole::Verifier);
    let earlier = match find_request(&instance)? {
        None if is_set_up => Some(request_from_config(&instance, args)?),
        found => found,
    };

    let issuer = (args.issuer.clone()).or(earlier.as_ref().map(|it| it.issuer.clone()));
    let issuer = issuer.ok_or_else(|| {
        usage("the login service's address is missing")
            .remedy_is("specify the address, for example https://login.example")
    })?;
    let customer = match (&args.customer, &earlier) {
        (Some(customer), _) => customer.clone(),
        (None, Some(earlier)) => earlier.customer.clone(),
        (None, None) => default_customer_name(&issuer)?,
    };
    ensure_not_machine_customer(&customer)?;

    let window = earlier.as_ref().map(|it| it.permit_window_days);
    let request = CustomerRegistrationRequest {
        v: FormatVersion1,
        customer,
        issuer,
        permit_window_days: args.permit_window(window)?,
        key: match is_set_up {
            true => key_in_use(&load_pins(&instance)?)?,
            false => load_or_generate_key(&instance)?.verifying_key().to_pem(),
        },
    };

    // A login that is set up may have replaced its signing key since, and may ask for another number of days.
    let earlier = earlier.map(|earlier| match is_set_up {
        true => CustomerRegistrationRequest {
            key: request.key.clone(),
            permit_window_days: request.permit_window_days,
            ..earlier
        },
        false => earlier,
    });
    if let Some(earlier) = earlier.filter(|earlier| *earlier != request) {
        let issuer = earlier.issuer.as_str();
        let customer = &earlier.customer;
        let days = earlier.permit_window_days.days();
        let what = format!(
            "this login service has already created a different request, for {issuer} as {customer}, with --permit-days {days}"
        );
        return Err(conflict(what).remedy_is(match is_set_up {
            true => {
                "for a second login service on this machine, pass another --instance".to_owned()
            }
            false => format!("to discard that request, remove {}", file.display()),
        }));
    }

    write_public(&file, request.to_armour())?;

    let next = match is_set_up {
        true => "`dta login change`, unless you are only raising --permit-days",
        false => "`dta login start`",
    };
    print_request(&request, &out, next)
}

/// The request of a login that is to become a new customer. An earlier run may have made it.
fn request_new_keys(
    instance: &Instance,
    args: &LoginRequestArgs,
) -> Result<CustomerRegistrationRequest> {
    let last = KeyChangeRecord::read(instance)?;
    if facts::exists(&instance.etc(OLD_KEYS_FILE))?
        && let Some(last) = &last
        && last.is_in_force(instance)?
    {
        return Err(conflict("the last key rotation is not finished")
            .remedy_is("finish it with `dta login change`, and then run this command again"));
    }

    let is_as_asked = |request: &CustomerRegistrationRequest| {
        args.customer
            .as_ref()
            .is_none_or(|name| *name == request.customer)
            && args
                .permit_days
                .is_none_or(|days| days == request.permit_window_days.days())
    };

    let number_in_use = KeyChangeRecord::key_number(&facts::verifier_config(instance)?);
    // A D-TA may have accepted the last request, so its number is never used again.
    let number = number_in_use
        .max(last.as_ref().map_or(1, |last| last.number))
        .saturating_add(1);

    if let Some(last) = last
        && last.is_pending(instance)?
        && is_as_asked(&last.request)
        && !last.may_be_stolen(steps::login_status(instance).as_ref())
    {
        print_wrapped("note: ", &last.key_age_note(instance));
        return Ok(last.request);
    }

    let in_use = find_request(instance)?.map_or_else(|| request_from_config(instance, args), Ok)?;
    let customer = match &args.customer {
        Some(customer) => customer.clone(),
        None => next_customer_name(&in_use.customer, number_in_use, number)?,
    };
    ensure_not_machine_customer(&customer)?;
    let permit_window_days = args.permit_window(Some(in_use.permit_window_days))?;

    let key = SigningKey::generate(SignatureAlgorithm::Ed25519).map_err(failed)?;
    let request = CustomerRegistrationRequest {
        customer,
        key: key.verifying_key().to_pem(),
        permit_window_days,
        ..in_use
    };
    Ok(KeyChangeRecord::create(instance, number, request, &key)?.request)
}

/// `login-example-2` after `login-example`, and then `login-example-3`.
fn next_customer_name(in_use: &CustomerId, number_in_use: u32, number: u32) -> Result<CustomerId> {
    let ending = format!("-{number_in_use}");
    let stem = in_use
        .as_str()
        .strip_suffix(&ending)
        .unwrap_or(in_use.as_str());
    let name = format!("{stem}-{number}").parse();
    name.map_err(|error| usage(error).remedy_is("choose a customer name with --customer"))
}

fn ensure_not_machine_customer(customer: &CustomerId) -> Result {
    if customer.as_str().ends_with(mpin::pass::CUSTOMER_SUFFIX) {
        return Err(usage(format!(
            "the name {customer} is reserved for machine credentials"
        ))
        .remedy_is("choose a different name with --customer"));
    }
    Ok(())
}

/// Prints the request with its fingerprint. `next` names the command that takes the answers.
fn print_request(
    request: &CustomerRegistrationRequest,
    out: &ArmourOutput<'_>,
    next: &str,
) -> Result {
    let text = request.to_armour();
    out.write(&text)?;
    if is_json() {
        let hash = request.hash();
        return print_json(&serde_json::json!({ "request": text, "sha256": hash }));
    }

    print_wrapped(
        "",
        "Send this request to the operator of each D-TA, and confirm its fingerprint with them by phone:",
    );
    print_hash("sha256", &request.hash().0);
    print_wrapped(
        "Next: ",
        &format!(
            "each operator runs `dta customer accept FILE`. Pass their answer files to {next}."
        ),
    );
    Ok(())
}

fn default_customer_name(issuer: &Origin) -> Result<CustomerId> {
    let name = issuer.host().replace('.', "-").parse();
    name.map_err(|error| usage(error).remedy_is("choose a customer name with --customer"))
}

/// Reconstructs the request of a login service that `dta setup` has set up without one.
fn request_from_config(
    instance: &Instance,
    args: &LoginRequestArgs,
) -> Result<CustomerRegistrationRequest> {
    let issuer = facts::verifier_config(instance)?.issuer;
    let pins = load_pins(instance)?;
    let pinned = pins
        .dtas
        .iter()
        .find_map(|dta| dta.customer.as_ref()?.parse().ok());

    Ok(CustomerRegistrationRequest {
        v: FormatVersion1,
        customer: args
            .customer
            .clone()
            .or(pinned)
            .map_or_else(|| default_customer_name(&issuer), Ok)?,
        issuer,
        key: key_in_use(&pins)?,
        permit_window_days: args.permit_window(None)?,
    })
}

fn load_pins(instance: &Instance) -> Result<client::Config> {
    facts::pins(&facts::verifier_config(instance)?.customer)
}

fn key_in_use(pins: &client::Config) -> Result<String> {
    let key = pins
        .key
        .as_ref()
        .ok_or_else(|| failed("customer.toml does not set `key_file`"))?;
    Ok(key.verifying_key().to_pem())
}

/// Generates the signing key unless an earlier run has done so, and returns it.
fn load_or_generate_key(instance: &Instance) -> Result<SigningKey> {
    let directory = instance.config_dir();
    std::fs::create_dir_all(&directory)
        .map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;

    let new = SigningKey::generate(SignatureAlgorithm::Ed25519).and_then(|key| key.to_pem());
    instance.write_secret(
        "customer.key",
        new.map_err(failed)?.as_bytes(),
        VERIFIER_USER,
    )?;
    client::config::read_signing_key(&instance.etc("customer.key"))
        .map_err(failure::from_config_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestMachine, signing_key};

    fn run(machine: &TestMachine, line: &str) -> Result {
        request(&machine.args(line))
    }

    #[test]
    fn a_repeated_request_keeps_its_key_and_cannot_ask_for_something_else() {
        let machine = TestMachine::new();
        run(&machine, "https://login.example --out ~/first").unwrap();
        run(&machine, "--out ~/second").unwrap();
        assert_eq!(machine.read("first"), machine.read("second"));

        for line in [
            "https://other.example",
            "--customer other",
            "--permit-days 2",
        ] {
            machine.assert_refuses("has already created a different request", || {
                run(&machine, line)
            });
        }
    }

    #[test]
    fn no_key_is_generated_among_the_files_of_a_d_ta_or_of_an_earlier_service() {
        for (file, refusal) in [
            (
                "etc/dta/login/authority.toml",
                "a D-TA on this machine is called login",
            ),
            ("var/lib/dta-login/login/login.db", "has left files here"),
        ] {
            let machine = TestMachine::new();
            machine.write(file, "");
            machine.assert_refuses(refusal, || run(&machine, "https://login.example"));
        }
    }

    #[test]
    fn no_key_is_requested_for_a_customer_whose_server_share_is_public() {
        let flag = format!("--customer shop{}", mpin::pass::CUSTOMER_SUFFIX);
        for (machine, line) in [
            (TestMachine::new(), format!("https://login.example {flag}")),
            (
                TestMachine::with_login_files(),
                format!("--new-keys {flag}"),
            ),
        ] {
            machine.assert_refuses("is reserved for machine credentials", || {
                run(&machine, &line)
            });
        }
    }

    #[test]
    fn a_pending_key_is_kept_and_an_unfinished_rotation_is_not_overtaken() {
        let machine = TestMachine::with_login_files();
        run(&machine, "--new-keys --out ~/first").unwrap();
        run(&machine, "--new-keys --out ~/second").unwrap();
        assert_eq!(machine.read("first"), machine.read("second"));

        let login = machine.instance("login");
        let key = signing_key();
        KeyChangeRecord::create(&login, 2, machine.request(&key), &key).unwrap();
        machine.write(login.etc("customer.key"), key.to_pem().unwrap());
        machine.write(login.etc(OLD_KEYS_FILE), "");
        machine.assert_refuses("the last key rotation is not finished", || {
            run(&machine, "--new-keys")
        });
    }
}
