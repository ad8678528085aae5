//! Signing and verifying requests.

use std::borrow::Cow;

use super::base::{query_component, signature_base, single_field};
use super::request_profile::{
    BodyPresence, CONTENT_DIGEST, CONTENT_TYPE, LABEL, RequestSignature, SIGNATURE,
    SIGNATURE_INPUT, required_components,
};
use super::structured_fields::{
    BareItem, CoveredComponent, SignatureInput, serialize_bytes_member,
};
use super::{
    DTA_AUTHORITY, Nonce, REQUEST_TAG, RequestParts, WINDOW_SECONDS, content_digest, sha256,
};
use crate::keys::{KeyError, SignatureAlgorithm, SigningKey, VerifyingKey};
use crate::problem::{Problem, ProblemType};

/// Values that the verifier knows itself and never takes from a request.
#[derive(Clone, Copy, Debug)]
pub struct VerificationContext<'a> {
    /// The D-TA's name, as clients write it in their URL: host in lower case, and the port unless
    /// it is 443. Configuration key `public_authority`.
    pub public_authority: &'a str,
    /// The D-TA's authority id: 64 lower-case hex digits.
    pub authority_id_hex: &'a str,
    /// The D-TA's clock: seconds since 1970.
    pub now_unix: u64,
}

/// A request with a valid signature. Its nonce is not burnt yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedRequest {
    /// The key that signed.
    pub keyid: String,
    /// The signing key's algorithm.
    pub algorithm: SignatureAlgorithm,
    /// The nonce. The caller must burn it under this `keyid`.
    pub nonce: Nonce,
    /// When it was signed: seconds since 1970.
    pub created: u64,
    /// When the signature expires, in seconds since 1970.
    pub expires: u64,
    /// The value of the `Signature` field, which the response's signature covers.
    pub signature_field: String,
    /// The signature base, which the `info` of a sealed reply covers.
    pub signature_base: String,
}

/// Verifies a signed request.
///
/// Refusals come in this order, each as its own problem type: no signature (`unsigned`), shape
/// (`malformed`, `insufficient-coverage`), `wrong-authority`, `unknown-key`, algorithm
/// (`bad-signature`), time (`too-early`, `expired`), digest of the body and signature
/// (`bad-signature`, with the signature base).
///
/// # Errors
/// A [`Problem`] whose detail says what was expected. It reveals nothing that the caller did not send.
pub fn verify_request(
    parts: &RequestParts<'_>,
    body: &[u8],
    expected: &VerificationContext<'_>,
    key: impl FnOnce(&str) -> Option<VerifyingKey>,
) -> Result<VerifiedRequest, Problem> {
    let request = UnverifiedRequest::parse(parts, BodyPresence::from_body(body), expected, key)?;
    request.signature.check_time(expected.now_unix)?;
    request.check_digest(body)?;
    request.check_signature()?;
    Ok(request.into_verified())
}

/// Verifies a signed request before its body arrives. The signature covers the body's digest. So a caller without a key
/// cannot make the verifier wait for a body and buffer it.
///
/// Refusals come in the same order as in [`verify_request`], except that [`VerifiedRequestHead::check_body`] checks the
/// digest.
///
/// # Errors
/// As [`verify_request`].
pub fn verify_head(
    parts: &RequestParts<'_>,
    content: BodyPresence,
    expected: &VerificationContext<'_>,
    key: impl FnOnce(&str) -> Option<VerifyingKey>,
) -> Result<VerifiedRequestHead, Problem> {
    let request = UnverifiedRequest::parse(parts, content, expected, key)?;
    request.signature.check_time(expected.now_unix)?;
    request.check_signature()?;
    Ok(VerifiedRequestHead(request))
}

/// Key id and `created` of a validly signed request, even outside its time window. This shows the signer's clock and
/// grants nothing.
pub fn verify_signing_time(
    parts: &RequestParts<'_>,
    content: BodyPresence,
    expected: &VerificationContext<'_>,
    key: impl FnOnce(&str) -> Option<VerifyingKey>,
) -> Option<(String, u64)> {
    let request = UnverifiedRequest::parse(parts, content, expected, key).ok()?;
    request.check_signature().ok()?;
    Some((request.signature.keyid, request.signature.created))
}

/// A request with a valid signature, whose body has not arrived yet.
pub struct VerifiedRequestHead(UnverifiedRequest);

impl VerifiedRequestHead {
    /// When the request was signed, in seconds since 1970.
    pub fn created(&self) -> u64 {
        self.0.signature.created
    }

    /// The id of the key that signed.
    pub fn keyid(&self) -> String {
        self.0.signature.keyid.clone()
    }

    /// Checks the received body against the signed digest.
    ///
    /// # Errors
    /// `bad-signature`, with the signature base.
    pub fn check_body(&self, body: &[u8]) -> Result<(), Problem> {
        self.0.check_digest(body)
    }
}

/// A well-formed request for this verifier, naming a known key. Its time, digest and signature are not checked yet.
struct UnverifiedRequest {
    signature: RequestSignature,
    key: VerifyingKey,
}

impl UnverifiedRequest {
    fn parse(
        parts: &RequestParts<'_>,
        content: BodyPresence,
        expected: &VerificationContext<'_>,
        key: impl FnOnce(&str) -> Option<VerifyingKey>,
    ) -> Result<UnverifiedRequest, Problem> {
        let signature = RequestSignature::parse(parts, content, expected.public_authority)?;
        if signature.dta_authority != expected.authority_id_hex {
            let detail = format!("`{DTA_AUTHORITY}` must be {}", expected.authority_id_hex);
            return Err(Problem::new(ProblemType::WrongAuthority, detail));
        }

        let key = key(&signature.keyid).ok_or_else(|| {
            let detail = format!("no signing key {:?} is registered here", signature.keyid);
            Problem::new(ProblemType::UnknownKey, detail)
        })?;

        let request = UnverifiedRequest { signature, key };
        if request.key.algorithm() != request.signature.algorithm {
            let detail = format!(
                "`alg` must be \"{}\", that of this key",
                request.key.algorithm()
            );
            return Err(request.bad_signature(&detail));
        }

        Ok(request)
    }

    fn check_digest(&self, body: &[u8]) -> Result<(), Problem> {
        let digest_matches = match self.signature.body_digest {
            Some(digest) => digest == sha256(body),
            None => body.is_empty(),
        };
        if digest_matches {
            return Ok(());
        }
        Err(self.bad_signature("`content-digest` is not the SHA-256 of the body that arrived"))
    }

    fn check_signature(&self) -> Result<(), Problem> {
        self.key
            .verify(self.signature.base.as_bytes(), &self.signature.signature)
            .map_err(|_| {
                self.bad_signature("the signature does not fit the key and the signature base")
            })
    }

    fn bad_signature(&self, detail: &str) -> Problem {
        Problem::new(ProblemType::BadSignature, detail).with_signature_base(&self.signature.base)
    }

    fn into_verified(self) -> VerifiedRequest {
        let signature = self.signature;
        VerifiedRequest {
            keyid: signature.keyid,
            algorithm: signature.algorithm,
            nonce: signature.nonce,
            created: signature.created,
            expires: signature.expires,
            signature_field: signature.signature_field,
            signature_base: signature.base,
        }
    }
}

/// The `keyid` that a request claims, even if the request is otherwise malformed. Used to count refusals.
pub fn request_keyid(parts: &RequestParts<'_>) -> Option<String> {
    let value = single_field(&parts.headers, SIGNATURE_INPUT).ok()??;
    let input = SignatureInput::parse(value).ok()?;
    input
        .parameters
        .into_iter()
        .find_map(|(name, value)| match value {
            BareItem::Text(keyid) if name == "keyid" => Some(keyid.into_owned()),
            _ => None,
        })
}

/// The unverified key id of a request, or `None` if it has no readable one.
///
/// Use it only to choose the queue in which the request waits for its signature check.
pub fn claimed_keyid(parts: &RequestParts<'_>) -> Option<String> {
    let field = single_field(&parts.headers, SIGNATURE_INPUT).ok()??;
    // A text search is enough, because the verifier parses the field later. In a request that it accepts, this text
    // cannot occur anywhere else.
    let (_, rest) = field.split_once(";keyid=\"")?;
    Some(rest.split_once('"')?.0.to_owned())
}

/// A request before it is signed.
#[derive(Clone, Copy, Debug)]
pub struct RequestToSign<'a> {
    /// The method.
    pub method: &'a str,
    /// The absolute path.
    pub path: &'a str,
    /// The query without its `?`.
    pub query: Option<&'a str>,
    /// The JSON body, or empty if there is none.
    pub body: &'a [u8],
    /// The D-TA's public name, see [`VerificationContext::public_authority`].
    pub public_authority: &'a str,
    /// The D-TA's authority id: 64 lower-case hex digits.
    pub authority_id_hex: &'a str,
}

/// Time and nonce of a signature.
#[derive(Clone, Debug)]
pub struct SignatureStamp {
    /// Now: seconds since 1970.
    pub created: u64,
    /// The expiry time, at most [`WINDOW_SECONDS`] later.
    pub expires: u64,
    /// A nonce that was never used with this key.
    pub nonce: Nonce,
}

impl SignatureStamp {
    /// A stamp valid from now for the whole window, with a nonce made from the caller's 16 random bytes.
    pub fn new(now_unix: u64, random: [u8; 16]) -> SignatureStamp {
        SignatureStamp {
            created: now_unix,
            expires: now_unix + WINDOW_SECONDS,
            nonce: Nonce::from_random(random),
        }
    }
}

/// A signed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedRequest {
    /// The header fields to send with it, names in lower case.
    pub fields: Vec<(&'static str, String)>,
    /// The signature base, to which a sealed reply is bound.
    pub signature_base: String,
}

/// Signs a request. If it has a body, also adds the fields `content-type` and `content-digest`.
///
/// # Errors
/// [`KeyError::Library`] if signing fails.
pub fn sign_request(
    request: &RequestToSign<'_>,
    stamp: &SignatureStamp,
    key: &SigningKey,
) -> Result<SignedRequest, KeyError> {
    let mut headers = vec![(DTA_AUTHORITY, request.authority_id_hex.to_owned())];
    if !request.body.is_empty() {
        headers.push((CONTENT_TYPE, crate::api::JSON_MEDIA_TYPE.to_owned()));
        headers.push((CONTENT_DIGEST, content_digest(request.body)));
    }

    let number = |seconds: u64| BareItem::Integer(i64::try_from(seconds).unwrap_or(i64::MAX));
    let text = |value| BareItem::Text(Cow::Borrowed(value));
    let input = SignatureInput {
        label: LABEL,
        components: required_components(BodyPresence::from_body(request.body))
            .map(CoveredComponent::plain)
            .collect(),
        parameters: vec![
            ("created", number(stamp.created)),
            ("expires", number(stamp.expires)),
            ("nonce", text(stamp.nonce.as_str())),
            ("keyid", text(key.keyid())),
            ("alg", text(key.verifying_key().algorithm().as_str())),
            ("tag", text(REQUEST_TAG)),
        ],
    };

    let query = query_component(request.query);
    let base = signature_base(&input, |component| {
        Some(Cow::from(match &*component.name {
            "@method" => request.method,
            "@authority" => request.public_authority,
            "@path" => request.path,
            "@query" => &query,
            name => &headers.iter().find(|(found, _)| *found == name)?.1,
        }))
    })
    .expect("every component of the profile has a value here");

    let signature = key.sign(base.as_bytes())?;
    headers.push((SIGNATURE_INPUT, input.serialize()));
    headers.push((SIGNATURE, serialize_bytes_member(LABEL, &signature)));
    Ok(SignedRequest {
        fields: headers,
        signature_base: base,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claimed(headers: &[(&str, &str)]) -> Option<String> {
        let headers = headers.iter();
        claimed_keyid(&RequestParts {
            method: "POST",
            path: "/",
            query: None,
            headers: headers
                .map(|(name, value)| (*name, value.as_bytes()))
                .collect(),
        })
    }

    #[test]
    fn the_key_id_is_read_from_a_request_that_proves_nothing() {
        let input = r#"dta=("@method");created=1;keyid="acme-1""#;
        assert_eq!(claimed(&[("signature-input", input)]).unwrap(), "acme-1");
    }

    #[test]
    fn a_request_that_names_no_key_or_two_is_unauthenticated() {
        let input = r#"dta=("@method");keyid="acme-1""#;
        assert_eq!(claimed(&[]), None);
        for unreadable in [
            "",
            "dta",
            r#"dta=("@method")"#,
            r#"dta=("@method");keyid=7"#,
        ] {
            assert_eq!(
                claimed(&[("signature-input", unreadable)]),
                None,
                "{unreadable}"
            );
        }
        let twice = [("signature-input", input), ("signature-input", input)];
        assert_eq!(claimed(&twice), None);
    }
}
