//! The verifier's calls to the D-TAs: syncing revocations both ways, and fetching permits ahead of time and a new
//! device's shares.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use base::Hex;
use base::error::causes;
use base::sync::lock;
use client::{Client, ClientError, DayRange, IdentityHex, PermitDate, Source, Which};
use login::api::{DeviceName, Enrol};
use login::{Error, Refusal, Result};
use mpin::server::PermitPolicy;
use page::{Permit, SealedShare};
use wire::api::RecipientHex;

use super::state::Turn;

impl Turn {
    /// Imports every D-TA's revocations. One answer is enough, since every revocation goes to every D-TA.
    pub(super) async fn read_revocations(&self) -> Result<()> {
        let (mut troubles, mut is_known) = (BTreeMap::new(), true);
        for (_, client) in self.loaded.masters() {
            let answers = client.revocations(Source::All).await.map_err(away)?;
            is_known &= answers.iter().any(|(_, answer)| answer.is_ok());
            for (name, answer) in answers {
                let trouble = troubles.entry(name).or_insert(None);
                match answer {
                    Ok(list) => {
                        let identities: Vec<_> = list
                            .named
                            .iter()
                            .map(|one| one.identity.to_string())
                            .collect();
                        self.on_store(|login| login.heed_revocations(&identities))
                            .await?;
                    }
                    Err(error) => *trouble = Some(causes(&error)),
                }
            }
        }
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
        self.verifier
            .knows_revocations
            .fetch_or(is_known, Ordering::Relaxed);
        Ok(())
    }

    /// Sends the D-TAs every revocation that any of them has not confirmed.
    pub(super) async fn pay_revocations(&self) -> Result<()> {
        for (master, client) in self.loaded.masters() {
            let owed = self.on_store(|login| login.owed(&master.id)).await?;
            let confirmed = futures_util::future::join_all(
                master.dtas.iter().map(|dta| revoke_at(client, dta, &owed)),
            )
            .await;
            let by_all = &owed[..confirmed.into_iter().min().unwrap_or(0)];
            self.on_store(|login| {
                login.atomically(|| {
                    by_all
                        .iter()
                        .try_for_each(|identity| login.settle(identity))
                })
            })
            .await?;
        }
        Ok(())
    }

    /// Fetches missing permits for as many days as every D-TA allows, nearest day first.
    pub(super) async fn stock_up_permits(&self) -> Result<()> {
        if self.loaded.settings.master.permits == PermitPolicy::NotRequired {
            return Ok(());
        }
        let infos = self
            .loaded
            .client
            .authorities(Source::All)
            .await
            .map_err(away)?;
        let days = infos
            .iter()
            .filter_map(|(_, info)| Some(info.customer.as_ref()?.limits.permit_days))
            .min()
            .unwrap_or(1);
        for ahead in 0..days {
            let (day, lacking) = self
                .on_store(|login| {
                    let day = login.today() + ahead;
                    Ok((day, login.lacking_permits(day)?))
                })
                .await?;
            self.fetch_permits(&lacking, day).await?;
        }
        Ok(())
    }

    /// Today's permit for a device that may log in. `None` if permits are off.
    pub(super) async fn permit(&self, device: &DeviceName) -> Result<Option<Permit>> {
        let (day, mut permit) = self
            .decide(|login| Ok((login.today(), login.permit(device, login.today())?)))
            .await?;
        if self.loaded.settings.master.permits == PermitPolicy::NotRequired {
            return Ok(None);
        }
        if permit.is_none() {
            self.fetch_permits(&[device.identity().to_string()], day)
                .await?;
            permit = self.decide(|login| login.permit(device, day)).await?;
        }
        Ok(Some(Permit {
            day,
            permit: permit.ok_or(Refusal::Unavailable)?,
        }))
    }

    /// The shares are sealed to the device, so neither this process nor a portal can open them.
    pub(super) async fn enrol(&self, order: &Enrol) -> Result<Vec<SealedShare>> {
        let claim =
            |login: &login::Login<'_>| login.enrol(&order.code, &order.device, &order.label);
        // The real claim comes afterwards, so an unreachable D-TA does not use up the invitation's attempts.
        self.decide(|login| login.on_trial(|| claim(login))).await?;
        let identity = IdentityHex::from_bytes(*order.device.identity().as_bytes());
        let shares = self
            .loaded
            .client
            .sealed_client_shares(&identity, RecipientHex::from_bytes(order.recipient.0))
            .await
            .map_err(away)?;
        self.decide(claim).await?;
        let for_the_page = |share: client::SealedShare| SealedShare {
            dta: share.dta,
            commitment: Hex(share.commitment.to_compressed()),
            context: share.proof_context,
            info: share.context.info(),
            enc: Hex(*share.reply.enc.as_bytes()),
            ciphertext: share.reply.ciphertext.into_bytes(),
        };
        Ok(shares.into_iter().map(for_the_page).collect())
    }

    async fn fetch_permits(&self, identities: &[String], day: u32) -> Result<()> {
        let identities: Vec<IdentityHex> = identities
            .iter()
            .flat_map(|identity| identity.parse())
            .collect();
        let range = DayRange {
            from: PermitDate::from_day_number(day).ok_or(Refusal::Unavailable)?,
            days: 1,
        };
        let mut chunks = self
            .loaded
            .client
            .permit_chunks(&identities, range, Which::Only, Source::All)
            .await
            .map_err(away)?;
        while let Some(chunk) = chunks.next().await.map_err(away)? {
            let permits: Vec<_> = chunk
                .share
                .permits
                .iter()
                .map(|one| (one.identity.to_string(), *one.permit.to_compressed()))
                .collect();
            let revoked: Vec<_> = chunk
                .share
                .revoked
                .iter()
                .map(|one| one.identity.to_string())
                .collect();
            self.on_store(|login| {
                login.heed_revocations(&revoked)?;
                login.keep_permits(day, &permits)
            })
            .await?;
        }
        Ok(())
    }
}

/// How many of `owed` this D-TA confirms before it first fails.
async fn revoke_at(client: &Client, dta: &str, owed: &[String]) -> usize {
    for (done, identity) in owed.iter().enumerate() {
        let Ok(identity) = identity.parse() else {
            continue;
        };
        let answers = client.revoke(&identity, None, Source::One(dta)).await;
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

pub(super) fn away(error: ClientError) -> Error {
    tracing::warn!(error = causes(&error), "a request to a D-TA failed");
    Refusal::Unavailable.into()
}
