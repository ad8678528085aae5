//! How values become columns: integers, text and bytes, and nothing that only SQLite has.

use base::{Hash, Hex};
use rusqlite::types::{Value, ValueRef};

use crate::ids::{DeviceId, Epoch, LetterId, Maker, MasterId, SessionId, UserId};
use crate::records::{State, Terms, Use};
use crate::{Error, Result};

pub(super) trait ToColumn {
    fn to_column(&self) -> Value;
}

pub(super) trait FromColumn: Sized {
    fn from_column(value: ValueRef<'_>) -> Option<Self>;
}

/// The parameters of a statement.
pub(super) type Values<'a> = &'a [&'a dyn ToColumn];

pub(super) fn column<T: FromColumn>(row: &rusqlite::Row<'_>, at: usize) -> Result<T> {
    T::from_column(row.get_ref(at)?).ok_or_else(|| {
        let name = row.as_ref().column_name(at).unwrap_or_default();
        Error::Forged(format!("a value in the column `{name}`"))
    })
}

macro_rules! columns {
    ($($kind:ty),+ : |$own:ident| $to:expr, |$value:ident| $from:expr) => {$(
        impl ToColumn for $kind {
            fn to_column(&self) -> Value {
                let $own = self;
                $to.into()
            }
        }

        impl FromColumn for $kind {
            fn from_column($value: ValueRef<'_>) -> Option<Self> {
                $from
            }
        }
    )+};
}

columns!(i64: |own| *own, |value| value.as_i64().ok());
columns!(u32: |own| *own, |value| value.as_i64().ok()?.try_into().ok());
columns!(bool: |own| *own, |value| Some(value.as_i64().ok()? != 0));
columns!(Vec<u8>: |own| own.clone(), |value| Some(value.as_blob().ok()?.to_vec()));
// A permit.
columns!(Hex<48>: |own| own.0.to_vec(), |value| value.as_blob().ok()?.try_into().ok().map(Hex));
columns!(
    String, Hash, UserId, DeviceId, SessionId, MasterId, LetterId, Epoch, Maker:
    |own| own.to_string(),
    |value| value.as_str().ok()?.parse().ok()
);
columns!(
    State, Use:
    |own| serde_json::json!(own).as_str().map(str::to_owned),
    |value| serde_json::from_value(value.as_str().ok()?.into()).ok()
);
columns!(
    Vec<String>, Terms:
    |own| serde_json::json!(own).to_string(),
    |value| serde_json::from_str(value.as_str().ok()?).ok()
);

impl ToColumn for &str {
    fn to_column(&self) -> Value {
        (*self).to_owned().into()
    }
}

impl ToColumn for Value {
    fn to_column(&self) -> Value {
        self.clone()
    }
}

impl<T: ToColumn> ToColumn for Option<T> {
    fn to_column(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_column)
    }
}

impl<T: FromColumn> FromColumn for Option<T> {
    fn from_column(value: ValueRef<'_>) -> Option<Self> {
        match value {
            ValueRef::Null => Some(None),
            _ => T::from_column(value).map(Some),
        }
    }
}
