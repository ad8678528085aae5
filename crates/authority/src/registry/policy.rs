//! Replaces a customer's whole policy.

use audit::Event;
use base::Hex;
use control::operator::Answer;
use sha2::{Digest, Sha256};
use state::{ChangeError, Policy};
use wire::Problem;

use super::customers::{Author, allowed};
use crate::controller::{Controller, ControllerState};
use crate::problems::problem;
use crate::unlock::keyring::describe_suite;

impl Controller {
    /// Replaces a customer's policy. Restrictions take effect before the change is logged, grants after.
    pub(crate) fn set_policy(
        &self,
        controller: &mut ControllerState,
        author: &Author,
        policy: Policy,
    ) -> Result<Answer, Problem> {
        let before = self.shared.vault.with(|keyring| {
            let unknown = || ChangeError::UnknownCustomer {
                id: author.customer.clone(),
            };
            let customer = keyring.registry().customer(&author.customer);
            let customer = customer.ok_or_else(|| problem(unknown()))?;
            Ok::<_, Problem>(customer.policy.clone())
        })??;
        for suite in &policy.suites {
            if !before.allows_suite(*suite) {
                allowed(controller.state.chain().current(), describe_suite(*suite))?;
            }
        }
        let key = &controller.phase.unlocked()?.key;
        let change = controller
            .state
            .set_policy(key, &author.customer, policy.clone())
            .map_err(problem)?;
        let canonical = base::json::canonical(&policy);
        let event = Event::PolicyChanged {
            change: author.change(&change),
            policy: Hex(Sha256::digest(canonical).into()),
            before: Some(serde_json::json!(before)),
            after: Some(serde_json::json!(policy)),
        };
        let narrow = before.meet(&policy);
        let narrowed = change.registry.with_policy(&author.customer, narrow);
        self.restrict(controller, narrowed, event)?;
        self.serve(change.registry, None)?;
        self.show(controller, &author.customer)
    }
}
