//! A customer's calls. Each goes to one D-TA, or to all in parallel with the results combined.

use std::collections::BTreeMap;
use std::fmt;

use futures_util::future::{join_all, try_join_all};
use mpin::{ClientShare, Commitment, ServerShare, TimePermit};
use wire::api::{AuthorityInfo, IdentityHex, KeyVersion, PermitDate, RecipientHex, Suite};
use wire::keys::SigningKey;

use crate::chunks::PermitChunks;
use crate::config::{Config, KeyPin};
use crate::dta::{By, Dta, Manner, SealedShare, Verified};
use crate::error::{ClientError, DtaError};
use crate::tickets::{TicketOrder, Tickets};
use crate::together::{Together, Which};

/// Calls D-TAs on a customer's behalf. It can be shared, and calls may run concurrently.
pub struct Client {
    key: Option<SigningKey>,
    dtas: Vec<Dta>,
    together: Together,
}

/// Which D-TAs to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    /// All D-TAs, in parallel. Their shares are added.
    All,
    /// Only the named D-TA. The result is a single share, which is useless on its own.
    One(&'a str),
}

/// A verified share or permit. If several D-TAs were asked, it is the sum of theirs.
#[derive(Debug)]
pub struct Issued<T> {
    /// The share or the sum of the shares.
    pub share: T,
    /// The suite of all master keys involved.
    pub suite: Suite,
    /// The sum of the keys' pinned commitments. The share matches this sum.
    pub commitment: Commitment,
    /// The master keys involved, in the order of `customer.toml`.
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
        let manner = Manner {
            timeout: config.timeout,
            retry: config.retry,
            seen_dir: &config.seen_dir,
        };
        let dtas = config.dtas.into_iter();
        let dtas = dtas.map(|pins| Dta::new(pins, &manner));
        Ok(Client {
            key: config.key,
            dtas: dtas.collect::<Result<_, _>>()?,
            together: config.together,
        })
    }

    /// The names of the configured D-TAs.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.dtas.iter().map(Dta::name)
    }

    /// Signs one ticket per D-TA for a device, and returns each with the D-TA's name. Sends nothing.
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
        let named = |dta: &&Dta| Ok((dta.name().to_owned(), dta.ticket(signer, order)?));
        dtas.iter().map(named).collect()
    }

    /// Fetches a client share for this identity, under the master keys that `which` selects.
    ///
    /// # Errors
    /// [`ClientError`] names the first D-TA, in file order, that did not return a valid share.
    pub async fn client_share(
        &self,
        identity: &IdentityHex,
        which: impl Into<Which<'_>>,
        source: Source<'_>,
    ) -> Result<Issued<ClientShare>, ClientError> {
        let signer = self.signer()?;
        let question = self.choose(source, which.into())?;
        self.client_share_by(vec![By::Key(signer); question.0.len()], identity, question)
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
        let question = self.choose(source, which.into())?;
        self.client_share_by(by_tickets(tickets, &question.0)?, identity, question)
            .await
    }

    async fn client_share_by(
        &self,
        by: Vec<By<'_>>,
        identity: &IdentityHex,
        (dtas, versions): Question<'_>,
    ) -> Result<Issued<ClientShare>, ClientError> {
        let asked = dtas.iter().zip(versions).zip(by);
        let asked = asked.map(|((dta, version), by)| dta.client_share(by, identity, version));
        let (shares, keys) = self.collect(&dtas, join_all(asked).await)?;
        Ok(keys.issued(ClientShare::combine(&shares)?))
    }

    /// Fetches each D-TA's client share for `identity`, sealed to `recipient`. Uses the last key pinned for that D-TA.
    ///
    /// # Errors
    /// As [`Client::client_share`].
    pub async fn sealed_client_shares(
        &self,
        identity: &IdentityHex,
        recipient: RecipientHex,
    ) -> Result<Vec<SealedShare>, ClientError> {
        let (signer, dtas) = (self.signer()?, self.select(Source::All)?);
        try_join_all(dtas.into_iter().map(|dta| async move {
            dta.sealed_client_share(signer, identity, recipient)
                .await
                .map_err(|source| failed(dta, source))
        }))
        .await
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
        let signer = self.signer()?;
        let (dtas, versions) = self.choose(source, which.into())?;
        let asked = dtas
            .iter()
            .zip(versions)
            .map(|(dta, version)| dta.server_share(signer, version));
        let (shares, keys) = self.collect(&dtas, join_all(asked).await)?;
        Ok(keys.issued(ServerShare::combine(&shares)?))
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
        let signer = self.signer()?;
        let question = self.choose(source, which.into())?;
        let by = vec![By::Key(signer); question.0.len()];
        PermitChunks::new(self, by, identities, days, question).await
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
        let question = self.choose(source, which.into())?;
        let by = by_tickets(tickets, &question.0)?;
        let identities = [*identity];
        let chunks = PermitChunks::new(self, by, &identities, days, question).await?;
        chunks.all().await
    }

    /// Fetches each D-TA's information about itself and about this customer.
    ///
    /// # Errors
    /// As [`Self::client_share`].
    pub async fn authorities(
        &self,
        source: Source<'_>,
    ) -> Result<Vec<(String, AuthorityInfo)>, ClientError> {
        let dtas = self.select(source)?;
        let signer = self.signer()?;
        let asked = dtas.iter().map(|dta| dta.authority(signer));
        let named = |(dta, result): (&&Dta, Result<AuthorityInfo, DtaError>)| match result {
            Ok(info) => Ok((dta.name().to_owned(), info)),
            Err(source) => Err(failed(dta, source)),
        };
        dtas.iter().zip(join_all(asked).await).map(named).collect()
    }

    /// The pinned master keys of a D-TA.
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`].
    pub fn pinned(&self, name: &str) -> Result<&BTreeMap<KeyVersion, KeyPin>, ClientError> {
        Ok(self.select(Source::One(name))?[0].pinned())
    }

    pub(crate) fn signer(&self) -> Result<&SigningKey, ClientError> {
        self.key.as_ref().ok_or(ClientError::NoKey)
    }

    pub(crate) fn select(&self, source: Source<'_>) -> Result<Vec<&Dta>, ClientError> {
        let Source::One(name) = source else {
            return Ok(self.dtas.iter().collect());
        };
        let found = self.dtas.iter().find(|dta| dta.name() == name);
        found
            .map(|dta| vec![dta])
            .ok_or_else(|| ClientError::UnknownDta {
                name: name.to_owned(),
                known: self.names().collect::<Vec<_>>().join(", "),
            })
    }

    /// Chooses the D-TAs to ask and the key version for each. If only one key is pinned, the request names it. A
    /// rotation at that D-TA then has no effect until the new key is pinned too.
    fn choose(&self, source: Source<'_>, which: Which<'_>) -> Result<Question<'_>, ClientError> {
        let dtas = self.select(source)?;
        let version = |dta: &&Dta| match which {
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
        };
        let versions = dtas.iter().map(version).collect::<Result<_, _>>()?;
        Ok((dtas, versions))
    }

    /// Collects the D-TAs' results, and checks that their keys may be combined.
    pub(crate) fn collect<T>(
        &self,
        dtas: &[&Dta],
        results: Vec<Result<Verified<T>, DtaError>>,
    ) -> Result<(Vec<T>, Keys), ClientError> {
        let (values, keys) = Keys::collect(dtas, results)?;
        let named = || keys.keys.iter().map(|key| (key.dta.as_str(), key.key));
        if dtas.len() > 1 && !self.together.allows(named()) {
            let keys: Vec<_> = named().map(|(dta, key)| format!("{dta} {key}")).collect();
            return Err(ClientError::NotTogether {
                keys: keys.join(", "),
                known: self.together.to_string(),
            });
        }
        Ok((values, keys))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.names().collect();
        write!(f, "Client({})", names.join(", "))
    }
}

/// The D-TAs to ask, and the key version to request from each.
pub(crate) type Question<'a> = (Vec<&'a Dta>, Vec<Option<KeyVersion>>);

fn by_tickets<'a>(tickets: &'a Tickets, dtas: &[&Dta]) -> Result<Vec<By<'a>>, ClientError> {
    let by = dtas.iter().map(|dta| match tickets.of(dta.authority_id()) {
        Some(ticket) => Ok(By::Ticket(ticket, tickets.key())),
        None => Err(ClientError::NoTicket {
            dta: dta.name().to_owned(),
        }),
    });
    by.collect()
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
}

impl Keys {
    /// Splits the results into the issued values and their keys. All keys must have the same suite and distinct
    /// commitments.
    fn collect<T>(
        dtas: &[&Dta],
        results: Vec<Result<Verified<T>, DtaError>>,
    ) -> Result<(Vec<T>, Keys), ClientError> {
        let mut values = Vec::with_capacity(results.len());
        let mut commitments = Vec::with_capacity(results.len());
        let mut keys: Vec<KeyOf> = Vec::with_capacity(results.len());
        let mut first_suite = None;
        for (dta, result) in dtas.iter().zip(results) {
            let verified = result.map_err(|source| failed(dta, source))?;
            let suite = *first_suite.get_or_insert(verified.pin.suite);
            if suite != verified.pin.suite {
                return Err(ClientError::Suites {
                    first: keys[0].dta.clone(),
                    first_suite: suite,
                    second: dta.name().to_owned(),
                    second_suite: verified.pin.suite,
                });
            }
            values.push(verified.value);
            commitments.push(verified.pin.commitment);
            keys.push(KeyOf {
                dta: dta.name().to_owned(),
                key: verified.key,
            });
        }
        let suite = first_suite.expect("a configuration names at least one D-TA");
        let commitment = Commitment::combine(&commitments)?;
        let keys = Keys {
            suite,
            commitment,
            keys,
        };
        Ok((values, keys))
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

pub(crate) fn failed(dta: &Dta, source: DtaError) -> ClientError {
    ClientError::Dta {
        dta: dta.name().to_owned(),
        source: Box::new(source),
    }
}
