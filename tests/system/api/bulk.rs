//! Permits in bulk: streams through the proxy, and lists fetched over several runs.

use serde_json::{Value, json};

use crate::api::bad_requests::day;
use crate::common::customer::{TestCustomer, new_identity, send_with};
use crate::common::{Dta, write_private};

fn allow(dta: &Dta, customer: &TestCustomer, policy: &str) {
    write_private(&customer.path("policy.toml"), policy);
    let file = customer.arg("policy.toml");
    dta.operator(&format!("customer policy set acme --file {file:?}"))
        .ok();
}

fn people(number: usize) -> Vec<String> {
    (0..number).map(|_| new_identity()).collect()
}

#[test]
fn a_stream_comes_through_the_proxy_line_by_line_and_can_be_gone_on_with() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let body = json!({ "identities": people(300), "from": day(0), "days": 2, "proof": true });
    let ask = |body: &Value| {
        let draft = customer.draft(&dta, "/v1/time-permits", body);
        let mut fields = customer.sign(&draft);
        fields.push(("accept".to_owned(), "application/x-ndjson".to_owned()));
        let answer = send_with(&dta, &draft, &fields);
        assert_eq!(answer.header("content-type"), Some("application/x-ndjson"));
        let text = String::from_utf8(answer.body).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
        lines.collect::<Vec<Value>>()
    };
    let shapes = |lines: &[Value]| {
        let shape = |line: &Value| {
            let content: Value = serde_json::from_str(line["content"].as_str().unwrap()).unwrap();
            let permits = content["permits"].as_array().unwrap().len();
            (
                line["chunk"].as_u64().unwrap(),
                line["last"] == true,
                permits,
            )
        };
        lines.iter().map(shape).collect::<Vec<_>>()
    };
    let all = ask(&body);
    assert_eq!(
        shapes(&all),
        [(0, false, 256), (1, false, 256), (2, true, 88)]
    );
    let mut rest = body;
    rest["first_chunk"] = json!(2);
    assert_eq!(shapes(&ask(&rest)), [(2, true, 88)]);

    let chunks: Vec<_> = dta
        .audit_entries()
        .into_iter()
        .filter(|entry| entry["event"] == "time-permits")
        .map(|entry| entry["chunk"].as_u64().unwrap())
        .collect();
    assert_eq!(chunks, [0, 1, 2, 2]);
}

#[test]
fn a_list_that_was_interrupted_is_gone_on_with_and_nothing_is_overwritten() {
    let alpha = Dta::unlocked("alpha");
    let beta = Dta::unlocked("beta");
    let customer = TestCustomer::register(&[&alpha, &beta], "acme");
    let list = people(300);
    write_private(&customer.path("ids.txt"), &list.join("\n"));
    let file = customer.arg("ids.txt");
    let out = customer.arg("permits.ndjson");
    let fetch = || {
        let what = format!("time-permit --from-file {file:?} --days 1 --out {out:?}");
        customer.request(&what)
    };
    // One D-TA issues 256 at a time, and no more within the hour.
    let slow = "max_batch = 256\n[rates.time-permit]\nper_minute = 1\nburst = 256\n";
    allow(&beta, &customer, slow);
    let printed = fetch().failed(4);
    assert!(printed.contains("rate-limited"), "{printed}");
    assert!(
        printed.contains("it resumes after identity 256 of 300"),
        "{printed}"
    );
    assert!(!customer.path("permits.ndjson").exists());

    allow(
        &beta,
        &customer,
        "max_batch = 1000\n[rates.time-permit]\nper_minute = 60000\nburst = 31000\n",
    );
    let printed = fetch().ok();
    assert!(
        printed.contains("resuming after identity 256 of 300"),
        "{printed}"
    );
    assert!(
        printed.contains("permits: 300, for 300 identities"),
        "{printed}"
    );
    assert!(!customer.path("permits.ndjson.part").exists());
    let text = std::fs::read_to_string(customer.path("permits.ndjson")).unwrap();
    let lines: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let written: Vec<_> = lines[2..]
        .iter()
        .map(|line| line["identity"].as_str().unwrap())
        .collect();
    assert_eq!(written, list);
    // The permit equals the one fetched on its own.
    let what = format!("time-permit --identity {:?} --raw", list[299]);
    let alone = customer.request(&what).ok();
    assert_eq!(lines[301]["share"], alone.trim());

    fetch().failed(6);
    assert_eq!(
        std::fs::read_to_string(customer.path("permits.ndjson")).unwrap(),
        text
    );
}

#[test]
fn a_short_list_is_fetched_in_the_parts_that_the_policy_allows() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    allow(&dta, &customer, "max_batch = 3\n");
    write_private(&customer.path("ids.txt"), &people(8).join("\n"));
    let file = customer.arg("ids.txt");
    let out = customer.arg("permits.ndjson");
    let what = format!("time-permit --from-file {file:?} --days 2 --out {out:?}");
    let printed = customer.request(&what).ok();
    assert!(
        printed.contains("permits: 16, for 8 identities"),
        "{printed}"
    );
}
