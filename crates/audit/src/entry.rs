//! One entry: an event with its version, index and time, as canonical JSON.

use std::io::Write;
use std::ops::Range;

use serde_json::{Map, Value};

use crate::canonical_json::{self, CanonicalJsonError, UnrepresentableValue};
use crate::entry_shape_cache::EntryShapeCache;
use crate::{AuditEvent, BurntNonce, EventName, Hash, IdentityTag, Timestamp, issuance_entry};

/// The longest entry, in bytes: tiles store the length in 16 bits.
pub const MAX_ENTRY_BYTES: usize = 65_535;

/// The version of the entry schema, field `v`.
pub(crate) const VERSION: u64 = 1;

/// An entry as stored in the journal, with its framing and canonical form checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEntry<'a> {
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
    pub envelope: EntryEnvelope<'a>,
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
    /// The JSON array of the tags that got no permits, or nothing.
    revoked: &'a str,
}

/// In a JSON array, a tag takes 64 digits, two quotes, and a comma or bracket.
const LISTED_TAG_LEN: usize = 67;

impl LoggedPermits<'_> {
    /// How many identities got permits.
    pub fn identities(&self) -> usize {
        self.identities.len() / LISTED_TAG_LEN
    }

    /// The tags of those identities.
    pub fn tags(&self) -> impl Iterator<Item = IdentityTag> {
        let quoted = self.identities.split('"').skip(1).step_by(2);
        quoted.filter_map(|tag| tag.parse().ok())
    }

    /// How many requested identities got no permits, because they are revoked.
    pub fn revoked(&self) -> usize {
        self.revoked.len() / LISTED_TAG_LEN
    }
}

impl<'a> LogEntry<'a> {
    /// Checks that bytes have the form of an entry: canonical JSON with version, index, time and event.
    pub fn check(bytes: &[u8]) -> Result<(), EntryFormatError> {
        decode(bytes).map(|_| ())
    }

    /// The event's name for display, even if this version does not know the event.
    pub fn event_text(&self) -> &'a str {
        unquote(self.envelope.get(EntryField::Event)).expect("the entry was checked")
    }

    /// Whether the entry records one of these events.
    pub fn is_one_of(&self, events: &[EventName]) -> bool {
        self.event.is_some_and(|event| events.contains(&event))
    }

    /// When the entry was really written. This equals [`LogEntry::time`], except while the log's time is frozen after the
    /// clock went back.
    pub fn wall_time(&self) -> Timestamp {
        // In a `clock-fault` entry, `wall` is the rejected reading.
        let wall = unquote(self.envelope.get(EntryField::Wall))
            .filter(|_| self.event != Some(EventName::ClockFault));
        wall.and_then(|text| text.parse().ok()).unwrap_or(self.time)
    }

    /// The registry's generation, on entries that have one.
    pub fn generation(&self) -> Option<u64> {
        self.envelope.get(EntryField::Generation)?.parse().ok()
    }

    /// The registry's root, on entries that record it: either after a change, or as found on disk.
    pub fn registry(&self) -> Option<Hash> {
        serde_json::from_str(self.envelope.get(EntryField::Registry)?).ok()
    }

    /// The customer that the entry is about. Much quicker than [`LogEntry::event`].
    pub fn customer(&self) -> Option<&'a str> {
        unquote(self.envelope.get(EntryField::Customer))
    }

    /// The master key that a customer's entry is about. Much quicker than [`LogEntry::event`].
    pub fn key(&self) -> Option<&'a str> {
        unquote(self.envelope.get(EntryField::Key))
    }

    /// The permits of a `time-permits` entry. Much quicker than [`LogEntry::event`].
    pub fn permits(&self) -> Option<LoggedPermits<'a>> {
        Some(LoggedPermits {
            from: unquote(self.envelope.get(EntryField::From))?,
            days: self.envelope.get(EntryField::Days)?.parse().ok()?,
            identities: self.envelope.get(EntryField::Identities)?,
            revoked: self.envelope.get(EntryField::Revoked).unwrap_or_default(),
        })
    }

    /// The nonce that the entry's signed request used up. A refused ticket is not used up: it yielded nothing, and an
    /// attacker may have sent it. The ticket stays valid for the request that it was created for.
    pub fn nonce(&self) -> Option<BurntNonce> {
        self.nonce_since(0)
    }

    /// The nonce, if it expires at `since` (Unix seconds) or later. Older ones are not even copied.
    pub(crate) fn nonce_since(&self, since: u64) -> Option<BurntNonce> {
        let expires = self.envelope.get(EntryField::Expires)?.parse().ok()?;
        let is_refused_ticket = self.event == Some(EventName::Refused)
            && self.envelope.get(EntryField::Ticket).is_some();
        if expires < since || is_refused_ticket {
            return None;
        }

        let text = |field: Option<&str>| serde_json::from_str(field?).ok();
        Some(BurntNonce {
            keyid: text(self.envelope.get(EntryField::KeyId))?,
            nonce: text(self.envelope.get(EntryField::Nonce))?,
            expires,
            ticket: self
                .envelope
                .get(EntryField::Ticket)
                .and_then(|text| serde_json::from_str(text).ok()),
        })
    }

    /// The entry as a typed event, with `v`, `index` and `time` left out.
    ///
    /// # Errors
    /// When the event comes from a newer version and is unknown to this one.
    pub fn event(&self) -> Result<AuditEvent, serde_json::Error> {
        parse_event(self.bytes)
    }

    /// The entry as a JSON object, for display.
    pub fn fields(&self) -> Map<String, Value> {
        serde_json::from_slice(self.bytes).expect("the checker accepts nothing but JSON objects")
    }
}

/// An entry's bytes as a typed event.
pub fn parse_event(bytes: &[u8]) -> Result<AuditEvent, serde_json::Error> {
    // No event has a field named `v`, `index` or `time`, so these are ignored like any unknown field.
    serde_json::from_slice(bytes)
}

/// An event serialized as an entry, except for index and time. The appending caller serializes it, to spare the single
/// writer thread.
#[derive(Debug)]
pub(crate) struct DraftEntry {
    text: Vec<u8>,
    /// Where the index goes. The time comes after it.
    index: Range<usize>,
    time: Range<usize>,
    /// Whether `wall` can be appended as the last member. Events about the clock have their own.
    takes_wall: bool,
}

/// An entry would have this many bytes, more than [`MAX_ENTRY_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntryTooLong(pub(crate) usize);

impl DraftEntry {
    /// Serialises an event, unless a reader would reject the resulting entry.
    pub(crate) fn from_event(event: &AuditEvent) -> Result<Self, UnrepresentableValue> {
        let text = issuance_entry::write(event).map_or_else(|| write_any(event), Ok)?;

        let mut index = 0..0;
        let mut time = 0..0;
        let mut takes_wall = true;
        canonical_json::check_and_visit(&text, |key, at| match key {
            "index" => index = at,
            "time" => time = at,
            _ => takes_wall &= key < "wall",
        })
        .map_err(|_| UnrepresentableValue)?;

        Ok(Self {
            text,
            index,
            time,
            takes_wall,
        })
    }

    /// The bytes of the entry with this index and time.
    pub(crate) fn encode(&self, index: u64, time: Timestamp) -> Result<Vec<u8>, EntryTooLong> {
        self.encode_with_wall(index, time, None)
    }

    /// Builds the entry, and adds the true time as `wall` while `time` is frozen.
    pub(crate) fn encode_with_wall(
        &self,
        index: u64,
        time: Timestamp,
        wall: Option<Timestamp>,
    ) -> Result<Vec<u8>, EntryTooLong> {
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
            length => Err(EntryTooLong(length)),
        }
    }
}

/// The entry of any event, with 0 as its index and time.
pub(crate) fn write_any(event: &AuditEvent) -> Result<Vec<u8>, UnrepresentableValue> {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(event) else {
        return Err(UnrepresentableValue);
    };

    for (name, value) in [("v", VERSION), ("index", 0), ("time", 0)] {
        // Refuse an event that would lose a field of its own.
        if fields.insert(name.to_owned(), value.into()).is_some() {
            return Err(UnrepresentableValue);
        }
    }

    canonical_json::write(&fields)
}

const TO_MEMORY: &str = "writing to memory does not fail";

/// The fields that every entry has.
#[derive(Debug, PartialEq, Eq)]
pub struct EntryHeader<'a> {
    pub index: u64,
    pub time: Timestamp,
    /// The event's name, or `None` if only a newer version knows the event.
    pub event: Option<EventName>,
    pub envelope: EntryEnvelope<'a>,
}

impl<'a> EntryHeader<'a> {
    /// The entry whose record starts at `offset` in the journal.
    pub fn into_entry(self, offset: u64) -> LogEntry<'a> {
        LogEntry {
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
pub(crate) struct DetachedEntry {
    index: u64,
    offset: u64,
    time: Timestamp,
    event: Option<EventName>,
    spans: FieldSpans,
}

impl DetachedEntry {
    pub(crate) fn from_entry(entry: &LogEntry<'_>) -> Self {
        Self {
            index: entry.index,
            offset: entry.offset,
            time: entry.time,
            event: entry.event,
            spans: entry.envelope.spans,
        }
    }

    /// Rebuilds the entry. `bytes` must be the ones that were checked.
    pub(crate) fn attach<'a>(&self, bytes: &'a [u8]) -> LogEntry<'a> {
        const CHECKED: &str = "the entry was checked";
        let envelope = EntryEnvelope {
            text: std::str::from_utf8(bytes).expect(CHECKED),
            spans: self.spans,
        };
        let head = EntryHeader {
            index: self.index,
            time: self.time,
            event: self.event,
            envelope,
        };
        head.into_entry(self.offset)
    }
}

/// Checks the form of an entry's bytes and reads the fields that every entry has.
pub fn decode(bytes: &[u8]) -> Result<EntryHeader<'_>, EntryFormatError> {
    parse_header(canonical_json::check(bytes)?)
}

/// Decodes one entry of a sequence. Faster when it has the same shape as a recent one.
pub(crate) fn decode_next<'a>(
    bytes: &'a [u8],
    shapes: &mut EntryShapeCache,
) -> Result<EntryHeader<'a>, EntryFormatError> {
    parse_header(shapes.check(bytes)?)
}

fn parse_header(envelope: EntryEnvelope<'_>) -> Result<EntryHeader<'_>, EntryFormatError> {
    if envelope.get(EntryField::Version) != Some("1") {
        return Err(EntryFormatError::Version);
    }

    let index = envelope
        .get(EntryField::Index)
        .and_then(|text| text.parse().ok())
        .ok_or(EntryFormatError::Index)?;
    let time = unquote(envelope.get(EntryField::Time))
        .and_then(|text| text.parse().ok())
        .ok_or(EntryFormatError::Time)?;
    let event = unquote(envelope.get(EntryField::Event))
        .filter(|name| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'-')
        })
        .ok_or(EntryFormatError::Event)?;

    Ok(EntryHeader {
        index,
        time,
        event: EventName::parse(event),
        envelope,
    })
}

fn unquote(text: Option<&str>) -> Option<&str> {
    text?.strip_prefix('"')?.strip_suffix('"')
}

/// Why some bytes are not a valid entry for this version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryFormatError {
    /// Not canonical JSON.
    #[error(transparent)]
    NotCanonical(#[from] CanonicalJsonError),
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
pub enum EntryField {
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
    Revoked,
    From,
    Days,
    Key,
}

impl EntryField {
    /// Returns `None` for a field that the log does not read.
    pub fn from_key(key: &str) -> Option<Self> {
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
            "revoked" => Self::Revoked,
            "from" => Self::From,
            "days" => Self::Days,
            "key" => Self::Key,
            _ => return None,
        })
    }
}

/// Start and end of each [`EntryField`]'s value. A missing field ends at 0.
type FieldSpans = [(u32, u32); 18];

/// An entry's text, with the position of each [`EntryField`] in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryEnvelope<'a> {
    text: &'a str,
    spans: FieldSpans,
}

impl<'a> EntryEnvelope<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        let spans = FieldSpans::default();
        Self { text, spans }
    }

    /// The raw JSON text of a field's value.
    pub fn get(&self, field: EntryField) -> Option<&'a str> {
        let (start, end) = self.spans[field as usize];
        (end > 0).then(|| &self.text[start as usize..end as usize])
    }

    pub(crate) fn set(&mut self, field: Option<EntryField>, at: Range<usize>) {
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
        assert_eq!(LogEntry::check(good), Ok(()));
        let said = |text: &str| LogEntry::check(text.as_bytes()).map_err(|fault| fault.to_string());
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
