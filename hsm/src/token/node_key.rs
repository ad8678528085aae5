//! The node key: Ed25519 if the token supports it, otherwise ECDSA P-256.
//!
//! On first use in a session, we check the private key's attributes. We also verify a signature outside the token,
//! against the public key that the token reports.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, ED25519, UnparsedPublicKey};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::mechanism::elliptic_curve::{EcKdf, Ecdh1DeriveParams};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use sha2::{Digest, Sha256};

use super::error::{TokenCallError, is_unsupported};
use super::keys::{RequiredKeyAttributes, check_flags, find_one, generate_pair, mechanism_error};
use super::login::Pkcs11UserSession;
use hsm_client::HsmError;
use hsm_client::protocol::MAX_MESSAGE_BYTES;
use hsm_client::types::{HsmNodeKey, HsmNodeKeyAlgorithm, KeyLabel};

/// DER of the object identifier of Ed25519 (RFC 8410): 1.3.101.112.
const ED25519_OID: &[u8] = &[0x06, 0x03, 0x2b, 0x65, 0x70];
/// The other spelling that PKCS#11 3.0 allows: PrintableString `edwards25519`.
const ED25519_NAME: &[u8] = b"\x13\x0cedwards25519";
/// DER of the object identifier of P-256 (RFC 5480): 1.2.840.10045.3.1.7.
const P256_OID: &[u8] = &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];

const ED25519_KEY_BYTES: usize = 32;
const P256_POINT_BYTES: usize = 65;
const SIGNATURE_BYTES: usize = 64;
/// Signed only to test the key. No other message in the project begins like this.
const SELF_TEST: &[u8] = b"dta node key self-test v1\n";
const KEY_DESCRIPTION: &str = "node key";

const NODE_KEY: RequiredKeyAttributes = RequiredKeyAttributes {
    must_be_true: &[
        AttributeType::Token,
        AttributeType::Private,
        AttributeType::Sensitive,
        AttributeType::AlwaysSensitive,
        AttributeType::NeverExtractable,
        AttributeType::Sign,
    ],
    must_be_false: &[AttributeType::Extractable],
    // No mechanism decrypts or recovers with a key on these curves, whatever its attributes say. `ensure_cannot_derive`
    // deals with `CKA_DERIVE`.
    must_not_be_true: &[AttributeType::Unwrap],
};

/// Creates a key pair with the first of `algs` that the token accepts.
pub(super) fn generate(
    login: &Pkcs11UserSession,
    label: &KeyLabel,
    algs: &[HsmNodeKeyAlgorithm],
) -> Result<(), TokenCallError> {
    let spellings = algs.iter().flat_map(|alg| match alg {
        HsmNodeKeyAlgorithm::Ed25519 => {
            vec![
                (Mechanism::EccEdwardsKeyPairGen, ED25519_OID),
                (Mechanism::EccEdwardsKeyPairGen, ED25519_NAME),
            ]
        }
        HsmNodeKeyAlgorithm::EcdsaP256 => vec![(Mechanism::EccKeyPairGen, P256_OID)],
    });

    for (mechanism, curve) in spellings {
        let public = [
            Attribute::EcParams(curve.to_vec()),
            Attribute::Verify(true),
            Attribute::Encrypt(false),
        ];
        let private = [Attribute::Sign(true), Attribute::Decrypt(false)];
        match generate_pair(&login.session, label, &mechanism, &public, &private) {
            Ok(()) => return Ok(()),
            Err(e) if is_unsupported(&e) => {}
            Err(e) => return Err(e.into()),
        }
    }

    let mechanism = "CKM_EDDSA with Ed25519 or CKM_ECDSA with P-256".to_owned();
    Err(HsmError::MechanismUnsupported {
        token: login.id.clone(),
        mechanism,
    }
    .into())
}

/// The public half, after the first-use check for this session.
pub(super) fn find(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<HsmNodeKey, TokenCallError> {
    let public = find_one(
        &login.session,
        ObjectClass::PUBLIC_KEY,
        KEY_DESCRIPTION,
        label,
    )?;
    let (private, alg) = private_key(login, label)?;
    let key = HsmNodeKey {
        alg,
        public_key: public_key(login, public, alg, label)?,
    };

    if !login.keys.node.contains_key(label) {
        ensure_cannot_derive(login, label, private, &key)?;
        self_test(login, label, private, &key, SELF_TEST)?;
        login.keys.node.insert(label.clone(), (private, alg));
    }
    Ok(key)
}

/// As [`find`], for a new key. It must also sign a message of the greatest length: Ed25519 takes the whole message into
/// the token, and a YubiHSM2 has room for 2 or 3 KB.
pub(super) fn verify_new(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<HsmNodeKey, TokenCallError> {
    let key = find(login, label)?;
    let (private, _) = private_key(login, label)?;

    let mut message = SELF_TEST.to_vec();
    message.resize(MAX_MESSAGE_BYTES, b'.');
    match self_test(login, label, private, &key, &message) {
        Err(TokenCallError::Known(_)) if key.alg == HsmNodeKeyAlgorithm::Ed25519 => {
            Err(TokenCallError::Known(HsmError::MechanismUnsupported {
                token: login.id.clone(),
                mechanism: format!("CKM_EDDSA over {} KiB", MAX_MESSAGE_BYTES / 1_024),
            }))
        }
        tested => tested.map(|()| key),
    }
}

/// 64 bytes: Ed25519, or `r || s` over SHA-256.
pub(super) fn sign(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
    message: &[u8],
) -> Result<Vec<u8>, TokenCallError> {
    if !login.keys.node.contains_key(label) {
        find(login, label)?;
    }
    let (key, alg) = private_key(login, label)?;
    sign_with(login, key, alg, message)
}

/// The private key and its algorithm. Checks its attributes once per session.
fn private_key(
    login: &Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<(ObjectHandle, HsmNodeKeyAlgorithm), TokenCallError> {
    if let Some(checked) = login.keys.node.get(label) {
        return Ok(*checked);
    }

    let session = &login.session;
    let key = find_one(session, ObjectClass::PRIVATE_KEY, KEY_DESCRIPTION, label)?;
    check_flags(session, key, label, &NODE_KEY)?;

    let attributes =
        session.get_attributes(key, &[AttributeType::KeyType, AttributeType::EcParams])?;
    let is_on = |curve: &[u8]| attributes.contains(&Attribute::EcParams(curve.to_vec()));
    let is_edwards = attributes.contains(&Attribute::KeyType(KeyType::EC_EDWARDS));
    if is_edwards && (is_on(ED25519_OID) || is_on(ED25519_NAME)) {
        return Ok((key, HsmNodeKeyAlgorithm::Ed25519));
    }
    if attributes.contains(&Attribute::KeyType(KeyType::EC)) && is_on(P256_OID) {
        return Ok((key, HsmNodeKeyAlgorithm::EcdsaP256));
    }

    Err(unsafe_key(
        label,
        "it is neither an Ed25519 nor a P-256 key",
    ))
}

fn public_key(
    login: &Pkcs11UserSession,
    public: ObjectHandle,
    alg: HsmNodeKeyAlgorithm,
    label: &KeyLabel,
) -> Result<Vec<u8>, TokenCallError> {
    let attributes = login
        .session
        .get_attributes(public, &[AttributeType::EcPoint])?;
    let point = attributes.iter().find_map(|attribute| match attribute {
        Attribute::EcPoint(point) => decode_point(point, alg),
        _ => None,
    });
    point.ok_or_else(|| {
        unsafe_key(
            label,
            "its public key (CKA_EC_POINT) has an unknown encoding",
        )
    })
}

/// The standard encodes `CKA_EC_POINT` as a DER OCTET STRING. Some tokens use a BIT STRING or the bare point.
fn decode_point(encoded: &[u8], alg: HsmNodeKeyAlgorithm) -> Option<Vec<u8>> {
    let length = match alg {
        HsmNodeKeyAlgorithm::Ed25519 => ED25519_KEY_BYTES,
        HsmNodeKeyAlgorithm::EcdsaP256 => P256_POINT_BYTES,
    };

    let octets = [0x04, u8::try_from(length).ok()?];
    let bits = [0x03, u8::try_from(length + 1).ok()?, 0x00];
    let point = match encoded {
        bare if bare.len() == length => bare,
        _ => encoded
            .strip_prefix(&octets)
            .or_else(|| encoded.strip_prefix(&bits))?,
    };

    let is_uncompressed = alg == HsmNodeKeyAlgorithm::Ed25519 || point.first() == Some(&0x04);
    (point.len() == length && is_uncompressed).then(|| point.to_vec())
}

fn sign_with(
    login: &Pkcs11UserSession,
    key: ObjectHandle,
    alg: HsmNodeKeyAlgorithm,
    message: &[u8],
) -> Result<Vec<u8>, TokenCallError> {
    let (signed, mechanism) = match alg {
        HsmNodeKeyAlgorithm::Ed25519 => {
            let pure = Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure));
            (login.session.sign(&pure, key, message), "CKM_EDDSA")
        }
        HsmNodeKeyAlgorithm::EcdsaP256 => {
            let digest = Sha256::digest(message);
            (
                login.session.sign(&Mechanism::Ecdsa, key, &digest),
                "CKM_ECDSA",
            )
        }
    };

    let signature = signed.map_err(|e| mechanism_error(login, mechanism, e))?;
    if signature.len() == SIGNATURE_BYTES {
        return Ok(signature);
    }

    let mechanism = format!("{mechanism} with a 64-byte signature");
    Err(HsmError::MechanismUnsupported {
        token: login.id.clone(),
        mechanism,
    }
    .into())
}

/// NetHSM's module reports `CKA_DERIVE` for every key on a curve, though it cannot derive. So a key that reports it is
/// accepted if the token refuses a key agreement outright.
fn ensure_cannot_derive(
    login: &Pkcs11UserSession,
    label: &KeyLabel,
    private: ObjectHandle,
    key: &HsmNodeKey,
) -> Result<(), TokenCallError> {
    use RvError as R;
    let session = &login.session;
    let reported = session.get_attributes(private, &[AttributeType::Derive])?;
    if !reported.contains(&Attribute::Derive(true)) {
        return Ok(());
    }

    let with_itself = Ecdh1DeriveParams::new(EcKdf::null(), &key.public_key);
    let secret = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::GENERIC_SECRET),
        Attribute::Token(false),
    ];

    match session.derive_key(&Mechanism::Ecdh1Derive(with_itself), private, &secret) {
        Err(Error::Pkcs11(
            R::FunctionNotSupported | R::MechanismInvalid | R::KeyFunctionNotPermitted,
            _,
        )) => return Ok(()),
        Ok(derived) => session.destroy_object(derived)?,
        Err(_) => {}
    }
    Err(unsafe_key(label, "CKA_DERIVE is true, expected false"))
}

fn self_test(
    login: &Pkcs11UserSession,
    label: &KeyLabel,
    private: ObjectHandle,
    key: &HsmNodeKey,
    message: &[u8],
) -> Result<(), TokenCallError> {
    let signature = sign_with(login, private, key.alg, message)?;
    let verified = match key.alg {
        HsmNodeKeyAlgorithm::Ed25519 => {
            UnparsedPublicKey::new(&ED25519, &key.public_key).verify(message, &signature)
        }
        HsmNodeKeyAlgorithm::EcdsaP256 => {
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, &key.public_key)
                .verify(message, &signature)
        }
    };

    verified.map_err(|_| unsafe_key(label, "its signature does not verify under its public key"))
}

fn unsafe_key(label: &KeyLabel, problem: &str) -> TokenCallError {
    HsmError::unsafe_key(label.as_str(), problem).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_form_of_a_public_point_is_read() {
        let key = [7; 32];
        let forms = [
            key.to_vec(),
            [&[4, 32][..], &key].concat(),
            [&[3, 33, 0][..], &key].concat(),
        ];
        for form in forms {
            assert_eq!(
                decode_point(&form, HsmNodeKeyAlgorithm::Ed25519).unwrap(),
                key
            );
        }
        let point = [&[4][..], &[9; 64]].concat();
        let forms = [
            point.clone(),
            [&[4, 65][..], &point].concat(),
            [&[3, 66, 0][..], &point].concat(),
        ];
        for form in forms {
            assert_eq!(
                decode_point(&form, HsmNodeKeyAlgorithm::EcdsaP256).unwrap(),
                point
            );
        }
    }

    #[test]
    fn a_point_of_another_length_or_compressed_is_refused() {
        assert_eq!(decode_point(&[7; 31], HsmNodeKeyAlgorithm::Ed25519), None);
        assert_eq!(
            decode_point(
                &[&[4, 32][..], &[7; 33]].concat(),
                HsmNodeKeyAlgorithm::Ed25519
            ),
            None
        );
        assert_eq!(decode_point(&[2; 65], HsmNodeKeyAlgorithm::EcdsaP256), None);
        assert_eq!(decode_point(&[], HsmNodeKeyAlgorithm::EcdsaP256), None);
    }
}
