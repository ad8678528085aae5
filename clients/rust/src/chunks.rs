//! Permits for lists of any length, from one or several D-TAs, chunk by chunk.

use futures_util::future::{join_all, try_join_all};
use mpin::TimePermit;
use wire::api::{
    IdentityHex, KeyVersion, MAX_CHUNK_PERMITS, MAX_IDENTITIES, PermitDate, TimePermitRequest,
};

use crate::call::{Client, DayRange, Issued, Permit, Question, failed};
use crate::dta::{By, Dta, PermitStream, Verified, VerifiedChunk};
use crate::error::{ClientError, DtaError};

/// The permits for a run of consecutive identities in the list.
#[derive(Debug)]
pub struct Chunk {
    /// How many identities this chunk covers. They follow the previous chunk's identities in the list.
    pub identities: usize,
    /// Ordered by identity, then by day.
    pub permits: Vec<Permit>,
    /// Identities that get no permits.
    pub revoked: Vec<Revoked>,
}

/// An identity that a D-TA has revoked, so it gets no permits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// The revoked identity.
    pub identity: IdentityHex,
    /// The D-TA's name.
    pub dta: String,
    /// The first day without a permit.
    pub from: PermitDate,
}

/// A running fetch of permits. Dropping it cancels the work, at the D-TAs too.
///
/// If a reply is cut short, the fetch resumes at the missing chunk, as long as each attempt delivers at least one
/// chunk.
pub struct PermitChunks<'a> {
    client: &'a Client,
    dtas: Vec<&'a Dta>,
    versions: Vec<Option<KeyVersion>>,
    by: Vec<By<'a>>,
    days: DayRange,
    /// The identities still to request, one batch per request.
    batches: std::vec::IntoIter<&'a [IdentityHex]>,
    reply: Option<Replies<'a>>,
    /// The master keys of all chunks so far.
    keys: Option<Vec<KeyVersion>>,
}

/// The D-TAs' replies to one batch, read in step.
struct Replies<'a> {
    requests: Vec<TimePermitRequest>,
    streams: Vec<PermitStream<'a>>,
    next: u32,
    /// Whether a chunk has arrived since the request was sent.
    progress: bool,
}

impl<'a> PermitChunks<'a> {
    /// Splits the list into batches. For more than one identity, first asks the D-TAs for their limit per request.
    pub(crate) async fn new(
        client: &'a Client,
        by: Vec<By<'a>>,
        identities: &'a [IdentityHex],
        days: DayRange,
        (dtas, versions): Question<'a>,
    ) -> Result<PermitChunks<'a>, ClientError> {
        let each = usize::from(days.days.max(1));
        let mut most = MAX_CHUNK_PERMITS;
        if identities.len() > 1 {
            let signer = client.signer()?;
            let infos = dtas.iter().map(|dta| async move {
                let info = dta.authority(signer).await;
                info.map_err(|source| failed(dta, source))
            });
            let infos = try_join_all(infos).await?;
            let limits = infos.iter().filter_map(|info| info.customer.as_ref());
            let limits = limits.map(|customer| customer.limits.permits_at_once as usize);
            most = limits.min().unwrap_or(most);
        }
        let at_once = (most / each).clamp(1, MAX_IDENTITIES);
        let batches: Vec<_> = identities.chunks(at_once).collect();
        Ok(PermitChunks {
            client,
            dtas,
            versions,
            by,
            days,
            batches: batches.into_iter(),
            reply: None,
            keys: None,
        })
    }

    /// The next chunk, or `None` after the last.
    ///
    /// # Errors
    /// As [`Client::client_share`]. Do not call this again after an error. Start a new list with the remaining
    /// identities.
    pub async fn next(&mut self) -> Result<Option<Issued<Chunk>>, ClientError> {
        loop {
            let Some(mut replies) = self.reply.take() else {
                let Some(batch) = self.batches.next() else {
                    return Ok(None);
                };
                self.reply = Some(self.ask(self.requests(batch)).await?);
                continue;
            };
            if replies.next == replies.requests[0].chunk_count() {
                continue;
            }
            let results = join_all(replies.streams.iter_mut().map(PermitStream::next)).await;
            if replies.progress && results.iter().any(is_cut) {
                let mut requests = replies.requests;
                for request in &mut requests {
                    request.first_chunk = replies.next;
                }
                self.reply = Some(self.ask(requests).await?);
                continue;
            }
            let identities = replies.requests[0].identities_of(replies.next).len();
            let chunk = self.combined(identities, results)?;
            replies.next += 1;
            replies.progress = true;
            self.reply = Some(replies);
            return Ok(Some(chunk));
        }
    }

    /// Fetches all remaining permits.
    pub(crate) async fn all(mut self) -> Result<Issued<Vec<Permit>>, ClientError> {
        let mut all: Option<Issued<Vec<Permit>>> = None;
        while let Some(issued) = self.next().await? {
            if let Some(revoked) = issued.share.revoked.into_iter().next() {
                let Revoked {
                    identity,
                    dta,
                    from,
                } = revoked;
                return Err(ClientError::Revoked {
                    identity,
                    dta,
                    from,
                });
            }
            let permits = issued.share.permits;
            match &mut all {
                Some(all) => all.share.extend(permits),
                None => {
                    all = Some(Issued {
                        share: permits,
                        suite: issued.suite,
                        commitment: issued.commitment,
                        keys: issued.keys,
                    });
                }
            }
        }
        all.ok_or(ClientError::Permits)
    }

    fn requests(&self, identities: &[IdentityHex]) -> Vec<TimePermitRequest> {
        let request = |version: &Option<KeyVersion>| TimePermitRequest {
            identities: identities.to_vec(),
            from: self.days.from,
            days: self.days.days,
            key: *version,
            recipient: None,
            encoding: None,
            proof: true,
            first_chunk: 0,
        };
        self.versions.iter().map(request).collect()
    }

    async fn ask(&self, requests: Vec<TimePermitRequest>) -> Result<Replies<'a>, ClientError> {
        let asked = self.dtas.iter().zip(&self.by).zip(&requests);
        let opened = asked.map(|((dta, by), request)| async move {
            let stream = dta.permit_stream(*by, request).await;
            stream.map_err(|source| failed(dta, source))
        });
        let streams = try_join_all(opened).await?;
        Ok(Replies {
            next: requests[0].first_chunk,
            requests,
            streams,
            progress: false,
        })
    }

    fn combined(
        &mut self,
        identities: usize,
        results: Vec<Result<Verified<VerifiedChunk>, DtaError>>,
    ) -> Result<Issued<Chunk>, ClientError> {
        let (of_dtas, keys) = self.client.collect(&self.dtas, results)?;
        let versions = keys.versions();
        // The request named no key, and a D-TA rotated its key between chunks. All permits must use the same keys.
        if *self.keys.get_or_insert_with(|| versions.clone()) != versions {
            return Err(ClientError::Permits);
        }
        let mut revoked: Vec<Revoked> = Vec::new();
        for (dta, chunk) in self.dtas.iter().zip(&of_dtas) {
            for one in &chunk.revoked {
                if !revoked.iter().any(|known| known.identity == one.identity) {
                    revoked.push(Revoked {
                        identity: one.identity,
                        dta: dta.name().to_owned(),
                        from: one.from,
                    });
                }
            }
        }
        let permits = combine_permits(of_dtas, &revoked)?;
        Ok(keys.issued(Chunk {
            identities,
            permits,
            revoked,
        }))
    }
}

/// Whether the reply was cut short, in which case another attempt may succeed.
fn is_cut<T>(result: &Result<T, DtaError>) -> bool {
    match result {
        Err(DtaError::Cut { .. } | DtaError::Timeout(_)) => true,
        Err(DtaError::Broken { claim, .. }) => claim.kind().is_failure(),
        _ => false,
    }
}

/// Adds the permits of all D-TAs for each identity and day. Skips identities that any D-TA has revoked.
fn combine_permits(
    of_dtas: Vec<VerifiedChunk>,
    revoked: &[Revoked],
) -> Result<Vec<Permit>, ClientError> {
    let given = |chunk: VerifiedChunk| {
        let permits = chunk.permits.into_iter();
        permits.filter(|permit| !revoked.iter().any(|one| one.identity == permit.identity))
    };
    let mut columns: Vec<_> = of_dtas.into_iter().map(given).collect();
    let mut combined = Vec::new();
    loop {
        let row: Vec<_> = columns.iter_mut().filter_map(Iterator::next).collect();
        let Some(first) = row.first() else {
            return Ok(combined);
        };
        let (identity, day) = (first.identity, first.day);
        let together = row
            .iter()
            .all(|permit| (permit.identity, permit.day) == (identity, day));
        if row.len() != columns.len() || !together {
            return Err(ClientError::Permits);
        }
        let permits: Vec<_> = row.into_iter().map(|permit| permit.permit).collect();
        combined.push(Permit {
            identity,
            day,
            permit: TimePermit::combine(&permits)?,
        });
    }
}
