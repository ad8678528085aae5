//! One line of a streamed reply: a chunk that the response key signs together with its position in the reply.
//!
//! A stream has no digest to sign until it ends, so each line has its own signature, over:
//!
//! ```text
//! dta chunk v1
//! AUTHORITY    the authority id, 64 hex digits
//! REQUEST      64 hex digits: SHA-256 of the request's signature base, or the digest of ticket and body
//! NUMBER       of the chunk, decimal, from 0 on
//! more | last
//! CONTENT      the string `content`: the chunk's JSON, open or sealed
//! ```
//!
//! Each field except the content ends with a line feed. The signature thus binds a chunk to one position in the reply
//! to one request. A stream that ends before the line marked `last` was cut short, no matter who ended it.
//!
//! Like every signature over unsealed shares, this one also covers a `blind`. Without that, the signature could confirm
//! a guess at the shares.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};
use zeroize::Zeroizing;

use crate::api::FieldError;
use crate::api::fields::{decode_hex, fixed_hex};
use crate::api::shares::{from_json, to_secret_json};
use crate::keys::{KeyError, SigningKey, VerifyingKey};
use crate::problem::Problem;
use crate::sealed::ReplyContext;

const PREFIX: &str = "dta chunk v1";

fixed_hex!(
    /// `signature`: 64 bytes, 128 hex digits.
    SignatureHex,
    64
);

/// A chunk's position in a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkPosition {
    /// The chunk's number, counted from 0.
    pub number: u32,
    /// Whether this is the last chunk.
    pub last: bool,
}

/// A chunk as one line.
#[derive(PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChunkLine {
    chunk: u32,
    last: bool,
    content: SecretContent,
    keyid: String,
    signature: SignatureHex,
}

impl ChunkLine {
    /// Signs a chunk as part of the reply to a request. Returns the line with its line feed, which is secret if the
    /// content is.
    ///
    /// # Errors
    /// [`KeyError::Library`] if signing fails.
    ///
    /// # Panics
    /// If the content is not UTF-8. It must be JSON.
    pub fn sign(
        context: &ReplyContext,
        position: ChunkPosition,
        content: &[u8],
        key: &SigningKey,
    ) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let content = std::str::from_utf8(content).expect("JSON is UTF-8");
        let signature = key.sign(&message_to_sign(context, position, content))?;
        let line = ChunkLineRef {
            chunk: position.number,
            last: position.last,
            content,
            keyid: key.verifying_key().keyid(),
            signature: SignatureHex::from_bytes(signature),
        };

        let json = to_secret_json(&line);

        // Pushing onto `json` could reallocate it, and leave an unwiped copy of the shares behind.
        let mut line = Zeroizing::new(Vec::with_capacity(json.len() + 1));
        line.extend_from_slice(&json);
        line.push(b'\n');
        Ok(line)
    }

    /// The position that the chunk claims.
    pub fn position(&self) -> ChunkPosition {
        ChunkPosition {
            number: self.chunk,
            last: self.last,
        }
    }

    /// Returns the chunk's content if this key signed it in reply to this request.
    ///
    /// # Errors
    /// [`ChunkError::OtherKey`] may mean that the authority was unlocked again. The caller should then refetch the
    /// certificate once.
    pub fn verify(&self, context: &ReplyContext, key: &VerifyingKey) -> Result<&[u8], ChunkError> {
        if self.keyid != key.keyid() {
            return Err(ChunkError::OtherKey {
                expected: key.keyid(),
                // The line is not authenticated yet, so limit how much of it an error quotes.
                found: self.keyid.chars().take(40).collect(),
            });
        }

        let content = self.content.0.as_str();
        key.verify(
            &message_to_sign(context, self.position(), content),
            self.signature.as_bytes(),
        )
        .map_err(|_| ChunkError::BadSignature)?;
        Ok(content.as_bytes())
    }
}

impl fmt::Debug for ChunkLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChunkLine({:?})", self.position())
    }
}

/// One line of a stream.
#[derive(Debug, PartialEq)]
pub enum StreamLine {
    /// A chunk, not verified yet.
    Chunk(ChunkLine),
    /// Why the stream ended early. This is not authenticated.
    Aborted(Problem),
}

impl StreamLine {
    /// Reads a line, with or without its line feed.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(line: &[u8]) -> Result<StreamLine, FieldError> {
        match from_json::<AbortLine>(line) {
            Ok(AbortLine { problem }) => Ok(StreamLine::Aborted(problem)),
            Err(_) => from_json(line).map(StreamLine::Chunk),
        }
    }
}

/// The line that ends a stream early, with its line feed.
pub fn abort_line(problem: &Problem) -> Vec<u8> {
    let mut line = br#"{"problem":"#.to_vec();
    line.extend_from_slice(&problem.to_json());
    line.extend_from_slice(b"}\n");
    line
}

/// Why a line failed verification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    /// Signed by a key other than the certified one.
    #[error("the chunk is signed by key {found}, not by the certified response key {expected}")]
    OtherKey {
        /// The `keyid` of the certified key.
        expected: String,
        /// The `keyid` that the line names.
        found: String,
    },
    #[error(
        "the chunk's signature is invalid: the chunk was altered or moved, or answers another request"
    )]
    BadSignature,
}

fn message_to_sign(
    context: &ReplyContext,
    position: ChunkPosition,
    content: &str,
) -> Zeroizing<Vec<u8>> {
    let authority = context.authority();
    let request = hex::encode(context.request());
    let number = position.number;
    let which = if position.last { "last" } else { "more" };
    let head = format!("{PREFIX}\n{authority}\n{request}\n{number}\n{which}\n");

    let mut message = Zeroizing::new(Vec::with_capacity(head.len() + content.len()));
    message.extend_from_slice(head.as_bytes());
    message.extend_from_slice(content.as_bytes());
    message
}

#[derive(Serialize)]
struct ChunkLineRef<'a> {
    chunk: u32,
    last: bool,
    content: &'a str,
    keyid: String,
    signature: SignatureHex,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AbortLine {
    problem: Problem,
}

/// A string that is wiped on drop.
#[derive(PartialEq, Eq)]
struct SecretContent(Zeroizing<String>);

impl<'de> Deserialize<'de> for SecretContent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| SecretContent(Zeroizing::new(text)))
    }
}

#[cfg(test)]
mod tests;
