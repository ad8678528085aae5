//! `dta request new-key`: a customer's signing key.

use std::path::PathBuf;

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use wire::keys::{SignatureAlgorithm, SigningKey};

use super::log_check::DeclaredKeys;

/// `dta request new-key`
#[derive(Debug, clap::Args)]
pub(crate) struct NewKeyArgs {
    /// The file for the private key (PKCS#8 PEM). The public key goes beside it, with the extension `.pub`. So does
    /// the key's declaration for `dta request log`, with the extension `.declared`.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The algorithm: ed25519 or ecdsa-p256-sha256.
    #[arg(long, value_name = "NAME", default_value = "ed25519", value_parser = parse_algorithm)]
    algorithm: SignatureAlgorithm,
}

pub(super) fn run(args: &NewKeyArgs) -> Result {
    let public_path = args.out.with_extension("pub");
    let declaration = DeclaredKeys::file_beside(&args.out);
    if public_path == args.out || declaration == args.out {
        let error = "--out names the private key; it must not end in .pub or .declared";
        return Err(Error::new(ExitKind::Usage, error).remedy_is("--out acme.key"));
    }
    files::ensure_absent(&args.out)?;
    files::ensure_absent(&public_path)?;

    let failed = |error: wire::keys::KeyError| {
        let remedy = error.remedy();
        Error::new(ExitKind::Failed, error).with_remedy(remedy)
    };
    let key = SigningKey::generate(args.algorithm).map_err(failed)?;
    let keyid = key.verifying_key().keyid();
    let private = key.to_pem().map_err(failed)?;
    files::create(&args.out, private.as_bytes(), FileVisibility::Secret)?;

    let public = key.verifying_key().to_pem();
    files::create(&public_path, public.as_bytes(), FileVisibility::Public).inspect_err(|_| {
        // Half a key pair is useless. The private key was just created, so nobody depends on it.
        let _ = std::fs::remove_file(&args.out);
    })?;
    DeclaredKeys::add_generated(&args.out, &keyid)?;

    if is_json() {
        return print_json(&serde_json::json!({
            "algorithm": args.algorithm.as_str(),
            "keyid": keyid,
            "private_key": args.out,
            "public_key": public_path,
        }));
    }

    println!("private key  {}", args.out.display());
    println!("public key   {}", public_path.display());
    println!("keyid        {keyid}");
    Ok(())
}

fn parse_algorithm(name: &str) -> Result<SignatureAlgorithm, String> {
    SignatureAlgorithm::from_name(name)
        .ok_or_else(|| "expected ed25519 or ecdsa-p256-sha256".to_owned())
}
