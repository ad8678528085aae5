//! `dta request split --finish`: finds the split whose threshold shares the configuration pins, and has its old keys
//! wiped.

use base::error::{conflict, refused};
use base::time::unix_seconds;
use base::{Result, json};
use cli_support::confirmation::{Question, confirm};
use cli_support::terminal_io;
use client::{Client, Config};
use futures_util::future::join_all;
use quorum::Timestamp;
use serde::Serialize;
use split::{
    ShareReadyMessage, SignedSplitMessage, SplitAnswer, SplitOrder, SplitRecallReply,
    SplitRecallRequest, SupersededKey,
};
use wire::ProblemType;

use super::SplitArgs;
use super::journal::{SplitFiles, SplitJournal};
use super::rounds::{ConfiguredMembers, RENEW_REMEDY, SplitCoordinator};
use crate::commands::request::failure;

/// A server that fetches only permits may ask just once a day.
const IN_USE_SECONDS: u64 = 86_400;

const MANUAL_FINISH_REMEDY: &str = "restore customer.toml.split, or renew the threshold shares with `dta request split --restart` and finish that \
    split. Each operator can also wipe the old keys with `dta customer retire NAME KEY --force`";

/// A split that has given every member its threshold share, and whose old keys are still to be wiped.
pub(super) struct UnfinishedSplit {
    pub(super) order: SplitOrder,
    readies: Vec<SignedSplitMessage<ShareReadyMessage>>,
    members: ConfiguredMembers,
}

/// A key that the finish wipes at one member.
#[derive(Serialize)]
pub(super) struct WipedKey {
    dta: String,
    #[serde(flatten)]
    old: SupersededKey,
}

impl UnfinishedSplit {
    /// Takes the split from the journal. If that is lost, or older than the configuration, the members recall it.
    pub(super) async fn load(
        journal: Option<&mut SplitJournal>,
        config: Config,
        files: &SplitFiles,
    ) -> Result<Self> {
        let is_group = config.together.group().is_some();
        let journal = journal.map(|journal| (journal.check_pinned_in(&config), journal));
        let members = ConfiguredMembers::connect(config, files)?;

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
                    "the configuration has no [group], so no key split has delivered threshold shares to all members yet",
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
    pub(super) async fn run(self, args: &SplitArgs) -> Result<Vec<WipedKey>> {
        let coordinator = SplitCoordinator::new(args, self.order, self.members)?;
        coordinator.prepare_finish(&self.readies).await?;

        let mut wiped = Vec::new();
        for (dta, recalled) in recall(&coordinator.client).await {
            match recalled {
                Ok(recalled) => wiped.extend(recalled.wipes.iter().map(|old| WipedKey {
                    dta: dta.to_owned(),
                    old: *old,
                })),
                Err(_) => args.print_progress(&format!(
                    "{dta} does not report when its old keys were last used"
                )),
            }
        }

        for one in &wiped {
            args.print_progress(&one.describe());
        }
        if wiped.iter().any(WipedKey::is_in_use) {
            confirm_wipe(&wiped, args.yes)?;
        }

        coordinator.finish(&self.readies).await?;
        Ok(wiped)
    }
}

impl WipedKey {
    fn describe(&self) -> String {
        let dta = &self.dta;
        let key = self.old.key;
        match self.old.last_asked.and_then(Timestamp::from_unix_seconds) {
            Some(time) => format!("{dta}: the old key {key} was last used at {time}"),
            None => format!("{dta}: the old key {key} was not used in the last 32 days"),
        }
    }

    fn is_in_use(&self) -> bool {
        self.old
            .last_asked
            .is_some_and(|time| unix_seconds().saturating_sub(time) < IN_USE_SECONDS)
    }
}

fn confirm_wipe(wiped: &[WipedKey], is_given: bool) -> Result {
    let warning = "an old key was used recently, so some of your servers may still have the old configuration. Such a server \
        stops working once the key split is finished";
    terminal_io::print_diagnostic("warning: ", warning);
    if !is_given {
        // The lines above are on standard output, which may be a file.
        let keys = wiped
            .iter()
            .map(|one| format!("{} at {}", one.old.key, one.dta));
        let keys = Vec::from_iter(keys).join(", ");
        terminal_io::print_diagnostic(
            "",
            &format!("Every member wipes its old keys permanently, including {keys}."),
        );
    }

    confirm(
        is_given,
        Question::WipeKeysInUse,
        "nothing was wiped; deploy the new configuration file to all your servers, reload them, and run this again",
    )
}

/// The order and the readies of the split whose threshold shares these members pin. Any one member may supply the
/// order, because each ready names it by its hash.
async fn recall_split(
    client: &Client,
) -> Result<(SplitOrder, Vec<SignedSplitMessage<ShareReadyMessage>>)> {
    let mut orders = Vec::new();
    let mut readies = Vec::new();
    for (_, recalled) in recall(client).await {
        let recalled = recalled.map_err(|error| {
            error.context(
                "the split's journal is missing, and its contents cannot be fetched from a member",
            )
        })?;
        orders.extend(recalled.order);
        readies.push(recalled.ready);
    }

    let order = orders
        .into_iter()
        .find(|order| readies.iter().all(|ready| ready.split == order.hash()));
    let order = order.ok_or_else(|| {
        conflict("the split's journal is missing, and no member has the split proposal")
            .remedy_is(MANUAL_FINISH_REMEDY)
    })?;

    let position = |ready: &SignedSplitMessage<ShareReadyMessage>| {
        order
            .members
            .iter()
            .position(|member| member.authority == ready.authority)
    };
    readies.sort_by_key(position);
    Ok((order, readies))
}

/// Asks each member about its pinned threshold share.
async fn recall(client: &Client) -> Vec<(&str, Result<SplitRecallReply>)> {
    join_all(
        client
            .names()
            .map(async |dta| (dta, recall_at(client, dta).await)),
    )
    .await
}

async fn recall_at(client: &Client, dta: &str) -> Result<SplitRecallReply> {
    let pins = client.pinned(dta).map_err(failure::client)?;
    let (key, pin) = pins.first_key_value().expect("a member pins its part");

    let reply = client
        .split_round(dta, json::canonical(&SplitRecallRequest { recall: *key }))
        .await;
    let reply = reply.map_err(
        |error| match error.problem().map(|problem| problem.kind()) {
            Some(ProblemType::Conflict) => {
                let shown = refused(format!(
                    "D-TA {dta} does not serve its pinned threshold share"
                ));
                failure::FailureDetails::from_call(&error).attach(shown.remedy_is(RENEW_REMEDY))
            }
            _ => failure::client(error),
        },
    )?;

    match serde_json::from_slice(&reply) {
        Ok(SplitAnswer::Recalled(recalled))
            if *recalled.ready.says.commitment.as_bytes() == pin.commitment.to_compressed() =>
        {
            Ok(*recalled)
        }
        _ => Err(refused(format!(
            "the check `answer` failed for D-TA {dta}: its reply does not refer to its pinned threshold share"
        ))
        .remedy_is(RENEW_REMEDY)),
    }
}
