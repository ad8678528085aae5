//! Suite MILAGRO, which supports legacy devices and keeps their known weakness.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::api::bad_requests::day;
use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity, now};

#[test]
fn milagro_is_given_with_a_warning_and_a_revocation_says_what_it_cannot_keep_out() {
    let mut dta = Dta::before_the_ceremony("milagro", 1, 1);
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    let wider = plan.replace(r#""RO", "NU""#, r#""RO", "NU", "MILAGRO""#);
    assert_ne!(plan, wider, "{plan}");
    std::fs::write(dta.path("plan.toml"), wider).unwrap();
    dta.run_ceremony().ok();
    dta.start();
    dta.unlock(&[1]);
    let customer = TestCustomer::register(&[&dta], "acme");
    let ask = |path: &str, body: &Value| customer.send(&dta, &customer.draft(&dta, path, body));
    let rotate = |more: &str| dta.operator(&format!("customer rotate acme --suite MILAGRO {more}"));
    let refused = rotate("").failed(4);
    assert!(
        refused.contains("revocation cannot be enforced"),
        "{refused}"
    );
    assert!(refused.contains("--accept-milagro-risk"), "{refused}");
    let lost = new_identity();
    let before = ask("/v1/revocations", &json!({ "identity": lost }));
    assert!(
        before.json().get("not_enforced_against").is_none(),
        "{:?}",
        before.json()
    );

    let given = rotate("--accept-milagro-risk");
    let warned = given.stderr.clone();
    assert!(
        warned.contains("warning: suite MILAGRO has no domain separation"),
        "{warned}"
    );
    given.ok();
    customer.pin_again(&[&dta], "");
    let other = new_identity();
    let revoked = ask("/v1/revocations", &json!({ "identity": other }));
    assert_eq!(
        revoked.json()["not_enforced_against"],
        json!(["enrol", "ticket"])
    );
    let printed = customer.request("revocations").ok();
    let expected = "(not enforceable against keys with the role enrol, ticket)";
    assert_eq!(printed.matches(expected).count(), 2, "{printed}");

    // The weakness: tomorrow's permit can be requested as the client share of a crafted identity.
    let tomorrow = u32::try_from(now() / 86_400 + 1).unwrap();
    let as_share = |identity: &str| {
        let hash = Sha256::new()
            .chain_update(tomorrow.to_be_bytes())
            .chain_update([0; 16])
            .chain_update(hex::decode(identity).unwrap());
        hex::encode(hash.finalize())
    };
    let person = new_identity();
    for (key, same) in [("k1", false), ("k2", true)] {
        let body = json!({ "identities": [person], "from": day(1), "days": 1, "key": key });
        let permit =
            ask("/v1/time-permits", &body).json()["chunks"][0]["permits"][0]["share"].clone();
        let body = json!({ "identity": as_share(&person), "key": key });
        let share = ask("/v1/client-shares", &body).json()["share"].clone();
        assert!(permit.is_string() && share.is_string(), "{permit} {share}");
        assert_eq!(permit == share, same, "{key}");
    }
    let body = json!({ "identities": [other], "from": day(1), "days": 1, "key": "k2" });
    assert_eq!(ask("/v1/time-permits", &body).problem(), "revoked");
    let body = json!({ "identity": as_share(&other), "key": "k2" });
    assert_eq!(ask("/v1/client-shares", &body).status, 200);
}
