//! Syncs revocations with the D-TAs: reads their lists, and tells them what was revoked here.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use base::error::causes;
use base::sync::lock;
use client::{Client, Source};
use login::ids::{DeviceId, MasterId};
use login::settings::Master;
use login::{Listing, Result};

use super::dtas::{Permits, at_dta, away, here, permit_days};
use super::state::Context;

/// The last answer of each D-TA that has revocations without names.
pub(super) type Probes = Mutex<HashMap<(MasterId, String), Probe>>;

#[derive(Clone)]
pub(super) struct Probe {
    unnamed: u64,
    day: u32,
    refused: Vec<DeviceId>,
    /// Whether `refused` has every device of ours among them.
    listing: Listing,
}

impl Context {
    /// Imports every D-TA's revocations. One answer is enough to let people in, since what the others said before is
    /// stored. After a restore it is not. `probe` also looks for unnamed revocations, which can take long.
    pub(super) async fn read_revocations(&self, probe: bool) -> Result<()> {
        let (mut troubles, mut is_known, mut partial) = (BTreeMap::new(), true, Vec::new());
        for (master, client) in self.loaded.masters() {
            let answers = client.revocations(Source::All).await.map_err(away)?;
            is_known &= answers.iter().any(|(_, answer)| answer.is_ok());
            for (dta, answer) in answers {
                let trouble = troubles.entry(dta.clone()).or_insert(None);
                match answer {
                    Ok(list) => {
                        let named: Vec<_> =
                            list.named.iter().map(|one| here(&one.identity)).collect();
                        let listing = if list.unnamed == 0 {
                            Listing::Whole
                        } else {
                            Listing::Part
                        };
                        self.on_store(|login| login.heed_list(master, &dta, &named, listing))
                            .await?;
                        if listing == Listing::Part && probe {
                            partial.push((master, client, dta, named, list.unnamed));
                        }
                    }
                    Err(error) => *trouble = Some(causes(&error)),
                }
            }
        }
        self.report(troubles);
        for (master, client, dta, mut named, unnamed) in partial {
            // The failure is logged, and the list stays a part.
            if let Ok(found) = self.probe(master, client, &dta, &named, unnamed).await {
                named.extend(found.refused);
                self.on_store(|login| login.heed_list(master, &dta, &named, found.listing))
                    .await?;
            }
        }
        is_known &= self.on_store(|login| login.waiting_for()).await?.is_empty();
        self.verifier
            .knows_revocations
            .fetch_or(is_known, Ordering::Relaxed);
        Ok(())
    }

    /// Sends the D-TAs every revocation that any of them has not confirmed.
    pub(super) async fn pay_revocations(&self) -> Result<()> {
        for (master, client) in self.loaded.masters() {
            let owed = self.on_store(|login| login.owed(master)).await?;
            let confirmed = futures_util::future::join_all(
                master.dtas.iter().map(|dta| revoke_at(client, dta, &owed)),
            )
            .await;
            let by_all = &owed[..confirmed.into_iter().min().unwrap_or(0)];
            self.on_store(|login| login.settle(by_all)).await?;
        }
        Ok(())
    }

    /// A restored D-TA enforces revocations that it cannot name. So ask it, once a day, for every device's furthest
    /// permit, and see which it refuses. Today's revocations may begin only after that permit, so the first day's
    /// answer is whole only if it accounts for all of them.
    async fn probe(
        &self,
        master: &Master,
        client: &Client,
        dta: &str,
        named: &[DeviceId],
        unnamed: u64,
    ) -> Result<Probe> {
        let key = (master.id, dta.to_owned());
        let before = lock(&self.verifier.probes)
            .get(&key)
            .filter(|probe| probe.unnamed == unnamed)
            .cloned();
        let day = self.on_store(|login| Ok(login.today())).await?;
        if let Some(probe) = before.as_ref().filter(|probe| probe.day == day) {
            return Ok(probe.clone());
        }
        let (mut devices, named) = (
            self.on_store(|login| login.active_devices(master)).await?,
            HashSet::<_>::from_iter(named),
        );
        devices.retain(|device| !named.contains(device));
        let furthest = day + permit_days(client, Source::One(dta)).await? - 1;
        let mut refused = Vec::new();
        Permits::fetch(
            client,
            &devices,
            furthest,
            Source::One(dta),
            &mut |chunk: Permits| {
                refused.extend(chunk.refused.into_iter().map(|(_, device)| device));
                std::future::ready(Ok(()))
            },
        )
        .await?;
        tracing::warn!(
            dta,
            unnamed,
            found = refused.len(),
            "a D-TA has revocations that it cannot name"
        );
        let is_whole = before.is_some() || refused.len() as u64 >= unnamed;
        let listing = if is_whole {
            Listing::Whole
        } else {
            Listing::Part
        };
        let probe = Probe {
            unnamed,
            day,
            refused,
            listing,
        };
        lock(&self.verifier.probes).insert(key, probe.clone());
        Ok(probe)
    }

    /// Logs what changed, and keeps each D-TA's trouble for the status.
    fn report(&self, troubles: BTreeMap<String, Option<String>>) {
        let mut before = lock(&self.verifier.dtas);
        for (dta, trouble) in troubles
            .iter()
            .filter(|(dta, now)| before.get(*dta).map(Option::is_some) != Some(now.is_some()))
        {
            match trouble {
                Some(error) => tracing::warn!(dta, error, "a D-TA is not answering"),
                None => tracing::info!(dta, "a D-TA is answering"),
            }
        }
        *before = troubles;
    }
}

/// How many of `owed` this D-TA confirms before it first fails.
async fn revoke_at(client: &Client, dta: &str, owed: &[DeviceId]) -> usize {
    for (done, device) in owed.iter().enumerate() {
        let answers = client
            .revoke(&at_dta(*device), None, Source::One(dta))
            .await;
        if let Err(error) = answers.and_then(|answers| {
            answers
                .into_iter()
                .try_for_each(|(_, answer)| answer.map(drop))
        }) {
            tracing::warn!(
                error = causes(&error),
                owed = owed.len() - done,
                "revocations are still unconfirmed"
            );
            return done;
        }
    }
    owed.len()
}
