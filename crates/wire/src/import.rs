//! Reads key files written by other tools.
//!
//! Importing a public key refuses any file that contains a private key, so that nobody passes one on by mistake.

use base::text::{self, PemBlock};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};
use zeroize::Zeroizing;

use crate::keys::{KeyError, VerifyingKey};
use crate::keys::{KeyFormatError, SigningKey};
use crate::openssh;

/// The maximum size of a key file, in bytes.
pub const MAX_KEY_FILE_LEN: usize = 8 * 1024;

/// Parses an Ed25519 or P-256 public key in any of these formats:
/// - PEM `PUBLIC KEY` (RFC 7468);
/// - the line of an OpenSSH `.pub` file;
/// - DER `SubjectPublicKeyInfo`, 44 or 91 bytes;
/// - a JWK (RFC 7517, RFC 8037), one JSON object with `kty`, `crv`, `x` and, for P-256, `y`; other members are ignored;
/// - raw: 32 bytes, or 65 beginning with `04`, or the same in hex.
///
/// # Errors
/// [`KeyImportError`] says what was found instead.
pub fn import_public_key(bytes: &[u8]) -> Result<VerifyingKey, KeyImportError> {
    if bytes.len() > MAX_KEY_FILE_LEN {
        return Err(KeyImportError::TooLong(bytes.len()));
    }

    // 65 bytes may also be 64 hex digits and a line feed.
    if bytes.len() == 32 || (bytes.len() == 65 && bytes[0] == 4) {
        return Ok(VerifyingKey::from_raw(bytes)?);
    }
    if let Ok(key) = VerifyingKey::from_spki_der(bytes) {
        return Ok(key);
    }

    let text = text::tidy(&text::decode_lossy(bytes).map_err(|_| KeyImportError::Unknown)?);
    let text = text.trim();
    if text.contains("OPENSSH PRIVATE KEY") {
        return Err(KeyImportError::PrivateSsh);
    }
    if text.contains("PRIVATE KEY") {
        return Err(KeyImportError::Private);
    }

    match key_blocks(text).as_slice() {
        [] => {}
        [block, ..] if block.label == "CERTIFICATE" => {
            return Err(KeyError::from(KeyFormatError::Certificate).into());
        }
        [block] => return Ok(from_block(block)?),
        _ => {
            return Err(KeyError::Pem {
                label: "PUBLIC KEY",
            }
            .into());
        }
    }

    if is_ssh_line(text) {
        let blob = STANDARD.decode(text.split_whitespace().nth(1).unwrap_or_default());
        return Ok(openssh::parse_public_key(&blob.unwrap_or_default())?);
    }
    if text.starts_with('{') {
        return from_jwk(text);
    }

    match text.len() {
        64 | 130 => Ok(VerifyingKey::from_hex(text)?),
        _ => Err(KeyImportError::Unknown),
    }
}

/// Parses an unencrypted Ed25519 or P-256 private key: PKCS#8 or SEC 1 (as PEM or DER), or OpenSSH.
pub fn import_signing_key(bytes: &[u8]) -> Result<SigningKey, KeyError> {
    let from_der =
        |der: &[u8]| SigningKey::from_pkcs8_der(der).or_else(|_| SigningKey::from_sec1_der(der));

    let text = text::decode_lossy(bytes).unwrap_or_default();
    let blocks = key_blocks(&text);
    let Some(block) = blocks
        .iter()
        .find(|block| block.label.ends_with("PRIVATE KEY"))
    else {
        return from_der(bytes).map_err(|error| {
            if text.starts_with("PuTTY-User-Key-File") {
                KeyFormatError::Putty.into()
            } else if !blocks.is_empty() || is_ssh_line(&text) {
                KeyFormatError::Public.into()
            } else {
                error
            }
        });
    };

    match block.label.as_str() {
        "OPENSSH PRIVATE KEY" => openssh::parse_private_key(&decode_block(block)?),
        "ENCRYPTED PRIVATE KEY" => Err(KeyFormatError::Encrypted.into()),
        "EC PRIVATE KEY" if block.body.starts_with("Proc-Type:") => {
            Err(KeyFormatError::Encrypted.into())
        }
        "EC PRIVATE KEY" | "PRIVATE KEY" => from_der(&decode_block(block)?),
        _ => Err(KeyFormatError::OtherAlgorithm.into()),
    }
}

/// The PEM blocks of a key file, without the curve parameters that `openssl ecparam` puts before the key.
fn key_blocks(text: &str) -> Vec<PemBlock> {
    let mut blocks = text::find_blocks(text);
    blocks.retain(|block| block.label != "EC PARAMETERS");
    blocks
}

fn is_ssh_line(text: &str) -> bool {
    ["ssh-", "ecdsa-sha2-", "sk-"]
        .iter()
        .any(|kind| text.starts_with(kind))
}

fn decode_block(block: &PemBlock) -> Result<Zeroizing<Vec<u8>>, KeyFormatError> {
    let bytes = STANDARD.decode(block.body.as_bytes()).map(Zeroizing::new);
    bytes
        .ok()
        .filter(|_| block.is_complete)
        .ok_or(KeyFormatError::Damaged)
}

fn from_block(block: &PemBlock) -> Result<VerifyingKey, KeyError> {
    /// The length of a P-256 `SubjectPublicKeyInfo` with a compressed, 33-byte point.
    const COMPRESSED_SPKI_LEN: usize = 59;

    let der = decode_block(block)?;
    VerifyingKey::from_spki_der(&der).map_err(|error| match error {
        KeyError::Spki if der.len() == COMPRESSED_SPKI_LEN => KeyFormatError::Compressed.into(),
        KeyError::Spki => KeyFormatError::OtherAlgorithm.into(),
        other => other,
    })
}

fn from_jwk(text: &str) -> Result<VerifyingKey, KeyImportError> {
    let members: Map<String, Value> = serde_json::from_str(text)
        .map_err(|error| KeyImportError::Jwk(format!("is not a JSON object: {error}")))?;
    if members.contains_key("d") {
        return Err(KeyImportError::Private);
    }
    if members.contains_key("keys") {
        return Err(KeyImportError::Jwk(
            "is a key set; pass a single key from it".into(),
        ));
    }

    let member = |name: &str| members.get(name).and_then(Value::as_str);
    let coordinate = |name: &str| {
        let text = member(name).unwrap_or_default();
        let bytes = URL_SAFE_NO_PAD.decode(text).ok();
        bytes
            .and_then(|bytes| <[u8; 32]>::try_from(bytes).ok())
            .ok_or_else(|| KeyImportError::Jwk(format!("needs 32 bytes as base64url in `{name}`")))
    };

    match (member("kty"), member("crv")) {
        (Some("OKP"), Some("Ed25519")) => Ok(VerifyingKey::from_ed25519(coordinate("x")?)?),
        (Some("EC"), Some("P-256")) => {
            let point = [&[4][..], &coordinate("x")?, &coordinate("y")?].concat();
            Ok(VerifyingKey::from_raw(&point)?)
        }
        (kty, crv) => Err(KeyImportError::Jwk(format!(
            "has kty {} and crv {}; expected OKP and Ed25519, or EC and P-256",
            kty.unwrap_or("none"),
            crv.unwrap_or("none")
        ))),
    }
}

/// Why a file is not a supported public key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyImportError {
    #[error("it has {0} bytes; a public key has at most {MAX_KEY_FILE_LEN}")]
    TooLong(usize),
    #[error("it contains a private key, but only the public key is needed here")]
    Private,
    #[error("it contains a private SSH key, but only the public key is needed here")]
    PrivateSsh,
    #[error("the JWK {0}")]
    Jwk(String),
    #[error("it is neither PEM nor a JWK, nor 32 or 65 raw bytes or their hex digits")]
    Unknown,
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl KeyImportError {
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Private => {
                "extract the public key: `openssl pkey -in FILE -pubout -out FILE.pub`"
            }
            Self::PrivateSsh => "extract the public key: `ssh-keygen -y -f FILE >FILE.pub`",
            Self::Key(KeyError::Form(form)) => form.remedy(),
            _ => {
                "pass an Ed25519 or P-256 public key, such as the NAME.pub from `dta request new-key`"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::{SignatureAlgorithm, SigningKey};

    fn jwk(key: &VerifyingKey) -> String {
        let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        match key {
            VerifyingKey::Ed25519(x) => {
                format!(
                    r#"{{"kty":"OKP","crv":"Ed25519","x":"{}","kid":"1"}}"#,
                    text(x)
                )
            }
            VerifyingKey::EcdsaP256(point) => format!(
                r#"{{"kty":"EC","crv":"P-256","x":"{}","y":"{}"}}"#,
                text(&point[1..33]),
                text(&point[33..])
            ),
        }
    }

    #[test]
    fn the_same_key_comes_out_of_every_form() {
        for algorithm in [
            SignatureAlgorithm::Ed25519,
            SignatureAlgorithm::EcdsaP256Sha256,
        ] {
            let pair = SigningKey::generate(algorithm).unwrap();
            let key = pair.verifying_key();
            for form in [
                key.to_pem().into_bytes(),
                [b"friendlyName: Z\xfcrich\n", key.to_pem().as_bytes()].concat(),
                key.to_spki_der(),
                jwk(key).into_bytes(),
                key.as_bytes().to_vec(),
                format!("{}\n", key.to_hex()).into_bytes(),
            ] {
                assert_eq!(import_public_key(&form).unwrap(), *key, "{form:?}");
            }
        }
    }

    #[test]
    fn the_key_of_rfc_8037_is_read() {
        let jwk =
            r#"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#;
        let expected = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
        assert_eq!(
            import_public_key(jwk.as_bytes()).unwrap().to_hex(),
            expected
        );
    }

    #[test]
    fn private_halves_other_curves_and_other_files_are_refused_and_named() {
        let message = |bytes: &[u8]| import_public_key(bytes).unwrap_err().to_string();
        let private = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let only_public = "it contains a private key, but only the public key is needed here";
        assert_eq!(message(private.to_pem().unwrap().as_bytes()), only_public);
        let jwk = r#"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo","d":"AA"}"#;
        assert_eq!(message(jwk.as_bytes()), only_public);
        assert_eq!(
            message(br#"{"kty":"RSA","n":"AQAB"}"#),
            "the JWK has kty RSA and crv none; expected OKP and Ed25519, or EC and P-256"
        );
        assert_eq!(
            message(br#"{"kty":"OKP","crv":"Ed25519","x":"AQAB"}"#),
            "the JWK needs 32 bytes as base64url in `x`"
        );
        assert_eq!(
            message(br#"{"keys":[{"kty":"OKP"}]}"#),
            "the JWK is a key set; pass a single key from it"
        );
        let neither = "it is neither PEM nor a JWK, nor 32 or 65 raw bytes or their hex digits";
        assert_eq!(message(b"ssh-ed25519 AAAA"), "it was altered or truncated");
        assert_eq!(message(&[0xff; 40]), neither);
        assert_eq!(
            message(&[b'a'; 9000]),
            "it has 9000 bytes; a public key has at most 8192"
        );
        // Zero is a point of small order, under which anybody can sign.
        assert!(import_public_key(&[0; 32]).is_err());
        let two_keys = private.verifying_key().to_pem().repeat(2);
        assert!(message(two_keys.as_bytes()).starts_with("expected exactly one PEM"));
    }
}
