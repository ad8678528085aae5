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

use crate::chunks::PermitChunks;
use crate::config::{Config, KeyPin};
use crate::dta::{By, Dta, Manner, SealedShare, Verified};
use crate::error::{ClientError, DtaError};
use crate::group::Group;
use crate::notes::Notes;
use crate::race::{Errand, GRACE, Race, complaint};
use crate::revoke::Answered;
use crate::tickets::{TicketOrder, Tickets};
use crate::together::{Together, Which};

/// Calls D-TAs on a customer's behalf. It can be shared, and calls may run concurrently.
pub struct Client {
    key: Option<Arc<SigningKey>>,
    dtas: Vec<Arc<Dta>>,
    together: Together,
    pub(crate) notes: Arc<Notes>,
}

/// Which D-TAs to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    /// All D-TAs, in parallel. Their shares are added. In a group, those of the first t parties are interpolated.
    All,
    /// Only the named D-TA. The result is a single share, which is useless on its own.
    One(&'a str),
}

/// A verified share or permit. If several D-TAs were asked, it is combined from theirs.
#[derive(Debug)]
pub struct Issued<T> {
    /// The share or the sum of the shares.
    pub share: T,
    /// The suite of all master keys involved.
    pub suite: Suite,
    /// The sum of the keys' pinned commitments, or the group's commitment. The share matches it.
    pub commitment: Commitment,
    /// The master keys involved, in the order of `customer.toml`. In a group these are the threshold shares of all
    /// members, whether or not they answered.
    pub keys: Vec<KeyOf>,
}

/// A master key of a D-TA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyOf {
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
        let notes = Notes::in_files(&config.seen_dir);
        let manner = Manner {
            timeout: config.timeout,
            retry: config.retry,
            seen_dir: &config.seen_dir,
            signer: key.as_ref(),
            notes: &notes,
        };

        let dtas = config.dtas.into_iter().map(|pins| Dta::new(pins, &manner));
        Ok(Client {
            dtas: dtas.collect::<Result<_, _>>()?,
            key,
            together: config.together,
            notes,
        })
    }

    /// The names of the configured D-TAs.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.dtas.iter().map(|dta| dta.name())
    }

    /// The group that the D-TAs form, if they do.
    pub fn group(&self) -> Option<&Group> {
        self.together.group()
    }

    /// The unhealthy members of a group, each with the reason: its last call failed, is overdue, or did not issue. A
    /// call succeeds without such members, so only this method reports them. Waits briefly for calls that are still
    /// running.
    pub async fn troubles(&self) -> Vec<(String, String)> {
        let named = self
            .dtas
            .iter()
            .map(|dta| async { Some((dta.name().to_owned(), complaint(dta).await?)) });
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
        order: &TicketOrder,
        source: Source<'_>,
    ) -> Result<Vec<(String, String)>, ClientError> {
        let signer = self.signer()?;
        let dtas = self.select(source)?;
        let named = |dta: &Arc<Dta>| Ok((dta.name().to_owned(), dta.ticket(signer, order)?));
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
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<Issued<ClientShare>, ClientError> {
        self.client_share_of(self.signed(source, which.into())?, *identity)
            .await
    }

    /// Fetches a client share for this identity, using the tickets that the customer gave this device.
    ///
    /// # Errors
    /// As [`Self::client_share`], and [`ClientError::NoTicket`].
    pub async fn redeem_client_share(
        &self,
        tickets: &Tickets,
        identity: &IdentityHex,
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<Issued<ClientShare>, ClientError> {
        let question = self.by_tickets(tickets, source, which.into())?;
        self.client_share_of(question, *identity).await
    }

    async fn client_share_of(
        &self,
        question: Question<'_>,
        identity: IdentityHex,
    ) -> Result<Issued<ClientShare>, ClientError> {
        let call = |Asked { dta, by, version }| async move {
            dta.client_share(&by, &identity, version).await
        };
        let (shares, keys) =
            self.collect(&question, question.enough(Errand::Issue, call).await?)?;
        let share = keys.combine(shares)?;
        Ok(keys.issued(share))
    }

    /// Fetches each D-TA's client share for `identity`, encrypted to `recipient`. Uses the last key pinned for that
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
    ) -> Result<Vec<SealedShare>, ClientError> {
        let device = ForDevice {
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
        ForDevice { proof, is_patient }: ForDevice,
    ) -> Result<Vec<SealedShare>, ClientError> {
        let identity = *identity;
        let question = &self.signed(Source::All, Which::Only)?;
        let Question { group, asked, .. } = question;
        let call = |Asked { dta, by, .. }| async move {
            dta.sealed_client_share(&by, &identity, recipient, proof)
                .await
        };

        let Some(group) = group else {
            let each = asked.iter().map(|one| async move {
                let share = call(one.clone())
                    .await
                    .map_err(|source| failed(&one.dta, source))?;
                match one.dta.pins_a_part(&one.by).await {
                    Some(key) => Err(failed(&one.dta, DtaError::stray_part(key))),
                    None => Ok(share),
                }
            });
            return try_join_all(each).await;
        };

        let mut race = Race::start(group, question, Errand::Issue, call);
        if is_patient {
            race.ask_everyone();
        }

        race.reach_threshold().await?;
        race.linger(if is_patient {
            asked[0].dta.timeout()
        } else {
            GRACE
        })
        .await;

        Ok(race.answers().into_iter().map(|(_, share)| share).collect())
    }

    /// Fetches this customer's server share.
    ///
    /// # Errors
    /// As [`Self::client_share`].
    pub async fn server_share(
        &self,
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<Issued<ServerShare>, ClientError> {
        let question = self.signed(source, which.into())?;
        let call = |Asked { dta, by, version }| async move { dta.server_share(&by, version).await };
        let (shares, keys) =
            self.collect(&question, question.enough(Errand::Issue, call).await?)?;
        let share = keys.combine(shares)?;
        Ok(keys.issued(share))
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
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<Issued<Vec<Permit>>, ClientError> {
        let chunks = self.permit_chunks(identities, days, which, source).await?;
        chunks.all().await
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
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<PermitChunks<'a>, ClientError> {
        PermitChunks::new(self, self.signed(source, which.into())?, identities, days).await
    }

    /// Fetches time permits for this identity, using the tickets that the customer gave this device.
    ///
    /// # Errors
    /// As [`Self::time_permits`], and [`ClientError::NoTicket`].
    pub async fn redeem_time_permits(
        &self,
        tickets: &Tickets,
        identity: &IdentityHex,
        days: DayRange,
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<Issued<Vec<Permit>>, ClientError> {
        let question = self.by_tickets(tickets, source, which.into())?;
        let identities = [*identity];
        PermitChunks::new(self, question, &identities, days)
            .await?
            .all()
            .await
    }

    /// Fetches each D-TA's information about itself and about this customer. In a group, the first t parties are enough.
    ///
    /// # Errors
    /// As [`Self::client_share`].
    pub async fn authorities(
        &self,
        source: Source<'_>,
    ) -> Result<Vec<(String, AuthorityInfo)>, ClientError> {
        let question = self.signed(source, Which::Only)?;
        let call = |Asked { dta, by, .. }| async move { Ok(dta.introduction(&by).await?.info) };
        let infos = question.enough(Errand::Other, call).await?;
        Ok(infos
            .into_iter()
            .map(|(dta, info)| (dta.name().to_owned(), info))
            .collect())
    }

    /// Sends one round of a split to a D-TA, for `dta request split`. Returns the body of the verified reply.
    #[doc(hidden)]
    pub async fn split_round(&self, name: &str, body: Vec<u8>) -> Result<Vec<u8>, ClientError> {
        let Asked { dta, by, .. } = &self.signed(Source::One(name), Which::Only)?.asked[0];
        dta.split_round(by, body)
            .await
            .map_err(|source| failed(dta, source))
    }

    /// The pinned master keys of a D-TA.
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`].
    pub fn pinned(&self, name: &str) -> Result<&BTreeMap<KeyVersion, KeyPin>, ClientError> {
        Ok(self.select(Source::One(name))?[0].pinned())
    }

    pub(crate) fn signer(&self) -> Result<&Arc<SigningKey>, ClientError> {
        self.key.as_ref().ok_or(ClientError::NoKey)
    }

    pub(crate) fn select(&self, source: Source<'_>) -> Result<&[Arc<Dta>], ClientError> {
        let Source::One(name) = source else {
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
    pub(crate) fn signed(
        &self,
        source: Source<'_>,
        which: Which<'_>,
    ) -> Result<Question<'_>, ClientError> {
        let by = By::Key(Arc::clone(self.signer()?));
        self.question(source, which, |_| Some(by.clone()))
    }

    fn by_tickets(
        &self,
        tickets: &Tickets,
        source: Source<'_>,
        which: Which<'_>,
    ) -> Result<Question<'_>, ClientError> {
        self.question(source, which, |dta| tickets.of(dta.authority_id()))
    }

    /// Chooses the D-TAs to ask. In a group, those without a credential are left out while t parties remain.
    fn question(
        &self,
        source: Source<'_>,
        which: Which<'_>,
        credential: impl Fn(&Dta) -> Option<By>,
    ) -> Result<Question<'_>, ClientError> {
        let group = self.group().filter(|_| source == Source::All);
        let mut asked = Vec::new();
        let mut lacking = None;
        for dta in self.select(source)? {
            let version = self.version(dta, which)?;
            match credential(dta) {
                Some(by) => asked.push(Asked {
                    dta: Arc::clone(dta),
                    by,
                    version,
                }),
                None => lacking = lacking.or(Some(dta.name().to_owned())),
            }
        }

        let question = Question {
            group,
            is_for_the_whole: source == Source::All,
            asked,
            reserves: Vec::new(),
        };
        match lacking {
            Some(dta) if !question.has_t_parties() => Err(ClientError::NoTicket { dta }),
            _ => Ok(question),
        }
    }

    /// The key version to request. If only one key is pinned, the request names it. A rotation at that D-TA then has no
    /// effect until the new key is pinned too.
    fn version(&self, dta: &Dta, which: Which<'_>) -> Result<Option<KeyVersion>, ClientError> {
        match which {
            Which::Version(version) => Ok(Some(version)),
            Which::Only if dta.pinned().len() == 1 => Ok(dta.pinned().keys().next().copied()),
            Which::Only => Ok(None),
            Which::Together(name) => match self.together.version_of(name, dta.name()) {
                Some(version) => Ok(Some(version)),
                None => Err(ClientError::UnknownTogether {
                    name: name.to_owned(),
                    known: self.together.to_string(),
                }),
            },
        }
    }

    /// Splits the D-TAs' answers into the issued values and their keys, and checks that those may be combined.
    pub(crate) fn collect<T>(
        &self,
        question: &Question<'_>,
        answers: Vec<(&Dta, Verified<T>)>,
    ) -> Result<(Vec<T>, Keys), ClientError> {
        let part = answers
            .iter()
            .find(|(_, one)| one.is_part && question.is_for_the_whole);
        let keys = match (question.group, part) {
            (Some(group), _) => Keys::of_group(group, &self.dtas, &answers),
            (None, Some((dta, part))) => return Err(failed(dta, DtaError::stray_part(part.key))),
            (None, None) => Keys::of_each(&answers)?,
        };

        let named = || keys.keys.iter().map(|key| (key.dta.as_str(), key.key));
        if answers.len() > 1 && !self.together.allows(named()) {
            let keys: Vec<_> = named().map(|(dta, key)| format!("{dta} {key}")).collect();
            return Err(ClientError::NotTogether {
                keys: keys.join(", "),
                known: self.together.to_string(),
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
pub struct ForDevice {
    /// The newest version of the proof that the device can check. An older D-TA sends version 1 anyway.
    pub proof: ProofVersion,
    /// Gives every member of a group the time of one attempt, because the device found too few good shares before.
    pub is_patient: bool,
}

/// One D-TA to ask, the credential for it, and the key version to request.
#[derive(Clone)]
pub(crate) struct Asked {
    pub(crate) dta: Arc<Dta>,
    pub(crate) by: By,
    pub(crate) version: Option<KeyVersion>,
}

/// The D-TAs to ask. Without a group, all of them must answer.
pub(crate) struct Question<'a> {
    pub(crate) group: Option<&'a Group>,
    /// Whether the caller wants a result under the customer's whole key, and not under one D-TA's.
    is_for_the_whole: bool,
    pub(crate) asked: Vec<Asked>,
    /// The members to ask only if the others fail or take long.
    pub(crate) reserves: Vec<String>,
}

impl Question<'_> {
    fn has_t_parties(&self) -> bool {
        self.are_t_parties(self.asked.iter().map(|one| one.dta.name()))
    }

    /// Whether these members make up at least t parties. Always `false` without a group.
    pub(crate) fn are_t_parties<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> bool {
        self.group.is_some_and(|group| group.spare(names) >= 0)
    }

    /// The answers of all D-TAs, or of the first t parties of a group.
    pub(crate) async fn enough<T, Call>(
        &self,
        errand: Errand,
        call: impl Fn(Asked) -> Call,
    ) -> Result<Vec<(&Dta, T)>, ClientError>
    where
        T: Send + 'static,
        Call: Future<Output = Result<T, DtaError>> + Send + 'static,
    {
        if let Some(group) = self.group {
            return Race::start(group, self, errand, call).first().await;
        }

        let results = join_all(self.asked.iter().cloned().map(call)).await;
        let answers = self
            .asked
            .iter()
            .zip(results)
            .map(|(one, result)| match result {
                Ok(answer) => Ok((&*one.dta, answer)),
                Err(source) => Err(failed(&one.dta, source)),
            });
        answers.collect()
    }

    /// Waits for every D-TA's answer.
    pub(crate) async fn each<T, Call>(&self, call: impl Fn(Asked) -> Call) -> Vec<Answered<T>>
    where
        Call: Future<Output = Result<T, DtaError>>,
    {
        let results = join_all(self.asked.iter().cloned().map(call)).await;
        self.asked
            .iter()
            .map(|one| &*one.dta)
            .zip(results)
            .map(answered)
            .collect()
    }

    /// How long the other members get once t parties have answered, where their answers still matter.
    pub(crate) fn patience(&self) -> Duration {
        self.asked[0].dta.timeout() / 3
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
pub(crate) struct Keys {
    suite: Suite,
    commitment: Commitment,
    keys: Vec<KeyOf>,
    /// In a group, the number of each D-TA that answered.
    numbers: Option<Vec<u8>>,
}

impl Keys {
    /// All keys must have the same suite and distinct commitments.
    fn of_each<T>(answers: &[(&Dta, Verified<T>)]) -> Result<Keys, ClientError> {
        let (first, Verified { pin, .. }) = &answers[0];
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
        let keys = answers.iter().map(|(dta, one)| KeyOf {
            dta: dta.name().to_owned(),
            key: one.key,
        });
        Ok(Keys {
            suite: pin.suite,
            commitment: Commitment::combine(&commitments)?,
            keys: keys.collect(),
            numbers: None,
        })
    }

    /// Each member has one pin, and loading the group has checked that they fit.
    fn of_group<T>(group: &Group, members: &[Arc<Dta>], answers: &[(&Dta, T)]) -> Keys {
        let keys = members.iter().flat_map(|dta| {
            dta.pinned().keys().map(|key| KeyOf {
                dta: dta.name().to_owned(),
                key: *key,
            })
        });
        let numbers = answers
            .iter()
            .filter_map(|(dta, _)| group.number_of(dta.name()));

        Keys {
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

    /// The key versions, in the order of `customer.toml`.
    pub(crate) fn versions(&self) -> Vec<KeyVersion> {
        self.keys.iter().map(|key| key.key).collect()
    }

    pub(crate) fn issued<T>(self, share: T) -> Issued<T> {
        Issued {
            share,
            suite: self.suite,
            commitment: self.commitment,
            keys: self.keys,
        }
    }
}

pub(crate) fn answered<T>((dta, result): (&Dta, Result<T, DtaError>)) -> Answered<T> {
    (
        dta.name().to_owned(),
        result.map_err(|source| failed(dta, source)),
    )
}

pub(crate) fn failed(dta: &Dta, source: DtaError) -> ClientError {
    ClientError::Dta {
        dta: dta.name().to_owned(),
        source: Box::new(source),
    }
}

#[cfg(test)]
impl Keys {
    /// Keys whose shares are simply added.
    pub(crate) fn adding_up_to(commitment: Commitment) -> Self {
        Self {
            suite: Suite::Ro,
            commitment,
            keys: Vec::new(),
            numbers: None,
        }
    }
}
