//! What a customer may ask for, how fast and from where: policies set by an operator, over real processes.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;

use serde_json::{Value, json};

use crate::api::bad_requests::day;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::http::HttpResponse;
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, write_private};

fn set(dta: &Dta, customer: &TestCustomer, policy: &str) -> CommandOutput {
    write_private(&customer.path("policy.toml"), policy);
    let file = customer.arg("policy.toml");
    dta.operator(&format!("customer policy set acme --file {file:?}"))
}

fn permits(dta: &Dta, customer: &TestCustomer, number: usize, days: u32) -> HttpResponse {
    let identities: Vec<_> = (0..number).map(|_| new_identity()).collect();
    let body = json!({ "identities": identities, "from": day(0), "days": days });
    customer.send(dta, &customer.draft(dta, "/v1/time-permits", &body))
}

fn policy(dta: &Dta) -> Value {
    let shown = dta.operator("customer policy show acme --json");
    serde_json::from_str(&shown.ok()).expect("JSON")
}

#[test]
fn a_rate_is_told_in_every_reply_and_what_goes_beyond_is_refused_with_a_time() {
    let dta = Dta::unlocked("rates");
    let customer = TestCustomer::register(&[&dta], "acme");
    set(
        &dta,
        &customer,
        "[rates.time-permit]\nper_minute = 1\nburst = 5\n",
    )
    .ok();
    let given = permits(&dta, &customer, 2, 2);
    assert_eq!(given.status, 200, "{:?}", given.json());
    let policy = Some("\"time-permit\";q=5;w=300");
    assert_eq!(given.header("ratelimit-policy"), policy);
    assert_eq!(given.header("ratelimit"), Some("\"time-permit\";r=1;t=60"));

    let refused = permits(&dta, &customer, 1, 2);
    assert_eq!(
        (refused.status, refused.problem().as_str()),
        (429, "rate-limited")
    );
    let wait: u64 = refused.header("retry-after").unwrap().parse().unwrap();
    assert!((1..=60).contains(&wait), "{wait}");
    assert_eq!(refused.json()["retry_after"], wait);
    assert_eq!(refused.header("ratelimit-policy"), policy);
    assert!(refused.header("signature").is_some(), "refusals are signed");
    // Another operation has its own bucket.
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);

    // A hundred more requests do not add a hundred entries.
    for _ in 0..100 {
        assert_eq!(permits(&dta, &customer, 1, 2).status, 429);
    }
    let logged = |entry: &Value| entry["problem"] == "rate-limited";
    assert!(!dta.audit_entries().iter().any(logged));
}

#[test]
fn a_policy_is_shown_as_the_file_that_sets_it_and_is_logged_and_there_after_a_restart() {
    let mut dta = Dta::unlocked("policy");
    let customer = TestCustomer::register(&[&dta], "acme");
    let before = dta.operator("customer policy show acme").ok();
    assert!(before.contains("permit_window_days = 7\n"), "{before}");
    assert!(before.contains("[rates.time-permit]\n"), "{before}");
    let wanted = before
        .replace("permit_window_days = 7", "permit_window_days = 31")
        .replace("origins = []", "origins = [\"https://app.example\"]");
    let after = set(&dta, &customer, &wanted).ok();
    for part in ["acme: changed ", "origins", "permit_window_days"] {
        assert_contains(&after, part);
    }
    assert_eq!(dta.operator("customer policy show acme").ok(), wanted);
    assert_eq!(permits(&dta, &customer, 1, 31).status, 200);

    let complaint = |policy: &str, code: i32| set(&dta, &customer, policy).failed(code);
    let printed = complaint("permit_windows_days = 3", 2);
    assert!(
        printed.contains("did you mean `permit_window_days`?"),
        "{printed}"
    );
    let printed = complaint("permit_window_days = 32", 2);
    assert!(
        printed.contains("a permit window must be 1 to 31 days, not 32"),
        "{printed}"
    );
    let printed = complaint("suites = [\"MILAGRO\"]", 4);
    assert!(
        printed.contains("manifest does not allow suite"),
        "{printed}"
    );

    let kept = policy(&dta);
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    assert_eq!(policy(&dta), kept);
    assert_eq!(permits(&dta, &customer, 1, 31).status, 200);
    let entries = dta.audit_entries();
    let changed = |entry: &&Value| entry["event"] == "policy-changed";
    let entry = entries.iter().find(changed).unwrap();
    assert_eq!(entry["before"]["permit_window_days"], 7);
    assert_eq!(entry["after"]["permit_window_days"], 31);
}

#[test]
fn the_proxy_refuses_a_customer_from_outside_its_ranges() {
    let dta = Dta::unlocked("ranges");
    let customer = TestCustomer::register(&[&dta], "acme");
    set(&dta, &customer, "ip_ranges = [\"192.0.2.0/24\"]").ok();
    let refused = customer.client_share(&dta, &new_identity());
    assert_eq!(
        (refused.status, refused.problem().as_str()),
        (403, "not-permitted")
    );
    let expected = "the customer's policy does not allow requests from 127.0.0.1";
    assert_eq!(refused.json()["detail"], expected);
    set(
        &dta,
        &customer,
        "ip_ranges = [\"192.0.2.0/24\", \"127.0.0.0/8\"]",
    )
    .ok();
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
}

#[test]
fn a_policy_file_that_sets_nothing_is_refused_and_lifts_nothing() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    set(&dta, &customer, "operations = [\"time-permit\"]").ok();
    let kept = policy(&dta);
    let file = customer.arg("policy.toml");
    let empty: [&[u8]; 8] = [
        b"",
        b" \t\r\n\n",
        b"# operations = []\n",
        b"\xef\xbb\xbf",
        b"\xef\xbb\xbf# nothing\r\n",
        b"\xff\xfe\r\0\n\0",
        "\u{a0}\u{200b}\n".as_bytes(),
        b"[rates]\n",
    ];
    for bytes in empty {
        std::fs::write(&file, bytes).unwrap();
        let output = dta.operator(&format!("customer policy set acme --file {file:?}"));
        let printed = output.failed(2);
        assert_contains(&printed, "policy.toml is empty");
        assert_contains(&printed, "dta customer policy show acme");
    }
    let printed = set(&dta, &customer, "permit_window_days = \"ten\"").failed(2);
    assert_contains(&printed, "docs/guide/dta/customers.md");
    let missing = dta.operator("customer policy set acme --file no-such-policy.toml");
    assert_contains(missing.failed(2), "--file");
    assert_eq!(policy(&dta), kept);
    let all = "operations = ['client-share', 'server-share', 'time-permit']";
    set(&dta, &customer, all).ok();
    assert_eq!(policy(&dta), json!(state::CustomerPolicy::default()));
}

#[test]
fn a_policy_is_not_set_unless_the_authority_has_sent_the_current_one() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let shown = dta.operator("customer show acme --json").ok();
    let mut report: Value = serde_json::from_str(&shown).unwrap();
    report.as_object_mut().unwrap().remove("policy").unwrap();
    // The same reply answers the question about the release.
    report["version"] = env!("CARGO_PKG_VERSION").into();

    let socket = customer.arg("withholding.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).skip_until(b'\n').unwrap();
            writeln!(stream, "{}", json!({ "id": 1, "ok": report })).unwrap();
        }
    });

    write_private(&customer.path("policy.toml"), "max_batch = 6");
    let file = customer.arg("policy.toml");
    let set = format!("customer policy set acme --file {file:?} --socket {socket:?}");
    assert_contains(dta.dta(&set).failed(1), "did not send the current policy");
}

#[test]
fn setting_a_policy_names_what_it_loosens_and_nothing_else() {
    let dta = Dta::unlocked("loosened");
    let customer = TestCustomer::register(&[&dta], "acme");
    let loosened = |policy: &str| {
        let output = set(&dta, &customer, policy);
        assert_eq!(output.code, 0, "{output:?}");
        output.stderr
    };
    let strict = r#"operations = ["time-permit"]
        max_batch = 5
        suites = []
        ip_ranges = ["192.0.2.0/24"]
        require_sealed = ["client-share", "server-share"]
        rates.time-permit = { per_minute = 1, burst = 2 }"#;
    assert_eq!(
        loosened(strict),
        "shortened `permit_window_days`: from 7 to 2 (because the file omits it)\n"
    );
    assert_eq!(loosened(strict), "");

    let kept = policy(&dta);
    let printed = set(&dta, &customer, "max_batch = 6").failed(2);
    for key in [
        "operations",
        "suites",
        "ip_ranges",
        "require_sealed",
        "rates.time-permit.burst",
    ] {
        assert_contains(&printed, &format!("`{key}` ("));
    }
    assert_eq!(policy(&dta), kept);

    let loose = r#"operations = ["client-share", "server-share", "time-permit"]
        permit_window_days = 3
        max_batch = 6
        suites = ["RO"]
        ip_ranges = []
        require_sealed = ["server-share"]
        origins = ["https://app.example"]
        rates.time-permit = { per_minute = 60000, burst = 31000 }"#;
    assert_eq!(
        loosened(loose),
        "loosened `operations`: now allows client-share, server-share
loosened `permit_window_days`: from 2 to 3
loosened `max_batch`: from 5 to 6
loosened `suites`: now allows RO
loosened `ip_ranges`: now allows every address
loosened `require_sealed`: no longer covers client-share
loosened `origins`: now allows https://app.example
loosened `rates.time-permit.per_minute`: from 1 to 60000
loosened `rates.time-permit.burst`: from 2 to 31000
"
    );
    loosened("max_batch = 6");
    let ranges = |ranges: &[&str]| loosened(&format!("max_batch = 6\nip_ranges = {ranges:?}"));
    assert_eq!(ranges(&["10.0.0.0/25", "10.0.0.128/25", "::/0"]), "");
    assert_eq!(ranges(&["10.0.0.0/24", "2001:db8::1"]), "");
    assert_eq!(
        ranges(&["10.0.0.7", "10.0.0.0/23", "::a00:0/120"]),
        "loosened `ip_ranges`: now allows 10.0.0.0/23, ::a00:0/120\n"
    );
}
