use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::fixture::LoginFixture;
use crate::SecretText;
use crate::email::{EmailMessage, Sender};
use crate::settings::{Origin, RegisteredApp};
use crate::translations::{LANGUAGES, Words};
use crate::users::UserUpdate;

#[test]
fn only_whole_and_safe_addresses_are_registered() {
    let is_good = |address: &str| {
        RegisteredApp::check_all(&[RegisteredApp {
            id: "a".to_owned(),
            public: true,
            redirect: vec![address.to_owned()],
            ..RegisteredApp::default()
        }])
        .is_ok()
    };
    assert!(
        [
            "https://a.example/cb?x=1",
            "http://localhost:1/",
            "com.example.app:/cb",
            "notes://signed-in"
        ]
        .into_iter()
        .all(is_good)
    );
    assert!(
        ![
            "javascript:alert(1)",
            "data:text/html,x",
            "localhost:8080/cb",
            "http://a.example/",
            "https://*.example/",
            "https://a.example/#x",
            "/cb"
        ]
        .into_iter()
        .any(is_good)
    );
    assert_eq!(
        "https://A.example:443/".parse::<Origin>().unwrap().as_str(),
        "https://a.example"
    );
    assert!(
        [
            "https://a.example/path",
            "https://u@a.example",
            "http://a.example"
        ]
        .iter()
        .all(|text| text.parse::<Origin>().is_err())
    );
}

/// The text between each `start` and the next `end`.
fn between<'t>(text: &'t str, start: &'t str, end: char) -> impl Iterator<Item = &'t str> {
    text.split(start)
        .skip(1)
        .filter_map(move |rest| Some(rest.split_once(end)?.0))
}

#[test]
fn every_language_has_every_text_with_the_same_blanks() {
    let scripts = concat!(
        include_str!("../../../page/web/page.js"),
        include_str!("../../../page/web/device-list.js"),
        include_str!("../../../page/web/phone.js"),
        include_str!("../../../page/web/sessions.js"),
        include_str!("../../../page/web/view.js"),
        include_str!("../../../page/web/device.js")
    );
    // Serde's error message lists every code.
    let unknown = serde_json::from_str::<crate::LoginRefusal>(r#"{"error":""}"#)
        .unwrap_err()
        .to_string();
    let codes = between(&unknown, " `", '`')
        .skip(1)
        .chain(between(scripts, "Refusal('", '\''))
        .chain(["no-permit", "offline", "used-code"]);
    let mut needed: BTreeSet<_> = codes.map(|code| format!("error.{code}")).collect();
    needed.extend(
        [" t('", "(t('", "{t('"]
            .into_iter()
            .flat_map(|start| between(scripts, start, '\''))
            .chain([
                "noscript",
                "sms.invitation",
                "mail.invitation.subject",
                "mail.invitation.body",
                "mail.device.subject",
                "mail.device.body",
                "mail.pin.subject",
                "mail.pin.body",
            ])
            .map(str::to_owned),
    );
    let all =
        LANGUAGES.map(|(_, file)| serde_json::from_str::<BTreeMap<String, String>>(file).unwrap());
    for words in &all {
        assert_eq!(
            BTreeSet::from_iter(words.keys().filter(|key| !key.ends_with(".one")).cloned()),
            needed
        );
        for key in &needed {
            let [own, first] =
                [words, &all[0]].map(|words| BTreeSet::from_iter(between(&words[key], "{", '}')));
            assert_eq!(own, first, "{key}");
        }
    }
}

fn words(json: serde_json::Value) -> Result<Words, String> {
    serde_json::from_value(json).map_err(|error| error.to_string())
}

#[test]
fn an_operators_texts_need_known_keys_and_blanks() {
    let own = words(json!({ "fr": { "pin": { "title": "{name}, votre PIN" }, "error.wrong-pin.few": "{count}" } })).unwrap();
    assert_eq!(own.languages(), ["en", "de", "fr"]);
    assert_eq!(
        own.render(Some("fr"), "pin.title", &[("name", "{name}")]),
        "{name}, votre PIN"
    );
    assert_eq!(own.render(Some("fr"), "back", &[]), "Back");
    for (bad, said) in [
        (json!({ "French": {} }), "not a language"),
        (
            json!({ "en": { "pin.titel": "x" } }),
            "no text \"pin.titel\"",
        ),
        (
            json!({ "en": { "pin.title": "{user}" } }),
            "only the placeholders",
        ),
        (
            json!({ "en": { "pin.title": "{name" } }),
            "only the placeholders",
        ),
        (json!({ "en": { "back": 1 } }), "must be text"),
        (
            json!({ "en": { "mail.invitation.body": "Hello" } }),
            "must contain {url}",
        ),
        (
            json!({ "en": { "mail.device.subject": "a\nBcc: b@c" } }),
            "plain text",
        ),
    ] {
        assert!(words(bad).unwrap_err().contains(said), "{said}");
    }
}

#[test]
fn an_email_has_the_head_that_strict_servers_want() {
    let mut fixture = LoginFixture::new();
    fixture.settings.site_name = Some("Bücherei".to_owned());
    let person = UserUpdate {
        email: Some("ben@bücher.example".to_owned()),
        ..UserUpdate::named("Jörg")
    };
    let user = fixture.login().save_user(&person).unwrap();
    let mail = EmailMessage::invitation(
        &user,
        &SecretText("https://x/#code=A".to_owned()),
        0,
        &fixture.settings,
    )
    .unwrap();
    let from = Sender::try_from("Bücherei, Süd <login@süd.example>".to_owned()).unwrap();
    let message = mail.render(&from, 86_400);
    let (head, body) = message.0.split_once("\n\n").unwrap();
    assert!(
        head.is_ascii() && body.contains("Hello Jörg,\n") && body.contains("\nhttps://x/#code=A\n"),
        "{head}\n\n{body}"
    );
    assert!(body.contains("the browser that you usually use"), "{body}");
    for field in [
        "To: <ben@xn--bcher-kva.example>",
        "<login@xn--sd-xka.example>",
        "Jan 1970 00:00:00 +0000",
        "Message-ID: <",
        "Subject: =?utf-8?",
        "MIME-Version: 1.0",
    ] {
        assert!(head.contains(field), "{field}: {head}");
    }
    for bad in [
        "login",
        "a..b@example.com",
        "a@example.",
        "A\nB <a@example.com>",
    ] {
        assert!(Sender::try_from(bad.to_owned()).is_err(), "{bad}");
    }
}
