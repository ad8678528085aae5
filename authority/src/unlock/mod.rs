//! Unlocking: opens sessions, checks each share, and opens the secrets at the M-th share.
//!
//! A failure after the last share keeps all shares. The next submission retries.

pub(crate) mod drill;
pub(crate) mod drill_tracker;
pub(crate) mod keyring;
pub(crate) mod phase;
pub(crate) mod share_collection;
pub(crate) mod vault;

use audit::{AuditEvent, LogKey, LoggedPowers, LoggedToken, RegistryRoots};
use base::Hex;
use base::error::error_chain;
use operator_protocol::log_names::{logged_sets, manifest_powers};
use operator_protocol::operator::{AcceptedShare, SessionReply, ShareSubmitReply, StatusReport};
use operator_protocol::session::{QuorumSession, SessionPurpose, ShareEnvelope, SignedSession};
use quorum::{CombineSharesError, Epoch, ManifestChain};
use state::{
    CustomerRegistry, HsmUnwrapError, LockMemoryError, SealContext, SealError, SealingKey,
    StateDir, StateError, unwrap_k_hsm,
};
use thiserror::Error;
use wire::api::AuthorityIdHex;
use wire::keys::{KeyError, SignatureAlgorithm, SigningKey, VerifyingKey};
use wire::signature::{CertificateError, ResponseKeyStatement};
use wire::{Problem, ProblemType};

use self::keyring::{ResponseKey, UnlockedKeyring};
use self::phase::{AuthorityPhase, UnlockedPhase};
use self::share_collection::{
    ShareCollectionSession, audit_set_of, opening_problem, verdict_problem,
};
use crate::change::event_from_transcript;
use crate::controller::{Controller, ControllerComponents, ControllerState};
use crate::hsm::token::{HsmTokenError, NodeHsm, compare_log, with_remedy};
use crate::problems::state_problem;
use crate::startup::UnloggedGenerations;

impl Controller {
    /// The open session.
    pub(crate) fn get_session(
        &self,
        controller: &mut ControllerState,
    ) -> Result<SessionReply, Problem> {
        controller
            .phase
            .ensure_unlocking()
            .map(|unlocking| unlocking.describe())
    }

    /// Opens a session, once the HSM has been compared with the disk.
    pub(crate) fn open_session(
        &self,
        controller: &mut ControllerState,
        purpose: &str,
        minutes: Option<u16>,
    ) -> Result<SessionReply, Problem> {
        controller.phase.ensure_sealed()?;
        // Unlocking takes priority: close any open drill.
        self.close_drill(controller, "superseded");

        let purpose: SessionPurpose = purpose
            .parse()
            .map_err(|error| Problem::new(ProblemType::Malformed, format!("{error}")))?;
        if purpose != SessionPurpose::Unlock {
            let detail = "a sealed authority opens only unlock sessions";
            return Err(Problem::new(ProblemType::Conflict, detail));
        }
        let lifetime = self.session_lifetime(minutes)?;

        // Refuse a rolled-back disk before any holder releases a share for it.
        let token = &self.shared.token;
        token
            .compare(controller.state.chain())
            .map_err(|error| error.problem())?;
        compare_log_with_all_hsms(&self.shared, controller.state.chain())?;

        let unlocking = self.begin_collecting(controller, purpose, lifetime)?;
        let reply = unlocking.describe();
        controller.phase = AuthorityPhase::Unlocking(unlocking);
        self.record_phase(&controller.phase);
        Ok(reply)
    }

    pub(crate) fn extend_session(
        &self,
        controller: &mut ControllerState,
        minutes: Option<u16>,
    ) -> Result<SessionReply, Problem> {
        let by = self.session_lifetime(minutes)?;
        let unlocking = controller.phase.ensure_unlocking()?;
        let extension = unlocking
            .session
            .sign_extension(by, controller.state.chain(), |bytes| {
                self.shared.token.sign(bytes)
            })
            .map_err(opening_problem)?;

        self.log(AuditEvent::SessionExtended {
            session: unlocking.id(),
            expires: extension.expires().unix_seconds(),
        })?;

        unlocking.session.extend(extension);
        let reply = unlocking.describe();
        self.record_phase(&controller.phase);
        Ok(reply)
    }

    /// Closes the open session at an operator's request. Nothing else replaces a session that holders have answered.
    pub(crate) fn close_session(
        &self,
        controller: &mut ControllerState,
    ) -> Result<StatusReport, Problem> {
        controller.phase.ensure_unlocking()?;
        self.seal(controller, "closed", None);
        Ok(self.shared.status.report())
    }

    /// Checks one holder's answer. The M-th share unlocks the authority.
    pub(crate) fn submit_share(
        &self,
        controller: &mut ControllerState,
        session: &SignedSession,
        envelope: &ShareEnvelope,
    ) -> Result<ShareSubmitReply, Problem> {
        let unlocking = controller.phase.ensure_unlocking()?;
        let verdict = self.verify_share(unlocking, session, envelope)?;
        let complete = unlocking.session.is_complete();
        self.record_phase(&controller.phase);

        // Try even if the share is not new, because an earlier attempt may have failed at the HSM.
        if complete {
            self.finish_unlock(controller)?;
        } else if !verdict.is_accepted() {
            return Err(verdict_problem(&verdict));
        }

        Ok(ShareSubmitReply {
            verdict: verdict.as_str().to_owned(),
            share: AcceptedShare::new(envelope.index, &envelope.holder),
            status: self.shared.status.report(),
        })
    }

    /// Derives K from the collected shares and the HSM, opens the keyring, and logs the unlock.
    fn finish_unlock(&self, controller: &mut ControllerState) -> Result<(), Problem> {
        let unlocking = controller.phase.ensure_unlocking()?;
        let session = unlocking.id();

        // Clients refuse a response key that is older than one they have seen, so it is dated by the log and not by the clock.
        let created = self.shared.log.time().unix_seconds();
        let opened = open_keyring(
            &unlocking.session,
            &mut controller.state,
            &self.shared,
            created,
        );
        let (key, mut keyring) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let reason = error_chain(&error);
                tracing::error!(reason, "collected M shares, but could not unlock");
                self.log(AuditEvent::UnlockFailed {
                    session,
                    reason: reason.clone(),
                })?;
                return Err(still_sealed(error.problem(), &reason));
            }
        };
        let unlock_secret =
            (unlocking.session.combine()).expect("these shares have opened the lock");

        if let Some(unlogged) = controller.recovered {
            for event in
                rebuild_unlogged_events(&controller.state, unlogged).map_err(state_problem)?
            {
                self.log(event)?;
            }
            controller.recovered = None;
        }

        // Nothing is issued until a checkpoint covers the unlock, because unsigned entries can be cut off unnoticed.
        let logged = self
            .log_unlock(controller, &keyring)
            .and_then(|()| self.recover_lost_revocations(controller, &key, &mut keyring))
            .and_then(|()| self.shared.checkpointer.ensure_log_signed());
        if let Err(problem) = logged {
            // A slow disk may still write `unlocked`, so the next entry records that the unlock failed.
            let reason = problem.detail().to_owned();
            self.log_or_defer(AuditEvent::UnlockFailed { session, reason });
            return Err(problem);
        }

        // This checkpoint takes the token from every other machine.
        self.shared.owner.allow_writes();
        self.shared.checkpointer.store_now();

        self.shared.vault.unseal(keyring);
        controller.phase =
            AuthorityPhase::Unlocked(Box::new(UnlockedPhase::new(key, &unlock_secret)));
        self.record_phase(&controller.phase);
        self.publish_snapshot();
        tracing::info!("unlocked");

        // The keys that an interrupted change has left could not be destroyed while sealed.
        if controller.next_retirement.is_some() {
            self.retire_keys(controller);
        }
        Ok(())
    }

    /// Logs the unlock and covers it with a checkpoint. Its session then identifies later changes, even if the process
    /// dies before their entries are signed.
    fn log_unlock(
        &self,
        controller: &mut ControllerState,
        keyring: &UnlockedKeyring,
    ) -> Result<(), Problem> {
        self.flush_unlogged(controller)?;

        let generation = controller.state.generation().map_err(state_problem)?;
        let root = controller.state.root().map_err(state_problem)?;
        let log_key_check = keyring.log_key.check_value();
        let unlocking = controller.phase.ensure_unlocking()?;
        let session = *unlocking.session.document().session.session.as_bytes();

        // Damaged admin records must not keep the D-TA sealed.
        let powers = current_sets(&controller.state).unwrap_or_else(|error| {
            let reason = error_chain(&error);
            tracing::warn!(reason, "cannot record the admin set in the audit log");
            manifest_powers(controller.state.chain().current())
        });

        let shared = &self.shared;
        let tokens = shared
            .other_hsms
            .describe_tokens(controller.state.chain(), &shared.token);

        self.log(unlocked_event(
            unlocking,
            generation,
            root,
            log_key_check,
            powers,
            tokens,
        ))?;
        self.shared.checkpointer.ensure_log_signed()?;
        controller.state.set_unlock_session(session);
        Ok(())
    }
}

/// Rebuilds the entries that an earlier process failed to write, or that no checkpoint covered. For a reshare or a
/// change of HSMs, the stored transcript supplies the details.
fn rebuild_unlogged_events(
    state: &StateDir,
    unlogged: UnloggedGenerations,
) -> Result<Vec<AuditEvent>, StateError> {
    let chain = state.chain();
    let roots = RegistryRoots {
        registry: Some(Hex(state.root()?)),
        registry_before: unlogged.root_before,
    };

    let event_for = |generation| {
        let stored = state.transcript_of(generation).ok().flatten()?;
        // The intermediate roots are lost, so the last entry spans all these changes.
        let roots = if generation == unlogged.last {
            roots
        } else {
            RegistryRoots::default()
        };
        event_from_transcript(&stored, chain, generation, roots)
    };

    let mut events: Vec<AuditEvent> = (unlogged.first..=unlogged.last)
        .filter_map(event_for)
        .collect();
    if event_for(unlogged.last).is_none() {
        events.push(AuditEvent::ChangeRecovered {
            change: "committed just before the process ended".to_owned(),
            generation: unlogged.last,
            roots,
        });
    }
    Ok(events)
}

/// The holders, the recovery quorum and the admin set. The state directory does not have the approvers.
fn current_sets(state: &StateDir) -> Result<LoggedPowers, StateError> {
    let sets = state.admin_chain()?;

    // A renewal stores its record before it changes a PIN, so the newest set may not hold one yet.
    let in_force = state.admin_numbers()?.into_values().max();
    let admin = sets.as_ref().map(|sets| {
        let set = in_force.and_then(|number| sets.set(number));
        set.unwrap_or(sets.current())
    });
    Ok(logged_sets(state.chain().current(), admin))
}

fn unlocked_event(
    unlocking: &ShareCollectionSession,
    generation: u64,
    root: [u8; 32],
    log_key_check: Hex<32>,
    powers: LoggedPowers,
    tokens: Vec<LoggedToken>,
) -> AuditEvent {
    AuditEvent::Unlocked {
        session: unlocking.id(),
        set: audit_set_of(&unlocking.session),
        holders: unlocking.participants(),
        generation,
        registry: Some(Hex(root)),
        log_key_check: Some(log_key_check),
        powers: Some(Box::new(powers)),
        tokens,
    }
}

fn still_sealed(problem: Problem, reason: &str) -> Problem {
    let detail =
        format!("the share is accepted and kept, but the authority is still sealed: {reason}");
    let remedy = problem.extension("remedy").cloned();
    let problem = Problem::new(problem.kind(), detail);
    remedy
        .into_iter()
        .fold(problem, |problem, remedy| problem.with("remedy", remedy))
}

/// Opens both locks and every sealed key, or nothing. Waits for the HSM. After a failure the session still holds its shares.
fn open_keyring(
    session: &QuorumSession,
    state: &mut StateDir,
    shared: &ControllerComponents,
    created: u64,
) -> Result<(SealingKey, UnlockedKeyring), UnlockError> {
    let token = &shared.token;
    let key = open_both_locks(session, state, token)?;
    // While the session was open, another machine may have taken a token, or a spare may have come back.
    compare_log_with_all_hsms(shared, state.chain())?;

    if let Some(restore) = shared.status.pending_restore()
        && let Some((epoch, Hex(root))) = restore.earlier
    {
        state.reseal_restored(&key, Epoch::new(epoch), root, restore.resealing_session())?;
    }

    let registry = state.unlock(&key)?;
    // This reads all rows again. Doing so first lets the keyring reuse their memory.
    let revocations = state.revocations(&key)?;
    let masters = open_masters(&registry, &key)?;
    let log_key = LogKey::from_bytes(&*state.log_key(&key)?);
    let response = generate_response_key(state, token, created)?;
    let keyring =
        UnlockedKeyring::new(registry, masters, log_key, response)?.with_revocations(revocations);
    Ok((key, keyring))
}

/// Refuses a disk that any HSM shows to be an older copy. The disk and the HSM in use may both be stale.
fn compare_log_with_all_hsms(
    shared: &ControllerComponents,
    chain: &ManifestChain,
) -> Result<(), HsmTokenError> {
    shared
        .other_hsms
        .ensure_not_rolled_back(chain, &shared.token, &shared.log)?;
    compare_log(shared.token.client(), chain, &shared.log)
}

/// Opens the secrets of all master keys in service, and checks each against its commitment.
fn open_masters(
    registry: &CustomerRegistry,
    key: &SealingKey,
) -> Result<Vec<(state::MasterKeyRecord, mpin::MasterSecret)>, SealError> {
    let served = registry.master_keys().filter(|master| master.is_served());
    served
        .map(|master| Ok((master.clone(), key.open_master(master)?)))
        .collect()
}

fn open_both_locks(
    session: &QuorumSession,
    state: &StateDir,
    token: &NodeHsm,
) -> Result<SealingKey, UnlockError> {
    let chain = state.chain();
    let manifest = state.chain().current();
    let context = SealContext::from_chain(chain);
    let hsm_key = token.compare(chain)?;
    let wrap = state
        .wrap_for(hsm_key.hsm.as_str())
        .expect("an open state directory has a wrap for each HSM of its manifest");

    let k_hsm = unwrap_k_hsm(token.client(), wrap, &context, &manifest.check_value)?;
    let k_quorum = session.combine()?.k_quorum(&context.set_id);
    Ok(SealingKey::derive(&k_hsm, &k_quorum, context)?)
}

fn generate_response_key(
    state: &StateDir,
    token: &NodeHsm,
    created: u64,
) -> Result<ResponseKey, UnlockError> {
    let chain = state.chain();
    let authority = AuthorityIdHex::from_bytes(*chain.authority_id().as_bytes());
    let key = SigningKey::generate(SignatureAlgorithm::Ed25519)?;

    let node = token.node();
    let statement =
        ResponseKeyStatement::new(authority, node.node.as_str(), key.verifying_key(), created);
    let signature = token.sign(&statement.message())?;
    let signature = signature
        .try_into()
        .map_err(|_| CertificateError::Signature)?;

    let certificate = statement.certify(&signature);

    // Fail the unlock now if the HSM's signature is wrong, because clients would reject every reply.
    certificate.verify(&authority, &VerifyingKey::from_raw(node.public_key())?)?;
    Ok(ResponseKey { key, certificate })
}

/// Why the authority is still sealed despite having M shares.
#[derive(Debug, Error)]
enum UnlockError {
    #[error(transparent)]
    Token(#[from] HsmTokenError),
    /// `k_hsm` cannot be opened.
    #[error(transparent)]
    KHsm(#[from] HsmUnwrapError),
    #[error(transparent)]
    Shares(#[from] CombineSharesError),
    #[error(transparent)]
    Memory(#[from] LockMemoryError),
    /// The state directory is not as this authority left it.
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Seal(#[from] SealError),
    /// A registered key cannot be used, or the response key was not made.
    #[error("a signing key cannot be used")]
    Key(#[from] KeyError),
    /// The response key's certificate does not verify under the node key.
    #[error("the node key did not certify the response key")]
    Certificate(#[from] CertificateError),
}

impl From<hsm_client::HsmError> for UnlockError {
    fn from(error: hsm_client::HsmError) -> Self {
        Self::Token(error.into())
    }
}

impl UnlockError {
    /// The error as a problem for the operator socket.
    pub(crate) fn problem(&self) -> Problem {
        let (kind, remedy) = match self {
            Self::Token(error) => return error.problem(),
            Self::KHsm(error) => (ProblemType::HsmUnavailable, error.remedy()),
            Self::Shares(_) => (ProblemType::Internal, None),
            Self::State(error) => (ProblemType::Conflict, error.remedy()),
            Self::Seal(error) => (ProblemType::Conflict, error.remedy()),
            Self::Memory(error) => (ProblemType::Internal, Some(error.remedy())),
            Self::Key(_) => (ProblemType::Internal, None),
            Self::Certificate(error) => (ProblemType::HsmUnavailable, error.remedy()),
        };
        with_remedy(Problem::new(kind, self.to_string()), remedy)
    }
}

#[cfg(test)]
mod tests;
