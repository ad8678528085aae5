//! The crate's public types: labels, sealed bytes, public keys, token facts.

use std::fmt;
use std::str::FromStr;

pub use base::hsm_seal::normalise_token_name;
use base::plural::pluralise;
use serde::{Deserialize, Serialize};

use crate::error::HsmError;

/// The size of the AES-GCM IVs that we generate.
pub const IV_BYTES: usize = 12;
/// The size of an AES-GCM tag.
pub const TAG_BYTES: usize = 16;
/// The label prefix of throw-away objects.
pub(crate) const TEMPORARY_PREFIX: &str = "dta-check-";
/// The AAD of values that are sealed only to test a key.
pub const PROBE_AAD: &[u8] = b"dta seal key check v1";

/// Bytes from the operating system's generator.
pub fn random<const N: usize>() -> Result<[u8; N], HsmError> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| HsmError::Io {
        path: "/dev/urandom".into(),
        problem: "the operating system provided no random bytes".to_owned(),
    })?;
    Ok(bytes)
}

/// The label (`CKA_LABEL`) of an object on the token: 1 to 64 characters of `a-z A-Z 0-9 . _ : -`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct KeyLabel(String);

impl KeyLabel {
    /// A fresh label for a temporary object. It is as long as a seal key's can be, since tokens treat long ones differently.
    pub fn temporary() -> Result<Self, HsmError> {
        Ok(Self(format!(
            "{TEMPORARY_PREFIX}{}",
            hex::encode(random::<21>()?)
        )))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for KeyLabel {
    type Err = HsmError;

    fn from_str(label: &str) -> Result<Self, HsmError> {
        let refuse = |problem: &str| {
            let label = label.chars().take(80).collect();
            Err(HsmError::BadLabel {
                label,
                problem: problem.to_owned(),
            })
        };

        if label.is_empty() {
            return refuse("it is empty");
        }
        if label.len() > 64 {
            return refuse("it is longer than 64 bytes");
        }

        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | ':' | '-');
        if !label.chars().all(allowed) {
            return refuse("it contains a character other than a-z A-Z 0-9 . _ : -");
        }
        Ok(Self(label.to_owned()))
    }
}

base::string_serde!(KeyLabel);

impl fmt::Display for KeyLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Data encrypted under a seal key. Does not include the AAD.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmCiphertext {
    /// The IV that the token used: 12 or 16 bytes for AES-GCM, none for RSA-OAEP.
    #[serde(with = "hex::serde")]
    pub iv: Vec<u8>,
    /// For AES-GCM: as many bytes as the plaintext, then the 16-byte tag.
    #[serde(with = "hex::serde")]
    pub ciphertext: Vec<u8>,
}

/// The signature algorithm of a node key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HsmNodeKeyAlgorithm {
    /// Pure Ed25519 (RFC 8032, `CKM_EDDSA`): public key 32 bytes, signature 64 bytes.
    #[serde(rename = "ed25519")]
    Ed25519,
    /// ECDSA on P-256 over SHA-256 (`CKM_ECDSA`, hashed outside the token): public key 65 bytes
    /// SEC1 uncompressed, signature 64 bytes `r || s`.
    #[serde(rename = "ecdsa-p256")]
    EcdsaP256,
}

impl HsmNodeKeyAlgorithm {
    /// The name used in manifests: `ed25519` or `ecdsa-p256`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519",
            Self::EcdsaP256 => "ecdsa-p256",
        }
    }
}

impl fmt::Display for HsmNodeKeyAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The public half of a node key on the token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmNodeKey {
    pub alg: HsmNodeKeyAlgorithm,
    /// 32 bytes for Ed25519; 65 bytes `04 || x || y` for P-256 (lower-case hex in JSON).
    #[serde(with = "hex::serde")]
    pub public_key: Vec<u8>,
}

/// Identifies a token. PKCS#11 slot numbers change, but label and serial do not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmTokenId {
    /// The label given when the token was initialised.
    pub label: String,
    /// The serial number given by the manufacturer or the library.
    pub serial: String,
}

impl HsmTokenId {
    /// TPMs and NSS report zeros, so their serial number does not identify a token.
    pub fn lacks_serial(&self) -> bool {
        self.serial.bytes().all(|digit| digit == b'0') || self.hides_serial()
    }

    /// NetHSM's module shows the serial number only if it has an Administrator.
    pub(crate) fn hides_serial(&self) -> bool {
        self.serial == "unknown"
    }
}

impl fmt::Display for HsmTokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} (serial {})", self.label, self.serial)
    }
}

/// The state of the user PIN. PKCS#11 reports flags, not a count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HsmPinState {
    /// No flag is set: no wrong PIN since the last login, or the token does not report it.
    Normal,
    /// `CKF_USER_PIN_COUNT_LOW`: at least one wrong PIN since the last login.
    CountLow,
    /// `CKF_USER_PIN_FINAL_TRY`: the next wrong PIN locks.
    FinalTry,
    /// `CKF_USER_PIN_LOCKED`.
    Locked,
}

impl fmt::Display for HsmPinState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Normal => "the token does not report how many attempts are left",
            Self::CountLow => "COUNT_LOW: at least one wrong PIN since the last login",
            Self::FinalTry => "FINAL_TRY: the next wrong PIN locks it",
            Self::Locked => "LOCKED",
        })
    }
}

/// What the token reports about its security officer (`C_GetTokenInfo`). Needs no login.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecurityOfficerInfo {
    pub token: HsmTokenId,
    /// The state of the security officer's PIN.
    pub so_pin: HsmPinState,
    pub user_pin: HsmPinState,
    /// The minimum PIN length in bytes, if the token reports one.
    pub shortest_pin: Option<usize>,
    /// The maximum PIN length in bytes, if the token reports one.
    pub longest_pin: Option<usize>,
    /// `CKF_PROTECTED_AUTHENTICATION_PATH`: the token has a PIN pad, so we never offer it the security officer's PIN.
    pub takes_pins_itself: bool,
}

impl SecurityOfficerInfo {
    /// Checks that the token accepts a PIN of `length` bytes.
    pub fn check_length(&self, length: usize, whose: &str) -> Result<(), crate::HsmError> {
        let shortest = self.shortest_pin.unwrap_or(1);
        let longest = self.longest_pin.unwrap_or(usize::MAX);
        if (shortest..=longest).contains(&length) {
            return Ok(());
        }

        let limits = match self.longest_pin {
            Some(longest) => format!("{shortest} to {longest} characters"),
            None => format!("{} or more", pluralise(shortest, "character")),
        };
        Err(crate::HsmError::NewPinRefused {
            token: self.token.clone(),
            whose: whose.to_owned(),
            problem: format!(
                "it has {}, but the token requires {limits}",
                pluralise(length, "character")
            ),
        })
    }
}

/// The token's description of itself (`C_GetTokenInfo`, `C_GetMechanismList`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmTokenInfo {
    /// The label given when it was initialised.
    pub label: String,
    pub serial: String,
    pub manufacturer: String,
    pub model: String,
    /// The token's firmware version, `MAJOR.MINOR`.
    pub firmware: String,
    /// The state of the user PIN.
    pub pin: HsmPinState,
    /// The algorithm that is tried first for a new node key. `None` if the token supports neither.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub node_key_alg: Option<HsmNodeKeyAlgorithm>,
    /// The mechanisms' PKCS#11 names, sorted. Omits mechanisms that the binding does not recognise.
    pub mechanisms: Vec<String>,
}

impl HsmTokenInfo {
    /// Label and serial.
    pub fn id(&self) -> HsmTokenId {
        HsmTokenId {
            label: self.label.clone(),
            serial: self.serial.clone(),
        }
    }
}

/// What to do when the token reports that only one PIN attempt is left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LastPinAttemptPolicy {
    /// Do not try.
    Spare,
    /// Try anyway.
    Spend,
}
