//! What the verifier fetches from the D-TAs: permits ahead of time, and a new device's shares.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use base::Hex;
use base::error::causes;
use base::sync::lock;
use client::{
    Client, ClientError, DayRange, DtaError, IdentityHex, PermitDate, Role, Source, Survey, Wait,
    Which,
};
use login::api::{DeviceName, Enrol};
use login::ids::{DeviceId, MasterId, UserId};
use login::settings::Master;
use login::{Error, Listing, Login, Refusal, Result};
use mpin::server::PermitPolicy;
use page::{NumberedShare, Permit, SealedShare, Shares};
use serde::{Deserialize, Serialize};
use server_support::fair::Place;
use tokio::time::timeout;
use wire::ProblemType;
use wire::api::RecipientHex;

use super::state::Context;

/// The lease is renewed after this many permits, which take a few seconds.
const BETWEEN_PROLONGINGS: usize = 10_000;
/// How long the status waits for a permit. A monitor usually gives up after ten seconds.
const PROBE_WITHIN: Duration = Duration::from_secs(5);

pub(super) enum TodaysPermit {
    NotNeeded,
    Given(Permit),
    /// The permit is not stored, and the D-TAs did not give it.
    Missing,
}

/// Too few D-TAs give permits, so the stored ones are running out.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct PermitOutage {
    /// How many devices have no permit for today.
    pub shut_out: usize,
}

impl Context {
    /// Fetches missing permits for as many days as the D-TAs allow, nearest day first.
    pub(super) async fn stock_up_permits(
        &self,
        (master, client): (&Master, &Client),
    ) -> Result<()> {
        if master.permits != PermitPolicy::Required {
            return Ok(());
        }

        let days = permit_days(client, Source::All).await?;
        let lease = self.on_store(|login| match login.are_permits_due(master.id, days)? {
            true => login.lease("permits", &self.verifier.name),
            false => Ok(None),
        })?;
        let Some(lease) = lease else {
            return Ok(());
        };

        let fetching = async {
            for ahead in 0..days {
                let (day, lacking) = self.on_store(|login| {
                    let day = login.today() + ahead;
                    Ok((day, login.lacking_permits(master.id, day)?))
                })?;
                for devices in lacking.chunks(BETWEEN_PROLONGINGS) {
                    self.fetch_permits(master.id, devices, day).await?;
                    self.on_store(|login| login.prolong(&lease))?;
                }
            }
            Ok(())
        };

        // Release the lease after a failure too: another machine may still reach the D-TAs.
        let fetched: Result<()> = fetching.await;
        fetched.and(self.on_store(|login| login.release(&lease)))
    }

    /// Today's permit for a device that may log in.
    pub(super) async fn permit(&self, device: &DeviceName) -> Result<TodaysPermit> {
        let (day, (master, mut permit)) =
            self.decide(|login| Ok((login.today(), login.permit(device, login.today())?)))?;
        if !self.settings.needs_permits(master) {
            return Ok(TodaysPermit::NotNeeded);
        }

        if permit.is_none() {
            let _place = self.place_at_dtas(device.user())?;
            self.decide(|login| login.ask_for_permit(device.user()))?;
            self.try_for_permit(master, device.id(), day).await?;
            permit = self.decide(|login| login.permit(device, day))?.1;
        }
        Ok(permit.map_or(TodaysPermit::Missing, |permit| {
            TodaysPermit::Given(Permit { day, permit })
        }))
    }

    /// `None` while the D-TAs give permits. `are_too_few` says whether their last answers rule that out.
    pub(super) async fn permit_outage(&self, are_too_few: bool) -> Result<Option<PermitOutage>> {
        let (today, lacking) =
            self.on_store(|login| Ok((login.today(), login.without_permit()?)))?;

        // A gap in the stored permits, as after a restore, stops nobody if the D-TAs fill it. Only a request shows that
        // they do, because a D-TA can answer and yet refuse permits.
        let is_outage = match lacking.first() {
            Some(&(master, device)) if !are_too_few && self.hearing.knows_revocations() => {
                let probe = timeout(PROBE_WITHIN, self.try_for_permit(master, device, today));
                !probe.await.unwrap_or(Ok(false))?
            }
            _ => are_too_few,
        };
        Ok(is_outage.then_some(PermitOutage {
            shut_out: lacking.len(),
        }))
    }

    /// Fetches one permit. Returns whether the D-TAs gave it, or said that the device is revoked.
    async fn try_for_permit(&self, master: MasterId, device: DeviceId, day: u32) -> Result<bool> {
        match self.fetch_permits(master, &[device], day).await {
            Err(error) if error.is_failure() => Err(error),
            fetched => Ok(fetched.is_ok()),
        }
    }

    /// Enrols a device. The shares are encrypted to it, so neither this process nor a portal can decrypt them.
    pub(super) async fn enrol(&self, order: &Enrol) -> Result<Shares> {
        let claim = |login: &Login<'_>| login.enrol(&order.code, &order.device, &order.label);
        // The real claim comes afterwards, so an unreachable D-TA does not use up the invitation's attempts.
        let trial = self.decide(|login| login.on_trial(|| claim(login)))?;
        let _only_one = Enrolling::begin(&self.verifier.enrolling, trial.invitation)?;
        let _place = self.place_for_shares(order.device.user())?;

        let client = &self.loaded.client;
        let identity = at_dta(order.device.id());
        let recipient = RecipientHex::from_bytes(order.recipient.0);
        let device = client::ForDevice {
            proof: match order.proof_v2 {
                true => mpin::ProofVersion::V2,
                false => mpin::ProofVersion::V1,
            },
            // Otherwise a member that is quick with a wrong share could use up all attempts.
            is_patient: trial.is_repeated,
        };
        let shares = client.sealed_client_shares_for(&identity, recipient, device);
        let shares = shares.await.map_err(away)?;

        self.decide(claim)?;
        // Enrolments queue at the portal, and first logins do not. If this fails, the login asks again.
        let _ = self.permit(&order.device).await;

        let for_the_page = |share: client::SealedShare| SealedShare {
            dta: share.dta,
            commitment: Hex(share.commitment.to_compressed()),
            context: share.proof_context,
            info: share.context.info(),
            enc: Hex(*share.reply.enc.as_bytes()),
            ciphertext: share.reply.ciphertext.into_bytes(),
        };
        let shares = shares.into_iter().map(for_the_page);

        let Some(group) = client.group() else {
            return Ok(Shares::All(shares.collect()));
        };
        let numbered = |sealed: SealedShare| {
            let number = group.number_of(&sealed.dta)?;
            Some(NumberedShare { number, sealed })
        };
        Ok(Shares::Group {
            threshold: group.threshold(),
            commitment: Hex(group.commitment().to_compressed()),
            shares: shares.filter_map(numbered).collect(),
        })
    }

    pub(super) fn place_for_shares(&self, user: UserId) -> Result<Place<UserId>> {
        let place = self.place_at_dtas(user)?;
        self.decide(|login| login.ask_for_shares(user))?;
        Ok(place)
    }

    /// Every public request that calls a D-TA needs a reservation. None waits for one, since that would hold a slot in
    /// the portal's queue too.
    fn place_at_dtas(&self, user: UserId) -> Result<Place<UserId>> {
        Ok(self
            .verifier
            .at_dtas
            .enter(user, 1)
            .map_err(|_| Refusal::Unavailable)?)
    }

    async fn fetch_permits(&self, key: MasterId, devices: &[DeviceId], day: u32) -> Result<()> {
        let found = self
            .loaded
            .masters()
            .into_iter()
            .find(|(master, _)| master.id == key);
        let (master, client) = found.ok_or(Refusal::Removed)?;

        Permits::fetch(client, devices, day, Source::All, &mut |chunk: Permits| {
            self.on_store(move |login| {
                for (dta, device) in chunk.refused {
                    login.heed_list(master, &dta, &[device], Listing::Part)?;
                }
                login.keep_permits(day, &chunk.given)
            })
        })
        .await
    }
}

/// A part of the answer to a request for one day's permits.
pub(super) struct Permits {
    given: Vec<(DeviceId, Hex<48>)>,
    /// The revoked devices, each with the D-TA that has revoked it.
    pub(super) refused: Vec<(String, DeviceId)>,
}

impl Permits {
    pub(super) async fn fetch(
        client: &Client,
        devices: &[DeviceId],
        day: u32,
        source: Source<'_>,
        take: &mut impl FnMut(Self) -> Result<()>,
    ) -> Result<()> {
        let identities: Vec<_> = devices.iter().copied().map(at_dta).collect();
        let range = DayRange {
            from: PermitDate::from_day_number(day).ok_or(Refusal::Unavailable)?,
            days: 1,
        };
        let mut chunks = client
            .permit_chunks(&identities, range, Which::Only, source)
            .await
            .map_err(away)?;

        loop {
            let chunk = match chunks.next().await {
                Ok(Some(chunk)) => chunk.share,
                Ok(None) => return Ok(()),
                // A request for one identity is refused as a whole, and only the last can be that short.
                Err(ClientError::Dta { dta, source }) if is_revoked(&source) => {
                    let refused = Vec::from_iter(devices.last().map(|device| (dta, *device)));
                    return take(Self {
                        given: Vec::new(),
                        refused,
                    });
                }
                Err(error) => return Err(away(error)),
            };

            take(Self {
                given: chunk
                    .permits
                    .iter()
                    .map(|one| (here(&one.identity), Hex(*one.permit.to_compressed())))
                    .collect(),
                refused: chunk
                    .revoked
                    .into_iter()
                    .map(|one| (one.dta, here(&one.identity)))
                    .collect(),
            })?;
        }
    }
}

fn is_revoked(error: &DtaError) -> bool {
    matches!(error, DtaError::Refused(problem) if problem.kind() == ProblemType::Revoked)
}

/// For how many days, from today on, all of these D-TAs issue permits, or t parties of their group.
pub(super) async fn permit_days(client: &Client, source: Source<'_>) -> Result<u32> {
    let survey = client.survey(source, &[Role::Permit], Wait::No).await;
    let limits = survey.and_then(Survey::answered).map_err(away)?.limits();
    Ok(limits.map_or(1, |limits| limits.permit_days))
}

/// The one enrolment in flight for an invitation.
struct Enrolling<'a>(&'a Mutex<HashSet<String>>, String);

impl<'a> Enrolling<'a> {
    fn begin(all: &'a Mutex<HashSet<String>>, invitation: String) -> Result<Self> {
        match lock(all).insert(invitation.clone()) {
            true => Ok(Self(all, invitation)),
            false => Err(Refusal::TooMany.into()),
        }
    }
}

impl Drop for Enrolling<'_> {
    fn drop(&mut self) {
        lock(self.0).remove(&self.1);
    }
}

pub(super) fn at_dta(device: DeviceId) -> IdentityHex {
    IdentityHex::from_bytes(device.0.0)
}

pub(super) fn here(identity: &IdentityHex) -> DeviceId {
    DeviceId(Hex(*identity.as_bytes()))
}

pub(super) fn away(error: ClientError) -> Error {
    tracing::warn!(error = causes(&error), "a request to a D-TA failed");
    Refusal::Unavailable.into()
}
