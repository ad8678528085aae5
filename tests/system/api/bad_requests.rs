//! Requests that must be refused. Each gets its own problem type and status, and no share.

use serde_json::{Value, json};
use wire::key_request::{KeyRequest, SignedKeyRequest};
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer, head, new_identity, now, send_with};
use crate::common::http::{HttpResponse, HttpsConnection};

/// `YYYY-MM-DD`, that many days from today, UTC.
pub(crate) fn day(offset: i64) -> String {
    let today = i64::try_from(now() / 86_400).unwrap();
    let date = wire::api::PermitDate::from_day_number(u32::try_from(today + offset).unwrap());
    date.unwrap().to_string()
}

#[track_caller]
pub(crate) fn assert_problem(answer: &HttpResponse, status: u16, problem: &str) {
    assert_eq!(
        (answer.status, answer.problem().as_str()),
        (status, problem),
        "{:?}",
        answer.json()
    );
    let media = answer.header("content-type").unwrap();
    assert_eq!(media, "application/problem+json");
    assert!(
        answer.json()["detail"]
            .as_str()
            .is_some_and(|detail| detail.len() > 10)
    );
    assert!(!String::from_utf8_lossy(&answer.body).contains("\"share\""));
}

/// Runs a `dta request` that fails, and returns its one object. The flag must change neither exit code nor standard error.
#[track_caller]
fn failure_as_json(customer: &TestCustomer, arguments: &[&str]) -> Value {
    let without = customer.request(&[arguments, &["--json"]].concat());
    let with = customer.request(&[arguments, &["--json", "--json-errors"]].concat());
    assert_eq!((with.code, &with.stderr), (without.code, &without.stderr));

    let object: Value = serde_json::from_str(&with.stdout).unwrap();
    assert_eq!(object["error"]["exit"], with.code, "{object}");

    let mut result = object.clone();
    result.as_object_mut().unwrap().remove("error");
    let earlier: Value = serde_json::from_str(&without.stdout).unwrap_or_else(|_| json!({}));
    assert_eq!(result, earlier);
    object
}

/// One D-TA with one customer serves all requests that change nothing.
struct BadRequestFixture {
    dta: Dta,
    customer: TestCustomer,
}

impl BadRequestFixture {
    fn new(name: &str) -> Self {
        let dta = Dta::unlocked(name);
        let customer = TestCustomer::register(&[&dta], "acme");
        Self { dta, customer }
    }

    fn draft(&self) -> RequestDraft {
        let body = json!({ "identity": new_identity() });
        self.customer.draft(&self.dta, "/v1/client-shares", &body)
    }

    fn send(&self, draft: &RequestDraft) -> HttpResponse {
        self.customer.send(&self.dta, draft)
    }

    fn post(&self, path: &str, body: &Value) -> HttpResponse {
        self.send(&self.customer.draft(&self.dta, path, body))
    }

    /// Signs a good request and lets `bend` change its header fields.
    fn bent(&self, bend: impl Fn(&mut Vec<(String, String)>)) -> HttpResponse {
        let draft = self.draft();
        let mut fields = self.customer.sign(&draft);
        bend(&mut fields);
        send_with(&self.dta, &draft, &fields)
    }
}

fn replace(fields: &mut [(String, String)], name: &str, change: impl Fn(&str) -> String) {
    let field = fields.iter_mut().find(|(found, _)| found == name).unwrap();
    field.1 = change(&field.1);
}

#[test]
fn bad_requests_are_refused_each_with_its_own_problem_type() {
    let world = BadRequestFixture::new("bad");
    assert_eq!(world.send(&world.draft()).status, 200);

    let unsigned = world.bent(|fields| fields.retain(|(name, _)| !name.starts_with("signature")));
    assert_problem(&unsigned, 401, "unsigned");

    let wrong = world.bent(|fields| {
        replace(fields, "signature", |value| {
            let flipped = if &value[10..11] == "A" { "B" } else { "A" };
            format!("{}{flipped}{}", &value[..10], &value[11..])
        });
    });
    assert_problem(&wrong, 401, "bad-signature");
    assert!(
        wrong.json()["signature_base"]
            .as_str()
            .unwrap()
            .contains("\"@method\": POST")
    );

    let mut old = world.draft();
    old.created -= 120;
    assert_problem(&world.send(&old), 401, "expired");
    let mut early = world.draft();
    early.created += 60;
    assert_problem(&world.send(&early), 401, "too-early");

    let under = world.bent(|fields| {
        replace(fields, "signature-input", |value| {
            value.replace(" \"@query\"", "")
        });
    });
    assert_problem(&under, 401, "insufficient-coverage");

    let mut elsewhere = world.draft();
    elsewhere.authority_id = "ab".repeat(32);
    assert_problem(&world.send(&elsewhere), 403, "wrong-authority");

    let stranger = TestCustomer::register(&[], "stranger");
    assert_problem(
        &stranger.send(&world.dta, &world.draft()),
        401,
        "unknown-key",
    );

    let body = json!({ "identity": "zz".repeat(32) });
    assert_problem(&world.post("/v1/client-shares", &body), 400, "malformed");
    let body = json!({ "identity": "ab".repeat(31) });
    assert_problem(&world.post("/v1/client-shares", &body), 400, "malformed");
    let body = json!({ "identity": new_identity(), "extra": 1 });
    assert_problem(&world.post("/v1/client-shares", &body), 400, "malformed");
    let body = json!({ "identity": new_identity(), "key": "k7" });
    assert_problem(&world.post("/v1/client-shares", &body), 422, "key-unknown");
}

#[test]
fn nobody_without_a_key_makes_the_proxy_wait_for_a_body() {
    let world = BadRequestFixture::new("slow");
    let draft = world.draft();
    let mut fields = world.customer.sign(&draft);
    replace(&mut fields, "signature", |value| {
        let flipped = if &value[10..11] == "A" { "B" } else { "A" };
        format!("{}{flipped}{}", &value[..10], &value[11..])
    });
    let mut connection = HttpsConnection::open(&world.dta.ca_pem, world.dta.port).unwrap();
    let begun = std::time::Instant::now();
    let answer = connection.exchange(&head(&draft, &fields), b"").unwrap();
    assert_problem(&answer, 401, "bad-signature");
    assert!(begun.elapsed().as_secs() < 10, "{:?}", begun.elapsed());
}

#[test]
fn an_oversized_body_is_refused() {
    let world = BadRequestFixture::new("large");
    // Even a caller that writes everything before reading sees the reason.
    for length in [40_000, 400_000] {
        let body = json!({ "identity": "ab".repeat(length) });
        assert_problem(&world.post("/v1/client-shares", &body), 413, "too-large");
    }
}

#[test]
fn days_outside_the_window_are_refused_by_name() {
    let world = BadRequestFixture::new("days");
    let ask = |from: String, days: u32| {
        let body = json!({ "identities": [new_identity()], "from": from, "days": days });
        world.post("/v1/time-permits", &body)
    };
    assert_eq!(ask(day(0), 7).status, 200);
    assert_problem(&ask(day(-1), 1), 422, "wrong-day");
    assert_problem(&ask(day(1), 7), 422, "wrong-day");
    assert_problem(&ask("2026-02-30".to_owned(), 1), 400, "malformed");
}

#[test]
fn a_replayed_request_is_refused_also_after_a_restart() {
    let mut world = BadRequestFixture::new("replay");
    let draft = world.draft();
    let fields = world.customer.sign(&draft);
    assert_eq!(send_with(&world.dta, &draft, &fields).status, 200);
    assert_problem(&send_with(&world.dta, &draft, &fields), 409, "replayed");
    world.dta.authority.as_mut().unwrap().kill();
    world.dta.start_authority();
    world.dta.unlock(&[1, 2]);
    assert_eq!(world.send(&world.draft()).status, 200);
    assert_problem(&send_with(&world.dta, &draft, &fields), 409, "replayed");
}

#[test]
fn a_request_signed_for_one_d_ta_is_worthless_at_another() {
    let one = Dta::unlocked("one");
    let two = Dta::unlocked("two");
    let customer = TestCustomer::register(&[&one, &two], "acme");
    let draft = customer.draft(
        &one,
        "/v1/client-shares",
        &json!({ "identity": new_identity() }),
    );
    let fields = customer.sign(&draft);
    assert_problem(&send_with(&two, &draft, &fields), 403, "wrong-authority");
    // Even with the other D-TA's authority id substituted.
    let mut forged = fields.clone();
    replace(&mut forged, "dta-authority", |_| {
        two.authority_id().to_owned()
    });
    assert_problem(&send_with(&two, &draft, &forged), 401, "bad-signature");
    assert_eq!(send_with(&one, &draft, &fields).status, 200);
}

#[test]
fn the_first_request_of_a_new_customer_is_answered() {
    let dta = Dta::unlocked("solo");
    for name in ["one", "two", "three", "four", "five"] {
        let customer = TestCustomer::register(&[], name);
        let public = customer.arg("customer.pub");
        let started = std::time::Instant::now();
        dta.operator(&format!("customer add {name:?} --key {public:?}"))
            .ok();
        let waited = started.elapsed();
        let answer = customer.client_share(&dta, &new_identity());
        // An operator waits at most 2 s for a busy proxy to confirm the change.
        assert!(answer.status == 200 || waited.as_secs() >= 2, "{answer:?}");
    }
}

#[test]
fn a_suspended_customer_is_refused_until_it_is_resumed() {
    let world = BadRequestFixture::new("suspended");
    world.dta.operator("customer suspend acme").ok();
    assert_problem(&world.send(&world.draft()), 403, "suspended");
    let last = world.dta.audit_entries().pop().unwrap();
    assert_eq!(
        (&last["event"], &last["problem"]),
        (&json!("refused"), &json!("suspended"))
    );

    let identity = new_identity();
    for command in ["client-share", "time-permit"] {
        let object = failure_as_json(&world.customer, &[command, "--identity", &identity]);
        assert_eq!(object["error"]["problem"], "suspended", "{object}");
        assert_eq!(object["error"]["signed"], true, "{object}");
        assert_eq!(object["error"]["retry"], false, "{object}");
    }
    let object = failure_as_json(&world.customer, &["revoke", "--identity", "zz"]);
    assert_eq!(object["error"]["exit"], 2, "{object}");

    world.dta.operator("customer resume acme").ok();
    assert_eq!(world.send(&world.draft()).status, 200);

    let out = world.customer.arg("share.json");
    let fetch = format!("server-share --out {out:?} --json");
    let object: Value = serde_json::from_str(&world.customer.request(&fetch).ok()).unwrap();
    assert_eq!(object, json!({ "written": out }));
}

#[test]
fn a_revoked_key_is_refused_and_another_key_of_the_customer_works() {
    let world = BadRequestFixture::new("revoked");
    let second = TestCustomer::register(&[], "second");
    let public = second.arg("customer.pub");
    world.customer.add_key(&world.dta, &public, &[]).ok();
    let old = world.customer.key.verifying_key().keyid();
    world
        .dta
        .operator(&format!("customer key revoke acme {old:?}"))
        .ok();
    assert_problem(&world.send(&world.draft()), 401, "unknown-key");
    second.wait_until_known(&world.dta);
    assert_eq!(second.send(&world.dta, &world.draft()).status, 200);
}

#[test]
fn a_key_whose_id_begins_with_a_hyphen_is_revoked_by_that_id() {
    let world = BadRequestFixture::new("hyphen");
    let key = std::iter::repeat_with(|| SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap())
        .find(|key| key.verifying_key().keyid().starts_with('-'))
        .unwrap();
    let keyid = key.verifying_key().keyid();
    let public = world.customer.arg("hyphen.pub");
    std::fs::write(&public, key.verifying_key().to_pem()).unwrap();
    let customer = |more: &str| world.dta.operator(&format!("customer key {more}")).ok();
    world.customer.add_key(&world.dta, &public, &[]).ok();
    let printed = customer(&format!("revoke acme {keyid:?}"));
    assert_eq!(printed, format!("acme: revoked signing key {keyid}\n"));
    let printed = world.dta.operator("customer show acme").ok();
    let row = printed.lines().find(|line| line.contains(&keyid)).unwrap();
    assert!(row.ends_with(", revoked"), "{printed}");
}

#[test]
fn a_key_is_valid_between_its_times_and_the_next_beside_it() {
    let world = BadRequestFixture::new("times");
    let time = |seconds: u64| {
        let time = quorum::Timestamp::from_unix_seconds(seconds);
        time.expect("a time within the calendar").to_string()
    };
    let add = |who: &str, times: &[(&str, u64)]| {
        let customer = TestCustomer::register(&[], who);
        let at = |flag| {
            times
                .iter()
                .find(|(name, _)| *name == flag)
                .map(|(_, at)| *at)
        };
        let created = crate::common::customer::now();
        // Built by hand, since `dta request sign-key` refuses to write an order for a key that is never valid.
        let order = KeyRequest {
            authority: world.dta.authority_id().parse().unwrap(),
            customer: world.customer.name.clone(),
            key: customer.key.verifying_key().clone(),
            roles: [wire::api::KeyRole::Enrol].into(),
            not_before: at("--not-before"),
            not_after: at("--not-after"),
            created,
            expires: created + 3_600,
        };
        std::fs::write(
            world.dta.path("order"),
            SignedKeyRequest::sign(order, &world.customer.key)
                .unwrap()
                .to_text(),
        )
        .unwrap();
        let output = world.dta.sh(&format!(
            "dta customer key add {} --signed-by order",
            world.customer.name
        ));
        (customer, output)
    };
    let ask = |customer: &TestCustomer| customer.send(&world.dta, &world.draft());
    let now = crate::common::customer::now();

    let (later, printed) = add("later", &[("--not-before", now + 3_600)]);
    let printed = printed.ok();
    assert!(
        printed.contains(&format!("valid from {}", time(now + 3_600))),
        "{printed}"
    );
    let (over, _) = add(
        "over",
        &[("--not-before", now - 7_200), ("--not-after", now - 3_600)],
    );
    let (next, printed) = add(
        "next",
        &[("--not-before", now - 60), ("--not-after", now + 3_600)],
    );
    assert!(
        printed
            .ok()
            .contains(&format!("valid until {}", time(now + 3_600)))
    );
    next.wait_until_known(&world.dta);
    assert_eq!(ask(&next).status, 200);
    assert_eq!(
        world.send(&world.draft()).status,
        200,
        "the old one beside it"
    );
    assert_problem(&ask(&later), 401, "unknown-key");
    assert_problem(&ask(&over), 401, "unknown-key");
    let (_, never) = add("never", &[("--not-before", now), ("--not-after", now)]);
    assert!(
        never.stderr.contains("expires before it becomes valid"),
        "{never:?}"
    );
    assert_ne!(never.code, 0);
    let added = world.dta.audit_entries().into_iter();
    let added: Vec<_> = added
        .filter(|entry| entry["event"] == "key-added")
        .collect();
    assert_eq!(added.last().unwrap()["not_after"], json!(now + 3_600));
}

#[test]
fn a_key_without_the_role_is_refused() {
    let world = BadRequestFixture::new("role");
    let permits = TestCustomer::register(&[], "permits");
    let public = permits.arg("customer.pub");
    let permit = ["--role", "permit"];
    world.customer.add_key(&world.dta, &public, &permit).ok();
    permits.wait_until_known(&world.dta);
    assert_problem(
        &permits.send(&world.dta, &world.draft()),
        403,
        "not-permitted",
    );
}

#[test]
fn a_sealed_authority_answers_503_at_once() {
    let world = BadRequestFixture::new("sealed");
    world.dta.operator("lock").ok();
    let started = std::time::Instant::now();
    let answer = world.send(&world.draft());
    assert_problem(&answer, 503, "sealed");
    assert!(answer.header("retry-after").is_some());
    assert!(started.elapsed() < std::time::Duration::from_secs(5));

    // All but the first of these commands print a result before they fail.
    let identity = new_identity();
    let commands: [&[&str]; 4] = [
        &["server-share"],
        &["revoke", "--identity", &identity],
        &["key"],
        &["log"],
    ];
    for command in commands {
        let object = failure_as_json(&world.customer, command);
        assert_eq!(object["error"]["dta"], "sealed", "{object}");
        assert_eq!(object["error"]["problem"], "sealed", "{object}");
        assert_eq!(object["error"]["signed"], false, "{object}");
        assert_eq!(object["error"]["retry"], false, "{object}");
    }
}

#[test]
fn an_authority_that_is_gone_is_503_and_comes_back() {
    let mut world = BadRequestFixture::new("absent");
    world.dta.authority.as_mut().unwrap().kill();
    assert_problem(&world.send(&world.draft()), 503, "authority-unavailable");
    world.dta.start_authority();
    world.dta.unlock(&[1, 2]);
    assert_eq!(world.send(&world.draft()).status, 200);
}

#[test]
fn unknown_paths_and_methods_are_problems_too() {
    let world = BadRequestFixture::new("paths");
    assert_eq!(world.post("/v1/nothing", &json!({})).status, 404);
    let mut draft = world.draft();
    draft.method = "PUT";
    assert_eq!(world.send(&draft).status, 405);
}

/// Sends a body that cannot arrive with its head, twice on one connection. Returns both statuses.
pub(crate) fn twice_with_a_long_body(ca_pem: &str, port: u16, line: &str, host: &str) -> [u16; 2] {
    let mut connection = HttpsConnection::open(ca_pem, port).unwrap();
    let body = vec![b' '; 60_000];
    let head = format!(
        "{line} HTTP/1.1\r\n{host}content-length: {}\r\n\r\n",
        body.len()
    );
    [(); 2].map(|()| connection.exchange(&head, &body).expect(line).status)
}

#[test]
fn a_refusal_that_needs_no_body_leaves_the_connection_open() {
    let mut world = BadRequestFixture::new("unread");
    let statuses =
        |dta: &Dta, line, host| twice_with_a_long_body(&dta.ca_pem, dta.port, line, host);
    for (line, host, status) in [
        ("PUT /v1/client-shares", "host: a\r\n", 405),
        ("POST /v1/openapi.json", "host: a\r\n", 405),
        ("POST /v1/nothing", "host: a\r\n", 404),
        ("POST /v1/client-shares", "", 400),
    ] {
        assert_eq!(statuses(&world.dta, line, host), [status; 2], "{line}");
    }
    world.dta.authority = None;
    crate::common::process::wait_for("the proxy to miss its authority", || {
        statuses(&world.dta, "POST /v1/client-shares", "host: a\r\n") == [503; 2]
    });
}
