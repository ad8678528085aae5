//! An outgoing reply. It keeps its reservation until it is sent, and detects a stalled reader.
//!
//! It is sent in small pieces. The HTTP layer buffers a whole piece as soon as it can send part of it, so a slow reader
//! ties up one piece there instead of the whole reply.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use listener::connection_activity::ConnectionActivity;
use listener::fairness_party::FairnessParty;
use server_support::fair_queue::Reservation;

/// The largest piece, in bytes.
const MAX_PIECE_LEN: usize = 2 * 1024;

/// The proxy's own reply, or the authority's streamed through.
pub(crate) struct ProxyReplyBody {
    body: Either<Full<Bytes>, Incoming>,
    /// What is left of a piece that was too large.
    rest: Bytes,
    activity: Arc<ConnectionActivity>,
    /// Released when the last piece has been taken.
    _reservation: Option<Reservation<FairnessParty>>,
}

impl ProxyReplyBody {
    pub(crate) fn new(
        body: Either<Full<Bytes>, Incoming>,
        activity: Arc<ConnectionActivity>,
        reservation: Option<Reservation<FairnessParty>>,
    ) -> Self {
        activity.record_reply_start();
        Self {
            body,
            rest: Bytes::new(),
            activity,
            _reservation: reservation,
        }
    }

    fn next_piece(&mut self) -> Frame<Bytes> {
        self.activity.record_progress();
        let length = self.rest.len().min(MAX_PIECE_LEN);
        Frame::data(self.rest.split_to(length))
    }
}

impl Drop for ProxyReplyBody {
    fn drop(&mut self) {
        self.activity.record_reply_end();
    }
}

impl Body for ProxyReplyBody {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if !self.rest.is_empty() {
            return Poll::Ready(Some(Ok(self.next_piece())));
        }

        match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) => {
                    self.rest = data;
                    Poll::Ready(Some(Ok(self.next_piece())))
                }
                Err(trailers) => Poll::Ready(Some(Ok(trailers))),
            },
            other => other,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let body = self.body.size_hint();

        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use http_body_util::BodyExt;

    #[test]
    fn a_reply_leaves_in_small_pieces_and_whole() {
        let bytes: Vec<u8> = (0..5_000_u32).map(|n| n as u8).collect();
        let body = Either::Left(Full::new(Bytes::from(bytes.clone())));
        let mut sent = ProxyReplyBody::new(body, Arc::new(ConnectionActivity::default()), None);
        let mut left = Vec::new();
        while !sent.is_end_stream() {
            assert_eq!(sent.size_hint().exact(), Some((5_000 - left.len()) as u64));
            let frame = sent.frame().now_or_never().unwrap().unwrap().unwrap();
            let piece = frame.into_data().unwrap();
            assert!(piece.len() <= MAX_PIECE_LEN);
            left.extend_from_slice(&piece);
        }
        assert_eq!(left, bytes);
        assert!(sent.frame().now_or_never().unwrap().is_none());
    }
}
