//! Decisions on revoked identities: refusing permits, revoking, lifting and listing.

use audit::{IdentityTag, LogKey};
use mpin::{IdentityPoint, Suite};
use operator_protocol::operator::{Answer, REVOCATIONS_AT_ONCE};
use serde_json::Value;
use state::{CustomerId, PointMark, Revocation, RevocationStart, Revocations, Role};
use wire::api::{
    IdentityHex, LiftRequest, MAX_REVOCATIONS, PermitDate, RevocationInfo, RevocationList,
    RevocationQuery, RevokeRequest, RevokedIdentity, TimePermitRequest,
};
use wire::{Problem, ProblemType};

use super::decide::{Case, Decision};
use super::rates::Meter;
use crate::controller::Controller;
use crate::problems::problem;
use crate::registry::restored_revocations;
use crate::registry::revoke::{Order, What, date, not_revoked};
use crate::unlock::keyring::{Keyring, identity};

/// An identity as revocations and the log name it. Computing it costs a hash to the curve, so it is done once and
/// passed along.
#[derive(Clone, Copy)]
pub(crate) struct Marks {
    point: PointMark,
    pub(crate) tag: IdentityTag,
}

impl Marks {
    pub(crate) fn of(hex: IdentityHex, suite: Suite, log_key: &LogKey) -> Self {
        let bytes = <IdentityPoint>::hash(suite, &identity(hex)).to_compressed();
        Self {
            point: mark(&bytes),
            tag: log_key.tag(&bytes),
        }
    }
}

/// The identity's revocation, if it begins no later than the last requested day.
pub(crate) fn revoked_for(
    keyring: &Keyring,
    customer: &CustomerId,
    (identity, marks): (IdentityHex, &Marks),
    request: &TimePermitRequest,
) -> Result<Option<RevokedIdentity>, Problem> {
    let revoked = keyring.revocations.revoked_from(customer, &marks.point);
    let carried = restored_revocations::revoked_from(&keyring.revocations, customer, &marks.tag);
    let held = keyring.holds.held_from(customer, &marks.point);
    let held = held.map(|from| RevocationStart {
        from,
        requested: None,
    });

    let starts = [revoked, carried, held].into_iter().flatten();
    match starts.reduce(RevocationStart::earliest) {
        Some(start) if start.from <= request.last_day().day_number() => Ok(Some(RevokedIdentity {
            identity,
            from: date(start.from)?,
            requested_from: start.requested.map(date).transpose()?,
        })),
        _ => Ok(None),
    }
}

impl Case<'_> {
    /// Refuses a request for a single identity that is revoked on any of the requested days.
    pub(crate) fn refuse_revoked(
        &mut self,
        hex: IdentityHex,
        request: &TimePermitRequest,
        suite: Suite,
    ) -> Result<Marks, Problem> {
        let marks = Marks::of(hex, suite, &self.keyring.log_key);
        let customer = &self.caller.customer.id;
        let Some(revoked) = revoked_for(self.keyring, customer, (hex, &marks), request)? else {
            return Ok(marks);
        };
        self.identity = Some(marks.tag);

        let detail = format!("identity {hex} is revoked as of {}", revoked.from);
        let names = Value::from(vec![hex.to_string()]);
        let refusal = Problem::new(ProblemType::Revoked, detail).with("revoked", names);
        Err(match revoked.requested_from {
            Some(day) => refusal.with("requested_from", Value::from(day.to_string())),
            None => refusal,
        })
    }

    /// Decides a request to revoke. The revocation applies at once unless it names a later day.
    pub(crate) fn revoke(&mut self) -> Result<Decision, Problem> {
        self.require_role(&[Role::Revoke])?;
        let request = RevokeRequest::parse(self.arrived.body)?;
        self.charge(Meter::Revocations, 1)?;

        let today = PermitDate::from_unix_seconds(self.arrived.now)
            .expect("a clock that verified a signature is within the calendar");
        let from = request.from.unwrap_or(today);

        let revocations = &self.keyring.revocations;
        let customer = &self.caller.customer.id;
        let known = revocations.get(customer, request.identity.as_bytes());
        if known.is_none() && revocations.len() >= Revocations::MOST {
            return Err(problem(state::ChangeError::TooManyRevocations));
        }
        // This does not count revocations still waiting for the controller, at most 32.
        if known.is_none() && !revocations.has_room(customer) {
            return Err(problem(state::ChangeError::TooManyOfCustomer {
                id: customer.clone(),
                held: revocations.count_of(customer),
            }));
        }

        let order = self.order(request.identity, What::Revoke(from));
        Ok(Decision::Change(Box::new(order)))
    }

    /// Decides a request to lift a revocation.
    pub(crate) fn lift(&mut self) -> Result<Decision, Problem> {
        self.require_role(&[Role::Lift])?;
        let request = LiftRequest::parse(self.arrived.body)?;
        self.charge(Meter::Revocations, 1)?;

        let order = self.order(request.identity, What::Lift);
        let names = [
            *request.identity.as_bytes(),
            restored_revocations::name_for(&order),
        ];
        let is_revoked = |name| {
            let revocations = &self.keyring.revocations;
            revocations.get(&order.customer, name).is_some()
        };
        if !names.iter().any(is_revoked) {
            return Err(not_revoked());
        }

        Ok(Decision::Change(Box::new(order)))
    }

    /// Lists the customer's revocations, for a key that may make or lift them.
    pub(crate) fn revocations(&mut self) -> Result<Decision, Problem> {
        self.require_role(&[Role::Revoke, Role::Lift])?;
        let query = RevocationQuery::parse(self.arrived.head.uri.query())?;
        self.charge(Meter::Revocations, 1)?;

        let from = (&self.keyring.revocations, &self.caller.customer.id);
        let mut list = page(from, query.after, MAX_REVOCATIONS)?;
        for info in &mut list.revocations {
            info.not_enforced_against = self.caller.not_enforced_against();
        }
        Ok(Decision::Answer(list.to_json()))
    }

    fn order(&self, hex: IdentityHex, what: What) -> Order {
        let points = Suite::ALL.map(|suite| IdentityPoint::hash(suite, &identity(hex)));
        Order {
            customer: self.caller.customer.id.clone(),
            identity: hex,
            what,
            points: points.each_ref().map(|point| mark(&point.to_compressed())),
            tags: points.iter().map(|point| self.tag(point)).collect(),
            request: self.signed_request(),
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
    ) -> Result<Answer, Problem> {
        let list = self.shared.vault.with(|keyring| {
            let unknown = || state::ChangeError::UnknownCustomer {
                id: customer.clone(),
            };
            let registry = keyring.registry();
            registry
                .customer(customer)
                .ok_or_else(|| problem(unknown()))?;
            page((&keyring.revocations, customer), after, REVOCATIONS_AT_ONCE)
        })??;
        Ok(list.into())
    }
}

fn page(
    (revocations, customer): (&Revocations, &CustomerId),
    after: Option<IdentityHex>,
    most: usize,
) -> Result<RevocationList, Problem> {
    let after = after.map(|identity| *identity.as_bytes());
    let is_named = |(identity, revocation): &(&[u8; 32], &Revocation)| {
        !restored_revocations::is_carried(identity, revocation)
    };
    let total = revocations.of(customer, None).filter(is_named).count();

    let mut found = revocations.of(customer, after.as_ref()).filter(is_named);
    let page = found.by_ref().take(most).map(|(identity, revocation)| {
        Ok(RevocationInfo {
            identity: IdentityHex::from_bytes(*identity),
            effective_from: date(revocation.from)?,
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

fn mark(compressed: &[u8; 48]) -> PointMark {
    std::array::from_fn(|at| compressed[at])
}
