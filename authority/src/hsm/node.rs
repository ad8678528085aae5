//! Which node of the manifest this process is: the one whose key is on the HSM in use.
//!
//! A D-TA with one HSM has one node. With several, the process asks the HSM. If the HSM is unreachable at startup, the
//! process assumes it is the first node, and asks again at each use.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use hsm_client::{HsmClient, HsmError};
use quorum::{ManifestChain, NodeKey};

/// The node that this process runs as. Clones share the answer.
#[derive(Clone, Debug)]
pub(crate) struct ThisNode {
    candidates: Arc<[NodeKey]>,
    known: Arc<OnceLock<NodeKey>>,
}

impl ThisNode {
    /// Starts with the nodes of the current manifest as candidates.
    pub(crate) fn from_chain(chain: &ManifestChain) -> Self {
        match chain.current().node_keys.as_slice() {
            [only] => Self::known(only.clone()),
            several => Self {
                candidates: several.into(),
                known: Arc::default(),
            },
        }
    }

    pub(crate) fn known(node: NodeKey) -> Self {
        Self {
            candidates: [node.clone()].into(),
            known: Arc::new(OnceLock::from(node)),
        }
    }

    /// Asks the HSM in use which node key it holds, unless that is known.
    ///
    /// # Errors
    /// If the HSM does not answer. An HSM with none of the keys is not an error here: the comparison with the manifest
    /// catches that.
    pub(crate) fn identify(&self, client: &HsmClient) -> Result<(), HsmError> {
        if self.known.get().is_some() {
            return Ok(());
        }

        for candidate in self.candidates.iter() {
            match client.find_node_key(candidate.node.as_str()) {
                Ok(found) if found.public_key == candidate.public_key() => {
                    let node = self.known.get_or_init(|| candidate.clone());
                    tracing::info!(node = %node.node, "identified this node from the HSM in use");
                    return Ok(());
                }
                Ok(_) | Err(HsmError::KeyMissing { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Deref for ThisNode {
    type Target = NodeKey;

    fn deref(&self) -> &NodeKey {
        self.known.get().unwrap_or(&self.candidates[0])
    }
}
