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
use server_support::fair::Place;
use server_support::http::{Frames, ReplyBody};
use server_support::routes::Call;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, timeout, timeout_at};
use wire::api::chunks_document;
use wire::chunk_line::broken_line;
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use super::decide::Arrived;
use super::issuer::{Appended, Issuer, Party};
use super::late_refusal;
use super::ledger::Promise;
use super::permits::{FEW, PermitOrder};
use super::points::Issued;
use super::rates::Standing;
use super::reply::{Draft, head_of_lines};
use super::wishes::wants_lines;
use crate::problems::audit_unavailable;
use crate::unlock::keyring::Keyring;

/// How long a reader may take over one chunk.
const READER_TIMEOUT: Duration = Duration::from_secs(30);
/// The total time limit for a stream.
const STREAM_TIMEOUT: Duration = Duration::from_secs(600);

/// The output format of a chunk.
#[derive(Clone, Copy)]
enum Form {
    /// Part of a document that is signed as a whole.
    Part,
    /// A line with its own signature.
    Line,
}

impl Issuer {
    /// Sends the permits of an approved request. A failure before the first chunk is an ordinary refusal. A later
    /// failure ends the stream.
    pub(crate) async fn give(
        self: &Arc<Self>,
        order: PermitOrder,
        place: Place<Party>,
        arrived: &Arrived<'_>,
        standing: Option<Standing>,
    ) -> Result<Response<ReplyBody>, Problem> {
        let request = late_refusal::of_permits(&order.logged);
        let work = Work {
            issuer: Arc::clone(self),
            order: Arc::new(order),
            place,
        };

        let given = match wants_lines(arrived.head) {
            true => work.stream(standing).await,
            false => work.document(arrived, standing).await,
        };
        match given {
            Ok(reply) => Ok(reply),
            Err(problem) => {
                let refused = self.refuse_late(arrived, request, problem).await;
                refused.map(|reply| reply.map(Either::Left))
            }
        }
    }
}

/// Permits that are being computed.
struct Work {
    issuer: Arc<Issuer>,
    order: Arc<PermitOrder>,
    /// Held until the reply is complete or abandoned.
    place: Place<Party>,
}

impl Work {
    async fn document(
        &self,
        arrived: &Arrived<'_>,
        standing: Option<Standing>,
    ) -> Result<Response<ReplyBody>, Problem> {
        let mut chunks = Vec::new();
        for number in self.order.chunks.clone() {
            chunks.push(self.chunk(number, Form::Part).await?);
        }

        let document = chunks_document(&chunks, self.order.next_chunk());
        let draft = Draft::permits(document).with_standing(standing);
        let checkpoint = self.issuer.log().last_checkpoint();
        let sign = |keyring: &Keyring| draft.sign(arrived, &checkpoint, &keyring.response.key);
        let (reply, _) = self.issuer.vault().with(sign)??;
        Ok(reply.map(Either::Left))
    }

    async fn stream(self, standing: Option<Standing>) -> Result<Response<ReplyBody>, Problem> {
        let end = Instant::now() + STREAM_TIMEOUT;
        let mut rest = self.order.chunks.clone();
        let first = rest.next().expect("a request begins before its end");
        let line = self.chunk(first, Form::Line).await?;

        let (sender, receiver) = mpsc::channel(1);
        sender.try_send(line).expect("there is room for one");
        tokio::spawn(async move {
            if timeout_at(end, self.send_lines(rest, &sender))
                .await
                .is_err()
            {
                tracing::debug!("cut off a permit stream that took too long");
            }
        });

        let body = StreamBody::new(frames(receiver));
        Ok(head_of_lines(standing.as_ref()).map(|()| Either::Right(body)))
    }

    /// Sends the remaining lines, computing each when there is room for it. The last line tells the reader whether the
    /// stream is complete.
    async fn send_lines(&self, rest: Range<u32>, sender: &Sender<Zeroizing<Vec<u8>>>) {
        for number in rest {
            let Ok(Ok(room)) = timeout(READER_TIMEOUT, sender.reserve()).await else {
                tracing::debug!(chunk = number, "the client stopped reading a permit stream");
                return;
            };

            match self.chunk(number, Form::Line).await {
                Ok(line) => room.send(line),
                Err(problem) => {
                    tracing::debug!(
                        problem = problem.kind().name(),
                        "a permit stream ended early"
                    );
                    let problem = self.log_end(problem).await;
                    room.send(Zeroizing::new(broken_line(&problem)));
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

        let request = late_refusal::of_permits(&self.order.logged);
        let logged = self
            .issuer
            .log_refusal(Call::TimePermits, request, &problem);
        logged.await.err().unwrap_or(problem)
    }

    /// Computes one chunk, and returns it once its entry is durable.
    async fn chunk(&self, number: u32, form: Form) -> Result<Zeroizing<Vec<u8>>, Problem> {
        self.issuer.check_issuing()?;

        let turn = self.place.turn().await;
        let (bytes, durable) = if self.order.permits_in(number) <= FEW {
            let computed = self.issuer.compute(&self.order, number, form);
            self.issuer.end(turn);
            computed?
        } else {
            let issuer = Arc::clone(&self.issuer);
            let order = Arc::clone(&self.order);
            // This work cannot be cancelled, so it keeps its turn and its reservation until it is done.
            let work = tokio::task::spawn_blocking(move || {
                let computed = issuer.compute(&order, number, form);
                drop(turn);
                computed
            });
            work.await.map_err(|panic| {
                tracing::error!(%panic, "a request failed with an internal error");
                let detail = "the request failed with an internal error in the authority";
                Problem::new(ProblemType::Internal, detail)
            })??
        };

        durable.await.map_err(audit_unavailable)?;
        Ok(bytes)
    }
}

impl Issuer {
    /// Computes a chunk and queues its log entry. A lock or a suspension waits for this, so the log shows nothing
    /// issued after either.
    fn compute(
        &self,
        order: &PermitOrder,
        number: u32,
        form: Form,
    ) -> Result<
        (
            Zeroizing<Vec<u8>>,
            impl Future<Output = Appended> + Send + use<>,
        ),
        Problem,
    > {
        self.vault().with(|keyring| {
            let now = unix_seconds();
            let Issued { body, event } = order.chunk(number, keyring, now)?;

            // From here on, a revocation counts these permits as issued.
            if let Some(promise) = Promise::of(&event) {
                self.ledger().promise(&promise, now);
            }
            self.ledger().count(&event, now);

            let bytes = match form {
                Form::Part => body,
                Form::Line => order.line(number, &body, &keyring.response.key)?,
            };
            Ok((bytes, self.record(event, audit::PATIENCE)))
        })?
    }
}

/// Turns the parts of a streamed reply into HTTP frames. Every part is wiped when the last reference to it is dropped.
fn frames(receiver: Receiver<Zeroizing<Vec<u8>>>) -> Frames {
    Box::pin(stream::unfold(receiver, |mut receiver| async move {
        let line = receiver.recv().await?;
        Some((Ok(Frame::data(Bytes::from_owner(line))), receiver))
    }))
}

#[cfg(test)]
mod tests;
