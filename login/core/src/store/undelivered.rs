//! The count of notifications that were given up, which stays until an operator acknowledges it.

use serde::{Deserialize, Serialize};

use super::{LoginStore, NewLoginEvent};
use crate::events::LoginEventKind;
use crate::{LoginContext, Result};

const UNDELIVERED_ROW: &str = "undelivered";

/// How many notifications were given up, and not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndeliveredCounts {
    pub logouts: u32,
    pub emails: u32,
}

impl UndeliveredCounts {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl LoginContext<'_> {
    /// Subtracts what the operator was `shown`, so that whatever was given up since then still counts.
    pub fn acknowledge_undelivered(&self, shown: UndeliveredCounts) -> Result<()> {
        self.atomically(|| {
            self.store.update_undelivered(|counts| {
                counts.logouts = counts.logouts.saturating_sub(shown.logouts);
                counts.emails = counts.emails.saturating_sub(shown.emails);
            })?;
            self.record(&NewLoginEvent {
                detail: Some("the notifications that were given up"),
                ..NewLoginEvent::new(LoginEventKind::Acknowledged)
            })
        })
    }
}

impl LoginStore<'_> {
    pub(crate) fn undelivered(&self) -> Result<UndeliveredCounts> {
        Ok(self.instance_value(UNDELIVERED_ROW)?.unwrap_or_default())
    }

    /// The caller has a transaction open.
    pub(crate) fn update_undelivered(
        &self,
        change: impl FnOnce(&mut UndeliveredCounts),
    ) -> Result<()> {
        self.lock(UNDELIVERED_ROW)?;
        let mut counts = self.undelivered()?;
        change(&mut counts);
        self.put_instance_value(UNDELIVERED_ROW, &counts)
    }
}
