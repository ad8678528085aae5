//! Finds the split order behind each threshold share. The share's row has the order, unless an earlier release wrote
//! that row. The log has it then.

use std::collections::HashMap;

use audit::{AuditEvent, EventName, LogEntry};
use base::Hash;
use split::SplitOrder;
use state::MasterKeyRecord;

/// The orders that the operator joined, as far back as a start reads the log.
#[derive(Debug, Default)]
pub(crate) struct SplitOrderTracker(HashMap<Hash, SplitOrder>);

impl SplitOrderTracker {
    /// Records a log entry at startup. The entry need not be signed, because a threshold share names its order by the
    /// hash.
    pub(crate) fn replay_entry(&mut self, entry: &LogEntry<'_>) {
        if entry.event == Some(EventName::SplitJoined)
            && let Ok(AuditEvent::SplitJoined { order, .. }) = entry.event()
            && let Ok(order) = serde_json::from_value::<SplitOrder>(order)
        {
            self.0.insert(order.hash(), order);
        }
    }

    /// The order of the split that made this key.
    pub(super) fn order_for<'a>(&'a self, key: &'a MasterKeyRecord) -> Option<&'a SplitOrder> {
        let logged = self.0.get(&key.part?.split);
        key.order.as_deref().or(logged)
    }
}
