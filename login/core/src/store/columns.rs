//! How values become columns: integers, text and bytes, and nothing that only one database has.

use base::{Hash, Hex};
use serde::Deserialize;
use serde::de::value::StrDeserializer;
use sql::SqlValue;

use crate::ids::{DeviceId, InvitedBy, MasterId, OutboxEmailId, PageEpoch, SessionId, UserId};
use crate::records::{AuthorizationParams, CodePurpose, DeviceState, ImportStep};
use crate::{Error, Result};

pub(super) trait ToColumn {
    fn to_column(&self) -> SqlValue;
}

pub(super) trait FromColumn: Sized {
    fn from_column(value: &SqlValue) -> Option<Self>;
}

/// The parameters of a statement.
pub(super) type SqlParams<'a> = &'a [&'a dyn ToColumn];

pub(super) fn to_columns(values: SqlParams<'_>) -> Vec<SqlValue> {
    values.iter().map(|value| value.to_column()).collect()
}

pub(super) fn column<T: FromColumn>(row: &[SqlValue], at: usize) -> Result<T> {
    let value = row.get(at).and_then(T::from_column);
    value.ok_or_else(|| Error::Forged("a value in one of its tables".to_owned()))
}

macro_rules! columns {
    ($($kind:ty),+ as $stored:ident: |$own:ident| $to:expr, |$value:ident| $from:expr) => {$(
        impl ToColumn for $kind {
            fn to_column(&self) -> SqlValue {
                let $own = self;
                SqlValue::$stored($to)
            }
        }

        impl FromColumn for $kind {
            fn from_column(value: &SqlValue) -> Option<Self> {
                match value {
                    SqlValue::$stored($value) => $from,
                    _ => None,
                }
            }
        }
    )+};
}

columns!(i64 as Integer: |own| *own, |number| Some(*number));
columns!(u32 as Integer: |own| (*own).into(), |number| (*number).try_into().ok());
columns!(bool as Integer: |own| (*own).into(), |number| Some(*number != 0));
columns!(Vec<u8> as Bytes: |own| own.clone(), |bytes| Some(bytes.clone()));
// A permit.
columns!(Hex<48> as Bytes: |own| own.0.to_vec(), |bytes| bytes[..].try_into().ok().map(Hex));
columns!(
    String, Hash, UserId, DeviceId, SessionId, MasterId, OutboxEmailId, PageEpoch as Text:
    |own| own.to_string(),
    |text| text.parse().ok()
);
columns!(InvitedBy as Text: |own| own.to_stored(), |text| text.parse().ok());
columns!(
    DeviceState, CodePurpose as Text:
    |own| serde_json::json!(own).as_str().unwrap_or_default().to_owned(),
    |text| Self::deserialize(StrDeserializer::<serde_json::Error>::new(text)).ok()
);
columns!(
    Vec<String>, Vec<ImportStep>, AuthorizationParams as Text:
    |own| serde_json::json!(own).to_string(),
    |text| serde_json::from_str(text).ok()
);

impl ToColumn for &str {
    fn to_column(&self) -> SqlValue {
        SqlValue::Text((*self).to_owned())
    }
}

impl ToColumn for SqlValue {
    fn to_column(&self) -> SqlValue {
        self.clone()
    }
}

impl FromColumn for SqlValue {
    fn from_column(value: &SqlValue) -> Option<Self> {
        Some(value.clone())
    }
}

impl<T: ToColumn> ToColumn for Option<T> {
    fn to_column(&self) -> SqlValue {
        self.as_ref().map_or(SqlValue::Null, T::to_column)
    }
}

impl<T: FromColumn> FromColumn for Option<T> {
    fn from_column(value: &SqlValue) -> Option<Self> {
        match value {
            SqlValue::Null => Some(None),
            _ => T::from_column(value).map(Some),
        }
    }
}
