//! Tells whether a rollback has lost a *restriction*: a commit that took a right away from somebody.
//!
//! Each restriction gets a generation of its own, and the anchor keeps that of the last one. Sign-ins, which are nearly
//! all commits, pay nothing for this.
//!
//! Whenever the database may differ in its restrictions from all earlier copies, its whole state counts as one more: after
//! a rollback that halts, and at the first start after a restore or an upgrade.

use serde::{Deserialize, Serialize};

use super::LoginStore;
use super::rollback_marks::{GenerationGap, MAX_GAPS};
use super::state_dir::{DatabaseAnchor, LoginStateDir};
use crate::{Result, Seconds};

const RESTRICTIONS_ROW: &str = "restrictions";

#[derive(Default, Serialize, Deserialize)]
struct RestrictionHistory {
    /// The generation of the last restriction. 0 until a start has numbered the database's state.
    last: i64,
    /// The generations that rollbacks have lost without stopping the sign-ins. A verifier that was down may know better.
    lost: Vec<GenerationGap>,
    /// When the first of those losses began. An earlier release drops this.
    #[serde(default)]
    lost_since: Option<Seconds>,
}

impl LoginStore<'_> {
    /// Declares that the open transaction takes a right away.
    pub(crate) fn note_restriction(&self) {
        debug_assert!(self.sql.access().is_some());
        self.is_restricting.set(true);
    }

    /// The last step of a transaction that restricts. Returns its generation.
    pub(super) fn number_restriction(&self) -> Result<i64> {
        if self.is_shared() {
            self.advance_mark()?;
        }

        // A restore starts the generations anew, so the last restriction may be ahead of them.
        let mut history = self.restriction_history()?;
        self.raise_generation_above(history.last)?;
        history.last = self.generation()?;
        self.put_instance_value(RESTRICTIONS_ROW, &history)?;

        // The commit of `login.db` may be deferred. If it fails, this anchor is merely too careful.
        if !self.is_shared() {
            self.database.state_dir().anchor_restriction(history.last)?;
        }
        Ok(history.last)
    }

    pub(super) fn last_restriction(&self) -> Result<i64> {
        Ok(self.restriction_history()?.last)
    }

    /// Counts the database's state as a restriction, so that every earlier copy halts. The caller has the exclusive lock,
    /// has raised the generation above the anchors, and anchors the result.
    pub(super) fn supersede_earlier_copies(&self) -> Result<()> {
        self.raise_generation_above(self.last_restriction()?)?;
        let history = RestrictionHistory {
            last: self.generation()?,
            ..RestrictionHistory::default()
        };
        self.put_instance_value(RESTRICTIONS_ROW, &history)
    }

    /// For a restore. The next start numbers the database's state, because only then has PostgreSQL's generation leapt.
    /// Until then, the anchor keeps the restriction that it has.
    pub(super) fn forget_restriction_numbers(&self) -> Result<()> {
        self.raise_generation_above(self.last_restriction()?)?;
        self.put_instance_value(RESTRICTIONS_ROW, &RestrictionHistory::default())
    }

    /// Whether this `login.db` has every restriction that the anchor in `state_dir` knows of.
    pub(super) fn has_anchored_restrictions(&self, state_dir: &LoginStateDir) -> Result<bool> {
        Ok(self.last_restriction()? >= state_dir.anchored_restriction()
            || Some(self.generation()?) >= state_dir.anchored_generation())
    }

    /// Anchors a generation of PostgreSQL, whichever verifier has committed it, together with the last restriction.
    pub(super) fn follow_generation(&self, generation: i64) -> Result<()> {
        let restriction = self.last_restriction()?;
        (self.database.state_dir()).anchor_mark(generation.max(restriction), restriction)
    }

    /// Whether a rollback that another verifier has noticed has lost the restriction in this anchor.
    pub(super) fn has_overlooked_restriction(&self, anchor: DatabaseAnchor) -> Result<bool> {
        let lost = self.restriction_history()?.lost;
        Ok(lost.iter().any(|gap| gap.contains(anchor.restriction)))
    }

    /// For PostgreSQL: whether the anchor shows that a restriction was lost.
    pub(super) fn lacks_restriction(&self, anchor: DatabaseAnchor) -> Result<bool> {
        Ok(self.has_overlooked_restriction(anchor)?
            || (self.lacks_generation(anchor.generation)?
                && (anchor.restriction > self.last_restriction()?
                    || self.lacks_generation(anchor.restriction)?)))
    }

    /// Keeps `gaps` for the verifiers that have yet to see this rollback.
    pub(super) fn remember_loss(
        &self,
        gaps: Vec<GenerationGap>,
        since: Option<Seconds>,
    ) -> Result<()> {
        let mut history = self.restriction_history()?;
        history.lost_since = match history.lost.is_empty() {
            true => since,
            false => since.min(history.lost_since),
        };
        history.lost.splice(..0, gaps);
        history.lost.truncate(MAX_GAPS);
        self.put_instance_value(RESTRICTIONS_ROW, &history)
    }

    pub(super) fn remembered_loss_since(&self) -> Result<Option<Seconds>> {
        Ok(self.restriction_history()?.lost_since)
    }

    fn restriction_history(&self) -> Result<RestrictionHistory> {
        Ok(self.instance_value(RESTRICTIONS_ROW)?.unwrap_or_default())
    }
}
