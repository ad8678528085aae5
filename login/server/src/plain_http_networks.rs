//! The networks on which an operator may allow plain HTTP.

use std::net::IpAddr;
use std::sync::LazyLock;

use wire::address::IpRange;

/// Loopback, and the ranges of RFC 1918, RFC 6598 and RFC 4193. Link-local addresses are left out, because no container has
/// one, and clouds have services of their own there.
static PRIVATE: LazyLock<[IpRange; 7]> = LazyLock::new(|| {
    [
        "127.0.0.0/8",
        "::1",
        "10.0.0.0/8",
        "172.16.0.0/12",
        "192.168.0.0/16",
        "100.64.0.0/10",
        "fc00::/7",
    ]
    .map(|range| range.parse().expect("these are ranges"))
});

pub(crate) fn contains(address: IpAddr) -> bool {
    PRIVATE.iter().any(|range| range.contains(address))
}

pub(crate) fn contains_range(range: &IpRange) -> bool {
    range.is_within(&*PRIVATE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_and_link_local_addresses_are_not_private() {
        for address in [
            "10.89.0.3",
            "172.31.0.1",
            "100.64.0.1",
            "fd12::1",
            "::ffff:10.0.0.1",
        ] {
            assert!(contains(address.parse().unwrap()), "{address}");
        }
        for address in [
            "192.0.2.1",
            "172.32.0.1",
            "169.254.0.1",
            "fe80::1",
            "0.0.0.0",
            "2001:db8::1",
        ] {
            assert!(!contains(address.parse().unwrap()), "{address}");
        }
        assert!(contains_range(&"10.244.0.0/16".parse().unwrap()));
        assert!(!contains_range(&"10.0.0.0/7".parse().unwrap()));
    }
}
