//! `POST /v1/splits`: carries out one round, or answers a recall, for the customer's tool.

use std::time::Instant;

use audit::{Event, SignedRequest};
use base::Hash;
use mpin::MasterSecret;
use operator_protocol::operator::malformed;
use split::{Answer, OldKey, Order, Part, Recalled, Request, Says, Step};
use state::{CustomerId, NewMasterKey};
use wire::Problem;
use wire::api::KeyVersion;

use super::id_of;
use crate::controller::{Controller, ControllerState, now};
use crate::problems::problem;
use crate::registry::customers::{Author, master_created, master_retired, mpin_suite};

/// A call that the customer may make.
pub(crate) struct SplitCall {
    pub(crate) customer: CustomerId,
    pub(crate) signed: SignedRequest,
    pub(crate) wanted: Wanted,
}

pub(crate) enum Wanted {
    Round(Box<Request>),
    /// Asks what this D-TA knows of the split that made this threshold share.
    Recall(KeyVersion),
}

/// An answer that the node key has yet to sign.
pub(crate) struct Unsigned {
    split: Hash,
    says: Says,
    /// For a recall, the order and the old keys that accompany the [`Says::Ready`] answer.
    recalled: Option<(Option<Order>, Vec<OldKey>)>,
}

impl Controller {
    /// Makes and logs the changes that the call asks for, if the controller becomes free in time.
    pub(crate) fn take_split_call(
        &self,
        call: &SplitCall,
        deadline: Instant,
    ) -> Result<Unsigned, Problem> {
        let controller = &mut *self.occupy_for(&call.signed, deadline)?;
        self.expire(controller);

        match &call.wanted {
            Wanted::Round(request) => {
                // A round may fail after it has stored a threshold share.
                let says = self.take_round(controller, call, request);
                let before = self.shared.status.fingerprint();
                self.shared.status.note_state(&controller.state);
                if self.shared.status.fingerprint() != before {
                    self.shared.checkpointer.make_keeping_due();
                }

                Ok(Unsigned {
                    split: request.order.hash(),
                    says: says?,
                    recalled: None,
                })
            }
            Wanted::Recall(key) => self.recall(controller, &call.customer, *key),
        }
    }

    /// Signs the answer once a checkpoint covers the entries behind it. The controller stays free meanwhile.
    pub(crate) fn sign_split_answer(
        &self,
        Unsigned {
            split,
            says,
            recalled,
        }: Unsigned,
    ) -> Result<Answer, Problem> {
        match says {
            Says::Waiting(_) => {}
            Says::Finished => self.shared.checkpointer.after_restriction(),
            _ => {
                self.shared.checkpointer.cover().map_err(for_the_customer)?;
                self.shared.checkpointer.keep();
            }
        }

        let authority = id_of(&self.shared.status.manifests());
        let answer = says.signed(split, authority, |bytes| self.sign_as_node(bytes));
        Ok(match (answer.map_err(for_the_customer)?, recalled) {
            (Answer::Ready(ready), Some((order, wipes))) => Answer::Recalled(Box::new(Recalled {
                ready,
                order,
                wipes,
            })),
            (answer, _) => answer,
        })
    }

    fn take_round(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        request: &Request,
    ) -> Result<Says, Problem> {
        let customer = &call.customer;
        let order = &request.order;
        loop {
            match self.as_member(controller, customer, |pending, this| {
                pending.answer(this, request)
            })? {
                Step::Say(says) => return Ok(says),
                Step::Dealt(openings) => self.log_dealing(controller, call, order, openings)?,
                Step::Store(part, secret) => {
                    self.store_part(controller, call, order, (part, secret))?
                }
                Step::Finish { part, wipe } => {
                    self.finish_split(controller, call, order, part, &wipe)?
                }
            }
        }
    }

    fn recall(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        key: KeyVersion,
    ) -> Result<Unsigned, Problem> {
        let (part, ready, wipe) =
            self.as_member(controller, customer, |_, this| this.recall(key))?;
        let order = self.shared.vault.with(|keyring| {
            let mut served = keyring.registry().served_keys_of(customer);
            self.shared
                .orders
                .of(served.find(|one| one.version.number() == key.number())?)
        })?;

        let old = |key: KeyVersion| OldKey {
            key,
            last_asked: self
                .shared
                .ledger
                .last_issued(customer.as_str(), &key.to_string()),
        };

        Ok(Unsigned {
            split: part.split,
            says: Says::Ready(ready),
            recalled: Some((order, wipe.into_iter().map(old).collect())),
        })
    }

    /// Logs that this D-TA has dealt its key. If logging fails, the entry is kept, and no further round is answered
    /// until it is logged.
    fn log_dealing(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        order: &Order,
        openings: Hash,
    ) -> Result<(), Problem> {
        let dealer = order.dealer(id_of(controller.state.chain()));
        controller.change = None;

        let event = Event::SplitDealt {
            request: call.signed.clone(),
            split: order.hash(),
            key: dealer.expect("only a dealer deals").key.to_string(),
            openings,
        };
        tracing::info!(customer = %call.customer, "split: dealt");
        self.log_change(controller, vec![event])
    }

    fn store_part(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        order: &Order,
        part: (Part, MasterSecret),
    ) -> Result<(), Problem> {
        let key = &controller.phase.unlocked()?.key;
        let suite = mpin_suite(order.suite);
        let change = controller
            .state
            .add_part(key, &call.customer, suite, part, Some(order), now()?)
            .map_err(problem)?;
        tracing::info!(customer = %call.customer, "split: stored the part");

        let said = Author::customer(&call.customer).change(&change);
        let NewMasterKey { secret, key } = change.made;
        let event = master_created(controller.state.chain(), said, &key, Some("split"));
        self.log_change(controller, vec![event])?;
        self.serve(change.registry, Some((key, secret)))
    }

    fn finish_split(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        order: &Order,
        part: KeyVersion,
        wipe: &[KeyVersion],
    ) -> Result<(), Problem> {
        let stored = |version: &KeyVersion| version.to_string().parse().map_err(malformed);
        let stored_wipe = wipe.iter().map(stored).collect::<Result<Vec<_>, _>>()?;

        let key = &controller.phase.unlocked()?.key;
        let split = order.hash();
        let change = controller.state.finish_split(
            key,
            &call.customer,
            stored(&part)?,
            &stored_wipe,
            now()?,
        );
        let change = change.map_err(problem)?;
        tracing::info!(customer = %call.customer, "split: finished");

        let said = Author::customer(&call.customer).change(&change);
        let mut events = vec![Event::SplitFinished {
            change: said.clone(),
            split,
            key: part.to_string(),
            wiped: wipe.iter().map(KeyVersion::to_string).collect(),
        }];
        events.extend(
            change
                .made
                .iter()
                .map(|key| master_retired(said.clone(), key, Some(split))),
        );

        self.restrict(controller, change.registry, events)
    }
}

/// The problem that the customer gets. It omits the cause, which names paths of this machine.
fn for_the_customer(problem: Problem) -> Problem {
    tracing::warn!(%problem, "split: could not sign an answer");
    Problem::new(
        problem.kind(),
        "the answer cannot be signed at the moment; the request may be repeated",
    )
}

#[cfg(test)]
mod tests;
