//! Answers the calls that read the audit log. They issue nothing, and are not logged.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use audit::{AuditLog, EventName, LogEntry, SnapshotReadOutcome, TileError};
use base::sync::lock;
use operator_protocol::operator::AuthorityCondition;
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
use crate::conditions::ConditionSource;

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
            let (reply, failure) = run_query(issuer.log(), &log_query);
            if let Some(error) = failure {
                issuer.record_failed_log_query(log_query, &error);
            }
            reply
        });

        let body = work.await.map_err(|panic| {
            tracing::error!(%panic, "a request failed with an internal error");
            Problem::new(ProblemType::Internal, "the log could not be read")
        })??;
        self.sign_now(incoming, UnsignedReply::answer(body))
    }

    /// Clears the condition once the query that has failed last succeeds. Other queries may not need its tile.
    pub(crate) fn repeat_failed_log_query(&self) {
        let mut failed = lock(&self.failed_log_query);
        if failed
            .take_if(|query| run_query(self.log(), query).1.is_none())
            .is_some()
        {
            self.status()
                .conditions
                .record(ConditionSource::TileRead, None);
        }
    }

    fn record_failed_log_query(&self, query: AuditLogQuery, error: &TileError) {
        tracing::warn!(%error, "customers cannot check the audit log; `dta audit verify` shows how to fix it");
        let mut failed = lock(&self.failed_log_query);
        *failed = Some(query);
        let reason = error.to_string();
        let condition = AuthorityCondition::TileUnreadable { reason };
        self.status()
            .conditions
            .record(ConditionSource::TileRead, Some(condition));
    }
}

/// The reply's body, and why a tile could not be read. A reply with proofs just leaves out those that need such a tile.
fn run_query(
    log: &AuditLog,
    query: &AuditLogQuery,
) -> (Result<Vec<u8>, Problem>, Option<TileError>) {
    match query {
        AuditLogQuery::Proofs(query) => {
            let (proofs, failure) = proofs(log, query);
            (Ok(proofs.to_json()), failure)
        }
        AuditLogQuery::Page(customer, query) => match page(log, customer, query) {
            Ok(page) => (Ok(page.to_json()), None),
            Err(error) => {
                let detail = "a tile of the audit log cannot be read at the moment";
                (
                    Err(Problem::new(ProblemType::AuditUnavailable, detail)),
                    Some(error),
                )
            }
        },
    }
}

fn proofs(log: &AuditLog, query: &ProofQuery) -> (LogProofs, Option<TileError>) {
    let mut excerpt = log.snapshot();
    let mut proofs = Vec::new();
    let mut failure = None;
    for &size in &query.sizes {
        match excerpt.prove(size) {
            Ok(Some((root, hashes))) => proofs.push(LogProof { size, root, hashes }),
            Ok(None) => {}
            Err(error) => failure = Some(error),
        }
    }

    let checkpoint = excerpt.checkpoint().note().to_owned();
    (LogProofs { proofs, checkpoint }, failure)
}

fn page(log: &AuditLog, customer: &CustomerId, query: &LogPageQuery) -> Result<LogPage, TileError> {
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
    let read = excerpt.read(range, MAX_BYTES_READ, visit)?;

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
