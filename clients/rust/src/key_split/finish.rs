//! Finds the split whose threshold shares the configuration pins, and has its old keys wiped.

use base::error::{conflict, refused};
use base::time::unix_seconds;
use base::{Hex, Result, json};
use futures_util::future::join_all;
use split::{
    ShareBackedUpMessage, ShareReadyMessage, SignedSplitMessage, SplitAnswer, SplitOrder,
    SplitRecallReply, SplitRecallRequest, SplitRoundRequest,
};
use wire::api::KeyVersion;
use wire::{Problem, ProblemType};

use super::rounds::{SplitAttempt, SplitCoordinator, SyncedRevocations, only};
use crate::failure::{RewordedCallError, from_client_error};
use crate::{Client, DtaSelection};

const RENEW_REMEDY: &str = "run `dta request key` to see which members have their threshold share; if a member has lost its share, renew the \
    shares with `dta request split --restart`";

const MANUAL_FINISH_REMEDY: &str = "restore customer.toml.split, or renew the threshold shares with `dta request split --restart` and finish that \
    split. Each operator can also wipe the old keys with `dta customer retire NAME KEY --force`";

/// A split that has given every member its threshold share.
#[derive(Debug)]
pub struct DeliveredSplit {
    pub order: SplitOrder,
    pub readies: Vec<SignedSplitMessage<ShareReadyMessage>>,
}

impl DeliveredSplit {
    /// Refuses a configuration that does not pin this split's threshold shares: its servers would stop at the finish.
    fn check_pinned_by(&self, client: &Client) -> Result {
        let mut pinned = Vec::new();
        for dta in client
            .select(DtaSelection::All)
            .map_err(from_client_error)?
        {
            for (key, pin) in dta.pinned() {
                pinned.push((dta.authority_id(), *key, pin.commitment.to_compressed()));
            }
        }

        let mut shares = self.readies.iter().map(|ready| {
            (
                ready.authority,
                ready.says.key,
                *ready.says.commitment.as_bytes(),
            )
        });
        if pinned.len() == shares.len() && shares.all(|share| pinned.contains(&share)) {
            return Ok(());
        }

        Err(
            conflict("the configuration does not pin the threshold shares of the last split")
                .remedy_is(
                    "restore the configuration file that the key split wrote, or begin a new split from the current file",
                ),
        )
    }
}

/// A delivered split that the configuration pins, and whose old keys are still to be wiped.
#[derive(Debug)]
pub struct UnfinishedSplit {
    coordinator: SplitCoordinator,
    readies: Vec<SignedSplitMessage<ShareReadyMessage>>,
}

impl UnfinishedSplit {
    /// Takes the split that the caller has `saved`. If that is lost, or older than the configuration, the members recall it.
    pub async fn find(client: Client, saved: Option<DeliveredSplit>) -> Result<Self> {
        let is_group = client.group().is_some();
        let DeliveredSplit { order, readies } = match saved {
            Some(saved) => match saved.check_pinned_by(&client) {
                Ok(()) => saved,
                Err(mismatch) if !is_group => return Err(mismatch),
                Err(mismatch) => recall_split(&client)
                    .await
                    .ok()
                    .filter(|recalled| recalled.order.created > saved.order.created)
                    .ok_or(mismatch)?,
            },
            None if is_group => recall_split(&client).await?,
            None => {
                return Err(conflict(
                    "the configuration has no [group], so no key split has delivered threshold shares to all members yet",
                )
                .remedy_is(
                    "run `dta request split` first, or pass --config with the file that it wrote",
                ));
            }
        };

        let coordinator = SplitCoordinator {
            remedy: RENEW_REMEDY,
            ..SplitCoordinator::new(client, order)?
        };
        Ok(Self {
            coordinator,
            readies,
        })
    }

    pub fn order(&self) -> &SplitOrder {
        &self.coordinator.order
    }

    pub fn coordinator(&self) -> &SplitCoordinator {
        &self.coordinator
    }

    /// Each member's confirmation that a backup has its threshold share.
    pub async fn confirm_backups(
        &self,
    ) -> SplitAttempt<Vec<SignedSplitMessage<ShareBackedUpMessage>>> {
        let order = self.order();
        let transcript = self
            .readies
            .first()
            .map_or(Hex([0; 32]), |ready| ready.says.transcript);
        self.coordinator
            .map_refusal(order.check_readies(transcript, &self.readies))?;

        let request = SplitRoundRequest {
            readies: self.readies.clone(),
            ..SplitRoundRequest::first_round(order.clone())
        };
        let confirmations = self.coordinator.ask_all(&request, only!(Kept)).await?;
        self.coordinator.map_refusal(order.check_backed_up(
            transcript,
            &confirmations,
            unix_seconds(),
        ))?;
        Ok(confirmations)
    }

    /// Asks each member which keys it will wipe, and when they were last used.
    pub async fn recall(&self) -> Vec<(&str, Result<SplitRecallReply>)> {
        recall(&self.coordinator.client).await
    }

    /// Has every member wipe its keys from before the split.
    pub async fn wipe_old_keys(&self, _: &SyncedRevocations) -> SplitAttempt<()> {
        // Confirmations expire, so each attempt fetches them anew.
        let request = SplitRoundRequest {
            kepts: self.confirm_backups().await?,
            ..SplitRoundRequest::first_round(self.order().clone())
        };
        self.coordinator.ask_all(&request, only!(Finished)).await?;
        Ok(())
    }

    /// The keys that the members serve beside their threshold shares, each with its member's name.
    pub async fn other_keys(&self) -> Vec<(&str, KeyVersion)> {
        let mut others = Vec::new();
        for (name, ready) in self.coordinator.names.iter().zip(&self.readies) {
            let infos = self
                .coordinator
                .client
                .authorities(DtaSelection::One(name))
                .await;
            others.extend(
                infos
                    .unwrap_or_default()
                    .into_iter()
                    .filter_map(|(_, info)| info.customer)
                    .flat_map(|customer| customer.keys)
                    .filter(|served| served.key != ready.says.key)
                    .map(|served| (name.as_str(), served.key)),
            );
        }
        others
    }
}

/// The split whose threshold shares these members pin. Any one member may supply the order, because each ready names
/// it by its hash.
async fn recall_split(client: &Client) -> Result<DeliveredSplit> {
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
    Ok(DeliveredSplit { order, readies })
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
    let pins = client.pinned(dta).map_err(from_client_error)?;
    let (key, pin) = pins.first_key_value().expect("a member pins its part");

    let request = json::canonical(&SplitRecallRequest { recall: *key });
    let reply = client.split_round(dta, request).await.map_err(|call| {
        if call.problem().map(Problem::kind) != Some(ProblemType::Conflict) {
            return from_client_error(call);
        }
        let message = format!("D-TA {dta} does not serve its pinned threshold share");
        refused(RewordedCallError { message, call }).remedy_is(RENEW_REMEDY)
    })?;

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
