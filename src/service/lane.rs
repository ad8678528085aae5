//! The lane: short requests and their replies, packed into the two bodies of one long HTTP/2 stream.
//!
//! A separate stream costs each request three tasks and the compression of headers that never repeat. On the lane a
//! request costs one copy, and queued messages go out in one write. `docs/formats.md` has the layout.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use tokio::sync::mpsc;
use zeroize::Zeroizing;

/// Messages that wait to be written. At the authority, requests in work count too.
const CAPACITY: usize = 1_024;
const MOST_IN_A_WRITE: usize = 32;
const LONGEST_MESSAGE: usize = 64 * 1024;
const MOST_FIELDS: usize = 128;

#[derive(Clone, PartialEq)]
pub(crate) struct Message {
    /// A reply has the id of its request.
    pub(crate) id: u64,
    /// The path and query of a POST, or the three digits of a status.
    pub(crate) start: Bytes,
    pub(crate) fields: HeaderMap,
    pub(crate) body: Bytes,
}

impl Message {
    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let fields = self
            .fields
            .iter()
            .flat_map(|(name, value)| [name.as_ref(), value.as_bytes()]);
        [&self.start[..], &self.body].into_iter().chain(fields)
    }

    fn length(&self) -> usize {
        8 + self.parts().map(|part| 4 + part.len()).sum::<usize>()
    }

    fn write(&self, out: &mut Vec<u8>) {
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
        let (id, start, body) = (
            bytes.try_get_u64().ok()?,
            part(&mut bytes)?,
            part(&mut bytes)?,
        );
        let mut fields = HeaderMap::with_capacity(12);
        while !bytes.is_empty() && fields.len() < MOST_FIELDS {
            let name = HeaderName::from_lowercase(&part(&mut bytes)?).ok()?;
            fields.append(
                name,
                HeaderValue::from_maybe_shared(part(&mut bytes)?).ok()?,
            );
        }
        bytes.is_empty().then_some(Self {
            id,
            start,
            fields,
            body,
        })
    }
}

/// Whether a request may take the lane. So small a body asks for three identities at most, and the reply fits into a message.
pub(crate) fn is_short(fields: &HeaderMap, body: &[u8]) -> bool {
    body.len() <= 256 && fields.len() <= MOST_FIELDS
}

/// A body made of messages. It ends when all senders are gone.
pub(crate) struct Outgoing(mpsc::Receiver<Message>);

impl Outgoing {
    pub(crate) fn new() -> (mpsc::Sender<Message>, Self) {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        (sender, Self(receiver))
    }
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut messages = Vec::new();
        if ready!(
            self.0
                .poll_recv_many(context, &mut messages, MOST_IN_A_WRITE)
        ) == 0
        {
            return Poll::Ready(None);
        }
        // Replies hold shares: the buffer never grows, and is wiped.
        let length = messages.iter().map(|message| 4 + message.length()).sum();
        let mut bytes = Zeroizing::new(Vec::with_capacity(length));
        for message in &messages {
            message.write(&mut bytes);
        }
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(bytes)))))
    }
}

/// The messages of a body.
pub(crate) struct Reader<B> {
    body: B,
    buffer: BytesMut,
}

impl<B: Body<Data = Bytes> + Unpin> Reader<B> {
    pub(crate) fn new(body: B) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
        }
    }

    /// `None` ends the lane: the body is over or broke, or a message is too long or malformed.
    pub(crate) async fn next(&mut self) -> Option<Message> {
        let length = self.take(4).await?.get_u32() as usize;
        if length > LONGEST_MESSAGE {
            return None;
        }
        Message::parse(self.take(length).await?)
    }

    async fn take(&mut self, length: usize) -> Option<Bytes> {
        while self.buffer.len() < length {
            let frame = self.body.frame().await?.ok()?;
            self.buffer.extend_from_slice(frame.data_ref()?);
        }
        Some(self.buffer.split_to(length).freeze())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures_util::{FutureExt, StreamExt, stream};
    use http_body_util::StreamBody;

    use super::*;

    fn written(fields: usize) -> (Message, Vec<u8>) {
        let field = |number: usize| (HeaderName::from_static("twice"), number.into());
        let message = Message {
            id: 7,
            start: "/v1/client-shares".into(),
            fields: (0..fields).map(field).collect(),
            body: "{}".into(),
        };
        let mut bytes = Vec::new();
        message.write(&mut bytes);
        (message, bytes)
    }

    /// The body never ends, so a reader that waits for more gives `None`.
    fn read(bytes: &[u8], piece: usize) -> [Option<Option<Message>>; 2] {
        let frames = bytes
            .chunks(piece)
            .map(|piece| Ok::<_, Infallible>(Frame::data(Bytes::copy_from_slice(piece))));
        let mut reader = Reader::new(StreamBody::new(
            stream::iter(frames).chain(stream::pending()),
        ));
        [(); 2].map(|()| reader.next().now_or_never())
    }

    #[test]
    fn messages_arrive_whole_however_the_body_is_cut() {
        let (message, bytes) = written(2);
        for piece in 1..=2 * bytes.len() {
            assert!(
                read(&bytes.repeat(2), piece)
                    .into_iter()
                    .all(|one| one.flatten().unwrap() == message)
            );
        }
    }

    #[test]
    fn a_bad_message_ends_the_lane_at_once() {
        let good = written(1).1;
        // The whole length, a part's length, a name, a value.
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
            .chain([vec![0; 4], written(MOST_FIELDS + 1).1])
        {
            assert!(read(&bad, 16)[0] == Some(None), "{bad:?}");
        }
    }
}
