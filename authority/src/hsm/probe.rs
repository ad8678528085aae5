//! Checks the health of every HSM with a short timeout. Concurrent callers share one probe of each socket.
//!
//! A probe runs for every status and every scrape, so it does not restart the HSM's library. It sees what a library that
//! caches has read at the last [`HsmClient::refresh`].

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::sync::lock;
use hsm_client::HsmClient;
use operator_protocol::change::hsms::node_on_hsm;
use operator_protocol::operator::{HsmHealth, HsmStatus};
use quorum::{HsmKey, ManifestChain, Name};
use state::{StateDir, WrappedHsmSecret};

use super::ownership::HsmOwner;
use super::token::{HsmTokenError, SHORT_TIMEOUTS};
use super::verified_token::decrypt_wrap;

/// `dta status` gives up shortly after this timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The manifests and wraps that an HSM must match in order to unlock this machine.
pub(crate) struct ExpectedHsmState {
    pub(crate) chain: ManifestChain,
    /// One for each HSM of the current manifest.
    wraps: Vec<WrappedHsmSecret>,
}

impl ExpectedHsmState {
    pub(crate) fn from_state(state: &StateDir) -> Arc<Self> {
        Arc::new(Self {
            chain: state.chain().clone(),
            wraps: state.wraps().to_vec(),
        })
    }
}

/// The probe of one socket.
pub(crate) struct HsmProbe {
    client: HsmClient,
    owner: Arc<HsmOwner>,
    last: Mutex<Option<Arc<PendingProbe>>>,
}

/// A probe that may still be waiting for its HSM.
pub(crate) struct PendingProbe {
    socket: String,
    started: Instant,
    outcome: Mutex<Option<ProbeOutcome>>,
    answered: Condvar,
}

/// What is behind one socket.
#[derive(Clone)]
pub(crate) struct ProbeOutcome {
    pub(crate) socket: String,
    /// The serial number, if the token has answered as one of the manifest's.
    serial: Option<Name>,
    /// How long the HSM took, or why it is not ready.
    pub(crate) result: Result<Duration, HsmNotReadyReason>,
}

/// Why an HSM is not ready, and what to do.
#[derive(Clone)]
pub(crate) struct HsmNotReadyReason {
    pub(crate) reason: String,
    pub(crate) remedy: Option<String>,
    /// The remedy for an authority that is unlocked, and could not be unlocked again.
    pub(crate) rescue_remedy: Option<&'static str>,
    health: HsmHealth,
}

impl From<HsmTokenError> for HsmNotReadyReason {
    fn from(error: HsmTokenError) -> Self {
        Self {
            reason: error.to_string(),
            remedy: error.remedy().map(str::to_owned),
            rescue_remedy: error.rescue_remedy(),
            health: if error.is_conclusive() {
                HsmHealth::Unusable
            } else {
                HsmHealth::Unreachable
            },
        }
    }
}

impl HsmProbe {
    pub(crate) fn new(socket: &Path, owner: &Arc<HsmOwner>) -> Self {
        Self {
            client: HsmClient::new(socket, SHORT_TIMEOUTS),
            owner: Arc::clone(owner),
            last: Mutex::default(),
        }
    }

    /// Asks the HSM whether it could unlock this machine. Does not block.
    pub(crate) fn start(&self, state: &Arc<ExpectedHsmState>) -> Arc<PendingProbe> {
        let mut last = lock(&self.last);
        if let Some(open) = last.as_ref().filter(|last| lock(&last.outcome).is_none()) {
            return Arc::clone(open);
        }

        let probe = Arc::new(PendingProbe {
            socket: self.client.socket().display().to_string(),
            started: Instant::now(),
            outcome: Mutex::default(),
            answered: Condvar::new(),
        });

        let client = self.client.clone();
        let owner = Arc::clone(&self.owner);
        let state = Arc::clone(state);
        let open = Arc::clone(&probe);
        std::thread::spawn(move || {
            let wrap = find_wrap(&client, &state);
            let serial = wrap.as_ref().ok().map(|wrap| wrap.key.hsm.clone());
            let checked =
                wrap.and_then(|wrap| check_can_unlock(&client, &owner, &state.chain, wrap));

            *lock(&open.outcome) = Some(ProbeOutcome {
                socket: open.socket.clone(),
                serial,
                result: checked
                    .map(|()| open.started.elapsed())
                    .map_err(HsmNotReadyReason::from),
            });
            open.answered.notify_all();
        });

        Arc::clone(last.insert(probe))
    }
}

fn find_wrap<'a>(
    client: &HsmClient,
    state: &'a ExpectedHsmState,
) -> Result<&'a WrappedHsmSecret, HsmTokenError> {
    let token = client.token_info()?.id();
    let mut wraps = state.wraps.iter();
    wraps
        .find(|wrap| wrap.key.hsm.as_str() == token.serial)
        .ok_or(HsmTokenError::NotListed(token))
}

/// Checks that no other machine has taken the token, that it decrypts its wrap, and that it has its node key.
fn check_can_unlock(
    client: &HsmClient,
    owner: &HsmOwner,
    chain: &ManifestChain,
    wrap: &WrappedHsmSecret,
) -> Result<(), HsmTokenError> {
    owner.compare(client, chain, &wrap.key)?;
    let decrypted = decrypt_wrap(client, wrap, chain).map(drop);

    match decrypted {
        Ok(()) => check_node_key(client, chain, &wrap.key),
        // No reshare rescues a token that has lost its node key too.
        Err(HsmTokenError::SealKeyLost(state::HsmUnwrapError::Hsm(error)))
            if check_node_key(client, chain, &wrap.key).is_err() =>
        {
            Err(error.into())
        }
        Err(error) => Err(error),
    }
}

fn check_node_key(
    client: &HsmClient,
    chain: &ManifestChain,
    key: &HsmKey,
) -> Result<(), HsmTokenError> {
    match node_on_hsm(chain.current(), &key.hsm) {
        Some(node) if client.find_node_key(node.node.as_str())?.public_key != node.public_key() => {
            Err(HsmTokenError::OtherNodeKey(node.node.clone()))
        }
        _ => Ok(()),
    }
}

impl PendingProbe {
    /// Waits until [`PROBE_TIMEOUT`] after the probe began.
    pub(crate) fn wait(&self) -> ProbeOutcome {
        let left = PROBE_TIMEOUT.saturating_sub(self.started.elapsed());
        let waited = self
            .answered
            .wait_timeout_while(lock(&self.outcome), left, |outcome| outcome.is_none());
        let outcome = waited.unwrap_or_else(PoisonError::into_inner).0.clone();

        outcome.unwrap_or_else(|| ProbeOutcome {
            socket: self.socket.clone(),
            serial: None,
            result: Err(HsmNotReadyReason {
                reason: format!(
                    "the HSM did not answer within {} s",
                    PROBE_TIMEOUT.as_secs()
                ),
                remedy: None,
                rescue_remedy: None,
                health: HsmHealth::Unreachable,
            }),
        })
    }
}

/// The status of each HSM in `keys`. The first of `outcomes` is the outcome for `hsm_socket`.
pub(crate) fn statuses(keys: &[HsmKey], outcomes: &[ProbeOutcome]) -> Vec<HsmStatus> {
    // An HSM that has not answered may be behind any socket on which no other has.
    let unexplained = outcomes.iter().filter(|outcome| outcome.serial.is_none());
    let unexplained = Vec::from_iter(unexplained.filter_map(|outcome| {
        let reason = &outcome.result.as_ref().err()?.reason;
        Some(format!("{}: {reason}", outcome.socket))
    }));

    let answered_at = |key: &HsmKey| {
        let mut serials = outcomes.iter().map(|outcome| outcome.serial.as_ref());
        serials.position(|serial| serial == Some(&key.hsm))
    };
    // If `hsm_socket` is silent and all HSMs but one have answered elsewhere, that one is the active HSM.
    let is_only_the_active_silent = outcomes.first().is_some_and(|it| it.serial.is_none())
        && keys.iter().filter(|key| answered_at(key).is_none()).count() == 1;

    let status = |key: &HsmKey| {
        let at = answered_at(key);
        let outcome = at.map(|at| &outcomes[at]);
        let (state, reason) = match outcome.map(|outcome| &outcome.result) {
            Some(Ok(_)) => (HsmHealth::Ready, None),
            Some(Err(not_ready)) => (not_ready.health, Some(not_ready.reason.clone())),
            None if unexplained.is_empty() => (HsmHealth::NoSocket, None),
            None => (HsmHealth::Unreachable, Some(unexplained.join("; "))),
        };

        HsmStatus {
            serial: key.hsm.to_string(),
            label: key.token_label.to_string(),
            socket: outcome.map(|outcome| outcome.socket.clone()),
            in_use: at.map_or(is_only_the_active_silent, |at| at == 0),
            state,
            reason,
        }
    };
    keys.iter().map(status).collect()
}
