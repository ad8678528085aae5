//! One entry: an event with its version, index and time, as canonical JSON.

use std::io::Write;
use std::ops::Range;

use serde_json::{Map, Value};

use crate::canonical::{self, NotCanonical, NotRepresentable};
use crate::shape::Shapes;
use crate::{BurntNonce, Event, Hash, Timestamp};

/// The longest entry, in bytes: tiles store the length in 16 bits.
pub const MAX_ENTRY_BYTES: usize = 65_535;

/// The version of the entry schema, field `v`.
const VERSION: u64 = 1;

/// An entry as stored in the journal, with its framing and canonical form checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// Its position in the log, from 0.
    pub index: u64,
    /// Where its record starts in the journal, in bytes.
    pub offset: u64,
    /// When it was written.
    pub time: Timestamp,
    pub event: &'a str,
    /// The entry's bytes: the leaf of the tree.
    pub bytes: &'a [u8],
    pub(crate) envelope: Envelope<'a>,
}

impl Entry<'_> {
    /// Whether bytes have the form of an entry: canonical JSON with version, index, time and event.
    pub fn check(bytes: &[u8]) -> Result<(), EntryFault> {
        decode(bytes).map(|_| ())
    }

    /// When it was really written. That is [`Entry::time`], except while the log's time stands still after the clock went back.
    pub fn wall(&self) -> Timestamp {
        // There `wall` is the reading that was not believed.
        let wall = quoted(self.envelope.get(Field::Wall)).filter(|_| self.event != "clock-fault");
        wall.and_then(|text| text.parse().ok()).unwrap_or(self.time)
    }

    /// The registry's generation, on entries that have one.
    pub fn generation(&self) -> Option<u64> {
        self.envelope.get(Field::Generation)?.parse().ok()
    }

    /// The registry's root, on entries that name it: after a change, or as it was found.
    pub fn registry(&self) -> Option<Hash> {
        serde_json::from_str(self.envelope.get(Field::Registry)?).ok()
    }

    /// The nonce that the entry's signed request used up. A refused ticket is not used up: it yielded nothing, and a
    /// thief may have sent it. It stays valid for the request it was made for.
    pub fn nonce(&self) -> Option<BurntNonce> {
        if self.event == "refused" && self.envelope.get(Field::Ticket).is_some() {
            return None;
        }
        let text = |field: Option<&str>| serde_json::from_str(field?).ok();
        Some(BurntNonce {
            keyid: text(self.envelope.get(Field::KeyId))?,
            nonce: text(self.envelope.get(Field::Nonce))?,
            expires: self.envelope.get(Field::Expires)?.parse().ok()?,
            ticket: self
                .envelope
                .get(Field::Ticket)
                .and_then(|text| serde_json::from_str(text).ok()),
        })
    }

    /// The entry as a typed event, with `v`, `index` and `time` left out.
    ///
    /// # Errors
    /// When a newer version wrote an event that this one does not know.
    pub fn event(&self) -> Result<Event, serde_json::Error> {
        event(self.bytes)
    }

    /// The entry as a JSON object, for showing it.
    pub fn fields(&self) -> Map<String, Value> {
        serde_json::from_slice(self.bytes).expect("the checker accepts nothing but JSON objects")
    }
}

/// An entry's bytes as a typed event.
pub(crate) fn event(bytes: &[u8]) -> Result<Event, serde_json::Error> {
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
    /// Writes an event, unless a reader would refuse what comes of it.
    pub(crate) fn of(event: &Event) -> Result<Self, NotRepresentable> {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(event) else {
            return Err(NotRepresentable);
        };
        let own = [("v", VERSION), ("index", 0), ("time", 0)];
        for (name, value) in own {
            // An event whose own field would be overwritten must not be written half.
            if fields.insert(name.to_owned(), value.into()).is_some() {
                return Err(NotRepresentable);
            }
        }
        let text = canonical::write(&fields)?;
        let (mut index, mut time) = (0..0, 0..0);
        canonical::check_and_see(&text, |key, at| match key {
            "index" => index = at,
            "time" => time = at,
            _ => {}
        })
        .map_err(|_| NotRepresentable)?;
        let takes_wall = fields.keys().all(|name| name.as_str() < "wall");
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

    /// The same, with the true time beside a `time` that stands still.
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

const TO_MEMORY: &str = "writing to memory does not fail";

/// The fields that every entry has.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Head<'a> {
    pub(crate) index: u64,
    pub(crate) time: Timestamp,
    pub(crate) event: &'a str,
    pub(crate) envelope: Envelope<'a>,
}

/// Checks the form of an entry's bytes and reads the fields that every entry has.
pub(crate) fn decode(bytes: &[u8]) -> Result<Head<'_>, EntryFault> {
    head(canonical::check(bytes)?)
}

/// The same for one of many entries, which mostly look like those before.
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
        event,
        envelope,
    })
}

fn quoted(text: Option<&str>) -> Option<&str> {
    text?.strip_prefix('"')?.strip_suffix('"')
}

/// The bytes of an entry are not what this version writes.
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
    #[error("it has no time such as 2026-11-20T18:48:00.123Z")]
    Time,
    /// `event` is missing or not a name.
    #[error("it has no event name")]
    Event,
}

/// The top-level fields that the log itself reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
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
}

impl Field {
    /// None for a field that the log does not read.
    pub(crate) fn named(key: &str) -> Option<Self> {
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
            _ => return None,
        })
    }
}

/// The raw JSON text of these fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Envelope<'a>([Option<&'a str>; 13]);

impl<'a> Envelope<'a> {
    pub(crate) fn get(&self, field: Field) -> Option<&'a str> {
        self.0[field as usize]
    }

    pub(crate) fn set(&mut self, field: Option<Field>, text: &'a str) {
        if let Some(field) = field {
            self.0[field as usize] = Some(text);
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
                "it has no time such as 2026-11-20T18:48:00.123Z",
            ),
            (
                r#"{"event":"Stop","index":0,"time":"2026-11-20T18:48:00.123Z","v":1}"#,
                "it has no event name",
            ),
            (
                "{} ",
                "not canonical JSON at its byte 2: something follows the object",
            ),
        ];
        for (text, message) in cases {
            assert_eq!(said(text), Err(message.to_owned()), "{text}");
        }
    }
}
