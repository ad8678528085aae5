//! Requests and replies for client and server shares. Time permits are in `permits`.

use std::io;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::fields::{
    Blind, CommitmentHex, FieldError, IdentityHex, KeyVersion, PointEncoding, ProofHex,
    RecipientHex, ShareHex,
};
use super::strict_json::JsonFields;

/// Body of `POST /v1/client-shares`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClientShareRequest {
    /// SHA-256 of the `mpin_id`.
    pub identity: IdentityHex,
    /// The master key. Defaults to the only live one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyVersion>,
    /// The key to seal the reply to. Without it, the reply is not sealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipient: Option<RecipientHex>,
    /// The encoding of the share. Defaults to compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<PointEncoding>,
    /// Whether the reply should include a proof that the share matches the commitment.
    #[serde(skip_serializing_if = "is_false")]
    pub proof: bool,
}

impl ClientShareRequest {
    /// Parses a body strictly.
    ///
    /// # Errors
    /// [`FieldError`] names the field and what was expected.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let mut fields = JsonFields::parse(body)?;
        let request = ClientShareRequest {
            identity: fields.required("identity")?,
            key: fields.optional("key")?,
            recipient: fields.optional("recipient")?,
            encoding: fields.optional("encoding")?,
            proof: fields.optional_flag("proof")?,
        };

        // A misspelt `recipient` must not be ignored, or the share would travel unencrypted.
        fields.finish()?;
        Ok(request)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

/// Body of the reply to [`ClientShareRequest`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientShareReply {
    /// `s * A`, `A = H1(identity)`: a G1 point in the requested encoding, 48 bytes if compressed.
    pub share: ShareHex,
    /// The master key that issued the share.
    pub key: KeyVersion,
    /// The master key's commitment. A client compares it with its pin, and trusts only the pin.
    pub commitment: CommitmentHex,
    /// Whether that key is one party's threshold share of a group's key. What such keys issue is interpolated, never
    /// added.
    #[serde(default, skip_serializing_if = "is_false")]
    pub part: bool,
    /// The proof, if requested. Its context is [`super::share_proof_context`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<ProofHex>,
    /// 32 random bytes.
    pub blind: Blind,
}

impl ClientShareReply {
    /// Reads a body whose response signature has been verified.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }

    /// The body, as JSON: secret, wiped on drop.
    pub fn to_json(&self) -> Zeroizing<Vec<u8>> {
        to_secret_json(self)
    }
}

/// Body of `POST /v1/server-shares`; an empty object is enough.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ServerShareRequest {
    /// The master key. Defaults to the only live one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyVersion>,
    /// The key to seal the reply to. Without it, the reply is not sealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipient: Option<RecipientHex>,
    /// The encoding of the share. Defaults to compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<PointEncoding>,
}

impl ServerShareRequest {
    /// Parses a body strictly.
    ///
    /// # Errors
    /// [`FieldError`] names the field and what was expected.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let mut fields = JsonFields::parse(body)?;
        let request = ServerShareRequest {
            key: fields.optional("key")?,
            recipient: fields.optional("recipient")?,
            encoding: fields.optional("encoding")?,
        };
        fields.finish()?;
        Ok(request)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

/// Body of the reply to [`ServerShareRequest`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerShareReply {
    /// `s * Q`: a G2 point in the requested encoding, 96 bytes if compressed. It needs no proof, because a pairing
    /// checks it against the commitment.
    pub share: ShareHex,
    /// The master key that issued the share.
    pub key: KeyVersion,
    /// The master key's commitment.
    pub commitment: CommitmentHex,
    /// Whether that key is one party's threshold share of a group's key. What such keys issue is interpolated, never
    /// added.
    #[serde(default, skip_serializing_if = "is_false")]
    pub part: bool,
    /// 32 random bytes.
    pub blind: Blind,
}

impl ServerShareReply {
    /// Reads a body whose response signature has been verified.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }

    /// The body, as JSON: secret, wiped on drop.
    pub fn to_json(&self) -> Zeroizing<Vec<u8>> {
        to_secret_json(self)
    }
}

// `skip_serializing_if` passes a reference.
pub(super) fn is_false(flag: &bool) -> bool {
    !flag
}

pub(crate) fn to_json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("bodies hold strings, integers and booleans only")
}

/// As [`to_json`], but sizes the buffer in advance. A growing vector would leave copies of shares in memory.
pub(crate) fn to_secret_json<T: Serialize>(value: &T) -> Zeroizing<Vec<u8>> {
    let infallible = "bodies hold strings, integers and booleans only";
    let mut length = ByteCounter(0);
    serde_json::to_writer(&mut length, value).expect(infallible);

    let mut json = Zeroizing::new(Vec::with_capacity(length.0));
    serde_json::to_writer(&mut *json, value).expect(infallible);
    json
}

/// Counts the bytes written to it.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn from_json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, FieldError> {
    serde_json::from_slice(body).map_err(|error| FieldError::new("body", error.to_string()))
}
