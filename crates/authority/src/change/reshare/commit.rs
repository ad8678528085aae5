//! Finishes a reshare: closes the transcript, seals everything under the new set, and destroys the old seal key.

use std::time::Instant;

use base::Hex;
use control::operator::ReshareDone;
use control::reshare::{
    ReshareRecord, ReshareStep, ReshareTranscript, SignedReshareTranscript, Successor,
};
use control::transcript::Account;
use quorum::HsmKey;
use state::{SealContext, SealingKey, Wrap, open_k_hsm};
use wire::{Problem, ProblemType};

use super::{Resharing, open, refusal, reshared};
use crate::change::retire::Retired;
use crate::controller::{Controller, ControllerState, RETIRE_PAUSE, now};
use crate::hsm::token::{Token, k_hsm_problem, with_remedy};
use crate::unlock::phase::{Phase, Unlocked};

impl Controller {
    /// Switches to the new set. A failure before the transaction changes nothing, and the reshare stays open.
    pub(super) fn commit(&self, controller: &mut ControllerState) -> Result<ReshareDone, Problem> {
        self.settle(controller)?;
        // Every HSM must be reachable, so that none misses the destruction of its old key.
        let hsms = self.every_hsm(controller.state.chain())?;
        let resharing = open(controller)?;
        self.log_all(&mut resharing.unlogged)?;
        let session = resharing.id();
        let finished = resharing.reshare.finish(Instant::now());
        let successor = finished.map_err(|error| refusal(&error))?;
        let wraps = resharing.wraps.clone();
        let to = self.new_key(&successor, &wraps, &hsms)?;
        let transcript = self.close_transcript(resharing, &successor)?;
        let kept = String::from_utf8(transcript.to_bytes()).expect("JSON is UTF-8");
        let signed = successor.chain.manifests().last().cloned();
        let from = &controller.phase.unlocked()?.key;
        tracing::info!("reshare: committing");
        let change = controller
            .state
            .reshare(state::Reshare {
                manifest: signed.expect("a chain has manifests"),
                wraps,
                from,
                to: &to,
                transcript: kept.trim_end(),
            })
            .map_err(|error| {
                let told = |detail, remedy| {
                    with_remedy(Problem::new(ProblemType::Conflict, detail), remedy)
                };
                match controller.state.settle() {
                    Ok(()) => told(
                        format!("{error}; the old set is still in force"),
                        error.remedy(),
                    ),
                    Err(doubt) => told(format!("{error}; {doubt}"), doubt.remedy()),
                }
            })?;
        tracing::info!("reshare: committed");
        controller.resharing = None;
        // The shares that a drill is waiting for no longer open this D-TA.
        self.close_drill(controller, "superseded");
        controller.phase = Phase::Unlocked(Unlocked { key: to });
        self.shared.status.go_over(successor.chain.clone());
        self.note(&controller.phase);
        controller.unlogged = vec![reshared(&session, &successor, &transcript, &change)].into();
        let logged = self.log_rest(controller);
        let vault = &self.shared.vault;
        // If a lock came in between, there is nothing to update, but the old key must still be destroyed. The
        // revocations' set hash differs under the new key. With the old hash, every later change to them would be
        // refused.
        let revocations = match controller.phase.unlocked() {
            Ok(unlocked) => controller.state.revocations(&unlocked.key).ok(),
            Err(_) => None,
        };
        let replaced = vault.change(|keyring| {
            if let Some(revocations) = revocations {
                keyring.revocations = revocations;
            }
            keyring.replace_registry(change.registry)
        });
        if let Ok(changed) = replaced {
            changed.map_err(|error| Problem::new(ProblemType::Internal, error.to_string()))?;
        }
        let retired = match logged {
            Ok(()) => self.leave_the_old_epoch(controller),
            Err(problem) => {
                controller.retire_again = Some(Instant::now() + RETIRE_PAUSE);
                Retired {
                    left: vec![problem],
                    ..Retired::default()
                }
            }
        };
        let why = retired.left.iter().chain(&retired.left_on_removed);
        let why: Vec<_> = why.map(Problem::detail).collect();
        let unfinished = (!why.is_empty()).then(|| why.join("; "));
        if let Some(why) = &unfinished {
            tracing::warn!(why, "reshared, but an old seal key is not destroyed yet");
        }
        Ok(ReshareDone {
            chain: successor.chain.manifests().to_vec(),
            destroyed: retired.destroyed,
            unfinished,
            transcript,
        })
    }

    /// Records every step and every participant in the transcript, before the reshare takes effect.
    fn close_transcript(
        &self,
        resharing: &Resharing,
        successor: &Successor,
    ) -> Result<SignedReshareTranscript, Problem> {
        let mut minutes = resharing.minutes.clone();
        minutes.note(&ReshareStep::OpenSet, &resharing.plan, now()?);
        let transcript = ReshareTranscript::write(ReshareRecord {
            plan: &resharing.plan,
            approved: &resharing.approved,
            successor,
            session: resharing.session(),
            tokens: &resharing.tokens,
            minutes: &minutes,
            tool: concat!("dta ", env!("CARGO_PKG_VERSION")),
            node: &self.shared.node.node,
        });
        let signature = Hex(self.sign_as_node(&transcript.signed_bytes())?);
        Ok(SignedReshareTranscript {
            transcript,
            signature,
        })
    }

    /// Derives the new epoch's K as every unlock will: opens the wrap inside each HSM, and combines the shares.
    fn new_key(
        &self,
        successor: &Successor,
        wraps: &[Wrap],
        hsms: &[(HsmKey, Token)],
    ) -> Result<SealingKey, Problem> {
        let context = SealContext::of(&successor.chain);
        let check = &successor.chain.current().check_value;
        let open = |wrap: &Wrap| {
            let mut hsms = hsms.iter();
            let behind = hsms.find(|(key, _)| key.hsm == wrap.key.hsm);
            let (_, token) = behind.ok_or_else(|| {
                let detail = format!("HSM {} was not found", wrap.key.hsm);
                Problem::new(ProblemType::HsmUnavailable, detail)
            })?;
            open_k_hsm(token.client(), wrap, &context, check).map_err(|error| k_hsm_problem(&error))
        };
        let opened: Vec<_> = wraps.iter().map(open).collect::<Result<_, _>>()?;
        // They all match the same check value, so they are equal.
        let k_hsm = opened.first().expect("a manifest names an HSM");
        let k_quorum = successor.secret.k_quorum(&context.set_id);
        SealingKey::derive(k_hsm, &k_quorum, context).map_err(|error| {
            let problem = Problem::new(ProblemType::Internal, error.to_string());
            with_remedy(problem, Some(error.remedy()))
        })
    }

    fn leave_the_old_epoch(&self, controller: &mut ControllerState) -> Retired {
        let (token, chain) = (&self.shared.token, controller.state.chain());
        let anchored = token.compare(chain).map_err(|error| error.problem());
        if anchored.is_ok() {
            tracing::info!("reshare: the token's anchor is at the new epoch");
        }
        // Each other HSM is compared and brought up to date before anything on it is destroyed. An unreachable HSM does
        // not hold up the rest.
        let mut retired = self.retire_keys(controller);
        let covered = self.shared.checkpointer.cover();
        if retired.left.is_empty() {
            retired.left.extend(covered.err());
        }
        if retired.left.is_empty() {
            tracing::info!("reshare: done");
        }
        retired
    }
}
