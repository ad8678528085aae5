//! A customer's calls. Each goes to one D-TA, or to all in parallel with the results combined.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use mpin::group::Combine;
use mpin::{ClientShare, Commitment, ProofVersion, ServerShare, TimePermit};
use wire::api::{AuthorityInfo, IdentityHex, KeyVersion, PermitDate, RecipientHex, Suite};
use wire::keys::SigningKey;

use crate::config::{Config, KeyPin};
use crate::dta::{CallAuth, DtaClient, DtaClientOptions, EncryptedClientShare, VerifiedIssuance};
use crate::error::{ClientError, DtaError};
use crate::group::DtaGroup;
use crate::group_call::{CallHealthCategory, GRACE_PERIOD, GroupCall, health_problem};
use crate::key_combinations::{KeyCombinations, KeySelection};
use crate::permit_chunks::PermitChunks;
use crate::request_records::RequestRecorder;
use crate::revoke::DtaAnswer;
use crate::tickets::{DeviceTickets, TicketRequest};

/// Calls D-TAs on a customer's behalf. It can be shared, and calls may run concurrently.
pub struct Client {
    key: Option<Arc<SigningKey>>,
    dtas: Vec<Arc<DtaClient>>,
    key_combinations: KeyCombinations,
    pub(crate) recorder: Arc<RequestRecorder>,
}

/// Which D-TAs to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DtaSelection<'a> {
    /// All D-TAs, in parallel. Their shares are added. In a group, those of the first t parties are interpolated.
    All,
    /// Only the named D-TA. The result is a single share, which is useless on its own.
    One(&'a str),
}

/// A verified share or permit. If several D-TAs were asked, it is combined from theirs.
#[derive(Debug)]
pub struct IssuedShare<T> {
    /// The share or the sum of the shares.
    pub share: T,
    /// The suite of all master keys involved.
    pub suite: Suite,
    /// The sum of the keys' pinned commitments, or the group's commitment. The share matches it.
    pub commitment: Commitment,
    /// The master keys involved, in the order of `customer.toml`. In a group these are the threshold shares of all
    /// members, whether or not they answered.
    pub keys: Vec<DtaKeyVersion>,
}

/// A master key of a D-TA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DtaKeyVersion {
    /// The D-TA's name.
    pub dta: String,
    /// The version of the master key.
    pub key: KeyVersion,
}

/// One identity's permit for one day.
#[derive(Debug)]
pub struct Permit {
    /// The identity that the permit is for.
    pub identity: IdentityHex,
    /// The permit's day, in UTC.
    pub day: PermitDate,
    /// The permit.
    pub permit: TimePermit,
}

impl Client {
    /// Creates a client. Sends nothing yet.
    ///
    /// # Errors
    /// [`ClientError::Tls`] if TLS cannot be set up.
    pub fn new(config: Config) -> Result<Client, ClientError> {
        let key = config.key.map(Arc::new);
        let recorder = RequestRecorder::in_files(&config.seen_dir);
        let options = DtaClientOptions {
            timeout: config.timeout,
            retry: config.retry,
            seen_dir: &config.seen_dir,
            signer: key.as_ref(),
            recorder: &recorder,
        };

        let dtas = config
            .dtas
            .into_iter()
            .map(|pins| DtaClient::new(pins, &options));
        Ok(Client {
            dtas: dtas.collect::<Result<_, _>>()?,
            key,
            key_combinations: config.together,
            recorder,
        })
    }

    /// The names of the configured D-TAs.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.dtas.iter().map(|dta| dta.name())
    }

    /// The group that the D-TAs form, if they do.
    pub fn group(&self) -> Option<&DtaGroup> {
        self.key_combinations.group()
    }

    /// The unhealthy members of a group, each with the reason: its last call failed, is overdue, or did not issue. A
    /// call succeeds without such members, so only this method reports them. Waits briefly for calls that are still
    /// running.
    pub async fn troubles(&self) -> Vec<(String, String)> {
        let named = self
            .dtas
            .iter()
            .map(|dta| async { Some((dta.name().to_owned(), health_problem(dta).await?)) });
        join_all(named).await.into_iter().flatten().collect()
    }

    /// Signs one ticket per D-TA for a device, and returns each with the D-TA's name. Sends nothing, but waits until a
    /// ticket for a client share is recorded on disk.
    ///
    /// # Errors
    /// [`ClientError::NoKey`] if there is no signing key. The key must have the role `ticket`.
    /// [`ClientError::NoCustomerName`] if `customer.toml` lacks the customer's name at a D-TA.
    pub fn tickets(
        &self,
        request: &TicketRequest,
        source: DtaSelection<'_>,
    ) -> Result<Vec<(String, String)>, ClientError> {
        let signer = self.signer()?;
        let dtas = self.select(source)?;
        let named =
            |dta: &Arc<DtaClient>| Ok((dta.name().to_owned(), dta.sign_ticket(signer, request)?));
        dtas.iter().map(named).collect()
    }

    /// Fetches a client share for this identity, under the master keys that `which` selects.
    ///
    /// # Errors
    /// [`ClientError`] names the first D-TA, in file order, that did not return a valid share. In a group it names one
    /// of the members whose failure left fewer than t parties; [`Self::troubles`] lists them all.
    pub async fn client_share(
        &self,
        identity: &IdentityHex,
        which: impl Into<KeySelection<'_>>,
        source: DtaSelection<'_>,
    ) -> Result<IssuedShare<ClientShare>, ClientError> {
        self.fetch_client_share(self.plan_signed(source, which.into())?, *identity)
            .await
    }

    /// Fetches a client share for this identity, using the tickets that the customer gave this device.
    ///
    /// # Errors
    /// As [`Self::client_share`], and [`ClientError::NoTicket`].
    pub async fn redeem_client_share(
        &self,
        tickets: &DeviceTickets,
        identity: &IdentityHex,
        which: impl Into<KeySelection<'_>>,
        source: DtaSelection<'_>,
    ) -> Result<IssuedShare<ClientShare>, ClientError> {
        let call_plan = self.plan_with_tickets(tickets, source, which.into())?;
        self.fetch_client_share(call_plan, *identity).await
    }

    async fn fetch_client_share(
        &self,
        call_plan: CallPlan<'_>,
        identity: IdentityHex,
    ) -> Result<IssuedShare<ClientShare>, ClientError> {
        let call = |CallTarget { dta, auth, version }| async move {
            dta.client_share(&auth, &identity, version).await
        };
        let (shares, keys) = self.collect(
            &call_plan,
            call_plan
                .call_until_enough(CallHealthCategory::Issue, call)
                .await?,
        )?;
        let share = keys.combine(shares)?;
        Ok(keys.into_issued(share))
    }

    /// Fetches each D-TA's client share for `identity`, encrypted to `recipient`. Uses the oldest key pinned for that
    /// D-TA.
    ///
    /// Only the recipient can tell a good share from a wrong one. So in a group this waits for t parties, then briefly
    /// for the others, and returns every share that arrived.
    ///
    /// # Errors
    /// As [`Client::client_share`].
    pub async fn sealed_client_shares(
        &self,
        identity: &IdentityHex,
        recipient: RecipientHex,
    ) -> Result<Vec<EncryptedClientShare>, ClientError> {
        let device = DeviceShareOptions {
            proof: ProofVersion::V1,
            is_patient: false,
        };
        self.sealed_client_shares_for(identity, recipient, device)
            .await
    }

    /// Like [`Self::sealed_client_shares`], with options that depend on the device.
    ///
    /// # Errors
    /// As [`Client::client_share`].
    pub async fn sealed_client_shares_for(
        &self,
        identity: &IdentityHex,
        recipient: RecipientHex,
        DeviceShareOptions { proof, is_patient }: DeviceShareOptions,
    ) -> Result<Vec<EncryptedClientShare>, ClientError> {
        let identity = *identity;
        let call_plan = &self.plan_signed(DtaSelection::All, KeySelection::Only)?;
        let CallPlan { group, targets, .. } = call_plan;
        let call = |CallTarget { dta, auth, .. }| async move {
            dta.encrypted_client_share(&auth, &identity, recipient, proof)
                .await
        };

        let Some(group) = group else {
            let each = targets.iter().map(|one| async move {
                let share = call(one.clone())
                    .await
                    .map_err(|source| dta_failure(&one.dta, source))?;

                // A threshold share that is added like a whole key's gives a token that no PIN fits.
                match one.dta.pinned_threshold_share(&one.auth).await {
                    Some(key) => Err(dta_failure(&one.dta, DtaError::stray_part(key))),
                    None => Ok(share),
                }
            });
            return try_join_all(each).await;
        };

        let mut group_call = GroupCall::start(group, call_plan, CallHealthCategory::Issue, call);
        if is_patient {
            group_call.ask_everyone();
        }

        group_call.reach_threshold().await?;
        group_call
            .wait_for_stragglers(if is_patient {
                targets[0].dta.timeout()
            } else {
                GRACE_PERIOD
            })
            .await;

        Ok(group_call
            .into_answers()
            .into_iter()
            .map(|(_, share)| share)
            .collect())
    }

    /// Fetches this customer's server share.
    ///
    /// # Errors
    /// As [`Self::client_share`].
    pub async fn server_share(
        &self,
        which: impl Into<KeySelection<'_>>,
        source: DtaSelection<'_>,
    ) -> Result<IssuedShare<ServerShare>, ClientError> {
        let call_plan = self.plan_signed(source, which.into())?;
        let call = |CallTarget { dta, auth, version }| async move {
            dta.server_share(&auth, version).await
        };
        let (shares, keys) = self.collect(
            &call_plan,
            call_plan
                .call_until_enough(CallHealthCategory::Issue, call)
                .await?,
        )?;
        let share = keys.combine(shares)?;
        Ok(keys.into_issued(share))
    }

    /// Time permits for these distinct identities, for `days` days (1 to 31) from the given day. They are ordered by
    /// identity, then by day. For long lists, use [`Self::permit_chunks`].
    ///
    /// # Errors
    /// As [`Self::client_share`], and [`ClientError::Revoked`].
    pub async fn time_permits(
        &self,
        identities: &[IdentityHex],
        days: DayRange,
        which: impl Into<KeySelection<'_>>,
        source: DtaSelection<'_>,
    ) -> Result<IssuedShare<Vec<Permit>>, ClientError> {
        let chunks = self.permit_chunks(identities, days, which, source).await?;
        chunks.fetch_all().await
    }

    /// Fetches time permits chunk by chunk. Each chunk is verified and combined as it arrives, so a list of any length
    /// needs memory for only one chunk.
    ///
    /// # Errors
    /// As [`Self::client_share`]. Errors in a single chunk come from [`PermitChunks::next`].
    pub async fn permit_chunks<'a>(
        &'a self,
        identities: &'a [IdentityHex],
        days: DayRange,
        which: impl Into<KeySelection<'_>>,
        source: DtaSelection<'_>,
    ) -> Result<PermitChunks<'a>, ClientError> {
        PermitChunks::new(
            self,
            self.plan_signed(source, which.into())?,
            identities,
            days,
        )
        .await
    }

    /// Fetches time permits for this identity, using the tickets that the customer gave this device.
    ///
    /// # Errors
    /// As [`Self::time_permits`], and [`ClientError::NoTicket`].
    pub async fn redeem_time_permits(
        &self,
        tickets: &DeviceTickets,
        identity: &IdentityHex,
        days: DayRange,
        which: impl Into<KeySelection<'_>>,
        source: DtaSelection<'_>,
    ) -> Result<IssuedShare<Vec<Permit>>, ClientError> {
        let call_plan = self.plan_with_tickets(tickets, source, which.into())?;
        let identities = [*identity];
        PermitChunks::new(self, call_plan, &identities, days)
            .await?
            .fetch_all()
            .await
    }

    /// Fetches each D-TA's information about itself and about this customer. In a group, the first t parties are enough.
    ///
    /// # Errors
    /// As [`Self::client_share`].
    pub async fn authorities(
        &self,
        source: DtaSelection<'_>,
    ) -> Result<Vec<(String, AuthorityInfo)>, ClientError> {
        let call_plan = self.plan_signed(source, KeySelection::Only)?;
        let call = |CallTarget { dta, auth, .. }| async move {
            Ok(dta.fetch_authority(&auth).await?.info)
        };
        let infos = call_plan
            .call_until_enough(CallHealthCategory::Other, call)
            .await?;
        Ok(infos
            .into_iter()
            .map(|(dta, info)| (dta.name().to_owned(), info))
            .collect())
    }

    /// Sends one round of a split to a D-TA. Returns the body of the verified reply.
    pub(crate) async fn split_round(
        &self,
        name: &str,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, ClientError> {
        let CallTarget { dta, auth, .. } = &self
            .plan_signed(DtaSelection::One(name), KeySelection::Only)?
            .targets[0];
        dta.split_round(auth, body)
            .await
            .map_err(|source| dta_failure(dta, source))
    }

    /// The pinned master keys of a D-TA.
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`].
    pub fn pinned(&self, name: &str) -> Result<&BTreeMap<KeyVersion, KeyPin>, ClientError> {
        Ok(self.select(DtaSelection::One(name))?[0].pinned())
    }

    pub(crate) fn signer(&self) -> Result<&Arc<SigningKey>, ClientError> {
        self.key.as_ref().ok_or(ClientError::NoKey)
    }

    pub(crate) fn select(
        &self,
        source: DtaSelection<'_>,
    ) -> Result<&[Arc<DtaClient>], ClientError> {
        let DtaSelection::One(name) = source else {
            return Ok(&self.dtas);
        };

        let found = self.dtas.iter().find(|dta| dta.name() == name);
        found
            .map(std::slice::from_ref)
            .ok_or_else(|| ClientError::UnknownDta {
                name: name.to_owned(),
                known: self.names().collect::<Vec<_>>().join(", "),
            })
    }

    /// Plans a call that the customer's key signs.
    pub(crate) fn plan_signed(
        &self,
        source: DtaSelection<'_>,
        which: KeySelection<'_>,
    ) -> Result<CallPlan<'_>, ClientError> {
        let auth = CallAuth::Key(Arc::clone(self.signer()?));
        self.plan_call(source, which, |_| Some(auth.clone()))
    }

    fn plan_with_tickets(
        &self,
        tickets: &DeviceTickets,
        source: DtaSelection<'_>,
        which: KeySelection<'_>,
    ) -> Result<CallPlan<'_>, ClientError> {
        self.plan_call(source, which, |dta| tickets.auth_for(dta.authority_id()))
    }

    /// Chooses the D-TAs to ask. In a group, those without a credential are left out while t parties remain.
    fn plan_call(
        &self,
        source: DtaSelection<'_>,
        which: KeySelection<'_>,
        credential: impl Fn(&DtaClient) -> Option<CallAuth>,
    ) -> Result<CallPlan<'_>, ClientError> {
        let group = self.group().filter(|_| source == DtaSelection::All);
        let mut targets = Vec::new();
        let mut lacking = None;
        for dta in self.select(source)? {
            let version = self.version(dta, which)?;
            match credential(dta) {
                Some(auth) => targets.push(CallTarget {
                    dta: Arc::clone(dta),
                    auth,
                    version,
                }),
                None => lacking = lacking.or(Some(dta.name().to_owned())),
            }
        }

        let call_plan = CallPlan {
            group,
            is_for_whole_key: source == DtaSelection::All,
            targets,
            reserves: Vec::new(),
        };
        match lacking {
            Some(dta) if !call_plan.has_t_parties() => Err(ClientError::NoTicket { dta }),
            _ => Ok(call_plan),
        }
    }

    /// The key version to request. The request always names a pinned key, so a rotation at that D-TA has no effect
    /// until the caller asks for the new key.
    fn version(
        &self,
        dta: &DtaClient,
        which: KeySelection<'_>,
    ) -> Result<Option<KeyVersion>, ClientError> {
        match which {
            KeySelection::Version(version) => Ok(Some(version)),
            KeySelection::Only => Ok(dta.pinned().keys().next().copied()),
            KeySelection::Together(name) => {
                match self.key_combinations.version_of(name, dta.name()) {
                    Some(version) => Ok(Some(version)),
                    None => Err(ClientError::UnknownTogether {
                        name: name.to_owned(),
                        known: self.key_combinations.to_string(),
                    }),
                }
            }
        }
    }

    /// Splits the D-TAs' answers into the issued values and their keys, and checks that those may be combined.
    pub(crate) fn collect<T>(
        &self,
        call_plan: &CallPlan<'_>,
        answers: Vec<(&DtaClient, VerifiedIssuance<T>)>,
    ) -> Result<(Vec<T>, IssuingKeys), ClientError> {
        let part = answers
            .iter()
            .find(|(_, one)| one.is_threshold_share && call_plan.is_for_whole_key);
        let keys = match (call_plan.group, part) {
            (Some(group), _) => IssuingKeys::from_group(group, &self.dtas, &answers),
            (None, Some((dta, part))) => {
                return Err(dta_failure(dta, DtaError::stray_part(part.key)));
            }
            (None, None) => IssuingKeys::from_answers(&answers)?,
        };

        // Keys that are not meant to be combined, as in the middle of a rotation, fit no server share.
        let named = || keys.keys.iter().map(|key| (key.dta.as_str(), key.key));
        if answers.len() > 1 && !self.key_combinations.allows(named()) {
            let keys: Vec<_> = named().map(|(dta, key)| format!("{dta} {key}")).collect();
            return Err(ClientError::NotTogether {
                keys: keys.join(", "),
                known: self.key_combinations.to_string(),
            });
        }

        Ok((
            answers
                .into_iter()
                .map(|(_, verified)| verified.value)
                .collect(),
            keys,
        ))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.names().collect();
        write!(f, "Client({})", names.join(", "))
    }
}

/// Options for a device that decrypts and checks its own shares.
#[derive(Clone, Copy, Debug)]
pub struct DeviceShareOptions {
    /// The newest version of the proof that the device can check. An older D-TA sends version 1 anyway.
    pub proof: ProofVersion,
    /// Gives every member of a group the time of one attempt, because the device found too few good shares before.
    pub is_patient: bool,
}

/// One D-TA to ask, the credential for it, and the key version to request.
#[derive(Clone)]
pub(crate) struct CallTarget {
    pub(crate) dta: Arc<DtaClient>,
    pub(crate) auth: CallAuth,
    pub(crate) version: Option<KeyVersion>,
}

/// The D-TAs to ask. Without a group, all of them must answer.
pub(crate) struct CallPlan<'a> {
    pub(crate) group: Option<&'a DtaGroup>,
    /// Whether the caller wants a result under the customer's whole key, and not under one D-TA's.
    is_for_whole_key: bool,
    pub(crate) targets: Vec<CallTarget>,
    /// The members to ask only if the others fail or take long.
    pub(crate) reserves: Vec<String>,
}

impl CallPlan<'_> {
    fn has_t_parties(&self) -> bool {
        self.are_t_parties(self.targets.iter().map(|one| one.dta.name()))
    }

    /// Whether these members make up at least t parties. Always `false` without a group.
    pub(crate) fn are_t_parties<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> bool {
        self.group.is_some_and(|group| group.spare(names) >= 0)
    }

    /// The answers of all D-TAs, or of the first t parties of a group.
    pub(crate) async fn call_until_enough<T, Call>(
        &self,
        call_kind: CallHealthCategory,
        call: impl Fn(CallTarget) -> Call,
    ) -> Result<Vec<(&DtaClient, T)>, ClientError>
    where
        T: Send + 'static,
        Call: Future<Output = Result<T, DtaError>> + Send + 'static,
    {
        if let Some(group) = self.group {
            return GroupCall::start(group, self, call_kind, call)
                .first_threshold_answers()
                .await;
        }

        let results = join_all(self.targets.iter().cloned().map(call)).await;
        let answers = self
            .targets
            .iter()
            .zip(results)
            .map(|(one, result)| match result {
                Ok(answer) => Ok((&*one.dta, answer)),
                Err(source) => Err(dta_failure(&one.dta, source)),
            });
        answers.collect()
    }

    /// Waits for every D-TA's answer.
    pub(crate) async fn call_all<T, Call>(
        &self,
        call: impl Fn(CallTarget) -> Call,
    ) -> Vec<DtaAnswer<T>>
    where
        Call: Future<Output = Result<T, DtaError>>,
    {
        let results = join_all(self.targets.iter().cloned().map(call)).await;
        self.targets
            .iter()
            .map(|one| &*one.dta)
            .zip(results)
            .map(named_result)
            .collect()
    }

    /// How long the other members get once t parties have answered, where their answers still matter.
    pub(crate) fn straggler_timeout(&self) -> Duration {
        self.targets[0].dta.timeout() / 3
    }
}

/// Consecutive days, in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DayRange {
    /// The first day.
    pub from: PermitDate,
    /// The number of days: 1 to 31.
    pub days: u8,
}

/// The master keys that several D-TAs used for their shares.
pub(crate) struct IssuingKeys {
    suite: Suite,
    commitment: Commitment,
    keys: Vec<DtaKeyVersion>,
    /// In a group, the number of each D-TA that answered.
    numbers: Option<Vec<u8>>,
}

impl IssuingKeys {
    /// All keys must have the same suite and distinct commitments.
    fn from_answers<T>(
        answers: &[(&DtaClient, VerifiedIssuance<T>)],
    ) -> Result<IssuingKeys, ClientError> {
        let (first, VerifiedIssuance { pin, .. }) = &answers[0];
        if let Some((second, other)) = answers
            .iter()
            .find(|(_, other)| other.pin.suite != pin.suite)
        {
            return Err(ClientError::Suites {
                first: first.name().to_owned(),
                first_suite: pin.suite,
                second: second.name().to_owned(),
                second_suite: other.pin.suite,
            });
        }

        let commitments: Vec<_> = answers.iter().map(|(_, one)| one.pin.commitment).collect();
        let keys = answers.iter().map(|(dta, one)| DtaKeyVersion {
            dta: dta.name().to_owned(),
            key: one.key,
        });
        Ok(IssuingKeys {
            suite: pin.suite,
            commitment: Commitment::combine(&commitments)?,
            keys: keys.collect(),
            numbers: None,
        })
    }

    /// Each member has one pin, and loading the group has checked that they fit.
    fn from_group<T>(
        group: &DtaGroup,
        members: &[Arc<DtaClient>],
        answers: &[(&DtaClient, T)],
    ) -> IssuingKeys {
        let keys = members.iter().flat_map(|dta| {
            dta.pinned().keys().map(|key| DtaKeyVersion {
                dta: dta.name().to_owned(),
                key: *key,
            })
        });
        let numbers = answers
            .iter()
            .filter_map(|(dta, _)| group.number_of(dta.name()));

        IssuingKeys {
            suite: group.suite(),
            commitment: group.commitment(),
            keys: keys.collect(),
            numbers: Some(numbers.collect()),
        }
    }

    /// Combines one value from each D-TA that answered: interpolates them in a group, and otherwise adds them.
    pub(crate) fn combine<T: Combine>(&self, values: Vec<T>) -> Result<T, ClientError> {
        Ok(match &self.numbers {
            Some(numbers) => T::interpolate(&Vec::from_iter(numbers.iter().copied().zip(values)))?,
            None => T::sum(&values)?,
        })
    }

    /// In a group, the party of each D-TA that answered.
    pub(crate) fn numbers(&self) -> Option<&[u8]> {
        self.numbers.as_deref()
    }

    /// The key versions, in the order of `customer.toml`.
    pub(crate) fn versions(&self) -> Vec<KeyVersion> {
        self.keys.iter().map(|key| key.key).collect()
    }

    pub(crate) fn into_issued<T>(self, share: T) -> IssuedShare<T> {
        IssuedShare {
            share,
            suite: self.suite,
            commitment: self.commitment,
            keys: self.keys,
        }
    }
}

pub(crate) fn named_result<T>((dta, result): (&DtaClient, Result<T, DtaError>)) -> DtaAnswer<T> {
    (
        dta.name().to_owned(),
        result.map_err(|source| dta_failure(dta, source)),
    )
}

pub(crate) fn dta_failure(dta: &DtaClient, source: DtaError) -> ClientError {
    ClientError::Dta {
        dta: dta.name().to_owned(),
        source: Box::new(source),
    }
}
