//! A fast path for checking entries. Most have the same fields as an earlier entry and differ only in their values.
//!
//! A shape is the bytes between the values of a fully checked entry. Another entry of that shape is canonical too, if
//! its values are all plain strings or short integers. This check takes a third of the time. Any other entry, such as
//! one with an array or an escape, gets the full check.

use std::ops::Range;

use crate::canonical_json::{self, CanonicalJsonError, unescaped_prefix_len};
use crate::entry::{EntryEnvelope, EntryField};

/// How many shapes are kept: a log has few kinds of entries at a time.
const MAX_SHAPES: usize = 4;

/// An integer with this many digits is below 2^53.
const MAX_DIGITS: usize = 15;

/// The shapes of recently read entries.
#[derive(Debug, Default)]
pub(crate) struct EntryShapeCache {
    /// The most recently matched shape comes first.
    known: Vec<EntryShape>,
}

impl EntryShapeCache {
    /// Returns exactly the same result as [`canonical_json::check`].
    pub(crate) fn check<'a>(
        &mut self,
        bytes: &'a [u8],
    ) -> Result<EntryEnvelope<'a>, CanonicalJsonError> {
        if let Ok(text) = std::str::from_utf8(bytes) {
            for at in 0..self.known.len() {
                if let Some(envelope) = self.known[at].match_entry(text) {
                    self.known[..=at].rotate_right(1);
                    return Ok(envelope);
                }
            }
        }

        let mut fields = Vec::new();
        let envelope = canonical_json::check_and_visit(bytes, |key, at| {
            fields.push((EntryField::from_key(key), at))
        })?;
        if let Some(shape) = EntryShape::from_entry(bytes, &fields) {
            self.known.truncate(MAX_SHAPES - 1);
            self.known.insert(0, shape);
        }
        Ok(envelope)
    }
}

/// What the entries of one kind have in common.
#[derive(Debug)]
struct EntryShape {
    values: Vec<ShapeSlot>,
    /// What follows the last value.
    end: Vec<u8>,
}

/// The position of one value in a shape.
#[derive(Debug)]
struct ShapeSlot {
    /// The bytes between the previous value and this one, including the quotes around strings.
    before: Vec<u8>,
    kind: ShapeSlotKind,
    field: Option<EntryField>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShapeSlotKind {
    Text,
    Integer,
}

impl EntryShape {
    /// The shape of an entry with values at these positions. `None` unless they are all strings or integers.
    fn from_entry(bytes: &[u8], fields: &[(Option<EntryField>, Range<usize>)]) -> Option<Self> {
        let mut values = Vec::with_capacity(fields.len());
        let mut after = 0;
        for (field, at) in fields {
            let (kind, inner) = match bytes[at.start] {
                b'"' => (ShapeSlotKind::Text, at.start + 1..at.end - 1),
                b'0'..=b'9' => (ShapeSlotKind::Integer, at.clone()),
                _ => return None,
            };
            values.push(ShapeSlot {
                before: bytes[after..inner.start].to_vec(),
                kind,
                field: *field,
            });
            after = inner.end;
        }

        let end = bytes[after..].to_vec();
        Some(Self { values, end })
    }

    /// The fields of an entry with this shape. `None` if it has another shape or needs the full check.
    fn match_entry<'a>(&self, text: &'a str) -> Option<EntryEnvelope<'a>> {
        let mut envelope = EntryEnvelope::new(text);
        let bytes = text.as_bytes();
        let mut at = 0;

        for value in &self.values {
            let inner = bytes[at..].strip_prefix(value.before.as_slice())?;
            at += value.before.len();
            let (length, quotes) = match value.kind {
                ShapeSlotKind::Text => (plain_text(inner)?, 1),
                ShapeSlotKind::Integer => (short_integer(inner)?, 0),
            };
            envelope.set(value.field, at - quotes..at + length + quotes);
            at += length;
        }

        (bytes[at..] == self.end).then_some(envelope)
    }
}

/// The length of a string, if its closing quote comes before any other special character.
fn plain_text(bytes: &[u8]) -> Option<usize> {
    let mut length = unescaped_prefix_len(bytes);
    loop {
        match bytes.get(length)? {
            b'"' => return Some(length),
            b'\\' | ..0x20 => return None,
            _ => length += 1,
        }
    }
}

/// The length of an integer of 1 to 15 digits. `None` if it is longer or has a leading zero.
fn short_integer(bytes: &[u8]) -> Option<usize> {
    let digits = bytes.iter().take_while(|byte| byte.is_ascii_digit());
    match (digits.count(), bytes.first()?) {
        (1, _) => Some(1),
        (2.., b'0') => None,
        (length @ 2..=MAX_DIGITS, _) => Some(length),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SHARE: &str =
        r#"{"customer":"acme","event":"client-share","index":7,"time":"t","v":1,"x":"ü"}"#;
    const STOP: &str = r#"{"event":"stop","index":8,"time":"t","v":1}"#;

    #[test]
    fn an_entry_of_a_known_shape_is_read_as_in_full() {
        let mut shapes = EntryShapeCache::default();
        for text in [SHARE, STOP, SHARE, STOP] {
            let found = shapes.check(text.as_bytes()).unwrap();
            assert_eq!(Ok(found), canonical_json::check(text.as_bytes()));
            assert_eq!(found.get(EntryField::Version), Some("1"));
        }
        assert_eq!(shapes.known.len(), 2, "each was learnt once");
    }

    #[test]
    fn what_does_not_fit_a_shape_is_refused_as_ever() {
        let mut shapes = EntryShapeCache::default();
        shapes.check(STOP.as_bytes()).unwrap();
        for (from, to) in [
            (":8", ":08"),
            (":8", ":"),
            (":8", ":-0"),
            (":8", ":9007199254740992"),
            ("stop", "st\u{1}op"),
            ("stop", "st\"op"),
            ("stop", "st\\op"),
            ("}", "} "),
            ("}", ""),
        ] {
            let text = STOP.replacen(from, to, 1);
            let said = canonical_json::check(text.as_bytes()).unwrap_err();
            assert_eq!(shapes.check(text.as_bytes()), Err(said), "{text}");
        }
    }

    proptest! {
        #[test]
        fn whatever_is_changed_the_shapes_say_what_the_full_check_says(
            at in any::<proptest::sample::Index>(),
            byte in any::<u8>(),
            cut in 0_usize..3,
            index in any::<u64>(),
        ) {
            let mut shapes = EntryShapeCache::default();
            for good in [SHARE, STOP] {
                shapes.check(good.as_bytes()).unwrap();
            }
            for good in [SHARE, STOP] {
                let good = good.replace(":7", &format!(":{index}"));
                let mut bytes = good.clone().into_bytes();
                let at = at.index(bytes.len());
                bytes[at] = byte;
                bytes.drain(at..(at + cut).min(good.len()));
                prop_assert_eq!(shapes.check(&bytes), canonical_json::check(&bytes));
            }
        }
    }
}
