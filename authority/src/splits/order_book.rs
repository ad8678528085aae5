//! Finds the split order behind each threshold share. The share's row has the order, unless an earlier release wrote
//! that row. The log has it then.

use std::collections::HashMap;

use audit::{Entry, Event, EventName};
use base::Hash;
use split::Order;
use state::MasterKey;

/// The orders that the operator joined, as far back as a start reads the log.
#[derive(Debug, Default)]
pub(crate) struct OrderBook(HashMap<Hash, Order>);

impl OrderBook {
    /// Records a log entry at startup. The entry need not be signed, because a threshold share names its order by the
    /// hash.
    pub(crate) fn read(&mut self, entry: &Entry<'_>) {
        if entry.event == Some(EventName::SplitJoined)
            && let Ok(Event::SplitJoined { order, .. }) = entry.event()
            && let Ok(order) = serde_json::from_value::<Order>(order)
        {
            self.0.insert(order.hash(), order);
        }
    }

    /// The order of the split that made this key.
    pub(super) fn of(&self, key: &MasterKey) -> Option<Order> {
        let logged = self.0.get(&key.part?.split);
        key.order.as_deref().or(logged).cloned()
    }
}
