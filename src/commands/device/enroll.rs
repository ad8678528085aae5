//! `dta device enroll`: creates a salted identity, fetches the client shares from all D-TAs, and derives a token from a
//! PIN.

use std::path::PathBuf;

use base::{Error, ExitKind, Result, files};
use client::mpin_id::MpinId;
use mpin::{DeviceToken, Identity, IdentityPoint};

use super::fetch::ShareFetcher;
use super::files::DeviceFile;
use super::pin;
use crate::commands::request::MasterKeyArgs;

/// `dta device enroll`
#[derive(Debug, clap::Args)]
pub(crate) struct DeviceEnrollArgs {
    /// The customer's configuration: its D-TAs and their pinned keys.
    #[arg(long, value_name = "FILE", required_unless_present = "invitation")]
    config: Option<PathBuf>,
    /// The user's name. A fresh salt is added, and the D-TAs receive only a hash of both.
    #[arg(long, value_name = "NAME", required_unless_present = "invitation")]
    id: Option<String>,
    /// Enrol at a login service instead, using the invitation URL in this file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "id", "key", "together"])]
    invitation: Option<PathBuf>,
    /// The certificate of that service's private CA.
    #[arg(long, value_name = "FILE", requires = "invitation", conflicts_with_all = ["config", "id"])]
    ca_file: Option<PathBuf>,
    /// Where to keep the token: a new file, readable by its owner only.
    #[arg(long, value_name = "FILE")]
    device: PathBuf,
    #[command(flatten)]
    key: MasterKeyArgs,
    /// Read the PIN from the first line of this file instead of asking for it.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
}

/// Enrols a device. Checks the file name and the PIN before it contacts any D-TA.
pub(super) fn run(args: DeviceEnrollArgs) -> Result {
    files::ensure_absent(&args.device)?;
    // An invitation works only once.
    files::ensure_writable(&args.device, 0)?;

    if let Some(invitation) = &args.invitation {
        return super::portal_client::enrol(
            invitation,
            &args.device,
            args.ca_file.as_deref(),
            args.pin_file.as_deref(),
        );
    }

    let (config, id) = args
        .config
        .zip(args.id)
        .expect("both are required without an invitation");
    let dtas = ShareFetcher::open(&config, &args.key)?;
    let mpin_id = MpinId::new(&id).map_err(|error| Error::new(ExitKind::Failed, error))?;
    let pin = pin::choose(args.pin_file.as_deref(), None)?;

    let mpin_id = mpin_id.as_str().as_bytes().to_vec();
    let identity = Identity::of_mpin_id(&mpin_id);
    let (share, suite) = dtas.client_share(&identity)?;
    let point = IdentityPoint::hash(suite, &identity);
    let token = DeviceToken::extract(share, &point, &pin)
        .map_err(|error| Error::new(ExitKind::Failed, error).remedy_is("choose a different PIN"))?;
    DeviceFile::new(mpin_id, suite, token).write(&args.device)?;

    println!("enrolled {id} in {}", args.device.display());
    println!("identity {identity}, suite {suite}");
    println!("The file holds only the token; signing in also needs the PIN.");
    Ok(())
}
