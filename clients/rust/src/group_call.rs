//! Asks the members of a group at once, and goes on as soon as enough have answered.
//!
//! A call that nobody waits for any more goes on in the background until its timeout. So a member that is merely the
//! slowest keeps its connection, and one that hangs or lies is found out. To keep such calls from piling up, a member
//! that is [behind](MemberHealth::is_behind) is asked only if the others fail or take long.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};
use wire::ProblemType;

use crate::client::{CallPlan, CallTarget, dta_failure, named_result};
use crate::dta::DtaClient;
use crate::error::{ClientError, DtaError};
use crate::failure::describe_cause;
use crate::group::DtaGroup;
use crate::revoke::DtaAnswer;

/// How long a healthy member may lag behind the others.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_millis(300);
/// How many abandoned calls a member may have before it counts as behind.
const MAX_ABANDONED: usize = 64;

/// What a call asks for. A member can answer the one kind and fail the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallHealthCategory {
    /// A share or permits.
    Issue,
    Other,
}

/// A group member's recent failures and running calls. The calls are numbered as they begin.
#[derive(Debug, Default)]
pub(crate) struct MemberHealth {
    begun: u64,
    running: BTreeSet<u64>,
    /// The running calls that nobody waits for.
    abandoned: BTreeSet<u64>,
    /// Why the member's last call failed.
    last_error: Option<String>,
    /// Why the member did not issue when it was last asked to.
    last_issue_error: Option<String>,
}

impl MemberHealth {
    pub(crate) fn is_healthy(&self) -> bool {
        self.failure().is_none() && self.abandoned.len() < MAX_ABANDONED
    }

    /// Whether the member has too many abandoned calls. A failing member gets one call at a time, which detects when it
    /// is back.
    fn is_behind(&self) -> bool {
        self.abandoned.len() >= self.failure().map_or(MAX_ABANDONED, |_| 1)
    }

    fn failure(&self) -> Option<&String> {
        self.last_error.as_ref().or(self.last_issue_error.as_ref())
    }
}

/// What is wrong with the member, if anything, once its running calls have had a moment. Calls that begin meanwhile do
/// not count, or a busy client would always find some that are late.
pub(crate) async fn health_problem(dta: &DtaClient) -> Option<String> {
    let mut health = dta.health.subscribe();
    let begun = health.borrow().begun;
    let has_older = |calls: &BTreeSet<u64>| calls.first().is_some_and(|first| *first <= begun);
    let _ = timeout(
        GRACE_PERIOD,
        health.wait_for(|now| !has_older(&now.running)),
    )
    .await;

    let health = health.borrow();
    let lags = || has_older(&health.abandoned).then(|| "has not answered yet".to_owned());
    health.failure().cloned().or_else(lags)
}

/// Counts a call for as long as it lives.
struct RunningCallGuard {
    health: watch::Sender<MemberHealth>,
    number: u64,
}

impl RunningCallGuard {
    fn begin(dta: &DtaClient) -> Self {
        let mut number = 0;
        dta.health.send_modify(|health| {
            health.begun += 1;
            number = health.begun;
            health.running.insert(number);
        });
        Self {
            health: dta.health.clone(),
            number,
        }
    }

    fn abandon(&self) {
        self.health.send_modify(|health| {
            health.abandoned.insert(self.number);
        });
    }
}

impl Drop for RunningCallGuard {
    fn drop(&mut self) {
        self.health.send_modify(|health| {
            health.running.remove(&self.number);
            health.abandoned.remove(&self.number);
        });
    }
}

/// Records how a member's call ended.
pub(crate) fn record_outcome<T>(
    dta: &DtaClient,
    call_kind: CallHealthCategory,
    result: &Result<T, DtaError>,
) {
    let last_error = result.as_ref().err().filter(|error| !is_revoked(error));
    let last_error = last_error.map(describe_cause);
    dta.health.send_modify(|health| {
        if call_kind == CallHealthCategory::Issue {
            health.last_issue_error.clone_from(&last_error);
        }
        health.last_error = last_error;
    });
}

fn is_revoked(error: &DtaError) -> bool {
    matches!(error, DtaError::Refused(problem) if problem.kind() == ProblemType::Revoked)
}

enum MemberCallState<T> {
    /// Not asked yet.
    Held,
    Running,
    Ended(Result<T, DtaError>),
}

type MemberOutcome<T> = (usize, Result<T, DtaError>);

/// One call to several members.
pub(crate) struct GroupCall<'a, T, F> {
    group: &'a DtaGroup,
    members: &'a [CallTarget],
    kind: CallHealthCategory,
    states: Vec<MemberCallState<T>>,
    call: F,
    sender: mpsc::Sender<MemberOutcome<T>>,
    outcomes: mpsc::Receiver<MemberOutcome<T>>,
}

impl<'a, T, F, Call> GroupCall<'a, T, F>
where
    T: Send + 'static,
    F: Fn(CallTarget) -> Call,
    Call: Future<Output = Result<T, DtaError>> + Send + 'static,
{
    /// Asks every member that is neither behind nor a reserve.
    pub(crate) fn start(
        group: &'a DtaGroup,
        call_plan: &'a CallPlan<'_>,
        call_kind: CallHealthCategory,
        call: F,
    ) -> Self {
        let members = call_plan.targets.as_slice();
        let (sender, outcomes) = mpsc::channel(members.len().max(1));
        let states = members.iter().map(|_| MemberCallState::Held).collect();
        let mut group_call = Self {
            group,
            members,
            kind: call_kind,
            states,
            call,
            sender,
            outcomes,
        };

        let is_reserve = |dta: &DtaClient| call_plan.reserves.iter().any(|name| name == dta.name());
        group_call.start_calls(|dta| !is_reserve(dta) && !dta.health.borrow().is_behind());
        group_call
    }

    /// Asks those that were held back too.
    pub(crate) fn ask_everyone(&mut self) {
        self.start_calls(|_| true);
    }

    fn start_calls(&mut self, is_wanted: impl Fn(&DtaClient) -> bool) {
        for (at, (state, member)) in self.states.iter_mut().zip(self.members).enumerate() {
            if !matches!(state, MemberCallState::Held) || !is_wanted(&member.dta) {
                continue;
            }

            *state = MemberCallState::Running;
            let dta = Arc::clone(&member.dta);
            let call_kind = self.kind;
            let sender = self.sender.clone();
            let call = (self.call)(member.clone());
            let begun = Instant::now();
            let guard = RunningCallGuard::begin(&dta);

            tokio::spawn(async move {
                let mut call = pin!(call);
                let result = tokio::select! {
                    result = &mut call => result,
                    () = sender.closed() => {
                        guard.abandon();
                        let left = dta.timeout().saturating_sub(begun.elapsed());
                        timeout(left, call).await.unwrap_or(Err(DtaError::Timeout(dta.timeout())))
                    }
                };

                record_outcome(&dta, call_kind, &result);
                drop(guard);
                // There is room for every member, and nobody may be listening any more.
                let _ = sender.try_send((at, result));
            });
        }
    }

    /// Waits for one more outcome. Returns at once with `false` if no call is running.
    pub(crate) async fn advance(&mut self) -> bool {
        if !self
            .states
            .iter()
            .any(|state| matches!(state, MemberCallState::Running))
        {
            return false;
        }
        let (at, result) = self.outcomes.recv().await.expect("this race has a sender");
        self.states[at] = MemberCallState::Ended(result);
        true
    }

    /// Waits for the calls that are still running, for at most this long.
    pub(crate) async fn wait_for_stragglers(&mut self, max_wait: Duration) {
        let _ = timeout(max_wait, async { while self.advance().await {} }).await;
    }

    /// Waits until t parties have answered well.
    ///
    /// # Errors
    /// One member's error, if t parties cannot answer any more, or if one says that the identity is revoked.
    pub(crate) async fn reach_threshold(&mut self) -> Result<(), ClientError> {
        let grace_deadline = Instant::now() + GRACE_PERIOD;
        loop {
            if let Some(error) = self.take_error(is_revoked) {
                return Err(error);
            }
            if self.are_enough(|state| matches!(state, MemberCallState::Ended(Ok(_)))) {
                return Ok(());
            }

            if !self.are_enough(|state| !matches!(state, MemberCallState::Ended(Err(_)))) {
                // A refusal says more than a failure, because the others will probably refuse too.
                let refusal = self.take_error(|error| matches!(error, DtaError::Refused(problem) if !problem.kind().is_failure()));
                return Err(refusal
                    .or_else(|| self.take_error(|_| true))
                    .expect("at first there are t parties"));
            }

            if self
                .states
                .iter()
                .all(|state| !matches!(state, MemberCallState::Held))
            {
                self.advance().await;
            } else if !self.are_enough(|state| {
                matches!(
                    state,
                    MemberCallState::Running | MemberCallState::Ended(Ok(_))
                )
            }) || timeout_at(grace_deadline, self.advance()).await.is_err()
            {
                self.ask_everyone();
            }
        }
    }

    fn are_enough(&self, counts: impl Fn(&MemberCallState<T>) -> bool) -> bool {
        let states = self
            .members
            .iter()
            .zip(&self.states)
            .filter(|(_, state)| counts(state));
        self.group
            .spare(states.map(|(member, _)| member.dta.name()))
            >= 0
    }

    fn take_error(&mut self, is_it: impl Fn(&DtaError) -> bool) -> Option<ClientError> {
        let at = self.states.iter().position(
            |state| matches!(state, MemberCallState::Ended(Err(error)) if is_it(error)),
        )?;
        match std::mem::replace(&mut self.states[at], MemberCallState::Held) {
            MemberCallState::Ended(Err(error)) => Some(dta_failure(&self.members[at].dta, error)),
            _ => None,
        }
    }

    /// The good answer of the member with this name, if it has come.
    pub(crate) fn answer_of(&self, dta: &str) -> Option<&T> {
        match &self.states[self
            .members
            .iter()
            .position(|member| member.dta.name() == dta)?]
        {
            MemberCallState::Ended(Ok(answer)) => Some(answer),
            _ => None,
        }
    }

    /// Every member's outcome, in the order of the file. One that has not answered has timed out.
    pub(crate) fn into_results(self, waited: Duration) -> Vec<DtaAnswer<T>> {
        self.outcomes(waited).map(named_result).collect()
    }

    fn outcomes(
        self,
        waited: Duration,
    ) -> impl Iterator<Item = (&'a DtaClient, Result<T, DtaError>)> {
        self.members
            .iter()
            .zip(self.states)
            .map(move |(member, state)| match state {
                MemberCallState::Ended(result) => (&*member.dta, result),
                MemberCallState::Held | MemberCallState::Running => {
                    (&*member.dta, Err(DtaError::Timeout(waited)))
                }
            })
    }

    /// The good answers so far, in the order of the file.
    pub(crate) fn into_answers(self) -> Vec<(&'a DtaClient, T)> {
        let good = self
            .outcomes(Duration::ZERO)
            .filter_map(|(dta, result)| Some((dta, result.ok()?)));
        good.collect()
    }

    /// The answers of the first t parties, one for each.
    pub(crate) async fn first_threshold_answers(
        mut self,
    ) -> Result<Vec<(&'a DtaClient, T)>, ClientError> {
        self.reach_threshold().await?;

        let group = self.group;
        let mut numbers = Vec::new();
        let mut answers = self.into_answers();
        answers.retain(|(dta, _)| {
            let number = group.number_of(dta.name());
            let is_new = !numbers.contains(&number);
            numbers.push(number);
            is_new
        });
        Ok(answers)
    }
}
