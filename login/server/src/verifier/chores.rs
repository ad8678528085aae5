//! The jobs that a verifier runs once a minute. Each has its own loop, so a long list of permits delays nothing else.

use std::sync::Arc;
use std::time::Duration;

use login::{Login, Result};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::state::{Context, Verifier};

const EVERY: Duration = Duration::from_secs(60);
/// The interval until a D-TA first answers. Also the minimum time between two rounds.
const SOON: Duration = Duration::from_secs(1);

/// Starts the jobs. Each logs its own failure, and is tried again in the next round.
pub(super) fn start(verifier: &Arc<Verifier>) {
    tokio::spawn(stock_up(Arc::clone(verifier)));
    tokio::spawn(repeat(Arc::clone(verifier), "", Context::attend));
    tokio::spawn(repeat(Arc::clone(verifier), "import", sweep));
    tokio::spawn(super::logs::check_all(Arc::clone(verifier)));
    tokio::spawn(follow_groups(Arc::clone(verifier)));
    tokio::spawn(make_refunds(Arc::clone(verifier)));
}

/// The pause between two rounds of a job that calls the D-TAs.
pub(super) async fn rest(wake: &mut watch::Receiver<()>, may_be_long: bool) {
    sleep(SOON).await;
    if may_be_long {
        let _ = timeout(EVERY - SOON, wake.changed()).await;
    }
}

async fn stock_up(verifier: Arc<Verifier>) {
    let mut wake = verifier.wake.subscribe();
    loop {
        let context = verifier.context("d-ta");
        let is_known = context.hearing.knows_revocations();
        if is_known {
            context.call_the_roll().await;
            for master in context.loaded.masters() {
                let _ = context.stock_up_permits(master).await;
            }
        }
        rest(&mut wake, is_known).await;
    }
}

/// A verifier may have been killed after it changed an application's groups, and before it ended what they no longer allow.
async fn follow_groups(verifier: Arc<Verifier>) {
    let follow = |login: &Login<'_>| match verifier.speaks_for_all() {
        true => login.follow_groups(),
        false => Ok(()),
    };
    while verifier.context("").on_store(follow).is_err() {
        sleep(EVERY).await;
    }
}

/// A device may be locked until its attempt is refunded, so this checks every second.
async fn make_refunds(verifier: Arc<Verifier>) {
    loop {
        if verifier.database.owes_refunds() {
            let _ = verifier.context("").on_store(|login| login.make_refunds());
        }
        sleep(SOON).await;
    }
}

async fn repeat(verifier: Arc<Verifier>, address: &str, chore: fn(&Context) -> Result<()>) {
    loop {
        let _ = chore(&verifier.context(address));
        sleep(EVERY).await;
    }
}

fn sweep(context: &Context) -> Result<()> {
    let name = &context.verifier.name;
    if !context.verifier.works_for_all() {
        return Ok(());
    }

    context.on_store(|login| {
        login.tidy_up(name, false)?;
        match login.lease("sweep", name)? {
            Some(lease) => login.sweep().and(login.release(&lease)),
            None => Ok(()),
        }
    })
}
