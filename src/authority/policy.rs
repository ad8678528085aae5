//! Replaces a customer's whole policy.

use audit::Event;
use base::Hex;
use sha2::{Digest, Sha256};
use state::{ChangeError, Policy};
use wire::Problem;

use super::customers::{Author, allowed};
use super::desk::{Desk, DeskState};
use super::keyring::describe_suite;
use super::problems::problem;
use crate::operator::Answer;

impl Desk {
    /// Replaces a customer's policy. Restrictions take effect before the change is logged, grants after.
    pub(super) fn set_policy(
        &self,
        desk: &mut DeskState,
        author: &Author,
        policy: Policy,
    ) -> Result<Answer, Problem> {
        let before = self.equipment.vault.with(|keyring| {
            let unknown = || ChangeError::UnknownCustomer {
                id: author.customer.clone(),
            };
            let customer = keyring.registry().customer(&author.customer);
            let customer = customer.ok_or_else(|| problem(unknown()))?;
            Ok::<_, Problem>(customer.policy.clone())
        })??;
        for suite in &policy.suites {
            if !before.allows_suite(*suite) {
                allowed(desk.state.chain().current(), describe_suite(*suite))?;
            }
        }
        let key = &desk.phase.unlocked()?.key;
        let change = desk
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
        self.restrict(desk, narrowed, event)?;
        self.serve(change.registry, None)?;
        self.show(desk, &author.customer)
    }
}
