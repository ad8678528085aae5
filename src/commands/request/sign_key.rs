//! `dta request sign-key`: a customer authorises a new key by signing a request with an existing one. Nothing is sent.

use std::path::PathBuf;

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Hex, Result};
use ceremony::cli::key_request::format_date;
use cli_support::output::{is_json, print_json};
use client::{Config, RequestRecord, RequestRecordStore};
use wire::key_request::SignedKeyRequest;

use super::{DtaSelectionArgs, failure};
use crate::customer_keys::KeyRequestArgs;

/// `dta request sign-key`
#[derive(Debug, clap::Args)]
pub(crate) struct SignKeyArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    #[command(flatten)]
    wanted: KeyRequestArgs,
    /// This customer's name at the D-TAs; by default the name in customer.toml.
    #[arg(long, value_name = "NAME")]
    customer: Option<String>,
    /// Write one file for each D-TA into this directory.
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

pub(super) fn run(args: &SignKeyArgs) -> Result {
    let config = Config::load(args.target.config()).map_err(failure::from_config_error)?;
    let signer = config.key.as_ref().ok_or_else(|| {
        let error = "customer.toml has no signing key";
        Error::new(ExitKind::Usage, error).remedy_is("set `key_file` to the signing key's file")
    })?;
    let key = args.wanted.read_key()?;

    let wanted = args.target.dta.as_deref();
    let mut requests = Vec::new();
    for dta in &config.dtas {
        if wanted.is_some_and(|name| name != dta.name) {
            continue;
        }

        let customer = args.customer.as_ref().or(dta.customer.as_ref());
        let customer = customer.ok_or_else(|| {
            let error = format!(
                "customer.toml does not contain your customer name at {}",
                dta.name
            );
            Error::new(ExitKind::Usage, error).remedy_is("pass the name with --customer")
        })?;

        let request = args.wanted.to_request(&key, dta.authority, customer)?;
        let signed = SignedKeyRequest::sign(request, signer).map_err(|error| {
            let remedy = error.remedy();
            Error::new(ExitKind::Failed, error).with_remedy(remedy)
        })?;
        // Parse the request back, so that a bad name is caught here and not by the operators.
        SignedKeyRequest::parse(signed.to_text().as_bytes())
            .map_err(|error| Error::new(ExitKind::Usage, error).remedy_is("check --customer"))?;

        let file = format!("{}-{}.key-order", file_safe_name(&dta.name), key.keyid());
        requests.push((dta.name.clone(), args.out.join(file), signed));
    }

    if requests.is_empty() {
        let error = format!(
            "customer.toml has no D-TA named {}",
            wanted.unwrap_or_default()
        );
        return Err(Error::new(ExitKind::Usage, error).remedy_is("check --dta"));
    }
    for (_, path, _) in &requests {
        files::ensure_absent(path)?;
    }

    // Without a note, the login service would take this request for an attacker's.
    if let Some(login) = install::customer_client::find_local_login(args.target.config()) {
        for (_, _, SignedKeyRequest { request, keyid, .. }) in &requests {
            let note = RequestRecord::of_key_order(request.authority, keyid, Hex(request.hash()));
            if let Err(why) = login.write(&note) {
                let text = format!(
                    "the login service has no record of this key request, and will raise an alarm for it: {why}"
                );
                cli_support::terminal_io::print_diagnostic("warning: ", &text);
            }
        }
    }

    for (_, path, signed) in &requests {
        files::create(path, signed.to_text().as_bytes(), FileVisibility::Public)?;
    }

    if is_json() {
        let each = requests.iter().map(|(dta, path, signed)| {
            serde_json::json!({ "dta": dta, "file": path, "signed_by": signed.keyid })
        });
        return print_json(&serde_json::json!({
            "keyid": key.keyid(),
            "orders": each.collect::<Vec<_>>(),
        }));
    }

    println!("keyid    {}", key.keyid());
    println!("expires  {}", format_date(requests[0].2.request.expires));
    for (dta, path, _) in &requests {
        println!("{dta}: {}", path.display());
    }
    println!("Send each file to the operators of that D-TA, for `dta customer key add`.");
    Ok(())
}

/// A D-TA's name, made safe for use in a file name.
fn file_safe_name(name: &str) -> String {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '_';
    name.chars()
        .map(|c| if fits(c) { c } else { '-' })
        .collect()
}
