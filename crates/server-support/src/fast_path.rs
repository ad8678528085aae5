//! The fast path: a second connection from a local proxy to the authority, for short requests and their replies. The
//! protocol calls it the lane.
//!
//! HTTP/2 costs each request several tasks, and compresses headers that never repeat. On the fast path a request costs
//! one copy, and queued messages go out in one write. `docs/specification/sockets.md` has the layout.

use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use zeroize::Zeroizing;

/// Each side sends this first. HTTP/2 begins with a different byte.
pub const GREETING: &[u8] = b"dta lane 1\n";

/// Limit on messages waiting to be written. At the authority, requests in progress count too.
const CAPACITY: usize = 1_024;
const MAX_MESSAGES_PER_WRITE: usize = 32;
/// The most times that the writer yields to gather messages for one write.
const MAX_YIELDS: usize = 3;
const MAX_MESSAGE_LEN: usize = 64 * 1024;
const MAX_FIELDS: usize = 128;
/// The size of a read buffer, in bytes. Each message keeps its buffer alive.
const READ_BUFFER: usize = 16 * 1024;

/// One end of the fast path. It works only while a task reads `incoming` and runs `writer`.
pub struct FastPathConnection {
    pub incoming: FastPathReader<pipe::Receiver>,
    pub outgoing: mpsc::Sender<FastPathMessage>,
    pub writer: FastPathWriter,
}

impl FastPathConnection {
    /// Exchanges greetings. Fails if the other side does not support the fast path.
    pub async fn open(mut stream: tokio::net::UnixStream) -> io::Result<Self> {
        let mut greeting = [0; GREETING.len()];
        stream.write_all(GREETING).await?;
        stream.read_exact(&mut greeting).await?;
        if greeting != GREETING {
            return Err(io::ErrorKind::InvalidData.into());
        }

        // Tokio watches a socket for room to write, so each read by the peer would wake this process for nothing. It
        // watches a pipe's receiver only for data.
        let socket = stream.into_std()?;
        let incoming = pipe::Receiver::from_owned_fd_unchecked(socket.try_clone()?.into())?;
        let (outgoing, queue) = mpsc::channel(CAPACITY);
        Ok(Self {
            incoming: FastPathReader::new(incoming),
            outgoing,
            writer: FastPathWriter { socket, queue },
        })
    }
}

#[derive(Clone, PartialEq)]
pub struct FastPathMessage {
    /// A reply has the id of its request.
    pub id: u64,
    /// The path and query of a POST, or the three digits of a status.
    pub start_line: Bytes,
    pub fields: HeaderMap,
    pub body: Bytes,
}

impl FastPathMessage {
    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let fields = self
            .fields
            .iter()
            .flat_map(|(name, value)| [name.as_ref(), value.as_bytes()]);
        [&self.start_line[..], &self.body].into_iter().chain(fields)
    }

    fn length(&self) -> usize {
        8 + self.parts().map(|part| 4 + part.len()).sum::<usize>()
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        out.put_uint(self.length() as u64, 4);
        out.put_u64(self.id);
        for part in self.parts() {
            out.put_uint(part.len() as u64, 4);
            out.put_slice(part);
        }
    }

    fn parse(mut bytes: Bytes) -> Option<Self> {
        let part = |bytes: &mut Bytes| {
            let length = bytes.try_get_u32().ok()? as usize;
            (length <= bytes.len()).then(|| bytes.split_to(length))
        };

        let id = bytes.try_get_u64().ok()?;
        let start_line = part(&mut bytes)?;
        let body = part(&mut bytes)?;

        let mut fields = HeaderMap::with_capacity(12);
        while !bytes.is_empty() && fields.len() < MAX_FIELDS {
            let name = HeaderName::from_lowercase(&part(&mut bytes)?).ok()?;
            fields.append(
                name,
                HeaderValue::from_maybe_shared(part(&mut bytes)?).ok()?,
            );
        }

        bytes.is_empty().then_some(Self {
            id,
            start_line,
            fields,
            body,
        })
    }
}

/// Whether a request may take the fast path. A body this small names at most three identities, so the reply fits in one
/// message.
pub fn is_short(fields: &HeaderMap, body: &[u8]) -> bool {
    body.len() <= 256 && fields.len() <= MAX_FIELDS
}

/// Writes the queued messages.
pub struct FastPathWriter {
    /// A non-blocking socket.
    socket: UnixStream,
    queue: mpsc::Receiver<FastPathMessage>,
}

impl FastPathWriter {
    /// Ends when all senders are gone and everything is written, or when the socket breaks. While this end `is_busy`
    /// with other requests, it tries to put their messages into the same write.
    pub async fn run(mut self, is_busy: impl Fn() -> bool) -> io::Result<()> {
        let mut messages = Vec::new();
        while self
            .queue
            .recv_many(&mut messages, MAX_MESSAGES_PER_WRITE)
            .await
            > 0
        {
            if is_busy() {
                self.gather(&mut messages).await;
            }

            // Replies hold shares, so the buffer never grows and is wiped.
            let length = messages.iter().map(|message| 4 + message.length()).sum();
            let mut bytes = Zeroizing::new(Vec::with_capacity(length));
            for message in messages.drain(..) {
                message.write(&mut bytes);
            }
            self.write_all(&bytes).await?;
        }
        Ok(())
    }

    /// Lets the tasks that are ready run first, for as long as they bring messages. Each write wakes the peer.
    async fn gather(&mut self, messages: &mut Vec<FastPathMessage>) {
        for _ in 0..MAX_YIELDS {
            tokio::task::yield_now().await;
            let room = MAX_MESSAGES_PER_WRITE - messages.len();
            if self.queue.is_empty() || self.queue.recv_many(messages, room).await == 0 {
                return;
            }
        }
    }

    async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let written = match self.socket.write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            written => written?,
        };

        if written < bytes.len() {
            // Only now is it worth watching for the socket to become writable.
            let mut watched = tokio::net::UnixStream::from_std(self.socket.try_clone()?)?;
            watched.write_all(&bytes[written..]).await?;
        }
        Ok(())
    }
}

impl Drop for FastPathWriter {
    /// Signals end of stream to the peer, even while the reader keeps the socket open.
    fn drop(&mut self) {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the peer may have left already"
        )]
        let _ = self.socket.shutdown(Shutdown::Write);
    }
}

/// Reads messages from a stream.
pub struct FastPathReader<R> {
    stream: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> FastPathReader<R> {
    pub fn new(stream: R) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
        }
    }

    /// The next message. `None` ends the fast path: the stream ended or broke, or a message is too long or malformed.
    pub async fn next(&mut self) -> Option<FastPathMessage> {
        let length = self.take(4).await?.get_u32() as usize;
        if length > MAX_MESSAGE_LEN {
            return None;
        }
        FastPathMessage::parse(self.take(length).await?)
    }

    async fn take(&mut self, length: usize) -> Option<Bytes> {
        while self.buffer.len() < length {
            if self.buffer.capacity() - self.buffer.len() < READ_BUFFER / 4 {
                self.buffer.reserve(READ_BUFFER);
            }
            if self.stream.read_buf(&mut self.buffer).await.ok()? == 0 {
                return None;
            }
        }

        Some(self.buffer.split_to(length).freeze())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join;

    use super::*;

    fn written(fields: usize) -> (FastPathMessage, Vec<u8>) {
        let field = |number: usize| (HeaderName::from_static("twice"), number.into());
        let message = FastPathMessage {
            id: 7,
            start_line: "/v1/client-shares".into(),
            fields: (0..fields).map(field).collect(),
            body: "{}".into(),
        };
        let mut bytes = Vec::new();
        message.write(&mut bytes);
        (message, bytes)
    }

    /// Reads messages from a stream that delivers `piece` bytes at a time and never ends.
    async fn read<const N: usize>(bytes: Vec<u8>, piece: usize) -> [Option<FastPathMessage>; N] {
        let (mut far, near) = tokio::io::duplex(piece);
        tokio::spawn(async move {
            let _ = far.write_all(&bytes).await;
            std::future::pending::<()>().await;
        });
        let mut reader = FastPathReader::new(near);
        let mut messages = [const { None }; N];
        for message in &mut messages {
            *message = reader.next().await;
        }
        messages
    }

    #[tokio::test]
    async fn messages_arrive_whole_however_the_stream_is_cut() {
        let (message, bytes) = written(2);
        for piece in 1..=2 * bytes.len() {
            let both = read::<2>(bytes.repeat(2), piece).await;
            assert!(both.iter().all(|one| one.as_ref() == Some(&message)));
        }
    }

    #[tokio::test]
    async fn more_messages_than_the_socket_holds_arrive_in_order() {
        let (near, far) = tokio::net::UnixStream::pair().unwrap();
        let (near, far) = join(
            FastPathConnection::open(near),
            FastPathConnection::open(far),
        )
        .await;
        let near = near.unwrap();
        let mut far = far.unwrap();
        let message = |id| FastPathMessage {
            id,
            body: vec![7; 60_000].into(),
            ..written(1).0
        };
        for id in 0..100 {
            assert!(near.outgoing.try_send(message(id)).is_ok());
        }
        tokio::spawn(near.writer.run(|| true));
        for id in 0..100 {
            assert!(far.incoming.next().await == Some(message(id)));
        }
    }

    #[tokio::test]
    async fn only_a_busy_end_holds_a_message_back() {
        for is_busy in [false, true] {
            let (near, far) = tokio::net::UnixStream::pair().unwrap();
            let (near, far) = join(
                FastPathConnection::open(near),
                FastPathConnection::open(far),
            )
            .await;
            let near = near.unwrap();
            let _far = far.unwrap();
            assert!(near.outgoing.try_send(written(1).0).is_ok());
            drop(near.outgoing);
            let at_once = near.writer.run(|| is_busy).now_or_never();
            assert_eq!(at_once.map(Result::unwrap).is_none(), is_busy);
        }
    }

    #[tokio::test]
    async fn a_peer_that_speaks_only_http2_gives_no_lane() {
        let (near, mut far) = tokio::net::UnixStream::pair().unwrap();
        let settings = [0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 3, 0, 0, 4, 0];
        far.write_all(&settings).await.unwrap();
        let refused = FastPathConnection::open(near).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
    }

    #[tokio::test]
    async fn a_bad_message_ends_the_lane_at_once() {
        let good = written(1).1;
        // Corrupt the total length, a part's length, a name and a value.
        let changed = [
            (0, 1),
            (12, 1),
            (good.len() - 6, b' '),
            (good.len() - 1, b'\n'),
        ]
        .map(|(at, byte)| {
            let mut bytes = good.clone();
            bytes[at] = byte;
            bytes
        });
        for bad in changed
            .into_iter()
            .chain([vec![0; 4], written(MAX_FIELDS + 1).1])
        {
            assert!(read(bad.clone(), 16).await == [None], "{bad:?}");
        }
    }
}
