//! Refusals of requests that passed the checks but cannot be carried out, because something changed meanwhile.
//!
//! Like every refusal of a correctly signed request, each is logged before it is sent.

use std::time::Instant;

use audit::{
    AuditEvent, IssuanceRequestFields as LoggedRequest, RefusedRequestFields, SignedRequestFields,
};
use base::time::unix_seconds;
use server_support::http::BufferedResponse;
use server_support::routes::ApiCall;
use wire::Problem;

use super::decide::IncomingRequest;
use super::issuer::ShareIssuer;
use super::reply::UnsignedReply;
use crate::problems::audit_unavailable;
use crate::unlock::keyring::UnlockedKeyring;

/// The sender of a permit request.
pub(crate) fn from_permit_request(request: &LoggedRequest) -> RefusedRequestFields {
    RefusedRequestFields {
        customer: request.customer.clone(),
        key: Some(request.key.clone()),
        keyid: request.keyid.clone(),
        nonce: request.nonce.clone(),
        expires: request.expires,
        ticket: request.ticket,
    }
}

/// The sender of a change request.
pub(crate) fn from_change_request(request: &SignedRequestFields) -> RefusedRequestFields {
    RefusedRequestFields {
        customer: request.customer.clone(),
        key: None,
        keyid: request.keyid.clone(),
        nonce: request.nonce.clone(),
        expires: request.expires,
        ticket: None,
    }
}

impl ShareIssuer {
    /// Returns the signed refusal once its entry is durable.
    ///
    /// # Errors
    /// The problem itself if it is an internal failure, which is answered unsigned. `audit-unavailable` if logging
    /// fails.
    pub(crate) async fn refuse_late(
        &self,
        incoming: &IncomingRequest<'_>,
        request: RefusedRequestFields,
        problem: Problem,
    ) -> Result<BufferedResponse, Problem> {
        if problem.kind().is_failure() {
            return Err(problem);
        }
        self.log_refusal(incoming.call, request, &problem).await?;
        self.sign_now(incoming, UnsignedReply::refusal(&problem, None))
    }

    /// Logs a refusal, or only counts it if this customer has had too many.
    ///
    /// # Errors
    /// `audit-unavailable`.
    pub(crate) async fn log_refusal(
        &self,
        call: ApiCall,
        request: RefusedRequestFields,
        problem: &Problem,
    ) -> Result<(), Problem> {
        self.meters.record_refusal(Some(call), problem);

        let customer = request.customer.parse();
        if !customer.is_ok_and(|customer| self.should_log_refusal(&customer)) {
            self.refusals.count(problem.kind());
            return Ok(());
        }

        let event = AuditEvent::Refused {
            request,
            op: call.operation().to_owned(),
            problem: problem.kind().name().to_owned(),
            identity: None,
        };
        self.usage().count_event(&event, unix_seconds());
        let logged = self.log().append(event).await;
        logged.map(|_| ()).map_err(audit_unavailable)
    }

    /// Signs a reply whose entry is durable. Uses the current time, since the request may have waited.
    pub(crate) fn sign_now(
        &self,
        incoming: &IncomingRequest<'_>,
        draft: UnsignedReply,
    ) -> Result<BufferedResponse, Problem> {
        let incoming = IncomingRequest {
            now: unix_seconds(),
            received_at: Instant::now(),
            ..*incoming
        };

        let checkpoint = self.log().last_checkpoint();
        let sign =
            |keyring: &UnlockedKeyring| draft.sign(&incoming, &checkpoint, &keyring.response.key);
        self.vault().with(sign)?.map(|(reply, _)| reply)
    }
}
