//! The alarm that a detected rollback raises for all verifiers, until an operator acknowledges it.

use base::sync::lock;
use serde::{Deserialize, Serialize};

use super::{LoginStore, NewLoginEvent};
use crate::email::format_time;
use crate::events::LoginEventKind;
use crate::settings::LoginSettings;
use crate::{Error, LoginContext, Result, Seconds};

/// The alarm has its own row of the table `site`, because an earlier release drops unknown members from its rows.
pub(super) const ROLLBACK_ALARM_ROW: &str = "rollback alarm";

/// A rollback of the database that no operator has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackAlarm {
    pub detected_at: Seconds,
    /// Changes from this time on may be lost. `None` if the database does not show when it was last used.
    pub lost_since: Option<Seconds>,
    /// The lost changes may have taken a right away, so nobody can sign in until the alarm is acknowledged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub halts: bool,
}

impl RollbackAlarm {
    /// What the rollback has lost, as a clause.
    pub fn describe_loss(&self) -> String {
        match self.lost_since {
            Some(time) => format!("changes since {} may be lost", format_time(time)),
            None => "any earlier change may be lost".to_owned(),
        }
    }
}

impl LoginContext<'_> {
    /// Whether an alarm that [halts](RollbackAlarm::halts) is open. The database is asked only until there is none.
    pub fn is_halted(&self) -> Result<bool> {
        let serving_era = &self.store.database.serving_era;
        if *lock(serving_era) == Some(self.era()) {
            return Ok(false);
        }

        let is_halted = (self.store.rollback_alarm()?).is_some_and(|alarm| alarm.halts);
        if !is_halted {
            *lock(serving_era) = Some(self.era());
        }
        Ok(is_halted)
    }

    /// Ends the alarm, unless another rollback was detected after the operator saw `shown`.
    pub fn acknowledge_rollback(&self, shown: RollbackAlarm) -> Result<()> {
        self.atomically(|| {
            self.store.lock(ROLLBACK_ALARM_ROW)?;
            if self.store.rollback_alarm()? != Some(shown) {
                return Err(Error::Mistake(
                    "the alarm about the rollback has changed meanwhile; run the command again"
                        .to_owned(),
                ));
            }

            self.store
                .run("DELETE FROM site WHERE name = ?1", &[&ROLLBACK_ALARM_ROW])?;
            self.record(&NewLoginEvent {
                detail: Some("the rollback"),
                ..NewLoginEvent::new(LoginEventKind::Acknowledged)
            })
        })
    }
}

impl LoginStore<'_> {
    pub(crate) fn rollback_alarm(&self) -> Result<Option<RollbackAlarm>> {
        self.instance_value(ROLLBACK_ALARM_ROW)
    }

    /// Treats the database as restored, and raises the alarm. The caller has the exclusive lock.
    pub(super) fn mark_rolled_back(
        &self,
        settings: &LoginSettings,
        now: Seconds,
        mut lost_since: Option<Seconds>,
        mut halts: bool,
    ) -> Result<()> {
        // An alarm that is still open may reach further back.
        if let Some(open) = self.rollback_alarm()? {
            lost_since = lost_since.min(open.lost_since);
            halts |= open.halts;
        }
        let alarm = RollbackAlarm {
            detected_at: now,
            lost_since,
            halts,
        };

        self.mark_restored(settings, now)?;
        self.put_instance_value(ROLLBACK_ALARM_ROW, &alarm)?;
        let event = NewLoginEvent {
            detail: Some(&alarm.describe_loss()),
            ..NewLoginEvent::new(LoginEventKind::RolledBack)
        };
        self.insert_events(&[event], now, "")
    }

    /// The time of the last heartbeat. A backup has no heartbeats, so there it is the time of the last event.
    pub(super) fn last_used_at(&self) -> Result<Option<Seconds>> {
        let sql =
            "SELECT coalesce((SELECT max(seen_at) FROM verifier), (SELECT max(at) FROM event))";
        self.query_value(sql, &[])
    }
}
