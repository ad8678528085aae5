//! The subset of structured fields (RFC 9651) that the profile needs: a dictionary with exactly one
//! member, whose value is either an inner list of strings with parameters (`Signature-Input`) or a
//! byte sequence (`Signature`, `Content-Digest`).
//!
//! The parser accepts only the canonical serialisation, which is what a conforming serialiser writes. So no two parsers
//! can read the same text differently.

use std::borrow::Cow;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Enough capacity for the profile's components or parameters.
const USUAL_MEMBERS: usize = 8;

/// Why a field cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct StructuredFieldError(pub(super) String);

/// One member of an inner list: the name of a component and whether parameters follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CoveredComponent<'a> {
    /// The name, e.g. `@method`.
    pub(super) name: Cow<'a, str>,
    /// Boolean parameters as written, e.g. `;req`. The parser refuses other kinds.
    pub(super) parameters: &'a str,
}

/// A bare item: the two kinds that signature parameters have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BareItem<'a> {
    /// An integer.
    Integer(i64),
    /// A string, unescaped.
    Text(Cow<'a, str>),
}

/// The one member of a `Signature-Input` field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SignatureInput<'a> {
    /// The label.
    pub(super) label: &'a str,
    /// The covered components, in order.
    pub(super) components: Vec<CoveredComponent<'a>>,
    /// The parameters, in order.
    pub(super) parameters: Vec<(&'a str, BareItem<'a>)>,
}

impl<'a> SignatureInput<'a> {
    /// Reads the value of a `Signature-Input` field.
    pub(super) fn parse(value: &'a str) -> Result<Self, StructuredFieldError> {
        let mut reader = StructuredFieldReader::new(value);
        let label = reader.key()?;
        reader.consume('=')?;
        let components = reader.inner_list()?;

        let mut parameters = Vec::with_capacity(USUAL_MEMBERS);
        while reader.eat(';') {
            let name = reader.key()?;
            reader.consume('=')?;
            parameters.push((name, reader.bare_item()?));
        }
        reader.ensure_end()?;

        Ok(Self {
            label,
            components,
            parameters,
        })
    }

    /// The whole field value: `label=(...);...`.
    pub(super) fn serialize(&self) -> String {
        let mut text = String::with_capacity(320);
        text.extend([self.label, "="]);
        self.push_params(&mut text);
        text
    }

    /// Appends the value of `@signature-params`: the field value without its label.
    pub(super) fn push_params(&self, text: &mut String) {
        text.push('(');
        for (at, component) in self.components.iter().enumerate() {
            if at > 0 {
                text.push(' ');
            }
            component.push(text);
        }
        text.push(')');

        for (name, value) in &self.parameters {
            text.extend([";", name, "="]);
            match value {
                BareItem::Integer(number) => {
                    write!(text, "{number}").expect("a string takes any text")
                }
                BareItem::Text(string) => push_string(text, string),
            }
        }
    }
}

impl<'a> CoveredComponent<'a> {
    /// A component without parameters.
    pub(super) fn plain(name: &'a str) -> Self {
        Self {
            name: name.into(),
            parameters: "",
        }
    }

    /// A component of the request, in a response's signature.
    pub(super) fn from_request(name: &'a str) -> Self {
        Self {
            name: name.into(),
            parameters: ";req",
        }
    }

    /// The component identifier: `"name"` and its parameters.
    pub(super) fn serialize(&self) -> String {
        let mut text = String::new();
        self.push(&mut text);
        text
    }

    pub(super) fn push(&self, text: &mut String) {
        push_string(text, &self.name);
        text.push_str(self.parameters);
    }
}

/// Reads a dictionary whose one member is a byte sequence: its key and the bytes.
pub(super) fn parse_bytes_member(value: &str) -> Result<(&str, Vec<u8>), StructuredFieldError> {
    let mut reader = StructuredFieldReader::new(value);
    let key = reader.key()?;
    reader.consume('=')?;
    reader.consume(':')?;
    let encoded = reader.take_until(':')?;
    reader.ensure_end()?;

    let bytes = STANDARD
        .decode(encoded)
        .map_err(|_| StructuredFieldError("expected padded base64 between colons".into()))?;
    Ok((key, bytes))
}

/// Reads an item that is a byte sequence.
pub(super) fn parse_bytes(value: &str) -> Result<Vec<u8>, StructuredFieldError> {
    let unreadable = || StructuredFieldError("expected padded base64 between colons".into());
    let encoded = value
        .strip_prefix(':')
        .and_then(|rest| rest.strip_suffix(':'));
    let encoded = encoded.ok_or_else(unreadable)?;
    STANDARD.decode(encoded).map_err(|_| unreadable())
}

/// Writes an item that is a byte sequence.
pub(super) fn serialize_bytes(bytes: &[u8]) -> String {
    [":", &STANDARD.encode(bytes), ":"].concat()
}

/// Writes a dictionary whose one member is a byte sequence.
pub(super) fn serialize_bytes_member(key: &str, bytes: &[u8]) -> String {
    [key, "=:", &STANDARD.encode(bytes), ":"].concat()
}

fn push_string(text: &mut String, string: &str) {
    text.push('"');
    match string.bytes().any(needs_escape) {
        true => text.push_str(&string.replace('\\', "\\\\").replace('"', "\\\"")),
        false => text.push_str(string),
    }
    text.push('"');
}

fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\')
}

struct StructuredFieldReader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> StructuredFieldReader<'a> {
    fn new(text: &'a str) -> StructuredFieldReader<'a> {
        StructuredFieldReader { text, at: 0 }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn bump(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.at += next.len_utf8();
        Some(next)
    }

    fn eat(&mut self, wanted: char) -> bool {
        let found = self.peek() == Some(wanted);
        if found {
            self.at += wanted.len_utf8();
        }
        found
    }

    fn consume(&mut self, wanted: char) -> Result<(), StructuredFieldError> {
        if self.eat(wanted) {
            Ok(())
        } else {
            Err(self.unexpected(&format!("`{wanted}`")))
        }
    }

    fn ensure_end(&self) -> Result<(), StructuredFieldError> {
        match self.peek() {
            None => Ok(()),
            Some(',') => Err(StructuredFieldError("expected exactly one member".into())),
            Some(_) => Err(self.unexpected("the end")),
        }
    }

    fn unexpected(&self, wanted: &str) -> StructuredFieldError {
        let found = match self.peek() {
            Some(found) => format!("{found:?}"),
            None => "the end".to_owned(),
        };
        StructuredFieldError(format!(
            "expected {wanted} at position {}, found {found}",
            self.at
        ))
    }

    /// `key`, RFC 9651 section 4.2.3.3.
    fn key(&mut self) -> Result<&'a str, StructuredFieldError> {
        if !self
            .peek()
            .is_some_and(|c| c.is_ascii_lowercase() || c == '*')
        {
            return Err(self.unexpected("a lower-case key"));
        }
        Ok(self.take_while(
            |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'.' | b'*'),
        ))
    }

    /// Consumes ASCII characters while `fits` accepts them.
    fn take_while(&mut self, fits: impl Fn(u8) -> bool) -> &'a str {
        let rest = self.rest();
        let length = rest
            .bytes()
            .take_while(|byte| byte.is_ascii() && fits(*byte))
            .count();
        self.at += length;
        &rest[..length]
    }

    fn inner_list(&mut self) -> Result<Vec<CoveredComponent<'a>>, StructuredFieldError> {
        self.consume('(')?;
        let mut components = Vec::with_capacity(USUAL_MEMBERS);
        while !self.eat(')') {
            if !components.is_empty() {
                self.consume(' ')?;
            }
            let name = self.string()?;

            let start = self.at;
            while self.eat(';') {
                self.key()?;
                if self.peek() == Some('=') {
                    return Err(StructuredFieldError(format!(
                        "component {name:?} has a parameter with a value"
                    )));
                }
            }

            components.push(CoveredComponent {
                name,
                parameters: &self.text[start..self.at],
            });
        }
        Ok(components)
    }

    fn bare_item(&mut self) -> Result<BareItem<'a>, StructuredFieldError> {
        match self.peek() {
            Some('"') => self.string().map(BareItem::Text),
            Some(c) if c == '-' || c.is_ascii_digit() => self.integer().map(BareItem::Integer),
            _ => Err(self.unexpected("a string or an integer")),
        }
    }

    /// At most 15 digits, RFC 9651 section 3.3.1.
    fn integer(&mut self) -> Result<i64, StructuredFieldError> {
        let start = self.at;
        self.eat('-');
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        if !(1..=15).contains(&digits.len()) {
            return Err(StructuredFieldError(format!(
                "expected an integer of 1 to 15 digits at position {start}"
            )));
        }

        let text = &self.text[start..self.at];
        if digits.starts_with('0') && text != "0" {
            return Err(StructuredFieldError(
                "not in canonical form (RFC 9651 section 4.1)".into(),
            ));
        }
        text.parse()
            .map_err(|_| StructuredFieldError(format!("{text} is not an integer")))
    }

    /// Visible ASCII and spaces, with `\"` and `\\` as the only escapes, RFC 9651 section 3.3.3.
    fn string(&mut self) -> Result<Cow<'a, str>, StructuredFieldError> {
        self.consume('"')?;
        let mut text =
            Cow::from(self.take_while(|byte| !byte.is_ascii_control() && !needs_escape(byte)));

        loop {
            match self.bump() {
                Some('"') => return Ok(text),
                Some('\\') => match self.bump() {
                    Some(escaped @ ('"' | '\\')) => text.to_mut().push(escaped),
                    _ => {
                        return Err(StructuredFieldError(
                            "a string with an unknown escape".into(),
                        ));
                    }
                },
                Some(c @ ' '..='~') => text.to_mut().push(c),
                Some(_) => {
                    return Err(StructuredFieldError(
                        "a string with a non-ASCII character".into(),
                    ));
                }
                None => return Err(StructuredFieldError("a string without its end".into())),
            }
        }
    }

    fn take_until(&mut self, stop: char) -> Result<&'a str, StructuredFieldError> {
        let rest = self.rest();
        let length = rest
            .find(stop)
            .ok_or_else(|| self.unexpected(&format!("`{stop}`")))?;
        self.at += length + stop.len_utf8();
        Ok(&rest[..length])
    }
}
