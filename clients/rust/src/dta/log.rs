//! The calls that read one D-TA's log, and the scheduling of its consistency proofs.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use wire::api::{
    FieldError, LOG_ENTRIES_PATH, LOG_PATH, LogPage, LogPageQuery, LogProofs, ProofQuery,
};
use wire::signature::ResponseError;

use super::exchange::{DtaCall, unverified_error};
use super::{CallAuth, DtaClient};
use crate::connection::{DtaConnection, OutgoingRequest};
use crate::error::DtaError;
use crate::rollback_detection::{self, LogConsistencyError, MissingProof};

/// The most calls for proofs that the client makes in a routine round.
const MAX_BACKGROUND_CALLS: usize = 16;
/// How long a request waits for a proof, or for its record to be written.
const MAX_BEST_EFFORT_WAIT: Duration = Duration::from_secs(5);

impl DtaClient {
    /// How long a request waits for something that must not stop it.
    pub(super) fn best_effort_timeout(&self) -> Duration {
        (self.timeout / 3).min(MAX_BEST_EFFORT_WAIT)
    }

    /// Runs one round of proofs. Rounds run one at a time, so that a second one finds nothing left to do.
    pub(crate) fn prove<'a>(
        &'a self,
        max_calls: usize,
    ) -> BoxFuture<'a, Result<Option<MissingProof>, LogConsistencyError>> {
        Box::pin(async move {
            let _turn = self.proving.lock().await;
            rollback_detection::prove(&self.log, max_calls, |query| self.proofs(query)).await
        })
    }

    /// Starts a round that no request waits for. If the round finds a fork, the next request is refused.
    pub(super) fn prove_in_background(&self) -> JoinHandle<Result<(), LogConsistencyError>> {
        self.start_round(MAX_BACKGROUND_CALLS)
    }

    fn start_round(&self, max_calls: usize) -> JoinHandle<Result<(), LogConsistencyError>> {
        let this = self.this.upgrade();
        tokio::spawn(async move {
            match this.filter(|this| !this.log.is_probe()) {
                Some(this) => this.prove(max_calls).await.map(drop),
                None => Ok(()),
            }
        })
    }

    /// Waits briefly for the proofs at first contact and after a new response key, so that nothing is requested from a
    /// D-TA with a forked log.
    pub(super) async fn prove_first(&self) -> Result<(), LogConsistencyError> {
        match tokio::time::timeout(self.best_effort_timeout(), self.start_round(usize::MAX)).await {
            Ok(Ok(Err(fork @ LogConsistencyError::Forked { .. }))) => Err(fork),
            _ => Ok(()),
        }
    }

    /// Fetches proofs. A signed call counts among the customer's own, so a flood of unauthenticated calls does not
    /// delay it. If it is turned away, an unsigned call follows, because a stolen copy of the key can use up the
    /// customer's quota.
    async fn proofs(&self, query: ProofQuery) -> Result<LogProofs, DtaError> {
        let api_call = DtaCall {
            query: query.to_text(),
            ..DtaCall::get(LOG_PATH)
        };
        let signed = self
            .signer
            .as_ref()
            .map(|key| self.prepare(&CallAuth::Key(Arc::clone(key)), &api_call));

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

    pub(crate) async fn log_page(
        &self,
        auth: &CallAuth,
        query: LogPageQuery,
    ) -> Result<LogPage, DtaError> {
        let api_call = DtaCall {
            query: Some(query.to_text()),
            ..DtaCall::get(LOG_ENTRIES_PATH)
        };
        let page = LogPage::parse(&self.call(auth, api_call).await?.body)?;

        let end = query.to.unwrap_or(u64::MAX).min(page.size);
        let expected = query.from.saturating_add((query.from < end).into())..=end.max(query.from);
        match expected.contains(&page.next) {
            true => Ok(page),
            false => {
                Err(FieldError::new("next", "does not continue from where the page began").into())
            }
        }
    }
}

/// Makes one attempt to fetch proofs. The reply's own signature is not checked, because the node key's signature on the
/// checkpoint authenticates every proof.
pub(crate) async fn fetch_proofs(
    connection: &DtaConnection,
    query: &ProofQuery,
    headers: Vec<(&'static str, String)>,
    timeout: Duration,
) -> Result<LogProofs, DtaError> {
    let message = OutgoingRequest {
        method: http::Method::GET,
        path: LOG_PATH,
        query: query.to_text(),
        headers,
        body: Vec::new(),
    };

    let reply = tokio::time::timeout(timeout, connection.send(message)).await;
    match reply.map_err(|_| DtaError::Timeout(timeout))?? {
        reply if reply.status == 200 => Ok(LogProofs::parse(&reply.body)?),
        reply => Err(unverified_error(&reply, ResponseError::Unsigned)),
    }
}
