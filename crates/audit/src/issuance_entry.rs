//! A fast path for serialising share and permit entries, which make up nearly all of a log. The general path first
//! builds a JSON tree and sorts it.

use serde::Serialize;

use crate::entry::VERSION;
use crate::{AuditEvent, Hash, IdentityTag, IssuanceRequestFields};

/// The members of these entries, in canonical order.
#[derive(Default, Serialize)]
struct IssuanceEntry<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    chunk: Option<u32>,
    customer: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    days: Option<u32>,
    event: &'a str,
    expires: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identities: Option<&'a [IdentityTag]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<IdentityTag>,
    index: u64,
    key: &'a str,
    keyid: &'a str,
    nonce: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    revoked: &'a [IdentityTag],
    #[serde(skip_serializing_if = "Option::is_none")]
    ticket: Option<Hash>,
    time: u64,
    v: u64,
}

/// The entry with 0 as its index and time, or `None` for any other event.
pub(crate) fn write(event: &AuditEvent) -> Option<Vec<u8>> {
    let members = match event {
        AuditEvent::ServerShare { request } => common_members(event, request),
        AuditEvent::ClientShare { request, identity } => IssuanceEntry {
            identity: Some(*identity),
            ..common_members(event, request)
        },
        AuditEvent::TimePermits {
            request,
            identities,
            revoked,
            from,
            days,
            chunk,
        } => IssuanceEntry {
            chunk: Some(*chunk),
            days: Some(*days),
            from: Some(from),
            identities: Some(identities),
            revoked,
            ..common_members(event, request)
        },
        _ => return None,
    };

    let mut text = Vec::with_capacity(512);
    serde_json::to_writer(&mut text, &members).ok()?;
    Some(text)
}

fn common_members<'a>(
    event: &'a AuditEvent,
    request: &'a IssuanceRequestFields,
) -> IssuanceEntry<'a> {
    let IssuanceRequestFields {
        customer,
        key,
        keyid,
        nonce,
        expires,
        ticket,
    } = request;
    IssuanceEntry {
        customer,
        event: event.name(),
        expires: *expires,
        key,
        keyid,
        nonce,
        ticket: *ticket,
        v: VERSION,
        ..IssuanceEntry::default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::entry::{DraftEntry, decode, write_any};
    use crate::{Hex, Timestamp};

    proptest! {
        #[test]
        fn an_issuance_is_written_as_any_entry_and_its_permits_are_read_back(
            [customer, key, keyid, nonce] in any::<[String; 4]>(),
            expires in 0..1_u64 << 53,
            ticket in any::<Option<[u8; 32]>>(),
            identities in vec(any::<[u8; 32]>().prop_map(Hex), 0..70),
            revoked in vec(any::<[u8; 32]>().prop_map(Hex), 0..3),
            [days, chunk] in any::<[u32; 2]>(),
        ) {
            let request = IssuanceRequestFields { customer, key, keyid, nonce, expires, ticket: ticket.map(Hex) };
            let permits = AuditEvent::TimePermits {
                request: request.clone(),
                identities: identities.clone(),
                revoked,
                from: "2026-11-20".to_owned(),
                days,
                chunk,
            };
            let share = AuditEvent::ClientShare { request: request.clone(), identity: Hex([7; 32]) };
            for event in [&permits, &share, &AuditEvent::ServerShare { request }] {
                prop_assert_eq!(write(event), write_any(event).ok());
            }
            let bytes = DraftEntry::from_event(&permits).unwrap().encode(1, Timestamp::from_unix_millis(0)).unwrap();
            let read = decode(&bytes).unwrap().into_entry(0).permits().unwrap();
            prop_assert_eq!((read.from, read.days, read.identities()), ("2026-11-20", days, identities.len()));
            prop_assert_eq!(Vec::from_iter(read.tags()), identities);
        }
    }
}
