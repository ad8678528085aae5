//! Decides a request that has a signature or a ticket. Checks credential, nonce, customer, role, policy and rate, in
//! this order.
//!
//! The only state is the used nonces and the rates. The caller supplies the time and the request, and carries out the
//! [`RequestDecision`]. Refusals without a valid signature, or by a rate limit, are only counted. Everything else is logged
//! before it is answered.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use audit::{
    AuditEvent, IdentityTag, IssuanceRequestFields as LoggedRequest, RefusedRequestFields,
    SignedRequestFields,
};
use base::{Hash, Hex};
use hyper::header::ORIGIN;
use hyper::http::request::Parts;
use mpin::IdentityPoint;
use server_support::http::{is_signed, request_parts};
use server_support::routes::{ApiCall, ClaimedCredential};
use state::{CustomerPolicy, CustomerStatus, PolicyOperation, SigningKeyRole};
use wire::api::{
    AuthorityIdHex, ClientShareRequest, CustomerInfo, KeyVersion, LogPageQuery, ProofQuery,
    RecipientHex, ServerShareRequest, TimePermitRequest,
};
use wire::sealed::ReplyContext;
use wire::signature::{Nonce, SKEW_SECONDS, VerificationContext, VerifiedRequest, verify_request};
use wire::ticket::{TicketDigest, TicketGrant, VerifiedTicket, verify_ticket};
use wire::{Problem, ProblemType};

use super::log_queries::AuditLogQuery;
use super::negotiation::{proof_version, wants_stream};
use super::permit_window;
use super::permits::ApprovedPermitRequest;
use super::rate_limits::{CustomerRateLimiter, RateLimitKind, RateLimitStatus};
use super::replay_cache::{NonceBurnOutcome, NonceReplayCache, NonceUse};
use super::shares::{IssuanceContext, IssuedReply};
use crate::registry::revoke::RevocationRequest;
use crate::splits::{SplitCall, SplitCallKind};
use crate::unlock::keyring::{CallingCustomer, UnlockedKeyring, UnlockedMasterKey, mpin_identity};

/// The authority's own names. They are never taken from a request.
#[derive(Clone, Debug)]
pub(crate) struct AuthorityNames {
    pub(crate) public_authority: String,
    pub(crate) authority_id: AuthorityIdHex,
    pub(crate) authority_id_hex: String,
}

/// A request and its arrival time.
pub(crate) struct IncomingRequest<'a> {
    pub(crate) call: ApiCall,
    pub(crate) head: &'a Parts,
    pub(crate) body: &'a [u8],
    /// Unix seconds.
    pub(crate) now: u64,
    /// The arrival time on the monotonic clock, for the rates.
    pub(crate) received_at: Instant,
}

impl IncomingRequest<'_> {
    /// The credential that the request claims. The reply's signature repeats it.
    pub(crate) fn claim(&self) -> wire::signature::RequestCredential<'_> {
        let signature = self.head.headers.get("signature");
        match self.call.claimed_credential(&request_parts(self.head)) {
            ClaimedCredential::Ticket(ticket) => {
                wire::signature::RequestCredential::Ticket(TicketDigest::of(ticket, self.body))
            }
            ClaimedCredential::Signature | ClaimedCredential::StrayTicket => {
                wire::signature::RequestCredential::from_signature(
                    signature.and_then(|field| field.to_str().ok()),
                )
            }
        }
    }

    /// Whether the request claims to be signed.
    pub(crate) fn is_signed(&self) -> bool {
        is_signed(self.head)
    }
}

/// What to do with a request.
pub(crate) enum RequestDecision {
    /// Refused without a valid signature, or possibly a replay. Counted, not logged, so that a sender without a key can
    /// neither fill the log nor keep the disk busy.
    Unauthenticated(Problem),
    /// Refused despite a valid signature. The event is logged first.
    Refused(Problem, AuditEvent),
    /// Validly signed, but refused by a rate limit or refused too often to log each time. The refusal is signed and
    /// counted, not logged. The nonce is not logged either: a replay after a restart amounts to a delayed request.
    Limited(Problem),
    /// An internal failure. Nothing is issued or logged.
    Failed(Problem),
    /// Send this reply once its event is durable.
    Issue(IssuedReply),
    /// Compute and send these permits chunk by chunk.
    Permits(Box<ApprovedPermitRequest>),
    /// Reply with this body. Nothing is issued or logged.
    Answer(Vec<u8>),
    /// Pass this change to the controller, which logs it.
    ChangeRevocations(Box<RevocationRequest>),
    /// Pass this round of a split to the controller.
    Split(Box<SplitCall>),
    /// The caller asked for its own details. Nothing is issued or logged.
    DescribeCustomer(Box<CustomerInfo>),
    /// An unsigned request for this authority's details.
    DescribeAuthority,
    /// Read the audit log. Nothing is issued or logged.
    ReadLog(AuditLogQuery),
}

/// The state that is kept between requests.
#[derive(Debug, Default)]
pub(crate) struct DecisionState {
    pub(crate) replay: Mutex<NonceReplayCache>,
    pub(crate) rates: CustomerRateLimiter,
}

/// A decision, and the state of the rate limit that applied.
pub(crate) struct DecisionOutcome {
    pub(crate) decision: RequestDecision,
    pub(crate) rate_limit: Option<RateLimitStatus>,
}

impl From<RequestDecision> for DecisionOutcome {
    fn from(decision: RequestDecision) -> Self {
        let rate_limit = None;
        Self {
            decision,
            rate_limit,
        }
    }
}

/// Decides one request.
pub(crate) fn decide(
    incoming: &IncomingRequest<'_>,
    names: &AuthorityNames,
    keyring: &UnlockedKeyring,
    decision_state: &DecisionState,
) -> DecisionOutcome {
    if !incoming.call.needs_signature() && !incoming.is_signed() {
        return match incoming.call {
            ApiCall::Log => read_proofs(incoming).unwrap_or_else(RequestDecision::Unauthenticated),
            _ => RequestDecision::DescribeAuthority,
        }
        .into();
    }

    let credential = match VerifiedCredential::verify(incoming, names, keyring) {
        Ok(credential) => credential,
        Err(problem) => return RequestDecision::Unauthenticated(problem).into(),
    };
    let caller = keyring
        .caller(credential.keyid())
        .expect("its signature was just verified");

    let mut request = AuthenticatedRequest {
        incoming,
        names,
        keyring,
        decision_state,
        caller,
        credential,
        version: None,
        identity: None,
        rate_limit: None,
    };

    let decision = match request.decide() {
        Ok(decision) => decision,
        Err(problem) => request.refuse(problem),
    };
    DecisionOutcome {
        decision,
        rate_limit: request.rate_limit,
    }
}

fn read_proofs(incoming: &IncomingRequest<'_>) -> Result<RequestDecision, Problem> {
    let query = ProofQuery::parse(incoming.head.uri.query())?;
    Ok(RequestDecision::ReadLog(AuditLogQuery::Proofs(query)))
}

/// A request with a valid signature or ticket.
pub(crate) struct AuthenticatedRequest<'a> {
    pub(crate) incoming: &'a IncomingRequest<'a>,
    names: &'a AuthorityNames,
    pub(crate) keyring: &'a UnlockedKeyring,
    decision_state: &'a DecisionState,
    pub(crate) caller: CallingCustomer<'a>,
    pub(crate) credential: VerifiedCredential,
    /// The requested master key, once known. A refusal's entry records it.
    version: Option<KeyVersion>,
    /// The tag of the identity that caused the refusal.
    pub(crate) identity: Option<IdentityTag>,
    rate_limit: Option<RateLimitStatus>,
}

impl<'a> AuthenticatedRequest<'a> {
    fn decide(&mut self) -> Result<RequestDecision, Problem> {
        self.check_ticket_grant()?;

        // Burn the nonce first, so that a request that is refused below cannot be replayed once it would pass.
        if let Some(decision) = self.burn_nonce()? {
            return Ok(decision);
        }

        if self.incoming.call == ApiCall::Authority {
            self.charge(RateLimitKind::CustomerDetails, 1)?;
            return Ok(RequestDecision::DescribeCustomer(Box::new(
                self.caller.describe(),
            )));
        }

        // A customer that was suspended after a theft needs the log most.
        if matches!(self.incoming.call, ApiCall::Log | ApiCall::LogEntries) {
            return self.read_log();
        }

        // A suspended customer may also read its revocations, without which a login service that restarts lets nobody
        // in.
        if self.incoming.call != ApiCall::Revocations {
            self.require_active()?;
        }
        let policy = &self.caller.customer.policy;
        self.credential.check_origin(self.incoming, policy)?;

        let issued = match self.incoming.call {
            ApiCall::ClientShare => self.client_share()?,
            ApiCall::ServerShare => self.server_share()?,
            ApiCall::TimePermits => {
                return Ok(RequestDecision::Permits(Box::new(self.time_permits()?)));
            }
            ApiCall::Revoke => return self.revoke(),
            ApiCall::Revocations => return self.list_revocations(),
            ApiCall::Lift => return self.lift(),
            ApiCall::Split => return self.split(),
            ApiCall::Authority | ApiCall::Log | ApiCall::LogEntries => {
                unreachable!("answered above")
            }
        };
        Ok(RequestDecision::Issue(issued))
    }

    fn read_log(&mut self) -> Result<RequestDecision, Problem> {
        self.charge(RateLimitKind::LogReads, 1)?;
        if self.incoming.call == ApiCall::Log {
            return read_proofs(self.incoming);
        }

        let query = LogPageQuery::parse(self.incoming.head.uri.query())?;
        Ok(RequestDecision::ReadLog(AuditLogQuery::Page(
            self.caller.customer.id.clone(),
            query,
        )))
    }

    /// Checks the body against the ticket, before the ticket is spent. An attacker without the device's key must not be
    /// able to spend it.
    fn check_ticket_grant(&self) -> Result<(), Problem> {
        let VerifiedCredential::Ticket(ticket, _) = &self.credential else {
            return Ok(());
        };

        match self.incoming.call {
            ApiCall::ClientShare => {
                let request = ClientShareRequest::parse(self.incoming.body)?;
                let recipient = request.recipient.as_ref();
                ticket.check(TicketGrant::ClientShare, &[request.identity], recipient)
            }
            ApiCall::TimePermits => {
                let request = TimePermitRequest::parse(self.incoming.body)?;
                let recipient = request.recipient.as_ref();
                let last = request.last_day();
                ticket.check(
                    TicketGrant::TimePermit { last },
                    &request.identities,
                    recipient,
                )
            }
            // The role check refuses tickets for any other call.
            _ => Ok(()),
        }
    }

    /// `None` if the nonce is fresh, otherwise the decision that ends the request.
    fn burn_nonce(&self) -> Result<Option<RequestDecision>, Problem> {
        let nonce = self.credential.nonce();
        let expires = self.credential.expires();
        let tag = self.credential.ticket_tag(self.keyring);
        let nonce_use = NonceUse {
            keyid: self.credential.keyid(),
            nonce: nonce.as_str(),
            ticket: tag.as_ref().map(|Hex(tag)| tag),
            customer: Some(self.caller.customer.id.as_str()),
        };

        // A request is accepted for this long after it expires, so its nonce must be kept as long.
        let deadline = expires.saturating_add(SKEW_SECONDS);

        let replayed = || {
            let detail = match nonce_use.ticket {
                None => format!("the nonce {nonce} was already used with this key"),
                Some(_) => {
                    format!(
                        "the ticket {nonce} was already used for another request, or too many times"
                    )
                }
            };
            Problem::new(ProblemType::Replayed, detail)
        };

        // The cache stays consistent, so a poisoned lock is safe to use.
        let replay = self.decision_state.replay.lock();
        let mut replay = replay.unwrap_or_else(PoisonError::into_inner);
        match replay.burn(nonce_use, deadline, self.incoming.now) {
            NonceBurnOutcome::Fresh | NonceBurnOutcome::Repeated => Ok(None),
            NonceBurnOutcome::Replayed => Err(replayed()),
            // Only the first replay is logged, so that one captured request cannot fill the log.
            NonceBurnOutcome::ReplayedAgain => {
                Ok(Some(RequestDecision::Unauthenticated(replayed())))
            }
            NonceBurnOutcome::Late => {
                let detail = format!(
                    "`expires` was {expires}, which has already passed on the authority's clock"
                );
                let problem = Problem::new(ProblemType::Expired, detail);
                Ok(Some(RequestDecision::Unauthenticated(problem)))
            }
            NonceBurnOutcome::Full => {
                let detail = "the nonce cache is full at the moment";
                Err(Problem::new(ProblemType::Overloaded, detail).with_retry_after(5))
            }
        }
    }

    fn require_active(&self) -> Result<(), Problem> {
        match self.caller.customer.status {
            CustomerStatus::Active => Ok(()),
            CustomerStatus::Suspended => Err(Problem::new(
                ProblemType::Suspended,
                "this customer is suspended",
            )),
        }
    }

    /// Checks that the key has the role and that the customer's policy allows the operation.
    fn require_permission(
        &self,
        role: SigningKeyRole,
        operation: PolicyOperation,
    ) -> Result<(), Problem> {
        self.require_role(&[self.credential.role(role)])?;
        if self.caller.customer.policy.allows(operation) {
            return Ok(());
        }
        let detail = format!("the customer's policy does not allow {operation}");
        Err(Problem::new(ProblemType::NotPermitted, detail))
    }

    /// The key must have one of these roles.
    pub(crate) fn require_role(&self, roles: &[SigningKeyRole]) -> Result<(), Problem> {
        let has = &self.caller.signing_key.roles;
        if roles.iter().any(|role| has.contains(role)) {
            return Ok(());
        }

        let names: Vec<_> = roles.iter().map(SigningKeyRole::to_string).collect();
        let detail = format!(
            "this signing key does not have the role {}",
            names.join(" or ")
        );
        Err(Problem::new(ProblemType::NotPermitted, detail))
    }

    /// Charges `tokens` against the customer's rate limit.
    pub(crate) fn charge(&mut self, meter: RateLimitKind, tokens: usize) -> Result<(), Problem> {
        let customer = &self.caller.customer;
        let rate = (meter, meter.rate(&customer.policy));
        let tokens = u32::try_from(tokens).unwrap_or(u32::MAX);
        let rates = &self.decision_state.rates;
        let taken = rates.take(&customer.id, rate, tokens, self.incoming.received_at);

        let (rate_limit, result) = match taken {
            Ok(rate_limit) => (Some(rate_limit), Ok(())),
            Err((problem, rate_limit)) => (rate_limit, Err(problem)),
        };
        self.rate_limit = rate_limit;
        result
    }

    /// Requires a recipient if the customer's policy allows only encrypted replies for this operation.
    fn require_recipient(
        &self,
        operation: PolicyOperation,
        recipient: Option<RecipientHex>,
    ) -> Result<(), Problem> {
        if recipient.is_some() || !self.caller.customer.policy.requires_encryption(operation) {
            return Ok(());
        }

        let detail = format!(
            "the customer's policy requires encrypted replies for {operation}: set `recipient`"
        );
        Err(Problem::new(ProblemType::RecipientRequired, detail))
    }

    fn client_share(&mut self) -> Result<IssuedReply, Problem> {
        self.require_permission(SigningKeyRole::Enrol, PolicyOperation::ClientShare)?;
        let request = ClientShareRequest::parse(self.incoming.body)?;
        self.require_recipient(PolicyOperation::ClientShare, request.recipient)?;
        let master = self.select_master_key(request.key)?;
        self.charge(RateLimitKind::Operation(PolicyOperation::ClientShare), 1)?;

        let point =
            IdentityPoint::hash(master.suite, &mpin_identity(request.identity)).normalised();
        let tag = self.tag(&point);
        self.issuance(master).client_share(&request, &point, tag)
    }

    fn server_share(&mut self) -> Result<IssuedReply, Problem> {
        self.require_permission(SigningKeyRole::ServerShare, PolicyOperation::ServerShare)?;
        let request = ServerShareRequest::parse(self.incoming.body)?;
        self.require_recipient(PolicyOperation::ServerShare, request.recipient)?;
        let master = self.select_master_key(request.key)?;
        self.charge(RateLimitKind::Operation(PolicyOperation::ServerShare), 1)?;
        self.issuance(master).server_share(&request)
    }

    fn time_permits(&mut self) -> Result<ApprovedPermitRequest, Problem> {
        self.require_permission(SigningKeyRole::Permit, PolicyOperation::TimePermit)?;
        let request = TimePermitRequest::parse(self.incoming.body)?;
        self.require_recipient(PolicyOperation::TimePermit, request.recipient)?;
        let master = self.select_master_key(request.key)?;
        self.check_permits(&request)?;

        let chunks = match wants_stream(self.incoming.head) {
            true => request.requested_chunks(),
            false => request.document_chunks(),
        };
        let permits = request.permits_in(&chunks);
        self.charge(
            RateLimitKind::Operation(PolicyOperation::TimePermit),
            permits,
        )?;

        // In a bulk request, the reply names the revoked identities and the others get their permits.
        let only = match request.identities[..] {
            [identity] => Some(self.ensure_not_revoked(identity, &request, master.suite)?),
            _ => None,
        };

        let IssuanceContext {
            logged,
            context,
            proof_version,
            ..
        } = self.issuance(master);
        Ok(ApprovedPermitRequest {
            request,
            chunks,
            single_identity: only,
            version: master.info.key,
            authority_id: self.names.authority_id,
            logged,
            context,
            proof_version,
        })
    }

    /// The key must have every role whose privileges a split hands to others.
    fn split(&mut self) -> Result<RequestDecision, Problem> {
        for role in [
            SigningKeyRole::Enrol,
            SigningKeyRole::ServerShare,
            SigningKeyRole::Revoke,
        ] {
            self.require_role(&[role])?;
        }

        let wanted = match split::SplitRecallRequest::parse(self.incoming.body)? {
            Some(split::SplitRecallRequest { recall }) => SplitCallKind::Recall(recall),
            None => SplitCallKind::Round(Box::new(split::SplitRoundRequest::parse(
                self.incoming.body,
            )?)),
        };
        self.charge(RateLimitKind::CustomerDetails, 1)?;

        Ok(RequestDecision::Split(Box::new(SplitCall {
            customer: self.caller.customer.id.clone(),
            signed: self.signed_request(),
            kind: wanted,
        })))
    }

    /// The request, as the entry of a change names it.
    pub(crate) fn signed_request(&self) -> SignedRequestFields {
        SignedRequestFields {
            customer: self.caller.customer.id.to_string(),
            keyid: self.credential.keyid().to_owned(),
            nonce: self.credential.nonce().to_string(),
            expires: self.credential.expires(),
        }
    }

    fn check_permits(&self, request: &TimePermitRequest) -> Result<(), Problem> {
        let policy = &self.caller.customer.policy;
        let permits = request.identities.len() * usize::from(request.days);
        let limit = policy.max_batch as usize;
        if permits > limit {
            let detail =
                format!("{permits} time permits requested; the limit is {limit} per request");
            return Err(Problem::new(ProblemType::TooLarge, detail));
        }
        permit_window::check_now(self.incoming.now, policy, request)
    }

    fn select_master_key(
        &mut self,
        wanted: Option<KeyVersion>,
    ) -> Result<&'a UnlockedMasterKey, Problem> {
        let master = self.caller.select_master_key(wanted)?;
        self.version = Some(master.info.key);
        Ok(master)
    }

    pub(crate) fn tag(&self, point: &IdentityPoint) -> IdentityTag {
        self.keyring.log_key.tag(&point.to_compressed())
    }

    fn issuance(&self, master: &'a UnlockedMasterKey) -> IssuanceContext<'a> {
        let logged = LoggedRequest {
            customer: self.caller.customer.id.to_string(),
            key: master.info.key.to_string(),
            keyid: self.credential.keyid().to_owned(),
            nonce: self.credential.nonce().to_string(),
            expires: self.credential.expires(),
            ticket: self.credential.ticket_tag(self.keyring),
        };

        IssuanceContext {
            authority_id: &self.names.authority_id,
            master,
            proof_version: proof_version(self.incoming.head),
            logged,
            context: self.credential.context(self.names.authority_id),
        }
    }

    fn refuse(&self, problem: Problem) -> RequestDecision {
        if problem.kind().is_failure() {
            return RequestDecision::Failed(problem);
        }

        // A customer that floods the service with bad requests must not make the log grow without limit.
        let limited = problem.kind() == ProblemType::RateLimited;
        let rates = &self.decision_state.rates;
        let customer = &self.caller.customer.id;
        if limited || !rates.should_log_refusal(customer, self.incoming.received_at) {
            return RequestDecision::Limited(problem);
        }

        let event = self.refused_event(&problem);
        RequestDecision::Refused(problem, event)
    }

    fn refused_event(&self, problem: &Problem) -> AuditEvent {
        let request = RefusedRequestFields {
            customer: self.caller.customer.id.to_string(),
            key: self.version.map(|version| version.to_string()),
            keyid: self.credential.keyid().to_owned(),
            nonce: self.credential.nonce().to_string(),
            expires: self.credential.expires(),
            ticket: self.credential.ticket_tag(self.keyring),
        };
        let op = self.incoming.call.operation().to_owned();
        AuditEvent::Refused {
            request,
            op,
            problem: problem.kind().name().to_owned(),
            identity: self.identity,
        }
    }
}

/// What authorises a request: the customer's signature, or a ticket that the customer signed for a device. Nothing is
/// burnt yet.
pub(crate) enum VerifiedCredential {
    /// The request itself is signed.
    Signature(Box<VerifiedRequest>),
    /// A ticket, and the digest of the request that uses it.
    Ticket(Box<VerifiedTicket>, TicketDigest),
}

impl VerifiedCredential {
    /// Verifies the request's signature or ticket.
    pub(crate) fn verify(
        incoming: &IncomingRequest<'_>,
        names: &AuthorityNames,
        keyring: &UnlockedKeyring,
    ) -> Result<Self, Problem> {
        let expected = VerificationContext {
            public_authority: &names.public_authority,
            authority_id_hex: &names.authority_id_hex,
            now_unix: incoming.now,
        };

        let parts = request_parts(incoming.head);
        match incoming.call.claimed_credential(&parts) {
            ClaimedCredential::Ticket(_) => {}
            ClaimedCredential::Signature => {
                let key = |keyid: &str| keyring.verifying_key(keyid, incoming.now).cloned();
                let verified = verify_request(&parts, incoming.body, &expected, key)?;
                return Ok(Self::Signature(Box::new(verified)));
            }
            ClaimedCredential::StrayTicket => {
                let detail = "this call takes a signed request, not a ticket";
                return Err(Problem::new(ProblemType::Unsigned, detail));
            }
        }

        let ticket = verify_ticket(&parts, &expected, |keyid, issuer| {
            let caller = keyring.caller(keyid)?;

            // One customer's key must not sign a ticket in another customer's name.
            let own = caller.customer.id.as_str() == issuer;
            own.then(|| keyring.verifying_key(keyid, incoming.now).cloned())?
        })?;
        let digest = ticket.digest(incoming.body);
        Ok(Self::Ticket(Box::new(ticket), digest))
    }

    /// The key that signed.
    pub(crate) fn keyid(&self) -> &str {
        match self {
            Self::Signature(request) => &request.keyid,
            Self::Ticket(ticket, _) => &ticket.keyid,
        }
    }

    /// The nonce or ticket id to burn under that key.
    pub(crate) fn nonce(&self) -> &Nonce {
        match self {
            Self::Signature(request) => &request.nonce,
            Self::Ticket(ticket, _) => &ticket.ticket.id,
        }
    }

    /// The expiry time, in Unix seconds.
    pub(crate) fn expires(&self) -> u64 {
        match self {
            Self::Signature(request) => request.expires,
            Self::Ticket(ticket, _) => ticket.ticket.expires,
        }
    }

    /// The log's tag for the one request that may be repeated with this ticket. The tag is keyed, because a plain hash
    /// would be a hash of the identity in the request.
    pub(crate) fn ticket_tag(&self, keyring: &UnlockedKeyring) -> Option<Hash> {
        match self {
            Self::Signature(_) => None,
            Self::Ticket(_, digest) => Some(keyring.log_key.ticket_tag(digest.as_bytes())),
        }
    }

    /// What an encrypted reply is bound to.
    pub(crate) fn context(&self, authority: AuthorityIdHex) -> ReplyContext {
        match self {
            Self::Signature(request) => ReplyContext::of_signed(authority, &request.signature_base),
            Self::Ticket(_, digest) => ReplyContext::of_ticket(authority, digest),
        }
    }

    /// The role that the key needs: `role` for a signed request, the ticket role for a ticket.
    pub(crate) fn role(&self, role: SigningKeyRole) -> SigningKeyRole {
        match self {
            Self::Signature(_) => role,
            Self::Ticket(..) => SigningKeyRole::Ticket,
        }
    }

    /// Checks the origin that a browser sends. Browsers may use only tickets. Other clients can claim any origin.
    ///
    /// # Errors
    /// `not-permitted` for an origin that the customer has not registered.
    pub(crate) fn check_origin(
        &self,
        incoming: &IncomingRequest<'_>,
        policy: &CustomerPolicy,
    ) -> Result<(), Problem> {
        let mut origins = incoming.head.headers.get_all(ORIGIN).iter();
        let known = |origin: &[u8]| {
            std::str::from_utf8(origin).is_ok_and(|origin| policy.allows_origin(origin))
        };

        match self {
            Self::Signature(_) => Ok(()),
            Self::Ticket(..) if origins.all(|origin| known(origin.as_bytes())) => Ok(()),
            Self::Ticket(..) => Err(Problem::new(
                ProblemType::NotPermitted,
                "the customer has not registered this origin for tickets",
            )),
        }
    }
}

#[cfg(test)]
mod tests;
