//! C2SP signed notes: a text, a blank line, and signature lines.
//!
//! Follows c2sp.org/signed-note with two key types: Ed25519 (`0x01`) and, for HSMs without it, ECDSA P-256 with SHA-256
//! (`0x02`, ASN.1 signatures, key id from the SPKI). Some witnesses need Ed25519. Signatures by unknown keys are
//! ignored. An invalid signature by the known key makes the note invalid.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::LogOrigin;

/// The maximum size of a signed note, in bytes. It leaves room for many witnesses.
pub const MAX_NOTE_BYTES: usize = 65_536;

/// A signature line's name, key id and signature.
pub(crate) type SignatureLine<'a> = (&'a str, [u8; 4], Vec<u8>);

/// Splits a note into its text, including the final line feed, and its unverified signature lines.
pub fn split_note(note: &str) -> Result<(&str, Vec<SignatureLine<'_>>), SignedNoteError> {
    if note.len() > MAX_NOTE_BYTES || note.chars().any(|c| c < ' ' && c != '\n') {
        return Err(SignedNoteError::Form);
    }

    let blank = note.rfind("\n\n").ok_or(SignedNoteError::Form)?;
    let text = &note[..=blank];
    let signatures = &note[blank + 2..];
    let lines = signatures.strip_suffix('\n').ok_or(SignedNoteError::Form)?;
    let lines = lines.split('\n').map(parse_signature);
    let signatures: Option<Vec<_>> = lines.collect();
    Ok((text, signatures.ok_or(SignedNoteError::Form)?))
}

fn parse_signature(line: &str) -> Option<SignatureLine<'_>> {
    let (name, encoded) = line.strip_prefix("\u{2014} ")?.split_once(' ')?;
    let bytes = BASE64.decode(encoded).ok()?;
    let (id, signature) = bytes.split_first_chunk()?;
    let well_named = name.parse::<LogOrigin>().is_ok() && !signature.is_empty();
    well_named.then(|| (name, *id, signature.to_vec()))
}

/// Why a signed note is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignedNoteError {
    #[error("it is not a C2SP signed note")]
    Form,
    #[error("it is not signed by the key of {name}")]
    Unsigned {
        /// The name of the key that should have signed.
        name: String,
    },
    #[error("its signature does not verify: it was changed, or another key signed it")]
    WrongSignature,
}
