//! A customer's program that uses what the manual and the crate's front page show of the crate `client`, beyond
//! `docs/examples/request.rs`. A change that stops it from compiling needs an upgrade step on the release's page.
//!
//! The functions without `#[test]` are only compiled.

#![allow(dead_code, clippy::print_stderr)]

use std::error::Error;
use std::path::{Path, PathBuf};

use client::mpin_id::MpinId;
use client::{
    CapabilitySurvey, Client, ClientError, Config, DayRange, DeviceTickets, DtaError, DtaSelection,
    EncryptedClientShare, IdentityHex, KeyRole, KeySelection, Permit, PermitDate, RetryPolicy,
    SurveyWait, TicketRequest,
};
use mpin::{ClientShare, ServerShare};
use wire::keys::SigningKey;
use wire::sealed::RecipientKey;

const ALL: DtaSelection<'_> = DtaSelection::All;

/// Compiles if the value has that type.
fn is<T>(_: T) {}

#[test]
fn a_stored_mpin_id_has_the_same_identity() {
    let device = MpinId::new("alice@example.com").unwrap();
    let stored = MpinId::parse(device.as_str()).unwrap();

    assert_eq!(stored.identity(), device.identity());
}

fn configure(path: &Path, key: SigningKey) -> Result<Client, Box<dyn Error>> {
    let mut config = Config::load(path)?;
    config.key = Some(key);
    is::<&PathBuf>(&config.seen_dir);
    is::<&RetryPolicy>(&config.retry);

    let client = Client::new(config)?;
    client.when_unsaved(|error| eprintln!("{error}"));
    Ok(client)
}

async fn fetch(client: &Client, identity: IdentityHex, days: DayRange) -> Result<(), ClientError> {
    let key = KeySelection::Only;
    is::<ClientShare>(client.client_share(&identity, None, ALL).await?.share);
    is::<ServerShare>(client.server_share(key, ALL).await?.share);

    let permits = client.time_permits(&[identity], days, key, ALL).await?;
    is::<Vec<Permit>>(permits.share);
    Ok(())
}

async fn revoke(client: &Client, identity: &IdentityHex) -> Result<(), ClientError> {
    let answers = client.revoke(identity, None, ALL).await?;
    if let Some(group) = client.group() {
        is::<Option<PermitDate>>(group.in_force(&answers));
    }

    client.revocations(ALL).await?;
    client.sync_revocations(100).await?;
    client.lift(identity, DtaSelection::One("east")).await?;
    Ok(())
}

async fn watch_the_group(client: &Client, wait: SurveyWait) -> Result<(), ClientError> {
    is::<Vec<(String, String)>>(client.troubles().await);
    is::<CapabilitySurvey<'_>>(client.survey(ALL, &[KeyRole::Enrol], wait).await?);
    Ok(())
}

async fn serve_a_device(client: &Client, request: &TicketRequest) -> Result<(), ClientError> {
    is::<Vec<(String, String)>>(client.tickets(request, ALL)?);

    let shares = client.sealed_client_shares(&request.identity, request.recipient);
    is::<Vec<EncryptedClientShare>>(shares.await?);
    Ok(())
}

async fn redeem(
    client: &Client,
    key: RecipientKey,
    identity: &IdentityHex,
    days: DayRange,
) -> Result<(), ClientError> {
    let tickets = DeviceTickets::parse("", key)?;

    let share = client.redeem_client_share(&tickets, identity, None, ALL);
    is::<ClientShare>(share.await?.share);
    let permits = client.redeem_time_permits(&tickets, identity, days, None, ALL);
    is::<Vec<Permit>>(permits.await?.share);
    Ok(())
}

fn explain(error: &ClientError) {
    is::<Option<&dyn Error>>(error.source());
    is::<Option<String>>(error.remedy());

    if let ClientError::Dta { dta, source } = error {
        is::<&String>(dta);
        is::<bool>(matches!(**source, DtaError::Unverified { .. }));
        is::<bool>(source.is_balancer_outage());
    }
}
