//! Periodic work: checkpoints, expiring sessions and logging refusal counts. Each runs once more at shutdown.

use std::sync::Arc;
use std::time::{Duration, Instant};

use audit::{AuditEvent, AuditLog, Clock, ClockReading, SystemClock};
use base::error::error_chain;
use operator_protocol::operator::{AuthorityCondition, NotIssuingReason};
use server_support::process::ShutdownSignal;
use tokio::time::{MissedTickBehavior, interval};

use crate::conditions::{ConditionSource, ConditionTracker};
use crate::controller::Controller;
use crate::hsm::checkpointer::Checkpointer;
use crate::issue::issuer::ShareIssuer;

/// How often to ask the log whether a checkpoint is due.
const CHECKPOINT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after each attempt to close a shard of the log, because every attempt reads the whole shard.
const ROTATION_PAUSE: Duration = Duration::from_secs(30);
/// How often to check whether a session has expired.
const CONTROLLER_TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the refusal counts of completed minutes are logged, even during a flood.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How often a customer's failed query of the log is repeated, to see whether its tile was repaired.
const TILE_RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How often an unlocked authority checks that no other machine has taken one of its tokens.
const TOKEN_PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// A disk stall shorter than this gets no `outage` entry.
const LONG_STALL: Duration = Duration::from_secs(10);
/// The pause after failing to reload nonces, because every attempt reads whole shards.
const NONCE_RELOAD_PAUSE: Duration = Duration::from_secs(60);

/// The components that need periodic work.
#[derive(Clone)]
pub(crate) struct PeriodicTasks {
    pub(crate) log: Arc<AuditLog>,
    pub(crate) checkpointer: Arc<Checkpointer>,
    pub(crate) controller: Arc<Controller>,
    pub(crate) issuer: Arc<ShareIssuer>,
}

impl PeriodicTasks {
    /// Runs until shutdown is requested.
    pub(crate) async fn run(self, shutdown: ShutdownSignal) {
        tokio::select! {
            () = self.checkpoint_loop() => {}
            () = self.controller_tick_loop() => {}
            () = self.refusal_log_loop() => {}
            () = self.watch_for_outages() => {}
            () = self.watch_clock() => {}
            () = self.watch_tokens() => {}
            () = self.watch_unreadable_tile() => {}
            () = shutdown.requested() => {}
        }
    }

    /// Shuts down: wipes the secrets, writes the last entries, and signs them if the HSM answers. Blocks.
    pub(crate) fn finish(&self) {
        self.controller.close();

        let refusals = self.issuer.take_remaining_refusals();
        let mut outcomes: Vec<_> = refusals
            .map(|event| self.log.append_blocking(event))
            .collect();
        let reason = "signal".to_owned();
        outcomes.push(self.log.append_last(&AuditEvent::Stop { reason }));
        // Auditors see such a loss, because the log then lacks its `stop`.
        for error in outcomes.into_iter().filter_map(Result::err) {
            tracing::error!(%error, "could not write one of the final entries to the audit log");
        }

        if let Err(error) = self.checkpointer.after_stop() {
            tracing::warn!(
                error = error_chain(&error),
                "no checkpoint covers the final entries"
            );
        }
    }

    async fn checkpoint_loop(&self) {
        let mut ticks = interval(CHECKPOINT_POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut failing = false;
        let mut rotate_from = Instant::now();

        loop {
            ticks.tick().await;
            if !failing && self.checkpointer.is_store_due() {
                run_blocking(self.clone(), |this| this.checkpointer.store_if_due()).await;
            }

            if !self.log.rotation_due() {
                self.conditions()
                    .record(ConditionSource::ShardRotation, None);
            } else if !failing && rotate_from <= Instant::now() && self.is_rotation_retry() {
                run_blocking(self.clone(), Self::rotate).await;
                rotate_from = Instant::now() + ROTATION_PAUSE;
            }

            if self.log.checkpoint_due().is_none() {
                continue;
            }
            match run_blocking(self.clone(), |this| this.checkpointer.checkpoint()).await {
                Some(Err(error)) if !failing => {
                    failing = true;
                    let remedy = error.remedy();
                    let error = error_chain(&error);
                    tracing::warn!(error, remedy, "could not create a checkpoint");
                }
                Some(Ok(_)) if failing => {
                    failing = false;
                    tracing::info!("checkpoints have resumed");
                }
                Some(_) | None => {}
            }

            if !failing && rotate_from <= Instant::now() && self.log.rotation_due() {
                run_blocking(self.clone(), Self::rotate).await;
                rotate_from = Instant::now() + ROTATION_PAUSE;
            }
        }
    }

    fn conditions(&self) -> &ConditionTracker {
        &self.issuer.status().conditions
    }

    /// A shard is closed after a checkpoint. A failed attempt must not wait for one, because a quiet log gets none.
    fn is_rotation_retry(&self) -> bool {
        self.conditions()
            .is_degraded(ConditionSource::ShardRotation)
    }

    fn rotate(&self) {
        match self.checkpointer.rotate() {
            Ok(checkpoint) => {
                let entries = checkpoint.head().size;
                tracing::info!(entries, "started a new shard of the audit log");
            }
            Err(error) => {
                let remedy = error.remedy();
                let error = error_chain(&error);
                tracing::warn!(
                    error,
                    remedy,
                    "could not start a new shard of the audit log; continuing in the current one"
                );
                let condition = AuthorityCondition::ShardNotClosed {
                    reason: error,
                    remedy,
                };
                self.conditions()
                    .record(ConditionSource::ShardRotation, Some(condition));
            }
        }
    }

    /// Detects trouble even without requests. Reports once when issuing stops and once when it resumes.
    async fn watch_for_outages(&self) {
        let mut last: Option<(NotIssuingReason, ClockReading)> = None;
        loop {
            self.log.inspect();
            run_blocking(self.clone(), |this| {
                this.controller
                    .acquire_before(std::time::Instant::now())
                    .map(|mut controller| this.controller.check_files(&mut controller))
            })
            .await;

            let now = self
                .issuer
                .status()
                .not_issuing_reason()
                .filter(|one| *one != NotIssuingReason::Sealed);
            if now != last.map(|(blocked, _)| blocked) {
                match now {
                    Some(blocked) => tracing::error!(
                        reason = blocked.name(),
                        remedy = self.remedy(blocked),
                        "issuing is blocked: {}",
                        blocked.description()
                    ),
                    None => tracing::info!("issuing is no longer blocked"),
                }

                if let Some((blocked, since)) = last {
                    self.log_outage(blocked, since).await;
                }
                last = now.map(|blocked| (blocked, SystemClock.now()));
            }

            tokio::time::sleep(CHECKPOINT_POLL_INTERVAL).await;
        }
    }

    /// The remedy to log. It names the file on a disk that hangs, because such a disk returns no error that would name
    /// it.
    fn remedy(&self, blocked: NotIssuingReason) -> String {
        match self
            .log
            .pending_checkpoint_path()
            .filter(|_| blocked == NotIssuingReason::Unsigned)
        {
            Some(path) => format!(
                "the HSM has signed, but {} cannot be stored; check its disk, and issuing resumes automatically",
                path.display()
            ),
            None => blocked.remedy().to_owned(),
        }
    }

    async fn log_outage(&self, blocked: NotIssuingReason, since: ClockReading) {
        let seconds = SystemClock
            .now()
            .monotonic_millis
            .saturating_sub(since.monotonic_millis)
            .div_ceil(1000);

        match blocked {
            NotIssuingReason::StateDisplaced
            | NotIssuingReason::HsmTaken
            | NotIssuingReason::Unsigned => {}
            NotIssuingReason::Stalled if seconds >= LONG_STALL.as_secs() => {}
            // The log records the other outages itself.
            _ => return,
        }

        let outage = AuditEvent::Outage {
            reason: blocked.name().to_owned(),
            since: since.wall,
            seconds,
        };
        run_blocking(self.clone(), |this| this.controller.log_or_defer(outage)).await;
    }

    async fn watch_clock(&self) {
        loop {
            if let Some(Err(error)) =
                run_blocking(self.clone(), |this| this.issuer.handle_clock_rollback()).await
            {
                tracing::error!(%error, "the clock went back, and the nonces from that period cannot be reloaded; \
                 refusing requests as expired");
                tokio::time::sleep(NONCE_RELOAD_PAUSE).await;
            }
            tokio::time::sleep(CHECKPOINT_POLL_INTERVAL).await;
        }
    }

    /// Notices a token that is taken, even if nobody asks for the status or the metrics.
    async fn watch_tokens(&self) {
        loop {
            tokio::time::sleep(TOKEN_PROBE_INTERVAL).await;
            if self.issuer.status().owner.may_write() {
                run_blocking(self.clone(), |this| this.issuer.status().probe_hsms()).await;
            }
        }
    }

    async fn watch_unreadable_tile(&self) {
        loop {
            tokio::time::sleep(TILE_RECHECK_INTERVAL).await;
            if self.conditions().is_degraded(ConditionSource::TileRead) {
                run_blocking(self.clone(), |this| this.issuer.repeat_failed_log_query()).await;
            }
        }
    }

    async fn controller_tick_loop(&self) {
        let mut ticks = interval(CONTROLLER_TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            run_blocking(self.clone(), |this| this.controller.tick()).await;
        }
    }

    async fn refusal_log_loop(&self) {
        let mut ticks = interval(REFUSAL_LOG_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.issuer.log_refusals().await;
        }
    }
}

/// Runs disk or HSM work on a blocking thread. Returns `None` if it panicked.
async fn run_blocking<T: Send + 'static>(
    tasks: PeriodicTasks,
    work: impl FnOnce(&PeriodicTasks) -> T + Send + 'static,
) -> Option<T> {
    let done = tokio::task::spawn_blocking(move || work(&tasks)).await;
    done.inspect_err(|panic| tracing::error!(%panic, "tasks failed with an internal error"))
        .ok()
}
