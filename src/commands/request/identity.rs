//! `dta request new-identity`, and the two ways to name an identity.

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use client::mpin_id::MpinId;
use wire::api::IdentityHex;

/// `dta request new-identity`
#[derive(Debug, clap::Args)]
pub(crate) struct NewIdentityArgs {
    /// The user's name, as the customer knows it.
    #[arg(long, value_name = "NAME")]
    id: String,
    /// Also write the mpin_id in hexadecimal to this new file (mode 0600).
    #[arg(long, value_name = "FILE")]
    out: Option<std::path::PathBuf>,
}

pub(super) fn run(args: &NewIdentityArgs) -> Result {
    let mpin_id = MpinId::new(&args.id).map_err(|error| Error::new(ExitKind::Usage, error))?;
    let hex = hex::encode(mpin_id.as_str());
    let identity = mpin_id.identity();
    if let Some(path) = &args.out {
        files::create(path, format!("{hex}\n").as_bytes(), FileVisibility::Secret)?;
    }

    if is_json() {
        return print_json(&serde_json::json!({ "identity": identity, "mpin_id": hex }));
    }
    println!("mpin_id   {hex}");
    println!("identity  {identity}");
    Ok(())
}

/// The user, given as an identity or as the `mpin_id` that hashes to it.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct IdentityArgs {
    /// The identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", value_parser = parse)]
    identity: Option<IdentityHex>,
    /// The mpin_id in hexadecimal; only its hash is sent.
    #[arg(long, value_name = "HEX")]
    mpin_id_hex: Option<String>,
}

impl IdentityArgs {
    pub(super) fn identity(&self) -> Result<IdentityHex> {
        match (&self.identity, &self.mpin_id_hex) {
            (Some(identity), _) => Ok(*identity),
            (None, Some(text)) => from_mpin_id(text),
            (None, None) => Err(Error::new(ExitKind::Usage, "no identity was given")),
        }
    }
}

/// Parses the value of `--identity`, where newcomers try a user's name.
pub(super) fn parse(text: &str) -> Result<IdentityHex, String> {
    text.parse::<IdentityHex>().map_err(|error| {
        format!("{error}\ntry: pass the identity that `dta request new-identity --id NAME` printed for this device")
    })
}

fn from_mpin_id(text: &str) -> Result<IdentityHex> {
    let bytes = hex::decode(text.trim())
        .ok()
        .filter(|bytes| !bytes.is_empty());
    let bytes = bytes.ok_or_else(|| {
        Error::new(
            ExitKind::Usage,
            "--mpin-id-hex: expected hexadecimal digits",
        )
        .remedy_is("pass the mpin_id that `dta request new-identity` printed")
    })?;

    let identity = mpin::Identity::of_mpin_id(&bytes);
    Ok(IdentityHex::from_bytes(*identity.as_bytes()))
}
