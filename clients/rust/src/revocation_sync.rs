//! Gives each D-TA the revocations that any other lists. It only adds.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use base::time::unix_seconds;
use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::time::timeout;
use wire::ProblemType;
use wire::api::{IdentityHex, PermitDate, RevokeRequest};

use crate::client::{CallTarget, Client, DtaSelection, named_result};
use crate::error::{ClientError, DtaError};
use crate::group_call::GRACE_PERIOD;
use crate::key_combinations::KeySelection;
use crate::revoke::{DtaAnswer, DtaRevocations};

/// The usual limit for [`Client::sync_revocations`]: half of a customer's room at a D-TA. One dishonest list could
/// otherwise fill the others, which would then refuse real revocations.
pub const MAX_SYNCED: usize = 25_000;

/// What a sync did at one D-TA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RevocationSyncReport {
    /// How many revocations the D-TA got, or now enforces from an earlier day.
    pub added: usize,
    /// How many revocations the D-TA lacks because they are only in lists that were left out.
    pub withheld: usize,
    /// Whether the D-TA's own list was not passed on, because that would have exceeded the limit.
    pub is_left_out: bool,
    /// How many revocations the D-TA still enforces without knowing their identities. No other D-TA can get those.
    pub unnamed: u64,
}

impl Client {
    /// Gives each D-TA that answers what any other lists, from the earliest listed day. Passes on at most `limit`
    /// identities, and leaves out the longest lists if there are more: see [`MAX_SYNCED`].
    ///
    /// In a group, the first t parties are synced at once, and the others when their lists have come.
    ///
    /// # Errors
    /// [`ClientError::NoKey`]. A failure at one D-TA is in that D-TA's answer.
    pub async fn sync_revocations(
        &self,
        limit: usize,
    ) -> Result<Vec<DtaAnswer<RevocationSyncReport>>, ClientError> {
        let call_plan = self.plan_signed(DtaSelection::All, KeySelection::Only)?;
        let member = |(at, list): (usize, Result<DtaRevocations, DtaError>)| SyncMember {
            at,
            target: &call_plan.targets[at],
            list,
            synced: RevocationSyncReport::default(),
        };

        let mut coming = pin!(call_plan.revocation_lists().map(member));
        let mut members = Vec::new();
        while !call_plan.are_t_parties(members.iter().filter_map(SyncMember::name_if_listed))
            && let Some(member) = coming.next().await
        {
            members.push(member);
        }
        while let Ok(Some(member)) = timeout(GRACE_PERIOD, coming.next()).await {
            members.push(member);
        }

        let ((), late) = tokio::join!(propagate(&mut members, limit), coming.collect::<Vec<_>>());
        let has_late_list = late.iter().any(|member| member.list.is_ok());
        members.extend(late);
        if has_late_list {
            propagate(&mut members, limit).await;
        }

        members.sort_by_key(|member| member.at);
        let outcome = |SyncMember {
                           target,
                           list,
                           synced,
                           ..
                       }| {
            named_result((
                &target.dta,
                list.map(|list| RevocationSyncReport {
                    unnamed: list.unnamed,
                    ..synced
                }),
            ))
        };
        Ok(members.into_iter().map(outcome).collect())
    }
}

/// One D-TA during a sync.
struct SyncMember<'a> {
    /// The D-TA's position in `customer.toml`.
    at: usize,
    target: &'a CallTarget,
    /// The D-TA's newest list, or why it takes no further part.
    list: Result<DtaRevocations, DtaError>,
    synced: RevocationSyncReport,
}

type EffectiveDays = BTreeMap<IdentityHex, PermitDate>;

/// Gives each member what the lists have, as far as they fit within `limit` identities.
async fn propagate(members: &mut [SyncMember<'_>], limit: usize) {
    members.sort_by_key(|member| {
        (
            member.list.as_ref().map_or(0, |list| list.named.len()),
            member.at,
        )
    });

    let mut passed_on = EffectiveDays::new();
    let mut held_back = EffectiveDays::new();
    for SyncMember { list, synced, .. } in members.iter_mut() {
        let Ok(list) = list else { continue };
        let new = list
            .named
            .iter()
            .filter(|info| !passed_on.contains_key(&info.identity));
        synced.is_left_out = passed_on.len() + new.count() > limit;

        let all = if synced.is_left_out {
            &mut held_back
        } else {
            &mut passed_on
        };
        for info in &list.named {
            let day = all.entry(info.identity).or_insert(info.effective_from);
            *day = info.effective_from.min(*day);
        }
    }

    join_all(
        members
            .iter_mut()
            .map(|member| member.catch_up(&passed_on, &held_back)),
    )
    .await;
}

impl SyncMember<'_> {
    fn name_if_listed(&self) -> Option<&str> {
        self.list.is_ok().then(|| self.target.dta.name())
    }

    async fn catch_up(&mut self, passed_on: &EffectiveDays, held_back: &EffectiveDays) {
        let Ok(list) = &self.list else { return };
        let today = PermitDate::from_unix_seconds(unix_seconds());
        let before = effective_days(list);
        let due = missing_revocations(list, passed_on, today);
        if !due.is_empty() {
            self.list = send(self.target, &due).await;
        }

        let Ok(list) = &self.list else { return };
        // Only the list tells what changed. A day cannot move before a permit that this D-TA has issued, and an unnamed
        // revocation may have got its name.
        let now = effective_days(list);
        let has_changed =
            |one: &&RevokeRequest| before.get(&one.identity) != now.get(&one.identity);
        self.synced.added += due.iter().filter(has_changed).count();
        self.synced.withheld = missing_revocations(list, held_back, today).len();
    }
}

/// Sends these revocations, and returns the list after them.
async fn send(
    CallTarget { dta, auth, .. }: &CallTarget,
    due: &[RevokeRequest],
) -> Result<DtaRevocations, DtaError> {
    for request in due {
        retry_rate_limited(|| dta.revoke(auth, request)).await?;
    }
    retry_rate_limited(|| dta.revocations(auth, std::future::pending)).await
}

fn effective_days(list: &DtaRevocations) -> EffectiveDays {
    list.named
        .iter()
        .map(|info| (info.identity, info.effective_from))
        .collect()
}

/// What a list does not have, or only from a later day that is still to come.
fn missing_revocations(
    list: &DtaRevocations,
    all: &EffectiveDays,
    today: Option<PermitDate>,
) -> Vec<RevokeRequest> {
    let own = effective_days(list);
    let lacks = |(identity, from): &(&IdentityHex, &PermitDate)| {
        own.get(identity)
            .is_none_or(|own| own > *from && Some(*own) > today)
    };
    let request = |(identity, from): (&IdentityHex, &PermitDate)| RevokeRequest {
        identity: *identity,
        from: Some(*from),
    };

    all.iter().filter(lacks).map(request).collect()
}

/// A long sync runs into the rate limit, and waits for it even if `customer.toml` allows only one attempt.
async fn retry_rate_limited<T, Call>(call: impl Fn() -> Call) -> Result<T, DtaError>
where
    Call: Future<Output = Result<T, DtaError>>,
{
    for _ in 0..5 {
        match call().await {
            Err(DtaError::Refused(problem)) if problem.kind() == ProblemType::RateLimited => {
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
            result => return result,
        }
    }
    call().await
}
