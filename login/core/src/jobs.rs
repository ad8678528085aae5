//! The reports of the verifiers that share a database, and the work that one of them does for all.

use base::release::is_supported_peer;

use crate::cluster_members::{ClusterMember, STOPPED, VerifierDetails, mark_outliers};
use crate::store::{HEARTBEAT_TIMEOUT, JobLease, PostgresDurability};
use crate::{LoginContext, Result};

impl LoginContext<'_> {
    /// Says that the verifier with this name is running.
    pub fn record_heartbeat(
        &self,
        name: &str,
        release: &str,
        details: &VerifierDetails,
    ) -> Result<()> {
        self.store
            .save_heartbeat(&ClusterMember::new(name, release, details, self.now))
    }

    /// Commits as a login would, and changes nothing. Returns `false` if this verifier must report first.
    ///
    /// It writes the verifier's own row. So while one such commit waits for a standby, the next waits for the row and
    /// gives up, and takes no further connection from the server.
    pub fn probe_commit(&self, name: &str) -> Result<bool> {
        self.store.touch(name)
    }

    /// Called when a verifier starts and when it stops, so that the others no longer leave any job to it.
    pub fn deregister_verifier(&self, name: &str) -> Result<()> {
        self.store.deregister_verifier(name)
    }

    /// The verifiers that have reported lately.
    pub fn cluster_members(&self) -> Result<Vec<ClusterMember>> {
        let mut members = self.store.cluster_members(self.now)?;
        members.retain(|one| one.release != STOPPED);
        mark_outliers(&mut members);
        Ok(members)
    }

    /// The name of a running verifier whose release is too old to share the database with this one.
    pub fn outdated_verifier(&self) -> Result<Option<String>> {
        // A report from the far future is that of a wrong clock. It would outlast its verifier, and block every start.
        let is_running = |one: &ClusterMember| one.seen_at <= self.now + HEARTBEAT_TIMEOUT;
        let mut running = self.cluster_members()?.into_iter().filter(is_running);
        Ok(running
            .find(|one| !is_supported_peer(&one.release))
            .map(|one| one.name))
    }

    /// The verifiers, including those that have stopped lately. One that only restarts must not leave the instance to a
    /// misconfigured one.
    pub fn recent_cluster_members(&self) -> Result<Vec<ClusterMember>> {
        self.store.cluster_members(self.now)
    }

    /// `None` for `login.db`.
    pub fn durability(&self) -> Result<Option<PostgresDurability>> {
        let is_shared = self.store.is_shared();
        is_shared.then(|| self.store.durability()).transpose()
    }

    /// Claims `work` for two minutes. Returns `None` if somebody else holds the lease.
    pub fn acquire_lease(&self, work: &'static str, verifier: &str) -> Result<Option<JobLease>> {
        let lease = JobLease::new(work, verifier);
        Ok(self.renew_lease(&lease)?.then_some(lease))
    }

    /// Returns `false` if somebody else has taken the work over.
    pub fn renew_lease(&self, lease: &JobLease) -> Result<bool> {
        let elapsed = self.began.elapsed().as_secs().cast_signed();
        self.store.hold_lease(lease, self.now + elapsed)
    }

    pub fn release_lease(&self, lease: &JobLease) -> Result<()> {
        self.store.release_lease(lease)
    }
}
