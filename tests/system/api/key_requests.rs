//! Only the customer or the approvers can authorise a further signing key.

use std::collections::BTreeSet;

use wire::api::{AuthorityIdHex, KeyRole};
use wire::key_request::{KeyRequest, SignedKeyRequest};
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::ceremonies::init_ceremony::{approval_of, approve, planned_dta, run, run_in_dir};
use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity, now};
use crate::common::process::CommandOutput;

/// Hands `text` to the operators as a signed order.
fn add(dta: &Dta, customer: &TestCustomer, text: &str) -> CommandOutput {
    let file = customer.arg("tried.key-order");
    std::fs::write(&file, text).unwrap();
    dta.operator(&format!("customer key add acme --signed-by {file:?}"))
}

fn order(dta: &Dta, key: &SigningKey, roles: &[KeyRole]) -> KeyRequest {
    let mut authority = [0; 32];
    hex::decode_to_slice(dta.authority_id(), &mut authority).unwrap();
    KeyRequest {
        authority: AuthorityIdHex::from_bytes(authority),
        customer: "acme".to_owned(),
        key: key.verifying_key().clone(),
        roles: roles.iter().copied().collect::<BTreeSet<_>>(),
        not_before: None,
        not_after: None,
        created: now(),
        expires: now() + 3_600,
    }
}

fn signed(order: KeyRequest, key: &SigningKey) -> String {
    SignedKeyRequest::sign(order, key).unwrap().to_text()
}

fn new_key() -> SigningKey {
    SigningKey::generate(SignatureAlgorithm::EcdsaP256Sha256).unwrap()
}

#[test]
fn a_customers_key_signs_for_a_further_one_which_has_the_roles_of_the_request() {
    let dta = Dta::unlocked("order");
    let customer = TestCustomer::register(&[&dta], "acme");
    let next = TestCustomer::register(&[], "next");
    let public = next.arg("customer.pub");

    // An operator alone cannot add a key.
    let printed = dta.operator(&format!("customer key add acme --key {public:?}"));
    let printed = printed.failed(4);
    assert!(
        printed.contains("an operator cannot add a key alone"),
        "{printed}"
    );
    assert!(
        printed.contains("try: have the customer run `dta request sign-key`"),
        "{printed}"
    );

    let file = customer.sign_key(&dta, &public, &["--role", "permit"]);
    let add = format!("customer key add acme --signed-by {file:?}");
    let shown = dta.operator(&add).ok();
    let keyid = next.key.verifying_key().keyid();
    assert!(
        shown.contains(&format!("acme: added signing key {keyid} (permit)\n")),
        "{shown}"
    );
    next.wait_until_known(&dta);
    let answer = next.client_share(&dta, &new_identity());
    assert_eq!(
        (answer.status, answer.problem().as_str()),
        (403, "not-permitted")
    );

    let entry = dta.audit_entries().pop().unwrap();
    assert_eq!(entry["event"], "refused");
    let entries = dta.audit_entries();
    let added = entries
        .iter()
        .rfind(|entry| entry["event"] == "key-added")
        .unwrap();
    assert_eq!(added["signed_by"], customer.key.verifying_key().keyid());
    let text = std::fs::read(&file).unwrap();
    let hash = SignedKeyRequest::parse(&text).unwrap().request.hash();
    assert_eq!(added["order"], hex::encode(hash));
    dta.audit_verify().ok();

    // The order works only once, even after the key is gone.
    let printed = dta.operator(&add).failed(6);
    assert!(printed.contains(&keyid), "{printed}");
    dta.operator(&format!("customer key revoke acme {keyid:?}"))
        .ok();
    dta.operator(&add).failed(6);
}

#[test]
fn a_request_that_the_customer_did_not_sign_is_refused_and_the_reason_said() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let stranger = TestCustomer::register(&[&dta], "beta");
    let new = new_key();
    let permit = || order(&dta, &new, &[KeyRole::Permit]);
    let refused = |text: &str, expected: &str| {
        let printed = add(&dta, &customer, text).failed(4);
        let one_line = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(one_line.contains(expected), "{printed}");
        assert!(printed.contains("try: "), "{printed}");
    };

    refused(&permit().to_text(), "the key request is not signed");
    refused(&signed(permit(), &stranger.key), "is not a key of acme");
    refused(&signed(permit(), &new), "is not a key of acme");
    let good = signed(permit(), &customer.key);
    let altered = good.replace("roles permit", "roles enrol,permit");
    refused(&altered, "the request was changed after it was signed");
    let lift = order(&dta, &new, &[KeyRole::Permit, KeyRole::Lift]);
    refused(
        &signed(lift, &customer.key),
        "the key request grants the role lift, which",
    );
    let expired = KeyRequest {
        created: now() - 7_200,
        expires: now() - 3_600,
        ..permit()
    };
    refused(
        &signed(expired, &customer.key),
        "the key request has expired",
    );
    let early = KeyRequest {
        created: now() + 7_200,
        expires: now() + 10_800,
        ..permit()
    };
    refused(&signed(early, &customer.key), "is dated in the future");
    let elsewhere = KeyRequest {
        authority: AuthorityIdHex::from_bytes([7; 32]),
        ..permit()
    };
    refused(
        &signed(elsewhere, &customer.key),
        "the key request is for D-TA 0707",
    );
    let other = KeyRequest {
        customer: "beta".to_owned(),
        ..permit()
    };
    refused(
        &signed(other, &customer.key),
        "the key request is for customer beta, not acme",
    );
    refused("dta key order v2\n", "it is not a key request");

    // The ticket role grants no more than the roles for shares and permits.
    let ticket = order(&dta, &new_key(), &[KeyRole::Ticket]);
    add(&dta, &customer, &signed(ticket, &customer.key)).ok();
    // A permit-only key cannot grant other roles, and a revoked key can grant none.
    add(&dta, &customer, &good).ok();
    let enrol = order(&dta, &new_key(), &[KeyRole::Enrol]);
    refused(
        &signed(enrol, &new),
        "the key request grants the role enrol, which",
    );
    let next = order(&dta, &new_key(), &[KeyRole::Permit]);
    let keyid = new.verifying_key().keyid();
    dta.operator(&format!("customer key revoke acme {keyid:?}"))
        .ok();
    refused(&signed(next, &new), ", which was revoked");
}

#[test]
fn two_approvers_of_the_plan_give_a_key_its_roles_and_one_of_them_does_not() {
    let mut dta = planned_dta("approved");
    approve(&dta, "xena").ok();
    approve(&dta, "yves").ok();
    let approvals = [approval_of(&dta, "xena"), approval_of(&dta, "yves")];
    run(&dta, &[&approvals[0], &approvals[1]]).ok();
    dta.start();
    dta.unlock(&[1, 2]);
    let _customer = TestCustomer::register(&[&dta], "acme");
    let lift = TestCustomer::register(&[], "lift");
    let public = lift.arg("customer.pub");
    let file = dta.arg("acme.key-order");
    let made = dta.operator(&format!(
        "customer key order acme --key {public:?} --role lift --out {file:?}"
    ));
    let made = made.ok();
    assert!(made.contains("\nroles lift\n"), "{made}");

    let approve = |name: &str, order: &str, out: &str| {
        std::fs::create_dir_all(dta.path(out)).unwrap();
        let key = format!("{name}.holder");
        let printed = run_in_dir(
            &dta,
            &format!(
                "ceremony approve {order:?} --of plan.toml --holder-key {key:?} \
                 --passphrase-file passphrase --out {out:?} --json"
            ),
        )
        .ok();
        let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
        dta.arg(printed["approval"].as_str().unwrap())
    };
    let xena = approve("xena", "acme.key-order", ".");
    let yves = approve("yves", "acme.key-order", ".");
    let add = |approvals: &[&str], plan: &str, transcript: &str| {
        let plan = dta.arg(plan);
        let transcript = dta.arg(transcript);
        let mut line = vec!["customer", "key", "add", "acme", "--order", &file];
        line.extend(["--plan", &plan, "--transcript", &transcript]);
        for approval in approvals {
            line.extend(["--approval", approval]);
        }
        dta.operator(&line)
    };
    let refused = |output: CommandOutput, expected: &str| {
        let printed = output.failed(4);
        let one_line = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(one_line.contains(expected), "{printed}");
    };
    let plan = "plan.toml";
    let transcript = "out/transcript.json";
    refused(
        add(&[&xena], plan, transcript),
        "needs 2 approvals of this exact file but has 1 (xena)",
    );
    refused(
        add(&[&xena, &xena], plan, transcript),
        "xena has already approved; each approver counts only once",
    );
    // The founding's approvals cover the plan, not this order.
    refused(
        add(&[&xena, &dta.arg(&approvals[1])], plan, transcript),
        "yves approved a different plan",
    );
    // A plan with other approvers is not the one that was carried out. Neither is another D-TA's transcript.
    let text = std::fs::read_to_string(dta.path(plan)).unwrap();
    std::fs::write(dta.path("other.toml"), format!("{text}\n# another\n")).unwrap();
    refused(
        add(&[&xena, &yves], "other.toml", transcript),
        "but the transcript records",
    );
    let text = std::fs::read_to_string(dta.path(transcript)).unwrap();
    std::fs::write(
        dta.path("other.json"),
        text.replacen("\"tool\":\"", "\"tool\":\"x", 1),
    )
    .unwrap();
    refused(
        add(&[&xena, &yves], plan, "other.json"),
        "but the latest transcript hash in the audit log is",
    );
    let mut unsigned: serde_json::Value = serde_json::from_str(&text).unwrap();
    unsigned["signature"] = "00".repeat(64).into();
    std::fs::write(dta.path("unsigned.json"), unsigned.to_string()).unwrap();
    refused(
        add(&[&xena, &yves], plan, "unsigned.json"),
        "the transcript is not signed by a node key of this D-TA",
    );
    // Approvals of an order with other roles.
    let changed = std::fs::read_to_string(&file)
        .unwrap()
        .replace("roles lift", "roles enrol");
    std::fs::write(dta.path("changed.key-order"), changed).unwrap();
    let elsewhere = approve("yves", "changed.key-order", "elsewhere");
    refused(
        add(&[&xena, &elsewhere], plan, transcript),
        "yves approved a different plan",
    );

    let shown = add(&[&xena, &yves], plan, transcript).ok();
    let keyid = lift.key.verifying_key().keyid();
    assert!(
        shown.contains(&format!("added signing key {keyid} (lift)\n")),
        "{shown}"
    );
    let entries = dta.audit_entries();
    let added = entries
        .iter()
        .rfind(|entry| entry["event"] == "key-added")
        .unwrap();
    assert_eq!(added["approved_by"], serde_json::json!(["xena", "yves"]));
    assert!(added.get("signed_by").is_none());
    add(&[&xena, &yves], plan, transcript).failed(6);

    // The D-TA has the documents itself. One of release 0.10.0 keeps those that it is given.
    let third = new_key().verifying_key().to_pem();
    std::fs::write(dta.path("third.pub"), third).unwrap();
    let add = "dta customer key add acme --order third.key-order --approval .";
    dta.sh(&format!(
        "mkdir -p far/away desk; mv plan.toml other.toml out/transcript.json far/away; cd desk
         dta customer key order acme --key ../third.pub --out third.key-order
         for name in xena yves; do
           dta ceremony approve third.key-order --holder-key ../$name.holder --passphrase-file ../passphrase
         done
         {add}; rm -r ../state/records third.key-order.plan"
    ))
    .ok();
    let add = format!("cd desk; {add}");
    refused(dta.sh(&add), "records lack the transcript");
    let given = "--transcript ../far/away/transcript.json --plan ../far/away";
    refused(
        dta.sh(&format!("{add} {given}/other.toml")),
        "but the transcript records",
    );
    refused(dta.sh(&add), "records lack the plan");
    dta.sh(&format!("{add} {given}/plan.toml")).failed(6);
    dta.sh("cmp far/away/plan.toml state/records/1-*/plan.toml")
        .ok();
}

#[test]
fn a_d_ta_without_approvers_says_that_only_the_customer_can_sign() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let file = dta.arg("acme.key-order");
    let key = new_key();
    let public = customer.arg("third.pub");
    std::fs::write(&public, key.verifying_key().to_pem()).unwrap();
    let line = format!("customer key order acme --key {public:?} --out {file:?}");
    dta.operator(&line).ok();
    let text = |name| std::fs::read_to_string(dta.path(name)).unwrap();
    let request = serde_json::json!({
        "v": 1, "id": 1, "op": "key-add", "name": "acme", "order": text("acme.key-order"),
        "approved": { "plan": text("plan.toml"), "transcript": text("out/transcript.json"), "approvals": [] },
    });
    use std::io::{BufRead, BufReader, Write};
    let mut stream = std::os::unix::net::UnixStream::connect(dta.path("operator.sock")).unwrap();
    writeln!(stream, "{request}").unwrap();
    let mut line = Vec::new();
    BufReader::new(stream).read_until(b'\n', &mut line).unwrap();
    let reply: serde_json::Value = serde_json::from_slice(&line).unwrap();
    assert_eq!(
        reply["problem"]["detail"],
        "this D-TA's plan names no approvers"
    );
}
