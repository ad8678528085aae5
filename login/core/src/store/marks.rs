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

use super::Store;
use crate::{Error, Result};

const ORIGIN: &str = "origin";
const GAPS: &str = "gaps";
/// A verifier that stays down for more starts of the server than this has no witness left in `gaps`.
const MOST_GAPS: usize = 100;

#[derive(Default, Serialize, Deserialize)]
struct Gaps {
    /// The era of the last mark.
    era: String,
    /// No generation strictly between two of these was ever committed here.
    skipped: Vec<(i64, i64)>,
}

impl Store<'_> {
    /// Whether the rows are a copy, or lack the mark that this machine has anchored.
    pub(super) fn has_gone_back(&self, anchored: i64) -> Result<bool> {
        let sql = "SELECT count(*) FROM site WHERE name = ?1 AND content != '\"' || xmin::text || ' ' || tableoid::text || '\"'";
        // In this order, because a leap raises the generation and writes its gap in one commit.
        let is_behind = self.generation()? < anchored;
        let gaps: Gaps = self.site_value(GAPS)?.unwrap_or_default();
        let is_skipped = |(from, to): &(i64, i64)| *from < anchored && anchored < *to;
        Ok(is_behind || gaps.skipped.iter().any(is_skipped) || self.value(sql, &[&ORIGIN])?)
    }

    /// Examines the schema, counts one more generation, and anchors it.
    pub(super) fn leave_mark(&self) -> Result<()> {
        self.examine_cluster()?;
        let home = self.database.home();
        let era = self.head().era.to_string();
        let anchored = home.generation();

        let generation = self.atomically(|| {
            self.lock("the marks")?;
            // A new mark would cover the trace.
            if self.has_gone_back(anchored)? {
                return Err(gone_back());
            }

            let before = self.generation()?;
            let mut gaps: Gaps = self.site_value(GAPS)?.unwrap_or_default();
            if gaps.era == era {
                self.overtake(before)?;
            } else {
                self.leap(before)?;
                gaps.era = era;
                gaps.skipped.insert(0, (before, self.generation()?));
                gaps.skipped.truncate(MOST_GAPS);
                self.put_site_value(GAPS, &gaps)?;
            }

            self.mark_origin()?;
            self.generation()
        })?;

        home.anchor(generation)
    }

    /// Every transaction that rewrites the row `origin` must call this, or the row looks like a copy.
    pub(super) fn mark_origin(&self) -> Result<()> {
        let sql = "SELECT pg_current_xact_id()::xid::text || ' ' || 'site'::regclass::oid::text";
        self.put_site_value(ORIGIN, &self.value::<String>(sql, &[])?)
    }

    /// For a backup, and for a database that is being treated as restored.
    pub(super) fn forget_marks(&self) -> Result<()> {
        self.run("DELETE FROM site WHERE name IN (?1, ?2)", &[&ORIGIN, &GAPS])
    }

    /// Raises the generation to the time in milliseconds, which is beyond the anchors of all machines.
    pub(super) fn leap(&self, anchored: i64) -> Result<()> {
        let sql = "SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint";
        self.overtake(anchored.max(self.value(sql, &[])?))
    }
}

pub(super) fn gone_back() -> Error {
    Error::Broken("the database has gone back to an earlier state".to_owned())
}
