//! Answers the calls that read the audit log. They issue nothing, and are not logged.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use audit::{Entry, EventName, Log, Read};
use server_support::fair::Place;
use server_support::http::Reply;
use state::CustomerId;
use wire::api::{DayCount, LogPage, LogProof, LogProofs, PageQuery, PermitDate, ProofQuery};
use wire::{Problem, ProblemType};

use super::decide::Arrived;
use super::issuer::{Issuer, Party};
use super::reply::Draft;

/// A page begins no further bundle after so many bytes, which take a core about as long as one chunk of permits.
const BYTES_READ: usize = 4 << 20;
/// A page ends once its entries are this long. Clients take replies of up to 1 MiB.
const BYTES_RETURNED: usize = 512 << 10;

/// What a caller wants to read.
pub(crate) enum Reading {
    Proofs(ProofQuery),
    Page(CustomerId, PageQuery),
}

impl Issuer {
    /// Reads the log when the turn of `reservation` comes, and signs the result.
    pub(crate) async fn read(
        self: &Arc<Self>,
        arrived: &Arrived<'_>,
        reading: Reading,
        place: Place<Party>,
    ) -> Result<Reply, Problem> {
        let issuer = Arc::clone(self);
        let turn = place.turn().await;

        // This work cannot be cancelled, so it keeps its turn and its reservation until it is done.
        let work = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            match reading {
                Reading::Proofs(query) => Ok(proofs(issuer.log(), &query).to_json()),
                Reading::Page(customer, query) => {
                    page(issuer.log(), &customer, query).map(|page| page.to_json())
                }
            }
        });

        let body = work.await.map_err(|panic| {
            tracing::error!(%panic, "a request failed with an internal error");
            Problem::new(ProblemType::Internal, "the log could not be read")
        })??;
        self.sign_now(arrived, Draft::answer(body))
    }
}

fn proofs(log: &Log, query: &ProofQuery) -> LogProofs {
    let mut excerpt = log.excerpt();
    let prove = |&size: &u64| {
        let (root, hashes) = excerpt.prove(size).inspect_err(warn_of).ok()??;
        Some(LogProof { size, root, hashes })
    };
    LogProofs {
        proofs: query.sizes.iter().filter_map(prove).collect(),
        checkpoint: excerpt.checkpoint().note().to_owned(),
    }
}

fn page(log: &Log, customer: &CustomerId, query: PageQuery) -> Result<LogPage, Problem> {
    let mut excerpt = log.excerpt();
    let mut entries = Vec::new();
    let mut days = BTreeMap::new();
    let mut time = None;
    let mut length = 0;

    let visit = |entry: &Entry<'_>| {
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
                return match length < BYTES_RETURNED {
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
    let read = excerpt.read(range, BYTES_READ, visit).map_err(|error| {
        warn_of(&error);
        let detail = "a tile of the audit log cannot be read at the moment";
        Problem::new(ProblemType::AuditUnavailable, detail)
    })?;

    let count = |(day, (permits, refused)): (u64, (u64, u64))| {
        Some(DayCount {
            day: PermitDate::from_unix_seconds(day * 86_400)?,
            permits,
            refused,
        })
    };
    let (Read::Until(next) | Read::Gap(next)) = read;
    Ok(LogPage {
        next,
        size: excerpt.checkpoint().head().size,
        gap: matches!(read, Read::Gap(_)),
        time,
        entries,
        days: days.into_iter().filter_map(count).collect(),
    })
}

fn warn_of(error: &audit::TileError) {
    tracing::warn!(%error, "customers cannot check the audit log; `dta audit verify` says how to mend it");
}
