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
use listener::party::Party;
use listener::{Host, MAX_HEADER_BYTES, Visitor};
use server_support::fair::{Fair, Limits, NoPlace, Place};
use server_support::http::{
    REQUEST_ID, discard_body, is_signed, problem_reply, read_body, request_parts, request_span,
    without_body,
};
use server_support::monitor::RequestMeters;
use server_support::refusals::RefusalCounter;
use server_support::routes::{Call, Claim};
use tokio::sync::watch;
use tracing::Instrument;
use wire::signature::{Content, Expected, VerifiedHead, signers_time, verify_head};
use wire::ticket::verify_ticket;
use wire::{Problem, ProblemType};

use crate::access::AccessLog;
use crate::clocks::Clocks;
use crate::sent::Sent;
use crate::upstream::{Link, Registry, View, internal_uri, unavailable};
use crate::{cors, documents};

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
const STRANGERS_PART: u32 = 4;

/// Limit on unauthenticated requests in flight to the authority, across all addresses.
const STRANGERS_FORWARDED: usize = 16;

/// Limit on signed requests in flight to the authority, across all customers. It equals one batch of the authority's
/// log, so further requests wait here, in a queue per customer.
const FORWARDED: usize = 256;

/// Every 401 needs a challenge (RFC 9110, section 15.5.2), and Java's client fails without one.
const CHALLENGES: HeaderValue =
    HeaderValue::from_static("Signature realm=\"dta\", DTA-Ticket realm=\"dta\"");

/// The state shared by all requests.
#[derive(Debug)]
pub(crate) struct Proxy {
    pub(crate) public_authority: String,
    pub(crate) views: watch::Receiver<Arc<View>>,
    pub(crate) tallies: Arc<Tallies>,
    pub(crate) memory: Memory,
    /// The time limit for the body of one request.
    pub(crate) body_time: Duration,
}

/// Counters across all connections, for the audit log and the metrics.
#[derive(Debug, Default)]
pub(crate) struct Tallies {
    pub(crate) refusals: RefusalCounter,
    pub(crate) meters: RequestMeters,
    pub(crate) clocks: Clocks,
    access: AccessLog,
}

/// The memory for requests in progress, in KiB, and the turns for forwarding them.
#[derive(Clone, Debug)]
pub(crate) struct Memory {
    strangers: Arc<Fair<Party>>,
    customers: Arc<Fair<Party>>,
}

impl Memory {
    /// Splits `mib` between the quotas.
    pub(crate) fn of_mib(mib: u32) -> Self {
        let kib = mib.saturating_mul(1024);
        let fair = |places, turns| {
            Fair::new(Limits {
                places,
                places_each: u32::MAX,
                turns,
            })
        };

        let strangers = kib / STRANGERS_PART;
        Self {
            strangers: fair(strangers, STRANGERS_FORWARDED),
            customers: fair(kib - strangers, FORWARDED),
        }
    }
}

impl Host for Proxy {
    type Body = Sent;

    /// Answers one request, whatever happens.
    async fn handle(&self, mut request: Request<Incoming>, visitor: &Visitor) -> Response<Sent> {
        let id = self.tallies.access.new_id();
        let span = request_span(&id);
        request.headers_mut().insert(REQUEST_ID, id.clone());

        let call = Call::find(request.method(), request.uri().path()).ok();
        let is_head = request.method() == Method::HEAD;
        let (head, body) = request.into_parts();
        let mut unread = Some(body);
        let mut place = None;
        let mut reply = self
            .route((head, &mut unread), call, visitor, &mut place)
            .instrument(span.clone())
            .await;

        // Read the rest of the body. Otherwise the connection would end, perhaps before the caller has read why it was
        // refused.
        if let Some(body) = unread {
            let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard_body(body)).await;
        }

        span.in_scope(|| self.tallies.access.answered(call, reply.status()));
        reply.headers_mut().insert(REQUEST_ID, id);
        if reply.status() == StatusCode::UNAUTHORIZED {
            reply.headers_mut().insert(WWW_AUTHENTICATE, CHALLENGES);
        }
        if is_head {
            reply = without_body(reply).map(Either::Left);
        }

        reply.map(|body| Sent::new(body, Arc::clone(&visitor.activity), place))
    }
}

impl Proxy {
    /// Dispatches to a document, a preflight or a call. Only a call that is admitted takes the body.
    async fn route(
        &self,
        (head, body): (Parts, &mut Option<Incoming>),
        call: Option<Call>,
        visitor: &Visitor,
        place: &mut Option<Place<Party>>,
    ) -> Response<Either<Full<Bytes>, Incoming>> {
        if let Err(problem) = check_host(&head) {
            return self.refuse(call, &problem).map(Either::Left);
        }
        if let Some(document) = documents::find(&head.method, head.uri.path(), &head.headers) {
            return document
                .unwrap_or_else(|problem| self.refuse(None, &problem))
                .map(Either::Left);
        }

        let arrived = Instant::now();
        *place = self
            .memory
            .strangers
            .enter(visitor.place.party().clone(), HEAD_KIB)
            .ok();

        let view = Arc::clone(&self.views.borrow());
        let path = head.uri.path();
        let fields = &head.headers;
        let origin = match &*view {
            View::Unlocked(_, registry) => cors::origin(path, fields, registry.origins()),
            View::Sealed(_) | View::Unreachable => None,
        };

        let answered = if cors::is_preflight(&head.method, fields) {
            preflight(&view, path, fields).map(|reply| reply.map(Either::Left))
        } else {
            self.answer((head, body), &view, visitor, place).await
        };
        let mut reply =
            answered.unwrap_or_else(|problem| self.refuse(call, &problem).map(Either::Left));

        if let Some(call) = call {
            self.tallies.meters.answered(call, arrived);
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
        view: &View,
        visitor: &Visitor,
        place: &mut Option<Place<Party>>,
    ) -> Result<Response<Either<Full<Bytes>, Incoming>>, Problem> {
        let call = Call::find(&head.method, head.uri.path())?;
        let (link, registry) = usable(view)?;
        let size = unread
            .as_ref()
            .map_or(0, |body| body_kib(body, call.body_limit()));
        let admitted = self
            .admit(call, &head, size, registry, (visitor, place))
            .await?;

        let body = unread.take().expect("nothing has read it yet");
        let body = tokio::time::timeout(self.body_time, read_body(body, call.body_limit()))
            .await
            .map_err(|_| {
                Problem::new(ProblemType::Malformed, "the body did not arrive in time")
            })??;
        if let Admitted::Signature(signed) = admitted {
            signed.check_body(&body)?;
        }

        let place = place.as_ref().ok_or_else(|| overloaded(NoPlace))?;
        let turn = tokio::time::timeout(TURN_TIMEOUT, place.turn());
        let _turn = turn.await.map_err(|_| overloaded(NoPlace))?;
        link.clone().send(forwarded(head, body)).await
    }

    /// Decides from a request's head and `body_kib` whether it may continue, and who sent it.
    async fn admit(
        &self,
        call: Call,
        head: &Parts,
        body_kib: u32,
        registry: &Registry,
        (visitor, place): (&Visitor, &mut Option<Place<Party>>),
    ) -> Result<Admitted, Problem> {
        // Unauthenticated senders who fill their quota must not keep a customer's signature from being checked.
        let mut spare = None;
        if place.is_none() {
            let own = visitor.activity.spare_place();
            spare = Some(own.ok_or_else(|| overloaded(NoPlace))?);
        }

        let ticket = matches!(call.claim(&request_parts(head)), Claim::Ticket(_));
        if !ticket && !call.needs_signature() && !is_signed(head) {
            return match spare {
                None => Ok(Admitted::Stranger),
                Some(_) => Err(overloaded(NoPlace)),
            };
        }

        let turn = visitor.place.turn().await;
        let verified = if ticket {
            self.verify_ticket(head, registry)
        } else {
            self.verify(call, head, registry)
        };
        drop(turn);

        // A refusal may quote the head, and only a reservation in the quota lasts until the reply is read.
        if spare.is_some() && verified.is_err() {
            return Err(overloaded(NoPlace));
        }
        let verified = verified?;

        let party = match &verified {
            Admitted::Signature(signed) => {
                admit_from(registry, signed, visitor.from)?;
                Party::Customer(registry.owner(&signed.keyid()))
            }
            // Any address is allowed, because the caller is a user's device.
            Admitted::Ticket { keyid } => Party::Tickets(registry.owner(keyid)),
            Admitted::Stranger => return Ok(verified),
        };

        visitor.activity.prove();
        *place = None;
        let taken = self.memory.customers.enter(party, HEAD_KIB + body_kib);
        *place = Some(taken.map_err(overloaded)?);
        Ok(verified)
    }

    /// Verifies a ticket. It is the authority that checks the ticket's customer against the page's origin.
    fn verify_ticket(&self, head: &Parts, registry: &Registry) -> Result<Admitted, Problem> {
        let ticket = verify_ticket(&request_parts(head), &self.expected(registry), |id, _| {
            registry.key(id).cloned()
        })?;
        Ok(Admitted::Ticket {
            keyid: ticket.keyid,
        })
    }

    fn verify(&self, call: Call, head: &Parts, registry: &Registry) -> Result<Admitted, Problem> {
        let content = match call.body_limit() {
            0 => Content::Absent,
            _ => Content::Present,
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
                signers_time(&parts, content, &expected, key)
            }
            Err(_) => None,
        };
        if let Some((keyid, created)) = clock {
            self.tallies.clocks.note(registry.owner(&keyid), created);
        }

        Ok(Admitted::Signature(Box::new(verified?)))
    }

    fn expected<'a>(&'a self, registry: &'a Registry) -> Expected<'a> {
        Expected {
            public_authority: &self.public_authority,
            authority_id_hex: &registry.authority_id,
            now_unix: unix_seconds(),
        }
    }

    fn refuse(&self, call: Option<Call>, problem: &Problem) -> Response<Full<Bytes>> {
        self.tallies.refusals.count(problem.kind());
        self.tallies.meters.refused(call, problem);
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
enum Admitted {
    /// A valid signature. The body must still be compared with its digest.
    Signature(Box<VerifiedHead>),
    /// A ticket, signed by this key.
    Ticket { keyid: String },
    /// No credential: the request is for public information.
    Stranger,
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
    view: &View,
    path: &str,
    fields: &HeaderMap,
) -> Result<Response<Full<Bytes>>, Problem> {
    let (_, registry) = usable(view)?;
    cors::preflight(path, fields, registry.origins())
}

/// Applies the customer's address ranges. They do not protect against a compromised proxy.
fn admit_from(registry: &Registry, signed: &VerifiedHead, from: IpAddr) -> Result<(), Problem> {
    if registry.admits(&signed.keyid(), from) {
        return Ok(());
    }
    let detail = format!("the customer's policy does not allow requests from {from}");
    Err(Problem::new(ProblemType::NotPermitted, detail))
}

fn overloaded(error: NoPlace) -> Problem {
    Problem::new(ProblemType::Overloaded, error.to_string()).with_retry_after(1)
}

/// The memory for a body, in KiB: its declared length, or else the read limit.
fn body_kib(body: &Incoming, limit: usize) -> u32 {
    let limit = limit as u64;
    let bytes = body
        .size_hint()
        .upper()
        .map_or(limit, |said| said.min(limit));
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

fn usable(view: &View) -> Result<(&Link, &Registry), Problem> {
    match view {
        View::Unlocked(link, registry) => Ok((link, registry)),
        View::Sealed(_) => {
            let detail = "nothing is issued until the holders unlock it";
            Err(Problem::new(ProblemType::Sealed, detail).with_retry_after(10))
        }
        View::Unreachable => Err(unavailable("there is no connection to the authority")),
    }
}

/// The request as received: method, path, query, every end-to-end field in order, and body.
fn forwarded(head: Parts, body: Bytes) -> Request<Bytes> {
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
