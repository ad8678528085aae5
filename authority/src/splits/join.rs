//! `dta customer join`: the operator joins a split, and at a dealer M holders consent.
//!
//! Consent lasts for one dealing, and only while its session is open. A start never reads it back from the log.

use audit::{AuditEvent, OperatorIdentity};
use base::{Hash, Hex};
use operator_protocol::operator::{
    JoinedSplit, OperatorOp, OperatorReplyBody, SplitConsentReport, SplitReport,
};
use operator_protocol::session::{MAX_LIFETIME, QuorumSession, SessionPurpose};
use operator_protocol::split_consent::{SPLIT_CONSENT_PURPOSE, consent_hash};
use quorum::ManifestSignature;
use split::{AttestedMember, SplitOrder};
use state::CustomerId;
use wire::{Problem, ProblemType};

use super::authority_id_hex;
use crate::change::signatures::{HolderSigningSession, SigningSubject};
use crate::change::{OpenChange, conflict};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::problems::{state_problem, unknown_operation};
use crate::registry::customers::parse_customer_id;
use crate::unlock::share_collection::opening_problem;

/// The session in which a dealer asks its holders to consent to a split.
pub(crate) struct SplitConsentSession {
    customer: CustomerId,
    split: Hash,
    pub(crate) signatures: HolderSigningSession,
}

impl SplitConsentSession {
    /// The split's hash, once M holders have signed it.
    pub(super) fn approved_split(&self) -> Option<Hash> {
        (self.signatures.progress().missing == 0).then_some(self.split)
    }

    pub(crate) fn closed_event(&self, reason: String) -> AuditEvent {
        let split = self.split;
        let session = self.signatures.id();
        AuditEvent::SplitClosed {
            split,
            session,
            reason,
        }
    }

    /// The refusal of any other operation that needs the holders while this session is open.
    pub(crate) fn conflict_problem(&self) -> Problem {
        let customer = &self.customer;
        let remedy = format!(
            "wait until that customer's key is distributed, or cancel the split with `dta customer join {customer} --abort`"
        );
        conflict(
            format!("the holders are being asked to approve a key split for customer {customer}"),
            Some(&remedy),
        )
    }
}

impl ControllerState {
    /// The open session for this customer's split.
    pub(super) fn consent_session(
        &mut self,
        customer: &CustomerId,
    ) -> Option<&mut SplitConsentSession> {
        match &mut self.change {
            Some(OpenChange::Split(split_consent)) if split_consent.customer == *customer => {
                Some(split_consent)
            }
            _ => None,
        }
    }

    fn report_split(&mut self, customer: &CustomerId) -> SplitReport {
        let consent = self
            .consent_session(customer)
            .map(|split_consent| SplitConsentReport {
                session: split_consent.signatures.document().clone(),
                progress: split_consent.signatures.progress(),
            });
        let Some(pending) = self.splits.get(customer) else {
            return SplitReport::default();
        };

        let joined = pending.joined().map(|(order, members)| JoinedSplit {
            order: order.clone(),
            members: members.to_vec(),
            before: None,
            must_deal: order.dealer(authority_id_hex(self.state.chain())).is_some()
                && !pending.has_dealt(),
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
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        let (OperatorOp::SplitGet { name }
        | OperatorOp::SplitJoin { name, .. }
        | OperatorOp::SplitSign { name, .. }
        | OperatorOp::SplitAbort { name }) = &op
        else {
            return Err(unknown_operation());
        };

        let customer = &parse_customer_id(name)?;
        self.finish_unlogged_change(controller)?;
        // Refuses an unknown customer.
        self.decide_as_member(controller, customer, |_, _| Ok(()))?;

        match op {
            OperatorOp::SplitJoin {
                split,
                parties,
                minutes,
                ..
            } => {
                self.join_split(controller, customer, (split, &parties), minutes, operator)?;
            }
            OperatorOp::SplitSign {
                session, signature, ..
            } => self.accept_split_consent(controller, customer, &session, signature)?,
            OperatorOp::SplitAbort { .. } => self.leave_split(controller, customer)?,
            _ => {}
        }

        let mut report = controller.report_split(customer);
        self.decide_as_member(controller, customer, |_, this| {
            let before = |order: &SplitOrder| this.previous_order(order).cloned().map(Box::new);
            report.before = report.offered.as_ref().and_then(before);
            if let Some(joined) = &mut report.joined {
                joined.before = before(&joined.order);
            }
            Ok(())
        })?;
        Ok(report.into())
    }

    /// Joins a split. Joining again keeps this member's opening. It opens a new session if the last one has expired, or
    /// the members' names have changed.
    fn join_split(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        (split, parties): (Hash, &[Vec<AttestedMember>]),
        minutes: Option<u16>,
        operator: OperatorIdentity,
    ) -> Result<(), Problem> {
        let (order, members) = self.decide_as_member(controller, customer, |pending, this| {
            pending.check_joinable(this, split, parties)
        })?;

        let before = controller.report_split(customer).joined;
        let before = before.filter(|before| before.order == order);
        let deals = order
            .dealer(authority_id_hex(controller.state.chain()))
            .is_some();
        let must_deal = before.as_ref().map_or(deals, |before| before.must_deal);
        if before.is_some_and(|before| {
            before.members == members && (!must_deal || before.consent.is_some())
        }) {
            return Ok(());
        }

        // The holders have signed for another order, or for other names.
        if controller.consent_session(customer).is_some() {
            self.abort_change(controller, "operator");
        }

        let ask = || self.open_consent_session(controller, customer, (&order, &members), minutes);
        let split_consent = must_deal.then(ask).transpose()?;
        self.log(AuditEvent::SplitJoined {
            customer: customer.to_string(),
            split,
            order: serde_json::json!(order),
            members: members.clone(),
            session: split_consent
                .as_ref()
                .map(|split_consent| split_consent.signatures.id()),
            operator,
        })?;

        self.decide_as_member(controller, customer, |pending, _| {
            pending.join(order, members)
        })?;
        if let Some(split_consent) = split_consent {
            controller.change = Some(OpenChange::Split(Box::new(split_consent)));
        }
        tracing::info!(%customer, %split, "split: joined");
        Ok(())
    }

    fn open_consent_session(
        &self,
        controller: &ControllerState,
        customer: &CustomerId,
        (order, members): (&SplitOrder, &[String]),
        minutes: Option<u16>,
    ) -> Result<SplitConsentSession, Problem> {
        controller.ensure_no_open_change()?;
        // The threshold share could not be stored.
        controller.state.ensure_undamaged().map_err(state_problem)?;

        // Nothing is dealt until every other member has joined, which may take hours.
        let lifetime = minutes.map_or(Ok(MAX_LIFETIME), |_| self.session_lifetime(minutes))?;
        let opening = self.session_parameters(controller, SessionPurpose::Split, lifetime)?;
        let session = QuorumSession::open(opening, |bytes| self.shared.token.sign(bytes))
            .map_err(opening_problem)?;

        let subject = SigningSubject {
            purpose: SPLIT_CONSENT_PURPOSE,
            // The hash covers the session and the members, so a consent cannot be reused later or for other recipients.
            hash: consent_hash(&session.document().session, order, members),
            occasion: "session",
            document: "joined split",
        };
        let set = controller.state.chain().current().unlock.clone();
        Ok(SplitConsentSession {
            customer: customer.clone(),
            split: order.hash(),
            signatures: HolderSigningSession::new(session, set, subject),
        })
    }

    /// Verifies, logs and stores a holder's consent. Submitting a signature twice changes nothing.
    fn accept_split_consent(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        session: &str,
        signature: ManifestSignature,
    ) -> Result<(), Problem> {
        let Some(SplitConsentSession {
            split, signatures, ..
        }) = controller.consent_session(customer)
        else {
            return Err(nothing_open(
                customer,
                "no key split of this customer is waiting for holders' signatures",
            ));
        };

        if signatures.verify(session, &signature)? {
            self.log(AuditEvent::SplitSigned {
                split: *split,
                session: signatures.id(),
                slot: signature.index.get(),
                holder: signature.name.to_string(),
                consent: signatures.hash(),
                signature: Hex(*signature.signature.as_bytes()),
            })?;
            signatures.add(signature);
        }
        Ok(())
    }

    fn leave_split(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
    ) -> Result<(), Problem> {
        let is_asking = controller.consent_session(customer).is_some();
        match controller.splits.get_mut(customer) {
            Some(pending) if is_asking || pending.joined().is_some() => pending.leave(),
            _ => {
                return Err(nothing_open(
                    customer,
                    "this D-TA has not joined a key split for this customer",
                ));
            }
        }

        if is_asking {
            self.abort_change(controller, "operator");
        }
        Ok(())
    }
}

fn nothing_open(customer: &CustomerId, detail: &str) -> Problem {
    let remedy = format!("`dta customer join {customer} --show` shows the progress of the split");
    with_remedy(Problem::new(ProblemType::NotFound, detail), Some(&remedy))
}

#[cfg(test)]
mod tests;
