//! Time permits: the request, and the chunks that its reply consists of.
//!
//! Permits are given in chunks of at most [`MAX_CHUNK_PERMITS`]: as many whole identities as fit, all days of each. How
//! many chunks there are, and who is in which, follows from the request alone, so both sides count the same. A chunk has
//! its own proof, its own seal and its own audit entry. In a document all chunks come at once; in a stream
//! ([`crate::chunk_line`]) one line is one chunk.

use std::collections::HashSet;
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::fields::{
    Blind, CommitmentHex, Encoding, FieldError, IdentityHex, KeyVersion, PermitDate, ProofHex,
    RecipientHex, ShareHex,
};
use super::object::Fields;
use super::shares::{from_json, is_false, to_json, to_secret_json};
use super::{MAX_CHUNK_PERMITS, MAX_DAYS, MAX_DOCUMENT_CHUNKS, MAX_IDENTITIES};

/// Body of `POST /v1/time-permits`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TimePermitRequest {
    /// 1 to 1,000 identities, none twice.
    pub identities: Vec<IdentityHex>,
    /// The first day, in UTC.
    pub from: PermitDate,
    /// How many days from then on: 1 to 31.
    pub days: u8,
    /// The master key; absent: the only live one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyVersion>,
    /// The key that each chunk is to be sealed to; absent: open chunks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipient: Option<RecipientHex>,
    /// How the shares are to be written; absent: compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<Encoding>,
    /// Whether each chunk is to carry a proof over its permits.
    #[serde(skip_serializing_if = "is_false")]
    pub proof: bool,
    /// The number of the first chunk that is wanted: those before it are neither computed nor charged. 0, or absent:
    /// all.
    #[serde(skip_serializing_if = "is_zero")]
    pub first_chunk: u32,
}

impl TimePermitRequest {
    /// Reads a body, strictly.
    ///
    /// # Errors
    /// [`FieldError`] names the field and what was expected.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let mut fields = Fields::parse(body)?;
        let request = TimePermitRequest {
            identities: fields.required_list("identities", MAX_IDENTITIES)?,
            from: fields.required("from")?,
            days: fields.required_count("days", MAX_DAYS)?,
            key: fields.optional("key")?,
            recipient: fields.optional("recipient")?,
            encoding: fields.optional("encoding")?,
            proof: fields.flag("proof")?,
            first_chunk: fields.index("first_chunk")?,
        };
        fields.finish()?;
        let mut seen = HashSet::new();
        if let Some(at) = request.identities.iter().position(|one| !seen.insert(one)) {
            return Err(FieldError::new(
                format!("identities[{at}]"),
                "was listed before",
            ));
        }
        if request.from.plus_days(request.days.into()).is_none() {
            return Err(FieldError::new("days", "reaches beyond the year 9999"));
        }
        let (first, chunks) = (request.first_chunk, request.chunk_count());
        if first >= chunks {
            let reason = format!("there are {chunks} chunks, from 0 on, so there is no {first}");
            return Err(FieldError::new("first_chunk", reason));
        }
        Ok(request)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }

    /// How many chunks the identities make, those before [`Self::first_chunk`] included.
    pub fn chunk_count(&self) -> u32 {
        let chunks = self.identities.len().div_ceil(self.identities_in_a_chunk());
        u32::try_from(chunks).expect("1,000 identities make fewer")
    }

    /// The identities of a chunk: none behind the last.
    pub fn identities_of(&self, chunk: u32) -> &[IdentityHex] {
        let mut chunks = self.identities.chunks(self.identities_in_a_chunk());
        chunks.nth(chunk as usize).unwrap_or_default()
    }

    /// The numbers of the chunks that are wanted: from [`Self::first_chunk`] on.
    pub fn wanted(&self) -> Range<u32> {
        self.first_chunk..self.chunk_count()
    }

    /// The wanted chunks that fit in one document, at most [`MAX_DOCUMENT_CHUNKS`]. The rest need another request.
    pub fn wanted_in_a_document(&self) -> Range<u32> {
        let Range { start, end } = self.wanted();
        start..end.min(start.saturating_add(MAX_DOCUMENT_CHUNKS))
    }

    /// How many permits these chunks hold.
    pub fn permits_in(&self, chunks: &Range<u32>) -> usize {
        let before = |chunk: u32| {
            let identities = chunk as usize * self.identities_in_a_chunk();
            identities.min(self.identities.len())
        };
        before(chunks.end).saturating_sub(before(chunks.start)) * usize::from(self.days)
    }

    /// The last of the days asked for.
    pub fn last_day(&self) -> PermitDate {
        let more = u32::from(self.days).saturating_sub(1);
        self.from.plus_days(more).unwrap_or(self.from)
    }

    /// The days asked for, in order.
    pub fn each_day(&self) -> impl Iterator<Item = PermitDate> + use<> {
        let from = self.from;
        (0..u32::from(self.days)).filter_map(move |offset| from.plus_days(offset))
    }

    /// Every identity and day of a chunk, in the order of the reply: identity by identity, the days of each in a row.
    pub fn permits_of(&self, chunk: u32) -> impl Iterator<Item = (IdentityHex, PermitDate)> + '_ {
        let identities = self.identities_of(chunk).iter();
        identities.flat_map(move |identity| self.each_day().map(|day| (*identity, day)))
    }

    fn identities_in_a_chunk(&self) -> usize {
        (MAX_CHUNK_PERMITS / usize::from(self.days.max(1))).max(1)
    }
}

/// One permit of a [`PermitChunk`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedPermit {
    /// The identity that the permit is for.
    pub identity: IdentityHex,
    /// The permit's day, in UTC.
    pub day: PermitDate,
    /// `s * A_T`, `A_T = H1(day, identity)`: G1 in the encoding asked for.
    pub share: ShareHex,
}

/// An identity that is given none of the days asked for, because it is revoked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedIdentity {
    /// The revoked identity.
    pub identity: IdentityHex,
    /// The first day without a permit.
    pub from: PermitDate,
}

/// Some of the permits that a [`TimePermitRequest`] asks for.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitChunk {
    /// One for each of [`TimePermitRequest::permits_of`] whose identity is not in `revoked`, in that order.
    pub permits: Vec<IssuedPermit>,
    /// Identities that get no permits, in request order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<RevokedIdentity>,
    /// The master key they were made with.
    pub key: KeyVersion,
    /// That key's commitment.
    pub commitment: CommitmentHex,
    /// One proof over all permits in order, if one was asked for and there are any; its context is
    /// [`super::share_proof_context`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<ProofHex>,
    /// 32 random bytes.
    pub blind: Blind,
}

impl PermitChunk {
    /// Reads a chunk whose signature has been verified, and that has been opened if it was sealed.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(content: &[u8]) -> Result<Self, FieldError> {
        from_json(content)
    }

    /// The chunk, as JSON: secret, wiped on drop.
    pub fn to_json(&self) -> Zeroizing<Vec<u8>> {
        to_secret_json(self)
    }
}

/// The reply to a [`TimePermitRequest`] as one document: `C` is [`PermitChunk`], or
/// [`SealedReply`](crate::sealed::SealedReply) if a recipient was named.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimePermitReply<C = PermitChunk> {
    /// The chunks from [`TimePermitRequest::first_chunk`] on, [`MAX_DOCUMENT_CHUNKS`] at the most.
    pub chunks: Vec<C>,
    /// The `first_chunk` to ask for next; absent when these were the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_chunk: Option<u32>,
}

impl<C: DeserializeOwned> TimePermitReply<C> {
    /// Reads a body whose response signature has been verified.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }
}

/// Builds the body of a [`TimePermitReply`] from chunks that are already JSON. The body is secret, so its buffer is
/// sized in advance and wiped on drop.
pub fn chunks_document(
    chunks: &[Zeroizing<Vec<u8>>],
    next_chunk: Option<u32>,
) -> Zeroizing<Vec<u8>> {
    const OPENING: &[u8] = b"{\"chunks\":[";
    let end = match next_chunk {
        Some(next) => format!("],\"next_chunk\":{next}}}"),
        None => "]}".to_owned(),
    };
    let length =
        OPENING.len() + end.len() + chunks.iter().map(|chunk| chunk.len() + 1).sum::<usize>();
    let mut document = Zeroizing::new(Vec::with_capacity(length));
    document.extend_from_slice(OPENING);
    for (number, chunk) in chunks.iter().enumerate() {
        if number > 0 {
            document.push(b',');
        }
        document.extend_from_slice(chunk);
    }
    document.extend_from_slice(end.as_bytes());
    document
}

// `skip_serializing_if` passes a reference.
fn is_zero(number: &u32) -> bool {
    *number == 0
}

#[cfg(test)]
#[path = "permits_tests.rs"]
mod tests;
