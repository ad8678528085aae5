//! Time permits: the request, and the chunks that its reply consists of.
//!
//! A reply consists of chunks of at most [`MAX_CHUNK_PERMITS`] permits. Each chunk holds as many identities as fit,
//! with all their days. The request alone determines how identities are split into chunks, so both sides compute the
//! same split. Each chunk has its own proof, seal and audit entry. A document contains several chunks at once. A stream
//! ([`crate::chunk_line`]) has one chunk per line.

use std::collections::HashSet;
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::fields::{
    Blind, CommitmentHex, FieldError, IdentityHex, KeyVersion, PermitDate, PointEncoding, ProofHex,
    RecipientHex, ShareHex,
};
use super::shares::{from_json, is_false, to_json, to_secret_json};
use super::strict_json::JsonFields;
use super::{MAX_CHUNK_PERMITS, MAX_DAYS, MAX_DOCUMENT_CHUNKS, MAX_IDENTITIES};

/// Body of `POST /v1/time-permits`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TimePermitRequest {
    /// 1 to 1,000 distinct identities.
    pub identities: Vec<IdentityHex>,
    /// The first day, in UTC.
    pub from: PermitDate,
    /// The number of days, starting at `from`: 1 to 31.
    pub days: u8,
    /// The master key. Defaults to the only live one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyVersion>,
    /// The key to seal each chunk to. Without it, the chunks are not sealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipient: Option<RecipientHex>,
    /// The encoding of the shares. Defaults to compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<PointEncoding>,
    /// Whether each chunk should include a proof for its permits.
    #[serde(skip_serializing_if = "is_false")]
    pub proof: bool,
    /// The number of the first chunk to return. Earlier chunks are neither computed nor charged. Defaults to 0.
    #[serde(skip_serializing_if = "is_zero")]
    pub first_chunk: u32,
}

impl TimePermitRequest {
    /// Parses a body strictly.
    ///
    /// # Errors
    /// [`FieldError`] names the field and what was expected.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let mut fields = JsonFields::parse(body)?;
        let request = TimePermitRequest {
            identities: fields.required_list("identities", MAX_IDENTITIES)?,
            from: fields.required("from")?,
            days: fields.required_count("days", MAX_DAYS)?,
            key: fields.optional("key")?,
            recipient: fields.optional("recipient")?,
            encoding: fields.optional("encoding")?,
            proof: fields.optional_flag("proof")?,
            first_chunk: fields.optional_index("first_chunk")?,
        };

        // A misspelt `recipient` must not be ignored, or the permits would travel unencrypted.
        fields.finish()?;

        let mut seen = HashSet::new();
        if let Some(at) = request.identities.iter().position(|one| !seen.insert(one)) {
            return Err(FieldError::new(
                format!("identities[{at}]"),
                "is a duplicate",
            ));
        }

        if request.from.plus_days(request.days.into()).is_none() {
            return Err(FieldError::new("days", "extends past the year 9999"));
        }

        let first = request.first_chunk;
        let chunks = request.chunk_count();
        if first >= chunks {
            let reason = format!(
                "there are {chunks} chunks, numbered from 0, so chunk {first} does not exist"
            );
            return Err(FieldError::new("first_chunk", reason));
        }

        Ok(request)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }

    /// The total number of chunks, including those before [`Self::first_chunk`].
    pub fn chunk_count(&self) -> u32 {
        let chunks = self.identities.len().div_ceil(self.identities_per_chunk());
        u32::try_from(chunks).expect("1,000 identities make at most 1,000 chunks")
    }

    /// The identities in a chunk. Empty past the last chunk.
    pub fn identities_of(&self, chunk: u32) -> &[IdentityHex] {
        let mut chunks = self.identities.chunks(self.identities_per_chunk());
        chunks.nth(chunk as usize).unwrap_or_default()
    }

    /// The numbers of the requested chunks, starting at [`Self::first_chunk`].
    pub fn requested_chunks(&self) -> Range<u32> {
        self.first_chunk..self.chunk_count()
    }

    /// The requested chunks that fit in one document, at most [`MAX_DOCUMENT_CHUNKS`]. The rest need another request.
    pub fn document_chunks(&self) -> Range<u32> {
        let Range { start, end } = self.requested_chunks();
        start..end.min(start.saturating_add(MAX_DOCUMENT_CHUNKS))
    }

    /// How many permits these chunks hold.
    pub fn permits_in(&self, chunks: &Range<u32>) -> usize {
        let before = |chunk: u32| {
            let identities = chunk as usize * self.identities_per_chunk();
            identities.min(self.identities.len())
        };
        before(chunks.end).saturating_sub(before(chunks.start)) * usize::from(self.days)
    }

    /// The last requested day.
    pub fn last_day(&self) -> PermitDate {
        let more = u32::from(self.days).saturating_sub(1);
        self.from.plus_days(more).unwrap_or(self.from)
    }

    /// The requested days, in order.
    pub fn each_day(&self) -> impl Iterator<Item = PermitDate> + use<> {
        let from = self.from;
        (0..u32::from(self.days)).filter_map(move |offset| from.plus_days(offset))
    }

    /// Every identity and day in a chunk, in reply order: by identity, then by day.
    pub fn permits_of(&self, chunk: u32) -> impl Iterator<Item = (IdentityHex, PermitDate)> + '_ {
        let identities = self.identities_of(chunk).iter();
        identities.flat_map(move |identity| self.each_day().map(|day| (*identity, day)))
    }

    fn identities_per_chunk(&self) -> usize {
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
    /// `s * A_T`, `A_T = H1(day, identity)`: a G1 point in the requested encoding.
    pub share: ShareHex,
}

/// A revoked identity, which gets no permit for any of the requested days.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedIdentity {
    /// The revoked identity.
    pub identity: IdentityHex,
    /// The first day without a permit.
    pub from: PermitDate,
    /// The future day that the revocation named, if it named one. It is never later than `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_from: Option<PermitDate>,
}

/// Some of the permits that a [`TimePermitRequest`] asks for.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitChunk {
    /// One permit for each entry of [`TimePermitRequest::permits_of`], in that order, except for the identities in
    /// `revoked`.
    pub permits: Vec<IssuedPermit>,
    /// Identities that get no permits, in request order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<RevokedIdentity>,
    /// The master key that issued the permits.
    pub key: KeyVersion,
    /// The master key's commitment.
    pub commitment: CommitmentHex,
    /// Whether that key is one party's threshold share of a group's key. What such keys issue is interpolated, never
    /// added.
    #[serde(default, skip_serializing_if = "super::shares::is_false")]
    pub part: bool,
    /// One proof for all the permits, in order. Present if it was requested and the chunk has permits. Its context is
    /// [`super::share_proof_context`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<ProofHex>,
    /// 32 random bytes.
    pub blind: Blind,
}

impl PermitChunk {
    /// Parses a chunk. The caller has verified its signature, and decrypted it if it was sealed.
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
    /// At most [`MAX_DOCUMENT_CHUNKS`] chunks, starting at [`TimePermitRequest::first_chunk`].
    pub chunks: Vec<C>,
    /// The `first_chunk` for the next request. Absent if no chunks remain.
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
pub fn build_chunks_document(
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
mod tests;
