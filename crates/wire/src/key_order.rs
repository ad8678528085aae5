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

use crate::api::{AuthorityIdHex, Role};
use crate::keys::{KeyError, SIGNATURE_LEN, SigningKey, VerifyingKey};

/// The first line.
pub const HEADER: &str = "dta key order v1";
/// The maximum size of a key request file, in bytes.
pub const LONGEST_KEY_ORDER: usize = 2_048;
/// The longest time from `created` to `expires`: seven days.
pub const LIFE_SECONDS: u64 = 7 * 86_400;
/// How far `created` may be in the future, in seconds, to allow for a fast clock.
const CLOCKS_DIFFER: u64 = 300;

/// The key to register, with its authority and customer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyOrder {
    pub authority: AuthorityIdHex,
    /// The customer that will own the key: 1 to 64 characters from `a-z 0-9 -`, not beginning with a hyphen.
    pub customer: String,
    /// The new key.
    pub key: VerifyingKey,
    /// The key's roles, at least one.
    pub roles: BTreeSet<Role>,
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
pub struct SignedKeyOrder {
    pub order: KeyOrder,
    pub keyid: String,
    signature: [u8; SIGNATURE_LEN],
}

impl KeyOrder {
    /// Parses exactly eleven lines.
    ///
    /// # Errors
    /// [`KeyOrderError`] names the invalid line.
    pub fn parse(bytes: &[u8]) -> Result<Self, KeyOrderError> {
        let text = text(bytes)?;
        let order = Self::read(&mut text.lines())?;
        // Each request has exactly one valid spelling.
        if order.to_text() != text {
            return Err(KeyOrderError::Form);
        }
        Ok(order)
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
    /// [`KeyOrderError::Expired`], [`KeyOrderError::Early`].
    pub fn check_time(&self, now: u64) -> Result<(), KeyOrderError> {
        if now >= self.expires {
            return Err(KeyOrderError::Expired);
        }
        if self.created > now.saturating_add(CLOCKS_DIFFER) {
            return Err(KeyOrderError::Early);
        }
        Ok(())
    }

    fn read(lines: &mut Lines<'_>) -> Result<Self, KeyOrderError> {
        if lines.next() != Some(HEADER) {
            return Err(KeyOrderError::Header);
        }

        let authority = value(lines, "authority")?
            .parse()
            .map_err(|_| KeyOrderError::Line("authority"))?;

        let customer = value(lines, "customer")?.to_owned();
        let allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-');
        if !(1..=64).contains(&customer.len())
            || !customer.chars().all(allowed)
            || customer.starts_with('-')
        {
            return Err(KeyOrderError::Line("customer"));
        }

        let keyid = value(lines, "keyid")?;
        let algorithm = value(lines, "alg")?;
        let key = VerifyingKey::from_hex(value(lines, "key")?)?;
        if key.keyid() != keyid {
            return Err(KeyOrderError::Line("keyid"));
        }
        if key.algorithm().as_str() != algorithm {
            return Err(KeyOrderError::Line("alg"));
        }

        let roles = value(lines, "roles")?.split(',').map(str::parse);
        let roles: BTreeSet<Role> = roles
            .collect::<Result<_, _>>()
            .map_err(|_| KeyOrderError::Line("roles"))?;

        let not_before = optional_time(lines, "not-before")?;
        let not_after = optional_time(lines, "not-after")?;
        let created = time(value(lines, "created")?, "created")?;
        let expires = time(value(lines, "expires")?, "expires")?;
        match expires.checked_sub(created) {
            Some(1..=LIFE_SECONDS) => {}
            _ => return Err(KeyOrderError::Life),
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

impl SignedKeyOrder {
    /// Signs a request with one of the customer's keys.
    ///
    /// # Errors
    /// If the cryptographic library fails.
    pub fn sign(order: KeyOrder, key: &SigningKey) -> Result<Self, KeyError> {
        Ok(Self {
            signature: key.sign(order.to_text().as_bytes())?,
            keyid: key.verifying_key().keyid(),
            order,
        })
    }

    /// Parses exactly thirteen lines. Check the signature with [`SignedKeyOrder::is_signed_by`].
    ///
    /// # Errors
    /// [`KeyOrderError`] names the invalid line.
    pub fn parse(bytes: &[u8]) -> Result<Self, KeyOrderError> {
        let text = text(bytes)?;
        let mut lines = text.lines();
        let order = KeyOrder::read(&mut lines)?;

        let keyid = value(&mut lines, "signed-by")?.to_owned();
        let mut signature = [0; SIGNATURE_LEN];
        hex::decode_to_slice(value(&mut lines, "signature")?, &mut signature)
            .map_err(|_| KeyOrderError::Line("signature"))?;

        let signed = Self {
            order,
            keyid,
            signature,
        };
        if signed.to_text() != text {
            return Err(KeyOrderError::Form);
        }
        Ok(signed)
    }

    /// The request and its signature as a file.
    pub fn to_text(&self) -> String {
        let mut text = self.order.to_text();
        let signature = hex::encode(self.signature);
        let _ = write!(text, "signed-by {}\nsignature {signature}\n", self.keyid);
        text
    }

    /// Whether the request was signed with this key, and not changed since.
    pub fn is_signed_by(&self, key: &VerifyingKey) -> bool {
        let signed = self.order.to_text();
        key.keyid() == self.keyid && key.verify(signed.as_bytes(), &self.signature).is_ok()
    }
}

fn text(bytes: &[u8]) -> Result<&str, KeyOrderError> {
    if bytes.len() > LONGEST_KEY_ORDER {
        return Err(KeyOrderError::TooLong(bytes.len()));
    }
    std::str::from_utf8(bytes).map_err(|_| KeyOrderError::Header)
}

fn value<'a>(lines: &mut Lines<'a>, name: &'static str) -> Result<&'a str, KeyOrderError> {
    let line = lines.next().ok_or(KeyOrderError::Line(name))?;
    line.strip_prefix(name)
        .and_then(|rest| rest.strip_prefix(' '))
        .ok_or(KeyOrderError::Line(name))
}

fn optional_time(lines: &mut Lines<'_>, name: &'static str) -> Result<Option<u64>, KeyOrderError> {
    match value(lines, name)? {
        "-" => Ok(None),
        text => time(text, name).map(Some),
    }
}

fn time(text: &str, name: &'static str) -> Result<u64, KeyOrderError> {
    text.parse().map_err(|_| KeyOrderError::Line(name))
}

/// The text is not a valid key request, or the request may not be carried out now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyOrderError {
    #[error("it has {0} bytes; a key order has at most {LONGEST_KEY_ORDER}")]
    TooLong(usize),
    #[error("it is not a key order: the first line is not {HEADER:?}")]
    Header,
    #[error("the key order's {0:?} line is missing or invalid")]
    Line(&'static str),
    #[error("the key order's \"key\" line does not contain a public key: {0}")]
    Key(#[from] KeyError),
    /// Every value parses, but the text differs from what `dta` would write.
    #[error("the key order is not in canonical form, or has extra text at the end")]
    Form,
    /// `expires` is before `created`, or too long after.
    #[error("the key order's lifetime is not between 1 second and 7 days")]
    Life,
    #[error("the key order has expired")]
    Expired,
    #[error("the key order is dated in the future, according to this machine's clock")]
    Early,
}

impl KeyOrderError {
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Early => "compare the clocks, then create a new key order",
            Self::Expired | Self::Life => "have a new key order created and signed",
            _ => {
                "use the file exactly as `dta request sign-key` or `dta customer key order` wrote it"
            }
        }
    }
}

#[cfg(test)]
mod tests;
