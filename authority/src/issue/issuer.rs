//! Answers customers' requests: admission, decision, audit entry, reply, in that order.
//!
//! No reply is sent before its entry is durable. A request borrows the secrets only until its entry is queued, and
//! holds none while it waits for the disk. Concurrent requests, concurrent bulk work and the wait for the log are all
//! limited. Customers share the capacity, so a customer that floods the service delays only itself.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use audit::{
    AppendError, AppendReceipt, AuditEvent, AuditLog, BurntNonce, LogState, RefusedRequestFields,
    Timestamp,
};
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
use operator_protocol::operator::NotIssuingReason;
use prometheus::IntCounterVec;
use quorum::NodeKey;
use server_support::fair_queue::{FairQueue, FairQueueLimits, FairQueueTurn, Reservation};
use server_support::http::{
    BufferedResponse, REQUEST_ID, ReplyBody, is_signed, problem_reply, read_body, request_parts,
    without_body,
};
use server_support::logging::with_request_id;
use server_support::monitoring::{RequestMetrics, counter};
use server_support::process::cores;
use server_support::proxy_link::RefusalReport;
use server_support::refusal_counter::RefusalCounter;
use server_support::routes::{ApiCall, ClaimedCredential};
use state::CustomerId;
use wire::api::{
    AuthorityInfo, AuthorityReply, CustomerInfo, NewLogInfo, NodeKeyInfo, RevocationInfo,
};
use wire::keys::VerifyingKey;
use wire::signature::{DTA_AUTHORITY, SKEW_SECONDS, claimed_keyid};
use wire::ticket::claimed_ticket_keyid;
use wire::{Problem, ProblemType};

use super::decide::{
    AuthorityNames, DecisionOutcome, DecisionState, IncomingRequest, RequestDecision, decide,
};
use super::late_refusal;
use super::log_queries::AuditLogQuery;
use super::replay_cache::{NonceReplayCache, NonceUse};
use super::reply::UnsignedReply;
use super::usage::UsageTracker;
use crate::controller::Controller;
use crate::hsm::node::ThisNode;
use crate::problems::{audit_unavailable, not_issuing_problem, overloaded};
use crate::registry::revoke::{RevocationAction, RevocationRequest, controller_is_busy};
use crate::splits::SplitCall;
use crate::status::StatusTracker;
use crate::unlock::keyring::UnlockedKeyring;
use crate::unlock::vault::KeyringVault;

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
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A permit request with a longer body counts as bulk work.
const BULK_BODY_THRESHOLD: usize = 1_024;
/// From this many requests in progress on, a party's requests wait for each other anyway.
const BUSY_PARTY_THRESHOLD: u32 = 8;
/// How long the log entries of a party with [`BUSY_PARTY_THRESHOLD`] requests in progress may wait for a group commit.
const BUSY_PARTY_COMMIT_DELAY: Duration = Duration::from_millis(20);

/// This authority's public details.
#[derive(Clone, Debug)]
pub(crate) struct AuthorityDetails {
    pub(crate) name: String,
    pub(crate) node: ThisNode,
    pub(crate) log_began: Option<NewLogInfo>,
}

/// The components that an issuer needs.
pub(crate) struct IssuerComponents {
    pub(crate) names: AuthorityNames,
    pub(crate) details: AuthorityDetails,
    pub(crate) vault: Arc<KeyringVault>,
    pub(crate) log: Arc<AuditLog>,
    pub(crate) usage: Arc<UsageTracker>,
    pub(crate) status: Arc<StatusTracker>,
    /// Makes the changes that customers ask for: revocations, their lifting, and splits.
    pub(crate) controller: Arc<Controller>,
}

/// The parties that share the authority's capacity. A request is charged to the customer whose key it names, before its
/// signature is checked. An honest proxy forwards only valid signatures, and a compromised proxy can deny service
/// anyway.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RequestParty {
    Customer(CustomerId),
    /// All devices that use this customer's tickets. They share one queue, so they cannot delay the customer's servers.
    Tickets(CustomerId),
    /// Any sender that names no known key.
    Unauthenticated,
}

/// Answers customers' requests, and holds everything that is needed for that.
pub(crate) struct ShareIssuer {
    components: IssuerComponents,
    decision_state: DecisionState,
    pub(crate) refusals: RefusalCounter,
    pub(crate) meters: RequestMetrics,
    pub(crate) issued: IntCounterVec,
    /// Each turn grants one core.
    requests: Arc<FairQueue<RequestParty>>,
    /// Each turn grants one of the few cores allowed for work that takes many milliseconds.
    bulk: Arc<FairQueue<RequestParty>>,
    /// Each turn lets one change wait for the controller.
    changes: Arc<FairQueue<RequestParty>>,
    /// Each turn lets one request for proofs read the tiles. Unauthenticated callers may ask for proofs, so those never
    /// count as bulk work.
    proofs: Arc<FairQueue<RequestParty>>,
    /// The last query that a tile has failed, until it succeeds.
    pub(super) failed_log_query: Mutex<Option<AuditLogQuery>>,
}

impl ShareIssuer {
    /// An issuer that refuses nonces burnt before this process started.
    pub(crate) fn new<'a>(
        components: IssuerComponents,
        burnt: impl Iterator<Item = &'a BurntNonce>,
    ) -> Self {
        let mut decision_state = DecisionState::default();
        let replay = decision_state
            .replay
            .get_mut()
            .expect("nobody else has it yet");
        for burnt_nonce in burnt {
            restore_nonce(replay, burnt_nonce);
        }

        let issued = counter(
            "dta_issued_total",
            "Number of shares and individual time permits issued.",
            &["operation"],
        );
        for call in [
            ApiCall::ClientShare,
            ApiCall::ServerShare,
            ApiCall::TimePermits,
        ] {
            issued.with_label_values(&[call.operation()]);
        }

        Self {
            components,
            decision_state,
            refusals: RefusalCounter::default(),
            meters: RequestMetrics::default(),
            issued,
            requests: FairQueue::for_cores(limits(MAX_REQUESTS, cores())),
            bulk: FairQueue::new(limits(MAX_BULK, (cores() / 2).max(1))),
            changes: FairQueue::new(limits(MAX_CHANGES, 1)),
            proofs: FairQueue::new(limits(MAX_PROOFS, 1)),
            failed_log_query: Mutex::default(),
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
        let call = match ApiCall::find(request.method(), request.uri().path()) {
            Ok(call) => call,
            Err(problem) => return self.refuse_unsigned(&problem).map(Either::Left),
        };

        let (mut head, body) = request.into_parts();
        let id = head.headers.remove(REQUEST_ID);
        let is_head = head.method == Method::HEAD;

        let reply = with_request_id(id, self.answer(call, head, body)).await;
        if is_head {
            without_body(reply).map(Either::Left)
        } else {
            reply
        }
    }

    /// Answers one request. Always returns a reply, even on failure.
    pub(crate) async fn answer<B>(
        self: &Arc<Self>,
        call: ApiCall,
        head: Parts,
        body: B,
    ) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let arrived_at = Instant::now();
        let reply = self
            .try_answer(call, head, body)
            .await
            .unwrap_or_else(|problem| {
                self.meters.record_refusal(Some(call), &problem);
                self.refuse_unsigned(&problem).map(Either::Left)
            });
        self.meters.record_latency(call, arrived_at);
        reply
    }

    /// Reloads forgotten nonces from the log after the clock was set back, since fresh requests now look just as old.
    /// Blocks.
    pub(crate) fn handle_clock_rollback(
        &self,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let now = unix_seconds();
        let horizon = lock(&self.decision_state.replay).horizon();
        if horizon <= now + SKEW_SECONDS || self.log().state() == LogState::ClockFault {
            return Ok(());
        }

        let mut all_fit = true;
        self.log()
            .visit_nonces(now.saturating_sub(SKEW_SECONDS), |burnt_nonce| {
                if burnt_nonce.expires.saturating_add(SKEW_SECONDS) < horizon {
                    all_fit &= restore_nonce(&mut lock(&self.decision_state.replay), burnt_nonce);
                }
            })?;

        // Rewinding the cache without one of these nonces would let its request be replayed.
        if !all_fit {
            return Err("the nonces do not all fit in the nonce cache".into());
        }

        let mut replay = lock(&self.decision_state.replay);
        if replay.horizon() == horizon {
            replay.rewind(now);
        }
        Ok(())
    }

    /// Builds an unsigned refusal, and counts it.
    pub(crate) fn refuse_unsigned(&self, problem: &Problem) -> BufferedResponse {
        self.refusals.count(problem.kind());
        tracing::debug!(problem = problem.kind().name(), "refused");
        problem_reply(problem)
    }

    /// Adds a proxy's refusal counts for one minute to this process's own. They are logged together, so a proxy cannot
    /// control the number of entries.
    ///
    /// # Errors
    /// `malformed` for unknown problem types.
    pub(crate) fn add_refusal_report(&self, report: RefusalReport) -> Result<(), Problem> {
        // The names go into the audit log, where a compromised proxy must not write text of its own.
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
                    tracing::warn!(%error, "could not log the per-minute counts of refused requests yet");
                    self.refusals.put_back(report);
                }
            }
        }
    }

    /// The remaining refusal counts, to log at shutdown.
    pub(crate) fn take_remaining_refusals(&self) -> impl Iterator<Item = AuditEvent> {
        self.refusals.take_all().into_iter().map(refusal_event)
    }

    /// Takes a slot before reading the body. A compromised proxy can always deny service, but it must not exhaust the
    /// memory of the process that holds the secrets.
    async fn try_answer<B>(
        self: &Arc<Self>,
        call: ApiCall,
        head: Parts,
        body: B,
    ) -> Result<Response<ReplyBody>, Problem>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let party = self.party(call, &head);
        let reservation = self
            .requests
            .try_reserve(party.clone(), 1)
            .map_err(overloaded)?;

        // Without a time limit, a sender that never finishes its body would keep the slot.
        let body = tokio::time::timeout(BODY_TIMEOUT, read_body(body, call.body_limit()))
            .await
            .map_err(|_| {
                Problem::new(ProblemType::Malformed, "the body did not arrive in time")
            })??;

        self.admit(call, &head)?;
        let incoming = incoming_request(call, &head, &body);

        // Reserve room in any further queue before the request is charged against a rate limit.
        let further = match call {
            ApiCall::Revoke | ApiCall::Lift | ApiCall::Split => Some(self.enter_changes(&party)?),
            ApiCall::TimePermits if body.len() > BULK_BODY_THRESHOLD => {
                Some(self.enter_bulk(&party)?)
            }
            _ => None,
        };

        let turn = reservation.turn().await;
        let reply_future = self.decide_and_dispatch(
            &incoming,
            QueueReservations {
                party,
                reservation,
                further,
            },
        );
        self.end_turn(turn);
        reply_future?.await
    }

    /// Whether any request is still without its reply.
    pub(crate) fn is_busy(&self) -> bool {
        self.requests.is_in_use()
    }

    /// Ends a turn. After the last turn, the log stops waiting for a group commit: the entry that it waits for may have
    /// come already, or may never come.
    pub(crate) fn end_turn(&self, turn: FairQueueTurn<RequestParty>) {
        drop(turn);
        if self.requests.is_idle() {
            self.log().flush_batch();
        } else {
            self.requests.yield_to_occasional_party();
        }
    }

    /// Has the controller make a change, and signs the result.
    async fn change_revocations(
        self: &Arc<Self>,
        incoming: &IncomingRequest<'_>,
        approved: Box<RevocationRequest>,
        reservation: Reservation<RequestParty>,
    ) -> Result<BufferedResponse, Problem> {
        let controller = Arc::clone(&self.components.controller);
        let request = late_refusal::from_change_request(&approved.signed);

        // Block permits at once, so that none is issued while the revocation waits for the controller.
        let pending = controller.block_permits(&approved)?;
        let deadline = Instant::now() + CHANGE_TIMEOUT;

        if matches!(approved.action, RevocationAction::Lift) {
            // Check before taking a turn, so that a hanging HSM does not delay revocations queued behind this.
            let controller = Arc::clone(&controller);
            let ready =
                tokio::task::spawn_blocking(move || controller.shared.checkpointer.check_ready());
            let ready = tokio::time::timeout_at(deadline.into(), ready).await;
            if !matches!(ready, Ok(Ok(Ok(())))) {
                let detail = "the revocation was not lifted, because the audit log cannot be signed at the moment";
                let problem = Problem::new(ProblemType::AuditUnavailable, detail);
                return self.refuse_late(incoming, request, problem).await;
            }
        }

        let change = move |controller: &Controller| {
            let outcome = controller.apply_revocation_request(&approved, deadline);
            drop(pending);
            Ok((approved, outcome?))
        };
        let answer =
            |controller: &Controller,
             (approved, info): (Box<RevocationRequest>, RevocationInfo)| {
                controller
                    .checkpoint_revocation(&approved)
                    .map(|()| info.to_json())
            };
        self.run_on_controller(incoming, request, (reservation, deadline), change, answer)
            .await
    }

    /// Has the controller carry out a round of a split, and signs the result.
    async fn run_split_round(
        self: &Arc<Self>,
        incoming: &IncomingRequest<'_>,
        call: Box<SplitCall>,
        reservation: Reservation<RequestParty>,
    ) -> Result<BufferedResponse, Problem> {
        let request = late_refusal::from_change_request(&call.signed);
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        let change = move |controller: &Controller| controller.handle_split_call(&call, deadline);
        let answer = |controller: &Controller, unsigned| {
            Ok(base::json::canonical(
                &controller.sign_split_answer(unsigned)?,
            ))
        };
        self.run_on_controller(incoming, request, (reservation, deadline), change, answer)
            .await
    }

    /// Makes a `change` when its turn comes. The next change may begin while `answer` waits for the HSM.
    async fn run_on_controller<T: 'static>(
        &self,
        incoming: &IncomingRequest<'_>,
        request: RefusedRequestFields,
        (reservation, deadline): (Reservation<RequestParty>, Instant),
        change: impl FnOnce(&Controller) -> Result<T, Problem> + Send + 'static,
        answer: impl FnOnce(&Controller, T) -> Result<Vec<u8>, Problem> + Send + 'static,
    ) -> Result<BufferedResponse, Problem> {
        let controller = Arc::clone(&self.components.controller);
        let turn = tokio::time::timeout_at(deadline.into(), reservation.turn());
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
            Ok(body) => self.sign_now(incoming, UnsignedReply::answer(body)),
            Err(problem) => self.refuse_late(incoming, request, problem).await,
        }
    }

    /// Whether this customer's next refusal gets its own log entry.
    pub(crate) fn should_log_refusal(&self, customer: &CustomerId) -> bool {
        self.decision_state
            .rates
            .should_log_refusal(customer, Instant::now())
    }

    fn enter_changes(&self, party: &RequestParty) -> Result<Reservation<RequestParty>, Problem> {
        self.changes
            .try_reserve(party.clone(), 1)
            .map_err(overloaded)
    }

    /// Reserves room in the queue for bulk work.
    fn enter_bulk(&self, party: &RequestParty) -> Result<Reservation<RequestParty>, Problem> {
        self.bulk.try_reserve(party.clone(), 1).map_err(overloaded)
    }

    /// The party in whose queue a request waits.
    fn party(&self, call: ApiCall, head: &Parts) -> RequestParty {
        let customer = |keyid: String| {
            let find = |keyring: &UnlockedKeyring| {
                keyring
                    .caller(&keyid)
                    .map(|caller| caller.customer.id.clone())
            };
            self.vault().with(find).ok()?
        };

        let parts = request_parts(head);
        let party = match call.claimed_credential(&parts) {
            ClaimedCredential::Ticket(_) | ClaimedCredential::StrayTicket => {
                claimed_ticket_keyid(&parts)
                    .and_then(customer)
                    .map(RequestParty::Tickets)
            }
            ClaimedCredential::Signature => claimed_keyid(&parts)
                .and_then(customer)
                .map(RequestParty::Customer),
        };
        party.unwrap_or(RequestParty::Unauthenticated)
    }

    pub(crate) fn vault(&self) -> &KeyringVault {
        &self.components.vault
    }

    pub(crate) fn log(&self) -> &AuditLog {
        &self.components.log
    }

    pub(crate) fn usage(&self) -> &UsageTracker {
        &self.components.usage
    }

    pub(crate) fn status(&self) -> &StatusTracker {
        &self.components.status
    }

    fn admit(&self, call: ApiCall, head: &Parts) -> Result<(), Problem> {
        match call {
            // Revoking a device must not wait for the HSM or the clock.
            ApiCall::Revoke | ApiCall::Revocations => Ok(()),
            // Customers can read the signed part of the log even while the log cannot grow.
            ApiCall::Log | ApiCall::LogEntries => Ok(()),
            ApiCall::Authority => match self.status().not_issuing_reason() {
                // Fetching the response key must not wait for the HSM or the clock either, because a client needs that
                // key in order to revoke.
                Some(
                    NotIssuingReason::Unsigned
                    | NotIssuingReason::HsmTaken
                    | NotIssuingReason::ClockFault
                    | NotIssuingReason::Stalled,
                ) if is_from_a_client(head) => Ok(()),
                None | Some(NotIssuingReason::Sealed) => Ok(()),
                Some(blocked) => Err(not_issuing_problem(blocked)),
            },
            _ => self.check_issuing(),
        }
    }

    pub(crate) fn check_issuing(&self) -> Result<(), Problem> {
        match self.status().not_issuing_reason() {
            // A sealed vault refuses requests itself, and a slow disk gets two seconds to respond.
            None | Some(NotIssuingReason::Sealed | NotIssuingReason::Stalled) => Ok(()),
            Some(blocked) => Err(not_issuing_problem(blocked)),
        }
    }

    /// Queues an entry at once. Its issuance is counted once it is durable.
    pub(crate) fn queue_log_entry(
        &self,
        event: AuditEvent,
        commit_delay: Duration,
    ) -> impl Future<Output = AuditAppendResult> + Send + use<> {
        let count = match &event {
            AuditEvent::TimePermits {
                identities, days, ..
            } => Some(identities.len() as u64 * u64::from(*days)),
            AuditEvent::ClientShare { .. } | AuditEvent::ServerShare { .. } => Some(1),
            _ => None,
        };
        let issued = count.map(|count| (self.issued.with_label_values(&[event.name()]), count));

        let more_follow = self.requests.has_others();
        self.log()
            .append_batched(event, more_follow, commit_delay)
            .inspect(|outcome| {
                if let (Ok(_), Some((counter, count))) = (outcome, issued) {
                    counter.inc_by(count);
                }
            })
    }

    /// Decides a request, and returns what is left to wait for. It holds the vault while it signs the reply and queues
    /// the entry. A lock or a suspension waits for this, so the log shows nothing issued after either.
    fn decide_and_dispatch<'a>(
        self: &'a Arc<Self>,
        incoming: &'a IncomingRequest<'a>,
        places: QueueReservations,
    ) -> Result<ReplyFuture<'a>, Problem> {
        let checkpoint = self.log().last_checkpoint();
        let QueueReservations {
            party,
            reservation,
            further,
        } = places;

        self.vault().with(|keyring| {
            let DecisionOutcome {
                decision,
                rate_limit,
            } = decide(
                incoming,
                &self.components.names,
                keyring,
                &self.decision_state,
            );
            if let RequestDecision::Refused(problem, _) | RequestDecision::Limited(problem) =
                &decision
            {
                self.meters.record_refusal(Some(incoming.call), problem);
            }

            let draft = match decision {
                RequestDecision::Unauthenticated(problem) | RequestDecision::Failed(problem) => {
                    return Err(problem);
                }
                RequestDecision::Refused(problem, event) => {
                    UnsignedReply::refusal(&problem, Some(event))
                }
                RequestDecision::Limited(problem) => {
                    self.refusals.count(problem.kind());
                    UnsignedReply::refusal(&problem, None)
                }
                RequestDecision::Issue(issued) => UnsignedReply::share(issued),
                RequestDecision::Answer(body) => UnsignedReply::answer(body),
                RequestDecision::DescribeAuthority => {
                    UnsignedReply::introduction(&self.describe(incoming, keyring, None))
                }
                RequestDecision::DescribeCustomer(caller) => {
                    UnsignedReply::introduction(&self.describe(incoming, keyring, Some(*caller)))
                }
                RequestDecision::ReadLog(log_query) => {
                    let queue_slot = match log_query {
                        AuditLogQuery::Proofs(_) => {
                            self.proofs.try_reserve(party, 1).map_err(overloaded)?
                        }
                        AuditLogQuery::Page(..) => self.enter_bulk(&party)?,
                    };
                    return Ok(with_reservation(
                        reservation,
                        self.read_log(incoming, log_query, queue_slot)
                            .map(into_reply_body),
                    ));
                }
                RequestDecision::ChangeRevocations(approved) => {
                    let queue_slot = further.map_or_else(|| self.enter_changes(&party), Ok)?;
                    return Ok(with_reservation(
                        reservation,
                        self.change_revocations(incoming, approved, queue_slot)
                            .map(into_reply_body),
                    ));
                }
                RequestDecision::Split(call) => {
                    let queue_slot = further.map_or_else(|| self.enter_changes(&party), Ok)?;
                    return Ok(with_reservation(
                        reservation,
                        self.run_split_round(incoming, call, queue_slot)
                            .map(into_reply_body),
                    ));
                }
                RequestDecision::Permits(approved) if further.is_none() && approved.is_small() => {
                    return Ok(self
                        .send_permits(*approved, reservation, incoming, rate_limit)
                        .boxed());
                }
                RequestDecision::Permits(approved) => {
                    let queue_slot = further.map_or_else(|| self.enter_bulk(&party), Ok)?;
                    return Ok(with_reservation(
                        reservation,
                        self.send_permits(*approved, queue_slot, incoming, rate_limit),
                    ));
                }
            };

            let draft = draft.with_rate_limit(rate_limit);
            let (reply, event) = draft.sign(incoming, &checkpoint, &keyring.response.key)?;

            let durable = event.map(|event| {
                self.usage().count_event(&event, incoming.now);
                let commit_delay = match reservation.party_total() {
                    BUSY_PARTY_THRESHOLD.. => BUSY_PARTY_COMMIT_DELAY,
                    // This entry would wait only for the entries of another party's flood.
                    1 if reservation.other_party_has_backlog() => Duration::ZERO,
                    _ => audit::BATCH_TIMEOUT,
                };
                self.queue_log_entry(event, commit_delay)
            });

            Ok(with_reservation(reservation, async move {
                // The reply is already signed, but must not leave before its entry is durable. Otherwise a crash could
                // leave an issued share unlogged.
                if let Some(durable) = durable {
                    durable.await.map_err(audit_unavailable)?;
                }
                into_reply_body(Ok(reply))
            }))
        })?
    }

    fn describe(
        &self,
        incoming: &IncomingRequest<'_>,
        keyring: &UnlockedKeyring,
        customer: Option<CustomerInfo>,
    ) -> AuthorityReply {
        let caller = customer
            .as_ref()
            .and_then(|customer| keyring.caller(&customer.keyid));
        let mut introduction = AuthorityReply::of(AuthorityInfo {
            name: self.components.details.name.clone(),
            authority: self.components.names.authority_id,
            node_key: node_key_info(&self.components.details.node),
            response_key: Some(keyring.response.certificate.clone()),
            time: incoming.now,
            customer,
        });

        if let Some(caller) = caller {
            caller.add_customer_details(&mut introduction);
            introduction.log_began = self.components.details.log_began.clone();
        }
        introduction
    }
}

/// Distinguishes a client's request for the response key from a monitor's probe. The key is public, so this guards
/// nothing.
///
/// Clients sign the request, or at least name the authority.
fn is_from_a_client(head: &Parts) -> bool {
    is_signed(head) || head.headers.contains_key(DTA_AUTHORITY)
}

/// Burns a nonce from the log. Returns whether there was room.
fn restore_nonce(replay: &mut NonceReplayCache, burnt_nonce: &BurntNonce) -> bool {
    let nonce_use = NonceUse {
        keyid: &burnt_nonce.keyid,
        nonce: &burnt_nonce.nonce,
        ticket: burnt_nonce.ticket.as_ref().map(|Hex(tag)| tag),
        customer: None,
    };
    replay.restore(nonce_use, burnt_nonce.expires.saturating_add(SKEW_SECONDS))
}

fn node_key_info(node: &NodeKey) -> NodeKeyInfo {
    let key = VerifyingKey::from_raw(node.public_key())
        .expect("the node key is in a verified manifest, so it is a point");
    NodeKeyInfo::new(node.node.as_str(), &key)
}

fn incoming_request<'a>(call: ApiCall, head: &'a Parts, body: &'a [u8]) -> IncomingRequest<'a> {
    IncomingRequest {
        call,
        head,
        body,
        now: unix_seconds(),
        received_at: Instant::now(),
    }
}

/// The result of appending an entry.
pub(crate) type AuditAppendResult = Result<AppendReceipt, AppendError>;

/// A request's reservations in the queues.
struct QueueReservations {
    party: RequestParty,
    reservation: Reservation<RequestParty>,
    /// A reservation in the queue for changes or bulk work, if the call is known in advance to need one.
    further: Option<Reservation<RequestParty>>,
}

/// The work that remains once a request is decided.
type ReplyFuture<'a> = BoxFuture<'a, Result<Response<ReplyBody>, Problem>>;

/// Keeps `reservation` until `work` is done.
fn with_reservation<'a, T>(
    reservation: Reservation<RequestParty>,
    work: impl Future<Output = T> + Send + 'a,
) -> BoxFuture<'a, T> {
    work.inspect(move |_| drop(reservation)).boxed()
}

/// Converts a complete reply to the body type that streams also use.
fn into_reply_body(
    reply: Result<BufferedResponse, Problem>,
) -> Result<Response<ReplyBody>, Problem> {
    reply.map(|reply| reply.map(Either::Left))
}

fn refusal_event(report: RefusalReport) -> AuditEvent {
    let minute = Timestamp::from_unix_millis(report.minute.saturating_mul(1_000));
    AuditEvent::RefusalCounts {
        minute,
        counts: report.counts,
    }
}

fn limits(places: u32, turns: usize) -> FairQueueLimits {
    FairQueueLimits {
        capacity: places,
        capacity_per_party: u32::MAX,
        turns,
    }
}

#[cfg(test)]
mod tests;
