//! This D-TA as a member of a customer's split. The crate `split` decides; this module stores, logs and signs.
//!
//! | step | a crash or a lock after it |
//! |---|---|
//! | the operator joins, holders sign, the key is dealt | all is forgotten, and the customer begins a new split |
//! | the part is stored and logged | it is served beside the old key; a later split's finish wipes it if this one fails |
//! | the finish, in one transaction | the old key is gone here; the customer finishes at the other members |
//!
//! `join` has the operator's and the holders' side, and `rounds` the customer's.

mod backup_tracker;
mod join;
mod order_tracker;
mod rounds;

use split::{LocalMemberState, PendingSplit, ServedMasterKey, SplitRefusal};
use state::{CustomerId, RegistryChangeError};
use wire::Problem;
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::VerifyingKey;

use crate::controller::{Controller, ControllerState};
use crate::problems::{change_problem, state_problem};
use crate::registry::customers::mpin_suite;
use crate::unlock::keyring::describe_master;

pub(crate) use self::backup_tracker::BackupTracker;
pub(crate) use self::join::SplitConsentSession;
pub(crate) use self::order_tracker::SplitOrderTracker;
pub(crate) use self::rounds::{SplitCall, SplitCallKind};

impl Controller {
    /// Gives the crate `split` this D-TA's current keys and state, so that it can decide a request.
    fn decide_as_member<T>(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        decide: impl FnOnce(&mut PendingSplit, &LocalMemberState<'_>) -> Result<T, SplitRefusal>,
    ) -> Result<T, Problem> {
        // The registry in memory lags behind, because revocations do not replace it.
        let generation = controller.state.generation().map_err(state_problem)?;
        let split_consent = controller.consent_session(customer);
        let consent = split_consent.and_then(|split_consent| split_consent.approved_split());

        let chain = controller.state.chain();
        let signer = &*self.shared.node;
        let others = chain
            .current()
            .node_keys
            .iter()
            .filter(|node| node.node != signer.node);
        let nodes = std::iter::once(signer).chain(others);
        let node_keys = nodes.filter_map(|node| VerifyingKey::from_raw(node.public_key()).ok());

        self.shared.vault.with(|keyring| {
            let registry = keyring.registry();
            let id = customer.clone();
            let known = registry.customer(customer);
            let known =
                known.ok_or_else(|| change_problem(RegistryChangeError::UnknownCustomer { id }))?;

            // A split must not bring in a suite that the holders' manifest or the customer's policy forbids.
            let is_allowed = |suite: &Suite| {
                chain.current().allows_suite(suite.as_str())
                    && known.policy.allows_suite(mpin_suite(*suite))
            };

            let served = registry.served_keys_of(customer);
            let opened = Vec::from_iter(
                served.filter_map(|key| Some((key, keyring.secret_of(key)?.to_secret()))),
            );
            let keys = opened.iter().map(|(key, secret)| {
                let info = describe_master(key);
                ServedMasterKey {
                    version: info.key,
                    suite: info.suite,
                    commitment: info.commitment,
                    threshold_share: key.part,
                    order: self.shared.split_orders.order_for(key),
                    secret,
                }
            });

            let this = LocalMemberState {
                authority: authority_id_hex(chain),
                customer: customer.as_str(),
                node_keys: node_keys.collect(),
                suites: Suite::ALL.iter().copied().filter(is_allowed).collect(),
                keys: keys.collect(),
                generation,
                backup_generation: self.shared.backups.generation(),
                consent,
                now: base::time::unix_seconds(),
            };

            let pending = controller.splits.entry(customer.clone()).or_default();
            Ok(decide(pending, &this)?)
        })?
    }
}

fn authority_id_hex(chain: &quorum::ManifestChain) -> AuthorityIdHex {
    AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes())
}
