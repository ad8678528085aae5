//! Computes approved time permits chunk by chunk.
//!
//! A reply may take seconds, which is too long to hold the secrets, so each chunk borrows them separately. Each chunk
//! also repeats the checks, including the date. A suspension, a revoked signing key or a stricter policy stops further
//! chunks. An identity revoked meanwhile gets no permits.

use std::ops::Range;

use audit::Request as LoggedRequest;
use mpin::ProofVersion;
use state::{CustomerStatus, Operation, Policy};
use wire::api::{AuthorityIdHex, KeyVersion, TimePermitRequest};
use wire::chunk_line::{ChunkLine, Position};
use wire::keys::SigningKey;
use wire::sealed::ReplyContext;
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use super::points::{Issuance, Issued, internal};
use super::revocations::{Marks, revoked_for};
use super::window;
use crate::unlock::keyring::Keyring;

/// Up to this many permits take only a few milliseconds, so they are computed at once, like an ordinary request.
pub(crate) const FEW: usize = 16;

/// Permits that are already charged against the rate limit.
pub(crate) struct PermitOrder {
    pub(crate) request: TimePermitRequest,
    /// The numbers of the chunks in this reply.
    pub(crate) chunks: Range<u32>,
    /// The identity as revocations and the log name it, if the request has only one identity.
    pub(crate) only: Option<Marks>,
    /// The requested master key.
    pub(crate) version: KeyVersion,
    pub(crate) authority_id: AuthorityIdHex,
    pub(crate) logged: LoggedRequest,
    pub(crate) context: ReplyContext,
    pub(crate) proof_version: ProofVersion,
}

impl PermitOrder {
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
    pub(crate) fn are_few(&self) -> bool {
        self.request.permits_in(&self.chunks) <= FEW
    }

    /// Computes one chunk, to be sent once its event is durable.
    ///
    /// # Errors
    /// `unknown-key`, `suspended`, `not-permitted`, `recipient-required`, `wrong-day` or `key-unknown` if something has
    /// changed since the request was approved.
    pub(crate) fn chunk(
        &self,
        number: u32,
        keyring: &Keyring,
        now: u64,
    ) -> Result<Issued, Problem> {
        let gone = || {
            let detail = "the signing key was revoked or has expired";
            Problem::new(ProblemType::UnknownKey, detail)
        };
        let keyid = &self.logged.keyid;
        keyring.verifying_key(keyid, now).ok_or_else(gone)?;
        let caller = keyring.caller(keyid).ok_or_else(gone)?;
        if caller.customer.status != CustomerStatus::Active {
            let detail = "this customer is suspended";
            return Err(Problem::new(ProblemType::Suspended, detail));
        }
        self.check_policy(&caller.customer.policy, now)?;
        let master = caller.master(Some(self.version))?;

        let mut tags = Vec::new();
        let mut revoked = Vec::new();
        for hex in self.request.identities_of(number) {
            let marks = self
                .only
                .unwrap_or_else(|| Marks::of(*hex, master.suite, &keyring.log_key));
            tags.push(marks.tag);
            let customer = &caller.customer.id;
            revoked.extend(revoked_for(
                keyring,
                customer,
                (*hex, &marks),
                &self.request,
            )?);
        }

        let issuance = Issuance {
            authority_id: &self.authority_id,
            master,
            proof_version: self.proof_version,
            logged: self.logged.clone(),
            context: self.context,
        };
        issuance.time_permits(&self.request, number, &tags, revoked)
    }

    /// Checks the policy's rules for each permit. The total was checked and charged before the first.
    fn check_policy(&self, policy: &Policy, now: u64) -> Result<(), Problem> {
        let operation = Operation::TimePermit;
        if !policy.allows(operation) {
            let detail = "the customer's policy no longer allows this";
            return Err(Problem::new(ProblemType::NotPermitted, detail));
        }
        if policy.requires_sealed(operation) && self.request.recipient.is_none() {
            let detail = "the customer's policy now requires permits to be sealed";
            return Err(Problem::new(ProblemType::RecipientRequired, detail));
        }

        window::check_now(now, policy, &self.request)
    }

    /// A chunk as a line of a stream.
    pub(crate) fn line(
        &self,
        number: u32,
        content: &[u8],
        key: &SigningKey,
    ) -> Result<Zeroizing<Vec<u8>>, Problem> {
        let last = number + 1 == self.chunks.end;
        let position = Position { number, last };
        ChunkLine::sign(&self.context, position, content, key).map_err(|error| internal(&error))
    }
}
