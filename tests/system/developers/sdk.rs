//! The examples in Rust and Go that `docs/reference/building/clients.md` shows, against real D-TAs.

#[allow(clippy::print_stderr, reason = "it is a program's")]
#[path = "../../../docs/examples/request.rs"]
mod example;

use std::path::Path;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::run_program;

#[test]
fn the_rust_example_of_the_api_guide_enrols_a_device_at_two_d_tas() {
    let alpha = Dta::unlocked("sdk-one");
    let beta = Dta::unlocked("sdk-two");
    let customer = TestCustomer::register(&[&alpha, &beta], "acme");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let config = customer.path("customer.toml");
    let enrolled = runtime.block_on(example::enrol(&config, "alice@example.com"));
    let enrolled = enrolled.unwrap();
    assert!(enrolled.mpin_id.contains("alice@example.com"));
    assert_eq!(enrolled.client_share.len(), 48);
    assert_eq!(enrolled.permits, 2);
    for dta in [&alpha, &beta] {
        let entries = dta.audit_entries();
        let events: Vec<_> = entries
            .iter()
            .filter_map(|entry| entry["event"].as_str())
            .collect();
        assert!(
            events.ends_with(&["client-share", "time-permits"]),
            "{events:?}"
        );
    }
}

#[test]
fn the_rust_code_in_the_api_guide_is_that_of_the_example() {
    let read = |name: &str| {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("docs")
            .join(name);
        std::fs::read_to_string(path).unwrap()
    };
    let guide = read("reference/building/clients.md");
    let example = read("examples/request.rs");
    let mut shown = guide.split("```rust\n").skip(1).peekable();
    assert!(shown.peek().is_some(), "the guide shows Rust");
    for block in shown {
        let code = block.split("```").next().unwrap();
        assert!(
            example.contains(code),
            "not in docs/examples/request.rs:\n{code}"
        );
    }
}

#[test]
#[ignore = "needs Go: packaging/scripts/relying-parties.sh"]
fn the_go_example_fetches_the_same_share_as_dta_request_and_checks_its_proof() {
    let dta = Dta::unlocked("go");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/go/client-share");
    let config = customer.arg("customer.toml");
    let seen = customer.arg("seen-go");
    let arguments = [
        "-config",
        &config,
        "-dta",
        "go",
        "-identity",
        &identity,
        "-seen",
        &seen,
    ];
    let fetch = || run_program(&program, &arguments, &[]);

    // The second run compares the log with the checkpoint that the first has kept.
    let expected = customer
        .request(&format!("client-share --identity {identity:?} --raw"))
        .ok();
    assert_eq!(fetch().ok(), expected);
    assert_eq!(fetch().ok(), expected);

    // Only the proof can show that the share is of another suite.
    let pins = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, pins.replace("\"RO\"", "\"NU\"")).unwrap();
    let output = fetch();
    assert_eq!((output.code, output.stdout.as_str()), (1, ""));
    assert!(
        output
            .stderr
            .contains("does not match the pinned commitment"),
        "{}",
        output.stderr
    );
}
