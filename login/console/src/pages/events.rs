//! The table of events. The verifier stores an event's detail and origin for programs, and this file puts them into words.

use std::net::IpAddr;

use login::app_registry::{RecordedAppChange, RecordedSetting};
use login::email::format_time;
use login::ids::UserId;
use login::name_normalisation::strip_invisible;
use login::{LoginEvent, UserChanges};
use maud::{Html, html};
use serde_json::Value;

use super::{PageContext, describe_device, short_id, table, user_link};
use crate::app_fields;

const UNDOES: &str = " This undid a change that was made elsewhere.";

impl PageContext<'_> {
    /// Newest first.
    pub(super) fn event_table(&self, events: &[LoginEvent], if_empty: &str) -> Html {
        let row = |event: &LoginEvent| {
            vec![
                html! { (format_time(event.at)) },
                html! { (self.describe_event(event)) @for line in details(event).into_iter().chain(device_line(event)) { small { (strip_invisible(&line)) } } },
                html! { (origin(event)) },
            ]
        };
        let rows = events.iter().rev().map(row);
        table("Events", &["Time", "Event", "From"], rows, if_empty)
    }

    fn describe_event(&self, event: &LoginEvent) -> Html {
        let Some(sentence) = event.sentence() else {
            return html! { (event.what) " " (event.user) };
        };

        let app = match &event.client {
            Some(id) => html! { (self.apps.get(id).unwrap_or(id)) },
            None => html! { em { "(unknown application)" } },
        };
        let user = match event.user.parse::<UserId>() {
            Ok(sub) => html! { a href={ "/events?name=" (sub) } { em { "(removed user)" } } },
            Err(_) => user_link(&event.user),
        };

        html! {
            @for (at, part) in sentence.split("{user}").enumerate() {
                @if at > 0 { (user) }
                @for (at, words) in part.split("{app}").enumerate() { @if at > 0 { (app) } (words) }
            }
            "."
        }
    }
}

/// Who or what has caused the event.
fn origin(event: &LoginEvent) -> String {
    let address = event.address.as_str();
    if address.parse::<IpAddr>().is_ok() {
        // An application fetches its tokens itself, so this address says nothing of where the person is.
        return match event.is_call_of_an_application() {
            true => format!("the application, at {address}"),
            false => address.to_owned(),
        };
    }
    if !event.is_change_of_an_application() || address.starts_with("console ") {
        return actor(address);
    }

    // Each machine has a file with applications, so an operator's events name the verifier too.
    match address.rsplit_once(" at ") {
        Some((by, verifier)) => format!("{}, on {verifier}", actor(by)),
        None => format!("the login service, on {address}"),
    }
}

fn actor(address: &str) -> String {
    if let Some(name) = address.strip_prefix("console ") {
        return format!("{name}, in the console");
    }
    match (address, address.strip_prefix("uid ")) {
        (_, Some("0")) => "an operator (root)".to_owned(),
        (_, Some(uid)) => format!("an operator (Unix user {uid})"),
        ("import", _) => "an import of users".to_owned(),
        ("" | "d-ta" | "logout" | "mailer", _) => "the login service".to_owned(),
        _ => address.to_owned(),
    }
}

fn device_line(event: &LoginEvent) -> Option<String> {
    let identity = event.device.as_deref()?;
    let name = match event.device_label.as_deref().zip(event.device_enrolled_at) {
        Some((label, enrolled_at)) => describe_device(label, identity, enrolled_at),
        None => short_id(identity).to_owned(),
    };
    Some(format!("Device: {name}."))
}

/// The lines below the event's sentence. A detail of an unknown form is shown as it is.
fn details(event: &LoginEvent) -> Vec<String> {
    let Some(detail) = &event.detail else {
        return Vec::new();
    };

    if !event.changes.is_empty() {
        return user_changes(&event.changes);
    }

    let lines = app_changes(detail).filter(|_| event.is_change_of_an_application());
    lines.unwrap_or_else(|| vec![detail.clone()])
}

fn user_changes(changes: &UserChanges) -> Vec<String> {
    let mut lines = Vec::new();
    for change in &changes.fields {
        let what = match (&change.old, &change.new) {
            (Some(old), Some(new)) => format!("changed from {} to {}", quote(old), quote(new)),
            (Some(old), None) => format!("{} was removed", quote(old)),
            (None, new) => format!("set to {}", quote(new.as_deref().unwrap_or_default())),
        };
        lines.push(format!("{}: {what}.", capitalise(&change.label())));
    }

    for (what, groups) in [
        ("added", &changes.groups_added),
        ("removed", &changes.groups_removed),
    ] {
        if !groups.is_empty() {
            let names = Vec::from_iter(groups.iter().map(|group| quote(group)));
            lines.push(format!("Groups {what}: {}.", names.join(", ")));
        }
    }
    lines
}

/// A value in quotation marks, which it cannot end itself.
fn quote(value: &str) -> String {
    format!("“{}”", value.replace('”', "\\”"))
}

fn app_changes(detail: &str) -> Option<Vec<String>> {
    let change = RecordedAppChange::parse(detail)?;
    let mut lines = Vec::from_iter(change.settings.iter().map(setting_line));

    let source = match change.source {
        // The column "From" says that.
        "console" | "command" => "",
        "apply" => "Applied from the configuration file.",
        "reload" => "Taken from the configuration file at a reload.",
        "start" => "Taken from the configuration file at a start.",
        _ => return None,
    };
    let note = format!("{source}{}", if change.undoes { UNDOES } else { "" });
    if !note.is_empty() {
        lines.push(note.trim_start().to_owned());
    }
    Some(lines)
}

fn setting_line(setting: &RecordedSetting<'_>) -> String {
    let key = setting.key;
    let describe = |value: &Value| match (key, value) {
        ("groups", Value::Array(groups)) if groups.is_empty() => "everybody".to_owned(),
        ("scopes" | "visible_groups", Value::Null) => "no limit".to_owned(),
        ("secret", Value::String(state)) => state.clone(),
        _ => in_words(value),
    };

    let values = match &setting.old {
        Some(old) => format!(
            "changed from {} to {}",
            describe(old),
            describe(&setting.value)
        ),
        None => describe(&setting.value),
    };
    let undoes = if setting.undoes { UNDOES } else { "" };
    format!("{}: {values}.{undoes}", setting_label(key))
}

fn setting_label(key: &str) -> String {
    let label = match key {
        "secret" => "Client secret",
        "public" => "Public client, without a secret",
        "algorithm" => "Signature algorithm of its tokens",
        "may_enrol" => "It may enrol a device for anybody",
        "may_sign" => "It may ask people to sign a text",
        "radius" => "It may check one-time passwords",
        "password_form" => "Form that takes its one-time passwords",
        "plain_backchannel" => "Logout notifications over plain HTTP",
        "stock" => "MIRACL's client may sign people in to it",
        _ => app_fields::fields()
            .find(|field| field.key == key)
            .map_or(key, |field| field.label),
    };
    label.to_owned()
}

fn in_words(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => quote(text),
        Value::Array(all) if all.is_empty() => "none".to_owned(),
        Value::Array(all) => Vec::from_iter(all.iter().map(in_words)).join(", "),
        Value::Object(rule) => {
            let members = rule.iter();
            let members = members.map(|(name, value)| format!("{name} {}", in_words(value)));
            format!("({})", Vec::from_iter(members).join(", "))
        }
    }
}

fn capitalise(text: &str) -> String {
    let mut characters = text.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(characters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(what: &str, address: &str, detail: &str) -> LoginEvent {
        LoginEvent {
            at: 0,
            what: what.to_owned(),
            user: String::new(),
            device: None,
            client: None,
            address: address.to_owned(),
            detail: Some(detail.to_owned()),
            sub: None,
            device_label: None,
            device_enrolled_at: None,
            changes: UserChanges::default(),
        }
    }

    #[test]
    fn an_origin_reads_as_words() {
        for (what, address, shown) in [
            ("login", "192.0.2.1", "192.0.2.1"),
            ("token", "2001:db8::1", "the application, at 2001:db8::1"),
            ("invited", "uid 0", "an operator (root)"),
            ("invited", "uid 1000", "an operator (Unix user 1000)"),
            ("invited", "console a at b", "a at b, in the console"),
            ("app-changed", "console ada", "ada, in the console"),
            ("app-added", "console a at b", "a at b, in the console"),
            ("app-added", "uid 0 at one", "an operator (root), on one"),
            ("app-added", "one", "the login service, on one"),
            ("user-added", "import", "an import of users"),
            ("mail-dropped", "mailer", "the login service"),
            ("rolled-back", "", "the login service"),
        ] {
            assert_eq!(origin(&event(what, address, "")), shown);
        }
    }

    #[test]
    fn a_detail_reads_as_words() {
        for (what, detail, shown) in [
            (
                "app-changed",
                r#"reload: groups: ["a"] -> [] (undoes a change from elsewhere); secret: replaced"#,
                "Allowed groups: changed from “a” to everybody. This undid a change that was made elsewhere.|\
                 Client secret: replaced.|Taken from the configuration file at a reload.",
            ),
            (
                "app-added",
                r#"command: claims: [{"group":"a","name":"role","value":"b"}]; may_enrol: true"#,
                "Claims: (group “a”, name “role”, value “b”).|It may enrol a device for anybody: yes.",
            ),
        ] {
            assert_eq!(details(&event(what, "", detail)).join("|"), shown);
        }
    }

    #[test]
    fn a_change_of_a_user_is_read_from_its_fields() {
        let changes = serde_json::json!({
            "changes": [
                { "field": "email", "old": null, "new": "a@b" },
                { "field": "full_name", "old": "A", "new": "B” to “C" },
                { "field": "stable_id", "old": "7", "new": null },
            ],
            "groups_removed": ["a, b", "c"],
        });
        let changed = LoginEvent {
            changes: serde_json::from_value(changes).expect("changes"),
            ..event("user-changed", "", "the text")
        };
        assert_eq!(
            details(&changed),
            [
                "Email: set to “a@b”.",
                "Full name: changed from “A” to “B\\” to “C”.",
                "Id: “7” was removed.",
                "Groups removed: “a, b”, “c”.",
            ]
        );
    }

    #[test]
    fn a_detail_that_could_be_misread_is_shown_as_it_is() {
        for (what, detail) in [
            ("user-changed", r#"full name "A" to "B", email "" to "a@b""#),
            ("user-changed", r#"full name "A" to "B" to "C""#),
            ("user-changed", r#"full name "A" to "B "C"""#),
            ("user-changed", r#"email "a@b" confirmed"#),
            ("app-changed", "command: name: {"),
            ("call-refused", "command: phone: true"),
        ] {
            assert_eq!(details(&event(what, "", detail)), [detail]);
        }
    }

    #[test]
    fn every_kind_of_event_has_words_of_its_own() {
        let mut words = Vec::from_iter(
            LoginEvent::described_kinds()
                .into_iter()
                .map(|(_, words)| words),
        );
        assert!(words.iter().all(|words| !words.contains('{')), "{words:?}");
        words.dedup();
        assert_eq!(words.len(), LoginEvent::KINDS.len());
    }

    #[test]
    fn every_setting_of_an_application_has_a_label() {
        let app = serde_json::json!(login::settings::RegisteredApp::default());
        for key in app.as_object().expect("a table").keys() {
            if !["id", "secret_sha256"].contains(&key.as_str()) {
                assert_ne!(&setting_label(key), key);
            }
        }
    }
}
