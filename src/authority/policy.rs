//! A customer's policy, replaced whole.

use audit::Event;
use base::Hex;
use serde_json::Value;
use sha2::{Digest, Sha256};
use state::{ChangeError, Policy};
use wire::{Problem, ProblemType};

use super::customers::{Author, allowed, problem};
use super::desk::{Desk, Papers, json};
use super::keyring::describe_suite;
use super::token::with_remedy;

impl Desk {
    /// Gives a customer another policy. What it takes away is gone before it is logged, what it grants comes after.
    pub(super) fn set_policy(
        &self,
        papers: &mut Papers,
        author: &Author,
        policy: Value,
    ) -> Result<Value, Problem> {
        let policy: Policy = serde_json::from_value(policy).map_err(|error| {
            let detail = format!("the policy: {error}");
            let remedy = "`dta customer policy show` prints one that is right";
            with_remedy(Problem::new(ProblemType::Malformed, detail), Some(remedy))
        })?;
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
                allowed(papers.state.chain().current(), describe_suite(*suite))?;
            }
        }
        let key = &papers.phase.unlocked()?.key;
        let change = papers
            .state
            .set_policy(key, &author.customer, policy.clone())
            .map_err(problem)?;
        let canonical = base::json::canonical(&policy);
        let event = Event::PolicyChanged {
            change: author.change(&change),
            policy: Hex(Sha256::digest(canonical).into()),
            before: Some(json(&before)),
            after: Some(json(&policy)),
        };
        let narrow = before.meet(&policy);
        let narrowed = change.registry.with_policy(&author.customer, narrow);
        self.restrict(papers, narrowed, event)?;
        self.serve(change.registry, None)?;
        self.show(papers, &author.customer)
    }
}
