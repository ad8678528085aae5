//! A customer's program, written against the crate `client` of release 89ee70b. It names every public item, and every type that
//! one of them shows, by the path it had then. If it stops compiling, mend the crate and leave this file as it is.

#![allow(clippy::unwrap_used, dead_code)]

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use audit::CheckpointFault;
use client::config::{ConfigError, DtaPins, KeyPin, read_signing_key};
use client::mpin_id::{MAX_NAME, MpinId, MpinIdError};
use client::{
    Answered, Chunk, Client, ClientError, Config, DayRange, DtaError, Endpoint, IdentityHex,
    Issued, KeyOf, KeyVersion, LogError, Permit, PermitChunks, PermitDate, ResponseKeyError, Retry,
    Revocations, Revoked, Source, Suite, TicketOrder, Tickets, Together, Which,
};
use mpin::{
    ClientShare, CombineError, Commitment, DecodeError, ProofError, ServerShare, ShareMismatch,
    TimePermit,
};
use wire::api::{
    AuthorityIdHex, AuthorityInfo, CommitmentHex, FieldError, RecipientHex, RevocationInfo,
};
use wire::chunk_line::ChunkError;
use wire::keys::{KeyError, SigningKey, VerifyingKey};
use wire::problem::Problem;
use wire::sealed::{DoesNotOpen, RecipientKey};
use wire::signature::{CertificateError, ResponseError};
use wire::ticket::Grant;

/// Compiles if the value has that type.
fn is<T>(_: T) {}

#[test]
fn an_identity_is_made_as_in_the_release() {
    let id = MpinId::with_salt("alice@example.com", &[7; 16]).unwrap();
    let again: IdentityHex = MpinId::parse(id.as_str()).unwrap().identity();
    assert_eq!(again, id.identity());
    assert!(matches!(
        MpinId::new(&"a".repeat(MAX_NAME + 1)),
        Err(MpinIdError::Length(257))
    ));
    assert!(matches!(MpinId::new("a\n"), Err(MpinIdError::Control)));
    assert!(matches!(
        MpinId::parse("alice"),
        Err(MpinIdError::Format | MpinIdError::Random)
    ));
}

#[test]
fn a_configuration_is_read_as_in_the_release() {
    let Endpoint {
        host,
        port,
        public_authority,
    } = client::config::Endpoint::parse("https://dta.example:8443").unwrap();
    assert_eq!(
        (&*host, port, &*public_authority),
        ("dta.example", 8443, "dta.example:8443")
    );
    let missing = Path::new("no such file");
    assert!(client::config::Config::load(missing).is_err());
    assert!(Config::parse("=", missing).is_err());
    assert!(matches!(
        read_signing_key(missing),
        Err(ConfigError::Read { .. })
    ));
}

fn configuration(config: Config, pins: DtaPins, pin: KeyPin) {
    let Config {
        key,
        timeout,
        retry,
        seen_dir,
        dtas,
        together,
    } = config;
    is::<Vec<&str>>(together.names().collect());
    is::<String>(together.to_string());
    is::<(Option<SigningKey>, Duration, Retry, PathBuf)>((key, timeout, retry, seen_dir));
    is::<(Vec<DtaPins>, Together)>((dtas, together));
    let Retry { attempts, deadline } = Retry::default();
    is::<(u32, Duration)>((attempts, deadline));
    let DtaPins {
        name,
        endpoint,
        roots: _roots,
        authority,
        customer,
        node_key,
        more_node_keys,
        keys,
    } = pins;
    is::<(String, Endpoint, AuthorityIdHex, Option<String>)>((name, endpoint, authority, customer));
    is::<(VerifyingKey, Vec<VerifyingKey>)>((node_key, more_node_keys));
    is::<BTreeMap<KeyVersion, KeyPin>>(keys);
    let KeyPin { suite, commitment } = pin;
    is::<(Suite, Commitment)>((suite, commitment));
}

async fn server(
    config: Config,
    identity: wire::api::IdentityHex,
    version: wire::api::KeyVersion,
    from: wire::api::PermitDate,
) -> Result<(), ClientError> {
    let client = Client::new(config)?;
    let (all, days, list) = (Source::All, DayRange { from, days: 1_u8 }, [identity]);
    is::<Vec<&str>>(client.names().collect());
    is::<&BTreeMap<KeyVersion, KeyPin>>(client.pinned("east")?);
    is::<Vec<(String, AuthorityInfo)>>(client.authorities(Source::One("east")).await?);
    let Issued {
        share,
        suite,
        commitment,
        keys,
    } = client.client_share(&identity, version, all).await?;
    is::<(ClientShare, wire::api::Suite, Commitment)>((share, suite, commitment));
    for KeyOf { dta, key } in keys {
        is::<(String, KeyVersion)>((dta, key));
    }
    is::<Issued<ServerShare>>(client.server_share(Some(version), all).await?);
    is::<Issued<Vec<Permit>>>(
        client
            .time_permits(&list, days, Which::Version(version), all)
            .await?,
    );
    let mut chunks: PermitChunks<'_> = client
        .permit_chunks(&list, days, Which::Together("new"), all)
        .await?;
    while let Some(issued) = chunks.next().await? {
        let Chunk {
            identities,
            permits,
            revoked,
        } = issued.share;
        is::<usize>(identities);
        for Permit {
            identity,
            day,
            permit,
        } in permits
        {
            is::<(IdentityHex, PermitDate, TimePermit)>((identity, day, permit));
        }
        for Revoked {
            identity,
            dta,
            from,
        } in revoked
        {
            is::<(IdentityHex, String, PermitDate)>((identity, dta, from));
        }
    }
    is::<Vec<Answered<RevocationInfo>>>(client.revoke(&identity, Some(from), all).await?);
    is::<Vec<Answered<RevocationInfo>>>(client.lift(&identity, all).await?);
    for (_, answer) in client.revocations(all).await? {
        let Revocations { named, unnamed } = answer?;
        is::<(Vec<RevocationInfo>, u64)>((named, unnamed));
    }
    Ok(())
}

async fn device(
    client: Client,
    order: TicketOrder,
    key: RecipientKey,
    days: DayRange,
) -> Result<(), ClientError> {
    is::<Vec<(String, String)>>(client.tickets(&order, Source::All)?);
    let TicketOrder {
        grant,
        identity,
        recipient,
        seconds,
    } = order;
    is::<(Grant, RecipientHex, u64)>((grant, recipient, seconds));
    let tickets = Tickets::parse("", key)?;
    let share = client.redeem_client_share(&tickets, &identity, Which::Only, Source::All);
    is::<Issued<ClientShare>>(share.await?);
    let permits =
        client.redeem_time_permits(&tickets, &identity, days, Which::default(), Source::All);
    is::<Issued<Vec<Permit>>>(permits.await?);
    Ok(())
}

fn config_error(error: ConfigError) {
    is::<Option<String>>(error.remedy());
    match error {
        ConfigError::In { path, source } => is::<(PathBuf, Box<ConfigError>)>((path, source)),
        ConfigError::Read { path, source } => is::<(PathBuf, io::Error)>((path, source)),
        ConfigError::Toml(value) => is::<String>(value),
        ConfigError::UnknownKey { key, nearest } => is::<(String, &'static str)>((key, nearest)),
        ConfigError::NoDta => {}
        ConfigError::Value { key, reason } => is::<(String, String)>((key, reason)),
        ConfigError::Same {
            first,
            second,
            what,
        } => is::<(String, String, &'static str)>((first, second, what)),
        ConfigError::OpenKeyFile { path } => is::<PathBuf>(path),
        ConfigError::KeyFile { path, source } => is::<(PathBuf, KeyError)>((path, source)),
    }
}

fn client_error(error: ClientError) {
    is::<Option<String>>(error.remedy());
    is::<Option<&Problem>>(error.problem());
    match error {
        ClientError::Dta { dta, source } => is::<(String, Box<DtaError>)>((dta, source)),
        ClientError::UnknownDta { name, known } => is::<(String, String)>((name, known)),
        ClientError::Suites {
            first,
            first_suite,
            second,
            second_suite,
        } => is::<(String, Suite, String, Suite)>((first, first_suite, second, second_suite)),
        ClientError::NoKey => {}
        ClientError::NoCustomerName { dta } => is::<String>(dta),
        ClientError::NoTicket { dta } => is::<String>(dta),
        ClientError::NotATicket { line, reason } => is::<(usize, String)>((line, reason)),
        ClientError::UnknownTogether { name, known } => is::<(String, String)>((name, known)),
        ClientError::NotTogether { keys, known } => is::<(String, String)>((keys, known)),
        ClientError::Combine(value) => is::<CombineError>(value),
        ClientError::Permits => {}
        ClientError::Revoked {
            identity,
            dta,
            from,
        } => is::<(IdentityHex, String, PermitDate)>((identity, dta, from)),
        ClientError::Tls(value) => is::<rustls::Error>(value),
    }
}

fn dta_error(error: DtaError) {
    is::<Option<String>>(error.remedy());
    match error {
        DtaError::Connect(value) => is::<io::Error>(value),
        DtaError::Tls(value) => is::<io::Error>(value),
        DtaError::Http(value) => is::<hyper::Error>(value),
        DtaError::Timeout(value) => is::<Duration>(value),
        DtaError::TooLong { most } => is::<usize>(most),
        DtaError::Request => {}
        DtaError::Sign(value) => is::<KeyError>(value),
        DtaError::Random => {}
        DtaError::Unverified {
            source,
            status,
            claim,
        } => is::<(ResponseError, u16, Option<Problem>)>((source, status, claim)),
        DtaError::Certificate(value) => is::<CertificateError>(value),
        DtaError::ResponseKey(value) => is::<Box<ResponseKeyError>>(value),
        DtaError::Log(value) => is::<Box<LogError>>(value),
        DtaError::NoResponseKey => {}
        DtaError::Refused(value) => is::<Problem>(value),
        DtaError::Form(value) => is::<FieldError>(value),
        DtaError::Sealed(value) => is::<DoesNotOpen>(value),
        DtaError::Status {
            status,
            content_type,
        } => is::<(u16, String)>((status, content_type)),
        DtaError::NotPinned(value) => is::<KeyVersion>(value),
        DtaError::OtherCommitment { key, found } => is::<(KeyVersion, CommitmentHex)>((key, found)),
        DtaError::Share(value) => is::<DecodeError>(value),
        DtaError::NoProof => {}
        DtaError::Proof { key, source } => is::<(KeyVersion, ProofError)>((key, source)),
        DtaError::Knowledge { key, source } => is::<(KeyVersion, ProofError)>((key, source)),
        DtaError::ServerShare { key, source } => is::<(KeyVersion, ShareMismatch)>((key, source)),
        DtaError::Cut {
            chunk,
            chunks,
            source,
        } => is::<(u32, u32, Option<hyper::Error>)>((chunk, chunks, source)),
        DtaError::Broken { chunk, claim } => is::<(u32, Box<Problem>)>((chunk, claim)),
        DtaError::Chunk(value) => is::<ChunkError>(value),
        DtaError::OtherPermits => {}
    }
}

fn log_error(error: LogError) {
    is::<String>(error.remedy());
    match error {
        LogError::Checkpoint(value) => is::<CheckpointFault>(value),
        LogError::Shorter { shown, seen, path } => is::<(u64, u64, PathBuf)>((shown, seen, path)),
        LogError::Differs { size, path } => is::<(u64, PathBuf)>((size, path)),
        LogError::Damaged { path, source } => is::<(PathBuf, CheckpointFault)>((path, source)),
        LogError::Keep { path, source } => is::<(PathBuf, io::Error)>((path, source)),
        _ => {}
    }
}

fn response_key_error(error: ResponseKeyError) {
    is::<String>(error.remedy());
    match error {
        ResponseKeyError::Stale { found, seen, path } => {
            is::<(u64, u64, PathBuf)>((found, seen, path))
        }
        ResponseKeyError::Damaged { path, source } => {
            is::<(PathBuf, serde_json::Error)>((path, source))
        }
        ResponseKeyError::Keep { path, source } => is::<(PathBuf, io::Error)>((path, source)),
        _ => {}
    }
}
