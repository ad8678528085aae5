//! The parties that share the proxy's capacity: addresses until a signature is verified, customers after that.

use std::net::{IpAddr, Ipv6Addr};

/// A sender that must not crowd others out.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FairnessParty {
    /// Any sender from this network.
    Network(SourceNetwork),
    /// An authenticated customer, by name. All its keys count as one party.
    Customer(String),
    /// All devices that use the named customer's tickets.
    Tickets(String),
}

/// An IPv4 address, or the /64 of an IPv6 address: the range that a single host can control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceNetwork(IpAddr);

impl From<IpAddr> for SourceNetwork {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self(address.into()),
            IpAddr::V6(address) => {
                let prefix = u128::from(address) & !u128::from(u64::MAX);
                Self(Ipv6Addr::from(prefix).into())
            }
        }
    }
}

impl std::fmt::Display for SourceNetwork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            IpAddr::V4(address) => address.fmt(f),
            IpAddr::V6(prefix) => write!(f, "{prefix}/64"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_host_is_one_party_however_many_addresses_it_takes() {
        let network = |text: &str| SourceNetwork::from(text.parse::<IpAddr>().unwrap()).to_string();
        assert_eq!(network("192.0.2.7"), "192.0.2.7");
        assert_eq!(network("::ffff:192.0.2.7"), "192.0.2.7");
        assert_eq!(network("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::/64");
        assert_eq!(network("2001:db8:1:2::1"), "2001:db8:1:2::/64");
        assert_ne!(network("192.0.2.8"), network("192.0.2.7"));
    }
}
