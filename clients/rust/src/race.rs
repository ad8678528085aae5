//! Asks the members of a group at once, and goes on as soon as enough have answered.
//!
//! A call that nobody waits for any more goes on in the background until its timeout. So a member that is merely the
//! slowest keeps its connection, and one that hangs or lies is found out. To keep such calls from piling up, a member
//! that is [behind](Standing::is_behind) is asked only if the others fail or take long.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::error::causes;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};
use wire::ProblemType;

use crate::call::{Asked, Question, answered, failed};
use crate::dta::Dta;
use crate::error::{ClientError, DtaError};
use crate::group::Group;
use crate::revoke::Answered;

/// How long a healthy member may lag behind the others.
pub(crate) const GRACE: Duration = Duration::from_millis(300);
/// How many abandoned calls a member may have before it counts as behind.
const MOST_LATE: usize = 64;

/// What a call asks for. A member can answer the one kind and fail the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Errand {
    /// A share or permits.
    Issue,
    Other,
}

/// A group member's recent failures and running calls. The calls are numbered as they begin.
#[derive(Debug, Default)]
pub(crate) struct Standing {
    begun: u64,
    running: BTreeSet<u64>,
    /// The running calls that nobody waits for.
    late: BTreeSet<u64>,
    /// Why the member's last call failed.
    trouble: Option<String>,
    /// Why the member did not issue when it was last asked to.
    unissued: Option<String>,
}

impl Standing {
    pub(crate) fn is_well(&self) -> bool {
        self.failure().is_none() && self.late.len() < MOST_LATE
    }

    /// Whether the member has too many abandoned calls. A failing member gets one call at a time, which detects when it
    /// is back.
    fn is_behind(&self) -> bool {
        self.late.len() >= self.failure().map_or(MOST_LATE, |_| 1)
    }

    fn failure(&self) -> Option<&String> {
        self.trouble.as_ref().or(self.unissued.as_ref())
    }
}

/// What is wrong with the member, if anything, once its running calls have had a moment. Calls that begin meanwhile do
/// not count, or a busy client would always find some that are late.
pub(crate) async fn complaint(dta: &Dta) -> Option<String> {
    let mut standing = dta.standing.subscribe();
    let begun = standing.borrow().begun;
    let has_older = |calls: &BTreeSet<u64>| calls.first().is_some_and(|first| *first <= begun);
    let _ = timeout(GRACE, standing.wait_for(|now| !has_older(&now.running))).await;

    let standing = standing.borrow();
    let lags = || has_older(&standing.late).then(|| "has not answered yet".to_owned());
    standing.failure().cloned().or_else(lags)
}

/// Counts a call for as long as it lives.
struct Counted {
    standing: watch::Sender<Standing>,
    number: u64,
}

impl Counted {
    fn begin(dta: &Dta) -> Self {
        let mut number = 0;
        dta.standing.send_modify(|standing| {
            standing.begun += 1;
            number = standing.begun;
            standing.running.insert(number);
        });
        Self {
            standing: dta.standing.clone(),
            number,
        }
    }

    fn abandon(&self) {
        self.standing.send_modify(|standing| {
            standing.late.insert(self.number);
        });
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.standing.send_modify(|standing| {
            standing.running.remove(&self.number);
            standing.late.remove(&self.number);
        });
    }
}

/// Records how a member's call ended.
pub(crate) fn note<T>(dta: &Dta, errand: Errand, result: &Result<T, DtaError>) {
    let trouble = result.as_ref().err().filter(|error| !is_revoked(error));
    let trouble = trouble.map(|error| causes(error));
    dta.standing.send_modify(|standing| {
        if errand == Errand::Issue {
            standing.unissued.clone_from(&trouble);
        }
        standing.trouble = trouble;
    });
}

fn is_revoked(error: &DtaError) -> bool {
    matches!(error, DtaError::Refused(problem) if problem.kind() == ProblemType::Revoked)
}

enum Lane<T> {
    /// Not asked yet.
    Held,
    Running,
    Ended(Result<T, DtaError>),
}

type Outcome<T> = (usize, Result<T, DtaError>);

/// One call to several members.
pub(crate) struct Race<'a, T, F> {
    group: &'a Group,
    members: &'a [Asked],
    errand: Errand,
    lanes: Vec<Lane<T>>,
    call: F,
    sender: mpsc::Sender<Outcome<T>>,
    outcomes: mpsc::Receiver<Outcome<T>>,
}

impl<'a, T, F, Call> Race<'a, T, F>
where
    T: Send + 'static,
    F: Fn(Asked) -> Call,
    Call: Future<Output = Result<T, DtaError>> + Send + 'static,
{
    /// Asks every member that is neither behind nor a reserve.
    pub(crate) fn start(
        group: &'a Group,
        question: &'a Question<'_>,
        errand: Errand,
        call: F,
    ) -> Self {
        let members = question.asked.as_slice();
        let (sender, outcomes) = mpsc::channel(members.len().max(1));
        let lanes = members.iter().map(|_| Lane::Held).collect();
        let mut race = Self {
            group,
            members,
            errand,
            lanes,
            call,
            sender,
            outcomes,
        };

        let is_reserve = |dta: &Dta| question.reserves.iter().any(|name| name == dta.name());
        race.release(|dta| !is_reserve(dta) && !dta.standing.borrow().is_behind());
        race
    }

    /// Asks those that were held back too.
    pub(crate) fn ask_everyone(&mut self) {
        self.release(|_| true);
    }

    fn release(&mut self, is_wanted: impl Fn(&Dta) -> bool) {
        for (at, (lane, member)) in self.lanes.iter_mut().zip(self.members).enumerate() {
            if !matches!(lane, Lane::Held) || !is_wanted(&member.dta) {
                continue;
            }

            *lane = Lane::Running;
            let dta = Arc::clone(&member.dta);
            let errand = self.errand;
            let sender = self.sender.clone();
            let call = (self.call)(member.clone());
            let begun = Instant::now();
            let counted = Counted::begin(&dta);

            tokio::spawn(async move {
                let mut call = pin!(call);
                let result = tokio::select! {
                    result = &mut call => result,
                    () = sender.closed() => {
                        counted.abandon();
                        let left = dta.timeout().saturating_sub(begun.elapsed());
                        timeout(left, call).await.unwrap_or(Err(DtaError::Timeout(dta.timeout())))
                    }
                };

                note(&dta, errand, &result);
                drop(counted);
                // There is room for every member, and nobody may be listening any more.
                let _ = sender.try_send((at, result));
            });
        }
    }

    /// Waits for one more outcome. Returns at once with `false` if no call is running.
    pub(crate) async fn advance(&mut self) -> bool {
        if !self.lanes.iter().any(|lane| matches!(lane, Lane::Running)) {
            return false;
        }
        let (at, result) = self.outcomes.recv().await.expect("this race has a sender");
        self.lanes[at] = Lane::Ended(result);
        true
    }

    /// Waits for the calls that are still running, for at most this long.
    pub(crate) async fn linger(&mut self, patience: Duration) {
        let _ = timeout(patience, async { while self.advance().await {} }).await;
    }

    /// Waits until t parties have answered well.
    ///
    /// # Errors
    /// One member's error, if t parties cannot answer any more, or if one says that the identity is revoked.
    pub(crate) async fn reach_threshold(&mut self) -> Result<(), ClientError> {
        let impatient = Instant::now() + GRACE;
        loop {
            if let Some(error) = self.take_error(is_revoked) {
                return Err(error);
            }
            if self.are_enough(|lane| matches!(lane, Lane::Ended(Ok(_)))) {
                return Ok(());
            }

            if !self.are_enough(|lane| !matches!(lane, Lane::Ended(Err(_)))) {
                // A refusal says more than a failure, because the others will probably refuse too.
                let refusal = self.take_error(|error| matches!(error, DtaError::Refused(problem) if !problem.kind().is_failure()));
                return Err(refusal
                    .or_else(|| self.take_error(|_| true))
                    .expect("at first there are t parties"));
            }

            if self.lanes.iter().all(|lane| !matches!(lane, Lane::Held)) {
                self.advance().await;
            } else if !self.are_enough(|lane| matches!(lane, Lane::Running | Lane::Ended(Ok(_))))
                || timeout_at(impatient, self.advance()).await.is_err()
            {
                self.ask_everyone();
            }
        }
    }

    fn are_enough(&self, counts: impl Fn(&Lane<T>) -> bool) -> bool {
        let lanes = self
            .members
            .iter()
            .zip(&self.lanes)
            .filter(|(_, lane)| counts(lane));
        self.group.spare(lanes.map(|(member, _)| member.dta.name())) >= 0
    }

    fn take_error(&mut self, is_it: impl Fn(&DtaError) -> bool) -> Option<ClientError> {
        let at = self
            .lanes
            .iter()
            .position(|lane| matches!(lane, Lane::Ended(Err(error)) if is_it(error)))?;
        match std::mem::replace(&mut self.lanes[at], Lane::Held) {
            Lane::Ended(Err(error)) => Some(failed(&self.members[at].dta, error)),
            _ => None,
        }
    }

    /// The good answer of the member with this name, if it has come.
    pub(crate) fn answer_of(&self, dta: &str) -> Option<&T> {
        match &self.lanes[self
            .members
            .iter()
            .position(|member| member.dta.name() == dta)?]
        {
            Lane::Ended(Ok(answer)) => Some(answer),
            _ => None,
        }
    }

    /// Every member's outcome, in the order of the file. One that has not answered has timed out.
    pub(crate) fn answered(self, waited: Duration) -> Vec<Answered<T>> {
        self.outcomes(waited).map(answered).collect()
    }

    fn outcomes(self, waited: Duration) -> impl Iterator<Item = (&'a Dta, Result<T, DtaError>)> {
        self.members
            .iter()
            .zip(self.lanes)
            .map(move |(member, lane)| match lane {
                Lane::Ended(result) => (&*member.dta, result),
                Lane::Held | Lane::Running => (&*member.dta, Err(DtaError::Timeout(waited))),
            })
    }

    /// The good answers so far, in the order of the file.
    pub(crate) fn answers(self) -> Vec<(&'a Dta, T)> {
        let good = self
            .outcomes(Duration::ZERO)
            .filter_map(|(dta, result)| Some((dta, result.ok()?)));
        good.collect()
    }

    /// The answers of the first t parties, one for each.
    pub(crate) async fn first(mut self) -> Result<Vec<(&'a Dta, T)>, ClientError> {
        self.reach_threshold().await?;

        let group = self.group;
        let mut numbers = Vec::new();
        let mut answers = self.answers();
        answers.retain(|(dta, _)| {
            let number = group.number_of(dta.name());
            let is_new = !numbers.contains(&number);
            numbers.push(number);
            is_new
        });
        Ok(answers)
    }
}
