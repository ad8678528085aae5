//! Computes approved time permits chunk by chunk.
//!
//! A reply may take seconds, which is too long to hold the secrets, so each chunk borrows them separately. Each chunk
//! also repeats the checks, including the date. A suspension, a revoked signing key or a stricter policy stops further
//! chunks. An identity revoked meanwhile gets no permits.

use std::ops::Range;

use audit::IssuanceRequestFields as LoggedRequest;
use mpin::ProofVersion;
use state::{CustomerPolicy, CustomerStatus, PolicyOperation};
use wire::api::{AuthorityIdHex, KeyVersion, TimePermitRequest};
use wire::chunk_line::{ChunkLine, ChunkPosition};
use wire::keys::SigningKey;
use wire::sealed::ReplyContext;
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use super::permit_window;
use super::revocations::{IdentityDigests, find_revocation};
use super::shares::{IssuanceContext, IssuedReply, internal};
use crate::unlock::keyring::UnlockedKeyring;

/// Up to this many permits take only a few milliseconds, so they are computed at once, like an ordinary request.
pub(crate) const MAX_INLINE_PERMITS: usize = 16;

/// Permits that are already charged against the rate limit.
pub(crate) struct ApprovedPermitRequest {
    pub(crate) request: TimePermitRequest,
    /// The numbers of the chunks in this reply.
    pub(crate) chunks: Range<u32>,
    /// The identity as revocations and the log name it, if the request has only one identity.
    pub(crate) single_identity: Option<IdentityDigests>,
    /// The requested master key.
    pub(crate) version: KeyVersion,
    pub(crate) authority_id: AuthorityIdHex,
    pub(crate) logged: LoggedRequest,
    pub(crate) context: ReplyContext,
    pub(crate) proof_version: ProofVersion,
}

impl ApprovedPermitRequest {
    /// How many permits the request asks for in this chunk.
    pub(crate) fn permits_in(&self, number: u32) -> usize {
        self.request.permits_in(&(number..number + 1))
    }

    /// The first chunk of the next document, or `None` if this document has the last chunk.
    pub(crate) fn next_chunk(&self) -> Option<u32> {
        let next = self.chunks.end;
        (next < self.request.chunk_count()).then_some(next)
    }

    /// Whether computing all the permits takes only a few milliseconds.
    pub(crate) fn is_small(&self) -> bool {
        self.request.permits_in(&self.chunks) <= MAX_INLINE_PERMITS
    }

    /// Computes one chunk, to be sent once its event is durable.
    ///
    /// # Errors
    /// `unknown-key`, `suspended`, `not-permitted`, `recipient-required`, `wrong-day` or `key-unknown` if something has
    /// changed since the request was approved.
    pub(crate) fn compute_chunk(
        &self,
        number: u32,
        keyring: &UnlockedKeyring,
        now: u64,
    ) -> Result<IssuedReply, Problem> {
        let gone = || {
            let detail = "the signing key was revoked or has expired";
            Problem::new(ProblemType::UnknownKey, detail)
        };

        // Check again: the key, the customer or the policy may have changed since the request was approved.
        let keyid = &self.logged.keyid;
        keyring.verifying_key(keyid, now).ok_or_else(gone)?;
        let caller = keyring.caller(keyid).ok_or_else(gone)?;
        if caller.customer.status != CustomerStatus::Active {
            let detail = "this customer is suspended";
            return Err(Problem::new(ProblemType::Suspended, detail));
        }
        self.check_policy(&caller.customer.policy, now)?;
        let master = caller.select_master_key(Some(self.version))?;

        let mut tags = Vec::new();
        let mut revoked = Vec::new();
        for hex in self.request.identities_of(number) {
            let digests = self
                .single_identity
                .unwrap_or_else(|| IdentityDigests::compute(*hex, master.suite, &keyring.log_key));
            tags.push(digests.tag);
            let customer = &caller.customer.id;
            revoked.extend(find_revocation(
                keyring,
                customer,
                (*hex, &digests),
                &self.request,
            )?);
        }

        let issuance = IssuanceContext {
            authority_id: &self.authority_id,
            master,
            proof_version: self.proof_version,
            logged: self.logged.clone(),
            context: self.context,
        };
        issuance.time_permits(&self.request, number, &tags, revoked)
    }

    /// Checks the policy's rules for each permit. The total was checked and charged before the first.
    fn check_policy(&self, policy: &CustomerPolicy, now: u64) -> Result<(), Problem> {
        let operation = PolicyOperation::TimePermit;
        if !policy.allows(operation) {
            let detail = "the customer's policy no longer allows this";
            return Err(Problem::new(ProblemType::NotPermitted, detail));
        }
        if policy.requires_encryption(operation) && self.request.recipient.is_none() {
            let detail = "the customer's policy now requires time permits to be encrypted";
            return Err(Problem::new(ProblemType::RecipientRequired, detail));
        }

        permit_window::check_now(now, policy, &self.request)
    }

    /// A chunk as a line of a stream.
    pub(crate) fn sign_line(
        &self,
        number: u32,
        content: &[u8],
        key: &SigningKey,
    ) -> Result<Zeroizing<Vec<u8>>, Problem> {
        let last = number + 1 == self.chunks.end;
        let position = ChunkPosition { number, last };
        ChunkLine::sign(&self.context, position, content, key).map_err(|error| internal(&error))
    }
}
