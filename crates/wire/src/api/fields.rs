//! The values in request and reply bodies. Each is a newtype that can hold only valid values.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::Date;
use time::macros::format_description;
use zeroize::Zeroizing;

use crate::problem::{Problem, ProblemType};

/// A field of a body is missing, unknown or invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("field `{field}`: {reason}")]
pub struct FieldError {
    /// The field's name. An array element looks like `identities[3]`, and `body` means the whole object.
    pub field: String,
    /// What was expected, and what was found.
    pub reason: String,
}

impl FieldError {
    /// An error about this field.
    pub fn new(field: impl Into<String>, reason: impl Into<String>) -> FieldError {
        FieldError {
            field: field.into(),
            reason: reason.into(),
        }
    }
}

impl From<FieldError> for Problem {
    fn from(error: FieldError) -> Problem {
        Problem::new(ProblemType::Malformed, error.to_string())
    }
}

/// Defines a public newtype for a fixed number of bytes, written as hex in text and JSON.
macro_rules! fixed_hex {
    ($(#[$doc:meta])* $name:ident, $length:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub struct $name([u8; $length]);

        impl $name {
            /// Wraps the raw bytes.
            pub const fn from_bytes(bytes: [u8; $length]) -> Self {
                $name(bytes)
            }

            /// The bytes.
            pub const fn as_bytes(&self) -> &[u8; $length] {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = String;

            /// Parses exactly two hex digits per byte, in either case.
            fn from_str(text: &str) -> Result<Self, String> {
                let mut bytes = [0; $length];
                decode_hex(text, &mut bytes)?;
                Ok($name(bytes))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&base::Hex(self.0), f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }

        base::string_serde!($name);
    };
}

fixed_hex!(
    /// `identity`: SHA-256 of the `mpin_id`, 32 bytes, 64 hex digits.
    IdentityHex,
    32
);
fixed_hex!(
    /// The authority id: the hash of the genesis manifest, 32 bytes, 64 hex digits.
    AuthorityIdHex,
    32
);
fixed_hex!(
    /// A commitment `C = s * G1` to a master secret: compressed G1, 48 bytes, 96 hex digits.
    CommitmentHex,
    48
);
fixed_hex!(
    /// `recipient`: the X25519 public key to seal the reply to, 32 bytes, 64 hex digits.
    RecipientHex,
    32
);
fixed_hex!(
    /// `blind`: 32 random bytes in an unsealed reply, so that its digest cannot confirm a guess at the share.
    Blind,
    32
);

/// `key`: the version of a master key, `k1`, `k2`, ...
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyVersion(u32);

impl KeyVersion {
    /// The first version, `k1`.
    pub const FIRST: KeyVersion = KeyVersion(1);

    /// The version with this number, or `None` for 0.
    pub const fn new(number: u32) -> Option<KeyVersion> {
        if number == 0 {
            None
        } else {
            Some(KeyVersion(number))
        }
    }

    /// The number: 1 for `k1`.
    pub const fn number(self) -> u32 {
        self.0
    }
}

impl FromStr for KeyVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = text.strip_prefix('k').unwrap_or_default();

        // `parse` also accepts `+1` and `01`, which would give one version several names.
        let canonical = !digits.starts_with('0') && digits.bytes().all(|b| b.is_ascii_digit());
        match digits.parse() {
            Ok(number) if canonical => Ok(KeyVersion(number)),
            _ => Err(format!(
                "expected a key version such as k1, got {}",
                quote(text)
            )),
        }
    }
}

impl fmt::Display for KeyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "k{}", self.0)
    }
}

base::string_serde!(KeyVersion);

/// A day in UTC: `YYYY-MM-DD` on the wire, days since 1970-01-01 in the mathematics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PermitDate(u32);

impl PermitDate {
    /// From the number of days since 1970-01-01, up to 9999-12-31.
    pub fn from_day_number(day: u32) -> Option<PermitDate> {
        let date = PermitDate(day);
        date.calendar_date().map(|_| date)
    }

    /// The day that contains this Unix time.
    pub fn from_unix_seconds(seconds: u64) -> Option<PermitDate> {
        u32::try_from(seconds / 86_400)
            .ok()
            .and_then(Self::from_day_number)
    }

    /// Days since 1970-01-01.
    pub const fn day_number(self) -> u32 {
        self.0
    }

    /// The date `days` days later.
    pub fn plus_days(self, days: u32) -> Option<PermitDate> {
        self.0.checked_add(days).and_then(Self::from_day_number)
    }

    fn calendar_date(self) -> Option<Date> {
        let julian = i32::try_from(self.0)
            .ok()?
            .checked_add(UNIX_EPOCH_JULIAN_DAY)?;
        Date::from_julian_day(julian)
            .ok()
            .filter(|date| date.year() <= 9999)
    }
}

const UNIX_EPOCH_JULIAN_DAY: i32 = 2_440_588;

impl FromStr for PermitDate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_date(text).ok_or_else(|| {
            format!(
                "expected a date YYYY-MM-DD, 1970-01-01 or later, got {}",
                quote(text)
            )
        })
    }
}

fn parse_date(text: &str) -> Option<PermitDate> {
    // `[year]` also accepts a sign, and a date has only one spelling.
    if text.len() != "YYYY-MM-DD".len() {
        return None;
    }

    let date = Date::parse(text, format_description!("[year]-[month]-[day]")).ok()?;
    let day = date.to_julian_day().checked_sub(UNIX_EPOCH_JULIAN_DAY)?;
    u32::try_from(day).ok().map(PermitDate)
}

impl fmt::Display for PermitDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = self
            .calendar_date()
            .expect("only days with a calendar date are constructed");
        write!(f, "{date}")
    }
}

base::string_serde!(PermitDate);

/// Implements a small enum of names: `as_str`, `FromStr`, `Display`, serde.
macro_rules! named {
    ($(#[$doc:meta])* $name:ident, $what:literal { $($(#[$vdoc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name { $($(#[$vdoc])* $variant,)+ }

        impl $name {
            /// Every value, in order.
            pub const ALL: &'static [$name] = &[$($name::$variant,)+];

            /// The name on the wire.
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $text,)+ }
            }
        }

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                Self::ALL.iter().copied().find(|value| value.as_str() == text).ok_or_else(|| {
                    let names: Vec<_> = Self::ALL.iter().map(|value| value.as_str()).collect();
                    format!("expected {} ({}), got {}", $what, names.join(", "), quote(text))
                })
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                // `pad` honours the width, so that tables line up.
                f.pad(self.as_str())
            }
        }

        base::string_serde!($name);
    };
}
pub(crate) use {fixed_hex, named};

named!(
    /// `encoding`: the format of the points in a reply.
    PointEncoding, "an encoding" {
        /// Zcash/IETF: G1 48 bytes, G2 96 bytes. The default.
        Compressed = "compressed",
        /// Zcash/IETF: G1 96 bytes, G2 192 bytes.
        Uncompressed = "uncompressed",
        /// Apache Milagro: G1 97 bytes `04 x y`; G2 192 bytes `x.c0 x.c1 y.c0 y.c1`.
        Milagro = "milagro",
        /// MIRACL Core: G1 97 bytes; G2 193 bytes `04 x.c1 x.c0 y.c1 y.c0`.
        Miracl = "miracl",
    }
);

named!(
    /// The hash-to-curve suite of a master key.
    Suite, "a suite" {
        /// RFC 9380 `BLS12381G1_XMD:SHA-256_SSWU_RO_`. The default.
        Ro = "RO",
        /// RFC 9380 `BLS12381G1_XMD:SHA-256_SSWU_NU_`.
        Nu = "NU",
        /// Apache Milagro's `mapit`, for existing devices only.
        Milagro = "MILAGRO",
    }
);

/// `share`: a secret point in the requested encoding. Wiped on drop and never printed.
#[derive(PartialEq, Eq)]
pub struct ShareHex(Zeroizing<Vec<u8>>);

impl ShareHex {
    /// Wraps an encoded point: 48 to 193 bytes, depending on group and encoding.
    pub fn from_bytes(bytes: impl Into<Vec<u8>>) -> ShareHex {
        ShareHex(Zeroizing::new(bytes.into()))
    }

    /// The encoded point.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for ShareHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShareHex(..)")
    }
}

impl Serialize for ShareHex {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&Zeroizing::new(encode_secret_hex(&self.0)))
    }
}

impl<'de> Deserialize<'de> for ShareHex {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Zeroizing::new(String::deserialize(deserializer)?);
        // The text is secret: the message must not quote it.
        let bytes = decode_secret_hex(&text)
            .ok_or_else(|| serde::de::Error::custom("expected a share in hex"))?;
        Ok(ShareHex::from_bytes(bytes))
    }
}

/// Lower-case hex, in constant time, and without a buffer that grows and leaves copies.
pub(crate) fn encode_secret_hex(bytes: &[u8]) -> String {
    let mut digits = vec![0; 2 * bytes.len()];
    base16ct::lower::encode(bytes, &mut digits).expect("there are two digits for each byte");
    String::from_utf8(digits).expect("hex digits are ASCII")
}

/// The reverse of [`encode_secret_hex`], for either case.
pub(crate) fn decode_secret_hex(digits: &str) -> Option<Vec<u8>> {
    let mut bytes = Zeroizing::new(vec![0; digits.len() / 2]);
    base16ct::mixed::decode(digits, &mut bytes).ok()?;
    Some(std::mem::take(&mut *bytes))
}

/// `proof`: a proof that shares match the commitment. `mpin` defines its length.
///
/// A proof reveals nothing more to someone who has the share. Anyone else could use it to confirm a guess at the share,
/// so it is never logged or printed.
#[derive(Clone, PartialEq, Eq)]
pub struct ProofHex(Vec<u8>);

impl ProofHex {
    /// From the encoded proof.
    pub fn from_bytes(bytes: impl Into<Vec<u8>>) -> ProofHex {
        ProofHex(bytes.into())
    }

    /// The encoded proof.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl FromStr for ProofHex {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        decode_secret_hex(text)
            .map(ProofHex)
            .ok_or_else(|| "expected a proof in hex".to_owned())
    }
}

impl fmt::Display for ProofHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode_secret_hex(&self.0))
    }
}

impl fmt::Debug for ProofHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProofHex(..)")
    }
}

base::string_serde!(ProofHex);

/// Decodes hex into `bytes`. The length must match exactly.
pub(crate) fn decode_hex(text: &str, bytes: &mut [u8]) -> Result<(), String> {
    let digits = bytes.len() * 2;
    let expected = format_args!(
        "expected {digits} hexadecimal digits ({} bytes)",
        digits / 2
    );
    if text.len() != digits {
        return Err(format!(
            "{expected}, got {} characters",
            text.chars().count()
        ));
    }

    hex::decode_to_slice(text, bytes).map_err(|_| {
        let position = text
            .bytes()
            .position(|byte| !byte.is_ascii_hexdigit())
            .unwrap_or_default();
        format!("{expected}, but the character at position {position} is not a hex digit")
    })
}

/// Escapes and truncates received text for use in a message.
pub(crate) fn quote(text: &str) -> String {
    let mut shown: String = text.chars().take(40).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    format!("{shown:?}")
}
