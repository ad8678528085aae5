//! The RSA seal key of a token without AES-GCM. The token only decrypts; [`hsm_client::oaep`] encrypts.

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{PublicEncryptingKey, PublicKeyComponents};
use cryptoki::context::Function;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use zeroize::Zeroizing;

use super::error::TokenCallError;
use super::keys::{RequiredKeyAttributes, check_flags, find_one, generate_pair, mechanism_error};
use super::login::Pkcs11UserSession;
use hsm_client::HsmError;
use hsm_client::oaep::{self, OaepHash};
use hsm_client::types::{KeyLabel, PROBE_AAD};

/// The key's size, which is the only one that every TPM supports.
const BITS: u64 = 2_048;
const KEY_DESCRIPTION: &str = "seal key";
const PRIVATE_KEY: RequiredKeyAttributes = RequiredKeyAttributes {
    must_be_true: &[
        AttributeType::Token,
        AttributeType::Private,
        AttributeType::Sensitive,
        AttributeType::AlwaysSensitive,
        AttributeType::NeverExtractable,
        AttributeType::Decrypt,
    ],
    must_be_false: &[AttributeType::Extractable],
    // A TPM also lets the key sign, which gives no more power than decrypting does.
    must_not_be_true: &[AttributeType::Unwrap, AttributeType::Derive],
};

pub(super) fn generate(login: &Pkcs11UserSession, label: &KeyLabel) -> Result<(), TokenCallError> {
    let public = [
        Attribute::ModulusBits(BITS.into()),
        Attribute::PublicExponent(vec![1, 0, 1]),
        Attribute::Encrypt(true),
        Attribute::Verify(false),
    ];
    let private = [Attribute::Decrypt(true), Attribute::Sign(false)];

    generate_pair(
        &login.session,
        label,
        &Mechanism::RsaPkcsKeyPairGen,
        &public,
        &private,
    )
    .map_err(|e| mechanism_error(login, "CKM_RSA_PKCS_KEY_PAIR_GEN with 2,048 bits", e))
}

/// The public key as a DER `SubjectPublicKeyInfo`, once the private key's attributes are checked.
pub(super) fn public_key(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<Vec<u8>, TokenCallError> {
    private_key(login, label)?;
    let public = find_one(
        &login.session,
        ObjectClass::PUBLIC_KEY,
        KEY_DESCRIPTION,
        label,
    )?;
    let parts = login.session.get_attributes(
        public,
        &[AttributeType::Modulus, AttributeType::PublicExponent],
    )?;

    encode(&parts).ok_or_else(|| {
        HsmError::unsafe_key(
            label.as_str(),
            "it is not an RSA key of at least 2,048 bits",
        )
        .into()
    })
}

pub(super) fn open(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
    hash: OaepHash,
    aad: &[u8],
    ciphertext: &[u8],
) -> Result<Zeroizing<Vec<u8>>, TokenCallError> {
    let key = private_key(login, label)?;
    let mechanism = match hash {
        OaepHash::Sha256 => "CKM_RSA_PKCS_OAEP with SHA-256",
        OaepHash::Sha1 => "CKM_RSA_PKCS_OAEP with SHA-1",
    };

    let secret = match decrypt(login, key, hash, ciphertext) {
        Ok(plaintext) => oaep::extract_secret(&plaintext, aad),
        // The return code does not show whether the ciphertext or the token is at fault. Decrypting a test ciphertext
        // does.
        Err(error @ Error::Pkcs11(_, Function::Decrypt)) => {
            let own =
                oaep::encrypt(&public_key(login, label)?, hash, PROBE_AAD, &[]).ok_or(error)?;
            let mut probed = decrypt(login, key, hash, &own);
            if matches!(probed, Err(Error::Pkcs11(RvError::OperationActive, _))) {
                login.renew_session()?;
                probed = decrypt(login, key, hash, &own);
            }
            probed.map_err(|e| mechanism_error(login, mechanism, e))?;
            None
        }
        Err(error) => return Err(mechanism_error(login, mechanism, error)),
    };

    secret.ok_or_else(|| {
        HsmError::DoesNotOpen {
            label: label.to_string(),
        }
        .into()
    })
}

fn decrypt(
    login: &Pkcs11UserSession,
    key: ObjectHandle,
    hash: OaepHash,
    ciphertext: &[u8],
) -> Result<Zeroizing<Vec<u8>>, Error> {
    let (hash, mask) = match hash {
        OaepHash::Sha256 => (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
        OaepHash::Sha1 => (MechanismType::SHA1, PkcsMgfType::MGF1_SHA1),
    };
    let mechanism =
        Mechanism::RsaPkcsOaep(PkcsOaepParams::new(hash, mask, PkcsOaepSource::empty()));

    login
        .session
        .decrypt(&mechanism, key, ciphertext)
        .map(Zeroizing::new)
}

fn private_key(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<ObjectHandle, TokenCallError> {
    if let Some(key) = login.keys.rsa.get(label) {
        return Ok(*key);
    }

    let key = find_one(
        &login.session,
        ObjectClass::PRIVATE_KEY,
        KEY_DESCRIPTION,
        label,
    )?;

    // Somebody may have put an extractable key under this label.
    check_flags(&login.session, key, label, &PRIVATE_KEY)?;
    login.keys.rsa.insert(label.clone(), key);
    Ok(key)
}

fn encode(parts: &[Attribute]) -> Option<Vec<u8>> {
    let [Attribute::Modulus(n), Attribute::PublicExponent(e)] = parts else {
        return None;
    };
    let [n, e] =
        [n, e].map(|number| &number[number.iter().take_while(|byte| **byte == 0).count()..]);
    let key: PublicEncryptingKey = PublicKeyComponents { n, e }.try_into().ok()?;
    Some(key.as_der().ok()?.as_ref().to_vec())
}
