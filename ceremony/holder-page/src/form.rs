//! What the holder has entered on one screen.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorum::Timestamp;
use serde::{Deserialize, Deserializer};
use zeroize::Zeroize;

/// The values by their fields' names. An empty field may be missing.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScreenForm {
    /// The time of the holder's machine.
    pub now: Timestamp,
    pub values: BTreeMap<String, FormValue>,
}

/// The value of one field. It may be a passphrase, so it is wiped and cannot be printed.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FormValue {
    Text(String),
    File {
        name: String,
        #[serde(deserialize_with = "from_base64")]
        bytes: Vec<u8>,
    },
}

impl ScreenForm {
    pub(crate) fn text(&self, field: &str) -> &str {
        match self.values.get(field) {
            Some(FormValue::Text(text)) => text,
            _ => "",
        }
    }

    /// When the file in this field was last written, according to the holder's computer.
    pub(crate) fn file_date(&self, field: &str) -> Option<Timestamp> {
        self.text(&format!("{field} modified")).parse().ok()
    }

    /// The name and the contents of the file in this field.
    pub(crate) fn file(&self, field: &str) -> Option<(&str, &[u8])> {
        match self.values.get(field)? {
            FormValue::File { name, bytes } => Some((name, bytes)),
            FormValue::Text(_) => None,
        }
    }
}

impl Drop for FormValue {
    fn drop(&mut self) {
        if let Self::Text(text) = self {
            text.zeroize();
        }
    }
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    let text = String::deserialize(deserializer)?;
    STANDARD.decode(text).map_err(serde::de::Error::custom)
}
