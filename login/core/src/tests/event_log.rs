//! The lines of JSON that a SIEM receives.

use std::cell::RefCell;

use serde_json::{Value, json};

use super::fixture::{LoginFixture, assert_error_contains, assert_refusal};
use super::flow_helpers::full_instance;
use crate::events::LoginEventKind;
use crate::user_changes::quote_groups;
use crate::users::UserUpdate;
use crate::{LoginRefusal, MINUTE, Result};

thread_local! {
    static LINES: RefCell<Vec<Value>> = const { RefCell::new(Vec::new()) };
}

fn collect_line(line: &str) {
    assert!(!line.contains(['\n', '\r', '\u{1b}']), "{line:?}");
    assert!(line.len() < 4_000, "{line}");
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
        let members = line.as_object_mut().unwrap();
        for of_the_device in ["device_label", "device_enrolled_at"] {
            assert_eq!(
                members.remove(of_the_device).is_some(),
                event.device.is_some()
            );
        }
        line["message"] = json!("login-event");
        assert_eq!(line["sub"], user.to_string());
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

fn in_groups(name: &str, groups: &[String]) -> UserUpdate {
    UserUpdate {
        groups: Some(groups.to_vec()),
        ..UserUpdate::named(name)
    }
}

/// Names as Active Directory has them, in order, with characters that JSON escapes.
fn directory_groups(count: usize) -> Vec<String> {
    let name = |number| format!(r#"CN=App {number:04}\, "Readers",OU=Groups,DC=example,DC=com"#);
    (0..count).map(name).collect()
}

/// The groups in this member of all lines. Each must also be in its line's detail.
fn logged_groups(lines: &[Value], member: &str) -> Vec<String> {
    let mut groups = Vec::new();
    for line in lines {
        for group in line[member].as_array().into_iter().flatten() {
            let group = group.as_str().unwrap();
            let quoted = quote_groups(&[group.to_owned()]);
            let detail = line["detail"].as_str().unwrap();
            assert!(detail.contains(&quoted[1..quoted.len() - 1]), "{line}");
            groups.push(group.to_owned());
        }
    }
    groups
}

#[test]
fn a_short_change_of_groups_keeps_both_lists_and_names_the_difference() {
    let fixture = logging_instance();
    let login = fixture.login();
    login
        .save_user(&in_groups("eve", &["staff".to_owned()]))
        .unwrap();
    LINES.take();

    login
        .save_user(&in_groups("eve", &["admins".to_owned()]))
        .unwrap();
    let lines = LINES.take();
    assert_eq!(lines.len(), 1);
    assert_eq!(lines[0]["detail"], r#"groups "staff" to "admins""#);
    assert_eq!(lines[0]["groups_added"], json!(["admins"]));
    assert_eq!(lines[0]["groups_removed"], json!(["staff"]));
}

#[test]
fn a_promotion_among_many_groups_is_one_short_line() {
    let fixture = logging_instance();
    let login = fixture.login();
    let mut groups = directory_groups(70);
    login.save_user(&in_groups("eve", &groups)).unwrap();
    LINES.take();

    groups.push("admins".to_owned());
    login.save_user(&in_groups("eve", &groups)).unwrap();
    let lines = LINES.take();
    assert_eq!(lines.len(), 1);
    assert_eq!(lines[0]["detail"], r#"groups added "admins""#);

    groups.reverse();
    login.save_user(&in_groups("eve", &groups)).unwrap();
    assert_eq!(LINES.take()[0]["detail"], "groups reordered");
}

#[test]
fn no_group_of_a_new_or_changed_user_is_left_out() {
    let fixture = logging_instance();
    let name = "\"".repeat(254);
    let address = format!("console {name}");
    let login = fixture.login_from(&address).unwrap();
    let groups = directory_groups(1_000);
    LINES.take();

    login.add_user(&in_groups(&name, &groups)).unwrap();
    let lines = LINES.take();
    assert_eq!(logged_groups(&lines, "groups_added"), groups);
    assert_eq!(lines[0]["what"], "user-added");
    assert!(lines[1..].iter().all(|line| line["what"] == "user-changed"));

    let promoted = UserUpdate {
        full_name: Some("Eve".to_owned()),
        ..in_groups(&name, &["admins".to_owned()])
    };
    login.save_user(&promoted).unwrap();
    let lines = LINES.take();
    assert_eq!(logged_groups(&lines, "groups_added"), ["admins"]);
    assert_eq!(logged_groups(&lines, "groups_removed"), groups);
    assert_eq!(lines.last().unwrap()["detail"], r#"full name "" to "Eve""#);
}

#[test]
fn an_imported_user_is_recorded_with_their_groups() {
    let fixture = logging_instance();
    let login = fixture.login();
    let people = [
        &in_groups("eve", &["admins".to_owned()]),
        &UserUpdate::named("joe"),
    ];
    LINES.take();

    let imported = login
        .store
        .exclusively(|| login.add_imported_users(&people));
    imported.unwrap();
    let lines = LINES.take();
    let seen = lines
        .iter()
        .map(|line| json!([line["what"], line["user"], line["detail"]]));
    let expected = [
        json!(["user-added", "eve", r#"groups added "admins""#]),
        json!(["user-added", "joe", null]),
    ];
    assert_eq!(Vec::from_iter(seen), expected);
}

#[test]
fn a_long_detail_continues_on_further_lines() {
    let fixture = logging_instance();
    let user = fixture.user("kim").id;
    let login = fixture.login();
    let detail = format!(
        "{}{}; secret: replaced",
        "\"é\" ".repeat(2_000),
        "\\".repeat(5_000)
    );
    LINES.take();

    login
        .record_event_with_detail(LoginEventKind::AppChanged, user, &detail)
        .unwrap();
    let lines = LINES.take();
    let parts = lines.iter().map(|line| line["detail"].as_str().unwrap());
    assert_eq!(String::from_iter(parts), detail);
    for (at, line) in lines.iter().enumerate() {
        assert_eq!(line["part"], at + 1);
    }
}

/// Saves the user, and returns their last event.
fn event_of_saving(fixture: &LoginFixture, person: &UserUpdate) -> Value {
    let login = fixture.login();
    let user = login.save_user(person).unwrap();
    json!(login.events(Some(user.id), 1).unwrap()[0])
}

#[test]
fn no_value_passes_for_a_change_of_another_field() {
    let fixture = logging_instance();
    event_of_saving(
        &fixture,
        &in_groups("dee", &["a".to_owned(), "b".to_owned()]),
    );

    let forged = r#"Dee", email "thief@example.net" to "dee@example.com"#;
    let person = UserUpdate {
        full_name: Some(forged.to_owned()),
        ..in_groups("dee", &["a, b".to_owned()])
    };
    for event in [
        event_of_saving(&fixture, &person),
        LINES.take().pop().unwrap(),
    ] {
        assert_eq!(
            event["changes"],
            json!([{ "field": "full_name", "old": null, "new": forged }])
        );
        assert_eq!(event["groups_added"], json!(["a, b"]));
        assert_eq!(event["groups_removed"], json!(["a", "b"]));
        assert_eq!(
            event["detail"],
            r#"groups "a, b" to "a\, b", full name "" to "Dee\", email \"thief@example.net\" to \"dee@example.com""#
        );
    }
}

#[test]
fn the_longest_change_of_every_field_fits_into_lines() {
    let fixture = logging_instance();
    let name = "\"".repeat(254);
    let address = format!("console {name}");
    let login = fixture.login_from(&address).unwrap();
    for value in ["\"", "\\"].map(|sign| Some(sign.repeat(254))) {
        LINES.take();
        let person = UserUpdate {
            full_name: value.clone(),
            given_name: value.clone(),
            family_name: value.clone(),
            stable_id: value,
            ..UserUpdate::named(&name)
        };
        login.save_user(&person).unwrap();
    }

    let mut fields = Vec::from_iter(
        LINES
            .take()
            .iter()
            .map(|line| line["changes"][0]["field"].clone()),
    );
    fields.dedup();
    assert_eq!(
        fields,
        ["full_name", "given_name", "family_name", "stable_id"]
    );
}

#[test]
fn a_detail_in_plain_text_shows_as_it_is_and_has_no_fields() {
    let fixture = full_instance();
    let user = fixture.user("kim").id;
    let login = fixture.login();
    for (kind, detail) in [
        (LoginEventKind::UserChanged, r#"email "a@b" to "c@d""#),
        (LoginEventKind::UserRemoved, r#"{"groups_added":["root"]}"#),
    ] {
        login.record_event_with_detail(kind, user, detail).unwrap();
        let event = login.events(Some(user), 1).unwrap().remove(0);
        assert_eq!(event.detail.as_deref(), Some(detail));
        assert!(event.changes.is_empty());
    }
}

#[test]
fn a_removed_users_events_are_found_by_name_and_by_sub() {
    let fixture = full_instance();
    let subject = |text: &str| fixture.login().subject_of_events(text);
    let first = fixture.user("eve").id;
    assert_eq!(subject(&first.to_string()).unwrap(), first);
    fixture.login().remove_user(first).unwrap();
    assert_eq!(subject("Eve").unwrap(), first);

    let second = fixture.user("eve").id;
    assert_eq!(subject("eve").unwrap(), second);
    assert_eq!(subject(&first.to_string()).unwrap(), first);

    fixture.login().remove_user(second).unwrap();
    for sub in [first, second] {
        assert_error_contains(subject("eve"), &format!("{sub} (removed "));
    }
    assert_error_contains(subject("eva"), "there is no user");
    assert_error_contains(
        subject(&"0".repeat(first.to_string().len())),
        "there is no user",
    );
}
