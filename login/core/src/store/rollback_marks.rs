//! The marks by which a verifier detects a rollback of PostgreSQL.
//!
//! | what happened | the witness |
//! |---|---|
//! | a dump was loaded | the row `origin` names the transaction and the table that wrote it. A copy of the row lies in another transaction. This needs no disk |
//! | older files of the server were started | `meta.generation` is below this machine's anchor |
//! | the same, and another verifier has worked on since | the first mark of each era leaps ahead, and the row `gaps` keeps the generations that it skipped. This machine's anchor is among them |
//! | the same, and only a verifier that was away is left | none. [`DatabaseHistoryEnd::suggests_rollback`] decides by how the database's history ends |
//!
//! Counting every commit would make all verifiers wait for one row. So each verifier leaves a mark once a minute.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base::sync::lock;
use serde::{Deserialize, Serialize};

use super::LoginStore;
use super::cluster_members::HEARTBEAT_TIMEOUT;
use crate::cluster_members::{ClusterMember, STOPPED};
use crate::{Error, Result, Seconds};

const ORIGIN_ROW: &str = "origin";
const GAPS_ROW: &str = "gaps";
/// A verifier that stays down for more starts of the server than this has no witness left in `gaps`.
const MAX_GAPS: usize = 100;
/// A running verifier marks a new era within about two seconds. A starting verifier waits this long for such a mark.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(5);
const WITNESS_POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default, Serialize, Deserialize)]
struct GenerationGaps {
    /// The era of the last mark.
    era: String,
    /// No generation strictly between two of these was ever committed here.
    skipped: Vec<(i64, i64)>,
    /// When the database was last used before each gap, by the gap's first generation. An earlier release drops this.
    #[serde(default)]
    used_until: BTreeMap<i64, Seconds>,
}

impl GenerationGaps {
    /// The last generation before the gap that contains `generation`, if there is such a gap.
    fn start_of_gap_with(&self, generation: i64) -> Option<i64> {
        self.skipped
            .iter()
            .find(|(from, to)| *from < generation && generation < *to)
            .map(|(from, _)| *from)
    }
}

/// What a starting verifier finds in a database whose server has restarted since the last mark.
struct DatabaseHistoryEnd {
    /// The last heartbeat of each verifier.
    heartbeats: Vec<ClusterMember>,
    generation: i64,
    now: Seconds,
    /// Whether the server replayed its log when it started, as it does from a base backup, from a snapshot of a running
    /// server, as a standby, and after a crash.
    has_recovered: bool,
}

impl DatabaseHistoryEnd {
    /// Whether other verifiers may have worked on after this end, so that only their anchors could show a rollback.
    fn suggests_rollback(&self, own_name: &str, anchored: i64) -> bool {
        let Some(end) = self.heartbeats.iter().map(|one| one.seen_at).max() else {
            return false;
        };
        let (stopped, running): (Vec<_>, Vec<_>) = self
            .heartbeats
            .iter()
            .filter(|one| one.seen_at > end.saturating_sub(HEARTBEAT_TIMEOUT))
            .partition(|one| one.release == STOPPED);

        // This verifier saw the end, so its anchor is the witness.
        if running.iter().any(|one| one.name == own_name) {
            return false;
        }

        // The only verifier at the end wrote the last mark. A new container has another name, but the same anchor.
        let has_anchor = anchored > 0;
        if has_anchor && anchored == self.generation && running.len() + stopped.len() == 1 {
            return false;
        }

        let has_stopped_at_the_end = stopped.iter().any(|one| one.name == own_name);
        if running.is_empty() {
            // After an orderly stop, only a spare has doubts.
            let is_spare = has_anchor && !has_stopped_at_the_end && anchored != self.generation;
            return is_spare && self.has_recovered;
        }

        let is_old = end <= self.now - HEARTBEAT_TIMEOUT;
        if !has_anchor {
            // New pods start all the time: during a fail-over, and after the server was stopped before the old pods.
            return self.has_recovered && is_old;
        }

        // A restored server may have been restarted again, which hides its recovery. But in a restart of all machines,
        // this verifier may merely have stopped before the server, and the others after it.
        self.has_recovered || (is_old && !has_stopped_at_the_end)
    }
}

impl LoginStore<'_> {
    /// Whether the rows are a copy, or lack the mark that this machine has anchored.
    pub(super) fn was_rolled_back(&self, anchored: i64) -> Result<bool> {
        let sql = "SELECT count(*) FROM site WHERE name = ?1 AND content != '\"' || xmin::text || ' ' || tableoid::text || '\"'";
        // In this order, because a leap raises the generation and writes its gap in one commit.
        let is_behind = self.generation()? < anchored;
        let gaps: GenerationGaps = self.instance_value(GAPS_ROW)?.unwrap_or_default();
        Ok(is_behind
            || gaps.start_of_gap_with(anchored).is_some()
            || self.query_value(sql, &[&ORIGIN_ROW])?)
    }

    /// For a starting verifier: whether the database looks restored, and no running verifier vouches for it with a mark.
    pub(super) fn lacks_witness(&self, own_name: &str, anchored: i64) -> Result<bool> {
        if !self.is_last_mark_from_earlier_era()? {
            return Ok(false);
        }

        // A server that withholds this function may have recovered.
        let sql = "SELECT (pg_last_wal_replay_lsn() IS NOT NULL)::integer";
        let end = DatabaseHistoryEnd {
            heartbeats: self.cluster_members(0)?,
            generation: self.head().generation,
            now: self.head().now,
            has_recovered: self.query_value(sql, &[]).unwrap_or(true),
        };
        if !end.suggests_rollback(own_name, anchored) {
            return Ok(false);
        }

        let began = Instant::now();
        while self.is_last_mark_from_earlier_era()? {
            if began.elapsed() > WITNESS_TIMEOUT {
                return Ok(true);
            }
            std::thread::sleep(WITNESS_POLL_INTERVAL);
        }
        Ok(false)
    }

    fn is_last_mark_from_earlier_era(&self) -> Result<bool> {
        let gaps: Option<GenerationGaps> = self.instance_value(GAPS_ROW)?;
        Ok(gaps.is_some_and(|gaps| gaps.era != self.head().era.to_string()))
    }

    /// From what time a database that was rolled back lacks changes.
    pub(super) fn lost_since(&self, anchored: i64) -> Result<Option<Seconds>> {
        let gaps: GenerationGaps = self.instance_value(GAPS_ROW)?.unwrap_or_default();
        match gaps.start_of_gap_with(anchored) {
            // Other verifiers have used the database since the rollback.
            Some(start) => Ok(gaps.used_until.get(&start).copied()),
            None => self.last_used_at(),
        }
    }

    /// Examines the schema, counts one more generation, and anchors it.
    pub(super) fn write_rollback_mark(&self) -> Result<()> {
        self.verify_postgres_schema()?;
        let state_dir = self.database.state_dir();
        let era = self.head().era.to_string();
        let anchored = state_dir.generation();

        let generation = self.atomically(|| {
            self.lock("the marks")?;
            // A new mark would cover the trace.
            if self.was_rolled_back(anchored)? {
                return Err(rollback_error());
            }

            let before = self.generation()?;
            let mut gaps: GenerationGaps = self.instance_value(GAPS_ROW)?.unwrap_or_default();
            if gaps.era == era {
                self.raise_generation_above(before)?;
            } else {
                self.leap_generation(before)?;
                gaps.era = era;
                gaps.skipped.insert(0, (before, self.generation()?));
                gaps.skipped.truncate(MAX_GAPS);
                if let Some(time) = self.last_used_at()? {
                    gaps.used_until.insert(before, time);
                }
                gaps.used_until
                    .retain(|start, _| gaps.skipped.iter().any(|(from, _)| from == start));
                self.put_instance_value(GAPS_ROW, &gaps)?;
            }

            self.mark_origin()?;
            self.generation()
        })?;

        *lock(&self.database.marked_era) = Some(self.head().era);
        state_dir.raise_anchor(generation)
    }

    /// Every transaction that rewrites the row `origin` must call this, or the row looks like a copy.
    pub(super) fn mark_origin(&self) -> Result<()> {
        let sql = "SELECT pg_current_xact_id()::xid::text || ' ' || 'site'::regclass::oid::text";
        self.put_instance_value(ORIGIN_ROW, &self.query_value::<String>(sql, &[])?)
    }

    /// For a backup, and for a database that is being treated as restored.
    pub(super) fn forget_marks(&self) -> Result<()> {
        self.run(
            "DELETE FROM site WHERE name IN (?1, ?2)",
            &[&ORIGIN_ROW, &GAPS_ROW],
        )
    }

    /// Raises the generation to the time in milliseconds, which is beyond the anchors of all machines.
    pub(super) fn leap_generation(&self, anchored: i64) -> Result<()> {
        let sql = "SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint";
        self.raise_generation_above(anchored.max(self.query_value(sql, &[])?))
    }
}

pub(super) fn rollback_error() -> Error {
    Error::Broken("the database was rolled back to an earlier state".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_members::VerifierDetails;
    use crate::{DAY, MINUTE};

    const END: Seconds = 20_000 * DAY;
    const RUNNING: &str = "1.0.0";

    #[test]
    fn only_a_history_that_others_may_have_continued_suggests_a_rollback() {
        // Each case has the other verifier's last state, this one's with its age at the end, this one's anchor,
        // and four verdicts: soon and late after a clean start of the server, then soon and late after a recovery.
        let never = [false; 4];
        let [none, older, last] = [0, 1, 2];
        #[rustfmt::skip]
        let cases = [
            ("orderly stop",           STOPPED, Some((STOPPED, 0)),      older, never),
            ("switch to a spare",      STOPPED, Some((STOPPED, DAY)),    older, [false, false, true, true]),
            ("new container",          STOPPED, None,                    last,  never),
            ("new container, crash",   RUNNING, None,                    last,  never),
            ("spare's mark is last",   RUNNING, Some((STOPPED, MINUTE)), last,  [false, false, true, true]),
            ("new pod after a stop",   STOPPED, None,                    none,  never),
            ("power cut",              RUNNING, Some((RUNNING, MINUTE)), older, never),
            ("stopped before others",  RUNNING, Some((STOPPED, MINUTE)), older, [false, false, true, true]),
            ("cold spare",             RUNNING, Some((STOPPED, DAY)),    older, [false, true, true, true]),
            ("spare that was killed",  RUNNING, Some((RUNNING, DAY)),    older, [false, true, true, true]),
            ("spare that never ran",   RUNNING, None,                    older, [false, true, true, true]),
            ("new pod or new machine", RUNNING, None,                    none,  [false, false, false, true]),
        ];

        let details = VerifierDetails::default();
        for (case, other, own, anchored, expected) in cases {
            let mut heartbeats = vec![ClusterMember::new("other", other, &details, END)];
            if let Some((release, age)) = own {
                heartbeats.push(ClusterMember::new("own", release, &details, END - age));
            }

            let starts = [(false, MINUTE), (false, DAY), (true, MINUTE), (true, DAY)];
            let verdicts = starts.map(|(has_recovered, delay)| {
                let end = DatabaseHistoryEnd {
                    heartbeats: heartbeats.clone(),
                    generation: last,
                    now: END + delay,
                    has_recovered,
                };
                end.suggests_rollback("own", anchored)
            });
            assert_eq!(verdicts, expected, "{case}");
        }
    }
}
