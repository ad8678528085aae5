//! Keys that another tool has made on the token, each sound but for one point.

use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::Attribute::{
    self, Decrypt, Derive, EcParams, Encrypt, Extractable, Private, Sensitive, Sign, Unwrap,
    ValueLen, Verify, Wrap,
};
use cryptoki::object::ObjectClass;

use super::*;

const P256: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const SECP256K1: &[u8] = b"\x06\x05\x2b\x81\x04\x00\x0a";
const ED448: &[u8] = b"\x06\x03\x2b\x65\x71";

/// The attributes that no kind of key may have.
const UNSAFE: [Attribute; 5] = [
    Private(false),
    Sensitive(false),
    Extractable(true),
    Unwrap(true),
    Derive(true),
];

/// The template of a key that stays inside the token. Each of `changes` replaces an earlier attribute of its type.
fn template(label: &KeyLabel, changes: &[Attribute]) -> Vec<Attribute> {
    let mut all = vec![
        Attribute::Label(label.as_str().into()),
        Attribute::Token(true),
        Private(true),
        Sensitive(true),
        Extractable(false),
        Unwrap(false),
        Derive(false),
    ];
    for change in changes {
        all.retain(|other| other.attribute_type() != change.attribute_type());
        all.push(change.clone());
    }
    all
}

fn secret_key(token: &Pkcs11Token, mechanism: &Mechanism, change: Attribute) -> KeyLabel {
    let label = KeyLabel::temporary().unwrap();
    let own = [
        ValueLen(32.into()),
        Encrypt(true),
        Decrypt(true),
        Wrap(false),
        Sign(false),
        Verify(false),
        change,
    ];

    in_session(token, |login| {
        Ok(login
            .session
            .generate_key(mechanism, &template(&label, &own))?)
    });
    label
}

fn key_pair(
    token: &Pkcs11Token,
    mechanism: &Mechanism,
    size: Attribute,
    change: Attribute,
) -> KeyLabel {
    let label = KeyLabel::temporary().unwrap();
    let public = [
        Attribute::Label(label.as_str().into()),
        Attribute::Token(true),
        size,
    ];
    let private = template(&label, &[Sign(true), Decrypt(true), change]);

    in_session(token, |login| {
        Ok(login
            .session
            .generate_key_pair(mechanism, &public, &private)?)
    });
    label
}

fn in_session<T>(
    token: &Pkcs11Token,
    work: impl Fn(&mut Pkcs11UserSession) -> Result<T, TokenCallError>,
) -> T {
    token
        .with_session(TokenRetryPolicy::IfLost, |login, _| work(login))
        .unwrap()
}

#[track_caller]
fn assert_unsafe<T>(outcome: Result<T, HsmError>, why: impl ToString) {
    let why = why.to_string();
    match outcome.err() {
        Some(HsmError::UnsafeKey { problem, .. }) if problem.contains(&why) => {}
        other => panic!("expected {why}, got {other:?}"),
    }
}

#[test]
fn an_unsafe_aes_key_seals_nothing() {
    with_token("unsafe_keys::an_unsafe_aes_key_seals_nothing", |token| {
        let seal =
            |mechanism, change| token.seal(&secret_key(token, &mechanism, change), b"", b"secret");
        seal(Mechanism::AesKeyGen, Private(true)).unwrap();

        for wrong in UNSAFE.into_iter().chain([
            Wrap(true),
            Sign(true),
            Verify(true),
            Encrypt(false),
            Decrypt(false),
        ]) {
            assert_unsafe(
                seal(Mechanism::AesKeyGen, wrong.clone()),
                wrong.attribute_type(),
            );
        }
        assert_unsafe(
            seal(Mechanism::AesKeyGen, ValueLen(16.into())),
            "not a 256-bit AES key",
        );
        assert_unsafe(
            seal(Mechanism::GenericSecretKeyGen, Private(true)),
            "not a 256-bit AES key",
        );
    });
}

#[test]
fn an_unsafe_rsa_key_is_no_seal_key() {
    with_token("unsafe_keys::an_unsafe_rsa_key_is_no_seal_key", |token| {
        // The size is checked last, and short keys are quick to make.
        let accept = |change| {
            let label = key_pair(
                token,
                &Mechanism::RsaPkcsKeyPairGen,
                Attribute::ModulusBits(1_024.into()),
                change,
            );
            token.with_session(TokenRetryPolicy::IfLost, |login, _| {
                rsa_seal_key::public_key(login, &label)
            })
        };

        for wrong in UNSAFE.into_iter().chain([Decrypt(false)]) {
            assert_unsafe(accept(wrong.clone()), wrong.attribute_type());
        }
        assert_unsafe(accept(Private(true)), "at least 2,048 bits");
    });
}

#[test]
fn an_unsafe_node_key_signs_nothing() {
    with_token("unsafe_keys::an_unsafe_node_key_signs_nothing", |token| {
        let p256 = |change| {
            key_pair(
                token,
                &Mechanism::EccKeyPairGen,
                EcParams(P256.into()),
                change,
            )
        };
        let sign = |label: KeyLabel| token.sign(&label, b"message");
        sign(p256(Private(true))).unwrap();

        for wrong in UNSAFE.into_iter().chain([Sign(false)]) {
            assert_unsafe(sign(p256(wrong.clone())), wrong.attribute_type());
        }
        for (mechanism, curve) in [
            (Mechanism::EccKeyPairGen, SECP256K1),
            (Mechanism::EccEdwardsKeyPairGen, ED448),
        ] {
            let label = key_pair(token, &mechanism, EcParams(curve.into()), Private(true));
            assert_unsafe(sign(label), "neither an Ed25519 nor a P-256 key");
        }

        let mixed = p256(Private(true));
        let other = p256(Private(true));
        in_session(token, |login| {
            let session = &login.session;
            let public = |label| keys::find_one(session, ObjectClass::PUBLIC_KEY, "key", label);
            session.destroy_object(public(&mixed)?)?;
            Ok(session
                .update_attributes(public(&other)?, &[Attribute::Label(mixed.as_str().into())])?)
        });
        assert_unsafe(sign(mixed), "does not verify under its public key");
    });
}

#[test]
fn a_key_that_needed_no_pin_is_not_listed() {
    with_token(
        "unsafe_keys::a_key_that_needed_no_pin_is_not_listed",
        |token| {
            let [ours, _] = [true, false]
                .map(|private| secret_key(token, &Mechanism::AesKeyGen, Private(private)));

            assert_eq!(token.list_keys(&"dta-".parse().unwrap()).unwrap(), [ours]);
        },
    );
}

#[test]
fn no_data_object_takes_a_keys_label() {
    with_token("unsafe_keys::no_data_object_takes_a_keys_label", |token| {
        let label = secret_key(token, &Mechanism::AesKeyGen, Private(true));

        let refusal = token.put_data(&label, b"value").unwrap_err();
        assert_eq!(
            refusal,
            HsmError::AlreadyExists {
                label: label.to_string()
            }
        );
    });
}

#[test]
fn a_true_ciphertext_with_a_short_iv_does_not_open() {
    with_token(
        "unsafe_keys::a_true_ciphertext_with_a_short_iv_does_not_open",
        |token| {
            let label = secret_key(token, &Mechanism::AesKeyGen, Private(true));
            let open = |iv_bytes| {
                let sealed = in_session(token, |login| {
                    let key = seal_key(login, &label)?;
                    let mut iv = vec![7; iv_bytes];
                    let gcm = Mechanism::AesGcm(GcmParams::new(&mut iv, b"aad", 128.into())?);
                    let ciphertext = login.session.encrypt(&gcm, key, b"secret")?;
                    Ok(HsmCiphertext { iv, ciphertext })
                });
                token.open(&label, b"aad", &sealed)
            };

            open(12).unwrap();
            assert!(matches!(open(8), Err(HsmError::DoesNotOpen { .. })));
        },
    );
}
