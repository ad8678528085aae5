//! Rotates a customer's master keys: makes a new one, serves it alongside the old, and retires an old one.

use audit::Event;
use base::Hex;
use state::NewMasterKey;
use wire::Problem;
use wire::api::{KeyVersion, Suite};

use super::customers::{Author, allowed, master_created, mpin_suite};
use super::desk::{Desk, DeskState, now};
use super::keyring::describe_master;
use super::problems::problem;
use crate::operator::{Answer, malformed};

impl Desk {
    /// Makes the next master key, which is served once it is logged. From then on, requests must name the key they
    /// want.
    pub(super) fn rotate(
        &self,
        desk: &mut DeskState,
        author: &Author,
        suite: Option<Suite>,
    ) -> Result<Answer, Problem> {
        let sealing_key = &desk.phase.unlocked()?.key;
        let in_use = self.equipment.vault.with(|keyring| {
            let served = keyring.registry().served_keys_of(&author.customer);
            served.last().map(|key| describe_master(key).suite)
        })?;
        // A reshare may since have disallowed the suite in use.
        if let Some(next) = suite.or(in_use) {
            allowed(desk.state.chain().current(), next)?;
        }
        let suite = suite.map(mpin_suite);
        let change = desk
            .state
            .rotate_master_key(sealing_key, &author.customer, suite, now()?)
            .map_err(problem)?;
        let said = author.change(&change);
        let NewMasterKey { secret, key } = change.made;
        let event = master_created(desk.state.chain(), said, &key, Some("rotated"));
        self.log_change(desk, vec![event])?;
        self.serve(change.registry, Some((key, secret)))?;
        self.show(desk, &author.customer)
    }

    /// Takes a master key out of service. Issuing with it stops before the entry is written.
    pub(super) fn retire(
        &self,
        desk: &mut DeskState,
        author: &Author,
        version: KeyVersion,
    ) -> Result<Answer, Problem> {
        let sealing_key = &desk.phase.unlocked()?.key;
        let version = version.to_string().parse().map_err(malformed)?;
        let change = desk
            .state
            .retire_master_key(sealing_key, &author.customer, version, now()?)
            .map_err(problem)?;
        let event = Event::MasterKeyRetired {
            change: author.change(&change),
            key: version.to_string(),
            commitment: Hex(change.made.commitment),
        };
        self.restrict(desk, change.registry, event)?;
        self.show(desk, &author.customer)
    }
}
