//! Requests and replies of the calls about revoked identities.

use serde::{Deserialize, Serialize};

use super::authority::KeyRole;
use super::fields::{FieldError, IdentityHex, PermitDate};
use super::shares::{from_json, to_json};
use super::strict_json::JsonFields;

/// The maximum number of revocations on one page.
pub const MAX_REVOCATIONS: usize = 1000;

/// Body of `POST /v1/revocations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RevokeRequest {
    /// SHA-256 of the `mpin_id`.
    pub identity: IdentityHex,
    /// The first day without permits. Permits already issued stay valid. Defaults to today.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<PermitDate>,
}

impl RevokeRequest {
    /// Parses a body strictly.
    ///
    /// # Errors
    /// [`FieldError`] names the field and what was expected.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let mut fields = JsonFields::parse(body)?;
        let request = Self {
            identity: fields.required("identity")?,
            from: fields.optional("from")?,
        };
        fields.finish()?;
        Ok(request)
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

/// Body of `POST /v1/revocations/lift`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LiftRevocationRequest {
    /// SHA-256 of the `mpin_id`.
    pub identity: IdentityHex,
}

impl LiftRevocationRequest {
    /// Parses a body strictly.
    ///
    /// # Errors
    /// [`FieldError`] names the field and what was expected.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let mut fields = JsonFields::parse(body)?;
        let identity = fields.required("identity")?;
        fields.finish()?;
        Ok(Self { identity })
    }

    /// The body, as JSON.
    pub fn to_json(&self) -> Vec<u8> {
        to_json(self)
    }
}

/// A revocation: an element of a list, and the body of the reply to [`RevokeRequest`] and [`LiftRevocationRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationInfo {
    /// The device's identity.
    pub identity: IdentityHex,
    /// The first day without permits. It is always later than the last permit that the D-TA may have issued.
    pub effective_from: PermitDate,
    /// When it was revoked, seconds since 1970.
    pub revoked_at: u64,
    /// The roles whose keys can still obtain permits: `enrol`, while the D-TA serves a master key of suite MILAGRO.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_enforced_against: Vec<KeyRole>,
}

impl RevocationInfo {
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

/// The query of `GET /v1/revocations`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RevocationQuery {
    /// `after`: list only identities after this one, in numeric order.
    pub after: Option<IdentityHex>,
}

impl RevocationQuery {
    /// Reads the query, without its `?`: nothing, or `after=` and 64 hex digits.
    ///
    /// # Errors
    /// [`FieldError`] for anything else.
    pub fn parse(query: Option<&str>) -> Result<Self, FieldError> {
        let Some(query) = query.filter(|query| !query.is_empty()) else {
            return Ok(Self::default());
        };

        let after = query
            .strip_prefix("after=")
            .ok_or_else(|| FieldError::new("query", "expected nothing or after=IDENTITY"))?;
        let after = after
            .parse()
            .map_err(|reason: String| FieldError::new("after", reason))?;
        Ok(Self { after: Some(after) })
    }

    /// The query, without its `?`. `None` for the first page.
    pub fn to_text(&self) -> Option<String> {
        self.after.map(|identity| format!("after={identity}"))
    }
}

/// Body of the reply to `GET /v1/revocations`: a page of the customer's revocations, sorted by identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationList {
    /// At most [`MAX_REVOCATIONS`].
    pub revocations: Vec<RevocationInfo>,
    /// The number of revocations on all pages together.
    pub total: u64,
    /// The number of additional revocations that the D-TA recovered from its log, which holds no identities. See
    /// `docs/specification/api.md`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unnamed: u64,
    /// The `after` value for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<IdentityHex>,
}

impl RevocationList {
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

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDENTITY: &str = "abababababababababababababababababababababababababababababababab";

    #[test]
    fn requests_are_read_strictly_and_errors_name_the_field() {
        let body = format!(r#"{{"identity":"{IDENTITY}","from":"2026-11-24"}}"#);
        let request = RevokeRequest::parse(body.as_bytes()).unwrap();
        assert_eq!(request.to_json(), body.as_bytes());
        let message = |body: &str| {
            RevokeRequest::parse(body.as_bytes())
                .unwrap_err()
                .to_string()
        };
        assert_eq!(message("{}"), "field `identity`: is missing");
        let body = format!(r#"{{"identity":"{IDENTITY}","from":"tomorrow"}}"#);
        assert!(message(&body).starts_with("field `from`: expected a date YYYY-MM-DD"));
        let body = format!(r#"{{"identity":"{IDENTITY}","until":"2026-11-24"}}"#);
        assert!(message(&body).starts_with("field `until`: is unknown here"));
        let lift = LiftRevocationRequest::parse(body.as_bytes()).unwrap_err();
        let expected = "field `until`: is unknown here, expected only identity";
        assert_eq!(lift.to_string(), expected);
    }

    #[test]
    fn a_query_is_nothing_or_where_the_next_page_begins() {
        let none = RevocationQuery::default();
        assert_eq!(RevocationQuery::parse(None).unwrap(), none);
        assert_eq!(RevocationQuery::parse(Some("")).unwrap(), none);
        let text = format!("after={IDENTITY}");
        let query = RevocationQuery::parse(Some(&text)).unwrap();
        assert_eq!(query.to_text().unwrap(), text);
        for bad in ["after", "after=", "after=zz", "limit=3", "after=%61b"] {
            assert!(RevocationQuery::parse(Some(bad)).is_err(), "{bad}");
        }
        let twice = format!("after={IDENTITY}&after={IDENTITY}");
        assert!(RevocationQuery::parse(Some(&twice)).is_err());
    }
}
