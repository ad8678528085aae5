use proptest::prelude::*;

use super::*;

const BODY: &[u8] = br#"{"share":"00"}"#;

fn authority(byte: u8) -> AuthorityIdHex {
    AuthorityIdHex::from_bytes([byte; 32])
}

fn context() -> ReplyContext {
    ReplyContext::of_signed(authority(0xaa), "\"@method\": POST")
}

#[test]
fn a_reply_opens_for_its_key_its_request_and_its_d_ta_only() {
    let key = RecipientKey::derive(&[1; 32]);
    let sealed = SealedReply::seal(&key.public(), &context(), BODY).unwrap();
    assert_eq!(sealed.open(&key, &context()).unwrap().as_slice(), BODY);

    let other_key = RecipientKey::derive(&[2; 32]);
    assert_eq!(
        sealed.open(&other_key, &context()),
        Err(ReplyDecryptionError)
    );
    for elsewhere in [
        ReplyContext::of_signed(authority(0xab), "\"@method\": POST"),
        ReplyContext::of_signed(authority(0xaa), "\"@method\": GET"),
        ReplyContext::of_log_key(authority(0xaa)),
    ] {
        assert_eq!(sealed.open(&key, &elsewhere), Err(ReplyDecryptionError));
    }
}

#[test]
fn the_same_reply_is_never_encrypted_to_the_same_bytes() {
    let key = RecipientKey::derive(&[1; 32]);
    let seal = || SealedReply::seal(&key.public(), &context(), BODY).unwrap();
    assert_ne!(seal().enc, seal().enc);
    assert_ne!(seal().ciphertext, seal().ciphertext);
}

#[test]
fn a_recipient_of_small_order_is_not_encrypted_to() {
    // The points of order 1, 2, 4 and 8 (RFC 7748, section 6.1), least significant byte first.
    for point in [
        "0000000000000000000000000000000000000000000000000000000000000000",
        "0100000000000000000000000000000000000000000000000000000000000000",
        "e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800",
        "5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    ] {
        let recipient = point.parse().unwrap();
        let refused = SealedReply::seal(&recipient, &context(), BODY);
        assert_eq!(refused, Err(InvalidRecipientError), "{point}");
    }
    assert_eq!(
        Problem::from(InvalidRecipientError).detail(),
        "field `recipient`: cannot encrypt to this key because it is a point of small order"
    );
}

#[test]
fn a_key_survives_its_bytes_and_prints_only_its_public_half() {
    let key = RecipientKey::derive(&[1; 32]);
    let again = RecipientKey::from_bytes(&key.to_bytes());
    assert_eq!(again.public(), key.public());
    assert!(!format!("{key:?}").contains(&hex::encode(*key.to_bytes())));
}

#[test]
fn a_sealed_reply_survives_its_json_and_nothing_else_is_one() {
    let key = RecipientKey::derive(&[1; 32]);
    let sealed = SealedReply::seal(&key.public(), &context(), BODY).unwrap();
    let json = sealed.to_json();
    assert_eq!(SealedReply::parse(&json).unwrap(), sealed);
    let text = String::from_utf8(json).unwrap();
    for bad in [
        "{}".to_owned(),
        "[]".to_owned(),
        text.replace("\"enc\"", "\"end\""),
        text.replace("{", "{\"share\":\"00\","),
        text.replace("\"enc\":\"", "\"enc\":\"00"),
        format!("{{\"enc\":\"{}\",\"ciphertext\":\"00\"}}", "00".repeat(32)),
        format!("{{\"enc\":\"{}\",\"ciphertext\":\"zz\"}}", "00".repeat(32)),
        text[..text.len() - 1].to_owned(),
    ] {
        assert!(SealedReply::parse(bad.as_bytes()).is_err(), "{bad}");
    }
}

/// An independent HPKE implementation in Python sealed this vector. Never edit it.
#[test]
fn the_pinned_reply_of_another_implementation_opens() {
    let text = include_str!("../../../../tests/vectors/sealed_reply_v1.json");
    let vector: serde_json::Value = serde_json::from_str(text).unwrap();
    let field = |name: &str| vector[name].as_str().unwrap();
    let private: [u8; 32] = hex::decode(field("private_key"))
        .unwrap()
        .try_into()
        .unwrap();
    let key = RecipientKey::from_bytes(&private);
    assert_eq!(key.public().to_string(), field("recipient"));
    let context =
        ReplyContext::of_signed(field("authority").parse().unwrap(), field("signature_base"));
    assert_eq!(hex::encode(context.info()), field("info"));
    let sealed = SealedReply::parse(vector["sealed"].to_string().as_bytes()).unwrap();
    let opened = sealed.open(&key, &context).unwrap();
    assert_eq!(std::str::from_utf8(&opened).unwrap(), field("body"));
}

proptest! {
    #[test]
    fn any_flipped_bit_of_a_sealed_reply_closes_it(at in 0usize..60, bit in 0u8..8) {
        let key = RecipientKey::derive(&[1; 32]);
        let mut sealed = SealedReply::seal(&key.public(), &context(), BODY).unwrap();
        match at.checked_sub(32) {
            // X25519 ignores the top bit of a point, but HPKE includes it in its hash.
            None => {
                let mut enc = *sealed.enc.as_bytes();
                enc[at] ^= 1 << bit;
                sealed.enc = EncapsulatedHex::from_bytes(enc);
            }
            Some(at) => {
                let length = sealed.ciphertext.0.len();
                sealed.ciphertext.0[at % length] ^= 1 << bit;
            }
        }
        prop_assert_eq!(sealed.open(&key, &context()), Err(ReplyDecryptionError));
    }

    #[test]
    fn whatever_is_sealed_opens(body in proptest::collection::vec(any::<u8>(), 0..300), seed in any::<[u8; 32]>()) {
        let key = RecipientKey::derive(&seed);
        let sealed = SealedReply::seal(&key.public(), &context(), &body).unwrap();
        prop_assert_eq!(sealed.open(&key, &context()).unwrap().to_vec(), body);
    }
}
