//! `POST /v1/splits`: carries out one round, or answers a recall, for the customer's tool.

use std::time::Instant;

use audit::{AuditEvent, SignedRequestFields};
use base::Hash;
use mpin::MasterSecret;
use operator_protocol::operator::malformed;
use split::{
    SplitAction, SplitAnswer, SplitOrder, SplitRecallReply, SplitRoundRequest, SplitWaitReason,
    SupersededKey, ThresholdShareRecord, UnsignedMemberAnswer,
};
use state::{CustomerId, NewMasterKey};
use wire::Problem;
use wire::api::KeyVersion;

use super::authority_id_hex;
use crate::controller::{Controller, ControllerState, now};
use crate::problems::change_problem;
use crate::registry::customers::{
    ChangeAuthor, master_created_event, master_retired_event, mpin_suite,
};

/// A call that the customer may make.
pub(crate) struct SplitCall {
    pub(crate) customer: CustomerId,
    pub(crate) signed: SignedRequestFields,
    pub(crate) kind: SplitCallKind,
}

pub(crate) enum SplitCallKind {
    Round(Box<SplitRoundRequest>),
    /// Asks what this D-TA knows of the split that made this threshold share.
    Recall(KeyVersion),
}

/// An answer that the node key has yet to sign.
pub(crate) struct UnsignedSplitAnswer {
    split: Hash,
    content: UnsignedMemberAnswer,
    /// For a recall, the order and the old keys that accompany the [`UnsignedMemberAnswer::Ready`] answer.
    recalled: Option<(Option<SplitOrder>, Vec<SupersededKey>)>,
}

impl Controller {
    /// Makes and logs the changes that the call asks for, if the controller becomes free in time.
    pub(crate) fn handle_split_call(
        &self,
        call: &SplitCall,
        deadline: Instant,
    ) -> Result<UnsignedSplitAnswer, Problem> {
        let controller = &mut *self.acquire_for_request(&call.signed, deadline)?;
        self.expire(controller);

        match &call.kind {
            SplitCallKind::Round(request) => {
                // A round may fail after it has stored a threshold share.
                let content = self.run_round(controller, call, request);
                let before = self.shared.status.state_digest();
                self.shared.status.record_state_digest(&controller.state);
                if self.shared.status.state_digest() != before {
                    self.shared.checkpointer.schedule_store();
                }

                Ok(UnsignedSplitAnswer {
                    split: request.order.hash(),
                    content: content?,
                    recalled: None,
                })
            }
            SplitCallKind::Recall(key) => self.recall_split(controller, &call.customer, *key),
        }
    }

    /// Signs the answer once a checkpoint covers the entries behind it. The controller stays free meanwhile.
    pub(crate) fn sign_split_answer(
        &self,
        UnsignedSplitAnswer {
            split,
            content,
            recalled,
        }: UnsignedSplitAnswer,
    ) -> Result<SplitAnswer, Problem> {
        match content {
            UnsignedMemberAnswer::Waiting(_) => {}
            UnsignedMemberAnswer::Finished => self.shared.checkpointer.after_restriction(),
            // Other members act on this answer, so a crash or a truncated log must not take back its entries.
            _ => {
                self.shared
                    .checkpointer
                    .ensure_log_signed()
                    .map_err(redact_problem)?;
                self.shared.checkpointer.store_if_due();
            }
        }

        let authority = authority_id_hex(&self.shared.status.manifests());
        let answer = content.sign(split, authority, |bytes| self.sign_as_node(bytes));
        Ok(match (answer.map_err(redact_problem)?, recalled) {
            (SplitAnswer::Ready(ready), Some((order, wipes))) => {
                SplitAnswer::Recalled(Box::new(SplitRecallReply {
                    ready,
                    order,
                    wipes,
                }))
            }
            (answer, _) => answer,
        })
    }

    fn run_round(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        request: &SplitRoundRequest,
    ) -> Result<UnsignedMemberAnswer, Problem> {
        let customer = &call.customer;
        let order = &request.order;
        loop {
            match self.decide_as_member(controller, customer, |pending, this| {
                pending.answer(this, request)
            })? {
                // The customer enrols devices under the new key after `ready`, and has the old keys wiped after `kept`.
                SplitAction::Reply(
                    UnsignedMemberAnswer::Ready(_) | UnsignedMemberAnswer::Kept(_),
                ) if self.awaits_copy(&controller.state) => {
                    return Ok(UnsignedMemberAnswer::Waiting(SplitWaitReason::Backup));
                }
                SplitAction::Reply(content) => return Ok(content),
                SplitAction::Dealt(openings) => {
                    self.log_dealing(controller, call, order, openings)?
                }
                SplitAction::Store(part, secret) => {
                    self.store_threshold_share(controller, call, order, (part, secret))?
                }
                SplitAction::Finish { share: part, wipe } => {
                    self.finish_split(controller, call, order, part, &wipe)?
                }
            }
        }
    }

    fn recall_split(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        key: KeyVersion,
    ) -> Result<UnsignedSplitAnswer, Problem> {
        let (part, ready, wipe) =
            self.decide_as_member(controller, customer, |_, this| this.recall(key))?;
        let order = self.shared.vault.with(|keyring| {
            let mut served = keyring.registry().served_keys_of(customer);
            self.shared
                .split_orders
                .order_for(served.find(|one| one.version.number() == key.number())?)
                .cloned()
        })?;

        let old = |key: KeyVersion| SupersededKey {
            key,
            last_asked: self
                .shared
                .usage
                .last_issued(customer.as_str(), &key.to_string()),
        };

        Ok(UnsignedSplitAnswer {
            split: part.split,
            content: UnsignedMemberAnswer::Ready(ready),
            recalled: Some((order, wipe.into_iter().map(old).collect())),
        })
    }

    /// Logs that this D-TA has dealt its key. If logging fails, the entry is kept, and no further round is answered
    /// until it is logged.
    fn log_dealing(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        order: &SplitOrder,
        openings: Hash,
    ) -> Result<(), Problem> {
        let dealer = order.dealer(authority_id_hex(controller.state.chain()));
        controller.change = None;

        let event = AuditEvent::SplitDealt {
            request: call.signed.clone(),
            split: order.hash(),
            key: dealer.expect("only a dealer deals").key.to_string(),
            openings,
        };
        tracing::info!(customer = %call.customer, "split: dealt");
        self.log_change(controller, vec![event])
    }

    fn store_threshold_share(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        order: &SplitOrder,
        part: (ThresholdShareRecord, MasterSecret),
    ) -> Result<(), Problem> {
        let key = &controller.phase.ensure_unlocked()?.key;
        let suite = mpin_suite(order.suite);
        let change = controller
            .state
            .add_threshold_share(key, &call.customer, suite, part, Some(order), now()?)
            .map_err(change_problem)?;
        tracing::info!(customer = %call.customer, "split: stored the threshold share");

        let record = ChangeAuthor::customer(&call.customer).describe_change(&change);
        let NewMasterKey { secret, key } = change.output;
        let event = master_created_event(controller.state.chain(), record, &key, Some("split"));
        self.log_change(controller, vec![event])?;
        self.apply_change(&change.changed, Some((key, secret)))
    }

    fn finish_split(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        order: &SplitOrder,
        part: KeyVersion,
        wipe: &[KeyVersion],
    ) -> Result<(), Problem> {
        let stored = |version: &KeyVersion| version.to_string().parse().map_err(malformed);
        let stored_wipe = wipe.iter().map(stored).collect::<Result<Vec<_>, _>>()?;

        let key = &controller.phase.ensure_unlocked()?.key;
        let split = order.hash();
        let change = controller.state.finish_split(
            key,
            &call.customer,
            stored(&part)?,
            &stored_wipe,
            now()?,
        );
        let change = change.map_err(change_problem)?;
        tracing::info!(customer = %call.customer, "split: finished");

        let record = ChangeAuthor::customer(&call.customer).describe_change(&change);
        let mut events = vec![AuditEvent::SplitFinished {
            change: record.clone(),
            split,
            key: part.to_string(),
            wiped: wipe.iter().map(KeyVersion::to_string).collect(),
        }];
        events.extend(
            change
                .output
                .iter()
                .map(|key| master_retired_event(record.clone(), key, Some(split))),
        );

        self.apply_restriction(controller, &change.changed, events)
    }
}

/// The problem that the customer gets. It omits the cause, which names paths of this machine.
fn redact_problem(problem: Problem) -> Problem {
    tracing::warn!(%problem, "split: could not sign an answer");
    Problem::new(
        problem.kind(),
        "the reply cannot be signed at the moment; the request may be repeated",
    )
}

#[cfg(test)]
mod tests;
