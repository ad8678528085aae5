//! The calls that read one D-TA's log, and the scheduling of its consistency proofs.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use wire::api::{
    FieldError, LOG_ENTRIES_PATH, LOG_PATH, LogPage, LogProofs, PageQuery, ProofQuery,
};
use wire::signature::ResponseError;

use super::exchange::{Ask, unverified};
use super::{By, Dta};
use crate::connection::{Connection, Message};
use crate::error::DtaError;
use crate::seen::{self, LogError, Unproved};

/// The most calls for proofs that the client makes in a routine round.
const CALLS_BESIDE: usize = 16;
/// How long a request waits for a proof, or for its record to be written.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

impl Dta {
    /// How long a request waits for something that must not stop it.
    pub(super) fn patience(&self) -> Duration {
        (self.timeout / 3).min(LONGEST_WAIT)
    }

    /// Runs one round of proofs. Rounds run one at a time, so that a second one finds nothing left to do.
    pub(crate) fn prove<'a>(
        &'a self,
        most_calls: usize,
    ) -> BoxFuture<'a, Result<Option<Unproved>, LogError>> {
        Box::pin(async move {
            let _turn = self.proving.lock().await;
            seen::prove(&self.log, most_calls, |query| self.proofs(query)).await
        })
    }

    /// Starts a round that no request waits for. If the round finds a fork, the next request is refused.
    pub(super) fn prove_beside(&self) -> JoinHandle<Result<(), LogError>> {
        self.start_round(CALLS_BESIDE)
    }

    fn start_round(&self, most_calls: usize) -> JoinHandle<Result<(), LogError>> {
        let this = self.this.upgrade();
        tokio::spawn(async move {
            match this.filter(|this| !this.log.is_a_probe()) {
                Some(this) => this.prove(most_calls).await.map(drop),
                None => Ok(()),
            }
        })
    }

    /// Waits briefly for the proofs at first contact and after a new response key, so that nothing is requested from a
    /// D-TA with a forked log.
    pub(super) async fn prove_first(&self) -> Result<(), LogError> {
        match tokio::time::timeout(self.patience(), self.start_round(usize::MAX)).await {
            Ok(Ok(Err(fork @ LogError::Forked { .. }))) => Err(fork),
            _ => Ok(()),
        }
    }

    /// Fetches proofs. A signed call counts among the customer's own, so a flood of unauthenticated calls does not
    /// delay it. If it is turned away, an unsigned call follows, because a stolen copy of the key can use up the
    /// customer's quota.
    async fn proofs(&self, query: ProofQuery) -> Result<LogProofs, DtaError> {
        let ask = Ask {
            query: query.to_text(),
            ..Ask::get(LOG_PATH)
        };
        let signed = self
            .signer
            .as_ref()
            .map(|key| self.allow(&By::Key(Arc::clone(key)), &ask));

        let fetch = |headers| fetch_proofs(&self.connection, &query, headers, self.timeout);
        if let Some(signed) = signed.transpose()? {
            match fetch(signed.headers).await {
                Err(DtaError::Unverified {
                    status: 429 | 503, ..
                }) => {}
                outcome => return outcome,
            }
        }
        fetch(Vec::new()).await
    }

    pub(crate) async fn log_page(&self, by: &By, query: PageQuery) -> Result<LogPage, DtaError> {
        let ask = Ask {
            query: Some(query.to_text()),
            ..Ask::get(LOG_ENTRIES_PATH)
        };
        let page = LogPage::parse(&self.call(by, ask).await?.body)?;

        let end = query.to.unwrap_or(u64::MAX).min(page.size);
        let expected = query.from.saturating_add((query.from < end).into())..=end.max(query.from);
        match expected.contains(&page.next) {
            true => Ok(page),
            false => {
                Err(FieldError::new("next", "does not go on from where the page began").into())
            }
        }
    }
}

/// Makes one attempt to fetch proofs. The reply's own signature is not checked, because the node key's signature on the
/// checkpoint authenticates every proof.
pub(crate) async fn fetch_proofs(
    connection: &Connection,
    query: &ProofQuery,
    headers: Vec<(&'static str, String)>,
    timeout: Duration,
) -> Result<LogProofs, DtaError> {
    let message = Message {
        method: http::Method::GET,
        path: LOG_PATH,
        query: query.to_text(),
        headers,
        body: Vec::new(),
    };

    let reply = tokio::time::timeout(timeout, connection.send(message)).await;
    match reply.map_err(|_| DtaError::Timeout(timeout))?? {
        reply if reply.status == 200 => Ok(LogProofs::parse(&reply.body)?),
        reply => Err(unverified(&reply, ResponseError::Unsigned)),
    }
}
