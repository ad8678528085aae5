//! The authority's use of its HSM: is it the right token, and the node key's signatures.
//!
//! Everything here waits for the HSM and belongs on a blocking thread.

use std::path::Path;
use std::time::Duration;

use audit::Log;
use hsm::{HsmClient, HsmError, Timeouts, TokenId};
use quorum::{HsmKey, ManifestChain, Name, NodeKey};
use state::{
    AnchorCheck, AnchorError, AnchorObject, OpenKHsmError, checkpoint_label, compare_anchor,
    seal_key,
};
use thiserror::Error;
use wire::{Problem, ProblemType};

use super::node::ThisNode;

/// Short timeouts, so that status requests return quickly.
pub(super) const PATIENCE: Timeouts = Timeouts {
    connect: Duration::from_millis(500),
    request: Duration::from_secs(3),
};

/// A way to the HSM. It connects when it is first used, and again after the process was restarted.
#[derive(Clone, Debug)]
pub(super) struct Token {
    client: HsmClient,
    node: ThisNode,
}

impl Token {
    /// For work that may take its time. `node` is the one whose key is on it; its name is the label of that key.
    pub(super) fn new(socket: &Path, node: &ThisNode) -> Self {
        Self::behind(HsmClient::new(socket, Timeouts::default()), node)
    }

    /// For a question that must be answered soon.
    pub(super) fn impatient(socket: &Path, node: &ThisNode) -> Self {
        Self::behind(HsmClient::new(socket, PATIENCE), node)
    }

    /// That which `client` leads to.
    pub(super) fn behind(client: HsmClient, node: &ThisNode) -> Self {
        Self {
            client,
            node: node.clone(),
        }
    }

    /// The node whose key it signs with.
    pub(super) fn node(&self) -> &NodeKey {
        &self.node
    }

    /// The client, for opening what only the HSM opens.
    pub(super) fn client(&self) -> &HsmClient {
        &self.client
    }

    /// Signs with the node key: 64 bytes.
    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, HsmError> {
        self.node.find_out(&self.client)?;
        self.client.sign(self.node.node.as_str(), message)
    }

    /// Checks that the token is one of the manifest's and its seal key works; returns which.
    pub(super) fn check_key<'a>(&self, chain: &'a ManifestChain) -> Result<&'a HsmKey, TokenError> {
        let token = self.client.token_info()?.id();
        let keys = &chain.current().hsm_keys;
        let key = keys
            .iter()
            .find(|key| key.hsm.as_str() == token.serial)
            .ok_or(TokenError::NotListed(token))?;
        let checked = seal_key(&self.client, key).check();
        // The likeliest reason for a missing key is a disk from before a reshare.
        if matches!(checked, Err(HsmError::KeyMissing { .. })) {
            self.refuse_older(chain, key)?;
        }
        checked?;
        Ok(key)
    }

    /// Refuses a disk that is older than this token's anchor. `key` is the token's key according to the disk.
    pub(super) fn refuse_older(
        &self,
        chain: &ManifestChain,
        key: &HsmKey,
    ) -> Result<AnchorCheck, TokenError> {
        Ok(compare_anchor(&self.client, chain, key)??)
    }

    /// Checks that the disk is not older than what the token has seen, that the token is one of the
    /// manifest's, and that it holds the node key of the manifest.
    pub(super) fn compare<'a>(&self, chain: &'a ManifestChain) -> Result<&'a HsmKey, TokenError> {
        let key = self.check_key(chain)?;
        if self.refuse_older(chain, key)? == AnchorCheck::TokenBehind {
            let label = AnchorObject::label(&chain.authority_id());
            self.client
                .put_data_if_kept(&label, &AnchorObject::of(chain).encode())?;
        }
        self.node.find_out(&self.client)?;
        let node = self.node();
        let found = self.client.find_node_key(node.node.as_str())?;
        if !chain.current().node_keys.contains(node) || node.public_key() != found.public_key {
            return Err(TokenError::OtherNodeKey(node.node.clone()));
        }
        Ok(key)
    }

    /// Checks that the log is not older than the checkpoint that the token keeps, if it keeps one.
    pub(super) fn compare_log(&self, chain: &ManifestChain, log: &Log) -> Result<(), TokenError> {
        match self
            .client
            .get_data(&checkpoint_label(&chain.authority_id()))
        {
            Err(HsmError::KeyMissing { .. }) => Ok(()),
            kept => Ok(log.check_keepsake(&kept?).map_err(Box::new)?),
        }
    }
}

/// The HSM cannot be used, or is not the right one.
#[derive(Debug, Error)]
pub(super) enum TokenError {
    #[error(transparent)]
    Hsm(#[from] HsmError),
    /// The disk is older than the token, or they belong to different authorities.
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    #[error(transparent)]
    Log(#[from] Box<audit::OpenError>),
    #[error("token {0} is none of those that the manifest names")]
    NotListed(TokenId),
    #[error("the token's key {0} is not the node key of the manifest")]
    OtherNodeKey(Name),
    /// The token's note of a pending seal key names something that is not one.
    #[error("the token says that a seal key {0} is in the making, and that is no seal key's label")]
    NoSealKey(Name),
    #[error("seal key {0} was destroyed, and the token still has it")]
    StillThere(Name),
}

impl TokenError {
    pub(super) fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Hsm(error) => error.remedy(),
            Self::Anchor(error) => error.remedy(),
            Self::Log(_) => Some(
                "put the newest state directory in its place; if it is lost, `dta ceremony restore` makes it anew from the latest backup",
            ),
            Self::StillThere(_) => Some(
                "destroy it with the vendor's tool; with it old shares and old backups still open",
            ),
            Self::NoSealKey(_) => Some(
                "nothing is destroyed; whoever wrote that has the HSM's user PIN: give it another one, and have the vendor's tool delete the \
                 object `dta-reshare-...`",
            ),
            Self::NotListed(_) | Self::OtherNodeKey(_) => {
                Some("check in hsm.toml that this is the right token for this D-TA")
            }
        }
    }

    /// The error as a problem for the operator socket.
    pub(super) fn problem(&self) -> Problem {
        let kind = match self {
            Self::Anchor(_) | Self::Log(_) => ProblemType::Conflict,
            Self::Hsm(_)
            | Self::NotListed(_)
            | Self::OtherNodeKey(_)
            | Self::NoSealKey(_)
            | Self::StillThere(_) => ProblemType::HsmUnavailable,
        };
        with_remedy(Problem::new(kind, self.to_string()), self.remedy())
    }
}

/// `k_hsm` does not open.
pub(super) fn k_hsm_problem(error: &OpenKHsmError) -> Problem {
    let problem = Problem::new(ProblemType::HsmUnavailable, error.to_string());
    with_remedy(problem, error.remedy())
}

/// Adds what a person can do, where it is more than the problem type's own advice.
pub(super) fn with_remedy(problem: Problem, remedy: Option<&str>) -> Problem {
    match remedy {
        Some(remedy) => problem.with("remedy", remedy.into()),
        None => problem,
    }
}
