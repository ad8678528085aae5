//! `dta customer join`: the operator joins a split, and at a dealer M holders consent.
//!
//! Consent lasts for one dealing, and only while its session is open. A start never reads it back from the log.

use audit::{Event, Operator};
use base::{Hash, Hex};
use operator_protocol::consent::{CONSENT, consent_hash};
use operator_protocol::operator::{Answer, ConsentReport, JoinedSplit, Op, SplitReport};
use operator_protocol::session::{LONGEST_LIFETIME, QuorumSession, SessionPurpose};
use quorum::ManifestSignature;
use split::{Order, Vouched};
use state::{CustomerId, MasterKey};
use wire::api::AuthorityIdHex;
use wire::{Problem, ProblemType};

use super::id_of;
use crate::change::signatures::{Signatures, Subject};
use crate::change::{OpenChange, conflict};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::registry::customers::customer_id;
use crate::unlock::shares::opening_problem;

/// The session in which a dealer asks its holders to consent to a split.
pub(crate) struct Consenting {
    customer: CustomerId,
    split: Hash,
    pub(crate) signatures: Signatures,
}

impl Consenting {
    /// The split's hash, once M holders have signed it.
    pub(super) fn given(&self) -> Option<Hash> {
        (self.signatures.progress().missing == 0).then_some(self.split)
    }

    pub(crate) fn closed(&self, reason: String) -> Event {
        let split = self.split;
        let session = self.signatures.id();
        Event::SplitClosed {
            split,
            session,
            reason,
        }
    }

    /// The refusal of any other operation that needs the holders while this session is open.
    pub(crate) fn is_in_the_way(&self) -> Problem {
        let customer = &self.customer;
        let remedy = format!(
            "wait until its key is dealt, or end it with `dta customer join {customer} --abort`"
        );
        conflict(
            format!("the holders are being asked for a split of customer {customer}"),
            Some(&remedy),
        )
    }
}

impl ControllerState {
    /// The open session for this customer's split.
    pub(super) fn consenting(&mut self, customer: &CustomerId) -> Option<&mut Consenting> {
        match &mut self.change {
            Some(OpenChange::Split(consenting)) if consenting.customer == *customer => {
                Some(consenting)
            }
            _ => None,
        }
    }

    fn report_split(&mut self, customer: &CustomerId) -> SplitReport {
        let consent = self.consenting(customer).map(|consenting| ConsentReport {
            session: consenting.signatures.document().clone(),
            progress: consenting.signatures.progress(),
        });
        let Some(pending) = self.splits.get(customer) else {
            return SplitReport::default();
        };

        let joined = pending.joined().map(|(order, members)| JoinedSplit {
            order: order.clone(),
            members: members.to_vec(),
            before: None,
            must_deal: order.dealer(id_of(self.state.chain())).is_some() && !pending.has_dealt(),
            consent,
        });

        SplitReport {
            offered: pending.offered().cloned(),
            joined,
            before: None,
        }
    }
}

impl Controller {
    /// Performs an operation on a split for an operator.
    pub(crate) fn manage_splits(
        &self,
        controller: &mut ControllerState,
        op: Op,
        operator: Operator,
    ) -> Result<Answer, Problem> {
        let (Op::SplitGet { name }
        | Op::SplitJoin { name, .. }
        | Op::SplitSign { name, .. }
        | Op::SplitAbort { name }) = &op
        else {
            return Err(Problem::new(ProblemType::NotFound, "unknown operation"));
        };

        let customer = &customer_id(name)?;
        controller.phase.unlocked()?;
        self.settle(controller)?;
        // Refuses an unknown customer.
        self.as_member(controller, customer, |_, _| Ok(()))?;

        match op {
            Op::SplitJoin {
                split,
                parties,
                minutes,
                ..
            } => {
                self.join(controller, customer, (split, &parties), minutes, operator)?;
            }
            Op::SplitSign {
                session, signature, ..
            } => self.take_consent(controller, customer, &session, signature)?,
            Op::SplitAbort { .. } => self.leave(controller, customer)?,
            _ => {}
        }

        let mut report = controller.report_split(customer);
        let own = id_of(controller.state.chain());
        self.shared.vault.with(|keyring| {
            let before = |order: &Order| {
                let part = part_before(keyring.registry().served_keys_of(customer), order, own)?;
                self.shared.orders.of(part).map(Box::new)
            };
            report.before = report.offered.as_ref().and_then(before);
            if let Some(joined) = &mut report.joined {
                joined.before = before(&joined.order);
            }
        })?;
        Ok(report.into())
    }

    /// Joins a split. Joining again keeps this member's opening. It opens a new session if the last one has expired, or
    /// the members' names have changed.
    fn join(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        (split, parties): (Hash, &[Vec<Vouched>]),
        minutes: Option<u16>,
        operator: Operator,
    ) -> Result<(), Problem> {
        let (order, members) = self.as_member(controller, customer, |pending, this| {
            pending.examine(this, split, parties)
        })?;

        let before = controller.report_split(customer).joined;
        let before = before.filter(|before| before.order == order);
        let deals = order.dealer(id_of(controller.state.chain())).is_some();
        let must_deal = before.as_ref().map_or(deals, |before| before.must_deal);
        if before.is_some_and(|before| {
            before.members == members && (!must_deal || before.consent.is_some())
        }) {
            return Ok(());
        }

        // The holders have signed for another order, or for other names.
        if controller.consenting(customer).is_some() {
            self.abort_change(controller, "operator");
        }

        let ask = || self.ask_holders(controller, customer, (&order, &members), minutes);
        let consenting = must_deal.then(ask).transpose()?;
        self.log(Event::SplitJoined {
            customer: customer.to_string(),
            split,
            order: serde_json::json!(order),
            members: members.clone(),
            session: consenting
                .as_ref()
                .map(|consenting| consenting.signatures.id()),
            operator,
        })?;

        self.as_member(controller, customer, |pending, _| {
            pending.join(order, members)
        })?;
        if let Some(consenting) = consenting {
            controller.change = Some(OpenChange::Split(Box::new(consenting)));
        }
        tracing::info!(%customer, %split, "split: joined");
        Ok(())
    }

    fn ask_holders(
        &self,
        controller: &ControllerState,
        customer: &CustomerId,
        (order, members): (&Order, &[String]),
        minutes: Option<u16>,
    ) -> Result<Consenting, Problem> {
        controller.refuse_open_change()?;

        // Nothing is dealt until every other member has joined, which may take hours.
        let lifetime = minutes.map_or(Ok(LONGEST_LIFETIME), |_| self.lifetime(minutes))?;
        let opening = self.opening(controller, SessionPurpose::Split, lifetime)?;
        let session = QuorumSession::open(opening, |bytes| self.shared.token.sign(bytes))
            .map_err(opening_problem)?;

        let subject = Subject {
            purpose: CONSENT,
            hash: consent_hash(&session.document().session, order, members),
            occasion: "session",
            document: "joined split",
        };
        let set = controller.state.chain().current().unlock.clone();
        Ok(Consenting {
            customer: customer.clone(),
            split: order.hash(),
            signatures: Signatures::new(session, set, subject),
        })
    }

    /// Verifies, logs and stores a holder's consent. Submitting a signature twice changes nothing.
    fn take_consent(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        session: &str,
        signature: ManifestSignature,
    ) -> Result<(), Problem> {
        let Some(Consenting {
            split, signatures, ..
        }) = controller.consenting(customer)
        else {
            return Err(nothing_open(
                customer,
                "no split of this customer is waiting for holders",
            ));
        };

        if signatures.examine(session, &signature)? {
            self.log(Event::SplitSigned {
                split: *split,
                session: signatures.id(),
                slot: signature.index.get(),
                holder: signature.name.to_string(),
                consent: signatures.hash(),
                signature: Hex(*signature.signature.as_bytes()),
            })?;
            signatures.take(signature);
        }
        Ok(())
    }

    fn leave(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
    ) -> Result<(), Problem> {
        let is_asking = controller.consenting(customer).is_some();
        match controller.splits.get_mut(customer) {
            Some(pending) if is_asking || pending.joined().is_some() => pending.leave(),
            _ => {
                return Err(nothing_open(
                    customer,
                    "this D-TA has joined no split of this customer",
                ));
            }
        }

        if is_asking {
            self.abort_change(controller, "operator");
        }
        Ok(())
    }
}

/// The threshold share whose group this order replaces: the one that the order has this D-TA deal, or else the newest
/// finished one. A new key has no threshold share yet, so its group is compared with that of the key before it.
fn part_before<'a>(
    served: impl Iterator<Item = &'a MasterKey>,
    order: &Order,
    own: AuthorityIdHex,
) -> Option<&'a MasterKey> {
    let dealt = order.dealer(own).map(|dealer| dealer.key.number());
    let is_dealt = |key: &MasterKey| Some(key.version.number()) == dealt;

    let parts = served.filter_map(|key| Some((key, key.part?)));
    let in_use = parts.filter(|(key, part)| is_dealt(key) || part.finished_at.is_some());
    let likeliest = in_use.max_by_key(|(key, part)| {
        (
            is_dealt(key),
            part.commitment == order.commitment,
            part.created,
        )
    });
    likeliest.map(|(key, _)| key)
}

fn nothing_open(customer: &CustomerId, detail: &str) -> Problem {
    let remedy = format!("`dta customer join {customer} --show` shows how far the split is");
    with_remedy(Problem::new(ProblemType::NotFound, detail), Some(&remedy))
}

#[cfg(test)]
mod tests;
