//! Carries each round's messages between the members, and checks them on the way.

use std::time::Duration;

use base::error::{ErrorContext, conflict, error_chain, refused};
use base::plural::pluralise;
use base::time::unix_seconds;
use base::{Error, ExitKind, Hash, Hex, Result};
use cli_support::fingerprint;
use cli_support::output::is_json;
use client::{Client, ClientError, Config, DtaSelection};
use futures_util::future::join_all;
use serde_json::json;
use split::{
    DealingMessage, OpeningMessage, ShareReadyMessage, SignedSplitMessage, SplitAnswer, SplitOrder,
    SplitRefusal, SplitRoundRequest, SplitWaitReason,
};
use wire::Problem;
use wire::api::AuthorityIdHex;

use super::SplitArgs;
use super::journal::{SplitFiles, SplitJournal};
use crate::commands::request::json_errors::print_json;
use crate::commands::request::{failure, revoke};

/// How long to wait before asking a member again.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

const RESTART_REMEDY: &str = "the old group is still in service. Either side may be at fault: ask both operators, then start again with `dta \
    request split --restart` and the same options";

pub(super) const RENEW_REMEDY: &str = "run `dta request key` to see which members have their threshold share; if a member has lost its share, renew the \
    shares with `dta request split --restart`";

/// The outcome of asking once, or whom the split waits for, and why.
type RoundAttempt<T> = Result<Result<T, Vec<(String, String)>>>;

/// Makes the function that takes one kind of answer.
macro_rules! only {
    ($kind:ident) => {
        |answer| match answer {
            SplitAnswer::$kind(message) => Some(message),
            _ => None,
        }
    };
}

/// The D-TAs of a configuration.
pub(super) struct ConfiguredMembers {
    pub(super) client: Client,
    names: Vec<(AuthorityIdHex, String)>,
}

impl ConfiguredMembers {
    pub(super) fn connect(config: Config, files: &SplitFiles) -> Result<Self> {
        Ok(Self {
            names: config
                .dtas
                .iter()
                .map(|dta| (dta.authority, dta.name.clone()))
                .collect(),
            client: files.connect(config)?,
        })
    }
}

/// The customer's end of a split.
pub(super) struct SplitCoordinator<'a> {
    args: &'a SplitArgs,
    pub(super) client: Client,
    order: SplitOrder,
    names: Vec<String>,
}

impl<'a> SplitCoordinator<'a> {
    /// `members` must include every member of the order, under any name.
    pub(super) fn new(
        args: &'a SplitArgs,
        order: SplitOrder,
        members: ConfiguredMembers,
    ) -> Result<Self> {
        let name_of = |member: &split::SplitMember| {
            let found = members.names.iter().find(|(id, _)| *id == member.authority);
            found
                .map(|(_, name)| name.clone())
                .ok_or_else(|| conflict(format!("D-TA {} is not configured", member.authority)))
        };

        Ok(Self {
            args,
            names: order.members.iter().map(name_of).collect::<Result<_>>()?,
            order,
            client: members.client,
        })
    }

    /// Runs the rounds until every member has its threshold share, and has signed that it is ready.
    pub(super) async fn distribute_shares(
        &self,
        journal: &mut SplitJournal,
        files: &SplitFiles,
    ) -> Result {
        if journal.dealings.is_empty() {
            (journal.openings, journal.dealings) = self.poll(async || self.deal().await).await?;
            files.save(journal)?;
        }

        let request = SplitRoundRequest {
            openings: journal.openings.clone(),
            dealings: journal.dealings.clone(),
            ..SplitRoundRequest::first_round(self.order.clone())
        };

        // Otherwise a new member, together with one that missed a revocation, would give a permit.
        self.poll(async || self.sync().await).await?;
        journal.readies = self.round(&request, only!(Ready)).await?;

        let transcript = self.map_refusal(
            self.order
                .check_dealings(&journal.openings, &journal.dealings),
        )?;
        self.map_refusal(self.order.check_readies(transcript, &journal.readies))?;
        files.save(journal)
    }

    /// Fetches the openings anew before each request to the dealers, so that nothing is dealt to a member that has been
    /// locked or restarted since it opened.
    async fn deal(
        &self,
    ) -> RoundAttempt<(
        Vec<SignedSplitMessage<OpeningMessage>>,
        Vec<SignedSplitMessage<DealingMessage>>,
    )> {
        let order = &self.order;
        let mut request = SplitRoundRequest::first_round(self.order.clone());
        request.openings = match self
            .ask(self.member_ids(), &request, only!(Opening))
            .await?
        {
            Ok(openings) => openings,
            Err(waiting) => return Ok(Err(waiting)),
        };
        self.map_refusal(order.check_openings(&request.openings))?;

        let dealers = order
            .dealers
            .iter()
            .map(|dealer| dealer.authority)
            .collect();
        let dealings = self.ask(dealers, &request, only!(Dealing)).await?;
        if let Ok(dealings) = &dealings {
            self.map_refusal(order.check_dealings(&request.openings, dealings))?;
        }

        Ok(dealings.map(|dealings| (request.openings, dealings)))
    }

    /// Waits until every member has its threshold share in a backup, and all have the same revocations.
    pub(super) async fn prepare_finish(
        &self,
        readies: &[SignedSplitMessage<ShareReadyMessage>],
    ) -> Result {
        self.round(&self.readies_request(readies)?.0, only!(Kept))
            .await?;
        self.poll(async || self.sync().await).await
    }

    /// The last two rounds.
    pub(super) async fn finish(&self, readies: &[SignedSplitMessage<ShareReadyMessage>]) -> Result {
        let order = &self.order;
        let (request, transcript) = self.readies_request(readies)?;
        // Ask again, because the members' confirmations may have expired during the sync or a question.
        let confirmations = self.round(&request, only!(Kept)).await?;
        self.map_refusal(order.check_backed_up(transcript, &confirmations, unix_seconds()))?;

        self.round(
            &SplitRoundRequest {
                kepts: confirmations,
                ..SplitRoundRequest::first_round(order.clone())
            },
            only!(Finished),
        )
        .await?;

        for (name, ready) in self.names.iter().zip(readies) {
            let infos = self
                .client
                .authorities(DtaSelection::One(name))
                .await
                .unwrap_or_default();
            let keys = infos
                .into_iter()
                .filter_map(|(_, info)| info.customer)
                .flat_map(|customer| customer.keys);
            for other in keys.filter(|key| key.key != ready.says.key) {
                self.args.print_progress(&format!("{name} also serves {}; if nothing uses that key, its operator should retire it", other.key));
            }
        }
        Ok(())
    }

    /// The request that shows these readies to the members, and the transcript that they agree on.
    fn readies_request(
        &self,
        readies: &[SignedSplitMessage<ShareReadyMessage>],
    ) -> Result<(SplitRoundRequest, Hash)> {
        let transcript = readies
            .first()
            .map_or(Hex([0; 32]), |ready| ready.says.transcript);
        self.map_refusal(self.order.check_readies(transcript, readies))?;

        let readies = readies.to_vec();
        Ok((
            SplitRoundRequest {
                readies,
                ..SplitRoundRequest::first_round(self.order.clone())
            },
            transcript,
        ))
    }

    async fn sync(&self) -> RoundAttempt<()> {
        let synced = match revoke::sync(&self.client, self.args.force, |_| Ok(())).await {
            Err(error) if is_transient(&error) => {
                return Ok(Err(vec![("the sync".to_owned(), error_chain(&error))]));
            }
            synced => synced.context("the revocations could not be synced")?,
        };

        for (dta, synced) in synced {
            if synced.added > 0 {
                self.args.print_progress(&format!(
                    "{dta} got {} from the others",
                    pluralise(synced.added, "revocation")
                ));
            }
            if synced.unnamed > 0 {
                let what = format!(
                    "D-TA {dta} cannot list the identities for {}, which may therefore be missing at the other D-TAs",
                    pluralise(synced.unnamed, "revocation")
                );
                return Err(conflict(what).remedy_is(
                    "the D-TA was restored from a backup: revoke those devices again from your own records, then run this again",
                ));
            }
        }
        Ok(Ok(()))
    }

    fn member_ids(&self) -> Vec<AuthorityIdHex> {
        self.order
            .members
            .iter()
            .map(|member| member.authority)
            .collect()
    }

    fn name_of(&self, authority: AuthorityIdHex) -> &str {
        let at = self
            .order
            .members
            .iter()
            .position(|member| member.authority == authority);
        at.map_or("", |at| &self.names[at])
    }

    /// Asks all members until each gives an answer that `pick` takes.
    async fn round<T>(
        &self,
        request: &SplitRoundRequest,
        pick: fn(SplitAnswer) -> Option<T>,
    ) -> Result<Vec<T>> {
        self.poll(async || self.ask(self.member_ids(), request, pick).await)
            .await
    }

    /// Repeats an attempt, and says what it waits for whenever that changes.
    async fn poll<T>(&self, attempt: impl AsyncFn() -> RoundAttempt<T>) -> Result<T> {
        let mut reported = Vec::new();
        loop {
            let waiting = match attempt().await? {
                Ok(outcome) => return Ok(outcome),
                Err(waiting) => waiting,
            };

            for (name, what) in waiting.iter().filter(|one| !reported.contains(*one)) {
                self.args
                    .print_progress(&format!("waiting for {name}: {what}"));
            }
            if self.args.no_wait {
                return self.stop_waiting(&waiting);
            }

            reported = waiting;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks each of these members once.
    async fn ask<T>(
        &self,
        members: Vec<AuthorityIdHex>,
        request: &SplitRoundRequest,
        pick: fn(SplitAnswer) -> Option<T>,
    ) -> RoundAttempt<Vec<T>> {
        let body = base::json::canonical(request);
        let names: Vec<_> = members
            .into_iter()
            .map(|member| self.name_of(member))
            .collect();
        let replies = join_all(
            names
                .iter()
                .map(|name| self.client.split_round(name, body.clone())),
        )
        .await;

        let mut answers = Vec::new();
        let mut waiting = Vec::new();
        for (name, reply) in names.into_iter().zip(replies) {
            let unexpected_answer = || {
                refused(format!(
                    "the check `answer` failed for D-TA {name}: its reply does not belong to this round"
                ))
            };
            match reply
                .map(|body| serde_json::from_slice(&body))
                .map_err(|error| self.failure(error))
            {
                Ok(Ok(SplitAnswer::Waiting(awaited))) => {
                    waiting.push((name.to_owned(), describe_awaited(awaited).to_owned()))
                }
                Ok(answer) => {
                    answers.push(answer.ok().and_then(pick).ok_or_else(unexpected_answer)?)
                }
                Err(error) if is_transient(&error) => {
                    waiting.push((name.to_owned(), error_chain(&error)))
                }
                Err(error) => return Err(error),
            }
        }

        Ok(if waiting.is_empty() {
            Ok(answers)
        } else {
            Err(waiting)
        })
    }

    fn failure(&self, error: ClientError) -> Error {
        match error
            .problem()
            .filter(|problem| problem.extension("check").is_some())
        {
            Some(problem) => {
                let mut refusal = self.refusal(&format!("{error} refuses: {}", problem.detail()));
                if let Some(remedy) = other_dealers_remedy(problem, &self.order, &self.names) {
                    refusal = refusal.remedy_is(remedy);
                }
                failure::FailureDetails::from_call(&error).attach(refusal)
            }
            None => failure::client(error),
        }
    }

    fn refusal(&self, text: &str) -> Error {
        refused(with_member_names(text, &self.order, &self.names)).remedy_is(if self.args.finish {
            RENEW_REMEDY
        } else {
            RESTART_REMEDY
        })
    }

    fn stop_waiting<T>(&self, waiting: &[(String, String)]) -> Result<T> {
        if is_json() {
            let hash = self.order.hash();
            let waiting: Vec<_> = waiting
                .iter()
                .map(|(dta, what)| json!({ "dta": dta, "for": what }))
                .collect();
            print_json(
                &json!({ "split": hash, "words": fingerprint::from_hash(&hash.0), "state": "waiting", "waiting": waiting }),
            )?;
        }

        let names: Vec<_> = waiting.iter().map(|(name, _)| name.as_str()).collect();
        let error = conflict(format!("the split is waiting for {}", names.join(", ")));
        Err(failure::mark_retryable(
            error.remedy_is("run the same command again later"),
        ))
    }

    fn map_refusal<T>(&self, outcome: Result<T, SplitRefusal>) -> Result<T> {
        outcome.map_err(|refusal| self.refusal(&refusal.to_string()))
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
        SplitWaitReason::Backup => "its operator must create a backup",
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
