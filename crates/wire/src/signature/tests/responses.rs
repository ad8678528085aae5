use super::*;

const BINDING: RequestBinding<'_> = RequestBinding {
    method: "POST",
    path: "/v1/client-shares",
    credential: RequestCredential::Signature("dta=:AAAA:"),
};

const NOTE: &str = "dta/aa\n7\nroot\n\n\u{2014} dta/aa signature\n";

fn signed(body: &[u8], binding: &RequestBinding<'_>) -> Vec<(&'static str, String)> {
    let response = ResponseToSign {
        status: 200,
        content_type: "application/json",
        body,
        created: NOW,
        checkpoint: NOTE,
    };
    sign_response(&response, binding, &key()).unwrap()
}

fn check(
    status: u16,
    headers: &[(&'static str, String)],
    body: &[u8],
    binding: &RequestBinding<'_>,
    now: u64,
) -> Result<VerifiedResponse, ResponseError> {
    let headers = headers
        .iter()
        .map(|(name, value)| (*name, value.as_bytes()))
        .collect();
    let parts = ResponseParts { status, headers };
    verify_response(&parts, body, binding, key().verifying_key(), now)
}

#[test]
fn a_response_is_bound_to_its_request() {
    let headers = signed(b"{}", &BINDING);
    let verified = check(200, &headers, b"{}", &BINDING, NOW + 2).unwrap();
    assert_eq!(
        (verified.created, verified.content_type.as_str()),
        (NOW, "application/json")
    );

    let other_request = RequestBinding {
        credential: RequestCredential::Signature("dta=:AAAB:"),
        ..BINDING
    };
    let refused = check(200, &headers, b"{}", &other_request, NOW);
    assert_eq!(refused, Err(ResponseError::BadSignature));
    let other_path = RequestBinding {
        path: "/v1/server-shares",
        ..BINDING
    };
    let refused = check(200, &headers, b"{}", &other_path, NOW);
    assert_eq!(refused, Err(ResponseError::BadSignature));
    let unsigned_request = RequestBinding {
        credential: RequestCredential::None,
        ..BINDING
    };
    let refused = check(200, &headers, b"{}", &unsigned_request, NOW);
    assert_eq!(refused, Err(ResponseError::Coverage));
}

#[test]
fn an_unsigned_request_gets_a_response_bound_to_method_and_path() {
    let binding = RequestBinding {
        method: "GET",
        path: "/v1/authority",
        credential: RequestCredential::None,
    };
    let headers = signed(b"{}", &binding);
    assert!(check(200, &headers, b"{}", &binding, NOW).is_ok());
    assert!(headers[2].1.contains(
        "(\"@status\" \"content-digest\" \"content-type\" \"dta-checkpoint\" \"@method\";req \"@path\";req)"
    ));
}

#[test]
fn an_altered_response_is_refused() {
    let headers = signed(b"{}", &BINDING);
    let refused = |result: Result<VerifiedResponse, ResponseError>| result.unwrap_err();
    assert_eq!(
        refused(check(403, &headers, b"{}", &BINDING, NOW)),
        ResponseError::BadSignature
    );
    assert_eq!(
        refused(check(200, &headers, b"[]", &BINDING, NOW)),
        ResponseError::Digest
    );
    assert_eq!(
        refused(check(200, &headers[..2], b"{}", &BINDING, NOW)),
        ResponseError::Unsigned
    );
    let mut altered = headers.clone();
    altered[0].1 = "application/problem+json".into();
    assert_eq!(
        refused(check(200, &altered, b"{}", &BINDING, NOW)),
        ResponseError::BadSignature
    );
    let mut altered = headers.clone();
    altered[2].1 = altered[2].1.replace(";tag=\"dta-v1-response\"", "");
    assert_eq!(
        refused(check(200, &altered, b"{}", &BINDING, NOW)),
        ResponseError::Coverage
    );
    let mut altered = headers.clone();
    altered[2].1 = altered[2].1.replace("\"@status\" ", "");
    assert_eq!(
        refused(check(200, &altered, b"{}", &BINDING, NOW)),
        ResponseError::Coverage
    );
    let mut altered = headers.clone();
    altered[2].1 = altered[2].1.replace("dta-v1-response", "dta-v1");
    assert_eq!(
        refused(check(200, &altered, b"{}", &BINDING, NOW)),
        ResponseError::Coverage
    );
    let mut altered = headers;
    altered.push(("Signature", "dta=:AAAA:".into()));
    let error = refused(check(200, &altered, b"{}", &BINDING, NOW));
    assert!(
        error.to_string().contains("occurs more than once"),
        "{error}"
    );
}

#[test]
fn a_response_under_another_key_is_named_as_such() {
    let mut headers = signed(b"{}", &BINDING);
    let keyid = key().verifying_key().keyid();
    headers[2].1 = headers[2].1.replace(&keyid, "another");
    let error = check(200, &headers, b"{}", &BINDING, NOW).unwrap_err();
    assert!(matches!(&error, ResponseError::OtherKey { found, .. } if found == "another"));
    assert!(error.remedy().is_some());
}

#[test]
fn a_response_from_another_time_is_stale() {
    let headers = signed(b"{}", &BINDING);
    assert!(check(200, &headers, b"{}", &BINDING, NOW + 65).is_ok());
    let error = check(200, &headers, b"{}", &BINDING, NOW + 66).unwrap_err();
    assert_eq!(
        error,
        ResponseError::Stale {
            created: NOW,
            now: NOW + 66
        }
    );
    assert!(check(200, &headers, b"{}", &BINDING, NOW - 66).is_err());
}

#[test]
fn a_request_signature_is_not_a_response_signature() {
    // Same label, same key, other tag and coverage.
    let request = to_sign(BODY);
    let headers = sign_request(&request, &SignatureStamp::new(NOW, [7; 16]), &key())
        .unwrap()
        .fields;
    let error = check(200, &headers, BODY, &BINDING, NOW).unwrap_err();
    assert_eq!(error, ResponseError::Coverage);
}

#[test]
fn a_response_names_a_checkpoint_that_nobody_on_the_way_can_take_out_or_exchange() {
    let headers = signed(b"{}", &BINDING);
    let verified = check(200, &headers, b"{}", &BINDING, NOW).unwrap();
    assert_eq!(verified.checkpoint, NOTE);
    let with = |value: Option<&str>| {
        let mut headers = headers.clone();
        headers.retain(|(name, _)| *name != CHECKPOINT_HEADER);
        headers.extend(value.map(|value| (CHECKPOINT_HEADER, value.to_owned())));
        check(200, &headers, b"{}", &BINDING, NOW).unwrap_err()
    };
    let missing = ResponseError::Malformed("`dta-checkpoint` is missing".into());
    assert_eq!(with(None), missing);
    assert_eq!(with(Some(":AAAA:")), ResponseError::BadSignature);
    assert_eq!(with(Some("AAAA")), ResponseError::BadSignature);

    // A signature that does not cover the field is refused, even if the field is present.
    let mut uncovered = headers.clone();
    for (name, value) in &mut uncovered {
        if *name == "signature-input" {
            *value = value.replace(" \"dta-checkpoint\"", "");
        }
    }
    let refused = check(200, &uncovered, b"{}", &BINDING, NOW);
    assert_eq!(refused, Err(ResponseError::Coverage));
}

#[test]
fn a_well_signed_response_outside_the_profile_is_refused() {
    use ResponseError::{Coverage, Digest};

    let signed_with = |from: &str, to: &str| {
        let mut headers = signed(b"{}", &BINDING);
        replace_and_sign(&mut headers, from, to);
        check(200, &headers, b"{}", &BINDING, NOW).map(drop)
    };
    assert_eq!(signed_with("application/json", "text/plain"), Ok(()));

    let keyid = format!(";keyid=\"{}\"", key().verifying_key().keyid());
    for (from, to, refusal) in [
        ("sha-256=", "sha-512=", Digest),
        ("dta=(", "other=(", Coverage),
        (" \"signature\";req", "", Coverage),
        (" \"content-digest\"", "", Coverage),
        ("\"ed25519\"", "\"ecdsa-p256-sha256\"", Coverage),
        ("dta-v1-response", "dta-v1", Coverage),
        (";created=", ";created=-", Coverage),
        (";created=", ";created=1;created=", Coverage),
        (keyid.as_str(), "", Coverage),
    ] {
        assert_eq!(signed_with(from, to), Err(refusal), "{from} -> {to}");
    }
}

#[test]
fn a_response_to_a_ticket_is_bound_to_the_method_the_ticket_and_the_body() {
    let binding = |method, ticket: &str, body: &str| RequestBinding {
        method,
        credential: RequestCredential::Ticket(crate::ticket::TicketDigest::of(
            ticket,
            body.as_bytes(),
        )),
        ..BINDING
    };
    let asked = binding("POST", "ticket", "body");
    let headers = signed(b"{}", &asked);
    check(200, &headers, b"{}", &asked, NOW).unwrap();

    for other in [
        binding("GET", "ticket", "body"),
        binding("POST", "other", "body"),
        binding("POST", "ticket", "other"),
    ] {
        assert_eq!(
            check(200, &headers, b"{}", &other, NOW),
            Err(ResponseError::BadSignature)
        );
    }
}
