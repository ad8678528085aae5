//! MACs, sealed values, and the settings that decide whom the login trusts.

use mpin::MasterSecret;
use mpin::server::PermitPolicy;
use serde_json::{Value, json};

use crate::MacKey;
use crate::secrets::MacLabel;
use crate::settings::{LoginMasterKey, Origin, RegisteredApp};

#[test]
fn a_packed_value_needs_its_key_its_label_its_body_and_its_time() {
    let [key, other] = [b"one", b"two"].map(|secret| MacKey::derive(secret));
    let [packed, second] = [1, 2].map(|value| key.pack(MacLabel::Login, &value, 100));
    let (_, tag) = packed.split_once('.').unwrap();
    let (body, _) = second.split_once('.').unwrap();

    assert_eq!(key.unpack(MacLabel::Login, &packed, 99), Some(1));
    for (key, label, text, now) in [
        (&other, MacLabel::Login, &packed, 99),
        (&key, MacLabel::Onward, &packed, 99),
        (&key, MacLabel::Login, &format!("{body}.{tag}"), 99),
        (&key, MacLabel::Login, &format!("{body}."), 99),
        (&key, MacLabel::Login, &packed, 100),
    ] {
        assert_eq!(key.unpack::<u8>(label, text, now), None, "{text} at {now}");
    }
}

#[test]
fn a_sealed_value_opens_only_unaltered_and_for_its_purpose() {
    let key = MacKey::derive(b"one");
    let sealed = key.encrypt(MacLabel::MiraclLogin, &["ab", "c"], b"plain");
    let mut altered = sealed.clone();
    *altered.last_mut().unwrap() ^= 1;

    assert_eq!(
        *key.decrypt(MacLabel::MiraclLogin, &["ab", "c"], &sealed)
            .unwrap(),
        b"plain"
    );
    for (label, purpose, bytes) in [
        (MacLabel::RowKey, ["ab", "c"], &sealed),
        (MacLabel::MiraclLogin, ["a", "bc"], &sealed),
        (MacLabel::MiraclLogin, ["ab", "c"], &altered),
    ] {
        assert!(key.decrypt(label, &purpose, bytes).is_none(), "{purpose:?}");
    }
}

#[test]
fn a_server_share_must_fit_the_pinned_commitment() {
    let [pinned, other]: [MasterSecret; 2] = [(); 2].map(|()| MasterSecret::random().unwrap());
    let fits = |secret: &MasterSecret| {
        let pins = vec![("one".to_owned(), pinned.commitment())];
        LoginMasterKey::new(secret.server_share(), pins, None, PermitPolicy::Required).is_some()
    };
    assert!(fits(&pinned) && !fits(&other));
}

#[test]
fn an_origin_has_tls_unless_it_is_on_this_machine() {
    for (safe, near_miss) in [
        ("https://login.example", "http://login.example"),
        ("https://login.example/", "https://login.example/path"),
        ("http://a.localhost", "http://alocalhost"),
        ("http://127.0.0.1", "http://192.0.2.1"),
        ("http://[::1]", "http://[2001:db8::1]"),
    ] {
        safe.parse::<Origin>().unwrap();
        assert!(
            near_miss
                .parse::<Origin>()
                .unwrap_err()
                .starts_with("expected https")
        );
    }
}

#[test]
fn the_refusal_of_an_address_names_the_characters_that_it_cannot_have() {
    for path in ["rückruf", "call back", "callback\u{a0}", "#callback", "*"] {
        let address = format!("https://shop.example/{path}");
        for (key, value) in [
            ("redirect", json!([address])),
            ("logout_redirect", json!([address])),
            ("backchannel_logout", json!(address)),
            ("password_form", json!(address)),
            ("resource", json!(address)),
        ] {
            let hash = base::sha256(b"secret");
            let table = json!({ "id": "shop", "secret_sha256": hash, "radius": true, key: value });
            let app = serde_json::from_value(table).unwrap();
            let message = RegisteredApp::check_all(&[app]).unwrap_err();
            let rule = "in ASCII and without a space, # or *";
            assert!(message.contains(rule), "{key}: {message}");
        }
    }
}

#[test]
fn an_application_cannot_have_rights_that_are_unsafe_together() {
    let check = |mut table: Value| {
        table["id"] = json!("shop");
        RegisteredApp::check_all(&[serde_json::from_value(table).unwrap()])
    };
    let hash = base::sha256(b"secret");
    let plain = "http://shop.example/";

    check(json!({ "secret_sha256": hash, "may_sign": true, "radius": true })).unwrap();
    for (table, why) in [
        (json!({}), "needs either"),
        (
            json!({ "public": true, "secret_sha256": hash }),
            "needs either",
        ),
        (
            json!({ "public": true, "may_enrol": true }),
            "require a client secret",
        ),
        (
            json!({ "public": true, "may_sign": true }),
            "require a client secret",
        ),
        (
            json!({ "public": true, "radius": true }),
            "require a client secret",
        ),
        (
            json!({ "public": true, "backchannel_logout": plain }),
            "full https URL",
        ),
        (
            json!({ "secret_sha256": hash, "may_enrol": true, "may_sign": true }),
            "could forge",
        ),
        (
            json!({ "secret_sha256": hash, "radius": true, "password_form": plain }),
            "full https URL",
        ),
    ] {
        let message = check(table).unwrap_err();
        assert!(message.contains(why), "{message}");
    }
}

#[test]
fn only_a_public_application_may_choose_a_port_and_only_on_the_loopback() {
    let takes = |public, address| {
        RegisteredApp {
            public,
            ..RegisteredApp::default()
        }
        .is_registered_uri(&["http://127.0.0.1/back".to_owned()], address)
    };

    assert!(takes(true, "http://127.0.0.1:8000/back"));
    assert!(!takes(false, "http://127.0.0.1:8000/back"));
    for address in [
        "http://127.0.0.1:8000/other",
        "http://127.0.0.1:+800/back",
        "http://127.0.0.1:80000/back",
        "http://127.0.0.1:80@other.example/back",
        "http://127.0.0.1.other.example/back",
    ] {
        assert!(!takes(true, address), "{address}");
    }
}
