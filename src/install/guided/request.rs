//! `dta login request`: makes the login's signing key, and the text for the operators of its D-TAs.

use base::Result;
use base::error::{conflict, failed, usage};
use base::files::{self, Privacy};
use ceremony::terminal::screens::{print_hash, print_wrapped};
use ceremony::terminal::{console, print_json};
use login::settings::Origin;
use quorum::Version1;
use state::{CustomerId, PermitWindow};
use wire::keys::{Algorithm, SigningKey};

use super::steps;
use crate::install::questions::{PlaceArgs, name};
use crate::install::site::{LOGIN_USERS, Site, VERIFIER};
use crate::registration::Request;
use crate::request::failure;

/// Where the request stays for `dta login start`, beside the key.
pub(super) const REQUEST_FILE: &str = "request.txt";

/// Make a login's signing key, and print the text that asks D-TAs to serve it.
///
/// Send the text to the operator of each D-TA. It holds no secret. Run again, the command prints the same text.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta login request https://login.example > login.request")]
pub(crate) struct RequestArgs {
    /// The address at which people and applications will reach the login. It can never change.
    #[arg(value_name = "URL")]
    issuer: Origin,
    /// The login's name at the D-TAs [default: its host name, with hyphens for dots].
    #[arg(long, value_name = "NAME")]
    customer: Option<CustomerId>,
    /// For how many days the login may fetch permits, today included. Three days cover any one-day outage of a D-TA.
    #[arg(long, value_name = "DAYS", default_value_t = 3)]
    permit_days: u32,
    /// The login's name on this machine.
    #[arg(long, default_value = "login", value_parser = name)]
    name: String,
    #[command(flatten)]
    place: PlaceArgs,
}

pub(super) fn request(args: &RequestArgs) -> Result {
    console::stand_aside();
    let site = args.place.site(&args.name, &LOGIN_USERS)?;
    if site.etc("authority.toml").exists() {
        return Err(
            conflict(format!("a D-TA on this machine is called {}", site.name))
                .remedy_is("give the login another --name"),
        );
    }
    let customer = match &args.customer {
        Some(customer) => customer.clone(),
        None => (args.issuer.host().replace('.', "-").parse())
            .map_err(|error| usage(error).remedy_is("choose one with --customer"))?,
    };
    if customer.as_str().ends_with(mpin::pass::CUSTOMER_SUFFIX) {
        return Err(usage(format!("the name {customer} is kept for machines"))
            .remedy_is("choose another with --customer"));
    }
    let permit_window_days = PermitWindow::new(args.permit_days).map_err(usage)?;
    let (file, is_set_up) = (site.etc(REQUEST_FILE), site.etc("verifier.toml").exists());
    if is_set_up && !file.exists() {
        return Err(conflict(format!(
            "{} holds a login already",
            site.place("etc/dta").display()
        ))
        .remedy_is("for a second login on this machine, pass another --name"));
    }
    let request = Request {
        v: Version1,
        customer,
        issuer: args.issuer.clone(),
        key: signing_key(&site)?.verifying_key().to_pem(),
        permit_window_days,
    };
    if !file.exists() {
        files::create(&file, request.to_armour().as_bytes(), Privacy::Public)?;
    }
    let earlier = steps::read(&file, Request::from_armour)?;
    if earlier != request {
        let (issuer, customer) = (earlier.issuer.as_str(), &earlier.customer);
        let days = earlier.permit_window_days.days();
        let what = format!(
            "this login has made another request, for {issuer} as {customer}, with --permit-days {days}"
        );
        return Err(conflict(what).remedy_is(match is_set_up {
            true => "for a second login on this machine, pass another --name".to_owned(),
            false => format!("to give that one up, remove {}", file.display()),
        }));
    }
    if args.place.json {
        let (text, hash) = (request.to_armour(), request.hash());
        return print_json(&serde_json::json!({ "request": text, "sha256": hash }));
    }
    print!("{}", request.to_armour());
    print_wrapped(
        "",
        "Send this request to the operator of each D-TA, and read its words to them on the phone:",
    );
    print_hash("sha256", &request.hash().0);
    print_wrapped(
        "Next: ",
        "each operator runs `dta customer accept FILE`. Pass their answers to `dta login start`.",
    );
    Ok(())
}

/// An earlier run may have made it.
fn signing_key(site: &Site) -> Result<SigningKey> {
    let directory = site.place("etc/dta");
    std::fs::create_dir_all(&directory)
        .map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
    let new = SigningKey::generate(Algorithm::Ed25519).and_then(|key| key.to_pem());
    site.secret("customer.key", new.map_err(failed)?.as_bytes(), VERIFIER)?;
    client::config::read_signing_key(&site.etc("customer.key")).map_err(failure::config)
}
