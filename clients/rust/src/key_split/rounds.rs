//! Carries each round's messages between the members, and checks them on the way.

use base::error::{conflict, error_chain, refused};
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use futures_util::future::join_all;
use split::{
    DealingMessage, OpeningMessage, ShareReadyMessage, SignedSplitMessage, SplitAnswer, SplitOrder,
    SplitRefusal, SplitRoundRequest, SplitWaitReason,
};
use wire::Problem;
use wire::api::AuthorityIdHex;

use crate::failure::{RewordedCallError, ensure_synced, from_client_error};
use crate::{Client, ClientError, DtaSelection};

const RESTART_REMEDY: &str = "the old group is still in service. Either side may be at fault: ask both operators, then start again with `dta \
    request split --restart` and the same options";

/// The outcome of trying a step once.
pub type SplitAttempt<T> = Result<T, SplitInterruption>;

/// Why a step was not completed.
#[derive(Debug)]
pub enum SplitInterruption {
    /// The same step may succeed later.
    Waiting(Vec<SplitWait>),
    Failed(Error),
}

impl From<Error> for SplitInterruption {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// Whom a split waits for, and why.
#[derive(Debug, PartialEq, Eq)]
pub struct SplitWait {
    /// A member's name, or "the sync".
    pub name: String,
    pub reason: String,
}

/// Proof that the members had the same revocations after a sync.
#[derive(Debug)]
#[non_exhaustive]
pub struct SyncedRevocations {
    /// The members that lacked some, each with their number.
    pub added: Vec<(String, usize)>,
}

/// Makes the function that takes one kind of answer.
macro_rules! only {
    ($kind:ident) => {
        |answer| match answer {
            split::SplitAnswer::$kind(message) => Some(message),
            _ => None,
        }
    };
}
pub(super) use only;

/// The customer's end of a split.
#[derive(Debug)]
pub struct SplitCoordinator {
    pub(super) client: Client,
    pub(super) order: SplitOrder,
    /// The name of each of the order's members.
    pub(super) names: Vec<String>,
    /// What to do if a check fails.
    pub(super) remedy: &'static str,
}

impl SplitCoordinator {
    /// `client` must know every member of the order, under any name.
    pub fn new(client: Client, order: SplitOrder) -> Result<Self> {
        let dtas = client
            .select(DtaSelection::All)
            .map_err(from_client_error)?;
        let mut names = Vec::new();
        for member in &order.members {
            let dta = dtas
                .iter()
                .find(|dta| dta.authority_id() == member.authority)
                .ok_or_else(|| conflict(format!("D-TA {} is not configured", member.authority)))?;
            names.push(dta.name().to_owned());
        }

        Ok(Self {
            client,
            order,
            names,
            remedy: RESTART_REMEDY,
        })
    }

    /// Collects the members' openings and the dealers' dealings. Each attempt fetches the openings anew, so that nothing
    /// is dealt to a member that has been locked or restarted since it opened.
    pub async fn deal(
        &self,
    ) -> SplitAttempt<(
        Vec<SignedSplitMessage<OpeningMessage>>,
        Vec<SignedSplitMessage<DealingMessage>>,
    )> {
        let mut request = SplitRoundRequest::first_round(self.order.clone());
        request.openings = self.ask_all(&request, only!(Opening)).await?;
        self.map_refusal(self.order.check_openings(&request.openings))?;

        let dealers = Vec::from_iter(
            self.order
                .dealers
                .iter()
                .map(|dealer| self.name_of(dealer.authority)),
        );
        let dealings = self.ask(&dealers, &request, only!(Dealing)).await?;
        self.map_refusal(self.order.check_dealings(&request.openings, &dealings))?;

        Ok((request.openings, dealings))
    }

    /// Gives each member the revocations that any other lists, at most `limit` in all.
    pub async fn sync_revocations(&self, limit: usize) -> SplitAttempt<SyncedRevocations> {
        let answers = self.client.sync_revocations(limit).await;
        let reports = match answers.map_err(from_client_error).and_then(ensure_synced) {
            Ok(reports) => reports,
            Err(error) if is_transient(&error) => {
                return Err(SplitInterruption::Waiting(vec![SplitWait {
                    name: "the sync".to_owned(),
                    reason: error_chain(&error),
                }]));
            }
            Err(error) => return Err(error.context("the revocations could not be synced").into()),
        };

        let mut added = Vec::new();
        for (dta, report) in reports {
            if report.unnamed > 0 {
                let what = format!(
                    "D-TA {dta} cannot list the identities for {}, which may therefore be missing at the other D-TAs",
                    pluralise(report.unnamed, "revocation")
                );
                let remedy = "the D-TA was restored from a backup: revoke those devices again from your own records, then run this again";
                return Err(conflict(what).remedy_is(remedy).into());
            }
            if report.added > 0 {
                added.push((dta, report.added));
            }
        }
        Ok(SyncedRevocations { added })
    }

    /// Gives every member its threshold share, and returns the signed statements that they are ready.
    ///
    /// Without the sync, a new member and one that missed a revocation would together issue a permit.
    pub async fn deliver(
        &self,
        openings: &[SignedSplitMessage<OpeningMessage>],
        dealings: &[SignedSplitMessage<DealingMessage>],
        _: &SyncedRevocations,
    ) -> SplitAttempt<Vec<SignedSplitMessage<ShareReadyMessage>>> {
        let request = SplitRoundRequest {
            openings: openings.to_vec(),
            dealings: dealings.to_vec(),
            ..SplitRoundRequest::first_round(self.order.clone())
        };
        let readies = self.ask_all(&request, only!(Ready)).await?;

        let transcript = self.map_refusal(self.order.check_dealings(openings, dealings))?;
        self.map_refusal(self.order.check_readies(transcript, &readies))?;
        Ok(readies)
    }

    fn name_of(&self, authority: AuthorityIdHex) -> &str {
        let at = self
            .order
            .members
            .iter()
            .position(|member| member.authority == authority);
        at.map_or("", |at| &self.names[at])
    }

    pub(super) async fn ask_all<T>(
        &self,
        request: &SplitRoundRequest,
        pick: fn(SplitAnswer) -> Option<T>,
    ) -> SplitAttempt<Vec<T>> {
        let names = Vec::from_iter(self.names.iter().map(String::as_str));
        self.ask(&names, request, pick).await
    }

    /// Asks each of these members once, for an answer that `pick` takes.
    async fn ask<T>(
        &self,
        names: &[&str],
        request: &SplitRoundRequest,
        pick: fn(SplitAnswer) -> Option<T>,
    ) -> SplitAttempt<Vec<T>> {
        let body = base::json::canonical(request);
        let replies = join_all(
            names
                .iter()
                .map(|name| self.client.split_round(name, body.clone())),
        )
        .await;

        let mut answers = Vec::new();
        let mut waiting = Vec::new();
        for (&name, reply) in names.iter().zip(replies) {
            let reply = reply.map_err(|error| self.failure(error));
            let reason = match reply.map(|body| serde_json::from_slice(&body).ok()) {
                Ok(Some(SplitAnswer::Waiting(awaited))) => describe_awaited(awaited).to_owned(),
                Ok(answer) => {
                    answers.push(answer.and_then(pick).ok_or_else(|| {
                        refused(format!(
                            "the check `answer` failed for D-TA {name}: its reply does not belong to this round"
                        ))
                    })?);
                    continue;
                }
                Err(error) if is_transient(&error) => error_chain(&error),
                Err(error) => return Err(error.into()),
            };
            waiting.push(SplitWait {
                name: name.to_owned(),
                reason,
            });
        }

        if waiting.is_empty() {
            Ok(answers)
        } else {
            Err(SplitInterruption::Waiting(waiting))
        }
    }

    fn failure(&self, call: ClientError) -> Error {
        let Some(problem) = call
            .problem()
            .filter(|problem| problem.extension("check").is_some())
        else {
            return from_client_error(call);
        };

        let message = format!("{call} refuses: {}", problem.detail());
        let message = with_member_names(&message, &self.order, &self.names);
        let remedy = other_dealers_remedy(problem, &self.order, &self.names);
        refused(RewordedCallError { message, call })
            .remedy_is(remedy.as_deref().unwrap_or(self.remedy))
    }

    pub(super) fn map_refusal<T>(&self, outcome: Result<T, SplitRefusal>) -> Result<T> {
        outcome.map_err(|refusal| {
            refused(with_member_names(
                &refusal.to_string(),
                &self.order,
                &self.names,
            ))
            .remedy_is(self.remedy)
        })
    }
}

/// Whether the error may go away by itself, as when a member is down.
fn is_transient(error: &Error) -> bool {
    !matches!(
        error.exit(),
        ExitKind::Refused | ExitKind::Usage | ExitKind::Conflict
    )
}

fn describe_awaited(awaited: SplitWaitReason) -> &'static str {
    match awaited {
        SplitWaitReason::Operator => "its operator must run `dta customer join`",
        SplitWaitReason::Holders => "its holders must sign",
        SplitWaitReason::Backup => "its operator must create a backup, and copy it off-site",
    }
}

/// The remedy for the refusal `party-consent`, which names the machine that must deal for its party.
fn other_dealers_remedy(problem: &Problem, order: &SplitOrder, names: &[String]) -> Option<String> {
    if problem.extension("check")?.as_str() != Some("party-consent") {
        return None;
    }
    let named = problem.extension("member")?.as_str()?;
    let required = order
        .members
        .iter()
        .find(|member| member.authority.to_string() == named)?;

    let mut flags = String::new();
    for (member, name) in order.members.iter().zip(names) {
        let deals = match member.number == required.number {
            true => member.authority == required.authority,
            false => order.dealer(member.authority).is_some(),
        };
        if deals {
            flags += &format!(" --dealer {name}");
        }
    }
    Some(format!(
        "the old group is still in service. Start again with `dta request split --restart{flags}` and your options \
         other than --dealer"
    ))
}

/// Puts the members' names in place of their authority ids.
pub(super) fn with_member_names(text: &str, order: &SplitOrder, names: &[String]) -> String {
    let members = order.members.iter().zip(names);
    members.fold(text.to_owned(), |text, (member, name)| {
        text.replace(&member.authority.to_string(), name)
    })
}
