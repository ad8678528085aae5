//! Queries and replies of the calls that read the audit log.

use base::Hash;
use base::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::fields::FieldError;
use super::shares::{from_json, to_json};

/// The maximum number of sizes in one request for proofs. It limits how many tiles an unauthenticated caller can make
/// the D-TA read.
pub const MAX_PROOF_SIZES: usize = 4;

/// The query of `GET /v1/log`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProofQuery {
    /// `from`: earlier sizes of the log, from each of which the caller wants a consistency proof.
    pub sizes: Vec<u64>,
}

impl ProofQuery {
    /// Reads the query, without its `?`: nothing, or `from=` and sizes between commas.
    ///
    /// # Errors
    /// [`FieldError`] for anything else.
    pub fn parse(query: Option<&str>) -> Result<Self, FieldError> {
        let Some(query) = query.filter(|query| !query.is_empty()) else {
            return Ok(Self::default());
        };

        let list = query
            .strip_prefix("from=")
            .ok_or_else(|| FieldError::new("query", "expected nothing or from=SIZE,SIZE"))?;

        // Most libraries escape a comma.
        let list = list.replace("%2C", ",").replace("%2c", ",");
        if list.split(',').count() > MAX_PROOF_SIZES {
            let reason = format!("expected at most {MAX_PROOF_SIZES} sizes");
            return Err(FieldError::new("from", reason));
        }

        let sizes = list.split(',').map(|size| parse_number("from", size));
        let sizes = sizes.collect::<Result<_, _>>()?;
        Ok(Self { sizes })
    }

    /// The query, without its `?`. `None` if it names no size.
    pub fn to_text(&self) -> Option<String> {
        let sizes = Vec::from_iter(self.sizes.iter().map(u64::to_string));
        (!sizes.is_empty()).then(|| format!("from={}", sizes.join(",")))
    }
}

/// Body of the reply to `GET /v1/log`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogProofs {
    /// The latest checkpoint, as a signed note.
    pub checkpoint: String,
    /// A proof for each size that the log has reached, unless a tile for it cannot be read.
    pub proofs: Vec<LogProof>,
}

/// Proves that the checkpoint's log begins with a log of this size and root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogProof {
    /// The earlier size.
    pub size: u64,
    /// The root of the first `size` entries, as they are now.
    pub root: Hash,
    /// The consistency proof of RFC 9162, section 2.1.4.
    pub hashes: Vec<Hash>,
}

impl LogProofs {
    /// Parses a body. The node key's signature on the checkpoint authenticates all of it.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

/// The query of `GET /v1/log/entries`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPageQuery {
    /// `from`: the index of the first entry to read.
    pub from: u64,
    /// `to`: the index before which to stop. By default, the size of the latest checkpoint.
    pub to: Option<u64>,
}

impl LogPageQuery {
    /// Reads the query, without its `?`: `from=` and `to=`, each at most once.
    ///
    /// # Errors
    /// [`FieldError`] for anything else.
    pub fn parse(query: Option<&str>) -> Result<Self, FieldError> {
        let mut from = None;
        let mut to = None;
        for pair in query.unwrap_or_default().split_terminator('&') {
            match pair.split_once('=') {
                Some(("from", index)) if from.is_none() => {
                    from = Some(parse_number("from", index)?)
                }
                Some(("to", index)) if to.is_none() => to = Some(parse_number("to", index)?),
                _ => return Err(FieldError::new("query", "expected from=INDEX&to=INDEX")),
            }
        }

        let from = from.unwrap_or(0);
        Ok(Self { from, to })
    }

    /// The query, without its `?`.
    pub fn to_text(&self) -> String {
        let to = self.to.map(|to| format!("&to={to}"));
        format!("from={}{}", self.from, to.unwrap_or_default())
    }
}

/// Body of the reply to `GET /v1/log/entries`: what a range of the log says about the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPage {
    /// The index of the first entry that was not read.
    pub next: u64,
    /// The size of the latest checkpoint. No entry beyond it is read.
    pub size: u64,
    /// Whether the entries before `next` have been archived, so that none was read.
    pub gap: bool,
    /// The time of the last entry that was read, whoever it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// The entries that name the caller as `customer`, except for permits and refusals.
    pub entries: Vec<LoggedEntry>,
    /// The caller's permits and refusals, for each day that has some.
    pub days: Vec<DailyLogCounts>,
}

/// An entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedEntry {
    /// The entry's position in the log, from 0.
    pub index: u64,
    /// When it was written, by the D-TA's clock.
    pub time: Timestamp,
    /// The entry's kind, such as `client-share`.
    pub event: String,
    /// The entry's other fields, which depend on the kind.
    #[serde(flatten)]
    pub fields: Map<String, Value>,
}

/// The numbers of permits and refusals on one day of a [`LogPage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DailyLogCounts {
    /// The day on which the entries were written, in UTC.
    pub day: super::PermitDate,
    /// The permits that were issued.
    pub permits: u64,
    /// The signed requests that were refused with an entry of their own.
    pub refused: u64,
}

impl LogPage {
    /// Reads a body whose response signature has been verified.
    ///
    /// # Errors
    /// [`FieldError`] says what is wrong.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        from_json(body)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

fn parse_number(field: &'static str, text: &str) -> Result<u64, FieldError> {
    let plain = text.parse().ok().filter(|it: &u64| it.to_string() == text);
    plain.ok_or_else(|| FieldError::new(field, "expected a whole number, without leading zeros"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_read_as_it_is_written_and_anything_else_is_named() {
        let sizes = ProofQuery::parse(Some("from=0,7%2C18446744073709551615")).unwrap();
        assert_eq!(sizes.sizes, [0, 7, u64::MAX]);
        assert_eq!(ProofQuery::parse(sizes.to_text().as_deref()), Ok(sizes));
        let page = LogPageQuery::parse(Some("to=9&from=3")).unwrap();
        assert_eq!(page.to_text(), "from=3&to=9");
        for (query, said) in [
            ("from=1,2,3,4,5", "at most 4 sizes"),
            ("from=", "a whole number"),
            ("from=01", "leading zeros"),
            ("from=+1", "a whole number"),
            ("from=18446744073709551616", "a whole number"),
            ("size=1", "from=SIZE"),
        ] {
            let error = ProofQuery::parse(Some(query)).unwrap_err().to_string();
            assert!(error.contains(said), "{query}: {error}");
        }
        for query in ["from=1&from=2", "from=-1", "after=1", "from", "&from=1"] {
            assert!(LogPageQuery::parse(Some(query)).is_err(), "{query}");
        }
    }
}
