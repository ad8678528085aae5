//! Finds this D-TA's other HSMs behind `other_hsm_sockets`, and identifies them by the manifests.
//!
//! An HSM must have the serial number **and** the node key named in a manifest, and signs a fresh challenge to prove
//! it. Labels prove nothing, and serial numbers can be copied. A token with the serial number but not the node key is
//! reported as an impostor. All calls wait for the HSM, so run them on a blocking thread.

use std::path::{Path, PathBuf};

use audit::{AuditLog, LoggedToken};
use base::{Error, ExitKind, Result};
use hsm_client::{HsmClient, HsmError, HsmTimeouts, PinnedHsmConnection};
use quorum::{HsmKey, ManifestChain, NodeKey};
use state::{AnchorError, compare_anchor};
use wire::{Problem, ProblemType};

use super::token::{HsmTokenError, NodeHsm, SHORT_TIMEOUTS, compare_log, with_remedy};
use super::verified_token::IdentifiedToken;

/// An HSM as a manifest describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ManifestHsm {
    /// Serial number, token label, and the label of its seal key.
    pub(crate) key: HsmKey,
    pub(crate) node: NodeKey,
}

impl ManifestHsm {
    /// The current manifest's HSMs, in order.
    pub(crate) fn all(chain: &ManifestChain) -> Vec<Self> {
        let manifest = chain.current();
        let member = |key: &HsmKey| {
            let node = operator_protocol::change::hsms::node_on_hsm(manifest, &key.hsm)?;
            Some(Self {
                key: key.clone(),
                node: node.clone(),
            })
        };
        manifest.hsm_keys.iter().filter_map(member).collect()
    }
}

/// Access to this D-TA's other HSMs.
#[derive(Clone, Debug, Default)]
pub(crate) struct OtherHsms {
    sockets: Vec<PathBuf>,
}

impl OtherHsms {
    /// The sockets may be in any order.
    pub(crate) fn new(sockets: &[PathBuf]) -> Self {
        Self {
            sockets: sockets.to_vec(),
        }
    }

    /// Adds one more socket, which is tried first.
    pub(crate) fn with_socket(&self, socket: Option<&Path>) -> Self {
        let more = socket.map(Path::to_owned).into_iter();
        Self {
            sockets: more.chain(self.sockets.iter().cloned()).collect(),
        }
    }

    /// How the manifest's tokens behind `in_use` and these sockets describe themselves. Omits those that do not answer.
    pub(crate) fn describe_tokens(
        &self,
        chain: &ManifestChain,
        in_use: &NodeHsm,
    ) -> Vec<LoggedToken> {
        let mut answers = vec![in_use.client().token_info()];
        for socket in &self.sockets {
            answers.push(HsmClient::new(socket, SHORT_TIMEOUTS).token_info());
        }

        let describe = |key: &HsmKey| {
            let mut infos = answers.iter().flatten();
            let info = infos.find(|info| info.serial == key.hsm.as_str())?;
            Some(LoggedToken {
                hsm: info.serial.clone(),
                manufacturer: info.manufacturer.clone(),
                model: info.model.clone(),
            })
        };
        chain
            .current()
            .hsm_keys
            .iter()
            .filter_map(describe)
            .collect()
    }

    /// Returns a connection on which `member` has proved its identity.
    ///
    /// # Errors
    /// The error names the HSM by token label and serial number, and reports what answered instead.
    pub(crate) fn find(&self, member: &ManifestHsm) -> Result<IdentifiedToken> {
        let mut answers = Vec::new();
        let mut impostor = None;
        for socket in &self.sockets {
            // Try a short timeout first, so that a dead process does not hold up the caller.
            let found = match HsmClient::new(socket, SHORT_TIMEOUTS).token_info() {
                Ok(info) if info.serial == member.key.hsm.as_str() => {
                    let connection = PinnedHsmConnection::connect(socket, HsmTimeouts::default())
                        .map_err(HsmTokenError::Hsm);
                    match connection
                        .and_then(|connection| IdentifiedToken::prove(connection, member))
                    {
                        Ok(token) => return Ok(token),
                        Err(HsmTokenError::OtherNodeKey(_)) => {
                            impostor.get_or_insert(socket);
                            continue;
                        }
                        Err(error) => error.to_string(),
                    }
                }
                Ok(info) => format!("found token {}", info.id()),
                Err(error) => error.to_string(),
            };
            answers.push(format!("{}: {found}", socket.display()));
        }

        Err(match impostor {
            Some(socket) => member.impostor_error(socket),
            None => member.unreachable_error(&answers),
        })
    }
}

impl OtherHsms {
    /// Refuses a disk that is older than the anchor or the checkpoint on any HSM of the manifest other than `in_use`.
    /// The snapshot of a machine has its configuration too, so it may name an HSM that has not been in use since.
    ///
    /// Skips unreachable and faulty HSMs, because a spare must not become a second point of failure.
    ///
    /// # Errors
    /// [`HsmTokenError::Anchor`] if an anchor names a manifest that the disk lacks, [`HsmTokenError::BehindSpare`] if a
    /// checkpoint covers entries that the log lacks, and [`HsmTokenError::Log`] if the log cannot be read.
    pub(crate) fn ensure_not_rolled_back(
        &self,
        chain: &ManifestChain,
        in_use: &NodeHsm,
        log: &AuditLog,
    ) -> Result<(), HsmTokenError> {
        if self.sockets.is_empty() {
            return Ok(());
        }

        let members = ManifestHsm::all(chain).into_iter();
        for member in members.filter(|member| member.node != *in_use.node()) {
            let hsm = &member.key.hsm;
            let compared = self
                .find(&member)
                .map(|found| compare_spare(found.client(), &member.key, chain, log));

            let reason = match compared {
                Ok(Ok(())) => continue,
                Ok(Err(HsmTokenError::Hsm(error))) => error.to_string(),
                Ok(Err(error)) => return Err(error),
                Err(error) => error.to_string(),
            };
            tracing::warn!(%hsm, reason, "a spare HSM could not be compared with the disk");
        }
        Ok(())
    }

    /// Confirms that no socket leads to the HSM `member`, and returns what was found on each.
    ///
    /// # Errors
    /// [`HsmMayBePresentError`] if a socket does or might lead to it. A wrong PIN or a process that denies access does not prove
    /// absence.
    pub(crate) fn confirm_absent(
        &self,
        member: &ManifestHsm,
    ) -> Result<Vec<String>, HsmMayBePresentError> {
        let found = |socket: &PathBuf| {
            let client = HsmClient::new(socket, SHORT_TIMEOUTS);
            let found =
                describe_if_absent(&client, member).map_err(|found| HsmMayBePresentError {
                    hsm: member.key.hsm.to_string(),
                    socket: socket.clone(),
                    found,
                })?;
            Ok(format!("{}: {found}", socket.display()))
        };
        self.sockets.iter().map(found).collect()
    }
}

/// Compares the disk with what a spare HSM holds now. `key` is its seal key according to the disk.
fn compare_spare(
    client: &HsmClient,
    key: &HsmKey,
    chain: &ManifestChain,
    log: &AuditLog,
) -> Result<(), HsmTokenError> {
    client.refresh()?;

    // A damaged anchor proves nothing, and the checkpoint is signed.
    if let Ok(Err(error @ AnchorError::RolledBack { .. })) = compare_anchor(client, chain, key) {
        return Err(error.into());
    }

    compare_log(client, chain, log).map_err(|error| match error {
        HsmTokenError::Log(found) if found.contradicts_checkpoint() => HsmTokenError::BehindSpare {
            hsm: key.hsm.clone(),
            found,
        },
        error => error,
    })
}

/// Describes what is behind `client`. Fails if it is, or may be, `member`.
fn describe_if_absent(client: &HsmClient, member: &ManifestHsm) -> Result<String, String> {
    match client.token_info() {
        Ok(info) if info.serial != member.key.hsm.as_str() => {
            Ok(format!("token {} answers", info.id()))
        }
        // The token may have been reinitialised, or be another with the same serial number. Only the key matters.
        Ok(_) => match client.seal_key_exists(member.key.key_label.as_str()) {
            Ok(false) => Ok("it answers, and has no such seal key any more".to_owned()),
            Ok(true) => Err("it answers, and still has the seal key".to_owned()),
            Err(error) => Err(error.to_string()),
        },
        Err(
            error @ (HsmError::NotRunning { .. }
            | HsmError::NoSuchToken { .. }
            | HsmError::TokenRemoved { .. }),
        ) => Ok(error.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// An HSM being declared gone still answers, or might.
#[derive(Debug, thiserror::Error)]
#[error("HSM {hsm} may still be connected to {}: {found}", socket.display())]
pub(crate) struct HsmMayBePresentError {
    hsm: String,
    socket: PathBuf,
    found: String,
}

impl HsmMayBePresentError {
    /// The error as a problem for the operator socket.
    pub(crate) fn problem(&self) -> Problem {
        let problem = Problem::new(ProblemType::Conflict, self.to_string());
        let remedy = "fix the `dta hsm` on that socket; once the HSM answers, run `dta hsm remove --finish` to \
         destroy its remaining keys";
        with_remedy(problem, Some(remedy))
    }
}

impl ManifestHsm {
    fn unreachable_error(&self, answers: &[String]) -> Error {
        let label = &self.key.token_label;
        let hsm = &self.key.hsm;
        let unreachable = format!("cannot reach HSM {label}, serial {hsm}");

        if answers.is_empty() {
            let message = format!("{unreachable}: authority.toml has no `other_hsm_sockets`");
            return Error::new(ExitKind::Hsm, message).remedy_is(
                "add the socket of that HSM's `dta hsm` process to `other_hsm_sockets` and restart the authority, \
                 or remove the HSM with `dta hsm remove`",
            );
        }

        let message = format!("{unreachable} ({})", answers.join("; "));
        Error::new(ExitKind::Hsm, message).remedy_is(
            "start that HSM's `dta hsm` process and check its token, or remove the HSM with `dta hsm remove`",
        )
    }

    /// The token on `socket` has the right serial number, but not the node key.
    fn impostor_error(&self, socket: &Path) -> Error {
        let label = &self.key.token_label;
        let hsm = &self.key.hsm;
        let message = format!(
            "the token on {} claims to be HSM {label}, serial {hsm}, but does not have its node key: it is a different HSM",
            socket.display()
        );

        Error::new(ExitKind::Hsm, message).remedy_is(
            "find out whose token that is; replace it with the right one, or remove the HSM with `dta hsm remove`",
        )
    }
}
