//! The marks by which a verifier detects a rollback of PostgreSQL.
//!
//! Each verifier leaves a mark once a minute, and with each restriction. Counting every commit would make all verifiers
//! wait for one row. Every running verifier anchors the newest mark.
//!
//! | the database | what shows it |
//! |---|---|
//! | lacks the mark in this machine's anchor | `meta.generation` is lower. Or another verifier has worked on since: the first mark of each era leaps ahead, and the row `gaps` keeps the generations that it skipped |
//! | is a copy | the rows of the last mark lie in another transaction, table or database |
//! | may have had a later mark, which this machine has missed | nothing, so `witnesses` asks the other machines |

use std::collections::BTreeMap;

use base::sync::lock;
use serde::{Deserialize, Serialize};

use super::state_dir::DatabaseAnchor;
use super::{LoginStore, RollbackAlarm};
use crate::{Error, Result, Seconds};

const ORIGIN_ROW: &str = "origin";
const GAPS_ROW: &str = "gaps";
/// A verifier that stays down for more starts of the server than this has no witness left in `gaps`.
pub(super) const MAX_GAPS: usize = 100;

/// No generation strictly between these two was ever committed in this database.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct GenerationGap(i64, i64);

impl GenerationGap {
    pub(super) fn contains(self, generation: i64) -> bool {
        self.0 < generation && generation < self.1
    }
}

#[derive(Default, Serialize, Deserialize)]
struct GenerationGaps {
    /// The era of the last mark.
    era: String,
    skipped: Vec<GenerationGap>,
    /// When the database was last used before each gap, by the gap's first generation. An earlier release drops this.
    #[serde(default)]
    used_until: BTreeMap<i64, Seconds>,
    /// The database's OID, which alone tells it from a copy that had it as its template. An earlier release drops this.
    #[serde(default)]
    database: Option<i64>,
}

impl GenerationGaps {
    /// The last generation before the gap that contains `generation`, if there is such a gap.
    fn start_of_gap_with(&self, generation: i64) -> Option<i64> {
        let gap = self.skipped.iter().find(|gap| gap.contains(generation))?;
        Some(gap.0)
    }
}

impl LoginStore<'_> {
    /// Whether the database is a copy, or lacks something that this machine has anchored.
    pub(super) fn was_rolled_back(&self, anchor: DatabaseAnchor) -> Result<bool> {
        Ok(self.lacks_generation(anchor.generation)?
            || self.has_overlooked_restriction(anchor)?
            || self.is_copy()?)
    }

    pub(super) fn lacks_generation(&self, generation: i64) -> Result<bool> {
        // In this order, because a leap raises the generation and writes its gap in one commit.
        Ok(self.generation()? < generation || self.gaps()?.start_of_gap_with(generation).is_some())
    }

    /// A mark writes `meta` and the row `origin` in one transaction, and a dump brings both back in others. A tool that
    /// compacts tables, such as `pg_repack`, moves only `origin`, because `meta` has no key.
    pub(super) fn is_copy(&self) -> Result<bool> {
        let sql = "SELECT count(*) FROM site, meta WHERE name = ?1 AND content NOT IN (
                   '\"' || site.xmin::text || ' ' || site.tableoid::text || '\"',
                   '\"' || meta.xmin::text || ' ' || site.tableoid::text || '\"')";
        if self.query_value(sql, &[&ORIGIN_ROW])? {
            return Ok(true);
        }

        let own = self.database_oid()?;
        Ok(self.gaps()?.database.is_some_and(|marked| marked != own))
    }

    fn database_oid(&self) -> Result<i64> {
        let sql =
            "SELECT oid::bigint FROM pg_catalog.pg_database WHERE datname = current_database()";
        self.query_value(sql, &[])
    }

    fn gaps(&self) -> Result<GenerationGaps> {
        Ok(self.instance_value(GAPS_ROW)?.unwrap_or_default())
    }

    pub(super) fn is_last_mark_from_earlier_era(&self) -> Result<bool> {
        let gaps: Option<GenerationGaps> = self.instance_value(GAPS_ROW)?;
        Ok(gaps.is_some_and(|gaps| gaps.era != self.head().era.to_string()))
    }

    /// From what time a database that was rolled back lacks changes.
    pub(super) fn lost_since(&self, anchor: DatabaseAnchor) -> Result<Option<Seconds>> {
        // In the first two cases, other verifiers have used the database since the rollback.
        if self.has_overlooked_restriction(anchor)? {
            return self.remembered_loss_since();
        }
        let gaps = self.gaps()?;
        match gaps.start_of_gap_with(anchor.generation) {
            Some(start) => Ok(gaps.used_until.get(&start).copied()),
            None => self.last_used_at(),
        }
    }

    /// Examines the schema, counts one more generation, and anchors it.
    pub(super) fn write_rollback_mark(&self) -> Result<()> {
        self.verify_postgres_schema()?;
        let (generation, restriction) = self.atomically(|| {
            self.advance_mark()?;
            Ok((self.generation()?, self.last_restriction()?))
        })?;

        *lock(&self.database.marked_era) = Some(self.head().era);
        (self.database.state_dir()).anchor_mark(generation, restriction)
    }

    /// Counts one more generation. The open transaction must take no lock after this.
    pub(super) fn advance_mark(&self) -> Result<()> {
        let anchor = self.database.state_dir().anchor();
        self.lock("the marks")?;
        // A new mark would cover the trace.
        if self.was_rolled_back(anchor)? {
            return Err(rollback_error());
        }

        let era = self.head().era.to_string();
        let before = self.generation()?;
        let mut gaps = self.gaps()?;
        if gaps.era == era && gaps.database.is_some() {
            self.raise_generation_above(before)?;
        } else {
            self.leap_generation(before)?;
            gaps.era = era;
            gaps.database = Some(self.database_oid()?);
            (gaps.skipped).insert(0, GenerationGap(before, self.generation()?));
            gaps.skipped.truncate(MAX_GAPS);
            if let Some(time) = self.last_used_at()? {
                gaps.used_until.insert(before, time);
            }
            gaps.used_until
                .retain(|start, _| gaps.skipped.iter().any(|gap| gap.0 == *start));
            self.put_instance_value(GAPS_ROW, &gaps)?;
        }

        self.mark_origin()
    }

    /// After a rollback: leaps beyond all anchors, so that no other verifier raises the same alarm again.
    pub(super) fn restart_marks(&self, anchored: i64, alarm: RollbackAlarm) -> Result<()> {
        let before = self.generation()?;
        self.leap_generation(anchored)?;

        if alarm.halts {
            // Once sign-ins have stopped, no other verifier has more to tell.
            self.supersede_earlier_copies()?;
        } else {
            let mut lost = self.gaps()?.skipped;
            lost.insert(0, GenerationGap(before, self.generation()?));
            self.remember_loss(lost, alarm.lost_since)?;
        }
        self.forget_marks()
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
