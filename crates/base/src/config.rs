//! Parses a configuration in TOML. Refuses unknown keys and suggests the nearest known one.
//!
//! The known keys come from the struct through serde, so there is no second list to maintain.

use serde::de::value::Error as NoValue;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};

use crate::text::parse_toml;

/// A key with one of these in its name takes a secret's hash or its file. People paste the secret itself by mistake.
const SECRET_KEY_WORDS: [&str; 3] = ["secret", "password", "pin_file"];

/// Why a text is not a configuration. The caller words it, and names the file.
#[derive(Debug, PartialEq, Eq)]
pub enum ConfigParseError {
    UnknownKey {
        key: String,
        /// The nearest known key, if it is near enough for a typo.
        suggestion: Option<String>,
        /// All known keys, with commas between them.
        known: String,
    },
    /// Not TOML, a key missing, or a wrong value.
    Invalid(String),
}

impl ConfigParseError {
    fn unknown(key: &str, known: &[&str]) -> Self {
        Self::UnknownKey {
            key: key.to_owned(),
            suggestion: suggest(key, known).map(str::to_owned),
            known: known.join(", "),
        }
    }
}

/// Parses `text` as the struct `T`. A nested struct refuses unknown keys only if it has `deny_unknown_fields`.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, ConfigParseError> {
    let table = parse_toml(text).map_err(ConfigParseError::Invalid)?;
    if let Some(key) = unknown_key::<T>(&table) {
        return Err(ConfigParseError::unknown(key, field_names::<T>()));
    }

    toml::from_str(text).map_err(|error| explain(&error, text, &table))
}

fn explain(error: &toml::de::Error, text: &str, table: &toml::Table) -> ConfigParseError {
    match parse_unknown_name_error(error.message()) {
        Some((value, known)) if is_about_a_value(error, value, table) => {
            let hint =
                suggest(value, &known).map(|suggestion| format!("; did you mean `{suggestion}`?"));
            let message = describe(error, text).replace("unknown variant", "unknown value");
            ConfigParseError::Invalid(message + &hint.unwrap_or_default())
        }
        Some((key, known)) => ConfigParseError::unknown(key, &known),
        // A passphrase that begins with `#` parses as an empty table. The full error would quote it.
        None if table.is_empty() => ConfigParseError::Invalid(error.message().to_owned()),
        None => ConfigParseError::Invalid(describe(error, text)),
    }
}

/// The parser's message, which quotes the wrong line. If that line may hold a secret, only its number and its key.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let start = error.span().map_or(0, |span| span.start);
    let number = text
        .bytes()
        .take(start)
        .filter(|byte| *byte == b'\n')
        .count();
    let line = text.lines().nth(number).unwrap_or_default();

    let mut before_values = line.split('=').rev().skip(1);
    let may_hold_secret =
        before_values.any(|key| SECRET_KEY_WORDS.iter().any(|word| key.contains(word)));
    if !may_hold_secret {
        return error.to_string().trim_end().to_owned();
    }

    // Serde quotes a value too, before it says what it has expected.
    let message = error.message();
    let reason = match message.rfind(", expected ") {
        Some(at) if message.starts_with("invalid ") => &message[at + 2..],
        _ => message,
    };
    let key = line.split('=').next().unwrap_or_default().trim();
    format!("line {}, `{key}`: {reason}", number + 1)
}

/// Serde calls an enum's name a variant, whether it stands as a key or as a value.
fn is_about_a_value(error: &toml::de::Error, name: &str, table: &toml::Table) -> bool {
    fn holds(value: &toml::Value, name: &str) -> bool {
        match value {
            toml::Value::Array(all) => all.iter().any(|one| holds(one, name)),
            toml::Value::Table(all) => all.values().any(|one| holds(one, name)),
            other => other.as_str() == Some(name),
        }
    }

    error.message().starts_with("unknown variant") && table.values().any(|one| holds(one, name))
}

/// The nearest known name, if it is near enough for a typo.
fn suggest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let is_typo = |name: &&str| strsim::levenshtein(typed, name) <= typed.len().max(name.len()) / 2;
    nearest(typed, known).filter(is_typo)
}

/// The first key of `table` that is not a field of `T`.
pub fn unknown_key<T: DeserializeOwned>(table: &toml::Table) -> Option<&str> {
    let known = field_names::<T>();
    table
        .keys()
        .map(String::as_str)
        .find(|key| !known.contains(key))
}

/// The known name that differs least from `typed`, however much that is.
pub fn nearest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    known
        .iter()
        .copied()
        .min_by_key(|&name| (strsim::levenshtein(typed, name), name))
}

/// Extracts an unknown nested key or name, and the expected ones, from serde's error message.
fn parse_unknown_name_error(message: &str) -> Option<(&str, Vec<&str>)> {
    let rest = message
        .strip_prefix("unknown field `")
        .or_else(|| message.strip_prefix("unknown variant `"))?;
    let (key, rest) = rest.split_once('`')?;
    let known: Vec<_> = rest.split('`').skip(1).step_by(2).collect();
    (!known.is_empty()).then_some((key, known))
}

/// The field names of `T`, as reported by its derived `Deserialize`.
pub fn field_names<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &'static [&'static str] = &[];
    // Deserialising fails on purpose: we only want the field names.
    let _ = T::deserialize(FieldNameCollector(&mut names));
    names
}

struct FieldNameCollector<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNameCollector<'_> {
    type Error = NoValue;

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, NoValue> {
        Err(NoValue::custom("only field names are asked for"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        _visitor: V,
    ) -> Result<V::Value, NoValue> {
        *self.0 = fields;
        Err(NoValue::custom("only field names are asked for"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
