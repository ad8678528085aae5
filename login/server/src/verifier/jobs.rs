//! The jobs that a verifier runs once a minute. Each has its own loop, so a long list of permits delays nothing else.

use std::sync::Arc;
use std::time::Duration;

use login::Result;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::enforcement;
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
    tokio::spawn(enforcement::enforce_app_groups(Arc::clone(verifier)));
    tokio::spawn(enforcement::retry(Arc::clone(verifier)));
    tokio::spawn(apply_pending_refunds(Arc::clone(verifier)));

    if verifier.database.is_shared() {
        // The runtime would wait for a task of its own at shutdown, however long an index takes.
        let verifier = Arc::clone(verifier);
        std::thread::spawn(move || build_missing_indexes(&verifier));
    }
}

fn build_missing_indexes(verifier: &VerifierServer) {
    loop {
        match verifier.database.build_missing_indexes() {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "cannot build an index; trying again in a minute"),
        }
        std::thread::sleep(JOB_INTERVAL);
    }
}

/// The pause between two rounds of a job that calls the D-TAs.
pub(super) async fn wait_for_next_round(wake: &mut watch::Receiver<()>, may_be_long: bool) {
    sleep(MIN_INTERVAL).await;
    if may_be_long {
        #[expect(clippy::let_underscore_must_use, reason = "the pause ends either way")]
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
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the status shows how long the permits last"
                )]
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
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the health shows a failure, and the next round tries again"
            )]
            let _ = verifier.context("").check_and_report();
        }
        sleep(MIN_INTERVAL).await;
    }
}

/// A device may be locked until its attempt is refunded, so this checks every second.
async fn apply_pending_refunds(verifier: Arc<VerifierServer>) {
    loop {
        if verifier.database.has_pending_refunds() {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the health shows a failure, and the next round tries again"
            )]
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
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the health shows a failure, and the next round tries again"
        )]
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
