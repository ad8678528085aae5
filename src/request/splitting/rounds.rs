//! Carries each round's messages between the members, and checks them on the way.

use std::time::Duration;

use base::error::{Context, causes, conflict, refused};
use base::time::unix_seconds;
use base::{Error, Exit, Result};
use ceremony::terminal::print_json;
use ceremony::words;
use client::{Client, ClientError, Config};
use futures_util::future::join_all;
use serde_json::json;
use split::{Answer, Awaited, Order, Refusal, Request};
use wire::api::AuthorityIdHex;

use super::SplitArgs;
use super::journal::{Files, Journal};
use crate::request::{failure, revoke};

/// How long to wait before asking a member again.
const PAUSE: Duration = Duration::from_secs(1);

const BEGIN_ANEW: &str = "the old group still serves. Either side may be at fault: ask both operators, then begin \
    anew with `dta request split --restart` and the same options";

/// The customer's end of a split.
pub(super) struct Carrier<'a> {
    args: &'a SplitArgs,
    client: Client,
    order: Order,
    names: Vec<String>,
}

impl<'a> Carrier<'a> {
    /// `config` has the members, under any names.
    pub(super) fn new(args: &'a SplitArgs, journal: &Journal, config: Config) -> Result<Self> {
        let name_of = |member: &split::Member| {
            let dta = config
                .dtas
                .iter()
                .find(|dta| dta.authority == member.authority);
            dta.map(|dta| dta.name.clone())
                .ok_or_else(|| conflict(format!("D-TA {} is not configured", member.authority)))
        };
        Ok(Self {
            args,
            order: journal.order.clone(),
            names: journal
                .order
                .members
                .iter()
                .map(name_of)
                .collect::<Result<_>>()?,
            client: Client::new(config).map_err(failure::client)?,
        })
    }

    /// The rounds up to the readies.
    pub(super) async fn make_parts(&self, journal: &mut Journal, files: &Files) -> Result {
        let (order, mut request) = (&self.order, Request::of(self.order.clone()));
        if journal.openings.is_empty() {
            let pick = |answer| {
                if let Answer::Opening(opening) = answer {
                    Some(opening)
                } else {
                    None
                }
            };
            journal.openings = self.round(self.everyone(), &request, pick).await?;
            self.checked(order.check_openings(&journal.openings))?;
            files.save(journal)?;
        }
        request.openings = journal.openings.clone();
        if journal.dealings.is_empty() {
            let dealers = order
                .dealers
                .iter()
                .map(|dealer| dealer.authority)
                .collect();
            let pick = |answer| {
                if let Answer::Dealing(dealing) = answer {
                    Some(dealing)
                } else {
                    None
                }
            };
            journal.dealings = self.round(dealers, &request, pick).await?;
            self.checked(order.check_dealings(&journal.openings, &journal.dealings))?;
            files.save(journal)?;
        }
        request.dealings = journal.dealings.clone();
        // Otherwise a new member, together with one that missed a revocation, would give a permit.
        self.sync().await?;
        let pick = |answer| {
            if let Answer::Ready(ready) = answer {
                Some(ready)
            } else {
                None
            }
        };
        journal.readies = self.round(self.everyone(), &request, pick).await?;
        self.transcript(journal)?;
        files.save(journal)
    }

    /// The last two rounds.
    pub(super) async fn finish(&self, journal: &Journal) -> Result {
        let (order, transcript) = (&self.order, self.transcript(journal)?);
        let request = Request {
            readies: journal.readies.clone(),
            ..Request::of(order.clone())
        };
        let pick = |answer| {
            if let Answer::Kept(kept) = answer {
                Some(kept)
            } else {
                None
            }
        };
        self.round(self.everyone(), &request, pick).await?;
        self.sync().await?;
        // The wait for the last backup may have taken longer than the others' word counts.
        let kepts = self.round(self.everyone(), &request, pick).await?;
        self.checked(order.check_kepts(transcript, &kepts, unix_seconds()))?;
        let request = Request {
            kepts,
            ..Request::of(order.clone())
        };
        let pick = |answer| (answer == Answer::Finished(order.hash())).then_some(());
        self.round(self.everyone(), &request, pick).await.map(drop)
    }

    /// Checks all messages up to the readies.
    fn transcript(&self, journal: &Journal) -> Result<base::Hash> {
        let transcript = self.checked(
            self.order
                .check_dealings(&journal.openings, &journal.dealings),
        )?;
        self.checked(self.order.check_readies(transcript, &journal.readies))?;
        Ok(transcript)
    }

    async fn sync(&self) -> Result {
        let synced = revoke::sync(&self.client, self.args.force, |_| Ok(())).await;
        for (dta, synced) in synced.context("the revocations could not be synced")? {
            if synced.added > 0 {
                self.args.say(&format!(
                    "{dta} got {} revocations from the others",
                    synced.added
                ));
            }
            if synced.unnamed > 0 {
                let what = format!(
                    "D-TA {dta} has {} revocations without identities, which the others may lack",
                    synced.unnamed
                );
                return Err(conflict(what).remedy_is(
                    "it was restored from a backup: revoke those devices again from your own records, then run this again",
                ));
            }
        }
        Ok(())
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

    /// Asks these members until each has given an answer that `pick` takes.
    async fn round<T>(
        &self,
        members: Vec<AuthorityIdHex>,
        request: &Request,
        pick: impl Fn(Answer) -> Option<T>,
    ) -> Result<Vec<T>> {
        let body = base::json::canonical(request);
        let mut answers: Vec<_> = members
            .into_iter()
            .map(|member| (self.name_of(member), None))
            .collect();
        let mut told = Vec::new();
        loop {
            let open: Vec<_> = answers
                .iter_mut()
                .filter(|(_, answer)| answer.is_none())
                .collect();
            let replies = join_all(
                open.iter()
                    .map(|(name, _)| self.client.split_round(name, body.clone())),
            )
            .await;
            let mut waiting = Vec::new();
            for ((name, answer), reply) in open.into_iter().zip(replies) {
                let nonsense = || {
                    refused(format!(
                        "the check `answer` failed for D-TA {name}: it is not what this round asks for"
                    ))
                };
                match reply.map(|body| serde_json::from_slice(&body)) {
                    Ok(Ok(Answer::Waiting(awaited))) => {
                        waiting.push((*name, awaits(awaited).to_owned()))
                    }
                    Ok(Ok(other)) => *answer = Some(pick(other).ok_or_else(nonsense)?),
                    Ok(Err(_)) => return Err(nonsense()),
                    Err(error) => waiting.push((*name, self.if_it_may_pass(error)?)),
                }
            }
            if waiting.is_empty() {
                return Ok(answers
                    .into_iter()
                    .filter_map(|(_, answer)| answer)
                    .collect());
            }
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

    /// The reason to wait, for a member that is away. Any other failure ends the command.
    fn if_it_may_pass(&self, error: ClientError) -> Result<String> {
        if let Some(problem) = error
            .problem()
            .filter(|problem| problem.extension("check").is_some())
        {
            let said = named(problem.detail(), &self.order, &self.names);
            return Err(refused(format!("{error} refuses: {said}")).remedy_is(BEGIN_ANEW));
        }
        let error = failure::client(error);
        match error.exit() {
            Exit::Refused | Exit::Usage => Err(error),
            _ => Ok(causes(&error)),
        }
    }

    fn stop_waiting<T>(&self, waiting: &[(&str, String)]) -> Result<T> {
        if self.args.json {
            let hash = self.order.hash();
            let waiting: Vec<_> = waiting
                .iter()
                .map(|(dta, what)| json!({ "dta": dta, "for": what }))
                .collect();
            print_json(
                &json!({ "split": hash, "words": words::of_hash(&hash.0), "state": "waiting", "waiting": waiting }),
            )?;
        }
        let names: Vec<_> = waiting.iter().map(|(name, _)| *name).collect();
        Err(
            conflict(format!("the split is waiting for {}", names.join(", ")))
                .remedy_is("run the same command again later"),
        )
    }

    fn checked<T>(&self, outcome: Result<T, Refusal>) -> Result<T, Error> {
        outcome.map_err(|refusal| {
            refused(named(&refusal.to_string(), &self.order, &self.names)).remedy_is(BEGIN_ANEW)
        })
    }
}

fn awaits(awaited: Awaited) -> &'static str {
    match awaited {
        Awaited::Operator => "its operator must run `dta customer join`",
        Awaited::Holders => "its holders must sign",
        Awaited::Backup => "its operator must run `dta backup`",
    }
}

/// Puts the members' names in place of their authority ids.
pub(super) fn named(text: &str, order: &Order, names: &[String]) -> String {
    let members = order.members.iter().zip(names);
    members.fold(text.to_owned(), |text, (member, name)| {
        text.replace(&member.authority.to_string(), name)
    })
}
