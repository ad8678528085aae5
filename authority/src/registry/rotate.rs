//! Rotates a customer's master keys: makes a new one, serves it alongside the old, and retires an old one.

use operator_protocol::operator::{OperatorReplyBody, malformed};
use state::{NewMasterKey, StateDir};
use wire::Problem;
use wire::api::{KeyVersion, Suite};

use super::customers::{
    ChangeAuthor, ensure_suite_allowed, master_created_event, master_retired_event, mpin_suite,
};
use crate::controller::{Controller, ControllerState, now};
use crate::problems::change_problem;
use crate::unlock::keyring::describe_master;

impl Controller {
    /// Makes the next master key, which is served once it is logged. From then on, requests must name the key they
    /// want.
    pub(crate) fn rotate_master_key(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        suite: Option<Suite>,
    ) -> Result<OperatorReplyBody, Problem> {
        let sealing_key = &controller.phase.ensure_unlocked()?.key;
        let in_use = self.shared.vault.with(|keyring| {
            let served = keyring.registry().served_keys_of(&author.customer);
            served.last().map(|key| describe_master(key).suite)
        })?;
        // A reshare may since have disallowed the suite in use.
        if let Some(next) = suite.or(in_use) {
            ensure_suite_allowed(controller.state.chain().current(), next)?;
        }

        let suite = suite.map(mpin_suite);
        let change = controller
            .state
            .rotate_master_key(sealing_key, &author.customer, suite, now()?)
            .map_err(change_problem)?;

        let record = author.describe_change(&change);
        let NewMasterKey { secret, key } = change.output;
        let event = master_created_event(controller.state.chain(), record, &key, Some("rotated"));
        self.log_change(controller, vec![event])?;
        self.apply_change(&change.changed, Some((key, secret)))?;
        self.show_customer(controller, &author.customer)
    }

    /// Takes a master key out of service. Issuing with it stops before the entry is written.
    pub(crate) fn retire_master_key(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        version: KeyVersion,
        force: bool,
    ) -> Result<OperatorReplyBody, Problem> {
        let sealing_key = &controller.phase.ensure_unlocked()?.key;
        let version = version.to_string().parse().map_err(malformed)?;
        let retire = match force {
            true => StateDir::retire_by_force,
            false => StateDir::retire_master_key,
        };

        let change = retire(
            &mut controller.state,
            sealing_key,
            &author.customer,
            version,
            now()?,
        )
        .map_err(change_problem)?;

        let event = master_retired_event(author.describe_change(&change), &change.output, None);
        self.apply_restriction(controller, &change.changed, vec![event])?;
        self.show_customer(controller, &author.customer)
    }
}
