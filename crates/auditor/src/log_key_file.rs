//! The log key as a file, for an auditor who needs to find identities in the log.
//!
//! It is one line of canonical JSON, `{"key":"64 hex digits","log":"dta/...","v":1}`. The key cannot decrypt, issue or
//! sign. But anyone who has it can test identities against the log.

use std::fmt;

use serde::Deserialize;
use zeroize::Zeroizing;

use audit::{LogKey, LogOrigin};

/// The maximum file size, in bytes.
pub const MAX_LOG_KEY_FILE_LEN: usize = 1_024;

/// The key of one log's identity tags, with that log's name.
#[derive(Debug)]
pub struct LogKeyFile {
    pub origin: LogOrigin,
    pub key: LogKey,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogKeyJson<'a> {
    /// Borrowed, not copied, so it is wiped in place.
    key: &'a str,
    log: &'a str,
    v: u64,
}

impl LogKeyFile {
    /// The file's content.
    pub fn to_text(&self) -> Zeroizing<String> {
        let mut digits = Zeroizing::new([0; 64]);
        let key = base16ct::lower::encode_str(self.key.to_bytes().as_slice(), digits.as_mut())
            .expect("a log key has 32 bytes");

        // Allocate once: a string that grows leaves copies of the secret behind.
        let mut text = Zeroizing::new(String::with_capacity(MAX_LOG_KEY_FILE_LEN));
        for part in [
            "{\"key\":\"",
            key,
            "\",\"log\":\"",
            self.origin.as_str(),
            "\",\"v\":1}\n",
        ] {
            text.push_str(part);
        }
        text
    }

    /// Reads the file.
    ///
    /// # Errors
    /// When the text does not have exactly this format.
    pub fn parse(text: &str) -> Result<Self, LogKeyFileError> {
        if text.len() > MAX_LOG_KEY_FILE_LEN {
            return Err(LogKeyFileError);
        }

        // The parser's error is dropped, because it could quote the key.
        let fields: LogKeyJson = serde_json::from_str(text).map_err(|_| LogKeyFileError)?;
        let mut key = Zeroizing::new([0; 32]);
        if fields.key.len() != 64
            || base16ct::mixed::decode(fields.key, key.as_mut_slice()).is_err()
        {
            return Err(LogKeyFileError);
        }

        let file = Self {
            origin: fields.log.parse().map_err(|_| LogKeyFileError)?,
            key: LogKey::from_bytes(&key),
        };
        match fields.v == 1 && file.to_text().as_str() == text {
            true => Ok(file),
            false => Err(LogKeyFileError),
        }
    }
}

/// The file is not a log key file. The error quotes none of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogKeyFileError;

impl fmt::Display for LogKeyFileError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .write_str("expected one line {\"key\":\"64 hex digits\",\"log\":\"dta/...\",\"v\":1}")
    }
}

impl std::error::Error for LogKeyFileError {}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> LogKeyFile {
        LogKeyFile {
            origin: LogOrigin::of_authority(&[7; 32]),
            key: LogKey::from_bytes(&[0x5a; 32]),
        }
    }

    #[test]
    fn the_form_is_pinned_and_read_back() {
        let text = file().to_text();
        let pinned = format!(
            "{{\"key\":\"{}\",\"log\":\"dta/{}\",\"v\":1}}\n",
            "5a".repeat(32),
            "07".repeat(32)
        );
        assert_eq!(*text, pinned);
        let read = LogKeyFile::parse(&text).unwrap();
        assert_eq!(*read.key.to_bytes(), [0x5a; 32]);
        assert_eq!(read.origin, file().origin);
    }

    #[test]
    fn every_departure_from_the_form_is_refused_and_the_key_is_not_repeated() {
        let good = file().to_text();
        let long = format!("{}{}", *good, " ".repeat(MAX_LOG_KEY_FILE_LEN));
        for bad in [
            "",
            "{}",
            &long,
            good.trim_end(),
            &good.replace("\"v\":1", "\"v\":2"),
            &good.replace("5a5a", "5A5A"),
            &good.replacen("5a", "", 1),
            &good.replace("dta/", "d ta/"),
            &good.replace("\"v\":1", "\"v\":1,\"w\":1"),
            &good.replace("{\"key", "{ \"key"),
        ] {
            let said = LogKeyFile::parse(bad).unwrap_err().to_string();
            assert!(said.starts_with("expected one line"), "{bad:?}");
            assert!(!said.contains("5a"), "{said}");
        }
        assert!(!format!("{:?}", file()).contains("5a5a"));
    }
}
