//! This D-TA as a member of a customer's split. The crate `split` decides; this module stores, logs and signs.
//!
//! | step | a crash or a lock after it |
//! |---|---|
//! | the operator joins, holders sign, the key is dealt | all is forgotten, and the customer begins a new split |
//! | the part is stored and logged | it is served beside the old key; a later split's finish wipes it if this one fails |
//! | the finish, in one transaction | the old key is gone here; the customer finishes at the other members |
//!
//! `join` has the operator's and the holders' side, and `rounds` the customer's.

mod backup_book;
mod join;
mod order_book;
mod rounds;

use split::{Held, Pending, Refusal, ThisMember};
use state::{ChangeError, CustomerId};
use wire::Problem;
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::VerifyingKey;

use crate::controller::{Controller, ControllerState};
use crate::problems::{problem, state_problem};
use crate::registry::customers::mpin_suite;
use crate::unlock::keyring::describe_master;

pub(crate) use self::backup_book::BackupBook;
pub(crate) use self::join::Consenting;
pub(crate) use self::order_book::OrderBook;
pub(crate) use self::rounds::{SplitCall, Wanted};

impl Controller {
    /// Gives the crate `split` this D-TA's current keys and state, so that it can decide a request.
    fn as_member<T>(
        &self,
        controller: &mut ControllerState,
        customer: &CustomerId,
        decide: impl FnOnce(&mut Pending, &ThisMember<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Problem> {
        // The registry in memory lags behind, because revocations do not replace it.
        let generation = controller.state.generation().map_err(state_problem)?;
        let consenting = controller.consenting(customer);
        let consent = consenting.and_then(|consenting| consenting.given());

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
            let known = known.ok_or_else(|| problem(ChangeError::UnknownCustomer { id }))?;
            let is_allowed = |suite: &Suite| {
                chain.current().allows_suite(suite.as_str())
                    && known.policy.allows_suite(mpin_suite(*suite))
            };

            let served = registry.served_keys_of(customer);
            let opened = Vec::from_iter(
                served.filter_map(|key| Some((key, keyring.secret_of(key)?.open()))),
            );
            let keys = opened.iter().map(|(key, secret)| {
                let info = describe_master(key);
                Held {
                    version: info.key,
                    suite: info.suite,
                    commitment: info.commitment,
                    part: key.part,
                    secret,
                }
            });

            let this = ThisMember {
                authority: id_of(chain),
                customer: customer.as_str(),
                node_keys: node_keys.collect(),
                suites: Suite::ALL.iter().copied().filter(is_allowed).collect(),
                keys: keys.collect(),
                generation,
                backed_up: self.shared.backups.generation(),
                consent,
                now: base::time::unix_seconds(),
            };

            let pending = controller.splits.entry(customer.clone()).or_default();
            Ok(decide(pending, &this)?)
        })?
    }
}

fn id_of(chain: &quorum::ManifestChain) -> AuthorityIdHex {
    AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes())
}
