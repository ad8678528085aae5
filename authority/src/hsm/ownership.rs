//! Whether this machine owns a token.
//!
//! Several machines can reach one network HSM: the one that serves, one that it has replaced, or a copy that was restored
//! for practice. A machine owns a token while it has the manifest in the token's anchor, and the entries under the token's
//! checkpoint. So the machine that writes either of them takes the token from all others.
//!
//! Any copy of the disk can start an authority, but only M holders can unlock one. So a sealed authority writes nothing to
//! a token, and destroys nothing there.
//!
//! An unlocked authority that has lost a token may have missed revocations at the other machine. So it issues nothing
//! until root reclaims the token. It stays unlocked, because its memory may hold the only live secrets.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use audit::AuditLog;
use base::sync::lock;
use hsm_client::{HsmClient, HsmTimeouts};
use quorum::{HsmKey, ManifestChain};
use state::{AnchorCheck, compare_anchor_ignoring};

use super::node::ThisNode;
use super::other_hsms::ManifestHsm;
use super::token::{HsmTokenError, NodeHsm, compare_log};
use super::verified_token::{IdentifiedToken, VerifiedToken};

/// This machine, as the owner of its tokens.
pub(crate) struct HsmOwner {
    /// The socket of the HSM in use.
    socket: PathBuf,
    node: ThisNode,
    pub(super) log: Arc<AuditLog>,
    may_write: AtomicBool,
    /// Seal keys of a later epoch that are no sign of another owner: our own reshare's, and those that a reclaim found.
    ignored_keys: Mutex<Vec<String>>,
    tenure: Mutex<OwnershipTenure>,
}

/// The time from an unlock or a reclaim to the next lock or reclaim.
#[derive(Default)]
struct OwnershipTenure {
    /// Counts the tenures, so that a comparison that began before a reclaim does not undo it.
    number: u64,
    /// The length of the longest chain of manifests that a token has contradicted. A comparison that overlaps our own
    /// reshare has an outdated chain, and its contradiction means nothing.
    contradicted_chain: usize,
}

impl HsmOwner {
    /// An owner that may not write yet.
    pub(crate) fn new(socket: &Path, node: &ThisNode, log: &Arc<AuditLog>) -> Self {
        Self {
            socket: socket.to_owned(),
            node: node.clone(),
            log: Arc::clone(log),
            may_write: AtomicBool::new(false),
            ignored_keys: Mutex::default(),
            tenure: Mutex::default(),
        }
    }

    pub(crate) fn may_write(&self) -> bool {
        self.may_write.load(Ordering::Acquire)
    }

    /// Call at an unlock, and for root's reclaim of a stopped authority.
    pub(crate) fn allow_writes(&self) {
        self.may_write.store(true, Ordering::Release);
    }

    /// Call as the last step of a lock.
    pub(crate) fn forbid_writes(&self) {
        self.may_write.store(false, Ordering::Release);
        self.begin_tenure();
    }

    /// Forgets that a token was taken. Call after a reclaim.
    pub(crate) fn begin_tenure(&self) {
        let mut tenure = lock(&self.tenure);
        tenure.number += 1;
        tenure.contradicted_chain = 0;
    }

    /// Whether a token of `chain`, the current one, was found taken since the unlock or the last reclaim.
    pub(crate) fn has_lost_a_token(&self, chain: &ManifestChain) -> bool {
        lock(&self.tenure).contradicted_chain >= chain.manifests().len()
    }

    pub(crate) fn ignore_seal_key(&self, seal_key: &str) {
        lock(&self.ignored_keys).push(seal_key.to_owned());
    }

    /// Compares the token's anchor and checkpoint with this machine. `key` is the seal key that `chain` lists for it.
    ///
    /// # Errors
    /// [`HsmTokenError::Taken`] if either contradicts this machine. Any other error proves nothing.
    pub(crate) fn compare(
        &self,
        client: &HsmClient,
        chain: &ManifestChain,
        key: &HsmKey,
    ) -> Result<AnchorCheck, HsmTokenError> {
        let began_in = lock(&self.tenure).number;
        let counts = self.may_write() && chain.current().hsm_keys.contains(key);

        let ignored_keys = lock(&self.ignored_keys).clone();
        let compare = || -> Result<_, HsmTokenError> {
            let anchor = compare_anchor_ignoring(client, chain, key, &ignored_keys)??;
            compare_log(client, chain, &self.log)?;
            Ok(anchor)
        };
        let outcome = compare().map_err(HsmTokenError::or_taken);

        if counts && matches!(outcome, Err(HsmTokenError::Taken(_))) {
            let mut tenure = lock(&self.tenure);
            if tenure.number == began_in {
                tenure.contradicted_chain = tenure.contradicted_chain.max(chain.manifests().len());
            }
        }
        outcome
    }

    /// Checks that no other machine has taken the HSM in use. Unlike [`HsmOwner::verify_in_use`], this works while sealed.
    pub(crate) fn ensure_not_taken(&self, chain: &ManifestChain) -> Result<(), HsmTokenError> {
        let token = self.identify_in_use(chain, HsmTimeouts::default())?;
        token.refresh_and_compare(self, chain).map(drop)
    }

    /// The HSM in use, if this machine owns it and may write to it.
    pub(crate) fn verify_in_use(
        &self,
        chain: &ManifestChain,
    ) -> Result<VerifiedToken<'_>, HsmTokenError> {
        self.identify_in_use(chain, HsmTimeouts::default())?
            .verify_ownership(self, chain)
    }

    /// Has the HSM in use prove that it is this node's.
    pub(crate) fn identify_in_use(
        &self,
        chain: &ManifestChain,
        timeouts: HsmTimeouts,
    ) -> Result<IdentifiedToken, HsmTokenError> {
        let connection = hsm_client::PinnedHsmConnection::connect(&self.socket, timeouts)?;
        let key =
            NodeHsm::from_client(connection.client().clone(), &self.node).manifest_entry(chain)?;
        self.node.identify(connection.client())?;

        let member = ManifestHsm {
            key: key.clone(),
            node: (*self.node).clone(),
        };
        if !ManifestHsm::all(chain).contains(&member) {
            return Err(HsmTokenError::OtherNodeKey(member.node.node));
        }

        IdentifiedToken::prove(connection, &member)
    }
}
