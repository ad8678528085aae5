//! The authority's use of its HSM: checks that it is the right token, and signs with the node key.
//!
//! Nothing here changes the token; `verified_token` does that. Everything here waits for the HSM and belongs on a
//! blocking thread.

use std::path::Path;
use std::time::Duration;

use audit::{AuditLog, OpenLogError};
use base::error::error_chain;
use hsm_client::{HsmClient, HsmError, HsmTimeouts, HsmTokenId};
use operator_protocol::log_names::check_hsm_checkpoint;
use operator_protocol::operator::NotIssuingReason;
use quorum::{HsmKey, ManifestChain, Name, NodeKey};
use state::{AnchorError, HsmUnwrapError, checkpoint_label, compare_anchor, seal_key};
use thiserror::Error;
use wire::{Problem, ProblemType};

use super::node::ThisNode;

/// Short timeouts, so that status requests return quickly.
pub(crate) const SHORT_TIMEOUTS: HsmTimeouts = HsmTimeouts {
    connect: Duration::from_millis(500),
    request: Duration::from_secs(3),
};

/// The remedy for a disk that is behind its HSM or its anchor. A machine that comes back after a move sees the same as
/// one whose disk was rolled back, and a restore there would fork the log of the machine that serves.
pub(crate) const MAYBE_REPLACED_REMEDY: &str = "this machine may have been replaced. If the D-TA now runs on another machine, do not restore it here, and keep \
    this machine off. If this machine was rolled back to a snapshot, its backup folder was rolled back too. In that \
    case, restore from your off-site backup: `dta restore COPY --replace --log-is-lost`. For these cases, and if a \
    practice restore has claimed the HSM by mistake, see docs/reference/operations/troubleshooting.md";

/// The remedy for an unlocked authority whose seal key is lost.
const SEAL_KEY_LOST_REMEDY: &str = "Do not restart or lock the authority. Reshare now with `dta reshare`, because that generates a new seal key. A reshare needs every \
    HSM. If a spare HSM has failed permanently, first run `dta hsm gone` and `dta hsm remove` for it \
    (docs/reference/operations/troubleshooting.md)";

/// A connection to the HSM. It connects on first use, and reconnects after `dta hsm` restarts.
#[derive(Clone, Debug)]
pub(crate) struct NodeHsm {
    client: HsmClient,
    node: ThisNode,
}

impl NodeHsm {
    /// For work that may be slow. `node` is the node whose key is on the token, and its name is that key's label.
    pub(crate) fn new(socket: &Path, node: &ThisNode) -> Self {
        Self::from_client(HsmClient::new(socket, HsmTimeouts::default()), node)
    }

    /// For requests that need a quick answer.
    pub(crate) fn with_short_timeouts(socket: &Path, node: &ThisNode) -> Self {
        Self::from_client(HsmClient::new(socket, SHORT_TIMEOUTS), node)
    }

    /// The token that `client` connects to.
    pub(crate) fn from_client(client: HsmClient, node: &ThisNode) -> Self {
        Self {
            client,
            node: node.clone(),
        }
    }

    /// The node whose key it signs with.
    pub(crate) fn node(&self) -> &NodeKey {
        &self.node
    }

    /// The client, for unwrapping secrets inside the HSM.
    pub(crate) fn client(&self) -> &HsmClient {
        &self.client
    }

    /// Signs with the node key: 64 bytes.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, HsmError> {
        self.node.identify(&self.client)?;
        self.client.sign(self.node.node.as_str(), message)
    }

    /// The manifest's entry with the token's serial number.
    pub(crate) fn manifest_entry<'a>(
        &self,
        chain: &'a ManifestChain,
    ) -> Result<&'a HsmKey, HsmTokenError> {
        let token = self.client.token_info()?.id();
        let keys = &chain.current().hsm_keys;
        keys.iter()
            .find(|key| key.hsm.as_str() == token.serial)
            .ok_or(HsmTokenError::NotListed(token))
    }

    /// Checks that the disk is not older than the token's anchor, that the manifest lists the token, and that the token
    /// holds the manifest's seal key and node key.
    pub(crate) fn compare<'a>(
        &self,
        chain: &'a ManifestChain,
    ) -> Result<&'a HsmKey, HsmTokenError> {
        let key = self.manifest_entry(chain)?;
        self.client.refresh()?;

        // The anchor comes first, because the likeliest reason for a missing key is a disk from before a reshare.
        compare_anchor(&self.client, chain, key)??;
        seal_key(&self.client, key).check()?;

        self.node.identify(&self.client)?;
        let node = self.node();
        let found = self.client.find_node_key(node.node.as_str())?;
        if !chain.current().node_keys.contains(node) || node.public_key() != found.public_key {
            return Err(HsmTokenError::OtherNodeKey(node.node.clone()));
        }
        Ok(key)
    }
}

/// Checks that the log is not older than the checkpoint that the token keeps, if it keeps one.
pub(crate) fn compare_log(
    client: &HsmClient,
    chain: &ManifestChain,
    log: &AuditLog,
) -> Result<(), HsmTokenError> {
    if let Some(stored) = read_object(client, &checkpoint_label(&chain.authority_id()))? {
        check_hsm_checkpoint(log, chain, &stored).map_err(Box::new)?;
    }
    Ok(())
}

/// The value of a data object, if the token has it.
pub(crate) fn read_object(client: &HsmClient, label: &str) -> Result<Option<Vec<u8>>, HsmError> {
    match client.get_data(label) {
        Err(HsmError::KeyMissing { .. }) => Ok(None),
        value => value.map(Some),
    }
}

/// The HSM cannot be used, or is not the right one.
#[derive(Debug, Error)]
pub(crate) enum HsmTokenError {
    #[error(transparent)]
    Hsm(#[from] HsmError),
    /// The disk is older than the token, or they belong to different authorities.
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    #[error(transparent)]
    Log(#[from] Box<OpenLogError>),
    /// The HSM in use agrees with the log, but another HSM of the manifest has a later checkpoint.
    #[error("the audit log is older than the checkpoint on the spare HSM {hsm}: {found}")]
    BehindSpare { hsm: Name, found: Box<OpenLogError> },
    /// A running authority has found an anchor or a checkpoint that contradicts it.
    #[error("another machine has claimed the HSM, or this machine is an older snapshot ({0})")]
    Taken(Box<HsmTokenError>),
    #[error("the authority is sealed, so it changes nothing on an HSM")]
    Sealed,
    /// The token answers, and its seal key is missing or is not the one that wrapped `k_hsm`.
    #[error(transparent)]
    SealKeyLost(HsmUnwrapError),
    #[error(
        "that token already belongs to this D-TA: it has the node key of HSM {0}, so its keys are not destroyed"
    )]
    IsMember(Name),
    #[error("token {0} is not listed in the manifest")]
    NotListed(HsmTokenId),
    #[error("the token's key {0} is not the manifest's node key")]
    OtherNodeKey(Name),
    /// The token's note of a pending seal key names something other than a seal key.
    #[error("the token lists {0} as a pending seal key, but that is not a seal key's label")]
    NoSealKey(Name),
    #[error("the token still has seal key {0} after being told to destroy it")]
    NotDestroyed(Name),
}

impl From<HsmTokenError> for Problem {
    fn from(error: HsmTokenError) -> Self {
        error.problem()
    }
}

impl HsmTokenError {
    /// Turns an error that contradicts this machine into `Taken`. The error of a check that could not be made stays as
    /// it is.
    pub(super) fn or_taken(self) -> Self {
        match &self {
            Self::Anchor(AnchorError::RolledBack { .. }) => Self::Taken(Box::new(self)),
            Self::Log(error) if error.contradicts_checkpoint() => Self::Taken(Box::new(self)),
            _ => self,
        }
    }

    /// Distinguishes a lost seal key from an HSM that does not answer.
    pub(super) fn from_seal_key_error(error: impl Into<HsmUnwrapError>) -> Self {
        match error.into() {
            lost @ (HsmUnwrapError::WrongKey
            | HsmUnwrapError::Hsm(
                HsmError::KeyMissing { .. } | HsmError::DoesNotOpen { .. },
            )) => Self::SealKeyLost(lost),
            HsmUnwrapError::Hsm(error) => Self::Hsm(error),
        }
    }

    /// Whether the token has shown that it cannot unlock this machine. Any other error leaves that open.
    pub(super) fn is_conclusive(&self) -> bool {
        matches!(
            self,
            Self::Taken(_)
                | Self::SealKeyLost(_)
                | Self::OtherNodeKey(_)
                | Self::Hsm(HsmError::KeyMissing { .. } | HsmError::DoesNotOpen { .. })
        )
    }

    /// What saves an authority that is still unlocked, if this error would keep it from being unlocked again.
    pub(crate) fn rescue_remedy(&self) -> Option<&'static str> {
        match self {
            Self::Taken(_) => Some(NotIssuingReason::HsmTaken.remedy()),
            Self::SealKeyLost(_) => Some(SEAL_KEY_LOST_REMEDY),
            _ => None,
        }
    }

    pub(crate) fn remedy(&self) -> Option<&str> {
        match self {
            Self::Hsm(error) => error.remedy(),
            Self::Anchor(AnchorError::RolledBack { .. }) | Self::BehindSpare { .. } => {
                Some(MAYBE_REPLACED_REMEDY)
            }
            Self::Log(error) if error.contradicts_checkpoint() => Some(MAYBE_REPLACED_REMEDY),
            Self::Log(error) => error.remedy(),
            Self::Anchor(error) => error.remedy(),
            Self::Taken(error) => error.remedy(),
            Self::Sealed => Some("have the holders unlock it"),
            Self::SealKeyLost(error) => error.remedy(),
            Self::IsMember(_) => Some(
                "name another token in that HSM's hsm.toml and hsm.env. Changing `token_serial`, or cloning the \
                 token with the vendor's tool, does not create a separate token",
            ),
            Self::NotDestroyed(_) => Some(
                "destroy it with the vendor's tool; while it exists, old shares can still decrypt old backups",
            ),
            Self::NoSealKey(_) => Some(
                "nothing was destroyed. Whoever wrote that object knows the HSM's user PIN, so change the PIN. \
                 Then delete the object `dta-reshare-...` with the vendor's tool",
            ),
            Self::NotListed(_) => Some(
                "check in hsm.toml that this is the right token for this D-TA. If it holds a vendor's backup of that \
                 token, set `replaces_serial` (docs/reference/hsm.md)",
            ),
            Self::OtherNodeKey(_) => {
                Some("check in hsm.toml that this is the right token for this D-TA")
            }
        }
    }

    /// The error as a problem for the operator socket.
    pub(crate) fn problem(&self) -> Problem {
        let kind = match self {
            Self::Sealed => ProblemType::Sealed,
            Self::Anchor(_)
            | Self::Log(_)
            | Self::BehindSpare { .. }
            | Self::Taken(_)
            | Self::IsMember(_) => ProblemType::Conflict,
            Self::Hsm(_)
            | Self::SealKeyLost(_)
            | Self::NotListed(_)
            | Self::OtherNodeKey(_)
            | Self::NoSealKey(_)
            | Self::NotDestroyed(_) => ProblemType::HsmUnavailable,
        };

        let detail = match self {
            // The cause says which file could not be read, or why.
            Self::Log(error)
                if matches!(**error, OpenLogError::Tiles(_) | OpenLogError::Io { .. }) =>
            {
                error_chain(self)
            }
            _ => self.to_string(),
        };
        with_remedy(
            Problem::new(kind, detail),
            self.rescue_remedy().or(self.remedy()),
        )
    }
}

/// The problem to report when `k_hsm` cannot be opened.
pub(crate) fn k_hsm_problem(error: &HsmUnwrapError) -> Problem {
    let problem = Problem::new(ProblemType::HsmUnavailable, error.to_string());
    with_remedy(problem, error.remedy())
}

/// Adds a remedy that goes beyond the problem type's standard advice.
pub(crate) fn with_remedy(problem: Problem, remedy: Option<&str>) -> Problem {
    match remedy {
        Some(remedy) => problem.with("remedy", remedy.into()),
        None => problem,
    }
}
