//! Finishes a change of HSMs. A new HSM proves its identity and wraps the HSM half of the lock. Then the transcript is
//! closed and the manifest takes effect. The keys of a removed HSM are destroyed last.

use std::path::Path;

use base::Hex;
use control::hsms::{HsmRecord, HsmStep, HsmTranscript, SignedHsmTranscript, compare};
use control::operator::{HsmDone, HsmFinished, HsmPapersReply};
use control::reshare::Steps;
use control::transcript::{Account, CeremonyKind};
use hsm::HsmClient;
use quorum::{Manifest, SignedManifest};
use state::{HsmChange, SealContext, Wrap, open_k_hsm, wrap_k_hsm};
use wire::{Problem, ProblemType};

use super::prepare::nothing_else_is_open;
use super::{Changing, changed, hsm, open, refusal};
use crate::change::retire::Retired;
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::{k_hsm_problem, with_remedy};
use crate::registry::customers::roots;

impl Controller {
    /// Switches to the manifest that M holders signed. A failure before the transaction changes nothing, and the change
    /// stays open.
    pub(super) fn commit_hsms(&self, controller: &mut ControllerState) -> Result<HsmDone, Problem> {
        self.settle(controller)?;
        if let Some(missing) = open(controller)?.progress().missing_in_words() {
            return Err(Problem::new(ProblemType::Conflict, missing));
        }
        let changing = open(controller)?;
        let mut minutes = changing.minutes.clone();
        let changing = controller
            .changing
            .as_deref()
            .expect("it was open a line before");
        let wraps = self.wraps_after(controller, changing, &mut minutes)?;
        let signed = changing.signed();
        let transcript = self.close_hsm_transcript(controller, changing, &signed, &minutes)?;
        let kept = String::from_utf8(transcript.to_bytes()).expect("JSON is UTF-8");
        let key = &controller.phase.unlocked()?.key;
        tracing::info!("hsm: committing");
        let change = controller.state.change_hsms(HsmChange {
            manifest: signed,
            wraps,
            key,
            transcript: kept.trim_end(),
        });
        let change = change.map_err(|error| {
            let told =
                |detail, remedy| with_remedy(Problem::new(ProblemType::Conflict, detail), remedy);
            match controller.state.settle() {
                Ok(()) => told(format!("{error}; the HSMs are unchanged"), error.remedy()),
                Err(doubt) => told(format!("{error}; {doubt}"), doubt.remedy()),
            }
        })?;
        tracing::info!("hsm: committed");
        let changing = controller.changing.take().expect("it was open until here");
        let chain = controller.state.chain().clone();
        self.shared.status.go_over(chain.clone());
        let event = changed(&transcript, change.generation, roots(change.roots));
        controller.unlogged = vec![event].into();
        let logged = self.log_rest(controller);
        let vault = &self.shared.vault;
        if let Ok(changed) = vault.change(|keyring| keyring.replace_registry(change.registry)) {
            changed.map_err(|error| Problem::new(ProblemType::Internal, error.to_string()))?;
        }
        let anchored = logged.and_then(|()| {
            let compared = self.shared.token.compare(&chain).map(drop);
            compared.map_err(|error| error.problem())?;
            self.shared.checkpointer.cover()
        });
        let mut retired = Retired::default();
        let unfinished = match anchored {
            Err(problem) => Some(problem.detail().to_owned()),
            Ok(()) if changing.comes() => None,
            Ok(()) => {
                let socket = changing.socket.as_deref();
                let hsms = self.shared.other_hsms.with(socket);
                self.retire_removed(&hsms, &chain, &mut retired);
                still_owed(&retired)
            }
        };
        tracing::info!("hsm: done");
        Ok(HsmDone {
            papers: self.papers_of(controller, transcript),
            destroyed: retired.destroyed,
            unfinished,
        })
    }

    /// Returns the papers of the last change again, in case the process ended before it could answer.
    pub(super) fn hsm_papers(
        &self,
        controller: &ControllerState,
    ) -> Result<HsmPapersReply, Problem> {
        let kinds = [CeremonyKind::HsmAdd, CeremonyKind::HsmRemove];
        let kept = controller.last_transcript(&kinds)?.ok_or_else(|| {
            let changed = |before: &Manifest, after: &Manifest| before.unlock == after.unlock;
            controller.no_transcript(changed, "this D-TA's HSMs have never been changed")
        })?;
        Ok(self.papers_of(controller, kept))
    }

    fn papers_of(
        &self,
        controller: &ControllerState,
        transcript: SignedHsmTranscript,
    ) -> HsmPapersReply {
        let chain = controller.state.chain();
        HsmPapersReply {
            verifier_key: control::logbook::verifier_of_all(chain, &self.shared.node).to_file(),
            chain: chain.manifests().to_vec(),
            transcript,
        }
    }

    /// The wraps for the manifest that M holders signed.
    fn wraps_after(
        &self,
        controller: &ControllerState,
        changing: &Changing,
        minutes: &mut Steps,
    ) -> Result<Vec<Wrap>, Problem> {
        let wraps = controller.state.wraps().iter();
        let reached = changing.reached.as_ref().filter(|_| changing.comes());
        let Some((client, _)) = reached else {
            return Ok(wraps
                .filter(|wrap| wrap.key != changing.hsm)
                .cloned()
                .collect());
        };
        prove_to_be(client, changing)?;
        let node = &changing.node.node;
        HsmStep::Proof { node }.note(minutes, &changing.plan, now()?);
        let chain = controller.state.chain();
        let (current, context) = (chain.current(), SealContext::of(chain));
        let token = &self.shared.token;
        let own = token.compare(chain).map_err(|error| error.problem())?;
        let wrap = controller
            .state
            .wrap_for(own.hsm.as_str())
            .expect("an open state directory has a wrap for each HSM of its manifest");
        let opened = |client: &HsmClient, wrap: &Wrap| {
            open_k_hsm(client, wrap, &context, &current.check_value)
                .map_err(|error| k_hsm_problem(&error))
        };
        let k_hsm = opened(token.client(), wrap)?;
        let another = wrap_k_hsm(client, &changing.hsm, &context, &k_hsm).map_err(hsm)?;
        tracing::info!("hsm: the half of the lock is wrapped");
        // Test the wrap by opening it, as every unlock through the new HSM will.
        opened(client, &another)?;
        HsmStep::KHsm.note(minutes, &changing.plan, now()?);
        Ok(wraps.cloned().chain([another]).collect())
    }

    /// Records every step and every signer in the transcript, before the change takes effect.
    fn close_hsm_transcript(
        &self,
        controller: &ControllerState,
        changing: &Changing,
        signed: &SignedManifest,
        minutes: &Steps,
    ) -> Result<SignedHsmTranscript, Problem> {
        let before = controller.state.chain();
        let reviewed = compare(&signed.manifest, before).map_err(|error| refusal(&error))?;
        let mut chain = before.clone();
        chain
            .append(signed.clone())
            .map_err(|error| Problem::new(ProblemType::Internal, error.to_string()))?;
        let transcript = HsmTranscript::write(HsmRecord {
            plan: &changing.plan,
            approved: &changing.approved,
            chain: &chain,
            change: reviewed.change(),
            token: changing.reached.as_ref().map(|(_, token)| token),
            session: changing.session.document().session.session,
            minutes,
            operator: changing.operator,
            tool: concat!("dta ", env!("CARGO_PKG_VERSION")),
            node: &self.shared.node.node,
        });
        let signature = Hex(self.sign_as_node(&transcript.signed_bytes())?);
        Ok(SignedHsmTranscript {
            transcript,
            signature,
        })
    }

    /// Destroys the owed keys on removed HSMs now, without waiting for the next tick. `socket` leads to one of them.
    pub(super) fn finish_removal(
        &self,
        controller: &mut ControllerState,
        socket: Option<&Path>,
    ) -> Result<HsmFinished, Problem> {
        // An HSM that is being added back has new keys with the same labels as the owed ones.
        nothing_else_is_open(controller)?;
        controller.state.settle().map_err(|doubt| {
            let problem = Problem::new(ProblemType::Conflict, doubt.to_string());
            with_remedy(problem, doubt.remedy())
        })?;
        let chain = controller.state.chain();
        let compared = self.shared.token.compare(chain);
        compared.map_err(|error| error.problem())?;
        let mut retired = Retired::default();
        let hsms = self.shared.other_hsms.with(socket);
        self.retire_removed(&hsms, chain, &mut retired);
        let left = retired.left_on_removed.iter();
        Ok(HsmFinished {
            left: left.map(|problem| problem.detail().to_owned()).collect(),
            destroyed: retired.destroyed,
        })
    }
}

/// Explains why a removed HSM's key is still owed, and what it can open.
fn still_owed(retired: &Retired) -> Option<String> {
    let left = retired.left_on_removed.iter().map(Problem::detail);
    let left = left.collect::<Vec<_>>();
    let why = "that HSM, M shares and the disk can still open this epoch";
    (!left.is_empty()).then(|| format!("{}; {why}", left.join("; ")))
}

/// Has the HSM behind `client` sign the manifest, to prove that it has the node key that the holders approved.
fn prove_to_be(client: &HsmClient, changing: &Changing) -> Result<(), Problem> {
    let bytes = changing.manifest().signed_bytes();
    let node = &changing.node;
    let signature = client.sign(node.node.as_str(), &bytes).map_err(hsm)?;
    let serial = client.token_info().map_err(hsm)?.serial;
    if serial == changing.hsm.hsm.as_str() && node.verify(&bytes, &signature).is_ok() {
        return Ok(());
    }
    let detail = "the HSM on that socket is not the one that the holders signed for";
    let problem = Problem::new(ProblemType::Conflict, detail);
    Err(with_remedy(
        problem,
        Some("run `dta hsm abort`, then start again with the right socket"),
    ))
}
