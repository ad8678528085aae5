//! Whether this machine owns a token.
//!
//! Several machines can reach one network HSM: the one that serves, one that it has replaced, or a copy that was restored
//! for practice. A machine owns a token while it has the manifest in the token's anchor, and the entries under the token's
//! checkpoint. So the machine that writes either of them takes the token from all others.
//!
//! Any copy of the disk can start an authority, but only M holders can unlock one. So a sealed authority writes nothing to
//! a token, and destroys nothing there.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use audit::Log;
use base::sync::lock;
use hsm_client::{HsmClient, Timeouts};
use quorum::{HsmKey, ManifestChain};
use state::{AnchorCheck, compare_anchor_overlooking};

use super::node::ThisNode;
use super::other_hsms::Member;
use super::proven::{Identified, Proven};
use super::token::{Token, TokenError, compare_log};

/// This machine, as the owner of its tokens.
pub(crate) struct Owner {
    /// The socket of the HSM in use.
    socket: PathBuf,
    node: ThisNode,
    pub(super) log: Arc<Log>,
    may_write: AtomicBool,
    /// Seal keys of a later epoch that are no sign of another owner: our own reshare's, and those that a reclaim found.
    overlooked: Mutex<Vec<String>>,
}

impl Owner {
    /// An owner that may not write yet.
    pub(crate) fn new(socket: &Path, node: &ThisNode, log: &Arc<Log>) -> Self {
        Self {
            socket: socket.to_owned(),
            node: node.clone(),
            log: Arc::clone(log),
            may_write: AtomicBool::new(false),
            overlooked: Mutex::default(),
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
    }

    pub(crate) fn overlook(&self, seal_key: &str) {
        lock(&self.overlooked).push(seal_key.to_owned());
    }

    /// Compares the token's anchor and checkpoint with this machine. `key` is the seal key that `chain` lists for it.
    ///
    /// # Errors
    /// [`TokenError::Taken`] if either contradicts this machine. Any other error proves nothing.
    pub(crate) fn compare(
        &self,
        client: &HsmClient,
        chain: &ManifestChain,
        key: &HsmKey,
    ) -> Result<AnchorCheck, TokenError> {
        let overlooked = lock(&self.overlooked).clone();
        let compare = || -> Result<_, TokenError> {
            let anchor = compare_anchor_overlooking(client, chain, key, &overlooked)??;
            compare_log(client, chain, &self.log)?;
            Ok(anchor)
        };
        compare().map_err(TokenError::or_taken)
    }

    /// Checks that no other machine has taken the HSM in use. Unlike [`Owner::in_use`], this works while sealed.
    pub(crate) fn ensure_not_taken(&self, chain: &ManifestChain) -> Result<(), TokenError> {
        let token = self.identify_in_use(chain, Timeouts::default())?;
        token.compare_afresh(self, chain).map(drop)
    }

    /// The HSM in use, if this machine owns it and may write to it.
    pub(crate) fn in_use(&self, chain: &ManifestChain) -> Result<Proven<'_>, TokenError> {
        self.identify_in_use(chain, Timeouts::default())?
            .owned_by(self, chain)
    }

    /// Has the HSM in use prove that it is this node's.
    pub(crate) fn identify_in_use(
        &self,
        chain: &ManifestChain,
        timeouts: Timeouts,
    ) -> Result<Identified, TokenError> {
        let connection = hsm_client::Pinned::connect(&self.socket, timeouts)?;
        let key = Token::behind(connection.client().clone(), &self.node).listed(chain)?;
        self.node.find_out(connection.client())?;

        let member = Member {
            key: key.clone(),
            node: (*self.node).clone(),
        };
        if !Member::all(chain).contains(&member) {
            return Err(TokenError::OtherNodeKey(member.node.node));
        }

        Identified::prove(connection, &member)
    }
}
