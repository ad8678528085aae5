//! Decisions on revoked identities: refusing permits, revoking, lifting and listing.

use audit::{IdentityTag, LogKey};
use mpin::{IdentityPoint, Suite};
use operator_protocol::operator::{MAX_REVOCATIONS_PER_REPLY, OperatorReplyBody};
use serde_json::Value;
use state::{
    CustomerId, PointPrefix, RevocationRecord, RevocationSet, RevocationStart, SigningKeyRole,
};
use wire::api::{
    IdentityHex, LiftRevocationRequest, MAX_REVOCATIONS, PermitDate, RevocationInfo,
    RevocationList, RevocationQuery, RevokeRequest, RevokedIdentity, TimePermitRequest,
};
use wire::{Problem, ProblemType};

use super::decide::{AuthenticatedRequest, RequestDecision};
use super::rate_limits::RateLimitKind;
use crate::controller::Controller;
use crate::problems::change_problem;
use crate::registry::restored_revocations;
use crate::registry::revoke::{RevocationAction, RevocationRequest, not_revoked, permit_date};
use crate::unlock::keyring::{UnlockedKeyring, mpin_identity};

/// An identity as revocations and the log name it. Computing it costs a hash to the curve, so it is done once and
/// passed along.
#[derive(Clone, Copy)]
pub(crate) struct IdentityDigests {
    point: PointPrefix,
    pub(crate) tag: IdentityTag,
}

impl IdentityDigests {
    pub(crate) fn compute(hex: IdentityHex, suite: Suite, log_key: &LogKey) -> Self {
        let bytes = <IdentityPoint>::hash(suite, &mpin_identity(hex)).to_compressed();
        Self {
            point: point_prefix(&bytes),
            tag: log_key.tag(&bytes),
        }
    }
}

/// The identity's revocation, if it begins no later than the last requested day.
pub(crate) fn find_revocation(
    keyring: &UnlockedKeyring,
    customer: &CustomerId,
    (identity, digests): (IdentityHex, &IdentityDigests),
    request: &TimePermitRequest,
) -> Result<Option<RevokedIdentity>, Problem> {
    // Also count revocations that a restore has recovered from the log, and those that still wait for the controller.
    let revoked = keyring.revocations.revoked_from(customer, &digests.point);
    let recovered =
        restored_revocations::revoked_from(&keyring.revocations, customer, &digests.tag);
    let pending = keyring
        .pending_revocations
        .blocked_from(customer, &digests.point);
    let pending = pending.map(|from| RevocationStart {
        from,
        requested: None,
    });

    let starts = [revoked, recovered, pending].into_iter().flatten();
    match starts.reduce(RevocationStart::earliest) {
        Some(start) if start.from <= request.last_day().day_number() => Ok(Some(RevokedIdentity {
            identity,
            from: permit_date(start.from)?,
            requested_from: start.requested.map(permit_date).transpose()?,
        })),
        _ => Ok(None),
    }
}

impl AuthenticatedRequest<'_> {
    /// Refuses a request for a single identity that is revoked on any of the requested days.
    pub(crate) fn ensure_not_revoked(
        &mut self,
        hex: IdentityHex,
        request: &TimePermitRequest,
        suite: Suite,
    ) -> Result<IdentityDigests, Problem> {
        let digests = IdentityDigests::compute(hex, suite, &self.keyring.log_key);
        let customer = &self.caller.customer.id;
        let Some(revoked) = find_revocation(self.keyring, customer, (hex, &digests), request)?
        else {
            return Ok(digests);
        };
        self.identity = Some(digests.tag);

        let detail = format!("identity {hex} is revoked as of {}", revoked.from);
        let names = Value::from(vec![hex.to_string()]);
        let refusal = Problem::new(ProblemType::Revoked, detail).with("revoked", names);
        Err(match revoked.requested_from {
            Some(day) => refusal.with("requested_from", Value::from(day.to_string())),
            None => refusal,
        })
    }

    /// Decides a request to revoke. The revocation applies at once unless it names a later day.
    pub(crate) fn revoke(&mut self) -> Result<RequestDecision, Problem> {
        self.require_role(&[SigningKeyRole::Revoke])?;
        let request = RevokeRequest::parse(self.incoming.body)?;
        self.charge(RateLimitKind::Revocations, 1)?;

        let today = PermitDate::from_unix_seconds(self.incoming.now)
            .expect("a clock that verified a signature is within the calendar");
        let from = request.from.unwrap_or(today);

        let revocations = &self.keyring.revocations;
        let customer = &self.caller.customer.id;
        let known = revocations.get(customer, request.identity.as_bytes());
        if known.is_none() && revocations.len() >= RevocationSet::MAX_TOTAL {
            return Err(change_problem(
                state::RegistryChangeError::TooManyRevocations,
            ));
        }
        // This does not count revocations still waiting for the controller, at most 32.
        if known.is_none() && !revocations.has_room(customer) {
            return Err(change_problem(
                state::RegistryChangeError::TooManyOfCustomer {
                    id: customer.clone(),
                    held: revocations.count_of(customer),
                },
            ));
        }

        let change = self.revocation_request(request.identity, RevocationAction::Revoke(from));
        Ok(RequestDecision::ChangeRevocations(Box::new(change)))
    }

    /// Decides a request to lift a revocation.
    pub(crate) fn lift(&mut self) -> Result<RequestDecision, Problem> {
        // Lifting has its own role, so that a stolen key that may revoke cannot undo revocations.
        self.require_role(&[SigningKeyRole::Lift])?;
        let request = LiftRevocationRequest::parse(self.incoming.body)?;
        self.charge(RateLimitKind::Revocations, 1)?;

        let change = self.revocation_request(request.identity, RevocationAction::Lift);
        let names = [
            *request.identity.as_bytes(),
            restored_revocations::name_for(&change),
        ];
        let is_revoked = |name| {
            let revocations = &self.keyring.revocations;
            revocations.get(&change.customer, name).is_some()
        };
        if !names.iter().any(is_revoked) {
            return Err(not_revoked());
        }

        Ok(RequestDecision::ChangeRevocations(Box::new(change)))
    }

    /// Lists the customer's revocations, for a key that may make or lift them.
    pub(crate) fn list_revocations(&mut self) -> Result<RequestDecision, Problem> {
        self.require_role(&[SigningKeyRole::Revoke, SigningKeyRole::Lift])?;
        let query = RevocationQuery::parse(self.incoming.head.uri.query())?;
        self.charge(RateLimitKind::Revocations, 1)?;

        let from = (&self.keyring.revocations, &self.caller.customer.id);
        let mut list = page(from, query.after, MAX_REVOCATIONS)?;
        for info in &mut list.revocations {
            info.not_enforced_against = self.caller.not_enforced_against();
        }
        Ok(RequestDecision::Answer(list.to_json()))
    }

    fn revocation_request(&self, hex: IdentityHex, action: RevocationAction) -> RevocationRequest {
        // Cover every suite, so that a master key of another suite gives the identity no permits either.
        let points = Suite::ALL.map(|suite| IdentityPoint::hash(suite, &mpin_identity(hex)));
        RevocationRequest {
            customer: self.caller.customer.id.clone(),
            identity: hex,
            action,
            points: points
                .each_ref()
                .map(|point| point_prefix(&point.to_compressed())),
            tags: points.iter().map(|point| self.tag(point)).collect(),
            signed: self.signed_request(),
            not_enforced_against: self.caller.not_enforced_against(),
        }
    }
}

impl Controller {
    /// A page of a customer's revocations, for operators.
    pub(crate) fn list_revocations(
        &self,
        customer: &CustomerId,
        after: Option<IdentityHex>,
    ) -> Result<OperatorReplyBody, Problem> {
        let list = self.shared.vault.with(|keyring| {
            let unknown = || state::RegistryChangeError::UnknownCustomer {
                id: customer.clone(),
            };
            let registry = keyring.registry();
            registry
                .customer(customer)
                .ok_or_else(|| change_problem(unknown()))?;
            page(
                (&keyring.revocations, customer),
                after,
                MAX_REVOCATIONS_PER_REPLY,
            )
        })??;
        Ok(list.into())
    }
}

fn page(
    (revocations, customer): (&RevocationSet, &CustomerId),
    after: Option<IdentityHex>,
    limit: usize,
) -> Result<RevocationList, Problem> {
    let after = after.map(|identity| *identity.as_bytes());
    let is_named = |(identity, revocation): &(&[u8; 32], &RevocationRecord)| {
        !restored_revocations::is_recovered(identity, revocation)
    };
    let total = revocations
        .for_customer(customer, None)
        .filter(is_named)
        .count();

    let mut found = revocations
        .for_customer(customer, after.as_ref())
        .filter(is_named);
    let page = found.by_ref().take(limit).map(|(identity, revocation)| {
        Ok(RevocationInfo {
            identity: IdentityHex::from_bytes(*identity),
            effective_from: permit_date(revocation.from)?,
            revoked_at: revocation.at,
            not_enforced_against: Vec::new(),
        })
    });
    let page = page.collect::<Result<Vec<_>, Problem>>()?;
    let more = found.next().is_some();

    Ok(RevocationList {
        total: total as u64,
        unnamed: (revocations.count_of(customer) - total) as u64,
        next: page.last().filter(|_| more).map(|info| info.identity),
        revocations: page,
    })
}

fn point_prefix(compressed: &[u8; 48]) -> PointPrefix {
    std::array::from_fn(|at| compressed[at])
}
