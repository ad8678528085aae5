//! Tickets: a customer's server lets a user's device fetch one share directly.
//!
//! A ticket is a JWS in compact form (RFC 7515), signed by a key with the role `ticket`. It states who may fetch what
//! from which D-TA, until when, and which key the reply is sealed to:
//!
//! ```text
//! {"alg":"EdDSA","kid":KEYID,"typ":"dta-ticket+jwt"}
//! {"aud":AUTHORITY ID,"cnf":{"jkt":THUMBPRINT},"exp":SECONDS,"iss":CUSTOMER,"jti":ID,
//!  "op":"client-share","sub":IDENTITY}
//! ```
//!
//! A ticket for time permits has `"op":"time-permit"`, and `last` gives the last day that it allows.
//!
//! The device sends the ticket as `Authorization: DTA-Ticket ...`. The request body must name the ticket's identity,
//! and a `recipient` key with the ticket's thumbprint. The reply is encrypted to that key, so an attacker who steals a
//! ticket can neither read the reply nor redirect it to another key.
//!
//! JOSE leaves a verifier many choices, and this module makes all of them. The header and the claims have exactly these
//! members, with no duplicates. Any other member is refused, including `crit` and a key in the header (`jwk jku x5u
//! x5c`). The algorithm must be that of the registered key. Every part must be canonical base64url without padding.
//!
//! This module does not remember ticket ids. The authority burns `(keyid, jti)`.

mod verify;

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::{Serialize, Serializer};
use sha2::{Digest as _, Sha256};
pub use verify::{VerifiedTicket, claimed_ticket_keyid, raw_ticket, read_audience, verify_ticket};

use crate::api::fields::{named, quote};
use crate::api::{AuthorityIdHex, IdentityHex, PermitDate, RecipientHex};
use crate::keys::{KeyError, SignatureAlgorithm, SigningKey};
use crate::signature::Nonce;

/// The scheme of the `Authorization` field.
pub const SCHEME: &str = "DTA-Ticket";
/// The `typ` of every ticket.
pub const TYPE: &str = "dta-ticket+jwt";
/// The longest time from now to `exp`, in seconds.
pub const MAX_LIFETIME_SECONDS: u64 = 300;
/// The response field that identifies the request, if the request had a ticket.
pub const TICKET_DIGEST: &str = "dta-ticket-digest";

named!(
    /// `op`: what a ticket is for.
    TicketOperation, "an operation" {
        /// One client share.
        ClientShare = "client-share",
        /// Time permits of one identity.
        TimePermit = "time-permit",
    }
);

/// What a ticket grants: `op`, and `last` for time permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum TicketGrant {
    /// One client share.
    ClientShare,
    /// Time permits for the days that the customer's policy allows, up to and including `last`.
    TimePermit {
        /// The last day, in UTC.
        last: PermitDate,
    },
}

impl TicketGrant {
    /// The operation that this grant allows.
    pub fn operation(self) -> TicketOperation {
        match self {
            TicketGrant::ClientShare => TicketOperation::ClientShare,
            TicketGrant::TimePermit { .. } => TicketOperation::TimePermit,
        }
    }
}

/// A ticket's claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Ticket {
    /// The D-TA that the ticket is for.
    #[serde(rename = "aud")]
    pub audience: AuthorityIdHex,
    /// Identifies the key that opens the reply.
    #[serde(rename = "cnf")]
    pub confirmation: ConfirmationClaim,
    /// When it expires, in seconds since 1970. At most [`MAX_LIFETIME_SECONDS`] from now.
    #[serde(rename = "exp")]
    pub expires: u64,
    /// The customer, by its name in that D-TA's registry.
    #[serde(rename = "iss")]
    pub issuer: String,
    /// The ticket's id, never used before with this signing key.
    #[serde(rename = "jti", serialize_with = "as_text")]
    pub id: Nonce,
    /// What the ticket grants.
    #[serde(flatten)]
    pub grant: TicketGrant,
    /// The identity that the ticket is for.
    #[serde(rename = "sub")]
    pub subject: IdentityHex,
}

/// The member `cnf` (RFC 7800), with the thumbprint as in RFC 9449.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ConfirmationClaim {
    /// The thumbprint of the device's key.
    pub jkt: Thumbprint,
}

impl Ticket {
    /// Signs the ticket and returns it in compact form.
    ///
    /// # Errors
    /// [`KeyError::Library`] if signing fails.
    pub fn sign(&self, key: &SigningKey) -> Result<String, KeyError> {
        #[derive(Serialize)]
        struct JoseHeader<'a> {
            alg: &'a str,
            kid: String,
            typ: &'a str,
        }

        let public = key.verifying_key();
        let header = JoseHeader {
            alg: jose_name(public.algorithm()),
            kid: public.keyid(),
            typ: TYPE,
        };

        let part = |json: Vec<u8>| URL_SAFE_NO_PAD.encode(json);
        let header = base::json::canonical(&header);
        let claims = base::json::canonical(self);
        let signed = format!("{}.{}", part(header), part(claims));

        let signature = key.sign(signed.as_bytes())?;
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

/// The name of an algorithm in JOSE (RFC 7518, RFC 8037).
fn jose_name(algorithm: SignatureAlgorithm) -> &'static str {
    match algorithm {
        SignatureAlgorithm::Ed25519 => "EdDSA",
        SignatureAlgorithm::EcdsaP256Sha256 => "ES256",
    }
}

fn as_text<S: Serializer>(id: &Nonce, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(id.as_str())
}

/// The thumbprint of a device's key: SHA-256 of its JWK as RFC 7638 and RFC 8037 write it,
/// `{"crv":"X25519","kty":"OKP","x":"..."}`; 43 characters of base64url.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Thumbprint([u8; 32]);

impl Thumbprint {
    /// The thumbprint of this key.
    pub fn of(recipient: &RecipientHex) -> Thumbprint {
        let x = URL_SAFE_NO_PAD.encode(recipient.as_bytes());
        let jwk = format!(r#"{{"crv":"X25519","kty":"OKP","x":"{x}"}}"#);
        Thumbprint(Sha256::digest(jwk).into())
    }
}

impl FromStr for Thumbprint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok();
        bytes
            .and_then(|bytes| bytes.try_into().ok())
            .map(Thumbprint)
            .ok_or_else(|| {
                let shown = quote(text);
                format!("expected a thumbprint of 43 base64url characters, got {shown}")
            })
    }
}

impl fmt::Display for Thumbprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for Thumbprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Thumbprint({self})")
    }
}

base::string_serde!(Thumbprint);

/// SHA-256 over a ticket and the request body. It identifies the one request that uses up the ticket. The reply's seal
/// and signature are bound to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TicketDigest([u8; 32]);

impl TicketDigest {
    /// Hashes a ticket in compact form and the body. The boundary is unambiguous: no ticket contains a `{`, and every
    /// body begins with one or with white space.
    pub fn of(ticket: impl AsRef<[u8]>, body: &[u8]) -> TicketDigest {
        let digest = Sha256::new_with_prefix(ticket).chain_update(body);
        TicketDigest(digest.finalize().into())
    }

    /// The 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// As the field [`TICKET_DIGEST`]: `sha-256=:...:`.
    pub fn field(&self) -> String {
        format!("sha-256=:{}:", STANDARD.encode(self.0))
    }
}

#[cfg(test)]
mod tests;
