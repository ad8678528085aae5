//! Revocations, over real processes: enforced, durable, logged, listed and lifted.

use serde_json::{Value, json};

use crate::api::bad_requests::day;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::http::HttpResponse;
use crate::common::{Dta, write_private};
use crate::storage::backup::{backup, lose_the_disk, restore};

/// A D-TA with one customer, whose second key may lift revocations and nothing else.
fn world(name: &str) -> (Dta, TestCustomer) {
    let dta = Dta::unlocked(name);
    let customer = TestCustomer::register(&[], "acme");
    let out = customer.arg("second.key");
    crate::common::process::run(&format!("request new-key --out {out:?}"), &[]).ok();
    register(&dta, &customer);
    customer.pin_again(&[&dta], "");
    customer.wait_until_known(&dta);
    (dta, customer)
}

fn register(dta: &Dta, customer: &TestCustomer) {
    let public = customer.arg("customer.pub");
    let lift = customer.arg("second.pub");
    let add = format!("customer add acme --key {public:?} --lift-key {lift:?}");
    dta.operator(&add).ok();
}

/// `dta request ...` with the second key.
fn second(customer: &TestCustomer, arguments: &str) -> crate::common::process::CommandOutput {
    let config = std::fs::read_to_string(customer.path("customer.toml")).unwrap();
    let config = config.replace("customer.key", "second.key");
    write_private(&customer.path("second.toml"), &config);
    let file = customer.arg("second.toml");
    crate::common::process::run(&format!("request {arguments} --config {file:?}"), &[])
}

fn permit(
    dta: &Dta,
    customer: &TestCustomer,
    identities: &[&str],
    from: i64,
    days: u32,
) -> HttpResponse {
    let body = json!({ "identities": identities, "from": day(from), "days": days });
    customer.send(dta, &customer.draft(dta, "/v1/time-permits", &body))
}

fn revoke(dta: &Dta, customer: &TestCustomer, body: &Value) -> HttpResponse {
    customer.send(dta, &customer.draft(dta, "/v1/revocations", body))
}

#[test]
fn a_revoked_identity_gets_no_permits_from_the_day_after_the_last_that_was_issued() {
    let (dta, customer) = world("revoke");
    let lost = new_identity();
    let other = new_identity();
    assert_eq!(permit(&dta, &customer, &[&lost, &other], 0, 1).status, 200);

    let answer = revoke(&dta, &customer, &json!({ "identity": lost }));
    assert_eq!(answer.status, 200, "{:?}", answer.json());
    assert!(answer.header("signature").is_some());
    assert_eq!(
        answer.json()["effective_from"],
        day(1),
        "today's is out already"
    );
    // If nothing was ever issued, the revocation takes effect at once.
    let fresh = new_identity();
    let answer = revoke(&dta, &customer, &json!({ "identity": fresh }));
    assert_eq!(answer.json()["effective_from"], day(0));

    assert_eq!(permit(&dta, &customer, &[&lost], 0, 1).status, 200);
    let mixed = permit(&dta, &customer, &[&other, &lost], 0, 2);
    assert_eq!(mixed.status, 200);
    let chunk = &mixed.json()["chunks"][0];
    let revoked = json!([{ "identity": lost, "from": day(1) }]);
    assert_eq!(chunk["revoked"], revoked);
    let permits = chunk["permits"].as_array().unwrap();
    assert!(permits.len() == 2 && permits.iter().all(|one| one["identity"] == other));
    let refused = permit(&dta, &customer, &[&lost], 0, 2);
    assert_eq!(
        (refused.status, refused.problem().as_str()),
        (403, "revoked")
    );
    assert_eq!(refused.json()["revoked"], json!([lost]));
    let expected = format!("identity {lost} is revoked as of {}", day(1));
    assert_eq!(refused.json()["detail"], expected);
    assert_eq!(
        permit(&dta, &customer, &[&fresh], 1, 1).problem(),
        "revoked"
    );
    assert_eq!(permit(&dta, &customer, &[&other], 0, 2).status, 200);
    // A later day does not postpone the revocation, and a client share is not a permit.
    let later = json!({ "identity": lost, "from": day(30) });
    assert_eq!(
        revoke(&dta, &customer, &later).json()["effective_from"],
        day(1)
    );
    assert_eq!(customer.client_share(&dta, &lost).status, 200);
}

#[test]
fn a_refusal_names_the_requested_day_even_after_a_restore_until_an_earlier_request() {
    let (mut dta, customer) = world("revoke-dated");
    let leaver = new_identity();
    let other = new_identity();
    backup(&dta, "one.backup").ok();
    assert_eq!(permit(&dta, &customer, &[&leaver], 0, 7).status, 200);

    let revoke_from = |dta: &Dta, days| {
        let body = json!({ "identity": leaver, "from": day(days) });
        assert_eq!(revoke(dta, &customer, &body).status, 200);
    };
    let requested = |dta: &Dta| {
        let alone = permit(dta, &customer, &[&leaver], 0, 9).json();
        let both = permit(dta, &customer, &[&leaver, &other], 0, 9).json();
        let listed = &both["chunks"][0]["revoked"][0];
        assert_eq!(listed["from"], day(7), "the permits until then are out");
        assert_eq!(listed["requested_from"], alone["requested_from"]);
        alone["requested_from"].clone()
    };
    for days in [4, 3, 5] {
        revoke_from(&dta, days);
    }

    lose_the_disk(&mut dta);
    let audit = dta.arg("saved");
    restore(
        &dta,
        "one.backup",
        &format!("--audit {audit:?} --accept-older"),
    )
    .ok();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    write_private(&dta.path("wider.toml"), "permit_window_days = 9");
    let wider = dta.arg("wider.toml");
    dta.operator(&format!("customer policy set acme --file {wider:?}"))
        .ok();

    assert_eq!(requested(&dta), day(3));
    revoke_from(&dta, 2);
    assert_eq!(requested(&dta), day(2));
    revoke_from(&dta, 0);
    revoke_from(&dta, 2);
    assert_eq!(requested(&dta), Value::Null);
}

#[test]
fn a_revocation_survives_a_kill_a_rotation_and_a_reload_and_is_lifted_by_its_role_alone() {
    let (mut dta, customer) = world("revoke-kill");
    let lost = new_identity();
    let printed = customer
        .request(&format!("revoke --identity {lost:?}"))
        .ok();
    assert!(
        printed.contains(&format!("revoked from {} on", day(0))),
        "{printed}"
    );
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    assert_eq!(permit(&dta, &customer, &[&lost], 0, 1).problem(), "revoked");

    // The revocation covers all versions of the master key.
    dta.operator("customer rotate acme").ok();
    for key in ["k1", "k2"] {
        let body = json!({ "identities": [lost], "from": day(0), "days": 1, "key": key });
        let draft = customer.draft(&dta, "/v1/time-permits", &body);
        assert_eq!(customer.send(&dta, &draft).problem(), "revoked", "{key}");
    }

    let listed = customer.request("revocations --json").ok();
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed["dtas"][0]["revocations"][0]["identity"], lost);
    let shown = dta.operator("customer revocations acme").ok();
    assert!(shown.contains(&lost), "{shown}");

    let printed = customer
        .request(&format!("lift --identity {lost:?}"))
        .failed(4);
    assert!(printed.contains("does not have the role lift"), "{printed}");
    let printed = second(&customer, &format!("revoke --identity {lost:?}")).failed(4);
    assert!(
        printed.contains("does not have the role revoke"),
        "{printed}"
    );
    let printed = second(&customer, &format!("lift --identity {lost:?}")).ok();
    assert!(printed.contains("lifted"), "{printed}");
    let body = json!({ "identities": [lost], "from": day(0), "days": 1, "key": "k1" });
    let draft = customer.draft(&dta, "/v1/time-permits", &body);
    assert_eq!(customer.send(&dta, &draft).status, 200);
    let printed = second(&customer, &format!("lift --identity {lost:?}")).failed(4);
    assert!(
        printed.contains("this identity is not revoked"),
        "{printed}"
    );

    let entries = dta.audit_entries();
    let of = |event: &str| {
        let of = |entry: &&Value| entry["event"] == event;
        entries.iter().find(of).cloned().unwrap()
    };
    let revoked = of("identity-revoked");
    let lifted = of("revocation-lifted");
    assert_eq!(revoked["effective_from"], day(0));
    assert_eq!(revoked["identities"], lifted["identities"]);
    assert!(!revoked.to_string().contains(&lost), "only tags are logged");
    dta.audit_verify().ok();
    let shown = dta.operator("customer show acme --json").ok();
    let shown: Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["issued"][0]["time_permits"], 1);
    assert_eq!(shown["issued"][0]["day"], day(0));
}

#[test]
fn permits_that_were_issued_before_a_restart_still_count() {
    let (mut dta, customer) = world("revoke-ledger");
    let lost = new_identity();
    assert_eq!(permit(&dta, &customer, &[&lost], 0, 2).status, 200);
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    let answer = revoke(&dta, &customer, &json!({ "identity": lost }));
    assert_eq!(answer.json()["effective_from"], day(2));
    let shown = dta.operator("customer show acme").ok();
    assert!(shown.contains("1 revoked identities"), "{shown}");
    assert!(shown.contains("time permits"), "{shown}");
}

#[test]
fn identities_that_were_revoked_after_the_backup_stay_revoked_when_it_is_restored() {
    let (mut dta, customer) = world("revoke-restored");
    let [early, late, lifted] = [(); 3].map(|()| new_identity());
    let revoked = |dta: &Dta, identity: &str| {
        let answer = revoke(dta, &customer, &json!({ "identity": identity }));
        assert_eq!(answer.status, 200, "{:?}", answer.json());
        answer.json()
    };
    let lift = |identity: &str| second(&customer, &format!("lift --identity {identity:?}"));
    revoked(&dta, &early);
    backup(&dta, "one.backup").ok();
    let before = revoked(&dta, &late);
    revoked(&dta, &lifted);
    lift(&lifted).ok();
    lose_the_disk(&mut dta);
    let audit = dta.arg("saved");
    let printed = restore(
        &dta,
        "one.backup",
        &format!("--audit {audit:?} --accept-older"),
    )
    .ok();
    assert!(printed.contains("identity-revoked acme"), "{printed}");
    let promise = "\nRevoked identities: the revocations among the lost changes above still apply.";
    assert!(printed.contains(promise), "{printed}");
    dta.start_authority();
    dta.unlock(&[1, 2]);
    let asked = |dta: &Dta, identity: &str| permit(dta, &customer, &[identity], 0, 1);
    assert_eq!(asked(&dta, &early).problem(), "revoked");
    assert_eq!(asked(&dta, &late).problem(), "revoked");
    assert_eq!(asked(&dta, &lifted).status, 200);
    // The revocation no longer has a name, because the log never recorded one.
    let list = |dta: &Dta| {
        let mut draft = customer.draft(dta, "/v1/revocations", &json!(null));
        (draft.method, draft.body) = ("GET", Vec::new());
        customer.send(dta, &draft).json()
    };
    let listed = list(&dta);
    assert_eq!(
        (&listed["total"], &listed["unnamed"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(listed["revocations"][0]["identity"], early);

    // The imported revocations are in the registry. A restart finds them there and imports nothing twice.
    let entries = |dta: &Dta| {
        let entries = dta.audit_entries().into_iter();
        entries
            .filter(|entry| entry["event"] == "identity-revoked")
            .count()
    };
    let logged = entries(&dta);
    assert_eq!(
        logged, 4,
        "three orders, and one of them again after the restore"
    );
    dta.authority.as_mut().unwrap().terminate();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    assert_eq!((entries(&dta), list(&dta)), (logged, listed));
    assert_eq!(asked(&dta, &late).problem(), "revoked");

    // Revoking again restores its name and keeps the earlier day. It can then be lifted like any other.
    let again = revoked(&dta, &late);
    assert_eq!(again["effective_from"], before["effective_from"]);
    let listed = list(&dta);
    assert_eq!(
        (&listed["total"], &listed["unnamed"]),
        (&json!(2), &json!(null))
    );
    lift(&late).ok();
    assert_eq!(asked(&dta, &late).status, 200);
    dta.audit_verify().ok();
}

#[test]
fn a_revocation_without_a_name_is_lifted_by_whoever_knows_the_identity() {
    let (mut dta, customer) = world("lift-restored");
    let identity = new_identity();
    let body = json!({ "identity": identity });
    backup(&dta, "one.backup").ok();
    assert_eq!(revoke(&dta, &customer, &body).status, 200);
    lose_the_disk(&mut dta);
    let audit = dta.arg("saved");
    restore(
        &dta,
        "one.backup",
        &format!("--audit {audit:?} --accept-older"),
    )
    .ok();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    assert_eq!(
        permit(&dta, &customer, &[&identity], 0, 1).problem(),
        "revoked"
    );
    let printed = customer.request("revocations").ok();
    assert!(
        printed.contains("0 revoked\n  1 more from before a restore, identities unknown"),
        "{printed}"
    );
    let lift = || second(&customer, &format!("lift --identity {identity:?}"));
    lift().ok();
    assert_eq!(permit(&dta, &customer, &[&identity], 0, 1).status, 200);
    assert!(lift().failed(4).contains("not revoked"));
}

#[test]
fn what_only_one_of_two_d_tas_had_revoked_is_lifted_without_a_complaint() {
    let (one, customer) = world("lifts");
    let other = Dta::unlocked("knows-nothing");
    register(&other, &customer);
    customer.pin_again(&[&one, &other], "");
    customer.wait_until_known(&other);
    let lost = new_identity();
    assert_eq!(
        revoke(&one, &customer, &json!({ "identity": lost })).status,
        200
    );
    let lift = || second(&customer, &format!("lift --identity {lost:?}"));
    let printed = lift().ok();
    assert!(printed.contains("lifts  lifted"), "{printed}");
    assert!(
        printed.contains("knows-nothing  was not revoked"),
        "{printed}"
    );
    let printed = lift().failed(4);
    assert!(printed.contains("is not revoked"), "{printed}");
}
