//! HTTP as other people's libraries speak it.

use base64::prelude::*;
use serde_json::{Value, json};

use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer, new_identity, send_with};
use crate::common::http::HttpsConnection;
use crate::common::process::wait_for;
use crate::common::shell_commands::assert_contains;

#[test]
fn head_works_wherever_get_does_over_both_protocols() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    for protocol in ["--http1.1", "--http2"] {
        let head = |path: &str, more: &str| {
            dta.sh(&format!(
                "curl -sSI {protocol} --cacert ca.pem https://{}{path} {more}",
                dta.public_authority()
            ))
            .ok()
        };
        for (path, status) in [
            ("/v1/authority", " 200"),
            ("/v1/openapi.json", " 200"),
            ("/v1/revocations", " 401"),
            ("/v1/client-shares", " 405"),
            ("/none", " 404"),
        ] {
            let printed = head(path, "");
            assert_contains(printed.lines().next().unwrap(), status);
            assert_contains(&printed, "content-length: ");
            assert_contains(&printed, "x-request-id: ");
            assert_eq!(
                printed.contains("www-authenticate: Signature"),
                status == " 401"
            );
        }
        let draft = RequestDraft {
            method: "HEAD",
            body: Vec::new(),
            ..customer.draft(&dta, "/v1/revocations", &json!(null))
        };
        let fields: String = customer
            .sign(&draft)
            .iter()
            .map(|(name, value)| format!(" -H '{name}: {value}'"))
            .collect();
        assert_contains(
            head("/v1/revocations", &fields).lines().next().unwrap(),
            " 200",
        );
    }
}

#[test]
fn a_missing_or_double_host_is_refused_and_the_log_has_the_id_of_the_reply() {
    let dta = Dta::unlocked("solo");
    for (rest, status) in [
        ("1.1\r\n", 400),
        ("1.1\r\nhost: a\r\nhost: b\r\n", 400),
        ("1.1\r\nhost: a\r\nx-request-id: mine\r\n", 200),
        ("1.0\r\n", 200),
    ] {
        let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
        let answer = connection
            .exchange(&format!("GET /v1/authority HTTP/{rest}\r\n"), b"")
            .unwrap();
        let id = answer.header("x-request-id").unwrap();
        assert_eq!((answer.status, id.len()), (status, 16), "{rest}");
        wait_for("the log line", || dta.proxy_log().contains(id));
    }
}

#[test]
fn both_log_formats_add_the_request_id_to_the_lines_of_that_request_only() {
    let mut dta = Dta::initialise("request-id", 2, 3);
    dta.start();
    dta.authority = None;
    let mut authority = dta.spawn_authority(&[("DTA_LOG_FORMAT", "json")]);
    authority.wait_until("sealed", || dta.operator("status").code == 3);
    dta.authority = Some(authority);
    dta.unlock(&[1, 2]);

    // The proxy forwards this request, and the authority refuses it.
    let answer = dta.ask_unsigned("/v1/log", "from=never");
    let id = answer.header("x-request-id").unwrap();
    let text = format!(r#"request{{id="{id}"}}: answered"#);
    wait_for("the proxy's line", || dta.proxy_log().contains(&text));
    wait_for("the authority's line", || dta.authority_log().contains(id));

    dta.operator("lock").ok();
    let log = dta.authority_log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains(id)));
    assert_eq!(lines.len(), 1, "{log}");
    let line: Value = serde_json::from_str(lines[0]).unwrap();
    assert_eq!(line["message"], "refused");
    assert_eq!(line["span"], json!({ "name": "request", "id": id }));
}

#[test]
fn a_ticket_is_taken_with_alg_ed25519_a_lower_case_scheme_and_a_charset() {
    let dta = Dta::unlocked("solo");
    let identity = new_identity();
    let recipient = "09".repeat(32);
    let made = dta.sh(&format!("dta request new-key --out a.key >&2; dta customer add a --key a.pub --role ticket --key-file a.key >customer.toml
        dta request ticket --identity {identity} --recipient {recipient} --out ticket >&2; cat ticket")).ok();
    let key = client::config::read_signing_key(&dta.path("a.key")).unwrap();
    let header =
        json!({ "alg": "Ed25519", "kid": key.verifying_key().keyid(), "typ": "dta-ticket+jwt" });
    let signed = format!(
        "{}.{}",
        BASE64_URL_SAFE_NO_PAD.encode(header.to_string()),
        made.split('.').nth(1).unwrap()
    );
    let signature = BASE64_URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).unwrap());
    let fields = [
        (
            "authorization".to_owned(),
            format!("dta-ticket {signed}.{signature}"),
        ),
        (
            "content-type".to_owned(),
            "Application/JSON; charset=UTF-8".to_owned(),
        ),
    ];
    let draft = TestCustomer::register(&[&dta], "b").draft(
        &dta,
        "/v1/client-shares",
        &json!({ "identity": identity, "recipient": recipient }),
    );
    let answer = send_with(&dta, &draft, &fields);
    assert_eq!(answer.status, 200, "{}", answer.json());
}
