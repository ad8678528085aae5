//! What the verifier fetches from the D-TAs: permits ahead of time, and a new device's shares.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use base::Hex;
use base::sync::lock;
use client::{
    CapabilitySurvey, Client, ClientError, DayRange, DtaError, DtaSelection, IdentityHex, KeyRole,
    KeySelection, PermitDate, SurveyWait,
};
use login::api::{DeviceName, EnrolRequest};
use login::ids::{DeviceId, MasterId, UserId};
use login::settings::LoginMasterKey;
use login::{Error, LoginContext, LoginRefusal, Result, RevocationListExtent};
use mpin::server::PermitPolicy;
use page::{DailyTimePermit, EncryptedEnrolmentShare, EnrolmentShares, NumberedShare};
use serde::{Deserialize, Serialize};
use server_support::fair_queue::Reservation;
use tokio::time::timeout;
use wire::ProblemType;
use wire::api::RecipientHex;

use super::state::VerifierContext;

/// The lease is renewed after this many permits, which take a few seconds.
const PERMITS_PER_LEASE_RENEWAL: usize = 10_000;
/// How long the status waits for a permit. A monitor usually gives up after ten seconds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum TodaysPermit {
    NotNeeded,
    Given(DailyTimePermit),
    /// The permit is not stored, and the D-TAs did not give it.
    Missing,
}

/// Too few D-TAs give permits, so the stored ones are running out.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct PermitOutage {
    /// How many devices have no permit for today.
    pub shut_out: usize,
}

impl VerifierContext {
    /// Fetches missing permits for as many days as the D-TAs allow, nearest day first.
    pub(super) async fn prefetch_permits(
        &self,
        (master, client): (&LoginMasterKey, &Client),
    ) -> Result<()> {
        if master.permits != PermitPolicy::Required {
            return Ok(());
        }

        let days = permit_days(client, DtaSelection::All).await?;
        let lease = self.run_blocking(|login| match login.are_permits_due(master.id, days)? {
            true => login.acquire_lease("permits", &self.verifier.name),
            false => Ok(None),
        })?;
        let Some(lease) = lease else {
            return Ok(());
        };

        let fetching = async {
            for ahead in 0..days {
                let (day, lacking) = self.run_blocking(|login| {
                    let day = login.today() + ahead;
                    Ok((day, login.lacking_permits(master.id, day)?))
                })?;
                for devices in lacking.chunks(PERMITS_PER_LEASE_RENEWAL) {
                    self.fetch_permits(master.id, devices, day).await?;
                    self.run_blocking(|login| login.renew_lease(&lease))?;
                }
            }
            Ok(())
        };

        // Release the lease after a failure too: another machine may still reach the D-TAs.
        let fetched: Result<()> = fetching.await;
        fetched.and(self.run_blocking(|login| login.release_lease(&lease)))
    }

    /// Today's permit for a device that may log in.
    pub(super) async fn permit(&self, device: &DeviceName) -> Result<TodaysPermit> {
        let (day, (master, mut permit)) =
            self.decide(|login| Ok((login.today(), login.stored_permit(device, login.today())?)))?;
        if !self.settings.needs_permits(master) {
            return Ok(TodaysPermit::NotNeeded);
        }

        if permit.is_none() {
            let _reservation = self.reserve_dta_call(device.user())?;
            self.decide(|login| login.count_permit_request(device.user()))?;
            self.try_fetch_permit(master, device.id(), day).await?;
            permit = self.decide(|login| login.stored_permit(device, day))?.1;
        }
        Ok(permit.map_or(TodaysPermit::Missing, |permit| {
            TodaysPermit::Given(DailyTimePermit { day, permit })
        }))
    }

    /// `None` while the D-TAs give permits. `are_too_few` says whether their last answers rule that out.
    pub(super) async fn permit_outage(&self, are_too_few: bool) -> Result<Option<PermitOutage>> {
        let (today, lacking) =
            self.run_blocking(|login| Ok((login.today(), login.devices_without_permit()?)))?;

        // A gap in the stored permits, as after a restore, stops nobody if the D-TAs fill it. Only a request shows that
        // they do, because a D-TA can answer and yet refuse permits.
        let is_outage = match lacking.first() {
            Some(&(master, device)) if !are_too_few && self.revocation_sync.knows_revocations() => {
                let probe = timeout(PROBE_TIMEOUT, self.try_fetch_permit(master, device, today));
                !probe.await.unwrap_or(Ok(false))?
            }
            _ => are_too_few,
        };
        Ok(is_outage.then_some(PermitOutage {
            shut_out: lacking.len(),
        }))
    }

    /// Fetches one permit. Returns whether the D-TAs gave it, or said that the device is revoked.
    async fn try_fetch_permit(&self, master: MasterId, device: DeviceId, day: u32) -> Result<bool> {
        match self.fetch_permits(master, &[device], day).await {
            Err(error) if error.is_failure() => Err(error),
            fetched => Ok(fetched.is_ok()),
        }
    }

    /// Enrols a device. The shares are encrypted to it, so neither this process nor a portal can decrypt them.
    pub(super) async fn enrol(&self, request: &EnrolRequest) -> Result<EnrolmentShares> {
        let claim =
            |login: &LoginContext<'_>| login.enrol(&request.code, &request.device, &request.label);
        // The real claim comes afterwards, so an unreachable D-TA does not use up the invitation's attempts.
        let trial = self.decide(|login| login.dry_run(|| claim(login)))?;
        let _only_one = EnrolmentGuard::begin(&self.verifier.enrolling, trial.invitation)?;
        let _reservation = self.reserve_share_fetch(request.device.user())?;

        let client = &self.loaded.client;
        let identity = to_identity_hex(request.device.id());
        let recipient = RecipientHex::from_bytes(request.recipient.0);
        let device = client::DeviceShareOptions {
            proof: match request.proof_v2 {
                true => mpin::ProofVersion::V2,
                false => mpin::ProofVersion::V1,
            },
            // Otherwise a member that is quick with a wrong share could use up all attempts.
            is_patient: trial.is_repeated,
        };
        let shares = client.sealed_client_shares_for(&identity, recipient, device);
        let shares = shares.await.map_err(dta_unavailable)?;

        self.decide(claim)?;
        // Enrolments queue at the portal, and first logins do not.
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the first sign-in asks again"
        )]
        let _ = self.permit(&request.device).await;

        let for_the_page = |share: client::EncryptedClientShare| EncryptedEnrolmentShare {
            dta: share.dta,
            commitment: Hex(share.commitment.to_compressed()),
            context: share.proof_context,
            info: share.context.info(),
            enc: Hex(*share.reply.enc.as_bytes()),
            ciphertext: share.reply.ciphertext.into_bytes(),
        };
        let shares = shares.into_iter().map(for_the_page);

        let Some(group) = client.group() else {
            return Ok(EnrolmentShares::All(shares.collect()));
        };
        let numbered = |sealed: EncryptedEnrolmentShare| {
            let number = group.number_of(&sealed.dta)?;
            Some(NumberedShare { number, sealed })
        };
        Ok(EnrolmentShares::Group {
            threshold: group.threshold(),
            commitment: Hex(group.commitment().to_compressed()),
            shares: shares.filter_map(numbered).collect(),
        })
    }

    pub(super) fn reserve_share_fetch(&self, user: UserId) -> Result<Reservation<UserId>> {
        let reservation = self.reserve_dta_call(user)?;
        self.decide(|login| login.count_share_request(user))?;
        Ok(reservation)
    }

    /// Every public request that calls a D-TA needs a reservation. None waits for one, since that would hold a slot in
    /// the portal's queue too.
    fn reserve_dta_call(&self, user: UserId) -> Result<Reservation<UserId>> {
        Ok(self
            .verifier
            .dta_calls
            .try_reserve(user, 1)
            .map_err(|_| LoginRefusal::Unavailable)?)
    }

    async fn fetch_permits(&self, key: MasterId, devices: &[DeviceId], day: u32) -> Result<()> {
        let found = self
            .loaded
            .masters()
            .into_iter()
            .find(|(master, _)| master.id == key);
        let (master, client) = found.ok_or(LoginRefusal::Removed)?;

        FetchedPermitChunk::fetch(
            client,
            devices,
            day,
            DtaSelection::All,
            &mut |chunk: FetchedPermitChunk| {
                self.run_blocking(move |login| {
                    for (dta, device) in chunk.refused {
                        login.apply_revocation_list(
                            master,
                            &dta,
                            &[device],
                            RevocationListExtent::Partial,
                        )?;
                    }
                    login.store_permits(day, &chunk.given)
                })
            },
        )
        .await
    }
}

/// A part of the answer to a request for one day's permits.
pub(super) struct FetchedPermitChunk {
    given: Vec<(DeviceId, Hex<48>)>,
    /// The revoked devices, each with the D-TA that has revoked it.
    pub(super) refused: Vec<(String, DeviceId)>,
}

impl FetchedPermitChunk {
    pub(super) async fn fetch(
        client: &Client,
        devices: &[DeviceId],
        day: u32,
        source: DtaSelection<'_>,
        take: &mut impl FnMut(Self) -> Result<()>,
    ) -> Result<()> {
        let identities: Vec<_> = devices.iter().copied().map(to_identity_hex).collect();
        let range = DayRange {
            from: PermitDate::from_day_number(day).ok_or(LoginRefusal::Unavailable)?,
            days: 1,
        };
        let mut chunks = client
            .permit_chunks(&identities, range, KeySelection::Only, source)
            .await
            .map_err(dta_unavailable)?;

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
                Err(error) => return Err(dta_unavailable(error)),
            };

            take(Self {
                given: chunk
                    .permits
                    .iter()
                    .map(|one| {
                        (
                            to_device_id(&one.identity),
                            Hex(*one.permit.to_compressed()),
                        )
                    })
                    .collect(),
                refused: chunk
                    .revoked
                    .into_iter()
                    .map(|one| (one.dta, to_device_id(&one.identity)))
                    .collect(),
            })?;
        }
    }
}

fn is_revoked(error: &DtaError) -> bool {
    matches!(error, DtaError::Refused(problem) if problem.kind() == ProblemType::Revoked)
}

/// For how many days, from today on, all of these D-TAs issue permits, or t parties of their group.
pub(super) async fn permit_days(client: &Client, source: DtaSelection<'_>) -> Result<u32> {
    let survey = client
        .survey(source, &[KeyRole::Permit], SurveyWait::No)
        .await;
    let limits = survey
        .and_then(CapabilitySurvey::answered)
        .map_err(dta_unavailable)?
        .limits();
    Ok(limits.map_or(1, |limits| limits.permit_days))
}

/// The one enrolment in flight for an invitation.
struct EnrolmentGuard<'a>(&'a Mutex<HashSet<String>>, String);

impl<'a> EnrolmentGuard<'a> {
    fn begin(all: &'a Mutex<HashSet<String>>, invitation: String) -> Result<Self> {
        match lock(all).insert(invitation.clone()) {
            true => Ok(Self(all, invitation)),
            false => Err(LoginRefusal::TooMany.into()),
        }
    }
}

impl Drop for EnrolmentGuard<'_> {
    fn drop(&mut self) {
        lock(self.0).remove(&self.1);
    }
}

pub(super) fn to_identity_hex(device: DeviceId) -> IdentityHex {
    IdentityHex::from_bytes(device.0.0)
}

pub(super) fn to_device_id(identity: &IdentityHex) -> DeviceId {
    DeviceId(Hex(*identity.as_bytes()))
}

pub(super) fn dta_unavailable(error: ClientError) -> Error {
    tracing::warn!(
        error = client::failure::describe(&error),
        "a request to a D-TA failed"
    );
    LoginRefusal::Unavailable.into()
}
