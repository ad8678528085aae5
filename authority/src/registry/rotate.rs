//! Rotates a customer's master keys: makes a new one, serves it alongside the old, and retires an old one.

use operator_protocol::operator::{Answer, malformed};
use state::{NewMasterKey, StateDir};
use wire::Problem;
use wire::api::{KeyVersion, Suite};

use super::customers::{Author, allowed, master_created, master_retired, mpin_suite};
use crate::controller::{Controller, ControllerState, now};
use crate::problems::problem;
use crate::unlock::keyring::describe_master;

impl Controller {
    /// Makes the next master key, which is served once it is logged. From then on, requests must name the key they
    /// want.
    pub(crate) fn rotate(
        &self,
        controller: &mut ControllerState,
        author: &Author,
        suite: Option<Suite>,
    ) -> Result<Answer, Problem> {
        let sealing_key = &controller.phase.unlocked()?.key;
        let in_use = self.shared.vault.with(|keyring| {
            let served = keyring.registry().served_keys_of(&author.customer);
            served.last().map(|key| describe_master(key).suite)
        })?;
        // A reshare may since have disallowed the suite in use.
        if let Some(next) = suite.or(in_use) {
            allowed(controller.state.chain().current(), next)?;
        }

        let suite = suite.map(mpin_suite);
        let change = controller
            .state
            .rotate_master_key(sealing_key, &author.customer, suite, now()?)
            .map_err(problem)?;

        let said = author.change(&change);
        let NewMasterKey { secret, key } = change.made;
        let event = master_created(controller.state.chain(), said, &key, Some("rotated"));
        self.log_change(controller, vec![event])?;
        self.serve(change.registry, Some((key, secret)))?;
        self.show(controller, &author.customer)
    }

    /// Takes a master key out of service. Issuing with it stops before the entry is written.
    pub(crate) fn retire(
        &self,
        controller: &mut ControllerState,
        author: &Author,
        version: KeyVersion,
        force: bool,
    ) -> Result<Answer, Problem> {
        let sealing_key = &controller.phase.unlocked()?.key;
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
        .map_err(problem)?;

        let event = master_retired(author.change(&change), &change.made, None);
        self.restrict(controller, change.registry, vec![event])?;
        self.show(controller, &author.customer)
    }
}
