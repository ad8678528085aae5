//! When each set last passed a drill, and when the next is due. Pure: the caller supplies the log and the time.

use std::collections::BTreeMap;

use audit::AuditEvent;
use operator_protocol::operator::DrillStatus;
use quorum::{HolderSet, ManifestChain, SetKind};

const DAY: u64 = 24 * 60 * 60;

/// The history of drills. The tracker is rebuilt from the log at startup, so it survives a restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrillTracker {
    /// Days between drills. 0 means never.
    pub(crate) interval_days: u16,
    /// Each set's last successful drill in Unix seconds, by set id.
    last: BTreeMap<String, u64>,
    /// When an overdue drill was last logged.
    warned: u64,
}

impl DrillTracker {
    pub(crate) fn new(days: u16) -> Self {
        Self {
            interval_days: days,
            ..Self::default()
        }
    }

    /// Records a log entry and its time.
    pub(crate) fn record_event(&mut self, event: &AuditEvent, time: u64) {
        match event {
            AuditEvent::Drill {
                set, outcome, held, ..
            } if outcome == OUTCOME_GOOD => {
                let last = self.last.entry(set.set.to_string()).or_default();
                *last = held.unwrap_or(time).max(*last);
            }
            // Carried over from the closed shards.
            AuditEvent::ShardOpened { drills, .. } => self.last.clone_from(drills),
            AuditEvent::DrillOverdue { .. } => self.warned = self.warned.max(time),
            _ => {}
        }
    }

    /// A set's last successful drill, in Unix seconds.
    pub(crate) fn last(&self, set_id: &str) -> Option<u64> {
        self.last.get(set_id).copied()
    }

    /// One line for each current set that opens backups. Before its first drill, an unlock set counts from its
    /// creation. A recovery quorum is due at once: only a drill shows its holders that the public key in the manifest is
    /// theirs.
    pub(crate) fn report(&self, chain: &ManifestChain, now: u64) -> Vec<DrillStatus> {
        let manifest = chain.current();
        let domain = manifest.domain.as_ref().map(|domain| &domain.set);
        let sets = [
            (SetKind::Unlock, Some(&manifest.unlock)),
            (SetKind::Domain, domain),
        ];

        let line = |kind: SetKind, set: &HolderSet| {
            let id = set.set_id().to_string();
            let last = self.last(&id);
            let from = last.unwrap_or_else(|| set_created_at(chain, set));
            let due = match (kind, last) {
                (SetKind::Domain, None) => Some(from),
                _ => (self.interval_days > 0)
                    .then(|| from.saturating_add(u64::from(self.interval_days) * DAY)),
            };
            DrillStatus {
                kind: kind.as_str().to_owned(),
                set: id,
                last,
                due,
                overdue: due.is_some_and(|due| due <= now),
            }
        };

        let known = sets
            .into_iter()
            .filter_map(|(kind, set)| Some((kind, set?)));
        known.map(|(kind, set)| line(kind, set)).collect()
    }

    /// The warnings to log now: one per overdue set, at most once a day.
    pub(crate) fn warnings(&self, chain: &ManifestChain, now: u64) -> Vec<AuditEvent> {
        if now < self.warned.saturating_add(DAY) {
            return Vec::new();
        }

        let overdue = self.report(chain, now).into_iter();
        overdue
            .filter(|drill| drill.overdue)
            .map(|drill| AuditEvent::DrillOverdue {
                kind: drill.kind,
                due: drill.due.unwrap_or_default(),
            })
            .collect()
    }
}

/// The outcome of a successful drill.
pub(crate) const OUTCOME_GOOD: &str = "good";

/// When the first manifest with this set was made.
fn set_created_at(chain: &ManifestChain, set: &HolderSet) -> u64 {
    let id = set.set_id();
    let mut manifests = chain.manifests().iter().map(|signed| &signed.manifest);
    let first = manifests.find(|manifest| {
        let domain = manifest.domain.as_ref();
        manifest.unlock.set_id() == id || domain.is_some_and(|domain| domain.set.set_id() == id)
    });
    first.map_or(0, |manifest| manifest.created.unix_seconds())
}

#[cfg(test)]
mod tests {
    use audit::ShareSetInfo;
    use base::Hex;

    use super::*;
    use crate::testing::StateFixture;

    fn drill(chain: &ManifestChain, outcome: &str, held: Option<u64>) -> AuditEvent {
        let unlock = &chain.current().unlock;
        AuditEvent::Drill {
            kind: "unlock".to_owned(),
            set: ShareSetInfo {
                set: Hex(*unlock.set_id().as_bytes()),
                epoch: 1,
                m: 1,
                n: 1,
            },
            backup: Hex([7; 32]),
            holders: Vec::new(),
            keys: 1,
            outcome: outcome.to_owned(),
            reason: None,
            held,
        }
    }

    #[test]
    fn a_set_is_overdue_so_many_days_after_its_last_good_drill_or_its_making() {
        let world = StateFixture::new();
        let chain = world.state.chain();
        let made = chain.current().created.unix_seconds();
        let mut tracker = DrillTracker::new(180);
        let line = |tracker: &DrillTracker, now| tracker.report(chain, now).remove(0);
        assert_eq!(
            tracker.report(chain, made).len(),
            1,
            "there is no recovery quorum"
        );
        let due = made + 180 * DAY;
        assert_eq!(
            (line(&tracker, made).last, line(&tracker, made).due),
            (None, Some(due))
        );
        assert!(!line(&tracker, due - 1).overdue && line(&tracker, due).overdue);

        tracker.record_event(&drill(chain, "failed", None), due);
        assert!(line(&tracker, due).overdue, "a failed one does not count");
        tracker.record_event(&drill(chain, OUTCOME_GOOD, None), due);
        assert_eq!(line(&tracker, due).due, Some(due + 180 * DAY));
        tracker.record_event(&drill(chain, OUTCOME_GOOD, Some(due - DAY)), due + 5);
        assert_eq!(
            line(&tracker, due).last,
            Some(due),
            "an older one changes nothing"
        );

        let never = DrillTracker::new(0);
        let line = line(&never, u64::MAX);
        assert_eq!((line.due, line.overdue), (None, false));
    }

    #[test]
    fn an_overdue_drill_is_logged_once_a_day() {
        let world = StateFixture::new();
        let chain = world.state.chain();
        let due = chain.current().created.unix_seconds() + DAY;
        let mut tracker = DrillTracker::new(1);
        assert!(tracker.warnings(chain, due - 1).is_empty());
        let said = tracker.warnings(chain, due);
        let kind = "unlock".to_owned();
        assert_eq!(said, [AuditEvent::DrillOverdue { kind, due }]);
        tracker.record_event(&said[0], due);
        assert!(tracker.warnings(chain, due + DAY - 1).is_empty());
        assert_eq!(tracker.warnings(chain, due + DAY).len(), 1);
    }
}
