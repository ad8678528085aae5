//! One entry: an event with its version, index and time, as canonical JSON.

use std::io::Write;
use std::ops::Range;

use serde_json::{Map, Value};

use crate::canonical::{self, NotCanonical, NotRepresentable};
use crate::shape::Shapes;
use crate::{BurntNonce, Event, EventName, Hash, IdentityTag, Timestamp, issuance};

/// The longest entry, in bytes: tiles store the length in 16 bits.
pub const MAX_ENTRY_BYTES: usize = 65_535;

/// The version of the entry schema, field `v`.
pub(crate) const VERSION: u64 = 1;

/// An entry as stored in the journal, with its framing and canonical form checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The entry's position in the log, from 0.
    pub index: u64,
    /// Where its record starts in the journal, in bytes.
    pub offset: u64,
    /// When it was written.
    pub time: Timestamp,
    /// The event's name, or `None` if only a newer version knows the event.
    pub event: Option<EventName>,
    /// The entry's bytes: the leaf of the tree.
    pub bytes: &'a [u8],
    pub envelope: Envelope<'a>,
}

/// The permits that one entry records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedPermits<'a> {
    /// The first day, `YYYY-MM-DD` in UTC.
    pub from: &'a str,
    /// How many days for each identity.
    pub days: u32,
    /// The JSON array of their tags.
    identities: &'a str,
}

impl LoggedPermits<'_> {
    /// How many identities got permits.
    pub fn identities(&self) -> usize {
        // A tag takes 64 digits, two quotes, and a comma or bracket.
        self.identities.len() / 67
    }

    /// The tags of those identities.
    pub fn tags(&self) -> impl Iterator<Item = IdentityTag> {
        let quoted = self.identities.split('"').skip(1).step_by(2);
        quoted.filter_map(|tag| tag.parse().ok())
    }
}

impl<'a> Entry<'a> {
    /// Checks that bytes have the form of an entry: canonical JSON with version, index, time and event.
    pub fn check(bytes: &[u8]) -> Result<(), EntryFault> {
        decode(bytes).map(|_| ())
    }

    /// The event's name for display, even if this version does not know the event.
    pub fn event_text(&self) -> &'a str {
        quoted(self.envelope.get(Field::Event)).expect("the entry was checked")
    }

    /// Whether the entry records one of these events.
    pub fn is_one_of(&self, events: &[EventName]) -> bool {
        self.event.is_some_and(|event| events.contains(&event))
    }

    /// When the entry was really written. This equals [`Entry::time`], except while the log's time is frozen after the
    /// clock went back.
    pub fn wall(&self) -> Timestamp {
        // In a `clock-fault` entry, `wall` is the rejected reading.
        let wall = quoted(self.envelope.get(Field::Wall))
            .filter(|_| self.event != Some(EventName::ClockFault));
        wall.and_then(|text| text.parse().ok()).unwrap_or(self.time)
    }

    /// The registry's generation, on entries that have one.
    pub fn generation(&self) -> Option<u64> {
        self.envelope.get(Field::Generation)?.parse().ok()
    }

    /// The registry's root, on entries that record it: either after a change, or as found on disk.
    pub fn registry(&self) -> Option<Hash> {
        serde_json::from_str(self.envelope.get(Field::Registry)?).ok()
    }

    /// The customer that the entry is about. Much quicker than [`Entry::event`].
    pub fn customer(&self) -> Option<&'a str> {
        quoted(self.envelope.get(Field::Customer))
    }

    /// The master key that a customer's entry is about. Much quicker than [`Entry::event`].
    pub fn key(&self) -> Option<&'a str> {
        quoted(self.envelope.get(Field::Key))
    }

    /// The permits of a `time-permits` entry. Much quicker than [`Entry::event`].
    pub fn permits(&self) -> Option<LoggedPermits<'a>> {
        Some(LoggedPermits {
            from: quoted(self.envelope.get(Field::From))?,
            days: self.envelope.get(Field::Days)?.parse().ok()?,
            identities: self.envelope.get(Field::Identities)?,
        })
    }

    /// The nonce that the entry's signed request used up. A refused ticket is not used up: it yielded nothing, and an
    /// attacker may have sent it. The ticket stays valid for the request that it was created for.
    pub fn nonce(&self) -> Option<BurntNonce> {
        self.nonce_since(0)
    }

    /// The nonce, if it expires at `since` (Unix seconds) or later. Older ones are not even copied.
    pub(crate) fn nonce_since(&self, since: u64) -> Option<BurntNonce> {
        let expires = self.envelope.get(Field::Expires)?.parse().ok()?;
        let is_refused_ticket =
            self.event == Some(EventName::Refused) && self.envelope.get(Field::Ticket).is_some();
        if expires < since || is_refused_ticket {
            return None;
        }

        let text = |field: Option<&str>| serde_json::from_str(field?).ok();
        Some(BurntNonce {
            keyid: text(self.envelope.get(Field::KeyId))?,
            nonce: text(self.envelope.get(Field::Nonce))?,
            expires,
            ticket: self
                .envelope
                .get(Field::Ticket)
                .and_then(|text| serde_json::from_str(text).ok()),
        })
    }

    /// The entry as a typed event, with `v`, `index` and `time` left out.
    ///
    /// # Errors
    /// When the event comes from a newer version and is unknown to this one.
    pub fn event(&self) -> Result<Event, serde_json::Error> {
        event(self.bytes)
    }

    /// The entry as a JSON object, for display.
    pub fn fields(&self) -> Map<String, Value> {
        serde_json::from_slice(self.bytes).expect("the checker accepts nothing but JSON objects")
    }
}

/// An entry's bytes as a typed event.
pub fn event(bytes: &[u8]) -> Result<Event, serde_json::Error> {
    let mut fields: Map<String, Value> = serde_json::from_slice(bytes)?;
    for own in ["v", "index", "time"] {
        fields.remove(own);
    }
    serde_json::from_value(Value::Object(fields))
}

/// An event serialized as an entry, except for index and time. The appending caller serializes it, to spare the single
/// writer thread.
#[derive(Debug)]
pub(crate) struct Draft {
    text: Vec<u8>,
    /// Where the index goes. The time comes after it.
    index: Range<usize>,
    time: Range<usize>,
    /// Whether `wall` can be appended as the last member. Events about the clock have their own.
    takes_wall: bool,
}

/// An entry would have this many bytes, more than [`MAX_ENTRY_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TooLong(pub(crate) usize);

impl Draft {
    /// Serialises an event, unless a reader would reject the resulting entry.
    pub(crate) fn of(event: &Event) -> Result<Self, NotRepresentable> {
        let text = issuance::write(event).map_or_else(|| write_any(event), Ok)?;

        let mut index = 0..0;
        let mut time = 0..0;
        let mut takes_wall = true;
        canonical::check_and_see(&text, |key, at| match key {
            "index" => index = at,
            "time" => time = at,
            _ => takes_wall &= key < "wall",
        })
        .map_err(|_| NotRepresentable)?;

        Ok(Self {
            text,
            index,
            time,
            takes_wall,
        })
    }

    /// The bytes of the entry with this index and time.
    pub(crate) fn entry(&self, index: u64, time: Timestamp) -> Result<Vec<u8>, TooLong> {
        self.entry_with(index, time, None)
    }

    /// Builds the entry, and adds the true time as `wall` while `time` is frozen.
    pub(crate) fn entry_with(
        &self,
        index: u64,
        time: Timestamp,
        wall: Option<Timestamp>,
    ) -> Result<Vec<u8>, TooLong> {
        let mut bytes = Vec::with_capacity(self.text.len() + 48);
        bytes.extend_from_slice(&self.text[..self.index.start]);
        write!(bytes, "{index}").expect(TO_MEMORY);
        bytes.extend_from_slice(&self.text[self.index.end..self.time.start]);
        write!(bytes, "\"{time}\"").expect(TO_MEMORY);
        bytes.extend_from_slice(&self.text[self.time.end..]);

        if let Some(wall) = wall.filter(|_| self.takes_wall) {
            bytes.pop();
            write!(bytes, ",\"wall\":\"{wall}\"}}").expect(TO_MEMORY);
        }

        match bytes.len() {
            0..=MAX_ENTRY_BYTES => Ok(bytes),
            length => Err(TooLong(length)),
        }
    }
}

/// The entry of any event, with 0 as its index and time.
pub(crate) fn write_any(event: &Event) -> Result<Vec<u8>, NotRepresentable> {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(event) else {
        return Err(NotRepresentable);
    };

    for (name, value) in [("v", VERSION), ("index", 0), ("time", 0)] {
        // Refuse an event that would lose a field of its own.
        if fields.insert(name.to_owned(), value.into()).is_some() {
            return Err(NotRepresentable);
        }
    }

    canonical::write(&fields)
}

const TO_MEMORY: &str = "writing to memory does not fail";

/// The fields that every entry has.
#[derive(Debug, PartialEq, Eq)]
pub struct Head<'a> {
    pub index: u64,
    pub time: Timestamp,
    /// The event's name, or `None` if only a newer version knows the event.
    pub event: Option<EventName>,
    pub envelope: Envelope<'a>,
}

impl<'a> Head<'a> {
    /// The entry whose record starts at `offset` in the journal.
    pub fn at(self, offset: u64) -> Entry<'a> {
        Entry {
            index: self.index,
            offset,
            time: self.time,
            event: self.event,
            bytes: self.envelope.text.as_bytes(),
            envelope: self.envelope,
        }
    }
}

/// A checked entry without its bytes, so that it can go to another thread with the block that holds them.
pub(crate) struct Detached {
    index: u64,
    offset: u64,
    time: Timestamp,
    event: Option<EventName>,
    spans: Spans,
}

impl Detached {
    pub(crate) fn of(entry: &Entry<'_>) -> Self {
        Self {
            index: entry.index,
            offset: entry.offset,
            time: entry.time,
            event: entry.event,
            spans: entry.envelope.spans,
        }
    }

    /// Rebuilds the entry. `bytes` must be the ones that were checked.
    pub(crate) fn with<'a>(&self, bytes: &'a [u8]) -> Entry<'a> {
        const CHECKED: &str = "the entry was checked";
        let envelope = Envelope {
            text: std::str::from_utf8(bytes).expect(CHECKED),
            spans: self.spans,
        };
        let head = Head {
            index: self.index,
            time: self.time,
            event: self.event,
            envelope,
        };
        head.at(self.offset)
    }
}

/// Checks the form of an entry's bytes and reads the fields that every entry has.
pub fn decode(bytes: &[u8]) -> Result<Head<'_>, EntryFault> {
    head(canonical::check(bytes)?)
}

/// Decodes one entry of a sequence. Faster when it has the same shape as a recent one.
pub(crate) fn decode_next<'a>(
    bytes: &'a [u8],
    shapes: &mut Shapes,
) -> Result<Head<'a>, EntryFault> {
    head(shapes.check(bytes)?)
}

fn head(envelope: Envelope<'_>) -> Result<Head<'_>, EntryFault> {
    if envelope.get(Field::Version) != Some("1") {
        return Err(EntryFault::Version);
    }

    let index = envelope
        .get(Field::Index)
        .and_then(|text| text.parse().ok())
        .ok_or(EntryFault::Index)?;
    let time = quoted(envelope.get(Field::Time))
        .and_then(|text| text.parse().ok())
        .ok_or(EntryFault::Time)?;
    let event = quoted(envelope.get(Field::Event))
        .filter(|name| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'-')
        })
        .ok_or(EntryFault::Event)?;

    Ok(Head {
        index,
        time,
        event: EventName::parse(event),
        envelope,
    })
}

fn quoted(text: Option<&str>) -> Option<&str> {
    text?.strip_prefix('"')?.strip_suffix('"')
}

/// Why some bytes are not a valid entry for this version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryFault {
    /// Not canonical JSON.
    #[error(transparent)]
    NotCanonical(#[from] NotCanonical),
    /// `v` is missing or not 1.
    #[error("its version is not 1")]
    Version,
    /// `index` is missing or not a number.
    #[error("it has no index")]
    Index,
    /// `time` is missing or not a timestamp.
    #[error("it has no time in the form 2026-11-20T18:48:00.123Z")]
    Time,
    /// `event` is missing or not a name.
    #[error("it has no event name")]
    Event,
}

/// The top-level fields that the log itself reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Version,
    Index,
    Time,
    Event,
    Generation,
    Registry,
    KeyId,
    Nonce,
    Expires,
    Ticket,
    Wall,
    Customer,
    Chunk,
    Identities,
    From,
    Days,
    Key,
}

impl Field {
    /// Returns `None` for a field that the log does not read.
    pub fn named(key: &str) -> Option<Self> {
        Some(match key {
            "v" => Self::Version,
            "index" => Self::Index,
            "time" => Self::Time,
            "event" => Self::Event,
            "generation" => Self::Generation,
            "registry" => Self::Registry,
            "keyid" => Self::KeyId,
            "nonce" => Self::Nonce,
            "expires" => Self::Expires,
            "ticket" => Self::Ticket,
            "wall" => Self::Wall,
            "customer" => Self::Customer,
            "chunk" => Self::Chunk,
            "identities" => Self::Identities,
            "from" => Self::From,
            "days" => Self::Days,
            "key" => Self::Key,
            _ => return None,
        })
    }
}

/// Start and end of each [`Field`]'s value. A missing field ends at 0.
type Spans = [(u32, u32); 17];

/// An entry's text, with the position of each [`Field`] in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope<'a> {
    text: &'a str,
    spans: Spans,
}

impl<'a> Envelope<'a> {
    pub(crate) fn of(text: &'a str) -> Self {
        let spans = Spans::default();
        Self { text, spans }
    }

    /// The raw JSON text of a field's value.
    pub fn get(&self, field: Field) -> Option<&'a str> {
        let (start, end) = self.spans[field as usize];
        (end > 0).then(|| &self.text[start as usize..end as usize])
    }

    pub(crate) fn set(&mut self, field: Option<Field>, at: Range<usize>) {
        if let (Some(field), Ok(start), Ok(end)) = (field, at.start.try_into(), at.end.try_into()) {
            self.spans[field as usize] = (start, end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_without_its_own_fields_is_refused() {
        let good = br#"{"event":"stop","index":0,"time":"2026-11-20T18:48:00.123Z","v":1}"#;
        assert_eq!(Entry::check(good), Ok(()));
        let said = |text: &str| Entry::check(text.as_bytes()).map_err(|fault| fault.to_string());
        let cases = [
            (
                r#"{"event":"stop","index":0,"time":"2026-11-20T18:48:00.123Z","v":2}"#,
                "its version is not 1",
            ),
            (
                r#"{"event":"stop","time":"2026-11-20T18:48:00.123Z","v":1}"#,
                "it has no index",
            ),
            (
                r#"{"event":"stop","index":-1,"time":"2026-11-20T18:48:00.123Z","v":1}"#,
                "it has no index",
            ),
            (
                r#"{"event":"stop","index":0,"time":"2026-11-20","v":1}"#,
                "it has no time in the form 2026-11-20T18:48:00.123Z",
            ),
            (
                r#"{"event":"Stop","index":0,"time":"2026-11-20T18:48:00.123Z","v":1}"#,
                "it has no event name",
            ),
            (
                "{} ",
                "not canonical JSON at byte 2 of the entry: unexpected data after the object",
            ),
        ];
        for (text, message) in cases {
            assert_eq!(said(text), Err(message.to_owned()), "{text}");
        }
    }
}
