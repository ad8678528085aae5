//! Identities whose revocation is waiting for the controller, which may itself be waiting for the HSM.
//!
//! They get no permits meanwhile. Pending revocations are kept only in memory. Only the finished revocation is durable,
//! and the caller is told if it fails.

use std::sync::{Arc, Weak};

use state::{CustomerId, PointMark};

/// Blocks permits for one identity until it is dropped.
#[derive(Debug)]
pub(crate) struct Hold {
    pub(crate) customer: CustomerId,
    /// The identity's points `A` under every suite.
    pub(crate) points: [PointMark; 3],
    /// No permit is issued for this day or a later one.
    pub(crate) from: u32,
}

/// All pending revocations. There is at most one per request that is waiting for the controller.
#[derive(Debug, Default)]
pub(crate) struct Holds(Vec<Weak<Hold>>);

impl Holds {
    /// Blocks permits for an identity.
    pub(crate) fn add(&mut self, hold: Hold) -> Arc<Hold> {
        let hold = Arc::new(hold);
        self.0.retain(|other| other.strong_count() > 0);
        self.0.push(Arc::downgrade(&hold));
        hold
    }

    /// The first day for which this customer's devices with this point get no permits.
    pub(crate) fn held_from(&self, customer: &CustomerId, point: &PointMark) -> Option<u32> {
        let held = self.0.iter().filter_map(Weak::upgrade);
        held.filter(|hold| hold.customer == *customer && hold.points.contains(point))
            .map(|hold| hold.from)
            .min()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_held_back_for_as_long_as_somebody_holds_it() {
        let acme = "acme".parse().unwrap();
        let beta = "beta".parse().unwrap();
        let mut holds = Holds::default();
        let add = |holds: &mut Holds, from| {
            holds.add(Hold {
                customer: CustomerId::clone(&acme),
                points: [[1; 16], [2; 16], [3; 16]],
                from,
            })
        };
        let late = add(&mut holds, 12);
        let early = add(&mut holds, 10);
        assert_eq!(holds.held_from(&acme, &[2; 16]), Some(10));
        assert_eq!(holds.held_from(&acme, &[4; 16]), None);
        assert_eq!(holds.held_from(&beta, &[2; 16]), None);
        drop(early);
        assert_eq!(holds.held_from(&acme, &[2; 16]), Some(12));
        drop(late);
        assert_eq!(holds.held_from(&acme, &[2; 16]), None);
    }
}
