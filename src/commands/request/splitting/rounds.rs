//! Carries each round's messages between the members, and checks them on the way.

use std::time::Duration;

use base::error::{Context, causes, conflict, refused};
use base::time::unix_seconds;
use base::words::counted;
use base::{Error, Exit, Hash, Hex, Result};
use cli_support::output::is_json;
use cli_support::words;
use client::{Client, ClientError, Config, Source};
use futures_util::future::join_all;
use serde_json::json;
use split::{Answer, Awaited, Dealing, Opening, Order, Ready, Refusal, Request, Signed};
use wire::api::AuthorityIdHex;

use super::SplitArgs;
use super::journal::{Files, Journal};
use crate::commands::request::outcome::print_json;
use crate::commands::request::{failure, revoke};

/// How long to wait before asking a member again.
const PAUSE: Duration = Duration::from_secs(2);

const BEGIN_ANEW: &str = "the old group still serves. Either side may be at fault: ask both operators, then begin \
    anew with `dta request split --restart` and the same options";

pub(super) const RENEW: &str = "run `dta request key` to see who serves its part; if a member has lost it, renew the parts \
    with `dta request split --restart`";

/// The outcome of asking once, or whom the split waits for, and why.
type Attempt<T> = Result<Result<T, Vec<(String, String)>>>;

/// Makes the function that takes one kind of answer.
macro_rules! only {
    ($kind:ident) => {
        |answer| match answer {
            Answer::$kind(message) => Some(message),
            _ => None,
        }
    };
}

/// The D-TAs of a configuration.
pub(super) struct Members {
    pub(super) client: Client,
    names: Vec<(AuthorityIdHex, String)>,
}

impl Members {
    pub(super) fn of(config: Config, files: &Files) -> Result<Self> {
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
pub(super) struct Carrier<'a> {
    args: &'a SplitArgs,
    pub(super) client: Client,
    order: Order,
    names: Vec<String>,
}

impl<'a> Carrier<'a> {
    /// `members` must include every member of the order, under any name.
    pub(super) fn new(args: &'a SplitArgs, order: Order, members: Members) -> Result<Self> {
        let name_of = |member: &split::Member| {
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
    pub(super) async fn make_parts(&self, journal: &mut Journal, files: &Files) -> Result {
        if journal.dealings.is_empty() {
            (journal.openings, journal.dealings) = self.until(async || self.deal().await).await?;
            files.save(journal)?;
        }

        let request = Request {
            openings: journal.openings.clone(),
            dealings: journal.dealings.clone(),
            ..Request::of(self.order.clone())
        };

        // Otherwise a new member, together with one that missed a revocation, would give a permit.
        self.until(async || self.sync().await).await?;
        journal.readies = self.round(&request, only!(Ready)).await?;

        let transcript = self.checked(
            self.order
                .check_dealings(&journal.openings, &journal.dealings),
        )?;
        self.checked(self.order.check_readies(transcript, &journal.readies))?;
        files.save(journal)
    }

    /// Fetches the openings anew before each request to the dealers, so that nothing is dealt to a member that has been
    /// locked or restarted since it opened.
    async fn deal(&self) -> Attempt<(Vec<Signed<Opening>>, Vec<Signed<Dealing>>)> {
        let order = &self.order;
        let mut request = Request::of(self.order.clone());
        request.openings = match self.ask(self.everyone(), &request, only!(Opening)).await? {
            Ok(openings) => openings,
            Err(waiting) => return Ok(Err(waiting)),
        };
        self.checked(order.check_openings(&request.openings))?;

        let dealers = order
            .dealers
            .iter()
            .map(|dealer| dealer.authority)
            .collect();
        let dealings = self.ask(dealers, &request, only!(Dealing)).await?;
        if let Ok(dealings) = &dealings {
            self.checked(order.check_dealings(&request.openings, dealings))?;
        }

        Ok(dealings.map(|dealings| (request.openings, dealings)))
    }

    /// Waits until every member has its threshold share in a backup, and all have the same revocations.
    pub(super) async fn prepare_finish(&self, readies: &[Signed<Ready>]) -> Result {
        self.round(&self.showing(readies)?.0, only!(Kept)).await?;
        self.until(async || self.sync().await).await
    }

    /// The last two rounds.
    pub(super) async fn finish(&self, readies: &[Signed<Ready>]) -> Result {
        let order = &self.order;
        let (request, transcript) = self.showing(readies)?;
        // Ask again, because the members' confirmations may have expired during the sync or a question.
        let kepts = self.round(&request, only!(Kept)).await?;
        self.checked(order.check_kepts(transcript, &kepts, unix_seconds()))?;

        self.round(
            &Request {
                kepts,
                ..Request::of(order.clone())
            },
            only!(Finished),
        )
        .await?;

        for (name, ready) in self.names.iter().zip(readies) {
            let infos = self
                .client
                .authorities(Source::One(name))
                .await
                .unwrap_or_default();
            let keys = infos
                .into_iter()
                .filter_map(|(_, info)| info.customer)
                .flat_map(|customer| customer.keys);
            for other in keys.filter(|key| key.key != ready.says.key) {
                self.args.say(&format!("{name} also serves {}; if nothing uses that key, its operator should retire it", other.key));
            }
        }
        Ok(())
    }

    /// The request that shows these readies to the members, and the transcript that they agree on.
    fn showing(&self, readies: &[Signed<Ready>]) -> Result<(Request, Hash)> {
        let transcript = readies
            .first()
            .map_or(Hex([0; 32]), |ready| ready.says.transcript);
        self.checked(self.order.check_readies(transcript, readies))?;

        let readies = readies.to_vec();
        Ok((
            Request {
                readies,
                ..Request::of(self.order.clone())
            },
            transcript,
        ))
    }

    async fn sync(&self) -> Attempt<()> {
        let synced = match revoke::sync(&self.client, self.args.force, |_| Ok(())).await {
            Err(error) if may_pass(&error) => {
                return Ok(Err(vec![("the sync".to_owned(), causes(&error))]));
            }
            synced => synced.context("the revocations could not be synced")?,
        };

        for (dta, synced) in synced {
            if synced.added > 0 {
                self.args.say(&format!(
                    "{dta} got {} from the others",
                    counted(synced.added, "revocation")
                ));
            }
            if synced.unnamed > 0 {
                let what = format!(
                    "D-TA {dta} has {} without identities, which the others may lack",
                    counted(synced.unnamed, "revocation")
                );
                return Err(conflict(what).remedy_is(
                    "it was restored from a backup: revoke those devices again from your own records, then run this again",
                ));
            }
        }
        Ok(Ok(()))
    }

    fn everyone(&self) -> Vec<AuthorityIdHex> {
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
    async fn round<T>(&self, request: &Request, pick: fn(Answer) -> Option<T>) -> Result<Vec<T>> {
        self.until(async || self.ask(self.everyone(), request, pick).await)
            .await
    }

    /// Repeats an attempt, and says what it waits for whenever that changes.
    async fn until<T>(&self, attempt: impl AsyncFn() -> Attempt<T>) -> Result<T> {
        let mut told = Vec::new();
        loop {
            let waiting = match attempt().await? {
                Ok(outcome) => return Ok(outcome),
                Err(waiting) => waiting,
            };

            for (name, what) in waiting.iter().filter(|one| !told.contains(*one)) {
                self.args.say(&format!("waiting for {name}: {what}"));
            }
            if self.args.no_wait {
                return self.stop_waiting(&waiting);
            }

            told = waiting;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Asks each of these members once.
    async fn ask<T>(
        &self,
        members: Vec<AuthorityIdHex>,
        request: &Request,
        pick: fn(Answer) -> Option<T>,
    ) -> Attempt<Vec<T>> {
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
            let nonsense = || {
                refused(format!(
                    "the check `answer` failed for D-TA {name}: it is not what this round asks for"
                ))
            };
            match reply
                .map(|body| serde_json::from_slice(&body))
                .map_err(|error| self.failure(error))
            {
                Ok(Ok(Answer::Waiting(awaited))) => {
                    waiting.push((name.to_owned(), awaits(awaited).to_owned()))
                }
                Ok(answer) => answers.push(answer.ok().and_then(pick).ok_or_else(nonsense)?),
                Err(error) if may_pass(&error) => waiting.push((name.to_owned(), causes(&error))),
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
                let refusal = self.refusal(&format!("{error} refuses: {}", problem.detail()));
                failure::Facts::of_call(&error).attach(refusal)
            }
            None => failure::client(error),
        }
    }

    fn refusal(&self, text: &str) -> Error {
        refused(named(text, &self.order, &self.names)).remedy_is(if self.args.finish {
            RENEW
        } else {
            BEGIN_ANEW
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
                &json!({ "split": hash, "words": words::of_hash(&hash.0), "state": "waiting", "waiting": waiting }),
            )?;
        }

        let names: Vec<_> = waiting.iter().map(|(name, _)| name.as_str()).collect();
        let error = conflict(format!("the split is waiting for {}", names.join(", ")));
        Err(failure::temporary(
            error.remedy_is("run the same command again later"),
        ))
    }

    fn checked<T>(&self, outcome: Result<T, Refusal>) -> Result<T> {
        outcome.map_err(|refusal| self.refusal(&refusal.to_string()))
    }
}

/// Whether the error may go away by itself, as when a member is down.
fn may_pass(error: &Error) -> bool {
    !matches!(error.exit(), Exit::Refused | Exit::Usage | Exit::Conflict)
}

fn awaits(awaited: Awaited) -> &'static str {
    match awaited {
        Awaited::Operator => "its operator must run `dta customer join`",
        Awaited::Holders => "its holders must sign",
        Awaited::Backup => "its operator must make a backup",
    }
}

/// Puts the members' names in place of their authority ids.
pub(super) fn named(text: &str, order: &Order, names: &[String]) -> String {
    let members = order.members.iter().zip(names);
    members.fold(text.to_owned(), |text, (member, name)| {
        text.replace(&member.authority.to_string(), name)
    })
}
