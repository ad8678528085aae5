//! Notices when everybody signs in from one address, as they do behind a proxy that does not pass on their own.
//!
//! Only successful sign-ins count, so an unauthenticated caller cannot cause the hint. An office behind one gateway looks
//! the same, so it feeds no metric.

use std::collections::HashSet;
use std::net::IpAddr;

use crate::plain_http_networks;

/// How many different users must have signed in from the address.
const MIN_USERS: usize = 5;

/// The latest sign-ins at this verifier, back to the last one from another address.
#[derive(Default)]
pub(super) struct SharedAddressDetector {
    address: Option<IpAddr>,
    /// At most [`MIN_USERS`].
    users: HashSet<String>,
}

impl SharedAddressDetector {
    pub(super) fn record_sign_in(&mut self, user: &str, address: &str, is_relayed: bool) {
        // A public address is usually an office's, unless the request shows that a proxy has sent it.
        let address = address.parse().ok();
        let address =
            address.filter(|address| is_relayed || plain_http_networks::contains(*address));
        if address != self.address {
            self.address = address;
            self.users.clear();
        }

        if self.users.len() < MIN_USERS {
            self.users.insert(user.to_owned());
        }
    }

    pub(super) fn shared_address(&self) -> Option<IpAddr> {
        self.address.filter(|_| self.users.len() >= MIN_USERS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_several_users_at_a_private_or_relayed_address_share_it() {
        let several = ["a", "b", "c", "d", "e"];
        for (users, address, is_relayed, is_shared) in [
            (several, "10.0.0.1", false, true),
            (several, "192.0.2.1", true, true),
            (several, "192.0.2.1", false, false),
            (["a", "b", "c", "d", "a"], "10.0.0.1", false, false),
        ] {
            let mut detector = SharedAddressDetector::default();
            for user in users {
                detector.record_sign_in(user, address, is_relayed);
            }
            assert_eq!(detector.shared_address().is_some(), is_shared, "{address}");

            detector.record_sign_in("a", "10.0.0.2", false);
            assert_eq!(detector.shared_address(), None);
        }
    }
}
