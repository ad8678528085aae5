//! `dta request split --finish`: finds the split whose threshold shares the configuration pins, and has its old keys
//! wiped.

use base::error::{conflict, refused};
use base::time::unix_seconds;
use base::{Result, json};
use cli_support::consent::is_watched;
use cli_support::console;
use client::{Client, Config};
use futures_util::future::join_all;
use quorum::Timestamp;
use serde::Serialize;
use split::{Answer, OldKey, Order, Ready, Recall, Recalled, Signed};
use wire::ProblemType;

use super::SplitArgs;
use super::journal::{Files, Journal};
use super::rounds::{Carrier, Members, RENEW};
use crate::commands::request::failure;

/// A server that fetches only permits may ask just once a day.
const IN_USE_SECONDS: u64 = 86_400;

const BY_HAND: &str = "put customer.toml.split back, or renew the parts with `dta request split --restart` and finish \
    that. Each operator can also wipe the old keys with `dta customer retire NAME KEY --force`";

/// A split that has given every member its threshold share, and whose old keys are still to be wiped.
pub(super) struct Finish {
    pub(super) order: Order,
    readies: Vec<Signed<Ready>>,
    members: Members,
}

/// A key that the finish wipes at one member.
#[derive(Serialize)]
pub(super) struct Wiped {
    dta: String,
    #[serde(flatten)]
    old: OldKey,
}

impl Finish {
    /// Takes the split from the journal. If that is lost, or older than the configuration, the members recall it.
    pub(super) async fn of(
        journal: Option<&mut Journal>,
        config: Config,
        files: &Files,
    ) -> Result<Self> {
        let is_group = config.together.group().is_some();
        let journal = journal.map(|journal| (journal.check_pinned_in(&config), journal));
        let members = Members::of(config, files)?;

        let (order, readies) = match journal {
            Some((Ok(()), journal)) => (journal.order.clone(), journal.readies.clone()),
            Some((Err(mismatch), _)) if !is_group => return Err(mismatch),
            Some((Err(mismatch), journal)) => {
                let recalled = recall_split(&members.client).await.ok();
                recalled
                    .filter(|(order, _)| order.created > journal.order.created)
                    .ok_or(mismatch)?
            }
            None if is_group => recall_split(&members.client).await?,
            None => {
                return Err(conflict(
                    "no split has given all members their parts: the configuration has no [group]",
                )
                .remedy_is(
                    "run `dta request split` first, or pass --config with the file that it wrote",
                ));
            }
        };

        Ok(Self {
            order,
            readies,
            members,
        })
    }

    /// Finishes the split. Returns the keys that were wiped, as far as their members name them.
    pub(super) async fn carry_out(self, args: &SplitArgs) -> Result<Vec<Wiped>> {
        let carrier = Carrier::new(args, self.order, self.members)?;
        carrier.prepare_finish(&self.readies).await?;

        let mut wiped = Vec::new();
        for (dta, recalled) in recall(&carrier.client).await {
            match recalled {
                Ok(recalled) => wiped.extend(recalled.wipes.iter().map(|old| Wiped {
                    dta: dta.to_owned(),
                    old: *old,
                })),
                Err(_) => args.say(&format!(
                    "{dta} does not say when its old keys were last asked for"
                )),
            }
        }

        for one in &wiped {
            args.say(&one.describe());
        }
        if wiped.iter().any(Wiped::is_in_use) {
            agree_to_wipe(&wiped)?;
        }

        carrier.finish(&self.readies).await?;
        Ok(wiped)
    }
}

impl Wiped {
    fn describe(&self) -> String {
        let dta = &self.dta;
        let key = self.old.key;
        match self.old.last_asked.and_then(Timestamp::from_unix_seconds) {
            Some(time) => format!("{dta}: the old key {key} was last asked for at {time}"),
            None => format!("{dta}: the old key {key} was not asked for in the last 32 days"),
        }
    }

    fn is_in_use(&self) -> bool {
        self.old
            .last_asked
            .is_some_and(|time| unix_seconds().saturating_sub(time) < IN_USE_SECONDS)
    }
}

fn agree_to_wipe(wiped: &[Wiped]) -> Result {
    let warning = "an old key is still in use, unless all your servers have got the new file since then; one with the old \
        file stops working at the finish";
    console::print_complaint("warning: ", warning);
    if is_watched() {
        // The lines above are on standard output, which may be a file.
        let keys = wiped
            .iter()
            .map(|one| format!("{} at {}", one.old.key, one.dta));
        let keys = Vec::from_iter(keys).join(", ");
        console::print_complaint(
            "",
            &format!("Every member wipes its old keys for good, among them {keys}."),
        );
    }

    match !is_watched() || console::ask_yes("Wipe the old keys?")? {
        true => Ok(()),
        false => Err(conflict("the split is not finished, and nothing was wiped")
            .remedy_is("give the new file to all your servers, reload them, and run this again")),
    }
}

/// The order and the readies of the split whose threshold shares these members pin. Any one member may supply the
/// order, because each ready names it by its hash.
async fn recall_split(client: &Client) -> Result<(Order, Vec<Signed<Ready>>)> {
    let mut orders = Vec::new();
    let mut readies = Vec::new();
    for (_, recalled) in recall(client).await {
        let recalled = recalled.map_err(|error| {
            error.context("the split's journal is missing, and a member cannot stand in for it")
        })?;
        orders.extend(recalled.order);
        readies.push(recalled.ready);
    }

    let order = orders
        .into_iter()
        .find(|order| readies.iter().all(|ready| ready.split == order.hash()));
    let order = order.ok_or_else(|| {
        conflict("the split's journal is missing, and no member has its order").remedy_is(BY_HAND)
    })?;

    let place = |ready: &Signed<Ready>| {
        order
            .members
            .iter()
            .position(|member| member.authority == ready.authority)
    };
    readies.sort_by_key(place);
    Ok((order, readies))
}

/// Asks each member about its pinned threshold share.
async fn recall(client: &Client) -> Vec<(&str, Result<Recalled>)> {
    join_all(
        client
            .names()
            .map(async |dta| (dta, recall_at(client, dta).await)),
    )
    .await
}

async fn recall_at(client: &Client, dta: &str) -> Result<Recalled> {
    let pins = client.pinned(dta).map_err(failure::client)?;
    let (key, pin) = pins.first_key_value().expect("a member pins its part");

    let reply = client
        .split_round(dta, json::canonical(&Recall { recall: *key }))
        .await;
    let reply = reply.map_err(
        |error| match error.problem().map(|problem| problem.kind()) {
            // An earlier release knows only the rounds.
            Some(ProblemType::Malformed) => {
                let shown = conflict(format!("D-TA {dta} is of an earlier release"));
                failure::Facts::of_call(&error).attach(shown.remedy_is(BY_HAND))
            }
            Some(ProblemType::Conflict) => {
                let shown = refused(format!("D-TA {dta} does not serve its pinned part"));
                failure::Facts::of_call(&error).attach(shown.remedy_is(RENEW))
            }
            _ => failure::client(error),
        },
    )?;

    match serde_json::from_slice(&reply) {
        Ok(Answer::Recalled(recalled))
            if *recalled.ready.says.commitment.as_bytes() == pin.commitment.to_compressed() =>
        {
            Ok(*recalled)
        }
        _ => Err(refused(format!(
            "the check `answer` failed for D-TA {dta}: it is not about its pinned part"
        ))
        .remedy_is(RENEW)),
    }
}
