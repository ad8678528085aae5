use super::*;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
};

// The example of golang.org/x/mod/sumdb/note, which the specification grew out of.
const GO_KEY: &str = "PeterNeumann+c74f20a3+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW";
const GO_NOTE: &str = "If you think cryptography is the answer to your problem,\n\
    then you don't know what your problem is.\n\
    \n\
    \u{2014} PeterNeumann x08go/ZJkuBS9UG/SffcvIAQxVBtiFupLLr8pAcElZInNIuGUgYN1FFYC2pZSNXgKvqfqdngotpRZb6KE6RyyBwJnAM=\n";

#[test]
fn the_note_of_the_go_implementation_opens() {
    let key: VerifierKey = GO_KEY.parse().unwrap();
    assert_eq!(key.to_string(), GO_KEY);
    assert!(
        key.open(GO_NOTE)
            .unwrap()
            .ends_with("what your problem is.\n")
    );
    let others = GO_NOTE.to_owned()
        + "\u{2014} EnochRoot rwz+eBzmZa0SO3NbfRGzPCpDckykFXSdeX\
        +MNtCOXm2/5n2tiOHp+vAF1aGrQ5ovTG01oOTGwnWLox33WWd1RvMc+QQ=\n";
    assert!(
        key.open(&others).is_ok(),
        "a signature by an unknown key is ignored"
    );
}

#[test]
fn every_changed_byte_of_a_note_is_refused() {
    let key: VerifierKey = GO_KEY.parse().unwrap();
    for at in 0..GO_NOTE.len() {
        let mut bytes = GO_NOTE.as_bytes().to_vec();
        bytes[at] ^= 1;
        let Ok(note) = String::from_utf8(bytes) else {
            continue;
        };
        assert!(key.open(&note).is_err(), "byte {at} changed: {note}");
    }
    let unsigned = GO_NOTE.replace("Peter", "Petra");
    assert_eq!(
        key.open(&unsigned).unwrap_err().to_string(),
        "it is not signed by the key of PeterNeumann"
    );
    assert_eq!(
        key.open(&GO_NOTE.replace("answer", "Answer"))
            .unwrap_err()
            .to_string(),
        "its signature does not verify: it was changed, or another key signed it"
    );
    assert_eq!(
        key.open("text\n").unwrap_err().to_string(),
        "it is not a C2SP signed note"
    );
}

#[test]
fn a_note_by_any_of_several_keys_is_opened_and_all_stand_in_one_file() {
    let pair = |seed: u8| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
    let key = |seed: u8, origin: &str| {
        let public = pair(seed).public_key().as_ref().try_into().unwrap();
        VerifierKey::ed25519(origin.parse().unwrap(), &public)
    };
    let both = key(1, "east").or([key(2, "east"), key(1, "east")]).unwrap();
    assert_eq!(both.to_file().lines().count(), 2);
    assert!(both.covers(&key(2, "east")) && !both.covers(&key(3, "east")));
    assert!(!both.covers(&key(1, "west")));
    assert_eq!(VerifierKey::from_file(&both.to_file()).unwrap(), both);
    for (seed, signer) in [(1, key(1, "east")), (2, key(2, "east"))] {
        let note = signer
            .attach_signature("text\n", pair(seed).sign(b"text\n").as_ref())
            .unwrap();
        assert_eq!(both.open(&note).unwrap(), "text\n");
        // The note names whichever key signed it.
        let sealed = both.attach_signature("text\n", pair(seed).sign(b"text\n").as_ref());
        assert_eq!(sealed.unwrap(), note);
    }
    let foreign = both.attach_signature("text\n", pair(3).sign(b"text\n").as_ref());
    assert_eq!(foreign, Err(SignedNoteError::WrongSignature));
    let third = key(3, "east")
        .attach_signature("text\n", pair(3).sign(b"text\n").as_ref())
        .unwrap();
    assert!(both.open(&third).is_err());
    let mixed = key(1, "east").or([key(2, "west")]);
    assert_eq!(mixed, Err(VerifierKeyError::OtherOrigin));
    let text = format!("{}{}", key(1, "east").to_file(), key(2, "west").to_file());
    assert_eq!(
        VerifierKey::from_file(&text),
        Err(VerifierKeyError::OtherOrigin)
    );
}

#[test]
fn notes_are_signed_and_opened_with_both_kinds_of_keys() {
    let origin = LogOrigin::of_authority(&[7; 32]);
    let text = "dta/log\n0\n";
    let ed25519 = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap();
    let public_key = ed25519.public_key().as_ref().try_into().unwrap();
    let key = VerifierKey::ed25519(origin.clone(), public_key);
    let note = key
        .attach_signature(text, ed25519.sign(text.as_bytes()).as_ref())
        .unwrap();
    assert_eq!(key.open(&note), Ok(text));
    assert_eq!(
        key.to_file().parse::<VerifierKey>(),
        Err(VerifierKeyError::Form)
    );
    assert_eq!(VerifierKey::from_file(&key.to_file()), Ok(key.clone()));

    // Many signatures, so that short and padded halves occur.
    let p256 = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let point = p256.public_key().as_ref().try_into().unwrap();
    let other = VerifierKey::p256(origin, point).unwrap();
    for number in 0..600 {
        let text = format!("dta/log\n{number}\n");
        let signature = p256.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        let note = other.attach_signature(&text, signature.as_ref()).unwrap();
        assert_eq!(other.open(&note), Ok(text.as_str()));
    }
    assert_eq!(VerifierKey::from_file(&other.to_file()), Ok(other.clone()));
    assert_eq!(other.to_string().parse(), Ok(other.clone()));
    assert!(other.to_file().starts_with("dta/0707"));

    assert_eq!(
        key.attach_signature(text, &[0; 64]),
        Err(SignedNoteError::WrongSignature)
    );
    assert_eq!(
        key.attach_signature(text, &[0; 63]),
        Err(SignedNoteError::WrongSignature)
    );
    assert!(matches!(
        other.open(&note),
        Err(SignedNoteError::Unsigned { .. })
    ));
}

#[test]
fn der_integers_take_their_shortest_form() {
    let mut raw = [0; 64];
    raw[31] = 0x7f;
    raw[32] = 0x80;
    let der = ecdsa_der(&raw);
    assert_eq!(hex::encode(&der[..8]), "302602017f022100");
    assert_eq!(der.len(), 2 + 0x26);
    assert_eq!(hex::encode(ecdsa_der(&[0; 64])), "3006020100020100");
}

#[test]
fn a_verifier_key_that_was_changed_is_refused() {
    let message = |text: &str| VerifierKey::from_file(text).unwrap_err().to_string();
    assert_eq!(
        message(&GO_KEY.replace("Peter", "Petra")),
        "the key id does not match the name and key: the line was changed"
    );
    assert_eq!(
        message("a b+00000000+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW"),
        "a key name must be 1 to 255 bytes long, without spaces or plus signs"
    );
    assert_eq!(
        message("a+00000000+BA=="),
        "the key type is neither 1 (Ed25519) nor 2 (ECDSA P-256)"
    );
    assert_eq!(
        message("a+00000000+AQ=="),
        "the bytes are not a public key of that type"
    );
    let form = "expected a line NAME+KEYID+BASE64, or a name and a PEM public key";
    for text in ["", "a", "a+00000000+***", "a\nb\n"] {
        assert_eq!(message(text), form);
    }
    assert_eq!(
        message("-----BEGIN PUBLIC KEY-----\nMA==\n-----END PUBLIC KEY-----\n"),
        "the PEM public key must be preceded by a line with the log's name"
    );
}

#[test]
fn a_p256_key_refuses_another_text_and_is_read_only_in_its_own_encoding() {
    let origin = LogOrigin::of_authority(&[7; 32]);
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let der = spki(pair.public_key().as_ref().try_into().unwrap());
    let key = VerifierKey::from_spki(origin.clone(), &der).unwrap();
    let signature = pair.sign(&SystemRandom::new(), b"text\n").unwrap();
    let note = key.attach_signature("text\n", signature.as_ref()).unwrap();
    assert_eq!(
        key.open(&format!("other {note}")),
        Err(SignedNoteError::WrongSignature)
    );

    // Byte 22 names the curve, and byte 26 the form of the point.
    for at in [22, 26] {
        let mut changed = der.clone();
        changed[at] ^= 1;
        let outcome = VerifierKey::from_spki(origin.clone(), &changed);
        assert_eq!(outcome, Err(VerifierKeyError::KeyBytes));
    }
}

#[test]
fn a_good_signature_does_not_excuse_a_bad_line_after_it() {
    let key: VerifierKey = GO_KEY.parse().unwrap();
    for (name, signature, refusal) in [
        ("other", "AAAAAAAA", None),
        ("oth+er", "AAAAAAAA", Some(SignedNoteError::Form)),
        ("other", "AAAAAA==", Some(SignedNoteError::Form)),
        (
            "other",
            "A".repeat(65_536).as_str(),
            Some(SignedNoteError::Form),
        ),
        (
            "PeterNeumann",
            "x08go/ZJ",
            Some(SignedNoteError::WrongSignature),
        ),
    ] {
        let note = format!("{GO_NOTE}\u{2014} {name} {signature}\n");
        assert_eq!(key.open(&note).err(), refusal, "{name} {signature:.8}");
    }
}
