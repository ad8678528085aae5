//! Computes the points, reply bodies and audit events for the three things a D-TA issues.
//!
//! This module neither decides nor sends. The caller logs the event, and sends the body only once the entry is durable.

use audit::{AuditEvent, IdentityTag, IssuanceRequestFields as LoggedRequest};
use mpin::{Day, IdentityPoint, PermitPoint, ProofError, ProofVersion, ShareProof};
use wire::api::{
    AuthorityIdHex, Blind, ClientShareReply, ClientShareRequest, IdentityHex, IssuedPermit,
    PermitChunk, PointEncoding, ProofHex, RecipientHex, RevokedIdentity, ServerShareReply,
    ServerShareRequest, ShareHex, TimePermitRequest, share_proof_context,
};
use wire::sealed::{ReplyContext, SealedReply};
use wire::{Problem, ProblemType};
use zeroize::Zeroizing;

use crate::unlock::keyring::{UnlockedMasterKey, mpin_identity};

/// A reply to send once its event is durable.
pub(crate) struct IssuedReply {
    /// The reply's body, encrypted if a recipient was named.
    pub(crate) body: Zeroizing<Vec<u8>>,
    pub(crate) event: AuditEvent,
}

/// The key and the request that an issuance is for.
pub(crate) struct IssuanceContext<'a> {
    pub(crate) authority_id: &'a AuthorityIdHex,
    pub(crate) master: &'a UnlockedMasterKey,
    /// The version of the proof, if the request asks for one.
    pub(crate) proof_version: ProofVersion,
    pub(crate) logged: LoggedRequest,
    /// What an encrypted reply is bound to.
    pub(crate) context: ReplyContext,
}

impl IssuanceContext<'_> {
    /// `s * A`. The caller passes `A`, having already computed it for the log.
    pub(crate) fn client_share(
        self,
        request: &ClientShareRequest,
        point: &IdentityPoint,
        tag: IdentityTag,
    ) -> Result<IssuedReply, Problem> {
        let secret = self.master.secret.to_secret();
        let (share, proof) = match request.proof {
            true => self.issue_with_proof(|version, context| {
                secret.proven_client_share(point, version, context)
            })?,
            false => (secret.client_share(point), None),
        };

        let reply = ClientShareReply {
            share: ShareHex::from_bytes(share.encode(encoding(request.encoding)).as_slice()),
            key: self.master.info.key,
            commitment: self.master.info.commitment,
            part: self.master.threshold.is_some(),
            proof,
            blind: blind()?,
        };
        let body = self.encrypt_if_requested(request.recipient.as_ref(), reply.to_json())?;

        // Log nothing derived from the share: with its hash, the thief of a device token could test PINs offline.
        let event = AuditEvent::ClientShare {
            request: self.logged,
            identity: tag,
        };
        Ok(IssuedReply { body, event })
    }

    /// `s * Q`.
    pub(crate) fn server_share(self, request: &ServerShareRequest) -> Result<IssuedReply, Problem> {
        let share = self.master.secret.to_secret().server_share();
        let reply = ServerShareReply {
            share: ShareHex::from_bytes(share.encode(encoding(request.encoding)).as_slice()),
            key: self.master.info.key,
            commitment: self.master.info.commitment,
            part: self.master.threshold.is_some(),
            blind: blind()?,
        };
        let body = self.encrypt_if_requested(request.recipient.as_ref(), reply.to_json())?;

        let event = AuditEvent::ServerShare {
            request: self.logged,
        };
        Ok(IssuedReply { body, event })
    }

    /// `s * A_T` for each identity and day of one chunk, except for revoked identities. `tags` has one for each identity.
    pub(crate) fn time_permits(
        self,
        request: &TimePermitRequest,
        chunk: u32,
        tags: &[IdentityTag],
        revoked: Vec<RevokedIdentity>,
    ) -> Result<IssuedReply, Problem> {
        let suite = self.master.suite;

        // Drop revoked identities before any multiplication, so that their permits are never computed.
        let is_allowed = |id: &IdentityHex| !revoked.iter().any(|one| one.identity == *id);
        let asked: Vec<_> = request
            .permits_of(chunk)
            .filter(|(id, _)| is_allowed(id))
            .collect();
        let points: Vec<_> = asked
            .iter()
            .map(|(id, day)| {
                PermitPoint::hash(suite, Day::new(day.day_number()), &mpin_identity(*id))
            })
            .collect();

        let secret = self.master.secret.to_secret();

        // If every identity of the chunk is revoked, there is nothing to prove.
        let (shares, proof) = match request.proof && !asked.is_empty() {
            true => self.issue_with_proof(|version, context| {
                secret.proven_time_permits(&points, version, context)
            })?,
            false => (secret.time_permits(&points), None),
        };

        let encoding = encoding(request.encoding);
        let permits = asked
            .iter()
            .zip(&shares)
            .map(|((identity, day), share)| IssuedPermit {
                identity: *identity,
                day: *day,
                share: ShareHex::from_bytes(share.encode(encoding).as_slice()),
            });
        let content = PermitChunk {
            permits: permits.collect(),
            revoked: revoked.clone(),
            key: self.master.info.key,
            commitment: self.master.info.commitment,
            part: self.master.threshold.is_some(),
            proof,
            blind: blind()?,
        };
        let body = self.encrypt_if_requested(request.recipient.as_ref(), content.to_json())?;

        // The log gets keyed tags and never identities, so that a reader without the log key cannot test for a user.
        let (identities, left_out): (Vec<_>, Vec<_>) = request
            .identities_of(chunk)
            .iter()
            .zip(tags)
            .partition(|(id, _)| is_allowed(id));
        let event = AuditEvent::TimePermits {
            identities: identities.into_iter().map(|(_, tag)| *tag).collect(),
            revoked: left_out.into_iter().map(|(_, tag)| *tag).collect(),
            request: self.logged,
            from: request.from.to_string(),
            days: request.days.into(),
            chunk,
        };
        Ok(IssuedReply { body, event })
    }

    /// The body to send, encrypted for this request if it names a recipient.
    fn encrypt_if_requested(
        &self,
        recipient: Option<&RecipientHex>,
        body: Zeroizing<Vec<u8>>,
    ) -> Result<Zeroizing<Vec<u8>>, Problem> {
        let Some(recipient) = recipient else {
            return Ok(body);
        };
        let sealed = SealedReply::seal(recipient, &self.context, &body)?;
        Ok(Zeroizing::new(sealed.to_json()))
    }

    /// Runs `issue` with the version and the context of this request's proof.
    fn issue_with_proof<T>(
        &self,
        issue: impl FnOnce(ProofVersion, &[u8]) -> Result<(T, ShareProof), ProofError>,
    ) -> Result<(T, Option<ProofHex>), Problem> {
        let info = &self.master.info;
        let context = share_proof_context(self.authority_id, info.key, info.suite);
        let (issued, proof) =
            issue(self.proof_version, &context).map_err(|error| internal(&error))?;
        Ok((issued, Some(ProofHex::from_bytes(proof.to_bytes()))))
    }
}

fn encoding(wanted: Option<PointEncoding>) -> mpin::Encoding {
    match wanted {
        None | Some(PointEncoding::Compressed) => mpin::Encoding::Compressed,
        Some(PointEncoding::Uncompressed) => mpin::Encoding::Uncompressed,
        Some(PointEncoding::Milagro) => mpin::Encoding::Milagro,
        Some(PointEncoding::Miracl) => mpin::Encoding::Miracl,
    }
}

/// Random bytes, so that nobody can use the digest of an unencrypted reply to guess its content.
fn blind() -> Result<Blind, Problem> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| internal(&error))?;
    Ok(Blind::from_bytes(bytes))
}

pub(crate) fn internal(error: &dyn std::error::Error) -> Problem {
    tracing::error!(%error, "could not build a reply");
    Problem::new(
        ProblemType::Internal,
        "the reply could not be built; see the authority's log for the cause",
    )
}

#[cfg(test)]
mod tests;
