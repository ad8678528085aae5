//! Ranges of network addresses from which a customer calls.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

use super::AddressError;

/// An address range in CIDR notation, such as `192.0.2.0/24` or `2001:db8::/32`. Each range has one spelling.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct IpRange(IpNet);

impl IpRange {
    /// Whether the range contains `address`. An IPv4-mapped IPv6 address counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Whether `ranges` together contain every address of this range.
    pub fn is_within<'a>(&self, ranges: impl IntoIterator<Item = &'a Self>) -> bool {
        let networks = Vec::from_iter(ranges.into_iter().map(|range| range.0));
        IpNet::aggregate(&networks)
            .iter()
            .any(|network| network.contains(&self.0))
    }
}

impl FromStr for IpRange {
    type Err = AddressError;

    /// Parses a range. A bare address is a range of one.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let malformed = || AddressError::IpRange {
            text: text.to_owned(),
        };

        let network: IpNet = match text.parse::<IpAddr>() {
            Ok(address) => address.into(),
            Err(_) => text.parse().map_err(|_| malformed())?,
        };

        // An IPv4-mapped IPv6 range would never match.
        if network.addr().to_canonical() != network.addr() {
            return Err(malformed());
        }
        if network.trunc() != network {
            return Err(AddressError::HostBits {
                text: text.to_owned(),
                range: network.trunc().to_string(),
            });
        }

        Ok(Self(network))
    }
}

impl fmt::Display for IpRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

base::string_serde!(IpRange);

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
            (["0.0.0.0/0", "::/0"], true),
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
            "010.0.0.0/8",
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
