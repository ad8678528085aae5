//! Replies to legacy clients match the vectors of the suite `MILAGRO` byte for byte (`tests/vectors`).
use mpin::{Identity, MasterSecret, ServerShare, Suite, TimePermit};
use serde_json::Value;
use wire::api::{CommitmentHex, KeyVersion, MasterKeyInfo, PermitDate};

use super::*;

const TAG: IdentityTag = base::Hex([7; 32]);
const AUTHORITY: AuthorityIdHex = AuthorityIdHex::from_bytes([1; 32]);

fn records(name: &str) -> Vec<Value> {
    let path = format!("{}/../tests/vectors/{name}", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

fn text<'a>(record: &'a Value, name: &str) -> &'a str {
    record[name].as_str().unwrap()
}

/// A legacy-suite master key from one of Milagro's secrets: 48 bytes, 16 of them zero.
fn master(secret: &str) -> UnlockedMasterKey {
    let bytes: [u8; 48] = hex::decode(secret).unwrap().try_into().unwrap();
    let secret = MasterSecret::from_be_bytes(bytes[16..].try_into().unwrap()).unwrap();
    UnlockedMasterKey {
        threshold: None,
        info: MasterKeyInfo {
            key: KeyVersion::FIRST,
            suite: wire::api::Suite::Milagro,
            commitment: CommitmentHex::from_bytes(secret.commitment().to_compressed()),
            proof: None,
        },
        suite: Suite::Milagro,
        secret: state::MemoryLockedSecret::new(secret).0,
    }
}

fn issuance(master: &UnlockedMasterKey) -> IssuanceContext<'_> {
    IssuanceContext {
        proof_version: mpin::ProofVersion::V1,
        authority_id: &AUTHORITY,
        master,
        logged: LoggedRequest {
            customer: "acme".to_owned(),
            key: "k1".to_owned(),
            keyid: "key".to_owned(),
            nonce: "nonce".to_owned(),
            expires: 0,
            ticket: None,
        },
        context: ReplyContext::of_signed(AUTHORITY, "base"),
    }
}

fn hex_identity(record: &Value) -> IdentityHex {
    let mpin_id = hex::decode(text(record, "MPINId")).unwrap();
    IdentityHex::from_bytes(*Identity::of_mpin_id(&mpin_id).as_bytes())
}

#[test]
fn client_and_server_shares_leave_as_milagro_makes_them() {
    let records = records("mpin_milagro.json");
    assert_eq!(records.len(), 6);
    for record in &records {
        for (secret, client, server) in [("MS1", "CS1", "SS1"), ("MS2", "CS2", "SS2")] {
            let master = master(text(record, secret));
            let request = ClientShareRequest {
                identity: hex_identity(record),
                key: None,
                recipient: None,
                encoding: Some(PointEncoding::Milagro),
                proof: true,
            };
            let point = IdentityPoint::hash(Suite::Milagro, &mpin_identity(request.identity));
            let tag = TAG;
            let issued = issuance(&master).client_share(&request, &point, tag);
            let reply: Value = serde_json::from_slice(&issued.unwrap().body).unwrap();
            assert_eq!(text(&reply, "share"), text(record, client));

            let request = ServerShareRequest {
                encoding: Some(PointEncoding::Milagro),
                ..ServerShareRequest::default()
            };
            let issued = issuance(&master).server_share(&request).unwrap();
            let reply: Value = serde_json::from_slice(&issued.body).unwrap();
            assert_eq!(text(&reply, "share"), text(record, server));
        }
    }
}

#[test]
fn permits_leave_as_milagro_makes_them() {
    let mut compared = 0;
    for record in &records("milagro_bls381_time_permits.json") {
        let day = u32::try_from(record["DATE"].as_u64().unwrap()).unwrap();
        // One vector has a day outside the supported date range.
        let Some(from) = PermitDate::from_day_number(day) else {
            continue;
        };
        compared += 1;
        for (secret, permit) in [("MS1", "TP1"), ("MS2", "TP2")] {
            let master = master(text(record, secret));
            let request = TimePermitRequest {
                identities: vec![hex_identity(record)],
                from,
                days: 1,
                key: None,
                recipient: None,
                encoding: Some(PointEncoding::Milagro),
                proof: true,
                first_chunk: 0,
            };
            let issued = issuance(&master)
                .time_permits(&request, 0, &[TAG], Vec::new())
                .unwrap();
            let chunk: Value = serde_json::from_slice(&issued.body).unwrap();
            assert_eq!(text(&chunk["permits"][0], "share"), text(record, permit));
        }
    }
    assert_eq!(compared, 7);
}

#[test]
fn revoked_identities_are_named_and_the_others_get_their_permits_and_one_proof() {
    let master = master(text(&records("mpin_milagro.json")[0], "MS1"));
    let identities: Vec<_> = (0..3).map(|n| IdentityHex::from_bytes([n; 32])).collect();
    let request = TimePermitRequest {
        identities: identities.clone(),
        from: PermitDate::from_day_number(20_777).unwrap(),
        days: 2,
        key: None,
        recipient: None,
        encoding: None,
        proof: true,
        first_chunk: 0,
    };
    let revoked = |number: usize| RevokedIdentity {
        requested_from: None,
        identity: identities[number],
        from: request.from,
    };
    let issue = |revoked: Vec<RevokedIdentity>| {
        let issued = issuance(&master).time_permits(&request, 0, &[TAG; 3], revoked);
        let issued = issued.unwrap();
        let AuditEvent::TimePermits {
            identities,
            revoked,
            ..
        } = issued.event
        else {
            panic!()
        };
        let logged = (identities.len(), revoked.len());
        (PermitChunk::parse(&issued.body).unwrap(), logged)
    };
    let (chunk, logged) = issue(vec![revoked(1)]);
    let given: Vec<_> = chunk.permits.iter().map(|one| one.identity).collect();
    assert_eq!(given, [0, 0, 2, 2].map(|n| identities[n]));
    assert_eq!(chunk.revoked, [revoked(1)]);
    assert!(chunk.proof.is_some());
    assert_eq!(logged, (2, 1));

    let (chunk, logged) = issue(vec![revoked(0), revoked(1), revoked(2)]);
    assert!(chunk.permits.is_empty() && chunk.proof.is_none());
    assert_eq!((chunk.revoked.len(), logged), (3, (0, 3)));
}

#[test]
fn every_encoding_is_the_same_point_of_its_documented_length() {
    let record = &records("mpin_milagro.json")[0];
    let master = master(text(record, "MS1"));
    let mut seen = Vec::new();
    for (wanted, g1, g2) in [
        (None, 48, 96),
        (Some(PointEncoding::Compressed), 48, 96),
        (Some(PointEncoding::Uncompressed), 96, 192),
        (Some(PointEncoding::Milagro), 97, 192),
        (Some(PointEncoding::Miracl), 97, 193),
    ] {
        let request = ServerShareRequest {
            encoding: wanted,
            ..ServerShareRequest::default()
        };
        let issued = issuance(&master).server_share(&request).unwrap();
        let reply: Value = serde_json::from_slice(&issued.body).unwrap();
        let bytes = hex::decode(text(&reply, "share")).unwrap();
        assert_eq!(bytes.len(), g2);
        let share: ServerShare = ServerShare::decode(encoding(wanted), &bytes).unwrap();
        seen.push(share.to_compressed().to_vec());

        let request = TimePermitRequest {
            identities: vec![hex_identity(record)],
            from: PermitDate::from_day_number(20_777).unwrap(),
            days: 1,
            key: None,
            recipient: None,
            encoding: wanted,
            proof: false,
            first_chunk: 0,
        };
        let issued = issuance(&master)
            .time_permits(&request, 0, &[TAG], Vec::new())
            .unwrap();
        let chunk: Value = serde_json::from_slice(&issued.body).unwrap();
        let bytes = hex::decode(text(&chunk["permits"][0], "share")).unwrap();
        assert_eq!(bytes.len(), g1);
        TimePermit::<mpin::Blst>::decode(encoding(wanted), &bytes).unwrap();
    }
    seen.dedup();
    assert_eq!(seen.len(), 1);
}
