//! Permits for lists of any length, from one or several D-TAs, chunk by chunk.

use std::time::Duration;

use futures_util::future::join_all;
use mpin::{PermitChunkError, ProvenPermits};
use tokio::sync::watch;
use tokio::time::sleep;
use wire::api::{
    IdentityHex, KeyRole, KeyVersion, MAX_CHUNK_PERMITS, MAX_IDENTITIES, PermitDate,
    TimePermitRequest,
};

use crate::capabilities::SurveyWait;
use crate::client::{CallPlan, CallTarget, Client, DayRange, IssuedShare, Permit, dta_failure};
use crate::dta::{PermitPointCache, PermitStream, VerifiedChunk, VerifiedIssuance};
use crate::error::{ClientError, DtaError};
use crate::group_call::{self, CallHealthCategory};

/// How far a member's reply may fall behind another's. A repeated request counts against the others' rate limits again.
const MAX_LAG: Duration = Duration::from_secs(2);

/// The permits for a run of consecutive identities in the list.
#[derive(Debug)]
pub struct CombinedPermitChunk {
    /// How many identities this chunk covers. They follow the previous chunk's identities in the list.
    pub identities: usize,
    /// Ordered by identity, then by day.
    pub permits: Vec<Permit>,
    /// Identities that get no permits.
    pub revoked: Vec<RevocationNotice>,
}

/// An identity that a D-TA has revoked, so it gets no permits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationNotice {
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
/// chunk. In a group, the t parties whose first chunks come first are read in step. If one fails or lags, the fetch
/// resumes with the others, as far as they can.
pub struct PermitChunks<'a> {
    client: &'a Client,
    call_plan: CallPlan<'a>,
    days: DayRange,
    /// The identities still to request, one batch per request.
    batches: std::vec::IntoIter<&'a [IdentityHex]>,
    reply: Option<BatchReplies>,
    /// The master keys of all chunks so far.
    keys: Option<Vec<KeyVersion>>,
}

/// The D-TAs' replies to one batch, read in step.
struct BatchReplies {
    /// The batch's request. Its `first_chunk` is the chunk that comes next.
    request: TimePermitRequest,
    streams: Vec<PermitStream>,
}

impl<'a> PermitChunks<'a> {
    /// Splits the list into batches. For more than one identity, first asks the D-TAs for their limit per request.
    pub(crate) async fn new(
        client: &'a Client,
        call_plan: CallPlan<'a>,
        identities: &'a [IdentityHex],
        days: DayRange,
    ) -> Result<PermitChunks<'a>, ClientError> {
        let each = usize::from(days.days.max(1));
        let mut max_permits = MAX_CHUNK_PERMITS;
        if identities.len() > 1 {
            let survey = call_plan
                .survey(&[KeyRole::Permit], SurveyWait::No)
                .await
                .answered()?;
            // If too few members issue permits, keep the default: the request itself then reports their refusal.
            max_permits = survey
                .limits()
                .map_or(max_permits, |limits| limits.permits_at_once as usize);
        }

        let at_once = (max_permits / each).clamp(1, MAX_IDENTITIES);
        let batches: Vec<_> = identities.chunks(at_once).collect();
        Ok(PermitChunks {
            client,
            call_plan,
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
    pub async fn next(&mut self) -> Result<Option<IssuedShare<CombinedPermitChunk>>, ClientError> {
        let unread =
            |replies: &BatchReplies| replies.request.first_chunk < replies.request.chunk_count();
        let (mut replies, chunks) = match self.reply.take().filter(unread) {
            Some(replies) => self.read_or_resend(replies).await?,
            None => match self.batches.next() {
                Some(batch) => self.send_request(self.request(batch)).await?,
                None => return Ok(None),
            },
        };

        let chunk = self.combine_chunks(&replies, chunks)?;
        replies.request.first_chunk += 1;
        self.reply = Some(replies);
        Ok(Some(chunk))
    }

    /// Fetches all remaining permits.
    pub(crate) async fn fetch_all(mut self) -> Result<IssuedShare<Vec<Permit>>, ClientError> {
        let mut all: Option<IssuedShare<Vec<Permit>>> = None;
        while let Some(issued) = self.next().await? {
            if let Some(revoked) = issued.share.revoked.into_iter().next() {
                let RevocationNotice {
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
                    all = Some(IssuedShare {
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

    fn request(&self, identities: &[IdentityHex]) -> TimePermitRequest {
        TimePermitRequest {
            identities: identities.to_vec(),
            from: self.days.from,
            days: self.days.days,
            key: None,
            recipient: None,
            encoding: None,
            proof: true,
            first_chunk: 0,
        }
    }

    /// Sends the request, and reads each reply's first chunk.
    async fn send_request(
        &self,
        request: TimePermitRequest,
    ) -> Result<(BatchReplies, Vec<VerifiedIssuance<VerifiedChunk>>), ClientError> {
        let points = PermitPointCache::default();
        let is_group = self.call_plan.group.is_some();
        let call = |CallTarget { dta, auth, version }| {
            let points = points.clone();
            let request = TimePermitRequest {
                key: version,
                ..request.clone()
            };
            async move {
                let mut stream = dta.permit_stream(&auth, &request, &points).await?;
                let first = next_chunk(&mut stream, is_group).await?;
                Ok((stream, first))
            }
        };

        let answers = self
            .call_plan
            .call_until_enough(CallHealthCategory::Issue, call)
            .await?;
        let (streams, chunks) = answers.into_iter().map(|(_, answer)| answer).unzip();
        Ok((BatchReplies { request, streams }, chunks))
    }

    /// Reads each reply's next chunk, or asks again from that chunk on.
    async fn read_or_resend(
        &mut self,
        mut replies: BatchReplies,
    ) -> Result<(BatchReplies, Vec<VerifiedIssuance<VerifiedChunk>>), ClientError> {
        let results = self.next_of_each(&mut replies.streams).await;
        let is_cut = results.iter().any(is_cut);
        let mut chunks = Vec::new();
        for (stream, result) in replies.streams.iter().zip(results) {
            match (result, self.call_plan.group) {
                (Ok(chunk), _) => chunks.push(chunk),
                (failure, Some(_)) => {
                    group_call::record_outcome(&stream.dta, CallHealthCategory::Issue, &failure);
                    self.call_plan.reserves.push(stream.dta.name().to_owned());
                }
                (Err(_), None) if is_cut => {}
                (Err(source), None) => return Err(dta_failure(&stream.dta, source)),
            }
        }

        if chunks.len() == replies.streams.len() {
            return Ok((replies, chunks));
        }

        drop(replies.streams);
        self.send_request(replies.request).await
    }

    /// Reads the next chunk of each stream. Once one member has sent its chunk, a member that the group can do without
    /// gets only [`MAX_LAG`].
    async fn next_of_each(
        &self,
        streams: &mut [PermitStream],
    ) -> Vec<Result<VerifiedIssuance<VerifiedChunk>, DtaError>> {
        let call_plan = &self.call_plan;
        let one_has_sent = &watch::Sender::new(false);
        let can_do_without = |name: &str| {
            let well = call_plan
                .targets
                .iter()
                .map(|one| &one.dta)
                .filter(|dta| dta.health.borrow().is_healthy());
            let others = well.map(|dta| dta.name()).filter(|other| {
                *other != name && !call_plan.reserves.iter().any(|one| one == other)
            });
            call_plan.are_t_parties(others)
        };

        let each = streams.iter_mut().map(|stream| {
            let is_spare = can_do_without(stream.dta.name());
            async move {
                let lagging = async {
                    let _ = one_has_sent.subscribe().wait_for(|has| *has).await;
                    sleep(MAX_LAG).await;
                };
                let chunk = tokio::select! {
                    biased;
                    chunk = next_chunk(stream, call_plan.group.is_some()) => chunk,
                    () = lagging, if is_spare => Err(DtaError::Timeout(MAX_LAG)),
                };

                if chunk.is_ok() {
                    one_has_sent.send_replace(true);
                }
                chunk
            }
        });
        join_all(each).await
    }

    fn combine_chunks(
        &mut self,
        BatchReplies { request, streams }: &BatchReplies,
        chunks: Vec<VerifiedIssuance<VerifiedChunk>>,
    ) -> Result<IssuedShare<CombinedPermitChunk>, ClientError> {
        let dtas = || streams.iter().map(|stream| &*stream.dta);
        let (dta_chunks, keys) = self
            .client
            .collect(&self.call_plan, dtas().zip(chunks).collect())?;

        let versions = keys.versions();
        // The request named no key, and a D-TA rotated its key between chunks. All permits must use the same keys.
        if *self.keys.get_or_insert_with(|| versions.clone()) != versions {
            return Err(ClientError::Permits);
        }

        let mut revoked: Vec<RevocationNotice> = Vec::new();
        for (dta, chunk) in dtas().zip(&dta_chunks) {
            for one in &chunk.revoked {
                if !revoked.iter().any(|known| known.identity == one.identity) {
                    revoked.push(RevocationNotice {
                        identity: one.identity,
                        dta: dta.name().to_owned(),
                        from: one.from,
                    });
                }
            }
        }

        let proven: Vec<_> = dta_chunks.into_iter().map(|chunk| chunk.permits).collect();
        let combined =
            ProvenPermits::combine(&proven, keys.numbers()).map_err(|error| match error {
                PermitChunkError::BadPermit { dta, source } => {
                    dta_failure(&streams[dta].dta, source.into())
                }
                PermitChunkError::Combine(error) => error.into(),
            })?;

        let mut permits = Vec::new();
        for ((identity, day), permit) in request.permits_of(request.first_chunk).zip(combined) {
            if let Some(permit) = permit {
                permits.push(Permit {
                    identity,
                    day,
                    permit,
                });
            }
        }

        Ok(keys.into_issued(CombinedPermitChunk {
            identities: request.identities_of(request.first_chunk).len(),
            permits,
            revoked,
        }))
    }
}

/// Reads a stream's next chunk. A group can do without a member that sends a bad point, so in a group each point is
/// checked before the permits are combined.
async fn next_chunk(
    stream: &mut PermitStream,
    is_group: bool,
) -> Result<VerifiedIssuance<VerifiedChunk>, DtaError> {
    let chunk = stream.next().await?;
    if is_group {
        chunk.value.permits.check_subgroups()?;
    }
    Ok(chunk)
}

/// Whether the reply was cut short, in which case another attempt may succeed.
fn is_cut<T>(result: &Result<T, DtaError>) -> bool {
    match result {
        Err(DtaError::Cut { .. } | DtaError::Timeout(_)) => true,
        Err(DtaError::Broken { claim, .. }) => claim.kind().is_failure(),
        _ => false,
    }
}
