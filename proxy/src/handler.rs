//! Handles one request: refuses it if it is plainly wrong, and otherwise forwards it whole.
//!
//! The proxy runs the authority's own checks against the keys that the authority pushed. This only saves work, since
//! the authority checks again. The signature is checked before the body is read, so a sender without a key cannot tie
//! up resources with a slow body. Bodies are neither logged nor kept.
//!
//! Unauthenticated senders share one memory quota, by address. Customers share another, by customer. Memory is reserved
//! before use, so overload leads to 503 instead of growth.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::time::unix_seconds;
use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{
    ALLOW, CONNECTION, CONTENT_LENGTH, HOST, HeaderMap, HeaderName, HeaderValue, TE, TRAILER,
    TRANSFER_ENCODING, UPGRADE, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Version};
use listener::fairness_party::FairnessParty;
use listener::{ConnectedPeer, MAX_HEADER_BYTES, RequestHandler};
use server_support::fair_queue::{FairQueue, FairQueueLimits, NoCapacity, Reservation};
use server_support::http::{
    REQUEST_ID, discard_body, is_signed, problem_reply, read_body, request_parts, without_body,
};
use server_support::logging::with_request_id;
use server_support::monitoring::RequestMetrics;
use server_support::refusal_counter::RefusalCounter;
use server_support::routes::{ApiCall, ClaimedCredential};
use tokio::sync::watch;
use wire::signature::{
    BodyPresence, VerificationContext, VerifiedRequestHead, verify_head, verify_signing_time,
};
use wire::ticket::verify_ticket;
use wire::{Problem, ProblemType};

use crate::access_log::AccessLog;
use crate::clock_skew::ClockSkewEstimator;
use crate::reply_body::ProxyReplyBody;
use crate::upstream::{AuthorityLink, AuthorityView, CustomerKeyCache, internal_uri, unavailable};
use crate::{cors, public_documents};

/// How long to spend reading and discarding a refused request's body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a request waits for its turn to be forwarded.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Fields that belong to one connection (RFC 9110 section 7.6.1), and those that HTTP/2 sets itself.
const HOP_BY_HOP: [HeaderName; 9] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
    HOST,
    CONTENT_LENGTH,
];

/// A request's memory besides its body, in KiB: its head, and a reply that repeats most of it.
const HEAD_KIB: u32 = 2 * MAX_HEADER_BYTES / 1024;

/// Unauthenticated senders share a quarter of the request memory.
const UNAUTHENTICATED_MEMORY_DIVISOR: u32 = 4;

/// Limit on unauthenticated requests in flight to the authority, across all addresses.
const MAX_FORWARDED_UNAUTHENTICATED: usize = 16;

/// Limit on signed requests in flight to the authority, across all customers. It equals one batch of the authority's
/// log, so further requests wait here, in a queue per customer.
const MAX_FORWARDED_SIGNED: usize = 256;

/// Every 401 needs a challenge (RFC 9110, section 15.5.2), and Java's client fails without one.
const CHALLENGES: HeaderValue =
    HeaderValue::from_static("Signature realm=\"dta\", DTA-Ticket realm=\"dta\"");

/// The state shared by all requests.
#[derive(Debug)]
pub(crate) struct ProxyHandler {
    pub(crate) public_authority: String,
    pub(crate) views: watch::Receiver<Arc<AuthorityView>>,
    pub(crate) counters: Arc<ProxyCounters>,
    pub(crate) memory: RequestMemoryQuotas,
    /// The time limit for the body of one request.
    pub(crate) body_timeout: Duration,
}

/// Counters across all connections, for the audit log and the metrics.
#[derive(Debug, Default)]
pub(crate) struct ProxyCounters {
    pub(crate) refusals: RefusalCounter,
    pub(crate) meters: RequestMetrics,
    pub(crate) clocks: ClockSkewEstimator,
    access: AccessLog,
}

/// The memory for requests in progress, in KiB, and the turns for forwarding them.
#[derive(Clone, Debug)]
pub(crate) struct RequestMemoryQuotas {
    unauthenticated: Arc<FairQueue<FairnessParty>>,
    customers: Arc<FairQueue<FairnessParty>>,
}

impl RequestMemoryQuotas {
    /// Splits `mib` between the quotas.
    pub(crate) fn from_mib(mib: u32) -> Self {
        let kib = mib.saturating_mul(1024);
        let fair = |places, turns| {
            FairQueue::new(FairQueueLimits {
                capacity: places,
                capacity_per_party: u32::MAX,
                turns,
            })
        };

        let unauthenticated = kib / UNAUTHENTICATED_MEMORY_DIVISOR;
        Self {
            unauthenticated: fair(unauthenticated, MAX_FORWARDED_UNAUTHENTICATED),
            customers: fair(kib - unauthenticated, MAX_FORWARDED_SIGNED),
        }
    }
}

impl RequestHandler for ProxyHandler {
    type Body = ProxyReplyBody;

    /// Answers one request, whatever happens.
    async fn handle(
        &self,
        mut request: Request<Incoming>,
        peer: &ConnectedPeer,
    ) -> Response<ProxyReplyBody> {
        // Replace any id that the caller has sent, so that a caller cannot choose what the logs show.
        let id = self.counters.access.new_id();
        request.headers_mut().insert(REQUEST_ID, id.clone());

        let call = ApiCall::find(request.method(), request.uri().path()).ok();
        let is_head = request.method() == Method::HEAD;
        let (head, body) = request.into_parts();
        let mut unread = Some(body);
        let mut reservation = None;
        let mut reply = with_request_id(Some(id.clone()), async {
            let reply = self
                .route((head, &mut unread), call, peer, &mut reservation)
                .await;

            // Read the rest of the body. Otherwise the connection would end, perhaps before the caller has read why it
            // was refused.
            if let Some(body) = unread {
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the request is refused either way"
                )]
                let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard_body(body)).await;
            }

            self.counters.access.record_reply(call, reply.status());
            reply
        })
        .await;

        reply.headers_mut().insert(REQUEST_ID, id);
        if reply.status() == StatusCode::UNAUTHORIZED {
            reply.headers_mut().insert(WWW_AUTHENTICATE, CHALLENGES);
        }
        if is_head {
            reply = without_body(reply).map(Either::Left);
        }

        reply.map(|body| ProxyReplyBody::new(body, Arc::clone(&peer.activity), reservation))
    }
}

impl ProxyHandler {
    /// Dispatches to a document, a preflight or a call. Only a call that is admitted takes the body.
    async fn route(
        &self,
        (head, body): (Parts, &mut Option<Incoming>),
        call: Option<ApiCall>,
        peer: &ConnectedPeer,
        reservation: &mut Option<Reservation<FairnessParty>>,
    ) -> Response<Either<Full<Bytes>, Incoming>> {
        if let Err(problem) = check_host(&head) {
            return self.refuse(call, &problem).map(Either::Left);
        }
        if let Some(document) = public_documents::find(&head.method, head.uri.path(), &head.headers)
        {
            return document
                .unwrap_or_else(|problem| self.refuse(None, &problem))
                .map(Either::Left);
        }

        let arrived = Instant::now();
        *reservation = self
            .memory
            .unauthenticated
            .try_reserve(peer.reservation.party().clone(), HEAD_KIB)
            .ok();

        let view = Arc::clone(&self.views.borrow());
        let path = head.uri.path();
        let fields = &head.headers;
        let origin = match &*view {
            AuthorityView::Unlocked(_, registry) => {
                cors::allowed_origin(path, fields, registry.origins())
            }
            AuthorityView::Sealed(_) | AuthorityView::Unreachable => None,
        };

        let answered = if cors::is_preflight(&head.method, fields) {
            preflight(&view, path, fields).map(|reply| reply.map(Either::Left))
        } else {
            self.answer((head, body), &view, peer, reservation).await
        };
        let mut reply =
            answered.unwrap_or_else(|problem| self.refuse(call, &problem).map(Either::Left));

        if let Some(call) = call {
            self.counters.meters.record_latency(call, arrived);
        }
        if let Some(origin) = origin {
            cors::allow(&mut reply, origin);
        }
        reply
    }

    /// Checks and forwards a call. `reservation` starts in the quota of unauthenticated senders, and moves to the
    /// customer's once the signature or ticket is verified.
    async fn answer(
        &self,
        (head, unread): (Parts, &mut Option<Incoming>),
        view: &AuthorityView,
        peer: &ConnectedPeer,
        reservation: &mut Option<Reservation<FairnessParty>>,
    ) -> Result<Response<Either<Full<Bytes>, Incoming>>, Problem> {
        let call = ApiCall::find(&head.method, head.uri.path())?;
        let (link, registry) = ensure_unlocked(view)?;
        let size = unread
            .as_ref()
            .map_or(0, |body| body_kib(body, call.body_limit()));
        let admitted = self
            .admit(call, &head, size, registry, (peer, reservation))
            .await?;

        let body = unread.take().expect("nothing has read it yet");
        let body = tokio::time::timeout(self.body_timeout, read_body(body, call.body_limit()))
            .await
            .map_err(|_| {
                Problem::new(ProblemType::Malformed, "the body did not arrive in time")
            })??;

        // The signature was verified before the body arrived, and covers only the digest that the head claims.
        if let AdmittedCredential::Signature(signed) = admitted {
            signed.check_body(&body)?;
        }

        let reservation = reservation.as_ref().ok_or_else(|| overloaded(NoCapacity))?;
        let turn = tokio::time::timeout(TURN_TIMEOUT, reservation.turn());
        let _turn = turn.await.map_err(|_| overloaded(NoCapacity))?;
        link.clone().send(build_forwarded_request(head, body)).await
    }

    /// Decides from a request's head and `body_kib` whether it may continue, and who sent it.
    async fn admit(
        &self,
        call: ApiCall,
        head: &Parts,
        body_kib: u32,
        registry: &CustomerKeyCache,
        (peer, reservation): (&ConnectedPeer, &mut Option<Reservation<FairnessParty>>),
    ) -> Result<AdmittedCredential, Problem> {
        // Unauthenticated senders who fill their quota must not keep a customer's signature from being checked.
        let mut spare = None;
        if reservation.is_none() {
            let own = peer.activity.spare_reservation();
            spare = Some(own.ok_or_else(|| overloaded(NoCapacity))?);
        }

        let ticket = matches!(
            call.claimed_credential(&request_parts(head)),
            ClaimedCredential::Ticket(_)
        );
        if !ticket && !call.needs_signature() && !is_signed(head) {
            return match spare {
                None => Ok(AdmittedCredential::Unauthenticated),
                Some(_) => Err(overloaded(NoCapacity)),
            };
        }

        // Verifying costs CPU time, so senders take turns, and a flood of forged signatures cannot starve the others.
        let turn = peer.reservation.turn().await;
        let verified = if ticket {
            self.verify_ticket(head, registry)
        } else {
            self.verify_signature(call, head, registry)
        };
        drop(turn);

        // A refused request never waits for the authority, so a flood of them would keep this worker on its core.
        if verified.is_err() {
            peer.reservation.queue().yield_to_occasional_party();
        }

        // A refusal may quote the head, and only a reservation in the quota lasts until the reply is read.
        if spare.is_some() && verified.is_err() {
            return Err(overloaded(NoCapacity));
        }
        let verified = verified?;

        let party = match &verified {
            AdmittedCredential::Signature(signed) => {
                check_source_address(registry, signed, peer.address)?;
                FairnessParty::Customer(registry.owner(&signed.keyid()))
            }
            // Any address is allowed, because the caller is a user's device.
            AdmittedCredential::Ticket { keyid } => FairnessParty::Tickets(registry.owner(keyid)),
            AdmittedCredential::Unauthenticated => return Ok(verified),
        };

        peer.activity.mark_authenticated();
        *reservation = None;
        let taken = self
            .memory
            .customers
            .try_reserve(party, HEAD_KIB + body_kib);
        *reservation = Some(taken.map_err(overloaded)?);
        Ok(verified)
    }

    /// Verifies a ticket. It is the authority that checks the ticket's customer against the page's origin.
    fn verify_ticket(
        &self,
        head: &Parts,
        registry: &CustomerKeyCache,
    ) -> Result<AdmittedCredential, Problem> {
        let ticket = verify_ticket(&request_parts(head), &self.expected(registry), |id, _| {
            registry.key(id).cloned()
        })?;
        Ok(AdmittedCredential::Ticket {
            keyid: ticket.keyid,
        })
    }

    fn verify_signature(
        &self,
        call: ApiCall,
        head: &Parts,
        registry: &CustomerKeyCache,
    ) -> Result<AdmittedCredential, Problem> {
        let content = match call.body_limit() {
            0 => BodyPresence::Absent,
            _ => BodyPresence::Present,
        };
        let parts = request_parts(head);
        let expected = self.expected(registry);
        let key = |id: &str| registry.key(id).cloned();
        let verified = verify_head(&parts, content, &expected, key);

        // A request that is refused only for its time still shows the customer's clock.
        let clock = match &verified {
            Ok(signed) => Some((signed.keyid(), signed.created())),
            Err(problem)
                if matches!(problem.kind(), ProblemType::TooEarly | ProblemType::Expired) =>
            {
                verify_signing_time(&parts, content, &expected, key)
            }
            Err(_) => None,
        };
        if let Some((keyid, created)) = clock {
            self.counters
                .clocks
                .record_sample(registry.owner(&keyid), created);
        }

        Ok(AdmittedCredential::Signature(Box::new(verified?)))
    }

    fn expected<'a>(&'a self, registry: &'a CustomerKeyCache) -> VerificationContext<'a> {
        VerificationContext {
            public_authority: &self.public_authority,
            authority_id_hex: &registry.authority_id,
            now_unix: unix_seconds(),
        }
    }

    fn refuse(&self, call: Option<ApiCall>, problem: &Problem) -> Response<Full<Bytes>> {
        self.counters.refusals.count(problem.kind());
        self.counters.meters.record_refusal(call, problem);
        tracing::debug!(problem = problem.kind().name(), "refused");

        let mut reply = problem_reply(problem);
        if let Some(allow) = problem.extension("allow").and_then(|allow| allow.as_str())
            && let Ok(allow) = HeaderValue::from_str(allow)
        {
            reply.headers_mut().insert(ALLOW, allow);
        }
        reply
    }
}

/// The credential that admitted a request.
enum AdmittedCredential {
    /// A valid signature. The body must still be compared with its digest.
    Signature(Box<VerifiedRequestHead>),
    /// A ticket, signed by this key.
    Ticket { keyid: String },
    /// No credential: the request is for public information.
    Unauthenticated,
}

/// RFC 9112, section 3.2. The host's value does not matter, because signatures cover `public_authority`.
fn check_host(head: &Parts) -> Result<(), Problem> {
    match (head.headers.get_all(HOST).iter().count(), head.version) {
        (1, _) | (0, Version::HTTP_10) => Ok(()),
        (0, Version::HTTP_2) if head.uri.authority().is_some() => Ok(()),
        (count, _) => Err(Problem::new(
            ProblemType::Malformed,
            format!("expected one `host` field, found {count}"),
        )),
    }
}

fn preflight(
    view: &AuthorityView,
    path: &str,
    fields: &HeaderMap,
) -> Result<Response<Full<Bytes>>, Problem> {
    let (_, registry) = ensure_unlocked(view)?;
    cors::preflight(path, fields, registry.origins())
}

/// Applies the customer's address ranges. They do not protect against a compromised proxy.
fn check_source_address(
    registry: &CustomerKeyCache,
    signed: &VerifiedRequestHead,
    from: IpAddr,
) -> Result<(), Problem> {
    if registry.admits(&signed.keyid(), from) {
        return Ok(());
    }
    let detail = format!("the customer's policy does not allow requests from {from}");
    Err(Problem::new(ProblemType::NotPermitted, detail))
}

fn overloaded(error: NoCapacity) -> Problem {
    Problem::new(ProblemType::Overloaded, error.to_string()).with_retry_after(1)
}

/// The memory for a body, in KiB: its declared length, or else the read limit.
fn body_kib(body: &Incoming, limit: usize) -> u32 {
    let limit = limit as u64;
    let bytes = body
        .size_hint()
        .upper()
        .map_or(limit, |declared| declared.min(limit));
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

fn ensure_unlocked(view: &AuthorityView) -> Result<(&AuthorityLink, &CustomerKeyCache), Problem> {
    match view {
        AuthorityView::Unlocked(link, registry) => Ok((link, registry)),
        AuthorityView::Sealed(_) => {
            let detail = "nothing is issued until the holders unlock the authority";
            Err(Problem::new(ProblemType::Sealed, detail).with_retry_after(10))
        }
        AuthorityView::Unreachable => Err(unavailable("there is no connection to the authority")),
    }
}

/// The request as received: method, path, query, every end-to-end field in order, and body.
fn build_forwarded_request(head: Parts, body: Bytes) -> Request<Bytes> {
    let target = head
        .uri
        .path_and_query()
        .map_or("/", |target| target.as_str());
    let mut request = Request::new(body);
    *request.uri_mut() = internal_uri(target);

    // Forward an unsigned HEAD as GET, so probes work with any authority version. A signature covers the method, so
    // signed requests keep theirs.
    let is_probe = head.method == Method::HEAD && !is_signed(&head);
    *request.method_mut() = if is_probe { Method::GET } else { head.method };

    *request.headers_mut() = head.headers;
    for name in HOP_BY_HOP {
        request.headers_mut().remove(name);
    }
    request
}

#[cfg(test)]
mod tests;
