//! What a holder sends: a share encrypted to the session's key, signed by the holder.
//!
//! Canonical JSON, all fields required:
//! ```text
//! v           1
//! session     session id, 32 hex digits
//! index       share index, 1 to 16
//! holder      the holder's name as in the roster
//! enc         HPKE encapsulated key, 64 hex digits
//! ciphertext  HPKE ciphertext with tag, hex
//! signature   Ed25519 by the holder's key, 128 hex digits, over
//!             "dta unlock envelope v1\n" || session hash (32 bytes) || index (1 byte) || enc (32 bytes) || ciphertext
//! ```

use base::{Hex, json};
use quorum::{FormatVersion1, HolderKey, HolderSignature, Name, ShareIndex, SignaturePurpose};
use serde::{Deserialize, Serialize};

use super::document::{SessionHash, SessionId};

/// The domain separator for a holder's signature on an envelope.
pub const ENVELOPE_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta unlock envelope v1");
/// The maximum size of an envelope, in bytes of JSON.
pub const MAX_ENVELOPE_LEN: usize = 16 * 1024;

/// One holder's answer to a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShareEnvelope {
    pub v: FormatVersion1,
    /// The session that it answers.
    pub session: SessionId,
    /// The holder's slot in the roster.
    pub index: ShareIndex,
    /// The name in that slot.
    pub holder: Name,
    /// HPKE's encapsulated key.
    pub enc: Hex<32>,
    /// HPKE's ciphertext and tag.
    #[serde(with = "hex::serde")]
    pub ciphertext: Vec<u8>,
    pub signature: HolderSignature,
}

/// Why the input is not a valid envelope.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ParseEnvelopeError {
    /// More than [`MAX_ENVELOPE_LEN`] bytes.
    #[error("the envelope is {0} bytes long; the limit is {MAX_ENVELOPE_LEN}")]
    TooLong(usize),
    #[error("not an unlock envelope")]
    NotJson(#[from] serde_json::Error),
}

impl ShareEnvelope {
    /// Parses the JSON of an envelope. Check its signature with [`ShareEnvelope::is_signed_by`].
    pub fn parse(bytes: &[u8]) -> Result<Self, ParseEnvelopeError> {
        if bytes.len() > MAX_ENVELOPE_LEN {
            return Err(ParseEnvelopeError::TooLong(bytes.len()));
        }
        Ok(serde_json::from_slice(bytes)?)
    }

    /// The bytes that the holder signs, without the purpose.
    pub fn signed_message(
        session: &SessionHash,
        index: ShareIndex,
        enc: &Hex<32>,
        ciphertext: &[u8],
    ) -> Vec<u8> {
        [
            session.as_bytes().as_slice(),
            &[index.get()],
            enc.as_bytes(),
            ciphertext,
        ]
        .concat()
    }

    /// SHA-256 of the whole envelope, which identifies an answer.
    pub(super) fn digest(&self) -> Hex<32> {
        base::sha256(&json::canonical(self))
    }

    /// Whether `key` signed this envelope for the session with this hash.
    #[must_use]
    pub fn is_signed_by(&self, key: &HolderKey, session: &SessionHash) -> bool {
        let message = Self::signed_message(session, self.index, &self.enc, &self.ciphertext);
        key.verify(ENVELOPE_PURPOSE, &message, &self.signature)
            .is_ok()
    }
}
