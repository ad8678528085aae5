//! Ranges of network addresses from which a customer calls.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::AddressError;

/// An address range in CIDR notation, such as `192.0.2.0/24` or `2001:db8::/32`. Each range has one spelling.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct IpRange {
    first: IpAddr,
    /// At most 32 for IPv4 and 128 for IPv6.
    prefix: u8,
}

impl IpRange {
    /// Whether the range contains `address`. An IPv4-mapped IPv6 address counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        address.is_ipv4() == self.first.is_ipv4()
            && network(address, self.prefix) == network(self.first, self.prefix)
    }

    /// Whether `ranges` together contain every address of this range.
    pub fn is_within<'a>(&self, ranges: impl IntoIterator<Item = &'a Self>) -> bool {
        let same_family = |range: &&Self| range.first.is_ipv4() == self.first.is_ipv4();
        let mut spans: Vec<_> = ranges
            .into_iter()
            .filter(same_family)
            .map(Self::span)
            .collect();
        spans.sort_unstable();

        let (mut next, end) = self.span();
        for (first, last) in spans {
            if (first..=last).contains(&next) {
                if last >= end {
                    return true;
                }
                next = last + 1;
            }
        }

        false
    }

    /// The range's first and last address, as numbers.
    fn span(&self) -> (u128, u128) {
        let unused = if self.first.is_ipv4() { 96 } else { 0 };
        let hosts = u128::MAX.checked_shr(unused + u32::from(self.prefix));
        let first = network(self.first, self.prefix);
        (first, first | hosts.unwrap_or(0))
    }
}

/// The address as a number, with all bits after the prefix cleared.
fn network(address: IpAddr, prefix: u8) -> u128 {
    let (bits, width) = match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let host = width - u32::from(prefix);
    bits.checked_shr(host).unwrap_or(0) << (host % 128)
}

impl FromStr for IpRange {
    type Err = AddressError;

    /// Parses a range. A bare address is a range of one.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let malformed = || AddressError::IpRange {
            text: text.to_owned(),
        };

        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| malformed())?;
        let width: u8 = if address.is_ipv4() { 32 } else { 128 };
        let prefix = match prefix {
            None => width,
            Some(digits) if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                digits.parse().map_err(|_| malformed())?
            }
            Some(_) => return Err(malformed()),
        };

        // An IPv4-mapped IPv6 range would never match.
        if prefix > width || address.to_canonical() != address {
            return Err(malformed());
        }

        let first = network(address, prefix);
        let first = match address {
            IpAddr::V4(_) => IpAddr::V4(u32::try_from(first).expect("32 bits went in").into()),
            IpAddr::V6(_) => IpAddr::V6(first.into()),
        };
        if first != address {
            return Err(AddressError::HostBits {
                text: text.to_owned(),
                range: Self { first, prefix }.to_string(),
            });
        }

        Ok(Self { first, prefix })
    }
}

impl fmt::Display for IpRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix)
    }
}

impl TryFrom<String> for IpRange {
    type Error = AddressError;

    fn try_from(text: String) -> Result<Self, AddressError> {
        text.parse()
    }
}

impl From<IpRange> for String {
    fn from(range: IpRange) -> String {
        range.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_holds_its_addresses_and_no_others() {
        let holds = |range: &str, address: &str| {
            let range: IpRange = range.parse().unwrap();
            range.contains(address.parse().unwrap())
        };
        assert!(holds("192.0.2.0/24", "192.0.2.255"));
        assert!(holds("192.0.2.0/24", "::ffff:192.0.2.7"));
        assert!(!holds("192.0.2.0/24", "192.0.3.0"));
        assert!(!holds("192.0.2.0/24", "2001:db8::1"));
        assert!(holds("192.0.2.7", "192.0.2.7"));
        assert!(!holds("192.0.2.7", "192.0.2.6"));
        assert!(holds("2001:db8::/32", "2001:db8:ffff::1"));
        assert!(!holds("2001:db8::/32", "2001:db9::1"));
        assert!(holds("0.0.0.0/0", "203.0.113.1") && holds("::/0", "2001:db8::1"));
        assert!(!holds("::/0", "203.0.113.1"));
        assert!(holds("2001:db8::1/128", "2001:db8::1"));
    }

    #[test]
    fn a_range_is_within_others_only_if_they_leave_no_gap() {
        for (others, is_within) in [
            (["192.0.2.128/25", "192.0.2.0/25"], true),
            (["192.0.2.0/25", "192.0.2.192/26"], false),
            (["192.0.2.0/25", "192.0.2.128/26"], false),
            (["192.0.2.0/25", "::/0"], false),
        ] {
            let others = others.map(|text| text.parse::<IpRange>().unwrap());
            let range: IpRange = "192.0.2.0/24".parse().unwrap();
            assert_eq!(range.is_within(&others), is_within, "{others:?}");
        }
    }

    #[test]
    fn a_range_has_one_spelling_and_says_which() {
        assert_eq!(
            "192.0.2.7".parse::<IpRange>().unwrap().to_string(),
            "192.0.2.7/32"
        );
        assert_eq!(
            "192.0.2.7/24".parse::<IpRange>().unwrap_err().to_string(),
            "192.0.2.7/24 has bits set after its prefix; the range is 192.0.2.0/24"
        );
        for bad in [
            "",
            "192.0.2.0/33",
            "192.0.2/24",
            "192.0.2.0/+8",
            "192.0.2.0/",
            "::/129",
            "a",
            "::ffff:1.2.3.4/96",
        ] {
            assert_eq!(
                bad.parse::<IpRange>().unwrap_err().to_string(),
                format!("{bad:?} is not an address range such as 192.0.2.0/24 or 2001:db8::/32")
            );
        }
    }
}
