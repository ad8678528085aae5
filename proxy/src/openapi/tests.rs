use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use wire::ProblemType;
use wire::api::{
    AuthorityReply, ClientShareReply, ClientShareRequest, CustomerStatus, FieldError, KeyRole,
    LiftRevocationRequest, LogPage, LogProofs, MAX_DAYS, MAX_DOCUMENT_CHUNKS, MAX_IDENTITIES,
    MAX_PROOF_SIZES, MAX_REVOCATIONS, PermitChunk, PointEncoding, RevocationInfo, RevocationList,
    RevokeRequest, ServerShareReply, ServerShareRequest, Suite, TimePermitReply, TimePermitRequest,
};
use wire::chunk_line::StreamLine;
use wire::sealed::SealedReply;

use super::*;
use server_support::routes::ApiCall;

fn document() -> Value {
    serde_json::from_str(OPENAPI).unwrap()
}

/// Resolves a reference. Returns any other value unchanged.
fn resolved<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(reference) => {
            let pointer = reference.strip_prefix('#').unwrap();
            let found = document.pointer(pointer);
            resolved(document, found.unwrap_or_else(|| panic!("{reference}")))
        }
        None => value,
    }
}

fn schema<'a>(document: &'a Value, name: &str) -> &'a Value {
    let schema = &document["components"]["schemas"][name];
    assert!(schema.is_object(), "{name}");
    schema
}

fn example(document: &Value, name: &str) -> Value {
    schema(document, name)["examples"][0].clone()
}

fn strings(list: &Value) -> BTreeSet<String> {
    let list = list.as_array().unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    list.iter().map(text).collect()
}

fn members(object: &Value) -> BTreeSet<String> {
    object.as_object().unwrap().keys().cloned().collect()
}

#[test]
fn the_paths_and_methods_are_those_of_the_code_and_no_others() {
    let document = document();
    let mut documented = BTreeSet::new();
    for (path, operations) in document["paths"].as_object().unwrap() {
        for method in operations.as_object().unwrap().keys() {
            documented.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let mut served: BTreeSet<_> = ApiCall::ALL
        .iter()
        .map(|call| format!("{} {}", call.method(), call.path()))
        .collect();
    for path in [OPENAPI_PATH, "/problems/{name}"] {
        served.extend([format!("GET {path}"), format!("HEAD {path}")]);
    }
    assert_eq!(documented, served);
    let version = document["info"]["version"].as_str().unwrap();
    assert_eq!(version, env!("CARGO_PKG_VERSION"));
    assert!(document["openapi"].as_str().unwrap().starts_with("3.1."));
}

#[test]
fn each_call_has_its_body_limit_its_credentials_and_its_operation_id() {
    let document = document();
    let mut ids = BTreeSet::new();
    for call in ApiCall::ALL {
        let method = call.method().as_str().to_lowercase();
        let operation = &document["paths"][call.path()][&method];
        let id = operation["operationId"].as_str().unwrap();
        assert!(ids.insert(id.to_owned()), "{id}");
        let limit = operation["requestBody"]["x-max-bytes"].as_u64();
        assert_eq!(limit.unwrap_or(0), call.body_limit() as u64, "{id}");
        let mut schemes = BTreeSet::new();
        for requirement in operation["security"].as_array().unwrap() {
            schemes.extend(members(requirement));
            let open = requirement.as_object().unwrap().is_empty();
            assert!(!(open && call.needs_signature()), "{id}");
        }
        assert_eq!(
            schemes.contains("ticket"),
            call.ticket_operation().is_some(),
            "{id}"
        );
        assert!(schemes.contains("signature"), "{id}");
        let statuses = members(&operation["responses"]);
        assert!(statuses.contains("200") && statuses.contains("503"), "{id}");
    }
}

#[test]
fn the_problem_types_are_those_of_the_code_each_with_its_status() {
    let document = document();
    let listed = strings(&schema(&document, "ProblemType")["enum"]);
    let all: BTreeSet<_> = ProblemType::ALL.iter().map(|kind| kind.uri()).collect();
    assert_eq!(listed, all);
    let pages = strings(&schema(&document, "ProblemName")["enum"]);
    let names: BTreeSet<_> = ProblemType::ALL
        .iter()
        .map(|kind| kind.name().to_owned())
        .collect();
    assert_eq!(pages, names);

    // Public problem types by status: all but the two that only operators see.
    let mut public: BTreeMap<u16, BTreeSet<String>> = BTreeMap::new();
    for kind in ProblemType::ALL {
        if !matches!(
            kind,
            ProblemType::HsmUnavailable | ProblemType::ShareRefused
        ) {
            public.entry(kind.status()).or_default().insert(kind.uri());
        }
    }
    let mut answered: BTreeMap<u16, BTreeSet<String>> = BTreeMap::new();
    for (name, response) in document["components"]["responses"].as_object().unwrap() {
        for example in response["content"]["application/problem+json"]["examples"]
            .as_object()
            .unwrap()
            .values()
        {
            let problem =
                wire::Problem::from_json(example["value"].to_string().as_bytes()).unwrap();
            assert_eq!(json!(problem), example["value"]);
            assert_eq!(name, &format!("Problem{}", problem.status()));
            answered
                .entry(problem.status())
                .or_default()
                .insert(problem.kind().uri());
        }
    }
    assert_eq!(answered, public);
}

#[test]
fn every_reference_leads_somewhere_and_nothing_but_the_405_is_unused() {
    fn references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(members) => {
                if let Some(reference) = members.get("$ref") {
                    found.insert(reference.as_str().unwrap().to_owned());
                }
                members.values().for_each(|value| references(value, found));
            }
            Value::Array(values) => values.iter().for_each(|value| references(value, found)),
            _ => {}
        }
    }
    let document = document();
    let mut used = BTreeSet::new();
    references(&document, &mut used);
    for reference in &used {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(document.pointer(pointer).is_some(), "{reference}");
    }
    for part in ["schemas", "headers", "parameters", "responses"] {
        for name in members(&document["components"][part]) {
            // This problem answers a path's other methods, which belong to no operation.
            let unused =
                name == "Problem405" || used.contains(&format!("#/components/{part}/{name}"));
            assert!(unused, "{part}/{name} is used nowhere");
        }
    }
}

#[test]
fn names_and_limits_are_those_of_the_code() {
    let document = document();
    let named = |name| strings(&schema(&document, name)["enum"]);
    let all = |names: Vec<&str>| names.into_iter().map(String::from).collect::<BTreeSet<_>>();
    let encodings = PointEncoding::ALL.iter().map(|value| value.as_str());
    assert_eq!(named("Encoding"), all(encodings.collect()));
    let suites = Suite::ALL.iter().map(|value| value.as_str());
    assert_eq!(named("Suite"), all(suites.collect()));
    let roles = KeyRole::ALL.iter().map(|value| value.as_str());
    assert_eq!(named("Role"), all(roles.collect()));
    let statuses = CustomerStatus::ALL.iter().map(|value| value.as_str());
    assert_eq!(named("CustomerStatus"), all(statuses.collect()));

    let permits = &schema(&document, "TimePermitRequest")["properties"];
    assert_eq!(permits["identities"]["maxItems"], MAX_IDENTITIES);
    assert_eq!(permits["days"]["maximum"], MAX_DAYS);
    let document_of_permits = &schema(&document, "TimePermitReply")["properties"];
    assert_eq!(
        document_of_permits["chunks"]["maxItems"],
        MAX_DOCUMENT_CHUNKS
    );
    let proofs = &schema(&document, "LogProofs")["properties"]["proofs"];
    assert_eq!(proofs["maxItems"], MAX_PROOF_SIZES);
    let list = &schema(&document, "RevocationList")["properties"];
    assert_eq!(list["revocations"]["maxItems"], MAX_REVOCATIONS);
}

/// Requests are parsed strictly, so the parser's error lists every member it knows.
fn requests_are_true<T>(
    name: &str,
    parse: impl Fn(&[u8]) -> Result<T, FieldError>,
    write: impl Fn(&T) -> Vec<u8>,
) {
    let document = document();
    let schema = schema(&document, name);
    assert_eq!(schema["additionalProperties"], false, "{name}");
    let example = example(&document, name);
    let properties = members(&schema["properties"]);
    assert_eq!(
        members(&example),
        properties,
        "{name}: the example has every member"
    );
    let read = parse(example.to_string().as_bytes()).unwrap_or_else(|e| panic!("{name}: {e}"));
    for (member, value) in serde_json::from_slice::<Value>(&write(&read))
        .unwrap()
        .as_object()
        .unwrap()
    {
        assert_eq!(&example[member], value, "{name}: {member}");
    }

    let mut more = example.clone();
    more["unheard_of"] = json!(1);
    let refused = parse(more.to_string().as_bytes())
        .err()
        .unwrap()
        .to_string();
    let known = refused.split("expected only ").nth(1).unwrap();
    let known: BTreeSet<_> = known.split(", ").map(String::from).collect();
    assert_eq!(known, properties, "{name}");

    let required = strings(&schema["required"]);
    for member in &properties {
        let mut fewer = example.clone();
        fewer.as_object_mut().unwrap().remove(member);
        let parsed = parse(fewer.to_string().as_bytes());
        assert_eq!(
            parsed.is_err(),
            required.contains(member),
            "{name}: {member}"
        );
    }
}

#[test]
fn the_requests_are_those_that_the_code_reads() {
    requests_are_true(
        "ClientShareRequest",
        ClientShareRequest::parse,
        ClientShareRequest::to_json,
    );
    requests_are_true(
        "ServerShareRequest",
        ServerShareRequest::parse,
        ServerShareRequest::to_json,
    );
    requests_are_true(
        "TimePermitRequest",
        TimePermitRequest::parse,
        TimePermitRequest::to_json,
    );
    requests_are_true(
        "RevokeRequest",
        RevokeRequest::parse,
        RevokeRequest::to_json,
    );
    requests_are_true(
        "LiftRequest",
        LiftRevocationRequest::parse,
        LiftRevocationRequest::to_json,
    );
}

/// A reply's example must have every member and survive a round trip. Without a required member, it must fail to parse.
fn replies_are_true<T>(
    name: &str,
    parse: impl Fn(&[u8]) -> Result<T, FieldError>,
    write: impl Fn(&T) -> Vec<u8>,
) {
    let document = document();
    let schema = schema(&document, name);
    let example = example(&document, name);
    assert_eq!(members(&example), members(&schema["properties"]), "{name}");
    let read = parse(example.to_string().as_bytes()).unwrap_or_else(|e| panic!("{name}: {e}"));
    let written: Value = serde_json::from_slice(&write(&read)).unwrap();
    assert_eq!(written, example, "{name}");
    let required = strings(&schema["required"]);
    for member in members(&example) {
        let mut fewer = example.clone();
        fewer.as_object_mut().unwrap().remove(&member);
        let parsed = parse(fewer.to_string().as_bytes());
        assert_eq!(
            parsed.is_err(),
            required.contains(&member),
            "{name}: {member}"
        );
    }
}

#[test]
fn the_replies_are_those_that_the_code_writes() {
    replies_are_true("ClientShareReply", ClientShareReply::parse, |reply| {
        reply.to_json().to_vec()
    });
    replies_are_true("ServerShareReply", ServerShareReply::parse, |reply| {
        reply.to_json().to_vec()
    });
    replies_are_true("PermitChunk", PermitChunk::parse, |chunk| {
        chunk.to_json().to_vec()
    });
    replies_are_true(
        "TimePermitReply",
        TimePermitReply::<PermitChunk>::parse,
        |reply| serde_json::to_vec(reply).unwrap(),
    );
    replies_are_true("SealedReply", SealedReply::parse, |reply| reply.to_json());
    replies_are_true(
        "RevocationInfo",
        RevocationInfo::parse,
        RevocationInfo::to_json,
    );
    replies_are_true(
        "RevocationList",
        RevocationList::parse,
        RevocationList::to_json,
    );
    replies_are_true("LogProofs", LogProofs::parse, LogProofs::to_json);
    replies_are_true("LogPage", LogPage::parse, LogPage::to_json);
    replies_are_true(
        "AuthorityInfo",
        AuthorityReply::parse,
        AuthorityReply::to_json,
    );
}

#[test]
fn the_lines_of_a_stream_are_those_that_the_code_reads() {
    let document = document();
    let line = example(&document, "ChunkLine");
    let read = |line: &Value| StreamLine::parse(line.to_string().as_bytes());
    assert!(matches!(read(&line), Ok(StreamLine::Chunk(_))));
    let broken = json!({ "problem": example(&document, "Problem") });
    assert!(matches!(read(&broken), Ok(StreamLine::Aborted(_))));
    for (name, line) in [("ChunkLine", line), ("BrokenLine", broken)] {
        let schema = schema(&document, name);
        assert_eq!(members(&line), members(&schema["properties"]), "{name}");
        assert_eq!(members(&line), strings(&schema["required"]), "{name}");
        let mut more = line.clone();
        more["unheard_of"] = json!(1);
        assert!(read(&more).is_err(), "{name}");
    }
}

#[test]
fn every_member_has_a_type_and_every_example_what_is_required() {
    let document = document();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        for (member, holds) in schema["properties"].as_object().into_iter().flatten() {
            let holds = resolved(&document, holds);
            let message = ["type", "enum", "const", "oneOf", "items"];
            assert!(
                message.iter().any(|word| holds.get(word).is_some()),
                "{name}: {member}"
            );
        }
        for example in schema["examples"].as_array().into_iter().flatten() {
            let required = schema["required"].as_array().into_iter().flatten();
            for member in required {
                assert!(
                    example.get(member.as_str().unwrap()).is_some(),
                    "{name}: {member}"
                );
            }
        }
    }
}

#[test]
fn every_request_and_reply_has_an_example_and_a_named_schema() {
    let document = document();
    let values = |object: &Value| {
        object
            .as_object()
            .cloned()
            .unwrap_or_default()
            .into_values()
    };
    for operation in values(&document["paths"]).flat_map(|path| values(&path)) {
        for message in values(&operation["responses"]).chain([operation["requestBody"].clone()]) {
            for body in values(&resolved(&document, &message)["content"]) {
                assert!(
                    body.get("example").or(body.get("examples")).is_some(),
                    "{body}"
                );
                assert!(
                    body["schema"]["$ref"].is_string() || body["schema"]["type"] == "string",
                    "{body}"
                );
            }
        }
    }
}

#[test]
fn the_key_of_the_signing_example_gives_its_signature() {
    use base64::prelude::*;
    let document = document();
    let text = document["components"]["securitySchemes"]["signature"]["description"]
        .as_str()
        .unwrap();
    let blocks: Vec<_> = text
        .split("```")
        .skip(1)
        .step_by(2)
        .map(str::trim)
        .collect();
    let [key, _, base, fields] = blocks[..] else {
        panic!("{text}")
    };
    let signature = wire::keys::SigningKey::from_pem(key)
        .unwrap()
        .sign(base.as_bytes())
        .unwrap();
    assert!(fields.ends_with(&format!(
        "signature: dta=:{}:",
        BASE64_STANDARD.encode(signature)
    )));
}
