use std::collections::{BTreeMap, BTreeSet};

use crate::mail::LANGUAGES;
use crate::roster::parse;
use crate::settings::{App, Origin};

#[test]
fn a_list_is_read_as_spreadsheets_save_it() {
    let clean = parse("name,email,groups\nann,ann@example.com,a;b\n").unwrap();
    assert_eq!(clean[0].groups, Some(vec!["a".to_owned(), "b".to_owned()]));
    for text in [
        "sep=;\nName;E-Mail;Groups;\n ann ;ann@example.com;\"a;b\";\n;;;\n",
        "\ngroups\tName\tUser name\tmail\na, b\tAnn Lee\tann\tann@example.com",
        "name,email,groups\nann,ann@example.com,\"a,b\",\nann,ann@example.com,a|b\n",
    ] {
        assert_eq!(parse(text).unwrap(), clean, "{text}");
    }
}

#[test]
fn a_bad_list_is_refused_by_line() {
    for (text, mistake) in [
        ("", "must name the columns"),
        ("ann,ann@example.com\n", "must name the columns"),
        ("name\n", "contains no users"),
        (
            "name,email\nann,a@b\nAnn,c@d\n",
            "line 3: Ann also appears on line 2",
        ),
        ("name,email\nann,\"a@b\nBcc: c@d\"\n", "not a mail address"),
        ("name,groups\nann,a,b\n", "line 2: this line has more cells"),
        ("name,note\nann,\"open\nbob,\n", "not closed"),
        ("name\nan\x1bn\n", "is not a valid name"),
    ] {
        let said = parse(text).unwrap_err().concat();
        assert!(said.contains(mistake), "{text}: {said}");
    }
}

#[test]
fn only_whole_and_safe_addresses_are_registered() {
    let is_good = |address: &str| {
        App::check_all(&[App {
            id: "a".to_owned(),
            public: true,
            redirect: vec![address.to_owned()],
            ..App::default()
        }])
        .is_ok()
    };
    assert!(
        [
            "https://a.example/cb?x=1",
            "http://localhost:1/",
            "com.example.app:/cb"
        ]
        .into_iter()
        .all(is_good)
    );
    assert!(
        ![
            "javascript:alert(1)",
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
        include_str!("../../../page/web/view.js"),
        include_str!("../../../page/web/device.js")
    );
    // Serde's error message lists every code.
    let unknown = serde_json::from_str::<crate::Refusal>(r#"{"error":""}"#)
        .unwrap_err()
        .to_string();
    let codes = between(&unknown, " `", '`')
        .skip(1)
        .chain(between(scripts, "Refusal('", '\''))
        .chain(["offline"]);
    let mut needed: BTreeSet<_> = codes.map(|code| format!("error.{code}")).collect();
    needed.extend(
        [" t('", "(t('"]
            .into_iter()
            .flat_map(|start| between(scripts, start, '\''))
            .chain([
                "noscript",
                "mail.invitation.subject",
                "mail.invitation.body",
                "mail.device.subject",
                "mail.device.body",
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
