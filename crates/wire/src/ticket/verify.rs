//! Reading and verifying a ticket.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::{
    ConfirmationClaim, MAX_LIFETIME_SECONDS, SCHEME, TYPE, Thumbprint, Ticket, TicketDigest,
    TicketGrant, TicketOperation, jose_name,
};
use crate::api::{
    AuthorityIdHex, FieldError, IdentityHex, JSON_MEDIA_TYPE, JsonFields, RecipientHex,
};
use crate::keys::SignatureAlgorithm;
use crate::keys::VerifyingKey;
use crate::problem::{Problem, ProblemType};
use crate::signature::{
    RequestParts, SKEW_SECONDS, VerificationContext, check_target, single_field,
};

/// The maximum length of a customer's name, in characters.
const MAX_ISSUER_LEN: usize = 64;

/// A ticket with a valid signature. Its id is not burnt yet, and the request body is not checked yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedTicket {
    /// The key that signed it.
    pub keyid: String,
    /// The ticket's claims.
    pub ticket: Ticket,
    text: String,
}

impl VerifiedTicket {
    /// The digest of this ticket and the request body.
    pub fn digest(&self, body: &[u8]) -> TicketDigest {
        TicketDigest::of(&self.text, body)
    }

    /// Checks that the ticket allows what the body asks for.
    ///
    /// # Errors
    /// `recipient-required` if there is no recipient. `not-permitted` if the operation, identity or recipient differs
    /// from the ticket's, or a day is too late.
    pub fn check(
        &self,
        asked: TicketGrant,
        identities: &[IdentityHex],
        recipient: Option<&RecipientHex>,
    ) -> Result<(), Problem> {
        let denied = |detail: String| Err(Problem::new(ProblemType::NotPermitted, detail));
        match (self.ticket.grant, asked) {
            (TicketGrant::ClientShare, TicketGrant::ClientShare) => {}
            (TicketGrant::TimePermit { last }, TicketGrant::TimePermit { last: asked })
                if asked <= last => {}
            (TicketGrant::TimePermit { last }, TicketGrant::TimePermit { .. }) => {
                return denied(format!("the ticket is for permits until {last}"));
            }
            (grant, _) => return denied(format!("the ticket is for {}", grant.operation())),
        }

        if identities != [self.ticket.subject] {
            return denied("the ticket is valid only for the identity that it names".to_owned());
        }

        let Some(recipient) = recipient else {
            let detail = "the reply to a ticket must be sealed: set `recipient`";
            return Err(Problem::new(ProblemType::RecipientRequired, detail));
        };
        if Thumbprint::of(recipient) != self.ticket.confirmation.jkt {
            return denied("the ticket is for a key other than `recipient`".to_owned());
        }

        Ok(())
    }
}

/// The request's ticket, unchecked: the bytes after the scheme, in the first field with the ticket scheme.
pub fn raw_ticket<'a>(parts: &RequestParts<'a>) -> Option<&'a [u8]> {
    parts.headers.iter().find_map(|(name, value)| {
        let (scheme, rest) = value.split_at_checked(SCHEME.len())?;
        let ends = rest.first().is_none_or(|byte| *byte == b' ');
        let ours = scheme.eq_ignore_ascii_case(SCHEME.as_bytes()) && ends;
        let carries = name.eq_ignore_ascii_case("authorization") && ours;
        carries.then(|| rest.get(1..).unwrap_or_default())
    })
}

/// Verifies a request's ticket before the body arrives.
///
/// Refusals come in this order: no ticket (`unsigned`), shape (`malformed`), `wrong-authority`, `unknown-key`,
/// algorithm (`bad-signature`), time (`too-early`, `expired`), signature (`bad-signature`). `key` looks up a key id,
/// and returns the key only if it is usable and belongs to that customer.
///
/// # Errors
/// A [`Problem`] whose detail says what was expected. It reveals nothing that the caller did not send.
pub fn verify_ticket(
    parts: &RequestParts<'_>,
    expected: &VerificationContext<'_>,
    key: impl FnOnce(&str, &str) -> Option<VerifyingKey>,
) -> Result<VerifiedTicket, Problem> {
    let text = extract_ticket(parts)?;
    let jws = TicketJws::parse(text)?;
    let ticket = &jws.ticket;
    if ticket.audience.to_string() != expected.authority_id_hex {
        let detail = format!("`aud` must be {}", expected.authority_id_hex);
        return Err(Problem::new(ProblemType::WrongAuthority, detail));
    }

    let key = key(&jws.keyid, &ticket.issuer).ok_or_else(|| {
        let keyid = &jws.keyid;
        let issuer = &ticket.issuer;
        let detail = format!("no signing key {keyid:?} of {issuer:?} is registered here");
        Problem::new(ProblemType::UnknownKey, detail)
    })?;

    let bad = |detail: String| Problem::new(ProblemType::BadSignature, detail);
    if jws.algorithm != key.algorithm() {
        let own = jose_name(key.algorithm());
        return Err(bad(format!("`alg` must be {own:?}, that of this key")));
    }

    check_time(ticket.expires, expected.now_unix)?;
    key.verify(jws.signed.as_bytes(), &jws.signature)
        .map_err(|_| {
            bad("the ticket's signature does not fit its key, header and claims".to_owned())
        })?;

    Ok(VerifiedTicket {
        keyid: jws.keyid,
        ticket: jws.ticket,
        text: text.to_owned(),
    })
}

/// The key id that the request's ticket claims, if the ticket is well formed. It is unverified, so never use it to
/// grant access.
pub fn claimed_ticket_keyid(parts: &RequestParts<'_>) -> Option<String> {
    let text = std::str::from_utf8(raw_ticket(parts)?).ok()?;
    TicketJws::parse(text).ok().map(|jws| jws.keyid)
}

/// The D-TA that a ticket is for, so that a device knows where to send it. Not verified.
///
/// # Errors
/// If it does not have the shape of a ticket.
pub fn read_audience(text: &str) -> Result<AuthorityIdHex, Problem> {
    TicketJws::parse(text).map(|jws| jws.ticket.audience)
}

fn malformed(detail: impl Into<String>) -> Problem {
    Problem::new(ProblemType::Malformed, detail)
}

/// Extracts a request's ticket. Refuses a request that also has a signature, a query or anything else that could
/// conflict with it.
fn extract_ticket<'a>(parts: &RequestParts<'a>) -> Result<&'a str, Problem> {
    check_target(parts)?;
    if parts.query.is_some() {
        return Err(malformed("a request with a ticket has no query"));
    }

    let field = |name| single_field(&parts.headers, name).map_err(malformed);
    let authorization = field("authorization")?;
    if field("signature")?.is_some() || field("signature-input")?.is_some() {
        return Err(malformed("a request has a signature or a ticket, not both"));
    }
    if field("content-encoding")?.is_some() {
        return Err(malformed("`content-encoding` is not supported"));
    }

    let text = authorization
        .and_then(|value| value.split_once(' '))
        .and_then(|(scheme, text)| scheme.eq_ignore_ascii_case(SCHEME).then_some(text));
    let text = text.ok_or_else(|| {
        let detail = format!("expected `authorization: {SCHEME} ` and the ticket");
        match raw_ticket(parts) {
            Some(_) => malformed(detail),
            None => Problem::new(ProblemType::Unsigned, detail),
        }
    })?;

    if !field("content-type")?.is_some_and(crate::api::is_json) {
        return Err(malformed(format!(
            "`content-type` must be {JSON_MEDIA_TYPE}"
        )));
    }
    Ok(text)
}

fn check_time(expires: u64, now: u64) -> Result<(), Problem> {
    if expires.saturating_add(SKEW_SECONDS) < now {
        let detail = format!(
            "`exp` was {expires}, but it is {now} here: by the D-TA's clock the ticket expired {} s ago",
            now - expires
        );
        return Err(Problem::new(ProblemType::Expired, detail));
    }

    if expires > now.saturating_add(MAX_LIFETIME_SECONDS + SKEW_SECONDS) {
        let detail = format!(
            "`exp` is {expires}, more than {MAX_LIFETIME_SECONDS} seconds from now ({now}): the ticket's lifetime is {} s \
             too long, or its issuer's clock is ahead",
            expires - now - MAX_LIFETIME_SECONDS
        );
        return Err(Problem::new(ProblemType::TooEarly, detail));
    }
    Ok(())
}

/// A ticket split into its parts.
struct TicketJws<'a> {
    keyid: String,
    algorithm: SignatureAlgorithm,
    ticket: Ticket,
    /// What is signed: the first two parts.
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> TicketJws<'a> {
    fn parse(text: &'a str) -> Result<TicketJws<'a>, Problem> {
        let parts: Vec<_> = text.split('.').collect();
        let [header, claims, signature] = parts[..] else {
            return Err(malformed("a ticket has three parts, separated by dots"));
        };

        let signed = &text[..header.len() + 1 + claims.len()];
        let (keyid, algorithm) = parse_header(&decode("header", header)?)
            .map_err(|error| malformed(format!("the ticket's header: {error}")))?;
        let ticket = parse_claims(&decode("claims", claims)?)
            .map_err(|error| malformed(format!("the ticket's claims: {error}")))?;

        Ok(TicketJws {
            keyid,
            algorithm,
            ticket,
            signed,
            signature: decode("signature", signature)?,
        })
    }
}

fn decode(part: &str, text: &str) -> Result<Vec<u8>, Problem> {
    URL_SAFE_NO_PAD.decode(text).map_err(|_| {
        malformed(format!(
            "the ticket's {part} is not base64url without padding"
        ))
    })
}

/// Parses the JOSE header, and returns its `kid` and `alg`.
fn parse_header(json: &[u8]) -> Result<(String, SignatureAlgorithm), FieldError> {
    let mut fields = JsonFields::parse(json)?;
    let kind = fields.required_text("typ")?;
    let keyid = fields.required_text("kid")?;
    let algorithm = fields.required_text("alg")?;
    fields.finish()?;

    if kind != TYPE {
        return Err(FieldError::new("typ", format!("expected {TYPE:?}")));
    }
    if keyid.is_empty() || keyid.len() > 64 {
        return Err(FieldError::new("kid", "expected 1 to 64 characters"));
    }

    match algorithm.as_str() {
        // RFC 9864 names the curve, whereas RFC 8037 names the family.
        "EdDSA" | "Ed25519" => Ok((keyid, SignatureAlgorithm::Ed25519)),
        "ES256" => Ok((keyid, SignatureAlgorithm::EcdsaP256Sha256)),
        _ => Err(FieldError::new("alg", "expected \"EdDSA\" or \"ES256\"")),
    }
}

fn parse_claims(json: &[u8]) -> Result<Ticket, FieldError> {
    let mut fields = JsonFields::parse(json)?;
    let issuer = fields.required_text("iss")?;
    let audience = fields.required("aud")?;
    let operation: TicketOperation = fields.required("op")?;
    let last = fields.optional("last")?;
    let subject = fields.required("sub")?;
    let expires = fields.required_seconds("exp")?;
    let id = fields.required_text("jti")?;
    let mut confirmation = fields.required_object("cnf")?;
    fields.finish()?;

    let jkt = confirmation.required("jkt")?;
    confirmation.finish()?;

    if issuer.is_empty() || issuer.chars().count() > MAX_ISSUER_LEN {
        let reason = format!("expected 1 to {MAX_ISSUER_LEN} characters");
        return Err(FieldError::new("iss", reason));
    }

    let grant = match (operation, last) {
        (TicketOperation::ClientShare, None) => TicketGrant::ClientShare,
        (TicketOperation::TimePermit, Some(last)) => TicketGrant::TimePermit { last },
        (TicketOperation::ClientShare, Some(_)) => {
            return Err(FieldError::new("last", "is for `time-permit` only"));
        }
        (TicketOperation::TimePermit, None) => return Err(FieldError::new("last", "is missing")),
    };
    let id = id
        .parse()
        .map_err(|reason| FieldError::new("jti", reason))?;

    Ok(Ticket {
        audience,
        confirmation: ConfirmationClaim { jkt },
        expires,
        issuer,
        id,
        grant,
        subject,
    })
}
