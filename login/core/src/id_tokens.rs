//! The keys that sign ID tokens. All are published, and the first of each algorithm signs.

use std::sync::Arc;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::jwk::{Jwk, JwkSet, PublicKeyUse, ThumbprintHash};
use jsonwebtoken::{DecodingKey, EncodingKey, Header, Validation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::access::MintedCredential;
use crate::{Error, MacKey, Result};

/// RFC 9068, section 2.1.
const ACCESS_TOKEN_TYP: &str = "at+jwt";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum JwtAlgorithm {
    #[default]
    Rs256,
    Es256,
}

impl From<JwtAlgorithm> for jsonwebtoken::Algorithm {
    fn from(algorithm: JwtAlgorithm) -> Self {
        match algorithm {
            JwtAlgorithm::Rs256 => Self::RS256,
            JwtAlgorithm::Es256 => Self::ES256,
        }
    }
}

/// What a signed token is for. Its `typ` says so, and no application takes one for the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JwtKind {
    Identity,
    Logout,
    /// An access token for an API (RFC 9068).
    Access,
    /// Certifies that a device of MIRACL's client has signed a hash.
    Certificate,
}

#[derive(Clone)]
pub struct IdTokenKey {
    algorithm: JwtAlgorithm,
    private: Arc<JwtKeyPair>,
    public: Jwk,
    /// A key derived from the private key, which protects the key of `login.db`'s MACs.
    wrapping_key: MacKey,
}

/// A private key that is parsed only once. For RSA, parsing takes as long as signing.
enum JwtKeyPair {
    Rsa(KeyPair),
    Ecdsa(EcdsaKeyPair),
}

impl IdTokenKey {
    /// `None` unless it is an RSA key of at least 2,048 bits, or a P-256 key in PKCS#8.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        let (algorithm, private) = match EncodingKey::from_rsa_pem(pem) {
            Ok(key) => (JwtAlgorithm::Rs256, key),
            Err(_) => (JwtAlgorithm::Es256, EncodingKey::from_ec_pem(pem).ok()?),
        };

        let mut public = Jwk::from_encoding_key(&private, algorithm.into()).ok()?;
        public.common.key_id = Some(public.thumbprint(ThumbprintHash::SHA256).ok()?);
        public.common.public_key_use = Some(PublicKeyUse::Signature);

        Some(Self {
            algorithm,
            wrapping_key: MacKey::derive(private.as_bytes()),
            private: Arc::new(match algorithm {
                JwtAlgorithm::Rs256 => JwtKeyPair::Rsa(KeyPair::from_der(private.as_bytes()).ok()?),
                JwtAlgorithm::Es256 => JwtKeyPair::Ecdsa(
                    EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, private.as_bytes())
                        .ok()?,
                ),
            }),
            public,
        })
    }

    /// A new key, as PKCS#8 in PEM.
    ///
    /// # Panics
    /// If the system's random number generator fails.
    pub fn generate(algorithm: JwtAlgorithm) -> Zeroizing<String> {
        let body = match algorithm {
            JwtAlgorithm::Rs256 => KeyPair::generate(KeySize::Rsa2048)
                .and_then(|key| Ok(BASE64_STANDARD.encode(key.as_der()?.as_ref()))),
            JwtAlgorithm::Es256 => EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)
                .and_then(|key| Ok(BASE64_STANDARD.encode(key.to_pkcs8v1()?))),
        };
        let body = Zeroizing::new(body.expect("the system has random numbers"));

        let mut lines = vec!["-----BEGIN PRIVATE KEY-----"];
        lines.extend(
            (0..body.len())
                .step_by(64)
                .map(|at| &body[at..body.len().min(at + 64)]),
        );
        lines.push("-----END PRIVATE KEY-----\n");
        Zeroizing::new(lines.join("\n"))
    }

    /// A JWS in its compact form (RFC 7515, section 7.1).
    fn sign(&self, kind: JwtKind, claims: &Value) -> Option<String> {
        let mut header = Header::new(self.algorithm.into());
        let typ = match kind {
            JwtKind::Identity => "JWT",
            JwtKind::Access => ACCESS_TOKEN_TYP,
            JwtKind::Logout => "logout+jwt",
            JwtKind::Certificate => "dvs+jwt",
        };
        header.typ = Some(typ.to_owned());
        header.kid.clone_from(&self.public.common.key_id);

        let parts = [
            serde_json::to_vec(&header).ok()?,
            serde_json::to_vec(claims).ok()?,
        ];
        let signed = parts
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part))
            .join(".");

        let message = signed.as_bytes();
        let random = &SystemRandom::new();
        let signature = match &*self.private {
            JwtKeyPair::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&RSA_PKCS1_SHA256, random, message, &mut signature)
                    .ok()?;
                signature
            }
            JwtKeyPair::Ecdsa(key) => key.sign(random, message).ok()?.as_ref().to_vec(),
        };

        Some(format!(
            "{signed}.{}",
            BASE64_URL_SAFE_NO_PAD.encode(signature)
        ))
    }
}

#[derive(Clone)]
pub struct IdTokenKeys(pub Vec<IdTokenKey>);

impl IdTokenKeys {
    pub fn algorithms(&self) -> Vec<JwtAlgorithm> {
        [JwtAlgorithm::Rs256, JwtAlgorithm::Es256]
            .into_iter()
            .filter(|one| self.0.iter().any(|key| key.algorithm == *one))
            .collect()
    }

    pub fn jwks(&self) -> JwkSet {
        JwkSet {
            keys: self.0.iter().map(|key| key.public.clone()).collect(),
        }
    }

    pub(crate) fn wrapping_keys(&self) -> impl Iterator<Item = &MacKey> {
        self.0.iter().map(|key| &key.wrapping_key)
    }

    pub(crate) fn sign(
        &self,
        algorithm: JwtAlgorithm,
        kind: JwtKind,
        claims: &MintedCredential<Value>,
    ) -> Result<String> {
        let signed = self
            .0
            .iter()
            .find(|key| key.algorithm == algorithm)
            .and_then(|key| key.sign(kind, claims));
        signed.ok_or_else(|| {
            Error::Broken("no key in `id_token_keys` can sign for this application".to_owned())
        })
    }

    /// The claims of a token that one of these keys signed. Checks neither expiry nor audience.
    pub(crate) fn verify_signature<T: DeserializeOwned>(&self, token: &str) -> Option<T> {
        self.0.iter().find_map(|key| {
            let mut rules = Validation::new(key.algorithm.into());
            (rules.validate_exp, rules.validate_aud) = (false, false);
            Some(
                jsonwebtoken::decode(token, &DecodingKey::from_jwk(&key.public).ok()?, &rules)
                    .ok()?
                    .claims,
            )
        })
    }

    /// As [`Self::verify_signature`], but only for an access token.
    pub(crate) fn verify_access_token_signature<T: DeserializeOwned>(
        &self,
        token: &str,
    ) -> Option<T> {
        let typ = jsonwebtoken::decode_header(token).ok()?.typ?;
        (typ == ACCESS_TOKEN_TYP).then(|| self.verify_signature(token))?
    }

    /// The claims of a token that names a key which is none of these. They are not verified.
    pub(crate) fn unverified_claims_of_unknown_key<T: DeserializeOwned>(
        &self,
        token: &str,
    ) -> Option<T> {
        let named = jsonwebtoken::decode_header(token).ok()?.kid?;
        let is_named = |key: &IdTokenKey| key.public.common.key_id.as_ref() == Some(&named);
        let claims = token
            .split('.')
            .nth(1)
            .filter(|_| !self.0.iter().any(is_named))?;
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
    }
}
