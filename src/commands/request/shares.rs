//! `dta request client-share | server-share | time-permit`.

use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use client::{DayRange, IssuedShare, Permit};
use mpin::{ClientShare, ServerShare};
use serde::Serialize;
use wire::api::{IdentityHex, MAX_DAYS, MAX_IDENTITIES, PermitDate};
use zeroize::Zeroizing;

use super::identity::IdentityArgs;
use super::output::{FormattedShares, ensure_output_is_new, print_or_write};
use super::ticket::RedeemTicketArgs;
use super::{
    DtaSelectionArgs, MasterKeyArgs, ShareOutputArgs, bulk_permits, failure, wait_and_report,
};

/// `dta request client-share`
#[derive(Debug, clap::Args)]
pub(crate) struct ClientShareArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    #[command(flatten)]
    who: IdentityArgs,
    #[command(flatten)]
    ticket: RedeemTicketArgs,
    #[command(flatten)]
    key: MasterKeyArgs,
    #[command(flatten)]
    form: ShareOutputArgs,
}

/// `dta request server-share`
#[derive(Debug, clap::Args)]
pub(crate) struct ServerShareArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    #[command(flatten)]
    key: MasterKeyArgs,
    #[command(flatten)]
    form: ShareOutputArgs,
}

/// `dta request time-permit`
#[derive(Debug, clap::Args)]
pub(crate) struct TimePermitArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    /// The identity that needs time permits: SHA-256 of the mpin_id, 64 hexadecimal digits; may be repeated.
    #[arg(long, value_name = "HEX", required_unless_present = "from_file", value_parser = super::identity::parse)]
    identity: Vec<IdentityHex>,
    /// A file of identities, one per line or in a CSV column. Permits are written to --out as they arrive. After an
    /// interruption, run the same command to resume.
    #[arg(long, value_name = "FILE", requires = "out",
          conflicts_with_all = ["identity", "ticket", "device_key", "raw"])]
    from_file: Option<std::path::PathBuf>,
    /// For a nightly job: replace the time permits in --out once the new ones are complete.
    #[arg(long, requires = "from_file", conflicts_with_all = ["identity", "ticket", "raw"])]
    replace: bool,
    /// The first day, in UTC; by default today.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<PermitDate>,
    /// The number of days, including the first.
    #[arg(long, value_name = "NUMBER", default_value_t = 1,
          value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_DAYS)))]
    days: u8,
    #[command(flatten)]
    ticket: RedeemTicketArgs,
    #[command(flatten)]
    key: MasterKeyArgs,
    #[command(flatten)]
    form: ShareOutputArgs,
}

pub(super) fn client_share(args: &ClientShareArgs) -> Result {
    ensure_output_is_new(&args.form)?;
    let identity = args.who.identity()?;

    let client = args.target.client()?;
    let which = args.key.which();
    let source = args.target.source();
    let issued: IssuedShare<ClientShare> = match args.ticket.tickets()? {
        Some(tickets) => wait_and_report(
            &client,
            client.redeem_client_share(&tickets, &identity, which, source),
        )?,
        None => wait_and_report(&client, client.client_share(&identity, which, source))?,
    }
    .map_err(failure::client)?;

    let share = hex_of(&issued.share.encode(args.form.encoding));
    print_or_write(&args.form, &format_share(&issued, Some(identity), &share)?)
}

pub(super) fn server_share(args: &ServerShareArgs) -> Result {
    ensure_output_is_new(&args.form)?;
    let client = args.target.client()?;
    let call = client.server_share(args.key.which(), args.target.source());
    let issued: IssuedShare<ServerShare> =
        wait_and_report(&client, call)?.map_err(failure::client)?;
    let share = hex_of(&issued.share.encode(args.form.encoding));
    print_or_write(&args.form, &format_share(&issued, None, &share)?)
}

pub(super) fn time_permit(args: &TimePermitArgs) -> Result {
    let today = PermitDate::from_unix_seconds(unix_seconds());
    let days = DayRange {
        from: args
            .from
            .or(today)
            .ok_or_else(|| Error::new(ExitKind::Failed, "the clock is set beyond the year 9999"))?,
        days: args.days,
    };

    if let (Some(list), Some(out)) = (&args.from_file, &args.form.out) {
        return bulk_permits::fetch(&bulk_permits::BulkPermitRequest {
            target: &args.target,
            key: &args.key,
            list,
            days,
            encoding: args.form.encoding,
            out,
            replace: args.replace,
        });
    }

    ensure_output_is_new(&args.form)?;
    check_identities(&args.identity)?;

    let client = args.target.client()?;
    let which = args.key.which();
    let source = args.target.source();
    let issued = match (args.ticket.tickets()?, &args.identity[..]) {
        (Some(tickets), [identity]) => wait_and_report(
            &client,
            client.redeem_time_permits(&tickets, identity, days, which, source),
        )?,
        (Some(_), _) => {
            let error = "--ticket: a ticket covers only one identity";
            return Err(Error::new(ExitKind::Usage, error));
        }
        (None, identities) => wait_and_report(
            &client,
            client.time_permits(identities, days, which, source),
        )?,
    }
    .map_err(failure::client)?;

    print_or_write(&args.form, &format_permits(&issued, &args.form)?)
}

fn check_identities(identities: &[IdentityHex]) -> Result {
    let mut sorted = identities.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    if sorted.len() != identities.len() {
        return Err(Error::new(
            ExitKind::Usage,
            "--identity: an identity appears twice",
        ));
    }

    if identities.len() > MAX_IDENTITIES {
        let error = format!("--identity: at most {MAX_IDENTITIES} at once");
        return Err(Error::new(ExitKind::Usage, error));
    }
    Ok(())
}

/// The JSON for one share and its metadata.
#[derive(Serialize)]
struct ShareJson<'a> {
    share: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<IdentityHex>,
    #[serde(flatten)]
    made: IssuingKeysJson,
}

#[derive(Serialize)]
struct PermitsJson<'a> {
    permits: Vec<PermitJson<'a>>,
    #[serde(flatten)]
    made: IssuingKeysJson,
}

#[derive(Serialize)]
struct PermitJson<'a> {
    identity: IdentityHex,
    day: PermitDate,
    share: &'a str,
}

/// The master keys that were used.
#[derive(Serialize)]
struct IssuingKeysJson {
    suite: wire::api::Suite,
    commitment: String,
    keys: Vec<IssuingKeyJson>,
    /// The members of a group whose keys could not be used.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    troubles: Vec<serde_json::Value>,
}

#[derive(Serialize)]
struct IssuingKeyJson {
    dta: String,
    key: wire::api::KeyVersion,
}

fn issuing_keys<T>(issued: &IssuedShare<T>) -> IssuingKeysJson {
    let key = |key: &client::DtaKeyVersion| IssuingKeyJson {
        dta: key.dta.clone(),
        key: key.key,
    };
    IssuingKeysJson {
        suite: issued.suite,
        commitment: issued.commitment.to_string(),
        keys: issued.keys.iter().map(key).collect(),
        troubles: super::failure::member_failures(),
    }
}

fn format_share<T>(
    issued: &IssuedShare<T>,
    identity: Option<IdentityHex>,
    share: &Zeroizing<String>,
) -> Result<FormattedShares> {
    let json = to_json_line(&ShareJson {
        share: share.as_str(),
        identity,
        made: issuing_keys(issued),
    })?;

    let mut human = Zeroizing::new(String::with_capacity(share.len() + 512));
    human.push_str("share       ");
    human.push_str(share);
    human.push('\n');
    human.push_str(&describe(issued));

    Ok(FormattedShares {
        human,
        raw: with_newline(share),
        json,
    })
}

fn format_permits(
    issued: &IssuedShare<Vec<Permit>>,
    output_args: &ShareOutputArgs,
) -> Result<FormattedShares> {
    let shares: Vec<_> = issued
        .share
        .iter()
        .map(|permit| hex_of(&permit.permit.encode(output_args.encoding)))
        .collect();
    let each = || issued.share.iter().zip(&shares);

    // Reserve space up front, because a growing string leaves copies behind.
    let length = shares.iter().map(|share| share.len() + 96).sum::<usize>() + 512;
    let mut human = Zeroizing::new(String::with_capacity(length));
    let mut raw = Zeroizing::new(String::with_capacity(length));
    for (permit, share) in each() {
        human.push_str(&format!("{}  {}  ", permit.day, permit.identity));
        human.push_str(share);
        human.push('\n');
        raw.push_str(share);
        raw.push('\n');
    }
    human.push_str(&describe(issued));

    let permits = each().map(|(permit, share)| PermitJson {
        identity: permit.identity,
        day: permit.day,
        share: share.as_str(),
    });
    let json = to_json_line(&PermitsJson {
        permits: permits.collect(),
        made: issuing_keys(issued),
    })?;
    Ok(FormattedShares { human, raw, json })
}

/// The public lines: suite, commitment, keys.
fn describe<T>(issued: &IssuedShare<T>) -> String {
    let keys: Vec<_> = issued
        .keys
        .iter()
        .map(|key| format!("{} {}", key.dta, key.key))
        .collect();
    format!(
        "suite       {}\ncommitment  {}\nkeys        {}\n",
        issued.suite,
        issued.commitment,
        keys.join(", ")
    )
}

fn hex_of(bytes: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(hex::encode(bytes))
}

fn with_newline(text: &Zeroizing<String>) -> Zeroizing<String> {
    let mut line = Zeroizing::new(String::with_capacity(text.len() + 1));
    line.push_str(text);
    line.push('\n');
    line
}

fn to_json_line(value: &impl Serialize) -> Result<Zeroizing<String>> {
    let text = serde_json::to_string(value).map(Zeroizing::new);
    let text = text.map_err(|error| Error::new(ExitKind::Failed, error))?;
    Ok(with_newline(&text))
}
