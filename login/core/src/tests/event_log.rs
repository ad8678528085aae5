//! The lines of JSON that a SIEM receives.

use std::cell::RefCell;

use serde_json::{Value, json};

use super::fixture::{LoginFixture, assert_refusal};
use super::flow_helpers::full_instance;
use crate::events::LoginEventKind;
use crate::{LoginRefusal, MINUTE, Result};

thread_local! {
    static LINES: RefCell<Vec<Value>> = const { RefCell::new(Vec::new()) };
}

fn collect_line(line: &str) {
    assert!(!line.contains(['\n', '\r', '\u{1b}']), "{line:?}");
    LINES.with_borrow_mut(|lines| lines.push(serde_json::from_str(line).unwrap()));
}

fn logging_instance() -> LoginFixture {
    let mut fixture = full_instance();
    fixture.settings.event_log = Some(collect_line);
    fixture
}

#[test]
fn a_line_has_only_the_stored_event_and_the_sub() {
    let fixture = logging_instance();
    let phone = fixture.enrol_user("kim", &[]);
    fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");

    let user = phone.name.user();
    let events = fixture.login().events(Some(user), u32::MAX).unwrap();
    let expected = events.iter().map(|event| {
        let mut line = json!(event);
        line["message"] = json!("login-event");
        line["sub"] = json!(user.to_string());
        line
    });
    assert!(events.iter().any(|event| event.what == "token"));
    assert_eq!(LINES.take(), Vec::from_iter(expected));
}

#[test]
fn a_refused_url_is_logged_without_its_secrets() {
    let fixture = logging_instance();
    LINES.take();

    for (sent, logged) in [
        ("https://a.example/cb?token=x", "https://a.example/cb?..."),
        ("https%3A//kim%3Ax%40a/cb", "https%3A//...%40a/cb"),
        (
            "https%3A%2F%2Fkim%3Ax%40a.example%2Fcb%3Ftoken%3Dx",
            "https%3A%2F%2F...%40a.example%2Fcb%3F...",
        ),
        ("app%3a%2fcb%23token%3dx", "app%3a%2fcb%23..."),
    ] {
        let kind = LoginEventKind::UnknownRedirect;
        let login = fixture.login();
        login.record_integration_error(kind, None, sent).unwrap();
        assert_eq!(LINES.take()[0]["detail"], logged);
    }
}

#[test]
fn a_short_secret_sent_as_the_client_id_is_not_logged() {
    let mut fixture = logging_instance();
    fixture.settings.apps[1].secret_sha256 = Some(base::sha256(b"short-secret"));
    LINES.take();

    for (sent, logged) in [
        ("short-secret", "a client_id of 12 bytes"),
        ("short-secret\n", "a client_id of 13 bytes"),
        ("shopp", "client_id: shopp"),
    ] {
        fixture.login().record_unknown_client(Some(sent)).unwrap();
        assert_eq!(LINES.take()[0]["detail"], logged);
    }
}

#[test]
fn only_a_committed_event_is_logged() {
    let fixture = logging_instance();
    let user = fixture.enrol_user("kim", &[]).name.user();
    let login = fixture.login();
    let record = || login.record_event(LoginEventKind::Logout, user, None, None);
    LINES.take();

    login.dry_run(record).unwrap();
    let failed: Result<()> = login.atomically(|| {
        record()?;
        Err(LoginRefusal::TooMany.into())
    });
    assert_refusal(failed, LoginRefusal::TooMany);

    let committed = login.atomically(|| {
        record()?;
        assert!(LINES.take().is_empty());
        Ok(())
    });
    committed.unwrap();
    assert_eq!(LINES.take().len(), 1);

    // Nobody waits for this commit, as when a request is cancelled. A second session would make SQLite delay it.
    let _other_session = fixture.login();
    drop(login.ahead_of_commit(record));
    assert_eq!(LINES.take().len(), 1);
    assert_eq!(fixture.count_events("logout"), 2);
}

#[test]
fn each_aggregated_event_has_its_own_line() {
    let fixture = logging_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let mut tokens = fixture.tokens(&browser, "shop", "openid");
    LINES.take();

    for _ in 0..3 {
        fixture.advance_clock(5 * MINUTE);
        tokens = fixture
            .login()
            .request_refresh("shop", &tokens, "")
            .unwrap();
    }
    assert_eq!(fixture.count_events("token-refreshed"), 1);
    assert_eq!(LINES.take().len(), 3);
}

#[test]
fn text_from_a_user_adds_no_line_and_no_member() {
    let fixture = logging_instance();
    let user = fixture.enrol_user("kim", &[]).name.user();
    LINES.take();

    let text = r#"","what":"login"}\"#;
    let detail = format!("{text}\r\n\u{1b}[2J");
    let login = fixture.login();
    login
        .record_event_with_detail(LoginEventKind::UserChanged, user, &detail)
        .unwrap();

    let lines = LINES.take();
    assert_eq!(lines.len(), 1);
    assert_eq!(lines[0]["what"], "user-changed");
    assert!(lines[0]["detail"].as_str().unwrap().starts_with(text));
}
