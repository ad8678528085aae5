//! Repeats a step of a split until it succeeds, and says what it waits for.

use std::time::Duration;

use base::plural::pluralise;
use base::{Hash, Result};
use cli_support::output::{self, AwaitedParty, is_json};
use cli_support::{fingerprint, terminal_io};
use client::key_split::{
    SplitAttempt, SplitCoordinator, SplitInterruption, SplitWait, SyncedRevocations,
};
use serde_json::json;

use super::SplitArgs;
use crate::commands::request::{failure, revoke};

/// How long to wait before asking a member again.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct SplitProgress<'a> {
    pub(super) args: &'a SplitArgs,
    /// The hash of the split's order.
    pub(super) hash: Hash,
}

impl SplitProgress<'_> {
    /// Repeats an attempt, and says what it waits for whenever that changes.
    pub(super) async fn poll<T>(&self, attempt: impl AsyncFn() -> SplitAttempt<T>) -> Result<T> {
        let mut reported = Vec::new();
        loop {
            let waiting = match attempt().await {
                Ok(outcome) => return Ok(outcome),
                Err(SplitInterruption::Failed(error)) => return Err(error),
                Err(SplitInterruption::Waiting(waiting)) => waiting,
            };

            for wait in waiting.iter().filter(|wait| !reported.contains(*wait)) {
                print_progress(&format!("waiting for {}: {}", wait.name, wait.reason));
            }
            if self.args.no_wait {
                return self.stop_waiting(&waiting);
            }

            reported = waiting;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the members have the same revocations.
    pub(super) async fn sync(&self, coordinator: &SplitCoordinator) -> Result<SyncedRevocations> {
        let limit = revoke::sync_limit(self.args.force);
        let synced = self
            .poll(async || coordinator.sync_revocations(limit).await)
            .await?;

        for (dta, added) in &synced.added {
            let added = pluralise(added, "revocation");
            print_progress(&format!("{dta} got {added} from the others"));
        }
        Ok(synced)
    }

    fn stop_waiting<T>(&self, waiting: &[SplitWait]) -> Result<T> {
        let names = Vec::from_iter(waiting.iter().map(|wait| wait.name.as_str()));
        let reasons = Vec::from_iter(
            waiting
                .iter()
                .map(|wait| json!({ "dta": wait.name, "for": wait.reason })),
        );
        let words = fingerprint::from_hash(&self.hash.0);
        let error = output::waiting(
            AwaitedParty::Operators,
            &names,
            json!({ "split": self.hash, "words": words, "state": "waiting", "waiting": reasons }),
            format!("the split needs {}", names.join(", ")),
        );
        Err(failure::mark_retryable(
            error.remedy_is("run the same command again later"),
        ))
    }
}

/// Prints a line for the person who waits.
pub(super) fn print_progress(line: &str) {
    match is_json() {
        true => terminal_io::print_stderr(&format!("{line}\n")),
        false => println!("{line}"),
    }
}
