//! Answers the calls that read the audit log. They issue nothing, and are not logged.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use audit::{AuditLog, EventName, LogEntry, SnapshotReadOutcome};
use server_support::fair_queue::Reservation;
use server_support::http::BufferedResponse;
use state::CustomerId;
use wire::api::{
    DailyLogCounts, LogPage, LogPageQuery, LogProof, LogProofs, PermitDate, ProofQuery,
};
use wire::{Problem, ProblemType};

use super::decide::IncomingRequest;
use super::issuer::{RequestParty, ShareIssuer};
use super::reply::UnsignedReply;

/// A page begins no further bundle after so many bytes, which take a core about as long as one chunk of permits.
const MAX_BYTES_READ: usize = 4 << 20;
/// A page ends once its entries are this long. Clients take replies of up to 1 MiB.
const MAX_BYTES_RETURNED: usize = 512 << 10;

/// What a caller wants to read.
pub(crate) enum AuditLogQuery {
    Proofs(ProofQuery),
    Page(CustomerId, LogPageQuery),
}

impl ShareIssuer {
    /// Reads the log when the turn of `reservation` comes, and signs the result.
    pub(crate) async fn read_log(
        self: &Arc<Self>,
        incoming: &IncomingRequest<'_>,
        log_query: AuditLogQuery,
        reservation: Reservation<RequestParty>,
    ) -> Result<BufferedResponse, Problem> {
        let issuer = Arc::clone(self);
        let turn = reservation.turn().await;

        // This work cannot be cancelled, so it keeps its turn and its reservation until it is done.
        let work = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            match log_query {
                AuditLogQuery::Proofs(query) => Ok(proofs(issuer.log(), &query).to_json()),
                AuditLogQuery::Page(customer, query) => {
                    page(issuer.log(), &customer, query).map(|page| page.to_json())
                }
            }
        });

        let body = work.await.map_err(|panic| {
            tracing::error!(%panic, "a request failed with an internal error");
            Problem::new(ProblemType::Internal, "the log could not be read")
        })??;
        self.sign_now(incoming, UnsignedReply::answer(body))
    }
}

fn proofs(log: &AuditLog, query: &ProofQuery) -> LogProofs {
    let mut excerpt = log.snapshot();
    let prove = |&size: &u64| {
        let (root, hashes) = excerpt
            .prove(size)
            .inspect_err(warn_unreadable_tile)
            .ok()??;
        Some(LogProof { size, root, hashes })
    };
    LogProofs {
        proofs: query.sizes.iter().filter_map(prove).collect(),
        checkpoint: excerpt.checkpoint().note().to_owned(),
    }
}

fn page(log: &AuditLog, customer: &CustomerId, query: LogPageQuery) -> Result<LogPage, Problem> {
    let mut excerpt = log.snapshot();
    let mut entries = Vec::new();
    let mut days = BTreeMap::new();
    let mut time = None;
    let mut length = 0;

    let visit = |entry: &LogEntry<'_>| {
        time = Some(entry.time);
        if entry.customer() != Some(customer.as_str()) {
            return ControlFlow::Continue(());
        }

        let counts = match (entry.event, entry.permits()) {
            (Some(EventName::Refused), _) => (0, 1),
            (Some(EventName::TimePermits), Some(all)) => {
                (all.identities() as u64 * u64::from(all.days), 0)
            }
            _ => {
                entries.extend(serde_json::from_slice(entry.bytes).ok());
                length += entry.bytes.len();
                return match length < MAX_BYTES_RETURNED {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                };
            }
        };

        let sums: &mut (u64, u64) = days.entry(entry.time.unix_seconds() / 86_400).or_default();
        *sums = (sums.0 + counts.0, sums.1 + counts.1);
        ControlFlow::Continue(())
    };

    let range = query.from..query.to.unwrap_or(u64::MAX);
    let read = excerpt
        .read(range, MAX_BYTES_READ, visit)
        .map_err(|error| {
            warn_unreadable_tile(&error);
            let detail = "a tile of the audit log cannot be read at the moment";
            Problem::new(ProblemType::AuditUnavailable, detail)
        })?;

    let count = |(day, (permits, refused)): (u64, (u64, u64))| {
        Some(DailyLogCounts {
            day: PermitDate::from_unix_seconds(day * 86_400)?,
            permits,
            refused,
        })
    };
    let (SnapshotReadOutcome::Until(next) | SnapshotReadOutcome::Gap(next)) = read;
    Ok(LogPage {
        next,
        size: excerpt.checkpoint().head().size,
        gap: matches!(read, SnapshotReadOutcome::Gap(_)),
        time,
        entries,
        days: days.into_iter().filter_map(count).collect(),
    })
}

fn warn_unreadable_tile(error: &audit::TileError) {
    tracing::warn!(%error, "customers cannot check the audit log; `dta audit verify` shows how to fix it");
}
