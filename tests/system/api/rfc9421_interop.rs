//! Another implementation of RFC 9421, PyPI's `http-message-signatures`, signs requests that we accept and
//! verifies our replies.

use std::path::Path;
use std::process::Command;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::{Dta, write_private};

/// Its interpreter, installed by `make test-tools`.
const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/signatures/bin/python");

fn asks_and_believes(algorithm: &str) {
    assert!(Path::new(PYTHON).exists(), "run `make test-tools`");
    let dta = Dta::unlocked("alien");
    let customer = TestCustomer::register(&[], "acme");
    let out = customer.arg("alien.key");
    let new = format!("request new-key --out {out:?} --algorithm {algorithm}");
    crate::common::process::run(&new, &[]).ok();
    let public = customer.arg("alien.pub");
    dta.operator(&format!("customer add acme --key {public:?}"))
        .ok();
    write_private(&customer.path("ca.pem"), &dta.ca_pem);
    dta.wait_for_the_proxy();
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/system/api/independent.py"
    );
    let output = Command::new(PYTHON)
        .args([script, &format!("https://{}", dta.public_authority())])
        .args([&customer.arg("ca.pem"), dta.authority_id(), &out])
        .arg(new_identity())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}");
}

#[test]
fn another_implementation_of_rfc_9421_signs_for_us_and_believes_us_by_ed25519() {
    asks_and_believes("ed25519");
}

#[test]
fn another_implementation_of_rfc_9421_signs_for_us_and_believes_us_by_p256() {
    asks_and_believes("ecdsa-p256-sha256");
}
