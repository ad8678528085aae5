//! `dta request new-device-key | ticket`, and the tickets that `client-share` and `time-permit` redeem.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use client::{DeviceTickets, TicketRequest};
use wire::api::{MAX_DAYS, PermitDate, RecipientHex};
use wire::sealed::RecipientKey;
use wire::ticket::{MAX_LIFETIME_SECONDS, TicketGrant, TicketOperation};
use zeroize::Zeroizing;

use super::identity::IdentityArgs;
use super::{DtaSelectionArgs, failure};

/// `dta request new-device-key`
#[derive(Debug, clap::Args)]
pub(crate) struct NewDeviceKeyArgs {
    /// The new file (mode 0600) for the private key, as 64 hexadecimal digits.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

pub(super) fn new_device_key(args: &NewDeviceKeyArgs) -> Result {
    let mut random = Zeroizing::new([0; 32]);
    getrandom::fill(random.as_mut()).map_err(|error| Error::new(ExitKind::Failed, error))?;
    let key = RecipientKey::derive(&random);

    let mut text = Zeroizing::new(String::with_capacity(65));
    text.push_str(&Zeroizing::new(hex::encode(*key.to_bytes())));
    text.push('\n');
    files::create(&args.out, text.as_bytes(), FileVisibility::Secret)?;

    let recipient = key.public();
    if is_json() {
        return print_json(&serde_json::json!({ "file": args.out, "recipient": recipient }));
    }
    println!("private key  {}", args.out.display());
    println!("recipient    {recipient}");
    Ok(())
}

/// `dta request ticket`
#[derive(Debug, clap::Args)]
pub(crate) struct TicketArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    #[command(flatten)]
    who: IdentityArgs,
    /// What the device may fetch: client-share or time-permit.
    #[arg(long = "for", value_name = "OPERATION", default_value = "client-share")]
    operation: TicketOperation,
    /// How many days of time permits to allow, starting today (UTC); one by default. Only with --for time-permit.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_DAYS)))]
    days: Option<u8>,
    /// The device's public key, as printed by `dta request new-device-key`. Only that device can read the reply.
    #[arg(long, value_name = "HEX")]
    recipient: RecipientHex,
    /// How many seconds the tickets are valid.
    #[arg(long, value_name = "NUMBER", default_value_t = MAX_LIFETIME_SECONDS,
          value_parser = clap::value_parser!(u64).range(1..=MAX_LIFETIME_SECONDS))]
    seconds: u64,
    /// Write the tickets to this new file (mode 0600), one per line.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn ticket(args: &TicketArgs) -> Result {
    if let Some(path) = &args.out {
        files::ensure_absent(path)?;
    }

    let request = TicketRequest {
        grant: grant(args)?,
        identity: args.who.identity()?,
        recipient: args.recipient,
        seconds: args.seconds,
    };
    let client = args.target.client()?;
    let tickets = client
        .tickets(&request, args.target.source())
        .map_err(failure::client)?;

    if is_json() && args.out.is_none() {
        let each = tickets
            .iter()
            .map(|(dta, ticket)| serde_json::json!({ "dta": dta, "ticket": ticket }));
        return print_json(&serde_json::json!({ "tickets": each.collect::<Vec<_>>() }));
    }

    let lines: String = tickets
        .iter()
        .map(|(_, ticket)| format!("{ticket}\n"))
        .collect();
    match &args.out {
        Some(path) => {
            files::create(path, lines.as_bytes(), FileVisibility::Secret)?;
            super::output::print_written(path)?;
        }
        None => print!("{lines}"),
    }
    Ok(())
}

fn grant(args: &TicketArgs) -> Result<TicketGrant> {
    match (args.operation, args.days) {
        (TicketOperation::ClientShare, None) => Ok(TicketGrant::ClientShare),
        (TicketOperation::ClientShare, Some(_)) => {
            let error = "--days does not apply to a client share";
            let remedy = "omit --days, or pass --for time-permit";
            Err(Error::new(ExitKind::Usage, error).remedy_is(remedy))
        }
        (TicketOperation::TimePermit, days) => {
            let today = PermitDate::from_unix_seconds(unix_seconds());
            let more = u32::from(days.unwrap_or(1)) - 1;
            let last = today.and_then(|today| today.plus_days(more));
            let last = last.ok_or_else(|| {
                Error::new(ExitKind::Failed, "the clock is set beyond the year 9999")
            })?;
            Ok(TicketGrant::TimePermit { last })
        }
    }
}

/// Options for using tickets instead of a customer's signature.
#[derive(Debug, clap::Args)]
pub(super) struct RedeemTicketArgs {
    /// Redeem the tickets in this file, one per line, instead of signing. For devices, which have no signing key.
    #[arg(long, value_name = "FILE", requires = "device_key")]
    ticket: Option<PathBuf>,
    /// The device's private key, from `dta request new-device-key`.
    #[arg(long, value_name = "FILE", requires = "ticket")]
    device_key: Option<PathBuf>,
}

impl RedeemTicketArgs {
    /// The tickets, if there are any.
    pub(super) fn tickets(&self) -> Result<Option<DeviceTickets>> {
        let (Some(tickets), Some(key)) = (&self.ticket, &self.device_key) else {
            return Ok(None);
        };
        let key = read_device_key(key)?;
        let text = read(tickets)?;
        DeviceTickets::parse(&text, key)
            .map(Some)
            .map_err(failure::client)
    }
}

fn read(path: &Path) -> Result<Zeroizing<String>> {
    let text = base::text::read(path).map(|text| base::text::tidy(&text));
    text.map_err(|source| {
        let error = format!("cannot read {}: {source}", path.display());
        Error::new(ExitKind::Failed, error)
    })
}

fn read_device_key(path: &Path) -> Result<RecipientKey> {
    let text = read(path)?;
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim(), bytes.as_mut()).map_err(|_| {
        let error = format!("{}: expected 64 hexadecimal digits", path.display());
        let remedy = "pass the file that `dta request new-device-key` wrote";
        Error::new(ExitKind::Usage, error).remedy_is(remedy)
    })?;
    Ok(RecipientKey::from_bytes(&bytes))
}
