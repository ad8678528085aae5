//! `dta request key`: checks each D-TA against its entry in `customer.toml`.

use std::collections::BTreeMap;

use base::error::error_chain;
use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use client::config::KeyPin;
use client::{Client, ClientError, Config, DtaCapabilities, DtaError, MissingProof, SurveyWait};
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::json;
use wire::api::{
    AuthorityIdHex, CustomerStatus, KeyRole, KeyVersion, MasterKeyInfo, PolicyOperation, Suite,
};

use super::{DtaSelectionArgs, failure, run_blocking};

/// `dta request key`
#[derive(Debug, clap::Args)]
pub(crate) struct CheckPinsArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
}

/// Reports on every D-TA, then fails with the first problem found, if any.
pub(super) fn run(args: &CheckPinsArgs) -> Result {
    let config = Config::load(args.target.config()).map_err(failure::from_config_error)?;
    let configured = Vec::from_iter(
        config
            .dtas
            .iter()
            .map(|dta| (dta.name.clone(), dta.customer.clone(), dta.authority)),
    );

    login_server::http_client::use_proxy_beside(args.target.config());
    let client = &Client::new(config).map_err(failure::client)?;
    let (mut survey, mut proofs) = run_blocking(async {
        let survey = client
            .survey(args.target.source(), &[], SurveyWait::ForEach)
            .await?;
        let prove = |offer: &'_ DtaCapabilities| {
            let dta = offer.dta.clone();
            async move { (dta.clone(), client.prove_log(&dta).await) }
        };
        let proofs = join_all(survey.offers.iter().map(prove)).await;
        Ok((survey, BTreeMap::from_iter(proofs)))
    })?
    .map_err(failure::client)?;

    let needs = survey.usual_needs();
    let spare = survey.spare(&needs);
    let mut absent = BTreeMap::from_iter(std::mem::take(&mut survey.absent));

    let mut reports = Vec::new();
    let mut findings = Vec::new();
    let mut text = String::new();
    for (dta, customer, authority) in &configured {
        let mut finding = absent.remove(dta).map(failure::client);
        if let Some(offer) = survey.offers.iter().find(|offer| offer.dta == *dta) {
            let mut report = DtaCheckReport::new(
                offer,
                *authority,
                client.pinned(dta).map_err(failure::client)?,
            );
            let not_serving_reason = client.group().and_then(|_| survey.hindrance(offer, &needs));
            finding = report.finding(
                customer.as_deref(),
                client.group().is_some(),
                not_serving_reason,
            );

            match proofs.remove(dta) {
                Some(Err(error)) => finding = Some(failure::client(error)),
                Some(Ok(unproved)) => report.unproved = unproved.filter(MissingProof::is_overdue),
                None => {}
            }
            text += &report.describe();
            reports.push(report);
        }

        if let Some(error) = finding {
            text += &format!("{dta}: FAILS: {}\n", error_chain(&error));
            findings.push((dta, error));
        }
    }

    if let Some((group, spare)) = client.group().zip(spare) {
        let room = match spare {
            0.. => format!(
                "tolerates {}",
                base::plural::pluralise(spare, "more outage")
            ),
            _ => format!("DOWN until {} more are available", -spare),
        };
        text += &format!(
            "group: any {} of {} parties; {room}\n",
            group.threshold(),
            group.parties()
        );
    }

    if is_json() {
        let failed: Vec<_> = findings
            .iter()
            .map(|(dta, error)| json!({ "dta": dta, "error": error_chain(&error) }))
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
        .map_or(Ok(()), |(dta, error)| Err(failure::with_dta(dta, error)))
}

#[derive(Debug, Serialize)]
struct DtaCheckReport {
    dta: String,
    name: String,
    authority: String,
    customer: String,
    status: CustomerStatus,
    keyid: String,
    roles: Vec<KeyRole>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operations: Option<Vec<PolicyOperation>>,
    permit_days: u32,
    keys: Vec<KeyPinReport>,
    /// Seconds that this machine's clock is ahead of the D-TA's.
    clock_difference: i64,
    /// Only once proofs of its log have been missing for an hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    unproved: Option<MissingProof>,
}

#[derive(Debug, Serialize)]
struct KeyPinReport {
    key: KeyVersion,
    suite: Suite,
    commitment: String,
    pin: KeyPinComparison,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    part: bool,
}

/// How a key compares with its pin in `customer.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum KeyPinComparison {
    Same,
    Differs,
    Missing,
}

impl DtaCheckReport {
    fn new(
        offer: &DtaCapabilities,
        authority: AuthorityIdHex,
        pinned: &BTreeMap<KeyVersion, KeyPin>,
    ) -> Self {
        let customer = &offer.customer;
        let key = |key: &MasterKeyInfo| KeyPinReport {
            key: key.key,
            suite: key.suite,
            commitment: key.commitment.to_string(),
            pin: match pinned.get(&key.key) {
                Some(pin) if pin.is_of(key) => KeyPinComparison::Same,
                Some(_) => KeyPinComparison::Differs,
                None => KeyPinComparison::Missing,
            },
            part: offer.parts.iter().any(|part| part.key == key.key),
        };

        DtaCheckReport {
            dta: offer.dta.clone(),
            name: offer.name.clone(),
            authority: authority.to_string(),
            customer: customer.id.clone(),
            status: customer.status,
            keyid: customer.keyid.clone(),
            roles: customer.roles.clone(),
            operations: offer.operations.clone(),
            permit_days: customer.limits.permit_days,
            keys: customer.keys.iter().map(key).collect(),
            clock_difference: unix_seconds()
                .cast_signed()
                .saturating_sub_unsigned(offer.time),
            unproved: None,
        }
    }

    /// What is wrong with this D-TA, if anything.
    fn finding(
        &self,
        configured: Option<&str>,
        is_member: bool,
        not_serving_reason: Option<String>,
    ) -> Option<Error> {
        let Self { dta, customer, .. } = self;
        let pinned = || {
            self.keys
                .iter()
                .filter(|key| key.pin == KeyPinComparison::Same)
        };

        let (error, remedy) = if self
            .keys
            .iter()
            .any(|key| key.pin == KeyPinComparison::Differs)
        {
            (
                format!("D-TA {dta} holds a key that differs from the pinned one"),
                "confirm the commitment with the operators over a separate channel".to_owned(),
            )
        } else if let Some(part) = pinned().find(|key| key.part && !is_member) {
            let source = Box::new(DtaError::stray_part(part.key));
            return Some(failure::client(ClientError::Dta {
                dta: dta.clone(),
                source,
            }));
        } else if let Some(not_serving_reason) = not_serving_reason {
            let remedy = match pinned().next() {
                None => {
                    "if you are using the newest customer.toml, renew the threshold shares with `dta request split`"
                }
                Some(_) => {
                    "ask the operators to configure the same customer status, roles and policy at every D-TA in the group"
                }
            };
            (not_serving_reason, remedy.to_owned())
        } else {
            let other = configured.filter(|name| name != customer)?;
            (
                format!(
                    "D-TA {dta} has registered you as {customer}, not {other}, so it would refuse your tickets and signed key requests"
                ),
                format!("write customer = \"{customer}\" into its [[dta]] table"),
            )
        };

        Some(Error::new(ExitKind::Refused, error).remedy_is(remedy))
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

        if let Some(unproved) = &self.unproved {
            text += &format!(
                "  WARNING      {}\n",
                super::unproved_log_error(&self.dta, unproved)
            );
        }
        for key in &self.keys {
            let pin = match key.pin {
                KeyPinComparison::Same => "pinned",
                KeyPinComparison::Differs => "DIFFERS from the pinned one",
                KeyPinComparison::Missing => "not pinned",
            };
            text += &format!("  {} {} {}  {pin}\n", key.key, key.suite, key.commitment);
        }
        text
    }
}
