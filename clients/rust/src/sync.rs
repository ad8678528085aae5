//! Gives each D-TA the revocations that any other lists. It only adds.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time::unix_seconds;
use futures_util::future::join_all;
use wire::ProblemType;
use wire::api::{IdentityHex, PermitDate, RevokeRequest};

use crate::call::{Asked, Client, Source, failed};
use crate::error::{ClientError, DtaError};
use crate::revoke::{Answered, Revocations};
use crate::together::Which;

/// The usual limit for [`Client::sync_revocations`]: half of a customer's room at a D-TA. One dishonest list could
/// otherwise fill the others, which would then refuse real revocations.
pub const MOST_SYNCED: usize = 25_000;

/// What a sync did at one D-TA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Synced {
    /// How many revocations it got, or now enforces from an earlier day.
    pub added: usize,
    /// How many it lacks because the lists together are beyond the limit.
    pub withheld: usize,
    /// How many it still enforces without knowing their identities. No other D-TA can get those.
    pub unnamed: u64,
}

impl Client {
    /// Gives each D-TA that answers what any other lists, from the earliest listed day. Sends nothing if all lists
    /// together have more than `most` identities: see [`MOST_SYNCED`].
    ///
    /// # Errors
    /// [`ClientError::NoKey`]. A failure at one D-TA is in that D-TA's answer.
    pub async fn sync_revocations(
        &self,
        most: usize,
    ) -> Result<Vec<Answered<Synced>>, ClientError> {
        let (question, lists) = (
            self.signed(Source::All, Which::Only)?,
            self.revocations(Source::All).await?,
        );
        let mut all = BTreeMap::new();
        for info in lists
            .iter()
            .flat_map(|(_, list)| list)
            .flat_map(|list| &list.named)
        {
            let day = all.entry(info.identity).or_insert(info.effective_from);
            *day = info.effective_from.min(*day);
        }
        let all = &all;
        let each = question
            .asked
            .iter()
            .zip(lists)
            .map(|(asked, (name, list))| async move {
                let synced = match list {
                    Ok(list) => catch_up(asked, &list, all, most)
                        .await
                        .map_err(|source| failed(&asked.dta, source)),
                    Err(error) => Err(error),
                };
                (name, synced)
            });
        Ok(join_all(each).await)
    }
}

async fn catch_up(
    Asked { dta, by, .. }: &Asked,
    list: &Revocations,
    all: &BTreeMap<IdentityHex, PermitDate>,
    most: usize,
) -> Result<Synced, DtaError> {
    let (lacking, unnamed) = (
        lacking(list, all, PermitDate::from_unix_seconds(unix_seconds())),
        list.unnamed,
    );
    if all.len() > most {
        return Ok(Synced {
            added: 0,
            withheld: lacking.len(),
            unnamed,
        });
    }
    if lacking.is_empty() {
        return Ok(Synced {
            unnamed,
            ..Synced::default()
        });
    }
    for request in &lacking {
        patiently(|| dta.revoke(by, request)).await?;
    }
    // Only the list tells what changed. A day cannot move before a permit that this D-TA has issued, and an unnamed
    // revocation may have got its name.
    let after = patiently(|| dta.revocations(by)).await?;
    let (before, now) = (days(list), days(&after));
    let has_changed = |one: &&RevokeRequest| before.get(&one.identity) != now.get(&one.identity);
    Ok(Synced {
        added: lacking.iter().filter(has_changed).count(),
        withheld: 0,
        unnamed: after.unnamed,
    })
}

fn days(list: &Revocations) -> BTreeMap<IdentityHex, PermitDate> {
    list.named
        .iter()
        .map(|info| (info.identity, info.effective_from))
        .collect()
}

/// What a list does not have, or only from a later day that is still to come.
fn lacking(
    list: &Revocations,
    all: &BTreeMap<IdentityHex, PermitDate>,
    today: Option<PermitDate>,
) -> Vec<RevokeRequest> {
    let own = days(list);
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
async fn patiently<T, Call>(call: impl Fn() -> Call) -> Result<T, DtaError>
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
