//! A strict parser for flat JSON objects. It refuses duplicate and unknown members, and every error names its field.

use std::fmt;
use std::str::FromStr;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::fields::{FieldError, quote};

/// The members of a body. The caller takes them one by one, and [`JsonFields::finish`] refuses any that are left.
#[derive(Debug)]
pub struct JsonFields {
    members: Map<String, Value>,
    known: Vec<&'static str>,
}

impl JsonFields {
    /// Reads one JSON object.
    ///
    /// # Errors
    /// If the bytes are not exactly one JSON object, or a member occurs twice at the top.
    pub fn parse(body: &[u8]) -> Result<JsonFields, FieldError> {
        let DuplicateFreeMap(members) = serde_json::from_slice(body)
            .map_err(|error| FieldError::new("body", format!("expected a JSON object: {error}")))?;
        Ok(JsonFields {
            members,
            known: Vec::new(),
        })
    }

    /// Takes a required string member and parses it with `FromStr`.
    ///
    /// # Errors
    /// If it is missing, is not a string, or does not parse.
    pub fn required<T: FromStr<Err = String>>(
        &mut self,
        name: &'static str,
    ) -> Result<T, FieldError> {
        self.optional(name)?
            .ok_or_else(|| FieldError::new(name, "is missing"))
    }

    /// Takes an optional string member and parses it with `FromStr`.
    ///
    /// # Errors
    /// If it is not a string (even `null`), or does not parse.
    pub fn optional<T: FromStr<Err = String>>(
        &mut self,
        name: &'static str,
    ) -> Result<Option<T>, FieldError> {
        self.take(name)
            .map(|value| parse_text(name, &value))
            .transpose()
    }

    /// Takes a required array of 1 to `max` strings and parses each with `FromStr`.
    ///
    /// # Errors
    /// If it is missing, not an array, empty or too long, or an element is refused.
    pub fn required_list<T: FromStr<Err = String>>(
        &mut self,
        name: &'static str,
        max: usize,
    ) -> Result<Vec<T>, FieldError> {
        let elements = match self.take(name) {
            Some(Value::Array(elements)) => elements,
            Some(other) => return Err(wrong_type_error(name, "an array of strings", &other)),
            None => return Err(FieldError::new(name, "is missing")),
        };
        if elements.is_empty() || elements.len() > max {
            let reason = format!("expected 1 to {max} elements, got {}", elements.len());
            return Err(FieldError::new(name, reason));
        }

        elements
            .iter()
            .enumerate()
            .map(|(at, element)| parse_text(&format!("{name}[{at}]"), element))
            .collect()
    }

    /// Takes a required integer from 1 to `max`.
    ///
    /// # Errors
    /// If it is missing, not an integer, or outside that range.
    pub fn required_count(&mut self, name: &'static str, max: u8) -> Result<u8, FieldError> {
        let value = self
            .take(name)
            .ok_or_else(|| FieldError::new(name, "is missing"))?;
        let expected = format!("an integer from 1 to {max}");
        value
            .as_u64()
            .and_then(|number| u8::try_from(number).ok())
            .filter(|number| (1..=max).contains(number))
            .ok_or_else(|| wrong_type_error(name, &expected, &value))
    }

    /// Takes an optional non-negative integer. Defaults to 0.
    ///
    /// # Errors
    /// If it is not an integer, or does not fit in 32 bits.
    pub fn optional_index(&mut self, name: &'static str) -> Result<u32, FieldError> {
        let Some(value) = self.take(name) else {
            return Ok(0);
        };
        value
            .as_u64()
            .and_then(|number| u32::try_from(number).ok())
            .ok_or_else(|| wrong_type_error(name, "a non-negative integer", &value))
    }

    /// Takes an optional boolean. Defaults to `false`.
    ///
    /// # Errors
    /// If it is anything else.
    pub fn optional_flag(&mut self, name: &'static str) -> Result<bool, FieldError> {
        match self.take(name) {
            None => Ok(false),
            Some(Value::Bool(flag)) => Ok(flag),
            Some(other) => Err(wrong_type_error(name, "true or false", &other)),
        }
    }

    /// Takes a required string with any content.
    ///
    /// # Errors
    /// If it is missing or not a string.
    pub fn required_text(&mut self, name: &'static str) -> Result<String, FieldError> {
        match self.take(name) {
            Some(Value::String(text)) => Ok(text),
            Some(other) => Err(wrong_type_error(name, "a string", &other)),
            None => Err(FieldError::new(name, "is missing")),
        }
    }

    /// Takes a required time, in whole seconds since 1970.
    ///
    /// # Errors
    /// If it is missing or anything else.
    pub fn required_seconds(&mut self, name: &'static str) -> Result<u64, FieldError> {
        let value = self
            .take(name)
            .ok_or_else(|| FieldError::new(name, "is missing"))?;
        value
            .as_u64()
            .ok_or_else(|| wrong_type_error(name, "whole seconds since 1970", &value))
    }

    /// Takes a required nested object.
    ///
    /// # Errors
    /// If it is missing or not an object.
    pub fn required_object(&mut self, name: &'static str) -> Result<JsonFields, FieldError> {
        match self.take(name) {
            Some(Value::Object(members)) => Ok(JsonFields {
                members,
                known: Vec::new(),
            }),
            Some(other) => Err(wrong_type_error(name, "an object", &other)),
            None => Err(FieldError::new(name, "is missing")),
        }
    }

    /// Checks that no members are left.
    ///
    /// # Errors
    /// If an unknown member is left. The message lists the known members.
    pub fn finish(self) -> Result<(), FieldError> {
        match self.members.keys().next() {
            None => Ok(()),
            Some(name) => {
                let reason = format!("is unknown here, expected only {}", self.known.join(", "));
                Err(FieldError::new(
                    name.chars().take(40).collect::<String>(),
                    reason,
                ))
            }
        }
    }

    fn take(&mut self, name: &'static str) -> Option<Value> {
        self.known.push(name);
        self.members.remove(name)
    }
}

fn parse_text<T: FromStr<Err = String>>(name: &str, value: &Value) -> Result<T, FieldError> {
    match value {
        Value::String(text) => text.parse().map_err(|reason| FieldError::new(name, reason)),
        other => Err(wrong_type_error(name, "a string", other)),
    }
}

fn wrong_type_error(name: &str, expected: &str, found: &Value) -> FieldError {
    let found = match found {
        Value::Null => "null".to_owned(),
        Value::Bool(_) => "a boolean".to_owned(),
        Value::Number(number) => format!("the number {number}"),
        Value::String(text) => format!("the string {}", quote(text)),
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
    };
    FieldError::new(name, format!("expected {expected}, got {found}"))
}

/// A JSON object with no duplicate members at any depth. `serde_json` alone would keep the last duplicate.
struct DuplicateFreeMap(Map<String, Value>);

impl<'de> Deserialize<'de> for DuplicateFreeMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MapVisitor;
        impl<'de> Visitor<'de> for MapVisitor {
            type Value = DuplicateFreeMap;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, access: A) -> Result<DuplicateFreeMap, A::Error> {
                unique_members(access).map(DuplicateFreeMap)
            }
        }

        deserializer.deserialize_map(MapVisitor)
    }
}

fn unique_members<'de, A: MapAccess<'de>>(mut access: A) -> Result<Map<String, Value>, A::Error> {
    let mut members = Map::new();
    while let Some((name, DuplicateFreeValue(value))) =
        access.next_entry::<String, DuplicateFreeValue>()?
    {
        if members.contains_key(&name) {
            let shown = quote(&name);
            return Err(A::Error::custom(format!("member {shown} occurs twice")));
        }
        members.insert(name, value);
    }
    Ok(members)
}

/// A JSON value whose objects have no duplicate members.
struct DuplicateFreeValue(Value);

impl<'de> Deserialize<'de> for DuplicateFreeValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl<'de> Visitor<'de> for ValueVisitor {
            type Value = Value;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON value")
            }

            fn visit_unit<E>(self) -> Result<Value, E> {
                Ok(Value::Null)
            }

            fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
                Ok(value.into())
            }

            fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
                Ok(value.into())
            }

            fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
                Ok(value.into())
            }

            fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
                Ok(value.into())
            }

            fn visit_str<E>(self, value: &str) -> Result<Value, E> {
                Ok(value.into())
            }

            fn visit_string<E>(self, value: String) -> Result<Value, E> {
                Ok(value.into())
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
                let mut elements = Vec::new();
                while let Some(DuplicateFreeValue(element)) = access.next_element()? {
                    elements.push(element);
                }
                Ok(elements.into())
            }

            fn visit_map<A: MapAccess<'de>>(self, access: A) -> Result<Value, A::Error> {
                unique_members(access).map(Value::Object)
            }
        }

        deserializer
            .deserialize_any(ValueVisitor)
            .map(DuplicateFreeValue)
    }
}
