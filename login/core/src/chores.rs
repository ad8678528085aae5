//! The reports of the verifiers that share a database, and the work that one of them does for all.

use crate::crew::{Details, Member, STOPPED, name_the_odd};
use crate::store::{Durability, Lease};
use crate::{Login, Result};

impl Login<'_> {
    /// Says that the verifier with this name is running.
    pub fn report(&self, name: &str, release: &str, details: &Details) -> Result<()> {
        self.store
            .report(&Member::new(name, release, details, self.now))
    }

    /// Commits as a login would, and changes nothing. Returns `false` if this verifier must report first.
    ///
    /// It writes the verifier's own row. So while one such commit waits for a standby, the next waits for the row and
    /// gives up, and takes no further connection from the server.
    pub fn try_a_commit(&self, name: &str) -> Result<bool> {
        self.store.touch(name)
    }

    /// Called when a verifier starts and when it stops, so that the others no longer leave any job to it.
    pub fn dismiss(&self, name: &str) -> Result<()> {
        self.store.dismiss(name)
    }

    /// The verifiers that have reported lately.
    pub fn crew(&self) -> Result<Vec<Member>> {
        let mut crew = self.store.crew(self.now)?;
        crew.retain(|one| one.release != STOPPED);
        name_the_odd(&mut crew);
        Ok(crew)
    }

    /// Whether a verifier up to 0.6.0 runs, whose packed values lack what this release checks. Refusing those values would
    /// break logins during an upgrade, and stop no forger, who could go to that verifier.
    pub(crate) fn another_verifier_trusts_macs(&self) -> Result<bool> {
        Ok(self.crew()?.iter().any(|one| !one.details.checks_packed))
    }

    /// The verifiers, including those that have stopped lately. One that only restarts must not leave the instance to a
    /// misconfigured one.
    pub fn recent_crew(&self) -> Result<Vec<Member>> {
        self.store.crew(self.now)
    }

    /// `None` for `login.db`.
    pub fn durability(&self) -> Result<Option<Durability>> {
        let is_shared = self.store.is_shared();
        is_shared.then(|| self.store.durability()).transpose()
    }

    /// Claims `work` for two minutes. Returns `None` if somebody else holds the lease.
    pub fn lease(&self, work: &'static str, verifier: &str) -> Result<Option<Lease>> {
        let lease = Lease::new(work, verifier);
        Ok(self.prolong(&lease)?.then_some(lease))
    }

    /// Returns `false` if somebody else has taken the work over.
    pub fn prolong(&self, lease: &Lease) -> Result<bool> {
        let elapsed = self.began.elapsed().as_secs().cast_signed();
        self.store.hold(lease, self.now + elapsed)
    }

    pub fn release(&self, lease: &Lease) -> Result<()> {
        self.store.release(lease)
    }
}
