//! The queries about the verifiers that use this database, and about the work that one of them does for all.

use base::Hash;

use super::Store;
use super::columns::column;
use crate::crew::{Member, STOPPED};
use crate::names::shortened;
use crate::{MINUTE, Result, Seconds, random};

/// A verifier that has not reported for so long is gone.
pub(super) const SILENT_FOR: Seconds = 3 * MINUTE;
/// After so long, another verifier may take over the work of one that was killed.
const LEASE_LIFE: Seconds = 2 * MINUTE;

/// The row of the table `site` that says until when a verifier may have made requests without notes.
const UNNOTED: &str = "unnoted until";

/// One claim to a piece of work.
#[derive(Debug)]
pub struct Lease {
    work: &'static str,
    verifier: String,
    ticket: Hash,
}

impl Lease {
    pub(crate) fn new(work: &'static str, verifier: &str) -> Self {
        Self {
            work,
            verifier: verifier.to_owned(),
            ticket: random(),
        }
    }
}

impl Store<'_> {
    pub(crate) fn report(&self, member: &Member) -> Result<()> {
        let sql = "INSERT INTO verifier VALUES (?1, ?2, ?3, ?4, ?5)
                   ON CONFLICT (name) DO UPDATE SET release = ?2, settings = ?3, seen_at = ?4, details = ?5";
        self.run(
            sql,
            &[
                &member.name,
                &member.release,
                &member.settings,
                &member.seen_at,
                &serde_json::json!(member.details).to_string(),
            ],
        )
    }

    /// Rewrites the verifier's row as it is. Returns `false` if it has none.
    pub(crate) fn touch(&self, verifier: &str) -> Result<bool> {
        let sql = "UPDATE verifier SET seen_at = seen_at WHERE name = ?1";
        self.changes(sql, &[&verifier])
    }

    pub(crate) fn crew(&self, now: Seconds) -> Result<Vec<Member>> {
        let sql = "SELECT name, release, settings, seen_at, details FROM verifier WHERE seen_at > ?1 ORDER BY name LIMIT 1000";
        self.rows(sql, &[&(now - SILENT_FOR)], |row| {
            // These rows have no MAC, and they go to an operator's terminal.
            let text = |at| column::<String>(row, at).map(|text| shortened(&text));
            let details = serde_json::from_str(&column::<String>(row, 4)?).unwrap_or_default();
            Ok(Member {
                settings: text(2)?,
                ..Member::new(&text(0)?, &text(1)?, &details, column(row, 3)?)
            })
        })
    }

    pub(crate) fn dismiss(&self, verifier: &str) -> Result<()> {
        self.atomically(|| {
            self.run(
                "UPDATE verifier SET release = ?2 WHERE name = ?1",
                &[&verifier, &STOPPED],
            )?;
            self.run("DELETE FROM lease WHERE verifier = ?1", &[&verifier])
        })
    }

    /// Returns until when a verifier of an earlier release may have run. It records that, since their reports are deleted.
    pub(crate) fn mark_verifiers_without_notes(&self, now: Seconds) -> Result<Seconds> {
        let earlier = self
            .crew(0)?
            .into_iter()
            .filter(|one| !one.details.keeps_notes);
        let last = earlier
            .map(|one| now.min(one.seen_at.saturating_add(SILENT_FOR)))
            .max();

        let known = self.site_value(UNNOTED)?.unwrap_or(0);
        match last.filter(|last| *last > known) {
            Some(last) => self.put_site_value(UNNOTED, &last).map(|()| last),
            None => Ok(known),
        }
    }

    /// For the only verifier, whose name may have changed since its last start.
    pub(super) fn dismiss_crew(&self, now: Seconds) -> Result<()> {
        self.mark_verifiers_without_notes(now)?;
        self.run("DELETE FROM verifier", &[])?;
        self.run("DELETE FROM lease", &[])
    }

    /// Takes or prolongs the lease. Returns `false` if somebody else has it.
    pub(crate) fn hold(&self, lease: &Lease, now: Seconds) -> Result<bool> {
        let sql = "INSERT INTO lease VALUES (?1, ?2, ?3, ?5) ON CONFLICT (work) DO UPDATE SET verifier = ?2, ticket = ?3, expires = ?5
                   WHERE lease.ticket = ?3 OR lease.expires <= ?4 OR lease.expires > ?6";
        let expires = now + LEASE_LIFE;
        // A lease that ends much later is from before the clock was set back.
        let far = expires + LEASE_LIFE;

        self.changes(
            sql,
            &[
                &lease.work,
                &lease.verifier,
                &lease.ticket,
                &now,
                &expires,
                &far,
            ],
        )
    }

    pub(crate) fn release(&self, lease: &Lease) -> Result<()> {
        self.run("DELETE FROM lease WHERE ticket = ?1", &[&lease.ticket])
    }
}
