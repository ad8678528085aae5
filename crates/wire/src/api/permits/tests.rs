use super::*;

const IDENTITY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

fn request(people: u16, days: u8) -> TimePermitRequest {
    let identity = |number: u16| {
        let mut bytes = [0; 32];
        bytes[..2].copy_from_slice(&number.to_be_bytes());
        IdentityHex::from_bytes(bytes)
    };
    TimePermitRequest {
        identities: (0..people).map(identity).collect(),
        from: "2026-11-20".parse().unwrap(),
        days,
        key: None,
        recipient: None,
        encoding: None,
        proof: true,
        first_chunk: 0,
    }
}

#[test]
fn a_time_permit_request_lists_each_identity_and_day_in_order() {
    let other = IDENTITY.replace("00", "01");
    let text = format!(
        r#"{{"identities":["{IDENTITY}","{other}"],"from":"2026-12-31","days":2,"key":"k1"}}"#
    );
    let request = TimePermitRequest::parse(text.as_bytes()).unwrap();
    assert_eq!(request.to_json(), text.as_bytes());
    let permits: Vec<_> = request
        .permits_of(0)
        .map(|(identity, day)| (identity.to_string(), day.to_string()))
        .collect();
    let expected = [
        (IDENTITY, "2026-12-31"),
        (IDENTITY, "2027-01-01"),
        (&other, "2026-12-31"),
        (&other, "2027-01-01"),
    ];
    assert_eq!(
        permits,
        expected.map(|(identity, day)| (identity.into(), day.into()))
    );
}

#[test]
fn chunks_hold_whole_identities_and_at_most_256_permits_and_nobody_is_left_out() {
    for (people, days, chunks) in [
        (1, 1, 1),
        (256, 1, 1),
        (257, 1, 2),
        (1000, 1, 4),
        (1000, 2, 8),
        (129, 2, 2),
        (9, 31, 2),
        (1000, 31, 125),
    ] {
        let request = request(people, days);
        assert_eq!(request.chunk_count(), chunks, "{people} x {days}");
        let all: Vec<_> = (0..chunks)
            .flat_map(|chunk| {
                let permits = request.permits_of(chunk).count();
                assert!((1..=MAX_CHUNK_PERMITS).contains(&permits));
                request.identities_of(chunk)
            })
            .copied()
            .collect();
        assert_eq!(all, request.identities);
        assert!(request.identities_of(chunks).is_empty());
    }
}

#[test]
fn a_request_that_goes_on_counts_what_is_left_and_never_begins_behind_the_end() {
    let mut asked = request(9, 31);
    assert_eq!(asked.permits_in(&asked.requested_chunks()), 9 * 31);
    asked.first_chunk = 1;
    assert_eq!(asked.permits_in(&asked.requested_chunks()), 31);
    assert_eq!(TimePermitRequest::parse(&asked.to_json()).unwrap(), asked);
    asked.first_chunk = 2;
    assert_eq!(
        TimePermitRequest::parse(&asked.to_json())
            .unwrap_err()
            .to_string(),
        "field `first_chunk`: there are 2 chunks, numbered from 0, so chunk 2 does not exist"
    );
    for bad in ["-1", "1.5", "4294967296", "\"1\"", "null"] {
        asked.first_chunk = 1;
        let body = String::from_utf8(asked.to_json()).unwrap();
        let body = body.replace("\"first_chunk\":1", &format!("\"first_chunk\":{bad}"));
        let error = TimePermitRequest::parse(body.as_bytes()).unwrap_err();
        let message = error.to_string();
        assert!(
            message.contains("`first_chunk`: expected a non-negative integer"),
            "{message}"
        );
    }
}

#[test]
fn documents_that_go_on_from_one_another_hold_each_chunk_once() {
    let mut asked = request(1000, 31);
    let mut documents = Vec::new();
    while asked.first_chunk < asked.chunk_count() {
        let chunks = asked.document_chunks();
        documents.push((chunks.clone(), asked.permits_in(&chunks)));
        asked.first_chunk = chunks.end;
    }
    assert_eq!(documents.len(), 8);
    assert_eq!(documents[0], (0..16, 16 * 248));
    assert_eq!(documents[7], (112..125, 13 * 248));
    let permits: usize = documents.iter().map(|(_, permits)| permits).sum();
    assert_eq!(permits, 31_000);
}

#[test]
fn the_longest_request_fits_its_body_limit() {
    let longest = TimePermitRequest {
        recipient: Some(RecipientHex::from_bytes([1; 32])),
        encoding: Some(PointEncoding::Uncompressed),
        key: KeyVersion::new(u32::MAX),
        first_chunk: 124,
        ..request(1000, 31)
    };
    assert!(longest.to_json().len() < super::super::MAX_TIME_PERMITS_BODY / 2);
}

fn chunk() -> PermitChunk {
    PermitChunk {
        permits: vec![IssuedPermit {
            identity: IDENTITY.parse().unwrap(),
            day: "2026-11-20".parse().unwrap(),
            share: ShareHex::from_bytes([7; 48]),
        }],
        revoked: vec![RevokedIdentity {
            requested_from: None,
            identity: IdentityHex::from_bytes([9; 32]),
            from: "2026-11-19".parse().unwrap(),
        }],
        key: KeyVersion::FIRST,
        commitment: CommitmentHex::from_bytes([8; 48]),
        part: false,
        proof: None,
        blind: Blind::from_bytes([1; 32]),
    }
}

#[test]
fn a_document_holds_its_chunks_in_order_and_leaves_no_copies() {
    let contents = [chunk().to_json(), chunk().to_json()];
    for next_chunk in [None, Some(2)] {
        let document = build_chunks_document(&contents, next_chunk);
        assert_eq!(document.capacity(), document.len() + 1);
        let reply: TimePermitReply = TimePermitReply::parse(&document).unwrap();
        assert_eq!(reply.chunks, [chunk(), chunk()]);
        assert_eq!(reply.next_chunk, next_chunk);
    }
    let error = TimePermitReply::<PermitChunk>::parse(b"{}").unwrap_err();
    assert!(error.to_string().contains("missing field `chunks`"));
}
