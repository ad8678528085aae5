//! The marks by which a verifier detects a rollback of PostgreSQL.
//!
//! | what happened | the witness |
//! |---|---|
//! | a dump was loaded | the row `origin` names the transaction and the table that wrote it. A copy of the row lies in another transaction. This needs no disk |
//! | older files of the server were started | `meta.generation` is below this machine's anchor |
//! | the same, and another verifier has worked on since | the first mark of each era leaps ahead, and the row `gaps` keeps the generations that it skipped. This machine's anchor is among them |
//!
//! Counting every commit would make all verifiers wait for one row. So each verifier leaves a mark once a minute.

use serde::{Deserialize, Serialize};

use super::LoginStore;
use crate::{Error, Result};

const ORIGIN_ROW: &str = "origin";
const GAPS_ROW: &str = "gaps";
/// A verifier that stays down for more starts of the server than this has no witness left in `gaps`.
const MAX_GAPS: usize = 100;

#[derive(Default, Serialize, Deserialize)]
struct GenerationGaps {
    /// The era of the last mark.
    era: String,
    /// No generation strictly between two of these was ever committed here.
    skipped: Vec<(i64, i64)>,
}

impl LoginStore<'_> {
    /// Whether the rows are a copy, or lack the mark that this machine has anchored.
    pub(super) fn was_rolled_back(&self, anchored: i64) -> Result<bool> {
        let sql = "SELECT count(*) FROM site WHERE name = ?1 AND content != '\"' || xmin::text || ' ' || tableoid::text || '\"'";
        // In this order, because a leap raises the generation and writes its gap in one commit.
        let is_behind = self.generation()? < anchored;
        let gaps: GenerationGaps = self.instance_value(GAPS_ROW)?.unwrap_or_default();
        let is_skipped = |(from, to): &(i64, i64)| *from < anchored && anchored < *to;
        Ok(is_behind
            || gaps.skipped.iter().any(is_skipped)
            || self.query_value(sql, &[&ORIGIN_ROW])?)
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
                self.put_instance_value(GAPS_ROW, &gaps)?;
            }

            self.mark_origin()?;
            self.generation()
        })?;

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
