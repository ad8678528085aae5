//! `dta request key`: checks each D-TA against its entry in `customer.toml`.

use base::error::causes;
use base::time::unix_seconds;
use base::{Error, Exit, Result};
use ceremony::terminal::print_json;
use client::{Client, Config, Source};
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::json;
use wire::api::{CustomerInfo, CustomerStatus, KeyVersion, MasterKeyInfo, Role, Suite};

use super::{Target, failure, wait};

/// `dta request key`
#[derive(Debug, clap::Args)]
pub(crate) struct KeyArgs {
    #[command(flatten)]
    target: Target,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Reports on every D-TA, then fails with the first problem found, if any.
pub(super) fn run(args: &KeyArgs) -> Result {
    let config = Config::load(&args.target.config).map_err(failure::config)?;
    let called: Vec<_> = config
        .dtas
        .iter()
        .map(|dta| (dta.name.clone(), dta.customer.clone()))
        .collect();
    let client = &Client::new(config).map_err(failure::client)?;
    if let Some(only) = &args.target.dta {
        client.pinned(only).map_err(failure::client)?;
    }
    let asked = called
        .iter()
        .filter(|(dta, _)| args.target.dta.as_ref().is_none_or(|only| only == dta));
    let outcomes = wait(join_all(
        asked.clone().map(|(dta, _)| Report::ask(client, dta)),
    ))?;
    let (mut reports, mut findings, mut text) = (Vec::new(), Vec::new(), String::new());
    for ((dta, customer), outcome) in asked.zip(outcomes) {
        let finding = outcome.and_then(|report| {
            text += &report.describe();
            reports
                .push_mut(report)
                .check(customer.as_deref(), client.group().is_some())
        });
        if let Err(error) = finding {
            text += &format!("{dta}: FAILS: {}\n", causes(&error));
            findings.push((dta, error));
        }
    }
    let spare = client
        .group()
        .filter(|_| args.target.dta.is_none())
        .map(|group| {
            let spare = group.spare(
                reports
                    .iter()
                    .filter(|report| report.serves())
                    .map(|report| report.dta.as_str()),
            );
            let (threshold, parties) = (group.threshold(), group.parties());
            text += &match spare {
                0.. => format!(
                    "group: any {threshold} of {parties} parties; {spare} more may be away\n"
                ),
                _ => format!(
                    "group: any {threshold} of {parties} parties; DOWN until {} more serve\n",
                    -spare
                ),
            };
            spare
        });
    if args.json {
        let failed: Vec<_> = findings
            .iter()
            .map(|(dta, error)| json!({ "dta": dta, "error": causes(&error) }))
            .collect();
        let mut all = json!({ "dtas": reports, "failed": failed });
        if let Some(spare) = spare {
            all["spare"] = spare.into();
        }
        print_json(&all)?;
    } else {
        print!("{text}");
    }
    findings
        .into_iter()
        .next()
        .map_or(Ok(()), |(_, error)| Err(error))
}

#[derive(Debug, Serialize)]
struct Report {
    dta: String,
    name: String,
    authority: String,
    customer: String,
    status: CustomerStatus,
    keyid: String,
    roles: Vec<Role>,
    permit_days: u32,
    keys: Vec<KeyReport>,
    /// Seconds that this machine's clock is ahead of the D-TA's.
    clock_difference: i64,
}

#[derive(Debug, Serialize)]
struct KeyReport {
    key: KeyVersion,
    suite: Suite,
    commitment: String,
    pin: Pin,
}

/// How a key compares with its pin in `customer.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Pin {
    Same,
    Differs,
    Missing,
}

impl Report {
    async fn ask(client: &Client, dta: &str) -> Result<Report> {
        let (dta, info) = client
            .authorities(Source::One(dta))
            .await
            .map_err(failure::client)?
            .remove(0);
        let customer: CustomerInfo = info.customer.ok_or_else(|| {
            let error = format!("D-TA {dta} returned no information about this customer");
            Error::new(Exit::Refused, error)
        })?;
        let pinned = client.pinned(&dta).map_err(failure::client)?;
        let keys = customer
            .keys
            .into_iter()
            .map(|key| {
                let pin = pinned.get(&key.key);
                KeyReport {
                    pin: pin.map_or(Pin::Missing, |pin| compare(pin, &key)),
                    key: key.key,
                    suite: key.suite,
                    commitment: key.commitment.to_string(),
                }
            })
            .collect();
        Ok(Report {
            dta,
            name: info.name,
            authority: info.authority.to_string(),
            customer: customer.id,
            status: customer.status,
            keyid: customer.keyid,
            roles: customer.roles,
            permit_days: customer.limits.permit_days,
            clock_difference: unix_seconds()
                .cast_signed()
                .saturating_sub_unsigned(info.time),
            keys,
        })
    }

    /// Whether it would issue under a pinned key.
    fn serves(&self) -> bool {
        self.status == CustomerStatus::Active && self.keys.iter().any(|key| key.pin == Pin::Same)
    }

    fn check(&self, configured: Option<&str>, is_member: bool) -> Result {
        let Self { dta, customer, .. } = self;
        let (error, remedy) = if self.keys.iter().any(|key| key.pin == Pin::Differs) {
            (
                format!("D-TA {dta} holds a key that differs from the pinned one"),
                "confirm the commitment with the operators over a separate channel".to_owned(),
            )
        } else if is_member && self.keys.iter().all(|key| key.pin != Pin::Same) {
            (
                format!("D-TA {dta} does not serve its pinned part"),
                "if this is the newest customer.toml, renew the parts with `dta request split`"
                    .to_owned(),
            )
        } else if let Some(other) = configured.filter(|name| name != customer) {
            (
                format!(
                    "D-TA {dta} knows you as {customer}, not {other}: it would refuse your tickets and key orders"
                ),
                format!("write customer = \"{customer}\" into its [[dta]] table"),
            )
        } else {
            return Ok(());
        };
        Err(Error::new(Exit::Refused, error).remedy_is(remedy))
    }

    fn describe(&self) -> String {
        let roles: Vec<_> = self.roles.iter().map(|role| role.as_str()).collect();
        let mut text = format!(
            "{}: {} ({})\n  authority    {}\n  signing key  {} ({})\n  permit days  {}\n",
            self.dta,
            self.customer,
            self.status,
            self.authority,
            self.keyid,
            roles.join(", "),
            self.permit_days,
        );
        let side = if self.clock_difference < 0 {
            "behind"
        } else {
            "ahead of"
        };
        text += &format!(
            "  clock        yours is {} s {side} the D-TA's\n",
            self.clock_difference.unsigned_abs()
        );
        for key in &self.keys {
            let pin = match key.pin {
                Pin::Same => "pinned",
                Pin::Differs => "DIFFERS from the pinned one",
                Pin::Missing => "not pinned",
            };
            text += &format!("  {} {} {}  {pin}\n", key.key, key.suite, key.commitment);
        }
        text
    }
}

fn compare(pin: &client::config::KeyPin, key: &MasterKeyInfo) -> Pin {
    let same =
        pin.suite == key.suite && pin.commitment.to_compressed() == *key.commitment.as_bytes();
    if same { Pin::Same } else { Pin::Differs }
}
