//! Time permits of one D-TA, chunk by chunk. Each chunk is decrypted, and its signature and proof are checked, before
//! the caller gets it.

use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use http::Method;
use mpin::{Day, Identity, PermitPoint, ProofVersion, ProvenPermits, UncheckedPermit};
use wire::api::{
    IdentityHex, KeyVersion, NDJSON_MEDIA_TYPE, PermitChunk, PermitDate, RevokedIdentity, Suite,
    TIME_PERMITS_PATH, TimePermitRequest, share_proof_context,
};
use wire::chunk_line::{ChunkError, ChunkLine, ChunkPosition, StreamLine};
use wire::keys::VerifyingKey;
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use zeroize::Zeroizing;

use super::exchange::DtaCall;
use super::{CallAuth, DtaClient, VerifiedIssuance, mpin_suite};
use crate::connection::{BodyLines, OutgoingRequest};
use crate::error::DtaError;
use crate::retry::RetryMode;

/// One verified chunk.
pub(crate) struct VerifiedChunk {
    /// One place for each entry of [`TimePermitRequest::permits_of`].
    pub(crate) permits: ProvenPermits,
    pub(crate) revoked: Vec<RevokedIdentity>,
}

/// The points of the chunk that was checked last. The replies to one request share this cache, so that only the first
/// reply hashes to the curve.
#[derive(Clone, Default)]
pub(crate) struct PermitPointCache(Arc<Mutex<Option<ChunkPoints>>>);

struct ChunkPoints {
    key: (u32, Suite),
    points: Arc<[PermitPoint]>,
}

impl PermitPointCache {
    /// One point for each entry of [`TimePermitRequest::permits_of`].
    fn get_or_hash(
        &self,
        request: &TimePermitRequest,
        chunk: u32,
        pinned: Suite,
    ) -> Arc<[PermitPoint]> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (chunk, pinned);
        last.take_if(|last| last.key != key);

        let hash = |(identity, day): (IdentityHex, PermitDate)| {
            let identity = Identity::from_bytes(*identity.as_bytes());
            PermitPoint::hash(mpin_suite(pinned), Day::new(day.day_number()), &identity)
        };
        let last = last.get_or_insert_with(|| ChunkPoints {
            key,
            points: request.permits_of(chunk).map(hash).collect(),
        });
        Arc::clone(&last.points)
    }
}

/// A reply that is being read.
pub(crate) struct PermitStream {
    pub(crate) dta: Arc<DtaClient>,
    request: TimePermitRequest,
    points: PermitPointCache,
    /// A key generated for this request or, with a ticket, the device's key.
    recipient: Arc<RecipientKey>,
    context: ReplyContext,
    response_key: VerifyingKey,
    lines: BodyLines,
    /// The number of the chunk that comes next.
    next: u32,
    /// The master key of the chunks so far.
    key: Option<KeyVersion>,
}

impl DtaClient {
    /// Requests sealed permits with proofs, starting at the request's first chunk.
    pub(crate) fn permit_stream<'a>(
        self: &'a Arc<Self>,
        auth: &'a CallAuth,
        request: &'a TimePermitRequest,
        points: &'a PermitPointCache,
    ) -> BoxFuture<'a, Result<PermitStream, DtaError>> {
        Box::pin(async move {
            let attempt = || self.open_stream(auth, request, points);
            self.retry
                .run(RetryMode::Idempotent, self.timeout, attempt)
                .await
        })
    }

    async fn open_stream(
        self: &Arc<Self>,
        auth: &CallAuth,
        request: &TimePermitRequest,
        points: &PermitPointCache,
    ) -> Result<PermitStream, DtaError> {
        let response_key = self.response_key().await?;
        let recipient = auth.recipient()?;
        let request = TimePermitRequest {
            recipient: Some(recipient.public()),
            ..request.clone()
        };

        let api_call =
            DtaCall::post_with_proof(TIME_PERMITS_PATH, request.to_json(), ProofVersion::V2);
        let mut prepared = self.prepare(auth, &api_call)?;
        let mut headers = std::mem::take(&mut prepared.headers);
        headers.push(("accept", NDJSON_MEDIA_TYPE.to_owned()));
        let message = OutgoingRequest {
            method: api_call.method,
            path: api_call.path,
            query: api_call.query,
            headers,
            body: api_call.body,
        };

        let opened = self.connection.open(message).await?;
        if opened.success_media_type() != Some(NDJSON_MEDIA_TYPE) {
            let reply = opened.read_body().await?;
            let call = (&Method::POST, TIME_PERMITS_PATH);
            let content_type = reply.content_type();
            self.verify_reply(reply, call, &prepared, &response_key)
                .await?;
            return Err(DtaError::Status {
                status: 200,
                content_type,
            });
        }

        Ok(PermitStream {
            dta: Arc::clone(self),
            next: request.first_chunk,
            request,
            points: points.clone(),
            recipient,
            context: prepared.context,
            response_key,
            lines: opened.lines(),
            key: None,
        })
    }
}

impl PermitStream {
    /// The next chunk. The caller knows the number of chunks from the request.
    ///
    /// # Errors
    /// [`DtaError::Cut`] if the reply ends early.
    pub(crate) async fn next(&mut self) -> Result<VerifiedIssuance<VerifiedChunk>, DtaError> {
        let timeout = self.dta.timeout;
        let line = tokio::time::timeout(timeout, self.lines.next())
            .await
            .map_err(|_| DtaError::Timeout(timeout))?;
        let line = match line {
            Ok(Some(line)) => StreamLine::parse(&line)?,
            Ok(None) => return Err(self.truncation_error(None)),
            Err(DtaError::Http(source)) => return Err(self.truncation_error(Some(source))),
            Err(other) => return Err(other),
        };

        let chunk = match line {
            StreamLine::Chunk(chunk) => chunk,
            StreamLine::Aborted(claim) => {
                return Err(DtaError::Broken {
                    chunk: self.next,
                    claim: Box::new(claim),
                });
            }
        };

        let content = self.verify_and_decrypt(&chunk).await?;
        let chunk = PermitChunk::parse(&content)?;
        let verified = self.check(chunk)?;
        self.next += 1;
        Ok(verified)
    }

    fn truncation_error(&self, source: Option<hyper::Error>) -> DtaError {
        DtaError::Cut {
            chunk: self.next,
            chunks: self.request.chunk_count(),
            source,
        }
    }

    /// Checks that the chunk is signed as the next part of this reply, and decrypts it.
    async fn verify_and_decrypt(
        &mut self,
        line: &ChunkLine,
    ) -> Result<Zeroizing<Vec<u8>>, DtaError> {
        if let Err(ChunkError::OtherKey { .. }) = line.verify(&self.context, &self.response_key) {
            // The D-TA was unlocked again since we fetched its response key. Verify once more with the current key.
            let dta = &self.dta;
            let fresh = tokio::time::timeout(dta.timeout, dta.fetch_response_key()).await;
            self.response_key = fresh.map_err(|_| DtaError::Timeout(dta.timeout))??;
        }

        let sealed = line.verify(&self.context, &self.response_key)?;
        let due = ChunkPosition {
            number: self.next,
            last: self.next + 1 == self.request.chunk_count(),
        };
        if line.position() != due {
            return Err(DtaError::OtherPermits);
        }

        Ok(SealedReply::parse(sealed)?.open(&self.recipient, &self.context)?)
    }

    /// Checks that the chunk has exactly the requested permits, except those of revoked identities. Verifies their
    /// proof against the pinned commitment.
    fn check(&mut self, chunk: PermitChunk) -> Result<VerifiedIssuance<VerifiedChunk>, DtaError> {
        let asked = self.request.key.or(self.key);
        let pin = self.dta.matching_pin(asked, chunk.key, &chunk.commitment)?;
        self.key = Some(chunk.key);

        let given = chunk.permits.iter().map(|one| (one.identity, one.day));
        let revoked =
            |identity: &IdentityHex| chunk.revoked.iter().any(|one| one.identity == *identity);
        let expected = self.request.permits_of(self.next);
        let none_else = chunk.revoked.iter().all(|one| {
            self.request
                .identities_of(self.next)
                .contains(&one.identity)
        });
        if !none_else || !given.eq(expected.filter(|(identity, _)| !revoked(identity))) {
            return Err(DtaError::OtherPermits);
        }

        let mut issued = chunk.permits.iter().peekable();
        let mut permits = Vec::new();
        for place in self.request.permits_of(self.next) {
            permits.push(
                match issued.next_if(|one| (one.identity, one.day) == place) {
                    Some(one) => Some(UncheckedPermit::from_compressed(one.share.as_bytes())?),
                    None => None,
                },
            );
        }

        let proof: &[u8] = match &chunk.proof {
            Some(proof) => proof.as_bytes(),
            None if chunk.permits.is_empty() => &[],
            None => return Err(DtaError::NoProof),
        };
        let key = chunk.key;
        let points = self.points.get_or_hash(&self.request, self.next, pin.suite);
        let context = share_proof_context(&self.dta.pins.authority, key, pin.suite);
        let permits = ProvenPermits::verify(&points, permits, proof, &pin.commitment, &context)
            .map_err(|source| DtaError::Proof { key, source })?;

        Ok(VerifiedIssuance {
            value: VerifiedChunk {
                permits,
                revoked: chunk.revoked,
            },
            key: chunk.key,
            pin,
            is_threshold_share: chunk.part,
        })
    }
}
