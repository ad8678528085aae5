//! Pipeline mode, which `libpq` has and the driver lacks: the statements of one round trip share one `Sync`.
//!
//! The driver ends each statement with a `Sync` message. The server answers each `Sync` with `ReadyForQuery`, and sends
//! what it has so far in a TLS record and a TCP segment of its own. So [`PipelineStream`] leaves out each `Sync`
//! between two statements, and gives the driver the `ReadyForQuery` that it expects for it.
//!
//! Gain: the server sends 9 packets for a code flow instead of 28, and needs a tenth less CPU time for it.
//!
//! Invariant: no statement and no result is changed, and the last statement of a round trip, such as `COMMIT`, is
//! answered by the server alone. After an error, the server skips the pipeline's remaining statements. Each of those
//! gets only a `ReadyForQuery`, which the driver reports as an error, and the transaction stays open until `ROLLBACK`.
//!
//! Statements that share a `Sync` outside a transaction would commit together, but a session queues only within one.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::TryFutureExt;
use futures_util::future::MapOk;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};

// The types of the client's messages, from the chapter "Message Formats" of PostgreSQL's manual.
const BIND: u8 = b'B';
const EXECUTE: u8 = b'E';
const PARSE: u8 = b'P';
const QUERY: u8 = b'Q';
const SYNC: u8 = b'S';

// The types of the server's messages.
const COMMAND_COMPLETE: u8 = b'C';
const EMPTY_QUERY_RESPONSE: u8 = b'I';
const READY_FOR_QUERY: u8 = b'Z';

/// A whole `ReadyForQuery` message, with the status "in a transaction".
const READY_IN_TRANSACTION: &[u8] = b"Z\0\0\0\x05T";

/// Stands between the driver and its socket, above TLS.
pub(super) struct PipelineStream<S> {
    socket: S,
    filter: SyncFilter,
}

/// A TLS connector whose streams are [`PipelineStream`]s.
pub(super) struct PipelineTls<T>(pub(super) T);

/// Rewrites the messages of both directions, without any I/O.
#[derive(Default)]
struct SyncFilter {
    from_driver: Vec<u8>,
    to_server: VecDeque<u8>,
    from_server: Vec<u8>,
    to_driver: VecDeque<u8>,
    /// One entry for each `ReadyForQuery` that the server owes: how many more the driver expects before that one.
    omitted_syncs: VecDeque<usize>,
}

impl SyncFilter {
    /// Passes on the driver's complete messages, except each `Sync` that stands between two statements.
    fn forward_requests(&mut self) {
        let mut rest = self.from_driver.as_slice();
        let mut previous = None;
        let mut omitted = 0;

        while let Some(message) = take_message(&mut rest) {
            let kind = message[0];
            let ends_statement = kind == SYNC && previous == Some(EXECUTE);
            previous = Some(kind);

            // Only a statement that has arrived whole is sure to bring a `Sync` of its own.
            if ends_statement && begins_with_statement(rest) {
                omitted += 1;
                continue;
            }

            self.to_server.extend(message);
            if kind == SYNC || kind == QUERY {
                self.omitted_syncs.push_back(std::mem::take(&mut omitted));
            }
            #[cfg(any(test, feature = "harness"))]
            if ends_statement || kind == QUERY {
                crate::harness::PostgresTraffic::count_flush();
            }
        }

        let taken = self.from_driver.len() - rest.len();
        self.from_driver.drain(..taken);
    }

    /// Passes on the server's complete messages, and adds a `ReadyForQuery` for each omitted `Sync`.
    fn forward_answers(&mut self) {
        let mut rest = self.from_server.as_slice();

        while let Some(message) = take_message(&mut rest) {
            self.to_driver.extend(message);
            match (message[0], self.omitted_syncs.front_mut()) {
                (COMMAND_COMPLETE | EMPTY_QUERY_RESPONSE, Some(omitted @ 1..)) => {
                    *omitted -= 1;
                    self.to_driver.extend(READY_IN_TRANSACTION);
                }
                // If any are left, a statement has failed, and the server has skipped the others.
                (READY_FOR_QUERY, Some(&mut omitted)) => {
                    self.omitted_syncs.pop_front();
                    self.to_driver.extend(message.repeat(omitted));
                }
                _ => {}
            }
        }

        let taken = self.from_server.len() - rest.len();
        self.from_server.drain(..taken);
    }
}

/// Whether `bytes` begin with a statement of the extended protocol, and contain its `Sync`.
fn begins_with_statement(mut bytes: &[u8]) -> bool {
    let mut kinds = std::iter::from_fn(|| Some(take_message(&mut bytes)?[0]));
    matches!(kinds.next(), Some(PARSE | BIND)) && kinds.any(|kind| kind == SYNC)
}

/// Takes the first message from `bytes`, if it is complete. A message is its type, a length that counts itself, and the
/// content.
fn take_message<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    // Only the start-up message has no type. It begins with the high byte of its length, which is zero.
    let type_len = usize::from(*bytes.first()? != 0);
    let len = u32::from_be_bytes(*bytes[type_len..].first_chunk()?);

    // The driver refuses a message whose length is too small, so pass that on too.
    bytes.split_off(..type_len.saturating_add(len.max(4) as usize))
}

impl<S> PipelineStream<S> {
    pub(super) fn new(socket: S) -> Self {
        Self {
            socket,
            filter: SyncFilter::default(),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PipelineStream<S> {
    /// Only collects, because a later statement may make a `Sync` unnecessary. The driver flushes before it waits.
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().filter.from_driver.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, filter } = self.get_mut();
        filter.forward_requests();

        while !filter.to_server.is_empty() {
            let unsent = filter.to_server.make_contiguous();
            match ready!(Pin::new(&mut *socket).poll_write(cx, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => drop(filter.to_server.drain(..sent)),
            }
        }

        Pin::new(socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PipelineStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, filter } = self.get_mut();

        while filter.to_driver.is_empty() {
            // The driver's buffer serves as scratch space.
            let mut received = buffer.take(buffer.remaining());
            ready!(Pin::new(&mut *socket).poll_read(cx, &mut received))?;
            if received.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }

            filter.from_server.extend_from_slice(received.filled());
            filter.forward_answers();
        }

        let answers = filter.to_driver.make_contiguous();
        let len = answers.len().min(buffer.remaining());
        buffer.put_slice(&answers[..len]);
        filter.to_driver.drain(..len);
        Poll::Ready(Ok(()))
    }
}

impl<S: TlsStream + Unpin> TlsStream for PipelineStream<S> {
    fn channel_binding(&self) -> ChannelBinding {
        self.socket.channel_binding()
    }
}

impl<T: MakeTlsConnect<Socket>> MakeTlsConnect<Socket> for PipelineTls<T> {
    type Stream = PipelineStream<T::Stream>;
    type TlsConnect = PipelineTls<T::TlsConnect>;
    type Error = T::Error;

    fn make_tls_connect(&mut self, host: &str) -> Result<Self::TlsConnect, T::Error> {
        self.0.make_tls_connect(host).map(PipelineTls)
    }
}

impl<T: TlsConnect<Socket>> TlsConnect<Socket> for PipelineTls<T> {
    type Stream = PipelineStream<T::Stream>;
    type Error = T::Error;
    type Future = MapOk<T::Future, fn(T::Stream) -> Self::Stream>;

    fn connect(self, socket: Socket) -> Self::Future {
        self.0.connect(socket).map_ok(PipelineStream::new)
    }
}
