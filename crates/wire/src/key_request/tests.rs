//! Valid and invalid key requests.
use super::*;
use crate::keys::SignatureAlgorithm;

const NOW: u64 = 1_795_200_480;

fn pair() -> SigningKey {
    SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap()
}

fn order(key: &VerifyingKey) -> KeyRequest {
    KeyRequest {
        authority: AuthorityIdHex::from_bytes([0xab; 32]),
        customer: "acme".to_owned(),
        key: key.clone(),
        roles: [KeyRole::Permit, KeyRole::Enrol].into(),
        not_before: None,
        not_after: Some(NOW + 86_400),
        created: NOW,
        expires: NOW + 3_600,
    }
}

#[test]
fn a_key_request_is_written_in_one_way_which_never_changes() {
    let key =
        VerifyingKey::from_hex("d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a")
            .unwrap();
    let key_request = order(&key);
    let expected = format!(
        "dta key order v1\nauthority {}\ncustomer acme\nkeyid {}\nalg ed25519\nkey {}\nroles enrol,permit\n\
         not-before -\nnot-after 1795286880\ncreated 1795200480\nexpires 1795204080\n",
        "ab".repeat(32),
        "BuP9j9opu2CrWVV95h7bCu",
        key.to_hex()
    );
    let text = key_request.to_text();
    assert_eq!(text, expected);
    assert_eq!(KeyRequest::parse(text.as_bytes()).unwrap(), key_request);
    assert_eq!(
        key_request.hash().as_slice(),
        Sha256::digest(text.as_bytes()).as_slice()
    );
}

#[test]
fn a_key_request_holds_under_the_key_that_signed_it_and_no_other() {
    for algorithm in [
        SignatureAlgorithm::Ed25519,
        SignatureAlgorithm::EcdsaP256Sha256,
    ] {
        let signer = SigningKey::generate(algorithm).unwrap();
        let other = pair();
        let new = SigningKey::generate(algorithm).unwrap();
        let signed = SignedKeyRequest::sign(order(new.verifying_key()), &signer).unwrap();
        let read = SignedKeyRequest::parse(signed.to_text().as_bytes()).unwrap();
        assert_eq!(read, signed);
        assert!(read.is_signed_by(signer.verifying_key()));
        assert!(!read.is_signed_by(other.verifying_key()));
        for (from, to) in [
            ("roles enrol,permit\n", "roles enrol,permit,lift\n"),
            ("customer acme\n", "customer beta\n"),
            ("authority ab", "authority cb"),
            ("signed-by ", "signed-by another-"),
            ("not-after 1795286880\n", "not-after -\n"),
            ("expires 1795204080\n", "expires 1795204081\n"),
        ] {
            let changed = signed.to_text().replace(from, to);
            assert_ne!(changed, signed.to_text());
            let read = SignedKeyRequest::parse(changed.as_bytes()).unwrap();
            assert!(!read.is_signed_by(signer.verifying_key()), "{to}");
        }
    }
}

#[test]
fn whatever_is_written_otherwise_is_refused_and_its_line_named() {
    let key = pair();
    let text = order(key.verifying_key()).to_text();
    let message = |text: &str| KeyRequest::parse(text.as_bytes()).unwrap_err().to_string();
    let line = |name: &str| format!("the key request's {name:?} line is missing or invalid");
    let other = pair().verifying_key().keyid();
    let keyid = key.verifying_key().keyid();
    for (from, to, name) in [
        ("customer acme", "customer Acme", "customer"),
        ("customer acme", "customer -acme", "customer"),
        ("customer acme", "customer ", "customer"),
        ("customer acme\n", "", "customer"),
        ("authority ab", "authority zb", "authority"),
        (keyid.as_str(), other.as_str(), "keyid"),
        ("alg ed25519", "alg ecdsa-p256-sha256", "alg"),
        ("enrol,permit", "enrol,admin", "roles"),
        ("enrol,permit", "", "roles"),
        ("created 1", "created -1", "created"),
        ("not-before -", "not-before", "not-before"),
    ] {
        assert_eq!(message(&text.replacen(from, to, 1)), line(name), "{to}");
    }
    let form = "the key request is not in canonical form, or has extra text at the end";
    for (from, to) in [
        ("enrol,permit", "permit,enrol"),
        ("enrol,permit", "enrol,enrol,permit"),
        ("created 1", "created +1"),
        ("created 1", "created 01"),
        ("acme\n", "acme\r\n"),
        ("authority ab", "authority AB"),
    ] {
        assert_eq!(message(&text.replacen(from, to, 1)), form, "{to}");
    }
    assert_eq!(message(&format!("{text}more\n")), form);
    assert_eq!(message(text.trim_end()), form);
    let header = "it is not a key request: the first line is not \"dta key order v1\"";
    assert_eq!(message(&text.replace("v1", "v2")), header);
    assert_eq!(message(""), header);
    let life = "the key request's lifetime is not between 1 second and 7 days";
    for expires in [NOW, NOW - 1, NOW + MAX_LIFETIME_SECONDS + 1] {
        let text = text.replace("expires 1795204080", &format!("expires {expires}"));
        assert_eq!(message(&text), life);
    }
    let long = text.replace("acme", &"a".repeat(2_048));
    assert!(message(&long).contains("a key request has at most 2048"));
    // The parsers for signed and unsigned orders refuse each other's input.
    assert!(SignedKeyRequest::parse(text.as_bytes()).is_err());
    let signed = SignedKeyRequest::sign(order(key.verifying_key()), &key).unwrap();
    assert_eq!(message(&signed.to_text()), form);
    assert!(SignedKeyRequest::parse(format!("{}\n", signed.to_text()).as_bytes()).is_err());
}

#[test]
fn a_key_request_has_its_time() {
    let key_request = order(pair().verifying_key());
    assert_eq!(key_request.check_time(NOW), Ok(()));
    assert_eq!(key_request.check_time(NOW - 300), Ok(()));
    assert_eq!(
        key_request.check_time(NOW - 301),
        Err(KeyRequestError::Early)
    );
    assert_eq!(key_request.check_time(NOW + 3_599), Ok(()));
    assert_eq!(
        key_request.check_time(NOW + 3_600),
        Err(KeyRequestError::Expired)
    );
}
