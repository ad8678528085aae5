//! Answers customers' requests: admission, decision, audit entry, reply, in that order.
//!
//! Nothing leaves before its entry is durable. The secrets are borrowed for the computation only, and
//! until the entry is handed over; while a request waits for the disk it holds none. Everything is bounded: requests at once, bulk work at
//! once, the wait for the log; and shared among customers, so that one's flood waits behind itself.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use audit::{AppendError, BurntNonce, Event, Log, Receipt, Timestamp};
use base::Hex;
use base::time::unix_seconds;
use bytes::Bytes;
use http_body_util::Either;
use hyper::Response;
use hyper::body::Body;
use hyper::http::request::Parts;
use quorum::NodeKey;
use state::CustomerId;
use wire::api::{AuthorityInfo, CustomerInfo, NodeKeyInfo};
use wire::keys::VerifyingKey;
use wire::signature::{SKEW_SECONDS, claimed_keyid};
use wire::ticket::{carried_ticket, claimed_ticket_keyid};
use wire::{Problem, ProblemType};

use super::decide::{Arrived, Decided, Decision, Memory, Names, decide};
use super::desk::Desk;
use super::keyring::Keyring;
use super::late_refusal;
use super::ledger::Ledger;
use super::node::ThisNode;
use super::permits::PermitOrder;
use super::rates::Standing;
use super::replay::Once;
use super::reply::Draft;
use super::revoke::{Order, What, desk_is_busy};
use super::vault::Vault;
use crate::service::fair::{Fair, Limits, NoPlace, Place};
use crate::service::http::{Reply, ReplyBody, problem_reply, read_body, request_parts};
use crate::service::link::RefusalReport;
use crate::service::process::cores;
use crate::service::refusals::RefusalCounter;
use crate::service::routes::Call;

/// Requests in work at once: what the log takes in one batch.
const MAX_REQUESTS: u32 = 512;
/// Time for the body of one request to arrive; a proxy has it whole before it forwards it.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Requests for many permits in work or in line, streams included; each takes a core for some tens of milliseconds a
/// chunk.
const MAX_BULK: u32 = 32;
/// Changes of the state directory that wait for the desk or are in work there, one after another.
const MAX_CHANGES: u32 = 32;
/// How long a change waits for the desk: less than a proxy waits for its reply, so that the sender is told.
const CHANGE_PATIENCE: Duration = Duration::from_secs(10);
/// A request for permits with a longer body than this is for many.
const BULK_BODY: usize = 1_024;

/// What is public about this authority.
#[derive(Clone, Debug)]
pub(super) struct Identification {
    pub(super) name: String,
    pub(super) node: ThisNode,
}

/// What an issuer is set up with.
pub(super) struct Setup {
    pub(super) names: Names,
    pub(super) identification: Identification,
    pub(super) vault: Arc<Vault>,
    pub(super) log: Arc<Log>,
    pub(super) ledger: Arc<Ledger>,
    /// How long issuing goes on while no checkpoint is signed.
    pub(super) max_unsigned: Duration,
}

/// Who shares the authority with whom. A request counts as from the customer whose key it names, before its
/// signature is checked: a proxy forwards none whose signature does not hold, and a proxy in other hands
/// can keep anybody out anyway.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Party {
    Customer(CustomerId),
    /// All devices with tickets of that customer: however many they are, they wait behind themselves, and its servers do not.
    Tickets(CustomerId),
    /// Whoever names no key that is known here.
    Stranger,
}

/// Everything that answering needs.
pub(super) struct Issuer {
    setup: Setup,
    memory: Memory,
    pub(super) refusals: RefusalCounter,
    /// A turn is a core to compute with.
    requests: Arc<Fair<Party>>,
    /// A turn is one of the few cores that are given to work of many milliseconds.
    bulk: Arc<Fair<Party>>,
    /// A turn is the desk.
    changes: Arc<Fair<Party>>,
    /// Where changes of the state directory are made.
    desk: OnceLock<Arc<Desk>>,
}

impl Issuer {
    /// An issuer that refuses the nonces that were burnt before the start.
    pub(super) fn new<'a>(setup: Setup, burnt: impl Iterator<Item = &'a BurntNonce>) -> Self {
        let mut memory = Memory::default();
        let replay = memory.replay.get_mut().expect("nobody else has it yet");
        for one in burnt {
            let once = Once {
                keyid: &one.keyid,
                nonce: &one.nonce,
                ticket: one.ticket.as_ref().map(|Hex(tag)| tag),
                customer: None,
            };
            replay.burn(once, one.expires.saturating_add(SKEW_SECONDS), 0);
        }
        Self {
            setup,
            memory,
            refusals: RefusalCounter::default(),
            requests: Fair::of_cores(limits(MAX_REQUESTS, cores())),
            bulk: Fair::new(limits(MAX_BULK, (cores() / 2).max(1))),
            changes: Fair::new(limits(MAX_CHANGES, 1)),
            desk: OnceLock::new(),
        }
    }

    /// Has changes that customers ask for made at this desk; before that there is none to make them.
    pub(super) fn bring_changes_to(&self, desk: Arc<Desk>) {
        let _ = self.desk.set(desk);
    }

    /// Answers one request with a reply, whatever happens.
    pub(super) async fn answer<B>(
        self: &Arc<Self>,
        call: Call,
        head: Parts,
        body: B,
    ) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        match self.try_answer(call, head, body).await {
            Ok(reply) => reply,
            Err(problem) => self.refuse_unsigned(&problem).map(Either::Left),
        }
    }

    /// Refuses without a signature, and counts it.
    pub(super) fn refuse_unsigned(&self, problem: &Problem) -> Reply {
        self.refusals.count(problem.kind());
        tracing::debug!(problem = problem.kind().name(), "refused");
        problem_reply(problem)
    }

    /// Takes over what a proxy refused by itself during one minute. It is logged with this process's own
    /// counts, so that no proxy decides how many entries there are.
    ///
    /// # Errors
    /// `malformed` for unknown problem types.
    pub(super) fn take_refusals(&self, report: RefusalReport) -> Result<(), Problem> {
        let unknown = |name: &&String| ProblemType::from_name(name).is_none();
        if let Some(name) = report.counts.keys().find(unknown) {
            let detail = format!("{name:?} is no problem type");
            return Err(Problem::new(ProblemType::Malformed, detail));
        }
        self.refusals.add(report);
        Ok(())
    }

    /// Logs the minutes that are over.
    pub(super) async fn log_refusals(&self) {
        for report in self.refusals.take_finished() {
            let event = refusal_event(report.clone());
            match self.setup.log.append(event).await {
                // One that timed out still waits for the disk, and is written when that goes on.
                Ok(_) | Err(AppendError::TimedOut { .. }) => {}
                Err(error) => {
                    tracing::warn!(%error, "the counters of a minute are not logged yet");
                    self.refusals.put_back(report);
                }
            }
        }
    }

    /// What is still counted, for the end of the process.
    pub(super) fn last_refusals(&self) -> impl Iterator<Item = Event> {
        self.refusals.take_all().into_iter().map(refusal_event)
    }

    /// The place comes before the body: a proxy in other hands can keep others out, as it always can, but
    /// not fill the memory that holds the opened secrets.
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
        let party = self.party(&head);
        let place = self.requests.enter(party.clone(), 1).map_err(overloaded)?;
        let body = tokio::time::timeout(BODY_TIMEOUT, read_body(body, call.body_limit()))
            .await
            .map_err(|_| {
                Problem::new(ProblemType::Malformed, "the body did not arrive in time")
            })??;
        // Who shuts a device out is not kept waiting for the HSM.
        if !matches!(call, Call::Authority | Call::Revoke | Call::Revocations) {
            self.check_checkpoints()?;
        }
        let arrived = arrived(call, &head, &body);
        if matches!(call, Call::Revoke | Call::Lift) {
            let change = self.changes.enter(party, 1).map_err(overloaded)?;
            let turn = place.turn().await;
            let prepared = self.prepare(&arrived);
            drop(turn);
            return whole(match prepared? {
                Prepared::Order(order) => self.change(&arrived, order, change).await,
                prepared => conclude(prepared).await,
            });
        }
        let many = call == Call::TimePermits && body.len() > BULK_BODY;
        // Before anything is charged.
        let bulk = many.then(|| self.enter_bulk(&party)).transpose()?;
        let turn = place.turn().await;
        let prepared = self.prepare(&arrived);
        drop(turn);
        match prepared? {
            Prepared::Permits(order, standing) => {
                let place = match bulk {
                    Some(bulk) => bulk,
                    None if order.are_few() => place,
                    None => self.enter_bulk(&party)?,
                };
                self.give(*order, place, &arrived, standing).await
            }
            prepared => whole(conclude(prepared).await),
        }
    }

    /// Has a change made at the desk, and signs what came of it.
    async fn change(
        self: &Arc<Self>,
        arrived: &Arrived<'_>,
        order: Box<Order>,
        place: Place<Party>,
    ) -> Result<Reply, Problem> {
        let nobody = || Problem::new(ProblemType::Internal, "there is no desk to make changes");
        let desk = self.desk.get().map(Arc::clone).ok_or_else(nobody)?;
        let request = late_refusal::of_change(&order.request);
        let held = desk.hold_back(&order)?;
        let deadline = Instant::now() + CHANGE_PATIENCE;
        if matches!(order.what, What::Lift) {
            // Before its turn: no revocation waits behind it for an HSM that hangs.
            let desk = Arc::clone(&desk);
            let ready = tokio::task::spawn_blocking(move || desk.equipment.notary.check_ready());
            let ready = tokio::time::timeout_at(deadline.into(), ready).await;
            if !matches!(ready, Ok(Ok(Ok(())))) {
                let detail = "nothing was lifted, as the audit log cannot be signed at present";
                let problem = Problem::new(ProblemType::AuditUnavailable, detail);
                return self.refuse_late(arrived, request, problem).await;
            }
        }
        let turn = tokio::time::timeout_at(deadline.into(), place.turn());
        let turn = turn.await.map_err(|_| desk_is_busy())?;
        // It is not stopped when nobody waits for it any more, and keeps its turn and its place until it is done.
        let work = tokio::task::spawn_blocking(move || {
            let outcome = desk.carry_out(&order, deadline);
            drop((held, turn));
            outcome.and_then(|info| desk.cover_order(&order).map(|()| info))
        });
        let outcome = work.await.map_err(|panic| {
            tracing::error!(%panic, "a change failed within");
            Problem::new(
                ProblemType::Internal,
                "the change failed within the authority",
            )
        })?;
        match outcome {
            Ok(info) => self.sign_now(arrived, Draft::answer(info.to_json())),
            Err(problem) => self.refuse_late(arrived, request, problem).await,
        }
    }

    /// Whether one more refusal of this customer is logged by itself.
    pub(super) fn logs_refusal(&self, customer: &CustomerId) -> bool {
        self.memory.rates.logs_refusal(customer, Instant::now())
    }

    /// A place for work of many milliseconds.
    fn enter_bulk(&self, party: &Party) -> Result<Place<Party>, Problem> {
        self.bulk.enter(party.clone(), 1).map_err(overloaded)
    }

    /// In whose line a request waits.
    fn party(&self, head: &Parts) -> Party {
        let customer = |keyid: String| {
            let find = |keyring: &Keyring| {
                keyring
                    .caller(&keyid)
                    .map(|caller| caller.customer.id.clone())
            };
            self.setup.vault.with(find).ok()?
        };
        let parts = request_parts(head);
        let party = match carried_ticket(&parts) {
            Some(_) => claimed_ticket_keyid(&parts)
                .and_then(customer)
                .map(Party::Tickets),
            None => claimed_keyid(&parts)
                .and_then(customer)
                .map(Party::Customer),
        };
        party.unwrap_or(Party::Stranger)
    }

    pub(super) fn vault(&self) -> &Vault {
        &self.setup.vault
    }

    pub(super) fn log(&self) -> &Log {
        &self.setup.log
    }

    pub(super) fn ledger(&self) -> &Ledger {
        &self.setup.ledger
    }

    /// Nothing is issued that no checkpoint will cover for long.
    pub(super) fn check_checkpoints(&self) -> Result<(), Problem> {
        let unsigned = self.setup.log.unsigned_for();
        if unsigned <= self.setup.max_unsigned {
            return Ok(());
        }
        let detail = format!(
            "no checkpoint of the audit log has been made for {} s",
            unsigned.as_secs()
        );
        Err(Problem::new(ProblemType::AuditUnavailable, detail).with_retry_after(5))
    }

    /// Computes the reply, signs it and hands its entry over. A lock or a suspension waits for that, so the
    /// log has nothing issued after it.
    fn prepare(
        &self,
        arrived: &Arrived<'_>,
    ) -> Result<Prepared<impl Future<Output = Appended> + Send + use<>>, Problem> {
        let checkpoint = self.setup.log.last_checkpoint();
        self.setup.vault.with(|keyring| {
            let draft = match self.draft(arrived, keyring)? {
                Drafted::Reply(draft) => draft,
                Drafted::Order(order) => return Ok(Prepared::Order(order)),
                Drafted::Permits(order, standing) => {
                    return Ok(Prepared::Permits(order, standing));
                }
            };
            let (reply, event) = draft.sign(arrived, &checkpoint, &keyring.response.key)?;
            if let Some(event) = &event {
                self.setup.ledger.count(event, arrived.now);
            }
            Ok(Prepared::Reply {
                reply,
                durable: event.map(|event| self.setup.log.append(event)),
            })
        })?
    }

    fn draft(&self, arrived: &Arrived<'_>, keyring: &Keyring) -> Result<Drafted, Problem> {
        if arrived.call == Call::Authority && !arrived.is_signed() {
            let info = self.describe(arrived, keyring, None);
            return Ok(Drafted::Reply(Box::new(Draft::introduction(info))));
        }
        let Decided { decision, standing } =
            decide(arrived, &self.setup.names, keyring, &self.memory);
        let draft = match decision {
            Decision::Unproven(problem) | Decision::Failed(problem) => return Err(problem),
            Decision::Refused(problem, event) => Draft::refusal(&problem, Some(event)),
            Decision::Limited(problem) => {
                self.refusals.count(problem.kind());
                Draft::refusal(&problem, None)
            }
            Decision::Issue(issued) => Draft::share(issued),
            Decision::Answer(body) => Draft::answer(body),
            Decision::Change(order) => return Ok(Drafted::Order(order)),
            Decision::Permits(order) => return Ok(Drafted::Permits(order, standing)),
            Decision::Introduce(caller) => {
                Draft::introduction(self.describe(arrived, keyring, Some(*caller)))
            }
        };
        Ok(Drafted::Reply(Box::new(draft.with_standing(standing))))
    }

    fn describe(
        &self,
        arrived: &Arrived<'_>,
        keyring: &Keyring,
        customer: Option<CustomerInfo>,
    ) -> AuthorityInfo {
        AuthorityInfo {
            name: self.setup.identification.name.clone(),
            authority: self.setup.names.authority_id,
            node_key: node_key_info(&self.setup.identification.node),
            response_key: Some(keyring.response.certificate.clone()),
            time: arrived.now,
            customer,
        }
    }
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

/// What became of an entry.
pub(super) type Appended = Result<Receipt, AppendError>;

/// What is to be signed, or to be done first.
enum Drafted {
    Reply(Box<Draft>),
    Order(Box<Order>),
    Permits(Box<PermitOrder>, Option<Standing>),
}

/// What came of a request so far.
enum Prepared<F> {
    /// A signed reply, and the entry that must be durable before it leaves.
    Reply { reply: Reply, durable: Option<F> },
    /// A change to be made.
    Order(Box<Order>),
    /// Permits to be computed.
    Permits(Box<PermitOrder>, Option<Standing>),
}

/// Waits for the entry, then lets the reply go.
async fn conclude(prepared: Prepared<impl Future<Output = Appended>>) -> Result<Reply, Problem> {
    let Prepared::Reply { reply, durable } = prepared else {
        let detail = "work was asked for where there is none to do";
        return Err(Problem::new(ProblemType::Internal, detail));
    };
    if let Some(durable) = durable {
        durable.await.map_err(audit_unavailable)?;
    }
    Ok(reply)
}

/// A reply in one part, among those that come in several.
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

fn overloaded(error: NoPlace) -> Problem {
    Problem::new(ProblemType::Overloaded, error.to_string()).with_retry_after(1)
}

/// What could not be logged does not happen.
pub(super) fn audit_unavailable(error: AppendError) -> Problem {
    tracing::error!(%error, "nothing is issued: the audit log did not take an entry");
    match error {
        AppendError::QueueFull { .. } => overloaded(NoPlace),
        error => {
            let detail = "the audit log did not take the entry, so nothing was issued";
            let problem = Problem::new(ProblemType::AuditUnavailable, detail);
            if matches!(error, AppendError::TimedOut { .. }) {
                problem.with_retry_after(2)
            } else {
                problem
            }
        }
    }
}

#[cfg(test)]
#[path = "issuer_tests.rs"]
mod tests;
