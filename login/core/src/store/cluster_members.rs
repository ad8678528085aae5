//! The queries about the verifiers that use this database, and about the work that one of them does for all.

use base::Hash;

use super::LoginStore;
use super::columns::column;
use crate::cluster_members::{ClusterMember, STOPPED};
use crate::name_normalisation::shorten;
use crate::{MINUTE, Result, Seconds, random};

/// A verifier that has not reported for so long is gone.
pub(crate) const HEARTBEAT_TIMEOUT: Seconds = 3 * MINUTE;
/// After so long, another verifier may take over the work of one that was killed.
const LEASE_LIFETIME: Seconds = 2 * MINUTE;

/// One claim to a piece of work.
#[derive(Debug)]
pub struct JobLease {
    work: &'static str,
    verifier: String,
    ticket: Hash,
}

impl JobLease {
    pub(crate) fn new(work: &'static str, verifier: &str) -> Self {
        Self {
            work,
            verifier: verifier.to_owned(),
            ticket: random(),
        }
    }
}

impl LoginStore<'_> {
    pub(crate) fn save_heartbeat(&self, member: &ClusterMember) -> Result<()> {
        // Without these, a verifier of 0.10.0 takes this one for 0.9.0, and halts after a harmless loss of commits.
        let mut details = serde_json::json!(member.details);
        details["numbers_restrictions"] = true.into();
        details["keeps_group_sizes"] = true.into();

        let sql = "INSERT INTO verifier VALUES (?1, ?2, ?3, ?4, ?5)
                   ON CONFLICT (name) DO UPDATE SET release = ?2, settings = ?3, seen_at = ?4, details = ?5";
        self.run(
            sql,
            &[
                &member.name,
                &member.release,
                &member.settings,
                &member.seen_at,
                &details.to_string(),
            ],
        )
    }

    /// Rewrites the verifier's row as it is. Returns `false` if it has none.
    pub(crate) fn touch(&self, verifier: &str) -> Result<bool> {
        let sql = "UPDATE verifier SET seen_at = seen_at WHERE name = ?1";
        self.try_change(sql, &[&verifier])
    }

    pub(crate) fn cluster_members(&self, now: Seconds) -> Result<Vec<ClusterMember>> {
        let sql = "SELECT name, release, settings, seen_at, details FROM verifier WHERE seen_at > ?1 ORDER BY name LIMIT 1000";
        self.query_rows(sql, &[&(now - HEARTBEAT_TIMEOUT)], |row| {
            // These rows have no MAC, and they go to an operator's terminal.
            let text = |at| column::<String>(row, at).map(|text| shorten(&text));
            let details = serde_json::from_str(&column::<String>(row, 4)?).unwrap_or_default();
            Ok(ClusterMember {
                settings: text(2)?,
                ..ClusterMember::new(&text(0)?, &text(1)?, &details, column(row, 3)?)
            })
        })
    }

    pub(crate) fn deregister_verifier(&self, verifier: &str) -> Result<()> {
        self.atomically(|| {
            self.run(
                "UPDATE verifier SET release = ?2 WHERE name = ?1",
                &[&verifier, &STOPPED],
            )?;
            self.run("DELETE FROM lease WHERE verifier = ?1", &[&verifier])
        })
    }

    /// For the only verifier, whose name may have changed since its last start.
    pub(super) fn deregister_all_verifiers(&self) -> Result<()> {
        self.run("DELETE FROM verifier", &[])?;
        self.run("DELETE FROM lease", &[])
    }

    /// Takes or prolongs the lease. Returns `false` if somebody else has it.
    pub(crate) fn hold_lease(&self, lease: &JobLease, now: Seconds) -> Result<bool> {
        let sql = "INSERT INTO lease VALUES (?1, ?2, ?3, ?5) ON CONFLICT (work) DO UPDATE SET verifier = ?2, ticket = ?3, expires = ?5
                   WHERE lease.ticket = ?3 OR lease.expires <= ?4 OR lease.expires > ?6";
        let expires = now + LEASE_LIFETIME;
        // A lease that ends much later is from before the clock was set back.
        let far = expires + LEASE_LIFETIME;

        self.try_change(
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

    pub(crate) fn release_lease(&self, lease: &JobLease) -> Result<()> {
        self.run("DELETE FROM lease WHERE ticket = ?1", &[&lease.ticket])
    }
}
