//! Sealed replies: HPKE (RFC 9180) encrypts a reply's body to the key named in the request.
//!
//! Base mode, DHKEM(X25519, HKDF-SHA256), HKDF-SHA256, ChaCha20-Poly1305, with an empty `aad`. `info` is `dta reply
//! v1`, the 32-byte authority id, and a SHA-256 of the request. That hash covers the signature base of a signed
//! request, or the ticket and body of a request with a ticket. So a sealed reply opens only as that D-TA's answer to
//! that request.
//!
//! Sealing hides a reply from everybody between the authority and the recipient. It does not authenticate the sender;
//! the response signature does.

mod sender;

use std::fmt;
use std::str::FromStr;

use base::hpke::{self, HpkePrivateKey};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::api::fields::{decode_hex, decode_secret_hex, encode_secret_hex, fixed_hex};
use crate::api::shares::{from_json, to_json};
use crate::api::{AuthorityIdHex, FieldError, RecipientHex};
use crate::problem::{Problem, ProblemType};
use crate::signature::sha256;
use crate::ticket::TicketDigest;

const INFO_PREFIX: &[u8] = b"dta reply v1";

/// A recipient's private key, which opens the replies sealed to it. Wiped on drop and never printed.
pub struct RecipientKey(HpkePrivateKey);

impl RecipientKey {
    /// Derives a key pair from the caller's 32 random bytes, with RFC 9180 `DeriveKeyPair`.
    pub fn derive(random: &[u8; 32]) -> RecipientKey {
        RecipientKey(HpkePrivateKey::derive(random))
    }

    /// From the 32 bytes of an X25519 private key (RFC 7748). Any 32 bytes are a valid key.
    pub fn from_bytes(bytes: &[u8; 32]) -> RecipientKey {
        RecipientKey(HpkePrivateKey::from_bytes(bytes))
    }

    /// The 32 bytes of the private key: secret.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        self.0.to_bytes()
    }

    /// The public key, for a request's `recipient`.
    pub fn public(&self) -> RecipientHex {
        RecipientHex::from_bytes(self.0.public())
    }
}

impl fmt::Debug for RecipientKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecipientKey({})", self.public())
    }
}

/// Binds a sealed reply to one request to one D-TA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyContext {
    authority: AuthorityIdHex,
    request: [u8; 32],
}

impl ReplyContext {
    /// The context for a signed request, derived from its signature base.
    pub fn of_signed(authority: AuthorityIdHex, signature_base: &str) -> ReplyContext {
        ReplyContext {
            authority,
            request: sha256(signature_base.as_bytes()),
        }
    }

    /// The context for a request with a ticket.
    pub fn of_ticket(authority: AuthorityIdHex, request: &TicketDigest) -> ReplyContext {
        ReplyContext {
            authority,
            request: *request.as_bytes(),
        }
    }

    /// The context for the log key, which the operator socket hands out sealed to its own recipient.
    pub fn of_log_key(authority: AuthorityIdHex) -> ReplyContext {
        ReplyContext {
            authority,
            request: sha256(b"dta log key v1"),
        }
    }

    /// The D-TA.
    pub fn authority(&self) -> &AuthorityIdHex {
        &self.authority
    }

    /// The request's digest.
    pub fn request(&self) -> &[u8; 32] {
        &self.request
    }

    /// HPKE's `info`.
    pub fn info(&self) -> Vec<u8> {
        [INFO_PREFIX, self.authority.as_bytes(), &self.request].concat()
    }
}

fixed_hex!(
    /// `enc`: the encapsulated key of HPKE, 32 bytes, 64 hex digits.
    EncapsulatedHex,
    32
);

/// `ciphertext`: the sealed body with its tag of 16 bytes, in hex.
#[derive(Clone, PartialEq, Eq)]
pub struct CiphertextHex(Vec<u8>);

impl CiphertextHex {
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

impl FromStr for CiphertextHex {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match decode_secret_hex(text) {
            Some(bytes) if bytes.len() >= TAG_LEN => Ok(CiphertextHex(bytes)),
            _ => Err("expected a ciphertext in hex, 16 bytes or more".to_owned()),
        }
    }
}

impl fmt::Display for CiphertextHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode_secret_hex(&self.0))
    }
}

impl fmt::Debug for CiphertextHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CiphertextHex({} bytes)", self.0.len())
    }
}

base::string_serde!(CiphertextHex);

/// The length of the tag of ChaCha20-Poly1305, in bytes.
const TAG_LEN: usize = 16;

/// The body of a sealed reply: `enc` and `ciphertext`, nothing else.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealedReply {
    /// The encapsulated key.
    pub enc: EncapsulatedHex,
    /// The reply's body, encrypted.
    pub ciphertext: CiphertextHex,
}

impl SealedReply {
    /// Seals the body of a reply to the key that its request named.
    ///
    /// # Errors
    /// [`InvalidRecipientError`] if that key is a point of small order, because anybody could then open the reply.
    ///
    /// # Panics
    /// If the system has no random numbers.
    pub fn seal(
        recipient: &RecipientHex,
        context: &ReplyContext,
        body: &[u8],
    ) -> Result<SealedReply, InvalidRecipientError> {
        let hpke::HpkeCiphertext { enc, ciphertext } =
            sender::seal(recipient.as_bytes(), &context.info(), body)
                .map_err(|_| InvalidRecipientError)?;
        Ok(SealedReply {
            enc: EncapsulatedHex::from_bytes(enc),
            ciphertext: CiphertextHex(ciphertext),
        })
    }

    /// Reads a body whose response signature has been verified.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong. An unsealed reply is an error too.
    pub fn parse(body: &[u8]) -> Result<SealedReply, FieldError> {
        from_json(body)
    }

    /// The body, as JSON: nothing in it is secret.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }

    /// Decrypts the body, which is secret and wiped on drop.
    ///
    /// # Errors
    /// [`ReplyDecryptionError`] if it was modified, or sealed to another key, for another request or by another D-TA. These
    /// cases are indistinguishable.
    pub fn open(
        &self,
        key: &RecipientKey,
        context: &ReplyContext,
    ) -> Result<Zeroizing<Vec<u8>>, ReplyDecryptionError> {
        key.0
            .open(
                self.enc.as_bytes(),
                &context.info(),
                &self.ciphertext.0,
                &[],
            )
            .ok_or(ReplyDecryptionError)
    }
}

/// Nothing can be sealed to this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("field `recipient`: cannot encrypt to this key because it is a point of small order")]
pub struct InvalidRecipientError;

impl From<InvalidRecipientError> for Problem {
    fn from(error: InvalidRecipientError) -> Problem {
        Problem::new(ProblemType::Malformed, error.to_string())
    }
}

/// A sealed reply cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decrypt the reply: it is for another key or request, or was altered")]
pub struct ReplyDecryptionError;

#[cfg(test)]
mod tests;
