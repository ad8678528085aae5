//! Key requests: the text that a customer, or two approvers, sign to register an additional signing key. The file
//! format calls it a key order.
//!
//! A request has eleven lines, each ending in a line feed, and exactly one valid spelling. So people can read what they
//! sign, and `openssl pkeyutl -sign -rawin` can sign it:
//!
//! ```text
//! dta key order v1
//! authority 64 hex digits                the authority id: the order is worth nothing at another D-TA
//! customer acme
//! keyid 22 characters                    follows from the key, for people to compare
//! alg ed25519                            or ecdsa-p256-sha256
//! key 64 or 130 hex digits               the raw public key
//! roles enrol,permit                     in the order of the documentation
//! not-before SECONDS                     or - : valid at once
//! not-after SECONDS                      or - : without an end
//! created SECONDS                        since 1970
//! expires SECONDS                        at most seven days later
//! ```
//!
//! A customer's signature covers these bytes. It follows them in two more lines: `signed-by KEYID`, and `signature`
//! with 128 hex digits. The first line separates a key request from everything else that such a key signs, because
//! signature bases begin with `"@method"` and tickets are base64url.
//!
//! A request works only once, because a key id can never be registered again, even after the key is revoked.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::str::Lines;

use sha2::{Digest as _, Sha256};

use crate::api::{AuthorityIdHex, KeyRole};
use crate::keys::{KeyError, SIGNATURE_LEN, SigningKey, VerifyingKey};

/// The first line.
pub const HEADER: &str = "dta key order v1";
/// The maximum size of a key request file, in bytes.
pub const MAX_KEY_REQUEST_LEN: usize = 2_048;
/// The longest time from `created` to `expires`: seven days.
pub const MAX_LIFETIME_SECONDS: u64 = 7 * 86_400;
/// How far `created` may be in the future, in seconds, to allow for a fast clock.
const MAX_CLOCK_SKEW_SECONDS: u64 = 300;

/// The key to register, with its authority and customer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRequest {
    pub authority: AuthorityIdHex,
    /// The customer that will own the key: 1 to 64 characters from `a-z 0-9 -`, not beginning with a hyphen.
    pub customer: String,
    /// The new key.
    pub key: VerifyingKey,
    /// The key's roles, at least one.
    pub roles: BTreeSet<KeyRole>,
    /// When the key becomes valid, in seconds since 1970.
    pub not_before: Option<u64>,
    /// When the key stops being valid.
    pub not_after: Option<u64>,
    /// When the request was created.
    pub created: u64,
    /// The deadline for carrying out the request.
    pub expires: u64,
}

/// A key request with the signature of one of the customer's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedKeyRequest {
    pub request: KeyRequest,
    pub keyid: String,
    signature: [u8; SIGNATURE_LEN],
}

impl KeyRequest {
    /// Parses exactly eleven lines.
    ///
    /// # Errors
    /// [`KeyRequestError`] names the invalid line.
    pub fn parse(bytes: &[u8]) -> Result<Self, KeyRequestError> {
        let text = decode_text(bytes)?;
        let request = Self::read(&mut text.lines())?;
        // Each request has exactly one valid spelling.
        if request.to_text() != text {
            return Err(KeyRequestError::NotCanonical);
        }
        Ok(request)
    }

    /// The text that is signed, its last line feed included.
    pub fn to_text(&self) -> String {
        let roles: Vec<_> = self.roles.iter().map(|role| role.as_str()).collect();
        let time = |time: Option<u64>| time.map_or_else(|| "-".to_owned(), |time| time.to_string());
        format!(
            "{HEADER}\nauthority {}\ncustomer {}\nkeyid {}\nalg {}\nkey {}\nroles {}\nnot-before {}\nnot-after {}\n\
             created {}\nexpires {}\n",
            self.authority,
            self.customer,
            self.key.keyid(),
            self.key.algorithm(),
            self.key.to_hex(),
            roles.join(","),
            time(self.not_before),
            time(self.not_after),
            self.created,
            self.expires,
        )
    }

    /// SHA-256 of the text: what approvers sign.
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.to_text()).into()
    }

    /// Checks that the request may be carried out at `now`, in seconds since 1970.
    ///
    /// # Errors
    /// [`KeyRequestError::Expired`], [`KeyRequestError::Early`].
    pub fn check_time(&self, now: u64) -> Result<(), KeyRequestError> {
        if now >= self.expires {
            return Err(KeyRequestError::Expired);
        }
        if self.created > now.saturating_add(MAX_CLOCK_SKEW_SECONDS) {
            return Err(KeyRequestError::Early);
        }
        Ok(())
    }

    fn read(lines: &mut Lines<'_>) -> Result<Self, KeyRequestError> {
        if lines.next() != Some(HEADER) {
            return Err(KeyRequestError::Header);
        }

        let authority = read_value(lines, "authority")?
            .parse()
            .map_err(|_| KeyRequestError::Line("authority"))?;

        let customer = read_value(lines, "customer")?.to_owned();
        let allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-');
        if !(1..=64).contains(&customer.len())
            || !customer.chars().all(allowed)
            || customer.starts_with('-')
        {
            return Err(KeyRequestError::Line("customer"));
        }

        let keyid = read_value(lines, "keyid")?;
        let algorithm = read_value(lines, "alg")?;
        let key = VerifyingKey::from_hex(read_value(lines, "key")?)?;
        if key.keyid() != keyid {
            return Err(KeyRequestError::Line("keyid"));
        }
        if key.algorithm().as_str() != algorithm {
            return Err(KeyRequestError::Line("alg"));
        }

        let roles = read_value(lines, "roles")?.split(',').map(str::parse);
        let roles: BTreeSet<KeyRole> = roles
            .collect::<Result<_, _>>()
            .map_err(|_| KeyRequestError::Line("roles"))?;

        let not_before = read_optional_time(lines, "not-before")?;
        let not_after = read_optional_time(lines, "not-after")?;
        let created = parse_time(read_value(lines, "created")?, "created")?;
        let expires = parse_time(read_value(lines, "expires")?, "expires")?;
        match expires.checked_sub(created) {
            Some(1..=MAX_LIFETIME_SECONDS) => {}
            _ => return Err(KeyRequestError::Lifetime),
        }

        Ok(Self {
            authority,
            customer,
            key,
            roles,
            not_before,
            not_after,
            created,
            expires,
        })
    }
}

impl SignedKeyRequest {
    /// Signs a request with one of the customer's keys.
    ///
    /// # Errors
    /// If the cryptographic library fails.
    pub fn sign(request: KeyRequest, key: &SigningKey) -> Result<Self, KeyError> {
        Ok(Self {
            signature: key.sign(request.to_text().as_bytes())?,
            keyid: key.verifying_key().keyid(),
            request,
        })
    }

    /// Parses exactly thirteen lines. Check the signature with [`SignedKeyRequest::is_signed_by`].
    ///
    /// # Errors
    /// [`KeyRequestError`] names the invalid line.
    pub fn parse(bytes: &[u8]) -> Result<Self, KeyRequestError> {
        let text = decode_text(bytes)?;
        let mut lines = text.lines();
        let request = KeyRequest::read(&mut lines)?;

        let keyid = read_value(&mut lines, "signed-by")?.to_owned();
        let mut signature = [0; SIGNATURE_LEN];
        hex::decode_to_slice(read_value(&mut lines, "signature")?, &mut signature)
            .map_err(|_| KeyRequestError::Line("signature"))?;

        let signed = Self {
            request,
            keyid,
            signature,
        };
        if signed.to_text() != text {
            return Err(KeyRequestError::NotCanonical);
        }
        Ok(signed)
    }

    /// The request and its signature as a file.
    pub fn to_text(&self) -> String {
        let mut text = self.request.to_text();
        let signature = hex::encode(self.signature);
        let _ = write!(text, "signed-by {}\nsignature {signature}\n", self.keyid);
        text
    }

    /// Whether the request was signed with this key, and not changed since.
    pub fn is_signed_by(&self, key: &VerifyingKey) -> bool {
        let signed = self.request.to_text();
        key.keyid() == self.keyid && key.verify(signed.as_bytes(), &self.signature).is_ok()
    }
}

fn decode_text(bytes: &[u8]) -> Result<&str, KeyRequestError> {
    if bytes.len() > MAX_KEY_REQUEST_LEN {
        return Err(KeyRequestError::TooLong(bytes.len()));
    }
    std::str::from_utf8(bytes).map_err(|_| KeyRequestError::Header)
}

fn read_value<'a>(lines: &mut Lines<'a>, name: &'static str) -> Result<&'a str, KeyRequestError> {
    let line = lines.next().ok_or(KeyRequestError::Line(name))?;
    line.strip_prefix(name)
        .and_then(|rest| rest.strip_prefix(' '))
        .ok_or(KeyRequestError::Line(name))
}

fn read_optional_time(
    lines: &mut Lines<'_>,
    name: &'static str,
) -> Result<Option<u64>, KeyRequestError> {
    match read_value(lines, name)? {
        "-" => Ok(None),
        text => parse_time(text, name).map(Some),
    }
}

fn parse_time(text: &str, name: &'static str) -> Result<u64, KeyRequestError> {
    text.parse().map_err(|_| KeyRequestError::Line(name))
}

/// The text is not a valid key request, or the request may not be carried out now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyRequestError {
    #[error("it has {0} bytes; a key request has at most {MAX_KEY_REQUEST_LEN}")]
    TooLong(usize),
    #[error("it is not a key request: the first line is not {HEADER:?}")]
    Header,
    #[error("the key request's {0:?} line is missing or invalid")]
    Line(&'static str),
    #[error("the key request's \"key\" line does not contain a public key: {0}")]
    Key(#[from] KeyError),
    /// Every value parses, but the text differs from what `dta` would write.
    #[error("the key request is not in canonical form, or has extra text at the end")]
    NotCanonical,
    /// `expires` is before `created`, or too long after.
    #[error("the key request's lifetime is not between 1 second and 7 days")]
    Lifetime,
    #[error("the key request has expired")]
    Expired,
    #[error("the key request is dated in the future, according to this machine's clock")]
    Early,
}

impl KeyRequestError {
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Early => "compare the clocks, then create a new key request",
            Self::Expired | Self::Lifetime => "have a new key request created and signed",
            _ => {
                "use the file exactly as `dta request sign-key` or `dta customer key order` wrote it"
            }
        }
    }
}

#[cfg(test)]
mod tests;
