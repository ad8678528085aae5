//! Bulk permits, computed in chunks and sent as one document or line by line.
//!
//! A chunk is computed only once the previous one is durably logged and being sent. A slow or vanished reader therefore
//! ties up only a few chunks, and nothing more is issued for it. Concurrent chunks and streams are limited and shared
//! among customers. Readers and streams have time limits.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use base::time::unix_seconds;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::{Either, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use server_support::fair_queue::Reservation;
use server_support::http::{BodyFrameStream, ReplyBody};
use server_support::routes::ApiCall;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, timeout, timeout_at};
use wire::api::build_chunks_document;
use wire::chunk_line::abort_line;
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use super::decide::IncomingRequest;
use super::issuer::{AuditAppendResult, RequestParty, ShareIssuer};
use super::late_refusal;
use super::negotiation::wants_stream;
use super::permits::{ApprovedPermitRequest, MAX_INLINE_PERMITS};
use super::rate_limits::RateLimitStatus;
use super::reply::{UnsignedReply, stream_head};
use super::shares::IssuedReply;
use super::usage::PendingPermits;
use crate::problems::audit_unavailable;
use crate::unlock::keyring::UnlockedKeyring;

/// How long a reader may take over one chunk.
const READER_TIMEOUT: Duration = Duration::from_secs(30);
/// The total time limit for a stream.
const STREAM_TIMEOUT: Duration = Duration::from_secs(600);

/// The output format of a chunk.
#[derive(Clone, Copy)]
enum ChunkFormat {
    /// Part of a document that is signed as a whole.
    DocumentPart,
    /// A line with its own signature.
    Line,
}

impl ShareIssuer {
    /// Sends the permits of an approved request. A failure before the first chunk is an ordinary refusal. A later
    /// failure ends the stream.
    pub(crate) async fn send_permits(
        self: &Arc<Self>,
        approved: ApprovedPermitRequest,
        reservation: Reservation<RequestParty>,
        incoming: &IncomingRequest<'_>,
        rate_limit: Option<RateLimitStatus>,
    ) -> Result<Response<ReplyBody>, Problem> {
        let request = late_refusal::from_permit_request(&approved.logged);
        let job = PermitJob {
            issuer: Arc::clone(self),
            approved: Arc::new(approved),
            reservation,
        };

        let sent = match wants_stream(incoming.head) {
            true => job.stream(rate_limit).await,
            false => job.document(incoming, rate_limit).await,
        };
        match sent {
            Ok(reply) => Ok(reply),
            Err(problem) => {
                let refused = self.refuse_late(incoming, request, problem).await;
                refused.map(|reply| reply.map(Either::Left))
            }
        }
    }
}

/// Permits that are being computed.
struct PermitJob {
    issuer: Arc<ShareIssuer>,
    approved: Arc<ApprovedPermitRequest>,
    /// Held until the reply is complete or abandoned.
    reservation: Reservation<RequestParty>,
}

impl PermitJob {
    async fn document(
        &self,
        incoming: &IncomingRequest<'_>,
        rate_limit: Option<RateLimitStatus>,
    ) -> Result<Response<ReplyBody>, Problem> {
        let mut chunks = Vec::new();
        for number in self.approved.chunks.clone() {
            chunks.push(self.chunk(number, ChunkFormat::DocumentPart).await?);
        }

        let document = build_chunks_document(&chunks, self.approved.next_chunk());
        let draft = UnsignedReply::permits(document).with_rate_limit(rate_limit);
        let checkpoint = self.issuer.log().last_checkpoint();
        let sign =
            |keyring: &UnlockedKeyring| draft.sign(incoming, &checkpoint, &keyring.response.key);
        let (reply, _) = self.issuer.vault().with(sign)??;
        Ok(reply.map(Either::Left))
    }

    async fn stream(
        self,
        rate_limit: Option<RateLimitStatus>,
    ) -> Result<Response<ReplyBody>, Problem> {
        let end = Instant::now() + STREAM_TIMEOUT;
        let mut rest = self.approved.chunks.clone();
        let first = rest.next().expect("a request begins before its end");
        let line = self.chunk(first, ChunkFormat::Line).await?;

        let (sender, receiver) = mpsc::channel(1);
        sender.try_send(line).expect("there is room for one");
        tokio::spawn(async move {
            // A client that reads slowly must not keep its reservation for ever.
            if timeout_at(end, self.send_lines(rest, &sender))
                .await
                .is_err()
            {
                tracing::debug!("cut off a permit stream that took too long");
            }
        });

        let body = StreamBody::new(frames(receiver));
        Ok(stream_head(rate_limit.as_ref()).map(|()| Either::Right(body)))
    }

    /// Sends the remaining lines, computing each when there is room for it. The last line tells the reader whether the
    /// stream is complete.
    async fn send_lines(&self, rest: Range<u32>, sender: &Sender<Zeroizing<Vec<u8>>>) {
        for number in rest {
            let Ok(Ok(room)) = timeout(READER_TIMEOUT, sender.reserve()).await else {
                tracing::debug!(chunk = number, "the client stopped reading a permit stream");
                return;
            };

            match self.chunk(number, ChunkFormat::Line).await {
                Ok(line) => room.send(line),
                Err(problem) => {
                    tracing::debug!(
                        problem = problem.kind().name(),
                        "a permit stream ended early"
                    );
                    let problem = self.log_end(problem).await;
                    room.send(Zeroizing::new(abort_line(&problem)));
                    return;
                }
            }
        }
    }

    /// Logs why a stream ends early, and returns the problem for its last line.
    async fn log_end(&self, problem: Problem) -> Problem {
        if problem.kind().is_failure() {
            self.issuer.refusals.count(problem.kind());
            return problem;
        }

        let request = late_refusal::from_permit_request(&self.approved.logged);
        let logged = self
            .issuer
            .log_refusal(ApiCall::TimePermits, request, &problem);
        logged.await.err().unwrap_or(problem)
    }

    /// Computes one chunk, and returns it once its entry is durable.
    async fn chunk(&self, number: u32, format: ChunkFormat) -> Result<Zeroizing<Vec<u8>>, Problem> {
        // A stream can outlast a lock or a failure of the log, so each chunk checks again.
        self.issuer.check_issuing()?;

        let turn = self.reservation.turn().await;
        let (bytes, durable) = if self.approved.permits_in(number) <= MAX_INLINE_PERMITS {
            let computed = self.issuer.compute_chunk(&self.approved, number, format);
            self.issuer.end_turn(turn);
            computed?
        } else {
            let issuer = Arc::clone(&self.issuer);
            let approved = Arc::clone(&self.approved);
            // This work cannot be cancelled, so it keeps its turn and its reservation until it is done.
            let job = tokio::task::spawn_blocking(move || {
                let computed = issuer.compute_chunk(&approved, number, format);
                drop(turn);
                computed
            });
            job.await.map_err(|panic| {
                tracing::error!(%panic, "a request failed with an internal error");
                let detail = "the request failed with an internal error in the authority";
                Problem::new(ProblemType::Internal, detail)
            })??
        };

        durable.await.map_err(audit_unavailable)?;
        Ok(bytes)
    }
}

impl ShareIssuer {
    /// Computes a chunk and queues its log entry. A lock or a suspension waits for this, so the log shows nothing
    /// issued after either.
    fn compute_chunk(
        &self,
        approved: &ApprovedPermitRequest,
        number: u32,
        format: ChunkFormat,
    ) -> Result<
        (
            Zeroizing<Vec<u8>>,
            impl Future<Output = AuditAppendResult> + Send + use<>,
        ),
        Problem,
    > {
        self.vault().with(|keyring| {
            let now = unix_seconds();
            let IssuedReply { body, event } = approved.compute_chunk(number, keyring, now)?;

            // From here on, a revocation counts these permits as issued.
            if let Some(pending_permits) = PendingPermits::from_event(&event) {
                self.usage().record_permits(&pending_permits, now);
            }
            self.usage().count_event(&event, now);

            let bytes = match format {
                ChunkFormat::DocumentPart => body,
                ChunkFormat::Line => approved.sign_line(number, &body, &keyring.response.key)?,
            };
            Ok((bytes, self.queue_log_entry(event, audit::BATCH_TIMEOUT)))
        })?
    }
}

/// Turns the parts of a streamed reply into HTTP frames. Every part is wiped when the last reference to it is dropped.
fn frames(receiver: Receiver<Zeroizing<Vec<u8>>>) -> BodyFrameStream {
    Box::pin(stream::unfold(receiver, |mut receiver| async move {
        let line = receiver.recv().await?;
        Some((Ok(Frame::data(Bytes::from_owner(line))), receiver))
    }))
}

#[cfg(test)]
mod tests;
