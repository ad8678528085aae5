//! The alarm that a loss of commits raises for all verifiers.
//!
//! Sign-ins go on if a witness shows that no restriction was among the lost commits. Otherwise the alarm halts them,
//! until an operator acknowledges it.

use base::sync::lock;
use serde::{Deserialize, Serialize};

use super::{LoginStore, NewLoginEvent};
use crate::email::format_time;
use crate::events::LoginEventKind;
use crate::ids::DatabaseEra;
use crate::settings::LoginSettings;
use crate::{Error, LoginContext, Result, Seconds, random};

/// The alarm has its own row of the table `site`, because an earlier release drops unknown members from its rows.
pub(super) const ROLLBACK_ALARM_ROW: &str = "rollback alarm";

/// A rollback of the database that no operator has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackAlarm {
    pub detected_at: Seconds,
    /// Changes from this time on may be lost. `None` if the database does not show when it was last used.
    pub lost_since: Option<Seconds>,
    /// No witness has shown that the lost changes took no right away, so nobody can sign in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub halts: bool,
    /// The halt may end without an operator, once other verifiers have started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_witnesses: bool,
}

impl RollbackAlarm {
    /// What the rollback has lost, as a clause.
    pub fn describe_loss(&self) -> String {
        match self.lost_since {
            Some(time) => format!("changes since {} may be lost", format_time(time)),
            None => "any earlier change may be lost".to_owned(),
        }
    }

    /// An `earlier` alarm that is still open may reach further back.
    pub(super) fn merged_with(self, earlier: Self) -> Self {
        Self {
            detected_at: self.detected_at,
            lost_since: self.lost_since.min(earlier.lost_since),
            halts: self.halts || earlier.halts,
            awaits_witnesses: self.awaits_witnesses && (earlier.awaits_witnesses || !earlier.halts),
        }
    }
}

impl LoginContext<'_> {
    /// The open alarm, if it [halts](RollbackAlarm::halts). The database is asked only until there is none.
    pub fn halting_alarm(&self) -> Result<Option<RollbackAlarm>> {
        let serving_era = &self.store.database.serving_era;
        if *lock(serving_era) == Some(self.era()) {
            return Ok(None);
        }

        let alarm = self.store.rollback_alarm()?.filter(|alarm| alarm.halts);
        if alarm.is_none() {
            *lock(serving_era) = Some(self.era());
        }
        Ok(alarm)
    }

    /// Ends the alarm, unless another rollback was detected after the operator saw `shown`.
    pub fn acknowledge_rollback(&self, shown: RollbackAlarm) -> Result<()> {
        self.store.exclusively(|| {
            if self.store.rollback_alarm()? != Some(shown) {
                return Err(Error::Mistake(
                    "the alarm about the rollback has changed meanwhile; run the command again"
                        .to_owned(),
                ));
            }

            // The sessions were spared so far, because the witnesses might have shown that nothing was lost.
            if let Some(awaited) = self.store.awaited_witnesses()? {
                self.store.mark_restored(awaited.alarm.detected_at)?;
                self.store.stop_awaiting_witnesses()?;
            }
            self.store
                .run("DELETE FROM site WHERE name = ?1", &[&ROLLBACK_ALARM_ROW])?;
            self.record(&NewLoginEvent {
                detail: Some("the rollback"),
                ..NewLoginEvent::new(LoginEventKind::Acknowledged)
            })
        })
    }

    /// Whether the database shows neither a running verifier at that time, nor a restore that has lost it.
    pub(crate) fn was_down_at(&self, time: Seconds) -> Result<bool> {
        let is_in_period = lock(&self.store.database.downtime).period.contains(&time);
        Ok(is_in_period && self.store.restored_at()? < Some(time))
    }

    /// Notes that `dta` has logged a request from the [downtime](Self::was_down_at). Once two D-TAs have, halts the
    /// sign-ins, and runs `on_halt` in that transaction. One is not enough, or it could switch the service off.
    pub(crate) fn contradict_downtime(
        &self,
        dta: &str,
        on_halt: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let database = self.store.database;
        let mut downtime = lock(&database.downtime);
        downtime.contradicted_by.insert(dta.to_owned());
        if downtime.contradicted_by.len() < self.settings.master.dtas.len().min(2) {
            return Ok(());
        }
        let lost_since = Some(downtime.period.start);
        drop(downtime);

        self.store.exclusively(|| {
            on_halt()?;
            (self.store).mark_rolled_back(self.settings, self.now, lost_since, true)?;
            self.store.note_restriction();
            match self.store.is_shared() {
                true => self.store.begin_era(),
                false => Ok(()),
            }
        })?;
        if !self.store.is_shared() {
            lock(&database.key).0 = DatabaseEra(random());
        }
        Ok(())
    }
}

impl LoginStore<'_> {
    /// The open alarm. It also halts while witnesses are awaited.
    pub(crate) fn rollback_alarm(&self) -> Result<Option<RollbackAlarm>> {
        let awaited = self.awaited_witnesses()?.map(|awaited| awaited.alarm);
        let raised = self.instance_value(ROLLBACK_ALARM_ROW)?;
        let alarms = awaited.into_iter().chain(raised);
        Ok(alarms.reduce(RollbackAlarm::merged_with))
    }

    /// Treats the database as restored, and raises the alarm. Returns what this loss adds to it. The caller has the
    /// exclusive lock.
    pub(super) fn mark_rolled_back(
        &self,
        settings: &LoginSettings,
        now: Seconds,
        lost_since: Option<Seconds>,
        halts: bool,
    ) -> Result<RollbackAlarm> {
        let found = RollbackAlarm {
            detected_at: now,
            lost_since,
            halts,
            awaits_witnesses: false,
        };
        // After a harmless loss, the awaited witnesses can still end their halt.
        let open = match halts {
            true => self.rollback_alarm()?,
            false => self.instance_value(ROLLBACK_ALARM_ROW)?,
        };
        let alarm = open.map_or(found, |open| found.merged_with(open));

        self.mark_restored(now)?;
        if halts {
            self.await_revocation_lists(settings)?;
            self.stop_awaiting_witnesses()?;
        }
        self.put_instance_value(ROLLBACK_ALARM_ROW, &alarm)?;
        let event = NewLoginEvent {
            detail: Some(&alarm.describe_loss()),
            ..NewLoginEvent::new(LoginEventKind::RolledBack)
        };
        self.insert_events(&[event], now, "")?;
        Ok(found)
    }

    /// The time of the last heartbeat or event.
    pub(super) fn last_used_at(&self) -> Result<Option<Seconds>> {
        let sql = "SELECT max(at) FROM (SELECT max(at) AS at FROM event UNION ALL SELECT max(seen_at) FROM verifier) times";
        self.query_value(sql, &[])
    }
}
