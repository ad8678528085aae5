//! Checks `docs/openapi.json` against a live D-TA. Schemathesis generates and signs valid and invalid requests, and
//! compares each reply's status, headers and body with the document.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::common::customer::{TestCustomer, random};
use crate::common::{Dta, write_private};
use crate::reshares::reshare_faults::is_long_run;

/// The environment that `make test-tools` makes.
const SCHEMATHESIS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/schemathesis/bin/st");
/// The document that the proxy serves, as `documents.rs` verifies.
const DOCUMENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/openapi.json");
/// Its configuration, and the hooks that sign.
const HOOKS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/api/schemathesis");

/// A D-TA, a customer whose key has every role, and what schemathesis needs to act as that customer.
struct OpenApiFixture {
    dta: Dta,
    customer: TestCustomer,
    seed: String,
}

impl OpenApiFixture {
    fn new(name: &str) -> Self {
        let dta = Dta::unlocked(name);
        let customer = TestCustomer::register(&[], "acme");
        let public = customer.arg("customer.pub");
        let mut add = vec!["customer", "add", "acme", "--key", &public];
        for role in [
            "enrol",
            "permit",
            "server-share",
            "revoke",
            "lift",
            "ticket",
        ] {
            add.extend(["--role", role]);
        }
        dta.operator(&add).ok();
        write_private(&customer.path("ca.pem"), &dta.ca_pem);
        customer.wait_until_known(&dta);
        // The gate draws the same requests every time. The long run looks for new ones.
        let seed = std::env::var("DTA_TEST_SEED").unwrap_or_else(|_| match is_long_run() {
            true => u32::from_le_bytes(random()[..4].try_into().unwrap()).to_string(),
            false => "1".to_owned(),
        });
        println!("DTA_TEST_SEED={seed}");
        Self {
            dta,
            customer,
            seed,
        }
    }

    /// Runs schemathesis on the selected operations and returns its output. All must match the document.
    #[track_caller]
    fn hold_to_the_document(&self, selected: &[&str], environment: &[(&str, &str)]) -> String {
        let url = format!("https://{}", self.dta.public_authority());
        let configuration = format!("{HOOKS}/schemathesis.toml");
        let output = Command::new(SCHEMATHESIS)
            .args(["--no-color", "--config-file", &configuration])
            .args(["run", DOCUMENT, "--url", &url])
            .args(selected)
            .args(["--tls-verify", &self.customer.arg("ca.pem")])
            .args(["--seed", &self.seed, "--checks", "all"])
            .args(["--max-examples", if is_long_run() { "400" } else { "50" }])
            .args(["--request-timeout", "20", "--generation-database", "none"])
            .current_dir(self.customer.path("."))
            .env("PYTHONPATH", HOOKS)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("DTA_URL", &url)
            .env("DTA_AUTHORITY", self.dta.authority_id())
            .env("DTA_KEY", self.customer.arg("customer.key"))
            .envs(environment.iter().copied())
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let summary = printed
            .split_once("= SUMMARY =")
            .map_or(&*printed, |(_, summary)| summary);
        keep(summary);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "{}\n{errors}\n{printed}",
            self.dta.proxy_log()
        );
        printed.into_owned()
    }
}

/// Saves schemathesis's findings for the end of the test run, because a passing test's output is hidden.
fn keep(summary: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/schemathesis/summary.txt");
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    file.write_all(summary.as_bytes()).unwrap();
}

#[test]
fn a_live_d_ta_does_what_the_openapi_document_says() {
    assert!(Path::new(SCHEMATHESIS).exists(), "run `make test-tools`");
    let described = OpenApiFixture::new("described");
    let printed = described.hold_to_the_document(&[], &[]);
    // The run covered all operations, and issued every kind of share.
    let document = std::fs::read_to_string(DOCUMENT).unwrap();
    let document: serde_json::Value = serde_json::from_str(&document).unwrap();
    let paths = document["paths"].as_object().unwrap().values();
    let all: usize = paths.map(|path| path.as_object().unwrap().len()).sum();
    for counted in [format!("Selected: {all}/{all}"), format!("Tested: {all}")] {
        assert!(printed.contains(&counted), "no \"{counted}\" in {printed}");
    }
    let issued = described.dta.audit_entries();
    for event in [
        "client-share",
        "server-share",
        "time-permits",
        "identity-revoked",
        "revocation-lifted",
    ] {
        assert!(
            issued.iter().any(|entry| entry["event"] == event),
            "{event}: {printed}"
        );
    }

    // Then the calls for which the document declares tickets, using only tickets.
    let declared: Vec<_> = document["paths"]
        .as_object()
        .unwrap()
        .iter()
        .filter(|(_, path)| path.to_string().contains("{\"ticket\":[]}"))
        .flat_map(|(path, _)| ["--include-path", path.as_str()])
        .collect();
    assert_eq!(declared.len(), 4, "{declared:?}");
    let selected = [&declared[..], &["--phases", "examples,fuzzing"]].concat();
    let printed = described.hold_to_the_document(&selected, &[("DTA_TICKETS", "acme")]);
    assert!(printed.contains("Tested: 2"), "{printed}");
    let issued = described.dta.audit_entries();
    for event in ["client-share", "time-permits"] {
        let by_ticket =
            |entry: &serde_json::Value| entry["event"] == event && entry["ticket"].is_string();
        assert!(issued.iter().any(by_ticket), "{event}: {printed}");
    }
}

#[test]
fn the_documented_messages_of_a_split_are_those_that_the_code_reads_and_writes() {
    let document: serde_json::Value =
        serde_json::from_str(&std::fs::read_to_string(DOCUMENT).unwrap()).unwrap();
    let schemas = &document["components"]["schemas"];
    let example = |name: &str| schemas[name]["examples"][0].clone();
    let message = |list: &serde_json::Value| {
        let reference = list["items"]["$ref"].as_str().unwrap();
        example(reference.rsplit('/').next().unwrap())
    };
    let rounds = schemas["SplitRequest"]["oneOf"].as_array().unwrap();
    let (recall, rounds) = rounds.split_last().unwrap();
    assert_eq!((rounds.len(), &recall["required"]), (5, &json!(["recall"])));
    let parse =
        |body: &str| split::SplitRecallRequest::parse(body.as_bytes()).map_err(|error| error.field);
    assert_eq!(
        json!(parse(r#"{"recall":"k2"}"#).unwrap()),
        json!({ "recall": "k2" })
    );
    assert_eq!(parse(r#"{"recall":2}"#), Err("recall".to_owned()));
    assert_eq!(
        parse(r#"{"recall":"k2","order":{}}"#),
        Err("order".to_owned())
    );
    for round in rounds {
        let mut body = json!({ "order": example("SplitOrder") });
        let members = round["properties"].as_object().unwrap();
        for (name, list) in members.iter().filter(|(name, _)| *name != "order") {
            body[name] = json!([message(list)]);
        }
        let request = split::SplitRoundRequest::parse(body.to_string().as_bytes()).unwrap();
        assert_eq!(json!(request), body);
    }
    let waiting = schemas["SplitAnswer"]["properties"]["waiting"]["enum"].as_array();
    let waiting = waiting
        .unwrap()
        .iter()
        .map(|what| json!({ "waiting": what }));
    for answer in waiting.chain([
        json!({ "opening": example("SplitOpening") }),
        json!({ "dealing": example("SplitDealing") }),
        json!({ "ready": example("SplitReady") }),
        json!({ "kept": example("SplitKept") }),
        json!({ "finished": example("SplitKept")["split"] }),
        json!({ "recalled": { "ready": example("SplitReady"), "order": example("SplitOrder"), "wipes": [{ "key": "k1", "last_asked": 7 }] } }),
    ]) {
        let read: split::SplitAnswer = serde_json::from_value(answer.clone()).unwrap();
        assert_eq!(json!(read), answer);
    }
}
