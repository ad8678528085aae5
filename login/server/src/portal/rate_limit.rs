//! Counts each address's requests in the current minute.

use std::collections::HashMap;
use std::net::IpAddr;

use listener::fairness_party::SourceNetwork;

use crate::portal_protocol::PortalAudience;

/// Any further networks share one count, so a flood of addresses takes no more memory.
const MAX_NETWORKS: usize = 100_000;
/// An application's server sends requests for all its users.
const APPLICATION_FACTOR: u32 = 10;

#[derive(Default)]
pub(super) struct PortalRateLimiter {
    minute: u64,
    counts: HashMap<(Option<SourceNetwork>, PortalAudience), u32>,
}

impl PortalRateLimiter {
    pub(super) fn admit(
        &mut self,
        caller: IpAddr,
        audience: PortalAudience,
        limit: u32,
        now: u64,
    ) -> bool {
        if self.minute != now / 60 {
            *self = Self {
                minute: now / 60,
                counts: HashMap::new(),
            };
        }

        let own = Some(caller.into()).filter(|own| {
            self.counts.len() < MAX_NETWORKS || self.counts.contains_key(&(Some(*own), audience))
        });
        let count = self.counts.entry((own, audience)).or_default();
        *count = count.saturating_add(1);
        *count
            <= match audience {
                PortalAudience::People => limit,
                PortalAudience::Applications => limit * APPLICATION_FACTOR,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_uses_up_its_own_minute_and_nobody_elses() {
        let mut rates = PortalRateLimiter::default();
        let admitted = [(1, 0), (1, 1), (1, 59), (2, 59), (1, 60)].map(|(host, now)| {
            rates.admit([192, 0, 2, host].into(), PortalAudience::People, 2, now)
        });
        assert_eq!(admitted, [true, true, false, true, true]);
    }
}
