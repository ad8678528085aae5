//! The client library as `docs/clients.md` shows it, against real D-TAs.

#[allow(clippy::print_stderr, reason = "it is a program's")]
#[path = "../../docs/examples/request.rs"]
mod example;

use std::path::Path;

use crate::common::Dta;
use crate::common::customer::Customer;

#[test]
fn the_rust_example_of_the_api_guide_enrols_a_device_at_two_d_tas() {
    let (alpha, beta) = (Dta::unlocked("sdk-one"), Dta::unlocked("sdk-two"));
    let customer = Customer::of(&[&alpha, &beta], "acme");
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
    let (guide, example) = (read("clients.md"), read("examples/request.rs"));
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
