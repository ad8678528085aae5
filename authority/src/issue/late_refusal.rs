//! Refusals of requests that passed the checks but cannot be carried out, because something changed meanwhile.
//!
//! Like every refusal of a correctly signed request, each is logged before it is sent.

use std::time::Instant;

use audit::{Event, RefusedRequest, Request as LoggedRequest, SignedRequest};
use base::time::unix_seconds;
use server_support::http::Reply;
use server_support::routes::Call;
use wire::Problem;

use super::decide::Arrived;
use super::issuer::Issuer;
use super::reply::Draft;
use crate::problems::audit_unavailable;
use crate::unlock::keyring::Keyring;

/// The sender of a permit request.
pub(crate) fn of_permits(request: &LoggedRequest) -> RefusedRequest {
    RefusedRequest {
        customer: request.customer.clone(),
        key: Some(request.key.clone()),
        keyid: request.keyid.clone(),
        nonce: request.nonce.clone(),
        expires: request.expires,
        ticket: request.ticket,
    }
}

/// The sender of a change request.
pub(crate) fn of_change(request: &SignedRequest) -> RefusedRequest {
    RefusedRequest {
        customer: request.customer.clone(),
        key: None,
        keyid: request.keyid.clone(),
        nonce: request.nonce.clone(),
        expires: request.expires,
        ticket: None,
    }
}

impl Issuer {
    /// Returns the signed refusal once its entry is durable.
    ///
    /// # Errors
    /// The problem itself if it is an internal failure, which is answered unsigned. `audit-unavailable` if logging
    /// fails.
    pub(crate) async fn refuse_late(
        &self,
        arrived: &Arrived<'_>,
        request: RefusedRequest,
        problem: Problem,
    ) -> Result<Reply, Problem> {
        if problem.kind().is_failure() {
            return Err(problem);
        }
        self.log_refusal(arrived.call, request, &problem).await?;
        self.sign_now(arrived, Draft::refusal(&problem, None))
    }

    /// Logs a refusal, or only counts it if this customer has had too many.
    ///
    /// # Errors
    /// `audit-unavailable`.
    pub(crate) async fn log_refusal(
        &self,
        call: Call,
        request: RefusedRequest,
        problem: &Problem,
    ) -> Result<(), Problem> {
        self.meters.refused(Some(call), problem);

        let customer = request.customer.parse();
        if !customer.is_ok_and(|customer| self.logs_refusal(&customer)) {
            self.refusals.count(problem.kind());
            return Ok(());
        }

        let event = Event::Refused {
            request,
            op: call.operation().to_owned(),
            problem: problem.kind().name().to_owned(),
            identity: None,
        };
        self.ledger().count(&event, unix_seconds());
        let logged = self.log().append(event).await;
        logged.map(|_| ()).map_err(audit_unavailable)
    }

    /// Signs a reply whose entry is durable. Uses the current time, since the request may have waited.
    pub(crate) fn sign_now(&self, arrived: &Arrived<'_>, draft: Draft) -> Result<Reply, Problem> {
        let arrived = Arrived {
            now: unix_seconds(),
            moment: Instant::now(),
            ..*arrived
        };

        let checkpoint = self.log().last_checkpoint();
        let sign = |keyring: &Keyring| draft.sign(&arrived, &checkpoint, &keyring.response.key);
        self.vault().with(sign)?.map(|(reply, _)| reply)
    }
}
