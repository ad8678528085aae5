//! Problems: the closed list of reasons why a D-TA refuses or fails a request, their HTTP statuses, and the RFC 9457
//! document that reports one.
//!
//! [`ProblemType::is_failure`] distinguishes *denied* (the caller must change something) from *failed* (the D-TA cannot
//! serve the request now). A problem never contains secrets. Its details come only from the request and from public
//! configuration.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

pub use crate::problem_type::ProblemType;

/// The media type of a problem document (RFC 9457, section 6.1).
pub const MEDIA_TYPE: &str = "application/problem+json";

/// One occurrence of a problem: the document of RFC 9457, with members `type`, `title`, `status`,
/// `detail` and extension members.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    kind: ProblemType,
    detail: String,
    extensions: Map<String, Value>,
}

impl Problem {
    /// A problem whose `detail` says what was wrong, where, and what was expected.
    pub fn new(kind: ProblemType, detail: impl Into<String>) -> Problem {
        Problem {
            kind,
            detail: detail.into(),
            extensions: Map::new(),
        }
    }

    /// Adds the member `signature_base`: the base that the verifier built, for comparison.
    #[must_use]
    pub fn with_signature_base(self, base: &str) -> Problem {
        self.with("signature_base", Value::from(base))
    }

    /// Adds the member `retry_after`, in seconds; the HTTP layer also sends `Retry-After`.
    #[must_use]
    pub fn with_retry_after(self, seconds: u32) -> Problem {
        self.with("retry_after", Value::from(seconds))
    }

    /// Adds the member `verdict` of a refused quorum share, e.g. `duplicate`.
    #[must_use]
    pub fn with_verdict(self, verdict: &str) -> Problem {
        self.with("verdict", Value::from(verdict))
    }

    /// Adds an extension member. Ignores the names of standard members, which have their own fields.
    #[must_use]
    pub fn with(mut self, name: &str, value: Value) -> Problem {
        if !STANDARD_MEMBERS.contains(&name) {
            self.extensions.insert(name.to_owned(), value);
        }
        self
    }

    /// The problem type.
    pub fn kind(&self) -> ProblemType {
        self.kind
    }

    /// The HTTP status code.
    pub fn status(&self) -> u16 {
        self.kind.status()
    }

    /// The explanation of this occurrence.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// An extension member.
    pub fn extension(&self, name: &str) -> Option<&Value> {
        self.extensions.get(name)
    }

    /// The signature base that the verifier built.
    pub fn signature_base(&self) -> Option<&str> {
        self.extension("signature_base")?.as_str()
    }

    /// How many seconds to wait before retrying.
    pub fn retry_after(&self) -> Option<u32> {
        u32::try_from(self.extension("retry_after")?.as_u64()?).ok()
    }

    /// The verdict on a refused quorum share.
    pub fn verdict(&self) -> Option<&str> {
        self.extension("verdict")?.as_str()
    }

    /// What the user can do about this problem.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(self.kind.remedy())
    }

    /// The document, as canonical JSON.
    pub fn to_json(&self) -> Vec<u8> {
        self.to_value().to_string().into_bytes()
    }

    /// Parses a problem document. `type` must be one of ours, and `status` must match it. `title` is ignored.
    ///
    /// # Errors
    /// [`ProblemParseError`] says which member is missing or wrong.
    pub fn from_json(bytes: &[u8]) -> Result<Problem, ProblemParseError> {
        let value: Value = serde_json::from_slice(bytes)
            .map_err(|e| ProblemParseError(format!("not JSON: {e}")))?;
        Self::from_value(value)
    }

    fn to_value(&self) -> Value {
        let mut members = self.extensions.clone();
        members.insert("type".into(), self.kind.uri().into());
        members.insert("title".into(), self.kind.title().into());
        members.insert("status".into(), self.kind.status().into());
        members.insert("detail".into(), self.detail.clone().into());
        let mut value = Value::Object(members);
        value.sort_all_objects();
        value
    }

    fn from_value(value: Value) -> Result<Problem, ProblemParseError> {
        let Value::Object(mut members) = value else {
            return Err(ProblemParseError("expected a JSON object".into()));
        };

        let Some(Value::String(uri)) = members.remove("type") else {
            return Err(ProblemParseError("member `type` is missing".into()));
        };
        let kind = ProblemType::from_uri(&uri)
            .ok_or_else(|| ProblemParseError(format!("unknown problem type {uri:?}")))?;
        if members.remove("status").and_then(|status| status.as_u64()) != Some(kind.status().into())
        {
            let status = kind.status();
            return Err(ProblemParseError(format!(
                "member `status` must be {status} for {uri}"
            )));
        }

        let Some(Value::String(detail)) = members.remove("detail") else {
            return Err(ProblemParseError("member `detail` is missing".into()));
        };
        members.remove("title");
        Ok(Problem {
            kind,
            detail,
            extensions: members,
        })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.detail)
    }
}

impl std::error::Error for Problem {}

impl Serialize for Problem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_value().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Problem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Problem::from_value(Value::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// The bytes are not a problem document of ours.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a problem document: {0}")]
pub struct ProblemParseError(String);

const STANDARD_MEMBERS: [&str; 4] = ["type", "title", "status", "detail"];

#[cfg(test)]
mod tests;
