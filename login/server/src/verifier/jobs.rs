//! The jobs that a verifier runs once a minute. Each has its own loop, so a long list of permits delays nothing else.

use std::sync::Arc;
use std::time::Duration;

use login::{LoginContext, Result};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::state::{VerifierContext, VerifierServer};

const JOB_INTERVAL: Duration = Duration::from_secs(60);
/// The interval until a D-TA first answers. Also the minimum time between two rounds.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the jobs. Each logs its own failure, and is tried again in the next round.
pub(super) fn start(verifier: &Arc<VerifierServer>) {
    tokio::spawn(prefetch_permits(Arc::clone(verifier)));
    tokio::spawn(repeat(
        Arc::clone(verifier),
        "",
        VerifierContext::check_and_report,
    ));
    tokio::spawn(repeat(Arc::clone(verifier), "import", sweep));
    tokio::spawn(super::dta_logs::check_all(Arc::clone(verifier)));
    tokio::spawn(mark_new_eras(Arc::clone(verifier)));
    tokio::spawn(enforce_app_groups(Arc::clone(verifier)));
    tokio::spawn(apply_pending_refunds(Arc::clone(verifier)));
}

/// The pause between two rounds of a job that calls the D-TAs.
pub(super) async fn wait_for_next_round(wake: &mut watch::Receiver<()>, may_be_long: bool) {
    sleep(MIN_INTERVAL).await;
    if may_be_long {
        let _ = timeout(JOB_INTERVAL - MIN_INTERVAL, wake.changed()).await;
    }
}

async fn prefetch_permits(verifier: Arc<VerifierServer>) {
    let mut wake = verifier.wake.subscribe();
    loop {
        let context = verifier.context("d-ta");
        let is_known = context.revocation_sync.knows_revocations();
        if is_known {
            context.retry_failed_members().await;
            for master in context.loaded.masters() {
                let _ = context.prefetch_permits(master).await;
            }
        }
        wait_for_next_round(&mut wake, is_known).await;
    }
}

/// After a restart of PostgreSQL, a starting verifier waits only a few seconds for a running one to vouch for the database.
async fn mark_new_eras(verifier: Arc<VerifierServer>) {
    while verifier.database.is_shared() {
        if verifier.database.is_in_unmarked_era() {
            let _logged = verifier.context("").check_and_report();
        }
        sleep(MIN_INTERVAL).await;
    }
}

/// A verifier may have been killed after it changed an application's groups, and before it ended what they no longer allow.
async fn enforce_app_groups(verifier: Arc<VerifierServer>) {
    let follow = |login: &LoginContext<'_>| match verifier.may_enforce_settings() {
        true => login.enforce_app_groups(),
        false => Ok(()),
    };
    while verifier.context("").run_blocking(follow).is_err() {
        sleep(JOB_INTERVAL).await;
    }
}

/// A device may be locked until its attempt is refunded, so this checks every second.
async fn apply_pending_refunds(verifier: Arc<VerifierServer>) {
    loop {
        if verifier.database.has_pending_refunds() {
            let _ = verifier
                .context("")
                .run_blocking(|login| login.apply_pending_refunds());
        }
        sleep(MIN_INTERVAL).await;
    }
}

async fn repeat(
    verifier: Arc<VerifierServer>,
    address: &str,
    job: fn(&VerifierContext) -> Result<()>,
) {
    loop {
        let _ = job(&verifier.context(address));
        sleep(JOB_INTERVAL).await;
    }
}

fn sweep(context: &VerifierContext) -> Result<()> {
    let name = &context.verifier.name;
    if !context.verifier.may_run_shared_jobs() {
        return Ok(());
    }

    context.run_blocking(|login| {
        login.recover_interrupted_work(name, false)?;
        match login.acquire_lease("sweep", name)? {
            Some(lease) => login.sweep().and(login.release_lease(&lease)),
            None => Ok(()),
        }
    })
}
