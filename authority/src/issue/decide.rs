//! Decides a request that has a signature or a ticket. Checks credential, nonce, customer, role, policy and rate, in
//! this order.
//!
//! The only state is the used nonces and the rates. The caller supplies the time and the request, and carries out the
//! [`Decision`]. Refusals without a valid signature, or by a rate limit, are only counted. Everything else is logged
//! before it is answered.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use audit::{Event, IdentityTag, RefusedRequest, Request as LoggedRequest, SignedRequest};
use base::{Hash, Hex};
use hyper::header::ORIGIN;
use hyper::http::request::Parts;
use mpin::IdentityPoint;
use server_support::http::{is_signed, request_parts};
use server_support::routes::{Call, Claim};
use state::{CustomerStatus, Operation, Policy, Role};
use wire::api::{
    AuthorityIdHex, ClientShareRequest, CustomerInfo, KeyVersion, PageQuery, ProofQuery,
    RecipientHex, ServerShareRequest, TimePermitRequest,
};
use wire::sealed::ReplyContext;
use wire::signature::{Expected, Nonce, SKEW_SECONDS, VerifiedRequest, verify_request};
use wire::ticket::{Grant, TicketDigest, VerifiedTicket, verify_ticket};
use wire::{Problem, ProblemType};

use super::permits::PermitOrder;
use super::points::{Issuance, Issued};
use super::rates::{Meter, Rates, Standing};
use super::reading::Reading;
use super::replay::{Burn, Once, ReplayCache};
use super::window;
use super::wishes::{proof_version, wants_lines};
use crate::registry::revoke::Order;
use crate::splits::{SplitCall, Wanted};
use crate::unlock::keyring::{Caller, Keyring, Master, identity};

/// The authority's own names. They are never taken from a request.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    pub(crate) public_authority: String,
    pub(crate) authority_id: AuthorityIdHex,
    pub(crate) authority_id_hex: String,
}

/// A request and its arrival time.
pub(crate) struct Arrived<'a> {
    pub(crate) call: Call,
    pub(crate) head: &'a Parts,
    pub(crate) body: &'a [u8],
    /// Unix seconds.
    pub(crate) now: u64,
    /// The arrival time on the monotonic clock, for the rates.
    pub(crate) moment: Instant,
}

impl Arrived<'_> {
    /// The credential that the request claims. The reply's signature repeats it.
    pub(crate) fn claim(&self) -> wire::signature::Credential<'_> {
        let signature = self.head.headers.get("signature");
        match self.call.claim(&request_parts(self.head)) {
            Claim::Ticket(ticket) => {
                wire::signature::Credential::Ticket(TicketDigest::of(ticket, self.body))
            }
            Claim::Signature | Claim::StrayTicket => wire::signature::Credential::of_signature(
                signature.and_then(|field| field.to_str().ok()),
            ),
        }
    }

    /// Whether the request claims to be signed.
    pub(crate) fn is_signed(&self) -> bool {
        is_signed(self.head)
    }
}

/// What to do with a request.
pub(crate) enum Decision {
    /// Refused without a valid signature, or possibly a replay. Counted, not logged, so that a sender without a key can
    /// neither fill the log nor keep the disk busy.
    Unproven(Problem),
    /// Refused despite a valid signature. The event is logged first.
    Refused(Problem, Event),
    /// Validly signed, but refused by a rate limit or refused too often to log each time. The refusal is signed and
    /// counted, not logged. The nonce is not logged either: a replay after a restart amounts to a delayed request.
    Limited(Problem),
    /// An internal failure. Nothing is issued or logged.
    Failed(Problem),
    /// Send this reply once its event is durable.
    Issue(Issued),
    /// Compute and send these permits chunk by chunk.
    Permits(Box<PermitOrder>),
    /// Reply with this body. Nothing is issued or logged.
    Answer(Vec<u8>),
    /// Pass this change to the controller, which logs it.
    Change(Box<Order>),
    /// Pass this round of a split to the controller.
    Split(Box<SplitCall>),
    /// The caller asked for its own details. Nothing is issued or logged.
    Introduce(Box<CustomerInfo>),
    /// An unsigned request for this authority's details.
    Greet,
    /// Read the audit log. Nothing is issued or logged.
    Read(Reading),
}

/// The state that is kept between requests.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(crate) replay: Mutex<ReplayCache>,
    pub(crate) rates: Rates,
}

/// A decision, and the state of the rate limit that applied.
pub(crate) struct Decided {
    pub(crate) decision: Decision,
    pub(crate) standing: Option<Standing>,
}

impl From<Decision> for Decided {
    fn from(decision: Decision) -> Self {
        let standing = None;
        Self { decision, standing }
    }
}

/// Decides one request.
pub(crate) fn decide(
    arrived: &Arrived<'_>,
    names: &Names,
    keyring: &Keyring,
    memory: &Memory,
) -> Decided {
    if !arrived.call.needs_signature() && !arrived.is_signed() {
        return match arrived.call {
            Call::Log => read_proofs(arrived).unwrap_or_else(Decision::Unproven),
            _ => Decision::Greet,
        }
        .into();
    }

    let credential = match Credential::verify(arrived, names, keyring) {
        Ok(credential) => credential,
        Err(problem) => return Decision::Unproven(problem).into(),
    };
    let caller = keyring
        .caller(credential.keyid())
        .expect("its signature was just verified");

    let mut case = Case {
        arrived,
        names,
        keyring,
        memory,
        caller,
        credential,
        version: None,
        identity: None,
        standing: None,
    };

    let decision = match case.decide() {
        Ok(decision) => decision,
        Err(problem) => case.refuse(problem),
    };
    Decided {
        decision,
        standing: case.standing,
    }
}

fn read_proofs(arrived: &Arrived<'_>) -> Result<Decision, Problem> {
    let query = ProofQuery::parse(arrived.head.uri.query())?;
    Ok(Decision::Read(Reading::Proofs(query)))
}

/// A request with a valid signature or ticket.
pub(crate) struct Case<'a> {
    pub(crate) arrived: &'a Arrived<'a>,
    names: &'a Names,
    pub(crate) keyring: &'a Keyring,
    memory: &'a Memory,
    pub(crate) caller: Caller<'a>,
    pub(crate) credential: Credential,
    /// The requested master key, once known. A refusal's entry records it.
    version: Option<KeyVersion>,
    /// The tag of the identity that caused the refusal.
    pub(crate) identity: Option<IdentityTag>,
    standing: Option<Standing>,
}

impl<'a> Case<'a> {
    fn decide(&mut self) -> Result<Decision, Problem> {
        self.check_granted()?;
        if let Some(decision) = self.burn_nonce()? {
            return Ok(decision);
        }

        if self.arrived.call == Call::Authority {
            self.charge(Meter::Introductions, 1)?;
            return Ok(Decision::Introduce(Box::new(self.caller.describe())));
        }

        // A customer that was suspended after a theft needs the log most.
        if matches!(self.arrived.call, Call::Log | Call::LogEntries) {
            return self.read_log();
        }

        // A suspended customer may also read its revocations, without which a login service that restarts lets nobody
        // in.
        if self.arrived.call != Call::Revocations {
            self.require_active()?;
        }
        let policy = &self.caller.customer.policy;
        self.credential.check_origin(self.arrived, policy)?;

        let issued = match self.arrived.call {
            Call::ClientShare => self.client_share()?,
            Call::ServerShare => self.server_share()?,
            Call::TimePermits => {
                return Ok(Decision::Permits(Box::new(self.time_permits()?)));
            }
            Call::Revoke => return self.revoke(),
            Call::Revocations => return self.revocations(),
            Call::Lift => return self.lift(),
            Call::Split => return self.split(),
            Call::Authority | Call::Log | Call::LogEntries => unreachable!("answered above"),
        };
        Ok(Decision::Issue(issued))
    }

    fn read_log(&mut self) -> Result<Decision, Problem> {
        self.charge(Meter::Readings, 1)?;
        if self.arrived.call == Call::Log {
            return read_proofs(self.arrived);
        }

        let query = PageQuery::parse(self.arrived.head.uri.query())?;
        Ok(Decision::Read(Reading::Page(
            self.caller.customer.id.clone(),
            query,
        )))
    }

    /// Checks the body against the ticket, before the ticket is spent. An attacker without the device's key must not be
    /// able to spend it.
    fn check_granted(&self) -> Result<(), Problem> {
        let Credential::Ticket(ticket, _) = &self.credential else {
            return Ok(());
        };

        match self.arrived.call {
            Call::ClientShare => {
                let request = ClientShareRequest::parse(self.arrived.body)?;
                let recipient = request.recipient.as_ref();
                ticket.check(Grant::ClientShare, &[request.identity], recipient)
            }
            Call::TimePermits => {
                let request = TimePermitRequest::parse(self.arrived.body)?;
                let recipient = request.recipient.as_ref();
                let last = request.last_day();
                ticket.check(Grant::TimePermit { last }, &request.identities, recipient)
            }
            // The role check refuses tickets for any other call.
            _ => Ok(()),
        }
    }

    /// `None` if the nonce is fresh, otherwise the decision that ends the request.
    fn burn_nonce(&self) -> Result<Option<Decision>, Problem> {
        let nonce = self.credential.nonce();
        let expires = self.credential.expires();
        let tag = self.credential.ticket_tag(self.keyring);
        let once = Once {
            keyid: self.credential.keyid(),
            nonce: nonce.as_str(),
            ticket: tag.as_ref().map(|Hex(tag)| tag),
            customer: Some(self.caller.customer.id.as_str()),
        };
        let deadline = expires.saturating_add(SKEW_SECONDS);

        let replayed = || {
            let detail = match once.ticket {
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
        let replay = self.memory.replay.lock();
        let mut replay = replay.unwrap_or_else(PoisonError::into_inner);
        match replay.burn(once, deadline, self.arrived.now) {
            Burn::Fresh | Burn::Repeated => Ok(None),
            Burn::Replayed => Err(replayed()),
            Burn::ReplayedAgain => Ok(Some(Decision::Unproven(replayed()))),
            Burn::Late => {
                let detail = format!(
                    "`expires` was {expires}, which has already passed on the authority's clock"
                );
                let problem = Problem::new(ProblemType::Expired, detail);
                Ok(Some(Decision::Unproven(problem)))
            }
            Burn::Full => {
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
    fn require(&self, role: Role, operation: Operation) -> Result<(), Problem> {
        self.require_role(&[self.credential.role(role)])?;
        if self.caller.customer.policy.allows(operation) {
            return Ok(());
        }
        let detail = format!("the customer's policy does not allow {operation}");
        Err(Problem::new(ProblemType::NotPermitted, detail))
    }

    /// The key must have one of these roles.
    pub(crate) fn require_role(&self, roles: &[Role]) -> Result<(), Problem> {
        let has = &self.caller.signing_key.roles;
        if roles.iter().any(|role| has.contains(role)) {
            return Ok(());
        }

        let names: Vec<_> = roles.iter().map(Role::to_string).collect();
        let detail = format!(
            "this signing key does not have the role {}",
            names.join(" or ")
        );
        Err(Problem::new(ProblemType::NotPermitted, detail))
    }

    /// Charges `tokens` against the customer's rate limit.
    pub(crate) fn charge(&mut self, meter: Meter, tokens: usize) -> Result<(), Problem> {
        let customer = &self.caller.customer;
        let rate = (meter, meter.rate(&customer.policy));
        let tokens = u32::try_from(tokens).unwrap_or(u32::MAX);
        let rates = &self.memory.rates;
        let taken = rates.take(&customer.id, rate, tokens, self.arrived.moment);

        let (standing, result) = match taken {
            Ok(standing) => (Some(standing), Ok(())),
            Err((problem, standing)) => (standing, Err(problem)),
        };
        self.standing = standing;
        result
    }

    /// Requires a recipient if the customer's policy allows only encrypted replies for this operation.
    fn require_recipient(
        &self,
        operation: Operation,
        recipient: Option<RecipientHex>,
    ) -> Result<(), Problem> {
        if recipient.is_some() || !self.caller.customer.policy.requires_sealed(operation) {
            return Ok(());
        }

        let detail = format!(
            "the customer's policy requires sealed replies for {operation}: set `recipient`"
        );
        Err(Problem::new(ProblemType::RecipientRequired, detail))
    }

    fn client_share(&mut self) -> Result<Issued, Problem> {
        self.require(Role::Enrol, Operation::ClientShare)?;
        let request = ClientShareRequest::parse(self.arrived.body)?;
        self.require_recipient(Operation::ClientShare, request.recipient)?;
        let master = self.master(request.key)?;
        self.charge(Meter::Operation(Operation::ClientShare), 1)?;

        let point = IdentityPoint::hash(master.suite, &identity(request.identity)).normalised();
        let tag = self.tag(&point);
        self.issuance(master).client_share(&request, &point, tag)
    }

    fn server_share(&mut self) -> Result<Issued, Problem> {
        self.require(Role::ServerShare, Operation::ServerShare)?;
        let request = ServerShareRequest::parse(self.arrived.body)?;
        self.require_recipient(Operation::ServerShare, request.recipient)?;
        let master = self.master(request.key)?;
        self.charge(Meter::Operation(Operation::ServerShare), 1)?;
        self.issuance(master).server_share(&request)
    }

    fn time_permits(&mut self) -> Result<PermitOrder, Problem> {
        self.require(Role::Permit, Operation::TimePermit)?;
        let request = TimePermitRequest::parse(self.arrived.body)?;
        self.require_recipient(Operation::TimePermit, request.recipient)?;
        let master = self.master(request.key)?;
        self.check_permits(&request)?;

        let chunks = match wants_lines(self.arrived.head) {
            true => request.wanted(),
            false => request.wanted_in_a_document(),
        };
        let permits = request.permits_in(&chunks);
        self.charge(Meter::Operation(Operation::TimePermit), permits)?;

        // In a bulk request, the reply names the revoked identities and the others get their permits.
        let only = match request.identities[..] {
            [identity] => Some(self.refuse_revoked(identity, &request, master.suite)?),
            _ => None,
        };

        let Issuance {
            logged,
            context,
            proof_version,
            ..
        } = self.issuance(master);
        Ok(PermitOrder {
            request,
            chunks,
            only,
            version: master.info.key,
            authority_id: self.names.authority_id,
            logged,
            context,
            proof_version,
        })
    }

    /// The key must have every role whose privileges a split hands to others.
    fn split(&mut self) -> Result<Decision, Problem> {
        for role in [Role::Enrol, Role::ServerShare, Role::Revoke] {
            self.require_role(&[role])?;
        }

        let wanted = match split::Recall::parse(self.arrived.body)? {
            Some(split::Recall { recall }) => Wanted::Recall(recall),
            None => Wanted::Round(Box::new(split::Request::parse(self.arrived.body)?)),
        };
        self.charge(Meter::Introductions, 1)?;

        Ok(Decision::Split(Box::new(SplitCall {
            customer: self.caller.customer.id.clone(),
            signed: self.signed_request(),
            wanted,
        })))
    }

    /// The request, as the entry of a change names it.
    pub(crate) fn signed_request(&self) -> SignedRequest {
        SignedRequest {
            customer: self.caller.customer.id.to_string(),
            keyid: self.credential.keyid().to_owned(),
            nonce: self.credential.nonce().to_string(),
            expires: self.credential.expires(),
        }
    }

    fn check_permits(&self, request: &TimePermitRequest) -> Result<(), Problem> {
        let policy = &self.caller.customer.policy;
        let permits = request.identities.len() * usize::from(request.days);
        let most = policy.max_batch as usize;
        if permits > most {
            let detail = format!("{permits} permits requested; the limit is {most} per request");
            return Err(Problem::new(ProblemType::TooLarge, detail));
        }
        window::check_now(self.arrived.now, policy, request)
    }

    fn master(&mut self, wanted: Option<KeyVersion>) -> Result<&'a Master, Problem> {
        let master = self.caller.master(wanted)?;
        self.version = Some(master.info.key);
        Ok(master)
    }

    pub(crate) fn tag(&self, point: &IdentityPoint) -> IdentityTag {
        self.keyring.log_key.tag(&point.to_compressed())
    }

    fn issuance(&self, master: &'a Master) -> Issuance<'a> {
        let logged = LoggedRequest {
            customer: self.caller.customer.id.to_string(),
            key: master.info.key.to_string(),
            keyid: self.credential.keyid().to_owned(),
            nonce: self.credential.nonce().to_string(),
            expires: self.credential.expires(),
            ticket: self.credential.ticket_tag(self.keyring),
        };

        Issuance {
            authority_id: &self.names.authority_id,
            master,
            proof_version: proof_version(self.arrived.head),
            logged,
            context: self.credential.context(self.names.authority_id),
        }
    }

    fn refuse(&self, problem: Problem) -> Decision {
        if problem.kind().is_failure() {
            return Decision::Failed(problem);
        }

        let limited = problem.kind() == ProblemType::RateLimited;
        let rates = &self.memory.rates;
        let customer = &self.caller.customer.id;
        if limited || !rates.logs_refusal(customer, self.arrived.moment) {
            return Decision::Limited(problem);
        }

        let event = self.refused_event(&problem);
        Decision::Refused(problem, event)
    }

    fn refused_event(&self, problem: &Problem) -> Event {
        let request = RefusedRequest {
            customer: self.caller.customer.id.to_string(),
            key: self.version.map(|version| version.to_string()),
            keyid: self.credential.keyid().to_owned(),
            nonce: self.credential.nonce().to_string(),
            expires: self.credential.expires(),
            ticket: self.credential.ticket_tag(self.keyring),
        };
        let op = self.arrived.call.operation().to_owned();
        Event::Refused {
            request,
            op,
            problem: problem.kind().name().to_owned(),
            identity: self.identity,
        }
    }
}

/// What authorises a request: the customer's signature, or a ticket that the customer signed for a device. Nothing is
/// burnt yet.
pub(crate) enum Credential {
    /// The request itself is signed.
    Signature(Box<VerifiedRequest>),
    /// A ticket, and the digest of the request that uses it.
    Ticket(Box<VerifiedTicket>, TicketDigest),
}

impl Credential {
    /// Verifies the request's signature or ticket.
    pub(crate) fn verify(
        arrived: &Arrived<'_>,
        names: &Names,
        keyring: &Keyring,
    ) -> Result<Self, Problem> {
        let expected = Expected {
            public_authority: &names.public_authority,
            authority_id_hex: &names.authority_id_hex,
            now_unix: arrived.now,
        };

        let parts = request_parts(arrived.head);
        match arrived.call.claim(&parts) {
            Claim::Ticket(_) => {}
            Claim::Signature => {
                let key = |keyid: &str| keyring.verifying_key(keyid, arrived.now).cloned();
                let verified = verify_request(&parts, arrived.body, &expected, key)?;
                return Ok(Self::Signature(Box::new(verified)));
            }
            Claim::StrayTicket => {
                let detail = "this call takes a signed request, not a ticket";
                return Err(Problem::new(ProblemType::Unsigned, detail));
            }
        }

        let ticket = verify_ticket(&parts, &expected, |keyid, issuer| {
            let caller = keyring.caller(keyid)?;
            let own = caller.customer.id.as_str() == issuer;
            own.then(|| keyring.verifying_key(keyid, arrived.now).cloned())?
        })?;
        let digest = ticket.digest(arrived.body);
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
    pub(crate) fn ticket_tag(&self, keyring: &Keyring) -> Option<Hash> {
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
    pub(crate) fn role(&self, role: Role) -> Role {
        match self {
            Self::Signature(_) => role,
            Self::Ticket(..) => Role::Ticket,
        }
    }

    /// Checks the origin that a browser sends. Browsers may use only tickets. Other clients can claim any origin.
    ///
    /// # Errors
    /// `not-permitted` for an origin that the customer has not registered.
    pub(crate) fn check_origin(
        &self,
        arrived: &Arrived<'_>,
        policy: &Policy,
    ) -> Result<(), Problem> {
        let mut origins = arrived.head.headers.get_all(ORIGIN).iter();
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
