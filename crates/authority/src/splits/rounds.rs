//! `POST /v1/splits`: carries out one round for the customer's tool.

use std::time::Instant;

use audit::{Event, SignedRequest};
use control::operator::malformed;
use mpin::MasterSecret;
use split::{Answer, Part, Request, Says, Step};
use state::{CustomerId, NewMasterKey};
use wire::Problem;
use wire::api::KeyVersion;

use super::id_of;
use crate::controller::{Controller, ControllerState, now};
use crate::problems::problem;
use crate::registry::customers::{Author, master_created, master_retired, mpin_suite};

/// A round that the customer may ask for.
pub(crate) struct SplitCall {
    pub(crate) customer: CustomerId,
    pub(crate) signed: SignedRequest,
    pub(crate) request: Request,
}

impl Controller {
    /// Makes and logs the changes of a round, if the controller becomes free in time.
    pub(crate) fn take_round(&self, call: &SplitCall, deadline: Instant) -> Result<Says, Problem> {
        let controller = &mut *self.occupy_for(&call.signed, deadline)?;
        self.expire(controller);
        loop {
            match self.as_member(controller, &call.customer, |pending, this| {
                pending.answer(this, &call.request)
            })? {
                Step::Say(says) => return Ok(says),
                Step::Dealt(openings) => self.log_dealing(controller, call, openings)?,
                Step::Store(part, secret) => self.store_part(controller, call, (part, secret))?,
                Step::Finish { part, wipe } => self.finish_split(controller, call, part, &wipe)?,
            }
        }
    }

    /// Signs the answer once a checkpoint covers the entries behind it. The controller stays free meanwhile.
    pub(crate) fn sign_round(&self, call: &SplitCall, says: Says) -> Result<Answer, Problem> {
        match says {
            Says::Waiting(_) => {}
            Says::Finished => self.shared.checkpointer.after_restriction(),
            _ => self.shared.checkpointer.cover().map_err(for_the_customer)?,
        }
        let authority = id_of(&self.shared.status.manifests());
        says.signed(call.request.order.hash(), authority, |bytes| {
            self.sign_as_node(bytes)
        })
        .map_err(for_the_customer)
    }

    /// If logging fails, the entry is kept, and no further round is answered until it is logged.
    fn log_dealing(
        &self,
        controller: &mut ControllerState,
        call: &SplitCall,
        openings: base::Hash,
    ) -> Result<(), Problem> {
        let order = &call.request.order;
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
        part: (Part, MasterSecret),
    ) -> Result<(), Problem> {
        let (key, suite) = (
            &controller.phase.unlocked()?.key,
            mpin_suite(call.request.order.suite),
        );
        let change = controller
            .state
            .add_part(key, &call.customer, suite, part, now()?)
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
        part: KeyVersion,
        wipe: &[KeyVersion],
    ) -> Result<(), Problem> {
        let stored = |version: &KeyVersion| version.to_string().parse().map_err(malformed);
        let stored_wipe = wipe.iter().map(stored).collect::<Result<Vec<_>, _>>()?;
        let (key, split) = (&controller.phase.unlocked()?.key, call.request.order.hash());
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

/// The cause names paths of this machine, which are not for customers.
fn for_the_customer(problem: Problem) -> Problem {
    tracing::warn!(%problem, "split: could not sign an answer");
    Problem::new(
        problem.kind(),
        "the answer cannot be signed at the moment; the request may be repeated",
    )
}
