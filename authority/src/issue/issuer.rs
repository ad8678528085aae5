//! Answers customers' requests: admission, decision, audit entry, reply, in that order.
//!
//! No reply is sent before its entry is durable. A request borrows the secrets only until its entry is queued, and
//! holds none while it waits for the disk. Concurrent requests, concurrent bulk work and the wait for the log are all
//! limited. Customers share the capacity, so a customer that floods the service delays only itself.

use std::sync::Arc;
use std::time::{Duration, Instant};

use audit::{AppendError, BurntNonce, Event, Log, LogState, Receipt, RefusedRequest, Timestamp};
use base::Hex;
use base::sync::lock;
use base::time::unix_seconds;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::Either;
use hyper::body::Body;
use hyper::http::request::Parts;
use hyper::{Method, Request, Response};
use operator_protocol::operator::Hindrance;
use prometheus::IntCounterVec;
use quorum::NodeKey;
use server_support::fair::{Fair, Limits, Place, Turn};
use server_support::http::{
    REQUEST_ID, Reply, ReplyBody, is_signed, problem_reply, read_body, request_parts, request_span,
    without_body,
};
use server_support::link::RefusalReport;
use server_support::monitor::{RequestMeters, counter};
use server_support::process::cores;
use server_support::refusals::RefusalCounter;
use server_support::routes::{Call, Claim};
use state::CustomerId;
use tracing::{Instrument, Span};
use wire::api::{
    AuthorityInfo, CustomerInfo, Introduction, LogBeginning, NodeKeyInfo, RevocationInfo,
};
use wire::keys::VerifyingKey;
use wire::signature::{DTA_AUTHORITY, SKEW_SECONDS, claimed_keyid};
use wire::ticket::claimed_ticket_keyid;
use wire::{Problem, ProblemType};

use super::decide::{Arrived, Decided, Decision, Memory, Names, decide};
use super::late_refusal;
use super::ledger::Ledger;
use super::reading::Reading;
use super::replay::{Once, ReplayCache};
use super::reply::Draft;
use crate::controller::Controller;
use crate::hsm::node::ThisNode;
use crate::problems::{audit_unavailable, hindered, overloaded};
use crate::registry::revoke::{Order, What, controller_is_busy};
use crate::splits::SplitCall;
use crate::status::StatusSource;
use crate::unlock::keyring::Keyring;
use crate::unlock::vault::Vault;

/// Limit on concurrent requests. The log has room for all their entries.
const MAX_REQUESTS: u32 = 512;
/// Time limit for a request body to arrive. A proxy reads the whole body before forwarding it.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on running and queued bulk requests, streams included. Each chunk takes a core for tens of milliseconds.
const MAX_BULK: u32 = 32;
/// Limit on changes to the state directory that are queued or running at the controller. They run one at a time.
const MAX_CHANGES: u32 = 32;
/// Limit on requests for proofs that are queued or running. They run one at a time, and each reads a few tiles.
const MAX_PROOFS: u32 = 128;
/// How long a change waits for the controller. This is shorter than the proxy's timeout, so that the sender gets an answer.
const CHANGE_PATIENCE: Duration = Duration::from_secs(10);
/// A permit request with a longer body counts as bulk work.
const BULK_BODY: usize = 1_024;
/// From this many requests in progress on, a party's requests wait for each other anyway.
const CROWD: u32 = 8;
/// How long the log entries of a party with [`CROWD`] requests in progress may wait for a group commit.
const PATIENCE_IN_A_CROWD: Duration = Duration::from_millis(20);

/// This authority's public details.
#[derive(Clone, Debug)]
pub(crate) struct Identification {
    pub(crate) name: String,
    pub(crate) node: ThisNode,
    pub(crate) log_began: Option<LogBeginning>,
}

/// The components that an issuer needs.
pub(crate) struct Setup {
    pub(crate) names: Names,
    pub(crate) identification: Identification,
    pub(crate) vault: Arc<Vault>,
    pub(crate) log: Arc<Log>,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) status: Arc<StatusSource>,
    /// Makes the changes that customers ask for: revocations, their lifting, and splits.
    pub(crate) controller: Arc<Controller>,
}

/// The parties that share the authority's capacity. A request is charged to the customer whose key it names, before its
/// signature is checked. An honest proxy forwards only valid signatures, and a compromised proxy can deny service
/// anyway.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Party {
    Customer(CustomerId),
    /// All devices that use this customer's tickets. They share one queue, so they cannot delay the customer's servers.
    Tickets(CustomerId),
    /// Any sender that names no known key.
    Stranger,
}

/// Answers customers' requests, and holds everything that is needed for that.
pub(crate) struct Issuer {
    setup: Setup,
    memory: Memory,
    pub(crate) refusals: RefusalCounter,
    pub(crate) meters: RequestMeters,
    pub(crate) issued: IntCounterVec,
    /// Each turn grants one core.
    requests: Arc<Fair<Party>>,
    /// Each turn grants one of the few cores allowed for work that takes many milliseconds.
    bulk: Arc<Fair<Party>>,
    /// Each turn lets one change wait for the controller.
    changes: Arc<Fair<Party>>,
    /// Each turn lets one request for proofs read the tiles. Unauthenticated callers may ask for proofs, so those never
    /// count as bulk work.
    proofs: Arc<Fair<Party>>,
}

impl Issuer {
    /// An issuer that refuses nonces burnt before this process started.
    pub(crate) fn new<'a>(setup: Setup, burnt: impl Iterator<Item = &'a BurntNonce>) -> Self {
        let mut memory = Memory::default();
        let replay = memory.replay.get_mut().expect("nobody else has it yet");
        for one in burnt {
            recall(replay, one);
        }

        let issued = counter(
            "dta_issued_total",
            "Shares and single permits that were issued.",
            &["operation"],
        );
        for call in [Call::ClientShare, Call::ServerShare, Call::TimePermits] {
            issued.with_label_values(&[call.operation()]);
        }

        Self {
            setup,
            memory,
            refusals: RefusalCounter::default(),
            meters: RequestMeters::default(),
            issued,
            requests: Fair::of_cores(limits(MAX_REQUESTS, cores())),
            bulk: Fair::new(limits(MAX_BULK, (cores() / 2).max(1))),
            changes: Fair::new(limits(MAX_CHANGES, 1)),
            proofs: Fair::new(limits(MAX_PROOFS, 1)),
        }
    }

    /// Routes a forwarded request to its call, and answers it.
    pub(crate) async fn answer_request<B>(
        self: &Arc<Self>,
        request: Request<B>,
    ) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let call = match Call::find(request.method(), request.uri().path()) {
            Ok(call) => call,
            Err(problem) => return self.refuse_unsigned(&problem).map(Either::Left),
        };

        let (mut head, body) = request.into_parts();
        let id = head.headers.remove(REQUEST_ID);
        let span = id.map_or_else(Span::none, |id| request_span(&id));
        let is_head = head.method == Method::HEAD;

        let reply = self.answer(call, head, body).instrument(span).await;
        if is_head {
            without_body(reply).map(Either::Left)
        } else {
            reply
        }
    }

    /// Answers one request. Always returns a reply, even on failure.
    pub(crate) async fn answer<B>(
        self: &Arc<Self>,
        call: Call,
        head: Parts,
        body: B,
    ) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let arrived = Instant::now();
        let reply = self
            .try_answer(call, head, body)
            .await
            .unwrap_or_else(|problem| {
                self.meters.refused(Some(call), &problem);
                self.refuse_unsigned(&problem).map(Either::Left)
            });
        self.meters.answered(call, arrived);
        reply
    }

    /// Reloads forgotten nonces from the log after the clock was set back, since fresh requests now look just as old.
    /// Blocks.
    pub(crate) fn follow_clock(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let now = unix_seconds();
        let horizon = lock(&self.memory.replay).horizon();
        if horizon <= now + SKEW_SECONDS || self.log().state() == LogState::ClockFault {
            return Ok(());
        }

        let mut all_fit = true;
        self.log()
            .visit_nonces(now.saturating_sub(SKEW_SECONDS), |one| {
                if one.expires.saturating_add(SKEW_SECONDS) < horizon {
                    all_fit &= recall(&mut lock(&self.memory.replay), one);
                }
            })?;
        if !all_fit {
            return Err("they do not all fit in the nonce cache".into());
        }

        let mut replay = lock(&self.memory.replay);
        if replay.horizon() == horizon {
            replay.rewind(now);
        }
        Ok(())
    }

    /// Builds an unsigned refusal, and counts it.
    pub(crate) fn refuse_unsigned(&self, problem: &Problem) -> Reply {
        self.refusals.count(problem.kind());
        tracing::debug!(problem = problem.kind().name(), "refused");
        problem_reply(problem)
    }

    /// Adds a proxy's refusal counts for one minute to this process's own. They are logged together, so a proxy cannot
    /// control the number of entries.
    ///
    /// # Errors
    /// `malformed` for unknown problem types.
    pub(crate) fn take_refusals(&self, report: RefusalReport) -> Result<(), Problem> {
        let unknown = |name: &&String| ProblemType::from_name(name).is_none();
        if let Some(name) = report.counts.keys().find(unknown) {
            let detail = format!("{name:?} is not a problem type");
            return Err(Problem::new(ProblemType::Malformed, detail));
        }

        self.refusals.add(report);
        Ok(())
    }

    /// Logs the refusal counts of completed minutes.
    pub(crate) async fn log_refusals(&self) {
        for report in self.refusals.take_finished() {
            let event = refusal_event(report.clone());
            match self.log().append(event).await {
                // An entry that timed out is still queued, and is written when the disk recovers.
                Ok(_) | Err(AppendError::TimedOut { .. }) => {}
                Err(error) => {
                    tracing::warn!(%error, "could not log a minute's refusal counts yet");
                    self.refusals.put_back(report);
                }
            }
        }
    }

    /// The remaining refusal counts, to log at shutdown.
    pub(crate) fn last_refusals(&self) -> impl Iterator<Item = Event> {
        self.refusals.take_all().into_iter().map(refusal_event)
    }

    /// Takes a slot before reading the body. A compromised proxy can always deny service, but it must not exhaust the
    /// memory of the process that holds the secrets.
    async fn try_answer<B>(
        self: &Arc<Self>,
        call: Call,
        head: Parts,
        body: B,
    ) -> Result<Response<ReplyBody>, Problem>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let party = self.party(call, &head);
        let place = self.requests.enter(party.clone(), 1).map_err(overloaded)?;
        let body = tokio::time::timeout(BODY_TIMEOUT, read_body(body, call.body_limit()))
            .await
            .map_err(|_| {
                Problem::new(ProblemType::Malformed, "the body did not arrive in time")
            })??;

        self.admit(call, &head)?;
        let arrived = arrived(call, &head, &body);

        // Reserve room in any further queue before the request is charged against a rate limit.
        let further = match call {
            Call::Revoke | Call::Lift | Call::Split => Some(self.enter_changes(&party)?),
            Call::TimePermits if body.len() > BULK_BODY => Some(self.enter_bulk(&party)?),
            _ => None,
        };

        let turn = place.turn().await;
        let rest = self.begin(
            &arrived,
            Places {
                party,
                place,
                further,
            },
        );
        self.end(turn);
        rest?.await
    }

    /// Whether any request is still without its reply.
    pub(crate) fn is_busy(&self) -> bool {
        self.requests.is_in_use()
    }

    /// Ends a turn. After the last turn, the log stops waiting for a group commit: the entry that it waits for may have
    /// come already, or may never come.
    pub(crate) fn end(&self, turn: Turn<Party>) {
        drop(turn);
        if self.requests.is_idle() {
            self.log().none_follows();
        } else if self.requests.had_an_occasional_turn() {
            // Under a flood no worker sleeps, so the proxy and the disk's threads wait out the kernel's time slices.
            // Yielding takes a third off a quiet customer's p99. Yielding after every turn would cost 6 % of the rate,
            // and far more beside other busy programs.
            std::thread::yield_now();
        }
    }

    /// Has the controller make a change, and signs the result.
    async fn change(
        self: &Arc<Self>,
        arrived: &Arrived<'_>,
        order: Box<Order>,
        place: Place<Party>,
    ) -> Result<Reply, Problem> {
        let controller = Arc::clone(&self.setup.controller);
        let request = late_refusal::of_change(&order.request);
        let held = controller.hold_back(&order)?;
        let deadline = Instant::now() + CHANGE_PATIENCE;

        if matches!(order.what, What::Lift) {
            // Check before taking a turn, so that a hanging HSM does not delay revocations queued behind this.
            let controller = Arc::clone(&controller);
            let ready =
                tokio::task::spawn_blocking(move || controller.shared.checkpointer.check_ready());
            let ready = tokio::time::timeout_at(deadline.into(), ready).await;
            if !matches!(ready, Ok(Ok(Ok(())))) {
                let detail = "the revocation was not lifted, because the audit log cannot be signed at the moment";
                let problem = Problem::new(ProblemType::AuditUnavailable, detail);
                return self.refuse_late(arrived, request, problem).await;
            }
        }

        let change = move |controller: &Controller| {
            let outcome = controller.carry_out(&order, deadline);
            drop(held);
            Ok((order, outcome?))
        };
        let answer = |controller: &Controller, (order, info): (Box<Order>, RevocationInfo)| {
            controller.cover_order(&order).map(|()| info.to_json())
        };
        self.at_controller(arrived, request, (place, deadline), change, answer)
            .await
    }

    /// Has the controller carry out a round of a split, and signs the result.
    async fn split(
        self: &Arc<Self>,
        arrived: &Arrived<'_>,
        call: Box<SplitCall>,
        place: Place<Party>,
    ) -> Result<Reply, Problem> {
        let request = late_refusal::of_change(&call.signed);
        let deadline = Instant::now() + CHANGE_PATIENCE;
        let change = move |controller: &Controller| controller.take_split_call(&call, deadline);
        let answer = |controller: &Controller, unsigned| {
            Ok(base::json::canonical(
                &controller.sign_split_answer(unsigned)?,
            ))
        };
        self.at_controller(arrived, request, (place, deadline), change, answer)
            .await
    }

    /// Makes a `change` when its turn comes. The next change may begin while `answer` waits for the HSM.
    async fn at_controller<T: 'static>(
        &self,
        arrived: &Arrived<'_>,
        request: RefusedRequest,
        (place, deadline): (Place<Party>, Instant),
        change: impl FnOnce(&Controller) -> Result<T, Problem> + Send + 'static,
        answer: impl FnOnce(&Controller, T) -> Result<Vec<u8>, Problem> + Send + 'static,
    ) -> Result<Reply, Problem> {
        let controller = Arc::clone(&self.setup.controller);
        let turn = tokio::time::timeout_at(deadline.into(), place.turn());
        let turn = turn.await.map_err(|_| controller_is_busy())?;

        // This work cannot be cancelled, so it keeps its turn and its reservation until it is done.
        let work = tokio::task::spawn_blocking(move || {
            let outcome = change(&controller);
            drop(turn);
            answer(&controller, outcome?)
        });
        let outcome = work.await.map_err(|panic| {
            tracing::error!(%panic, "a change failed with an internal error");
            Problem::new(
                ProblemType::Internal,
                "the change failed with an internal error in the authority",
            )
        })?;

        match outcome {
            Ok(body) => self.sign_now(arrived, Draft::answer(body)),
            Err(problem) => self.refuse_late(arrived, request, problem).await,
        }
    }

    /// Whether this customer's next refusal gets its own log entry.
    pub(crate) fn logs_refusal(&self, customer: &CustomerId) -> bool {
        self.memory.rates.logs_refusal(customer, Instant::now())
    }

    fn enter_changes(&self, party: &Party) -> Result<Place<Party>, Problem> {
        self.changes.enter(party.clone(), 1).map_err(overloaded)
    }

    /// Reserves room in the queue for bulk work.
    fn enter_bulk(&self, party: &Party) -> Result<Place<Party>, Problem> {
        self.bulk.enter(party.clone(), 1).map_err(overloaded)
    }

    /// The party in whose queue a request waits.
    fn party(&self, call: Call, head: &Parts) -> Party {
        let customer = |keyid: String| {
            let find = |keyring: &Keyring| {
                keyring
                    .caller(&keyid)
                    .map(|caller| caller.customer.id.clone())
            };
            self.vault().with(find).ok()?
        };

        let parts = request_parts(head);
        let party = match call.claim(&parts) {
            Claim::Ticket(_) | Claim::StrayTicket => claimed_ticket_keyid(&parts)
                .and_then(customer)
                .map(Party::Tickets),
            Claim::Signature => claimed_keyid(&parts)
                .and_then(customer)
                .map(Party::Customer),
        };
        party.unwrap_or(Party::Stranger)
    }

    pub(crate) fn vault(&self) -> &Vault {
        &self.setup.vault
    }

    pub(crate) fn log(&self) -> &Log {
        &self.setup.log
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.setup.ledger
    }

    pub(crate) fn status(&self) -> &StatusSource {
        &self.setup.status
    }

    fn admit(&self, call: Call, head: &Parts) -> Result<(), Problem> {
        match call {
            // Revoking a device must not wait for the HSM or the clock.
            Call::Revoke | Call::Revocations => Ok(()),
            // Customers can read the signed part of the log even while the log cannot grow.
            Call::Log | Call::LogEntries => Ok(()),
            Call::Authority => match self.status().hindrance() {
                // Fetching the response key must not wait for the HSM or the clock either, because a client needs that
                // key in order to revoke.
                Some(Hindrance::Unsigned | Hindrance::ClockFault | Hindrance::Stalled)
                    if is_from_a_client(head) =>
                {
                    Ok(())
                }
                None | Some(Hindrance::Sealed) => Ok(()),
                Some(blocked) => Err(hindered(blocked)),
            },
            _ => self.check_issuing(),
        }
    }

    pub(crate) fn check_issuing(&self) -> Result<(), Problem> {
        match self.status().hindrance() {
            // A sealed vault refuses requests itself, and a slow disk gets two seconds to respond.
            None | Some(Hindrance::Sealed | Hindrance::Stalled) => Ok(()),
            Some(blocked) => Err(hindered(blocked)),
        }
    }

    /// Queues an entry at once. Its issuance is counted once it is durable.
    pub(crate) fn record(
        &self,
        event: Event,
        patience: Duration,
    ) -> impl Future<Output = Appended> + Send + use<> {
        let count = match &event {
            Event::TimePermits {
                identities, days, ..
            } => Some(identities.len() as u64 * u64::from(*days)),
            Event::ClientShare { .. } | Event::ServerShare { .. } => Some(1),
            _ => None,
        };
        let issued = count.map(|count| (self.issued.with_label_values(&[event.name()]), count));

        let more_follow = self.requests.has_others();
        self.log()
            .append_among(event, more_follow, patience)
            .inspect(|outcome| {
                if let (Ok(_), Some((counter, count))) = (outcome, issued) {
                    counter.inc_by(count);
                }
            })
    }

    /// Decides a request, and returns what is left to wait for. It holds the vault while it signs the reply and queues
    /// the entry. A lock or a suspension waits for this, so the log shows nothing issued after either.
    fn begin<'a>(
        self: &'a Arc<Self>,
        arrived: &'a Arrived<'a>,
        places: Places,
    ) -> Result<Rest<'a>, Problem> {
        let checkpoint = self.log().last_checkpoint();
        let Places {
            party,
            place,
            further,
        } = places;

        self.vault().with(|keyring| {
            let Decided { decision, standing } =
                decide(arrived, &self.setup.names, keyring, &self.memory);
            if let Decision::Refused(problem, _) | Decision::Limited(problem) = &decision {
                self.meters.refused(Some(arrived.call), problem);
            }

            let draft = match decision {
                Decision::Unproven(problem) | Decision::Failed(problem) => return Err(problem),
                Decision::Refused(problem, event) => Draft::refusal(&problem, Some(event)),
                Decision::Limited(problem) => {
                    self.refusals.count(problem.kind());
                    Draft::refusal(&problem, None)
                }
                Decision::Issue(issued) => Draft::share(issued),
                Decision::Answer(body) => Draft::answer(body),
                Decision::Greet => Draft::introduction(&self.describe(arrived, keyring, None)),
                Decision::Introduce(caller) => {
                    Draft::introduction(&self.describe(arrived, keyring, Some(*caller)))
                }
                Decision::Read(reading) => {
                    let line = match reading {
                        Reading::Proofs(_) => self.proofs.enter(party, 1).map_err(overloaded)?,
                        Reading::Page(..) => self.enter_bulk(&party)?,
                    };
                    return Ok(holding(place, self.read(arrived, reading, line).map(whole)));
                }
                Decision::Change(order) => {
                    let line = further.map_or_else(|| self.enter_changes(&party), Ok)?;
                    return Ok(holding(place, self.change(arrived, order, line).map(whole)));
                }
                Decision::Split(call) => {
                    let line = further.map_or_else(|| self.enter_changes(&party), Ok)?;
                    return Ok(holding(place, self.split(arrived, call, line).map(whole)));
                }
                Decision::Permits(order) if further.is_none() && order.are_few() => {
                    return Ok(self.give(*order, place, arrived, standing).boxed());
                }
                Decision::Permits(order) => {
                    let line = further.map_or_else(|| self.enter_bulk(&party), Ok)?;
                    return Ok(holding(place, self.give(*order, line, arrived, standing)));
                }
            };

            let draft = draft.with_standing(standing);
            let (reply, event) = draft.sign(arrived, &checkpoint, &keyring.response.key)?;

            let durable = event.map(|event| {
                self.ledger().count(&event, arrived.now);
                let patience = match place.held_by_its_party() {
                    CROWD.. => PATIENCE_IN_A_CROWD,
                    // This entry would wait only for the entries of another party's flood.
                    1 if place.is_beside_a_backlog() => Duration::ZERO,
                    _ => audit::PATIENCE,
                };
                self.record(event, patience)
            });

            Ok(holding(place, async move {
                if let Some(durable) = durable {
                    durable.await.map_err(audit_unavailable)?;
                }
                whole(Ok(reply))
            }))
        })?
    }

    fn describe(
        &self,
        arrived: &Arrived<'_>,
        keyring: &Keyring,
        customer: Option<CustomerInfo>,
    ) -> Introduction {
        let caller = customer
            .as_ref()
            .and_then(|customer| keyring.caller(&customer.keyid));
        let mut introduction = Introduction::of(AuthorityInfo {
            name: self.setup.identification.name.clone(),
            authority: self.setup.names.authority_id,
            node_key: node_key_info(&self.setup.identification.node),
            response_key: Some(keyring.response.certificate.clone()),
            time: arrived.now,
            customer,
        });

        if let Some(caller) = caller {
            caller.complete(&mut introduction);
            introduction.log_began = self.setup.identification.log_began.clone();
        }
        introduction
    }
}

/// Distinguishes a client's request for the response key from a monitor's probe. The key is public, so this guards
/// nothing.
///
/// Clients sign the request, or at least name the authority. Up to 0.6.0 they sent only `Host`, which the proxy removes.
fn is_from_a_client(head: &Parts) -> bool {
    is_signed(head) || head.headers.contains_key(DTA_AUTHORITY) || head.headers.is_empty()
}

/// Burns a nonce from the log. Returns whether there was room.
fn recall(replay: &mut ReplayCache, one: &BurntNonce) -> bool {
    let once = Once {
        keyid: &one.keyid,
        nonce: &one.nonce,
        ticket: one.ticket.as_ref().map(|Hex(tag)| tag),
        customer: None,
    };
    replay.recall(once, one.expires.saturating_add(SKEW_SECONDS))
}

fn node_key_info(node: &NodeKey) -> NodeKeyInfo {
    let key = VerifyingKey::from_raw(node.public_key())
        .expect("the node key is in a verified manifest, so it is a point");
    NodeKeyInfo::new(node.node.as_str(), &key)
}

fn arrived<'a>(call: Call, head: &'a Parts, body: &'a [u8]) -> Arrived<'a> {
    Arrived {
        call,
        head,
        body,
        now: unix_seconds(),
        moment: Instant::now(),
    }
}

/// The result of appending an entry.
pub(crate) type Appended = Result<Receipt, AppendError>;

/// A request's reservations in the queues.
struct Places {
    party: Party,
    place: Place<Party>,
    /// A reservation in the queue for changes or bulk work, if the call is known in advance to need one.
    further: Option<Place<Party>>,
}

/// The work that remains once a request is decided.
type Rest<'a> = BoxFuture<'a, Result<Response<ReplyBody>, Problem>>;

/// Keeps `reservation` until `work` is done.
fn holding<'a, T>(
    place: Place<Party>,
    work: impl Future<Output = T> + Send + 'a,
) -> BoxFuture<'a, T> {
    work.inspect(move |_| drop(place)).boxed()
}

/// Converts a complete reply to the body type that streams also use.
fn whole(reply: Result<Reply, Problem>) -> Result<Response<ReplyBody>, Problem> {
    reply.map(|reply| reply.map(Either::Left))
}

fn refusal_event(report: RefusalReport) -> Event {
    let minute = Timestamp::from_unix_millis(report.minute.saturating_mul(1_000));
    Event::RefusalCounts {
        minute,
        counts: report.counts,
    }
}

fn limits(places: u32, turns: usize) -> Limits {
    Limits {
        places,
        places_each: u32::MAX,
        turns,
    }
}

#[cfg(test)]
mod tests;
