//! Parses a request's signature, and applies those rules of the profile that do not depend on the signer's key.

use std::borrow::Cow;

use super::base::{query_component, signature_base, single_field};
use super::structured_fields::{BareItem, CoveredComponent, SignatureInput, parse_bytes_member};
use super::{DTA_AUTHORITY, Nonce, REQUEST_TAG, RequestParts, SKEW_SECONDS, WINDOW_SECONDS};
use crate::keys::SignatureAlgorithm;
use crate::problem::{Problem, ProblemType};

pub(super) const LABEL: &str = "dta";
pub(super) const SIGNATURE_INPUT: &str = "signature-input";
pub(super) const SIGNATURE: &str = "signature";
pub(super) const CONTENT_DIGEST: &str = "content-digest";
pub(super) const CONTENT_TYPE: &str = "content-type";

const COMPONENTS: [&str; 7] = [
    "@method",
    "@authority",
    "@path",
    "@query",
    CONTENT_DIGEST,
    CONTENT_TYPE,
    DTA_AUTHORITY,
];
const PARAMETERS: [&str; 6] = ["created", "expires", "nonce", "keyid", "alg", "tag"];

/// Whether a request has a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyPresence {
    /// No body, or an empty one.
    Absent,
    /// A non-empty body.
    Present,
}

impl BodyPresence {
    pub(super) fn from_body(body: &[u8]) -> BodyPresence {
        if body.is_empty() {
            BodyPresence::Absent
        } else {
            BodyPresence::Present
        }
    }
}

/// The components that a signature over such a request covers.
pub(super) fn required_components(content: BodyPresence) -> impl Iterator<Item = &'static str> {
    let bodyless = content == BodyPresence::Absent;
    COMPONENTS
        .into_iter()
        .filter(move |name| !(bodyless && [CONTENT_DIGEST, CONTENT_TYPE].contains(name)))
}

fn malformed(detail: impl Into<String>) -> Problem {
    Problem::new(ProblemType::Malformed, detail)
}

fn insufficient_coverage(detail: impl Into<String>) -> Problem {
    Problem::new(ProblemType::InsufficientCoverage, detail)
}

/// The parts of a request that can be checked without the key or the time.
pub(super) struct RequestSignature {
    /// The signature base, with the verifier's own name as `@authority`.
    pub(super) base: String,
    pub(super) signature: Vec<u8>,
    pub(super) signature_field: String,
    pub(super) created: u64,
    pub(super) expires: u64,
    pub(super) nonce: Nonce,
    pub(super) keyid: String,
    pub(super) algorithm: SignatureAlgorithm,
    pub(super) dta_authority: String,
    pub(super) body_digest: Option<[u8; 32]>,
}

impl RequestSignature {
    pub(super) fn parse(
        parts: &RequestParts<'_>,
        content: BodyPresence,
        public_authority: &str,
    ) -> Result<RequestSignature, Problem> {
        check_target(parts)?;

        let field = |name| single_field(&parts.headers, name).map_err(malformed);
        let (input_field, signature_field) = match (field(SIGNATURE_INPUT)?, field(SIGNATURE)?) {
            (Some(input), Some(signature)) => (input, signature),
            (None, None) => {
                let detail = "expected `signature-input` and `signature` (RFC 9421, tag dta-v1)";
                return Err(Problem::new(ProblemType::Unsigned, detail));
            }
            (Some(_), None) => return Err(malformed("`signature-input` without `signature`")),
            (None, Some(_)) => return Err(malformed("`signature` without `signature-input`")),
        };

        let input = SignatureInput::parse(input_field)
            .map_err(|error| malformed(format!("`signature-input`: {error}")))?;
        let (label, signature) = parse_bytes_member(signature_field)
            .map_err(|error| malformed(format!("`signature`: {error}")))?;
        if label != input.label {
            let detail = "`signature-input` and `signature` must have the same label";
            return Err(malformed(detail));
        }

        check_coverage(&input.components, content)?;
        let parameters = SignatureParameters::parse(&input.parameters)?;

        let dta_authority = field(DTA_AUTHORITY)?
            .ok_or_else(|| malformed(format!("header field `{DTA_AUTHORITY}` is missing")))?;
        if field("content-encoding")?.is_some() {
            return Err(malformed("`content-encoding` is not supported"));
        }
        let body_digest = match content {
            BodyPresence::Absent => None,
            BodyPresence::Present => {
                Some(check_content(field(CONTENT_TYPE)?, field(CONTENT_DIGEST)?)?)
            }
        };

        Ok(RequestSignature {
            signature,
            signature_field: signature_field.to_owned(),
            created: parameters.created,
            expires: parameters.expires,
            nonce: parameters.nonce,
            keyid: parameters.keyid,
            algorithm: parameters.algorithm,
            dta_authority: dta_authority.to_owned(),
            body_digest,
            base: build_base(&input, parts, public_authority)?,
        })
    }

    pub(super) fn check_time(&self, now: u64) -> Result<(), Problem> {
        if self.created > now.saturating_add(SKEW_SECONDS) {
            let detail = format!(
                "`created` is {}, but it is {now} here: your clock is {} s ahead of the D-TA's",
                self.created,
                self.created - now
            );
            return Err(Problem::new(ProblemType::TooEarly, detail));
        }

        if self.expires.saturating_add(SKEW_SECONDS) < now {
            let detail = format!(
                "`expires` was {}, but it is {now} here: your clock is {} s behind the D-TA's, or the request was held up",
                self.expires,
                now - self.created
            );
            return Err(Problem::new(ProblemType::Expired, detail));
        }
        Ok(())
    }
}

fn build_base(
    input: &SignatureInput<'_>,
    parts: &RequestParts<'_>,
    public_authority: &str,
) -> Result<String, Problem> {
    let query = query_component(parts.query);
    signature_base(input, |component| {
        Some(Cow::from(match &*component.name {
            "@method" => parts.method,
            "@authority" => public_authority,
            "@path" => parts.path,
            "@query" => &query,
            name => single_field(&parts.headers, name).ok()??,
        }))
    })
    .map_err(|missing| malformed(format!("covered component {missing} is not in the request")))
}

/// Refuses a request target that an origin server could read in more than one way.
pub(crate) fn check_target(parts: &RequestParts<'_>) -> Result<(), Problem> {
    let visible = |text: &str| text.bytes().all(|byte| (b'!'..=b'~').contains(&byte));
    let token = |text: &str| text.bytes().all(|byte| byte.is_ascii_uppercase());

    if parts.method.is_empty() || !token(parts.method) {
        return Err(malformed("the method must be upper-case letters"));
    }
    if !parts.path.starts_with('/') || !visible(parts.path) || parts.path.contains(['?', '#']) {
        return Err(malformed(
            "the path must be absolute and contain only visible ASCII",
        ));
    }
    if parts
        .query
        .is_some_and(|query| !visible(query) || query.contains('#'))
    {
        return Err(malformed("the query must contain only visible ASCII"));
    }
    Ok(())
}

fn check_coverage(
    components: &[CoveredComponent<'_>],
    content: BodyPresence,
) -> Result<(), Problem> {
    let demanded = || required_components(content).collect::<Vec<_>>().join(" ");
    for (at, component) in components.iter().enumerate() {
        let shown = || component.serialize();
        if !component.parameters.is_empty() {
            let detail = format!("component {} must have no parameters", shown());
            return Err(insufficient_coverage(detail));
        }
        if components[..at].contains(component) {
            return Err(malformed(format!("component {} is covered twice", shown())));
        }
        if !required_components(content).any(|name| name == component.name) {
            let detail = format!(
                "{} must not be covered, expected exactly {}",
                shown(),
                demanded()
            );
            return Err(insufficient_coverage(detail));
        }
    }

    match required_components(content)
        .find(|name| components.iter().all(|found| found.name != *name))
    {
        None => Ok(()),
        Some(name) => {
            let detail = format!("\"{name}\" is not covered, expected exactly {}", demanded());
            Err(insufficient_coverage(detail))
        }
    }
}

/// Checks the two content fields, and returns the digest that the request claims for its body.
fn check_content(kind: Option<&str>, digest: Option<&str>) -> Result<[u8; 32], Problem> {
    if !kind.is_some_and(crate::api::is_json) {
        let detail = format!("`content-type` must be {}", crate::api::JSON_MEDIA_TYPE);
        return Err(malformed(detail));
    }

    let digest = digest.ok_or_else(|| malformed("header field `content-digest` is missing"))?;
    let (algorithm, bytes) = parse_bytes_member(digest)
        .map_err(|error| malformed(format!("`content-digest`: {error}")))?;
    match <[u8; 32]>::try_from(bytes) {
        Ok(bytes) if algorithm == "sha-256" => Ok(bytes),
        _ => Err(malformed(
            "`content-digest` must be one sha-256 of 32 bytes",
        )),
    }
}

struct SignatureParameters {
    created: u64,
    expires: u64,
    nonce: Nonce,
    keyid: String,
    algorithm: SignatureAlgorithm,
}

impl SignatureParameters {
    fn parse(parameters: &[(&str, BareItem<'_>)]) -> Result<SignatureParameters, Problem> {
        for (at, (name, _)) in parameters.iter().enumerate() {
            if !PARAMETERS.contains(name) {
                return Err(malformed(format!(
                    "signature parameter `{name}` is unknown here"
                )));
            }
            if parameters[..at].iter().any(|(before, _)| before == name) {
                return Err(malformed(format!(
                    "signature parameter `{name}` occurs twice"
                )));
            }
        }

        let find = |wanted: &str| {
            let found = parameters.iter().find(|(name, _)| *name == wanted);
            found.map(|(_, value)| value).ok_or_else(|| {
                let all = PARAMETERS.join(" ");
                insufficient_coverage(format!(
                    "signature parameter `{wanted}` is missing, expected {all}"
                ))
            })
        };
        let text = |wanted: &str| match find(wanted)? {
            BareItem::Text(text) => Ok(&**text),
            BareItem::Integer(_) => Err(malformed(format!("`{wanted}` must be a string"))),
        };
        let seconds = |wanted: &str| {
            match find(wanted)? {
                BareItem::Integer(number) => u64::try_from(*number).ok(),
                BareItem::Text(_) => None,
            }
            .ok_or_else(|| malformed(format!("`{wanted}` must be seconds since 1970")))
        };

        if text("tag")? != REQUEST_TAG {
            return Err(malformed(format!("`tag` must be \"{REQUEST_TAG}\"")));
        }

        let created = seconds("created")?;
        let expires = seconds("expires")?;
        if expires <= created || expires - created > WINDOW_SECONDS {
            let detail = format!("`expires` must be 1 to {WINDOW_SECONDS} seconds after `created`");
            return Err(malformed(detail));
        }

        let nonce = text("nonce")?
            .parse()
            .map_err(|reason| malformed(format!("`nonce`: {reason}")))?;
        let algorithm = SignatureAlgorithm::from_name(text("alg")?)
            .ok_or_else(|| malformed("`alg` must be \"ed25519\" or \"ecdsa-p256-sha256\""))?;

        let keyid = text("keyid")?;
        if keyid.is_empty() || keyid.len() > 64 {
            return Err(malformed("`keyid` must have 1 to 64 characters"));
        }

        Ok(SignatureParameters {
            created,
            expires,
            nonce,
            keyid: keyid.to_owned(),
            algorithm,
        })
    }
}
