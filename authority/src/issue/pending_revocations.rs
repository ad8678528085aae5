//! Identities whose revocation is waiting for the controller, which may itself be waiting for the HSM.
//!
//! They get no permits meanwhile. Pending revocations are kept only in memory. Only the finished revocation is durable,
//! and the caller is told if it fails.

use std::sync::{Arc, Weak};

use state::{CustomerId, PointPrefix};

/// Blocks permits for one identity until it is dropped.
#[derive(Debug)]
pub(crate) struct PendingRevocation {
    pub(crate) customer: CustomerId,
    /// The identity's points `A` under every suite.
    pub(crate) points: [PointPrefix; 3],
    /// No permit is issued for this day or a later one.
    pub(crate) from: u32,
}

/// All pending revocations. There is at most one per request that is waiting for the controller.
#[derive(Debug, Default)]
pub(crate) struct PendingRevocations(Vec<Weak<PendingRevocation>>);

impl PendingRevocations {
    /// Blocks permits for an identity.
    pub(crate) fn add(&mut self, revocation: PendingRevocation) -> Arc<PendingRevocation> {
        let revocation = Arc::new(revocation);
        self.0.retain(|other| other.strong_count() > 0);
        self.0.push(Arc::downgrade(&revocation));
        revocation
    }

    /// The first day for which this customer's devices with this point get no permits.
    pub(crate) fn blocked_from(&self, customer: &CustomerId, point: &PointPrefix) -> Option<u32> {
        let pending = self.0.iter().filter_map(Weak::upgrade);
        pending
            .filter(|revocation| {
                revocation.customer == *customer && revocation.points.contains(point)
            })
            .map(|revocation| revocation.from)
            .min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_held_back_for_as_long_as_somebody_holds_it() {
        let acme = "acme".parse().unwrap();
        let beta = "beta".parse().unwrap();
        let mut holds = PendingRevocations::default();
        let add = |holds: &mut PendingRevocations, from| {
            holds.add(PendingRevocation {
                customer: CustomerId::clone(&acme),
                points: [[1; 16], [2; 16], [3; 16]],
                from,
            })
        };
        let late = add(&mut holds, 12);
        let early = add(&mut holds, 10);
        assert_eq!(holds.blocked_from(&acme, &[2; 16]), Some(10));
        assert_eq!(holds.blocked_from(&acme, &[4; 16]), None);
        assert_eq!(holds.blocked_from(&beta, &[2; 16]), None);
        drop(early);
        assert_eq!(holds.blocked_from(&acme, &[2; 16]), Some(12));
        drop(late);
        assert_eq!(holds.blocked_from(&acme, &[2; 16]), None);
    }
}
