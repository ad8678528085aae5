//! Who can show that lost commits held no restriction.
//!
//! A witness is a verifier whose anchor has followed the database to the end of its history. One that kept running is a
//! witness alone. One that starts may have missed the end, so it needs each verifier that was running last. Sign-ins
//! wait until those have started, or until an operator acknowledges the loss in their place.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::cluster_members::HEARTBEAT_TIMEOUT;
use super::{LoginStore, RollbackAlarm};
use crate::cluster_members::{ClusterMember, STOPPED};
use crate::{Result, Seconds};

const WITNESSES_ROW: &str = "witnesses";
/// A running verifier marks a new era within about two seconds. A starting verifier waits this long for such a mark.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
const WITNESS_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The verifiers that the sign-ins wait for, and the alarm that stands until the last of them has started.
#[derive(Serialize, Deserialize)]
pub(super) struct AwaitedWitnesses {
    pub(super) names: BTreeSet<String>,
    pub(super) alarm: RollbackAlarm,
}

/// The time before this verifier's start in which, by the database, none was running.
///
/// A snapshot of the whole machine takes the anchor back too. Only the D-TAs' logs then show that the login service
/// made requests in that time.
#[derive(Default)]
pub(super) struct VerifierDowntime {
    pub(super) period: Range<Seconds>,
    /// The D-TAs that have logged such a request.
    pub(super) contradicted_by: BTreeSet<String>,
}

impl LoginStore<'_> {
    /// For a starting verifier: the verifiers that may have seen commits which the database has lost.
    pub(super) fn missing_witnesses(&self, own_name: &str, anchored: i64) -> Result<Vec<String>> {
        let generation = self.generation()?;
        let is_older = generation < anchored || self.is_copy()?;
        if !is_older && !self.is_last_mark_from_earlier_era()? {
            return Ok(Vec::new());
        }

        // A server replays its log when it starts from a base backup, from a snapshot of a running server, as a
        // standby, and after a crash. One that withholds this function may have done so.
        let sql = "SELECT (pg_last_wal_replay_lsn() IS NOT NULL)::integer";
        let end = DatabaseHistoryEnd {
            heartbeats: self.cluster_members(0)?,
            generation,
            now: self.head().now,
            may_be_cut: is_older || self.query_value(sql, &[]).unwrap_or(true),
        };
        let missing = end.missing_witnesses(own_name, anchored);

        let began = Instant::now();
        while !missing.is_empty() && self.generation()? == generation {
            if began.elapsed() >= WITNESS_TIMEOUT {
                return Ok(missing);
            }
            std::thread::sleep(WITNESS_POLL_INTERVAL);
        }
        Ok(Vec::new())
    }

    /// Halts the sign-ins until these verifiers have started. The caller has the exclusive lock, and begins an era.
    pub(super) fn await_witnesses(
        &self,
        names: &[String],
        lost_since: Option<Seconds>,
    ) -> Result<()> {
        let mut awaited = AwaitedWitnesses {
            names: names.iter().cloned().collect(),
            alarm: RollbackAlarm {
                detected_at: self.head().now,
                lost_since,
                halts: true,
                awaits_witnesses: true,
            },
        };
        if let Some(earlier) = self.awaited_witnesses()? {
            awaited.names.extend(earlier.names);
            awaited.alarm = awaited.alarm.merged_with(earlier.alarm);
        }

        // A further rollback must not end the wait.
        self.note_restriction();
        self.put_instance_value(WITNESSES_ROW, &awaited)
    }

    /// For a verifier whose anchor has shown no lost restriction, or has halted the sign-ins itself.
    pub(super) fn stop_awaiting_witness(&self, own_name: &str) -> Result<()> {
        if !self.is_awaited_witness(own_name)? {
            return Ok(());
        }

        self.atomically(|| {
            self.lock(WITNESSES_ROW)?;
            let Some(mut awaited) = self.awaited_witnesses()? else {
                return Ok(());
            };
            awaited.names.remove(own_name);
            match awaited.names.is_empty() {
                true => self.stop_awaiting_witnesses(),
                false => self.put_instance_value(WITNESSES_ROW, &awaited),
            }
        })
    }

    pub(super) fn stop_awaiting_witnesses(&self) -> Result<()> {
        self.run("DELETE FROM site WHERE name = ?1", &[&WITNESSES_ROW])
    }

    pub(super) fn awaited_witnesses(&self) -> Result<Option<AwaitedWitnesses>> {
        self.instance_value(WITNESSES_ROW)
    }

    pub(super) fn is_awaited_witness(&self, name: &str) -> Result<bool> {
        Ok((self.awaited_witnesses()?).is_some_and(|awaited| awaited.names.contains(name)))
    }

    /// Whether the heartbeats since about `now` show a running verifier with another name.
    pub(super) fn has_other_verifier(&self, own_name: &str, now: Seconds) -> Result<bool> {
        let members = self.cluster_members(now)?;
        Ok((members.iter()).any(|one| one.release != STOPPED && one.name != own_name))
    }
}

/// What a starting verifier finds in a database that no verifier has marked since its server started.
struct DatabaseHistoryEnd {
    /// The last heartbeat of each verifier.
    heartbeats: Vec<ClusterMember>,
    generation: i64,
    now: Seconds,
    /// False after a clean restart of the server.
    may_be_cut: bool,
}

impl DatabaseHistoryEnd {
    fn missing_witnesses(&self, own_name: &str, anchored: i64) -> Vec<String> {
        let Some(end) = self.heartbeats.iter().map(|one| one.seen_at).max() else {
            return Vec::new();
        };
        let mut last = Vec::from_iter(&self.heartbeats);
        last.retain(|one| one.seen_at > end.saturating_sub(HEARTBEAT_TIMEOUT));
        let was_running = last.iter().any(|one| one.release != STOPPED);

        // A verifier is a witness only with its anchor. A new container has another name, but the same anchor.
        let is_successor = anchored == self.generation && last.len() == 1;
        let is_own = |one: &ClusterMember| anchored > 0 && (is_successor || one.name == own_name);

        // A restored server may have been restarted again, which hides its recovery.
        let is_abandoned = was_running
            && end <= self.now - HEARTBEAT_TIMEOUT
            && !last.iter().any(|one| is_own(one));
        if !self.may_be_cut && !is_abandoned {
            return Vec::new();
        }

        // If all had stopped, any of them may have started again.
        last.retain(|one| !is_own(one) && (one.release != STOPPED || !was_running));
        last.iter().map(|one| one.name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_members::VerifierDetails;
    use crate::{DAY, MINUTE};

    const END: Seconds = 20_000 * DAY;
    const RUNNING: &str = "1.0.0";

    #[test]
    fn a_starting_verifier_needs_those_that_may_have_continued_the_history() {
        // Each case has the other verifier's last state, this one's with its age at the end, this one's anchor,
        // and who is missing: soon and late after a clean start of the server, then after a recovery.
        let [none, older, last] = [0, 1, 2];
        #[rustfmt::skip]
        let cases = [
            ("orderly stop",           STOPPED, Some((STOPPED, 0)),      older, ["", "", "other"]),
            ("switch to a spare",      STOPPED, Some((STOPPED, DAY)),    older, ["", "", "other"]),
            ("new container",          STOPPED, None,                    last,  ["", "", ""]),
            ("new container, crash",   RUNNING, None,                    last,  ["", "", ""]),
            ("spare's mark is last",   RUNNING, Some((STOPPED, MINUTE)), last,  ["", "", "other"]),
            ("new pod after a stop",   STOPPED, None,                    none,  ["", "", "other"]),
            ("power cut",              RUNNING, Some((RUNNING, MINUTE)), older, ["", "", "other"]),
            ("the last to run",        STOPPED, Some((RUNNING, MINUTE)), older, ["", "", ""]),
            ("cold spare",             RUNNING, Some((STOPPED, DAY)),    older, ["", "other", "other"]),
            ("spare that was killed",  RUNNING, Some((RUNNING, DAY)),    older, ["", "other", "other"]),
            ("spare that never ran",   RUNNING, None,                    older, ["", "other", "other"]),
            ("new pod or new machine", RUNNING, None,                    none,  ["", "other", "other"]),
            ("machine that was wiped", STOPPED, Some((RUNNING, MINUTE)), none,  ["", "own", "own"]),
        ];

        let details = VerifierDetails::default();
        for (case, other, own, anchored, expected) in cases {
            let mut heartbeats = vec![ClusterMember::new("other", other, &details, END)];
            if let Some((release, age)) = own {
                heartbeats.push(ClusterMember::new("own", release, &details, END - age));
            }

            let starts = [(false, MINUTE), (false, DAY), (true, MINUTE)];
            let missing = starts.map(|(may_be_cut, delay)| {
                let end = DatabaseHistoryEnd {
                    heartbeats: heartbeats.clone(),
                    generation: last,
                    now: END + delay,
                    may_be_cut,
                };
                end.missing_witnesses("own", anchored).join(" ")
            });
            assert_eq!(missing, expected, "{case}");
        }
    }
}
