//! Tickets: a customer's server lets its user's device fetch a share by itself.

use serde_json::json;

use crate::api::bad_requests::assert_problem;
use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer, new_identity, send_with};
use crate::common::http::HttpResponse;
use crate::common::process::run;

/// D-TAs, a customer whose key may sign tickets there, and a device with nothing but its own key and pins.
pub(crate) struct LiveTicketFixture {
    pub(crate) dtas: Vec<Dta>,
    pub(crate) customer: TestCustomer,
    pub(crate) recipient: String,
}

impl LiveTicketFixture {
    pub(crate) fn new(names: &[&str]) -> Self {
        let dtas: Vec<_> = names.iter().map(|name| Dta::unlocked(name)).collect();
        let customer = TestCustomer::register(&[], "acme");
        let public = customer.arg("customer.pub");
        let roles = ["enrol", "permit", "server-share", "ticket"];
        let roles = roles.iter().flat_map(|role| ["--role", role]);
        let add = ["customer", "add", "acme", "--key", &public];
        let add: Vec<_> = add.into_iter().chain(roles).collect();
        for dta in &dtas {
            dta.operator(&add).ok();
        }
        customer.pin_again(&dtas.iter().collect::<Vec<_>>(), "");
        let config = std::fs::read_to_string(customer.path("customer.toml")).unwrap();
        let pins = config.replace("key_file = \"customer.key\"\n", "");
        std::fs::write(customer.path("device.toml"), pins).unwrap();
        let out = customer.arg("device.hpke");
        let made = run(&format!("request new-device-key --json --out {out:?}"), &[]);
        let made: serde_json::Value = serde_json::from_str(&made.ok()).unwrap();
        let recipient = made["recipient"].as_str().unwrap().to_owned();
        Self {
            dtas,
            customer,
            recipient,
        }
    }

    /// Writes tickets for all D-TAs to a new file, and returns the first.
    pub(crate) fn tickets(&self, identity: &str, operation: &str, file: &str) -> String {
        self.tickets_for(identity, &format!("--for {operation:?}"), file)
    }

    fn tickets_for(&self, identity: &str, operation: &str, file: &str) -> String {
        let out = self.customer.arg(file);
        self.customer
            .request(&format!(
                "ticket --out {out:?} {operation} --identity {identity:?} --recipient {:?}",
                self.recipient
            ))
            .ok();
        let text = std::fs::read_to_string(&out).unwrap();
        text.lines().next().unwrap().to_owned()
    }

    /// As the device: without the customer's signing key.
    pub(crate) fn redeem(&self, what: &str, file: &str) -> crate::common::process::CommandOutput {
        let tickets = self.customer.arg(file);
        let key = self.customer.arg("device.hpke");
        let config = self.customer.arg("device.toml");
        run(
            &format!(
                "request {what} --ticket {tickets:?} --device-key {key:?} --config {config:?}"
            ),
            &[],
        )
    }

    /// Sends a ticket by hand.
    fn send(&self, ticket: &str, draft: &RequestDraft, more: &[(&str, &str)]) -> HttpResponse {
        let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let mut fields = vec![
            field("authorization", &format!("DTA-Ticket {ticket}")),
            field("content-type", "application/json"),
        ];
        fields.extend(more.iter().map(|(name, value)| field(name, value)));
        send_with(&self.dtas[0], draft, &fields)
    }

    fn draft(&self, identity: &str) -> RequestDraft {
        let body = json!({ "identity": identity, "recipient": self.recipient });
        self.customer
            .draft(&self.dtas[0], "/v1/client-shares", &body)
    }
}

#[test]
fn a_device_without_any_signing_key_gets_the_share_that_its_customer_would_get() {
    let fixture = LiveTicketFixture::new(&["north", "south"]);
    let identity = new_identity();
    fixture.tickets(&identity, "client-share", "share.tickets");
    let what = format!("client-share --identity {identity:?} --raw");
    let redeemed = fixture.redeem(&what, "share.tickets").ok();
    let signed = fixture.customer.request(&what).ok();
    assert_eq!(redeemed, signed);

    let two_days = "--for time-permit --days 2";
    fixture.tickets_for(&identity, two_days, "permit.tickets");
    let what = format!("time-permit --identity {identity:?} --days 2 --raw");
    let redeemed = fixture.redeem(&what, "permit.tickets").ok();
    assert_eq!(redeemed.lines().count(), 2);
    assert_eq!(redeemed, fixture.customer.request(&what).ok());
    // A device cannot get more days than its customer's server allowed.
    fixture.tickets(&identity, "time-permit", "today.tickets");
    let printed = fixture.redeem(&what, "today.tickets").failed(4);
    assert!(
        printed.contains("the ticket is for permits until"),
        "{printed}"
    );

    // The same file again is the same request, but for its key: the pins name one, as before.
    let what = format!("client-share --identity {identity:?} --raw");
    assert_eq!(fixture.redeem(&what, "share.tickets").ok(), signed);
    let printed = fixture.redeem(
        &format!("client-share --identity {:?}", new_identity()),
        "share.tickets",
    );
    let printed = printed.failed(4);
    assert!(
        printed.contains("the ticket is valid only for the identity that it names"),
        "{printed}"
    );
}

#[test]
fn a_ticket_is_for_one_request_also_after_a_restart() {
    let mut fixture = LiveTicketFixture::new(&["again"]);
    let identity = new_identity();
    let ticket = fixture.tickets(&identity, "client-share", "tickets");
    let draft = fixture.draft(&identity);
    let first = fixture.send(&ticket, &draft, &[]);
    assert_eq!(first.status, 200, "{:?}", first.json());
    assert!(first.json()["ciphertext"].is_string() && first.json()["share"].is_null());
    assert!(first.header("dta-ticket-digest").is_some());
    let mut other = draft.clone();
    other.body = [&draft.body[..draft.body.len() - 1], b",\"key\":\"k1\"}"].concat();
    assert_problem(&fixture.send(&ticket, &other, &[]), 409, "replayed");

    fixture.dtas[0].authority.as_mut().unwrap().kill();
    fixture.dtas[0].start_authority();
    fixture.dtas[0].unlock(&[1, 2]);
    fixture.dtas[0].wait_for_the_proxy();
    assert_problem(&fixture.send(&ticket, &other, &[]), 409, "replayed");
    // The device whose reply was lost in the crash asks once more.
    assert_eq!(fixture.send(&ticket, &draft, &[]).status, 200);

    let entries = fixture.dtas[0].audit_entries();
    let redeemed: Vec<_> = entries
        .iter()
        .filter(|entry| entry["event"] == "client-share" && entry["ticket"].is_string())
        .collect();
    assert_eq!(redeemed.len(), 2);
    assert_eq!(redeemed[0]["ticket"], redeemed[1]["ticket"]);
    let log = format!("{entries:?}");
    assert!(!log.contains(&identity) && !log.contains(&ticket));
}

#[test]
fn a_stolen_ticket_gives_nothing_to_another_key() {
    let mut fixture = LiveTicketFixture::new(&["stolen"]);
    let identity = new_identity();
    let ticket = fixture.tickets(&identity, "client-share", "tickets");
    let mut draft = fixture.draft(&identity);
    let thief = "11".repeat(32);
    draft.body = json!({ "identity": identity, "recipient": thief })
        .to_string()
        .into_bytes();
    assert_problem(&fixture.send(&ticket, &draft, &[]), 403, "not-permitted");
    // The thief has not even used the ticket up, including after a restart replays the log.
    fixture.dtas[0].authority.take().unwrap().kill();
    fixture.dtas[0].start_authority();
    fixture.dtas[0].unlock(&[1, 2]);
    let answer = fixture.send(&ticket, &fixture.draft(&identity), &[]);
    assert_eq!(answer.status, 200, "{:?}", answer.json());
}

#[test]
fn a_suspended_customer_and_a_revoked_key_end_their_tickets() {
    let fixture = LiveTicketFixture::new(&["ended"]);
    let identity = new_identity();
    let ticket = fixture.tickets(&identity, "client-share", "tickets");
    fixture.dtas[0].operator("customer suspend acme").ok();
    assert_problem(
        &fixture.send(&ticket, &fixture.draft(&identity), &[]),
        403,
        "suspended",
    );
    fixture.dtas[0].operator("customer resume acme").ok();
    let ticket = fixture.tickets(&identity, "client-share", "more");
    let keyid = fixture.customer.key.verifying_key().keyid();
    let revoke = format!("customer key revoke acme {keyid:?}");
    fixture.dtas[0].operator(&revoke).ok();
    assert_problem(
        &fixture.send(&ticket, &fixture.draft(&identity), &[]),
        401,
        "unknown-key",
    );
}

#[test]
fn pages_of_registered_origins_may_redeem_tickets_and_no_others() {
    let fixture = LiveTicketFixture::new(&["pages"]);
    let policy = fixture.customer.path("policy.toml");
    std::fs::write(&policy, "origins = [\"https://app.example\"]\n").unwrap();
    let file = policy.display().to_string();
    let set = format!("customer policy set acme --file {file:?}");
    fixture.dtas[0].operator(&set).ok();
    let good = "https://app.example";
    let evil = "https://evil.example";
    let identity = new_identity();

    let mut preflight = fixture.draft(&identity);
    preflight.method = "OPTIONS";
    preflight.body.clear();
    let ask = |origin: &str| {
        let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let fields = [
            field("origin", origin),
            field("access-control-request-method", "POST"),
            field(
                "access-control-request-headers",
                "authorization,content-type",
            ),
        ];
        send_with(&fixture.dtas[0], &preflight, &fields)
    };
    // The proxy learns of the policy a little later.
    let allowed = (0..100).find_map(|_| {
        let answer = ask(good);
        std::thread::sleep(std::time::Duration::from_millis(50));
        (answer.status == 204).then_some(answer)
    });
    let allowed = allowed.expect("the origin is registered");
    assert_eq!(allowed.header("access-control-allow-origin"), Some(good));
    assert_eq!(allowed.header("access-control-allow-methods"), Some("POST"));
    let answer = ask(evil);
    assert_problem(&answer, 403, "not-permitted");
    assert_eq!(answer.header("access-control-allow-origin"), None);

    let ticket = fixture.tickets(&identity, "client-share", "tickets");
    let draft = fixture.draft(&identity);
    let answer = fixture.send(&ticket, &draft, &[("origin", good)]);
    assert_eq!(answer.status, 200, "{:?}", answer.json());
    assert_eq!(answer.header("access-control-allow-origin"), Some(good));
    let exposed = answer.header("access-control-expose-headers").unwrap();
    assert!(exposed.contains("signature-input"), "{exposed}");
    let ticket = fixture.tickets(&identity, "client-share", "more");
    let answer = fixture.send(&ticket, &draft, &[("origin", evil)]);
    assert_problem(&answer, 403, "not-permitted");
    assert_eq!(answer.header("access-control-allow-origin"), None);
}
